//! Fetches several members' lists of revocations, for the witness to merge.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use fairpost_api::v1::handover_client::HandoverClient;
use fairpost_api::v1::{GetRevocationsRequest, ListRevokedRequest, RevokedCertificate};
use fairpost_proto::ids::{Digest, Timestamp};
use fairpost_proto::trust::Trust;
use fairpost_witness::epoch::revocations::RevocationReports;
pub use fairpost_witness::epoch::revocations::{Listing, Source, authorized_in};
use tonic::Status;
use tonic::transport::Channel;

use super::Dates;
use crate::host::background_work;
use crate::ledger::RevocationList;
use crate::members::grpc_clients::within;

/// The most certificates in one request for their revocations.
pub(crate) const BATCH: usize = 1024;
/// The largest list of revoked certificates.
pub const LIST_BYTES: usize = 48 << 20;
const ANSWER: Duration = Duration::from_secs(30);

/// Leaves out what is malformed, which its sender could have withheld as well.
pub fn parse_dates(revoked: &[RevokedCertificate]) -> Dates {
    let parse = |it: &RevokedCertificate| {
        Digest::from_slice(&it.certificate).zip(Timestamp::from_millis(it.recorded_millis))
    };
    revoked.iter().filter_map(parse).collect()
}

pub struct Collector {
    reports: Arc<RevocationReports>,
    /// Held while a batch is verified, because most members send the same one.
    verifying: tokio::sync::Mutex<()>,
}

impl Deref for Collector {
    type Target = RevocationReports;

    fn deref(&self) -> &Self::Target {
        &self.reports
    }
}

impl Collector {
    pub fn new(trust: Arc<Trust>, own: Option<Source>, held: &RevocationList) -> Self {
        Self { reports: Arc::new(RevocationReports::new(trust, own, held)), verifying: Default::default() }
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

    /// Verifies and keeps the signed revocations of these certificates.
    ///
    /// # Errors
    ///
    /// If one of them was never authorized.
    pub async fn verify(&self, source: Source, batch: Vec<(Digest, Vec<u8>)>) -> Result<(), Status> {
        let _verifying = if self.is_own(source) { None } else { Some(self.verifying.lock().await) };
        let reports = Arc::clone(&self.reports);
        background_work::spawn_for(0, move || reports.accept(source, batch))
            .await?
            .then_some(())
            .ok_or_else(unproved)
    }
}

fn unproved() -> Status {
    Status::data_loss("it lists a certificate as revoked, but shows no valid revocation")
}
