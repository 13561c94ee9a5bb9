//! Tests of the limits in the stages of admission control that follow arrival.

use std::collections::VecDeque;
use std::sync::LazyLock;
use std::sync::mpsc::{Receiver, Sender, channel};

use fairpost_proto::cert_chain;
use fairpost_proto::ids::{Digest, ExchangeId};
use fairpost_proto::request::Method;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use tonic::Code;

use super::*;
use crate::testing::{Person, TestSigners, until};

/// A client on a new connection from 192.0.2.`host`.
fn client(host: u8) -> Client {
    let source = IpAddr::from([192, 0, 2, host]).into();
    Client { source, connection: Some(Connection::new()), in_flight_permit: None }
}

/// Creates admission control with a frozen clock, so that the machine's speed does not affect the test.
pub(super) fn frozen_admission(limits: &Limits) -> Arc<Admission> {
    static NOW: LazyLock<Instant> = LazyLock::new(Instant::now);
    Admission::with_clock(limits, || *NOW)
}

/// Makes `source` ignore its retry delay until the delay has grown to seconds, so that its next request is too early.
pub(super) fn penalize(admission: &Admission, source: ClientIpPrefix) {
    for _ in 0..1000 {
        admission.rejected_clients.lock().record_rejection(source, None, (admission.clock)());
    }
}

fn signed_request(world: &TestSigners, person: &Person) -> Vec<u8> {
    let request = request::Request {
        cluster: world.view.cluster(),
        method: Method::Status,
        exchange: ExchangeId::new([1; 32]),
        body: Digest::of(b"body"),
        time: crate::host::clock::now(),
        nonce: [1; 16],
    };
    Signed::sign_as(request, person.chain.clone(), &person.key).unwrap().bytes().to_vec()
}

type Latch = Arc<Mutex<Receiver<()>>>;

/// A latch that opens when the sender is dropped.
fn closed_latch() -> (Sender<()>, Latch) {
    let (release, latch) = channel();
    (release, Arc::new(Mutex::new(latch)))
}

fn block_on(latch: &Latch) {
    let _ = latch.lock().recv();
}

#[tokio::test]
async fn a_key_identifies_a_client_only_on_connections_where_it_was_verified() {
    let (world, admission) = (TestSigners::new(), frozen_admission(&Limits::default()));
    let [own, foreign] = [&world.sender, &world.recipient].map(|person| signed_request(&world, person));
    let (verified, unverified) = (client(1), client(1));
    let anonymous_id = |client: &Client| ClientId::Connection(client.connection.as_ref().unwrap().number());
    assert_eq!(verified.identify(&own), anonymous_id(&verified));
    let [sender, recipient] =
        [&world.sender, &world.recipient].map(|person| cert_chain::key_id(&person.key.verifying_key()));
    let party = ClientId::Party(ClientQuotaKey::Certified(sender));
    drop(admission.acquire_work_permit(&verified, party).await.unwrap());
    assert_eq!(verified.identify(&own), party);
    assert_eq!(verified.identify(&foreign), anonymous_id(&verified));
    assert_eq!(unverified.identify(&own), anonymous_id(&unverified));
    // A key that a sender has merely named does not count as verified.
    drop(
        admission
            .acquire_work_permit(&unverified, ClientId::Party(ClientQuotaKey::NamedBy(recipient)))
            .await
            .unwrap(),
    );
    assert_eq!(unverified.identify(&foreign), anonymous_id(&unverified));
}

/// Asserts the rejection of requests beyond two per client, three per source, and four in total.
fn assert_bounded<T>(send: impl Fn(&Client) -> BoxFuture<'static, Result<T, Status>>) {
    let mut admitted = Vec::new();
    let mut rejection_text = |client: &Client| {
        let mut request = send(client);
        match (&mut request).now_or_never() {
            Some(Err(status)) => status.message().to_owned(),
            result => {
                admitted.push((request, result));
                String::new()
            }
        }
    };
    let [first, second, other] = [1, 1, 2].map(client);
    assert_eq!([rejection_text(&first), rejection_text(&first)], ["", ""]);
    assert!(rejection_text(&first).starts_with("too many concurrent requests on this connection"));
    assert_eq!(rejection_text(&second), "");
    assert!(rejection_text(&second).starts_with("too many concurrent requests from this address"));
    assert_eq!(rejection_text(&other), "");
    assert!(rejection_text(&other).starts_with("too many concurrent requests;"));
}

#[tokio::test]
async fn checks_and_work_are_bounded_for_each_client_each_source_and_in_all() {
    let (_release, latch) = closed_latch();
    let limits =
        Limits { requests_per_party: 2, requests_per_source: 3, concurrent_requests: 4, ..Limits::default() };
    let admission = frozen_admission(&limits);
    assert_bounded(|client| {
        let (admission, client) = (Arc::clone(&admission), client.clone());
        async move { admission.acquire_work_permit(&client, client.identify(b"")).await }.boxed()
    });
    assert_bounded(|client| {
        let (admission, client, latch) = (Arc::clone(&admission), client.clone(), Arc::clone(&latch));
        let check = move || {
            block_on(&latch);
            Ok(())
        };
        async move { admission.run_check(&client, b"", check).await }.boxed()
    });
}

#[tokio::test]
async fn one_client_gets_half_of_the_cores_and_limited_work_permits() {
    let (_release, latch) = closed_latch();
    let cores = crate::host::cores::count();
    let limits = Limits { working_per_party: 3, ..Limits::default() };
    let (admission, client) = (frozen_admission(&limits), client(1));
    let checks = (0..cores + 1).map(|_| {
        let latch = Arc::clone(&latch);
        let check = move || {
            block_on(&latch);
            Ok(())
        };
        admission.run_check(&client, b"", check).boxed()
    });
    let mut checks: Vec<_> = checks.collect();
    assert!(checks.iter_mut().all(|check| check.now_or_never().is_none()));
    let half = (cores / 2).max(1);
    assert_eq!(admission.check_queue.depth(), (cores + 1 - half, half));
    let mut work: Vec<_> =
        (0..4).map(|_| admission.acquire_work_permit(&client, client.identify(b"")).boxed()).collect();
    let working: Vec<_> = work.iter_mut().filter_map(|work| work.now_or_never()).collect();
    assert_eq!((working.len(), admission.work_queue.depth()), (3, (1, 3)));
}

#[tokio::test]
async fn members_share_the_cores_and_their_queue_is_bounded() {
    let (_release, latch) = closed_latch();
    let cores = crate::host::cores::count();
    let admission = frozen_admission(&Limits::default());
    let calls = (0..MEMBER_WORK_LIMITS.capacity + 3).map(|number| {
        let latch = Arc::clone(&latch);
        admission.run_for_member((number % 3) as u16, move || block_on(&latch)).boxed()
    });
    let mut calls: Vec<_> = calls.collect();
    let results: Vec<_> = calls.iter_mut().filter_map(|call| call.now_or_never()).collect();
    let codes: Vec<Code> = results.into_iter().filter_map(Result::err).map(|status| status.code()).collect();
    assert_eq!(codes, [Code::ResourceExhausted; 3]);
    assert_eq!(admission.member_queue.depth(), (MEMBER_WORK_LIMITS.capacity - cores, cores));
}

#[tokio::test]
async fn a_cancelled_member_call_holds_its_permit_until_its_thread_ends() {
    let (release, latch) = closed_latch();
    let admission = frozen_admission(&Limits::default());
    let mut call = admission.run_for_member(0, move || block_on(&latch)).boxed();
    assert!((&mut call).now_or_never().is_none());
    drop(call);
    assert_eq!(admission.member_queue.depth(), (0, 1));
    drop(release);
    until("the release of the member's permit", || admission.member_queue.depth() == (0, 0)).await;
}

#[tokio::test]
async fn a_start_timeout_rejects_with_a_retry_delay() {
    let admission = frozen_admission(&Limits::default());
    let first = client(1);
    let _permits = futures::future::try_join_all(
        (0..MAX_STARTING_PER_SOURCE).map(|_| admission.acquire_parse_permit(&first)),
    )
    .await
    .unwrap();
    let other = client(1);
    let acquire = tokio::time::timeout(Duration::from_secs(30), admission.acquire_parse_permit(&other));
    let rejection = acquire.await.expect("a rejection at the start timeout").err().unwrap();
    assert_eq!(rejection.code(), Code::ResourceExhausted);
}

#[tokio::test]
async fn delayed_rejections_are_bounded() {
    let admission = frozen_admission(&Limits::default());
    let clients: Vec<Client> = (1..=MAX_TRACKED_REJECTIONS / MAX_DELAYED_REJECTIONS_PER_SOURCE)
        .map(|host| client(host as u8))
        .collect();
    let rejections = clients.iter().flat_map(|client| {
        penalize(&admission, client.source);
        (0..MAX_DELAYED_REJECTIONS_PER_SOURCE)
            .map(|_| admission.overload_error(client, None, "too many").boxed())
    });
    let mut rejections: Vec<_> = rejections.collect();
    assert!(rejections.iter_mut().all(|rejection| rejection.now_or_never().is_none()));
    assert_eq!(admission.delayed_rejections.taken(), MAX_TRACKED_REJECTIONS);
    let excess = client(0);
    assert!(admission.overload_error(&excess, None, "too many").now_or_never().is_some());
    assert!(!excess.connection.as_ref().unwrap().is_cut());
    penalize(&admission, excess.source);
    assert!(admission.overload_error(&excess, None, "too many").now_or_never().is_some());
    assert!(excess.connection.as_ref().unwrap().is_cut());
    let proven = client(0);
    proven.connection.as_ref().unwrap().prove(KeyId::new([1; 32]));
    assert!(admission.overload_error(&proven, None, "too many").now_or_never().is_some());
    assert!(!proven.connection.as_ref().unwrap().is_cut());
}

#[tokio::test]
async fn rejections_do_not_delay_a_sources_other_requests() {
    let (admission, client) = (frozen_admission(&Limits::default()), client(1));
    penalize(&admission, client.source);
    assert!(admission.acquire_parse_permit(&client).now_or_never().is_some_and(|permit| permit.is_ok()));
}

/// Requests from one source, over several connections, that compete for a semaphore.
struct Flood<'a> {
    waiting: VecDeque<BoxFuture<'a, Result<WorkPermit, QueueFull>>>,
    working: VecDeque<WorkPermit>,
    refused: usize,
}

const FLOOD_CONNECTIONS: usize = 8;
/// Requests per connection.
const FLOOD_DEPTH: usize = 100;

impl<'a> Flood<'a> {
    fn start(semaphore: &'a FairSemaphore<ClientIpPrefix, ClientId>) -> Self {
        let clients = [(); FLOOD_CONNECTIONS].map(|()| client(1));
        let mut flood = Self { waiting: VecDeque::new(), working: VecDeque::new(), refused: 0 };
        for client in clients.iter().flat_map(|client| std::iter::repeat_n(client, FLOOD_DEPTH)) {
            flood.waiting.push_back(semaphore.acquire(client.source, client.identify(b"")).boxed());
        }
        flood.poll_waiting();
        flood
    }

    fn poll_waiting(&mut self) {
        for _ in 0..self.waiting.len() {
            let Some(mut request) = self.waiting.pop_front() else { break };
            match (&mut request).now_or_never() {
                Some(Ok(permit)) => self.working.push_back(permit),
                Some(Err(_full)) => self.refused += 1,
                None => self.waiting.push_back(request),
            }
        }
    }
}

#[tokio::test]
async fn a_flood_delays_others_by_one_turn() {
    let limits = Limits::default();
    let admission = frozen_admission(&limits);
    let total = FLOOD_CONNECTIONS * FLOOD_DEPTH;
    let [mut check_flood, work_flood] = [&admission.check_queue, &admission.work_queue].map(Flood::start);
    for flood in [&check_flood, &work_flood] {
        assert_eq!(flood.refused, total - limits.requests_per_source, "excess requests are rejected at once");
    }
    let flooder = client(1);
    let mut starting: Vec<_> =
        (0..FLOOD_DEPTH).map(|_| admission.acquire_parse_permit(&flooder).boxed()).collect();
    // Only a few of the flood's requests start at a time, and the waiting ones block no other source.
    let started: Vec<_> = starting.iter_mut().filter_map(|acquire| acquire.now_or_never()).collect();
    assert_eq!(started.len(), MAX_STARTING_PER_SOURCE);
    let other = client(2);
    for _ in 0..100 {
        assert!(admission.acquire_parse_permit(&other).now_or_never().is_some_and(|started| started.is_ok()));
        let (mut check, mut finished) =
            (admission.check_queue.acquire(other.source, other.identify(b"")).boxed(), 0);
        let permit = loop {
            // Yield, or tokio's task budget runs out and every poll is pending.
            tokio::task::yield_now().await;
            if let Some(permit) = (&mut check).now_or_never() {
                break permit.unwrap();
            }
            // One of the flood's checks finishes.
            drop(check_flood.working.pop_front());
            check_flood.poll_waiting();
            finished += 1;
        };
        assert!((1..=2).contains(&finished), "waited for {finished} of the flood's checks");
        drop(permit);
        check_flood.poll_waiting();
        let work = admission.acquire_work_permit(&other, other.identify(b"")).now_or_never();
        assert!(work.expect("the other source gets a work permit at once").is_ok());
    }
}

#[tokio::test]
async fn a_members_flood_takes_no_slots_of_others() {
    let (release, latch) = closed_latch();
    let admission = frozen_admission(&Limits::default());
    let call_as = |member| {
        let latch = Arc::clone(&latch);
        admission.run_for_member(member, move || block_on(&latch)).boxed()
    };
    let mut flood: Vec<_> = (0..MEMBER_WORK_LIMITS.capacity).map(|_| call_as(0)).collect();
    assert!(flood.iter_mut().all(|call| call.now_or_never().is_none()));
    let mut other = call_as(1);
    assert!((&mut other).now_or_never().is_none(), "the other member's call is queued, not rejected");
    // Yield, or tokio's task budget runs out and every poll is pending.
    tokio::task::yield_now().await;
    let evicted = flood.pop().and_then(|call| call.now_or_never());
    assert!(evicted.is_some_and(|result| result.is_err()), "the flood's last call is evicted");
    drop(release);
}
