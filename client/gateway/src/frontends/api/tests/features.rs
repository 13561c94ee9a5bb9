//! Tests of the API's batches, options, filters, events, reminders and usage reports.

use axum::http::Method;
use serde_json::{Value, json};

use super::ApiGateway;
use crate::model::{Exchange, MailAction, MailId, Stage, TaskOutcome, TimelineEventKind};
use crate::testing::serve_http;

pub(super) fn mail(overrides: Value) -> Value {
    let mut mail =
        json!({"from": "anna@example.org", "to": "ben@example.net", "subject": "Notice", "text": "June."});
    mail.as_object_mut().unwrap().extend(overrides.as_object().unwrap().clone());
    mail
}

pub(super) async fn values(api: &ApiGateway, path: &str, list: &str, field: &str) -> Vec<String> {
    let response = api.get(path).await.json();
    let items = response[list].as_array().unwrap_or_else(|| panic!("{response}")).iter();
    items.map(|item| item[field].as_str().unwrap().to_owned()).collect()
}

#[tokio::test]
async fn a_batch_is_sent_whole_and_once() {
    let api = ApiGateway::new().await;
    for (to, field) in [
        (json!(["a@example.net", "nobody"]), "to[1]"),
        (json!(["a@example.net", "A@example.net"]), "to[1]"),
        (json!([]), "to"),
    ] {
        assert_eq!(api.post("/v1/batches", &mail(json!({"to": to}))).await.text("field"), field);
    }
    assert!(values(&api, "/v1/mails", "mails", "id").await.is_empty());
    let batch = mail(
        json!({"to": ["a@example.net", "B <b@example.net>"], "reference": "r1", "metadata": {"k": "v"}, "reply_to": "c@example.org"}),
    );
    let headers = [("content-type", "application/json"), ("idempotency-key", "1")];
    let first = api.request(Method::POST, "/v1/batches", &headers, batch.to_string()).await.json();
    assert_eq!(api.request(Method::POST, "/v1/batches", &headers, batch.to_string()).await.json(), first);
    let second = &first["mails"][1];
    assert_eq!(
        [&second["to"], &second["reply_to"], &second["metadata"]["k"]],
        ["b@example.net", "c@example.org", "v"]
    );
    assert_ne!(first["mails"][0]["message_id"], second["message_id"]);
    assert_eq!(api.get("/v1/usage").await.json()["usage"][0]["mails"], 2);
    assert_eq!(api.get("/v1/usage?month=2001-01").await.json()["usage"], json!([]));
}

#[tokio::test]
async fn mails_are_filtered_by_recipient_date_reference() {
    let api = ApiGateway::new().await;
    api.add_mail("anna@example.org", Stage::Sent, 0).await;
    api.post("/v1/mails", &mail(json!({"to": "carl@example.net", "reference": "claim 1' --"}))).await;
    for (query, expected) in [
        ("to=CARL@example.net", &["carl@example.net"][..]),
        ("reference=claim+1%27+--", &["carl@example.net"]),
        ("reference=claim", &[]),
        ("created_from=2026-03-02&created_before=2026-03-02T10:30:01%2B01:00", &["ben@example.net"]),
        ("created_before=2026-03-02T09:30:00Z", &[]),
    ] {
        assert_eq!(values(&api, &format!("/v1/mails?{query}"), "mails", "to").await, expected, "{query}");
    }
}

#[tokio::test]
async fn each_validation_error_names_its_field() {
    let api = ApiGateway::new().await;
    for (overrides, field) in [
        (json!({"days": "7"}), "days"),
        (json!({"days": 91}), "days"),
        (json!({"subjekt": "x"}), "subjekt"),
        (json!({"to": ["a@example.net"]}), "to"),
        (json!({"attachments": [{"name": "a"}]}), "attachments[0].content"),
        (json!({"reminders": ["1d", "soon"]}), "reminders[1]"),
        (json!({"reply_to": "nobody"}), "reply_to"),
        (json!({"metadata": {"k": 1}}), "metadata.k"),
        (json!({"factor": {}}), "factor"),
        (json!({"factor": {"sms": "+41791234567"}}), "factor.sms"),
    ] {
        let response = api.post("/v1/mails", &mail(overrides)).await;
        assert_eq!(response.text("field"), field);
        assert!(response.header("request-id").unwrap().starts_with("req_"));
    }
    for (path, field) in [
        ("mails?limit=x", "limit"),
        ("mails?limt=1", "limt"),
        ("mails?created_from=May", "created_from"),
        ("usage?month=2026-13", "month"),
    ] {
        assert_eq!(api.get(&format!("/v1/{path}")).await.text("field"), field);
    }
}

#[tokio::test]
async fn events_are_listed_for_their_owner() {
    let api = ApiGateway::new().await;
    let (own, other) = (
        api.add_mail("anna@example.org", Stage::Sealed, 0).await,
        api.add_mail("bea@example.com", Stage::Sealed, 0).await,
    );
    for (mail, stage) in [(&own, Stage::Sent), (&other, Stage::Sent), (&own, Stage::Withdrawn)] {
        api.gateway.store.set_stage(MailAction::Follow.on(&mail.id), stage).await;
    }
    let next = api.get("/v1/events?limit=1").await.text("next");
    assert_eq!(values(&api, "/v1/events", "events", "type").await, ["mail.withdrawn", "mail.sent"]);
    assert_eq!(values(&api, &format!("/v1/events?cursor={next}"), "events", "type").await, ["mail.sent"]);
    assert_eq!(
        values(&api, "/v1/events?type=mail.sent", "events", "id").await,
        [format!("evt_{}_sent", own.id)]
    );
}

#[tokio::test]
async fn webhooks_are_tested_rolled_and_resent() {
    let (calls, mut received_calls) = tokio::sync::mpsc::unbounded_channel();
    let endpoint =
        async move |headers: axum::http::HeaderMap, body: String| calls.send((headers, body)).unwrap();
    let url = serve_http(axum::Router::new().route("/", axum::routing::post(endpoint))).await;
    let api = ApiGateway::open(&format!("internal_webhooks = ['{url}']")).await;
    let added = api.post("/v1/webhooks", &json!({"url": url})).await;
    let post = async |action: &str| {
        api.post(&format!("/v1/webhooks/{}/{action}", added.text("id")), &json!({})).await
    };
    let secrets = [post("roll-secret").await.text("secret"), added.text("secret")];
    assert_eq!(post("test").await.json(), json!({"delivered": true, "failure": null}));
    let (headers, body) = received_calls.recv().await.unwrap();
    let header = |name: &str| headers[name].to_str().unwrap();
    let sign = |secret: String| {
        crate::services::webhooks::signature::sign(
            &secret,
            header("webhook-id"),
            header("webhook-timestamp").parse().unwrap(),
            &body,
        )
        .unwrap()
    };
    assert_eq!(header("webhook-signature"), secrets.map(sign).join(" "));

    let (mail, store) = (api.add_mail("anna@example.org", Stage::Sealed, 0).await, &api.gateway.store);
    let (call, event) =
        (MailAction::Call { stage: Stage::Sent }.on(&mail.id), format!("evt_{}_sent", mail.id));
    assert_eq!(post(&format!("events/{event}/resend")).await.status, 404);
    store.set_stage(MailAction::Deliver.on(&mail.id), Stage::Sent).await;
    store.complete(&call, &TaskOutcome::Done).await.unwrap();
    assert_eq!(post(&format!("events/{event}/resend")).await.status, 202);
    assert!(store.is_queued(&call).await);
    api.gateway.webhooks.deliver_event(&mail, Stage::Sent, fairpost::now()).await.unwrap();
    assert_eq!(received_calls.recv().await.unwrap().0["webhook-id"], event);
}

#[tokio::test]
async fn reminders_on_request_are_limited() {
    let api = ApiGateway::new().await;
    let (sent, store) = (api.post("/v1/mails", &mail(json!({}))).await, &api.gateway.store);
    let remind = async |id: &str| api.post(&format!("/v1/mails/{id}/remind"), &json!({})).await;
    assert_eq!(remind(&sent.text("id")).await.status, 202);
    assert!(store.is_queued(&MailAction::Remind { number: 5 }.on(&MailId::new(sent.text("id")))).await);
    store
        .add_timeline_entry(&Exchange::new(sent.text("exchange")), TimelineEventKind::Reminded, "5")
        .await
        .unwrap();
    assert_eq!(remind(&sent.text("id")).await.problem().0, 429);
    assert_eq!(
        remind(api.add_mail("anna@example.org", Stage::Accepted, 0).await.id.as_str()).await.problem().0,
        409
    );
}

#[tokio::test]
async fn posting_and_opening_are_the_senders_alone() {
    let api = ApiGateway::new().await;
    let id = api.post("/v1/mails", &mail(json!({}))).await.text("id");
    let path = |file: &str| format!("/v1/mails/{id}/{file}");
    assert_eq!(api.get(&path("posting")).await.problem().1, "not_ready");
    let stored = api.gateway.store.expect_mail(&MailId::new(&id)).await;
    api.gateway.store.add_posting_proof(&stored, stored.created, b"proof").await.unwrap();
    assert_eq!(api.get(&path("posting")).await.body, b"proof");
    assert!(String::from_utf8_lossy(&api.get(&path("opening")).await.body).contains("June."));
    let stranger = format!("Bearer {}", api.create_key("example.com").await);
    for file in ["posting", "posting-certificate", "opening"] {
        assert_eq!(
            api.request(Method::GET, &path(file), &[("authorization", &stranger)], "").await.problem().1,
            "not_found"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bulk_example_survives_a_kill() {
    use tokio::io::AsyncBufReadExt as _;

    let (api, directory) = (ApiGateway::new().await, tempfile::tempdir().unwrap());
    let url = serve_http(api.router.clone()).await;
    let rows: String =
        (0..30).map(|number| format!("\"Müller; {number}\";ben{number}@example.net\r\n")).collect();
    let rows = format!("Last name;E-Mail\r\n{rows};\r\n");
    std::fs::write(directory.path().join("letter.txt"), "Dear ${last_name}").unwrap();
    let start = |csv: &[u8]| {
        std::fs::write(directory.path().join("rows.csv"), csv).unwrap();
        let mut command = tokio::process::Command::new("python3");
        command.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/examples/bulk.py")).current_dir(&directory);
        command.args([
            "--campaign",
            "rent",
            "--sender",
            "anna@example.org",
            "--subject",
            "For $last_name",
            "rows.csv",
            "letter.txt",
        ]);
        command.env("FAIRPOST_API", &url).env("FAIRPOST_KEY", &api.key).env("no_proxy", "*");
        command.stdout(std::process::Stdio::piped()).kill_on_drop(true).spawn().unwrap()
    };
    let mut killed = start(&encoding_rs::WINDOWS_1252.encode(&rows).0);
    tokio::io::BufReader::new(killed.stdout.take().unwrap()).lines().next_line().await.unwrap().unwrap();
    killed.kill().await.unwrap();
    let again = start(format!("\u{feff}{rows}").as_bytes()).wait_with_output().await.unwrap();
    assert!(again.status.success() && again.stdout.starts_with(b"row 2: already sent"), "{again:?}");
    let subjects = values(&api, "/v1/mails?limit=100", "mails", "subject").await;
    assert!(subjects.len() == 30 && subjects.contains(&"For Müller; 29".to_owned()), "{subjects:?}");
}

#[tokio::test]
async fn a_deadline_can_be_a_date() {
    let api = ApiGateway::open("[provider]\ntime_zone = 'Asia/Tokyo'").await;
    let day = &fairpost::now().plus(fairpost::Span::from_seconds(20 * 86_400)).to_string()[..10];
    let message = format!("From: anna@example.org\nFairpost-Last-Day: {day}\n\nJune.");
    let by_header = api.post_raw(message).await;
    for response in [by_header, api.post("/v1/mails", &mail(json!({"last_day": day}))).await] {
        assert_eq!(response.text("expires"), format!("{day}T15:00:00Z"));
    }
    for overrides in [json!({"last_day": day, "days": 3}), json!({"last_day": "2020-01-01"})] {
        assert_eq!(api.post("/v1/mails", &mail(overrides)).await.text("field"), "last_day");
    }
    let (texts, time) =
        (api.gateway.brand_and_texts(None, "en").1, |text| crate::model::parse_time(text).unwrap());
    assert_eq!(texts.date(time("2027-03-29T15:00:00Z")), "29 March 2027, 24:00 JST");
    assert_eq!(texts.remaining_time(time("2027-03-01T00:00:09Z"), time("2027-03-15")), "in 14 days");
}

#[tokio::test]
async fn a_batch_shares_no_phone_number() {
    let api = ApiGateway::open(
        "[relay]\npickup_url = 'https://pickup.example.org'\n[sms]\nurl = 'https://sms.example'",
    )
    .await;
    let batch = |to: &[&str]| mail(json!({"to": to, "factor": {"sms": "+41791234567"}}));
    assert_eq!(api.post("/v1/batches", &batch(&["a@example.net"])).await.status, 201);
    assert_eq!(
        api.post("/v1/batches", &batch(&["a@example.net", "b@example.net"])).await.text("field"),
        "factor.sms"
    );
}
