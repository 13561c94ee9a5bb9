//! How many members' answers complete an import, acknowledge a revocation, or vouch for a snapshot.

use std::collections::{BTreeMap, BTreeSet};

use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::Timestamp;
use fairpost_proto::quorum::Quorum;

use crate::epoch::merge_mail_states;
use crate::ledger::MerkleRootAtEntry;
use crate::messages::ReceivedVote;
use crate::signing::log_checkpoint;

/// A member that lists the exchanges of earlier epochs, by an index of the caller's.
#[derive(Clone, Copy, Debug)]
pub enum Lister {
    /// Of the previous epoch. Any quorum of them has an honest one that has given a share of any token.
    Old(usize),
    /// Of this epoch, with a complete import. One honest one is enough.
    Peer(usize),
}

/// The lists whose exchanges a member has all imported.
pub struct ImportedLists {
    before: Quorum,
    own: Quorum,
    old: BTreeMap<usize, Timestamp>,
    peers: BTreeMap<usize, Timestamp>,
}

impl ImportedLists {
    pub fn new(before: &View, own: &View) -> Self {
        Self { before: before.quorum(), own: own.quorum(), old: BTreeMap::new(), peers: BTreeMap::new() }
    }

    /// Counts a list that covers the exchanges created after `since`. Returns that time for the whole import, if it is
    /// now complete.
    pub fn add(&mut self, lister: Lister, since: Timestamp) -> Option<Timestamp> {
        match lister {
            Lister::Old(member) => {
                self.old.insert(member, since);
                let times = self.old.values().copied().collect();
                (self.old.len() >= self.before.q()).then(|| merge_mail_states::since(times, self.before.f()))
            }
            Lister::Peer(member) => {
                self.peers.insert(member, since);
                merge_mail_states::agreed(&self.peers.values().copied().collect::<Vec<_>>(), self.own.f())
            }
        }
    }
}

/// The members of one epoch that have confirmed a revocation.
pub struct RevocationConfirmations {
    needed: usize,
    members: BTreeSet<usize>,
}

impl RevocationConfirmations {
    pub fn new(view: &View) -> Self {
        Self { needed: view.quorum().q(), members: BTreeSet::new() }
    }

    /// Whether an answer confirms. A member whose epoch has ended may have given the next one its list already.
    pub const fn counts(has_revocation: bool, has_ended: bool) -> bool {
        has_revocation && !has_ended
    }

    /// Adds a member whose answer [counts](Self::counts). Returns whether the revocation is now acknowledged.
    pub fn add(&mut self, member: usize) -> bool {
        self.members.insert(member);
        self.members.len() >= self.needed
    }
}

#[derive(Debug)]
pub struct TooFew {
    pub expected: usize,
    pub found: usize,
}

/// Checks that a quorum has signed a snapshot's log.
pub fn check_snapshot_log(
    view: &View,
    root: &MerkleRootAtEntry,
    votes: &[ReceivedVote],
) -> Result<(), TooFew> {
    at_least(view.quorum().q(), log_checkpoint::signers(view, root, votes).len())
}

/// Checks that an honest member is among those that have `confirmed` what no vote covers, such as the revocations.
pub fn check_snapshot_history(view: &View, confirmed: usize) -> Result<(), TooFew> {
    at_least(view.quorum().f() + 1, confirmed)
}

const fn at_least(expected: usize, found: usize) -> Result<(), TooFew> {
    if found < expected { Err(TooFew { expected, found }) } else { Ok(()) }
}
