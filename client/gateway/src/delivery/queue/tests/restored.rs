//! Tests that an invitation without a record is not assumed to be unsent.

use std::sync::atomic::{AtomicU32, Ordering};

use fairpost::{Span, Timestamp};
use fairpost_mime::dsn::Cause;
use fairpost_proto::request::Method;

use super::answers::PICKUP;
use super::fixture::QueueGateway;
use crate::admin::backup;
use crate::config::Config;
use crate::delivery::gateway::Gateway;
use crate::delivery::queue::{deliver, perform, requests};
use crate::delivery::support;
use crate::model::{Attempt, DeliveryReport, Mail, MailAction, Obstacle, Stage, TimelineEventKind};
use crate::testing::smtp::{accept_all, serve as serve_relay};
use crate::testing::{gateway_with_cluster, postgres};

impl QueueGateway {
    /// Takes a backup, runs `meanwhile`, and continues with the restored backup.
    pub(super) async fn restore_after(&mut self, meanwhile: impl AsyncFnOnce(&mut Self)) {
        let mut config = Config::clone(&self.gateway.config);
        let directory = config.data.with_file_name("backup");
        Box::pin(backup::save(&config, &directory)).await.unwrap();
        Box::pin(meanwhile(self)).await;
        self.mails_for("");
        config.data = config.data.with_file_name("restored");
        Box::pin(backup::restore_after_failure(&config, &directory, Some(fairpost::now()))).await.unwrap();
        self.gateway = Gateway::open(config).await.unwrap();
    }

    fn has_called(&self, wanted: Method) -> bool {
        self.cluster.requests().iter().any(|(_, method)| *method == wanted)
    }
}

async fn with_unsent_mail() -> (QueueGateway, Mail) {
    let mut queue = QueueGateway::new().await;
    let mail = queue.submit(PICKUP, "").await;
    (queue, mail)
}

/// Runs the invitation's task as it would run so many hours after the submission of a mail with one day to answer.
async fn invite_after(gateway: &Gateway, mail: &Mail, hours: u64) -> anyhow::Result<()> {
    let created = Timestamp::from_seconds(fairpost::now().seconds() - hours * 3600).unwrap();
    let old = Mail { created, expires: created.plus(Span::from_seconds(86_400)), ..mail.clone() };
    Box::pin(perform(gateway, &MailAction::Deliver.on(&mail.id), Some(old))).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_mail_is_invited_unless_decided() {
    for expected in [Stage::Sent, Stage::Withdrawn, Stage::Accepted] {
        let (mut queue, mail) = with_unsent_mail().await;
        queue
            .restore_after(async |queue| match expected {
                Stage::Withdrawn => {
                    requests::withdraw(&queue.gateway.store, &mail, None).await.unwrap();
                    queue.run_due().await;
                }
                Stage::Accepted => {
                    queue.run_due().await;
                    queue.accept(&mail).await;
                }
                _ => {}
            })
            .await;
        // Before the poll, which would end the mail first.
        let task = MailAction::Reinvite { attempt: Attempt::default() }.on(&mail.id);
        assert!(queue.gateway.store.is_queued(&task).await);
        let outcome = Box::pin(perform(&queue.gateway, &task, Some(mail.clone()))).await.unwrap();
        queue.gateway.store.complete(&task, &outcome).await.unwrap();
        assert_eq!(queue.mails_for("ben@").len(), usize::from(expected == Stage::Sent), "{expected:?}");
        queue.run_due().await;
        assert_eq!(queue.reload(&mail).await.stage, expected);
        assert_eq!(queue.timeline(&mail).await[0], "records_lost");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn an_act_after_a_lost_verdict_is_not_stated() {
    for verdict in [None, Some(Stage::Withdrawn), Some(Stage::Accepted)] {
        let (mut queue, mail) = QueueGateway::with_sent_mail("", "").await;
        queue
            .restore_after(async |queue| match verdict {
                Some(Stage::Accepted) => _ = queue.accept(&mail).await,
                Some(_) => queue.run_now(MailAction::Withdraw.on(&mail.id)).await,
                None => {}
            })
            .await;
        queue.gateway.store.erase(&mail.recipient).await.unwrap();
        // Before the poll, which would end the mail first.
        let disabled = DeliveryReport::Blocked(Obstacle::LinkDisabled, String::new());
        let task = MailAction::Report { report: disabled.id(Some(&[])) }.on(&mail.id);
        Box::pin(perform(&queue.gateway, &task, Some(queue.reload(&mail).await))).await.unwrap();
        support::withdraw(&queue.gateway.store, mail.id.as_str()).await.unwrap();
        queue.run_due().await;
        let (notices, steps) = (queue.mails_for("anna@"), queue.timeline(&mail).await);
        let is_notified = |words| notices.iter().any(|notice| notice.text.contains(words));
        let stated = [
            steps.contains(&"link_disabled"),
            steps.contains(&"provider_withdrew"),
            is_notified("We have disabled the link"),
            is_notified("We, as your provider"),
        ];
        assert_eq!(stated, [verdict.is_none(); 4], "{verdict:?}");
        assert_eq!(queue.reload(&mail).await.stage, verdict.unwrap_or(Stage::Withdrawn));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_invitation_is_neither_late_nor_unsent() {
    for hours in [12, 25] {
        let (mut queue, mail) = with_unsent_mail().await;
        queue.restore_after(async |queue| queue.run_due().await).await;
        invite_after(&queue.gateway, &mail, hours).await.unwrap();
        assert_eq!(queue.mails_for("ben@").len(), usize::from(hours < 24));
        assert_eq!(queue.timeline(&mail).await, ["records_lost"]);
        queue.run_due().await;
        assert!(!queue.has_called(Method::Withdraw));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_invitations_bounce_withdraws_nothing() {
    for (cause, step, retries) in [(Cause::MailboxFull, "reminder_bounced", 0), (Cause::Size, "filtered", 1)]
    {
        let (mut queue, mail) = with_unsent_mail().await;
        queue.restore_after(async |queue| queue.run_due().await).await;
        queue.run_due().await;
        queue.mails_for("");
        let sent = queue.reload(&mail).await;
        deliver::handle_bounce(&queue.gateway, &sent, Attempt::default(), cause, "552 no".to_owned())
            .await
            .unwrap();
        queue.run_due().await;
        assert_eq!(queue.mails_for("ben@").len(), retries);
        assert!(queue.timeline(&mail).await.contains(&step) && !queue.has_called(Method::Withdraw));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ordinary_sending_asks_for_no_verdict() {
    let (mut queue, mail) = with_unsent_mail().await;
    queue.run_due().await;
    assert_eq!(queue.mails_for("ben@").len(), 1);
    assert!(!queue.has_called(Method::Status));
    // Its invitation is on record, so its bounce counts after a restore too.
    queue.restore_after(async |_| {}).await;
    let sent = queue.reload(&mail).await;
    deliver::handle_bounce(&queue.gateway, &sent, Attempt::default(), Cause::Address, "550 no".to_owned())
        .await
        .unwrap();
    queue.run_due().await;
    assert_eq!(queue.reload(&mail).await.stage, Stage::Undeliverable);
}

#[tokio::test]
async fn only_a_submission_without_response_is_uncertain() {
    for (first_reply, hours, expected) in [
        (Some("451 later\r\n"), 12, "invitation_late"),
        (Some("451 later\r\n"), 25, "bounced"),
        (None, 12, "records_lost"),
        (None, 25, "records_lost"),
    ] {
        let submissions = AtomicU32::new(0);
        let script = move |command: &str| match (command == ".")
            .then(|| submissions.fetch_add(1, Ordering::Relaxed))
        {
            Some(0) => first_reply,
            // A deferral of the second submission leaves the fate of the first unknown.
            Some(1) => Some("451 later\r\n"),
            _ => accept_all(command),
        };
        let (relay, _events) = serve_relay(script).await;
        let (_servers, gateway) = gateway_with_cluster(&format!("relay.address = '{relay}'")).await;
        let mail = gateway.send_to_ben("Lease").await;
        for _ in 0..2 {
            invite_after(&gateway, &mail, 0).await.unwrap_err();
        }
        invite_after(&gateway, &mail, hours).await.unwrap();
        assert_eq!(gateway.store.timeline_names(&mail.exchange).await, [expected]);
        let is_withdrawn = gateway.store.is_queued(&MailAction::Withdraw.on(&mail.id)).await;
        assert_eq!(is_withdrawn, expected == "bounced");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs PostgreSQL"]
async fn a_restore_by_another_tool_makes_invitations_uncertain() {
    let server = postgres::Server::start();
    let (mut queue, mail) = QueueGateway::on_postgresql(&server).await;
    for _ in 0..2 {
        assert!(
            Box::pin(backup::after_restore(&queue.gateway.config, None)).await.unwrap().lost_period.is_some()
        );
    }
    invite_after(&queue.gateway, &mail, 25).await.unwrap();
    queue.run_due().await;
    assert_eq!(queue.mails_for("ben@").len(), 1);
    assert!(queue.has_called(Method::Status) && !queue.has_called(Method::Withdraw));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invitation_precedes_its_effects() {
    for (is_repeated, expected) in
        [(false, &["invited", "relayed"][..]), (true, &["invited", "relayed", "invited"])]
    {
        let (queue, mail) = with_unsent_mail().await;
        let (store, task) = (&queue.gateway.store, MailAction::Deliver.on(&mail.id));
        let outcome = Box::pin(perform(&queue.gateway, &task, Some(mail.clone()))).await.unwrap();
        store.add_timeline_entry(&mail.exchange, TimelineEventKind::Relayed, "").await.unwrap();
        let reported = fairpost::now();
        while fairpost::now() == reported {
            tokio::task::yield_now().await;
        }
        if !is_repeated {
            store.complete(&task, &outcome).await.unwrap();
        }
        queue.run_due().await;
        assert_eq!(queue.timeline(&mail).await, expected);
    }
}
