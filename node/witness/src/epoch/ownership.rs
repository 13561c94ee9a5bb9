//! Whether this member may vote on an exchange in its ledger, given the epoch's bounds.

use fairpost_proto::ids::{ExchangeId, Span, Timestamp};

use super::tenure::created;
use crate::epoch::tenure::InheritedMailStatus;
use crate::signing::engine::{SignedMessageRebuilder, Storage};

/// Maximum number of entries scanned for a recently created exchange. If there are more, one very likely exists.
const LOOKED_THROUGH: usize = 10_000;

impl<F: Storage> SignedMessageRebuilder<F> {
    /// Whether the members of this epoch decide this exchange.
    pub fn is_of_this_epoch(&self, exchange: &ExchangeId) -> Result<bool, F::Error> {
        let (facts, tenure) = (&self.facts, self.facts.tenure());
        if tenure.is_forgotten() || !facts.revocations().is_complete() {
            return Ok(false);
        }
        if !tenure.is_bounded() {
            return Ok(true);
        }
        let Some(held) = facts.exchange(exchange)? else { return Ok(false) };
        Ok(tenure.votes_for(&held.nro, |id, created| facts.ownership(id, created)))
    }

    /// Whether this exchange is known to belong permanently to an earlier epoch.
    pub fn is_of_earlier_epoch(&self, exchange: &ExchangeId) -> Result<bool, F::Error> {
        let (facts, tenure) = (&self.facts, self.facts.tenure());
        if !tenure.has_closings() {
            return Ok(false);
        }
        let Some(held) = facts.exchange(exchange)? else { return Ok(false) };
        let status = tenure.awaiting_closings(&held.nro).map(|(id, created)| facts.ownership(&id, created));
        Ok(status == Some(InheritedMailStatus::Earlier))
    }

    /// Whether an earlier epoch has certified a verdict for this exchange, and passed it on without a token.
    pub fn has_inherited_certificate(&self, exchange: &ExchangeId) -> Result<bool, F::Error> {
        Ok(self.facts.inherited(exchange)?.is_some_and(|inherited| inherited.certificate.is_some()))
    }

    /// Whether the ledger or a truncated fork may contain an exchange created after `time`. An exchange's creation time
    /// is at most `skew` later than its entry's time.
    pub fn has_any_since(&self, time: Timestamp, skew: Span) -> Result<bool, F::Error> {
        // A ledger that has shrunk does not show all votes, and an erased NRO shows no creation time.
        if self.facts.last() < self.facts.last_chosen()? {
            return Ok(true);
        }
        let is_later = |nro: &[u8]| created(nro).is_none_or(|created| created > time);
        for exchange in self.facts.all_left()? {
            if self.facts.left(&exchange)?.iter().any(|demand| is_later(&demand.nro)) {
                return Ok(true);
            }
        }
        let last = self.facts.last();
        for sequence in (0..=last).rev().take(LOOKED_THROUGH) {
            let Some(block) = self.facts.block(sequence)? else { return Ok(sequence > 0) };
            if block.time.plus(skew) <= time {
                return Ok(false);
            }
            for leaf in &block.leaves {
                if self.facts.exchange(&leaf.exchange)?.is_some_and(|held| is_later(&held.nro)) {
                    return Ok(true);
                }
            }
        }
        Ok(last >= LOOKED_THROUGH as u64)
    }
}
