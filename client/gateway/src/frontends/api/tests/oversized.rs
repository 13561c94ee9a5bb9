//! Tests that JSON which would be costly to parse is refused first. The system test `oversized` measures the memory.

use axum::http::Method;
use serde_json::{Value, json};

use super::ApiGateway;
use super::features::mail;
use super::repetition::PICKUP;

/// The media types and bodies in which a request's JSON can arrive.
fn encodings(json: &str) -> [(&'static str, Vec<u8>); 3] {
    let utf16 = format!("\u{feff}{json}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let form = format!("--b\r\nContent-Disposition: form-data; name=mail\r\n\r\n{json}\r\n--b--\r\n");
    [
        ("application/json", json.into()),
        ("application/json", utf16),
        ("multipart/form-data; boundary=b", form.into()),
    ]
}

#[tokio::test]
async fn too_many_values_or_long_options_are_refused() {
    let api = ApiGateway::new().await;
    let map: Value = (0..10_001).map(|index| (index.to_string(), "")).collect();
    for (field, value, words) in [
        ("to", json!(vec![json!({"a": 0}); 5001]), "10000 values"),
        ("cc", json!(vec![""; 10_001]), "10000 values"),
        ("waive", json!(vec![0; 10_001]), "10000 values"),
        ("factor", json!({"oidc": "a", "claims": map}), "10000 values"),
        ("language", json!("a".repeat(70_000)), "64 KiB"),
        ("copy_to", json!(vec!["a".repeat(60_000); 36]), "64 KiB"),
    ] {
        for (media_type, body) in encodings(&mail(json!({field: value})).to_string()) {
            for path in ["/v1/mails", "/v1/batches"] {
                let headers = [("content-type", media_type), ("idempotency-key", "a")];
                let refused = api.request(Method::POST, path, &headers, body.clone()).await;
                assert_eq!((refused.status, refused.text("field").as_str()), (422, field));
                assert!(refused.text("detail").contains(words), "{field}: {}", refused.text("detail"));
            }
        }
    }
    for (item, count, status) in [
        ("\na:", 20_000, 422),
        ("a:", 40_000, 422),
        ("(a)", 40_000, 422),
        ("a ", 140_000, 422),
        ("a@b.c,\n ", 5000, 201),
    ] {
        let message = format!("From: anna@example.org\r\nTo: {}b@b.c\r\n\r\nJune.", item.repeat(count));
        let response = api.post_raw(message).await;
        assert_eq!(response.status, status, "{item}");
        assert!(status == 201 || response.text("detail").contains("lines and list items"), "{item}");
    }
}

#[tokio::test]
async fn the_largest_valid_requests_pass() {
    let api = ApiGateway::open(PICKUP).await;
    let metadata: Value = (0..50).map(|index| (index.to_string(), "😀".repeat(500))).collect();
    let file = json!({"name": "ä".repeat(450), "type": "text/plain", "content": "QQ=="});
    let fields = json!({
        "to": ["ben@example.net"], "days": 7, "html": "[{,".repeat(30_000), "subject": "Notice", "notify": true,
        "text": "\",".repeat(40_000), "metadata": metadata, "attachments": vec![file; 100],
    });
    let json = mail(fields).to_string().replace(r#""text":"#, r#""last_day": null, "text" : "#);
    for (media_type, body) in encodings(&json.replace('😀', r"\ud83d\ude00")) {
        let sent = api.request(Method::POST, "/v1/batches", &[("content-type", media_type)], body).await;
        assert_eq!(sent.status, 201, "{}", sent.json());
    }
}
