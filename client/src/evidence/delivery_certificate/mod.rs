//! `certificate.pdf`: the delivery certificate, a human-readable summary of a proof with the proof embedded.
//!
//! # Specification
//!
//! PDF/A-3a (ISO 19005-3): two or more pages in a reader's language, and embedded files, which `pdfdetach` and most
//! viewers extract unchanged:
//!
//! | file | relationship | what it is |
//! |---|---|---|
//! | `proof.cbor` | Data | the [`Proof`] that the page summarizes; in a certificate of posting, the [`PostingProof`] |
//! | `posting.cbor` | Data | the [`PostingProof`] that accompanies a [`Proof`], after the bytes [`SELF_DESCRIBED`] |
//! | `message.fairpost` | Supplement | the sealed part of the mail |
//! | `message.opening` | Supplement | the [opening](content_proof) of the mail's commitment |
//!
//! [`read()`] extracts them, even if a viewer has saved the PDF again, or it is attached to a mail. It recognizes them
//! by their first bytes, regardless of their names.
//!
//! # Guarantees
//!
//! - The page says what the verifier found in the proofs, and sets the provider's statements apart. It shows nothing of
//!   the content without [`Certificate::describe_mail`] or [`Certificate::subject`] (test
//!   `the_page_says_what_was_proved`).
//! - Page 1 has the parties, the letter, the times and every kind of obstacle, and no hash (test
//!   `page_one_keeps_obstacles_in_a_flood`).
//! - Page 1 says so if the file discloses a letter that was not accepted (test `page_one_announces_a_disclosed_letter`).
//! - A recipient's copy has nothing of a mail that was not released (test `recipient_copy_hides_unreleased_content`).
//! - Only the embedded evidence is trusted when a certificate is read ([`read()`] returns nothing else).
//! - No text breaks the page or its PDF/A conformance, whatever its length and characters (test
//!   `any_subject_fits_on_the_page`).
//! - The same inputs produce the same bytes (test `the_same_proof_makes_the_same_file`).

mod brand;
mod fonts;
mod history;
mod layout;
mod page;
pub(crate) mod pdf_loader;
mod proved_content;
mod read;
mod reliance;
mod statement;
mod texts;
mod timeline;
mod write;

use std::io::{self, Read, Seek};

use fairpost_proto::ids::ExchangeId;
use fairpost_proto::proof::Proof;
use fairpost_proto::proof_of_posting::{self, PostingProof};
use fairpost_proto::trust::Trust;
use fairpost_proto::verify;

pub use brand::{Brand, Logo, SettingError, TimeZone};
pub use fonts::FallbackFont;
pub(crate) use read::read_all;
#[doc(hidden)]
pub use read::read_with_pdf;
pub use read::{Contents, ReadError, read};
#[doc(hidden)]
pub use statement::Statement;
pub use texts::Language;
#[doc(hidden)]
pub use texts::Texts;
#[doc(hidden)]
pub use timeline::{Event, EventKind};

use crate::evidence::content_proof;
use crate::pki::authentication::Method;
use proved_content::VerifiedFacts;

/// The maximum combined size of the sealed part and the opening in a certificate, in bytes.
pub const MAX_SEALED: usize = 64 << 20;

/// The tag "self-described CBOR" (RFC 8949 §3.4.6), with which `posting.cbor` begins. Older readers refuse a PDF with
/// two proofs; this makes them skip the second.
pub const SELF_DESCRIBED: &[u8] = b"\xD9\xD9\xF7";

/// Why a certificate can't be written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The proof does not verify, or is about a different mail.
    #[error(transparent)]
    Proof(#[from] verify::Error),
    /// It is the recipient's proof of the sender's fraud.
    #[error(
        "cannot create a delivery certificate: this proof shows that the sender encrypted something other than what it \
         signed. Share the proof file and the encrypted mail instead"
    )]
    Fraud,
    /// The sealed part is too long.
    #[error(
        "the sealed mail is larger than the {MAX_SEALED} bytes that fit into a delivery certificate: create the \
         certificate without the mail, and pass the mail on separately"
    )]
    TooLong,
    /// The mail can't be read.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The document does not conform to PDF/A-3: a bug in this library.
    #[error("the delivery certificate could not be written: {0}")]
    Document(String),
    /// The proof of posting is not valid.
    #[error(transparent)]
    Posting(#[from] proof_of_posting::Error),
    /// The proof of posting is about another mail.
    #[error(
        "the proof of posting and the proof of the outcome are about different mails: their exchange IDs are {found} \
         and {expected}"
    )]
    OtherPosting {
        /// The exchange of the proof.
        expected: ExchangeId,
        /// The exchange of the proof of posting.
        found: ExchangeId,
    },
    /// The opening does not match the mail's commitment.
    #[error(transparent)]
    Opening(#[from] content_proof::Error),
}

/// The proof that a certificate sums up.
#[derive(Clone, Copy, Debug)]
enum MainProof<'b> {
    Verdict(&'b Proof),
    Posting(&'b PostingProof),
}

/// A delivery certificate (PDF) to be written.
#[derive(Clone, Copy)]
pub struct Certificate<'c> {
    main_proof: MainProof<'c>,
    trust: &'c Trust,
    language: Language,
    texts: Option<&'c Texts>,
    time_zone: Option<&'c TimeZone>,
    subject: Option<&'c str>,
    posting_proof: Option<&'c PostingProof>,
    opening: Option<&'c [u8]>,
    fonts: &'c [FallbackFont],
    events: &'c [Event],
    provider_statements: &'c [Statement],
    authentication: Option<Method>,
    provider: Option<&'c Brand>,
    customer: Option<&'c Brand>,
    verification_page: Option<&'c str>,
    is_undeliverable: bool,
    shows_mail_summary: bool,
    is_for_recipient: bool,
    is_to_be_sealed: bool,
}

// Writing a certificate changes nothing that it borrows, except for a cache of plural rules.
impl std::panic::UnwindSafe for Certificate<'_> {}
impl std::panic::RefUnwindSafe for Certificate<'_> {}

// The opening must not end up in a log.
impl std::fmt::Debug for Certificate<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Certificate")
            .field("basis", &self.main_proof)
            .field("language", &self.language)
            .finish_non_exhaustive()
    }
}

impl<'c> Certificate<'c> {
    /// Creates a certificate for `proof`, which is verified against `trust`. By default it is in English and has no
    /// subject.
    pub const fn new(proof: &'c Proof, trust: &'c Trust) -> Self {
        Self::of(MainProof::Verdict(proof), trust)
    }

    /// A certificate of posting, for a mail that has no verdict yet.
    pub const fn of_posting(posting: &'c PostingProof, trust: &'c Trust) -> Self {
        Self::of(MainProof::Posting(posting), trust)
    }

    const fn of(main_proof: MainProof<'c>, trust: &'c Trust) -> Self {
        Self {
            main_proof,
            trust,
            language: Language::English,
            texts: None,
            time_zone: None,
            subject: None,
            posting_proof: None,
            opening: None,
            fonts: &[],
            events: &[],
            provider_statements: &[],
            authentication: None,
            provider: None,
            customer: None,
            verification_page: None,
            is_undeliverable: false,
            shows_mail_summary: false,
            is_for_recipient: false,
            is_to_be_sealed: false,
        }
    }

    /// Sets the language.
    #[must_use]
    pub const fn language(self, language: Language) -> Self {
        Self { language, ..self }
    }

    /// Prints the mail's subject, which the page marks as unproven.
    #[must_use]
    pub const fn subject(self, subject: &'c str) -> Self {
        Self { subject: Some(subject), ..self }
    }

    /// States that the sender's provider withdrew the mail because it could not be delivered. The proof does not show
    /// the reason, so the page marks it as the provider's statement. Other verdicts are not affected.
    #[must_use]
    #[doc(hidden)]
    pub const fn undeliverable(self) -> Self {
        Self { is_undeliverable: true, ..self }
    }

    /// Uses these texts instead of those of [`Certificate::language`].
    #[must_use]
    #[doc(hidden)]
    pub const fn texts(self, texts: &'c Texts) -> Self {
        Self { texts: Some(texts), ..self }
    }

    /// Prints each character that the built-in font lacks in the first of these that has it, and not as a code point.
    #[must_use]
    pub const fn fallback_fonts(self, fonts: &'c [FallbackFont]) -> Self {
        Self { fonts, ..self }
    }

    /// Prints times in this zone instead of UTC.
    #[must_use]
    pub const fn time_zone(self, time_zone: &'c TimeZone) -> Self {
        Self { time_zone: Some(time_zone), ..self }
    }

    /// Embeds the mail's proof of posting in addition to the proof of its verdict.
    #[must_use]
    pub const fn posting(self, posting: &'c PostingProof) -> Self {
        Self { posting_proof: Some(posting), ..self }
    }

    /// Embeds the mail's [opening](content_proof). **Anybody who has the certificate can then read the mail.** It is
    /// omitted if the embedded sealed mail can be decrypted.
    #[must_use]
    pub const fn opening(self, opening: &'c [u8]) -> Self {
        Self { opening: Some(opening), ..self }
    }

    /// Prints Subject, Message-ID and attachments, if the certificate has the opening or a sealed mail that can be
    /// decrypted.
    #[must_use]
    pub const fn describe_mail(self) -> Self {
        Self { shows_mail_summary: true, ..self }
    }

    /// Makes the recipient's copy. Unless the mail was released, it has no sealed mail, opening, subject or
    /// description.
    #[must_use]
    #[doc(hidden)]
    pub const fn for_recipient(self) -> Self {
        Self { is_for_recipient: true, ..self }
    }

    /// Prints the provider's timeline, sorted by time. Beyond 60 events, repeated ones are omitted.
    #[must_use]
    #[doc(hidden)]
    pub const fn events(self, events: &'c [Event]) -> Self {
        Self { events, ..self }
    }

    /// Prints further statements of the provider, in this order.
    #[must_use]
    #[doc(hidden)]
    pub const fn statements(self, statements: &'c [Statement]) -> Self {
        Self { provider_statements: statements, ..self }
    }

    /// States that the provider has authenticated the recipient who signed. A method in the recipient's X.509
    /// certificate replaces this one. Without this call, the page attributes that method to the CA.
    #[must_use]
    #[doc(hidden)]
    pub const fn authentication(self, authentication: Method) -> Self {
        Self { authentication: Some(authentication), ..self }
    }

    /// Names the provider that issues the certificate.
    #[must_use]
    pub const fn provider(self, provider: &'c Brand) -> Self {
        Self { provider: Some(provider), ..self }
    }

    /// Names the provider's customer, who sent the mail. Its color takes precedence.
    #[must_use]
    pub const fn customer(self, customer: &'c Brand) -> Self {
        Self { customer: Some(customer), ..self }
    }

    /// Prints the URL of a verification page, also as a QR code.
    #[must_use]
    pub const fn verification_page(self, url: &'c str) -> Self {
        Self { verification_page: Some(url), ..self }
    }

    /// Makes the page mention the PAdES seal, which the caller must then apply.
    #[must_use]
    pub const fn to_be_sealed(self) -> Self {
        Self { is_to_be_sealed: true, ..self }
    }

    /// Writes the PDF with the proof inside, and without the mail.
    ///
    /// # Errors
    ///
    /// If a proof or the opening is not valid; [`Error::Fraud`]; [`Error::TooLong`] for the opening.
    pub fn write(&self) -> Result<Vec<u8>, Error> {
        write::render_document(self, VerifiedFacts::gather(self, None)?)
    }

    /// Like [`Certificate::write`], and embeds `sealed`, the mail's complete sealed part
    /// ([`SealedMail::part`](crate::SealedMail::part)). **Anybody who has this file can then read the mail**, if it was
    /// released and the proof discloses its lock. Memory use is a few times the mail's size.
    ///
    /// # Errors
    ///
    /// Any [`Error`].
    pub fn write_with_mail(&self, mut sealed: impl Read + Seek) -> Result<Vec<u8>, Error> {
        let mut sealed_part = Vec::new();
        (&mut sealed).take(MAX_SEALED as u64 + 1).read_to_end(&mut sealed_part)?;
        write::render_document(self, VerifiedFacts::gather(self, Some(sealed_part))?)
    }
}
