//! Normalizes mails that Windows and old programs have saved: strips a byte order mark, converts UTF-16, and turns bare
//! CR line ends into LF.

use std::io::{self, Cursor, Read};

/// How much is converted at a time, and looked at to tell whether it has to be.
const CHUNK: usize = 8192;

/// The number of leading bytes that are inspected to detect the line ending.
const HEADER: usize = 1024;

/// How two bytes make a unit of UTF-16.
type Unit = fn([u8; 2]) -> u16;

/// Wraps `input` in a reader that undoes these conversions. Other input passes through unchanged.
pub(crate) fn plain<'r>(mut input: impl Read + 'r) -> io::Result<Box<dyn Read + 'r>> {
    let head = peek(&mut input)?;
    let (mark, unit): (usize, Option<Unit>) = match head.as_slice() {
        [0xEF, 0xBB, 0xBF, ..] => (3, None),
        [0xFF, 0xFE, ..] => (2, Some(u16::from_le_bytes)),
        [0xFE, 0xFF, ..] => (2, Some(u16::from_be_bytes)),
        // No header has a NUL.
        [b'!'..=b'~', 0, b'!'..=b'~', 0, ..] => (0, Some(u16::from_le_bytes)),
        [0, b'!'..=b'~', 0, b'!'..=b'~', ..] => (0, Some(u16::from_be_bytes)),
        _ => (0, None),
    };
    let input = Cursor::new(head.get(mark..).unwrap_or_default().to_vec()).chain(input);
    match unit {
        Some(unit) => with_line_ends(Converted::new(input, from_utf16(unit))),
        None => with_line_ends(input),
    }
}

fn with_line_ends<'r>(mut input: impl Read + 'r) -> io::Result<Box<dyn Read + 'r>> {
    let head = peek(&mut input)?;
    let header = head.get(..HEADER).unwrap_or(&head);
    let line_feeds = header.iter().filter(|byte| **byte == b'\n').count();
    let returns = header.windows(2).filter(|pair| matches!(pair, [b'\r', next] if !b"\r\n".contains(next)));
    let is_old = returns.count() > line_feeds;
    let input = Cursor::new(head).chain(input);
    if is_old { Ok(Box::new(Converted::new(input, from_returns()))) } else { Ok(Box::new(input)) }
}

/// Reads and returns up to `CHUNK` bytes from the start of `input`. They are consumed.
pub(crate) fn peek(input: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    input.take(CHUNK as u64).read_to_end(&mut head)?;
    Ok(head)
}

fn from_utf16(unit: fn([u8; 2]) -> u16) -> impl FnMut(&[u8], &mut Vec<u8>) {
    let mut left = Vec::new();
    move |bytes, out| {
        left.extend_from_slice(bytes);
        let mut units: Vec<u16> = left.as_chunks::<2>().0.iter().map(|pair| unit(*pair)).collect();
        // Half a character waits for its other half.
        units.pop_if(|last| (0xD800..0xDC00).contains(&*last));
        left.drain(..2 * units.len());
        let chars = char::decode_utf16(units).map(|char| char.unwrap_or(char::REPLACEMENT_CHARACTER));
        out.extend_from_slice(chars.collect::<String>().as_bytes());
    }
}

fn from_returns() -> impl FnMut(&[u8], &mut Vec<u8>) {
    let mut after_return = false;
    move |bytes, out| {
        for byte in bytes {
            let goes_on = std::mem::replace(&mut after_return, *byte == b'\r');
            match byte {
                b'\n' if goes_on => {}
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
    given: usize,
}

impl<R: Read, C: FnMut(&[u8], &mut Vec<u8>)> Converted<R, C> {
    fn new(input: R, convert: C) -> Self {
        Self { input, convert, out: Vec::new(), given: 0 }
    }
}

impl<R: Read, C: FnMut(&[u8], &mut Vec<u8>)> Read for Converted<R, C> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.given == self.out.len() {
            let bytes = peek(&mut self.input)?;
            if bytes.is_empty() {
                return Ok(0);
            }
            self.out.clear();
            self.given = 0;
            (self.convert)(&bytes, &mut self.out);
        }
        let count = self.out.get(self.given..).unwrap_or_default().read(buffer)?;
        self.given += count;
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        plain(bytes).unwrap().read_to_end(&mut out).unwrap();
        out
    }

    #[test]
    fn a_long_text_comes_out_of_utf16_whole() {
        // The two halves of a character fall into two chunks, for one of these.
        for shift in 0..4 {
            let text = format!("{}{}", "x".repeat(4 + shift), "𝔊rüße\n".repeat(5000));
            for unit in [u16::to_le_bytes, u16::to_be_bytes] {
                let wide: Vec<u8> = text.encode_utf16().flat_map(unit).collect();
                assert!(read(&wide) == text.as_bytes());
                let marked: Vec<u8> = format!("\u{FEFF}{text}").encode_utf16().flat_map(unit).collect();
                assert!(read(&marked) == text.as_bytes());
            }
        }
    }

    #[test]
    fn returns_end_lines_where_nothing_else_does() {
        assert_eq!(read(b"a: b\r c\r\rd\r"), b"a: b\n c\n\nd\n");
        assert_eq!(read(b"a: b\r\r\nc\r\r\n\r\r\n\r"), b"a: b\r\r\nc\r\r\n\r\r\n\r");
        assert_eq!(read(b"a: b\r\n\r\nc\rd"), b"a: b\r\n\r\nc\rd");
    }
}
