//! The files that a judge or an auditor checks offline, and their verifiers.
//!
//! May use: `consensus`, `mail`, `cluster`, `crypto`, `encoding`.

pub mod evidence_log;
pub mod proof;
pub mod proof_of_posting;
pub mod verify;
