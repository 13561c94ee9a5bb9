//! What a node does about its past: leaving a branch of the log, beginning the log anew together with the others, and dropping what need not be kept.

pub mod apply_log_reset;
pub mod fork;
pub mod log_reset;
pub mod retention;
mod stall_detection;
