//! Work that the queue has to do: a subject with an action.
//!
//! A new action needs a row in the table below, and an arm in its subject's match in `delivery::queue`. Its stored name
//! is `WORD:ID`, followed by `:VALUE` for a fixed detail and for each field. `tests` has the names that releases stored.

pub(crate) mod sql;
#[cfg(test)]
mod tests;

use fairpost::Timestamp;

use super::{Attempt, Exchange, MailId, MailingId, ReceivedTopic, Stage};

/// A task's priority class.
#[derive(Clone, Copy)]
enum Class {
    /// A person waits for it.
    Awaited = 0,
    /// Any other mail through the relay.
    BulkMail = 1,
    Background = 2,
}

/// A row of the table of actions.
struct Properties {
    /// The first word of the stored name. Actions that share it share their priority, which SQL derives from it.
    word: &'static str,
    /// What follows the id in each of its names, if it shares its word.
    fixed_detail: Option<&'static str>,
    class: Class,
    /// One digit: how many turns of its class a task takes. So a domain sends three invitations for each notice.
    step: u8,
    label: &'static str,
    sends_mail: bool,
    is_for_sender: bool,
}

/// Declares `Task`, each subject's actions and `TaskKind` from one table, so that no action lacks a property, or a name
/// that can be parsed.
macro_rules! tasks {
    (@detail) => { None };
    (@detail $detail:literal) => { Some($detail) };
    ($($subject:ident($id:ident, $actions:ident) {$(
        $(#[$comment:meta])*
        $action:ident $({ $($field:ident: $type:ty),* })? =
            $word:literal $(: $detail:literal)?, $class:ident $step:literal, $label:literal,
            $sends_mail:literal, $is_for_sender:literal;
    )*})*) => {
        /// A background task. Its name identifies it completely, so a task that is already queued is not added twice.
        #[derive(Clone, Debug, PartialEq, Eq, Hash)]
        pub enum Task { $($subject($id, $actions),)* }

        $(
            #[derive(Clone, Debug, PartialEq, Eq, Hash)]
            pub enum $actions { $($(#[$comment])* $action $({ $($field: $type),* })?,)* }

            impl $actions {
                /// The task that performs this action on `subject`.
                pub(crate) fn on(self, subject: &$id) -> Task {
                    Task::$subject(subject.clone(), self)
                }
            }
        )*

        /// An action without its fields.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum TaskKind { $($($action,)*)* }

        impl TaskKind {
            pub(crate) const ALL: &[Self] = &[$($(Self::$action,)*)*];

            const fn properties(self) -> Properties {
                match self {$($(
                    Self::$action => Properties {
                        word: $word,
                        fixed_detail: tasks!(@detail $($detail)?),
                        class: Class::$class,
                        step: $step,
                        label: $label,
                        sends_mail: $sends_mail,
                        is_for_sender: $is_for_sender,
                    },
                )*)*}
            }
        }

        impl Task {
            pub(crate) const fn kind(&self) -> TaskKind {
                match self { $($(Self::$subject(_, $actions::$action { .. }) => TaskKind::$action,)*)* }
            }

            /// The id of its mail or mailing, or the exchange, for its name and for logs.
            pub fn subject(&self) -> &str {
                match self { $(Self::$subject(id, _) => id.as_str(),)* }
            }

            fn write_fields(&self) -> Vec<String> {
                match self {$($(
                    Self::$subject(_, $actions::$action $({ $($field),* })?) => vec![$($($field.write()),*)?],
                )*)*}
            }

            fn from_fields(kind: TaskKind, id: &str, mut fields: std::str::Split<'_, char>) -> Option<Self> {
                Some(match kind {$($(
                    TaskKind::$action => {
                        $actions::$action $({ $($field: Field::parse(fields.next()?)?),* })?.on(&$id::new(id))
                    }
                )*)*})
            }
        }
    };
}

// The columns: stored word, priority class and step, label, whether it sends mail, whether it is for the sender.
tasks! {
    Mail(MailId, MailAction) {
        /// Submit the invitation to Postfix.
        Deliver                       = "deliver",              BulkMail 1,   "deliver",  true,  false;
        /// Submit the invitation again, after a refusal.
        Retry { attempt: Attempt }    = "retry",                BulkMail 1,   "deliver",  true,  false;
        /// Like `Retry`, for an invitation that may have left already.
        Reinvite { attempt: Attempt } = "reinvite",             BulkMail 1,   "deliver",  true,  false;
        /// Send the invitation again, on request.
        Resend                        = "resend",               Awaited 1,    "deliver",  true,  false;
        /// Remind the recipient. Numbers from [`MAX_REMINDERS`](super::MAX_REMINDERS) up are reminders on request.
        Remind { number: usize }      = "remind",               BulkMail 3,   "remind",   true,  false;
        /// Get a proof of posting from the cluster.
        Post                          = "post",                 Background 1, "post",     false, false;
        /// Poll the cluster for the verdict.
        Follow                        = "follow",               Background 2, "follow",   false, false;
        /// Withdraw the mail, on request or because it could not be delivered.
        Withdraw                      = "withdraw",             Background 2, "withdraw", false, false;
        /// Notify the sender that the mail has reached this stage.
        Notify { stage: Stage }       = "notify",               BulkMail 3,   "notify",   true,  true;
        /// Send the sender a proof of posting that missed the first notification.
        NotifyPosted                  = "notify":"posted",      BulkMail 3,   "notify",   true,  true;
        /// Make the delivery certificate that missed the final notification, and send it to the sender.
        NotifyCertificate             = "notify":"certificate", BulkMail 3,   "notify",   true,  true;
        /// Tell the recipient of the withdrawal.
        NotifyWithdrawal              = "notify":"recipient",   BulkMail 3,   "notify",   true,  false;
        /// Send a copy of the outcome to the address with this index in `copy_to`.
        NotifyCopy { number: usize }  = "copy",                 BulkMail 3,   "notify",   true,  true;
        /// Forward a [report](super::DeliveryReport) to the sender.
        Report { report: String }     = "report",               BulkMail 3,   "notify",   true,  true;
        /// Issue the certificates again. `occasion`, usually a time, keeps it apart from such a task that is running.
        Reissue { occasion: u64 }     = "reissue",              Background 4, "notify",   false, false;
        /// Call the webhooks for this stage.
        Call { stage: Stage }         = "call",                 Background 1, "call",     false, false;
        /// Call the webhooks for a [report](super::DeliveryReport).
        CallReport { report: String } = "call-report",          Background 1, "call",     false, false;
    }
    Exchange(Exchange, ExchangeAction) {
        /// Tell a recipient that his acceptance counts. The mail may be another provider's.
        NotifyAcceptance                      = "accepted",      Awaited 1,    "notify", true,  false;
        /// Send the link to a recipient who has not completed his answer.
        NotifyUnfinished                      = "unfinished",    Awaited 1,    "notify", true,  false;
        /// Enter a mail to a customer in his register, and follow it to its end.
        Receive                               = "receive",       Background 2, "follow", false, false;
        /// Call the recipient's webhooks.
        CallReceived { topic: ReceivedTopic } = "call-received", Background 1, "call",   false, false;
        /// Write the record from which a restore rebuilds the mail.
        Record                                = "record",        Background 1, "record", false, false;
        /// Erase a mail's content once more, since a task that was running may have stored it again.
        Erase                                 = "erase",         Background 4, "erase",  false, false;
    }
    Mailing(MailingId, MailingAction) {
        /// Certify a row, and queue the next. `start` is when sending was started, in milliseconds.
        SendRow { start: u64, number: u32 } = "row",     Background 3, "mailing", false, false;
        /// Watch the mailing, and mail its summaries. `watcher` is the id of this task.
        Summarize { watcher: i64 }          = "summary", Background 3, "notify",  true,  false;
    }
}

impl TaskKind {
    /// What it is called in logs and metrics, which the manual shows.
    pub(crate) const fn label(self) -> &'static str {
        self.properties().label
    }

    /// Whether it counts against the relay's rate limit.
    pub(crate) const fn sends_mail(self) -> bool {
        self.properties().sends_mail
    }

    /// Whether it mails a notification that can contain the letter to the sender, or to an address of her choice.
    pub(crate) const fn is_for_sender(self) -> bool {
        self.properties().is_for_sender
    }
}

impl Task {
    /// A task that issues the mail's certificates again, even if one is running.
    pub(crate) fn reissue(mail: &MailId) -> Self {
        MailAction::Reissue { occasion: fairpost::now().millis() }.on(mail)
    }

    pub const fn label(&self) -> &'static str {
        self.kind().label()
    }

    /// Its subject, if that is a mail.
    pub(crate) const fn mail(&self) -> Option<&MailId> {
        if let Self::Mail(id, _) = self { Some(id) } else { None }
    }

    /// Its name in the database.
    pub(crate) fn name(&self) -> String {
        let Properties { word, fixed_detail, .. } = self.kind().properties();
        let details = fixed_detail.map(str::to_owned).into_iter().chain(self.write_fields());
        details.fold(format!("{word}:{}", self.subject()), |name, detail| name + ":" + &detail)
    }

    /// Parses a task's name; `None` if it is unknown, as when another version wrote it.
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        TaskKind::ALL.iter().find_map(|kind| {
            let (Properties { word, fixed_detail, .. }, mut parts) = (kind.properties(), name.split(':'));
            let id = parts.next().filter(|part| *part == word).and(parts.next())?;
            let has_detail = fixed_detail.is_none_or(|detail| parts.next() == Some(detail));
            Self::from_fields(*kind, id, parts).filter(|_| has_detail)
        })
    }
}

/// A field of an action, as a part of a task's name. It has no colon.
trait Field: Sized {
    fn write(&self) -> String;
    fn parse(text: &str) -> Option<Self>;
}

macro_rules! fields {
    ($($($type:ty),* => |$value:ident| $write:expr, |$text:ident| $parse:expr;)*) => {$($(
        impl Field for $type {
            fn write(&self) -> String {
                let $value = self;
                $write
            }

            fn parse($text: &str) -> Option<Self> {
                $parse
            }
        }
    )*)*};
}

fields! {
    usize, u32, u64, i64 => |number| number.to_string(), |text| text.parse().ok();
    String => |report| report.clone(), |text| Some(text.to_owned());
    Attempt => |attempt| attempt.to_string(), |text| Self::from_name(text);
    Stage => |stage| stage.name().to_owned(), |text| Self::from_name(text);
    ReceivedTopic => |topic| topic.name().to_owned(), |text| Self::ALL.into_iter().find(|topic| topic.name() == text);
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
