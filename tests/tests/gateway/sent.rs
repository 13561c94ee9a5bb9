//! Tests outbound mail: each recipient gets a separately sealed copy of a customer's mail with attachments, and a large
//! mail needs little memory.

use fairpost::SealedMail;
use fairpost_proto::ids::Protocol;
use fairpost_tests::postfix::OVER_QUOTA;
use fairpost_tests::{certified_identity, eventually};

use super::site::TestProvider;

/// A mail with an attachment, and a Bcc recipient whom the others must not see.
fn mail() -> String {
    let attachment = "TWlldHZlcnRyYWcK\r\n".repeat(20_000);
    format!(
        "From: Anna <anna@example.org>\r\nTo: ben@example.net, {OVER_QUOTA}\r\nBcc: bea@example.com\r\nSubject: Lease\r\n\
         Message-ID: <lease@example.org>\r\nMIME-Version: 1.0\r\nContent-Type: multipart/mixed; boundary=B\r\n\r\n--B\r\n\r\n\
         ..The lease ends.\r\n.\r\n--B\r\nContent-Type: application/pdf; name=lease.pdf\r\nContent-Transfer-Encoding: base64\r\n\r\n\
         {attachment}--B--\r\n"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn each_recipient_gets_a_separately_sealed_copy() {
    let provider = TestProvider::start().await;
    provider
        .postfix
        .submit("anna@example.org", &["ben@example.net", "bea@example.com", OVER_QUOTA], &mail())
        .await
        .unwrap();

    // Ben has no card, so any certificate for his address opens his copy.
    let invitation = provider.postfix.wait_for_mails("ben@example.net", 1).await.unwrap().remove(0);
    let link_prefix = format!("http://{}/m/", provider.postfix.ports.spare[1]);
    assert!(
        invitation.contains("Return-Path: <bounce+") && invitation.contains(&link_prefix),
        "{invitation}"
    );
    assert!(
        !invitation.contains("lease.pdf")
            && !invitation.contains("The lease")
            && !invitation.contains("Lease"),
        "{invitation}"
    );
    let mut sealed = SealedMail::read(invitation.as_bytes()).unwrap();
    assert_eq!(sealed.terms().protocol, Protocol::Cmp1);
    let ben =
        certified_identity(&provider.cluster.ca_directory(), "ben@example.net", 30, fairpost::now()).unwrap();
    let client = provider.cluster.client(0).unwrap();
    let opened = client.open(&ben, &mut sealed).await.unwrap();
    let fairpost::client::OpenOutcome::Opened { mail: mut content, .. } = opened else {
        panic!("Ben's copy did not open")
    };
    let mut text = String::new();
    std::io::Read::read_to_string(&mut content, &mut text).unwrap();
    // Postfix and swaks may have added lines to the header. The text is as Anna wrote it.
    let expected = mail();
    assert_eq!(
        text.split_once("\r\n\r\n").unwrap().1.trim_end(),
        expected.split_once("\r\n\r\n").unwrap().1.trim_end()
    );
    assert!(!text.contains("bea@example.com") && !text.contains("Received:"), "{text}");

    // Bea is a customer, and only she can read hers.
    let invitation = provider.postfix.wait_for_mails("bea@example.com", 1).await.unwrap().remove(0);
    assert_eq!(SealedMail::read(invitation.as_bytes()).unwrap().terms().protocol, Protocol::Cmp2);

    // The third copy bounces, so the gateway withdraws it.
    provider.gateway.wait_for_stage("undeliverable", 1).await;
    provider.gateway.wait_for_stage("accepted", 1).await;
    assert!(provider.postfix.mailbox(OVER_QUOTA).is_empty());
    let find_notification = async || {
        provider
            .postfix
            .mailbox("anna@example.org")
            .into_iter()
            .find(|mail| mail.contains("Mailbox is full") || mail.contains("uota"))
    };
    eventually("Anna's notification of the full mailbox", find_notification).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_largest_mail_needs_little_memory() {
    let provider = TestProvider::start().await;
    let mail = |lines: usize| {
        let text = "A line of the longest mail that may be certified.\r\n".repeat(lines);
        format!("From: anna@example.org\r\nTo: ben@example.net\r\nSubject: Long\r\n\r\n{text}")
    };
    provider.postfix.submit("anna@example.org", &["ben@example.net"], &mail(200)).await.unwrap();
    provider.postfix.wait_for_mails("ben@example.net", 1).await.unwrap();
    // The first certificate loads fonts and code, once.
    provider.postfix.wait_for_mails("anna@example.org", 1).await.unwrap();
    let initial_peak = provider.gateway.peak_memory_kilobytes();
    provider.postfix.submit("anna@example.org", &["ben@example.net"], &mail(340_000)).await.unwrap();
    let largest_size = provider
        .postfix
        .wait_for_mails("ben@example.net", 2)
        .await
        .unwrap()
        .into_iter()
        .map(|mail| mail.len())
        .max()
        .unwrap();
    assert!(largest_size > 23_000_000, "{largest_size} bytes");
    provider.postfix.wait_for_mails("anna@example.org", 2).await.unwrap();
    let growth = provider.gateway.peak_memory_kilobytes() - initial_peak;
    assert!(growth < 8_000, "{growth} kB more for a mail of 17 MB");
}
