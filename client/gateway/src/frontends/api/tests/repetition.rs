//! Tests that a caller can tell whether a submission has sent a mail.

use axum::http::Method;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::json;
use sha2::{Digest as _, Sha256};

use super::idempotency::{lose_responses, new_mail, send};
use super::{ApiGateway, ApiResponse};

pub(super) const PICKUP: &str =
    "[pickup]\nlisten = '127.0.0.1:0'\nurl = 'https://pickup.example.org'\nauthority = 'ca'";
const PASSPHRASE: &str = "Fairpost-Passphrase: blue harbour\r\n";

async fn post(api: &ApiGateway, id: u8, fields: &str, query: &str) -> ApiResponse {
    let mail = format!("{fields}From: anna@example.org\r\nMessage-ID: <{id}@example.org>\r\n\r\nJune.\r\n");
    let path = format!("/v1/mails?to=ben@example.net{query}");
    api.request(Method::POST, &path, &[("content-type", "message/rfc822")], mail).await
}

async fn with_key(api: &ApiGateway, path: &str, media_type: &str, body: String) -> ApiResponse {
    api.request(Method::POST, path, &[("content-type", media_type), ("idempotency-key", media_type)], body)
        .await
}

#[track_caller]
fn expect_replay(again: &ApiResponse, first: &ApiResponse, warnings: &[&str]) {
    assert_eq!((again.status, again.text("id")), (201, first.text("id")));
    assert_eq!([first, again].map(|response| response.header("idempotent-replayed")), [None, Some("true")]);
    assert_eq!(again.json()["warnings"], json!(warnings));
}

#[tokio::test]
async fn another_protection_needs_a_new_message_id() {
    let api = ApiGateway::open(PICKUP).await;
    for (id, before, again, field) in [
        (1, "", PASSPHRASE, "factor"),
        (2, PASSPHRASE, "Fairpost-Passphrase: green harbour\r\n", "factor"),
        (3, PASSPHRASE, "Fairpost-Passphrase: generate\r\n", "factor"),
        (4, "", "Fairpost-Confirmer: second\r\n", "confirmer"),
    ] {
        let first = post(&api, id, before, "").await.text("id");
        let refused = post(&api, id, again, "").await;
        assert_eq!(refused.problem(), (422, "mail_refused".to_owned()));
        assert_eq!((refused.text("field").as_str(), &refused.json()["mails"]), (field, &json!([first])));
        assert!(refused.text("detail").contains(&first) && refused.text("detail").contains("new Message-ID"));
    }
    assert_eq!(post(&api, 5, PASSPHRASE, "").await.text("factor"), "passphrase");
}

#[tokio::test]
async fn other_repetitions_are_marked_as_replays() {
    let api = ApiGateway::open(PICKUP).await;
    let generate = "Fairpost-Passphrase: generate\r\n";
    for (id, before, again) in
        [(1, "", ""), (2, generate, generate), (3, PASSPHRASE, &PASSPHRASE.to_uppercase())]
    {
        let first = post(&api, id, before, "").await;
        expect_replay(&post(&api, id, again, "").await, &first, &[]);
    }
    let first = post(&api, 4, PASSPHRASE, "").await;
    let again = post(&api, 4, "Fairpost-Confirmer: none\r\n", "&days=30").await;
    expect_replay(&again, &first, &["options_ignored"]);
    assert_eq!(again.json()["ignored_options"], json!(["confirmer", "days", "factor"]));
}

#[tokio::test]
async fn requests_from_before_the_upgrade_are_replayed() {
    let api = ApiGateway::open(PICKUP).await;
    let pool = api.gateway.store.database().pool();
    let first = post(&api, 1, "", "").await;
    sqlx::query("UPDATE mails SET options = NULL").execute(&*pool).await.unwrap();
    expect_replay(&post(&api, 1, PASSPHRASE, "").await, &first, &["options_not_compared"]);

    let first = send(&api, "a", &new_mail()).await;
    let released = hex::encode(Sha256::digest(format!("/v1/mails\0application/json\0{}", new_mail())));
    sqlx::query("UPDATE api_requests SET request = $1").bind(released).execute(&*pool).await.unwrap();
    expect_replay(&send(&api, "a", &new_mail()).await, &first, &[]);
}

#[tokio::test]
async fn a_reformatted_request_counts_as_the_same() {
    let api = ApiGateway::new().await;
    let mail = |byte: u8, is_reversed: bool| {
        let mut mail = new_mail();
        mail["attachments"][0]["content"] =
            BASE64_STANDARD.encode([&b"%PDF-"[..], &vec![byte; 60_000]].concat()).into();
        let reversed =
            mail.as_object().unwrap().iter().rev().map(|(name, value)| format!("{name:?} : {value:#}"));
        if is_reversed {
            format!("{{{}}}", reversed.collect::<Vec<_>>().join(",\n"))
        } else {
            mail.to_string()
        }
    };
    let form = "--b\r\nContent-Disposition: form-data; name=mail\r\n\r\nJSON\r\n--b--\r\n";
    for (media_type, frame) in [("application/json", "JSON"), ("multipart/form-data; boundary=b", form)] {
        let post = async |query: &str, mail: String| {
            with_key(&api, &format!("/v1/mails?{query}"), media_type, frame.replace("JSON", &mail)).await
        };
        let first = post("days=5&to=ben@example.net", mail(1, false)).await;
        expect_replay(&post("to=ben%40example.net&_=123&days=5", mail(1, true)).await, &first, &[]);
        for (query, byte) in [("days=6&to=ben@example.net", 1), ("days=5&to=ben@example.net", 2)] {
            let refused = post(query, mail(byte, false)).await;
            assert_eq!((refused.status, &refused.json()["mails"]), (422, &json!([first.text("id")])));
        }
    }
}

#[tokio::test]
async fn a_reused_key_names_the_batchs_mails() {
    let api = ApiGateway::new().await;
    let post = async |to: &[&str]| {
        let mut batch = new_mail();
        batch["to"] = json!(to);
        with_key(&api, "/v1/batches", "application/json", batch.to_string()).await
    };
    let both = ["ben@example.net", "carla@example.net"];
    let first = post(&both).await.json();
    assert_eq!(
        post(&both[..1]).await.json()["mails"],
        json!([first["mails"][0]["id"], first["mails"][1]["id"]])
    );
    lose_responses(&api, fairpost::Timestamp::EPOCH).await;
    assert!(post(&both[..1]).await.text("detail").contains("may have sent mail"));
    assert_eq!(post(&both).await.header("idempotent-replayed"), Some("true"));
}

#[tokio::test]
async fn an_empty_attachment_only_warns() {
    let mut mail = new_mail();
    mail["attachments"] =
        json!([{"name": "notice.pdf", "content": ""}, {"name": "full.txt", "content": "QQ=="}]);
    let sent = ApiGateway::new().await.post("/v1/mails", &mail).await.json();
    assert_eq!(
        [&sent["warnings"], &sent["empty_attachments"]],
        [&json!(["empty_attachment"]), &json!(["notice.pdf"])]
    );
}

#[tokio::test]
async fn generate_gives_each_recipient_a_random_passphrase() {
    let api = ApiGateway::open(PICKUP).await;
    let mut ids = vec![post(&api, 1, "Fairpost-Passphrase: Gene-rate\r\n", "").await.text("id")];
    for keyword in ["generate", " GENERATE "] {
        let mut batch = new_mail();
        batch["factor"] = json!({"passphrase": keyword});
        ids.push(api.post("/v1/mails", &batch).await.text("id"));
        batch["to"] = json!(["ben@example.net", "carla@example.net"]);
        let sent = api.post("/v1/batches", &batch).await.json();
        ids.extend([0, 1].map(|index| sent["mails"][index]["id"].as_str().unwrap().to_owned()));
    }
    let mut passphrases = std::collections::BTreeSet::new();
    for id in &ids {
        passphrases.insert(api.get(&format!("/v1/mails/{id}")).await.text("generated_passphrase"));
    }
    assert_eq!(passphrases.len(), ids.len());
}

#[tokio::test]
async fn other_keywords_mean_the_same_or_are_refused() {
    let api = ApiGateway::open(PICKUP).await;
    for (field, value, status) in [
        ("confirmer", json!("None"), 201),
        ("reminders", json!("none"), 400),
        ("reminders", json!(["none"]), 400),
        ("waive", json!("card"), 201),
        ("notify", json!("no"), 400),
    ] {
        let mut mail = new_mail();
        mail[field] = value;
        let response = api.post("/v1/mails", &mail).await;
        assert_eq!((response.status, &response.json()["confirmer"]), (status, &json!(null)), "{mail}");
    }
}
