//! Counts votes: from signed ballots to the leaves of an entry that have a quorum.
//!
//! # Guarantees
//!
//! - A vote counts only with its author's signature, for this entry, cluster and view, and for the leaves whose tree
//!   has the signed ballot root ([`Tally::add`]).
//! - There is one vote per member and entry, except for an empty one in a branch that its author truncated. A second
//!   vote with a different ballot or log is reported together with the first ([`InvalidVoteReason::Equivocation`]), and
//!   not counted in addition. The empty vote still counts towards a checkpoint of the log that it names
//!   ([`Tally::votes_with_replaced`]; `a_replaced_vote_still_counts_for_the_checkpoint`).
//! - An acknowledgement counts once per author, only with its signature, in this view, and for a later round's leaf in
//!   this entry ([`Tally::acknowledge`]).

use std::collections::BTreeMap;
use std::sync::Arc;

use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::Digest;
use fairpost_proto::merkle::{self, BallotTrees};
use fairpost_proto::misconduct::VerdictVote;
use fairpost_proto::vote::{QuorumCertificate, Vote};
use fairpost_proto::voting_round::QuorumCertificateAck;

use crate::ledger::{AppliedEntryRecord, RecordedMailOutcome};
pub use crate::messages::ReceivedVote;
use crate::messages::signer::{self, SignerError};

/// A set of an entry's leaves: bit `i` stands for leaf `i`.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct VoteBitmap(Vec<u8>);

impl VoteBitmap {
    pub fn none(leaf_count: usize) -> Self {
        Self(vec![0; leaf_count.div_ceil(8)])
    }

    pub fn of(leaf_count: usize, leaf_indexes: impl IntoIterator<Item = usize>) -> Self {
        let mut leaves = Self::none(leaf_count);
        leaf_indexes.into_iter().for_each(|leaf_index| leaves.insert(leaf_index));
        leaves
    }

    /// From the wire: bit `i` of byte `i / 8`, least significant first, for exactly `leaf_count` leaves, no bit beyond.
    pub fn parse(bytes: &[u8], leaf_count: usize) -> Option<Self> {
        let leaves = Self(bytes.to_vec());
        let has_excess_bits = (leaf_count..bytes.len() * 8).any(|leaf_index| leaves.contains(leaf_index));
        (bytes.len() == leaf_count.div_ceil(8) && !has_excess_bits).then_some(leaves)
    }

    /// The wire encoding.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    pub fn insert(&mut self, leaf_index: usize) {
        if let Some(byte) = self.0.get_mut(leaf_index / 8) {
            *byte |= 1 << (leaf_index % 8);
        }
    }

    pub fn contains(&self, leaf_index: usize) -> bool {
        self.0.get(leaf_index / 8).is_some_and(|byte| byte >> (leaf_index % 8) & 1 == 1)
    }

    pub fn len(&self) -> usize {
        self.0.iter().map(|byte| byte.count_ones() as usize).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn covers(&self, other: &Self) -> bool {
        (0..other.0.len() * 8).all(|leaf_index| !other.contains(leaf_index) || self.contains(leaf_index))
    }
}

/// The root of a ballot with these leaves (RFC 9162 §2.1.1).
pub fn root(block: &AppliedEntryRecord, leaves: &VoteBitmap) -> Digest {
    let ballot_leaves =
        block.leaves.iter().enumerate().filter(|(leaf_index, _)| leaves.contains(*leaf_index));
    merkle::root(&ballot_leaves.map(|(_, leaf)| leaf.hash()).collect::<Vec<_>>())
}

#[derive(Debug, thiserror::Error)]
pub enum InvalidVoteReason {
    #[error(transparent)]
    Signer(#[from] SignerError),
    #[error("the member's vote is for log entry {found}, but was received for entry {expected}")]
    Sequence { expected: u64, found: u64 },
    #[error(
        "the member's vote does not match the mail outcomes sent with it: the vote signs the Merkle root \
         {expected}, but the outcomes hash to {found}"
    )]
    Ballot { expected: Digest, found: Digest },
    #[error(
        "invalid acknowledgement from a member: the log entry being voted on does not contain the \
         acknowledged mail outcome {found} of round {round}"
    )]
    NoLeaf { round: VotingRound, found: Digest },
    #[error("{}", describe_equivocation(votes))]
    Equivocation { votes: Box<[Signed<Vote>; 2]> },
}

impl InvalidVoteReason {
    /// Whether the message belongs to another cluster or view. No honest member sends such a message, and its signature
    /// was not checked.
    pub(crate) fn is_foreign(&self) -> bool {
        matches!(self, Self::Signer(problem) if !matches!(problem, SignerError::Signature(_)))
    }
}

/// Whether `first` was an empty vote in a fork that its author has truncated. A later vote for the same sequence and a
/// longer log then replaces it, in whichever order they arrive.
fn is_replaced_by(first: &Vote, second: &Vote) -> bool {
    first.ballot == merkle::empty_root() && first.log_size < second.log_size && first.number < second.number
}

fn describe_equivocation(votes: &[Signed<Vote>; 2]) -> String {
    let [first, second] = votes.each_ref().map(Signed::payload);
    let (one, other) = ((first.ballot, first.log_root), (second.ballot, second.log_root));
    format!(
        "equivocation: {} signed two votes for the same entry: ballot {} with log root {}, and ballot {} with log root \
         {}",
        votes[0].signer(),
        one.0,
        one.1,
        other.0,
        other.1
    )
}

impl From<&CountedVote> for ReceivedVote {
    fn from(counted_vote: &CountedVote) -> Self {
        Self { vote: counted_vote.vote.clone(), leaves: counted_vote.leaves.as_bytes().to_vec() }
    }
}

/// A vote that counts, with the leaves in its ballot.
#[derive(Clone, Debug)]
pub struct CountedVote {
    pub vote: Signed<Vote>,
    pub leaves: VoteBitmap,
}

/// The votes on one entry, by the member's index.
#[derive(Clone, Debug)]
pub struct Tally {
    block: AppliedEntryRecord,
    ballot_trees: Arc<BallotTrees>,
    votes: BTreeMap<u16, CountedVote>,
    /// Empty votes on exactly this log that their authors' later votes have replaced.
    replaced_votes: BTreeMap<u16, CountedVote>,
    /// The leaves whose certificates are synced to the store.
    stored_certificates: VoteBitmap,
    /// The leaves whose exchange has had a further round since.
    superseded: VoteBitmap,
    /// For leaves of later rounds: the acknowledgements of the certificate, by leaf index and member index.
    acknowledgements: BTreeMap<usize, BTreeMap<u16, Signed<QuorumCertificateAck>>>,
    /// The leaves of later rounds for which a quorum's acknowledgements are synced to the store.
    stored_acknowledgements: VoteBitmap,
}

impl Tally {
    pub fn new(block: AppliedEntryRecord) -> Self {
        let ballot_trees = super::recent_trees::new_trees(&block.leaves);
        Self::with_trees(block, ballot_trees)
    }

    /// `ballot_trees` must be those of the block's leaves.
    pub(super) fn with_trees(block: AppliedEntryRecord, ballot_trees: Arc<BallotTrees>) -> Self {
        let stored_certificates = VoteBitmap::none(block.leaves.len());
        let (superseded, stored_acknowledgements) =
            (stored_certificates.clone(), stored_certificates.clone());
        let (votes, replaced_votes, acknowledgements) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        Self {
            block,
            ballot_trees,
            votes,
            replaced_votes,
            stored_certificates,
            superseded,
            acknowledgements,
            stored_acknowledgements,
        }
    }

    pub const fn block(&self) -> &AppliedEntryRecord {
        &self.block
    }

    /// The index of the leaf for this recorded outcome; `None` if this block does not have that leaf there.
    pub(crate) fn leaf_index_of(&self, outcome: &RecordedMailOutcome) -> Option<usize> {
        let leaf_index = outcome.leaf_index as usize;
        let leaf = self.block.leaves.get(leaf_index).filter(|_| self.block.sequence == outcome.sequence)?;
        let found = (leaf.exchange, leaf.round, leaf.verdict);
        (found == (outcome.exchange, outcome.round, outcome.verdict)).then_some(leaf_index)
    }

    /// Counts a vote; `false` if it was there already.
    pub fn add(&mut self, view: &View, counted_vote: CountedVote) -> Result<bool, InvalidVoteReason> {
        let (member_index, member) = signer::author(view, &counted_vote.vote)?;
        let vote = counted_vote.vote.payload();
        let (expected, found) = (self.block.sequence, vote.sequence);
        if expected != found {
            return Err(InvalidVoteReason::Sequence { expected, found });
        }
        if self
            .votes
            .get(&member_index)
            .is_some_and(|existing| existing.vote.bytes() == counted_vote.vote.bytes())
        {
            return Ok(false);
        }
        counted_vote.vote.verify(&member.identity).map_err(SignerError::Signature)?;
        // Check for equivocation before the bitmap, which is unsigned: the two signatures alone prove it.
        if let Some(existing) =
            self.votes.get(&member_index).filter(|existing| !is_replaced_by(existing.vote.payload(), vote))
        {
            let existing_vote = existing.vote.payload();
            let is_same_vote = (existing_vote.ballot, existing_vote.log_size, existing_vote.log_root)
                == (vote.ballot, vote.log_size, vote.log_root);
            // A replaced vote may arrive after its replacement.
            if is_same_vote || is_replaced_by(vote, existing_vote) {
                return Ok(false);
            }
            return Err(InvalidVoteReason::Equivocation {
                votes: Box::new([existing.vote.clone(), counted_vote.vote]),
            });
        }
        let (expected, found) = (vote.ballot, self.ballot_root(&counted_vote.leaves));
        if expected != found {
            return Err(InvalidVoteReason::Ballot { expected, found });
        }
        self.insert_vote(member_index, counted_vote);
        Ok(true)
    }

    /// Sets a member's vote, and keeps the one that it replaces if that names this log.
    fn insert_vote(&mut self, member_index: u16, counted_vote: CountedVote) {
        if let Some(previous) = self.votes.insert(member_index, counted_vote)
            && self.names_this_log(previous.vote.payload())
        {
            self.replaced_votes.insert(member_index, previous);
        }
    }

    fn names_this_log(&self, vote: &Vote) -> bool {
        (vote.log_size, vote.log_root) == (self.block.log_size, self.block.log_root)
    }

    /// The root of a ballot with these leaves. Most members vote for the same leaves, so a counted vote often has it.
    fn ballot_root(&self, leaves: &VoteBitmap) -> Digest {
        match self.votes.values().find(|counted_vote| counted_vote.leaves == *leaves) {
            Some(counted_vote) => counted_vote.vote.payload().ballot,
            None => merkle::root(&self.ballot_hashes(leaves)),
        }
    }

    fn ballot_hashes(&self, leaves: &VoteBitmap) -> Vec<Digest> {
        let ballot_leaves = self
            .ballot_trees
            .leaf_hashes()
            .iter()
            .enumerate()
            .filter(|(leaf_index, _)| leaves.contains(*leaf_index));
        ballot_leaves.map(|(_, hash)| *hash).collect()
    }

    /// Counts this member's own vote, which it has just signed.
    pub(crate) fn add_own(&mut self, view: &View, counted_vote: CountedVote) {
        if let Some((member_index, _)) = view.member_by_key(*counted_vote.vote.signer()) {
            self.votes.insert(member_index, counted_vote);
        }
    }

    /// Restores stored votes, in the order of [`Self::votes_with_replaced`], without verifying them again.
    pub(crate) fn restore(&mut self, view: &View, stored_votes: Vec<CountedVote>) {
        for counted_vote in stored_votes {
            if let Some((member_index, _)) = view.member_by_key(*counted_vote.vote.signer()) {
                self.insert_vote(member_index, counted_vote);
            }
        }
        self.stored_certificates = self.certified(view);
    }

    /// Restores stored acknowledgements, grouped by leaf index.
    pub(crate) fn restore_acknowledgements(
        &mut self,
        view: &View,
        by_leaf: Vec<(usize, Vec<Signed<QuorumCertificateAck>>)>,
    ) {
        for (leaf_index, acknowledgements) in by_leaf {
            for signed in acknowledgements {
                // The acknowledgements were verified before they were stored, so no error is expected.
                let _ = self.acknowledge(view, signed);
            }
            self.mark_acknowledgements_stored(view, leaf_index);
        }
    }

    /// All leaves that a quorum has voted for, if any of their certificates is not stored yet.
    pub(crate) fn unstored_certificates(&self, view: &View) -> Option<VoteBitmap> {
        let certified = self.certified(view);
        (!self.stored_certificates.covers(&certified)).then_some(certified)
    }

    /// Marks the certificates of these leaves as stored, with the votes of `synced_tally`. Returns the newly stored
    /// leaves.
    pub(crate) fn mark_certificates_stored(
        &mut self,
        synced_tally: Self,
        certified_leaves: VoteBitmap,
    ) -> Vec<Leaf> {
        // This tally may have been evicted and reloaded during the write, and so lack the synced votes.
        for (member, counted_vote) in synced_tally.votes {
            self.votes.entry(member).or_insert(counted_vote);
        }
        for (member, counted_vote) in synced_tally.replaced_votes {
            self.replaced_votes.entry(member).or_insert(counted_vote);
        }
        let is_newly_stored = |leaf_index: &usize| {
            certified_leaves.contains(*leaf_index) && !self.stored_certificates.contains(*leaf_index)
        };
        let leaf_indexes = (0..self.block.leaves.len()).filter(is_newly_stored);
        let newly_stored =
            leaf_indexes.filter_map(|leaf_index| self.block.leaves.get(leaf_index).copied()).collect();
        self.stored_certificates = certified_leaves;
        newly_stored
    }

    /// Those of `certified_leaves` whose certificates are not stored yet.
    pub fn unstored_leaves(&self, certified_leaves: &VoteBitmap) -> Vec<(usize, &Leaf)> {
        let leaves = self.block.leaves.iter().enumerate();
        leaves
            .filter(|(leaf_index, _)| {
                certified_leaves.contains(*leaf_index) && !self.stored_certificates.contains(*leaf_index)
            })
            .collect()
    }

    /// Whether everything that a share requires is stored, for every leaf that has not been superseded.
    pub(crate) fn is_complete(&self) -> bool {
        self.pending_leaves().next().is_none()
    }

    /// The leaf at `leaf_index`, if everything that a share requires is stored: its certificate, and in a later round a
    /// quorum's acknowledgements.
    pub fn releasable_leaf(&self, leaf_index: usize) -> Option<&Leaf> {
        self.certified_leaf(leaf_index).filter(|leaf| {
            leaf.round == VotingRound::FIRST || self.stored_acknowledgements.contains(leaf_index)
        })
    }

    /// The leaves that lack a certificate or acknowledgements, and have not been superseded.
    pub(crate) fn pending_leaves(&self) -> impl Iterator<Item = &Leaf> {
        let is_pending = |leaf_index: &usize| {
            !self.superseded.contains(*leaf_index) && self.releasable_leaf(*leaf_index).is_none()
        };
        let leaves = self.block.leaves.iter().enumerate();
        leaves.filter(move |(leaf_index, _)| is_pending(leaf_index)).map(|(_, leaf)| leaf)
    }

    /// The leaves of later rounds whose certificates are stored, but not yet a quorum's acknowledgements.
    pub(crate) fn unacknowledged_leaves(&self) -> impl Iterator<Item = (usize, &Leaf)> {
        let leaves = self.block.leaves.iter().enumerate();
        leaves.filter(|(leaf_index, leaf)| {
            leaf.round > VotingRound::FIRST
                && self.stored_certificates.contains(*leaf_index)
                && !self.stored_acknowledgements.contains(*leaf_index)
        })
    }

    /// Whether a leaf that has not been superseded is waiting for acknowledgements.
    pub(crate) fn lacks_acknowledgements(&self) -> bool {
        self.unacknowledged_leaves().any(|(leaf_index, _)| !self.superseded.contains(leaf_index))
    }

    /// Marks the leaf at `leaf_index` as superseded by a later round of its exchange.
    pub(crate) fn supersede(&mut self, leaf_index: usize) {
        self.superseded.insert(leaf_index);
    }

    /// Counts an acknowledgement. Returns the index of its leaf, or `None` for a duplicate.
    pub(crate) fn acknowledge(
        &mut self,
        view: &View,
        signed: Signed<QuorumCertificateAck>,
    ) -> Result<Option<usize>, InvalidVoteReason> {
        let (member_index, member) = signer::author(view, &signed)?;
        let acknowledgement = signed.payload();
        let (exchange, round, leaf_hash) =
            (acknowledgement.exchange, acknowledgement.round, acknowledgement.leaf);
        let mut leaves = self.block.leaves.iter().zip(self.ballot_trees.leaf_hashes()).enumerate();
        let leaf_index = leaves.find_map(|(leaf_index, (leaf, hash))| {
            (leaf.exchange == exchange && leaf.round == round && *hash == leaf_hash).then_some(leaf_index)
        });
        let leaf_index = leaf_index.ok_or(InvalidVoteReason::NoLeaf { round, found: leaf_hash })?;
        if self
            .acknowledgements
            .get(&leaf_index)
            .is_some_and(|by_member| by_member.contains_key(&member_index))
        {
            return Ok(None);
        }
        signed.verify(&member.identity).map_err(SignerError::Signature)?;
        self.acknowledgements.entry(leaf_index).or_default().insert(member_index, signed);
        Ok(Some(leaf_index))
    }

    pub fn acknowledgements(&self, leaf_index: usize) -> impl Iterator<Item = &Signed<QuorumCertificateAck>> {
        self.acknowledgements.get(&leaf_index).into_iter().flat_map(BTreeMap::values)
    }

    pub fn all_acknowledgements(&self) -> impl Iterator<Item = &Signed<QuorumCertificateAck>> {
        self.acknowledgements.values().flat_map(BTreeMap::values)
    }

    pub(crate) fn stored_acknowledgement_count(&self, leaf_index: usize) -> usize {
        if self.stored_acknowledgements.contains(leaf_index) {
            self.acknowledgements(leaf_index).count()
        } else {
            0
        }
    }

    /// Marks the acknowledgements of the leaf at `leaf_index` as stored, if they form a quorum.
    pub(crate) fn mark_acknowledgements_stored(&mut self, view: &View, leaf_index: usize) {
        if self.acknowledgements(leaf_index).count() >= view.quorum().q() {
            self.stored_acknowledgements.insert(leaf_index);
        }
    }

    pub fn has_acknowledged(&self, leaf_index: usize, member: u16) -> bool {
        self.acknowledgements.get(&leaf_index).is_some_and(|by_member| by_member.contains_key(&member))
    }

    /// The leaf at `leaf_index`, if its certificate is stored.
    pub fn certified_leaf(&self, leaf_index: usize) -> Option<&Leaf> {
        self.block.leaves.get(leaf_index).filter(|_| self.stored_certificates.contains(leaf_index))
    }

    pub fn votes(&self) -> impl Iterator<Item = &CountedVote> {
        self.votes.values()
    }

    /// The votes to store and to show to others: the replaced ones, then those that count. A replaced vote still proves
    /// that its author signed this log, and may be needed to convince a member that receives it in a snapshot.
    pub fn votes_with_replaced(&self) -> impl Iterator<Item = &CountedVote> {
        self.replaced_votes.values().chain(self.votes.values())
    }

    /// Whether a quorum has signed exactly the log that ends with this block.
    pub(crate) fn is_checkpointed(&self, view: &View) -> bool {
        let votes_for_log =
            self.votes.values().filter(|counted_vote| self.names_this_log(counted_vote.vote.payload()));
        votes_for_log.count() >= view.quorum().q()
    }

    /// The counted vote of `member`, if any.
    pub fn vote_of(&self, member: u16) -> Option<&CountedVote> {
        self.votes.get(&member)
    }

    /// The votes for the leaf at `leaf_index`, each with the proof that its ballot has the leaf.
    pub(crate) fn verdict_votes(&self, leaf_index: usize) -> Vec<VerdictVote> {
        let Some(leaf) = self.block.leaves.get(leaf_index) else { return Vec::new() };
        let votes_for_leaf =
            self.votes.values().filter(|counted_vote| counted_vote.leaves.contains(leaf_index));
        let verdict_votes = votes_for_leaf.filter_map(|counted_vote| {
            let proof = self.ballot_trees.inclusion(counted_vote.leaves.as_bytes(), leaf_index)?;
            Some(VerdictVote { leaf: *leaf, vote: counted_vote.vote.clone(), proof })
        });
        verdict_votes.collect()
    }

    /// The indexes of the members whose votes are missing.
    pub(crate) fn missing_voters(&self, view: &View) -> Vec<u16> {
        (0..view.quorum().n() as u16).filter(|member_index| !self.votes.contains_key(member_index)).collect()
    }

    /// The leaves that a quorum has voted for.
    pub fn certified(&self, view: &View) -> VoteBitmap {
        let mut certified = VoteBitmap::none(self.block.leaves.len());
        for leaf_index in 0..self.block.leaves.len() {
            if self.votes.values().filter(|counted_vote| counted_vote.leaves.contains(leaf_index)).count()
                >= view.quorum().q()
            {
                certified.insert(leaf_index);
            }
        }
        certified
    }

    /// The certificate of the leaf at `leaf_index`, with exactly `q` votes, if a quorum voted for it.
    pub(crate) fn certificate(&self, view: &View, leaf_index: usize) -> Option<QuorumCertificate> {
        let leaf = *self.block.leaves.get(leaf_index)?;
        let q = view.quorum().q();
        let mut votes = Vec::with_capacity(q);
        for counted_vote in
            self.votes.values().filter(|counted_vote| counted_vote.leaves.contains(leaf_index)).take(q)
        {
            let proof = self.ballot_trees.inclusion(counted_vote.leaves.as_bytes(), leaf_index)?;
            votes.push((counted_vote.vote.clone(), proof));
        }
        (votes.len() == q).then(|| QuorumCertificate::new(leaf, votes))
    }
}

#[cfg(test)]
mod tests {
    use fairpost_proto::ids::Verdict;

    use super::*;
    use crate::testing::MemoryLedger;
    use crate::testing::{TestSigners, after};

    #[test]
    fn certificates_of_one_entry_share_a_cached_tree() {
        let (world, mut ledger) = (TestSigners::new(), MemoryLedger::new());
        ledger.order(&world, after(11), &[1, 2].map(|mail| world.command(mail, Verdict::Released)));
        let mut tally = Tally::new(ledger.blocks.remove(0));
        let leaves = VoteBitmap::of(2, [0, 1]);
        let ballot = root(tally.block(), &leaves);
        for member in 0..3 {
            let vote = world.vote(member, 1, |vote| vote.ballot = ballot);
            tally.add(&world.view, CountedVote { vote, leaves: leaves.clone() }).unwrap();
        }
        // The cache is private to another crate, so only `Debug` shows it.
        for leaf_index in 0..2 {
            tally.certificate(&world.view, leaf_index).unwrap();
            assert_eq!(format!("{tally:?}").matches(": Tree {").count(), 1);
        }
    }
}
