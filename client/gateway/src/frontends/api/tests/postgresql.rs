//! Tests the API on PostgreSQL, by executing each of its SQL statements once.

use axum::http::{Method, StatusCode};
use fairpost::{Span, Timestamp};
use serde_json::{Value, json};

use super::ApiGateway;
use super::idempotency::{lose_responses, new_mail, send};
use super::webhooks::{Receiver, add_webhook, run_calls};

use crate::model::Stage;
use crate::model::TaskOutcome;
use crate::testing::postgres::Server;

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn postgresql_serves_as_sqlite_does() {
    let (server, receiver) = (Server::start(), Receiver::new().await);
    let database = format!("database = '{}'", server.database("api").await);
    let api =
        ApiGateway::with_database(&database, &format!("internal_webhooks = ['{}']", receiver.url)).await;

    let first = send(&api, "a", &new_mail()).await;
    assert_eq!(first.status, 201, "{first:?}");
    assert_eq!(send(&api.open_second().await, "a", &new_mail()).await.json(), first.json());
    lose_responses(&api, Timestamp::EPOCH).await;
    assert_eq!(send(&api, "a", &new_mail()).await.json(), first.json());
    assert_eq!(send(&api, "b", &json!({"from": "anna"})).await.status, 400);

    super::conformance::expect_odd_bytes_refused(&api).await;

    for second in 0..3 {
        api.add_mail("bob@example.org", Stage::Accepted, second).await;
    }
    let page = api.get("/v1/mails?limit=2&stage=accepted").await.json();
    let next = format!("/v1/mails?stage=accepted&cursor={}", page["next"].as_str().unwrap());
    assert_eq!(api.get(&next).await.json()["mails"].as_array().unwrap().len(), 1);

    let (id, _) = add_webhook(&api, &receiver, json!(["mail.accepted"])).await;
    let (mail, start) = (api.add_mail("anna@example.org", Stage::Accepted, 9).await, fairpost::now());
    receiver.statuses.send(Some(StatusCode::BAD_GATEWAY)).unwrap();
    let TaskOutcome::Again(due) = run_calls(&api, &mail, Stage::Accepted, start).await else {
        panic!("a failed call is retried")
    };
    assert_eq!(run_calls(&api, &mail, Stage::Accepted, due).await, TaskOutcome::Done);
    receiver.statuses.send(Some(StatusCode::GONE)).unwrap();
    let later = due.plus(Span::from_seconds(1));
    assert_eq!(run_calls(&api, &mail, Stage::Accepted, later).await, TaskOutcome::Done);
    assert!(api.get(&format!("/v1/webhooks/{id}")).await.json()["disabled"].is_string());
    let enabled = api.request(Method::POST, &format!("/v1/webhooks/{id}/enable"), &[], "").await;
    assert_eq!(enabled.json()["disabled"], Value::Null);
    assert_eq!(api.request(Method::DELETE, &format!("/v1/webhooks/{id}"), &[], "").await.status, 204);

    let database = api.gateway.store.database();
    let [key] = database.api_keys().await.unwrap().try_into().unwrap();
    assert!(database.remove_api_key(&key.id).await.unwrap());
    assert_eq!(api.get("/v1/mails").await.status, 401);
}
