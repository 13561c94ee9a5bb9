//! Tests that a quorum certificate verifies only if a quorum voted for its leaf.

use fairpost_fixtures::vectors::{after, signing_key, vector_cluster};
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cose::{self, Signed};
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{ClusterId, Digest, Verdict};
use fairpost_proto::merkle;
use fairpost_proto::vote::{Error, QuorumCertificate, Vote};

use crate::vectors::second_view;

fn leaf() -> Leaf {
    vector_cluster().leaf(Verdict::Released)
}

/// Checks a certificate with valid votes by members 0 and 1, and member 2's vote with `change` applied.
fn check_with_third_vote(change: impl FnOnce(&mut Vote)) -> Result<(), Error> {
    let (world, leaf) = (vector_cluster(), leaf());
    let votes =
        vec![world.vote(0, &leaf, |_| {}), world.vote(1, &leaf, |_| {}), world.vote(2, &leaf, change)];
    QuorumCertificate::new(leaf, votes).check(&world.genesis)
}

#[test]
fn a_certificate_verifies_with_any_quorum_and_no_fewer_votes() {
    let world = vector_cluster();
    for members in [&[0, 1, 2][..], &[0, 1, 3], &[0, 2, 3], &[3, 2, 1], &[0, 1, 2, 3]] {
        assert!(world.certificate(leaf(), members).check(&world.genesis).is_ok(), "{members:?}");
    }
    for members in [&[][..], &[0], &[2, 3]] {
        let error = world.certificate(leaf(), members).check(&world.genesis).unwrap_err();
        assert!(matches!(error, Error::TooFew { needed: 3, found } if found == members.len()), "{error}");
    }
}

#[test]
fn a_member_counts_once_however_often_it_votes() {
    let (world, leaf) = (vector_cluster(), leaf());
    let twice = world.certificate(leaf, &[0, 1, 1]);
    assert!(
        matches!(twice.check(&world.genesis), Err(Error::Order { before, found, .. }) if before == found)
    );
    assert!(matches!(QuorumCertificate::parse(&twice.to_bytes()), Err(Error::Order { .. })));
    // Two different votes by one member count once too.
    let votes = vec![
        world.vote(0, &leaf, |_| {}),
        world.vote(1, &leaf, |_| {}),
        world.vote(1, &leaf, |vote| vote.number = 4),
    ];
    let twice = QuorumCertificate::new(leaf, votes);
    assert!(matches!(twice.check(&world.genesis), Err(Error::Order { .. })));
}

#[test]
fn a_non_members_vote_does_not_count() {
    let (world, leaf) = (vector_cluster(), leaf());
    let stranger = signing_key(0x3f);
    let id = key_id(&stranger.verifying_key());
    let (vote, proof) = world.vote(2, &leaf, |_| {});
    let stranger_vote = Signed::sign(*vote.payload(), id, &stranger);
    let mut votes = vec![world.vote(0, &leaf, |_| {}), world.vote(1, &leaf, |_| {})];
    votes.push((stranger_vote, proof.clone()));
    let error = QuorumCertificate::new(leaf, votes).check(&world.genesis).unwrap_err();
    assert!(matches!(error, Error::NoMember { found, epoch: 0, .. } if found == id), "{error}");

    // Nor does a vote that is forged in a member's name.
    let member_id = *vote.signer();
    let stranger_vote = Signed::sign(*vote.payload(), member_id, &stranger);
    let mut votes = vec![world.vote(0, &leaf, |_| {}), world.vote(1, &leaf, |_| {})];
    votes.push((stranger_vote, proof));
    let error = QuorumCertificate::new(leaf, votes).check(&world.genesis).unwrap_err();
    assert!(
        matches!(&error, Error::Vote { source: cose::Error::Signature { key, .. }, .. } if *key == member_id),
        "{error}"
    );
}

#[test]
fn a_vote_counts_in_its_cluster_and_its_epoch_only() {
    let other = ClusterId::new([9; 32]);
    let error = check_with_third_vote(|vote| vote.cluster = other).unwrap_err();
    assert!(
        matches!(error, Error::Cluster { expected, found, .. } if (expected, found) == (vector_cluster().cluster(), other)),
        "{error}"
    );
    let error = check_with_third_vote(|vote| vote.epoch = 1).unwrap_err();
    assert!(matches!(error, Error::Epoch { expected: 0, found: 1, .. }), "{error}");

    // Votes of the first view do not count in the second, although the voters are still members.
    let certificate = vector_cluster().certificate(leaf(), &[1, 2, 3]);
    let error = certificate.check(&second_view()).unwrap_err();
    assert!(matches!(error, Error::Epoch { expected: 1, found: 0, .. }), "{error}");
}

#[test]
fn a_member_that_left_does_not_count_in_the_next_view() {
    let (world, leaf) = (vector_cluster(), leaf());
    let votes = (0..3).map(|member| world.vote(member, &leaf, |vote| vote.epoch = 1)).collect();
    let error = QuorumCertificate::new(leaf, votes).check(&second_view()).unwrap_err();
    let left = key_id(&world.members[0].verifying_key());
    assert!(matches!(error, Error::NoMember { found, epoch: 1, .. } if found == left), "{error}");
}

#[test]
fn a_ballot_without_the_leaf_is_no_vote_for_it() {
    let (world, leaf) = (vector_cluster(), leaf());
    let error = check_with_third_vote(|vote| vote.ballot = Digest::of(b"another ballot")).unwrap_err();
    assert!(matches!(error, Error::Ballot { source: merkle::Error::Root { .. }, .. }), "{error}");
    for other in [
        Leaf { verdict: Verdict::Withdrawn, ..leaf },
        Leaf { round: VotingRound::new(2).unwrap(), ..leaf },
        Leaf { time: after(1), ..leaf },
        Leaf { exchange: world.cmp1.id(), ..leaf },
        Leaf { nro: Digest::of(b"other"), ..leaf },
        Leaf { evidence: Some(Digest::of(b"other")), ..leaf },
    ] {
        let votes = (0..3).map(|member| world.vote(member, &leaf, |_| {})).collect();
        let error = QuorumCertificate::new(other, votes).check(&world.genesis).unwrap_err();
        assert!(matches!(error, Error::Ballot { place: 0, .. }), "{error}");
    }
}

#[test]
fn a_leaf_in_the_log_alone_is_an_abstention() {
    let leaf = leaf();
    // The member signs an empty ballot, and a log root that its inclusion proof matches.
    let error = check_with_third_vote(|vote| {
        vote.log_root = vote.ballot;
        vote.ballot = merkle::empty_root();
    })
    .unwrap_err();
    assert!(matches!(error, Error::Ballot { .. }), "{error}");
    let (vote, proof) = vector_cluster().vote(2, &leaf, |vote| vote.log_root = vote.ballot);
    assert!(proof.verify(&leaf.hash(), &vote.payload().log_root).is_ok(), "the leaf is in the log");
}

#[test]
fn nothing_in_a_vote_can_be_changed_after_it_was_signed() {
    let (world, leaf) = (vector_cluster(), leaf());
    for change in [
        |vote: &mut Vote| vote.sequence += 1,
        |vote: &mut Vote| vote.log_size += 1,
        |vote: &mut Vote| vote.log_root = Digest::of(b"other"),
        |vote: &mut Vote| vote.number += 1,
    ] {
        let original = world.certificate(leaf, &[0, 1, 2]).to_bytes();
        let (signed, _) = world.vote(2, &leaf, |_| {});
        let (other, _) = world.vote(2, &leaf, change);
        // Keep the signatures, and swap in the changed payload.
        let (from, to) = (split_payload(signed.bytes()), split_payload(other.bytes()));
        assert_eq!(from.0.len(), to.0.len());
        let mixed = replace(&original, from.0, to.0);
        let certificate = QuorumCertificate::parse(&mixed).unwrap();
        let error = certificate.check(&world.genesis).unwrap_err();
        assert!(matches!(error, Error::Vote { source: cose::Error::Signature { .. }, .. }), "{error}");
    }
}

/// Splits a signed vote into its payload, from the type tag on, and its encoded signature.
fn split_payload(signed: &[u8]) -> (&[u8], &[u8]) {
    let start = signed.windows(16).position(|window| window == b"fairpost/vote/v1").unwrap();
    let (unsigned, signature) = signed.split_at(signed.len() - 66);
    (&unsigned[start..], signature)
}

fn replace(bytes: &[u8], from: &[u8], to: &[u8]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    let mut replaced = 0;
    // All three members signed the same payload.
    while let Some(at) = bytes.windows(from.len()).position(|window| window == from) {
        bytes[at..at + to.len()].copy_from_slice(to);
        replaced += 1;
    }
    assert_eq!(replaced, 3);
    bytes
}
