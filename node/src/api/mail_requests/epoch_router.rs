//! Routes a party's request, so that clients need not know about epochs.
//!
//! # Specification
//!
//! | the exchange | is answered by |
//! |---|---|
//! | belongs to the newest epoch that runs here | that engine |
//! | has its verdict in this member's history | the history |
//! | was inherited by that engine through [state transfer](crate::reconfiguration::state_transfer) | that engine |
//! | belongs to an earlier epoch that still runs here | that engine |
//! | belongs to any other epoch | another member (`request_forwarding`) |
//!
//! # Guarantees
//!
//! Only a member with a copy of every past epoch reports that an exchange has no verdict and will never get one (e2e
//! test `lost_history_is_reported_and_restored`), because no signature can prove that there is none. Once the operators
//! have acknowledged that records are lost, it says so instead, which is as final but denies nothing
//! (`a_damaged_file_costs_only_its_proofs`).

use std::sync::Arc;
use std::time::Duration;

use fairpost_api::v1::exchange_server::Exchange as Service;
use fairpost_api::v1::{Outcome, PartyRequest, PostingParts, ProofParts, ShareParts};
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::Nro;
use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::ids::{ExchangeId, Timestamp, Verdict};
use fairpost_proto::request::Method;
use fairpost_witness::denial::PastEpochs;
use fairpost_witness::epoch::tenure::{EpochResponsibleForMail, InheritedMailStatus};
use fairpost_witness::records::may_answer;
use futures::stream::{self, BoxStream, StreamExt as _};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status};

use super::request_forwarding::{RequestForwarder, TargetEpoch, verify_watch_stream};
use super::verify_peer_responses::is_valid_outcome;
use super::{claimed_terms, evidence_deleted_error, request_timeout, wire_state};
use crate::api::admission::{Admission, Client};
use crate::api::epoch_routing::{EpochRoutingTable, GrpcServicesOfEpoch, epoch_not_begun_error};
use crate::host::{clock, cores};
use crate::members::error::{self, GrpcResult};
use crate::telemetry::Acknowledgements;
use crate::{coordinator, history_replication};

/// How long a forwarded watch may last: longer than any server keeps one open.
const FORWARDED_WATCH_TIMEOUT: Duration = Duration::from_secs(300);

pub(crate) struct RequestRouter {
    pub engines: EpochRoutingTable,
    pub history: history_replication::HistoryReplicator,
    pub admission: Arc<Admission>,
    /// The timeout of a request whose caller sets no deadline, or a later one.
    pub limit: Duration,
}

enum Route {
    Engine(Arc<GrpcServicesOfEpoch>),
    History(Box<VerdictRecord>),
    Forward(RequestForwarder),
}

/// Serves a unary call by its route. `$from_record` builds the response from a record of the history.
macro_rules! routed {
    ($router:ident, $request:ident, $call:ident, $method:expr, $from_record:expr) => {{
        let started_at = Instant::now();
        let timeout = request_timeout(&$request, $router.limit);
        let forwarder = match $router.route($method, &$request).await? {
            Route::History(record) => return Ok(Response::new($from_record(*record))),
            Route::Engine(engine) => return engine.exchange.$call($request).await,
            Route::Forward(forwarder) => forwarder,
        };
        let message = $request.into_inner();
        let call = async |mut client: super::request_forwarding::Client, request| client.$call(request).await;
        Box::pin(forwarder.forward(message, timeout.saturating_sub(started_at.elapsed()), false, call)).await
    }};
}

impl RequestRouter {
    /// Finds who can answer the request, by searching from the newest running epoch back to the oldest.
    async fn route(&self, method: Method, request: &Request<PartyRequest>) -> Result<Route, Status> {
        let newest_engine = self.engines.newest().ok_or_else(epoch_not_begun_error)?;
        let nro = &request.get_ref().nro;
        let tenure = newest_engine.contact.ledger.tenure();
        let owner = if tenure.may_be_in_history(nro) {
            read_history(|| tenure.owner_of(nro)).await
        } else {
            tenure.owner_of(nro)
        };
        // A malformed NRO also goes to the newest engine, which rejects it.
        let parsed_nro =
            (owner != EpochResponsibleForMail::This).then(|| Signed::<Nro>::parse(nro).ok()).flatten();
        let Some(parsed_nro) = parsed_nro else { return Ok(Route::Engine(newest_engine)) };
        let (exchange, created_at) =
            (parsed_nro.payload().terms.exchange(), parsed_nro.payload().terms.created);
        let alarm_acknowledgements = newest_engine.acknowledgements.clone();
        let mut engine = newest_engine;
        let mut verdict_epoch_and_time = None;
        let mut has_queried_previous = false;
        loop {
            // A read error is ignored, because another member may be able to read the record.
            let stored_record = read_history(|| self.history.find_best(&exchange)).await.ok().flatten();
            verdict_epoch_and_time = stored_record
                .as_ref()
                .map(|record| (record.epoch, record.leaf.time))
                .or(verdict_epoch_and_time);
            let answers_request = |record: &VerdictRecord| {
                may_answer(record, method, &self.history.trust(), created_at, clock::now())
            };
            if let Some(record) = stored_record.filter(answers_request) {
                return self.route_to_history(method, request, record).await;
            }
            match read_history(|| engine.contact.ledger.tenure().owner_of(nro)).await {
                EpochResponsibleForMail::This => return Ok(Route::Engine(engine)),
                EpochResponsibleForMail::Next if owner == EpochResponsibleForMail::Next => {
                    return RequestForwarder::new(&self.history, request, &engine, TargetEpoch::Later)
                        .map(Route::Forward);
                }
                EpochResponsibleForMail::Next => {
                    return Err(error::unavailable(
                        "a reconfiguration is moving this mail to the cluster's new members: retry",
                    ));
                }
                EpochResponsibleForMail::Earlier => {}
            }
            if read_history(|| is_decided_by(&engine, &exchange)).await {
                return Ok(Route::Engine(engine));
            }
            if !has_queried_previous && Box::pin(self.query_previous_epoch(&engine, method, request)).await {
                has_queried_previous = true;
                continue;
            }
            let Some(previous_engine) =
                engine.epoch().checked_sub(1).and_then(|epoch| self.engines.get(epoch))
            else {
                break;
            };
            (engine, has_queried_previous) = (previous_engine, false);
        }
        let forwarder = RequestForwarder::new(&self.history, request, &engine, TargetEpoch::Earlier)?;
        let has_record = verdict_epoch_and_time.is_some();
        let fallback_error = match verdict_epoch_and_time.filter(|_| method == Method::Proof) {
            Some((epoch, time)) => self.missing_proof_error(epoch, time, &alarm_acknowledgements),
            None => self.missing_verdict_error(
                &engine,
                &exchange,
                created_at,
                has_record,
                &alarm_acknowledgements,
            ),
        };
        Ok(Route::Forward(forwarder.with_fallback_error(fallback_error)))
    }

    /// The error if no member returns the proof of a recorded verdict. It is final only if the loss is accepted.
    fn missing_proof_error(
        &self,
        epoch: u32,
        time: Timestamp,
        acknowledgements: &Acknowledgements,
    ) -> Status {
        if self.history.is_proof_loss_accepted(epoch, time, acknowledgements.lost_proofs(clock::now())) {
            records_lost_error()
        } else {
            super::missing_certificate_error()
        }
    }

    /// The error if no member returns a verdict. It is final only if no epoch before `engine`'s can still yield one.
    fn missing_verdict_error(
        &self,
        engine: &GrpcServicesOfEpoch,
        exchange: &ExchangeId,
        created_at: Timestamp,
        has_record: bool,
        acknowledgements: &Acknowledgements,
    ) -> Status {
        let missing_epochs = self.history.missing_epochs(engine.epoch());
        let is_loss_acknowledged = acknowledgements.lost_history(clock::now());
        let past_epochs = PastEpochs {
            may_hand_over: !engine.member.hand_over.can_never_take_over(exchange, created_at),
            is_any_missing: !missing_epochs
                .iter()
                .all(|epoch| self.history.is_loss_accepted(*epoch, &is_loss_acknowledged)),
            has_unfetched_records: (0..engine.epoch()).any(|epoch| self.history.expects_more(epoch)),
        };
        match past_epochs.rule_out_verdict(has_record) {
            true if missing_epochs.is_empty() => epoch_over_error(),
            true => records_lost_error(),
            false => unreachable_record_error(&missing_epochs),
        }
    }

    /// Makes `engine` query the previous epoch about the exchange, if its status is unknown. Returns whether it did.
    async fn query_previous_epoch(
        &self,
        engine: &GrpcServicesOfEpoch,
        method: Method,
        request: &Request<PartyRequest>,
    ) -> bool {
        let tenure = engine.contact.ledger.tenure();
        let has_begun = engine.member.hand_over.begins().is_some_and(|starts_at| starts_at < clock::now());
        if !has_begun
            || tenure.inherited_status_of(&request.get_ref().nro) != Some(InheritedMailStatus::Unknown)
        {
            return false;
        }
        let PartyRequest { request: signed_request, nro, evidence } = request.get_ref().clone();
        let contact = engine.contact.clone();
        let client = Client::from_request(request);
        // Verify the request first: only a party may make this server call other members.
        let verification = self.admission.run_check(&client, &request.get_ref().request, move || {
            let evidence = Some(evidence).filter(|evidence| !evidence.is_empty());
            let verified_request = contact.admit(method, &signed_request, &nro, evidence.as_deref())?;
            let receipt = (method == Method::Redeem)
                .then(|| contact.build_command(&verified_request, Verdict::Released, evidence));
            Ok((verified_request, receipt.and_then(Result::ok)))
        });
        let Ok((verified_request, receipt)) = verification.await else { return false };
        if let Some(receipt) = receipt {
            // Record the receipt's arrival time now, because its deadline may pass before the old members respond.
            let _ = engine.contact.check_time(&verified_request, &receipt).await;
        }
        let _ =
            timeout(request_timeout(request, self.limit) / 2, tenure.consult(verified_request.nro.bytes()))
                .await;
        true
    }

    /// Verifies that a party to the mail has signed the request, and routes it to the history's record.
    async fn route_to_history(
        &self,
        method: Method,
        request: &Request<PartyRequest>,
        record: VerdictRecord,
    ) -> Result<Route, Status> {
        let PartyRequest { request: signed_request, nro, evidence } = request.get_ref().clone();
        let evidence = Some(evidence).filter(|evidence| !evidence.is_empty());
        let client = Client::from_request(request);
        let request_bytes = signed_request.clone();
        let trust = self.history.trust();
        let epoch = record.epoch;
        let verification = self.admission.run_check(&client, &request_bytes, move || {
            let view = trust.view_of(epoch).unwrap_or(trust.view());
            coordinator::admit(view, method, &signed_request, &nro, evidence.as_deref())
        });
        verification.await?;
        match record.dropped {
            Some(deleted_at) if method == Method::Proof => Err(evidence_deleted_error(deleted_at)),
            _ => Ok(Route::History(Box::new(record))),
        }
    }
}

#[fairpost_macros::grpc_service]
impl Service for RequestRouter {
    async fn redeem(&self, request: Request<PartyRequest>) -> GrpcResult<Outcome> {
        routed!(self, request, redeem, Method::Redeem, outcome)
    }

    async fn withdraw(&self, request: Request<PartyRequest>) -> GrpcResult<Outcome> {
        routed!(self, request, withdraw, Method::Withdraw, outcome)
    }

    async fn refuse(&self, request: Request<PartyRequest>) -> GrpcResult<Outcome> {
        routed!(self, request, refuse, Method::Refuse, outcome)
    }

    async fn get_status(&self, request: Request<PartyRequest>) -> GrpcResult<Outcome> {
        routed!(self, request, get_status, Method::Status, outcome)
    }

    async fn get_proof(&self, request: Request<PartyRequest>) -> GrpcResult<ProofParts> {
        routed!(self, request, get_proof, Method::Proof, proof)
    }

    type WatchStream = BoxStream<'static, Result<Outcome, Status>>;

    async fn watch(&self, request: Request<PartyRequest>) -> GrpcResult<Self::WatchStream> {
        match self.route(Method::Status, &request).await? {
            Route::Engine(engine) => engine.exchange.watch(request).await,
            Route::History(record) => Ok(Response::new(stream::iter([Ok(outcome(*record))]).boxed())),
            Route::Forward(forwarder) => {
                let call = async |mut client: super::request_forwarding::Client, request| {
                    client.watch(request).await
                };
                let trust = self.history.trust();
                let terms = claimed_terms(request.get_ref());
                let is_valid = move |outcome: &Outcome| {
                    terms.as_ref().is_some_and(|terms| is_valid_outcome(&trust, terms, outcome))
                };
                let response =
                    Box::pin(forwarder.forward(request.into_inner(), FORWARDED_WATCH_TIMEOUT, true, call))
                        .await?;
                Ok(response.map(|outcomes| verify_watch_stream(outcomes, is_valid).boxed()))
            }
        }
    }

    async fn confirm_posting(&self, request: Request<PartyRequest>) -> GrpcResult<PostingParts> {
        let current_engine = self.engines.get(self.history.trust().view().epoch());
        let current_engine = current_engine.ok_or_else(|| {
            error::unavailable("this server is not a member of the newest cluster configuration")
        })?;
        let mut response = current_engine.exchange.confirm_posting(request).await?;
        // Read after signing, since a newer view may have arrived meanwhile.
        let view_digest = MetadataValue::from_bytes(self.history.trust().view().digest().as_bytes());
        response.metadata_mut().insert_bin(fairpost_api::NEWEST_VIEW, view_digest);
        Ok(response)
    }

    async fn get_share(&self, request: Request<PartyRequest>) -> GrpcResult<ShareParts> {
        let is_responsible = |engine: &Arc<GrpcServicesOfEpoch>| {
            engine.contact.ledger.tenure().owner_of(&request.get_ref().nro) == EpochResponsibleForMail::This
        };
        let engine = self.engines.all().into_iter().find(is_responsible);
        let engine = engine.ok_or_else(|| {
            error::unavailable(
                "this server is not running the cluster configuration (epoch) that is responsible for this mail",
            )
        })?;
        engine.exchange.get_share(request).await
    }
}

/// Whether `engine` has decided a mail from before its local boundary, as it may if other members have an earlier one.
fn is_decided_by(engine: &GrpcServicesOfEpoch, exchange: &ExchangeId) -> bool {
    let witness = &engine.contact.witness;
    matches!(witness.token(exchange), Ok(Some(_)))
        || !engine.contact.ledger.tenure().is_frozen()
            && matches!(witness.stored_state().has_certificate(exchange), Ok(true))
}

/// Reads the history for an unverified request. A flood of those must not take the threads that verdicts need.
async fn read_history<T>(read: impl FnOnce() -> T) -> T {
    static READER_THREADS: Semaphore = Semaphore::const_new(32);
    let _permit = READER_THREADS.acquire().await;
    cores::blocking(read)
}

fn epoch_over_error() -> Status {
    let message = "no verdict on this exchange is on record, and the epoch that could have decided it is gone: seal the \
                   mail again";
    error::precondition("epoch_over", message.into(), &[])
}

fn records_lost_error() -> Status {
    let message = "the cluster has lost records, which may have had this exchange's verdict or proof, and it will \
                   not decide the exchange any more";
    error::precondition("records_lost", message.into(), &[])
}

fn unreachable_record_error(missing_epochs: &[u32]) -> Status {
    error::unavailable(if missing_epochs.is_empty() {
        "no reachable server can decide the mail's outcome or return its proof yet; retry later".to_owned()
    } else {
        let missing_epochs = Vec::from_iter(missing_epochs.iter().map(u32::to_string)).join(", ");
        format!(
            "this server lacks the history of epoch {missing_epochs}, and no reachable member has this exchange"
        )
    })
}

fn outcome(record: VerdictRecord) -> Outcome {
    Outcome {
        state: wire_state(record.leaf.verdict).into(),
        token: record.token.to_vec(),
        evidence: record.evidence.unwrap_or_default(),
        server_time_millis: clock::now().millis(),
        evidence_dropped_millis: record.dropped.map_or(0, Timestamp::millis),
    }
}

fn proof(record: VerdictRecord) -> ProofParts {
    ProofParts {
        state: wire_state(record.leaf.verdict).into(),
        nro: record.nro.unwrap_or_default(),
        evidence: record.evidence.unwrap_or_default(),
        certificate: record.certificate.unwrap_or_default(),
        token: record.token.to_vec(),
    }
}
