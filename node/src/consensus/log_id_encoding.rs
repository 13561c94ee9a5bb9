//! Encodes the era, which counts log resets, in Raft's terms and indexes.
//!
//! # Specification
//!
//! After the first era, the era's number occupies the bits above the lower 36 of every term and index. So entries,
//! votes and grants of different eras never collide, Raft's ordering follows the eras, and a member still in an earlier
//! era is outvoted.
//!
//! All members start with an empty log after a position that no leader has written. There are two such positions, and
//! the later one is for members that have the entry at which the era begins. So only they can be elected, and they send
//! the others a snapshot.

use std::collections::BTreeMap;

use bytes::Bytes;
use openraft::CommittedLeaderId;

use super::codec::{self, Encode as _};
use super::types::{LogId, Member, Membership, StoredMembership, Vote};

const ERA_SHIFT: u32 = 36;

/// The era of a term or an index.
pub const fn of(number: u64) -> u64 {
    number >> ERA_SHIFT
}

/// A term or an index relative to the start of its era, for display.
pub const fn within(number: u64) -> u64 {
    number & ((1 << ERA_SHIFT) - 1)
}

/// A member's Raft position and membership at the start of an era, encoded as the state machine stores them.
#[derive(Clone, Debug)]
pub struct RaftStateAfterReset {
    pub position: Bytes,
    pub membership: Bytes,
}

impl RaftStateAfterReset {
    /// `has_start_entry` says whether this member has the entry at which the era begins.
    ///
    /// # Errors
    ///
    /// If a member's name is too long to encode.
    pub fn new(
        era: u32,
        has_start_entry: bool,
        members: BTreeMap<u64, Member>,
    ) -> Result<Self, codec::Error> {
        let id = era_start(era, has_start_entry);
        let membership = Membership::new(vec![members.keys().copied().collect()], members);
        let membership = StoredMembership::new(Some(id), membership).encode()?;
        Ok(Self { position: id.encode()?, membership })
    }
}

/// The position after which a member's log begins in an era.
pub(super) const fn era_start(era: u32, has_start_entry: bool) -> LogId {
    let era_base = (era as u64) << ERA_SHIFT;
    LogId {
        leader_id: CommittedLeaderId { term: era_base, node_id: 0 },
        index: era_base + has_start_entry as u64,
    }
}

/// Whether an era begins after this position.
pub(super) const fn is_era_start(id: &LogId) -> bool {
    of(id.leader_id.term) > 0 && within(id.leader_id.term) == 0
}

/// A member's initial vote in an era: for nobody, in a term before the first election.
pub(super) const fn first_vote(era: u32) -> Vote {
    Vote { leader_id: era_start(era, true).leader_id, committed: false }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_eras_have_higher_terms_and_indexes() {
        let [behind, ahead] = [false, true].map(|has_start_entry| era_start(3, has_start_entry));
        assert!(behind < ahead && era_start(2, true) < behind);
        assert_eq!((of(ahead.index), within(ahead.index), within(ahead.leader_id.term)), (3, 1, 0));
        assert!(is_era_start(&behind) && is_era_start(&ahead));
        let next = LogId::new(CommittedLeaderId::new(first_vote(3).leader_id.term + 1, 2), ahead.index + 1);
        assert!(next > ahead && !is_era_start(&next));
        assert!(!is_era_start(&LogId::new(CommittedLeaderId::new(0, 0), 0)), "era 0 has no start position");
        assert_eq!((of(7), within(7)), (0, 7), "the numbers of era 0 are unchanged");
    }
}
