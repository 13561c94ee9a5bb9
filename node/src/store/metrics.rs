//! The store's metrics: write latency.
//!
//! | name | measures |
//! |---|---|
//! | `fairpost_log_fsync_seconds` | one synced batch to the Raft log: entries and votes |
//! | `fairpost_ledger_write_seconds` | one batch to the ledger, synced or not |
//! | `fairpost_witness_fsync_seconds` | one synced batch to the witness database |
//!
//! Every receipt waits for both syncs on several servers, so a slow disk shows here first.

use std::time::Duration;

use metrics::{Unit, describe_histogram, histogram};

use super::{DatabaseKind, Durability};

/// Seconds for one synced batch to the Raft log.
pub(crate) const LOG_FSYNC_SECONDS: &str = "fairpost_log_fsync_seconds";
/// Seconds for one batch to the ledger.
pub(crate) const LEDGER_WRITE_SECONDS: &str = "fairpost_ledger_write_seconds";
/// Seconds for one synced batch to the witness database.
pub(crate) const WITNESS_FSYNC_SECONDS: &str = "fairpost_witness_fsync_seconds";

/// Tells the installed recorder what the metrics of this module mean. Call it once, after installing it.
pub(crate) fn describe() {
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
}

/// Records how long one batch took.
pub(super) fn record_write_latency(store: DatabaseKind, durability: Durability, elapsed: Duration) {
    match (store, durability) {
        (DatabaseKind::Log, Durability::Synced) => histogram!(LOG_FSYNC_SECONDS).record(elapsed),
        (DatabaseKind::Witness, Durability::Synced) => histogram!(WITNESS_FSYNC_SECONDS).record(elapsed),
        (DatabaseKind::Ledger, _) => histogram!(LEDGER_WRITE_SECONDS).record(elapsed),
        (DatabaseKind::Log | DatabaseKind::Witness, Durability::Buffered) => {}
    }
}
