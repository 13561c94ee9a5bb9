//! A node's evidence log: taken to a file, and verified there.
//!
//! # Guarantees
//!
//! - A file has its name only once all of it is there; what an interrupted export leaves is its beginning, and an export goes
//!   on behind the last whole entry of it ([`export`](export())).
//! - An export holds a few records in memory, and a verification a few megabytes for each core
//!   (`sections_and_spilling_change_no_report`).

mod export;
mod holders;
pub(crate) mod parallel;
mod report;
mod show;
mod spill;
mod target;
mod time;
mod trust_file;
mod verify;

pub(crate) use export::export_from;
pub use export::{Error, Exported, Options, Progress, export};
pub use holders::Gap;
pub(crate) use holders::{Extent, Holders, is_archived};
pub use report::{Checked, FindingLine, Log, Report, Vouched};
pub use show::table;
pub(crate) use show::{findings_text, numbered};
pub use time::parse_time;
pub use trust_file::newer_trust;
pub(crate) use trust_file::{TRUST, keep as keep_trust};
#[cfg(test)]
pub(crate) use verify::tests;
pub(crate) use verify::{Limits, verify_observed};
pub use verify::{open, verify};
