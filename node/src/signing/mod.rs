//! Drives the [witness's engine](fairpost_witness::signing): stores and sends what it decides, opens later rounds, and
//! combines signature shares into tokens.

pub(crate) mod actor;
pub(crate) mod actor_handle;
pub(crate) mod collect_signature_shares;
pub(crate) mod combine_signature_shares;
pub(crate) mod direct_steps;
mod disk_storage;
mod inbox;
pub(crate) mod log_checkpoint;
mod log_divergence;
pub(crate) mod metrics;
pub(crate) mod misbehavior;
pub(crate) mod own_shares;
pub(crate) mod refusals;
pub(crate) mod signature_replication;
pub mod store;
#[cfg(test)]
mod tests;
pub(crate) mod unlogged_proofs;
mod voting_round_validation;
pub(crate) mod voting_rounds;
mod wait_for_vote_quorum;

pub(crate) use actor_handle::SigningHandle;
pub(crate) use disk_storage::Error;
pub(crate) use disk_storage::LocalRaftLog;
pub(crate) use log_divergence::LogDivergenceNotifier;
