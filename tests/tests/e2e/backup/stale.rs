//! Tests a recovery with backups of the key shares that are older than the backup of the evidence.

use std::fs;

use fairpost::client::Error;
use fairpost_tests::{
    Cluster, Parties, Settings, eventually, prove, run, wait_for_epoch_start, wait_for_proofs,
};

use super::damage::{SAVE, VERIFY, assert_contains};
use crate::helpers::{OperatorShell, copy, path_string, seal_and_open};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn stale_share_copies_lose_no_epoch_silently() {
    let mut old_cluster =
        Cluster::start(Settings { nodes: 1, skew_millis: 2000, ..Settings::default() }).await.unwrap();
    let (people, mut shell) = (Parties::new(&old_cluster).unwrap(), OperatorShell::new(&old_cluster));
    let mut epoch_0_mail = seal_and_open(&old_cluster, &people, 0).await;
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
    let refused = shell.expect_failure(1, &format!("{restore} @backup")).await;
    assert_contains(
        &refused,
        "epoch 1 of the backup will not run again: that leaves out the verdicts of 1 mails",
    );
    assert_contains(&refused, "epoch 1: auditor ");
    assert!(!cluster.data_directory(0).join("history").exists());
    copy(&shell.path("backup"), &shell.path("bare"));
    ["bare/cluster.trust", "bare/manifest.json"]
        .iter()
        .for_each(|name| fs::remove_file(shell.path(name)).unwrap());
    assert_contains(
        &shell.expect_failure(1, &format!("{restore} @bare")).await,
        "cluster.trust is lost or older",
    );
    // If the abandoned epoch has no records, the restore proceeds with a warning.
    let output = shell.expect(2, &format!("{restore} @idle")).await;
    assert!(output.contains("epoch 1: auditor ") && !output.contains("INCOMPLETE"), "{output}");
    for folder in ["bare", "backup"] {
        let output = shell.expect(2, &format!("{restore} --abandon-later-epochs @{folder}")).await;
        assert!(
            output.contains("changes are undone") && output.contains("epoch 0 is INCOMPLETE"),
            "{output}"
        );
    }
    cluster.launch(0).unwrap();

    // The old server has erased the share that was copied, but decides with its later one.
    old_cluster.launch(0).unwrap();
    eventually("the old server to run epoch 1", async || {
        old_cluster.status(0).await.ok().filter(|it| it.epoch == 1)
    })
    .await
    .unwrap();
    let blocked = old_cluster.apply_change(&mut cluster).await.unwrap();
    assert!(
        blocked.code == Some(75) && blocked.err.contains("old servers still run epoch 1: n1"),
        "{blocked:?}"
    );
    let dry_run = format!(
        "change apply --dry-run --dir {} {}/cluster.change",
        path_string(&old_cluster.path()),
        path_string(&cluster.path())
    );
    assert_contains(&shell.expect(75, &dry_run).await, "old servers still run epoch 1: n1");
    shell.expect(0, &format!("{dry_run} --ignore-old-servers")).await;
    // At its start, the new server asks the old one for newer epochs, and must not adopt its epoch.
    cluster.stop(0).await.unwrap();
    cluster.launch(0).unwrap();
    let out = cluster.path().join("cluster.trust");
    let apply = dry_run.replace("--dry-run", &format!("--ignore-old-servers --out {}", path_string(&out)));
    let applied = shell.run(&apply).await;
    old_cluster.kill(0).unwrap();
    wait_for_epoch_start(&applied).await;
    cluster.trust = fairpost::trust::load(&out).unwrap();
    shell.cluster_dir = cluster.path();

    prove(&cluster.client(0).unwrap(), &people, &mut epoch_0_mail).await.unwrap();
    cluster.acknowledge_losses().await.unwrap();
    let assert_records_lost = async |cluster: &Cluster| {
        let refused = cluster.client(0).unwrap().status(&people.sender, &epoch_1_mail).await.unwrap_err();
        assert!(matches!(&refused, Error::Rejected(it) if it.reason.as_str() == "RECORDS_LOST"), "{refused}");
    };
    assert_records_lost(&cluster).await;

    let proof = format!("backup proof --out @late.proof @backup {}", epoch_1_mail.exchange());
    assert_contains(&shell.expect(0, &proof).await, "Released");
    assert_contains(&shell.expect_failure(1, &proof).await, "exists");
    assert_contains(&shell.expect_failure(1, &proof.replace("@backup", "@idle")).await, "no readable record");
    let verified =
        run("fairpost", shell.split_arguments("verify --cluster @backup/cluster.trust @late.proof"), b"")
            .await
            .unwrap();
    // Without the sealed mail, the content is not shown.
    assert_eq!(verified.code, Some(5), "{verified:?}");
    assert_contains(&String::from_utf8_lossy(&verified.out), "only the sender's opening (--opening)");
    assert_contains(
        &shell.expect_failure(1, &format!("{SAVE} @backup")).await,
        "if a recovery has abandoned that epoch",
    );
    // The save also fails if only the backup's trust file has that epoch.
    fs::create_dir(shell.path("emptied")).unwrap();
    fs::copy(shell.path("backup/cluster.trust"), shell.path("emptied/cluster.trust")).unwrap();
    assert_contains(
        &shell.expect_failure(1, &format!("{SAVE} @emptied")).await,
        "if a recovery has abandoned that epoch",
    );
    shell.expect(0, &format!("{SAVE} @new")).await;
    assert_contains(
        &shell.expect_failure(1, &format!("{VERIFY} --replaces @new @new")).await,
        "can't replace itself",
    );
    assert_contains(
        &shell.expect(2, &format!("{VERIFY} --replaces @backup @new")).await,
        "1 of them exist only there: KEEP",
    );

    // The acknowledgement reaches a new member, and ends the wait of a change.
    let card = cluster.start_new_server("n2").await.unwrap();
    let change = shell
        .expect(0, &format!("member add {} --dir {}", path_string(&card), path_string(&cluster.path())))
        .await;
    fs::write(shell.path("add.change"), change).unwrap();
    shell.expect(0, &format!("change approve --dir {} @add.change", path_string(&cluster.path()))).await;
    let applied = shell.run("change apply --timeout 120 --wait 100 --dir % @add.change").await;
    let has_disk_space =
        !cluster.status_report().await.unwrap()["alarm_details"].to_string().contains("\"disk\"");
    assert_eq!(applied.code, Some(if has_disk_space { 0 } else { 2 }), "{applied:?}");
    cluster.trust = fairpost::trust::load(&cluster.path().join("cluster.trust")).unwrap();
    // A cached trust file of the other branch does not displace the given one, even if it is longer.
    fairpost::trust::keep(shell.work_dir.path(), &cluster.trust).unwrap();
    let abandoned = fairpost::trust::load(&shell.path("backup/cluster.trust")).unwrap();
    assert_eq!(fairpost::trust::newest(shell.work_dir.path(), abandoned).view().epoch(), 1);
    assert_eq!(cluster.status(1).await.unwrap().acknowledged.len(), 1);
    assert_records_lost(&cluster).await;
}
