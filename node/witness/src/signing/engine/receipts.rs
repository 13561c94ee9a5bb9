//! Which receipt a member reports in its statements and closings, and with which time.

use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::{self, Nro};
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{ExchangeId, Timestamp, Verdict};
use fairpost_proto::log_entry::ClientCommand;

use super::{SigningEngine, Storage};
use crate::ledger::DecidedMailRecord;
use crate::signing::persistent_state::ReceiptArrivalRecord;
use crate::signing::safety_rules;

impl<F: Storage> SigningEngine<F> {
    /// The first receipt that this member saw, and when. It must be valid at that time and not revoked, because opening
    /// a round requires submitting it. Each receipt has its own time, or a late one could take that of a revoked one.
    pub(crate) fn first_receipt(
        &self,
        id: &ExchangeId,
        rounds: &[DecidedMailRecord],
    ) -> Result<Option<(Timestamp, ClientCommand)>, F::Error> {
        let view = &self.stored_state.member.view;
        let mut receipts = self.dated_receipts(id, rounds)?;
        receipts.sort_by_key(|(seen_at, _)| *seen_at);
        let earliest = receipts.first().map(|(seen_at, _)| *seen_at);
        let borrowed_time =
            earliest.filter(|_| is_rule_disabled_in_test!(self.stored_state.storage(), ReceiptTimes));
        for (seen_at, command) in receipts {
            let Ok(nro) = Signed::<Nro>::parse(&command.nro) else { continue };
            // A Byzantine closing can postdate an inherited receipt, and no member would vote for that time yet.
            let seen_at = borrowed_time.unwrap_or(seen_at).min(self.now.clock);
            let seen_at = safety_rules::reportable_receipt_time(
                seen_at,
                nro.payload().terms.created,
                view.parameters().skew,
            );
            let nrr = command.evidence.as_deref();
            if !self.stored_state.relies_on_revoked(&command)?
                && evidence::check(view, command.verdict, &command.nro, nrr, seen_at).is_ok()
            {
                return Ok(Some((seen_at, command)));
            }
        }
        Ok(None)
    }

    /// The stored receipt with its time, and the ledger's with the arrival times of their entries. A receipt in the
    /// ledger counts as seen by now, however it got there.
    fn dated_receipts(
        &self,
        id: &ExchangeId,
        rounds: &[DecidedMailRecord],
    ) -> Result<Vec<(Timestamp, ClientCommand)>, F::Error> {
        let (storage, mut receipts) = (self.stored_state.storage(), Vec::new());
        match storage.receipt(id)? {
            Some(ReceiptArrivalRecord { seen_at, nro_and_nrr: Some((nro, nrr)) }) => {
                receipts
                    .push((seen_at, ClientCommand { verdict: Verdict::Released, nro, evidence: Some(nrr) }));
            }
            // The time is that of a receipt in a log, but the record does not say of which one.
            Some(ReceiptArrivalRecord { seen_at, nro_and_nrr: None }) => {
                let mut commands = self.stored_state.evidence(id)?;
                commands.retain(|command| command.verdict == Verdict::Released);
                if self.stored_state.without_revoked_evidence(commands.clone())? == commands {
                    receipts.extend(commands.into_iter().map(|command| (seen_at, command)));
                }
            }
            None => {}
        }
        for record in rounds.iter().filter(|record| record.leaf.verdict == Verdict::Released) {
            let arrived_at =
                storage.block(record.sequence)?.and_then(|block| storage.first_seen(block.index));
            let leaf = &record.leaf;
            // If this member voted for the leaf in round 1, the entry arrived within one skew of the leaf's time.
            let has_voted = leaf.round == VotingRound::FIRST
                && storage.prior_signatures(id, leaf.round)?.voted == Some(leaf.hash());
            let seen_at = arrived_at.or(has_voted.then_some(leaf.time)).unwrap_or(self.now.clock);
            receipts.push((seen_at, record.command()));
        }
        Ok(receipts)
    }
}
