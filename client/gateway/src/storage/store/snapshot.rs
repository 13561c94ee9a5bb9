//! Copies all tables from one database into another, of either kind, for backup and restore.

use std::path::Path;

use anyhow::{Context as _, ensure};
use futures::TryStreamExt as _;
use sqlx::AssertSqlSafe;
use sqlx::any::AnyRow;
use sqlx::{AnyConnection, Executor as _, Row as _};

use super::database::sqlite_address;
use super::{Database, Result, journal, schema};

/// SQLite allows a statement 32,766 values, and so a table 160 columns.
pub(crate) const ROWS_PER_INSERT: usize = 200;
/// An `INSERT` ends early with the row that takes its values past this size.
const BYTES_PER_INSERT: usize = 1 << 20;

/// A gateway fills these just by running, so their rows do not prevent a restore.
const HOUSEKEEPING_TABLES: [&str; 9] = [
    "cleanups",
    "event_feed",
    "file_store",
    "gateway_domains",
    "generation",
    "heartbeats",
    "outages",
    "rate_limits",
    "retention",
];

impl Database {
    /// Writes a consistent snapshot into a new SQLite file with the same schema version. Writers are not blocked.
    pub(crate) async fn snapshot(&self, path: &Path) -> anyhow::Result<Self> {
        let snapshot = Self::connect(&sqlite_address(path), true, std::time::Duration::MAX).await?;
        schema::migrate(&snapshot, self.schema_version().await?).await?;
        copy(self, &snapshot, &snapshot).await?;
        // A migration may have begun meanwhile.
        self.expect_known_schema().await?;
        Ok(snapshot)
    }

    /// Opens a snapshot, and migrates it to the current schema.
    pub(crate) async fn open_snapshot(path: &Path) -> anyhow::Result<Self> {
        let snapshot = Self::open(&sqlite_address(path)).await?;
        snapshot.expect_known_schema().await?;
        let row = snapshot
            .fetch_with_scan_timeout(sqlx::query("PRAGMA quick_check(1)"))
            .await?
            .pop()
            .ok_or(sqlx::Error::RowNotFound)?;
        let finding: String = row.try_get(0)?;
        ensure!(finding == "ok", "the backup's database is damaged: {finding}");
        Ok(snapshot)
    }

    /// Fails if any table has a row. The journal may have some, which a restore keeps.
    pub(crate) async fn expect_empty(&self, snapshot: &Self) -> anyhow::Result<()> {
        for Table { name, .. } in tables(snapshot).await? {
            let row = self
                .fetch_optional(sqlx::query(AssertSqlSafe(format!("SELECT 1 FROM {name} LIMIT 1"))))
                .await?;
            ensure!(
                row.is_none() || HOUSEKEEPING_TABLES.contains(&name.as_str()) || name == journal::TABLE,
                "the database is not empty (table {name}): stop the gateways, and move the old data away or \
                 configure a new database"
            );
        }
        Ok(())
    }

    /// Adds all rows of a snapshot, in one transaction.
    pub(crate) async fn load(&self, snapshot: &Self) -> anyhow::Result<()> {
        // Forget the marker file that identifies the old file store, since the backup does not contain it.
        snapshot.execute(sqlx::query("DELETE FROM file_store")).await?;
        for table in HOUSEKEEPING_TABLES {
            self.execute(sqlx::query(AssertSqlSafe(format!("DELETE FROM {table}")))).await?;
        }
        copy(snapshot, self, snapshot).await
    }

    /// Checkpoints and closes a snapshot, so that its main file is complete without the write-ahead log.
    pub(crate) async fn close_snapshot(self) -> anyhow::Result<()> {
        ensure!(self.checkpoint().await?, "another process is reading the backup's database");
        self.close().await;
        Ok(())
    }
}

struct Table {
    name: String,
    /// Names and SQLite's types.
    columns: Vec<(String, String)>,
}

impl Table {
    fn column_names(&self) -> String {
        self.columns.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(", ")
    }
}

/// The tables as an SQLite database declares them, so that no list here can fall behind the migrations.
async fn tables(sqlite: &Database) -> Result<Vec<Table>> {
    let names =
        "SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT LIKE 'schema_%' ORDER BY name";
    let mut tables = Vec::new();
    for row in sqlite.fetch_all(sqlx::query(names)).await? {
        let name: String = row.try_get("name")?;
        let columns =
            sqlite.fetch_all(sqlx::query("SELECT name, type FROM pragma_table_info($1)").bind(&name)).await?;
        let columns = columns.iter().map(|row| Ok((row.try_get("name")?, row.try_get("type")?)));
        tables.push(Table { columns: columns.collect::<Result<_>>()?, name });
    }
    Ok(tables)
}

pub(crate) async fn copy(from: &Database, to: &Database, schema_source: &Database) -> anyhow::Result<()> {
    let tables = tables(schema_source).await?;
    let mut read_transaction = from.pool().begin().await?;
    if !from.is_sqlite() {
        read_transaction.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ, READ ONLY").await?;
        read_transaction.execute(super::postgres_sessions::LIFT_TIMEOUTS_SQL).await?;
    }
    let mut write_transaction = to.begin().await?;
    for table in &tables {
        // Version 0.1.0-2 has no tables for parts that never ran.
        if schema::has_table(&mut read_transaction, from.is_sqlite(), &table.name).await? {
            copy_table(table, &mut read_transaction, &mut write_transaction)
                .await
                .with_context(|| format!("cannot copy table {}", table.name))?;
        }
    }
    read_transaction.rollback().await?;
    Ok(write_transaction.commit().await?)
}

async fn copy_table(table: &Table, from: &mut AnyConnection, to: &mut AnyConnection) -> Result<()> {
    let select = format!("SELECT {} FROM {}", table.column_names(), table.name);
    let mut rows = sqlx::query(AssertSqlSafe(select.as_str())).fetch(from);
    let (mut values, mut bytes) = (Vec::new(), 0);
    while let Some(row) = rows.try_next().await? {
        for (index, (_, kind)) in table.columns.iter().enumerate() {
            let value = Value::read(&row, index, kind)?;
            bytes += value.size();
            values.push(value);
        }
        if values.len() >= ROWS_PER_INSERT * table.columns.len() || bytes >= BYTES_PER_INSERT {
            insert(table, std::mem::take(&mut values), to).await?;
            bytes = 0;
        }
    }
    if values.is_empty() { Ok(()) } else { insert(table, values, to).await }
}

/// Inserts whole rows with one statement.
async fn insert(table: &Table, values: Vec<Value>, to: &mut AnyConnection) -> Result<()> {
    // SQLite searches all numbered placeholders for each one that is bound.
    let is_sqlite = to.backend_name() == "SQLite";
    let placeholders: Vec<_> = (1..=values.len())
        .map(|number| if is_sqlite { "?".to_owned() } else { format!("${number}") })
        .collect();
    let rows: Vec<_> = placeholders.chunks(table.columns.len()).map(|row| row.join(", ")).collect();
    let on_conflict = if table.name == journal::TABLE { " ON CONFLICT DO NOTHING" } else { "" };
    let statement = format!(
        "INSERT INTO {} ({}) VALUES ({}){on_conflict}",
        table.name,
        table.column_names(),
        rows.join("), (")
    );
    let query =
        values.into_iter().fold(sqlx::query(AssertSqlSafe(statement.as_str())), |query, value| match value {
            Value::Number(number) => query.bind(number),
            Value::Bytes(bytes) => query.bind(bytes),
            Value::Text(text) => query.bind(text),
        });
    query.execute(to).await.map(drop)
}

/// PostgreSQL needs the type of a NULL too.
enum Value {
    Number(Option<i64>),
    Bytes(Option<Vec<u8>>),
    Text(Option<String>),
}

impl Value {
    fn read(row: &AnyRow, index: usize, kind: &str) -> Result<Self> {
        Ok(match kind {
            "BIGINT" => Self::Number(row.try_get(index)?),
            "BLOB" => Self::Bytes(row.try_get(index)?),
            _ => Self::Text(row.try_get(index)?),
        })
    }

    fn size(&self) -> usize {
        match self {
            Self::Number(_) => size_of::<i64>(),
            Self::Bytes(bytes) => bytes.as_ref().map_or(0, Vec::len),
            Self::Text(text) => text.as_ref().map_or(0, String::len),
        }
    }
}
