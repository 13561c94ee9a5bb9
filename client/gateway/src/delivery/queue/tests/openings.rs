//! Tests of how long openings are kept.

use super::evidence::days_later;
use super::fixture::QueueGateway;
use crate::config::Config;
use crate::delivery::gateway::Gateway;
use crate::delivery::queue::cleanup;
use crate::model::Task;
use crate::testing::stored_file;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn later_settings_delete_no_only_copy() {
    let (silent, keep) = ("Fairpost-Notify: no\r\n", "[domains.'example.org']\nkeep_content = true");
    for (tables, fields, later_days, day, is_kept) in [
        (keep, "", 0, 30, true),
        ("", "", 1, 6, true),
        ("", "", 1, 8, false),
        ("", "", 9, 8, true),
        ("", "", 0, 1, false),
        ("", silent, 0, 30, true),
        ("[evidence]\nopening_days = 0", "", 0, 1, false),
    ] {
        let (queue, mail) = QueueGateway::with_sent_mail(tables, fields).await;
        queue.sql("UPDATE mails SET stage = 'withdrawn', decided = created WHERE opening_unmailed = 0").await;
        let mut config = Config::clone(&queue.gateway.config);
        config.domains.clear();
        config.evidence.opening_days = later_days;
        let gateway = Gateway::open(config).await.unwrap();
        cleanup::remove_old(&gateway, days_later(day)).await.unwrap();
        let kept_until = gateway.config.opening_kept_until(&queue.reload(&mail).await);
        let exists = stored_file(&gateway, &mail.opening_file()).await.is_some();
        assert_eq!(
            [exists, kept_until.is_none_or(|until| days_later(day) < until)],
            [is_kept; 2],
            "{later_days} {day}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unmailed_opening_outlasts_the_outcome() {
    let (mut queue, _) = QueueGateway::with_sent_mail("", "").await;
    let mail = queue.gateway.send_to_ben("Large").await;
    queue.gateway.store.files().put(&mail.opening_file(), vec![0; 18_200_000]).await.unwrap();
    queue.run_due().await;
    queue.sql("UPDATE mails SET created = created - 30 * 86400000").await;
    cleanup::remove_old(&queue.gateway, fairpost::now()).await.unwrap();
    queue.run_now(Task::Withdraw { mail: mail.id.clone() }).await;
    let last = queue.mails_for("anna@").pop().unwrap().text;
    assert!(last.contains("Please download it") && last.contains("a copy for you until"), "{last}");
    for (day, is_kept) in [(6, true), (8, false)] {
        cleanup::remove_old(&queue.gateway, days_later(day)).await.unwrap();
        assert_eq!(queue.gateway.store.files().exists(&mail.opening_file()).await.unwrap(), is_kept);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_new_openings_wait_for_the_outcome() {
    for (tables, is_new, is_kept) in
        [("", 1, true), ("", 0, false), ("[evidence]\nopening_days = 0", 1, false)]
    {
        let (queue, mail) = QueueGateway::with_sent_mail(tables, "Fairpost-Days: 30\r\n").await;
        queue.sql(&format!("UPDATE mails SET opening_from_outcome = opening_from_outcome * {is_new}")).await;
        cleanup::remove_old(&queue.gateway, days_later(8)).await.unwrap();
        assert_eq!(queue.gateway.store.files().exists(&mail.opening_file()).await.unwrap(), is_kept);
        assert_eq!(queue.gateway.config.opening_kept_until(&queue.reload(&mail).await).is_none(), is_kept);
    }
}
