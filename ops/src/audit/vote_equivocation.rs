//! Indexes the members' votes to detect equivocation.
//!
//! A log's author controls its contents. A vote therefore counts only if its signature is valid, and only for the
//! leaves that hash to its ballot's root. No number of votes in one log displaces those from the other logs.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log::VoteRecord;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, ExchangeId, KeyId};
use fairpost_proto::merkle;
use fairpost_proto::misconduct::{Equivocation, VerdictVote};
use fairpost_proto::trust::Trust;
use fairpost_proto::vote::Vote;
use hashlink::LruCache;

use super::log_reader::AuditedEntry;

/// How many of each log's latest signed roots are kept for comparison, at about a kilobyte each.
const MAX_CACHED_ROOTS: usize = 16_384;
/// How many of each log's latest voted leaves are kept after the logs have diverged.
const MAX_CACHED_LEAVES: usize = 200_000;

/// Indexes the validly signed votes of each log.
pub(super) struct ConflictingVoteDetector<'t> {
    trust: &'t Trust,
    logs: BTreeMap<String, LogVotes>,
    /// The members that signed two roots for one size. One proof against each is enough.
    root_equivocators: HashSet<KeyId>,
    /// The members that voted for two leaves of one exchange and round.
    leaf_equivocators: HashSet<KeyId>,
}

/// A vote's signer and epoch, and a leaf's exchange and round.
type LeafKey = (KeyId, u32, ExchangeId, VotingRound);

/// Votes in one log. Its author may have added votes of other epochs, which conflict with none of this one.
struct LogVotes {
    /// The votes, by signer, epoch and size of the log.
    roots: LruCache<(KeyId, u32, u64), Arc<Signed<Vote>>>,
    /// The ballot of each voted leaf, with the leaf's index in it.
    leaves: LruCache<LeafKey, (Arc<SignedBallot>, usize)>,
}

/// A vote, and the leaves in its ballot.
struct SignedBallot {
    vote: Signed<Vote>,
    leaves: Vec<Leaf>,
}

/// Whether the vote is validly signed by a member of its cluster and epoch.
pub(super) fn is_valid_vote(trust: &Trust, vote: &Signed<Vote>) -> bool {
    let Vote { cluster, epoch, .. } = *vote.payload();
    let view = trust.view_of(epoch).filter(|view| view.cluster() == cluster);
    let member = view.and_then(|view| view.member_by_key(*vote.signer()));
    member.is_some_and(|(_, member)| vote.verify(&member.identity).is_ok())
}

impl<'t> ConflictingVoteDetector<'t> {
    pub(super) fn new(trust: &'t Trust) -> Self {
        Self {
            trust,
            logs: BTreeMap::new(),
            root_equivocators: HashSet::new(),
            leaf_equivocators: HashSet::new(),
        }
    }

    /// Indexes the votes of a group of logs that agree on the current entry. `has_diverged` says whether the logs have
    /// diverged by now. Returns the equivocations found.
    pub(super) fn index_votes(
        &mut self,
        group: &[(&str, &AuditedEntry)],
        has_diverged: bool,
    ) -> Vec<Equivocation> {
        let Some((_, first)) = group.first() else { return Vec::new() };
        // Most logs have the same votes.
        let mut ballots = BTreeMap::new();
        for (name, audited) in group {
            self.logs.entry((*name).to_owned()).or_insert_with(LogVotes::new);
            for ballot in &audited.entry.votes {
                let bytes = (ballot.vote.bytes(), ballot.leaves.as_slice());
                let (_, logs) = ballots.entry(bytes).or_insert_with(|| (ballot, Vec::new()));
                logs.push(*name);
            }
        }
        let leaves = if has_diverged { first.entry.leaves.as_slice() } else { &[] };
        let hashes: Vec<Digest> = leaves.iter().map(Leaf::hash).collect();
        let mut equivocations = Vec::new();
        for (ballot, logs) in ballots.into_values() {
            if is_valid_vote(self.trust, &ballot.vote) {
                equivocations.extend(self.index_root(&ballot.vote, &logs));
                if has_diverged {
                    equivocations.extend(self.index_leaves(ballot, leaves, &hashes, &logs));
                }
            }
        }
        equivocations
    }

    /// Indexes a vote found in `logs`, unless its signer has signed another root for the same size.
    fn index_root(&mut self, vote: &Signed<Vote>, logs: &[&str]) -> Option<Equivocation> {
        let (signer, Vote { epoch, log_size, log_root, .. }) = (*vote.signer(), *vote.payload());
        if self.root_equivocators.contains(&signer) {
            return None;
        }
        let key = (signer, epoch, log_size);
        let mut indexed = self.logs.values().filter_map(|log| log.roots.peek(&key));
        if let Some(other) = indexed.find(|indexed| indexed.payload().log_root != log_root) {
            let conflict = [(**other).clone(), vote.clone()];
            self.root_equivocators.insert(signer);
            return Some(Equivocation::Roots(Box::new(conflict)));
        }
        let vote = Arc::new(vote.clone());
        for name in logs {
            if let Some(log) = self.logs.get_mut(*name) {
                log.roots.insert(key, Arc::clone(&vote));
            }
        }
        None
    }

    /// Indexes the leaves of a ballot found in `logs`, unless its signer has voted for a different leaf of the same
    /// exchange and round.
    fn index_leaves(
        &mut self,
        ballot: &VoteRecord,
        leaves: &[Leaf],
        hashes: &[Digest],
        logs: &[&str],
    ) -> Option<Equivocation> {
        let signer = *ballot.vote.signer();
        // Only the ballot's root is signed, so the log's author could have forged the list of its leaves.
        let matches_signed_root = || merkle::root(&ballot.chosen(hashes)) == ballot.vote.payload().ballot;
        if self.leaf_equivocators.contains(&signer) || !matches_signed_root() {
            return None;
        }
        let leaves = leaves.iter().enumerate().filter(|(index, _)| ballot.has(*index));
        let leaves = leaves.map(|(_, leaf)| *leaf).collect();
        let signed_ballot = Arc::new(SignedBallot { vote: ballot.vote.clone(), leaves });
        for (index, leaf) in signed_ballot.leaves.iter().enumerate() {
            let key = (signer, ballot.vote.payload().epoch, leaf.exchange, leaf.round);
            let mut indexed = self.logs.values().filter_map(|log| log.leaves.peek(&key));
            if let Some((other, other_index)) =
                indexed.find(|(other, other_index)| other.leaves.get(*other_index) != Some(leaf))
            {
                let conflict = [other.leaf_vote(*other_index)?, signed_ballot.leaf_vote(index)?];
                self.leaf_equivocators.insert(signer);
                return Some(Equivocation::Leaves(Box::new(conflict)));
            }
            for name in logs {
                if let Some(log) = self.logs.get_mut(*name) {
                    log.leaves.insert(key, (Arc::clone(&signed_ballot), index));
                }
            }
        }
        None
    }
}

impl LogVotes {
    fn new() -> Self {
        Self { roots: LruCache::new(MAX_CACHED_ROOTS), leaves: LruCache::new(MAX_CACHED_LEAVES) }
    }
}

impl SignedBallot {
    /// The vote for the leaf at `index`, with the proof of its inclusion in the ballot.
    fn leaf_vote(&self, index: usize) -> Option<VerdictVote> {
        let hashes: Vec<Digest> = self.leaves.iter().map(Leaf::hash).collect();
        let proof = merkle::inclusion(&hashes, index as u64).ok()?;
        Some(VerdictVote { leaf: *self.leaves.get(index)?, vote: self.vote.clone(), proof })
    }
}

#[cfg(test)]
mod tests {
    use fairpost_fixtures::vectors::vector_cluster;
    use fairpost_proto::ids::Verdict;

    use super::*;

    #[test]
    fn a_vote_of_another_epoch_hides_no_equivocation() {
        let world = vector_cluster();
        let mut detector = ConflictingVoteDetector::new(&world.trust);
        detector.logs.insert("log".to_owned(), LogVotes::new());
        for (epoch, verdict, conflicts) in
            [(1, Verdict::Released, false), (0, Verdict::Expired, false), (1, Verdict::Withdrawn, true)]
        {
            let leaf = world.leaf(verdict);
            let hashes = [leaf.hash()];
            let root = merkle::root(&hashes);
            let (vote, _) =
                world.vote(1, &leaf, |vote| (vote.epoch, vote.log_root, vote.ballot) = (epoch, root, root));
            assert_eq!(detector.index_root(&vote, &["log"]).is_some(), conflicts);
            let ballot = VoteRecord { vote, leaves: vec![1] };
            assert_eq!(detector.index_leaves(&ballot, &[leaf], &hashes, &["log"]).is_some(), conflicts);
        }
    }
}
