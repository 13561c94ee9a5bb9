//! Bounds the memory that one member's replies occupy, over all calls and connections.
//!
//! tonic buffers a message until its last byte arrives, which a Byzantine member can withhold in hundreds of calls. So
//! a reply is charged the length that it announces, before it is buffered. A reply that exceeds its member's budget
//! fails at once, so no call waits, and no other member is affected (test `stalled_replies_stay_within_the_budget`).
//!
//! The charge lasts until both the body and the response's extensions are dropped. A caller that keeps large replies
//! keeps their extensions too.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use bytes::{Buf as _, Bytes};
use fairpost_proto::ids::KeyId;
use futures::TryStreamExt as _;
use futures::future::{BoxFuture, FutureExt as _, TryFutureExt as _, ready};
use http_body_util::{BodyStream, StreamBody};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::transport::{self, Channel};

/// As much as a member's incoming calls get, and twice the largest message.
const BUDGET_BYTES: usize = 32 << 20;
/// Every call has a buffer of this size anyway, so the usual replies need no budget.
const FREE_BYTES: usize = 8 << 10;
/// A gRPC message begins with a compression flag and its length.
const PREFIX_BYTES: usize = 5;

/// The budgets, by the member's identity key, which is the same in all epochs.
static BUDGETS: Mutex<BTreeMap<KeyId, Weak<Semaphore>>> = Mutex::new(BTreeMap::new());

/// A connection to a member, whose replies count against that member's budget.
#[derive(Clone, Debug)]
pub struct MemberChannel {
    channel: Channel,
    budget: Arc<Semaphore>,
}

impl MemberChannel {
    pub fn new(channel: Channel, member: KeyId) -> Self {
        let mut budgets = BUDGETS.lock();
        budgets.retain(|_, budget| budget.strong_count() > 0);
        let budget = budgets.get(&member).and_then(Weak::upgrade);
        let budget = budget.unwrap_or_else(|| Arc::new(Semaphore::new(BUDGET_BYTES)));
        budgets.insert(member, Arc::downgrade(&budget));
        Self { channel, budget }
    }
}

impl Service<http::Request<Body>> for MemberChannel {
    type Response = http::Response<Body>;
    type Error = transport::Error;
    type Future = BoxFuture<'static, Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.channel.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let meter = Arc::new(Mutex::new(ReplyMeter::new(Arc::clone(&self.budget))));
        let meter_response = move |mut response: http::Response<Body>| {
            response.extensions_mut().insert(Arc::clone(&meter));
            response.map(|body| {
                Body::new(StreamBody::new(BodyStream::new(body).and_then(move |frame| {
                    let charged = frame.data_ref().map_or(Ok(()), |data| meter.lock().read(data.clone()));
                    ready(charged.map(|()| frame))
                })))
            })
        };
        self.channel.call(request).map_ok(meter_response).boxed()
    }
}

/// Follows the messages of one reply, and holds the budget for the longest: tonic reuses its buffer.
struct ReplyMeter {
    budget: Arc<Semaphore>,
    permit: Option<OwnedSemaphorePermit>,
    /// What has arrived of the next message's prefix.
    prefix: Vec<u8>,
    /// What is missing of the current message.
    missing_bytes: usize,
}

impl ReplyMeter {
    const fn new(budget: Arc<Semaphore>) -> Self {
        Self { budget, permit: None, prefix: Vec::new(), missing_bytes: 0 }
    }

    fn read(&mut self, mut data: Bytes) -> Result<(), Status> {
        loop {
            let message_bytes = self.missing_bytes.min(data.len());
            data.advance(message_bytes);
            self.missing_bytes -= message_bytes;
            self.prefix.extend(data.split_to((PREFIX_BYTES - self.prefix.len()).min(data.len())));
            let Ok([_, length @ ..]) = <[u8; PREFIX_BYTES]>::try_from(self.prefix.as_slice()) else {
                return Ok(());
            };
            self.prefix.clear();
            self.charge(u32::from_be_bytes(length))?;
        }
    }

    fn charge(&mut self, length: u32) -> Result<(), Status> {
        self.missing_bytes = length as usize;
        if self.missing_bytes > self.permit.as_ref().map_or(FREE_BYTES, OwnedSemaphorePermit::num_permits) {
            self.permit = None;
            let permit = Arc::clone(&self.budget).try_acquire_many_owned(length);
            let exhausted =
                |_| Status::resource_exhausted("this member is sending too many large replies at once");
            self.permit = Some(permit.map_err(exhausted)?);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::future::Ready;

    use fairpost_api::v1::AdvanceRequest;
    use fairpost_api::v1::peer_client::PeerClient;
    use fairpost_api::v1::peer_server::SERVICE_NAME;
    use futures::stream::{self, FuturesUnordered, StreamExt as _};
    use http_body::Frame;
    use prost::Message as _;
    use tokio::net::TcpListener;
    use tokio_stream::wrappers::TcpListenerStream;
    use tonic::Code;
    use tonic::server::NamedService;
    use tonic::transport::Server;

    use super::*;
    use crate::testing::until;

    const REPLY_BYTES: usize = 4 << 20;

    /// A reply to `Advance` of `length` bytes, with its prefix.
    fn framed_reply(length: usize) -> Bytes {
        // The reply is encoded like the request: a tag, a length of up to four bytes, and the content.
        let encode = |overhead: usize| AdvanceRequest { request: vec![0; length - overhead] }.encode_to_vec();
        let message = (2..6).map(encode).find(|message| message.len() == length).unwrap();
        [&[0][..], &(length as u32).to_be_bytes(), &message].concat().into()
    }

    /// A member that sends this reply to every call, and withholds its last byte if the request says so.
    #[derive(Clone)]
    struct LargeReplies(Bytes);

    impl NamedService for LargeReplies {
        const NAME: &'static str = SERVICE_NAME;
    }

    impl Service<http::Request<Body>> for LargeReplies {
        type Response = http::Response<Body>;
        type Error = Infallible;
        type Future = Ready<Result<http::Response<Body>, Infallible>>;

        fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
            Poll::Ready(Ok(()))
        }

        fn call(&mut self, request: http::Request<Body>) -> Self::Future {
            let frames = if request.headers().contains_key("stall") {
                stream::iter([Frame::data(self.0.slice(..self.0.len() - 1))]).chain(stream::pending()).boxed()
            } else {
                let trailers = http::HeaderMap::from_iter([(Status::GRPC_STATUS, 0.into())]);
                stream::iter([Frame::data(self.0.clone()), Frame::trailers(trailers)]).boxed()
            };
            let body = Body::new(StreamBody::new(frames.map(Ok::<_, Status>)));
            let response = http::Response::builder().header("content-type", "application/grpc");
            std::future::ready(Ok(response.body(body).unwrap()))
        }
    }

    #[tokio::test]
    async fn stalled_replies_stay_within_the_budget() {
        const CALLS: usize = 40;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let server = Server::builder().add_service(LargeReplies(framed_reply(REPLY_BYTES)));
        let server = tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
        let connect = |key| {
            MemberChannel::new(
                Channel::from_shared(address.clone()).unwrap().connect_lazy(),
                KeyId::new([key; 32]),
            )
        };
        let call = async |channel: MemberChannel, stalls: bool| {
            let mut request = tonic::Request::new(AdvanceRequest::default());
            stalls.then(|| request.metadata_mut().insert("stall", 1.into()));
            PeerClient::new(channel).advance(request).await
        };
        let (connections, other_member) = ([connect(7), connect(7)], connect(8));
        let mut calls: FuturesUnordered<_> =
            (0..CALLS).map(|number| call(connections[number % 2].clone(), true)).collect();
        for _ in 0..CALLS - BUDGET_BYTES / REPLY_BYTES {
            let failure = tokio::time::timeout(crate::testing::EVENT_TIMEOUT, calls.next()).await;
            let status = failure.expect("replies beyond the budget fail").unwrap().unwrap_err();
            assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
        }
        let reply = call(other_member.clone(), false).await.expect("another member has its own budget");
        assert_eq!(other_member.budget.available_permits(), BUDGET_BYTES - REPLY_BYTES, "it is still held");
        drop((reply, calls));
        let is_free = |channel: &MemberChannel| channel.budget.available_permits() == BUDGET_BYTES;
        until("the budgets' release", || is_free(&connections[0]) && is_free(&other_member)).await;
        server.abort();
    }

    #[test]
    fn a_stream_is_charged_its_longest_message_however_it_is_split() {
        let stream = [100, 3 * FREE_BYTES, 2 * FREE_BYTES, 100].map(framed_reply).concat();
        for chunk_size in [1, 3, 104, stream.len()] {
            let budget = Arc::new(Semaphore::new(3 * FREE_BYTES));
            let mut meter = ReplyMeter::new(Arc::clone(&budget));
            stream.chunks(chunk_size).for_each(|chunk| meter.read(Bytes::copy_from_slice(chunk)).unwrap());
            assert_eq!(budget.available_permits(), 0);
            let mut other_meter = ReplyMeter::new(budget);
            other_meter.read(framed_reply(FREE_BYTES)).expect("a small reply needs no budget");
            other_meter.read(framed_reply(FREE_BYTES + 1)).unwrap_err();
        }
    }
}
