//! Mails that their cluster can no longer decide. They keep their stage. Retention treats them like ended mails, so
//! their headers and polls, which a late proof needs, last as long as evidence (`queue::tests::undecidable`).
//!
//! A mail is marked once more servers report this than can be Byzantine.

use fairpost::Address;

use super::delivery_reports::NewReport;
use super::tasks::LEASE;
use super::{Database, Result, Store, mails, millis, read_count};
use crate::model::mail_state::IS_UNDECIDABLE;
use crate::model::{DeliveryReport, Exchange, ExchangeAction, Mail, Obstacle, TaskKind, TaskOutcome};

pub(super) const UNDECIDABLE_REPORT: DeliveryReport =
    DeliveryReport::Blocked(Obstacle::Undecidable, String::new());
/// How many other mails are polled for each one that is found, so that the search ends with the last of them.
const FOLLOW_UP_POLLS: i64 = 100;

impl Store {
    /// Marks the mail, and reports it to its sender once. The next poll completes a call that was interrupted.
    pub(crate) async fn mark_undecidable(&self, exchange: &Exchange) -> Result<()> {
        self.complete(&ExchangeAction::NotifyUnfinished.on(exchange), &TaskOutcome::Done).await?;
        let mark =
            format!("UPDATE mails SET undecidable = $2 WHERE exchange = $1 AND {}", Mail::is_open_sql());
        self.database
            .execute(
                sqlx::query(sqlx::AssertSqlSafe(mark.as_str())).bind(exchange).bind(millis(fairpost::now())),
            )
            .await?;
        let report = NewReport::new(UNDECIDABLE_REPORT, &[]);
        if let Some(mail) = self.mail_by_exchange(exchange).await?
            && let Some(at) = mail.undecidable_since()
            && self.store_report(&mail.id, NewReport { at, ..report }).await?
        {
            tracing::warn!(
                mail = mail.id.as_str(),
                cluster = mail.cluster,
                "the cluster can no longer decide a mail"
            );
            self.poll_oldest(&mail.cluster, FOLLOW_UP_POLLS).await?;
        }
        Ok(())
    }

    /// Brings forward the polls (`FOLLOW` tasks) of a cluster's oldest open mails, except those that may be running.
    pub(crate) async fn poll_oldest(&self, cluster: &str, count: i64) -> Result<()> {
        let update = format!(
            "UPDATE tasks SET due = $3 WHERE due + 0 > $4 AND name IN (SELECT {} FROM mails \
             WHERE cluster = $1 AND undecidable IS NULL AND stage = 'sent' ORDER BY created LIMIT $2)",
            TaskKind::Follow.name_sql(&["id"])
        );
        let now = fairpost::now();
        let update =
            sqlx::query(sqlx::AssertSqlSafe(update.as_str())).bind(cluster).bind(count).bind(millis(now));
        self.database.execute(update.bind(millis(now.plus(LEASE).plus(LEASE)))).await.map(drop)
    }
}

impl Database {
    /// How many mails their clusters can no longer decide, without the archived ones.
    ///
    /// # Errors
    ///
    /// When the database can't be read, or has a schema before 13.
    pub async fn count_undecidable(&self) -> Result<u64> {
        let query = format!("SELECT COUNT(*) AS number FROM mails WHERE {IS_UNDECIDABLE} AND archived = 0");
        read_count(&self.fetch_with_scan_timeout(sqlx::query(sqlx::AssertSqlSafe(query.as_str()))).await?)
    }

    /// The newest undecidable mails, of one sender or of all, without their subjects.
    ///
    /// # Errors
    ///
    /// Those of [`Self::count_undecidable`].
    pub async fn undecidable_mails(&self, sender: Option<&Address>, limit: u32) -> Result<Vec<Mail>> {
        let query = format!(
            "SELECT * FROM mails WHERE {IS_UNDECIDABLE} AND archived = 0 AND $1 IN ('', lower(sender)) \
             ORDER BY created DESC, id LIMIT $2"
        );
        let query = sqlx::query(sqlx::AssertSqlSafe(query.as_str()))
            .bind(sender.map_or("", Address::as_str).to_ascii_lowercase());
        self.fetch_with_scan_timeout(query.bind(i64::from(limit)))
            .await?
            .iter()
            .map(mails::read_without_subject)
            .collect()
    }
}
