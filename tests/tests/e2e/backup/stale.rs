//! Tests that no command recovers from backups of the key shares that are older than the last reconfiguration.

use std::fs;

use fairpost_tests::{Cluster, Parties, Settings, eventually, run, wait_for_epoch_start, wait_for_proofs};

use super::damage::{SAVE, assert_contains};
use crate::helpers::{OperatorShell, copy, path_string, seal_and_open};

const ADVICE: &str = "create a new cluster, and keep the backup for its proofs";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn stale_share_copies_recover_nothing() {
    let mut old_cluster =
        Cluster::start(Settings { nodes: 1, skew_millis: 2000, ..Settings::default() }).await.unwrap();
    let (people, shell) = (Parties::new(&old_cluster).unwrap(), OperatorShell::new(&old_cluster));
    let epoch_0_mail = seal_and_open(&old_cluster, &people, 0).await;
    wait_for_proofs(&old_cluster, 0, 1).await.unwrap();
    shell.expect(0, &format!("{SAVE} @older")).await;
    old_cluster.back_up_shares(&shell.path("copies")).await.unwrap();
    assert_eq!(shell.run("health --dir %").await.err, "");
    fs::write(shell.path("audit.pub"), shell.expect(0, "auditor new --out @audit.key").await).unwrap();
    let applied =
        old_cluster.reconfigure(&["auditor", "add", &path_string(&shell.path("audit.pub"))]).await.unwrap();
    for output in [&applied.err, &shell.run("health --dir %").await.err] {
        assert_contains(output, "could not be recovered from: 0 current key shares have a backup on record");
    }
    wait_for_epoch_start(&applied).await;
    shell.expect(0, &format!("{SAVE} @idle")).await;
    let epoch_1_mail = seal_and_open(&old_cluster, &people, 0).await;
    wait_for_proofs(&old_cluster, 0, 1).await.unwrap();
    shell.expect(0, &format!("{SAVE} @backup")).await;
    old_cluster.stop(0).await.unwrap();

    // Every change has overwritten the trust file that fits the copies.
    fs::remove_file(shell.path("copies/cluster.trust")).unwrap();
    assert_contains(
        &shell.expect_failure(1, "backup trust --epoch 2 --out @none @backup").await,
        "ends with epoch 1",
    );
    shell.expect(0, "backup trust --epoch 0 --out @copies/cluster.trust @backup").await;
    let mut cluster =
        Box::pin(old_cluster.prepare_recovery_from_copies(&shell.path("copies"))).await.unwrap();
    let restore = format!("backup restore --config {}", path_string(&cluster.nodes[0].config));
    copy(&shell.path("backup"), &shell.path("bare"));
    for name in ["bare/cluster.trust", "bare/manifest.json"] {
        fs::remove_file(shell.path(name)).unwrap();
    }
    let with_old_data = format!("--data {} @older", path_string(&old_cluster.data_directory(0)));
    for source in ["@backup", "@idle", "@bare", &with_old_data] {
        let refused = shell.expect_failure(1, &format!("{restore} {source}")).await;
        assert_contains(&refused, "has epoch 1");
        assert_contains(&refused, ADVICE);
    }
    assert!(!cluster.data_directory(0).join("history").exists());
    // A backup that has only the next view does not show that its epoch has begun.
    copy(&shell.path("older"), &shell.path("signed"));
    fs::copy(shell.path("backup/cluster.trust"), shell.path("signed/cluster.trust")).unwrap();
    assert_contains(&shell.expect(2, &format!("{restore} @signed")).await, "from 1 on, which are left out");
    let change = path_string(&cluster.path().join("cluster.change"));
    for command in ["approve", "apply", "apply --dry-run"] {
        let line = format!("change {command} --dir % --cluster @backup/cluster.trust {change}");
        assert_contains(&shell.expect_failure(1, &line).await, ADVICE);
    }

    // The old server has erased the share that was copied, but decides with its later one.
    cluster.launch(0).unwrap();
    old_cluster.launch(0).unwrap();
    let runs_epoch_1 = async || old_cluster.status(0).await.ok().filter(|status| status.epoch == 1);
    eventually("the old server to run epoch 1", runs_epoch_1).await.unwrap();
    let refused = shell.run(&format!("change apply --ignore-old-servers --dir % {change}")).await;
    assert_eq!(refused.code, Some(75), "{}", refused.err);
    assert_contains(&refused.err, "old servers still run epoch 1: n1");
    assert_contains(&refused.err, ADVICE);
    old_cluster.kill(0).unwrap();
    cluster.kill(0).unwrap();

    // A new cluster takes the new mails, and the backup has the proof of each old one.
    let new_cluster = Cluster::start(Settings { nodes: 1, ..Settings::default() }).await.unwrap();
    seal_and_open(&new_cluster, &Parties::new(&new_cluster).unwrap(), 0).await;
    for exchange in [epoch_0_mail.exchange(), epoch_1_mail.exchange()] {
        let proof = format!("backup proof --out @{exchange}.proof @backup {exchange}");
        assert_contains(&shell.expect(0, &proof).await, "Released");
        assert_contains(&shell.expect_failure(1, &proof).await, "exists");
        let verify = format!("verify --cluster @backup/cluster.trust @{exchange}.proof");
        let verified = run("fairpost", shell.split_arguments(&verify), b"").await.unwrap();
        // Without the sealed mail, the content is not shown.
        assert_eq!(verified.code, Some(5), "{verified:?}");
    }
    let missing = format!("backup proof --out @none @idle {}", epoch_1_mail.exchange());
    assert_contains(&shell.expect_failure(1, &missing).await, "no readable record");
}
