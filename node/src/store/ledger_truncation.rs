//! Undoes the ledger's last entries when a fork is truncated ([`crate::recovery::log_fork`]).

use std::collections::BTreeMap;

use bytes::Bytes;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::ExchangeId;
use fairpost_witness::ledger::AppliedEntryRecord;

use super::ledger::records::{
    BLOCKS, CHECKPOINT_VOTES, EARLIER_ROUNDS, EXCHANGES, FIRST_RETAINED_SEQUENCE, LAST_SNAPSHOT_SEQUENCE,
    META, RAFT_POSITION, STATE, state_at,
};
use super::{Durability, Error, Ledger, ScanOrder, WriteOps, proved_up_to_index, revocations};

impl Ledger {
    /// Undoes all entries after `to`, and sets the applied position to `position`, atomically and synced. Tokens are
    /// kept, since they are valid whatever the order. So are the evidence log's nodes, which are overwritten as it
    /// grows again.
    ///
    /// # Errors
    ///
    /// If the ledger has no entry `to`, or the disk fails.
    pub(crate) async fn undo(&self, to: u64, position: Bytes) -> Result<(), Error> {
        let _paused = self.pause_commits().await;
        let generation = self.generation();
        let (database, mut ops) = (&generation.database, WriteOps::new());
        let corrupt = |reason: String| Error::Corrupt { path: database.path().to_owned(), reason };
        let block = |sequence| {
            let missing_error = || corrupt(format!("ledger block {sequence} is missing"));
            self.block(sequence)?.ok_or_else(missing_error)
        };
        let state = state_at(database, to)?;
        let mut first_undone_rounds: BTreeMap<ExchangeId, VotingRound> = BTreeMap::new();
        for sequence in to.saturating_add(1)..=self.state().sequence {
            let AppliedEntryRecord { leaves, revocations, .. } = block(sequence)?;
            ops.delete(BLOCKS, sequence.to_be_bytes());
            for revocation in revocations {
                if let Some(key) = revocations::key(&revocation) {
                    ops.delete(META, key);
                }
            }
            for leaf in leaves {
                // Rounds ascend with the entries, so the first one found is the lowest.
                first_undone_rounds.entry(leaf.exchange).or_insert(leaf.round);
            }
        }
        for (exchange, round) in first_undone_rounds {
            let mut latest_remaining = None;
            for row in database.prefix(EARLIER_ROUNDS, exchange.as_bytes(), ScanOrder::Ascending)? {
                let (key, record) = row?;
                let stored_round =
                    key.get(32..).and_then(|round| round.try_into().ok()).map(u32::from_be_bytes);
                if stored_round.is_some_and(|stored_round| stored_round < round.get()) {
                    latest_remaining = Some((key, record));
                } else {
                    ops.delete(EARLIER_ROUNDS, key);
                }
            }
            match latest_remaining {
                None => ops.delete(EXCHANGES, exchange.as_bytes()),
                Some((key, record)) => {
                    ops.delete(EARLIER_ROUNDS, key).put(EXCHANGES, exchange.as_bytes(), record.into_vec())
                }
            };
        }
        ops.put(META, STATE, state.to_bytes()).put(META, RAFT_POSITION, position);
        let next = to.saturating_add(1);
        if proved_up_to_index::first_unproved(database)? > next {
            proved_up_to_index::put(&mut ops, next, &state.history);
        }
        for (key, max_sequence) in [(FIRST_RETAINED_SEQUENCE, next), (LAST_SNAPSHOT_SEQUENCE, to)] {
            let watermark = database.get(META, key)?.and_then(|bytes| bytes.try_into().ok());
            if watermark.map(u64::from_be_bytes).is_some_and(|watermark| watermark > max_sequence) {
                ops.put(META, key, max_sequence.to_be_bytes().to_vec());
            }
        }
        if self.last_snapshot_sequence() > to {
            ops.delete(META, CHECKPOINT_VOTES);
        }
        self.write(ops, Durability::Synced).await?;
        self.rewind_state(state);
        Ok(())
    }
}
