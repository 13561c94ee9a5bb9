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
use crate::ledger::{MailOutcomeLookup, RecordedMailOutcome, chains};
use crate::signing::engine::{SigningEngine, Storage};

/// In place of an epoch: the revocation is from this server's own disk.
const OWN: u32 = u32::MAX;
/// Late revocations are taken from the old members, and on the old operators' authority, for this long into the epoch.
const OVERLAP: Span = Span::from_seconds(60);
/// Without old members, all new ones are awaited for this long, because any of them may have the restored backup.
const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatedRevocation {
    /// When the cluster first recorded it; [`Timestamp::EPOCH`] if that is not known.
    pub since: Timestamp,
    /// The encoded [`fairpost_proto::revocation::ApprovedRevocation`].
    pub approved: Bytes,
}

/// Revocations by the SHA-256 of their certificates.
pub type RevocationList = BTreeMap<Digest, DatedRevocation>;

/// Revoked certificates, and since when.
pub type Dates = BTreeMap<Digest, Timestamp>;

/// All that a member knows to be revoked. Unlike its ledger, this never shrinks. Initially it is empty and complete, as
/// in a cluster's first epoch.
#[derive(Debug, Default)]
pub struct RevocationsInForce {
    /// From earlier epochs.
    list: RwLock<Arc<RevocationList>>,
    /// From this epoch, and synced outside the ledger.
    kept: RwLock<BTreeMap<Digest, Bytes>>,
    all: RwLock<RevokedCertificates>,
    is_awaited: AtomicBool,
}

impl RevocationsInForce {
    /// Must precede the first request. Until then, a CA's approval counts like the operators'.
    pub fn set_authorities(&self, trust: &Trust) {
        self.all.write().authorities = CaKeys::of(trust);
    }

    /// See [`CaKeys::covers_key`].
    pub fn covers_key(&self, approved: &[u8]) -> bool {
        self.all.read().authorities.covers_key(approved)
    }

    pub fn set(&self, list: RevocationList, is_complete: bool) {
        for (certificate, inherited) in &list {
            self.record(*certificate, &inherited.approved, 0);
        }
        *self.list.write() = Arc::new(list);
        self.is_awaited.store(!is_complete, Ordering::SeqCst);
    }

    pub fn list(&self) -> Arc<RevocationList> {
        Arc::clone(&self.list.read())
    }

    /// Puts a revocation into force for the ledger's entries after `sequence`, which is 0 if its place is unknown.
    pub fn record(&self, certificate: Digest, approved: &[u8], sequence: u64) {
        self.all.write().add(certificate, approved, sequence);
    }

    /// The ledger's entries are being replaced, so none of them counts as earlier than a revocation any more.
    pub fn forget_positions(&self) {
        self.all.write().forget_positions();
    }

    /// Reports that a [recorded](Self::record) revocation is synced where no truncation, snapshot or crash removes it.
    pub fn keep(&self, certificate: Digest, approved: Bytes) {
        self.kept.write().insert(certificate, approved);
    }

    /// The name under which a certificate is revoked, given the SHA-256 of its DER or of its `tbsCertificate`, or one
    /// of its [key digests](fairpost_proto::cert_chain::key_digests).
    pub fn name(&self, digest: &Digest) -> Option<Digest> {
        self.all.read().name(digest)
    }

    pub fn kept(&self) -> Vec<Digest> {
        self.kept.read().keys().copied().collect()
    }

    /// The revocation, if this member cannot lose it, and so may confirm it.
    pub fn durable(&self, certificate: &Digest) -> Option<Bytes> {
        let kept = self.kept.read().get(certificate).cloned();
        kept.or_else(|| Some(self.list().get(certificate)?.approved.clone()))
    }

    pub fn is_complete(&self) -> bool {
        !self.is_awaited.load(Ordering::SeqCst)
    }

    /// Whether the previous epoch's members and operators can no longer add to the list.
    pub fn is_overlap_over(&self, begun: &ClusterSignedConfig, now: Timestamp) -> bool {
        self.is_complete() && now > begun.from.plus(OVERLAP)
    }

    /// The revoked certificate on which this verdict would rely, if any.
    pub fn forbid(&self, verdict: Verdict, nro: &[u8], evidence: Option<&[u8]>) -> Option<Digest> {
        self.forbid_at(u64::MAX, verdict, nro, evidence)
    }

    /// Like `forbid`, without the revocations that this member has learned of since it applied the entry `sequence`.
    pub(crate) fn forbid_at(
        &self,
        sequence: u64,
        verdict: Verdict,
        nro: &[u8],
        evidence: Option<&[u8]>,
    ) -> Option<Digest> {
        let nro =
            (verdict != Verdict::Expired && self.has_revocations()).then(|| Signed::parse(nro).ok())??;
        let (chains, all) = (chains(verdict, &nro, evidence), self.all.read());
        chains.iter().flat_map(Chain::certificates).find_map(|der| all.find(der, sequence))
    }
}

impl MailOutcomeLookup for RevocationsInForce {
    type Error = Infallible;

    fn standing(&self, _: &ExchangeId) -> Result<Option<RecordedMailOutcome>, Infallible> {
        Ok(None)
    }

    fn has_revocations(&self) -> bool {
        !self.all.read().is_empty()
    }

    fn is_revoked(&self, certificate: &Digest) -> Result<bool, Infallible> {
        Ok(self.name(certificate).is_some())
    }
}

impl<F: Storage> SigningEngine<F> {
    /// Whether this member may call its list complete: the inherited one, or that with its ledger's revocations.
    pub fn has_all_revocations(&self, only_inherited: bool) -> bool {
        let facts = &self.past.facts;
        let is_whole = !self.has_forgotten() && facts.last_chosen().is_ok_and(|voted| voted <= facts.last());
        facts.revocations().is_complete() && (only_inherited || is_whole)
    }
}

/// A member, by its index in an epoch's view.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Source {
    pub epoch: u32,
    pub member: u16,
}

/// One member's answer.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    pub dates: Arc<Dates>,
    pub fingerprint: Vec<u8>,
    pub is_complete: bool,
    pub has_ended: bool,
}

/// The newest epoch whose operators or CAs have authorized this revocation of `certificate`.
pub fn authorized_in(trust: &Trust, certificate: &Digest, approved: &[u8]) -> Option<u32> {
    let approved =
        ApprovedRevocation::parse(approved).ok().filter(|it| it.revocation().certificate == *certificate)?;
    (0..=trust.view().epoch())
        .rfind(|epoch| trust.view_of(*epoch).is_some_and(|view| approved.agreed(view).is_ok()))
}

/// Whether `list`, into which these answers were merged, has every acknowledged revocation of earlier epochs.
pub fn is_complete(
    (before, own): (&View, &View),
    answers: &BTreeMap<Source, Listing>,
    list: &RevocationList,
) -> bool {
    let of = |epoch| answers.iter().filter(move |(source, it)| source.epoch == epoch && it.is_complete);
    let is_merged =
        |listing: &Listing| listing.dates.keys().all(|certificate| list.contains_key(certificate));
    of(before.epoch()).filter(|(_, it)| it.has_ended).count() >= before.quorum().q()
        || of(own.epoch()).filter(|(_, it)| is_merged(it)).count() > own.quorum().f()
}

/// Several members' lists, of which `f` in each epoch may be false.
pub struct RevocationReports {
    trust: Arc<Trust>,
    /// The caller's own server, whose revocations are not verified again.
    own: Option<Source>,
    listings: Mutex<BTreeMap<Source, Listing>>,
    /// The signed revocations, each with the newest epoch in which it is authorized.
    verified: Mutex<BTreeMap<Digest, (u32, Bytes)>>,
    authorities: CaKeys,
    /// The members that have shown a CA's revocation of a certificate. Another one may have the operators'.
    narrow: Mutex<BTreeMap<Digest, BTreeSet<Source>>>,
}

impl RevocationReports {
    /// What is `held` is not fetched again.
    pub fn new(trust: Arc<Trust>, own: Option<Source>, held: &RevocationList) -> Self {
        let verified = held.iter().map(|(certificate, it)| (*certificate, (OWN, it.approved.clone())));
        let (verified, listings) = (Mutex::new(verified.collect()), Default::default());
        Self { authorities: CaKeys::of(&trust), trust, own, listings, verified, narrow: Mutex::default() }
    }

    pub fn is_own(&self, source: Source) -> bool {
        self.own == Some(source)
    }

    /// Verifies and keeps the signed revocations of these certificates. Keeps none if one was never authorized.
    #[must_use]
    pub fn accept(&self, source: Source, mut batch: Vec<(Digest, Vec<u8>)>) -> bool {
        let is_own = self.is_own(source);
        let narrow = batch.iter().filter(|(_, approved)| !self.authorities.covers_key(approved));
        let narrow: Vec<Digest> = narrow.map(|(certificate, _)| *certificate).collect();
        batch.retain(|(certificate, approved)| {
            is_own || self.verified.lock().get(certificate).is_none_or(|(_, known)| known != approved)
        });
        let check = |(certificate, approved): (Digest, Vec<u8>)| {
            let epoch = if is_own { OWN } else { authorized_in(&self.trust, &certificate, &approved)? };
            Some((certificate, epoch, Bytes::from(approved)))
        };
        let Some(checked) = batch.into_iter().map(check).collect::<Option<Vec<_>>>() else { return false };
        for certificate in narrow {
            self.narrow.lock().entry(certificate).or_default().insert(source);
        }
        let mut verified = self.verified.lock();
        for (certificate, epoch, approved) in checked {
            let (newest, known) = verified.entry(certificate).or_insert_with(|| (epoch, approved.clone()));
            if (self.authorities.covers_key(known), *newest) < (self.authorities.covers_key(&approved), epoch)
            {
                *known = approved;
            }
            *newest = epoch.max(*newest);
        }
        true
    }

    /// Another member may have shown the approval of a CA or of former operators, where this one has current operators'.
    pub fn wants(&self, source: Source, certificate: &Digest) -> bool {
        let enough = if self.own == Some(source) { OWN } else { source.epoch };
        let Some((epoch, known)) = self.verified.lock().get(certificate).cloned() else { return true };
        let is_unasked = self.narrow.lock().get(certificate).is_some_and(|shown| !shown.contains(&source));
        epoch < enough || is_unasked && !self.authorities.covers_key(&known)
    }

    /// Records a member's answer, of which only [accepted](Self::accept) revocations count. Returns whether it
    /// has changed.
    pub fn put(&self, source: Source, listing: Listing) -> bool {
        let key = |it: &Listing| (it.fingerprint.clone(), it.is_complete, it.has_ended);
        let new = key(&listing);
        self.listings.lock().insert(source, listing).is_none_or(|before| key(&before) != new)
    }

    pub fn listing(&self, source: Source) -> Option<Listing> {
        self.listings.lock().get(&source).cloned()
    }

    /// Adds to `list` what is authorized in the epoch `oldest` or a later one, and what more than `f` members of one
    /// epoch report. Returns the answers that were merged.
    ///
    /// Dates are not signed. A new entry gets the latest one reported, and more than `f` members move it back.
    pub fn merge_into(&self, list: &mut RevocationList, oldest: u32) -> BTreeMap<Source, Listing> {
        let listings = self.listings.lock().clone();
        let verified = self.verified.lock().clone();
        for (certificate, (authorized, approved)) in verified {
            let reports =
                listings.iter().filter_map(|(source, it)| Some((source.epoch, *it.dates.get(&certificate)?)));
            let mut reports: Vec<_> = reports.collect();
            reports.sort_unstable();
            let confirmed = reports.chunk_by(|one, other| one.0 == other.0).filter_map(|of_epoch| {
                let faults = self.trust.view_of(of_epoch.first()?.0)?.quorum().f();
                Some(of_epoch.get(faults)?.1)
            });
            let (confirmed, latest) = (confirmed.min(), reports.iter().map(|(_, since)| *since).max());
            if let Some(since) = confirmed.or(latest.filter(|_| authorized >= oldest)) {
                let entry = list
                    .entry(certificate)
                    .or_insert_with(|| DatedRevocation { since, approved: approved.clone() });
                if entry.approved != approved && self.authorities.covers_key(&approved) {
                    entry.approved = approved;
                }
                entry.since = confirmed.map_or(entry.since, |confirmed| confirmed.min(entry.since));
            }
        }
        listings
    }

    /// The list to store and put into force, if it is complete and new. `abandoned_for` is how long this member has
    /// waited, if the previous epoch's members are gone.
    pub fn conclude(
        &self,
        begun: &ClusterSignedConfig,
        held: &RevocationsInForce,
        abandoned_for: Option<Duration>,
        now: Timestamp,
    ) -> Option<RevocationList> {
        let view = self.trust.view();
        let before = self.trust.view_of(view.epoch().checked_sub(1)?)?;
        let oldest = match (begun.is_after_loss(), held.is_overlap_over(begun, now)) {
            (true, _) => 0,
            (false, false) => before.epoch(),
            (false, true) => view.epoch(),
        };
        let mut list = RevocationList::clone(&held.list());
        let answers = self.merge_into(&mut list, oldest);
        if held.is_complete() {
            return (list != *held.list()).then_some(list);
        }
        // A server gives no fingerprint before it runs the epoch.
        let pooled =
            answers.iter().filter(|(source, it)| source.epoch == view.epoch() && !it.fingerprint.is_empty());
        let awaited = |waited| if waited < PATIENCE { view.quorum().n() } else { view.quorum().q() };
        let is_pooled = abandoned_for.is_some_and(|waited| pooled.count() >= awaited(waited));
        (is_pooled || is_complete((before, view), &answers, &list)).then_some(list)
    }
}
