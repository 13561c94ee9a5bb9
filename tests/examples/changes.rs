//! Measures changes and backups, and writes that section of a page: `changes PAGE [EXCHANGES]`.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context as _, ensure};
use fairpost_proto::ids::{Protocol, Span};
use fairpost_tests::{Cluster, People, Settings, begun, bytes_in, open, run};

const HEADING: &str = "## Changes and backups\n";
/// How often each thing is measured.
const TURNS: usize = 3;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let mut arguments = std::env::args().skip(1);
    let page: PathBuf = arguments.next().context("usage: changes PAGE [EXCHANGES]")?.into();
    let exchanges = arguments.next().map_or(Ok(10_000), |number| number.parse())?;
    let profile =
        if std::env::current_exe()?.iter().any(|part| part == "release") { "release" } else { "dev" };
    let mut text = format!(
        "{HEADING}\n`cargo run -p fairpost-tests --example changes -- docs/performance.md` measures this, as `make bench` does for release. \
         Here: `{profile}` profile, {} cores; the medians of {TURNS} turns stand here. While all shares are renewed, one client opens one \
         mail after the other, from before `key refresh` until the new epoch decides.\n\n\
         | servers | from `key refresh` to the end of `change apply` (s) | longest pause between two verdicts (s) |\n| --- | --: | --: |\n",
        std::thread::available_parallelism()?
    );
    for servers in [4, 10] {
        let (mut changes, mut pauses) = (Vec::new(), Vec::new());
        for _ in 0..TURNS {
            let (change, pause) = Box::pin(refresh(servers)).await?;
            changes.push(change);
            pauses.push(pause);
        }
        writeln!(text, "| {servers} | {:.1} | {:.2} |", median(changes), median(pauses))?;
    }
    text.push_str(&Box::pin(backups(exchanges)).await?);
    print!("{text}");
    put(&page, &text)
}

/// How many seconds new shares take, and the longest between two verdicts meanwhile.
async fn refresh(nodes: usize) -> anyhow::Result<(f64, f64)> {
    let mut cluster = Cluster::start(Settings { nodes, skew_millis: 2000, ..Settings::default() }).await?;
    let (people, client, trust) = (People::new(&cluster)?, cluster.client(0)?, cluster.trust.clone());
    let (mut longest, mut last) = (0.0_f64, None::<Instant>);
    let mut exchange = async || {
        open(&client, &people, &mut people.seal_for(&trust, Protocol::Cmp2, Span::from_seconds(3600))?)
            .await?;
        longest = longest.max(last.replace(Instant::now()).map_or(0.0, |last| last.elapsed().as_secs_f64()));
        anyhow::Ok(())
    };
    exchange().await?;
    let change = async {
        let began = Instant::now();
        let applied = cluster.change(&["key", "refresh"]).await?;
        let took = began.elapsed().as_secs_f64();
        begun(&applied).await;
        anyhow::Ok(took)
    };
    let load = async {
        loop {
            if let Err(error) = exchange().await {
                return error;
            }
        }
    };
    let took =
        tokio::select! { took = Box::pin(change) => took?, error = Box::pin(load) => return Err(error) };
    exchange().await?;
    Ok((took, longest))
}

/// Saves, verifies and restores so many exchanges, by turns with a plain copy of the same files.
async fn backups(exchanges: usize) -> anyhow::Result<String> {
    let mut cluster = Cluster::start(Settings { skew_millis: 2000, ..Settings::default() }).await?;
    let (dir, config) = (cluster.path(), cluster.path().join("n4/data/epochs/1"));
    let shown = dir.display();
    // A command may take only so long.
    for _ in 0..exchanges / 2000 {
        timed(&format!("bench --dir {shown} --clients 64 --exchanges 2000 --no-proof --warm-up 0")).await?;
    }
    cluster.change(&["key", "refresh"]).await?;
    cluster.stop(3).await?;
    let (backup, copy) = (dir.join("backup"), dir.join("copy"));
    let (mut seconds, mut megabytes) = ([const { Vec::new() }; 4], 0.0);
    for _ in 0..TURNS {
        let save = timed(&format!("backup save --dir {shown} --epoch 0 {shown}/backup")).await?;
        let verify = timed(&format!("backup verify --cluster {shown}/cluster.trust {shown}/backup")).await?;
        let restore =
            timed(&format!("backup restore --config {}/fairpostd.toml {shown}/backup", config.display()))
                .await?;
        for (all, one) in seconds.iter_mut().zip([copied(&backup, &copy)?, save, verify, restore]) {
            all.push(one);
        }
        megabytes = bytes_in(&backup)? as f64 / 1e6;
        [&backup, &copy, &config.join("data/archive")].into_iter().try_for_each(fs::remove_dir_all)?;
    }
    let rates = seconds.map(|seconds| megabytes / median(seconds));
    let mut text = format!(
        "\nA backup of {exchanges} exchanges has {megabytes:.0} MB. A restore verifies it first, and that checks each signature and token.\n\n\
         | | MB/s | exchanges/s | of the copy |\n| --- | --: | --: | --: |\n"
    );
    let [plain, ..] = rates;
    for (name, rate) in
        ["a plain copy, synced", "`backup save`", "`backup verify`", "`backup restore`"].iter().zip(rates)
    {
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

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or_default()
}

/// Puts the section before the page's last one, in the place of what it was.
fn put(page: &Path, section: &str) -> anyhow::Result<()> {
    let old = fs::read_to_string(page)?;
    let (before, last) = old.rsplit_once("\n## ").context("the page has no section")?;
    let before = before.split(HEADING).next().unwrap_or(before).trim_end();
    Ok(fs::write(page, format!("{before}\n\n{section}\n## {last}"))?)
}
