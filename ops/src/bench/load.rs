//! Closed-loop load: each client starts its next exchange as soon as the last one completes. See [`open_loop`] for an
//! open loop.
//!
//! The clients share a machine with the servers, so they do as little as possible: one thread and few connections. Only
//! the request is signed during the measurement, because its signature is valid for just a few minutes.

mod open_loop;

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use fairpost::client::retry_delay;
use fairpost::identity::{self, Identity};
use fairpost_api::tls::{
    ChannelOptions, ExpectedPeer, Target, TargetError, channel, client_config, connect_error,
};
use fairpost_api::v1::exchange_client::ExchangeClient;
use fairpost_api::v1::{Outcome, PartyRequest, ProofParts, State};
use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::{ClusterId, Digest, ExchangeId};
use fairpost_proto::request::{self, Method};
use futures::future::try_join_all;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use super::prepare::{PreparedTestMail, random};
use super::users::TestUsers;
use crate::operator;

/// How long one call may take.
const PATIENCE: Duration = Duration::from_secs(20);
/// How long calls are retried while the cluster answers no client.
const LIMIT: Duration = Duration::from_secs(60);
/// The delay before a retry, if the node does not specify one.
const PAUSE: Duration = Duration::from_millis(50);

/// Why the load ended early.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A member's address is invalid.
    #[error("the address of member {member} is invalid: {source}")]
    Address {
        member: String,
        /// What is wrong with its address.
        source: TargetError,
    },
    /// TLS can't be set up.
    #[error("cannot set up TLS: {0}")]
    Tls(#[from] rustls::Error),
    /// A request can't be signed.
    #[error(transparent)]
    Identity(#[from] identity::Error),
    /// A node rejected a valid request, or kept failing until the retries ran out.
    #[error("{node} failed the {method} request for test mail {exchange}: {problem}")]
    Call {
        node: String,
        /// The method that was called.
        method: Method,
        /// The exchange that the call was for.
        exchange: ExchangeId,
        /// The node's error.
        problem: String,
    },
}

/// A completed exchange.
pub(super) struct CompletedTestMail {
    /// Its index among the prepared exchanges.
    pub(super) place: usize,
    /// When the last response arrived.
    pub(super) at: Instant,
    /// From the recipient's request to the token.
    pub(super) redeem: Duration,
    /// From the sender's request to the proof; none if none was asked for.
    pub(super) proof: Option<Duration>,
    /// The token as received, not yet verified.
    pub(super) token: Vec<u8>,
}

impl CompletedTestMail {
    /// The token has come just now.
    fn new(place: usize, started: Instant, token: Vec<u8>) -> Self {
        let at = Instant::now();
        Self { place, at, redeem: at - started, proof: None, token }
    }
}

struct Node {
    name: String,
    clients: Vec<ExchangeClient<Channel>>,
}

/// The nodes, and connections to each.
pub(super) struct ServerConnections {
    cluster: ClusterId,
    nodes: Vec<Node>,
}

/// Hands out each prepared exchange once, and signals when to stop.
pub(super) struct WorkQueue<'a> {
    exchanges: &'a [PreparedTestMail],
    next: Cell<usize>,
    /// The number of retried calls.
    pub(super) again: Cell<u64>,
    /// When the cluster last answered anybody.
    answered: Cell<Instant>,
    /// In an open loop: the time of each failure, and whether it was due to load shedding.
    pub(super) lost: RefCell<Vec<(Instant, bool)>>,
    stop: tokio::sync::watch::Sender<bool>,
}

impl<'a> WorkQueue<'a> {
    pub(super) fn new(exchanges: &'a [PreparedTestMail]) -> Self {
        Self {
            exchanges,
            next: Cell::new(0),
            again: Cell::new(0),
            answered: Cell::new(Instant::now()),
            lost: RefCell::default(),
            stop: tokio::sync::watch::Sender::new(false),
        }
    }

    /// Stops clients from starting further exchanges.
    pub(super) fn stop(&self) {
        self.stop.send_replace(true);
    }

    /// Waits until the queue is stopped or runs out of exchanges.
    pub(super) async fn stopped(&self) {
        // This holds the sender: it can't be gone.
        let _ = self.stop.subscribe().wait_for(|stop| *stop).await;
    }

    fn take(&self) -> Option<(usize, &'a PreparedTestMail)> {
        if *self.stop.borrow() {
            return None;
        }
        let place = self.next.replace(self.next.get() + 1);
        let taken = self.exchanges.get(place);
        if taken.is_none() {
            self.stop();
        }
        taken.map(|exchange| (place, exchange))
    }
}

impl ServerConnections {
    /// Sets up `connections` lazy connections to each member. Must be called in a Tokio runtime.
    pub(super) fn new(view: &View, connections: usize) -> Result<Self, Error> {
        let nodes = view.members().iter().map(|member| {
            let target: Target = member
                .address
                .parse()
                .map_err(|source| Error::Address { member: member.name.clone(), source })?;
            let tls = client_config(ExpectedPeer::Identity(member.identity), None)?;
            let options = ChannelOptions { request_timeout: Some(PATIENCE), ..ChannelOptions::default() };
            let clients = (0..connections.max(1))
                .map(|_| ExchangeClient::new(channel(&target, tls.clone(), options)))
                .collect();
            Ok(Node { name: member.name.clone(), clients })
        });
        Ok(Self { cluster: view.cluster(), nodes: nodes.collect::<Result<_, Error>>()? })
    }

    /// Runs `clients` clients until the queue is stopped or empty. Returns the completed exchanges in no particular
    /// order.
    pub(super) async fn run(
        &self,
        people: &TestUsers,
        work: &WorkQueue<'_>,
        clients: usize,
        proof: bool,
    ) -> Result<Vec<CompletedTestMail>, Error> {
        let done = try_join_all((0..clients).map(|client| self.client(people, work, client, proof))).await?;
        Ok(done.into_iter().flatten().collect())
    }

    async fn client(
        &self,
        people: &TestUsers,
        work: &WorkQueue<'_>,
        client: usize,
        proof: bool,
    ) -> Result<Vec<CompletedTestMail>, Error> {
        let mut all = Vec::new();
        // Each client goes round the nodes, and they do not all begin with the same.
        let mut turn = client;
        while let Some((place, exchange)) = work.take() {
            let Some((sender, recipient)) = people.pair(exchange.number) else { break };
            let started = Instant::now();
            let token = self.redeem(work, recipient, exchange, &mut turn).await?;
            let mut done = CompletedTestMail::new(place, started, token);
            if proof {
                self.prove(work, sender, exchange, &mut done, &mut turn).await?;
            }
            all.push(done);
            turn += 1;
        }
        Ok(all)
    }

    /// Fetches the proof of an exchange that was redeemed.
    async fn prove(
        &self,
        work: &WorkQueue<'_>,
        sender: &Identity,
        exchange: &PreparedTestMail,
        done: &mut CompletedTestMail,
        turn: &mut usize,
    ) -> Result<(), Error> {
        if self.proof(work, sender, exchange, turn).await?.token != done.token {
            return Err(self.fault(
                *turn,
                Method::Proof,
                exchange,
                "the server returned two different threshold signatures for the same mail".into(),
            ));
        }
        let redeemed = std::mem::replace(&mut done.at, Instant::now());
        done.proof = Some(done.at - redeemed);
        Ok(())
    }

    /// Submits the receipt as the recipient, and returns the token.
    async fn redeem(
        &self,
        work: &WorkQueue<'_>,
        recipient: &Identity,
        exchange: &PreparedTestMail,
        turn: &mut usize,
    ) -> Result<Vec<u8>, Error> {
        let ask = async |mut client: ExchangeClient<Channel>, request| client.redeem(request).await;
        let body = exchange.redeem_body;
        let answer =
            self.call(work, recipient, exchange, Method::Redeem, body, &exchange.nrr, turn, ask).await?;
        self.token(*turn, exchange, answer)
    }

    fn token(&self, turn: usize, exchange: &PreparedTestMail, answer: Outcome) -> Result<Vec<u8>, Error> {
        match answer.state() {
            State::Released => Ok(answer.token),
            other => Err(self.fault(
                turn,
                Method::Redeem,
                exchange,
                format!("the server returned the unexpected state {}", other.as_str_name()),
            )),
        }
    }

    /// Requests all parts of the proof as the sender, starting with the same node.
    pub(super) async fn proof(
        &self,
        work: &WorkQueue<'_>,
        sender: &Identity,
        exchange: &PreparedTestMail,
        turn: &mut usize,
    ) -> Result<ProofParts, Error> {
        let ask = async |mut client: ExchangeClient<Channel>, request| client.get_proof(request).await;
        self.call(work, sender, exchange, Method::Proof, exchange.proof_body, &[], turn, ask).await
    }

    /// Calls the nodes round-robin from `turn`, moving on to the next while they are overloaded or have no quorum.
    #[expect(
        clippy::too_many_arguments,
        reason = "private, and one struct for one caller would hide as much"
    )]
    async fn call<T>(
        &self,
        work: &WorkQueue<'_>,
        signer: &Identity,
        exchange: &PreparedTestMail,
        method: Method,
        body: Digest,
        evidence: &[u8],
        turn: &mut usize,
        ask: impl AsyncFn(ExchangeClient<Channel>, Request<PartyRequest>) -> Result<tonic::Response<T>, Status>,
    ) -> Result<T, Error> {
        loop {
            let request = self.request(signer, exchange, method, body, evidence)?;
            let Some(client) = self.connection(*turn) else {
                return Err(self.fault(
                    *turn,
                    method,
                    exchange,
                    "the benchmark has no connection to this server".into(),
                ));
            };
            let (answer, idle) = (ask(client, request).await, work.answered.get().elapsed());
            match answer {
                Ok(answer) => {
                    work.answered.set(Instant::now());
                    return Ok(answer.into_inner());
                }
                Err(status) if is_passing(&status) && idle < LIMIT => {
                    tokio::time::sleep(pause(&status, idle)).await;
                    work.again.set(work.again.get() + 1);
                    *turn += 1;
                }
                Err(status) => return Err(self.fault(*turn, method, exchange, explain(&status))),
            }
        }
    }

    fn request(
        &self,
        signer: &Identity,
        exchange: &PreparedTestMail,
        method: Method,
        body: Digest,
        evidence: &[u8],
    ) -> Result<Request<PartyRequest>, Error> {
        let signed = signer.sign(request::Request {
            cluster: self.cluster,
            method,
            exchange: exchange.exchange,
            body,
            time: operator::now(),
            nonce: random(),
        })?;
        let (nro, evidence) = (exchange.nro.clone(), evidence.to_vec());
        let mut request = Request::new(PartyRequest { request: signed.bytes().to_vec(), nro, evidence });
        request.set_timeout(PATIENCE);
        Ok(request)
    }

    fn node(&self, turn: usize) -> Option<&Node> {
        self.nodes.get(turn % self.nodes.len().max(1))
    }

    fn connection(&self, turn: usize) -> Option<ExchangeClient<Channel>> {
        let node = self.node(turn)?;
        node.clients.get(turn / self.nodes.len().max(1) % node.clients.len().max(1)).cloned()
    }

    fn fault(&self, turn: usize, method: Method, exchange: &PreparedTestMail, problem: String) -> Error {
        let node = self.node(turn).map(|node| node.name.clone()).unwrap_or_default();
        Error::Call { node, method, exchange: exchange.exchange, problem }
    }
}

/// Whether asking again may help.
fn is_passing(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::ResourceExhausted | Code::DeadlineExceeded)
}

/// The delay before a retry, when no client has had a response for `since`: what the node asks for, capped by the time
/// left until `LIMIT`.
fn pause(status: &Status, since: Duration) -> Duration {
    let told = retry_delay(status);
    if told.is_zero() { PAUSE } else { told.min(LIMIT.saturating_sub(since)) }
}

fn explain(status: &Status) -> String {
    match connect_error(status) {
        Some(error) => error.to_string(),
        None => format!("{:?}: {}", status.code(), status.message()),
    }
}

#[cfg(test)]
mod tests {
    use tonic_types::RetryInfo;

    use super::*;

    /// A status that tells to come back after so many seconds, a varint: tonic-types sends none below zero.
    fn later(seconds: &[u8]) -> Status {
        // The fields of google.rpc.Status, Any, RetryInfo and Duration.
        let field = |tag: u8, bytes: &[u8]| [&[tag, bytes.len() as u8][..], bytes].concat();
        let info = field(0x0a, &[&[0x08][..], seconds].concat());
        let any = [field(0x0a, RetryInfo::TYPE_URL.as_bytes()), field(0x12, &info)].concat();
        Status::with_details(Code::Unavailable, "later", field(0x1a, &any).into())
    }

    #[test]
    fn no_node_can_make_a_client_wait_for_longer_than_a_call_may_take() {
        let least = [&[0x80_u8; 9][..], &[1]].concat();
        let minus_one = [&[0xff_u8; 9][..], &[1]].concat();
        let most = [&[0xff_u8; 8][..], &[0x7f]].concat();
        for (status, expected) in [
            (later(&least), PAUSE),
            (later(&minus_one), PAUSE),
            (later(&most), Duration::from_secs(10)),
            (later(&[7]), Duration::from_secs(7)),
            (Status::unavailable("no details"), PAUSE),
        ] {
            assert_eq!(pause(&status, LIMIT - Duration::from_secs(10)), expected, "{status:?}");
        }
    }
}
