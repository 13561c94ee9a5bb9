//! Tests a rolling upgrade from a released version to the current one, a downgrade, and a second upgrade, as described
//! in docs/upgrade.md, under load from clients of both versions. No client may get an error, and no verdict may be
//! lost.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a test that fails panics; clippy excuses only the functions marked as tests themselves"
)]

mod desk;
mod epochs;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use fairpost_node::config::Config;
use fairpost_tests::release::{RELEASED, Release};
use fairpost_tests::{Cluster, CommandOutput, Settings, begun, eventually};
use futures::future::join_all;

use desk::{Desk, Party};

/// How a server is stopped before it restarts with another version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    /// Drained and then stopped, as the manual describes.
    Drained,
    /// Killed with SIGKILL.
    Killed,
    /// Killed, and its ledger deleted, so that it recovers the ledger from the other servers.
    WithoutLedger,
}

/// A cluster whose servers change versions, and the parties that use it.
struct Site {
    cluster: Cluster,
    desk: Arc<Desk>,
    old: Release,
    new: Release,
}

async fn ctl(cluster: &Cluster, release: &Release, line: &str) -> CommandOutput {
    let folder = cluster.path().display().to_string();
    release.run("fairpostctl", line.split(' ').chain(["--timeout", "20", "--dir", &folder])).await.unwrap()
}

async fn validate(release: &Release, config: &Path) -> CommandOutput {
    release.run("fairpostctl", ["config", "validate", "--config", config.to_str().unwrap()]).await.unwrap()
}

impl Site {
    /// Starts four servers of the released version.
    async fn begin(old: Release, settings: Settings) -> Self {
        let cluster = old.cluster(settings).await.unwrap();
        let desk = Arc::new(Desk::new(&cluster, &old).await);
        Self { cluster, desk, old, new: Release::today() }
    }

    /// Runs exchanges with the clients of both versions until the returned future is awaited.
    fn load(&self) -> impl Future<Output = ()> + use<> {
        let busy = Arc::new(AtomicBool::new(true));
        let clients = [&self.old, &self.new].map(|release| {
            let (busy, desk, release) = (Arc::clone(&busy), Arc::clone(&self.desk), release.clone());
            tokio::spawn(async move {
                while busy.load(Ordering::Relaxed) {
                    desk.exchange(&release).await;
                }
            })
        });
        async move {
            busy.store(false, Ordering::Relaxed);
            for client in clients {
                client.await.expect("no client got an error");
            }
        }
    }

    /// Waits until the cluster is fine, as the manual says; but for this machine's disk, which may be almost full.
    async fn is_fine(&self, release: &Release) {
        let fine = async || {
            let health = ctl(&self.cluster, release, "health").await;
            String::from_utf8_lossy(&health.out).contains(": 4 of 4 ready").then_some(())
        };
        eventually("a cluster that is fine", fine).await.unwrap();
    }

    /// Today's `fairpostctl` has a leader of the released version make room, and says what that one can't do.
    async fn step_down(&self) {
        // On a busy machine another may lead by the time that it is asked, or nobody be elected in time.
        let chosen = async || {
            let leader = self.cluster.leader().await.ok()?;
            let line = format!("member step-down --to {}", self.cluster.nodes[(leader + 1) % 4].name);
            let chosen = ctl(&self.cluster, &self.new, &line).await;
            assert_ne!(chosen.code, Some(0), "{chosen:?}");
            chosen
                .err
                .contains("runs a version that can't transfer leadership to a specific member")
                .then_some(())
        };
        eventually("the word that nobody can be chosen", chosen).await.unwrap();
        let stepped =
            async || (ctl(&self.cluster, &self.new, "member step-down").await.code == Some(0)).then_some(());
        eventually("another leader", stepped).await.unwrap();
    }

    /// The released version refuses keys of a configuration that it does not know, and names them.
    async fn is_refused(&mut self, node: usize, section: &str) {
        let config = self.cluster.nodes[node].config.clone();
        let before = std::fs::read(&config).unwrap();
        self.cluster.configure(node, &format!("\n{section}\n")).unwrap();
        assert_eq!(validate(&self.new, &config).await.code, Some(0));
        let refused = validate(&self.old, &config).await;
        assert!(refused.code == Some(1) && refused.err.contains("disk"), "{refused:?}");
        std::fs::write(&config, before).unwrap();
    }

    /// Restarts a server with another version, and asserts that the clients of both versions can complete an exchange.
    async fn change(&mut self, node: usize, from: &Release, to: &Release, end: End) {
        let name = self.cluster.nodes[node].name.clone();
        if end == End::Drained {
            let drained = ctl(&self.cluster, to, &format!("member drain {name}")).await;
            assert_eq!(drained.code, Some(0), "{name}: {drained:?}");
            let status = self.cluster.stop(node).await.unwrap();
            assert!(status.success(), "{name} of {from:?} ended with {status}");
        } else {
            self.cluster.kill(node).unwrap();
        }
        if end == End::WithoutLedger {
            let data = Config::load(&self.cluster.nodes[node].config).unwrap().data;
            std::fs::remove_dir_all(data.join("ledger")).unwrap();
        }
        let validated = validate(to, &self.cluster.nodes[node].config).await;
        assert_eq!(validated.code, Some(0), "{validated:?}");
        self.cluster.nodes[node].run_program(to.program("fairpostd"));
        self.cluster.launch(node).unwrap();
        self.cluster.ready(node).await.unwrap();
        tokio::join!(self.is_fine(from), self.desk.exchange(&self.old), self.desk.exchange(&self.new));
    }

    /// Asserts that both versions verify every saved proof, that every mail opens again, that all servers have the same
    /// evidence log, and that no member is blamed.
    async fn holds(&self, release: &Release) {
        for mails in self.desk.proved().chunks(8) {
            let checked = mails.iter().map(async |name| {
                self.desk.judge(&self.old, name).await;
                self.desk.judge(&self.new, name).await;
                self.desk.open(release, name).await;
            });
            join_all(checked).await;
        }
        let audit = ctl(&self.cluster, release, "audit").await;
        assert_eq!(audit.code, Some(0), "{audit:?}");
        let blames = ctl(&self.cluster, release, "blame list -o json").await;
        let blames: serde_json::Value = serde_json::from_slice(&blames.out).unwrap();
        assert_eq!(blames["blames"], serde_json::json!([]));
        for node in 0..4 {
            let log = self.cluster.log(node);
            let wrong: Vec<&str> = log.lines().filter(|line| line.contains("panicked")).collect();
            assert!(wrong.is_empty(), "{wrong:#?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_change_their_version_under_load() {
    let Some(old) = Release::of(RELEASED).unwrap() else { return };
    let mut site = Box::pin(Site::begin(old.clone(), Settings::default())).await;
    let new = site.new.clone();

    let (desk, load) = (Arc::clone(&site.desk), site.load());
    let [refused, withdrawn, open] = [desk.seal(&old).await, desk.seal(&old).await, desk.seal(&old).await];
    desk.end(&old, Party::Recipient, "refuse", &refused).await;

    site.step_down().await;
    for (node, end) in [End::Drained, End::Killed, End::Drained, End::WithoutLedger].into_iter().enumerate() {
        Box::pin(site.change(node, &old, &new, end)).await;
    }
    desk.end(&old, Party::Sender, "withdraw", &withdrawn).await;
    site.is_refused(0, "[disk]\nreserve_bytes = 0").await;
    for (node, end) in [End::WithoutLedger, End::Drained, End::Killed, End::Drained].into_iter().enumerate() {
        Box::pin(site.change(node, &new, &old, end)).await;
    }
    for node in 0..4 {
        Box::pin(site.change(node, &old, &new, End::Drained)).await;
    }

    load.await;
    Box::pin(site.holds(&new)).await;
    desk.open(&old, &open).await;
    for (name, verdict) in [(&refused, "refused"), (&withdrawn, "withdrawn"), (&open, "released")] {
        assert_eq!(desk.verdict(&new, name).await, verdict);
        desk.prove(&new, name).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn released_clients_outlive_their_servers() {
    let Some(old) = Release::of(RELEASED).unwrap() else { return };
    let Site { mut cluster, desk, new, .. } =
        Box::pin(Site::begin(old.clone(), Settings { skew_millis: 2000, ..Settings::default() })).await;
    let (proved, waiting) = (desk.exchange(&old).await, desk.seal(&old).await);
    for node in 0..4 {
        cluster.stop(node).await.unwrap();
        cluster.nodes[node].run_program(new.program("fairpostd"));
        cluster.launch(node).unwrap();
        cluster.ready(node).await.unwrap();
    }
    begun(&cluster.change(&["key", "refresh"]).await.unwrap()).await;
    cluster.handed_over(&[]).await.unwrap();
    desk.open(&old, &waiting).await;
    desk.open(&old, &desk.seal(&old).await).await;

    cluster.replicated().await.unwrap();
    desk.open(&old, &proved).await;
    desk.prove(&old, &proved).await;
    // What the next epoch has decided, they open and judge; to fetch its proof they need the new trust file.
    for name in [waiting, desk.seal(&old).await] {
        desk.open(&old, &name).await;
        desk.prove(&new, &name).await;
        desk.judge(&old, &name).await;
    }
}
