use std::collections::HashMap;

use axum::Router;
use axum::extract::Query;
use axum::http::Method;
use rusty_s3::Credentials;

use super::*;
use crate::common::concurrently::MAX_JOBS;
use crate::model::{Mail, Stage};
use crate::storage::files::{Backend, Files};
use crate::storage::store::Store;
use crate::testing::slow_service::SlowService;
use crate::testing::{Provider, address, serve_http, stored_mail};

impl Files {
    /// The files at a stand-in for S3, which is not probed.
    pub(crate) fn in_test_bucket(endpoint: &str) -> Self {
        let credentials = CredentialSource::Static(Credentials::new("key", "secret"));
        let bucket = Bucket::new(&format!("s3://mails?endpoint={endpoint}"), credentials).unwrap();
        Self(Backend::Bucket(Box::new(bucket)).into())
    }
}

/// Starts a server that accepts writes, and answers every read with this error. Returns its bucket.
async fn bucket_answering(status: StatusCode, code: &'static str) -> Bucket {
    let routes = Router::new().fallback(move |method: Method, _: Bytes| async move {
        let status = if method == Method::GET { status } else { StatusCode::OK };
        (status, format!("<Error><Code>{code}</Code></Error>"))
    });
    let url = format!("s3://mails?endpoint={}", serve_http(routes).await);
    Bucket::open(&url, CredentialSource::Static(Credentials::new("key", "secret"))).await.unwrap()
}

#[tokio::test]
async fn denied_read_names_the_missing_permission() {
    let log = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_writer(log.reopen().unwrap()).finish();
    // With a single dispatcher, tracing disables a log line forever if another test's thread reaches it first.
    let _second = tracing::Dispatch::new(tracing_subscriber::registry());
    let _logging = tracing::subscriber::set_default(subscriber);
    let bucket = bucket_answering(StatusCode::FORBIDDEN, "AccessDenied").await;
    let logged = std::fs::read_to_string(log.path()).unwrap();
    assert!(logged.contains("ERROR") && logged.contains("s3:ListBucket"), "{logged}");
    let error = format!("{:#}", bucket.get("certificates/1a").await.unwrap_err());
    assert!(error.contains("s3:ListBucket"), "{error}");

    let bucket = bucket_answering(StatusCode::FORBIDDEN, "RequestTimeTooSkewed").await;
    let error = format!("{:#}", bucket.get("certificates/1a").await.unwrap_err());
    assert!(error.contains("RequestTimeTooSkewed") && !error.contains("s3:ListBucket"), "{error}");
}

#[tokio::test]
async fn only_a_transient_failure_counts_as_an_outage() {
    for (status, is_down) in [(StatusCode::SERVICE_UNAVAILABLE, true), (StatusCode::FORBIDDEN, false)] {
        let bucket = bucket_answering(status, "Refused").await;
        assert_eq!(bucket.get("a").await.unwrap_err().is::<BucketDown>(), is_down);
        let without_tls = format!("s3://mails?endpoint=https://{}", bucket.bucket.base_url().authority());
        assert!(!Bucket::open(&without_tls, bucket.credential_source).await.unwrap_err().is::<BucketDown>());
    }
}

#[tokio::test]
async fn a_listing_ends_only_when_the_server_says_so() {
    const LAST_PAGE: &str = "<Key>mails/b</Key><IsTruncated>false</IsTruncated>";
    const NO_TOKEN: &str = "<IsTruncated>true</IsTruncated>";
    const SAME_TOKEN: &str =
        "<IsTruncated>true</IsTruncated><NextContinuationToken>2</NextContinuationToken>";
    for last_page in [LAST_PAGE, NO_TOKEN, SAME_TOKEN] {
        let routes = Router::new().fallback(
            move |Query(query): Query<HashMap<String, String>>, _: Bytes| async move {
                match query.get("continuation-token").map(String::as_str) {
                    None => "<Key>mails/a</Key><NextContinuationToken>1/+&amp;=</NextContinuationToken>",
                    Some("1/+&=") => SAME_TOKEN,
                    Some(_) => last_page,
                }
            },
        );
        let url = format!("s3://bucket?endpoint={}", serve_http(routes).await);
        let bucket =
            Bucket::open(&url, CredentialSource::Static(Credentials::new("key", "secret"))).await.unwrap();
        let (sender, mut receiver) = tokio::sync::mpsc::channel(9);
        assert_eq!(bucket.list("mails", sender).await.is_ok(), last_page == LAST_PAGE);
        let mut names = Vec::new();
        receiver.recv_many(&mut names, 9).await;
        assert_eq!(names.concat(), if last_page == LAST_PAGE { "ab" } else { "a" });
    }
}

#[tokio::test]
async fn audit_and_erasure_have_eight_requests_in_flight() {
    let ((_provider, gateway), service) = (Provider::with_gateway().await, SlowService::default());
    let files = Files::in_test_bucket(&service.serve_not_found().await);
    let store = Store::new(gateway.store.database().clone(), files, gateway.vault.clone());
    for step in ["audit", "retention", "erasure"] {
        for number in 0..20 {
            let mail = Mail { stage: Stage::Expired, ..stored_mail(&format!("{number:032}")) };
            store.add_mail(&mail, &[]).await.unwrap();
        }
        service.hold_until(MAX_JOBS);
        match step {
            "audit" => Box::pin(store.find_unreadable_files(&mut Vec::new())).await.unwrap(),
            "retention" => assert_eq!(Box::pin(store.remove_old(fairpost::now())).await.unwrap(), 20),
            _ => Box::pin(store.erase(&address("anna@example.org"))).await.unwrap(),
        }
        assert_eq!(service.peak_and_total().0, MAX_JOBS, "{step}");
    }
}
