//! Measures the cost of a reconfiguration for different numbers of stored exchanges.

use std::collections::{HashSet, VecDeque};
use std::fmt::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use fairpost_node::store::MAX_LINKED_LEDGERS;
use fairpost_proto::ids::{Protocol, Span};
use fairpost_tests::release::Release;
use fairpost_tests::{Cluster, Parties, Settings, begun, disk_usage, open, peak_memory};
use tokio::time::sleep;

use super::{filled, foreground_rate, launch};

/// So many mails are open at any time.
const OPEN: usize = 400;
/// The pause between two mails.
const PAUSE: Duration = Duration::from_millis(20);
/// The time between the restart and the first change.
const SETTLE: Duration = Duration::from_secs(30);

/// What one cluster has cost.
struct Costs {
    /// The longest waits in seconds: in a rolling restart, and in two changes.
    restart: f64,
    changes: [f64; 2],
    /// From each change's start until the old epoch has retired.
    retired: [f64; 2],
    /// The peak memory of any server in MB: before the changes, and with them.
    memory: [f64; 2],
    /// The most that a server's data directory grows in the two changes, in MB.
    disk: f64,
    /// How many archived ledgers a server has before the two changes.
    archived: usize,
    /// Seconds that a server takes to stop, and to be ready again, after both changes.
    stop_and_start: [f64; 2],
}

pub(super) async fn section(small: usize, large: usize) -> anyhow::Result<String> {
    let mut clusters = Vec::new();
    for (nodes, exchanges, past_epochs) in
        [(4, small, 0), (4, large, 0), (4, small, MAX_LINKED_LEDGERS), (10, small, 0)]
    {
        let settings = Settings { nodes, skew_millis: 2000, ..Settings::default() };
        clusters.push((exchanges, past_epochs, filled(settings, exchanges, true).await?));
    }
    // Writing the filled data back would stall the servers' syncs half a minute later.
    ensure!(std::process::Command::new("sync").status()?.success(), "sync failed");
    eprintln!("the clusters are filled");
    let mut text = format!(
        "## Reconfiguration\n\nOne client accepts a mail every {} ms, while {OPEN} other mails are pending. The \
         benchmark restarts the servers one at a time, waits {} s, and then rotates the key shares twice. It times \
         each rotation until the servers have deleted the old Raft group's databases. One test cluster already has \
         the [archives of {MAX_LINKED_LEDGERS} earlier reconfigurations](../operating/reconfiguration.md#epochs), \
         the most that a \
         server keeps open. A reconfiguration needs extra disk space mostly because the new Raft group has its own \
         emergency reserve.\n\n\
         | servers | stored | archived databases | longest wait in the restart (s) | in the two changes (s) | \
         until retired (s) | peak memory before, with the changes (MB) | peak extra disk (MB) | \
         a server stops, starts (s) |\n| --- | --: | --: | --: | --: | --: | --: | --: | --: |\n",
        PAUSE.as_millis(),
        SETTLE.as_secs()
    );
    let mut worst = Vec::new();
    for (exchanges, past_epochs, mut cluster) in clusters {
        let Costs {
            restart,
            changes: [one, two],
            retired: [first, second],
            memory: [before, peak],
            disk,
            archived,
            stop_and_start: [stop, start],
        } = Box::pin(measure(&mut cluster, past_epochs)).await?;
        let row = format!(
            "| {} | {exchanges} | {archived} | {restart:.2} | {one:.2}, {two:.2} | {first:.0}, {second:.0} | \
             {before:.0}, {peak:.0} | {disk:.0} | {stop:.1}, {start:.1} |",
            cluster.nodes.len()
        );
        eprintln!("{row}");
        writeln!(text, "{row}")?;
        worst.push((one.max(two), peak, disk));
    }
    if let [(wait, memory, disk), (large_wait, large_memory, large_disk), ..] = worst[..] {
        let (wait, memory, disk) = (large_wait / wait, large_memory / memory, large_disk / disk);
        writeln!(
            text,
            "\nWith {large} stored mails instead of {small}, a reconfiguration delays requests {wait:.2} times as \
             long, and needs {memory:.2} times the memory and {disk:.2} times the extra disk space."
        )?;
    }
    Ok(text)
}

async fn measure(cluster: &mut Cluster, past_epochs: usize) -> anyhow::Result<Costs> {
    launch(cluster).await?;
    // A server scans a filled ledger once. One that has decided the mails itself did so as it went.
    while !(0..cluster.nodes.len())
        .all(|node| cluster.log(node).contains("has a complete proof of every mail"))
    {
        sleep(Duration::from_secs(1)).await;
    }
    for _ in 0..past_epochs {
        let applied = cluster.change(&["key", "refresh"]).await?;
        // The old epoch runs for another 20 s. Without these mails its ledger would be merged at the next change.
        foreground_rate(cluster, 17).await?;
        begun(&applied).await;
        for node in 0..cluster.nodes.len() {
            cluster.retired(node).await?;
        }
    }
    let memory = |cluster: &Cluster| {
        let peaks = cluster.nodes.iter().filter_map(|node| peak_memory(node.process()?));
        peaks.max().unwrap_or_default() as f64 / 1e6
    };
    let restart = async |cluster: &mut Cluster| rolling_restart(cluster, &Release::today()).await;
    let ((), restart) = under_load(cluster, restart).await?;
    // The restart sets off compactions, which would otherwise count against the first change.
    let settle = async |_: &mut Cluster| {
        sleep(SETTLE).await;
        Ok(())
    };
    let ((), settling) = under_load(cluster, settle).await?;
    eprintln!("the longest wait after the restart was {settling:.2} s");
    let (before, data) = (memory(cluster), cluster.data(0));
    let disk_before = disk_usage(&data, &mut HashSet::new());
    let mut disk_peak = disk_before;
    let archived =
        (0..past_epochs).filter(|epoch| data.join(format!("history/epoch-{epoch}")).exists()).count();
    let changes =
        async { anyhow::Ok([under_load(cluster, refresh).await?, under_load(cluster, refresh).await?]) };
    let watch_disk = async {
        loop {
            disk_peak = disk_peak.max(disk_usage(&data, &mut HashSet::new()));
            sleep(Duration::from_millis(200)).await;
        }
    };
    let [(first, one), (second, two)] = tokio::select! {
        changes = Box::pin(changes) => changes?,
        never = watch_disk => never,
    };
    let (peak, began) = (memory(cluster), Instant::now());
    cluster.stop(0).await?;
    let stopped = Instant::now();
    cluster.launch(0)?;
    cluster.ready(0).await?;
    let stop_and_start = [stopped - began, stopped.elapsed()].map(|took| took.as_secs_f64());
    Ok(Costs {
        restart,
        changes: [one, two],
        retired: [first, second],
        memory: [before, peak],
        disk: (disk_peak - disk_before) as f64 / 1e6,
        archived,
        stop_and_start,
    })
}

/// Returns the seconds from the next epoch's start until the old one has retired.
async fn refresh(cluster: &mut Cluster) -> anyhow::Result<f64> {
    begun(&cluster.change(&["key", "refresh"]).await?).await;
    let began = Instant::now();
    for node in 0..cluster.nodes.len() {
        cluster.retired(node).await?;
    }
    Ok(began.elapsed().as_secs_f64())
}

/// Drains each server in turn, and restarts it with this release's binaries.
pub(super) async fn rolling_restart(cluster: &mut Cluster, release: &Release) -> anyhow::Result<()> {
    for server in 0..cluster.nodes.len() {
        let node = cluster.nodes.get_mut(server).context("no such server")?;
        node.run_program(release.program("fairpostd"));
        let drain = format!("member drain {} --timeout 20 --dir", node.name);
        let directory = cluster.path().display().to_string();
        let drained = release.run("fairpostctl", drain.split(' ').chain([&*directory])).await?;
        ensure!(drained.code == Some(0), "{drained:?}");
        cluster.stop(server).await?;
        cluster.launch(server)?;
        cluster.ready(server).await?;
    }
    Ok(())
}

/// Runs `work` under client load. Returns its result, and the longest time in seconds that opening a mail took.
pub(super) async fn under_load<T>(
    cluster: &mut Cluster,
    work: impl AsyncFnOnce(&mut Cluster) -> anyhow::Result<T>,
) -> anyhow::Result<(T, f64)> {
    let (people, client, trust) = (Parties::new(cluster)?, cluster.client(0)?, cluster.trust.clone());
    let seal = || people.seal_for(&trust, Protocol::Cmp2, Span::from_seconds(3600));
    let mut mails = (0..OPEN).map(|_| seal()).collect::<anyhow::Result<VecDeque<_>>>()?;
    let mut exchange = async || {
        mails.push_back(seal()?);
        let began = Instant::now();
        open(&client, &people, &mut mails.pop_front().context("no mail")?).await?;
        anyhow::Ok(began.elapsed().as_secs_f64())
    };
    // The first one makes the connections.
    exchange().await?;
    let (mut longest, is_done) = (0.0_f64, std::cell::Cell::new(false));
    let load = async {
        while !is_done.get() {
            let waited = exchange().await?;
            if waited > longest.max(0.05) {
                eprintln!("{}: a mail took {waited:.3} s", fairpost::now());
            }
            longest = longest.max(waited);
            sleep(PAUSE).await;
        }
        anyhow::Ok(())
    };
    let working = async { work(cluster).await.inspect(|_| is_done.set(true)) };
    let (done, ()) = tokio::try_join!(Box::pin(working), Box::pin(load))?;
    Ok((done, longest))
}
