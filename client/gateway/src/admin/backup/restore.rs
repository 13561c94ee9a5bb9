//! Restores a database, and adds what the surviving files know beyond it.

use std::fs::{self, File};
use std::path::Path;

use anyhow::{Context as _, ensure};
use fairpost::Timestamp;
use fairpost_proto::request::WINDOW;
use serde::Serialize;

use super::copy::{Source, SurvivingFiles, copy_files};
use super::{BACKUP_TIME_FILE, BackupSummary, DATABASE_FILE, copy_trust_files, create_private_directory};
use crate::config::Config;
use crate::delivery::clock;
use crate::model::{Outage, parse_time};
use crate::services::clusters::ClusterPool;
use crate::services::journal::Action;
use crate::storage::encryption_at_rest::StorageCipher;
use crate::storage::files::Files;
use crate::storage::store::orphans::Orphan;
use crate::storage::store::records::Recovery;
use crate::storage::store::restore::before_backup;
use crate::storage::store::{Database, Store, sqlite_address};

/// A gateway with an older schema has recorded neither mails nor acts.
const FIRST_SCHEMA_WITH_RECORDS: usize = 23;
const SCRATCH_DIRECTORY: &str = "restoring";

/// Which files a restore takes besides the backup's.
#[derive(Clone, Debug, Default)]
pub enum Survivors {
    /// Those in the configured file store, if it has any.
    #[default]
    Configured,
    /// Those in this directory or bucket.
    At(String),
    /// None, because a thief may have written them.
    Distrusted,
}

/// What a restore has brought back of the time since its backup, and what not.
#[derive(Debug, Default, Serialize)]
pub struct Aftermath {
    /// The period whose records are lost; `None` if the gateway had stopped before the backup, or has never run.
    #[serde(skip)]
    pub lost_period: Option<Outage>,
    pub has_surviving_files: bool,
    /// When a gateway has last used them. Only the operator knows whether it has worked after that.
    pub files_used_at: Option<String>,
    /// Whether the backup is from a release that kept no records, so that acts before the upgrade are not repeated.
    pub is_older_than_records: bool,
    #[serde(flatten)]
    pub recovery: Recovery,
    /// The mails since the backup that have files, but no record.
    pub lost_mails: Vec<Orphan>,
}

/// Restores the backup in `directory` into the configured database and files. Given `failed_at`, the time when the
/// service failed, certificates state lost records only until then, and an outage afterwards.
///
/// # Errors
///
/// When the backup is incomplete, damaged or of a newer version, the database is not empty, that time is in the future
/// or before the backup, or the surviving files are not as `survivors` says.
pub async fn restore_with(
    config: &Config,
    directory: &Path,
    survivors: &Survivors,
    failed_at: Option<Timestamp>,
) -> anyhow::Result<(BackupSummary, Aftermath)> {
    create_private_directory(&config.data)?;
    // The backup itself stays as it is, and may be read-only.
    // An interrupted restore has left its copy under the same name.
    let _ = fs::remove_dir_all(config.data.join(SCRATCH_DIRECTORY));
    let scratch =
        tempfile::Builder::new().prefix(SCRATCH_DIRECTORY).rand_bytes(0).tempdir_in(&config.data)?;
    let (snapshot, schema_version) = Box::pin(open_copy(directory, scratch.path())).await?;
    let database = Database::open(&config.database()).await?;
    database.expect_known_schema().await?;
    database.expect_empty(&snapshot).await?;
    let (from, to) = (Files::read_only(&directory.join("files")), Files::open(&config.files()).await?);
    let surviving_files = Box::pin(find_survivors(config, survivors, &to)).await?;
    let start_blocker = database.block_start(&to).await?;
    let now = Box::pin(checked_now(config, &database)).await?;
    // Without the backup's time, the period whose records count as lost may begin earlier.
    let backup_time = fs::read_to_string(directory.join(BACKUP_TIME_FILE))
        .ok()
        .and_then(|text| parse_time(text.trim()).ok());
    let lost_period = snapshot.prepare_after_restore(backup_time, failed_at, now).await?;
    snapshot.supersede_files(&to, now).await?;
    let action = Action::new("restore", std::path::absolute(directory)?.display());
    let action = action.flag("--after-theft", matches!(survivors, Survivors::Distrusted));
    action.option("--failed-at", failed_at).record_or_warn(Ok(&database)).await;
    let mut aftermath = match &surviving_files {
        Some(survivors) => Box::pin(recover(config, &snapshot, &survivors.files, backup_time)).await?,
        None => Aftermath::default(),
    };
    (aftermath.lost_period, aftermath.is_older_than_records) =
        (lost_period, schema_version < FIRST_SCHEMA_WITH_RECORDS);
    let source = Source::Backup { files: &from, survivors: surviving_files.as_ref() };
    let summary = Box::pin(copy_files(config, &snapshot, source, &to)).await?;
    copy_trust_files(directory, &config.data)?;
    database.load(&snapshot).await?;
    database.checkpoint().await?;
    to.remove(&start_blocker).await?;
    Ok((summary, aftermath))
}

/// Opens a migrated copy of a backup's database in `scratch`. Also returns the schema that the backup has.
async fn open_copy(directory: &Path, scratch: &Path) -> anyhow::Result<(Database, usize)> {
    let (file, copy) = (directory.join(DATABASE_FILE), scratch.join(DATABASE_FILE));
    ensure!(
        file.is_file(),
        "{} is missing: this is not a backup, or the backup was interrupted",
        file.display()
    );
    // SQLite would treat an empty file as a new database.
    ensure!(file.metadata()?.len() > 0, "{} is empty: copy the backup again", file.display());
    for name in [DATABASE_FILE, "gateway.db-wal"].into_iter().filter(|name| directory.join(name).exists()) {
        std::io::copy(&mut File::open(directory.join(name))?, &mut File::create(scratch.join(name))?)?;
    }
    let open = async {
        let schema_version = stored_schema_version(&sqlite_address(&copy)).await;
        // Of a damaged file, this error says more.
        anyhow::Ok((Database::open_snapshot(&copy).await?, schema_version?))
    };
    Box::pin(open).await.with_context(|| file.display().to_string())
}

/// 0 if there is no database.
async fn stored_schema_version(address: &str) -> anyhow::Result<usize> {
    let Some(database) = Database::inspect(address).await? else { return Ok(0) };
    let version = database.schema_version().await;
    database.close().await;
    version
}

async fn find_survivors(
    config: &Config,
    survivors: &Survivors,
    configured_files: &Files,
) -> anyhow::Result<Option<SurvivingFiles>> {
    let Survivors::At(location) = survivors else {
        let are_used = configured_files.were_used_by_gateway().await?;
        ensure!(
            !are_used || matches!(survivors, Survivors::Configured),
            "`files` has what a gateway has written, and a thief may have changed that: move it away, or configure an \
             empty directory or bucket"
        );
        return Ok(are_used.then(|| SurvivingFiles { files: configured_files.clone(), are_in_place: true }));
    };
    let files = Files::open_without_probe(location).context("--files")?;
    ensure!(
        files.were_used_by_gateway().await.context("--files")?,
        "--files has no gateway's files: give the directory that has `sealed` in it, or the bucket as `files` has named \
         it. If the files are lost, leave the option out"
    );
    Ok(Some(SurvivingFiles { files, are_in_place: *location == config.files() }))
}

/// Applies the surviving files to a database that has been prepared.
async fn recover(
    config: &Config,
    database: &Database,
    files: &Files,
    backup_time: Option<Timestamp>,
) -> anyhow::Result<Aftermath> {
    let cipher = StorageCipher::open(&config.keys, &config.recovery).context("keys")?;
    let store = Store::new(database.clone(), files.clone(), cipher);
    let starts = [database.recent_loss_start().await?, backup_time.map(before_backup)];
    let since = starts.into_iter().flatten().min().unwrap_or(Timestamp::EPOCH);
    let recovery = Box::pin(store.recover(since)).await.context("cannot apply the surviving files")?;
    let mut lost_mails = Box::pin(store.orphans()).await?;
    lost_mails.retain(|orphan| orphan.created.is_none_or(|created| created >= since));
    let files_used_at = files.last_used_at().await?.map(|at| at.to_string());
    Ok(Aftermath { has_surviving_files: true, files_used_at, recovery, lost_mails, ..Aftermath::default() })
}

/// The database's time, which ends the lost period. Fails if a cluster contradicts it, but needs none: a restore must
/// also work without a network or a trust file.
async fn checked_now(config: &Config, database: &Database) -> anyhow::Result<Timestamp> {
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

/// Does for a database that other tools have restored what [`restore_with`] does, with the configured files.
///
/// # Errors
///
/// When the database is missing or can't be written, or `failed_at` is in the future or before its last records.
pub async fn after_restore(config: &Config, failed_at: Option<Timestamp>) -> anyhow::Result<Aftermath> {
    let schema_version = stored_schema_version(&config.database()).await?;
    ensure!(
        schema_version > 0,
        "the database is empty: restore it first, and check `database` in the configuration"
    );
    let database = Database::open(&config.database()).await?;
    database.expect_known_schema().await?;
    let now = Box::pin(checked_now(config, &database)).await?;
    let files = Files::open_without_probe(&config.files())?;
    let cipher = StorageCipher::open(&config.keys, &config.recovery).context("keys")?;
    // An unused database lacks all mails that the files have.
    let mut lost_since = None;
    let is_unused = database.last_alive_at().await?.is_none();
    if is_unused {
        let orphans = Store::new(database.clone(), files.clone(), cipher).orphans().await?;
        lost_since = orphans.iter().filter_map(|orphan| orphan.created).min();
    }
    Action::new("after-restore", "").option("--failed-at", failed_at).record(&database).await?;
    let lost_period = database.prepare_after_restore(lost_since, failed_at, now).await?;
    let aftermath = match files.were_used_by_gateway().await? {
        true => Box::pin(recover(config, &database, &files, is_unused.then_some(Timestamp::EPOCH))).await?,
        false => Aftermath::default(),
    };
    // Until now no gateway starts, so an interrupted run is repeated.
    database.supersede_files(&files, now).await?;
    Ok(Aftermath {
        lost_period,
        is_older_than_records: schema_version < FIRST_SCHEMA_WITH_RECORDS,
        ..aftermath
    })
}
