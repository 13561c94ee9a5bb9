//! Runs the `fairpost` command in a directory with the files that it needs.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};

use fairpost_fixtures::mock_cluster::{MAIL, MockCluster};

use crate::HANG_TIMEOUT;

/// `fairpost` with the arguments in `line`, to run in `folder` with only the test's clock and the state
/// directory `state` in its environment.
pub(crate) fn fairpost_command(folder: &Path, line: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_fairpost"));
    command
        .args(line.split_whitespace())
        .current_dir(folder)
        .env_clear()
        .env("XDG_STATE_HOME", folder.join("state"))
        .envs(crate::inherited_environment::variables());
    command
}

/// Kills `process` after [`HANG_TIMEOUT`], unless the returned sender is dropped first.
pub(crate) fn watchdog(process: &Child) -> Sender<()> {
    let (id, (cancel, cancelled)) = (process.id().to_string(), channel());
    std::thread::spawn(move || {
        if cancelled.recv_timeout(HANG_TIMEOUT) == Err(RecvTimeoutError::Timeout) {
            let _ = Command::new("sh").args(["-c", "kill -KILL $0", &id]).status();
        }
    });
    cancel
}

/// A directory with `mail.eml`, and a mock cluster's trust file, CA, identities and recipient's card.
pub(crate) struct Workdir {
    pub(crate) world: Arc<MockCluster>,
    pub(crate) folder: PathBuf,
    /// Sets `FAIRPOST_OFFLINE`. Otherwise `seal` waits for the cluster's time, which mock nodes don't report.
    is_offline: bool,
}

impl Workdir {
    pub(crate) fn new() -> Self {
        Self::for_cluster(MockCluster::new())
    }

    pub(crate) fn online() -> Self {
        Self { is_offline: false, ..Self::new() }
    }

    pub(crate) fn for_cluster(world: Arc<MockCluster>) -> Self {
        let folder = world.write_files();
        fs::write(folder.join("mail.eml"), MAIL).unwrap();
        Self { world, folder, is_offline: true }
    }

    pub(crate) fn run(&self, line: &str) -> Output {
        self.run_with_stdin(line, b"")
    }

    pub(crate) fn run_with_stdin(&self, line: &str, input: &[u8]) -> Output {
        let mut child = fairpost_command(&self.folder, line)
            .envs(self.is_offline.then_some(("FAIRPOST_OFFLINE", "1")))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        // A command that does not read closes the pipe.
        let _ = child.stdin.take().unwrap().write_all(input);
        let _watchdog = watchdog(&child);
        child.wait_with_output().unwrap()
    }

    /// Runs `fairpost`, asserts that it exits with `code`, and returns its standard output.
    pub(crate) fn expect(&self, code: i32, line: &str) -> Vec<u8> {
        let output = self.run(line);
        assert_eq!(output.status.code(), Some(code), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        output.stdout
    }

    /// Runs `fairpost`, and asserts that it exits with `code` and that its standard error contains `expected`.
    #[track_caller]
    pub(crate) fn expect_stderr(&self, code: i32, line: &str, expected: &str) {
        let output = self.run(line);
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(code), "{line}: {stderr}");
        assert!(stderr.contains(expected), "{line}: {expected:?} is missing: {stderr}");
    }

    pub(crate) fn read(&self, name: &str) -> Vec<u8> {
        fs::read(self.folder.join(name)).unwrap()
    }

    pub(crate) fn write(&self, name: &str, bytes: &[u8]) {
        fs::write(self.folder.join(name), bytes).unwrap();
    }
}
