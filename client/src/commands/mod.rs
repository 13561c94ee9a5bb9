//! What Fairpost's commands share. Only `interrupt` is part of the SDK.
//!
//! May use: `pki`, `files`.

#[doc(hidden)]
pub mod diagnostic_report;
pub mod interrupt;
#[doc(hidden)]
pub mod local_cluster;
#[cfg(feature = "cli")]
#[doc(hidden)]
pub mod path_args;
#[doc(hidden)]
pub mod sandbox;
#[doc(hidden)]
pub mod wrapped_command;
