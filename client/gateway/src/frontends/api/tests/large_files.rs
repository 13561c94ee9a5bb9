//! Tests of uploads, limits, quotas and resumed downloads.

use axum::body::Body;
use axum::http::Method;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use fairpost::Span;
use fairpost_proto::ids::Digest;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::features::mail;
use super::{ApiGateway, ApiResponse};
use crate::delivery::certify_mail::max_attachment_bytes;
use crate::model::custody::MailFile;
use crate::model::{Exchange, MailAction, MailId, Stage};
use crate::storage::files::SpooledBuffer;
use crate::testing::stored_file;

fn content(size: usize) -> Vec<u8> {
    b"\r\n--\0\xff\r".repeat(size / 7)
}

fn form(boundary: &str, overrides: Value, file: &[u8]) -> Vec<u8> {
    let part = format!("--{boundary}\r\nContent-Disposition: form-data; name=");
    let start = format!(
        "{part}\"mail\"\r\n\r\n{}\r\n{part}\"file\"; filename=\"Pläne.zip\"\r\n\r\n",
        mail(overrides)
    );
    [start.as_bytes(), file, format!("\r\n--{boundary}--\r\n").as_bytes()].concat()
}

async fn upload(api: &ApiGateway, key: &str, overrides: Value, file: &[u8]) -> ApiResponse {
    let (path, boundary) =
        (if overrides["to"].is_array() { "/v1/batches" } else { "/v1/mails" }, crate::model::random_id());
    let (kind, body) =
        (format!("multipart/form-data; boundary={boundary}"), form(&boundary, overrides, file));
    let headers = [
        ("content-type", kind.as_str()),
        ("idempotency-key", key),
        ("content-length", &body.len().to_string()),
    ];
    api.request(Method::POST, path, &headers, body).await
}

#[tokio::test]
async fn uploaded_files_arrive_unchanged() {
    let (api, file) = (ApiGateway::new().await, content(300_000));
    let json =
        mail(json!({"attachments": [{"content": BASE64_STANDARD.encode(&file), "name": "Pläne.zip"}]}));
    let batch = upload(&api, "1", json!({"to": ["a@example.net", "b@example.net"]}), &file).await.json();
    for sent in [&api.post("/v1/mails", &json).await.json(), &batch["mails"][1]] {
        let stored = api.gateway.store.expect_mail(&MailId::new(sent["id"].as_str().unwrap())).await;
        let [listed] = &stored.options.attachments.files[..] else { panic!("one file") };
        assert_eq!(
            (listed.name.as_deref(), Digest::new(listed.sha256)),
            (Some("Pläne.zip"), Digest::of(&file))
        );
    }
}

#[tokio::test]
async fn refusal_reaches_clients_that_write_first() {
    let (api, body) = (
        ApiGateway::open("max_bytes = 200000\n[submission]\nlisten = '127.0.0.1:0'\nmax_bytes = 200000")
            .await,
        vec![b' '; 26_700_000],
    );
    let capacity = max_attachment_bytes(200_000);
    for (key, expected) in
        [(api.key.as_str(), format!("Attachments may have {capacity} bytes")), ("fp_wrong", "401".to_owned())]
    {
        let (mut stream, mut response) =
            (tokio::net::TcpStream::connect(api.listen().await).await.unwrap(), String::new());
        let head = format!(
            "POST /v1/mails HTTP/1.1\r\nHost: api\r\nConnection: close\r\nAuthorization: Bearer {key}\r\n\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n",
            body.len()
        );
        stream.write_all(&[head.as_bytes(), &body].concat()).await.unwrap();
        stream.read_to_string(&mut response).await.unwrap();
        assert!(response.contains(&expected), "{response}");
    }
    assert_eq!(upload(&api, "1", json!({}), &vec![0; capacity as usize]).await.status, 201);
}

async fn check_quota(database: &str) {
    let api = ApiGateway::with_database(database, "[provider]\nquota_bytes = 2000000").await;
    let (store, file, quota_exceeded) =
        (&api.gateway.store, content(1_010_000), (413, "quota_exceeded".to_owned()));
    assert_eq!(
        upload(&api, "0", json!({"to": ["a@example.net", "b@example.net"]}), &file).await.problem(),
        quota_exceeded
    );
    let first = upload(&api, "1", json!({}), &file).await.text("id");
    assert_eq!(upload(&api, "1", json!({}), &file).await.text("id"), first);
    assert_eq!(upload(&api, "2", json!({}), &file[..800_000]).await.problem(), quota_exceeded);
    let never_sent = Body::from_stream(futures::stream::pending::<std::io::Result<Vec<u8>>>());
    let headers = [("content-type", "message/rfc822"), ("content-length", "5000000")];
    assert_eq!(api.request(Method::POST, "/v1/mails", &headers, never_sent).await.problem(), quota_exceeded);
    assert_eq!(api.post("/v1/mails", &mail(json!({}))).await.status, 201);
    assert_eq!(store.stored_bytes("example.com").await.unwrap(), 0);

    store.set_stage(MailAction::Follow.on(&MailId::new(&first)), crate::model::Stage::Expired).await;
    store.execute_sql("DELETE FROM tasks").await;
    store.archive(&store.expect_mail(&MailId::new(&first)).await.exchange).await;
    assert_eq!(store.stored_bytes("example.org").await.unwrap(), 0);
    let (one, other) = tokio::join!(upload(&api, "3", json!({}), &file), upload(&api, "4", json!({}), &file));
    assert!(
        [one.status, other.status].contains(&413)
            && store.stored_bytes("example.org").await.unwrap() < 2_000_000
    );
    let ben = fairpost::Address::parse("ben@example.net").unwrap();
    let readable = store.readable_deliveries(&ben, fairpost::now(), 9).await.unwrap();
    assert_eq!(store.exchanges_to(&ben, 9).await.unwrap().len(), readable.len() + 1);
}

#[tokio::test]
async fn quota_limits_stored_mails() {
    Box::pin(check_quota("")).await;
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn quota_limits_stored_mails_on_postgresql() {
    let server = crate::testing::postgres::Server::start();
    Box::pin(check_quota(&format!("database = '{}'", server.database("quota").await))).await;
}

#[tokio::test]
async fn broken_submissions_leave_nothing() {
    let api = ApiGateway::new().await;
    let (store, headers) = (&api.gateway.store, [("content-type", "multipart/form-data; boundary=b")]);
    let start = form("b", json!({}), &content(2 * SpooledBuffer::ON_DISK))[..SpooledBuffer::ON_DISK].to_vec();
    let broken = futures::stream::iter([Ok(start.clone()), Err(std::io::Error::other("reset"))]);
    for body in [Body::from(start), Body::from_stream(broken)] {
        assert_eq!(api.request(Method::POST, "/v1/mails", &headers, body).await.status, 400);
    }
    assert_eq!(std::fs::read_dir(api.gateway.config.files()).unwrap().count(), 0);

    // A gateway that is killed before it records a mail leaves its size and its file behind.
    let recorded = api.add_mail("anna@example.org", Stage::Sent, 0).await;
    for exchange in ["killed", recorded.exchange.as_str()] {
        store.count_mail_size(&Exchange::new(exchange), "example.org", 7).await.unwrap();
        store.files().put(&MailFile::Sealed.name(&Exchange::new(exchange)), vec![0]).await.unwrap();
    }
    for (hours, bytes) in [(1, 14), (7, 7)] {
        store
            .discard_abandoned_submissions(fairpost::now().plus(Span::from_seconds(hours * 3600)))
            .await
            .unwrap();
        assert_eq!(store.stored_bytes("example.org").await.unwrap(), bytes);
    }
    assert!(
        stored_file(&api.gateway, "sealed/killed").await.is_some()
            && stored_file(&api.gateway, &recorded.sealed_file()).await.is_some()
    );
}

#[tokio::test]
async fn large_mail_for_another_provider_is_refused() {
    let api =
        ApiGateway::open("max_bytes = 100000000\n[relay]\npickup_url = 'https://pickup.example.org'").await;
    let cards = &api.gateway.config.cards.folder;
    std::fs::create_dir_all(cards).unwrap();
    std::fs::write(
        cards.join("ben"),
        api.provider.certified_identity("ben@example.net").card(fairpost::now()).unwrap(),
    )
    .unwrap();
    let (api, text) = (api.open_second().await, format!("{}\n", "a".repeat(999)).repeat(18_001));
    let send = async |field: &str| {
        let whole = format!("From: anna@example.org\n{field}\n{text}");
        api.post_raw(whole).await
    };
    let refused = send("").await;
    assert!(refused.status == 413 && refused.text("detail").contains("waive to card"), "{}", refused.json());
    assert_eq!(send("Fairpost-Waive: card\n").await.text("protocol"), "CMP1");
}

#[tokio::test]
async fn downloads_resume_only_the_same_file() {
    let (api, file) = (ApiGateway::new().await, content(700_000));
    let stored = api.add_mail("anna@example.org", Stage::Accepted, 0).await;
    let (files, path) = (api.gateway.store.files(), format!("/v1/mails/{}/certificate", stored.id));
    files.put(&stored.certificate_file(), file.clone()).await.unwrap();
    let whole = api.get(&path).await;
    let get = async |range| {
        api.request(Method::GET, &path, &[("range", range), ("if-range", whole.header("etag").unwrap())], "")
            .await
    };
    let rest = get("bytes=300000-").await;
    assert_eq!((rest.status, rest.header("content-range")), (206, Some("bytes 300000-699999/700000")));
    assert!(rest.body == file[300_000..] && get("bytes=700000-").await.status == 416);
    files.put(&stored.certificate_file(), [&file[..699_999], b"x"].concat()).await.unwrap();
    assert_eq!(get("bytes=300000-").await.status, 200);
}
