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
//! Only successful responses are stored. A request that was refused can be sent again, corrected or not.
//!
//! # Guarantees
//!
//! - If the gateway dies while a request is in progress, the next one with its key produces the same bytes: both get
//!   the same [`StoredRandomSeedAndTime`], from which everything random or time-dependent is derived. So sealing
//!   recognizes the mail as a duplicate.
//! - The keys are in the database: any gateway can replay the response.

use axum::body::Body;
use axum::http::header::{CONTENT_TYPE, LOCATION};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use fairpost::{Span, Timestamp};
use rand::RngCore as _;
use rand::rngs::OsRng;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::error_response::{Code, Problem};
use super::request_digest::RequestDigest;
use crate::delivery::gateway::Gateway;
use crate::model::AddressOrDomain;

/// How long a request may be in progress. After that its gateway is presumed dead.
pub(super) const LEASE: Span = Span::from_seconds(60);
/// The longest key.
const LONGEST: usize = 255;

/// The header with a request's key.
pub(super) const HEADER: &str = "idempotency-key";

/// The non-deterministic inputs of a request. A retry gets the same ones, and so produces the same mail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct StoredRandomSeedAndTime {
    /// Replaces random numbers.
    pub(super) seed: [u8; 16],
    /// When the request first arrived.
    pub(super) time: Timestamp,
}

/// A successful response, in the form in which it is stored for replay.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ApiResponse {
    status: u16,
    location: Option<String>,
    body: String,
    /// Whether an earlier request has done all the work.
    #[serde(skip)]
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
        Ok(Self { status: status.as_u16(), location, body, is_replay: false })
    }

    pub(super) fn replayed(self, is_replay: bool) -> Self {
        Self { is_replay, ..self }
    }

    /// The ids of the mails that it shows.
    fn mails(&self) -> Vec<String> {
        let body: Value = serde_json::from_str(&self.body).unwrap_or_default();
        let shown = body.get("mails").and_then(Value::as_array).into_iter().flatten().chain([&body]);
        let mails = shown.filter(|object| object.get("exchange").is_some());
        mails.filter_map(|mail| Some(mail.get("id")?.as_str()?.to_owned())).collect()
    }
}

impl IntoResponse for ApiResponse {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.status).unwrap_or(StatusCode::OK);
        let mut response = (status, Body::from(self.body)).into_response();
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        if let Some(location) = self.location.and_then(|location| HeaderValue::from_str(&location).ok()) {
            response.headers_mut().insert(LOCATION, location);
        }
        if self.is_replay {
            response.headers_mut().insert("idempotent-replayed", HeaderValue::from_static("true"));
        }
        response
    }
}

/// What is known of a request.
enum Known {
    /// It is to be done now, by us.
    Ours(StoredRandomSeedAndTime),
    /// It was done.
    Done(ApiResponse),
}

/// Runs `work`, or replays the response to an earlier identical request with the same key.
pub(super) async fn once(
    gateway: &Gateway,
    owner: &AddressOrDomain,
    headers: &HeaderMap,
    request: &RequestDigest,
    work: impl AsyncFnOnce(StoredRandomSeedAndTime) -> Result<ApiResponse, Problem>,
) -> Result<Response, Problem> {
    let Some(key) = headers.get(HEADER) else {
        let mut seed = [0; 16];
        OsRng.fill_bytes(&mut seed);
        return Ok(work(StoredRandomSeedAndTime { seed, time: fairpost::now() }).await?.into_response());
    };
    let name = name(owner, key)?;
    let attempt = match begin(gateway, &name, request, fairpost::now()).await? {
        Known::Ours(attempt) => attempt,
        Known::Done(answer) => return Ok(answer.replayed(true).into_response()),
    };
    let worked = work(attempt).await;
    end(gateway, &name, &worked).await?;
    Ok(worked?.into_response())
}

/// What the request is called in the database. Keys of one owner share their idempotency keys, so that a program may
/// change its key in between.
fn name(owner: &AddressOrDomain, key: &HeaderValue) -> Result<String, Problem> {
    match key.to_str() {
        Ok(key) if (1..=LONGEST).contains(&key.len()) => Ok(format!("{owner} {key}")),
        _ => {
            let detail = format!(
                "Idempotency-Key must have 1 to {LONGEST} ASCII characters; use a new UUID for each new request."
            );
            Err(Problem {
                field: Some("Idempotency-Key".to_owned()),
                ..Problem::new(Code::InvalidRequest, detail)
            })
        }
    }
}

/// The seed follows from name and time, so that nothing else must be kept.
fn attempt(name: &str, created: Timestamp) -> StoredRandomSeedAndTime {
    let digest =
        Sha256::new().chain_update(name).chain_update([0]).chain_update(created.millis().to_be_bytes());
    let mut seed = [0; 16];
    seed.iter_mut().zip(digest.finalize()).for_each(|(to, from)| *to = from);
    StoredRandomSeedAndTime { seed, time: created }
}

async fn begin(
    gateway: &Gateway,
    name: &str,
    request: &RequestDigest,
    now: Timestamp,
) -> Result<Known, Problem> {
    let (store, lease) = (&gateway.store, now.plus(LEASE));
    store.remove_old_requests(now).await?;
    if store.add_request(name, &request.canonical, now, lease).await? {
        return Ok(Known::Ours(attempt(name, now)));
    }
    let under_way = |until: Timestamp| {
        let wait = until.millis().saturating_sub(now.millis()).div_ceil(1000).clamp(1, 5);
        let detail = "The first request with this Idempotency-Key is still in progress. Retry with the same key, \
                      as Retry-After says.";
        Problem::new(Code::RequestUnderWay, detail).retry_after(wait)
    };
    // It was refused just now, and is gone.
    let Some(stored) = store.request(name).await? else { return Err(under_way(now)) };
    let answer = stored.answer.as_deref().map(serde_json::from_slice::<ApiResponse>);
    let answer = answer.transpose().map_err(Problem::internal)?;
    if !request.matches(&stored.digest) {
        let outcome = match answer {
            Some(_) => "succeeded",
            None => "has not finished, and may have sent mail: repeat it unchanged to find out",
        };
        let detail = format!(
            "This Idempotency-Key was used for another request, which {outcome}. Use a new key only if this request \
             should take effect as well."
        );
        let mails = answer.as_ref().map(ApiResponse::mails).unwrap_or_default();
        return Err(Problem::new(Code::IdempotencyKeyReused, detail).with_mails(mails));
    }
    if let Some(answer) = answer {
        return Ok(Known::Done(answer));
    }
    if stored.lease > now {
        return Err(under_way(stored.lease));
    }
    if store.lease_request(name, stored.lease, lease).await? {
        Ok(Known::Ours(attempt(name, stored.created)))
    } else {
        Err(under_way(lease))
    }
}

async fn end(gateway: &Gateway, name: &str, worked: &Result<ApiResponse, Problem>) -> Result<(), Problem> {
    let store = &gateway.store;
    match worked {
        Ok(answer) => {
            store.answer_request(name, &serde_json::to_vec(answer).map_err(Problem::internal)?).await?
        }
        // Part of it may be done: the next one goes on with the same attempt.
        Err(problem) if problem.code.status().is_server_error() => store.release_request(name).await?,
        Err(_) => store.remove_request(name).await?,
    }
    Ok(())
}
