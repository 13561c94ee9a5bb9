//! `fairpostd`: runs a server.

mod completions_and_man;

use std::ffi::OsStr;
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand, ValueEnum};
use fairpost_common::help_examples;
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
        /// Log filter: a level such as `debug`, or comma-separated `MODULE=LEVEL` directives. Without a level,
        /// the other modules log their errors.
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
const TASKS_PER_IO_POLL: u32 = 7;

fn main() -> ExitCode {
    let parsed = help_examples::unwrapped(Arguments::command()).try_get_matches();
    let arguments = match parsed.and_then(|parsed| Arguments::from_arg_matches(&parsed)) {
        Ok(arguments) => arguments,
        Err(error) => {
            let is_usage_error = error.use_stderr();
            let _ = error.print();
            // sysexits: EX_USAGE. Asking for help is no error.
            return if is_usage_error { ExitCode::from(64) } else { ExitCode::SUCCESS };
        }
    };
    let result = match arguments.command {
        Command::Run { config, log, log_format } => run(config, &log, log_format),
        Command::Completions(subcommand) => subcommand.run(),
        Command::Man(subcommand) => subcommand.run(),
    };
    let Err(error) = result else { return ExitCode::SUCCESS };
    let _ = writeln!(std::io::stderr(), "fairpostd: {error}");
    ExitCode::FAILURE
}

/// Runs a node until it is asked to stop.
fn run(config: PathBuf, log_filter: &str, format: LogFormat) -> anyhow::Result<()> {
    limit_malloc_arenas();
    let output_format = match format {
        LogFormat::Text => log_output::OutputFormat::Text,
        LogFormat::Json => log_output::OutputFormat::Json,
    };
    let log_layer = log_output::to_stderr(log_filter, output_format)?;
    let systemd = SystemdNotifier::from_environment()?;
    let restart = |reason: &str| {
        systemd.status(reason);
        systemd.flush();
        Err(anyhow::Error::from(reexec()))
    };
    let result = run_server(config, log_layer, &systemd).and_then(|stop_reason| match stop_reason {
        server::StopReason::Asked => Ok(()),
        server::StopReason::TruncateFork => restart("restarting to truncate a forked log"),
        server::StopReason::DiskWasFull => restart("restarting after the disk was full"),
        server::StopReason::ReplaceDatabase => restart("restarting to replace a database"),
    });
    if let Err(error) = &result {
        systemd.failed(&error.to_string());
    }
    systemd.flush();
    result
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
        // Execute the real path, not /proc/self/exe, because `ps` takes the process name from it.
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
fn reexec() -> std::io::Error {
    // This path names the running executable even if its file has been replaced.
    same_command("/proc/self/exe").exec()
}

fn run_server(
    config: PathBuf,
    log_layer: LogLayer,
    systemd: &SystemdNotifier,
) -> anyhow::Result<server::StopReason> {
    let config = Config::load(&config)?;
    let runtime =
        runtime::Builder::new_multi_thread().enable_all().event_interval(TASKS_PER_IO_POLL).build()?;
    let (stop_reason, stop_signal) = runtime.block_on(async {
        let Telemetry { otlp, trace_one_in } = config.telemetry;
        let exporter =
            otlp.map(|collector| OtlpExporter::start(config.name.clone(), collector, trace_one_in));
        let exporter = exporter.transpose()?;
        let trace_layer = exporter.as_ref().map(|exporter| exporter.layer().boxed());
        let layers: Vec<_> = [log_layer].into_iter().chain(trace_layer).collect();
        tracing_subscriber::registry().with(layers).init();
        log_output::report_unknown_level();
        fairpost_node::config::warn_of_ignored_variables();
        fairpost_node::host::cores::log_sizing();
        let (mut terminate, mut interrupt) =
            (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
        // Handle SIGHUP from now on, or it would kill the process during the key ceremony, before the TLS reload
        // handles it.
        let _hangup = signal(SignalKind::hangup())?;
        tokio::spawn(systemd.clone().keep_alive());
        let stop_notifier = systemd.clone();
        let stop_signal = futures::FutureExt::shared(async move {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
            }
            stop_notifier.stopping();
        });
        let stop_reason = server::run(config, systemd.clone(), Box::pin(stop_signal.clone())).await;
        if let Some(exporter) = exporter {
            exporter.stop().await;
        }
        Ok::<_, anyhow::Error>((stop_reason?, stop_signal))
    })?;
    Ok(shut_down_runtime(runtime, stop_reason, stop_signal)?)
}

/// Shuts down the node's runtime, which waits for its threads' pending I/O. Signals are not handled meanwhile, so a
/// second runtime picks up any that have arrived, which completes `stop_signal`.
fn shut_down_runtime(
    runtime: Runtime,
    stop_reason: server::StopReason,
    stop_signal: impl Future<Output = ()>,
) -> std::io::Result<server::StopReason> {
    drop(runtime);
    let signal_runtime = runtime::Builder::new_current_thread().enable_all().build()?;
    Ok(signal_runtime.block_on(async {
        // Yield, so that the runtime polls for pending signals first.
        tokio::task::yield_now().await;
        stop_reason.unless(stop_signal).await
    }))
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::process::Command;
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn the_argument_definitions_are_consistent() {
        Arguments::command().debug_assert();
    }

    /// Without `clap_builder.debug-assertions` in Cargo.toml, `debug_assert` checks nothing, in any program.
    #[test]
    #[should_panic(expected = "'confg' specified in 'requires*' for 'log' does not exist")]
    fn a_misspelt_requires_is_detected() {
        let misspell = |run: clap::Command| run.mut_arg("log", |log| log.requires("confg"));
        Arguments::command().mut_subcommand("run", misspell).debug_assert();
    }

    #[test]
    fn a_signal_during_runtime_shutdown_cancels_the_restart() {
        let stopped =
            shut_down_runtime(Runtime::new().unwrap(), server::StopReason::TruncateFork, pending()).unwrap();
        assert_eq!(stopped, server::StopReason::TruncateFork);

        let runtime = Runtime::new().unwrap();
        let mut stop_signal = runtime.block_on(async {
            let stop_signal = signal(SignalKind::user_defined1()).unwrap();
            let ((start, started), (alive, dropped)) =
                (tokio::sync::oneshot::channel(), mpsc::channel::<()>());
            tokio::spawn(async move {
                let _alive = alive;
                pending::<()>().await;
            });
            tokio::task::spawn_blocking(move || {
                start.send(()).unwrap();
                // Wait until the shutdown has dropped the task. The runtime then waits for this thread.
                let _ = dropped.recv();
                let pid = std::process::id().to_string();
                assert!(Command::new("sh").args(["-c", "kill -USR1 $0", &pid]).status().unwrap().success());
                // The signal is handled once it is neither pending nor blocked: a thread blocks it during its handler.
                let signal_bit = 1_u64 << (SignalKind::user_defined1().as_raw_value() - 1);
                let is_handled = |status: &str| {
                    let masks = status.lines().filter_map(|line| line.split_once(":\t"));
                    let mut masks = masks.filter(|(name, _)| ["ShdPnd", "SigBlk"].contains(name));
                    masks.all(|(_, mask)| u64::from_str_radix(mask, 16).unwrap() & signal_bit == 0)
                };
                let is_delivered = || {
                    let threads = std::fs::read_dir("/proc/self/task").unwrap();
                    // A thread may end meanwhile.
                    let statuses =
                        threads.flatten().map(|thread| std::fs::read_to_string(thread.path().join("status")));
                    statuses.flatten().all(|status| is_handled(&status))
                };
                while !is_delivered() {
                    std::thread::yield_now();
                }
            });
            started.await.unwrap();
            stop_signal
        });
        let stop = async move {
            stop_signal.recv().await;
        };
        assert_eq!(
            shut_down_runtime(runtime, server::StopReason::TruncateFork, stop).unwrap(),
            server::StopReason::Asked
        );
    }
}
