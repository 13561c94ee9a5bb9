//! Tests the main scenario of `fairpost demo` and its signal handling. `tests/package.sh` runs `--all`.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use fairpost_tests::{binary, ended};

/// Starts a demo and returns its output lines. `hangup` sets the disposition of SIGHUP, since the tests themselves may
/// run under nohup.
fn started(folder: &Path, hangup: &str) -> (Child, impl Iterator<Item = String>) {
    let mut demo = Command::new("env")
        .arg(hangup)
        .arg(binary("fairpost"))
        .args(["demo", "--dir"])
        .arg(folder)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let lines = BufReader::new(demo.stdout.take().unwrap()).lines().map(Result::unwrap);
    (demo, lines)
}

fn signal(demo: &Child, name: &str) {
    assert!(fairpost_tests::kill().args([name, &demo.id().to_string()]).status().unwrap().success());
}

fn server_pid(line: &str) -> Option<u32> {
    line.split_once("# pid ")?.1.parse().ok()
}

#[test]
fn the_main_story_fits_on_two_screens() {
    let folder = tempfile::tempdir().unwrap();
    let (demo, lines) = started(folder.path(), "--default-signal=HUP");
    let lines: Vec<String> = lines.collect();
    let (output, story) = (ended(demo).unwrap(), lines.join("\n"));
    assert!(output.status.success() && output.stderr.is_empty(), "{story}\n{output:?}");
    assert!(lines.len() <= 90, "{} lines:\n{story}", lines.len());
    assert_eq!(lines.iter().find(|line| line.chars().count() > 120), None);

    let mut rest = lines.iter();
    for step in [
        "$ fairpostctl key ceremony",
        "$ fairpost seal",
        "$ fairpost show",
        "$ fairpost open",
        "under the flowerpot",
        "$ fairpost verify notice.proof",
        "$ fairpost verify forged.proof",
        "(exit code 4)",
        "$ fairpost withdraw",
        "$ kill -9",
        "$ fairpost verify reminder.proof",
    ] {
        assert!(rest.any(|line| line.contains(step)), "{step} is missing or out of order:\n{story}");
    }
}

#[test]
fn closing_the_terminal_stops_the_servers() {
    let folder = tempfile::tempdir().unwrap();
    let (demo, lines) = started(folder.path(), "--default-signal=HUP");
    let servers: Vec<u32> = lines.filter_map(|line| server_pid(&line)).take(4).collect();
    signal(&demo, "-HUP");
    let output = ended(demo).unwrap();

    let name = folder.path().file_name().unwrap().to_str().unwrap();
    let command = |id: &u32| fs::read_to_string(format!("/proc/{id}/cmdline")).unwrap_or_default();
    let left: Vec<&u32> = servers.iter().filter(|id| command(id).contains(name)).collect();
    for id in &left {
        let _ = fairpost_tests::kill().args(["-KILL", &id.to_string()]).status();
    }
    assert!(servers.len() == 4 && left.is_empty(), "{left:?} of {servers:?} still run: {output:?}");
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("interrupted"), "{output:?}");
}

#[test]
fn under_nohup_the_demo_survives_a_closed_terminal() {
    let folder = tempfile::tempdir().unwrap();
    let (demo, mut lines) = started(folder.path(), "--ignore-signal=HUP");
    assert!(lines.any(|line| server_pid(&line).is_some()));
    signal(&demo, "-HUP");
    let continues = lines.any(|line| line.contains("$ fairpost seal"));
    signal(&demo, "-TERM");
    let output = ended(demo).unwrap();
    assert!(continues, "{output:?}");
}
