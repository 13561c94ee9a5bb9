//! Distributed tracing: exports a request's spans from all servers to an OTLP collector.
//!
//! # Specification
//!
//! Tracing is off unless `telemetry.otlp` names a collector. Then a sample of the requests for a verdict is traced:
//!
//! | span | on | covers |
//! |---|---|---|
//! | `submit` | the contact | the whole request |
//! | `admit` | the contact | queuing for and verifying the parties' signatures |
//! | `order` | the contact | until the ledger has decided |
//! | `forward` | the leader | a command from another member |
//! | `entry` | the leader | until the command's entry is applied |
//! | `votes` | the contact, and each member that gives a share | until it has a quorum's votes |
//! | `shares` | the contact | until the token is made |
//! | `share` | each member that gives one | until it is given |
//! | `token` | the contact | combining the shares and verifying the token |
//!
//! The context propagates between members as `traceparent` (W3C Trace Context) in call metadata. A batched call carries
//! one per request, at most [`MOST`]; the callee's spans become children of the first.
//!
//! # Guarantees
//!
//! - Contexts are accepted only from members, so clients cannot control what is traced.
//! - Spans contain an exchange's ID, verdicts and counts, but no personal data or mail content (test
//!   `spans_of_one_request_come_from_several_nodes`).
//! - A slow or unreachable collector loses spans, and delays nothing.

use std::net::SocketAddr;
use std::time::Duration;

use opentelemetry::trace::{
    SpanContext, SpanId, TraceContextExt as _, TraceFlags, TraceId, TraceState, TracerProvider as _,
};
use opentelemetry::{Context, KeyValue};
use opentelemetry_otlp::{ExporterBuildError, SpanExporter, WithExportConfig as _};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider};
use tonic::metadata::{MetadataMap, MetadataValue};
use tracing::level_filters::LevelFilter;
use tracing::{Span, Subscriber};
use tracing_opentelemetry::OpenTelemetrySpanExt as _;
use tracing_subscriber::Layer;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::registry::LookupSpan;

/// The target of all spans, which keeps them out of the log at the usual log level.
pub(crate) const TARGET: &str = "fairpost_trace";
/// The maximum number of contexts attached to one call.
pub(crate) const MOST: usize = 8;

/// The metadata key of a context.
const TRACEPARENT_HEADER: &str = "traceparent";
/// The timeout of an export, including the last one at shutdown.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// Creates a span for a step of the current request, or a disabled span if no request is being traced.
macro_rules! step {
    ($($what:tt)+) => {
        if tracing::Span::current().is_none() {
            tracing::Span::none()
        } else {
            tracing::debug_span!(target: $crate::host::trace_spans::TARGET, $($what)+)
        }
    };
}
pub(crate) use step;

pub struct OtlpExporter(SdkTracerProvider);

impl OtlpExporter {
    /// Traces one in `one_in` requests of the node with this name, and exports them to `collector`. Must be called in a
    /// Tokio runtime.
    pub fn start(node: String, collector: SocketAddr, one_in: u32) -> Result<Self, ExporterBuildError> {
        let exporter = SpanExporter::builder()
            .with_tonic()
            .with_endpoint(format!("http://{collector}"))
            .with_timeout(EXPORT_TIMEOUT)
            .build()?;
        let resource = Resource::builder_empty().with_service_name("fairpost").with_attributes([
            KeyValue::new("service.instance.id", node),
            KeyValue::new("service.version", env!("CARGO_PKG_VERSION")),
        ]);
        let ratio_sampler = Sampler::TraceIdRatioBased(1.0 / f64::from(one_in.max(1)));
        let provider = SdkTracerProvider::builder()
            .with_batch_exporter(exporter)
            .with_resource(resource.build())
            .with_sampler(Sampler::ParentBased(Box::new(ratio_sampler)))
            .build();
        Ok(Self(provider))
    }

    /// A layer that exports the request spans, and nothing else.
    pub fn layer<S>(&self) -> impl Layer<S> + use<S>
    where
        S: Subscriber + for<'span> LookupSpan<'span>,
    {
        tracing_opentelemetry::layer()
            .with_tracer(self.0.tracer("fairpost"))
            .with_location(false)
            .with_threads(false)
            .with_tracked_inactivity(false)
            .with_target(false)
            .with_filter(Targets::new().with_target(TARGET, LevelFilter::DEBUG))
    }

    pub async fn stop(self) {
        // A failure is ignored: as in any other export, the unsent spans are lost.
        let _ = tokio::task::spawn_blocking(move || self.0.shutdown_with_timeout(EXPORT_TIMEOUT)).await;
    }
}

/// The context of a span on another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RemoteSpanContext(SpanContext);

impl RemoteSpanContext {
    /// The context of the current span, if it is sampled.
    pub(crate) fn current() -> Option<Self> {
        let span = Span::current();
        if span.is_none() {
            return None;
        }
        let context = span.context().span().span_context().clone();
        (context.is_valid() && context.is_sampled()).then_some(Self(context))
    }

    fn to_text(&self) -> String {
        format!("00-{}-{}-01", self.0.trace_id(), self.0.span_id())
    }

    /// Parses a `traceparent` value (W3C Trace Context, version 0), in the form that members send.
    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('-');
        let [version, trace, span, flags] = [(); 4].map(|()| parts.next().unwrap_or_default());
        let is_lower_hex = |part: &str, length| {
            part.len() == length && part.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
        };
        if (version, flags) != ("00", "01")
            || parts.next().is_some()
            || !is_lower_hex(trace, 32)
            || !is_lower_hex(span, 16)
        {
            return None;
        }
        let (trace, span) = (TraceId::from_hex(trace).ok()?, SpanId::from_hex(span).ok()?);
        let context = SpanContext::new(trace, span, TraceFlags::SAMPLED, true, TraceState::NONE);
        context.is_valid().then_some(Self(context))
    }
}

/// Attaches up to [`MOST`] trace contexts to a call's metadata.
pub(crate) fn attach(metadata: &mut MetadataMap, parents: impl IntoIterator<Item = RemoteSpanContext>) {
    for parent in parents.into_iter().take(MOST) {
        if let Ok(value) = MetadataValue::try_from(parent.to_text()) {
            metadata.append(TRACEPARENT_HEADER, value);
        }
    }
}

/// The trace contexts attached to a member's call. Malformed ones are ignored.
pub(crate) fn attached(metadata: &MetadataMap) -> Vec<RemoteSpanContext> {
    let values = metadata.get_all(TRACEPARENT_HEADER).iter().take(MOST);
    values.filter_map(|value| RemoteSpanContext::parse(value.to_str().ok()?)).collect()
}

/// Creates a child span for each of these contexts.
pub(crate) fn under(parents: &[RemoteSpanContext], new_span: impl Fn() -> Span) -> Vec<Span> {
    let child_spans = parents.iter().map(|RemoteSpanContext(context)| {
        let span = new_span();
        // Setting the parent fails if the span is not exported, and then does not matter.
        let _ = span.set_parent(Context::new().with_remote_span_context(context.clone()));
        span
    });
    child_spans.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_context_round_trips_and_malformed_ones_are_ignored() {
        let text = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
        let parent = RemoteSpanContext::parse(text).unwrap();
        let mut metadata = MetadataMap::new();
        attach(&mut metadata, vec![parent.clone(); MOST + 3]);
        metadata.append(TRACEPARENT_HEADER, MetadataValue::from_static("rubbish"));
        assert_eq!(attached(&metadata), vec![parent; MOST]);
        assert_eq!(metadata.get(TRACEPARENT_HEADER).unwrap(), text);
        for malformed in [
            "",
            "00",
            "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331",
            "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-00",
            "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01-x",
            "01-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
            "00-00000000000000000000000000000000-b7ad6b7169203331-01",
            "00-0af7651916cd43dd8448eb211c80319c-0000000000000000-01",
            "00-0AF7651916CD43DD8448EB211C80319C-b7ad6b7169203331-01",
            "00-+af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
        ] {
            assert_eq!(RemoteSpanContext::parse(malformed), None, "{malformed}");
        }
    }

    #[test]
    fn without_a_collector_no_context_is_propagated() {
        assert_eq!(RemoteSpanContext::current(), None);
        assert!(step!("votes").is_none());
    }
}
