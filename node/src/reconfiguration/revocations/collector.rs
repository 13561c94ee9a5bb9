//! Fetches several members' lists of revocations, for the witness to merge.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use fairpost_api::v1::handover_client::HandoverClient;
use fairpost_api::v1::{GetRevocationsRequest, ListRevokedRequest, RevokedCertificate};
use fairpost_proto::ids::{Digest, Timestamp};
use fairpost_proto::trust::Trust;
use fairpost_witness::epoch::revocations::{
    Listing, RevocationDates, RevocationList, RevocationReports, Source,
};
use tonic::Status;

use crate::host::background_work;
use crate::members::MemberChannel;
use crate::members::grpc_clients::with_timeout;

/// The most certificates in one request for their revocations.
pub(crate) const MAX_BATCH_SIZE: usize = 1024;
/// The largest list of revoked certificates.
pub const LIST_BYTES: usize = 48 << 20;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Parses the revocation time of each certificate. Skips malformed entries, which their sender could have withheld
/// anyway.
pub(crate) fn parse_dates(revoked: &[RevokedCertificate]) -> RevocationDates {
    let parse = |entry: &RevokedCertificate| {
        Digest::from_slice(&entry.certificate).zip(Timestamp::from_millis(entry.recorded_millis))
    };
    revoked.iter().filter_map(parse).collect()
}

pub struct Collector {
    reports: Arc<RevocationReports>,
    /// Held while a batch is verified, because most members send the same one.
    verify_lock: tokio::sync::Mutex<()>,
}

impl Deref for Collector {
    type Target = RevocationReports;

    fn deref(&self) -> &Self::Target {
        &self.reports
    }
}

impl Collector {
    pub fn new(trust: Arc<Trust>, own_source: Option<Source>, stored_list: &RevocationList) -> Self {
        Self {
            reports: Arc::new(RevocationReports::new(trust, own_source, stored_list)),
            verify_lock: Default::default(),
        }
    }

    /// Fetches a member's list of revoked certificates, unless its fingerprint is the `known` one, and then the signed
    /// revocations that this server needs. Returns whether the member's listing has changed.
    ///
    /// # Errors
    ///
    /// If the member does not answer, or lists a certificate for which it sends no valid revocation.
    pub async fn fetch(
        &self,
        source: Source,
        channel: MemberChannel,
        only_inherited: bool,
    ) -> Result<bool, Status> {
        let mut client = HandoverClient::new(channel).max_decoding_message_size(LIST_BYTES);
        let epoch = source.epoch;
        let previous_listing = self.listing(source).unwrap_or_default();
        let request =
            ListRevokedRequest { epoch, only_inherited, known: previous_listing.fingerprint.clone() };
        let response = with_timeout(REQUEST_TIMEOUT, client.list_revoked(request)).await?.into_inner();
        let mut revocation_dates = previous_listing.dates;
        if response.fingerprint != previous_listing.fingerprint {
            revocation_dates = Arc::new(parse_dates(&response.revoked));
            let mut listed_certificates = revocation_dates.keys();
            let mut to_fetch = Vec::new();
            loop {
                let capacity = MAX_BATCH_SIZE - to_fetch.len();
                to_fetch.extend(
                    listed_certificates
                        .by_ref()
                        .filter(|digest| self.should_fetch(source, digest))
                        .take(capacity)
                        .copied(),
                );
                if to_fetch.is_empty() {
                    break;
                }
                let certificates =
                    to_fetch.iter().map(|digest: &Digest| digest.as_bytes().to_vec()).collect();
                let call = with_timeout(
                    REQUEST_TIMEOUT,
                    client.get_revocations(GetRevocationsRequest { epoch, certificates }),
                );
                let revocations = call.await?.into_inner().revocations;
                if revocations.is_empty() || revocations.len() > to_fetch.len() {
                    return Err(missing_revocation_error());
                }
                let batch = to_fetch.drain(..revocations.len()).zip(revocations).collect();
                self.verify(source, batch).await?;
            }
        }
        let (fingerprint, is_complete, has_ended) =
            (response.fingerprint, response.is_complete, response.has_ended);
        Ok(self.put(source, Listing { dates: revocation_dates, fingerprint, is_complete, has_ended }))
    }

    /// Verifies and records a batch of signed revocations from `source`, each paired with its certificate's digest.
    ///
    /// # Errors
    ///
    /// If no epoch's operators or CAs have authorized one of them.
    pub(crate) async fn verify(&self, source: Source, batch: Vec<(Digest, Vec<u8>)>) -> Result<(), Status> {
        let _guard = if self.is_own(source) { None } else { Some(self.verify_lock.lock().await) };
        let reports = Arc::clone(&self.reports);
        background_work::spawn_for(0, move || reports.accept(source, batch))
            .await?
            .then_some(())
            .ok_or_else(missing_revocation_error)
    }
}

fn missing_revocation_error() -> Status {
    Status::data_loss("it lists a certificate as revoked, but shows no valid revocation")
}
