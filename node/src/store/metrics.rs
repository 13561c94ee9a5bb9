//! The store's metrics: write latency and disk usage.
//!
//! | name | measures |
//! |---|---|
//! | `fairpost_log_fsync_seconds` | one synced batch to the Raft log: entries and votes |
//! | `fairpost_ledger_write_seconds` | one batch to the ledger, synced or not |
//! | `fairpost_witness_fsync_seconds` | one synced batch to the witness database |
//! | `fairpost_disk_free_bytes`, `fairpost_disk_size_bytes` | the file system of the data directory |
//!
//! Every receipt waits for both syncs on several servers, so a slow disk shows here first.

use std::path::Path;
use std::time::Duration;

use metrics::{Unit, describe_gauge, describe_histogram, gauge, histogram};

use super::{DatabaseKind, Durability};

/// Seconds for one synced batch to the Raft log.
pub const LOG_FSYNC_SECONDS: &str = "fairpost_log_fsync_seconds";
/// Seconds for one batch to the ledger.
pub const LEDGER_WRITE_SECONDS: &str = "fairpost_ledger_write_seconds";
/// Seconds for one synced batch to the witness database.
pub const WITNESS_FSYNC_SECONDS: &str = "fairpost_witness_fsync_seconds";

/// Bytes that may still be written to the file system of the data folder.
pub const DISK_FREE_BYTES: &str = "fairpost_disk_free_bytes";
/// Bytes of that file system in all.
pub const DISK_SIZE_BYTES: &str = "fairpost_disk_size_bytes";

/// Tells the installed recorder what the metrics of this module mean. Call it once, after installing it.
pub fn describe() {
    describe_histogram!(LOG_FSYNC_SECONDS, Unit::Seconds, "Time to write and sync one batch to the Raft log");
    describe_histogram!(LEDGER_WRITE_SECONDS, Unit::Seconds, "Time to write one batch to the ledger");
    describe_histogram!(
        WITNESS_FSYNC_SECONDS,
        Unit::Seconds,
        "Time to write and sync one batch to the witness database"
    );
    for name in [LOG_FSYNC_SECONDS, LEDGER_WRITE_SECONDS, WITNESS_FSYNC_SECONDS] {
        let _ = histogram!(name);
    }
    describe_gauge!(
        DISK_FREE_BYTES,
        Unit::Bytes,
        "Free bytes available to this server on the file system of its data directory"
    );
    describe_gauge!(DISK_SIZE_BYTES, Unit::Bytes, "Size of the file system of the data directory");
}

/// Records how long one batch took.
pub(super) fn wrote(store: DatabaseKind, durability: Durability, elapsed: Duration) {
    match (store, durability) {
        (DatabaseKind::Log, Durability::Synced) => histogram!(LOG_FSYNC_SECONDS).record(elapsed),
        (DatabaseKind::Witness, Durability::Synced) => histogram!(WITNESS_FSYNC_SECONDS).record(elapsed),
        (DatabaseKind::Ledger, _) => histogram!(LEDGER_WRITE_SECONDS).record(elapsed),
        (DatabaseKind::Log | DatabaseKind::Witness, Durability::Buffered) => {}
    }
}

/// Looks how full the file system of this folder is. It waits for the disk, if that hangs.
pub fn sample(folder: &Path) {
    let Ok(found) = rustix::fs::statvfs(folder) else { return };
    // What only root may use is not free for this node.
    gauge!(DISK_FREE_BYTES).set(found.f_bavail as f64 * found.f_frsize as f64);
    gauge!(DISK_SIZE_BYTES).set(found.f_blocks as f64 * found.f_frsize as f64);
}
