//! One order of entries, stored by a majority before it counts: Raft, by openraft.
//!
//! # Specification
//!
//! A leader proposes an entry; once a majority has it on disk it is committed, and every node applies it to
//! its [`machine`] in the same order. What an entry means is the ledger's affair: here it is bytes.
//!
//! All that knows openraft is in this room. Its ways out are [`Handle`] for the node, [`machine`] for the
//! ledger, [`transport`] for the network, and the `log` database ([`LogStore`]).
//!
//! Raft trusts its members, and this cluster does not. So nothing that leaves the cluster depends on Raft being
//! honest: a false leader can delay, and the witnesses see to it that it cannot deceive. [`guard`] keeps
//! what a false peer can do to this node's own Raft small.
//!
//! # Relies on
//!
//! - The store keeps what it has confirmed as synced.
//! - The transport proves who sent what.
//!
//! # Guarantees
//!
//! - An outcome that [`Handle::propose`] returned stays, though any minority of nodes crash (test
//!   `a_cluster_survives_its_leader`).
//! - What was acknowledged to a peer survives a kill of this process (test
//!   `what_was_acknowledged_survives_a_kill`).
//! - A peer's message never makes this node panic, and never puts a hole in its log (tests in `message` and
//!   [`guard`]).

mod apply_backlog;
mod backoff;
pub mod clocks;
mod codec;
mod follower_acks;
mod failure_detector;
mod elections;
mod append_entries;
mod equivocation;
pub mod reset_numbering;
mod log_size;
mod vote_grants;
pub mod guard;
mod handle;
mod snapshot_receiver;
mod log_store;
pub mod machine;
pub mod message;
pub mod metrics;
mod network;
mod node;
mod election_limits;
pub mod purge;
mod runtime;
pub mod sequencer;
mod snapshot;
mod state_machine;
mod status;
mod step_down;
mod suspicion;
mod leader_transfer;
pub mod transport;
mod types;

/// What a node logs if nobody says otherwise. The parts of openraft that are left out tell with every heartbeat, and in every election,
/// of each member that is down or says that it has lost its log; what matters of that is said once elsewhere.
pub const LOG: &str = "info,openraft=warn,openraft::core::raft_core=off,openraft::engine=off,openraft::progress=off,\
                       openraft::replication=off";

#[cfg(test)]
mod tests;

pub use codec::Error as CodecError;
pub use failure_detector::MAX_SUSPICIONS;
pub use equivocation::EquivocationCallback;
pub use log_size::LogRetention;
pub use vote_grants::Electorate;
pub use handle::{Error, Handle, Refusal};
pub use log_store::{Clock, Error as LogError, LogStore};
pub use network::CHUNK_BYTES;
pub use node::{Options, start};
pub use snapshot::Error as SnapshotError;
pub use status::{LogComparison, Position, Status};
pub use leader_transfer::TransferDeclined;
pub use types::{Leader, Member, Proposal};
