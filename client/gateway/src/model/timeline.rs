//! The timeline of a mail's delivery, as the gateway observed it.

use fairpost::Timestamp;

/// One entry in a mail's timeline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TimelineEntry {
    pub at: Timestamp,
    /// The kind of event.
    pub step: TimelineEventKind,
    /// A mail server's reason, a reminder's number, or how the recipient was authenticated; else empty.
    pub detail: String,
}

impl TimelineEntry {
    /// The detail, unless it is only the gateway's own bookkeeping.
    pub(crate) fn public_detail(&self) -> Option<&str> {
        let is_internal = matches!(self.step, TimelineEventKind::Reminded | TimelineEventKind::Authenticated);
        Some(self.detail.as_str()).filter(|detail| !is_internal && !detail.is_empty())
    }
}

/// What a [`TimelineEntry`] records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimelineEventKind {
    /// Postfix accepted the invitation.
    Invited,
    /// A mail server reported that it is still trying.
    Delayed,
    /// The invitation was refused, or bounced.
    Bounced,
    /// Postfix accepted a reminder.
    Reminded,
    /// Postfix accepted a mail with a one-time code.
    CodeSent,
    /// The SMS service accepted a one-time code.
    SmsSent,
    /// The recipient passed all checks on the pickup pages, and answered.
    Authenticated,
    /// Postfix accepted an invitation without the sealed mail.
    LinkSent,
    /// A mail server of the recipient's domain accepted the invitation.
    ServerAccepted,
    /// Another server, such as a smart host, accepted the invitation.
    Relayed,
    /// A filter holds the invitation.
    Held,
    /// The invitation was refused, and a link alone follows.
    Filtered,
    /// A server refuses the provider's mail, and the invitation is retried.
    ProviderRefused,
    /// The invitation bounced behind an alias.
    ForwardingFailed,
    /// A reply came to the return path.
    Replied,
    /// A report was not understood.
    UnknownReport,
    /// A reminder or a repeated invitation bounced.
    ReminderBounced,
    /// A notification to the sender bounced.
    NotificationBounced,
    /// A mail with a code was refused, or bounced.
    CodeFailed,
    /// The SMS service refused a code, or did not answer.
    SmsFailed,
    /// The required login failed.
    LoginFailed,
    /// The service was unavailable. The detail has both times.
    Outage,
    /// The invitation left late.
    InvitationLate,
    /// The invitation had not left by the deadline.
    InvitationUnsent,
    /// A restore has rebuilt the mail, and its record does not show that the invitation had left.
    InvitationUnconfirmed,
    /// A request for the recipient's page failed.
    PageFailed,
    /// The sealed mail was missing or damaged.
    MailUnavailable,
    /// The recipient pressed the button that accepts.
    ChoseToAccept,
    /// The recipient pressed the button that declines.
    ChoseToDecline,
    /// The answer needed the confirmation of this second provider.
    ConfirmationAwaited,
    /// The accepted mail could not be shown.
    DisplayFailed,
    /// The accepted mail was shown, before or after such a failure.
    Displayed,
    /// The notice of acceptance to the recipient was refused, or bounced.
    NoticeFailed,
    /// The notice of withdrawal to the recipient was refused, or bounced.
    WithdrawalNoticeFailed,
    /// The second provider supplied no confirmation.
    ConfirmerFailed,
    /// The recipient's answer could not be recorded.
    AnswerFailed,
    /// The provider has corrected its statement about this period.
    OutageCorrected,
    /// The provider's records of this period are lost.
    RecordsLost,
    /// The cluster said that it can no longer decide the mail.
    Undecidable,
    /// The provider has disabled the recipient's link.
    LinkDisabled,
    /// The provider, and not the sender, has asked for the withdrawal.
    ProviderWithdrew,
    /// The provider has erased the mail's content.
    Erased,
}

impl TimelineEventKind {
    pub(crate) const ALL: [Self; 42] = [
        Self::Invited,
        Self::Delayed,
        Self::Bounced,
        Self::Reminded,
        Self::CodeSent,
        Self::SmsSent,
        Self::Authenticated,
        Self::LinkSent,
        Self::ServerAccepted,
        Self::Relayed,
        Self::Held,
        Self::Filtered,
        Self::ProviderRefused,
        Self::ForwardingFailed,
        Self::Replied,
        Self::UnknownReport,
        Self::ReminderBounced,
        Self::NotificationBounced,
        Self::CodeFailed,
        Self::SmsFailed,
        Self::LoginFailed,
        Self::Outage,
        Self::InvitationLate,
        Self::InvitationUnsent,
        Self::InvitationUnconfirmed,
        Self::PageFailed,
        Self::MailUnavailable,
        Self::ChoseToAccept,
        Self::ChoseToDecline,
        Self::ConfirmationAwaited,
        Self::DisplayFailed,
        Self::Displayed,
        Self::NoticeFailed,
        Self::WithdrawalNoticeFailed,
        Self::ConfirmerFailed,
        Self::AnswerFailed,
        Self::OutageCorrected,
        Self::RecordsLost,
        Self::Undecidable,
        Self::LinkDisabled,
        Self::ProviderWithdrew,
        Self::Erased,
    ];

    /// Its name in the database and in the API.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Invited => "invited",
            Self::Delayed => "delayed",
            Self::Bounced => "bounced",
            Self::Reminded => "reminded",
            Self::CodeSent => "code_sent",
            Self::SmsSent => "sms_sent",
            Self::Authenticated => "authenticated",
            Self::LinkSent => "link_sent",
            Self::ServerAccepted => "server_accepted",
            Self::Relayed => "relayed",
            Self::Held => "held",
            Self::Filtered => "filtered",
            Self::ProviderRefused => "provider_refused",
            Self::ForwardingFailed => "forwarding_failed",
            Self::Replied => "replied",
            Self::UnknownReport => "unknown_report",
            Self::ReminderBounced => "reminder_bounced",
            Self::NotificationBounced => "notification_bounced",
            Self::CodeFailed => "code_failed",
            Self::SmsFailed => "sms_failed",
            Self::LoginFailed => "login_failed",
            Self::Outage => "outage",
            Self::InvitationLate => "invitation_late",
            Self::InvitationUnsent => "invitation_unsent",
            Self::InvitationUnconfirmed => "invitation_unconfirmed",
            Self::PageFailed => "page_failed",
            Self::MailUnavailable => "mail_unavailable",
            Self::ChoseToAccept => "chose_to_accept",
            Self::ChoseToDecline => "chose_to_decline",
            Self::ConfirmationAwaited => "confirmation_awaited",
            Self::DisplayFailed => "display_failed",
            Self::Displayed => "displayed",
            Self::NoticeFailed => "notice_failed",
            Self::WithdrawalNoticeFailed => "withdrawal_notice_failed",
            Self::ConfirmerFailed => "confirmer_failed",
            Self::AnswerFailed => "answer_failed",
            Self::OutageCorrected => "outage_corrected",
            Self::RecordsLost => "records_lost",
            Self::Undecidable => "undecidable",
            Self::LinkDisabled => "link_disabled",
            Self::ProviderWithdrew => "provider_withdrew",
            Self::Erased => "erased",
        }
    }

    /// Whether it is the recipient's answer.
    pub(crate) const fn is_choice(self) -> bool {
        matches!(self, Self::ChoseToAccept | Self::ChoseToDecline)
    }

    /// The id of its label.
    pub(crate) fn text_id(self) -> String {
        format!("timeline-{}", self.name().replace('_', "-"))
    }

    /// Whether the sender may have to act.
    pub(crate) const fn is_problem(self) -> bool {
        !matches!(
            self,
            Self::Invited
                | Self::LinkSent
                | Self::ServerAccepted
                | Self::Relayed
                | Self::Filtered
                | Self::ChoseToAccept
                | Self::ChoseToDecline
                | Self::ConfirmationAwaited
                | Self::Displayed
                | Self::OutageCorrected
                | Self::Reminded
                | Self::CodeSent
                | Self::SmsSent
                | Self::Authenticated
                | Self::Erased
        )
    }
}
