//! Tests the rolling upgrade from version 0.1.0, and the downgrade to it. It has to compile one more version, so
//! only `make test-long` runs this.

use fairpost_tests::release::{OLDEST, Release};
use fairpost_tests::{ctl, eventually};

use crate::scenarios;
use crate::site::UpgradeCluster;

impl UpgradeCluster {
    /// The current `fairpostctl` makes a leader of the old version step down, and reports that it can't name a
    /// successor.
    async fn step_down(&self) {
        // On a busy machine the leader may change before the request arrives, or the election may time out.
        let is_transfer_refused = async || {
            let leader = self.cluster.leader().await.ok()?;
            let line = format!("member step-down --to {}", self.cluster.nodes[(leader + 1) % 4].name);
            let output = self.cluster.ctl(&line).await.unwrap();
            assert_ne!(output.code, Some(0), "{output:?}");
            output
                .err
                .contains("runs a version that can't transfer leadership to a specific member")
                .then_some(())
        };
        eventually("the refusal to transfer leadership to a named member", is_transfer_refused)
            .await
            .unwrap();
        let has_stepped_down =
            async || (self.cluster.ctl("member step-down").await.unwrap().code == Some(0)).then_some(());
        eventually("a successful `member step-down`", has_stepped_down).await.unwrap();
    }

    /// Asserts that only the old version refuses a configuration with `section`, and that its error names `disk`.
    async fn assert_old_version_refuses(&mut self, node: usize, section: &str) {
        let config = self.cluster.nodes[node].config.clone();
        let original = std::fs::read(&config).unwrap();
        self.cluster.append_config(node, &format!("\n{section}\n")).unwrap();
        let validate = ctl(["config", "validate", "--config"]).args([&config]);
        validate.expect(0).await;
        let refusal = validate.release(&self.old).output().await.unwrap();
        assert!(refusal.code == Some(1) && refusal.err.contains("disk"), "{refusal:?}");
        std::fs::write(&config, original).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: slow"]
async fn servers_change_their_version_under_load() {
    let old = Release::from_commit(OLDEST).unwrap();
    let mut upgrade =
        Box::pin(scenarios::versions_change_under_load(old, async |upgrade| upgrade.step_down().await)).await;
    upgrade.assert_old_version_refuses(0, "[disk]\nreserve_bytes = 0").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: slow"]
async fn released_clients_outlive_their_servers() {
    Box::pin(scenarios::clients_outlive_their_servers(Release::from_commit(OLDEST).unwrap(), async |_| {}))
        .await;
}
