//! The manual's two ways to back up and restore the gateway, the cluster's recovery, and the change of CAs.

use std::fs;

use fairpost::Timestamp;
use fairpost_tests::fault_injection::command;
use fairpost_tests::{Cluster, wait_for_epoch_start};

use super::FaultyProvider;

impl FaultyProvider {
    fn backup_path(&self, uses_own_command: bool) -> String {
        self.directory.path().join(if uses_own_command { "backup" } else { "dump" }).display().to_string()
    }

    /// Backs up with the gateway's own command, or else with the database's tools.
    pub(crate) async fn back_up(&self, uses_own_command: bool) {
        let path = self.backup_path(uses_own_command);
        match &self.postgres {
            _ if uses_own_command => _ = self.inner.gateway.succeed(&format!("backup --out {path}")).await,
            Some(server) => {
                _ = command("pg_dump", ["--clean", "-f", &path, &server.address("postgres")]).unwrap()
            }
            None => _ = self.sql(&format!("VACUUM INTO '{path}'")),
        }
    }

    /// Replaces the cluster by one that is recovered with a gap, and returns the lost one.
    pub(crate) async fn recover_cluster(&mut self) -> Cluster {
        let (mut new_cluster, _) =
            Box::pin(self.inner.cluster.recover_with_acknowledged_gap()).await.unwrap();
        // The new servers need the test's clock.
        let mut environment = self.inner.gateway.environment().clone();
        environment.push(("FAKETIME_TIMESTAMP_FILE".into(), self.directory.path().join("clock").into()));
        for node in 0..4 {
            new_cluster.kill(node).unwrap();
            new_cluster.nodes[node].set_wrapper([""; 0], environment.clone());
            new_cluster.launch(node).unwrap();
        }
        new_cluster.wait_each_ready(0..4).await.unwrap();
        std::mem::replace(&mut self.inner.cluster, new_cluster)
    }

    /// Has the cluster replace the provider's CA, and configures the new one.
    pub(crate) async fn replace_ca(&mut self) {
        let (old_ca, new_ca) = (self.inner.cluster.ca_directory(), self.directory.path().join("next-ca"));
        fairpost::ca::Ca::new(&new_ca).init("Next CA", &[], self.now()).unwrap();
        let [old, new] = [&old_ca, &new_ca].map(|ca| ca.join("ca.crt").display().to_string());
        wait_for_epoch_start(
            &self.inner.cluster.reconfigure(&["authority", "remove", &old, "--with", &new]).await.unwrap(),
        )
        .await;
        for copy in [old_ca, self.directory.path().join("ca")] {
            self.inner.edit(&format!("'{}'", copy.display()), &format!("'{}'", new_ca.display()));
        }
    }

    /// The gateway must be stopped. A restore with the database's tools leaves the newer files in place.
    pub(crate) async fn restore(&self, uses_own_command: bool, failed_at: Option<Timestamp>) {
        let path = self.backup_path(uses_own_command);
        let option = failed_at.map(|time| format!(" --failed-at {time}")).unwrap_or_default();
        if self.postgres.is_some() {
            self.sql(&self.sql(
                "SELECT 'DROP TABLE ' || string_agg(tablename, ', ') FROM pg_tables WHERE schemaname = 'public'",
            ));
        }
        for name in ["gateway.db", "gateway.db-wal", "gateway.db-shm"] {
            drop(fs::remove_file(self.data_path(name)));
        }
        if uses_own_command {
            fs::remove_dir_all(self.data_path("files")).unwrap();
            self.inner.gateway.succeed(&format!("restore {path}{option}")).await;
            fs::remove_dir_all(path).unwrap();
            return;
        }
        match &self.postgres {
            Some(server) => _ = command("psql", [server.address("postgres").as_str(), "-qf", &path]).unwrap(),
            None => _ = fs::copy(&path, self.data_path("gateway.db")).unwrap(),
        }
        // Releases before 0.6.0 have no such command.
        if self.inner.gateway.release == fairpost_tests::release::Release::current_build() {
            self.inner.gateway.succeed(&format!("after-restore{option}")).await;
        }
    }
}
