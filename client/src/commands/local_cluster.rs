//! Runs servers on this machine, for the demos of `fairpost` and `fairpost-gateway`. Not part of the SDK.

use std::ffi::OsStr;
use std::fs::File;
use std::net::TcpListener;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use fairpost_api::tls::{
    ChannelOptions, ConnectError, ExpectedPeer, Target, channel_through, client_config, connect_error,
};
use fairpost_proto::cluster_config::Member;
use fairpost_proto::trust::Trust;
use tempfile::TempDir;
use tokio::time::{sleep, timeout};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

/// The initial number of servers.
pub const COUNT: u16 = 4;
/// The offset from a server's port to its metrics port, as `fairpostctl init` assigns them.
const METRICS_PORT_OFFSET: u16 = 100;
/// How long the servers may take to start.
const START_TIMEOUT: Duration = Duration::from_secs(90);
/// The interval between connection attempts: nothing signals that a server has started listening.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// A development cluster reserves no disk space, and has the smallest write buffers, for which RocksDB allocates files.
const SMALL_DISK_SETTINGS: [(&str, &str); 2] =
    [("FAIRPOSTD_DISK__RESERVE_BYTES", "0"), ("FAIRPOSTD_DISK__CACHE_BYTES", "33554432")];

/// The running servers. They are killed when this is dropped.
#[derive(Default)]
pub struct Servers(Vec<Server>);

struct Server {
    name: String,
    process: Child,
    log: PathBuf,
    _reaper: Reaper,
}

/// Cleans up if this process ends without dropping the reaper, as after SIGKILL.
///
/// It is a shell that waits for a pipe to close, because `PR_SET_PDEATHSIG` needs unsafe code and Linux.
pub struct Reaper(Child);

impl Reaper {
    /// Kills the child with this ID, and its process group if it leads one.
    pub fn of(child: u32) -> anyhow::Result<Self> {
        Self::start("kill -s KILL -- -$0 $0", child.to_string().as_ref())
    }

    /// Removes a temporary directory, in which the servers write until their own reapers have killed them.
    pub fn of_directory(temporary: &TempDir) -> anyhow::Result<Self> {
        Self::start(
            r#"for try in 1 2 3; do sleep 1; rm -rf -- "$0" && break; done"#,
            temporary.path().as_ref(),
        )
    }

    /// Starts a shell that runs `script`, with `argument` as `$0`, once this process's end has closed its standard
    /// input.
    fn start(script: &str, argument: &OsStr) -> anyhow::Result<Self> {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", &format!("read -r line; {script}")]).arg(argument).process_group(0);
        shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        Ok(Self(shell.spawn().context("/bin/sh")?))
    }
}

impl Drop for Reaper {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Servers {
    /// Starts the server `name` of the cluster in `directory`, with its log in `logs`. Returns its process id.
    pub fn start(&mut self, directory: &Path, name: &str, logs: &Path) -> anyhow::Result<u32> {
        let program = sibling_program("fairpostd")?;
        let log = logs.join(format!("{name}.log"));
        let stderr = File::create(&log).with_context(|| log.display().to_string())?;
        let mut command = Command::new(&program);
        command.args(["run", "--config"]).arg(directory.join(name).join("fairpostd.toml"));
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(stderr);
        clear_settings(&mut command);
        // Its own process group shields the server from Ctrl-C, since a developer's command may still need it.
        command.envs(SMALL_DISK_SETTINGS).process_group(0);
        let mut process = command.spawn().with_context(|| program.display().to_string())?;
        let id = process.id();
        let reaper = Reaper::of(id).inspect_err(|_| drop(process.kill()))?;
        self.0.push(Server { name: name.to_owned(), process, log, _reaper: reaper });
        Ok(id)
    }

    /// Waits until every server reports that it is ready.
    pub async fn ready(&mut self, trust: &Trust) -> anyhow::Result<()> {
        for (server, member) in self.0.iter_mut().zip(trust.view().members()) {
            match timeout(START_TIMEOUT, server.wait_until_ready(member)).await {
                Ok(ready) => ready?,
                Err(_) => bail!(
                    "{} was not ready within {START_TIMEOUT:?}; it logged:\n{}",
                    server.name,
                    server.log_tail()
                ),
            }
        }
        Ok(())
    }

    /// The names of the running servers.
    pub fn names(&self) -> Vec<String> {
        self.0.iter().map(|server| server.name.clone()).collect()
    }

    /// Sends SIGKILL to the server `name` and waits for it to exit. Returns its process id.
    pub fn kill(&mut self, name: &str) -> anyhow::Result<u32> {
        let index = self.0.iter().position(|server| server.name == name);
        let mut server = self.0.remove(index.with_context(|| format!("there is no server {name} to kill"))?);
        let id = server.process.id();
        server.kill();
        Ok(id)
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        self.0.iter_mut().for_each(Server::kill);
    }
}

impl Server {
    /// Waits until its gRPC health service reports `SERVING`.
    async fn wait_until_ready(&mut self, member: &Member) -> anyhow::Result<()> {
        let target: Target = member.address.parse()?;
        let config = client_config(ExpectedPeer::Identity(member.identity), None)?;
        let mut health = HealthClient::new(channel_through(None, &target, config, ChannelOptions::default()));
        loop {
            if let Some(status) = self.process.try_wait()? {
                bail!("{} exited ({status}); it logged:\n{}", self.name, self.log_tail());
            }
            // The service "" is the whole server.
            match health.watch(HealthCheckRequest { service: String::new() }).await {
                Ok(watch) => {
                    let mut watch = watch.into_inner();
                    while let Ok(Some(update)) = watch.message().await {
                        if update.status() == ServingStatus::Serving {
                            return Ok(());
                        }
                    }
                }
                Err(status) => match connect_error(&status) {
                    Some(refused @ ConnectError::Refused { .. }) => bail!("{}: {refused}", self.name),
                    // It is not listening yet, or has bound its port and is still opening its databases.
                    _ => tracing::debug!(
                        node = self.name, %status, "health check failed"
                    ),
                },
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    fn kill(&mut self) {
        // It may have exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }

    fn log_tail(&self) -> String {
        let log = std::fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        lines.get(lines.len().saturating_sub(10)..).unwrap_or_default().join("\n")
    }
}

/// A program in the same directory as this one.
pub fn sibling_program(name: &str) -> anyhow::Result<PathBuf> {
    let current_exe = std::env::current_exe()?;
    let path = current_exe.with_file_name(name);
    ensure!(path.is_file(), "{} is missing; build it with: cargo build --workspace --bins", path.display());
    Ok(path)
}

/// Removes the user's `FAIRPOST*` variables, which could point a command at another cluster, and any proxy.
pub fn clear_settings(command: &mut Command) {
    command.env("no_grpc_proxy", "*");
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("FAIRPOST") {
            command.env_remove(name);
        }
    }
}

/// Keeps a new directory's private keys out of the project that it is in.
pub fn hide_from_git(directory: &Path) -> std::io::Result<()> {
    std::fs::write(directory.join(".gitignore"), "*\n")
}

/// A base port for which the ports of this many servers are free. They are below 32768, outside the ephemeral range.
pub fn free_base_port(servers: u16) -> anyhow::Result<u16> {
    for _ in 0..100 {
        let base = rand::random_range(20_000..32_000);
        let mut ports = (1..=servers).flat_map(|number| [base + number, base + METRICS_PORT_OFFSET + number]);
        if ports.all(|port| TcpListener::bind(("127.0.0.1", port)).is_ok()) {
            return Ok(base);
        }
    }
    bail!("cannot find {} free ports between 20000 and 32100", 2 * servers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_slow_server_is_asked_again() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let identity = ed25519_dalek::SigningKey::from_bytes(&[1; 32]).verifying_key();
        let member =
            Member { name: "n1".to_owned(), address: listener.local_addr().unwrap().to_string(), identity };
        let process = Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
        let reaper = Reaper::of(process.id()).unwrap();
        let mut server = Server { name: member.name.clone(), process, log: PathBuf::new(), _reaper: reaper };
        let two_connections = async { (listener.accept().await.unwrap(), listener.accept().await.unwrap()) };
        tokio::select! {
            ready = Box::pin(server.wait_until_ready(&member)) => panic!("{ready:?}"),
            _ = two_connections => {}
        }
        server.kill();
    }
}
