//! Tests that a withdrawal on request comes first, although its task has not run.

use fairpost::Timestamp;
use fairpost_fixtures::mock_cluster::Behaviour::{self, Honest, NoWithdrawals};
use fairpost_proto::request::Method;

use super::answers::PICKUP;
use super::fixture::QueueGateway;
use crate::delivery::queue::{perform, requests};
use crate::delivery::support;
use crate::model::{AddressOrDomain, Mail, MailAction, Stage};
use crate::testing::send;

const TEXT: &str = "The lease ends.";

async fn with_unsent_mail(behaviour: Behaviour) -> (QueueGateway, Mail) {
    let mut queue = QueueGateway::with_limits([behaviour; 4], 86_400, usize::MAX).await;
    let mail = queue.submit(PICKUP, "").await;
    (queue, mail)
}

fn has_receipt(queue: &QueueGateway) -> bool {
    queue.cluster.requests().iter().any(|(_, method)| *method == Method::Redeem)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queued_withdrawal_precedes_the_receipt() {
    for actor in ["sender", "support", "provider", "sender after a bounce"] {
        let (mut queue, mail) = QueueGateway::with_sent_mail("", "").await;
        let (store, sender) = (&queue.gateway.store, AddressOrDomain::Address(mail.sender.clone()));
        if actor.ends_with("bounce") {
            store.mark_undeliverable(&mail.id, "550 unknown").await.unwrap();
        }
        match actor {
            "support" => support::withdraw(store, mail.id.as_str()).await.unwrap(),
            "provider" => assert_eq!(store.withdraw_all(&sender, Timestamp::EPOCH, false).await.unwrap(), 2),
            _ => requests::withdraw(store, &mail, None).await.unwrap(),
        }
        assert!(!queue.accept(&mail).await.contains(TEXT) && !has_receipt(&queue), "{actor}");
        queue.run_due().await;
        assert!(matches!(queue.reload(&mail).await.stage, Stage::Withdrawn | Stage::Undeliverable));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bounce_holds_up_no_answer() {
    let (mut queue, mail) = QueueGateway::with_sent_mail("", "").await;
    queue.gateway.store.mark_undeliverable(&mail.id, "550 unknown").await.unwrap();
    assert!(queue.accept(&mail).await.contains(TEXT));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_final_rejection_admits_the_receipt() {
    for (reason, is_final) in [("INVALID", true), ("CREATED_LATER", false)] {
        let (mut queue, mail) = with_unsent_mail(NoWithdrawals(reason)).await;
        queue.run_due().await;
        requests::withdraw(&queue.gateway.store, &mail, None).await.unwrap();
        assert_eq!(
            [queue.accept(&mail).await.contains(TEXT), has_receipt(&queue)],
            [is_final; 2],
            "{reason}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queued_withdrawal_precedes_the_invitation() {
    for (cluster, invitations) in
        [(Honest, 0), (NoWithdrawals("CERTIFICATE"), 0), (NoWithdrawals("INVALID"), 1)]
    {
        let (mut queue, mail) = with_unsent_mail(cluster).await;
        requests::withdraw(&queue.gateway.store, &mail, None).await.unwrap();
        // The second time, a worker has read the mail before the withdrawal's task ran.
        for _ in 0..2 {
            perform(&queue.gateway, &MailAction::Deliver.on(&mail.id), Some(mail.clone())).await.unwrap();
            assert_eq!(queue.mails_for("ben@").len(), invitations, "{cluster:?}");
            queue.run_due().await;
            queue.mails_for("");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_abused_account_is_withdrawn_alone() {
    let (mut queue, earlier) = with_unsent_mail(Honest).await;
    queue.sql("UPDATE mails SET created = created - 1000").await;
    let stolen = send(&queue.gateway, "anna@example.org", "ida@example.net", "Prize").await;
    let other = send(&queue.gateway, "carl@example.org", "urs@example.net", "Rent").await;
    let (store, domain) = (&queue.gateway.store, AddressOrDomain::Domain("example.org".to_owned()));
    assert_eq!(store.withdraw_all(&domain, Timestamp::EPOCH, true).await.unwrap(), 4);
    let anna = AddressOrDomain::Address(fairpost::Address::parse("Anna@example.org").unwrap());
    assert_eq!(store.withdraw_all(&anna, stolen.created, false).await.unwrap(), 1);
    queue.run_due().await;
    assert!(queue.mails_for("ida@").is_empty());
    for (mail, stage) in [(earlier, Stage::Sent), (stolen, Stage::Withdrawn), (other, Stage::Sent)] {
        assert_eq!(queue.reload(&mail).await.stage, stage);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_closed_accounts_recipient_can_still_accept() {
    let (mut queue, mail) =
        QueueGateway::with_sent_mail("[domains.'example.org']\nname = 'New Owner'", "").await;
    queue.gateway.store.close_account("example.org").await.unwrap();
    let page = queue.accept(&mail).await;
    assert!(page.contains(TEXT) && !page.contains("New Owner"));
    queue.advance_minutes(1).await;
    assert_eq!(queue.reload(&mail).await.stage, Stage::Accepted);
    assert!(queue.mails_for("anna@").is_empty(), "a closed account gets no notification");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_inactive_domains_notifications_wait() {
    let (mut queue, mail) = QueueGateway::with_sent_mail("", "").await;
    let active = queue.gateway.clone();
    let mut inactive = crate::delivery::gateway::Gateway::clone(&active);
    std::sync::Arc::make_mut(&mut inactive.config).deactivate_customers(vec!["example.org".to_owned()]);
    queue.gateway = inactive.into();
    assert!(queue.accept(&mail).await.contains(TEXT));
    queue.advance_minutes(1).await;
    assert_eq!(queue.reload(&mail).await.stage, Stage::Accepted);
    assert!(queue.mails_for("anna@").is_empty(), "the mailbox may be the next owner's");
    queue.gateway = active;
    queue.advance_minutes(5).await;
    assert!(!queue.mails_for("anna@").is_empty());
}
