//! A minimal plain-HTTP client that can send arbitrary bytes.

use std::net::SocketAddr;

use fairpost_node::config::Config;
use fairpost_tests::{Cluster, with_timeout};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// An HTTP response.
#[derive(Debug)]
pub(super) struct HttpResponse {
    pub(super) status: u16,
    /// The status line and the headers, in lower case.
    pub(super) head: String,
    pub(super) body: String,
}

impl HttpResponse {
    /// Returns the value of the header with this lower-case name.
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    pub(super) fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.body).unwrap()
    }
}

/// The address at which a node serves its metrics, health checks and status page.
pub(super) fn address(cluster: &Cluster, node: usize) -> SocketAddr {
    Config::load(&cluster.nodes[node].config).unwrap().metrics_listen.unwrap()
}

/// Sends `bytes`, and returns everything received until the server closes the connection. Write errors are ignored,
/// because the server may respond before it has read the whole request.
pub(super) async fn send(address: SocketAddr, bytes: &[u8]) -> Vec<u8> {
    let mut stream = connect(address).await;
    let _ = stream.write_all(bytes).await;
    read_remaining(&mut stream).await
}

pub(super) async fn connect(address: SocketAddr) -> TcpStream {
    with_timeout("the TCP connection", TcpStream::connect(address)).await.unwrap().unwrap()
}

/// Reads until the server closes the connection.
pub(super) async fn read_remaining(stream: &mut TcpStream) -> Vec<u8> {
    let mut response = Vec::new();
    let _ = with_timeout("the close of the connection", stream.read_to_end(&mut response)).await.unwrap();
    response
}

pub(super) fn parse(bytes: &[u8]) -> HttpResponse {
    let text = String::from_utf8_lossy(bytes);
    let (head, body) = text.split_once("\r\n\r\n").unwrap_or((&text, ""));
    let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
    HttpResponse {
        status: status.unwrap_or_else(|| panic!("no HTTP status line: {head:?}")),
        head: head.to_ascii_lowercase(),
        body: body.to_owned(),
    }
}

/// Sends a request without a body.
pub(super) async fn send_request(address: SocketAddr, method: &str, path: &str) -> HttpResponse {
    let request = format!("{method} {path} HTTP/1.1\r\nHost: {address}\r\n\r\n");
    parse(&send(address, request.as_bytes()).await)
}

pub(super) async fn get(address: SocketAddr, path: &str) -> HttpResponse {
    send_request(address, "GET", path).await
}
