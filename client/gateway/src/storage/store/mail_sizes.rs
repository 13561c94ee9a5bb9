//! The sizes of large mails, for quotas. A row is written before the mail's files.

use fairpost::Timestamp;

use super::purge::keyed;
use super::{Result, Store, millis, read_count};
use crate::model::{Exchange, MAX_CONCURRENT_MAIL_BYTES};

pub(super) const DELETE_SIZE_SQL: &str = "DELETE FROM mail_sizes WHERE exchange = $1";
/// No submission takes this long to store its files.
const ABANDONED_AFTER_MILLIS: i64 = 6 * 3_600_000;

impl Store {
    pub(crate) async fn count_mail_size(&self, exchange: &Exchange, domain: &str, bytes: u64) -> Result<()> {
        let query =
            sqlx::query("INSERT INTO mail_sizes (exchange, domain, bytes, created) VALUES ($1, $2, $3, $4)");
        let query = query.bind(exchange).bind(domain).bind(i64::try_from(bytes).unwrap_or(i64::MAX));
        self.database.execute(query.bind(millis(fairpost::now()))).await.map(drop)
    }

    pub(crate) async fn stored_bytes(&self, domain: &str) -> Result<u64> {
        let query =
            "SELECT CAST(COALESCE(SUM(bytes), 0) AS BIGINT) AS number FROM mail_sizes WHERE domain = $1";
        read_count(&self.database.fetch_all(sqlx::query(query).bind(domain)).await?)
    }

    /// Whether a customer has submitted this mail with more than [`MAX_CONCURRENT_MAIL_BYTES`].
    pub(crate) async fn is_large_mail(&self, exchange: &Exchange) -> sqlx::Result<bool> {
        let query = sqlx::query("SELECT 1 FROM mail_sizes WHERE exchange = $1 AND bytes > $2");
        let query = query.bind(exchange).bind(MAX_CONCURRENT_MAIL_BYTES.cast_signed());
        Ok(self.database.fetch_optional(query).await?.is_some())
    }

    pub(crate) async fn free_quota(&self, exchange: &Exchange) -> Result<()> {
        self.database.commit_statement(sqlx::query(DELETE_SIZE_SQL).bind(exchange.to_owned())).await
    }

    /// Frees the quota of interrupted submissions. Their files stay: a restored database may have lost the mail.
    pub(crate) async fn discard_abandoned_submissions(&self, now: Timestamp) -> anyhow::Result<()> {
        while let Some(exchanges) = self
            .next_orphaned_exchanges("mail_sizes", "created", millis(now) - ABANDONED_AFTER_MILLIS)
            .await?
        {
            self.execute_queries(exchanges.iter().map(|exchange| keyed(DELETE_SIZE_SQL, exchange)).collect())
                .await?;
        }
        Ok(())
    }
}
