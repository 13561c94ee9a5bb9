//! The fields by which an expert cites an X.509 certificate.

use fairpost_common::text::printable;
use fairpost_proto::ids::{Digest, Timestamp};
use x509_parser::nom::Parser as _;
use x509_parser::prelude::{ASN1Time, X509CertificateParser, X509Name};

/// What identifies a certificate. Its names have no control characters, and at most 300 characters each.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CertificateSummary {
    /// Whom it certifies.
    pub subject: String,
    /// The CA that it names as its issuer.
    pub issuer: String,
    /// Its serial number in lower-case hexadecimal, without a sign byte.
    pub serial: String,
    /// The start of its validity period.
    pub not_before: Timestamp,
    /// The end of that period.
    pub not_after: Timestamp,
    /// The SHA-256 of its DER encoding.
    pub fingerprint: Digest,
}

impl CertificateSummary {
    /// Reads a certificate in DER, without validating it; `None` if it is malformed.
    pub(crate) fn of(der: &[u8]) -> Option<Self> {
        let (_, certificate) =
            X509CertificateParser::new().with_deep_parse_extensions(false).parse(der).ok()?;
        let serial = match certificate.raw_serial() {
            [0, rest @ ..] if !rest.is_empty() => rest,
            serial => serial,
        };
        Some(Self {
            subject: name(certificate.subject()),
            issuer: name(certificate.issuer()),
            serial: hex::encode(serial),
            not_before: timestamp(certificate.validity().not_before),
            not_after: timestamp(certificate.validity().not_after),
            fingerprint: Digest::of(der),
        })
    }
}

/// A name that is safe to print.
pub(crate) fn name(name: &X509Name<'_>) -> String {
    printable(&name.to_string()).chars().take(300).collect()
}

pub(crate) fn timestamp(time: ASN1Time) -> Timestamp {
    u64::try_from(time.timestamp()).ok().and_then(Timestamp::from_seconds).unwrap_or(Timestamp::EPOCH)
}
