//! The adversaries: each way to cheat, in every role and with every ally where it makes sense, against real processes.
//!
//! A [cell](cell) of the matrix is a behaviour in a role with an ally; after each, the shared
//! [invariants](fairpost_tests::invariants) are checked. `e2e/attack_index.rs` names a test for each attack.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a test that fails panics; clippy excuses only the functions marked as tests themselves"
)]

mod cell;
mod denials;
mod false_answers;
mod favourites;
mod flood;
mod forgery;
mod late_votes;
mod mixed;
mod replays;
mod roots;
mod secret_receipt;
mod two_sides;
mod unreceipted;
