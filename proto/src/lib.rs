//! The Fairpost protocol: what every party signs, what opens a mail, and what a judge checks.
//!
//! Pure code: no I/O of its own (streams come as [`std::io::Read`] and [`std::io::Write`]), no clock, no network. Bytes
//! from outside are parsed once, into types that can't hold an invalid value.

#![deny(missing_docs)]

pub mod approval;
pub mod armor;
pub mod binding;
pub mod card;
pub mod cbor;
pub mod ceremony;
pub mod chain;
pub mod change;
pub mod cose;
pub mod entry;
pub mod epoch;
pub mod era;
pub mod escrow;
pub mod evidence;
pub mod evidence_log;
mod excerpt;
pub mod grant;
pub mod ids;
pub mod leaf;
pub mod letter;
pub mod level;
pub mod lock;
pub mod merkle;
pub mod misconduct;
pub mod node_card;
pub mod posting;
pub mod proof;
pub mod proposal;
pub mod quorum;
pub mod request;
pub mod revocation;
pub mod round;
pub mod sealed;
pub mod suspicion;
pub mod terms;
pub mod threshold;
pub mod transfer;
pub mod trust;
pub mod upgrade;
#[cfg(test)]
mod vectors;
pub mod verify;
mod verify_cache;
pub mod view;
pub mod vote;
