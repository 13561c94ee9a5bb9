//! Normalizes mails that Windows and old programs have saved: strips a byte order mark, converts UTF-16, and turns bare
//! CR line ends into LF.

use std::io::{self, Cursor, Read};

/// How much is converted at a time, and looked at to tell whether it has to be.
const CHUNK_BYTES: usize = 8192;

/// The number of leading bytes that are inspected to detect the line ending.
const LINE_END_SAMPLE_BYTES: usize = 1024;

/// How two bytes make a unit of UTF-16.
type DecodeUnit = fn([u8; 2]) -> u16;

/// Wraps `input` in a reader that strips a byte order mark, and converts UTF-16 and bare CR line ends. Other input
/// passes through unchanged.
pub(crate) fn normalized<'r>(mut input: impl Read + 'r) -> io::Result<Box<dyn Read + 'r>> {
    let head = read_chunk(&mut input)?;
    let (bom_length, decode_unit): (usize, Option<DecodeUnit>) = match head.as_slice() {
        [0xEF, 0xBB, 0xBF, ..] => (3, None),
        [0xFF, 0xFE, ..] => (2, Some(u16::from_le_bytes)),
        [0xFE, 0xFF, ..] => (2, Some(u16::from_be_bytes)),
        // UTF-16 without a byte order mark: no mail header contains a NUL.
        [b'!'..=b'~', 0, b'!'..=b'~', 0, ..] => (0, Some(u16::from_le_bytes)),
        [0, b'!'..=b'~', 0, b'!'..=b'~', ..] => (0, Some(u16::from_be_bytes)),
        _ => (0, None),
    };
    let input = Cursor::new(head.get(bom_length..).unwrap_or_default().to_vec()).chain(input);
    match decode_unit {
        Some(decode_unit) => normalize_line_ends(Converted::new(input, from_utf16(decode_unit))),
        None => normalize_line_ends(input),
    }
}

fn normalize_line_ends<'r>(mut input: impl Read + 'r) -> io::Result<Box<dyn Read + 'r>> {
    let head = read_chunk(&mut input)?;
    let sample = head.get(..LINE_END_SAMPLE_BYTES).unwrap_or(&head);
    let line_feeds = sample.iter().filter(|byte| **byte == b'\n').count();
    let bare_crs = sample.windows(2).filter(|pair| matches!(pair, [b'\r', next] if !b"\r\n".contains(next)));
    let has_cr_line_ends = bare_crs.count() > line_feeds;
    let input = Cursor::new(head).chain(input);
    if has_cr_line_ends { Ok(Box::new(Converted::new(input, cr_to_lf()))) } else { Ok(Box::new(input)) }
}

/// Reads and returns up to `CHUNK_BYTES` bytes from the start of `input`. They are consumed.
pub(crate) fn read_chunk(input: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    input.take(CHUNK_BYTES as u64).read_to_end(&mut head)?;
    Ok(head)
}

fn from_utf16(decode_unit: fn([u8; 2]) -> u16) -> impl FnMut(&[u8], &mut Vec<u8>) {
    let mut pending_bytes = Vec::new();
    move |bytes, out| {
        pending_bytes.extend_from_slice(bytes);
        let mut units: Vec<u16> =
            pending_bytes.as_chunks::<2>().0.iter().map(|pair| decode_unit(*pair)).collect();
        // Hold a high surrogate back until its low surrogate arrives.
        units.pop_if(|last| (0xD800..0xDC00).contains(&*last));
        pending_bytes.drain(..2 * units.len());
        let chars = char::decode_utf16(units).map(|char| char.unwrap_or(char::REPLACEMENT_CHARACTER));
        out.extend_from_slice(chars.collect::<String>().as_bytes());
    }
}

fn cr_to_lf() -> impl FnMut(&[u8], &mut Vec<u8>) {
    let mut last_was_cr = false;
    move |bytes, out| {
        for byte in bytes {
            let follows_cr = std::mem::replace(&mut last_was_cr, *byte == b'\r');
            match byte {
                b'\n' if follows_cr => {}
                b'\r' => out.push(b'\n'),
                other => out.push(*other),
            }
        }
    }
}

/// Reads what `convert` makes of the input's bytes.
struct Converted<R, C> {
    input: R,
    convert: C,
    out: Vec<u8>,
    read_offset: usize,
}

impl<R: Read, C: FnMut(&[u8], &mut Vec<u8>)> Converted<R, C> {
    fn new(input: R, convert: C) -> Self {
        Self { input, convert, out: Vec::new(), read_offset: 0 }
    }
}

impl<R: Read, C: FnMut(&[u8], &mut Vec<u8>)> Read for Converted<R, C> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.read_offset == self.out.len() {
            let bytes = read_chunk(&mut self.input)?;
            if bytes.is_empty() {
                return Ok(0);
            }
            self.out.clear();
            self.read_offset = 0;
            (self.convert)(&bytes, &mut self.out);
        }
        let count = self.out.get(self.read_offset..).unwrap_or_default().read(buffer)?;
        self.read_offset += count;
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        normalized(bytes).unwrap().read_to_end(&mut out).unwrap();
        out
    }

    #[test]
    fn a_long_utf16_text_is_converted_completely() {
        // For one of these shifts, a surrogate pair straddles two chunks.
        for shift in 0..4 {
            let text = format!("{}{}", "x".repeat(4 + shift), "𝔊rüße\n".repeat(5000));
            for unit in [u16::to_le_bytes, u16::to_be_bytes] {
                let utf16: Vec<u8> = text.encode_utf16().flat_map(unit).collect();
                assert!(read(&utf16) == text.as_bytes());
                let with_bom: Vec<u8> = format!("\u{FEFF}{text}").encode_utf16().flat_map(unit).collect();
                assert!(read(&with_bom) == text.as_bytes());
            }
        }
    }

    #[test]
    fn bare_crs_end_lines_only_where_they_prevail() {
        assert_eq!(read(b"a: b\r c\r\rd\r"), b"a: b\n c\n\nd\n");
        assert_eq!(read(b"a: b\r\r\nc\r\r\n\r\r\n\r"), b"a: b\r\r\nc\r\r\n\r\r\n\r");
        assert_eq!(read(b"a: b\r\n\r\nc\rd"), b"a: b\r\n\r\nc\rd");
    }
}
