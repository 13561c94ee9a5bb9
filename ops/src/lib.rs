//! The library behind `fairpostctl`: bootstrapping, monitoring, reconfiguring and auditing a cluster.
//!
//! This crate is internal to `fairpostctl`, and not a stable API.
//!
//! - [`alarm`]: lists and acknowledges alarms.
//! - [`audit`](mod@audit): verifies and compares the evidence logs of all members.
//! - [`backup`](mod@backup): saves, verifies and restores backups.
//! - [`bench`](mod@bench): benchmarks a cluster.
//! - [`misbehavior`]: accusations of Byzantine behaviour, and refusals to sign.
//! - [`key_ceremony`]: drives distributed key generation.
//! - [`cert`]: certificate expiry and renewal.
//! - [`reconfiguration`]: reconfiguration of members, parameters or key shares.
//! - [`cluster`]: an operator's client for a cluster.
//! - [`doctor`](mod@doctor): diagnoses problems and suggests fixes.
//! - [`evidence`]: exports and verifies an evidence log.
//! - [`mail_lookup`]: inspects stored exchanges.
//! - [`init`]: creates a whole cluster on one machine.
//! - [`local_servers`]: finds a member's servers of several epochs on one machine.
//! - [`member`]: leadership transfer and draining.
//! - [`node`]: creates one server's keys, configuration and card.
//! - [`operator`]: operator keys and authenticated connections.
//! - [`preflight`]: checks whether a server would start.
//! - [`bootstrap_proposal`]: the members and parameters of a new cluster, with their approvals.
//! - [`retire_epoch`](mod@retire_epoch): retires an epoch manually.
//! - [`revocation`]: revokes user certificates.
//! - [`settings`]: each configuration value and its source.
//! - [`key_share`]: encrypts, locks and unlocks a key share.
//! - [`status`]: the status of every member, and the cluster's health.
//! - [`storage`]: scrubs and rebuilds databases.
//! - [`support_bundle`]: the redacted support bundle.
//! - [`upgrade`]: rolling upgrades and the feature level.
//!
//! The binary has one file per subcommand in `commands`. Each only parses arguments, calls this library and prints.

#![allow(rustdoc::private_intra_doc_links, reason = "maintainers read these docs beside the source")]

pub mod alarm;
pub mod audit;
pub mod backup;
pub mod bench;
pub mod bootstrap_proposal;
pub mod cert;
pub mod cluster;
pub mod doctor;
pub mod evidence;
pub mod init;
pub mod key_ceremony;
pub mod key_share;
pub mod local_servers;
mod log_filter;
pub mod mail_lookup;
pub mod member;
mod member_timeout;
pub mod misbehavior;
pub mod node;
pub mod operator;
pub mod preflight;
pub mod reconfiguration;
pub mod retire_epoch;
pub mod revocation;
pub mod settings;
pub mod status;
pub mod storage;
pub mod support_bundle;
pub mod system_service;
mod table;
pub mod upgrade;
