//! A certified mail, as its sender and as its recipient see it.

use fairpost::{Address, Protocol, Timestamp, Verdict};

use super::{Exchange, MailId, MailOptions, PickupLink};

/// Larger mails and files are handled one at a time: each needs temporary space, and takes longer to encrypt than a
/// service to answer. Other providers can't send so much by SMTP.
pub(crate) const MAX_CONCURRENT_MAIL_BYTES: u64 = 30_000_000;

/// The state of a certified mail. All but the first two are final: each mail reaches exactly one of those, once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Stage {
    /// Sealed and stored; Postfix does not have it yet.
    Sealed,
    /// On its way, or in the recipient's mailbox.
    Sent,
    /// The recipient has accepted it.
    Accepted,
    /// The recipient has declined it.
    Refused,
    /// Nobody accepted it in time.
    Expired,
    /// The sender has withdrawn it.
    Withdrawn,
    /// It could not be delivered, and was therefore withdrawn.
    Undeliverable,
}

impl Stage {
    pub(crate) const ALL: [Self; 7] = [
        Self::Sealed,
        Self::Sent,
        Self::Accepted,
        Self::Refused,
        Self::Expired,
        Self::Withdrawn,
        Self::Undeliverable,
    ];

    /// Its name in the database, in JSON and in metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Sealed => "sealed",
            Self::Sent => "sent",
            Self::Accepted => "accepted",
            Self::Refused => "refused",
            Self::Expired => "expired",
            Self::Withdrawn => "withdrawn",
            Self::Undeliverable => "undeliverable",
        }
    }

    /// The inverse of `name`.
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|stage| stage.name() == name)
    }

    /// Whether this stage is final.
    pub(crate) const fn is_end(self) -> bool {
        !matches!(self, Self::Sealed | Self::Sent)
    }

    /// The verdict on which a final stage rests.
    pub(crate) const fn verdict(self) -> Option<Verdict> {
        match self {
            Self::Sealed | Self::Sent => None,
            Self::Accepted => Some(Verdict::Released),
            Self::Refused => Some(Verdict::Refused),
            Self::Expired => Some(Verdict::Expired),
            Self::Withdrawn | Self::Undeliverable => Some(Verdict::Withdrawn),
        }
    }
}

/// A certified mail: one recipient, one exchange.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mail {
    pub id: MailId,
    /// A hash of sender, recipient, Message-ID and content, which detects duplicate submissions.
    pub fingerprint: String,
    pub sender: Address,
    pub recipient: Address,
    /// The subject of the original mail, for notifications.
    pub subject: String,
    /// The Message-ID of the original mail, with angle brackets; empty if it has none.
    pub message_id: String,
    pub language: String,
    /// The name of its cluster in the configuration.
    pub cluster: String,
    pub exchange: Exchange,
    /// The protocol variant, which determines who can decrypt it.
    pub protocol: Protocol,
    /// When it was sealed.
    pub created: Timestamp,
    /// The deadline for accepting it.
    pub expires: Timestamp,
    pub stage: Stage,
    /// When its final stage was recorded.
    pub decided: Option<Timestamp>,
    /// The mail server's reason, if the invitation has failed permanently. That queues the withdrawal.
    pub bounce: Option<String>,
    /// The time by which it was posted, once the cluster has confirmed it.
    pub posted: Option<Timestamp>,
    /// Whether its content, subject and options are gone, and only its evidence is kept.
    pub is_archived: bool,
    /// When its cluster said that it can no longer decide it. A restored proof can still end it.
    pub undecidable: Option<Timestamp>,
    /// Whether the provider has disabled the recipient's link while it was open. He is then sent nothing more.
    pub is_link_disabled: bool,
    /// Whether the account that sent it has been closed.
    pub is_account_closed: bool,
    /// What its sender or the configuration chose for it.
    pub options: MailOptions,
}

impl Mail {
    /// The sender, unless her account has been closed: her domain's settings and users may then be a new owner's.
    pub(crate) fn customer(&self) -> Option<&Address> {
        (!self.is_account_closed).then_some(&self.sender)
    }

    /// Whether the sender gets no notifications by mail. A closed account's mailboxes may have a new owner.
    pub(crate) const fn is_silent(&self) -> bool {
        self.options.is_silent || self.is_account_closed
    }

    /// Who gets a copy of the outcome. Nobody does for a closed account.
    pub(crate) fn copy_to(&self) -> &[String] {
        if self.is_account_closed { &[] } else { &self.options.copy_to }
    }

    /// The language of the notifications. `language` is that of the invitation and the certificates.
    pub(crate) fn sender_language(&self) -> &str {
        self.options.sender_language.as_deref().unwrap_or(&self.language)
    }
}

/// The sender's display name followed by the verified address, or only the address if there is no name.
pub(crate) fn sender_label(sender: &Address, options: &MailOptions) -> String {
    let sender = crate::common::idn::display_address(sender.as_str());
    match options.sender_name.as_str() {
        "" => sender,
        name if name.chars().all(|character| character < '\u{590}') => format!("{name} ({sender})"),
        // Right-to-left scripts begin at U+0590. The left-to-right mark keeps such a name from reordering the address.
        name => format!("{name}\u{200e} ({sender})"),
    }
}

/// A sealed mail whose recipient opens it on this gateway's pickup pages. The store calls it a *delivery*.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MailForPickup {
    pub link: PickupLink,
    pub exchange: Exchange,
    /// The name of its cluster in the configuration.
    pub cluster: String,
    pub sender: Address,
    pub recipient: Address,
    /// The language of the invitation.
    pub language: String,
    /// CMP2 if the mail is encrypted to a customer's key, which gateways of all releases keep as that customer's once
    /// he has answered. So a mail with a one-time key has CMP1 here, whatever its terms say.
    pub protocol: Protocol,
    /// When it was sealed.
    pub created: Timestamp,
    /// The deadline for accepting it.
    pub expires: Timestamp,
    /// The identity made for this recipient and this mail, encrypted by the vault, once there is one.
    pub identity: Option<Vec<u8>>,
    /// The verdict's code, once it is known.
    pub verdict: Option<u8>,
    /// The cluster's token for that verdict.
    pub token: Option<Vec<u8>>,
}

impl MailForPickup {
    /// Where a reply to the invitation goes. `mail` is `None` if it came from another provider.
    pub(crate) fn reply_address<'a>(&'a self, mail: Option<&'a Mail>) -> &'a str {
        mail.and_then(|mail| mail.options.reply_to.as_deref()).unwrap_or(self.sender.as_str())
    }
}
