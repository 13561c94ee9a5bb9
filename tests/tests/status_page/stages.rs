//! Tests what the HTTP listener reports in each stage of a node's lifecycle. `story.rs` applies the same checks to
//! running and degraded nodes.

use std::net::SocketAddr;

use fairpost_tests::{Cluster, Settings, eventually};

use super::http::{address, get, send_request};

/// Asserts that every endpoint responds correctly, and that `/readyz` agrees with `ready` and contains `reason`.
/// Returns the JSON from `/v1/status`.
pub(super) async fn assert_endpoints_respond(
    listener: SocketAddr,
    ready: bool,
    reason: &str,
) -> serde_json::Value {
    for (path, content_type) in [
        ("/", "text/html; charset=utf-8"),
        ("/metrics", "text/plain; version=0.0.4; charset=utf-8"),
        ("/livez", "text/plain; charset=utf-8"),
        ("/readyz", "text/plain; charset=utf-8"),
        ("/v1/status", "application/json"),
    ] {
        let (response, head) = (get(listener, path).await, send_request(listener, "HEAD", path).await);
        // The exact status of `/readyz` is checked below.
        let expected: &[u16] = if path == "/readyz" { &[200, 503] } else { &[200] };
        let statuses = [response.status, head.status];
        assert!(
            statuses.iter().all(|status| expected.contains(status)),
            "{path}: {statuses:?} {}",
            response.body
        );
        assert_eq!(response.header("content-type"), Some(content_type), "{path}");
        assert_eq!(response.header("cache-control"), Some("no-store"), "{path}");
        assert_eq!(response.header("x-content-type-options"), Some("nosniff"), "{path}");
        let policy = response.header("content-security-policy").unwrap();
        assert!(
            policy.starts_with("default-src 'none'") && policy.contains("frame-ancestors 'none'"),
            "{policy}"
        );
        assert!(!policy.contains("unsafe"), "{policy}");
        assert!(head.body.is_empty(), "{path}: {}", head.body);
    }
    assert_eq!(get(listener, "/livez").await.body, "alive\n");
    assert!(get(listener, "/metrics").await.body.contains("# TYPE fairpost_"));
    // On a busy machine a node may briefly lose its leader.
    let mut last_responses = String::new();
    let expected_status = eventually("the expected readiness", async || {
        let (readiness, head) =
            (get(listener, "/readyz?verbose").await, send_request(listener, "HEAD", "/readyz").await);
        let status = get(listener, "/v1/status").await.json();
        last_responses = format!("{readiness:?}\n{}\n{status}", head.status);
        let (code, summary) = if ready { (200, "\nready\n") } else { (503, "\nnot ready: ") };
        let has_expected_text = readiness.body.contains(reason) && readiness.body.contains(summary);
        let has_expected_status =
            [readiness.status, head.status] == [code; 2] && status["node"]["ready"] == ready;
        (has_expected_text && has_expected_status).then_some(status)
    });
    let status = expected_status.await.unwrap_or_else(|error| panic!("{error:#}: {last_responses}"));
    assert_eq!(status["version"], 1, "{status}");
    status
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_waits_for_its_ceremony_says_so() {
    let mut cluster = Cluster::prepare(Settings::default(), &[]).unwrap();
    cluster.launch(0).unwrap();
    let listener = address(&cluster, 0);
    let is_waiting = async || {
        tokio::net::TcpStream::connect(listener).await.ok()?;
        get(listener, "/readyz").await.body.contains("key ceremony").then_some(())
    };
    eventually("the key ceremony in the response of /readyz", is_waiting).await.unwrap();
    let status =
        assert_endpoints_respond(listener, false, "[-] ceremony: it is waiting for the key ceremony").await;
    assert_eq!((&status["stage"], &status["cluster"]), (&"ceremony".into(), &serde_json::Value::Null));
    assert_eq!(status["node"]["name"], "n1");
    assert_eq!(status["checks"][0]["name"], "ceremony");
    let page = get(listener, "/").await.body;
    assert!(page.contains("Waiting for its key") && page.contains("fairpostctl key ceremony"), "{page}");
}
