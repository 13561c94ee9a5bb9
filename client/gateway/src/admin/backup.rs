//! Backup and restore of database and files, while gateways run.
//!
//! A backup is a directory: `gateway.db` (SQLite, whatever the source is), `files/`, the clusters' newest trust files,
//! and its time in `taken`. It contains no key.
//!
//! # Guarantees
//!
//! - The rows are a consistent snapshot. Files are written before the rows that refer to them, so none is missing.
//! - Each file is decrypted to its end as it is copied, and one that fails is reported.
//! - `gateway.db` is renamed into place last: a backup that was interrupted has none, and is not restored.
//! - A restore requires an empty database, and writes all rows in one transaction, after the files.
//! - The files are synced together, before that rename or commit (`tests::files_are_synced_together_before_the_rows`).
//! - No gateway starts on what a failed restore leaves.
//! - Each is recorded in the journal first. A backup and a restore go on if that fails.

mod copy;
mod idle;
mod restore;
#[cfg(test)]
mod tests;

use std::fs::{self, DirBuilder, File};
use std::io::Write as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

use anyhow::{Context as _, ensure};
use fairpost_common::directories::sync_directory;
use serde::Serialize;

use crate::config::Config;
use crate::services::journal::Action;
use crate::storage::encryption_at_rest::StorageCipher;
use crate::storage::files::Files;
use crate::storage::store::{Database, Store, schema};
use copy::{Source, copy_files};
pub use idle::{expect_stopped, expect_unused_files};
pub use restore::{Aftermath, Survivors, after_restore, restore_with};

const DATABASE_FILE: &str = "gateway.db";
const BACKUP_TIME_FILE: &str = "taken";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct BackupSummary {
    /// Mails of customers.
    pub mails: u64,
    /// Sealed mails, proofs and certificates.
    pub files: u64,
    /// Mails that an earlier version stored in the clear, and that are not encrypted yet.
    pub unencrypted_mails: u64,
    /// Files that the database refers to, but that were missing or damaged.
    pub missing_files: Vec<String>,
    /// Those of them that were damaged.
    pub damaged_files: Vec<String>,
    /// Files that were copied, but that none of the gateway's keys decrypts.
    pub unchecked_files: u64,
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
        let summary = Box::pin(copy_files(
            config,
            &snapshot,
            Source::Gateway { files: &from, database: Some(&database) },
            &to,
        ))
        .await?;
        snapshot.close_snapshot().await?;
        summary
    } else {
        // Only today's schema says which files to copy, and the backup must keep the schema that it was taken with.
        snapshot.close_snapshot().await?;
        let scratch = tempfile::tempdir_in(directory)?;
        fs::copy(&partial_path, scratch.path().join(DATABASE_FILE))?;
        let migrated = Database::open_snapshot(&scratch.path().join(DATABASE_FILE)).await?;
        let summary =
            Box::pin(copy_files(config, &migrated, Source::Gateway { files: &from, database: None }, &to))
                .await;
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

#[cfg(test)]
pub(crate) async fn restore_after_failure(
    config: &Config,
    directory: &Path,
    failed_at: Option<fairpost::Timestamp>,
) -> anyhow::Result<BackupSummary> {
    Ok(Box::pin(restore_with(config, directory, &Survivors::Configured, failed_at)).await?.0)
}

/// Writes the files of the acts that a command has added to the database.
///
/// # Errors
///
/// When the keys or the files can't be opened, or the files can't be written.
pub async fn save_pending_acts(config: &Config, database: Database) -> anyhow::Result<()> {
    let cipher = StorageCipher::open(&config.keys, &config.recovery).context("keys")?;
    Box::pin(Store::new(database, Files::open_without_probe(&config.files())?, cipher).save_pending_acts())
        .await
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
