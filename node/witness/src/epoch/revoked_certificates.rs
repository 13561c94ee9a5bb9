//! Recognizes revoked certificates in every encoding, and revoked keys in every certificate.
//!
//! A revocation names the SHA-256 of a whole certificate, but anybody can turn an ECDSA signature into another valid
//! one. So certificates are also compared by the part that their issuer has signed.
//!
//! The operators' revocation also covers the key, which a renewal may have kept. A CA's does not: any CA could
//! otherwise certify a stranger's key in order to block it.

use std::collections::{HashMap, HashSet};

use fairpost_proto::cbor::Reader;
use fairpost_proto::cert_chain::key_digests;
use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::ids::{Digest, KeyId};
use fairpost_proto::revocation::Revocation;
use fairpost_proto::trust::Trust;

/// The keys with which CAs may have approved revocations, in any epoch.
#[derive(Debug, Default)]
pub struct CaKeys(HashSet<KeyId>);

impl CaKeys {
    pub fn of(trust: &Trust) -> Self {
        let views = (0..=trust.view().epoch()).filter_map(|epoch| trust.view_of(epoch));
        Self(views.flat_map(View::anchors).filter_map(|ca| Some(ca.ed25519_key()?.key_id())).collect())
    }

    /// Whether this encoded revocation, if it is valid, rests on the operators alone, and so covers the key.
    pub fn covers_key(&self, revocation: &[u8]) -> bool {
        approvers(revocation).is_some_and(|approvers| self.has_none_of(&approvers))
    }

    fn has_none_of(&self, approvers: &[KeyId]) -> bool {
        !approvers.iter().any(|key| self.0.contains(key))
    }
}

/// The keys that have approved this encoded revocation; `None` for a revocation with a CRL.
fn approvers(revocation: &[u8]) -> Option<Vec<KeyId>> {
    let mut reader = Reader::new(revocation);
    reader.array_of("a revocation", 2, "2").ok()?;
    reader.bytes().ok()?;
    let count = reader.array("the approvals", revocation.len() as u64).ok()?;
    (0..count).map(|_| Some(*Signed::<Revocation>::parse(reader.bytes().ok()?).ok()?.signer())).collect()
}

#[derive(Clone, Copy, Debug)]
struct RevocationRecord {
    /// The SHA-256 by which the revocation names the certificate.
    certificate: Digest,
    /// The last entry that this member had applied when it learned of the revocation.
    after_sequence: u64,
}

/// Nothing is ever removed.
#[derive(Debug, Default)]
pub(super) struct RevokedCertificates {
    /// By the digests of the whole certificate and of its signed part.
    certificates: HashMap<Digest, RevocationRecord>,
    /// By [`key_digests`] and approvers. A ledger is read before the CAs are known, so this includes CAs' revocations,
    /// which lookups skip.
    keys: HashMap<Digest, HashMap<Vec<KeyId>, RevocationRecord>>,
    pub(super) authorities: CaKeys,
}

impl RevokedCertificates {
    pub(super) fn is_empty(&self) -> bool {
        self.certificates.is_empty()
    }

    pub(super) fn revoked_as(&self, digest: &Digest) -> Option<Digest> {
        self.matching(digest).map(|revoked| revoked.certificate).min()
    }

    fn matching(&self, digest: &Digest) -> impl Iterator<Item = &RevocationRecord> {
        let key_revocations = self.keys.get(digest).into_iter().flatten();
        let by_operators = key_revocations.filter(|(approvers, _)| self.authorities.has_none_of(approvers));
        by_operators.map(|(_, revoked)| revoked).chain(self.certificates.get(digest))
    }

    /// Indexes the encoded `revocation` of `certificate`, which applies to the entries after `after_sequence`.
    pub(super) fn add(&mut self, certificate: Digest, revocation: &[u8], after_sequence: u64) {
        // Read only the certificate: `ApprovedRevocation::parse` validates a key, which is slow for many revocations.
        let mut reader = Reader::new(revocation);
        let der = reader.array("a revocation", 3).ok().and_then(|_| reader.bytes().ok());
        let revoked = RevocationRecord { certificate, after_sequence };
        for digest in der.and_then(tbs_certificate).map(Digest::of).into_iter().chain([certificate]) {
            let entry = self.certificates.entry(digest).or_insert(revoked);
            entry.after_sequence = entry.after_sequence.min(after_sequence);
        }
        let Some((der, approvers)) = der.zip(approvers(revocation)) else { return };
        for digest in key_digests(der) {
            let entry = self.keys.entry(digest).or_default().entry(approvers.clone()).or_insert(revoked);
            entry.after_sequence = entry.after_sequence.min(after_sequence);
        }
    }

    pub(super) fn forget_positions(&mut self) {
        let key_revocations = self.keys.values_mut().flat_map(HashMap::values_mut);
        self.certificates.values_mut().chain(key_revocations).for_each(|revoked| revoked.after_sequence = 0);
    }

    /// If this certificate or its key was revoked before the entry `sequence`, the digest that the revocation names.
    pub(super) fn find(&self, der: &[u8], sequence: u64) -> Option<Digest> {
        let mut digests =
            tbs_certificate(der).into_iter().chain([der]).map(Digest::of).chain(key_digests(der));
        digests.find_map(|digest| {
            Some(self.matching(&digest).find(|revoked| revoked.after_sequence < sequence)?.certificate)
        })
    }
}

/// The DER of `tbsCertificate` (RFC 5280 §4.1).
fn tbs_certificate(certificate: &[u8]) -> Option<&[u8]> {
    let content = certificate.get(der_lengths(certificate)?.0..)?;
    let (header, length) = der_lengths(content)?;
    content.get(..header + length)
}

/// The lengths of the first DER value's header and content, in the forms that a chain may have.
fn der_lengths(der: &[u8]) -> Option<(usize, usize)> {
    match *der {
        [_, length @ 0..=0x7f, ..] => Some((2, length.into())),
        [_, 0x81, length, ..] => Some((3, length.into())),
        [_, 0x82, high, low, ..] => Some((4, u16::from_be_bytes([high, low]).into())),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use fairpost_fixtures::people::Authority;
    use fairpost_proto::revocation::ApprovedRevocation;

    use super::*;
    use crate::epoch::revocations::{Listing, RevocationList, RevocationReports, Source};
    use crate::testing::{TestSigners, after, signing_key};

    /// The seeds of the keys that may revoke in a [`TestSigners`].
    const OPERATORS: &[u8] = &[1, 2, 3];
    const CA: u8 = 90;

    fn revocation(der: &[u8], signers: &[u8]) -> ApprovedRevocation {
        let mut approved = ApprovedRevocation::new(TestSigners::new().view.cluster(), der.to_vec()).unwrap();
        signers.iter().for_each(|seed| approved.approve(&signing_key(*seed)));
        approved
    }

    fn revoked_after_entry_5(approved: &ApprovedRevocation) -> RevokedCertificates {
        let mut revoked = RevokedCertificates::default();
        revoked.add(approved.revocation().certificate, &approved.to_bytes(), 5);
        RevokedCertificates { authorities: CaKeys::of(&TestSigners::new().trust()), ..revoked }
    }

    fn other_ca_certificate(address: &str, key_seed: u8) -> Vec<u8> {
        Authority::new("Other", 91).person(address, key_seed, |_| {}).certificate().to_vec()
    }

    #[test]
    fn operators_revoke_a_key_for_its_address() {
        let mut revoked =
            revoked_after_entry_5(&revocation(TestSigners::new().sender.certificate(), OPERATORS));
        let others = [("Sender@example.org", 10), ("sender@example.org", 11), ("other@example.org", 10)];
        let others = others.map(|(address, key_seed)| other_ca_certificate(address, key_seed));
        assert_eq!(others.each_ref().map(|der| revoked.find(der, 6).is_some()), [true, false, false]);
        assert_eq!(revoked.find(&others[0], 5), None);
        revoked.forget_positions();
        assert!(revoked.find(&others[0], 5).is_some());
    }

    #[test]
    fn operators_revoke_a_ca_key_under_every_name() {
        let ca = |name, key_seed| Authority::new(name, key_seed).anchor().der().to_vec();
        let revoked = revoked_after_entry_5(&revocation(&ca("Issuing", 50), OPERATORS));
        assert_eq!(
            [ca("Renamed", 50), ca("Issuing", 51)].map(|der| revoked.find(&der, 6).is_some()),
            [true, false]
        );
    }

    #[test]
    fn a_ca_revokes_only_its_certificate() {
        let certificate = TestSigners::new().sender.certificate().to_vec();
        let mut with_other_signature = certificate.clone();
        *with_other_signature.last_mut().unwrap() ^= 1;
        let renewed = other_ca_certificate("sender@example.org", 10);
        for approved in [
            revocation(&certificate, &[CA]),
            revocation(&certificate, &[CA, 1]),
            revocation(&certificate, &[]).with_crl(vec![0]),
        ] {
            let revoked = revoked_after_entry_5(&approved);
            assert_eq!(
                [&certificate, &with_other_signature, &renewed].map(|der| revoked.find(der, 6).is_some()),
                [true, true, false]
            );
        }
    }

    #[test]
    fn the_next_epoch_inherits_the_wider_revocation() {
        let world = TestSigners::new();
        let certificate = Digest::of(world.sender.certificate());
        let [by_ca, by_operators] =
            [&[CA], OPERATORS].map(|signers| revocation(world.sender.certificate(), signers).to_bytes());
        for arrival_order in [[&by_ca, &by_operators], [&by_operators, &by_ca]] {
            let mut list = RevocationList::new();
            let reports = RevocationReports::new(Arc::new(world.trust_after_a_change()), None, &list);
            for (member, signed_revocation) in (0..).zip(arrival_order) {
                let source = Source { epoch: 0, member };
                assert!(reports.should_fetch(source, &certificate) || *signed_revocation == by_ca);
                assert!(reports.accept(source, vec![(certificate, signed_revocation.clone())]));
                assert!(!reports.should_fetch(source, &certificate));
                let dates = Arc::new([(certificate, after(1))].into());
                reports.put(source, Listing { dates, ..Listing::default() });
                reports.merge_into(&mut list, 0);
            }
            assert_eq!(list[&certificate].approved, by_operators);
        }
    }

    #[test]
    fn key_digests_match_their_vectors() {
        let digests =
            [other_ca_certificate("Anna@example.org", 10), Authority::new("CA", 10).anchor().der().to_vec()]
                .map(|der| key_digests(&der)[0].to_string());
        assert_eq!(
            digests,
            [
                "fa6137ddf53b79c76df465765de06ac1d13f96dfb41895fbdee3ab02c10899fb",
                "70c3d72aee4d5d6f477ecc36af502922f294b9f293fe738ac9f74b565f283087"
            ]
        );
    }
}
