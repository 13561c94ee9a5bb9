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
use hmac::Mac as _;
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
    pub(super) answers: mpsc::UnboundedSender<Option<StatusCode>>,
}

struct Door {
    calls: mpsc::UnboundedSender<(HeaderMap, Bytes)>,
    answers: Mutex<mpsc::UnboundedReceiver<Option<StatusCode>>>,
}

/// Answers as it was told before, else with 204; none: never.
async fn take(State(door): State<Arc<Door>>, headers: HeaderMap, body: Bytes) -> impl IntoResponse {
    door.calls.send((headers, body)).unwrap();
    let answer = door.answers.lock().await.try_recv().unwrap_or(Some(StatusCode::NO_CONTENT));
    match answer {
        Some(status) => (status, [("location", "/other"), ("retry-after", "7200")]),
        None => std::future::pending().await,
    }
}

impl Receiver {
    pub(super) async fn new() -> Self {
        let ((to_calls, calls), (answers, to_answers)) =
            (mpsc::unbounded_channel(), mpsc::unbounded_channel());
        let door = Arc::new(Door { calls: to_calls, answers: Mutex::new(to_answers) });
        let router = Router::new().route("/hook", post(take)).with_state(door);
        Self { url: serve_http(router).await, calls: Mutex::new(calls), answers }
    }

    pub(super) async fn call(&self) -> (HeaderMap, Bytes) {
        self.calls.lock().await.recv().await.unwrap()
    }

    pub(super) async fn is_quiet(&self) -> bool {
        self.calls.lock().await.try_recv().is_err()
    }
}

async fn gateway_allowing(receivers: &[&Receiver]) -> ApiGateway {
    let allowed: Vec<&str> = receivers.iter().map(|receiver| receiver.url.as_str()).collect();
    ApiGateway::with_settings(&format!("internal_webhooks = {allowed:?}")).await
}

/// Registers a webhook endpoint and returns its ID and secret.
pub(super) async fn add(api: &ApiGateway, receiver: &Receiver, events: Value) -> (String, String) {
    let answer =
        api.post("/v1/webhooks", &json!({"url": format!("{}/hook", receiver.url), "events": events})).await;
    assert_eq!(answer.status, 201, "{answer:?}");
    (answer.text("id"), answer.text("secret"))
}

pub(super) async fn tell(api: &ApiGateway, mail: &Mail, stage: Stage, now: Timestamp) -> TaskOutcome {
    let webhooks = &api.gateway.webhooks;
    if webhooks.deliver_event(mail, stage, now).await.unwrap() == TaskOutcome::Done {
        return TaskOutcome::Done;
    }
    // A slow machine may take longer than whoever does the task waits.
    while !webhooks.is_idle() {
        sleep(Duration::from_millis(5)).await;
    }
    webhooks.deliver_event(mail, stage, now).await.unwrap()
}

#[tokio::test]
async fn events_are_signed_and_come_once() {
    let receiver = Receiver::new().await;
    let api = gateway_allowing(&[&receiver]).await;
    let (_, secret) = add(&api, &receiver, json!([])).await;
    let mail = api.add_mail("anna@example.org", Stage::Accepted, 0).await;
    let now = fairpost::now();
    assert_eq!(tell(&api, &mail, Stage::Sent, now).await, TaskOutcome::Done);
    let (headers, body) = receiver.call().await;
    let header = |name: &str| headers[name].to_str().unwrap().to_owned();
    let event: Value = serde_json::from_slice(&body).unwrap();
    let document = openapi::document();
    conformance::expect_fits(&document, &json!({"$ref": "#/components/schemas/Event"}), &event, "event");
    // The mail goes on, and the event is about what was.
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
    let (id, _) = add(&api, &failing, json!([])).await;
    add(&api, &healthy, json!([])).await;
    let mail = api.add_mail("anna@example.org", Stage::Accepted, 0).await;
    for answer in [StatusCode::INTERNAL_SERVER_ERROR, StatusCode::FOUND] {
        failing.answers.send(Some(answer)).unwrap();
    }
    let start = fairpost::now();
    let TaskOutcome::Again(due) = tell(&api, &mail, Stage::Accepted, start).await else {
        panic!("it has failed")
    };
    // The endpoint asked for two hours.
    assert!(due >= start.plus(Span::from_seconds(7200)));
    let first = failing.call().await;
    healthy.call().await;
    assert!(api.get(&format!("/v1/webhooks/{id}")).await.text("failure").contains("500"));

    assert_eq!(tell(&api, &mail, Stage::Accepted, start).await, TaskOutcome::Again(due));
    let TaskOutcome::Again(due) = tell(&api, &mail, Stage::Accepted, due).await else {
        panic!("it has failed again")
    };
    assert!(api.get(&format!("/v1/webhooks/{id}")).await.text("failure").contains("redirects"));
    assert_eq!(tell(&api, &mail, Stage::Accepted, due).await, TaskOutcome::Done);
    for again in [failing.call().await, failing.call().await] {
        assert_eq!((&again.0["webhook-id"], &again.1), (&first.0["webhook-id"], &first.1));
    }
    assert!(healthy.is_quiet().await && failing.is_quiet().await);
    assert_eq!(api.get(&format!("/v1/webhooks/{id}")).await.json()["failing_since"], Value::Null);
}

#[tokio::test]
async fn a_slow_endpoint_delays_no_other() {
    let (slow, healthy) = (Receiver::new().await, Receiver::new().await);
    let api = gateway_allowing(&[&slow, &healthy]).await;
    add(&api, &slow, json!([])).await;
    add(&api, &healthy, json!([])).await;
    slow.answers.send(None).unwrap();
    let mail = api.add_mail("anna@example.org", Stage::Accepted, 0).await;
    // It comes back though there is no answer yet, and calls neither of them twice.
    let start = fairpost::now();
    let webhooks = &api.gateway.webhooks;
    let TaskOutcome::Again(due) = webhooks.deliver_event(&mail, Stage::Accepted, start).await.unwrap() else {
        panic!("there is no answer")
    };
    slow.call().await;
    healthy.call().await;
    let again = webhooks.deliver_event(&mail, Stage::Accepted, start).await.unwrap();
    assert_eq!(again, TaskOutcome::Again(due));
    assert!(slow.is_quiet().await && healthy.is_quiet().await);
}

#[tokio::test]
async fn endpoints_that_fail_for_long_are_switched_off() {
    let receiver = Receiver::new().await;
    let api = gateway_allowing(&[&receiver]).await;
    let (id, _) = add(&api, &receiver, json!([])).await;
    let mail = api.add_mail("anna@example.org", Stage::Accepted, 0).await;
    let (start, mut now, mut tries) = (fairpost::now(), fairpost::now(), 0);
    loop {
        receiver.answers.send(Some(StatusCode::NOT_FOUND)).unwrap();
        tries += 1;
        match tell(&api, &mail, Stage::Accepted, now).await {
            TaskOutcome::Again(due) => now = due,
            progress => break assert_eq!(progress, TaskOutcome::Done),
        }
    }
    assert!(tries > 5 && now >= start.plus(Span::from_seconds(3 * 86_400)), "{tries} tries until {now}");
    let endpoint = api.get(&format!("/v1/webhooks/{id}")).await.json();
    assert!(endpoint["disabled"].is_string() && endpoint["failing_since"].is_string(), "{endpoint}");
    while !receiver.is_quiet().await {}

    assert_eq!(tell(&api, &mail, Stage::Withdrawn, now).await, TaskOutcome::Done);
    assert!(receiver.is_quiet().await);
    let enabled = api.request(Method::POST, &format!("/v1/webhooks/{id}/enable"), &[], "").await;
    assert_eq!((enabled.status, &enabled.json()["disabled"]), (200, &Value::Null));
    tell(&api, &mail, Stage::Refused, now).await;
    receiver.call().await;
}

#[tokio::test]
async fn an_endpoint_that_answers_410_is_disabled() {
    let receiver = Receiver::new().await;
    let api = gateway_allowing(&[&receiver]).await;
    let (id, _) = add(&api, &receiver, json!([])).await;
    let mail = api.add_mail("anna@example.org", Stage::Accepted, 0).await;
    receiver.answers.send(Some(StatusCode::GONE)).unwrap();
    assert_eq!(tell(&api, &mail, Stage::Accepted, fairpost::now()).await, TaskOutcome::Done);
    assert!(api.get(&format!("/v1/webhooks/{id}")).await.json()["disabled"].is_string());
}

#[tokio::test]
async fn endpoints_get_only_their_own_events() {
    let receiver = Receiver::new().await;
    let api = gateway_allowing(&[&receiver]).await;
    let (id, _) = add(&api, &receiver, json!(["mail.accepted"])).await;
    let now = fairpost::now();
    let own = api.add_mail("anna@example.org", Stage::Accepted, 0).await;
    let other = api.add_mail("eve@example.com", Stage::Accepted, 0).await;
    tell(&api, &own, Stage::Sent, now).await;
    tell(&api, &other, Stage::Accepted, now).await;
    assert!(receiver.is_quiet().await);
    tell(&api, &own, Stage::Accepted, now).await;
    receiver.call().await;
    let removed = api.request(Method::DELETE, &format!("/v1/webhooks/{id}"), &[], "").await;
    assert_eq!(removed.status, 204);
    tell(&api, &own, Stage::Accepted, now).await;
    assert!(receiver.is_quiet().await);
}

#[tokio::test]
async fn a_name_of_this_machine_is_not_called() {
    let receiver = Receiver::new().await;
    // Another place is allowed, and this one is not.
    let api = ApiGateway::with_settings("internal_webhooks = ['http://127.0.0.1:1']").await;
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
    // Where a name leads is known when it is called.
    let answer = api.post("/v1/webhooks", &json!({"url": format!("https://localhost:{port}/hook")})).await;
    let mail = api.add_mail("anna@example.org", Stage::Accepted, 0).await;
    assert!(matches!(tell(&api, &mail, Stage::Accepted, fairpost::now()).await, TaskOutcome::Again(_)));
    let failure = api.get(&format!("/v1/webhooks/{}", answer.text("id"))).await.text("failure");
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
        let answer = api.request(method, &format!("/v1/webhooks/{id}{path}"), &other, "").await;
        assert_eq!(answer.problem(), (404, "not_found".to_owned()));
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
