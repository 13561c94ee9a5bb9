//! Keeps revoked keys from deciding a mail where the ledger does not: in later rounds, in another encoding of the
//! certificate, and under revocations that are inherited or that the ledger has lost.
//!
//! A member withholds its vote from such a leaf, and reports and proposes no such evidence, so the mail can expire.

use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{ExchangeId, Timestamp, Verdict};
use fairpost_proto::log_entry::{ClientCommand, NewRoundJustification};

use super::round_opening::assemble;
use crate::ledger::{MailOutcomeLookup as _, voting_round};
use crate::signing::engine::{SignedMessageRebuilder, Storage};
use crate::signing::round_opening::CollectedPaxosPromises;

impl<F: Storage> SignedMessageRebuilder<F> {
    /// Whether the command relies on a revoked certificate, even if it preceded the revocation. After a fork honest
    /// members disagree on that order, and a later round needs all their votes.
    pub fn relies_on_revoked(&self, command: &ClientCommand) -> Result<bool, F::Error> {
        let (verdict, evidence) = (command.verdict, command.evidence.as_deref());
        if self.storage().revocations().find_revoked(verdict, &command.nro, evidence).is_some() {
            return Ok(true);
        }
        Signed::parse(&command.nro)
            .map_or(Ok(false), |nro| self.storage().is_revoked_in_ledger(verdict, &nro, evidence))
    }

    /// Replaces each command that relies on a revoked certificate by an expiry, which keeps its NRO.
    pub(crate) fn without_revoked_evidence(
        &self,
        mut evidence: Vec<ClientCommand>,
    ) -> Result<Vec<ClientCommand>, F::Error> {
        for command in &mut evidence {
            if self.relies_on_revoked(command)? {
                (command.verdict, command.evidence) = (Verdict::Expired, None);
            }
        }
        Ok(evidence)
    }

    /// Whether a revocation forbids a vote for this leaf, of the entry at `raft_index`. A later round must repeat a
    /// quorum certificate's leaf despite any revocation, because its token may exist.
    pub(crate) fn is_forbidden_by_revocation(&self, leaf: &Leaf, raft_index: u64) -> Result<bool, F::Error> {
        if leaf.round == VotingRound::FIRST && !self.storage().revocations().has_revocations() {
            return Ok(false);
        }
        let rounds = self.storage().rounds(&leaf.exchange)?;
        let Some(record) = rounds.iter().find(|record| record.leaf == *leaf) else { return Ok(true) };
        if leaf.round == VotingRound::FIRST {
            let (revocations, evidence) = (self.storage().revocations(), record.evidence.as_deref());
            return Ok(revocations
                .find_revoked_before(record.sequence, leaf.verdict, &record.nro, evidence)
                .is_some());
        }
        Ok(self.relies_on_revoked(&record.command())? && !self.repeats_certificate(leaf, raft_index))
    }

    /// Whether the entry at `raft_index` opened this leaf's round with statements that left no choice.
    pub(crate) fn repeats_certificate(&self, leaf: &Leaf, raft_index: u64) -> bool {
        let view = &self.member.view;
        let opening =
            self.storage().entry(raft_index).and_then(|entry| voting_round::opening(view, leaf, &entry));
        opening.is_some_and(|opening| voting_round::repeats_certificate(view, leaf, &opening))
    }

    /// [Assembles](assemble) the next round's opening. Uses evidence under a revoked certificate only if the statements
    /// leave no choice.
    pub fn next_round_opening(
        &self,
        exchange: ExchangeId,
        last_round: VotingRound,
        promises: &CollectedPaxosPromises,
        now: Timestamp,
    ) -> Result<Option<(NewRoundJustification, Leaf)>, F::Error> {
        let view = &self.member.view;
        let evidence = self.without_revoked_evidence(promises.evidence.clone())?;
        let without_revoked =
            (evidence != promises.evidence).then(|| CollectedPaxosPromises { evidence, ..promises.clone() });
        Ok(without_revoked
            .iter()
            .chain([promises])
            .find_map(|candidate| assemble(view, exchange, last_round, candidate, now)))
    }
}
