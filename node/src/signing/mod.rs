//! Drives the [witness's engine](fairpost_witness::signing): stores and sends what it decides, opens later rounds, and
//! combines signature shares into tokens.

pub mod actor;
pub mod actor_handle;
pub mod collect_signature_shares;
pub mod combine_signature_shares;
pub(crate) mod direct_steps;
mod disk_storage;
mod inbox;
pub mod log_checkpoint;
mod log_divergence;
pub mod metrics;
pub mod misbehavior;
pub mod own_shares;
pub mod refusals;
pub mod signature_replication;
pub mod store;
#[cfg(test)]
mod tests;
pub(crate) mod unlogged_proofs;
mod voting_round_validation;
pub mod voting_rounds;
mod wait_for_vote_quorum;

pub use actor_handle::SigningHandle;
pub use disk_storage::{Error, LocalRaftLog};
pub use log_divergence::LogDivergenceNotifier;
