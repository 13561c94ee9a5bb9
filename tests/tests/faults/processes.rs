//! Tests failover when the leader's process is killed, terminated or paused.

use std::time::Instant;

use anyhow::ensure;
use fairpost::client::{Client, Options};
use fairpost_tests::Settings;
use fairpost_tests::fault_injection::FaultCluster;

use crate::scenario;
use crate::traffic::{exchange, open_and_check, seal};

const LEADER_KILLS: usize = 8;

scenario!(killed_leaders_leave_each_client_an_answer, async {
    let mut testbed = FaultCluster::start("leader-killed", Settings::default(), 1).await?;
    let mut gaps = Vec::new();
    while gaps.len() < LEADER_KILLS {
        testbed.wait_for_equal_logs().await?;
        let leader = testbed.wait_for_leader().await?;
        // Alternate the client's contact between the leader and a follower.
        let first = if gaps.len() % 2 == 0 { leader } else { (leader + 1) % 4 };
        let options = Options { first: Some(first), ..Options::default() };
        let client = Client::new(testbed.cluster.trust.clone(), options)?;
        let usual_latency = exchange(&testbed, &client).await?;
        let mut sealed = seal(&testbed)?;
        testbed.cluster.kill(leader)?;
        let killed_at = Instant::now();
        open_and_check(&testbed, &client, &mut sealed).await?;
        // Subtract the usual latency, which is not due to the failover.
        gaps.push(killed_at.elapsed().saturating_sub(usual_latency));
        testbed.start_node(leader).await?;
    }
    println!("{LEADER_KILLS} leaders killed: gaps {gaps:?}");
    testbed.mark_passed();
    Ok(())
});

/// On a busy machine no follower may take over in time, and an election follows as after a crash.
const MAX_FAILED_TRANSFERS: usize = 4;

scenario!(a_terminated_leader_transfers_leadership_and_fails_no_request, async {
    let mut testbed = FaultCluster::start("leaders-ended", Settings::default(), 1).await?;
    let (mut transfers, mut failed_transfers) = (0, 0);
    while transfers < 4 {
        testbed.wait_for_equal_logs().await?;
        let leader = testbed.wait_for_leader().await?;
        // A client whose contact is the terminating leader still gets an answer.
        let client = testbed.cluster.client(leader)?;
        let mut sealed = seal(&testbed)?;
        testbed.cluster.signal(leader, "TERM")?;
        open_and_check(&testbed, &client, &mut sealed).await?;
        testbed.cluster.wait_for_exit(leader).await?;
        let log = testbed.cluster.log(leader);
        if log.contains("leadership transferred") {
            transfers += 1
        } else {
            failed_transfers += 1
        }
        ensure!(failed_transfers <= MAX_FAILED_TRANSFERS, "too many leadership transfers have failed: {log}");
        testbed.start_node(leader).await?;
    }
    println!("4 leadership transfers have succeeded, and {failed_transfers} have failed");
    testbed.mark_passed();
    Ok(())
});

scenario!(a_paused_leader_is_replaced_and_resumes_as_a_follower, async {
    let mut testbed = FaultCluster::start("leader-stopped", Settings::default(), 1).await?;
    for _ in 0..3 {
        let leader = testbed.wait_for_leader().await?;
        testbed.cluster.signal(leader, "STOP")?;
        let latency = exchange(&testbed, &testbed.cluster.client((leader + 1) % 4)?).await?;
        println!("a leader stopped: opened after {latency:?}");
        testbed.cluster.signal(leader, "CONT")?;
        testbed.wait_for_equal_logs().await?;
        exchange(&testbed, &testbed.cluster.client(leader)?).await?;
    }
    testbed.mark_passed();
    Ok(())
});
