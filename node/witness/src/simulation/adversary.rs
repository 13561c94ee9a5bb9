//! What the Byzantine member chooses within an epoch. node/witness/README.md lists the values that are its to choose.

use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{ExchangeId, Timestamp};
use fairpost_proto::log_entry::Command;
use fairpost_proto::vote::Vote;
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;

use super::disabled_rules::DisabledSafetyRule;
use super::{BYZANTINE, Run};
use crate::ledger::MerkleRootAtEntry;
use crate::quorums::{check_snapshot_history, check_snapshot_log};
use crate::signing::engine::Storage as _;
use crate::signing::vote_tally::VoteBitmap;
use crate::testing::LedgerMessages;

impl Run<'_> {
    /// A random time, usually about a skew, a hand-over or a deadline away from now.
    pub(super) fn any_time(&mut self) -> Timestamp {
        let max_offset =
            *[0, 15_000, 80_000, 80_000, 1_500_000, 4_000_000, i64::MAX].choose(&mut self.random).unwrap();
        let millis =
            self.time().millis().saturating_add_signed(self.random.random_range(-max_offset..=max_offset));
        Timestamp::from_millis(millis).unwrap_or(Timestamp::MAX)
    }

    pub(super) fn any_round(&mut self) -> VotingRound {
        let round =
            [1, 2, 2, 3, self.random.random_range(1..8), self.random.random_range(1..u32::MAX), u32::MAX];
        VotingRound::new(*round.choose(&mut self.random).unwrap()).unwrap()
    }

    /// The Byzantine reply to `member`'s rollback check: nothing, any of its votes, or a forgery.
    pub(super) fn any_signature(&mut self, member: usize) -> Option<Vec<u8>> {
        let (world, sequence) = (&self.inputs.world, self.random.random_range(0..=self.logs.size(0).0));
        let vote = &self.network.votes_on(sequence).find(|(author, _)| *author == member)?.1.vote;
        if self.random.random_bool(0.8) {
            return Some(vote.bytes().to_vec());
        }
        let later = Vote { number: self.random.random_range(1..1 << 40), ..*vote.payload() };
        Some(Signed::sign(later, world.key(member), &world.identities[BYZANTINE]).bytes().to_vec())
    }

    /// Orders commands at any time that the filter for Raft's messages lets through.
    pub(super) fn append_misdated(&mut self, branch: usize, commands: &[Command]) {
        let slowest_clock =
            self.members[..BYZANTINE].iter().map(|member| member.now(self.clock).clock).min().unwrap();
        let skew = self.inputs.world.view.parameters().skew;
        let time = self.any_time().min(slowest_clock.plus(skew));
        self.logs.append(branch, time, commands);
    }

    /// Asks a member to promise a round that nobody is going to open.
    pub(super) fn ask_for_promise(&mut self, member: usize, exchange: &ExchangeId) {
        let round = self.any_round();
        if let Some(statement) =
            self.members[member].give_statement(self.clock, exchange, round, None, &mut self.network)
        {
            self.network.record_statement(member, &statement);
        }
    }

    /// Offers a snapshot of either branch, which the Byzantine member signs and confirms.
    pub(super) fn offer_snapshot(&mut self, member: usize) {
        let (storage, world) = (self.members[member].storage.clone(), &self.inputs.world);
        let branch = self.random.random_range(0..=usize::from(self.faults.fork));
        let sequence = storage.last_applied() + self.random.random_range(1..4);
        let Some(block) = self.logs.block(branch, sequence) else { return };
        let root = |branch, sequence| self.logs.block(branch, sequence).as_ref().map(MerkleRootAtEntry::from);
        let is_fork = (1..=storage.last_applied())
            .any(|sequence| root(branch, sequence) != root(storage.branch(), sequence));
        let byzantine_vote = world.ballot(BYZANTINE, &block, &VoteBitmap::none(block.leaves.len()), 1);
        let votes: Vec<_> =
            self.network.votes_on(sequence).map(|(_, vote)| vote.clone()).chain([byzantine_vote]).collect();
        let history =
            |other: usize| self.members[other].storage.block(sequence).unwrap().map(|it| it.history);
        let confirmations = (0..BYZANTINE).filter(|other| history(*other) == Some(block.history)).count();
        let is_disabled = |rule| self.faults.disabled_rule == Some(rule);
        if !is_fork
            && (check_snapshot_history(&world.view, confirmations + 1).is_ok()
                || is_disabled(DisabledSafetyRule::SnapshotHistory))
            && (check_snapshot_log(&world.view, &(&block).into(), &votes).is_ok()
                || is_disabled(DisabledSafetyRule::SnapshotLog))
        {
            let signers = self
                .network
                .votes_on(sequence)
                .filter(|(_, it)| it.vote.payload().log_root == block.log_root);
            let signers = signers.filter(|(author, _)| *author != BYZANTINE).count();
            assert!(confirmations > 0 && signers > 1, "a snapshot that too few honest members have");
            storage.install_snapshot(branch, sequence);
        }
    }
}
