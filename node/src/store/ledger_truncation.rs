//! Undoes the ledger's last entries when a fork is truncated ([`crate::recovery::log_fork`]).

use std::collections::BTreeMap;

use bytes::Bytes;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::ExchangeId;

use super::ledger::records::{
    BLOCKS, DROPPED, EARLIER, EXCHANGES, MEMBERSHIP, META, POSITION, STATE, TAKEN, VOUCHERS, state_at,
};
use super::{Durability, Error, Ledger, ScanOrder, WriteOps, proved_up_to_index, revocations};
use crate::consensus::log_id_encoding::RaftStateAfterReset;
use crate::ledger::AppliedEntryRecord;

impl Ledger {
    /// Undoes all entries after `to`, and sets the applied position to `position`, atomically and synced. Tokens are
    /// kept, since they are valid whatever the order. So are the evidence log's nodes, which are overwritten as it
    /// grows again.
    ///
    /// # Errors
    ///
    /// If the ledger has no entry `to`, or the disk fails.
    pub async fn undo(&self, to: u64, position: Bytes) -> Result<(), Error> {
        self.undo_with(to, position, None).await
    }

    /// Like `undo`, at the start of a new era with these members. Earlier versions, which do not know eras, refuse the
    /// data directory from then on.
    ///
    /// # Errors
    ///
    /// As [`Ledger::undo`].
    pub async fn undo_into(&self, to: u64, footing: &RaftStateAfterReset) -> Result<(), Error> {
        self.home().folder().raise()?;
        self.undo_with(to, footing.position.clone(), Some(footing.membership.clone())).await
    }

    async fn undo_with(&self, to: u64, position: Bytes, membership: Option<Bytes>) -> Result<(), Error> {
        let _paused = self.pause().await;
        let generation = self.generation();
        let (database, mut ops) = (&generation.database, WriteOps::new());
        let corrupt = |reason: String| Error::Corrupt { path: database.path().to_owned(), reason };
        let block = |sequence| {
            let missing = || corrupt(format!("ledger block {sequence} is missing"));
            self.block(sequence)?.ok_or_else(missing)
        };
        let state = state_at(database, to)?;
        let mut undone: BTreeMap<ExchangeId, VotingRound> = BTreeMap::new();
        for sequence in to.saturating_add(1)..=self.state().sequence {
            let AppliedEntryRecord { leaves, revocations, .. } = block(sequence)?;
            ops.delete(BLOCKS, sequence.to_be_bytes());
            for revocation in revocations {
                if let Some(key) = revocations::key(&revocation) {
                    ops.delete(META, key);
                }
            }
            for leaf in leaves {
                // Rounds ascend: the first that is met is the lowest.
                undone.entry(leaf.exchange).or_insert(leaf.round);
            }
        }
        for (exchange, round) in undone {
            let mut stands = None;
            for earlier in database.prefix(EARLIER, exchange.as_bytes(), ScanOrder::Ascending)? {
                let (key, record) = earlier?;
                let held = key.get(32..).and_then(|round| round.try_into().ok()).map(u32::from_be_bytes);
                if held.is_some_and(|held| held < round.get()) {
                    stands = Some((key, record));
                } else {
                    ops.delete(EARLIER, key);
                }
            }
            match stands {
                None => ops.delete(EXCHANGES, exchange.as_bytes()),
                Some((key, record)) => {
                    ops.delete(EARLIER, key).put(EXCHANGES, exchange.as_bytes(), record.into_vec())
                }
            };
        }
        ops.put(META, STATE, state.to_bytes()).put(META, POSITION, position);
        let next = to.saturating_add(1);
        if proved_up_to_index::from(database)? > next {
            proved_up_to_index::put(&mut ops, next, &state.history);
        }
        for (key, most) in [(DROPPED, next), (TAKEN, to)] {
            let held = database.get(META, key)?.and_then(|bytes| bytes.try_into().ok());
            if held.map(u64::from_be_bytes).is_some_and(|held| held > most) {
                ops.put(META, key, most.to_be_bytes().to_vec());
            }
        }
        if self.taken() > to {
            ops.delete(META, VOUCHERS);
        }
        if let Some(membership) = membership {
            ops.put(META, MEMBERSHIP, membership);
        }
        self.write(ops, Durability::Synced).await?;
        self.stands_at(state);
        Ok(())
    }
}
