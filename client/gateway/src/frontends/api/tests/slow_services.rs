//! How many calls a batch has in flight at a key directory and at the scanner.

use axum::http::Method;
use serde_json::{Value, json};

use super::ApiGateway;
use super::features::mail;
use crate::common::concurrently::MAX_JOBS;
use crate::delivery::certify_mail::CopySlots;
use crate::delivery::gateway::MAX_CONCURRENT_COPIES;
use crate::testing::slow_service::SlowService;

fn recipients(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("tenant{number}@example.net")).collect()
}

#[tokio::test]
async fn a_batch_queries_the_directory_for_eight_recipients_at_once() {
    let directory = SlowService::default();
    let api = ApiGateway::open(&format!(
        "[cards.directories]\n'example.net' = '{}'",
        directory.serve_not_found().await
    ))
    .await;
    let mut to = recipients(20);
    let refused = api.post("/v1/batches", &mail(json!({"from": "carl@example.com", "to": to}))).await;
    assert_eq!((refused.status / 100, directory.peak_and_total()), (4, (0, 0)));

    // The first recipient is checked alone, and a customer has no directory.
    to.insert(0, "carl@example.com".to_owned());
    directory.hold_until(MAX_JOBS);
    let sent = api.post("/v1/batches", &mail(json!({"to": to}))).await;
    assert_eq!((sent.status, directory.peak_and_total()), (201, (MAX_JOBS, 20)));
    let listed: Vec<Value> =
        sent.json()["mails"].as_array().unwrap().iter().map(|mail| mail["to"].clone()).collect();
    assert_eq!(json!(listed), json!(to));
}

#[tokio::test]
async fn another_customer_sends_while_a_batch_waits_for_the_scanner() {
    let scanner = SlowService::default();
    let api =
        ApiGateway::open(&format!("[scanner]\naddress = '{}'", scanner.serve_scanner("tenant").await)).await;
    let to = [vec!["first@example.net".to_owned()], recipients(20)].concat();
    let (batch, other_key) =
        (mail(json!({"to": to})), format!("Bearer {}", api.create_key("example.com").await));
    scanner.hold_until(usize::MAX);
    let other_customer = async {
        scanner.await_peak(MAX_CONCURRENT_COPIES).await;
        let headers = [("authorization", other_key.as_str()), ("content-type", "application/json")];
        let body = mail(json!({"from": "carl@example.com"})).to_string();
        assert_eq!(api.request(Method::POST, "/v1/mails", &headers, body).await.status, 201);
        assert_eq!(scanner.peak_and_total(), (MAX_CONCURRENT_COPIES, MAX_CONCURRENT_COPIES));
        scanner.release();
    };
    let (sent, ()) = tokio::join!(Box::pin(api.post("/v1/batches", &batch)), Box::pin(other_customer));
    assert_eq!((sent.status, scanner.peak_and_total()), (201, (MAX_CONCURRENT_COPIES, 20)));
}

#[tokio::test]
async fn requests_share_the_slots_for_further_copies() {
    let api = ApiGateway::open("").await;
    let take = |copies, bytes| CopySlots::take(&api.gateway, copies, bytes);
    assert_eq!([0, 30_000_000, 30_000_001].map(|bytes| take(100, bytes).count()), [4, 4, 1]);
    let slots = [take(2, 0), take(100, 0), take(100, 0)];
    assert_eq!(slots.each_ref().map(CopySlots::count), [2, 3, 1]);
}
