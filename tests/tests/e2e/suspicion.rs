//! Tests that an elected leader that sends heartbeats but orders nothing is replaced.

use std::cell::Cell;
use std::time::Duration;

use fairpost::client::{Client, Options};
use fairpost_api::v1::RaftMessage;
use fairpost_proto::ids::{Protocol, Span};
use fairpost_tests::{Cluster, Parties, Settings, eventually, mail, open, raft_group_request};
use futures::StreamExt as _;

use crate::helpers::{consensus_client_as, signed_vote_grants};

const LIAR: usize = 3;
/// The first term in which it was elected.
const TERM: u64 = 1000;

/// How long the client asks one server alone: that the others suspect the leader as well is that server's doing.
const ALONE: Duration = Duration::from_secs(120);

/// A heartbeat of this term: the clock, the grants, version, vote, no entry before it, none committed, none.
fn heartbeat(cluster: &Cluster, term: u64) -> Vec<u8> {
    let grants = signed_vote_grants(cluster, &[0, 1, LIAR], LIAR, term);
    let now = fairpost::now().millis().to_be_bytes();
    let vote = [term.to_be_bytes(), (LIAR as u64).to_be_bytes()].concat();
    [&now[..], &grants, &[1], &vote, &[1], &[0, 0], &[0; 4]].concat()
}

/// Leads in whatever term this is: sends heartbeats to another member, and has nothing else to say. For ever.
async fn lead(cluster: &Cluster, term: &Cell<u64>, to: usize) {
    let mut client = consensus_client_as(cluster, LIAR, to);
    loop {
        let beats = futures::stream::unfold((), |()| async {
            tokio::time::sleep(Duration::from_millis(100)).await;
            Some((RaftMessage { body: heartbeat(cluster, term.get()) }, ()))
        });
        // A channel in between: a request's stream has to be 'static.
        let (sender, receiver) = tokio::sync::mpsc::channel(1);
        let feed = async {
            let mut beats = std::pin::pin!(beats);
            while let Some(beat) = beats.next().await {
                if sender.send(beat).await.is_err() {
                    return;
                }
            }
        };
        let hear = async {
            let receiver = tokio_stream::wrappers::ReceiverStream::new(receiver);
            let Ok(answers) = client.append(raft_group_request(cluster.trust.cluster(), receiver)).await
            else {
                return;
            };
            let mut answers = answers.into_inner();
            while let Ok(Some(_)) = answers.message().await {}
        };
        tokio::select! {
            () = feed => {}
            // It was refused; it goes on.
            () = hear => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}

/// A counter's value in what an exporter says.
fn counted(metrics: &str, name: &str) -> f64 {
    let lines = metrics.lines().filter(|line| line.starts_with(name));
    lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_does_nothing_is_replaced() {
    let story = async {
        let mut cluster = Cluster::create(Settings { patient: true, ..Settings::log_only() }).unwrap();
        cluster.edit_limits(|limits| limits.request_millis = ALONE.as_millis() as u64).unwrap();
        for node in 0..4 {
            cluster.launch(node).unwrap();
        }
        for node in 0..4 {
            cluster.wait_ready(node).await.unwrap();
        }
        let people = Parties::new(&cluster).unwrap();
        cluster.stop(LIAR).await.unwrap();
        let options = Options {
            first: Some(0),
            attempt: ALONE,
            deadline: ALONE,
            hedge: Some(ALONE),
            ..Options::default()
        };
        let client = Client::new(cluster.trust.clone(), options).unwrap();
        let (liar, term) = (&cluster.nodes[LIAR].name, Cell::new(TERM));
        // The liar is replaced because two suspected it, of which all have heard.
        let judged = async {
            let followed = async || {
                for node in 0..LIAR {
                    let status = cluster.status(node).await.ok()?;
                    // Others were elected meanwhile: it is after them.
                    term.set(if status.term > term.get() { status.term + 1 } else { term.get() });
                    if status.leader != *liar || status.term != term.get() {
                        return None;
                    }
                }
                Some(())
            };
            eventually("the liar's being followed", followed).await.unwrap();
            let mut sealed = people.seal(&cluster, Protocol::Cmp2, Span::from_seconds(3600)).unwrap();
            assert_eq!(open(&client, &people, &mut sealed).await.unwrap(), mail());
            let (mut heard, mut replaced) = (true, 0.0);
            for node in 0..LIAR {
                let status = cluster.status(node).await.unwrap();
                assert!(status.term > term.get() && status.leader != *liar, "{status:?}");
                let metrics = cluster.metrics(node).await.unwrap();
                heard &= counted(&metrics, "fairpost_suspicions_total") >= 2.0;
                replaced += counted(&metrics, "fairpost_leaders_replaced_total");
            }
            assert!(heard && replaced >= 2.0, "all heard the suspicions: {heard}; {replaced} acted on them");
        };
        tokio::select! {
            () = judged => {}
            _ = async {
                tokio::join!(lead(&cluster, &term, 0), lead(&cluster, &term, 1), lead(&cluster, &term, 2))
            } => {}
        }
    };
    tokio::time::timeout(Duration::from_secs(900), Box::pin(story)).await.expect("replaced in time");
}
