//! The demo's cluster: four servers on this machine, which stop when their owner is dropped.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use tokio::process::{Child, Command};
use tokio::time::sleep;

/// How long the servers may take to be ready.
const PATIENCE: Duration = Duration::from_secs(90);
const PAUSE: Duration = Duration::from_millis(200);
/// What `fairpostctl health` exits with where the cluster works: fine, or with a warning, as of a disk that is almost
/// full.
const WORKS: [Option<i32>; 2] = [Some(0), Some(2)];
const NAMES: [&str; 4] = ["n1", "n2", "n3", "n4"];

/// The running servers. They are killed when this is dropped.
pub(super) struct Servers {
    _processes: Vec<Child>,
}

/// Makes a cluster in `folder`/cluster and starts it; all of its servers are ready when this returns.
pub(super) async fn start(folder: &Path) -> anyhow::Result<Servers> {
    let port = free_base_port()?.to_string();
    let control = |arguments: &'static [&'static str]| control(folder, arguments);
    run(control(&["init", "--dir", "cluster", "--nodes", "4", "--shortest-lifetime-s", "1", "--base-port"])?
        .arg(port))
    .await?;
    let mut processes = Vec::new();
    for name in NAMES {
        let log = File::create(folder.join(format!("{name}.log")))?;
        let mut command = command("fairpostd")?;
        command.args(["run", "--config"]).arg(folder.join("cluster").join(name).join("fairpostd.toml"));
        processes.push(command.stdout(Stdio::null()).stderr(log).spawn()?);
    }
    run(&mut control(&["key", "ceremony", "--dir", "cluster"])?).await?;
    let end = Instant::now() + PATIENCE;
    while !WORKS.contains(&control(&["health", "--dir", "cluster"])?.output().await?.status.code()) {
        ensure!(Instant::now() < end, "the cluster did not become ready within {PATIENCE:?}");
        sleep(PAUSE).await;
    }
    Ok(Servers { _processes: processes })
}

fn control(folder: &Path, arguments: &[&str]) -> anyhow::Result<Command> {
    let mut command = command("fairpostctl")?;
    command.args(arguments).current_dir(folder);
    Ok(command)
}

/// A program beside this one, without the user's own settings, which would lead it elsewhere.
pub(super) fn command(name: &str) -> anyhow::Result<Command> {
    let program = beside(name)?;
    let mut command = Command::new(program);
    for (variable, _) in std::env::vars_os() {
        if variable.to_string_lossy().starts_with("FAIRPOST") {
            command.env_remove(variable);
        }
    }
    command.stdin(Stdio::null()).kill_on_drop(true);
    Ok(command)
}

fn beside(name: &str) -> anyhow::Result<PathBuf> {
    let path = std::env::current_exe()?.with_file_name(name);
    ensure!(path.is_file(), "{} is missing; build it with: cargo build --workspace --bins", path.display());
    Ok(path)
}

/// Runs a command, which must exit with 0. Gives its standard output.
pub(super) async fn run(command: &mut Command) -> anyhow::Result<String> {
    let name = command.as_std().get_program().to_string_lossy().into_owned();
    let output = command.output().await.with_context(|| name.clone())?;
    if !output.status.success() {
        bail!("{name}: {}", String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// A port after which the servers' ports are free now: `fairpostctl init` counts from it, and a hundred above it for
/// metrics.
fn free_base_port() -> anyhow::Result<u16> {
    use rand::Rng as _;
    for _ in 0..100 {
        let base = rand::thread_rng().gen_range(20_000..32_000);
        let mut ports = (1..=4).flat_map(|number| [base + number, base + 100 + number]);
        if ports.all(|port| std::net::TcpListener::bind(("127.0.0.1", port)).is_ok()) {
            return Ok(base);
        }
    }
    bail!("could not find eight free ports between 20000 and 32100")
}
