//! Measures client latency during rolling upgrades and restarts, and the speed of backup and restore.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::path::Path;
use std::time::Instant;

use anyhow::ensure;
use fairpost_tests::release::{OLDEST, Release};
use fairpost_tests::{Cluster, Settings, bytes_in, has_archived, run};

use super::changes::{rolling_restart, under_load};
use super::{TURNS, filled, launch, median};

pub(super) async fn section(exchanges: usize) -> anyhow::Result<String> {
    let mut text = "## Upgrades and backups\n".to_owned();
    text.push_str(&Box::pin(upgrades()).await?);
    text.push_str(&Box::pin(backups(exchanges)).await?);
    Ok(text)
}

/// Upgrades the servers of the released version one after the other, and then restarts them in the same way.
async fn upgrades() -> anyhow::Result<String> {
    let old = Release::of(OLDEST)?;
    let today = Release::today();
    let mut pauses = [const { Vec::new() }; 2];
    for _ in 0..TURNS {
        let mut cluster = old.cluster(Settings::default()).await?;
        for pauses in &mut pauses {
            let restart = async |cluster: &mut Cluster| rolling_restart(cluster, &today).await;
            pauses.push(under_load(&mut cluster, restart).await?.1);
        }
    }
    let [upgrade, restart] = pauses.map(median);
    Ok(format!(
        "\nDuring a rolling restart of four servers, each drained first, a recipient waits at most {restart:.2} s to \
         open a mail. During a rolling upgrade from version 0.1.0, a recipient waits at most {upgrade:.2} s. The \
         upgrade benchmark overstates the wait, because its 0.1.0 servers are a debug build.\n"
    ))
}

/// Saves and restores so many exchanges, by turns with a plain copy of the same files.
async fn backups(exchanges: usize) -> anyhow::Result<String> {
    let mut cluster = filled(Settings { skew_millis: 2000, ..Settings::default() }, exchanges, true).await?;
    launch(&mut cluster).await?;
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
        "\nA backup of the delivery records of {exchanges} mails takes {megabytes:.0} MB. Both `backup save` and \
         `backup restore` verify the delivery records from before the last reconfiguration, as \
         [`backup verify`](#history) does.\n\n\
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
