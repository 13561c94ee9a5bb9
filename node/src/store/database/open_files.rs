//! Notices the loss of the two files that RocksDB appends to: the manifest and the newest write-ahead log. RocksDB
//! itself would open the database in an earlier state.
//!
//! A file in the database's directory records both. The record may lag, and released versions ignore it.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use serde::{Deserialize, Serialize};
use tracing::warn;

use super::{Database, is_table};
use crate::store::data_dir::{read_file, write_file};
use crate::store::{Durability, Error, WriteBatchSink as _, WriteOps, damage, torn_writes};

const RECORD_FILE: &str = "open-files.json";

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    /// The manifest's number and synced length.
    manifest: (u64, u64),
    /// The newest log's number; none after a clean stop.
    log: Option<u64>,
    /// The number of a later manifest that was there before any damage, and so is not from a repair.
    undamaged: Option<u64>,
}

/// The files' numbers and metadata at one moment.
pub(super) struct OpenFiles {
    manifest: (u64, Metadata),
    log: Option<(u64, Metadata)>,
}

impl OpenFiles {
    /// Finds the current manifest and the newest write-ahead log, in that order: RocksDB deletes the log that is found
    /// here only after it has extended the manifest.
    pub(super) fn find(path: &Path) -> Result<Self, Error> {
        let find_manifest = || {
            let name = fs::read_to_string(path.join("CURRENT"))?;
            let number = name.trim().strip_prefix("MANIFEST-").and_then(|number| number.parse().ok());
            io::Result::Ok((number.ok_or(io::ErrorKind::NotFound)?, fs::metadata(path.join(name.trim()))?))
        };
        // Retry once: RocksDB may just have switched to a new manifest.
        let manifest = find_manifest().or_else(|_| find_manifest()).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::InvalidData => {
                corrupt(path, "CURRENT or the MANIFEST is missing")
            }
            _ => Error::io(path, &error),
        })?;
        let log = torn_writes::logs(path).map_err(|error| Error::io(path, &error))?.pop_last();
        Ok(Self { manifest, log: log.and_then(|(number, log)| Some((number, log.metadata().ok()?))) })
    }

    fn to_record(&self) -> Record {
        let log = self.log.as_ref().map_or(0, |(number, _)| *number);
        Record { manifest: (self.manifest.0, self.manifest.1.len()), log: Some(log), undamaged: None }
    }

    pub(super) fn store(&self, path: &Path, is_closed: bool) {
        let record = Record { log: self.to_record().log.filter(|_| !is_closed), ..self.to_record() };
        let manifest = File::open(path.join(format!("MANIFEST-{:06}", self.manifest.0)));
        let sync_result = manifest.and_then(|file| file.sync_data()).map_err(|error| Error::io(path, &error));
        if let Err(error) = sync_result.and_then(|()| write_file(path, RECORD_FILE, &record)) {
            warn!(%error, "failed to record which files a database has");
        }
    }
}

/// Whether `current` is the same file and no shorter, or a later one.
fn is_continuation((number, before): &(u64, Metadata), current: &(u64, Metadata)) -> bool {
    current.0 > *number
        || (current.0, current.1.ino()) == (*number, before.ino()) && current.1.len() >= before.len()
}

fn corrupt(path: &Path, reason: &str) -> Error {
    Error::Corrupt { path: path.to_owned(), reason: reason.into() }
}

fn read_record(path: &Path) -> Result<Option<Record>, Error> {
    Ok(read_file(&path.join(RECORD_FILE))?.and_then(|bytes| serde_json::from_slice(&bytes).ok()))
}

/// Records the current manifest of a closed database without known damage, so that it is not later mistaken for the
/// result of a repair. The record lags after a crash during an open, or a downgrade.
pub(super) fn record_undamaged_manifest(path: &Path) -> Result<(), Error> {
    // `CURRENT` or the manifest itself may be missing, so take the number from either.
    let current = fs::read_to_string(path.join("CURRENT")).unwrap_or_default();
    let number = |file: &Path| file.file_name()?.to_str()?.strip_prefix("MANIFEST-")?.parse::<u64>().ok();
    let newest_manifest = damage::children(path)?.iter().filter_map(|file| number(file)).max();
    let undamaged_manifest = number(Path::new(current.trim())).or(newest_manifest);
    match read_record(path)? {
        Some(record)
            if undamaged_manifest > Some(record.manifest.0) && undamaged_manifest != record.undamaged =>
        {
            write_file(path, RECORD_FILE, &Record { undamaged: undamaged_manifest, ..record })
        }
        _ => Ok(()),
    }
}

/// Checks a closed database, and returns whether there is one. RocksDB would delete the tables that it does not know.
pub(super) fn check_manifest(path: &Path) -> Result<bool, Error> {
    let has_data = |file: &Path| {
        is_table(file)
            || file.is_dir()
            || file.ends_with("CURRENT")
            || file.ends_with(torn_writes::WAL_MARKER_FILE)
    };
    if !damage::children(path)?.iter().any(|file| !file.ends_with("lost+found") && has_data(file)) {
        return Ok(false);
    }
    let actual_files = OpenFiles::find(path)?.to_record();
    if read_record(path)?.is_some_and(|record| actual_files.manifest < record.manifest) {
        return Err(corrupt(path, "the MANIFEST was truncated or replaced"));
    }
    Ok(true)
}

/// Checks that a closed database has not lost acknowledged writes, with its newest log or in a repair.
pub(super) fn check_writes(path: &Path) -> Result<(), Error> {
    let record = read_record(path)?;
    // A database without a record and a WAL marker has never been written to.
    if !check_manifest(path)? || record.is_none() && torn_writes::read_wal_marker(path)?.is_none() {
        return Ok(());
    }
    let actual_files = OpenFiles::find(path)?.to_record();
    let is_reopened = record.is_some_and(|record| record.manifest.0 != actual_files.manifest.0);
    let predates_damage = record.is_some_and(|record| record.undamaged == Some(actual_files.manifest.0));
    if damage::exists(&path.join("lost"))? || is_reopened && !predates_damage && damage::recall(path)? {
        return Err(corrupt(path, "another program has repaired it, which may have dropped data"));
    }
    let logs = torn_writes::logs(path).map_err(|error| Error::io(path, &error))?;
    let has_log = match record {
        Some(Record { log: None, .. }) if !is_reopened => true,
        Some(Record { log: Some(log), manifest, .. }) if manifest == actual_files.manifest => {
            logs.contains_key(&log)
        }
        _ => !logs.is_empty() && actual_files.log >= record.and_then(|record| record.log),
    };
    has_log.then_some(()).ok_or_else(|| corrupt(path, "its write-ahead log (*.log) is missing"))
}

impl Database {
    /// Fails if opening the closed database at `path` for reading would silently show an earlier state.
    pub(in crate::store) fn check_closed(path: &Path) -> Result<(), Error> {
        check_writes(path)?;
        let gap = torn_writes::find_gap(path, torn_writes::read_wal_marker(path)?)
            .map_err(|error| Error::io(path, &error))?;
        gap.map_or(Ok(()), |reason| Err(corrupt(path, &reason)))
    }

    /// Checks that the manifest and the write-ahead log still exist, and records them. If the log is lost, flushes its
    /// writes, which are still in memory, to tables. Blocks on the disk.
    pub(crate) fn guard_files(&self) -> Result<(), Error> {
        let (path, mut last_seen) = (self.path(), self.0.open_files.lock());
        let Some(before) = last_seen.as_mut() else { return Ok(()) };
        let mut current = OpenFiles::find(path).inspect_err(damage::note)?;
        if !is_continuation(&before.manifest, &current.manifest) {
            return Err(corrupt(path, "the MANIFEST was replaced: restart this server"))
                .inspect_err(damage::note);
        }
        if !before
            .log
            .as_ref()
            .zip(current.log.as_ref())
            .is_some_and(|(before, current)| is_continuation(before, current))
        {
            // RocksDB begins another log only if there is something to flush.
            let mut ops = WriteOps::new();
            for column in self.0.columns.iter().take(1) {
                ops.delete(*column, Vec::new());
            }
            self.clone().write(&mut [&ops].into_iter(), Durability::Synced)?;
            self.flush_all()?;
            warn!(path = %path.display(), "another program has removed or changed a write-ahead log (*.log)");
            current = OpenFiles::find(path)?;
        }
        if current.to_record() != before.to_record() {
            current.store(path, false);
        }
        *before = current;
        Ok(())
    }

    /// Moves all data from the logs to tables, unless the manifest is lost. It blocks.
    pub fn flush_logs(&self) -> Result<(), Error> {
        if self.0.open_files.lock().is_none() {
            return Ok(());
        }
        self.guard_files().and_then(|()| self.flush_all()).and_then(|()| self.guard_files())
    }

    /// Turns [`Self::guard_files`] off, for a database that is about to be deleted.
    pub(in crate::store) fn stop_guarding(&self) {
        self.0.open_files.lock().take();
    }

    /// Records a clean stop, after which the logs may be lost. Nothing may be written afterwards. It blocks.
    pub(crate) fn close_cleanly(&self) {
        match self.flush_logs() {
            Ok(()) => {
                self.0.open_files.lock().take().into_iter().for_each(|files| files.store(self.path(), true))
            }
            Err(error) => warn!(%error, "failed to flush a database: it still needs its write-ahead log"),
        }
    }
}
