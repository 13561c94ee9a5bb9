//! The invariant for hidden faults: if `health` says that one more member may fail, then any one may.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use fairpost_node::store::DatabaseKind;
use fairpost_tests::fault_injection::{FaultCluster, HiddenFault, Link, Target};
use fairpost_tests::{eventually, wait_for_epoch_start};
use tokio::time::{sleep, timeout};

use crate::traffic::exchange;

const HAS_SPARE: &str = "1 more may fail";
/// Ends the wait for a mail that will never open.
const OPEN_TIMEOUT: Duration = Duration::from_secs(90);

/// Lets `fault` last while the clients work, kills `victim` if `health` allows it, and heals everything. Returns what
/// has happened, for the log.
pub(super) async fn check(
    testbed: &mut FaultCluster,
    fault: HiddenFault,
    victim: Target,
    duration: Duration,
) -> anyhow::Result<String> {
    heal(testbed).await?;
    if matches!(fault, HiddenFault::DeadResolver { .. }) {
        // Closes the Raft connections between followers, which earlier elections have left open.
        testbed.restart_followers().await?;
    }
    // This client keeps its connections through the fault, as a gateway does.
    let client = testbed.cluster.client(0)?;
    exchange(testbed, &client).await?;
    let victim = match fault {
        // No leader follows the present one.
        HiddenFault::LostLogs => Target::Node(find_node(testbed, victim).await?),
        _ => victim,
    };
    inject(testbed, fault).await?;
    sleep(duration).await;

    let output = testbed.cluster.ctl("health").await?;
    let health = String::from_utf8_lossy(&output.out).trim().to_owned();
    ensure!(matches!(output.code, Some(0 | 2 | 3)), "health has reached nobody: {health}{}", output.err);
    let mut events = format!("health says {health:?}");
    if health.contains(HAS_SPARE) {
        let node = find_node(testbed, victim).await?;
        testbed.kill(node)?;
        events.push_str(&format!(", n{} is killed", node + 1));
    }
    let started_at = Instant::now();
    let opened = timeout(OPEN_TIMEOUT, exchange(testbed, &client)).await;
    opened.map_err(anyhow::Error::from).flatten().with_context(|| format!("{events}, and no mail opens"))?;
    events.push_str(&format!(", and a mail opens within {:.1?}", started_at.elapsed()));
    if fault == HiddenFault::LostLogs {
        start_new_log(testbed).await?;
        events.push_str(&format!(", with {} direct verdicts so far", testbed.cluster.direct_verdict_count()));
    }
    heal(testbed).await?;
    // A false alarm in a busy cluster, or other wording, would otherwise disable the invariant.
    let has_spare = async || {
        let output = testbed.cluster.ctl("health").await.ok()?;
        String::from_utf8_lossy(&output.out).contains(HAS_SPARE).then_some(())
    };
    eventually("a spare member after the fault", has_spare).await?;
    Ok(events)
}

async fn find_node(testbed: &FaultCluster, target: Target) -> anyhow::Result<usize> {
    match target {
        Target::Node(node) => Ok(node),
        Target::Leader => testbed.wait_for_leader().await,
    }
}

async fn heal(testbed: &mut FaultCluster) -> anyhow::Result<()> {
    testbed.heal().await?;
    testbed.wait_all_ready().await
}

/// Follows the runbook for a stopped log.
async fn start_new_log(testbed: &mut FaultCluster) -> anyhow::Result<()> {
    testbed.heal().await?;
    wait_for_epoch_start(&testbed.cluster.reconfigure(&["key", "refresh"]).await?).await;
    Ok(())
}

async fn inject(testbed: &mut FaultCluster, fault: HiddenFault) -> anyhow::Result<()> {
    let nodes = testbed.cluster.nodes.len();
    match fault {
        HiddenFault::DeadResolver { count } => {
            (0..nodes).for_each(|node| testbed.resolvers.silence(node, count))
        }
        HiddenFault::LargePacketsLost { target, paths } => {
            let node = find_node(testbed, target).await?;
            (1..=paths)
                .for_each(|step| testbed.network.set_both(node, (node + step) % nodes, Link::WRONG_MTU));
        }
        HiddenFault::ForgottenConnections(target) => {
            testbed.network.forget_connections(find_node(testbed, target).await?);
            testbed.network.forget_connections(testbed.network.client_host());
        }
        HiddenFault::LostLogs => {
            // The final reads compare only the last epoch's logs.
            testbed.wait_for_equal_logs().await?;
            let leader = find_node(testbed, Target::Leader).await?;
            let victims = [(leader + 1) % nodes, leader];
            victims.into_iter().try_for_each(|node| testbed.kill(node))?;
            for node in victims {
                fs::remove_dir_all(testbed.cluster.epoch_config(node)?.data.join(DatabaseKind::Log.name()))?;
                testbed.cluster.launch(node)?;
            }
        }
    }
    Ok(())
}
