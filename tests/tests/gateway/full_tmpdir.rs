//! Tests a gateway whose `TMPDIR` has room to sign a receipt, but not to open the mail.

use fairpost_tests::{Cluster, Settings, eventually};

use super::browser::Browser;
use super::mount::Mount;
use super::site::TestProvider;

const ANNA: &str = "anna@example.org";
const BEN: &str = "ben@example.net";

async fn wait_for_mail(provider: &TestProvider, address: &str, text: &str) {
    let find_mail = async || provider.postfix.mailbox(address).into_iter().find(|mail| mail.contains(text));
    eventually(&format!("a mail to {address} with {text:?}"), find_mail).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn both_parties_learn_of_an_unseen_mail() {
    let directory = tempfile::tempdir().unwrap();
    let disk = Mount::new(directory.path().join("tmp"));
    let cluster = Cluster::start(Settings::default()).await.unwrap();
    let provider =
        TestProvider::start_with(cluster, "", vec![("TMPDIR".into(), disk.0.clone().into())]).await;
    let body = format!("{}\r\n", "The lease ends. ".repeat(4)).repeat(21_000);
    provider
        .postfix
        .submit(ANNA, &[BEN], &format!("From: {ANNA}\r\nSubject: Lease\r\n\r\n{body}"))
        .await
        .unwrap();
    let browser = Browser::visit(&provider, BEN).await;
    let form = format!("code={}", browser.request_code(&provider, BEN).await);
    wait_for_mail(&provider, ANNA, "posting.pdf").await;

    eventually("an empty TMPDIR", async || disk.resize("256k").ok()).await.unwrap();
    // Enough for one copy of the mail's 1.4 MB.
    disk.resize("2m").unwrap();
    assert!(browser.submit_failing_form("/accept", &form).await.contains("technical error"));
    disk.resize("64m").unwrap();
    wait_for_mail(&provider, BEN, "You have accepted").await;
    wait_for_mail(&provider, ANNA, "Delivery problem").await;
    let history = String::from_utf8(provider.command(&["mail", "find", BEN]).await.out).unwrap();
    assert!(history.contains("display_failed"), "{history}");
    assert!(browser.read("/mail/whole").await.contains("The lease ends."));
}
