//! Which revocations bind a member, which an epoch inherits, and when it has them all.
//!
//! They are no part of the replicated state: they limit what a member submits and votes for, and never what its ledger
//! records.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use fairpost_proto::cert_chain::Chain;
use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::ids::{Digest, ExchangeId, Span, Timestamp, Verdict};
use fairpost_proto::revocation::ApprovedRevocation;
use fairpost_proto::trust::Trust;
use parking_lot::{Mutex, RwLock};

pub use super::revoked_certificates::CaKeys;
use super::revoked_certificates::RevokedCertificates;
use crate::epoch::next_view::ClusterSignedConfig;
use crate::ledger::{MailOutcomeLookup, RecordedMailOutcome, signer_chains};
use crate::signing::engine::{SigningEngine, Storage};

/// In place of an epoch: the revocation is from this server's own disk.
const OWN_DISK_EPOCH: u32 = u32::MAX;
/// Late revocations are taken from the old members, and on the old operators' authority, for this long into the epoch.
const OVERLAP_PERIOD: Span = Span::from_seconds(60);
/// Without old members, all new ones are awaited for this long, because any of them may have the restored backup.
const ALL_MEMBERS_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatedRevocation {
    /// When the cluster first recorded it; [`Timestamp::EPOCH`] if that is not known.
    pub revoked_at: Timestamp,
    /// The encoded [`fairpost_proto::revocation::ApprovedRevocation`].
    pub approved: Bytes,
}

/// Revocations by the SHA-256 of their certificates.
pub type RevocationList = BTreeMap<Digest, DatedRevocation>;

/// Revoked certificates, and since when.
pub type RevocationDates = BTreeMap<Digest, Timestamp>;

/// All that a member knows to be revoked. Unlike its ledger, this never shrinks. Initially it is empty and complete, as
/// in a cluster's first epoch.
#[derive(Debug, Default)]
pub struct RevocationsInForce {
    /// From earlier epochs.
    inherited: RwLock<Arc<RevocationList>>,
    /// From this epoch, and synced outside the ledger.
    synced: RwLock<BTreeMap<Digest, Bytes>>,
    revoked_certificates: RwLock<RevokedCertificates>,
    is_incomplete: AtomicBool,
    /// Whether `synced` has each revocation that this member has confirmed in this epoch.
    are_confirmations_synced: AtomicBool,
}

impl RevocationsInForce {
    /// Must precede the first request. Until then, a CA's approval counts like the operators'.
    pub fn set_authorities(&self, trust: &Trust) {
        self.revoked_certificates.write().authorities = CaKeys::of(trust);
    }

    /// See [`CaKeys::covers_key`].
    pub fn covers_key(&self, revocation: &[u8]) -> bool {
        self.revoked_certificates.read().authorities.covers_key(revocation)
    }

    /// Replaces the list of inherited revocations, and puts them into force.
    pub fn set(&self, list: RevocationList, is_complete: bool) {
        for (certificate, inherited) in &list {
            self.record(*certificate, &inherited.approved, 0);
        }
        *self.inherited.write() = Arc::new(list);
        self.is_incomplete.store(!is_complete, Ordering::SeqCst);
    }

    /// The revocations that are inherited from earlier epochs.
    pub fn list(&self) -> Arc<RevocationList> {
        Arc::clone(&self.inherited.read())
    }

    /// Puts a revocation into force for the ledger's entries after `sequence`, which is 0 if its position is unknown.
    pub fn record(&self, certificate: Digest, revocation: &[u8], sequence: u64) {
        self.revoked_certificates.write().add(certificate, revocation, sequence);
    }

    /// The ledger's entries are being replaced, so none of them counts as earlier than a revocation any more.
    pub fn forget_positions(&self) {
        self.revoked_certificates.write().forget_positions();
    }

    /// Reports that a [recorded](Self::record) revocation is synced where no truncation, snapshot or crash removes it.
    pub fn mark_synced(&self, certificate: Digest, revocation: Bytes) {
        self.synced.write().insert(certificate, revocation);
    }

    /// Reports that all revocations of a complete ledger were [synced](Self::mark_synced) once. Old versions confirmed
    /// a revocation from the ledger alone, so until then a short ledger may lack a confirmed one.
    pub fn mark_confirmations_synced(&self) {
        self.are_confirmations_synced.store(true, Ordering::SeqCst);
    }

    /// The digest by which a revocation names a certificate, if that is revoked. Takes the SHA-256 of its DER or of its
    /// `tbsCertificate`, or one of its [key digests](fairpost_proto::cert_chain::key_digests).
    pub fn revoked_as(&self, digest: &Digest) -> Option<Digest> {
        self.revoked_certificates.read().revoked_as(digest)
    }

    /// The certificates whose revocations in this epoch are synced outside the ledger.
    pub fn synced_certificates(&self) -> Vec<Digest> {
        self.synced.read().keys().copied().collect()
    }

    /// The signed revocation of `certificate`, if it is synced outside the ledger, so that this member may confirm it.
    pub fn synced_revocation(&self, certificate: &Digest) -> Option<Bytes> {
        let synced = self.synced.read().get(certificate).cloned();
        synced.or_else(|| Some(self.list().get(certificate)?.approved.clone()))
    }

    pub fn is_complete(&self) -> bool {
        !self.is_incomplete.load(Ordering::SeqCst)
    }

    /// Whether the previous epoch's members and operators can no longer add to the list.
    pub fn is_overlap_over(&self, signed_config: &ClusterSignedConfig, now: Timestamp) -> bool {
        self.is_complete() && now > signed_config.starts_at.plus(OVERLAP_PERIOD)
    }

    /// The revoked certificate on which this verdict would rely, if any.
    pub fn find_revoked(&self, verdict: Verdict, nro: &[u8], evidence: Option<&[u8]>) -> Option<Digest> {
        self.find_revoked_before(u64::MAX, verdict, nro, evidence)
    }

    /// The revoked certificate on which this verdict would rely, if any. Ignores the revocations that this member has
    /// learned of since it applied the entry `sequence`.
    pub(crate) fn find_revoked_before(
        &self,
        sequence: u64,
        verdict: Verdict,
        nro: &[u8],
        evidence: Option<&[u8]>,
    ) -> Option<Digest> {
        let nro =
            (verdict != Verdict::Expired && self.has_revocations()).then(|| Signed::parse(nro).ok())??;
        let certificate_chains = signer_chains(verdict, &nro, evidence);
        let revoked_certificates = self.revoked_certificates.read();
        certificate_chains
            .iter()
            .flat_map(Chain::certificates)
            .find_map(|der| revoked_certificates.find(der, sequence))
    }
}

impl MailOutcomeLookup for RevocationsInForce {
    type Error = Infallible;

    fn standing(&self, _: &ExchangeId) -> Result<Option<RecordedMailOutcome>, Infallible> {
        Ok(None)
    }

    fn has_revocations(&self) -> bool {
        !self.revoked_certificates.read().is_empty()
    }

    fn is_revoked(&self, certificate: &Digest) -> Result<bool, Infallible> {
        Ok(self.revoked_as(certificate).is_some())
    }
}

impl<F: Storage> SigningEngine<F> {
    /// Whether this member may call its list complete: the inherited one, or that with this epoch's revocations.
    pub fn has_all_revocations(&self, only_inherited: bool) -> bool {
        let storage = self.stored_state.storage();
        let has_confirmed_ones = storage.revocations().are_confirmations_synced.load(Ordering::SeqCst)
            || storage.last_voted_sequence().is_ok_and(|last_voted| last_voted <= storage.last_applied());
        storage.revocations().is_complete()
            && (only_inherited || has_confirmed_ones && !self.may_have_lost_state())
    }
}

/// A member, by its index in an epoch's view.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Source {
    pub epoch: u32,
    pub member: u16,
}

/// One member's list of revoked certificates.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    pub dates: Arc<RevocationDates>,
    pub fingerprint: Vec<u8>,
    pub is_complete: bool,
    /// Whether the member knew of a later epoch before it read its list.
    pub has_ended: bool,
}

/// The newest epoch whose operators or CAs have authorized this revocation of `certificate`.
pub fn authorized_in(trust: &Trust, certificate: &Digest, approved: &[u8]) -> Option<u32> {
    let approved = ApprovedRevocation::parse(approved)
        .ok()
        .filter(|approved| approved.revocation().certificate == *certificate)?;
    (0..=trust.view().epoch())
        .rfind(|epoch| trust.view_of(*epoch).is_some_and(|view| approved.agreed(view).is_ok()))
}

/// Whether `list`, into which these listings were merged, has every acknowledged revocation of earlier epochs. That
/// takes complete listings from a quorum of old members that know that their epoch has ended, or from more than `f`
/// current members whose listed revocations are all in `list`.
pub fn is_complete(
    (previous_view, current_view): (&View, &View),
    listings: &BTreeMap<Source, Listing>,
    list: &RevocationList,
) -> bool {
    let complete_listings =
        |epoch| listings.iter().filter(move |(source, listing)| source.epoch == epoch && listing.is_complete);
    let is_merged =
        |listing: &Listing| listing.dates.keys().all(|certificate| list.contains_key(certificate));
    complete_listings(previous_view.epoch()).filter(|(_, listing)| listing.has_ended).count()
        >= previous_view.quorum().q()
        || complete_listings(current_view.epoch()).filter(|(_, listing)| is_merged(listing)).count()
            > current_view.quorum().f()
}

/// Several members' lists, of which `f` in each epoch may be false.
pub struct RevocationReports {
    trust: Arc<Trust>,
    /// The caller's own server, whose revocations are not verified again.
    own_source: Option<Source>,
    listings: Mutex<BTreeMap<Source, Listing>>,
    /// The signed revocations, each with the newest epoch in which it is authorized.
    verified_revocations: Mutex<BTreeMap<Digest, (u32, Bytes)>>,
    authorities: CaKeys,
    /// The members that have shown a CA's revocation of a certificate. Another one may have the operators'.
    ca_revocation_sources: Mutex<BTreeMap<Digest, BTreeSet<Source>>>,
}

impl RevocationReports {
    /// The `stored_revocations`, from this server's own disk, count as verified, and are not fetched again.
    pub fn new(trust: Arc<Trust>, own_source: Option<Source>, stored_revocations: &RevocationList) -> Self {
        let verified = stored_revocations
            .iter()
            .map(|(certificate, revocation)| (*certificate, (OWN_DISK_EPOCH, revocation.approved.clone())));
        let (verified, listings) = (Mutex::new(verified.collect()), Default::default());
        Self {
            authorities: CaKeys::of(&trust),
            trust,
            own_source,
            listings,
            verified_revocations: verified,
            ca_revocation_sources: Mutex::default(),
        }
    }

    pub fn is_own(&self, source: Source) -> bool {
        self.own_source == Some(source)
    }

    /// Verifies and records a batch of signed revocations from `source`, each paired with its certificate's digest.
    /// Returns `false`, and records none, if no epoch's operators or CAs have authorized one of them.
    #[must_use]
    pub fn accept(&self, source: Source, mut batch: Vec<(Digest, Vec<u8>)>) -> bool {
        let is_own = self.is_own(source);
        let revoked_by_ca = batch.iter().filter(|(_, revocation)| !self.authorities.covers_key(revocation));
        let revoked_by_ca: Vec<Digest> = revoked_by_ca.map(|(certificate, _)| *certificate).collect();
        // Skip another member's revocations that are verified already.
        batch.retain(|(certificate, revocation)| {
            is_own
                || self
                    .verified_revocations
                    .lock()
                    .get(certificate)
                    .is_none_or(|(_, stored_revocation)| stored_revocation != revocation)
        });
        let authorize = |(certificate, revocation): (Digest, Vec<u8>)| {
            let epoch =
                if is_own { OWN_DISK_EPOCH } else { authorized_in(&self.trust, &certificate, &revocation)? };
            Some((certificate, epoch, Bytes::from(revocation)))
        };
        let Some(authorized_batch) = batch.into_iter().map(authorize).collect::<Option<Vec<_>>>() else {
            return false;
        };
        for certificate in revoked_by_ca {
            self.ca_revocation_sources.lock().entry(certificate).or_default().insert(source);
        }
        let mut verified = self.verified_revocations.lock();
        for (certificate, epoch, revocation) in authorized_batch {
            let (newest_epoch, stored_revocation) =
                verified.entry(certificate).or_insert_with(|| (epoch, revocation.clone()));
            // Prefer the operators' revocation, which also covers the certificate's key, and then a newer epoch's.
            if (self.authorities.covers_key(stored_revocation), *newest_epoch)
                < (self.authorities.covers_key(&revocation), epoch)
            {
                *stored_revocation = revocation;
            }
            *newest_epoch = epoch.max(*newest_epoch);
        }
        true
    }

    /// Whether to fetch the revocation of `certificate` from `source`: none is stored, or `source` may have a stronger
    /// one. That is so if the stored one was authorized only before the source's epoch, or only by a CA, whose
    /// revocation does not cover the key.
    pub fn should_fetch(&self, source: Source, certificate: &Digest) -> bool {
        let min_epoch = if self.own_source == Some(source) { OWN_DISK_EPOCH } else { source.epoch };
        let Some((authorizing_epoch, stored_revocation)) =
            self.verified_revocations.lock().get(certificate).cloned()
        else {
            return true;
        };
        let is_source_unasked = self
            .ca_revocation_sources
            .lock()
            .get(certificate)
            .is_some_and(|sources| !sources.contains(&source));
        authorizing_epoch < min_epoch || is_source_unasked && !self.authorities.covers_key(&stored_revocation)
    }

    /// Records a member's listing, and returns whether it has changed. Only [accepted](Self::accept) revocations in it
    /// count.
    pub fn put(&self, source: Source, listing: Listing) -> bool {
        let key = |listing: &Listing| (listing.fingerprint.clone(), listing.is_complete, listing.has_ended);
        let new_key = key(&listing);
        self.listings.lock().insert(source, listing).is_none_or(|previous| key(&previous) != new_key)
    }

    pub fn listing(&self, source: Source) -> Option<Listing> {
        self.listings.lock().get(&source).cloned()
    }

    /// Adds to `list` the revocations that are authorized in `oldest_epoch` or later, and those that more than `f`
    /// members of one epoch report. Returns the members' listings that were merged.
    ///
    /// Dates are not signed. So a new entry gets the latest date reported, and it takes more than `f` members to make
    /// that earlier.
    pub fn merge_into(&self, list: &mut RevocationList, oldest_epoch: u32) -> BTreeMap<Source, Listing> {
        let listings = self.listings.lock().clone();
        let verified = self.verified_revocations.lock().clone();
        for (certificate, (authorizing_epoch, revocation)) in verified {
            let reports = listings
                .iter()
                .filter_map(|(source, listing)| Some((source.epoch, *listing.dates.get(&certificate)?)));
            let mut reports: Vec<_> = reports.collect();
            reports.sort_unstable();
            let confirmed_dates =
                reports.chunk_by(|one, other| one.0 == other.0).filter_map(|epoch_reports| {
                    let max_faults = self.trust.view_of(epoch_reports.first()?.0)?.quorum().f();
                    Some(epoch_reports.get(max_faults)?.1)
                });
            let (confirmed_date, latest_date) =
                (confirmed_dates.min(), reports.iter().map(|(_, revoked_at)| *revoked_at).max());
            if let Some(revoked_at) =
                confirmed_date.or(latest_date.filter(|_| authorizing_epoch >= oldest_epoch))
            {
                let entry = list
                    .entry(certificate)
                    .or_insert_with(|| DatedRevocation { revoked_at, approved: revocation.clone() });
                if entry.approved != revocation && self.authorities.covers_key(&revocation) {
                    entry.approved = revocation;
                }
                entry.revoked_at = confirmed_date
                    .map_or(entry.revoked_at, |confirmed_date| confirmed_date.min(entry.revoked_at));
            }
        }
        listings
    }

    /// Merges the listings, and returns the inherited revocations to store and put into force. `None` while their list
    /// is incomplete, or if it is in force already. If the previous epoch's members are gone,
    /// `time_without_old_members` is how long this member has waited.
    pub fn inherited_list(
        &self,
        signed_config: &ClusterSignedConfig,
        in_force: &RevocationsInForce,
        time_without_old_members: Option<Duration>,
        now: Timestamp,
    ) -> Option<RevocationList> {
        let view = self.trust.view();
        let previous_view = self.trust.view_of(view.epoch().checked_sub(1)?)?;
        // The oldest epoch whose signers may still add a revocation. The previous one's may for `OVERLAP_PERIOD`.
        let oldest_epoch = match (signed_config.is_after_loss(), in_force.is_overlap_over(signed_config, now))
        {
            (true, _) => 0,
            (false, false) => previous_view.epoch(),
            (false, true) => view.epoch(),
        };
        let mut list = RevocationList::clone(&in_force.list());
        let member_reports = self.merge_into(&mut list, oldest_epoch);
        if in_force.is_complete() {
            return (list != *in_force.list()).then_some(list);
        }
        // Without the old members, the new ones pool their lists. A server that does not run this epoch yet sends no
        // fingerprint.
        let current_reports = member_reports
            .iter()
            .filter(|(source, report)| source.epoch == view.epoch() && !report.fingerprint.is_empty());
        let required_reports =
            |waited| if waited < ALL_MEMBERS_TIMEOUT { view.quorum().n() } else { view.quorum().q() };
        let has_enough_reports = time_without_old_members
            .is_some_and(|waited| current_reports.count() >= required_reports(waited));
        (has_enough_reports || is_complete((previous_view, view), &member_reports, &list)).then_some(list)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revocations_in_force_look_up_certificates_but_no_outcomes() {
        let (revocations, certificate) = (RevocationsInForce::default(), Digest::of(b"revoked"));
        revocations.record(certificate, &[], 0);
        assert_eq!(revocations.is_revoked(&certificate), Ok(true));
        assert_eq!(revocations.is_revoked(&Digest::of(b"other")), Ok(false));
        assert_eq!(revocations.standing(&ExchangeId::new([1; 32])), Ok(None));
    }
}
