//! The Merkle trees of the entries that were last read from disk, so that further proofs need not hash them again.

use std::collections::VecDeque;
use std::sync::Arc;

use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::merkle::BallotTrees;
use parking_lot::Mutex;

/// If all entries are full, they take about 7 MB, and 2 MB more for each further ballot on which the members differ.
const MAX_ENTRIES: usize = 32;

type LeavesWithTrees = (Vec<Leaf>, Arc<BallotTrees>);

/// An LRU cache whose key is all of an entry's leaves, so a replaced entry leaves no stale tree. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct RecentTrees(Arc<Mutex<VecDeque<LeavesWithTrees>>>);

impl RecentTrees {
    /// The trees of the entry with these leaves.
    pub fn get(&self, leaves: &[Leaf]) -> Arc<BallotTrees> {
        self.find(leaves).unwrap_or_else(|| {
            // Hash without the lock, which the signing engine takes too.
            let trees = new_trees(leaves);
            let mut entries = self.0.lock();
            // Concurrent proofs of one entry must not fill the cache with copies.
            entries.retain(|(cached_leaves, _)| cached_leaves != leaves);
            entries.truncate(MAX_ENTRIES - 1);
            entries.push_front((leaves.to_vec(), Arc::clone(&trees)));
            trees
        })
    }

    fn find(&self, leaves: &[Leaf]) -> Option<Arc<BallotTrees>> {
        let mut entries = self.0.lock();
        let index = entries.iter().position(|(cached_leaves, _)| cached_leaves == leaves)?;
        let entry = entries.remove(index)?;
        entries.push_front(entry);
        entries.front().map(|(_, trees)| Arc::clone(trees))
    }
}

pub(super) fn new_trees(leaves: &[Leaf]) -> Arc<BallotTrees> {
    Arc::new(BallotTrees::new(leaves.iter().map(Leaf::hash).collect()))
}

#[cfg(test)]
mod tests {
    use fairpost_proto::evidence_log_leaf::VotingRound;
    use fairpost_proto::ids::{Digest, ExchangeId, Timestamp, Verdict};

    use super::*;

    /// Entries that differ only in their last leaf.
    fn entry(number: usize) -> [Leaf; 2] {
        [0, number].map(|number| Leaf {
            exchange: ExchangeId::new([0; 32]),
            round: VotingRound::FIRST,
            verdict: Verdict::Expired,
            time: Timestamp::EPOCH,
            nro: Digest::of(&number.to_be_bytes()),
            evidence: None,
        })
    }

    #[test]
    fn only_recently_used_entries_keep_their_trees() {
        let cache = RecentTrees::default();
        let [first_trees, second_trees] = [0, 1].map(|number| cache.get(&entry(number)));
        for number in 2..=MAX_ENTRIES {
            assert!(Arc::ptr_eq(&cache.clone().get(&entry(0)), &first_trees));
            assert_eq!(cache.get(&entry(number)).leaf_hashes(), entry(number).map(|leaf| leaf.hash()));
        }
        assert!(!Arc::ptr_eq(&cache.get(&entry(1)), &second_trees));
    }
}
