//! Tests the client's timeouts, hedged requests, retries and connection sharing.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use fairpost::SealedMail;
use fairpost::client::{Client, ContentDisclosure, Error, Event, FailureKind, Options};
use fairpost_fixtures::mock_cluster::Behaviour::{
    Cut, Dead, Far, Firewalled, Forever, Hanging, Honest, Overloaded, Unavailable,
};
use fairpost_fixtures::mock_cluster::{BUSY, FAR, MockCluster, client};
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_proto::request::Method;
use futures::future::join_all;
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::{sleep, timeout};

use crate::{HANG_TIMEOUT, NEVER};

fn options() -> Options {
    Options { attempt: NEVER, deadline: HANG_TIMEOUT, first: Some(0), ..Options::default() }
}

pub(crate) fn asked_nodes(world: &MockCluster) -> Vec<usize> {
    world.requests().iter().map(|(index, _)| *index).collect()
}

/// For requests that wait for new connections, and so may arrive in any order.
fn sorted_asked_nodes(world: &MockCluster) -> Vec<usize> {
    let mut nodes = asked_nodes(world);
    nodes.sort_unstable();
    nodes
}

#[tokio::test]
async fn a_node_that_hangs_costs_the_hedge_delay() {
    for hedge in [Some(Duration::from_millis(100)), None] {
        let world = MockCluster::new();
        // Only node 1 responds, so the call can't finish earlier by combining shares.
        let _nodes = world.serve([Hanging, Honest, Hanging, Hanging]);
        let client = client(&world, Options { hedge, ..options() });
        let mail = world.sealed_mail(Protocol::Cmp1);
        let started = Instant::now();
        assert_eq!(client.redeem(&world.recipient, &mail).await.unwrap().verdict, Verdict::Released);
        assert!(started.elapsed() >= hedge.unwrap_or_default(), "{:?}", started.elapsed());
        assert_eq!(sorted_asked_nodes(&world), [0, 1], "{hedge:?}");
        // The node that responded is asked first from then on.
        client.redeem(&world.recipient, &mail).await.unwrap();
        assert_eq!(asked_nodes(&world).get(2), Some(&1));
    }
}

#[tokio::test]
async fn a_connection_may_take_longer_to_make_than_an_attempt() {
    // Connecting may take two attempts' time, which leaves almost half of it as a margin for a busy machine.
    let attempt = FAR * 19 / 20;
    let world = MockCluster::new();
    let _nodes = world.serve([Far; 4]);
    let client = client(&world, Options { attempt, deadline: HANG_TIMEOUT, ..Options::default() });
    let mail = world.sealed_mail(Protocol::Cmp1);
    assert!(client.status(&world.sender, &mail).await.unwrap().is_none());
    // A watch has connections of its own, and asks one node at a time: it must not try all four first.
    let mut watch = client.watch(&world.sender, &mail).unwrap();
    let event = timeout(4 * attempt, watch.next()).await.expect("the watch's first event").unwrap();
    assert!(matches!(event, Some(Event::Undecided)), "{event:?}");
}

#[tokio::test]
async fn forgotten_connections_cost_less_than_an_attempt() {
    let world = MockCluster::new();
    let _nodes = world.serve([Firewalled; 4]);
    // The call has one attempt, which ends before the keepalive closes a connection.
    let attempt = Duration::from_secs(14);
    let client = client(&world, Options { attempt, deadline: attempt, ..options() });
    let mail = world.sealed_mail(Protocol::Cmp1);
    assert!(client.status(&world.sender, &mail).await.unwrap().is_none());
    while world.connections.lock().unwrap().contains(&0) {
        client.latest_trust().await;
    }
    world.forget_connections();
    assert_eq!(client.redeem(&world.recipient, &mail).await.unwrap().verdict, Verdict::Released);
}

#[tokio::test]
async fn at_most_f_plus_one_requests_are_in_flight() {
    let world = MockCluster::new();
    let _nodes = world.serve([Hanging, Hanging, Honest, Honest]);
    let hedge = Duration::from_millis(20);
    let client = client(&world, Options { hedge: Some(hedge), ..options() });
    let mail = world.sealed_mail(Protocol::Cmp1);
    let redeeming = client.redeem(&world.recipient, &mail);
    let both_asked = async {
        while asked_nodes(&world).len() < 2 {
            sleep(hedge).await;
        }
        // Without the limit, node 2 would have been asked by now, and would respond.
        sleep(10 * hedge).await;
    };
    tokio::select! {
        result = redeeming => panic!("the call must stay at its limit of two requests: {result:?}"),
        () = both_asked => {}
    }
    assert_eq!(sorted_asked_nodes(&world), [0, 1]);
}

#[tokio::test]
async fn a_receipt_whose_deadline_is_near_goes_to_all_at_once() {
    let world = MockCluster::new();
    let _nodes = world.serve([Hanging, Hanging, Hanging, Honest]);
    let hedge = Some(NEVER);
    let client = client(&world, Options { hedge, ..options() });
    let parameters = world.trust.view().parameters();
    let broadcast_window = Span::from_millis(2 * parameters.skew.millis() + parameters.grace.millis());
    let seal_options = fairpost::seal::Options { lifetime: broadcast_window, ..Default::default() };
    let mail = SealedMail::read(world.seal_with(seal_options).1.as_slice()).unwrap();
    assert_eq!(client.redeem(&world.recipient, &mail).await.unwrap().verdict, Verdict::Released);
}

#[tokio::test]
async fn a_pending_receipt_is_broadcast_when_its_deadline_nears() {
    let world = MockCluster::new();
    let _nodes = world.serve([Hanging, Hanging, Hanging, Honest]);
    let client = client(&world, Options { hedge: Some(NEVER), ..options() });
    let parameters = world.trust.view().parameters();
    let broadcast_window = Span::from_millis(2 * parameters.skew.millis() + parameters.grace.millis());
    let before_window = Span::from_millis(1500);
    let lifetime = Span::from_millis(broadcast_window.millis() + before_window.millis());
    let seal_options = fairpost::seal::Options { lifetime, ..Default::default() };
    let mail = SealedMail::read(world.seal_with(seal_options).1.as_slice()).unwrap();
    let broadcast_at = mail.terms().expires.millis() - broadcast_window.millis();
    assert_eq!(client.redeem(&world.recipient, &mail).await.unwrap().verdict, Verdict::Released);
    assert!(fairpost::now().millis() >= broadcast_at, "no broadcast before the deadline nears");
}

#[tokio::test]
async fn an_overloaded_node_gets_no_hedged_request() {
    let world = MockCluster::new();
    let _nodes = world.serve([Hanging, Overloaded, Hanging, Hanging]);
    let hedge = Duration::from_millis(20);
    let client = client(&world, Options { hedge: Some(hedge), ..options() });
    for expected in [&[0, 1, 2][..], &[0, 2]] {
        let mail = world.sealed_mail(Protocol::Cmp1);
        let redeem_nodes = || {
            let requests =
                world.requests_for(&mail).into_iter().filter(|(_, method)| *method == Method::Redeem);
            requests.map(|(index, _)| index).collect::<BTreeSet<_>>()
        };
        let hedged = async {
            while !redeem_nodes().is_superset(&[0, 2].into()) {
                sleep(hedge).await;
            }
        };
        tokio::select! {
            result = client.redeem(&world.recipient, &mail) => panic!("{result:?}"),
            () = hedged => assert!(redeem_nodes().iter().eq(expected), "{:?}", redeem_nodes()),
        }
    }
}

#[tokio::test]
async fn an_overloaded_cluster_gets_few_retries() {
    let world = MockCluster::new();
    let _nodes = world.serve([Overloaded; 4]);
    // Shorter than the retry delay that the nodes request.
    let client = client(&world, Options { deadline: Duration::from_secs(3), ..options() });
    let mails: Vec<SealedMail> = (0..40).map(|_| world.sealed_mail(Protocol::Cmp1)).collect();
    for result in join_all(mails.iter().map(|mail| client.redeem(&world.recipient, mail))).await {
        assert!(result.unwrap_err().is_retryable());
    }
    let redeems = world.requests().iter().filter(|(_, method)| *method == Method::Redeem).count();
    assert!(redeems < 3 * mails.len(), "{redeems} requests, where each call would try all four nodes");
}

#[tokio::test]
async fn others_are_asked_while_nodes_are_overloaded() {
    let world = MockCluster::new();
    let _nodes = world.serve([Overloaded, Overloaded, Overloaded, Honest]);
    let mail = world.sealed_mail(Protocol::Cmp1);
    // Without hedging. A client that waited for each node's retry delay before asking the next would run into this
    // timeout.
    let one_by_one = Options { hedge: Some(NEVER), deadline: 2 * BUSY, ..options() };
    client(&world, one_by_one).redeem(&world.recipient, &mail).await.unwrap();
    assert_eq!(asked_nodes(&world), [0, 1, 2, 3]);
}

#[tokio::test]
async fn nodes_are_retried_after_the_delay_that_they_request() {
    let world = MockCluster::new();
    let _nodes = world.serve([Overloaded, Unavailable, Dead, Dead]);
    let mail = world.sealed_mail(Protocol::Cmp1);
    let deadline = Duration::from_secs(4);
    let requests_to = |node| asked_nodes(&world).iter().filter(|index| **index == node).count();
    let started = Instant::now();
    let brief_caller = client(&world, Options { deadline, ..options() });
    let error = brief_caller.redeem(&world.recipient, &mail).await.unwrap_err();
    assert!(started.elapsed() >= deadline, "{:?}", started.elapsed());
    assert_eq!(requests_to(0), 1, "node 0's retry delay is longer than the call");
    assert!(error.is_retryable());
    let Error::NoQuorum { failures } = error else { panic!("{error:?}") };
    let faults: Vec<_> = failures.iter().map(|failure| failure.fault).collect();
    assert_eq!(
        faults,
        [
            FailureKind::Overloaded,
            FailureKind::Unavailable,
            FailureKind::Unreachable,
            FailureKind::Unreachable
        ]
    );

    // Node 1 requested a short delay, so a longer call retries it.
    let (long_caller, before) = (client(&world, options()), requests_to(1));
    let asked_again = async {
        while requests_to(1) < before + 2 {
            sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::select! {
        result = long_caller.redeem(&world.recipient, &mail) => panic!("node 1 was not retried: {result:?}"),
        () = asked_again => {}
    }
}

#[tokio::test]
async fn a_huge_requested_retry_delay_blocks_no_call() {
    // If the others can't combine a token, node 0 is asked for its share too.
    for others in [Honest, Cut] {
        let world = MockCluster::new();
        let _nodes = world.serve([Forever, others, others, others]);
        let mail = world.sealed_mail(Protocol::Cmp2);
        // Each call uses a new client, which asks node 0 first.
        client(&world, options()).redeem(&world.recipient, &mail).await.unwrap();
        let status = client(&world, options()).status(&world.sender, &mail).await.unwrap();
        assert_eq!(status.map(|outcome| outcome.verdict), Some(Verdict::Released), "{others:?}");
        let proof = client(&world, options()).proof(&world.sender, &mail, ContentDisclosure::Content).await;
        assert_eq!(proof.unwrap().1.verdict, Verdict::Released, "{others:?}");
    }
}

#[tokio::test]
async fn a_client_can_be_told_to_wait_for_ever() {
    let world = MockCluster::new();
    let _nodes = world.serve([Honest; 4]);
    let forever = Duration::MAX;
    let options = Options {
        attempt: forever,
        deadline: forever,
        hedge: Some(forever),
        first: Some(0),
        silence: forever,
        second_opinion: forever,
    };
    let client = client(&world, options);
    let mail = world.sealed_mail(Protocol::Cmp1);
    let mut watch = client.watch(&world.sender, &mail).unwrap();
    assert!(matches!(watch.next().await.unwrap(), Some(Event::Undecided)));
    assert_eq!(client.redeem(&world.recipient, &mail).await.unwrap().verdict, Verdict::Released);
    assert!(matches!(watch.next().await.unwrap(), Some(Event::Decided(_))));
}

#[tokio::test]
async fn calls_and_clones_share_one_connection_to_each_node() {
    let world = MockCluster::new();
    let _nodes = world.serve([Honest; 4]);
    let client = client(&world, options());
    let mail = world.sealed_mail(Protocol::Cmp1);
    // "Undecided" needs three nodes, here the first three.
    for _ in 0..20 {
        assert!(client.status(&world.sender, &mail).await.unwrap().is_none());
    }
    let clones: Vec<Client> = (0..20).map(|_| client.clone()).collect();
    let calls = clones.iter().map(|clone| clone.status(&world.sender, &mail));
    assert!(join_all(calls).await.into_iter().all(|status| status.unwrap().is_none()));
    assert!(world.requests().len() >= 80, "{:?}", world.requests().len());
    let connections = *world.connections.lock().unwrap();
    assert_eq!(connections[..3], [1, 1, 1]);
    assert!(connections.iter().all(|count| *count <= 1), "{connections:?}");
}

#[tokio::test]
async fn many_watches_do_not_starve_calls() {
    const MAX_STREAMS: u32 = 4;
    let world = MockCluster::new();
    let _nodes = world.serve_bounded([Honest; 4], Some(MAX_STREAMS));
    let client = client(&world, Options { first: Some(0), ..Options::default() });
    let mail = world.sealed_mail(Protocol::Cmp1);
    let mut watches: Vec<_> = (0..32).map(|_| client.watch(&world.sender, &mail).unwrap()).collect();
    let mut watching: FuturesUnordered<_> = watches.iter_mut().map(|watch| watch.next()).collect();
    // These watches fill all four nodes' streams, and keep them. The others wait.
    for _ in 0..4 * MAX_STREAMS {
        let event = watching.next().await.unwrap().unwrap();
        assert!(matches!(event, Some(Event::Undecided)), "{event:?}");
    }
    assert!(client.status(&world.sender, &mail).await.unwrap().is_none());
}
