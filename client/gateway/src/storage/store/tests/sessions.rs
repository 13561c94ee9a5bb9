//! Tests of the limits on a gateway's PostgreSQL sessions.

use std::time::Duration;

use futures::future::join_all;
use sqlx::{Executor as _, Row as _};

use crate::storage::store::{Database, read_count};
use crate::testing::postgres;

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn postgresql_frees_a_lost_gateways_locks() {
    let server = postgres::Server::start();
    let other = Database::open(&server.address("postgres")).await.unwrap();
    let lost = Database::connect(&server.address("postgres"), true, Duration::from_secs(2)).await.unwrap();
    let mut connection = lost.pool().acquire().await.unwrap();
    connection.execute("BEGIN; LOCK tasks").await.unwrap();
    other.ping().await.unwrap();

    let mut migration = lost.begin().await.unwrap();
    let limits =
        "SELECT current_setting('lock_timeout') || current_setting('idle_in_transaction_session_timeout')";
    assert_eq!(migration.fetch_one(limits).await.unwrap().get::<String, _>(0), "00");
    assert_eq!(other.pool().fetch_one(limits).await.unwrap().get::<String, _>(0), "14s10s");
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn a_missing_replica_multiplies_no_postgresql_sessions() {
    let server = postgres::Server::start();
    let admin = Database::open(&server.address("postgres")).await.unwrap();
    let replica = async |name: &str| {
        admin
            .pool()
            .execute(sqlx::AssertSqlSafe(format!("ALTER SYSTEM SET synchronous_standby_names = '{name}'")))
            .await
            .unwrap();
        admin.pool().execute("SELECT pg_reload_conf()").await.unwrap();
    };
    let waiting = async || {
        let count = "SELECT COUNT(*) AS number FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
        read_count(&admin.fetch_all(sqlx::query(count)).await.unwrap()).unwrap()
    };
    let gateway = Database::connect(&server.address("postgres"), true, Duration::from_secs(1)).await.unwrap();
    let write = || gateway.execute(sqlx::query("INSERT INTO directories VALUES (gen_random_uuid(), 0)"));
    let visible = async || admin.fetch_all(sqlx::query("SELECT 1 FROM directories")).await.unwrap().len();
    replica("away").await;
    while waiting().await < 16 {
        join_all((0..5).map(|_| write())).await;
    }
    let before = visible().await;
    for _ in 0..3 {
        assert!(join_all((0..5).map(|_| write())).await.iter().all(Result::is_err));
    }
    assert_eq!((waiting().await, visible().await), (16, before));
    replica("").await;
    while write().await.is_err() {}
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn sessions_choose_their_isolation_level() {
    let server = postgres::Server::start();
    let admin = Database::open(&server.address("postgres")).await.unwrap();
    let statement = "ALTER ROLE gateway SET default_transaction_isolation = serializable";
    admin.pool().execute(statement).await.unwrap();
    let gateway = Database::open(&server.address("postgres")).await.unwrap();
    let level = gateway.pool().fetch_one("SHOW transaction_isolation").await.unwrap();
    assert_eq!(level.get::<String, _>(0), "read committed");
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn a_transaction_completes_after_its_caller_is_dropped() {
    let server = postgres::Server::start();
    let database = Database::open(&server.address("postgres")).await.unwrap();
    let (begun, has_begun) = tokio::sync::oneshot::channel();
    let change = database.transact(|_| Box::pin(async move { Ok(begun.send(())) }));
    assert!(futures::FutureExt::now_or_never(change).is_none());
    has_begun.await.expect("the transaction runs although its caller is gone");
}
