//! The service for senders and recipients, within one epoch. [`router`] finds the epoch.

mod forward;
pub mod router;

use std::sync::Arc;
use std::time::Duration;

use ed25519_dalek::SigningKey;
use fairpost_api::v1::exchange_server::Exchange as Service;
use fairpost_api::v1::{Outcome, PartyRequest, PostingParts, ProofParts, ShareParts, State};
use fairpost_proto::chain::key_id;
use fairpost_proto::cose::Signed;
use fairpost_proto::entry::Demand;
use fairpost_proto::ids::{ExchangeId, Timestamp, Verdict};
use fairpost_proto::posting::Posting;
use fairpost_proto::request::Method;
use fairpost_proto::vote::Certificate;
use futures::stream::BoxStream;
use tonic::{Request, Response, Status};
use tracing::field::Empty;
use tracing::{Instrument as _, Span};

use super::admission::layer::Arrival;
use super::admission::{Admission, Client, Who, Working};
use super::contact::{Admitted, Contact};
use super::error::{self, Answer};
use super::watch::Watchers;
use crate::host::clock;
use crate::host::spans::{TARGET, step};
use crate::ledger::{Exchange, Standing};
use crate::store::VerifiedToken;
use crate::witness;

pub struct ExchangeService {
    contact: Contact,
    admission: Arc<Admission>,
    watchers: Watchers,
    identity: Arc<SigningKey>,
    limit: Duration,
}

/// A request that holds, and its turn at work.
struct Taken {
    admitted: Admitted,
    /// What to have ordered, if anything was asked for and nothing stands yet.
    demand: Option<Demand>,
    _turn: Working,
}

impl ExchangeService {
    /// Requests whose callers set no deadline, or a later one, end after `limit`.
    pub fn new(
        contact: Contact,
        admission: Arc<Admission>,
        watchers: Watchers,
        identity: Arc<SigningKey>,
        limit: Duration,
    ) -> Self {
        Self { contact, admission, watchers, identity, limit }
    }

    /// This node's word that it was shown the NRO now.
    fn posting(&self, admitted: &Admitted) -> PostingParts {
        let view = &self.contact.view;
        let (cluster, epoch, nro) = (view.cluster(), view.epoch(), admitted.nro.digest());
        let posting = Posting { cluster, epoch, nro, time: clock::now() };
        let signed = Signed::sign(posting, key_id(&self.identity.verifying_key()), &self.identity);
        PostingParts { posting: signed.bytes().to_vec() }
    }

    /// Checks what was signed, and the evidence for `verdict`, if that is still open; then waits for a turn at work.
    async fn admit(
        &self,
        method: Method,
        verdict: Option<Verdict>,
        request: Request<PartyRequest>,
    ) -> Result<Taken, Status> {
        if self.contact.drain.is_drained() {
            return Err(error::unavailable("this node takes no requests for now: ask another"));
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
        let turn = self.admission.work(&client, Who::Party(admitted.party)).await?;
        Ok(Taken { admitted, demand, _turn: turn })
    }

    async fn submit(
        &self,
        method: Method,
        verdict: Verdict,
        request: Request<PartyRequest>,
    ) -> Answer<Outcome> {
        let limit = patience(&request, self.limit);
        let span = tracing::debug_span!(target: TARGET, "submit", %verdict, exchange = Empty);
        let work = async {
            let taken = self.admit(method, Some(verdict), request).instrument(step!("admit")).await?;
            let Taken { admitted, demand, .. } = &taken;
            Span::current().record("exchange", tracing::field::display(admitted.exchange));
            if let Some((exchange, _, token)) = self.handed(&admitted.exchange).await? {
                return Ok(Response::new(outcome(Some((exchange, token)))));
            }
            let (exchange, token) = match demand {
                Some(demand) => self.contact.decide(admitted, demand).await?,
                None => self.contact.finish(&admitted.exchange).await?,
            };
            Ok(Response::new(outcome(Some((exchange, token)))))
        };
        within(limit, work.instrument(span)).await
    }

    /// What proves the verdict where this node's log has none that is proved.
    async fn handed(
        &self,
        exchange: &ExchangeId,
    ) -> Result<Option<(Exchange, Certificate, VerifiedToken)>, Status> {
        self.contact.collector.handed(exchange).await.map_err(error::internal)
    }

    /// The verdict that stands, or that comes about because deadline and grace have passed.
    async fn standing(&self, admitted: &Admitted) -> Result<Option<(Exchange, VerifiedToken)>, Status> {
        if let Some((exchange, _, token)) = self.handed(&admitted.exchange).await? {
            return Ok(Some((exchange, token)));
        }
        if self.contact.stands(&admitted.exchange)? {
            return self.contact.finish(&admitted.exchange).await.map(Some);
        }
        if !self.contact.is_due(admitted) {
            return self.contact.may_deny().map(|()| None);
        }
        let demand = self.contact.demand(admitted, Verdict::Expired, None)?;
        match self.contact.decide(admitted, &demand).await {
            Ok(decided) => Ok(Some(decided)),
            // The leader's clock is behind this one: not yet.
            Err(status) if status.code() == tonic::Code::FailedPrecondition => {
                self.contact.may_deny().map(|()| None)
            }
            Err(status) => Err(status),
        }
    }

    fn with_evidence(&self, stands: &Standing) -> Result<Exchange, Status> {
        self.contact.ledger.with_evidence(stands).map_err(error::internal)
    }

    /// This node's share, once it may be given, and what it rests on.
    async fn share(&self, admitted: &Admitted, limit: Duration) -> Result<ShareParts, Status> {
        if !self.contact.stands(&admitted.exchange)? {
            self.contact.may_deny()?;
            return Err(undecided());
        }
        let witness = self.contact.witness.clone();
        if let Some(reason) = witness.closed_because() {
            return Err(error::unavailable(reason));
        }
        // What to do next must be said before the caller gives up.
        let certified = tokio::time::timeout(limit / 10 * 9, witness.certified(&admitted.exchange)).await;
        let certified = certified.map_err(|_| error::unavailable("the verdict is not certified here yet"))?;
        let certified = certified.map_err(error::internal)?;
        let exchange = self.with_evidence(&certified)?;
        if let Some(dropped) = exchange.dropped {
            return Err(dropped_by_policy(dropped));
        }
        let signed = tokio::task::spawn_blocking(move || {
            let (verdict, share) = witness.share(&certified)?;
            Ok((verdict, share, witness.certificate(&exchange)?, exchange))
        });
        let signed = signed.await.map_err(|_| error::unavailable("the node stops; ask another"))?;
        let (verdict, share, certificate, exchange) = signed.map_err(|fault| match fault {
            witness::Error::Refused(refusal) => {
                error::unavailable(format!("this node gives no share: {refusal}"))
            }
            witness::Error::Closed(reason) => error::unavailable(reason),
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

#[tonic::async_trait]
impl Service for ExchangeService {
    async fn redeem(&self, request: Request<PartyRequest>) -> Answer<Outcome> {
        self.submit(Method::Redeem, Verdict::Released, request).await
    }

    async fn withdraw(&self, request: Request<PartyRequest>) -> Answer<Outcome> {
        self.submit(Method::Withdraw, Verdict::Withdrawn, request).await
    }

    async fn refuse(&self, request: Request<PartyRequest>) -> Answer<Outcome> {
        self.submit(Method::Refuse, Verdict::Refused, request).await
    }

    async fn get_status(&self, request: Request<PartyRequest>) -> Answer<Outcome> {
        let limit = patience(&request, self.limit);
        within(limit, async {
            let taken = self.admit(Method::Status, None, request).await?;
            Ok(Response::new(outcome(self.standing(&taken.admitted).await?)))
        })
        .await
    }

    type WatchStream = BoxStream<'static, Result<Outcome, Status>>;

    async fn watch(&self, request: Request<PartyRequest>) -> Answer<Self::WatchStream> {
        let limit = patience(&request, self.limit);
        within(limit, async {
            let arrival = request.extensions().get::<Arrival>().cloned();
            // Who waits does no work: its turn is free.
            let Taken { admitted, .. } = self.admit(Method::Status, None, request).await?;
            Ok(Response::new(self.watchers.watch(admitted, arrival.as_ref())?))
        })
        .await
    }

    async fn get_proof(&self, request: Request<PartyRequest>) -> Answer<ProofParts> {
        let limit = patience(&request, self.limit);
        within(limit, async {
            let taken = self.admit(Method::Proof, None, request).await?;
            if let Some((exchange, certificate, token)) = self.handed(&taken.admitted.exchange).await? {
                return Ok(Response::new(proof(exchange, &certificate, token)));
            }
            let Some((exchange, token)) = self.standing(&taken.admitted).await? else {
                return Err(undecided());
            };
            if let Some(dropped) = exchange.dropped {
                return Err(dropped_by_policy(dropped));
            }
            let held = |exchange: &Exchange| self.contact.witness.certificate(exchange);
            let mut certificate = held(&exchange).map_err(error::internal)?;
            if certificate.is_none() {
                // A token that was handed over comes without it: it is asked for, as long as somebody waits. What to do next must be
                // said before the caller gives up.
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

    async fn confirm_posting(&self, request: Request<PartyRequest>) -> Answer<PostingParts> {
        let limit = patience(&request, self.limit);
        within(limit, async {
            let taken = self.admit(Method::Status, None, request).await?;
            Ok(Response::new(self.posting(&taken.admitted)))
        })
        .await
    }

    async fn get_share(&self, request: Request<PartyRequest>) -> Answer<ShareParts> {
        let limit = patience(&request, self.limit);
        within(limit, async {
            let taken = self.admit(Method::Proof, None, request).await?;
            self.share(&taken.admitted, limit).await.map(Response::new)
        })
        .await
    }
}

fn proof(exchange: Exchange, certificate: &Certificate, token: VerifiedToken) -> ProofParts {
    ProofParts {
        state: state(exchange.leaf.verdict).into(),
        nro: exchange.nro,
        evidence: exchange.evidence.unwrap_or_default(),
        certificate: certificate.to_bytes(),
        token: token.to_bytes().to_vec(),
    }
}

fn undecided() -> Status {
    let message = "the exchange is undecided: there is nothing to prove yet".to_owned();
    error::precondition("undecided", message, &[])
}

fn elsewhere() -> Status {
    error::unavailable("the certificate is not here; ask another node")
}

fn dropped_by_policy(dropped: Timestamp) -> Status {
    let message = format!(
        "this exchange's signed statements were dropped at {dropped}, because the time for which the cluster keeps them \
         was over; the verdict and its token are still given"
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

pub(super) fn outcome(decided: Option<(Exchange, VerifiedToken)>) -> Outcome {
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

async fn within<T>(limit: Duration, work: impl Future<Output = Answer<T>>) -> Answer<T> {
    match tokio::time::timeout(limit, work).await {
        Ok(answer) => answer,
        Err(_) => Err(error::deadline(limit)),
    }
}

/// How long to work on a request: an answer that says what to do next must arrive before the caller gives up.
fn patience<T>(request: &Request<T>, most: Duration) -> Duration {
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
        assert_eq!(patience(&request, Duration::from_secs(10)), Duration::from_secs(10));
        request.metadata_mut().insert("grpc-timeout", "1S".parse().unwrap());
        assert_eq!(
            patience(&request, Duration::from_secs(10)),
            Duration::from_millis(900),
            "before the caller gives up"
        );
        for odd in ["", "S", "1", "1x", "123456789S", "-1S"] {
            assert_eq!(parse_timeout(odd), None, "{odd}");
        }
    }
}
