//! Manages customers' webhook endpoints.

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::Response;
use axum::{Extension, Json};
use fairpost::{Span, Timestamp};
use fairpost_proto::os_rng;
use rand::Rng as _;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::error_response::{Code, Problem};
use super::idempotency::{ApiResponse, run_idempotently};
use super::request_digest::RequestDigest;
use super::{SharedApi, body};
use crate::model::{ApiKey, Event, KeyPurpose, ReceivedTopic};
use crate::services::webhooks::signature;
use crate::storage::store::records::Act;
use crate::storage::store::webhooks::Endpoint;

const MAX_ENDPOINTS_PER_OWNER: i64 = 16;
/// How long events are signed with the old secret too.
const SECRET_OVERLAP: Span = Span::from_seconds(86_400);

/// A new webhook endpoint.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewWebhook {
    /// The URL to which the gateway posts events. It must begin with `https://` and have a public IP address.
    #[schema(format = "uri", example = "https://example.org/fairpost")]
    url: String,
    /// The event types to subscribe to: `mail.…` with a key that sends, and `received.…` with one that receives. The
    /// default is all of those.
    #[schema(example = json!(["mail.accepted", "mail.refused"]))]
    events: Option<Vec<String>>,
}

/// A webhook endpoint.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub(super) struct Webhook {
    /// Its id.
    #[schema(example = "whk_1f0e2d3c4b5a")]
    id: String,
    /// The URL to which events are posted.
    #[schema(format = "uri", example = "https://example.org/fairpost")]
    url: String,
    /// The event types that it subscribes to; empty means all that begin with `mail.`.
    #[schema(example = json!(["mail.accepted", "mail.refused"]))]
    events: Vec<String>,
    /// When it was created.
    #[schema(format = DateTime, example = "2026-03-02T09:00:00Z")]
    created: String,
    /// Since when deliveries to it have been failing; null if the last one succeeded.
    #[schema(required, format = DateTime, example = "2026-03-04T10:00:00Z")]
    failing_since: Option<String>,
    /// Why the last delivery failed; null if it succeeded.
    #[schema(required, example = "The webhook endpoint answered 500 Internal Server Error.")]
    failure: Option<String>,
    /// When it was disabled, because it answered 410; null if it is enabled.
    #[schema(required, format = DateTime, example = "2026-03-07T10:00:00Z")]
    disabled: Option<String>,
    /// The secret with which events are signed. It is shown once, when the endpoint is created or its secret is rolled.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(example = "whsec_C2FVsBQIhrscChlQIMV+b5sSYspob7oD")]
    secret: Option<String>,
}

impl Webhook {
    fn new(endpoint: &Endpoint, secret: Option<String>) -> Self {
        let time = |time: &Option<Timestamp>| time.as_ref().map(Timestamp::to_string);
        Self {
            id: endpoint.id.clone(),
            url: endpoint.url.clone(),
            events: endpoint.events.clone(),
            created: endpoint.created.to_string(),
            failing_since: time(&endpoint.failing_since),
            failure: (!endpoint.failure.is_empty()).then(|| endpoint.failure.clone()),
            disabled: time(&endpoint.disabled_at),
            secret,
        }
    }
}

/// All endpoints.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub(super) struct WebhookList {
    /// The endpoints, the oldest first.
    webhooks: Vec<Webhook>,
}

/// Add an endpoint
///
/// It is called for the mails that this key may see. Events are signed as the [Standard
/// Webhooks](https://www.standardwebhooks.com) specification says: verify them with one of its libraries and the
/// `secret` in the answer, which is shown only once.
///
/// Answer with 2xx within 20 seconds. Otherwise the event is retried with exponential backoff for ten days. An event
/// can arrive more than once, always with the same `webhook-id`, and events can arrive out of order.
#[utoipa::path(post, path = "/v1/webhooks", operation_id = "add_webhook", tag = "Webhooks",
    params(("Idempotency-Key" = Option<String>, Header, description = "Repeating a request with the same key \
        returns the first response for 24 hours, and creates no second endpoint.", example = "b7e4c7a0-6d5f-4f0e-9f55-3a2f3c1f7d12")),
    request_body = NewWebhook,
    responses((status = 201, description = "The endpoint receives events from now on.", body = Webhook)))]
pub(super) async fn add(
    State(api): State<SharedApi>,
    Extension(key): Extension<ApiKey>,
    uri: Uri,
    headers: HeaderMap,
    content: Body,
) -> Result<Response, Problem> {
    let (request, digest): (NewWebhook, _) = body::receive_json(&headers, &uri, content).await?;
    let webhooks = &api.gateway.webhooks;
    webhooks.check_url(&request.url).map_err(|problem| Problem::invalid_field("url", problem))?;
    if request.url.contains('\0') {
        return Err(Problem::invalid_field("url", "The URL has a NUL character: remove it."));
    }
    let kinds = if key.purpose == KeyPurpose::Receive { ReceivedTopic::kinds() } else { Event::kinds() };
    if let Some(unknown) = request.events.iter().flatten().find(|event| !kinds.contains(event)) {
        let detail = format!("{unknown:?} is not one of {}.", kinds.join(", "));
        return Err(Problem::invalid_field("events", detail));
    }
    // An empty list stands for the events about sent mails.
    let events = request.events.filter(|events| !events.is_empty());
    let events = events.or((key.purpose == KeyPurpose::Receive).then_some(kinds)).unwrap_or_default();
    let work = async |_| {
        let secret = signature::new_secret();
        let mut id = [0; 8];
        os_rng().fill_bytes(&mut id);
        let endpoint = Endpoint {
            id: format!("whk_{}", hex::encode(id)),
            url: request.url,
            events,
            secret: api.gateway.vault.encrypt(secret.as_bytes()).map_err(Problem::internal)?,
            old_secret: None,
            created: fairpost::now(),
            failing_since: None,
            failure: String::new(),
            disabled_at: None,
        };
        if !webhooks.endpoints.add(&key.owner, &endpoint, MAX_ENDPOINTS_PER_OWNER).await? {
            let detail = format!(
                "The limit of {MAX_ENDPOINTS_PER_OWNER} endpoints is reached. Remove one: `DELETE /v1/webhooks/ID`."
            );
            return Err(Problem::new(Code::TooManyWebhooks, detail));
        }
        api.gateway
            .store
            .record_act(Act::IssueSecret { owner: key.owner.to_string(), id: endpoint.id.clone() })
            .await?;
        let location = Some(format!("/v1/webhooks/{}", endpoint.id));
        ApiResponse::new(StatusCode::CREATED, location, &Webhook::new(&endpoint, Some(secret.to_string())))
    };
    run_idempotently(&api.gateway, &key, &headers, &digest, work).await
}

/// List endpoints
#[utoipa::path(get, path = "/v1/webhooks", operation_id = "list_webhooks", tag = "Webhooks",
    responses((status = 200, description = "The owner's endpoints for the key's purpose.", body = WebhookList)))]
pub(super) async fn list(
    State(api): State<SharedApi>,
    Extension(key): Extension<ApiKey>,
) -> Result<Json<WebhookList>, Problem> {
    let endpoints = endpoints_of(&api, &key).await?;
    let webhooks = endpoints.iter().map(|endpoint| Webhook::new(endpoint, None)).collect();
    Ok(Json(WebhookList { webhooks }))
}

/// Get an endpoint
#[utoipa::path(get, path = "/v1/webhooks/{id}", operation_id = "get_webhook", tag = "Webhooks",
    params(("id" = String, Path, description = "The endpoint's id.", example = "whk_1f0e2d3c4b5a")),
    responses((status = 200, description = "The endpoint, and whether deliveries to it succeed.", body = Webhook)))]
pub(super) async fn show(
    State(api): State<SharedApi>,
    Extension(key): Extension<ApiKey>,
    Path(id): Path<String>,
) -> Result<Json<Webhook>, Problem> {
    Ok(Json(Webhook::new(&find_owned_endpoint(&api, &key, &id).await?, None)))
}

/// The endpoints of the key's owner that serve the key's purpose.
async fn endpoints_of(api: &SharedApi, key: &ApiKey) -> Result<Vec<Endpoint>, Problem> {
    let endpoints = api.gateway.webhooks.endpoints.list(&key.owner).await?;
    Ok(endpoints.into_iter().filter(|endpoint| endpoint.purpose() == key.purpose).collect())
}

pub(super) async fn find_owned_endpoint(
    api: &SharedApi,
    key: &ApiKey,
    id: &str,
) -> Result<Endpoint, Problem> {
    let endpoints = endpoints_of(api, key).await?;
    endpoints.into_iter().find(|endpoint| endpoint.id == id).ok_or_else(|| unknown_endpoint(id))
}

/// The result of a test.
#[derive(Serialize, ToSchema)]
pub(super) struct WebhookTest {
    /// Whether the endpoint answered with 2xx.
    #[schema(example = false)]
    delivered: bool,
    /// Why the test failed; null if it succeeded.
    #[schema(required, example = "The webhook endpoint answered 500 Internal Server Error.")]
    failure: Option<String>,
}

/// Test an endpoint
///
/// Sends it one signed event of the type `webhook.test`, with an empty `data`, and waits for its answer. There is no
/// retry, and a failure does not count against it.
#[utoipa::path(post, path = "/v1/webhooks/{id}/test", operation_id = "test_webhook", tag = "Webhooks",
    params(("id" = String, Path, description = "The endpoint's id.", example = "whk_1f0e2d3c4b5a")),
    responses((status = 200, description = "What the endpoint answered.", body = WebhookTest)))]
pub(super) async fn test(
    State(api): State<SharedApi>,
    Extension(key): Extension<ApiKey>,
    Path(id): Path<String>,
) -> Result<Json<WebhookTest>, Problem> {
    let failure = api
        .gateway
        .webhooks
        .send_test_event(&find_owned_endpoint(&api, &key, &id).await?)
        .await
        .map_err(Problem::internal)?;
    Ok(Json(WebhookTest { delivered: failure.is_none(), failure }))
}

/// Roll an endpoint's secret
///
/// For 24 hours events have two signatures, by the new secret and by the previous one. Roll twice to invalidate a
/// leaked secret immediately.
#[utoipa::path(post, path = "/v1/webhooks/{id}/roll-secret", operation_id = "roll_webhook_secret", tag = "Webhooks",
    params(
        ("id" = String, Path, description = "The endpoint's id.", example = "whk_1f0e2d3c4b5a"),
        ("Idempotency-Key" = Option<String>, Header, description = "Repeating a request with the same key returns the same secret for 24 hours.", example = "b7e4c7a0-6d5f-4f0e-9f55-3a2f3c1f7d14"),
    ),
    responses((status = 200, description = "The endpoint with its new secret.", body = Webhook)))]
pub(super) async fn roll_secret(
    State(api): State<SharedApi>,
    Extension(key): Extension<ApiKey>,
    Path(id): Path<String>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let (gateway, endpoint) = (&api.gateway, find_owned_endpoint(&api, &key, &id).await?);
    let work = async |_| {
        let secret = signature::new_secret();
        let encrypted = gateway.vault.encrypt(secret.as_bytes()).map_err(Problem::internal)?;
        gateway
            .webhooks
            .endpoints
            .rotate_secret(&id, &encrypted, fairpost::now().plus(SECRET_OVERLAP))
            .await?;
        gateway.store.record_act(Act::IssueSecret { owner: key.owner.to_string(), id: id.clone() }).await?;
        ApiResponse::new(StatusCode::OK, None, &Webhook::new(&endpoint, Some(secret.to_string())))
    };
    run_idempotently(gateway, &key, &headers, &RequestDigest::exact(format!("roll {id}")), work).await
}

/// Enable an endpoint again
///
/// The events that it missed while it was disabled are in `GET /v1/events`, or in `GET /v1/received`.
#[utoipa::path(post, path = "/v1/webhooks/{id}/enable", operation_id = "enable_webhook", tag = "Webhooks",
    params(("id" = String, Path, description = "The endpoint's id.", example = "whk_1f0e2d3c4b5a")),
    responses((status = 200, description = "The endpoint receives events from now on.", body = Webhook)))]
pub(super) async fn enable(
    state: State<SharedApi>,
    key: Extension<ApiKey>,
    Path(id): Path<String>,
) -> Result<Json<Webhook>, Problem> {
    find_owned_endpoint(&state, &key, &id).await?;
    state.gateway.webhooks.endpoints.enable(&key.owner, &id).await?;
    show(state, key, Path(id)).await
}

/// Remove an endpoint
#[utoipa::path(delete, path = "/v1/webhooks/{id}", operation_id = "remove_webhook", tag = "Webhooks",
    params(("id" = String, Path, description = "The endpoint's id.", example = "whk_1f0e2d3c4b5a")),
    responses((status = 204, description = "The endpoint is removed.")))]
pub(super) async fn remove(
    State(api): State<SharedApi>,
    Extension(key): Extension<ApiKey>,
    Path(id): Path<String>,
) -> Result<StatusCode, Problem> {
    find_owned_endpoint(&api, &key, &id).await?;
    let is_removed = api.gateway.webhooks.endpoints.remove(&key.owner, &id).await?;
    if !is_removed {
        return Err(unknown_endpoint(&id));
    }
    api.gateway.store.record_act(Act::RemoveWebhook { id }).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn unknown_endpoint(id: &str) -> Problem {
    let detail = format!(
        "There is no endpoint with the id {id:?}. `GET /v1/webhooks` lists those of this key's owner."
    );
    Problem::new(Code::NotFound, detail)
}
