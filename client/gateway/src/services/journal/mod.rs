//! Records what administrators and the support desk do, in the database and in a log.
//!
//! # Guarantees
//!
//! - An [`Action`] is in the database when [`Action::record`] returns, and callers act only then. The test
//!   `gateway/journal.rs` runs every subcommand that must, and fails for one that it does not know.
//! - Each entry reaches a log at least once, as one line of JSON: at once where the command finds a log, and otherwise
//!   through a running gateway (`log_pending_entries`).
//! - No text can forge an entry or steer a terminal.

mod log;
mod origin;

use std::convert::Infallible;
use std::fmt::Display;
use std::time::Duration;

use anyhow::Context as _;

use crate::model::random_id;
use crate::storage::store::journal::JournalEntry;
use crate::storage::store::{self, Database};
pub(crate) use origin::host_name;

/// How often a gateway looks for entries that no log has.
const FORWARD_INTERVAL: Duration = Duration::from_secs(1);
/// More than any address has.
const MAX_FIELD_CHARS: usize = 400;
/// The `user` of the support desk's entries. No login has a space.
const SUPPORT_USER: &str = "support token";

/// The journal entry for an administrative action that is about to be taken.
#[must_use]
pub struct Action(JournalEntry);

impl Action {
    pub fn new(command: &str, target: impl Display) -> Self {
        Self(JournalEntry {
            time: fairpost::now(),
            user: String::new(),
            machine: escape_unprintable(host_name()),
            command: command.to_owned(),
            options: String::new(),
            target: escape_unprintable(target),
            related: Vec::new(),
            id: random_id(),
        })
    }

    pub fn flag(mut self, name: impl Display, is_set: bool) -> Self {
        if is_set {
            self.0.options = format!("{} {name}", self.0.options).trim_start().to_owned();
        }
        self
    }

    /// Adds an option, if it has a value. Not for free text, which may be a mail's content or a secret.
    pub fn option(self, name: &str, value: Option<impl Display>) -> Self {
        match value {
            Some(value) => self.flag(format!("{name} {}", escape_unprintable(value)), true),
            None => self,
        }
    }

    /// Adds an address, domain or ID by which the entry can be found, besides its target.
    pub fn related(mut self, name: impl Display) -> Self {
        self.0.related.push(escape_unprintable(name));
        self
    }

    /// Records the action in the name of the person who has started this process.
    ///
    /// # Errors
    ///
    /// When the database can't be written. The action must not be taken then.
    pub async fn record(mut self, database: &Database) -> anyhow::Result<()> {
        Box::pin(self.record_command(database)).await.context(
            "nothing was done, because the journal in the database can't be written (`fairpost-gateway check` tests \
             the database)",
        )
    }

    /// For backups and restores, which are needed most when the database fails. If it does, this says so on standard
    /// error, and only logs the entry.
    pub(crate) async fn record_or_warn(mut self, database: Result<&Database, &anyhow::Error>) {
        let cause = match database {
            Ok(database) => match Box::pin(self.record_command(database)).await {
                Ok(()) => return,
                Err(error) => error.to_string(),
            },
            Err(error) => format!("{error:#}"),
        };
        self.0.user = escape_unprintable(origin::login_name());
        log::write_to_stderr(&format!(
            "fairpost-gateway: this {} is not recorded in the database's journal: {cause}",
            self.0.command
        ));
        let line = log::json_line(&self.0);
        log::write_to_system_log(&line);
        log::write_to_stderr(&line);
    }

    /// Records the action in the name of the support token's holder, within a running gateway.
    pub(crate) async fn record_for_support(mut self, database: &Database) -> store::Result<()> {
        SUPPORT_USER.clone_into(&mut self.0.user);
        self.store(database).await?;
        self.mark_if_logged(log::write_to_stderr(&log::json_line(&self.0)), database).await;
        Ok(())
    }

    async fn record_command(&mut self, database: &Database) -> store::Result<()> {
        self.0.user = escape_unprintable(origin::login_name());
        self.store(database).await?;
        self.mark_if_logged(log::write_to_system_log(&log::json_line(&self.0)), database).await;
        Ok(())
    }

    async fn store(&mut self, database: &Database) -> store::Result<()> {
        self.0.time = database.now().await?;
        database.add_journal_entry(&self.0).await
    }

    async fn mark_if_logged(&self, is_logged: bool, database: &Database) {
        if is_logged {
            // If this fails, the entry is logged twice.
            let _ = database.mark_logged(&self.0).await;
        }
    }
}

/// Writes the journal entries that no log has yet to this gateway's standard error, whatever its log level is.
pub(crate) async fn log_pending_entries(database: &Database) -> Infallible {
    loop {
        let forwarding = async {
            for entry in database.unlogged_journal_entries().await? {
                if log::write_to_stderr(&log::json_line(&entry)) {
                    database.mark_logged(&entry).await?;
                }
            }
            Ok::<_, store::Error>(())
        };
        // The health probes report a failing database.
        if let Err(error) = forwarding.await {
            tracing::debug!(%error, "cannot log the journal's new entries");
        }
        tokio::time::sleep(FORWARD_INTERVAL).await;
    }
}

/// Truncates the text, and escapes all but letters, digits, spaces and ASCII punctuation.
fn escape_unprintable(text: impl Display) -> String {
    let mut escaped = String::new();
    for char in text.to_string().chars().take(MAX_FIELD_CHARS) {
        if char == ' ' || char.is_ascii_graphic() || char.is_alphanumeric() {
            escaped.push(char);
        } else {
            escaped.extend(char.escape_default());
        }
    }
    escaped
}
