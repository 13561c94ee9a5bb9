//! Tests `fairpost watch`, and how commands exit when the cluster does not respond.

use std::fs;
use std::io::{BufRead as _, BufReader, pipe};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};

use fairpost_fixtures::mock_cluster::Behaviour::{Behind, Dead, Honest, Unavailable};
use fairpost_fixtures::mock_cluster::MockCluster;
use serde_json::Value;

use super::{
    RECIPIENT, SENDER, SHORT_TIMEOUT, Workdir, fairpost_command, run_until_timeout, start_cluster, watchdog,
};

#[tokio::test(flavor = "multi_thread")]
async fn watch_says_undecided_and_then_the_verdict_one_line_each() {
    let (dir, _nodes) = start_cluster([Dead, Honest, Honest, Honest]);
    dir.seal("cmp2");
    let mut watcher = fairpost_command(&dir.folder, &format!("watch -o json {SENDER}"))
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let watcher_watchdog = watchdog(&watcher);
    let mut lines = BufReader::new(watcher.stdout.take().unwrap()).lines();
    let mut next_event = || lines.next().map(|line| serde_json::from_str::<Value>(&line.unwrap()).unwrap());
    let first = next_event().unwrap();
    assert_eq!((&first["version"], &first["verdict"]), (&1.into(), &"undecided".into()));
    dir.expect(0, &format!("refuse {RECIPIENT}"));
    // A keepalive may repeat "undecided" before the verdict.
    let last = std::iter::from_fn(next_event).last().unwrap();
    assert_eq!((&last["verdict"], &last["exchange"]), (&"refused".into(), &first["exchange"]));
    drop(watcher_watchdog);
    assert_eq!(watcher.wait().unwrap().code(), Some(0));
    let text = String::from_utf8(dir.expect(0, &format!("watch {SENDER}"))).unwrap();
    assert!(text.starts_with("refused: ") && text.lines().count() == 1, "{text}");

    let (dir, _nodes) = start_cluster([Dead; 4]);
    dir.seal("cmp2");
    dir.expect(75, &format!("watch {SHORT_TIMEOUT} {SENDER}"));
    let (dir, _nodes) = start_cluster([Unavailable, Unavailable, Dead, Dead]);
    dir.seal("cmp2");
    let output = run_until_timeout(&dir, 3, &format!("watch {SHORT_TIMEOUT} {SENDER}"));
    assert_eq!(output.status.code(), Some(3), "{output:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_goes_on_when_it_is_too_early_and_ends_when_its_reader_has_gone() {
    for (behaviour, notice) in [(Honest, None), (Behind, Some("Still watching"))] {
        let (dir, _nodes) = start_cluster([behaviour; 4]);
        dir.seal("cmp2");
        let (pipe, socket) = (pipe().unwrap(), UnixStream::pair().unwrap());
        let outputs: [(OwnedFd, OwnedFd); 2] =
            [(pipe.0.into(), pipe.1.into()), (socket.0.into(), socket.1.into())];
        for (reader, writer) in outputs {
            let mut watcher = fairpost_command(&dir.folder, &format!("watch {SENDER}"))
                .stdout(writer)
                .stderr(Stdio::piped())
                .spawn()
                .unwrap();
            let _watchdog = watchdog(&watcher);
            let mut stdout = BufReader::new(fs::File::from(reader));
            let mut stderr = BufReader::new(watcher.stderr.take().unwrap());
            let mut line = String::new();
            match notice {
                None => stdout.read_line(&mut line).unwrap(),
                Some(_) => stderr.read_line(&mut line).unwrap(),
            };
            assert!(line.contains(notice.unwrap_or("undecided: ")), "{line}");
            drop(stdout);
            assert_eq!(watcher.wait().unwrap().code(), Some(0), "{behaviour:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_exit_with_75_if_unreachable_and_3_without_quorum() {
    // A user whose signed message was sent is warned that it may still take effect.
    let assert_times_out = |dir: &Workdir, code, has_sent_signature, line: &str| {
        let output = run_until_timeout(dir, code, line);
        let message = String::from_utf8(output.stderr).unwrap();
        assert_eq!(
            (output.status.code(), output.stdout.as_slice()),
            (Some(code), &b""[..]),
            "{line}: {message}"
        );
        assert_eq!(message.contains("may still take effect"), has_sent_signature, "{line}: {message}");
    };
    let (dir, _nodes) = start_cluster([Dead; 4]);
    dir.seal("cmp2");
    // No server is reachable, so the receipt was not sent.
    assert_times_out(&dir, 75, false, &format!("open {SHORT_TIMEOUT} {RECIPIENT}"));
    let (dir, _nodes) = start_cluster([Unavailable, Unavailable, Dead, Dead]);
    dir.seal("cmp2");
    assert_times_out(&dir, 3, true, &format!("open {SHORT_TIMEOUT} {RECIPIENT}"));
    assert_times_out(&dir, 3, true, &format!("refuse {SHORT_TIMEOUT} {RECIPIENT}"));
    assert_times_out(&dir, 3, true, &format!("withdraw {SHORT_TIMEOUT} {SENDER}"));
    assert_times_out(&dir, 3, false, &format!("status {SHORT_TIMEOUT} {SENDER}"));
    let log = String::from_utf8(dir.run(&format!("-v status {SHORT_TIMEOUT} {SENDER}")).stderr).unwrap();
    assert!(log.contains("DEBUG") && !log.contains('\x1b'), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs script(1)"]
async fn only_a_terminal_gets_a_wait_notice() {
    const WAIT_NOTICE: &str = "Still waiting for the cluster";
    let dir = Workdir::new();
    dir.seal("cmp2");
    let start = |arguments: String| {
        let line = format!("'{}' {arguments} --timeout 2m", env!("CARGO_BIN_EXE_fairpost"));
        let mut terminal = Command::new("script")
            .args(["--quiet", "--command", &line, "/dev/null"])
            .current_dir(&dir.folder)
            .env("SHELL", "/bin/sh")
            .env("XDG_STATE_HOME", &dir.folder)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let lines = BufReader::new(terminal.stdout.take().unwrap()).lines().map(Result::unwrap);
        (arguments, lines.filter(|line| line.contains(WAIT_NOTICE)), watchdog(&terminal), terminal)
    };
    let mut commands = [
        format!("open --output opened {RECIPIENT}"),
        format!("refuse {RECIPIENT}"),
        format!("withdraw {SENDER}"),
        format!("status {SENDER}"),
        format!("watch {SENDER}"),
        format!("proof --output proof {SENDER}"),
        format!("post --output posting {SENDER}"),
    ]
    .map(start);
    let piped = dir.run(&format!("open --timeout 6s {RECIPIENT}"));
    assert_eq!(piped.status.code(), Some(75), "{piped:?}");
    assert!(!String::from_utf8_lossy(&piped.stderr).contains(WAIT_NOTICE), "{piped:?}");
    for (arguments, notices, ..) in &mut commands {
        assert!(notices.next().is_some(), "{arguments}");
    }

    let _nodes = dir.world.serve([Honest; 4]);
    for (arguments, notices, _watchdog, mut terminal) in commands {
        assert_eq!(notices.count(), 0, "{arguments}");
        terminal.wait().unwrap();
    }
    assert!(!dir.read("posting").is_empty(), "a request continues after its notice");
}

#[test]
#[ignore = "system, ci: needs user namespaces"]
fn a_command_ends_while_a_name_is_still_looked_up() {
    let dir = Workdir::for_cluster(MockCluster::at("node.example"));
    dir.seal("cmp2");
    // The resolver reads /etc/hosts first, and blocks on this FIFO, which has no writer.
    assert!(Command::new("mkfifo").arg(dir.folder.join("hosts")).status().unwrap().success());
    let mut child = Command::new("unshare")
        .args(["--map-root-user", "--mount", "/bin/sh", "-c"])
        .args(["mount --bind hosts /etc/hosts && exec \"$0\" \"$@\"", env!("CARGO_BIN_EXE_fairpost")])
        .args(format!("status {SHORT_TIMEOUT} {SENDER}").split_whitespace())
        .current_dir(&dir.folder)
        .spawn()
        .unwrap();
    let _watchdog = watchdog(&child);
    assert_eq!(child.wait().unwrap().code(), Some(75));
}
