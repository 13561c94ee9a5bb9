//! Tests that a server catches up after a long outage, with bounded memory and without causing an election.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use fairpost_api::v1::ForwardRequest;
use fairpost_api::v1::peer_client::PeerClient;
use fairpost_node::config::Config;
use fairpost_ops::operator::read_key;
use fairpost_proto::ids::Verdict;
use fairpost_proto::log_entry::{ClientCommand, Command};
use fairpost_tests::fault_injection::FaultCluster;
use fairpost_tests::{Settings, eventually, member_channel, peak_memory};

use crate::scenario;
use crate::traffic::exchange;

/// Raises the size of the log that the server misses.
const MISSED_MIB_VAR: &str = "FAIRPOST_MISSED_MIB";
/// More than a server's backlog of unapplied entries may hold, and less than the others' logs retain by default.
const DEFAULT_MISSED_MIB: u64 = 24;
const MAX_MEMORY: u64 = 512 << 20;
const DISK_STALL: Duration = Duration::from_millis(250);
/// The scenario's timeout, which suffices for a missed gigabyte.
const LONG: Duration = Duration::from_secs(3600);

/// Has the leader append this many MiB. The commands are invalid, because valid ones take longer to create.
async fn fill_log(testbed: &FaultCluster, absent: usize, mebibytes: u64) -> anyhow::Result<()> {
    let (bytes, batch_size) = (64 << 10, 12);
    let invalid = ClientCommand { verdict: Verdict::Released, nro: vec![7; bytes], evidence: Some(vec![7]) };
    let commands = vec![Command::Party(invalid).to_bytes(); batch_size];
    let mut peer = None;
    for _ in 0..(mebibytes << 20).div_ceil((bytes * batch_size) as u64) {
        let forward = async || {
            if peer.is_none() {
                let leader = testbed.leader().await?;
                let member = (0..4).find(|node| ![absent, leader].contains(node))?;
                let key =
                    read_key(&Config::load(&testbed.cluster.nodes[member].config).ok()?.identity).ok()?;
                peer = Some(PeerClient::new(member_channel(&testbed.cluster, &key, leader).ok()?));
            }
            let response = peer.as_mut()?.forward(ForwardRequest { commands: commands.clone() }).await;
            if response.is_err() {
                // The leader may have changed.
                peer = None;
            }
            response.ok()
        };
        eventually("the leader's acceptance of the filler commands", forward).await?;
    }
    Ok(())
}

/// Restarts a follower that has missed this much of the log, and lets it catch up on a slow disk and under load.
/// Returns whether the term is unchanged.
async fn catch_up(testbed: &mut FaultCluster, missed_mib: u64) -> anyhow::Result<bool> {
    let leader = testbed.wait_for_leader().await?;
    let absent = (leader + 1) % 4;
    testbed.cluster.stop(absent).await?;
    fill_log(testbed, absent, missed_mib).await?;
    let leader = testbed.wait_for_leader().await?;
    let old_status = testbed.cluster.status(leader).await?;

    let (restarted_at, client) = (Instant::now(), testbed.cluster.client(leader)?);
    testbed.cluster.launch(absent)?;
    let process = testbed.cluster.process_id(absent).context("the restarted node has no process")?;
    let mut longest = Duration::ZERO;
    loop {
        testbed.disks[absent].freeze()?;
        tokio::time::sleep(DISK_STALL).await;
        testbed.disks[absent].thaw()?;
        longest = longest.max(exchange(testbed, &client).await?);
        ensure!(
            testbed.cluster.poll_exit(absent)?.is_none(),
            "the node has exited: {}",
            testbed.cluster.log(absent)
        );
        let has_caught_up =
            |status: &fairpost_api::v1::NodeStatus| status.ready && status.sequence > old_status.sequence;
        if testbed.status(absent).await.as_ref().is_some_and(has_caught_up) {
            break;
        }
    }
    let (elapsed, peak) = (restarted_at.elapsed(), peak_memory(process).context("the node has exited")?);
    testbed.wait_for_equal_logs().await?;
    let term = testbed.cluster.status(leader).await?.term;
    println!(
        "{missed_mib} MiB missed: caught up after {elapsed:?}, {} MiB of memory, slowest open {longest:?}",
        peak >> 20
    );
    println!("the term was {}, and is {term}", old_status.term);
    ensure!(peak < MAX_MEMORY, "the node used {} MiB of memory", peak >> 20);
    Ok(term == old_status.term)
}

scenario!(a_server_that_missed_much_comes_back_without_an_election, LONG, async {
    let missed_mib = std::env::var(MISSED_MIB_VAR).map_or(Ok(DEFAULT_MISSED_MIB), |text| text.parse())?;
    let settings = Settings { slow_elections: true, ..Settings::default() };
    let mut testbed = FaultCluster::start_with_disk_size("away", settings, 8, 256 + missed_mib).await?;
    if missed_mib > DEFAULT_MISSED_MIB {
        for node in 0..4 {
            testbed.cluster.stop(node).await?;
            testbed.cluster.append_config(node, &format!("\n[log]\nkeep_bytes = {}\n", missed_mib << 21))?;
            testbed.start_node(node).await?;
        }
    }
    ensure!(catch_up(&mut testbed, missed_mib).await?, "the node's return caused an election");
    testbed.mark_passed();
    Ok(())
});
