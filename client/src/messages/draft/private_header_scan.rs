//! Scans a mail in one pass for its private header fields, and for anything that deserves a warning.
//!
//! The body is read only where further headers may be: in multiparts, in forwarded mails, and in files of several
//! mails.

use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;

use super::header::{Addressees, BodyKind, Header, Multipart};
use super::line_reader::Lines;
use super::warning::FileKind;
use crate::messages::mail::is_mbox_separator;

/// The maximum nesting depth of multiparts that is followed.
const MAX_NESTED: usize = 32;

/// What was found in a mail.
#[derive(Debug, Default)]
pub(super) struct ScanResult {
    /// The names of the fields that are left out.
    pub(super) removed_fields: Vec<String>,
    /// The names of private fields in signed parts.
    pub(super) signed_private_fields: Vec<String>,
    /// The file's type, if it is not a mail.
    pub(super) non_mail_kind: Option<FileKind>,
    /// How many mails are in the file.
    pub(super) mail_count: u64,
    pub(super) addressees: Addressees,
}

/// Scans `mail`, and returns the byte ranges to remove, relative to its initial position, and the findings.
pub(super) fn scan(mail: &mut (impl Read + Seek)) -> io::Result<(Vec<Range<u64>>, ScanResult)> {
    let start_offset = mail.stream_position()?;
    let mut head = Vec::new();
    (&mut *mail).take(8).read_to_end(&mut head)?;
    mail.seek(SeekFrom::Start(start_offset))?;
    let mut scanner = Scanner {
        lines: Lines::new(mail),
        open_multiparts: Vec::new(),
        mbox_state: Mbox::No,
        removed_ranges: Vec::new(),
        scan_result: ScanResult::default(),
    };
    scanner.run()?;
    let Scanner { removed_ranges, scan_result: mut findings, .. } = scanner;
    if findings.mail_count == 0 {
        findings.non_mail_kind = Some(FileKind::of(&head));
    }
    Ok((removed_ranges, findings))
}

struct Scanner<'a> {
    lines: Lines<'a>,
    open_multiparts: Vec<Multipart>,
    mbox_state: Mbox,
    removed_ranges: Vec<Range<u64>>,
    scan_result: ScanResult,
}

/// Whether the file may have several mails, each under a line that begins with "From ".
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mbox {
    No,
    Yes,
    /// The previous line was empty, so the next may be a "From " line.
    AfterEmptyLine,
}

/// Whose header it is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum HeaderOwner {
    /// A top-level mail of the file.
    Mail,
    /// A forwarded mail.
    Forwarded,
    /// A MIME part.
    Part,
}

/// Where a part ends.
enum Terminator {
    Boundary {
        level: usize,
        is_last: bool,
    },
    /// At the next mail in the file.
    NextMail,
    End,
}

impl Scanner<'_> {
    fn run(&mut self) -> io::Result<()> {
        let mut next_header = Some(HeaderOwner::Mail);
        loop {
            let terminator = match next_header.take() {
                Some(owner) => match self.read_header(owner)? {
                    (_, Some(terminator)) => terminator,
                    (BodyKind::Mail, None) => {
                        next_header = Some(HeaderOwner::Forwarded);
                        continue;
                    }
                    (body_kind, None) => {
                        if let BodyKind::Multipart(multipart) = body_kind
                            && self.open_multiparts.len() < MAX_NESTED
                        {
                            self.open_multiparts.push(multipart);
                        }
                        self.skip_body()?
                    }
                },
                None => self.skip_body()?,
            };
            match terminator {
                Terminator::Boundary { level, is_last } => {
                    self.open_multiparts.truncate(if is_last { level } else { level + 1 });
                    next_header = (!is_last).then_some(HeaderOwner::Part);
                }
                Terminator::NextMail => {
                    self.open_multiparts.clear();
                    next_header = Some(HeaderOwner::Mail);
                }
                Terminator::End => return Ok(()),
            }
        }
    }

    /// Skips to the next MIME boundary or mbox separator. Reads nothing if neither can follow.
    fn skip_body(&mut self) -> io::Result<Terminator> {
        while !self.open_multiparts.is_empty() || self.mbox_state != Mbox::No {
            if let Some(terminator) = self.next_line()? {
                return Ok(terminator);
            }
        }
        Ok(Terminator::End)
    }

    /// Advances to the next line. Returns the terminator if that line ends the current part, or the input has ended.
    fn next_line(&mut self) -> io::Result<Option<Terminator>> {
        if !self.lines.next()? {
            return Ok(Some(Terminator::End));
        }
        let text = self.lines.text();
        if self.mbox_state == Mbox::AfterEmptyLine && is_mbox_separator(text) {
            return Ok(Some(Terminator::NextMail));
        }
        if self.mbox_state != Mbox::No {
            self.mbox_state = if text.is_empty() { Mbox::AfterEmptyLine } else { Mbox::Yes };
        }
        let Some(text) = text.strip_prefix(b"--").map(<[u8]>::trim_ascii_end) else { return Ok(None) };
        Ok(self.open_multiparts.iter().enumerate().rev().find_map(|(level, multipart)| {
            match text.strip_prefix(multipart.boundary.as_slice())? {
                b"" => Some(Terminator::Boundary { level, is_last: false }),
                b"--" => Some(Terminator::Boundary { level, is_last: true }),
                _ => None,
            }
        }))
    }

    /// Reads a header up to its empty line. Also returns a terminator if the part ends before that line.
    fn read_header(&mut self, owner: HeaderOwner) -> io::Result<(BodyKind, Option<Terminator>)> {
        let mut header = Header::default();
        let terminator = loop {
            if let Some(terminator) = self.next_line()? {
                break Some(terminator);
            }
            let is_first = self.lines.byte_range().start == 0;
            if is_first {
                self.lines.strip_bom();
            }
            let text = self.lines.text();
            if header.has_fields && text.is_empty() {
                break None;
            }
            if !header.has_fields && owner != HeaderOwner::Part && is_preamble_line(text) {
                if owner == HeaderOwner::Mail && is_mbox_separator(text) {
                    self.mbox_state = Mbox::Yes;
                }
                continue;
            }
            if !header.consume_line(&self.lines) {
                break None;
            }
        };
        if owner != HeaderOwner::Part && header.is_mail {
            self.record_mail_header(&mut header, owner);
        }
        let default_is_mail = owner == HeaderOwner::Part
            && self.open_multiparts.last().is_some_and(|multipart| multipart.is_digest);
        Ok((header.body_kind(default_is_mail), terminator))
    }

    /// Records a mail's header, and marks its private fields for removal unless they are in a signed part.
    fn record_mail_header(&mut self, header: &mut Header, owner: HeaderOwner) {
        let is_signed = self.open_multiparts.iter().any(|multipart| multipart.is_signed);
        let names = if is_signed {
            &mut self.scan_result.signed_private_fields
        } else {
            &mut self.scan_result.removed_fields
        };
        for name in header.private_names.drain(..) {
            if !names.iter().any(|other_name| other_name.eq_ignore_ascii_case(&name)) {
                names.push(name);
            }
        }
        if !is_signed {
            self.removed_ranges.append(&mut header.private_ranges);
        }
        if owner == HeaderOwner::Mail {
            self.scan_result.mail_count += 1;
            if self.scan_result.mail_count == 1 {
                self.scan_result.addressees = header.addressees();
            }
        }
    }
}

/// Whether mail clients write such a line before a header: an empty line, an mbox "From " line, or the mail's length,
/// as Apple Mail does.
fn is_preamble_line(line: &[u8]) -> bool {
    line.trim_ascii().iter().all(u8::is_ascii_digit) || line.starts_with(b"From ")
}
