//! Reading one's own letter, and sending it again.

use super::fixture::{ANNA, BEN, CLERK, MAX_BYTES, PortalGateway};
use crate::delivery::erasure;
use crate::model::{Exchange, Outage, Stage, TimelineEventKind};
use crate::storage::files::SpooledBuffer;
use crate::testing::submit;

#[tokio::test]
async fn a_letter_is_sent_again_with_everything() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let content = "Zeile ä\n".repeat(SpooledBuffer::ON_DISK / 9);
    let day = &fairpost::now().plus(fairpost::Span::from_seconds(2 * 86_400)).to_string()[..10];
    let fields = [
        ("text", "Grüße,\r\n\r\n  <b>Anna"),
        ("sender_name", "Anna Muster"),
        ("reference", "KP 114"),
        ("last_day", day),
        ("reminders", "1"),
        ("language", "it"),
        ("factor", "sms"),
        ("phone", "+41 79 123 45 67"),
        ("copy_to", "c@example.net d@example.net"),
    ];
    let sent = anna.send(&fields, &[("Kündigung.txt", &content), ("old.eml", "Subject: a\n\nb")]).await;
    let (path, first) = (sent.expect(200, "Send again").mail_path(), portal.mails_of(ANNA).await.remove(0));
    let text = ">Grüße,\r\n\r\n  &lt;b&gt;Anna<";
    anna.get(&format!("{path}/letter")).await.expect_all(200, &[text, "Kündigung.txt"]);
    assert!(anna.get(&format!("{path}/letter/0")).await.text == content);

    let draft = anna.post(&format!("{path}/again"), &[]).await.path;
    assert_eq!(portal.mails_of(ANNA).await.len(), 1);
    let preview = anna.get(&format!("{draft}/preview")).await;
    assert!(!preview.text.contains("copied from"), "{preview:?}");
    let form = [preview.expect(200, text).revision()[0], ("replaces", "no")];
    let again = anna.post(&format!("{draft}/send"), &form).await.mail_path();
    let second = portal
        .gateway
        .store
        .mail_by_exchange(&Exchange::new(&again["/mails/".len()..]))
        .await
        .unwrap()
        .unwrap();
    assert_eq!(second.expires, first.expires, "the period keeps its length");
    let [first, second] = [first, second].map(|mut mail| {
        // These digests cover the Message-ID, which is new.
        (mail.options.requested, mail.options.letter_sha256) = (None, None);
        (mail.recipient, mail.subject, mail.language, mail.options)
    });
    assert_eq!(first, second);
}

#[tokio::test]
async fn an_erasure_discards_the_letters_copies() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let mut copies = Vec::new();
    for _ in 0..2 {
        let mail = portal.mail_at(&anna.send(&[], &[("notice.txt", "Notice")]).await.mail_path()).await;
        portal.set_stage(&mail, Stage::Refused).await;
        copies.push((anna.copy(&mail).await, mail));
    }
    let [(_, erased), (other_draft, _)] = &copies[..] else { unreachable!() };
    Box::pin(erasure::erase(&portal.gateway, &erased.exchange)).await.unwrap();
    let drafts = portal.gateway.store.drafts_of(&erased.sender).await.unwrap();
    assert_eq!(
        Vec::from_iter(drafts.iter().map(|draft| draft.id.as_str())),
        [&other_draft["/drafts/".len()..]]
    );
    assert_eq!(portal.stored_draft_files(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_accepted_letter_outlasts_its_opening() {
    let (mut portal, anna) = PortalGateway::with_anna().await;
    portal.start_queue();
    // Sealed to an address, and to a customer's key.
    for recipient in [BEN, CLERK] {
        let path = anna.send(&[("to", recipient), ("subject", recipient)], &[]).await.mail_path();
        let (_, received) = portal.accept(recipient).await;
        portal.await_mail(ANNA, &format!("Accepted: {recipient}")).await;
        for _ in 0..2 {
            assert_eq!(anna.get(&format!("{path}/letter.eml")).await.bytes, received.raw());
            portal.gateway.store.files().remove(&path.replace("/mails", "openings")).await.unwrap();
        }
        anna.get(&path).await.expect_all(200, &["Read the letter", "Proves the outcome and what you wrote"]);
    }
}

#[tokio::test]
async fn a_copy_says_what_it_lacks() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let send = async |kind: &str, first: &str, second: &str| {
        let mail = format!(
            "From: {ANNA}\r\nSubject: a\r\nFairpost-SMS: +41791234567\r\nContent-Type: multipart/{kind}; \
             boundary=b\r\n\r\n--b\r\n\r\n{first}\r\n--b\r\nContent-Type: {second}\r\n--b--\r\n"
        );
        let mail = submit(&portal.gateway, ANNA, BEN, &mail).await.unwrap();
        format!("/mails/{}/again", mail.exchange)
    };
    let without_sms = anna.via(&portal.open_second(|config| config.sms = None).await);
    for plain in ["Pay now", ""] {
        let draft =
            without_sms.post(&send("alternative", plain, "text/html\r\n\r\n<p>Pay now").await, &[]).await;
        draft.expect_all(200, &["copied as plain text", "could not be copied"]);
        assert_eq!(draft.text.matches("Pay now").count(), 1);
    }
    let large = format!("application/pdf\r\n\r\n{}", "x\r\n".repeat(MAX_BYTES / 2));
    anna.post(&send("mixed", "Text", &large).await, &[]).await.expect(422, "may not exceed");
    assert_eq!(anna.get("/drafts").await.text.matches("/discard").count(), 2);

    // Anna has a key by now.
    let carla = portal.log_in("carla@example.org").await;
    for (fields, warning) in [
        ("Fairpost-Passphrase: open sesame\r\nFairpost-Waive: factor", "required an identity check"),
        ("Fairpost-Days: 14\r\nFairpost-Reminders: 1d, 7d", "value=\"1, 7\""),
        ("Reply-To: desk@example.org", "Not all options"),
    ] {
        let mail = format!("From: carla@example.org\r\n{fields}\r\n\r\nText\r\n");
        let mail = submit(&portal.gateway, "carla@example.org", ANNA, &mail).await.unwrap();
        carla.post(&format!("/mails/{}/again", mail.exchange), &[]).await.expect(200, warning);
    }
}

#[tokio::test]
async fn a_short_period_and_a_deleted_letter_are_announced() {
    let portal = PortalGateway::open("evidence.opening_days = 7").await;
    let anna = portal.log_in(ANNA).await;
    let path = anna.send(&[], &[]).await.expect(200, "(this date changes").mail_path();
    portal.gateway.store.files().remove(&path.replace("/mails", "openings")).await.unwrap();
    assert!(
        !anna
            .get(&path)
            .await
            .expect(200, "Our copy of the letter has been deleted")
            .text
            .contains("/letter")
    );
    assert_eq!(anna.post(&format!("{path}/again"), &[]).await.status, 404);
}

#[tokio::test]
async fn the_timeline_words_an_outages_period() {
    let portal = PortalGateway::new().await;
    let mail = portal.gateway.send_to_ben("Notice").await;
    let outage = Outage { began: mail.created, ended: mail.expires, reason: "Power cut".to_owned() };
    portal
        .gateway
        .store
        .add_timeline_entry(&mail.exchange, TimelineEventKind::OutageCorrected, &outage.detail())
        .await
        .unwrap();
    let page = portal.log_in(ANNA).await.get(&format!("/mails/{}", mail.exchange)).await;
    page.expect(200, &format!(" – {} · <bdi>Power cut", portal.gateway.texts.get("en").date(outage.ended)));
}

#[tokio::test]
async fn an_undecidable_mail_can_be_sent_again() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let sent = anna.send(&[("factor", "passphrase")], &[]).await;
    let mail = portal.mail_at(&sent.expect(200, "needs this passphrase").mail_path()).await;
    portal.gateway.store.mark_undecidable(&mail.exchange).await.unwrap();
    anna.get("/").await.expect(200, "Must be sent again");
    let page = anna.get(&format!("/mails/{}", mail.exchange)).await;
    assert!(page.text.contains("/again") && !page.text.contains("/remind"));
    page.expect_all(200, &["can no longer be accepted", "<dt>Deadline"]);
    assert!(!page.text.contains("needs this passphrase") && !page.text.contains("There is a report"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_comes_in_the_portals_language() {
    let (mut portal, anna) = PortalGateway::with_anna().await;
    portal.start_queue();
    let path = anna.send(&[], &[]).await.mail_path();
    portal.accept(BEN).await;
    portal.await_mail(ANNA, "Accepted: ").await;
    assert!(!anna.get(&path).await.text.contains("?language="));
    anna.get(&format!("{path}?lang=de")).await.expect(200, "/certificate?language=de\">Auf Deutsch");
    let download = async |file: &str, language: &str| {
        let pdf = anna.get(&format!("{path}/evidence/{file}")).await;
        assert!(pdf.text.contains(&format!("<rdf:li>{language}</rdf:li>")), "{file}: {}", pdf.status);
        pdf.bytes
    };
    let contents = |pdf: &[u8]| fairpost::delivery_certificate::read(pdf).unwrap().unwrap();
    let stored = download("certificate", "en").await;
    download("posting-certificate?language=de", "de").await;
    let mail = portal.mail_at(&path).await;
    // In the second round, only the stored certificate has the sealed mail.
    for _ in 0..2 {
        assert!(contents(&download("certificate?language=de", "de").await) == contents(&stored));
        assert!(download("certificate?language=en", "en").await == stored);
        portal.gateway.store.files().remove(&mail.sealed_file()).await.unwrap();
    }
    download("certificate?language=fr", "fr").await;
    assert!(download("certificate", "en").await == stored);
    let archived = crate::model::Mail { is_archived: true, ..mail };
    let (certificate, mut pdf) =
        (crate::delivery::evidence::unstored_certificate(&portal.gateway, &archived), Vec::new());
    std::io::Read::read_to_end(&mut certificate.await.unwrap().unwrap().pdf, &mut pdf).unwrap();
    assert!(contents(&stored).sealed.is_some() && contents(&pdf).sealed.is_none());
}
