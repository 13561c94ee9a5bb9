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
    /// Whether the command relies on a revoked certificate, whichever came first. After a fork honest members disagree
    /// on that order, and a later round needs all their votes.
    fn is_void(&self, command: &ClientCommand) -> Result<bool, F::Error> {
        let (verdict, evidence) = (command.verdict, command.evidence.as_deref());
        if self.facts.revocations().forbid(verdict, &command.nro, evidence).is_some() {
            return Ok(true);
        }
        Signed::parse(&command.nro)
            .map_or(Ok(false), |nro| self.facts.is_revoked_in_ledger(verdict, &nro, evidence))
    }

    /// Replaces each void command by an expiry, which keeps its NRO.
    pub(crate) fn without_void(
        &self,
        mut evidence: Vec<ClientCommand>,
    ) -> Result<Vec<ClientCommand>, F::Error> {
        for command in &mut evidence {
            if self.is_void(command)? {
                (command.verdict, command.evidence) = (Verdict::Expired, None);
            }
        }
        Ok(evidence)
    }

    /// Whether a revocation forbids a vote for this leaf, of the entry at Raft index `index`. A quorum certificate is
    /// always repeated, because its token may exist.
    pub(crate) fn is_forbidden(&self, leaf: &Leaf, index: u64) -> Result<bool, F::Error> {
        if leaf.round == VotingRound::FIRST && !self.facts.revocations().has_revocations() {
            return Ok(false);
        }
        let (view, rounds) = (&self.member.view, self.facts.rounds(&leaf.exchange)?);
        let Some(held) = rounds.iter().find(|held| held.leaf == *leaf) else { return Ok(true) };
        if leaf.round == VotingRound::FIRST {
            let (revocations, evidence) = (self.facts.revocations(), held.evidence.as_deref());
            return Ok(revocations.forbid_at(held.sequence, leaf.verdict, &held.nro, evidence).is_some());
        }
        if !self.is_void(&held.command())? {
            return Ok(false);
        }
        let opening = self.facts.entry(index).and_then(|entry| voting_round::opening(view, leaf, &entry));
        Ok(!opening.is_some_and(|opening| voting_round::repeats_certificate(view, leaf, &opening)))
    }

    /// [Assembles](assemble) the next round, with void evidence only if the statements leave no choice.
    pub fn next_round(
        &self,
        exchange: ExchangeId,
        last: VotingRound,
        collected: &CollectedPaxosPromises,
        now: Timestamp,
    ) -> Result<Option<(NewRoundJustification, Leaf)>, F::Error> {
        let view = &self.member.view;
        let evidence = self.without_void(collected.evidence.clone())?;
        let valid = (evidence != collected.evidence)
            .then(|| CollectedPaxosPromises { evidence, ..collected.clone() });
        Ok(valid
            .iter()
            .chain([collected])
            .find_map(|it| assemble(self.facts.level(view), view, exchange, last, it, now)))
    }
}
