//! Merkle trees over append-only lists: the evidence log, and the ballots in which servers vote.
//!
//! # Specification
//!
//! RFC 9162 §2.1, with SHA-256. A leaf's hash is SHA-256(0x00 ‖ leaf), a node's SHA-256(0x01 ‖ left ‖ right), the root
//! of the empty tree SHA-256 of nothing. A tree of n > 1 leaves has the first k of them on its left, where k is the
//! largest power of two below n, and the others on its right.
//!
//! Nodes are named by level and index: the node at level l and index i is the root over the leaves from i·2^l up to,
//! not including, (i + 1)·2^l. Only such complete nodes are ever stored; they never change as the tree grows.
//!
//! # Relies on
//!
//! SHA-256 is collision-resistant. The verifier gets roots and sizes from an independent source: a proof does not
//! authenticate them.
//!
//! # Guarantees
//!
//! - A proof is valid only for the leaf, index, size and root that it was made for ([`InclusionProof::verify`]; tests
//!   `no_proof_with_a_changed_bit_verifies`, `no_proof_verifies_for_another_index_or_size`, vectors `merkle/`).
//! - The length of a path is checked against the sizes before anything is hashed (tests
//!   `a_path_of_another_length_is_refused`, `sizes_beyond_the_limit_are_refused`).
//! - A tree's frontier, its stored nodes, and the list of its leaves all yield the same roots and proofs
//!   ([`MerkleFrontier`], `inclusion_from`, [`inclusion`]; test `all_builders_agree`).

mod ballot_trees;
mod proof;
mod right_edge;
#[cfg(test)]
mod tests;

#[doc(hidden)]
pub use ballot_trees::BallotTrees;
pub use proof::InclusionProof;
pub use right_edge::MerkleFrontier;

use crate::encoding::ids::Digest;

/// How many leaves a tree may have: 2^63.
pub const MAX_SIZE: u64 = 1 << 63;

/// Why a proof is invalid or can't be built, or why a frontier is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The tree is larger than any that is allowed.
    #[error("a Merkle tree of {found} leaves is too large, at most {most} are allowed")]
    TooLarge {
        /// How many leaves there may be.
        most: u64,
        /// The claimed number of leaves.
        found: u64,
    },
    /// There is no such leaf.
    #[error("there is no leaf {index} in a Merkle tree of {size} leaves")]
    IndexBeyondSize {
        /// The leaf's index, counted from 0.
        index: u64,
        /// The tree's size.
        size: u64,
    },
    /// The path's length does not match the tree sizes.
    #[error("the Merkle proof has {found} hashes, expected {expected}")]
    PathLength {
        /// The length that follows from the sizes.
        expected: usize,
        /// Its length.
        found: usize,
    },
    /// The path does not lead to the tree's root.
    #[error("the Merkle proof yields the root {found}, expected {expected}")]
    Root {
        /// The root that the verifier holds.
        expected: Digest,
        /// The root that the path leads to.
        found: Digest,
    },
    /// A frontier has one hash for each perfect subtree, that is for each bit set in the size.
    #[error(
        "the frontier (subtree roots) of a Merkle tree of {size} leaves must have {expected} hashes, not {found}"
    )]
    FrontierLength {
        /// The tree's size.
        size: u64,
        /// How many bits are set in it.
        expected: usize,
        /// How many hashes there are.
        found: usize,
    },
    /// The log does not have a node that it should have stored.
    #[error("the log's Merkle tree node at level {level}, index {index}, is missing")]
    Missing {
        /// Its level; leaves have level 0.
        level: u8,
        /// Its index, counted from 0.
        index: u64,
    },
}

/// The hash of a leaf: SHA-256(0x00 ‖ leaf).
pub(crate) fn leaf_hash(leaf: &[u8]) -> Digest {
    Digest::of_parts(&[&[0], leaf])
}

/// The hash of a node over two others: SHA-256(0x01 ‖ left ‖ right).
pub(crate) fn node_hash(left: &Digest, right: &Digest) -> Digest {
    #[cfg(test)]
    tests::NODE_HASHES.set(tests::NODE_HASHES.get() + 1);
    Digest::of_parts(&[&[1], left.as_bytes(), right.as_bytes()])
}

/// The root of the empty tree.
pub fn empty_root() -> Digest {
    Digest::of(&[])
}

/// The root of the tree over these leaf hashes (RFC 9162 §2.1.1).
pub fn root(leaves: &[Digest]) -> Digest {
    match leaves {
        [] => empty_root(),
        [leaf] => *leaf,
        leaves => {
            let (left, right) = leaves.split_at(leaves.len().next_power_of_two() / 2);
            node_hash(&root(left), &root(right))
        }
    }
}

/// A source of the complete nodes of a log's tree.
pub trait MerkleNodeSource {
    /// The hash of the node at `level` and `index`, if the log has the 2^`level` leaves under it.
    fn node(&self, level: u8, index: u64) -> Option<Digest>;
}

/// A list of leaf hashes is a source of nodes too; each is computed when it is asked for.
impl MerkleNodeSource for [Digest] {
    fn node(&self, level: u8, index: u64) -> Option<Digest> {
        let width = 1u64.checked_shl(level.into())?;
        let start = index.checked_mul(width)?;
        let end = start.checked_add(width)?;
        self.get(usize::try_from(start).ok()?..usize::try_from(end).ok()?).map(root)
    }
}

/// The root that a log had at `size` leaves.
pub fn root_from(nodes: &(impl MerkleNodeSource + ?Sized), size: u64) -> Result<Digest, Error> {
    check_size(size)?;
    if size == 0 { Ok(empty_root()) } else { range_root(nodes, 0, size) }
}

/// The proof that the leaf at `index` is in the tree over these leaf hashes (RFC 9162 §2.1.3.1).
pub fn inclusion(leaves: &[Digest], index: u64) -> Result<InclusionProof, Error> {
    inclusion_from(leaves, leaves.len() as u64, index)
}

/// The proof that the leaf at `index` is in the tree that a log had at `size` leaves (RFC 9162 §2.1.3.1).
pub(crate) fn inclusion_from(
    nodes: &(impl MerkleNodeSource + ?Sized),
    size: u64,
    index: u64,
) -> Result<InclusionProof, Error> {
    check_size(size)?;
    if index >= size {
        return Err(Error::IndexBeyondSize { index, size });
    }
    let mut path = Vec::new();
    let (mut start, mut end) = (0, size);
    while end - start > 1 {
        let middle = start + left_subtree_size(end - start);
        if index < middle {
            path.push(range_root(nodes, middle, end)?);
            end = middle;
        } else {
            path.push(range_root(nodes, start, middle)?);
            start = middle;
        }
    }
    path.reverse();
    Ok(InclusionProof { tree_size: size, leaf_index: index, path })
}

/// The root over the leaves `start..end`, which must be a non-empty subtree in the sense of RFC 9162.
fn range_root(nodes: &(impl MerkleNodeSource + ?Sized), start: u64, end: u64) -> Result<Digest, Error> {
    let width = end - start;
    if width.is_power_of_two() {
        let level = width.trailing_zeros() as u8;
        let index = start >> level;
        return nodes.node(level, index).ok_or(Error::Missing { level, index });
    }
    let middle = start + left_subtree_size(width);
    Ok(node_hash(&range_root(nodes, start, middle)?, &range_root(nodes, middle, end)?))
}

/// The largest power of two below `width`, which is at least 2 and at most [`MAX_SIZE`].
const fn left_subtree_size(width: u64) -> u64 {
    width.next_power_of_two() / 2
}

const fn check_size(size: u64) -> Result<(), Error> {
    if size > MAX_SIZE { Err(Error::TooLarge { most: MAX_SIZE, found: size }) } else { Ok(()) }
}
