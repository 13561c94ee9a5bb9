//! The gRPC service for auditors: individual exchanges, and the whole evidence log.
//!
//! # Guarantees
//!
//! - Only operators and [auditors](Authenticator::auditor) may call it, not members: the parties' addresses are
//!   personal data.
//! - Every export of the log and every look-up of addresses is logged by this server.
//! - The cost of a call is bounded: a response scans a limited number of leaves, a stream reads only as fast as its
//!   client, and each operator has a concurrency limit ([`ConcurrencyLimit`]). All reads run on background threads.

pub(super) mod export;
mod mail_details;
mod mail_list;
pub(super) mod past_epochs;

use std::sync::Arc;
use std::time::Duration;

use fairpost_api::tls::{ConcurrencyLimit, ConcurrencyPermit};
use fairpost_api::v1::audit_server::Audit;
use fairpost_api::v1::{
    ExchangeDetails, ExportEvidenceRequest, ExportEvidenceResponse, GetExchangeRequest, ListExchangesRequest,
    ListExchangesResponse,
};
use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::{KeyId, Verdict};
use futures::stream::BoxStream;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tonic::{Request, Response, Status};
use tracing::{info, warn};

use super::epoch_routing::{EpochRoutingTable, named_epoch};
use crate::history_replication;
use crate::host::fair_semaphore::spawn_blocking_with;
use crate::members::auth::{Authenticator, Reads};
use crate::members::error::{self, GrpcResult};
use crate::members::wire_format;
use crate::signing::{self, signature_replication};
use crate::store::Ledger;

/// The metadata of a listing's first page: how many verdicts are outside the log, and so on no page.
pub const UNLISTED_VERDICTS_KEY: &str = "fairpost-unlisted-verdicts";
/// The limit on concurrent calls for one operator.
const MAX_CALLS_PER_OPERATOR: usize = 8;
/// The limit on concurrent calls in total.
const MAX_CONCURRENT_CALLS: usize = 16;
/// The limit on concurrent exports for one operator.
const MAX_EXPORTS_PER_OPERATOR: usize = 2;
/// The limit on concurrent exports in total.
const MAX_CONCURRENT_EXPORTS: usize = 4;
/// For how long tokens are checked before an export.
const TOKEN_CHECK_TIMEOUT: Duration = Duration::from_secs(10);
/// The retry delay when the concurrency limit is reached.
const RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(crate) struct AuditDataSources {
    pub name: String,
    pub view: Arc<View>,
    pub ledger: Ledger,
    pub witness: signing::SigningHandle,
    /// Replicates tokens between members.
    pub copies: signature_replication::ReplicationHandle,
}

pub(crate) struct AuditService {
    authenticator: Authenticator,
    engines: EpochRoutingTable,
    history: history_replication::HistoryReplicator,
    call_slots: Arc<ConcurrencyLimit<KeyId>>,
    export_slots: Arc<ConcurrencyLimit<KeyId>>,
    shutdown: watch::Receiver<bool>,
}

impl AuditService {
    pub(crate) fn new(
        authenticator: Authenticator,
        engines: EpochRoutingTable,
        history: history_replication::HistoryReplicator,
        shutdown: watch::Receiver<bool>,
    ) -> Self {
        let (call_slots, export_slots) = (
            ConcurrencyLimit::new(MAX_CALLS_PER_OPERATOR, MAX_CONCURRENT_CALLS),
            ConcurrencyLimit::new(MAX_EXPORTS_PER_OPERATOR, MAX_CONCURRENT_EXPORTS),
        );
        Self { authenticator, engines, history, call_slots, export_slots, shutdown }
    }

    /// Authorizes an auditor or operator, and takes one of `slots` for it.
    fn admit_caller<T>(
        &self,
        request: &Request<T>,
        access: Reads,
        slots: &Arc<ConcurrencyLimit<KeyId>>,
    ) -> Result<(KeyId, ConcurrencyPermit<KeyId>), Status> {
        let operator = self
            .authenticator
            .auditor(request, access)?
            .map_or_else(|| self.authenticator.require_operator(request), Ok)?;
        let overloaded = || error::overloaded("too many concurrent audit requests", RETRY_DELAY);
        Ok((operator, slots.take(operator).ok_or_else(overloaded)?))
    }
}

#[fairpost_macros::grpc_service]
impl Audit for AuditService {
    async fn get_exchange(&self, request: Request<GetExchangeRequest>) -> GrpcResult<ExchangeDetails> {
        let access = if request.get_ref().addresses { Reads::PersonalData } else { Reads::Status };
        let (operator, permit) = self.admit_caller(&request, access, &self.call_slots)?;
        let GetExchangeRequest { exchange, addresses } = request.into_inner();
        let exchange = wire_format::parse_exchange_id(&exchange)?;
        if addresses {
            info!(%operator, %exchange, "an operator viewed the sender and recipient addresses of a certified mail");
        }
        let (engines, history) = (self.engines.clone(), self.history.clone());
        let read_task =
            spawn_blocking_with(permit, move || find_exchange(&engines, &history, &exchange, addresses));
        read_task.await.map_err(error::internal)?.map(Response::new)
    }

    async fn list_exchanges(
        &self,
        request: Request<ListExchangesRequest>,
    ) -> GrpcResult<ListExchangesResponse> {
        let (_, permit) = self.admit_caller(&request, Reads::Status, &self.call_slots)?;
        let source = self.engines.for_request(&request)?.audit.clone();
        let query = mail_list::ListQuery::parse(&request.into_inner())?;
        let read_task = spawn_blocking_with(permit, move || {
            let page = mail_list::read_page(&source.ledger, &query, |entry| {
                source.witness.tally(entry).map_err(error::internal)
            });
            let mut response = Response::new(page?);
            if query.is_first_page() {
                let count =
                    mail_list::count_unlisted(&source.ledger, &source.witness).map_err(error::internal)?;
                response.metadata_mut().insert(UNLISTED_VERDICTS_KEY, count.into());
            }
            Ok::<_, tonic::Status>(response)
        });
        read_task.await.map_err(error::internal)?
    }

    type ExportEvidenceStream = BoxStream<'static, Result<ExportEvidenceResponse, Status>>;

    async fn export_evidence(
        &self,
        request: Request<ExportEvidenceRequest>,
    ) -> GrpcResult<Self::ExportEvidenceStream> {
        let (operator, permit) = self.admit_caller(&request, Reads::PersonalData, &self.export_slots)?;
        let epoch = named_epoch(request.metadata().as_ref())?;
        let export_request = *request.get_ref();
        info!(
            %operator,
            epoch,
            from = export_request.from_index,
            after = export_request.after_sequence,
            "an operator is exporting the evidence log"
        );
        let is_past = |epoch: &u32| {
            past_epochs::PastEpochLogExport::is_available(&self.history, *epoch)
                || self.engines.get(*epoch).is_none()
        };
        if let Some(epoch) = epoch.filter(is_past) {
            let history = self.history.clone();
            let export =
                spawn_blocking(move || past_epochs::PastEpochLogExport::new(history, epoch, &export_request))
                    .await;
            let chunks = export::stream(export.map_err(error::internal)??, permit, self.shutdown.clone());
            return Ok(Response::new(match self.engines.newest() {
                Some(engine) => export::throttle_stream(chunks, engine.contact.ledger.background_throttle()),
                None => chunks,
            }));
        }
        let engine = self.engines.for_request(&request)?;
        let (source, shutdown) = (engine.audit.clone(), engine.member.halted.clone());
        // Under load, thousands of tokens from other members await verification, and a backup should include them.
        // Those that are not stored in time are in the next export.
        if let Ok(Err(problem)) = timeout(TOKEN_CHECK_TIMEOUT, source.copies.check_all()).await {
            warn!(%problem, "failed to store the threshold signatures received from other members: this export may \
                lack some of them");
        }
        let open_task = spawn_blocking(move || export::EvidenceLogExport::new(source, &export_request));
        let export = open_task.await.map_err(error::internal)??;
        Ok(Response::new(export::throttle_stream(
            export::stream(export, permit, shutdown),
            engine.contact.ledger.background_throttle(),
        )))
    }
}

/// The details of an exchange, from the epoch in which it has reached the latest stage.
fn find_exchange(
    engines: &EpochRoutingTable,
    history: &history_replication::HistoryReplicator,
    exchange: &fairpost_proto::ids::ExchangeId,
    with_addresses: bool,
) -> Result<ExchangeDetails, Status> {
    let running_engines = engines.all();
    let mut candidates = Vec::new();
    candidates.extend(past_epochs::details(history, exchange, with_addresses)?);
    // An engine also knows of rounds without a verdict, so it wins a tie.
    for engine in running_engines.iter().rev() {
        candidates.push(mail_details::details(&engine.audit, exchange, with_addresses)?);
    }
    let mut details = candidates.into_iter().max_by_key(|details| details.stage).unwrap_or_default();
    details.missing_epochs = history.missing_epochs(history.trust().view().epoch());
    details.missing_epochs.retain(|epoch| running_engines.iter().all(|engine| engine.epoch() != *epoch));
    Ok(details)
}

/// The error for a ledger that was replaced while a response was being built.
fn ledger_replaced_error() -> Status {
    error::unavailable(
        "a snapshot replaced this server's ledger (state machine) during the request: repeat the request",
    )
}

const fn verdict_code(verdict: Verdict) -> u32 {
    verdict.code() as u32
}
