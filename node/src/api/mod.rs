//! The server's gRPC services. They parse, authenticate and delegate; the protocol's rules are elsewhere.
//!
//! | service | who may call | module |
//! |---|---|---|
//! | `Exchange` | anybody with a request signed by a party | [`mail_requests`] |
//! | `Cluster` | anybody | [`cluster`] |
//! | `Revocations` | anybody | [`revocation_status`] |
//! | `Peer`, `Consensus` | members of the view, by TLS client certificate | [`peer`], [`raft`] |
//! | `Tokens` | members; anybody who has combined a token may submit it | [`signature_replication`] |
//! | `History` | members and operators of the newest view | [`history`] |
//! | `Epochs`, `Handover` | operators and members | [`reconfiguration`] |
//! | `Audit` | operators only | [`audit`] |
//! | `Admin` | operators; members for reading; this server's own identity for its key share and TLS key | [`admin`] |
//! | `Conditions` | operators and members | [`conditions`] |
//! | `Storage` | operators; members for reading; this server's own identity | [`storage`] |
//! | `Ceremony` | operators and members of the proposal | [`service`](crate::key_ceremony::service) |
//!
//! [`epoch_routing`] routes a call to its epoch. [`admission`] decides whether a request is served, queued or shed.
//! [`coordinator`] coordinates a party's request across the cluster, and [`watch`] streams its verdict.
//! [`members`](crate::members) is the client side of calls to other members.

pub(crate) mod admin;
pub(crate) mod admission;
mod alarms;
pub mod audit;
pub(crate) mod call_metrics;
pub(crate) mod cluster;
pub(crate) mod conditions;
pub(crate) mod epoch_routing;
mod feature_level;
pub(crate) mod history;
mod http_body_observer;
pub mod mail_requests;
pub(crate) mod metrics;
mod misbehavior;
pub(crate) mod peer;
pub mod raft;
pub(crate) mod reconfiguration;
mod revocation;
pub(crate) mod revocation_status;
pub(crate) mod signature_replication;
pub(crate) mod storage;
pub(crate) mod watch;

use crate::coordinator;
