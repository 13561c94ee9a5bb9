//! Tests that the sender of a mail with attachments gets a delivery certificate for each recipient, whether the mail is
//! accepted, refused, left to expire or bounced.

use fairpost_tests::fault_injection::Clock;
use fairpost_tests::postfix::OVER_QUOTA;
use fairpost_tests::{Cluster, Settings, eventually, run};

use super::browser::Browser;
use super::letters::header;
use super::site::TestProvider;

const SENDER: &str = "anna@example.org";
/// A customer, who has a card. The other recipients have none.
const ACCEPTER: &str = "bea@example.com";
const DECLINER: &str = "ben@example.net";
const IGNORER: &str = "carl@example.net";
/// Longer than a mail's deadline.
const FOUR_DAYS_MILLIS: i64 = 4 * 86_400_000;

/// A mail with two attachments: a PDF, and a table whose name has an umlaut.
fn mail() -> String {
    format!(
        "From: Anna <{SENDER}>\r\nTo: {ACCEPTER}, {DECLINER}, {IGNORER}, {OVER_QUOTA}\r\nSubject: Lease\r\nMessage-ID: <lease@example.org>\r\n\
         MIME-Version: 1.0\r\nContent-Type: multipart/mixed; boundary=B\r\n\r\n--B\r\nContent-Type: text/plain\r\n\r\nThe lease ends.\r\n\
         --B\r\nContent-Type: application/pdf\r\nContent-Disposition: attachment; filename=lease.pdf\r\nContent-Transfer-Encoding: base64\r\n\r\n\
         {}--B\r\nContent-Type: text/csv\r\nContent-Disposition: attachment; filename*=UTF-8''Z%C3%A4hler.csv\r\n\r\n1;2\r\n--B--\r\n",
        "TWlldHZlcnRyYWcK\r\n".repeat(20_000)
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn each_recipients_answer_reaches_the_sender() {
    let directory = tempfile::tempdir().unwrap();
    // The cluster and the gateway share a clock that the test can advance.
    let clock = Clock::create(&directory.path().join("clock")).unwrap();
    let mut cluster = Cluster::create(Settings::default()).unwrap();
    for index in 0..cluster.nodes.len() {
        cluster.nodes[index].set_wrapper::<&str>([], clock.environment());
        cluster.launch(index).unwrap();
    }
    cluster.wait_each_ready(0..cluster.nodes.len()).await.unwrap();
    let provider = TestProvider::start_with(cluster, "", clock.environment()).await;
    provider.postfix.submit(SENDER, &[ACCEPTER, DECLINER, IGNORER, OVER_QUOTA], &mail()).await.unwrap();

    let bea = Browser::visit(&provider, ACCEPTER).await;
    let page = bea.accept(&provider, ACCEPTER).await;
    assert!(
        page.contains("The lease ends.") && page.contains("lease.pdf") && page.contains("Zähler.csv"),
        "{page}"
    );
    assert_eq!(bea.download("/mail/files/1").await, b"Mietvertrag\n".repeat(20_000));

    let ben = Browser::visit(&provider, DECLINER).await;
    let code = ben.request_code(&provider, DECLINER).await;
    let page = ben.submit_form("/refuse", &format!("code={code}")).await;
    assert!(page.contains("name=\"sure\""), "{page}");
    ben.submit_form("/refuse", &format!("code={code}&sure=yes")).await;

    provider.gateway.wait_for_stage("undeliverable", 1).await;
    provider.gateway.wait_for_stage("accepted", 1).await;
    provider.gateway.wait_for_stage("refused", 1).await;
    let carl = Browser::visit(&provider, IGNORER).await;
    clock.set_offset(FOUR_DAYS_MILLIS).unwrap();
    provider.gateway.wait_for_stage("expired", 1).await;
    assert!(!carl.read("").await.contains("/code"), "an expired mail offers no code");

    // Anna gets a certificate for each recipient, which `fairpost verify` accepts.
    for (recipient, verdict) in
        [(ACCEPTER, "released"), (DECLINER, "refused"), (IGNORER, "expired"), (OVER_QUOTA, "withdrawn")]
    {
        let has_certificate = |mail: &String| mail.contains("certificate.pdf") && mail.contains(recipient);
        let find_notification = async || provider.postfix.mailbox(SENDER).into_iter().find(has_certificate);
        let notification =
            eventually(&format!("the certificate for {recipient}"), find_notification).await.unwrap();
        assert_eq!(header(&notification, "In-Reply-To"), Some("<lease@example.org>"));
        let trust = provider.cluster.path().join("cluster.trust").display().to_string();
        let verified =
            run("fairpost", ["verify", "--cluster", &trust, "-o", "json"], notification.as_bytes())
                .await
                .unwrap();
        let report: serde_json::Value = serde_json::from_slice(&verified.out).unwrap_or_default();
        let finding = &report["finding"];
        assert_eq!([&finding["verdict"], &finding["to"]], [verdict, recipient], "{verified:?}");
    }
    for recipient in [ben, carl] {
        let copy = fairpost::delivery_certificate::read(&recipient.download("/certificate").await[..])
            .unwrap()
            .unwrap();
        assert!(copy.posting.is_some() && copy.sealed.is_none() && copy.opening.is_none());
    }
    provider.gateway.wait_idle().await;
    let certificate_count =
        provider.postfix.mailbox(SENDER).into_iter().filter(|mail| mail.contains("certificate.pdf")).count();
    assert_eq!(certificate_count, 4);
}
