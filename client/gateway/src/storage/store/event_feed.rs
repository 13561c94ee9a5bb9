//! Events in an order in which a program that polls misses none.
//!
//! Times can't give that order: gateways' clocks differ, and transactions commit out of turn. So a poll numbers the
//! events that are committed by then, under the lock of one row. No number appears after a higher one, and the writers
//! of events share no lock (`api::tests::polling`).

use sqlx::AssertSqlSafe;
use sqlx::Row as _;

use super::paginated_queries::{EventRecord, event_conditions};
use super::{Result, Store, millis};
use crate::model::{AddressOrDomain, MailId};

/// How many events one transaction numbers.
const BATCH_SIZE: u32 = 1000;
/// Numbers keep up with the clock, so that they also grow across the restore of an older backup.
const RESERVE_NUMBERS_SQL: &str = "INSERT INTO event_feed (id, last_number) VALUES (1, $1 + $2) ON CONFLICT (id) DO \
    UPDATE SET last_number = $2 + CASE WHEN event_feed.last_number > $1 THEN event_feed.last_number ELSE $1 END \
    RETURNING last_number";
const ASSIGN_NUMBERS_SQL: &str = "UPDATE api_events SET feed_number = $1 + batch.place FROM (\
    SELECT mail, stage, ROW_NUMBER() OVER (ORDER BY created, stage <> 'sent') AS place FROM (\
    SELECT mail, stage, created FROM api_events WHERE domain = $2 AND feed_number = 0 ORDER BY created LIMIT $3\
    ) AS oldest) AS batch WHERE api_events.mail = batch.mail AND api_events.stage = batch.stage";
const PENDING_EVENT_SQL: &str = "SELECT 1 FROM api_events WHERE domain = $1 AND feed_number = 0 LIMIT 1";
const NUMBER_RECEIVED_SQL: &str = "UPDATE received_mails SET feed_number = $1 + batch.place FROM (\
    SELECT exchange, ROW_NUMBER() OVER (ORDER BY created) AS place FROM (\
    SELECT exchange, created FROM received_mails WHERE domain = $2 AND feed_number = 0 ORDER BY created LIMIT $3\
    ) AS oldest) AS batch WHERE received_mails.exchange = batch.exchange";
const PENDING_RECEIVED_SQL: &str =
    "SELECT 1 FROM received_mails WHERE domain = $1 AND feed_number = 0 LIMIT 1";

impl Store {
    /// The events with the lowest numbers above `after`. The filters are those of [`Store::events_of`].
    pub(crate) async fn events_after(
        &self,
        owner: &AddressOrDomain,
        topic: Option<&str>,
        mail: Option<&MailId>,
        after: i64,
        limit: u32,
    ) -> Result<Vec<(i64, EventRecord)>> {
        let assign =
            || Box::pin(self.assign_feed_numbers(owner.domain(), PENDING_EVENT_SQL, ASSIGN_NUMBERS_SQL));
        while assign().await? == u64::from(BATCH_SIZE) {}
        let (clause, values) = event_conditions(owner, topic, mail, 3);
        let query = format!(
            "SELECT mail, stage, created, feed_number FROM api_events WHERE feed_number > $1 AND feed_number > 0\
             {clause} ORDER BY feed_number LIMIT $2"
        );
        let query = sqlx::query(AssertSqlSafe(query.as_str())).bind(after).bind(i64::from(limit));
        let rows =
            self.database.fetch_all(values.into_iter().fold(query, |query, value| query.bind(value))).await?;
        rows.iter().map(|row| Ok((row.try_get("feed_number")?, EventRecord::read(row)?))).collect()
    }

    /// Numbers a domain's received mails that have come or changed since the last poll.
    pub(super) async fn number_received_mails(&self, domain: &str) -> Result<()> {
        let assign = || Box::pin(self.assign_feed_numbers(domain, PENDING_RECEIVED_SQL, NUMBER_RECEIVED_SQL));
        while assign().await? == u64::from(BATCH_SIZE) {}
        Ok(())
    }

    /// Returns how many rows got a number. If none needs one, it writes nothing.
    async fn assign_feed_numbers(
        &self,
        domain: &str,
        pending_sql: &'static str,
        assign_sql: &'static str,
    ) -> Result<u64> {
        if self.database.fetch_optional(sqlx::query(pending_sql).bind(domain)).await?.is_none() {
            return Ok(0);
        }
        let domain = domain.to_owned();
        let change = self.database.transact(move |connection| {
            Box::pin(async move {
                let count = i64::from(BATCH_SIZE);
                let reserve =
                    sqlx::query(RESERVE_NUMBERS_SQL).bind(millis(fairpost::now()) * count).bind(count);
                let last_number: i64 = reserve.fetch_one(&mut *connection).await?.try_get("last_number")?;
                let assign = sqlx::query(assign_sql).bind(last_number - count).bind(domain).bind(count);
                Ok(assign.execute(connection).await?.rows_affected())
            })
        });
        change.await
    }
}
