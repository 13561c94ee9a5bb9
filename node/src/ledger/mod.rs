//! The [witness's ledger](fairpost_witness::ledger), and the state of its epoch, for which tasks can wait.

mod inherited_revocations;
pub mod mail_to_epoch_assignment;
pub mod metrics;

pub use fairpost_witness::epoch::revocations::{DatedRevocation, RevocationList};
pub use fairpost_witness::ledger::*;

pub use inherited_revocations::InheritedRevocations;
pub use mail_to_epoch_assignment::{
    EpochEndTime, EpochResponsibleForMail, EpochTimeRange, HandoverStage, InheritedMailStatus,
    PreviousEpochState, created,
};
