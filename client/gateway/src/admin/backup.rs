//! Backup and restore of database and files, while gateways run.
//!
//! A backup is a directory: `gateway.db` (SQLite, whatever the source is), `files/`, the clusters' newest trust files,
//! and its time in `taken`. It needs no key and contains none.
//!
//! # Guarantees
//!
//! - The rows are a consistent snapshot. Files are written before the rows that refer to them, so none is missing.
//! - `gateway.db` is renamed into place last: a backup that was interrupted has none, and is not restored.
//! - A restore requires an empty database, and writes all rows in one transaction, after the files.
//! - Each is recorded in the journal first. A backup and a restore go on if that fails.

#[cfg(test)]
mod tests;

use std::fs::{self, DirBuilder, File};
use std::io::Write as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde::Serialize;

use crate::config::Config;
use crate::delivery::health::FRESH;
use crate::model::{Outage, parse_time};
use crate::services::journal::Action;
use crate::storage::files::Files;
use crate::storage::store::Database;
use crate::storage::store::snapshot::FileReference;

const DATABASE: &str = "gateway.db";
const TAKEN: &str = "taken";
/// How many files are copied concurrently.
const CONCURRENCY: usize = 16;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct BackupSummary {
    /// Mails of customers.
    pub mails: u64,
    /// Sealed mails, proofs and certificates.
    pub files: u64,
    /// Mails that an earlier version stored in the clear, and that are not encrypted yet.
    pub unencrypted_mails: u64,
    /// Files that the database refers to, but that were missing.
    pub missing_files: Vec<String>,
}

/// Writes a backup into `directory`, which must be empty or missing.
///
/// # Errors
///
/// When the gateway's data can't be read, or the directory can't be written.
pub async fn save(config: &Config, directory: &Path) -> anyhow::Result<BackupSummary> {
    let database = Database::inspect(&config.database()).await?;
    let database = database
        .context("the gateway has no database yet: check `data` and `database` in the configuration")?;
    database.expect_known_schema().await?;
    create_private(directory)?;
    let is_empty = fairpost_api::container_environment::first_entry(directory)?.is_none();
    ensure!(is_empty, "{} is not empty: each backup needs a new directory", directory.display());

    let journal = open_journal(config, &database).await;
    Action::new("backup", std::path::absolute(directory)?.display()).record_or_warn(journal.as_ref()).await;
    if let Ok(journal) = journal {
        journal.close().await;
    }

    let mut taken = File::create(directory.join(TAKEN))?;
    writeln!(taken, "{}", database.now().await?)?;
    taken.sync_all()?;
    let partial = directory.join(format!("{DATABASE}.partial"));
    let snapshot = database.snapshot(&partial).await?;
    let (from, to) = (Files::open(&config.files()).await?, files_in(directory).await?);
    let copied = copy_files(&snapshot, &from, &to, Some(&database)).await?;
    copy_trust_files(&config.data, directory)?;
    snapshot.close_snapshot().await?;
    // The log is empty. SQLite leaves it and its index behind if two connections close at the same moment.
    for suffix in ["wal", "shm"] {
        match fs::remove_file(directory.join(format!("{DATABASE}.partial-{suffix}"))) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(error.into()),
            _ => {}
        }
    }
    fs::rename(partial, directory.join(DATABASE))?;
    File::open(directory)?.sync_all()?;
    Ok(copied)
}

/// A backup migrates nothing.
async fn open_journal(config: &Config, inspected: &Database) -> anyhow::Result<Database> {
    ensure!(inspected.has_journal().await?, "its schema is from a version that kept none");
    Database::open_unmigrated(&config.database()).await
}

/// Restores the backup in `directory` into the configured database and files. The database must be empty or missing.
///
/// # Errors
///
/// When the backup is incomplete, damaged or of a newer version, or the database is not empty.
pub async fn restore(config: &Config, directory: &Path) -> anyhow::Result<BackupSummary> {
    Box::pin(restore_after_failure(config, directory, None)).await
}

/// Like [`restore`]. If it is known when the service `failed`, certificates state lost records only until
/// then, and an outage afterwards.
///
/// # Errors
///
/// Also when that time is in the future, or before the backup.
pub async fn restore_after_failure(
    config: &Config,
    directory: &Path,
    failed: Option<fairpost::Timestamp>,
) -> anyhow::Result<BackupSummary> {
    let file = directory.join(DATABASE);
    ensure!(
        file.is_file(),
        "{} is missing: this is not a backup, or the backup was interrupted",
        file.display()
    );
    // SQLite would take it for a new database.
    ensure!(file.metadata()?.len() > 0, "{} is empty: copy the backup again", file.display());
    create_private(&config.data)?;
    // The backup itself stays as it is, and may be read-only.
    let scratch = tempfile::tempdir_in(&config.data)?;
    for name in [DATABASE, "gateway.db-wal"].into_iter().filter(|name| directory.join(name).exists()) {
        std::io::copy(&mut File::open(directory.join(name))?, &mut File::create(scratch.path().join(name))?)?;
    }
    let snapshot = Database::open_snapshot(&scratch.path().join(DATABASE)).await;
    let snapshot = snapshot.with_context(|| file.display().to_string())?;

    let database = Database::open(&config.database()).await?;
    database.expect_known_schema().await?;
    database.expect_empty(&snapshot).await?;
    // Without the time, more records count as lost.
    let taken = fs::read_to_string(directory.join(TAKEN)).ok().and_then(|text| parse_time(text.trim()).ok());
    snapshot.bridge_restore(taken, failed, database.now().await?).await?;
    let action = Action::new("restore", std::path::absolute(directory)?.display());
    action.option("--failed-at", failed).record_or_warn(Ok(&database)).await;
    let (from, to) = (Files::read_only(&directory.join("files")), Files::open(&config.files()).await?);
    let copied = copy_files(&snapshot, &from, &to, None).await?;
    copy_trust_files(directory, &config.data)?;
    database.load(&snapshot).await?;
    database.checkpoint().await?;
    Ok(copied)
}

/// Does for a database that other tools have restored what [`restore_after_failure`] does. Returns the period whose
/// records are lost; `None` if the database has never been used.
///
/// # Errors
///
/// When the database is missing or can't be written, or `failed` is in the future or before its last records.
pub async fn after_restore(
    config: &Config,
    failed: Option<fairpost::Timestamp>,
) -> anyhow::Result<Option<Outage>> {
    ensure!(
        Database::inspect(&config.database()).await?.is_some(),
        "the database is empty: restore it first, and check `database` in the configuration"
    );
    let database = Database::open(&config.database()).await?;
    database.expect_known_schema().await?;
    Action::new("after-restore", "").option("--failed-at", failed).record(&database).await?;
    database.bridge_restore(None, failed, database.now().await?).await
}

/// Watches a recent heartbeat for as long as its renewal can take.
///
/// # Errors
///
/// When a gateway renews it, or the database can't be read.
pub async fn expect_stopped(config: &Config) -> anyhow::Result<()> {
    if Database::inspect(&config.database()).await?.is_none() {
        return Ok(());
    }
    let database = Database::open(&config.database()).await?;
    let Some(last) = database.last_heartbeat().await? else { return Ok(()) };
    let end = last.min(database.now().await?).plus(FRESH);
    while database.now().await? < end {
        tokio::time::sleep(Duration::from_millis(250)).await;
        ensure!(
            database.last_heartbeat().await? == Some(last),
            "a gateway is running with this database. Stop all gateways, restore the database again, and run this \
             command before any of them starts"
        );
    }
    Ok(())
}

/// Copies the files that `snapshot` names. Those of mails that have left the `live` database since are not missed.
async fn copy_files(
    snapshot: &Database,
    from: &Files,
    to: &Files,
    live: Option<&Database>,
) -> anyhow::Result<BackupSummary> {
    let mails = snapshot.stages().await?.iter().map(|(_, number)| number).sum();
    let mut copied = BackupSummary {
        mails,
        unencrypted_mails: snapshot.unencrypted_mails().await?,
        ..BackupSummary::default()
    };
    let copy = async |file: FileReference| {
        let Some(content) = from.read(&file.name).await? else { return anyhow::Ok(Some(file)) };
        to.put(&file.name, content).await.map(|()| None)
    };
    // A draft may have been sent or discarded since the snapshot.
    for name in snapshot.draft_file_names().await? {
        let absent = copy(FileReference { name, exchange: String::new(), is_required: false }).await?;
        copied.files += u64::from(absent.is_none());
    }
    let mut after = String::new();
    loop {
        let files = snapshot.files_after(&after).await?;
        let Some(last) = files.last() else { return Ok(copied) };
        after = last.exchange.clone();
        let results: Vec<_> = stream::iter(files).map(&copy).buffered(CONCURRENCY).try_collect().await?;
        for absent in results {
            match (absent, live) {
                (None, _) => copied.files += 1,
                (Some(file), _) if !file.is_required => {}
                (Some(file), Some(live)) if !live.still_needs(&file).await? => {}
                (Some(file), _) => copied.missing_files.push(file.name),
            }
        }
    }
}

/// The configured trust file may name only servers that are long gone.
fn copy_trust_files(from: &Path, to: &Path) -> anyhow::Result<()> {
    let entries = if from.is_dir() { fs::read_dir(from)?.collect::<Result<_, _>>()? } else { Vec::new() };
    for entry in entries.into_iter().filter(is_trust) {
        let path = entry.path();
        let trust = fairpost::trust::load(&path).with_context(|| path.display().to_string())?;
        fairpost::trust::keep(to, &trust)?;
    }
    Ok(())
}

fn is_trust(entry: &fs::DirEntry) -> bool {
    entry.path().extension().is_some_and(|ending| ending == "trust")
}

async fn files_in(directory: &Path) -> anyhow::Result<Files> {
    Files::open(&std::path::absolute(directory)?.join("files").display().to_string()).await
}

fn create_private(directory: &Path) -> anyhow::Result<()> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(directory)
        .with_context(|| directory.display().to_string())
}
