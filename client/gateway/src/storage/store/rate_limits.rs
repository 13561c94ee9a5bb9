//! Rate limits that all gateways share.

use fairpost::{Span, Timestamp};

use super::{Error, Result, Store, millis, read_count};

pub(crate) enum RateLimit {
    OncePer(Span),
    TimesPer(u32, Span),
}

impl Store {
    /// Counts an attempt, and returns whether it is within the limit.
    pub(crate) async fn pass_rate_limit(&self, name: &str, limit: RateLimit, now: Timestamp) -> Result<bool> {
        let (max_attempts, period) = match limit {
            RateLimit::OncePer(period) => (1, period),
            RateLimit::TimesPer(max_attempts, period) => (max_attempts, period),
        };
        let count = "INSERT INTO rate_limits (name, attempts, ends) VALUES ($1, 1, $3) ON CONFLICT (name) DO UPDATE \
                     SET attempts = CASE WHEN rate_limits.ends <= $2 THEN 1 ELSE rate_limits.attempts + 1 END, \
                     ends = CASE WHEN rate_limits.ends <= $2 THEN $3 ELSE rate_limits.ends END \
                     RETURNING attempts AS number";
        let count = sqlx::query(count).bind(name.to_owned()).bind(millis(now)).bind(millis(now.plus(period)));
        let row = self.database.commit_returning(count).await?.ok_or(Error::RowNotFound)?;
        Ok(read_count(&[row])? <= max_attempts.into())
    }

    /// Changes when a [`RateLimit::OncePer`] that has counted an attempt lets the next one pass.
    pub(crate) async fn block_rate_limit_until(&self, name: &str, at: Timestamp) -> Result<()> {
        let update = sqlx::query("UPDATE rate_limits SET ends = $2 WHERE name = $1");
        self.database.execute(update.bind(name).bind(millis(at))).await.map(drop)
    }

    pub(crate) async fn remove_old_rate_limits(&self, now: Timestamp) -> Result<()> {
        self.remove_in_batches("rate_limits", "name", "ends <= $1", millis(now)).await
    }
}
