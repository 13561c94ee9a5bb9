use std::cell::Cell;

use proptest::prelude::*;

use super::*;
use crate::consensus::evidence_log_leaf::{Leaf, VotingRound};
use crate::consensus::vote::Vote;
use crate::crypto::cert_chain::key_id;
use crate::crypto::cose::Signed;
use crate::encoding::ids::{ClusterId, ExchangeId, Timestamp, Verdict};
use crate::proofs::evidence_log::{Entry, VoteRecord};
use crate::test_vectors::{Vector, byte_strings, load};

thread_local! {
    pub(super) static NODE_HASHES: Cell<u64> = const { Cell::new(0) };
}

fn digest(vector: &Vector, field: &str) -> Digest {
    Digest::new(vector.array(field))
}

fn number(vector: &Vector, field: &str) -> u64 {
    vector.text(field).parse().unwrap()
}

fn digests(vector: &Vector, field: &str) -> Vec<Digest> {
    byte_strings(vector, field).iter().map(|bytes| Digest::from_slice(bytes).unwrap()).collect()
}

fn leaves(count: u64) -> Vec<Digest> {
    (0..count).map(|leaf| leaf_hash(&leaf.to_be_bytes())).collect()
}

/// A log that stores each node that its frontier completes, and never computes one.
#[derive(Default)]
struct Log {
    frontier: MerkleFrontier,
    nodes: std::collections::HashMap<(u8, u64), Digest>,
}

impl Log {
    fn from_leaves(leaves: &[Digest]) -> Self {
        let mut log = Self::default();
        for leaf in leaves {
            for (level, index, hash) in log.frontier.push(*leaf) {
                assert_eq!(log.nodes.insert((level, index), hash), None, "a node is completed twice");
            }
        }
        log
    }
}

impl MerkleNodeSource for Log {
    fn node(&self, level: u8, index: u64) -> Option<Digest> {
        self.nodes.get(&(level, index)).copied()
    }
}

fn flip(hash: &Digest, bit: usize) -> Digest {
    let mut bytes = *hash.as_bytes();
    bytes[bit / 8] ^= 1 << (bit % 8);
    Digest::new(bytes)
}

#[test]
fn the_published_reference_tree_has_its_published_roots() {
    for vector in load("merkle/reference.json") {
        let hashes: Vec<Digest> =
            byte_strings(&vector, "leaves").iter().map(|leaf| leaf_hash(leaf)).collect();
        for (size, published) in (1..).zip(digests(&vector, "roots")) {
            let tree = &hashes[..size];
            assert_eq!(root(tree), published, "of {size} leaves");
            for (index, leaf) in (0..).zip(tree) {
                inclusion(tree, index).unwrap().verify(leaf, &published).unwrap();
            }
        }
    }
}

#[test]
fn roots_are_as_in_the_vectors() {
    for vector in load("merkle/roots.json") {
        let hashes: Vec<_> = byte_strings(&vector, "leaves").iter().map(|leaf| leaf_hash(leaf)).collect();
        let expected = vector.check(Ok::<_, Error>(digest(&vector, "root"))).unwrap();
        assert_eq!(root(&hashes), expected, "{}", vector.name);
        assert_eq!(Log::from_leaves(&hashes).frontier.root(), expected, "{}", vector.name);
    }
}

#[test]
fn frontiers_are_as_in_the_vectors() {
    let trees = load("merkle/roots.json");
    for vector in load("merkle/frontiers.json") {
        let parts = MerkleFrontier::from_parts(number(&vector, "size"), digests(&vector, "frontier"));
        let Some(frontier) = vector.check(parts) else { continue };
        assert_eq!(frontier.root(), digest(&vector, "root"), "{}", vector.name);
        let tree = trees.iter().find(|tree| tree.name == vector.name).unwrap();
        let hashes: Vec<_> = byte_strings(tree, "leaves").iter().map(|leaf| leaf_hash(leaf)).collect();
        assert_eq!(Log::from_leaves(&hashes).frontier, frontier, "{}", vector.name);
    }
}

#[test]
fn inclusion_is_proved_as_in_the_vectors() {
    for vector in load("merkle/inclusion.json") {
        let (tree_size, leaf_index) = (number(&vector, "tree_size"), number(&vector, "leaf_index"));
        let proof = InclusionProof { tree_size, leaf_index, path: digests(&vector, "path") };
        vector.check(proof.verify(&digest(&vector, "leaf"), &digest(&vector, "root")));
    }
}

#[test]
fn all_builders_agree() {
    compare_builders(70);
}

#[test]
#[ignore = "system, ci: slow"]
fn builders_agree_on_200_leaves() {
    compare_builders(200);
}

fn compare_builders(max_size: u64) {
    let (all, mut frontier) = (leaves(max_size), MerkleFrontier::new());
    let log = Log::from_leaves(&all);
    for size in 0..=max_size {
        let prefix = &all[..size as usize];
        let tree = root(prefix);
        assert_eq!((frontier.size(), frontier.root()), (size, tree));
        assert_eq!(root_from(&log, size), Ok(tree));
        let (parts_size, parts) = frontier.to_parts();
        assert_eq!(MerkleFrontier::from_parts(parts_size, parts.to_vec()).as_ref(), Ok(&frontier));
        assert_eq!(MerkleFrontier::at(&log, size).as_ref(), Ok(&frontier));
        for index in 0..size {
            let proof = inclusion_from(&log, size, index).unwrap();
            assert_eq!(inclusion(prefix, index).as_ref(), Ok(&proof));
            assert_eq!(proof.verify(&all[index as usize], &tree), Ok(()));
        }
        if let Some(leaf) = all.get(size as usize) {
            frontier.push(*leaf);
        }
    }
}

#[test]
fn the_nodes_that_a_push_completes_are_the_ones_over_their_leaves() {
    let all = leaves(70);
    let log = Log::from_leaves(&all);
    for ((level, index), hash) in &log.nodes {
        assert_eq!(all.node(*level, *index), Some(*hash), "{level} {index}");
    }
    let complete: usize = (0..=6).map(|level| all.len() >> level).sum();
    assert_eq!(log.nodes.len(), complete);
}

#[test]
fn no_proof_is_built_for_missing_leaves() {
    let all = leaves(5);
    assert_eq!(inclusion(&all, 5), Err(Error::IndexBeyondSize { index: 5, size: 5 }));
    assert_eq!(inclusion(&[], 0), Err(Error::IndexBeyondSize { index: 0, size: 0 }));
    assert_eq!(root_from(all.as_slice(), 6), Err(Error::Missing { level: 1, index: 2 }));
    assert_eq!(MerkleFrontier::at(all.as_slice(), 6), Err(Error::Missing { level: 1, index: 2 }));
    assert_eq!(inclusion_from(all.as_slice(), 6, 0), Err(Error::Missing { level: 1, index: 2 }));
    for node in [(64, 0), (255, 0), (63, 2), (1, u64::MAX), (0, u64::MAX), (0, 5), (3, 0)] {
        assert_eq!(all.node(node.0, node.1), None, "{node:?}");
    }
}

#[test]
fn sizes_beyond_the_limit_are_refused() {
    let (log, too_large) = (Log::default(), MAX_SIZE + 1);
    let expected = Error::TooLarge { most: MAX_SIZE, found: too_large };
    assert_eq!(root_from(&log, too_large).as_ref(), Err(&expected));
    assert_eq!(inclusion_from(&log, too_large, 0).as_ref(), Err(&expected));
    let hash = empty_root();
    let proof = InclusionProof { tree_size: too_large, leaf_index: 0, path: vec![hash; 64] };
    assert_eq!(proof.verify(&hash, &hash).as_ref(), Err(&expected));
}

proptest! {
    #[test]
    fn no_proof_with_a_changed_bit_verifies(
        new in 1u64..=200, old in any::<prop::sample::Index>(), path_index in any::<prop::sample::Index>(), bit in 0usize..256,
    ) {
        let all = leaves(new);
        let (tree, index) = (root(&all), old.index(all.len()));
        let proof = inclusion(&all, index as u64).unwrap();
        let leaf = &all[index];
        prop_assert!(proof.verify(&flip(leaf, bit), &tree).is_err());
        prop_assert!(proof.verify(leaf, &flip(&tree, bit)).is_err());
        if !proof.path.is_empty() {
            let mut changed = proof.clone();
            let path_index = path_index.index(proof.path.len());
            changed.path[path_index] = flip(&proof.path[path_index], bit);
            prop_assert!(changed.verify(leaf, &tree).is_err());
        }
    }

    #[test]
    fn no_proof_verifies_for_another_index_or_size(
        size in 2u64..=200,
        index in any::<prop::sample::Index>(),
        other in any::<u64>()
    ) {
        let all = leaves(size);
        let (tree, index) = (root(&all), index.index(all.len()));
        let proof = inclusion(&all, index as u64).unwrap();
        for other in [other, other % size, index as u64 ^ 1, size, size + 1] {
            if other != index as u64 {
                let moved = InclusionProof { leaf_index: other, ..proof.clone() };
                prop_assert!(moved.verify(&all[index], &tree).is_err(), "{index} at {other}");
            }
        }
        // With the root that belongs to the other size, the proof fails too.
        let smaller = &all[..all.len() - 1];
        let moved = InclusionProof { tree_size: size - 1, ..proof };
        prop_assert!(moved.verify(&all[index], &root(smaller)).is_err());
    }

    #[test]
    fn a_path_of_another_length_is_refused(size in 1u64..=200, index in any::<prop::sample::Index>(), length in 0usize..70) {
        let all = leaves(size);
        let index = index.index(all.len());
        let proof = inclusion(&all, index as u64).unwrap();
        let (expected, mut other) = (proof.path.len(), proof.clone());
        other.path.resize(length, empty_root());
        let outcome = other.verify(&all[index], &root(&all));
        prop_assert_eq!(outcome == Err(Error::PathLength { expected, found: length }), expected != length);
    }

    #[test]
    fn proofs_in_the_largest_trees_never_panic(
        sizes in any::<[u64; 2]>(), shift in 0u32..64, length in 0usize..70, root in any::<[u8; 32]>(),
    ) {
        let [tree_size, leaf_index] = sizes.map(|size| size >> shift);
        let (hash, path) = (Digest::new(root), vec![Digest::new(root); length]);
        let inclusion = InclusionProof { tree_size, leaf_index, path };
        prop_assert_eq!(inclusion.verify(&hash, &hash).is_ok(), tree_size == 1 && leaf_index == 0 && length == 0);
    }
}

#[test]
fn a_ballots_tree_is_hashed_once() {
    for count in [16, 1024] {
        let trees = BallotTrees::new(leaves(count));
        NODE_HASHES.set(0);
        for index in 0..count as usize {
            trees.inclusion(&[0xff; 128], index).unwrap();
        }
        assert_eq!(NODE_HASHES.get(), count - 1);
    }
}

#[test]
fn an_entrys_certificates_share_one_tree() {
    let hash = Digest::new([0; 32]);
    let time = Timestamp::EPOCH;
    let leaf = Leaf {
        exchange: ExchangeId::new([0; 32]),
        round: VotingRound::new(1).unwrap(),
        verdict: Verdict::Expired,
        time,
        nro: hash,
        evidence: None,
    };
    let cluster = ClusterId::new([0; 32]);
    let vote = Vote { cluster, epoch: 0, sequence: 1, log_size: 16, log_root: hash, ballot: hash, number: 1 };
    let key = ed25519_dalek::SigningKey::from_bytes(&[1; 32]);
    let vote = Signed::sign(vote, key_id(&key.verifying_key()), &key);
    let votes = vec![VoteRecord { vote, leaves: vec![0xff; 2] }];
    let entry = Entry { sequence: 1, time, log_size: 16, log_root: hash, leaves: vec![leaf; 16], votes };
    NODE_HASHES.set(0);
    assert_eq!((0..16).filter_map(entry.certificates(1)).count(), 16);
    assert_eq!(NODE_HASHES.get(), 15);
}

#[test]
fn every_ballot_proves_exactly_its_own_leaves() {
    let hashes = leaves(9);
    let trees = BallotTrees::new(hashes.clone());
    for bitmap in 0..512_u16 {
        let indices: Vec<usize> = (0..9_usize).filter(|index| bitmap & (1_u16 << *index) != 0).collect();
        let ballot: Vec<Digest> = indices.iter().map(|index| hashes[*index]).collect();
        for index in 0..10 {
            let ballot_index = indices.iter().position(|other| *other == index);
            let expected = ballot_index.map(|index| inclusion(&ballot, index as u64).unwrap());
            assert_eq!(trees.inclusion(&bitmap.to_le_bytes(), index), expected);
        }
    }
}
