//! Delivers events about mails to customers' webhook endpoints.
//!
//! # Specification
//!
//! An event goes to each endpoint separately: one that has acknowledged it does not get it again because another is
//! down. The task [`Call`](crate::model::Task::Call) of an event stays until each endpoint has it, or was
//! given up (`PAUSES`).
//!
//! # Guarantees
//!
//! - Each endpoint gets each event at least once, and a retry has the same id (`an_endpoint_that_fails_gets_it_again`).
//! - A slow endpoint delays no other, and no other task: the worker waits for `MOMENT` at most, and of one endpoint's
//!   calls no more than `ABREAST` are in progress (`a_slow_endpoint_delays_no_other`).

mod client;
pub(crate) mod signature;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::Context as _;
use fairpost::{Span, Timestamp};
use futures::future::join_all;
use rand::Rng as _;
use reqwest::StatusCode;
use reqwest::header::{CONTENT_TYPE, RETRY_AFTER};
use tokio::time::timeout;

use crate::common::metrics;
use crate::config;
use crate::model::{EventTopic, Mail, TaskOutcome};
use crate::services::ssrf_guard::proxy;
use crate::storage::encryption_at_rest::StorageCipher;
use crate::storage::store::Store;
use crate::storage::store::webhooks::{Endpoint, PendingDelivery, WebhookStore};
use client::{PATIENCE, WebhookClient};

/// The delay after each attempt, in seconds, as in the Standard Webhooks specification. The event is abandoned after
/// the last one, three days after the first attempt.
const PAUSES: [u64; 9] = [5, 300, 1800, 7200, 18_000, 36_000, 50_400, 72_000, 86_400];
/// An endpoint that has been failing for this long is disabled.
const LONGEST_FAILURE: Span = Span::from_seconds(3 * 86_400);
/// The longest pause that an endpoint can ask for.
const LONGEST_PAUSE: u64 = 86_400;
/// How long the worker waits for responses. Slower ones are handled in the background.
const MOMENT: Duration = Duration::from_secs(1);
/// A call without a result after this long is retried, because its gateway has died.
const LEASE: Span = Span::from_seconds(PATIENCE.as_secs() + 10);
/// The limit on concurrent calls to one endpoint.
const ABREAST: usize = 32;

/// Calls customers' endpoints. A clone is cheap.
#[derive(Clone)]
pub struct Webhooks {
    pub(crate) endpoints: WebhookStore,
    store: Store,
    caller: WebhookClient,
    /// Whether only internal origins are called.
    pub(crate) is_demo: bool,
    vault: StorageCipher,
    under_way: Arc<Mutex<HashMap<String, usize>>>,
}

impl Webhooks {
    /// Calls the endpoints in `store`.
    ///
    /// # Errors
    ///
    /// When [`config::Api::internal_webhooks`] is malformed.
    pub fn new(settings: Option<&config::Api>, store: &Store, vault: &StorageCipher) -> anyhow::Result<Self> {
        let internal = settings.map_or(&[][..], |settings| &settings.internal_webhooks);
        let (endpoints, caller, vault) =
            (WebhookStore::new(store), WebhookClient::new(internal)?, vault.clone());
        Ok(Self { endpoints, store: store.clone(), caller, is_demo: false, vault, under_way: Arc::default() })
    }

    /// Checks that this URL may be called. The error is a sentence for the user who supplied it.
    pub(crate) fn check_url(&self, url: &str) -> Result<(), String> {
        self.caller.client(url).map(drop)
    }

    /// Delivers an event to all endpoints for which an attempt is due.
    pub(crate) async fn tell(
        &self,
        mail: &Mail,
        topic: impl Into<EventTopic>,
        now: Timestamp,
    ) -> anyhow::Result<TaskOutcome> {
        let (topic, Some(sender)) = (topic.into(), mail.customer()) else { return Ok(TaskOutcome::Done) };
        let id = topic.event_id(&mail.id);
        let calls = self.endpoints.calls(&id, &topic.kind(), sender, now).await?;
        let Some(created) = calls.iter().map(|call| call.created).min() else { return Ok(TaskOutcome::Done) };
        let Some(event) = self.store.event(mail, &topic, created).await? else {
            self.endpoints.forget(&id).await?;
            return Ok(TaskOutcome::Done);
        };
        let body: Arc<str> = serde_json::to_string(&event)?.into();
        let mut tries = Vec::new();
        for call in calls.into_iter().filter(|call| call.due.is_some_and(|due| due <= now)) {
            let Some(place) = Place::take(&self.under_way, &call.webhook) else {
                // The longer the queue, the rarer each one in it asks.
                let queue = self.endpoints.waiting(&call.webhook).await? / 4;
                let pause = Span::from_seconds(1 + rand::thread_rng().gen_range(0..=queue));
                self.endpoints.set_due(&call, Some(now.plus(pause))).await?;
                continue;
            };
            if self.endpoints.lease(&call, now.plus(LEASE)).await? {
                let (webhooks, body) = (self.clone(), Arc::clone(&body));
                tries.push(tokio::spawn(async move {
                    let _place = place;
                    if let Err(error) = webhooks.attempt(&call, &body, now).await {
                        tracing::error!(
                            error = format!("{error:#}"),
                            event = call.event,
                            "internal error during a webhook delivery"
                        );
                    }
                }));
            }
        }
        // Those that take longer go on by themselves.
        let _ = timeout(MOMENT, join_all(tries)).await;
        match self.endpoints.known_calls(&id).await?.iter().filter_map(|call| call.due).min() {
            Some(due) => Ok(TaskOutcome::Again(due)),
            None => {
                self.endpoints.forget(&id).await?;
                Ok(TaskOutcome::Done)
            }
        }
    }

    /// Sends a test event. Returns the reason if the endpoint did not accept it.
    pub(crate) async fn test(&self, endpoint: &Endpoint) -> anyhow::Result<Option<String>> {
        let (id, now) = (format!("evt_{}_test", crate::model::random_id()), fairpost::now().to_string());
        let body = serde_json::json!({"id": id, "type": "webhook.test", "timestamp": now, "data": {}});
        Ok(self.post(endpoint, &id, &body.to_string()).await?.err().map(|failure| failure.reason))
    }

    /// Whether no call is in progress.
    #[cfg(test)]
    pub(crate) fn is_idle(&self) -> bool {
        self.under_way.lock().unwrap_or_else(PoisonError::into_inner).is_empty()
    }

    /// Tries one endpoint, and notes what came of it.
    async fn attempt(&self, call: &PendingDelivery, body: &str, now: Timestamp) -> anyhow::Result<()> {
        let endpoint =
            self.endpoints.get(&call.webhook).await?.filter(|endpoint| endpoint.disabled.is_none());
        let Some(endpoint) = endpoint else { return Ok(self.endpoints.set_due(call, None).await?) };
        let posted = self.post(&endpoint, &call.event, body).await?;
        metrics::webhook_called(posted.is_ok());
        let Err(failure) = posted else {
            self.endpoints.note_success(&endpoint).await?;
            return Ok(self.endpoints.set_due(call, None).await?);
        };
        let (webhook, event, reason) = (&endpoint.id, &call.event, &failure.reason);
        // A provider can't repair a customer's endpoint, but in the demo they are the same person.
        if self.is_demo {
            tracing::warn!(url = endpoint.url, event, reason, "a webhook call failed");
        } else {
            tracing::info!(webhook, event, reason, "a webhook call failed");
        }
        self.endpoints.note_failure(&endpoint.id, &failure.reason, now).await?;
        let since = endpoint.failing.unwrap_or(now);
        if failure.is_gone || now >= since.plus(LONGEST_FAILURE) {
            tracing::info!(webhook = endpoint.id, reason = failure.reason, "a webhook endpoint was disabled");
            return Ok(self.endpoints.disable(&endpoint.id, now).await?);
        }
        let pause = PAUSES.get(call.tries as usize).map(|pause| {
            // Not all at once, when many have failed at once.
            let pause = pause + rand::thread_rng().gen_range(0..=pause / 10);
            Span::from_seconds(pause.max(failure.pause.min(LONGEST_PAUSE)))
        });
        Ok(self.endpoints.set_due(call, pause.map(|pause| now.plus(pause))).await?)
    }

    async fn post(
        &self,
        endpoint: &Endpoint,
        event: &str,
        body: &str,
    ) -> anyhow::Result<Result<(), Failure>> {
        let found = self.caller.client(&endpoint.url);
        if self.is_demo && !found.as_ref().is_ok_and(|(_, url, _)| self.caller.is_internal(url)) {
            return Ok(Err(Failure::new(
                "The demo calls only the host and port of its --webhook.".to_owned(),
            )));
        }
        let (client, url, is_allowed) = match found {
            Ok(found) => found,
            Err(reason) => return Ok(Err(Failure::new(reason))),
        };
        // The receiver compares it with its own clock: a later try has a later time.
        let (now, mut signatures) = (fairpost::now(), Vec::new());
        let seconds = now.seconds();
        let old = endpoint.old_secret.iter().filter(|(_, until)| now < *until).map(|(secret, _)| secret);
        for secret in [&endpoint.secret].into_iter().chain(old) {
            let secret = self.vault.decrypt(secret).context("cannot decrypt the webhook's secret")?;
            let signature = signature::sign(std::str::from_utf8(&secret)?, event, seconds, body);
            signatures.push(signature.context("the webhook's secret can't be read")?);
        }
        let request = client
            .post(url)
            .header(CONTENT_TYPE, "application/json")
            .header("webhook-id", event)
            .header("webhook-timestamp", seconds)
            .header("webhook-signature", signatures.join(" "))
            .body(body.to_owned());
        let response = match timeout(PATIENCE, proxy::send(request, is_allowed)).await {
            Ok(Ok(response)) => response,
            Ok(Err(error))
                if !error.downcast_ref::<reqwest::Error>().is_some_and(reqwest::Error::is_timeout) =>
            {
                return Ok(Err(Failure::new(error.root_cause().to_string())));
            }
            _ => {
                let reason = format!("The webhook endpoint did not answer within {} s.", PATIENCE.as_secs());
                return Ok(Err(Failure::new(reason)));
            }
        };
        let status = response.status();
        if status.is_success() {
            return Ok(Ok(()));
        }
        let pause = response.headers().get(RETRY_AFTER).and_then(|pause| pause.to_str().ok()?.parse().ok());
        let advice = if status.is_redirection() {
            ": redirects are not followed, so register the new URL"
        } else {
            ""
        };
        Ok(Err(Failure {
            is_gone: status == StatusCode::GONE,
            pause: pause.unwrap_or_default(),
            ..Failure::new(format!("The webhook endpoint answered {status}{advice}."))
        }))
    }
}

/// Why an endpoint did not accept an event.
struct Failure {
    reason: String,
    /// It wants no more events.
    is_gone: bool,
    /// How many seconds it wants to be left alone.
    pause: u64,
}

impl Failure {
    fn new(reason: String) -> Self {
        Self { reason: reason.chars().take(300).collect(), is_gone: false, pause: 0 }
    }
}

/// A permit for one concurrent call to an endpoint.
struct Place {
    under_way: Arc<Mutex<HashMap<String, usize>>>,
    webhook: String,
}

impl Place {
    fn take(under_way: &Arc<Mutex<HashMap<String, usize>>>, webhook: &str) -> Option<Self> {
        let mut numbers = under_way.lock().unwrap_or_else(PoisonError::into_inner);
        let number = numbers.entry(webhook.to_owned()).or_default();
        if *number >= ABREAST {
            return None;
        }
        *number += 1;
        Some(Self { under_way: Arc::clone(under_way), webhook: webhook.to_owned() })
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut numbers = self.under_way.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(number) = numbers.get_mut(&self.webhook) {
            *number -= 1;
            if *number == 0 {
                numbers.remove(&self.webhook);
            }
        }
    }
}
