//! Tests that a stale backup of a key share is known before it is needed, and that a server renews its escrow file.

use std::fs;
use std::path::Path;

use fairpost_node::keys::write_private;
use fairpost_tests::{Cluster, Settings, eventually};

/// Like [`crate::helpers::ctl`], with the arguments in one line.
async fn ctl_line(code: i32, line: String) -> String {
    crate::helpers::ctl(code, &line.split(' ').collect::<Vec<_>>()).await
}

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
    eventually(line, has_line).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn stale_share_backups_are_shown_or_renewed() {
    let mut cluster = Cluster::start(Settings { skew_millis: 1000, ..Settings::default() }).await.unwrap();
    let dir = cluster.path().display().to_string();
    let (copy, escrow) = (format!("{dir}/n1.copy"), format!("{dir}/n2/share.escrow"));
    let [n1, n2] = ["n1", "n2"].map(|name| format!("--config {dir}/{name}/fairpostd.toml"));
    write_private(Path::new(&format!("{dir}/pass")), "twelve words").unwrap();
    let check = format!("share check --passphrase-file {dir}/pass {copy}");
    wait_for_backup_states(&cluster, ["missing"; 4]).await;

    fs::write(&copy, ctl_line(0, format!("share copy {n1} --passphrase-file {dir}/pass")).await).unwrap();
    fs::write(&escrow, ctl_line(0, format!("share copy {n2} --for-operators")).await).unwrap();
    let config = cluster.nodes[1].config.clone();
    fs::write(&config, format!("share_escrow = 'share.escrow'\n{}", fs::read_to_string(&config).unwrap()))
        .unwrap();
    cluster.stop(1).await.unwrap();
    cluster.launch(1).unwrap();
    wait_for_backup_states(&cluster, ["current", "current", "missing", "missing"]).await;
    assert!(
        ctl_line(1, format!("{check} {n2}")).await.contains("is the backup of n1, but this server is n2")
    );
    // Simulate a backup by an earlier version, which left no record.
    fs::remove_file(cluster.data_directory(0).join("share-backup-0")).unwrap();
    assert!(ctl_line(0, format!("{check} {n1}")).await.contains("of n1 for epoch 0"));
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
    assert!(ctl_line(1, format!("{check} --dir {dir}")).await.contains("is from epoch 0"));
    assert!(ctl_line(1, format!("share check --dir {dir} {escrow}")).await.contains("--key-part"));
    ctl_line(0, format!("share key-part --dir {dir} --out {dir}/part {escrow}")).await;
    let renewed = ctl_line(0, format!("share check --dir {dir} --key-part {dir}/part {escrow}")).await;
    assert!(renewed.contains("of n2 for epoch 1"), "{renewed}");

    // The owner has not entrusted the share to a new operator.
    let (before, public) = (fs::read(&escrow).unwrap(), format!("{dir}/ben.pub"));
    let new_operator =
        fairpost_tests::run("fairpostctl", ["operator", "new", "--out", &format!("{dir}/ben.key")], b"")
            .await;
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
    fs::write(&escrow, ctl_line(0, format!("share copy {n2} --for-operators")).await).unwrap();
    wait_for_backup_states(&cluster, ["stale", "current", "missing", "missing"]).await;
    wait_for_metric_line(&cluster, 1, "fairpost_conditions{kind=\"escrow\"} 0").await;
}
