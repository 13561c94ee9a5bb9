//! Work that the queue has to do for a mail.

use fairpost::Timestamp;

use super::Stage;

/// Something to be done, once. Its name says all of it: where one of that name is there already, no second one is
/// added.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Task {
    /// Hand a sealed mail to Postfix.
    Deliver {
        /// The mail's id.
        mail: String,
    },
    /// Have the cluster confirm that a mail was posted.
    Post {
        /// The mail's id.
        mail: String,
    },
    /// Send the sender a proof of posting that missed the first notification.
    NotifyPosted {
        /// The mail's id.
        mail: String,
    },
    /// Remind the recipient.
    Remind {
        /// The mail's id.
        mail: String,
        /// The index of a scheduled reminder; from [`MAX_REMINDERS`](super::MAX_REMINDERS) on, one that was asked for.
        number: usize,
    },
    /// Ask the cluster what became of a mail.
    Follow {
        /// The mail's id.
        mail: String,
    },
    /// Call a mail off, for its sender or because it could not be delivered.
    Withdraw {
        /// The mail's id.
        mail: String,
    },
    /// Write to the sender that a mail has come to this stage.
    Notify {
        /// The mail's id.
        mail: String,
        stage: Stage,
    },
    /// Pass a [report](super::DeliveryReport) about a mail on to its sender.
    Report {
        /// The mail's id.
        mail: String,
        report: String,
    },
    /// Tell a program that a mail has come to this stage.
    Call {
        /// The mail's id.
        mail: String,
        stage: Stage,
    },
}

impl Task {
    /// Its name in the database.
    pub fn name(&self) -> String {
        match self {
            Self::Deliver { mail } => format!("deliver:{mail}"),
            Self::Post { mail } => format!("post:{mail}"),
            Self::NotifyPosted { mail } => format!("notify:{mail}:posted"),
            Self::Remind { mail, number } => format!("remind:{mail}:{number}"),
            Self::Follow { mail } => format!("follow:{mail}"),
            Self::Withdraw { mail } => format!("withdraw:{mail}"),
            Self::Notify { mail, stage } => format!("notify:{mail}:{}", stage.name()),
            Self::Report { mail, report } => format!("report:{mail}:{report}"),
            Self::Call { mail, stage } => format!("call:{mail}:{}", stage.name()),
        }
    }

    /// The task of this name; none if another version wrote it.
    pub fn from_name(name: &str) -> Option<Self> {
        let mut words = name.split(':');
        let (kind, mail) = (words.next()?, words.next()?.to_owned());
        let last = words.next();
        Some(match (kind, last.and_then(Stage::from_name)) {
            ("report", _) => Self::Report { mail, report: last?.to_owned() },
            ("deliver", None) => Self::Deliver { mail },
            ("post", None) => Self::Post { mail },
            ("notify", None) if last == Some("posted") => Self::NotifyPosted { mail },
            ("remind", None) => Self::Remind { mail, number: last?.parse().ok()? },
            ("follow", None) => Self::Follow { mail },
            ("withdraw", None) => Self::Withdraw { mail },
            ("notify", Some(stage)) => Self::Notify { mail, stage },
            ("call", Some(stage)) => Self::Call { mail, stage },
            _ => return None,
        })
    }

    /// What it is called in logs and metrics.
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Deliver { .. } => "deliver",
            Self::Follow { .. } => "follow",
            Self::Withdraw { .. } => "withdraw",
            Self::Post { .. } => "post",
            Self::Remind { .. } => "remind",
            Self::Notify { .. } | Self::NotifyPosted { .. } | Self::Report { .. } => "notify",
            Self::Call { .. } => "call",
        }
    }

    /// The mail that it is about.
    pub fn mail(&self) -> &str {
        match self {
            Self::Deliver { mail }
            | Self::Post { mail }
            | Self::NotifyPosted { mail }
            | Self::Remind { mail, .. }
            | Self::Follow { mail }
            | Self::Withdraw { mail }
            | Self::Notify { mail, .. }
            | Self::Report { mail, .. }
            | Self::Call { mail, .. } => mail,
        }
    }
}

/// What came of a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TaskOutcome {
    Done,
    /// It is done, and its mail has come to this stage. Sender and programs are told, each by a task of its own.
    Reached {
        stage: Stage,
        /// When it was recorded, if it is an end.
        at: Option<Timestamp>,
    },
    /// It is to be done again, not before this time.
    Again(Timestamp),
}
