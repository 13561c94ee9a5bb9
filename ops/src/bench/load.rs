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

const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// How long calls are retried while the cluster answers no client.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
/// The delay before a retry, if the node does not specify one.
const DEFAULT_RETRY_DELAY: Duration = Duration::from_millis(50);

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
    pub(super) index: usize,
    /// When the last response arrived.
    pub(super) completed_at: Instant,
    /// From the recipient's request to the token.
    pub(super) redeem_latency: Duration,
    /// From the sender's request to the proof; none if none was asked for.
    pub(super) proof_latency: Option<Duration>,
    /// The token as received, not yet verified.
    pub(super) token: Vec<u8>,
}

impl CompletedTestMail {
    /// Records an exchange whose token has just arrived.
    fn new(index: usize, started_at: Instant, token: Vec<u8>) -> Self {
        let completed_at = Instant::now();
        Self { index, completed_at, redeem_latency: completed_at - started_at, proof_latency: None, token }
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
    pub(super) retries: Cell<u64>,
    /// When the cluster last answered anybody.
    last_response_at: Cell<Instant>,
    /// In an open loop: the time of each failure, and whether it was due to load shedding.
    pub(super) failures: RefCell<Vec<(Instant, bool)>>,
    stop: tokio::sync::watch::Sender<bool>,
}

impl<'a> WorkQueue<'a> {
    pub(super) fn new(exchanges: &'a [PreparedTestMail]) -> Self {
        Self {
            exchanges,
            next: Cell::new(0),
            retries: Cell::new(0),
            last_response_at: Cell::new(Instant::now()),
            failures: RefCell::default(),
            stop: tokio::sync::watch::Sender::new(false),
        }
    }

    /// Stops clients from starting further exchanges.
    pub(super) fn stop(&self) {
        self.stop.send_replace(true);
    }

    /// Waits until the queue is stopped or runs out of exchanges.
    pub(super) async fn stopped(&self) {
        // This cannot fail, because `self` owns the sender.
        let _ = self.stop.subscribe().wait_for(|stop| *stop).await;
    }

    fn next_exchange(&self) -> Option<(usize, &'a PreparedTestMail)> {
        if *self.stop.borrow() {
            return None;
        }
        let index = self.next.replace(self.next.get() + 1);
        let exchange = self.exchanges.get(index);
        if exchange.is_none() {
            self.stop();
        }
        exchange.map(|exchange| (index, exchange))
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
            let options =
                ChannelOptions { request_timeout: Some(REQUEST_TIMEOUT), ..ChannelOptions::default() };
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
        users: &TestUsers,
        queue: &WorkQueue<'_>,
        clients: usize,
        with_proof: bool,
    ) -> Result<Vec<CompletedTestMail>, Error> {
        let completed =
            try_join_all((0..clients).map(|client| self.run_client(users, queue, client, with_proof)))
                .await?;
        Ok(completed.into_iter().flatten().collect())
    }

    async fn run_client(
        &self,
        users: &TestUsers,
        queue: &WorkQueue<'_>,
        client: usize,
        with_proof: bool,
    ) -> Result<Vec<CompletedTestMail>, Error> {
        let mut completed_mails = Vec::new();
        // Each client uses the nodes round-robin, starting at its own offset.
        let mut node_cursor = client;
        while let Some((index, exchange)) = queue.next_exchange() {
            let Some((sender, recipient)) = users.sender_and_recipient(exchange.number) else { break };
            let started_at = Instant::now();
            let token = self.redeem(queue, recipient, exchange, &mut node_cursor).await?;
            let mut completed = CompletedTestMail::new(index, started_at, token);
            if with_proof {
                self.fetch_and_time_proof(queue, sender, exchange, &mut completed, &mut node_cursor).await?;
            }
            completed_mails.push(completed);
            node_cursor += 1;
        }
        Ok(completed_mails)
    }

    /// Fetches the proof of an exchange that was redeemed.
    async fn fetch_and_time_proof(
        &self,
        queue: &WorkQueue<'_>,
        sender: &Identity,
        exchange: &PreparedTestMail,
        completed: &mut CompletedTestMail,
        node_cursor: &mut usize,
    ) -> Result<(), Error> {
        if self.fetch_proof(queue, sender, exchange, node_cursor).await?.token != completed.token {
            return Err(self.call_error(
                *node_cursor,
                Method::Proof,
                exchange,
                "the server returned two different threshold signatures for the same mail".into(),
            ));
        }
        let redeemed_at = std::mem::replace(&mut completed.completed_at, Instant::now());
        completed.proof_latency = Some(completed.completed_at - redeemed_at);
        Ok(())
    }

    /// Submits the receipt as the recipient, and returns the token.
    async fn redeem(
        &self,
        queue: &WorkQueue<'_>,
        recipient: &Identity,
        exchange: &PreparedTestMail,
        node_cursor: &mut usize,
    ) -> Result<Vec<u8>, Error> {
        let send = async |mut client: ExchangeClient<Channel>, request| client.redeem(request).await;
        let body_digest = exchange.redeem_body_digest;
        let response = self
            .call(queue, recipient, exchange, Method::Redeem, body_digest, &exchange.nrr, node_cursor, send)
            .await?;
        self.extract_token(*node_cursor, exchange, response)
    }

    fn extract_token(
        &self,
        node_cursor: usize,
        exchange: &PreparedTestMail,
        response: Outcome,
    ) -> Result<Vec<u8>, Error> {
        match response.state() {
            State::Released => Ok(response.token),
            other => Err(self.call_error(
                node_cursor,
                Method::Redeem,
                exchange,
                format!("the server returned the unexpected state {}", other.as_str_name()),
            )),
        }
    }

    /// Requests all parts of the proof as the sender, starting with the same node.
    pub(super) async fn fetch_proof(
        &self,
        queue: &WorkQueue<'_>,
        sender: &Identity,
        exchange: &PreparedTestMail,
        node_cursor: &mut usize,
    ) -> Result<ProofParts, Error> {
        let send = async |mut client: ExchangeClient<Channel>, request| client.get_proof(request).await;
        self.call(queue, sender, exchange, Method::Proof, exchange.proof_body_digest, &[], node_cursor, send)
            .await
    }

    /// Calls the nodes round-robin from `node_cursor`, moving on while they are overloaded or have no quorum.
    #[expect(
        clippy::too_many_arguments,
        reason = "private, and one struct for one caller would hide as much"
    )]
    async fn call<T>(
        &self,
        queue: &WorkQueue<'_>,
        signer: &Identity,
        exchange: &PreparedTestMail,
        method: Method,
        body_digest: Digest,
        evidence: &[u8],
        node_cursor: &mut usize,
        send: impl AsyncFn(ExchangeClient<Channel>, Request<PartyRequest>) -> Result<tonic::Response<T>, Status>,
    ) -> Result<T, Error> {
        loop {
            let request = self.signed_request(signer, exchange, method, body_digest, evidence)?;
            let Some(client) = self.connection(*node_cursor) else {
                return Err(self.call_error(
                    *node_cursor,
                    method,
                    exchange,
                    "the benchmark has no connection to this server".into(),
                ));
            };
            let response = send(client, request).await;
            let idle_time = queue.last_response_at.get().elapsed();
            match response {
                Ok(response) => {
                    queue.last_response_at.set(Instant::now());
                    return Ok(response.into_inner());
                }
                Err(status) if is_transient(&status) && idle_time < RETRY_TIMEOUT => {
                    tokio::time::sleep(backoff(&status, idle_time)).await;
                    queue.retries.set(queue.retries.get() + 1);
                    *node_cursor += 1;
                }
                Err(status) => return Err(self.call_error(*node_cursor, method, exchange, explain(&status))),
            }
        }
    }

    fn signed_request(
        &self,
        signer: &Identity,
        exchange: &PreparedTestMail,
        method: Method,
        body_digest: Digest,
        evidence: &[u8],
    ) -> Result<Request<PartyRequest>, Error> {
        let signed = signer.sign(request::Request {
            cluster: self.cluster,
            method,
            exchange: exchange.exchange,
            body: body_digest,
            time: fairpost::now(),
            nonce: random(),
        })?;
        let (nro, evidence) = (exchange.nro.clone(), evidence.to_vec());
        let mut request = Request::new(PartyRequest { request: signed.bytes().to_vec(), nro, evidence });
        request.set_timeout(REQUEST_TIMEOUT);
        Ok(request)
    }

    fn node(&self, node_cursor: usize) -> Option<&Node> {
        self.nodes.get(node_cursor % self.nodes.len().max(1))
    }

    fn connection(&self, node_cursor: usize) -> Option<ExchangeClient<Channel>> {
        let node = self.node(node_cursor)?;
        node.clients.get(node_cursor / self.nodes.len().max(1) % node.clients.len().max(1)).cloned()
    }

    fn call_error(
        &self,
        node_cursor: usize,
        method: Method,
        exchange: &PreparedTestMail,
        problem: String,
    ) -> Error {
        let node = self.node(node_cursor).map(|node| node.name.clone()).unwrap_or_default();
        Error::Call { node, method, exchange: exchange.exchange, problem }
    }
}

/// Whether asking again may help.
fn is_transient(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::ResourceExhausted | Code::DeadlineExceeded)
}

/// The delay before a retry, when no client has had a response for `idle_time`: what the node asks for, capped by the
/// time left until `RETRY_TIMEOUT`.
fn backoff(status: &Status, idle_time: Duration) -> Duration {
    let requested_delay = retry_delay(status);
    if requested_delay.is_zero() {
        DEFAULT_RETRY_DELAY
    } else {
        requested_delay.min(RETRY_TIMEOUT.saturating_sub(idle_time))
    }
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

    /// A status whose retry delay is this varint. Encoded by hand, because tonic-types sends no negative delay.
    fn retry_after(seconds: &[u8]) -> Status {
        // The fields of google.rpc.Status, Any, RetryInfo and Duration.
        let field = |tag: u8, bytes: &[u8]| [&[tag, bytes.len() as u8][..], bytes].concat();
        let info = field(0x0a, &[&[0x08][..], seconds].concat());
        let any = [field(0x0a, RetryInfo::TYPE_URL.as_bytes()), field(0x12, &info)].concat();
        Status::with_details(Code::Unavailable, "later", field(0x1a, &any).into())
    }

    #[test]
    fn a_requested_retry_delay_is_capped() {
        let i64_min = [&[0x80_u8; 9][..], &[1]].concat();
        let minus_one = [&[0xff_u8; 9][..], &[1]].concat();
        let i64_max = [&[0xff_u8; 8][..], &[0x7f]].concat();
        for (status, expected) in [
            (retry_after(&i64_min), DEFAULT_RETRY_DELAY),
            (retry_after(&minus_one), DEFAULT_RETRY_DELAY),
            (retry_after(&i64_max), Duration::from_secs(10)),
            (retry_after(&[7]), Duration::from_secs(7)),
            (Status::unavailable("no details"), DEFAULT_RETRY_DELAY),
        ] {
            assert_eq!(backoff(&status, RETRY_TIMEOUT - Duration::from_secs(10)), expected, "{status:?}");
        }
    }
}
