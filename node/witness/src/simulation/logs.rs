//! The log that a simulated leader writes, in up to three branches.

use std::cell::{Ref, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;

use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, ExchangeId, Timestamp};
use fairpost_proto::log_entry::{Command, Entry};
use fairpost_proto::revocation::ApprovedRevocation;

use crate::epoch::revocations::DatedRevocation;
use crate::ledger::{AppliedEntryRecord, DecidedMailRecord};
use crate::messages::ReceivedVote;
use crate::records::is_erasable;
use crate::signing::vote_tally::{self, VoteBitmap};
use crate::testing::{LedgerMessages, MemoryLedger, TestSigners};

/// How many entries of each branch the Byzantine member votes for at a time.
const RECENT_ENTRIES: usize = 8;

/// Most runs use two. With the third, each honest member can have its own.
pub(super) const BRANCHES: usize = 3;

/// The branches of a possibly forked log. Each is applied only once, and every member reads up to its own position.
#[derive(Clone)]
pub(super) struct ForkedLogs(Rc<RefCell<Inner>>);

struct Inner {
    world: Arc<TestSigners>,
    branches: [Branch; BRANCHES],
}

pub(super) struct Branch {
    pub(super) ledger: MemoryLedger,
    pub(super) entries: Vec<Entry>,
    pub(super) revocations: Vec<(u64, Digest, DatedRevocation)>,
    /// Each exchange's record for each of its rounds.
    pub(super) rounds: HashMap<ExchangeId, Vec<DecidedMailRecord>>,
}

impl ForkedLogs {
    pub(super) fn new(world: Arc<TestSigners>) -> Self {
        let branch = || Branch {
            ledger: MemoryLedger::new(),
            entries: Vec::new(),
            revocations: Vec::new(),
            rounds: HashMap::new(),
        };
        Self(Rc::new(RefCell::new(Inner { world, branches: [(); BRANCHES].map(|()| branch()) })))
    }

    pub(super) fn branches(&self) -> Ref<'_, [Branch; BRANCHES]> {
        Ref::map(self.0.borrow(), |inner| &inner.branches)
    }

    pub(super) fn append(&self, branch: usize, time: Timestamp, commands: &[Command]) {
        let Inner { world, branches } = &mut *self.0.borrow_mut();
        let Branch { ledger, entries, revocations, rounds } = &mut branches[branch];
        let time = time.max(ledger.state.time);
        let entry = world.entry(0, &ledger.state, time, commands);
        ledger.apply(world, &entry).unwrap();
        entries.push(Entry::parse(&entry).unwrap());
        for revocation in &ledger.blocks.last().unwrap().revocations {
            let certificate = ApprovedRevocation::parse(revocation).unwrap().revocation().certificate;
            let dated = DatedRevocation { revoked_at: time, approved: revocation.clone().into() };
            revocations.push((ledger.state.sequence, certificate, dated));
        }
        for leaf in &ledger.blocks.last().unwrap().leaves {
            rounds.entry(leaf.exchange).or_default().push(ledger.exchanges[&leaf.exchange].clone());
        }
    }

    /// Erases the evidence whose retention period has ended.
    pub(super) fn erase(&self, now: Timestamp) {
        let Inner { world, branches } = &mut *self.0.borrow_mut();
        for Branch { ledger, rounds, .. } in branches {
            for record in rounds.values_mut().flatten().filter(|record| record.dropped.is_none()) {
                let time = ledger.blocks[record.sequence as usize - 1].time.max(record.leaf.time);
                if is_erasable(time, world.view.parameters().retention, now) {
                    *record = record.clone().without_evidence(now);
                }
            }
        }
    }

    /// Returns the latest round of `exchange` in branch `branch`.
    pub(super) fn last_round(&self, branch: usize, exchange: &ExchangeId) -> Option<VotingRound> {
        self.0.borrow().branches[branch].rounds.get(exchange)?.last().map(|last| last.leaf.round)
    }

    /// The number of entries and of leaves in a branch.
    pub(super) fn size(&self, branch: usize) -> (u64, u64) {
        let state = &self.0.borrow().branches[branch].ledger.state;
        (state.sequence, state.log.size())
    }

    pub(super) fn block(&self, branch: usize, sequence: u64) -> Option<AppliedEntryRecord> {
        self.0.borrow().branches[branch].ledger.blocks.get(sequence.checked_sub(1)? as usize).cloned()
    }

    pub(super) fn exchanges(&self, branch: usize) -> Vec<ExchangeId> {
        let mut all: Vec<ExchangeId> = self.0.borrow().branches[branch].rounds.keys().copied().collect();
        all.sort_unstable();
        all
    }

    /// Returns the newest entries of all branches, each with a bitmap that selects all of its leaves.
    pub(super) fn recent_full_ballots(&self) -> Vec<(AppliedEntryRecord, VoteBitmap)> {
        let inner = self.0.borrow();
        let blocks =
            inner.branches.iter().flat_map(|branch| branch.ledger.blocks.iter().rev().take(RECENT_ENTRIES));
        let all = |block: &AppliedEntryRecord| VoteBitmap::of(block.leaves.len(), 0..block.leaves.len());
        blocks.map(|block| (block.clone(), all(block))).collect()
    }

    /// Returns the vote's author and the leaves that it votes for.
    pub(super) fn read_vote(&self, received: &ReceivedVote) -> (usize, Vec<Leaf>) {
        let (inner, vote) = (self.0.borrow(), received.vote.payload());
        let (author, _) = inner.world.view.member_by_key(*received.vote.signer()).unwrap();
        let blocks =
            inner.branches.iter().filter_map(|branch| branch.ledger.blocks.get(vote.sequence as usize - 1));
        let leaves = blocks.filter_map(|block| {
            let leaves = VoteBitmap::parse(&received.leaves, block.leaves.len())?;
            let is_match = block.log_root == vote.log_root && vote_tally::root(block, &leaves) == vote.ballot;
            is_match.then(|| ballot_leaves(block, &leaves).copied().collect())
        });
        (usize::from(author), leaves.into_iter().next().unwrap_or_default())
    }

    pub(super) fn later_round_leaves(&self) -> Vec<Leaf> {
        let leaves = self.recent_full_ballots().into_iter().flat_map(|(block, _)| block.leaves);
        leaves.filter(|leaf| leaf.round > VotingRound::FIRST).collect()
    }
}

pub(super) fn ballot_leaves<'b>(
    block: &'b AppliedEntryRecord,
    leaves: &VoteBitmap,
) -> impl Iterator<Item = &'b Leaf> {
    (0..).zip(&block.leaves).filter(|(index, _)| leaves.contains(*index)).map(|(_, leaf)| leaf)
}
