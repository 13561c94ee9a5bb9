//! Recovery from forks and stalls, and enforcement of the retention period.

pub mod evidence_retention;
pub mod log_fork;
pub mod log_stall;
