//! Tests of mails that their cluster can no longer decide.

use super::evidence::days_later;
use super::fixture::QueueGateway;
use crate::delivery::queue::cleanup;
use crate::model::{MailAction, MailObject, Stage};

#[tokio::test(flavor = "multi_thread")]
async fn each_sender_of_an_undecidable_mail_is_notified_once() {
    let (mut queue, mail) = QueueGateway::with_sent_mail("", "Fairpost-Reminders: 1d\r\n").await;
    let other = crate::testing::send(&queue.gateway, "anna@example.org", "carl@example.net", "Other").await;
    queue.run_due().await;
    queue.mails_for("");
    *queue.cluster.without_epoch.lock().unwrap() = 1;
    queue.advance_minutes(2).await;
    assert!(queue.reload(&mail).await.is_open(), "one server may lie");

    *queue.cluster.without_epoch.lock().unwrap() = 4;
    queue.sql("UPDATE tasks SET due = due + 6 * 3600000").await;
    assert!(queue.accept(&mail).await.contains("not your doing"));
    queue.run_due().await;
    let notices = queue.mails_for("");
    assert!(
        notices.len() == 2 && notices.iter().all(|notice| notice.subject.starts_with("Must be sent again"))
    );
    let date = queue.gateway.texts.get("en").date(queue.gateway.config.content_kept_until(&mail));
    assert!(notices.iter().any(|notice| notice.text.contains(&format!("of this mail after {date}"))));
    assert!(
        notices
            .iter()
            .all(|notice| !notice.text.contains("stays open") && notice.text.contains("Please save"))
    );
    let json = serde_json::to_value(MailObject::new(&queue.reload(&other).await)).unwrap();
    assert!(json["stage"] == "sent" && json["undecidable_since"].is_string());

    queue.advance_minutes(3000).await;
    assert!(queue.mails_for("").is_empty(), "no reminder, and no request to finish the answer");
    assert_eq!(queue.gateway.store.database().stuck_tasks(days_later(2)).await.unwrap(), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_proof_outlasts_the_content() {
    for (day, is_kept) in [(92, true), (94, false)] {
        let (mut queue, mail) = QueueGateway::with_sent_mail("[evidence]\nkeep_days = 400", "").await;
        let store = queue.gateway.store.clone();
        queue.sql(&format!("DELETE FROM mails WHERE id <> '{}'", mail.id)).await;
        queue.accept(&mail).await;
        *queue.cluster.without_epoch.lock().unwrap() = 4;
        queue.run_now(MailAction::Follow.on(&mail.id)).await;
        queue.mails_for("");
        cleanup::remove_old(&queue.gateway, days_later(day)).await.unwrap();
        for file in [mail.opening_file(), mail.sealed_file()] {
            assert_eq!(store.files().exists(&file).await.unwrap(), is_kept);
        }
        queue.advance_minutes(24 * 60).await;
        assert!(queue.mails_for("").is_empty(), "no second notice");
        let current = queue.reload(&mail).await;
        assert_eq!((current.stage, current.subject.is_empty()), (Stage::Sent, !is_kept));
        let data = store.personal_data(&mail.sender).await.unwrap();
        let listed = store.database().undecidable_mails(Some(&mail.sender), 9).await.unwrap().len() as u64;
        let clusters = store.database().open_mails_by_cluster().await.unwrap().len() as u64;
        assert_eq!([data.open_mails, data.undecidable_mails, listed, clusters], [u64::from(is_kept); 4]);
        store.check_files_match_database().await.unwrap();

        queue.gateway.customers.replace(&mail.sender).await.unwrap();
        *queue.cluster.without_epoch.lock().unwrap() = 0;
        queue.advance_minutes(24 * 60).await;
        assert_eq!(queue.reload(&mail).await.stage, Stage::Accepted);
        let notification = queue.mails_for("anna@").pop().unwrap();
        assert_eq!(super::evidence::contents(&notification.files[0].1).sealed.is_some(), is_kept);
        assert_eq!(store.database().count_undecidable().await.unwrap(), 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn erasure_waits_for_mark_notice_and_week() {
    let (queue, mail) = QueueGateway::with_sent_mail("[evidence]\nkeep_days = 90", "").await;
    let store = &queue.gateway.store;
    let is_kept_on = async |day| {
        cleanup::remove_old(&queue.gateway, days_later(day)).await.unwrap();
        store.files().exists(&mail.sealed_file()).await.unwrap()
    };
    assert!(is_kept_on(1000).await, "the cluster may only be unreachable");
    store.mark_undecidable(&mail.exchange).await.unwrap();
    assert!(is_kept_on(140).await, "the notice has not left");
    queue.run_due().await;
    queue
        .sql(&format!("UPDATE mails SET undecidable = {} WHERE id = '{}'", days_later(140).millis(), mail.id))
        .await;
    assert!(is_kept_on(146).await && !is_kept_on(148).await);
    queue.advance_minutes(24 * 60).await;
    assert!(
        store.mail(&mail.id).await.unwrap().is_none() && store.reports(&mail.id).await.unwrap().is_empty()
    );
    assert!(!store.is_queued(&MailAction::Follow.on(&mail.id)).await);
}
