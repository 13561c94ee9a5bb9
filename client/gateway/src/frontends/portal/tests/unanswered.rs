//! What a firm can do with the letters that nobody has accepted.

use std::collections::BTreeMap;

use fairpost::{PostingProof, content_proof, delivery_certificate};

use super::filing::clean_up_after;
use super::fixture::{ANNA, BEN, MANAGER, PortalGateway};
use crate::model::retention::days;
use crate::model::{MailAction, Stage, TaskOutcome};
use crate::testing::{submit, unpack_zip};

const FOLDER: &str = "confidential-discloses-letters/";

/// The ZIP file's index, and its other files.
async fn download(portal: &PortalGateway) -> (String, BTreeMap<String, Vec<u8>>) {
    let mut files = unpack_zip(&portal.log_in(MANAGER).await.get("/certificates.zip").await.bytes, 0);
    (String::from_utf8(files.remove("index.csv").unwrap()).unwrap(), files)
}

#[tokio::test]
async fn a_letter_outlasts_a_long_deadline() {
    let portal = PortalGateway::open("provider.days = 30").await;
    let store = &portal.gateway.store;
    let page = portal.log_in(ANNA).await.send(&[], &[("a.pdf", "Lease")]).await;
    let path = page.expect(200, "Can be accepted until").mail_path();
    let mail = portal.mails_of(ANNA).await.remove(0);
    let until = portal.gateway.texts.get("en").date(mail.expires.plus(days(90)));
    page.expect(200, &format!("Content kept until</dt><dd>{until}</dd>"));
    let expired = TaskOutcome::Reached { stage: Stage::Expired, at: Some(mail.expires) };
    store.complete(&MailAction::Follow.on(&mail.id), &expired).await.unwrap();
    store
        .complete(&MailAction::Notify { stage: Stage::Expired }.on(&mail.id), &TaskOutcome::Done)
        .await
        .unwrap();
    let page = portal.log_in(ANNA).await.get(&path).await;
    page.expect_all(200, &["<dt>Deadline", &format!("{until}</dd>")]);

    for (day, status) in [(8, 200), (90, 200), (91, 404)] {
        clean_up_after(&portal.gateway, &mail, day).await;
        let manager = portal.log_in(MANAGER).await;
        for task in ["letter", "letter.eml", "letter/0", "evidence/opening"] {
            assert_eq!(manager.get(&format!("{path}/{task}")).await.status, status, "{task} on day {day}");
        }
        assert_eq!(manager.post(&format!("{path}/again"), &[]).await.status, status);
        assert_eq!(download(&portal).await.0.contains(FOLDER), status == 200);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_zip_file_alone_proves_each_letter() {
    let (mut portal, anna) = PortalGateway::with_anna().await;
    portal.start_queue();
    anna.send(&[], &[]).await;
    portal.accept(BEN).await;
    let mut mails = Vec::new();
    for (subject, lines) in [("Open", 1), ("Bounced", 1), ("Large", 5000)] {
        let text = format!(
            "From: {ANNA}\r\nSubject: {subject}\r\n\r\n{}",
            format!("{:900}\r\n", "Pay.").repeat(lines)
        );
        let mail = submit(&portal.gateway, ANNA, "carl@example.net", &text).await.unwrap();
        while portal.gateway.store.posting_proof(&mail.exchange).await.unwrap().is_none() {
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
        mails.push((mail, text));
    }
    portal.gateway.store.mark_undeliverable(&mails[1].0.id, "550 5.1.1 unknown").await.unwrap();
    let last = portal.await_mail(ANNA, "Undeliverable:").await.body_text(0).unwrap().into_owned();
    assert!(last.contains("24:00 UTC, you can read the letter") && !last.contains("reminder"), "{last}");
    portal.await_mail(ANNA, "Accepted:").await;

    let (index, files) = download(&portal).await;
    assert!(files.len() == 6 && files.keys().all(|name| index.contains(name)), "{index}");
    for (name, pdf) in files.iter().filter(|(name, _)| !name.starts_with(FOLDER)) {
        assert!(delivery_certificate::read(&pdf[..]).unwrap().unwrap().opening.is_none(), "{name}");
    }
    let trust = &portal.cluster.trust;
    for (mail, text) in &mails {
        let file = |extension| {
            let end = format!("{:.16}.{extension}", mail.exchange);
            files.iter().find(|(name, _)| name.starts_with(FOLDER) && name.ends_with(&end)).unwrap().1.clone()
        };
        let inside = delivery_certificate::read(&file("pdf")[..]).unwrap().unwrap();
        let posting = inside.posting.unwrap_or(inside.proof);
        let posted = PostingProof::parse_for(&posting, trust.cluster()).unwrap().verify(trust).unwrap();
        let mut proved = Vec::new();
        content_proof::check(
            &posted.terms,
            &inside.opening.unwrap_or_else(|| file("opening"))[..],
            &mut proved,
        )
        .unwrap();
        assert!(proved == text.as_bytes());
        portal.gateway.store.files().remove(&mail.opening_file()).await.unwrap();
    }
    let (index, files) = download(&portal).await;
    // The stored certificate of the bounced mail has its own copy of the letter.
    assert_eq!([index.matches("can no longer be proved").count(), files.len()], [2, 3], "{index}");
}

#[tokio::test]
async fn a_transient_fault_makes_the_zip_incomplete() {
    for has_posting in [true, false] {
        let portal = PortalGateway::open(&format!("evidence.posting = {has_posting}")).await;
        portal.gateway.store.identify_file_store().await.unwrap();
        portal.gateway.send_to_ben("Notice").await;
        let (index, files) = download(&portal).await;
        assert!(index.contains(".opening") && files.contains_key("INCOMPLETE.txt") == has_posting, "{index}");

        std::fs::rename(portal.directory.join("data/files"), portal.directory.join("unmounted")).unwrap();
        let (index, files) = download(&portal).await;
        assert!(files.contains_key("INCOMPLETE.txt") && !index.contains("no longer"), "{index}");
    }
}
