//! A mock node's gRPC services, which respond according to its [`Behaviour`].

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use fairpost_api::v1::cluster_server::Cluster as ClusterService;
use fairpost_api::v1::exchange_server::Exchange as ExchangeService;
use fairpost_api::v1::tokens_server::Tokens as TokensService;
use fairpost_api::v1::{
    GetNodeRequest, GetNodeResponse, GetTokensRequest, GetTokensResponse, GetTrustRequest, GetTrustResponse,
    HandInTokensRequest, HandInTokensResponse, Outcome, PartyRequest, PostingParts, ProofParts, ShareParts,
    State,
};
use fairpost_proto::cert_chain;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::{self, MailReference, Nro, Nrr};
use fairpost_proto::ids::{Digest, ExchangeId, Verdict};
use fairpost_proto::proof_of_posting::PostingConfirmation;
use fairpost_proto::request::{self, Method};
use fairpost_proto::threshold_signing::Message;
use futures::stream::{self, BoxStream};
use tokio::sync::watch;
use tonic::{Code, Request, Response, Status};
use tonic_types::{ErrorDetail, ErrorDetails, RetryInfo, StatusExt as _};

use super::{BUSY, Behaviour, LATE, LURE, World};

#[derive(Clone)]
pub(super) struct Node {
    pub(super) world: Arc<World>,
    pub(super) place: usize,
    pub(super) behaviour: Behaviour,
}

/// A node that is watched, for which exchange, what wakes it, and whether it has said anything.
type Watched = (Node, Signed<Nro>, watch::Receiver<()>, bool);
type Given<T> = Result<Response<T>, Status>;

impl Node {
    async fn misbehave(&self, method: Method, asked: &PartyRequest) -> Result<(), Status> {
        self.world.asked.lock().unwrap().push((Digest::of(&asked.nro), self.place, method));
        let times = self.world.asked().iter().filter(|(place, _)| *place == self.place).count();
        if self.behaviour == Behaviour::LiesOnce && times > 1 {
            std::future::pending::<()>().await;
        }
        self.misbehave_always().await
    }

    async fn misbehave_always(&self) -> Result<(), Status> {
        match self.behaviour {
            Behaviour::Hanging => std::future::pending().await,
            Behaviour::Unavailable => Err(unavailable("no quorum")),
            Behaviour::Overloaded => Err(overloaded()),
            Behaviour::Forever => {
                let told = RetryInfo { retry_delay: Some(Duration::from_secs(i64::MAX as u64)) };
                let details = [ErrorDetail::RetryInfo(told)];
                Err(Status::with_error_details_vec(Code::Unavailable, "no quorum", details))
            }
            Behaviour::Rejecting => Err(precondition("TOO_LATE", LURE)),
            Behaviour::Behind => Err(precondition("CREATED_LATER", "sealed later than now")),
            _ => Ok(()),
        }
    }

    /// Collects shares, if it can.
    async fn collect(&self, nro: &Signed<Nro>) -> Result<(), Status> {
        match self.behaviour {
            _ if self.world.verdict(&nro.payload().terms.exchange()).is_none() => Ok(()),
            Behaviour::Cut | Behaviour::Late | Behaviour::WrongShare | Behaviour::FewVotes => {
                Err(unavailable("too few shares"))
            }
            Behaviour::Stuck => std::future::pending().await,
            _ => Ok(()),
        }
    }

    /// Whether it decides by the rules.
    const fn decides(&self) -> bool {
        use Behaviour::{Cut, Far, FewVotes, Full, Honest, Late, Stuck, WrongShare};
        matches!(self.behaviour, Honest | Far | Full | Cut | Stuck | Late | WrongShare | FewVotes)
    }

    fn admit(&self, method: Method, asked: &PartyRequest) -> Result<Signed<Nro>, Status> {
        let (view, now) = (self.world.trust.view(), fairpost::now());
        let invalid = |error: &dyn std::error::Error| Status::invalid_argument(error.to_string());
        let nro = evidence::check_nro(view, &asked.nro, now).map_err(|error| invalid(&error))?;
        let evidence = Some(asked.evidence.as_slice()).filter(|bytes| !bytes.is_empty());
        request::check(view, method, &asked.request, &nro, evidence, now).map_err(|error| invalid(&error))?;
        Ok(nro)
    }

    async fn submit(&self, method: Method, verdict: Verdict, asked: PartyRequest) -> Given<Outcome> {
        self.misbehave(method, &asked).await?;
        let nro = self.admit(method, &asked)?;
        let now = fairpost::now();
        let exchange = nro.payload().terms.exchange();
        if self.world.verdict(&exchange).is_none() && self.decides() {
            evidence::check(self.world.trust.view(), verdict, nro.bytes(), Some(&asked.evidence), now)
                .map_err(|error| match error {
                    evidence::Error::Certificate { .. } => precondition("CERTIFICATE", &error.to_string()),
                    _ => Status::invalid_argument(error.to_string()),
                })?;
            self.world.decide(&nro, verdict, Some(asked.evidence), now);
        }
        self.collect(&nro).await?;
        self.outcome(&nro)
    }

    /// The next message to whoever watches: at once, and then whenever something was decided.
    async fn sign(watched: Option<Watched>) -> Option<(Result<Outcome, Status>, Option<Watched>)> {
        let (node, nro, mut changed, said) = watched?;
        match node.behaviour {
            _ if !said => {}
            Behaviour::Dropping => return None,
            Behaviour::Babbling => tokio::task::yield_now().await,
            _ => changed.changed().await.unwrap(),
        }
        node.expire(&nro);
        let given = match node.behaviour {
            // It waits for the token that it can't make.
            Behaviour::Cut | Behaviour::Stuck => {
                Ok(Outcome { state: State::Undecided.into(), ..Outcome::default() })
            }
            _ => node.outcome(&nro).map(Response::into_inner),
        };
        let goes_on = given.as_ref().is_ok_and(|given| given.state() == State::Undecided);
        Some((given, goes_on.then_some((node, nro, changed, true))))
    }

    fn outcome(&self, nro: &Signed<Nro>) -> Given<Outcome> {
        let exchange = nro.payload().terms.exchange();
        let standing = self.world.verdict(&exchange);
        let token = |verdict, exchange| Some(self.world.token(verdict, exchange));
        // Liars are allied with the parties: what these sign is at hand.
        let (said, token) = match (self.behaviour, standing) {
            (Behaviour::Undecided, _) => (None, None),
            (Behaviour::WrongToken | Behaviour::LiesOnce, _) => {
                (Some(Verdict::Released), token(Verdict::Released, ExchangeId::new([7; 32])))
            }
            (Behaviour::SwappedVerdict, _) => (Some(Verdict::Withdrawn), token(Verdict::Released, exchange)),
            (Behaviour::ForgedEvidence, _) => (Some(Verdict::Released), token(Verdict::Released, exchange)),
            (_, standing) => (standing, standing.and_then(|verdict| token(verdict, exchange))),
        };
        let ledger = self.world.ledger.lock().unwrap();
        let evidence = match (standing, said) {
            (Some(standing), Some(said)) if standing == said => ledger[&exchange].evidence.clone(),
            (_, said) => said.and_then(|verdict| self.world.evidence(nro, verdict)),
        };
        let evidence = match self.behaviour {
            Behaviour::Withholding => None,
            Behaviour::InventedNro => said.map(|_| {
                let answer = MailReference { exchange, nro: Digest::of(b"invented") };
                self.world.recipient.sign(Nrr(answer)).unwrap().bytes().to_vec()
            }),
            _ => self.maybe_forged(evidence),
        };
        Ok(Response::new(Outcome {
            state: said.map_or(State::Undecided, state).into(),
            token: token.map(|token| token.to_bytes().to_vec()).unwrap_or_default(),
            evidence: evidence.unwrap_or_default(),
            server_time_millis: fairpost::now().millis(),
            evidence_dropped_millis: u64::from(self.behaviour == Behaviour::Withholding),
        }))
    }

    fn maybe_forged(&self, mut evidence: Option<Vec<u8>>) -> Option<Vec<u8>> {
        if self.behaviour == Behaviour::ForgedEvidence
            && let Some(last) = evidence.as_mut().and_then(|bytes| bytes.last_mut())
        {
            *last ^= 1;
        }
        evidence
    }

    fn expire(&self, nro: &Signed<Nro>) {
        let terms = &nro.payload().terms;
        if self.decides() && fairpost::now() >= terms.expires {
            self.world.decide(nro, Verdict::Expired, None, fairpost::now());
        }
    }
}

fn unavailable(message: &str) -> Status {
    let details = ErrorDetails::with_retry_info(Some(Duration::from_millis(20)));
    Status::with_error_details(Code::Unavailable, message, details)
}

fn overloaded() -> Status {
    let mut details = ErrorDetails::with_retry_info(Some(BUSY));
    details.set_error_info("OVERLOADED", "fairpost", HashMap::new());
    Status::with_error_details(Code::ResourceExhausted, "too much to do", details)
}

fn undecided() -> Status {
    precondition("UNDECIDED", "undecided")
}

fn precondition(reason: &str, message: &str) -> Status {
    let details = ErrorDetails::with_error_info(reason, "fairpost", HashMap::new());
    Status::with_error_details(Code::FailedPrecondition, message, details)
}

fn state(verdict: Verdict) -> State {
    match verdict {
        Verdict::Released => State::Released,
        Verdict::Withdrawn => State::Withdrawn,
        Verdict::Refused => State::Refused,
        Verdict::Expired => State::Expired,
    }
}

#[tonic::async_trait]
impl ExchangeService for Node {
    async fn redeem(&self, request: Request<PartyRequest>) -> Given<Outcome> {
        self.submit(Method::Redeem, Verdict::Released, request.into_inner()).await
    }

    async fn withdraw(&self, request: Request<PartyRequest>) -> Given<Outcome> {
        self.submit(Method::Withdraw, Verdict::Withdrawn, request.into_inner()).await
    }

    async fn refuse(&self, request: Request<PartyRequest>) -> Given<Outcome> {
        self.submit(Method::Refuse, Verdict::Refused, request.into_inner()).await
    }

    async fn get_status(&self, request: Request<PartyRequest>) -> Given<Outcome> {
        self.misbehave(Method::Status, request.get_ref()).await?;
        let nro = self.admit(Method::Status, request.get_ref())?;
        self.expire(&nro);
        self.collect(&nro).await?;
        self.outcome(&nro)
    }

    type WatchStream = BoxStream<'static, Result<Outcome, Status>>;

    async fn watch(&self, request: Request<PartyRequest>) -> Given<Self::WatchStream> {
        self.world.watched.lock().unwrap().push(self.place);
        if self.behaviour == Behaviour::Full {
            return Err(overloaded());
        }
        self.misbehave(Method::Status, request.get_ref()).await?;
        let nro = self.admit(Method::Status, request.get_ref())?;
        let changed = self.world.changed.subscribe();
        let signs = stream::unfold(Some((self.clone(), nro, changed, false)), Self::sign);
        Ok(Response::new(Box::pin(signs)))
    }

    async fn get_proof(&self, request: Request<PartyRequest>) -> Given<ProofParts> {
        if self.behaviour == Behaviour::Withholding {
            return Err(precondition("EVIDENCE_DROPPED", "erased"));
        }
        self.misbehave(Method::Proof, request.get_ref()).await?;
        let nro = self.admit(Method::Proof, request.get_ref())?;
        self.expire(&nro);
        self.collect(&nro).await?;
        let exchange = nro.payload().terms.exchange();
        let ledger = self.world.ledger.lock().unwrap();
        let Some(decided) = ledger.get(&exchange).filter(|_| self.behaviour != Behaviour::Undecided) else {
            return Err(undecided());
        };
        let verdict = decided.leaf.verdict;
        let about = if self.behaviour == Behaviour::WrongToken { ExchangeId::new([7; 32]) } else { exchange };
        Ok(Response::new(ProofParts {
            state: if self.behaviour == Behaviour::SwappedVerdict { State::Refused } else { state(verdict) }
                .into(),
            nro: decided.nro.clone(),
            evidence: self.maybe_forged(decided.evidence.clone()).unwrap_or_default(),
            certificate: self.world.certificate(decided.leaf).to_bytes(),
            token: self.world.token(verdict, about).to_bytes().to_vec(),
        }))
    }

    async fn confirm_posting(&self, request: Request<PartyRequest>) -> Given<PostingParts> {
        self.misbehave_always().await?;
        let nro = self.admit(Method::Status, request.get_ref())?;
        let lies = self.behaviour == Behaviour::WrongToken;
        let nro = if lies { Digest::of(b"another mail") } else { nro.digest() };
        let view = self.world.trust.view();
        let posting =
            PostingConfirmation { cluster: view.cluster(), epoch: view.epoch(), nro, time: fairpost::now() };
        let key = &self.world.keys[self.place];
        let signed = Signed::sign(posting, cert_chain::key_id(&key.verifying_key()), key);
        Ok(Response::new(PostingParts { posting: signed.bytes().to_vec() }))
    }

    async fn get_share(&self, request: Request<PartyRequest>) -> Given<ShareParts> {
        let exchange = Signed::<Nro>::parse(&request.get_ref().nro).unwrap().payload().terms.exchange();
        if let Some(world) = self.world.before.clone().filter(|before| before.verdict(&exchange).is_some()) {
            // In the epoch before, this member had another index.
            return Self { world, place: (self.place + 1) % 4, behaviour: Behaviour::Honest }
                .get_share(request)
                .await;
        }
        self.world.asked_shares.lock().unwrap().push((Digest::of(&request.get_ref().nro), self.place));
        self.misbehave_always().await?;
        let nro = self.admit(Method::Proof, request.get_ref())?;
        if self.behaviour == Behaviour::Late {
            tokio::time::sleep(LATE).await;
        }
        let exchange = nro.payload().terms.exchange();
        let ledger = self.world.ledger.lock().unwrap();
        let Some(decided) = ledger.get(&exchange).filter(|_| self.behaviour != Behaviour::Undecided) else {
            return Err(undecided());
        };
        let (cluster, verdict) = (self.world.trust.cluster(), decided.leaf.verdict);
        let lies = matches!(self.behaviour, Behaviour::WrongToken | Behaviour::WrongShare);
        let few = self.behaviour == Behaviour::FewVotes;
        let about = if lies { ExchangeId::new([7; 32]) } else { exchange };
        let message = Message::Verdict { cluster, verdict, exchange: about };
        Ok(Response::new(ShareParts {
            state: if self.behaviour == Behaviour::SwappedVerdict { State::Refused } else { state(verdict) }
                .into(),
            nro: decided.nro.clone(),
            evidence: self.maybe_forged(decided.evidence.clone()).unwrap_or_default(),
            certificate: self.world.votes(decided.leaf, if few { 2 } else { 3 }).to_bytes(),
            share: self.world.shares[self.place].sign(&message).to_bytes().to_vec(),
        }))
    }
}

#[tonic::async_trait]
impl TokensService for Node {
    async fn hand_in(
        &self,
        request: Request<HandInTokensRequest>,
    ) -> Result<Response<HandInTokensResponse>, Status> {
        let tokens = request.into_inner().tokens.into_iter().map(|token| (self.place, token));
        self.world.handed.lock().unwrap().extend(tokens);
        Ok(Response::new(HandInTokensResponse {}))
    }

    async fn get_tokens(&self, _: Request<GetTokensRequest>) -> Result<Response<GetTokensResponse>, Status> {
        Err(Status::permission_denied("for members only"))
    }
}

#[tonic::async_trait]
impl ClusterService for Node {
    async fn get_trust(&self, _: Request<GetTrustRequest>) -> Given<GetTrustResponse> {
        let next = self.world.next.lock().unwrap();
        Ok(Response::new(GetTrustResponse { trust: next.as_ref().unwrap_or(&self.world.trust).to_bytes() }))
    }

    async fn get_node(&self, _: Request<GetNodeRequest>) -> Given<GetNodeResponse> {
        Ok(Response::new(GetNodeResponse {
            name: format!("n{}", self.place + 1),
            ..GetNodeResponse::default()
        }))
    }
}
