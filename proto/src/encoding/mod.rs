//! The basic values that all formats share, and their canonical encodings.
//!
//! May use: nothing else.

pub mod armor;
pub mod cbor;
pub(crate) mod cbor_fields;
pub(crate) mod escaped_excerpt;
pub mod feature_level;
pub mod ids;
pub mod quorum;
