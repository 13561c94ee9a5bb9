//! What members sign to agree: log entries, votes, rounds and elections, and the proof that one has equivocated.
//!
//! May use: `cluster`, `crypto`, `encoding`.

pub mod election_vote;
pub mod evidence_log_leaf;
pub mod leader_suspicion;
pub mod leader_transfer;
pub mod log_entry;
pub mod misconduct;
pub mod vote;
pub mod voting_round;
