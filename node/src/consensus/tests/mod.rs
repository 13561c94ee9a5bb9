//! Tests of the whole room: openraft's own storage suite, kills, and clusters in one process.

mod forged_responses;
mod truncation;
mod ceremony;
mod cluster;
mod lost_entries;
pub(super) mod mocks;
mod elections;
mod log_reset;
mod faults;
mod hostile;
mod kill;
mod byzantine;
mod log;
mod purge;
mod suite;
mod transfer;
mod resumed_snapshots;
