//! The checks on a single certificate.

use std::collections::BTreeSet;

use x509_cert::der::{Decode as _, Error as Malformed};
use x509_cert::ext::pkix::{BasicConstraints, KeyUsage};
use x509_cert::spki::ObjectIdentifier;
use x509_cert::time::Time;

use super::constraints::{DNS_NAME, RFC822_NAME, URI, X400_ADDRESS};
use super::der::{self, OBJECT_IDENTIFIER, sequence};
use super::fields::{BASIC_CONSTRAINTS, CertificateFields, EXTENDED_KEY_USAGE, KEY_USAGE};
use super::{Chain, Error, names};
use crate::encoding::escaped_excerpt;
use crate::encoding::ids::Timestamp;

/// id-kp-emailProtection (RFC 5280 §4.2.1.12), as the content of an OBJECT IDENTIFIER.
const EMAIL_PROTECTION: &[u8] = &[0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x03, 0x04];
/// anyExtendedKeyUsage
const ANY_PURPOSE: &[u8] = &[0x55, 0x1d, 37, 0];

/// What a certificate is used for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// Its key signs evidence.
    Signer,
    /// Its key signs certificates.
    Issuer,
}

/// The fields needed to check a certificate on its own. Subject and issuer are as in [`CertificateFields`].
#[derive(Clone)]
pub(super) struct Certificate {
    pub(super) subject: Vec<u8>,
    pub(super) issuer: Vec<u8>,
    pub(super) not_before: Timestamp,
    pub(super) not_after: Timestamp,
    pub(super) basic_constraints: Option<BasicConstraints>,
    key_usage: Option<KeyUsage>,
    extended_key_usages: Option<Vec<Vec<u8>>>,
    pub(super) addresses: Vec<String>,
}

impl Certificate {
    /// Parses a DER certificate. `index` is its position in the chain, for errors.
    pub(super) fn parse(der: &[u8], index: usize) -> Result<Self, Error> {
        let (max, found) = (Chain::MAX_BYTES, der.len());
        if found > max {
            return Err(Error::TooLarge { place: index, most: max, found });
        }
        let der_error = |problem: der::Error| Error::Der { place: index, problem: problem.to_string() };
        let extension_error = |problem: Malformed| Error::Der { place: index, problem: problem.to_string() };
        let fields = CertificateFields::read(der).map_err(der_error)?;
        check_extensions(&fields, index)?;
        let (not_before, not_after) = parse_validity(fields.validity).map_err(der_error)?;
        if not_before > not_after {
            return Err(Error::Validity { place: index, not_before, not_after });
        }
        let basic_constraints = fields.extension(BASIC_CONSTRAINTS).map(BasicConstraints::from_der);
        let key_usage = fields.extension(KEY_USAGE).map(KeyUsage::from_der);
        Ok(Self {
            subject: fields.subject.to_vec(),
            issuer: fields.issuer.to_vec(),
            not_before,
            not_after,
            basic_constraints: basic_constraints.transpose().map_err(extension_error)?,
            key_usage: key_usage.transpose().map_err(extension_error)?,
            extended_key_usages: fields
                .extension(EXTENDED_KEY_USAGE)
                .map(parse_extended_key_usage)
                .transpose()
                .map_err(der_error)?,
            addresses: addresses(&fields).map_err(der_error)?,
        })
    }

    /// Its subject, as text (RFC 4514).
    pub(super) fn subject_text(&self) -> String {
        names::text(&self.subject)
    }

    /// Its issuer, as text (RFC 4514).
    pub(super) fn issuer_text(&self) -> String {
        names::text(&self.issuer)
    }

    /// Checks that the certificate is issued for this address.
    pub(super) fn check_address(&self, expected: &str) -> Result<(), Error> {
        if self.addresses.iter().any(|address| address.eq_ignore_ascii_case(expected)) {
            return Ok(());
        }
        Err(Error::Address { expected: expected.to_owned(), found: escaped_excerpt::list(&self.addresses) })
    }

    /// Checks that the certificate is valid at this time. `index` is its position in the chain, for errors.
    pub(super) fn check_time(&self, index: usize, at: Timestamp) -> Result<(), Error> {
        let (not_before, not_after) = (self.not_before, self.not_after);
        if at < not_before {
            return Err(Error::NotYetValid { place: index, not_before, at });
        }
        if at.seconds() > not_after.seconds() {
            return Err(Error::Expired { place: index, not_after, at });
        }
        Ok(())
    }

    /// Checks that the certificate may be used in this role.
    pub(super) fn check_role(&self, index: usize, role: Role) -> Result<(), Error> {
        let is_ca = self.basic_constraints.as_ref().is_some_and(|constraints| constraints.ca);
        let (usage_allows_role, expected) = match role {
            Role::Signer if is_ca => {
                return Err(Error::SignerIsAuthority { subject: self.subject_text() });
            }
            Role::Issuer if !is_ca => {
                return Err(Error::NotAuthority { place: index, subject: self.subject_text() });
            }
            Role::Signer => (
                self.key_usage.map(|usage| usage.digital_signature() || usage.non_repudiation()),
                "digitalSignature or nonRepudiation",
            ),
            Role::Issuer => (self.key_usage.map(|usage| usage.key_cert_sign()), "keyCertSign"),
        };
        // A key without KeyUsage is unrestricted (RFC 5280 §4.2.1.3).
        if let Some(usage) = self.key_usage.filter(|_| usage_allows_role == Some(false)) {
            let found = format!("{:?}", usage.0.into_iter().collect::<Vec<_>>());
            return Err(Error::KeyUsage { place: index, expected, found });
        }
        let is_for_mail = |purpose: &Vec<u8>| *purpose == EMAIL_PROTECTION || *purpose == ANY_PURPOSE;
        match &self.extended_key_usages {
            Some(purposes) if !purposes.iter().any(is_for_mail) => {
                let found: Vec<String> = purposes.iter().map(|purpose| oid_text(purpose)).collect();
                let found = escaped_excerpt::list(&found);
                Err(Error::Purpose { place: index, expected: "1.3.6.1.5.5.7.3.4 (emailProtection)", found })
            }
            _ => Ok(()),
        }
    }
}

/// Converts an X.509 time. The parser only accepts times from 1970 to the end of 9999.
pub(super) fn to_timestamp(time: Time) -> Timestamp {
    Timestamp::from_seconds(time.to_unix_duration().as_secs()).unwrap_or(Timestamp::MAX)
}

/// Rejects duplicate extensions, and unknown critical ones.
fn check_extensions(fields: &CertificateFields<'_>, index: usize) -> Result<(), Error> {
    let mut seen_oids = BTreeSet::new();
    if let Some(duplicate) = fields.extensions.iter().find(|extension| !seen_oids.insert(extension.oid)) {
        return Err(Error::DuplicateExtension { place: index, oid: oid_text(duplicate.oid) });
    }
    if fields.extensions.iter().any(|extension| extension.is_unknown_critical()) {
        return Err(Error::Unsupported {
            place: index,
            problem: webpki::Error::UnsupportedCriticalExtension,
        });
    }
    Ok(())
}

fn parse_validity(content: &[u8]) -> Result<(Timestamp, Timestamp), der::Error> {
    let times = der::Reader::new(content).read_all()?;
    let read = |value: &der::Value<'_>| {
        Time::from_der(value.encoded)
            .map(to_timestamp)
            .map_err(|_| der::Error::Value("a time value is invalid"))
    };
    match times.as_slice() {
        [begin, end] => Ok((read(begin)?, read(end)?)),
        _ => Err(der::Error::Value(
            "the certificate's validity period is not a pair of notBefore and notAfter",
        )),
    }
}

fn parse_extended_key_usage(content: &[u8]) -> Result<Vec<Vec<u8>>, der::Error> {
    let purposes = sequence(content)?.read_all()?;
    Ok(purposes
        .into_iter()
        .filter(|purpose| purpose.tag == OBJECT_IDENTIFIER)
        .map(|purpose| purpose.content.to_vec())
        .collect())
}

/// The mail addresses in SubjectAltName.
fn addresses(fields: &CertificateFields<'_>) -> Result<Vec<String>, der::Error> {
    let mut addresses = vec![];
    for name in fields.alternative_names()? {
        if name.tag == X400_ADDRESS {
            return Err(der::Error::Value("the certificate has an x400Address name"));
        }
        if [RFC822_NAME, DNS_NAME, URI].contains(&name.tag) && !name.content.is_ascii() {
            return Err(der::Error::Value("a subject alternative name is not ASCII"));
        }
        if name.tag == RFC822_NAME {
            addresses.push(String::from_utf8_lossy(name.content).into_owned());
        }
    }
    Ok(addresses)
}

/// Formats an OID in dotted notation, or in hexadecimal if its arcs are too large.
fn oid_text(oid: &[u8]) -> String {
    ObjectIdentifier::from_bytes(oid)
        .map_or_else(|_| format!("#{}", escaped_excerpt::hex(oid)), |oid| oid.to_string())
}
