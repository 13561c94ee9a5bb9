//! Tests that equivocation and forged messages are detected.

use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::ids::{Digest, KeyId, Verdict};
use fairpost_proto::misconduct::{self, Misconduct};
use fairpost_proto::vote::Vote;
use fairpost_witness::messages::ReceivedVote;

use super::single_member::{Node, idle, quorum_votes, vote_for_all};
use super::*;
use crate::signing::misbehavior::MisbehaviorKind;

fn blamed(node: &Node) -> Vec<(KeyId, MisbehaviorKind)> {
    node.witness.blame().records().iter().map(|record| (record.member, record.kind)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn two_votes_convict_their_author_and_a_forged_one_its_sender() {
    let (world, _folder, node, mut actor) = idle().await;
    let honest = vote_for_all(&world, &node.commit_receipt(&world, 1).await, 2, 1);
    let honest_vote = *honest.vote.payload();
    let forged =
        Signed::sign(Vote { ballot: Digest::of(b"none"), ..honest_vote }, world.key(2), &world.identities[1]);
    actor
        .count_votes(vec![(1, honest.clone()), (3, ReceivedVote { vote: forged, ..honest.clone() })])
        .unwrap();
    assert_eq!(
        blamed(&node),
        [(world.key(3), MisbehaviorKind::Vote)],
        "the sender is blamed, not the forger or the named signer"
    );
    // The list of leaves is not signed, so a wrong one must not hide the equivocation.
    let conflicting = world.sign(2, Vote { log_root: Digest::of(b"another log"), ..honest_vote });
    let conflicting = ReceivedVote { vote: conflicting, leaves: vec![0] };
    actor.count_votes(vec![(1, conflicting.clone()), (1, conflicting), (1, honest)]).unwrap();
    let records = node.witness.blame().records();
    let roots = records.iter().find(|record| record.member == world.key(2)).unwrap();
    assert_eq!((roots.kind, roots.count), (MisbehaviorKind::Roots, 1));
    let proof = Misconduct::parse(&roots.evidence).unwrap();
    assert!(misconduct::verify(&proof, &world.trust()).unwrap().subject.contains("size 1"));
    // The convicted member's vote still counts.
    assert!(node.witness.votes(1).unwrap().iter().any(|received| *received.vote.signer() == world.key(2)));
    node.close_idle(actor).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_vote_with_a_conflicting_root_convicts_its_signer() {
    let world = TestSigners::new();
    for has_other_leaves in [false, true] {
        let folder = tempfile::tempdir().unwrap();
        let (node, mut actor) = Node::idle(folder.path(), &world).await;
        let (first, second) = (node.commit_receipt(&world, 1).await, node.commit_receipt(&world, 2).await);
        actor.count_votes(vec![(2, vote_for_all(&world, &second, 2, 2))]).unwrap();
        assert_eq!(blamed(&node), []);
        // In another log, entry 1 reaches the size that entry 2 reaches here, with the same leaves or with others.
        let ReceivedVote { vote, leaves } = vote_for_all(&world, &first, 2, 1);
        let (local_vote, log_root) = (*vote.payload(), Digest::of(b"another log"));
        let ballot = if has_other_leaves { Digest::of(b"other leaves") } else { local_vote.ballot };
        let vote = world.sign(2, Vote { log_size: second.log_size, log_root, ballot, ..local_vote });
        actor.count_votes(vec![(3, ReceivedVote { vote, leaves })]).unwrap();
        assert_eq!(blamed(&node), [(world.key(2), MisbehaviorKind::Roots)]);
        node.close_idle(actor).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_for_another_leaf_convicts_double_voters() {
    let (world, _folder, node, mut actor) = idle().await;
    let block = node.commit_receipt(&world, 1).await;
    actor.count_votes(quorum_votes(&world, &block)).unwrap();
    let ours = block.leaves[0];
    let other = Leaf { verdict: Verdict::Withdrawn, ..ours };
    // Another round may have another leaf.
    for leaf in [ours, Leaf { round: round(2), ..other }] {
        node.witness.compare(&world.certificate(leaf, &[1, 2, 3])).unwrap();
        assert_eq!(blamed(&node), []);
    }
    let theirs = world.certificate(other, &[1, 2, 3]);
    theirs.check(&world.view).unwrap();
    node.witness.compare(&theirs).unwrap();
    assert_eq!(node.witness.blame().names(), ["n2", "n3", "n4"]);
    for record in node.witness.blame().records() {
        assert_eq!(record.kind, MisbehaviorKind::Leaves);
        misconduct::verify(&Misconduct::parse(&record.evidence).unwrap(), &world.trust()).unwrap();
    }
    node.close_idle(actor).await;
}
