//! Suspicions: a member's signed statement that a leader makes no progress.
//!
//! # Specification
//!
//! A member whose command the leader has not ordered in time signs a suspicion of that leader for the current Raft
//! term. Suspicions from `f + 1` members, at least one of which is honest, make the others stop following that leader.
//! A suspicion applies to one term only.
//!
//! # Guarantees
//!
//! [`check`] returns `Ok` only for a member's own signature over this cluster and epoch, about another member (vectors
//! `suspicion.json`).

use ed25519_dalek::VerifyingKey;

use crate::crypto::cert_chain;
use crate::crypto::cose::{self, Payload, Signed};
use crate::encoding::cbor::{Map, Reader, Writer};
use crate::encoding::cbor_fields;
use crate::encoding::ids::{ClusterId, KeyId};

/// Why a suspicion is rejected.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// It is not a well-formed suspicion, or its signature does not verify.
    #[error("invalid no-confidence vote against the leader: {0}")]
    Cose(#[from] cose::Error),
    /// It is for another cluster.
    #[error("the no-confidence vote against the leader is for cluster {found}, expected {expected}")]
    Cluster {
        /// This cluster.
        expected: ClusterId,
        /// The suspicion's.
        found: ClusterId,
    },
    /// It is for another view.
    #[error(
        "the no-confidence vote against the leader is for configuration epoch {found}, expected {expected}"
    )]
    Epoch {
        /// The view's.
        expected: u32,
        /// The suspicion's.
        found: u32,
    },
    /// The signer or the suspect is not a member.
    #[error(
        "invalid no-confidence vote against the leader: {role} has key {found}, which belongs to no member"
    )]
    NoMember {
        /// Whose key it is.
        role: &'static str,
        /// The key.
        found: KeyId,
    },
    /// A member suspects itself.
    #[error("invalid no-confidence vote against the leader: member {member} suspects itself")]
    Itself {
        /// The member.
        member: usize,
    },
}

/// A member's statement that a leader makes no progress, signed with its identity key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Suspicion {
    /// The cluster.
    pub cluster: ClusterId,
    /// The view's epoch.
    pub epoch: u32,
    /// The Raft term in which the member leads.
    pub term: u64,
    /// The identity key of the member that is suspected.
    pub suspect: KeyId,
}

impl Payload for Suspicion {
    const TYP: &'static str = "application/vnd.fairpost.suspicion+cose";
    const TAG: &'static str = "fairpost/suspicion/v1";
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
        Ok(Self { cluster, epoch, term, suspect: KeyId::new(reader.bytes32("the suspect's key id")?) })
    }

    fn write(&self, writer: &mut Writer) {
        writer.uint(1).bytes(self.cluster.as_bytes()).uint(2).uint(u64::from(self.epoch));
        writer.uint(3).uint(self.term).uint(4).bytes(self.suspect.as_bytes());
    }
}

/// A verified suspicion. Members are given by their index in the view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VerifiedSuspicion {
    /// Who signed.
    pub by: usize,
    /// Who is suspected.
    pub suspect: usize,
    /// In which term.
    pub term: u64,
}

/// Checks that one of `members`, given in the view's order, signed this about another, for this cluster and epoch.
pub fn check(
    suspicion: &Signed<Suspicion>,
    cluster: ClusterId,
    epoch: u32,
    members: &[VerifyingKey],
) -> Result<VerifiedSuspicion, Error> {
    let payload = suspicion.payload();
    if payload.cluster != cluster {
        return Err(Error::Cluster { expected: cluster, found: payload.cluster });
    }
    if payload.epoch != epoch {
        return Err(Error::Epoch { expected: epoch, found: payload.epoch });
    }
    let find_member = |role, found: KeyId| {
        let entry = members.iter().enumerate().find(|(_, key)| cert_chain::key_id(key) == found);
        entry.ok_or(Error::NoMember { role, found })
    };
    let (suspect, _) = find_member("the suspect", payload.suspect)?;
    let (signer, key) = find_member("the signer", *suspicion.signer())?;
    if signer == suspect {
        return Err(Error::Itself { member: signer });
    }
    suspicion.verify(key)?;
    Ok(VerifiedSuspicion { by: signer, suspect, term: payload.term })
}
