//! `certificate.pdf`: a proof that people can read, with the proof for machines inside.
//!
//! # Specification
//!
//! PDF/A-3a (ISO 19005-3): one page in a reader's language, and two embedded files, which `pdfdetach` and most viewers take out as they
//! went in:
//!
//! | file | relationship | what it is |
//! |---|---|---|
//! | `proof.cbor` | Data | the [`Proof`], which the page sums up |
//! | `message.fairpost` | Supplement | the sealed part of the mail |
//!
//! [`read()`] takes both out again, also where a viewer has saved the PDF anew, or where it lies in a mail. It knows them by how they begin,
//! whatever they are called by then.
//!
//! # Guarantees
//!
//! - The page says what the judge found in the proof, and nothing of the mail's content; a subject stands on it only if the caller gives
//!   one, and is then said not to be proved ([`Certificate::write`]; test `the_page_says_what_was_proved`).
//! - Whoever reads a certificate believes the proof inside alone ([`read()`] gives nothing else).
//! - No text breaks the page or its conformity, whatever its length and characters (test `any_subject_fits_on_the_page`).
//! - The same proof and mail make the same bytes (test `the_same_proof_makes_the_same_file`).

mod facts;
mod fonts;
mod layout;
mod page;
mod read;
mod texts;
mod write;

use std::io::{self, Read, Seek};

use fairpost_proto::proof::{Claim, Proof};
use fairpost_proto::trust::Trust;
use fairpost_proto::verify;

pub use read::{Contents, ReadError, read};
pub use texts::Language;

use facts::Facts;

/// The longest sealed part that fits into a certificate, in bytes.
pub const MAX_SEALED: usize = 64 << 20;

/// The name of the embedded proof.
const PROOF: &str = "proof.cbor";
/// The name of the embedded sealed part.
const SEALED: &str = "message.fairpost";

/// Why there is no certificate.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The proof does not hold, or the mail is not the one that it is about.
    #[error(transparent)]
    Proof(#[from] verify::Error),
    /// It is the recipient's proof of the sender's fraud.
    #[error("there is no certificate of a sender's fraud: hand on the proof itself, with the sealed mail")]
    Fraud,
    /// The sealed part is too long.
    #[error(
        "the sealed mail is longer than the {MAX_SEALED} bytes that fit into a certificate: make it without the mail, and hand \
         that on beside it"
    )]
    TooLong,
    /// The mail can't be read.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The document does not conform to PDF/A-3: a fault of this library.
    #[error("the certificate could not be written: {0}")]
    Document(String),
}

/// A certificate to be written.
#[derive(Clone, Copy, Debug)]
pub struct Certificate<'c> {
    proof: &'c Proof,
    trust: &'c Trust,
    language: Language,
    subject: Option<&'c str>,
    is_undeliverable: bool,
}

impl<'c> Certificate<'c> {
    /// A certificate of what `proof` proves to those who trust `trust`, in English and without a subject.
    pub const fn new(proof: &'c Proof, trust: &'c Trust) -> Self {
        Self { proof, trust, language: Language::English, subject: None, is_undeliverable: false }
    }

    /// The same in another language.
    #[must_use]
    pub const fn language(self, language: Language) -> Self {
        Self { language, ..self }
    }

    /// The same with the mail's subject. Nothing proves it, which the page says as well.
    #[must_use]
    pub const fn subject(self, subject: &'c str) -> Self {
        Self { subject: Some(subject), ..self }
    }

    /// The same for a mail that the sender's provider withdrew because it could not be delivered. The proof does not
    /// show the reason, so the page marks it as the provider's statement. Other verdicts are not affected.
    #[must_use]
    pub const fn undeliverable(self) -> Self {
        Self { is_undeliverable: true, ..self }
    }

    /// Writes the PDF with the proof inside, and without the mail.
    ///
    /// # Errors
    ///
    /// [`Error::Proof`] if the proof does not hold, and [`Error::Fraud`].
    pub fn write(&self) -> Result<Vec<u8>, Error> {
        self.check_claim()?;
        let report = verify::verify(self.proof, self.trust)?;
        write::document(&Facts::new(self, &report, false), &self.proof.to_bytes(), None)
    }

    /// The same with `sealed` inside, the sealed part of the mail from its first byte on
    /// ([`SealedMail::part`](crate::SealedMail::part)). **Whoever has this file can then read the mail**, if it was released and the
    /// proof discloses its lock. Takes a few times the mail's length in memory.
    ///
    /// # Errors
    ///
    /// Any [`Error`].
    pub fn write_with_mail(&self, mut sealed: impl Read + Seek) -> Result<Vec<u8>, Error> {
        self.check_claim()?;
        let mut part = Vec::new();
        (&mut sealed).take(MAX_SEALED as u64 + 1).read_to_end(&mut part)?;
        if part.len() > MAX_SEALED {
            return Err(Error::TooLong);
        }
        let report =
            verify::verify_with_mail(self.proof, self.trust, io::Cursor::new(part.as_slice()), io::sink())?;
        write::document(&Facts::new(self, &report, true), &self.proof.to_bytes(), Some(part))
    }

    fn check_claim(&self) -> Result<(), Error> {
        if self.proof.claim == Claim::Fraud { Err(Error::Fraud) } else { Ok(()) }
    }
}
