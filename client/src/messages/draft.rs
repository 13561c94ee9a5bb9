//! Prepares a mail for sealing: removes its private header fields, and collects warnings for its sender.
//!
//! The recipient of a sealed mail gets every byte of it. Mail servers remove fields such as `Bcc:` before they deliver,
//! but nobody can do that after sealing. So a program reads its mail as a [`Draft`], shows the [`Warning`]s, and seals
//! the draft:
//!
//! ```
//! # use std::io::Cursor;
//! use fairpost::draft::Draft;
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let sent = "From: anna@example.org\nTo: ben@example.net\nBcc: lawyer@example.com\nSubject: Notice\n\nJune.\n";
//! let mut draft = Draft::read(Cursor::new(sent))?;
//! for warning in draft.warnings(&fairpost::Address::parse("ben@example.net")?) {
//!     eprintln!("{warning}");
//! }
//! // fairpost::seal::seal(&identity, &card, &trust, options, &mut draft, &mut out)?;
//! # let mut text = String::new();
//! # std::io::Read::read_to_string(&mut draft, &mut text)?;
//! # assert_eq!(text, "From: anna@example.org\nTo: ben@example.net\nSubject: Notice\n\nJune.\n");
//! # Ok(())
//! # }
//! ```
//!
//! # Guarantees
//!
//! - Header fields that are private to the sender are removed from the mail and from the mails forwarded in it
//!   (`private_headers`; test `private_lines_stay_behind_however_saved`). All other bytes stay as they are.
//! - Signed parts are left intact, since their signature would break: their private fields are reported instead
//!   ([`Warning::Kept`]). A mail that is attached in base64 is not inspected.
//! - A file that is not a mail is sealed as it is, with a warning. An empty mail is rejected, so that nobody signs a
//!   receipt for it ([`Error::Empty`]).
//! - Memory does not grow with the mail (`client/tests/promises/long_draft.rs`).

mod header;
mod line_reader;
mod private_header_scan;
mod private_headers;
mod warning;

use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;

use fairpost_proto::armor;
use fairpost_proto::delivery_terms::Address;

use private_header_scan::ScanResult;
pub use warning::{FileKind, Warning};

/// The largest file that is checked for containing only white space, in bytes.
const LONGEST_BLANK: u64 = 1024;

/// Why a mail can't be sealed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// There is nothing to seal.
    #[error(
        "the mail is empty, and its recipient would sign a receipt for no content: save or export it again"
    )]
    Empty,
    /// Reading failed.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// A mail without its private header fields, which can be read any number of times.
#[derive(Debug)]
pub struct Draft<M> {
    mail: M,
    /// Where the mail begins in `mail`.
    begin: u64,
    /// Where `mail` stands, counted from there.
    position: u64,
    /// What is left out, in its order, counted from there.
    cuts: Vec<Range<u64>>,
    findings: ScanResult,
}

impl<M: Read + Seek> Draft<M> {
    /// Scans `mail`, from its current position to its end.
    ///
    /// # Errors
    ///
    /// [`Error::Empty`] if the input is empty, or has only private header fields and white space; [`Error::Io`].
    pub fn read(mut mail: M) -> Result<Self, Error> {
        let begin = mail.stream_position()?;
        let (cuts, findings) = private_header_scan::scan(&mut mail)?;
        let mut draft = Self { mail, begin, position: 0, cuts, findings };
        draft.expect_something()?;
        Ok(draft)
    }

    /// Keeps the mail byte for byte, including its private header fields.
    ///
    /// # Errors
    ///
    /// [`Error::Io`].
    pub fn as_is(mut self) -> Result<Self, Error> {
        self.cuts.clear();
        self.findings.left_out.clear();
        self.rewind()?;
        Ok(self)
    }

    /// Warnings to show the sender before the mail is sealed to `recipient`.
    pub fn warnings(&self, recipient: &Address) -> Vec<Warning> {
        self.findings.warnings(recipient)
    }

    /// Of an empty text, Windows saves a byte order mark and a line end, in UTF-8 or UTF-16.
    fn expect_something(&mut self) -> Result<(), Error> {
        self.rewind()?;
        let mut start = Vec::new();
        (&mut *self).take(LONGEST_BLANK + 1).read_to_end(&mut start)?;
        self.rewind()?;
        let is_blank = armor::text(&start).chars().all(char::is_whitespace);
        if is_blank && start.len() as u64 <= LONGEST_BLANK { Err(Error::Empty) } else { Ok(()) }
    }

    /// Where a place in the draft is in the mail.
    fn in_mail(&self, place: u64) -> Option<u64> {
        let mut found = place;
        for cut in &self.cuts {
            if found < cut.start {
                break;
            }
            found = found.checked_add(cut.end - cut.start)?;
        }
        Some(found)
    }

    /// Where a place in the mail is in the draft.
    fn in_draft(&self, place: u64) -> u64 {
        let before = self.cuts.iter().map(|cut| place.min(cut.end).saturating_sub(cut.start));
        place - before.sum::<u64>()
    }
}

impl<M: Read + Seek> Read for Draft<M> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        // The cuts are sorted: this is the first that is not behind.
        let next = self.cuts.partition_point(|cut| cut.end <= self.position);
        let mut most = buffer.len();
        if let Some(cut) = self.cuts.get(next).cloned() {
            if cut.start <= self.position {
                self.mail.seek(SeekFrom::Start(self.begin + cut.end))?;
                self.position = cut.end;
                return self.read(buffer);
            }
            most = most.min(usize::try_from(cut.start - self.position).unwrap_or(usize::MAX));
        }
        let count = self.mail.read(buffer.get_mut(..most).unwrap_or_default())?;
        self.position += count as u64;
        Ok(count)
    }
}

impl<M: Read + Seek> Seek for Draft<M> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let place = match to {
            SeekFrom::Start(place) => Some(place),
            SeekFrom::Current(by) => self.in_draft(self.position).checked_add_signed(by),
            SeekFrom::End(by) => {
                let end = self.mail.seek(SeekFrom::End(0))?;
                self.in_draft(end.saturating_sub(self.begin)).checked_add_signed(by)
            }
        };
        let outside =
            || io::Error::new(io::ErrorKind::InvalidInput, "cannot seek to a position outside of the mail");
        let place = place.ok_or_else(outside)?;
        let position = self.in_mail(place).ok_or_else(outside)?;
        self.mail.seek(SeekFrom::Start(self.begin.checked_add(position).ok_or_else(outside)?))?;
        self.position = position;
        Ok(place)
    }
}

#[cfg(test)]
mod tests;
