//! End-to-end tests on clusters of real processes, from sealing a mail to verifying its proof.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a test that fails panics; clippy excuses only the functions marked as tests themselves"
)]

mod attack_index;
mod audit;
mod auditor_keys;
mod backup;
mod bench;
mod blame;
mod ceremony;
mod cli;
mod damage;
mod decade;
mod demo;
mod dev_command;
mod direct_rounds;
mod epochs;
mod exchange;
mod helpers;
mod history;
mod hostile;
mod kill;
mod last_server;
mod leader;
mod loss;
mod mails;
mod operate;
mod overload;
mod python;
mod retention;
mod revoked;
mod revoked_anchor;
mod revoked_encodings;
mod rollback;
mod rounds;
mod running;
mod share_backups;
mod shares;
mod snapshots;
mod start;
mod suspicion;
mod trouble;
mod watch;
