//! Conditions under which recipients can answer, and an archive that none of them may erase.

use std::fs;
use std::net::Ipv4Addr;
use std::time::Duration;

use fairpost_tests::fault_injection::command;
use fairpost_tests::{eventually, run};

use super::{FaultyProvider, RELAY_CONNECTIONS};
use crate::gateway::Gateway;

/// Longer than the pause between two probes of the relay, and than a new gateway's warm-up.
const PROBE_CYCLE: Duration = Duration::from_secs(40);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Harmless {
    RelayAtLimit,
    /// A second gateway without `[evidence]` starts, and is frozen in its heartbeat; on SQLite it is killed.
    SecondGone,
    /// A second gateway's clock is three minutes slow, except on SQLite, whose gateways share a machine.
    SecondSlow,
    /// A reload that fails, and later one that succeeds.
    Reload,
    Backup,
    CustomerCaLost,
}

impl Harmless {
    pub(crate) const ALL: [Self; 6] = [
        Self::RelayAtLimit,
        Self::SecondGone,
        Self::SecondSlow,
        Self::Reload,
        Self::Backup,
        Self::CustomerCaLost,
    ];
}

impl FaultyProvider {
    pub(super) async fn archive_a_mail(&self) {
        let (provider, sender) = (&self.inner, "carl@example.com");
        provider
            .postfix
            .submit(sender, &["old@example.net"], &format!("From: {sender}\r\nSubject: Old\r\n\r\n"))
            .await
            .unwrap();
        provider.postfix.wait_for_mails(sender, 1).await.unwrap();
        assert_eq!(
            provider.command(&["mail", "withdraw", &self.sql("SELECT id FROM mails")]).await.code,
            Some(0)
        );
        eventually("the end of the withdrawn mail's tasks", async || {
            (self.sql("SELECT COUNT(*) FROM tasks") == "0").then_some(())
        })
        .await
        .unwrap();
        self.sql(&format!("UPDATE mails SET archived = 1, expires = expires - {}", 400 * 86_400_000_u64));
    }

    pub(crate) fn has_archive(&self) -> bool {
        let exchange = self.sql("SELECT exchange FROM mails WHERE archived = 1");
        self.data_path(&format!("files/evidence/{exchange}.pdf")).exists()
    }

    pub(crate) async fn begin_harmless(&self, condition: Harmless) -> Option<Gateway> {
        match condition {
            Harmless::RelayAtLimit => self.relay.limit_connections(RELAY_CONNECTIONS),
            Harmless::SecondGone | Harmless::SecondSlow => {
                return Some(self.start_second_gateway(condition).await);
            }
            Harmless::Reload => self.reload("[evidence]", "[evidense]", 1).await,
            Harmless::Backup => {
                let out = self.directory.path().join("backup").display().to_string();
                // Earlier rounds have lost files.
                assert!(matches!(self.inner.command(&["backup", "--out", &out]).await.code, Some(0 | 2)));
            }
            Harmless::CustomerCaLost => self.move_ca_key("ca/ca.key", "ca.key", 1).await,
        }
        None
    }

    /// Lets more time pass than a restart may take, in steps that are no outage themselves.
    pub(crate) async fn outlast_a_restart(&mut self, condition: Harmless) {
        if matches!(condition, Harmless::RelayAtLimit | Harmless::SecondSlow) {
            // Part of the condition: if it misled a probe, that probe would fail during this pause.
            tokio::time::sleep(PROBE_CYCLE).await;
        }
        for _ in 0..3 {
            self.wait_for_heartbeat().await;
            self.advance(40).await;
        }
        self.wait_for_health(200).await;
        // The servers notice a jump at different moments, which can cost them their leader.
        self.inner.cluster.wait_each_ready(0..4).await.unwrap();
    }

    pub(crate) async fn end_harmless(&self, condition: Harmless) {
        match condition {
            Harmless::RelayAtLimit => self.relay.limit_connections(usize::MAX),
            Harmless::Reload => self.reload("[evidense]", "[evidence]", 0).await,
            Harmless::CustomerCaLost => self.move_ca_key("ca.key", "ca/ca.key", 0).await,
            Harmless::SecondGone | Harmless::SecondSlow | Harmless::Backup => {}
        }
    }

    pub(crate) async fn wait_for_heartbeat(&self) {
        let query = format!("SELECT 1 FROM heartbeats WHERE reason = '' AND began > {}", self.now().millis());
        eventually("the gateway's next heartbeat", async || (self.sql(&query) == "1").then_some(()))
            .await
            .unwrap();
    }

    async fn start_second_gateway(&self, condition: Harmless) -> Gateway {
        let mut environment = self.inner.gateway.environment().clone();
        if condition == Harmless::SecondSlow && self.postgres.is_some() {
            environment.push(("FAKETIME_TIMESTAMP_FILE".into(), self.directory.path().join("slow").into()));
        }
        let second = self.inner.second_gateway_with(Ipv4Addr::new(127, 0, 0, 2).into(), environment);
        second
            .wait_for_metric("fairpost_gateway_retention_unknown{setting=\"evidence.keep_references\"} 0")
            .await;
        if condition == Harmless::SecondGone {
            self.wait_for_heartbeat().await;
            match &self.postgres {
                None => second.kill(),
                Some(server) => {
                    // Both gateways' probes queue behind the lock, once the second has warmed up.
                    let freeze = format!("\\! kill -STOP {}", second.pid());
                    let hold_lock =
                        "SELECT pg_sleep(15); BEGIN; LOCK heartbeats IN SHARE MODE; SELECT pg_sleep(6)";
                    command("psql", [server.address("postgres").as_str(), "-c", hold_lock, "-c", &freeze])
                        .unwrap();
                }
            }
        }
        second
    }

    pub(crate) async fn reload(&self, from: &str, to: &str, code: i32) {
        self.inner.edit(from, to);
        let pid = self.inner.gateway.pid().to_string();
        assert_eq!(run("fairpost-gateway", ["reload", &pid], b"").await.unwrap().code, Some(code));
    }

    async fn move_ca_key(&self, from: &str, to: &str, failing: u8) {
        fs::rename(self.directory.path().join(from), self.directory.path().join(to)).unwrap();
        self.inner.gateway.wait_for_metric(&format!("fairpost_gateway_customer_ca_failing {failing}")).await;
    }

    /// The single value that a statement returns, if any.
    pub(crate) fn sql(&self, statement: &str) -> String {
        let script = "import sqlite3, sys; database = sqlite3.connect(sys.argv[1], 120, isolation_level=None); \
                      print(*database.execute(sys.argv[2]).fetchone() or [])";
        let output = match &self.postgres {
            Some(server) => command("psql", [server.address("postgres").as_str(), "-Atc", statement]),
            None => {
                command("python3", ["-c", script, self.data_path("gateway.db").to_str().unwrap(), statement])
            }
        };
        output.unwrap().trim().to_owned()
    }
}
