//! Tests of mails that their cluster can no longer decide.

use super::evidence::days_later;
use super::verdicts::Post;
use crate::delivery::queue::cleanup;
use crate::model::{MailObject, Stage, Task};

#[tokio::test(flavor = "multi_thread")]
async fn all_senders_are_told_once() {
    let (mut post, mail) = Post::invited("", "Fairpost-Reminders: 1d\r\n").await;
    let other = crate::testing::send(&post.gateway, "anna@example.org", "carl@example.net", "Other").await;
    post.run_due().await;
    post.mails_for("");
    *post.world.without_epoch.lock().unwrap() = 1;
    post.wait(2).await;
    assert!(post.current(&mail).await.is_open(), "one server may lie");

    *post.world.without_epoch.lock().unwrap() = 4;
    post.sql("UPDATE tasks SET due = due + 6 * 3600000").await;
    assert!(post.accept(&mail).await.contains("not your doing"));
    post.run_due().await;
    let told = post.mails_for("");
    assert!(told.len() == 2 && told.iter().all(|told| told.subject.starts_with("Must be sent again")));
    let date = post.gateway.texts.get("en").date(post.gateway.config.content_kept_until(&mail));
    assert!(told.iter().any(|told| told.text.contains(&format!("deleted on {date}"))));
    assert!(told.iter().all(|told| !told.text.contains("stays open")));
    let shown = serde_json::to_value(MailObject::new(&post.current(&other).await)).unwrap();
    assert!(shown["stage"] == "sent" && shown["undecidable_since"].is_string());

    post.wait(3000).await;
    assert!(post.mails_for("").is_empty(), "no reminder, and no request to finish the answer");
    assert_eq!(post.gateway.store.database().stuck_tasks(days_later(2)).await.unwrap(), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_proof_outlasts_the_opening() {
    let (mut post, mail) = Post::invited("", "").await;
    post.accept(&mail).await;
    *post.world.without_epoch.lock().unwrap() = 4;
    post.run(Task::Follow { mail: mail.id.clone() }).await;
    for (day, is_kept) in [(92, true), (94, false)] {
        cleanup::remove_old(&post.gateway, days_later(day)).await.unwrap();
        assert_eq!(post.gateway.store.files().exists(&mail.opening_file()).await.unwrap(), is_kept);
    }
    assert_eq!(
        post.gateway.store.database().undecidable_mails(Some(&mail.sender), 9).await.unwrap().len(),
        1
    );

    *post.world.without_epoch.lock().unwrap() = 0;
    post.wait(24 * 60).await;
    assert_eq!(post.current(&mail).await.stage, Stage::Accepted);
    assert!(super::evidence::contents(&post.mails_for("anna@").pop().unwrap().files[0].1).sealed.is_some());
    assert_eq!(post.gateway.store.database().count_undecidable().await.unwrap(), 0);
}
