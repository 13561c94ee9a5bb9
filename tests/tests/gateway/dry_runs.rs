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
async fn dry_runs_neither_migrate_nor_write() {
    let directory = tempfile::tempdir().unwrap();
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("released/61fdaeb/data.tar.xz");
    let [archive, root] = [archive.as_path(), directory.path()].map(|path| path.display().to_string());
    command("tar", ["--no-same-owner", "-xf", &archive, "-C", &root, "gateway"]).unwrap();
    let gateway =
        Gateway::new(&directory.path().join("gateway/gateway.toml"), ([127, 0, 0, 1], 0).into(), vec![]);
    // SQLite's index of its log is no data.
    let list = format!(
        "cd {root} && find . -type d && find . -type f -size +0 ! -name '*-shm' -exec sha256sum {{}} +"
    );
    let expect = async |code, words: &str| {
        for line in DRY_RUNS {
            let before = command("sh", ["-c", &list]).unwrap();
            let output = gateway.command(&line.split(' ').chain(["--dry-run"]).collect::<Vec<_>>()).await;
            assert!(output.code == Some(code) && output.err.contains(words), "{line}: {output:?}");
            assert_eq!(command("sh", ["-c", &list]).unwrap(), before, "{line}");
        }
    };
    expect(1, "run `fairpost-gateway migrate`").await;
    assert!(gateway.succeed("migrate").await.contains("from schema 17 to "));
    assert!(gateway.succeed("migrate").await.contains("nothing to migrate"));
    // It moves the migration out of the log.
    let database = format!(
        "import sqlite3; sqlite3.connect('{root}/gateway/data/gateway.db').execute('PRAGMA wal_checkpoint(TRUNCATE)')"
    );
    command("python3", ["-c", &database]).unwrap();
    expect(0, "").await;
    fs::remove_dir_all(directory.path().join("gateway/data")).unwrap();
    expect(1, "no database").await;
}
