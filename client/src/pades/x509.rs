//! X.509 helpers for sealing PDFs.

use fairpost_proto::ids::Timestamp;
use x509_parser::prelude::{ASN1Time, FromDer as _, X509Certificate, X509Name};

use crate::pem;

pub(super) fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    X509Certificate::from_der(der).ok().map(|(_, certificate)| certificate)
}

/// The certificates in a PEM text, in DER; at least one.
pub(super) fn read_pem(text: &str) -> Result<Vec<Vec<u8>>, String> {
    let (_, blocks) = pem::parse(text).map_err(|error| error.to_string())?;
    let certificates = blocks.iter().filter(|block| block.label == pem::CERTIFICATE);
    let certificates: Vec<_> = certificates.map(|block| block.bytes.to_vec()).collect();
    if certificates.is_empty() {
        return Err(
            "no -----BEGIN CERTIFICATE----- found; convert DER or PKCS #12 to PEM with openssl".to_owned()
        );
    }
    if certificates.iter().any(|der| parse(der).is_none()) {
        return Err("a certificate is malformed".to_owned());
    }
    Ok(certificates)
}

/// A name that is safe to print.
pub(super) fn name(name: &X509Name<'_>) -> String {
    crate::escape_control_characters::printable(&name.to_string()).chars().take(300).collect()
}

pub(super) fn timestamp(time: ASN1Time) -> Timestamp {
    u64::try_from(time.timestamp()).ok().and_then(Timestamp::from_seconds).unwrap_or(Timestamp::EPOCH)
}

/// The start and end of its validity period.
pub(super) fn validity(certificate: &X509Certificate<'_>) -> (Timestamp, Timestamp) {
    (timestamp(certificate.validity().not_before), timestamp(certificate.validity().not_after))
}

pub(super) fn is_valid_at(certificate: &X509Certificate<'_>, time: Timestamp) -> bool {
    let (begin, end) = validity(certificate);
    (begin..=end).contains(&time)
}

/// Whether its key usage, if any, allows signing documents.
pub(super) fn may_sign(certificate: &X509Certificate<'_>) -> bool {
    let usage = certificate.key_usage();
    usage.is_ok_and(|usage| {
        usage.is_none_or(|usage| usage.value.digital_signature() || usage.value.non_repudiation())
    })
}

/// Whether `issuer` signed `certificate`.
pub(super) fn is_issued_by(certificate: &X509Certificate<'_>, issuer: &X509Certificate<'_>) -> bool {
    certificate.issuer().as_raw() == issuer.subject().as_raw()
        && certificate.verify_signature(Some(issuer.public_key())).is_ok()
}
