//! Tests that no dry run writes anything, on the data that release 61fdaeb has stored.

use std::fs;
use std::path::Path;

use fairpost_tests::fault_injection::command;

use crate::gateway::Gateway;

const DRY_RUNS: [&str; 5] = [
    "customer remove partner@law.example",
    "customer close law.example",
    "outage add --from 2026-09-20 --until 2026-09-21",
    "outage correct c43742d34530 --reason typo",
    "mail withdraw --sender law.example --since 2026-01-01",
];

#[tokio::test]
#[ignore = "system, ci"]
async fn dry_runs_neither_migrate_nor_write() {
    let directory = tempfile::tempdir().unwrap();
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("released/61fdaeb/data.tar.xz");
    let [archive, root] = [archive.as_path(), directory.path()].map(|path| path.display().to_string());
    command("tar", ["--no-same-owner", "-xf", &archive, "-C", &root, "gateway"]).unwrap();
    let gateway =
        Gateway::new(&directory.path().join("gateway/gateway.toml"), ([127, 0, 0, 1], 0).into(), vec![]);
    // Skips the `-shm` file, which is only SQLite's index of its write-ahead log.
    let checksum_script = format!(
        "cd {root} && find . -type d && find . -type f -size +0 ! -name '*-shm' -exec sha256sum {{}} +"
    );
    let assert_dry_runs = async |code, expected_error: &str| {
        for line in DRY_RUNS {
            let before = command("sh", ["-c", &checksum_script]).unwrap();
            let output = gateway.command(&line.split(' ').chain(["--dry-run"]).collect::<Vec<_>>()).await;
            assert!(output.code == Some(code) && output.err.contains(expected_error), "{line}: {output:?}");
            assert_eq!(command("sh", ["-c", &checksum_script]).unwrap(), before, "{line}");
        }
    };
    assert_dry_runs(1, "run `fairpost-gateway migrate`").await;
    assert!(gateway.succeed("migrate").await.contains("from schema 17 to "));
    assert!(gateway.succeed("migrate").await.contains("nothing to migrate"));
    // A checkpoint moves the migration from the write-ahead log into the database's file.
    let checkpoint_script = format!(
        "import sqlite3; sqlite3.connect('{root}/gateway/data/gateway.db').execute('PRAGMA wal_checkpoint(TRUNCATE)')"
    );
    command("python3", ["-c", &checkpoint_script]).unwrap();
    assert_dry_runs(0, "").await;
    fs::remove_dir_all(directory.path().join("gateway/data")).unwrap();
    assert_dry_runs(1, "no database").await;
}
