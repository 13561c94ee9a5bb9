//! Votes and quorum certificates.
//!
//! A ballot is a separate Merkle tree, because a server may abstain from one leaf of an entry and vote for the others.
//! Servers exchange a vote with a bitmap of its leaves, which they all know, and build inclusion proofs only for a
//! quorum certificate.
//!
//! # Specification
//!
//! A member votes for leaves of an entry by signing the root of its **ballot**: the RFC 9162 tree over just the leaves
//! that it votes for, in the entry's order. A leaf in a signed ballot is a vote; a leaf in the evidence log alone is
//! not. The **quorum certificate** of a leaf is the votes of `q` distinct members of one view whose ballots contain
//! that leaf.
//!
//! # Guarantees
//!
//! [`QuorumCertificate::check`] returns `Ok` only for `q` distinct members of the view, each of whom signed a ballot
//! with exactly this leaf (vectors `certificate.json`; `tests/promises/certificate.rs`, in particular
//! `a_member_counts_once_however_often_it_votes` and `a_leaf_in_the_log_alone_is_an_abstention`). A quorum certificate
//! shows that a quorum voted, but only the token shows that the mail was released: votes without a token prove nothing
//! (test `step_5_votes_without_the_token_prove_nothing`).

use crate::cluster::cluster_config::View;
use crate::consensus::evidence_log_leaf::Leaf;
use crate::crypto::cose::{self, Payload, Signed};
use crate::crypto::merkle::{self, InclusionProof};
use crate::encoding::cbor::{self, Map, Reader, Writer};
use crate::encoding::ids::{ClusterId, Digest, KeyId};
use crate::encoding::quorum::Quorum;

pub use crate::encoding::cbor_fields::read_epoch;

/// Why a quorum certificate is rejected.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// It is not the canonical CBOR that the format requires.
    #[error("certificate: {0}")]
    Cbor(#[from] cbor::Error),
    /// A vote is malformed, or its signature does not verify.
    #[error("invalid vote {place}: {source}")]
    Vote {
        /// The vote's index in the quorum certificate, from 0.
        place: usize,
        /// What is wrong with it.
        source: cose::Error,
    },
    /// The votes are not in strictly ascending order of their signers, so there may be duplicates.
    #[error(
        "the votes must be sorted by key, without duplicates, but vote {place} is by key {found}, which follows key \
         {before}"
    )]
    Order {
        /// The vote's index.
        place: usize,
        /// The signer of the vote before it.
        before: KeyId,
        /// Its signer.
        found: KeyId,
    },
    /// A vote is for another cluster.
    #[error("vote {place} is for cluster {found}, expected {expected}")]
    Cluster {
        /// The vote's index.
        place: usize,
        /// The view's cluster.
        expected: ClusterId,
        /// The vote's.
        found: ClusterId,
    },
    /// A vote was cast in another view.
    #[error("vote {place} was cast in epoch {found}, expected {expected}")]
    Epoch {
        /// The vote's index.
        place: usize,
        /// The view's epoch.
        expected: u32,
        /// The vote's.
        found: u32,
    },
    /// A vote's signer is not a member of the view.
    #[error("vote {place} is by {found}, which is not a member in epoch {epoch}")]
    NoMember {
        /// The vote's index.
        place: usize,
        /// Its signer.
        found: KeyId,
        /// The view's epoch.
        epoch: u32,
    },
    /// A vote's ballot does not include the leaf.
    #[error("vote {place} of the quorum certificate is not a vote for this outcome of the mail: {source}")]
    Ballot {
        /// The vote's index.
        place: usize,
        /// How the inclusion proof fails.
        source: merkle::Error,
    },
    /// There are too few votes.
    #[error(
        "there {} only {found} {}, but a quorum certificate requires {needed}",
        if *found == 1 { "is" } else { "are" },
        if *found == 1 { "vote" } else { "votes" }
    )]
    TooFew {
        /// The quorum.
        needed: usize,
        /// The number of votes.
        found: usize,
    },
}

/// What a member signs when it votes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Vote {
    /// The cluster.
    pub cluster: ClusterId,
    /// The view's epoch.
    pub epoch: u32,
    /// The entry's sequence.
    pub sequence: u64,
    /// Size of the evidence log after the entry.
    pub log_size: u64,
    /// Root of the evidence log after the entry.
    pub log_root: Digest,
    /// Root of the tree over the leaves that this member votes for.
    pub ballot: Digest,
    /// A counter of what this member signs in this epoch, from 1. A server whose state was rolled back uses a number
    /// twice.
    pub number: u64,
}

impl Payload for Vote {
    const TYP: &'static str = "application/vnd.fairpost.vote+cose";
    const TAG: &'static str = "fairpost/vote/v1";
    const KEYS: usize = 8;
    type Signer = KeyId;

    fn read(map: &mut Map, reader: &mut Reader<'_>) -> Result<Self, cose::Error> {
        map.key(reader, 1)?;
        let cluster = ClusterId::new(reader.bytes32("the cluster id")?);
        map.key(reader, 2)?;
        let epoch = read_epoch(reader)?;
        map.key(reader, 3)?;
        let sequence = reader.uint()?;
        map.key(reader, 4)?;
        let log_size = reader.uint()?;
        map.key(reader, 5)?;
        let log_root = Digest::new(reader.bytes32("the log's root")?);
        map.key(reader, 6)?;
        let ballot = Digest::new(reader.bytes32("the ballot's root")?);
        map.key(reader, 7)?;
        let signature_counter = reader.uint()?;
        Ok(Self { cluster, epoch, sequence, log_size, log_root, ballot, number: signature_counter })
    }

    /// `number` counts the member's signatures in this epoch.
    fn write(&self, writer: &mut Writer) {
        writer.uint(1).bytes(self.cluster.as_bytes()).uint(2).uint(u64::from(self.epoch));
        writer
            .uint(3)
            .uint(self.sequence)
            .uint(4)
            .uint(self.log_size)
            .uint(5)
            .bytes(self.log_root.as_bytes());
        writer.uint(6).bytes(self.ballot.as_bytes()).uint(7).uint(self.number);
    }
}

/// Well-formed votes for a leaf. [`QuorumCertificate::check`] verifies that they form a quorum.
#[derive(Clone, Debug)]
pub struct QuorumCertificate {
    leaf: Leaf,
    votes: Vec<(Signed<Vote>, InclusionProof)>,
}

impl QuorumCertificate {
    /// Creates the quorum certificate of `leaf` from these votes and the proofs that their ballots include it.
    pub fn new(leaf: Leaf, mut votes: Vec<(Signed<Vote>, InclusionProof)>) -> Self {
        votes.sort_by_key(|(vote, _)| *vote.signer());
        Self { leaf, votes }
    }

    /// The leaf.
    pub const fn leaf(&self) -> &Leaf {
        &self.leaf
    }

    /// The votes, by ascending signer.
    pub fn votes(&self) -> impl Iterator<Item = &Signed<Vote>> {
        self.votes.iter().map(|(vote, _)| vote)
    }

    /// The votes with the proofs that their ballots include the leaf, by ascending signer.
    pub fn proved_votes(&self) -> impl Iterator<Item = &(Signed<Vote>, InclusionProof)> {
        self.votes.iter()
    }

    /// The epoch in which the first vote was cast.
    pub fn epoch(&self) -> Option<u32> {
        self.votes.first().map(|(vote, _)| vote.payload().epoch)
    }

    /// Its canonical encoding.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::new();
        writer.map(2).uint(0).bytes(&self.leaf.to_bytes()).uint(1).array(self.votes.len());
        for (vote, proof) in &self.votes {
            writer.bytes(&vote.with_inclusion_proof(&write_proof(proof)));
        }
        writer.finish()
    }

    /// Parses the canonical encoding of a quorum certificate.
    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let mut reader = Reader::new(bytes);
        let mut map = reader.map()?;
        map.key(&mut reader, 0)?;
        let leaf = Leaf::parse(reader.bytes()?)?;
        map.key(&mut reader, 1)?;
        let count = reader.array_from_one("the votes", Quorum::MAX_SERVERS as u64)?;
        let mut votes: Vec<(Signed<Vote>, InclusionProof)> = Vec::new();
        for index in 0..count as usize {
            let (vote, proof) = Signed::<Vote>::parse_with_inclusion_proof(reader.bytes()?)
                .map_err(|source| Error::Vote { place: index, source })?;
            if let Some((last, _)) = votes.last().filter(|(last, _)| last.signer() >= vote.signer()) {
                return Err(Error::Order { place: index, before: *last.signer(), found: *vote.signer() });
            }
            votes.push((vote, read_proof(&proof)?));
        }
        map.finish(&reader)?;
        reader.finish()?;
        Ok(Self { leaf, votes })
    }

    /// Checks that a quorum of `view` has voted for the leaf.
    pub fn check(&self, view: &View) -> Result<(), Error> {
        let leaf_hash = self.leaf.hash();
        let needed = view.quorum().q();
        let mut last_signer: Option<KeyId> = None;
        for (index, (signed, proof)) in self.votes.iter().enumerate() {
            let (vote, signer) = (signed.payload(), *signed.signer());
            if let Some(previous) = last_signer.replace(signer).filter(|previous| *previous >= signer) {
                return Err(Error::Order { place: index, before: previous, found: signer });
            }
            if vote.cluster != view.cluster() {
                return Err(Error::Cluster { place: index, expected: view.cluster(), found: vote.cluster });
            }
            if vote.epoch != view.epoch() {
                return Err(Error::Epoch { place: index, expected: view.epoch(), found: vote.epoch });
            }
            let Some((_, member)) = view.member_by_key(signer) else {
                return Err(Error::NoMember { place: index, found: signer, epoch: view.epoch() });
            };
            signed.verify(&member.identity).map_err(|source| Error::Vote { place: index, source })?;
            proof
                .verify(&leaf_hash, &vote.ballot)
                .map_err(|source| Error::Ballot { place: index, source })?;
        }
        // The signers ascend strictly, so these are distinct members.
        match self.votes.len() {
            found if found >= needed => Ok(()),
            found => Err(Error::TooFew { needed, found }),
        }
    }
}

pub(crate) fn write_proof(proof: &InclusionProof) -> Vec<u8> {
    let mut writer = Writer::new();
    writer.array(3).uint(proof.tree_size).uint(proof.leaf_index).array(proof.path.len());
    for node in &proof.path {
        writer.bytes(node.as_bytes());
    }
    writer.finish()
}

pub(crate) fn read_proof(bytes: &[u8]) -> Result<InclusionProof, cbor::Error> {
    let mut reader = Reader::new(bytes);
    reader.array_of("the inclusion proof", 3, "3")?;
    let (tree_size, leaf_index) = (reader.uint()?, reader.uint()?);
    let length = reader.array("the inclusion path", 63)?;
    let path = (0..length).map(|_| reader.bytes32("a node").map(Digest::new)).collect::<Result<_, _>>()?;
    reader.finish()?;
    Ok(InclusionProof { tree_size, leaf_index, path })
}
