//! `fairpostd`: runs a server.

mod completions_and_man;

use std::ffi::OsStr;
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand, ValueEnum};
use fairpost_node::config::{Config, Telemetry};
use fairpost_node::consensus;
use fairpost_node::host::log_output::{self, LogLayer};
use fairpost_node::host::systemd_notify::SystemdNotifier;
use fairpost_node::host::trace_spans::OtlpExporter;
use fairpost_node::server;
use tokio::runtime::{self, Runtime};
use tokio::signal::unix::{SignalKind, signal};
use tracing_subscriber::Layer as _;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

/// The Fairpost server: one member of a Byzantine-fault-tolerant cluster that decides certified-mail exchanges.
#[derive(Parser)]
#[command(
    name = "fairpostd",
    version,
    after_help = "Example:\n  fairpostd run --config /etc/fairpost/n1/fairpostd.toml"
)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run the server until SIGTERM or SIGINT.
    #[command(after_help = "Example:\n  fairpostd run --config n1/fairpostd.toml")]
    Run {
        /// The configuration file; its relative paths are resolved against its directory.
        #[arg(long, env = "FAIRPOSTD_CONFIG", value_name = "FILE")]
        config: PathBuf,
        /// Log filter: a level such as `debug`, or comma-separated `MODULE=LEVEL` directives.
        #[arg(long, env = "FAIRPOSTD_LOG", default_value = consensus::LOG, value_name = "FILTER")]
        log: String,
        /// Format of the log on standard error.
        #[arg(long, env = "FAIRPOSTD_LOG_FORMAT", value_enum, default_value_t = LogFormat::Text)]
        log_format: LogFormat,
    },
    Completions(completions_and_man::Completions),
    Man(completions_and_man::Man),
}

#[derive(Clone, Copy, ValueEnum)]
enum LogFormat {
    /// Lines of text.
    Text,
    /// One JSON object per line.
    Json,
}

/// How many tasks a thread runs before it polls sockets and timers again. With tokio's default of 61, a client that
/// keeps a node busy with many small tasks delays the I/O of all others.
const TASKS: u32 = 7;

fn main() -> ExitCode {
    let arguments = match Arguments::try_parse() {
        Ok(arguments) => arguments,
        Err(error) => {
            let usage = error.use_stderr();
            let _ = error.print();
            // sysexits: EX_USAGE. Asking for help is no error.
            return if usage { ExitCode::from(64) } else { ExitCode::SUCCESS };
        }
    };
    let done = match arguments.command {
        Command::Run { config, log, log_format } => run(config, &log, log_format),
        Command::Completions(verb) => verb.run(),
        Command::Man(verb) => verb.run(),
    };
    let Err(error) = done else { return ExitCode::SUCCESS };
    let _ = writeln!(std::io::stderr(), "fairpostd: {error}");
    ExitCode::FAILURE
}

/// Runs a node until it is asked to stop.
fn run(config: PathBuf, log: &str, format: LogFormat) -> anyhow::Result<()> {
    limit_malloc_arenas();
    let form = match format {
        LogFormat::Text => log_output::OutputFormat::Text,
        LogFormat::Json => log_output::OutputFormat::Json,
    };
    let logs = log_output::to_stderr(log, form)?;
    let manager = SystemdNotifier::from_environment();
    let error = match start(config, logs, &manager) {
        Ok(server::StopReason::Asked) => return Ok(()),
        Ok(server::StopReason::TruncateFork) => {
            manager.status("restarting to truncate a forked log");
            start_again().into()
        }
        Ok(server::StopReason::DiskWasFull) => {
            manager.status("restarting after the disk was full");
            start_again().into()
        }
        Ok(server::StopReason::ReplaceDatabase) => {
            manager.status("restarting to replace a database");
            start_again().into()
        }
        Err(error) => error,
    };
    manager.failed(&error.to_string());
    Err(error)
}

/// Restarts the program with one malloc arena of glibc for each core, unless the operator has set a limit.
///
/// By default there are up to eight for each core, and each keeps the most memory that it ever needed. The databases
/// allocate from many threads, so the process would grow to several times their budget. The variable is the only way to
/// set the limit without unsafe code. If the restart fails, the server runs without the limit.
fn limit_malloc_arenas() {
    const VARIABLE: &str = "MALLOC_ARENA_MAX";
    if cfg!(target_env = "gnu")
        && std::env::var_os(VARIABLE).is_none()
        // By its real path, from which `ps` takes the name.
        && let Ok(program) = std::env::current_exe()
    {
        let _ =
            same_command(program).env(VARIABLE, fairpost_node::host::cores::with_memory().to_string()).exec();
    }
}

/// This process's command line, for another executable file.
fn same_command(program: impl AsRef<OsStr>) -> std::process::Command {
    let (mut arguments, mut command) = (std::env::args_os(), std::process::Command::new(program));
    command.arg0(arguments.next().unwrap_or_else(|| "fairpostd".into())).args(arguments);
    command
}

/// Re-executes the program in this process, which discards all state in memory. Returns only on failure.
fn start_again() -> std::io::Error {
    // Also where the file was replaced meanwhile.
    same_command("/proc/self/exe").exec()
}

fn start(config: PathBuf, logs: LogLayer, manager: &SystemdNotifier) -> anyhow::Result<server::StopReason> {
    let config = Config::load(&config)?;
    let runtime = runtime::Builder::new_multi_thread().enable_all().event_interval(TASKS).build()?;
    let (stopped, stop) = runtime.block_on(async {
        let Telemetry { otlp, trace_one_in } = config.telemetry;
        let exporter =
            otlp.map(|collector| OtlpExporter::start(config.name.clone(), collector, trace_one_in));
        let exporter = exporter.transpose()?;
        let spans = exporter.as_ref().map(|exporter| exporter.layer().boxed());
        let layers: Vec<_> = [logs].into_iter().chain(spans).collect();
        tracing_subscriber::registry().with(layers).init();
        fairpost_node::config::warn_of_ignored_variables();
        let (mut terminate, mut interrupt) =
            (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
        // From now on a SIGHUP ends nothing, also where nobody reloads anything yet: in the key ceremony.
        let _hangup = signal(SignalKind::hangup())?;
        tokio::spawn(manager.clone().keep_alive());
        let told = manager.clone();
        let stop = futures::FutureExt::shared(async move {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
            }
            told.stopping();
        });
        let stopped = server::run(config, manager.clone(), Box::pin(stop.clone())).await;
        if let Some(exporter) = exporter {
            exporter.stop().await;
        }
        Ok::<_, anyhow::Error>((stopped?, stop))
    })?;
    Ok(end(runtime, stopped, stop)?)
}

/// Shuts down the node's runtime, which waits for its threads' pending I/O. Signals are not handled meanwhile, so a
/// second runtime picks up any that have arrived, which completes `stop`.
fn end(
    runtime: Runtime,
    stopped: server::StopReason,
    stop: impl Future<Output = ()>,
) -> std::io::Result<server::StopReason> {
    drop(runtime);
    let listening = runtime::Builder::new_current_thread().enable_all().build()?;
    Ok(listening.block_on(async {
        // It looks for signals before it goes on.
        tokio::task::yield_now().await;
        stopped.unless(stop).await
    }))
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::process::Command;
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn who_is_asked_to_stop_while_the_runtime_ends_does_not_start_again() {
        let stopped = end(Runtime::new().unwrap(), server::StopReason::TruncateFork, pending()).unwrap();
        assert_eq!(stopped, server::StopReason::TruncateFork);

        let runtime = Runtime::new().unwrap();
        let mut asked = runtime.block_on(async {
            let asked = signal(SignalKind::user_defined1()).unwrap();
            let ((begin, begun), (lives, ends)) = (tokio::sync::oneshot::channel(), mpsc::channel::<()>());
            tokio::spawn(async move {
                let _lives = lives;
                pending::<()>().await;
            });
            tokio::task::spawn_blocking(move || {
                begin.send(()).unwrap();
                // The runtime ends, and waits for this thread.
                let _ = ends.recv();
                let own = std::process::id().to_string();
                assert!(Command::new("sh").args(["-c", "kill -USR1 $0", &own]).status().unwrap().success());
                // No thread is yet to hear it, and none is at it: as long as one is, the signal is blocked there.
                let of_it = 1_u64 << (SignalKind::user_defined1().as_raw_value() - 1);
                let is_over = |status: &str| {
                    let masks = status.lines().filter_map(|line| line.split_once(":\t"));
                    let mut masks = masks.filter(|(name, _)| ["ShdPnd", "SigBlk"].contains(name));
                    masks.all(|(_, mask)| u64::from_str_radix(mask, 16).unwrap() & of_it == 0)
                };
                let has_come = || {
                    let threads = std::fs::read_dir("/proc/self/task").unwrap();
                    // A thread may end meanwhile.
                    let statuses =
                        threads.flatten().map(|thread| std::fs::read_to_string(thread.path().join("status")));
                    statuses.flatten().all(|status| is_over(&status))
                };
                while !has_come() {
                    std::thread::yield_now();
                }
            });
            begun.await.unwrap();
            asked
        });
        let stop = async move {
            asked.recv().await;
        };
        assert_eq!(end(runtime, server::StopReason::TruncateFork, stop).unwrap(), server::StopReason::Asked);
    }
}
