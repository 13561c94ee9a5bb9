//! The Fairpost protocol: the signed formats, the encryption of mails, and the verification of proofs.
//!
//! Pure code: no I/O of its own (streams come as [`std::io::Read`] and [`std::io::Write`]), no clock, no network. Bytes
//! from outside are parsed once, into types that can't hold an invalid value.

#![deny(missing_docs)]

mod cluster;
mod consensus;
mod crypto;
mod encoding;
mod mail;
mod proofs;
#[cfg(test)]
mod test_vectors;

pub use self::cluster::{
    bootstrap_proposal, cluster_config, config_change, epoch, key_ceremony, key_share_escrow,
    proposal_approval, reinstatement, revocation, server_identity_file, trust, upgrade,
};
pub use self::consensus::{
    election_vote, evidence_log_leaf, leader_suspicion, leader_transfer, log_entry, misconduct, vote,
    voting_round,
};
pub use self::crypto::{
    cert_chain, cose, key_encryption, mail_sealing, merkle, os_rng, threshold_signing, tls_key_binding,
};
pub use self::encoding::{armor, cbor, feature_level, ids, quorum};
pub use self::mail::{delivery_terms, evidence, public_key_file, request, sealed_mail_header};
pub use self::proofs::{evidence_log, proof, proof_of_posting, verify};
