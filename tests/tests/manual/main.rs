//! Tests the manual's commands and code, the systemd integration, and the example configurations.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a test that fails panics; clippy excuses only the functions marked as tests themselves"
)]

mod examples;
mod go;
mod host;
mod layout;
mod notify;
mod page;
mod pages;
mod shell_integration;

use std::path::{Path, PathBuf};

/// The repository's root directory.
fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().to_owned()
}
