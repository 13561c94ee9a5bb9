//! Tests that a stale backup of a key share is known before it is needed, and that a server renews its escrow file.

use std::fs;
use std::path::Path;

use fairpost_node::keys::write_private;
use fairpost_tests::{Cluster, Settings, ctl, eventually};

async fn wait_for_backup_states(cluster: &Cluster, expected: [&str; 4]) {
    let have_states = async || {
        let report = cluster.status_report().await?;
        (0..4).all(|node| report["nodes"][node]["share_backup"] == expected[node]).then_some(())
    };
    eventually(&format!("the share backups to be {expected:?}"), have_states).await.unwrap();
}

async fn wait_for_metric_line(cluster: &Cluster, node: usize, line: &str) {
    let has_line =
        async || cluster.metrics(node).await.ok()?.lines().any(|found| found == line).then_some(());
    eventually(&format!("the metric `{line}`"), has_line).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn stale_share_backups_are_shown_or_renewed() {
    let mut cluster = Cluster::start(Settings { skew_millis: 1000, ..Settings::default() }).await.unwrap();
    let dir = cluster.path().display().to_string();
    let (copy, escrow, passphrase) =
        (format!("{dir}/n1.copy"), format!("{dir}/n2/share.escrow"), format!("{dir}/pass"));
    let [n1, n2] = ["n1", "n2"].map(|name| format!("{dir}/{name}/fairpostd.toml"));
    write_private(Path::new(&passphrase), "twelve words").unwrap();
    let check_n1_copy = || ctl(["share", "check", "--passphrase-file", &passphrase, &copy]);
    let copy_n1 = ctl(["share", "copy", "--config", &n1, "--passphrase-file", &passphrase]);
    let escrow_n2 = ctl(["share", "copy", "--config", &n2, "--for-operators"]);
    wait_for_backup_states(&cluster, ["missing"; 4]).await;

    fs::write(&copy, copy_n1.expect(0).await).unwrap();
    fs::write(&escrow, escrow_n2.expect(0).await).unwrap();
    let config = cluster.nodes[1].config.clone();
    fs::write(&config, format!("share_escrow = 'share.escrow'\n{}", fs::read_to_string(&config).unwrap()))
        .unwrap();
    cluster.stop(1).await.unwrap();
    cluster.launch(1).unwrap();
    wait_for_backup_states(&cluster, ["current", "current", "missing", "missing"]).await;
    let refusal = check_n1_copy().args(["--config", &n2]).expect(1).await;
    assert!(refusal.contains("is the backup of n1, but this server is n2"), "{refusal}");
    // Simulate a backup by an earlier version, which left no record.
    fs::remove_file(cluster.data_directory(0).join("share-backup-0")).unwrap();
    assert!(check_n1_copy().args(["--config", &n1]).expect(0).await.contains("of n1 for epoch 0"));
    cluster.wait_healthy().await.unwrap();

    let applied = cluster.reconfigure(&["key", "refresh"]).await.unwrap();
    assert!(String::from_utf8_lossy(&applied.out).contains("owners of n1, n2, n3, n4 must"), "{applied:?}");
    wait_for_backup_states(&cluster, ["stale", "current", "missing", "missing"]).await;
    cluster.wait_healthy().await.unwrap();
    for verb in ["status", "doctor"] {
        let output = cluster.ctl(verb).await.unwrap();
        assert!(String::from_utf8_lossy(&output.out).contains("backup is stale for n1:"), "{output:?}");
    }
    wait_for_metric_line(&cluster, 0, "fairpost_share_backup_stale 1").await;
    wait_for_metric_line(&cluster, 1, "fairpost_share_backup_stale 0").await;
    assert!(check_n1_copy().args(["--dir", &dir]).expect(1).await.contains("is from epoch 0"));
    assert!(ctl(["share", "check", "--dir", &dir, &escrow]).expect(1).await.contains("--key-part"));
    let part = format!("{dir}/part");
    ctl(["share", "key-part", "--dir", &dir, "--out", &part, &escrow]).expect(0).await;
    let renewed = ctl(["share", "check", "--dir", &dir, "--key-part", &part, &escrow]).expect(0).await;
    assert!(renewed.contains("of n2 for epoch 1"), "{renewed}");

    // The owner has not entrusted the share to a new operator.
    let (before, public) = (fs::read(&escrow).unwrap(), format!("{dir}/ben.pub"));
    let new_operator = ctl(["operator", "new", "--out", &format!("{dir}/ben.key")]).output().await;
    fs::write(&public, new_operator.unwrap().out).unwrap();
    cluster.reconfigure(&["operator", "add", &public]).await.unwrap();
    let problem =
        async || Some(cluster.status_report().await?["nodes"][1]["escrow_problem"].as_str()?.to_owned());
    assert!(
        eventually("n2 to report why it does not renew its escrow", problem)
            .await
            .unwrap()
            .contains("operators or their threshold have changed")
    );
    wait_for_backup_states(&cluster, ["stale", "stale", "missing", "missing"]).await;
    assert_eq!(fs::read(&escrow).unwrap(), before);
    fs::write(&escrow, escrow_n2.expect(0).await).unwrap();
    wait_for_backup_states(&cluster, ["stale", "current", "missing", "missing"]).await;
    wait_for_metric_line(&cluster, 1, "fairpost_conditions{kind=\"escrow\"} 0").await;
}
