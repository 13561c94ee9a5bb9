//! `fairpostctl bench`: benchmark a cluster.

use std::io::{self, IsTerminal as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::Parser;
use fairpost_ops::bench::{self, Error, LongRunOptions, Options, Progress, StopCondition};

use crate::RunCommand;
use crate::cli::{ClusterArgs, DEGRADED, ERROR, ExitError, OutputArgs, TEMPORARY_FAILURE};

/// Benchmark a running cluster, and compare it with the limit that its cryptography sets.
#[derive(Debug, Parser)]
#[command(after_help = "Example:\n  fairpostctl bench --dir demo --clients 64 --seconds 30 --until-flat\n\n\
    The benchmark fills the cluster with exchanges: use a dedicated test cluster.\n\n\
    Exit codes: 0 done, 1 error, 2 a member is not ready, 64 wrong usage, 75 a member does not answer.")]
pub(crate) struct Bench {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Number of concurrent clients, each of which starts its next exchange as soon as the last one completes.
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    clients: u32,
    /// Offer this many exchanges per second in an open loop, instead of --clients. Shed requests are counted, not
    /// retried.
    #[arg(long, value_name = "PER_SECOND", conflicts_with_all = ["clients", "exchanges"], value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    rate: Option<u32>,
    /// Duration of the measurement, in seconds.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    seconds: u64,
    /// Run until this many exchanges complete, instead of for a fixed time.
    #[arg(long, value_name = "NUMBER", conflicts_with = "seconds", value_parser = clap::value_parser!(u32).range(1..=100_000_000))]
    exchanges: Option<u32>,
    /// Warm-up time before the measurement starts, in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 2, value_parser = clap::value_parser!(u64).range(0..=3600))]
    warm_up: u64,
    /// While a backlog grows on a server, keep up the load and measure again, up to ten times.
    #[arg(long, conflicts_with = "exchanges")]
    until_flat: bool,
    /// Prepare at least this many test mails. If they run out, the load pauses while more are prepared, and the
    /// measurement starts again.
    #[arg(long, value_name = "NUMBER", conflicts_with = "exchanges", value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    prepare: Option<u32>,
    /// Number of senders, and of recipients, each with its own certificate.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    people: u32,
    /// Skip the sender's request for the proof of delivery.
    #[arg(long)]
    no_proof: bool,
    /// Number of connections to each server.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=1000))]
    connections: u32,
    /// The directory with ca.crt and ca.key of a CA that the cluster trusts [default: the one in --dir].
    #[arg(long, value_name = "DIR")]
    ca: Option<PathBuf>,
    /// A directory on the servers' disk, for measuring fsync latency [default: --dir].
    #[arg(long, value_name = "DIR")]
    disk: Option<PathBuf>,
    #[command(flatten)]
    output: OutputArgs,
}

impl RunCommand for Bench {
    fn run(self) -> anyhow::Result<ExitCode> {
        let options = self.options()?;
        let cluster = self.cluster.open()?;
        let mut long_run = LongRunOptions::default();
        (long_run.until_flat, long_run.prepare) = (self.until_flat, self.prepare.unwrap_or(0) as usize);
        let report = bench::run(&options, long_run, &cluster, progress());
        if io::stderr().is_terminal() {
            eprint!("\r\x1b[K");
        }
        let report = report.map_err(|error| {
            let code = match error {
                Error::Unreached { .. } => TEMPORARY_FAILURE,
                Error::NotReady { .. } => DEGRADED,
                _ => ERROR,
            };
            ExitError::new(code, error)
        })?;
        self.output.show(&report, bench::table)?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Bench {
    fn options(&self) -> Result<Options, ExitError> {
        let files = self.cluster.files.with_env_defaults();
        let until = match self.exchanges {
            Some(count) => StopCondition::Answered(count as usize),
            None => StopCondition::Elapsed(Duration::from_secs(self.seconds)),
        };
        Ok(Options {
            clients: self.clients as usize,
            rate: self.rate,
            until,
            warm_up: Duration::from_secs(self.warm_up),
            people: self.people as usize,
            connections: self.connections as usize,
            proof: !self.no_proof,
            ca: files.resolve_path("--ca", self.ca.as_ref(), "ca")?,
            disk: self.disk.clone().or(files.dir),
        })
    }
}

/// Shows the benchmark's progress if standard error is a terminal.
fn progress() -> Progress {
    if !io::stderr().is_terminal() {
        return Arc::new(|_, _, _| {});
    }
    Arc::new(|label, done, total| match done.saturating_mul(100).checked_div(total) {
        Some(percent) => eprint!("\r\x1b[K{label}: {} %", percent.min(100)),
        None => eprint!("\r\x1b[K{label}"),
    })
}
