//! Tests real nodes against denial of service: idle, slow and excess connections, and floods of requests. Other clients
//! must still be served.
//!
//! Floods come from a different loopback address (127.0.0.2) than the legitimate clients.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a test that fails panics; clippy excuses only the functions marked as tests themselves"
)]

mod connections;
mod requests;
mod wire;
