//! Finds mails by their recipient, in any letter case, whoever sent them.

use fairpost::{Address, Timestamp, Verdict};
use sqlx::AssertSqlSafe;
use sqlx::Row as _;

use super::{Result, Store, millis};
use crate::model::MailForPickup;

impl Store {
    /// The exchanges of customers' and other providers' mails to this address, the newest first.
    pub(crate) async fn exchanges_to(&self, recipient: &Address, limit: u32) -> Result<Vec<String>> {
        let query = "SELECT exchange, created FROM mails WHERE lower(recipient) = $1 UNION \
                     SELECT exchange, created FROM deliveries WHERE lower(recipient) = $1 UNION \
                     SELECT exchange, created FROM received_mails WHERE lower(recipient) = $1 \
                     ORDER BY created DESC, exchange LIMIT $2";
        let query = sqlx::query(query).bind(recipient.as_str().to_ascii_lowercase()).bind(i64::from(limit));
        self.database.fetch_all(query).await?.iter().map(|row| row.try_get("exchange")).collect()
    }

    /// The mails that this recipient can still accept here, followed by those that he has accepted.
    pub(crate) async fn readable_deliveries(
        &self,
        recipient: &Address,
        now: Timestamp,
        limit: u32,
    ) -> Result<Vec<MailForPickup>> {
        let query = format!(
            "SELECT {} FROM deliveries WHERE lower(recipient) = $1 AND (verdict = $2 OR verdict IS NULL \
             AND COALESCE((SELECT stage IN ('sent', 'accepted') OR stage = 'sealed' AND {} FROM mails \
             WHERE mails.exchange = deliveries.exchange), expires > $3)) \
             ORDER BY verdict IS NULL DESC, created DESC LIMIT $4",
            columns!(deliveries),
            super::mailings::is_sendable_sql()
        );
        let query = sqlx::query(AssertSqlSafe(query.as_str())).bind(recipient.as_str().to_ascii_lowercase());
        let query = query.bind(i64::from(Verdict::Released.code())).bind(millis(now));
        self.fetch_deliveries(query.bind(i64::from(limit))).await
    }
}
