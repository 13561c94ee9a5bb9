//! Falls back on [direct rounds](crate::direct_rounds) for a request that the log does not answer.
//!
//! # Specification
//!
//! A request waits for the log and for a timer. When that ends, the request gets a driver, even if its client has
//! stopped waiting. Whichever has the token first answers.
//!
//! A leader's "too late" is not final for a receipt that this server has recorded in time: the members may have it too,
//! and would then release the mail. It is passed on only once the driver has asked them.

use std::pin::pin;
use std::time::Duration;

use fairpost_api::tls::ClientIpPrefix;
use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::log_entry::ClientCommand;
use fairpost_witness::direct::Driver;
use fairpost_witness::ledger::DecidedMailRecord;
use tokio::time::sleep;
use tonic::Status;
use tonic_types::StatusExt as _;

use super::{ClientQuotaKey, LATE_TOKEN_THRESHOLD, RequestCoordinator, VerifiedRequest, metrics};
use crate::direct_rounds::{Arrival, DriverRequest, LogResult, RequestEnd, Submission};
use crate::members::error;
use crate::store::VerifiedThresholdSignature;

/// The retry delay for a request that finds no driver free.
const SHED_RETRY_DELAY: Duration = Duration::from_secs(3);

type VerdictAndToken = (DecidedMailRecord, VerifiedThresholdSignature);

/// A client's request that waits for a token.
#[derive(Clone, Copy)]
pub(crate) struct WaitingRequest<'a> {
    pub(crate) source: ClientIpPrefix,
    pub(crate) verified_request: &'a VerifiedRequest,
    /// `None` if the request adds nothing to a verdict that lacks only its token or proof.
    pub(crate) command: Option<&'a ClientCommand>,
}

/// A request whose driver is not due yet. Dropping it, as a cancelled call does, leaves the request to a timer.
struct Fallback<'a> {
    coordinator: &'a RequestCoordinator,
    request: WaitingRequest<'a>,
    arrival: Arrival,
    needs_driver: bool,
}

impl<'a> Fallback<'a> {
    fn new(coordinator: &'a RequestCoordinator, request: WaitingRequest<'a>) -> Self {
        Self { coordinator, request, arrival: coordinator.direct_rounds.arrival(), needs_driver: true }
    }

    /// How long after its arrival the request gets its driver, unless the log makes progress.
    fn start_delay(&self) -> Duration {
        let WaitingRequest { verified_request, command, .. } = self.request;
        let status_query = ClientCommand { verdict: Verdict::Expired, nro: Vec::new(), evidence: None };
        Driver::start_delay(command.unwrap_or(&status_query), verified_request.now)
    }

    fn driver_request(&self) -> DriverRequest {
        let WaitingRequest { source, verified_request, command } = self.request;
        let (ClientQuotaKey::Certified(party) | ClientQuotaKey::NamedBy(party)) = verified_request.party;
        let submission = command.map(|command| {
            let (coordinator, request, submitted_command) =
                (self.coordinator.clone(), verified_request.clone(), command.clone());
            let log_attempt = async move { coordinator.attempt_log(&request, &submitted_command).await };
            Submission { command: command.clone(), arrival: self.arrival, log_attempt: Box::pin(log_attempt) }
        });
        DriverRequest { exchange: verified_request.exchange, source, party, submission }
    }

    async fn drive(&mut self, accepts_too_late: bool) -> Result<RequestEnd, Status> {
        self.needs_driver = false;
        let driving = self.coordinator.direct_rounds.drive(self.driver_request(), accepts_too_late);
        Box::pin(driving).await.map_err(error::internal)
    }

    /// Waits for a proof from direct rounds: another member's, or that of this request's driver once that is due.
    async fn wait_for_proof(&mut self) -> Result<VerdictAndToken, Status> {
        let (coordinator, exchange) = (self.coordinator, &self.request.verified_request.exchange);
        let start_delay = self.start_delay();
        sleep(start_delay.min(LATE_TOKEN_THRESHOLD)).await;
        let drive = async {
            coordinator.direct_rounds.wait_until_due(self.arrival, start_delay).await;
            let _ = self.drive(false).await;
            // Without a driver, the log or another member may still answer.
            std::future::pending().await
        };
        tokio::select! {
            biased;
            proof = coordinator.wait_for_direct_proof(exchange) => proof,
            never = drive => never,
        }
    }
}

impl Drop for Fallback<'_> {
    fn drop(&mut self) {
        if self.needs_driver {
            self.coordinator.direct_rounds.drive_later(
                self.driver_request(),
                self.arrival,
                self.start_delay(),
            );
        }
    }
}

fn count_verdict((record, token): VerdictAndToken) -> VerdictAndToken {
    metrics::verdict_counter(record.leaf.verdict).increment(1);
    (record, token)
}

impl RequestCoordinator {
    /// Brings a request to its verdict and token, by the log or else by direct rounds.
    pub(crate) async fn decide_either_way(
        &self,
        request: WaitingRequest<'_>,
    ) -> Result<VerdictAndToken, Status> {
        let WaitingRequest { verified_request, command, .. } = request;
        let log_path = async {
            match command {
                Some(command) => self.decide(verified_request, command).await,
                None => self.finish(&verified_request.exchange).await,
            }
        };
        Box::pin(self.with_fallback(request, log_path)).await
    }

    /// Waits for `log_path`, and for direct rounds if that takes too long.
    pub(crate) async fn with_fallback(
        &self,
        request: WaitingRequest<'_>,
        log_path: impl Future<Output = Result<VerdictAndToken, Status>>,
    ) -> Result<VerdictAndToken, Status> {
        let mut log_path = pin!(log_path);
        if !self.direct_rounds.is_enabled() {
            return log_path.await;
        }
        let mut fallback = Fallback::new(self, request);
        let result = tokio::select! {
            biased;
            result = &mut log_path => result,
            result = fallback.wait_for_proof() => result,
        };
        fallback.needs_driver = false;
        match result {
            Err(too_late) if self.is_disputed(&too_late, request.verified_request) => {
                match fallback.drive(true).await? {
                    RequestEnd::Settled(record, token) => Ok(count_verdict((*record, token))),
                    RequestEnd::TooLate => Err(too_late),
                    RequestEnd::Shed | RequestEnd::Stopped => Err(error::unavailable(
                        "the members have not yet agreed whether the receipt arrived in time: retry",
                    )),
                }
            }
            result => result,
        }
    }

    /// Waits until some member's driver settles the mail here.
    pub(crate) async fn wait_for_direct_proof(
        &self,
        exchange: &ExchangeId,
    ) -> Result<VerdictAndToken, Status> {
        self.direct_rounds.wait_for_proof(exchange).await.map(count_verdict).map_err(error::internal)
    }

    /// The command for a mail with a verdict in the ledger, if its driver may need one. A verdict without a token may be
    /// a Byzantine leader's, which no quorum will certify.
    pub(crate) fn command_despite_verdict(
        &self,
        request: &VerifiedRequest,
        verdict: Verdict,
        evidence: Option<Vec<u8>>,
    ) -> Result<Option<ClientCommand>, Status> {
        let is_late = verdict == Verdict::Released && request.now >= request.nro.payload().terms.expires;
        let is_needed = !is_late
            && self.direct_rounds.is_enabled()
            && !self.collector.has_token(&request.exchange).map_err(error::internal)?;
        Ok(is_needed.then(|| self.build_command(request, verdict, evidence).ok()).flatten())
    }

    /// Whether a request for this mail goes straight to a driver, which has its own limits, and so needs no slot in the
    /// admission window.
    pub(crate) fn skips_window(&self, exchange: &ExchangeId) -> bool {
        let direct_rounds = &self.direct_rounds;
        direct_rounds.is_enabled()
            && (direct_rounds.is_log_stalled() || direct_rounds.has_driver(exchange))
            && matches!(self.collector.has_token(exchange), Ok(false))
    }

    /// Gives a request its driver at once, which submits it to the log as well.
    pub(crate) async fn decide_by_driver(
        &self,
        request: WaitingRequest<'_>,
    ) -> Result<VerdictAndToken, Status> {
        let mut too_late = None;
        if let Some(command) = request.command {
            self.space.check()?;
            match self.check_time(request.verified_request, command).await {
                Err(status) if self.is_disputed(&status, request.verified_request) => too_late = Some(status),
                result => result?,
            }
        }
        let timer = metrics::RequestTimer::start();
        let end = Fallback::new(self, request).drive(too_late.is_some()).await?;
        drop(timer);
        match (end, too_late) {
            (RequestEnd::Settled(record, token), _) => Ok(count_verdict((*record, token))),
            (RequestEnd::TooLate, Some(too_late)) => Err(too_late),
            (RequestEnd::Shed, _) => {
                Err(error::overloaded("too many mails are being decided without the log", SHED_RETRY_DELAY))
            }
            // The log has answered the driver, and repeats that answer quickly.
            (RequestEnd::Stopped | RequestEnd::TooLate, _) => self.decide_either_way(request).await,
        }
    }

    /// Whether this is a "too late" for a mail whose receipt this server has recorded in time.
    pub(crate) fn is_disputed(&self, rejection: &Status, request: &VerifiedRequest) -> bool {
        let expires = request.nro.payload().terms.expires;
        self.direct_rounds.is_enabled()
            && rejection.get_details_error_info().is_some_and(|info| info.reason == "TOO_LATE")
            // If the store is unreadable, the receipt may be in it.
            && self.witness.inspect(&request.exchange).map_or(true, |state| {
                state.receipt.is_some_and(|seen_at| seen_at < expires)
            })
    }

    /// Whether the mail is past the log's rounds at this member. Nothing is submitted for it, and no leader owes
    /// anything.
    pub(super) fn has_left_log(&self, exchange: &ExchangeId) -> bool {
        self.direct_rounds.is_enabled()
            && matches!(self.witness.stored_state().has_left_log(exchange), Ok(true))
    }

    /// Whether a quorum has certified the mail in a direct round, so that only its token may be missing.
    pub(crate) fn is_certified_directly(&self, exchange: &ExchangeId) -> bool {
        self.has_left_log(exchange) && matches!(self.witness.has_bundle(exchange), Ok(true))
    }

    /// A driver's attempt to get the token from the log.
    async fn attempt_log(&self, request: &VerifiedRequest, command: &ClientCommand) -> LogResult {
        // Hundreds of drivers would otherwise poll for a leader.
        let _ = self.consensus.watch_leader().wait_for(Option::is_some).await.map(drop);
        let attempt = async {
            Box::pin(self.order(Some(&request.exchange), command)).await?;
            Box::pin(self.wait_for_token(&request.exchange, std::time::Instant::now())).await
        };
        match attempt.await {
            Ok(_) => {
                self.direct_rounds.record_log_token();
                LogResult::Token
            }
            Err(rejection) if self.is_disputed(&rejection, request) => LogResult::Disputed,
            Err(_) => LogResult::Rejected,
        }
    }
}
