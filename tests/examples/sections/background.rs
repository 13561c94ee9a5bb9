//! Measures how background work reduces client throughput: creating missing tokens, a backup, a scrub, and retention.

use std::fmt::Write as _;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::ensure;
use fairpost_tests::{Cluster, Settings, binary};
use futures::future::try_join_all;
use tokio::process::Command;

use super::{CLIENTS, TURNS, filled, foreground_rate, launch, median};

/// A server begins to look for missing tokens only seconds after its start.
const LOAD_SECONDS: u64 = 12;
/// Longer than a run of the load, whose exchanges must not expire.
const LIFETIME_SECONDS: u64 = 60;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Work {
    Nothing,
    Tokens,
    Backup,
    Scrub,
    Retention,
}

pub(super) async fn section(exchanges: usize) -> anyhow::Result<String> {
    let short = Settings {
        grace_millis: 1000,
        longest_lifetime_seconds: LIFETIME_SECONDS,
        retention_seconds: LIFETIME_SECONDS + 1,
        ..Settings::default()
    };
    let mut expiring = filled(short, exchanges * 4, true).await?;
    let due = Instant::now() + Duration::from_secs(short.retention_seconds);
    let mut complete = filled(Settings::default(), exchanges, true).await?;
    let mut lacking = filled(Settings::default(), exchanges, false).await?;
    tokio::time::sleep_until(due.into()).await;
    let mut rows = [
        (Work::Nothing, "none", Vec::new()),
        (Work::Tokens, "making missing tokens", Vec::new()),
        (Work::Backup, "`backup save` on the same machine", Vec::new()),
        (Work::Scrub, "a scrub on every member", Vec::new()),
        (Work::Retention, "dropping evidence after the retention period", Vec::new()),
    ];
    for _ in 0..TURNS {
        for (work, _, rates) in &mut rows {
            let cluster = match work {
                Work::Nothing | Work::Backup | Work::Scrub => &mut complete,
                Work::Tokens => &mut lacking,
                Work::Retention => &mut expiring,
            };
            rates.extend(Box::pin(rate_beside(cluster, *work)).await?);
        }
    }
    let mut text = format!(
        "## Background work\n\nWhile {CLIENTS} clients send requests, a background job processes {exchanges} stored \
         mails (four times as many for the job that deletes expired data). The background jobs are measured in turn, \
         {TURNS} times each. The table shows the cluster's median throughput while each job was \
         running. For the throughput while a new member catches up, see the section [History](#history).\n\n\
         | background work | turns | verdicts/s | of the rate without |\n| --- | --: | --: | --: |\n"
    );
    let rows = rows.map(|(_, name, rates)| (name, rates.len(), median(rates)));
    let [(.., without), ..] = rows;
    for (name, turns, rate) in rows {
        writeln!(text, "| {name} | {turns} | {rate:.0} | {:.2} |", rate / without)?;
    }
    Ok(text)
}

/// The cluster runs only for its turn: its background work would slow the others. None if it did no such work.
async fn rate_beside(cluster: &mut Cluster, work: Work) -> anyhow::Result<Option<f64>> {
    launch(cluster).await?;
    // Every start begins a scrub, which must not count as the usual rate.
    if matches!(work, Work::Nothing | Work::Backup) {
        scrub(cluster).await?;
    }
    let rate = tokio::select! {
        rate = foreground_rate(cluster, LOAD_SECONDS) => rate?,
        failed = save_backups(cluster), if work == Work::Backup => return failed.map(Some),
        failed = keep_scrubbing(cluster), if work == Work::Scrub => return failed.map(Some),
    };
    let metrics = try_join_all((0..4).map(|member| cluster.metrics(member))).await?.concat();
    let sum = |name: &str| -> f64 {
        let samples = metrics.lines().filter(|line| line.starts_with(name));
        samples.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum()
    };
    let done = match work {
        Work::Tokens => sum("fairpost_token_batch_size_sum") - sum("fairpost_verdicts_total"),
        Work::Retention => sum("fairpost_evidence_dropped_total"),
        Work::Nothing | Work::Backup | Work::Scrub => 1.0,
    };
    eprintln!("{work:?}: {rate:.0} verdicts/s beside {done} pieces of work");
    for member in 0..4 {
        cluster.stop(member).await?;
    }
    Ok((done > 0.0).then_some(rate))
}

async fn scrub(cluster: &Cluster) -> anyhow::Result<()> {
    let mut scrub = Command::new(binary("fairpostctl"));
    scrub.args(["storage", "scrub", "--timeout", "20", "--dir"]).arg(cluster.path());
    let status = scrub.stdout(Stdio::null()).kill_on_drop(true).status().await?;
    ensure!(status.success(), "storage scrub: {status}");
    Ok(())
}

/// Returns only if a scrub fails.
async fn keep_scrubbing(cluster: &Cluster) -> anyhow::Result<f64> {
    loop {
        scrub(cluster).await?;
    }
}

/// Saves one full backup after the other. Returns only if one fails.
async fn save_backups(cluster: &Cluster) -> anyhow::Result<f64> {
    loop {
        let backup = tempfile::tempdir_in(cluster.path())?;
        let mut save = Command::new(binary("fairpostctl"));
        save.args(["backup", "save", "--timeout", "20", "--dir"]).arg(cluster.path()).arg(backup.path());
        let status = save.stdout(Stdio::null()).kill_on_drop(true).status().await?;
        // With 2 the newest verdicts lacked their tokens.
        ensure!(matches!(status.code(), Some(0 | 2)), "backup save: {status}");
    }
}
