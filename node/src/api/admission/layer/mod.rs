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

pub use self::in_flight_limiter::InFlightRequestLimiter;
pub(crate) use self::in_flight_limiter::InFlightRequestPermit;
use self::in_flight_limiter::PerPeerMemoryLimit;
use super::Client;
use super::retry_backoff::RETRY;
use crate::api::error;
use crate::api::http_body_observer::{BodyFramePoll, seen};

/// The services for members and operators alone.
const APART: &[&str] = &[
    admin_server::SERVICE_NAME,
    audit_server::SERVICE_NAME,
    ceremony_server::SERVICE_NAME,
    fairpost_api::v1::conditions_server::SERVICE_NAME,
    consensus_server::SERVICE_NAME,
    fairpost_api::v1::history_server::SERVICE_NAME,
    peer_server::SERVICE_NAME,
    fairpost_api::v1::storage_server::SERVICE_NAME,
];
fn is_apart(path: &str) -> bool {
    let service = path.trim_start_matches('/').split('/').next();
    service.is_some_and(|service| APART.contains(&service))
}

impl<S> Layer<S> for InFlightRequestLimiter {
    type Service = InFlightLimitService<S>;

    fn layer(&self, service: S) -> InFlightLimitService<S> {
        InFlightLimitService { service, arrivals: self.clone() }
    }
}

#[derive(Clone)]
pub struct InFlightLimitService<S> {
    service: S,
    arrivals: InFlightRequestLimiter,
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
        let arrivals = Arc::clone(&self.arrivals.0);
        let under_way = info.connection.begin();
        let (arrival, allowance) = arrivals.arrive(&info, request.uri().path());
        let stranger = allowance.is_none();
        let Some(arrival) = arrival else {
            return Box::pin(async move {
                // The body is not read: dropping the request ends its stream.
                drop(request);
                let what = if stranger {
                    "too many concurrent requests, from this address or in total"
                } else {
                    "too many concurrent requests from this identity"
                };
                let mut client = Client::from(&info, None);
                // No member's or operator's connection is cut for that.
                client.connection = client.connection.filter(|_| stranger);
                Ok(answer(arrivals.admission.overloaded(&client, None, what).await, under_way))
            });
        };
        if stranger
            && is_apart(request.uri().path())
            && let Err(refused) = arrivals.gate.known(request.extensions())
        {
            return Box::pin(async move { Ok(answer(refused, under_way)) });
        }
        request.extensions_mut().insert(arrival.clone());
        // The one that is ready is used up, the other takes its place.
        let next = self.service.clone();
        let mut service = std::mem::replace(&mut self.service, next);
        Box::pin(async move {
            let response = if let Some(PerPeerMemoryLimit { reading, .. }) = &allowance {
                let mut turn = Arc::clone(reading).acquire_owned().await.ok();
                let read = move |part: BodyFramePoll, is_last: bool| {
                    if is_last || matches!(part, Poll::Ready(None | Some(Err(_)))) {
                        turn.take();
                    }
                    part
                };
                service.call(request.map(|body| seen(body, read))).await?
            } else {
                let client = Client::from(&info, Some(arrival.clone()));
                let serving = async {
                    let turn = arrivals.admission.begin(&client).await?;
                    // A stranger's body must come within the time that its request may take.
                    let call = tokio::time::timeout(arrivals.limit, service.call(request));
                    let mut call = std::pin::pin!(call);
                    // As far as it comes at once: parsed, and queued.
                    let begun = futures::poll!(call.as_mut());
                    tokio::task::yield_now().await;
                    drop(turn);
                    let called = match begun {
                        Poll::Ready(called) => called,
                        Poll::Pending => call.await,
                    };
                    called.map_err(|_| error::deadline(arrivals.limit))
                };
                let settled = &arrival.0.settled;
                let served = tokio::select! {
                    served = serving => Some(served),
                    _ = settled.wait() => None,
                };
                match served.filter(|_| settled.set(()).is_ok()) {
                    Some(Ok(response)) => response?,
                    Some(Err(refused)) => return Ok(answer(refused, under_way)),
                    None => {
                        let refused = error::overloaded(
                            "request dropped to make room for clients with fewer concurrent requests",
                            RETRY,
                        );
                        return Ok(answer(refused, under_way));
                    }
                }
            };
            let untaken = allowance.map(|allowance| allowance.untaken);
            let leaving = Arc::new(Leaving { arrival, untaken });
            Ok(response.map(|body| sent(body, Some(leaving), under_way)))
        })
    }
}

fn answer(status: Status, under_way: InFlightRequestGuard) -> http::Response<Body> {
    status.into_http::<Body>().map(|body| sent(body, None, under_way))
}

/// Wraps a response body so that it holds the request's resources until it is sent. A rejection has no `leaving`.
fn sent(body: Body, leaving: Option<Arc<Leaving>>, under_way: InFlightRequestGuard) -> Body {
    seen(body, move |part, _| {
        let _under_way = &under_way;
        let Some(leaving) = &leaving else { return part };
        part.map_ok(|frame| frame.map_data(|bytes| leaving.with(bytes)))
    })
}

/// Releases a request's slot when the last frame of its response has been sent.
struct Leaving {
    arrival: InFlightRequestPermit,
    /// For how many bytes more there is room, if it is a member's or an operator's.
    untaken: Option<Arc<Semaphore>>,
}

impl Leaving {
    /// Wraps `bytes` so that they hold the slot until they are dropped: HTTP/2 buffers a response before the peer reads
    /// it.
    fn with(self: &Arc<Self>, bytes: Bytes) -> Bytes {
        let room = self.untaken.as_ref().and_then(|untaken| {
            let size = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
            let room = Arc::clone(untaken).try_acquire_many_owned(size).ok();
            if room.is_none() {
                self.arrival.0.connection.cut();
            }
            room
        });
        Bytes::from_owner(Going { bytes, _leaving: Arc::clone(self), _room: room })
    }
}

impl Drop for Leaving {
    fn drop(&mut self) {
        self.arrival.leave();
    }
}

/// A part of an answer on its way.
struct Going {
    bytes: Bytes,
    _leaving: Arc<Leaving>,
    _room: Option<OwnedSemaphorePermit>,
}

impl AsRef<[u8]> for Going {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
