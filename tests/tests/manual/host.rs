//! A sandboxed host for the manual's commands: Linux namespaces isolate everything that a command changes.
//!
//! The host has its own network, mount and PID namespaces, and its own `/etc`, `/var/lib` and `/var/spool`. They
//! contain users for the servers and the mail gateway, host names for four servers, and a Postfix that sends no mail
//! out. The PATH contains Fairpost's programs and a fake `systemctl`, which runs the units' commands and receives
//! fairpostd's status notifications as systemd would. When the host exits, all processes that were started on it are
//! killed.

use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use fairpost_tests::binary;
use tempfile::TempDir;
use tokio::process::Command;

use crate::page::{Step, matches};
use crate::root;

/// The timeout for all steps of one test.
const HOST_TIMEOUT: Duration = Duration::from_secs(900);
/// The timeout for one block.
const BLOCK_TIMEOUT_SECONDS: u64 = 300;

/// Runs the steps in order in a temporary directory, and returns a description of the first one that does not behave as
/// documented. Each step is paired with the name of its page.
pub(crate) async fn run(steps: &[(String, Step)]) -> Result<(), String> {
    let directory = tempfile::Builder::new().prefix("host").tempdir().map_err(|error| error.to_string())?;
    prepare(directory.path(), steps).map_err(|error| format!("preparing a host: {error}"))?;
    let programs = binary("fairpostd").parent().map(Path::to_owned).unwrap_or_default();
    let running = Command::new("unshare")
        .args(["--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc", "bash"])
        .arg(root().join("tests/tests/manual/host.sh"))
        .env("HOST", directory.path())
        .env("PROGRAMS", programs)
        .env("OPS", root().join("ops"))
        .env("HIDDEN", root().join("tests/tests/manual/hidden"))
        .env("SECONDS_FOR_ONE", BLOCK_TIMEOUT_SECONDS.to_string())
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .output();
    let output = match tokio::time::timeout(HOST_TIMEOUT, running).await {
        Ok(output) => output.map_err(|error| format!("unshare: {error}"))?,
        Err(_) => {
            return Err(format!(
                "the steps did not finish within {HOST_TIMEOUT:?}; {}",
                log_tails(&directory)
            ));
        }
    };
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        return Err(format!("the sandboxed host failed (it needs root and namespaces): {stderr}"));
    }
    for (number, (page, step)) in steps.iter().enumerate() {
        check_step(directory.path(), number, step)
            .map_err(|problem| format!("{page}, line {}: {problem}\n{}", step.line, log_tails(&directory)))?;
    }
    Ok(())
}

fn prepare(directory: &Path, steps: &[(String, Step)]) -> std::io::Result<()> {
    use std::os::unix::fs::PermissionsExt as _;
    let make_executable = |path: &Path| fs::set_permissions(path, fs::Permissions::from_mode(0o755));
    make_executable(directory)?;
    for name in ["steps", "bin", "desk", "units"] {
        fs::create_dir(directory.join(name))?;
    }
    let systemctl = directory.join("bin/systemctl");
    fs::copy(root().join("tests/tests/manual/systemctl.py"), &systemctl)?;
    make_executable(&systemctl)?;
    for unit in ["fairpostd@.service", "fairpost-gateway.service"] {
        fs::copy(root().join("ops/systemd").join(unit), directory.join("units").join(unit))?;
    }
    for (number, (_, step)) in steps.iter().enumerate() {
        let file = |extension| directory.join(format!("steps/{number:03}.{extension}"));
        fs::write(file("sh"), &step.commands)?;
        fs::write(file("expected"), step.code.to_string())?;
        if step.is_read_only() {
            fs::write(file("looks"), "")?;
        }
    }
    Ok(())
}

fn check_step(directory: &Path, number: usize, step: &Step) -> Result<(), String> {
    let read = |extension: &str| fs::read_to_string(directory.join(format!("steps/{number:03}.{extension}")));
    let (out, err) = (read("out").unwrap_or_default(), read("err").unwrap_or_default());
    let details = || format!("\n{}\n--- standard output:\n{out}--- standard error:\n{err}", step.commands);
    let Ok(code) = read("code") else { return Err(format!("was not run{}", details())) };
    if code.trim() != step.code.to_string() {
        return Err(format!("exited with {}, but the page expects {}{}", code.trim(), step.code, details()));
    }
    // A reader sees both streams, but the page may omit the messages on standard error.
    let printed: Vec<&str> = out.lines().collect();
    let with_stderr: Vec<&str> = out.lines().chain(err.lines()).collect();
    match &step.expected_output {
        Some(expected) if !matches(expected, &printed) && !matches(expected, &with_stderr) => {
            Err(format!("does not print what the page shows:\n{}{}", expected.join("\n"), details()))
        }
        _ => Ok(()),
    }
}

/// Returns the last lines of each server's log on the host.
fn log_tails(directory: &TempDir) -> String {
    let mut text = String::new();
    for subdirectory in ["units", "desk"] {
        for entry in fs::read_dir(directory.path().join(subdirectory)).into_iter().flatten().flatten() {
            if entry.path().extension().is_some_and(|extension| extension == "log") {
                let log = fs::read_to_string(entry.path()).unwrap_or_default();
                let lines: Vec<&str> = log.lines().collect();
                let tail = &lines[lines.len().saturating_sub(6)..];
                text.push_str(&format!("--- {}:\n{}\n", entry.path().display(), tail.join("\n")));
            }
        }
    }
    text
}
