//! API keys, by the hash of their secret.

use fairpost::Timestamp;
use sqlx::Row as _;
use sqlx::any::AnyRow;

use super::{Database, Result, address, decode_error, millis, time};
use crate::model::{AddressOrDomain, ApiKey, KeyPurpose};

impl Database {
    pub(crate) async fn add_api_key(&self, key: &ApiKey, hash: &str) -> Result<()> {
        let insert = "INSERT INTO api_keys (id, hash, owner, purpose, name, created, used) VALUES ($1, $2, $3, $4, $5, $6, 0)";
        let insert =
            sqlx::query(insert).bind(&key.id).bind(hash).bind(key.owner.to_string()).bind(key.purpose.name());
        self.execute(insert.bind(&key.name).bind(millis(key.created))).await.map(drop)
    }

    /// All API keys, the oldest first.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub async fn api_keys(&self) -> anyhow::Result<Vec<ApiKey>> {
        // Listing does not migrate, and before schema 23 the purpose is a prefix of the hash.
        let query = match self.schema_version().await? {
            ..23 => {
                "SELECT id, owner, name, created, used, \
                 CASE WHEN hash LIKE 'receive:%' THEN 'receive' ELSE 'send' END AS purpose \
                 FROM api_keys ORDER BY created, id"
            }
            _ => select!(api_keys, "ORDER BY created, id"),
        };
        Ok(self.fetch_all(sqlx::query(query)).await?.iter().map(from_row).collect::<Result<_>>()?)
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
        let query = sqlx::query(select!(api_keys, "WHERE hash = $1")).bind(hash);
        self.fetch_optional(query).await?.as_ref().map(from_row).transpose()
    }

    pub(crate) async fn record_api_key_use(&self, id: &str, now: Timestamp) -> Result<()> {
        let query = sqlx::query("UPDATE api_keys SET used = $2 WHERE id = $1").bind(id).bind(millis(now));
        self.execute(query).await.map(drop)
    }
}

fn from_row(row: &AnyRow) -> Result<ApiKey> {
    let (owner, last_used_millis): (String, i64) = (row.try_get("owner")?, row.try_get("used")?);
    let purpose: &str = row.try_get("purpose")?;
    let purpose = [KeyPurpose::Send, KeyPurpose::Receive].into_iter().find(|known| known.name() == purpose);
    Ok(ApiKey {
        id: row.try_get("id")?,
        owner: if owner.contains('@') {
            AddressOrDomain::Address(address(row, "owner")?)
        } else {
            AddressOrDomain::Domain(owner)
        },
        purpose: purpose.ok_or_else(|| decode_error("purpose"))?,
        name: row.try_get("name")?,
        created: time(row.try_get("created")?),
        used: (last_used_millis > 0).then(|| time(last_used_millis)),
    })
}
