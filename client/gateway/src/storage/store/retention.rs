//! Keeps two columns of `mails` up to date, so that indexes lead the cleanup to just the mails that are due.

use fairpost::Timestamp;

use super::{BATCH_SIZE, Result, Store, millis};

impl Store {
    /// Clears the end of a domain's own retention period where it has passed, so that the provider's period applies.
    pub(crate) async fn end_domain_retention(&self, now: Timestamp) -> Result<()> {
        let update = "UPDATE mails SET kept_until = 0 WHERE id IN \
                      (SELECT id FROM mails WHERE kept_until > 0 AND kept_until < $1 LIMIT $2)";
        while self.database.execute(sqlx::query(update).bind(millis(now)).bind(BATCH_SIZE)).await? > 0 {}
        Ok(())
    }

    /// Extends the period of existing openings to `days`, or without one to that of the other content. This is stored
    /// with each mail, so that a gateway with a shorter period deletes none of them.
    pub(crate) async fn prolong_openings(&self, days: Option<u32>) -> Result<()> {
        let update = "UPDATE mails SET opening_days = $1, opening_expires = $2 WHERE id IN (SELECT id FROM mails \
                      WHERE opening_expires = 1 AND archived = 0 AND opening_days < $3 LIMIT 10000)";
        let days = days.map(i64::from);
        let query =
            || sqlx::query(update).bind(days).bind(i64::from(days.is_some())).bind(days.unwrap_or(i64::MAX));
        while self.database.execute(query()).await? > 0 {}
        Ok(())
    }
}
