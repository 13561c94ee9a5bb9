//! Tests the spans that the nodes export to an OpenTelemetry collector.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use fairpost::client::{Client, Options};
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_tests::{Cluster, Parties, Settings, eventually};
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status};

const HOUR: Span = Span::from_seconds(3600);

/// A span, and the node that it comes from.
#[derive(Clone, Debug)]
struct ExportedSpan {
    node: String,
    name: String,
    trace: Vec<u8>,
    id: Vec<u8>,
    parent: Vec<u8>,
    attributes: String,
}

/// An OpenTelemetry collector that stores all spans.
#[derive(Clone, Default)]
struct Collector(Arc<Mutex<Vec<ExportedSpan>>>);

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        for resource in request.into_inner().resource_spans {
            let description = format!("{:?}", resource.resource);
            let node = ["n1", "n2", "n3", "n4"]
                .into_iter()
                .find(|name| description.contains(&format!("\"{name}\"")));
            let spans = resource.scope_spans.into_iter().flat_map(|scope| scope.spans);
            self.0.lock().unwrap().extend(spans.map(|span| ExportedSpan {
                node: node.unwrap().to_owned(),
                attributes: format!("{:?} {:?} {:?}", span.attributes, span.events, span.status),
                name: span.name,
                trace: span.trace_id,
                id: span.span_id,
                parent: span.parent_span_id,
            }));
        }
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

impl Collector {
    async fn start() -> (Self, SocketAddr) {
        let collector = Self::default();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let router =
            tonic::transport::Server::builder().add_service(TraceServiceServer::new(collector.clone()));
        tokio::spawn(router.serve_with_incoming(TcpListenerStream::new(listener)));
        (collector, address)
    }

    /// The spans of each trace.
    fn traces(&self) -> BTreeMap<Vec<u8>, Vec<ExportedSpan>> {
        let mut traces = BTreeMap::<_, Vec<ExportedSpan>>::new();
        for span in self.0.lock().unwrap().iter() {
            traces.entry(span.trace.clone()).or_default().push(span.clone());
        }
        traces
    }
}

/// The spans of a request whose contact is not the leader.
const SPAN_NAMES: [&str; 9] =
    ["submit", "admit", "order", "forward", "entry", "votes", "shares", "share", "token"];

/// Returns the nodes that have exported a span with this name.
fn nodes_with_span<'a>(spans: &'a [ExportedSpan], name: &str) -> BTreeSet<&'a str> {
    spans.iter().filter(|span| span.name == name).map(|span| span.node.as_str()).collect()
}

/// Whether all spans of a trace have arrived. Each node exports on its own schedule.
fn is_complete(spans: &[ExportedSpan]) -> bool {
    let ids: BTreeSet<&[u8]> = spans.iter().map(|span| &span.id[..]).collect();
    let has_parent = |span: &ExportedSpan| span.parent.is_empty() || ids.contains(&span.parent[..]);
    SPAN_NAMES.iter().all(|name| !nodes_with_span(spans, name).is_empty())
        && nodes_with_span(spans, "share").len() >= 2
        && spans.iter().all(has_parent)
}

#[tokio::test(flavor = "multi_thread")]
async fn spans_of_one_request_come_from_several_nodes() {
    let (collector, address) = Collector::start().await;
    // Long election timeouts, so that the current leader also creates the entry.
    let mut cluster = Cluster::create(Settings { slow_elections: true, ..Settings::default() }).unwrap();
    let timeout = Duration::from_secs(30);
    let edit_result = cluster.edit_configs(|config| {
        config.telemetry.otlp = Some(address);
        // A retried request would have several traces, none of them complete.
        config.limits.request_millis = timeout.as_millis() as u64;
    });
    edit_result.unwrap();
    cluster.launch_each(0..4).unwrap();
    cluster.wait_each_ready(0..4).await.unwrap();
    let parties = Parties::new(&cluster).unwrap();
    let (leader, first, exchange) = loop {
        let leader = cluster.leader().await.unwrap();
        let (first, term) = ((leader + 1) % 4, cluster.status(leader).await.unwrap().term);
        // A hedged request to another node would have a trace of its own.
        let options =
            Options { first: Some(first), hedge: Some(timeout), attempt: timeout, ..Options::default() };
        let client = Client::new(cluster.trust.clone(), options).unwrap();
        let sealed = parties.seal(&cluster, Protocol::Cmp1, HOUR).unwrap();
        assert_eq!(client.refuse(&parties.recipient, &sealed).await.unwrap().verdict, Verdict::Refused);
        // Repeat if the machine has stalled for so long that the leader has changed.
        if cluster.status(leader).await.unwrap().term == term {
            break (leader, first, sealed.exchange().to_string());
        }
    };

    let trace = eventually("a trace from contact to token", async || {
        let is_of_exchange =
            |spans: &Vec<ExportedSpan>| spans.iter().any(|span| span.attributes.contains(&exchange));
        collector.traces().into_values().find(|spans| is_of_exchange(spans) && is_complete(spans))
    });
    let Ok(spans) = trace.await else { panic!("no trace is complete: {:#?}", collector.traces()) };
    let nodes: BTreeSet<&str> = spans.iter().map(|span| span.node.as_str()).collect();
    assert!(nodes.len() >= 3, "{spans:#?}");
    let contact = cluster.nodes[first].name.as_str();
    assert_eq!(nodes_with_span(&spans, "submit"), [contact].into());
    assert_eq!(nodes_with_span(&spans, "entry"), [cluster.nodes[leader].name.as_str()].into());
    assert!(!nodes_with_span(&spans, "share").contains(contact), "{spans:#?}");

    let root = spans.iter().filter(|span| span.parent.is_empty()).collect::<Vec<_>>();
    assert!(root.len() == 1 && root[0].name == "submit", "{root:#?}");
    assert!(root[0].attributes.contains(&exchange), "{root:#?}");
    for span in collector.0.lock().unwrap().iter() {
        for word in ["example.org", "sender", "recipient", "Subject"] {
            assert!(!span.attributes.contains(word), "{word} in {span:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreachable_collector_delays_nothing() {
    let silent_collector = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut cluster = Cluster::create(Settings { nodes: 1, ..Settings::default() }).unwrap();
    // The collector's port accepts connections, but never responds.
    let address = silent_collector.local_addr().unwrap();
    cluster.edit_configs(|config| config.telemetry.otlp = Some(address)).unwrap();
    cluster.launch(0).unwrap();
    cluster.wait_ready(0).await.unwrap();
    let parties = Parties::new(&cluster).unwrap();
    let client = Client::new(cluster.trust.clone(), Options::default()).unwrap();
    for _ in 0..20 {
        let sealed = parties.seal(&cluster, Protocol::Cmp1, HOUR).unwrap();
        assert_eq!(client.withdraw(&parties.sender, &sealed).await.unwrap().verdict, Verdict::Withdrawn);
    }
    assert!(cluster.stop(0).await.unwrap().success(), "{}", cluster.log(0));
}
