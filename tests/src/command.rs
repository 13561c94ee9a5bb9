//! Runs commands to completion with a timeout, and captures their output.

use std::ffi::OsStr;
use std::fmt;
use std::process::{Child, Output, Stdio};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use anyhow::{Context as _, bail};
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

use crate::cluster::STEP_TIMEOUT;
use crate::{binary, with_timeout};

/// The exit code and output of a command.
pub struct CommandOutput {
    /// The exit code; `None` if a signal killed the process.
    pub code: Option<i32>,
    /// Standard output.
    pub out: Vec<u8>,
    /// Standard error.
    pub err: String,
}

impl From<Output> for CommandOutput {
    fn from(output: Output) -> Self {
        let err = String::from_utf8_lossy(&output.stderr).into_owned();
        Self { code: output.status.code(), out: output.stdout, err }
    }
}

impl fmt::Debug for CommandOutput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let out = String::from_utf8_lossy(&self.out);
        write!(f, "code {:?}\n--- standard output:\n{out}\n--- standard error:\n{}", self.code, self.err)
    }
}

/// The environment variable that raises the default timeout of `fairpost`, which is too short for a busy machine.
pub(crate) const CLIENT_TIMEOUT_ENV: (&str, &str) = ("FAIRPOST_TIMEOUT", "2m");

/// Runs one of the workspace's programs with `input` on standard input. On timeout, kills it and returns an error.
pub async fn run<A: AsRef<OsStr>>(
    name: &str,
    arguments: impl IntoIterator<Item = A>,
    input: &[u8],
) -> anyhow::Result<CommandOutput> {
    let mut command = Command::new(binary(name));
    let awaited = format!("the exit of {:?}", command.args(arguments).as_std());
    let mut process = command
        .env(CLIENT_TIMEOUT_ENV.0, CLIENT_TIMEOUT_ENV.1)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut stdin = process.stdin.take().context("no standard input")?;
    let feed = async move {
        // The program may close its standard input before it has read everything.
        let _ = stdin.write_all(input).await;
    };
    let completion = async { tokio::join!(process.wait_with_output(), feed).0 };
    Ok(with_timeout(&awaited, completion).await??.into())
}

/// Waits for a process to exit, and collects its piped output. On timeout, kills it and returns an error.
pub fn wait_for_output(process: Child) -> anyhow::Result<Output> {
    wait_for_output_within(process, STEP_TIMEOUT)
}

fn wait_for_output_within(process: Child, limit: Duration) -> anyhow::Result<Output> {
    let (id, (exited_sender, exited)) = (process.id(), channel::<()>());
    // The process ID cannot be reused until the process has been reaped.
    let watchdog = std::thread::spawn(move || {
        let timed_out = exited.recv_timeout(limit) == Err(RecvTimeoutError::Timeout);
        if timed_out {
            let _ = kill_command().args(["-KILL", &id.to_string()]).status();
        }
        timed_out
    });
    let output = process.wait_with_output();
    drop(exited_sender);
    if watchdog.join().unwrap_or(true) {
        bail!("process {id} had not ended after {limit:?}: {output:?}");
    }
    Ok(output?)
}

/// The shell's built-in `kill`. A minimal system has no program of that name.
pub fn kill_command() -> std::process::Command {
    let mut command = std::process::Command::new("sh");
    command.args(["-c", "kill \"$@\"", "kill"]);
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(line: &str) -> Child {
        let mut command = std::process::Command::new("sh");
        command.args(["-c", line]).stdout(Stdio::piped()).spawn().unwrap()
    }

    #[test]
    fn a_command_that_does_not_end_is_killed() {
        let output = wait_for_output_within(shell("echo hello"), STEP_TIMEOUT).unwrap();
        assert_eq!((output.stdout.as_slice(), output.status.code()), (&b"hello\n"[..], Some(0)));
        let error = wait_for_output_within(shell("exec sleep 1000"), Duration::from_millis(50))
            .unwrap_err()
            .to_string();
        assert!(error.contains("had not ended after 50ms"), "{error}");
    }
}
