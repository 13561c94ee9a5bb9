//! Tests against a real clamd. `portal::tests::mailing::malware` has the pages and the API.

use std::fs;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use fairpost_fixtures::clamd::{Clamd, FINDING, MARKER};
use rand::RngExt as _;
use sha2::{Digest as _, Sha256};

use super::*;
use crate::config::Config;
use crate::delivery::certify_mail::SubmissionRejection;
use crate::delivery::gateway::Gateway;
use crate::delivery::health;
use crate::testing::mime::{base64_part, cms, multipart, part, tnef};
use crate::testing::{Provider, seeded_rng, submit};

const LIMITS: &str = "MaxFileSize 1M\nMaxScanSize 4M\nStreamMaxLength 3M\n";

fn config(provider: &Provider, clamd: &Clamd, settings: &str) -> Config {
    provider.config(&format!("[scanner]\naddress = '{}'\n{settings}", clamd.socket().display()))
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

async fn mail_count(gateway: &Gateway) -> usize {
    sqlx::query("SELECT id FROM mails").fetch_all(&*gateway.store.database().pool()).await.unwrap().len()
}

#[tokio::test]
#[ignore = "system, ci: needs ClamAV"]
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
        assert_eq!(mail_count(&gateway).await, 4);
    }
}

#[tokio::test]
#[ignore = "system, ci: needs ClamAV"]
async fn a_failing_scanner_defers_only_new_mails() {
    let (provider, mut clamd) = (Provider::new(), Clamd::start(""));
    let gateway = Gateway::open(config(&provider, &clamd, "timeout_seconds = 3600")).await.unwrap();
    let (scanner, timeout) = (gateway.scanner.clone().unwrap(), Duration::from_secs(600));
    let repeated_mail = "From: anna@example.org\r\nMessage-ID: <1@example.org>\r\n\r\nText\r\n";
    let repeat =
        async || submit(&gateway, "anna@example.org", "ben@example.net", repeated_mail).await.unwrap().id;
    let first = repeat().await;

    clamd.freeze(true);
    let (waiting, probed) =
        tokio::join!(send(&gateway, 0, "clean"), scanner.probe(Duration::from_millis(300)));
    assert!(waiting.unwrap_err().is_temporary() && probed.is_err());
    assert_eq!(repeat().await, first);
    clamd.kill();
    scanner.probe(timeout).await.unwrap_err();
    assert!(send(&gateway, 0, "clean").await.unwrap_err().is_temporary());

    clamd.launch();
    scanner.probe(timeout).await.unwrap();
    send(&gateway, 0, "clean").await.unwrap();
    assert_eq!(mail_count(&gateway).await, 2);
}

/// The lines for `clamd.conf` in the manual, except the directory.
fn manual_settings() -> String {
    let page =
        fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/gateway/malware.md")).unwrap();
    let block = page.split("\n\n").find(|block| block.trim_start().starts_with("AlertExceedsMax")).unwrap();
    let lines = block.lines().map(str::trim).filter(|line| !line.starts_with("TemporaryDirectory"));
    lines.collect::<Vec<_>>().join("\n")
}

/// Restarts clamd with another file of signatures.
fn add_signatures(clamd: &mut Clamd, name: &str, signatures: &str) {
    clamd.kill();
    fs::write(clamd.socket().with_file_name(name), signatures).unwrap();
    clamd.launch();
}

async fn send_entity(gateway: &Gateway, entity: &str) -> Result<(), SubmissionRejection> {
    let mail = format!("From: anna@example.org\r\nSubject: Rent\r\nMIME-Version: 1.0\r\n{entity}");
    submit(gateway, "anna@example.org", "ben@example.net", &mail).await.map(drop)
}

async fn expect_finding(gateway: &Gateway, entity: &str) {
    let result = send_entity(gateway, entity).await;
    assert!(matches!(result, Err(SubmissionRejection::Malware { .. })), "{result:?}: {entity:.300}");
}

fn attached(file: &[u8]) -> String {
    base64_part("application/octet-stream; name=a.bin", file)
}

fn signed(entity: &str) -> String {
    base64_part("application/pkcs7-mime; name=smime.p7m", &cms(2, entity.as_bytes()))
}

const ENCODINGS: [fn(&[u8]) -> String; 6] = [
    attached,
    |file| {
        let padded_chunks: String = file.chunks(1024).map(|chunk| BASE64_STANDARD.encode(chunk)).collect();
        part("application/pdf\r\nContent-Transfer-Encoding: base64", &padded_chunks)
    },
    |file| {
        let escaped: String = file.iter().map(|byte| format!("={byte:02X}")).collect();
        part("application/pdf\r\nContent-Transfer-Encoding: quoted-printable", &escaped)
    },
    |file| base64_part("application/pkcs7-mime; name=a.bin.p7m", &cms(2, file)),
    |file| base64_part("application/ms-tnef", &tnef(&[(0x6_9002, vec![0; 14]), (0x6_800f, file.to_vec())])),
    |file| part("text/html", &format!("<img src='data:image/png;base64,{}'>", BASE64_STANDARD.encode(file))),
];

const WRAPPERS: [fn(&str) -> String; 4] = [
    signed,
    |entity| base64_part("message/global", entity.as_bytes()),
    |entity| multipart("mixed", &[attached(b""), entity.to_owned(), attached(b"The rent")]),
    |entity| multipart("alternative", &[part("text/plain", "The rent"), entity.to_owned()]),
];

#[tokio::test]
#[ignore = "system, ci: needs ClamAV"]
async fn files_are_found_however_they_are_wrapped() {
    let recorder = metrics_exporter_prometheus::PrometheusBuilder::new().build_recorder();
    let _recording = ::metrics::set_default_local_recorder(&recorder);
    let provider = Provider::new();
    let mut clamd = Clamd::start(&manual_settings());
    // A hash matches only if clamd gets the file byte for byte.
    let file: Vec<u8> = (0..=255).cycle().take(3000).collect();
    add_signatures(
        &mut clamd,
        "own.hsb",
        &format!("{}:3000:Fairpost.Hash\n", hex::encode(Sha256::digest(&file))),
    );
    let gateway = Gateway::open(config(&provider, &clamd, "")).await.unwrap();
    let mut random = seeded_rng();
    for encode in ENCODINGS {
        // The page offers the pictures inside an HTML text only if it displays that text. It offers others whole.
        let is_picture = encode(&file).contains("data:image");
        let wrappers = &WRAPPERS[..WRAPPERS.len() - usize::from(is_picture)];
        for depth in 0..5 {
            let mut entities = [encode(&file), encode(&file[1..])];
            for _ in 0..depth {
                let wrap = wrappers[random.random_range(0..wrappers.len())];
                entities = entities.map(|entity| wrap(&entity));
            }
            let [infected, harmless] = entities;
            expect_finding(&gateway, &infected).await;
            send_entity(&gateway, &harmless).await.unwrap();
        }
    }
    assert_eq!(mail_count(&gateway).await, 30);
    let metrics = recorder.handle().render();
    for result in ["found", "passed"] {
        assert!(metrics.contains(&format!("scans_total{{result=\"{result}\"}} 30\n")), "{metrics}");
    }
}

#[tokio::test]
#[ignore = "system, ci: needs ClamAV"]
async fn the_raw_scan_covers_the_rest() {
    let (provider, clamd) = (Provider::new(), Clamd::start(&manual_settings()));
    let gateway = Gateway::open(config(&provider, &clamd, "")).await.unwrap();
    expect_finding(&gateway, &base64_part("text/plain", MARKER.as_bytes())).await;
    // Too many for the viewer, and not yet for clamd.
    let mut parts = vec![attached(b"The rent"); 1001];
    send_entity(&gateway, &multipart("mixed", &parts)).await.unwrap();
    parts.push(attached(MARKER.as_bytes()));
    expect_finding(&gateway, &multipart("mixed", &parts)).await;
}

#[tokio::test]
#[ignore = "system, ci: needs ClamAV"]
async fn an_exceeded_limit_hides_no_other_file() {
    let (provider, clamd) = (Provider::new(), Clamd::start(&format!("{LIMITS}AlertExceedsMax yes")));
    let strict = Gateway::open(config(&provider, &clamd, "")).await.unwrap();
    let lenient = Gateway::open(config(&provider, &clamd, "too_large = 'send'")).await.unwrap();
    // The first exceeds a limit only once it is unwrapped, the second as a raw mail.
    let too_deep = io::read_to_string(with_received_field(probes::nested_mail())).unwrap();
    for excess in [signed(&attached(too_deep.as_bytes())), attached(&vec![1; 1_200_000])] {
        let followed_by =
            |file: &str| multipart("mixed", &[excess.clone(), signed(&attached(file.as_bytes()))]);
        let refusal = send_entity(&strict, &followed_by("clean")).await.unwrap_err();
        assert!(matches!(refusal, SubmissionRejection::TooLargeToScan), "{refusal:?}");
        send_entity(&lenient, &followed_by("clean")).await.unwrap();
        expect_finding(&lenient, &followed_by(MARKER)).await;
    }
}

#[tokio::test]
#[ignore = "system, ci: needs ClamAV"]
async fn the_manuals_settings_pass_a_redirected_link() {
    let provider = Provider::new();
    let letter = part("text/html", "<a href=\"https://clicks.example.org/7\">www.example.com</a>\r\n");
    let infected = multipart("mixed", &[letter.clone(), attached(MARKER.as_bytes())]);
    for (settings, is_sent) in [(String::new(), false), (manual_settings(), true)] {
        let mut clamd = Clamd::start(&settings);
        add_signatures(&mut clamd, "own.pdb", "H:example.com\n");
        let gateway = Gateway::open(config(&provider, &clamd, "")).await.unwrap();
        assert_eq!(send_entity(&gateway, &letter).await.is_ok(), is_sent);
        expect_finding(&gateway, &infected).await;
        add_signatures(&mut clamd, "local.ign2", "Fairpost.Marker\n");
        assert_eq!(send_entity(&gateway, &infected).await.is_ok(), is_sent);
    }
}

#[tokio::test]
#[ignore = "system, ci: needs ClamAV"]
async fn a_running_gateway_logs_a_faulty_setup() {
    let log = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_max_level(tracing::Level::DEBUG);
    // With a single dispatcher, tracing disables a log line forever if another test's thread reaches it first.
    let _second = tracing::Dispatch::new(tracing_subscriber::registry());
    let _logging = tracing::subscriber::set_default(subscriber.with_writer(log.reopen().unwrap()).finish());
    let await_log = async |text: &str| {
        while !fs::read_to_string(log.path()).unwrap().contains(text) {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    let (provider, mut clamd) = (Provider::new(), Clamd::start(""));
    let gateway = Gateway::open(config(&provider, &clamd, "")).await.unwrap();
    let repair = async {
        await_log("it answers OK for what exceeds its limits").await;
        send(&gateway, 0, "clean").await.unwrap();
        clamd.kill();
        gateway.scanner.as_ref().unwrap().probe(RETEST_INTERVAL).await.unwrap_err();
        let path = clamd.socket().with_file_name("clamd.conf");
        fs::write(&path, fs::read_to_string(&path).unwrap() + &manual_settings() + "\n").unwrap();
        clamd.launch();
        await_log("has passed its tests").await;
    };
    tokio::select! {
        never = Box::pin(health::watch(&gateway)) => match never {},
        result = timeout(RETEST_INTERVAL / 2, Box::pin(repair)) => result.expect("fault and repair are logged in time"),
    }
}
