//! Scans a mail in one pass for its private header fields, and for anything that deserves a warning.
//!
//! The body is read only where further headers may be: in multiparts, in forwarded mails, and in files of several
//! mails.

use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;

use super::header::{Addressees, BodyKind, Header, Multipart};
use super::line_reader::{Encoding, Lines};
use super::warning::FileKind;

/// How many multiparts within each other are followed.
const MAX_NESTED: usize = 32;

/// What was found in a mail.
#[derive(Debug, Default)]
pub(super) struct ScanResult {
    /// The names of the fields that are left out.
    pub(super) left_out: Vec<String>,
    /// The names of private fields in signed parts.
    pub(super) kept: Vec<String>,
    /// The file's type, if it is not a mail.
    pub(super) no_mail: Option<FileKind>,
    pub(super) is_utf16: bool,
    /// How many mails are in the file.
    pub(super) mails: u64,
    pub(super) people: Addressees,
}

/// Scans `mail`, and returns the byte ranges to remove, relative to its initial position, and the findings.
pub(super) fn scan(mail: &mut (impl Read + Seek)) -> io::Result<(Vec<Range<u64>>, ScanResult)> {
    let begin = mail.stream_position()?;
    let mut first = Vec::new();
    (&mut *mail).take(8).read_to_end(&mut first)?;
    mail.seek(SeekFrom::Start(begin))?;
    let encoding = Encoding::of(&first);
    let mut scanner = Scanner {
        lines: Lines::new(mail, encoding),
        open: Vec::new(),
        mbox: Mbox::No,
        cuts: Vec::new(),
        findings: ScanResult { is_utf16: encoding != Encoding::Bytes, ..ScanResult::default() },
    };
    scanner.run()?;
    let Scanner { cuts, mut findings, .. } = scanner;
    if findings.mails == 0 {
        findings.no_mail = Some(FileKind::of(&first));
    }
    Ok((cuts, findings))
}

struct Scanner<'a> {
    lines: Lines<'a>,
    open: Vec<Multipart>,
    mbox: Mbox,
    cuts: Vec<Range<u64>>,
    findings: ScanResult,
}

/// Whether the file may have several mails, each under a line that begins with "From ".
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mbox {
    No,
    Yes,
    /// The line above was empty, so the next may be such a one.
    BelowEmpty,
}

/// Whose header it is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Owner {
    /// The mail's, or that of the next in the file.
    Mail,
    /// That of a mail in it.
    Forwarded,
    /// That of a part.
    Part,
}

/// Where a part ends.
enum Stop {
    Boundary {
        level: usize,
        is_last: bool,
    },
    /// At the next mail in the file.
    Mail,
    End,
}

impl Scanner<'_> {
    fn run(&mut self) -> io::Result<()> {
        let mut next = Some(Owner::Mail);
        loop {
            let stop = match next.take() {
                Some(owner) => match self.header(owner)? {
                    (_, Some(stop)) => stop,
                    (BodyKind::Mail, None) => {
                        next = Some(Owner::Forwarded);
                        continue;
                    }
                    (content, None) => {
                        if let BodyKind::Multipart(multipart) = content
                            && self.open.len() < MAX_NESTED
                        {
                            self.open.push(multipart);
                        }
                        self.skip()?
                    }
                },
                None => self.skip()?,
            };
            match stop {
                Stop::Boundary { level, is_last } => {
                    self.open.truncate(if is_last { level } else { level + 1 });
                    next = (!is_last).then_some(Owner::Part);
                }
                Stop::Mail => {
                    self.open.clear();
                    next = Some(Owner::Mail);
                }
                Stop::End => return Ok(()),
            }
        }
    }

    /// Passes over everything up to the next stop; over nothing if there can't be one.
    fn skip(&mut self) -> io::Result<Stop> {
        while !self.open.is_empty() || self.mbox != Mbox::No {
            if let Some(stop) = self.line()? {
                return Ok(stop);
            }
        }
        Ok(Stop::End)
    }

    /// Goes to the next line, or tells what stops it.
    fn line(&mut self) -> io::Result<Option<Stop>> {
        if !self.lines.next()? {
            return Ok(Some(Stop::End));
        }
        let text = self.lines.text();
        if self.mbox == Mbox::BelowEmpty && begins_mail(text) {
            return Ok(Some(Stop::Mail));
        }
        if self.mbox != Mbox::No {
            self.mbox = if text.is_empty() { Mbox::BelowEmpty } else { Mbox::Yes };
        }
        let Some(text) = text.strip_prefix(b"--").map(<[u8]>::trim_ascii_end) else { return Ok(None) };
        Ok(self.open.iter().enumerate().rev().find_map(|(level, multipart)| {
            match text.strip_prefix(multipart.boundary.as_slice())? {
                b"" => Some(Stop::Boundary { level, is_last: false }),
                b"--" => Some(Stop::Boundary { level, is_last: true }),
                _ => None,
            }
        }))
    }

    /// Reads a header to the empty line below it. The stop is there when the header ran into it.
    fn header(&mut self, owner: Owner) -> io::Result<(BodyKind, Option<Stop>)> {
        let mut header = Header::default();
        let stop = loop {
            if let Some(stop) = self.line()? {
                break Some(stop);
            }
            let is_first = self.lines.place().start == 0;
            if is_first {
                self.lines.strip_mark();
            }
            let text = self.lines.text();
            if header.is_begun && text.is_empty() {
                break None;
            }
            if !header.is_begun && owner != Owner::Part && is_above_header(text) {
                if owner == Owner::Mail && begins_mail(text) {
                    self.mbox = Mbox::Yes;
                }
                continue;
            }
            if !header.take(&self.lines) {
                break None;
            }
        };
        if owner != Owner::Part && header.is_mail {
            self.leave_out(&mut header, owner);
        }
        let default_is_mail = owner == Owner::Part && self.open.last().is_some_and(|open| open.is_digest);
        Ok((header.content(default_is_mail), stop))
    }

    fn leave_out(&mut self, header: &mut Header, owner: Owner) {
        let is_signed = self.open.iter().any(|multipart| multipart.is_signed);
        let names = if is_signed { &mut self.findings.kept } else { &mut self.findings.left_out };
        for name in header.private.drain(..) {
            if !names.iter().any(|known| known.eq_ignore_ascii_case(&name)) {
                names.push(name);
            }
        }
        if !is_signed {
            self.cuts.append(&mut header.cuts);
        }
        if owner == Owner::Mail {
            self.findings.mails += 1;
            if self.findings.mails == 1 {
                self.findings.people = header.people();
            }
        }
    }
}

/// Whether programs write such a line above a header: nothing; "From " in an mbox file; the length of the mail, as
/// Apple Mail.
fn is_above_header(line: &[u8]) -> bool {
    line.trim_ascii().iter().all(u8::is_ascii_digit) || line.starts_with(b"From ")
}

/// Whether a line is the one above each mail in an mbox file: "From ", who sent it, and when to the second (RFC 4155).
fn begins_mail(line: &[u8]) -> bool {
    let is_time = |word: &[u8]| matches!(word, [_, _, b':', _, _, b':', _, _]);
    line.starts_with(b"From ") && line.split(|byte| *byte == b' ').any(is_time)
}
