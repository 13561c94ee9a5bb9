//! Finds mails by one party's address, in any letter case, whoever the other party is.

use fairpost::{Address, Timestamp, Verdict};
use sqlx::AssertSqlSafe;
use sqlx::Row as _;

use super::{Result, Store, millis};
use crate::model::{Exchange, MailForPickup};

impl Store {
    /// The exchanges of customers' and other providers' mails to this address, the newest first.
    pub(crate) async fn exchanges_to(&self, recipient: &Address, limit: u32) -> Result<Vec<Exchange>> {
        self.exchanges_where("lower(recipient) = $1", recipient, limit).await
    }

    /// The exchanges of all mails from or to this address, customer or not, the newest first.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub async fn exchanges_from_or_to(&self, address: &Address, limit: u32) -> Result<Vec<Exchange>> {
        self.exchanges_where("lower(sender) = $1 OR lower(recipient) = $1", address, limit).await
    }

    async fn exchanges_where(
        &self,
        condition: &'static str,
        address: &Address,
        limit: u32,
    ) -> Result<Vec<Exchange>> {
        let selects = ["mails", "deliveries", "received_mails"]
            .map(|table| format!("SELECT exchange, created FROM {table} WHERE {condition}"));
        let query = format!("{} ORDER BY created DESC, exchange LIMIT $2", selects.join(" UNION "));
        let query = sqlx::query(AssertSqlSafe(query.as_str())).bind(address.as_str().to_ascii_lowercase());
        let rows = self.database.fetch_all(query.bind(i64::from(limit))).await?;
        rows.iter().map(|row| row.try_get("exchange")).collect()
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
