//! Reads JSON files, with errors that are safe to print.

use fairpost_common::text::excerpt;

/// Parses JSON, and sanitizes the error, in which serde quotes the file's names and values verbatim.
pub(crate) fn parse_json<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    serde_json::from_slice(bytes).map_err(|error| excerpt(&error.to_string(), 300))
}
