//! The schema's version, and the numbered migrations that lead to it.
//!
//! Migration `n` turns version `n - 1` into `n`. Once released it never changes: add another. All that are missing run
//! in one transaction. A database that is up to date gets no DDL, which would queue behind PostgreSQL's locks and block
//! the writers behind it.

use anyhow::{Context as _, ensure};
use sqlx::{AnyConnection, Executor as _, Row as _};

use super::Database;

/// In the SQL that SQLite and PostgreSQL share; `{bytes}` stands for the binary type.
const MIGRATIONS: [&str; 17] = [
    include_str!("migrations/1_initial.sql"),
    include_str!("migrations/2_encryption.sql"),
    include_str!("migrations/3_reports.sql"),
    include_str!("migrations/4_customers.sql"),
    include_str!("migrations/5_evidence.sql"),
    include_str!("migrations/6_options.sql"),
    include_str!("migrations/7_confirmations.sql"),
    include_str!("migrations/8_portal.sql"),
    include_str!("migrations/9_delivery.sql"),
    include_str!("migrations/10_mail_sizes.sql"),
    include_str!("migrations/11_outages.sql"),
    include_str!("migrations/12_filing.sql"),
    include_str!("migrations/13_retention.sql"),
    include_str!("migrations/14_event_feed.sql"),
    include_str!("migrations/15_queue.sql"),
    include_str!("migrations/16_letters.sql"),
    include_str!("migrations/17_mailings.sql"),
];
/// The schema version that this program uses.
pub const CURRENT: usize = MIGRATIONS.len();
/// The PostgreSQL advisory lock that serializes migrations across gateways.
const LOCK: i64 = 0x6661_6972;

impl Database {
    /// The schema's version; 0 for an empty database.
    ///
    /// # Errors
    ///
    /// When it can't be read, or is newer than [`CURRENT`].
    pub async fn schema_version(&self) -> anyhow::Result<usize> {
        let mut connection = self.pool().acquire().await?;
        match recorded(&mut connection, self.is_sqlite()).await? {
            Some(version) => Ok(version),
            None => Ok(has_table(&mut connection, self.is_sqlite(), "tasks").await?.into()),
        }
    }
}

/// Brings the schema to version `target`.
pub(super) async fn migrate(database: &Database, target: usize) -> anyhow::Result<()> {
    let is_sqlite = database.is_sqlite();
    if recorded(&mut *database.pool().acquire().await?, is_sqlite).await? == Some(target) {
        return Ok(());
    }
    let mut transaction = database.begin().await?;
    if !is_sqlite {
        transaction.execute(format!("SELECT pg_advisory_xact_lock({LOCK})").as_str()).await?;
    }
    // Another gateway may have been first.
    let found = recorded(&mut transaction, is_sqlite).await?;
    if found.is_none() {
        let create = "CREATE TABLE schema_versions (version BIGINT PRIMARY KEY, program TEXT NOT NULL)";
        transaction.execute(create).await?;
    }
    for (version, migration) in (1_i64..).zip(MIGRATIONS).take(target).skip(found.unwrap_or(0)) {
        let migration = migration.replace("{bytes}", if is_sqlite { "BLOB" } else { "BYTEA" });
        let failed = || format!("the database can't be migrated to schema {version}");
        transaction.execute(migration.as_str()).await.with_context(failed)?;
        let record = sqlx::query("INSERT INTO schema_versions (version, program) VALUES ($1, $2)");
        record.bind(version).bind(env!("CARGO_PKG_VERSION")).execute(&mut *transaction).await?;
    }
    transaction.commit().await?;
    tracing::info!(schema = target, "the database was migrated");
    Ok(())
}

/// The version on record; none if the database is empty or of 0.1.0-2.
async fn recorded(connection: &mut AnyConnection, is_sqlite: bool) -> anyhow::Result<Option<usize>> {
    if !has_table(connection, is_sqlite, "schema_versions").await? {
        return Ok(None);
    }
    let newest = "SELECT version, program FROM schema_versions ORDER BY version DESC LIMIT 1";
    let row = sqlx::query(newest)
        .fetch_one(connection)
        .await
        .context("cannot read the database's schema version")?;
    let (version, program): (i64, String) = (row.try_get("version")?, row.try_get("program")?);
    let version = usize::try_from(version)?;
    ensure!(
        version <= CURRENT,
        "the database has schema {version}, from fairpost-gateway {program}, and this is version {}, which knows \
         schemas up to {CURRENT}: upgrade this program, or restore a backup from before the upgrade",
        env!("CARGO_PKG_VERSION")
    );
    Ok(Some(version))
}

pub(super) async fn has_table(
    connection: &mut AnyConnection,
    is_sqlite: bool,
    name: &str,
) -> sqlx::Result<bool> {
    let query = if is_sqlite {
        "SELECT 1 FROM sqlite_master WHERE type = 'table' AND name = $1"
    } else {
        "SELECT 1 FROM pg_tables WHERE schemaname = ANY (current_schemas(false)) AND tablename = $1"
    };
    Ok(sqlx::query(query).bind(name).fetch_optional(connection).await?.is_some())
}
