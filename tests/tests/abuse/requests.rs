//! Tests that a node keeps serving one client while another floods it with requests.
//!
//! These tests use real connections. How many turns in the fair queue a flood costs another client is independent of
//! timing, so the unit tests of admission control check it (`node/src/api/admission/tests.rs`).

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use fairpost::identity::Identity;
use fairpost_api::v1::State;
use fairpost_api::v1::exchange_client::ExchangeClient;
use fairpost_proto::cose::Signed;
use fairpost_proto::delivery_terms::UncheckedTerms;
use fairpost_proto::evidence::{MailReference, Nro, Nrr};
use fairpost_proto::ids::{Protocol, Span, Timestamp};
use fairpost_proto::request::Method;
use fairpost_tests::{Cluster, Parties, Settings, call, eventually, request, sign_request};
use futures::FutureExt as _;
use futures::future::{join_all, select_all};
use h2::client::SendRequest;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use super::wire::{self, FLOODER, Node};

const HOUR: Span = Span::from_seconds(3600);
const FLOODED_NODE: usize = 1;
const CONNECTIONS: usize = 4;
/// Concurrent requests on each connection. Together they exceed the node's limit for one source.
const STREAMS_PER_CONNECTION: usize = 50;
const REQUESTS_PER_SOURCE: usize = 32;
/// How many mails the flooder redeems. The first request decides each, and later ones fetch its verdict again.
const FLOODER_MAILS: usize = 8;
/// How many mails the honest client redeems meanwhile.
const HONEST_MAILS: usize = 5;

/// The gRPC paths and frames that the flooder sends in a loop.
type Requests = Vec<(&'static str, Bytes)>;

/// Counts the responses to the flooder.
#[derive(Default)]
struct ResponseCounts {
    served: AtomicU64,
    /// Requests that were rejected for their broken signature.
    rejected: AtomicU64,
    throttled: AtomicU64,
    unexpected: Mutex<Vec<Status>>,
}

impl ResponseCounts {
    fn count(&self, status: Status) {
        let counter = match (status.code(), retry_delay(&status)) {
            (Code::Ok, _) => &self.served,
            (Code::InvalidArgument, _) => &self.rejected,
            // On a busy machine a verdict may time out, or the cluster may briefly lack a leader.
            (Code::DeadlineExceeded | Code::Unavailable, _) => return,
            (Code::ResourceExhausted, Some(_)) => &self.throttled,
            _ => return self.unexpected.lock().unwrap().push(status),
        };
        counter.fetch_add(1, Ordering::Relaxed);
    }

    fn has_every_kind(&self) -> bool {
        [&self.served, &self.rejected, &self.throttled].iter().all(|count| count.load(Ordering::Relaxed) > 0)
    }
}

/// Returns the retry delay, if the status has the reason `OVERLOADED` and a delay above zero.
fn retry_delay(status: &Status) -> Option<Duration> {
    let details = status.get_error_details();
    let is_overloaded = details.error_info().is_some_and(|info| info.reason == "OVERLOADED");
    let delay = details.retry_info().and_then(|info| info.retry_delay);
    delay.filter(|delay| is_overloaded && !delay.is_zero())
}

/// Builds redeem and status requests under one recipient's key, and status requests of recipients whom the sender has
/// invented, each with its own key. Each request also has a copy with a broken signature.
fn flood_requests(cluster: &Cluster) -> Requests {
    let parties = Parties::new(cluster).unwrap();
    let mut requests = Requests::new();
    let mut add = |party: &Identity, method: Method, nro: &Signed<Nro>, evidence: Option<&[u8]>| {
        let path = match method {
            Method::Redeem => "/fairpost.v1.Exchange/Redeem",
            _ => "/fairpost.v1.Exchange/GetStatus",
        };
        let unsigned = request(cluster.trust.cluster(), method, nro, evidence);
        let valid = sign_request(party, unsigned, nro.bytes(), evidence).unwrap();
        let mut broken = valid.clone();
        *broken.request.last_mut().unwrap() ^= 1;
        requests.extend([valid, broken].map(|message| (path, wire::grpc_frame(&message))));
    };
    for _ in 0..FLOODER_MAILS {
        let sealed = parties.seal(cluster, Protocol::Cmp2, HOUR).unwrap();
        let nro = sealed.nro();
        let receipt = parties.recipient.sign(Nrr(MailReference::to(nro))).unwrap().bytes().to_vec();
        add(&parties.recipient, Method::Redeem, nro, Some(&receipt));
        add(&parties.recipient, Method::Status, nro, None);
        let (invented, nro) = parties.invent_recipient(cluster, make_overdue).unwrap();
        add(&invented, Method::Status, &nro, None);
    }
    requests
}

/// Backdates the terms beyond deadline and grace period, so that a status request makes the node decide the exchange.
fn make_overdue(terms: &mut UncheckedTerms) {
    let now = terms.created.seconds();
    let ago = |seconds| Timestamp::from_seconds(now - seconds).unwrap();
    (terms.created, terms.expires) = (ago(700), ago(60));
}

#[tokio::test(flavor = "multi_thread")]
async fn invented_recipients_do_not_raise_a_senders_request_limit() {
    let mut cluster = Cluster::create(Settings::default()).unwrap();
    cluster.edit_limits(|limits| (limits.requests_per_party, limits.working_per_party) = (1, 1)).unwrap();
    // Without a quorum the node decides nothing, so a request occupies its slot until it times out.
    cluster.launch(0).unwrap();
    eventually("n1's response to a health check", async || cluster.health(0, "").await.ok()).await.unwrap();
    let parties = Parties::new(&cluster).unwrap();
    let calls = [(); 2].map(|()| {
        let (invented, nro) = parties.invent_recipient(&cluster, make_overdue).unwrap();
        let unsigned = request(cluster.trust.cluster(), Method::Status, &nro, None);
        let signed = sign_request(&invented, unsigned, nro.bytes(), None).unwrap();
        let mut client = ExchangeClient::new(cluster.channel(0).unwrap());
        async move { client.get_status(signed).await }.boxed()
    });
    let (first, ..) = select_all(calls).await;
    let status = first.unwrap_err();
    assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
}

struct Flood {
    node: Node,
    requests: Requests,
    responses: ResponseCounts,
}

impl Flood {
    /// Never returns.
    async fn run(&self) {
        join_all((0..CONNECTIONS).map(|index| self.flood_connection(index))).await;
    }

    /// Floods over one connection, and reconnects whenever it is closed.
    async fn flood_connection(&self, index: usize) {
        loop {
            if let Ok(stream) = self.node.tls(FLOODER).await
                && let Ok((sender, connection)) = h2::client::handshake(stream).await
            {
                let streams = (0..STREAMS_PER_CONNECTION)
                    .map(|stream| self.send(sender.clone(), index * STREAMS_PER_CONNECTION + stream));
                tokio::select! {
                    _ = connection => {}
                    _ = join_all(streams) => {}
                }
            }
            tokio::task::yield_now().await;
        }
    }

    /// Sends requests in a loop, ignoring the node's retry delays.
    async fn send(&self, sender: SendRequest<Bytes>, first_index: usize) {
        for index in first_index.. {
            let (path, message) = &self.requests[index % self.requests.len()];
            match call_for_status(sender.clone(), path, message.clone()).await {
                Ok(status) => self.responses.count(status),
                Err(_disconnected) => return,
            }
        }
    }
}

async fn call_for_status(
    sender: SendRequest<Bytes>,
    path: &str,
    message: Bytes,
) -> Result<Status, h2::Error> {
    let mut sender = sender.ready().await?;
    let (response, mut body) = sender.send_request(wire::grpc_headers(path), false)?;
    body.send_data(message, true)?;
    let (head, mut body) = response.await?.into_parts();
    if let Some(status) = Status::from_header_map(&head.headers) {
        return Ok(status);
    }
    while let Some(data) = body.data().await {
        body.flow_control().release_capacity(data?.len())?;
    }
    let trailers = body.trailers().await?.unwrap_or_default();
    Ok(Status::from_header_map(&trailers)
        .unwrap_or_else(|| Status::unknown("the response has no gRPC status")))
}

/// Redeems the honest client's mails, one after the other.
async fn redeem_honest_mails(cluster: &Cluster, parties: &Parties, channel: &Channel) {
    for _ in 0..HONEST_MAILS {
        let sealed = parties.seal(cluster, Protocol::Cmp2, HOUR).unwrap();
        let nro = sealed.nro();
        let receipt = parties.recipient.sign(Nrr(MailReference::to(nro))).unwrap().bytes().to_vec();
        let unsigned = request(cluster.trust.cluster(), Method::Redeem, nro, Some(&receipt));
        let message = sign_request(&parties.recipient, unsigned, nro.bytes(), Some(&receipt)).unwrap();
        // If the machine has stalled for seconds, the cluster may briefly lack a leader.
        let final_response = eventually("a response other than Unavailable", async || {
            match call(channel, Method::Redeem, message.clone()).await {
                Err(status) if status.code() == Code::Unavailable => None,
                response => Some(response),
            }
        });
        let outcome = final_response.await.unwrap().expect("the honest client is served");
        assert_eq!(outcome.state(), State::Released);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn a_flooder_is_refused_and_others_are_served() {
    let cluster = wire::start(|config| {
        config.limits.requests_per_source = REQUESTS_PER_SOURCE;
        config.limits.requests_per_party = REQUESTS_PER_SOURCE;
    })
    .await;
    let parties = Parties::new(&cluster).unwrap();
    let (node, requests) = (wire::node(&cluster, FLOODED_NODE), flood_requests(&cluster));
    let flood = Flood { node, requests, responses: ResponseCounts::default() };
    let channel = cluster.channel(FLOODED_NODE).unwrap();
    let honest_client = async {
        let has_all_kinds = async || flood.responses.has_every_kind().then_some(());
        eventually("a served, a rejected and a throttled request of the flooder", has_all_kinds)
            .await
            .unwrap();
        redeem_honest_mails(&cluster, &parties, &channel).await;
    };
    tokio::select! {
        () = honest_client => {}
        () = flood.run() => unreachable!("the flood never ends"),
    }
    let unexpected = flood.responses.unexpected.lock().unwrap();
    assert!(
        unexpected.is_empty(),
        "{} responses were unexpected, such as {:?}",
        unexpected.len(),
        unexpected[0]
    );
}
