//! Stops and withdrawals while the relay is slow, down, or defers recipients.

use std::sync::Arc;

use fairpost::Span;

use super::super::fixture::{ANNA, BEN, CLERK, MANAGER, PARTNER, PortalGateway, address};
use super::{id, resume, run_row, run_watcher, send, start};
use crate::delivery::gateway::Gateway;
use crate::delivery::queue::deliver::deliver;
use crate::delivery::queue::{self, delays};
use crate::model::mail_status::State;
use crate::model::mailing::{RowState, count};
use crate::model::{Attempt, Mail, MailAction, Stage, TaskOutcome};
use crate::testing::postgres;
use crate::testing::smtp::{SmtpEvent, accept_all, serve};

async fn invite(gateway: &Gateway, mail: &Mail) -> anyhow::Result<TaskOutcome> {
    Box::pin(deliver(gateway, mail.clone(), Attempt::default())).await
}

/// Runs these rows' tasks, and returns how many mails the mailing then has.
async fn certify(gateway: &Gateway, path: &str, rows: std::ops::RangeInclusive<u32>) -> usize {
    for number in rows {
        run_row(gateway, path, number).await.unwrap();
    }
    send(gateway, path, []).await.len()
}

async fn check_stop(mut portal: PortalGateway) {
    let anna = portal.log_in(ANNA).await;
    let path = start(&anna, &[BEN; 14], &[]).await;
    // Deferred invitations hold up no row, but waiting ones do.
    send(&portal.gateway, &path, 1..=7).await;
    assert_eq!(certify(&portal.gateway, &path, 8..=14).await, 12);
    anna.get(&path).await.expect(200, "Stop sending");
    let page = portal.log_in(MANAGER).await.post(&format!("{path}/stop"), &[]).await;
    page.expect_all(200, &["manager@example.org stopped", "14 letters were not sent"]);
    for mail in send(&portal.gateway, &path, 1..=14).await {
        assert!(matches!(invite(&portal.gateway, &mail).await.unwrap(), TaskOutcome::Again(_)));
    }
    let (store, now) = (&portal.gateway.store, fairpost::now());
    delays::report_delays(&portal.gateway, now.plus(Span::from_seconds(7200))).await.unwrap();
    assert!(portal.mailboxes.all_mails().is_empty());
    assert!(store.readable_deliveries(&address(BEN), now, 50).await.unwrap().is_empty());
    assert!(run_watcher(&portal, &path, ANNA, 0).await.contains("manager@example.org stopped"));
    store.erase(&address(MANAGER)).await.unwrap();
    anna.get(&path).await.expect(200, "A former user stopped");

    store.execute_sql("UPDATE tasks SET due = due + 86400000 WHERE name LIKE 'deliver:%'").await;
    store.execute_sql("UPDATE mails SET created = created - 4000000").await;
    resume(&anna, &path).await;
    assert!(
        store.newly_delayed(now, now).await.unwrap().is_empty(),
        "the sender's own stop is not reported as a delay"
    );
    portal.start_queue();
    portal.await_mail(ANNA, "Mailing sent").await;
    assert_eq!([portal.mailboxes.mails_to(BEN).len(), portal.mails_of(ANNA).await.len()], [14; 2]);
    assert!(!anna.get(&path).await.text.contains("stopped"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stop_keeps_back_every_waiting_letter() {
    Box::pin(check_stop(PortalGateway::new().await)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs PostgreSQL"]
async fn a_stop_works_alike_on_postgresql() {
    let server = postgres::Server::start();
    Box::pin(check_stop(PortalGateway::on_postgresql(&server, "stop").await)).await;
}

#[tokio::test]
async fn rows_wait_while_the_relay_is_down() {
    let portal = PortalGateway::new().await;
    let (relay, _events) = serve(|_| None).await;
    let cut_off = portal.open_second(|config| config.relay.address = relay).await;
    let path = start(&portal.log_in(ANNA).await, &[BEN; 7], &[]).await;
    invite(&cut_off, &send(&cut_off, &path, [1]).await[0]).await.unwrap_err();
    assert_eq!(send(&cut_off, &path, 2..=7).await.len(), 5);

    let notices_after = async |minutes: u64| {
        delays::report_delays(&portal.gateway, fairpost::now().plus(Span::from_seconds(minutes * 60)))
            .await
            .unwrap();
        portal.mailboxes.mails_to(ANNA).len()
    };
    assert_eq!([notices_after(55).await, notices_after(61).await, notices_after(200).await], [0, 1, 1]);
    portal.await_mail(ANNA, "New rent: 7 letters").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deferred_recipients_hold_up_no_row() {
    let portal = PortalGateway::new().await;
    let script = |command: &str| match command.starts_with("RCPT TO:<ben@") {
        true => Some("451 4.2.0 Try again later\r\n"),
        false => accept_all(command).filter(|_| command != "QUIT"),
    };
    let (relay, mut events) = serve(script).await;
    let gateway =
        portal.open_second(|config| (config.relay.address, config.relay.connections) = (relay, 1)).await;
    start(&portal.log_in(ANNA).await, &[&[BEN; 7][..], &["ida@example.net"]].concat(), &[]).await;
    let worker = tokio::spawn(queue::work(Arc::clone(&gateway), || ()));
    let invitation = SmtpEvent::Command("RCPT TO:<ida@example.net>".to_owned());
    let waiting = async { while events.recv().await.unwrap() != invitation {} };
    tokio::time::timeout(std::time::Duration::from_secs(120), waiting)
        .await
        .expect("Ida's invitation reaches the relay in time");
    worker.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_withdrawal_ends_the_mailing() {
    let (mut portal, anna) = PortalGateway::with_anna().await;
    let path = start(&anna, &[BEN; 4], &[]).await;
    portal.set_stage(&send(&portal.gateway, &path, 1..=2).await[0], Stage::Sent).await;
    anna.post(&format!("{path}/stop"), &[]).await.expect(200, "Send 3 letters");
    let store = portal.gateway.store.clone();
    let started = store.mailing(&id(&path)).await.unwrap().unwrap().started_at;
    portal.log_in(MANAGER).await.post(&format!("{path}/withdraw"), &[("reason", "Mixed <up>")]).await;
    assert!(!store.resume_mailing(&id(&path), started, Vec::new()).await.unwrap());
    let page = anna.post(&format!("{path}/stop"), &[]).await;
    page.expect_all(200, &["manager@example.org withdrew", "Reason: Mixed &lt;up&gt;"]);
    assert!(
        !page.text.contains("<button class=\"second\">Send") && portal.stored_draft_files() == 0,
        "{page:?}"
    );
    let summary = run_watcher(&portal, &path, ANNA, 0).await;
    assert!(summary.starts_with("Mailing withdrawn") && summary.contains("Mixed <up>"), "{summary}");
    portal.start_queue();
    portal.await_mail(ANNA, "Mailing finished").await;
    let rows = store.mailing_progress(&id(&path)).await.unwrap();
    assert_eq!(count(&rows, |state| state == RowState::Sent(State::Withdrawn)), 2);
    assert!(portal.mailboxes.mails_to(BEN).is_empty());
}

#[tokio::test]
async fn a_held_letter_is_withdrawn_at_half_time() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let path = start(&anna, &[BEN], &[]).await;
    let mail = send(&portal.gateway, &path, [1]).await.remove(0);
    anna.post(&format!("{path}/stop"), &[])
        .await
        .expect_all(200, &["it will be withdrawn on", "Send 1 letter"]);
    let lifetime = mail.expires.distance(mail.created).millis();
    for (age, is_withdrawn) in [(lifetime * 9 / 10, false), (lifetime * 11 / 10, true)] {
        let created = fairpost::Timestamp::from_millis(mail.created.millis() - age).unwrap();
        invite(&portal.gateway, &Mail { created, ..mail.clone() }).await.unwrap();
        let withdrawal = MailAction::Withdraw.on(&mail.id);
        assert_eq!(portal.gateway.store.is_queued(&withdrawal).await, is_withdrawn);
    }
    assert!(portal.mailboxes.all_mails().is_empty());
}

#[tokio::test]
async fn at_most_five_invitations_are_offered() {
    let portal = PortalGateway::new().await;
    let path = start(&portal.log_in(ANNA).await, &[BEN; 6], &[]).await;
    let (mails, store) = (send(&portal.gateway, &path, 1..=6).await, &portal.gateway.store);
    let mailing_row = |row: usize| mails[row].options.mailing.as_ref().unwrap();
    for row in 0..5 {
        assert!(store.acquire_send_slot(mailing_row(row)).await.unwrap());
    }
    assert!(matches!(invite(&portal.gateway, &mails[5]).await.unwrap(), TaskOutcome::Again(_)));
    // After a crash, a row gets its own send slot back.
    for row in [0, 5] {
        assert!(matches!(invite(&portal.gateway, &mails[row]).await.unwrap(), TaskOutcome::Reached { .. }));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_overtaken_invitation_gets_its_notice() {
    let (mut portal, anna) = PortalGateway::with_anna().await;
    let path = start(&anna, &[BEN], &[]).await;
    let (mail, store) = (send(&portal.gateway, &path, [1]).await.remove(0), portal.gateway.store.clone());
    let outcome = invite(&portal.gateway, &mail).await.unwrap();
    anna.post(&format!("{path}/withdraw"), &[("notify", "on"), ("reason", "Wrong sum")]).await;
    portal.start_queue();
    portal.await_mail(ANNA, "Mailing finished").await;
    while store.is_queued(&MailAction::NotifyWithdrawal.on(&mail.id)).await {
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    store.complete(&MailAction::Deliver.on(&mail.id), &outcome).await.unwrap();
    portal.await_mail(BEN, "Wrong sum").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn closing_withdraws_stopped_letters_and_sends_none() {
    for (is_rejected, has_time) in [(false, false), (false, true), (true, false)] {
        let portal = PortalGateway::new().await;
        let anna = portal.log_in(ANNA).await;
        let path = start(&anna, &[BEN; 2], &[]).await;
        let (mails, store) = (send(&portal.gateway, &path, 1..=2).await, &portal.gateway.store);
        portal.set_stage(&mails[0], Stage::Sent).await;
        anna.post(&format!("{path}/stop"), &[]).await;
        let closing = store.preview_closing("example.org").await.unwrap();
        assert_eq!([closing.open_mails, closing.unsent_letters], [1, 1]);
        store.close_account_at("example.org", has_time.then(fairpost::now)).await.unwrap();
        for (mail, is_withdrawn) in mails.iter().zip([false, true]) {
            assert_eq!(store.is_queued(&MailAction::Withdraw.on(&mail.id)).await, is_withdrawn);
        }
        *portal.cluster.without_epoch.lock().unwrap() = if is_rejected { 4 } else { 0 };
        assert_eq!(invite(&portal.gateway, &mails[1]).await.unwrap() == TaskOutcome::Done, !is_rejected);
        assert!(portal.mailboxes.all_mails().is_empty());
        assert_eq!(store.readable_deliveries(&address(BEN), fairpost::now(), 9).await.unwrap().len(), 1);
    }
}

#[tokio::test]
async fn erasing_the_author_holds_signed_letters() {
    let portal = PortalGateway::new().await;
    let path = start(&portal.log_in(CLERK).await, &[BEN], &[("from", PARTNER)]).await;
    let mail = send(&portal.gateway, &path, [1]).await.remove(0);
    portal.gateway.store.erase(&address(CLERK)).await.unwrap();
    assert!(matches!(invite(&portal.gateway, &mail).await.unwrap(), TaskOutcome::Again(_)));
}

#[tokio::test]
async fn erasing_the_author_rewrites_the_records_of_her_letters() {
    let portal = PortalGateway::new().await;
    let path = start(&portal.log_in(CLERK).await, &[BEN], &[("from", PARTNER)]).await;
    let (mail, store) = (send(&portal.gateway, &path, [1]).await.remove(0), &portal.gateway.store);
    let task = crate::model::ExchangeAction::Record.on(&mail.exchange);
    store.execute_sql("DELETE FROM tasks WHERE name LIKE 'record:%'").await;
    assert!(!store.has_task(&task).await.unwrap());
    store.erase(&address(CLERK)).await.unwrap();
    assert!(store.has_task(&task).await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_holds_signed_letters() {
    let mut portal = PortalGateway::new().await;
    let path = start(&portal.log_in(ANNA).await, &[BEN], &[]).await;
    let (mail, store) = (send(&portal.gateway, &path, [1]).await.remove(0), portal.gateway.store.clone());
    store.database().prepare_after_restore(None, None, fairpost::now()).await.unwrap();
    // The invitation may have been sent, so the mail is not withdrawn even after half its lifetime.
    invite(&portal.gateway, &Mail { created: fairpost::Timestamp::EPOCH, ..mail.clone() }).await.unwrap();
    assert!(
        portal.mailboxes.all_mails().is_empty() && !store.is_queued(&MailAction::Withdraw.on(&mail.id)).await
    );
    assert!(run_watcher(&portal, &path, ANNA, 0).await.contains(BEN));

    let anna = portal.log_in(ANNA).await;
    anna.get(&path).await.expect(200, "1 letter was not sent. Our data was restored");
    store.execute_sql("UPDATE tasks SET due = due + 86400000").await;
    resume(&anna, &path).await;
    assert_eq!(store.mailing_progress(&id(&path)).await.unwrap()[0].reported_obstacles, 0);
    portal.start_queue();
    portal.await_mail(BEN, "/m/").await;
}

#[tokio::test]
async fn an_expired_hold_needs_no_paper() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let path = start(&anna, &[BEN; 2], &[]).await;
    let mails = send(&portal.gateway, &path, 1..=2).await;
    portal.set_stage(&mails[0], Stage::Sent).await;
    anna.post(&format!("{path}/stop"), &[]).await;
    for mail in &mails {
        portal.set_stage(mail, Stage::Expired).await;
    }
    let rows = portal.gateway.store.mailing_progress(&id(&path)).await.unwrap();
    assert!(rows[0].awaits_paper_letter() && !rows[1].awaits_paper_letter() && !rows[1].state.is_resumable());
    anna.get(&path).await.expect(200, "no record of an invitation");
}
