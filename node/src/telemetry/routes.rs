//! The HTTP routes and their access rules.
//!
//! # Guarantees
//!
//! On loopback, a request must name a loopback address or `localhost` ([`host`]), which prevents DNS rebinding. The
//! status page loads no external resource, cannot be framed, and sends no data elsewhere
//! ([`status_page::StatusPage::policy`]). Nothing is cached.

use std::net::{IpAddr, Ipv6Addr};

use axum::Router;
use axum::body::Body;
use axum::extract::{RawQuery, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HOST};
use axum::http::uri::Authority;
use axum::http::{HeaderName, HeaderValue, Request, Response, StatusCode};
use axum::routing::get;
use serde::Serialize;
use tower::ServiceExt as _;

use super::cluster_health::{self, MemberStatus};
use super::mail_outcome_counts::Counts;
use super::{Lifecycle, TelemetryHandle, status_page};
use crate::host::clock;
use crate::telemetry::health::ReadinessCheck;

const FORMAT_VERSION: u32 = 1;
const TEXT_TYPE: &str = "text/plain; charset=utf-8";
const METRICS_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";
const JSON_TYPE: &str = "application/json";
const HTML_TYPE: &str = "text/html; charset=utf-8";
/// The Content Security Policy of every response but the status page.
const DENY_ALL_POLICY: HeaderValue = HeaderValue::from_static("default-src 'none'; frame-ancestors 'none'");
const SECURITY_HEADERS: [(HeaderName, HeaderValue); 5] = [
    (CACHE_CONTROL, HeaderValue::from_static("no-store")),
    (HeaderName::from_static("x-content-type-options"), HeaderValue::from_static("nosniff")),
    (HeaderName::from_static("x-frame-options"), HeaderValue::from_static("DENY")),
    (HeaderName::from_static("referrer-policy"), HeaderValue::from_static("no-referrer")),
    (HeaderName::from_static("cross-origin-resource-policy"), HeaderValue::from_static("same-origin")),
];

pub(super) fn routes(node: TelemetryHandle) -> Router {
    Router::new()
        .route("/", get(status_page))
        .route("/metrics", get(metrics))
        .route("/livez", get(livez))
        .route("/readyz", get(readyz))
        .route("/v1/status", get(status))
        .fallback(not_found)
        .method_not_allowed_fallback(wrong_method)
        .with_state(node)
}

/// Handles a request, without reading its body.
///
/// A listener that `is_remote` accepts any `Host`: probes and scrapers use names that only their platform knows.
pub(super) async fn handle_request<B>(
    router: Router,
    request: Request<B>,
    is_remote: bool,
) -> Response<Body> {
    let mut response = match if is_remote { Ok(()) } else { check_host(&request) } {
        Ok(()) => match router.oneshot(request.map(|_| Body::empty())).await {
            Ok(response) => response,
            Err(never) => match never {},
        },
        Err(refusal) => refusal,
    };
    let headers = response.headers_mut();
    for (name, value) in SECURITY_HEADERS {
        headers.insert(name, value);
    }
    headers.entry(CONTENT_SECURITY_POLICY).or_insert(DENY_ALL_POLICY);
    response
}

/// Checks that the request names a loopback host. Any port is accepted, because it may come through a tunnel.
fn check_host<B>(request: &Request<B>) -> Result<(), Response<Body>> {
    let mut hosts = request.headers().get_all(HOST).iter();
    let (host, second_host) = (hosts.next(), hosts.next());
    let host_authority = match (host, second_host) {
        (Some(host), None) => host.to_str().ok().and_then(|host| host.parse::<Authority>().ok()),
        _ => None,
    };
    let Some(host_authority) = host_authority else {
        let problem = "expected one Host header, with a loopback address or localhost\n";
        return Err(respond(StatusCode::BAD_REQUEST, TEXT_TYPE, problem.into()));
    };
    match request
        .uri()
        .authority()
        .into_iter()
        .chain([&host_authority])
        .find(|authority| !is_loopback_host(authority))
    {
        None => Ok(()),
        Some(_) => {
            let problem = "this listener answers only to a loopback address or localhost in the Host header; a \
                reverse proxy must set it\n";
            Err(respond(StatusCode::MISDIRECTED_REQUEST, TEXT_TYPE, problem.into()))
        }
    }
}

fn is_loopback_host(authority: &Authority) -> bool {
    let host = authority.host();
    let ipv6_literal = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    let address = match ipv6_literal {
        Some(ipv6_literal) => ipv6_literal.parse::<Ipv6Addr>().map(IpAddr::from).ok(),
        None => host.parse().ok(),
    };
    // An authority with user information is not a valid `Host`.
    !authority.as_str().contains('@')
        && (host.eq_ignore_ascii_case("localhost") || address.is_some_and(|address| address.is_loopback()))
}

fn respond(status: StatusCode, content_type: &'static str, body: String) -> Response<Body> {
    let mut response = Response::new(Body::from(body));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

async fn not_found() -> Response<Body> {
    let message = "there is no such page; there are /, /metrics, /livez, /readyz, /v1/status\n";
    respond(StatusCode::NOT_FOUND, TEXT_TYPE, message.into())
}

async fn wrong_method() -> Response<Body> {
    respond(
        StatusCode::METHOD_NOT_ALLOWED,
        TEXT_TYPE,
        "this listener is read-only: GET and HEAD only\n".into(),
    )
}

async fn metrics(State(node): State<TelemetryHandle>) -> Response<Body> {
    respond(StatusCode::OK, METRICS_TYPE, node.metrics().render())
}

async fn livez() -> Response<Body> {
    respond(StatusCode::OK, TEXT_TYPE, "alive\n".into())
}

async fn readyz(State(node): State<TelemetryHandle>, RawQuery(query): RawQuery) -> Response<Body> {
    let lifecycle = node.0.lifecycle.load();
    let not_ready = lifecycle.not_ready();
    let verbose = query
        .is_some_and(|query| query.split('&').any(|key| key == "verbose" || key.starts_with("verbose=")));
    let mut body = String::new();
    if verbose {
        for ReadinessCheck { name, because: reason, .. } in lifecycle.checks() {
            body.push_str(&match reason {
                None => format!("[+] {name}: ok\n"),
                Some(reason) => format!("[-] {name}: {reason}\n"),
            });
        }
    }
    let status = match not_ready {
        None => {
            body.push_str("ready\n");
            StatusCode::OK
        }
        Some(reason) => {
            body.push_str(&format!("not ready: {reason}\n"));
            StatusCode::SERVICE_UNAVAILABLE
        }
    };
    respond(status, TEXT_TYPE, body)
}

/// The response of `/v1/status`: see docs/reference/json-fairpostctl.md.
#[derive(Serialize)]
struct StatusBody {
    version: u32,
    stage: &'static str,
    cluster: Option<String>,
    name: Option<String>,
    node: MemberStatus,
    checks: Vec<ReadinessCheck>,
    verdicts: Option<Verdicts>,
}

#[derive(Serialize)]
struct Verdicts {
    last_hour: CountsByKind,
    since_start: CountsByKind,
}

#[derive(Serialize)]
struct CountsByKind {
    released: u64,
    refused: u64,
    withdrawn: u64,
    expired: u64,
}

impl From<Counts> for CountsByKind {
    /// In the order of [`super::mail_outcome_counts::VERDICT_KINDS`].
    fn from([released, refused, withdrawn, expired]: Counts) -> Self {
        Self { released, refused, withdrawn, expired }
    }
}

async fn status(State(node): State<TelemetryHandle>) -> Response<Body> {
    match serde_json::to_string(&status_body(&node, &node.0.lifecycle.load())) {
        Ok(json) => respond(StatusCode::OK, JSON_TYPE, json + "\n"),
        Err(error) => respond(StatusCode::INTERNAL_SERVER_ERROR, TEXT_TYPE, format!("{error}\n")),
    }
}

fn status_body(node: &TelemetryHandle, lifecycle: &Lifecycle) -> StatusBody {
    let (version, stage, checks) = (FORMAT_VERSION, lifecycle.name(), lifecycle.checks());
    let Lifecycle::Running(running) = lifecycle else {
        let options = &node.0.options;
        let node = MemberStatus {
            name: options.name.clone(),
            address: options.address.to_string(),
            reached: true,
            not_ready_because: lifecycle.not_ready(),
            version: Some(env!("CARGO_PKG_VERSION").to_owned()),
            uptime_seconds: Some(options.started.elapsed().as_secs()),
            ..MemberStatus::default()
        };
        return StatusBody { version, stage, cluster: None, name: None, node, checks, verdicts: None };
    };
    // Leave out the values that need a comparison with other members.
    let node = cluster_health::node(&running.local_query(), (0, 0));
    let node = MemberStatus { lag: None, clock_offset_seconds: None, round_trip_seconds: None, ..node };
    let recent = running.verdicts.recent(clock::now());
    let verdicts = Verdicts { last_hour: recent.last_hour.into(), since_start: recent.since_start.into() };
    let (cluster, name) = (running.view.cluster().to_string(), running.view.cluster_name());
    StatusBody { version, stage, cluster: Some(cluster), name, node, checks, verdicts: Some(verdicts) }
}

async fn status_page(State(node): State<TelemetryHandle>) -> Response<Body> {
    let lifecycle = node.0.lifecycle.load_full();
    let (checks, not_ready) = (lifecycle.checks(), lifecycle.not_ready());
    let (report, recent, log_size) = match &*lifecycle {
        Lifecycle::Running(running) => {
            let (recent, ledger) =
                (running.verdicts.recent(clock::now()), &running.local_status.contact.ledger);
            (Some(running.report().await), Some(recent), Some(ledger.state().log.size()))
        }
        _ => (None, None, None),
    };
    let options = &node.0.options;
    let document = status_page::StatusPage {
        node: &options.name,
        stage: lifecycle.name(),
        not_ready: not_ready.as_deref(),
        checks: &checks,
        report: report.as_ref(),
        recent: recent.as_ref(),
        log_size,
        direct_verdicts: match &*lifecycle {
            Lifecycle::Running(running) => running.local_status.contact.direct_rounds.verdict_count(),
            _ => None,
        },
        uptime: options.started.elapsed(),
        generated_at: clock::now(),
    };
    let mut response = respond(StatusCode::OK, HTML_TYPE, document.to_string());
    if let Ok(policy) = HeaderValue::from_str(status_page::StatusPage::policy()) {
        response.headers_mut().insert(CONTENT_SECURITY_POLICY, policy);
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status_for(hosts: &[&str], uri: &str) -> StatusCode {
        let mut request = Request::get(uri);
        for host in hosts {
            request = request.header(HOST, *host);
        }
        match check_host(&request.body(()).unwrap()) {
            Ok(()) => StatusCode::OK,
            Err(refusal) => refusal.status(),
        }
    }

    #[test]
    fn only_a_loopback_host_header_is_accepted() {
        let loopback = ["localhost", "LOCALHOST:9000", "127.0.0.1:7501", "127.9.9.9", "[::1]", "[::1]:7501"];
        for host in loopback {
            assert_eq!(status_for(&[host], "/"), StatusCode::OK, "{host}");
        }
        let foreign = [
            "evil.example",
            "localhost.evil.example",
            "10.0.0.1:7501",
            "[2001:db8::1]",
            "127.0.0.1@evil.example",
            "a@localhost",
        ];
        for host in foreign {
            assert_eq!(status_for(&[host], "/"), StatusCode::MISDIRECTED_REQUEST, "{host}");
        }
        for hosts in [&[][..], &["localhost", "localhost"], &["local host"], &[""]] {
            assert_eq!(status_for(hosts, "/"), StatusCode::BAD_REQUEST, "{hosts:?}");
        }
        assert_eq!(status_for(&["localhost"], "http://evil.example/"), StatusCode::MISDIRECTED_REQUEST);
    }
}
