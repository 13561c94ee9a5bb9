//! A cluster whose servers change versions as described in docs/operating/upgrade.md.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use fairpost_node::config::Config;
use fairpost_tests::release::Release;
use fairpost_tests::{Cluster, Settings, ctl, eventually};
use futures::future::join_all;

use crate::desk::CliParties;

/// How a server is stopped before it restarts with another version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shutdown {
    /// Drained and then stopped, as the manual describes.
    Drained,
    /// Killed with SIGKILL.
    Killed,
    /// Killed, and its ledger deleted, so that it recovers the ledger from the other servers.
    WithoutLedger,
}

/// A cluster whose servers change versions, and the parties that use it.
pub(crate) struct UpgradeCluster {
    pub(crate) cluster: Cluster,
    pub(crate) parties: Arc<CliParties>,
    pub(crate) old: Release,
    pub(crate) new: Release,
}

impl UpgradeCluster {
    /// Starts four servers of the released version.
    pub(crate) async fn start_released(old: Release, settings: Settings) -> Self {
        let cluster = old.start_cluster(settings).await.unwrap();
        let parties = Arc::new(CliParties::new(&cluster, &old).await);
        Self { cluster, parties, old, new: Release::current_build() }
    }

    /// Runs exchanges with the clients of both versions until the returned future is awaited.
    pub(crate) fn start_load(&self) -> impl Future<Output = ()> + use<> {
        let is_running = Arc::new(AtomicBool::new(true));
        let clients = [&self.old, &self.new].map(|release| {
            let (is_running, parties, release) =
                (Arc::clone(&is_running), Arc::clone(&self.parties), release.clone());
            tokio::spawn(async move {
                while is_running.load(Ordering::Relaxed) {
                    parties.exchange(&release).await;
                }
            })
        });
        async move {
            is_running.store(false, Ordering::Relaxed);
            for client in clients {
                client.await.expect("no client got an error");
            }
        }
    }

    /// Waits until `health` reports all servers ready. Ignores its exit code: the test's disk may be almost full.
    async fn wait_until_healthy(&self, release: &Release) {
        let are_all_ready = async || {
            let health = ctl(["health"]).cluster(&self.cluster).release(release).output().await.unwrap();
            String::from_utf8_lossy(&health.out).contains(": 4 of 4 ready").then_some(())
        };
        eventually("`health` with 4 of 4 servers ready", are_all_ready).await.unwrap();
    }

    /// Restarts a server with another version, and asserts that the clients of both versions can complete an exchange.
    pub(crate) async fn change_version(
        &mut self,
        node: usize,
        from: &Release,
        to: &Release,
        shutdown: Shutdown,
    ) {
        let name = self.cluster.nodes[node].name.clone();
        if shutdown == Shutdown::Drained {
            ctl(["member", "drain", &name]).cluster(&self.cluster).release(to).expect(0).await;
            let status = self.cluster.stop(node).await.unwrap();
            assert!(status.success(), "{name} of {from:?} ended with {status}");
        } else {
            self.cluster.kill(node).unwrap();
        }
        if shutdown == Shutdown::WithoutLedger {
            let data = Config::load(&self.cluster.nodes[node].config).unwrap().data;
            std::fs::remove_dir_all(data.join("ledger")).unwrap();
        }
        let config = &self.cluster.nodes[node].config;
        ctl(["config", "validate", "--config"]).args([config]).release(to).expect(0).await;
        self.cluster.nodes[node].set_program(to.program("fairpostd"));
        self.cluster.launch(node).unwrap();
        self.cluster.wait_ready(node).await.unwrap();
        tokio::join!(
            self.wait_until_healthy(from),
            self.parties.exchange(&self.old),
            self.parties.exchange(&self.new)
        );
    }

    /// Asserts that both versions verify every saved proof, that every mail opens again, that all servers have the same
    /// evidence log, and that no member is blamed.
    pub(crate) async fn assert_invariants(&self, release: &Release) {
        for mails in self.parties.proved_mails().chunks(8) {
            let checks = mails.iter().map(async |name| {
                self.parties.verify_proof(&self.old, name).await;
                self.parties.verify_proof(&self.new, name).await;
                self.parties.open(release, name).await;
            });
            join_all(checks).await;
        }
        ctl(["audit"]).cluster(&self.cluster).release(release).expect(0).await;
        let list_blames = ctl(["blame", "list", "-o", "json"]).cluster(&self.cluster).release(release);
        let blames = list_blames.output().await.unwrap();
        let blames: serde_json::Value = serde_json::from_slice(&blames.out).unwrap();
        assert_eq!(blames["blames"], serde_json::json!([]));
        for node in 0..4 {
            let log = self.cluster.log(node);
            let panics: Vec<&str> = log.lines().filter(|line| line.contains("panicked")).collect();
            assert!(panics.is_empty(), "{panics:#?}");
        }
    }
}
