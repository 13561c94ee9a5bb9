//! Tests that periodic work does not grow with the archive or the queue, by PostgreSQL's own counters.

use std::sync::Arc;

use fairpost::now;
use futures::future::join_all;

use super::fixture::QueueGateway;
use crate::delivery::health;
use crate::delivery::queue::{cleanup, lease_with_mails, run_task};
use crate::frontends::monitor;
use crate::testing::postgres;

impl QueueGateway {
    /// Adds ended mails of the last years. A tenth are large, and their domain keeps them.
    async fn fill_archive(&self, count: u32) {
        let (now, day) = (now().millis(), 86_400_000_u64);
        self.sql(&format!(
            "WITH added AS (INSERT INTO mails (id, fingerprint, sender, domain, recipient, plain_subject, \
                 encrypted_subject, message_id, language, cluster, exchange, protocol, created, expires, stage, \
                 decided, archived, kept_until, opening_expires) \
             SELECT key, key, sender, domain, recipient, '', encrypted_subject, '', 'en', cluster, key || key, \
                 protocol, at, at + {day}, 'accepted', at, sign(n % 10), (1 - sign(n % 10)) * 2 * {now}, 0 \
             FROM (SELECT n, md5('{count} ' || n) AS key, {now} - (100 + n % 900)::bigint * {day} AS at \
                 FROM generate_series(1, {count}) n) numbers, (SELECT * FROM mails LIMIT 1) original RETURNING *), \
             sizes AS (INSERT INTO mail_sizes (exchange, domain, bytes, created) \
                 SELECT exchange, domain, 1, created FROM added WHERE archived = 0) \
             INSERT INTO deliveries (link, exchange, cluster, sender, recipient, language, protocol, created, \
                 expires, encrypted) \
             SELECT id, exchange, cluster, sender, recipient, 'en', protocol, created, expires, 1 \
             FROM added WHERE archived = 0"
        ))
        .await;
    }

    /// How many statements and buffers `work` takes.
    async fn cost<T>(&self, work: impl Future<Output = T>) -> (i64, i64) {
        self.sql(
            "CREATE EXTENSION IF NOT EXISTS pg_stat_statements; SELECT 1 FROM pg_stat_statements_reset()",
        )
        .await;
        Box::pin(work).await;
        let sum = |what| {
            format!(
                "SELECT SUM({what})::bigint FROM pg_stat_statements WHERE query !~ '^SET |pg_(stat|advisory|tables)'"
            )
        };
        (
            self.query_i64(&sum("calls")).await,
            self.query_i64(&sum("shared_blks_hit + shared_blks_read")).await,
        )
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs PostgreSQL"]
async fn periodic_work_on_postgresql_ignores_the_archive() {
    let server = postgres::Server::start();
    let (queue, mail) = QueueGateway::on_postgresql(&server).await;
    let (gateway, database, mut costs) = (&queue.gateway, queue.gateway.store.database(), Vec::new());
    health::probe(gateway, false).await;
    for count in [6000, 54_000] {
        queue.fill_archive(count).await;
        queue.sql("DELETE FROM tasks; ANALYZE").await;
        // The first cleanup visits every new row, so it is not measured.
        cleanup::run_cleanup(gateway).await.unwrap();
        queue.sql("VACUUM ANALYZE").await;
        let mut jobs = vec![
            ("cleanup", queue.cost(async { cleanup::run_cleanup(gateway).await.unwrap() }).await),
            ("probe", queue.cost(health::probe(gateway, false)).await),
            ("alerts", queue.cost(async { monitor::update_alert_gauges(gateway).await.unwrap() }).await),
            ("open mails", queue.cost(async { monitor::count_open(database).await.unwrap() }).await),
            ("newest mails", queue.cost(async { database.newest_mails(None, 0).await.unwrap() }).await),
            (
                "page of files",
                queue.cost(async { database.next_files(&mut String::new()).await.unwrap() }).await,
            ),
        ];
        let (id, later) = (&mail.id, now().millis() * 2);
        queue
            .sql(&format!(
                "INSERT INTO tasks (name, due, tries) SELECT 'deliver:{id}:' || n, n % 2 * {later}, 0 \
             FROM generate_series(1, {count} * 2) n; ANALYZE tasks"
            ))
            .await;
        let leases = async || {
            for _ in 0..20 {
                assert_eq!(gateway.store.take_tasks(now(), 16).await.unwrap().len(), 16);
            }
        };
        leases().await;
        jobs.push(("leases", queue.cost(leases()).await));
        costs.push(jobs);
    }
    println!("{costs:?}");
    for ((job, small), (_, large)) in costs[0].iter().zip(&costs[1]) {
        // Each of a page's 512 mails is looked up in an index of three levels, but the small archive is read whole.
        let buffers = if *job == "page of files" { 512 * 3 } else { small.1 };
        assert!(large.0 <= small.0 && large.1 <= 2 * buffers + 20, "{job}: {small:?}, then {large:?}");
    }
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn polls_on_postgresql_share_their_statements() {
    let server = postgres::Server::start();
    let (queue, _) = QueueGateway::on_postgresql(&server).await;
    for number in 1..16 {
        queue.gateway.send_to_ben(&number.to_string()).await;
    }
    queue.run_due().await;
    queue.sql("UPDATE tasks SET due = 0").await;
    let polls = async {
        let leased = lease_with_mails(&queue.gateway, 16).await.into_iter();
        join_all(leased.map(|(leased, mail)| run_task(Arc::clone(&queue.gateway), leased, mail))).await
    };
    // How many writes share a commit depends on when the cluster responds.
    assert!(queue.cost(polls).await.0 <= 4 + 16);
    assert_eq!(queue.query_i64("SELECT COUNT(*) FROM tasks WHERE due > 0 AND tries = 0").await, 16);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_cleanup_step_skips_no_other() {
    let (mut queue, mail) = QueueGateway::with_sent_mail("", "").await;
    queue.accept(&mail).await;
    queue.advance_minutes(1).await;
    let (gateway, database) = (&queue.gateway, queue.gateway.store.database());
    queue.sql("ALTER TABLE api_requests RENAME TO broken; UPDATE mails SET expires = 1").await;
    cleanup::run_cleanup(gateway).await.unwrap_err();
    assert!(!gateway.store.files().exists(&mail.sealed_file()).await.unwrap());

    queue.sql("UPDATE cleanups SET completed = completed - 86400000").await;
    cleanup::run_cleanup(gateway).await.unwrap_err();
    assert!(database.cleanup_age().await.unwrap().millis() >= 86_400_000);
    queue.sql("ALTER TABLE broken RENAME TO api_requests").await;
    cleanup::run_cleanup(gateway).await.unwrap();
    assert!(database.cleanup_age().await.unwrap().millis() < 86_400_000);
}
