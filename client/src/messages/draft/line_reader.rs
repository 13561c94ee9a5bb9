//! Reads the lines of a saved mail with their byte offsets. Accepts UTF-8 and UTF-16, and the line endings CRLF, LF, CR
//! and CR CR LF.

use std::io::{self, BufRead as _, BufReader, Read};
use std::ops::Range;

/// The maximum number of bytes kept of a line.
const KEPT: usize = 64 << 10;

/// The character encoding of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Encoding {
    /// ASCII or a superset of it, such as UTF-8 or Latin-1.
    Bytes,
    /// UTF-16, little-endian.
    Utf16Little,
    /// UTF-16, big-endian.
    Utf16Big,
}

impl Encoding {
    /// Detects the encoding from a file's byte order mark or, without one, from its first two characters.
    pub(super) const fn of(first: &[u8]) -> Self {
        match first {
            [0xff, 0xfe, ..] => Self::Utf16Little,
            [0xfe, 0xff, ..] => Self::Utf16Big,
            [b' '..=b'~', 0, b' '..=b'~', 0, ..] => Self::Utf16Little,
            [0, b' '..=b'~', 0, b' '..=b'~', ..] => Self::Utf16Big,
            _ => Self::Bytes,
        }
    }
}

/// A line reader that tracks byte offsets.
pub(super) struct Lines<'a> {
    input: BufReader<Box<dyn Read + 'a>>,
    /// Bytes to a character.
    width: u64,
    /// How many characters have been given out.
    at: u64,
    /// Empty lines that are still to come, of CRs that were read already.
    empty: u64,
    line: Range<u64>,
    text: Vec<u8>,
    is_short: bool,
}

impl<'a> Lines<'a> {
    pub(super) fn new(mail: impl Read + 'a, encoding: Encoding) -> Self {
        let (input, width): (Box<dyn Read + 'a>, u64) = match encoding {
            Encoding::Bytes => (Box::new(mail), 1),
            encoding => (Box::new(Narrow { input: BufReader::new(mail), encoding }), 2),
        };
        let input = BufReader::with_capacity(KEPT, input);
        Self { input, width, at: 0, empty: 0, line: 0..0, text: Vec::new(), is_short: false }
    }

    /// Advances to the next line. Returns false at the end of the input.
    pub(super) fn next(&mut self) -> io::Result<bool> {
        self.text.clear();
        self.is_short = false;
        let start = self.at;
        if self.empty > 0 {
            self.empty -= 1;
            self.at += 1;
        } else {
            self.read()?;
        }
        self.line = start * self.width..self.at * self.width;
        Ok(self.at > start)
    }

    /// The current line without its line ending, truncated to `KEPT` bytes.
    pub(super) fn text(&self) -> &[u8] {
        &self.text
    }

    /// Whether the current line was truncated.
    pub(super) const fn is_short(&self) -> bool {
        self.is_short
    }

    /// The byte range of the current line, including its line ending.
    pub(super) fn place(&self) -> Range<u64> {
        self.line.clone()
    }

    /// Strips a byte order mark from the current line, which must be the first.
    pub(super) fn strip_mark(&mut self) {
        let mark = match self.text.as_slice() {
            [0xef, 0xbb, 0xbf, ..] => 3,
            [OTHER, ..] if self.width == 2 => 1,
            _ => 0,
        };
        self.text.drain(..mark);
        self.line.start += mark as u64 * self.width;
    }

    fn read(&mut self) -> io::Result<()> {
        loop {
            let buffer = self.input.fill_buf()?;
            let end = buffer.iter().position(|byte| matches!(byte, b'\r' | b'\n'));
            let count = end.unwrap_or(buffer.len());
            let kept = count.min(KEPT - self.text.len());
            self.text.extend_from_slice(buffer.get(..kept).unwrap_or_default());
            self.is_short |= kept < count;
            self.input.consume(count);
            self.at += count as u64;
            if end.is_some() {
                return self.pass_end();
            }
            if count == 0 {
                return Ok(());
            }
        }
    }

    /// Passes over the end of a line. CRs before an LF belong to it, as careless programs write them; alone, each is an
    /// end.
    fn pass_end(&mut self) -> io::Result<()> {
        let mut returns = 0;
        loop {
            match self.input.fill_buf()?.first() {
                Some(b'\r') => returns += 1,
                Some(b'\n') => {
                    self.input.consume(1);
                    self.at += returns + 1;
                    return Ok(());
                }
                _ => {
                    self.at += 1;
                    self.empty = returns.saturating_sub(1);
                    return Ok(());
                }
            }
            self.input.consume(1);
        }
    }
}

/// What a character beyond ASCII becomes in [`Narrow`].
const OTHER: u8 = 0xff;

/// UTF-16 with one byte to a character.
struct Narrow<R> {
    input: R,
    encoding: Encoding,
}

impl<R: Read> Read for Narrow<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut pairs = Vec::with_capacity(buffer.len() * 2);
        (&mut self.input).take(buffer.len() as u64 * 2).read_to_end(&mut pairs)?;
        let narrow = pairs.chunks_exact(2).map(|pair| match (self.encoding, pair) {
            (Encoding::Utf16Big, [0, byte]) | (Encoding::Utf16Little, [byte, 0]) if byte.is_ascii() => *byte,
            _ => OTHER,
        });
        let mut count = 0;
        for (slot, byte) in buffer.iter_mut().zip(narrow) {
            *slot = byte;
            count += 1;
        }
        Ok(count)
    }
}
