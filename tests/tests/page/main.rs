//! What a node shows of itself over HTTP: health, status, metrics and the status page, asked by a client that behaves,
//! by some that do not, and looked at in a real Chromium.
//!
//! With `FAIRPOST_SCREENSHOTS=<folder>` the pictures of all states are kept there.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a test that fails panics; clippy excuses only the functions marked as tests themselves"
)]

mod browser;
mod double;
mod hostile;
mod http;
mod looks;
mod stages;
mod story;
