//! What a member signs within an epoch, and the rules for it. This layer provides Byzantine fault tolerance
//! on top of Raft.
//!
//! # Specification
//!
//! Raft's order is not trusted. A verdict becomes final in two further steps:
//!
//! 1. **Vote.** For each entry that it has applied, a member signs one ballot with the leaves that
//!    [`safety_rules::may_vote`] allows. It votes at most once per exchange and round.
//! 2. **Share.** Once it has synced a quorum certificate, the votes of `q` members for one leaf, it gives its share of
//!    the token for that verdict, however it voted itself: [`safety_rules::may_share`].
//!
//! If votes are split, no leaf gets `q` of them. Then a later round is opened, much as in Paxos:
//!
//! 1. **State.** On request, a member reports what it knows of the exchange, including its highest-round certificate,
//!    and promises to sign nothing in a lower round: [`safety_rules::may_state`]. [`round_opening`] combines these
//!    statements.
//! 2. **Open.** A quorum's statements are committed to the log, and every member derives the new round's only leaf from
//!    them ([`crate::ledger::voting_round`]). It is voted on as in round 1.
//! 3. **Acknowledge.** A member that has synced a later round's certificate, and has promised no higher round,
//!    acknowledges it: [`safety_rules::may_acknowledge`].
//! 4. **Share**, once a quorum's acknowledgements are synced.
//!
//! After a start, a member signs nothing until enough others have reported its latest signature
//! ([`safety_rules::check_rollback`]). One that was rolled back has forgotten votes, and never signs again.
//!
//! # Relies on
//!
//! - What the witness store has synced survives a crash, or the whole store is lost, which also invalidates the key
//!   share (the server checks that the two belong together).
//! - This server's clock is correct within the view's skew.
//!
//! # Guarantees
//!
//! - Never two votes for one exchange and round (`safety_rules::may_vote`; `nobody_votes_twice`).
//! - Never two signed logs of the same size (`safety_rules::may_sign_log`;
//!   `a_different_log_is_signed_only_if_it_is_longer`).
//! - A choice is on disk before the vote is signed, a promise before the statement, and a certificate before an
//!   acknowledgement or a share: `engine` decides, and the server syncs before anything is signed and sent.
//! - A share, certificate or statement refers to the exchange's leaf in the current ledger, in the requested round
//!   (`safety_rules::may_share`; `votes_on_a_replaced_entry_permit_no_share`), or to a complete
//!   certificate from another member ([`crate::messages::quorum_certificate`]).
//! - No two tokens for one exchange, under any order of commands, crashes and losses, while at most `f` members are
//!   Byzantine (`simulation` runs the production engine, and detects the removal of each rule).
//!
//! # Later rounds
//!
//! - Signature shares carry no round number and could be combined across rounds, which is why a later round needs
//!   acknowledgements.
//! - A member that has the token returns it when it is asked for a share. Otherwise a Byzantine member could make a few
//!   members promise a later round, which would leave too few for either round.
//! - A member gives a statement only if it knows something that could decide the exchange, because a statement cannot
//!   be amended. If a party's X.509 certificate expires at that moment, the exchange may have to wait for its deadline
//!   and grace period.

pub mod engine;
pub mod log_checkpoint;
pub mod metrics;
pub mod persistent_state;
pub mod recent_trees;
mod revoked_evidence;
pub mod rollback_detection;
pub mod round_opening;
pub mod safety_rules;
pub mod vote_tally;
