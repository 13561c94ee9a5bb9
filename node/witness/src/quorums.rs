//! How many members' answers complete an import, acknowledge a revocation, or vouch for a snapshot.

use std::collections::{BTreeMap, BTreeSet};

use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::Timestamp;
use fairpost_proto::quorum::Quorum;

use crate::epoch::merge_mail_states;
use crate::ledger::MerkleRootAtEntry;
use crate::messages::ReceivedVote;
use crate::signing::log_checkpoint;

/// A member that lists the exchanges of earlier epochs. The caller assigns the index.
#[derive(Clone, Copy, Debug)]
pub enum ListSource {
    /// A member of the previous epoch. For any token, a quorum of them includes an honest one that gave a share.
    OldMember(usize),
    /// A member of this epoch whose import is complete. One honest peer is enough.
    Peer(usize),
}

/// The lists whose exchanges a member has all imported.
pub struct ImportedLists {
    previous_quorum: Quorum,
    current_quorum: Quorum,
    records_complete_after_by_old_member: BTreeMap<usize, Timestamp>,
    records_complete_after_by_peer: BTreeMap<usize, Timestamp>,
}

impl ImportedLists {
    pub fn new(previous_view: &View, current_view: &View) -> Self {
        Self {
            previous_quorum: previous_view.quorum(),
            current_quorum: current_view.quorum(),
            records_complete_after_by_old_member: BTreeMap::new(),
            records_complete_after_by_peer: BTreeMap::new(),
        }
    }

    /// Counts a member's list, which covers the exchanges created after `records_complete_after`. Once enough lists
    /// complete the import, returns the creation time after which the import covers all exchanges.
    ///
    /// An exchange with a [blank](crate::epoch::import::ImportedMailState::is_blank) state is not stored, so that time
    /// stands for its own. It is therefore no earlier than `blank_records_complete_after`, the latest
    /// `records_complete_after` of such a state.
    pub fn add(
        &mut self,
        source: ListSource,
        records_complete_after: Timestamp,
        blank_records_complete_after: Timestamp,
    ) -> Option<Timestamp> {
        Some(self.merge(source, records_complete_after)?.max(blank_records_complete_after))
    }

    fn merge(&mut self, source: ListSource, records_complete_after: Timestamp) -> Option<Timestamp> {
        match source {
            ListSource::OldMember(member) => {
                self.records_complete_after_by_old_member.insert(member, records_complete_after);
                let times = self.records_complete_after_by_old_member.values().copied().collect();
                (self.records_complete_after_by_old_member.len() >= self.previous_quorum.q())
                    .then(|| merge_mail_states::records_complete_after(times, self.previous_quorum.f()))
            }
            ListSource::Peer(member) => {
                self.records_complete_after_by_peer.insert(member, records_complete_after);
                merge_mail_states::agreed(
                    &self.records_complete_after_by_peer.values().copied().collect::<Vec<_>>(),
                    self.current_quorum.f(),
                )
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
    pub const fn is_confirmation(has_revocation: bool, has_ended: bool) -> bool {
        has_revocation && !has_ended
    }

    /// Adds a member whose answer [counts](Self::is_confirmation). Returns whether the revocation is now acknowledged.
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

/// Checks that at least one honest member has confirmed the parts of a snapshot that no vote covers, such as the
/// revocations.
pub fn check_snapshot_history(view: &View, confirmations: usize) -> Result<(), TooFew> {
    at_least(view.quorum().f() + 1, confirmations)
}

const fn at_least(expected: usize, found: usize) -> Result<(), TooFew> {
    if found < expected { Err(TooFew { expected, found }) } else { Ok(()) }
}
