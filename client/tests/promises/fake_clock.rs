//! Lets the tests run under `faketime`.

use std::ffi::OsString;

/// The variables that give a command with an otherwise empty environment the test's clock.
pub(crate) fn variables() -> impl Iterator<Item = (OsString, OsString)> {
    std::env::vars_os().filter(|(name, _)| name == "LD_PRELOAD" || name.to_string_lossy().contains("FAKE"))
}
