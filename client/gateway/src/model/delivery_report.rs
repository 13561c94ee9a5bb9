//! Events other than a mail's verdict, such as a delay, of which its sender is notified.

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::TimelineEventKind;

/// What kept a recipient from answering, or from reading.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Obstacle {
    /// The mail with the one-time code.
    Code,
    Sms,
    Login,
    /// The second provider.
    Confirmer,
    /// This gateway or its cluster.
    Service,
    /// An outage, with its times as the reason.
    Outage,
    /// The invitation left late.
    LateInvitation,
    /// The invitation had not left by the deadline.
    UnsentInvitation,
    /// After a restore, it is unknown whether the invitation has left.
    UnconfirmedInvitation,
    /// The recipient's page.
    Page,
    /// The stored copy of the sealed mail.
    File,
    /// Showing the accepted mail.
    Display,
    /// The notice of acceptance.
    Notice,
    /// The provider has corrected its statement about this period.
    OutageCorrected,
    /// The provider's records of this period are lost.
    RecordsLost,
    /// The cluster said that it can no longer decide the mail.
    Undecidable,
    /// The provider has disabled the recipient's link.
    LinkDisabled,
}

/// An event during a mail's delivery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum DeliveryReport {
    /// A mail server is still trying to deliver the invitation, and gives this reason.
    Delayed(String),
    /// A mail server gave up for this reason, after the mail had reached a final stage.
    FailedLate(String),
    /// The recipient's address is an alias or a list, and one of the addresses behind it failed.
    BranchFailed {
        /// The address that failed.
        address: String,
        /// The mail server's reason.
        reason: String,
    },
    /// An automatic reply, such as an out-of-office message.
    AutoReply,
    /// A report by a mail server that the gateway does not understand.
    Unknown,
    /// The recipient answered, but the cluster rejected the sender's or the recipient's certificate.
    CertificateRejected,
    /// The recipient answered, but the second provider did not supply a valid confirmation.
    ConfirmerFailed,
    /// The provider's Postfix has handed the invitation to this host.
    Accepted {
        host: String,
        reply: String,
        /// Whether the host is known to receive mail for the recipient's domain.
        is_recipients: bool,
    },
    /// A filter holds the invitation, and may still release it.
    Held(String),
    /// The invitation was refused, and a link alone follows.
    Filtered(String),
    /// A server refuses the provider's mail, and the invitation is retried.
    ProviderRefused(String),
    /// A reminder or a repeated invitation bounced.
    ReminderFailed(String),
    /// A notification with evidence did not reach the sender.
    NotificationFailed(String),
    /// An attempt to answer failed for this reason.
    Blocked(Obstacle, String),
}

impl DeliveryReport {
    /// Its name in the database.
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Self::Delayed(_) => "delayed",
            Self::FailedLate(_) => "failed_late",
            Self::BranchFailed { .. } => "branch_failed",
            Self::AutoReply => "auto_reply",
            Self::Unknown => "unknown",
            Self::CertificateRejected => "certificate_rejected",
            Self::ConfirmerFailed => "confirmer_failed",
            _ => self.timeline_entry().0.name(),
        }
    }

    /// Its kind and detail in the timeline.
    pub(crate) fn timeline_entry(&self) -> (TimelineEventKind, String) {
        use TimelineEventKind as Kind;
        let (kind, detail): (Kind, &str) = match self {
            Self::Delayed(reason) => (Kind::Delayed, reason),
            Self::FailedLate(reason) => (Kind::Bounced, reason),
            Self::BranchFailed { address, reason } => {
                return (Kind::ForwardingFailed, format!("{address}: {reason}"));
            }
            Self::AutoReply => (Kind::Replied, ""),
            Self::Unknown => (Kind::UnknownReport, ""),
            Self::CertificateRejected => (Kind::AnswerFailed, "a certificate was revoked or no longer valid"),
            Self::ConfirmerFailed => (Kind::ConfirmerFailed, ""),
            Self::Accepted { host, reply, is_recipients } => {
                let kind = if *is_recipients { Kind::ServerAccepted } else { Kind::Relayed };
                return (kind, format!("{host}: {reply}"));
            }
            Self::Held(reason) => (Kind::Held, reason),
            Self::Filtered(reason) => (Kind::Filtered, reason),
            Self::ProviderRefused(reason) => (Kind::ProviderRefused, reason),
            Self::ReminderFailed(reason) => (Kind::ReminderBounced, reason),
            Self::NotificationFailed(reason) => (Kind::NotificationBounced, reason),
            Self::Blocked(Obstacle::Code, reason) => (Kind::CodeFailed, reason),
            Self::Blocked(Obstacle::Sms, reason) => (Kind::SmsFailed, reason),
            Self::Blocked(Obstacle::Login, reason) => (Kind::LoginFailed, reason),
            Self::Blocked(Obstacle::Confirmer, reason) => (Kind::ConfirmerFailed, reason),
            Self::Blocked(Obstacle::Service, reason) => (Kind::AnswerFailed, reason),
            Self::Blocked(Obstacle::Outage, reason) => (Kind::Outage, reason),
            Self::Blocked(Obstacle::LateInvitation, reason) => (Kind::InvitationLate, reason),
            Self::Blocked(Obstacle::UnsentInvitation, reason) => (Kind::InvitationUnsent, reason),
            Self::Blocked(Obstacle::UnconfirmedInvitation, reason) => (Kind::InvitationUnconfirmed, reason),
            Self::Blocked(Obstacle::Page, reason) => (Kind::PageFailed, reason),
            Self::Blocked(Obstacle::File, reason) => (Kind::MailUnavailable, reason),
            Self::Blocked(Obstacle::Display, reason) => (Kind::DisplayFailed, reason),
            Self::Blocked(Obstacle::Notice, reason) => (Kind::NoticeFailed, reason),
            Self::Blocked(Obstacle::OutageCorrected, reason) => (Kind::OutageCorrected, reason),
            Self::Blocked(Obstacle::RecordsLost, reason) => (Kind::RecordsLost, reason),
            Self::Blocked(Obstacle::Undecidable, reason) => (Kind::Undecidable, reason),
            Self::Blocked(Obstacle::LinkDisabled, reason) => (Kind::LinkDisabled, reason),
        };
        (kind, detail.to_owned())
    }

    /// Whether the report is about an outage, its correction, or a period whose records are lost.
    pub(crate) const fn is_about_outage(&self) -> bool {
        matches!(self, Self::Blocked(Obstacle::Outage | Obstacle::OutageCorrected | Obstacle::RecordsLost, _))
    }

    /// Whether it recurs while its cause lasts, so that only the first of its kind is mailed to the sender.
    pub(crate) const fn recurs(&self) -> bool {
        matches!(self, Self::ProviderRefused(_) | Self::ReminderFailed(_) | Self::Blocked(..))
    }

    /// An id that all duplicates share. `occasion` distinguishes reports of one kind, as does the failed address behind
    /// an alias (`BranchFailed`).
    pub(crate) fn id(&self, occasion: Option<&[u8]>) -> String {
        let mut hash = Sha256::new().chain_update(self.kind());
        if let Self::BranchFailed { address, .. } = self {
            hash.update(address.to_lowercase());
        }
        hash.update(occasion.unwrap_or_default());
        hex::encode(hash.finalize()).chars().take(16).collect()
    }
}
