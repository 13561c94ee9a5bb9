//! Tests a node's HTTP endpoints (health checks, status, metrics and the status page) with a well-behaved client, with
//! misbehaving clients, and in a real Chromium.
//!
//! Set `FAIRPOST_SCREENSHOTS=<directory>` to save screenshots of all states there.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a test that fails panics; clippy excuses only the functions marked as tests themselves"
)]

mod double;
mod hostile;
mod http;
mod looks;
mod stages;
mod story;
