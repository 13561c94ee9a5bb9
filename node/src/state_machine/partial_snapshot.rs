//! Keeps the received part of an interrupted snapshot.
//!
//! A leader change aborts a transfer. If elections were more frequent than a transfer takes, a lagging server would
//! never catch up. So the next transfer resumes where the last one stopped, whoever sends it.

use std::sync::Arc;
use std::time::Duration;

use fairpost_witness::ledger::{AppliedEntryRecord, LedgerPosition, RebuildProgress};
use parking_lot::Mutex;
use tokio::runtime;

use crate::store::StagedLedger;

/// How long a partial snapshot is kept, since the disk may be short of space.
const RETENTION_TIME: Duration = Duration::from_secs(600);

/// A partially received ledger, staged next to the current one.
pub(super) struct PartialLedger {
    /// Where it ends; none if it is empty.
    pub(super) progress: Option<RebuildProgress>,
    pub(super) staging: StagedLedger,
    pub(super) last_block: Option<AppliedEntryRecord>,
}

impl PartialLedger {
    pub(super) fn position(&self) -> Option<LedgerPosition> {
        self.progress.as_ref().map(RebuildProgress::position)
    }
}

/// The last interrupted snapshot, if it is still kept.
#[derive(Clone, Default)]
pub(super) struct PartialSnapshot(Arc<Mutex<Option<PartialLedger>>>);

impl PartialSnapshot {
    /// The position up to which it was received.
    pub(super) fn position(&self) -> Option<LedgerPosition> {
        self.0.lock().as_ref().and_then(PartialLedger::position)
    }

    pub(super) fn take(&self) -> Option<PartialLedger> {
        self.0.lock().take()
    }

    /// Keeps `partial` for the next transfer, and discards it if it has not advanced after [`RETENTION_TIME`].
    pub(super) fn save(&self, partial: PartialLedger) {
        let (position, slot) = (partial.position(), Arc::downgrade(&self.0));
        *self.0.lock() = Some(partial);
        runtime::Handle::current().spawn(async move {
            tokio::time::sleep(RETENTION_TIME).await;
            let Some(slot) = slot.upgrade() else { return };
            let expired_ledger = slot.lock().take_if(|partial| partial.position() == position);
            // Removing a database takes a while.
            tokio::task::spawn_blocking(move || drop(expired_ledger));
        });
    }
}
