//! This server's type configuration for openraft.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::snapshot::SnapshotData;

openraft::declare_raft_types!(
    /// What openraft is instantiated with.
    pub TypeConfig:
        D = Proposal,
        R = ApplyResult,
        NodeId = u64,
        Node = Member,
        SnapshotData = SnapshotData,
        AsyncRuntime = super::runtime::Runtime,
);

/// What a leader proposes: one encoded ledger entry, opaque here.
///
/// Raft never serializes it with serde (see `codec`); openraft merely demands that one could.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<u8>", into = "Vec<u8>")]
pub struct Proposal(pub Bytes);

/// The result of applying one entry. It is opaque here, and empty for Raft's internal entries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<u8>", into = "Vec<u8>")]
pub struct ApplyResult(pub Bytes);

macro_rules! as_bytes {
    ($name:ident) => {
        impl From<Vec<u8>> for $name {
            fn from(bytes: Vec<u8>) -> Self {
                Self(bytes.into())
            }
        }

        impl From<$name> for Vec<u8> {
            fn from(value: $name) -> Self {
                value.0.into()
            }
        }
    };
}

as_bytes!(Proposal);
as_bytes!(ApplyResult);

/// A member of the cluster as Raft knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Its name in the view.
    pub name: String,
    /// Where its peers reach it: host and port.
    pub address: String,
}

/// The current leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    pub id: u64,
    /// Name and address, if this node knows the member.
    pub member: Option<Member>,
}

pub type Entry = openraft::Entry<TypeConfig>;
/// Term, leader and index of an entry.
pub type LogId = openraft::LogId<u64>;
pub type Vote = openraft::Vote<u64>;
pub type Membership = openraft::Membership<u64, Member>;
pub(super) type RaftInstant =
    <<TypeConfig as openraft::RaftTypeConfig>::AsyncRuntime as openraft::AsyncRuntime>::Instant;
/// The membership, and the ID of the entry that set it.
pub(super) type StoredMembership = openraft::StoredMembership<u64, Member>;
/// A snapshot's last log ID, membership and name.
pub(super) type SnapshotMeta = openraft::SnapshotMeta<u64, Member>;
/// A storage error, which stops openraft.
pub(super) type StorageError = openraft::StorageError<u64>;
/// What openraft was doing when the store failed.
pub(super) type StorageIOError = openraft::StorageIOError<u64>;
