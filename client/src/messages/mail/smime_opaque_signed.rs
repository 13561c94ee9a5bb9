//! Opaque-signed mails, as signing gateways produce them: `smime.p7m` (S/MIME, RFC 8551 §3.5.2; CMS, RFC 5652 §5).
//!
//! Only the signed content is read, as a stream. The signature is not checked: the sealed part has its own.

use std::io::{self, Read};

/// The content type of signed data, as an object identifier.
const SIGNED_DATA: [u8; 11] = [0x06, 9, 0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 1, 7, 2];

const INTEGER: u8 = 0x02;
const OCTET_STRING: u8 = 0x04;
const CONSTRUCTED_OCTET_STRING: u8 = 0x24;
const OBJECT_IDENTIFIER: u8 = 0x06;
const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
const CONTEXT_0: u8 = 0xA0;

/// The tags of the elements before the content, and whether each is entered or skipped.
const PATH_TO_CONTENT: [(u8, bool); 9] = [
    (SEQUENCE, true),
    (OBJECT_IDENTIFIER, false),
    (CONTEXT_0, true),
    (SEQUENCE, true),
    (INTEGER, false),
    (SET, false),
    (SEQUENCE, true),
    (OBJECT_IDENTIFIER, false),
    (CONTEXT_0, true),
];

/// Whether `head` is the start of CMS signed data.
pub(crate) fn is_signed_data(head: &[u8]) -> bool {
    let start = head.get(..20).unwrap_or_default();
    start.starts_with(&[SEQUENCE]) && start.windows(SIGNED_DATA.len()).any(|window| window == SIGNED_DATA)
}

/// Reads the signed content. Yields nothing for a detached signature.
pub(crate) struct SignedContentReader<'r> {
    input: &'r mut dyn Read,
    state: State,
}

#[derive(Clone, Copy)]
enum State {
    BeforeContent,
    /// The number of bytes that remain in the current chunk.
    InChunk(u64),
    Finished,
}

impl<'r> SignedContentReader<'r> {
    pub(crate) fn new(input: &'r mut dyn Read) -> Self {
        Self { input, state: State::BeforeContent }
    }

    /// Reads a BER tag and length (X.690 §8.1). An indefinite length is `None`.
    fn read_header(&mut self) -> io::Result<(u8, Option<u64>)> {
        let tag = self.read_byte()?;
        let length = match self.read_byte()? {
            0x80 => None,
            short @ ..0x80 => Some(short.into()),
            long => {
                let mut length = 0_u64;
                for _ in 0x80..long {
                    length = length << 8 | u64::from(self.read_byte()?);
                }
                Some(length)
            }
        };
        Ok((tag, length))
    }

    /// Reads a byte. Returns zero at the end of the input, which parses as BER's end-of-contents.
    fn read_byte(&mut self) -> io::Result<u8> {
        let mut byte = [0];
        match self.input.read_exact(&mut byte) {
            Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => Err(error),
            _ => Ok(u8::from_be_bytes(byte)),
        }
    }

    /// Advances to the next chunk of the content, if there is one.
    fn next_chunk(&mut self) -> io::Result<State> {
        if matches!(self.state, State::BeforeContent) {
            for (expected, is_entered) in PATH_TO_CONTENT {
                let (tag, length) = self.read_header()?;
                if tag != expected {
                    return Ok(State::Finished);
                }
                if !is_entered {
                    io::copy(&mut (&mut *self.input).take(length.unwrap_or(0)), &mut io::sink())?;
                }
            }
        }
        loop {
            match self.read_header()? {
                (CONSTRUCTED_OCTET_STRING, _) => {}
                (OCTET_STRING, Some(length)) => return Ok(State::InChunk(length)),
                _ => return Ok(State::Finished),
            }
        }
    }
}

impl Read for SignedContentReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.state {
                State::Finished => return Ok(0),
                State::BeforeContent | State::InChunk(0) => self.state = self.next_chunk()?,
                State::InChunk(remaining) => {
                    let count = (&mut *self.input).take(remaining).read(buffer)?;
                    self.state =
                        if count == 0 { State::Finished } else { State::InChunk(remaining - count as u64) };
                    return Ok(count);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tlv(tag: u8, content: &[u8]) -> Vec<u8> {
        let length = u32::try_from(content.len()).unwrap().to_be_bytes();
        [&[tag, 0x84][..], &length, content].concat()
    }

    #[test]
    fn chunked_signed_content_is_read() {
        let content: Vec<u8> = (0..=255).cycle().take(10_000).collect();
        let primitive = tlv(OCTET_STRING, &content);
        let chunks: Vec<u8> = content.chunks(1000).flat_map(|chunk| tlv(OCTET_STRING, chunk)).collect();
        let indefinite_length = [&[CONSTRUCTED_OCTET_STRING, 0x80][..], &chunks, &[0, 0]].concat();
        for octets in [primitive, tlv(CONSTRUCTED_OCTET_STRING, &chunks), indefinite_length] {
            let data =
                [&b"\x06\x09\x2A\x86\x48\x86\xF7\x0D\x01\x07\x01"[..], &tlv(CONTEXT_0, &octets)].concat();
            let signature = tlv(SET, &[7; 300]);
            let fields =
                [&[INTEGER, 1, 1][..], &tlv(SET, &[5, 0]), &tlv(SEQUENCE, &data), &signature].concat();
            let signed = [SIGNED_DATA.as_slice(), &tlv(CONTEXT_0, &tlv(SEQUENCE, &fields))].concat();
            let signed = tlv(SEQUENCE, &signed);
            assert!(is_signed_data(&signed));
            let (mut input, mut found) = (signed.as_slice(), Vec::new());
            SignedContentReader::new(&mut input).read_to_end(&mut found).unwrap();
            assert!(found == content, "{} bytes", found.len());
        }
    }
}
