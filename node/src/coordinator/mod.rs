//! The request coordinator. The server that a client contacts drives its request through the cluster.
//!
//! # Specification
//!
//! 1. **Admit:** verify everything that the parties signed.
//! 2. **Order:** submit the command to the leader, and retry until it is in the ledger.
//! 3. **Finish:** wait for the quorum certificate, collect signature shares, and combine them into the token.
//!
//! An exchange that already has a verdict goes straight to the last step. Every step is idempotent, so a client may
//! retry after any failure, on any server. If the log does not answer, direct rounds do (`direct_fallback`).

mod command_effect;
mod direct_fallback;
mod leader_duty;
pub(crate) mod leader_progress_probes;
pub(crate) mod leader_stall_timers;
pub(crate) mod metrics;

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use fairpost_api::v1::CommandResult;
use fairpost_api::v1::command_result::Kind;
use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::{self, Nro};
use fairpost_proto::ids::{Digest, ExchangeId, KeyId, Timestamp, Verdict};
use fairpost_proto::log_entry::{ClientCommand, Command};
use fairpost_proto::request::{self, Method};
use fairpost_witness::ledger::{DecidedMailRecord, MailOutcomeLookup as _, revoked};
use futures::future::BoxFuture;
use tokio::sync::mpsc;
use tonic::Status;
use tracing::{Instrument as _, debug};

use self::command_effect::{Effect, confirms_rejection};
pub(crate) use self::direct_fallback::WaitingRequest;
use self::leader_progress_probes::{LeaderProbes, is_rejected};
use crate::consensus::{self, Leader, sequencer};
use crate::direct_rounds::DirectRounds;
use crate::host::clock;
use crate::host::drain::DrainState;
use crate::host::trace_spans::step;
use crate::members::{MemberClients, error};
use crate::recovery::log_fork::CommandResubmitter;
use crate::recovery::log_stall::UncommittedRequestCounter;
use crate::signing::collect_signature_shares::{self, SignatureShareCollector};
use crate::signing::voting_rounds::{self, CommandProposer};
use crate::store::{Ledger, VerifiedThresholdSignature};
use crate::{disk_space, signing};

/// Delay before resubmitting a command when there is no leader.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// Maximum interval between clock readings while waiting for a deadline, because the clock may have been adjusted.
const CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// How long a request waits for a token before it asks for a new round.
const LATE_TOKEN_THRESHOLD: Duration = Duration::from_secs(1);

/// The key under which verified requests are counted against a quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ClientQuotaKey {
    /// Requests from the holder of this key, which a CA has certified.
    Certified(KeyId),
    /// Requests from all recipients that the holder of this key has named, and that no CA has certified.
    NamedBy(KeyId),
}

impl ClientQuotaKey {
    /// The quota that a request counts against: its signer's if a CA has certified that key, otherwise the mail's
    /// sender's.
    fn of(view: &View, request: &Signed<request::Request>, nro: &Signed<Nro>, now: Timestamp) -> Self {
        if request::is_certified(view, request, nro, now) {
            Self::Certified(request.signer().leaf_key().key_id())
        } else {
            Self::NamedBy(nro.payload().terms.sender.key)
        }
    }
}

/// A party's request whose signatures have been verified.
#[derive(Clone)]
pub(crate) struct VerifiedRequest {
    pub exchange: ExchangeId,
    pub nro: Signed<Nro>,
    pub party: ClientQuotaKey,
    pub signer: KeyId,
    pub now: Timestamp,
}

/// Verifies the NRO and the requester of an exchange in this view. `evidence` is what came with the request, if any.
pub(crate) fn admit(
    view: &View,
    method: Method,
    signed_request: &[u8],
    nro: &[u8],
    evidence: Option<&[u8]>,
) -> Result<VerifiedRequest, Status> {
    let now = clock::now();
    let nro = evidence::check_nro(view, nro, now).map_err(|fault| error::evidence("nro", &fault))?;
    let request = request::check(view, method, signed_request, &nro, evidence, now)
        .map_err(|fault| error::request(&fault))?;
    let party = ClientQuotaKey::of(view, &request, &nro, now);
    let signer = request.signer().leaf_key().key_id();
    Ok(VerifiedRequest { exchange: nro.payload().terms.exchange(), nro, party, signer, now })
}

fn revoked_certificate_error(certificate: Digest) -> Status {
    let message = format!("certificate {certificate} was revoked: new requests that rely on it are rejected");
    error::bad_field("evidence", "certificate", message)
}

#[derive(Clone)]
pub(crate) struct RequestCoordinator {
    pub view: Arc<View>,
    pub ledger: Ledger,
    pub consensus: consensus::RaftHandle,
    pub sequencer: sequencer::SequencerHandle,
    pub peers: Arc<MemberClients>,
    pub witness: signing::SigningHandle,
    pub collector: SignatureShareCollector,
    /// Receives the exchanges for which too few members give their signature shares.
    pub rounds: voting_rounds::NewRoundTrigger,
    pub direct_rounds: DirectRounds,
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
    pub(crate) fn admit(
        &self,
        method: Method,
        signed_request: &[u8],
        nro: &[u8],
        evidence: Option<&[u8]>,
    ) -> Result<VerifiedRequest, Status> {
        let started = Instant::now();
        let request = admit(&self.view, method, signed_request, nro, evidence)?;
        metrics::record_stage("admit", started.elapsed());
        Ok(request)
    }

    /// Verifies the evidence for a verdict, and builds the command to submit.
    pub(crate) fn build_command(
        &self,
        request: &VerifiedRequest,
        verdict: Verdict,
        evidence: Option<Vec<u8>>,
    ) -> Result<ClientCommand, Status> {
        let nro = &request.nro;
        evidence::check_evidence(&self.view, verdict, nro, evidence.as_deref(), request.now)
            .map_err(|fault| error::evidence("evidence", &fault))?;
        let revoked =
            revoked(&self.ledger, &[], verdict, nro, evidence.as_deref()).map_err(error::internal)?;
        if let Some(certificate) = revoked {
            return Err(revoked_certificate_error(certificate));
        }
        let command = ClientCommand { verdict, nro: request.nro.bytes().to_vec(), evidence };
        self.check_revocations(&command)?;
        Ok(command)
    }

    /// Rejects a command that relies on a revoked certificate, unless the mail has a quorum certificate, which a
    /// later round must repeat.
    fn check_revocations(&self, command: &ClientCommand) -> Result<(), Status> {
        let ClientCommand { verdict, nro, evidence } = command;
        let revoked_certificate =
            self.ledger.tenure().revocations().find_revoked(*verdict, nro, evidence.as_deref());
        let Some(certificate) = revoked_certificate else { return Ok(()) };
        let exchange = Signed::<Nro>::parse(nro).map_err(error::internal)?.payload().terms.exchange();
        let is_certified = self.is_certified_anywhere(&exchange).map_err(error::internal)?;
        if is_certified { Ok(()) } else { Err(revoked_certificate_error(certificate)) }
    }

    /// Whether this member has a quorum certificate for the mail, of any round, branch or epoch.
    fn is_certified_anywhere(&self, exchange: &ExchangeId) -> Result<bool, signing::Error> {
        Ok(self.witness.stored_state().has_certificate(exchange)?
            || self.witness.has_inherited_certificate(exchange)?)
    }

    /// Drives a command that [`Self::build_command`] has verified to its verdict and token, or returns the existing
    /// verdict.
    pub(crate) async fn decide(
        &self,
        request: &VerifiedRequest,
        command: &ClientCommand,
    ) -> Result<(DecidedMailRecord, VerifiedThresholdSignature), Status> {
        if self.has_verdict(&request.exchange)? {
            return self.finish(&request.exchange).await;
        }
        self.space.check()?;
        let revocations = self.ledger.tenure().revocations();
        if !revocations.is_complete() {
            // The deadline may pass meanwhile. The wait is not the leader's fault, so no timer runs.
            self.check_time(request, command).await?;
            revocations.completed().await;
        }
        let timer = metrics::RequestTimer::start();
        self.check_time(request, command).await?;
        let ordering_started_at = Instant::now();
        Box::pin(self.order(Some(&request.exchange), command).instrument(step!("order"))).await?;
        metrics::record_stage("order", ordering_started_at.elapsed());
        let record_and_token = Box::pin(self.finish_since(&request.exchange, ordering_started_at)).await?;
        timer.record_new_verdict();
        self.direct_rounds.record_log_token();
        Ok(record_and_token)
    }

    /// Whether this node's ledger has a verdict for the exchange.
    pub(crate) fn has_verdict(&self, exchange: &ExchangeId) -> Result<bool, Status> {
        Ok(self.ledger.standing(exchange).map_err(error::internal)?.is_some())
    }

    /// Whether this server may answer "undecided". It may not while it lacks entries that it once had, or when an
    /// earlier epoch may have released a token that this one has yet to reproduce. If a fork has removed a certified
    /// verdict, this starts to make its token for the caller's retry.
    pub(crate) fn may_deny(&self, exchange: &ExchangeId) -> Result<(), Status> {
        let recovery_reason = self.consensus.recovering();
        let state = self.witness.engine(|engine| engine.state().clone());
        let reason_to_doubt = self
            .witness
            .stored_state()
            .denial_obstacle(exchange, &state, recovery_reason)
            .map_err(error::internal)?;
        if reason_to_doubt.is_some()
            && self.witness.stored_state().has_certificate(exchange).map_err(error::internal)?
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
        reason_to_doubt.map_or(Ok(()), |reason_to_doubt| Err(error::unavailable(reason_to_doubt.to_string())))
    }

    /// Whether the grace period has ended, by this node's clock.
    pub(crate) fn is_due(&self, request: &VerifiedRequest) -> bool {
        let expires = request.nro.payload().terms.expires;
        request.now >= expires.plus(self.view.parameters().grace)
    }

    /// Rejects early a receipt that every node would reject as too late, and records the arrival time of one that is
    /// close to its deadline.
    pub(crate) async fn check_time(
        &self,
        request: &VerifiedRequest,
        command: &ClientCommand,
    ) -> Result<(), Status> {
        if command.verdict != Verdict::Released {
            return Ok(());
        }
        let (now, parameters) = (request.now, self.view.parameters());
        let expires = request.nro.payload().terms.expires;
        // The leader's clock decides, and it may be behind this one by the skew.
        if now >= expires.plus(parameters.skew) {
            return Err(error::too_late(expires, now));
        }
        // Only a receipt that might be ordered after its deadline needs a durable record of its timely arrival.
        if now < expires && now.distance(expires).millis() <= self.near_millis() {
            let (nro, nrr) = (command.nro.clone(), command.evidence.clone().unwrap_or_default());
            let result = self.witness.saw_receipt(&request.exchange, now, nro, nrr).await;
            result.map_err(error::internal)?;
        }
        Ok(())
    }

    /// How long before its deadline a receipt might be ordered too late.
    pub(crate) fn near_millis(&self) -> u64 {
        let parameters = self.view.parameters();
        parameters.skew.millis() * 2 + parameters.grace.millis()
    }

    /// Submits a command to the leader until the ledger has decided on it, or has a verdict on `exchange`. Has no
    /// timeout.
    async fn order(
        &self,
        exchange: Option<&ExchangeId>,
        client_command: &ClientCommand,
    ) -> Result<(), Status> {
        self.ledger.tenure().revocations().completed().await;
        self.check_revocations(client_command)?;
        let command = Command::Party(client_command.clone());
        let uncommitted_guard = self.waiting.enter();
        loop {
            // An earlier attempt may have succeeded, with only the leader's response lost.
            if exchange.map(|exchange| self.has_verdict(exchange)).transpose()? == Some(true) {
                return Ok(());
            }
            if self.ledger.tenure().has_stopped() {
                return Err(error::unavailable(
                    "a reconfiguration is moving this mail to the cluster's new members: retry",
                ));
            }
            if exchange.is_some_and(|exchange| self.has_left_log(exchange)) {
                // The caller's direct rounds answer instead.
                drop(uncommitted_guard);
                return std::future::pending().await;
            }
            let result = match self.submit_command(&command).await {
                Ok(result) => result,
                Err(problem) => {
                    debug!(problem, "failed to commit a command to the Raft log; retrying");
                    self.consensus.leader_changed(RETRY_DELAY).await;
                    continue;
                }
            };
            let time = Timestamp::from_millis(result.time_millis).unwrap_or(Timestamp::EPOCH);
            let is_rejection = matches!(result.kind(), Kind::TooLate | Kind::TooEarly | Kind::Invalid);
            if is_rejection && !self.confirms_rejection(&result, client_command) {
                debug!(?result, "the leader rejected a valid command; retrying");
                tokio::time::sleep(RETRY_DELAY).await;
                continue;
            }
            match result.kind() {
                Kind::Decided => return Ok(()),
                Kind::TooLate => {
                    let nro = Signed::<Nro>::parse(&client_command.nro);
                    let expires = nro.map_or(Timestamp::EPOCH, |nro| nro.payload().terms.expires);
                    return Err(error::too_late(expires, time));
                }
                Kind::TooEarly => return Err(error::too_early(time)),
                Kind::Invalid => return Err(error::bad_field("evidence", "invalid", result.reason)),
                // The entry was ignored because another leader's came first, so retry. The delay prevents a busy loop
                // if a Byzantine leader always answers this way.
                Kind::Void | Kind::Unspecified => tokio::time::sleep(RETRY_DELAY).await,
            }
        }
    }

    /// Whether this node can confirm the leader's rejection of a command.
    pub(super) fn confirms_rejection(&self, result: &CommandResult, command: &ClientCommand) -> bool {
        // A party's certificate may have been revoked since this server admitted the command.
        let nro = Signed::<Nro>::parse(&command.nro).ok();
        let revoked =
            nro.map(|nro| revoked(&self.ledger, &[], command.verdict, &nro, command.evidence.as_deref()));
        matches!(revoked, Some(Ok(Some(_)))) || confirms_rejection(&self.view, result, command, clock::now())
    }

    /// Verifies a command before it is probed. This checks signatures, so it blocks.
    pub(crate) fn verify_command(&self, command: &Command) -> Result<Effect, Status> {
        command_effect::verify(&self.view, command, clock::now())
    }

    /// Submits a command once, and returns the leader's answer. The leader is [timed](leader_progress_probes) from the
    /// first attempt on, even if the caller stops waiting.
    pub(crate) async fn submit_command(&self, command: &Command) -> Result<CommandResult, String> {
        let stop_timer = self.trials.start_timer(self, command);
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
                let mut leader_watch = self.consensus.watch_leader();
                let is_other_leader = |current: &Option<Leader>| {
                    current.as_ref().is_some_and(|current| current.id != u64::from(leader))
                };
                return tokio::select! {
                    result = self.peers.forward(leader, command), if !is_probe => result,
                    result = self.peers.forward_patiently(leader, command), if is_probe => result,
                    _ = leader_watch.wait_for(is_other_leader) => Err("the leader has changed".to_owned()),
                };
            }
            Err(other) => return Err(other.to_string()),
        };
        results.into_iter().next().ok_or_else(|| "the leader gave no answer for the command".to_owned())
    }

    /// Waits until the verdict is certified, and returns it with its token.
    pub(crate) async fn finish(
        &self,
        exchange: &ExchangeId,
    ) -> Result<(DecidedMailRecord, VerifiedThresholdSignature), Status> {
        let _timer = metrics::RequestTimer::start();
        self.finish_since(exchange, Instant::now()).await
    }

    /// Like [`Self::finish`], for a request whose processing began at `request_started_at`.
    async fn finish_since(
        &self,
        exchange: &ExchangeId,
        request_started_at: Instant,
    ) -> Result<(DecidedMailRecord, VerifiedThresholdSignature), Status> {
        let started = Instant::now();
        let (record, token) = self.wait_for_token(exchange, request_started_at).await?;
        metrics::record_stage("finish", started.elapsed());
        metrics::verdict_counter(record.leaf.verdict).increment(1);
        Ok((record, token))
    }

    async fn wait_for_token(
        &self,
        exchange: &ExchangeId,
        request_started_at: Instant,
    ) -> Result<(DecidedMailRecord, VerifiedThresholdSignature), Status> {
        let mut missing_shares_gauge = None;
        let mut report_late_token = Box::pin(async {
            loop {
                tokio::time::sleep(LATE_TOKEN_THRESHOLD).await;
                if !self.has_left_log(exchange) {
                    self.rounds.report_stuck(*exchange);
                }
            }
        });
        loop {
            let frozen = self.ledger.tenure().frozen();
            let token = tokio::select! {
                token = self.collector.token_since(exchange, request_started_at) => token,
                () = &mut report_late_token => continue,
                () = frozen => return Err(error::unavailable("a reconfiguration has moved this mail to the cluster's \
                    new members: retry")),
            };
            match token {
                Ok(record_and_token) => return Ok(record_and_token),
                Err(collect_signature_shares::Error::TooFew { needed, found }) => {
                    debug!(%exchange, needed, found, "too few members sent their share of the threshold signature; \
                        retrying");
                    self.rounds.report_stuck(*exchange);
                    missing_shares_gauge.get_or_insert_with(metrics::GaugeGuard::begin);
                    tokio::time::sleep(RETRY_DELAY).await;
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
        let coordinator = self.clone();
        Box::pin(async move {
            let result = coordinator.submit_command(&command).await?;
            match result.kind() {
                Kind::Decided => Ok(()),
                other => Err(format!("{other:?}: {}", result.reason)),
            }
        })
    }
}

impl CommandResubmitter for RequestCoordinator {
    /// Submits a command from a truncated fork or an earlier epoch until the ledger has decided on it.
    fn bring_in(&self, command: ClientCommand) -> BoxFuture<'static, Result<(), String>> {
        let coordinator = self.clone();
        Box::pin(async move {
            let result = Self::order(&coordinator, None, &command).await;
            result.map_err(|status| status.message().to_owned())
        })
    }

    /// Waits until any honest leader would let a mail with this deadline expire.
    fn due(&self, deadline: Timestamp) -> BoxFuture<'static, ()> {
        let parameters = self.view.parameters();
        // The leader's clock decides, and it may be behind this one by the skew.
        let expirable_at = deadline.plus(parameters.grace).plus(parameters.skew);
        Box::pin(async move {
            loop {
                let remaining_millis = expirable_at.millis().saturating_sub(clock::now().millis());
                if remaining_millis == 0 {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(remaining_millis).min(CLOCK_CHECK_INTERVAL)).await;
            }
        })
    }

    fn order(&self, command: Command) -> BoxFuture<'static, Result<(), String>> {
        CommandProposer::order(self, command)
    }

    fn is_decided_directly(&self, exchange: &ExchangeId) -> bool {
        self.has_left_log(exchange)
    }
}
