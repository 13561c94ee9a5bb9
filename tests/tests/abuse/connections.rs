//! Tests that a node closes idle, slow and excess connections, and keeps serving other clients.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use fairpost::client::{Client, Options};
use fairpost_proto::evidence::{MailReference, Nrr};
use fairpost_proto::ids::{Protocol, Span};
use fairpost_proto::request::Method;
use fairpost_tests::{
    Cluster, Parties, call, eventually, open, request, sign_request, test_mail, with_timeout,
};
use h2::RecvStream;
use h2::client::SendRequest;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::task::JoinHandle;
use tonic::codegen::http::Response;

use super::wire::{self, FLOODER};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_millis(3000);
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_millis(4000);
const REQUEST_TIMEOUT: Duration = Duration::from_millis(4000);
const CONNECTIONS_PER_SOURCE: usize = 32;
/// The limits for each source, and for all sources. The node admits twice as many requests.
const REQUEST_LIMITS: (usize, usize) = (64, 96);
const WATCHERS_PER_PARTY: usize = 4;
/// The index and name of the node whose responses are left unread.
const BACKLOG_NODE: (usize, &str) = (3, "n4");
const TEST_TIMEOUT: Duration = Duration::from_secs(600);

async fn start_cluster() -> Cluster {
    wire::start(|config| {
        // On that node, no call may time out before the test has filled the queue.
        let request = if config.name == BACKLOG_NODE.1 { TEST_TIMEOUT } else { REQUEST_TIMEOUT };
        let limits = &mut config.limits;
        limits.handshake_millis = HANDSHAKE_TIMEOUT.as_millis() as u64;
        limits.first_request_millis = FIRST_REQUEST_TIMEOUT.as_millis() as u64;
        limits.request_millis = request.as_millis() as u64;
        limits.connections_per_source = CONNECTIONS_PER_SOURCE;
        (limits.requests_per_source, limits.concurrent_requests) = REQUEST_LIMITS;
        limits.watchers_per_party = WATCHERS_PER_PARTY;
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn idle_slow_and_excess_connections_are_closed_and_block_nobody() {
    tokio::time::timeout(TEST_TIMEOUT, Box::pin(run_scenarios()))
        .await
        .expect("all scenarios end within the test's timeout");
}

async fn run_scenarios() {
    let cluster = start_cluster().await;
    tokio::join!(
        a_silent_connection_is_closed(&cluster),
        a_slow_handshake_is_closed(&cluster),
        a_connection_without_a_request_is_closed(&cluster),
        an_incomplete_body_times_out(&cluster),
        a_hung_peer_is_disconnected(&cluster),
        a_peer_that_never_reads_is_disconnected(&cluster),
        unread_responses_block_nobody(&cluster),
        an_unread_verdict_occupies_a_watcher_slot(&cluster),
    );
    a_connection_flood_blocks_nobody(&cluster).await;
}

/// Asserts that `what` did not end much earlier than its timeout. On a busy machine it may end any time later.
fn assert_not_early(what: &str, started_at: Instant, timeout: Duration) {
    let elapsed = started_at.elapsed();
    assert!(elapsed >= timeout / 2, "{what} ended after {elapsed:?}, but its timeout is {timeout:?}");
}

async fn a_silent_connection_is_closed(cluster: &Cluster) {
    let (started_at, mut silent) = (Instant::now(), wire::tcp(cluster, 1, FLOODER).await.unwrap());
    let _ = with_timeout("the close of a silent connection", silent.read(&mut [0])).await.unwrap();
    assert_not_early("a silent connection", started_at, HANDSHAKE_TIMEOUT);
}

async fn a_slow_handshake_is_closed(cluster: &Cluster) {
    let (started_at, mut slow) = (Instant::now(), wire::tcp(cluster, 1, FLOODER).await.unwrap());
    // The start of a TLS record of 512 bytes with a ClientHello.
    let mut bytes = [0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3].into_iter().chain(std::iter::repeat(7));
    let mut ticks = tokio::time::interval(Duration::from_millis(100));
    loop {
        ticks.tick().await;
        if slow.write_all(&[bytes.next().unwrap()]).await.is_err() {
            break;
        }
        if matches!(slow.try_read(&mut [0]), Ok(0)) {
            break;
        }
    }
    assert_not_early("a slow handshake", started_at, HANDSHAKE_TIMEOUT);
}

async fn a_connection_without_a_request_is_closed(cluster: &Cluster) {
    let (started_at, mut idle) = wire::tls(cluster, 1, FLOODER).await;
    let mut response = Vec::new();
    let _ = with_timeout("the close of a TLS connection without a request", idle.read_to_end(&mut response))
        .await
        .unwrap();
    assert_not_early("a connection without a request", started_at, FIRST_REQUEST_TIMEOUT);
    // The node also closes a connection that speaks HTTP/2 and answers pings.
    let (started_at, (sender, driver)) = (Instant::now(), wire::http2(cluster, 1, FLOODER).await);
    with_timeout("the close of an HTTP/2 connection without a request", driver).await.unwrap().unwrap();
    drop(sender);
    assert_not_early("HTTP/2 without a request", started_at, FIRST_REQUEST_TIMEOUT);
}

async fn an_incomplete_body_times_out(cluster: &Cluster) {
    let (mut sender, driver) = wire::http2(cluster, 1, FLOODER).await;
    let started_at = Instant::now();
    let (response, mut body) =
        sender.send_request(wire::grpc_headers("/fairpost.v1.Exchange/Redeem"), false).unwrap();
    // The prefix announces 1,000 bytes, but only ten follow.
    body.send_data(Bytes::from_static(&[0, 0, 0, 3, 0xe8, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10]), false).unwrap();
    let response =
        with_timeout("the response to a request with an incomplete body", response).await.unwrap().unwrap();
    assert_eq!(response.headers()["grpc-status"], "4", "{response:?}");
    assert_not_early("a request without its body", started_at, REQUEST_TIMEOUT);
    driver.abort();
}

/// The node sends a ping every 20 s, and waits 10 s for the reply.
async fn a_hung_peer_is_disconnected(cluster: &Cluster) {
    const NODE: usize = 2;
    let client_count = async || {
        wire::sample(&wire::metrics(cluster, NODE).await, "fairpost_connections{kind=\"strangers\"}")
    };
    eventually("the close of all other clients' connections", async || {
        client_count().await.filter(|count| *count == 0.0)
    })
    .await
    .unwrap();
    let (_, stream) = wire::tls(cluster, NODE, FLOODER).await;
    let (sender, mut connection) = h2::client::handshake(stream).await.unwrap();
    let mut sender = sender.ready().await.unwrap();
    let (response, mut body) =
        sender.send_request(wire::grpc_headers("/grpc.health.v1.Health/Watch"), false).unwrap();
    body.send_data(Bytes::from_static(&[0; 5]), true).unwrap();
    // The open call keeps the connection from being idle. After the response nobody polls it, as if the peer hung.
    tokio::select! {
        _ = &mut connection => panic!("the node closed the connection before it responded"),
        response = with_timeout("the response to the health watch", response) => {
            assert_eq!(response.unwrap().unwrap().status(), 200);
        }
    }
    eventually("the peer's connection in the metrics", async || {
        client_count().await.filter(|count| *count == 1.0)
    })
    .await
    .unwrap();
    eventually("the close of the hung peer's connection", async || {
        client_count().await.filter(|count| *count == 0.0)
    })
    .await
    .unwrap();
    drop((connection, sender));
}

/// If the send buffer is full, the node cannot send a ping. The kernel then drops the connection after 30 s.
async fn a_peer_that_never_reads_is_disconnected(cluster: &Cluster) {
    const NODE: usize = 0;
    let client_count = async |expected: f64| {
        let text = wire::metrics(cluster, NODE).await;
        wire::sample(&text, "fairpost_connections{kind=\"strangers\"}").filter(|count| *count == expected)
    };
    let (_, mut stream) = wire::tls(cluster, NODE, FLOODER).await;
    // The open call keeps the connection from being idle.
    stream.write_all(&wire::preface_and_empty_call("/grpc.health.v1.Health/Watch")).await.unwrap();
    // Send pings without reading the replies, until the node stops reading too.
    let pings = wire::http2_frame(6, 0, 0, &[0; 8]).repeat(1000);
    while let Ok(written) = tokio::time::timeout(Duration::from_secs(2), stream.write_all(&pings)).await {
        written.unwrap();
    }
    eventually("the peer's connection in the metrics", async || client_count(1.0).await).await.unwrap();
    eventually("the close of the blocked connection", async || client_count(0.0).await).await.unwrap();
    drop(stream);
}

/// Opens an HTTP/2 connection on which the node can send only `window` bytes of each response's body.
async fn connect_with_window(
    cluster: &Cluster,
    node: usize,
    from: IpAddr,
    window: u32,
) -> (SendRequest<Bytes>, JoinHandle<()>) {
    let (_, stream) = wire::tls(cluster, node, from).await;
    let handshake = h2::client::Builder::new().initial_window_size(window).handshake(stream);
    let (sender, connection) = handshake.await.unwrap();
    let driver = tokio::spawn(async move {
        let _ = connection.await;
    });
    (sender, driver)
}

/// Makes `calls` calls on a new connection, and leaves the bodies unread. Returns its driver and the responses.
async fn leave_responses_unread(
    cluster: &Cluster,
    node: usize,
    from: IpAddr,
    calls: usize,
) -> (JoinHandle<()>, Vec<Response<RecvStream>>) {
    let (mut sender, driver) = connect_with_window(cluster, node, from, 1).await;
    let mut responses = Vec::new();
    for _ in 0..calls {
        sender = sender.ready().await.unwrap();
        responses.push(get_trust(&mut sender).await);
    }
    (driver, responses)
}

/// Makes a gRPC call, and returns the response without reading its body.
async fn start_call(sender: &mut SendRequest<Bytes>, path: &str, message: Bytes) -> Response<RecvStream> {
    let (response, mut body) = sender.send_request(wire::grpc_headers(path), false).unwrap();
    body.send_data(message, true).unwrap();
    with_timeout("the response's headers", response).await.unwrap().unwrap()
}

/// Calls `GetTrust`, which needs no authentication.
async fn get_trust(sender: &mut SendRequest<Bytes>) -> Response<RecvStream> {
    let response = start_call(sender, "/fairpost.v1.Cluster/GetTrust", Bytes::from_static(&[0; 5])).await;
    assert_eq!(response.headers().get("grpc-status"), None, "refused: {response:?}");
    response
}

/// An unread response occupies a slot. If two sources hold all slots, the node evicts the one that holds more.
async fn unread_responses_block_nobody(cluster: &Cluster) {
    const NODE: usize = BACKLOG_NODE.0;
    let (per_source_slots, total_slots) = (2 * REQUEST_LIMITS.0, 2 * REQUEST_LIMITS.1);
    let [second_source, third_source] = [3, 4].map(|host| IpAddr::V4(Ipv4Addr::new(127, 0, 0, host)));
    let (flooder_driver, _responses) = leave_responses_unread(cluster, NODE, FLOODER, per_source_slots).await;
    let (_second_driver, _second_responses) =
        leave_responses_unread(cluster, NODE, second_source, total_slots - per_source_slots).await;
    let is_queue_full = async || {
        let text = wire::metrics(cluster, NODE).await;
        wire::sample(&text, "fairpost_queue_working{queue=\"arrivals\"}")
            .filter(|count| *count == total_slots as f64)
    };
    eventually("a full queue of arrivals", is_queue_full).await.unwrap();
    let (mut sender, _driver) = wire::http2(cluster, NODE, third_source).await;
    get_trust(&mut sender).await;
    with_timeout("the close of the connection with the most slots", flooder_driver).await.unwrap().unwrap();
}

/// A watch of a decided mail gets its verdict at once, but occupies a watcher's slot until the client reads it.
async fn an_unread_verdict_occupies_a_watcher_slot(cluster: &Cluster) {
    const NODE: usize = 1;
    let parties = Parties::new(cluster).unwrap();
    let sealed = parties.seal(cluster, Protocol::Cmp2, Span::from_seconds(3600)).unwrap();
    let nro = sealed.nro();
    let receipt = parties.recipient.sign(Nrr(MailReference::to(nro))).unwrap().bytes().to_vec();
    let signed_request = |party, method, evidence| {
        let unsigned = request(cluster.trust.cluster(), method, nro, evidence);
        sign_request(party, unsigned, nro.bytes(), evidence).unwrap()
    };
    let redeem = signed_request(&parties.recipient, Method::Redeem, Some(receipt.as_slice()));
    let channel = cluster.channel(NODE).unwrap();
    eventually("a verdict", async || call(&channel, Method::Redeem, redeem.clone()).await.ok())
        .await
        .unwrap();

    let (mut sender, driver) = connect_with_window(cluster, NODE, FLOODER, 0).await;
    let mut responses = Vec::new();
    for _ in 0..3 * WATCHERS_PER_PARTY {
        let watch = wire::grpc_frame(&signed_request(&parties.sender, Method::Status, None));
        sender = sender.ready().await.unwrap();
        responses.push(start_call(&mut sender, "/fairpost.v1.Exchange/Watch", watch).await);
    }
    let is_refused = |response: &Response<RecvStream>| response.headers().get("grpc-status").is_some();
    assert_eq!(responses.iter().position(is_refused), Some(WATCHERS_PER_PARTY));
    assert!(responses[WATCHERS_PER_PARTY..].iter().all(is_refused), "{responses:?}");
    driver.abort();
}

async fn a_connection_flood_blocks_nobody(cluster: &Cluster) {
    let parties = Parties::new(cluster).unwrap();
    let leader = cluster.leader().await.unwrap();
    // Open twice as many connections as one source may have. The node closes the excess.
    let (mut connections, mut closed_at_once) = (Vec::new(), 0);
    for _ in 0..CONNECTIONS_PER_SOURCE * 2 {
        let (_, stream) = wire::tls(cluster, leader, FLOODER).await;
        match h2::client::handshake(stream).await {
            Ok((sender, connection)) => connections.push((sender, tokio::spawn(connection))),
            // The node closed it before the HTTP/2 handshake.
            Err(_closed) => closed_at_once += 1,
        }
    }
    let is_excess_closed = async || {
        let closed_later = connections.iter().filter(|(_, connection)| connection.is_finished()).count();
        (closed_later + closed_at_once >= CONNECTIONS_PER_SOURCE).then_some(())
    };
    eventually("the close of the excess connections", is_excess_closed).await.unwrap();

    // Flood the node with silent connections until ten mails are opened and over 200 connections are made.
    let (stop, stopped) = tokio::sync::watch::channel(false);
    let flood_count = AtomicUsize::new(0);
    let flood = async {
        let mut silent = std::collections::VecDeque::new();
        while !*stopped.borrow() {
            if let Ok(stream) = wire::tcp(cluster, leader, FLOODER).await {
                silent.push_back(stream);
                flood_count.fetch_add(1, Ordering::Relaxed);
            }
            if silent.len() > 2000 {
                silent.pop_front();
            }
            tokio::task::yield_now().await;
        }
    };
    let open_mails = async {
        for round in 0.. {
            if round >= 10 && flood_count.load(Ordering::Relaxed) > 200 {
                break;
            }
            let mut sealed = parties.seal(cluster, Protocol::Cmp2, Span::from_seconds(3600)).unwrap();
            // Each round uses a new client, because new connections must be accepted too.
            let options =
                Options { first: Some(leader), deadline: Duration::from_secs(100), ..Options::default() };
            let client = Client::new(cluster.trust.clone(), options).unwrap();
            assert_eq!(open(&client, &parties, &mut sealed).await.unwrap(), test_mail(), "round {round}");
            cluster.status(leader).await.unwrap();
        }
        stop.send_replace(true);
    };
    tokio::join!(flood, open_mails);
    // The node updates this metric only periodically.
    let closed_count = async || {
        let text = wire::metrics(cluster, leader).await;
        wire::sample(&text, "fairpost_connections_closed_total")
            .filter(|count| *count >= CONNECTIONS_PER_SOURCE as f64)
    };
    eventually("the closed connections in the metrics", closed_count).await.unwrap();
}
