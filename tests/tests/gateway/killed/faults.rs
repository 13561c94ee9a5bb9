//! A provider whose database, files, disk, relay and cluster can fail, and whose time can be advanced.

mod harmless;
mod hsm;
pub(super) mod relay;
mod restore;

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use fairpost::{Span, Timestamp};
use fairpost_fixtures::postgres;
use fairpost_tests::fault_injection::{Clock, command};
use fairpost_tests::postfix::MailServer;
use fairpost_tests::{Cluster, Settings, eventually};
use tempfile::TempDir;

use crate::mount::Mount;
use crate::site::TestProvider;
pub(super) use harmless::Harmless;
use relay::Relay;

pub(super) const RELAY_CONNECTIONS: usize = 2;
const SLOW_CLOCK_LAG_MILLIS: i64 = 180_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    Killed,
    /// PostgreSQL is read-only, or SQLite is locked.
    Database,
    Unmounted,
    DiskFull,
    Relay,
    /// Two of four servers are paused.
    Cluster,
    /// The gateway is killed while the cluster keeps it waiting.
    ClusterAndKilled,
}

impl Fault {
    pub(super) const ALL: [Self; 7] = [
        Self::Killed,
        Self::Database,
        Self::Unmounted,
        Self::DiskFull,
        Self::Relay,
        Self::Cluster,
        Self::ClusterAndKilled,
    ];
}

/// The mount or the lock-holding process that sustains a fault.
pub(super) type FaultGuard = (Option<Mount>, Option<Child>);

pub(super) struct FaultyProvider {
    pub(super) inner: TestProvider,
    postgres: Option<postgres::Server>,
    pub(super) relay: Relay,
    clock: Clock,
    gateway_clock: Clock,
    slow_clock: Clock,
    clock_offset: Span,
    _disk: Mount,
    directory: TempDir,
}

impl FaultyProvider {
    /// With `has_hsm`, an HSM holds the key of both CAs, and heartbeats are rare.
    pub(super) async fn start(has_postgres: bool, has_hsm: bool) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let (clock, disk) = (
            Clock::create(&directory.path().join("clock")).unwrap(),
            Mount::new(directory.path().join("data")),
        );
        let slow_clock = Clock::create(&directory.path().join("slow")).unwrap();
        slow_clock.set_offset(-SLOW_CLOCK_LAG_MILLIS).unwrap();
        // Without a cache, libfaketime reads its file at every clock call, which starves the servers on a busy machine.
        let mut environment = clock.environment();
        environment.retain(|(name, _)| name != "FAKETIME_NO_CACHE");
        environment.push(("FAKETIME_CACHE_DURATION".into(), "1".into()));
        let mut cluster = Cluster::create(Settings { slow_elections: true, ..Settings::default() }).unwrap();
        for node in 0..4 {
            cluster.nodes[node].set_wrapper([""; 0], environment.clone());
            cluster.launch(node).unwrap();
        }
        cluster.wait_each_ready(0..4).await.unwrap();
        // PostgreSQL runs as another user, and reads the clock's file.
        fs::set_permissions(&directory, fs::Permissions::from_mode(0o755)).unwrap();
        let postgres = has_postgres.then(postgres::Server::start);
        if let Some(server) = &postgres {
            // Under libfaketime, PostgreSQL's timeouts never fire.
            let shift_clock_sql = format!(
                "ALTER ROLE gateway SET search_path = public, pg_catalog; \
                 CREATE FUNCTION statement_timestamp() RETURNS timestamptz \
                 RETURN clock_timestamp() + pg_read_file('{}/clock')::float * interval '1 s'",
                directory.path().display()
            );
            command("psql", [server.address("postgres").as_str(), "-c", &shift_clock_sql]).unwrap();
        }
        let database = postgres.iter().map(|server| format!("database = '{}'", server.address("postgres")));
        let settings = format!("data = '{}'\n{}", disk.0, database.collect::<String>());
        let gateway_clock = Clock::create(&directory.path().join("gateway-clock")).unwrap();
        environment.push(("FAKETIME_TIMESTAMP_FILE".into(), directory.path().join("gateway-clock").into()));
        environment.push(("SOFTHSM2_CONF".into(), directory.path().join(hsm::SETTINGS).into()));
        let inner = TestProvider::without_gateway(
            cluster,
            MailServer::start().await.unwrap(),
            &settings,
            environment,
        )
        .await;
        let relay = Relay::start(inner.postfix.ports.outbound_relay).await;
        inner.edit(&format!("'{}'", inner.postfix.ports.outbound_relay), &format!("'{}'", relay.address));
        inner.edit(
            "[relay]",
            &format!("[evidence]\nkeep_days = 3653\n[relay]\nconnections = {RELAY_CONNECTIONS}"),
        );
        let [cluster_ca, own_ca] = [inner.cluster.ca_directory(), directory.path().join("ca")]
            .map(|path| path.display().to_string());
        command("cp", ["-a", &cluster_ca, &own_ca]).unwrap();
        inner.edit(&format!("'{cluster_ca}'\nmetrics_listen"), &format!("'{own_ca}'\nmetrics_listen"));
        if has_hsm {
            hsm::import(directory.path());
            inner.edit(&format!("'{cluster_ca}'"), &format!("'{own_ca}'"));
        }
        inner.gateway.launch();
        let provider = Self {
            inner,
            postgres,
            relay,
            clock,
            gateway_clock,
            slow_clock,
            clock_offset: Span::from_seconds(0),
            _disk: disk,
            directory,
        };
        provider.wait_for_recovery().await;
        provider.archive_a_mail().await;
        provider
    }

    pub(super) const fn has_postgres(&self) -> bool {
        self.postgres.is_some()
    }

    pub(super) fn data_path(&self, name: &str) -> PathBuf {
        self.directory.path().join("data").join(name)
    }

    /// The time of the gateway and the cluster.
    pub(super) fn now(&self) -> Timestamp {
        fairpost::now().plus(self.clock_offset)
    }

    pub(super) async fn advance(&mut self, seconds: u64) {
        self.clock_offset = Span::from_millis(self.clock_offset.millis() + seconds * 1000);
        let clock_offset = i64::try_from(self.clock_offset.millis()).unwrap();
        self.relay.state().clock_offset = self.clock_offset;
        self.clock.set_offset(clock_offset).unwrap();
        self.gateway_clock.set_offset(clock_offset).unwrap();
        self.slow_clock.set_offset(clock_offset - SLOW_CLOCK_LAG_MILLIS).unwrap();
        // Wait until every process's cached offset has expired.
        tokio::time::sleep(std::time::Duration::from_secs(3)).await;
    }

    /// Advances only the gateway and its commands, until the next `advance`.
    pub(super) fn advance_gateway(&self, seconds: u64) {
        self.gateway_clock
            .set_offset((self.clock_offset.millis() + seconds * 1000).try_into().unwrap())
            .unwrap();
    }

    pub(super) fn inject(&self, fault: Fault) -> FaultGuard {
        match fault {
            Fault::Killed => self.inner.gateway.kill(),
            Fault::Database if self.postgres.is_some() => self.set_read_only("on"),
            Fault::Database => {
                let script = "import sqlite3, sys; database = sqlite3.connect(sys.argv[1], 120); \
                              database.execute('BEGIN IMMEDIATE'); print(flush=True); sys.stdin.read()";
                let mut python = Command::new("python3");
                python
                    .args(["-c", script])
                    .arg(self.data_path("gateway.db"))
                    .stdin(Stdio::piped())
                    .stdout(Stdio::piped());
                let mut lock = python.spawn().unwrap();
                BufReader::new(lock.stdout.as_mut().unwrap()).lines().next().unwrap().unwrap();
                return (None, Some(lock));
            }
            Fault::Unmounted => return (Some(Mount::new(self.data_path("files"))), None),
            Fault::DiskFull => self.fill_disk(),
            Fault::Relay => self.relay.limit_connections(0),
            Fault::Cluster | Fault::ClusterAndKilled => self.signal_two_servers("-STOP"),
        }
        (None, None)
    }

    /// Waits until the gateway reports the fault, as unhealthy only if the fault is its own.
    pub(super) async fn wait_until_noticed(&self, fault: Fault) {
        let gateway = &self.inner.gateway;
        match fault {
            Fault::Killed | Fault::ClusterAndKilled => return,
            Fault::Relay => gateway.wait_for_metric("fairpost_gateway_service_up{service=\"relay\"} 0").await,
            Fault::Cluster => {
                gateway.wait_for_metric("fairpost_gateway_service_up{service=\"cluster one\"} 0").await
            }
            // A write that was in flight may have freed some space.
            Fault::DiskFull => self.fill_disk(),
            Fault::Database | Fault::Unmounted => {}
        }
        self.wait_for_health(if matches!(fault, Fault::Relay | Fault::Cluster) { 200 } else { 503 }).await;
    }

    pub(super) async fn heal(&self, fault: Fault, (mount, lock): FaultGuard) {
        drop(mount);
        if let Some(mut lock) = lock {
            // `wait` closes the process's input, so that it exits and releases the lock.
            lock.wait().unwrap();
        }
        match fault {
            Fault::Database if self.postgres.is_some() => self.set_read_only("off"),
            Fault::DiskFull => fs::remove_file(self.data_path("ballast")).unwrap(),
            Fault::Relay => self.relay.limit_connections(usize::MAX),
            Fault::Cluster | Fault::ClusterAndKilled => self.signal_two_servers("-CONT"),
            _ => {}
        }
        if matches!(fault, Fault::Killed | Fault::ClusterAndKilled) {
            self.inner.gateway.launch();
        }
        self.wait_for_recovery().await;
    }

    pub(super) async fn wait_for_recovery(&self) {
        self.wait_for_health(200).await;
        for service in ["relay", "cluster one"] {
            self.inner
                .gateway
                .wait_for_metric(&format!("fairpost_gateway_service_up{{service=\"{service}\"}} 1"))
                .await;
        }
    }

    pub(super) async fn wait_for_health(&self, status: u16) {
        let url = format!("http://{}/healthz", self.inner.postfix.ports.spare[0]);
        eventually(&format!("status {status} from /healthz"), async || {
            (curl(&[&url]).await.0 == status).then_some(())
        })
        .await
        .unwrap();
    }

    fn fill_disk(&self) {
        let mut ballast =
            fs::File::options().create(true).append(true).open(self.data_path("ballast")).unwrap();
        std::io::copy(&mut std::io::repeat(1).take(65 << 20), &mut ballast).unwrap_err();
    }

    fn set_read_only(&self, value: &str) {
        let address = self.postgres.as_ref().unwrap().address("postgres");
        let set = format!("ALTER SYSTEM SET default_transaction_read_only = {value}");
        command("psql", [address.as_str(), "-c", &set, "-c", "SELECT pg_reload_conf()"]).unwrap();
    }

    fn signal_two_servers(&self, signal: &str) {
        let ids = [1, 2].map(|node| self.inner.cluster.process_id(node).unwrap().to_string());
        assert!(fairpost_tests::kill_command().arg(signal).args(ids).status().unwrap().success());
    }
}

/// Returns the last status and body, or status 0 without a response. Follows redirects, with their cookies.
pub(crate) async fn curl(arguments: &[&str]) -> (u16, Vec<u8>) {
    let mut curl = tokio::process::Command::new("curl");
    curl.args(["-sL", "-b", "", "--max-time", "120", "-w", "%{stderr}%{http_code}"]).args(arguments);
    let output = curl.kill_on_drop(true).output().await.unwrap();
    (String::from_utf8(output.stderr).unwrap().parse().unwrap(), output.stdout)
}
