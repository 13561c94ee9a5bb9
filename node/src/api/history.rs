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

use super::audit::export::{self, CHUNK_BYTES};
use super::audit::past_epochs::PastEpochLogExport;
use crate::history_replication;
use crate::host::fair_semaphore::spawn_blocking_with;
use crate::members::auth::{Authenticator, Reads};
use crate::members::error::{self, GrpcResult};

/// The limit on concurrent exports and pages for one caller.
const MAX_EXPORTS_PER_CALLER: usize = 2;
/// The limit on concurrent exports and pages in total.
const MAX_CONCURRENT_EXPORTS: usize = 16;
const RETRY_DELAY: Duration = Duration::from_secs(1);

pub(crate) struct HistoryService {
    /// Admits former members too: they learn here that they may erase their shares.
    authenticator: Authenticator,
    history: history_replication::HistoryReplicator,
    export_slots: Arc<ConcurrencyLimit<KeyId>>,
    shutdown: watch::Receiver<bool>,
}

impl HistoryService {
    pub(crate) fn new(
        authenticator: Authenticator,
        history: history_replication::HistoryReplicator,
        shutdown: watch::Receiver<bool>,
    ) -> Self {
        Self {
            authenticator,
            history,
            export_slots: ConcurrencyLimit::new(MAX_EXPORTS_PER_CALLER, MAX_CONCURRENT_EXPORTS),
            shutdown,
        }
    }

    /// Authorizes the caller, and takes an export slot for it. Exports contain personal data, so only the newest view's
    /// members, operators and evidence readers may call.
    fn admit_caller<T>(
        &self,
        request: &Request<T>,
    ) -> Result<(KeyId, fairpost_api::tls::ConcurrencyPermit<KeyId>), Status> {
        let caller =
            self.authenticator.for_view(self.history.trust().view()).reader(request, Reads::PersonalData)?;
        let permit = self.export_slots.take(caller);
        Ok((caller, permit.ok_or_else(|| error::overloaded("too many concurrent exports", RETRY_DELAY))?))
    }
}

#[fairpost_macros::grpc_service]
impl History for HistoryService {
    async fn get_holdings(&self, request: Request<GetHoldingsRequest>) -> GrpcResult<Holdings> {
        self.authenticator.reader(&request, Reads::Status)?;
        Ok(Response::new(self.history.holdings()))
    }

    type ExportLogStream = BoxStream<'static, Result<ExportEvidenceResponse, Status>>;

    async fn export_log(&self, request: Request<ExportLogRequest>) -> GrpcResult<Self::ExportLogStream> {
        let (caller, permit) = self.admit_caller(&request)?;
        let ExportLogRequest { epoch, after_sequence } = request.into_inner();
        info!(%caller, epoch, after_sequence, "a member is fetching the log of a past epoch (an earlier cluster \
            configuration)");
        let history = self.history.clone();
        let export_request = ExportEvidenceRequest { after_sequence, ..Default::default() };
        let export = spawn_blocking(move || PastEpochLogExport::new(history, epoch, &export_request)).await;
        Ok(Response::new(export::stream(export.map_err(error::internal)??, permit, self.shutdown.clone())))
    }

    async fn list_verdict_records(
        &self,
        request: Request<ListVerdictRecordsRequest>,
    ) -> GrpcResult<ListVerdictRecordsResponse> {
        let (caller, permit) = self.admit_caller(&request)?;
        let ListVerdictRecordsRequest { epoch, cursor } = request.into_inner();
        let history = self.history.clone();
        if cursor.is_empty() {
            info!(%caller, epoch, "exporting the mail delivery records that are not in the evidence log");
        }
        let page = spawn_blocking_with(permit, move || history.records(epoch, &cursor, CHUNK_BYTES));
        let (records, cursor) = page.await.map_err(error::internal)?.map_err(error::internal)?;
        Ok(Response::new(ListVerdictRecordsResponse { records, cursor }))
    }
}
