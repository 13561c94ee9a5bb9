//! The Fairpost server: one of `n` that together reach one verdict for each exchange.
//!
//! A request goes one way through it: [`api`] takes it in, [`consensus`] orders it, [`ledger`] decides it, [`store`]
//! keeps it, [`witness`] signs it, and [`api`] answers. [`server`] puts the parts together; [`config`] says where a
//! node's files are.

#![allow(missing_docs, reason = "names and errors say what they are")]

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
