//! The state of the [ledger](fairpost_witness::ledger)'s epoch, for which tasks can wait, and its metrics.

mod inherited_revocations;
pub(crate) mod mail_to_epoch_assignment;
pub(crate) mod metrics;

pub(crate) use inherited_revocations::InheritedRevocations;
pub(crate) use mail_to_epoch_assignment::{EpochTimeRange, PreviousEpochState};
