//! The gRPC service for operators.

use std::sync::Arc;
use std::time::Duration;

use fairpost_api::v1::admin_server::Admin;
use fairpost_api::v1::{
    AcknowledgeAlarmRequest, AcknowledgeAlarmResponse, Blames, ClearBlameRequest, ClearBlameResponse,
    CloseShareRequest, CloseShareResponse, Drained, GetBlamesRequest, GetMetricsRequest,
    GetNodeStatusRequest, GetRefusalsRequest, LogFilter, Metrics, NodeStatus, OpenShareRequest,
    OpenShareResponse, RaiseLevelRequest, RaiseLevelResponse, Refusals, ReloadTlsRequest, ReloadTlsResponse,
    RevokeCertificateRequest, RevokeCertificateResponse, SetDrainedRequest, SetLogFilterRequest,
    StepDownRequest, StepDownResponse, TransferLeadRequest, TransferLeadResponse,
};
use fairpost_proto::ids::Timestamp;
use tokio::sync::Mutex;
use tonic::{Request, Response, Status};
use tracing::{info, warn};
use zeroize::Zeroizing;

use super::admission::Admission;
use super::{alarms, feature_level, misbehavior, revocation};
use crate::consensus::LeaderTransferError;
use crate::disk_space;
use crate::host::fair_semaphore::spawn_blocking_with;
use crate::host::log_output;
use crate::keys::Passphrase;
use crate::members::auth::{Authenticator, Reads};
use crate::members::error;
use crate::members::error::GrpcResult;
use crate::telemetry::LocalStatus;

/// The maximum time for which a node declines leadership after it is told to step down.
const MAX_STEP_DOWN_DURATION: Duration = Duration::from_secs(600);
const MAX_LOG_FILTER_BYTES: usize = 1024;

pub(crate) struct AdminService {
    /// Authenticates and authorizes callers.
    pub gate: Authenticator,
    /// This server's own components, from which its status is built.
    pub own: LocalStatus,
    pub metrics: crate::telemetry::PrometheusExporter,
    /// This member's index in the view.
    pub index: u16,
    pub admission: Arc<Admission>,
    /// Held by the thread that unlocks or locks the key share.
    pub opening: Arc<Mutex<()>>,
}

#[fairpost_macros::grpc_service]
impl Admin for AdminService {
    async fn get_node_status(&self, request: Request<GetNodeStatusRequest>) -> GrpcResult<NodeStatus> {
        self.gate.reader(&request, Reads::Status)?;
        let status = self.own.status().map_err(error::internal)?;
        Ok(Response::new(status))
    }

    async fn get_metrics(&self, request: Request<GetMetricsRequest>) -> GrpcResult<Metrics> {
        self.gate.reader(&request, Reads::Status)?;
        Ok(Response::new(Metrics { prometheus: self.metrics.render() }))
    }

    async fn get_blames(&self, request: Request<GetBlamesRequest>) -> GrpcResult<Blames> {
        // With a member's name, the response includes what that member sent.
        let access = if request.get_ref().member.is_empty() { Reads::Status } else { Reads::PersonalData };
        self.gate.reader(&request, access)?;
        let GetBlamesRequest { member } = request.into_inner();
        let view = &self.own.contact.view;
        let member_filter =
            if member.is_empty() { None } else { Some(misbehavior::member_key(view, &member)?) };
        Ok(Response::new(misbehavior::list_blames(view, self.own.contact.witness.blame(), member_filter)))
    }

    async fn clear_blame(&self, request: Request<ClearBlameRequest>) -> GrpcResult<ClearBlameResponse> {
        // Only operators may clear blame: a member could clear its own.
        let operator = self.gate.require_operator(&request)?;
        let member = misbehavior::member_key(&self.own.contact.view, &request.into_inner().member)?;
        let result = self.own.contact.witness.blame().clear(member, operator).await;
        let records = result.map_err(|stopped| error::unavailable(stopped.to_string()))?;
        Ok(Response::new(ClearBlameResponse { records }))
    }

    async fn get_refusals(&self, request: Request<GetRefusalsRequest>) -> GrpcResult<Refusals> {
        self.gate.reader(&request, Reads::PersonalData)?;
        let refusals = self.own.contact.witness.refusals();
        Ok(Response::new(Refusals { refusals: refusals.iter().map(misbehavior::wire_refusal).collect() }))
    }

    async fn step_down(&self, request: Request<StepDownRequest>) -> GrpcResult<StepDownResponse> {
        let operator = self.gate.require_operator(&request)?;
        let duration = Duration::from_millis(request.into_inner().rest_millis).min(MAX_STEP_DOWN_DURATION);
        let raft_status = self.own.contact.consensus.status();
        if !self.own.contact.consensus.is_leader() {
            return Err(error::precondition(
                "not_leader",
                format!("{} is not the leader", self.own.name),
                &[],
            ));
        }
        info!(by = %operator, rest = ?duration, "stepping down as leader at an operator's request");
        // If no member accepts the transfer, this node still stops sending heartbeats, so another is elected.
        let _ = self.own.contact.consensus.step_down(duration, None).await;
        Ok(Response::new(StepDownResponse { term: raft_status.term }))
    }

    async fn transfer_lead(&self, request: Request<TransferLeadRequest>) -> GrpcResult<TransferLeadResponse> {
        let operator = self.gate.require_operator(&request)?;
        let TransferLeadRequest { successor, rest_millis } = request.into_inner();
        let duration = Duration::from_millis(rest_millis).min(MAX_STEP_DOWN_DURATION);
        let view = &self.own.contact.view;
        let consensus = &self.own.contact.consensus;
        let Some((successor_index, _)) = view.member_by_name(&successor) else {
            return Err(error::bad_field(
                "successor",
                "no_member",
                format!("there is no member {successor:?}; `fairpostctl member list` shows them"),
            ));
        };
        info!(by = %operator, successor, rest = ?duration, "transferring leadership at an operator's request");
        let transfer_result = consensus.step_down(duration, Some(u64::from(successor_index))).await;
        transfer_result.map_err(|transfer_error| match transfer_error {
            LeaderTransferError::NotLeader => {
                error::precondition("not_leader", format!("{} is not the leader", self.own.name), &[])
            }
            transfer_error => error::precondition("not_taken", transfer_error.to_string(), &[]),
        })?;
        Ok(Response::new(TransferLeadResponse { term: consensus.term() }))
    }

    async fn set_drained(&self, request: Request<SetDrainedRequest>) -> GrpcResult<Drained> {
        let operator = self.gate.require_operator(&request)?;
        let drained = request.into_inner().drained;
        if drained != self.own.contact.drain.is_drained() {
            info!(by = %operator, drained, "an operator changed this server's drain state");
            self.own.contact.drain.set(drained);
        }
        if drained {
            // A drained server declines leadership until further notice.
            self.own.contact.consensus.decline_leadership(None);
        } else if disk_space::may_lead(self.own.contact.space.write_policy(), &self.own.contact.drain) {
            self.own.contact.consensus.allow_leadership();
        }
        Ok(Response::new(Drained {
            under_way: self.admission.in_flight_count() as u64,
            leads: self.own.contact.consensus.is_leader(),
        }))
    }

    async fn open_share(&self, request: Request<OpenShareRequest>) -> GrpcResult<OpenShareResponse> {
        self.gate.operator_or(&request, self.index)?;
        let passphrase_text = Zeroizing::new(request.into_inner().passphrase);
        let passphrase = if passphrase_text.is_empty() {
            None
        } else {
            let passphrase = Passphrase::new(&passphrase_text);
            Some(passphrase.map_err(|fault| error::bad_field("passphrase", "malformed", fault.to_string()))?)
        };
        let witness = self.own.contact.witness.clone();
        let unlock_result =
            run_share_operation(&self.opening, move || witness.open_share(passphrase.as_ref())).await?;
        unlock_result.map_err(|fault| {
            warn!(%fault, "failed to unlock the key share");
            error::precondition("not_opened", fault.to_string(), &[])
        })?;
        Ok(Response::new(OpenShareResponse {}))
    }

    async fn close_share(&self, request: Request<CloseShareRequest>) -> GrpcResult<CloseShareResponse> {
        self.gate.operator_or(&request, self.index)?;
        let witness = self.own.contact.witness.clone();
        let lock_result = run_share_operation(&self.opening, move || witness.close_share()).await?;
        lock_result.map_err(|fault| error::precondition("not_closed", fault.to_string(), &[]))?;
        Ok(Response::new(CloseShareResponse {}))
    }

    async fn reload_tls(&self, request: Request<ReloadTlsRequest>) -> GrpcResult<ReloadTlsResponse> {
        self.gate.operator_or(&request, self.index)?;
        let reload_result = self.own.tls.reload();
        let not_after =
            reload_result.map_err(|fault| error::precondition("not_reloaded", fault.to_string(), &[]))?;
        Ok(Response::new(ReloadTlsResponse { not_after_millis: not_after.map_or(0, Timestamp::millis) }))
    }

    async fn acknowledge_alarm(
        &self,
        request: Request<AcknowledgeAlarmRequest>,
    ) -> GrpcResult<AcknowledgeAlarmResponse> {
        alarms::acknowledge(&self.gate, &self.own, request).await
    }

    async fn revoke_certificate(
        &self,
        request: Request<RevokeCertificateRequest>,
    ) -> GrpcResult<RevokeCertificateResponse> {
        self.gate.operator_or_member(&request)?;
        let approved_revocation = request.into_inner().revocation;
        let certificate = revocation::revoke(&self.own.contact, approved_revocation.clone()).await?;
        self.own
            .contact
            .witness
            .keep_revocations(vec![(certificate, approved_revocation.clone())])
            .await
            .map_err(error::internal)?;
        let confirmations = self.own.hand_over.acknowledge_revocation(certificate);
        revocation::spread_until_confirmed(&self.own.contact, approved_revocation, confirmations).await;
        Ok(Response::new(RevokeCertificateResponse {}))
    }

    async fn raise_level(&self, request: Request<RaiseLevelRequest>) -> GrpcResult<RaiseLevelResponse> {
        self.gate.operator_or_member(&request)?;
        let level = feature_level::raise(&self.own.contact, request.into_inner().upgrade).await?;
        Ok(Response::new(RaiseLevelResponse { level: level.get().into() }))
    }

    async fn set_log_filter(&self, request: Request<SetLogFilterRequest>) -> GrpcResult<LogFilter> {
        self.gate.operator_or(&request, self.index)?;
        let filter = log_output::filter().ok_or_else(|| {
            error::unavailable(
                "the log filter cannot be changed: the program that embeds this server controls logging",
            )
        })?;
        if let Some(requested_filter) = request.into_inner().filter {
            let new_filter = if requested_filter.is_empty() { &filter.configured } else { &requested_filter };
            let malformed = |problem: String| error::bad_field("filter", "malformed", problem);
            if new_filter.len() > MAX_LOG_FILTER_BYTES {
                return Err(malformed(format!(
                    "the log filter is too long: the limit is {MAX_LOG_FILTER_BYTES} bytes"
                )));
            }
            let result = filter.set(new_filter);
            result.map_err(|problem| {
                malformed(format!("{requested_filter:?} is not a valid log filter: {problem}"))
            })?;
            info!(filter = new_filter, "log filter changed until the next restart");
        }
        Ok(Response::new(filter.to_response()))
    }
}

/// Unlocks or locks the key share on a background thread, one operation at a time: unlocking needs memory, and would
/// undo a concurrent lock. The thread continues even if the caller stops waiting, so it is the thread that holds the
/// mutex.
async fn run_share_operation<T: Send + 'static>(
    share_mutex: &Arc<Mutex<()>>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    let guard = Arc::clone(share_mutex).lock_owned().await;
    spawn_blocking_with(guard, work).await.map_err(|_| error::unavailable("the server is shutting down"))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::sync::mpsc;

    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn an_abandoned_unlock_does_not_undo_a_later_lock() {
        let (share_lock, is_unlocked) = (Arc::new(Mutex::new(())), Arc::new(AtomicBool::new(false)));
        let ((start, started), (release, released)) = (oneshot::channel(), mpsc::channel::<()>());
        let share = Arc::clone(&is_unlocked);
        let unlock = run_share_operation(&share_lock, move || {
            let _ = start.send(());
            let _ = released.recv();
            share.store(true, Ordering::SeqCst);
        });
        // The caller abandons the unlock once its thread has started.
        tokio::select! {
            _ = unlock => panic!("the unlock must block until it is released"),
            started = started => started.unwrap(),
        }
        assert!(share_lock.try_lock().is_err(), "the abandoned unlock still holds the mutex");
        drop(release);
        let share = Arc::clone(&is_unlocked);
        run_share_operation(&share_lock, move || share.store(false, Ordering::SeqCst)).await.unwrap();
        assert!(!is_unlocked.load(Ordering::SeqCst));
    }
}
