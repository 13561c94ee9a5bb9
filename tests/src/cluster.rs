//! Creates and controls a test cluster of real `fairpostd` processes.

mod disaster;
mod epoch_change;

use std::ffi::OsString;
use std::fs::File;
use std::future::Future;
use std::io::Write as _;
use std::net::{IpAddr, TcpListener};
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use fairpost::client::{Client, Options};
use fairpost_api::tls::{ChannelOptions, ExpectedPeer, Target, channel, client_config};
use fairpost_api::v1::admin_client::AdminClient;
use fairpost_api::v1::{GetNodeStatusRequest, NodeStatus};
use fairpost_node::config::{Config, Limits};
use fairpost_ops::operator::OperatorCredentials;
use fairpost_proto::trust::Trust;
use tempfile::TempDir;
use tonic::transport::Channel;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use crate::release::Release;
use crate::{CommandOutput, ctl, dealer};
pub use epoch_change::{parse_epoch_start, wait_for_epoch_start};

/// The timeout for any single step of a test. It is generous because machines are shared and slow: it only catches
/// hangs.
pub(crate) const STEP_TIMEOUT: Duration = Duration::from_secs(180);
/// The deadline of a client that is expected to succeed. It is shorter than `STEP_TIMEOUT`, so that the client reports
/// its own error first.
pub const DEADLINE: Duration = Duration::from_secs(150);
/// How long a killed process may take to exit.
const KILL_TIMEOUT: Duration = Duration::from_secs(20);
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(25);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Returns the path of the workspace's program `name`. An absolute path is returned unchanged.
pub fn binary(name: &str) -> PathBuf {
    let path = fairpost_fixtures::files::program_directory().join(name);
    assert!(path.is_file(), "{} is missing: run `cargo build --workspace` first", path.display());
    path
}

/// Awaits `work`, and fails if it exceeds the test timeout. `what` completes the message "waiting for …".
pub async fn with_timeout<T>(what: &str, work: impl Future<Output = T>) -> anyhow::Result<T> {
    tokio::time::timeout(STEP_TIMEOUT, work)
        .await
        .with_context(|| format!("timed out after {STEP_TIMEOUT:?} waiting for {what}"))
}

/// Polls `probe` until it returns a value or the test timeout expires. Use it when there is no event to wait for.
pub async fn eventually<T>(what: &str, mut probe: impl AsyncFnMut() -> Option<T>) -> anyhow::Result<T> {
    let started_at = Instant::now();
    let polling = async {
        loop {
            if let Some(found) = probe().await {
                return found;
            }
            // Many probes start a process or a TLS connection, and would take the CPU from the servers.
            tokio::time::sleep((started_at.elapsed() / 10).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)).await;
        }
    };
    with_timeout(what, polling).await
}

/// The parameters of a test cluster.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// The number of nodes.
    pub nodes: usize,
    /// The number of Byzantine nodes to tolerate; `None` means the maximum for this cluster size.
    pub faults: Option<usize>,
    /// The permitted clock skew.
    pub skew_millis: u64,
    /// The grace period after a mail's deadline.
    pub grace_millis: u64,
    /// The maximum lifetime of a mail.
    pub longest_lifetime_seconds: u64,
    /// How long signed evidence is retained.
    pub retention_seconds: u64,
    /// Turns direct rounds off, which only a debug build can do.
    pub is_log_only: bool,
    /// Raises the election timeout to 3 to 5 s, because a leader on a busy machine may be silent for a second. For
    /// tests that check whether something else causes a leader change.
    pub slow_elections: bool,
}

impl Default for Settings {
    /// Four nodes, a skew large enough for slow machines, and a short grace period.
    fn default() -> Self {
        let day = 24 * 3600;
        Self {
            nodes: 4,
            faults: None,
            skew_millis: 20_000,
            grace_millis: 1000,
            longest_lifetime_seconds: 90 * day,
            retention_seconds: 913 * day,
            is_log_only: false,
            slow_elections: false,
        }
    }
}

impl Settings {
    /// Only the log decides mails. For tests of how the log itself recovers, which a direct round could otherwise
    /// overtake.
    pub fn log_only() -> Self {
        Self { is_log_only: true, ..Self::default() }
    }
}

/// A node's configuration, and its process if it is running.
pub struct Node {
    pub name: String,
    /// The path of the configuration file.
    pub config: PathBuf,
    log: PathBuf,
    program: PathBuf,
    process: Option<Child>,
    /// The command that starts the server; empty if it is started directly.
    wrapper: Vec<OsString>,
    environment: Vec<(OsString, OsString)>,
    pub(crate) has_own_disk: bool,
}

impl Node {
    /// Sets a wrapper command and environment variables for the node's process. The wrapper must `exec` the server.
    pub fn set_wrapper<A: Into<OsString>>(
        &mut self,
        command: impl IntoIterator<Item = A>,
        environment: Vec<(OsString, OsString)>,
    ) {
        self.wrapper = command.into_iter().map(Into::into).collect();
        self.environment = environment;
    }

    /// Sets the executable for the node's next start, such as another version's `fairpostd`.
    pub fn set_program(&mut self, program: PathBuf) {
        self.program = program;
    }

    /// Returns the process ID, if the process was started and has not been reaped.
    pub fn process_id(&self) -> Option<u32> {
        self.process.as_ref().map(Child::id)
    }
}

/// How many lines of each node's log a failed test shows.
const LOG_TAIL_LINES: usize = 40;

/// A test cluster. Dropping it kills its processes.
pub struct Cluster {
    /// The trust file that clients use.
    pub trust: Trust,
    /// The nodes, in member index order.
    pub nodes: Vec<Node>,
    operator: OperatorCredentials,
    folder: TempDir,
    /// Reserves the cluster's port range, so that no other test takes the port of a stopped node.
    _ports: TcpListener,
    /// As in [`Settings`].
    pub is_log_only: bool,
}

impl Cluster {
    /// Creates a cluster, starts all its nodes, and waits until they are ready.
    pub async fn start(settings: Settings) -> anyhow::Result<Self> {
        let mut cluster = Self::create(settings)?;
        cluster.launch_each(0..cluster.nodes.len())?;
        cluster.wait_each_ready(0..cluster.nodes.len()).await?;
        Ok(cluster)
    }

    /// Creates a cluster without starting it.
    pub fn create(settings: Settings) -> anyhow::Result<Self> {
        Self::create_on_hosts(settings, &[])
    }

    /// Creates a cluster whose nodes listen on `hosts`, or on the loopback address if that is empty. Its key comes from
    /// a trusted dealer instead of a DKG.
    pub fn create_on_hosts(settings: Settings, hosts: &[IpAddr]) -> anyhow::Result<Self> {
        let mut cluster = Self::prepare(settings, hosts)?;
        cluster.trust = dealer::deal(&cluster.path())?;
        Ok(cluster)
    }

    /// Prepares a cluster that has no key yet. Until it has one, `trust` has the right members and a throwaway key.
    pub fn prepare(settings: Settings, hosts: &[IpAddr]) -> anyhow::Result<Self> {
        Self::prepare_with(&Release::current_build(), settings, hosts)
    }

    /// Like [`Self::prepare`], with the `fairpostctl` of `release`.
    pub fn prepare_with(release: &Release, settings: Settings, hosts: &[IpAddr]) -> anyhow::Result<Self> {
        let folder = tempfile::tempdir()?;
        let path = folder.path().join("cluster");
        let (base, ports) = reserve_ports(settings.nodes)?;
        let hosts: Vec<String> = hosts.iter().map(ToString::to_string).collect();
        let hosts = if hosts.is_empty() { vec![] } else { vec!["--hosts".to_owned(), hosts.join(",")] };
        let faults = settings.faults.map_or(vec![], |faults| vec!["--faults".to_owned(), faults.to_string()]);
        let output = ctl(["init", "--name", "test", "--dir"])
            .release(release)
            .command()
            .arg(&path)
            .args(["--nodes", &settings.nodes.to_string()])
            .args(["--base-port", &base.to_string()])
            .args(["--skew-ms", &settings.skew_millis.to_string()])
            .args(["--grace-ms", &settings.grace_millis.to_string()])
            .args(["--shortest-lifetime-s", "1"])
            .args(["--longest-lifetime-s", &settings.longest_lifetime_seconds.to_string()])
            .args(["--retention-s", &settings.retention_seconds.to_string()])
            .args(hosts)
            .args(faults)
            .output()?;
        ensure!(output.status.success(), "fairpostctl init: {}", String::from_utf8_lossy(&output.stderr));
        let (trust, _) = dealer::generate_key(&path)?;
        let operator = OperatorCredentials::open(&path.join("operator/operator.key"))?;
        let nodes = trust.view().members().iter().map(|member| Node {
            name: member.name.clone(),
            config: path.join(&member.name).join("fairpostd.toml"),
            log: path.join(format!("{}.log", member.name)),
            program: binary("fairpostd"),
            process: None,
            wrapper: vec![],
            environment: vec![],
            has_own_disk: false,
        });
        let nodes = nodes.collect();
        let mut cluster =
            Self { trust, nodes, operator, folder, _ports: ports, is_log_only: settings.is_log_only };
        if settings.slow_elections {
            let raft = "\n[raft]\nelection_min_millis = 3000\nelection_max_millis = 5000\n";
            (0..settings.nodes).try_for_each(|node| cluster.append_config(node, raft))?;
        }
        Ok(cluster)
    }

    /// Returns the directory that `fairpostctl init` created.
    pub fn path(&self) -> PathBuf {
        self.folder.path().join("cluster")
    }

    /// Returns the development CA's directory.
    pub fn ca_directory(&self) -> PathBuf {
        self.path().join("ca")
    }

    fn node(&mut self, index: usize) -> anyhow::Result<&mut Node> {
        self.nodes.get_mut(index).context("no such node")
    }

    /// Starts a node's process without waiting for it to be ready.
    pub fn launch(&mut self, index: usize) -> anyhow::Result<()> {
        let log_only = self.is_log_only.then_some(("FAIRPOST_TEST_LOG_ONLY", "1"));
        let node = self.node(index)?;
        ensure!(node.process.is_none(), "{} is already running", node.name);
        let log = File::options().create(true).append(true).open(&node.log)?;
        let mut command_line = node.wrapper.iter().cloned().chain([node.program.clone().into()]);
        // Only a server with a disk of its own can fill it.
        let has_no_reserve = !node.has_own_disk;
        let process = Command::new(command_line.next().unwrap_or_default())
            .args(command_line)
            .envs(has_no_reserve.then_some(("FAIRPOSTD_DISK__RESERVE_BYTES", "0")))
            .envs(log_only)
            .args(["run", "--config"])
            .arg(&node.config)
            .envs(node.environment.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()?;
        node.process = Some(process);
        Ok(())
    }

    pub fn launch_each(&mut self, nodes: impl IntoIterator<Item = usize>) -> anyhow::Result<()> {
        nodes.into_iter().try_for_each(|node| self.launch(node))
    }

    /// Kills a node with SIGKILL and waits for it to exit. Times out if the process is blocked on a hung disk, because
    /// it cannot die until the disk resumes.
    pub fn kill(&mut self, index: usize) -> anyhow::Result<()> {
        let node = self.node(index)?;
        let mut process = node.process.take().context("the node is not running")?;
        kill_and_wait(&mut process).with_context(|| format!("killing {}", node.name))
    }

    /// Returns a node's process ID, if it is running.
    pub fn process_id(&self, index: usize) -> Option<u32> {
        self.nodes.get(index)?.process.as_ref().map(Child::id)
    }

    /// Changes the limits of all nodes. Call it before they start.
    pub fn edit_limits(&self, change: impl Fn(&mut Limits)) -> anyhow::Result<()> {
        self.edit_configs(|config| change(&mut config.limits))
    }

    /// Changes the configuration of all nodes. Call it before they start.
    pub fn edit_configs(&self, change: impl Fn(&mut Config)) -> anyhow::Result<()> {
        for node in &self.nodes {
            let mut config = Config::load(&node.config)?;
            change(&mut config);
            std::fs::write(&node.config, config.to_toml()?)?;
        }
        Ok(())
    }

    /// Sends a node a signal by name, for example TERM, STOP or CONT.
    pub fn signal(&mut self, index: usize, signal: &str) -> anyhow::Result<()> {
        let process = self.node(index)?.process.as_ref().context("the node is not running")?;
        let status =
            crate::kill_command().args([&format!("-{signal}"), &process.id().to_string()]).status()?;
        ensure!(status.success(), "kill -{signal} failed");
        Ok(())
    }

    /// Waits for a node's process to exit on its own.
    pub async fn wait_for_exit(&mut self, index: usize) -> anyhow::Result<ExitStatus> {
        ensure!(self.node(index)?.process.is_some(), "the node is not running");
        // The cluster keeps the process during the wait, so that it is killed if it never exits.
        eventually(&format!("node {index}'s exit"), async || self.poll_exit(index).transpose()).await?
    }

    /// Stops a node gracefully with SIGTERM, and waits for it to exit.
    pub async fn stop(&mut self, index: usize) -> anyhow::Result<ExitStatus> {
        self.signal(index, "TERM")?;
        self.wait_for_exit(index).await
    }

    /// Appends lines to a node's configuration file.
    pub fn append_config(&mut self, index: usize, lines: &str) -> anyhow::Result<()> {
        let mut file = File::options().append(true).open(&self.node(index)?.config)?;
        Ok(file.write_all(lines.as_bytes())?)
    }

    /// Runs `fairpostctl` with the flags of [`crate::Ctl::cluster`].
    pub async fn ctl(&self, line: &str) -> anyhow::Result<CommandOutput> {
        ctl(line.split(' ')).cluster(self).output().await
    }

    /// Scrapes a node's Prometheus metrics.
    pub async fn metrics(&self, index: usize) -> anyhow::Result<String> {
        let config = Config::load(&self.nodes.get(index).context("no such node")?.config)?;
        let address = config.metrics_listen.context("no metrics")?;
        Ok(with_timeout(&format!("node {index}'s metrics"), crate::http::get(address, "/metrics")).await??)
    }

    /// Returns the total number of round-change statements that the nodes have issued. On a slow disk, votes may take
    /// so long that an exchange needs another round, which adds one leaf and several statements.
    pub async fn statement_count(&self) -> anyhow::Result<u64> {
        let mut statements = 0;
        for node in 0..self.nodes.len() {
            let metrics = self.metrics(node).await?;
            let count = metrics.lines().find_map(|line| line.strip_prefix("fairpost_statements_total "));
            statements += count.context("no count of statements")?.parse::<u64>()?;
        }
        Ok(statements)
    }

    /// Returns how many mails were decided in direct rounds. It reads the logs, because a restart resets the metrics.
    /// A server logs only a few such lines a minute, so a large count is a lower bound.
    pub fn direct_verdict_count(&self) -> usize {
        let logs = Vec::from_iter((0..self.nodes.len()).map(|node| self.log(node)));
        let lines = logs
            .iter()
            .flat_map(|log| log.lines())
            .filter(|line| line.contains("decided a mail in a direct"));
        let exchanges = lines.filter_map(|line| line.split(' ').find(|word| word.starts_with("exchange=")));
        std::collections::BTreeSet::from_iter(exchanges).len()
    }

    /// Returns a node's exit status if its process has exited, and then marks the node as not running.
    pub fn poll_exit(&mut self, index: usize) -> anyhow::Result<Option<ExitStatus>> {
        let node = self.node(index)?;
        let status = node.process.as_mut().map(Child::try_wait).transpose()?.flatten();
        if status.is_some() {
            node.process = None;
        }
        Ok(status)
    }

    /// Returns a node's log output so far.
    pub fn log(&self, index: usize) -> String {
        let node = self.nodes.get(index);
        node.and_then(|node| std::fs::read_to_string(&node.log).ok()).unwrap_or_default()
    }

    /// Prints the end of what each node has logged.
    fn print_logs(&self) {
        for (index, node) in self.nodes.iter().enumerate() {
            let log = self.log(index);
            let count = log.lines().count();
            eprintln!("the last of {count} lines that {} logged:", node.name);
            log.lines().skip(count.saturating_sub(LOG_TAIL_LINES)).for_each(|line| eprintln!("{line}"));
        }
    }

    /// Creates a client that tries node `first` first, and keeps retrying until [`DEADLINE`].
    pub fn client(&self, first: usize) -> anyhow::Result<Client> {
        let options = Options {
            first: Some(first),
            attempt: Duration::from_secs(3),
            deadline: DEADLINE,
            ..Options::default()
        };
        Ok(Client::new(self.trust.clone(), options)?)
    }

    /// Creates a channel to a node without a client certificate.
    pub fn channel(&self, index: usize) -> anyhow::Result<Channel> {
        let member = self.trust.view().members().get(index).context("no such member")?;
        let target: Target = member.address.parse()?;
        let config = client_config(ExpectedPeer::Identity(member.identity), None)?;
        Ok(channel(&target, config, ChannelOptions::default()))
    }

    /// Creates a channel to a node with the operator's certificate.
    pub fn operator_channel(&self, index: usize) -> anyhow::Result<Channel> {
        let member = self.trust.view().members().get(index).context("no such member")?;
        Ok(self.operator.channel(member, ChannelOptions::default())?)
    }

    /// Waits until a node's gRPC health service reports it as ready.
    pub async fn wait_ready(&mut self, index: usize) -> anyhow::Result<()> {
        let mut health = HealthClient::new(self.channel(index)?);
        let waiting = async {
            loop {
                if let Some(status) =
                    self.node(index)?.process.as_mut().and_then(|process| process.try_wait().ok()?)
                {
                    bail!("the node ended with {status}");
                }
                match health.watch(HealthCheckRequest { service: String::new() }).await {
                    Ok(watch) => {
                        let mut watch = watch.into_inner();
                        while let Ok(Some(update)) = watch.message().await {
                            if update.status() == ServingStatus::Serving {
                                return Ok(());
                            }
                        }
                    }
                    Err(_) => tokio::time::sleep(MIN_POLL_INTERVAL).await,
                }
            }
        };
        let ready = with_timeout(&format!("node {index}'s readiness"), waiting).await;
        ready
            .and_then(|ready| ready)
            .with_context(|| format!("the log of node {index}:\n{}", self.log(index)))
    }

    pub async fn wait_each_ready(&mut self, nodes: impl IntoIterator<Item = usize>) -> anyhow::Result<()> {
        for node in nodes {
            self.wait_ready(node).await?;
        }
        Ok(())
    }

    /// Fetches a node's status from its admin API.
    pub async fn status(&self, index: usize) -> anyhow::Result<NodeStatus> {
        let mut admin = AdminClient::new(self.operator_channel(index)?);
        let response = admin.get_node_status(GetNodeStatusRequest {});
        Ok(with_timeout(&format!("node {index}'s status"), response).await??.into_inner())
    }

    /// Waits for a leader, and returns its index.
    pub async fn leader(&self) -> anyhow::Result<usize> {
        let is_running = |index: &usize| self.nodes.get(*index).is_some_and(|node| node.process.is_some());
        let running: Vec<usize> = (0..self.nodes.len()).filter(is_running).collect();
        self.leader_among(&running).await
    }

    /// Like [`Self::leader`], but queries only `nodes`, because the others may hang.
    pub async fn leader_among(&self, nodes: &[usize]) -> anyhow::Result<usize> {
        let find_leader = async || {
            for index in nodes {
                if self.status(*index).await.is_ok_and(|status| status.role == "leader") {
                    return Some(*index);
                }
            }
            None
        };
        eventually("a leader's election", find_leader).await
    }

    /// Runs a gRPC health check for `service` on a node. The empty name stands for the whole node.
    pub async fn health(&self, index: usize, service: &str) -> anyhow::Result<ServingStatus> {
        let mut health = HealthClient::new(self.channel(index)?);
        let request = HealthCheckRequest { service: service.to_owned() };
        let response = with_timeout(&format!("node {index}'s health check"), health.check(request)).await??;
        Ok(response.into_inner().status())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.print_logs();
        }
        for node in &mut self.nodes {
            if let Some(mut process) = node.process.take()
                && let Err(error) = kill_and_wait(&mut process)
            {
                eprintln!("{}: {error:#}", node.name);
            }
        }
    }
}

/// Kills a process, which may have exited already, and waits for its exit, with a timeout.
fn kill_and_wait(process: &mut Child) -> anyhow::Result<()> {
    process.kill()?;
    let killed_at = Instant::now();
    while process.try_wait()?.is_none() {
        ensure!(
            killed_at.elapsed() < KILL_TIMEOUT,
            "process {} outlived SIGKILL by {KILL_TIMEOUT:?}",
            process.id()
        );
        std::thread::sleep(Duration::from_millis(1));
    }
    Ok(())
}

/// Below the ephemeral ports (Linux: from 32768 on), since an outgoing connection could otherwise take the port of a
/// stopped node.
const PORTS: std::ops::Range<u16> = 12_000..32_000;
/// `fairpostctl init` uses base + node, and base + 100 + node.
const PORTS_PER_CLUSTER: u16 = 200;

/// Reserves a range of ports. Returns the base port, which no node uses, and a listener on it that keeps other tests,
/// in any process, from choosing the same range.
pub fn reserve_ports(nodes: usize) -> anyhow::Result<(u16, TcpListener)> {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let slots = (PORTS.end - PORTS.start) / PORTS_PER_CLUSTER;
    // Each process starts at a different slot.
    let start = (std::process::id() % u32::from(slots)) as u16;
    let bind = |port| TcpListener::bind(("127.0.0.1", port));
    for _ in 0..slots {
        let slot = (start + NEXT.fetch_add(1, Ordering::Relaxed) % slots) % slots;
        let base = PORTS.start + slot * PORTS_PER_CLUSTER;
        let Ok(reserved) = bind(base) else { continue };
        if (1..=nodes as u16).flat_map(|node| [base + node, base + 100 + node]).all(|port| bind(port).is_ok())
        {
            return Ok((base, reserved));
        }
    }
    bail!("no free ports in {PORTS:?}")
}
