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
    world: &mut FaultCluster,
    fault: HiddenFault,
    victim: Target,
    duration: Duration,
) -> anyhow::Result<String> {
    heal(world).await?;
    if matches!(fault, HiddenFault::DeadResolver { .. }) {
        // Closes the Raft connections between followers, which earlier elections have left open.
        world.restart_followers().await?;
    }
    // This client keeps its connections through the fault, as a gateway does.
    let client = world.cluster.client(0)?;
    exchange(world, &client).await?;
    inject(world, fault).await?;
    sleep(duration).await;

    let output = world.cluster.ctl("health").await?;
    let health = String::from_utf8_lossy(&output.out).trim().to_owned();
    ensure!(matches!(output.code, Some(0 | 2 | 3)), "health has reached nobody: {health}{}", output.err);
    let mut events = format!("health says {health:?}");
    if health.contains(HAS_SPARE) {
        let node = find_node(world, victim).await?;
        world.kill(node)?;
        events.push_str(&format!(", n{} is killed", node + 1));
    }
    let started_at = Instant::now();
    let opened = timeout(OPEN_TIMEOUT, exchange(world, &client)).await;
    opened.map_err(anyhow::Error::from).flatten().with_context(|| format!("{events}, and no mail opens"))?;
    events.push_str(&format!(", and a mail opens within {:.1?}", started_at.elapsed()));
    if fault == HiddenFault::LostLogs {
        start_new_log(world).await?;
        events.push_str(&format!(", with {} direct verdicts so far", world.cluster.direct_verdict_count()));
    }
    heal(world).await?;
    // A false alarm in a busy cluster, or other wording, would otherwise disable the invariant.
    let has_spare = async || {
        let output = world.cluster.ctl("health").await.ok()?;
        String::from_utf8_lossy(&output.out).contains(HAS_SPARE).then_some(())
    };
    eventually("a spare member after the fault", has_spare).await?;
    Ok(events)
}

async fn find_node(world: &FaultCluster, target: Target) -> anyhow::Result<usize> {
    match target {
        Target::Node(node) => Ok(node),
        Target::Leader => world.wait_for_other_leader(usize::MAX).await,
    }
}

async fn heal(world: &mut FaultCluster) -> anyhow::Result<()> {
    world.heal().await?;
    for node in 0..world.cluster.nodes.len() {
        world.cluster.wait_ready(node).await?;
    }
    Ok(())
}

/// Follows the runbook for a stopped log.
async fn start_new_log(world: &mut FaultCluster) -> anyhow::Result<()> {
    world.heal().await?;
    wait_for_epoch_start(&world.cluster.reconfigure(&["key", "refresh"]).await?).await;
    Ok(())
}

async fn inject(world: &mut FaultCluster, fault: HiddenFault) -> anyhow::Result<()> {
    let nodes = world.cluster.nodes.len();
    match fault {
        HiddenFault::DeadResolver { count } => {
            (0..nodes).for_each(|node| world.resolvers.silence(node, count))
        }
        HiddenFault::LargePacketsLost { target, paths } => {
            let node = find_node(world, target).await?;
            (1..=paths).for_each(|step| world.network.set_both(node, (node + step) % nodes, Link::WRONG_MTU));
        }
        HiddenFault::ForgottenConnections(target) => {
            world.network.forget_connections(find_node(world, target).await?);
            world.network.forget_connections(world.network.client_host());
        }
        HiddenFault::LostLogs => {
            // The final reads compare only the last epoch's logs.
            world.wait_for_equal_logs().await?;
            let leader = find_node(world, Target::Leader).await?;
            let victims = [(leader + 1) % nodes, leader];
            victims.into_iter().try_for_each(|node| world.kill(node))?;
            for node in victims {
                fs::remove_dir_all(world.cluster.epoch_config(node)?.data.join(DatabaseKind::Log.name()))?;
                world.cluster.launch(node)?;
            }
        }
    }
    Ok(())
}
