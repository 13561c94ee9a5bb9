//! Tests that an elected leader that sends heartbeats but orders nothing is replaced.

use std::cell::Cell;
use std::time::Duration;

use fairpost::client::{Client, Options};
use fairpost_api::v1::RaftMessage;
use fairpost_proto::ids::{Protocol, Span};
use fairpost_tests::{Cluster, Parties, Settings, eventually, open, raft_group_request, test_mail};
use futures::StreamExt as _;

use crate::helpers::{consensus_client_as, signed_vote_grants};

const ROGUE: usize = 3;
/// The first term in which the rogue claims to be elected.
const FIRST_CLAIMED_TERM: u64 = 1000;

/// How long the client asks only one server. That server must make the others suspect the leader too.
const SINGLE_CONTACT_TIMEOUT: Duration = Duration::from_secs(120);

/// Encodes a heartbeat of this term: time, vote grants, version and vote, without a previous entry, commit index or
/// entries.
fn heartbeat(cluster: &Cluster, term: u64) -> Vec<u8> {
    let grants = signed_vote_grants(cluster, &[0, 1, ROGUE], ROGUE, term);
    let now = fairpost::now().millis().to_be_bytes();
    let vote = [term.to_be_bytes(), (ROGUE as u64).to_be_bytes()].concat();
    [&now[..], &grants, &[1], &vote, &[1], &[0, 0], &[0; 4]].concat()
}

/// Sends another member heartbeats in the current `term`, and nothing else. Never returns.
async fn lead(cluster: &Cluster, term: &Cell<u64>, to: usize) {
    let mut client = consensus_client_as(cluster, ROGUE, to);
    loop {
        let heartbeats = futures::stream::unfold((), |()| async {
            tokio::time::sleep(Duration::from_millis(100)).await;
            Some((RaftMessage { body: heartbeat(cluster, term.get()) }, ()))
        });
        // A request's stream must be 'static, so the heartbeats go through a channel.
        let (sender, receiver) = tokio::sync::mpsc::channel(1);
        let feed = async {
            let mut heartbeats = std::pin::pin!(heartbeats);
            while let Some(message) = heartbeats.next().await {
                if sender.send(message).await.is_err() {
                    return;
                }
            }
        };
        let drain_responses = async {
            let receiver = tokio_stream::wrappers::ReceiverStream::new(receiver);
            let Ok(responses) = client.append(raft_group_request(cluster.trust.cluster(), receiver)).await
            else {
                return;
            };
            let mut responses = responses.into_inner();
            while let Ok(Some(_)) = responses.message().await {}
        };
        tokio::select! {
            () = feed => {}
            // The stream was refused, so try again.
            () = drain_responses => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}

/// Sums a counter's samples in the exporter's text.
fn counter_value(metrics: &str, name: &str) -> f64 {
    let lines = metrics.lines().filter(|line| line.starts_with(name));
    lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn a_leader_that_does_nothing_is_replaced() {
    let scenario = async {
        let mut cluster = Cluster::create(Settings { slow_elections: true, ..Settings::log_only() }).unwrap();
        cluster
            .edit_limits(|limits| limits.request_millis = SINGLE_CONTACT_TIMEOUT.as_millis() as u64)
            .unwrap();
        cluster.launch_each(0..4).unwrap();
        cluster.wait_each_ready(0..4).await.unwrap();
        let people = Parties::new(&cluster).unwrap();
        cluster.stop(ROGUE).await.unwrap();
        let options = Options {
            first: Some(0),
            attempt: SINGLE_CONTACT_TIMEOUT,
            deadline: SINGLE_CONTACT_TIMEOUT,
            hedge: Some(SINGLE_CONTACT_TIMEOUT),
            ..Options::default()
        };
        let client = Client::new(cluster.trust.clone(), options).unwrap();
        let (rogue_name, term) = (&cluster.nodes[ROGUE].name, Cell::new(FIRST_CLAIMED_TERM));
        // The rogue is replaced because two members suspect it, and all learn of that.
        let checks = async {
            let followed = async || {
                for node in 0..ROGUE {
                    let status = cluster.status(node).await.ok()?;
                    // If there was an election meanwhile, claim the term after it.
                    term.set(if status.term > term.get() { status.term + 1 } else { term.get() });
                    if status.leader != *rogue_name || status.term != term.get() {
                        return None;
                    }
                }
                Some(())
            };
            eventually("all nodes to follow the rogue", followed).await.unwrap();
            let mut sealed = people.seal(&cluster, Protocol::Cmp2, Span::from_seconds(3600)).unwrap();
            assert_eq!(open(&client, &people, &mut sealed).await.unwrap(), test_mail());
            let (mut all_saw_suspicions, mut replaced) = (true, 0.0);
            for node in 0..ROGUE {
                let status = cluster.status(node).await.unwrap();
                assert!(status.term > term.get() && status.leader != *rogue_name, "{status:?}");
                let metrics = cluster.metrics(node).await.unwrap();
                all_saw_suspicions &= counter_value(&metrics, "fairpost_suspicions_total") >= 2.0;
                replaced += counter_value(&metrics, "fairpost_leaders_replaced_total");
            }
            assert!(
                all_saw_suspicions && replaced >= 2.0,
                "all heard the suspicions: {all_saw_suspicions}; {replaced} acted on them"
            );
        };
        tokio::select! {
            () = checks => {}
            _ = async {
                tokio::join!(lead(&cluster, &term, 0), lead(&cluster, &term, 1), lead(&cluster, &term, 2))
            } => {}
        }
    };
    tokio::time::timeout(Duration::from_secs(900), Box::pin(scenario))
        .await
        .expect("the leader is replaced within the timeout");
}
