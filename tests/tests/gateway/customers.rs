//! Tests revoking, replacing and removing a customer's identity while the gateway runs.

use fairpost::{Identity, SealedMail};
use fairpost_tests::{ctl, eventually};
use serde_json::Value;

use super::browser::Browser;
use super::site::TestProvider;

const ANNA: &str = "anna@example.org";

/// Sends a mail from Anna, and returns the sealed mail that arrives.
async fn send(provider: &TestProvider, to: &str) -> SealedMail {
    provider
        .postfix
        .submit(ANNA, &[to], &format!("From: {ANNA}\r\nSubject: Lease\r\n\r\nIt ends.\r\n"))
        .await
        .unwrap();
    SealedMail::read(provider.postfix.wait_for_mails(to, 1).await.unwrap()[0].as_bytes()).unwrap()
}

/// Runs a subcommand with `-o json`, asserts success, and parses its output.
pub(crate) async fn json(provider: &TestProvider, arguments: &[&str]) -> Value {
    let output = provider.command(&[arguments, &["-o", "json"]].concat()).await;
    assert_eq!(output.code, Some(0), "{output:?}");
    serde_json::from_slice(&output.out).unwrap()
}

pub(crate) async fn revoke(provider: &TestProvider, certificate: &[u8]) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, certificate).unwrap();
    let (cluster, file) = (provider.cluster.path().display().to_string(), file.path().display().to_string());
    ctl(["cert", "revoke", "--dir", &cluster, &file]).expect(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_customer_is_revoked_replaced_and_removed() {
    let provider = TestProvider::start().await;
    let first = send(&provider, "a@example.net").await;
    let directory = tempfile::tempdir().unwrap();
    let exported = directory.path().join("anna.id");
    provider.command(&["customer", "export", ANNA, "--out", exported.to_str().unwrap()]).await;
    let stolen = Identity::load(&exported).unwrap();
    revoke(&provider, &stolen.chain().unwrap().certificates()[0]).await;
    let is_listed = async || {
        (json(&provider, &["customer", "list"]).await["customers"][0]["revoked"] == true).then_some(())
    };
    eventually("the revocation in the list", is_listed).await.unwrap();

    // The pending mail can't be answered, and both parties learn why.
    let browser = Browser::visit(&provider, "a@example.net").await;
    let code = browser.request_code(&provider, "a@example.net").await;
    let page = browser.submit_failing_form("/accept", &format!("code={code}")).await;
    assert!(page.contains("was revoked") && page.contains("send the mail again"), "{page}");
    let find_notification =
        async || provider.postfix.mailbox(ANNA).into_iter().find(|mail| mail.contains("tried to answer"));
    eventually("Anna's notification of the failed answer", find_notification).await.unwrap();

    // The gateway does not wait for a cluster that was slow just now, so on a busy machine this may take more mails.
    let count = std::cell::Cell::new(0);
    let send_and_find_new_key = async || {
        let to = "b@example.net";
        let number = count.replace(count.get() + 1) + 1;
        provider
            .postfix
            .submit(ANNA, &[to], &format!("From: {ANNA}\r\nSubject: {number}\r\n\r\nAgain.\r\n"))
            .await
            .unwrap();
        let arrived = provider.postfix.wait_for_mails(to, number).await.unwrap();
        let mut keys =
            arrived.iter().map(|mail| SealedMail::read(mail.as_bytes()).unwrap().terms().sender.key);
        keys.find(|key| *key != first.terms().sender.key)
    };
    let second_key = eventually("a mail with a new identity", send_and_find_new_key).await.unwrap();
    send(&provider, "c@example.net").await;
    assert!(
        Browser::visit(&provider, "c@example.net")
            .await
            .accept(&provider, "c@example.net")
            .await
            .contains("It ends.")
    );
    provider.gateway.wait_for_stage("accepted", 1).await;

    let replaced = provider.command(&["customer", "replace", ANNA]).await;
    assert_ne!(send(&provider, "d@example.net").await.terms().sender.key, second_key);
    revoke(&provider, &replaced.out).await;

    for address in [ANNA, "d@example.net"] {
        let refused = provider.command(&["customer", "remove", "--yes", address]).await;
        assert!(refused.code == Some(1) && refused.err.contains("--force"), "{refused:?}");
    }
    assert_eq!(
        json(&provider, &["mail", "find", "--all", "c@example.net"]).await["mails"][0]["stage"],
        "accepted"
    );
    let sent = json(&provider, &["mail", "find", ANNA]).await;
    let exchange = sent["mails"][0]["exchange"].as_str().unwrap();
    for (party, expected) in [(ANNA, [1, 0]), ("d@example.net", [0, 1])] {
        let out = directory.path().join(party).display().to_string();
        let refused = provider.command(&["export", "--with-content", "--out", &out, exchange]).await;
        assert!(refused.code == Some(1) && refused.err.contains(party), "{refused:?}");
        let summary = json(&provider, &["export", "--with-content", "--out", &out, party, exchange]).await;
        assert_eq!([&summary["mails"], &summary["received_mails"]], expected.map(Value::from).each_ref());
    }
    let preview = provider.command(&["customer", "remove", "--force", ANNA]).await;
    assert!(preview.out.starts_with(b"Would erase"), "{preview:?}");
    assert!(preview.code == Some(1) && preview.err.contains("add --yes"), "{preview:?}");
    let unchosen = provider.command(&["export", "--out", "/nonexistent/export", ANNA]).await;
    assert!(
        unchosen.code == Some(64) && unchosen.err.contains("--with-content|--without-content"),
        "{unchosen:?}"
    );
    assert_eq!(json(&provider, &["customer", "remove", "--yes", "c@example.net"]).await["received_mails"], 1);
    let removed = json(&provider, &["customer", "remove", "--yes", "--force", ANNA]).await;
    assert_eq!((&removed["identities"], &removed["clusters"][0]["cluster"]), (&3.into(), &"one".into()));
    assert_eq!(json(&provider, &["customer", "list"]).await["customers"], Value::Array(vec![]));
    assert_eq!(json(&provider, &["status"]).await["mails"], Value::Array(vec![]));
}
