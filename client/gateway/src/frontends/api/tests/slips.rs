//! Tests of the mistakes that programs commonly make in a request.

use axum::http::Method;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};

use super::ApiGateway;
use super::features::mail;
use crate::frontends::api::openapi;
use crate::model::Stage;

const PDF: &str = "%PDF-1.7\n";

#[tokio::test]
async fn only_false_pdfs_get_a_warning() {
    let api = ApiGateway::new().await;
    let late = |offset: usize| format!("{}{PDF}", "x".repeat(offset));
    for (name, media_type, content, is_warned) in [
        ("Notice", "application/pdf", BASE64_STANDARD.encode(PDF), true),
        ("Notice.PDF", "application/octet-stream", "<html>Not found</html>".to_owned(), true),
        ("a.pdf", "application/pdf", late(1025), true),
        ("a.pdf", "application/pdf", late(1024), false),
        ("a.pdf", "application/pdf", PDF.to_owned(), false),
        ("a.zip", "application/zip", "PK".to_owned(), false),
    ] {
        let file = json!({"name": name, "type": media_type, "content": BASE64_STANDARD.encode(&content)});
        let as_json = api.post("/v1/mails", &mail(json!({"attachments": [file]}))).await;
        let part = "--b\r\nContent-Disposition: form-data; name=";
        let form = format!(
            "{part}mail\r\n\r\n{}\r\n{part}file; filename={name}\r\nContent-Type: {media_type}\r\n\r\n\
             {content}\r\n--b--\r\n",
            mail(json!({}))
        );
        let headers = [("content-type", "multipart/form-data; boundary=b")];
        let as_form = api.request(Method::POST, "/v1/mails", &headers, form).await;
        let expected = if is_warned { json!([["invalid_pdf"], [name]]) } else { json!([[], null]) };
        for sent in [as_json.json(), as_form.json()] {
            assert_eq!(json!([sent["warnings"], sent["invalid_pdfs"]]), expected, "{name}: {sent}");
        }
    }
}

#[tokio::test]
async fn only_missing_pictures_get_a_warning() {
    let api = ApiGateway::new().await;
    let file = json!({"name": "plan.png", "content": "QQ=="});
    let attached = mail(json!({"html": "<img src=\"cid:plan.png\">", "attachments": [file]}));
    assert_eq!(api.post("/v1/mails", &attached).await.json()["warnings"], json!(["missing_picture"]));
    for (html, is_warned) in [
        ("<img src='cid:other'>", true),
        ("<img src=cid:other alt=Plan>", true),
        ("<p style=\"background: url(cid:other)\">", true),
        ("<img src=\"CID:Plan%40example.org\"><img src=cid:Plan@example.org>", false),
        ("<p>Formic acid: 5 ml (cid:12)</p>", false),
    ] {
        let message = format!(
            "From: anna@example.org\r\nSubject: Plan\r\nContent-Type: multipart/related; boundary=b\r\n\r\n\
             --b\r\nContent-Type: text/html\r\n\r\n{html}\r\n\
             --b\r\nContent-Type: image/png\r\nContent-ID: <Plan@example.org>\r\n\r\nPNG\r\n--b--\r\n"
        );
        let sent = api.post_raw(message).await.json();
        let expected = if is_warned { json!(["missing_picture"]) } else { json!([]) };
        assert_eq!(sent["warnings"], expected, "{html}: {sent}");
    }
}

/// Adds null for each field that `body` lacks, and asserts that the description allows it.
fn with_nulls(schema: &str, mut body: Value) -> Value {
    let document = openapi::document();
    for (name, field) in document["components"]["schemas"][schema]["properties"].as_object().unwrap() {
        if body.get(name).is_none() {
            assert!(field["type"][1] == "null" || field["oneOf"][1]["type"] == "null", "{schema}.{name}");
            body[name] = Value::Null;
        }
    }
    body
}

#[tokio::test]
async fn null_means_absent() {
    let api = ApiGateway::open(super::repetition::PICKUP).await;
    let nested = json!({
        "attachments": [with_nulls("Attachment", json!({"name": "a.txt", "content": "QQ=="}))],
        "factor": with_nulls("SecondFactorRequest", json!({"passphrase": "blue harbour"})),
    });
    let open = api.add_mail("anna@example.org", Stage::Sent, 0).await;
    let withdraw = format!("/v1/mails/{}/withdraw", open.id);
    for (path, schema, body) in [
        ("/v1/mails", "NewMail", mail(json!({}))),
        ("/v1/mails", "NewMail", mail(nested)),
        ("/v1/batches", "NewBatch", mail(json!({"to": ["ben@example.net"]}))),
        ("/v1/webhooks", "NewWebhook", json!({"url": "https://example.org/hook"})),
        (withdraw.as_str(), "Withdrawal", json!({})),
    ] {
        let response = api.post(path, &with_nulls(schema, body)).await;
        assert!(response.status < 300, "{schema}: {}", response.json());
    }
}

#[tokio::test]
async fn a_type_error_names_its_field() {
    let api = ApiGateway::new().await;
    let open = api.add_mail("anna@example.org", Stage::Sent, 0).await;
    let withdraw = format!("/v1/mails/{}/withdraw", open.id);
    for (path, body, field) in [
        ("/v1/mails", mail(json!({"subject": null})), "subject"),
        ("/v1/mails", mail(json!({"metadata": {"flat": 4}})), "metadata.flat"),
        ("/v1/mails", mail(json!({"waive": true})), "waive"),
        ("/v1/batches", mail(json!({"to": ["ben@example.net"], "days": "3"})), "days"),
        ("/v1/webhooks", json!({"url": "https://example.org/hook", "events": "mail.sent"}), "events"),
        (withdraw.as_str(), json!({"notify_recipient": "yes"}), "notify_recipient"),
        (withdraw.as_str(), json!({"options": {"notify_recipient": true}}), "notify_recipient"),
    ] {
        let response = api.post(path, &body).await;
        assert_eq!((response.status, response.text("field").as_str()), (400, field));
        assert!(response.text("detail").starts_with(&format!("`{field}`")), "{}", response.json());
    }
}
