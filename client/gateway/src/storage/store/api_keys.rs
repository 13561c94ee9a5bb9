//! API keys, by the hash of their secret.

use fairpost::Timestamp;
use sqlx::Row as _;
use sqlx::any::AnyRow;

use super::{Database, Result, address, millis, time};
use crate::model::{AddressOrDomain, ApiKey, KeyPurpose};

/// Precedes the stored hash of a key for receiving. Gateways before 0.9.0 then don't find it, whereas they would ignore
/// a column, and let the key send.
const RECEIVING_PREFIX: &str = "receive:";

/// The SQL condition for the rows of `api_keys` with this purpose.
pub(super) fn has_purpose_sql(purpose: KeyPurpose) -> String {
    let negation = if purpose == KeyPurpose::Send { "NOT " } else { "" };
    format!("hash {negation}LIKE '{RECEIVING_PREFIX}%'")
}

impl Database {
    pub(crate) async fn add_api_key(&self, key: &ApiKey, hash: &str) -> Result<()> {
        let query =
            "INSERT INTO api_keys (id, hash, owner, name, created, used) VALUES ($1, $2, $3, $4, $5, 0)";
        let prefix = if key.purpose == KeyPurpose::Receive { RECEIVING_PREFIX } else { "" };
        let query =
            sqlx::query(query).bind(&key.id).bind(format!("{prefix}{hash}")).bind(key.owner.to_string());
        self.execute(query.bind(&key.name).bind(millis(key.created))).await.map(drop)
    }

    /// All API keys, the oldest first.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub async fn api_keys(&self) -> Result<Vec<ApiKey>> {
        self.fetch_all(sqlx::query(select!(api_keys, "ORDER BY created, id")))
            .await?
            .iter()
            .map(from_row)
            .collect()
    }

    /// Removes the API key with this id. Returns `false` if there is none.
    ///
    /// # Errors
    ///
    /// When the database can't be written.
    pub async fn remove_api_key(&self, id: &str) -> Result<bool> {
        Ok(self.execute(sqlx::query("DELETE FROM api_keys WHERE id = $1").bind(id)).await? > 0)
    }

    pub(crate) async fn api_key(&self, hash: &str) -> Result<Option<ApiKey>> {
        let query = sqlx::query(select!(api_keys, "WHERE hash IN ($1, $2)"));
        let query = query.bind(hash).bind(format!("{RECEIVING_PREFIX}{hash}"));
        self.fetch_optional(query).await?.as_ref().map(from_row).transpose()
    }

    pub(crate) async fn record_api_key_use(&self, id: &str, now: Timestamp) -> Result<()> {
        let query = sqlx::query("UPDATE api_keys SET used = $2 WHERE id = $1").bind(id).bind(millis(now));
        self.execute(query).await.map(drop)
    }
}

fn from_row(row: &AnyRow) -> Result<ApiKey> {
    let (owner, last_used_millis): (String, i64) = (row.try_get("owner")?, row.try_get("used")?);
    Ok(ApiKey {
        id: row.try_get("id")?,
        owner: if owner.contains('@') {
            AddressOrDomain::Address(address(row, "owner")?)
        } else {
            AddressOrDomain::Domain(owner)
        },
        purpose: match row.try_get::<&str, _>("hash")?.starts_with(RECEIVING_PREFIX) {
            true => KeyPurpose::Receive,
            false => KeyPurpose::Send,
        },
        name: row.try_get("name")?,
        created: time(row.try_get("created")?),
        used: (last_used_millis > 0).then(|| time(last_used_millis)),
    })
}
