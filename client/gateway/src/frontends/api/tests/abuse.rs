//! Tests of what limits an account, and of what keeps it from delaying others.

use futures::future::join_all;
use serde_json::{Value, json};

use super::ApiGateway;
use super::idempotency::send;
use crate::testing::postgres::Server;

fn mail(to: Value, factor: Value) -> Value {
    json!({"from": "anna@example.org", "to": to, "subject": "Notice", "text": "June.", "factor": factor})
}

async fn check_limits(database: &str) {
    let settings = "[relay]\npickup_url = 'https://pickup.example.org'\n[sms]\nurl = 'https://sms.example'\n\
                    [domains.'example.org']\nmails_per_day = 3\nsms_mails_per_day = 1";
    let api = ApiGateway::with_database(database, settings).await;
    let sms = mail(json!("ben@example.net"), json!({"sms": "+41791234567"}));
    assert_eq!(send(&api, "first", &sms).await.status, 201);
    assert!(
        api.post("/v1/mails", &sms).await.text("detail").contains("1 certified mails with a code by SMS")
    );
    let batch = mail(json!(["a@example.net", "b@example.net", "c@example.net"]), Value::Null);
    assert_eq!(api.post("/v1/batches", &batch).await.problem().1, "mail_refused");

    let plain = mail(json!("ben@example.net"), Value::Null);
    let responses = join_all((0..6).map(|_| api.post("/v1/mails", &plain))).await;
    assert_eq!(responses.iter().filter(|response| response.status == 201).count(), 2);
    assert_eq!(send(&api, "first", &sms).await.status, 201, "a retry sends nothing");
    crate::testing::send(&api.gateway, "carl@example.com", "ben@example.net", "Another domain").await;
    api.gateway.store.execute_sql("UPDATE daily_counts SET day = day - 1").await;
    assert_eq!(api.post("/v1/batches", &batch).await.status, 201);
}

#[tokio::test]
async fn daily_limits_refuse_only_the_excess() {
    Box::pin(check_limits("")).await;
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn daily_limits_hold_on_postgresql() {
    let server = Server::start();
    Box::pin(check_limits(&format!("database = '{}'", server.address("postgres")))).await;
}

#[tokio::test]
async fn batches_hold_up_no_single_mail() {
    let api = ApiGateway::new().await;
    let batch = mail((0..25).map(|number| format!("{number}@example.net")).collect(), Value::Null);
    let mut task_changes = api.gateway.store.watch_tasks();
    let single = async {
        task_changes.changed().await.unwrap();
        api.post("/v1/mails", &mail(json!("ben@example.net"), Value::Null)).await
    };
    tokio::select! {
        _ = futures::future::select_all((0..8).map(|_| Box::pin(api.post("/v1/batches", &batch)))) => {
            panic!("the single mail must finish before any batch")
        }
        response = single => assert_eq!(response.status, 201),
    }
}
