//! The mail gateway: certified mail from any mail program, for people who have no Fairpost software.
//!
//! This crate is internal to `fairpost-gateway`, and not a stable API.
//!
//! # Specification
//!
//! ```text
//! Anna's mail program ─▶ Postfix ─LMTP▶ lmtp: seals, one mail for each recipient ─SMTP▶ Postfix ─▶ Ben's mailbox
//! Ben's browser ─▶ pickup: who writes, what signing means ─▶ a code from his mailbox ─▶ receipt ─▶ cluster ─▶ the mail
//! cluster's verdict ─▶ queue ─SMTP▶ Postfix ─▶ Anna's inbox, with the certificate
//! ```
//!
//! Each directory's `mod.rs` says what belongs there and what it may use, which `tools/check-layers` enforces.
//!
//! # Guarantees
//!
//! - A mail that got a 250 reply is stored, synced, and reaches a final stage: a mail's stage and its next tasks change
//!   in one transaction ([`storage::store::Store::complete`]).
//! - A mail's subject, content and evidence are stored encrypted for the gateway's keys; its addresses, times,
//!   Message-ID and delivery events are not. By default, no evidence is deleted before the content.

#![allow(rustdoc::private_intra_doc_links, reason = "maintainers read these docs beside the source")]

pub mod admin;
pub mod common;
pub mod config;
pub mod delivery;
pub mod frontends;
pub mod model;
pub mod services;
pub mod storage;
#[cfg(test)]
mod testing;
