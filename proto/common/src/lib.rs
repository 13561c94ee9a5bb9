//! What all of Fairpost's programs share: files and printable text, and with the feature `cli` their output, help and
//! log filters. It knows nothing of the protocol, and is not a stable API.

pub mod atomic_file;
#[cfg(feature = "cli")]
pub mod completions_and_man;
pub mod container_environment;
pub mod directories;
#[cfg(feature = "cli")]
pub mod help_examples;
#[cfg(feature = "cli")]
pub mod log_filter;
#[cfg(feature = "cli")]
pub mod output;
pub mod secret_files;
pub mod text;
