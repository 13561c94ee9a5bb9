//! Runs the gateway as a child process, and observes it through its metrics.

use std::ffi::OsString;
use std::fs::File;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use fairpost_tests::release::Release;
use fairpost_tests::{CommandOutput, eventually, http};

/// How many lines of its log are printed when a test fails.
const LOG_TAIL_LINES: usize = 80;

/// The environment variable that names a released commit, whose gateway is then tested in place of the current one.
/// This shows whether a test finds that release's bugs.
const RELEASE_VARIABLE: &str = "FAIRPOST_TEST_GATEWAY";

pub(crate) type Environment = Vec<(OsString, OsString)>;

/// A gateway that can be started and killed at will.
pub(crate) struct Gateway {
    pub(crate) release: Release,
    config: PathBuf,
    log: PathBuf,
    metrics: SocketAddr,
    environment: Environment,
    process: Mutex<Option<Child>>,
    /// Whether the next launch creates the database first, as a set-up does.
    pub(crate) needs_database: AtomicBool,
}

impl Gateway {
    /// Creates a gateway with this configuration, without starting it. `metrics` is the address at which it serves
    /// metrics.
    pub(crate) fn new(config: &Path, metrics: SocketAddr, environment: Environment) -> Self {
        let log = config.with_extension("log");
        let release = std::env::var(RELEASE_VARIABLE)
            .map_or_else(|_| Release::current_build(), |commit| Release::from_commit(&commit).unwrap());
        Self {
            release,
            config: config.to_owned(),
            log,
            metrics,
            environment,
            process: Mutex::default(),
            needs_database: false.into(),
        }
    }

    /// Starts the process without waiting until it is ready: Postfix queues mails until then.
    pub(crate) fn launch(&self) {
        if self.needs_database.swap(false, Ordering::Relaxed) {
            let mut migrate = Command::new(self.release.program("fairpost-gateway"));
            let output = migrate
                .args(["migrate", "--config"])
                .arg(&self.config)
                .envs(self.environment.clone())
                .output();
            assert!(output.as_ref().unwrap().status.success(), "{output:?}");
        }
        let log = File::options().create(true).append(true).open(&self.log).unwrap();
        let process = Command::new(self.release.program("fairpost-gateway"))
            .args(["run", "--config"])
            .arg(&self.config)
            .envs(self.environment.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::null())
            .stderr(log)
            .spawn();
        *self.process.lock().unwrap() = Some(process.unwrap());
    }

    /// Runs a subcommand with this gateway's program, configuration and environment.
    pub(crate) async fn command(&self, arguments: &[&str]) -> CommandOutput {
        let mut command = tokio::process::Command::new(self.release.program("fairpost-gateway"));
        command
            .args(arguments)
            .arg("--config")
            .arg(&self.config)
            .envs(self.environment.clone())
            .kill_on_drop(true);
        let awaited = format!("the exit of fairpost-gateway {arguments:?}");
        fairpost_tests::with_timeout(&awaited, command.output()).await.unwrap().unwrap().into()
    }

    /// Like `command`, but splits `line` at spaces and asserts success. Returns the standard output.
    pub(crate) async fn succeed(&self, line: &str) -> String {
        let output = self.command(&line.split(' ').collect::<Vec<_>>()).await;
        assert_eq!(output.code, Some(0), "{line}: {output:?}");
        String::from_utf8(output.out).unwrap()
    }

    /// Kills it with SIGKILL.
    pub(crate) fn kill(&self) {
        let mut process = self.process.lock().unwrap().take().unwrap();
        process.kill().unwrap();
        process.wait().unwrap();
    }

    /// Waits until it serves its metrics.
    pub(crate) async fn wait_ready(&self) {
        eventually("the gateway's metrics endpoint", async || self.metrics().await.map(|_| ()))
            .await
            .unwrap();
    }

    /// Waits until exactly `count` mails are at `stage`.
    pub(crate) async fn wait_for_stage(&self, stage: &str, count: usize) {
        self.wait_for_metric(&format!("fairpost_gateway_mails{{stage=\"{stage}\"}} {count}")).await;
    }

    /// Waits until its task queue is empty.
    pub(crate) async fn wait_idle(&self) {
        self.wait_for_metric("fairpost_gateway_tasks 0").await;
    }

    /// Waits until its metrics have this line.
    pub(crate) async fn wait_for_metric(&self, line: &str) {
        let probe = async || self.metrics().await?.lines().any(|found| found == line).then_some(());
        eventually(&format!("the metric `{line}`"), probe).await.unwrap();
    }

    /// Waits until this series of its metrics is above zero.
    pub(crate) async fn wait_for_count(&self, series: &str) {
        let is_counted = |line: &str| line.strip_prefix(series).is_some_and(|value| value != " 0");
        let probe = async || self.metrics().await?.lines().any(is_counted).then_some(());
        eventually(&format!("a count of `{series}`"), probe).await.unwrap();
    }

    /// Returns the log of all its runs so far.
    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }

    pub(crate) fn pid(&self) -> u32 {
        self.process.lock().unwrap().as_ref().unwrap().id()
    }

    /// The process's peak resident memory, in kilobytes.
    pub(crate) fn peak_memory_kilobytes(&self) -> u64 {
        let id = self.pid();
        let status = std::fs::read_to_string(format!("/proc/{id}/status")).unwrap();
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
        peak.trim().trim_end_matches(" kB").parse().unwrap()
    }

    /// The environment variables that are set for its process.
    pub(crate) const fn environment(&self) -> &Environment {
        &self.environment
    }

    /// Scrapes its metrics. Returns `None` while it does not serve them.
    pub(crate) async fn metrics(&self) -> Option<String> {
        http::get(self.metrics, "/metrics").await.ok()
    }
}

impl Drop for Gateway {
    fn drop(&mut self) {
        if let Some(mut process) = self.process.lock().unwrap().take() {
            let _ = process.kill();
            let _ = process.wait();
        }
        if std::thread::panicking() {
            let log = std::fs::read_to_string(&self.log).unwrap_or_default();
            let skipped = log.lines().count().saturating_sub(LOG_TAIL_LINES);
            eprintln!("the end of {}:", self.log.display());
            log.lines().skip(skipped).for_each(|line| eprintln!("{line}"));
        }
    }
}
