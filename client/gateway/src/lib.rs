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
//!   in one transaction ([`store::Store::complete`]).
//! - A mail's subject, content and evidence are stored encrypted for the gateway's keys; its addresses, times,
//!   Message-ID and delivery events are not. By default, no evidence is deleted before the content.

mod admin;
mod common;
pub mod config;
mod delivery;
mod frontends;
pub mod model;
mod services;
mod storage;
#[cfg(test)]
mod testing;

pub use admin::{backup, check, demo, export, init, run};
pub use common::{i18n, metrics};
pub use config::Config;
pub use delivery::{brand, certify_mail, erasure, evidence, gateway, queue, support};
pub use frontends::{api, lmtp, monitor, pickup_pages, portal, well_known};
#[doc(no_inline)]
pub use gateway::Gateway;
pub use services::{
    clusters, confirmers, customers, journal, oidc, pdf_seal, recipient_keys, sms, smtp, user_certificate_ca,
    webhooks,
};
pub use storage::{encryption_at_rest, files, store};
