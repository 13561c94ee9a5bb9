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
//! The layers, top down. A module imports only from those below it, which `tools/check-layers` enforces.
//!
//! | module | its job |
//! |---|---|
//! | [`check`], [`demo`], [`init`] | checks the set-up; runs a demo on one machine; writes a first configuration |
//! | [`run`], [`backup`], [`export`] | starts and stops the parts; backs up and restores; exports evidence |
//! | [`portal`] | the front end for senders |
//! | [`lmtp`], [`api`], [`pickup_pages`] | front ends for Postfix, programs and recipients |
//! | [`well_known`], [`monitor`] | front ends for other providers and Prometheus |
//! | [`queue`] | runs tasks: deliver, post, remind, poll, withdraw, notify, clean up |
//! | [`certify_mail`], [`evidence`] | seals and stores a mail; writes its delivery certificates |
//! | [`support`] | finds a recipient's mails, and has an invitation sent again |
//! | `health` | probes database, files, keys, relay and clusters |
//! | [`gateway`] | the shared context |
//! | [`smtp`], [`webhooks`], [`recipient_keys`], [`customers`], [`clusters`] | outgoing adapters |
//! | [`user_certificate_ca`], [`pdf_seal`], [`sms`], [`oidc`], [`confirmers`] | more outgoing adapters |
//! | [`brand`], `message` | names and logos; the layout of the gateway's own mails |
//! | [`store`], [`files`], [`encryption_at_rest`] | all SQL; directories and buckets; encryption |
//! | [`config`], [`model`], [`i18n`], [`metrics`], `dsn`, `mime` | the bottom layer |
//!
//! # Guarantees
//!
//! - A mail that got a 250 reply is stored, synced, and reaches a final stage: a mail's stage and its next tasks change
//!   in one transaction ([`store::Store::complete`]).
//! - A mail's subject, content and evidence are stored encrypted for the gateway's keys; its addresses, times,
//!   Message-ID and delivery events are not. Its original is kept for `evidence.opening_days`, from the outcome
//!   if it was not mailed, unless the sender's domain has opted for longer or a notification has bounced.

mod admin;
mod common;
pub mod config;
mod delivery;
mod dsn;
mod frontends;
mod mime;
pub mod model;
mod services;
mod storage;
#[cfg(test)]
mod testing;

pub use admin::{backup, check, demo, export, init, run};
pub use common::{i18n, metrics};
pub use config::Config;
pub use delivery::{brand, certify_mail, evidence, gateway, queue, support};
pub use frontends::{api, lmtp, monitor, pickup_pages, portal, well_known};
#[doc(no_inline)]
pub use gateway::Gateway;
pub use services::{
    clusters, confirmers, customers, oidc, pdf_seal, recipient_keys, sms, smtp, user_certificate_ca, webhooks,
};
pub use storage::{encryption_at_rest, files, store};

use common::{idn, loopback_and_user};
use delivery::{health, message};
use frontends::http_transfer;
use services::{circuit_breaker, ssrf_guard};
