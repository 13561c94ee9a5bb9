//! Leadership transfer: a leader's signed statement that another member is to lead after it.
//!
//! # Specification
//!
//! Members that hear from a leader vote for nobody else. A leader that steps down signs a transfer for one successor,
//! and its followers then let only that successor start an election. The transfer is valid for the leader's own term,
//! and so for one election, which ends the term. The successor still needs the votes of a majority.
//!
//! # Guarantees
//!
//! [`check`] returns `Ok` only for this leader's own signature over this cluster, epoch, term and successor (vectors
//! `transfer.json`).

use ed25519_dalek::VerifyingKey;

use crate::crypto::cose::{self, Payload, Signed};
use crate::encoding::cbor::{Map, Reader, Writer};
use crate::encoding::cbor_fields;
use crate::encoding::ids::{ClusterId, KeyId};

/// Why a leadership transfer is rejected.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// It is not a well-formed transfer, or its signature does not verify.
    #[error("invalid leadership transfer: {0}")]
    Cose(#[from] cose::Error),
    /// It is for another cluster, epoch, term or successor.
    #[error(
        "the leadership transfer is for another successor, Raft term or cluster configuration: found {found:?}, \
         expected {expected:?}"
    )]
    Other {
        /// The expected value.
        expected: Transfer,
        /// The value found.
        found: Transfer,
    },
}

/// A leadership transfer, which the leader signs with its identity key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Transfer {
    /// The cluster.
    pub cluster: ClusterId,
    /// The view's epoch.
    pub epoch: u32,
    /// The Raft term in which the signer leads.
    pub term: u64,
    /// The identity key of the member that is to lead next.
    pub successor: KeyId,
}

impl Payload for Transfer {
    const TYP: &'static str = "application/vnd.fairpost.transfer+cose";
    const TAG: &'static str = "fairpost/transfer/v1";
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
        Ok(Self { cluster, epoch, term, successor: KeyId::new(reader.bytes32("the successor's key id")?) })
    }

    fn write(&self, writer: &mut Writer) {
        writer.uint(1).bytes(self.cluster.as_bytes()).uint(2).uint(u64::from(self.epoch));
        writer.uint(3).uint(self.term).uint(4).bytes(self.successor.as_bytes());
    }
}

/// Checks that `transfer` equals `expected`, and is signed by `leader`.
pub fn check(transfer: &Signed<Transfer>, expected: Transfer, leader: &VerifyingKey) -> Result<(), Error> {
    let found = *transfer.payload();
    if found != expected {
        return Err(Error::Other { expected, found });
    }
    Ok(transfer.verify(leader)?)
}
