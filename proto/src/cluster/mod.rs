//! A cluster's members, rules and key, and what operators sign to create or change them.
//!
//! May use: `crypto`, `encoding`.

pub mod bootstrap_proposal;
pub mod cluster_config;
pub mod config_change;
pub mod epoch;
pub mod key_ceremony;
pub mod key_share_escrow;
pub mod proposal_approval;
pub mod reinstatement;
pub mod revocation;
pub mod server_identity_file;
pub mod trust;
pub mod upgrade;
