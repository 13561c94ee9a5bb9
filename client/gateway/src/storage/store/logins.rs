//! OpenID Connect logins that are in progress or finished, by the digest of a secret that the browser holds.

use fairpost::Timestamp;
use sqlx::Row as _;

use super::{Result, Store, millis};
use crate::model::PickupLink;

/// Only this many of a link's newest logins are kept.
const MAX_PER_LINK: i64 = 20;

impl Store {
    pub(crate) async fn add_login(
        &self,
        digest: &str,
        link: &PickupLink,
        expires_at: Timestamp,
        content: &[u8],
    ) -> Result<()> {
        let prune = "DELETE FROM pickup_logins WHERE link = $1 AND digest NOT IN \
                     (SELECT digest FROM pickup_logins WHERE link = $1 ORDER BY ends DESC LIMIT $2)";
        self.database.execute(sqlx::query(prune).bind(link).bind(MAX_PER_LINK - 1)).await?;
        let insert =
            sqlx::query("INSERT INTO pickup_logins (digest, link, ends, content) VALUES ($1, $2, $3, $4)");
        let insert = insert.bind(digest).bind(link).bind(millis(expires_at)).bind(self.encrypt(content)?);
        self.database.execute(insert).await.map(drop)
    }

    /// The link and content of a login that has not expired.
    pub(crate) async fn login(&self, digest: &str, now: Timestamp) -> Result<Option<(PickupLink, Vec<u8>)>> {
        let query = sqlx::query("SELECT link, content FROM pickup_logins WHERE digest = $1 AND ends > $2");
        let row = self.database.fetch_optional(query.bind(digest).bind(millis(now))).await?;
        row.map(|row| Ok((row.try_get("link")?, self.decrypt(&row.try_get::<Vec<u8>, _>("content")?)?)))
            .transpose()
    }

    /// Returns `false` if another request has removed it.
    pub(crate) async fn remove_login(&self, digest: &str) -> Result<bool> {
        Ok(self
            .database
            .execute(sqlx::query("DELETE FROM pickup_logins WHERE digest = $1").bind(digest))
            .await?
            > 0)
    }

    pub(crate) async fn remove_old_logins(&self, now: Timestamp) -> Result<()> {
        self.database
            .execute(sqlx::query("DELETE FROM pickup_logins WHERE ends <= $1").bind(millis(now)))
            .await
            .map(drop)
    }
}
