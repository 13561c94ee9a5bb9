//! What Fairpost's commands share. Only `interrupt` is part of the SDK.
//!
//! May use: nothing else.

#[doc(hidden)]
pub mod diagnostic_report;
pub mod interrupt;
#[doc(hidden)]
pub mod local_cluster;
#[doc(hidden)]
pub mod path_args;
