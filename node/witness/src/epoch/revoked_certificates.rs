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

    pub(super) fn name(&self, digest: &Digest) -> Option<Digest> {
        self.0.get(digest).map(|revoked| revoked.certificate)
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

/// The DER of `tbsCertificate` (RFC 5280 §4.1).
fn signed_part(certificate: &[u8]) -> Option<&[u8]> {
    let content = certificate.get(lengths(certificate)?.0..)?;
    let (header, length) = lengths(content)?;
    content.get(..header + length)
}

/// The lengths of the first DER value's header and content, in the forms that a chain may have.
fn lengths(der: &[u8]) -> Option<(usize, usize)> {
    match *der {
        [_, length @ 0..=0x7f, ..] => Some((2, length.into())),
        [_, 0x81, length, ..] => Some((3, length.into())),
        [_, 0x82, high, low, ..] => Some((4, u16::from_be_bytes([high, low]).into())),
        _ => None,
    }
}
