//! The timeline of a mail's delivery, as the gateway observed it.

use fairpost::Timestamp;

/// One entry in a mail's timeline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimelineEntry {
    pub at: Timestamp,
    pub step: TimelineEventKind,
    /// A mail server's reason, a reminder's number, or the second factor's name; else empty.
    pub detail: String,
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
}

impl TimelineEventKind {
    pub const ALL: [Self; 7] = [
        Self::Invited,
        Self::Delayed,
        Self::Bounced,
        Self::Reminded,
        Self::CodeSent,
        Self::SmsSent,
        Self::Authenticated,
    ];

    /// Its name in the database.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Invited => "invited",
            Self::Delayed => "delayed",
            Self::Bounced => "bounced",
            Self::Reminded => "reminded",
            Self::CodeSent => "code_sent",
            Self::SmsSent => "sms_sent",
            Self::Authenticated => "authenticated",
        }
    }
}
