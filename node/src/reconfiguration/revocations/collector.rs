//! Fetches several members' lists of revocations, and merges them, although `f` of each epoch's members may lie.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fairpost_api::v1::handover_client::HandoverClient;
use fairpost_api::v1::{GetRevocationsRequest, ListRevokedRequest, RevokedCertificate};
use fairpost_proto::ids::{Digest, Timestamp};
use fairpost_proto::revocation::ApprovedRevocation;
use fairpost_proto::trust::Trust;
use parking_lot::Mutex;
use tonic::Status;
use tonic::transport::Channel;

use super::Dates;
use crate::host::background_work;
use crate::ledger::{DatedRevocation, RevocationList};
use crate::members::grpc_clients::within;

/// The most certificates in one request for their revocations.
pub(crate) const BATCH: usize = 1024;
/// The largest list of revoked certificates.
pub const LIST_BYTES: usize = 48 << 20;
const ANSWER: Duration = Duration::from_secs(30);
/// In place of an epoch: the revocation is from this server's own disk.
const OWN: u32 = u32::MAX;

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

/// Leaves out what is malformed, which its sender could have withheld as well.
pub fn parse_dates(revoked: &[RevokedCertificate]) -> Dates {
    let parse = |it: &RevokedCertificate| {
        Digest::from_slice(&it.certificate).zip(Timestamp::from_millis(it.recorded_millis))
    };
    revoked.iter().filter_map(parse).collect()
}

pub struct Collector {
    trust: Arc<Trust>,
    /// The caller's own server, whose revocations are not verified again.
    own: Option<Source>,
    listings: Mutex<BTreeMap<Source, Listing>>,
    /// The signed revocations, each with the newest epoch in which it is authorized.
    verified: Mutex<BTreeMap<Digest, (u32, Bytes)>>,
    /// Held while a batch is verified, because most members send the same one.
    verifying: tokio::sync::Mutex<()>,
}

impl Collector {
    /// What is `held` is not fetched again.
    pub fn new(trust: Arc<Trust>, own: Option<Source>, held: &RevocationList) -> Self {
        let verified = held.iter().map(|(certificate, it)| (*certificate, (OWN, it.approved.clone())));
        let (verified, (listings, verifying)) = (Mutex::new(verified.collect()), Default::default());
        Self { trust, own, listings, verified, verifying }
    }

    /// Asks a member for its list, and for the revocations on it that are new here. Returns whether its answer has
    /// changed.
    ///
    /// # Errors
    ///
    /// If the member does not answer, or lists a certificate for which it shows no valid revocation.
    pub async fn fetch(
        &self,
        source: Source,
        channel: Channel,
        only_inherited: bool,
    ) -> Result<bool, Status> {
        let mut client = HandoverClient::new(channel).max_decoding_message_size(LIST_BYTES);
        let (epoch, before) = (source.epoch, self.listing(source).unwrap_or_default());
        let request = ListRevokedRequest { epoch, only_inherited, known: before.fingerprint.clone() };
        let said = within(ANSWER, client.list_revoked(request)).await?.into_inner();
        let mut dates = before.dates;
        if said.fingerprint != before.fingerprint {
            dates = Arc::new(parse_dates(&said.revoked));
            let (mut listed, mut wanted) = (dates.keys(), Vec::new());
            loop {
                let room = BATCH - wanted.len();
                wanted.extend(listed.by_ref().filter(|it| self.wants(source, it)).take(room).copied());
                if wanted.is_empty() {
                    break;
                }
                let certificates = wanted.iter().map(|it: &Digest| it.as_bytes().to_vec()).collect();
                let given =
                    within(ANSWER, client.get_revocations(GetRevocationsRequest { epoch, certificates }));
                let given = given.await?.into_inner().revocations;
                if given.is_empty() || given.len() > wanted.len() {
                    return Err(unproved());
                }
                let batch = wanted.drain(..given.len()).zip(given).collect();
                self.verify(source, batch).await?;
            }
        }
        let (fingerprint, is_complete, has_ended) = (said.fingerprint, said.is_complete, said.has_ended);
        Ok(self.put(source, Listing { dates, fingerprint, is_complete, has_ended }))
    }

    /// Another member may have shown the approvals of former operators, where this one has those of current ones.
    fn wants(&self, source: Source, certificate: &Digest) -> bool {
        let enough = if self.own == Some(source) { OWN } else { source.epoch };
        self.verified.lock().get(certificate).is_none_or(|(epoch, _)| *epoch < enough)
    }

    /// Verifies and keeps the signed revocations of these certificates.
    ///
    /// # Errors
    ///
    /// If one of them was never authorized.
    pub async fn verify(&self, source: Source, mut batch: Vec<(Digest, Vec<u8>)>) -> Result<(), Status> {
        let is_own = self.own == Some(source);
        let _verifying = if is_own { None } else { Some(self.verifying.lock().await) };
        batch.retain(|(certificate, approved)| {
            is_own || self.verified.lock().get(certificate).is_none_or(|(_, known)| known != approved)
        });
        let trust = Arc::clone(&self.trust);
        let checked = background_work::spawn_for(0, move || {
            let check = |(certificate, approved): (Digest, Vec<u8>)| {
                let epoch = if is_own { OWN } else { authorized_in(&trust, &certificate, &approved)? };
                Some((certificate, epoch, Bytes::from(approved)))
            };
            batch.into_iter().map(check).collect::<Option<Vec<_>>>()
        });
        let checked = checked.await?.ok_or_else(unproved)?;
        let mut verified = self.verified.lock();
        for (certificate, epoch, approved) in checked {
            if verified.get(&certificate).is_none_or(|(known, _)| *known < epoch) {
                verified.insert(certificate, (epoch, approved));
            }
        }
        Ok(())
    }

    /// Records a member's answer, whose revocations were [verified](Self::verify). Returns whether it has changed.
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
                let entry = list.entry(certificate).or_insert(DatedRevocation { since, approved });
                entry.since = confirmed.map_or(entry.since, |confirmed| confirmed.min(entry.since));
            }
        }
        listings
    }
}

fn unproved() -> Status {
    Status::data_loss("it lists a certificate as revoked, but shows no valid revocation")
}
