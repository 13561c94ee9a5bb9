//! What a judge is given besides a proof: the opening, the delivery certificate (PDF), and its seal. Also
//! the guard that keeps outputs from replacing evidence.
//!
//! May use: `pki`, `messages`, `files`.

pub mod content_proof;
#[cfg(feature = "pdf")]
pub mod delivery_certificate;
#[cfg(feature = "pdf")]
pub mod evidence_bundle;
#[cfg(feature = "pdf")]
mod memo;
pub mod output_guard;
#[cfg(feature = "pdf")]
pub mod pades;
