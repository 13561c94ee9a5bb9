//! Tests of webhooks, with local receivers that the configuration explicitly allows.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::IntoResponse;
use axum::routing::post;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use fairpost::{Span, Timestamp};
use hmac::{KeyInit as _, Mac as _};
use serde_json::{Value, json};
use tokio::sync::{Mutex, mpsc};
use tokio::time::sleep;

use super::{ApiGateway, conformance};
use crate::frontends::api::openapi;
use crate::model::{Mail, Stage, TaskOutcome};
use crate::testing::serve_http;

/// An HTTP server that receives webhook calls.
pub(super) struct Receiver {
    pub(super) url: String,
    calls: Mutex<mpsc::UnboundedReceiver<(HeaderMap, Bytes)>>,
    pub(super) statuses: mpsc::UnboundedSender<Option<StatusCode>>,
}

struct ReceiverState {
    calls: mpsc::UnboundedSender<(HeaderMap, Bytes)>,
    statuses: Mutex<mpsc::UnboundedReceiver<Option<StatusCode>>>,
}

/// Responds with the next queued status, or else with 204. A queued `None` makes the call hang.
async fn handle_call(
    State(state): State<Arc<ReceiverState>>,
    headers: HeaderMap,
    body: Bytes,
) -> impl IntoResponse {
    state.calls.send((headers, body)).unwrap();
    let response = state.statuses.lock().await.try_recv().unwrap_or(Some(StatusCode::NO_CONTENT));
    match response {
        Some(status) => (status, [("location", "/other"), ("retry-after", "7200")]),
        None => std::future::pending().await,
    }
}

impl Receiver {
    pub(super) async fn new() -> Self {
        let ((call_sender, calls), (statuses, status_receiver)) =
            (mpsc::unbounded_channel(), mpsc::unbounded_channel());
        let state = Arc::new(ReceiverState { calls: call_sender, statuses: Mutex::new(status_receiver) });
        let router = Router::new().route("/hook", post(handle_call)).with_state(state);
        Self { url: serve_http(router).await, calls: Mutex::new(calls), statuses }
    }

    pub(super) async fn next_call(&self) -> (HeaderMap, Bytes) {
        self.calls.lock().await.recv().await.unwrap()
    }

    pub(super) async fn is_quiet(&self) -> bool {
        self.calls.lock().await.try_recv().is_err()
    }
}

async fn gateway_allowing(receivers: &[&Receiver]) -> ApiGateway {
    let allowed: Vec<&str> = receivers.iter().map(|receiver| receiver.url.as_str()).collect();
    ApiGateway::open(&format!("internal_webhooks = {allowed:?}")).await
}

/// Registers a webhook endpoint and returns its ID and secret.
pub(super) async fn add_webhook(api: &ApiGateway, receiver: &Receiver, events: Value) -> (String, String) {
    let response =
        api.post("/v1/webhooks", &json!({"url": format!("{}/hook", receiver.url), "events": events})).await;
    assert_eq!(response.status, 201, "{response:?}");
    (response.text("id"), response.text("secret"))
}

pub(super) async fn run_calls(api: &ApiGateway, mail: &Mail, stage: Stage, now: Timestamp) -> TaskOutcome {
    let webhooks = &api.gateway.webhooks;
    if webhooks.deliver_event(mail, stage, now).await.unwrap() == TaskOutcome::Done {
        return TaskOutcome::Done;
    }
    // On a slow machine, the call may outlast the time for which the task waits.
    while !webhooks.is_idle() {
        sleep(Duration::from_millis(5)).await;
    }
    webhooks.deliver_event(mail, stage, now).await.unwrap()
}

#[tokio::test]
async fn events_are_signed_and_come_once() {
    let receiver = Receiver::new().await;
    let api = gateway_allowing(&[&receiver]).await;
    let (_, secret) = add_webhook(&api, &receiver, json!([])).await;
    let mail = api.add_mail("anna@example.org", Stage::Accepted, 0).await;
    let now = fairpost::now();
    assert_eq!(run_calls(&api, &mail, Stage::Sent, now).await, TaskOutcome::Done);
    let (headers, body) = receiver.next_call().await;
    let header = |name: &str| headers[name].to_str().unwrap().to_owned();
    let event: Value = serde_json::from_slice(&body).unwrap();
    let document = openapi::document();
    conformance::expect_conforms(&document, &json!({"$ref": "#/components/schemas/Event"}), &event, "event");
    // The event shows the stage that it is about, although the mail has moved on.
    assert_eq!(
        (&event["type"], &event["data"]["stage"], &event["id"]),
        (&json!("mail.sent"), &json!("sent"), &json!(header("webhook-id")))
    );

    let secret = BASE64_STANDARD.decode(secret.strip_prefix("whsec_").unwrap()).unwrap();
    let mut mac = hmac::Hmac::<sha2::Sha256>::new_from_slice(&secret).unwrap();
    mac.update(format!("{}.{}.", header("webhook-id"), header("webhook-timestamp")).as_bytes());
    mac.update(&body);
    let signature = header("webhook-signature");
    mac.verify_slice(&BASE64_STANDARD.decode(signature.strip_prefix("v1,").unwrap()).unwrap()).unwrap();
    assert!(receiver.is_quiet().await);
}

#[tokio::test]
async fn an_event_is_retried_at_a_failing_endpoint() {
    let (failing, healthy) = (Receiver::new().await, Receiver::new().await);
    let api = gateway_allowing(&[&failing, &healthy]).await;
    let (id, _) = add_webhook(&api, &failing, json!([])).await;
    add_webhook(&api, &healthy, json!([])).await;
    let mail = api.add_mail("anna@example.org", Stage::Accepted, 0).await;
    for response in [StatusCode::INTERNAL_SERVER_ERROR, StatusCode::FOUND] {
        failing.statuses.send(Some(response)).unwrap();
    }
    let start = fairpost::now();
    let TaskOutcome::Again(due) = run_calls(&api, &mail, Stage::Accepted, start).await else {
        panic!("a failed call is retried")
    };
    // The endpoint asked for two hours.
    assert!(due >= start.plus(Span::from_seconds(7200)));
    let first = failing.next_call().await;
    healthy.next_call().await;
    assert!(api.get(&format!("/v1/webhooks/{id}")).await.text("failure").contains("500"));

    assert_eq!(run_calls(&api, &mail, Stage::Accepted, start).await, TaskOutcome::Again(due));
    let TaskOutcome::Again(due) = run_calls(&api, &mail, Stage::Accepted, due).await else {
        panic!("the second failure is retried")
    };
    assert!(api.get(&format!("/v1/webhooks/{id}")).await.text("failure").contains("redirects"));
    assert_eq!(run_calls(&api, &mail, Stage::Accepted, due).await, TaskOutcome::Done);
    for again in [failing.next_call().await, failing.next_call().await] {
        assert_eq!((&again.0["webhook-id"], &again.1), (&first.0["webhook-id"], &first.1));
    }
    assert!(healthy.is_quiet().await && failing.is_quiet().await);
    assert_eq!(api.get(&format!("/v1/webhooks/{id}")).await.json()["failing_since"], Value::Null);
}

#[tokio::test]
async fn a_slow_endpoint_delays_no_other() {
    let (slow, healthy) = (Receiver::new().await, Receiver::new().await);
    let api = gateway_allowing(&[&slow, &healthy]).await;
    add_webhook(&api, &slow, json!([])).await;
    add_webhook(&api, &healthy, json!([])).await;
    slow.statuses.send(None).unwrap();
    let mail = api.add_mail("anna@example.org", Stage::Accepted, 0).await;
    // The task returns while the slow call hangs, and calls neither endpoint twice.
    let start = fairpost::now();
    let webhooks = &api.gateway.webhooks;
    let TaskOutcome::Again(due) = webhooks.deliver_event(&mail, Stage::Accepted, start).await.unwrap() else {
        panic!("the unanswered call stays queued")
    };
    slow.next_call().await;
    healthy.next_call().await;
    let again = webhooks.deliver_event(&mail, Stage::Accepted, start).await.unwrap();
    assert_eq!(again, TaskOutcome::Again(due));
    assert!(slow.is_quiet().await && healthy.is_quiet().await);
}

#[tokio::test]
async fn a_failing_endpoint_stays_enabled() {
    let receiver = Receiver::new().await;
    let api = gateway_allowing(&[&receiver]).await;
    let (id, _) = add_webhook(&api, &receiver, json!([])).await;
    let mail = api.add_mail("anna@example.org", Stage::Accepted, 0).await;
    let (start, mut now, mut tries) = (fairpost::now(), fairpost::now(), 0);
    loop {
        receiver.statuses.send(Some(StatusCode::NOT_FOUND)).unwrap();
        tries += 1;
        match run_calls(&api, &mail, Stage::Accepted, now).await {
            TaskOutcome::Again(due) => now = due,
            outcome => break assert_eq!(outcome, TaskOutcome::Done),
        }
    }
    assert!(tries > 5 && now >= start.plus(Span::from_seconds(10 * 86_400)), "{tries} tries until {now}");
    let endpoint = api.get(&format!("/v1/webhooks/{id}")).await.json();
    assert!(endpoint["disabled"].is_null() && endpoint["failing_since"].is_string(), "{endpoint}");
    while !receiver.is_quiet().await {}

    run_calls(&api, &mail, Stage::Refused, now).await;
    receiver.next_call().await;
}

#[tokio::test]
async fn an_endpoint_that_answers_410_is_disabled() {
    let receiver = Receiver::new().await;
    let api = gateway_allowing(&[&receiver]).await;
    let (id, _) = add_webhook(&api, &receiver, json!([])).await;
    let mail = api.add_mail("anna@example.org", Stage::Accepted, 0).await;
    receiver.statuses.send(Some(StatusCode::GONE)).unwrap();
    assert_eq!(run_calls(&api, &mail, Stage::Accepted, fairpost::now()).await, TaskOutcome::Done);
    assert!(api.get(&format!("/v1/webhooks/{id}")).await.json()["disabled"].is_string());
    receiver.next_call().await;

    assert_eq!(run_calls(&api, &mail, Stage::Withdrawn, fairpost::now()).await, TaskOutcome::Done);
    assert!(receiver.is_quiet().await);
    let enabled = api.request(Method::POST, &format!("/v1/webhooks/{id}/enable"), &[], "").await;
    assert_eq!((enabled.status, &enabled.json()["disabled"]), (200, &Value::Null));
    run_calls(&api, &mail, Stage::Refused, fairpost::now()).await;
    receiver.next_call().await;
}

#[tokio::test]
async fn endpoints_get_only_their_own_events() {
    let receiver = Receiver::new().await;
    let api = gateway_allowing(&[&receiver]).await;
    let (id, _) = add_webhook(&api, &receiver, json!(["mail.accepted"])).await;
    let now = fairpost::now();
    let own = api.add_mail("anna@example.org", Stage::Accepted, 0).await;
    let other = api.add_mail("eve@example.com", Stage::Accepted, 0).await;
    run_calls(&api, &own, Stage::Sent, now).await;
    run_calls(&api, &other, Stage::Accepted, now).await;
    assert!(receiver.is_quiet().await);
    run_calls(&api, &own, Stage::Accepted, now).await;
    receiver.next_call().await;
    let removed = api.request(Method::DELETE, &format!("/v1/webhooks/{id}"), &[], "").await;
    assert_eq!(removed.status, 204);
    run_calls(&api, &own, Stage::Accepted, now).await;
    assert!(receiver.is_quiet().await);
}

#[tokio::test]
async fn a_name_of_this_machine_is_not_called() {
    let receiver = Receiver::new().await;
    // The configuration allows another port, but not the receiver's.
    let api = ApiGateway::open("internal_webhooks = ['http://127.0.0.1:1']").await;
    let port = receiver.url.rsplit(':').next().unwrap();
    for url in [
        format!("{}/hook", receiver.url),
        format!("https://127.0.0.1:{port}/hook"),
        format!("https://[::1]:{port}/hook"),
    ] {
        assert_eq!(
            api.post("/v1/webhooks", &json!({"url": url})).await.problem(),
            (422, "invalid_field".to_owned()),
            "{url}"
        );
    }
    // A host name is resolved and checked only when the webhook is called.
    let response = api.post("/v1/webhooks", &json!({"url": format!("https://localhost:{port}/hook")})).await;
    let mail = api.add_mail("anna@example.org", Stage::Accepted, 0).await;
    assert!(matches!(run_calls(&api, &mail, Stage::Accepted, fairpost::now()).await, TaskOutcome::Again(_)));
    let failure = api.get(&format!("/v1/webhooks/{}", response.text("id"))).await.text("failure");
    assert!(failure.contains("no public IP address"), "{failure}");
    assert!(receiver.is_quiet().await);
}

#[tokio::test]
async fn endpoints_belong_to_their_owner() {
    let api = ApiGateway::new().await;
    let new = json!({"url": "https://example.org/hook", "events": ["mail.sent"]});
    let id = api.post("/v1/webhooks", &new).await.text("id");
    assert!(api.get(&format!("/v1/webhooks/{id}")).await.json().get("secret").is_none());
    let other = format!("Bearer {}", api.create_key("example.com").await);
    let other = [("authorization", other.as_str())];
    for (method, path) in [(Method::GET, ""), (Method::DELETE, ""), (Method::POST, "/enable")] {
        let response = api.request(method, &format!("/v1/webhooks/{id}{path}"), &other, "").await;
        assert_eq!(response.problem(), (404, "not_found".to_owned()));
    }
    assert_eq!(api.request(Method::GET, "/v1/webhooks", &other, "").await.json()["webhooks"], json!([]));
    assert_eq!(api.get("/v1/webhooks").await.json()["webhooks"].as_array().unwrap().len(), 1);
    for _ in 1..16 {
        assert_eq!(api.post("/v1/webhooks", &new).await.status, 201);
    }
    assert_eq!(api.post("/v1/webhooks", &new).await.problem(), (409, "too_many_webhooks".to_owned()));
    let unknown = json!({"url": "https://example.org/hook", "events": ["mail.read"]});
    assert_eq!(api.post("/v1/webhooks", &unknown).await.problem(), (422, "invalid_field".to_owned()));
}
