//! Requests that came with an `Idempotency-Key`, and their responses.

use fairpost::{Span, Timestamp};
use sqlx::AssertSqlSafe;
use sqlx::Row as _;

use super::columns::MAIL_COLUMNS;
use super::{Result, Store, millis, placeholders, time};
use crate::model::Mail;

const REQUEST_RETENTION: Span = Span::from_seconds(86_400);
/// A request's mails may have been dated by another gateway's clock.
const MAX_CLOCK_SKEW_MILLIS: i64 = 3_600_000;

/// An earlier request with the same key.
pub(crate) struct StoredRequest {
    pub(crate) digest: String,
    pub(crate) created: Timestamp,
    /// When the lease of the gateway that processes it expires.
    pub(crate) lease_expires_at: Timestamp,
    pub(crate) response: Option<Vec<u8>>,
}

impl Store {
    pub(crate) async fn remove_old_requests(&self, now: Timestamp) -> Result<()> {
        let cutoff = millis(now) - millis(Timestamp::EPOCH.plus(REQUEST_RETENTION));
        self.remove_in_batches("api_requests", "name", "created < $1", cutoff).await
    }

    /// Adds an API request under its idempotency key. Returns `false` if one with this key exists.
    pub(crate) async fn add_request(
        &self,
        request_key: &str,
        digest: &str,
        now: Timestamp,
        lease_expires_at: Timestamp,
    ) -> Result<bool> {
        let query = "INSERT INTO api_requests (name, request, created, lease) VALUES ($1, $2, $3, $4) ON CONFLICT DO NOTHING";
        let query = sqlx::query(query)
            .bind(request_key)
            .bind(digest)
            .bind(millis(now))
            .bind(millis(lease_expires_at));
        Ok(self.database.execute(query).await? > 0)
    }

    pub(crate) async fn idempotent_request(&self, request_key: &str) -> Result<Option<StoredRequest>> {
        let query = sqlx::query(select!(api_requests, "WHERE name = $1")).bind(request_key);
        let Some(row) = self.database.fetch_optional(query).await? else { return Ok(None) };
        let response: Option<Vec<u8>> = row.try_get("answer")?;
        Ok(Some(StoredRequest {
            digest: row.try_get("request")?,
            created: time(row.try_get("created")?),
            lease_expires_at: time(row.try_get("lease")?),
            response: response.map(|response| self.decrypt(&response)).transpose()?,
        }))
    }

    /// Replaces an unanswered request's lease if it is unchanged. Returns `false` if another gateway has taken it.
    pub(crate) async fn lease_request(
        &self,
        request_key: &str,
        expected_expiry: Timestamp,
        lease_expires_at: Timestamp,
    ) -> Result<bool> {
        let query = "UPDATE api_requests SET lease = $3 WHERE name = $1 AND lease = $2 AND answer IS NULL";
        let query =
            sqlx::query(query).bind(request_key).bind(millis(expected_expiry)).bind(millis(lease_expires_at));
        Ok(self.database.execute(query).await? > 0)
    }

    /// The domain's mails that have one of these Message-IDs, and are not older than a request that `arrived_at`.
    pub(crate) async fn mails_of_request(
        &self,
        domain: &str,
        arrived_at: Timestamp,
        message_ids: &[String],
    ) -> Result<Vec<Mail>> {
        let count = message_ids.len();
        let query = format!(
            "SELECT {MAIL_COLUMNS} FROM mails WHERE message_id IN ({}) AND domain = ${} AND created >= ${}",
            placeholders(count),
            count + 1,
            count + 2
        );
        let query = message_ids
            .iter()
            .fold(sqlx::query(AssertSqlSafe(query.as_str())), |query, id| query.bind(id.as_str()));
        self.fetch_mails(query.bind(domain).bind(millis(arrived_at) - MAX_CLOCK_SKEW_MILLIS)).await
    }

    /// Stores the response, encrypted: it may hold a subject or a webhook's secret.
    pub(crate) async fn store_response(&self, request_key: &str, response: &[u8]) -> Result<()> {
        let query = sqlx::query("UPDATE api_requests SET answer = $2 WHERE name = $1").bind(request_key);
        self.database.execute(query.bind(self.encrypt(response)?)).await.map(drop)
    }

    /// Frees the key of an unanswered request, unless another attempt has taken over its lease.
    pub(crate) async fn remove_request(&self, request_key: &str, lease_expires_at: Timestamp) -> Result<()> {
        let query = sqlx::query("DELETE FROM api_requests WHERE name = $1 AND lease = $2 AND answer IS NULL");
        self.database.execute(query.bind(request_key).bind(millis(lease_expires_at))).await.map(drop)
    }
}
