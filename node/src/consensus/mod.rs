//! Raft, using openraft: a single order of entries, each committed once a majority has stored it.
//!
//! # Specification
//!
//! The leader proposes an entry. Once a majority has it on disk it is committed, and every server applies it to its
//! [`state_machine_trait`] in the same order. Entries are opaque bytes here; the ledger interprets them.
//!
//! Only this module uses openraft. Its interfaces are [`RaftHandle`] for the server, [`state_machine_trait`] for the
//! ledger, [`transport`] for the network, and the `log` database ([`LogStore`]).
//!
//! Raft tolerates only crashes, but members may be Byzantine. So no result that leaves the cluster depends on Raft: a
//! Byzantine leader can cause delay, and the witnesses' quorum certificates prevent wrong results. [`message_filter`]
//! limits the damage that a Byzantine peer can do to this server's Raft.
//!
//! # Relies on
//!
//! - Synced writes being durable.
//! - The transport authenticating every sender.
//!
//! # Guarantees
//!
//! - An outcome returned by [`RaftHandle::propose`] survives the crash of any minority (test
//!   `a_cluster_survives_its_leader`).
//! - What was acknowledged to a peer survives a kill of this process (test `acknowledged_log_writes_survive_a_kill`).
//! - No message from a peer causes a panic or a gap in the log (tests in `message` and [`message_filter`]).

mod append_entries;
mod apply_backlog;
mod backoff;
mod check_quorum;
pub(crate) mod clock_skew;
mod codec;
mod election_limits;
mod elections;
mod equivocation;
mod failure_detector;
mod follower_acks;
mod handle;
mod leader_suspicion;
mod leader_transfer;
pub mod log_id_encoding;
mod log_size;
mod log_store;
mod longest_log;
pub mod message;
pub mod message_filter;
pub(crate) mod metrics;
mod network;
mod node;
pub(crate) mod purge;
mod runtime;
pub(crate) mod sequencer;
mod signed_election_votes;
mod snapshot;
mod snapshot_receiver;
mod state_machine;
pub mod state_machine_trait;
mod status;
mod step_down;
pub mod transport;
mod types;

/// The default log filter. The disabled openraft modules log every member that is down or reports a lost log, on every
/// heartbeat and in every election. What matters of that is logged once elsewhere.
pub const LOG: &str = "info,openraft=warn,openraft::core::raft_core=off,openraft::engine=off,openraft::progress=off,\
                       openraft::replication=off";

#[cfg(test)]
mod tests;

pub use codec::Error as CodecError;
pub use failure_detector::MAX_SUSPICIONS;
pub(crate) use handle::{Error, PeerMessageError, RaftHandle};
pub(crate) use leader_transfer::LeaderTransferError;
pub use log_size::LogRetention;
pub use log_store::{Clock, Error as LogError, LogStore};
#[cfg(test)]
pub(crate) use network::CHUNK_BYTES;
pub(crate) use node::{Options, start};
pub(crate) use signed_election_votes::VoterSet;
#[cfg(test)]
pub(crate) use snapshot::Error as SnapshotError;
pub(crate) use status::{PeerLogComparison, PeerLogPosition};
pub(crate) use types::Leader;
pub use types::{Member, Proposal};
