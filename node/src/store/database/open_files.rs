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

const RECORD: &str = "open-files.json";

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
    /// The manifest comes first: RocksDB deletes the log that is found here only after it has extended the manifest.
    pub(super) fn find(path: &Path) -> Result<Self, Error> {
        let manifest = || {
            let name = fs::read_to_string(path.join("CURRENT"))?;
            let number = name.trim().strip_prefix("MANIFEST-").and_then(|number| number.parse().ok());
            io::Result::Ok((number.ok_or(io::ErrorKind::NotFound)?, fs::metadata(path.join(name.trim()))?))
        };
        // RocksDB may just have begun another one.
        let manifest = manifest().or_else(|_| manifest()).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::InvalidData => {
                corrupt(path, "CURRENT or the MANIFEST is missing")
            }
            _ => Error::io(path, &error),
        })?;
        let log = torn_writes::logs(path).map_err(|error| Error::io(path, &error))?.pop_last();
        Ok(Self { manifest, log: log.and_then(|(number, log)| Some((number, log.metadata().ok()?))) })
    }

    fn record(&self) -> Record {
        let log = self.log.as_ref().map_or(0, |(number, _)| *number);
        Record { manifest: (self.manifest.0, self.manifest.1.len()), log: Some(log), undamaged: None }
    }

    pub(super) fn store(&self, path: &Path, is_closed: bool) {
        let record = Record { log: self.record().log.filter(|_| !is_closed), ..self.record() };
        let manifest = File::open(path.join(format!("MANIFEST-{:06}", self.manifest.0)));
        let synced = manifest.and_then(|it| it.sync_data()).map_err(|error| Error::io(path, &error));
        if let Err(error) = synced.and_then(|()| write_file(path, RECORD, &record)) {
            warn!(%error, "failed to record which files a database has");
        }
    }
}

/// Whether `now` is the same file and no shorter, or a later one.
fn continues((number, before): &(u64, Metadata), now: &(u64, Metadata)) -> bool {
    now.0 > *number || (now.0, now.1.ino()) == (*number, before.ino()) && now.1.len() >= before.len()
}

fn corrupt(path: &Path, reason: &str) -> Error {
    Error::Corrupt { path: path.to_owned(), reason: reason.into() }
}

fn recorded(path: &Path) -> Result<Option<Record>, Error> {
    Ok(read_file(&path.join(RECORD))?.and_then(|bytes| serde_json::from_slice(&bytes).ok()))
}

/// For a closed database without known damage. Its record lags after a crash during an open, or a downgrade.
pub(super) fn note_undamaged(path: &Path) -> Result<(), Error> {
    // Either file may be the one that is missing.
    let current = fs::read_to_string(path.join("CURRENT")).unwrap_or_default();
    let number = |file: &Path| file.file_name()?.to_str()?.strip_prefix("MANIFEST-")?.parse::<u64>().ok();
    let newest = damage::children(path)?.iter().filter_map(|file| number(file)).max();
    let undamaged = number(Path::new(current.trim())).or(newest);
    match recorded(path)? {
        Some(record) if undamaged > Some(record.manifest.0) && undamaged != record.undamaged => {
            write_file(path, RECORD, &Record { undamaged, ..record })
        }
        _ => Ok(()),
    }
}

/// Checks a closed database, and returns whether there is one. RocksDB would delete the tables that it does not know.
pub(super) fn check_manifest(path: &Path) -> Result<bool, Error> {
    let has_data = |file: &Path| {
        is_table(file) || file.is_dir() || file.ends_with("CURRENT") || file.ends_with(torn_writes::STAMP)
    };
    if !damage::children(path)?.iter().any(|file| !file.ends_with("lost+found") && has_data(file)) {
        return Ok(false);
    }
    let found = OpenFiles::find(path)?.record();
    if recorded(path)?.is_some_and(|record| found.manifest < record.manifest) {
        return Err(corrupt(path, "the MANIFEST was truncated or replaced"));
    }
    Ok(true)
}

/// Checks that a closed database has not lost acknowledged writes, with its newest log or in a repair.
pub(super) fn check_writes(path: &Path) -> Result<(), Error> {
    let record = recorded(path)?;
    // Nothing is written before the stamp.
    if !check_manifest(path)? || record.is_none() && torn_writes::stamp(path)?.is_none() {
        return Ok(());
    }
    let found = OpenFiles::find(path)?.record();
    let is_reopened = record.is_some_and(|record| record.manifest.0 != found.manifest.0);
    let is_known = record.is_some_and(|record| record.undamaged == Some(found.manifest.0));
    if damage::exists(&path.join("lost"))? || is_reopened && !is_known && damage::recall(path)? {
        return Err(corrupt(path, "another program has repaired it, which may have dropped data"));
    }
    let logs = torn_writes::logs(path).map_err(|error| Error::io(path, &error))?;
    let has_log = match record {
        Some(Record { log: None, .. }) if !is_reopened => true,
        Some(Record { log: Some(log), manifest, .. }) if manifest == found.manifest => {
            logs.contains_key(&log)
        }
        _ => !logs.is_empty() && found.log >= record.and_then(|record| record.log),
    };
    has_log.then_some(()).ok_or_else(|| corrupt(path, "its write-ahead log (*.log) is missing"))
}

impl Database {
    /// Fails if opening it for reading would silently show an earlier state.
    pub(in crate::store) fn check_closed(path: &Path) -> Result<(), Error> {
        check_writes(path)?;
        let hole =
            torn_writes::hole(path, torn_writes::stamp(path)?).map_err(|error| Error::io(path, &error))?;
        hole.map_or(Ok(()), |reason| Err(corrupt(path, &reason)))
    }

    /// Updates the record. What a lost log had is still in memory, and is written to tables. It blocks.
    pub fn guard_files(&self) -> Result<(), Error> {
        let (path, mut guarded) = (self.path(), self.0.files.lock());
        let Some(before) = guarded.as_mut() else { return Ok(()) };
        let mut now = OpenFiles::find(path).inspect_err(damage::note)?;
        if !continues(&before.manifest, &now.manifest) {
            return Err(corrupt(path, "the MANIFEST was replaced: restart this server"))
                .inspect_err(damage::note);
        }
        if !before.log.as_ref().zip(now.log.as_ref()).is_some_and(|(before, now)| continues(before, now)) {
            // RocksDB begins another log only if there is something to flush.
            let mut ops = WriteOps::new();
            for column in self.0.columns.iter().take(1) {
                ops.delete(*column, Vec::new());
            }
            self.clone().write(&mut [&ops].into_iter(), Durability::Synced)?;
            self.flush_all()?;
            warn!(path = %path.display(), "another program has removed or changed a write-ahead log (*.log)");
            now = OpenFiles::find(path)?;
        }
        if now.record() != before.record() {
            now.store(path, false);
        }
        *before = now;
        Ok(())
    }

    /// Moves all data from the logs to tables, unless the manifest is lost. It blocks.
    pub fn flush_logs(&self) -> Result<(), Error> {
        if self.0.files.lock().is_none() {
            return Ok(());
        }
        self.guard_files().and_then(|()| self.flush_all()).and_then(|()| self.guard_files())
    }

    /// For a database that is about to be deleted.
    pub(in crate::store) fn stop_guarding(&self) {
        self.0.files.lock().take();
    }

    /// Records a clean stop, after which the logs may be lost. Nothing may be written afterwards. It blocks.
    pub fn close_cleanly(&self) {
        match self.flush_logs() {
            Ok(()) => self.0.files.lock().take().into_iter().for_each(|files| files.store(self.path(), true)),
            Err(error) => warn!(%error, "failed to flush a database: it still needs its write-ahead log"),
        }
    }
}
