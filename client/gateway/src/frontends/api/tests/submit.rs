//! Tests of submitting mails through the API.

use axum::http::Method;
use fairpost::SealedMail;
use serde_json::{Value, json};

use super::ApiGateway;
use crate::model::{MailId, Stage, TaskKind};

const RAW: (&str, &str) = ("content-type", "message/rfc822");
const MESSAGE: &str = "From: Anna <anna@example.org>\r\nTo: ben@example.net\r\nSubject: Notice\r\n\
    Message-ID: <1@example.org>\r\n\r\nJune.\r\n";

fn new_mail() -> Value {
    json!({"from": "Anna Muster <anna@example.org>", "to": "ben@example.net", "subject": "Notice", "text": "June.", "days": 7})
}

#[tokio::test]
async fn fields_become_a_sealed_mail() {
    let api = ApiGateway::new().await;
    let response = api.post("/v1/mails", &new_mail()).await;
    assert_eq!(response.status, 201, "{response:?}");
    let fields = ["stage", "from", "to", "subject", "protocol"].map(|field| response.text(field));
    assert_eq!(fields, ["sealed", "anna@example.org", "ben@example.net", "Notice", "CMP1"]);
    let location = response.header("location").unwrap();
    let mut with_status = response.json();
    with_status["state"] = json!("sealed");
    assert_eq!(api.get(location).await.json(), with_status);
    let sealed = api.get(&format!("{location}/sealed")).await;
    let sealed = SealedMail::read(sealed.body.as_slice()).unwrap();
    assert_eq!(sealed.terms().exchange().to_string(), response.text("exchange"));
    let lifetime = sealed.terms().expires.seconds() - sealed.terms().created.seconds();
    assert_eq!(lifetime, 7 * 86_400);
}

#[tokio::test]
async fn a_raw_message_is_certified_once() {
    let api = ApiGateway::new().await;
    let submit =
        async |to: &str| api.request(Method::POST, &format!("/v1/mails?to={to}"), &[RAW], MESSAGE).await;
    let first = submit("ben@example.net").await;
    assert_eq!((first.status, first.text("message_id").as_str()), (201, "<1@example.org>"));
    assert_eq!(submit("ben@example.net").await.text("id"), first.text("id"));
    assert_ne!(submit("carla@example.net").await.text("id"), first.text("id"));

    let [anna, ben] =
        ["anna@example.org", "ben@example.net"].map(|text| fairpost::Address::parse(text).unwrap());
    let dated = crate::storage::files::SpooledBuffer::of(
        format!("Date: 1 Jan 2030 00:00 +0000\r\n{MESSAGE}").as_bytes(),
    )
    .unwrap();
    let mut later = crate::delivery::certify_mail::SubmittedMail::new(anna, ben, dated);
    later.requested.has_added_fields = true;
    assert_eq!(
        Box::pin(crate::delivery::certify_mail::certify(&api.gateway, later)).await.unwrap().id,
        MailId::new(first.text("id"))
    );
}

#[tokio::test]
async fn a_key_sends_for_its_owner_alone() {
    let api = ApiGateway::new().await;
    let (own, other) = (api.create_key("anna@example.org").await, api.create_key("example.com").await);
    let send = async |key: &str, from: &str| {
        let mut mail = new_mail();
        mail["from"] = from.into();
        let key = format!("Bearer {key}");
        let headers = [("authorization", key.as_str()), ("content-type", "application/json")];
        api.request(Method::POST, "/v1/mails", &headers, mail.to_string()).await
    };
    assert_eq!(send(&own, "ANNA@example.org").await.text("from"), "anna@example.org");
    for (key, from) in [
        (&own, "bob@example.org"),
        (&other, "anna@example.org"),
        (&api.key, "eve@example.com"),
        (&api.key, "a@b.example.org"),
    ] {
        assert_eq!(send(key, from).await.problem(), (403, "sender_not_allowed".to_owned()), "{from}");
    }
    let key = format!("Bearer {other}");
    let headers = [("authorization", key.as_str()), RAW];
    let response = api.request(Method::POST, "/v1/mails?to=ben@example.net", &headers, MESSAGE).await;
    assert_eq!(response.problem(), (403, "sender_not_allowed".to_owned()));
}

#[tokio::test]
async fn bad_requests_are_refused_with_reasons() {
    let api = ApiGateway::open("max_bytes = 20000").await;
    let json = [("content-type", "application/json; charset=utf-8")];
    let text = [("content-type", "text/plain")];
    let fields = new_mail().to_string();
    let with = |old: &str, new: &str| {
        assert!(fields.contains(old));
        fields.replace(old, new)
    };
    let (to_ben, long) = ("/v1/mails?to=ben@example.net", "a".repeat(30_000));
    for (path, headers, body, code) in [
        ("/v1/mails", &[][..], fields.clone(), "unsupported_media_type"),
        ("/v1/mails", &text, fields.clone(), "unsupported_media_type"),
        ("/v1/mails", &json, with("}", ""), "invalid_request"),
        ("/v1/mails", &json, with("\"text\"", "\"txt\""), "invalid_request"),
        ("/v1/mails", &json, with("Notice", "a\\r\\nBcc: eve@example.com"), "invalid_field"),
        ("/v1/mails", &json, with("\"days\":7", "\"days\":0"), "invalid_field"),
        ("/v1/mails", &json, with("\"days\":7", "\"days\":91"), "invalid_field"),
        ("/v1/mails", &json, with("\"days\":7", "\"days\":4000000000"), "invalid_field"),
        ("/v1/mails", &json, with("June", &long), "too_large"),
        ("/v1/mails", &[RAW], MESSAGE.to_owned(), "invalid_field"),
        ("/v1/mails?to=ben", &[RAW], MESSAGE.to_owned(), "invalid_field"),
        ("/v1/mails?too=ben@example.net", &[RAW], MESSAGE.to_owned(), "invalid_request"),
        ("/v1/mails?to=ben@example.net&language=xx", &[RAW], MESSAGE.to_owned(), "invalid_field"),
        (to_ben, &[RAW], "From: anna@example.org\r\n\r\n".to_owned(), "mail_refused"),
        (to_ben, &[RAW], format!("{MESSAGE}{long}"), "too_large"),
    ] {
        let response = api.request(Method::POST, path, headers, body.clone()).await;
        assert_eq!(response.problem().1, code, "{path} {headers:?} {body:.200}");
    }
    assert_eq!(api.get("/v1/mails").await.json()["mails"], json!([]));
}

#[tokio::test]
async fn json_may_have_a_byte_order_mark_but_no_other_encoding() {
    let api = ApiGateway::new().await;
    let headers = [("content-type", "application/json")];
    let response = api.request(Method::POST, "/v1/mails", &headers, format!("\u{feff}{}", new_mail())).await;
    assert_eq!(response.status, 201, "{response:?}");
    let latin1 =
        api.request(Method::POST, "/v1/mails", &headers, b"{\"subject\": \"f\xfcr\"}".to_vec()).await;
    assert!(latin1.text("detail").contains("not UTF-8"), "{latin1:?}");
}

#[tokio::test]
async fn only_undecided_mails_are_withdrawn() {
    let api = ApiGateway::new().await;
    for (stage, status) in [
        (Stage::Sealed, 202),
        (Stage::Sent, 202),
        (Stage::Withdrawn, 200),
        (Stage::Accepted, 409),
        (Stage::Expired, 409),
    ] {
        let mail = api.add_mail("anna@example.org", stage, 0).await;
        let response = api.request(Method::POST, &format!("/v1/mails/{}/withdraw", mail.id), &[], "").await;
        assert_eq!(response.status, status, "{response:?}");
    }
    let tasks = api.gateway.store.take_tasks(fairpost::now(), 10).await.unwrap();
    assert_eq!(tasks.iter().map(|leased| leased.task.kind()).collect::<Vec<_>>(), [TaskKind::Withdraw; 2]);
}

#[tokio::test]
async fn several_addresses_are_refused() {
    let api = ApiGateway::new().await;
    for (field, list) in [
        ("to", "A <a@example.net>, B <b@example.net>"),
        ("to", "a@example.net, b@example.net"),
        ("from", "eve@example.com, <anna@example.org>"),
    ] {
        let mut mail = new_mail();
        mail[field] = list.into();
        let response = api.post("/v1/mails", &mail).await;
        assert_eq!((response.status, response.text("field").as_str()), (422, field), "{list}");
    }
    let path = "/v1/mails?to=a@example.net,%3Cb@example.net%3E";
    assert_eq!(api.request(Method::POST, path, &[RAW], MESSAGE).await.status, 422);
}

#[tokio::test]
async fn a_query_beside_json_counts_or_conflicts() {
    let api = ApiGateway::new().await;
    let mut mail = new_mail();
    for (query, field) in [("days=8", "days"), ("to=carla@example.net", "to"), ("language=xx", "language")] {
        let response = api.post(&format!("/v1/mails?{query}"), &mail).await;
        assert_eq!((response.status, response.text("field").as_str()), (422, field));
    }
    mail.as_object_mut().unwrap().remove("days");
    let id = api.post("/v1/mails?days=9&language=it&to=ben@example.net", &mail).await.text("id");
    let sent = api.gateway.store.expect_mail(&MailId::new(&id)).await;
    assert_eq!((sent.expires.seconds() - sent.created.seconds(), sent.language.as_str()), (9 * 86_400, "it"));
}

#[tokio::test]
async fn unread_input_is_refused_only_when_sending() {
    let api = ApiGateway::new().await;
    let stored = api.add_mail("anna@example.org", Stage::Sent, 0).await;
    for file in [stored.certificate_file(), stored.proof_file(), stored.sealed_file()] {
        api.gateway.store.files().put(&file, b"content".to_vec()).await.unwrap();
    }
    let (json, hook) = ([("content-type", "application/json")], r#"{"url": "https://example.org/hook"}"#);
    let mut batch = new_mail();
    batch["to"] = vec!["ben@example.net"].into();
    let (mail, batch) = (new_mail().to_string(), batch.to_string());
    for (method, path, body, status) in [
        (Method::GET, "mails/ID?_=123", "", 200),
        (Method::GET, "mails/ID/certificate?download=1", "", 200),
        (Method::GET, "mails/ID/proof?download=1", "", 200),
        (Method::GET, "mails/ID/sealed?download=1", "", 200),
        (Method::GET, "mails?_=123&limit=1", "[]", 200),
        (Method::GET, "webhooks?_=123", "", 200),
        (Method::POST, "webhooks?source=crm", hook, 201),
        (Method::POST, "mails/ID/withdraw", r#"{"reason": "wrong address"}"#, 202),
        (Method::POST, "mails?to=&language=", mail.as_str(), 201),
        (Method::POST, "batches?_=123", batch.as_str(), 201),
        (Method::POST, "batches?language=de", batch.as_str(), 400),
        (Method::POST, "mails?langauge=de", mail.as_str(), 400),
        (Method::POST, "mails/ID/remind", r#"{"text": "Last call"}"#, 400),
    ] {
        let path = format!("/v1/{}", path.replace("ID", stored.id.as_str()));
        assert_eq!(api.request(method, &path, &json, body.to_owned()).await.status, status, "{path} {body}");
    }
}

#[tokio::test]
async fn mails_that_earlier_versions_sent_are_sent() {
    let api = ApiGateway::open("max_bytes = 20000").await;
    for (field, value) in [
        ("from", "Claims @ Example <anna@example.org>"),
        ("from", "eve@example.com <anna@example.org>"),
        ("to", "Ben @ Home <ben@example.net>"),
        ("to", "Ben (ben@example.net) <ben@example.net>"),
        ("to", "'ben@example.net' <ben@example.net>"),
        ("language", "de-CH"),
        // Below the limit, until it is encoded.
        ("text", "ü".repeat(9500).as_str()),
    ] {
        let mut mail = new_mail();
        mail[field] = value.into();
        let response = api.post("/v1/mails?language=de", &mail).await;
        assert_eq!([response.text("from"), response.text("to")], ["anna@example.org", "ben@example.net"]);
    }
}

#[tokio::test]
async fn the_apis_own_size_limit_counts() {
    let api =
        ApiGateway::open("max_bytes = 30000\n[submission]\nlisten = '127.0.0.1:0'\nmax_bytes = 1000").await;
    let mail = format!("{MESSAGE}{}", "June.\r\n".repeat(3000));
    assert_eq!(api.post_raw(mail).await.status, 201);
}

#[tokio::test]
async fn no_setting_turns_on_the_demo() {
    let api = ApiGateway::new().await;
    let mut mail = new_mail();
    mail["to"] = "expire@example.net".into();
    let id = api.post("/v1/mails", &mail).await.text("id");
    let stored = api.gateway.store.expect_mail(&MailId::new(&id)).await;
    assert_eq!(stored.expires.seconds() - stored.created.seconds(), 7 * 86_400);
    assert_eq!(api.post(&format!("/mails/{id}/accept"), &json!({})).await.status, 404);
    let path = api.gateway.config.path();
    std::fs::write(path, format!("is_demo = true\n{}", std::fs::read_to_string(path).unwrap())).unwrap();
    assert!(crate::config::Config::read(path).unwrap_err().to_string().contains("is_demo"));
}
