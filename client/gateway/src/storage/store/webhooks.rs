//! Customers' webhook endpoints, and the events that are pending for each.

use fairpost::{Address, Timestamp};
use sqlx::AssertSqlSafe;
use sqlx::Row as _;
use sqlx::any::AnyRow;

use super::{Database, Store, millis, read_count, time};
use crate::model::{AddressOrDomain, KeyPurpose, domain};

/// The `due` of a delivery that gets no further attempt.
const NEVER: i64 = i64::MAX;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Endpoint {
    pub(crate) id: String,
    pub(crate) url: String,
    /// The event types that it subscribes to; empty for all about sent mails.
    pub(crate) events: Vec<String>,
    /// Its secret, encrypted.
    pub(crate) secret: Vec<u8>,
    /// The previous secret, encrypted, and until when events are also signed with it.
    pub(crate) old_secret: Option<(Vec<u8>, Timestamp)>,
    pub(crate) created: Timestamp,
    /// Since when every delivery has failed.
    pub(crate) failing_since: Option<Timestamp>,
    /// Why the last delivery failed.
    pub(crate) failure: String,
    pub(crate) disabled_at: Option<Timestamp>,
}

/// The delivery of one event to one endpoint, also known as a *call*.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PendingDelivery {
    pub(crate) event: String,
    pub(crate) webhook: String,
    /// When the event was recorded.
    pub(crate) created: Timestamp,
    /// The time of the next attempt; `None` if there will be none.
    pub(crate) next_attempt_at: Option<Timestamp>,
    /// The number of attempts so far.
    pub(crate) tries: u32,
}

impl Endpoint {
    pub(crate) fn purpose(&self) -> KeyPurpose {
        KeyPurpose::of_events(&self.events)
    }

    fn from_row(row: &AnyRow) -> sqlx::Result<Self> {
        let optional = |column| row.try_get(column).map(|millis: i64| (millis > 0).then(|| time(millis)));
        let events: String = row.try_get("events")?;
        Ok(Self {
            id: row.try_get("id")?,
            url: row.try_get("url")?,
            events: events.split_whitespace().map(str::to_owned).collect(),
            secret: row.try_get("secret")?,
            old_secret: row.try_get::<Option<Vec<u8>>, _>("old_secret")?.zip(optional("old_secret_until")?),
            created: time(row.try_get("created")?),
            failing_since: optional("failing")?,
            failure: row.try_get("failure")?,
            disabled_at: optional("disabled")?,
        })
    }
}

impl PendingDelivery {
    fn from_row(row: &AnyRow) -> sqlx::Result<Self> {
        let (due, tries): (i64, i64) = (row.try_get("due")?, row.try_get("tries")?);
        Ok(Self {
            event: row.try_get("event")?,
            webhook: row.try_get("webhook")?,
            created: time(row.try_get("created")?),
            next_attempt_at: (due != NEVER).then(|| time(due)),
            tries: u32::try_from(tries).unwrap_or(u32::MAX),
        })
    }
}

/// The endpoints and calls in the database.
#[derive(Clone)]
pub(crate) struct WebhookStore {
    database: Database,
}

impl WebhookStore {
    pub(crate) fn new(store: &Store) -> Self {
        Self { database: store.database.clone() }
    }

    /// Adds an endpoint. Returns `false` if its owner already has `max_endpoints`.
    pub(crate) async fn add(
        &self,
        owner: &AddressOrDomain,
        endpoint: &Endpoint,
        max_endpoints: i64,
    ) -> sqlx::Result<bool> {
        let query = "INSERT INTO api_webhooks (id, owner, url, events, secret, created, failing, failure, disabled) \
                     SELECT $1, $2, $3, $4, $5, $6, 0, '', 0 WHERE (SELECT COUNT(*) FROM api_webhooks WHERE owner = $2) < $7";
        let query = sqlx::query(query).bind(&endpoint.id).bind(owner.to_string()).bind(&endpoint.url);
        let query =
            query.bind(endpoint.events.join(" ")).bind(&endpoint.secret).bind(millis(endpoint.created));
        Ok(self.database.execute(query.bind(max_endpoints)).await? > 0)
    }

    /// An owner's endpoints, the oldest first.
    pub(crate) async fn list(&self, owner: &AddressOrDomain) -> sqlx::Result<Vec<Endpoint>> {
        let query = select!(api_webhooks, "WHERE owner = $1 ORDER BY created, id");
        let rows = self.database.fetch_all(sqlx::query(query).bind(owner.to_string())).await?;
        rows.iter().map(Endpoint::from_row).collect()
    }

    /// The endpoint with this id.
    pub(crate) async fn get(&self, id: &str) -> sqlx::Result<Option<Endpoint>> {
        let row = sqlx::query(select!(api_webhooks, "WHERE id = $1")).bind(id);
        self.database.fetch_optional(row).await?.as_ref().map(Endpoint::from_row).transpose()
    }

    /// Removes an endpoint, and cancels its pending deliveries.
    pub(crate) async fn remove(&self, owner: &AddressOrDomain, id: &str) -> sqlx::Result<bool> {
        let delete = sqlx::query("DELETE FROM api_webhooks WHERE id = $1 AND owner = $2").bind(id);
        let is_removed = self.database.execute(delete.bind(owner.to_string())).await? > 0;
        if is_removed {
            self.cancel_deliveries(id).await?;
        }
        Ok(is_removed)
    }

    /// Rotates an endpoint's secret. Events are also signed with the old one until `until`.
    pub(crate) async fn rotate_secret(&self, id: &str, secret: &[u8], until: Timestamp) -> sqlx::Result<()> {
        let query =
            "UPDATE api_webhooks SET old_secret = secret, old_secret_until = $3, secret = $2 WHERE id = $1";
        self.database.execute(sqlx::query(query).bind(id).bind(secret).bind(millis(until))).await.map(drop)
    }

    /// Schedules an immediate delivery of an event to one endpoint, and resets its retries.
    pub(crate) async fn schedule(
        &self,
        event: &str,
        endpoint: &Endpoint,
        created: Timestamp,
    ) -> sqlx::Result<()> {
        let query = "INSERT INTO api_calls (event, webhook, created, due, tries) VALUES ($1, $2, $3, $4, 0) \
                     ON CONFLICT (event, webhook) DO UPDATE SET due = $4, tries = 0";
        let query = sqlx::query(query).bind(event).bind(&endpoint.id).bind(millis(created));
        self.database.execute(query.bind(millis(fairpost::now()))).await.map(drop)
    }

    /// Re-enables an endpoint, and clears its failure.
    pub(crate) async fn enable(&self, owner: &AddressOrDomain, id: &str) -> sqlx::Result<bool> {
        let query =
            "UPDATE api_webhooks SET failing = 0, failure = '', disabled = 0 WHERE id = $1 AND owner = $2";
        let enabled = self.database.execute(sqlx::query(query).bind(id).bind(owner.to_string())).await?;
        Ok(enabled > 0)
    }

    /// All deliveries of this event. The first call creates them: one for each enabled endpoint that subscribes to it.
    /// `customer` is the sender of the mail that the event is about, or the recipient of a received one.
    pub(crate) async fn get_or_create_deliveries(
        &self,
        event: &str,
        event_kind: &str,
        customer: &Address,
        now: Timestamp,
    ) -> sqlx::Result<Vec<PendingDelivery>> {
        let existing = self.stored_deliveries(event).await?;
        if !existing.is_empty() {
            return Ok(existing);
        }
        // An owner without an API key for this purpose no longer uses the API for it, and gets no events.
        let purpose = KeyPurpose::of_events(&[event_kind.to_owned()]);
        let query = format!(
            "SELECT {} FROM api_webhooks WHERE lower(owner) IN ($1, $2) AND disabled = 0 \
             AND EXISTS (SELECT 1 FROM api_keys WHERE api_keys.owner = api_webhooks.owner AND purpose = $3)",
            columns!(api_webhooks)
        );
        let query = sqlx::query(AssertSqlSafe(query.as_str()))
            .bind(customer.as_str().to_ascii_lowercase())
            .bind(domain(customer))
            .bind(purpose.name());
        let rows = self.database.fetch_all(query).await?;
        let endpoints = rows.iter().map(Endpoint::from_row).collect::<sqlx::Result<Vec<_>>>()?;
        let is_subscribed = |endpoint: &Endpoint| {
            endpoint.purpose() == purpose
                && (endpoint.events.is_empty()
                    || endpoint.events.iter().any(|event_type| event_type == event_kind))
        };
        let subscribers: Vec<Endpoint> = endpoints.into_iter().filter(is_subscribed).collect();
        if subscribers.is_empty() {
            return Ok(Vec::new());
        }
        let event_id = event.to_owned();
        let change = self.database.transact(move |connection| {
            Box::pin(async move {
                let query = "INSERT INTO api_calls (event, webhook, created, due, tries) VALUES ($1, $2, $3, $3, 0) \
                             ON CONFLICT DO NOTHING";
                for endpoint in subscribers {
                    let query = sqlx::query(query).bind(&event_id).bind(endpoint.id).bind(millis(now));
                    query.execute(&mut *connection).await?;
                }
                Ok(())
            })
        });
        change.await?;
        self.stored_deliveries(event).await
    }

    pub(crate) async fn stored_deliveries(&self, event: &str) -> sqlx::Result<Vec<PendingDelivery>> {
        let rows = sqlx::query(select!(api_calls, "WHERE event = $1")).bind(event);
        self.database.fetch_all(rows).await?.iter().map(PendingDelivery::from_row).collect()
    }

    /// Leases this delivery until `until`. Returns `false` if another worker has already leased it.
    pub(crate) async fn lease(&self, delivery: &PendingDelivery, until: Timestamp) -> sqlx::Result<bool> {
        let query =
            "UPDATE api_calls SET due = $4, tries = tries + 1 WHERE event = $1 AND webhook = $2 AND due = $3";
        let query = sqlx::query(query)
            .bind(&delivery.event)
            .bind(&delivery.webhook)
            .bind(delivery.next_attempt_at.map_or(NEVER, millis));
        Ok(self.database.execute(query.bind(millis(until))).await? > 0)
    }

    /// Sets the time of a delivery's next attempt; `None` for never.
    pub(crate) async fn set_next_attempt(
        &self,
        delivery: &PendingDelivery,
        next_attempt_at: Option<Timestamp>,
    ) -> sqlx::Result<()> {
        let query = sqlx::query("UPDATE api_calls SET due = $3 WHERE event = $1 AND webhook = $2")
            .bind(&delivery.event);
        self.database
            .execute(query.bind(&delivery.webhook).bind(next_attempt_at.map_or(NEVER, millis)))
            .await?;
        Ok(())
    }

    /// Removes the deliveries of an event, once each has succeeded or been abandoned.
    pub(crate) async fn remove_deliveries(&self, event: &str) -> sqlx::Result<()> {
        self.database.execute(sqlx::query("DELETE FROM api_calls WHERE event = $1").bind(event)).await?;
        Ok(())
    }

    /// How many deliveries are pending for this endpoint.
    pub(crate) async fn count_pending(&self, webhook: &str) -> sqlx::Result<u64> {
        let query = sqlx::query("SELECT COUNT(*) AS number FROM api_calls WHERE webhook = $1 AND due < $2")
            .bind(webhook);
        read_count(&self.database.fetch_all(query.bind(NEVER)).await?)
    }

    /// Clears an endpoint's failure after a successful delivery.
    pub(crate) async fn record_success(&self, endpoint: &Endpoint) -> sqlx::Result<()> {
        // Mostly there is nothing to write.
        if endpoint.failing_since.is_some() {
            let query = "UPDATE api_webhooks SET failing = 0, failure = '' WHERE id = $1";
            self.database.execute(sqlx::query(query).bind(&endpoint.id)).await?;
        }
        Ok(())
    }

    /// Records why a delivery failed, and since when the endpoint has been failing.
    pub(crate) async fn record_failure(&self, id: &str, failure: &str, now: Timestamp) -> sqlx::Result<()> {
        let query = "UPDATE api_webhooks SET failure = $2, failing = CASE WHEN failing = 0 THEN $3 ELSE failing END WHERE id = $1";
        self.database.execute(sqlx::query(query).bind(id).bind(failure).bind(millis(now))).await?;
        Ok(())
    }

    /// Disables an endpoint, and cancels its pending deliveries.
    pub(crate) async fn disable(&self, id: &str, now: Timestamp) -> sqlx::Result<()> {
        let query = sqlx::query("UPDATE api_webhooks SET disabled = $2 WHERE id = $1").bind(id);
        self.database.execute(query.bind(millis(now))).await?;
        self.cancel_deliveries(id).await
    }

    async fn cancel_deliveries(&self, webhook: &str) -> sqlx::Result<()> {
        let query = sqlx::query("UPDATE api_calls SET due = $2 WHERE webhook = $1").bind(webhook);
        self.database.execute(query.bind(NEVER)).await?;
        Ok(())
    }
}

/// An endpoint as the provider sees it.
#[derive(Clone, Debug, serde::Serialize)]
pub struct Webhook {
    pub id: String,
    /// An address or a domain.
    pub owner: String,
    pub url: String,
    pub created: String,
    pub disabled: bool,
}

impl Database {
    /// All customers' endpoints, the oldest first.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub async fn webhooks(&self) -> sqlx::Result<Vec<Webhook>> {
        let query =
            sqlx::query("SELECT id, owner, url, created, disabled FROM api_webhooks ORDER BY created, id");
        let read = |row: &AnyRow| {
            Ok(Webhook {
                id: row.try_get("id")?,
                owner: row.try_get("owner")?,
                url: row.try_get("url")?,
                created: time(row.try_get("created")?).to_string(),
                disabled: row.try_get::<i64, _>("disabled")? > 0,
            })
        };
        self.fetch_all(query).await?.iter().map(read).collect()
    }

    /// Removes anybody's endpoint, and cancels its pending deliveries. Returns `false` if there is none.
    ///
    /// # Errors
    ///
    /// When the database can't be written.
    pub async fn remove_webhook(&self, id: &str) -> sqlx::Result<bool> {
        let removed = self.execute(sqlx::query("DELETE FROM api_webhooks WHERE id = $1").bind(id)).await?;
        WebhookStore { database: self.clone() }.cancel_deliveries(id).await?;
        Ok(removed > 0)
    }
}
