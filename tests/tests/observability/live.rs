//! Tests metrics, logs, dashboards and alerts against a real Prometheus that scrapes a cluster under load.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use fairpost::client::{self, Client, ContentDisclosure, Options};
use fairpost_api::v1::{GetTrustRequest, GetTrustResponse};
use fairpost_node::config::Config;
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_tests::{Cluster, Parties, Settings, eventually, open, test_mail, with_timeout};
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tonic::codegen::http::uri::PathAndQuery;

use crate::dashboards::{cluster_selector, expressions};
use crate::expression::operands;
use crate::metrics;
use crate::prometheus::Prometheus;

const HOUR: Span = Span::from_seconds(3600);
/// How many exchanges are decided: three at each node, twice.
const EXCHANGES: u8 = 24;
/// The value for `$__rate_interval`. Grafana uses four scrapes; this is longer, because a busy machine may miss some.
const RATE_INTERVAL: &str = "20s";
/// The alert for frequent leader changes, and the number of changes that justifies it. A busy machine can really cause
/// that many.
const LEADER_CHANGES_ALERT: (&str, f64) = ("FairpostLeaderChanges", 3.0);

#[tokio::test(flavor = "multi_thread")]
async fn metrics_logs_dashboards_and_alerts_work_on_a_live_cluster() {
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let parties = Parties::new(&cluster).unwrap();
    let prometheus = Prometheus::start(&addresses(&cluster)).await;

    run_every_outcome(&cluster, &parties).await;
    send_invalid_requests(&cluster).await;
    change_leader(&mut cluster).await;
    run_every_outcome(&cluster, &parties).await;

    wait_for_scrapes(&prometheus).await;
    assert_metrics_are_documented(&cluster).await;
    assert_no_personal_data(&cluster).await;
    assert_every_panel_has_data(&prometheus).await;
    assert_alerts_are_silent_but_can_fire(&prometheus).await;
    assert_negative_margin_when_down(&mut cluster, &prometheus).await;
}

pub(super) fn addresses(cluster: &Cluster) -> Vec<(String, SocketAddr)> {
    let nodes = cluster.nodes.iter();
    nodes
        .map(|node| (node.name.clone(), Config::load(&node.config).unwrap().metrics_listen.unwrap()))
        .collect()
}

/// A client that waits long for node `first` before it tries another, so that each node has requests to count.
fn client(cluster: &Cluster, first: usize) -> Client {
    let timeout = Duration::from_secs(30);
    let options = Options {
        first: Some(first),
        hedge: Some(timeout),
        attempt: timeout,
        deadline: 3 * timeout,
        ..Options::default()
    };
    Client::new(cluster.trust.clone(), options).unwrap()
}

/// Through each node: asks for a proof too early, and has one mail each released, refused and withdrawn.
async fn run_every_outcome(cluster: &Cluster, parties: &Parties) {
    for first in 0..cluster.nodes.len() {
        let client = client(cluster, first);
        let mut sealed = parties.seal(cluster, Protocol::Cmp2, HOUR).unwrap();
        let early = client.proof(&parties.sender, &sealed, ContentDisclosure::Content).await;
        assert!(matches!(early, Err(client::Error::Undecided)));
        assert_eq!(open(&client, parties, &mut sealed).await.unwrap(), test_mail());
        let refused = parties.seal(cluster, Protocol::Cmp1, HOUR).unwrap();
        assert_eq!(client.refuse(&parties.recipient, &refused).await.unwrap().verdict, Verdict::Refused);
        let withdrawn = parties.seal(cluster, Protocol::Cmp1, HOUR).unwrap();
        assert_eq!(client.withdraw(&parties.sender, &withdrawn).await.unwrap().verdict, Verdict::Withdrawn);
    }
}

/// Requests paths that do not exist, and whose names must not become labels.
async fn send_invalid_requests(cluster: &Cluster) {
    for path in
        ["/anna@example.org/secret", "/fairpost.v1.Exchange/Steal", "/fairpost.v1.Thief/Redeem", "/x/y"]
    {
        let mut grpc = tonic::client::Grpc::new(cluster.channel(0).unwrap());
        with_timeout("the gRPC connection", grpc.ready()).await.unwrap().unwrap();
        let codec = tonic_prost::ProstCodec::<GetTrustRequest, GetTrustResponse>::default();
        let grpc_request = tonic::Request::new(GetTrustRequest {});
        let response = grpc.unary(grpc_request, PathAndQuery::from_static(path), codec);
        assert_eq!(
            with_timeout(&format!("the response to {path}"), response).await.unwrap().unwrap_err().code(),
            tonic::Code::Unimplemented
        );
    }
    let (_, address) = addresses(cluster)[0].clone();
    for request in
        ["GET /anna@example.org HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n", "\x00\x01\r\n\r\n"]
    {
        let send_request = async {
            let mut stream = TcpStream::connect(address).await.unwrap();
            stream.write_all(request.as_bytes()).await.unwrap();
            let _ = stream.read_to_end(&mut Vec::new()).await;
        };
        with_timeout("the close of the HTTP connection", send_request).await.unwrap();
    }
}

/// Stops the leader until another is elected, and starts it again.
async fn change_leader(cluster: &mut Cluster) {
    let old = cluster.leader().await.unwrap();
    assert!(cluster.stop(old).await.unwrap().success());
    let new = cluster.leader().await.unwrap();
    assert_ne!(new, old);
    cluster.launch(old).unwrap();
    cluster.wait_ready(old).await.unwrap();
    let changes = eventually("the leader change in the new leader's metrics", async || {
        let text = cluster.metrics(new).await.ok()?;
        let count = text.lines().find_map(|line| line.strip_prefix("fairpost_leader_changes_total "))?;
        Some(count.parse::<f64>().unwrap()).filter(|count| *count >= 1.0)
    });
    changes.await.unwrap();
}

/// Gauges are updated and scraped every second. A rate needs several scrapes, also of the restarted node.
async fn wait_for_scrapes(prometheus: &Prometheus) {
    let expression = format!(
        "min(fairpost_evidence_log_size) >= {EXCHANGES} and count(count_over_time(fairpost_build_info[{RATE_INTERVAL}]) >= 4) == 4"
    );
    let scraped = async || prometheus.series(&expression).await.ok().filter(|series| *series == 1);
    eventually("four scrapes of each node", scraped).await.unwrap();
}

async fn assert_metrics_are_documented(cluster: &Cluster) {
    let members: Vec<&str> = cluster.nodes.iter().map(|node| node.name.as_str()).collect();
    for node in 0..cluster.nodes.len() {
        // On a busy machine a node may briefly lose its leader.
        let ready = async || {
            let text = cluster.metrics(node).await.ok()?;
            text.lines().any(|line| line == "fairpost_ready 1").then_some(text)
        };
        let text = eventually("the metric `fairpost_ready 1`", ready).await.unwrap();
        metrics::check(&text, &members);
        assert!(text.contains("fairpost_certificate_not_after_timestamp_seconds{kind=\"tls\"} 2"), "{text}");
        let value_of = |series: &str| -> f64 {
            let found = text.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
            found.unwrap_or_else(|| panic!("no {series}")).parse().unwrap()
        };
        assert_eq!((value_of("fairpost_members"), value_of("fairpost_quorum")), (4.0, 3.0));
        assert_eq!(value_of("fairpost_share_state{state=\"working\"}"), 1.0);
        assert!(value_of("fairpost_evidence_log_size") >= f64::from(EXCHANGES));
        assert!(value_of("fairpost_disk_free_bytes") < value_of("fairpost_disk_size_bytes"));
        assert!(value_of("fairpost_verdicts_total{verdict=\"refused\"}") >= 1.0);
        assert!(value_of("fairpost_rejections_total{reason=\"undecided\"}") >= 1.0);
        let redeemed = "fairpost_grpc_requests_total{service=\"Exchange\",method=\"Redeem\",code=\"ok\"}";
        assert!(value_of(redeemed) >= 1.0);
    }
}

/// Neither metrics nor logs contain an address or any part of a mail.
async fn assert_no_personal_data(cluster: &Cluster) {
    for node in 0..cluster.nodes.len() {
        let log = cluster.log(node);
        assert!(log.contains("serving"), "{log}");
        for (what, text) in [("log", log), ("metrics", cluster.metrics(node).await.unwrap())] {
            for word in ["example.org", "sender@", "recipient@", "Subject", "frontier", "Zu Ihren"] {
                let line = text.lines().find(|line| line.contains(word));
                assert_eq!(line, None, "{word:?} in the {what} of node {node}");
            }
        }
    }
}

/// Substitutes the dashboard's variables, as Grafana does.
fn substitute_variables(expression: &str, instances: &str) -> String {
    let query = expression.replace("$job", "fairpost").replace("$instance", instances);
    let query = query.replace("$__rate_interval", RATE_INTERVAL);
    assert!(!query.contains('$'), "{query}");
    query
}

/// Returns a panel's values for all instances.
async fn panel_values(prometheus: &Prometheus, panel: &str) -> Vec<f64> {
    let (_, expression) = expressions().into_iter().find(|(location, _)| location == panel).unwrap();
    prometheus.values(&substitute_variables(&expression, ".+")).await.unwrap()
}

/// Runs every panel's query for all instances, and for two of them.
async fn assert_every_panel_has_data(prometheus: &Prometheus) {
    assert_eq!(
        prometheus.jobs(&cluster_selector()).await,
        json!(["fairpost"]),
        "only clusters are offered as jobs"
    );
    let expressions = expressions();
    assert!(expressions.len() > 70, "{}", expressions.len());
    let mut empty_panels = BTreeSet::new();
    for instances in [".+", "(n1|n4)"] {
        empty_panels.extend(
            expressions
                .iter()
                .map(|(location, expression)| (location, substitute_variables(expression, instances))),
        );
    }
    // A node's series vanish briefly if a scrape times out on a busy machine.
    let all_have_data = eventually("series for all panels", async || {
        for (location, query) in std::mem::take(&mut empty_panels) {
            let series = prometheus.series(&query).await;
            if series.unwrap_or_else(|error| panic!("{location}: {error}: {query}")) == 0 {
                empty_panels.insert((location, query));
            }
        }
        empty_panels.is_empty().then_some(())
    });
    let all_have_data = all_have_data.await;
    assert!(all_have_data.is_ok(), "panels without a series: {empty_panels:#?}");
    for (panel, expected) in [("cluster: Members scraped", 4.0), ("cluster: Quorum margin", 1.0)] {
        let has_value = async || (panel_values(prometheus, panel).await == [expected]).then_some(());
        eventually(&format!("the value {expected} in {panel}"), has_value).await.unwrap();
    }
    let seconds_until_full = panel_values(prometheus, "storage: Disk full in").await;
    assert!(seconds_until_full.iter().all(|seconds| *seconds <= 30.0 * 86_400.0), "{seconds_until_full:?}");
}

async fn assert_negative_margin_when_down(cluster: &mut Cluster, prometheus: &Prometheus) {
    for node in 0..cluster.nodes.len() {
        cluster.kill(node).unwrap();
    }
    let is_negative =
        async || (panel_values(prometheus, "cluster: Quorum margin").await == [-3.0]).then_some(());
    eventually("a quorum margin of -3", is_negative).await.unwrap();
}

/// No alert fires in a healthy cluster, but each operand has a series: otherwise the alert could never fire.
async fn assert_alerts_are_silent_but_can_fire(prometheus: &Prometheus) {
    let alerts = prometheus.alerts().await;
    assert!(alerts.len() >= 15, "{}", alerts.len());
    for alert in alerts {
        let (name, expression) = (alert["name"].as_str().unwrap(), alert["query"].as_str().unwrap());
        assert_eq!(alert["health"], "ok", "{alert}");
        let fires = alert["alerts"].as_array().unwrap().iter().any(|alert| alert["state"] == "firing");
        let changes = prometheus.values("max(fairpost_leader_changes_total)").await.unwrap();
        let is_justified = name == LEADER_CHANGES_ALERT.0
            && changes.iter().any(|changes| *changes >= LEADER_CHANGES_ALERT.1);
        assert!(!fires || is_justified, "{alert}");
        for operand in operands(expression) {
            let series_count = async || prometheus.series(&operand).await.ok().filter(|series| *series > 0);
            let found = eventually("a series for the alert's operand", series_count).await;
            assert!(found.is_ok(), "{name}: no series for {operand}");
        }
    }
}
