//! The first words of tasks' names. A word exists only together with its priority, and the queue leases all of them.
//!
//! A name is `WORD:ID` or `WORD:ID:DETAIL`. Statements build and parse names only with the SQL expressions here.

/// The word and the ID of the column `name`.
pub(crate) const POSTGRES_PARTS: [&str; 2] = ["split_part(name, ':', 1)", "split_part(name, ':', 2)"];
pub(crate) const SQLITE_PARTS: [&str; 2] = [
    "substr(name, 1, instr(name, ':') - 1)",
    "substr(name, instr(name, ':') + 1, instr(substr(name, instr(name, ':') + 1) || ':', ':') - 1)",
];
/// Whether the detail of `name` is a stage that the recipient's answer leads to.
pub(crate) const IS_ABOUT_ANSWER: &str = "(name LIKE '%:accepted' OR name LIKE '%:refused')";
/// The detail of [`NotifyCertificate`](super::Task::NotifyCertificate).
pub(crate) const CERTIFICATE: &str = "certificate";
const MAIL_ID_CHARS: usize = 32;

/// A task's priority class.
#[derive(Clone, Copy)]
pub(crate) enum Class {
    /// A person waits for it.
    Awaited = 0,
    /// Any other mail through the relay.
    BulkMail = 1,
    Background = 2,
}

#[derive(Clone, Copy)]
pub(crate) struct Family {
    word: &'static str,
    class: Class,
    /// One digit: how many turns of its class a task takes. So a domain sends three invitations for each notice.
    step: u8,
}

impl Family {
    /// The first word of the names of this family's tasks.
    pub(crate) const fn word(self) -> &'static str {
        self.word
    }

    /// An SQL expression for the name of a task of this family. `parts` are SQL expressions for its ID and any detail.
    pub(crate) fn name_sql(self, parts: &[&str]) -> String {
        format!("'{}:' || {}", self.word, parts.join(" || ':' || "))
    }

    /// Whether the column `name` is of this family.
    pub(crate) fn contains_sql(self) -> String {
        format!("name LIKE '{}:%'", self.word)
    }

    /// An SQL expression for the task's name without this family's prefix: the ID and any detail.
    pub(crate) fn parts_sql(self) -> String {
        format!("substr(name, length('{}:') + 1)", self.word)
    }

    /// Selects the IDs of the mails that have such a task.
    pub(crate) fn mails_sql(self) -> String {
        format!(
            "SELECT substr({}, 1, {MAIL_ID_CHARS}) FROM tasks WHERE {}",
            self.parts_sql(),
            self.contains_sql()
        )
    }

    /// The `LIKE` pattern for a mail's tasks with any detail.
    pub(crate) fn pattern(self, mail: &str) -> String {
        format!("{}:{mail}:%", self.word)
    }

    /// The prefix of the names of its lanes (sub-queues for fair scheduling): its priority class, then `step`, the
    /// number of scheduling turns that one task costs.
    pub(crate) fn lane(self) -> String {
        format!("{}{}", self.class as u8, self.step)
    }
}

macro_rules! families {
    ($($name:ident: $word:literal, $class:ident, $step:literal;)*) => {
        $(pub(crate) const $name: Family = Family { word: $word, class: Class::$class, step: $step };)*
        pub(crate) const ALL: &[Family] = &[$($name),*];
    };
}

families! {
    ACCEPTED: "accepted", Awaited, 1;
    UNFINISHED: "unfinished", Awaited, 1;
    RESEND: "resend", Awaited, 1;
    DELIVER: "deliver", BulkMail, 1;
    RETRY: "retry", BulkMail, 1;
    REINVITE: "reinvite", BulkMail, 1;
    NOTIFY: "notify", BulkMail, 3;
    REPORT: "report", BulkMail, 3;
    COPY: "copy", BulkMail, 3;
    REMIND: "remind", BulkMail, 3;
    POST: "post", Background, 1;
    CALL: "call", Background, 1;
    CALL_REPORT: "call-report", Background, 1;
    CALL_RECEIVED: "call-received", Background, 1;
    RECEIVE: "receive", Background, 2;
    ERASE: "erase", Background, 4;
    FOLLOW: "follow", Background, 2;
    WITHDRAW: "withdraw", Background, 2;
    ROW: "row", Background, 3;
    SUMMARY: "summary", Background, 3;
    REISSUE: "reissue", Background, 4;
}
