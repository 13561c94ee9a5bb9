//! The codes with which users sign in to the portal, by a digest of code, address and browser.

use fairpost::{Address, Timestamp};
use sqlx::Row as _;

use super::portal_sessions::PortalSession;
use super::{Result, Store, millis};
use crate::model::address_hash;

/// Only this many of a user's newest codes are kept.
const MAX_PER_USER: i64 = 20;

impl Store {
    /// `session_secret` becomes the secret of the session that the code starts.
    pub(crate) async fn add_portal_code(
        &self,
        digest: &str,
        user: &Address,
        expires_at: Timestamp,
        session_secret: &str,
    ) -> Result<()> {
        let user = address_hash(user);
        let prune = "DELETE FROM portal_codes WHERE address_hash = $1 AND digest NOT IN \
                     (SELECT digest FROM portal_codes WHERE address_hash = $1 ORDER BY ends DESC LIMIT $2)";
        self.database.execute(sqlx::query(prune).bind(&user).bind(MAX_PER_USER - 1)).await?;
        let insert = "INSERT INTO portal_codes (digest, address_hash, ends, session_secret, is_redeemed) \
                      VALUES ($1, $2, $3, $4, 0)";
        let insert = sqlx::query(insert).bind(digest).bind(&user).bind(millis(expires_at));
        self.database.execute(insert.bind(self.encrypt(session_secret.as_bytes())?)).await.map(drop)
    }

    /// The session secret of a code that has not expired.
    pub(crate) async fn portal_code(&self, digest: &str, now: Timestamp) -> Result<Option<Vec<u8>>> {
        let query = sqlx::query("SELECT session_secret FROM portal_codes WHERE digest = $1 AND ends > $2");
        let row = self.database.fetch_optional(query.bind(digest).bind(millis(now))).await?;
        row.map(|row| self.decrypt(&row.try_get::<Vec<u8>, _>("session_secret")?)).transpose()
    }

    /// Starts the code's session, unless it has been redeemed, and moves its expiry to `code_expires_at`.
    pub(crate) async fn redeem_portal_code(
        &self,
        code_digest: &str,
        code_expires_at: Timestamp,
        session_digest: &str,
        session: &PortalSession,
    ) -> Result<()> {
        let redeem =
            "UPDATE portal_codes SET is_redeemed = 1, ends = $2 WHERE digest = $1 AND is_redeemed = 0";
        let redeem = sqlx::query(redeem).bind(code_digest.to_owned()).bind(millis(code_expires_at));
        let insert = self.insert_session(session_digest, session)?;
        let change = self.database.transact(|connection| {
            Box::pin(async move {
                if redeem.execute(&mut *connection).await?.rows_affected() > 0 {
                    insert.execute(connection).await?;
                }
                Ok(())
            })
        });
        change.await
    }

    pub(crate) async fn remove_portal_code(&self, digest: &str) -> Result<()> {
        let delete = sqlx::query("DELETE FROM portal_codes WHERE digest = $1");
        self.database.execute(delete.bind(digest)).await.map(drop)
    }

    pub(crate) async fn remove_old_portal_codes(&self, now: Timestamp) -> Result<()> {
        self.remove_in_batches("portal_codes", "digest", "ends <= $1", millis(now)).await
    }
}
