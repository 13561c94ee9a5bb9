//! Tests what signals do to the command after `fairpost dev --`, and to its servers.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use fairpost_tests::{binary, eventually, with_timeout};
use rand::seq::SliceRandom as _;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

/// A Python script that prints each signal that it gets, and evaluates each line of its input.
const SIGNAL_REPORTER: &str = r#"
import os, signal, subprocess, sys, threading
NAMES = ["SIGINT", "SIGTERM", "SIGQUIT", "SIGUSR1", "SIGUSR2"] + sys.argv[1:]
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.Signals[name] for name in NAMES])
def report():
    while True:
        os.write(1, signal.sigwait([signal.Signals[name] for name in NAMES]).name[3:].encode() + b"\n")
threading.Thread(target=report, daemon=True).start()
for line in sys.stdin:
    os.write(1, f"{eval(line)}\n".encode())
"#;

struct DevProcess {
    process: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl DevProcess {
    /// Starts `fairpost dev` as a shell starts a job: in its own process group.
    fn start(temporary: &Path, dispositions: &str, further_signals: &[&str]) -> Self {
        let mut command = Command::new("env");
        command.args(["--default-signal", dispositions]).arg(binary("fairpost"));
        command
            .args(["dev", "--", "python3", "-c", SIGNAL_REPORTER])
            .args(further_signals)
            .env("TMPDIR", temporary);
        command.process_group(0).kill_on_drop(true).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command.spawn().unwrap();
        Self { lines: BufReader::new(process.stdout.take().unwrap()).lines(), process }
    }

    async fn next_line(&mut self) -> Option<String> {
        with_timeout("the command's next line", self.lines.next_line()).await.unwrap().unwrap()
    }

    async fn evaluate(&mut self, line: &str) -> Option<String> {
        self.process.stdin.as_mut().unwrap().write_all(format!("{line}\n").as_bytes()).await.unwrap();
        self.next_line().await
    }

    /// `prefix` is `-` for the whole group, to which a terminal sends its signals.
    fn signal(&self, name: &str, prefix: &str) {
        let target = format!("{prefix}{}", self.process.id().unwrap());
        assert!(fairpost_tests::kill_command().args(["-s", name, "--", &target]).status().unwrap().success());
    }

    /// Sends a signal, and then USR2. If the first were delivered twice, its duplicate would arrive before USR2.
    async fn assert_signalled_once(&mut self, name: &str, prefix: &str) {
        for (name, prefix) in [(name, prefix), ("USR2", "")] {
            self.signal(name, prefix);
            assert_eq!(self.next_line().await.as_deref(), Some(name), "sent to {prefix}PID");
        }
    }
}

fn command_line(id: &str) -> String {
    fs::read_to_string(format!("/proc/{id}/cmdline")).unwrap_or_default()
}

fn servers_in(folder: &Path) -> usize {
    let ids = fs::read_dir("/proc").unwrap().flatten().flat_map(|entry| entry.file_name().into_string());
    let lines = ids.map(|id| command_line(&id));
    lines.filter(|line| line.contains("fairpostd") && line.contains(folder.to_str().unwrap())).count()
}

#[tokio::test]
async fn the_command_decides_what_a_signal_means() {
    let temporary = tempfile::tempdir().unwrap();
    let mut dev = DevProcess::start(temporary.path(), "--default-signal=HUP", &["SIGHUP"]);
    assert_eq!(dev.evaluate("os.getpgrp()").await, dev.process.id().map(|id| id.to_string()));
    let mut signals =
        ["INT", "TERM", "HUP", "QUIT", "USR1"].map(|name| [(name, "-"), (name, "")]).concat().repeat(3);
    signals.shuffle(&mut rand::rng());
    for (name, prefix) in signals {
        dev.assert_signalled_once(name, prefix).await;
    }
    dev.evaluate("os.setpgrp()").await;
    dev.assert_signalled_once("INT", "-").await;
    assert_eq!(servers_in(temporary.path()), 4);

    // The command fails after a signal, and leaves behind a child, as npm does, and a daemon.
    dev.evaluate("signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])").await;
    let start = "subprocess.Popen(['sleep', '600'], stdout=-3, stderr=-3, start_new_session=DAEMON).pid";
    let child = dev.evaluate(&start.replace("DAEMON", "False")).await.unwrap();
    let daemon = dev.evaluate(&start.replace("DAEMON", "True")).await.unwrap();
    dev.assert_signalled_once("INT", "").await;
    assert_eq!(dev.evaluate("os._exit(2)").await, None);
    let status = with_timeout("the exit of `fairpost dev`", dev.process.wait()).await.unwrap().unwrap();
    let running = [&child, &daemon].map(|id| command_line(id).contains("sleep"));
    fairpost_tests::kill_command().args([&daemon]).status().unwrap();
    assert_eq!((status.code(), running), (Some(2), [false, true]));
    assert_eq!((servers_in(temporary.path()), fs::read_dir(temporary.path()).unwrap().count()), (0, 0));
}

#[tokio::test]
#[ignore = "system, ci: slow"]
async fn ignored_signals_stay_ignored_and_sigkill_leaves_nothing() {
    let temporary = tempfile::tempdir().unwrap();
    let mut dev = DevProcess::start(temporary.path(), "--ignore-signal=HUP,INT", &[]);
    for name in ["HUP", "INT"] {
        let disposition = dev.evaluate(&format!("signal.getsignal(signal.SIG{name}).name")).await;
        assert_eq!(disposition.as_deref(), Some("SIG_IGN"), "{name}");
    }
    dev.signal("HUP", "-");
    dev.assert_signalled_once("TERM", "-").await;
    assert_eq!(servers_in(temporary.path()), 4);

    dev.signal("KILL", "");
    assert_eq!(dev.next_line().await, None);
    let is_clean =
        || servers_in(temporary.path()) == 0 && fs::read_dir(temporary.path()).unwrap().count() == 0;
    eventually("the removal of the servers and their files", async || is_clean().then_some(()))
        .await
        .unwrap();
}
