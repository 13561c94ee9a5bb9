//! Archives and removes the recipient's side of a mail.
//!
//! If both parties are customers, they share the files and the timeline. Each is deleted with the last party that keeps
//! it: `retention.rs` has the sender's half of that rule (`api::tests::register`).

use fairpost::Timestamp;

use super::holds::is_not_held_sql;
use super::retention::{BATCH_SIZE, delivery_deletions, evidence_deletions};
use super::{Result, Store, millis};
use crate::common::concurrently;
use crate::model::{
    Mail, ReceivedMail, ReceivedTopic, Stage, certificate_file, evidence_file, proof_file, sealed_file,
};

impl Store {
    /// One batch of the mails with content and a deadline before `cutoff`.
    pub(crate) async fn received_to_archive(
        &self,
        cutoff: Timestamp,
        now: Timestamp,
    ) -> Result<Vec<ReceivedMail>> {
        self.old_received("archived = 0 AND", cutoff, now).await
    }

    /// Removes the mails with a deadline before `cutoff`, and returns their number.
    pub(super) async fn remove_old_received(
        &self,
        cutoff: Timestamp,
        now: Timestamp,
    ) -> anyhow::Result<usize> {
        let mut removed = 0;
        loop {
            let mails = self.old_received("", cutoff, now).await?;
            if mails.is_empty() {
                return Ok(removed);
            }
            self.database.expect_known_schema().await?;
            concurrently::try_map(&mails, |mail| self.remove_received(&mail.exchange)).await?;
            removed += mails.len();
        }
    }

    async fn old_received(
        &self,
        condition: &str,
        cutoff: Timestamp,
        now: Timestamp,
    ) -> Result<Vec<ReceivedMail>> {
        let query = format!(
            "SELECT {} FROM received_mails WHERE {condition} expires < $1 AND kept_until < $2 AND {} \
             ORDER BY expires, exchange LIMIT {BATCH_SIZE}",
            columns!(received_mails),
            is_not_held_sql("received_mails")
        );
        self.fetch_received(
            sqlx::query(sqlx::AssertSqlSafe(query.as_str())).bind(millis(cutoff)).bind(millis(now)),
        )
        .await
    }

    /// Deletes the link and the content, unless the sender still keeps them. A hold stops it.
    pub(crate) async fn archive_received(&self, exchange: &str) -> anyhow::Result<()> {
        if self.held_since(exchange).await?.is_some() {
            return Ok(());
        }
        let mut statements =
            vec![("UPDATE received_mails SET archived = 1 WHERE exchange = $1", exchange.to_owned())];
        if self.mail_by_exchange(exchange).await?.is_none_or(|mail| mail.is_archived) {
            self.files.remove(&sealed_file(exchange)).await?;
            self.files.remove(&certificate_file(exchange)).await?;
            statements.extend(delivery_deletions(exchange));
        }
        self.execute_in_transaction(statements).await
    }

    /// Deletes the entry, and all that the sender does not keep. A hold stops it.
    pub(super) async fn remove_received(&self, exchange: &str) -> anyhow::Result<()> {
        if self.held_since(exchange).await?.is_some() {
            return Ok(());
        }
        self.archive_received(exchange).await?;
        let mut deletions = entry_deletions(exchange);
        if self.mail_by_exchange(exchange).await?.is_none() {
            self.files.remove(&proof_file(exchange)).await?;
            self.files.remove(&evidence_file(exchange)).await?;
            deletions.extend(evidence_deletions(exchange));
        }
        self.execute_in_transaction(deletions).await
    }

    /// Whether the recipient's register still needs this mail's link and letter. The second factor is stored on the
    /// sender's side, so a letter behind one ends with that.
    pub(super) async fn recipient_keeps_letter(&self, mail: &Mail) -> Result<bool> {
        let query = "SELECT 1 FROM received_mails WHERE exchange = $1 AND archived = 0 AND is_guarded = 0";
        Ok(mail.stage == Stage::Accepted
            && self.database.fetch_optional(sqlx::query(query).bind(&mail.exchange)).await?.is_some())
    }
}

/// Deletes the register's entry and its webhook calls, which nothing else would drop.
pub(super) fn entry_deletions(exchange: &str) -> Vec<(&'static str, String)> {
    let calls =
        ReceivedTopic::ALL.map(|topic| ("DELETE FROM api_calls WHERE event = $1", topic.event_id(exchange)));
    calls
        .into_iter()
        .chain([("DELETE FROM received_mails WHERE exchange = $1", exchange.to_owned())])
        .collect()
}
