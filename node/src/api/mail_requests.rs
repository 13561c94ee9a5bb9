//! The service for senders and recipients, within one epoch. [`epoch_router`] finds the epoch.

mod compare_peer_responses;
pub mod epoch_router;
pub mod load_shedding;
mod request_forwarding;
mod verify_peer_responses;

use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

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
use futures::stream::BoxStream;
use tokio::task::unconstrained;
use tonic::{Request, Response, Status};
use tracing::field::Empty;
use tracing::{Instrument as _, Span};

use super::admission::concurrency_limit::AdmissionPermit;
use super::admission::layer::InFlightRequestPermit;
use super::admission::{Admission, Client, ClientId, WorkPermit};
use super::coordinator::{RequestCoordinator, VerifiedRequest};
use super::error::{self, GrpcResult};
use super::watch::WatchStreamLimiter;
use crate::host::clock;
use crate::host::trace_spans::{TARGET, step};
use crate::ledger::{DecidedMailRecord, RecordedMailOutcome};
use crate::signing;
use crate::store::VerifiedThresholdSignature;

/// The minimum time before its deadline at which a receipt becomes urgent: longer than the SDK retries.
const URGENT: ids::Span = ids::Span::from_seconds(60);

pub struct MailRequestService {
    contact: RequestCoordinator,
    admission: Arc<Admission>,
    watchers: WatchStreamLimiter,
    identity: Arc<IdentityKey>,
    limit: Duration,
}

/// A verified request and its work permit.
struct Taken {
    admitted: VerifiedRequest,
    /// What to have ordered, if anything was asked for and nothing stands yet.
    demand: Option<ClientCommand>,
    source: ClientIpPrefix,
    _turn: WorkPermit,
}

impl MailRequestService {
    /// Requests whose callers set no deadline, or a later one, end after `limit`.
    pub fn new(
        contact: RequestCoordinator,
        admission: Arc<Admission>,
        watchers: WatchStreamLimiter,
        identity: Arc<IdentityKey>,
        limit: Duration,
    ) -> Self {
        Self { contact, admission, watchers, identity, limit }
    }

    /// This node's word that it was shown the NRO now.
    fn posting(&self, admitted: &VerifiedRequest) -> PostingParts {
        let view = &self.contact.view;
        let (cluster, epoch, nro) = (view.cluster(), view.epoch(), admitted.nro.digest());
        let posting = PostingConfirmation { cluster, epoch, nro, time: clock::now() };
        let signed = self.identity.sign(posting);
        PostingParts { posting: signed.bytes().to_vec() }
    }

    /// Verifies the signed request, and the evidence for `verdict` if the exchange is still undecided, then waits for a
    /// work permit. Releases `permit` if it has to wait, because one party's backlog could otherwise fill the window.
    async fn admit(
        &self,
        method: Method,
        verdict: Option<Verdict>,
        request: Request<PartyRequest>,
        permit: &mut Option<AdmissionPermit>,
    ) -> Result<Taken, Status> {
        if self.contact.drain.is_drained() {
            return Err(error::unavailable(
                "this server is not accepting requests at the moment: try another server",
            ));
        }
        let client = Client::of(&request);
        let PartyRequest { request, nro, evidence } = request.into_inner();
        let evidence = Some(evidence).filter(|evidence| !evidence.is_empty());
        let (contact, signed) = (self.contact.clone(), request.clone());
        let checked = self.admission.check(&client, &request, move || {
            let admitted = contact.admit(method, &signed, &nro, evidence.as_deref())?;
            let demand = match verdict {
                Some(verdict) if !contact.stands(&admitted.exchange)? => {
                    Some(contact.demand(&admitted, verdict, evidence)?)
                }
                _ => None,
            };
            Ok((admitted, demand))
        });
        let (admitted, demand) = checked.await?;
        let mut turn = pin!(self.admission.work(&client, ClientId::Party(admitted.party)));
        let turn = match futures::poll!(unconstrained(turn.as_mut())) {
            Poll::Ready(turn) => turn?,
            Poll::Pending => {
                *permit = None;
                turn.await?
            }
        };
        Ok(Taken { admitted, demand, source: client.source, _turn: turn })
    }

    /// The same for a request that submits nothing.
    async fn admit_query(&self, method: Method, request: Request<PartyRequest>) -> Result<Taken, Status> {
        self.admit(method, None, request, &mut None).await
    }

    /// Waits for a slot in the window before the request is verified. Returns `None` if the request is to be verified
    /// first, because it claims to be urgent, needs no slot, or is malformed.
    async fn enter_early(
        &self,
        method: Method,
        request: &Request<PartyRequest>,
    ) -> Result<Option<AdmissionPermit>, Status> {
        let source = Client::of(request).source;
        if let Some(permit) = self.admission.window.try_enter(source) {
            return Ok(Some(permit));
        }
        match self.queued_unverified(method, request.get_ref()) {
            Some(exchange) if !self.has_token(&exchange)? => {
                self.enter(source, method, &exchange, false).await.map(Some)
            }
            _ => Ok(None),
        }
    }

    /// The exchange of a request that may be queued or shed before it is verified: well-formed, and not urgent.
    fn queued_unverified(&self, method: Method, request: &PartyRequest) -> Option<ExchangeId> {
        claimed_terms(request).filter(|terms| !self.is_urgent(method, terms)).map(|terms| terms.exchange())
    }

    /// The rejection that [`Self::enter_early`] would return at once for a new exchange, if any.
    fn shed_at_once(&self, source: ClientIpPrefix, method: Method, request: &PartyRequest) -> Option<Status> {
        let exchange = self.queued_unverified(method, request)?;
        if self.contact.stands(&exchange).ok()? {
            return None;
        }
        self.admission.window.shed_if_last(source, (method, &exchange, false))
    }

    async fn enter(
        &self,
        source: ClientIpPrefix,
        method: Method,
        exchange: &ExchangeId,
        is_urgent: bool,
    ) -> Result<AdmissionPermit, Status> {
        // Once the exchange is ordered, another contact is most likely making its token. So seniority begins again.
        let what = (method, exchange, self.contact.stands(exchange)?);
        self.admission.window.enter(source, what, is_urgent).await
    }

    /// Whether this is a receipt that can't wait for many retries.
    fn is_urgent(&self, method: Method, terms: &DeliveryTerms) -> bool {
        let left = terms.expires.millis().saturating_sub(clock::now().millis());
        method == Method::Redeem && (1..=self.contact.near_millis().max(URGENT.millis())).contains(&left)
    }

    fn has_token(&self, exchange: &ExchangeId) -> Result<bool, Status> {
        self.contact.collector.has_token(exchange).map_err(error::internal)
    }

    /// Returns the recorded verdict with its token. Producing the token requires a slot in the window.
    async fn finish(
        &self,
        taken: &Taken,
        method: Method,
    ) -> Result<(DecidedMailRecord, VerifiedThresholdSignature), Status> {
        let exchange = &taken.admitted.exchange;
        let is_stored = self.has_token(exchange)?;
        let _permit =
            if is_stored { None } else { Some(self.enter(taken.source, method, exchange, false).await?) };
        self.contact.finish(exchange).await
    }

    async fn submit(
        &self,
        method: Method,
        verdict: Verdict,
        request: Request<PartyRequest>,
    ) -> GrpcResult<Outcome> {
        let limit = request_timeout(&request, self.limit);
        let span = tracing::debug_span!(target: TARGET, "submit", %verdict, exchange = Empty);
        let work = async {
            let mut permit = self.enter_early(method, &request).await?;
            let taken =
                self.admit(method, Some(verdict), request, &mut permit).instrument(step!("admit")).await?;
            let Taken { admitted, demand, source, .. } = &taken;
            Span::current().record("exchange", tracing::field::display(admitted.exchange));
            if let Some((exchange, _, token)) = self.received_bundle(&admitted.exchange).await? {
                return Ok(Response::new(outcome(Some((exchange, token)))));
            }
            let decided = match (demand, permit) {
                (Some(demand), Some(permit)) => self.decide(admitted, demand, permit).await?,
                (Some(demand), None) => {
                    // Even if the receipt is shed, this node is a witness that it came in time.
                    self.contact.check_time(admitted, demand).await?;
                    let is_urgent = self.is_urgent(method, &admitted.nro.payload().terms);
                    let permit = self.enter(*source, method, &admitted.exchange, is_urgent).await?;
                    self.decide(admitted, demand, permit).await?
                }
                (None, Some(_permit)) => self.contact.finish(&admitted.exchange).await?,
                (None, None) => self.finish(&taken, method).await?,
            };
            Ok(Response::new(outcome(Some(decided))))
        };
        within(limit, Box::pin(work.instrument(span))).await
    }

    async fn decide(
        &self,
        admitted: &VerifiedRequest,
        demand: &ClientCommand,
        permit: AdmissionPermit,
    ) -> Result<(DecidedMailRecord, VerifiedThresholdSignature), Status> {
        self.contact.decide(admitted, demand).await.inspect(|_| permit.complete())
    }

    /// What proves the verdict where this node's log has none that is proved.
    async fn received_bundle(
        &self,
        exchange: &ExchangeId,
    ) -> Result<Option<(DecidedMailRecord, QuorumCertificate, VerifiedThresholdSignature)>, Status> {
        self.contact.collector.received_bundle(exchange).await.map_err(error::internal)
    }

    /// Returns the recorded verdict, or expires the mail if its deadline and grace period have passed.
    async fn standing(
        &self,
        taken: &Taken,
        method: Method,
    ) -> Result<Option<(DecidedMailRecord, VerifiedThresholdSignature)>, Status> {
        let admitted = &taken.admitted;
        if let Some((exchange, _, token)) = self.received_bundle(&admitted.exchange).await? {
            return Ok(Some((exchange, token)));
        }
        if self.contact.stands(&admitted.exchange)? {
            return self.finish(taken, method).await.map(Some);
        }
        if !self.contact.is_due(admitted) {
            return self.contact.may_deny(&admitted.exchange).map(|()| None);
        }
        let demand = self.contact.demand(admitted, Verdict::Expired, None)?;
        let permit = self.enter(taken.source, method, &admitted.exchange, false).await?;
        match self.decide(admitted, &demand, permit).await {
            Ok(decided) => Ok(Some(decided)),
            // The leader's clock is behind this one: not yet.
            Err(status) if status.code() == tonic::Code::FailedPrecondition => {
                self.contact.may_deny(&admitted.exchange).map(|()| None)
            }
            Err(status) => Err(status),
        }
    }

    fn with_evidence(&self, stands: &RecordedMailOutcome) -> Result<DecidedMailRecord, Status> {
        self.contact.ledger.with_evidence(stands).map_err(error::internal)
    }

    /// This node's signature share, once it may be released, with the evidence and quorum certificate that justify it.
    async fn share(&self, admitted: &VerifiedRequest, limit: Duration) -> Result<ShareParts, Status> {
        if !self.contact.stands(&admitted.exchange)? {
            self.contact.may_deny(&admitted.exchange)?;
            return Err(undecided());
        }
        let witness = self.contact.witness.clone();
        if let Some(reason) = witness.closed_because() {
            return Err(error::unavailable(reason));
        }
        // What to do next must be said before the caller gives up.
        let certified = tokio::time::timeout(limit / 10 * 9, witness.certified(&admitted.exchange)).await;
        let certified = certified.map_err(|_| {
            error::unavailable(
                "this server has no quorum certificate (signed votes) for the mail's outcome yet",
            )
        })?;
        let certified = certified.map_err(error::internal)?;
        let exchange = self.with_evidence(&certified)?;
        if let Some(dropped) = exchange.dropped {
            return Err(dropped_by_policy(dropped));
        }
        let signed = tokio::task::spawn_blocking(move || {
            let (verdict, share) = witness.share(&certified)?;
            Ok((verdict, share, witness.certificate(&exchange)?, exchange))
        });
        let signed = signed
            .await
            .map_err(|_| error::unavailable("the server is shutting down; try another server"))?;
        let (verdict, share, certificate, exchange) = signed.map_err(|fault| match fault {
            signing::Error::Refused(refusal) => error::unavailable(format!(
                "this server refuses to give its share of the threshold signature: {refusal}"
            )),
            signing::Error::Closed(reason) => error::unavailable(reason),
            other => error::internal(&other),
        })?;
        Ok(ShareParts {
            state: state(verdict).into(),
            nro: exchange.nro,
            evidence: exchange.evidence.unwrap_or_default(),
            certificate: certificate.ok_or_else(elsewhere)?.to_bytes(),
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
        let limit = request_timeout(&request, self.limit);
        within(limit, async {
            let taken = self.admit_query(Method::Status, request).await?;
            Ok(Response::new(outcome(self.standing(&taken, Method::Status).await?)))
        })
        .await
    }

    type WatchStream = BoxStream<'static, Result<Outcome, Status>>;

    async fn watch(&self, request: Request<PartyRequest>) -> GrpcResult<Self::WatchStream> {
        let limit = request_timeout(&request, self.limit);
        within(limit, async {
            let arrival = request.extensions().get::<InFlightRequestPermit>().cloned();
            // Who waits does no work: its turn is free.
            let Taken { admitted, source, .. } = self.admit_query(Method::Status, request).await?;
            Ok(Response::new(self.watchers.watch(admitted, source, arrival.as_ref())?))
        })
        .await
    }

    async fn get_proof(&self, request: Request<PartyRequest>) -> GrpcResult<ProofParts> {
        let limit = request_timeout(&request, self.limit);
        within(limit, async {
            let taken = self.admit_query(Method::Proof, request).await?;
            if let Some((exchange, certificate, token)) =
                self.received_bundle(&taken.admitted.exchange).await?
            {
                return Ok(Response::new(proof(exchange, &certificate, token)));
            }
            let Some((exchange, token)) = self.standing(&taken, Method::Proof).await? else {
                return Err(undecided());
            };
            if let Some(dropped) = exchange.dropped {
                return Err(dropped_by_policy(dropped));
            }
            let held = |exchange: &DecidedMailRecord| self.contact.witness.certificate(exchange);
            let mut certificate = held(&exchange).map_err(error::internal)?;
            if certificate.is_none() {
                // A token that was handed over comes without it: it is asked for, as long as somebody waits. What to do
                // next must be said before the caller gives up.
                let certified = self.contact.witness.certified(&exchange.leaf.exchange);
                let certified =
                    tokio::time::timeout(limit / 10 * 9, certified).await.map_err(|_| elsewhere())?;
                let certified = certified.map_err(error::internal)?;
                let certified = self.with_evidence(&certified)?;
                certificate = held(&certified).map_err(error::internal)?;
            }
            Ok(Response::new(proof(exchange, &certificate.ok_or_else(elsewhere)?, token)))
        })
        .await
    }

    async fn confirm_posting(&self, request: Request<PartyRequest>) -> GrpcResult<PostingParts> {
        let limit = request_timeout(&request, self.limit);
        within(limit, async {
            let taken = self.admit_query(Method::Status, request).await?;
            Ok(Response::new(self.posting(&taken.admitted)))
        })
        .await
    }

    async fn get_share(&self, request: Request<PartyRequest>) -> GrpcResult<ShareParts> {
        // Released clients ask every member for shares while their receipt is being shed.
        if self.admission.window.is_full()
            && let Some(terms) = claimed_terms(request.get_ref())
            && !self.contact.stands(&terms.exchange())?
        {
            return Err(self.admission.window.shed());
        }
        let limit = request_timeout(&request, self.limit);
        within(limit, async {
            let taken = self.admit_query(Method::Proof, request).await?;
            self.share(&taken.admitted, limit).await.map(Response::new)
        })
        .await
    }
}

/// The terms that a request claims, of which nothing is verified.
fn claimed_terms(request: &PartyRequest) -> Option<DeliveryTerms> {
    cose::unverified_payload::<Nro>(&request.nro).ok().map(|nro| nro.terms)
}

fn proof(
    exchange: DecidedMailRecord,
    certificate: &QuorumCertificate,
    token: VerifiedThresholdSignature,
) -> ProofParts {
    ProofParts {
        state: state(exchange.leaf.verdict).into(),
        nro: exchange.nro,
        evidence: exchange.evidence.unwrap_or_default(),
        certificate: certificate.to_bytes(),
        token: token.to_bytes().to_vec(),
    }
}

fn undecided() -> Status {
    let message = "the mail's outcome is undecided: there is nothing to prove yet".to_owned();
    error::precondition("undecided", message, &[])
}

fn elsewhere() -> Status {
    error::unavailable(
        "this server does not have the quorum's signed votes on the mail's outcome; try another server",
    )
}

fn dropped_by_policy(dropped: Timestamp) -> Status {
    let message = format!(
        "the signed statements of this mail's sender and recipient were deleted at {dropped}, when the \
         retention period ended; the mail's outcome and the cluster's signature on it are still available"
    );
    error::precondition("evidence_dropped", message, &[("dropped_millis", dropped.millis().to_string())])
}

const fn state(verdict: Verdict) -> State {
    match verdict {
        Verdict::Released => State::Released,
        Verdict::Withdrawn => State::Withdrawn,
        Verdict::Refused => State::Refused,
        Verdict::Expired => State::Expired,
    }
}

pub(super) fn outcome(decided: Option<(DecidedMailRecord, VerifiedThresholdSignature)>) -> Outcome {
    let server_time_millis = clock::now().millis();
    match decided {
        None => Outcome { state: State::Undecided.into(), server_time_millis, ..Outcome::default() },
        Some((exchange, token)) => Outcome {
            state: state(exchange.leaf.verdict).into(),
            token: token.to_bytes().to_vec(),
            evidence: exchange.evidence.unwrap_or_default(),
            server_time_millis,
            evidence_dropped_millis: exchange.dropped.map_or(0, Timestamp::millis),
        },
    }
}

async fn within<T>(limit: Duration, work: impl Future<Output = GrpcResult<T>>) -> GrpcResult<T> {
    match tokio::time::timeout(limit, work).await {
        Ok(answer) => answer,
        Err(_) => Err(error::deadline(limit)),
    }
}

/// How long to work on a request: an answer that says what to do next must arrive before the caller gives up.
fn request_timeout<T>(request: &Request<T>, most: Duration) -> Duration {
    let asked = limit(request, Duration::MAX);
    most.min(asked / 10 * 9)
}

/// How long the caller waits, by its `grpc-timeout`, and at most `most`.
pub(super) fn limit<T>(request: &Request<T>, most: Duration) -> Duration {
    let asked = request.metadata().get("grpc-timeout").and_then(|value| parse_timeout(value.to_str().ok()?));
    asked.map_or(most, |asked| asked.min(most))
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
        assert_eq!(limit(&request, Duration::from_secs(10)), Duration::from_secs(10));
        request.metadata_mut().insert("grpc-timeout", "1500m".parse().unwrap());
        assert_eq!(limit(&request, Duration::from_secs(10)), Duration::from_millis(1500));
        request.metadata_mut().insert("grpc-timeout", "99999999H".parse().unwrap());
        assert_eq!(limit(&request, Duration::from_secs(10)), Duration::from_secs(10));
        assert_eq!(request_timeout(&request, Duration::from_secs(10)), Duration::from_secs(10));
        request.metadata_mut().insert("grpc-timeout", "1S".parse().unwrap());
        assert_eq!(
            request_timeout(&request, Duration::from_secs(10)),
            Duration::from_millis(900),
            "before the caller gives up"
        );
        for odd in ["", "S", "1", "1x", "123456789S", "-1S"] {
            assert_eq!(parse_timeout(odd), None, "{odd}");
        }
    }
}
