//! The mail gateway: certified mail from any mail program, for people who have no Fairpost software.
//!
//! # Specification
//!
//! ```text
//! Anna's mail program ─▶ Postfix ─LMTP▶ lmtp: seals, one mail for each recipient ─SMTP▶ Postfix ─▶ Ben's mailbox
//! Ben's browser ─▶ pickup: who writes, what signing means ─▶ a code from his mailbox ─▶ receipt ─▶ cluster ─▶ the mail
//! cluster's verdict ─▶ queue ─SMTP▶ Postfix ─▶ Anna's inbox, with the certificate
//! ```
//!
//! The layers, top down. A module imports only from those below it, which `tools/check-deps` enforces.
//!
//! | module | its job |
//! |---|---|
//! | [`check`], [`demo`] | finds what is wrong; shows all parts on one machine |
//! | [`run`], [`backup`] | starts and stops the parts; copies the data |
//! | [`lmtp`], [`api`], [`pickup`], [`well_known`], [`monitor`] | front ends: Postfix, programs, recipients, other providers, Prometheus |
//! | [`queue`] | runs tasks: deliver, poll, withdraw, notify, clean up |
//! | [`certify`] | seals and stores a mail, for `lmtp` and `api` |
//! | [`gateway`] | the shared context |
//! | [`smtp`], [`webhooks`], [`cards`], [`customers`], [`clusters`], [`authority`] | outgoing adapters |
//! | [`store`], [`files`], [`vault`] | all SQL; directories and buckets; encryption |
//! | [`config`], [`model`], [`i18n`], [`metrics`], `dsn`, `mime` | what depends on nothing of the above |
//!
//! # Guarantees
//!
//! - What was answered with 250 is stored, synced, and reaches an end: a mail's stage and its next tasks change in one
//!   transaction ([`store::Store::complete`]).
//! - An original is kept nowhere. What is stored of a mail is sealed, and encrypted for the gateway's keys.

pub mod api;
pub mod authority;
pub mod backup;
pub mod cards;
pub mod certify;
pub mod check;
pub mod clusters;
pub mod config;
pub mod customers;
pub mod demo;
mod dsn;
pub mod files;
pub mod gateway;
pub mod i18n;
mod internet;
pub mod lmtp;
pub mod metrics;
mod mime;
pub mod model;
pub mod monitor;
pub mod pickup;
pub mod queue;
mod recent;
pub mod run;
pub mod smtp;
pub mod store;
#[cfg(test)]
mod testing;
mod this_machine;
pub mod vault;
pub mod webhooks;
pub mod well_known;

pub use config::Config;
pub use gateway::Gateway;
