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
        }
    }
}

/// One entry of the timeline. The page marks it as unproven.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub(super) time: Timestamp,
    pub(super) kind: EventKind,
    pub(super) detail: Option<String>,
}

impl Event {
    /// An event without a detail.
    pub const fn new(time: Timestamp, kind: EventKind) -> Self {
        Self { time, kind, detail: None }
    }

    /// Adds a detail, such as the reply of the mail server.
    #[must_use]
    pub fn with_detail(self, detail: impl Into<String>) -> Self {
        Self { detail: Some(detail.into()), ..self }
    }
}
