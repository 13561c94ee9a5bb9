//! The Fairpost protocol: the signed formats, the encryption of mails, and the verification of proofs.
//!
//! Pure code: no I/O of its own (streams come as [`std::io::Read`] and [`std::io::Write`]), no clock, no network. Bytes
//! from outside are parsed once, into types that can't hold an invalid value.

#![deny(missing_docs)]

pub mod armor;
pub mod bootstrap_proposal;
pub mod cbor;
mod cbor_fields;
pub mod cert_chain;
pub mod cluster_config;
pub mod config_change;
pub mod cose;
pub mod delivery_terms;
pub mod election_vote;
pub mod epoch;
mod escaped_excerpt;
pub mod evidence;
pub mod evidence_log;
pub mod evidence_log_leaf;
pub mod feature_level;
pub mod ids;
pub mod key_ceremony;
pub mod key_encryption;
pub mod key_share_escrow;
pub mod leader_suspicion;
pub mod leader_transfer;
pub mod log_entry;
pub mod mail_sealing;
pub mod merkle;
pub mod misconduct;
pub mod proof;
pub mod proof_of_posting;
pub mod proposal_approval;
pub mod public_key_file;
pub mod quorum;
pub mod raft_log_reset;
pub mod request;
pub mod revocation;
pub mod sealed_mail_header;
pub mod server_identity_file;
#[cfg(test)]
mod test_vectors;
pub mod threshold_signing;
pub mod tls_key_binding;
pub mod trust;
pub mod upgrade;
pub mod verify;
mod verify_cache;
pub mod vote;
pub mod voting_round;

// The released names, which programs may use.
#[doc(hidden)]
pub use self::{
    bootstrap_proposal as proposal, cert_chain as chain, cluster_config as view, config_change as change,
    delivery_terms as terms, election_vote as grant, evidence_log_leaf as leaf, feature_level as level,
    key_ceremony as ceremony, key_encryption as lock, key_share_escrow as escrow,
    leader_suspicion as suspicion, leader_transfer as transfer, log_entry as entry, mail_sealing as sealed,
    proof_of_posting as posting, proposal_approval as approval, public_key_file as card,
    raft_log_reset as era, sealed_mail_header as letter, server_identity_file as node_card,
    threshold_signing as threshold, tls_key_binding as binding, voting_round as round,
};
