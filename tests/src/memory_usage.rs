//! Measures the peak memory of commands that read and write files or pipes of any size.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::Context as _;

use crate::binary;
use crate::command::CLIENT_TIMEOUT_ENV;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(2);
/// Long enough for a command that processes gigabytes.
const RUN_TIMEOUT: Duration = Duration::from_secs(300);

/// The result of a measured command.
#[derive(Debug)]
pub struct MeasuredRun {
    /// The exit code; `None` if a signal killed the process.
    pub code: Option<i32>,
    /// Standard error.
    pub err: String,
    /// The peak resident memory (proc(5), VmHWM); 0 if the process exited before the first sample.
    pub peak_bytes: u64,
}

/// Runs one of the workspace's programs with standard input from `input` and standard output to `output`. The program
/// gets the files themselves, or pipes if `pipes` is set.
pub fn measure_memory<A: AsRef<OsStr>>(
    name: &str,
    arguments: impl IntoIterator<Item = A>,
    input: &Path,
    output: &Path,
    pipes: bool,
) -> anyhow::Result<MeasuredRun> {
    let (mut input, mut output) = (File::open(input)?, File::create(output)?);
    let mut command = Command::new(binary(name));
    command.args(arguments).env(CLIENT_TIMEOUT_ENV.0, CLIENT_TIMEOUT_ENV.1).stderr(Stdio::piped());
    if pipes {
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
    } else {
        command.stdin(input.try_clone()?).stdout(output.try_clone()?);
    }
    let mut process = command.spawn()?;
    let (stdin, stdout, stderr) = (process.stdin.take(), process.stdout.take(), process.stderr.take());
    let id = process.id();
    std::thread::scope(|scope| {
        // The program may close its standard input before it has read everything.
        scope.spawn(move || stdin.map(|mut stdin| io::copy(&mut input, &mut stdin)));
        let copied = scope.spawn(move || stdout.map(|mut stdout| io::copy(&mut stdout, &mut output)));
        let stderr_reader = scope.spawn(move || stderr.map(io::read_to_string));
        let (mut peak_bytes, started, mut killed) = (0, Instant::now(), false);
        // The kernel records the peak, so only growth after the last sample is missed.
        let code = loop {
            peak_bytes = peak_bytes.max(peak_memory(id).unwrap_or(0));
            if let Some(status) = process.try_wait()? {
                break status.code();
            }
            if started.elapsed() > RUN_TIMEOUT && !killed {
                eprintln!("{name} had not ended after {RUN_TIMEOUT:?} and is killed");
                process.kill()?;
                killed = true;
            }
            std::thread::sleep(SAMPLE_INTERVAL);
        };
        if let Some(copied) = copied.join().ok().flatten() {
            copied.context("standard output")?;
        }
        let err = stderr_reader.join().ok().flatten().context("standard error")??;
        Ok(MeasuredRun { code, err, peak_bytes })
    })
}

/// Returns a child process's peak resident memory so far, in bytes (proc(5), VmHWM); `None` if it has exited, or has
/// not called `exec` yet.
pub fn peak_memory(process: u32) -> Option<u64> {
    // `spawn` can return while the child still shares this process's address space, and so reports its memory.
    if std::fs::read_link(format!("/proc/{process}/exe")).ok()? == std::env::current_exe().ok()? {
        return None;
    }
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    Some(line.trim().trim_end_matches(" kB").parse::<u64>().ok()? * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parents_memory_is_not_the_childs() {
        assert_eq!(peak_memory(std::process::id()), None);
    }
}
