//! Chooses the entry at which this server's snapshots end.
//!
//! # Specification
//!
//! A snapshot ends at the last checkpoint: the last entry for which this server can prove that a quorum signed the log.
//! The receiver accepts nothing else. Later entries may never get enough votes, because they decide nothing, or because
//! a server withheld its vote and is gone. Raft replicates them normally.
//!
//! # Relies on
//!
//! - The log is not purged beyond that entry (`server::SignerRaftLogReader`).
//!
//! # Guarantees
//!
//! - The records are those that existed before the next entry was applied
//!   (`a_snapshot_up_to_an_earlier_entry_is_the_one_that_was_taken_then`).
//! - No snapshot ends earlier than the previous one. If the log lacks the entries after the checkpoint, as a recreated
//!   log does, the snapshot covers the whole ledger
//!   (`where_the_log_lacks_what_comes_next_a_snapshot_goes_as_far_as_the_ledger`).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

use crate::consensus::LogStore;
use crate::consensus::state_machine_trait::Error;
use crate::signing::store::Store;
use crate::store::{Ledger, LedgerReadView};

/// Decides at which entry snapshots end.
#[derive(Clone)]
pub struct SnapshotEndIndexPolicy {
    witness: Store,
    log: LogStore,
    /// The highest sequence at which a snapshot has ended.
    furthest: Arc<AtomicU64>,
}

impl SnapshotEndIndexPolicy {
    /// `witness` supplies the checkpoint, and `log` the entries after it.
    pub fn new(witness: Store, log: LogStore) -> Self {
        Self { witness, log, furthest: Arc::default() }
    }

    /// Limits the ledger's records to those that go into a snapshot.
    pub(super) fn cut(&self, ledger: &Ledger, records: LedgerReadView) -> Result<LedgerReadView, Error> {
        let vouched = self.witness.checkpoint().max(ledger.taken());
        let end = vouched.max(self.furthest.load(Ordering::SeqCst));
        let place = if end < records.sequence() { self.place(ledger, end)? } else { None };
        let records = match place {
            Some(position) => records
                .up_to(end, &position)
                .map_err(|error| Error::new("reading an earlier state of the ledger", error))?,
            None => records,
        };
        self.furthest.fetch_max(records.sequence(), Ordering::SeqCst);
        Ok(records)
    }

    /// The Raft position just before the ledger entry that follows `sequence`; `None` if the log no longer has it.
    fn place(&self, ledger: &Ledger, sequence: u64) -> Result<Option<Bytes>, Error> {
        let next = ledger.block(sequence.saturating_add(1));
        let next = next.map_err(|error| Error::new("reading the ledger", error))?.map(|next| next.index);
        let Some((next, before)) = next.and_then(|next| Some((next, next.checked_sub(1)?))) else {
            return Ok(None);
        };
        let reading = |error| Error::new("reading the log", error);
        // In this order: while the next entry is there, nothing behind the position was purged.
        let position = self.log.position(Some(before)).map_err(reading)?;
        let there = self.log.first_seen(next).map_err(reading)?.is_some();
        Ok(position.filter(|_| there))
    }
}
