//! A tower layer that sheds a request at once, if the admission window would shed it anyway.
//!
//! A flood thus takes no slots in the earlier stages of admission, which reads need too. The layer decides nothing on
//! its own: a request that is slow, large or malformed, or that might be served, takes the full path unchanged
//! (`a_flood_is_shed_before_admission`).

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use fairpost_api::tls::ConnectInfo;
use fairpost_api::v1::PartyRequest;
use fairpost_proto::request::Method;
use fairpost_witness::epoch::tenure::EpochResponsibleForMail;
use futures::stream::{self, StreamExt as _};
use http_body::Frame;
use http_body_util::{BodyStream, StreamBody};
use prost::Message as _;
use tokio::sync::Semaphore;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Bytes, Service, http};
use tower::Layer;

use crate::api::admission::Admission;
use crate::api::epoch_routing::EpochRoutingTable;

/// No other limit applies to a request yet. So only this many bodies are awaited, this long, and up to this size.
static PEEK_SLOTS: Semaphore = Semaphore::const_new(1024);
const PEEK_TIMEOUT: Duration = Duration::from_millis(50);
const MAX_PEEK_BYTES: usize = 16 * 1024;

#[derive(Clone)]
pub(crate) struct LoadSheddingLayer {
    pub admission: Arc<Admission>,
    pub engines: EpochRoutingTable,
}

impl LoadSheddingLayer {
    fn early_rejection(&self, client: &ConnectInfo, method: Method, body: &[u8]) -> Option<Status> {
        // gRPC's prefix: not compressed, and the length.
        let ([0, length @ ..], message) = body.split_first_chunk::<5>()? else { return None };
        let request = PartyRequest::decode(message.get(..u32::from_be_bytes(*length) as usize)?).ok()?;
        let engine = self.engines.newest()?;
        let tenure = engine.contact.ledger.tenure();
        if tenure.may_be_in_history(&request.nro)
            || tenure.owner_of(&request.nro) != EpochResponsibleForMail::This
        {
            return None;
        }
        let rejection = engine.exchange.shed_at_once(client.remote_addr.ip().into(), method, &request)?;
        // Count the request as activity, so that the connection is not closed as idle.
        drop(client.connection.begin());
        Some(rejection)
    }
}

impl<S> Layer<S> for LoadSheddingLayer {
    type Service = LoadShedding<S>;

    fn layer(&self, service: S) -> LoadShedding<S> {
        LoadShedding { service, layer: self.clone() }
    }
}

#[derive(Clone)]
pub(crate) struct LoadShedding<S> {
    service: S,
    layer: LoadSheddingLayer,
}

impl<S> Service<http::Request<Body>> for LoadShedding<S>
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

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let method =
            verdict_method(request.uri().path()).filter(|_| self.layer.admission.window.is_queue_full());
        let Some(method) = method else { return Box::pin(self.service.call(request)) };
        // Only the polled instance of the service is ready, so the request takes it, and a clone stays behind.
        let clone = self.clone();
        let Self { mut service, layer } = std::mem::replace(self, clone);
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let (complete_body, body) = peek(body).await;
            match complete_body.and_then(|complete_body| {
                layer.early_rejection(head.extensions.get()?, method, &complete_body)
            }) {
                Some(rejection) => Ok(rejection.into_http()),
                None => service.call(http::Request::from_parts(head, body)).await,
            }
        })
    }
}

/// The method at this path, if it asks for a verdict.
fn verdict_method(path: &str) -> Option<Method> {
    match path.strip_prefix("/fairpost.v1.Exchange/")? {
        "Redeem" => Some(Method::Redeem),
        "Withdraw" => Some(Method::Withdraw),
        "Refuse" => Some(Method::Refuse),
        _ => None,
    }
}

/// Returns the body's bytes if it ends within the limits, and in any case a body with the same content.
async fn peek(body: Body) -> (Option<Bytes>, Body) {
    let Ok(_permit) = PEEK_SLOTS.try_acquire() else { return (None, body) };
    let mut remaining_frames = BodyStream::new(body).fuse();
    let mut buffer = Vec::new();
    let mut unbuffered_frame = None;
    let fill_buffer = async {
        while let Some(frame) = remaining_frames.next().await {
            match frame.as_ref().ok().and_then(Frame::data_ref) {
                Some(data) if buffer.len() + data.len() <= MAX_PEEK_BYTES => buffer.extend_from_slice(data),
                _ => {
                    unbuffered_frame = Some(frame);
                    break;
                }
            }
        }
    };
    let _ = tokio::time::timeout(PEEK_TIMEOUT, fill_buffer).await;
    let buffer = Bytes::from(buffer);
    let complete_body = remaining_frames.is_done().then(|| buffer.clone());
    let all_frames =
        stream::iter([Ok(Frame::data(buffer))].into_iter().chain(unbuffered_frame)).chain(remaining_frames);
    (complete_body, Body::new(StreamBody::new(all_frames)))
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt as _;
    use tokio_stream::wrappers::UnboundedReceiverStream;

    use super::*;

    #[tokio::test]
    async fn peeking_leaves_every_body_intact() {
        for (size, is_late, is_seen) in
            [(700, false, true), (700, true, false), (MAX_PEEK_BYTES, false, false)]
        {
            let parts = [vec![1; 5], vec![2; size], vec![3; 9]];
            let (sender, frames) = tokio::sync::mpsc::unbounded_channel::<Result<_, Status>>();
            let mut unsent =
                parts.clone().into_iter().map(move |part| sender.send(Ok(Frame::data(Bytes::from(part)))));
            unsent.by_ref().take(if is_late { 2 } else { 3 }).for_each(Result::unwrap);
            let unsent = is_late.then_some(unsent);

            let (peeked, body) = peek(Body::new(StreamBody::new(UnboundedReceiverStream::new(frames)))).await;
            unsent.into_iter().flatten().for_each(Result::unwrap);
            assert_eq!(peeked, is_seen.then(|| parts.concat().into()));
            assert_eq!(body.collect().await.unwrap().to_bytes(), parts.concat());
        }
    }
}
