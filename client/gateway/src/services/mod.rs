//! Clients of other systems, and the keys and certificates that the gateway signs with.
//!
//! May use: `storage`, `config`, `model`, `common`.

mod bearer;
mod circuit_breaker;
pub mod clusters;
pub mod confirmers;
pub mod customers;
pub mod journal;
pub mod oidc;
pub mod pdf_seal;
pub mod recipient_keys;
pub(crate) mod scanner;
pub mod sms;
pub mod smtp;
mod ssrf_guard;
pub mod user_certificate_ca;
pub mod webhooks;
