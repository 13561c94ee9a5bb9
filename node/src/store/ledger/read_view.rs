//! A consistent view of the ledger, from which a Raft snapshot is sent.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use fairpost_witness::ledger::{AppliedEntryRecord, LedgerPosition, LedgerState};

use super::Ledger;
use super::records::{
    BLOCKS, MEMBERSHIP, META, RAFT_POSITION, STATE, block, or_corrupt, record_of_round, state_at,
};
use crate::store::snapshot_install::LedgerDatabase;
use crate::store::{Error, ScanOrder};

impl Ledger {
    /// A view of the current records from which the rest of the ledger can be rebuilt, to be read later.
    pub fn records(&self) -> Result<LedgerReadView, Error> {
        self.0.snapshot_readers.fetch_add(1, Ordering::SeqCst);
        let (generation, reader_guard) =
            (self.generation(), ReaderGuard(Arc::clone(&self.0.snapshot_readers)));
        let (state, position, membership) = {
            let view = generation.database.view();
            (view.get(META, STATE)?, view.get(META, RAFT_POSITION)?, view.get(META, MEMBERSHIP)?)
        };
        let state = match state {
            Some(bytes) => or_corrupt(&generation.database, LedgerState::parse(&bytes))?,
            None => LedgerState::empty(),
        };
        Ok(LedgerReadView { generation, state, position, membership, _reader_guard: reader_guard })
    }
}

/// Counts as a reader until it is dropped.
struct ReaderGuard(Arc<AtomicUsize>);

impl Drop for ReaderGuard {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

pub struct LedgerReadView {
    generation: Arc<LedgerDatabase>,
    state: LedgerState,
    /// Up to where Raft's log was applied, in the consensus layer's own encoding.
    pub position: Option<Vec<u8>>,
    /// The last membership that it set.
    pub membership: Option<Vec<u8>>,
    _reader_guard: ReaderGuard,
}

impl LedgerReadView {
    /// Sequence of the last entry in this view.
    pub(crate) const fn sequence(&self) -> u64 {
        self.state.sequence
    }

    /// Limits the view to an earlier entry, at which Raft's log was applied up to `position`. Signed messages that
    /// retention has dropped since then are missing.
    ///
    /// # Errors
    ///
    /// If there is no such entry, or the disk fails.
    pub(crate) fn up_to(self, sequence: u64, position: &[u8]) -> Result<Self, Error> {
        let state = state_at(&self.generation.database, sequence)?;
        Ok(Self { state, position: Some(position.to_vec()), ..self })
    }

    /// Passes every record to `sink`: first the state, then each block followed by its exchanges. Blocks are immutable,
    /// and each voting round's record is kept, so a slow read is still consistent.
    ///
    /// If `receiver_position` is a position in this ledger, the records up to it are replaced by that position.
    pub fn read<E: From<Error>>(
        &self,
        receiver_position: Option<LedgerPosition>,
        sink: &mut dyn FnMut(SnapshotRecord<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let database = &self.generation.database;
        sink(SnapshotRecord::State(&self.state.to_bytes()))?;
        let start = match receiver_position {
            Some(position) if self.begins_with(&position)? => position,
            _ => LedgerPosition { sequence: 0, exchange_count: 0, history: LedgerState::empty().history },
        };
        if start.sequence > 0 {
            sink(SnapshotRecord::Held(&start.to_bytes()))?;
        }
        let (first, end) =
            (start.sequence.to_be_bytes(), self.state.sequence.saturating_add(1).to_be_bytes());
        for row in database.range(BLOCKS, &first, Some(&end), ScanOrder::Ascending)? {
            let bytes = row?.1;
            let block = or_corrupt(database, AppliedEntryRecord::parse(&bytes))?;
            let leaves_to_skip =
                if block.sequence == start.sequence { start.exchange_count as usize } else { 0 };
            if block.sequence > start.sequence {
                sink(SnapshotRecord::Block(&bytes))?;
            }
            for leaf in block.leaves.iter().skip(leaves_to_skip) {
                let missing_error = || Error::Corrupt {
                    path: database.path().to_owned(),
                    reason: format!(
                        "ledger block {} refers to mail {}, whose record is missing",
                        block.sequence, leaf.exchange
                    ),
                };
                let (exchange, _) =
                    record_of_round(database, &leaf.exchange, leaf.round)?.ok_or_else(missing_error)?;
                sink(SnapshotRecord::Exchange(&exchange.to_bytes()))?;
            }
        }
        Ok(())
    }

    fn begins_with(&self, position: &LedgerPosition) -> Result<bool, Error> {
        let is_in_range = (1..=self.state.sequence).contains(&position.sequence);
        let block = if is_in_range { block(&self.generation.database, position.sequence)? } else { None };
        Ok(block.is_some_and(|block| block.history == position.history))
    }
}

/// A record that a snapshot carries, as it is stored.
#[derive(Clone, Copy, Debug)]
pub enum SnapshotRecord<'b> {
    Block(&'b [u8]),
    Exchange(&'b [u8]),
    State(&'b [u8]),
    /// Replaces the records that the receiver already has: the position at which they end ([`LedgerPosition`]).
    Held(&'b [u8]),
}
