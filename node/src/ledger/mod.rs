//! The state of the [ledger](fairpost_witness::ledger)'s epoch, for which tasks can wait, and its metrics.

mod inherited_revocations;
pub mod mail_to_epoch_assignment;
pub mod metrics;

pub use inherited_revocations::InheritedRevocations;
pub use mail_to_epoch_assignment::{EpochTimeRange, PreviousEpochState};
