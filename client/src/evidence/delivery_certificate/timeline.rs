//! The provider's timeline of a mail.

use fairpost_proto::ids::Timestamp;

/// What a provider did for a mail. Posting and verdict are not events: they come from the proofs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum EventKind {
    /// It received the mail from the sender.
    Submitted,
    /// It submitted the invitation to a mail server.
    InvitationSent,
    /// A mail server reported that the invitation is delayed.
    InvitationDelayed,
    /// The invitation bounced.
    InvitationBounced,
    /// It sent a reminder.
    ReminderSent,
    /// It sent a one-time code by mail.
    CodeSent,
    /// It sent a one-time code by SMS.
    SmsCodeSent,
    /// The recipient passed authentication.
    Authenticated,
    /// It submitted an invitation with a link, and without the sealed mail.
    LinkSent,
    /// A mail server of the recipient's domain accepted the invitation.
    ServerAccepted,
    /// Another mail server, such as a smart host, accepted the invitation.
    InvitationRelayed,
    /// A mail server refused the invitation that had the sealed mail attached.
    InvitationFiltered,
    /// A mail server refused the invitation for a reason that concerns the provider.
    ProviderRefused,
    /// A filter reported that it holds the invitation.
    InvitationHeld,
    /// The invitation bounced at an address behind the recipient's.
    ForwardingFailed,
    /// A reminder or a repeated invitation bounced.
    ReminderBounced,
    /// It received a reply to the invitation, whose author is not verified.
    ReplyReceived,
    /// It received a delivery report that it could not interpret.
    ReportReceived,
    /// A one-time code could not be delivered by mail.
    CodeFailed,
    /// The SMS service refused a one-time code, or did not answer.
    SmsFailed,
    /// The login that the mail requires failed.
    LoginFailed,
    /// The gateway could not obtain the second provider's confirmation.
    ConfirmerFailed,
    /// The recipient answered, but the answer could not be recorded.
    AnswerFailed,
    /// Its service was unavailable, from the event's time [until](Event::until) another.
    Outage,
    /// The invitation left so late that the recipient lost much of the time to answer.
    InvitationLate,
    /// The invitation had not left by the deadline.
    InvitationUnsent,
    /// A request for the recipient's page failed.
    PageFailed,
    /// It could not read its copy of the sealed mail.
    MailUnavailable,
    /// The recipient chose to accept. Only the verdict says whether that was completed.
    ChoseToAccept,
    /// The recipient chose to decline.
    ChoseToDecline,
    /// The recipient's answer needed a second provider's confirmation.
    ConfirmationAwaited,
    /// An attempt to show the accepted mail failed.
    DisplayFailed,
    /// It showed the accepted mail, before or after such a failure.
    Displayed,
    /// The mail that tells the recipient of the acceptance was refused.
    NoticeFailed,
    /// The provider has corrected its statement about this period.
    OutageCorrected,
    /// The provider's records of this period are lost.
    RecordsLost,
    /// The cluster said that it can no longer decide the mail.
    Undecidable,
    /// It disabled the recipient's link while the mail was open.
    LinkDisabled,
    /// It asked for the withdrawal itself.
    ProviderWithdrew,
    /// It erased its copy of the mail's content.
    ContentErased,
    /// After a loss of records, it can't say whether it had sent the invitation.
    InvitationUnconfirmed,
}

impl EventKind {
    pub(super) const fn text_id(self) -> &'static str {
        match self {
            Self::Submitted => "event-submitted",
            Self::InvitationSent => "event-invitation-sent",
            Self::InvitationBounced => "event-invitation-bounced",
            Self::InvitationDelayed => "event-invitation-delayed",
            Self::Authenticated => "event-authenticated",
            Self::ReminderSent => "event-reminder-sent",
            Self::CodeSent => "event-code-sent",
            Self::SmsCodeSent => "event-sms-code-sent",
            Self::LinkSent => "event-link-sent",
            Self::ServerAccepted => "event-server-accepted",
            Self::InvitationRelayed => "event-invitation-relayed",
            Self::InvitationFiltered => "event-invitation-filtered",
            Self::ProviderRefused => "event-provider-refused",
            Self::InvitationHeld => "event-invitation-held",
            Self::ForwardingFailed => "event-forwarding-failed",
            Self::ReminderBounced => "event-reminder-bounced",
            Self::ReplyReceived => "event-reply-received",
            Self::ReportReceived => "event-report-received",
            Self::CodeFailed => "event-code-failed",
            Self::SmsFailed => "event-sms-failed",
            Self::LoginFailed => "event-login-failed",
            Self::ConfirmerFailed => "event-confirmer-failed",
            Self::AnswerFailed => "event-answer-failed",
            Self::Outage => "event-outage",
            Self::InvitationLate => "event-invitation-late",
            Self::InvitationUnsent => "event-invitation-unsent",
            Self::InvitationUnconfirmed => "event-invitation-unconfirmed",
            Self::PageFailed => "event-page-failed",
            Self::MailUnavailable => "event-mail-unavailable",
            Self::ChoseToAccept => "event-chose-to-accept",
            Self::ChoseToDecline => "event-chose-to-decline",
            Self::ConfirmationAwaited => "event-confirmation-awaited",
            Self::DisplayFailed => "event-display-failed",
            Self::Displayed => "event-displayed",
            Self::NoticeFailed => "event-notice-failed",
            Self::OutageCorrected => "event-outage-corrected",
            Self::RecordsLost => "event-records-lost",
            Self::Undecidable => "event-undecidable",
            Self::LinkDisabled => "event-link-disabled",
            Self::ProviderWithdrew => "event-provider-withdrew",
            Self::ContentErased => "event-content-erased",
        }
    }

    /// The id of the sentence below the verdict of an unanswered mail, if this may be why it has no answer.
    pub(super) const fn obstacle_text_id(self) -> Option<&'static str> {
        match self {
            Self::CodeFailed
            | Self::SmsFailed
            | Self::LoginFailed
            | Self::ConfirmerFailed
            | Self::AnswerFailed
            | Self::PageFailed => Some("obstacle"),
            Self::InvitationLate => Some("obstacle-late"),
            Self::InvitationUnsent => Some("obstacle-unsent"),
            Self::InvitationUnconfirmed => Some("obstacle-unconfirmed"),
            Self::MailUnavailable => Some("obstacle-mail"),
            Self::OutageCorrected => Some("obstacle-outage-corrected"),
            Self::RecordsLost => Some("obstacle-records-lost"),
            Self::Undecidable => Some("obstacle-undecidable"),
            Self::LinkDisabled => Some("obstacle-link-disabled"),
            Self::ProviderWithdrew => Some("obstacle-provider-withdrew"),
            _ => None,
        }
    }

    /// Whether it is part of a normal delivery. Such events are the first to be omitted from a long timeline.
    pub(super) const fn is_routine(self) -> bool {
        matches!(
            self,
            Self::Submitted
                | Self::InvitationSent
                | Self::LinkSent
                | Self::ServerAccepted
                | Self::InvitationRelayed
                | Self::ReminderSent
                | Self::CodeSent
                | Self::SmsCodeSent
                | Self::Authenticated
        )
    }
}

/// One entry of the timeline. The page marks it as unproven.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub(super) time: Timestamp,
    pub(super) kind: EventKind,
    pub(super) detail: Option<String>,
    pub(super) end: Option<Timestamp>,
}

impl Event {
    /// An event without a detail.
    pub const fn new(time: Timestamp, kind: EventKind) -> Self {
        Self { time, kind, detail: None, end: None }
    }

    /// Makes the event a period, which ends at this time.
    #[must_use]
    pub fn until(self, end: Timestamp) -> Self {
        Self { end: Some(end), ..self }
    }

    /// Adds a detail, such as the reply of the mail server.
    #[must_use]
    pub fn with_detail(self, detail: impl Into<String>) -> Self {
        Self { detail: Some(detail.into()), ..self }
    }
}
