//! Tests of gateways under the schema of a later version.

use std::collections::BTreeSet;
use std::sync::Arc;

use sqlx::Executor as _;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use super::answers::PICKUP;
use super::evidence::days_later;
use super::fixture::QueueGateway;
use crate::admin::{backup, run};
use crate::config::Config;
use crate::delivery::gateway::Gateway;
use crate::delivery::queue::cleanup;
use crate::model::{Mail, Stage};
use crate::storage::store::schema::{CURRENT, NewerSchema, apply_next};
use crate::testing::{Provider, postgres, send};

const NEXT_MIGRATION: &str = "ALTER TABLE mails ADD COLUMN paper BIGINT NOT NULL DEFAULT 0; \
    ALTER TABLE deliveries ADD COLUMN paper TEXT; ALTER TABLE timeline ADD COLUMN paper TEXT; \
    ALTER TABLE customers ADD COLUMN paper TEXT; ALTER TABLE one_time_codes ADD COLUMN paper TEXT; \
    ALTER TABLE tasks ADD COLUMN paper TEXT; INSERT INTO tasks (name, due, tries) VALUES ('print:1', 0, 0)";

impl QueueGateway {
    /// Enables the pickup pages, uses this database server, and submits a mail without running its tasks.
    pub(super) async fn on_postgresql(server: &postgres::Server) -> (Self, Mail) {
        let mut queue = Self::new().await;
        queue.settings.insert_str(0, &format!("database = '{}'\n", server.address("postgres")));
        let mail = queue.submit(&format!("{PICKUP}[evidence]\nkeep_days = 3650\n"), "").await;
        (queue, mail)
    }

    pub(super) async fn query_i64(&self, query: &str) -> i64 {
        sqlx::query_scalar(sqlx::AssertSqlSafe(query))
            .fetch_one(&*self.gateway.store.database().pool())
            .await
            .unwrap()
    }
}

/// A gateway with all its loops and its own connections.
struct RunningGateway(oneshot::Sender<()>, JoinHandle<anyhow::Result<()>>);

impl RunningGateway {
    async fn start(config: &Arc<Config>) -> Self {
        let ((stop, stopped), (ready, is_ready)) = (oneshot::channel(), oneshot::channel());
        let (config, runtime) = (Config::clone(config), tokio::runtime::Handle::current());
        let running = tokio::task::spawn_blocking(move || {
            runtime.block_on(run::run(config, || ready.send(()).unwrap(), async { drop(stopped.await) }))
        });
        is_ready.await.unwrap();
        Self(stop, running)
    }

    async fn stop(self) {
        drop(self.0);
        self.1.await.unwrap().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs PostgreSQL"]
async fn gateways_on_postgresql_upgrade_in_turn() {
    let server = postgres::Server::start();
    let (mut queue, first) = QueueGateway::on_postgresql(&server).await;
    let (config, address) = (Arc::clone(&queue.gateway.config), server.address("postgres"));
    let gateways = [RunningGateway::start(&config).await, RunningGateway::start(&config).await];
    let (count, mut count_changes) = tokio::sync::watch::channel(0);
    let sending = async {
        while !count.is_closed() {
            let to = format!("{}@example.net", *count.borrow());
            send(&queue.gateway, "anna@example.org", &to, "Notice").await;
            count.send_modify(|count| *count += 1);
            // A sender without a limit would outrun the gateways.
            while queue.query_i64("SELECT COUNT(*) FROM mails WHERE stage = 'sealed'").await > 8 {
                tokio::time::sleep(std::time::Duration::from_millis(50)).await;
            }
        }
    };
    let upgrading = async {
        let mut more_mails = async move || {
            let target = *count_changes.borrow() + 12;
            count_changes.wait_for(|count| *count >= target).await.unwrap();
        };
        more_mails().await;
        let refusal = apply_next(&address, NEXT_MIGRATION, CURRENT + 1).await.unwrap_err();
        assert!(refusal.to_string().contains("Stop all gateways"), "{refusal:#}");
        // Mails are still sent while the migration waits for a backup.
        let mut backup = queue.gateway.store.database().pool().begin().await.unwrap();
        backup
            .execute("SET LOCAL idle_in_transaction_session_timeout = 0; SELECT 1 FROM mails")
            .await
            .unwrap();
        let release = async {
            more_mails().await;
            backup.rollback().await.unwrap();
        };
        tokio::join!(apply_next(&address, NEXT_MIGRATION, CURRENT), release).0.unwrap();
        let mut restarted = Vec::new();
        for gateway in gateways {
            more_mails().await;
            gateway.stop().await;
            restarted.push(RunningGateway::start(&config).await);
        }
        more_mails().await;
        restarted
    };
    let ((), gateways) = tokio::join!(Box::pin(sending), Box::pin(upgrading));
    for gateway in gateways {
        gateway.stop().await;
    }
    queue.run_due().await;

    let sent = *count.borrow() + 1;
    let received: Vec<_> = std::iter::from_fn(|| queue.inbox.try_recv().ok()).map(|mail| mail.to).collect();
    let invited: Vec<_> = received.iter().filter(|to| to.contains("example.net")).collect();
    assert_eq!(
        [invited.len(), BTreeSet::from_iter(&invited).len(), received.len() - invited.len()],
        [sent; 3]
    );
    assert_eq!(queue.query_i64("SELECT COUNT(*) FROM mails WHERE stage = 'sent'").await, sent as i64);
    assert_eq!(queue.query_i64("SELECT due + tries FROM tasks WHERE name = 'print:1'").await, 0);
    assert!(queue.accept(&first).await.contains("The lease ends."));
    queue.advance_minutes(1).await;
    assert_eq!(queue.reload(&first).await.stage, Stage::Accepted);
    assert_eq!(queue.gateway.store.outage_records().await.unwrap(), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_newer_schema_loses_nothing_to_maintenance() {
    let (mut queue, mail) = QueueGateway::with_sent_mail("", "").await;
    queue.accept(&mail).await;
    queue.advance_minutes(1).await;
    let (config, directory) = (Config::clone(&queue.gateway.config), tempfile::tempdir().unwrap());
    let (saved, provider) = (directory.path().join("before"), Provider::new());
    backup::save(&config, &saved).await.unwrap();
    let empty = provider.config("");
    for config in [&config, &empty] {
        apply_next(&config.database(), NEXT_MIGRATION, CURRENT).await.unwrap();
    }
    let gateway = Gateway::open(config.clone()).await.unwrap();
    for refusal in [
        backup::save(&config, &directory.path().join("after")).await.unwrap_err(),
        backup::restore(&empty, &saved).await.unwrap_err(),
        gateway.store.erase(&mail.sender).await.unwrap_err(),
        gateway.store.close_account("example.org").await.unwrap_err(),
        cleanup::remove_old(&gateway, days_later(9000)).await.unwrap_err(),
    ] {
        assert!(refusal.is::<NewerSchema>(), "{refusal:#}");
    }
    assert!(gateway.store.files().exists(&mail.sealed_file()).await.unwrap());
    queue.sql("UPDATE schema_compatibility SET oldest = version").await;
    assert!(Gateway::open(config).await.err().unwrap().to_string().contains("upgrade this program"));
}
