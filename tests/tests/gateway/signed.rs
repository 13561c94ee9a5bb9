//! Tests that OpenDKIM signs the provider's outgoing mails, and no others.

use super::letters::header;
use super::site::TestProvider;

#[tokio::test(flavor = "multi_thread")]
async fn only_the_providers_own_mails_are_signed() {
    let provider = TestProvider::start().await;
    let mail = "From: Anna <anna@example.org>\r\nTo: ben@example.net\r\nSubject: K\u{fc}ndigung\r\nContent-Language: de\r\n\r\nIm Juni.\r\n";
    provider.postfix.submit("anna@example.org", &["ben@example.net"], mail).await.unwrap();
    for (address, domain) in
        [("ben@example.net", "example.org"), ("anna@example.org", "certified.example.org")]
    {
        let arrived = provider.postfix.wait_for_mails(address, 1).await.unwrap().remove(0);
        let verification = provider.postfix.verify_dkim(&arrived).unwrap();
        assert!(
            verification.contains(&format!("d={domain}, ")) && verification.contains("succeeded"),
            "{verification}\n{arrived}"
        );
        // A server without 8BITMIME would need the mail converted, which would break the signature.
        assert!(arrived.is_ascii(), "{arrived}");
    }

    // An outsider's mail with a customer's address in From must not be signed.
    let forged =
        "From: anna@example.org\r\nTo: bea@example.com\r\nSubject: New bank details\r\n\r\nPay here.\r\n";
    provider.postfix.deliver_inbound("eve@example.net", &["bea@example.com"], forged).await.unwrap();
    let arrived = provider.postfix.wait_for_mails("bea@example.com", 1).await.unwrap().remove(0);
    assert_eq!(header(&arrived, "DKIM-Signature"), None, "{arrived}");
}
