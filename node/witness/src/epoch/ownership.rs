//! Whether this member may vote on an exchange, given the epoch's bounds.

use fairpost_proto::ids::{ExchangeId, Span, Timestamp};

use super::tenure::creation_time;
use crate::epoch::tenure::InheritedMailStatus;
use crate::signing::engine::{SignedMessageRebuilder, Storage};

impl<F: Storage> SignedMessageRebuilder<F> {
    /// Whether the members of this epoch decide this exchange.
    pub(crate) fn is_of_this_epoch(&self, exchange: &ExchangeId) -> Result<bool, F::Error> {
        // Without bounds the NRO does not matter, which saves a read.
        let record =
            if self.storage().tenure().is_bounded() { self.storage().exchange(exchange)? } else { None };
        Ok(self.decides_mail(&record.map(|record| record.nro).unwrap_or_default()))
    }

    /// Whether the members of this epoch decide the exchange of this NRO, which need not be in the ledger.
    pub(crate) fn decides_mail(&self, nro: &[u8]) -> bool {
        let (storage, tenure) = (self.storage(), self.storage().tenure());
        // A member decides nothing if it may have lost state of this epoch, or still awaits the inherited revocations.
        !tenure.may_have_lost_state()
            && storage.revocations().is_complete()
            && tenure.votes_for(nro, |id, created| storage.inherited_status(id, created))
    }

    /// Whether this exchange is known to belong permanently to an earlier epoch.
    pub fn is_of_earlier_epoch(&self, exchange: &ExchangeId) -> Result<bool, F::Error> {
        let (storage, tenure) = (self.storage(), self.storage().tenure());
        if !tenure.has_closings() {
            return Ok(false);
        }
        let Some(record) = storage.exchange(exchange)? else { return Ok(false) };
        let status =
            tenure.awaiting_closings(&record.nro).map(|(id, created)| storage.inherited_status(&id, created));
        Ok(status == Some(InheritedMailStatus::Earlier))
    }

    /// Whether an earlier epoch has certified a verdict for this exchange, and passed it on without a token.
    pub fn has_inherited_certificate(&self, exchange: &ExchangeId) -> Result<bool, F::Error> {
        Ok(self.storage().inherited_state(exchange)?.is_some_and(|inherited| inherited.certificate.is_some()))
    }

    /// Whether this member may have voted on an exchange that was created after `time`.
    pub(crate) fn may_have_voted_since(&self, time: Timestamp, skew: Span) -> Result<bool, F::Error> {
        // Ballots of versions before 0.5.0 have no time, so only the ledger can date them.
        Ok(self.storage().last_applied() < self.storage().last_voted_sequence()?
            || self.latest_creation(time, skew)?.is_some())
    }

    /// The latest creation time of an exchange that this member may have voted on, if that is later than `after`. It
    /// needs no clock: an exchange's creation time is at most `skew` later than its entry's time.
    pub(crate) fn latest_creation(
        &self,
        after: Timestamp,
        skew: Span,
    ) -> Result<Option<Timestamp>, F::Error> {
        let mut latest = after.max(self.storage().latest_direct_creation()?);
        let last_applied = self.storage().last_applied();
        let mut lacks_entries = last_applied < self.storage().last_voted_sequence()?;
        for sequence in (1..=last_applied).rev() {
            let Some(block) = self.storage().block(sequence)? else {
                lacks_entries = true;
                break;
            };
            let max_created_at = block.time.plus(skew);
            if max_created_at <= latest {
                break;
            }
            for leaf in &block.leaves {
                // If the NRO is erased, assume the latest creation time that its entry allows.
                let record = self.storage().exchange(&leaf.exchange)?;
                latest = latest
                    .max(record.and_then(|record| creation_time(&record.nro)).unwrap_or(max_created_at));
            }
        }
        if lacks_entries {
            // Fall back on the time of the latest entry in which this member has voted.
            latest = latest.max(self.storage().latest_ballot_time()?.plus(skew));
        }
        // Exchanges from truncated forks are no longer in the ledger, but their evidence was saved.
        for exchange in self.storage().exchanges_with_saved_evidence()? {
            // Count only those with a vote: inherited evidence is saved too, and another member can supply that with
            // any date.
            if self.storage().voted_round(&exchange)?.is_some() {
                let saved_evidence = self.storage().saved_evidence(&exchange)?;
                latest = saved_evidence
                    .iter()
                    .filter_map(|command| creation_time(&command.nro))
                    .fold(latest, Timestamp::max);
            }
        }
        Ok((latest > after).then_some(latest))
    }
}
