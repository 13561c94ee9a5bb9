//! `Idempotency-Key`: a client that is not sure whether a request has arrived can retry it, and it is executed once.
//!
//! # Specification
//!
//! | the key is used again | response |
//! |---|---|
//! | with the same request, which has completed | its response, for a day, with `Idempotent-Replayed: true` |
//! | with the same request, which is in progress | 409 `request_under_way` |
//! | with another request | 422 `idempotency_key_reused`, which names the first one's mails |
//!
//! Only successful responses are stored. A request that was refused can be sent again. It can also be corrected, unless
//! it has sent a mail: then it keeps its key, and each refusal names its mails (`tests::partial_batches`).
//!
//! # Guarantees
//!
//! - All attempts at a request get the same [`StoredRandomSeedAndTime`], from which everything random or time-dependent
//!   is derived. So a retry finds the earlier attempts' mails by their Message-IDs, even if it would now refuse them or
//!   write them differently. Concurrent attempts produce the same bytes, which sealing recognizes as a duplicate.
//! - The keys are in the database: any gateway can replay the response.

use std::time::Duration;

use axum::body::Body;
use axum::http::header::{CONTENT_TYPE, LOCATION};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use fairpost::{Span, Timestamp};
use fairpost_proto::os_rng;
use rand::Rng as _;
use serde::Serialize;
use sha2::{Digest as _, Sha256};
use tokio::sync::Notify;
use tokio::time::timeout;

use super::MAX_BATCH_RECIPIENTS;
use super::error_response::{Code, Problem};
use super::request_digest::RequestDigest;
use crate::delivery::gateway::Gateway;
use crate::model::{AddressOrDomain, ApiKey, KeyPurpose, Mail, MailId};
use crate::storage::store::idempotent_requests::{StoredRequest, StoredResponse};

/// A gateway that has not renewed a request's lease for this long is presumed dead.
pub(super) const LEASE_DURATION: Span = Span::from_seconds(60);
const LEASE_RENEWAL_INTERVAL: Duration = Duration::from_secs(15);
const MAX_KEY_LENGTH: usize = 255;

/// The header with a request's key.
pub(super) const KEY_HEADER: &str = "idempotency-key";

/// The non-deterministic inputs of a request. A retry gets the same ones, and so produces the same mail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct StoredRandomSeedAndTime {
    /// Replaces random numbers.
    pub(super) seed: [u8; 16],
    /// When the request first arrived.
    pub(super) time: Timestamp,
}

impl StoredRandomSeedAndTime {
    /// The inputs for the mail at `index` of a batch, which needs a Message-ID of its own.
    pub(super) fn for_batch_index(mut self, index: usize) -> Self {
        let digest = Sha256::new().chain_update(self.seed).chain_update((index as u64).to_be_bytes());
        self.seed.iter_mut().zip(digest.finalize()).for_each(|(to, from)| *to = from);
        self
    }

    /// The Message-ID of the mail that is made with these inputs, in angle brackets.
    pub(super) fn message_id(self, domain: &str) -> String {
        format!("<{}@{domain}>", hex::encode(self.seed))
    }
}

/// One execution of a request.
pub(super) struct Attempt {
    pub(super) seed_and_time: StoredRandomSeedAndTime,
    pub(super) is_retry: bool,
    /// The mails of earlier attempts, except a raw message that came with its Message-ID.
    pub(super) earlier_mails: Vec<Mail>,
}

/// A successful response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ApiResponse {
    stored: StoredResponse,
    /// Whether an earlier request has done all the work.
    is_replay: bool,
}

impl ApiResponse {
    /// A response with `body` as JSON. `location` is the value of the `Location` header.
    pub(super) fn new(
        status: StatusCode,
        location: Option<String>,
        body: &impl Serialize,
    ) -> Result<Self, Problem> {
        let body = serde_json::to_string(body).map_err(Problem::internal)?;
        Ok(Self { stored: StoredResponse { status: status.as_u16(), location, body }, is_replay: false })
    }

    pub(super) fn with_replay_flag(self, is_replay: bool) -> Self {
        Self { is_replay, ..self }
    }
}

impl IntoResponse for ApiResponse {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.stored.status).unwrap_or(StatusCode::OK);
        let mut response = (status, Body::from(self.stored.body)).into_response();
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        if let Some(location) =
            self.stored.location.and_then(|location| HeaderValue::from_str(&location).ok())
        {
            response.headers_mut().insert(LOCATION, location);
        }
        if self.is_replay {
            response.headers_mut().insert("idempotent-replayed", HeaderValue::from_static("true"));
        }
        response
    }
}

enum RequestState {
    /// The caller holds the request's lease, and must execute it.
    Leased(Attempt),
    /// An earlier attempt succeeded, with this response.
    Completed(ApiResponse),
}

/// Runs `work`, or replays the response to an earlier identical request with the same key.
pub(super) async fn run_idempotently(
    gateway: &Gateway,
    api_key: &ApiKey,
    headers: &HeaderMap,
    request_digest: &RequestDigest,
    work: impl AsyncFnOnce(Attempt) -> Result<ApiResponse, Problem>,
) -> Result<Response, Problem> {
    let now = fairpost::now();
    let Some(key) = headers.get(KEY_HEADER) else {
        let mut seed = [0; 16];
        os_rng().fill_bytes(&mut seed);
        return Ok(work(first_attempt(StoredRandomSeedAndTime { seed, time: now })).await?.into_response());
    };
    let (owner, stored_key) = (&api_key.owner, database_key(api_key, key)?);
    let attempt = match Box::pin(lease_or_replay(gateway, owner, &stored_key, request_digest, now)).await? {
        RequestState::Leased(attempt) => attempt,
        RequestState::Completed(response) => {
            return Ok(response.into_response());
        }
    };
    let earlier_ids = ids_of(&attempt.earlier_mails);
    let finished = Notify::new();
    let working = async {
        let result = Box::pin(work(attempt)).await;
        finished.notify_one();
        result.map_err(|problem| problem.with_sent_mails(earlier_ids))
    };
    let renewing = Box::pin(renew_lease(
        gateway,
        &stored_key,
        now.plus(LEASE_DURATION),
        LEASE_RENEWAL_INTERVAL,
        &finished,
    ));
    let (result, lease_end) = tokio::join!(working, renewing);
    if let Err(problem) = record_result(gateway, &stored_key, lease_end, &result).await {
        let sent_ids = result.map_or_else(
            |refusal| refusal.mails.unwrap_or_default().into_iter().map(MailId::new).collect(),
            |response| response.stored.mail_ids(),
        );
        return Err(problem.with_sent_mails(sent_ids));
    }
    Ok(result?.into_response())
}

/// Names the mails of the request's key in a refusal that precedes [`run_idempotently`].
pub(super) async fn with_earlier_mails(
    gateway: &Gateway,
    api_key: &ApiKey,
    headers: &HeaderMap,
    refusal: Problem,
) -> Result<Problem, Problem> {
    let Some(Ok(stored_key)) = headers.get(KEY_HEADER).map(|key| database_key(api_key, key)) else {
        return Ok(refusal);
    };
    let Some(stored) = gateway.store.idempotent_request(&stored_key).await? else { return Ok(refusal) };
    Ok(refusal.with_sent_mails(sent_ids(gateway, &api_key.owner, &stored_key, &stored).await?))
}

const fn first_attempt(seed_and_time: StoredRandomSeedAndTime) -> Attempt {
    Attempt { seed_and_time, is_retry: false, earlier_mails: Vec::new() }
}

pub(super) fn ids_of(mails: &[Mail]) -> Vec<MailId> {
    mails.iter().map(|mail| mail.id.clone()).collect()
}

/// The mails that were made with these inputs, as a single mail or in a batch, in the order of the batch.
async fn find_mails(
    gateway: &Gateway,
    owner: &AddressOrDomain,
    seed_and_time: StoredRandomSeedAndTime,
) -> Result<Vec<Mail>, Problem> {
    let batch = (0..MAX_BATCH_RECIPIENTS).map(|index| seed_and_time.for_batch_index(index));
    let message_ids: Vec<_> =
        batch.chain([seed_and_time]).map(|inputs| inputs.message_id(owner.domain())).collect();
    let mut mails = gateway.store.mails_of_request(owner.domain(), seed_and_time.time, &message_ids).await?;
    mails.sort_by_key(|mail| message_ids.iter().position(|id| *id == mail.message_id));
    Ok(mails)
}

/// The ids of the mails that a request has sent so far.
async fn sent_ids(
    gateway: &Gateway,
    owner: &AddressOrDomain,
    stored_key: &str,
    stored: &StoredRequest,
) -> Result<Vec<MailId>, Problem> {
    Ok(match &stored.response {
        Some(response) => response.mail_ids(),
        None => ids_of(&find_mails(gateway, owner, derive_seed_and_time(stored_key, stored.created)).await?),
    })
}

/// The request's key in the database. An owner's API keys for one purpose share their idempotency keys, so that a
/// program may change its API key between retries.
fn database_key(api_key: &ApiKey, key: &HeaderValue) -> Result<String, Problem> {
    // No header has a line break, so a key that sends can't name the request of one that receives.
    let (owner, purpose) =
        (&api_key.owner, if api_key.purpose == KeyPurpose::Receive { "receive\n" } else { "" });
    match key.to_str() {
        Ok(key) if (1..=MAX_KEY_LENGTH).contains(&key.len()) => Ok(format!("{owner} {purpose}{key}")),
        _ => {
            let detail = format!(
                "Idempotency-Key must have 1 to {MAX_KEY_LENGTH} ASCII characters; use a new UUID for each new request."
            );
            Err(Problem {
                field: Some("Idempotency-Key".to_owned()),
                ..Problem::new(Code::InvalidRequest, detail)
            })
        }
    }
}

/// The seed is derived from the request's key and time, so that it need not be stored.
fn derive_seed_and_time(stored_key: &str, created: Timestamp) -> StoredRandomSeedAndTime {
    let digest =
        Sha256::new().chain_update(stored_key).chain_update([0]).chain_update(created.millis().to_be_bytes());
    let mut seed = [0; 16];
    seed.iter_mut().zip(digest.finalize()).for_each(|(to, from)| *to = from);
    StoredRandomSeedAndTime { seed, time: created }
}

async fn lease_or_replay(
    gateway: &Gateway,
    owner: &AddressOrDomain,
    stored_key: &str,
    request_digest: &RequestDigest,
    now: Timestamp,
) -> Result<RequestState, Problem> {
    let (store, lease_end) = (&gateway.store, now.plus(LEASE_DURATION));
    store.remove_old_requests(now).await?;
    if store.add_request(stored_key, &request_digest.canonical, now, lease_end).await? {
        return Ok(RequestState::Leased(first_attempt(derive_seed_and_time(stored_key, now))));
    }
    let in_progress = |until: Timestamp| {
        let wait_seconds = until.millis().saturating_sub(now.millis()).div_ceil(1000).clamp(1, 5);
        let detail = "The first request with this Idempotency-Key is still in progress. Retry with the same key, \
                      as Retry-After says.";
        Problem::new(Code::RequestUnderWay, detail).retry_after(wait_seconds)
    };
    // The record is missing if the first request has just been rejected.
    let Some(stored) = store.idempotent_request(stored_key).await? else { return Err(in_progress(now)) };
    if !request_digest.matches(&stored.digest) {
        let outcome = match stored.response {
            Some(_) => "succeeded",
            None if stored.is_cleared() => "succeeded, and whose mail has been erased since",
            None => "has not finished, and may have sent mail: repeat it unchanged to find out",
        };
        let detail = format!(
            "This Idempotency-Key was used for another request, which {outcome}. Use a new key only if this request \
             should take effect as well."
        );
        let mails = sent_ids(gateway, owner, stored_key, &stored).await?;
        return Err(Problem::new(Code::IdempotencyKeyReused, detail).with_sent_mails(mails));
    }
    if let Some(response) = stored.response {
        return Ok(RequestState::Completed(ApiResponse { stored: response, is_replay: true }));
    }
    let is_leased = stored.lease_expires_at <= now
        && store.lease_request(stored_key, stored.lease_expires_at, lease_end).await?;
    let seed_and_time = derive_seed_and_time(stored_key, stored.created);
    let earlier_mails = find_mails(gateway, owner, seed_and_time).await?;
    if !is_leased {
        return Err(in_progress(stored.lease_expires_at).with_sent_mails(ids_of(&earlier_mails)));
    }
    Ok(RequestState::Leased(Attempt { seed_and_time, is_retry: true, earlier_mails }))
}

/// Renews a request's lease until it has `finished`, and returns the lease's end. Otherwise a retry could overtake a
/// slow attempt, be refused, and free the key just before that attempt stores a mail.
pub(super) async fn renew_lease(
    gateway: &Gateway,
    stored_key: &str,
    mut lease_end: Timestamp,
    interval: Duration,
    finished: &Notify,
) -> Timestamp {
    while timeout(interval, finished.notified()).await.is_err() {
        let new_end = fairpost::now().plus(LEASE_DURATION);
        if matches!(gateway.store.lease_request(stored_key, lease_end, new_end).await, Ok(true)) {
            lease_end = new_end;
        }
    }
    lease_end
}

async fn record_result(
    gateway: &Gateway,
    stored_key: &str,
    lease_end: Timestamp,
    result: &Result<ApiResponse, Problem>,
) -> Result<(), Problem> {
    let store = &gateway.store;
    match result {
        Ok(response) => store.store_response(stored_key, &response.stored).await?,
        // Part of the work is or may be done: keep the record, so that a retry gets the same seed and time.
        Err(problem) if problem.mails.is_some() || problem.code.status().is_server_error() => {
            store.lease_request(stored_key, lease_end, Timestamp::EPOCH).await.map(drop)?
        }
        Err(_) => store.remove_request(stored_key, lease_end).await?,
    }
    Ok(())
}
