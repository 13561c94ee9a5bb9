//! The service for senders and recipients, within one epoch. [`epoch_router`] finds the epoch.

mod compare_peer_responses;
pub mod epoch_router;
pub(crate) mod load_shedding;
mod request_forwarding;
mod verify_peer_responses;

use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use fairpost_api::tls::ClientIpPrefix;
use fairpost_api::v1::exchange_server::Exchange as Service;
use fairpost_api::v1::{Outcome, PartyRequest, PostingParts, ProofParts, ShareParts, State};
use fairpost_proto::cose;
use fairpost_proto::delivery_terms::DeliveryTerms;
use fairpost_proto::evidence::Nro;
use fairpost_proto::ids::{self, ExchangeId, Timestamp, Verdict};
use fairpost_proto::log_entry::ClientCommand;
use fairpost_proto::proof_of_posting::PostingConfirmation;
use fairpost_proto::request::Method;
use fairpost_proto::vote::QuorumCertificate;
use fairpost_witness::keys::IdentityKey;
use fairpost_witness::ledger::{DecidedMailRecord, RecordedMailOutcome};
use fairpost_witness::records::is_erasable;
use futures::stream::BoxStream;
use tokio::task::unconstrained;
use tonic::{Request, Response, Status};
use tracing::field::Empty;
use tracing::{Instrument as _, Span};

use super::admission::concurrency_limit::AdmissionPermit;
use super::admission::layer::InFlightRequestPermit;
use super::admission::{Admission, Client, ClientId, WorkPermit};
use super::coordinator::{RequestCoordinator, VerifiedRequest, WaitingRequest};
use super::watch::WatchStreamLimiter;
use crate::host::clock;
use crate::host::trace_spans::{TARGET, step};
use crate::members::error::{self, GrpcResult};
use crate::signing;
use crate::store::VerifiedThresholdSignature;

/// The minimum time before its deadline at which a receipt becomes urgent: longer than the SDK retries.
const MIN_URGENCY_PERIOD: ids::Span = ids::Span::from_seconds(60);

pub(crate) struct MailRequestService {
    contact: RequestCoordinator,
    admission: Arc<Admission>,
    watchers: WatchStreamLimiter,
    identity: Arc<IdentityKey>,
    max_request_timeout: Duration,
}

/// A verified request and its work permit.
struct AdmittedRequest {
    verified_request: VerifiedRequest,
    /// The command to submit. `None` for a query, or if the exchange already has a verdict.
    command: Option<ClientCommand>,
    source: ClientIpPrefix,
    work_permit: Option<WorkPermit>,
}

impl AdmittedRequest {
    const fn waiting_request(&self) -> WaitingRequest<'_> {
        let Self { verified_request, command, source, .. } = self;
        WaitingRequest { source: *source, verified_request, command: command.as_ref() }
    }
}

impl MailRequestService {
    /// Requests whose callers set no deadline, or a later one, end after `max_request_timeout`.
    pub(crate) fn new(
        contact: RequestCoordinator,
        admission: Arc<Admission>,
        watchers: WatchStreamLimiter,
        identity: Arc<IdentityKey>,
        max_request_timeout: Duration,
    ) -> Self {
        Self { contact, admission, watchers, identity, max_request_timeout }
    }

    /// Signs this node's confirmation that it has seen the NRO at the current time.
    fn sign_posting_confirmation(&self, verified_request: &VerifiedRequest) -> PostingParts {
        let view = &self.contact.view;
        let (cluster, epoch, nro) = (view.cluster(), view.epoch(), verified_request.nro.digest());
        let posting = PostingConfirmation { cluster, epoch, nro, time: clock::now() };
        let signed_posting = self.identity.sign(posting);
        PostingParts { posting: signed_posting.bytes().to_vec() }
    }

    /// Verifies the signed request, and the evidence for `verdict` if the exchange is still undecided, then waits for a
    /// work permit. Releases `permit` if it has to wait, because one party's backlog could otherwise fill the window.
    async fn admit(
        &self,
        method: Method,
        verdict: Option<Verdict>,
        request: Request<PartyRequest>,
        permit: &mut Option<AdmissionPermit>,
    ) -> Result<AdmittedRequest, Status> {
        if self.contact.drain.is_drained() {
            return Err(error::unavailable(
                "this server is not accepting requests at the moment: try another server",
            ));
        }
        let client = Client::from_request(&request);
        let PartyRequest { request, nro, evidence } = request.into_inner();
        let evidence = Some(evidence).filter(|evidence| !evidence.is_empty());
        let contact = self.contact.clone();
        let signed_request = request.clone();
        let verification = self.admission.run_check(&client, &request, move || {
            let verified_request = contact.admit(method, &signed_request, &nro, evidence.as_deref())?;
            let command = match verdict {
                Some(verdict) if !contact.has_verdict(&verified_request.exchange)? => {
                    match contact.build_command(&verified_request, verdict, evidence) {
                        // As with a verdict in the ledger, a later revocation changes nothing.
                        Err(_) if contact.is_certified_directly(&verified_request.exchange) => None,
                        command => Some(command?),
                    }
                }
                Some(verdict) => contact.command_despite_verdict(&verified_request, verdict, evidence)?,
                None => None,
            };
            Ok((verified_request, command))
        });
        let started_at = Instant::now();
        let (verified_request, command) = verification.await?;
        // Without direct rounds, nothing ends the requests that a stalled log keeps in the window.
        if permit.is_some() && self.contact.direct_rounds.is_enabled() {
            self.admission.window.record_verification(started_at.elapsed());
        }
        let mut work_permit =
            pin!(self.admission.acquire_work_permit(&client, ClientId::Party(verified_request.party)));
        let work_permit = match futures::poll!(unconstrained(work_permit.as_mut())) {
            Poll::Ready(work_permit) => work_permit?,
            Poll::Pending => {
                *permit = None;
                work_permit.await?
            }
        };
        Ok(AdmittedRequest {
            verified_request,
            command,
            source: client.source,
            work_permit: Some(work_permit),
        })
    }

    /// Like [`Self::admit`], for a request that submits no command.
    async fn admit_query(
        &self,
        method: Method,
        request: Request<PartyRequest>,
    ) -> Result<AdmittedRequest, Status> {
        self.admit(method, None, request, &mut None).await
    }

    /// Waits for a slot in the window before the request is verified. Returns `None` if the request is to be verified
    /// first, because it claims to be urgent, needs no slot, or is malformed.
    async fn acquire_slot_unverified(
        &self,
        method: Method,
        request: &Request<PartyRequest>,
    ) -> Result<Option<AdmissionPermit>, Status> {
        let source = Client::from_request(request).source;
        if let Some(permit) = self.admission.window.try_acquire(source) {
            return Ok(Some(permit));
        }
        match self.non_urgent_exchange(method, request.get_ref()) {
            Some(exchange) if !self.has_token(&exchange)? => {
                self.acquire_slot(source, method, &exchange, false).await.map(Some)
            }
            _ => Ok(None),
        }
    }

    /// The exchange of a request that may be queued or shed before it is verified: well-formed, not urgent, and for the log.
    fn non_urgent_exchange(&self, method: Method, request: &PartyRequest) -> Option<ExchangeId> {
        let terms = claimed_terms(request).filter(|terms| !self.is_urgent(method, terms));
        terms.map(|terms| terms.exchange()).filter(|exchange| !self.contact.skips_window(exchange))
    }

    /// The rejection that [`Self::acquire_slot_unverified`] would return at once for a new exchange, if any.
    fn shed_at_once(&self, source: ClientIpPrefix, method: Method, request: &PartyRequest) -> Option<Status> {
        let exchange = self.non_urgent_exchange(method, request)?;
        if self.contact.has_verdict(&exchange).ok()? {
            return None;
        }
        self.admission.window.shed_if_last(source, (method, &exchange, false))
    }

    /// Waits for a slot in the admission window.
    async fn acquire_slot(
        &self,
        source: ClientIpPrefix,
        method: Method,
        exchange: &ExchangeId,
        is_urgent: bool,
    ) -> Result<AdmissionPermit, Status> {
        // Once the exchange has a verdict, another contact is probably making its token. The key changes then, so that
        // a retry loses the queue priority of its earlier attempts.
        let request_key = (method, exchange, self.contact.has_verdict(exchange)?);
        self.admission.window.acquire(source, request_key, is_urgent).await
    }

    /// Whether this is a receipt that can't wait for many retries.
    fn is_urgent(&self, method: Method, terms: &DeliveryTerms) -> bool {
        let millis_left = terms.expires.millis().saturating_sub(clock::now().millis());
        method == Method::Redeem
            && (1..=self.contact.near_millis().max(MIN_URGENCY_PERIOD.millis())).contains(&millis_left)
    }

    fn has_token(&self, exchange: &ExchangeId) -> Result<bool, Status> {
        self.contact.collector.has_token(exchange).map_err(error::internal)
    }

    /// Returns the verdict with its token. Producing either requires a slot in the window, unless a driver does that.
    async fn verdict_with_token(
        &self,
        admitted_request: &mut AdmittedRequest,
        method: Method,
        mut permit: Option<AdmissionPermit>,
    ) -> Result<(DecidedMailRecord, VerifiedThresholdSignature), Status> {
        let exchange = admitted_request.verified_request.exchange;
        let mut skips_window = self.contact.skips_window(&exchange);
        let AdmittedRequest { verified_request, command, source, .. } = &*admitted_request;
        if let Some(command) = command.as_ref().filter(|_| permit.is_none() && !skips_window) {
            // Record the receipt's arrival time first, so that it counts as timely here even if it is shed.
            match self.contact.check_time(verified_request, command).await {
                Err(too_late) if self.contact.is_disputed(&too_late, verified_request) => skips_window = true,
                result => result?,
            }
        }
        if skips_window {
            // The request only waits, for many seconds, and a party has few work permits.
            drop((permit, admitted_request.work_permit.take()));
            return Box::pin(self.contact.decide_by_driver(admitted_request.waiting_request())).await;
        }
        if permit.is_none() && (command.is_some() || !self.has_token(&exchange)?) {
            let is_urgent =
                command.is_some() && self.is_urgent(method, &verified_request.nro.payload().terms);
            permit = Some(self.acquire_slot(*source, method, &exchange, is_urgent).await?);
        }
        let verdict_and_token = self.contact.decide_either_way(admitted_request.waiting_request()).await?;
        if let Some(permit) = permit.filter(|_| command.is_some()) {
            permit.complete();
        }
        Ok(verdict_and_token)
    }

    async fn submit(
        &self,
        method: Method,
        verdict: Verdict,
        request: Request<PartyRequest>,
    ) -> GrpcResult<Outcome> {
        let timeout = request_timeout(&request, self.max_request_timeout);
        let span = tracing::debug_span!(target: TARGET, "submit", %verdict, exchange = Empty);
        let work = async {
            let mut permit = self.acquire_slot_unverified(method, &request).await?;
            let mut admitted_request =
                self.admit(method, Some(verdict), request, &mut permit).instrument(step!("admit")).await?;
            let verified_request = &admitted_request.verified_request;
            Span::current().record("exchange", tracing::field::display(verified_request.exchange));
            if let Some((record, _, token)) = self.received_bundle(&verified_request.exchange).await? {
                return Ok(Response::new(outcome(Some((record, token)))));
            }
            let verdict_and_token = self.verdict_with_token(&mut admitted_request, method, permit).await?;
            Ok(Response::new(outcome(Some(verdict_and_token))))
        };
        with_timeout(timeout, Box::pin(work.instrument(span))).await
    }

    /// The verdict, quorum certificate and token from a bundle or a truncated entry, if the ledger has no such verdict.
    async fn received_bundle(
        &self,
        exchange: &ExchangeId,
    ) -> Result<Option<(DecidedMailRecord, QuorumCertificate, VerifiedThresholdSignature)>, Status> {
        self.contact.collector.received_bundle(exchange).await.map_err(error::internal)
    }

    /// Returns the recorded verdict, or expires the mail if its deadline and grace period have passed.
    async fn current_verdict(
        &self,
        admitted_request: &mut AdmittedRequest,
        method: Method,
    ) -> Result<Option<(DecidedMailRecord, VerifiedThresholdSignature)>, Status> {
        let verified_request = &admitted_request.verified_request;
        if let Some((record, _, token)) = self.received_bundle(&verified_request.exchange).await? {
            return Ok(Some((record, token)));
        }
        if self.contact.has_verdict(&verified_request.exchange)?
            || self.contact.is_certified_directly(&verified_request.exchange)
        {
            return self.verdict_with_token(admitted_request, method, None).await.map(Some);
        }
        if !self.contact.is_due(verified_request) {
            // The mail has not expired. Answer "undecided", unless this server may be missing a verdict.
            return self.contact.may_deny(&verified_request.exchange).map(|()| None);
        }
        admitted_request.command =
            Some(self.contact.build_command(verified_request, Verdict::Expired, None)?);
        match self.verdict_with_token(admitted_request, method, None).await {
            Ok(verdict_and_token) => Ok(Some(verdict_and_token)),
            // The leader's clock is behind this node's, so the mail has not expired there yet.
            Err(status) if status.code() == tonic::Code::FailedPrecondition => {
                self.contact.may_deny(&admitted_request.verified_request.exchange).map(|()| None)
            }
            Err(status) => Err(status),
        }
    }

    async fn proof(
        &self,
        admitted_request: &mut AdmittedRequest,
        timeout: Duration,
    ) -> Result<ProofParts, Status> {
        let (exchange, witness) = (admitted_request.verified_request.exchange, &self.contact.witness);
        // The ledger says when evidence is erased, unless it lacks the verdict, or a direct round has overtaken it.
        if (self.contact.is_certified_directly(&exchange) || self.received_bundle(&exchange).await?.is_some())
            && let Some(proof) = self.proof_outside_ledger(&exchange).await?
        {
            return Ok(proof);
        }
        let Some((record, token)) = self.current_verdict(admitted_request, Method::Proof).await? else {
            return Err(undecided_error());
        };
        if let Some(deleted_at) = record.dropped {
            return Err(evidence_deleted_error(deleted_at));
        }
        if let Some(certificate) = witness.certificate(&record).map_err(error::internal)? {
            return Ok(proof_parts(record, &certificate, token));
        }
        // No quorum may ever certify the ledger's leaf, although another leaf has the same verdict.
        if let Some(proof) = self.proof_outside_ledger(&exchange).await? {
            return Ok(proof);
        }
        // A token from another member comes without its quorum certificate, which the witness fetches while a caller
        // waits. Time out before the caller does, so that it is told to try another server.
        let log_path = async {
            let certified_outcome = witness.certified(&exchange).await.map_err(error::internal)?;
            Ok((self.with_evidence(&certified_outcome)?, token))
        };
        let request = WaitingRequest { command: None, ..admitted_request.waiting_request() };
        let certification =
            tokio::time::timeout(timeout / 10 * 9, self.contact.with_fallback(request, log_path));
        let (certified_record, _) = certification.await.map_err(|_| missing_certificate_error())??;
        if let Some(certificate) = witness.certificate(&certified_record).map_err(error::internal)? {
            return Ok(proof_parts(record, &certificate, token));
        }
        self.proof_outside_ledger(&exchange).await?.ok_or_else(missing_certificate_error)
    }

    async fn proof_outside_ledger(&self, exchange: &ExchangeId) -> Result<Option<ProofParts>, Status> {
        let proof = self.contact.collector.proof_outside_ledger(exchange).await.map_err(error::internal)?;
        let Some((record, certificate, token)) = proof else { return Ok(None) };
        // A bundle that arrives late must not bring back what the ledger has erased.
        let ledger_record = self.contact.ledger.exchange(exchange).map_err(error::internal)?;
        let is_past_retention =
            is_erasable(record.leaf.time, self.contact.view.parameters().retention, clock::now());
        let erased_in_ledger = ledger_record.and_then(|record| record.dropped).filter(|_| is_past_retention);
        match record.dropped.or(erased_in_ledger) {
            Some(deleted_at) => Err(evidence_deleted_error(deleted_at)),
            None => Ok(Some(proof_parts(record, &certificate, token))),
        }
    }

    fn with_evidence(&self, recorded_outcome: &RecordedMailOutcome) -> Result<DecidedMailRecord, Status> {
        self.contact.ledger.with_evidence(recorded_outcome).map_err(error::internal)
    }

    /// This node's signature share, once it may be released, with the evidence and quorum certificate that justify it.
    async fn signature_share(
        &self,
        verified_request: &VerifiedRequest,
        timeout: Duration,
    ) -> Result<ShareParts, Status> {
        if !self.contact.has_verdict(&verified_request.exchange)? {
            self.contact.may_deny(&verified_request.exchange)?;
            return Err(undecided_error());
        }
        let witness = self.contact.witness.clone();
        if let Some(reason) = witness.cannot_sign_reason() {
            return Err(error::unavailable(reason));
        }
        // Time out before the caller does, so that it receives this more specific error.
        let certified_outcome =
            tokio::time::timeout(timeout / 10 * 9, witness.certified(&verified_request.exchange)).await;
        let certified_outcome = certified_outcome.map_err(|_| {
            error::unavailable(
                "this server has no quorum certificate (signed votes) for the mail's outcome yet",
            )
        })?;
        let certified_outcome = certified_outcome.map_err(error::internal)?;
        let record = self.with_evidence(&certified_outcome)?;
        if let Some(deleted_at) = record.dropped {
            return Err(evidence_deleted_error(deleted_at));
        }
        let signing_task = tokio::task::spawn_blocking(move || {
            let (verdict, share) = witness.share(&certified_outcome)?;
            Ok((verdict, share, witness.certificate(&record)?, record))
        });
        let signing_result = signing_task
            .await
            .map_err(|_| error::unavailable("the server is shutting down; try another server"))?;
        let (verdict, share, certificate, record) = signing_result.map_err(|fault| match fault {
            signing::Error::Refused(refusal) => error::unavailable(format!(
                "this server refuses to give its share of the threshold signature: {refusal}"
            )),
            signing::Error::Closed(reason) => error::unavailable(reason),
            other => error::internal(&other),
        })?;
        Ok(ShareParts {
            state: wire_state(verdict).into(),
            nro: record.nro,
            evidence: record.evidence.unwrap_or_default(),
            certificate: certificate.ok_or_else(missing_certificate_error)?.to_bytes(),
            share: share.to_bytes().to_vec(),
        })
    }
}

#[fairpost_macros::grpc_service]
impl Service for MailRequestService {
    async fn redeem(&self, request: Request<PartyRequest>) -> GrpcResult<Outcome> {
        self.submit(Method::Redeem, Verdict::Released, request).await
    }

    async fn withdraw(&self, request: Request<PartyRequest>) -> GrpcResult<Outcome> {
        self.submit(Method::Withdraw, Verdict::Withdrawn, request).await
    }

    async fn refuse(&self, request: Request<PartyRequest>) -> GrpcResult<Outcome> {
        self.submit(Method::Refuse, Verdict::Refused, request).await
    }

    async fn get_status(&self, request: Request<PartyRequest>) -> GrpcResult<Outcome> {
        let timeout = request_timeout(&request, self.max_request_timeout);
        with_timeout(timeout, async {
            let mut admitted_request = self.admit_query(Method::Status, request).await?;
            let verdict_and_token =
                Box::pin(self.current_verdict(&mut admitted_request, Method::Status)).await?;
            Ok(Response::new(outcome(verdict_and_token)))
        })
        .await
    }

    type WatchStream = BoxStream<'static, Result<Outcome, Status>>;

    async fn watch(&self, request: Request<PartyRequest>) -> GrpcResult<Self::WatchStream> {
        let timeout = request_timeout(&request, self.max_request_timeout);
        with_timeout(timeout, async {
            let in_flight_permit = request.extensions().get::<InFlightRequestPermit>().cloned();
            // A watcher only waits, so its work permit is dropped here.
            let AdmittedRequest { verified_request, source, .. } =
                self.admit_query(Method::Status, request).await?;
            Ok(Response::new(self.watchers.watch(verified_request, source, in_flight_permit.as_ref())?))
        })
        .await
    }

    async fn get_proof(&self, request: Request<PartyRequest>) -> GrpcResult<ProofParts> {
        let timeout = request_timeout(&request, self.max_request_timeout);
        with_timeout(timeout, async {
            let mut admitted_request = self.admit_query(Method::Proof, request).await?;
            Box::pin(self.proof(&mut admitted_request, timeout)).await.map(Response::new)
        })
        .await
    }

    async fn confirm_posting(&self, request: Request<PartyRequest>) -> GrpcResult<PostingParts> {
        let timeout = request_timeout(&request, self.max_request_timeout);
        with_timeout(timeout, async {
            let admitted_request = self.admit_query(Method::Status, request).await?;
            Ok(Response::new(self.sign_posting_confirmation(&admitted_request.verified_request)))
        })
        .await
    }

    async fn get_share(&self, request: Request<PartyRequest>) -> GrpcResult<ShareParts> {
        // Clients of earlier versions ask every member for shares while their receipt is being shed.
        if self.admission.window.is_full()
            && let Some(terms) = claimed_terms(request.get_ref())
            && !self.contact.has_verdict(&terms.exchange())?
        {
            return Err(self.admission.window.shed_non_essential());
        }
        let timeout = request_timeout(&request, self.max_request_timeout);
        with_timeout(timeout, async {
            let admitted_request = self.admit_query(Method::Proof, request).await?;
            self.signature_share(&admitted_request.verified_request, timeout).await.map(Response::new)
        })
        .await
    }
}

/// The terms that a request claims, of which nothing is verified.
fn claimed_terms(request: &PartyRequest) -> Option<DeliveryTerms> {
    cose::unverified_payload::<Nro>(&request.nro).ok().map(|nro| nro.terms)
}

fn proof_parts(
    record: DecidedMailRecord,
    certificate: &QuorumCertificate,
    token: VerifiedThresholdSignature,
) -> ProofParts {
    ProofParts {
        state: wire_state(record.leaf.verdict).into(),
        nro: record.nro,
        evidence: record.evidence.unwrap_or_default(),
        certificate: certificate.to_bytes(),
        token: token.to_bytes().to_vec(),
    }
}

fn undecided_error() -> Status {
    let message = "the mail's outcome is undecided: there is nothing to prove yet".to_owned();
    error::precondition("undecided", message, &[])
}

fn missing_certificate_error() -> Status {
    error::unavailable(
        "this server does not have the quorum's signed votes on the mail's outcome; try another server",
    )
}

fn evidence_deleted_error(deleted_at: Timestamp) -> Status {
    let message = format!(
        "the signed statements of this mail's sender and recipient were deleted at {deleted_at}, when the \
         retention period ended; the mail's outcome and the cluster's signature on it are still available"
    );
    error::precondition("evidence_dropped", message, &[("dropped_millis", deleted_at.millis().to_string())])
}

const fn wire_state(verdict: Verdict) -> State {
    match verdict {
        Verdict::Released => State::Released,
        Verdict::Withdrawn => State::Withdrawn,
        Verdict::Refused => State::Refused,
        Verdict::Expired => State::Expired,
    }
}

pub(super) fn outcome(verdict_and_token: Option<(DecidedMailRecord, VerifiedThresholdSignature)>) -> Outcome {
    let server_time_millis = clock::now().millis();
    match verdict_and_token {
        None => Outcome { state: State::Undecided.into(), server_time_millis, ..Outcome::default() },
        Some((record, token)) => Outcome {
            state: wire_state(record.leaf.verdict).into(),
            token: token.to_bytes().to_vec(),
            evidence: record.evidence.unwrap_or_default(),
            server_time_millis,
            evidence_dropped_millis: record.dropped.map_or(0, Timestamp::millis),
        },
    }
}

async fn with_timeout<T>(timeout: Duration, work: impl Future<Output = GrpcResult<T>>) -> GrpcResult<T> {
    match tokio::time::timeout(timeout, work).await {
        Ok(response) => response,
        Err(_) => Err(error::deadline(timeout)),
    }
}

/// How long to work on a request: less than the caller waits, so that it receives this server's error.
fn request_timeout<T>(request: &Request<T>, max_timeout: Duration) -> Duration {
    let requested_timeout = caller_timeout(request, Duration::MAX);
    max_timeout.min(requested_timeout / 10 * 9)
}

/// How long the caller waits, by its `grpc-timeout`, and at most `max_timeout`.
pub(super) fn caller_timeout<T>(request: &Request<T>, max_timeout: Duration) -> Duration {
    let requested_timeout =
        request.metadata().get("grpc-timeout").and_then(|value| parse_timeout(value.to_str().ok()?));
    requested_timeout.map_or(max_timeout, |requested_timeout| requested_timeout.min(max_timeout))
}

/// A `grpc-timeout`: up to eight digits and a unit.
fn parse_timeout(value: &str) -> Option<Duration> {
    let unit = value.char_indices().last()?;
    let digits = value.get(..unit.0).filter(|digits| digits.len() <= 8)?;
    let amount: u64 = digits.parse().ok()?;
    match unit.1 {
        'H' => Some(Duration::from_secs(amount * 3600)),
        'M' => Some(Duration::from_secs(amount * 60)),
        'S' => Some(Duration::from_secs(amount)),
        'm' => Some(Duration::from_millis(amount)),
        'u' => Some(Duration::from_micros(amount)),
        'n' => Some(Duration::from_nanos(amount)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_callers_deadline_is_honoured_and_bounded() {
        let mut request = Request::new(());
        assert_eq!(caller_timeout(&request, Duration::from_secs(10)), Duration::from_secs(10));
        request.metadata_mut().insert("grpc-timeout", "1500m".parse().unwrap());
        assert_eq!(caller_timeout(&request, Duration::from_secs(10)), Duration::from_millis(1500));
        request.metadata_mut().insert("grpc-timeout", "99999999H".parse().unwrap());
        assert_eq!(caller_timeout(&request, Duration::from_secs(10)), Duration::from_secs(10));
        assert_eq!(request_timeout(&request, Duration::from_secs(10)), Duration::from_secs(10));
        request.metadata_mut().insert("grpc-timeout", "1S".parse().unwrap());
        assert_eq!(
            request_timeout(&request, Duration::from_secs(10)),
            Duration::from_millis(900),
            "the server times out before the caller"
        );
        for malformed in ["", "S", "1", "1x", "123456789S", "-1S"] {
            assert_eq!(parse_timeout(malformed), None, "{malformed}");
        }
    }
}
