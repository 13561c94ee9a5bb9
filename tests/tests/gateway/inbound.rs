//! Tests inbound mail: mails from other providers pass through the gateway into customers' mailboxes.

use std::io::Cursor;

use fairpost::seal::{Options, seal_to_address};
use fairpost::{Address, SealedMail};
use fairpost_proto::delivery_terms::DeliveryTerms;
use fairpost_proto::evidence::Nro;
use fairpost_proto::ids::Protocol;
use fairpost_proto::mail_sealing::{self, DecryptionPolicy, Salt, SealParameters};
use fairpost_tests::postfix::{COPY, FORWARDS};
use fairpost_tests::{Parties, certified_identity, run};
use rand::rngs::OsRng;

use super::browser::Browser;
use super::letters::pack;
use super::site::Site;

#[tokio::test(flavor = "multi_thread")]
async fn customers_get_inbound_mails_with_their_own_link() {
    let site = Site::start().await;
    let ordinary = "From: eve@example.net\r\nTo: bea@example.com\r\nSubject: Gr\u{fc}\u{df}e\r\n\r\n.Hello\r\n\r\n..\r\n";
    site.mails.deliver_inbound("eve@example.net", &["bea@example.com"], ordinary).await.unwrap();
    let arrived = site.mails.wait_for_mails("bea@example.com", 1).await.unwrap().remove(0);
    let body = |mail: &str| mail.replace("\r\n", "\n").split_once("\n\n").unwrap().1.trim_end().to_owned();
    assert_eq!(body(&arrived), body(ordinary));

    let eve =
        certified_identity(&site.cluster.ca_directory(), "eve@example.net", 30, fairpost::now()).unwrap();
    let bea = Address::parse("bea@example.com").unwrap();
    let options = Options { protocol: Protocol::Cmp1, ..Options::default() };
    let mut part = Vec::new();
    let text = Cursor::new("Subject: Lease\n\nThe lease ends.\n");
    let sealed = seal_to_address(&eve, &bea, &site.cluster.trust, options, text, &mut part).unwrap();
    site.mails
        .deliver_inbound("eve@example.net", &["bea@example.com"], &pack(&sealed.terms, &part))
        .await
        .unwrap();
    let arrived = site.mails.wait_for_mails("bea@example.com", 2).await.unwrap();
    let page = format!("http://{}/m/", site.mails.ports.others[1]);
    let arrived = arrived.iter().find(|mail| mail.contains(&page)).expect("a mail with a link");
    assert_eq!(SealedMail::read(arrived.as_bytes()).unwrap().exchange(), sealed.exchange);
    assert!(arrived.contains("Return-Path: <eve@example.net>"), "{arrived}");
}

const NOTE: &str = "From: eve@example.net\r\nSubject: Note\r\n\r\nHello\r\n";

#[tokio::test(flavor = "multi_thread")]
async fn mail_from_unusual_senders_passes() {
    let site = Site::start().await;
    let long = format!("{}@example.net", "a".repeat(300));
    for (index, from) in ["scanner@[203.0.113.7]", &long, "\"a> b\"@example.net"].into_iter().enumerate() {
        let to = format!("user{index}@example.com");
        site.mails.deliver_inbound(from, &[&to], NOTE).await.unwrap();
        let mail = site.mails.wait_for_mails(&to, 1).await.unwrap().remove(0);
        assert!(mail.contains(&format!("Return-Path: <{from}>")), "{mail}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn filtered_mail_has_its_aliases_expanded_once() {
    let site = Site::start().await;
    site.mails.deliver_inbound("eve@example.net", &[FORWARDS], NOTE).await.unwrap();
    site.mails.wait_for_mails(FORWARDS, 1).await.unwrap();
    site.mails.wait_for_empty_queues().await.unwrap();
    assert_eq!([FORWARDS, COPY].map(|address| site.mails.mailbox(address).len()), [1, 1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn gateway_domain_accepts_only_known_addresses() {
    let site = Site::start().await;
    let hand_in = async |from: &str, local: &str| {
        site.mails.deliver_inbound(from, &[&format!("{local}@certified.example.org")], NOTE).await
    };
    let id = "0123456789abcdef".repeat(2);
    for local in ["bounce", &format!("bounce+{id}"), &format!("code+{id}")] {
        hand_in("<>", local).await.unwrap();
    }
    for local in ["nobody", "code", "bounce+1", &format!("bounce+{id}0")] {
        let refused = hand_in("eve@example.net", local).await.unwrap_err().to_string();
        assert!(refused.contains("550 5.1.1"), "{refused}");
    }
    for local in ["postmaster", "abuse"] {
        hand_in("eve@example.net", local).await.unwrap();
    }
    site.mails.wait_for_mails("postmaster@example.org", 2).await.unwrap();

    // On the certified port the content filter would take it to the gateway, before any alias applies.
    let refused = site.mails.submit("anna@example.org", &["postmaster@certified.example.org"], NOTE).await;
    assert!(refused.unwrap_err().to_string().contains("no certified mail to the gateway"));
}

/// The sealed part of a mail that its sender has signed, with something else locked in it.
fn defraud(site: &Site, people: &Parties) -> (DeliveryTerms, Vec<u8>) {
    let (salt, trust) = (Salt::generate(&mut OsRng), &site.cluster.trust);
    let promised =
        mail_sealing::content_commitment(&salt, &b"Subject: Lease\n\nYou may stay.\n"[..]).unwrap();
    let mut fields = people.terms(&site.cluster, Protocol::Cmp1, promised);
    // To whoever is certified for the address, as to people without a card.
    fields.recipient.key = None;
    let terms = DeliveryTerms::new(fields).unwrap();
    let (cluster, key, exchange) = (trust.cluster(), trust.public_key(), terms.exchange());
    let (mut part, mut body) = (Vec::new(), Vec::new());
    let sealing = SealParameters { cluster, key, exchange, access: DecryptionPolicy::Cmp1 };
    let made =
        mail_sealing::seal(&sealing, &salt, &b"Subject: Lease\n\nYou have to go.\n"[..], &mut body).unwrap();
    let nro = people.sender.sign(Nro { terms: terms.clone(), sealed: made.digest }).unwrap();
    mail_sealing::write_header(&fairpost_proto::sealed_mail_header::write_header(&nro), &mut part).unwrap();
    part.extend(body);
    (terms, part)
}

#[tokio::test(flavor = "multi_thread")]
async fn recipients_keep_proofs_of_fraud() {
    let site = Site::start().await;
    let person =
        |address| certified_identity(&site.cluster.ca_directory(), address, 30, fairpost::now()).unwrap();
    let people = Parties { sender: person("eve@example.net"), recipient: person("bea@example.com") };
    let (terms, part) = defraud(&site, &people);
    site.mails.deliver_inbound("eve@example.net", &["bea@example.com"], &pack(&terms, &part)).await.unwrap();

    let bea = Browser::visit(&site, "bea@example.com").await;
    let page = bea.accept(&site, "bea@example.com").await;
    assert!(page.contains("does not match its signature") && page.contains("/mail/proof"), "{page}");
    let folder = tempfile::tempdir().unwrap();
    let [proof, mail, trust] = ["proof.cbor", "message.fairpost", "cluster.trust"]
        .map(|name| folder.path().join(name).display().to_string());
    std::fs::write(&proof, bea.download("/mail/proof").await).unwrap();
    std::fs::write(&mail, bea.download("/mail/sealed").await).unwrap();
    std::fs::copy(site.cluster.path().join("cluster.trust"), &trust).unwrap();
    let judged =
        run("fairpost", ["verify", "--cluster", &trust, "--mail", &mail, &proof], b"").await.unwrap();
    assert_eq!(judged.code, Some(6), "{judged:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn recipients_get_certificates_of_other_providers_mails() {
    let site = Site::start().await;
    let eve =
        certified_identity(&site.cluster.ca_directory(), "eve@example.net", 30, fairpost::now()).unwrap();
    let (to, mut part) = (Address::parse("bea@example.com").unwrap(), Vec::new());
    let options = Options { protocol: Protocol::Cmp1, ..Options::default() };
    let sealed =
        seal_to_address(&eve, &to, &site.cluster.trust, options, Cursor::new(NOTE), &mut part).unwrap();
    site.mails.deliver_inbound("eve@example.net", &[to.as_str()], &pack(&sealed.terms, &part)).await.unwrap();

    let bea = Browser::visit(&site, to.as_str()).await;
    assert!(bea.accept(&site, to.as_str()).await.contains("/certificate"));
    let copy =
        fairpost::delivery_certificate::read(&bea.download("/certificate").await[..]).unwrap().unwrap();
    let report = fairpost::verify::verify(&fairpost::Proof::parse(&copy.proof).unwrap(), &site.cluster.trust);
    assert!(report.unwrap().verdict == fairpost::Verdict::Released && copy.sealed == Some(part));
}
