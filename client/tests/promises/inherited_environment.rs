//! Lets the tests run under `faketime` and `tools/coverage`.

use std::ffi::OsString;

/// The variables that give a command with an otherwise empty environment the test's clock and coverage profile.
pub(crate) fn variables() -> impl Iterator<Item = (OsString, OsString)> {
    std::env::vars_os().filter(|(name, _)| {
        name == "LD_PRELOAD" || name == "LLVM_PROFILE_FILE" || name.to_string_lossy().contains("FAKE")
    })
}
