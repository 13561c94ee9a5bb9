//! Extracts a card, a trust file, a certificate or a proof from a mail or file that a user has saved.
//!
//! These may be in a mail's text or in an attachment, in any encoding, only in HTML, forwarded or quoted, and Windows
//! may have converted the file to UTF-16. [`pieces`] returns all parts, decoded; [`text`] returns the PEM blocks. For
//! the sealed part, which may be long, see [`crate::messages::mail::find`], which uses the same traversal.
//!
//! # Guarantees
//!
//! - Memory stays within a few times [`MAX_PIECE`], however long the mail is (`PartVisitor`).
//! - Input that is longer than [`MAX_MAIL`], or longer than [`MAX_PIECE`] and not a mail, is rejected without being
//!   read to its end ([`pieces`]; test `oversized_input_is_refused`).

mod file_type;
pub(crate) mod secret;

use std::collections::BTreeSet;
use std::io::{self, Read};

use fairpost_proto::armor;
use fairpost_proto::ids::Digest;
use mail_parser::decoders::html::html_to_text;

use crate::messages::mail;
use crate::messages::mail::mime_walk::{self, MimeLeafPart, PartVisitResult, Visitor};

pub use file_type::FileType;

/// The first bytes of an opening.
pub(crate) const OPENING_MAGIC: &[u8] = b"FPOPEN1\n";

/// The maximum size of a [`DecodedPart`], in bytes. Everything that [`pieces`] is meant to find fits.
pub const MAX_PIECE: usize = armor::MAX_BYTES;

/// The maximum size of a mail that is searched, in bytes.
pub const MAX_MAIL: u64 = 256 << 20;

/// Why a saved file can't be searched.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// Reading failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The mail exceeds a limit of the MIME reader.
    #[error(transparent)]
    Mail(mail::Error),
    /// The input exceeds the size limit.
    #[error(
        "the file is larger than {limit} bytes: save only the attachment that you mean, or only the mail's \
             text"
    )]
    TooLong {
        /// [`MAX_MAIL`], or [`MAX_PIECE`] if the input is not a mail.
        limit: u64,
    },
    /// The file is an opaque container, such as a zip archive or an encrypted mail, which can't be searched.
    #[error("unsupported file format: this is {0}")]
    Closed(FileType),
}

impl From<mail::Error> for Error {
    fn from(error: mail::Error) -> Self {
        match error {
            mail::Error::Io(error) => Self::Io(error),
            other => Self::Mail(other),
        }
    }
}

/// One part of a saved file: the file itself, or a mail's text or attachment.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DecodedPart {
    /// Its media type in lower case, if one is declared.
    pub media_type: Option<String>,
    /// Its file name, without control characters.
    pub name: Option<String>,
    /// Its content, without transfer encoding.
    pub bytes: Vec<u8>,
}

impl DecodedPart {
    /// Its text, converted to UTF-8 with LF line endings. HTML tags are removed.
    pub fn text(&self) -> String {
        let text = armor::text(&self.bytes);
        let is_html = self.media_type.as_deref() == Some("text/html")
            || text
                .trim_start()
                .get(..5)
                .is_some_and(|start| ["<html", "<!doc"].contains(&&*start.to_ascii_lowercase()));
        if is_html { html_to_text(&text) } else { text }
    }
}

/// Calls `on_part` with each decoded part of a saved file or mail.
///
/// The first is the file itself, if it is no longer than [`MAX_PIECE`]. If it is a mail, its decoded texts and
/// attachments follow, including nested ones. A mail's unencoded text is therefore passed twice. Attachments longer
/// than [`MAX_PIECE`] are skipped.
///
/// # Errors
///
/// Any [`Error`]; [`Error::Closed`] for an opaque container, such as a zip archive. Parts that were passed before the
/// error may be used.
pub fn pieces(mut input: impl Read, on_part: impl FnMut(&DecodedPart)) -> Result<(), Error> {
    let mut bytes = Vec::new();
    input.by_ref().take(MAX_PIECE as u64 + 1).read_to_end(&mut bytes)?;
    if let Some(kind) = FileType::of(&bytes).filter(FileType::is_opaque_container) {
        return Err(Error::Closed(kind));
    }
    let mut visitor = PartVisitor { on_part };
    let file = DecodedPart { media_type: None, name: None, bytes };
    if file.bytes.len() <= MAX_PIECE {
        (visitor.on_part)(&file);
    } else if !mime_walk::is_mail(&file.bytes)? {
        return Err(Error::TooLong { limit: MAX_PIECE as u64 });
    }
    let mut mail = file.bytes.as_slice().chain(input).take(MAX_MAIL + 1);
    mime_walk::walk(&mut mail, &mut visitor)?;
    if mail.limit() == 0 {
        return Err(Error::TooLong { limit: MAX_MAIL });
    }
    Ok(())
}

/// Extracts all PEM blocks from a saved file, in order and without duplicates, as input for
/// [`Card::parse`](crate::Card::parse), [`trust::parse`](crate::trust::parse) and
/// [`Identity::install`](crate::Identity::install). If no block is readable, returns the text that most resembles one.
///
/// # Errors
///
/// Any [`Error`]; [`Error::Closed`] if there is only an opaque container, such as a zip archive.
pub fn text(input: impl Read) -> Result<String, Error> {
    let mut blocks = String::new();
    let mut seen_blocks = BTreeSet::new();
    let mut fallback_text = None;
    let mut opaque_container = None;
    pieces(input, |part| {
        let text = part.text();
        for (label, bytes) in armor::labelled(&text) {
            // Stop collecting at the size limit, since the parsers reject a longer text.
            if blocks.len() <= MAX_PIECE && seen_blocks.insert((label.clone(), Digest::of(&bytes))) {
                blocks.push_str(&armor::encode(&label, &bytes));
            }
        }
        opaque_container = opaque_container.or_else(|| {
            FileType::of_opaque_attachment(part.media_type.as_deref(), part.name.as_deref(), &part.bytes)
        });
        if fallback_text.is_none() || text.contains("BEGIN ") {
            fallback_text = Some(text);
        }
    })?;
    match opaque_container {
        _ if !blocks.is_empty() => Ok(blocks),
        Some(kind) => Err(Error::Closed(kind)),
        None => Ok(fallback_text.unwrap_or_default()),
    }
}

/// Passes each leaf part of a mail to the callback.
struct PartVisitor<T> {
    on_part: T,
}

impl<T: FnMut(&DecodedPart)> Visitor for PartVisitor<T> {
    fn visit(&mut self, leaf: &MimeLeafPart, content: &mut dyn Read) -> Result<PartVisitResult, mail::Error> {
        let mut bytes = Vec::new();
        content.take(MAX_PIECE as u64 + 1).read_to_end(&mut bytes)?;
        if bytes.len() > MAX_PIECE {
            return Ok(PartVisitResult::Consumed);
        }
        let part = DecodedPart { media_type: leaf.media_type.clone(), name: leaf.name.clone(), bytes };
        (self.on_part)(&part);
        Ok(PartVisitResult::Copied(part.bytes))
    }
}
