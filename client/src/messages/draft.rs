//! Prepares a mail for sealing: removes its private header fields, and collects warnings for its sender.
//!
//! The recipient of a sealed mail gets every byte of it. Mail servers remove fields such as `Bcc:` before they deliver,
//! but nobody can do that after sealing. So a program reads its mail as a [`Draft`], shows the [`Warning`]s, and seals
//! the draft:
//!
//! ```
//! # use std::io::Cursor;
//! use fairpost::internal::draft::Draft;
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
//!   (`private_headers`; test `private_fields_are_removed_in_every_file_format`). All other bytes stay as they are.
//! - Signed parts are left intact, since their signature would break: their private fields are reported instead
//!   ([`Warning::Kept`]). A mail that is attached in base64 is not inspected.
//! - A file that is not a mail is sealed as it is, with a warning. An empty mail is rejected, so that nobody signs a
//!   receipt for it ([`Error::Empty`]). So is one in UTF-16, which its recipient could not read ([`Error::Utf16`]).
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

use super::file_import::FileType;
use private_header_scan::ScanResult;
pub use warning::{FileKind, Warning};

/// The largest file that is checked for containing only white space, in bytes.
const MAX_BLANK_BYTES: u64 = 1024;

/// Why a mail can't be sealed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// There is nothing to seal.
    #[error(
        "the mail is empty, and its recipient would sign a receipt for no content: save or export it again"
    )]
    Empty,
    /// The file is in UTF-16. Converting it would sign other bytes than the sender gave.
    #[error(
        "the file is saved in UTF-16, which mail programs can't show: save it as .eml again, or convert it to \
         UTF-8, and seal that"
    )]
    Utf16,
    /// Reading failed.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// A mail without its private header fields, which can be read any number of times.
#[derive(Debug)]
pub struct Draft<M> {
    mail: M,
    /// Where the mail begins in `mail`.
    start_offset: u64,
    /// The current position of `mail`, relative to `start_offset`.
    position: u64,
    /// The sorted byte ranges of the private header fields, relative to `start_offset`.
    removed_ranges: Vec<Range<u64>>,
    scan_result: ScanResult,
}

impl<M: Read + Seek> Draft<M> {
    /// Scans `mail`, from its current position to its end.
    ///
    /// # Errors
    ///
    /// [`Error::Empty`] if the input is empty, or has only private header fields and white space;
    /// [`Error::Utf16`]; [`Error::Io`].
    pub fn read(mut mail: M) -> Result<Self, Error> {
        let start_offset = mail.stream_position()?;
        let (removed_ranges, scan_result) = private_header_scan::scan(&mut mail)?;
        let mut draft = Self { mail, start_offset, position: 0, removed_ranges, scan_result };
        draft.check_readable()?;
        Ok(draft)
    }

    /// Keeps the mail byte for byte, including its private header fields.
    ///
    /// # Errors
    ///
    /// [`Error::Io`].
    pub fn as_is(mut self) -> Result<Self, Error> {
        self.removed_ranges.clear();
        self.scan_result.removed_fields.clear();
        self.rewind()?;
        Ok(self)
    }

    /// Warnings to show the sender before the mail is sealed to `recipient`.
    pub fn warnings(&self, recipient: &Address) -> Vec<Warning> {
        self.scan_result.warnings(recipient)
    }

    /// Fails if the draft has only white space, or is in UTF-16. Windows saves an empty text as a byte order mark and a
    /// line ending.
    fn check_readable(&mut self) -> Result<(), Error> {
        self.rewind()?;
        let mut start = Vec::new();
        (&mut *self).take(MAX_BLANK_BYTES + 1).read_to_end(&mut start)?;
        self.rewind()?;
        let is_blank = armor::text(&start).chars().all(char::is_whitespace);
        if is_blank && start.len() as u64 <= MAX_BLANK_BYTES {
            return Err(Error::Empty);
        }
        let has_utf16_bom = matches!(start.as_slice(), [0xff, 0xfe, ..] | [0xfe, 0xff, ..]);
        if has_utf16_bom || FileType::of(&start) == Some(FileType::UnmarkedUtf16) {
            return Err(Error::Utf16);
        }
        Ok(())
    }

    /// Converts an offset in the draft to one in the original mail.
    fn to_mail_offset(&self, draft_offset: u64) -> Option<u64> {
        let mut mail_offset = draft_offset;
        for removed in &self.removed_ranges {
            if mail_offset < removed.start {
                break;
            }
            mail_offset = mail_offset.checked_add(removed.end - removed.start)?;
        }
        Some(mail_offset)
    }

    /// Converts an offset in the original mail to one in the draft.
    fn to_draft_offset(&self, mail_offset: u64) -> u64 {
        let removed_before = self
            .removed_ranges
            .iter()
            .map(|removed| mail_offset.min(removed.end).saturating_sub(removed.start));
        mail_offset - removed_before.sum::<u64>()
    }
}

impl<M: Read + Seek> Read for Draft<M> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        // The first removed range that ends after the current position.
        let next = self.removed_ranges.partition_point(|removed| removed.end <= self.position);
        let mut max_count = buffer.len();
        if let Some(removed) = self.removed_ranges.get(next).cloned() {
            if removed.start <= self.position {
                self.mail.seek(SeekFrom::Start(self.start_offset + removed.end))?;
                self.position = removed.end;
                return self.read(buffer);
            }
            max_count = max_count.min(usize::try_from(removed.start - self.position).unwrap_or(usize::MAX));
        }
        let count = self.mail.read(buffer.get_mut(..max_count).unwrap_or_default())?;
        self.position += count as u64;
        Ok(count)
    }
}

impl<M: Read + Seek> Seek for Draft<M> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let draft_offset = match to {
            SeekFrom::Start(draft_offset) => Some(draft_offset),
            SeekFrom::Current(delta) => self.to_draft_offset(self.position).checked_add_signed(delta),
            SeekFrom::End(delta) => {
                let end = self.mail.seek(SeekFrom::End(0))?;
                self.to_draft_offset(end.saturating_sub(self.start_offset)).checked_add_signed(delta)
            }
        };
        let out_of_range =
            || io::Error::new(io::ErrorKind::InvalidInput, "cannot seek to a position outside of the mail");
        let draft_offset = draft_offset.ok_or_else(out_of_range)?;
        let position = self.to_mail_offset(draft_offset).ok_or_else(out_of_range)?;
        self.mail.seek(SeekFrom::Start(self.start_offset.checked_add(position).ok_or_else(out_of_range)?))?;
        self.position = position;
        Ok(draft_offset)
    }
}

#[cfg(test)]
mod tests;
