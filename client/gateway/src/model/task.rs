//! Work that the queue has to do for a mail.

pub(crate) mod family;

use fairpost::Timestamp;

use super::{Attempt, ReceivedTopic, Stage};

/// A background task. Its name identifies it completely, so a task that is already queued is not added twice.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Task {
    /// Submit a sealed mail to Postfix.
    Deliver {
        /// The mail's id.
        mail: String,
    },
    /// Submit the invitation again, after a refusal.
    Retry { mail: String, attempt: Attempt },
    /// Like `Retry`, for an invitation that may have left already.
    Reinvite { mail: String, attempt: Attempt },
    /// Send the invitation again, on request.
    Resend { mail: String },
    /// Call the webhooks for a [report](super::DeliveryReport).
    CallReport { mail: String, report: String },
    /// Get a proof of posting from the cluster.
    Post {
        /// The mail's id.
        mail: String,
    },
    /// Send the sender a proof of posting that missed the first notification.
    NotifyPosted {
        /// The mail's id.
        mail: String,
    },
    /// Send a copy of the outcome.
    NotifyCopy {
        /// The mail's id.
        mail: String,
        /// The index in its `copy_to`.
        number: usize,
    },
    /// Tell the recipient of the withdrawal.
    NotifyWithdrawal {
        /// The mail's id.
        mail: String,
    },
    /// Make the delivery certificate that missed the final notification, and send it to the sender.
    NotifyCertificate {
        /// The mail's id.
        mail: String,
    },
    /// Tell a recipient that his acceptance counts. The mail may be another provider's.
    NotifyAcceptance { exchange: String },
    /// Send the link to a recipient who has not completed his answer.
    NotifyUnfinished { exchange: String },
    /// Enter a mail to a customer in his register, and follow it to its end.
    Receive { exchange: String },
    /// Call the recipient's webhooks.
    CallReceived { exchange: String, topic: ReceivedTopic },
    /// Erase a mail's content once more, since a task that was running may have stored it again.
    Erase { exchange: String },
    /// Issue a mail's certificates again. `occasion`, usually a timestamp, keeps it apart from such a task that is
    /// already running.
    Reissue { mail: String, occasion: u64 },
    /// Certify a row of a mailing, and queue the next. `start` is when sending was started, in milliseconds.
    SendRow { mailing: String, start: u64, number: u32 },
    /// Watch a mailing, and mail its summaries.
    Summarize { mailing: String, watcher: i64 },
    /// Remind the recipient.
    Remind {
        /// The mail's id.
        mail: String,
        /// The index of a scheduled reminder. Numbers from [`MAX_REMINDERS`](super::MAX_REMINDERS) up are reminders on
        /// request.
        number: usize,
    },
    /// Poll the cluster for a mail's verdict.
    Follow {
        /// The mail's id.
        mail: String,
    },
    /// Withdraw a mail, at its sender's request or because it could not be delivered.
    Withdraw {
        /// The mail's id.
        mail: String,
    },
    /// Notify the sender by mail that a mail has reached this stage.
    Notify {
        /// The mail's id.
        mail: String,
        stage: Stage,
    },
    /// Forward a [report](super::DeliveryReport) about a mail to its sender.
    Report {
        /// The mail's id.
        mail: String,
        report: String,
    },
    /// Call the webhooks for a mail that has reached this stage.
    Call {
        /// The mail's id.
        mail: String,
        stage: Stage,
    },
}

impl Task {
    /// A task that issues the mail's certificates again. `occasion` keeps it distinct from one that is already running.
    pub(crate) fn reissue(mail: &str) -> Self {
        Self::Reissue { mail: mail.to_owned(), occasion: fairpost::now().millis() }
    }

    /// Its name in the database. `occasion` and `watcher` distinguish tasks of one kind for the same mail or mailing.
    pub(crate) fn name(&self) -> String {
        let (family, suffix) = match self {
            Self::Deliver { .. } => (family::DELIVER, String::new()),
            Self::Retry { attempt, .. } => (family::RETRY, format!(":{attempt}")),
            Self::Reinvite { attempt, .. } => (family::REINVITE, format!(":{attempt}")),
            Self::Resend { .. } => (family::RESEND, String::new()),
            Self::CallReport { report, .. } => (family::CALL_REPORT, format!(":{report}")),
            Self::Post { .. } => (family::POST, String::new()),
            Self::NotifyCertificate { .. } => (family::NOTIFY, format!(":{}", family::CERTIFICATE)),
            Self::NotifyPosted { .. } => (family::NOTIFY, ":posted".to_owned()),
            Self::NotifyCopy { number, .. } => (family::COPY, format!(":{number}")),
            Self::NotifyWithdrawal { .. } => (family::NOTIFY, ":recipient".to_owned()),
            Self::Remind { number, .. } => (family::REMIND, format!(":{number}")),
            Self::NotifyAcceptance { .. } => (family::ACCEPTED, String::new()),
            Self::NotifyUnfinished { .. } => (family::UNFINISHED, String::new()),
            Self::Receive { .. } => (family::RECEIVE, String::new()),
            Self::CallReceived { topic, .. } => (family::CALL_RECEIVED, format!(":{}", topic.name())),
            Self::Erase { .. } => (family::ERASE, String::new()),
            Self::Reissue { occasion, .. } => (family::REISSUE, format!(":{occasion}")),
            Self::SendRow { start, number, .. } => (family::ROW, format!(":{start}:{number}")),
            Self::Summarize { watcher, .. } => (family::SUMMARY, format!(":{watcher}")),
            Self::Follow { .. } => (family::FOLLOW, String::new()),
            Self::Withdraw { .. } => (family::WITHDRAW, String::new()),
            Self::Notify { stage, .. } => (family::NOTIFY, format!(":{}", stage.name())),
            Self::Report { report, .. } => (family::REPORT, format!(":{report}")),
            Self::Call { stage, .. } => (family::CALL, format!(":{}", stage.name())),
        };
        format!("{}:{}{suffix}", family.word(), self.mail())
    }

    /// Parses a task's name; `None` if it is unknown, as when another version wrote it.
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        let mut words = name.split(':');
        let (kind, mail) = (words.next()?, words.next()?.to_owned());
        let detail = words.next();
        Some(match (kind, detail.and_then(Stage::from_name)) {
            ("report", _) => Self::Report { mail, report: detail?.to_owned() },
            ("deliver", None) => Self::Deliver { mail },
            ("retry", _) => Self::Retry { mail, attempt: Attempt::from_name(detail?)? },
            ("reinvite", _) => Self::Reinvite { mail, attempt: Attempt::from_name(detail?)? },
            ("resend", None) => Self::Resend { mail },
            ("call-report", _) => Self::CallReport { mail, report: detail?.to_owned() },
            ("post", None) => Self::Post { mail },
            ("notify", None) if detail == Some(family::CERTIFICATE) => Self::NotifyCertificate { mail },
            ("notify", None) if detail == Some("posted") => Self::NotifyPosted { mail },
            ("copy", None) => Self::NotifyCopy { mail, number: detail?.parse().ok()? },
            ("notify", None) if detail == Some("recipient") => Self::NotifyWithdrawal { mail },
            ("remind", None) => Self::Remind { mail, number: detail?.parse().ok()? },
            ("accepted", None) => Self::NotifyAcceptance { exchange: mail },
            ("unfinished", None) => Self::NotifyUnfinished { exchange: mail },
            ("receive", None) => Self::Receive { exchange: mail },
            ("call-received", None) => Self::CallReceived {
                exchange: mail,
                topic: ReceivedTopic::ALL.into_iter().find(|topic| Some(topic.name()) == detail)?,
            },
            ("erase", None) => Self::Erase { exchange: mail },
            ("reissue", None) => Self::Reissue { mail, occasion: detail?.parse().ok()? },
            ("row", None) => Self::SendRow {
                mailing: mail,
                start: detail?.parse().ok()?,
                number: words.next()?.parse().ok()?,
            },
            ("summary", None) => Self::Summarize { mailing: mail, watcher: detail?.parse().ok()? },
            ("follow", None) => Self::Follow { mail },
            ("withdraw", None) => Self::Withdraw { mail },
            ("notify", Some(stage)) => Self::Notify { mail, stage },
            ("call", Some(stage)) => Self::Call { mail, stage },
            _ => return None,
        })
    }

    /// What it is called in logs and metrics. `follow` polls for the verdict, `post` fetches the proof of posting, and
    /// `call` calls webhooks.
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Deliver { .. } | Self::Retry { .. } | Self::Reinvite { .. } | Self::Resend { .. } => {
                "deliver"
            }
            Self::Follow { .. } | Self::Receive { .. } | Self::Erase { .. } => "follow",
            Self::Withdraw { .. } => "withdraw",
            Self::Post { .. } => "post",
            Self::Remind { .. } => "remind",
            Self::SendRow { .. } => "mailing",
            Self::Notify { .. }
            | Self::NotifyPosted { .. }
            | Self::NotifyCertificate { .. }
            | Self::NotifyCopy { .. }
            | Self::NotifyWithdrawal { .. }
            | Self::NotifyAcceptance { .. }
            | Self::NotifyUnfinished { .. }
            | Self::Reissue { .. }
            | Self::Summarize { .. }
            | Self::Report { .. } => "notify",
            Self::Call { .. } | Self::CallReport { .. } | Self::CallReceived { .. } => "call",
        }
    }

    /// The id of its mail or mailing, or the exchange.
    pub fn mail(&self) -> &str {
        match self {
            Self::Deliver { mail }
            | Self::Retry { mail, .. }
            | Self::Reinvite { mail, .. }
            | Self::Resend { mail }
            | Self::CallReport { mail, .. }
            | Self::Post { mail }
            | Self::NotifyPosted { mail }
            | Self::NotifyCertificate { mail }
            | Self::NotifyCopy { mail, .. }
            | Self::NotifyWithdrawal { mail }
            | Self::Remind { mail, .. }
            | Self::NotifyAcceptance { exchange: mail }
            | Self::NotifyUnfinished { exchange: mail }
            | Self::Receive { exchange: mail }
            | Self::CallReceived { exchange: mail, .. }
            | Self::Erase { exchange: mail }
            | Self::Reissue { mail, .. }
            | Self::SendRow { mailing: mail, .. }
            | Self::Summarize { mailing: mail, .. }
            | Self::Follow { mail }
            | Self::Withdraw { mail }
            | Self::Notify { mail, .. }
            | Self::Report { mail, .. }
            | Self::Call { mail, .. } => mail,
        }
    }
}

/// The result of running a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TaskOutcome {
    Done,
    /// The task is done, and its mail has reached this stage. Separate tasks notify the sender and call the webhooks.
    Reached {
        stage: Stage,
        /// When the verdict was recorded, or the invitation was offered to the relay.
        at: Option<Timestamp>,
    },
    /// The task must run again, not before this time.
    Again(Timestamp),
}
