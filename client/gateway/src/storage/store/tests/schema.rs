//! Tests of schema versions, and of how the store handles a locked, unresponsive or standby database.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use sqlx::{Executor as _, Row as _};

use crate::storage::store::{Database, schema};
use crate::testing::{Provider, postgres};

/// The statements of `sql`, without comments and with one space between tokens.
fn normalized_statements(sql: &str) -> BTreeSet<String> {
    let lines: Vec<_> = sql.lines().map(|line| line.split("--").next().unwrap()).collect();
    let code = lines.join(" ").replace('"', "").replace('(', " ( ").replace(')', " ) ").replace(',', " , ");
    let statements =
        code.split(';').map(|statement| statement.split_whitespace().collect::<Vec<_>>().join(" "));
    statements.filter(|statement| !statement.is_empty()).collect()
}

#[tokio::test]
async fn schema_sql_matches_a_migrated_database() {
    let provider = Provider::new();
    let database = Database::open(&provider.config("").database()).await.unwrap();
    let query = sqlx::query("SELECT sql FROM sqlite_master WHERE sql IS NOT NULL");
    let rows = database.fetch_all(query).await.unwrap();
    let migrated: BTreeSet<_> = rows.iter().flat_map(|row| normalized_statements(row.get("sql"))).collect();
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/src/storage/store/schema.sql");
    let documented = normalized_statements(&std::fs::read_to_string(path).unwrap());

    let missing: Vec<_> = migrated.difference(&documented).collect();
    let outdated: Vec<_> = documented.difference(&migrated).collect();
    assert!(migrated == documented, "schema.sql should have {missing:#?} in place of {outdated:#?}");
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn a_newer_schema_is_refused_by_name() {
    let (provider, server) = (Provider::new(), postgres::Server::start());
    for address in [provider.config("").database(), server.database("newer").await] {
        let database = Database::open(&address).await.unwrap();
        database.execute(sqlx::query("INSERT INTO schema_versions VALUES (99, '7.0.0')")).await.unwrap();
        for error in [Database::open(&address).await.err(), Database::inspect(&address).await.err()] {
            let error = error.unwrap().to_string();
            assert!(error.contains("schema 99, from fairpost-gateway 7.0.0"), "{error}");
        }
    }
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn inspecting_creates_nothing() {
    let (provider, server) = (Provider::new(), postgres::Server::start());
    let config = provider.config("");
    for address in [config.database(), server.database("empty").await] {
        for _ in 0..2 {
            assert!(Database::inspect(&address).await.unwrap().is_none());
        }
    }
    assert!(!config.data.exists());
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn a_current_schema_waits_for_no_vacuum() {
    let server = postgres::Server::start();
    let address = server.database("locked").await;
    let mut vacuum = Database::open(&address).await.unwrap().begin().await.unwrap();
    vacuum.execute("ALTER DATABASE locked SET lock_timeout = '1ms'; COMMIT; BEGIN").await.unwrap();
    vacuum.execute("LOCK mails, deliveries, tasks, customers IN SHARE UPDATE EXCLUSIVE MODE").await.unwrap();

    assert_eq!(Database::open(&address).await.unwrap().schema_version().await.unwrap(), schema::CURRENT);
    assert_eq!(Database::inspect(&address).await.unwrap().unwrap().unencrypted_mails().await.unwrap(), 0);
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn silent_connections_are_replaced() {
    let server = postgres::Server::start();
    let address = server.database("silent").await;
    Database::open(&address).await.unwrap();
    let database = Database::connect(&address, true, Duration::from_secs(2)).await.unwrap();
    // As at a fail-over: every connection has a query in flight that is never answered.
    let hanging = (0..16).map(|_| database.fetch_all(sqlx::query("SELECT 1 FROM pg_sleep(3600)")));
    for result in join_all(hanging).await {
        assert!(result.err().unwrap().to_string().contains("did not answer within 2 s"));
    }
    // A busy machine may need more than one try. The old pool would never answer.
    for _ in 0..30 {
        if database.ping().await.is_ok() {
            return;
        }
    }
    panic!("the database is not reached again");
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn connections_to_a_standby_are_replaced() {
    let server = postgres::Server::start();
    let database = Database::open(&server.database("standby").await).await.unwrap();
    let pool = database.pool();
    let mut connections = join_all((0..16).map(|_| pool.acquire())).await;
    for connection in &mut connections {
        connection.as_mut().unwrap().execute("SET default_transaction_read_only = on").await.unwrap();
    }
    drop(connections);
    assert!(database.remove_api_key("key").await.is_err());
    assert!(!database.remove_api_key("key").await.unwrap());
}

#[test]
fn running_gateways_name_their_columns() {
    // Commands that read older schemas, and subqueries that name theirs.
    let allowed = [("columns.rs", 1), ("outages.rs", 2), ("statistics.rs", 1), ("undecidable.rs", 1)];
    let store = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("src/storage/store");
    for path in crate::testing::files_containing(&store, "*")
        .iter()
        .filter(|path| !path.starts_with(store.join("tests")))
    {
        let source = std::fs::read_to_string(path).unwrap();
        let stars: usize =
            ["SELECT *", "RETURNING *", ".* FROM"].iter().map(|star| source.matches(star).count()).sum();
        assert_eq!(
            stars,
            allowed.iter().find(|(name, _)| path.ends_with(name)).map_or(0, |found| found.1),
            "{path:?}"
        );
    }
}
