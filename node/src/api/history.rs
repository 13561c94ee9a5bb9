//! The service by which members replicate past epochs.

use std::sync::Arc;
use std::time::Duration;

use fairpost_api::tls::ConcurrencyLimit;
use fairpost_api::v1::history_server::History;
use fairpost_api::v1::{
    ExportEvidenceRequest, ExportEvidenceResponse, ExportLogRequest, GetHoldingsRequest, Holdings,
    ListVerdictRecordsRequest, ListVerdictRecordsResponse,
};
use fairpost_proto::ids::KeyId;
use futures::stream::BoxStream;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tonic::{Request, Response, Status};
use tracing::info;

use super::audit::export::{self, PIECE};
use super::audit::past_epochs::PastEpochLogExport;
use super::auth::{Authenticator, Reads};
use super::error::{self, GrpcResult};
use crate::history_replication;
use crate::host::fair_semaphore::off_thread;

/// How many exports and pages may be under way for one caller, and for all together.
const EXPORTS: (usize, usize) = (2, 16);
const RETRY: Duration = Duration::from_secs(1);

pub struct HistoryService {
    /// Admits former members too: they learn here that they may erase their shares.
    gate: Authenticator,
    history: history_replication::HistoryReplicator,
    exports: Arc<ConcurrencyLimit<KeyId>>,
    halted: watch::Receiver<bool>,
}

impl HistoryService {
    pub fn new(
        gate: Authenticator,
        history: history_replication::HistoryReplicator,
        halted: watch::Receiver<bool>,
    ) -> Self {
        Self { gate, history, exports: ConcurrencyLimit::new(EXPORTS.0, EXPORTS.1), halted }
    }

    /// Personal data goes to the newest view's members, operators and evidence readers only.
    fn enter<T>(
        &self,
        request: &Request<T>,
    ) -> Result<(KeyId, fairpost_api::tls::ConcurrencyPermit<KeyId>), Status> {
        let caller = self.gate.for_view(self.history.trust().view()).reader(request, Reads::PersonalData)?;
        let place = self.exports.take(caller);
        Ok((caller, place.ok_or_else(|| error::overloaded("too many concurrent exports", RETRY))?))
    }
}

#[fairpost_macros::grpc_service]
impl History for HistoryService {
    async fn get_holdings(&self, request: Request<GetHoldingsRequest>) -> GrpcResult<Holdings> {
        self.gate.reader(&request, Reads::Status)?;
        Ok(Response::new(self.history.holdings()))
    }

    type ExportLogStream = BoxStream<'static, Result<ExportEvidenceResponse, Status>>;

    async fn export_log(&self, request: Request<ExportLogRequest>) -> GrpcResult<Self::ExportLogStream> {
        let (caller, place) = self.enter(&request)?;
        let ExportLogRequest { epoch, after_sequence } = request.into_inner();
        info!(%caller, epoch, after_sequence, "a member is fetching the log of a past epoch (an earlier cluster \
            configuration)");
        let (history, asked) =
            (self.history.clone(), ExportEvidenceRequest { after_sequence, ..Default::default() });
        let export = spawn_blocking(move || PastEpochLogExport::begin(history, epoch, &asked)).await;
        Ok(Response::new(export::stream(export.map_err(error::internal)??, place, self.halted.clone())))
    }

    async fn list_verdict_records(
        &self,
        request: Request<ListVerdictRecordsRequest>,
    ) -> GrpcResult<ListVerdictRecordsResponse> {
        let (caller, place) = self.enter(&request)?;
        let (ListVerdictRecordsRequest { epoch, cursor }, history) =
            (request.into_inner(), self.history.clone());
        if cursor.is_empty() {
            info!(%caller, epoch, "exporting the mail delivery records that are not in the evidence log");
        }
        let page = off_thread(place, move || history.records(epoch, &cursor, PIECE));
        let (records, cursor) = page.await.map_err(error::internal)?.map_err(error::internal)?;
        Ok(Response::new(ListVerdictRecordsResponse { records, cursor }))
    }
}
