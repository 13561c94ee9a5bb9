//! Direct rounds: the members decide one mail by calls among themselves, without the log.
//!
//! # Specification
//!
//! A direct round is a later round of [`crate::signing`], with the same statements, votes, acknowledgements and shares.
//! What the log would do is split between two roles:
//!
//! - A **driver** is any member that wants the token. It carries what it knows to all members, in one kind of
//!   [call](crate::messages::advance), until they have the proof ([`Driver`]).
//! - A round's **proposer** picks one of the drivers' openings, by voting first. The others vote only for its leaf.
//!
//! A member [verifies](VerifiedCall) a call, takes one [step](crate::signing::engine::SigningEngine::advance),
//! syncs it, and only then gets its reply.
//!
//! # Relies on
//!
//! Safety needs nothing beyond [`crate::signing`]. For a mail to end, a quorum of honest members must be able to sign,
//! and answer in time.
//!
//! # Guarantees
//!
//! - Those of [`crate::signing`], also beside the log's rounds and across epochs (`with_direct_rounds_fairness_holds`).
//! - A Byzantine member gains at most one round per [timeout](rules::timeout), so every mail ends
//!   (`with_a_hostile_log_every_mail_ends_in_time`).
//!
//! docs/internals/direct-rounds.md has the argument.

mod call;
mod driver;
mod reply;
pub mod rules;
mod step;
mod storage;
mod timers;

pub use call::{InvalidMessage, VerifiedCall};
pub use driver::{Driver, DriverOutcome};
pub use reply::PermittedReply;
pub use step::DirectBatch;
pub use storage::{DirectStorage, DirectVote, DirectWrite};
pub(crate) use timers::Timers;
