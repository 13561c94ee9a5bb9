//! Connections to SQLite or PostgreSQL. Every statement goes through here, so that none can wait forever.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, bail};
use fairpost::Timestamp;
use futures::future::BoxFuture;
use sqlx::AssertSqlSafe;
use sqlx::any::{AnyArguments, AnyConnectOptions, AnyPoolOptions, AnyRow, install_default_drivers};
use sqlx::{Any, AnyConnection, AnyPool, Executor as _, Transaction};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::group_commit::{BEGIN_IMMEDIATE, GroupCommit};
use super::postgres_sessions::{LIFT_TIMEOUTS_SQL, MAX_CONNECTIONS, Sessions};
use super::postgres_url::PostgresUrl;
use super::{Error, Result, schema};

/// How long PostgreSQL may take for an answer. After a fail-over the old connections often neither answer nor close.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(15);
/// The same for statements that read a whole table.
const SCAN_TIMEOUT: Duration = Duration::from_secs(900);
/// PostgreSQL's SQLSTATE for a write on a standby, which is what a former primary becomes.
const READ_ONLY_TRANSACTION: &str = "25006";

/// A gateway on a new, empty database would confirm mails that the restore of the real one then discards.
pub(crate) const MISSING_DATABASE: &str = "there is no database. If it was lost, run `fairpost-gateway restore`, and \
    if it is elsewhere, mount it or correct `data` and `database`. A new gateway gets one from `fairpost-gateway init` \
    or `fairpost-gateway migrate`";

pub(super) type Query<'q> = sqlx::query::Query<'q, Any, AnyArguments>;

/// The gateway's database, without the key to its secrets. A clone is cheap.
#[derive(Clone)]
pub struct Database(Arc<Connections>);

struct Connections {
    pool: Mutex<(Arc<AnyPool>, Sessions)>,
    /// SQLite's only writer: queueing here is quicker than sleeping on the file lock.
    sqlite: Option<(AnyPool, GroupCommit)>,
    timeout: Duration,
    /// How far the clusters have found the database's clock to be ahead.
    clock_error_millis: AtomicI64,
}

impl Database {
    /// Opens the database, and creates or migrates its schema if that is needed.
    ///
    /// # Errors
    ///
    /// When it can't be reached or written, or has a newer schema that this program may not use.
    pub async fn open(address: &str) -> anyhow::Result<Self> {
        let migrating = Self::connect(address, true, STATEMENT_TIMEOUT).await?;
        let result = schema::migrate(&migrating, schema::CURRENT).await;
        // An SQLite connection caches the schema, and sqlx describes a row by the columns that a table had before.
        migrating.close().await;
        result?;
        Self::connect(address, true, STATEMENT_TIMEOUT).await
    }

    /// Like [`Self::open`], but it creates nothing.
    ///
    /// # Errors
    ///
    /// Also when there is no database.
    pub async fn open_existing(address: &str) -> anyhow::Result<Self> {
        Self::inspect_existing(address).await?.close().await;
        Self::open(address).await
    }

    /// Opens the database for a dry run, whose transactions are rolled back.
    pub(super) async fn open_for_dry_run(address: &str) -> anyhow::Result<Self> {
        let database = Self::inspect_existing(address).await?;
        let result = database.expect_migrated().await;
        database.close().await;
        result?;
        Self::connect(address, true, STATEMENT_TIMEOUT).await
    }

    /// Opens an existing database for writing, with the schema that it has.
    pub(crate) async fn open_unmigrated(address: &str) -> anyhow::Result<Self> {
        Self::connect(address, true, STATEMENT_TIMEOUT).await
    }

    /// Opens the database read-only, with the schema that it has; `None` if there is none.
    ///
    /// # Errors
    ///
    /// When it can't be reached, or has a newer schema that this program may not use.
    pub async fn inspect(address: &str) -> anyhow::Result<Option<Self>> {
        if let Some(path) = sqlite_path(address)
            && !path.try_exists().with_context(|| path.display().to_string())?
        {
            return Ok(None);
        }
        let database = Self::connect(address, false, STATEMENT_TIMEOUT).await?;
        Ok((database.schema_version().await? > 0).then_some(database))
    }

    /// Like [`Self::inspect`], for a caller to which a missing database must not look like an empty one.
    ///
    /// # Errors
    ///
    /// Also when there is no database.
    pub async fn inspect_existing(address: &str) -> anyhow::Result<Self> {
        Self::inspect(address).await?.context(MISSING_DATABASE)
    }

    pub(super) async fn connect(address: &str, is_writable: bool, timeout: Duration) -> anyhow::Result<Self> {
        install_default_drivers();
        let path = sqlite_path(address);
        if let Some(directory) = path.as_deref().and_then(Path::parent) {
            // The directory is private, since its data reveals who writes to whom.
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(directory)
                .with_context(|| directory.display().to_string())?;
        }
        let is_sqlite = path.is_some();
        let setup = if is_writable {
            // Without secure_delete, what was erased stays readable in free pages.
            "PRAGMA busy_timeout = 30000; PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; \
             PRAGMA secure_delete = ON"
        } else {
            "PRAGMA busy_timeout = 30000; PRAGMA query_only = ON"
        };
        let sessions = Sessions { gateway_id: rand::random::<u32>() >> 1, generation: 0, timeout };
        // The pool repeats a failed set-up until it times out, and then reports only the timeout.
        let (damage_sender, mut damage_receiver) = mpsc::channel(1);
        let options = if is_sqlite {
            AnyPoolOptions::new().test_before_acquire(false).after_connect(move |connection, _| {
                let damage_sender = damage_sender.clone();
                Box::pin(async move {
                    let result = connection.execute(setup).await.map(drop);
                    if let Some(message) = result.as_ref().err().and_then(sqlite_damage) {
                        let _ = damage_sender.try_send(message);
                    }
                    result
                })
            })
        } else {
            sessions.pool_options()
        };
        // The address of a PostgreSQL server holds a password.
        let name = if is_sqlite { address } else { "the PostgreSQL database" };
        let postgres_url = PostgresUrl::parse(address);
        let address = postgres_url.as_ref().map_or(address, PostgresUrl::as_str);
        let mut connect = async |count| {
            let pool = tokio::select! {
                pool = options.clone().max_connections(count).connect(address) => pool,
                Some(reason) = damage_receiver.recv() => {
                    bail!("the database is damaged ({reason}): set it aside, and restore an intact backup")
                }
            };
            pool.map_err(|error| match postgres_url.as_ref().and_then(|url| url.tls_problem(&error)) {
                Some(problem) => anyhow::Error::msg(problem),
                None => anyhow::Error::new(error).context(format!("{name} can't be opened")),
            })
        };
        let pool = Mutex::new((Arc::new(connect(MAX_CONNECTIONS).await?), sessions));
        let writer = if is_sqlite { Some(connect(1).await?) } else { None };
        let sqlite = writer.map(|writer| (writer.clone(), GroupCommit::new(writer)));
        Ok(Self(Arc::new(Connections { pool, sqlite, timeout, clock_error_millis: AtomicI64::new(0) })))
    }

    /// Checks that the database responds.
    ///
    /// # Errors
    ///
    /// When it does not.
    pub(crate) async fn ping(&self) -> Result<()> {
        self.fetch_optional(sqlx::query("SELECT 1 FROM tasks LIMIT 1")).await.map(drop)
    }

    /// The time on which all gateways of this database agree.
    pub(crate) async fn now(&self) -> Result<Timestamp> {
        if self.is_sqlite() {
            return Ok(fairpost::now());
        }
        let pool = self.pool();
        self.with_timeout(
            &pool,
            self.0.timeout,
            Box::pin(async { database_now(&mut *pool.acquire().await?).await }),
        )
        .await
    }

    /// The earlier of the database's time and the local time, so that one fast clock can't bring a deletion forward.
    pub(crate) async fn earliest_now(&self) -> Result<Timestamp> {
        Ok(self.now().await?.min(fairpost::now()))
    }

    /// Sets how many milliseconds the database's clock is ahead, which outages that still last then discount.
    pub(crate) fn set_clock_error(&self, millis: i64) {
        self.0.clock_error_millis.store(millis, Ordering::Relaxed);
    }

    pub(super) fn clock_error(&self) -> i64 {
        self.0.clock_error_millis.load(Ordering::Relaxed)
    }

    /// Fails if PostgreSQL is a standby, or the user may not write. It changes nothing.
    pub(crate) async fn expect_primary(&self) -> Result<()> {
        if !self.is_sqlite() {
            self.execute(sqlx::query("UPDATE tasks SET due = due WHERE 1 = 0")).await?;
        }
        Ok(())
    }

    /// Whether opening failed because the database is down, full or read-only, and not because of a wrong setting.
    pub(crate) fn is_outage(error: &anyhow::Error) -> bool {
        match error.downcast_ref() {
            // A rejected TLS certificate is invalid data.
            Some(Error::Io(error)) => error.kind() != std::io::ErrorKind::InvalidData,
            Some(Error::PoolTimedOut) => true,
            _ if schema::is_lock_timeout(error) => true,
            Some(Error::Database(error)) => error.code().is_some_and(|code| match code.len() {
                5 => code == READ_ONLY_TRANSACTION || code.starts_with("53") || code.starts_with("57"),
                // SQLITE_BUSY, SQLITE_IOERR and SQLITE_FULL, with their extended codes.
                _ => code.parse::<u32>().is_ok_and(|code| matches!(code & 0xff, 5 | 10 | 13)),
            }),
            _ => false,
        }
    }

    /// Moves SQLite's write-ahead log into the database file and empties it. Returns whether that was complete: a
    /// reader in another process can prevent it.
    ///
    /// # Errors
    ///
    /// When the file can't be written.
    pub(crate) async fn checkpoint(&self) -> Result<bool> {
        let Some((writer, _)) = &self.0.sqlite else { return Ok(true) };
        let row = sqlx::query("PRAGMA wal_checkpoint(TRUNCATE)").fetch_one(writer).await?;
        Ok(sqlx::Row::try_get::<i64, _>(&row, 0)? == 0)
    }

    /// Rewrites SQLite's file, so that nothing that an earlier version deleted is left in it.
    pub(super) async fn vacuum(&self) -> Result<()> {
        if let Some((writer, _)) = &self.0.sqlite {
            writer.execute("VACUUM").await?;
        }
        self.checkpoint().await.map(drop)
    }

    pub(crate) async fn close(&self) {
        self.pool().close().await;
        if let Some((writer, _)) = &self.0.sqlite {
            writer.close().await;
        }
    }

    pub(crate) fn is_sqlite(&self) -> bool {
        self.0.sqlite.is_some()
    }

    pub(crate) fn pool(&self) -> Arc<AnyPool> {
        Arc::clone(&self.0.pool.lock().unwrap_or_else(PoisonError::into_inner).0)
    }

    pub(super) async fn fetch_all(&self, query: Query<'_>) -> Result<Vec<AnyRow>> {
        let pool = self.pool();
        self.with_timeout(&pool, self.0.timeout, query.fetch_all(&*pool)).await
    }

    pub(super) async fn fetch_optional(&self, query: Query<'_>) -> Result<Option<AnyRow>> {
        let pool = self.pool();
        self.with_timeout(&pool, self.0.timeout, query.fetch_optional(&*pool)).await
    }

    /// Runs a statement that may read a whole table.
    pub(super) async fn fetch_with_scan_timeout(&self, query: Query<'_>) -> Result<Vec<AnyRow>> {
        let pool = self.pool();
        self.with_timeout(&pool, SCAN_TIMEOUT, query.fetch_all(&*pool)).await
    }

    /// Runs a statement that writes, and returns the number of rows that it changed.
    pub(super) async fn execute(&self, query: Query<'_>) -> Result<u64> {
        let pool = self.pool();
        let writer = self.0.sqlite.as_ref().map_or(&*pool, |(writer, _)| writer);
        Ok(self.with_timeout(&pool, self.0.timeout, query.execute(writer)).await?.rows_affected())
    }

    /// Like `execute`, for a statement with `RETURNING`.
    pub(super) async fn execute_returning(&self, query: Query<'_>) -> Result<Vec<AnyRow>> {
        match &self.0.sqlite {
            Some((writer, _)) => query.fetch_all(writer).await,
            None => self.fetch_all(query).await,
        }
    }

    /// Like `commit_statement`, for a statement that returns at most one row.
    pub(super) async fn commit_returning(&self, query: Query<'static>) -> Result<Option<AnyRow>> {
        // `fetch_optional` would return before PostgreSQL has committed.
        let mut rows = if self.is_sqlite() {
            self.transact(|connection| Box::pin(query.fetch_all(connection))).await?
        } else {
            Box::pin(self.fetch_all(query)).await?
        };
        Ok(rows.pop())
    }

    /// Like `transact` for a single statement, for which PostgreSQL needs no `BEGIN` and `COMMIT`.
    pub(super) async fn commit_statement(&self, query: Query<'static>) -> Result<()> {
        if !self.is_sqlite() {
            return Box::pin(self.execute(query)).await.map(drop);
        }
        self.transact(|connection| Box::pin(async move { query.execute(connection).await.map(drop) })).await
    }

    /// Runs `change` in a transaction, and returns once it is synced. Concurrent changes share one sync. It is made
    /// even if the caller stops waiting.
    pub(super) async fn transact<T: Send + 'static>(
        &self,
        change: impl for<'c> FnOnce(&'c mut AnyConnection) -> BoxFuture<'c, Result<T>> + Send + 'static,
    ) -> Result<T> {
        if let Some((_, commits)) = &self.0.sqlite {
            return commits.submit(change).await;
        }
        let (database, pool) = (self.clone(), self.pool());
        // Spawned, so that it is never cancelled during BEGIN: sqlx would reuse the connection within the transaction.
        let task = tokio::spawn(async move {
            let work = async {
                let mut transaction = pool.begin().await?;
                let output = change(&mut transaction).await?;
                transaction.commit().await?;
                Ok(output)
            };
            database.with_timeout(&pool, database.0.timeout, Box::pin(work)).await
        });
        task.await.map_err(|_| Error::WorkerCrashed)?
    }

    /// Begins a transaction without a time limit, for migrations and restores.
    pub(super) async fn begin(&self) -> Result<Transaction<'static, Any>> {
        match &self.0.sqlite {
            Some((writer, _)) => writer.begin_with(BEGIN_IMMEDIATE).await,
            None => {
                let mut transaction = self.pool().begin().await?;
                transaction.execute(LIFT_TIMEOUTS_SQL).await?;
                Ok(transaction)
            }
        }
    }

    /// Waits for PostgreSQL until `limit`. If it is silent or has become a standby, the whole pool is replaced: its
    /// other connections lead to the same server.
    async fn with_timeout<T>(
        &self,
        pool: &Arc<AnyPool>,
        limit: Duration,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        if self.is_sqlite() {
            return work.await;
        }
        let result = timeout(limit, work).await;
        let is_stale = match &result {
            Err(_) | Ok(Err(Error::PoolTimedOut)) => true,
            Ok(Err(Error::Database(error))) => error.code().as_deref() == Some(READ_ONLY_TRANSACTION),
            Ok(_) => false,
        };
        if is_stale {
            let (current, sessions) = &mut *self.0.pool.lock().unwrap_or_else(PoisonError::into_inner);
            if Arc::ptr_eq(current, pool) {
                tracing::warn!("PostgreSQL is unresponsive or read-only: reconnecting");
                let address = AnyConnectOptions::clone(&pool.connect_options());
                sessions.generation += 1;
                let old =
                    std::mem::replace(current, Arc::new(sessions.pool_options().connect_lazy_with(address)));
                tokio::spawn(timeout(STATEMENT_TIMEOUT, async move { old.close().await }));
            }
        }
        result.unwrap_or_else(|_| {
            let message = format!("PostgreSQL did not answer within {} s", limit.as_secs());
            Err(Error::Io(std::io::Error::new(std::io::ErrorKind::TimedOut, message)))
        })
    }
}

/// PostgreSQL's time, in SQL.
pub(super) const POSTGRES_NOW: &str = "CAST(EXTRACT(EPOCH FROM statement_timestamp()) * 1000 AS BIGINT)";

/// [`Database::now`] within a transaction.
pub(super) async fn database_now(connection: &mut AnyConnection) -> Result<Timestamp> {
    if connection.backend_name() == "SQLite" {
        return Ok(fairpost::now());
    }
    let row = sqlx::query(AssertSqlSafe(format!("SELECT {POSTGRES_NOW}"))).fetch_one(connection).await?;
    sqlx::Row::try_get(&row, 0).map(super::time)
}

/// The URL of the SQLite database in this file, which is created if it is missing.
pub(crate) fn sqlite_address(path: &Path) -> String {
    let path = path.display().to_string().replace('%', "%25").replace('?', "%3F").replace('#', "%23");
    format!("sqlite://{path}?mode=rwc")
}

/// SQLite's message, if the error is `SQLITE_CORRUPT` or `SQLITE_NOTADB`.
fn sqlite_damage(error: &Error) -> Option<String> {
    let error = error.as_database_error()?;
    matches!(error.code()?.parse::<u32>().ok()? & 0xff, 11 | 26).then(|| error.message().to_owned())
}

fn sqlite_path(address: &str) -> Option<PathBuf> {
    let path = address.strip_prefix("sqlite:")?.trim_start_matches("//").split('?').next()?;
    Some(path.replace("%23", "#").replace("%3F", "?").replace("%25", "%").into())
}
