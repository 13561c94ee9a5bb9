//! Searches the ledger's entries by content.

use fairpost_proto::ids::{Digest, ExchangeId};
use fairpost_proto::verdict_leaf::VotingRound;

use super::ledger::records::of_round;
use super::{Error, Ledger};
use crate::ledger::{AppliedEntryRecord, DecidedMailRecord, LedgerState};

impl Ledger {
    /// The exchange as this round had it.
    pub fn exchange_in(
        &self,
        id: &ExchangeId,
        round: VotingRound,
    ) -> Result<Option<DecidedMailRecord>, Error> {
        Ok(of_round(&self.generation().database, id, round)?.map(|(exchange, _)| exchange))
    }

    /// Whether `sequence` was the ledger's last entry, and this its history, when Raft's log was applied as far as `index`. It must be by now.
    ///
    /// An `index` before that entry won't do, though what stands in between only comes again: a liar may have put the next entry before this one. It
    /// was void here, and would count for whoever goes on from there.
    pub fn had(&self, index: u64, sequence: u64, history: &Digest) -> Result<bool, Error> {
        let found = match self.block(sequence)? {
            Some(block) => (block.index <= index).then_some(block.history),
            None => (sequence == 0).then(|| LedgerState::empty().history),
        };
        let next = self.block(sequence.saturating_add(1))?;
        Ok(found.as_ref() == Some(history) && next.is_none_or(|next| next.index > index))
    }

    /// Sequence of the first entry of which `reached` is true, where it stays true from some entry on; one above the last if
    /// there is none. Looks at as many entries as their number has bits.
    pub fn first_entry(&self, reached: impl Fn(&AppliedEntryRecord) -> bool) -> Result<u64, Error> {
        let (mut from, mut to) = (1, self.state().sequence.saturating_add(1));
        while from < to {
            let middle = from.midpoint(to);
            match self.block(middle)? {
                Some(block) if reached(&block) => to = middle,
                Some(_) => from = middle.saturating_add(1),
                // The ledger has become another one meanwhile, and a shorter one.
                None => to = middle,
            }
        }
        Ok(from)
    }
}
