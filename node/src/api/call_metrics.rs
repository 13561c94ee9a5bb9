//! Metrics of gRPC calls: count, status code and latency.
//!
//! # Guarantees
//!
//! Label cardinality is bounded, whatever is requested: services and methods are those of the .proto files, everything
//! else is `OTHER_LABEL`, and codes are gRPC's (test `an_unknown_path_is_counted_as_other`).

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Instant;

use metrics::{Counter, Histogram, Unit, counter, describe_counter, describe_histogram, histogram};
use prost::Message as _;
use prost_types::FileDescriptorSet;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::{Code, Status};
use tower::Layer;

use super::http_body_observer::{BodyFramePoll, observe_body};

/// The label value for services and methods that are not served here.
const OTHER_LABEL: &str = "other";

pub(super) fn describe() {
    describe_counter!(
        "fairpost_grpc_requests_total",
        "Completed gRPC calls, by service, method and status code. A call that the client abandoned counts as \
         cancelled."
    );
    describe_histogram!(
        "fairpost_grpc_request_seconds",
        Unit::Seconds,
        "Latency of gRPC calls, by service and method, excluding streaming calls."
    );
}

struct MethodMetrics {
    service: String,
    method: String,
    /// `None` for a streaming method, whose duration is up to the caller.
    latency: Option<Histogram>,
    /// The counters of the two most frequent status codes are cached.
    ok_counter: Counter,
    exhausted_counter: OnceLock<Counter>,
}

impl MethodMetrics {
    fn new(service: String, method: String, is_streaming: bool) -> Self {
        let (service_label, method_label) = (service.clone(), method.clone());
        let latency = (!is_streaming)
            .then(|| histogram!("fairpost_grpc_request_seconds", "service" => service_label, "method" => method_label));
        let ok_counter = request_counter(&service, &method, Code::Ok);
        ok_counter.absolute(0);
        Self { service, method, latency, ok_counter, exhausted_counter: OnceLock::new() }
    }

    fn record_call(&self, code: Code, started_at: Instant) {
        let counter = || request_counter(&self.service, &self.method, code);
        match code {
            Code::Ok => self.ok_counter.increment(1),
            Code::ResourceExhausted => self.exhausted_counter.get_or_init(counter).increment(1),
            _ => counter().increment(1),
        }
        if let Some(latency) = &self.latency {
            latency.record(started_at.elapsed());
        }
    }
}

fn request_counter(service: &str, method: &str, code: Code) -> Counter {
    counter!(
        "fairpost_grpc_requests_total",
        "service" => service.to_owned(), "method" => method.to_owned(), "code" => code_label(code)
    )
}

const fn code_label(code: Code) -> &'static str {
    match code {
        Code::Ok => "ok",
        Code::Cancelled => "cancelled",
        Code::Unknown => "unknown",
        Code::InvalidArgument => "invalid_argument",
        Code::DeadlineExceeded => "deadline_exceeded",
        Code::NotFound => "not_found",
        Code::AlreadyExists => "already_exists",
        Code::PermissionDenied => "permission_denied",
        Code::ResourceExhausted => "resource_exhausted",
        Code::FailedPrecondition => "failed_precondition",
        Code::Aborted => "aborted",
        Code::OutOfRange => "out_of_range",
        Code::Unimplemented => "unimplemented",
        Code::Internal => "internal",
        Code::Unavailable => "unavailable",
        Code::DataLoss => "data_loss",
        Code::Unauthenticated => "unauthenticated",
    }
}

/// Counts the calls that go through it.
#[derive(Clone)]
pub(crate) struct CallMetricsLayer {
    methods: Arc<HashMap<String, Arc<MethodMetrics>>>,
    unknown_method: Arc<MethodMetrics>,
}

impl CallMetricsLayer {
    /// Registers the methods in these descriptors, each of which is an encoded `google.protobuf.FileDescriptorSet`.
    pub(crate) fn new(descriptors: &[&[u8]]) -> Self {
        let mut methods = HashMap::new();
        // The descriptors are compiled into this program, so they always decode.
        let sets = descriptors.iter().filter_map(|bytes| FileDescriptorSet::decode(*bytes).ok());
        for file in sets.flat_map(|set| set.file) {
            for service in &file.service {
                for method in &service.method {
                    let is_streaming = method.client_streaming() || method.server_streaming();
                    let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                    let metrics =
                        MethodMetrics::new(service.name().into(), method.name().into(), is_streaming);
                    methods.insert(path, Arc::new(metrics));
                }
            }
        }
        let other = Arc::new(MethodMetrics::new(OTHER_LABEL.into(), OTHER_LABEL.into(), true));
        Self { methods: Arc::new(methods), unknown_method: other }
    }

    fn metrics_for(&self, path: &str) -> &Arc<MethodMetrics> {
        self.methods.get(path).unwrap_or(&self.unknown_method)
    }
}

impl<S> Layer<S> for CallMetricsLayer {
    type Service = CallMetricsService<S>;

    fn layer(&self, service: S) -> CallMetricsService<S> {
        CallMetricsService { service, layer: self.clone() }
    }
}

#[derive(Clone)]
pub(crate) struct CallMetricsService<S> {
    service: S,
    layer: CallMetricsLayer,
}

impl<S> Service<http::Request<Body>> for CallMetricsService<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible>,
    S::Future: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let mut call = Call {
            method: Arc::clone(self.layer.metrics_for(request.uri().path())),
            started_at: Instant::now(),
            is_recorded: false,
        };
        let response_future = self.service.call(request);
        Box::pin(async move {
            let response = response_future.await?;
            // An error without a body has its status among the headers.
            if let Some(code) = status_code(response.headers()) {
                call.record_once(code);
                return Ok(response);
            }
            Ok(response.map(|body| {
                observe_body(body, move |frame_poll, _| {
                    call.observe_frame(&frame_poll);
                    frame_poll
                })
            }))
        })
    }
}

/// Reads only the code: decoding the whole status is a large part of what a rejection costs.
fn status_code(headers: &http::HeaderMap) -> Option<Code> {
    headers.get(Status::GRPC_STATUS).map(|code| Code::from_bytes(code.as_bytes()))
}

struct Call {
    method: Arc<MethodMetrics>,
    started_at: Instant,
    is_recorded: bool,
}

impl Call {
    /// Records the call when its response body ends, with the status code from the trailers.
    fn observe_frame(&mut self, frame_poll: &BodyFramePoll) {
        match frame_poll {
            Poll::Ready(Some(Ok(frame))) => {
                if let Some(code) = frame.trailers_ref().and_then(status_code) {
                    self.record_once(code);
                }
            }
            Poll::Ready(Some(Err(status))) => self.record_once(status.code()),
            Poll::Ready(None) => self.record_once(Code::Ok),
            Poll::Pending => {}
        }
    }

    fn record_once(&mut self, code: Code) {
        if !std::mem::replace(&mut self.is_recorded, true) {
            self.method.record_call(code, self.started_at);
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.record_once(Code::Cancelled);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_path_is_counted_as_other() {
        let calls = CallMetricsLayer::new(&[
            fairpost_api::FILE_DESCRIPTOR_SET,
            tonic_health::pb::FILE_DESCRIPTOR_SET,
        ]);
        let labels = |path: &str| {
            let method = calls.metrics_for(path);
            (method.service.clone(), method.method.clone(), method.latency.is_none())
        };
        assert_eq!(labels("/fairpost.v1.Exchange/Redeem"), ("Exchange".into(), "Redeem".into(), false));
        assert_eq!(labels("/fairpost.v1.Peer/CastVotes"), ("Peer".into(), "CastVotes".into(), true));
        assert_eq!(labels("/grpc.health.v1.Health/Check"), ("Health".into(), "Check".into(), false));
        for path in
            ["", "/", "/fairpost.v1.Exchange/", "/fairpost.v1.Exchange/Redeem/", "/anna@example.org/x"]
        {
            assert_eq!(labels(path).0, OTHER_LABEL, "{path}");
        }
    }
}
