//! The HTTP API for applications.
//!
//! # Specification
//!
//! | part | its job |
//! |---|---|
//! | `submit`, `batch` | accepts mails, as JSON fields or complete messages, for one recipient or several |
//! | `mails`, `evidence`, `usage` | lists, reminds and withdraws; serves certificates and proofs; reports usage |
//! | `received` | lists, accepts and declines the mails to a customer; serves their letters and certificates |
//! | `webhooks`, `events` | manages webhook endpoints; lists and resends events |
//! | `support` | the provider's support desk, which has a token of its own |
//! | [`keys`] | API keys, which determine whose mails a program may send and see |
//! | `idempotency`, `request_digest` | makes retries safe with `Idempotency-Key` |
//! | `openapi` | `/v1/openapi.json` |
//!
//! It speaks plain HTTP: the provider's reverse proxy terminates TLS.
//!
//! # Guarantees
//!
//! - A mail goes through [`submit`](crate::delivery::certify_mail::submit) like one from a mail program, and is
//!   stored before the response is sent.
//! - A key sees its owner's mails. It does not learn that others exist (`others_mails_are_not_found`).
//! - A key for sending reaches no received mail, and a key for receiving no sent one (`tests::receiving`).

mod batch;
mod body;
mod compose_mime;
mod error_response;
mod events;
mod evidence;
#[cfg(test)]
mod fuzzing;
mod idempotency;
pub mod keys;
mod large_json;
mod large_text;
mod mail_options;
mod mails;
mod openapi;
mod paging;
mod rate_limit;
mod raw_message;
mod received;
mod request_digest;
mod strict_input;
mod submit;
pub(crate) mod support;
mod turns;
mod upload;
mod usage;
mod webhooks;

use std::sync::Arc;
use std::time::Instant;

use anyhow::Context as _;
use axum::Router;
use axum::extract::{Query, Request, State};
use axum::http::header::{AUTHORIZATION, CACHE_CONTROL, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, Uri};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{MethodRouter, delete, get, post};
use serde::de::DeserializeOwned;

use tokio::net::TcpListener;
use tracing::Instrument as _;

use crate::config::{Api as Settings, MAX_BYTES};
use crate::delivery::gateway::Gateway;
use crate::model::KeyPurpose;
use error_response::{Code, Problem};
use rate_limit::RateLimiter;
use strict_input::{query_pairs, refuse_query, refuse_query_and_body};
use turns::FairLimiter;

const MAX_BATCH_RECIPIENTS: usize = 100;
/// How many mails are composed in memory concurrently.
const MAX_CONCURRENT_COMPOSITIONS: usize = 4;
/// Batches have their own limit, because they take too long for a single mail to wait behind them.
const MAX_CONCURRENT_BATCHES: usize = 8;

/// Serves the API on this listener until the gateway shuts down.
///
/// # Errors
///
/// When the port can't be served any more, or the database can't be written.
pub(crate) async fn serve(gateway: Arc<Gateway>, listener: TcpListener) -> anyhow::Result<()> {
    let router = router(Arc::clone(&gateway))?
        .layer(axum::middleware::map_response_with_state("api", crate::common::metrics::count_server_error));
    Ok(axum::serve(listener, router).with_graceful_shutdown(gateway.stopping()).await?)
}

/// The state that all handlers share.
#[derive(Clone)]
struct Api {
    gateway: Arc<Gateway>,
    settings: Settings,

    rate_limiter: Arc<RateLimiter>,
    compose_limiter: Arc<FairLimiter>,
    batch_limiter: Arc<FairLimiter>,
    support_token_digest: Option<fairpost_proto::ids::Digest>,
}

impl Api {
    /// The size limit for the mail made from a request. Encoding may take it past the limit that the request has met.
    fn max_composed_bytes(&self) -> u64 {
        let smtp_limit =
            self.gateway.config.submission.as_ref().map_or(MAX_BYTES, |settings| settings.max_bytes);
        smtp_limit.max(self.settings.max_bytes)
    }
}

type SharedApi = Arc<Api>;

fn router(gateway: Arc<Gateway>) -> anyhow::Result<Router> {
    let settings = gateway.config.api.clone().context("the configuration has no table [api]")?;

    let rate_limiter = Arc::new(RateLimiter::new(settings.requests_per_minute));
    let support_token_digest = support::read_token_digest(&settings).context("api.support_token_file")?;
    let [compose_limiter, batch_limiter] =
        [MAX_CONCURRENT_COMPOSITIONS, MAX_CONCURRENT_BATCHES].map(|limit| Arc::new(FairLimiter::new(limit)));
    let api = Api {
        gateway: Arc::clone(&gateway),
        support_token_digest,
        settings,
        rate_limiter,
        compose_limiter,
        batch_limiter,
    };
    Ok(gateway.router(move |gateway| router_for(Arc::new(Api { gateway, ..api.clone() }))))
}

fn router_for(api: SharedApi) -> Router {
    let mut router = Router::new();
    for Route { path, handler, purposes, .. } in routes() {
        let guard = middleware::from_fn_with_state((Arc::clone(&api), purposes), authenticate);
        router = router.route(path, if purposes.is_empty() { handler } else { handler.route_layer(guard) });
    }
    router
        .fallback(unknown_path)
        .method_not_allowed_fallback(unknown_method)
        .layer(middleware::from_fn(expect_text_path))
        .layer(middleware::from_fn(run_to_completion))
        .layer(middleware::map_request(crate::frontends::http_transfer::drain_unread_body))
        .with_state(api)
}

/// An endpoint, for both the router and the OpenAPI description.
struct Route {
    method: Method,
    path: &'static str,
    handler: MethodRouter<SharedApi>,
    /// The route's error codes, besides [`COMMON_PROBLEMS`].
    problems: &'static [Code],
    /// The kinds of API key that it takes; empty if it needs none.
    purposes: &'static [KeyPurpose],
}

/// The error codes of every route that needs an API key.
const COMMON_PROBLEMS: &[Code] =
    &[Code::InvalidRequest, Code::Unauthorized, Code::TooManyRequests, Code::InternalError];

impl Route {
    fn new(
        method: Method,
        path: &'static str,
        handler: MethodRouter<SharedApi>,
        problems: &'static [Code],
    ) -> Self {
        Self { method, path, handler, problems, purposes: &[KeyPurpose::Send] }
    }

    fn for_receiving(self) -> Self {
        Self { purposes: &[KeyPurpose::Receive], ..self }
    }

    fn for_any_key(self) -> Self {
        Self { purposes: &[KeyPurpose::Send, KeyPurpose::Receive], ..self }
    }

    fn public(path: &'static str, handler: MethodRouter<SharedApi>, problems: &'static [Code]) -> Self {
        Self { purposes: &[], ..Self::new(Method::GET, path, handler, problems) }
    }

    fn problems(&self) -> impl Iterator<Item = Code> {
        let common = if self.purposes.is_empty() { &[] } else { COMMON_PROBLEMS };
        self.problems.iter().chain(common).copied()
    }
}

fn routes() -> Vec<Route> {
    use Code::{
        AlreadyDecided, IdempotencyKeyReused, InvalidField, MailRefused, NotFound, NotReady, RequestUnderWay,
        SenderNotAllowed, TooLarge, TooManyWebhooks, Unavailable, UnsupportedMediaType,
    };
    const MAIL_PROBLEMS: &[Code] = &[
        Code::QuotaExceeded,
        SenderNotAllowed,
        RequestUnderWay,
        TooLarge,
        UnsupportedMediaType,
        InvalidField,
        MailRefused,
        IdempotencyKeyReused,
        Unavailable,
    ];
    const WEBHOOK_PROBLEMS: &[Code] = &[
        RequestUnderWay,
        TooManyWebhooks,
        TooLarge,
        UnsupportedMediaType,
        InvalidField,
        IdempotencyKeyReused,
    ];
    const SUPPORT_PROBLEMS: &[Code] = &[
        Code::InvalidRequest,
        Code::Unauthorized,
        Code::TooManyRequests,
        Code::InternalError,
        NotFound,
        AlreadyDecided,
        InvalidField,
    ];
    const ANSWER_PROBLEMS: &[Code] =
        &[NotFound, AlreadyDecided, Code::NeedsRecipient, Code::NotAnswerable, Unavailable];
    const FILE_PROBLEMS: &[Code] = &[NotFound, NotReady];
    let remind = post(mails::remind).route_layer(middleware::from_fn(refuse_query_and_body));
    let batch = post(batch::send).route_layer(middleware::from_fn(refuse_query));
    vec![
        Route::new(Method::POST, "/v1/mails", post(submit::hand_in), MAIL_PROBLEMS),
        Route::new(Method::GET, "/v1/mails", get(mails::list), &[InvalidField]),
        Route::new(Method::GET, "/v1/mails/{id}", get(mails::show), &[NotFound]),
        Route::new(
            Method::POST,
            "/v1/mails/{id}/withdraw",
            post(mails::withdraw),
            &[NotFound, AlreadyDecided, InvalidField],
        ),
        Route::new(Method::GET, "/v1/mails/{id}/certificate", get(evidence::certificate), FILE_PROBLEMS),
        Route::new(
            Method::GET,
            "/v1/mails/{id}/certificate-without-content",
            get(evidence::certificate_without_content),
            FILE_PROBLEMS,
        ),
        Route::new(Method::GET, "/v1/mails/{id}/proof", get(evidence::proof), FILE_PROBLEMS),
        Route::new(Method::GET, "/v1/mails/{id}/sealed", get(evidence::sealed), FILE_PROBLEMS),
        Route::new(Method::GET, "/v1/mails/{id}/posting", get(evidence::posting), FILE_PROBLEMS),
        Route::new(
            Method::GET,
            "/v1/mails/{id}/posting-certificate",
            get(evidence::posting_certificate),
            FILE_PROBLEMS,
        ),
        Route::new(Method::GET, "/v1/mails/{id}/opening", get(evidence::opening), &[NotFound]),
        Route::new(
            Method::POST,
            "/v1/mails/{id}/remind",
            remind,
            &[NotFound, AlreadyDecided, Code::SenderNotAllowed],
        ),
        Route::new(Method::POST, "/v1/batches", batch, MAIL_PROBLEMS),
        Route::new(Method::GET, "/v1/received", get(received::list), &[InvalidField]).for_receiving(),
        Route::new(Method::GET, "/v1/received/{id}", get(received::show), &[NotFound]).for_receiving(),
        Route::new(Method::POST, "/v1/received/{id}/accept", post(received::accept), ANSWER_PROBLEMS)
            .for_receiving(),
        Route::new(Method::POST, "/v1/received/{id}/decline", post(received::decline), ANSWER_PROBLEMS)
            .for_receiving(),
        Route::new(
            Method::GET,
            "/v1/received/{id}/letter",
            get(received::letter),
            &[NotFound, Code::NeedsRecipient, Code::NotAccepted, Code::SenderFraud],
        )
        .for_receiving(),
        Route::new(
            Method::GET,
            "/v1/received/{id}/certificate",
            get(received::certificate),
            &[NotFound, NotReady, Code::NeedsRecipient],
        )
        .for_receiving(),
        Route::new(Method::GET, "/v1/usage", get(usage::show), &[InvalidField]),
        Route::new(Method::GET, "/v1/events", get(events::list), &[InvalidField]),
        Route::new(
            Method::POST,
            "/v1/webhooks/{id}/events/{event}/resend",
            post(events::resend),
            &[NotFound, InvalidField],
        ),
        Route::new(Method::POST, "/v1/webhooks/{id}/test", post(webhooks::test), &[NotFound]).for_any_key(),
        Route::new(
            Method::POST,
            "/v1/webhooks/{id}/roll-secret",
            post(webhooks::roll_secret),
            &[NotFound, RequestUnderWay, IdempotencyKeyReused],
        )
        .for_any_key(),
        Route::new(Method::POST, "/v1/webhooks", post(webhooks::add), WEBHOOK_PROBLEMS).for_any_key(),
        Route::new(Method::GET, "/v1/webhooks", get(webhooks::list), &[]).for_any_key(),
        Route::new(Method::GET, "/v1/webhooks/{id}", get(webhooks::show), &[NotFound]).for_any_key(),
        Route::new(Method::POST, "/v1/webhooks/{id}/enable", post(webhooks::enable), &[NotFound])
            .for_any_key(),
        Route::new(Method::DELETE, "/v1/webhooks/{id}", delete(webhooks::remove), &[NotFound]).for_any_key(),
        Route::public("/v1/support/mails", get(support::find), SUPPORT_PROBLEMS),
        Route {
            method: Method::POST,
            ..Route::public("/v1/support/mails/{exchange}/resend", post(support::resend), SUPPORT_PROBLEMS)
        },
        Route::public("/v1/problems/{code}", get(error_response::explain), &[Code::InvalidRequest, NotFound]),
        Route::public("/v1/openapi.json", get(openapi::openapi), &[]),
    ]
}

/// Requires a valid API key for one of these purposes, and applies its rate limit.
async fn authenticate(
    State((api, purposes)): State<(SharedApi, &'static [KeyPurpose])>,
    mut request: Request,
    next: Next,
) -> Result<Response, Problem> {
    let advice = "Send the header `Authorization: Bearer fp_…` with a key from your provider.";
    let secret = bearer_token(request.headers()).ok_or_else(|| Problem::new(Code::Unauthorized, advice))?;
    let key = keys::find(api.gateway.store.database(), secret).await?.ok_or_else(|| {
        Problem::new(Code::Unauthorized, format!("This API key is wrong, or was revoked. {advice}"))
    })?;
    api.rate_limiter.count_request(&key.id, Instant::now())?;
    if !purposes.contains(&key.purpose) {
        let detail = match key.purpose {
            KeyPurpose::Send => "This key only sends mail. Ask your provider for a key that receives mail.",
            KeyPurpose::Receive => {
                "This key only receives mail. Ask your provider for a key that sends mail."
            }
        };
        return Err(Problem::new(Code::Unauthorized, detail));
    }
    request.extensions_mut().insert(key);
    Ok(next.run(request).await)
}

fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let (scheme, secret) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| secret.trim())
}

/// Finishes a request even if its client disconnects: otherwise a retry with the same idempotency key would have to
/// wait. Also assigns the request id, which the response and the request's log lines carry.
async fn run_to_completion(request: Request, next: Next) -> Response {
    let id = format!("req_{}", crate::model::random_id());
    let span = tracing::info_span!("request", id);
    let result = tokio::spawn(next.run(request).instrument(span.clone())).await;
    let mut response =
        span.in_scope(|| result.unwrap_or_else(|error| Problem::internal(error).into_response()));
    span.in_scope(|| tracing::debug!(status = response.status().as_u16(), "answered"));
    let headers = response.headers_mut();
    headers.extend(HeaderValue::try_from(id).ok().map(|id| (HeaderName::from_static("request-id"), id)));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

/// Rejects a path that is not UTF-8, which axum would do without a [`Problem`], or has a NUL, on which PostgreSQL
/// fails.
async fn expect_text_path(request: Request, next: Next) -> Result<Response, Problem> {
    let uri = request.uri().clone();
    match percent_encoding::percent_decode_str(uri.path()).decode_utf8().map(|path| path.contains('\0')) {
        Ok(false) => Ok(next.run(request).await),
        Ok(true) => Err(unknown_path(uri).await),
        Err(_) => {
            Err(Problem::new(Code::InvalidRequest, "The path is not UTF-8: check its percent-encoding."))
        }
    }
}

async fn unknown_path(uri: Uri) -> Problem {
    let detail = format!("There is nothing at {:?}. /v1/openapi.json lists all paths.", uri.path());
    Problem::new(Code::NotFound, detail)
}

async fn unknown_method(method: Method, uri: Uri) -> Problem {
    let detail =
        format!("{} does not support {method}. /v1/openapi.json lists the supported methods.", uri.path());
    Problem::new(Code::MethodNotAllowed, detail)
}

fn parse_query<T: DeserializeOwned>(uri: &Uri) -> Result<T, Problem> {
    let query = query_pairs(uri).collect::<Vec<_>>().join("&");
    if query.contains("%00") {
        return Err(Problem::new(Code::InvalidRequest, "A query parameter has a NUL character: remove it."));
    }
    let uri = Uri::try_from(format!("/?{query}")).map_err(Problem::internal)?;
    let Query(parameters) = Query::try_from_uri(&uri).map_err(|error| {
        let detail =
            format!("{}. /v1/openapi.json lists the query parameters, with examples.", error.body_text());
        // The text is "Failed to deserialize query string: FIELD: PROBLEM".
        let field =
            error.body_text().split(": ").nth(1).filter(|field| !field.contains(' ')).map(str::to_owned);
        Problem { field, ..Problem::new(Code::InvalidRequest, detail) }
    })?;
    Ok(parameters)
}

#[cfg(test)]
mod tests;
