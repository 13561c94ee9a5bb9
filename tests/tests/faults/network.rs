//! Tests the cluster under network partitions, latency and packet loss.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use fairpost::client::{Client, Error, Options};
use fairpost_api::v1::GetMetricsRequest;
use fairpost_api::v1::admin_client::AdminClient;
use fairpost_tests::fault_injection::{FaultCluster, Link};
use fairpost_tests::{Settings, eventually};

use crate::scenario;
use crate::traffic::{exchange, exchanges, seal};

/// Longer than an election.
const PARTITION_DURATION: Duration = Duration::from_secs(8);

/// Runs exchanges through this node until the partition is due to end. Returns the highest latency.
async fn run_load(testbed: &FaultCluster, contact: usize) -> anyhow::Result<Duration> {
    let (client, started) = (testbed.cluster.client(contact)?, Instant::now());
    let mut longest = Duration::ZERO;
    while started.elapsed() < PARTITION_DURATION {
        longest = longest.max(exchange(testbed, &client).await?);
    }
    Ok(longest)
}

async fn heal_and_check(testbed: &FaultCluster, label: &str, longest: Duration) -> anyhow::Result<()> {
    let healed_at = Instant::now();
    testbed.network.set_all(Link::CLEAR);
    testbed.wait_for_equal_logs().await?;
    println!("{label}: slowest open {longest:?}, equal logs {:?} after healing", healed_at.elapsed());
    for node in 0..4 {
        exchange(testbed, &testbed.cluster.client(node)?).await?;
    }
    Ok(())
}

scenario!(a_partitioned_follower_blocks_no_exchange_and_rejoins, async {
    let testbed = FaultCluster::start("follower-cut-off", Settings::default(), 1).await?;
    let follower = (testbed.leader().await.unwrap_or(0) + 1) % 4;
    testbed.network.isolate(follower);
    let longest = run_load(&testbed, (follower + 1) % 4).await?;
    heal_and_check(&testbed, "follower cut off", longest).await?;
    testbed.mark_passed();
    Ok(())
});

scenario!(a_partitioned_leader_is_replaced_and_rejoins, async {
    let testbed = FaultCluster::start("leader-cut-off", Settings::default(), 2).await?;
    let leader = testbed.wait_for_leader().await?;
    // Clients still reach the leader, and must fail over to another node.
    testbed.network.set_node(leader, Link::CUT);
    let longest = run_load(&testbed, leader).await?;
    // Monitoring must see that the old leader does not serve.
    let is_unready = async || testbed.status(leader).await.filter(|status| !status.ready).map(drop);
    eventually("the old leader's status of not ready", is_unready).await?;
    heal_and_check(&testbed, "leader cut off", longest).await?;
    testbed.mark_passed();
    Ok(())
});

scenario!(a_leader_that_cannot_send_is_replaced, async {
    let testbed = FaultCluster::start("leader-mute", Settings::default(), 3).await?;
    let leader = testbed.wait_for_leader().await?;
    (0..4).for_each(|other| testbed.network.set(leader, other, Link::CUT));
    let longest = run_load(&testbed, (leader + 1) % 4).await?;
    heal_and_check(&testbed, "leader mute", longest).await?;
    testbed.mark_passed();
    Ok(())
});

scenario!(a_leader_that_cannot_receive_is_replaced, async {
    let testbed = FaultCluster::start("leader-deaf", Settings::default(), 4).await?;
    let leader = testbed.wait_for_leader().await?;
    (0..4).for_each(|other| testbed.network.set(other, leader, Link::CUT));
    let longest = run_load(&testbed, (leader + 1) % 4).await?;
    heal_and_check(&testbed, "leader deaf", longest).await?;
    testbed.mark_passed();
    Ok(())
});

scenario!(an_evenly_split_cluster_decides_nothing_until_it_heals, async {
    let testbed = FaultCluster::start("halves", Settings::default(), 5).await?;
    testbed.network.partition(&[0, 1]);
    // Let the messages that were in flight drain.
    tokio::time::sleep(Duration::from_secs(3)).await;
    let options = Options { deadline: Duration::from_secs(6), ..Options::default() };
    let client = Client::new(testbed.cluster.trust.clone(), options)?;
    let sealed = seal(&testbed)?;
    let result = client.redeem(&testbed.people.recipient, &sealed).await;
    ensure!(matches!(result, Err(Error::NoQuorum { .. })), "{result:?}");
    testbed.network.set_all(Link::CLEAR);
    let outcome = testbed.cluster.client(2)?.redeem(&testbed.people.recipient, &sealed).await?;
    ensure!(outcome.verdict == fairpost_proto::ids::Verdict::Released, "{outcome:?}");
    heal_and_check(&testbed, "halves", Duration::ZERO).await?;
    testbed.mark_passed();
    Ok(())
});

/// A round trip of 250 ms.
const DISTANT_LINK: Link = Link { delay: Duration::from_millis(125), ..Link::CLEAR };
/// Raft's timeouts for that latency, shorter than those that docs/operating/sizing.md recommends.
const WAN_TIMEOUTS: &str =
    "\n[raft]\nheartbeat_millis = 500\nelection_min_millis = 2000\nelection_max_millis = 3000\n";
/// The product's default.
const SKEW_MILLIS: u64 = 10_000;

/// Counts the other nodes' statements for later rounds. There are none if all votes arrive in time.
async fn count_statements(testbed: &FaultCluster, except: usize) -> anyhow::Result<u64> {
    let mut statements = 0;
    for node in (0..4).filter(|node| *node != except) {
        // The Prometheus endpoint is reachable only from the node's own namespace.
        let mut admin = AdminClient::new(testbed.cluster.operator_channel(node)?);
        let metrics = admin.get_metrics(GetMetricsRequest {}).await?.into_inner().prometheus;
        let count = metrics.lines().find_map(|line| line.strip_prefix("fairpost_statements_total "));
        statements += count.context("fairpost_statements_total is missing")?.parse::<u64>()?;
    }
    Ok(statements)
}

scenario!(a_failover_under_high_latency_costs_no_vote, async {
    let settings = Settings { skew_millis: SKEW_MILLIS, ..Settings::default() };
    let mut testbed = FaultCluster::start("around-the-world", settings, 7).await?;
    for node in 0..4 {
        testbed.cluster.stop(node).await?;
        testbed.cluster.append_config(node, WAN_TIMEOUTS)?;
    }
    testbed.network.set_all(DISTANT_LINK);
    for node in 0..4 {
        testbed.cluster.launch(node)?;
    }
    testbed.wait_all_ready().await?;
    let leader = testbed.wait_for_leader().await?;
    let old_statements = count_statements(&testbed, leader).await?;
    let client = testbed.cluster.client((leader + 1) % 4)?;
    let open_mail = exchange(&testbed, &client);
    // Kill the leader while the request's entry is on its way to the followers.
    let kill_leader = async {
        tokio::time::sleep(DISTANT_LINK.delay * 4).await;
        let process = testbed.cluster.process_id(leader).context("no leader runs")?;
        let status = Command::new("kill").args(["-KILL", &process.to_string()]).status()?;
        ensure!(status.success(), "cannot kill the leader");
        anyhow::Ok(())
    };
    let (latency, kill_result) = tokio::join!(open_mail, kill_leader);
    kill_result?;
    let latency = latency?;
    testbed.cluster.kill(leader)?;
    testbed.start_node(leader).await?;
    let new_statements = count_statements(&testbed, leader).await? - old_statements;
    println!("a leader died: opened after {latency:?}, {new_statements} statements for another round");
    ensure!(new_statements == 0, "the entry in flight missed its votes, and needed another round");
    testbed.mark_passed();
    Ok(())
});

scenario!(a_bad_network_slows_exchanges_and_stops_none, async {
    let testbed = FaultCluster::start("bad-network", Settings::default(), 6).await?;
    let bad = Link {
        delay: Duration::from_millis(40),
        jitter: Duration::from_millis(20),
        loss: 0.05,
        ..Link::CLEAR
    };
    testbed.network.set_all(bad);
    let longest = exchanges(&testbed, &testbed.cluster.client(0)?, 20).await?;
    heal_and_check(&testbed, "40 to 60 ms each way, 5 % lost", longest).await?;
    testbed.mark_passed();
    Ok(())
});
