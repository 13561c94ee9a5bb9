//! The mails that the gateway sends for a certified mail, and whose reports it follows.

use std::fmt;

/// One attempt to deliver the invitation. The default is the first, with the sealed mail attached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Attempt {
    pub number: u32,
    pub is_link_only: bool,
}

impl Attempt {
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        let (form, number) = name.split_once('-').filter(|(form, _)| matches!(*form, "link" | "attached"))?;
        Some(Self { number: number.parse().ok()?, is_link_only: form == "link" })
    }
}

impl fmt::Display for Attempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", if self.is_link_only { "link" } else { "attached" }, self.number)
    }
}

/// What was sent with a return path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Invitation(Attempt),
    /// A reminder, or the invitation repeated on request. Its bounce must not end a mail that has arrived.
    Reminder,
    OneTimeCode,
    /// A notification with evidence.
    SenderNotification,
    /// The notice that tells the recipient of his acceptance.
    AcceptanceNotice,
    /// The notice that tells the recipient of a withdrawal.
    WithdrawalNotice,
}

impl Purpose {
    /// Its name in the database.
    pub(crate) fn name(self) -> String {
        match self {
            Self::Invitation(attempt) => attempt.to_string(),
            Self::Reminder => "reminder".to_owned(),
            Self::AcceptanceNotice => "notice".to_owned(),
            Self::WithdrawalNotice => "withdrawal".to_owned(),
            Self::OneTimeCode => "code".to_owned(),
            Self::SenderNotification => "notification".to_owned(),
        }
    }

    pub(crate) fn from_name(name: &str) -> Option<Self> {
        let plain = [
            Self::Reminder,
            Self::OneTimeCode,
            Self::SenderNotification,
            Self::AcceptanceNotice,
            Self::WithdrawalNotice,
        ]
        .into_iter()
        .find(|purpose| purpose.name() == name);
        plain.or_else(|| Attempt::from_name(name).map(Self::Invitation))
    }
}
