//! Splits a mail into lines, and recognizes MIME boundaries.

use std::io::{self, BufRead, Read as _};

/// Longer lines are returned in several chunks.
const MAX_CHUNK_BYTES: u64 = 8192;

/// The maximum length of a recognized boundary. RFC 2046 §5.1.1 allows 70.
pub(super) const MAX_BOUNDARY: usize = 1000;

/// Where the text of a part ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MimePartTerminator {
    /// At a boundary of the multipart entered as number `level`; `last` when no further part follows.
    Boundary { level: usize, last: bool },
    /// At the "From " line of a mail in an mbox file.
    Mail,
    /// At the end of the input.
    End,
}

/// Reads lines with any line ending, and stops at the boundaries of all open multiparts, and at each mail of an mbox
/// file.
pub(super) struct Lines<'a> {
    input: &'a mut dyn BufRead,
    is_mbox: bool,
    boundaries: Vec<Vec<u8>>,
    /// The current line, or a part of it if it is long.
    chunk: Vec<u8>,
    starts_line: bool,
    /// Whether the next chunk continues the same line.
    is_mid_line: bool,
    /// Whether a CR at the end of the last chunk was held back, since an LF may follow.
    has_pending_cr: bool,
    is_pushed_back: bool,
}

impl<'a> Lines<'a> {
    pub(super) fn new(input: &'a mut dyn BufRead, is_mbox: bool) -> Self {
        Self {
            input,
            is_mbox,
            boundaries: Vec::new(),
            chunk: Vec::new(),
            starts_line: true,
            is_mid_line: false,
            has_pending_cr: false,
            is_pushed_back: false,
        }
    }

    /// Advances to the next chunk of a line, or returns the terminator that comes instead. A boundary line is consumed;
    /// the end of the input is returned on every further call.
    pub(super) fn next(&mut self) -> io::Result<Option<MimePartTerminator>> {
        if std::mem::take(&mut self.is_pushed_back) {
            return Ok(None);
        }
        let follows_empty_line = self.starts_line && self.chunk().0.is_empty();
        self.chunk.clear();
        if std::mem::take(&mut self.has_pending_cr) {
            self.chunk.push(b'\r');
        }
        (&mut *self.input).take(MAX_CHUNK_BYTES).read_until(b'\n', &mut self.chunk)?;
        if self.chunk.is_empty() {
            return Ok(Some(MimePartTerminator::End));
        }
        self.starts_line = !self.is_mid_line;
        self.is_mid_line = !self.chunk.ends_with(b"\n");
        if self.chunk.len() > 1 && self.chunk.ends_with(b"\r") {
            self.chunk.pop();
            self.has_pending_cr = true;
        }
        if self.is_mbox && follows_empty_line && self.starts_line && is_mbox_separator(&self.chunk) {
            return Ok(Some(MimePartTerminator::Mail));
        }
        Ok(self.match_boundary())
    }

    /// Makes [`Lines::next`] yield the current chunk again.
    pub(super) fn push_back(&mut self) {
        self.is_pushed_back = true;
    }

    /// Whether the current chunk begins a line.
    pub(super) fn starts_line(&self) -> bool {
        self.starts_line
    }

    /// The current chunk, and the line end after it: CRLF, LF or, within a line, nothing.
    pub(super) fn chunk(&self) -> (&[u8], &[u8]) {
        let line_end_length = match self.chunk.as_slice() {
            [.., b'\r', b'\n'] => 2,
            [.., b'\n'] => 1,
            _ => 0,
        };
        self.chunk.split_at(self.chunk.len() - line_end_length)
    }

    /// Skips to the next terminator.
    pub(super) fn skip(&mut self) -> io::Result<MimePartTerminator> {
        loop {
            if let Some(terminator) = self.next()? {
                return Ok(terminator);
            }
        }
    }

    /// Enters a multipart, and returns its nesting level.
    pub(super) fn enter(&mut self, boundary: Vec<u8>) -> usize {
        self.boundaries.push(boundary);
        self.boundaries.len() - 1
    }

    /// Leaves the multipart of this level, and all within it.
    pub(super) fn leave(&mut self, level: usize) {
        self.boundaries.truncate(level);
    }

    /// Matches the current line against the open boundaries, innermost first. Trailing white space is padding (RFC 2046
    /// §5.1.1).
    fn match_boundary(&self) -> Option<MimePartTerminator> {
        if !self.starts_line || self.boundaries.is_empty() {
            return None;
        }
        let text = self.chunk.strip_prefix(b"--")?.trim_ascii_end();
        self.boundaries.iter().enumerate().rev().find_map(|(level, boundary)| {
            match text.strip_prefix(boundary.as_slice())? {
                b"" => Some(MimePartTerminator::Boundary { level, last: false }),
                b"--" => Some(MimePartTerminator::Boundary { level, last: true }),
                _ => None,
            }
        })
    }
}

/// Whether a line separates mails in an mbox file: "From ", the sender, and a time with seconds (RFC 4155). The time is
/// required because some programs don't escape body lines that begin with "From ".
pub(crate) fn is_mbox_separator(line: &[u8]) -> bool {
    let is_time = |word: &[u8]| matches!(word, [_, _, b':', _, _, b':', _, _]);
    line.starts_with(b"From ") && line.split(|byte| *byte == b' ').any(is_time)
}
