//! The opening of a mail's commitment: with it the sender proves a mail's content, even if it was never accepted.
//!
//! # Specification
//!
//! The terms commit to SHA-256(salt ‖ mail). An opening is one file:
//!
//! | bytes | content |
//! |---|---|
//! | 8 | [`MAGIC`] |
//! | 32 | the exchange id |
//! | 32 | the salt |
//! | the rest | the mail, byte for byte |
//!
//! [`email::seal`](crate::seal::email::seal) writes it. It is not encrypted: **whoever has it can read the
//! mail** without signing a receipt.
//!
//! # Guarantees
//!
//! [`check`] succeeds only for the mail that the sender signed. It says nothing about the sealed body, which a
//! dishonest sender may have filled with something else.

use std::io::{self, Read, Seek as _, Write};

use fairpost_proto::delivery_terms::DeliveryTerms;
use fairpost_proto::ids::{Digest, ExchangeId};
use fairpost_proto::mail_sealing::Salt;
use ring::digest::{Context, SHA256};

use crate::files::spool::{self, Spool};
use crate::messages::mail;
use crate::messages::mail::mime_walk::{self, MimeLeafPart, PartVisitResult, Visitor};

/// The first bytes of an opening.
pub const MAGIC: &[u8] = crate::messages::file_import::OPENING_MAGIC;
/// The usual file name.
#[doc(hidden)]
pub const FILE_NAME: &str = "message.opening";
/// The media type, for attachments.
#[doc(hidden)]
pub const MEDIA_TYPE: &str = "application/vnd.fairpost.opening";
/// How many bytes precede the mail.
#[doc(hidden)]
pub const HEADER_BYTES: usize = MAGIC.len() + 32 + Salt::SIZE;

/// Why an opening is rejected.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// Reading or writing failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The file is not an opening.
    #[error(
        "this is not an opening (a mail's plaintext and salt): give the file that `fairpost seal` wrote or \
         your provider sent"
    )]
    NotAnOpening,
    /// It belongs to another mail.
    #[error(
        "the file that discloses the mail's content is for another mail: it belongs to exchange ID {found}, \
         but the proof is for exchange ID {expected}"
    )]
    OtherExchange {
        /// The exchange of the proof.
        expected: ExchangeId,
        /// The exchange that the opening names.
        found: ExchangeId,
    },
    /// Mail or salt differ from what the sender signed.
    #[error(
        "the disclosed mail content does not match the hash that the sender signed: the opening file was modified or \
         truncated"
    )]
    Mismatch,
    /// The delivery certificate that should embed the opening can't be read.
    #[error(transparent)]
    #[cfg(feature = "pdf")]
    Certificate(#[from] crate::evidence::delivery_certificate::ReadError),
}

pub(crate) fn write_header(
    exchange: ExchangeId,
    salt: &[u8; Salt::SIZE],
    out: &mut impl Write,
) -> io::Result<()> {
    [MAGIC, exchange.as_bytes(), salt].into_iter().try_for_each(|field| out.write_all(field))
}

/// Checks `opening` against the commitment in `terms`, copies the mail to `out`, and returns the mail's length.
///
/// Take the terms from a verified proof. What was written to `out` is valid only if this returns `Ok`.
///
/// # Errors
///
/// Any [`Error`] but [`Error::Certificate`].
pub fn check(terms: &DeliveryTerms, mut opening: impl Read, out: impl Write) -> Result<u64, Error> {
    let mut header = Vec::new();
    opening.by_ref().take(HEADER_BYTES as u64).read_to_end(&mut header)?;
    let fields = header.strip_prefix(MAGIC).ok_or(Error::NotAnOpening)?;
    let (exchange, salt) = fields.split_first_chunk::<32>().ok_or(Error::Mismatch)?;
    let (expected, found) = (terms.exchange(), ExchangeId::new(*exchange));
    if expected != found {
        return Err(Error::OtherExchange { expected, found });
    }
    let (digest, length) = copy_and_hash(salt, opening, out)?;
    if salt.len() != Salt::SIZE || digest != terms.content {
        return Err(Error::Mismatch);
    }
    Ok(length)
}

/// Copies `mail` to `out`, and returns its commitment and its length.
pub(crate) fn copy_and_hash(salt: &[u8], mail: impl Read, out: impl Write) -> io::Result<(Digest, u64)> {
    let mut tee = HashingWriter { hash: Context::new(&SHA256), out };
    tee.hash.update(salt);
    let length = spool::copy(mail, &mut tee)?;
    Ok((Digest::new(tee.hash.finish().as_ref().try_into().map_err(io::Error::other)?), length))
}

/// Finds the opening in `input`: the file itself, a certificate that embeds it, or a saved mail with either attached.
/// Among several attached openings it prefers that of `exchange`. Certificates need the feature `pdf`.
///
/// # Errors
///
/// [`Error::NotAnOpening`] if there is none, [`Error::Certificate`] and [`Error::Io`].
pub fn find(input: impl Read, exchange: ExchangeId) -> Result<Spool, Error> {
    let (mut file, mut head) = (Spool::of(input)?, Vec::new());
    Read::take(&mut file, MAGIC.len() as u64).read_to_end(&mut head)?;
    file.rewind()?;
    if head == MAGIC {
        return Ok(file);
    }
    let mut search = OpeningSearch { preferred_prefix: [MAGIC, exchange.as_bytes()].concat(), opening: None };
    if let Err(mail::Error::Io(error)) = mime_walk::walk(&mut file, &mut search) {
        return Err(error.into());
    }
    if let Some(opening) = search.opening {
        return Ok(opening);
    }
    #[cfg(feature = "pdf")]
    {
        file.rewind()?;
        let openings = crate::evidence::delivery_certificate::read_all(file)?
            .into_iter()
            .filter_map(|(contents, _)| contents.opening);
        if let Some(embedded) = openings.max_by_key(|opening| opening.starts_with(&search.preferred_prefix)) {
            return Ok(Spool::of(embedded.as_slice())?);
        }
    }
    Err(Error::NotAnOpening)
}

struct OpeningSearch {
    /// How the preferred opening begins.
    preferred_prefix: Vec<u8>,
    opening: Option<Spool>,
}

impl Visitor for OpeningSearch {
    fn visit(&mut self, leaf: &MimeLeafPart, content: &mut dyn Read) -> Result<PartVisitResult, mail::Error> {
        if !leaf.head.starts_with(MAGIC) {
            return Ok(PartVisitResult::Unread);
        }
        if self.opening.is_none() || leaf.head.starts_with(&self.preferred_prefix) {
            self.opening = Some(Spool::of(content)?);
        }
        Ok(PartVisitResult::Consumed)
    }
}

struct HashingWriter<W> {
    hash: Context,
    out: W,
}

impl<W: Write> Write for HashingWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.out.write_all(bytes)?;
        self.hash.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}
