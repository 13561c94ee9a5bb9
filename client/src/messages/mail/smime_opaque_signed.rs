//! Opaque-signed mails, as signing gateways produce them: `smime.p7m` (S/MIME, RFC 8551 §3.5.2; CMS, RFC 5652 §5).
//!
//! Only the signed content is read, as a stream. The signature is not checked: the sealed part has its own.

use std::io::{self, Read};

/// The content type of signed data, as an object identifier.
const SIGNED_DATA: [u8; 11] = [0x06, 9, 0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 1, 7, 2];

const INTEGER: u8 = 0x02;
const OCTETS: u8 = 0x04;
/// The same in pieces.
const PIECES: u8 = 0x24;
const IDENTIFIER: u8 = 0x06;
const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
const TAGGED: u8 = 0xA0;

/// What comes before the content, and whether it is to be entered or passed over.
const WAY: [(u8, bool); 9] = [
    (SEQUENCE, true),
    (IDENTIFIER, false),
    (TAGGED, true),
    (SEQUENCE, true),
    (INTEGER, false),
    (SET, false),
    (SEQUENCE, true),
    (IDENTIFIER, false),
    (TAGGED, true),
];

/// Whether `head` is the start of CMS signed data.
pub(crate) fn is(head: &[u8]) -> bool {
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
    Before,
    /// The number of bytes that remain in the current chunk.
    Piece(u64),
    After,
}

impl<'r> SignedContentReader<'r> {
    pub(crate) fn new(input: &'r mut dyn Read) -> Self {
        Self { input, state: State::Before }
    }

    /// The tag and the length of what comes next (X.690 §8.1); the length is none if an end mark says where it ends.
    fn header(&mut self) -> io::Result<(u8, Option<u64>)> {
        let tag = self.byte()?;
        let length = match self.byte()? {
            0x80 => None,
            short @ ..0x80 => Some(short.into()),
            long => {
                let mut length = 0_u64;
                for _ in 0x80..long {
                    length = length << 8 | u64::from(self.byte()?);
                }
                Some(length)
            }
        };
        Ok((tag, length))
    }

    /// The next byte; zeros at the end, which is an end mark.
    fn byte(&mut self) -> io::Result<u8> {
        let mut byte = [0];
        match self.input.read_exact(&mut byte) {
            Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => Err(error),
            _ => Ok(u8::from_be_bytes(byte)),
        }
    }

    /// Goes to the next piece of the content, if there is one.
    fn next(&mut self) -> io::Result<State> {
        if matches!(self.state, State::Before) {
            for (expected, is_entered) in WAY {
                let (tag, length) = self.header()?;
                if tag != expected {
                    return Ok(State::After);
                }
                if !is_entered {
                    io::copy(&mut (&mut *self.input).take(length.unwrap_or(0)), &mut io::sink())?;
                }
            }
        }
        loop {
            match self.header()? {
                (PIECES, _) => {}
                (OCTETS, Some(length)) => return Ok(State::Piece(length)),
                _ => return Ok(State::After),
            }
        }
    }
}

impl Read for SignedContentReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.state {
                State::After => return Ok(0),
                State::Before | State::Piece(0) => self.state = self.next()?,
                State::Piece(left) => {
                    let count = (&mut *self.input).take(left).read(buffer)?;
                    self.state = if count == 0 { State::After } else { State::Piece(left - count as u64) };
                    return Ok(count);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A value with its tag and length.
    fn value(tag: u8, content: &[u8]) -> Vec<u8> {
        let length = u32::try_from(content.len()).unwrap().to_be_bytes();
        [&[tag, 0x84][..], &length, content].concat()
    }

    #[test]
    fn what_was_signed_is_read_in_pieces_too() {
        let content: Vec<u8> = (0..=255).cycle().take(10_000).collect();
        let whole = value(OCTETS, &content);
        let pieces: Vec<u8> = content.chunks(1000).flat_map(|piece| value(OCTETS, piece)).collect();
        let endless = [&[PIECES, 0x80][..], &pieces, &[0, 0]].concat();
        for octets in [whole, value(PIECES, &pieces), endless] {
            let data =
                [&b"\x06\x09\x2A\x86\x48\x86\xF7\x0D\x01\x07\x01"[..], &value(TAGGED, &octets)].concat();
            let signature = value(SET, &[7; 300]);
            let fields =
                [&[INTEGER, 1, 1][..], &value(SET, &[5, 0]), &value(SEQUENCE, &data), &signature].concat();
            let signed = [SIGNED_DATA.as_slice(), &value(TAGGED, &value(SEQUENCE, &fields))].concat();
            let signed = value(SEQUENCE, &signed);
            assert!(is(&signed));
            let (mut input, mut found) = (signed.as_slice(), Vec::new());
            SignedContentReader::new(&mut input).read_to_end(&mut found).unwrap();
            assert!(found == content, "{} bytes", found.len());
        }
    }
}
