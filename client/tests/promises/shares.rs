//! Tests that the client combines signature shares itself when the nodes that it contacts are unresponsive, slow or
//! Byzantine.

use std::io::Read as _;
use std::time::{Duration, Instant};

use fairpost::SealedMail;
use fairpost::client::{Client, ContentDisclosure, Error, Event, Failure, FailureKind, OpenOutcome, Options};
use fairpost_fixtures::mock_cluster::Behaviour::{
    Cut, Dead, FewVotes, ForgedEvidence, Hanging, Honest, Late, Rejecting, Silent, Stuck, SwappedVerdict,
    Undecided, WrongShare, WrongToken,
};
use fairpost_fixtures::mock_cluster::{LATE, MAIL, MockCluster, client};
use fairpost_proto::ids::{Protocol, Verdict};
use fairpost_proto::request::Method;
use futures::future::{join, join_all};
use tokio::time::sleep;

use crate::{HANG_TIMEOUT, NEVER};

const HEDGE: Duration = Duration::from_millis(100);

fn options() -> Options {
    Options {
        attempt: NEVER,
        deadline: HANG_TIMEOUT,
        first: Some(0),
        hedge: Some(HEDGE),
        ..Options::default()
    }
}

/// The call times out, but late enough that a busy machine is not mistaken for a silent node.
fn short_deadline() -> Options {
    Options { deadline: Duration::from_secs(4), ..options() }
}

fn asked_nodes(world: &MockCluster, mail: &SealedMail, method: Method) -> Vec<usize> {
    world.requests_for(mail).iter().filter(|(_, other)| *other == method).map(|(node, _)| *node).collect()
}

#[tokio::test]
async fn a_mail_opens_and_its_delivery_is_proved_although_no_node_collects_shares() {
    for nodes in [
        [Cut, Cut, Cut, Cut],
        [Stuck, Stuck, Stuck, Stuck],
        [Hanging, Stuck, Stuck, Stuck],
        [Dead, Cut, Stuck, Cut],
        [Silent, Stuck, Cut, Stuck],
        [WrongToken, Stuck, Stuck, Stuck],
        [WrongShare, Stuck, Stuck, Stuck],
        [SwappedVerdict, Stuck, Stuck, Stuck],
        [ForgedEvidence, Stuck, Stuck, Stuck],
        [Undecided, Stuck, Stuck, Stuck],
        [Rejecting, Stuck, Stuck, Stuck],
    ] {
        let world = MockCluster::new();
        let _nodes = world.serve(nodes);
        let client = client(&world, options());
        let mut mail = world.sealed_mail(Protocol::Cmp2);
        let opening = client.open(&world.recipient, &mut mail).await.unwrap();
        let OpenOutcome::Opened { mail: mut content, outcome, .. } = opening else {
            panic!("{nodes:?}: {opening:?}")
        };
        let mut bytes = Vec::new();
        content.read_to_end(&mut bytes).unwrap();
        assert_eq!(bytes, MAIL, "{nodes:?}");
        let expected = (Verdict::Released, world.token(Verdict::Released, mail.exchange()).to_bytes());
        assert_eq!((outcome.verdict, outcome.token.to_bytes()), expected, "{nodes:?}");
        assert!(outcome.evidence.is_some(), "{nodes:?}");

        let (_, report) = client.proof(&world.sender, &mail, ContentDisclosure::Content).await.unwrap();
        assert_eq!((report.verdict, report.exchange), (Verdict::Released, mail.exchange()), "{nodes:?}");
        let status = client.status(&world.sender, &mail).await.unwrap();
        assert_eq!(status.map(|outcome| outcome.verdict), Some(Verdict::Released), "{nodes:?}");
    }
}

#[tokio::test]
async fn shares_are_collected_for_any_existing_verdict() {
    let world = MockCluster::new();
    let _nodes = world.serve([Cut; 4]);
    let client = client(&world, options());
    let mail = world.sealed_mail(Protocol::Cmp1);
    assert_eq!(client.withdraw(&world.sender, &mail).await.unwrap().verdict, Verdict::Withdrawn);
    let late = client.redeem(&world.recipient, &mail).await.unwrap();
    assert_eq!(late.evidence, world.evidence(mail.nro(), Verdict::Withdrawn));
    let (_, report) = client.proof(&world.recipient, &mail, ContentDisclosure::Content).await.unwrap();
    assert_eq!(report.verdict, Verdict::Withdrawn);
}

#[tokio::test]
async fn a_call_that_goes_well_asks_for_no_share() {
    let world = MockCluster::new();
    let _nodes = world.serve([Honest; 4]);
    let client = client(&world, Options { hedge: Some(NEVER / 4), ..options() });
    let mail = world.sealed_mail(Protocol::Cmp2);
    assert!(client.status(&world.sender, &mail).await.unwrap().is_none());
    client.redeem(&world.recipient, &mail).await.unwrap();
    client.proof(&world.sender, &mail, ContentDisclosure::Content).await.unwrap();
    assert!(world.share_requests_for(&mail).is_empty());
    assert_eq!(
        (asked_nodes(&world, &mail, Method::Redeem).len(), asked_nodes(&world, &mail, Method::Proof).len()),
        (1, 1)
    );
}

#[tokio::test]
async fn an_unavailable_node_starts_share_collection_at_once() {
    let world = MockCluster::new();
    let _nodes = world.serve([Cut; 4]);
    let mail = world.sealed_mail(Protocol::Cmp1);
    client(&world, Options { hedge: Some(NEVER), ..options() })
        .redeem(&world.recipient, &mail)
        .await
        .unwrap();
}

#[tokio::test]
async fn an_invalid_share_is_discarded_and_its_sender_asked_last() {
    let world = MockCluster::new();
    // Node 3's late share is needed once node 0's turns out to be invalid.
    let _nodes = world.serve([WrongShare, Cut, Cut, Late]);
    // Without hedging, shares are requested only after a node has reported its failure. Earlier, a node might know no
    // verdict yet, and would be asked twice.
    let client = client(&world, Options { hedge: Some(NEVER), ..options() });
    let started = Instant::now();
    let mail = world.sealed_mail(Protocol::Cmp1);
    assert_eq!(client.redeem(&world.recipient, &mail).await.unwrap().verdict, Verdict::Released);
    assert!(started.elapsed() >= LATE, "{:?}", started.elapsed());
    assert_eq!(asked_nodes(&world, &mail, Method::Redeem)[0], 0);

    let (mail, started) = (world.sealed_mail(Protocol::Cmp1), Instant::now());
    assert_eq!(client.redeem(&world.recipient, &mail).await.unwrap().verdict, Verdict::Released);
    assert_ne!(asked_nodes(&world, &mail, Method::Redeem)[0], 0);
    let (mut indices, elapsed) = (world.share_requests_for(&mail), started.elapsed());
    // Node 0 is asked too if the others take longer than a second.
    indices.retain(|index| *index != 0 || elapsed < Duration::from_secs(1));
    indices.sort_unstable();
    assert_eq!(indices, [1, 2, 3], "the others' shares are enough");
}

#[tokio::test]
async fn too_few_shares_are_an_error_that_says_how_many_and_why_the_others_are_missing() {
    let behaviours = [WrongShare, WrongToken, SwappedVerdict, ForgedEvidence, FewVotes];
    let clusters = behaviours.map(|byzantine| {
        let world = MockCluster::new();
        let nodes = world.serve([Cut, byzantine, Cut, Dead]);
        let mail = world.sealed_mail(Protocol::Cmp1);
        (byzantine, world, nodes, mail)
    });
    // The calls run concurrently, because each lasts until its timeout.
    let errors = join_all(clusters.iter().map(|(byzantine, world, _, mail)| async move {
        let client = client(world, short_deadline());
        let first = client.redeem(&world.recipient, mail).await.err();
        let second = client.proof(&world.sender, mail, ContentDisclosure::Content).await.err();
        [(byzantine, first), (byzantine, second)]
    }));
    let mut unexpected: Vec<_> = errors.await.into_iter().flatten().collect();
    unexpected.retain(|(_, error)| {
        let expected = [("n2", FailureKind::Lied), ("n4", FailureKind::Unreachable)];
        let is_expected = match error {
            Some(Error::TooFewShares { needed: 3, found: 2, failures }) => {
                let faults = failures.iter().map(|Failure { node, fault, .. }| (node.as_str(), *fault));
                faults.eq(expected)
            }
            _ => false,
        };
        !is_expected || !error.as_ref().is_some_and(Error::is_retryable)
    });
    assert!(unexpected.is_empty(), "{unexpected:#?}");
}

#[tokio::test]
async fn a_node_that_is_silent_during_collection_is_asked_later_next_time() {
    let world = MockCluster::new();
    let _nodes = world.serve([Stuck; 4]);
    let client = client(&world, options());
    let mails = [(); 2].map(|()| world.sealed_mail(Protocol::Cmp1));
    for mail in &mails {
        client.redeem(&world.recipient, mail).await.unwrap();
    }
    // Node 0 counts as silent on any machine, because shares are requested only after twice the hedge delay. The second
    // call asks two other nodes at once, and neither fails, so node 0 gets no turn.
    let indices = asked_nodes(&world, &mails[1], Method::Redeem);
    assert!(!indices.is_empty() && !indices.contains(&0), "{indices:?}");
}

/// Returns the result of `call`. Panics if it sends 20 requests, and none of them to node 3.
async fn expect_last_node_asked<T>(
    world: &MockCluster,
    mail: &SealedMail,
    method: Method,
    call: impl Future<Output = T>,
) -> T {
    let last_node_starved = async {
        loop {
            let indices = asked_nodes(world, mail, method);
            if indices.len() >= 20 && !indices.contains(&3) {
                break indices;
            }
            sleep(HEDGE).await;
        }
    };
    tokio::select! {
        result = call => result,
        indices = last_node_starved => panic!("node 3 is never asked: {indices:?}"),
    }
}

#[tokio::test]
async fn one_honest_node_with_the_evidence_is_enough_for_the_sender_whatever_others_deny() {
    for nodes in [[Undecided, Dead, Dead, Honest], [Undecided, Undecided, Dead, Honest]] {
        let world = MockCluster::new();
        let _nodes = world.serve(nodes);
        let mail = world.sealed_mail(Protocol::Cmp2);
        client(&world, Options { first: Some(3), ..options() })
            .redeem(&world.recipient, &mail)
            .await
            .unwrap();
        let sender = client(&world, options());
        let status = sender.status(&world.sender, &mail);
        let status = expect_last_node_asked(&world, &mail, Method::Status, status).await.unwrap();
        assert_eq!(status.map(|outcome| outcome.verdict), Some(Verdict::Released), "{nodes:?}");
        // A new client, which does not know that node 3 has the evidence.
        let sender = client(&world, options());
        let proof = sender.proof(&world.sender, &mail, ContentDisclosure::Content);
        let (_, report) = expect_last_node_asked(&world, &mail, Method::Proof, proof).await.unwrap();
        assert_eq!(report.verdict, Verdict::Released, "{nodes:?}");
    }
}

#[tokio::test]
async fn undecided_from_too_few_nodes_is_not_trusted() {
    let world = MockCluster::new();
    let _nodes = world.serve([Undecided, Honest, Dead, Silent]);
    let mail = world.sealed_mail(Protocol::Cmp1);
    let sender = client(&world, short_deadline());
    let proof = sender.proof(&world.sender, &mail, ContentDisclosure::Content);
    let (status, proof) = join(sender.status(&world.sender, &mail), proof).await;
    let Err(Error::NotEnough { needed: 3, found: 2, failures }) = status else { panic!("{status:?}") };
    assert_eq!(failures.len(), 4, "{failures:?}");
    assert!(matches!(proof, Err(Error::NotEnough { needed: 3, found: 2, .. })), "{proof:?}");

    let world = MockCluster::new();
    let _nodes = world.serve([Undecided, Honest, Dead, Honest]);
    let mail = world.sealed_mail(Protocol::Cmp1);
    let sender = client(&world, short_deadline());
    assert!(sender.status(&world.sender, &mail).await.unwrap().is_none());
    let proof = sender.proof(&world.sender, &mail, ContentDisclosure::Content).await;
    assert!(matches!(proof, Err(Error::Undecided)), "{proof:?}");
}

#[tokio::test]
async fn a_locally_combined_token_is_submitted_to_the_nodes() {
    let world = MockCluster::new();
    let _nodes = world.serve([Cut, Dead, Cut, Cut]);
    let (client, mail) = (client(&world, options()), world.sealed_mail(Protocol::Cmp2));
    let outcome = client.redeem(&world.recipient, &mail).await.unwrap();
    assert_eq!(outcome.verdict, Verdict::Released);
    assert_eq!(world.token_receivers(&mail, Verdict::Released), [0, 2, 3]);

    // A watch combines and submits the token too.
    let fast_polling = Options { second_opinion: HEDGE, ..options() };
    let client = Client::new(world.trust.clone(), fast_polling).unwrap();
    let mut watch = client.watch(&world.sender, &mail).unwrap();
    while !matches!(watch.next().await.unwrap().unwrap(), Event::Decided(_)) {}
    assert!(watch.next().await.unwrap().is_none());
    assert_eq!(world.token_receivers(&mail, Verdict::Released), [0, 0, 2, 2, 3, 3]);
}
