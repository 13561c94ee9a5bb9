//! The gRPC service with which operators reconfigure a cluster. A call's content determines whether it is for the old
//! or the new epoch, so both can share a port.

mod handover;

use std::sync::Arc;
use std::time::Duration;

use fairpost_api::v1::epochs_server::Epochs;
use fairpost_api::v1::{
    BeginEpochRequest, BeginEpochResponse, CancelChangeRequest, CancelChangeResponse, EndEpochRequest,
    EndEpochResponse, GetClosingRequest, GetClosingResponse, GetNextCardRequest, GetNextCardResponse,
    ListExchangeIdsRequest, ListExchangeIdsResponse, OpenOldShareRequest, OpenOldShareResponse,
    PrepareEpochRequest, PrepareEpochResponse, ReshareRequest, ReshareResponse,
};
use fairpost_proto::config_change::ApprovedChange;
use fairpost_proto::ids::{Digest, ExchangeId, Span, Timestamp};
use fairpost_proto::key_ceremony::NewShares;
use fairpost_proto::trust::Trust;
use fairpost_witness::epoch::next_view::ClusterSignedConfig;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tonic::{Request, Response, Status};
use zeroize::Zeroizing;

use super::epoch_routing::{EpochRoutingTable, GrpcServicesOfEpoch, PendingEpoch};
use crate::history_replication;
use crate::host::keyed_lock::KeyedLock;
use crate::host::{background_work, clock, staggered_start};
use crate::keys::Passphrase;
use crate::members::auth::Authenticator;
use crate::members::error::{self, GrpcResult};
use crate::reconfiguration::driver::ReconfigurationDriver;
use crate::reconfiguration::handover::EpochHandover;
use crate::reconfiguration::joining::{self, JoiningServer};
use crate::reconfiguration::next_epoch::StateKeptAcrossEpochs;
use crate::reconfiguration::sign_next_config::{self, SignatureRequester};

const EPOCH_NOT_BEGUN_MESSAGE: &str = "this server's epoch (cluster configuration) has not begun yet";
const OTHER_BRANCH_MESSAGE: &str = "this cluster configuration does not continue the server's own, because a disaster \
    recovery has abandoned one of them: stop the servers from before that recovery";
/// An epoch that begins sooner than this starts its engine without delay.
const STAGGERED_START_LEAD: Span = Span::from_seconds(10);

pub(crate) struct ReconfigurationService {
    /// Accepts every caller that any of this server's engines accepts.
    pub gate: Authenticator,
    pub engines: EpochRoutingTable,
    /// This member's configuration, identity and other state that outlasts an epoch.
    pub succession: Arc<StateKeptAcrossEpochs>,
    pub history: history_replication::HistoryReplicator,
    /// Every old member announces the next epoch at once. Announcements of the same trust file are serialized, so that
    /// it is verified only once.
    pub(crate) announcements: KeyedLock<Digest>,
}

impl ReconfigurationService {
    /// Requires an operator, and returns the reconfiguration driver of the epoch that the call addresses.
    fn driver_for_operator<T>(&self, request: &Request<T>) -> Result<Arc<ReconfigurationDriver>, Status> {
        self.gate.require_operator(request)?;
        Ok(Arc::clone(
            &self
                .engines
                .for_request(request)
                .map_err(|_| wrong_epoch_error(&EPOCH_NOT_BEGUN_MESSAGE))?
                .member,
        ))
    }

    /// The engine of the epoch that this reconfiguration ends.
    fn engine_ended_by(&self, change: &ApprovedChange) -> Option<Arc<GrpcServicesOfEpoch>> {
        self.engines.get(change.change().epoch() - 1)
    }

    /// Requires a member of the epoch after `epoch`, and returns the hand-over of `epoch`.
    fn handover_for_successor<T>(&self, epoch: u32, request: &Request<T>) -> Result<EpochHandover, Status> {
        let newest_trust = self.history.trust();
        let next_view = epoch.checked_add(1).and_then(|next_epoch| newest_trust.view_of(next_epoch));
        Authenticator::new(next_view.unwrap_or(newest_trust.view())).member(request)?;
        let engine = self.engines.get(epoch).ok_or_else(|| {
            wrong_epoch_error(&"the requested cluster configuration (epoch) is not running on this server")
        })?;
        Ok(engine.member.hand_over.clone())
    }

    /// Requires an operator or a member, and returns this server's state in the epoch that awaits its key shares.
    fn joining_server<T>(&self, request: &Request<T>) -> Result<JoiningServer, Status> {
        let pending_epoch = self.engines.pending();
        pending_epoch
            .as_ref()
            .map_or(&self.gate, |pending_epoch| &pending_epoch.gate)
            .operator_or_member(request)?;
        pending_epoch
            .and_then(|pending_epoch| pending_epoch.joining)
            .ok_or_else(|| wrong_epoch_error(&"this server has not received the reconfiguration yet"))
    }

    /// Passes a reconfiguration to a member that has no epoch yet. Returns whether the member will join through it.
    async fn prepare_newcomer(
        &self,
        pending_epoch: PendingEpoch,
        change: ApprovedChange,
    ) -> Result<bool, Status> {
        let (trust, succession) = (self.history.trust(), Arc::clone(&self.succession));
        run_blocking(move || {
            let is_accepted = match &pending_epoch.joining {
                Some(joining_server) if joining_server.is_of(&change) => return Ok(true),
                Some(joining_server) => joining_server.take_other(&trust, &change),
                None => joining::take_change(&succession.config, &succession.identity, &trust, &change)
                    .map(|()| true),
            };
            let is_accepted = is_accepted.map_err(|error| wrong_epoch_error(&error))?;
            pending_epoch.done.send_if_modified(|done| is_accepted && !std::mem::replace(done, true));
            Ok(is_accepted)
        })
        .await
    }
}

fn malformed(field: &'static str, problem: &impl std::fmt::Display) -> Status {
    error::bad_field(field, "malformed", problem.to_string())
}

fn wrong_epoch_error(problem: &impl std::fmt::Display) -> Status {
    error::precondition("other_epoch", problem.to_string(), &[])
}

/// Runs slow work, such as parsing a request, on a blocking thread.
async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    spawn_blocking(work).await.map_err(|_| error::unavailable("the server is shutting down"))?
}

/// Runs a reconfiguration step in the background, because its cryptography must not delay the requests of parties.
async fn in_background<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    background_work::spawn_for(0, work).await.map_err(error::internal)?
}

#[fairpost_macros::grpc_service]
impl Epochs for ReconfigurationService {
    async fn get_next_card(&self, request: Request<GetNextCardRequest>) -> GrpcResult<GetNextCardResponse> {
        let driver = self.driver_for_operator(&request)?;
        let card =
            run_blocking(move || driver.successor.card().map_err(|error| wrong_epoch_error(&error))).await?;
        Ok(Response::new(GetNextCardResponse { card }))
    }

    async fn prepare_epoch(&self, request: Request<PrepareEpochRequest>) -> GrpcResult<PrepareEpochResponse> {
        let pending_epoch = self.engines.pending();
        let authorize_by_pending_epoch =
            || pending_epoch.as_ref().map(|pending_epoch| pending_epoch.gate.require_operator(&request));
        self.gate
            .require_operator(&request)
            .or_else(|rejection| authorize_by_pending_epoch().unwrap_or(Err(rejection)))?;
        let change = request.into_inner().change;
        let change = ApprovedChange::parse(&change).map_err(|error| malformed("change", &error))?;
        let will_run_epoch = if let Some(engine) = self.engine_ended_by(&change) {
            let driver = Arc::clone(&engine.member);
            run_blocking(move || driver.successor.prepare(&change).map_err(|error| wrong_epoch_error(&error)))
                .await?
        } else if let Some(pending_epoch) = pending_epoch.filter(|_| self.engines.newest().is_none()) {
            if change.change().epoch() - 1 > self.history.trust().view().epoch() {
                self.history.refresh_trust().await;
            }
            self.prepare_newcomer(pending_epoch, change).await?
        } else {
            return Err(wrong_epoch_error(
                &"this reconfiguration starts from a cluster configuration (epoch) that this server is not running",
            ));
        };
        Ok(Response::new(PrepareEpochResponse { runs: will_run_epoch }))
    }

    async fn cancel_change(&self, request: Request<CancelChangeRequest>) -> GrpcResult<CancelChangeResponse> {
        let driver = self.driver_for_operator(&request)?;
        let change = Digest::from_slice(&request.into_inner().change);
        let change = change.ok_or_else(|| malformed("change", &"a digest must be 32 bytes long"))?;
        let is_too_late = run_blocking(move || {
            let is_too_late = joining::change_of(&driver.successor.config) == Some(change)
                || driver.ending.cancel(change).map_err(|error| wrong_epoch_error(&error))?;
            if !is_too_late {
                driver.successor.cancel(change).map_err(|error| wrong_epoch_error(&error))?;
            }
            Ok(is_too_late)
        });
        Ok(Response::new(CancelChangeResponse { signed: is_too_late.await? }))
    }

    async fn open_old_share(
        &self,
        request: Request<OpenOldShareRequest>,
    ) -> GrpcResult<OpenOldShareResponse> {
        let joining_server = self.joining_server(&request)?;
        let passphrase = Zeroizing::new(request.into_inner().passphrase);
        let passphrase = Passphrase::new(&passphrase).map_err(|error| malformed("passphrase", &error))?;
        run_blocking(move || joining_server.open(passphrase).map_err(|error| wrong_epoch_error(&error)))
            .await?;
        Ok(Response::new(OpenOldShareResponse {}))
    }

    async fn reshare(&self, request: Request<ReshareRequest>) -> GrpcResult<ReshareResponse> {
        let joining_server = self.joining_server(&request)?;
        let transcript = request.into_inner().transcript;
        let output = in_background(move || {
            joining_server.reshare(&transcript).map_err(|error| malformed("transcript", &error))
        });
        let output = output.await?;
        Ok(Response::new(ReshareResponse {
            messages: output.messages,
            lost: output.lost.unwrap_or_default(),
        }))
    }

    async fn end_epoch(&self, request: Request<EndEpochRequest>) -> GrpcResult<EndEpochResponse> {
        if self.engines.newest().is_none() {
            let (joining_server, pending_epoch) = (self.joining_server(&request)?, self.engines.pending());
            // Only an operator may do this: a Byzantine member could give each server a different start time, or begin
            // the epoch before the start times are aligned.
            if !self.history.trust().view().constitution().operators.is_empty() {
                pending_epoch
                    .as_ref()
                    .map_or(&self.gate, |pending_epoch| &pending_epoch.gate)
                    .require_operator(&request)?;
            }
            return sign_recovery_view(joining_server, request.into_inner()).await;
        }
        self.gate.operator_or_member(&request)?;
        let engine = match ApprovedChange::parse(&request.get_ref().change) {
            Ok(change) => self.engine_ended_by(&change).ok_or_else(|| {
                wrong_epoch_error(
                    &"this reconfiguration starts from a cluster configuration (epoch) that this server is not running",
                )
            }),
            Err(_) => self.engines.for_request(&request),
        }?;
        let caller = engine
            .gate
            .operator_or_member(&request)?
            .map_or(SignatureRequester::Operator, |_| SignatureRequester::Member);
        let driver = &engine.member;
        let request = request.into_inner();
        let task_driver = Arc::clone(driver);
        let signatures = in_background(move || {
            task_driver.ending.sign_next_view(&request, caller).map_err(|error| match error {
                sign_next_config::Error::Malformed { field, problem } => malformed(field, &problem),
                sign_next_config::Error::Witness(error) => error::unavailable(error.to_string()),
                error => wrong_epoch_error(&error),
            })
        });
        let signatures = signatures.await?;
        if signatures.is_new {
            // The caller may crash after only some members have signed the next view. This server is bound by its
            // signature, so it asks the others for theirs itself.
            tokio::spawn(Arc::clone(driver).finish());
        }
        Ok(Response::new(signatures.into()))
    }

    async fn begin_epoch(&self, request: Request<BeginEpochRequest>) -> GrpcResult<BeginEpochResponse> {
        let pending_epoch = self.engines.pending();
        let authorize_by_pending_epoch =
            || pending_epoch.as_ref().map(|pending_epoch| pending_epoch.gate.operator_or_member(&request));
        self.gate
            .operator_or_member(&request)
            .or_else(|rejection| authorize_by_pending_epoch().unwrap_or(Err(rejection)))?;
        let BeginEpochRequest { trust, starts } = request.into_inner();
        let announcement_guard = self.announcements.lock(Digest::of(&trust)).await;
        let known_trust = self.history.trust();
        let signed_config = in_background(move || {
            let trust =
                Trust::parse_update(&trust, &known_trust).map_err(|error| malformed("trust", &error))?;
            ClusterSignedConfig::new(trust, starts).map_err(|error| malformed("starts", &error))
        });
        let signed_config = signed_config.await?;
        // After a disaster recovery, two chains of views may conflict. A server without an epoch may have learned
        // either one, so it relies on its approved change instead.
        if self.engines.newest().is_some() && signed_config.trust.conflicts_with(&self.history.trust()) {
            return Err(wrong_epoch_error(&OTHER_BRANCH_MESSAGE));
        }
        let epoch = signed_config.trust.view().epoch();
        let mut delay = Duration::ZERO;
        if let Some(previous_engine) = self.engines.get(epoch - 1) {
            // Opening databases and connections would slow the running epoch if all members did it at once.
            if clock::now().plus(STAGGERED_START_LEAD) < signed_config.starts_at {
                delay = staggered_start::delay(previous_engine.member.index);
            }
            Arc::clone(&previous_engine.member)
                .take_next(signed_config.clone())
                .await
                .map_err(error::internal)?;
        }
        self.history.adopt_trust(&signed_config.trust);
        let has_begun = self.engines.newest().is_some_and(|newest| newest.epoch() >= epoch);
        match pending_epoch.filter(|_| !has_begun) {
            Some(PendingEpoch { joining: Some(joining_server), done, .. }) => {
                in_background(move || {
                    joining_server.begin(&signed_config).map_err(|error| wrong_epoch_error(&error))
                })
                .await?;
                drop(announcement_guard);
                let mut start_signal = done.subscribe();
                // Signal from a task, so that the epoch starts even if the call is cancelled.
                tokio::spawn(async move {
                    sleep(delay).await;
                    done.send_replace(true);
                });
                let _ = start_signal.wait_for(|done| *done).await;
            }
            Some(_) => return Err(wrong_epoch_error(&EPOCH_NOT_BEGUN_MESSAGE)),
            // The epoch's directory exists, but the supervisor has not opened it yet, so the caller must retry.
            None if !has_begun && self.succession.is_prepared(epoch) => {
                return Err(wrong_epoch_error(&EPOCH_NOT_BEGUN_MESSAGE));
            }
            None => {}
        }
        Ok(Response::new(BeginEpochResponse {}))
    }

    async fn get_closing(&self, request: Request<GetClosingRequest>) -> GrpcResult<GetClosingResponse> {
        let hand_over = self.handover_for_successor(request.get_ref().epoch, &request)?;
        let exchange = ExchangeId::from_slice(&request.get_ref().exchange);
        let exchange = exchange.ok_or_else(|| malformed("exchange", &"an ID must be 32 bytes long"))?;
        hand_over.closer().await?.closing(exchange, hand_over.has_given_up_before()).await.map(Response::new)
    }

    async fn list_exchange_ids(
        &self,
        request: Request<ListExchangeIdsRequest>,
    ) -> GrpcResult<ListExchangeIdsResponse> {
        let hand_over = self.handover_for_successor(request.get_ref().epoch, &request)?;
        let exporter = hand_over.closer().await?.clone();
        run_blocking(move || exporter.list(request.get_ref(), hand_over.has_given_up_before()))
            .await
            .map(Response::new)
    }
}

/// Signs the next view as one of its members, in a disaster recovery, where the old servers are lost.
async fn sign_recovery_view(
    joining_server: JoiningServer,
    request: EndEpochRequest,
) -> GrpcResult<EndEpochResponse> {
    let start = Timestamp::from_millis(request.from_millis);
    let signing_task = run_blocking(move || {
        let shares =
            NewShares::parse(&request.new_shares).map_err(|error| malformed("new_shares", &error))?;
        let view_and_share =
            joining_server.sign_after_loss(&shares).map_err(|error| wrong_epoch_error(&error))?;
        Ok((view_and_share, joining_server.align_start(start).map_err(|error| wrong_epoch_error(&error))?))
    });
    let ((view, share), start) = signing_task.await?;
    let aligned_request =
        start.map(|start| EndEpochRequest { from_millis: start.millis(), ..Default::default() });
    let (view, share) = (view.bytes().to_vec(), share.to_bytes().to_vec());
    Ok(Response::new(EndEpochResponse { view, share, asked: aligned_request, ..EndEpochResponse::default() }))
}
