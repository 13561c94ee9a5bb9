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
//! - The files are synced together, before that rename or commit (`tests::files_are_synced_together_before_the_rows`).
//! - No gateway starts on what a failed restore leaves.
//! - Each is recorded in the journal first. A backup and a restore go on if that fails.

#[cfg(test)]
mod tests;

use std::fs::{self, DirBuilder, File};
use std::io::Write as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use fairpost_common::directories::sync_directory;
use fairpost_proto::request::WINDOW;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde::Serialize;

use crate::config::Config;
use crate::delivery::clock;
use crate::delivery::health::MAX_HEARTBEAT_AGE;
use crate::model::{Outage, parse_time};
use crate::services::clusters::ClusterPool;
use crate::services::journal::Action;
use crate::storage::encryption_at_rest::StorageCipher;
use crate::storage::files::{BulkWriter, Files};
use crate::storage::store::file_audit::FileReference;
use crate::storage::store::{Database, Store, schema};

const DATABASE_FILE: &str = "gateway.db";
const BACKUP_TIME_FILE: &str = "taken";
const MAX_CONCURRENT_COPIES: usize = 16;
/// A running gateway probes a directory within this time.
const MAX_DIRECTORY_PROBE_AGE: Duration = Duration::from_secs(12);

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
    let database = Database::inspect_existing(&config.database()).await?;
    database.expect_known_schema().await?;
    create_private_directory(directory)?;
    let is_empty = fairpost_common::container_environment::first_entry(directory)?.is_none();
    ensure!(is_empty, "{} is not empty: each backup needs a new directory", directory.display());

    let journal_database = open_journal(config, &database).await;
    Action::new("backup", std::path::absolute(directory)?.display())
        .record_or_warn(journal_database.as_ref())
        .await;
    if let Ok(journal_database) = journal_database {
        journal_database.close().await;
    }

    let mut time_file = File::create(directory.join(BACKUP_TIME_FILE))?;
    writeln!(time_file, "{}", database.now().await?)?;
    time_file.sync_all()?;
    let partial_path = directory.join(format!("{DATABASE_FILE}.partial"));
    let snapshot = database.snapshot(&partial_path).await?;
    let (from, to) = (Files::open(&config.files()).await?, open_backup_files(directory).await?);
    let summary = if snapshot.schema_version().await? == schema::CURRENT {
        let summary = copy_files(&snapshot, &from, &to, Some(&database)).await?;
        snapshot.close_snapshot().await?;
        summary
    } else {
        // Only today's schema says which files to copy, and the backup must keep the schema that it was taken with.
        snapshot.close_snapshot().await?;
        let scratch = tempfile::tempdir_in(directory)?;
        fs::copy(&partial_path, scratch.path().join(DATABASE_FILE))?;
        let migrated = Database::open_snapshot(&scratch.path().join(DATABASE_FILE)).await?;
        let summary = copy_files(&migrated, &from, &to, None).await;
        migrated.close().await;
        summary?
    };
    copy_trust_files(&config.data, directory)?;
    // The write-ahead log is empty. SQLite leaves it and its index behind if two connections close at the same moment.
    for suffix in ["wal", "shm"] {
        match fs::remove_file(directory.join(format!("{DATABASE_FILE}.partial-{suffix}"))) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(error.into()),
            _ => {}
        }
    }
    fs::rename(partial_path, directory.join(DATABASE_FILE))?;
    sync_directory(directory)?;
    Ok(summary)
}

/// Opens the database for writing a journal entry, without migrating it: a backup must not change the schema.
async fn open_journal(config: &Config, read_only_database: &Database) -> anyhow::Result<Database> {
    ensure!(read_only_database.has_journal().await?, "its schema is from a version that kept none");
    Database::open_unmigrated(&config.database()).await
}

#[cfg(test)]
pub(crate) async fn restore(config: &Config, directory: &Path) -> anyhow::Result<BackupSummary> {
    Box::pin(restore_after_failure(config, directory, None)).await
}

/// Restores the backup in `directory` into the configured database and files. Given `failed_at`, the time when the
/// service failed, certificates state lost records only until then, and an outage afterwards.
///
/// # Errors
///
/// When the backup is incomplete, damaged or of a newer version, the database is not empty, or that time is in the
/// future or before the backup.
pub async fn restore_after_failure(
    config: &Config,
    directory: &Path,
    failed_at: Option<fairpost::Timestamp>,
) -> anyhow::Result<BackupSummary> {
    let file = directory.join(DATABASE_FILE);
    ensure!(
        file.is_file(),
        "{} is missing: this is not a backup, or the backup was interrupted",
        file.display()
    );
    // SQLite would treat an empty file as a new database.
    ensure!(file.metadata()?.len() > 0, "{} is empty: copy the backup again", file.display());
    create_private_directory(&config.data)?;
    // The backup itself stays as it is, and may be read-only.
    let scratch = tempfile::tempdir_in(&config.data)?;
    for name in [DATABASE_FILE, "gateway.db-wal"].into_iter().filter(|name| directory.join(name).exists()) {
        std::io::copy(&mut File::open(directory.join(name))?, &mut File::create(scratch.path().join(name))?)?;
    }
    let snapshot = Database::open_snapshot(&scratch.path().join(DATABASE_FILE)).await;
    let snapshot = snapshot.with_context(|| file.display().to_string())?;

    let database = Database::open(&config.database()).await?;
    database.expect_known_schema().await?;
    database.expect_empty(&snapshot).await?;
    let (from, to) = (Files::read_only(&directory.join("files")), Files::open(&config.files()).await?);
    let start_blocker = database.block_start(&to).await?;
    let now = Box::pin(checked_now(config, &database)).await?;
    // Without the backup's time, the period whose records count as lost may begin earlier.
    let backup_time = fs::read_to_string(directory.join(BACKUP_TIME_FILE))
        .ok()
        .and_then(|text| parse_time(text.trim()).ok());
    snapshot.prepare_after_restore(backup_time, failed_at, now).await?;
    snapshot.supersede_files(&to, now).await?;
    let action = Action::new("restore", std::path::absolute(directory)?.display());
    action.option("--failed-at", failed_at).record_or_warn(Ok(&database)).await;
    let summary = copy_files(&snapshot, &from, &to, None).await?;
    copy_trust_files(directory, &config.data)?;
    database.load(&snapshot).await?;
    database.checkpoint().await?;
    to.remove(&start_blocker).await?;
    Ok(summary)
}

/// The database's time, which ends the lost period. Fails if a cluster contradicts it, but needs none: a restore must
/// also work without a network or a trust file.
async fn checked_now(config: &Config, database: &Database) -> anyhow::Result<fairpost::Timestamp> {
    let cluster_time = match ClusterPool::open(&config.clusters, &config.data) {
        Ok(clusters) => clusters.nearest_time().await,
        Err(_) => None,
    };
    let now = database.now().await?;
    if let Some(cluster_time) = cluster_time {
        ensure!(cluster_time.distance(now) <= WINDOW, "it is {cluster_time}, not {now}: {}", clock::ADVICE);
    }
    Ok(now)
}

/// Does for a database that other tools have restored what [`restore_after_failure`] does. Returns the period whose
/// records are lost; `None` if the database has never been used.
///
/// # Errors
///
/// When the database is missing or can't be written, or `failed_at` is in the future or before its last records.
pub async fn after_restore(
    config: &Config,
    failed_at: Option<fairpost::Timestamp>,
) -> anyhow::Result<Option<Outage>> {
    ensure!(
        Database::inspect(&config.database()).await?.is_some(),
        "the database is empty: restore it first, and check `database` in the configuration"
    );
    let database = Database::open(&config.database()).await?;
    database.expect_known_schema().await?;
    let now = Box::pin(checked_now(config, &database)).await?;
    let files = Files::open_without_probe(&config.files())?;
    // An unused database lacks all mails that the files have.
    let mut lost_since = None;
    if database.last_alive_at().await?.is_none() {
        let cipher = StorageCipher::open(&config.keys, &config.recovery).context("keys")?;
        let orphans = Store::new(database.clone(), files.clone(), cipher).orphans().await?;
        lost_since = orphans.iter().filter_map(|orphan| orphan.created).min();
    }
    Action::new("after-restore", "").option("--failed-at", failed_at).record(&database).await?;
    let lost_period = database.prepare_after_restore(lost_since, failed_at, now).await?;
    database.supersede_files(&files, now).await?;
    Ok(lost_period)
}

/// Checks that no gateway is using the files, as production does beside a restored copy. After a recent probe, it
/// watches them for as long as the next one can take.
///
/// # Errors
///
/// When a gateway probes them, or they can't be read.
pub async fn expect_unused_files(config: &Config) -> anyhow::Result<()> {
    let files = Files::open_without_probe(&config.files())?;
    let generation = files.newest_generation().await?;
    if generation.is_none() || !files.has_recent_probe(fairpost::now()).await? {
        return Ok(());
    }
    let max_probe_age = if files.are_far() {
        Duration::from_millis(MAX_HEARTBEAT_AGE.millis())
    } else {
        MAX_DIRECTORY_PROBE_AGE
    };
    let started_at = Instant::now();
    while started_at.elapsed() < max_probe_age {
        tokio::time::sleep(Duration::from_secs(1)).await;
        ensure!(
            files.newest_generation().await? == generation,
            "a gateway is running with these files. Stop all gateways first, or give a copy `files` of its own"
        );
    }
    Ok(())
}

/// Checks that no gateway is running, by watching a recent heartbeat for as long as its renewal can take.
///
/// # Errors
///
/// When a gateway renews it, or the database can't be read.
pub async fn expect_stopped(config: &Config) -> anyhow::Result<()> {
    if Database::inspect(&config.database()).await?.is_none() {
        return Ok(());
    }
    let database = Database::open(&config.database()).await?;
    let Some(last_heartbeat) = database.last_heartbeat().await? else { return Ok(()) };
    let deadline = last_heartbeat.min(database.now().await?).plus(MAX_HEARTBEAT_AGE);
    while database.now().await? < deadline {
        tokio::time::sleep(Duration::from_millis(250)).await;
        ensure!(
            database.last_heartbeat().await? == Some(last_heartbeat),
            "a gateway is running with this database. Stop all gateways, restore the database again, and run this \
             command before any of them starts"
        );
    }
    Ok(())
}

/// Copies and syncs the files that `snapshot` names. A missing file is reported unless `live_database` has dropped it.
async fn copy_files(
    snapshot: &Database,
    from: &Files,
    to: &Files,
    live_database: Option<&Database>,
) -> anyhow::Result<BackupSummary> {
    let mails = snapshot.stages().await?.iter().map(|(_, count)| count).sum();
    let mut summary = BackupSummary {
        mails,
        unencrypted_mails: snapshot.unencrypted_mails().await?,
        ..BackupSummary::default()
    };
    let writer = BulkWriter::new(to);
    let copy = async |name: String| {
        let Some(content) = from.read(&name).await? else { return anyhow::Ok(false) };
        writer.put(&name, content).await.map(|()| true)
    };
    let copy_all = async |names: Vec<String>| -> anyhow::Result<Vec<bool>> {
        stream::iter(names).map(&copy).buffered(MAX_CONCURRENT_COPIES).try_collect().await
    };
    // A draft may have been sent or discarded since the snapshot, so none of its files is required.
    let copied_drafts = copy_all(snapshot.draft_file_names().await?).await?;
    summary.files += copied_drafts.into_iter().filter(|is_copied| *is_copied).count() as u64;
    let mut cursor = String::new();
    while let Some(files) = snapshot.next_files(&mut cursor).await? {
        let results = copy_all(files.iter().map(FileReference::name).collect()).await?;
        for (file, is_copied) in files.iter().zip(results) {
            match live_database {
                _ if is_copied => summary.files += 1,
                _ if !file.is_required => {}
                Some(live_database) if !live_database.still_needs(file).await? => {}
                _ => summary.missing_files.push(file.name()),
            }
        }
    }
    writer.sync().await?;
    Ok(summary)
}

/// Saves the clusters' newest trust files in `to`, since a configured one may name only servers that no longer exist.
fn copy_trust_files(from: &Path, to: &Path) -> anyhow::Result<()> {
    let entries = if from.is_dir() { fs::read_dir(from)?.collect::<Result<_, _>>()? } else { Vec::new() };
    for entry in entries.into_iter().filter(is_trust_file) {
        let path = entry.path();
        let trust = fairpost::trust::load(&path).with_context(|| path.display().to_string())?;
        fairpost::trust::keep(to, &trust)?;
    }
    Ok(())
}

fn is_trust_file(entry: &fs::DirEntry) -> bool {
    entry.path().extension().is_some_and(|extension| extension == "trust")
}

async fn open_backup_files(directory: &Path) -> anyhow::Result<Files> {
    Files::open(&std::path::absolute(directory)?.join("files").display().to_string()).await
}

fn create_private_directory(directory: &Path) -> anyhow::Result<()> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(directory)
        .with_context(|| directory.display().to_string())
}
