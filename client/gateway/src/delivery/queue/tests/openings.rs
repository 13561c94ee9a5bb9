//! Tests of how long the gateway can read a letter that was not accepted.

use std::io::Read as _;
use std::sync::Arc;

use super::evidence::{contents, days_later};
use super::fixture::QueueGateway;
use crate::config::Config;
use crate::delivery::evidence;
use crate::delivery::gateway::Gateway;
use crate::delivery::queue::cleanup;
use crate::model::custody::Reader;
use crate::model::{Mail, MailAction, TimelineEventKind};
use crate::testing::stored_file;

const WEEK: &str = "[evidence]\nopening_days = 7\n";

async fn withdrawn_mail(tables: &str, fields: &str) -> (QueueGateway, Mail) {
    let (queue, mail) = QueueGateway::with_sent_mail(tables, fields).await;
    queue.run_now(MailAction::Withdraw.on(&mail.id)).await;
    let mail = queue.reload(&mail).await;
    (queue, mail)
}

async fn restart_with(queue: &QueueGateway, opening_days: Option<u32>) -> Arc<Gateway> {
    let mut config = Config::clone(&queue.gateway.config);
    config.evidence.opening_days = opening_days;
    Gateway::open(config).await.unwrap()
}

/// Runs the cleanup on that day. Returns whether the letter is still stored, on which all its places must agree.
async fn has_letter_on(gateway: &Gateway, mail: &Mail, day: u64) -> bool {
    Box::pin(cleanup::remove_old(gateway, days_later(day))).await.unwrap();
    let mail = gateway.store.expect_mail(&mail.id).await;
    let has_opening = stored_file(gateway, &mail.opening_file()).await.is_some();
    let stored_pdf = stored_file(gateway, &mail.certificate_file()).await;
    let (mut certificate, mut pdf) =
        (evidence::certificate(gateway, &mail, Reader::Sender).await.unwrap().unwrap(), Vec::new());
    certificate.pdf.read_to_end(&mut pdf).unwrap();
    let is_in_stored_pdf = stored_pdf.is_some_and(|pdf| contents(&pdf).opening.is_some());
    assert_eq!(
        [is_in_stored_pdf, contents(&pdf).opening.is_some(), certificate.discloses_letter],
        [has_opening; 3]
    );
    assert!(
        has_opening || gateway.config.opening_kept_until(&mail) < days_later(day),
        "a promised date is kept"
    );
    has_opening
}

#[tokio::test(flavor = "multi_thread")]
async fn by_default_a_letter_stays_with_the_other_content() {
    let (queue, mail) = withdrawn_mail("", "Fairpost-Notify: no\r\nFairpost-Days: 2\r\n").await;
    assert!(has_letter_on(&queue.gateway, &mail, 91).await);
    assert!(!has_letter_on(&queue.gateway, &mail, 93).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_providers_shorter_period_is_obeyed() {
    let (queue, mail) = withdrawn_mail(WEEK, "").await;
    assert!(has_letter_on(&queue.gateway, &mail, 6).await);
    assert!(!has_letter_on(&queue.gateway, &mail, 8).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_period_of_zero_ends_before_the_outcome() {
    for (tables, is_kept) in [(WEEK, true), ("[evidence]\nopening_days = 0", false)] {
        let (mut queue, mail) = QueueGateway::with_sent_mail(tables, "Fairpost-Days: 30\r\n").await;
        cleanup::remove_old(&queue.gateway, days_later(20)).await.unwrap();
        assert_eq!(queue.gateway.store.files().exists(&mail.opening_file()).await.unwrap(), is_kept);
        queue.run_now(MailAction::Withdraw.on(&mail.id)).await;
        let last = queue.mails_for("anna@").pop().unwrap();
        assert_eq!(last.text.contains("from our first notification"), !is_kept, "{}", last.text);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn later_settings_prolong_but_never_shorten() {
    for (tables, later_days, day, is_kept) in [
        ("", Some(0), 30, true),
        (WEEK, None, 30, true),
        (WEEK, Some(9), 8, true),
        (WEEK, Some(9), 10, false),
        (WEEK, Some(1), 6, true),
        (WEEK, Some(1), 8, false),
    ] {
        let (queue, mail) = withdrawn_mail(tables, "").await;
        let gateway = restart_with(&queue, later_days).await;
        assert_eq!(has_letter_on(&gateway, &mail, day).await, is_kept, "{later_days:?} on day {day}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_deletes_no_letter_sooner() {
    let (queue, mail) =
        withdrawn_mail(&format!("{WEEK}[domains.'example.org']\nkeep_content = true"), "").await;
    assert!(has_letter_on(&queue.gateway, &mail, 30).await);

    let (queue, mail) = withdrawn_mail(WEEK, "").await;
    queue.sql("UPDATE mails SET opening_unmailed = 0").await;
    let bounce =
        queue.gateway.store.add_timeline_entry(&mail.exchange, TimelineEventKind::NotificationBounced, "");
    bounce.await.unwrap();
    assert!(has_letter_on(&queue.gateway, &mail, 30).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_certificate_gains_its_letter_and_is_never_deleted_for_it() {
    let (queue, mail) = withdrawn_mail(WEEK, "").await;
    let (gateway, name) = (&queue.gateway, mail.certificate_file());
    let without_letter = stored_file(gateway, &mail.evidence_file()).await.unwrap();
    gateway.store.files().put(&name, without_letter.clone()).await.unwrap();
    assert!(evidence::certificate(gateway, &mail, Reader::Sender).await.unwrap().unwrap().discloses_letter);

    gateway.store.files().put(&name, without_letter.clone()).await.unwrap();
    assert!(!has_letter_on(gateway, &mail, 8).await);
    assert!(stored_file(gateway, &name).await == Some(without_letter));
}
