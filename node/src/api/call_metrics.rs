//! Metrics of gRPC calls: count, status code and latency.
//!
//! # Guarantees
//!
//! Label cardinality is bounded, whatever is requested: services and methods are those of the .proto files, everything
//! else is `OTHER`, and codes are gRPC's (test `a_path_that_is_none_of_ours_is_counted_as_other`).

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

use super::http_body_observer::{BodyFramePoll, seen};

/// What is counted for services and methods that are not served here.
const OTHER: &str = "other";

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

struct Method {
    service: String,
    method: String,
    /// None where a call streams: that lasts as long as its caller likes.
    seconds: Option<Histogram>,
    /// By far the most frequent, the second under overload.
    ok: Counter,
    exhausted: OnceLock<Counter>,
}

impl Method {
    fn new(service: String, method: String, streams: bool) -> Self {
        let (one, two) = (service.clone(), method.clone());
        let seconds = (!streams)
            .then(|| histogram!("fairpost_grpc_request_seconds", "service" => one, "method" => two));
        let ok = ended(&service, &method, Code::Ok);
        ok.absolute(0);
        Self { service, method, seconds, ok, exhausted: OnceLock::new() }
    }

    fn end(&self, code: Code, started: Instant) {
        let counter = || ended(&self.service, &self.method, code);
        match code {
            Code::Ok => self.ok.increment(1),
            Code::ResourceExhausted => self.exhausted.get_or_init(counter).increment(1),
            _ => counter().increment(1),
        }
        if let Some(seconds) = &self.seconds {
            seconds.record(started.elapsed());
        }
    }
}

fn ended(service: &str, method: &str, code: Code) -> Counter {
    counter!(
        "fairpost_grpc_requests_total",
        "service" => service.to_owned(), "method" => method.to_owned(), "code" => word(code)
    )
}

const fn word(code: Code) -> &'static str {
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
pub struct CallMetricsLayer {
    methods: Arc<HashMap<String, Arc<Method>>>,
    other: Arc<Method>,
}

impl CallMetricsLayer {
    /// Registers the methods in these descriptors, each of which is an encoded `google.protobuf.FileDescriptorSet`.
    pub fn new(descriptors: &[&[u8]]) -> Self {
        let mut methods = HashMap::new();
        // They come from this very program.
        let sets = descriptors.iter().filter_map(|bytes| FileDescriptorSet::decode(*bytes).ok());
        for file in sets.flat_map(|set| set.file) {
            for service in &file.service {
                for method in &service.method {
                    let streams = method.client_streaming() || method.server_streaming();
                    let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                    let counted = Method::new(service.name().into(), method.name().into(), streams);
                    methods.insert(path, Arc::new(counted));
                }
            }
        }
        let other = Arc::new(Method::new(OTHER.into(), OTHER.into(), true));
        Self { methods: Arc::new(methods), other }
    }

    fn method(&self, path: &str) -> &Arc<Method> {
        self.methods.get(path).unwrap_or(&self.other)
    }
}

impl<S> Layer<S> for CallMetricsLayer {
    type Service = CallMetricsService<S>;

    fn layer(&self, service: S) -> CallMetricsService<S> {
        CallMetricsService { service, calls: self.clone() }
    }
}

#[derive(Clone)]
pub struct CallMetricsService<S> {
    service: S,
    calls: CallMetricsLayer,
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
            method: Arc::clone(self.calls.method(request.uri().path())),
            started: Instant::now(),
            ended: false,
        };
        let answer = self.service.call(request);
        Box::pin(async move {
            let response = answer.await?;
            // An error without a body has its status among the headers.
            if let Some(code) = code_in(response.headers()) {
                call.end(code);
                return Ok(response);
            }
            Ok(response.map(|body| {
                seen(body, move |part, _| {
                    call.see(&part);
                    part
                })
            }))
        })
    }
}

/// Reads only the code: decoding the whole status is a large part of what a rejection costs.
fn code_in(headers: &http::HeaderMap) -> Option<Code> {
    headers.get(Status::GRPC_STATUS).map(|code| Code::from_bytes(code.as_bytes()))
}

struct Call {
    method: Arc<Method>,
    started: Instant,
    ended: bool,
}

impl Call {
    /// Its trailers say how it has ended.
    fn see(&mut self, part: &BodyFramePoll) {
        match part {
            Poll::Ready(Some(Ok(frame))) => {
                if let Some(code) = frame.trailers_ref().and_then(code_in) {
                    self.end(code);
                }
            }
            Poll::Ready(Some(Err(status))) => self.end(status.code()),
            Poll::Ready(None) => self.end(Code::Ok),
            Poll::Pending => {}
        }
    }

    fn end(&mut self, code: Code) {
        if !std::mem::replace(&mut self.ended, true) {
            self.method.end(code, self.started);
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.end(Code::Cancelled);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_that_is_none_of_ours_is_counted_as_other() {
        let calls = CallMetricsLayer::new(&[
            fairpost_api::FILE_DESCRIPTOR_SET,
            tonic_health::pb::FILE_DESCRIPTOR_SET,
        ]);
        let found = |path: &str| {
            let method = calls.method(path);
            (method.service.clone(), method.method.clone(), method.seconds.is_none())
        };
        assert_eq!(found("/fairpost.v1.Exchange/Redeem"), ("Exchange".into(), "Redeem".into(), false));
        assert_eq!(found("/fairpost.v1.Peer/CastVotes"), ("Peer".into(), "CastVotes".into(), true));
        assert_eq!(found("/grpc.health.v1.Health/Check"), ("Health".into(), "Check".into(), false));
        for path in
            ["", "/", "/fairpost.v1.Exchange/", "/fairpost.v1.Exchange/Redeem/", "/anna@example.org/x"]
        {
            assert_eq!(found(path).0, OTHER, "{path}");
        }
    }
}
