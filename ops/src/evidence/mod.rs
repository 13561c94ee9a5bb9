//! Exporting and verifying a server's evidence log.
//!
//! # Guarantees
//!
//! - A file gets its final name only when it is complete. An interrupted export leaves a prefix, and resumes after the
//!   last complete entry in it ([`export`](export())).
//! - An export keeps a few records in memory, and a verification a few megabytes per core
//!   (`sections_and_spilling_change_no_report`).

mod acknowledged_epochs;
mod export;
mod export_file;
mod find_archive_replicas;
pub(crate) mod parallel_jobs;
mod render;
mod report;
mod spill_to_disk;
mod time_args;
mod trust_file;
mod verify;

pub(crate) use acknowledged_epochs::{AcknowledgedEpoch, acknowledged_epochs};
pub(crate) use export::export_from;
pub use export::{Error, ExportSummary, Options, Progress, export};
pub use find_archive_replicas::IncompleteEpoch;
pub(crate) use find_archive_replicas::{EpochReplicas, StoredEpochSize, is_archived};
pub use render::table;
pub(crate) use render::{epochs_text, findings_text};
pub use report::{Checkpoint, PerCheckStatistics, ReportedProblem, VerificationReport, VerifiedLogSummary};
pub use time_args::parse_time;
pub use trust_file::newer_trust;
pub(crate) use trust_file::{TRUST_FILE, store_trust};
pub(crate) use verify::{VerifiedTokens, verify_copy};
pub use verify::{open, verify};
