//! A streaming decoder for the content of one MIME part (RFC 2045 §6).
//!
//! Unlike a general MIME decoder, this one undoes what relays and mailing lists do to a part: it skips banners and
//! footers around base64, and restores the line ends of quoted-printable.

use std::io::{self, Read};

use super::line_reader::{Lines, MimePartTerminator};

/// How much is decoded at a time, at least.
const CHUNK: usize = 8192;

/// A Content-Transfer-Encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Encoding {
    /// 7bit, 8bit, binary, and any unknown encoding: the bytes are passed through.
    Identity,
    /// base64.
    Base64,
    /// quoted-printable.
    Quoted,
}

/// Reads the decoded content of a part, up to its terminator.
pub(super) struct Body<'l, 'i> {
    lines: &'l mut Lines<'i>,
    decoder: Decoder,
    /// It is base64 within a text, and ends where that continues.
    is_run: bool,
    decoded: Vec<u8>,
    given: usize,
    stop: Option<MimePartTerminator>,
}

impl<'l, 'i> Body<'l, 'i> {
    /// Reads a run of base64 that is embedded in text and starts at the next line, as detected by [`begins_run`].
    pub(super) fn run(lines: &'l mut Lines<'i>) -> Self {
        Self { is_run: true, ..Self::new(lines, Encoding::Base64) }
    }

    pub(super) fn new(lines: &'l mut Lines<'i>, encoding: Encoding) -> Self {
        let decoder = match encoding {
            Encoding::Identity => Decoder::Identity { end: Vec::new() },
            Encoding::Base64 => Decoder::Base64(Base64::default()),
            Encoding::Quoted => Decoder::Quoted(Quoted::default()),
        };
        Self { lines, decoder, is_run: false, decoded: Vec::new(), given: 0, stop: None }
    }

    /// Skips the rest without decoding it, and returns what terminated the part.
    pub(super) fn finish(self) -> io::Result<MimePartTerminator> {
        match self.stop {
            Some(stop) => Ok(stop),
            None => self.lines.skip(),
        }
    }

    fn refill(&mut self) -> io::Result<()> {
        self.decoded.clear();
        self.given = 0;
        while self.stop.is_none() && self.decoded.len() < CHUNK {
            self.stop = self.lines.next()?;
            if self.stop.is_none() {
                let (text, end) = self.lines.piece();
                let text = if self.is_run && self.lines.starts() { unquoted(text) } else { text };
                self.decoder.push(text, end, &mut self.decoded);
                self.stop = (self.is_run && self.decoder.has_ended()).then_some(MimePartTerminator::End);
            }
            if let Some(stop) = self.stop {
                self.decoder.finish(stop, &mut self.decoded);
            }
        }
        Ok(())
    }
}

impl Read for Body<'_, '_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.given == self.decoded.len() {
            self.refill()?;
        }
        let count = self.decoded.get(self.given..).unwrap_or_default().read(buffer)?;
        self.given += count;
        Ok(count)
    }
}

/// A decoder is given one piece after the other. The line end before a boundary belongs to the boundary (RFC 2046
/// §5.1.1), so each keeps a line end back until more text follows.
enum Decoder {
    Identity { end: Vec<u8> },
    Base64(Base64),
    Quoted(Quoted),
}

impl Decoder {
    fn push(&mut self, text: &[u8], line_end: &[u8], out: &mut Vec<u8>) {
        match self {
            Self::Identity { end } => {
                out.append(end);
                out.extend_from_slice(text);
                end.extend_from_slice(line_end);
            }
            Self::Base64(base64) => base64.push(text, !line_end.is_empty(), out),
            Self::Quoted(quoted) => quoted.push(text, !line_end.is_empty(), out),
        }
    }

    const fn has_ended(&self) -> bool {
        matches!(self, Self::Base64(Base64 { ended: true, .. }))
    }

    fn finish(&mut self, stop: MimePartTerminator, out: &mut Vec<u8>) {
        match self {
            Self::Identity { end } if stop == MimePartTerminator::End => out.append(end),
            Self::Identity { .. } => {}
            Self::Base64(base64) => base64.finish(out),
            Self::Quoted(quoted) => quoted.finish(out),
        }
    }
}

/// How the base64 of a sealed part begins, that of a block in [`fairpost_proto::armor`], and that of a PDF.
const RUNS: [&[u8]; 3] = [b"RlBTRUFMMQ", b"LS0tLS1CRUdJTiB", b"JVBERi0"];

/// Whether this line starts the base64 of a format that Fairpost recognizes, even if its MIME header was lost.
pub(super) fn begins_run(line: &[u8]) -> bool {
    let line = unquoted(line);
    RUNS.iter().any(|run| line.starts_with(run))
}

/// A line without what mail programs put before it when they quote or indent, and without blanks after it: no-break
/// spaces, too, in UTF-8 and in Latin-1.
fn unquoted(mut line: &[u8]) -> &[u8] {
    while let [b' ' | b'\t' | b'>' | b'|' | 0xC2 | 0xA0, rest @ ..] = line {
        line = rest;
    }
    while let [rest @ .., b' ' | b'\t' | b'\r' | 0xC2 | 0xA0] = line {
        line = rest;
    }
    line
}

/// The longest line of base64 (RFC 2045 §6.8).
const LINE: usize = 76;
/// A word of at least this length is taken for data, not prose.
const WORD: usize = 40;

/// A base64 decoder that skips a banner above the data, and stops at padding or at a footer. A line belongs to a banner
/// or footer if it has non-base64 characters or is a sentence. So do the short lines above it, except the first of
/// them, which is the last line of the data.
#[derive(Default)]
struct Base64 {
    bits: u32,
    digits: u8,
    /// The length of the first line, at most [`LINE`]: shorter ones are short. Zero before it.
    width: usize,
    /// The last line of data was short.
    short: bool,
    /// A few short lines below that one, without padding: data, unless a footer goes on with them.
    held: Vec<u8>,
    /// The next piece goes on with the same line.
    goes_on: bool,
    ended: bool,
}

impl Base64 {
    fn push(&mut self, text: &[u8], ends_line: bool, out: &mut Vec<u8>) {
        let starts = !std::mem::replace(&mut self.goes_on, !ends_line);
        let text = text.trim_ascii();
        if self.ended || text.is_empty() {
            return;
        }
        if !is_data(text) || starts && is_sentence(text) {
            self.held.clear();
            self.ended = self.width > 0;
            return;
        }
        if self.width == 0 {
            self.width = text.len().min(LINE);
        }
        if starts {
            let short = text.len() < self.width;
            if self.short {
                if short && !text.contains(&b'=') && self.held.len() < LINE {
                    self.held.extend_from_slice(text);
                    return;
                }
                // Data below a short line: a relay has cut each line in two, and how long they are says nothing.
                self.width = 1;
            }
            self.short = short;
        }
        let held = std::mem::take(&mut self.held);
        self.decode(&held, out);
        self.decode(text, out);
    }

    fn decode(&mut self, text: &[u8], out: &mut Vec<u8>) {
        for byte in text {
            if let Some(value) = digit(*byte) {
                self.bits = self.bits << 6 | u32::from(value);
                self.digits += 1;
                if self.digits == 4 {
                    let [_, group @ ..] = self.bits.to_be_bytes();
                    out.extend_from_slice(&group);
                    (self.bits, self.digits) = (0, 0);
                }
            } else if *byte == b'=' {
                self.ended = true;
                return;
            }
        }
    }

    /// Two or three digits left are one or two bytes, padded or not; one digit is none.
    fn finish(&mut self, out: &mut Vec<u8>) {
        let held = std::mem::take(&mut self.held);
        self.decode(&held, out);
        let [_, first, second, _] = (self.bits << (6 * (4 - u32::from(self.digits)))).to_be_bytes();
        match self.digits {
            2 => out.push(first),
            3 => out.extend_from_slice(&[first, second]),
            _ => {}
        }
    }
}

/// Whether a line contains only base64 digits, white space and optional padding.
fn is_data(line: &[u8]) -> bool {
    let belongs = |byte: &u8| digit(*byte).is_some() || *byte == b'=' || byte.is_ascii_whitespace();
    !line.starts_with(b"=") && line.iter().all(belongs)
}

/// Whether a line is of several words, and none as long as a line of data: some relays make blanks of line ends.
fn is_sentence(line: &[u8]) -> bool {
    let mut words = line.split(u8::is_ascii_whitespace);
    line.iter().any(u8::is_ascii_whitespace) && words.all(|word| word.len() < WORD)
}

/// The value of a digit of base64 (RFC 4648 §4).
fn digit(byte: u8) -> Option<u8> {
    match byte {
        b'A'..=b'Z' => Some(byte - b'A'),
        b'a'..=b'z' => Some(byte - b'a' + 26),
        b'0'..=b'9' => Some(byte - b'0' + 52),
        b'+' => Some(62),
        b'/' => Some(63),
        _ => None,
    }
}

/// Quoted-printable. A hard line break is CRLF, whatever the transport made of it (RFC 2045 §6.7 rule 4); the one
/// at the very end is the transport's own. What is no escape stands for itself.
#[derive(Default)]
struct Quoted {
    /// The end of a piece that may be half an escape.
    tail: Vec<u8>,
    line_break: bool,
}

impl Quoted {
    fn push(&mut self, text: &[u8], ends_line: bool, out: &mut Vec<u8>) {
        if std::mem::take(&mut self.line_break) {
            out.extend_from_slice(b"\r\n");
        }
        let mut line = std::mem::take(&mut self.tail);
        line.extend_from_slice(text);
        if ends_line {
            let line = line.trim_ascii_end();
            let soft = line.strip_suffix(b"=");
            self.line_break = soft.is_none();
            decode_escapes(b'=', soft.unwrap_or(line), out);
        } else {
            let kept = match line.as_slice() {
                [.., b'=', _] => 2,
                [.., b'='] => 1,
                _ => 0,
            };
            self.tail = line.split_off(line.len() - kept);
            decode_escapes(b'=', &line, out);
        }
    }

    fn finish(&mut self, out: &mut Vec<u8>) {
        let tail = std::mem::take(&mut self.tail);
        decode_escapes(b'=', tail.strip_suffix(b"=").unwrap_or(&tail), out);
    }
}

/// Decodes bytes that are written as `sign` and two hexadecimal digits.
pub(super) fn decode_escapes(sign: u8, mut text: &[u8], out: &mut Vec<u8>) {
    while let Some((first, after)) = text.split_first() {
        text = match after {
            [high, low, rest @ ..]
                if *first == sign && high.is_ascii_hexdigit() && low.is_ascii_hexdigit() =>
            {
                out.push(hex_digit(*high) << 4 | hex_digit(*low));
                rest
            }
            _ => {
                out.push(*first);
                after
            }
        };
    }
}

/// The value of a byte that is a hexadecimal digit.
fn hex_digit(byte: u8) -> u8 {
    match byte {
        b'0'..=b'9' => byte - b'0',
        other => other.to_ascii_lowercase().wrapping_sub(b'a').wrapping_add(10),
    }
}
