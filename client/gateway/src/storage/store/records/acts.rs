//! Acts that a restore must not undo. Each gets a row and a file, so a file without a row is an act to repeat.

use fairpost::Timestamp;
use serde::{Deserialize, Serialize};
use sqlx::{AssertSqlSafe, Row as _};

use crate::common::concurrently;
use crate::model::{Exchange, MailingId, random_id};
use crate::storage::store::purge::keyed;
use crate::storage::store::{BATCH_SIZE, Database, Result, Store, millis, placeholders};

pub(super) const DIRECTORY: &str = "acts";

/// Like a journal entry, it has no content and no secret, and outlives an erasure. Times are in milliseconds.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "act", rename_all = "snake_case")]
pub enum Act {
    Hold {
        exchange: Exchange,
    },
    LiftHold {
        exchange: Exchange,
    },
    Erase {
        exchange: Exchange,
        keeps_reference: bool,
        row: Option<MailingRowId>,
    },
    Withdraw {
        exchanges: Vec<Exchange>,
        is_by_provider: bool,
        notifies_recipient: bool,
    },
    WithdrawMailing {
        mailing: MailingId,
        rows: Vec<u32>,
    },
    /// The draft has become mails, or this mailing.
    SendDraft {
        draft: String,
        mailing: Option<MailingId>,
    },
    /// `users` is an address or a domain, and the times are its owner's.
    RemoveCustomer {
        users: String,
        from: i64,
        closed: Option<i64>,
    },
    CloseAccount {
        domain: String,
        closed: i64,
        is_backdated: bool,
    },
    ReopenAccount {
        domain: String,
    },
    UnlinkAccounts {
        users: String,
    },
    EndAllSessions,
    RemoveApiKey {
        id: String,
    },
    RemoveWebhook {
        id: String,
    },
    /// An API key or a webhook has got a new secret, which a restore loses.
    IssueSecret {
        owner: String,
        id: String,
    },
    AddOutage {
        began: i64,
        ended: i64,
        reason: String,
    },
    /// `period` and `outage_reason` are those of the real outage, if there was one.
    CorrectOutage {
        id: String,
        period: Option<(i64, i64)>,
        outage_reason: String,
        reason: String,
    },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MailingRowId {
    pub(in crate::storage::store) mailing: MailingId,
    pub(in crate::storage::store) number: u32,
}

/// The time of an act, from its name.
pub(super) fn time_of(name: &str) -> Option<i64> {
    name.split('-').next()?.parse().ok()
}

impl Database {
    /// Notes an act that has been taken. Its file follows with [`Store::save_pending_acts`].
    ///
    /// # Errors
    ///
    /// When the database can't be written.
    pub async fn add_act(&self, act: &Act) -> Result<String> {
        // Names sort by time. The clock is the database's, since the order of acts on several machines matters.
        let name = format!("{:015}-{}", millis(self.now().await?), random_id());
        let pending = serde_json::to_string(act).map_err(|error| sqlx::Error::Encode(error.into()))?;
        self.commit_statement(keyed("INSERT INTO acts (name, pending) VALUES ($1, $2)", &name).bind(pending))
            .await?;
        Ok(name)
    }
}

impl Store {
    /// Records an act that has been taken. The act stands even if its file can't be written: the cleanup then writes it.
    ///
    /// # Errors
    ///
    /// When the database can't be written.
    pub async fn record_act(&self, act: Act) -> Result<()> {
        // An act that is being repeated has its file.
        if self.files.is_frozen() {
            return Ok(());
        }
        let name = Box::pin(self.database.add_act(&act)).await?;
        let save = async {
            self.check_files_match_database().await?;
            self.save_act(&name, &act).await
        };
        if let Err(error) = Box::pin(save).await {
            tracing::warn!("until the files can be written again, a restore would undo an act: {error:#}");
        }
        Ok(())
    }

    async fn save_act(&self, name: &str, act: &Act) -> anyhow::Result<()> {
        self.put_json(&format!("{DIRECTORY}/{name}"), act).await?;
        Ok(self
            .database
            .commit_statement(keyed("UPDATE acts SET pending = NULL WHERE name = $1", name))
            .await?)
    }

    /// Writes the files of the acts that lack theirs.
    ///
    /// # Errors
    ///
    /// When the files are not the database's, or can't be written.
    pub async fn save_pending_acts(&self) -> anyhow::Result<()> {
        let pending = sqlx::query("SELECT name, pending FROM acts WHERE pending IS NOT NULL");
        for row in self.database.fetch_all(pending).await? {
            self.check_files_match_database().await?;
            self.save_act(row.try_get("name")?, &serde_json::from_str(row.try_get("pending")?)?).await?;
        }
        Ok(())
    }

    /// Deletes the acts from before this time, in milliseconds.
    pub(in crate::storage::store) async fn remove_acts_before(&self, cutoff: i64) -> anyhow::Result<()> {
        loop {
            let query = sqlx::query("SELECT name FROM acts WHERE name < $1 LIMIT $2");
            let rows = self
                .database
                .fetch_all(query.bind(format!("{:015}", cutoff.max(0))).bind(BATCH_SIZE))
                .await?;
            if rows.is_empty() {
                return Ok(());
            }
            let removals = concurrently::try_map(&rows, |row| async move {
                let name: String = row.try_get("name")?;
                self.files.remove(&format!("{DIRECTORY}/{name}")).await?;
                anyhow::Ok(
                    self.database.commit_statement(keyed("DELETE FROM acts WHERE name = $1", name)).await?,
                )
            });
            removals.await?;
        }
    }

    /// The names of the acts since this time that have a file but no row, the oldest first.
    pub(super) async fn undone_acts(&self, since: Timestamp) -> anyhow::Result<Vec<String>> {
        let select = async |mut names: Vec<String>| {
            names.retain(|name| time_of(name).is_some_and(|at| at >= millis(since)));
            if !names.is_empty() {
                let query = format!("SELECT name FROM acts WHERE name IN ({})", placeholders(names.len()));
                let query =
                    names.iter().fold(sqlx::query(AssertSqlSafe(query)), |query, name| query.bind(name));
                let rows = self.database.fetch_all(query).await?;
                let known_names =
                    rows.iter().map(|row| row.try_get("name")).collect::<Result<Vec<String>>>()?;
                names.retain(|name| !known_names.contains(name));
            }
            anyhow::Ok(names)
        };
        let mut names = Box::pin(self.files.list_where(DIRECTORY, &select)).await?;
        names.sort();
        Ok(names)
    }
}
