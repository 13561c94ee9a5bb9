//! Temporary and secret files, and the small encodings that the other directories share.
//!
//! May use: nothing else.

pub(crate) mod der;
pub mod pem;
pub(crate) mod proof_head;
pub mod secret_file;
pub mod spool;
pub mod state_directory;
