//! Why a mail is not certified, worded for its sender: Postfix quotes the text in its bounce.

use std::io;

use fairpost::Address;
use fairpost::internal::address;

use super::MailOptionName;
use crate::model::MailId;
use crate::services::customers::CaRevokedError;

/// Why a mail was not certified. Nothing of it was stored.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum SubmissionRejection {
    /// Its From field does not match the authenticated sender.
    #[error(
        "the From address of this mail is {}, but it was sent by {login}. Certified mail is signed in the name of \
         its sender: choose {login} as the sender in your mail program, and send it again",
        address_or_nobody(.found)
    )]
    From {
        /// The content of the From field.
        found: String,
        /// The authenticated sender.
        login: Address,
    },
    /// It has the null sender, as automatic replies do.
    #[error(
        "this mail has no envelope sender, like an automatic reply, so it cannot be signed in anybody's name"
    )]
    NoSender,
    /// No certificate can name the sender.
    #[error("the sender's address is not supported: {0}")]
    Sender(address::Error),
    /// No certificate can name the recipient.
    #[error("the recipient's address is not supported: {0}")]
    Recipient(address::Error),
    /// The sender is not in a customer domain.
    #[error(
        "{sender} can't send certified mail here: use the address of your account with this provider as the sender"
    )]
    NoCustomer { sender: Address },
    /// The sender is not among her domain's `senders`.
    #[error("{sender} is not permitted to send certified mail: ask your organisation's administrator")]
    NotPermitted { sender: Address },
    /// It is too large.
    #[error(
        "this mail has {}.{} MB, and the limit for certified mail is {} MB: send large attachments in several \
         mails",
        .size / 1_000_000, .size / 100_000 % 10, .limit / 1_000_000
    )]
    TooLarge {
        /// Its size in bytes.
        size: u64,
        /// The limit in bytes.
        limit: u64,
    },
    /// It could reach its recipient only as an attachment, and mail servers would refuse that.
    #[error(
        "this recipient can get certified mail only as an attachment, which limits its files to {} MB: send several \
         smaller mails{}",
        super::max_attachment_bytes(*.limit) / 1_000_000,
        if *.can_waive { ", or set the option waive to card, and the recipient gets a link to our pages" } else { "" }
    )]
    TooLargeToMail {
        /// The limit for the mail, in bytes.
        limit: u64,
        /// Whether ignoring the recipient's card would allow delivery through the pickup page.
        can_waive: bool,
    },
    /// It exceeds the storage quota of the sender's domain.
    #[error(
        "this mail does not fit into your storage quota, of which {} MB of {} MB are left: send smaller files, or ask \
         your provider for more",
        .left / 1_000_000, .quota / 1_000_000
    )]
    Quota { left: u64, quota: u64 },
    /// The sender's domain has sent as many mails today as it may.
    #[error(
        "this would exceed your organisation's limit of {limit} certified mails{} a day: send again after midnight \
         UTC, or ask your provider for a higher limit",
        if *.is_sms { " with a code by SMS" } else { "" }
    )]
    DailyLimit { limit: u32, is_sms: bool },
    /// The provider's scanner has found something in it.
    #[error(
        "our malware scanner has found {finding} in this mail, so it was not sent: have your computer checked, and \
         send it without the infected file. If you think that this is a mistake, ask your provider"
    )]
    Malware {
        /// The name of the scanner's signature.
        finding: String,
    },
    /// It exceeds the limits of the provider's scanner.
    #[error(
        "this mail, or an archive in it, is too large for our malware scanner, so it was not sent: send smaller \
         files, in several mails"
    )]
    TooLargeToScan,
    /// There is nothing in it.
    #[error(
        "this mail is empty, and its recipient would sign a receipt for no content: was an attachment forgotten?"
    )]
    Empty,
    /// Its header can't be read.
    #[error("the header of this mail is too long or damaged: compose the mail again, and send that")]
    Header,
    /// One of its options can't be used.
    #[error("{}: {problem}", .name.header)]
    Option {
        name: MailOptionName,
        /// What is wrong, and what to do.
        problem: String,
    },
    /// It has a `Fairpost-` header field that is not a known option.
    #[error("this mail has an unknown header field that begins with Fairpost-; the known ones are {known}")]
    UnknownOption {
        /// The known fields.
        known: String,
    },
    /// It repeats an earlier mail, but asks for another protection.
    #[error(
        "nothing was sent: this message is already the certified mail {mail}, whose {} can't be changed. Withdraw \
         that mail if it is still open, and send this one as a new message, with a new Message-ID",
        if *.field == "factor" { "second factor" } else { "confirmer" }
    )]
    Repeated {
        /// The earlier mail's id.
        mail: MailId,
        /// `factor` or `confirmer`.
        field: &'static str,
    },
    /// It was sealed here, and has come back.
    #[error(
        "mail loop: this mail was already certified here, and has come back to be certified again. For the provider: \
         in Postfix's master.cf, the re-injection port must have an empty content_filter"
    )]
    Loop,
    /// The sender can't get a valid identity, because the CA was revoked.
    #[error(transparent)]
    Revoked(CaRevokedError),
    /// A temporary failure, whose cause is in the log.
    #[error("this mail cannot be sent as certified mail right now: try again later")]
    Later(#[source] anyhow::Error),
}

/// A status in SMTP (RFC 5321 §4.2) with its enhanced code (RFC 3463).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SmtpStatus {
    /// The reply code: 4xx for a temporary failure, 5xx for a permanent one.
    pub code: u16,
    /// Such as `5.7.1`.
    pub enhanced: &'static str,
}

impl SubmissionRejection {
    /// Its status in SMTP.
    pub(crate) const fn status(&self) -> SmtpStatus {
        let (code, enhanced) = match self {
            Self::From { .. }
            | Self::NoSender
            | Self::NoCustomer { .. }
            | Self::NotPermitted { .. }
            | Self::DailyLimit { .. }
            | Self::Revoked(_) => (550, "5.7.1"),
            Self::Sender(_) => (553, "5.1.7"),
            Self::Recipient(_) => (553, "5.1.3"),
            Self::Quota { .. } => (552, "5.3.1"),
            Self::Malware { .. } => (554, "5.7.1"),
            Self::TooLargeToMail { .. } | Self::TooLarge { .. } | Self::TooLargeToScan => (552, "5.3.4"),
            Self::Empty
            | Self::Header
            | Self::Option { .. }
            | Self::UnknownOption { .. }
            | Self::Repeated { .. } => (554, "5.6.0"),
            Self::Loop => (554, "5.4.6"),
            Self::Later(_) => (451, "4.3.0"),
        };
        SmtpStatus { code, enhanced }
    }

    /// Whether a retry may succeed.
    pub(crate) const fn is_temporary(&self) -> bool {
        matches!(self, Self::Later(_))
    }
}

/// The From address for an error message, or "nobody" if there is none.
const fn address_or_nobody(from_address: &str) -> &str {
    if from_address.is_empty() { "nobody" } else { from_address }
}

impl From<anyhow::Error> for SubmissionRejection {
    /// Treats every error as temporary (`Later`), except a revoked CA.
    fn from(error: anyhow::Error) -> Self {
        error.downcast().map_or_else(Self::Later, Self::Revoked)
    }
}

impl From<io::Error> for SubmissionRejection {
    fn from(error: io::Error) -> Self {
        Self::Later(error.into())
    }
}
