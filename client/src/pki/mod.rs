//! Who is who: keys, X.509 certificates and what they attest, CAs, cards and trust files.
//!
//! May use: `messages`, `files`.

pub mod authentication;
pub mod ca;
pub(crate) mod certificates;
pub mod confirmation;
pub mod identification;
pub mod identity;
#[cfg(feature = "pkcs11")]
pub(crate) mod pkcs11;
pub(crate) mod public_key_file;
#[cfg(any(feature = "pdf", feature = "pkcs11"))]
pub(crate) mod signature_scheme;
pub mod trust;
pub(crate) mod x509;
