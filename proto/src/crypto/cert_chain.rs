//! X.509 validation of senders' and recipients' certificate chains.
//!
//! # Specification
//!
//! X.509 version 3 (RFC 5280) with Ed25519 keys (RFC 8410). A [`Chain`] is one to four certificates of at most 4096
//! bytes each: first the signer's, then each one's issuer (RFC 9360, `x5chain`); the trust anchor may be left out.
//! [`Chain::parse`] refuses what is not DER, trailing bytes, an extension that appears twice or that is critical and
//! unknown, an issuer that is not the next certificate's subject, and a key of the signer that is not Ed25519, not
//! canonical or of small order.
//!
//! Fields that are not evaluated may be malformed, and a FALSE that DER omits may be encoded explicitly, because real
//! CAs do so. docs/internals/protocol.md lists what other verifiers must accept.
//!
//! [`Chain::verify`] accepts that the key belongs to an address, at a given time, if
//!
//! - the signer's certificate has an rfc822Name in its SubjectAltName that equals the address, ignoring ASCII case. It
//!   may have others, so that one certificate can serve all addresses of a person. The subject name is ignored;
//! - all certificates are valid at that time, compared in whole seconds and including the last second;
//! - the signer's certificate is not a CA certificate, and allows digitalSignature or nonRepudiation if it has
//!   KeyUsage;
//! - all other certificates are CA certificates, with keyCertSign if they have KeyUsage;
//! - each certificate that has ExtendedKeyUsage allows emailProtection or any purpose. The extension may be missing,
//!   since private CAs often omit it;
//! - signatures (Ed25519, ECDSA with P-256 or P-384, or RSA), path lengths and name constraints lead to one of the
//!   anchors, as RFC 5280 §6 has it. Constraints are evaluated on mail addresses, DNS names, IP addresses and directory
//!   names;
//! - every certificate is on that path, in order: each one's key signed the one before it, and the anchor signed the
//!   last, or is the last. Otherwise a signer could add self-made certificates on which verifiers disagree;
//! - and that anchor is valid at that time itself.
//!
//! Revocation is not checked here: the servers track it in their log ([`crate::revocation`]).
//!
//! # Relies on
//!
//! rustls-webpki for signatures. It does not support name constraints on mail addresses, and x509-cert does not support
//! long object identifiers, so this module parses the certificate fields that it needs itself.
//!
//! # Guarantees
//!
//! - For any input, the answer is a chain or an [`Error`] (tests `mutated_certificates_never_panic`,
//!   `random_bytes_never_panic`).
//! - Changing any bit of a valid certificate invalidates it ([`Chain::verify`]; test
//!   `no_chain_with_a_changed_bit_verifies`).
//! - A key in a [`Chain`] is Ed25519 in its canonical encoding, so that [`key_id`] names it
//!   ([`Ed25519PublicKey::from_bytes`]; vectors `chain/chains.json`).
//! - Names whose attributes are not in DER order take no longer to parse than others (test
//!   `attributes_in_reverse_are_read_as_fast_as_in_order`).
//! - Forged CAs with the anchor's name add almost nothing to the cost of rejecting a forged certificate
//!   ([`Chain::verify`]; test `an_anchors_namesakes_cost_little`).
//! - For every rule above, a test certificate violates that rule and no other (vectors `chain/`).

mod certificate;
mod constraints;
mod crl;
mod der;
mod error;
mod fields;
mod key;
mod names;
mod path;
mod signature;
#[cfg(test)]
mod tests;
mod trust_anchor;

use core::fmt;
use std::sync::{Arc, LazyLock, Mutex};

pub use crl::CrlError;
pub use error::Error;
use hashlink::LruCache;
pub use key::{Ed25519PublicKey, key_id};
pub use trust_anchor::Anchor;

use crate::crypto::verify_cache::{self, VerifiedCertificatePath, VerifyCache};
use crate::encoding::ids::{Digest, Timestamp};
use certificate::{Certificate, Role};
use fields::CertificateFields;

/// A signer's well-formed certificate chain. [`Chain::verify`] decides whether to trust it.
#[derive(Clone)]
pub struct Chain(Arc<ParsedChain>);

struct ParsedChain {
    certificates: Vec<Vec<u8>>,
    digest: Digest,
    key: Ed25519PublicKey,
    parsed_certificates: Vec<Certificate>,
}

const MAX_CACHED_CHAINS: usize = 1024;
const MAX_CACHED_CHAIN_BYTES: usize = 4096;

/// A cache of recently parsed chains, keyed by their certificates. A person's certificate accompanies everything that
/// the person signs, and the parse result depends only on its bytes.
static CHAIN_CACHE: LazyLock<Mutex<LruCache<Vec<Vec<u8>>, Chain>>> =
    LazyLock::new(|| Mutex::new(LruCache::new(MAX_CACHED_CHAINS)));

impl Chain {
    /// How many certificates a chain may have.
    pub const MAX_CERTIFICATES: usize = 4;
    /// How many bytes a certificate may have.
    pub const MAX_BYTES: usize = 4096;

    /// Parses the signer's certificate and its issuers', each in DER.
    pub fn parse(certificates: Vec<Vec<u8>>) -> Result<Self, Error> {
        if certificates.iter().map(Vec::len).sum::<usize>() > MAX_CACHED_CHAIN_BYTES {
            return Self::parse_uncached(certificates);
        }
        if let Some(chain) = verify_cache::lock_cache(&CHAIN_CACHE).get(&certificates).cloned() {
            return Ok(chain);
        }
        let chain = Self::parse_uncached(certificates.clone())?;
        verify_cache::lock_cache(&CHAIN_CACHE).insert(certificates, chain.clone());
        Ok(chain)
    }

    /// In errors, `place` is a certificate's index in the chain.
    fn parse_uncached(certificates: Vec<Vec<u8>>) -> Result<Self, Error> {
        let (max, found) = (Self::MAX_CERTIFICATES, certificates.len());
        if found > max {
            return Err(Error::TooMany { most: max, found });
        }
        let mut parsed_certificates: Vec<Certificate> = Vec::with_capacity(found);
        for (index, der) in certificates.iter().enumerate() {
            let certificate = Certificate::parse(der, index)?;
            if let Some(previous) =
                parsed_certificates.last().filter(|previous| previous.issuer != certificate.subject)
            {
                let (expected, found) = (previous.issuer_text(), certificate.subject_text());
                return Err(Error::Order { place: index, expected, found });
            }
            parsed_certificates.push(certificate);
        }
        let leaf = certificates.first().ok_or(Error::Empty)?;
        let malformed = |problem: der::Error| Error::Der { place: 0, problem: problem.to_string() };
        let key = Ed25519PublicKey::from_spki(CertificateFields::read(leaf).map_err(malformed)?.spki)?;
        let digest = digest(&certificates);
        Ok(Self(Arc::new(ParsedChain { certificates, digest, key, parsed_certificates })))
    }

    /// The certificates as received: the signer's first, each followed by its issuer's.
    pub fn certificates(&self) -> &[Vec<u8>] {
        &self.0.certificates
    }

    /// The signer's key.
    pub fn leaf_key(&self) -> &Ed25519PublicKey {
        &self.0.key
    }

    /// The mail addresses that the signer's certificate names. They may contain control characters.
    pub fn leaf_addresses(&self) -> &[String] {
        self.0.parsed_certificates.first().map(|leaf| leaf.addresses.as_slice()).unwrap_or_default()
    }

    /// The time from which all certificates of the chain are valid.
    pub fn not_before(&self) -> Timestamp {
        self.0
            .parsed_certificates
            .iter()
            .map(|certificate| certificate.not_before)
            .max()
            .unwrap_or(Timestamp::MAX)
    }

    /// The earliest expiry time among the chain's certificates.
    pub fn not_after(&self) -> Timestamp {
        self.0
            .parsed_certificates
            .iter()
            .map(|certificate| certificate.not_after)
            .min()
            .unwrap_or(Timestamp::EPOCH)
    }

    /// Checks that one of `anchors` certifies the signer's key for `address` at time `at`.
    pub fn verify(&self, anchors: &[Anchor], address: &str, at: Timestamp) -> Result<(), Error> {
        self.check_each_certificate(address, at)?;
        self.find_path(anchors, at).map(drop)
    }

    /// As [`Chain::verify`], but skips the path search if `cache` has the path. `cache` must belong to these anchors.
    pub(crate) fn verify_cached(
        &self,
        anchors: &[Anchor],
        cache: &VerifyCache,
        address: &str,
        at: Timestamp,
    ) -> Result<(), Error> {
        self.check_each_certificate(address, at)?;
        let chain_digest = self.0.digest;
        // The path's signatures hold at any time; its anchor's validity depends on the time.
        let is_still_valid = |path: VerifiedCertificatePath| {
            anchors.get(path.anchor_index).is_some_and(|anchor| {
                anchor.check_validity_and_path_length(path.intermediate_count, at).is_ok()
            })
        };
        if !cache.path(chain_digest).is_some_and(is_still_valid) {
            cache.record_path(chain_digest, self.find_path(anchors, at)?);
        }
        Ok(())
    }

    fn check_each_certificate(&self, address: &str, at: Timestamp) -> Result<(), Error> {
        for (index, certificate) in self.0.parsed_certificates.iter().enumerate() {
            if index == 0 {
                certificate.check_address(address)?;
            }
            certificate.check_time(index, at)?;
            certificate.check_role(index, if index == 0 { Role::Signer } else { Role::Issuer })?;
        }
        Ok(())
    }

    /// Finds the first anchor to which the whole chain leads, in order.
    fn find_path(&self, anchors: &[Anchor], at: Timestamp) -> Result<VerifiedCertificatePath, Error> {
        path::find(&self.0.certificates, &self.0.parsed_certificates, anchors, at)
    }
}

/// The digests under which the key in this DER certificate can be [revoked](crate::revocation): one for a CA, and
/// otherwise one for each address. A malformed certificate has none.
///
/// Each is the SHA-256 of `fairpost/revoked-key/v1` and the DER SubjectPublicKeyInfo, followed, except for a CA, by a
/// zero byte and the address in lower case.
pub fn key_digests(certificate: &[u8]) -> Vec<Digest> {
    const TAG: &[u8] = b"fairpost/revoked-key/v1";
    let (Ok(parsed), Ok(fields)) = (Certificate::parse(certificate, 0), CertificateFields::read(certificate))
    else {
        return Vec::new();
    };
    if parsed.basic_constraints.is_some_and(|constraints| constraints.ca) {
        return vec![Digest::of_parts(&[TAG, fields.spki])];
    }
    let addresses = parsed.addresses.iter().map(|address| address.to_ascii_lowercase());
    addresses.map(|address| Digest::of_parts(&[TAG, fields.spki, &[0], address.as_bytes()])).collect()
}

/// SHA-256 of the certificates, each prefixed with its length.
fn digest(certificates: &[Vec<u8>]) -> Digest {
    let lengths: Vec<[u8; 8]> = certificates.iter().map(|der| (der.len() as u64).to_be_bytes()).collect();
    let parts = lengths.iter().zip(certificates);
    Digest::of_parts(&parts.flat_map(|(length, der)| [&length[..], der.as_slice()]).collect::<Vec<_>>())
}

impl fmt::Debug for Chain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = self.0.certificates.len();
        f.debug_struct("Chain")
            .field("key", &self.0.key)
            .field("certificates", &count)
            .finish_non_exhaustive()
    }
}
