//! Who is who: keys, X.509 certificates and what they attest, CAs, cards and trust files.
//!
//! May use: `messages`, `files`.

pub mod authentication;
pub mod ca;
pub mod certificates;
pub mod confirmation;
pub mod identification;
pub mod identity;
pub(crate) mod pkcs11;
pub mod public_key_file;
pub mod trust;
pub mod x509;
