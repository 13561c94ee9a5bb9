//! The integration test harness: it starts and kills real `fairpostd` processes, on free ports and in a temporary
//! directory.
//!
//! The binaries come from the test's build directory (`target/<profile>/`); `make test` builds them first. Dropping a
//! [`Cluster`] kills, by process ID, everything that it started.

mod ask;
mod cluster;
mod command;
pub mod dealer;
mod fill;
pub mod history;
pub mod invariants;
mod measured;
pub mod mix;
mod people;
pub mod postfix;
mod proofs;
pub mod release;
pub mod rogue;
pub mod stage;
pub mod world;

pub use ask::{about, call, envelope, get_proof, get_share, member_channel, request, undecided};
pub use cluster::{Cluster, DEADLINE, Node, Settings, beginning, begun, binary, eventually, within};
pub use command::{Ended, ended, run};
pub use fill::{Filled, Filling, bytes_in, disk_usage, fill, fill_with_tokens, open_ledger};
pub use measured::{Measured, measure, peak_memory};
pub use people::{Fraud, People, certified, mail, open, prove};
pub use proofs::{has_archived, has_proofs};
