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

pub mod api;
pub mod backup;
pub mod brand;
pub mod certify_mail;
pub mod check;
mod circuit_breaker;
pub mod clusters;
pub mod config;
pub mod confirmers;
pub mod customers;
pub mod demo;
mod dsn;
pub mod encryption_at_rest;
pub mod evidence;
pub mod export;
pub mod files;
pub mod gateway;
mod health;
mod http_transfer;
pub mod i18n;
mod idn;
pub mod init;
pub mod lmtp;
mod loopback_and_user;
mod message;
pub mod metrics;
mod mime;
pub mod model;
pub mod monitor;
pub mod oidc;
pub mod pdf_seal;
pub mod pickup_pages;
pub mod portal;
pub mod queue;
pub mod recipient_keys;
pub mod run;
pub mod sms;
pub mod smtp;
mod ssrf_guard;
pub mod store;
pub mod support;
#[cfg(test)]
mod testing;
pub mod user_certificate_ca;
pub mod webhooks;
pub mod well_known;

pub use config::Config;
pub use gateway::Gateway;
