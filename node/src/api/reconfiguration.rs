//! The gRPC service with which operators reconfigure a cluster. A call's content determines whether it is for the old
//! or the new epoch, so both can share a port.

mod handover;

use std::sync::Arc;
use std::time::Duration;

use fairpost_api::v1::epochs_server::Epochs;
use fairpost_api::v1::{
    BeginEpochRequest, BeginEpochResponse, CancelChangeRequest, CancelChangeResponse, EndEpochRequest,
    EndEpochResponse, GetClaimsRequest, GetClaimsResponse, GetClosingRequest, GetClosingResponse,
    GetNextCardRequest, GetNextCardResponse, ListExchangeIdsRequest, ListExchangeIdsResponse,
    OpenOldShareRequest, OpenOldShareResponse, PrepareEpochRequest, PrepareEpochResponse, ReshareRequest,
    ReshareResponse,
};
use fairpost_proto::config_change::ApprovedChange;
use fairpost_proto::ids::{Digest, ExchangeId, Span, Timestamp};
use fairpost_proto::key_ceremony::NewShares;
use fairpost_proto::trust::Trust;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tonic::{Request, Response, Status};
use zeroize::Zeroizing;

use super::auth::Authenticator;
use super::epoch_routing::{EpochRoutingTable, GrpcServicesOfEpoch, PendingEpoch};
use super::error::{self, GrpcResult};
use crate::history_replication;
use crate::host::keyed_lock::KeyedLock;
use crate::host::{background_work, clock, staggered_start};
use crate::keys::Passphrase;
use crate::reconfiguration::driver::ReconfigurationDriver;
use crate::reconfiguration::epoch_files::ClusterSignedConfig;
use crate::reconfiguration::handover::EpochHandover;
use crate::reconfiguration::joining::{self, JoiningServer};
use crate::reconfiguration::next_epoch::StateKeptAcrossEpochs;
use crate::reconfiguration::sign_next_config::SignatureRequester;
use crate::reconfiguration::{fetch_previous_epoch_votes, sign_next_config};

const NOT_YET: &str = "this server's epoch (cluster configuration) has not begun yet";
const OTHER_BRANCH: &str = "this cluster configuration does not continue the server's own, because a disaster \
    recovery has abandoned one of them: stop the servers from before that recovery";
/// An epoch that begins sooner than this starts its engine without delay.
const STAGGERED_START_LEAD: Span = Span::from_seconds(10);

pub struct ReconfigurationService {
    /// Accepts every caller that any of this server's engines accepts.
    pub gate: Authenticator,
    pub engines: EpochRoutingTable,
    pub succession: Arc<StateKeptAcrossEpochs>,
    pub history: history_replication::HistoryReplicator,
    /// Every old member announces the next epoch at once. Announcements of the same trust file are serialized, so that
    /// it is verified only once.
    pub(crate) announcements: KeyedLock<Digest>,
}

impl ReconfigurationService {
    /// The engine of the epoch that ends, for an operator.
    fn ending<T>(&self, request: &Request<T>) -> Result<Arc<ReconfigurationDriver>, Status> {
        self.gate.operator_alone(request)?;
        Ok(Arc::clone(&self.engines.of(request).map_err(|_| not_now(&NOT_YET))?.member))
    }

    /// The engine of the epoch that this reconfiguration ends.
    fn ended_by(&self, change: &ApprovedChange) -> Option<Arc<GrpcServicesOfEpoch>> {
        self.engines.get(change.change().epoch() - 1)
    }

    /// The hand-over of the epoch that has ended, for a member of the next one.
    fn handing_over<T>(&self, epoch: u32, request: &Request<T>) -> Result<EpochHandover, Status> {
        let newest = self.history.trust();
        let next = epoch.checked_add(1).and_then(|next| newest.view_of(next));
        Authenticator::new(next.unwrap_or(newest.view())).member(request)?;
        let engine = self.engines.get(epoch).ok_or_else(|| {
            not_now(&"the requested cluster configuration (epoch) is not running on this server")
        })?;
        Ok(engine.member.hand_over.clone())
    }

    /// The epoch that waits for its shares, for an operator or a member.
    fn joining<T>(&self, request: &Request<T>) -> Result<JoiningServer, Status> {
        let pending = self.engines.pending();
        pending.as_ref().map_or(&self.gate, |pending| &pending.gate).operator_or_member(request)?;
        pending
            .and_then(|pending| pending.joining)
            .ok_or_else(|| not_now(&"this server has not received the reconfiguration yet"))
    }

    /// Passes a reconfiguration to a member that has no epoch yet. Returns whether the member will join through it.
    async fn prepare_newcomer(&self, pending: PendingEpoch, change: ApprovedChange) -> Result<bool, Status> {
        let (trust, succession) = (self.history.trust(), Arc::clone(&self.succession));
        off(move || {
            let takes = match &pending.joining {
                Some(joining) if joining.is_of(&change) => return Ok(true),
                Some(joining) => joining.take_other(&trust, &change),
                None => joining::take_change(&succession.config, &succession.identity, &trust, &change)
                    .map(|()| true),
            };
            let takes = takes.map_err(|error| not_now(&error))?;
            pending.done.send_if_modified(|done| takes && !std::mem::replace(done, true));
            Ok(takes)
        })
        .await
    }
}

fn malformed(field: &'static str, problem: &impl std::fmt::Display) -> Status {
    error::bad_field(field, "malformed", problem.to_string())
}

fn not_now(problem: &impl std::fmt::Display) -> Status {
    error::precondition("other_epoch", problem.to_string(), &[])
}

/// Runs slow work, such as parsing a request, on a blocking thread.
async fn off<T: Send + 'static>(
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
        let member = self.ending(&request)?;
        let card =
            off(move || member.successor.card(member.level()).map_err(|error| not_now(&error))).await?;
        Ok(Response::new(GetNextCardResponse { card }))
    }

    async fn prepare_epoch(&self, request: Request<PrepareEpochRequest>) -> GrpcResult<PrepareEpochResponse> {
        let pending = self.engines.pending();
        let of_change = || pending.as_ref().map(|pending| pending.gate.operator_alone(&request));
        self.gate.operator_alone(&request).or_else(|refused| of_change().unwrap_or(Err(refused)))?;
        let change = request.into_inner().change;
        let change = ApprovedChange::parse(&change).map_err(|error| malformed("change", &error))?;
        let runs = if let Some(engine) = self.ended_by(&change) {
            let member = Arc::clone(&engine.member);
            off(move || member.successor.prepare(&change, member.level()).map_err(|error| not_now(&error)))
                .await?
        } else if let Some(pending) = pending.filter(|_| self.engines.newest().is_none()) {
            if change.change().epoch() - 1 > self.history.trust().view().epoch() {
                self.history.refresh_trust().await;
            }
            self.prepare_newcomer(pending, change).await?
        } else {
            return Err(not_now(
                &"this reconfiguration starts from a cluster configuration (epoch) that this server is not running",
            ));
        };
        Ok(Response::new(PrepareEpochResponse { runs }))
    }

    async fn cancel_change(&self, request: Request<CancelChangeRequest>) -> GrpcResult<CancelChangeResponse> {
        let member = self.ending(&request)?;
        let change = Digest::from_slice(&request.into_inner().change);
        let change = change.ok_or_else(|| malformed("change", &"a digest must be 32 bytes long"))?;
        let signed = off(move || {
            let signed = joining::change_of(&member.successor.config) == Some(change)
                || member.ending.cancel(change).map_err(|error| not_now(&error))?;
            if !signed {
                member.successor.cancel(change, member.level()).map_err(|error| not_now(&error))?;
            }
            Ok(signed)
        });
        Ok(Response::new(CancelChangeResponse { signed: signed.await? }))
    }

    async fn open_old_share(
        &self,
        request: Request<OpenOldShareRequest>,
    ) -> GrpcResult<OpenOldShareResponse> {
        let joining = self.joining(&request)?;
        let passphrase = Zeroizing::new(request.into_inner().passphrase);
        let passphrase = Passphrase::new(&passphrase).map_err(|error| malformed("passphrase", &error))?;
        off(move || joining.open(passphrase).map_err(|error| not_now(&error))).await?;
        Ok(Response::new(OpenOldShareResponse {}))
    }

    async fn reshare(&self, request: Request<ReshareRequest>) -> GrpcResult<ReshareResponse> {
        let (joining, transcript) = (self.joining(&request)?, request.into_inner().transcript);
        let said = in_background(move || {
            joining.reshare(&transcript).map_err(|error| malformed("transcript", &error))
        });
        let said = said.await?;
        Ok(Response::new(ReshareResponse { messages: said.messages, lost: said.lost.unwrap_or_default() }))
    }

    async fn end_epoch(&self, request: Request<EndEpochRequest>) -> GrpcResult<EndEpochResponse> {
        if self.engines.newest().is_none() {
            let (joining, pending) = (self.joining(&request)?, self.engines.pending());
            // A member could give each server another start, or begin the epoch before the starts are aligned.
            if !self.history.trust().view().constitution().operators.is_empty() {
                pending.as_ref().map_or(&self.gate, |pending| &pending.gate).operator_alone(&request)?;
            }
            return after_loss(joining, request.into_inner()).await;
        }
        self.gate.operator_or_member(&request)?;
        let engine = match ApprovedChange::parse(&request.get_ref().change) {
            Ok(change) => self.ended_by(&change).ok_or_else(|| {
                not_now(
                    &"this reconfiguration starts from a cluster configuration (epoch) that this server is not running",
                )
            }),
            Err(_) => self.engines.of(&request),
        }?;
        let caller = engine
            .gate
            .operator_or_member(&request)?
            .map_or(SignatureRequester::Operator, |_| SignatureRequester::Member);
        let (member, request) = (&engine.member, request.into_inner());
        let ends = Arc::clone(member);
        let given = in_background(move || {
            ends.ending.end(&request, caller).map_err(|error| match error {
                sign_next_config::Error::Malformed { field, problem } => malformed(field, &problem),
                sign_next_config::Error::Witness(error) => error::unavailable(error.to_string()),
                error => not_now(&error),
            })
        });
        let given = given.await?;
        if given.is_new {
            // Whoever has led the change so far may be gone, and half an epoch's end would leave this server alone with
            // its word.
            tokio::spawn(Arc::clone(member).finish());
        }
        Ok(Response::new(given.into()))
    }

    async fn begin_epoch(&self, request: Request<BeginEpochRequest>) -> GrpcResult<BeginEpochResponse> {
        let pending = self.engines.pending();
        let of_change = || pending.as_ref().map(|pending| pending.gate.operator_or_member(&request));
        self.gate.operator_or_member(&request).or_else(|refused| of_change().unwrap_or(Err(refused)))?;
        let BeginEpochRequest { trust, starts } = request.into_inner();
        let turn = self.announcements.lock(Digest::of(&trust)).await;
        let known = self.history.trust();
        let begun = in_background(move || {
            let trust = Trust::parse_update(&trust, &known).map_err(|error| malformed("trust", &error))?;
            ClusterSignedConfig::new(trust, starts).map_err(|error| malformed("starts", &error))
        });
        let begun = begun.await?;
        // A server without an epoch may have heard of either branch, and goes by its approved change.
        if self.engines.newest().is_some() && begun.trust.conflicts_with(&self.history.trust()) {
            return Err(not_now(&OTHER_BRANCH));
        }
        let epoch = begun.trust.view().epoch();
        let mut delay = Duration::ZERO;
        if let Some(before) = self.engines.get(epoch - 1) {
            // Opening databases and connections would slow the running epoch if all members did it at once.
            if clock::now().plus(STAGGERED_START_LEAD) < begun.from {
                delay = staggered_start::delay(before.member.index);
            }
            Arc::clone(&before.member).take_next(begun.clone()).await.map_err(error::internal)?;
        }
        self.history.learn(&begun.trust);
        let has_begun = self.engines.newest().is_some_and(|newest| newest.epoch() >= epoch);
        match pending.filter(|_| !has_begun) {
            Some(PendingEpoch { joining: Some(joining), done, .. }) => {
                in_background(move || joining.begin(&begun).map_err(|error| not_now(&error))).await?;
                drop(turn);
                let mut starting = done.subscribe();
                // In a task, because the caller may give up.
                tokio::spawn(async move {
                    sleep(delay).await;
                    done.send_replace(true);
                });
                let _ = starting.wait_for(|done| *done).await;
            }
            Some(_) => return Err(not_now(&NOT_YET)),
            // Its directory is there, and is about to be opened: whoever tells it must try again.
            None if !has_begun && self.succession.is_prepared(epoch) => return Err(not_now(&NOT_YET)),
            None => {}
        }
        Ok(Response::new(BeginEpochResponse {}))
    }

    async fn get_claims(&self, request: Request<GetClaimsRequest>) -> GrpcResult<GetClaimsResponse> {
        let (GetClaimsRequest { epoch, offset }, newest) = (*request.get_ref(), self.history.trust());
        let next = epoch.checked_add(1).and_then(|next| newest.view_of(next));
        Authenticator::new(next.unwrap_or(newest.view())).member(&request)?;
        let claims = self.engines.all().iter().find_map(|engine| engine.member.claims(epoch));
        let claims = claims.ok_or_else(|| {
            not_now(
                &"this server has no list of the mails that it voted on, or may still vote on, in the \
                requested epoch",
            )
        })?;
        let size = claims.size();
        let piece =
            off(move || claims.piece(offset, fetch_previous_epoch_votes::PIECE).map_err(error::internal))
                .await?;
        Ok(Response::new(GetClaimsResponse { size, piece }))
    }

    async fn get_closing(&self, request: Request<GetClosingRequest>) -> GrpcResult<GetClosingResponse> {
        let hand_over = self.handing_over(request.get_ref().epoch, &request)?;
        let exchange = ExchangeId::from_slice(&request.get_ref().exchange);
        let exchange = exchange.ok_or_else(|| malformed("exchange", &"an ID must be 32 bytes long"))?;
        hand_over.closer().await?.closing(exchange, hand_over.has_given_up_before()).await.map(Response::new)
    }

    async fn list_exchange_ids(
        &self,
        request: Request<ListExchangeIdsRequest>,
    ) -> GrpcResult<ListExchangeIdsResponse> {
        let hand_over = self.handing_over(request.get_ref().epoch, &request)?;
        let closer = hand_over.closer().await?.clone();
        off(move || closer.list(request.get_ref(), hand_over.has_given_up_before())).await.map(Response::new)
    }
}

/// What a server of the next epoch signs if those before it are lost.
async fn after_loss(joining: JoiningServer, request: EndEpochRequest) -> GrpcResult<EndEpochResponse> {
    let start = Timestamp::from_millis(request.from_millis);
    let signed = off(move || {
        let shares =
            NewShares::parse(&request.new_shares).map_err(|error| malformed("new_shares", &error))?;
        let signed = joining.sign_after_loss(&shares).map_err(|error| not_now(&error))?;
        Ok((signed, joining.align_start(start).map_err(|error| not_now(&error))?))
    });
    let ((view, share), start) = signed.await?;
    let asked = start.map(|start| EndEpochRequest { from_millis: start.millis(), ..Default::default() });
    let (view, share) = (view.bytes().to_vec(), share.to_bytes().to_vec());
    Ok(Response::new(EndEpochResponse { view, share, asked, ..EndEpochResponse::default() }))
}
