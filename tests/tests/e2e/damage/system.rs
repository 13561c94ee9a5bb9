//! Makes system calls fail while servers open their databases. It needs `strace` and `prlimit`.

mod everywhere;

use std::fs;

use super::{ARCHIVED_LEDGER, DamageCluster};

impl DamageCluster {
    /// From its next start on, these calls fail on the files of a database whose names contain one of the `parts`.
    fn inject_error(&mut self, node: usize, database: &str, (error, calls, parts): (&str, &str, &[&str])) {
        let strace = format!("strace -Dfqq -o /dev/null -e trace={calls} -e inject={calls}:error={error}");
        let files = fs::read_dir(self.path(node, database)).unwrap().map(Result::unwrap);
        let files =
            files.filter(|file| parts.iter().any(|part| file.file_name().to_string_lossy().contains(part)));
        let paths = files.map(|file| format!("--trace-path={}", file.path().display()));
        self.cluster.nodes[node].set_wrapper(strace.split(' ').map(str::to_owned).chain(paths), Vec::new());
    }

    async fn assert_all_fail_to_start(&mut self, cause: &str) {
        for _ in 0..2 {
            let log_offsets = [0, 1, 2, 3].map(|node| self.cluster.log(node).len());
            self.cluster.launch_each(0..4).unwrap();
            for (node, offset) in log_offsets.into_iter().enumerate() {
                let (exit_status, log) =
                    (self.cluster.wait_for_exit(node).await, self.cluster.log(node).split_off(offset));
                assert!(
                    exit_status.is_ok_and(|exit_status| exit_status.code() == Some(1)) && log.contains(cause),
                    "{cause}: {log}"
                );
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: needs strace"]
async fn errors_at_the_start_delete_nothing() {
    type Injection = (&'static str, &'static str, &'static [&'static str]);
    const FAULTS: [(&str, Injection); 3] = [
        ("Too many open files", ("EMFILE", "openat", &["MANIFEST"])),
        ("Cannot allocate memory", ("ENOMEM", "openat", &[".sst"])),
        ("Input/output error", ("EIO", "read,pread64", &[".sst", "MANIFEST"])),
    ];
    let mut fixture = DamageCluster::new().await;
    fixture.open_mails().await;
    fixture.stop(0..4).await;
    fixture.start(0..4).await;
    fixture.stop(0..4).await;
    fixture
        .cluster
        .nodes
        .iter_mut()
        .for_each(|node| node.set_wrapper(["prlimit", "--nofile=16"], Vec::new()));
    fixture.assert_all_fail_to_start(FAULTS[0].0).await;
    for database in ["history", "epochs/1/data/ledger", "epochs/1/data/log", "epochs/1/data/witness"] {
        for (cause, fault) in FAULTS {
            (0..4).for_each(|node| fixture.inject_error(node, database, fault));
            fixture.assert_all_fail_to_start(cause).await;
        }
    }
    // Archived ledgers are opened after the start.
    for (node, (_, fault)) in FAULTS.into_iter().enumerate() {
        fixture.inject_error(node, ARCHIVED_LEDGER, fault);
    }
    fixture.inject_error(3, "history/epoch-0/witness", FAULTS[0].1);
    fixture.start(0..4).await;
    for node in 0..4 {
        fixture.wait_for_alarm(node, FAULTS[node % 3].0).await;
    }
    for node in 0..4 {
        fixture.cluster.kill(node).unwrap();
        fixture.cluster.nodes[node].set_wrapper([""; 0], Vec::new());
    }
    fixture.start(0..4).await;
    fixture.wait_for_repair().await;
    for log in (0..4).map(|node| fixture.cluster.log(node)) {
        assert!(!log.contains("found damage") && !log.contains("set a database aside"), "{log}");
    }
}
