//! The mail gateway: certified mail from any mail program, for people who have no Fairpost software.
//!
//! # Specification
//!
//! ```text
//! Anna's mail program ─▶ Postfix ─LMTP▶ submission: seals, one mail for each recipient ─SMTP▶ Postfix ─▶ Ben's mailbox
//! Ben's browser ─▶ pickup: who writes, what signing means ─▶ a code from his mailbox ─▶ receipt ─▶ cluster ─▶ the mail
//! cluster's verdict ─▶ receipts ─SMTP▶ Postfix ─▶ Anna's inbox, with the certificate
//! ```
//!
//! | room | its job |
//! |---|---|
//! | [`submission`] | takes mails from Postfix, refuses what can't be certified, seals; also takes bounces, and sealed mails for customers |
//! | [`store`] | what is known of each mail, and each task that is left |
//! | [`tasks`] | does what is left, once it is due; whoever dies leaves its tasks to the next |
//! | [`relay`] | hands mails to Postfix |
//! | [`receipts`] | asks clusters for verdicts, and tells senders |
//! | [`pickup`] | the recipient's pages |
//! | [`directory`] | recipients' cards: this provider's for others, and others' for this one |
//! | [`api`] | HTTP for programs, and webhooks |
//! | [`run`], [`check`], [`metrics`], [`demo`] | starts and ends the parts; finds what is wrong; counts; shows it all on one machine |
//! | [`customers`], [`clusters`], [`vault`] | people's identities, the clusters, and the key under which secrets are kept |
//!
//! # Guarantees
//!
//! - What was answered with 250 is stored, synced, and reaches an end: a mail's stage and its next tasks change in one transaction
//!   ([`store::Store::complete`]).
//! - An original is kept nowhere: what lies on disk of a mail is sealed.

pub mod api;
pub mod authority;
pub mod check;
pub mod clusters;
pub mod config;
pub mod customers;
pub mod demo;
pub mod directory;
pub mod files;
pub mod gateway;
mod internet;
pub mod metrics;
mod mime;
pub mod pickup;
pub mod receipts;
mod recent;
pub mod relay;
pub mod run;
pub mod store;
pub mod submission;
pub mod tasks;
#[cfg(test)]
mod testing;
pub mod texts;
mod this_machine;
pub mod vault;

pub use config::Config;
pub use gateway::Gateway;
