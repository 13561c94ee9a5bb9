//! Tests that a wrong clock erases nothing, invents no outage and withdraws no mail. They shift the cluster's clock and
//! the stored times instead of this machine's; `tests/tests/gateway/clocks.rs` shifts a real gateway's.

use std::sync::Arc;

use fairpost::Span;
use fairpost_proto::request::Method;

use super::answers::PICKUP;
use super::fixture::QueueGateway;
use crate::admin::backup;
use crate::config::Config;
use crate::delivery::clock::ClockWatch;
use crate::delivery::health;
use crate::delivery::queue::{cleanup, deliver, perform, work};
use crate::model::{Attempt, Mail, MailAction};
use crate::storage::store::millis;
use crate::testing::postgres;

const HOUR: i64 = 3_600_000;
const YEAR: i64 = 365 * 24 * HOUR;

impl QueueGateway {
    /// Makes this machine's clock fast by so many milliseconds. With `None`, the cluster tells no time.
    fn set_clock_error(&self, error: Option<i64>) {
        *self.cluster.clock_offset_millis.lock().unwrap() = error.map(|error| -error);
    }

    async fn set_heartbeat_age(&self, age: i64) {
        let began = millis(fairpost::now()) - age;
        self.sql(&format!("DELETE FROM heartbeats; INSERT INTO heartbeats VALUES ('', '', {began})")).await;
    }

    /// Probes the gateway, and returns the hours of all outages, including one that lasts.
    async fn probe_outages(&self) -> Vec<u64> {
        Box::pin(health::probe(&self.gateway, false)).await;
        let outages = self.gateway.store.outages().await.unwrap();
        outages
            .iter()
            .map(|outage| (outage.ended.distance(outage.began).millis() + 1_800_000) / 3_600_000)
            .collect()
    }
}

async fn with_unsent_mail() -> (QueueGateway, Mail) {
    let mut queue = QueueGateway::new().await;
    let mail = queue.submit(PICKUP, "").await;
    (queue, mail)
}

async fn check_erasure((mut queue, mail): (QueueGateway, Mail)) {
    queue.run_due().await;
    queue.accept(&mail).await;
    queue.advance_minutes(1).await;
    queue.sql(&format!("UPDATE mails SET expires = expires - {YEAR}")).await;
    for (error, is_complete, is_kept) in
        [(Some(YEAR), true, true), (None, false, true), (Some(-YEAR), false, true), (Some(HOUR), true, false)]
    {
        queue.set_clock_error(error);
        assert_eq!(Box::pin(cleanup::run_cleanup(&queue.gateway)).await.is_ok(), is_complete, "{error:?}");
        assert_eq!(
            queue.gateway.store.files().exists(&mail.sealed_file()).await.unwrap(),
            is_kept,
            "{error:?}"
        );
    }
}

async fn check_outages((queue, _): (QueueGateway, Mail)) {
    for error in [YEAR, 200_000, -YEAR] {
        queue.set_heartbeat_age(error).await;
        queue.set_clock_error(None);
        queue.probe_outages().await;
        queue.set_clock_error(Some(error));
        assert_eq!(queue.probe_outages().await, [0; 0], "{error}");
        let heartbeat = queue.gateway.store.last_heartbeat().await.unwrap().unwrap();
        assert!((millis(fairpost::now()) - error - millis(heartbeat)).abs() < 100_000, "{error}");
    }
    queue.set_clock_error(Some(0));
    queue.set_heartbeat_age(3 * HOUR).await;
    assert_eq!(queue.probe_outages().await, [3]);
    assert!(queue.gateway.store.outage_records().await.unwrap()[0].is_over);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_what_is_due_by_both_clocks_is_erased() {
    Box::pin(check_erasure(with_unsent_mail().await)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_confirmed_time_ends_an_outage() {
    Box::pin(check_outages(with_unsent_mail().await)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs PostgreSQL"]
async fn postgresql_on_the_same_clock_confirms_nothing() {
    let server = postgres::Server::start();
    Box::pin(check_erasure(QueueGateway::on_postgresql(&server).await)).await;
    let server = postgres::Server::start();
    Box::pin(check_outages(QueueGateway::on_postgresql(&server).await)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs PostgreSQL"]
async fn a_wrong_clock_of_postgresql_alone_harms_nothing() {
    let (server, mut queue) = (postgres::Server::start(), QueueGateway::new().await);
    let database =
        format!("database = '{}?options[search_path]=public,pg_catalog'\n", server.address("postgres"));
    queue.settings.insert_str(0, &database);
    let mail = queue.submit(PICKUP, "").await;
    queue.run_now(MailAction::Withdraw.on(&mail.id)).await;
    for days in [0, 500, -500, 0] {
        let clock = "CREATE OR REPLACE FUNCTION statement_timestamp() RETURNS timestamptz";
        queue.sql(&format!("{clock} RETURN now() + interval '{days} days'")).await;
        assert_eq!(queue.probe_outages().await, [0; 0], "{days}");
        assert_eq!(Box::pin(cleanup::run_cleanup(&queue.gateway)).await.is_ok(), days >= 0);
        assert!(queue.gateway.store.files().exists(&mail.sealed_file()).await.unwrap());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_confirmed_deadline_withdraws_a_mail() {
    let (queue, mail) = with_unsent_mail().await;
    let (gateway, task) = (&queue.gateway, MailAction::Deliver.on(&mail.id));
    let late = Mail { expires: mail.created, ..mail.clone() };
    for (error, has_passed) in [(Some(YEAR), false), (None, false), (Some(0), true)] {
        queue.set_clock_error(error);
        let cause = fairpost_mime::dsn::Cause::Provider;
        let can_retry = deliver::can_retry(gateway, &late, Attempt::default(), cause).await;
        assert_eq!(can_retry.ok(), has_passed.then_some(false));
        assert_eq!(Box::pin(perform(gateway, &task, Some(late.clone()))).await.is_ok(), has_passed);
        assert_eq!(gateway.store.is_queued(&MailAction::Withdraw.on(&mail.id)).await, has_passed);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_task_starts_while_the_clock_is_wrong() {
    let (mut queue, _) = with_unsent_mail().await;
    // A stopping gateway leases tasks once more, and finishes them.
    queue.gateway.stop();
    for (error, invitations) in [(YEAR, 0), (0, 1)] {
        queue.set_clock_error(Some(error));
        Box::pin(work(Arc::clone(&queue.gateway), || ())).await;
        assert_eq!(queue.mails_for("ben@").len(), invitations, "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_queue_waits_for_the_clock_and_recalls_postdated_tasks() {
    let (mut queue, mail) = with_unsent_mail().await;
    let (reminder, next_year) =
        (MailAction::Remind { number: 0 }.on(&mail.id), Span::from_seconds(365 * 86_400));
    queue.sql(&format!("UPDATE tasks SET due = due + {YEAR}")).await;
    queue.gateway.store.add_task_at(reminder.clone(), fairpost::now().plus(next_year)).await.unwrap();
    let mut watch = ClockWatch::default();
    for (error, is_wrong) in [(Some(YEAR), true), (None, true), (Some(-HOUR), true), (Some(60_000), false)] {
        queue.set_clock_error(error);
        assert_eq!(Box::pin(watch.is_wrong(&queue.gateway)).await, is_wrong, "{error:?}");
        queue.run_due().await;
        assert_eq!(queue.mails_for("ben@").len(), usize::from(!is_wrong));
    }
    assert!(queue.gateway.store.is_queued(&reminder).await);
    assert!(queue.cluster.requests().iter().all(|(_, method)| *method != Method::Withdraw));
    queue.set_clock_error(None);
    assert!(!Box::pin(ClockWatch::default().is_wrong(&queue.gateway)).await, "invitations need no cluster");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_refuses_a_contradicted_time() {
    let (queue, _) = with_unsent_mail().await;
    let config = Config::clone(&queue.gateway.config);
    for (error, is_done) in [(Some(YEAR), false), (None, true), (Some(0), true)] {
        queue.set_clock_error(error);
        assert_eq!(Box::pin(backup::after_restore(&config, None)).await.is_ok(), is_done);
    }
}
