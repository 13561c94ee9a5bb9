//! The record that the provider has erased one mail's content.
//!
//! The mail's row in `deliveries` gives way to a tombstone, which has a link that nobody knows, and nobody's address.
//! Gateways of all releases store an incoming mail only if its exchange has no such row. So a copy that arrives again
//! brings nothing back (`api::tests::single_letters`).

use fairpost::{Timestamp, Verdict};

use super::retention::delivery_deletions;
use super::{Result, Store, evidence, tasks};
use crate::model::{Task, TimelineEventKind, random_id};

/// The sender and the recipient of a tombstone.
pub(super) const NOBODY: &str = "erased@erased.invalid";

impl Store {
    /// Ends the link, states the erasure in the timeline, and queues its repetition, in one transaction. It changes
    /// nothing if the mail is erased already.
    pub(crate) async fn record_erasure(&self, exchange: &str, repeat_at: Timestamp) -> Result<()> {
        if self.is_erased(exchange).await? {
            return Ok(());
        }
        let exchange = exchange.to_owned();
        let change = self.database.transact(move |connection| {
            Box::pin(async move {
                let update = "UPDATE received_mails SET archived = 1, feed_number = 0 WHERE exchange = $1";
                for (statement, key) in delivery_deletions(&exchange).into_iter().chain([(update, exchange.clone())]) {
                    sqlx::query(statement).bind(key).execute(&mut *connection).await?;
                }
                // With this verdict, earlier releases list the link nowhere.
                let insert = "INSERT INTO deliveries (link, exchange, sender, recipient, verdict, cluster, language, \
                              protocol, created, expires, encrypted, has_mail) \
                              VALUES ($1, $2, $3, $3, $4, '', '', $5, 0, 0, 1, 1)";
                let insert = sqlx::query(insert).bind(random_id()).bind(&exchange).bind(NOBODY);
                let insert = insert.bind(i64::from(Verdict::Withdrawn.code()));
                insert.bind(i64::from(fairpost::Protocol::Cmp2.code())).execute(&mut *connection).await?;
                let (step, now) = (TimelineEventKind::Erased, fairpost::now());
                evidence::insert_timeline_entry(connection, &exchange, step, "", now).await?;
                tasks::remove(connection, &Task::NotifyAcceptance { exchange: exchange.clone() }).await?;
                tasks::insert(connection, &[Task::Erase { exchange }], repeat_at).await
            })
        });
        change.await
    }

    pub(crate) async fn is_erased(&self, exchange: &str) -> Result<bool> {
        let query = sqlx::query("SELECT 1 FROM deliveries WHERE exchange = $1 AND recipient = $2");
        Ok(self.database.fetch_optional(query.bind(exchange).bind(NOBODY)).await?.is_some())
    }
}
