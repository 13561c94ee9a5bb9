//! Everything that is stored: all SQL, files in directories and buckets, and their encryption.
//!
//! May use: `model`, `common`.

pub(crate) mod certificates;
pub mod encryption_at_rest;
pub mod files;
pub mod store;
