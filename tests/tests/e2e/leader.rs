//! Tests a cluster under a Byzantine leader that has valid keys and was elected with the other members' signed vote
//! grants.
//!
//! Whatever the leader does, no exchange gets two tokens, all honest nodes serve the same verdict, the sender can prove
//! the delivery of any mail that the recipient could decrypt, and the honest nodes stay available.

mod censor;
mod claims;
mod committed;
mod entries;
mod fork;
mod split;

use crate::helpers::{RogueSetup, run_scenario};
