//! Recovery from forks and stalls, and enforcement of the retention period.

pub(crate) mod evidence_retention;
pub mod log_fork;
pub(crate) mod log_stall;
