//! Recovery from forks and stalls, and enforcement of the retention period.

pub mod apply_log_reset;
pub mod evidence_retention;
pub mod log_fork;
pub mod raft_log_reset;
mod stall_detection;
