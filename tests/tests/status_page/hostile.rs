//! Tests that the node's HTTP listener answers malformed, oversized and slow requests with the right status code, and
//! that they do not block other clients.

use std::net::SocketAddr;
use std::time::Duration;

use fairpost_tests::{Cluster, Settings, eventually, with_timeout};
use futures::future::join_all;
use tokio::io::AsyncWriteExt as _;

use super::http::{address, connect, get, parse, read_remaining, send, send_request};

async fn is_listening(address: SocketAddr) -> bool {
    tokio::net::TcpStream::connect(address).await.is_ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_requests_get_the_right_status_and_block_nobody() {
    let mut cluster = Cluster::prepare(Settings::default(), &[]).unwrap();
    cluster.launch(0).unwrap();
    let listener = address(&cluster, 0);
    eventually("the HTTP listener's start", async || is_listening(listener).await.then_some(()))
        .await
        .unwrap();

    for method in ["POST", "PUT", "DELETE", "PATCH", "OPTIONS", "TRACE", "BREW"] {
        for path in ["/", "/metrics", "/livez", "/readyz", "/v1/status"] {
            let refused = send_request(listener, method, path).await;
            assert_eq!((refused.status, refused.header("allow")), (405, Some("get,head")), "{method} {path}");
        }
    }
    for path in ["/nowhere", "/metrics/", "//", "/../etc/passwd", "/%2e%2e/", "/v1/status/x", "/favicon.ico"]
    {
        assert_eq!(get(listener, path).await.status, 404, "{path}");
    }
    for (host, status) in [
        ("Host: localhost", 200),
        ("Host: [::1]:1", 200),
        ("Host: evil.example", 421),
        ("Host: 192.0.2.1", 421),
        ("Host: localhost\r\nHost: evil.example", 400),
        ("X: y", 400),
    ] {
        let request = format!("GET /livez HTTP/1.1\r\n{host}\r\n\r\n");
        assert_eq!(parse(&send(listener, request.as_bytes()).await).status, status, "{host}");
    }
    let absolute = format!("GET http://evil.example/livez HTTP/1.1\r\nHost: {listener}\r\n\r\n");
    assert_eq!(parse(&send(listener, absolute.as_bytes()).await).status, 421);

    let many_headers: String = (0..10_000).map(|number| format!("X-{number}: y\r\n")).collect();
    let many_headers = format!("GET /livez HTTP/1.1\r\nHost: {listener}\r\n{many_headers}\r\n");
    assert_eq!(status_of_long_request(listener, &many_headers).await, 431);
    let some_headers: String = (0..100).map(|number| format!("X-{number}: y\r\n")).collect();
    let some_headers = format!("GET /livez HTTP/1.1\r\nHost: {listener}\r\n{some_headers}\r\n");
    assert_eq!(parse(&send(listener, some_headers.as_bytes()).await).status, 431);
    let long_path = format!("GET /{} HTTP/1.1\r\nHost: {listener}\r\n\r\n", "a".repeat(1 << 20));
    let too_long = status_of_long_request(listener, &long_path).await;
    assert!(too_long == 414 || too_long == 431, "{too_long}");
    let body = format!(
        "POST / HTTP/1.1\r\nHost: {listener}\r\nContent-Length: 3000000\r\n\r\n{}",
        "b".repeat(3_000_000)
    );
    assert_eq!(status_of_long_request(listener, &body).await, 405);
    for garbage in [
        &b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"[..],
        b"GET\r\n\r\n",
        b"\r\n\r\n\r\n\0",
        b"GET / HTTP/9.9\r\n\r\n",
    ] {
        let response = send(listener, garbage).await;
        assert!(
            response.is_empty() || parse(&response).status >= 400,
            "{:?}",
            String::from_utf8_lossy(&response)
        );
    }
    // With two pipelined requests, the node closes the connection after the first.
    let pipelined = format!("GET /livez HTTP/1.1\r\nHost: {listener}\r\n\r\n").repeat(2);
    let response = String::from_utf8(send(listener, pipelined.as_bytes()).await).unwrap();
    assert_eq!(response.matches("HTTP/1.1 ").count(), 1, "{response}");

    assert_slow_clients_are_dropped(listener).await;
    let log = cluster.log(0);
    assert!(cluster.poll_exit(0).unwrap().is_none() && !log.contains("panicked"), "{log}");
}

/// Returns the status code for a long request. After responding, the node drains the rest for only a second. If the
/// machine stalls for longer the response can be lost, so this retries.
async fn status_of_long_request(listener: SocketAddr, request: &str) -> u16 {
    let try_request = async || {
        let response = send(listener, request.as_bytes()).await;
        (!response.is_empty()).then(|| parse(&response).status)
    };
    eventually("a response to the long request", try_request).await.unwrap()
}

/// Slow clients are disconnected, so even as many as the listener has slots block others only briefly.
async fn assert_slow_clients_are_dropped(listener: SocketAddr) {
    let slow_clients = join_all((0..64).map(|number| async move {
        let mut stream = connect(listener).await;
        let head: &[u8] = if number % 2 == 0 { b"" } else { b"GET / HTTP/1.1\r\nHo" };
        stream.write_all(head).await.unwrap();
        read_remaining(&mut stream).await
    }));
    let (slow_clients, queued_response) = tokio::join!(slow_clients, get(listener, "/livez"));
    assert_eq!(queued_response.status, 200);
    for response in slow_clients {
        assert!(
            response.is_empty() || parse(&response).status == 408,
            "{:?}",
            String::from_utf8_lossy(&response)
        );
    }

    // A client that sends a byte now and then is disconnected too.
    let mut stream = connect(listener).await;
    let (mut reader, mut writer) = stream.split();
    let trickle = async {
        for byte in
            format!("GET / HTTP/1.1\r\nHost: {listener}\r\nX: ").bytes().chain(std::iter::repeat(b'x'))
        {
            if writer.write_all(&[byte]).await.is_err() {
                break;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    let reading = async {
        let mut response = Vec::new();
        let _ = tokio::io::AsyncReadExt::read_to_end(&mut reader, &mut response).await;
    };
    let disconnection = async {
        tokio::select! {
            () = trickle => {}
            () = reading => {}
        }
    };
    with_timeout("the disconnection of a client that sends byte by byte", disconnection).await.unwrap();
}
