//! Temporary and secret files, and the small encodings that the other directories share.
//!
//! May use: nothing else.

#[cfg_attr(not(feature = "pkcs11"), allow(dead_code, reason = "signatures need most of it"))]
pub(crate) mod der;
pub(crate) mod pem;
pub(crate) mod proof_head;
pub(crate) mod secret_file;
pub(crate) mod spool;
pub mod state_directory;
