//! Tests of requests that end with a refusal after they have stored a mail.

use axum::http::Method;
use fairpost::Timestamp;
use serde_json::{Value, json};

use super::features::{mail, values};
use super::idempotency::{lose_responses, new_mail, send};
use super::{ApiGateway, ApiResponse};
use crate::frontends::api::idempotency::renew_lease;
use crate::testing::postgres::Server;

const DAILY_LIMIT: &str = "[domains.'example.org']\nmails_per_day = 6";

async fn send_batch(api: &ApiGateway, key: &str, count: usize) -> ApiResponse {
    let to: Vec<_> = (0..count).map(|index| format!("{key}{index}@example.net")).collect();
    let headers = [("content-type", "application/json"), ("idempotency-key", key)];
    api.request(Method::POST, "/v1/batches", &headers, mail(json!({"to": to})).to_string()).await
}

fn ids(batch: &ApiResponse) -> Vec<Value> {
    batch.json()["mails"].as_array().unwrap().iter().map(|mail| mail["id"].clone()).collect()
}

fn count_files(path: &std::path::Path) -> usize {
    std::fs::read_dir(path)
        .map_or(1, |entries| entries.map(|entry| count_files(&entry.unwrap().path())).sum())
}

/// `trigger` lets each stored mail use up two more of the daily limit, as concurrent requests would.
async fn check_limit_within_a_batch(database: &str, trigger: &str) {
    let api = ApiGateway::with_database(database, DAILY_LIMIT).await;
    api.gateway.store.execute_sql(trigger).await;
    let stopped = send_batch(&api, "a", 4).await;
    assert_eq!((stopped.problem().1, stopped.text("daily_limit")), ("mail_refused".into(), "mails".into()));
    let sent_ids = stopped.json()["mails"].as_array().unwrap().clone();
    assert_eq!(sent_ids.len(), 2);
    for (count, code) in [(4, "mail_refused"), (3, "idempotency_key_reused"), (4, "mail_refused")] {
        let refused = send_batch(&api, "a", count).await;
        assert_eq!((refused.problem().1.as_str(), &refused.json()["mails"]), (code, &json!(sent_ids)));
    }
    let unsent = send_batch(&api, "b", 4).await;
    assert_eq!((unsent.status, &unsent.json()["mails"]), (422, &Value::Null));

    api.gateway.store.execute_sql("DELETE FROM daily_counts").await;
    let completed = send_batch(&api.open_second().await, "a", 4).await;
    assert_eq!((ids(&completed)[..2].to_vec(), completed.header("idempotent-replayed")), (sent_ids, None));
    assert_eq!(values(&api, "/v1/mails", "mails", "to").await.len(), 4);
    api.gateway.store.execute_sql("DELETE FROM daily_counts").await;
    assert_eq!(send_batch(&api, "b", 1).await.status, 201, "a key that has sent nothing is free");
}

#[tokio::test]
async fn a_stopped_batch_sends_only_the_rest() {
    let trigger =
        "CREATE TRIGGER others AFTER INSERT ON mails BEGIN UPDATE daily_counts SET mails = mails + 2; END";
    Box::pin(check_limit_within_a_batch("", trigger)).await;
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn a_stopped_batch_continues_on_postgresql() {
    let server = Server::start();
    let trigger = "CREATE FUNCTION others() RETURNS trigger LANGUAGE plpgsql \
                   AS 'BEGIN UPDATE daily_counts SET mails = mails + 2; RETURN NULL; END'; \
                   CREATE TRIGGER others AFTER INSERT ON mails EXECUTE FUNCTION others()";
    Box::pin(check_limit_within_a_batch(&format!("database = '{}'", server.address("postgres")), trigger))
        .await;
}

#[tokio::test]
async fn a_batch_sends_nothing_after_its_first_failure() {
    let api = ApiGateway::new().await;
    let trigger = "CREATE TRIGGER fault AFTER INSERT ON mails WHEN NEW.recipient = 'a2@example.net' \
                   BEGIN SELECT RAISE(ABORT, 'fault'); END";
    api.gateway.store.execute_sql(trigger).await;
    let stopped = send_batch(&api, "a", 7).await;
    assert_eq!(stopped.status / 100, 5);
    assert_eq!(values(&api, "/v1/mails", "mails", "to").await.len(), 2);
    assert_eq!(count_files(&api.gateway.config.data.join("files/sealed")), 2);
    api.gateway.store.execute_sql("DROP TRIGGER fault").await;
    let all = ids(&send_batch(&api, "a", 7).await);
    assert_eq!(stopped.json()["mails"], json!(all[..2]));
    assert_eq!(values(&api, "/v1/mails", "mails", "to").await.len(), 7);
}

#[tokio::test]
async fn a_refused_retry_after_a_crash_keeps_its_key() {
    let api = ApiGateway::new().await;
    let send_raw = async |api: &ApiGateway| {
        let headers = [("content-type", "message/rfc822"), ("idempotency-key", "raw")];
        let message = "From: anna@example.org\r\nMessage-ID: <1@example.org>\r\n\r\nJune.\r\n";
        api.request(Method::POST, "/v1/mails?to=ben@example.net", &headers, message).await
    };
    let (batch, raw) = (ids(&send_batch(&api, "a", 3).await), send_raw(&api).await.text("id"));
    lose_responses(&api, Timestamp::EPOCH).await;
    let statement = "UPDATE mails SET fingerprint = id, message_id = '' WHERE recipient = 'a2@example.net'";
    api.gateway.store.execute_sql(statement).await;
    // The first setting refuses the mail. The second refuses the request before its body is read.
    for settings in ["[domains.'example.org']\nsenders = ['carl@example.org']", "max_bytes = 10"] {
        let stricter = api.open_second_with(settings).await;
        let refused = send_batch(&stricter, "a", 3).await;
        assert_eq!((refused.status / 100, &refused.json()["mails"]), (4, &json!(batch[..2])), "{settings}");
    }
    let stricter = api.open_second_with("[domains.'example.org']\nsenders = ['carl@example.org']").await;
    assert_eq!(send_raw(&stricter).await.json()["mails"], json!([raw]));
    assert_eq!(send(&api, "raw", &new_mail()).await.problem().1, "idempotency_key_reused");
    assert_eq!(ids(&send_batch(&api, "a", 3).await)[..2], batch[..2]);
    assert_eq!(send_raw(&api).await.text("id"), raw);
}

#[tokio::test]
async fn a_retry_finds_mails_with_other_bytes() {
    let api = ApiGateway::new().await;
    let (single, batch) = (send(&api, "a", &new_mail()).await, send_batch(&api, "b", 2).await);
    lose_responses(&api, Timestamp::EPOCH).await;
    // As if another release had written them.
    api.gateway.store.execute_sql("UPDATE mails SET fingerprint = id").await;
    assert_eq!(send(&api, "a", &new_mail()).await.json(), single.json());
    assert_eq!(send_batch(&api, "b", 2).await.json(), batch.json());
}

#[tokio::test]
async fn an_overtaken_attempt_cannot_free_the_key() {
    let api = ApiGateway::new().await;
    let (store, [first, second]) =
        (&api.gateway.store, [1, 2].map(|at| Timestamp::from_seconds(at).unwrap()));
    assert!(store.add_request("key", "digest", fairpost::now(), first).await.unwrap());
    assert!(store.lease_request("key", first, second).await.unwrap());
    for (lease_end, is_kept) in [(first, true), (second, false)] {
        store.remove_request("key", lease_end).await.unwrap();
        assert_eq!(store.idempotent_request("key").await.unwrap().is_some(), is_kept);
    }
}

#[tokio::test]
async fn a_slow_attempt_renews_its_lease() {
    let api = ApiGateway::new().await;
    let (store, first_end, finished) = (&api.gateway.store, Timestamp::EPOCH, tokio::sync::Notify::new());
    assert!(store.add_request("key", "digest", fairpost::now(), first_end).await.unwrap());
    let stored_end = async || store.idempotent_request("key").await.unwrap().unwrap().lease_expires_at;
    let working = async {
        while stored_end().await == first_end {
            tokio::task::yield_now().await;
        }
        finished.notify_one();
    };
    let renewing =
        renew_lease(&api.gateway, "key", first_end, std::time::Duration::from_millis(1), &finished);
    let ((), last_end) = tokio::join!(working, Box::pin(renewing));
    assert_eq!(stored_end().await, last_end);
}
