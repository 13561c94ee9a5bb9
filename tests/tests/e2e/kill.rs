//! Tests a cluster whose nodes are killed with SIGKILL at any moment of an exchange.

use std::time::Duration;

use fairpost::client::{Client, Options};
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_tests::{Cluster, DEADLINE, Parties, Settings, eventually, open, prove, test_mail};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

/// The environment variable that repeats a failed run.
const SEED_VARIABLE: &str = "FAIRPOST_TEST_SEED";
const ROUNDS: usize = 40;
const HOUR: Span = Span::from_seconds(3600);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_node_killed_at_any_moment_loses_no_exchange() {
    let seed = std::env::var(SEED_VARIABLE)
        .ok()
        .and_then(|seed| seed.parse().ok())
        .unwrap_or_else(rand::random::<u64>);
    println!("{SEED_VARIABLE}={seed}");
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    for round in 0..ROUNDS {
        // The victim is random, so it may be the contact, the leader or another node.
        let (contact, victim) = (random.random_range(0..4), random.random_range(0..4));
        let (moment, protocol) =
            (random.random_range(0..60), if random.random() { Protocol::Cmp1 } else { Protocol::Cmp2 });
        let options = Options {
            first: Some(contact),
            attempt: Duration::from_secs(3),
            deadline: DEADLINE,
            ..Options::default()
        };
        let client = Client::new(cluster.trust.clone(), options).unwrap();
        let mut sealed = people.seal(&cluster, protocol, HOUR).unwrap();
        let exchange = sealed.exchange();
        let redeeming = async {
            let opened = open(&client, &people, &mut sealed).await;
            (opened, sealed)
        };
        let killing = async {
            tokio::time::sleep(Duration::from_millis(moment)).await;
            cluster.kill(victim).unwrap();
        };
        let ((opened, mut sealed), ()) = tokio::join!(redeeming, killing);
        let context =
            format!("round {round}: contact {contact}, {victim} killed after {moment} ms, {exchange}");
        println!("{context}");
        // With three of four nodes alive, the receipt is accepted at once or on a retry.
        let opened = match opened {
            Ok(opened) => opened,
            Err(error) => {
                println!("{context}: {error:#}; asking again");
                open(&client, &people, &mut sealed)
                    .await
                    .unwrap_or_else(|error| panic!("{context}: {error:#}"))
            }
        };
        assert_eq!(opened, test_mail(), "{context}");
        cluster.launch(victim).unwrap();
        cluster.wait_ready(victim).await.unwrap();
        // The sender can prove the delivery, even through the node that was killed.
        let options = Options { first: Some(victim), ..options };
        let client = Client::new(cluster.trust.clone(), options).unwrap();
        let report =
            prove(&client, &people, &mut sealed).await.unwrap_or_else(|error| panic!("{context}: {error:#}"));
        assert_eq!(report.verdict, Verdict::Released, "{context}");
    }
    assert_eq!(cluster.direct_verdict_count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn killing_all_nodes_at_once_loses_no_verdict() {
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    let client = cluster.client(0).unwrap();
    let mut sealed = people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();
    assert_eq!(open(&client, &people, &mut sealed).await.unwrap(), test_mail());
    for node in 0..4 {
        cluster.kill(node).unwrap();
    }
    cluster.launch_each(0..4).unwrap();
    cluster.wait_each_ready(0..4).await.unwrap();
    assert_eq!(prove(&client, &people, &mut sealed).await.unwrap().verdict, Verdict::Released);
    assert_eq!(client.withdraw(&people.sender, &sealed).await.unwrap().verdict, Verdict::Released);
}

/// How many lines about the dead member, or from the Raft library, the others may log in one term until the leader
/// reports it, dozens of heartbeats later.
const MAX_LINES_PER_TERM: usize = 25;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn a_leader_names_an_unreachable_member_only_once() {
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let leader = cluster.leader().await.unwrap();
    let (down, term) = ((leader + 1) % 4, cluster.status(leader).await.unwrap().term);
    let name = cluster.nodes[down].name.clone();
    let others = [1, 2, 3].map(|next| (down + next) % 4);
    let log_offsets = others.map(|node| cluster.log(node).len());
    cluster.kill(down).unwrap();
    // Search all their logs, since any of them may be the leader by then.
    let wait_for_log_line = async |cluster: &Cluster, message: &str| {
        let new_logs = async || {
            let logs = others.iter().zip(log_offsets).map(|(node, end)| cluster.log(*node).split_off(end));
            let logs: String = logs.collect();
            logs.lines().any(|line| line.contains(message) && line.contains(&name)).then_some(logs)
        };
        eventually(&format!("the log line {message:?}"), new_logs).await.unwrap()
    };
    let logs = wait_for_log_line(&cluster, "a member does not answer the leader").await;
    // On a busy machine there may be further elections, and each leader logs as much.
    let leader = cluster.leader().await.unwrap();
    let terms = cluster.status(leader).await.unwrap().term.saturating_sub(term) as usize + 1;
    let related_lines = logs.lines().filter(|line| line.contains(&name) || line.contains("openraft"));
    assert!(related_lines.count() <= MAX_LINES_PER_TERM * terms && !logs.contains("ERROR"), "{logs}");
    assert!(logs.lines().any(|line| line.contains(&name) && line.contains("Connection refused")), "{logs}");
    cluster.launch(down).unwrap();
    wait_for_log_line(&cluster, "is answering the leader again").await;

    // Without a leader, the surviving node logs which members it cannot reach, and why.
    let survivor = (cluster.leader().await.unwrap() + 1) % 4;
    for node in (0..4).filter(|node| *node != survivor) {
        cluster.kill(node).unwrap();
    }
    let is_report =
        |line: &str| line.contains("no leader has been known") && line.contains("Connection refused");
    let has_reported = async || cluster.log(survivor).lines().any(is_report).then_some(());
    eventually("the survivor to log the unreachable members", has_reported).await.unwrap();
}
