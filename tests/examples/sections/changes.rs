//! What a reconfiguration costs, by the number of stored exchanges.

use std::collections::VecDeque;
use std::fmt::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use fairpost_proto::ids::{Protocol, Span};
use fairpost_tests::release::Release;
use fairpost_tests::{Cluster, People, Settings, begun, open, peak_memory};
use tokio::time::sleep;

use super::{filled, launch};

/// So many mails are open at any time.
const OPEN: usize = 400;
/// The pause between two mails.
const PAUSE: Duration = Duration::from_millis(20);

/// What one cluster has cost.
struct Costs {
    /// The longest waits in seconds: in a rolling restart, and in two changes.
    restart: f64,
    changes: [f64; 2],
    /// From each change's start until the old epoch has retired.
    retired: [f64; 2],
    /// The peak memory of any server in MB: before the changes, and with them.
    memory: [f64; 2],
    /// Seconds that a server takes to stop, and to be ready again, after both changes.
    stop_and_start: [f64; 2],
}

pub(super) async fn section(small: usize, large: usize) -> anyhow::Result<String> {
    let mut clusters = Vec::new();
    for (nodes, exchanges, is_control) in
        [(4, small, false), (4, large, false), (4, small, true), (10, small, false)]
    {
        let settings = Settings { nodes, skew_millis: 2000, ..Settings::default() };
        clusters.push((exchanges, is_control, filled(settings, exchanges, true).await?));
    }
    eprintln!("the clusters are filled");
    let mut text = format!(
        "## Reconfiguration\n\nOne client opens a mail every {} ms, each {OPEN} mails after it was sealed. Each \
         cluster is \
         restarted one server at a time, and then rotates its key shares twice. The first rotation copies all stored \
         mails into the history database, whereas the second finds them there. Each reconfiguration is measured until \
         the old epoch has retired, which deletes its databases. Serving mails \
         for longer fills write buffers and caches, so a small *control* cluster stays under load after its first \
         change \
         for as long as the large cluster did.\n\n\
         | servers | stored | longest wait in the restart (s) | in the two changes (s) | until retired (s) | \
         peak memory before, with the changes (MB) | a server stops, starts (s) |\n| --- | --: | --: | --: | --: | --: | --: |\n",
        PAUSE.as_millis()
    );
    let (mut worst, mut previous_duration) = (Vec::new(), Duration::ZERO);
    for (exchanges, is_control, mut cluster) in clusters {
        let (label, min_duration) =
            if is_control { (" (control)", previous_duration) } else { ("", Duration::ZERO) };
        let Costs {
            restart,
            changes: [one, two],
            retired: [first, second],
            memory: [before, peak],
            stop_and_start: [stop, start],
        } = Box::pin(measure(&mut cluster, min_duration)).await?;
        previous_duration = Duration::from_secs_f64(first);
        let row = format!(
            "| {} | {exchanges}{label} | {restart:.2} | {one:.2}, {two:.2} | {first:.0}, {second:.0} | {before:.0}, {peak:.0} | {stop:.1}, {start:.1} |",
            cluster.nodes.len()
        );
        eprintln!("{row}");
        writeln!(text, "{row}")?;
        worst.push((one.max(two), peak));
    }
    if let [(wait, memory), (large_wait, large_memory), (control_wait, control_memory), ..] = worst[..] {
        let (wait, memory) = (large_wait / wait, large_memory / memory);
        let (control_wait, control_memory) = (large_wait / control_wait, large_memory / control_memory);
        writeln!(
            text,
            "\nWith {large} exchanges the longest wait is {wait:.2} times that with {small}, and the peak memory \
         {memory:.2} \
             times. Compared with the control cluster, the ratios are {control_wait:.2} and {control_memory:.2}."
        )?;
    }
    Ok(text)
}

/// The load continues for at least `min_duration` after the first change.
async fn measure(cluster: &mut Cluster, min_duration: Duration) -> anyhow::Result<Costs> {
    launch(cluster).await?;
    let memory = |cluster: &Cluster| {
        let peaks = cluster.nodes.iter().filter_map(|node| peak_memory(node.process()?));
        peaks.max().unwrap_or_default() as f64 / 1e6
    };
    let restart = async |cluster: &mut Cluster| rolling_restart(cluster, &Release::today()).await;
    let ((), restart) = under_load(cluster, restart).await?;
    let before = memory(cluster);
    let first_change = async |cluster: &mut Cluster| {
        let retired = refresh(cluster).await?;
        sleep(min_duration.saturating_sub(Duration::from_secs_f64(retired))).await;
        Ok(retired)
    };
    let (first, one) = under_load(cluster, first_change).await?;
    let (second, two) = under_load(cluster, refresh).await?;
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
        stop_and_start,
    })
}

/// Returns the seconds from the next epoch's start until the old one has retired.
async fn refresh(cluster: &mut Cluster) -> anyhow::Result<f64> {
    begun(&cluster.change(&["key", "refresh"]).await?).await;
    let began = Instant::now();
    for node in 0..cluster.nodes.len() {
        // Archiving a large epoch takes longer than a test would wait.
        while let Err(error) = cluster.retired(node).await {
            ensure!(began.elapsed() < Duration::from_secs(3600), error);
        }
    }
    Ok(began.elapsed().as_secs_f64())
}

/// Drains and restarts each server, with the programs of this release.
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

/// What `work` gives, and the most seconds that a mail took to open meanwhile.
pub(super) async fn under_load<T>(
    cluster: &mut Cluster,
    work: impl AsyncFnOnce(&mut Cluster) -> anyhow::Result<T>,
) -> anyhow::Result<(T, f64)> {
    let (people, client, trust) = (People::new(cluster)?, cluster.client(0)?, cluster.trust.clone());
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
