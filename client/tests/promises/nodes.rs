//! Tests the client against nodes that are down, unresponsive, without a quorum, or Byzantine.

use std::sync::Arc;
use std::time::Duration;

use fairpost::SealedMail;
use fairpost::client::{Client, ContentDisclosure, Error, FailureKind, OpenOutcome, Options, Reason};
use fairpost_fixtures::mock_cluster::Behaviour::{
    Dead, ForgedEvidence, Hanging, Honest, Impostor, InventedNro, LiesOnce, Rejecting, Silent,
    SwappedVerdict, Unavailable, Undecided, Withholding, WrongToken,
};
use fairpost_fixtures::mock_cluster::{Behaviour, MAIL, MockCluster, client};
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_proto::proof::Claim;
use fairpost_proto::request::Method;
use fairpost_proto::verify::{self, ContentCheck};
use futures::future::join_all;
use std::io::Read as _;
use tokio::task::JoinSet;

use crate::patience::asked_nodes;
use crate::{HANG_TIMEOUT, NEVER};

/// Starts at node 0, with short attempts. The hedge delay is so long that only one request is in flight.
fn options() -> Options {
    Options {
        attempt: Duration::from_millis(600),
        deadline: HANG_TIMEOUT,
        first: Some(0),
        hedge: Some(Duration::from_secs(60)),
        ..Options::default()
    }
}

/// No attempt times out, so a busy machine does not change which nodes are asked.
fn long_attempts() -> Options {
    Options { attempt: NEVER, hedge: Some(NEVER), ..options() }
}

/// The call times out, but late enough that a busy machine is not mistaken for a silent node.
fn short_deadline() -> Options {
    Options { deadline: Duration::from_secs(4), hedge: Some(Duration::from_secs(1)), ..long_attempts() }
}

/// A cluster in which only node 0 is alive, and a mail that is sealed before any call's timeout starts.
fn start_one_node(first: Behaviour) -> (Behaviour, Arc<MockCluster>, JoinSet<()>, SealedMail) {
    let world = MockCluster::new();
    let nodes = world.serve([first, Dead, Dead, Dead]);
    let mail = world.sealed_mail(Protocol::Cmp1);
    (first, world, nodes, mail)
}

#[tokio::test]
async fn a_mail_opens_and_is_proved_although_the_first_nodes_fail() {
    for first in [
        Dead,
        Silent,
        Hanging,
        Unavailable,
        WrongToken,
        SwappedVerdict,
        ForgedEvidence,
        Undecided,
        Rejecting,
        Impostor,
    ] {
        let world = MockCluster::new();
        let _nodes = world.serve([first, Honest, Honest, Honest]);
        let client = client(&world, options());
        let mut mail = world.sealed_mail(Protocol::Cmp2);
        let opening = client.open(&world.recipient, &mut mail).await.unwrap();
        let OpenOutcome::Opened { mail: mut content, length, .. } = opening else {
            panic!("{first:?}: {opening:?}")
        };
        let mut bytes = Vec::new();
        content.read_to_end(&mut bytes).unwrap();
        assert_eq!((bytes.as_slice(), length), (MAIL, MAIL.len() as u64), "{first:?}");

        let (proof, report) = client.proof(&world.sender, &mail, ContentDisclosure::Content).await.unwrap();
        assert_eq!(report.verdict, Verdict::Released, "{first:?}");
        let part = mail.part().unwrap();
        let content_report = verify::verify_with_mail(&proof, &world.trust, part, std::io::sink()).unwrap();
        assert_eq!(content_report.opening, ContentCheck::Shown { bytes: length }, "{first:?}");
    }
}

#[tokio::test]
async fn a_response_with_a_wrong_token_is_rejected() {
    // The calls run concurrently, because each lasts until its timeout. An invalid response still counts while its node
    // is retried.
    let options = Options { deadline: short_deadline().deadline, ..long_attempts() };
    let clusters = [WrongToken, SwappedVerdict, ForgedEvidence, LiesOnce].map(start_one_node);
    join_all(clusters.iter().map(|(byzantine, world, _, mail)| async move {
        let result = client(world, options).redeem(&world.recipient, mail).await;
        let Err(Error::NotBelieved { failures }) = result else { panic!("{byzantine:?}: {result:?}") };
        let faults: Vec<_> = failures.iter().map(|failure| failure.fault).collect();
        let expected =
            [FailureKind::Lied, FailureKind::Unreachable, FailureKind::Unreachable, FailureKind::Unreachable];
        assert_eq!(faults, expected, "{byzantine:?}");
    }))
    .await;
}

#[tokio::test]
async fn a_proof_that_contradicts_the_reported_verdict_is_rejected() {
    let world = MockCluster::new();
    let _nodes = world.serve([SwappedVerdict, Honest, Honest, Honest]);
    let mail = world.sealed_mail(Protocol::Cmp1);
    client(&world, Options { first: Some(1), ..options() }).redeem(&world.recipient, &mail).await.unwrap();
    // A new client, which asks the Byzantine node first.
    let (_, report) = client(&world, long_attempts())
        .proof(&world.sender, &mail, ContentDisclosure::Content)
        .await
        .unwrap();
    assert_eq!(report.verdict, Verdict::Released);
    let proof_nodes: Vec<usize> = world
        .requests()
        .iter()
        .filter(|(_, method)| *method == Method::Proof)
        .map(|(index, _)| *index)
        .collect();
    assert_eq!(proof_nodes, [0, 1]);
}

#[tokio::test]
async fn no_node_withholds_the_receipt_from_the_sender_or_gives_another() {
    for byzantine in [Withholding, InventedNro] {
        let world = MockCluster::new();
        let _nodes = world.serve([byzantine, Honest, Honest, Honest]);
        let mail = world.sealed_mail(Protocol::Cmp2);
        let other = client(&world, Options { first: Some(1), ..long_attempts() });
        other.redeem(&world.recipient, &mail).await.unwrap();
        // A new client, which asks the Byzantine node first.
        let outcome = client(&world, long_attempts()).status(&world.sender, &mail).await.unwrap().unwrap();
        assert_eq!(outcome.evidence, world.evidence(mail.nro(), Verdict::Released), "{byzantine:?}");
    }
}

#[tokio::test]
async fn a_premature_claim_of_erased_evidence_is_rejected() {
    let world = MockCluster::new();
    let _nodes = world.serve([Withholding, Withholding, Honest, Honest]);
    let mail = world.sealed_mail(Protocol::Cmp2);
    client(&world, Options { first: Some(2), ..long_attempts() })
        .redeem(&world.recipient, &mail)
        .await
        .unwrap();
    let (_, report) = client(&world, long_attempts())
        .proof(&world.sender, &mail, ContentDisclosure::Content)
        .await
        .unwrap();
    assert_eq!(report.verdict, Verdict::Released);
}

#[tokio::test]
async fn a_recipient_gets_the_verdict_without_evidence_that_is_for_another_mail_with_the_same_terms() {
    let world = MockCluster::new();
    // Honest nodes respond like this too, if the sender has signed two NROs.
    let _nodes = world.serve([InventedNro, Honest, Honest, Honest]);
    let mail = world.sealed_mail(Protocol::Cmp2);
    let other = client(&world, Options { first: Some(1), ..long_attempts() });
    other.redeem(&world.recipient, &mail).await.unwrap();
    let outcome = client(&world, long_attempts()).status(&world.recipient, &mail).await.unwrap().unwrap();
    assert_eq!((outcome.verdict, outcome.evidence), (Verdict::Released, None));
}

#[tokio::test]
async fn a_byzantine_node_is_asked_last_and_the_last_responder_first() {
    let world = MockCluster::new();
    let _nodes = world.serve([WrongToken, Honest, Honest, Honest]);
    let client = client(&world, long_attempts());
    let mail = world.sealed_mail(Protocol::Cmp1);
    for _ in 0..3 {
        client.redeem(&world.recipient, &mail).await.unwrap();
    }
    assert_eq!(asked_nodes(&world), [0, 1, 1, 1]);
}

#[tokio::test]
async fn undecided_or_a_rejection_from_one_node_is_not_trusted() {
    for byzantine in [Undecided, Rejecting] {
        let world = MockCluster::new();
        let _nodes = world.serve([byzantine, Honest, Honest, Honest]);
        let mail = world.sealed_mail(Protocol::Cmp1);
        client(&world, options()).redeem(&world.recipient, &mail).await.unwrap();
        let status = client(&world, options()).status(&world.sender, &mail).await.unwrap();
        assert_eq!(status.map(|outcome| outcome.verdict), Some(Verdict::Released), "{byzantine:?}");
    }
}

#[tokio::test]
async fn an_unverifiable_response_is_trusted_if_enough_nodes_agree() {
    let world = MockCluster::new();
    let _nodes = world.serve([Rejecting, Undecided, Rejecting, Rejecting]);
    let mail = world.sealed_mail(Protocol::Cmp1);
    let rejected = client(&world, options()).redeem(&world.recipient, &mail).await;
    let Err(Error::Rejected(rejection)) = rejected else { panic!("{rejected:?}") };
    assert_eq!(rejection.reason, Reason::TooLate);
    let (message, deadline) = (rejection.message, mail.terms().expires.to_string());
    assert!(message.contains(&deadline), "{message:?}");
    assert!(message.contains("Released"), "a timely receipt still counts: {message:?}");
    assert!(!message.contains('\x1b') && !message.contains("https"), "no text from a node: {message:?}");

    let world = MockCluster::new();
    let _nodes = world.serve([Undecided, Dead, Honest, Honest]);
    let mail = world.sealed_mail(Protocol::Cmp1);
    let client = client(&world, options());
    assert!(client.status(&world.sender, &mail).await.unwrap().is_none());
    let proof = client.proof(&world.sender, &mail, ContentDisclosure::Content).await;
    assert!(matches!(proof, Err(Error::Undecided)), "{proof:?}");
}

#[tokio::test]
async fn too_late_from_a_byzantine_and_a_lagging_node_is_not_trusted() {
    let world = MockCluster::new();
    let _nodes = world.serve([Rejecting, Rejecting, Honest, Honest]);
    let mail = world.sealed_mail(Protocol::Cmp1);
    // The recipient has accepted the mail before, but the response was lost.
    let other = client(&world, Options { first: Some(2), ..long_attempts() });
    other.redeem(&world.recipient, &mail).await.unwrap();
    let outcome = client(&world, long_attempts()).redeem(&world.recipient, &mail).await.unwrap();
    assert_eq!(outcome.verdict, Verdict::Released);
    assert_eq!(asked_nodes(&world), [2, 0, 1, 2]);
}

#[tokio::test]
async fn unreachable_nodes_and_no_quorum_are_different_errors() {
    // The calls run concurrently, because each lasts until its timeout.
    let clusters = [Dead, Silent, Unavailable, Hanging, Impostor].map(start_one_node);
    let errors = join_all(clusters.iter().map(|(_, world, _, mail)| async move {
        let client = client(world, short_deadline());
        let result = tokio::time::timeout(HANG_TIMEOUT, client.redeem(&world.recipient, mail)).await;
        result.expect("the call ends at its own timeout").unwrap_err()
    }));
    let errors: [Error; 5] = errors.await.try_into().unwrap();
    let [dead, silent, unavailable, hanging, impostor] = errors;
    assert!(matches!(dead, Error::NotReached { failures } if failures.len() == 4));
    assert!(matches!(silent, Error::NotReached { .. }), "{silent:?}");
    assert!(matches!(unavailable, Error::NoQuorum { .. }), "{unavailable:?}");
    assert!(matches!(hanging, Error::NoQuorum { .. }), "{hanging:?}");
    let Error::NotReached { failures } = impostor else { panic!("{impostor:?}") };
    assert!(failures[0].message.contains("refused the connection"), "{failures:?}");
}

#[tokio::test]
async fn a_late_request_returns_the_existing_verdict() {
    let world = MockCluster::new();
    let _nodes = world.serve([Honest; 4]);
    let client = client(&world, options());
    for (first, verdict) in [(Method::Withdraw, Verdict::Withdrawn), (Method::Refuse, Verdict::Refused)] {
        let mut mail = world.sealed_mail(Protocol::Cmp2);
        let outcome = match first {
            Method::Withdraw => client.withdraw(&world.sender, &mail).await,
            _ => client.refuse(&world.recipient, &mail).await,
        };
        assert_eq!(outcome.unwrap().verdict, verdict);
        let opening = client.open(&world.recipient, &mut mail).await.unwrap();
        assert!(matches!(opening, OpenOutcome::Shut(outcome) if outcome.verdict == verdict));
        let outcome = client.redeem(&world.recipient, &mail).await.unwrap();
        assert_eq!(outcome.evidence, world.evidence(mail.nro(), verdict));
        let (proof, report) =
            client.proof(&world.recipient, &mail, ContentDisclosure::Content).await.unwrap();
        assert_eq!((report.verdict, proof.disclosure), (verdict, None), "the lock is not disclosed");
    }
}

#[tokio::test]
async fn a_query_after_the_deadline_expires_the_mail() {
    let world = MockCluster::new();
    let _nodes = world.serve([Honest; 4]);
    let client = client(&world, options());
    let seal_options = fairpost::seal::Options { lifetime: Span::from_seconds(1), ..Default::default() };
    let mail = SealedMail::read(world.seal_with(seal_options).1.as_slice()).unwrap();
    let polling = async {
        loop {
            if let Some(outcome) = client.status(&world.sender, &mail).await.unwrap() {
                return outcome;
            }
        }
    };
    let outcome = tokio::time::timeout(HANG_TIMEOUT, polling).await.expect("the status reports a verdict");
    assert_eq!((outcome.verdict, outcome.evidence), (Verdict::Expired, None));
    let (_, report) = client.proof(&world.sender, &mail, ContentDisclosure::Content).await.unwrap();
    assert_eq!(report.verdict, Verdict::Expired);
}

#[tokio::test]
async fn garbage_under_a_valid_lock_gives_a_fraud_proof_that_verifies() {
    for protocol in [Protocol::Cmp1, Protocol::Cmp2] {
        let world = MockCluster::new();
        let _nodes = world.serve([Honest; 4]);
        let client = client(&world, options());
        let mut mail = SealedMail::read(world.garbage(protocol).as_slice()).unwrap();
        let opened = client.open(&world.recipient, &mut mail).await;
        let Err(Error::Fraud(fraud)) = opened else { panic!("{opened:?}") };
        let proof = fraud.proof.unwrap();
        assert_eq!(proof.claim, Claim::Fraud);
        let report =
            verify::verify_with_mail(&proof, &world.trust, mail.part().unwrap(), std::io::sink()).unwrap();
        assert_eq!(report.opening, ContentCheck::Fraud(fraud.garbage));
    }
}

#[tokio::test]
async fn no_receipt_is_signed_for_an_invalid_mail() {
    let (world, other) = (MockCluster::new(), MockCluster::new());
    let _nodes = world.serve([Honest; 4]);
    let client = client(&world, options());
    let foreign = other.sealed_mail(Protocol::Cmp1);
    assert!(matches!(client.redeem(&world.recipient, &foreign).await, Err(Error::OtherCluster { .. })));
    let mail = world.sealed_mail(Protocol::Cmp2);
    assert!(matches!(client.redeem(&world.sender, &mail).await, Err(Error::Stranger { .. })));
    assert!(matches!(client.refuse(&world.sender, &mail).await, Err(Error::Stranger { .. })));
    assert!(matches!(client.withdraw(&world.recipient, &mail).await, Err(Error::Stranger { .. })));
    assert!(matches!(client.status(&other.sender, &mail).await, Err(Error::Stranger { .. })));
    // The recipient's copy of the lock is the sender's.
    let wrong_lock = world.garbage_for(Protocol::Cmp2, [&world.sender, &world.sender]);
    let wrong_lock = SealedMail::read(wrong_lock.as_slice()).unwrap();
    assert!(matches!(client.redeem(&world.recipient, &wrong_lock).await, Err(Error::Sealed(_))));
    assert_eq!(world.requests(), [], "no request was sent");
}

#[tokio::test]
async fn in_cmp2_a_proof_can_show_acceptance_without_content() {
    let world = MockCluster::new();
    let _nodes = world.serve([Honest; 4]);
    let client = client(&world, options());
    let mut mail = world.sealed_mail(Protocol::Cmp2);
    client.redeem(&world.recipient, &mail).await.unwrap();
    let (proof, _) = client.proof(&world.sender, &mail, ContentDisclosure::Acceptance).await.unwrap();
    let report =
        verify::verify_with_mail(&proof, &world.trust, mail.part().unwrap(), std::io::sink()).unwrap();
    assert_eq!((report.verdict, report.opening), (Verdict::Released, ContentCheck::NotShown));
}

#[tokio::test]
async fn an_invalid_lock_fails_only_a_proof_that_discloses_it() {
    let world = MockCluster::new();
    let _nodes = world.serve([Honest; 4]);
    let client = client(&world, options());
    let (sender, recipient) = (&world.sender, &world.recipient);
    let locked_for = |party| {
        let sealed = world.garbage_for(Protocol::Cmp2, [party, party]);
        SealedMail::read(sealed.as_slice()).unwrap()
    };

    let mail = locked_for(sender);
    assert!(matches!(client.redeem(recipient, &mail).await, Err(Error::Sealed(_))));
    client.refuse(recipient, &mail).await.unwrap();
    let (_, report) = client.proof(recipient, &mail, ContentDisclosure::Content).await.unwrap();
    assert_eq!(report.verdict, Verdict::Refused);

    let mail = locked_for(recipient);
    client.redeem(recipient, &mail).await.unwrap();
    let result = client.proof(sender, &mail, ContentDisclosure::Content).await;
    assert!(matches!(result, Err(Error::Sealed(_))), "{result:?}");
    let (_, report) = client.proof(sender, &mail, ContentDisclosure::Acceptance).await.unwrap();
    assert_eq!(report.verdict, Verdict::Released);
}

#[tokio::test]
async fn a_call_may_be_dropped_at_any_moment_and_made_again() {
    let world = MockCluster::new();
    let _nodes = world.serve([Honest; 4]);
    let client = client(&world, options());
    let mail = world.sealed_mail(Protocol::Cmp2);
    for micros in [0, 100, 1_000, 5_000, 20_000] {
        let _dropped =
            tokio::time::timeout(Duration::from_micros(micros), client.redeem(&world.recipient, &mail)).await;
    }
    assert_eq!(client.redeem(&world.recipient, &mail).await.unwrap().verdict, Verdict::Released);
}

#[test]
fn calls_can_be_spawned() {
    fn is_send<T: Send>(_: &T) {}
    fn check_calls(client: &Client, identity: &fairpost::identity::Identity, mail: &mut SealedMail) {
        is_send(&client.redeem(identity, mail));
        is_send(&client.proof(identity, mail, ContentDisclosure::Content));
        is_send(&client.open(identity, mail));
    }
    let _ = check_calls;
}
