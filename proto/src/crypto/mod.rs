//! Signatures, encryption, Merkle trees and X.509. Nothing here knows who the members of a cluster are.
//!
//! May use: `encoding`.

pub mod cert_chain;
pub mod cose;
pub mod key_encryption;
pub mod mail_sealing;
pub mod merkle;
mod signature_cache;
pub mod threshold_signing;
pub mod tls_key_binding;
pub(crate) mod verify_cache;

/// The operating system's random number generator, for keys and secrets. Unlike `rand::rng`, it has no state that a
/// forked process would repeat. It panics if the system fails to deliver.
pub fn os_rng() -> impl rand::CryptoRng {
    rand::rand_core::UnwrapErr(rand::rngs::SysRng)
}
