//! A received sealed mail: its terms, and all checks that are possible before anything is signed.
//!
//! # Specification
//!
//! [`SealedMail::read`] finds the sealed part (in a mail, a forwarded mail, or bare) and accepts it only if it is
//! consistent: the NRO is signed by the key of its certificate, the body is the one that the NRO is about, and the body
//! has the one stanza of this exchange. [`SealedMail::check`] checks it against a cluster: whether a trusted CA
//! certifies the sender, and the terms are within the rules. [`SealedMail::lock_for`] opens, in CMP2, the reader's own
//! copy of the lock. A receipt is signed only after all three.
//!
//! The header is the container's header with the NRO, and the age file's header with the lock. It is a prefix of the
//! sealed part, so there is no second format: any reader of a sealed mail's header accepts it.
//!
//! # Guarantees
//!
//! What was checked is what is opened: the sealed part is kept in an unlinked file of this process from the first check
//! on ([`Spool`]), until the mail is dropped or releases it ([`SealedMail::without_part`]).

mod age_encryption_header;

use std::io::{self, Read, Seek as _, SeekFrom, Write};

use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::{self, Signed};
use fairpost_proto::delivery_terms::DeliveryTerms;
use fairpost_proto::evidence::{self, Nro};
use fairpost_proto::ids::{Digest, ExchangeId, Timestamp};
use fairpost_proto::key_encryption::EncryptedFileKey;
use fairpost_proto::mail_sealing::{self, SealingKey};
use fairpost_proto::request::WINDOW;
use fairpost_proto::sealed_mail_header;
use fairpost_proto::threshold_signing::Token;
use fairpost_proto::trust::Trust;

use crate::files::spool::Spool;
use crate::messages::mail;
use age_encryption_header::AgeHeader;

const PART_DROPPED_MESSAGE: &str =
    "this mail was loaded without its sealed part (the encrypted content): read it again";
const HEADER_ONLY_MESSAGE: &str = "only the header of this mail was read, or the rest is missing: this operation \
    requires the whole sealed mail";
const TRUNCATED_LOCK_MESSAGE: &str = "the sealed mail is truncated in the middle of its encrypted key: use the whole \
                   mail, or a proof that does not show the content";

const EMPTY_ATTACHMENT_MESSAGE: &str = "an empty attachment in its place: the file is truncated there, or your mail \
                     program left the content out. Have it download the whole mail, save that, and give it";

/// Why a sealed mail is rejected.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The input contains no sealed part.
    #[error(transparent)]
    Mail(#[from] mail::Error),
    /// The sealed part is malformed.
    #[error(transparent)]
    Sealed(#[from] mail_sealing::Error),
    /// Its header is malformed.
    #[error(transparent)]
    Header(#[from] sealed_mail_header::Error),
    /// The NRO is not signed by the key that it names.
    #[error("the sender's signature is invalid: {0}")]
    Signature(#[from] cose::Error),
    /// The body is not the one that the sender signed.
    #[error(
        "the sealed mail has digest {found}, but the sender signed {expected}: it was changed on the way, or its \
         end is missing. The whole mail is needed: save it again, or have the sender send it again"
    )]
    Body {
        /// The digest that the sender signed.
        expected: Digest,
        /// The body's actual digest.
        found: Digest,
    },
    /// It could not be spooled.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// A sealed mail that is internally consistent. [`SealedMail::check`] verifies its sender.
///
/// # The header
///
/// Every operation except opening needs only the mail's **header**: the start of its sealed part (the encrypted
/// attachment), with the terms that the sender signed (the NRO) and the encrypted file key (the lock). It is a few
/// kilobytes, however long the mail. [`SealedMail::read_header`] reads only that, even if the mail is truncated after
/// it, and [`SealedMail::header`] returns its bytes for saving.
///
/// The sender's signature is checked however little was read. But only [`SealedMail::read`] checks that the lock and
/// the content are those that the sender signed. If only the header was read, a tampered lock yields a proof that does
/// not show the content, but does no other harm.
#[derive(Debug)]
pub struct SealedMail {
    sealed_part: Option<Spool>,
    body_offset: u64,
    size: u64,
    nro: Signed<Nro>,
    /// The header with the lock; `None` if the mail is truncated within it.
    age_header: Option<AgeHeader>,
    /// Whether the body was read, and is the one that the NRO is about.
    is_whole: bool,
}

impl SealedMail {
    /// Reads a whole mail, or only its sealed part (the encrypted attachment), and checks that it is consistent.
    pub fn read(input: impl Read) -> Result<Self, Error> {
        let mut sealed_part = Spool::new()?;
        let size = extract_sealed_part(input, &mut sealed_part)?;
        sealed_part.rewind()?;
        let nro = read_nro(&mut sealed_part)?;
        let body_offset = sealed_part.stream_position()?;
        let (expected, found) = (nro.payload().sealed, mail_sealing::body_digest(&mut sealed_part)?);
        if expected != found {
            return Err(Error::Body { expected, found });
        }
        sealed_part.seek(SeekFrom::Start(body_offset))?;
        let age_header =
            Some(AgeHeader::parse(age_encryption_header::read(&mut sealed_part)?, &nro.payload().terms)?);
        Ok(Self { sealed_part: Some(sealed_part), body_offset, size, nro, age_header, is_whole: true })
    }

    /// Reads only a sealed mail's header. Of a bare sealed part, or the output of [`SealedMail::header`], little more
    /// than the header is read; a cover mail is read to its end, because it may contain a second sealed part. Either
    /// may be truncated anywhere after the NRO.
    ///
    /// The header is enough for [`Client::status`], [`Client::watch`], [`Client::withdraw`], [`Client::refuse`] and
    /// [`Client::proof`]. If the lock was cut off as well, a proof under CMP2 requires
    /// [`ContentDisclosure::Acceptance`]. [`Client::open`] and [`SealedMail::part`] fail: they require the whole mail,
    /// from [`SealedMail::read`].
    ///
    /// [`Client::status`]: crate::Client::status
    /// [`Client::watch`]: crate::Client::watch
    /// [`Client::withdraw`]: crate::Client::withdraw
    /// [`Client::refuse`]: crate::Client::refuse
    /// [`Client::proof`]: crate::Client::proof
    /// [`Client::open`]: crate::Client::open
    /// [`ContentDisclosure::Acceptance`]: crate::client::ContentDisclosure::Acceptance
    ///
    /// # Errors
    ///
    /// Those of [`SealedMail::read`], except [`Error::Body`], because the content is not checked.
    pub fn read_header(mut input: impl Read) -> Result<Self, Error> {
        let mut prefix = Vec::new();
        input.by_ref().take(mail::MAGIC.len() as u64).read_to_end(&mut prefix)?;
        let mut input = prefix.as_slice().chain(input);
        if prefix == mail::MAGIC {
            return Self::from_header(&mut input);
        }
        let mut header_buffer = HeaderBuffer::default();
        extract_sealed_part(input, &mut header_buffer)?;
        Self::from_header(&mut header_buffer.0.as_slice())
    }

    fn from_header(sealed_part: &mut impl Read) -> Result<Self, Error> {
        let nro = read_nro(sealed_part)?;
        let bytes = age_encryption_header::read(sealed_part)?;
        let age_header = match age_encryption_header::is_truncated(&bytes) {
            true => None,
            false => Some(AgeHeader::parse(bytes, &nro.payload().terms)?),
        };
        let mut mail = Self { sealed_part: None, body_offset: 0, size: 0, nro, age_header, is_whole: false };
        mail.size = mail.header().len() as u64;
        Ok(mail)
    }

    /// The header's bytes: the start of the sealed part, up to its content. Save them while waiting for the verdict,
    /// and pass them to [`SealedMail::read_header`] after a restart.
    pub fn header(&self) -> Vec<u8> {
        let header = sealed_mail_header::write_header(&self.nro);
        // The length fits, because this header was read with a 32-bit length prefix.
        let length = u32::try_from(header.len()).unwrap_or_default().to_be_bytes();
        let age_header =
            self.age_header.as_ref().map(|age_header| age_header.bytes.as_slice()).unwrap_or_default();
        [mail::MAGIC, &length, &header, age_header].concat()
    }

    /// Whether the whole mail was read, and its body is the one that the sender signed. False after
    /// [`SealedMail::read_header`].
    #[doc(hidden)]
    pub const fn is_whole(&self) -> bool {
        self.is_whole
    }

    /// Drops the sealed part, which occupies a file descriptor and the mail's size on disk. The rest is enough to query
    /// the cluster, even for a proof. Afterwards [`SealedMail::part`], [`SealedMail::unlock`] and
    /// [`Client::open`](crate::Client::open) fail: they require the mail to be read again.
    #[must_use]
    #[doc(hidden)]
    pub fn without_part(self) -> Self {
        Self { sealed_part: None, ..self }
    }

    /// Checks that the mail is for this cluster, is within its rules, and is from whom it claims: a trusted CA
    /// certifies the sender now.
    ///
    /// As for requests, `now` may be slow by [`WINDOW`]: a mail that was sealed up to that much later is checked at its
    /// time of sealing.
    pub fn check(&self, trust: &Trust, now: Timestamp) -> Result<(), evidence::Error> {
        self.check_against_view(trust.view(), now)
    }

    /// Checks the NRO under `view`. `now` may be slow by up to `WINDOW`, the clock skew that requests may have.
    pub(crate) fn check_against_view(&self, view: &View, now: Timestamp) -> Result<(), evidence::Error> {
        let created = self.terms().created;
        let check_time = if created <= now.plus(WINDOW) { now.max(created) } else { now };
        evidence::check_nro(view, self.nro.bytes(), check_time)?;
        Ok(())
    }

    /// The lock: the mail's file key, encrypted to the cluster's future token. In CMP2 it is decrypted from the copy
    /// for `key`.
    #[doc(hidden)]
    pub fn lock_for(&self, key: &SealingKey) -> Result<EncryptedFileKey, mail_sealing::Error> {
        match &self.age_header {
            Some(age_header) => age_header.stanza.lock_for(key),
            None => Err(io::Error::other(TRUNCATED_LOCK_MESSAGE).into()),
        }
    }

    /// The sender's signed statement (NRO).
    #[doc(hidden)]
    pub const fn nro(&self) -> &Signed<Nro> {
        &self.nro
    }

    /// The terms.
    pub fn terms(&self) -> &DeliveryTerms {
        &self.nro.payload().terms
    }

    /// The exchange ID.
    pub fn exchange(&self) -> ExchangeId {
        self.terms().exchange()
    }

    /// The sealed part's length in bytes, or the header's if only that was read.
    pub const fn size(&self) -> u64 {
        self.size
    }

    /// The sealed part (the encrypted attachment), positioned at its start.
    ///
    /// # Errors
    ///
    /// When it can't be read, or only the header was read.
    pub fn part(&mut self) -> io::Result<&mut Spool> {
        self.seek_sealed_part(0)
    }

    /// Decrypts the mail with a verified token, and returns its length. What was written to `out` is valid only if this
    /// returns `Ok`.
    #[doc(hidden)]
    pub fn unlock(
        &mut self,
        lock: &EncryptedFileKey,
        token: &Token,
        out: impl Write,
    ) -> Result<u64, mail_sealing::Error> {
        let commitment = self.nro.payload().terms.content;
        let body = self.seek_sealed_part(self.body_offset)?;
        Ok(mail_sealing::open(body, lock, token, commitment, out)?.bytes)
    }

    fn seek_sealed_part(&mut self, position: u64) -> io::Result<&mut Spool> {
        let missing_part_error =
            || io::Error::other(if self.is_whole { PART_DROPPED_MESSAGE } else { HEADER_ONLY_MESSAGE });
        let sealed_part = self.sealed_part.as_mut().ok_or_else(missing_part_error)?;
        sealed_part.seek(SeekFrom::Start(position))?;
        Ok(sealed_part)
    }
}

/// Copies the sealed part to `out`, and returns its length. An empty part is an error: mail clients save one for an
/// attachment that they have not downloaded, or have detached.
fn extract_sealed_part(input: impl Read, out: impl Write) -> Result<u64, Error> {
    match mail::find(input, out)?.size {
        0 => Err(mail::Error::NoSealedPart { seen: EMPTY_ATTACHMENT_MESSAGE.to_owned() }.into()),
        size => Ok(size),
    }
}

/// Reads a sealed part's NRO, and verifies it under the key that it names. Leaves the reader at the body.
fn read_nro(sealed_part: &mut impl Read) -> Result<Signed<Nro>, Error> {
    let nro = sealed_mail_header::parse_header(&mail_sealing::read_header(sealed_part)?)?;
    nro.verify_by_chain()?;
    Ok(nro)
}

/// Keeps the first bytes that are written to it: as many as a sealed part's header can have.
#[derive(Default)]
struct HeaderBuffer(Vec<u8>);

impl HeaderBuffer {
    const MAX_BYTES: usize = 12 + mail_sealing::MAX_HEADER as usize + mail_sealing::MAX_AGE_HEADER as usize;
}

impl Write for HeaderBuffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let remaining_capacity = Self::MAX_BYTES.saturating_sub(self.0.len());
        self.0.extend(bytes.iter().take(remaining_capacity));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
