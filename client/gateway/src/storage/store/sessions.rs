//! Browsers that may read a mail, by the digest of their cookie.

use fairpost::Timestamp;

use super::records::Act;
use super::{Result, Store, millis};
use crate::model::PickupLink;

impl Store {
    pub(crate) async fn add_session(
        &self,
        digest: &str,
        link: &PickupLink,
        expires_at: Timestamp,
    ) -> Result<()> {
        let insert = sqlx::query("INSERT INTO pickup_sessions (cookie, link, ends) VALUES ($1, $2, $3)");
        self.database
            .commit_statement(insert.bind(digest.to_owned()).bind(link.to_owned()).bind(millis(expires_at)))
            .await
    }

    pub(crate) async fn remove_old_sessions(&self, now: Timestamp) -> Result<()> {
        self.remove_in_batches("pickup_sessions", "cookie", "ends <= $1", millis(now)).await
    }

    pub(crate) async fn has_session(&self, digest: &str, link: &PickupLink, now: Timestamp) -> Result<bool> {
        let query =
            sqlx::query("SELECT 1 FROM pickup_sessions WHERE cookie = $1 AND link = $2 AND ends > $3");
        Ok(self.database.fetch_optional(query.bind(digest).bind(link).bind(millis(now))).await?.is_some())
    }

    /// Ends every session of senders and recipients, and voids the codes and logins that could start one. Returns the
    /// number of sessions.
    ///
    /// # Errors
    ///
    /// When the database can't be written.
    pub async fn end_all_sessions(&self) -> Result<u64> {
        let delete = async |table| {
            self.database.execute(sqlx::query(sqlx::AssertSqlSafe(format!("DELETE FROM {table}")))).await
        };
        // Whoever has read a code could keep it valid by requesting it again.
        delete("one_time_codes").await?;
        delete("portal_codes").await?;
        delete("pickup_logins").await?;
        let count = delete("pickup_sessions").await? + delete("portal_sessions").await?;
        Box::pin(self.record_act(Act::EndAllSessions)).await.map(|()| count)
    }

    /// Ends all sessions of a link, and voids the codes and logins that could start one. `factor_key` identifies the
    /// code of its second factor. The counts of sent and wrong codes stay.
    pub(crate) async fn end_link_access(&self, link: &PickupLink, factor_key: &str) -> Result<()> {
        let void_codes = sqlx::query("UPDATE one_time_codes SET code = $3 WHERE purpose IN ($1, $2)");
        self.database.execute(void_codes.bind(link).bind(factor_key).bind(Vec::<u8>::new())).await?;
        // The sessions go last, since only a browser with one can repeat this after a failure.
        for delete in
            ["DELETE FROM pickup_logins WHERE link = $1", "DELETE FROM pickup_sessions WHERE link = $1"]
        {
            self.database.execute(sqlx::query(delete).bind(link)).await?;
        }
        Ok(())
    }
}
