//! The Fairpost server: one of `n` members of a Byzantine-fault-tolerant cluster that reaches one verdict for each
//! exchange.
//!
//! This crate is internal to `fairpostd`, and not a stable API.
//!
//! A request follows one path: [`api`] receives it, [`coordinator`] coordinates it, [`consensus`] orders it, the
//! witness decides it, [`store`] persists it, and [`signing`] signs it. [`server`] wires the parts together, as set in
//! [`config`]. ARCHITECTURE.md has a table of all modules.

#![allow(rustdoc::private_intra_doc_links, reason = "maintainers read these docs beside the source")]

pub mod api;
pub mod config;
pub mod consensus;
mod coordinator;
mod direct_rounds;
mod disk_space;
#[cfg(test)]
mod fuzzing;
pub mod history_replication;
pub mod host;
pub mod key_ceremony;
pub mod keys;
mod ledger;
pub mod members;
mod messages;
mod migrate;
pub mod reconfiguration;
pub mod recovery;
mod scrub;
pub mod server;
pub mod signing;
mod state_machine;
pub mod store;
pub mod telemetry;
#[cfg(test)]
mod testing;
