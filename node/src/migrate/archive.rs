//! Imports an archive of version 0.1.0-2 into the history. The archive stays until its directory's epoch retires,
//! which waits for the import, or for the other members' copies.

use std::collections::BTreeMap;
use std::path::Path;

use fairpost_common::atomic_file;
use tracing::{error, info};

use super::{Epoch, file_error, remove};
use crate::history_replication::{HistoryReplicator, completeness};
use crate::server::Error;
use crate::store::{EpochImportStatus, LegacyArchive, MemoryBudget};

/// Lists the epochs and log sizes that the archive had when it was imported.
const IMPORTED_MARKER: &str = "archive-imported";
const BATCH_SIZE: usize = 1024;

/// Whether this data directory has an archive that may hold the last copy of a proof.
pub(crate) fn is_awaiting_import(data: &Path) -> bool {
    LegacyArchive::path(data).exists() && !data.join(IMPORTED_MARKER).exists()
}

/// A failure stops no server, and the next start tries again.
pub(super) fn import(epoch: &Epoch, history: &HistoryReplicator, memory: &MemoryBudget) {
    if let Err(problem) = import_records(epoch, history, memory) {
        error!(%problem, "cannot import an archive of earlier epochs: the other members will supply its records");
    }
}

fn import_records(epoch: &Epoch, history: &HistoryReplicator, memory: &MemoryBudget) -> Result<(), Error> {
    let Some(archive) = LegacyArchive::open(&epoch.config.data, memory)? else { return Ok(()) };
    let (log_sizes, marker_path) = (archive.epochs()?, epoch.path(IMPORTED_MARKER));
    if log_sizes.iter().any(|(archived, _)| archived + 1 == epoch.view().epoch()) {
        epoch.files.put_before_retired()?;
    }
    let marker = format!("{log_sizes:?}").into_bytes();
    let is_stored =
        |(number, _): &(u32, u64)| history.state(*number).completeness != EpochImportStatus::Unfinished;
    if std::fs::read(&marker_path).is_ok_and(|stored| stored == marker) && log_sizes.iter().all(is_stored) {
        return Ok(());
    }
    remove(&marker_path)?;
    let (store, mut next_cursor) = (history.store_or_create()?, Some(Vec::new()));
    while let Some(cursor) = next_cursor {
        let (records, next) = archive.records(&cursor, BATCH_SIZE)?;
        let mut by_epoch = BTreeMap::<u32, Vec<_>>::new();
        for record in records {
            by_epoch.entry(record.epoch).or_default().push(record);
        }
        for (number, records) in by_epoch {
            epoch.trust.view_of(number).map(|view| store.put_records(view, records)).transpose()?;
        }
        next_cursor = next;
    }
    for (number, log_size) in &log_sizes {
        store.finish(*number, completeness(&epoch.trust, *number, *log_size))?;
    }
    atomic_file::write(&marker_path, &marker).map_err(|error| file_error(&marker_path, &error))?;
    info!(epoch = epoch.view().epoch(), "imported an archive of earlier epochs into the history");
    Ok(())
}
