//! Keeps a gateway that was left running from writing to a schema that it may not use (`tests::own_tables`).
//!
//! A gateway checks the schema only when it starts. So a migration that excludes older gateways refuses while one is
//! connected. With PostgreSQL, a paused gateway can connect again later, and therefore triggers reject its writes.

use anyhow::{Context as _, bail};
use sqlx::{AnyConnection, AssertSqlSafe, Executor as _, Row as _};

use super::Database;
use super::schema::CURRENT;

/// The PostgreSQL setting in which a gateway's session declares its program's schema.
pub(super) const SCHEMA_SETTING: &str = "fairpost.schema";
const STOP_ADVICE: &str = "Stop all gateways first: see docs/operating/upgrade.md";

/// Locks an SQLite database for `database`'s writer until that is closed. Any other open connection prevents this,
/// even an idle one, so `database` loses its readers.
pub(super) async fn lock_sqlite(database: &Database) -> anyhow::Result<()> {
    database.pool().close().await;
    let lock = "PRAGMA busy_timeout = 3000; PRAGMA locking_mode = EXCLUSIVE; BEGIN IMMEDIATE; COMMIT";
    database.execute(sqlx::query(lock)).await.map(drop).with_context(|| {
        format!("the database was not migrated, because another program has it open. {STOP_ADVICE}")
    })
}

/// Fails if a gateway of another schema is connected to PostgreSQL. Its sessions hold a gateway's advisory lock without
/// the lock of this program's schema. A release without such locks is identified by its last statements.
pub(super) async fn expect_no_gateway(
    connection: &mut AnyConnection,
    stored_version: usize,
) -> anyhow::Result<()> {
    let lock_holders = "SELECT pid FROM pg_locks WHERE locktype = 'advisory'";
    let query = AssertSqlSafe(format!(
        "SELECT COALESCE(host(client_addr), 'the local socket') FROM pg_stat_activity \
         WHERE datname = current_database() AND usename = current_user AND pid <> pg_backend_pid() \
         AND state_change > clock_timestamp() - interval '1 minute' \
         AND (query ~ ' (tasks|heartbeats|mails|deliveries|timeline) .*[$]1' OR pid IN ({lock_holders} GROUP BY pid \
              HAVING bool_or(objsubid = 2) AND NOT bool_or(objsubid = 1 AND objid = {CURRENT}))) LIMIT 1"
    ));
    let Some(row) = sqlx::query(query).fetch_optional(connection).await? else { return Ok(()) };
    bail!(
        "the database was not migrated: a gateway with schema {stored_version} is still connected from {}, and can't \
         run beside this version. {STOP_ADVICE}",
        row.try_get::<&str, _>(0)?
    )
}

/// Makes every table reject the writes of gateways whose schema is older than `oldest_compatible`.
///
/// Gateways up to 0.9.0 declare no schema. They differ from `psql` and other tools, which may write, by the advisory
/// lock that each of their sessions holds: see `postgres_sessions.rs`.
pub(super) async fn reject_older_writers(
    connection: &mut AnyConnection,
    oldest_compatible: usize,
) -> sqlx::Result<()> {
    let mut statements = format!(
        "DROP FUNCTION IF EXISTS reject_older_gateway CASCADE;
         CREATE FUNCTION reject_older_gateway() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
             IF EXISTS (SELECT 1 FROM pg_locks WHERE pid = pg_backend_pid() AND locktype = 'advisory' AND objsubid = 2)
             THEN RAISE 'the database needs a gateway with schema {oldest_compatible} or newer: upgrade this one';
             END IF;
             RETURN NULL;
         END $$;"
    );
    for table in table_names() {
        statements += &format!(
            "CREATE TRIGGER reject_older_gateway BEFORE INSERT OR UPDATE OR DELETE ON {table} FOR EACH STATEMENT \
             WHEN (CAST('0' || COALESCE(current_setting('{SCHEMA_SETTING}', true), '') AS INT) < {oldest_compatible}) \
             EXECUTE FUNCTION reject_older_gateway();"
        );
    }
    connection.execute(AssertSqlSafe(statements)).await.map(drop)
}

pub(super) fn table_names() -> impl Iterator<Item = &'static str> {
    include_str!("schema.sql")
        .lines()
        .filter_map(|line| line.strip_prefix("CREATE TABLE ")?.strip_suffix(" ("))
}
