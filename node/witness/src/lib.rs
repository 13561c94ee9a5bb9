//! The witness decides what a member of a Fairpost cluster may sign, accept from others, or deny.
//!
//! This crate is internal to `fairpostd`, and not a stable API.
//!
//! It has no disk, network, clock or tasks: the server supplies those, and carries out the decisions.
//! docs/internals/safety.md has the safety argument, and lists what the server is trusted to do.
//!
//! | module | decides |
//! |---|---|
//! | [`ledger`] | the provisional verdicts that follow from a log entry or a snapshot |
//! | [`signing`] | votes, statements, acknowledgements and signature shares |
//! | [`direct`] | the same for a mail that is decided without the log |
//! | [`epoch`] | the next view, which epoch owns a mail, and what it inherits |
//! | [`records`] | which records from peers and backups count, and when evidence may be erased |
//! | [`quorums`] | when an import is complete, a revocation acknowledged, or a snapshot vouched for |
//! | [`denial`] | when a server may answer that there is no verdict |
//! | [`keys`] | that a member's keys sign nothing else |

#![allow(rustdoc::private_intra_doc_links, reason = "maintainers read these docs beside the source")]

/// Whether a test of the simulation has disabled one of these rules for this member. Always `false` in the product.
macro_rules! is_rule_disabled_in_test {
    ($storage:expr, $($rule:ident)|+) => {{
        #[cfg(test)]
        let is_disabled = $($storage.is_disabled(crate::simulation::disabled_rules::DisabledSafetyRule::$rule))||+;
        #[cfg(not(test))]
        let is_disabled = false;
        is_disabled
    }};
}

pub mod denial;
pub mod direct;
pub mod epoch;
pub mod keys;
pub mod ledger;
pub mod messages;
pub mod quorums;
pub mod records;
pub mod signing;

#[cfg(test)]
mod simulation;
#[cfg(test)]
mod testing;
