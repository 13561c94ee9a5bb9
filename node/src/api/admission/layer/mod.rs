//! The first stage of admission control, before a request's body is read.
//!
//! Half-sent messages can't fill the memory: anonymous clients don't reach the services that accept large messages, and
//! only a few messages of each member are read at a time. Unread responses can't either: a request keeps its slot until
//! its whole response is sent, and a member that leaves too many bytes unread is disconnected.
//!
//! Nobody can lock others out. When the slots of anonymous clients run out, connections that have held one for twice
//! the request timeout are closed. The source with the most slots also gives one up: one of its requests is rejected,
//! or, if the response has started, its connection is closed.

mod in_flight_limiter;
#[cfg(test)]
mod tests;

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use fairpost_api::tls::{ConnectInfo, InFlightRequestGuard};
use fairpost_api::v1::{admin_server, audit_server, ceremony_server, consensus_server, peer_server};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::body::Body;
use tonic::codegen::{Bytes, Service, http};
use tonic::{Status, codegen::BoxFuture};
use tower::Layer;

pub(crate) use self::in_flight_limiter::InFlightRequestLimiter;
pub(crate) use self::in_flight_limiter::InFlightRequestPermit;
use self::in_flight_limiter::PerPeerMemoryLimit;
use super::Client;
use super::retry_backoff::BASE_RETRY_DELAY;
use crate::api::http_body_observer::{BodyFramePoll, observe_body};
use crate::members::error;

/// The services for members and operators alone.
const RESTRICTED_SERVICES: &[&str] = &[
    admin_server::SERVICE_NAME,
    audit_server::SERVICE_NAME,
    ceremony_server::SERVICE_NAME,
    fairpost_api::v1::conditions_server::SERVICE_NAME,
    consensus_server::SERVICE_NAME,
    fairpost_api::v1::history_server::SERVICE_NAME,
    peer_server::SERVICE_NAME,
    fairpost_api::v1::storage_server::SERVICE_NAME,
];
fn is_restricted(path: &str) -> bool {
    let service = path.trim_start_matches('/').split('/').next();
    service.is_some_and(|service| RESTRICTED_SERVICES.contains(&service))
}

impl<S> Layer<S> for InFlightRequestLimiter {
    type Service = InFlightLimitService<S>;

    fn layer(&self, service: S) -> InFlightLimitService<S> {
        InFlightLimitService { service, limiter: self.clone() }
    }
}

#[derive(Clone)]
pub(crate) struct InFlightLimitService<S> {
    service: S,
    limiter: InFlightRequestLimiter,
}

impl<S> Service<http::Request<Body>> for InFlightLimitService<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible>
        + Clone
        + Send
        + 'static,
    S::Future: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let Some(info) = request.extensions().get::<ConnectInfo>().cloned() else {
            return Box::pin(self.service.call(request));
        };
        let limiter = Arc::clone(&self.limiter.0);
        let in_flight_guard = info.connection.begin();
        let (permit, memory_budget) = limiter.try_acquire(&info, request.uri().path());
        let is_anonymous = memory_budget.is_none();
        let Some(permit) = permit else {
            return Box::pin(async move {
                // The body is not read: dropping the request ends its stream.
                drop(request);
                let reason = if is_anonymous {
                    "too many concurrent requests, from this address or in total"
                } else {
                    "too many concurrent requests from this identity"
                };
                let mut client = Client::from_connection(&info, None);
                // Only an anonymous client's connection may be closed for ignoring the retry delay.
                client.connection = client.connection.filter(|_| is_anonymous);
                Ok(rejection_response(
                    limiter.admission.overload_error(&client, None, reason).await,
                    in_flight_guard,
                ))
            });
        };
        if is_anonymous
            && is_restricted(request.uri().path())
            && let Err(rejection) = limiter.authenticator.known(request.extensions())
        {
            return Box::pin(async move { Ok(rejection_response(rejection, in_flight_guard)) });
        }
        request.extensions_mut().insert(permit.clone());
        // Only the polled instance of the service is ready, so the request takes it, and a clone stays behind.
        let clone = self.service.clone();
        let mut service = std::mem::replace(&mut self.service, clone);
        Box::pin(async move {
            let response = if let Some(PerPeerMemoryLimit { body_reads, .. }) = &memory_budget {
                let mut read_permit = Arc::clone(body_reads).acquire_owned().await.ok();
                let release_at_end_of_body = move |frame_poll: BodyFramePoll, is_last: bool| {
                    if is_last || matches!(frame_poll, Poll::Ready(None | Some(Err(_)))) {
                        read_permit.take();
                    }
                    frame_poll
                };
                service.call(request.map(|body| observe_body(body, release_at_end_of_body))).await?
            } else {
                let client = Client::from_connection(&info, Some(permit.clone()));
                let serve_request = async {
                    let parse_permit = limiter.admission.acquire_parse_permit(&client).await?;
                    // The timeout covers reading the body, so that an anonymous client cannot send it arbitrarily
                    // slowly.
                    let call = tokio::time::timeout(limiter.request_timeout, service.call(request));
                    let mut call = std::pin::pin!(call);
                    // The parse permit covers only the first poll, which parses and queues a request that has fully
                    // arrived.
                    let first_poll = futures::poll!(call.as_mut());
                    tokio::task::yield_now().await;
                    drop(parse_permit);
                    let result = match first_poll {
                        Poll::Ready(result) => result,
                        Poll::Pending => call.await,
                    };
                    result.map_err(|_| error::deadline(limiter.request_timeout))
                };
                let responded_or_evicted = &permit.0.responded_or_evicted;
                let result = tokio::select! {
                    result = serve_request => Some(result),
                    _ = responded_or_evicted.wait() => None,
                };
                match result.filter(|_| responded_or_evicted.set(()).is_ok()) {
                    Some(Ok(response)) => response?,
                    Some(Err(rejection)) => return Ok(rejection_response(rejection, in_flight_guard)),
                    None => {
                        let rejection = error::overloaded(
                            "request dropped to make room for clients with fewer concurrent requests",
                            BASE_RETRY_DELAY,
                        );
                        return Ok(rejection_response(rejection, in_flight_guard));
                    }
                }
            };
            let unsent_bytes = memory_budget.map(|memory_budget| memory_budget.unsent_bytes);
            let response_guard = Arc::new(ResponseGuard { permit, unsent_bytes });
            Ok(response.map(|body| hold_until_sent(body, Some(response_guard), in_flight_guard)))
        })
    }
}

fn rejection_response(status: Status, in_flight_guard: InFlightRequestGuard) -> http::Response<Body> {
    status.into_http::<Body>().map(|body| hold_until_sent(body, None, in_flight_guard))
}

/// Wraps a response body so that it holds the request's resources until it is sent. A rejection has no
/// `response_guard`.
fn hold_until_sent(
    body: Body,
    response_guard: Option<Arc<ResponseGuard>>,
    in_flight_guard: InFlightRequestGuard,
) -> Body {
    observe_body(body, move |frame_poll, _| {
        let _in_flight_guard = &in_flight_guard;
        let Some(response_guard) = &response_guard else { return frame_poll };
        frame_poll.map_ok(|frame| frame.map_data(|bytes| response_guard.attach_to(bytes)))
    })
}

/// Releases a request's slot when the last frame of its response has been sent.
struct ResponseGuard {
    permit: InFlightRequestPermit,
    /// The budget of a member or operator for unsent response bytes. `None` for an anonymous client.
    unsent_bytes: Option<Arc<Semaphore>>,
}

impl ResponseGuard {
    /// Wraps `bytes` so that they hold the slot until they are dropped: HTTP/2 buffers a response before the peer reads
    /// it.
    fn attach_to(self: &Arc<Self>, bytes: Bytes) -> Bytes {
        let byte_permits = self.unsent_bytes.as_ref().and_then(|unsent_bytes| {
            let size = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
            let byte_permits = Arc::clone(unsent_bytes).try_acquire_many_owned(size).ok();
            if byte_permits.is_none() {
                self.permit.0.connection.cut();
            }
            byte_permits
        });
        Bytes::from_owner(UnsentChunk {
            bytes,
            _response_guard: Arc::clone(self),
            _byte_permits: byte_permits,
        })
    }
}

impl Drop for ResponseGuard {
    fn drop(&mut self) {
        self.permit.release();
    }
}

/// A chunk of a response that has not been sent yet.
struct UnsentChunk {
    bytes: Bytes,
    _response_guard: Arc<ResponseGuard>,
    _byte_permits: Option<OwnedSemaphorePermit>,
}

impl AsRef<[u8]> for UnsentChunk {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
