//! Tests certified mail for ordinary mail clients end to end, with real Postfix, OpenDKIM and Dovecot servers, a
//! gateway process and a four-node cluster.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a test that fails panics; clippy excuses only the functions marked as tests themselves"
)]

mod after_restore;
mod answered;
mod browser;
mod checked;
mod clocks;
mod confirmed;
mod customers;
mod deferred;
mod demo;
mod dry_runs;
mod evidence;
mod filtered;
mod full_tmpdir;
mod gateway;
mod inbound;
mod journal;
mod killed;
mod large;
mod letters;
mod login;
mod mount;
mod oversized;
mod owners;
mod previous;
mod probes;
mod rebuilt;
mod reloaded;
mod restored;
mod second;
mod sent;
mod services;
mod signed;
mod site;
mod stolen;
mod strangers;
mod two_servers;
mod undecidable;
