//! The Fairpost server: one of `n` members of a Byzantine-fault-tolerant cluster that reaches one verdict for each
//! exchange.
//!
//! A request follows one path: [`api`] receives it, [`contact`] coordinates it, [`consensus`] orders it, [`ledger`]
//! decides it, [`store`] persists it, and [`witness`] signs it. [`server`] wires the parts together, as set in
//! [`config`]. ARCHITECTURE.md has a table of all modules.

pub mod api;
pub mod ceremony;
pub mod config;
pub mod consensus;
pub mod contact;
pub mod epochs;
pub mod history;
pub mod host;
#[cfg(test)]
mod hostile;
pub mod keys;
pub mod ledger;
pub mod machine;
pub mod members;
pub mod messages;
pub mod recovery;
pub mod server;
pub mod space;
pub mod store;
pub mod telemetry;
#[cfg(test)]
mod testing;
pub mod witness;
