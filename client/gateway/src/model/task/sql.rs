//! Tasks' names in SQL. Statements build and parse names only with the expressions here.

use super::{Properties, TaskKind};
use crate::model::MailId;

/// The word and the ID of the column `name`.
pub(crate) const POSTGRES_PARTS: [&str; 2] = ["split_part(name, ':', 1)", "split_part(name, ':', 2)"];
pub(crate) const SQLITE_PARTS: [&str; 2] = [
    "substr(name, 1, instr(name, ':') - 1)",
    "substr(name, instr(name, ':') + 1, instr(substr(name, instr(name, ':') + 1) || ':', ':') - 1)",
];
/// Whether the detail of `name` is a stage that the recipient's answer leads to.
pub(crate) const IS_ABOUT_ANSWER: &str = "(name LIKE '%:accepted' OR name LIKE '%:refused')";
const MAIL_ID_CHARS: usize = 32;

impl TaskKind {
    /// The first word of its tasks' names.
    pub(crate) const fn word(self) -> &'static str {
        self.properties().word
    }

    /// An SQL expression for the name of such a task. `parts` are SQL expressions for its ID and its fields.
    pub(crate) fn name_sql(self, parts: &[&str]) -> String {
        let Properties { word, fixed_detail, .. } = self.properties();
        let detail = fixed_detail.map(|detail| format!(" || ':{detail}'")).unwrap_or_default();
        format!("'{word}:' || {}{detail}", parts.join(" || ':' || "))
    }

    /// Whether the column `name` begins with this kind's word.
    pub(crate) fn contains_sql(self) -> String {
        format!("name LIKE '{}:%'", self.word())
    }

    /// An SQL expression for the task's name without its word: the ID and any fields.
    pub(crate) fn parts_sql(self) -> String {
        format!("substr(name, length('{}:') + 1)", self.word())
    }

    /// Selects the IDs of the mails that have such a task.
    pub(crate) fn mails_sql(self) -> String {
        format!(
            "SELECT substr({}, 1, {MAIL_ID_CHARS}) FROM tasks WHERE {}",
            self.parts_sql(),
            self.contains_sql()
        )
    }

    /// The `LIKE` pattern for a mail's tasks with any fields.
    pub(crate) fn pattern(self, mail: &MailId) -> String {
        format!("{}:{mail}:%", self.word())
    }

    /// The prefix of the names of its lanes (sub-queues for fair scheduling): its priority class, then `step`, the
    /// number of scheduling turns that one task costs.
    pub(crate) fn lane(self) -> String {
        let Properties { class, step, .. } = self.properties();
        format!("{}{step}", class as u8)
    }
}
