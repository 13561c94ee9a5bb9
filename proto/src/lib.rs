//! The Fairpost protocol: the signed formats, the encryption of mails, and the verification of proofs.
//!
//! Pure code: no I/O of its own (streams come as [`std::io::Read`] and [`std::io::Write`]), no clock, no network. Bytes
//! from outside are parsed once, into types that can't hold an invalid value.

#![deny(missing_docs)]

pub mod armor;
pub mod cbor;
pub mod cert_chain;
pub mod cluster_proposal;
pub mod cluster_view;
pub mod config_change;
pub mod cose;
pub mod election_vote;
pub mod epoch;
pub mod evidence;
pub mod evidence_log;
pub mod exchange_terms;
pub mod feature_level;
pub mod ids;
pub mod key_ceremony;
pub mod key_encryption;
pub mod key_share_escrow;
pub mod leader_suspicion;
pub mod leader_transfer;
pub mod log_entry;
pub mod log_reset;
pub mod mail_sealing;
pub mod merkle;
pub mod misconduct;
pub mod node_identity_card;
pub mod proof;
pub mod proof_of_posting;
pub mod proposal_approval;
pub mod public_key_card;
pub mod quorum;
mod quote_input;
pub mod request;
pub mod revocation;
pub mod sealed_mail_header;
#[cfg(test)]
mod test_vectors;
pub mod threshold_signing;
pub mod tls_binding;
pub mod trust;
pub mod upgrade;
pub mod verdict_leaf;
pub mod verify;
mod verify_cache;
pub mod vote;
pub mod voting_round;

// The released names, which programs may use.
#[doc(hidden)]
pub use self::{
    cert_chain as chain, cluster_proposal as proposal, cluster_view as view, config_change as change,
    election_vote as grant, exchange_terms as terms, feature_level as level, key_ceremony as ceremony,
    key_encryption as lock, key_share_escrow as escrow, leader_suspicion as suspicion,
    leader_transfer as transfer, log_entry as entry, log_reset as era, mail_sealing as sealed,
    node_identity_card as node_card, proof_of_posting as posting, proposal_approval as approval,
    public_key_card as card, sealed_mail_header as letter, threshold_signing as threshold,
    tls_binding as binding, verdict_leaf as leaf, voting_round as round,
};
