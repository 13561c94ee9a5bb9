//! Tests concurrent requests for one exchange, and request deadlines when there is no quorum.

use std::time::Duration;

use fairpost_api::v1::exchange_client::ExchangeClient;
use fairpost_api::v1::{Outcome, PartyRequest, State};
use fairpost_proto::evidence::{MailReference, Nrr, Refusal, Withdrawal};
use fairpost_proto::ids::{Protocol, Verdict};
use fairpost_proto::request::Method;
use fairpost_tests::rogue_cluster::wait_for_equal_raft_logs;
use fairpost_tests::{Cluster, Parties, call, open, prove, request, sign_request, test_mail, with_timeout};
use tokio::task::JoinSet;
use tonic::transport::Channel;
use tonic::{Code, Request};
use tonic_types::StatusExt as _;

use super::requests::HOUR;
use crate::helpers::wait_for_certified_logs;

fn nodes(cluster: &Cluster) -> Vec<Channel> {
    (0..4).map(|node| cluster.channel(node).unwrap()).collect()
}

/// Repeats a call until it is admitted. If a busy node sheds it, waits for the advised delay, like the SDK.
async fn call_until_admitted(node: Channel, method: Method, message: PartyRequest) -> Outcome {
    loop {
        let status = match call(&node, method, message.clone()).await {
            Ok(outcome) => return outcome,
            Err(status) => status,
        };
        let reason = status.get_details_error_info().map(|info| info.reason);
        assert_eq!(reason.as_deref(), Some("OVERLOADED"), "{status:?}");
        let delay = status.get_details_retry_info().and_then(|info| info.retry_delay);
        tokio::time::sleep(delay.unwrap()).await;
    }
}

async fn call_concurrently(calls: impl Iterator<Item = (Channel, Method, PartyRequest)>) -> Vec<Outcome> {
    let mut running = JoinSet::new();
    for (node, method, message) in calls {
        running.spawn(call_until_admitted(node, method, message));
    }
    with_timeout("an answer to every request", running.join_all()).await.unwrap()
}

/// Asserts that all outcomes have the same verdict, token and evidence, and returns the verdict.
fn common_verdict(outcomes: &[Outcome]) -> State {
    let first = &outcomes[0];
    assert_ne!(first.state(), State::Undecided);
    for outcome in outcomes {
        assert_eq!(
            (outcome.state(), &outcome.token, &outcome.evidence),
            (first.state(), &first.token, &first.evidence)
        );
    }
    first.state()
}

pub(super) async fn the_same_receipt_two_hundred_times_has_one_answer(cluster: &Cluster, people: &Parties) {
    let mut sealed = people.seal(cluster, Protocol::Cmp2, HOUR).unwrap();
    let nro = sealed.nro().clone();
    let receipt = people.recipient.sign(Nrr(MailReference::to(&nro))).unwrap();
    let evidence = Some(receipt.bytes());
    let nodes = nodes(cluster);
    // Wait until lagging nodes have applied the earlier entries and voted on them.
    wait_for_certified_logs(cluster, &[0, 1, 2, 3], 0).await;
    wait_for_equal_raft_logs(cluster, &[0, 1, 2, 3]).await.unwrap();
    let before =
        (cluster.status(0).await.unwrap().evidence_log_size, cluster.statement_count().await.unwrap());
    let calls = (0..200).map(|count| {
        let payload = request(cluster.trust.cluster(), Method::Redeem, &nro, evidence);
        let message = sign_request(&people.recipient, payload, nro.bytes(), evidence).unwrap();
        (nodes[count % 4].clone(), Method::Redeem, message)
    });
    assert_eq!(common_verdict(&call_concurrently(calls).await), State::Released);
    // Two hundred identical requests add one leaf, plus one for each further round.
    let client = cluster.client(0).unwrap();
    assert_eq!(prove(&client, people, &mut sealed).await.unwrap().verdict, Verdict::Released);
    wait_for_equal_raft_logs(cluster, &[0, 1, 2, 3]).await.unwrap();
    let leaves = cluster.status(0).await.unwrap().evidence_log_size - before.0;
    let statements = cluster.statement_count().await.unwrap() - before.1;
    assert!(
        (1..=1 + statements).contains(&leaves),
        "{leaves} leaves, and {statements} statements for more rounds"
    );
}

pub(super) async fn a_race_for_the_verdict_has_one_winner_everywhere(cluster: &Cluster, people: &Parties) {
    let (nodes, id) = (nodes(cluster), cluster.trust.cluster());
    for round in 0..8 {
        let protocol = if round % 2 == 0 { Protocol::Cmp1 } else { Protocol::Cmp2 };
        let sealed = people.seal(cluster, protocol, HOUR).unwrap();
        let (nro, reference) = (sealed.nro(), MailReference::to(sealed.nro()));
        let receipt = people.recipient.sign(Nrr(reference)).unwrap().bytes().to_vec();
        let refusal = people.recipient.sign(Refusal(reference)).unwrap().bytes().to_vec();
        let withdrawal = people.sender.sign(Withdrawal(reference)).unwrap().bytes().to_vec();
        let requests = [
            (&people.recipient, Method::Redeem, receipt),
            (&people.recipient, Method::Refuse, refusal),
            (&people.sender, Method::Withdraw, withdrawal),
        ];
        // Send each kind of request to each node. The round determines which goes first.
        let calls = (0..12).map(|index| {
            let (signer, method, evidence) = &requests[(index + round) % 3];
            let evidence = Some(evidence.as_slice());
            let payload = request(id, *method, nro, evidence);
            let message = sign_request(signer, payload, nro.bytes(), evidence).unwrap();
            (nodes[(index / 3 + round) % 4].clone(), *method, message)
        });
        let mut outcomes = call_concurrently(calls).await;
        let status_calls = nodes.iter().map(|node| {
            let payload = request(id, Method::Status, nro, None);
            let message = sign_request(&people.sender, payload, nro.bytes(), None).unwrap();
            (node.clone(), Method::Status, message)
        });
        outcomes.extend(call_concurrently(status_calls).await);
        common_verdict(&outcomes);
    }
}

pub(super) async fn a_deadline_is_kept_when_there_is_no_quorum(cluster: &mut Cluster, people: &Parties) {
    let mut sealed = people.seal(cluster, Protocol::Cmp2, HOUR).unwrap();
    let nro = sealed.nro().clone();
    let receipt = people.recipient.sign(Nrr(MailReference::to(&nro))).unwrap();
    let evidence = Some(receipt.bytes());
    let (contact, id) = (ExchangeClient::new(cluster.channel(0).unwrap()), cluster.trust.cluster());
    let redeem_within = async |seconds: u64| {
        let payload = request(id, Method::Redeem, &nro, evidence);
        let mut message =
            Request::new(sign_request(&people.recipient, payload, nro.bytes(), evidence).unwrap());
        message.set_timeout(Duration::from_secs(seconds));
        contact.clone().redeem(message).await.unwrap_err()
    };

    for node in [2, 3] {
        cluster.signal(node, "STOP").unwrap();
    }
    // The server answers shortly before the deadline. A long one leaves a busy machine enough time for that.
    let status = redeem_within(29).await;
    for node in [2, 3] {
        cluster.signal(node, "CONT").unwrap();
    }
    assert_eq!(status.code(), Code::DeadlineExceeded, "{status:?}");
    assert!(status.message().contains("retry") && status.message().contains("it is safe"), "{status:?}");
    assert!(status.get_details_retry_info().is_some_and(|info| info.retry_delay.is_some()));

    let client = cluster.client(0).unwrap();
    assert_eq!(open(&client, people, &mut sealed).await.unwrap(), test_mail());
}
