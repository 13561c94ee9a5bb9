//! Tests of the first stage of admission control, in front of a mock service that records which requests reach it.

use std::future::{pending, poll_fn};
use std::net::IpAddr;
use std::pin::Pin;
use std::time::{Duration, Instant};

use fairpost_api::tls::{ClientIpPrefix, ConcurrencyLimit, Connection, Credentials, PeerCertificate};
use fairpost_proto::ids::KeyId;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http_body::Frame;
use parking_lot::Mutex;
use tonic::Code;
use tonic_types::StatusExt as _;

use super::super::tests::{frozen_admission, penalize};
use super::super::{ClientQuotaKey, MAX_DELAYED_REJECTIONS_PER_SOURCE, MAX_STARTING_PER_SOURCE};
use super::in_flight_limiter::{
    MAX_BODY_READS_PER_PEER, MAX_ENDLESS_STREAMS_PER_SOURCE, MAX_REQUESTS_PER_PEER,
    MAX_UNSENT_BYTES_PER_PEER, MIN_PRUNE_LENGTH, RequestSlot,
};
use super::*;
use crate::config::Limits;
use crate::members::auth::Authenticator;
use crate::testing::{Endless, TestSigners, until};

type PendingResponse = BoxFuture<'static, http::Response<Body>>;

/// The limiter in front of a service that records each request, and responds at once or never.
struct MockServer {
    limiter: InFlightRequestLimiter,
    /// The client's TLS certificate; `None` if it is anonymous.
    peer: Option<Arc<PeerCertificate>>,
    responds: bool,
    path: &'static str,
    /// Makes the body of each request and response.
    body: fn() -> Body,
    /// If set, each request becomes a watcher with one of these slots and this timeout.
    watch: Option<(Arc<ConcurrencyLimit<ClientQuotaKey>>, Duration)>,
    received: Arc<Mutex<Vec<&'static str>>>,
}

impl MockServer {
    fn new(responds: bool, limits: &Limits) -> Self {
        let authenticator = Authenticator::new(&TestSigners::new().view);
        let limiter = InFlightRequestLimiter::new(frozen_admission(limits), authenticator, limits);
        let (path, received) = ("/fairpost.v1.Exchange/Redeem", Arc::default());
        Self { limiter, peer: None, responds, path, body: Body::empty, watch: None, received }
    }

    /// A request from 192.0.2.`host`.
    fn send(&self, name: &'static str, host: u8, connection: &Arc<Connection>) -> PendingResponse {
        let (responds, body, received) = (self.responds, self.body, Arc::clone(&self.received));
        let watch = self.watch.clone();
        let service = tower::service_fn(move |request: http::Request<Body>| {
            received.lock().push(name);
            if let Some((slots, timeout)) = &watch {
                let slot = slots.take(ClientQuotaKey::Certified(KeyId::new([1; 32]))).unwrap();
                request
                    .extensions()
                    .get::<InFlightRequestPermit>()
                    .unwrap()
                    .convert_to_watcher(slot, *timeout);
            }
            async move {
                if !responds {
                    pending::<()>().await;
                }
                drop(request);
                Ok(http::Response::new(body()))
            }
        });
        let mut request = http::Request::new(body());
        *request.uri_mut() = self.path.parse().unwrap();
        let remote_addr = ([192, 0, 2, host], 1).into();
        let (peer, connection) = (self.peer.clone(), Arc::clone(connection));
        request.extensions_mut().insert(ConnectInfo { remote_addr, peer, connection });
        self.limiter.layer(service).call(request).map(Result::unwrap).boxed()
    }

    fn take_received(&self) -> Vec<&'static str> {
        std::mem::take(&mut self.received.lock())
    }
}

fn member_cert() -> Option<Arc<PeerCertificate>> {
    let credentials =
        Credentials::generate(&TestSigners::new().identities[0], &[], crate::host::clock::now());
    Some(Arc::new(credentials.unwrap().certificate().clone()))
}

fn rejection_code(response: &http::Response<Body>) -> Option<Code> {
    Status::from_header_map(response.headers()).map(|status| status.code())
}

#[tokio::test]
async fn a_source_begins_few_requests_at_a_time() {
    let server = MockServer::new(true, &Limits::default());
    let [first, second, other] = [(); 3].map(|()| Connection::new());
    let flood = (0..MAX_STARTING_PER_SOURCE + 2).map(|_| server.send("a", 1, &first));
    let mut requests =
        Vec::from_iter(flood.chain([server.send("b", 1, &second), server.send("c", 2, &other)]));
    // Without `unconstrained`, tokio's task budget would run out and leave requests pending.
    requests.retain_mut(|request| tokio::task::unconstrained(request).now_or_never().is_none());
    assert_eq!(server.take_received()[MAX_STARTING_PER_SOURCE..], ["c"], "another source does not wait");
    // A source's connections take turns too: each gets one of the first two free permits.
    requests.drain(..2);
    for request in requests.iter_mut().skip(MAX_STARTING_PER_SOURCE - 2) {
        let _ = tokio::task::unconstrained(request).now_or_never();
    }
    assert_eq!(server.take_received(), ["a", "b"]);
}

/// Polls the requests until each is blocked.
async fn poll_all(requests: &mut [PendingResponse]) {
    for _ in 0..3 {
        for request in &mut *requests {
            assert!(request.now_or_never().is_none(), "the request stays pending");
        }
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_parse_permit_is_released_when_the_request_waits() {
    let server = MockServer::new(false, &Limits::default());
    let connection = Connection::new();
    let mut requests = [server.send("a1", 1, &connection), server.send("a2", 1, &connection)];
    poll_all(&mut requests).await;
    assert_eq!(server.take_received(), ["a1", "a2"]);
}

#[tokio::test]
async fn anonymous_requests_are_limited_per_source_and_in_total() {
    for (limits, hosts) in [
        (Limits { requests_per_source: 1, ..Limits::default() }, [1, 1, 1]),
        (Limits { concurrent_requests: 1, ..Limits::default() }, [1, 2, 3]),
    ] {
        let server = MockServer::new(false, &limits);
        let [first, second, third] = hosts.map(|host| server.send("a", host, &Connection::new()));
        let mut requests = [first, second];
        poll_all(&mut requests).await;
        let rejection = third.now_or_never().expect("an immediate rejection");
        assert_eq!(rejection_code(&rejection), Some(Code::ResourceExhausted));
        assert_eq!(server.limiter.in_flight_counts(), (2, 0));
    }
}

#[tokio::test]
async fn an_anonymous_request_times_out() {
    let limits = Limits { request_millis: 1, ..Limits::default() };
    let request = MockServer::new(false, &limits).send("a", 1, &Connection::new());
    let response = tokio::time::timeout(Duration::from_secs(30), request).await.expect("a deadline error");
    assert_eq!(rejection_code(&response), Some(Code::DeadlineExceeded));
}

#[tokio::test]
async fn a_member_beyond_its_own_limit_is_rejected_but_stays_connected() {
    let limits = Limits { requests_per_source: 1, ..Limits::default() };
    let mut server = MockServer::new(false, &limits);
    let connection = Connection::new();
    let mut anonymous = [1, 1].map(|host| server.send("a", host, &Connection::new()));
    poll_all(&mut anonymous).await;
    server.peer = member_cert();
    let requests = (0..MAX_REQUESTS_PER_PEER + 2 + MAX_DELAYED_REJECTIONS_PER_SOURCE)
        .map(|_| server.send("m", 1, &connection));
    let mut requests: Vec<_> = requests.collect();
    let (first, rest) = requests.split_at_mut(MAX_REQUESTS_PER_PEER + 1);
    let rejections = |requests: &mut [PendingResponse]| {
        let rejections = requests.iter_mut().filter_map(|request| request.now_or_never());
        rejections.filter_map(|response| rejection_code(&response)).collect::<Vec<_>>()
    };
    // Two rejections are immediate: the first, and the last because too many delayed ones are pending.
    assert_eq!(rejections(first), [Code::ResourceExhausted]);
    penalize(&server.limiter.0.admission, IpAddr::from([192, 0, 2, 1]).into());
    assert_eq!(rejections(rest), [Code::ResourceExhausted]);
    assert_eq!(server.limiter.in_flight_counts(), (2, MAX_REQUESTS_PER_PEER));
    assert!(!connection.is_cut());
}

#[tokio::test]
async fn anonymous_requests_to_restricted_services_are_not_read() {
    let limits = Limits::default();
    let server = MockServer { path: "/fairpost.v1.Consensus/Vote", ..MockServer::new(true, &limits) };
    let response = server.send("a", 1, &Connection::new()).now_or_never().expect("an immediate rejection");
    assert_eq!(rejection_code(&response), Some(Code::Unauthenticated));
    assert_eq!((server.take_received(), server.limiter.in_flight_counts()), (vec![], (0, 0)));
}

#[tokio::test]
async fn concurrent_body_reads_are_limited_per_member() {
    let body = || Body::new(Endless);
    let server = MockServer { peer: member_cert(), body, ..MockServer::new(false, &Limits::default()) };
    let connection = Connection::new();
    let mut requests: Vec<_> =
        (0..=MAX_BODY_READS_PER_PEER).map(|_| server.send("m", 1, &connection)).collect();
    poll_all(&mut requests).await;
    assert_eq!(server.take_received().len(), MAX_BODY_READS_PER_PEER);
    drop(requests.remove(0));
    poll_all(&mut requests).await;
    assert_eq!(server.take_received().len(), 1, "the waiting request takes the free permit");
}

#[tokio::test]
async fn an_unread_response_closes_its_connection_when_slots_run_out() {
    let limits = Limits { concurrent_requests: 1, ..Limits::default() };
    let mut server = MockServer { body: || Body::new(Endless), ..MockServer::new(true, &limits) };
    let connections = [(); 2].map(|()| Connection::new());
    let _unread = [server.send("a", 1, &connections[0]).await, server.send("a", 2, &connections[1]).await];
    let rejection =
        async |server: &MockServer| rejection_code(&server.send("b", 3, &Connection::new()).await);
    assert_eq!(rejection(&server).await, Some(Code::ResourceExhausted));
    assert!(!connections[0].is_cut() && !connections[1].is_cut(), "the responses have not timed out yet");
    // Let both responses time out.
    Arc::get_mut(&mut server.limiter.0).unwrap().request_timeout = Duration::ZERO;
    assert_eq!(rejection(&server).await, None);
    assert!(connections[0].is_cut() && connections[1].is_cut());
}

#[tokio::test]
async fn a_source_at_its_own_limit_evicts_no_other_source() {
    let limits = Limits { requests_per_source: 1, ..Limits::default() };
    let mut server = MockServer { body: || Body::new(Endless), ..MockServer::new(true, &limits) };
    // Every unread response times out at once.
    Arc::get_mut(&mut server.limiter.0).unwrap().request_timeout = Duration::ZERO;
    let [slow, busy] = [(); 2].map(|()| Connection::new());
    let _slow = server.send("a", 1, &slow).await;
    let _busy = [server.send("b", 2, &busy).await, server.send("b", 2, &busy).await];
    let response = server.send("b", 2, &Connection::new()).await;
    assert!(rejection_code(&response).is_none(), "the request is admitted");
    assert_eq!([&slow, &busy].map(|connection| connection.is_cut()), [false, true]);
}

#[tokio::test]
async fn two_sources_do_not_keep_a_third_out() {
    let limits = Limits { requests_per_source: 2, concurrent_requests: 3, ..Limits::default() };
    let server = MockServer { body: || Body::new(Endless), ..MockServer::new(true, &limits) };
    let connections = [(); 6].map(|()| Connection::new());
    let mut unread = Vec::new();
    for (host, connection) in [1, 1, 1, 1, 2, 2].into_iter().zip(&connections) {
        unread.push(server.send("a", host, connection).await);
    }
    assert_eq!(server.limiter.in_flight_counts(), (6, 0));
    for oldest in &connections[..2] {
        assert!(!oldest.is_cut());
        let response = server.send("b", 3, &Connection::new()).await;
        assert!(rejection_code(&response).is_none(), "the request is admitted");
        assert!(oldest.is_cut(), "the busiest source loses its oldest request");
        unread.push(response);
    }
    let rejection = server.send("b", 3, &Connection::new()).await;
    assert!(rejection_code(&rejection).is_some(), "no source has more requests than this one");
    assert!(connections[2..].iter().all(|connection| !connection.is_cut()));
    assert_eq!(server.limiter.in_flight_counts(), (6, 0));
}

#[tokio::test]
async fn a_request_evicted_before_its_response_keeps_its_connection() {
    let limits = Limits { requests_per_source: 2, concurrent_requests: 2, ..Limits::default() };
    let server = MockServer::new(false, &limits);
    let connection = Connection::new();
    let mut requests: Vec<_> = [1, 1, 1, 2].map(|host| server.send("a", host, &connection)).into();
    poll_all(&mut requests).await;
    requests.push(server.send("b", 3, &Connection::new()));
    let rejection = requests.remove(0).now_or_never().expect("an immediate rejection");
    let status = Status::from_header_map(rejection.headers()).unwrap();
    assert_eq!(status.code(), Code::ResourceExhausted);
    assert!(status.get_details_retry_info().is_some());
    poll_all(&mut requests).await;
    assert_eq!(server.limiter.in_flight_counts(), (4, 0));
    assert!(!connection.is_cut());
}

/// Takes the first frame as HTTP/2 does, and drops the rest of the response.
async fn first_frame(response: http::Response<Body>) -> Frame<Bytes> {
    let mut body = response.into_body();
    let frame = poll_fn(|context| http_body::Body::poll_frame(Pin::new(&mut body), context));
    frame.await.unwrap().unwrap()
}

#[tokio::test]
async fn a_response_holds_its_slot_until_fully_sent() {
    let body = || Body::new(axum::body::Body::from("answer"));
    let server = MockServer { body, ..MockServer::new(true, &Limits::default()) };
    let frame = first_frame(server.send("a", 1, &Connection::new()).await).await;
    assert_eq!(server.limiter.in_flight_counts(), (1, 0));
    assert_eq!(frame.into_data().unwrap(), "answer");
    assert_eq!(server.limiter.in_flight_counts(), (0, 0));
}

#[tokio::test]
async fn a_watcher_holds_its_slot_until_its_response_is_sent_or_times_out() {
    let (slots, long) = (ConcurrencyLimit::new(1, 1), Duration::from_secs(30));
    let body = || Body::new(axum::body::Body::from("verdict"));
    let watch = |timeout| Some((Arc::clone(&slots), timeout));
    let mut server = MockServer { body, watch: watch(long), ..MockServer::new(true, &Limits::default()) };
    let [in_time, late] = [(); 2].map(|()| Connection::new());
    let verdict = first_frame(server.send("a", 1, &in_time).await).await;
    assert_eq!((server.limiter.in_flight_counts(), slots.taken()), ((0, 0), 1));
    drop(verdict);
    until("the release of the watcher's slot", || slots.taken() == 0).await;
    assert!(!in_time.is_cut());

    server.watch = watch(Duration::from_millis(1));
    let _verdict = first_frame(server.send("a", 1, &late).await).await;
    let cut = poll_fn(|context| late.poll_cut(context));
    tokio::time::timeout(long, cut).await.expect("the server closes the late watcher's connection");
    assert_eq!(slots.taken(), 0);
}

#[tokio::test]
async fn a_member_with_too_many_unread_bytes_is_disconnected() {
    let body = || Body::new(axum::body::Body::from(vec![0_u8; MAX_UNSENT_BYTES_PER_PEER / 2]));
    let server = MockServer { peer: member_cert(), body, ..MockServer::new(true, &Limits::default()) };
    let connection = Connection::new();
    let mut unread = Vec::new();
    for cut in [false, false, true] {
        unread.push(first_frame(server.send("m", 1, &connection).await).await);
        assert_eq!(connection.is_cut(), cut, "after {}", unread.len());
    }
    unread.clear();
    let other = Connection::new();
    first_frame(server.send("m", 1, &other).await).await;
    assert!(!other.is_cut(), "sent bytes no longer count");
}

#[tokio::test]
async fn finished_requests_are_pruned_behind_an_unread_response() {
    let mut server = MockServer { body: || Body::new(Endless), ..MockServer::new(true, &Limits::default()) };
    let _unread = server.send("a", 1, &Connection::new()).await;
    server.body = Body::empty;
    for _ in 0..10 * MIN_PRUNE_LENGTH {
        server.send("b", 2, &Connection::new()).await;
    }
    assert!(server.limiter.0.tracked_requests.lock().0.len() <= 2 * MIN_PRUNE_LENGTH);
}

#[tokio::test]
async fn endless_streams_use_separate_slots() {
    let limits = Limits { concurrent_requests: 1, ..Limits::default() };
    let path = "/grpc.health.v1.Health/Watch";
    let server = MockServer { path, body: || Body::new(Endless), ..MockServer::new(true, &limits) };
    let mut unread = Vec::new();
    for _ in 0..MAX_ENDLESS_STREAMS_PER_SOURCE {
        unread.push(server.send("w", 1, &Connection::new()).await);
    }
    assert_eq!(server.limiter.in_flight_counts(), (0, 0));
    let rejection = server.send("w", 1, &Connection::new()).await;
    assert_eq!(rejection_code(&rejection), Some(Code::ResourceExhausted));
    assert_eq!(server.take_received().len(), MAX_ENDLESS_STREAMS_PER_SOURCE);
}

#[tokio::test]
async fn a_rejected_request_holds_no_slot() {
    let limits = Limits { requests_per_party: 1, ..Limits::default() };
    let admission = frozen_admission(&limits);
    let (slots, source) = (ConcurrencyLimit::new(1, 1), ClientIpPrefix::from(IpAddr::from([192, 0, 2, 1])));
    let connection = Connection::new();
    let permit = InFlightRequestPermit::new(&connection, RequestSlot::Anonymous(slots.take(source).unwrap()));
    let client = Client { source, connection: Some(connection), in_flight_permit: Some(permit) };
    let _work_permit = admission.acquire_work_permit(&client, client.identify(b"")).await.unwrap();
    assert_eq!(slots.taken(), 1);
    assert_eq!(
        admission.acquire_work_permit(&client, client.identify(b"")).await.err().unwrap().code(),
        Code::ResourceExhausted
    );
    assert_eq!(slots.taken(), 0);
}

#[tokio::test]
async fn an_excess_request_is_rejected_with_a_retry_delay() {
    let limits = Limits { requests_per_source: 1, ..Limits::default() };
    let server = MockServer::new(false, &limits);
    let connection = Connection::new();
    let mut admitted = [server.send("a1", 1, &connection), server.send("a2", 1, &connection)];
    for request in &mut admitted {
        assert!(request.now_or_never().is_none());
    }
    let start = Instant::now();
    let rejection = server.send("a3", 1, &connection).now_or_never().expect("an immediate rejection");
    let status = Status::from_header_map(rejection.headers()).unwrap();
    assert_eq!(status.code(), Code::ResourceExhausted);
    let delay = status.get_details_retry_info().and_then(|info| info.retry_delay).unwrap();
    assert_eq!(delay, Duration::from_millis(200));
    assert_eq!(status.get_details_error_info().unwrap().reason, "OVERLOADED");
    server.send("a4", 1, &connection).await;
    assert!(start.elapsed() >= delay, "the rejection of an early retry is delayed");
}

#[tokio::test]
async fn a_client_with_too_many_delayed_rejections_is_disconnected() {
    let limits = Limits { requests_per_source: 1, ..Limits::default() };
    let server = MockServer::new(false, &limits);
    let connection = Connection::new();
    penalize(&server.limiter.0.admission, IpAddr::from([192, 0, 2, 1]).into());
    // Two are admitted, and the others wait for their delayed rejections.
    let requests = (0..2 + MAX_DELAYED_REJECTIONS_PER_SOURCE).map(|_| server.send("a", 1, &connection));
    let mut requests: Vec<_> = requests.collect();
    assert!(requests.iter_mut().all(|request| request.now_or_never().is_none()));
    assert!(!connection.is_cut());
    assert!(server.send("one more", 1, &connection).now_or_never().is_some());
    assert!(connection.is_cut());
}
