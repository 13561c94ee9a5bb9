//! Inclusion proofs and their verification.

use super::{Error, check_size, node_hash};
use crate::encoding::ids::Digest;

/// A proof that a leaf is in a tree: the path from the leaf to the root.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InclusionProof {
    /// How many leaves the tree has.
    pub tree_size: u64,
    /// The leaf's index, counted from 0.
    pub leaf_index: u64,
    /// The sibling hashes along the path from the leaf to the root, in that order.
    pub path: Vec<Digest>,
}

impl InclusionProof {
    /// Verifies that the leaf with hash `leaf` is in the tree with root `root`, at this proof's index and size (RFC
    /// 9162 §2.1.3.2).
    pub fn verify(&self, leaf: &Digest, root: &Digest) -> Result<(), Error> {
        let Self { tree_size: size, leaf_index: index, ref path } = *self;
        check_size(size)?;
        if index >= size {
            return Err(Error::IndexBeyondSize { index, size });
        }
        check_length(path_length(index, size), path)?;
        let mut path_to_root = PathToRoot::new(index, size);
        let found = path.iter().fold(*leaf, |node, sibling| match path_to_root.step() {
            Side::Left => node_hash(sibling, &node),
            Side::Right => node_hash(&node, sibling),
        });
        check_root(root, found)
    }
}

/// On which side of the path the next hash stands.
enum Side {
    Left,
    Right,
}

/// The way from a node up to the root (the numbers fn and sn in RFC 9162 §2.1.3.2).
struct PathToRoot {
    /// Index of the node at its level.
    node_index: u64,
    /// Index of the last node at that level.
    last_node_index: u64,
}

impl PathToRoot {
    /// From the node at `index`, one of `size` at its level.
    const fn new(index: u64, size: u64) -> Self {
        Self { node_index: index, last_node_index: size - 1 }
    }

    /// Climbs to the next node that has a sibling and returns that sibling's side, then climbs one level further.
    fn step(&mut self) -> Side {
        let side = if self.node_index & 1 == 1 || self.node_index == self.last_node_index {
            // A last node without a right neighbour is its own parent, so levels without a left one are skipped.
            let skipped_levels = self.node_index.trailing_zeros().min(63);
            (self.node_index, self.last_node_index) =
                (self.node_index >> skipped_levels, self.last_node_index >> skipped_levels);
            Side::Left
        } else {
            Side::Right
        };
        (self.node_index, self.last_node_index) = (self.node_index >> 1, self.last_node_index >> 1);
        side
    }
}

/// How many hashes lead from the node at `index`, one of `size` at its level, to the root. `index` is below `size`.
const fn path_length(index: u64, size: u64) -> usize {
    // Below the level at which the path meets the tree's right edge, every node has a sibling. From there on, only
    // right children do.
    let inner_hashes = u64::BITS - (index ^ (size - 1)).leading_zeros();
    let edge_hashes = match index.checked_shr(inner_hashes) {
        Some(upper_bits) => upper_bits.count_ones(),
        None => 0,
    };
    (inner_hashes + edge_hashes) as usize
}

fn check_length(expected: usize, path: &[Digest]) -> Result<(), Error> {
    match path.len() {
        found if found == expected => Ok(()),
        found => Err(Error::PathLength { expected, found }),
    }
}

fn check_root(expected: &Digest, found: Digest) -> Result<(), Error> {
    if *expected == found { Ok(()) } else { Err(Error::Root { expected: *expected, found }) }
}
