//! Injects and heals the nemesis test's faults.

use std::time::{Duration, Instant};

use fairpost_tests::fault_injection::{Fault, FaultCluster, Link, Target};

/// How long a slow disk stalls, and works in between.
const DISK_STALL: Duration = Duration::from_millis(300);

/// Injects a fault in addition to the `concurrent` ones. Returns the affected node, or an arbitrary index if the fault
/// targets no single node. Returns `None` if the fault cannot be injected, because the node is already down, its disk
/// has another fault, or it targets the leader and there is none.
pub(super) async fn inject(
    testbed: &mut FaultCluster,
    fault: Fault,
    concurrent: &[(Fault, Option<usize>)],
) -> anyhow::Result<Option<usize>> {
    let Some(node) = find_victim(testbed, fault).await else { return Ok(None) };
    if fault.is_disk_fault() && testbed.lost_node == Some(node) {
        return Ok(None);
    }
    if fault.is_disk_fault()
        && concurrent.iter().any(|(other, victim)| other.is_disk_fault() && *victim == Some(node))
    {
        return Ok(None);
    }
    let is_running = testbed.is_running(node)?;
    match fault {
        Fault::Kill(_) if is_running => testbed.kill(node)?,
        Fault::Stop(_) if is_running => testbed.cluster.signal(node, "STOP")?,
        Fault::Kill(_) | Fault::Stop(_) | Fault::Hidden { .. } => return Ok(None),
        Fault::KillAll => {
            for node in 0..testbed.cluster.nodes.len() {
                if testbed.is_running(node)? {
                    testbed.kill(node)?;
                }
            }
        }
        Fault::Isolate(_) => testbed.network.isolate(node),
        Fault::Mute(_) => others(testbed, node).for_each(|other| testbed.network.set(node, other, Link::CUT)),
        Fault::Deaf(_) => others(testbed, node).for_each(|other| testbed.network.set(other, node, Link::CUT)),
        Fault::Split(one, other) => testbed.network.partition(&[one, other]),
        Fault::DelayAndLoss(millis, percent) => {
            let delay = Duration::from_millis(millis);
            let loss = f64::from(percent) / 100.0;
            let link = Link { delay, jitter: delay / 2, loss, ..Link::CLEAR };
            for one in 0..testbed.cluster.nodes.len() {
                others(testbed, one).for_each(|other| testbed.network.set(one, other, link));
            }
        }
        Fault::Clock(_, offset) => testbed.clocks[node].set_offset(offset)?,
        Fault::FullDisk(_) => {
            // Restart the node on a nearly full disk, so that it has no preallocated space.
            if is_running {
                testbed.kill(node)?;
            }
            testbed.disks[node].fill_except(256 << 10)?;
            testbed.cluster.launch(node)?;
            // Also take the space that the node frees at its start.
            tokio::time::sleep(DISK_STALL).await;
            testbed.disks[node].fill()?;
        }
        Fault::BrokenDisk(_) => testbed.disks[node].fail()?,
        Fault::SlowDisk(_) | Fault::HungDisk(_) => testbed.disks[node].freeze()?,
    }
    Ok(Some(node))
}

fn others(testbed: &FaultCluster, node: usize) -> impl Iterator<Item = usize> + use<> {
    (0..testbed.cluster.nodes.len()).filter(move |other| *other != node)
}

async fn find_victim(testbed: &FaultCluster, fault: Fault) -> Option<usize> {
    match fault {
        Fault::Kill(target)
        | Fault::Stop(target)
        | Fault::Isolate(target)
        | Fault::Mute(target)
        | Fault::Deaf(target)
        | Fault::Clock(target, _)
        | Fault::FullDisk(target)
        | Fault::BrokenDisk(target)
        | Fault::SlowDisk(target)
        | Fault::HungDisk(target) => match target {
            Target::Node(node) => Some(node),
            Target::Leader => testbed.leader().await,
        },
        Fault::KillAll | Fault::Split(..) | Fault::DelayAndLoss(..) => Some(0),
        // `spare::check` injects and heals these.
        Fault::Hidden { .. } => None,
    }
}

/// Waits for `duration`, and meanwhile stalls the slow disks repeatedly.
pub(super) async fn sustain(
    testbed: &mut FaultCluster,
    injected: &[(Fault, Option<usize>)],
    duration: Duration,
) -> anyhow::Result<()> {
    let slow_nodes: Vec<usize> = injected
        .iter()
        .filter_map(|(fault, victim)| victim.filter(|_| matches!(fault, Fault::SlowDisk(_))))
        .collect();
    let end = Instant::now() + duration;
    while let Some(remaining) = end.checked_duration_since(Instant::now()) {
        if slow_nodes.is_empty() {
            tokio::time::sleep(remaining).await;
            continue;
        }
        tokio::time::sleep(DISK_STALL.min(remaining)).await;
        for node in &slow_nodes {
            testbed.disks[*node].thaw()?;
        }
        tokio::time::sleep(DISK_STALL.min(remaining)).await;
        for node in &slow_nodes {
            testbed.disks[*node].freeze()?;
        }
    }
    Ok(())
}

pub(super) async fn heal(
    testbed: &mut FaultCluster,
    fault: Fault,
    victim: Option<usize>,
) -> anyhow::Result<()> {
    let Some(node) = victim else { return Ok(()) };
    match fault {
        Fault::Kill(_) | Fault::KillAll => launch_stopped_nodes(testbed)?,
        Fault::Stop(_) => {
            if testbed.cluster.nodes[node].process_id().is_some() {
                testbed.cluster.signal(node, "CONT")?;
            }
        }
        Fault::Isolate(_) | Fault::Mute(_) | Fault::Deaf(_) | Fault::Split(..) | Fault::DelayAndLoss(..) => {
            testbed.network.set_all(Link::CLEAR);
        }
        Fault::Clock(..) => testbed.clocks[node].set_offset(0)?,
        Fault::FullDisk(_) => {
            testbed.disks[node].remove_ballast()?;
            launch_stopped_nodes(testbed)?;
        }
        Fault::BrokenDisk(_) => repair(testbed, node).await?,
        Fault::SlowDisk(_) | Fault::HungDisk(_) => testbed.disks[node].thaw()?,
        Fault::Hidden { .. } => {}
    }
    Ok(())
}

fn launch_stopped_nodes(testbed: &mut FaultCluster) -> anyhow::Result<()> {
    for node in 0..testbed.cluster.nodes.len() {
        if !testbed.is_running(node)? && testbed.lost_node != Some(node) {
            testbed.cluster.launch(node)?;
        }
    }
    Ok(())
}

/// Checks and remounts a broken disk. Kills its node first, unless that has exited.
async fn repair(testbed: &mut FaultCluster, node: usize) -> anyhow::Result<()> {
    if testbed.is_running(node)? {
        testbed.kill(node)?;
    }
    testbed.disks[node].repair()?;
    launch_stopped_nodes(testbed)
}
