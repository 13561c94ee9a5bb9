//! What a provider states on a certificate, besides the timeline.

use super::Texts;
use super::page::Row;

/// A statement of the provider, which the page marks as not proved.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Statement {
    /// The Message-ID of the sender's mail.
    MessageId(String),
    /// The sender's own reference.
    Reference(String),
    /// The content is proved by the opening, which the sender got with `posting.pdf`.
    ContentInPosting,
    /// The provider held the key that signed for the sender.
    HeldSenderKey,
    /// The provider held the key that signed for the recipient.
    HeldRecipientKey,
    /// Who runs the cluster's servers; `None` if the provider does not say.
    Operators(Option<String>),
    /// Where the cluster's ID is published.
    ClusterIdPublishedAt(String),
}

impl Statement {
    /// Whether it is left out of the recipient's copy.
    pub(super) const fn is_for_sender(&self) -> bool {
        matches!(self, Self::MessageId(_) | Self::Reference(_) | Self::ContentInPosting)
    }

    pub(super) fn row(&self, texts: &Texts) -> Row {
        let (id, value) = match self {
            Self::MessageId(id) => ("message-id", id.clone()),
            Self::Reference(reference) => ("reference", reference.clone()),
            Self::ContentInPosting => ("content-proof", texts.get("content-in-posting")),
            Self::HeldSenderKey => ("sender-key", texts.get("key-held")),
            Self::HeldRecipientKey => ("recipient-key", texts.get("key-held")),
            Self::Operators(names) => {
                ("operators", names.clone().unwrap_or_else(|| texts.get("operators-unnamed")))
            }
            Self::ClusterIdPublishedAt(place) => ("published", place.clone()),
        };
        Row { name: texts.get(id), value }
    }
}
