//! Recovery from forks and stalls, and enforcement of the retention period.

pub mod apply_log_reset;
pub mod fork;
pub mod log_reset;
pub mod retention;
mod stall_detection;
