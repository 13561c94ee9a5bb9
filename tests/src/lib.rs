//! The integration test harness: it starts and kills real `fairpostd` processes, on free ports and in a temporary
//! directory.
//!
//! The binaries come from the test's build directory (`target/<profile>/`); `make test` builds them first. Dropping a
//! [`Cluster`] kills, by process ID, everything that it started.

pub mod browser;
pub mod chaos;
mod cluster;
mod command;
mod ctl;
pub mod damage;
pub mod dealer;
pub mod fault_injection;
mod fill;
pub mod history;
pub mod http;
pub mod invariants;
mod memory_usage;
mod people;
pub mod postfix;
mod raw_rpc;
pub mod release;
pub mod rogue;
pub mod rogue_cluster;
mod wait_for_proofs;

pub use cluster::{
    Cluster, DEADLINE, Node, Settings, binary, eventually, parse_epoch_start, wait_for_epoch_start,
    with_timeout,
};
pub use command::{CommandOutput, kill_command, run, wait_for_output};
pub use ctl::{Ctl, ctl};
pub use fill::{FillOptions, FillReport, directory_size, disk_usage, fill, fill_with_tokens, open_ledger};
pub use memory_usage::{MeasuredRun, measure_memory, peak_memory};
pub use people::{FraudulentMail, Parties, certified_identity, open, prove, test_mail};
pub use raw_rpc::{
    call, get_proof, get_share, is_undecided, member_channel, raft_group_request, request, sign_request,
};
pub use wait_for_proofs::{wait_for_archived_epochs, wait_for_proofs};
