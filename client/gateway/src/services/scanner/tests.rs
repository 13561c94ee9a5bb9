//! Tests against a real clamd. `portal::tests::mailing::malware` has the pages and the API.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use fairpost_fixtures::clamd::{Clamd, FINDING, MARKER};

use super::*;
use crate::delivery::certify_mail::SubmissionRejection;
use crate::testing::{Provider, submit};
use crate::{Config, Gateway};

const LIMITS: &str = "MaxFileSize 1M\nMaxScanSize 4M\nStreamMaxLength 3M\n";

fn config(provider: &Provider, clamd: &Clamd, more: &str) -> Config {
    provider.config(&format!("[scanner]\naddress = '{}'\n{more}", clamd.socket().display()))
}

/// With an attachment in base64, which the scanner has to decode.
async fn send(gateway: &Gateway, padding: usize, end: &str) -> Result<(), SubmissionRejection> {
    let mail = format!(
        "Zone: 1\r\nFrom: anna@example.org\r\nContent-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\n\r\n{}\r\n--b\r\n\
         Content-Type: application/pdf\r\nContent-Transfer-Encoding: base64\r\n\r\n{}\r\n--b--\r\n",
        "The rent\r\n".repeat(padding / 10),
        BASE64_STANDARD.encode(end)
    );
    submit(gateway, "anna@example.org", "ben@example.net", &mail).await.map(drop)
}

async fn mails(gateway: &Gateway) -> usize {
    sqlx::query("SELECT id FROM mails").fetch_all(&*gateway.store.database().pool()).await.unwrap().len()
}

#[tokio::test]
#[ignore = "needs ClamAV"]
async fn nothing_beyond_a_limit_counts_as_clean() {
    for alerts in ["AlertExceedsMax yes", "AlertExceedsMax no"] {
        let (provider, clamd) = (Provider::new(), Clamd::start(&format!("{LIMITS}{alerts}")));
        let gateway = Gateway::open(config(&provider, &clamd, "")).await.unwrap();
        for padding in [0, 700_000] {
            send(&gateway, padding, "clean").await.unwrap();
            let refusal = send(&gateway, padding, MARKER).await.unwrap_err();
            assert!(refusal.to_string().contains(FINDING) && refusal.status().code == 554, "{refusal}");
        }
        let lenient = Gateway::open(config(&provider, &clamd, "too_large = 'send'")).await.unwrap();
        assert!(matches!(send(&lenient, 0, MARKER).await, Err(SubmissionRejection::Malware { .. })));
        // Beyond MaxFileSize, and beyond StreamMaxLength.
        for padding in [1_200_000, 6_000_000] {
            let refusal = send(&gateway, padding, MARKER).await.unwrap_err();
            assert!(
                matches!(refusal, SubmissionRejection::TooLargeToScan),
                "{alerts}, {padding}: {refusal:?}"
            );
            send(&lenient, padding, "clean").await.unwrap();
        }
        assert_eq!(mails(&gateway).await, 4);
    }
}

#[tokio::test]
#[ignore = "needs ClamAV"]
async fn a_failing_scanner_defers_only_new_mails() {
    let (provider, mut clamd) = (Provider::new(), Clamd::start(""));
    let gateway = Gateway::open(config(&provider, &clamd, "timeout_seconds = 3600")).await.unwrap();
    let (scanner, patience) = (gateway.scanner.clone().unwrap(), Duration::from_secs(600));
    let known = "From: anna@example.org\r\nMessage-ID: <1@example.org>\r\n\r\nText\r\n";
    let repeat = async || submit(&gateway, "anna@example.org", "ben@example.net", known).await.unwrap().id;
    let first = repeat().await;

    clamd.freeze(true);
    let (waiting, probed) =
        tokio::join!(send(&gateway, 0, "clean"), scanner.probe(Duration::from_millis(300)));
    assert!(waiting.unwrap_err().is_temporary() && probed.is_err());
    assert_eq!(repeat().await, first);
    clamd.kill();
    scanner.probe(patience).await.unwrap_err();
    assert!(send(&gateway, 0, "clean").await.unwrap_err().is_temporary());

    clamd.launch();
    scanner.probe(patience).await.unwrap();
    send(&gateway, 0, "clean").await.unwrap();
    assert_eq!(mails(&gateway).await, 2);
}
