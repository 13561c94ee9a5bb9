//! The leaves and votes of direct rounds, for the vectors of proofs and of misconduct.

use fairpost_fixtures::vectors::{VectorCluster, vector_cluster};
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::Verdict;
use fairpost_proto::merkle;
use fairpost_proto::misconduct::VerdictVote;
use fairpost_proto::proof::Proof;
use fairpost_proto::vote::QuorumCertificate;

const FIRST_DIRECT_ROUND: u32 = 1_000_000_000;

/// The leaf of `verdict` for the CMP2 exchange, in the direct round that follows `skipped_rounds` others.
pub(super) fn leaf(verdict: Verdict, skipped_rounds: u32) -> Leaf {
    Leaf {
        round: VotingRound::new(FIRST_DIRECT_ROUND + skipped_rounds).unwrap(),
        ..vector_cluster().leaf(verdict)
    }
}

/// A member's direct vote, with the signature counter `number`. It names no entry, and the empty log.
pub(super) fn vote(world: &VectorCluster, member: usize, leaf: Leaf, number: u64) -> VerdictVote {
    let ballot = [leaf.hash()];
    let (vote, _) = world.vote(member, &leaf, |vote| {
        (vote.sequence, vote.log_size, vote.log_root) = (0, 0, merkle::empty_root());
        (vote.ballot, vote.number) = (merkle::root(&ballot), number);
    });
    VerdictVote { leaf, vote, proof: merkle::inclusion(&ballot, 0).unwrap() }
}

/// A proof of the first leaf, with one member's direct vote for each leaf.
pub(super) fn proof(world: &VectorCluster, leaves: [Leaf; 3]) -> Vec<u8> {
    let votes = (0..).zip(leaves).map(|(member, leaf)| vote(world, member, leaf, 4));
    let certificate = QuorumCertificate::new(leaves[0], votes.map(|vote| (vote.vote, vote.proof)).collect());
    Proof { certificate, ..world.proof(&world.cmp2, leaves[0].verdict) }.to_bytes()
}
