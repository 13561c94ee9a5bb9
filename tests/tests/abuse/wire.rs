//! Helpers that open raw TCP, TLS and HTTP/2 connections to a node from a chosen source address.

use std::net::{IpAddr, SocketAddr};
use std::time::Instant;

use bytes::Bytes;
use fairpost_api::tls::{ExpectedPeer, client_config};
use fairpost_api::v1::PartyRequest;
use fairpost_node::config::Config;
use fairpost_tests::{Cluster, Settings, eventually, with_timeout};
use h2::client::SendRequest;
use prost::Message as _;
use rustls_pki_types::ServerName;
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::codegen::http;

pub(super) const FLOODER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(127, 0, 0, 2));

/// Starts four nodes with `change` applied to their configurations. They have long election timeouts, so that only the
/// abuse, and not a busy machine, can cost the leader its followers.
pub(super) async fn start(change: impl Fn(&mut Config)) -> Cluster {
    let mut cluster = Cluster::create(Settings { slow_elections: true, ..Settings::default() }).unwrap();
    cluster.edit_configs(change).unwrap();
    cluster.launch_each(0..4).unwrap();
    cluster.wait_each_ready(0..4).await.unwrap();
    cluster
}

pub(super) fn address(cluster: &Cluster, node: usize) -> SocketAddr {
    cluster.trust.view().members()[node].address.parse().unwrap()
}

/// Opens a TCP connection, and sends nothing.
pub(super) async fn tcp(cluster: &Cluster, node: usize, from: IpAddr) -> std::io::Result<TcpStream> {
    connect(address(cluster, node), from).await
}

async fn connect(address: SocketAddr, from: IpAddr) -> std::io::Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    socket.bind(SocketAddr::new(from, 0))?;
    with_timeout("the TCP connection", socket.connect(address)).await.map_err(std::io::Error::other)?
}

/// A node's address and pinned identity.
pub(super) struct Node {
    address: SocketAddr,
    pin: ExpectedPeer,
}

pub(super) fn node(cluster: &Cluster, node: usize) -> Node {
    let pin = ExpectedPeer::Identity(cluster.trust.view().members()[node].identity);
    Node { address: address(cluster, node), pin }
}

impl Node {
    /// Connects, and completes the TLS handshake.
    pub(super) async fn tls(&self, from: IpAddr) -> std::io::Result<TlsStream<TcpStream>> {
        let connector = TlsConnector::from(client_config(self.pin.clone(), None).unwrap());
        let name = ServerName::try_from("node.example").unwrap();
        let stream = connect(self.address, from).await?;
        with_timeout("the TLS handshake", connector.connect(name, stream))
            .await
            .map_err(std::io::Error::other)?
    }
}

/// Opens a TLS connection, and returns it with the time at which the successful attempt began. Retries, because on a
/// slow machine the node may time out the handshake.
pub(super) async fn tls(cluster: &Cluster, index: usize, from: IpAddr) -> (Instant, TlsStream<TcpStream>) {
    let node = node(cluster, index);
    let try_handshake = async || {
        let started_at = Instant::now();
        Some((started_at, node.tls(from).await.ok()?))
    };
    eventually("a successful TLS handshake", try_handshake).await.unwrap()
}

/// Opens an HTTP/2 connection. The returned task drives it until the task is aborted.
pub(super) async fn http2(
    cluster: &Cluster,
    node: usize,
    from: IpAddr,
) -> (SendRequest<Bytes>, tokio::task::JoinHandle<()>) {
    let (_, stream) = tls(cluster, node, from).await;
    let (sender, connection) = h2::client::handshake(stream).await.unwrap();
    let driver = tokio::spawn(async move {
        let _ = connection.await;
    });
    (sender, driver)
}

/// The HTTP request headers of a gRPC call.
pub(super) fn grpc_headers(path: &str) -> http::Request<()> {
    http::Request::post(format!("https://node.example{path}"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(())
        .unwrap()
}

/// Encodes a message with gRPC's length prefix.
pub(super) fn grpc_frame(message: &PartyRequest) -> Bytes {
    let message = message.encode_to_vec();
    let mut frame = vec![0];
    frame.extend(u32::try_from(message.len()).unwrap().to_be_bytes());
    frame.extend(message);
    frame.into()
}

/// Encodes an HTTP/2 frame whose payload is shorter than 256 bytes.
pub(super) fn http2_frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
    let mut frame = vec![0, 0, payload.len() as u8, kind, flags, 0, 0, 0, stream];
    frame.extend(payload);
    frame
}

/// Encodes the HTTP/2 connection preface and a gRPC call with an empty message, for tests that write raw HTTP/2.
pub(super) fn preface_and_empty_call(path: &str) -> Vec<u8> {
    let mut headers = Vec::new();
    for (name, value) in [
        (":method", "POST"),
        (":scheme", "https"),
        (":authority", "node.example"),
        (":path", path),
        ("content-type", "application/grpc"),
        ("te", "trailers"),
    ] {
        // Not indexed, and not compressed.
        headers.push(0);
        for text in [name, value] {
            headers.push(text.len() as u8);
            headers.extend(text.bytes());
        }
    }
    let (settings, headers, message) =
        (http2_frame(4, 0, 0, &[]), http2_frame(1, 4, 1, &headers), http2_frame(0, 1, 1, &[0; 5]));
    [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".as_slice(), &settings, &headers, &message].concat()
}

/// Scrapes a node's Prometheus metrics.
pub(super) async fn metrics(cluster: &Cluster, node: usize) -> String {
    cluster.metrics(node).await.unwrap()
}

/// Returns the value of the series `metric` (a name with its labels), or `None` if it does not exist yet.
pub(super) fn sample(text: &str, metric: &str) -> Option<f64> {
    let mut lines = text.lines().filter_map(|line| line.strip_prefix(metric)?.strip_prefix(' '));
    lines.next_back().map(|value| value.parse().unwrap())
}
