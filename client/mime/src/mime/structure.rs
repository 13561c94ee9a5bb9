//! The tree of a message's parts (RFC 2046 §5.1), found in one pass that keeps no content in memory.

use std::io::{self, BufRead, Read as _};
use std::ops::Range;

use super::{Encoding, Header};

/// Messages with more parts or more bytes in the kept header fields are not parsed.
const MAX_PARTS: usize = 1000;
const MAX_HEADER_BYTES: usize = 2 << 20;
/// Multiparts that are nested deeper are not split.
const MAX_DEPTH: usize = 40;
/// Longer lines are read in chunks.
const MAX_LINE_BYTES: u64 = 64 << 10;
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// A message or one of its parts.
pub struct Entity {
    pub header: Header,
    /// In lower case. If the header has no valid one, it is the default for the enclosing multipart.
    pub media_type: String,
    /// Where its body lies in the input, still transfer-encoded.
    pub body: Range<u64>,
    /// The parts of a multipart. An enclosed message is not split.
    pub parts: Vec<Entity>,
    /// The header from its first line of junk on, unless that line starts the body. It may be a text of the letter.
    pub(crate) stray_text: Range<u64>,
    /// What lies before the first part and after the last.
    pub(crate) preamble: Range<u64>,
    pub(crate) epilogue: Range<u64>,
}

impl Entity {
    /// Reads a message to its end. None if it has too many parts.
    pub fn read(input: impl BufRead) -> io::Result<Option<Self>> {
        Scanner::new(input)?.read_entity("text/plain")
    }

    /// Reads only a message's header.
    pub(super) fn read_header(input: impl BufRead) -> io::Result<Header> {
        Ok(Scanner::new(input)?.read_header()?.0)
    }

    /// Whether it has a multipart that was too deep to be split. `depth` is its own.
    pub(super) fn is_too_deep(&self, depth: usize) -> bool {
        depth == MAX_DEPTH && self.media_type.starts_with("multipart/")
            || self.parts.iter().any(|part| part.is_too_deep(depth + 1))
    }

    /// Whether it is a file, and not a multipart or merely a text of the letter. A multipart without parts is a text.
    pub fn is_attachment(&self) -> bool {
        let is_text = matches!(self.media_type.as_str(), "text/plain" | "text/html")
            || self.media_type.starts_with("multipart/");
        self.parts.is_empty()
            && (!is_text
                || self.header.disposition().value == "attachment"
                || self.header.file_name(None).is_some())
    }

    /// The first charset that it or one of its parts declares.
    pub fn charset(&self) -> Option<String> {
        self.header.content_type().charset().or_else(|| self.parts.iter().find_map(Self::charset))
    }
}

/// Whether a file's first line is the separator of an mbox: "From ", and an address or a final time and year.
fn begins_mbox(line: &[u8]) -> bool {
    let ends_in_date =
        matches!(line.trim_ascii_end(), [.., b':', _, _, b':', _, _, b' ', b'1' | b'2', _, _, _]);
    line.starts_with(b"From ") && (line.contains(&b'@') || ends_in_date)
}

fn is_base64_line(line: &[u8]) -> bool {
    let mut digits = line.trim_ascii_end().iter().rev().skip_while(|byte| **byte == b'=');
    digits.all(|byte| byte.is_ascii_alphanumeric() || b"+/".contains(byte))
}

struct Scanner<R> {
    input: R,
    /// The current line, which is empty at the end of the input, and where it starts.
    line: Vec<u8>,
    offset: u64,
    /// The length of the line break before the current line; 0 within a long line.
    previous_line_break_length: u64,
    /// For each enclosing multipart, the spellings of its boundary. The outermost is first.
    boundaries: Vec<Vec<Vec<u8>>>,
    part_count: usize,
    header_bytes: usize,
}

#[derive(PartialEq, Eq)]
enum Delimiter {
    /// Of the multipart at this depth.
    NextPart(usize),
    Close(usize),
}

impl<R: BufRead> Scanner<R> {
    /// Skips what a saved message may have before its header.
    fn new(input: R) -> io::Result<Self> {
        let mut scanner = Self {
            input,
            line: Vec::new(),
            offset: 0,
            previous_line_break_length: 0,
            boundaries: Vec::new(),
            part_count: 0,
            header_bytes: 0,
        };
        scanner.read_next_line()?;
        if scanner.line.starts_with(BYTE_ORDER_MARK) {
            scanner.line.drain(..BYTE_ORDER_MARK.len());
            scanner.offset = BYTE_ORDER_MARK.len() as u64;
        }
        if begins_mbox(&scanner.line) {
            scanner.read_next_line()?;
        }
        Ok(scanner)
    }

    /// Reads the entity that starts at the current line, up to the next delimiter of an enclosing multipart.
    fn read_entity(&mut self, default_type: &str) -> io::Result<Option<Entity>> {
        let (header, stray_text, start) = self.read_header()?;
        self.part_count += 1;
        self.header_bytes += header.stored_bytes();
        if self.part_count > MAX_PARTS || self.header_bytes > MAX_HEADER_BYTES {
            return Ok(None);
        }
        let (depth, content_type) = (self.boundaries.len(), header.content_type());
        let media_type = content_type.media_type().unwrap_or(default_type).to_owned();
        let should_split_parts = media_type.starts_with("multipart/") && depth < MAX_DEPTH;
        let (mut parts, mut preamble) = (Vec::new(), start..start);
        let spellings = if should_split_parts { header.boundary_spellings() } else { Vec::new() };
        if !spellings.is_empty() {
            let part_type = if media_type == "multipart/digest" { "message/rfc822" } else { "text/plain" };
            self.boundaries.push(spellings);
            self.skip_content()?;
            preamble = self.content_since(start);
            // The first delimiter decides the spelling. The other one may be an ordinary line of a part.
            let line = self.line.strip_prefix(b"--").unwrap_or_default().trim_ascii_end();
            if let Some(spellings) = self.boundaries.last_mut() {
                spellings.retain(|boundary| boundary == line || line.strip_suffix(b"--") == Some(boundary));
            }
            while self.delimiter() == Some(Delimiter::NextPart(depth)) {
                self.read_next_line()?;
                let Some(part) = self.read_entity(part_type)? else { return Ok(None) };
                parts.push(part);
            }
            if self.delimiter() == Some(Delimiter::Close(depth)) {
                self.read_next_line()?;
            }
            self.boundaries.pop();
        }
        let epilogue_start = self.offset;
        self.skip_content()?;
        let (body, epilogue) = (self.content_since(start), self.content_since(epilogue_start));
        Ok(Some(Entity { header, media_type, body, parts, stray_text, preamble, epilogue }))
    }

    /// The range up to the current line. The line break before a delimiter belongs to the delimiter.
    fn content_since(&self, start: u64) -> Range<u64> {
        let end =
            if self.line.is_empty() { self.offset } else { self.offset - self.previous_line_break_length };
        start..end.max(start)
    }

    /// Returns the header, its stray text, and where the body starts.
    ///
    /// Fields are read up to the empty line, also after junk. But the junk may be a text that lacks the empty line
    /// before it, so it starts the body unless a new `Content-` field follows. The verification page does the same.
    fn read_header(&mut self) -> io::Result<(Header, Range<u64>, u64)> {
        let (mut header, mut junk_start) = (Header::default(), None::<u64>);
        let (mut stray_start, mut header_end) = (None, self.offset);
        // Cached, since parsing the field for each line of junk would be slow.
        let mut is_base64 = None;
        while self.delimiter().is_none() && !self.line.iter().all(|byte| b"\r\n".contains(byte)) {
            let may_be_delimiter = self.line.starts_with(b"--");
            if may_be_delimiter && junk_start.is_some() {
                break;
            }
            let content_field_count = header.content_field_count();
            if !header.push_line(&self.line) {
                // A saved mail may have one line of text before its header. A file with more is no mail.
                let is_before_mail = self.boundaries.is_empty() && !header.has_fields();
                if may_be_delimiter || is_before_mail && (junk_start.is_some() || self.line.contains(&0)) {
                    break;
                }
                stray_start = stray_start.or(Some(self.offset));
                // A line that is no base64 can't start a body in base64.
                if is_base64_line(&self.line)
                    || !*is_base64.get_or_insert_with(|| matches!(header.encoding(), Some(Encoding::Base64)))
                {
                    junk_start = junk_start.or(Some(self.offset));
                }
            } else if header.content_field_count() > content_field_count {
                (junk_start, is_base64) = (None, None);
            }
            self.read_next_line()?;
            while self.previous_line_break_length == 0 && !self.line.is_empty() {
                header.append_to_field(&self.line);
                self.read_next_line()?;
            }
            header_end = self.content_since(0).end;
        }
        if matches!(self.line.as_slice(), b"\n" | b"\r\n") {
            self.read_next_line()?;
        }
        let stray_end = junk_start.unwrap_or(header_end);
        Ok((header, stray_start.unwrap_or(stray_end)..stray_end, junk_start.unwrap_or(self.offset)))
    }

    fn skip_content(&mut self) -> io::Result<()> {
        while !self.line.is_empty() && self.delimiter().is_none() {
            self.read_next_line()?;
        }
        Ok(())
    }

    fn delimiter(&self) -> Option<Delimiter> {
        let line =
            self.line.strip_prefix(b"--").filter(|_| self.previous_line_break_length > 0)?.trim_ascii_end();
        self.boundaries.iter().enumerate().rev().find_map(|(depth, spellings)| {
            spellings.iter().find_map(|boundary| match line.strip_prefix(boundary.as_slice())? {
                b"" => Some(Delimiter::NextPart(depth)),
                b"--" => Some(Delimiter::Close(depth)),
                _ => None,
            })
        })
    }

    fn read_next_line(&mut self) -> io::Result<()> {
        self.offset += self.line.len() as u64;
        self.previous_line_break_length = match self.line.as_slice() {
            [.., b'\r', b'\n'] => 2,
            [.., b'\n'] => 1,
            _ => 0,
        };
        self.line.clear();
        self.input.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut self.line)?;
        if self.line.ends_with(b"\r") && self.input.fill_buf()?.starts_with(b"\n") {
            self.input.read_until(b'\n', &mut self.line)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leaves(mail: &str) -> Vec<&str> {
        let (mut pending, mut leaves) = (vec![Entity::read(mail.as_bytes()).unwrap().unwrap()], Vec::new());
        while let Some(entity) = pending.pop() {
            if entity.parts.is_empty() {
                leaves.push(&mail[entity.body.start as usize..entity.body.end as usize]);
            }
            pending.extend(entity.parts.into_iter().rev());
        }
        leaves
    }

    #[test]
    fn parts_are_found_behind_long_ones() {
        for end in ["\n", "\r\n"] {
            let long = format!("first{end}").repeat(200_000) + "end";
            let (one_line, at_limit) = ("x".repeat(3_000_000), "x".repeat(MAX_LINE_BYTES as usize - 1));
            let parts = [long.as_str(), "short", &one_line, &at_limit, "", "--bb", "last"];
            let body = parts.map(|part| format!("--b{end}Content-Type: a/b{end}{end}{part}{end}")).concat();
            let mail = format!("Content-Type: multipart/mixed; boundary=b{end}{end}{body}--b--{end}");
            assert!(leaves(&mail) == parts);
        }
    }

    #[test]
    fn missing_close_delimiters_lose_no_part() {
        let mail = "Content-Type: multipart/mixed; boundary=b\n\n--b\n\
                    Content-Type: multipart/mixed; boundary=b1\n\n--b1\n\none\n--b \nno header\n--b\n\nthree";
        assert_eq!(leaves(mail), ["one", "no header", "three"]);
    }

    #[test]
    fn junk_starts_the_body_unless_a_new_content_field_follows() {
        for (mail, expected) in [
            ("To: a\nPay 900\nSubject: b\n\nend", "Pay 900\nSubject: b\n\nend"),
            ("Content-Type: a/b\nPay 900\nContent-Type: c/d\n\nend", "Pay 900\nContent-Type: c/d\n\nend"),
            ("To: a\nPay 900\n-- \nContent-Type: a/b\n\nend", "Pay 900\n-- \nContent-Type: a/b\n\nend"),
            ("Dear Ben,\npay 900\nContent-Type: a/b\n\nend", "Dear Ben,\npay 900\nContent-Type: a/b\n\nend"),
            ("To: a\njunk\nContent-Type: text/plain\nPay 900\n\nend", "Pay 900\n\nend"),
            ("To: a\njunk\nContent-Type: text/plain\n\nend", "end"),
        ] {
            assert_eq!(leaves(mail), [expected]);
        }
    }

    #[test]
    fn depth_and_number_of_parts_are_bounded() {
        let level = |depth| format!("Content-Type: multipart/mixed; boundary={depth}\n\n--{depth}\n");
        let deep: String = (0..20_000).map(level).collect();
        assert!(leaves(&deep)[0].starts_with(&format!("--{MAX_DEPTH}\n")));
        let wide = level(0) + &"\n--0\n".repeat(MAX_PARTS);
        assert!(Entity::read(wide.as_bytes()).unwrap().is_none());
    }
}
