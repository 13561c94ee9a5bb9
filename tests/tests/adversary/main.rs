//! Tests real server processes against a Byzantine member (the rogue): each attack, in every applicable role and with
//! every applicable colluding party.
//!
//! A [cell](cell) of this matrix is one behaviour, in one role, with one ally. The shared
//! [invariants](fairpost_tests::invariants) are checked after each cell. `e2e/attack_index.rs` names a test for each
//! attack.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a test that fails panics; clippy excuses only the functions marked as tests themselves"
)]

mod cell;
mod denials;
mod erasures;
mod false_answers;
mod false_suspicions;
mod favourites;
mod flood;
mod forgery;
mod ignored_commands;
mod late_votes;
mod mixed;
mod replays;
mod roots;
mod secret_receipt;
mod two_sides;
mod unreceipted;
