//! A streaming decoder for the content of one MIME part (RFC 2045 §6).
//!
//! Unlike a general MIME decoder, this one undoes what relays and mailing lists do to a part: it skips banners and
//! footers around base64, and restores the line ends of quoted-printable.

use std::io::{self, Read};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD_NO_PAD;

use super::line_reader::{Lines, MimePartTerminator};

/// How much is decoded at a time, at least.
const CHUNK_BYTES: usize = 8192;

/// A Content-Transfer-Encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Encoding {
    /// 7bit, 8bit, binary, and any unknown encoding: the bytes are passed through.
    Identity,
    /// base64.
    Base64,
    /// quoted-printable.
    QuotedPrintable,
}

/// Reads the decoded content of a part, up to its terminator.
pub(super) struct Body<'l, 'i> {
    lines: &'l mut Lines<'i>,
    decoder: Decoder,
    /// Whether this is base64 without a header inside a text, which ends where the text resumes.
    is_inline_base64: bool,
    decoded: Vec<u8>,
    read_offset: usize,
    terminator: Option<MimePartTerminator>,
}

impl<'l, 'i> Body<'l, 'i> {
    /// Reads a run of base64 that is embedded in text and starts at the next line, as detected by
    /// [`begins_inline_base64`].
    pub(super) fn inline_base64(lines: &'l mut Lines<'i>) -> Self {
        Self { is_inline_base64: true, ..Self::new(lines, Encoding::Base64) }
    }

    pub(super) fn new(lines: &'l mut Lines<'i>, encoding: Encoding) -> Self {
        let decoder = match encoding {
            Encoding::Identity => Decoder::Identity { pending_line_end: Vec::new() },
            Encoding::Base64 => Decoder::Base64(Base64::default()),
            Encoding::QuotedPrintable => Decoder::QuotedPrintable(QuotedPrintable::default()),
        };
        Self {
            lines,
            decoder,
            is_inline_base64: false,
            decoded: Vec::new(),
            read_offset: 0,
            terminator: None,
        }
    }

    /// Skips the rest without decoding it, and returns what terminated the part.
    pub(super) fn finish(self) -> io::Result<MimePartTerminator> {
        match self.terminator {
            Some(terminator) => Ok(terminator),
            None => self.lines.skip(),
        }
    }

    fn refill(&mut self) -> io::Result<()> {
        self.decoded.clear();
        self.read_offset = 0;
        while self.terminator.is_none() && self.decoded.len() < CHUNK_BYTES {
            self.terminator = self.lines.next()?;
            if self.terminator.is_none() {
                let (text, line_end) = self.lines.chunk();
                let text =
                    if self.is_inline_base64 && self.lines.starts_line() { unquoted(text) } else { text };
                self.decoder.push(text, line_end, &mut self.decoded);
                self.terminator =
                    (self.is_inline_base64 && self.decoder.has_ended()).then_some(MimePartTerminator::End);
            }
            if let Some(terminator) = self.terminator {
                self.decoder.finish(terminator, &mut self.decoded);
            }
        }
        Ok(())
    }
}

impl Read for Body<'_, '_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.read_offset == self.decoded.len() {
            self.refill()?;
        }
        let count = self.decoded.get(self.read_offset..).unwrap_or_default().read(buffer)?;
        self.read_offset += count;
        Ok(count)
    }
}

/// Decodes a part line by line, or chunk by chunk for long lines. The line end before a boundary belongs to the
/// boundary (RFC 2046 §5.1.1), so a decoder holds each line end back until more text follows.
enum Decoder {
    Identity { pending_line_end: Vec<u8> },
    Base64(Base64),
    QuotedPrintable(QuotedPrintable),
}

impl Decoder {
    fn push(&mut self, text: &[u8], line_end: &[u8], out: &mut Vec<u8>) {
        match self {
            Self::Identity { pending_line_end } => {
                out.append(pending_line_end);
                out.extend_from_slice(text);
                pending_line_end.extend_from_slice(line_end);
            }
            Self::Base64(base64) => base64.push(text, !line_end.is_empty(), out),
            Self::QuotedPrintable(decoder) => decoder.push(text, !line_end.is_empty(), out),
        }
    }

    const fn has_ended(&self) -> bool {
        matches!(self, Self::Base64(Base64 { has_ended: true, .. }))
    }

    fn finish(&mut self, terminator: MimePartTerminator, out: &mut Vec<u8>) {
        match self {
            Self::Identity { pending_line_end } if terminator == MimePartTerminator::End => {
                out.append(pending_line_end)
            }
            Self::Identity { .. } => {}
            Self::Base64(base64) => base64.finish(out),
            Self::QuotedPrintable(decoder) => decoder.finish(out),
        }
    }
}

/// How the base64 of a sealed part begins, that of a block in [`fairpost_proto::armor`], and that of a PDF.
const BASE64_PREFIXES: [&[u8]; 3] = [b"RlBTRUFMMQ", b"LS0tLS1CRUdJTiB", b"JVBERi0"];

/// Whether this line starts the base64 of a format that Fairpost recognizes, even if its MIME header was lost.
pub(super) fn begins_inline_base64(line: &[u8]) -> bool {
    let line = unquoted(line);
    BASE64_PREFIXES.iter().any(|prefix| line.starts_with(prefix))
}

/// Strips a line's quote marks, indentation and trailing white space, including no-break spaces in UTF-8 and Latin-1.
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
const MAX_LINE_CHARS: usize = 76;
/// A word of at least this length is taken for data, not prose.
const MIN_DATA_WORD_CHARS: usize = 40;

/// A base64 decoder that skips a banner above the data, and stops at padding or at a footer. A line belongs to a banner
/// or footer if it has non-base64 characters or is a sentence. So do the short lines above it, except the first of
/// them, which is the last line of the data.
#[derive(Default)]
struct Base64 {
    bits: u32,
    digit_count: u8,
    /// The length of the first data line, at most [`MAX_LINE_CHARS`], or zero before that line. A line below this
    /// length is "short".
    full_line_width: usize,
    after_short_line: bool,
    /// A few unpadded short lines that follow a short data line. They are data, unless a footer comes next.
    possible_footer_lines: Vec<u8>,
    is_mid_line: bool,
    has_ended: bool,
}

impl Base64 {
    fn push(&mut self, text: &[u8], ends_line: bool, out: &mut Vec<u8>) {
        let starts_line = !std::mem::replace(&mut self.is_mid_line, !ends_line);
        let text = text.trim_ascii();
        if self.has_ended || text.is_empty() {
            return;
        }
        if !is_base64(text) || starts_line && is_sentence(text) {
            self.possible_footer_lines.clear();
            self.has_ended = self.full_line_width > 0;
            return;
        }
        if self.full_line_width == 0 {
            self.full_line_width = text.len().min(MAX_LINE_CHARS);
        }
        if starts_line {
            let is_short = text.len() < self.full_line_width;
            if self.after_short_line {
                if is_short && !text.contains(&b'=') && self.possible_footer_lines.len() < MAX_LINE_CHARS {
                    self.possible_footer_lines.extend_from_slice(text);
                    return;
                }
                // Data follows a short line, so a relay has split the lines, and their length no longer marks the end.
                self.full_line_width = 1;
            }
            self.after_short_line = is_short;
        }
        let possible_footer_lines = std::mem::take(&mut self.possible_footer_lines);
        self.decode(&possible_footer_lines, out);
        self.decode(text, out);
    }

    fn decode(&mut self, text: &[u8], out: &mut Vec<u8>) {
        // Nearly every line is whole groups of digits, which the library decodes without a branch for each.
        if self.digit_count == 0 && text.len().is_multiple_of(4) {
            let length = out.len();
            if BASE64_STANDARD_NO_PAD.decode_vec(text, out).is_ok() {
                return;
            }
            out.truncate(length);
        }
        self.decode_digits(text, out);
    }

    fn decode_digits(&mut self, text: &[u8], out: &mut Vec<u8>) {
        for byte in text {
            if let Some(value) = base64_digit(*byte) {
                self.bits = self.bits << 6 | u32::from(value);
                self.digit_count += 1;
                if self.digit_count == 4 {
                    let [_, group @ ..] = self.bits.to_be_bytes();
                    out.extend_from_slice(&group);
                    (self.bits, self.digit_count) = (0, 0);
                }
            } else if *byte == b'=' {
                self.has_ended = true;
                return;
            }
        }
    }

    /// Decodes the rest. Two or three remaining digits yield one or two bytes, with or without padding. A single one is
    /// dropped.
    fn finish(&mut self, out: &mut Vec<u8>) {
        let possible_footer_lines = std::mem::take(&mut self.possible_footer_lines);
        self.decode(&possible_footer_lines, out);
        let [_, first, second, _] = (self.bits << (6 * (4 - u32::from(self.digit_count)))).to_be_bytes();
        match self.digit_count {
            2 => out.push(first),
            3 => out.extend_from_slice(&[first, second]),
            _ => {}
        }
    }
}

/// Whether a line contains only base64 digits, white space and optional padding.
fn is_base64(line: &[u8]) -> bool {
    // `|` and `&` instead of `||` and `all`: the processor can't predict a branch on ciphertext.
    let is_allowed = |byte: u8| {
        let is_alphanumeric = ((byte | 0x20).wrapping_sub(b'a') < 26) | (byte.wrapping_sub(b'0') < 10);
        is_alphanumeric | (byte == b'+') | (byte == b'/') | (byte == b'=') | is_space(byte)
    };
    !line.starts_with(b"=") && line.iter().fold(true, |are_allowed, byte| are_allowed & is_allowed(*byte))
}

/// [`u8::is_ascii_whitespace`], in a form that the compiler vectorises.
const fn is_space(byte: u8) -> bool {
    (byte == b' ') | (byte == b'\t') | (byte == b'\n') | (byte == 0x0C) | (byte == b'\r')
}

/// Whether a line looks like prose: several words, all of them short. Long words are data whose line ends a relay has
/// turned into spaces.
fn is_sentence(line: &[u8]) -> bool {
    let mut words = line.split(u8::is_ascii_whitespace);
    let has_space = line.iter().fold(false, |has_space, byte| has_space | is_space(*byte));
    has_space && words.all(|word| word.len() < MIN_DATA_WORD_CHARS)
}

/// The value of a digit of base64 (RFC 4648 §4).
fn base64_digit(byte: u8) -> Option<u8> {
    match byte {
        b'A'..=b'Z' => Some(byte - b'A'),
        b'a'..=b'z' => Some(byte - b'a' + 26),
        b'0'..=b'9' => Some(byte - b'0' + 52),
        b'+' => Some(62),
        b'/' => Some(63),
        _ => None,
    }
}

/// A quoted-printable decoder. A hard line break becomes CRLF, whatever the transport has made of it (RFC 2045 §6.7
/// rule 4). The final one is dropped, because the transport has added it. An invalid escape is passed through.
#[derive(Default)]
struct QuotedPrintable {
    /// The end of the previous chunk, if that may be the start of an escape.
    partial_escape: Vec<u8>,
    has_pending_line_break: bool,
}

impl QuotedPrintable {
    fn push(&mut self, text: &[u8], ends_line: bool, out: &mut Vec<u8>) {
        if std::mem::take(&mut self.has_pending_line_break) {
            out.extend_from_slice(b"\r\n");
        }
        let mut line = std::mem::take(&mut self.partial_escape);
        line.extend_from_slice(text);
        if ends_line {
            let line = line.trim_ascii_end();
            let without_soft_break = line.strip_suffix(b"=");
            self.has_pending_line_break = without_soft_break.is_none();
            decode_escapes(without_soft_break.unwrap_or(line), out);
        } else {
            let escape_length = match line.as_slice() {
                [.., b'=', _] => 2,
                [.., b'='] => 1,
                _ => 0,
            };
            self.partial_escape = line.split_off(line.len() - escape_length);
            decode_escapes(&line, out);
        }
    }

    fn finish(&mut self, out: &mut Vec<u8>) {
        let tail = std::mem::take(&mut self.partial_escape);
        decode_escapes(tail.strip_suffix(b"=").unwrap_or(&tail), out);
    }
}

/// Decodes bytes that are written as `=` and two hexadecimal digits.
fn decode_escapes(mut text: &[u8], out: &mut Vec<u8>) {
    while let Some((first, after)) = text.split_first() {
        text = match after {
            [high, low, rest @ ..]
                if *first == b'=' && high.is_ascii_hexdigit() && low.is_ascii_hexdigit() =>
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_byte_in_a_line_decodes_as_it_does_digit_by_digit() {
        for byte in u8::MIN..=u8::MAX {
            assert_eq!(is_space(byte), byte.is_ascii_whitespace(), "{byte}");
            let is_allowed = base64_digit(byte).is_some() || byte == b'=' || byte.is_ascii_whitespace();
            assert_eq!(is_base64(&[b'A', byte]), is_allowed, "{byte}");
            for (previous_line, index) in [("", 0), ("", 38), ("", 39), ("QU", 5)] {
                let mut line = *b"RmFpcnBvc3Qg+/+/Y2VydGlmaWVkIG1haWwgQQ09";
                line[index] = byte;
                let [found, expected] = [Base64::decode, Base64::decode_digits].map(|decode| {
                    let (mut decoder, mut out) = (Base64::default(), b"earlier".to_vec());
                    decode(&mut decoder, previous_line.as_bytes(), &mut out);
                    decode(&mut decoder, &line, &mut out);
                    decoder.finish(&mut out);
                    (out, decoder.has_ended)
                });
                assert_eq!(found, expected, "{byte} at {index}");
            }
        }
    }
}
