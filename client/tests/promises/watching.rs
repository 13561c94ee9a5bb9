//! Tests watching an exchange on nodes that are down, unresponsive or Byzantine, or that fail during the watch.

use std::time::{Duration, Instant};

use fairpost::SealedMail;
use fairpost::client::{Error, Event, Options, Outcome, Reason, Watch};
use fairpost_fixtures::mock_cluster::Behaviour::{
    Babbling, Behind, Cut, Dead, Dropping, Forever, ForgedEvidence, Full, Hanging, Honest, Rejecting, Silent,
    Stuck, SwappedVerdict, Unavailable, Undecided, WrongToken,
};
use fairpost_fixtures::mock_cluster::{MockCluster, client};
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_proto::request::Method;
use futures::FutureExt as _;
use tokio::time::{sleep, timeout};

use crate::{HANG_TIMEOUT, NEVER};

/// Starts at node 0, with short attempts, and polls no node but the watched one.
fn options() -> Options {
    Options {
        attempt: Duration::from_millis(500),
        deadline: HANG_TIMEOUT,
        first: Some(0),
        silence: NEVER,
        second_opinion: HANG_TIMEOUT,
        ..Options::default()
    }
}

/// No attempt times out, so a busy machine does not change which node is watched.
fn long_attempts() -> Options {
    Options { attempt: HANG_TIMEOUT, ..options() }
}

async fn redeem_at_node_3(world: &MockCluster, mail: &SealedMail, options: Options) {
    client(world, Options { first: Some(3), ..options }).redeem(&world.recipient, mail).await.unwrap();
}

async fn expect_undecided(watch: &mut Watch<'_>) {
    let event = timeout(HANG_TIMEOUT, watch.next()).await.expect("the watch reports \"undecided\"").unwrap();
    assert!(matches!(event, Some(Event::Undecided)), "{event:?}");
}

/// Skips "undecided" events, and asserts that the verdict is the last event.
async fn wait_for_verdict(watch: &mut Watch<'_>) -> Outcome {
    let waiting = async {
        loop {
            match watch.next().await.unwrap() {
                Some(Event::Undecided) => {}
                Some(Event::Decided(outcome)) => {
                    assert!(watch.next().await.unwrap().is_none());
                    return outcome;
                }
                None => panic!("the watch ended without a verdict"),
            }
        }
    };
    timeout(HANG_TIMEOUT, waiting).await.expect("the watch reports a verdict")
}

#[tokio::test]
async fn a_watch_reports_undecided_at_once_and_then_the_verdict() {
    let world = MockCluster::new();
    let _nodes = world.serve([Honest; 4]);
    let (client, other) =
        (client(&world, long_attempts()), client(&world, Options { first: Some(2), ..long_attempts() }));
    let mail = world.sealed_mail(Protocol::Cmp2);
    let mut watch = client.watch(&world.sender, &mail).unwrap();
    expect_undecided(&mut watch).await;
    assert!(watch.next().now_or_never().is_none(), "no further event");
    let outcome = other.redeem(&world.recipient, &mail).await.unwrap();
    let reported = wait_for_verdict(&mut watch).await;
    assert_eq!((reported.verdict, reported.token.to_bytes()), (Verdict::Released, outcome.token.to_bytes()));
    assert_eq!(*world.watched.lock().unwrap(), [0]);
    // A watch that starts after the verdict gets it at once.
    let mut late = client.watch(&world.recipient, &mail).unwrap();
    assert!(matches!(late.next().await.unwrap(), Some(Event::Decided(_))));
}

#[tokio::test]
async fn a_watch_fails_over_to_the_next_node() {
    for first in [
        Dead,
        Silent,
        Hanging,
        Unavailable,
        Forever,
        WrongToken,
        SwappedVerdict,
        ForgedEvidence,
        Rejecting,
        Dropping,
    ] {
        let world = MockCluster::new();
        let _nodes = world.serve([first, Honest, Honest, Honest]);
        let mail = world.sealed_mail(Protocol::Cmp1);
        // If only a timeout reveals the failure, a slow machine can make the next node time out too.
        let fails_by_timeout = matches!(first, Silent | Hanging);
        let watcher = client(&world, if fails_by_timeout { options() } else { long_attempts() });
        let mut watch = watcher.watch(&world.sender, &mail).unwrap();
        expect_undecided(&mut watch).await;
        if first == Dropping {
            expect_undecided(&mut watch).await;
        }
        let redeemer = client(&world, Options { first: Some(3), ..options() });
        redeemer.redeem(&world.recipient, &mail).await.unwrap();
        assert_eq!(wait_for_verdict(&mut watch).await.verdict, Verdict::Released, "{first:?}");
        let last = world.watched.lock().unwrap().last().copied().unwrap();
        assert!(last == 1 || fails_by_timeout && last > 1, "{first:?}: {last}");
    }
}

#[tokio::test]
async fn a_refused_watch_polls_the_status() {
    let world = MockCluster::new();
    let _nodes = world.serve([Full; 4]);
    let watcher = client(&world, Options { deadline: HANG_TIMEOUT / 3, ..long_attempts() });
    let mail = world.sealed_mail(Protocol::Cmp2);
    let mut watch = watcher.watch(&world.sender, &mail).unwrap();
    expect_undecided(&mut watch).await;
    redeem_at_node_3(&world, &mail, long_attempts()).await;
    assert_eq!(wait_for_verdict(&mut watch).await.verdict, Verdict::Released);
}

#[tokio::test]
async fn a_refused_watch_gets_the_status_although_one_node_is_down() {
    let world = MockCluster::new();
    // The dead node is the first to be polled for the status.
    let _nodes = world.serve([Dead, Full, Full, Full]);
    // A second poll would come only after the test's timeout.
    let long_timeout = 8 * HANG_TIMEOUT;
    let watcher =
        client(&world, Options { deadline: long_timeout, second_opinion: long_timeout, ..long_attempts() });
    let mail = world.sealed_mail(Protocol::Cmp2);
    expect_undecided(&mut watcher.watch(&world.sender, &mail).unwrap()).await;
}

#[tokio::test]
async fn a_refused_watch_polls_again_well_before_its_timeout() {
    let world = MockCluster::new();
    let _nodes = world.serve([Full; 4]);
    let deadline = HANG_TIMEOUT / 3;
    let watcher = client(&world, Options { deadline, ..long_attempts() });
    let mail = world.sealed_mail(Protocol::Cmp2);
    let mut watch = watcher.watch(&world.sender, &mail).unwrap();
    // The first poll goes to two nodes.
    for _ in 0..2 {
        expect_undecided(&mut watch).await;
    }
    // The third event comes from the second poll, which must leave time for another in case it is lost. The wait is
    // counted in twentieths of the timeout, so that a stall of the machine counts only once.
    let (mut third_event, mut intervals) = (Box::pin(expect_undecided(&mut watch)), 0);
    while timeout(deadline / 20, &mut third_event).await.is_err() {
        intervals += 1;
    }
    assert!(intervals < 8, "{intervals} twentieths of {deadline:?}");
}

#[tokio::test]
async fn a_watched_node_that_lies_hides_nothing_for_long() {
    let world = MockCluster::new();
    let _nodes = world.serve([Undecided, Honest, Honest, Honest]);
    // A client that polled others only after an attempt's timeout or the idle timeout would get no verdict in time.
    let second_opinion = Duration::from_millis(400);
    let watcher = client(&world, Options { second_opinion, attempt: NEVER, ..options() });
    let mail = world.sealed_mail(Protocol::Cmp1);
    let mut watch = watcher.watch(&world.sender, &mail).unwrap();
    expect_undecided(&mut watch).await;
    redeem_at_node_3(&world, &mail, options()).await;
    assert_eq!(wait_for_verdict(&mut watch).await.verdict, Verdict::Released);
    assert_eq!(*world.watched.lock().unwrap(), [0], "node 0 sends keepalives, so it stays the watched node");
    let requests = world.requests();
    let polls_of_node_0 = requests.iter().filter(|request| **request == (0, Method::Status)).count();
    assert_eq!(polls_of_node_0, 1, "node 0 gets the watch request, and no poll: {requests:?}");
}

#[tokio::test]
async fn a_watch_combines_shares_if_no_node_has_the_token() {
    for nodes in [
        [Undecided, Cut, Cut, Cut],
        [Undecided, Stuck, Stuck, Stuck],
        [Silent, Stuck, Cut, Stuck],
        [Dead, Cut, Cut, Cut],
        [WrongToken, Cut, Stuck, Cut],
    ] {
        let world = MockCluster::new();
        let _nodes = world.serve(nodes);
        let second_opinion = Duration::from_millis(400);
        let watcher = client(&world, Options { second_opinion, ..options() });
        let mail = world.sealed_mail(Protocol::Cmp2);
        let mut watch = watcher.watch(&world.sender, &mail).unwrap();
        expect_undecided(&mut watch).await;
        let redeemer = client(&world, Options { first: Some(3), ..options() });
        redeemer.redeem(&world.recipient, &mail).await.unwrap();
        let outcome = wait_for_verdict(&mut watch).await;
        assert_eq!(outcome.verdict, Verdict::Released, "{nodes:?}");
        assert_eq!(outcome.evidence, world.evidence(mail.nro(), Verdict::Released), "{nodes:?}");
    }
}

#[tokio::test]
async fn nodes_are_asked_for_shares_after_a_quiet_time_and_ever_more_rarely() {
    let world = MockCluster::new();
    let _nodes = world.serve([Honest; 4]);
    let second_opinion = Duration::from_millis(600);
    let mail = world.sealed_mail(Protocol::Cmp1);
    let quiet = client(&world, long_attempts());
    let mut watch = quiet.watch(&world.sender, &mail).unwrap();
    expect_undecided(&mut watch).await;
    assert!(timeout(second_opinion, watch.next()).await.is_err(), "no further event");
    assert!(world.share_requests_for(&mail).is_empty(), "no share is requested before the polling interval");

    let watcher = client(&world, Options { second_opinion, ..long_attempts() });
    let started = Instant::now();
    let mut watch = watcher.watch(&world.sender, &mail).unwrap();
    let all_asked = async {
        while (0..4).any(|index| !world.share_requests_for(&mail).contains(&index)) {
            let _event = timeout(second_opinion / 10, watch.next()).await;
        }
    };
    timeout(HANG_TIMEOUT, all_asked).await.expect("every node is asked for its share");
    let watch_forever = async { while watch.next().await.is_ok() {} };
    assert!(timeout(5 * second_opinion / 2, watch_forever).await.is_err(), "there is no verdict");
    let (requests, elapsed) = (world.share_requests_for(&mail), started.elapsed());
    // With jitter, at least half of each backoff passes: retries come after 0.5, 1.5, 3.5 and 5.5 polling intervals,
    // and so on. That makes three requests unless the machine stalls. An ordinary call would send five.
    let (mut max_requests, mut next_request_at) = (0_usize, second_opinion);
    while next_request_at <= elapsed {
        next_request_at += second_opinion * [1, 2].get(max_requests).copied().unwrap_or(4) / 2;
        max_requests += 1;
    }
    for index in 0..4 {
        let count = requests.iter().filter(|node| **node == index).count();
        assert!(count <= max_requests, "{max_requests} times in {elapsed:?} at most: {requests:?}");
    }
}

#[tokio::test]
async fn a_flooding_node_is_reported_once_and_replaced() {
    let world = MockCluster::new();
    let _nodes = world.serve([Babbling, Honest, Honest, Honest]);
    let watcher = client(&world, long_attempts());
    let mail = world.sealed_mail(Protocol::Cmp1);
    let mut watch = watcher.watch(&world.sender, &mail).unwrap();
    let started = Instant::now();
    expect_undecided(&mut watch).await;
    assert_eq!(*world.watched.lock().unwrap(), [0]);
    // Node 1 reports "undecided" too. Until then, node 0's flood yields at most one event per second.
    let mut reports = 0;
    while *world.watched.lock().unwrap() != [0, 1] {
        expect_undecided(&mut watch).await;
        reports += 1;
        assert!(reports <= 1 + started.elapsed().as_secs(), "{reports} times in {:?}", started.elapsed());
        assert!(started.elapsed() < HANG_TIMEOUT, "the watch fails over to node 1");
    }
    redeem_at_node_3(&world, &mail, long_attempts()).await;
    assert_eq!(wait_for_verdict(&mut watch).await.verdict, Verdict::Released);
}

#[tokio::test]
async fn a_watched_node_that_falls_silent_is_left() {
    let world = MockCluster::new();
    let _nodes = world.serve([Undecided, Honest, Honest, Honest]);
    let silence = Duration::from_millis(300);
    let watcher = client(&world, Options { silence, ..long_attempts() });
    let mail = world.sealed_mail(Protocol::Cmp1);
    let mut watch = watcher.watch(&world.sender, &mail).unwrap();
    expect_undecided(&mut watch).await;
    // This event is from node 1, because node 0 has been silent for too long.
    expect_undecided(&mut watch).await;
    assert_eq!(*world.watched.lock().unwrap(), [0, 1]);
}

#[tokio::test]
async fn a_watch_trusts_a_rejection_only_from_several_nodes() {
    let world = MockCluster::new();
    let _nodes = world.serve([Rejecting, Dead, Rejecting, Rejecting]);
    let client = client(&world, options());
    let mail = world.sealed_mail(Protocol::Cmp1);
    let mut watch = client.watch(&world.sender, &mail).unwrap();
    let result = timeout(HANG_TIMEOUT, watch.next()).await.expect("the watch reports an error");
    assert!(matches!(result, Err(Error::Rejected(_))), "{result:?}");
    assert!(watch.next().await.unwrap().is_none());
}

#[tokio::test]
async fn a_retryable_rejection_does_not_end_a_watch() {
    let world = MockCluster::new();
    let _nodes = world.serve([Behind, Behind, Honest, Honest]);
    let watcher = client(&world, long_attempts());
    let mail = world.sealed_mail(Protocol::Cmp1);
    let mut watch = watcher.watch(&world.sender, &mail).unwrap();
    let result = timeout(HANG_TIMEOUT, watch.next()).await.expect("the watch reports an error");
    let Err(Error::Rejected(rejection)) = result else { panic!("{result:?}") };
    assert_eq!(rejection.reason, Reason::CreatedLater);
    expect_undecided(&mut watch).await;
    // No hedged request may go to the first two nodes, which would reject it.
    let redeemer = client(&world, Options { first: Some(3), hedge: Some(HANG_TIMEOUT), ..long_attempts() });
    redeemer.redeem(&world.recipient, &mail).await.unwrap();
    assert_eq!(wait_for_verdict(&mut watch).await.verdict, Verdict::Released);
}

#[tokio::test]
async fn a_watch_reports_unreachable_nodes_and_can_be_resumed() {
    let world = MockCluster::new();
    let _nodes = world.serve([Dead, Dead, Dead, Hanging]);
    let deadline = Duration::from_millis(400);
    // At each timeout, the request to node 3 is still in flight.
    let client = client(&world, Options { deadline, ..long_attempts() });
    let mail = world.sealed_mail(Protocol::Cmp1);
    let mut watch = client.watch(&world.sender, &mail).unwrap();
    // On a busy machine, the watch may time out before it reaches node 3.
    let reach_last_node = async {
        while *world.watched.lock().unwrap() != [3] {
            assert!(watch.next().await.is_err());
        }
    };
    timeout(HANG_TIMEOUT, reach_last_node).await.expect("the watch reaches node 3");
    for _ in 0..2 {
        let started = Instant::now();
        let result = timeout(HANG_TIMEOUT, watch.next()).await.expect("the watch reports an error");
        assert!(matches!(result, Err(Error::NoQuorum { .. })), "{result:?}");
        assert!(started.elapsed() >= deadline, "{:?}", started.elapsed());
    }
}

#[tokio::test]
async fn the_watch_timeout_runs_only_during_next() {
    let world = MockCluster::new();
    let _nodes = world.serve([Dead; 4]);
    let deadline = Duration::from_millis(300);
    let client = client(&world, Options { deadline, ..options() });
    let mail = world.sealed_mail(Protocol::Cmp1);
    let mut watch = client.watch(&world.sender, &mail).unwrap();
    // Before the first call, after calls that were dropped, and after an error.
    for _ in 0..2 {
        let (mut waited, mut dropped_calls) = (Duration::ZERO, 0);
        let result = loop {
            sleep(deadline).await;
            let started = Instant::now();
            let event = timeout(deadline / 4, watch.next()).await;
            waited += started.elapsed();
            if let Ok(event) = event {
                break event;
            }
            dropped_calls += 1;
            assert!(dropped_calls < 40, "the time in dropped calls counts towards the timeout");
        };
        assert!(matches!(result, Err(Error::NotReached { .. })), "{result:?}");
        assert!(waited > deadline / 2, "{waited:?}");
    }
}

#[tokio::test]
async fn after_the_deadline_a_watch_ends_with_expired() {
    let world = MockCluster::new();
    let _nodes = world.serve([Honest; 4]);
    let client = client(&world, Options { second_opinion: Duration::from_millis(300), ..options() });
    let made = fairpost::seal::Options { lifetime: Span::from_seconds(1), ..Default::default() };
    let mail = SealedMail::read(world.seal_with(made).1.as_slice()).unwrap();
    let mut watch = client.watch(&world.sender, &mail).unwrap();
    let outcome = wait_for_verdict(&mut watch).await;
    assert_eq!((outcome.verdict, outcome.evidence), (Verdict::Expired, None));
}

#[tokio::test]
async fn a_watch_whose_next_is_dropped_again_and_again_misses_nothing() {
    let world = MockCluster::new();
    let _nodes = world.serve([Silent, Honest, Honest, Honest]);
    let watcher = client(&world, options());
    let mail = world.sealed_mail(Protocol::Cmp2);
    let mut watch = watcher.watch(&world.sender, &mail).unwrap();
    let poll_and_drop = async |watch: &mut Watch<'_>| {
        let started = Instant::now();
        while started.elapsed() < HANG_TIMEOUT {
            if let Ok(event) = timeout(Duration::from_millis(3), watch.next()).await {
                return event.unwrap();
            }
        }
        panic!("repeated short calls of `next` got no event")
    };
    assert!(matches!(poll_and_drop(&mut watch).await, Some(Event::Undecided)));
    redeem_at_node_3(&world, &mail, options()).await;
    assert!(matches!(poll_and_drop(&mut watch).await, Some(Event::Decided(_))));
    let watched = world.watched.lock().unwrap().clone();
    let watch_count = |index: &usize| watched.iter().filter(|other| *other == index).count();
    let is_once = watched.iter().all(|index| watch_count(index) == 1);
    assert!(is_once, "a dropped `next` does not restart the watch: {watched:?}");
}

#[tokio::test]
async fn a_watch_sends_nothing_for_an_invalid_mail() {
    let (world, other) = (MockCluster::new(), MockCluster::new());
    let client = client(&world, options());
    let foreign = other.sealed_mail(Protocol::Cmp1);
    assert!(matches!(client.watch(&world.recipient, &foreign), Err(Error::OtherCluster { .. })));
    let mail = world.sealed_mail(Protocol::Cmp2);
    assert!(matches!(client.watch(&other.sender, &mail), Err(Error::Stranger { .. })));
}
