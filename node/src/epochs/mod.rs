//! Reconfiguration: from one epoch to the next, with other members or with new shares for the same ones.
//!
//! # Specification
//!
//! Each epoch has a Raft group of its own ([`fairpost_proto::epoch`]), and each member one engine for it.
//!
//! 1. A member that stays prepares a directory for the next epoch ([`successor`], [`layout`]).
//! 2. The next epoch's members get their shares ([`joining`]).
//! 3. `q` members of this epoch sign the next view, and say when it begins ([`ending`]). An operator's command leads
//!    this; once a member has signed, the members finish it themselves ([`member`]).
//! 4. The old epoch leaves its undecided exchanges to the new one, and erases its shares ([`hand_over`]): by
//!    [closings](closing), or below level 4 by claims ([`take_over`]).
//! 5. What it has decided goes into every member's [history](crate::history), and its engine retires.
//!
//! # Guarantees
//!
//! - A member signs one next view, and keeps to the earliest time that it has signed ([`ending::Ending::end`]; test `members_change_again_and_again`).
//! - It votes for no exchange that belongs to another epoch ([`crate::ledger::tenure`]).

pub mod closing;
pub mod ending;
pub mod hand_over;
pub mod joining;
pub mod known;
pub mod layout;
pub mod member;
pub mod resharings;
pub(crate) mod revocations;
pub mod successor;
pub mod take_over;
mod waiting;
pub mod words;
