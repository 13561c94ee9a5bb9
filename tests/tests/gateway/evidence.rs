//! Tests that a mail's second factor cannot be bypassed, and that both parties get sealed PDF evidence of the delivery.

use std::os::unix::fs::PermissionsExt as _;

use fairpost::SealedMail;
use fairpost::pades::{self, testing::TimestampServer};
use fairpost_tests::{Cluster, Settings, certified_identity, eventually, run};
use serde_json::Value;

use super::browser::Browser;
use super::site::TestProvider;

const SENDER: &str = "anna@example.org";
const RECIPIENT: &str = "ben@example.net";

/// Returns the report of `fairpost verify` on a certificate, or on a mail that contains one.
async fn verify(provider: &TestProvider, file: &[u8]) -> Value {
    let trust = provider.cluster.path().join("cluster.trust").display().to_string();
    let output = run("fairpost", ["verify", "--cluster", &trust, "-o", "json"], file).await.unwrap();
    assert_eq!(output.code, Some(0), "{output:?}");
    serde_json::from_slice(&output.out).unwrap()
}

async fn wait_for_notification(provider: &TestProvider, attachment: &str) -> String {
    let find_mail =
        async || provider.postfix.mailbox(SENDER).into_iter().find(|mail| mail.contains(attachment));
    eventually(&format!("the sender's notification with {attachment}"), find_mail).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn mailbox_and_certificate_cannot_bypass_the_factor() {
    let (directory, timestamp_server) = (tempfile::tempdir().unwrap(), TimestampServer::start().await);
    let (seal, certificate, key) = (
        pades::generate("Example Post").unwrap(),
        directory.path().join("crt"),
        directory.path().join("key"),
    );
    std::fs::write(&certificate, &seal.chain_pem).unwrap();
    std::fs::write(&key, &seal.key_pem).unwrap();
    std::fs::set_permissions(&key, std::fs::Permissions::from_mode(0o600)).unwrap();
    let settings = format!(
        "seal = {{ certificate = {certificate:?}, key = {key:?}, timestamp_url = '{}' }}",
        timestamp_server.url()
    );
    let provider =
        TestProvider::start_with(Cluster::start(Settings::default()).await.unwrap(), &settings, vec![]).await;
    let mail = format!(
        "From: {SENDER}\r\nTo: {RECIPIENT}\r\nFairpost-Passphrase: blue harbour\r\nSubject: Lease\r\n\r\nThe lease ends.\r\n"
    );
    provider.postfix.submit(SENDER, &[RECIPIENT], &mail).await.unwrap();
    let posting = verify(&provider, wait_for_notification(&provider, "posting.pdf").await.as_bytes()).await;
    assert_eq!(posting["seal"]["status"], "intact", "{posting}");

    // An attacker has the whole mailbox, and a certificate for the address that the cluster trusts.
    let invitation = provider.postfix.wait_for_mails(RECIPIENT, 1).await.unwrap().remove(0);
    let (sealed, client) =
        (SealedMail::read(invitation.as_bytes()).unwrap(), provider.cluster.client(0).unwrap());
    let attacker =
        certified_identity(&provider.cluster.ca_directory(), RECIPIENT, 30, fairpost::now()).unwrap();
    assert!(
        client.redeem(&attacker, &sealed).await.is_err() && client.refuse(&attacker, &sealed).await.is_err()
    );
    let browser = Browser::visit(&provider, RECIPIENT).await;
    let code = browser.request_code(&provider, RECIPIENT).await;
    assert!(!browser.submit_form("/accept", &format!("code={code}")).await.contains("The lease ends."));
    browser.submit_failing_form("/accept", &format!("code={code}&factor=green+harbour")).await;

    let page = browser.submit_form("/accept", &format!("code={code}&factor=Blue+Harbour")).await;
    assert!(page.contains("The lease ends."), "{page}");
    let whole_mail = String::from_utf8(browser.download("/mail/whole").await).unwrap();
    assert!(!whole_mail.contains("harbour") && !invitation.contains("harbour"));
    let senders_copy = wait_for_notification(&provider, "certificate.pdf").await.into_bytes();
    for copy in [senders_copy, browser.download("/certificate").await] {
        let report = verify(&provider, &copy).await;
        assert_eq!(
            [&report["finding"]["verdict"], &report["seal"]["status"]],
            ["released", "intact"],
            "{report}"
        );
        assert!(
            report["authentication"].to_string().contains("passphrase") && !report["posting"].is_null(),
            "{report}"
        );
    }
}
