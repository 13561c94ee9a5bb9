//! Trust anchors: the CAs that a cluster trusts.

use core::fmt;

use super::certificate::{Certificate, Role};
use super::fields::CertificateFields;
use super::{Ed25519PublicKey, Error, signature};
use crate::encoding::ids::Timestamp;

/// The certificate of a CA that is trusted because a view names it.
///
/// It must be a CA certificate, with keyCertSign if it has KeyUsage and emailProtection if it has ExtendedKeyUsage, and
/// with a supported key. If it names itself as its issuer, its self-signature is checked, provided that the algorithm
/// is supported. An intermediate CA may be an anchor too.
#[derive(Clone)]
pub struct Anchor {
    der: Vec<u8>,
    subject: String,
    certificate: Certificate,
}

impl Anchor {
    /// Parses an anchor's certificate: DER, at most [`super::Chain::MAX_BYTES`] bytes. In errors, its index is 0.
    pub fn parse(der: Vec<u8>) -> Result<Self, Error> {
        let certificate = Certificate::parse(&der, 0)?;
        certificate.check_role(0, Role::Issuer)?;
        let subject = certificate.subject_text();
        let malformed = |problem: super::der::Error| Error::Der { place: 0, problem: problem.to_string() };
        let fields = CertificateFields::read(&der).map_err(malformed)?;
        signature::check_key(&fields)?;
        if certificate.subject == certificate.issuer && signature::is_supported(&fields) {
            // The self-signature shows that the certificate is intact.
            signature::check(&fields, &fields)
                .map_err(|problem| Error::SelfSignature { anchor: subject.clone(), problem })?;
        }
        Ok(Self { der, subject, certificate })
    }

    /// The certificate as received.
    pub fn der(&self) -> &[u8] {
        &self.der
    }

    /// The CA's name (RFC 4514).
    pub fn subject(&self) -> &str {
        &self.subject
    }

    /// The start of its validity period.
    pub const fn not_before(&self) -> Timestamp {
        self.certificate.not_before
    }

    /// The end of its validity period.
    pub const fn not_after(&self) -> Timestamp {
        self.certificate.not_after
    }

    /// Whether its key signed this DER certificate.
    pub fn has_issued(&self, certificate: &[u8]) -> bool {
        let (Ok(certificate), Ok(anchor)) =
            (CertificateFields::read(certificate), CertificateFields::read(&self.der))
        else {
            return false;
        };
        signature::check(&certificate, &anchor).is_ok()
    }

    /// Whether this DER certificate is the anchor's, or another for the same CA name and key.
    pub fn is_same_ca(&self, certificate: &[u8]) -> bool {
        let (Ok(other), Ok(anchor)) =
            (CertificateFields::read(certificate), CertificateFields::read(&self.der))
        else {
            return false;
        };
        other.spki == anchor.spki
            && Certificate::parse(certificate, 0).is_ok_and(|other| other.subject == self.certificate.subject)
    }

    /// Its key, if that is Ed25519.
    pub fn ed25519_key(&self) -> Option<Ed25519PublicKey> {
        Ed25519PublicKey::from_spki(CertificateFields::read(&self.der).ok()?.spki).ok()
    }

    pub(super) const fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    /// Checks that the anchor is valid at `at`, and allows this many intermediate CAs between itself and a signer.
    pub(super) fn check_validity_and_path_length(
        &self,
        intermediates: usize,
        at: Timestamp,
    ) -> Result<(), Error> {
        let anchor = || self.subject.clone();
        match self.certificate.check_time(0, at) {
            Err(Error::NotYetValid { not_before, at, .. }) => {
                return Err(Error::AnchorNotYetValid { anchor: anchor(), not_before, at });
            }
            Err(Error::Expired { not_after, at, .. }) => {
                return Err(Error::AnchorExpired { anchor: anchor(), not_after, at });
            }
            other => other?,
        }
        let limit = self.certificate.basic_constraints.as_ref().and_then(|limits| limits.path_len_constraint);
        match limit.map(usize::from) {
            Some(max) if intermediates > max => {
                Err(Error::PathLength { anchor: anchor(), most: max, found: intermediates })
            }
            _ => Ok(()),
        }
    }
}

impl fmt::Debug for Anchor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Anchor").field("subject", &self.subject).finish_non_exhaustive()
    }
}
