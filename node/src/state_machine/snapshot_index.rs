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
//!   (`a_snapshot_covers_the_whole_ledger_if_the_log_is_purged_past_the_checkpoint`).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

use crate::consensus::LogStore;
use crate::consensus::state_machine_trait::Error;
use crate::signing::store::Store;
use crate::store::{Ledger, LedgerReadView};

/// Decides at which entry snapshots end.
#[derive(Clone)]
pub(crate) struct SnapshotEndIndexPolicy {
    witness: Store,
    log: LogStore,
    /// The highest sequence at which a snapshot has ended.
    highest_end: Arc<AtomicU64>,
}

impl SnapshotEndIndexPolicy {
    /// `witness` supplies the checkpoint, and `log` the entries after it.
    pub(crate) fn new(witness: Store, log: LogStore) -> Self {
        Self { witness, log, highest_end: Arc::default() }
    }

    /// Limits the ledger's records to those that go into a snapshot.
    pub(super) fn limit_records(
        &self,
        ledger: &Ledger,
        records: LedgerReadView,
    ) -> Result<LedgerReadView, Error> {
        // The last entry that came in a snapshot is a checkpoint too.
        let checkpoint = self.witness.checkpoint().max(ledger.last_snapshot_sequence());
        let end = checkpoint.max(self.highest_end.load(Ordering::SeqCst));
        let end_position =
            if end < records.sequence() { self.raft_position_after(ledger, end)? } else { None };
        let records = match end_position {
            Some(position) => records
                .up_to(end, &position)
                .map_err(|error| Error::new("reading an earlier state of the ledger", error))?,
            None => records,
        };
        self.highest_end.fetch_max(records.sequence(), Ordering::SeqCst);
        Ok(records)
    }

    /// The Raft position just before the ledger entry that follows `sequence`; `None` if the log no longer has it.
    fn raft_position_after(&self, ledger: &Ledger, sequence: u64) -> Result<Option<Bytes>, Error> {
        let next_block = ledger.block(sequence.saturating_add(1));
        let next =
            next_block.map_err(|error| Error::new("reading the ledger", error))?.map(|next| next.index);
        let Some((next_index, end_index)) =
            next.and_then(|next_index| Some((next_index, next_index.checked_sub(1)?)))
        else {
            return Ok(None);
        };
        let read_error = |error| Error::new("reading the log", error);
        // Read the position first: if the next entry is still in the log afterwards, no entry after the position was
        // purged.
        let position = self.log.position(Some(end_index)).map_err(read_error)?;
        let has_next_entry = self.log.first_seen(next_index).map_err(read_error)?.is_some();
        Ok(position.filter(|_| has_next_entry))
    }
}
