//! What a provider states on a certificate, besides the timeline.

use fairpost_proto::ids::Digest;

use super::Texts;
use super::page::{Row, attachment_rows};

/// A statement of the provider, which the page marks as not proved.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Statement {
    /// The Message-ID of the sender's mail.
    MessageId(String),
    /// The sender's own reference.
    Reference(String),
    /// The letter is not in the certificate: its opening proves it, or another certificate that embeds it.
    ContentInOpening,
    /// The accepted letter is too large for the certificate: the sealed mail proves it.
    ContentInSealedMail,
    /// The SHA-256 of a letter that is not in the certificate, as `fairpost verify --output` writes it.
    LetterDigest(Digest),
    /// The provider held the key that signed for the sender.
    HeldSenderKey,
    /// The provider held the key that signed for the recipient.
    HeldRecipientKey,
    /// Who runs the cluster's servers; `None` if the provider does not say.
    Operators(Option<String>),
    /// Where the cluster's ID is published.
    ClusterIdPublishedAt(String),
    /// An attachment of a mail that is not in the certificate.
    Attachment {
        /// Its file name.
        name: Option<String>,
        /// Its size.
        bytes: u64,
        /// Its digest.
        sha256: Digest,
    },
    /// How many further attachments that mail has.
    MoreAttachments(usize),
    /// The recipient's answer was signed under one of the provider's CAs, but the provider has no record of it.
    AnswerNotOnRecord,
    /// The record of a first reading may be lost, so a failure to show the mail does not mean that it was never shown.
    ReadingMayBeLost,
}

impl Statement {
    /// Whether this statement of the provider is left out of the recipient's copy of the certificate.
    pub(super) const fn is_sender_only(&self, is_released: bool) -> bool {
        matches!(self, Self::MessageId(_) | Self::Reference(_) | Self::ContentInOpening)
            || !is_released
                && matches!(self, Self::LetterDigest(_) | Self::Attachment { .. } | Self::MoreAttachments(_))
    }

    /// Whether its row is on page 1, and not among the details.
    pub(super) const fn is_on_first_page(&self) -> bool {
        matches!(self, Self::Reference(_) | Self::ContentInOpening | Self::ContentInSealedMail)
    }

    pub(super) fn rows(&self, texts: &Texts) -> Vec<Row> {
        let (text_id, value) = match self {
            // These have no row: they change the text below the verdict.
            Self::AnswerNotOnRecord | Self::ReadingMayBeLost => return Vec::new(),
            Self::MessageId(id) => ("message-id", id.clone()),
            Self::Reference(reference) => ("reference", reference.clone()),
            Self::ContentInOpening => ("content-proof", texts.get("content-in-opening")),
            Self::ContentInSealedMail => ("content-proof", texts.get("content-in-sealed-mail")),
            Self::LetterDigest(sha256) => ("letter-digest", sha256.to_string()),
            Self::HeldSenderKey => ("sender-key", texts.get("key-held")),
            Self::HeldRecipientKey => ("recipient-key", texts.get("key-held")),
            Self::Operators(names) => {
                ("operators", names.clone().unwrap_or_else(|| texts.get("operators-unnamed")))
            }
            Self::ClusterIdPublishedAt(location) => ("published", location.clone()),
            Self::Attachment { name, bytes, sha256 } => {
                return attachment_rows(texts, name.as_deref(), *bytes, sha256).into();
            }
            Self::MoreAttachments(count) => {
                ("attachments", texts.format("more-attachments", &[("count", &count.to_string())]))
            }
        };
        vec![Row { name: texts.get(text_id), value }]
    }
}
