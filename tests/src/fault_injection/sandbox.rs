//! Runs a test in its own network, mount and PID namespaces.
//!
//! # Specification
//!
//! A scenario runs in a child process: the test executable runs itself under `unshare`, for that one test. There it may
//! add interfaces, mount file systems and start processes. None of that is visible outside, and the kernel removes all
//! of it when the child exits, for whatever reason. So a test that panics or is killed leaves nothing to clean up. The
//! exception is a test that is killed while it has frozen a file system: it leaks a loop device.
//!
//! Every scenario has a timeout. When it expires, the scenario's future is dropped, and its logs are saved as for any
//! failure. If the scenario blocks without yielding, a watchdog thread reports that a little later, thaws any frozen
//! disks (or the kernel could not kill the processes blocked on them), and exits the process. If that fails too, the
//! parent process continues without the child.
//!
//! # Relies on
//!
//! Root, `unshare`, `setpriv` and `mount` (util-linux), `ip` (iproute2), and `/dev/net/tun`.

use std::future::Future;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Mutex, MutexGuard, TryLockError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};

use crate::command::wait_for_output;

/// The environment variable that is set inside a sandbox.
const SANDBOX_VARIABLE: &str = "FAIRPOST_SANDBOX";
/// The mount point of a sandbox's tmpfs. Outside a sandbox it is empty.
const SCRATCH_DIRECTORY: &str = "/tmp/fairpost-sandbox";
/// Limits the memory that the tmpfs may use.
const SCRATCH_SIZE: &str = "size=6g";

/// How much longer than its limit a scenario may take to clean up.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(40);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Limits how many scenarios run at once. Their clusters are mostly idle, but more would compete for the CPUs.
static SLOTS: [Mutex<()>; 2] = [const { Mutex::new(()) }; 2];

/// Runs `scenario` in a sandbox, which it creates unless this process is already in one. `test` is the test's full
/// name.
///
/// # Panics
///
/// If the scenario fails or exceeds `limit`, or the sandbox cannot be created.
#[allow(clippy::panic, reason = "a test fails by panicking")]
pub fn sandboxed(test: &str, limit: Duration, scenario: impl Future<Output = anyhow::Result<()>>) {
    if std::env::var_os(SANDBOX_VARIABLE).is_some() {
        if let Err(error) = run_inside_sandbox(test, limit, scenario) {
            panic!("{error:#}");
        }
        return;
    }
    let _slot = acquire_slot();
    if let Err(error) = spawn_sandbox_and_wait(test, limit) {
        panic!("{error:#}");
    }
}

/// Waits until this scenario may run: only a few run at a time.
fn acquire_slot() -> MutexGuard<'static, ()> {
    loop {
        for slot in &SLOTS {
            match slot.try_lock() {
                Ok(guard) => return guard,
                // A failed scenario has poisoned the slot.
                Err(TryLockError::Poisoned(guard)) => return guard.into_inner(),
                Err(TryLockError::WouldBlock) => {}
            }
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Builds a test's full libtest name from its module path and function name.
pub fn full_name(module: &str, function: &str) -> String {
    match module.split_once("::") {
        Some((_, module)) => format!("{module}::{function}"),
        None => function.to_owned(),
    }
}

fn spawn_sandbox_and_wait(test: &str, limit: Duration) -> anyhow::Result<()> {
    for tool in ["setpriv", "unshare", "mount", "ip"] {
        let probe = Command::new(tool).arg("--help").stdout(Stdio::null()).stderr(Stdio::null()).status();
        probe.with_context(|| format!("{tool} is missing; `tools/setup test` installs it"))?;
    }
    ensure!(Path::new("/dev/net/tun").exists(), "there is no /dev/net/tun: this kernel gives no TUN devices");
    let unshare = ["--net", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child"];
    let trial = Command::new("unshare").args(unshare).arg("true").output()?;
    ensure!(
        trial.status.success(),
        "cannot create namespaces (root is needed): {}",
        String::from_utf8_lossy(&trial.stderr)
    );
    std::fs::create_dir_all(SCRATCH_DIRECTORY)?;
    // The sandbox dies with this process.
    let mut sandbox = Command::new("setpriv")
        .args(["--pdeathsig", "KILL", "unshare"])
        .args(unshare)
        .arg(std::env::current_exe()?)
        .args(["--exact", test, "--include-ignored", "--nocapture", "--test-threads=1"])
        .env(SANDBOX_VARIABLE, "1")
        .env("RUST_BACKTRACE", "0")
        .env("TMPDIR", SCRATCH_DIRECTORY)
        .spawn()?;
    // The sandbox's watchdog fires first. This timeout is for a sandbox that cannot exit.
    let status = wait_or_kill(&mut sandbox, limit + CLEANUP_TIMEOUT * 2)?;
    let status =
        status.with_context(|| format!("{test} hangs beyond its limit of {limit:?}, and did not exit"))?;
    ensure!(status.success(), "{test} failed: {status}; its output is above");
    Ok(())
}

/// Returns the process's exit status, or kills it after `limit` and returns `None`.
fn wait_or_kill(process: &mut Child, limit: Duration) -> anyhow::Result<Option<ExitStatus>> {
    let started = Instant::now();
    while started.elapsed() < limit {
        if let Some(status) = process.try_wait()? {
            return Ok(Some(status));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    // Don't wait for the exit: a process that is blocked on a frozen disk cannot die.
    process.kill()?;
    Ok(None)
}

/// Starts a thread that thaws the disks and exits this process after `limit`.
fn start_watchdog(test: &str, limit: Duration) -> anyhow::Result<()> {
    let test = test.to_owned();
    std::thread::Builder::new().name("limit".into()).spawn(move || {
        std::thread::sleep(limit);
        eprintln!("{test} still runs {CLEANUP_TIMEOUT:?} after its timeout; the sandbox's processes:");
        let _ = Command::new("ps").args(["-eo", "pid,stat,etimes,wchan:24,args"]).status();
        thaw_all();
        std::process::exit(1);
    })?;
    Ok(())
}

/// Thaws all disks of this sandbox.
fn thaw_all() {
    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let mount_points = mounts.lines().filter_map(|line| line.split(' ').nth(1));
    for mount_point in mount_points.filter(|mount_point| {
        Path::new(mount_point).starts_with(SCRATCH_DIRECTORY) && *mount_point != SCRATCH_DIRECTORY
    }) {
        // This fails, harmlessly, for a disk that is not frozen.
        let _ = Command::new("fsfreeze").args(["-u", mount_point]).stderr(Stdio::null()).status();
    }
}

fn run_inside_sandbox(
    test: &str,
    limit: Duration,
    scenario: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    start_watchdog(test, limit + CLEANUP_TIMEOUT)?;
    // libfaketime names its shared memory by process ID, and other sandboxes use the same IDs.
    for (mount_point, options) in [(SCRATCH_DIRECTORY, SCRATCH_SIZE), ("/dev/shm", "size=64m")] {
        command("mount", ["-t", "tmpfs", "-o", options, "none", mount_point])?;
    }
    std::fs::create_dir_all("/run/netns")?;
    command("mount", ["-t", "tmpfs", "none", "/run/netns"])?;
    command("ip", ["link", "set", "lo", "up"])?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let result = runtime.block_on(async { tokio::time::timeout(limit, scenario).await });
    // Don't wait for the runtime's threads, which may hang too.
    runtime.shutdown_background();
    result.with_context(|| format!("the scenario timed out after {limit:?}"))?
}

/// Runs a command, and returns its standard output. Fails if the command fails or times out.
pub fn command<'a>(name: &str, arguments: impl IntoIterator<Item = &'a str>) -> anyhow::Result<String> {
    let mut command = Command::new(name);
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let process =
        command.spawn().with_context(|| format!("{name} is missing; `tools/setup test` installs it"))?;
    let output = wait_for_output(process).with_context(|| format!("{command:?}"))?;
    if !output.status.success() {
        bail!("{command:?}: {}", String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Returns the directory for the logs of failed tests, `target/faults`.
pub fn failure_log_directory() -> PathBuf {
    fairpost_fixtures::files::in_target("faults")
}
