//! Certificate revocation lists (RFC 5280 §5), parsed only to prove that a certificate is permanently revoked.
//!
//! Such a revocation is final, so a list's dates are ignored, and an old list is accepted too.

use x509_cert::der::Decode as _;
use x509_cert::ext::pkix::KeyUsage;
use x509_cert::spki::ObjectIdentifier;

use super::der::{self, INTEGER, Reader, SEQUENCE, sequence};
use super::fields::{CertificateFields, Extension, KEY_USAGE, bit_string_bytes};
use super::{Anchor, names, signature};
use crate::encoding::escaped_excerpt;

/// cRLReason (RFC 5280 §5.3.1), as the content of an OBJECT IDENTIFIER, and the others likewise.
const REASON_CODE: &[u8] = &[0x55, 0x1d, 21];
const DELTA_CRL_INDICATOR: &[u8] = &[0x55, 0x1d, 27];
const DISTRIBUTION_POINT: &[u8] = &[0x55, 0x1d, 28];
/// An ENUMERATED of one byte: certificateHold, and removeFromCRL.
const TEMPORARY_REVOCATION_REASONS: [&[u8]; 2] = [&[0x0a, 1, 6], &[0x0a, 1, 8]];
const GENERALIZED_TIME: u8 = 0x18;
const UTC_TIME: u8 = 0x17;

/// Why a CRL does not prove that a certificate is revoked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CrlError {
    /// The CRL exceeds the size limit.
    #[error(
        "cannot revoke the certificate with this revocation list: the list has {found} bytes, but the limit \
         is {most}. Ask the cluster's operators to revoke the certificate instead"
    )]
    TooLarge {
        /// The largest size in bytes.
        most: usize,
        /// Its size.
        found: usize,
    },
    /// The input is not valid DER of the expected structure.
    #[error("the revocation list is malformed: {0}")]
    Der(String),
    /// The CRL is from another CA.
    #[error("the revocation list is from {found}, but the certificate was issued by {expected}")]
    Issuer {
        /// Who issued the certificate.
        expected: String,
        /// Who issued the list.
        found: String,
    },
    /// The CA has not signed it.
    #[error("the revocation list is not signed by the CA that issued the certificate")]
    Signature,
    /// The CA's key usage does not include cRLSign.
    #[error("the CA's certificate does not allow it to sign revocation lists (cRLSign)")]
    KeyUsage,
    /// The CRL has an unsupported critical extension, and so must not be used.
    #[error("the revocation list has the critical extension {oid}, which is not supported")]
    Extension {
        /// The extension's OID.
        oid: String,
    },
    /// The certificate is not in it.
    #[error("the certificate is not in the revocation list")]
    Unlisted,
    /// The certificate is on hold: the CA may reinstate it.
    #[error("the revocation list marks the certificate as on hold, not as permanently revoked")]
    Hold,
}

impl From<der::Error> for CrlError {
    fn from(error: der::Error) -> Self {
        Self::Der(error.to_string())
    }
}

impl Anchor {
    /// The largest revocation list that is read, in bytes.
    pub(crate) const MAX_CRL_BYTES: usize = 65_535;

    /// Checks that the revocation list of this CA, the issuer of the certificate, revokes it permanently. Both are DER.
    ///
    /// # Errors
    ///
    /// If the list does not prove that.
    pub fn check_revoked(&self, certificate: &[u8], crl: &[u8]) -> Result<(), CrlError> {
        let (max, found) = (Self::MAX_CRL_BYTES, crl.len());
        if found > max {
            return Err(CrlError::TooLarge { most: max, found });
        }
        let (certificate, issuer) =
            (CertificateFields::read(certificate)?, CertificateFields::read(self.der())?);
        let list = RevocationList::read(crl)?;
        if list.issuer != certificate.issuer {
            let (expected, found) = (names::text(certificate.issuer), names::text(list.issuer));
            return Err(CrlError::Issuer { expected, found });
        }
        let usage = issuer.extension(KEY_USAGE).and_then(|usage| KeyUsage::from_der(usage).ok());
        if usage.is_some_and(|usage| !usage.crl_sign()) {
            return Err(CrlError::KeyUsage);
        }
        signature::verify(list.algorithm, list.to_be_signed, list.signature, &issuer)
            .map_err(|_| CrlError::Signature)?;
        list.check_revoked(certificate.serial)
    }
}

struct RevocationList<'a> {
    /// The TBSCertList, with its tag and length.
    to_be_signed: &'a [u8],
    algorithm: &'a [u8],
    signature: &'a [u8],
    /// With its tag and length.
    issuer: &'a [u8],
    entries: Reader<'a>,
    extensions: Vec<Extension<'a>>,
}

impl<'a> RevocationList<'a> {
    fn read(crl: &'a [u8]) -> Result<Self, der::Error> {
        let mut outer = sequence(crl)?;
        let to_be_signed = outer.expect(SEQUENCE)?;
        let algorithm = outer.expect(SEQUENCE)?.content;
        let signature = bit_string_bytes(outer.expect(der::BIT_STRING)?)?;
        outer.finish()?;

        let mut inner = Reader::new(to_be_signed.content);
        inner.read_optional(INTEGER)?;
        if inner.expect(SEQUENCE)?.content != algorithm {
            return Err(der::Error::Value("the CRL's inner and outer signature algorithm fields differ"));
        }
        let issuer = inner.expect(SEQUENCE)?.encoded;
        // Skip thisUpdate and nextUpdate.
        for _ in 0..2 {
            if inner.read_optional(UTC_TIME)?.is_none() {
                inner.read_optional(GENERALIZED_TIME)?;
            }
        }
        let entries =
            inner.read_optional(SEQUENCE)?.map_or_else(|| Reader::new(&[]), |list| Reader::new(list.content));
        let extensions = inner.read_optional(0xa0)?;
        inner.finish()?;
        let extensions =
            extensions.map_or_else(|| Ok(vec![]), |tagged| Extension::read_all(tagged.content))?;
        Ok(Self { to_be_signed: to_be_signed.encoded, algorithm, signature, issuer, entries, extensions })
    }

    /// Checks that the certificate with this serial number is revoked permanently.
    fn check_revoked(mut self, serial: &[u8]) -> Result<(), CrlError> {
        // An entry in a delta or partitioned CRL suffices, but an indirect CRL may list another CA's serial numbers.
        let is_known = |extension: &Extension<'_>| match extension.oid {
            DELTA_CRL_INDICATOR => true,
            DISTRIBUTION_POINT => !is_indirect(extension.content),
            _ => false,
        };
        check_critical_extensions(&self.extensions, is_known)?;
        while let Some(entry) = self.entries.read_optional(SEQUENCE)? {
            let mut parts = Reader::new(entry.content);
            if parts.expect(INTEGER)?.content != serial {
                continue;
            }
            if parts.read_optional(UTC_TIME)?.is_none() {
                parts.expect(GENERALIZED_TIME)?;
            }
            let extensions = parts.read_optional(SEQUENCE)?;
            parts.finish()?;
            let extensions =
                extensions.map_or_else(|| Ok(vec![]), |list| Extension::read_all(list.encoded))?;
            check_critical_extensions(&extensions, |extension| extension.oid == REASON_CODE)?;
            let reason = extensions.iter().find(|extension| extension.oid == REASON_CODE);
            return match reason {
                Some(reason) if TEMPORARY_REVOCATION_REASONS.contains(&reason.content) => Err(CrlError::Hold),
                _ => Ok(()),
            };
        }
        self.entries.finish()?;
        Err(CrlError::Unlisted)
    }
}

/// Whether a distribution point's list has certificates of other CAs ([4], RFC 5280 §5.2.5), or can't be read.
fn is_indirect(point: &[u8]) -> bool {
    let parts = sequence(point).and_then(Reader::read_all);
    parts.map_or(true, |parts| parts.iter().any(|part| part.tag == 0x84))
}

fn check_critical_extensions(
    extensions: &[Extension<'_>],
    is_known: impl Fn(&Extension<'_>) -> bool,
) -> Result<(), CrlError> {
    let unknown = extensions.iter().find(|extension| extension.is_critical && !is_known(extension));
    unknown.map_or(Ok(()), |extension| {
        let oid = ObjectIdentifier::from_bytes(extension.oid);
        Err(CrlError::Extension {
            oid: oid.map_or_else(|_| escaped_excerpt::hex(extension.oid), |oid| oid.to_string()),
        })
    })
}
