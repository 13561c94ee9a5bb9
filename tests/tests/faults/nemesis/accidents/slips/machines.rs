//! The servers, and the workstation on which the operator and the users run their commands. Each has its own clock.
//!
//! Time passes by moving all clocks, so that a run can wait for years. Commands have a user ID of their own, by which
//! the sandbox's routing rules keep them from some servers.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Instant;

use anyhow::{Context as _, ensure};
use fairpost_node::config::Config;
use fairpost_proto::ids::{Span, Timestamp};
use fairpost_tests::fault_injection::{Clock, command};
use fairpost_tests::{Cluster, Settings, binary, eventually, with_timeout};
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

use super::steps::{ALL, Servers};

/// Lets routing rules apply to the sandbox's loopback addresses too.
pub(super) fn enable_firewall() -> anyhow::Result<()> {
    command("ip", "rule add pref 100 lookup local".split(' '))?;
    command("ip", "rule del pref 0".split(' ')).map(drop)
}

pub(super) struct Machines {
    pub(super) cluster: Cluster,
    /// The servers from before a recovery.
    pub(super) old_cluster: Option<Cluster>,
    /// The commands, with their output.
    pub(super) transcript: String,
    /// The commands' working directory, with the trust file and the operator's key.
    home: TempDir,
    /// Each machine's clock by its file, and how many seconds it is ahead of the true time.
    clocks: BTreeMap<PathBuf, (Clock, i64)>,
    /// How many seconds the true time is ahead of this process's clock.
    skipped_seconds: i64,
    command_count: u32,
    started_at: Instant,
}

pub(super) struct RunningCommand {
    pub(super) process: Child,
    line: String,
    stderr_path: PathBuf,
    rules: Vec<String>,
}

impl RunningCommand {
    pub(super) fn stderr(&self) -> String {
        fs::read_to_string(&self.stderr_path).unwrap()
    }
}

impl Drop for RunningCommand {
    fn drop(&mut self) {
        for rule in &self.rules {
            command("ip", format!("rule del {rule}").split(' ')).unwrap();
        }
    }
}

pub(super) struct Output {
    pub(super) code: Option<i32>,
    /// Standard output and standard error.
    pub(super) text: String,
}

impl Output {
    pub(super) fn is_ok(&self) -> bool {
        self.code == Some(0)
    }
}

impl Machines {
    pub(super) async fn start() -> anyhow::Result<Self> {
        let mut machines = Self {
            cluster: Cluster::create(Settings {
                skew_millis: 10_000,
                slow_elections: true,
                ..Settings::default()
            })?,
            old_cluster: None,
            transcript: String::new(),
            home: tempfile::tempdir()?,
            clocks: BTreeMap::new(),
            skipped_seconds: 0,
            command_count: 0,
            started_at: Instant::now(),
        };
        fs::copy(machines.cluster.path().join("cluster.trust"), machines.path("cluster.trust"))?;
        fs::copy(machines.cluster.path().join("operator/operator.key"), machines.path("operator.key"))?;
        machines.set_clock(machines.path("clock"), 0)?;
        machines.launch().await?;
        Ok(machines)
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    pub(super) fn add_note(&mut self, text: &str) {
        let (seconds, now) = (self.started_at.elapsed().as_secs(), self.now());
        self.transcript.push_str(&format!("[{seconds} s, {now}] {text}\n"));
    }

    pub(super) fn epoch(&self) -> u32 {
        self.cluster.trust.view().epoch()
    }

    /// Updates the workstation's trust file, and with it the members that the steps refer to.
    pub(super) async fn fetch_trust(&mut self) -> anyhow::Result<()> {
        self.run_successfully("fairpostctl change fetch").await?;
        fs::copy(self.path("cluster.trust"), self.cluster.path().join("cluster.trust"))?;
        self.cluster.trust = fairpost::trust::load(&self.path("cluster.trust"))?;
        Ok(())
    }

    pub(super) fn name(&self, member: usize) -> String {
        self.cluster.trust.view().members()[member].name.clone()
    }

    /// A member's index among all servers, which include former and future members.
    pub(super) fn node(&self, member: usize) -> usize {
        self.cluster.nodes.iter().position(|node| node.name == self.name(member)).unwrap()
    }

    fn port(&self, node: usize) -> anyhow::Result<u16> {
        Ok(Config::load(&self.cluster.nodes[node].config)?.listen.port())
    }

    pub(super) fn kill(&mut self, members: &[usize]) -> anyhow::Result<()> {
        for &member in members {
            if self.cluster.process_id(self.node(member)).is_some() {
                self.cluster.kill(self.node(member))?;
            }
        }
        Ok(())
    }

    /// Starts the servers that are down.
    pub(super) async fn launch(&mut self) -> anyhow::Result<()> {
        for node in 0..self.cluster.nodes.len() {
            if self.cluster.process_id(node).is_none() {
                self.launch_node(node).await?;
            }
        }
        Ok(())
    }

    /// A new machine has the workstation's time.
    pub(super) async fn launch_node(&mut self, node: usize) -> anyhow::Result<()> {
        let file = self.clock_file(node);
        if !self.clocks.contains_key(&file) {
            self.set_clock(file.clone(), self.clocks[&self.path("clock")].1)?;
        }
        self.cluster.nodes[node].set_wrapper::<&str>([], self.clocks[&file].0.environment());
        self.cluster.launch(node)?;
        let port = self.port(node)?;
        eventually("the server's listening port", async || TcpStream::connect(("127.0.0.1", port)).await.ok())
            .await
            .map(drop)
    }

    /// The true time.
    pub(super) fn now(&self) -> Timestamp {
        fairpost::now().plus(Span::from_seconds(self.skipped_seconds.unsigned_abs()))
    }

    fn clock_file(&self, node: usize) -> PathBuf {
        self.path(&format!("clock-{}", self.port(node).unwrap()))
    }

    fn set_clock(&mut self, file: PathBuf, offset: i64) -> anyhow::Result<()> {
        let clock = self.clocks.remove(&file).map_or_else(|| Clock::create(&file), |(clock, _)| Ok(clock))?;
        clock.set_offset((self.skipped_seconds + offset) * 1000)?;
        self.clocks.insert(file, (clock, offset));
        Ok(())
    }

    pub(super) fn set_clocks(&mut self, members: &[usize], offset: i64) -> anyhow::Result<()> {
        members.iter().try_for_each(|member| self.set_clock(self.clock_file(self.node(*member)), offset))
    }

    pub(super) fn set_all_clocks(&mut self, offset: i64) -> anyhow::Result<()> {
        self.clocks.values_mut().for_each(|clock| clock.1 = offset);
        self.advance_time(0)
    }

    pub(super) fn advance_time(&mut self, seconds: i64) -> anyhow::Result<()> {
        self.skipped_seconds += seconds;
        self.clocks
            .values()
            .try_for_each(|(clock, offset)| clock.set_offset((self.skipped_seconds + offset) * 1000))
    }

    pub(super) fn advance_time_to(&mut self, time: Timestamp) -> anyhow::Result<()> {
        self.advance_time((time.seconds() + 1).saturating_sub(self.now().seconds()).try_into()?)
    }

    /// Starts a command that reaches no members but these. The line may end with `> FILE`.
    pub(super) fn spawn(&mut self, line: &str, reach: Servers) -> anyhow::Result<RunningCommand> {
        self.command_count += 1;
        let user = if reach == ALL { 0 } else { 60_000 + self.command_count };
        let mut rules = Vec::new();
        for member in ALL.iter().filter(|member| !reach.contains(member)) {
            let rule =
                format!("pref 1 uidrange {user}-{user} dport {} unreachable", self.port(self.node(*member))?);
            command("ip", format!("rule add {rule}").split(' '))?;
            rules.push(rule);
        }
        let log = format!("output-{}", self.command_count);
        let (command_line, out) = line.split_once(" > ").unwrap_or((line, &log));
        let (program, arguments) = command_line.split_once(' ').context("no arguments")?;
        let [out, stderr_path] = [out, &log].map(|name| self.path(name));
        File::create(&out)?;
        let append = |path| File::options().create(true).append(true).open(path);
        let clock = self.clocks[&self.path("clock")].0.environment();
        let process = Command::new("setpriv")
            .args([
                &format!("--reuid={user}"),
                "--inh-caps=+dac_override",
                "--ambient-caps=+dac_override",
                "env",
            ])
            .args(clock.iter().map(|(name, value)| format!("{}={}", name.display(), value.display())))
            .arg(binary(program))
            .args(arguments.split(' '))
            .current_dir(self.home.path())
            .envs([("FAIRPOST_CLUSTER", "cluster.trust"), ("FAIRPOSTCTL_CLUSTER", "cluster.trust")])
            .env("FAIRPOSTCTL_OPERATOR", "operator.key")
            .env("XDG_STATE_HOME", self.home.path())
            .stdin(Stdio::null())
            .stdout(append(&out)?)
            .stderr(append(&stderr_path)?)
            .kill_on_drop(true)
            .spawn()?;
        Ok(RunningCommand { process, line: line.to_owned(), stderr_path, rules })
    }

    pub(super) async fn finish(&mut self, mut running: RunningCommand) -> anyhow::Result<Output> {
        let status = with_timeout(&running.line, running.process.wait()).await;
        let text = running.stderr();
        self.add_note(&format!("$ {}\n{text}", running.line));
        let code = status??.code();
        self.transcript.push_str(&format!("exit code {code:?}\n"));
        ensure!(!text.contains("panicked"), "{}: {text}", running.line);
        Ok(Output { code, text })
    }

    pub(super) async fn run(&mut self, line: &str) -> anyhow::Result<Output> {
        let running = self.spawn(line, ALL)?;
        Box::pin(self.finish(running)).await
    }

    pub(super) async fn run_successfully(&mut self, line: &str) -> anyhow::Result<String> {
        let output = self.run(line).await?;
        ensure!(output.is_ok(), "{line}: {}", output.text);
        Ok(output.text)
    }
}
