//! Tests that what was ended since a backup stays ended, if the files survive.

use fairpost::{Span, Timestamp};

use super::fixture::QueueGateway;
use super::rebuilt::{LETTER, NEW_SENDER};
use crate::delivery::queue::cleanup::run_cleanup;
use crate::delivery::queue::requests;
use crate::delivery::{erasure, support};
use crate::model::custody::MailFile;
use crate::model::{AddressOrDomain, Mail, MailAction, Outage, OutageKind, Stage};
use crate::testing::{address, stored_file};

const ANNA: &str = "anna@example.org";

impl QueueGateway {
    async fn erase(&self, mail: &Mail) {
        Box::pin(erasure::expect_erasable(&self.gateway, &mail.exchange)).await.unwrap();
        Box::pin(erasure::erase(&self.gateway, &mail.exchange)).await.unwrap();
    }

    async fn files_of(&self, mail: &Mail) -> Vec<MailFile> {
        let mut files = Vec::new();
        for file in MailFile::ALL {
            files.extend(stored_file(&self.gateway, &file.name(&mail.exchange)).await.map(|_| *file));
        }
        files
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_erased_returns_from_the_backup() {
    let (mut queue, ended) = QueueGateway::with_sent_mail("", "").await;
    queue.run_now(MailAction::Withdraw.on(&ended.id)).await;
    let open = queue.send_from(ANNA, "").await;
    let (new, _) = queue
        .rebuild_after(async |queue| {
            let new = queue.send_from(NEW_SENDER, "").await;
            for mail in [&open, &new] {
                queue.run_now(MailAction::Withdraw.on(&mail.id)).await;
            }
            for mail in [&ended, &open, &new] {
                queue.erase(mail).await;
            }
            queue.gateway.store.hold(&ended.exchange).await.unwrap();
            new
        })
        .await;
    // No task has run yet.
    for mail in [&ended, &open, &new] {
        let restored = queue.reload(mail).await;
        assert!(restored.is_archived && restored.subject.is_empty() && restored.stage == Stage::Withdrawn);
        assert_eq!(queue.files_of(mail).await, [MailFile::Record, MailFile::Evidence, MailFile::Proof]);
        assert!(queue.gateway.store.delivery_by_exchange(&mail.exchange).await.unwrap().is_none());
        assert_eq!(queue.timeline(mail).await.iter().filter(|step| **step == "erased").count(), 1);
        let record = stored_file(&queue.gateway, &MailFile::Record.name(&mail.exchange)).await.unwrap();
        let record: serde_json::Value = serde_json::from_slice(&record).unwrap();
        assert!(record["mail"]["archived"] == 1 && record["delivery"].is_null());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn holds_and_their_ends_are_repeated() {
    let (mut queue, lifted) = QueueGateway::with_sent_mail("", "").await;
    queue.gateway.store.hold(&lifted.exchange).await.unwrap();
    let (held, aftermath) = queue
        .rebuild_after(async |queue| {
            let held = queue.send_from(NEW_SENDER, "").await;
            queue.gateway.store.hold(&held.exchange).await.unwrap();
            queue.gateway.store.lift_hold(&lifted.exchange).await.unwrap();
            held
        })
        .await;
    assert_eq!(aftermath.recovery.repeated_acts, 2, "the backup has the first hold");
    let is_held = async |mail: &Mail| queue.gateway.store.held_since(&mail.exchange).await.unwrap().is_some();
    assert!(is_held(&held).await && !is_held(&lifted).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_withdrawal_that_never_reached_the_cluster_counts() {
    let (mut queue, by_sender) = QueueGateway::with_sent_mail("", "").await;
    let ([by_provider, with_others], _) = queue
        .rebuild_after(async |queue| {
            let mails = [queue.send_from(ANNA, "").await, queue.send_from(NEW_SENDER, "").await];
            let (store, users) = (&queue.gateway.store, AddressOrDomain::Address(address(NEW_SENDER)));
            requests::withdraw(store, &by_sender, Some("Sent in error")).await.unwrap();
            support::withdraw(store, mails[0].id.as_str()).await.unwrap();
            store.withdraw_all(&users, Timestamp::EPOCH, false).await.unwrap();
            mails
        })
        .await;
    assert!(!queue.accept(&by_provider).await.contains(LETTER));
    queue.advance_minutes(1).await;
    assert_eq!(queue.mails_for("ben@").len(), 1, "the sender has asked to tell him");
    for (mail, is_by_provider) in [(&by_sender, false), (&by_provider, true), (&with_others, true)] {
        assert_eq!(queue.reload(mail).await.stage, Stage::Withdrawn);
        assert_eq!(queue.timeline(mail).await.contains(&"provider_withdrew"), is_by_provider);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_sender_leaves_only_accepted_letters() {
    let (mut queue, unanswered) = QueueGateway::with_sent_mail("", "").await;
    let accepted = queue.send_from(ANNA, "").await;
    let ([new, after_removal], _) = queue
        .rebuild_after(async |queue| {
            let new = queue.send_from(ANNA, "").await;
            for mail in [&accepted, &new] {
                queue.accept(mail).await;
            }
            queue.gateway.store.erase(&address(ANNA)).await.unwrap();
            assert!(queue.gateway.store.files().list("identities").await.unwrap().is_empty());
            [new, queue.send_from(ANNA, "").await]
        })
        .await;
    assert_eq!(queue.files_of(&unanswered).await, []);
    let data = queue.gateway.store.personal_data(&address(ANNA)).await.unwrap();
    assert_eq!((data.identities, data.sent_mails), (1, 1), "she has begun again");
    for mail in [&accepted, &new, &after_removal] {
        assert!(queue.accept(mail).await.contains(LETTER));
    }
    assert!(!queue.files_of(&accepted).await.contains(&MailFile::Opening));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disabled_link_stays_disabled() {
    let (mut queue, old) = QueueGateway::with_sent_mail("", "").await;
    let (new, _) = queue
        .rebuild_after(async |queue| {
            let new = queue.send_from(NEW_SENDER, "").await;
            queue.gateway.store.erase(&old.recipient).await.unwrap();
            new
        })
        .await;
    queue.run_due().await;
    for mail in [&old, &new] {
        assert!(queue.gateway.store.delivery_by_exchange(&mail.exchange).await.unwrap().is_none());
        assert!(queue.reload(mail).await.is_link_disabled);
        assert_eq!(queue.timeline(mail).await.iter().filter(|step| **step == "link_disabled").count(), 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_closed_account_stays_apart_from_its_successor() {
    let (mut queue, old) = QueueGateway::with_sent_mail("", "").await;
    let ([former, successors], _) = queue
        .rebuild_after(async |queue| {
            let former = queue.send_from(NEW_SENDER, "").await;
            queue.gateway.store.close_account("example.org").await.unwrap();
            [former, queue.send_from(ANNA, "").await]
        })
        .await;
    for (mail, is_closed) in [(&old, true), (&former, true), (&successors, false)] {
        assert_eq!(queue.reload(mail).await.is_account_closed, is_closed);
        queue.run_now(MailAction::Withdraw.on(&mail.id)).await;
        assert_eq!(queue.reload(mail).await.stage, Stage::Withdrawn, "its key is there");
    }
    assert!(queue.gateway.customers.stored(&former.sender).await.unwrap().is_none());
    assert!(queue.mails_for(NEW_SENDER).is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn outages_and_unlinked_accounts_are_repeated() {
    let (mut queue, _) = QueueGateway::with_sent_mail("", "").await;
    let (anna, began) = (address(ANNA), Timestamp::from_seconds(1_700_000_000).unwrap());
    let outage = |reason: &str| Outage {
        began,
        ended: began.plus(Span::from_seconds(600)),
        reason: reason.to_owned(),
    };
    assert!(queue.gateway.store.link_portal_account("first", &anna, "issuer").await.unwrap());
    queue
        .rebuild_after(async |queue| {
            let store = &queue.gateway.store;
            store.unlink_portal_accounts(&AddressOrDomain::Address(anna.clone())).await.unwrap();
            store.declare_outage(&outage("DNS")).await.unwrap();
            let id = store.outage_records().await.unwrap()[0].id().unwrap();
            store.correct_outage(&id, None, "a test system", false).await.unwrap();
            store.declare_outage(&outage("power")).await.unwrap();
        })
        .await;
    let store = &queue.gateway.store;
    assert!(store.link_portal_account("second", &anna, "issuer").await.unwrap());
    let records = store.outage_records().await.unwrap();
    let corrected = records.iter().find(|record| record.kind == OutageKind::Corrected).unwrap();
    assert_eq!(
        (&corrected.outage, &*corrected.correction.as_ref().unwrap().1),
        (&outage("DNS"), "a test system")
    );
    assert!(store.outages().await.unwrap().contains(&outage("power")));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_act_outlasts_a_failure_of_the_files() {
    let (mut queue, mail) = QueueGateway::with_sent_mail("", "").await;
    queue
        .rebuild_after(async |queue| {
            let obstacle = queue.gateway.config.data.join("files/acts");
            std::fs::write(&obstacle, "").unwrap();
            queue.gateway.store.hold(&mail.exchange).await.unwrap();
            std::fs::remove_file(obstacle).unwrap();
            Box::pin(run_cleanup(&queue.gateway)).await.unwrap();
        })
        .await;
    assert!(queue.gateway.store.held_since(&mail.exchange).await.unwrap().is_some());
}
