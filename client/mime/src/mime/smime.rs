//! The content of opaque-signed S/MIME (RFC 8551 §3.5.2, RFC 5652 §5). The signature is not verified.
//!
//! Mail clients write BER with indefinite lengths, which DER parsers refuse. The content is streamed.

use std::io::{self, ErrorKind, Read};

const INTEGER: u8 = 0x02;
const OCTET_STRING: u8 = 0x04;
const OID: u8 = 0x06;
const CONSTRUCTED_OCTET_STRING: u8 = 0x24;
const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
const EXPLICIT_0: u8 = 0xa0;
const END_OF_CONTENTS: u8 = 0;

/// 1.2.840.113549.1.7.2, 1.2.840.113549.1.7.3 and 1.2.840.113549.1.9.16.1.23.
const SIGNED_DATA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x07\x02";
const ENVELOPED_DATA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x07\x03";
const AUTH_ENVELOPED_DATA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x10\x01\x17";

/// What a CMS ContentInfo holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CmsType {
    Signed,
    Encrypted,
}

impl CmsType {
    /// Detects it from the first 32 bytes.
    pub fn of(head: &[u8]) -> Option<Self> {
        let mut ber = BerReader { input: head, offset: 0 };
        ber.expect_tag(SEQUENCE).ok()?;
        let length = usize::try_from(ber.expect_tag(OID).ok()??).ok()?;
        match ber.input.get(..length)? {
            SIGNED_DATA => Some(Self::Signed),
            ENVELOPED_DATA | AUTH_ENVELOPED_DATA => Some(Self::Encrypted),
            _ => None,
        }
    }
}

/// Reads the content of [`CmsType::Signed`] data, and ends early where that is malformed.
pub struct SignedContentReader<R> {
    ber: BerReader<R>,
    /// Where the content ends, if its length is definite.
    end: Option<u64>,
    /// How many values of indefinite length are open.
    indefinite_length_depth: usize,
    segment_bytes_left: u64,
    /// Whether it has ended early. A detached signature does, since it has no content.
    pub(crate) is_malformed: bool,
}

impl<R: Read> SignedContentReader<R> {
    pub fn new(input: R) -> Self {
        let ber = BerReader { input, offset: 0 };
        Self { ber, end: None, indefinite_length_depth: 0, segment_bytes_left: 0, is_malformed: false }
    }

    fn skip_to_content(&mut self) -> io::Result<()> {
        let ber = &mut self.ber;
        ber.expect_tag(SEQUENCE)?;
        ber.skip_value(OID)?;
        ber.expect_tag(EXPLICIT_0)?;
        ber.expect_tag(SEQUENCE)?;
        // The version and the digest algorithms, then encapContentInfo with its type.
        ber.skip_value(INTEGER)?;
        ber.skip_value(SET)?;
        ber.expect_tag(SEQUENCE)?;
        ber.skip_value(OID)?;
        self.end = ber.expect_tag(EXPLICIT_0)?.map(|length| ber.offset + length);
        self.indefinite_length_depth = usize::from(self.end.is_none());
        Ok(())
    }

    /// The content is an octet string, which may come in segments.
    fn read_content(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.ber.offset == 0 {
            self.skip_to_content()?;
        }
        while self.segment_bytes_left == 0 {
            if self.end.map_or(self.indefinite_length_depth == 0, |end| self.ber.offset >= end) {
                return Ok(0);
            }
            match self.ber.read_header()? {
                (OCTET_STRING, Some(length)) => self.segment_bytes_left = length,
                (CONSTRUCTED_OCTET_STRING, length) => {
                    self.indefinite_length_depth += usize::from(length.is_none())
                }
                (END_OF_CONTENTS, _) => {
                    self.indefinite_length_depth = self.indefinite_length_depth.saturating_sub(1)
                }
                _ => return Err(ErrorKind::InvalidData.into()),
            }
        }
        let read = self.ber.input.by_ref().take(self.segment_bytes_left).read(buffer)?;
        if read == 0 && !buffer.is_empty() {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        self.segment_bytes_left -= read as u64;
        self.ber.offset += read as u64;
        Ok(read)
    }
}

impl<R: Read> Read for SignedContentReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.is_malformed {
            return Ok(0);
        }
        match self.read_content(buffer) {
            Err(error) if matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof) => {
                self.is_malformed = true;
                Ok(0)
            }
            result => result,
        }
    }
}

struct BerReader<R> {
    input: R,
    offset: u64,
}

impl<R: Read> BerReader<R> {
    fn read_byte(&mut self) -> io::Result<u8> {
        let mut byte = [0];
        self.input.read_exact(&mut byte)?;
        self.offset += 1;
        Ok(u8::from_be_bytes(byte))
    }

    /// The next tag and its length; none for an indefinite length.
    fn read_header(&mut self) -> io::Result<(u8, Option<u64>)> {
        let (tag, first) = (self.read_byte()?, self.read_byte()?);
        let length = match first {
            0..0x80 => Some(u64::from(first)),
            0x80 => None,
            0x81..=0x84 => {
                let mut length = 0;
                for _ in 0x80..first {
                    length = length << 8 | u64::from(self.read_byte()?);
                }
                Some(length)
            }
            _ => return Err(ErrorKind::InvalidData.into()),
        };
        Ok((tag, length))
    }

    fn expect_tag(&mut self, expected: u8) -> io::Result<Option<u64>> {
        let (tag, length) = self.read_header()?;
        if tag == expected { Ok(length) } else { Err(ErrorKind::InvalidData.into()) }
    }

    fn skip(&mut self, length: u64) -> io::Result<()> {
        self.offset += io::copy(&mut self.input.by_ref().take(length), &mut io::sink())?;
        Ok(())
    }

    fn skip_value(&mut self, expected: u8) -> io::Result<()> {
        let mut header = (expected, self.expect_tag(expected)?);
        let mut indefinite_length_depth = 0_usize;
        loop {
            match header {
                (END_OF_CONTENTS, _) => indefinite_length_depth = indefinite_length_depth.saturating_sub(1),
                (_, Some(length)) => self.skip(length)?,
                (_, None) => indefinite_length_depth += 1,
            }
            if indefinite_length_depth == 0 {
                return Ok(());
            }
            header = self.read_header()?;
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
                [&b"\x06\x09\x2A\x86\x48\x86\xF7\x0D\x01\x07\x01"[..], &tlv(EXPLICIT_0, &octets)].concat();
            let signature = tlv(SET, &[7; 300]);
            let fields =
                [&[INTEGER, 1, 1][..], &tlv(SET, &[5, 0]), &tlv(SEQUENCE, &data), &signature].concat();
            let signed = [tlv(OID, SIGNED_DATA), tlv(EXPLICIT_0, &tlv(SEQUENCE, &fields))].concat();
            let signed = tlv(SEQUENCE, &signed);
            assert_eq!(CmsType::of(&signed[..32]), Some(CmsType::Signed));
            for (input, is_truncated) in [(signed.as_slice(), false), (&signed[..5000], true)] {
                let (mut reader, mut found) = (SignedContentReader::new(input), Vec::new());
                reader.read_to_end(&mut found).unwrap();
                assert!(found.len() > 4000 && content.starts_with(&found), "{} bytes", found.len());
                assert_eq!((reader.is_malformed, found != content), (is_truncated, is_truncated));
            }
        }
    }
}
