//! What `status`, `check` and the metrics read. It needs no key, and works with every schema unless it says otherwise.

use fairpost::{Address, Span, Timestamp};
use sqlx::AssertSqlSafe;
use sqlx::Row as _;

use super::{Database, Result, mails, millis, read_count};
use crate::model::mail_state::LACKS_VERDICT;
use crate::model::{Mail, Stage, Task};

/// A task is overdue this long after it was due.
const OVERDUE_AFTER: Span = Span::from_seconds(300);

/// How many tasks there are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TaskBacklog {
    /// All of them, due now or later.
    pub all: u64,
    /// Those that were due more than five minutes ago.
    pub overdue: u64,
    /// Those that have failed, and are being retried.
    pub failing: u64,
}

impl Database {
    /// Counts the tasks.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub async fn backlog(&self, now: Timestamp) -> Result<TaskBacklog> {
        // Leasing a task counts as a try, so a task with one try may simply be running.
        let query = "SELECT COUNT(*) AS number, COUNT(CASE WHEN due < $1 THEN 1 END) AS overdue, \
                     COUNT(CASE WHEN tries > 1 THEN 1 END) AS failing FROM tasks";
        let cutoff = millis(now) - millis(Timestamp::EPOCH.plus(OVERDUE_AFTER));
        let rows = self.fetch_with_scan_timeout(sqlx::query(query).bind(cutoff)).await?;
        let count = |column| rows.first().map_or(Ok(0), |row| row.try_get(column).map(i64::unsigned_abs));
        Ok(TaskBacklog { all: count("number")?, overdue: count("overdue")?, failing: count("failing")? })
    }

    /// Counts the overdue tasks without reading the others. Tasks with and without a priority `class` have separate
    /// indexes. It needs the current schema.
    pub(crate) async fn overdue_tasks(&self, now: Timestamp) -> Result<u64> {
        let query = "SELECT (SELECT COUNT(*) FROM tasks WHERE class IS NULL AND due < $1) \
                     + (SELECT COUNT(*) FROM tasks WHERE class IS NOT NULL AND due < $1) AS number";
        read_count(
            &self
                .fetch_with_scan_timeout(
                    sqlx::query(query).bind(millis(now) - millis(Timestamp::EPOCH.plus(OVERDUE_AFTER))),
                )
                .await?,
        )
    }

    /// How many mails are `sealed`, or else `sent`, from indexes without the archive. It needs the current schema.
    pub(crate) async fn pending_mails(&self, stage: Stage) -> Result<u64> {
        let query = if stage == Stage::Sealed {
            "SELECT COUNT(*) AS number FROM mails WHERE stage = 'sealed'"
        } else {
            "SELECT (SELECT COUNT(*) FROM mails WHERE undecidable IS NULL AND stage = 'sent') + (SELECT COUNT(*) \
             FROM mails WHERE undecidable IS NOT NULL AND decided IS NULL AND stage = 'sent') AS number"
        };
        read_count(&self.fetch_with_scan_timeout(sqlx::query(AssertSqlSafe(query))).await?)
    }

    /// Up to 1,000 tasks that have been failing for a day, each with the time of its first failure, the oldest first.
    ///
    /// # Errors
    ///
    /// When the database can't be read, or has a schema before 11.
    pub async fn stuck_tasks(&self, now: Timestamp) -> Result<Vec<(Task, Timestamp)>> {
        let query = "SELECT name, failing_since FROM tasks WHERE failing_since < $1 ORDER BY failing_since LIMIT 1000";
        let mut stuck = Vec::new();
        for row in self.fetch_all(sqlx::query(query).bind(millis(now) - 86_400_000)).await? {
            let since = super::time(row.try_get("failing_since")?);
            stuck.extend(Task::from_name(row.try_get("name")?).map(|task| (task, since)));
        }
        Ok(stuck)
    }

    /// How many mails are at each stage.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub async fn stages(&self) -> Result<Vec<(Stage, u64)>> {
        let counts =
            self.counts("SELECT stage AS name, COUNT(*) AS number FROM mails GROUP BY stage").await?;
        let count =
            |stage: Stage| counts.iter().find(|(name, _)| name == stage.name()).map_or(0, |entry| entry.1);
        Ok(Stage::ALL.into_iter().map(|stage| (stage, count(stage))).collect())
    }

    /// The clusters that have open mails, with their numbers. Undecidable mails count until they are archived.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub async fn open_mails_by_cluster(&self) -> Result<Vec<(String, u64)>> {
        let schema = self.schema_version().await.map_err(|error| sqlx::Error::Decode(error.into()))?;
        let has_content = if schema < 13 { "true" } else { "archived = 0" };
        let query = format!(
            "SELECT cluster AS name, COUNT(*) AS number FROM mails WHERE {LACKS_VERDICT} AND {has_content} \
             GROUP BY cluster ORDER BY cluster"
        );
        self.counts(&query).await
    }

    /// The newest mails of a sender, or of everybody, without their subjects.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub async fn newest_mails(&self, sender: Option<&Address>, limit: u32) -> Result<Vec<Mail>> {
        let mut condition = if sender.is_some() { "lower(sender) = $1" } else { "$1 = ''" }.to_owned();
        if sender.is_none() && self.schema_version().await.is_ok_and(|version| version >= 11) {
            // Only mails with content have an index by time. They give a bound for the index of deadlines.
            let bound =
                "SELECT created FROM mails WHERE archived = 0 ORDER BY created DESC LIMIT 1 OFFSET $1";
            if let Some(row) = self.fetch_optional(sqlx::query(bound).bind(i64::from(limit))).await? {
                condition += &format!(" AND expires >= {}", row.try_get::<i64, _>("created")?);
            }
        }
        let query = format!("SELECT * FROM mails WHERE {condition} ORDER BY created DESC, id LIMIT $2");
        let query = sqlx::query(AssertSqlSafe(query.as_str()))
            .bind(sender.map_or("", Address::as_str).to_ascii_lowercase());
        self.fetch_with_scan_timeout(query.bind(i64::from(limit)))
            .await?
            .iter()
            .map(mails::read_without_subject)
            .collect()
    }

    /// How many mails of version 0.1.0-2 are not encrypted yet.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub async fn unencrypted_mails(&self) -> anyhow::Result<u64> {
        let (mails, deliveries) = match self.schema_version().await? {
            0 | 1 => ("1 = 1", "1 = 1"),
            _ => ("encrypted_subject IS NULL", "encrypted = 0"),
        };
        let query = format!(
            "SELECT COUNT(*) AS number FROM (SELECT exchange FROM mails WHERE {mails} \
             UNION SELECT exchange FROM deliveries WHERE {deliveries}) AS exchanges"
        );
        Ok(read_count(&self.fetch_with_scan_timeout(sqlx::query(AssertSqlSafe(query.as_str()))).await?)?)
    }

    /// The encrypted identities that were written first and last, for testing whether a key decrypts them.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub(crate) async fn sample_secrets(&self) -> Result<Vec<Vec<u8>>> {
        let mut secrets = Vec::new();
        for order in ["ASC", "DESC"] {
            let query = format!("SELECT identity FROM customers ORDER BY renewed {order} LIMIT 1");
            for row in self.fetch_with_scan_timeout(sqlx::query(AssertSqlSafe(query.as_str()))).await? {
                secrets.push(row.try_get("identity")?);
            }
        }
        Ok(secrets)
    }

    async fn counts(&self, query: &str) -> Result<Vec<(String, u64)>> {
        let rows = self.fetch_with_scan_timeout(sqlx::query(AssertSqlSafe(query))).await?;
        rows.iter()
            .map(|row| Ok((row.try_get("name")?, row.try_get::<i64, _>("number")?.unsigned_abs())))
            .collect()
    }
}
