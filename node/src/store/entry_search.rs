//! Searches the ledger's entries by content.

use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{Digest, ExchangeId};
use fairpost_witness::ledger::{AppliedEntryRecord, DecidedMailRecord, LedgerState};

use super::ledger::records::record_of_round;
use super::{Error, Ledger};

impl Ledger {
    /// The exchange's record from this voting round.
    pub(crate) fn exchange_in(
        &self,
        id: &ExchangeId,
        round: VotingRound,
    ) -> Result<Option<DecidedMailRecord>, Error> {
        Ok(record_of_round(&self.generation().database, id, round)?.map(|(exchange, _)| exchange))
    }

    /// Whether `sequence` was the ledger's last entry, with this history digest, when Raft's log was applied up to
    /// `index`. The log must already be applied that far.
    ///
    /// An `index` before that entry is not enough, even though the entries in between would only be replayed: a
    /// Byzantine leader may have put the next entry before this one. That entry had no effect here, but would take
    /// effect on a node that continues from `index`.
    pub(crate) fn had(&self, index: u64, sequence: u64, history: &Digest) -> Result<bool, Error> {
        let stored_history = match self.block(sequence)? {
            Some(block) => (block.index <= index).then_some(block.history),
            None => (sequence == 0).then(|| LedgerState::empty().history),
        };
        let next = self.block(sequence.saturating_add(1))?;
        Ok(stored_history.as_ref() == Some(history) && next.is_none_or(|next| next.index > index))
    }

    /// Binary search for the sequence of the first entry for which `predicate` is true; one above the last if there is
    /// none. `predicate` must stay true for all later entries.
    pub(crate) fn first_entry(&self, predicate: impl Fn(&AppliedEntryRecord) -> bool) -> Result<u64, Error> {
        let (mut low, mut high) = (1, self.state().sequence.saturating_add(1));
        while low < high {
            let middle = low.midpoint(high);
            match self.block(middle)? {
                Some(block) if predicate(&block) => high = middle,
                Some(_) => low = middle.saturating_add(1),
                // The ledger was truncated or replaced by a shorter one during the search.
                None => high = middle,
            }
        }
        Ok(low)
    }
}
