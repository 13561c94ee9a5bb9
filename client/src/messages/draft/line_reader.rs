//! Reads the lines of a saved mail with their byte offsets. Accepts the line endings CRLF, LF, CR and CR CR LF.

use std::io::{self, BufRead as _, BufReader, Read};
use std::ops::Range;

/// The maximum number of bytes kept of a line.
const MAX_LINE_BYTES: usize = 64 << 10;

/// A line reader that tracks byte offsets.
pub(super) struct Lines<'a> {
    input: BufReader<&'a mut dyn Read>,
    /// The end of the current line.
    offset: u64,
    /// Bare CRs that were already consumed, each of which is an empty line that is still to be returned.
    pending_empty_lines: u64,
    line_range: Range<u64>,
    text: Vec<u8>,
    is_truncated: bool,
}

impl<'a> Lines<'a> {
    pub(super) fn new(mail: &'a mut dyn Read) -> Self {
        Self {
            input: BufReader::with_capacity(MAX_LINE_BYTES, mail),
            offset: 0,
            pending_empty_lines: 0,
            line_range: 0..0,
            text: Vec::new(),
            is_truncated: false,
        }
    }

    /// Advances to the next line. Returns false at the end of the input.
    pub(super) fn next(&mut self) -> io::Result<bool> {
        self.text.clear();
        self.is_truncated = false;
        let start = self.offset;
        if self.pending_empty_lines > 0 {
            self.pending_empty_lines -= 1;
            self.offset += 1;
        } else {
            self.read_line()?;
        }
        self.line_range = start..self.offset;
        Ok(self.offset > start)
    }

    /// The current line without its line ending, truncated to `MAX_LINE_BYTES` bytes.
    pub(super) fn text(&self) -> &[u8] {
        &self.text
    }

    /// Whether the current line was truncated.
    pub(super) const fn is_truncated(&self) -> bool {
        self.is_truncated
    }

    /// The byte range of the current line, including its line ending.
    pub(super) fn byte_range(&self) -> Range<u64> {
        self.line_range.clone()
    }

    /// Strips a byte order mark from the current line, which must be the first.
    pub(super) fn strip_bom(&mut self) {
        if self.text.starts_with(b"\xef\xbb\xbf") {
            self.text.drain(..3);
            self.line_range.start += 3;
        }
    }

    fn read_line(&mut self) -> io::Result<()> {
        loop {
            let buffer = self.input.fill_buf()?;
            let end = buffer.iter().position(|byte| matches!(byte, b'\r' | b'\n'));
            let count = end.unwrap_or(buffer.len());
            let stored_count = count.min(MAX_LINE_BYTES - self.text.len());
            self.text.extend_from_slice(buffer.get(..stored_count).unwrap_or_default());
            self.is_truncated |= stored_count < count;
            self.input.consume(count);
            self.offset += count as u64;
            if end.is_some() {
                return self.consume_line_ending();
            }
            if count == 0 {
                return Ok(());
            }
        }
    }

    /// Consumes a line ending. Any CRs before an LF belong to it, since some programs write CR CR LF. Without an LF,
    /// each CR ends a line.
    fn consume_line_ending(&mut self) -> io::Result<()> {
        let mut cr_count = 0;
        loop {
            match self.input.fill_buf()?.first() {
                Some(b'\r') => cr_count += 1,
                Some(b'\n') => {
                    self.input.consume(1);
                    self.offset += cr_count + 1;
                    return Ok(());
                }
                _ => {
                    self.offset += 1;
                    self.pending_empty_lines = cr_count.saturating_sub(1);
                    return Ok(());
                }
            }
            self.input.consume(1);
        }
    }
}
