//! Checks the released library functions for backups that no command calls.

use std::fs;
use std::time::Duration;

use fairpost_ops::backup::{self, BackupWriter, Error, Tolerance};
use fairpost_ops::cluster::Cluster as OperatorCluster;
use fairpost_tests::{Cluster, Parties, Settings, wait_for_proofs};

use crate::helpers::{OperatorShell, seal_and_open};

fn ignore_progress(_: &str, _: u64, _: u64) {}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn the_library_saves_verifies_and_restores() {
    let cluster = &Cluster::start(Settings::default()).await.unwrap();
    let people = Parties::new(cluster).unwrap();
    for _ in 0..5 {
        seal_and_open(cluster, &people, 0).await;
    }
    for node in 0..4 {
        wait_for_proofs(cluster, node, 5).await.unwrap();
    }
    let shell = OperatorShell::new(cluster);
    let (trust, key) = (cluster.path().join("cluster.trust"), cluster.path().join("operator/operator.key"));
    let operator = OperatorCluster::open(&trust, &key, Duration::from_secs(30)).unwrap();
    let folder = shell.path("backup");
    let writer = Box::pin(BackupWriter::open(&operator, &folder, Some("n2"))).await.unwrap();
    assert!(writer.is_new());
    let saved = Box::pin(writer.save(0, &ignore_progress)).await.unwrap();
    assert!(
        saved.size == 5 && !saved.new.is_empty() && saved.new.iter().all(|file| file.node == "n2"),
        "{saved:?}"
    );
    Box::pin(writer.finish()).await.unwrap();
    Box::pin(backup::save_revocations(&operator, &folder)).await.unwrap();
    let report = backup::verify(&folder, &cluster.trust, &ignore_progress).unwrap();
    assert!(report.valid && report.complete && report.epochs[0].size == 5, "{report:?}");
    assert_eq!(report.revocations.map(|revocations| revocations.count), Some(0));

    // These servers never start.
    let new_server = async |name: &str| {
        let line = format!("node init --dir @{name} --name n9 --address 127.0.0.1:1 --joins %cluster.trust");
        shell.expect(0, &line).await;
        shell.path(name).join("fairpostd.toml")
    };
    let config = new_server("intact").await;
    assert_eq!(backup::restore(&folder, &config, &ignore_progress).unwrap().exchanges, 5);

    let (config, old_data) = (new_server("old-data").await, shell.path("empty"));
    fs::create_dir(&old_data).unwrap();
    let error = backup::restore_with(&folder, Some(&old_data), &config, &ignore_progress).unwrap_err();
    assert!(error.to_string().contains("found no server's databases"), "{error}");

    let config = new_server("damaged").await;
    fs::write(folder.join("cluster.trust"), "").unwrap();
    let error = backup::restore(&folder, &config, &ignore_progress).unwrap_err();
    assert!(matches!(error, Error::Invalid(_)), "{error}");
    let restored =
        backup::restore_intact(&folder, None, &config, Tolerance::LostEvidence, &ignore_progress).unwrap();
    assert_eq!((restored.summary.exchanges, restored.problems.len()), (5, 1), "{restored:?}");
}
