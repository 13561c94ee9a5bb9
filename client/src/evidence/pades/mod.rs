//! A provider's electronic seal on a delivery certificate: a PAdES signature that PDF readers show.
//!
//! # Specification
//!
//! [`PdfSigner::seal`] appends one incremental update with an invisible signature field (`ETSI.CAdES.detached`,
//! SHA-2 with RSA, RSA-PSS or ECDSA). PDF/A-3 conformance is preserved.
//!
//! | level | when | adds |
//! |---|---|---|
//! | B-B | always | the signature and the certificate chain |
//! | B-T | [`PdfSigner::with_timestamps`] | an RFC 3161 time stamp of the signature |
//! | B-LT | also, each certificate has its issuer and a usable OCSP response or CRL | these, in the security store |
//!
//! [`PdfSigner::seal_with_report`] tells the level that was reached. The store is part of the signed revision, so a
//! seal covers the whole file. [`verify_sealed_revision`] tells what others have added since, and the seal's
//! [`Lifetime`]. The seal is only the provider's statement. The proof inside does not depend on it.

mod additions;
mod algorithm;
mod cms;
mod collector;
mod der;
mod field;
#[cfg(test)]
mod fuzzing;
mod generate;
pub(crate) mod http;
mod lifetime;
mod path;
mod pdf;
mod revocation;
mod signer;
mod signing_key;
#[doc(hidden)]
pub mod testing;
mod timestamp;
mod verify;
mod x509;

pub use additions::Addition;
pub(crate) use field::earlier_sealed_revision;
#[doc(hidden)]
pub use generate::{TestCertificate, generate};
pub use lifetime::{Lifetime, Renewal, RenewalStatus};
pub use signer::{PdfSigner, SealedPdf};
pub use signing_key::PdfSigningKey;
pub use verify::{Report, Status, TrustedCas, verify, verify_sealed_revision};

#[cfg(feature = "pkcs11")]
use crate::pki::pkcs11;

/// Why a document was not sealed.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The HSM, the time-stamp service or the CA's revocation service is down or answers wrongly. Retry later.
    #[error("{0}")]
    Unavailable(String),
    /// Key, certificate or URL are wrong, or the certificate is expired or revoked. An operator has to act.
    #[error("{0}")]
    Configuration(String),
    /// The document is not a PDF that can be sealed.
    #[error("the PDF cannot be signed (sealed): {0}")]
    Document(String),
}

impl Error {
    /// Whether the same call may succeed later without any change.
    pub const fn is_temporary(&self) -> bool {
        matches!(self, Self::Unavailable(_))
    }

    fn map_message(self, reword: impl FnOnce(String) -> String) -> Self {
        match self {
            Self::Unavailable(cause) => Self::Unavailable(reword(cause)),
            Self::Configuration(cause) => Self::Configuration(reword(cause)),
            Self::Document(cause) => Self::Document(reword(cause)),
        }
    }
}

#[cfg(feature = "pkcs11")]
impl From<pkcs11::Error> for Error {
    fn from(error: pkcs11::Error) -> Self {
        match error {
            pkcs11::Error::Unavailable(cause) => Self::Unavailable(cause),
            other => Self::Configuration(other.to_string()),
        }
    }
}

/// A PAdES baseline level (ETSI EN 319 142-1). It is displayed as `B-B`, `B-T` or `B-LT`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Level {
    /// B-B: a signature.
    Basic,
    /// B-T: with a time stamp.
    Timestamped,
    /// B-LT: with all certificates and revocation data that validate both without a network.
    LongTerm,
}

impl std::fmt::Display for Level {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Basic => "B-B",
            Self::Timestamped => "B-T",
            Self::LongTerm => "B-LT",
        })
    }
}
