//! Sheds a request in front of all other layers, if the admission window would shed it at once anyway.
//!
//! Under overload most requests are rejected, so their cost decides how much time is left for verdicts. This shortcut
//! saves the permits, timers, routing and buffers of the full path. It decides nothing on its own: a request that has
//! not arrived whole, is malformed, or might be served takes the full path unchanged.
//!
//! For the same reason the connection's reads and writes are batched while its requests are being shed.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use fairpost_api::limits;
use fairpost_api::tls::ConnectInfo;
use fairpost_api::v1::PartyRequest;
use fairpost_proto::request::Method;
use futures::future::Either;
use prost::Message as _;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, http};
use tower::Layer;

use crate::api::admission::Admission;
use crate::api::admission::concurrency_window::Rejection;
use crate::api::epoch_routing::EnginesByEpoch;
use crate::api::http_body_inspection::peek;
use crate::ledger::DecidingEpoch;

#[derive(Clone)]
pub struct EarlyShedLayer {
    pub admission: Arc<Admission>,
    pub engines: EnginesByEpoch,
}

impl EarlyShedLayer {
    fn rejection(&self, method: Method, request: &mut http::Request<Body>) -> Option<Rejection> {
        if !self.admission.window.overflows() {
            return None;
        }
        let message = single_message(&peek(request.body_mut())?)?;
        let info = request.extensions().get::<ConnectInfo>()?;
        let engine = self.engines.newest()?;
        if engine.contact.ledger.tenure().owner_of(&message.nro) != DecidingEpoch::This {
            return None;
        }
        let rejection = engine.exchange.shed_at_once(info.remote_addr.ip().into(), method, &message)?;
        // The connection is not idle.
        drop(info.connection.begin());
        // A member's connection carries Raft too.
        if info.peer.is_none() {
            info.connection.batch_io(self.admission.window.latency());
        }
        Some(rejection)
    }
}

/// The method of a call that asks for a verdict.
fn submission(path: &str) -> Option<Method> {
    match path.strip_prefix("/fairpost.v1.Exchange/")? {
        "Redeem" => Some(Method::Redeem),
        "Withdraw" => Some(Method::Withdraw),
        "Refuse" => Some(Method::Refuse),
        _ => None,
    }
}

/// The request in these bytes, if they are exactly one uncompressed gRPC message.
fn single_message(bytes: &[u8]) -> Option<PartyRequest> {
    let ([0, length @ ..], message) = bytes.split_first_chunk::<5>()? else { return None };
    let is_whole = usize::try_from(u32::from_be_bytes(*length)) == Ok(message.len());
    (is_whole && message.len() <= limits::PARTY_REQUEST).then(|| PartyRequest::decode(message).ok())?
}

impl<S> Layer<S> for EarlyShedLayer {
    type Service = EarlyShedService<S>;

    fn layer(&self, service: S) -> EarlyShedService<S> {
        EarlyShedService { service, shedder: self.clone() }
    }
}

#[derive(Clone)]
pub struct EarlyShedService<S> {
    service: S,
    shedder: EarlyShedLayer,
}

impl<S> Service<http::Request<Body>> for EarlyShedService<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible>
        + Clone
        + Send
        + 'static,
    S::Future: Send,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Either<S::Future, BoxFuture<Self::Response, Infallible>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let method = submission(request.uri().path()).filter(|_| self.shedder.admission.window.is_full());
        let Some(method) = method else { return Either::Left(self.service.call(request)) };
        // The instance that is ready serves this request.
        let next = self.clone();
        let Self { mut service, shedder } = std::mem::replace(self, next);
        // Decided in the request's own task, when those that arrived before it in the same batch are queued.
        Either::Right(Box::pin(async move {
            match shedder.rejection(method, &mut request) {
                Some(rejection) => Ok(rejection.into_http()),
                None => service.call(request).await,
            }
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn framed(flag: u8, request: &PartyRequest) -> Vec<u8> {
        let length = u32::try_from(request.encoded_len()).unwrap().to_be_bytes();
        [&[flag], length.as_slice(), &request.encode_to_vec()].concat()
    }

    #[test]
    fn only_one_whole_plain_message_is_read() {
        let request = PartyRequest { nro: vec![7; 300], ..PartyRequest::default() };
        let whole = framed(0, &request);
        assert_eq!(single_message(&whole), Some(request.clone()));
        let large = PartyRequest { nro: vec![7; limits::PARTY_REQUEST], ..PartyRequest::default() };
        let (cut, two) = (whole[..whole.len() - 1].to_vec(), whole.repeat(2));
        for other in [Vec::new(), cut, two, framed(1, &request), framed(0, &large), vec![0, 0, 0, 0, 1, 0xff]]
        {
            assert_eq!(single_message(&other), None, "{} bytes", other.len());
        }
    }

    #[test]
    fn queries_take_the_full_path() {
        let method =
            |name| submission(&format!("/{}/{name}", fairpost_api::v1::exchange_server::SERVICE_NAME));
        let submissions = [Method::Redeem, Method::Withdraw, Method::Refuse];
        assert_eq!(["Redeem", "Withdraw", "Refuse"].map(method), submissions.map(Some));
        assert_eq!(["GetProof", "GetStatus", "Watch", "ConfirmPosting"].map(method), [None; 4]);
    }
}
