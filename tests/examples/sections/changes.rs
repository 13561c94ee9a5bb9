//! Reconfigurations, upgrades and backups.

use std::collections::VecDeque;
use std::fmt::Write as _;
use std::fs::{self, File};
use std::path::Path;
use std::time::Instant;

use anyhow::{Context as _, ensure};
use fairpost_proto::ids::{Protocol, Span};
use fairpost_tests::release::{RELEASED, Release};
use fairpost_tests::{Cluster, People, Settings, begun, bytes_in, has_archived, open, run};

use super::{TURNS, filled, launch, median};

/// So many mails are open at any time.
const OPEN: usize = 200;

pub(super) async fn section(exchanges: usize) -> anyhow::Result<String> {
    let mut text = format!(
        "## Changes and backups\n\nOne client opens one mail after the other, each {OPEN} mails after it was sealed, from \
         before `key refresh` until the old shares are erased. The hand-over takes longer the more the cluster has \
         decided; mails that are sealed after it has begun don't wait for it. These are the medians of {TURNS} turns.\n\n\
         | servers | exchanges before | from `key refresh` to the end of `change apply` (s) | longest pause between two verdicts (s) |\n\
         | --- | --: | --: | --: |\n"
    );
    for (servers, before) in [(4, 0), (4, exchanges), (10, 0)] {
        let (mut changes, mut pauses) = (Vec::new(), Vec::new());
        for _ in 0..TURNS {
            let (change, pause) = Box::pin(refresh(servers, before)).await?;
            changes.push(change);
            pauses.push(pause);
        }
        writeln!(text, "| {servers} | {before} | {:.1} | {:.2} |", median(changes), median(pauses))?;
    }
    text.push_str(&Box::pin(upgrades()).await?);
    text.push_str(&Box::pin(backups(exchanges)).await?);
    Ok(text)
}

/// What `work` gives, and the most seconds between two verdicts meanwhile.
async fn under_load<T>(
    cluster: &mut Cluster,
    work: impl AsyncFnOnce(&mut Cluster) -> anyhow::Result<T>,
) -> anyhow::Result<(T, f64)> {
    let (people, client, trust) = (People::new(cluster)?, cluster.client(0)?, cluster.trust.clone());
    let seal = || people.seal_for(&trust, Protocol::Cmp2, Span::from_seconds(3600));
    let mut mails = (0..OPEN).map(|_| seal()).collect::<anyhow::Result<VecDeque<_>>>()?;
    let (mut longest, mut last) = (0.0_f64, None::<Instant>);
    let mut exchange = async || {
        mails.push_back(seal()?);
        open(&client, &people, &mut mails.pop_front().context("no mail")?).await?;
        longest = longest.max(last.replace(Instant::now()).map_or(0.0, |last| last.elapsed().as_secs_f64()));
        anyhow::Ok(())
    };
    exchange().await?;
    let load = async {
        loop {
            if let Err(error) = exchange().await {
                return error;
            }
        }
    };
    let done = tokio::select! { done = Box::pin(work(cluster)) => done?, error = Box::pin(load) => return Err(error) };
    exchange().await?;
    Ok((done, longest))
}

/// A cluster that has decided so many exchanges.
async fn worked(nodes: usize, exchanges: usize) -> anyhow::Result<Cluster> {
    let settings = Settings { nodes, skew_millis: 2000, ..Settings::default() };
    if exchanges == 0 {
        return Cluster::start(settings).await;
    }
    let mut cluster = filled(settings, exchanges, true).await?;
    launch(&mut cluster).await?;
    Ok(cluster)
}

/// How many seconds new shares take, and the longest pause until the old ones are erased.
async fn refresh(nodes: usize, exchanges: usize) -> anyhow::Result<(f64, f64)> {
    under_load(&mut worked(nodes, exchanges).await?, async |cluster| {
        let began = Instant::now();
        let applied = cluster.change(&["key", "refresh"]).await?;
        let took = began.elapsed().as_secs_f64();
        begun(&applied).await;
        cluster.handed_over(&[]).await.map(|()| took)
    })
    .await
}

/// Restarts all servers of the released version one after the other: by turns with that version, and with today's.
async fn upgrades() -> anyhow::Result<String> {
    let old = Release::of(RELEASED)?.context("this clone does not have the released commit")?;
    let mut pauses = [const { Vec::new() }; 2];
    for _ in 0..TURNS {
        let mut cluster = old.cluster(Settings::default()).await?;
        for (pauses, release) in pauses.iter_mut().zip([old.clone(), Release::today()]) {
            let restart = async |cluster: &mut Cluster| {
                for server in 0..4 {
                    let drain = format!(
                        "member drain n{} --timeout 20 --dir {}",
                        server + 1,
                        cluster.path().display()
                    );
                    let drained = release.run("fairpostctl", drain.split(' ')).await?;
                    ensure!(drained.code == Some(0), "{drained:?}");
                    cluster.stop(server).await?;
                    cluster
                        .nodes
                        .get_mut(server)
                        .context("no such server")?
                        .run_program(release.program("fairpostd"));
                    cluster.launch(server)?;
                    cluster.ready(server).await?;
                }
                Ok(())
            };
            pauses.push(under_load(&mut cluster, restart).await?.1);
        }
    }
    let [restart, upgrade] = pauses.map(median);
    Ok(format!(
        "\nWhile four servers of 0.1.0 are drained and restarted one after the other, the longest pause is {restart:.2} s. \
         When each comes back with this version it is {upgrade:.2} s: {:.2} times as long.\n",
        upgrade / restart
    ))
}

/// Saves and restores so many exchanges, by turns with a plain copy of the same files.
async fn backups(exchanges: usize) -> anyhow::Result<String> {
    let mut cluster = worked(4, exchanges).await?;
    let (dir, config) = (cluster.path(), cluster.path().join("n4"));
    let shown = dir.display();
    cluster.change(&["key", "refresh"]).await?;
    for member in 0..4 {
        has_archived(&cluster, member).await?;
    }
    cluster.stop(3).await?;
    let (backup, copy) = (dir.join("backup"), dir.join("copy"));
    let (mut seconds, mut megabytes) = ([const { Vec::new() }; 3], 0.0);
    for _ in 0..TURNS {
        let save = timed(&format!("backup save --dir {shown} --epoch 0 {shown}/backup")).await?;
        fs::remove_dir_all(config.join("data/history"))?;
        let restore =
            timed(&format!("backup restore --config {}/fairpostd.toml {shown}/backup", config.display()))
                .await?;
        for (all, one) in seconds.iter_mut().zip([copied(&backup, &copy)?, save, restore]) {
            all.push(one);
        }
        megabytes = bytes_in(&backup)? as f64 / 1e6;
        [&backup, &copy].into_iter().try_for_each(fs::remove_dir_all)?;
    }
    let rates = seconds.map(|seconds| megabytes / median(seconds));
    let mut text = format!(
        "\nA backup of {exchanges} exchanges has {megabytes:.0} MB. Both commands verify a past epoch, as [`backup verify`](#history) does.\n\n\
         | | MB/s | exchanges/s | of the copy |\n| --- | --: | --: | --: |\n"
    );
    let [plain, ..] = rates;
    for (name, rate) in ["a plain copy, synced", "`backup save`", "`backup restore`"].iter().zip(rates) {
        writeln!(
            text,
            "| {name} | {rate:.1} | {:.0} | {:.4} |",
            rate / megabytes * exchanges as f64,
            rate / plain
        )?;
    }
    Ok(text)
}

/// How many seconds `fairpostctl` takes for this.
async fn timed(line: &str) -> anyhow::Result<f64> {
    let began = Instant::now();
    let ended = run("fairpostctl", line.split(' '), b"").await?;
    ensure!(ended.code == Some(0), "{line}: {ended:?}");
    Ok(began.elapsed().as_secs_f64())
}

/// How many seconds it takes until a copy of this folder is on disk.
fn copied(from: &Path, to: &Path) -> anyhow::Result<f64> {
    let began = Instant::now();
    fs::create_dir(to)?;
    for file in fs::read_dir(from)? {
        let file = file?;
        fs::copy(file.path(), to.join(file.file_name()))?;
        File::open(to.join(file.file_name()))?.sync_all()?;
    }
    Ok(began.elapsed().as_secs_f64())
}
