//! The node's gRPC services. They parse, authenticate, and pass on; the rules are elsewhere.
//!
//! | service | who may call | file |
//! |---|---|---|
//! | `Exchange` | anybody with a request signed by a party | [`exchange`] |
//! | `Cluster` | anybody | [`cluster`] |
//! | `Revocations` | anybody | [`revocation_status`] |
//! | `Peer`, `Consensus` | members of the view, by TLS client certificate | [`peer`], [`raft`] |
//! | `Tokens` | members; anybody who has made a token may hand it in | [`tokens`] |
//! | `History` | members and operators of the newest view | [`history`] |
//! | `Epochs` | operators and members | [`epochs`] |
//! | `Audit` | operators alone | [`audit`] |
//! | `Admin` | operators and members, likewise; what changes something, operators alone; the own share and TLS key, also this node's own identity | [`admin`] |
//! | `Ceremony` | operators and members of the proposal, likewise | [`service`](crate::ceremony::service) |
//!
//! [`epoch_engines`] finds the epoch that a call is for.
//! [`admission`] says whose request is served now, and whose later or not at all. [`contact`] takes a party's request through the cluster,
//! and [`watch`] waits with it for a verdict; [`members`](crate::members) is this node's side of the calls to others.

pub mod admin;
pub mod admission;
mod alarms;
pub mod audit;
mod blame;
mod body_inspection;
pub mod call_metrics;
pub mod cluster;
pub mod epoch_engines;
pub mod epochs;
pub mod exchange;
pub mod history;
mod feature_level;
pub mod metrics;
pub mod peer;
pub mod raft;
mod revocation;
pub mod revocation_status;
pub mod tokens;
pub mod watch;

pub use crate::contact::{self, leader_probes};
pub use crate::members::{auth, error};
