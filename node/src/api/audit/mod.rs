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

use super::auth::{Authenticator, Reads};
use super::epoch_routing::{EpochRoutingTable, named_epoch};
use super::error::{self, GrpcResult};
use crate::history_replication;
use crate::host::fair_semaphore::off_thread;
use crate::members::wire_format;
use crate::signing::{self, signature_replication};
use crate::store::Ledger;

/// How many calls of one operator may be under way, and of all together.
const CALLS: (usize, usize) = (8, 16);
/// How many exports.
const EXPORTS: (usize, usize) = (2, 4);
/// For how long tokens are checked before an export.
const CHECKING: Duration = Duration::from_secs(10);
/// The retry delay when the concurrency limit is reached.
const RETRY: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub struct AuditDataSources {
    pub name: String,
    pub view: Arc<View>,
    pub ledger: Ledger,
    pub witness: signing::SigningHandle,
    pub copies: signature_replication::ReplicationHandle,
}

pub struct AuditService {
    gate: Authenticator,
    engines: EpochRoutingTable,
    history: history_replication::HistoryReplicator,
    calls: Arc<ConcurrencyLimit<KeyId>>,
    exports: Arc<ConcurrencyLimit<KeyId>>,
    halted: watch::Receiver<bool>,
}

impl AuditService {
    pub fn new(
        gate: Authenticator,
        engines: EpochRoutingTable,
        history: history_replication::HistoryReplicator,
        halted: watch::Receiver<bool>,
    ) -> Self {
        let (calls, exports) =
            (ConcurrencyLimit::new(CALLS.0, CALLS.1), ConcurrencyLimit::new(EXPORTS.0, EXPORTS.1));
        Self { gate, engines, history, calls, exports, halted }
    }

    fn enter<T>(
        &self,
        request: &Request<T>,
        reads: Reads,
        places: &Arc<ConcurrencyLimit<KeyId>>,
    ) -> Result<(KeyId, ConcurrencyPermit<KeyId>), Status> {
        let operator =
            self.gate.auditor(request, reads)?.map_or_else(|| self.gate.operator_alone(request), Ok)?;
        let full = || error::overloaded("too many concurrent audit requests", RETRY);
        Ok((operator, places.take(operator).ok_or_else(full)?))
    }
}

#[fairpost_macros::grpc_service]
impl Audit for AuditService {
    async fn get_exchange(&self, request: Request<GetExchangeRequest>) -> GrpcResult<ExchangeDetails> {
        let reads = if request.get_ref().addresses { Reads::PersonalData } else { Reads::Status };
        let (operator, place) = self.enter(&request, reads, &self.calls)?;
        let GetExchangeRequest { exchange, addresses } = request.into_inner();
        let exchange = wire_format::exchange(&exchange)?;
        if addresses {
            info!(%operator, %exchange, "an operator viewed the sender and recipient addresses of a certified mail");
        }
        let (engines, history) = (self.engines.clone(), self.history.clone());
        let reading = off_thread(place, move || search(&engines, &history, &exchange, addresses));
        reading.await.map_err(error::internal)?.map(Response::new)
    }

    async fn list_exchanges(
        &self,
        request: Request<ListExchangesRequest>,
    ) -> GrpcResult<ListExchangesResponse> {
        let (_, place) = self.enter(&request, Reads::Status, &self.calls)?;
        let source = self.engines.of(&request)?.audit.clone();
        let asked = mail_list::ListQuery::parse(&request.into_inner())?;
        let reading = off_thread(place, move || mail_list::page(&source, &asked));
        reading.await.map_err(error::internal)?.map(Response::new)
    }

    type ExportEvidenceStream = BoxStream<'static, Result<ExportEvidenceResponse, Status>>;

    async fn export_evidence(
        &self,
        request: Request<ExportEvidenceRequest>,
    ) -> GrpcResult<Self::ExportEvidenceStream> {
        let (operator, place) = self.enter(&request, Reads::PersonalData, &self.exports)?;
        let (epoch, asked) = (named_epoch(request.metadata().as_ref())?, *request.get_ref());
        info!(%operator, epoch, from = asked.from_index, after = asked.after_sequence, "an operator is exporting the \
            evidence log");
        let is_past = |epoch: &u32| {
            past_epochs::PastEpochLogExport::is_available(&self.history, *epoch)
                || self.engines.get(*epoch).is_none()
        };
        if let Some(epoch) = epoch.filter(is_past) {
            let history = self.history.clone();
            let export =
                spawn_blocking(move || past_epochs::PastEpochLogExport::begin(history, epoch, &asked)).await;
            let pieces = export::stream(export.map_err(error::internal)??, place, self.halted.clone());
            return Ok(Response::new(match self.engines.newest() {
                Some(engine) => export::paced(pieces, engine.contact.ledger.pace()),
                None => pieces,
            }));
        }
        let engine = self.engines.of(&request)?;
        let (source, halted) = (engine.audit.clone(), engine.member.halted.clone());
        // Under load thousands of tokens wait, and a backup should have them. What can't be kept now is in the next
        // one.
        if let Ok(Err(problem)) = timeout(CHECKING, source.copies.check_all()).await {
            warn!(%problem, "failed to store the threshold signatures received from other members: this export may \
                lack some of them");
        }
        let begin = spawn_blocking(move || export::EvidenceLogExport::begin(source, &asked));
        let export = begin.await.map_err(error::internal)??;
        Ok(Response::new(export::paced(export::stream(export, place, halted), engine.contact.ledger.pace())))
    }
}

/// The exchange as the epoch has it in which it has come furthest.
fn search(
    engines: &EpochRoutingTable,
    history: &history_replication::HistoryReplicator,
    exchange: &fairpost_proto::ids::ExchangeId,
    addresses: bool,
) -> Result<ExchangeDetails, Status> {
    let running = engines.all();
    let mut found = Vec::new();
    found.extend(past_epochs::details(history, exchange, addresses)?);
    // An engine also knows of rounds without a verdict, so it wins a tie.
    for engine in running.iter().rev() {
        found.push(mail_details::details(&engine.audit, exchange, addresses)?);
    }
    let mut details = found.into_iter().max_by_key(|details| details.stage).unwrap_or_default();
    details.missing_epochs = history.missing_epochs(history.trust().view().epoch());
    details.missing_epochs.retain(|epoch| running.iter().all(|engine| engine.epoch() != *epoch));
    Ok(details)
}

/// The error for a ledger that was replaced while a response was being built.
fn replaced() -> Status {
    error::unavailable(
        "a snapshot replaced this server's ledger (state machine) during the request: repeat the request",
    )
}

const fn code(verdict: Verdict) -> u32 {
    verdict.code() as u32
}
