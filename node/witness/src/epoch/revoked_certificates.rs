//! Recognizes revoked certificates in every encoding.
//!
//! A revocation names the SHA-256 of a whole certificate, but anybody can turn an ECDSA signature into another valid
//! one. So certificates are also compared by the part that their issuer has signed.

use std::collections::HashMap;

use fairpost_proto::cbor::Reader;
use fairpost_proto::ids::Digest;

#[derive(Clone, Copy, Debug)]
struct Revoked {
    /// What the revocation names.
    certificate: Digest,
    /// The last entry that this member had applied when it learned of the revocation.
    after: u64,
}

/// By the digests of the whole certificate and of its signed part. Nothing is ever removed.
#[derive(Debug, Default)]
pub(super) struct RevokedCertificates(HashMap<Digest, Revoked>);

impl RevokedCertificates {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn has(&self, certificate: &Digest) -> bool {
        self.0.contains_key(certificate)
    }

    /// `approved` is the encoded revocation of `certificate`.
    pub(super) fn add(&mut self, certificate: Digest, approved: &[u8], after: u64) {
        // Only its first item is read: parsing all would validate a key for each of many revocations.
        let mut reader = Reader::new(approved);
        let der = reader.array("a revocation", 3).ok().and_then(|_| reader.bytes().ok());
        for digest in der.and_then(signed_part).map(Digest::of).into_iter().chain([certificate]) {
            let known = self.0.entry(digest).or_insert(Revoked { certificate, after });
            known.after = known.after.min(after);
        }
    }

    pub(super) fn forget_positions(&mut self) {
        self.0.values_mut().for_each(|revoked| revoked.after = 0);
    }

    /// The name under which this certificate was revoked before the entry `sequence`.
    pub(super) fn find(&self, der: &[u8], sequence: u64) -> Option<Digest> {
        let mut known =
            signed_part(der).into_iter().chain([der]).filter_map(|part| self.0.get(&Digest::of(part)));
        known.find(|revoked| revoked.after < sequence).map(|revoked| revoked.certificate)
    }
}

/// The content of `tbsCertificate` (RFC 5280 §4.1).
fn signed_part(certificate: &[u8]) -> Option<&[u8]> {
    content(content(certificate)?)
}

/// The content of the first DER value, with the forms of length that a chain may have.
fn content(der: &[u8]) -> Option<&[u8]> {
    match der {
        [_, length @ 0..=0x7f, rest @ ..] | [_, 0x81, length, rest @ ..] => rest.get(..usize::from(*length)),
        [_, 0x82, high, low, rest @ ..] => rest.get(..usize::from(u16::from_be_bytes([*high, *low]))),
        _ => None,
    }
}
