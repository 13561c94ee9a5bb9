//! Tests the cluster with clock offsets within and beyond the permitted skew.

use std::time::Instant;

use anyhow::{Context as _, ensure};
use fairpost_tests::fault_injection::FaultCluster;
use fairpost_tests::{Settings, eventually};

use crate::scenario;
use crate::traffic::{exchange, exchanges, wait_until_all_certified};

const SKEW_MILLIS: u64 = 10_000;
const HOUR_MILLIS: i64 = 3_600_000;

/// How often a case is retried after a leader change, which a busy machine can cause too.
const MAX_LEADER_CHANGES: usize = 5;

fn settings() -> Settings {
    Settings { skew_millis: SKEW_MILLIS, ..Settings::default() }
}

/// Returns whether the leader is unchanged.
async fn shift_follower_clock(testbed: &FaultCluster, offset: i64) -> anyhow::Result<bool> {
    let leader = testbed.wait_for_leader().await?;
    // Prefer a follower with a lower ID than the leader, because its votes rank lower in the same term.
    let node = usize::from(leader == 0);
    testbed.clocks[node].set_offset(offset)?;
    // The follower must blame its own clock, not a healthy member's.
    let clock_alarm = async || {
        let reason = testbed.status(node).await?.not_ready_because;
        reason.starts_with("this server's clock is wrong").then_some(reason)
    };
    let reason = eventually("the follower's clock alarm", clock_alarm).await?;
    println!("{offset:+} ms: not ready because {reason}");
    let log = testbed.cluster.log(leader);
    ensure!(!log.contains("is out of term order"), "the leader refused the follower's clock query: {log}");
    let client = testbed.cluster.client(leader)?;
    let longest = exchanges(testbed, &client, 10).await?;
    let is_leader_unchanged = testbed.wait_for_leader().await? == leader;
    // The follower has replicated the log without voting, and catches up with the votes now.
    testbed.clocks[node].set_offset(0)?;
    wait_until_all_certified(testbed).await?;
    println!("a follower's clock {offset:+} ms: slowest open {longest:?}");
    exchange(testbed, &testbed.cluster.client(node)?).await?;
    Ok(is_leader_unchanged)
}

scenario!(a_follower_with_a_wrong_clock_blocks_nothing_and_votes_once_corrected, async {
    let testbed = FaultCluster::start("clock-follower", settings(), 1).await?;
    for offset in [HOUR_MILLIS, -HOUR_MILLIS, 15_000, -15_000] {
        let mut leader_changes = 0;
        while !shift_follower_clock(&testbed, offset).await? {
            leader_changes += 1;
            ensure!(leader_changes <= MAX_LEADER_CHANGES, "a follower's wrong clock causes elections");
        }
    }
    testbed.mark_passed();
    Ok(())
});

async fn shift_leader_clock(testbed: &FaultCluster, offset: i64) -> anyhow::Result<()> {
    let leader = testbed.wait_for_leader().await?;
    let client = testbed.cluster.client(leader)?;
    exchange(testbed, &client).await?;
    testbed.clocks[leader].set_offset(offset)?;
    let shifted_at = Instant::now();
    // The old leader is the contact: it must not lose a request that it accepted before it noticed its clock.
    let latency = exchange(testbed, &client).await?;
    let new_leader = testbed.wait_for_other_leader(leader).await.context("the leader's clock is wrong")?;
    println!(
        "the leader's clock {offset:+} ms: opened after {latency:?}, node {new_leader} leads after {:?}",
        shifted_at.elapsed()
    );
    exchanges(testbed, &testbed.cluster.client(new_leader)?, 5).await?;
    // Timestamps from the wrong clock must block no request after its correction.
    testbed.clocks[leader].set_offset(0)?;
    let corrected_at = Instant::now();
    exchanges(testbed, &client, 5).await?;
    wait_until_all_certified(testbed).await?;
    println!("clock corrected: five exchanges and equal logs within {:?}", corrected_at.elapsed());
    Ok(())
}

scenario!(a_leader_with_a_wrong_clock_is_replaced_and_timestamps_stay_correct, async {
    let testbed = FaultCluster::start("clock-leader", settings(), 1).await?;
    for offset in [HOUR_MILLIS, -HOUR_MILLIS, 15_000, -15_000] {
        shift_leader_clock(&testbed, offset).await?;
    }
    testbed.mark_passed();
    Ok(())
});

/// Returns whether the leader is unchanged.
async fn shift_all_clocks(
    testbed: &FaultCluster,
    leader_millis: i64,
    other_millis: i64,
) -> anyhow::Result<bool> {
    let leader = testbed.wait_for_leader().await?;
    for (node, clock) in testbed.clocks.iter().enumerate().take(4) {
        clock.set_offset(if node == leader { leader_millis } else { other_millis })?;
    }
    let (client, mut latencies) = (testbed.cluster.client(leader)?, Vec::new());
    for _ in 0..10 {
        latencies.push(exchange(testbed, &client).await?);
    }
    println!("leader {leader_millis:+} ms, others {other_millis:+} ms: latencies {latencies:?}");
    for node in 0..4 {
        let reason = testbed.status(node).await.map(|status| status.not_ready_because).unwrap_or_default();
        ensure!(!reason.contains("clock"), "node {node}: {reason}");
    }
    Ok(testbed.wait_for_leader().await? == leader)
}

scenario!(clocks_within_the_skew_cost_nothing, async {
    let testbed =
        FaultCluster::start("clock-within", Settings { slow_elections: true, ..settings() }, 1).await?;
    // The leader and the others lie up to nine tenths of the skew apart.
    for (leader_millis, other_millis) in [(4_500, -4_500), (-4_500, 4_500), (9_000, 0), (-9_000, 0), (0, 0)] {
        let mut leader_changes = 0;
        while !shift_all_clocks(&testbed, leader_millis, other_millis).await? {
            leader_changes += 1;
            ensure!(leader_changes <= MAX_LEADER_CHANGES, "clocks within the skew cause elections");
        }
    }
    testbed.wait_for_equal_logs().await?;
    testbed.mark_passed();
    Ok(())
});
