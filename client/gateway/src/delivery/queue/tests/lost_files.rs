//! Tests of files that are missing or damaged, and of files whose rows are missing.

use std::fs;

use fairpost::Address;

use super::evidence::{contents, days_later};
use super::fixture::QueueGateway;
use crate::delivery::evidence;
use crate::delivery::queue::{cleanup, perform};
use crate::model::custody::Reader;
use crate::model::{AddressOrDomain, MailAction};
use crate::model::{Mail, Stage};
use crate::testing::stored_file;

/// Truncates these files by `cut` bytes. `None` removes them.
fn damage(queue: &QueueGateway, names: &[String], cut: Option<usize>) {
    for path in names.iter().map(|name| format!("{}/{name}", queue.gateway.config.files())) {
        match (fs::read(&path), cut) {
            (Ok(bytes), Some(cut)) => fs::write(path, &bytes[..bytes.len().saturating_sub(cut)]).unwrap(),
            (Ok(_), None) => fs::remove_file(path).unwrap(),
            (Err(_), _) => {}
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_proofs_and_certificates_come_back() {
    let (mut queue, mail) = QueueGateway::with_sent_mail("", "Fairpost-Notify: no\r\n").await;
    queue.accept(&mail).await;
    queue.advance_minutes(1).await;
    for cut in [None, Some(20), Some(usize::MAX)] {
        damage(&queue, &[mail.proof_file(), mail.certificate_file()], cut);
        let mut found = Vec::new();
        queue.gateway.store.find_unreadable_files(&mut found).await.unwrap();
        assert_eq!(found[0], mail.proof_file());
        evidence::certificate(&queue.gateway, &queue.reload(&mail).await, Reader::Sender)
            .await
            .unwrap()
            .unwrap();
        assert!(
            contents(&stored_file(&queue.gateway, &mail.certificate_file()).await.unwrap()).sealed.is_some()
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mail_without_files_still_ends() {
    // A mail of an earlier version has only its proof of posting.
    for (cut, emptied_table) in [(None, "postings"), (Some(20), "sealed_headers")] {
        let (mut queue, mail) = QueueGateway::with_sent_mail("", "").await;
        queue.sql(&format!("DELETE FROM {emptied_table}")).await;
        damage(&queue, &mail.files(), cut);
        queue.advance_minutes(2).await;
        assert!(queue.mails_for("anna@")[0].text.contains("please send it again"));
        assert!(queue.accept(&mail).await.contains("Your link is correct"));
        queue.advance_minutes(2).await;
        assert_eq!(queue.reload(&mail).await.stage, Stage::Sent);
        queue.run_now(MailAction::Withdraw.on(&mail.id)).await;
        let last = queue
            .mails_for("anna@")
            .into_iter()
            .find(|notice| notice.subject.starts_with("Withdrawn"))
            .unwrap();
        assert!(last.files[0].0 == "certificate.pdf" && last.text.contains("could not read our copy"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unsent_mail_waits_for_its_file() {
    let (queue, _) = QueueGateway::with_sent_mail("", "").await;
    let (mail, store) = (queue.gateway.send_to_ben("Two").await, &queue.gateway.store);
    let sealed = stored_file(&queue.gateway, &mail.sealed_file()).await.unwrap();
    damage(&queue, &[mail.sealed_file()], None);
    queue.run_due().await;
    let task = MailAction::Deliver.on(&mail.id);
    assert!(store.database().stuck_tasks(fairpost::now()).await.unwrap().is_empty());
    assert_eq!(store.database().stuck_tasks(days_later(2)).await.unwrap()[0].0, task);

    perform(&queue.gateway, &task, Some(Mail { expires: mail.created, ..mail.clone() })).await.unwrap();
    assert!(queue.timeline(&mail).await.contains(&"invitation_unsent"));
    assert!(store.is_queued(&MailAction::Follow.on(&mail.id)).await);
    store.files().put(&mail.sealed_file(), sealed).await.unwrap();
    queue.advance_minutes(1).await;
    assert_eq!(queue.reload(&mail).await.stage, Stage::Sent);
}

#[tokio::test(flavor = "multi_thread")]
async fn files_without_rows_are_kept_and_attributed() {
    let (mut queue, mail) = QueueGateway::with_sent_mail("", "").await;
    queue.accept(&mail).await;
    queue.advance_minutes(1).await;
    let store = &queue.gateway.store;
    store.probe().await.unwrap();
    assert!(store.orphans().await.unwrap().is_empty());
    store.count_mail_size(&mail.exchange, "example.org", 1).await.unwrap();
    queue.sql(&format!("DELETE FROM deliveries; DELETE FROM mails WHERE id = '{}'", mail.id)).await;
    cleanup::remove_old(&queue.gateway, days_later(80)).await.unwrap();
    assert_eq!(store.orphans().await.unwrap()[0].to_string(), "anna@example.org -> ben@example.net");
    let orphans_of = async |party: &Address| {
        store.orphans_of(&AddressOrDomain::Address(party.clone()), |_| true).await.unwrap()
    };
    assert!(orphans_of(&mail.recipient).await.is_empty());
    // Each kind of file is enough to identify the sender.
    for remaining in (1..=6).rev() {
        let files = orphans_of(&mail.sender).await.remove(0).files;
        assert_eq!(files.len(), remaining);
        store.files().remove(&files[0]).await.unwrap();
    }
}

/// Runs the due tasks while the share is unmounted.
async fn run_without_files(queue: &QueueGateway) {
    queue.gateway.store.probe().await.unwrap();
    let files = queue.gateway.config.files();
    let moved = format!("{files}.away");
    fs::rename(&files, &moved).unwrap();
    fs::create_dir(&files).unwrap();
    queue.advance_minutes(1).await;
    fs::remove_dir_all(&files).unwrap();
    fs::rename(&moved, &files).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reissue_waits_for_an_unmounted_file_store() {
    let (queue, mail) = QueueGateway::with_sent_mail("", "").await;
    queue.run_now(MailAction::Withdraw.on(&mail.id)).await;
    let before = stored_file(&queue.gateway, &mail.certificate_file()).await.unwrap();
    let (store, now) = (&queue.gateway.store, fairpost::now());
    let outage =
        crate::model::Outage { began: fairpost::Timestamp::EPOCH, ended: now, reason: String::new() };
    store.declare_outage(&outage).await.unwrap();
    for (since, is_new) in [(now, true), (days_later(1), false)] {
        assert_eq!(store.has_outage_since(&mail.exchange, since).await.unwrap(), is_new);
    }
    run_without_files(&queue).await;
    queue.advance_minutes(10).await;
    assert!(stored_file(&queue.gateway, &mail.certificate_file()).await.unwrap() != before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_notification_waits_for_the_only_copy_of_its_opening() {
    let (mut queue, _) = QueueGateway::with_sent_mail("[evidence]\nopening_days = 0", "").await;
    let mail = queue.gateway.send_to_ben("Two").await;
    let sent = crate::model::TaskOutcome::Reached { stage: Stage::Sent, at: None };
    queue.gateway.store.complete(&MailAction::Deliver.on(&mail.id), &sent).await.unwrap();
    run_without_files(&queue).await;
    assert!(queue.mails_for("anna@").iter().all(|notice| notice.subject != "Sent: Two"));
    cleanup::remove_old(&queue.gateway, days_later(1)).await.unwrap();
    queue.advance_minutes(10).await;
    let first = queue.mails_for("anna@").into_iter().find(|notice| notice.subject == "Sent: Two").unwrap();
    assert!(contents(&first.files[0].1).opening.is_some() && first.text.contains("We keep no copy"));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_inbound_notice_needs_no_file() {
    let (mut queue, mail) = QueueGateway::with_sent_mail("", "").await;
    queue.sql("DELETE FROM mails; DELETE FROM sealed_headers").await;
    queue.accept(&mail).await;
    run_without_files(&queue).await;
    assert!(queue.mails_for("ben@")[0].subject.starts_with("You have accepted"));
    cleanup::remove_old(&queue.gateway, days_later(4000)).await.unwrap();
    assert_eq!(queue.gateway.store.sealed_header(&mail.exchange).await.unwrap(), None);
}
