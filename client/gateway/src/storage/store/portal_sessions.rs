//! The portal's sessions, and the OpenID account that belongs to each address.

use fairpost::{Address, Timestamp};
use sqlx::Row as _;

use super::database::Query;
use super::records::Act;
use super::{Result, Store, address, millis, time};
use crate::model::{AddressOrDomain, address_hash, domain};

#[derive(Clone, Debug)]
pub(crate) struct PortalSession {
    /// In lower case.
    pub(crate) address: Address,
    pub(crate) name: String,
    /// `None` after a mailed code.
    pub(crate) issuer: Option<String>,
    /// Digests of the issuer with `sub`, and with `sid`; empty if there is none.
    pub(crate) account: String,
    pub(crate) provider_session: String,
    pub(crate) created: Timestamp,
    pub(crate) expires_at: Timestamp,
}

impl Store {
    pub(crate) async fn add_portal_session(&self, digest: &str, session: &PortalSession) -> Result<()> {
        self.database.execute(self.insert_session(digest, session)?).await.map(drop)
    }

    pub(super) fn insert_session(&self, digest: &str, session: &PortalSession) -> Result<Query<'static>> {
        let insert = "INSERT INTO portal_sessions (digest, address, domain, account, provider_session, created, ends, \
                      content) VALUES ($1, $2, $3, $4, $5, $6, $7, $8)";
        let PortalSession { address, account, provider_session, .. } = session;
        let texts = [digest, address.as_str(), domain(address), account, provider_session];
        let insert = texts.into_iter().fold(sqlx::query(insert), |insert, text| insert.bind(text.to_owned()));
        let insert = insert.bind(millis(session.created)).bind(millis(session.expires_at));
        Ok(insert.bind(self.encrypt_json(&(&session.name, &session.issuer))?))
    }

    pub(crate) async fn portal_session(&self, digest: &str, now: Timestamp) -> Result<Option<PortalSession>> {
        let query = sqlx::query(select!(portal_sessions, "WHERE digest = $1 AND ends > $2"));
        let Some(row) = self.database.fetch_optional(query.bind(digest).bind(millis(now))).await? else {
            return Ok(None);
        };
        let (name, issuer) = self.decrypt_json(&row.try_get::<Vec<u8>, _>("content")?)?;
        Ok(Some(PortalSession {
            address: address(&row, "address")?,
            name,
            issuer,
            account: row.try_get("account")?,
            provider_session: row.try_get("provider_session")?,
            created: time(row.try_get("created")?),
            expires_at: time(row.try_get("ends")?),
        }))
    }

    pub(crate) async fn remove_portal_session(&self, digest: &str) -> Result<()> {
        self.database
            .execute(sqlx::query("DELETE FROM portal_sessions WHERE digest = $1").bind(digest))
            .await
            .map(drop)
    }

    /// Ends the sessions whose `account` or `provider_session` is this digest.
    pub(crate) async fn end_openid_sessions(&self, digest: &str) -> Result<()> {
        let delete = sqlx::query("DELETE FROM portal_sessions WHERE account = $1 OR provider_session = $1");
        self.database.execute(delete.bind(digest)).await.map(drop)
    }

    /// Ends these users' sessions on all gateways, and returns their number. It voids the unused sign-in codes of those
    /// who had a session, or are named by their address.
    ///
    /// # Errors
    ///
    /// When the database can't be written.
    pub async fn end_portal_sessions(&self, users: &AddressOrDomain) -> Result<u64> {
        let delete =
            sqlx::query("DELETE FROM portal_sessions WHERE address = $1 OR domain = $1 RETURNING address");
        let rows =
            self.database.execute_returning(delete.bind(users.to_string().to_ascii_lowercase())).await?;
        if let AddressOrDomain::Address(user) = users {
            self.void_sign_in_codes(user).await?;
        }
        for row in &rows {
            self.void_sign_in_codes(&address(row, "address")?).await?;
        }
        Ok(rows.len() as u64)
    }

    /// Voids the codes that were mailed to this user, and have not started a session.
    pub(crate) async fn void_sign_in_codes(&self, user: &Address) -> Result<()> {
        let delete = sqlx::query("DELETE FROM portal_codes WHERE address_hash = $1 AND is_redeemed = 0");
        self.database.execute(delete.bind(address_hash(user))).await.map(drop)
    }

    /// Links an account and an address at their first sign-in. Returns `false` if either is linked otherwise.
    pub(crate) async fn link_portal_account(
        &self,
        account: &str,
        user: &Address,
        issuer: &str,
    ) -> Result<bool> {
        let insert = "INSERT INTO portal_accounts (account, address, issuer) VALUES ($1, $2, $3) \
                      ON CONFLICT DO NOTHING";
        self.database.execute(sqlx::query(insert).bind(account).bind(user.as_str()).bind(issuer)).await?;
        let query = sqlx::query("SELECT 1 FROM portal_accounts WHERE account = $1 AND address = $2");
        Ok(self.database.fetch_optional(query.bind(account).bind(user.as_str())).await?.is_some())
    }

    /// Lets other OpenID accounts sign in with these addresses. Returns the number of links that were removed.
    ///
    /// # Errors
    ///
    /// When the database can't be written.
    pub async fn unlink_portal_accounts(&self, users: &AddressOrDomain) -> Result<u64> {
        let delete = "DELETE FROM portal_accounts WHERE address = $1 \
                      OR substr(address, length(address) - length($1)) = '@' || $1";
        let count =
            self.database.execute(sqlx::query(delete).bind(users.to_string().to_ascii_lowercase())).await?;
        Box::pin(self.record_act(Act::UnlinkAccounts { users: users.to_string() })).await.map(|()| count)
    }
}
