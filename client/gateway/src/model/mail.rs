//! A certified mail, as its sender and as its recipient see it.

use fairpost::{Address, Protocol, Timestamp};

use super::MailOptions;

/// Where a certified mail stands. All but the first two are ends: each mail reaches one of them, once.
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
    /// The sender has called it off.
    Withdrawn,
    /// It could not be delivered, and was withdrawn for that.
    Undeliverable,
}

impl Stage {
    pub const ALL: [Self; 7] = [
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

    /// The stage of this name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|stage| stage.name() == name)
    }

    /// Whether nothing can follow.
    pub const fn is_end(self) -> bool {
        !matches!(self, Self::Sealed | Self::Sent)
    }
}

/// A certified mail: one recipient, one exchange.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mail {
    /// Its id here: 32 hexadecimal digits.
    pub id: String,
    /// What is the same when the same mail is submitted again: of sender, recipient, Message-ID and content.
    pub fingerprint: String,
    /// Who sends.
    pub sender: Address,
    /// Who receives.
    pub recipient: Address,
    /// The subject of the sender's own mail, for receipts.
    pub subject: String,
    /// The Message-ID of the sender's own mail, with its brackets; empty if it has none.
    pub message_id: String,
    pub language: String,
    /// The name of its cluster in the configuration.
    pub cluster: String,
    pub exchange: String,
    /// How it is locked.
    pub protocol: Protocol,
    /// When it was sealed.
    pub created: Timestamp,
    /// Until when it can be accepted.
    pub expires: Timestamp,
    /// Where it stands.
    pub stage: Stage,
    /// When its end was recorded.
    pub decided: Option<Timestamp>,
    /// Why it could not be delivered, in the words of a mail server; else empty.
    pub detail: String,
    /// By when it was posted, once the cluster has confirmed that.
    pub posted: Option<Timestamp>,
    /// Whether its content, subject and options are gone, and only its evidence is kept.
    pub is_archived: bool,
    /// What its sender or the configuration chose for it.
    pub options: MailOptions,
}

impl Mail {
    /// The name of the file with its sealed part.
    pub fn sealed_file(&self) -> String {
        sealed_file(&self.exchange)
    }

    /// The name of the file with its proof, once there is one.
    pub fn proof_file(&self) -> String {
        format!("proofs/{}", self.exchange)
    }

    /// The name of the file with its certificate, once there is one.
    pub fn certificate_file(&self) -> String {
        format!("certificates/{}.pdf", self.exchange)
    }

    /// The name of the file with its sealed header, which is kept beside a remote file while the mail is open.
    pub fn header_file(&self) -> String {
        format!("headers/{}", self.exchange)
    }

    /// The name of the file with its opening: the mail, and the salt of its commitment.
    pub fn opening_file(&self) -> String {
        opening_file(&self.exchange)
    }

    /// The name of the file with its certificate without content, once that was needed.
    pub fn evidence_file(&self) -> String {
        format!("evidence/{}.pdf", self.exchange)
    }

    /// The names of the files that go when it is archived.
    pub fn content_files(&self) -> [String; 4] {
        [self.sealed_file(), self.certificate_file(), self.header_file(), self.opening_file()]
    }

    /// The names of all files that it can have.
    pub fn files(&self) -> Vec<String> {
        self.content_files().into_iter().chain([self.proof_file(), self.evidence_file()]).collect()
    }
}

/// A sender's display name with her verified address, or that alone.
pub(crate) fn sender_label(sender: &Address, options: &MailOptions) -> String {
    match options.sender_name.as_str() {
        "" => sender.to_string(),
        name if name.chars().all(|character| character < '\u{590}') => format!("{name} ({sender})"),
        // Right-to-left scripts begin there. The mark keeps such a name from reordering the address.
        name => format!("{name}\u{200e} ({sender})"),
    }
}

/// The name of the file with an exchange's opening.
pub fn opening_file(exchange: &str) -> String {
    format!("openings/{exchange}")
}

/// The name of the file with an exchange's sealed part.
pub fn sealed_file(exchange: &str) -> String {
    format!("sealed/{exchange}")
}

/// A sealed mail for somebody who picks it up here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MailForPickup {
    /// The secret part of the link: 32 hexadecimal digits. Whoever knows it sees who writes to whom, and may ask for a
    /// code.
    pub link: String,
    pub exchange: String,
    /// The name of its cluster in the configuration.
    pub cluster: String,
    /// Who sends.
    pub sender: Address,
    /// Who receives.
    pub recipient: Address,
    /// The language in which the recipient was written to.
    pub language: String,
    /// How it is locked: under CMP2 the recipient is a customer, whose identity opens it.
    pub protocol: Protocol,
    /// When it was sealed.
    pub created: Timestamp,
    /// Until when it can be accepted.
    pub expires: Timestamp,
    /// The identity made for this recipient and this mail, encrypted by the vault, once there is one.
    pub identity: Option<Vec<u8>>,
    /// The verdict's code, once it is known.
    pub verdict: Option<u8>,
    /// The cluster's token for that verdict.
    pub token: Option<Vec<u8>>,
}

impl MailForPickup {
    /// The name of the file with the recipient's certificate, for a mail from another provider.
    pub fn certificate_file(&self) -> String {
        format!("certificates/{}.pdf", self.exchange)
    }

    /// The name of the file with its sealed part.
    pub fn sealed_file(&self) -> String {
        sealed_file(&self.exchange)
    }
}
