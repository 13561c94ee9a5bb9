//! What Fairpost's commands share.
//!
//! May use: `pki`, `files`.

pub mod diagnostic_report;
pub mod interrupt;
pub mod local_cluster;
pub mod path_args;
pub mod sandbox;
pub mod wrapped_command;
