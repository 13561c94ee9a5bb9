//! The demo's cluster: four servers on this machine, which stop when their owner is dropped.

use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use fairpost::local_cluster::{COUNT, Servers, clear_settings, free_base_port, sibling_program};
use tokio::process::Command;
use tokio::time::sleep;

/// How long the servers may take to be ready.
const PATIENCE: Duration = Duration::from_secs(90);
const PAUSE: Duration = Duration::from_millis(200);
/// What `fairpostctl health` exits with where the cluster works: fine, or with a warning, as of a disk that is almost
/// full.
const WORKS: [Option<i32>; 2] = [Some(0), Some(2)];

/// Creates a cluster in the subdirectory `cluster` of `folder`, starts it, and waits until its servers are ready.
pub(super) async fn start(folder: &Path) -> anyhow::Result<Servers> {
    let port = free_base_port(COUNT)?.to_string();
    let control = |arguments: &'static [&'static str]| control(folder, arguments);
    run(control(&["init", "--dir", "cluster", "--nodes", "4", "--shortest-lifetime-s", "1", "--base-port"])?
        .arg(port))
    .await?;
    let mut servers = Servers::default();
    for number in 1..=COUNT {
        servers.start(&folder.join("cluster"), &format!("n{number}"), folder)?;
    }
    run(&mut control(&["key", "ceremony", "--dir", "cluster"])?).await?;
    let end = Instant::now() + PATIENCE;
    while !WORKS.contains(&control(&["health", "--dir", "cluster"])?.output().await?.status.code()) {
        ensure!(Instant::now() < end, "the cluster did not become ready within {PATIENCE:?}");
        sleep(PAUSE).await;
    }
    Ok(servers)
}

fn control(folder: &Path, arguments: &[&str]) -> anyhow::Result<Command> {
    let mut command = command("fairpostctl")?;
    command.args(arguments).current_dir(folder);
    Ok(command)
}

/// A command for a program in this executable's directory, without the user's settings, which would redirect it.
pub(super) fn command(name: &str) -> anyhow::Result<Command> {
    let mut command = Command::new(sibling_program(name)?);
    clear_settings(command.as_std_mut());
    command.stdin(Stdio::null()).kill_on_drop(true);
    Ok(command)
}

/// Runs a command, which must exit with 0, and returns its standard output.
pub(super) async fn run(command: &mut Command) -> anyhow::Result<String> {
    let name = command.as_std().get_program().to_string_lossy().into_owned();
    let output = command.output().await.with_context(|| name.clone())?;
    if !output.status.success() {
        bail!("{name}: {}", String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
