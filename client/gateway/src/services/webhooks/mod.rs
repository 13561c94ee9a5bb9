//! Delivers events about mails to customers' webhook endpoints.
//!
//! # Specification
//!
//! An event goes to each endpoint separately: one that has acknowledged it does not get it again because another is
//! down. The task [`Call`](crate::model::MailAction::Call) of an event stays until each endpoint has it, or was
//! given up (`RETRY_DELAYS`).
//!
//! # Guarantees
//!
//! - Each endpoint gets each event at least once, and a retry has the same id
//!   (`an_event_is_retried_at_a_failing_endpoint`).
//! - Only its own answer 410 disables an endpoint (`a_failing_endpoint_stays_enabled`).
//! - A slow endpoint delays no other, and no other task: the worker waits for `FOREGROUND_TIMEOUT` at most, and of one
//!   endpoint's calls no more than `MAX_CONCURRENT_CALLS` are in progress (`a_slow_endpoint_delays_no_other`).

mod client;
pub(crate) mod signature;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::Context as _;
use fairpost::{Span, Timestamp};
use futures::future::join_all;
use reqwest::StatusCode;
use reqwest::header::{CONTENT_TYPE, RETRY_AFTER};
use tokio::time::timeout;

use crate::common::metrics;
use crate::config;
use crate::model::custody::{MailRows, Reader};
use crate::model::{EventTopic, Exchange, Mail, ReceivedEvent, ReceivedTopic, TaskOutcome};
use crate::services::ssrf_guard::proxy;
use crate::storage::encryption_at_rest::StorageCipher;
use crate::storage::store::Store;
use crate::storage::store::webhooks::{Endpoint, PendingDelivery, WebhookStore};
use client::{REQUEST_TIMEOUT, WebhookClient};

/// The delay after each attempt, in seconds: those of the Standard Webhooks specification, and then daily for a week,
/// so that an event outlasts a long weekend. It is abandoned after the last one, ten days after the first attempt.
const RETRY_DELAYS: [u64; 16] =
    [5, 300, 1800, 7200, 18_000, 36_000, 50_400, 72_000, DAY, DAY, DAY, DAY, DAY, DAY, DAY, DAY];
const DAY: u64 = 86_400;
const MAX_RETRY_AFTER_SECONDS: u64 = DAY;
/// How long the worker waits for responses. Slower ones are handled in the background.
const FOREGROUND_TIMEOUT: Duration = Duration::from_secs(1);
/// A call without a result after this long is retried, because its gateway has died.
const LEASE_DURATION: Span = Span::from_seconds(REQUEST_TIMEOUT.as_secs() + 10);
/// The limit on concurrent calls to one endpoint.
const MAX_CONCURRENT_CALLS: usize = 32;

/// Calls customers' endpoints. A clone is cheap.
#[derive(Clone)]
pub struct Webhooks {
    pub(crate) endpoints: WebhookStore,
    store: Store,
    client: WebhookClient,
    /// Whether only internal origins are called.
    pub(crate) is_demo: bool,
    cipher: StorageCipher,
    calls_in_flight: Arc<Mutex<HashMap<String, usize>>>,
}

impl Webhooks {
    /// Calls the endpoints in `store`.
    ///
    /// # Errors
    ///
    /// When [`config::Api::internal_webhooks`] is malformed.
    pub(crate) fn new(
        settings: Option<&config::Api>,
        store: &Store,
        cipher: &StorageCipher,
    ) -> anyhow::Result<Self> {
        let internal_origins = settings.map_or(&[][..], |settings| &settings.internal_webhooks);
        let (endpoints, client, cipher) =
            (WebhookStore::new(store), WebhookClient::new(internal_origins)?, cipher.clone());
        Ok(Self {
            endpoints,
            store: store.clone(),
            client,
            is_demo: false,
            cipher,
            calls_in_flight: Arc::default(),
        })
    }

    /// Fails for the settings for which [`Self::new`] does.
    pub(crate) fn check_settings(settings: &config::Api) -> anyhow::Result<()> {
        WebhookClient::new(&settings.internal_webhooks).map(drop)
    }

    /// Checks that this URL may be called. The error is a sentence for the user who supplied it.
    pub(crate) fn check_url(&self, url: &str) -> Result<(), String> {
        self.client.client_for(url).map(drop)
    }

    /// Delivers an event to all endpoints for which an attempt is due.
    pub(crate) async fn deliver_event(
        &self,
        mail: &Mail,
        topic: impl Into<EventTopic>,
        now: Timestamp,
    ) -> anyhow::Result<TaskOutcome> {
        let (topic, Some(sender)) = (topic.into(), mail.customer()) else { return Ok(TaskOutcome::Done) };
        let id = topic.event_id(&mail.id);
        let calls = self.endpoints.get_or_create_deliveries(&id, &topic.kind(), sender, now).await?;
        let Some(created_at) = calls.iter().map(|call| call.created).min() else {
            return Ok(TaskOutcome::Done);
        };
        let Some(event) = self.store.event(mail, &topic, created_at).await? else {
            self.endpoints.remove_deliveries(&id).await?;
            return Ok(TaskOutcome::Done);
        };
        self.make_calls(&id, calls, serde_json::to_string(&event)?.into(), now).await
    }

    /// Like `deliver_event`, to the endpoints of a mail's recipient.
    pub(crate) async fn deliver_received_event(
        &self,
        exchange: &Exchange,
        topic: ReceivedTopic,
        now: Timestamp,
    ) -> anyhow::Result<TaskOutcome> {
        let Some(mail) = self.store.received(exchange).await? else { return Ok(TaskOutcome::Done) };
        if !self
            .store
            .database()
            .custody(exchange)
            .await?
            .may_read(Reader::ReceivingKey, MailRows::ReceivedEntry)
        {
            return Ok(TaskOutcome::Done);
        }
        let id = topic.event_id(exchange);
        let calls = self.endpoints.get_or_create_deliveries(&id, &topic.kind(), &mail.recipient, now).await?;
        let Some(created_at) = calls.iter().map(|call| call.created).min() else {
            return Ok(TaskOutcome::Done);
        };
        let body = serde_json::to_string(&ReceivedEvent::new(&mail, topic, created_at))?;
        self.make_calls(&id, calls, body.into(), now).await
    }

    /// Makes those calls of the event `id` that are due.
    async fn make_calls(
        &self,
        id: &str,
        calls: Vec<PendingDelivery>,
        body: Arc<str>,
        now: Timestamp,
    ) -> anyhow::Result<TaskOutcome> {
        let mut attempts = Vec::new();
        for call in calls.into_iter().filter(|call| call.next_attempt_at.is_some_and(|due_at| due_at <= now))
        {
            let Some(permit) = CallPermit::try_acquire(&self.calls_in_flight, &call.webhook) else {
                // The longer the endpoint's backlog, the less often each waiting call tries to get a permit.
                let max_jitter_seconds = self.endpoints.count_pending(&call.webhook).await? / 4;
                let delay = Span::from_seconds(1 + rand::random_range(0..=max_jitter_seconds));
                self.endpoints.set_next_attempt(&call, Some(now.plus(delay))).await?;
                continue;
            };
            if self.endpoints.lease(&call, now.plus(LEASE_DURATION)).await? {
                let (webhooks, body) = (self.clone(), Arc::clone(&body));
                attempts.push(tokio::spawn(async move {
                    let _permit = permit;
                    if let Err(error) = webhooks.attempt_delivery(&call, &body, now).await {
                        tracing::error!(
                            error = format!("{error:#}"),
                            event = call.event,
                            "internal error during a webhook delivery"
                        );
                    }
                }));
            }
        }
        // Slower attempts continue in the background.
        let _ = timeout(FOREGROUND_TIMEOUT, join_all(attempts)).await;
        match self.endpoints.stored_deliveries(id).await?.iter().filter_map(|call| call.next_attempt_at).min()
        {
            Some(due_at) => Ok(TaskOutcome::Again(due_at)),
            None => {
                self.endpoints.remove_deliveries(id).await?;
                Ok(TaskOutcome::Done)
            }
        }
    }

    /// Sends a test event. Returns the reason if the endpoint did not accept it.
    pub(crate) async fn send_test_event(&self, endpoint: &Endpoint) -> anyhow::Result<Option<String>> {
        let (id, now) = (format!("evt_{}_test", crate::model::random_id()), fairpost::now().to_string());
        let body = serde_json::json!({"id": id, "type": "webhook.test", "timestamp": now, "data": {}});
        Ok(self.post(endpoint, &id, &body.to_string()).await?.err().map(|failure| failure.reason))
    }

    /// Whether no call is in progress.
    #[cfg(test)]
    pub(crate) fn is_idle(&self) -> bool {
        self.calls_in_flight.lock().unwrap_or_else(PoisonError::into_inner).is_empty()
    }

    /// Calls one endpoint, records the result, and schedules any retry.
    async fn attempt_delivery(
        &self,
        call: &PendingDelivery,
        body: &str,
        now: Timestamp,
    ) -> anyhow::Result<()> {
        let endpoint =
            self.endpoints.get(&call.webhook).await?.filter(|endpoint| endpoint.disabled_at.is_none());
        let Some(endpoint) = endpoint else { return Ok(self.endpoints.set_next_attempt(call, None).await?) };
        let result = self.post(&endpoint, &call.event, body).await?;
        metrics::webhook_called(result.is_ok());
        let Err(failure) = result else {
            self.endpoints.record_success(&endpoint).await?;
            return Ok(self.endpoints.set_next_attempt(call, None).await?);
        };
        let (webhook, event, reason) = (&endpoint.id, &call.event, &failure.reason);
        // Only the demo warns: a provider can't repair a customer's endpoint, but the demo's user is both.
        if self.is_demo {
            tracing::warn!(url = endpoint.url, event, reason, "a webhook call failed");
        } else {
            tracing::info!(webhook, event, reason, "a webhook call failed");
        }
        self.endpoints.record_failure(&endpoint.id, &failure.reason, now).await?;
        if failure.is_gone {
            tracing::info!(webhook = endpoint.id, reason = failure.reason, "a webhook endpoint was disabled");
            return Ok(self.endpoints.disable(&endpoint.id, now).await?);
        }
        let delay = RETRY_DELAYS.get(call.tries as usize).map(|delay| {
            // Jitter spreads the retries of calls that failed together.
            let delay = delay + rand::random_range(0..=delay / 10);
            Span::from_seconds(delay.max(failure.retry_after_seconds.min(MAX_RETRY_AFTER_SECONDS)))
        });
        Ok(self.endpoints.set_next_attempt(call, delay.map(|delay| now.plus(delay))).await?)
    }

    async fn post(
        &self,
        endpoint: &Endpoint,
        event_id: &str,
        body: &str,
    ) -> anyhow::Result<Result<(), Failure>> {
        let route = self.client.client_for(&endpoint.url);
        if self.is_demo && !route.as_ref().is_ok_and(|(_, url, _)| self.client.is_internal(url)) {
            return Ok(Err(Failure::new(
                "The demo calls only the host and port of its --webhook.".to_owned(),
            )));
        }
        let (client, url, is_allowed) = match route {
            Ok(route) => route,
            Err(reason) => return Ok(Err(Failure::new(reason))),
        };
        // Each attempt gets a new timestamp, since the receiver compares it with its own clock.
        let now = fairpost::now();
        let mut signatures = Vec::new();
        let seconds = now.seconds();
        let old_secret =
            endpoint.old_secret.iter().filter(|(_, until)| now < *until).map(|(secret, _)| secret);
        for secret in [&endpoint.secret].into_iter().chain(old_secret) {
            let secret = self.cipher.decrypt(secret).context("cannot decrypt the webhook's secret")?;
            let signature = signature::sign(std::str::from_utf8(&secret)?, event_id, seconds, body);
            signatures.push(signature.context("the webhook's secret can't be read")?);
        }
        let request = client
            .post(url)
            .header(CONTENT_TYPE, "application/json")
            .header("webhook-id", event_id)
            .header("webhook-timestamp", seconds)
            .header("webhook-signature", signatures.join(" "))
            .body(body.to_owned());
        let response = match timeout(REQUEST_TIMEOUT, proxy::send(request, is_allowed)).await {
            Ok(Ok(response)) => response,
            Ok(Err(error))
                if !error.downcast_ref::<reqwest::Error>().is_some_and(reqwest::Error::is_timeout) =>
            {
                return Ok(Err(Failure::new(error.root_cause().to_string())));
            }
            _ => {
                let reason =
                    format!("The webhook endpoint did not answer within {} s.", REQUEST_TIMEOUT.as_secs());
                return Ok(Err(Failure::new(reason)));
            }
        };
        let status = response.status();
        if status.is_success() {
            return Ok(Ok(()));
        }
        let retry_after =
            response.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
        let advice = if status.is_redirection() {
            ": redirects are not followed, so register the new URL"
        } else {
            ""
        };
        Ok(Err(Failure {
            is_gone: status == StatusCode::GONE,
            retry_after_seconds: retry_after.unwrap_or_default(),
            ..Failure::new(format!("The webhook endpoint answered {status}{advice}."))
        }))
    }
}

/// Why an endpoint did not accept an event.
struct Failure {
    reason: String,
    /// The endpoint answered 410 Gone, and so wants no more events.
    is_gone: bool,
    retry_after_seconds: u64,
}

impl Failure {
    fn new(reason: String) -> Self {
        Self { reason: reason.chars().take(300).collect(), is_gone: false, retry_after_seconds: 0 }
    }
}

/// A permit for one concurrent call to an endpoint.
struct CallPermit {
    calls_in_flight: Arc<Mutex<HashMap<String, usize>>>,
    webhook_id: String,
}

impl CallPermit {
    fn try_acquire(calls_in_flight: &Arc<Mutex<HashMap<String, usize>>>, webhook_id: &str) -> Option<Self> {
        let mut counts = calls_in_flight.lock().unwrap_or_else(PoisonError::into_inner);
        let count = counts.entry(webhook_id.to_owned()).or_default();
        if *count >= MAX_CONCURRENT_CALLS {
            return None;
        }
        *count += 1;
        Some(Self { calls_in_flight: Arc::clone(calls_in_flight), webhook_id: webhook_id.to_owned() })
    }
}

impl Drop for CallPermit {
    fn drop(&mut self) {
        let mut counts = self.calls_in_flight.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(count) = counts.get_mut(&self.webhook_id) {
            *count -= 1;
            if *count == 0 {
                counts.remove(&self.webhook_id);
            }
        }
    }
}
