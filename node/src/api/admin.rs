//! The gRPC service for operators.

use std::sync::Arc;
use std::time::Duration;

use fairpost_api::v1::admin_server::Admin;
use fairpost_api::v1::{
    AcknowledgeAlarmRequest, AcknowledgeAlarmResponse, Blames, ClearBlameRequest, ClearBlameResponse,
    CloseShareRequest, CloseShareResponse, Drained, GetBlamesRequest, GetMetricsRequest,
    GetNodeStatusRequest, GetRefusalsRequest, ListRevocationsRequest, ListRevocationsResponse, LogFilter,
    Metrics, NodeStatus, OpenShareRequest, OpenShareResponse, RaiseLevelRequest, RaiseLevelResponse,
    Refusals, ReloadTlsRequest, ReloadTlsResponse, RevokeCertificateRequest, RevokeCertificateResponse,
    SetDrainedRequest, SetLogFilterRequest, StepDownRequest, StepDownResponse, TransferLeadRequest,
    TransferLeadResponse,
};
use fairpost_proto::ids::Timestamp;
use tokio::sync::Mutex;
use tonic::{Request, Response, Status};
use tracing::{info, warn};
use zeroize::Zeroizing;

use super::admission::Admission;
use super::auth::{Authenticator, Reads};
use super::error::GrpcResult;
use super::{alarms, error, feature_level, misbehavior, revocation};
use crate::consensus::LeaderTransferError;
use crate::host::fair_semaphore::off_thread;
use crate::host::log_output;
use crate::keys::Passphrase;
use crate::telemetry::LocalStatus;

/// The maximum time for which a node declines leadership after it is told to step down.
const REST: Duration = Duration::from_secs(600);
const LONGEST_FILTER: usize = 1024;

pub struct AdminService {
    pub gate: Authenticator,
    pub own: LocalStatus,
    pub metrics: crate::telemetry::PrometheusExporter,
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
        let reads = if request.get_ref().member.is_empty() { Reads::Status } else { Reads::PersonalData };
        self.gate.reader(&request, reads)?;
        let GetBlamesRequest { member } = request.into_inner();
        let view = &self.own.contact.view;
        let only = if member.is_empty() { None } else { Some(misbehavior::member(view, &member)?) };
        Ok(Response::new(misbehavior::all(view, self.own.contact.witness.blame(), only)))
    }

    async fn clear_blame(&self, request: Request<ClearBlameRequest>) -> GrpcResult<ClearBlameResponse> {
        // A member could clear itself.
        let by = self.gate.operator_alone(&request)?;
        let member = misbehavior::member(&self.own.contact.view, &request.into_inner().member)?;
        let cleared = self.own.contact.witness.blame().clear(member, by).await;
        let records = cleared.map_err(|stopped| error::unavailable(stopped.to_string()))?;
        Ok(Response::new(ClearBlameResponse { records }))
    }

    async fn get_refusals(&self, request: Request<GetRefusalsRequest>) -> GrpcResult<Refusals> {
        self.gate.reader(&request, Reads::PersonalData)?;
        let refusals = self.own.contact.witness.refusals();
        Ok(Response::new(Refusals { refusals: refusals.iter().map(misbehavior::refusal).collect() }))
    }

    async fn step_down(&self, request: Request<StepDownRequest>) -> GrpcResult<StepDownResponse> {
        let by = self.gate.operator_alone(&request)?;
        let rest = Duration::from_millis(request.into_inner().rest_millis).min(REST);
        let raft = self.own.contact.consensus.status();
        if !self.own.contact.consensus.is_leader() {
            return Err(error::precondition(
                "not_leader",
                format!("{} is not the leader", self.own.name),
                &[],
            ));
        }
        info!(%by, ?rest, "stepping down as leader at an operator's request");
        // Where nobody takes the lead, this node is silent from now on, and another is elected.
        let _ = self.own.contact.consensus.step_down(rest, None).await;
        Ok(Response::new(StepDownResponse { term: raft.term }))
    }

    async fn transfer_lead(&self, request: Request<TransferLeadRequest>) -> GrpcResult<TransferLeadResponse> {
        let by = self.gate.operator_alone(&request)?;
        let TransferLeadRequest { successor, rest_millis } = request.into_inner();
        let rest = Duration::from_millis(rest_millis).min(REST);
        let (view, consensus) = (&self.own.contact.view, &self.own.contact.consensus);
        let Some((to, _)) = view.member_by_name(&successor) else {
            return Err(error::bad_field(
                "successor",
                "no_member",
                format!("there is no member {successor:?}; `fairpostctl member list` shows them"),
            ));
        };
        info!(%by, successor, ?rest, "transferring leadership at an operator's request");
        let handed = consensus.step_down(rest, Some(u64::from(to))).await;
        handed.map_err(|declined| match declined {
            LeaderTransferError::NotLeader => {
                error::precondition("not_leader", format!("{} is not the leader", self.own.name), &[])
            }
            declined => error::precondition("not_taken", declined.to_string(), &[]),
        })?;
        Ok(Response::new(TransferLeadResponse { term: consensus.term() }))
    }

    async fn set_drained(&self, request: Request<SetDrainedRequest>) -> GrpcResult<Drained> {
        let by = self.gate.operator_alone(&request)?;
        let drained = request.into_inner().drained;
        if drained != self.own.contact.drain.is_drained() {
            info!(%by, drained, "an operator changed this server's drain state");
            self.own.contact.drain.set(drained);
        }
        if drained {
            self.own.contact.consensus.rest(None);
        } else {
            self.own.contact.consensus.allow_leadership();
        }
        Ok(Response::new(Drained {
            under_way: self.admission.under_way() as u64,
            leads: self.own.contact.consensus.is_leader(),
        }))
    }

    async fn open_share(&self, request: Request<OpenShareRequest>) -> GrpcResult<OpenShareResponse> {
        self.gate.operator_or(&request, self.index)?;
        let typed = Zeroizing::new(request.into_inner().passphrase);
        let passphrase = if typed.is_empty() {
            None
        } else {
            let passphrase = Passphrase::new(&typed);
            Some(passphrase.map_err(|fault| error::bad_field("passphrase", "malformed", fault.to_string()))?)
        };
        let witness = self.own.contact.witness.clone();
        let opened = alone(&self.opening, move || witness.open_share(passphrase.as_ref())).await?;
        opened.map_err(|fault| {
            warn!(%fault, "failed to unlock the key share");
            error::precondition("not_opened", fault.to_string(), &[])
        })?;
        Ok(Response::new(OpenShareResponse {}))
    }

    async fn close_share(&self, request: Request<CloseShareRequest>) -> GrpcResult<CloseShareResponse> {
        self.gate.operator_or(&request, self.index)?;
        let witness = self.own.contact.witness.clone();
        let closed = alone(&self.opening, move || witness.close_share()).await?;
        closed.map_err(|fault| error::precondition("not_closed", fault.to_string(), &[]))?;
        Ok(Response::new(CloseShareResponse {}))
    }

    async fn reload_tls(&self, request: Request<ReloadTlsRequest>) -> GrpcResult<ReloadTlsResponse> {
        self.gate.operator_or(&request, self.index)?;
        let reloaded = self.own.tls.reload();
        let not_after =
            reloaded.map_err(|fault| error::precondition("not_reloaded", fault.to_string(), &[]))?;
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
        let approved = request.into_inner().revocation;
        let certificate = revocation::revoke(&self.own.contact, approved.clone()).await?;
        self.own
            .contact
            .witness
            .keep_revocations(vec![(certificate, approved)])
            .await
            .map_err(error::internal)?;
        self.own.hand_over.acknowledge_revocation(certificate).await;
        Ok(Response::new(RevokeCertificateResponse {}))
    }

    async fn list_revocations(
        &self,
        request: Request<ListRevocationsRequest>,
    ) -> GrpcResult<ListRevocationsResponse> {
        self.gate.reader(&request, Reads::PersonalData)?;
        let revocations = self.own.contact.ledger.revocations().map_err(error::internal)?;
        Ok(Response::new(ListRevocationsResponse { revocations }))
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
        if let Some(asked) = request.into_inner().filter {
            let wanted = if asked.is_empty() { &filter.configured } else { &asked };
            let bad = |problem: String| error::bad_field("filter", "malformed", problem);
            if wanted.len() > LONGEST_FILTER {
                return Err(bad(format!("the log filter is too long: the limit is {LONGEST_FILTER} bytes")));
            }
            let set = filter.set(wanted);
            set.map_err(|problem| bad(format!("{asked:?} is not a valid log filter: {problem}")))?;
            info!(filter = wanted, "log filter changed until the next restart");
        }
        Ok(Response::new(filter.shown()))
    }
}

/// Unlocks or locks the key share on a background thread, one operation at a time: unlocking needs memory, and would
/// undo a concurrent lock. The thread continues even if the caller stops waiting, so it is the thread that holds the
/// mutex.
async fn alone<T: Send + 'static>(
    opening: &Arc<Mutex<()>>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    let turn = Arc::clone(opening).lock_owned().await;
    off_thread(turn, work).await.map_err(|_| error::unavailable("the server is shutting down"))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::sync::mpsc;

    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn a_share_that_was_closed_stays_so_though_somebody_has_given_up_opening_it() {
        let (opening, open) = (Arc::new(Mutex::new(())), Arc::new(AtomicBool::new(false)));
        let ((begin, begun), (end, ends)) = (oneshot::channel(), mpsc::channel::<()>());
        let share = Arc::clone(&open);
        let opens = alone(&opening, move || {
            let _ = begin.send(());
            let _ = ends.recv();
            share.store(true, Ordering::SeqCst);
        });
        // Whoever waits for it gives up when its thread is at work.
        tokio::select! {
            _ = opens => panic!("it was opened too early"),
            begun = begun => begun.unwrap(),
        }
        assert!(opening.try_lock().is_err(), "it is still being opened");
        drop(end);
        let share = Arc::clone(&open);
        alone(&opening, move || share.store(false, Ordering::SeqCst)).await.unwrap();
        assert!(!open.load(Ordering::SeqCst));
    }
}
