//! Tests inbound mail: mails from other providers pass through the gateway into customers' mailboxes.

use std::io::Cursor;

use fairpost::seal::{Addressee, Options, seal_with_opening};
use fairpost::{Address, SealedMail};
use fairpost_proto::delivery_terms::DeliveryTerms;
use fairpost_proto::evidence::Nro;
use fairpost_proto::ids::Protocol;
use fairpost_proto::mail_sealing::{self, DecryptionPolicy, Salt, SealParameters};
use fairpost_proto::os_rng;
use fairpost_tests::postfix::{ALIAS, ALIAS_TARGET};
use fairpost_tests::{Parties, certified_identity, run};

use super::browser::Browser;
use super::letters::pack;
use super::site::TestProvider;

#[tokio::test(flavor = "multi_thread")]
async fn customers_get_inbound_mails_with_their_own_link() {
    let provider = TestProvider::start().await;
    let ordinary = "From: eve@example.net\r\nTo: bea@example.com\r\nSubject: Gr\u{fc}\u{df}e\r\n\r\n.Hello\r\n\r\n..\r\n";
    provider.postfix.deliver_inbound("eve@example.net", &["bea@example.com"], ordinary).await.unwrap();
    let received = provider.postfix.wait_for_mails("bea@example.com", 1).await.unwrap().remove(0);
    let body = |mail: &str| mail.replace("\r\n", "\n").split_once("\n\n").unwrap().1.trim_end().to_owned();
    assert_eq!(body(&received), body(ordinary));

    let eve =
        certified_identity(&provider.cluster.ca_directory(), "eve@example.net", 30, fairpost::now()).unwrap();
    let bea = Address::parse("bea@example.com").unwrap();
    let options = Options { protocol: Protocol::Cmp1, ..Options::default() };
    let mut part = Vec::new();
    let text = Cursor::new("Subject: Lease\n\nThe lease ends.\n");
    let sealed = seal_with_opening(
        &eve,
        Addressee::Address(&bea),
        &provider.cluster.trust,
        options,
        text,
        &mut part,
        std::io::sink(),
    )
    .unwrap();
    provider
        .postfix
        .deliver_inbound("eve@example.net", &["bea@example.com"], &pack(&sealed.terms, &part))
        .await
        .unwrap();
    let received = provider.postfix.wait_for_mails("bea@example.com", 2).await.unwrap();
    let link_prefix = format!("http://{}/m/", provider.postfix.ports.spare[1]);
    let received = received.iter().find(|mail| mail.contains(&link_prefix)).expect("a mail with a link");
    assert_eq!(SealedMail::read(received.as_bytes()).unwrap().exchange(), sealed.exchange);
    assert!(received.contains("Return-Path: <eve@example.net>"), "{received}");
}

const PLAIN_MAIL: &str = "From: eve@example.net\r\nSubject: Note\r\n\r\nHello\r\n";

#[tokio::test(flavor = "multi_thread")]
async fn mail_from_unusual_senders_passes() {
    let provider = TestProvider::start().await;
    let long = format!("{}@example.net", "a".repeat(300));
    for (index, from) in ["scanner@[203.0.113.7]", &long, "\"a> b\"@example.net"].into_iter().enumerate() {
        let to = format!("user{index}@example.com");
        provider.postfix.deliver_inbound(from, &[&to], PLAIN_MAIL).await.unwrap();
        let mail = provider.postfix.wait_for_mails(&to, 1).await.unwrap().remove(0);
        assert!(mail.contains(&format!("Return-Path: <{from}>")), "{mail}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn filtered_mail_has_its_aliases_expanded_once() {
    let provider = TestProvider::start().await;
    provider.postfix.deliver_inbound("eve@example.net", &[ALIAS], PLAIN_MAIL).await.unwrap();
    provider.postfix.wait_for_mails(ALIAS, 1).await.unwrap();
    provider.postfix.wait_for_empty_queues().await.unwrap();
    assert_eq!([ALIAS, ALIAS_TARGET].map(|address| provider.postfix.mailbox(address).len()), [1, 1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn gateway_domain_accepts_only_known_addresses() {
    let provider = TestProvider::start().await;
    let deliver_to = async |from: &str, local_part: &str| {
        provider
            .postfix
            .deliver_inbound(from, &[&format!("{local_part}@certified.example.org")], PLAIN_MAIL)
            .await
    };
    let id = "0123456789abcdef".repeat(2);
    for local_part in ["bounce", &format!("bounce+{id}"), &format!("code+{id}")] {
        deliver_to("<>", local_part).await.unwrap();
    }
    for local_part in ["nobody", "code", "bounce+1", &format!("bounce+{id}0")] {
        let refusal = deliver_to("eve@example.net", local_part).await.unwrap_err().to_string();
        assert!(refusal.contains("550 5.1.1"), "{refusal}");
    }
    for local_part in ["postmaster", "abuse"] {
        deliver_to("eve@example.net", local_part).await.unwrap();
    }
    provider.postfix.wait_for_mails("postmaster@example.org", 2).await.unwrap();

    // On the certified port, the content filter would pass this mail to the gateway before any alias applies.
    let refusal =
        provider.postfix.submit("anna@example.org", &["postmaster@certified.example.org"], PLAIN_MAIL).await;
    assert!(refusal.unwrap_err().to_string().contains("no certified mail to the gateway"));
}

/// Builds a sealed part whose encrypted content differs from what its sender has signed.
fn seal_fraudulent_mail(provider: &TestProvider, parties: &Parties) -> (DeliveryTerms, Vec<u8>) {
    let (salt, trust) = (Salt::generate(&mut os_rng()), &provider.cluster.trust);
    let commitment =
        mail_sealing::content_commitment(&salt, &b"Subject: Lease\n\nYou may stay.\n"[..]).unwrap();
    let mut fields = parties.terms(&provider.cluster, Protocol::Cmp1, commitment);
    // Any certificate for the address may accept it, as for a recipient without a card.
    fields.recipient.key = None;
    let terms = DeliveryTerms::new(fields).unwrap();
    let (cluster, key, exchange) = (trust.cluster(), trust.public_key(), terms.exchange());
    let (mut part, mut body) = (Vec::new(), Vec::new());
    let parameters = SealParameters { cluster, key, exchange, access: DecryptionPolicy::Cmp1 };
    let sealed_body =
        mail_sealing::seal(&parameters, &salt, &b"Subject: Lease\n\nYou have to go.\n"[..], &mut body)
            .unwrap();
    let nro = parties.sender.sign(Nro { terms: terms.clone(), sealed: sealed_body.digest }).unwrap();
    mail_sealing::write_header(&fairpost_proto::sealed_mail_header::write_header(&nro), &mut part).unwrap();
    part.extend(body);
    (terms, part)
}

#[tokio::test(flavor = "multi_thread")]
async fn recipients_keep_proofs_of_fraud() {
    let provider = TestProvider::start().await;
    let identity =
        |address| certified_identity(&provider.cluster.ca_directory(), address, 30, fairpost::now()).unwrap();
    let parties = Parties { sender: identity("eve@example.net"), recipient: identity("bea@example.com") };
    let (terms, part) = seal_fraudulent_mail(&provider, &parties);
    provider
        .postfix
        .deliver_inbound("eve@example.net", &["bea@example.com"], &pack(&terms, &part))
        .await
        .unwrap();

    let bea = Browser::visit(&provider, "bea@example.com").await;
    let page = bea.accept(&provider, "bea@example.com").await;
    assert!(page.contains("does not match its signature") && page.contains("/mail/proof"), "{page}");
    let directory = tempfile::tempdir().unwrap();
    let [proof, mail, trust] = ["proof.cbor", "message.fairpost", "cluster.trust"]
        .map(|name| directory.path().join(name).display().to_string());
    std::fs::write(&proof, bea.download("/mail/proof").await).unwrap();
    std::fs::write(&mail, bea.download("/mail/sealed").await).unwrap();
    std::fs::copy(provider.cluster.path().join("cluster.trust"), &trust).unwrap();
    let verified =
        run("fairpost", ["verify", "--cluster", &trust, "--mail", &mail, &proof], b"").await.unwrap();
    assert_eq!(verified.code, Some(6), "{verified:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn recipients_get_certificates_of_other_providers_mails() {
    let provider = TestProvider::start().await;
    let eve =
        certified_identity(&provider.cluster.ca_directory(), "eve@example.net", 30, fairpost::now()).unwrap();
    let (to, mut part) = (Address::parse("bea@example.com").unwrap(), Vec::new());
    let options = Options { protocol: Protocol::Cmp1, ..Options::default() };
    let sealed = seal_with_opening(
        &eve,
        Addressee::Address(&to),
        &provider.cluster.trust,
        options,
        Cursor::new(PLAIN_MAIL),
        &mut part,
        std::io::sink(),
    )
    .unwrap();
    provider
        .postfix
        .deliver_inbound("eve@example.net", &[to.as_str()], &pack(&sealed.terms, &part))
        .await
        .unwrap();

    let bea = Browser::visit(&provider, to.as_str()).await;
    assert!(bea.accept(&provider, to.as_str()).await.contains("/certificate"));
    let copy =
        fairpost::delivery_certificate::read(&bea.download("/certificate").await[..]).unwrap().unwrap();
    let report =
        fairpost::verify::verify(&fairpost::Proof::parse(&copy.proof).unwrap(), &provider.cluster.trust);
    assert!(report.unwrap().verdict == fairpost::Verdict::Released && copy.sealed == Some(part));
}
