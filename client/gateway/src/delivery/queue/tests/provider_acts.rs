//! Tests that what the provider does to an open mail reaches its timeline and its sender.

use fairpost::Timestamp;

use super::answers::PICKUP;
use super::fixture::QueueGateway;
use crate::delivery::queue::{perform, requests};
use crate::delivery::support;
use crate::model::{AddressOrDomain, MailAction, Stage};

#[tokio::test(flavor = "multi_thread")]
async fn an_erased_recipient_does_not_look_silent() {
    let (mut queue, mail) = QueueGateway::with_sent_mail("", "Fairpost-Reminders: 1h\r\n").await;
    let store = queue.gateway.store.clone();
    for open in [1, 0] {
        assert_eq!(store.personal_data(&mail.recipient).await.unwrap().open_received_mails, open);
        store.erase(&mail.recipient).await.unwrap();
    }
    assert_eq!(queue.timeline(&mail).await, ["invited", "link_disabled"]);
    queue.run_due().await;
    let [notice] = &queue.mails_for("")[..] else { panic!("one notification") };
    assert!(notice.text.contains("We have disabled the link"), "{}", notice.text);
    assert!(!notice.text.contains("stays open") && !notice.text.contains("eras"), "{}", notice.text);

    let current = queue.reload(&mail).await;
    assert!(matches!(support::resend(&store, mail.id.as_str()).await, Err(support::Refusal::LinkDisabled)));
    assert!(matches!(
        requests::remind(&store, &current, fairpost::now()).await,
        Ok(requests::Reminder::Ended)
    ));
    // A worker may have read the mail before the erasure.
    for task in [MailAction::Remind { number: 0 }.on(&mail.id), MailAction::Resend.on(&mail.id)] {
        let stale = crate::model::Mail { is_link_disabled: false, ..current.clone() };
        Box::pin(perform(&queue.gateway, &task, Some(stale))).await.unwrap();
    }
    assert!(queue.mails_for("").is_empty() && queue.reload(&mail).await.stage == Stage::Sent);
    queue.run_now(MailAction::Withdraw.on(&mail.id)).await;
    assert!(queue.mails_for("anna@")[0].text.contains("We have disabled the link"));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_erased_recipient_is_not_invited() {
    let mut queue = QueueGateway::new().await;
    let mail = queue.submit(PICKUP, "").await;
    queue.gateway.store.erase(&mail.recipient).await.unwrap();
    queue.run_due().await;
    assert!(queue.mails_for("ben@").is_empty());
    assert!(
        queue.gateway.store.is_queued(&MailAction::Follow.on(&mail.id)).await,
        "the mail is still polled until its verdict"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn erasure_after_the_answer_states_nothing() {
    let (mut queue, mail) = QueueGateway::with_sent_mail("", "").await;
    queue.accept(&mail).await;
    assert_eq!(queue.gateway.store.personal_data(&mail.recipient).await.unwrap().open_received_mails, 0);
    queue.gateway.store.erase(&mail.recipient).await.unwrap();
    assert!(!queue.timeline(&mail).await.contains(&"link_disabled"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_closed_account_is_not_told() {
    let (mut queue, mail) = QueueGateway::with_sent_mail("", "").await;
    queue.gateway.store.close_account("example.org").await.unwrap();
    queue.gateway.store.erase(&mail.recipient).await.unwrap();
    queue.run_due().await;
    assert!(queue.mails_for("").is_empty() && queue.timeline(&mail).await.contains(&"link_disabled"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sender_learns_who_withdrew() {
    for actor in ["sender", "support", "provider"] {
        let (mut queue, mail) = QueueGateway::with_sent_mail("", "").await;
        let (store, sender) = (&queue.gateway.store, AddressOrDomain::Address(mail.sender.clone()));
        match actor {
            "support" => support::withdraw(store, mail.id.as_str()).await.unwrap(),
            "provider" => _ = store.withdraw_all(&sender, Timestamp::EPOCH, false).await.unwrap(),
            _ => requests::withdraw(store, &mail, None).await.unwrap(),
        }
        // As if the gateway's clock were ahead of the cluster's.
        queue.sql("UPDATE timeline SET happened = happened + 600000").await;
        queue.run_due().await;
        let is_notified =
            queue.mails_for("anna@").iter().any(|notice| notice.text.contains("We, as your provider"));
        let is_stated = queue.timeline(&mail).await.contains(&"provider_withdrew");
        assert_eq!([is_notified, is_stated], [actor != "sender"; 2], "{actor}");
    }
}
