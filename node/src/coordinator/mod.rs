//! The request coordinator. The server that a client contacts drives its request through the cluster.
//!
//! # Specification
//!
//! 1. **Admit:** verify everything that the parties signed.
//! 2. **Order:** submit the command to the leader, and retry until it is in the ledger.
//! 3. **Finish:** wait for the quorum certificate, collect signature shares, and combine them into the token.
//!
//! An exchange that already has a verdict goes straight to the last step. Every step is idempotent, so a client may
//! retry after any failure, on any server.

mod command_effect;
mod leader_duty;
pub mod leader_progress_probes;
pub mod leader_stall_timers;
pub(crate) mod metrics;
mod token_probe_limits;

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use fairpost_api::v1::CommandResult;
use fairpost_api::v1::command_result::Kind;
use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::{self, Nro};
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::{Digest, ExchangeId, KeyId, Timestamp, Verdict};
use fairpost_proto::log_entry::{ClientCommand, Command};
use fairpost_proto::request::{self, Method};
use futures::future::BoxFuture;
use tokio::sync::mpsc;
use tonic::Status;
use tracing::{Instrument as _, debug};

use self::command_effect::{Effect, settles};
use self::leader_duty::Goal;
use self::leader_progress_probes::{LeaderProbes, is_rejected};
use crate::consensus::{self, Leader, sequencer};
use crate::host::clock;
use crate::host::drain::DrainState;
use crate::host::trace_spans::step;
use crate::ledger::{DecidedMailRecord, EpochHandoverStage, MailOutcomeLookup as _, revoked};
use crate::members::{MemberClients, error};
use crate::recovery::log_fork::CommandResubmitter;
use crate::recovery::raft_log_reset::UncommittedRequestCounter;
use crate::signing::collect_signature_shares::{self, SignatureShareCollector};
use crate::signing::voting_rounds::{self, CommandProposer};
use crate::store::{Ledger, VerifiedThresholdSignature};
use crate::{disk_space, signing};

/// Delay before resubmitting a command when there is no leader.
const RETRY: Duration = Duration::from_millis(50);
/// Maximum interval between clock readings while waiting for a deadline, because the clock may have been adjusted.
const LOOK: Duration = Duration::from_secs(60);
/// How long a request waits for a token before the leader is timed for it.
const LATE_TOKEN: Duration = Duration::from_secs(1);

/// The key under which verified requests are counted against a quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ClientQuotaKey {
    /// Requests from the holder of this key, which a CA has certified.
    Certified(KeyId),
    /// Requests from all recipients that the holder of this key has named, and that no CA has certified.
    NamedBy(KeyId),
}

impl ClientQuotaKey {
    /// Whose request this is, which came with this NRO.
    fn of(view: &View, request: &Signed<request::Request>, nro: &Signed<Nro>, now: Timestamp) -> Self {
        if request::is_certified(view, request, nro, now) {
            Self::Certified(request.signer().leaf_key().key_id())
        } else {
            Self::NamedBy(nro.payload().terms.sender.key)
        }
    }
}

/// A party's request whose signatures have been verified.
pub struct VerifiedRequest {
    pub exchange: ExchangeId,
    pub nro: Signed<Nro>,
    pub party: ClientQuotaKey,
    pub signer: KeyId,
    pub now: Timestamp,
}

/// Verifies the NRO and the requester of an exchange in this view. `evidence` is what came with the request, if any.
pub fn admit(
    view: &View,
    level: FeatureLevel,
    method: Method,
    signed: &[u8],
    nro: &[u8],
    evidence: Option<&[u8]>,
) -> Result<VerifiedRequest, Status> {
    let now = clock::now();
    let nro =
        evidence::check_nro_at(level, view, nro, now).map_err(|fault| error::evidence("nro", &fault))?;
    let request =
        request::check(view, method, signed, &nro, evidence, now).map_err(|fault| error::request(&fault))?;
    let party = ClientQuotaKey::of(view, &request, &nro, now);
    let signer = request.signer().leaf_key().key_id();
    Ok(VerifiedRequest { exchange: nro.payload().terms.exchange(), nro, party, signer, now })
}

fn under_revoked(certificate: Digest) -> Status {
    let message = format!("certificate {certificate} was revoked: new requests that rely on it are rejected");
    error::bad_field("evidence", "certificate", message)
}

#[derive(Clone)]
pub struct RequestCoordinator {
    pub view: Arc<View>,
    pub ledger: Ledger,
    pub consensus: consensus::RaftHandle,
    pub sequencer: sequencer::SequencerHandle,
    pub peers: Arc<MemberClients>,
    pub witness: signing::SigningHandle,
    pub collector: SignatureShareCollector,
    /// Receives the exchanges for which too few members give their signature shares.
    pub rounds: voting_rounds::NewRoundTrigger,
    /// Probes the leader, and suspects it if it makes no progress.
    pub trials: LeaderProbes,
    pub timers: leader_stall_timers::ProgressTimers,
    /// Whether the parties' requests are accepted.
    pub drain: DrainState,
    pub space: disk_space::DiskSpaceHandle,
    /// Counts the commands that wait to be ordered.
    pub waiting: UncommittedRequestCounter,
}

impl RequestCoordinator {
    /// Verifies the NRO and the requester. `evidence` is what came with the request, if any.
    pub fn admit(
        &self,
        method: Method,
        signed: &[u8],
        nro: &[u8],
        evidence: Option<&[u8]>,
    ) -> Result<VerifiedRequest, Status> {
        let started = Instant::now();
        let admitted = admit(&self.view, self.ledger.level(&self.view), method, signed, nro, evidence)?;
        metrics::stage("admit", started.elapsed());
        Ok(admitted)
    }

    /// Verifies the evidence for a verdict, and builds the command to submit.
    pub fn demand(
        &self,
        admitted: &VerifiedRequest,
        verdict: Verdict,
        evidence: Option<Vec<u8>>,
    ) -> Result<ClientCommand, Status> {
        let (level, nro) = (self.ledger.level(&self.view), &admitted.nro);
        evidence::check_evidence_at(level, &self.view, verdict, nro, evidence.as_deref(), admitted.now)
            .map_err(|fault| error::evidence("evidence", &fault))?;
        let revoked =
            revoked(&self.ledger, &[], verdict, nro, evidence.as_deref()).map_err(error::internal)?;
        if let Some(certificate) = revoked {
            return Err(under_revoked(certificate));
        }
        let demand = ClientCommand { verdict, nro: admitted.nro.bytes().to_vec(), evidence };
        self.check_revocations(&demand)?;
        Ok(demand)
    }

    /// Rejects a command that relies on a revoked certificate, unless the mail has a quorum certificate, which a
    /// later round must repeat.
    fn check_revocations(&self, demand: &ClientCommand) -> Result<(), Status> {
        let ClientCommand { verdict, nro, evidence } = demand;
        let forbidden = self.ledger.tenure().revocations().forbid(*verdict, nro, evidence.as_deref());
        let Some(certificate) = forbidden else { return Ok(()) };
        let exchange = Signed::<Nro>::parse(nro).map_err(error::internal)?.payload().terms.exchange();
        let is_certified = self.is_certified_anywhere(&exchange).map_err(error::internal)?;
        if is_certified { Ok(()) } else { Err(under_revoked(certificate)) }
    }

    /// Whether this member has a quorum certificate for the mail, of any round, branch or epoch.
    fn is_certified_anywhere(&self, exchange: &ExchangeId) -> Result<bool, signing::Error> {
        Ok(self.witness.stored().has_certificate(exchange)?
            || self.witness.has_inherited_certificate(exchange)?)
    }

    /// Drives a command that [`Self::demand`] has verified to its verdict and token, or returns the existing verdict.
    pub async fn decide(
        &self,
        admitted: &VerifiedRequest,
        demand: &ClientCommand,
    ) -> Result<(DecidedMailRecord, VerifiedThresholdSignature), Status> {
        if self.stands(&admitted.exchange)? {
            return self.finish(&admitted.exchange).await;
        }
        self.space.check()?;
        self.ledger.tenure().until_votable(&demand.nro).await;
        let revocations = self.ledger.tenure().revocations();
        if !revocations.is_complete() {
            // The deadline may pass meanwhile. The wait is not the leader's fault, so no timer runs.
            self.check_time(admitted, demand).await?;
            revocations.completed().await;
        }
        let whole = Instant::now();
        self.check_time(admitted, demand).await?;
        let started = Instant::now();
        Box::pin(self.order(Some(&admitted.exchange), demand).instrument(step!("order"))).await?;
        metrics::stage("order", started.elapsed());
        let finished = Box::pin(self.finish_since(&admitted.exchange, started)).await?;
        metrics::stage("whole", whole.elapsed());
        Ok(finished)
    }

    /// Whether this node's ledger has a verdict for the exchange.
    pub fn stands(&self, exchange: &ExchangeId) -> Result<bool, Status> {
        Ok(self.ledger.standing(exchange).map_err(error::internal)?.is_some())
    }

    /// Whether this server may answer "undecided". It may not while it lacks entries that it once had, or when an
    /// earlier epoch may have released a token that this one has yet to reproduce. If a fork has removed a certified
    /// verdict, this starts to make its token for the caller's retry.
    pub fn may_deny(&self, exchange: &ExchangeId) -> Result<(), Status> {
        let recovering = self.consensus.recovering();
        let state = self.witness.engine(|engine| engine.state().clone());
        let doubt = self.witness.stored().doubt(exchange, &state, recovering).map_err(error::internal)?;
        if doubt.is_some()
            && self.witness.stored().has_certificate(exchange).map_err(error::internal)?
            && let Some(attempt) = self.collector.attempt_outside_ledger(*exchange)
        {
            let mut leader = self.consensus.watch_leader();
            tokio::spawn(async move {
                tokio::select! {
                    () = attempt => {}
                    // Raft has stopped, and this task must not keep the databases open.
                    _ = leader.wait_for(|_| false) => {}
                }
            });
        }
        doubt.map_or(Ok(()), |doubt| Err(error::unavailable(doubt.to_string())))
    }

    /// Whether the grace period has ended, by this node's clock.
    pub fn is_due(&self, admitted: &VerifiedRequest) -> bool {
        let expires = admitted.nro.payload().terms.expires;
        admitted.now >= expires.plus(self.view.parameters().grace)
    }

    /// Rejects early a receipt that every node would reject as too late, and records the arrival time of one that is
    /// close to its deadline.
    pub async fn check_time(&self, admitted: &VerifiedRequest, demand: &ClientCommand) -> Result<(), Status> {
        if demand.verdict != Verdict::Released {
            return Ok(());
        }
        let (now, parameters) = (admitted.now, self.view.parameters());
        let expires = admitted.nro.payload().terms.expires;
        // The leader's clock decides, and it may be behind this one by the skew.
        if now >= expires.plus(parameters.skew) {
            return Err(error::too_late(expires, now));
        }
        // Only a receipt that might come too late needs a witness that it did not.
        if now < expires && now.distance(expires).millis() <= self.near_millis() {
            let (nro, nrr) = (demand.nro.clone(), demand.evidence.clone().unwrap_or_default());
            let kept = self.witness.saw_receipt(&admitted.exchange, now, nro, nrr).await;
            kept.map_err(error::internal)?;
        }
        Ok(())
    }

    /// How long before its deadline a receipt might be ordered too late.
    pub fn near_millis(&self) -> u64 {
        let parameters = self.view.parameters();
        parameters.skew.millis() * 2 + parameters.grace.millis()
    }

    /// Submits a command to the leader until the ledger has decided on it, or has a verdict on `exchange`. Has no
    /// timeout.
    async fn order(&self, exchange: Option<&ExchangeId>, demand: &ClientCommand) -> Result<(), Status> {
        self.ledger.tenure().revocations().completed().await;
        self.check_revocations(demand)?;
        let (command, _waits) = (Command::Party(demand.clone()), self.waiting.enter());
        // The votes on a resubmitted or inherited request may split under any leader.
        let goal = if exchange.is_some() { Goal::Certified } else { Goal::Recorded };
        loop {
            // Only the leader's answer may have been lost.
            if exchange.map(|exchange| self.stands(exchange)).transpose()? == Some(true) {
                return Ok(());
            }
            if self.ledger.tenure().rejects(&demand.nro) {
                return Err(error::unavailable(
                    "a reconfiguration is moving this mail to the cluster's new members: retry",
                ));
            }
            let result = match self.submit_timed(&command, goal).await {
                Ok(result) => result,
                Err(problem) => {
                    debug!(problem, "failed to commit a command to the Raft log; retrying");
                    self.consensus.leader_changed(RETRY).await;
                    continue;
                }
            };
            let time = Timestamp::from_millis(result.time_millis).unwrap_or(Timestamp::EPOCH);
            let refuses = matches!(result.kind(), Kind::TooLate | Kind::TooEarly | Kind::Invalid);
            if refuses && !self.settles(&result, demand) {
                debug!(?result, "the leader rejected a valid command; retrying");
                tokio::time::sleep(RETRY).await;
                continue;
            }
            match result.kind() {
                Kind::Decided => return Ok(()),
                Kind::TooLate => {
                    let nro = Signed::<Nro>::parse(&demand.nro);
                    let expires = nro.map_or(Timestamp::EPOCH, |nro| nro.payload().terms.expires);
                    return Err(error::too_late(expires, time));
                }
                Kind::TooEarly => return Err(error::too_early(time)),
                Kind::Invalid => return Err(error::bad_field("evidence", "invalid", result.reason)),
                // Another leader's entry came first: the ledger is further by now. Or the leader lies, as often as it
                // is asked.
                Kind::Void | Kind::Unspecified => tokio::time::sleep(RETRY).await,
            }
        }
    }

    /// Whether this node can confirm the leader's rejection of a command.
    pub(super) fn settles(&self, result: &CommandResult, demand: &ClientCommand) -> bool {
        // It may have been revoked since this node took the command.
        let nro = Signed::<Nro>::parse(&demand.nro).ok();
        let revoked =
            nro.map(|nro| revoked(&self.ledger, &[], demand.verdict, &nro, demand.evidence.as_deref()));
        matches!(revoked, Some(Ok(Some(_))))
            || settles(self.ledger.level(&self.view), &self.view, result, demand, clock::now())
    }

    /// Verifies a command before it is probed. This checks signatures, so it blocks.
    pub(crate) fn verify_command(&self, command: &Command) -> Result<Effect, Status> {
        command_effect::verify(self.ledger.level(&self.view), &self.view, command, clock::now())
    }

    /// Submits a command once, and returns the leader's answer. The leader is [timed](leader_progress_probes) from the
    /// first attempt on, even if the caller stops waiting.
    pub(crate) async fn submit_command(&self, command: &Command) -> Result<CommandResult, String> {
        self.submit_timed(command, Goal::Recorded).await
    }

    async fn submit_timed(&self, command: &Command, goal: Goal) -> Result<CommandResult, String> {
        let stop_timer = self.trials.time(self, command, goal, None);
        let result = self.send_to_leader(command, false).await?;
        if let Some(stop_timer) = stop_timer.filter(|_| is_rejected(self, command, &result)) {
            stop_timer.notify_one();
        }
        Ok(result)
    }

    async fn send_to_leader(&self, command: &Command, is_probe: bool) -> Result<CommandResult, String> {
        let results = match self.sequencer.order(vec![command.clone()]).await {
            Ok(results) => results,
            Err(sequencer::Error::NotLeader { leader: Some(leader) }) => {
                let mut leads = self.consensus.watch_leader();
                let is_other =
                    |now: &Option<Leader>| now.as_ref().is_some_and(|now| now.id != u64::from(leader));
                return tokio::select! {
                    result = self.peers.forward(leader, command), if !is_probe => result,
                    result = self.peers.forward_patiently(leader, command), if is_probe => result,
                    _ = leads.wait_for(is_other) => Err("the leader has changed".to_owned()),
                };
            }
            Err(other) => return Err(other.to_string()),
        };
        results.into_iter().next().ok_or_else(|| "the leader gave no answer for the command".to_owned())
    }

    /// Waits until the verdict is certified, and returns it with its token.
    pub async fn finish(
        &self,
        exchange: &ExchangeId,
    ) -> Result<(DecidedMailRecord, VerifiedThresholdSignature), Status> {
        self.finish_since(exchange, Instant::now()).await
    }

    /// The same for a request whose work began at `since`.
    async fn finish_since(
        &self,
        exchange: &ExchangeId,
        since: Instant,
    ) -> Result<(DecidedMailRecord, VerifiedThresholdSignature), Status> {
        let started = Instant::now();
        let mut missing = None;
        let mut timing = Box::pin(async {
            loop {
                tokio::time::sleep(LATE_TOKEN).await;
                self.trials.time_token(self, *exchange, None);
            }
        });
        loop {
            let frozen = self.ledger.tenure().reached(|stage| matches!(stage, EpochHandoverStage::Frozen));
            let token = tokio::select! {
                token = self.collector.token_since(exchange, since) => token,
                () = &mut timing => continue,
                () = frozen => return Err(error::unavailable("a reconfiguration has moved this mail to the cluster's \
                    new members: retry")),
            };
            match token {
                Ok((exchange, token)) => {
                    metrics::stage("finish", started.elapsed());
                    metrics::verdicts(exchange.leaf.verdict).increment(1);
                    return Ok((exchange, token));
                }
                Err(collect_signature_shares::Error::TooFew { needed, found }) => {
                    debug!(%exchange, needed, found, "too few members sent their share of the threshold signature; \
                        retrying");
                    self.rounds.stuck(*exchange);
                    missing.get_or_insert_with(metrics::GaugeGuard::begin);
                    tokio::time::sleep(RETRY).await;
                }
                Err(other) => return Err(error::internal(&other)),
            }
        }
    }
}

impl CommandProposer for RequestCoordinator {
    fn entries(&self) -> Option<mpsc::Receiver<Bytes>> {
        Some(self.consensus.watch_entries())
    }

    fn leads(&self) -> bool {
        self.consensus.is_leader()
    }

    fn order(&self, command: Command) -> BoxFuture<'static, Result<(), String>> {
        let contact = self.clone();
        Box::pin(async move {
            let result = contact.submit_command(&command).await?;
            match result.kind() {
                Kind::Decided => Ok(()),
                other => Err(format!("{other:?}: {}", result.reason)),
            }
        })
    }
}

impl CommandResubmitter for RequestCoordinator {
    fn bring_in(&self, demand: ClientCommand) -> BoxFuture<'static, Result<(), String>> {
        let contact = self.clone();
        Box::pin(async move {
            let ordered = Self::order(&contact, None, &demand).await;
            ordered.map_err(|status| status.message().to_owned())
        })
    }

    fn due(&self, deadline: Timestamp) -> BoxFuture<'static, ()> {
        let parameters = self.view.parameters();
        // The leader's clock decides, and it may be behind this one by the skew.
        let due = deadline.plus(parameters.grace).plus(parameters.skew);
        Box::pin(async move {
            loop {
                let left = due.millis().saturating_sub(clock::now().millis());
                if left == 0 {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(left).min(LOOK)).await;
            }
        })
    }

    fn order(&self, command: Command) -> BoxFuture<'static, Result<(), String>> {
        CommandProposer::order(self, command)
    }
}
