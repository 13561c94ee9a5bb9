//! Decodes a part's transfer encoding (RFC 2045 §6) as it is read.
//!
//! Decoding is lenient: characters outside the base64 alphabet are skipped, and an invalid
//! quoted-printable escape is kept as it is. The decoding itself is `mail_parser`'s.
//!
//! The SDK's `mail::body` can't be used here. It recovers a sealed part that relays have altered, so it ends base64 at
//! anything that looks like a footer and rewrites line ends, which would change a sender's attachments.

use std::io::{self, BufRead, BufReader, Read};

/// How many bytes are decoded in one go.
const CHUNK_BYTES: u64 = 48 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// The bytes are the content.
    Plain,
    Base64,
    QuotedPrintable,
    Uuencode,
}

impl Encoding {
    /// The encoding with this lower-case name. None if it is unknown.
    pub(super) fn of(name: &str) -> Option<Self> {
        match name {
            "" | "7bit" | "8bit" | "7-bit" | "8-bit" | "binary" => Some(Self::Plain),
            "base64" => Some(Self::Base64),
            "quoted-printable" => Some(Self::QuotedPrintable),
            "x-uuencode" | "uuencode" | "x-uue" | "uue" => Some(Self::Uuencode),
            _ => None,
        }
    }
}

/// The content of a part.
pub struct TransferDecoder<R> {
    input: BufReader<R>,
    encoding: Encoding,
    pending_input: Vec<u8>,
    /// The decoded bytes, and how many of them were read.
    output: Vec<u8>,
    output_position: usize,
}

impl<R: Read> TransferDecoder<R> {
    /// Decodes all of `input`.
    pub fn new(input: R, encoding: Encoding) -> Self {
        Self {
            input: BufReader::new(input),
            encoding,
            pending_input: Vec::new(),
            output: Vec::new(),
            output_position: 0,
        }
    }

    /// Decodes the next chunk. Returns `false` at the end.
    fn decode_next_chunk(&mut self) -> io::Result<bool> {
        let previous_length = self.pending_input.len();
        let mut input = self.input.by_ref().take(CHUNK_BYTES);
        input.read_to_end(&mut self.pending_input)?;
        let is_end = self.pending_input.len() == previous_length;
        if is_end && self.pending_input.is_empty() {
            return Ok(false);
        }
        self.output_position = 0;
        self.output = match self.encoding {
            Encoding::Plain => std::mem::take(&mut self.pending_input),
            Encoding::Base64 => {
                self.pending_input.retain(|byte| byte.is_ascii_alphanumeric() || b"+/=".contains(byte));
                let decodable_length =
                    if is_end { self.pending_input.len() } else { self.pending_input.len() / 4 * 4 };
                let rest = self.pending_input.split_off(decodable_length);
                let chunk = std::mem::replace(&mut self.pending_input, rest);
                mail_parser::Encoding::Base64.decode(&chunk).into_owned()
            }
            Encoding::QuotedPrintable | Encoding::Uuencode => {
                let mut rest_of_line = self.input.by_ref().take(CHUNK_BYTES);
                if !is_end {
                    rest_of_line.read_until(b'\n', &mut self.pending_input)?;
                }
                let mut chunk = std::mem::take(&mut self.pending_input);
                if self.encoding == Encoding::Uuencode {
                    uudecode(&chunk)
                } else {
                    if rest_of_line.limit() == 0 && !chunk.ends_with(b"\n") {
                        self.pending_input = chunk.split_off(safe_cut(&chunk));
                    }
                    mail_parser::Encoding::QuotedPrintable.decode(&normalize_lines(&chunk)).into_owned()
                }
            }
        };
        Ok(true)
    }
}

impl<R: Read> Read for TransferDecoder<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.output_position == self.output.len() {
            if !self.decode_next_chunk()? {
                return Ok(0);
            }
        }
        let mut unread_output = self.output.get(self.output_position..).unwrap_or_default();
        let read = unread_output.read(buffer)?;
        self.output_position += read;
        Ok(read)
    }
}

/// A part's decoded size, and places from which its decoding can be resumed.
pub struct DecodingIndex {
    pub size: u64,
    encoding: Encoding,
    resume_points: Vec<ResumePoint>,
}

/// The state of a decoder between two chunks.
#[derive(Clone, Default)]
struct ResumePoint {
    encoded_offset: u64,
    decoded_offset: u64,
    pending_input: Vec<u8>,
}

impl DecodingIndex {
    /// In decoded bytes.
    const RESUME_POINT_SPACING: u64 = 1 << 20;

    pub(crate) fn read(input: impl Read, encoding: Encoding) -> io::Result<Self> {
        let mut decoder = TransferDecoder::new(input.take(u64::MAX), encoding);
        let mut size = 0;
        let mut resume_points = Vec::new();
        while decoder.decode_next_chunk()? {
            size += decoder.output.len() as u64;
            if size / Self::RESUME_POINT_SPACING > resume_points.len() as u64 {
                let encoded_offset =
                    u64::MAX - decoder.input.get_ref().limit() - decoder.input.buffer().len() as u64;
                resume_points.push(ResumePoint {
                    encoded_offset,
                    decoded_offset: size,
                    pending_input: decoder.pending_input.clone(),
                });
            }
        }
        Ok(Self { size, encoding, resume_points })
    }

    /// The decoded content from `start` on. `input_from` opens the encoded content at an offset.
    pub(crate) fn resume<R: Read>(
        &self,
        start: u64,
        input_from: impl FnOnce(u64) -> R,
    ) -> io::Result<TransferDecoder<R>> {
        let ResumePoint { encoded_offset, decoded_offset, pending_input } = self
            .resume_points
            .iter()
            .rfind(|point| point.decoded_offset <= start)
            .cloned()
            .unwrap_or_default();
        let mut decoder = TransferDecoder {
            pending_input,
            ..TransferDecoder::new(input_from(encoded_offset), self.encoding)
        };
        io::copy(&mut decoder.by_ref().take(start - decoded_offset), &mut io::sink())?;
        Ok(decoder)
    }
}

/// Where to cut an unfinished quoted-printable line: before an escape, padding or CR that the next bytes may complete.
/// A chunk with nothing else stays whole, so that the undecoded rest can't grow.
fn safe_cut(chunk: &[u8]) -> usize {
    let text_end = chunk.trim_ascii_end().len();
    let escape = (text_end.saturating_sub(2)..text_end).find(|index| chunk.get(*index) == Some(&b'='));
    match escape.unwrap_or(text_end) {
        0 => chunk.len(),
        cut => cut,
    }
}

/// Settles what quoted-printable decoders disagree on, as verify.html and the hashes in issued certificates require: a
/// bare LF after a CRLF is a CRLF too, and blanks at the end of the part are content.
fn normalize_lines(chunk: &[u8]) -> Vec<u8> {
    let (mut lines, mut line_end) = (Vec::with_capacity(chunk.len() + 2), "\n");
    for line in chunk.split_inclusive(|byte| *byte == b'\n') {
        if line.contains(&b'\r') {
            line_end = "\r\n";
        }
        let trimmed = line.trim_ascii_end();
        let (text, end) = match line.last() {
            Some(b'\n') => (trimmed, line_end),
            _ if trimmed.ends_with(b"=") => (trimmed, "\n"),
            _ => (line, "=\n"),
        };
        text.split(|byte| *byte == b'\r').for_each(|piece| lines.extend_from_slice(piece));
        lines.extend_from_slice(end.as_bytes());
    }
    lines
}

/// Decodes whole lines. `begin` and `end` lines are skipped because their first letter is not a valid length.
fn uudecode(chunk: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(chunk.len());
    for line in chunk.split(|byte| *byte == b'\n') {
        let [length @ b'!'..=b'_', digits @ ..] = line.trim_ascii_end() else { continue };
        let length = usize::from(length - b' ');
        // Trailing spaces, which stand for zeros, may have been stripped.
        let digit = |index: usize| digits.get(index).map_or(0, |digit| digit.wrapping_sub(b' ') & 63);
        bytes.extend((0..length).map(|index| {
            let (at, shift) = (index / 3 * 4 + index % 3, index % 3 * 2);
            digit(at) << (2 + shift) | digit(at + 1) >> (4 - shift)
        }));
    }
    bytes
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;

    use super::*;

    fn decoded(text: &[u8], encoding: Encoding) -> Vec<u8> {
        let mut out = Vec::new();
        TransferDecoder::new(text, encoding).read_to_end(&mut out).unwrap();
        out
    }

    #[test]
    fn long_base64_comes_out_whole() {
        let content: Vec<u8> = (0..100_001_u32).flat_map(u32::to_le_bytes).collect();
        let text = base64::engine::general_purpose::STANDARD.encode(&content);
        let lines: Vec<&[u8]> = text.as_bytes().chunks(76).collect();
        assert!(decoded(&lines.join(&b"\r\n"[..]), Encoding::Base64) == content);
        assert_eq!(decoded(b"aGFs*bG8", Encoding::Base64), b"hallo");
    }

    #[test]
    fn long_quoted_printable_comes_out_whole() {
        let text = "Gr=C3=BC=C3=9Fe an al=\r\nle\r\n".repeat(10_000);
        assert!(
            decoded(text.as_bytes(), Encoding::QuotedPrintable)
                == "Grüße an alle\r\n".repeat(10_000).as_bytes()
        );
        assert_eq!(decoded(b"100 =% sure\n=41\n", Encoding::QuotedPrintable), b"100 =% sure\nA\n");
    }

    #[test]
    fn a_long_quoted_printable_line_decodes_intact() {
        for (ending, expected) in
            [("=41b", "Ab"), ("=\r\nb", "b"), ("\r\nb", "\r\nb"), (" \r\nb", "\r\nb"), (" b", " b")]
        {
            for bytes_before_cut in 0..=ending.len() {
                let start = "a".repeat(2 * CHUNK_BYTES as usize - bytes_before_cut);
                let found = decoded(format!("{start}{ending}").as_bytes(), Encoding::QuotedPrintable);
                let found_ending = found.strip_prefix(start.as_bytes());
                assert_eq!(
                    found_ending,
                    Some(expected.as_bytes()),
                    "{ending:?}, cut after {bytes_before_cut}"
                );
            }
        }
    }

    #[test]
    fn endless_quoted_printable_padding_is_not_buffered() {
        let mut decoder = TransferDecoder::new(b"a".chain(io::repeat(b' ')), Encoding::QuotedPrintable);
        for _ in 0..10 {
            assert!(decoder.decode_next_chunk().unwrap());
            assert!(decoder.pending_input.len() <= 2 * CHUNK_BYTES as usize);
        }
    }

    /// The results are those of 0.8.0 and of verify.html.
    #[test]
    fn irregular_quoted_printable_keeps_its_hash() {
        for (encoded, expected) in [
            ("a\r\nb ", "a\r\nb "),
            ("a\r\nb\nc\r\n", "a\r\nb\r\nc\r\n"),
            ("a \x0c\nb\n", "a\nb\n"),
            ("a\rb =\r\nc= ", "ab c"),
        ] {
            assert_eq!(
                decoded(encoded.as_bytes(), Encoding::QuotedPrintable),
                expected.as_bytes(),
                "{encoded:?}"
            );
        }
    }

    #[test]
    fn decoding_resumes_anywhere() {
        let text: String = (0..200_000).map(|number| format!("{number}x{number}\r\n")).collect();
        for encoding in [Encoding::Plain, Encoding::Base64, Encoding::QuotedPrintable] {
            let (expected, index) =
                (decoded(text.as_bytes(), encoding), DecodingIndex::read(text.as_bytes(), encoding).unwrap());
            let (mut rest, mut skipped) = (Vec::new(), 0);
            let input = |offset| {
                skipped = offset;
                &text.as_bytes()[offset as usize..]
            };
            index.resume(1_500_001, input).unwrap().read_to_end(&mut rest).unwrap();
            assert!(
                rest == expected[1_500_001..] && index.size == expected.len() as u64 && skipped > 1_000_000,
                "{encoding:?}"
            );
        }
    }

    #[test]
    fn other_encodings_leave_the_bytes() {
        assert_eq!(decoded(b"\xff\x00=41", Encoding::of("8bit").unwrap()), b"\xff\x00=41");
    }

    #[test]
    fn long_uuencode_comes_out_whole() {
        let text = format!("begin 644 a\r\n{}#80\r\n`\r\nend\r\n", "&86)C9&5F\r\n".repeat(20_000));
        assert!(
            decoded(text.as_bytes(), Encoding::Uuencode) == ("abcdef".repeat(20_000) + "a\0\0").as_bytes()
        );
    }
}
