//! Tests of requests that are retried with the same idempotency key.

use axum::http::Method;
use fairpost::Timestamp;
use serde_json::{Value, json};

use super::{ApiGateway, ApiResponse};
use crate::storage::store::millis;

pub(super) fn new_mail() -> Value {
    let file = json!({"name": "a.pdf", "type": "application/pdf", "content": "JVBERi0xLjcK"});
    json!({"from": "anna@example.org", "to": "ben@example.net", "subject": "Notice", "text": "June.", "html": "June.", "attachments": [file]})
}

pub(super) async fn send(api: &ApiGateway, key: &str, mail: &Value) -> ApiResponse {
    let headers = [("content-type", "application/json"), ("idempotency-key", key)];
    api.request(Method::POST, "/v1/mails", &headers, mail.to_string()).await
}

/// Erases the stored responses, as if the gateway had crashed before recording them. Their leases expire at `lease`.
pub(super) async fn lose_responses(api: &ApiGateway, lease: Timestamp) {
    let query = "UPDATE api_requests SET answer = NULL, lease = $1";
    sqlx::query(query).bind(millis(lease)).execute(&*api.gateway.store.database().pool()).await.unwrap();
}

#[tokio::test]
async fn the_same_request_gets_the_first_answer() {
    let api = ApiGateway::new().await;
    let first = send(&api, "a", &new_mail()).await;
    assert_eq!((first.status, first.header("idempotent-replayed")), (201, None));
    for api in [&api, &api.open_second().await] {
        let again = send(api, "a", &new_mail()).await;
        assert_eq!((again.status, again.json()), (201, first.json()));
        assert_eq!(
            (again.header("idempotent-replayed"), again.header("location")),
            (Some("true"), first.header("location"))
        );
    }
    assert_ne!(send(&api, "b", &new_mail()).await.text("id"), first.text("id"));
}

#[tokio::test]
async fn another_request_with_the_key_is_refused() {
    let api = ApiGateway::new().await;
    send(&api, "a", &new_mail()).await;
    let mut other = new_mail();
    other["to"] = "carla@example.net".into();
    assert_eq!(send(&api, "a", &other).await.problem(), (422, "idempotency_key_reused".to_owned()));
    for wrong in ["", &"a".repeat(256), "ü"] {
        assert_eq!(send(&api, wrong, &other).await.problem(), (400, "invalid_request".to_owned()));
    }
}

#[tokio::test]
async fn a_request_under_way_is_not_repeated() {
    let api = ApiGateway::new().await;
    let first = send(&api, "a", &new_mail()).await;
    lose_responses(&api, Timestamp::MAX).await;
    let refused = send(&api, "a", &new_mail()).await;
    assert_eq!(refused.problem(), (409, "request_under_way".to_owned()));
    assert!(refused.header("retry-after").is_some());
    // The lease expires. Another gateway repeats the request, and finds the mail already sealed.
    lose_responses(&api, Timestamp::EPOCH).await;
    let again = send(&api.open_second().await, "a", &new_mail()).await;
    assert_eq!(again.json(), first.json());
    assert_eq!(api.get("/v1/mails").await.json()["mails"].as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn a_refused_request_can_be_corrected() {
    let api = ApiGateway::new().await;
    let mut wrong = new_mail();
    wrong["to"] = "ben".into();
    assert_eq!(send(&api, "a", &wrong).await.problem(), (422, "invalid_field".to_owned()));
    assert_eq!(send(&api, "a", &new_mail()).await.status, 201);
}

#[tokio::test]
async fn answers_are_kept_for_a_day() {
    let api = ApiGateway::new().await;
    let first = send(&api, "a", &new_mail()).await;
    let query = "UPDATE api_requests SET created = created - 86400001";
    api.gateway.store.execute_sql(query).await;
    assert_ne!(send(&api, "a", &new_mail()).await.text("id"), first.text("id"));
}
