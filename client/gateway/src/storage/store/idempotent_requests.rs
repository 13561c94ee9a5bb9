//! Requests that came with an `Idempotency-Key`, and their responses.

use fairpost::{Span, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sqlx::AssertSqlSafe;
use sqlx::Row as _;

use super::columns::MAIL_COLUMNS;
use super::{BATCH_SIZE, Result, Store, millis, placeholders, time};
use crate::model::{Mail, MailId, MailObject};

pub(super) const REQUEST_RETENTION: Span = Span::from_seconds(86_400);
/// A request's mails may have been dated by another gateway's clock.
const MAX_CLOCK_SKEW_MILLIS: i64 = 3_600_000;

/// An earlier request with the same key.
pub(crate) struct StoredRequest {
    pub(crate) digest: String,
    pub(crate) created: Timestamp,
    /// When the lease of the gateway that processes it expires.
    pub(crate) lease_expires_at: Timestamp,
    pub(crate) response: Option<StoredResponse>,
}

impl StoredRequest {
    /// Whether its digest and its response were deleted with its sender.
    pub(crate) fn is_cleared(&self) -> bool {
        self.digest.is_empty()
    }
}

/// A successful response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredResponse {
    pub(crate) status: u16,
    pub(crate) location: Option<String>,
    /// JSON, which may be a mail, or have a list of them.
    pub(crate) body: String,
}

impl StoredResponse {
    pub(crate) fn mail_ids(&self) -> Vec<MailId> {
        let body: Value = serde_json::from_str(&self.body).unwrap_or_default();
        let objects = body.get("mails").and_then(Value::as_array).into_iter().flatten().chain([&body]);
        let mails = objects.filter(|object| object.get("exchange").is_some());
        mails.filter_map(|mail| mail.get("id")?.as_str().map(MailId::new)).collect()
    }

    /// Replaces what the body says about this mail by its current state.
    fn replace_mail(&mut self, mail: &Mail) -> serde_json::Result<()> {
        let mut body: Value = serde_json::from_str(&self.body)?;
        let objects = match body.get_mut("mails").and_then(Value::as_array_mut) {
            Some(batch) => batch.as_mut_slice(),
            None => std::slice::from_mut(&mut body),
        };
        for object in
            objects.iter_mut().filter(|object| object.get("id").is_some_and(|id| *id == mail.id.as_str()))
        {
            *object = serde_json::to_value(MailObject::new(mail))?;
        }
        self.body = body.to_string();
        Ok(())
    }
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
            response: response.map(|response| self.decrypt_json(&response)).transpose()?,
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
    pub(crate) async fn store_response(&self, request_key: &str, response: &StoredResponse) -> Result<()> {
        let query = sqlx::query("UPDATE api_requests SET answer = $2 WHERE name = $1").bind(request_key);
        self.database.execute(query.bind(self.encrypt_json(response)?)).await.map(drop)
    }

    /// Takes the content of erased mails out of the responses that are stored for a domain's keys. A response about a
    /// mail whose sender has been removed is cleared, and its key stays used.
    pub(crate) async fn redact_responses(&self, domain: &str) -> anyhow::Result<()> {
        // A name begins with its key's owner and a space.
        let query = "SELECT name, answer FROM api_requests WHERE name > $1 AND answer IS NOT NULL \
                     AND lower(name) LIKE '%' || $2 || ' %' ORDER BY name LIMIT $3";
        let mut cursor = String::new();
        loop {
            let query = sqlx::query(query).bind(&cursor).bind(domain.to_ascii_lowercase()).bind(BATCH_SIZE);
            let rows = self.database.fetch_with_scan_timeout(query).await?;
            let Some(last) = rows.last() else { return Ok(()) };
            cursor = last.try_get("name")?;
            for row in &rows {
                // A response that no key decrypts discloses nothing.
                if let Ok(response) = self.decrypt_json(&row.try_get::<Vec<u8>, _>("answer")?) {
                    self.redact_response(row.try_get("name")?, response).await?;
                }
            }
        }
    }

    async fn redact_response(&self, request_key: &str, mut response: StoredResponse) -> anyhow::Result<()> {
        let ids = response.mail_ids();
        let mails = self.mails_by_id(&Vec::from_iter(&ids)).await?;
        if ids.iter().any(|id| mails.iter().all(|mail| mail.id != *id)) {
            // Without its digest the key stays used, so a retry is refused instead of sending the letter again.
            let clear = sqlx::query("UPDATE api_requests SET answer = NULL, request = '' WHERE name = $1");
            self.database.execute(clear.bind(request_key)).await?;
        } else if mails.iter().any(|mail| mail.is_archived) {
            mails.iter().filter(|mail| mail.is_archived).try_for_each(|mail| response.replace_mail(mail))?;
            self.store_response(request_key, &response).await?;
        }
        Ok(())
    }

    /// Frees the key of an unanswered request, unless another attempt has taken over its lease.
    pub(crate) async fn remove_request(&self, request_key: &str, lease_expires_at: Timestamp) -> Result<()> {
        let query = sqlx::query("DELETE FROM api_requests WHERE name = $1 AND lease = $2 AND answer IS NULL");
        self.database.execute(query.bind(request_key).bind(millis(lease_expires_at))).await.map(drop)
    }
}
