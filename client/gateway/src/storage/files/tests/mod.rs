use std::collections::HashMap;
use std::io::{Read as _, Write as _};
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use fairpost::Spool;
use fairpost_fixtures::seaweed;
use rusty_s3::Credentials;

use super::*;
use crate::testing::serve_http;

fn spool(content: &[u8]) -> Spool {
    let mut spool = Spool::new().unwrap();
    // The spool is not rewound: `put` must do that.
    spool.write_all(content).unwrap();
    spool
}

async fn content(files: &Files, name: &str) -> Option<Vec<u8>> {
    let mut content = Vec::new();
    files.get(name).await.unwrap()?.read_to_end(&mut content).unwrap();
    Some(content)
}

/// Checks what every backend guarantees.
async fn check_backend(files: &Files) {
    let (small, large) = (b"sealed".to_vec(), b"0123456789abcde".repeat(100_000));
    for stored in [&small, &large, &Vec::new()] {
        files.put("sealed/1a", spool(stored)).await.unwrap();
        assert!(content(files, "sealed/1a").await.as_ref() == Some(stored));
    }
    assert_eq!(content(files, "sealed/2b").await, None);
    for _ in 0..2 {
        files.remove("sealed/1a").await.unwrap();
        assert_eq!(content(files, "sealed/1a").await, None);
    }
}

#[tokio::test]
async fn a_directory_stores_files() {
    let directory = tempfile::tempdir().unwrap();
    let location = directory.path().join("data/files");
    check_backend(&Files::open(location.to_str().unwrap()).await.unwrap()).await;
    let occupied = directory.path().join("taken");
    std::fs::write(&occupied, "").unwrap();
    assert!(Files::open(occupied.to_str().unwrap()).await.unwrap_err().to_string().contains("taken"));
}

#[tokio::test]
async fn a_file_is_written_atomically() {
    let directory = tempfile::tempdir().unwrap();
    let files = Files::open(directory.path().to_str().unwrap()).await.unwrap();
    files.put("sealed/1a", spool(b"one")).await.unwrap();
    let before = std::fs::File::open(directory.path().join("sealed/1a")).unwrap();
    files.put("sealed/1a", spool(b"two")).await.unwrap();
    // The file was replaced by a rename, so a reader of the first sees nothing of the second.
    assert_eq!(std::io::read_to_string(before).unwrap(), "one");
    let names = std::fs::read_dir(directory.path().join("sealed")).unwrap();
    let names: Vec<_> = names.map(|entry| entry.unwrap().file_name()).collect();
    assert_eq!(names, ["1a"], "no temporary file stays behind");
}

#[tokio::test]
async fn names_cannot_escape_the_root() {
    let directory = tempfile::tempdir().unwrap();
    let files = Files::open(directory.path().join("files").to_str().unwrap()).await.unwrap();
    std::fs::write(directory.path().join("outside"), "").unwrap();
    for name in
        ["../outside", "/etc/hostname", "sealed/../../outside", "", "a//b", ".", "a/", "a b", "ä", "a\0"]
    {
        assert!(files.get(name).await.is_err(), "{name:?}");
        assert!(files.put(name, spool(b"x")).await.is_err(), "{name:?}");
        assert!(files.remove(name).await.is_err(), "{name:?}");
    }
    assert!(directory.path().join("outside").exists());
}

/// A mock S3 server that follows Amazon's reference, but does not verify signatures.
#[derive(Clone, Default)]
struct Server {
    objects: Arc<Mutex<HashMap<String, Bytes>>>,
    /// How many more requests get `SlowDown`.
    refusals: Arc<Mutex<usize>>,
}

impl Server {
    async fn start(self) -> String {
        let routes =
            Router::new().fallback(handle_request).layer(DefaultBodyLimit::disable()).with_state(self);
        serve_http(routes).await
    }
}

async fn handle_request(
    State(server): State<Server>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> (StatusCode, Bytes) {
    let error = |status, code: &str| {
        let text = format!("<?xml version=\"1.0\"?><Error><Code>{code}</Code><Message>No.</Message></Error>");
        (status, Bytes::from(text))
    };
    if !uri.query().is_some_and(|query| query.contains("X-Amz-Signature=")) {
        return error(StatusCode::FORBIDDEN, "AccessDenied");
    }
    let refusals = std::mem::take(&mut *server.refusals.lock().unwrap());
    if refusals > 0 {
        *server.refusals.lock().unwrap() = refusals - 1;
        return error(StatusCode::SERVICE_UNAVAILABLE, "SlowDown");
    }
    let Some(key) = uri.path().strip_prefix("/mails/") else {
        return error(StatusCode::NOT_FOUND, "NoSuchBucket");
    };
    let mut objects = server.objects.lock().unwrap();
    match method {
        Method::PUT if !headers.contains_key("content-length") => {
            error(StatusCode::LENGTH_REQUIRED, "MissingContentLength")
        }
        Method::PUT => {
            objects.insert(key.to_owned(), body);
            (StatusCode::OK, Bytes::new())
        }
        Method::DELETE => {
            objects.remove(key);
            (StatusCode::NO_CONTENT, Bytes::new())
        }
        _ => match objects.get(key) {
            Some(object) => (StatusCode::OK, object.clone()),
            None => error(StatusCode::NOT_FOUND, "NoSuchKey"),
        },
    }
}

fn credentials() -> Credentials {
    Credentials::new("key", "secret")
}

async fn open_bucket(location: &str) -> anyhow::Result<Files> {
    let keys = CredentialSource::Static(credentials());
    Ok(Files(Arc::new(Backend::Bucket(Box::new(Bucket::open(location, keys).await?)))))
}

#[tokio::test]
async fn a_bucket_keeps_files() {
    let server = Server::default();
    let endpoint = server.clone().start().await;
    let files = open_bucket(&format!("s3://mails/gateway?endpoint={endpoint}&region=eu-1")).await.unwrap();
    check_backend(&files).await;

    // A busy server is asked again.
    *server.refusals.lock().unwrap() = 2;
    files.put("sealed/1a", spool(b"sealed")).await.unwrap();
    let keys: Vec<String> = server.objects.lock().unwrap().keys().cloned().collect();
    assert_eq!(keys, ["gateway/sealed/1a"]);
}

#[tokio::test]
async fn a_bucket_that_cannot_be_used_is_named() {
    let endpoint = Server::default().start().await;
    for (location, words) in [
        (format!("s3://other?endpoint={endpoint}"), "NoSuchBucket"),
        (format!("s3://mails?endpoint={endpoint}&key=x"), "\"key\" is unknown"),
        ("s3://mails?endpoint=ftp://x".to_owned(), "invalid bucket location"),
        ("s3:".to_owned(), "the bucket's name is missing"),
    ] {
        let error = format!("{:#}", open_bucket(&location).await.unwrap_err());
        assert!(error.contains(words) && error.contains(&location), "{error}");
    }
}

#[tokio::test]
#[ignore = "system, ci: needs SeaweedFS"]
async fn a_real_s3_server_keeps_files() {
    let server = seaweed::Server::start("mails", "key", "secret");
    let location = |bucket: &str| format!("s3://{bucket}?endpoint={}", server.endpoint);
    let files = open_bucket(&location("mails")).await.unwrap();
    check_backend(&files).await;
    let names: Vec<_> = (0..1001).map(|number| format!("{number:04}")).collect();
    for name in &names {
        files.put(&format!("listed/{name}"), vec![0]).await.unwrap();
    }
    let stored = EncryptedFiles::new(files.clone(), crate::testing::new_storage_cipher());
    assert!(stored.list("listed").await.unwrap() == names && stored.list("list").await.unwrap().is_empty());
    let large = b"0123456789abcde".repeat(s3::MAX_DOWNLOAD_BYTES as usize / 14);
    files.put("large", large.clone()).await.unwrap();
    assert!(content(&files, "large").await.unwrap() == large);
    let mut ranged = files.read("large").await.unwrap().unwrap();
    assert!(format!("{ranged:?}").contains("Lazy"));
    let end = spawn_blocking(move || {
        std::io::Seek::seek(&mut ranged, std::io::SeekFrom::End(-3))?;
        std::io::read_to_string(ranged)
    });
    assert_eq!(end.await.unwrap().unwrap(), "cde");
    let stranger = CredentialSource::Static(Credentials::new("key", "wrong"));
    let refused = format!("{:#}", Bucket::open(&location("mails"), stranger).await.unwrap_err());
    assert!(refused.contains("SignatureDoesNotMatch"), "{refused}");
}
