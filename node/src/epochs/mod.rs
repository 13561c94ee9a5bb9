//! Reconfiguration: from one epoch to the next, with other members or with new shares for the same ones.
//!
//! # Specification
//!
//! Each epoch has a Raft group of its own ([`fairpost_proto::epoch`]), and each member one engine for it.
//!
//! 1. A member that stays prepares a directory for the next epoch ([`next_epoch`], [`layout`]).
//! 2. The next epoch's members get their shares ([`joining`]).
//! 3. `q` members of this epoch sign the next view, and say when it begins ([`sign_next_view`]). An operator's command leads
//!    this; once a member has signed, the members finish it themselves ([`change_driver`]).
//! 4. The old epoch leaves its undecided exchanges to the new one, and erases its shares ([`handover`]): by
//!    [closings](state_transfer), or below level 4 by claims ([`fetch_claims`]).
//! 5. What it has decided goes into every member's [history](crate::history), and its engine retires.
//!
//! # Guarantees
//!
//! - A member signs one next view, and keeps to the earliest time that it has signed ([`sign_next_view::NextViewSigner::end`]; test `members_change_again_and_again`).
//! - It votes for no exchange that belongs to another epoch ([`crate::ledger::epoch_ownership`]).

pub mod state_transfer;
pub mod sign_next_view;
pub mod handover;
pub mod joining;
pub mod epoch_files;
pub mod layout;
pub mod change_driver;
pub mod resharing_files;
pub(crate) mod revocations;
pub mod next_epoch;
pub mod fetch_claims;
mod backoff;
pub mod view_signatures;
