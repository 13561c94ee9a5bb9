//! The schema's version, and the numbered migrations that lead to it.
//!
//! Migration `n` turns version `n - 1` into `n`. Once released it never changes: add another. All that are missing run
//! in one transaction. A database that is up to date gets no DDL, which would queue behind PostgreSQL's locks and block
//! the writers behind it. CONTRIBUTING.md says how to write one.
//!
//! `schema.sql` shows the result of all migrations (`tests::schema`).

use anyhow::{Context as _, ensure};
use sqlx::AssertSqlSafe;
use sqlx::{AnyConnection, Executor as _, Row as _};

use super::{Database, fence, millis};

/// In the SQL that SQLite and PostgreSQL share; `{bytes}` stands for the binary type, and `{now}` for the time.
const MIGRATIONS: [&str; 23] = [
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
    include_str!("migrations/18_doubts.sql"),
    include_str!("migrations/19_journal.sql"),
    include_str!("migrations/20_brake.sql"),
    include_str!("migrations/21_domains.sql"),
    include_str!("migrations/22_received.sql"),
    include_str!("migrations/23_own_tables.sql"),
];
/// The schema version that this program uses.
pub(crate) const CURRENT: usize = MIGRATIONS.len();
/// The current schema, and that of the oldest program that may use it.
const COMPATIBILITY: (usize, usize) = (23, 23);
const _: () = assert!(COMPATIBILITY.0 == CURRENT, "say which programs may use the new schema");
/// How often a migration asks for its locks while gateways run.
const MAX_LOCK_ATTEMPTS: u32 = 60;
/// The PostgreSQL advisory lock that serializes migrations across gateways.
const MIGRATION_LOCK_ID: i64 = 0x6661_6972;

impl Database {
    /// The schema's version; 0 for an empty database.
    ///
    /// # Errors
    ///
    /// When it can't be read, or is a newer one that this program may not use.
    pub async fn schema_version(&self) -> anyhow::Result<usize> {
        let mut connection = self.pool().acquire().await?;
        match read_version(&mut connection, self.is_sqlite()).await? {
            Some(version) => Ok(version),
            None => Ok(has_table(&mut connection, self.is_sqlite(), "tasks").await?.into()),
        }
    }

    /// Fails if the schema is newer than this program's. Call it before work that has to know all tables and files.
    ///
    /// # Errors
    ///
    /// When the schema is newer than [`CURRENT`], or can't be read.
    pub async fn expect_known_schema(&self) -> anyhow::Result<()> {
        let version = self.schema_version().await?;
        ensure!(version <= CURRENT, NewerSchema(version));
        Ok(())
    }

    /// Fails if the schema is older than this program's. Call it in a command that must not migrate it.
    ///
    /// # Errors
    ///
    /// When the schema is older than [`CURRENT`], or can't be read.
    pub(crate) async fn expect_migrated(&self) -> anyhow::Result<()> {
        let version = self.schema_version().await?;
        ensure!(
            version >= CURRENT,
            "the database has schema {version}, and this program uses {CURRENT}: this command changes nothing, so run \
             `fairpost-gateway migrate` first. That can't be undone: see docs/operating/upgrade.md"
        );
        Ok(())
    }
}

#[derive(Debug, thiserror::Error)]
#[error(
    "the database has schema {0}, and this program knows schemas up to {CURRENT}, so it could miss data: run this \
     command with the newer version of fairpost-gateway"
)]
pub(crate) struct NewerSchema(usize);

/// Brings the schema to version `target`, unless it is newer.
pub(super) async fn migrate(database: &Database, target: usize) -> anyhow::Result<()> {
    let migrations = MIGRATIONS.get(..target).ok_or(NewerSchema(target))?;
    apply(database, migrations, COMPATIBILITY.1).await
}

/// Migrates as a later version would.
#[cfg(test)]
pub(crate) async fn apply_next(
    address: &str,
    migration: &str,
    oldest_compatible: usize,
) -> anyhow::Result<()> {
    apply(&Database::open(address).await?, &[&MIGRATIONS[..], &[migration]].concat(), oldest_compatible).await
}

/// Migrates with another text for the last migration.
#[cfg(test)]
pub(super) async fn apply_instead_of_last(address: &str, migration: &str) -> anyhow::Result<()> {
    let database = Database::open_unmigrated(address).await?;
    let result =
        apply(&database, &[&MIGRATIONS[..CURRENT - 1], &[migration]].concat(), COMPATIBILITY.1).await;
    database.close().await;
    result
}

/// Runs the missing migrations. Programs from schema `oldest_compatible` on may use the result.
async fn apply(database: &Database, migrations: &[&str], oldest_compatible: usize) -> anyhow::Result<()> {
    let mut tries = 0;
    loop {
        let stored_version =
            read_version(&mut *database.pool().acquire().await?, database.is_sqlite()).await?;
        if stored_version >= Some(migrations.len()) {
            return Ok(());
        }
        let excludes_gateways = stored_version.is_some_and(|version| version < oldest_compatible);
        if database.is_sqlite() && excludes_gateways && migrations.len() >= CURRENT {
            fence::lock_sqlite(database).await?;
        }
        tries += 1;
        match Box::pin(try_applying(database, migrations, oldest_compatible)).await {
            Err(error) if is_lock_timeout(&error) => {
                let message = "the migration waits for another session, such as a backup or autovacuum";
                if tries == MAX_LOCK_ATTEMPTS {
                    return Err(error.context(format!("{message}: try again when that has ended")));
                }
                tracing::info!("{message}");
                tokio::time::sleep(std::time::Duration::from_millis(500)).await;
            }
            result => return result,
        }
    }
}

async fn try_applying(
    database: &Database,
    migrations: &[&str],
    oldest_compatible: usize,
) -> anyhow::Result<()> {
    let (is_sqlite, target) = (database.is_sqlite(), migrations.len());
    let mut transaction = database.begin().await?;
    if !is_sqlite {
        transaction
            .execute(AssertSqlSafe(format!("SELECT pg_advisory_xact_lock({MIGRATION_LOCK_ID})")))
            .await?;
    }
    let stored_version = read_version(&mut transaction, is_sqlite).await?;
    match stored_version {
        // Another gateway was first.
        Some(stored_version) if stored_version >= target => return Ok(transaction.rollback().await?),
        None => {
            let create = "CREATE TABLE schema_versions (version BIGINT PRIMARY KEY, program TEXT NOT NULL)";
            transaction.execute(create).await?;
        }
        Some(_) if is_sqlite => {}
        Some(stored_version) if stored_version < oldest_compatible => {
            fence::expect_no_gateway(&mut transaction, stored_version).await?
        }
        // Running gateways queue behind the migration's wait for a lock, so it times out before they detect a deadlock.
        Some(_) => transaction.execute("SET LOCAL lock_timeout = 200").await.map(drop)?,
    }
    for (version, migration) in (1_i64..).zip(migrations).skip(stored_version.unwrap_or(0)) {
        let migration = migration.replace("{bytes}", if is_sqlite { "BLOB" } else { "BYTEA" });
        let migration = migration.replace("{now}", &millis(fairpost::now()).to_string());
        let error_context = || format!("the database can't be migrated to schema {version}");
        transaction.execute(AssertSqlSafe(migration.as_str())).await.with_context(error_context)?;
        let record = sqlx::query("INSERT INTO schema_versions (version, program) VALUES ($1, $2)");
        record.bind(version).bind(env!("CARGO_PKG_VERSION")).execute(&mut *transaction).await?;
    }
    if target >= CURRENT {
        let record = format!(
            "INSERT INTO schema_compatibility (version, oldest) VALUES ({target}, {oldest_compatible})"
        );
        transaction.execute(AssertSqlSafe(record)).await?;
        if !is_sqlite && stored_version < Some(oldest_compatible) {
            fence::reject_older_writers(&mut transaction, oldest_compatible).await?;
        }
    }
    transaction.commit().await?;
    tracing::info!(schema = target, "the database was migrated");
    Ok(())
}

/// Whether PostgreSQL's `lock_timeout` has ended a statement.
pub(super) fn is_lock_timeout(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(sqlx::Error::Database(error)) if error.code().as_deref() == Some("55P03"))
}

/// The version on record; none if the database is empty or of 0.1.0-2.
async fn read_version(connection: &mut AnyConnection, is_sqlite: bool) -> anyhow::Result<Option<usize>> {
    if !has_table(connection, is_sqlite, "schema_versions").await? {
        return Ok(None);
    }
    let newest = "SELECT version, program FROM schema_versions ORDER BY version DESC LIMIT 1";
    let row = sqlx::query(newest)
        .fetch_one(&mut *connection)
        .await
        .context("cannot read the database's schema version")?;
    let (version, program): (i64, String) = (row.try_get("version")?, row.try_get("program")?);
    let compatibility_query =
        format!("SELECT 1 FROM schema_compatibility WHERE version = {version} AND oldest <= {CURRENT}");
    let version = usize::try_from(version)?;
    ensure!(
        version <= CURRENT
            || has_table(connection, is_sqlite, "schema_compatibility").await?
                && !connection.fetch_all(AssertSqlSafe(compatibility_query)).await?.is_empty(),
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
