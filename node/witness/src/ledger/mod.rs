//! The ledger: the deterministic state machine that turns ordered commands into provisional verdicts and leaves of the
//! evidence log.
//!
//! # Specification
//!
//! Every server applies the same entries in the same order, and gets the same leaves:
//!
//! - [`decide()`]: the effect of one command on one exchange.
//! - [`voting_round::open()`]: the leaf that a quorum's statements determine in a later voting round.
//! - [`apply()`]: the effect of an entry. Its header is checked, each command is verified and decided, and each new
//!   verdict becomes a leaf.
//!
//! A verdict here is *provisional*. It becomes final through the votes, quorum certificate and token of
//! [`crate::signing`]. After a split vote, a later round gives the exchange a new leaf, possibly with a different
//! verdict. Nothing outside the cluster depends on a verdict until it has a token.
//!
//! # Relies on
//!
//! Only its arguments: no clock, disk or network. Time comes from the entry, keys and rules from the view.
//!
//! # Guarantees
//!
//! - One leaf per exchange and round ([`decide()`], [`voting_round::open()`];
//!   `no_order_of_commands_decides_an_exchange_twice`, `rounds_follow_one_another`).
//! - A command that does not verify changes nothing ([`apply()`]; `forged_commands_change_nothing`).
//! - No new verdict relies on a revoked certificate ([`revoked()`]; `nothing_is_recorded_under_a_revoked_certificate`).
//! - An entry that does not follow the last one changes nothing ([`apply()`]; `entries_must_follow_one_another`).

mod apply;
mod decide;
mod record;
mod revocation_check;
mod snapshot_rebuild;
#[cfg(test)]
mod tests;
pub mod voting_round;
#[cfg(test)]
mod voting_round_tests;

pub use apply::{
    AppliedEntry, CheckedCommand, CommandOutcome, InvalidEntry, MailOutcomeLookup, RecordedMailOutcome,
    apply, apply_in_parts,
};
pub(crate) use decide::{CommandDecision, decide};
pub use record::{
    AppliedEntryRecord, DecidedMailRecord, Error, LedgerState, read_field_count, read_leaf_index, read_time,
};
pub use revocation_check::revoked;
pub(crate) use revocation_check::signer_chains;
pub use snapshot_rebuild::{
    LedgerPosition, LedgerRebuilder, MerkleRootAtEntry, RebuildProgress, UnverifiedSnapshotMetadata,
    VerifiedLogEntry,
};
