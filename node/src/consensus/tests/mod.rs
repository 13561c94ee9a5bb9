//! Tests of the whole module: openraft's storage suite, kills, and in-process clusters.

mod bare_majority;
mod byzantine;
mod ceremony;
mod cluster;
mod elections;
mod faults;
mod forged_responses;
mod fuzzing;
mod kill;
mod log;
mod lost_entries;
pub(super) mod mocks;
mod overtaken_heartbeats;
mod postponed_truncation;
mod purge;
mod resumed_snapshots;
mod suite;
mod transfer;
mod truncation;
