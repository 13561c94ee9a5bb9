//! Tests that the sender of a mail that has no record is told once that a restore has lost it.

use std::process::Command;

use super::fixture::QueueGateway;
use crate::admin::backup;
use crate::config::Config;
use crate::delivery::gateway::Gateway;
use crate::delivery::queue::cleanup::run_cleanup;
use crate::model::MailAction;
use crate::testing::{postgres, send, stored_file};

async fn check_notifications(mut queue: QueueGateway, restored_database: Option<String>) {
    let old = Config::clone(&queue.gateway.config);
    let directory = old.data.with_file_name("backup");
    Box::pin(backup::save(&old, &directory)).await.unwrap();
    let open = send(&queue.gateway, "anna@example.org", "open@example.net", "Lease").await;
    let ended = send(&queue.gateway, "carl@example.org", "ended@example.net", "Lease").await;
    queue.run_due().await;
    queue.run_now(MailAction::Withdraw.on(&ended.id)).await;
    let certificate = stored_file(&queue.gateway, &ended.certificate_file()).await.unwrap();

    // Mails that an earlier release has stored have no record.
    std::fs::remove_dir_all(old.data.join("files/records")).unwrap();
    let config =
        Config { data: old.data.with_file_name("restored"), database: restored_database, ..old.clone() };
    Box::pin(backup::restore(&config, &directory)).await.unwrap();
    queue.gateway = Gateway::open_existing(config.clone()).await.unwrap();
    queue.mails_for("");
    Box::pin(run_cleanup(&queue.gateway)).await.unwrap();
    assert!(queue.mails_for("").is_empty(), "the backup's mails are not lost");

    Command::new("cp").arg("-an").arg(old.files()).arg(&config.data).status().unwrap();
    let second = Gateway::open_existing(config.clone()).await.unwrap();
    tokio::try_join!(Box::pin(run_cleanup(&queue.gateway)), Box::pin(run_cleanup(&second))).unwrap();
    let mut notices = queue.mails_for("@example.org");
    notices.sort_by_key(|notice| notice.files.len());
    let [of_open, of_ended] = &notices[..] else { panic!("two notifications, not {}", notices.len()) };
    assert!(of_open.subject.starts_with("Records lost: open@example.net") && of_open.files.is_empty());
    assert!(of_open.subject.ends_with(crate::model::reference::mail_number(&open.exchange)));
    assert!(of_ended.text.contains("ended@example.net") && of_ended.files[0].1 == certificate);
    assert_eq!(of_ended.files[0].0, "discloses-letter_certificate.pdf");

    // A second restore forgets what the database knows of them.
    queue.sql("DELETE FROM rate_limits").await;
    Box::pin(backup::after_restore(&config, None)).await.unwrap();
    Box::pin(run_cleanup(&queue.gateway)).await.unwrap();
    assert!(queue.mails_for("").is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn senders_of_lost_mails_are_told_once() {
    Box::pin(check_notifications(QueueGateway::with_sent_mail("", "").await.0, None)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs PostgreSQL"]
async fn senders_of_lost_mails_are_told_once_on_postgresql() {
    let server = postgres::Server::start();
    let (queue, _) = QueueGateway::on_postgresql(&server).await;
    // The fixture's own mail has its row in SQLite, so it would count as lost.
    queue.gateway.store.files().remove(&queue.mail.sealed_file()).await.unwrap();
    Box::pin(check_notifications(queue, Some(server.database("restored").await))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_customers_mail_from_the_lost_period_is_reported() {
    let a_day_later = "UPDATE outages SET began = began + 86400000";
    let new_owner =
        "INSERT INTO closed_accounts SELECT 'example.org', recorded + 1 FROM outages WHERE is_gap = 1";
    for (statement, expected) in
        [("DELETE FROM outages", 0), (a_day_later, 0), (new_owner, 0), ("SELECT 1", 1)]
    {
        let (mut queue, mail) = QueueGateway::with_sent_mail("", "").await;
        let is_its_row = format!("WHERE exchange = '{}'", mail.exchange);
        queue.sql(&format!("DELETE FROM mails {is_its_row}; DELETE FROM deliveries {is_its_row}")).await;
        queue.sql(&format!("UPDATE mails SET created = {}", mail.created.millis())).await;
        std::fs::remove_dir_all(queue.gateway.config.data.join("files/records")).unwrap();
        Box::pin(backup::after_restore(&queue.gateway.config, None)).await.unwrap();
        queue.sql(statement).await;
        Box::pin(run_cleanup(&queue.gateway)).await.unwrap();
        assert_eq!(queue.mails_for("anna@").len(), expected, "{statement}");
    }
}
