//! Grants: signed votes in a leader election.
//!
//! # Specification
//!
//! Plain Raft trusts any member that claims to be elected; Fairpost does not. A member that votes for a candidate signs
//! a grant for that candidate and term, and a leader presents the grants of a majority. This Raft variant may elect a
//! second leader in the same term, which replaces the first, so granting both is not misconduct.
//!
//! # Guarantees
//!
//! [`check`] returns `Ok` only for this member's own signature over this cluster, epoch, term and candidate (vectors
//! `grant.json`).

use ed25519_dalek::VerifyingKey;

use crate::crypto::cose::{self, Payload, Signed};
use crate::encoding::cbor::{Map, Reader, Writer};
use crate::encoding::cbor_fields;
use crate::encoding::ids::{ClusterId, KeyId};

/// Why a grant is rejected.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// It is not a well-formed grant, or its signature does not verify.
    #[error("invalid leader election vote: {0}")]
    Cose(#[from] cose::Error),
    /// It is for another cluster, epoch, term or candidate.
    #[error(
        "the leader election vote is for another candidate, Raft term or cluster configuration: found {found:?}, \
         expected {expected:?}"
    )]
    Other {
        /// The expected value.
        expected: VoteGrant,
        /// The value found.
        found: VoteGrant,
    },
}

/// A vote in a leader election, which a member signs with its identity key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoteGrant {
    /// The cluster.
    pub cluster: ClusterId,
    /// The view's epoch.
    pub epoch: u32,
    /// The Raft term.
    pub term: u64,
    /// The identity key of the member that may lead in this term.
    pub candidate: KeyId,
}

impl Payload for VoteGrant {
    const TYP: &'static str = "application/vnd.fairpost.grant+cose";
    const TAG: &'static str = "fairpost/grant/v1";
    const KEYS: usize = 5;
    type Signer = KeyId;

    fn read(map: &mut Map, reader: &mut Reader<'_>) -> Result<Self, cose::Error> {
        map.key(reader, 1)?;
        let cluster = ClusterId::new(reader.bytes32("the cluster id")?);
        map.key(reader, 2)?;
        let epoch = cbor_fields::read_epoch(reader)?;
        map.key(reader, 3)?;
        let term = reader.uint()?;
        map.key(reader, 4)?;
        Ok(Self { cluster, epoch, term, candidate: KeyId::new(reader.bytes32("the candidate's key id")?) })
    }

    fn write(&self, writer: &mut Writer) {
        writer.uint(1).bytes(self.cluster.as_bytes()).uint(2).uint(u64::from(self.epoch));
        writer.uint(3).uint(self.term).uint(4).bytes(self.candidate.as_bytes());
    }
}

/// Checks that `grant` equals `expected`, and is signed by `voter`.
pub fn check(grant: &Signed<VoteGrant>, expected: VoteGrant, voter: &VerifyingKey) -> Result<(), Error> {
    let found = *grant.payload();
    if found != expected {
        return Err(Error::Other { expected, found });
    }
    Ok(grant.verify(voter)?)
}
