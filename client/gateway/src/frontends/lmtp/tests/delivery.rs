//! Tests of what follows from reports about invitations and notifications.

use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::json;

use super::fixture::{GatewayStack, input};
use super::*;
use crate::delivery::queue::cleanup;
use crate::model::{Attempt, MailAction};
use crate::testing::files_containing;

#[tokio::test]
async fn a_silent_senders_reports_reach_api_and_webhooks() {
    let mut stack = GatewayStack::new("").await;
    let (mail, invitation) =
        stack.invite(json!({"to": "b.ek@example.net", "days": 1, "notify": false})).await;
    let bounce = input("api-misses-bounces-bounce");
    let delay = bounce.replace("failed", "delayed").replace("5.1.1", "4.4.1");
    let reply = "From: b.ek@example.net\r\nSubject: Out of office\r\n\r\nBack in May.\r\n".to_owned();
    for (report, kind, detail) in [
        (bounce, "forwarding_failed", json!("bek@mail.example.net: 550 5.1.1 no such user")),
        (delay, "delayed", json!("550 4.4.1 no such user")),
        (reply, "replied", json!(null)),
    ] {
        assert!(stack.send_report(&invitation, &report).await);
        let event = stack.await_event(kind).await;
        assert_eq!([&event["type"], &event["data"]["stage"]], ["mail.report", "sent"]);
        assert_eq!(event["report"]["detail"], detail);
        assert_eq!(stack.json("/events?type=mail.report").await["events"][0], event);
        assert_eq!(
            stack.get_mail(&mail).await["timeline"].as_array().unwrap().last(),
            Some(&event["report"])
        );
    }
    assert_eq!(stack.json("/events?type=mail.sent").await["events"].as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn a_subaddress_counts_as_its_mailbox() {
    let mut stack = GatewayStack::new("").await;
    let (mail, invitation) = stack.invite(json!({"to": "plus+law@example.net"})).await;
    stack.send_report(&invitation, &input("api-misses-bounces-bounce").replace("bek@mail.", "plus@")).await;
    assert_eq!(stack.get_mail(&mail).await["detail"], "550 5.1.1 no such user");
}

#[tokio::test]
async fn contradictory_reports_are_read_as_meant() {
    let mut stack = GatewayStack::new("").await;
    let (mail, invitation) = stack.invite(json!({})).await;
    stack.send_report(&invitation, &input("bounce-misread-held")).await;
    assert!(stack.get_mail(&mail).await["detail"].is_null());
    stack.await_mail("held until the sender is approved").await;
    stack.send_report(&invitation, &input("bounce-misread-warning")).await;
    assert!(stack.get_mail(&mail).await["detail"].as_str().unwrap().contains("no such user"));
}

#[tokio::test]
async fn only_our_postfix_can_report_an_acceptance() {
    let mut stack = GatewayStack::new("").await;
    for (host, kind) in [("mx.example.net", "server_accepted"), ("smtp.example.net", "relayed")] {
        let (_, invitation) = stack.invite(json!({})).await;
        assert!(invitation.envelope.ends_with(" NOTIFY=SUCCESS,FAILURE,DELAY"));
        let secret = &invitation.envelope.split_once("ENVID=").unwrap().1[..32];
        assert!(!invitation.raw.contains(secret) && !invitation.return_path.contains(secret));
        let bare = input("server-acceptance-relayed").replace("mx.example.net", host);
        let with =
            |id: &str| bare.replace("Reporting-MTA", &format!("Original-Envelope-Id: {id}\r\nReporting-MTA"));
        let own = format!("Received: by mx.example.org (Postfix)\r\n\tid 4abc\r\n{}", with(secret));
        for forged in [
            bare.clone(),
            with(&"0".repeat(32)),
            format!("Received: from mx.example.net by mx.example.org\r\n{own}"),
            own.replace("(Postfix)", "(Postfix, from userid 1000)"),
        ] {
            assert!(!stack.send_report(&invitation, &forged).await, "{forged}");
        }
        // A reply is attached to the sender's notification, which must not reveal the secret.
        stack.send_report(&invitation, &format!("From: ben@example.net\r\n\r\nAbout {secret}\r\n")).await;
        assert!(!stack.await_mail("out-of-office").await.raw.contains(secret));

        assert!(stack.send_report(&invitation, &own).await);
        let report = stack.await_event(kind).await["report"].take();
        assert_eq!([&report["host"], &report["detail"]], [host, "250 2.6.0 Queued as 7731"]);
    }
}

#[tokio::test]
async fn a_refused_attachment_is_followed_by_a_link() {
    let mut stack = GatewayStack::new("").await;
    let size = input("invitation-too-large-bounce");
    let kind =
        size.replace("5.3.4", "5.7.0").replace("Message size exceeds fixed limit", "Banned attachment");
    for (bounce, advice) in [(size, "divide the attachments"), (kind, "A mail filter refused")] {
        let (mail, first) = stack.invite(json!({})).await;
        assert_eq!(first.files, ["message.fairpost"]);
        assert!(stack.send_report(&first, &bounce).await && stack.get_mail(&mail).await["detail"].is_null());
        let second = stack.await_mail("has no attachment").await;
        assert!(second.files.is_empty() && second.text.contains("/m/"));
        assert!(!stack.send_report(&first, &bounce).await, "a duplicate bounce is ignored");
        stack
            .await_task(MailAction::Retry { attempt: Attempt { number: 1, is_link_only: true } }.on(&mail.id))
            .await;
        assert_eq!(stack.get_mail(&mail).await["timeline"][2]["type"], "link_sent");

        assert!(
            stack.send_report(&second, &bounce).await && stack.get_mail(&mail).await["detail"].is_string()
        );
        stack.set_stage(&mail, Stage::Undeliverable).await;
        stack.await_mail(advice).await;
    }
}

#[tokio::test]
async fn the_relays_size_limit_leads_to_a_link() {
    let is_first = AtomicBool::new(true);
    let script =
        move |command: &str| match command.starts_with("MAIL") && is_first.swap(false, Ordering::Relaxed) {
            true => Some("552 5.3.4 Message size exceeds fixed limit\r\n"),
            false => accept_all(command),
        };
    let (_, invitation) = GatewayStack::with_relay("", script).await.invite(json!({})).await;
    assert!(invitation.files.is_empty());
}

#[tokio::test]
async fn large_files_are_never_attached() {
    let mut stack = GatewayStack::new("").await;
    let (mail, _) = stack.invite(json!({})).await;
    let (store, notify) =
        (stack.gateway.store.clone(), MailAction::Notify { stage: Stage::Sent }.on(&mail.id));
    stack.await_mail(".opening file").await;
    stack.await_task(notify.clone()).await;
    let invite = MailAction::Retry { attempt: Attempt { number: 1, is_link_only: false } }.on(&mail.id);
    for (file, task, words) in
        [(mail.sealed_file(), invite, "/m/"), (mail.opening_file(), notify, "on its way")]
    {
        store.files().put(&file, vec![0; 18_200_000]).await.unwrap();
        store.make_due_now(&task).await.unwrap();
        assert!(stack.await_mail(words).await.files.is_empty());
    }
}

#[tokio::test]
async fn openings_are_mailed_up_to_the_smtp_limit() {
    let mut stack = GatewayStack::new("submission.max_bytes = 19_000_000").await;
    let (mail, _) = stack.invite(json!({})).await;
    let notify = MailAction::Notify { stage: Stage::Sent }.on(&mail.id);
    stack.await_mail(".opening file").await;
    stack.await_task(notify.clone()).await;
    stack.gateway.store.files().put(&mail.opening_file(), vec![0; 18_200_000]).await.unwrap();
    stack.gateway.store.make_due_now(&notify).await.unwrap();
    assert_eq!(stack.await_mail(".opening file").await.files, ["discloses-letter_message.opening"]);
}

#[tokio::test]
async fn refusals_of_the_provider_alert_and_are_retried() {
    let recorder = crate::common::metrics::recorder().unwrap();
    let refusals = || {
        let text = recorder.render();
        text.lines()
            .find_map(|line| line.strip_prefix("fairpost_gateway_relay_refusals_total ")?.parse::<u64>().ok())
    };
    let mut stack = GatewayStack::new("").await;
    let (mail, mut invitation) = stack.invite(json!({})).await;
    for number in 1..3 {
        let before = refusals();
        stack.send_report(&invitation, &input("smart-host-refuses-bounce")).await;
        let retry = MailAction::Retry { attempt: Attempt { number, is_link_only: false } }.on(&mail.id);
        assert!(refusals() > before && stack.gateway.store.is_queued(&retry).await);
        stack.gateway.store.make_due_now(&retry).await.unwrap();
        invitation = stack.await_mail("/m/").await;
    }
    assert!(stack.get_mail(&mail).await["detail"].is_null() && invitation.files == ["message.fairpost"]);
    stack.await_mail("We will keep trying").await;
    let (late, last) = (
        Mail { created: fairpost::Timestamp::EPOCH, ..mail.clone() },
        Attempt { number: 12, is_link_only: false },
    );
    crate::delivery::queue::deliver::handle_bounce(
        &stack.gateway,
        &late,
        last,
        fairpost_mime::dsn::Cause::Provider,
        "530".to_owned(),
    )
    .await
    .unwrap();
    assert_eq!(stack.get_mail(&mail).await["detail"], "the mail could not be sent before its deadline: 530");

    let mut stack = GatewayStack::with_relay("", |command| match command {
        "." => Some("554 Message rejected: Email address is not verified\r\n"),
        other => accept_all(other),
    })
    .await;
    stack.submit(json!({})).await;
    assert_eq!(stack.await_event("provider_refused").await["data"]["stage"], "sealed");
}

#[tokio::test]
async fn a_repeated_invitations_bounce_ends_nothing() {
    let mut stack = GatewayStack::new("").await;
    let (mail, _) = stack.invite(json!({})).await;
    stack.gateway.store.make_due_now(&MailAction::Resend.on(&mail.id)).await.unwrap();
    let again = stack.await_mail("/m/").await;
    stack.send_report(&again, &input("bounce-misread-warning")).await;
    assert!(stack.get_mail(&mail).await["detail"].is_null());
    stack.await_event("reminder_bounced").await;
}

#[tokio::test]
async fn a_bounced_notice_of_acceptance_is_reported() {
    let mut stack = GatewayStack::new("").await;
    let (mail, _) = stack.invite(json!({})).await;
    let step = crate::model::TimelineEventKind::Authenticated;
    stack.gateway.store.add_timeline_entry(&mail.exchange, step, "").await.unwrap();
    stack.set_stage(&mail, Stage::Accepted).await;
    let notice = stack.await_mail("Your acceptance").await;
    assert!(stack.send_report(&notice, &input("invitation-too-large-bounce")).await);
    stack.await_event("notice_failed").await;
    stack.await_mail("confirms the acceptance").await;
}

impl GatewayStack {
    /// The days count from an outcome right after the submission.
    async fn has_opening_after(&self, mail: &Mail, days: u64) -> bool {
        self.await_task(MailAction::Notify { stage: Stage::Sent }.on(&mail.id)).await;
        self.gateway.store.execute_sql("UPDATE mails SET stage = 'withdrawn', decided = created").await;
        cleanup::remove_old(&self.gateway, fairpost::now().plus(Span::from_seconds(days * 86_400)))
            .await
            .unwrap();
        self.get(&format!("/mails/{}/opening", mail.id))
            .await
            .text()
            .await
            .unwrap()
            .contains("The lease ends.")
    }
}

#[tokio::test]
async fn openings_are_kept_encrypted() {
    let mut stack = GatewayStack::new("").await;
    let (mail, _) = stack.invite(json!({"notify": false})).await;
    assert!(stack.has_opening_after(&mail, 80).await);
    assert!(files_containing(stack.provider.folder.path(), "The lease ends.").is_empty());
}

#[tokio::test]
async fn a_lost_notification_costs_no_evidence() {
    lose_notification("").await;
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn reports_and_openings_work_on_postgresql() {
    let server = crate::testing::postgres::Server::start();
    lose_notification(&format!("database = '{}'", server.database("reports").await)).await;
}

async fn lose_notification(database: &str) {
    let mut stack = GatewayStack::new(&format!("{database}\n[provider]\nfactor = 'passphrase'")).await;
    let (mail, _) = stack.invite(json!({})).await;
    let first = stack.await_mail(".opening file").await;
    assert!(
        stack
            .send_report(&first, &input("invitation-too-large-bounce").replace("ben@example.net", ANNA))
            .await
    );
    assert_eq!(
        stack.await_event("notification_bounced").await,
        stack.json("/events?type=mail.report").await["events"][0]
    );
    let (second, mail_json) =
        (stack.await_mail("An earlier notification").await, stack.get_mail(&mail).await);
    assert!(second.files.is_empty() && second.return_path.is_empty() && mail_json["detail"].is_null());
    assert!(second.text.contains(mail_json["generated_passphrase"].as_str().unwrap()));
    assert!(stack.has_opening_after(&mail, 30).await);

    stack.gateway.store.erase(&mail.sender).await.unwrap();
    assert!(stack.gateway.store.files().read(&mail.opening_file()).await.unwrap().is_none());
}
