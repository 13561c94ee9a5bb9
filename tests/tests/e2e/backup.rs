//! Tests that a running cluster can be backed up incrementally, and that damaged or foreign backups are rejected.

mod damage;
mod epochs;
mod library;
mod stale;

use std::fs;
use std::path::{Path, PathBuf};

use fairpost_proto::ids::{Protocol, Span};
use fairpost_tests::{Cluster, Parties, Settings, ctl, open};
use serde_json::Value;

use crate::helpers::{copy, path_string};

const HOUR: Span = Span::from_seconds(3600);

/// Runs `backup verify`, asserts whether the backup is valid, and returns the report.
async fn verify(cluster: &Cluster, folder: &Path, is_valid: bool) -> Value {
    let trust = path_string(&cluster.path().join("cluster.trust"));
    let (code, folder) = (if is_valid { 0 } else { 4 }, path_string(folder));
    let output = ctl(["backup", "verify", "-o", "json", "--cluster", &trust, &folder]).expect(code).await;
    let report: Value = serde_json::from_str(&output).unwrap();
    assert_eq!(report["valid"], is_valid, "{report}");
    report
}

/// Returns the backup's evidence files, in order.
fn parts(folder: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(folder).unwrap().map(|file| file.unwrap().path());
    let mut parts: Vec<_> =
        files.filter(|path| path.extension().is_some_and(|extension| extension == "evidence")).collect();
    parts.sort();
    parts
}

#[tokio::test]
async fn backup_and_audit_reject_a_dash_as_a_path() {
    for line in [
        "backup save --dir nowhere -",
        "backup inspect -",
        "backup verify --cluster nowhere -",
        "backup restore --config nowhere -",
        "audit --dir nowhere --keep -",
        "audit --dir nowhere --proofs -",
    ] {
        let output = ctl(line.split(' ')).expect(64).await;
        assert!(output.contains("give a file name"), "{line}: {output}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_backup_adds_only_new_records() {
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    let client = cluster.client(0).unwrap();
    let work_dir = tempfile::tempdir().unwrap();
    let (dir, folder) = (path_string(&cluster.path()), work_dir.path().join("backup"));
    let save = async |code| ctl(["backup", "save", "--dir", &dir, &path_string(&folder)]).expect(code).await;
    let decide = async |mails: usize| {
        for _ in 0..mails {
            let mut mail = people.seal(&cluster, Protocol::Cmp1, HOUR).unwrap();
            open(&client, &people, &mut mail).await.unwrap();
        }
    };
    decide(3).await;
    assert!(save(0).await.contains("3 new log records"));
    decide(2).await;
    let output = save(0).await;
    assert!(output.contains("2 new log records") && output.contains("5 in all"), "{output}");
    let report = verify(&cluster, &folder, true).await;
    assert_eq!((&report["epochs"][0]["epoch"], &report["epochs"][0]["size"]), (&0.into(), &5.into()));
    assert!(ctl(["backup", "inspect", &path_string(&folder)]).expect(0).await.contains(".evidence"));

    // Another server continues the backup. It has no new log records, at most some late tokens.
    cluster.kill(0).unwrap();
    let output =
        ctl(["backup", "save", "--dir", &dir, "--node", "n2", &path_string(&folder)]).expect(0).await;
    assert!(output.contains("nothing is new") || output.contains("0 new log records"), "{output}");
    verify(&cluster, &folder, true).await;

    // Each kind of damage is named.
    let assert_damage_reported = async |name: &str, damage: &dyn Fn(&Path), problem: &str| {
        let other = work_dir.path().join(name);
        copy(&folder, &other);
        damage(&other);
        let report = verify(&cluster, &other, false).await;
        assert!(report.to_string().contains(problem), "{name}: {report}");
    };
    let first_part = |folder: &Path| parts(folder).remove(0);
    assert_damage_reported(
        "truncated",
        &|folder| {
            let bytes = fs::read(first_part(folder)).unwrap();
            fs::write(first_part(folder), &bytes[..bytes.len() / 2]).unwrap();
        },
        "the file is truncated within a record",
    )
    .await;
    assert_damage_reported(
        "altered",
        &|folder| {
            let mut bytes = fs::read(first_part(folder)).unwrap();
            let index = bytes.len() / 2;
            bytes[index] ^= 1;
            fs::write(first_part(folder), bytes).unwrap();
        },
        "\"problem\":\"",
    )
    .await;
    assert_damage_reported(
        "missing",
        &|folder| fs::remove_file(first_part(folder)).unwrap(),
        "the earlier records are missing",
    )
    .await;

    // Another cluster's backup is neither continued nor restored, and a mix of two clusters is detected.
    let mut other = Cluster::start(Settings::default()).await.unwrap();
    let output =
        ctl(["backup", "save", "--dir", &path_string(&other.path()), &path_string(&folder)]).expect(1).await;
    assert!(output.contains("use a separate directory for each cluster"), "{output}");
    let foreign = work_dir.path().join("strange");
    ctl(["backup", "save", "--dir", &path_string(&other.path()), &path_string(&foreign)]).expect(0).await;
    other.kill(0).unwrap();
    let report = verify(&cluster, &foreign, false).await;
    assert!(report.to_string().contains("of cluster"), "{report}");
    let config = path_string(&cluster.nodes[3].config);
    let output = ctl(["backup", "restore", "--config", &config, &path_string(&foreign)]).expect(1).await;
    assert!(output.contains("nothing was restored"), "{output}");
    fs::write(foreign.join("cluster.trust"), "").unwrap();
    let output = ctl(["backup", "save", "--dir", &dir, &path_string(&foreign)]).expect(1).await;
    assert!(output.contains("use a separate directory for each cluster"), "{output}");
    let add_foreign_part = |folder: &Path| {
        let name = first_part(&foreign);
        fs::copy(&name, folder.join("0000-000000000001.evidence")).unwrap();
    };
    assert_damage_reported("mixed", &add_foreign_part, "of cluster").await;
}
