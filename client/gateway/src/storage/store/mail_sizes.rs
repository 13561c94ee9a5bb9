//! The sizes of large mails, for quotas. A row is written before the mail's files.

use fairpost::Timestamp;

use super::{Result, Store, millis, number};
use crate::model::{opening_file, sealed_file};

pub(super) const DELETE: &str = "DELETE FROM mail_sizes WHERE exchange = $1";
/// No submission takes this long to store its files.
const ABANDONED_MILLIS: i64 = 6 * 3_600_000;

impl Store {
    pub(crate) async fn count_mail_size(&self, exchange: &str, domain: &str, bytes: u64) -> Result<()> {
        let query =
            sqlx::query("INSERT INTO mail_sizes (exchange, domain, bytes, created) VALUES ($1, $2, $3, $4)");
        let query = query.bind(exchange).bind(domain).bind(i64::try_from(bytes).unwrap_or(i64::MAX));
        self.database.execute(query.bind(millis(fairpost::now()))).await.map(drop)
    }

    pub(crate) async fn stored_bytes(&self, domain: &str) -> Result<u64> {
        let query =
            "SELECT CAST(COALESCE(SUM(bytes), 0) AS BIGINT) AS number FROM mail_sizes WHERE domain = $1";
        number(&self.database.fetch_all(sqlx::query(query).bind(domain)).await?)
    }

    /// Removes what was stored for an exchange that did not become a mail.
    pub(crate) async fn discard_submission(&self, exchange: &str) -> anyhow::Result<()> {
        self.files.remove(&opening_file(exchange)).await?;
        self.files.remove(&sealed_file(exchange)).await?;
        self.delete(vec![(DELETE, exchange.to_owned())]).await
    }

    /// Frees the quota of interrupted submissions. Their files stay: a restored database may have lost the mail.
    pub(crate) async fn discard_abandoned_submissions(&self, now: Timestamp) -> anyhow::Result<()> {
        while let Some(exchanges) =
            self.without_mail("mail_sizes", "created", millis(now) - ABANDONED_MILLIS).await?
        {
            self.delete(exchanges.into_iter().map(|exchange| (DELETE, exchange)).collect()).await?;
        }
        Ok(())
    }
}
