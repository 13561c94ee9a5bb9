//! `fairpostctl bench`: how fast a cluster is, and how fast its cryptography would let it be.

use std::io::{self, IsTerminal as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::Parser;
use fairpost_ops::bench::{self, Error, Options, Progress, Until};

use crate::Verb;
use crate::shared::{AGAIN, DEGRADED, ERROR, Failure, Output, WhichCluster};

/// Drive full exchanges through a running cluster, and measure them beside the bound that its cryptography sets.
#[derive(Debug, Parser)]
#[command(after_help = "Example:\n  fairpostctl bench --dir demo --clients 64 --seconds 30\n\n\
    It fills the cluster with exchanges: use one that was made for this.")]
pub(crate) struct Bench {
    #[command(flatten)]
    cluster: WhichCluster,
    /// How many clients ask at once, each for its next exchange as soon as it has the last one.
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    clients: u32,
    /// Offer so many exchanges a second in an open loop, instead of --clients. What is shed is counted, not retried.
    #[arg(long, value_name = "PER_SECOND", conflicts_with_all = ["clients", "exchanges"], value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    rate: Option<u32>,
    /// For how many seconds.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    seconds: u64,
    /// Not for a time, but until so many exchanges are answered.
    #[arg(long, value_name = "NUMBER", conflicts_with = "seconds", value_parser = clap::value_parser!(u32).range(1..=100_000_000))]
    exchanges: Option<u32>,
    /// How many seconds the load runs before the clock starts.
    #[arg(long, value_name = "SECONDS", default_value_t = 2, value_parser = clap::value_parser!(u64).range(0..=3600))]
    warm_up: u64,
    /// How many senders and how many recipients there are, each with a certificate of its own.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    people: u32,
    /// Leave out that the sender asks for the proof.
    #[arg(long)]
    no_proof: bool,
    /// How many connections to open to each node.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=1000))]
    connections: u32,
    /// The folder with ca.crt and ca.key of an authority that the cluster believes [default: the one in --dir].
    #[arg(long, value_name = "DIR")]
    ca: Option<PathBuf>,
    /// A folder on the nodes' disk, where a synced write is measured [default: --dir].
    #[arg(long, value_name = "DIR")]
    disk: Option<PathBuf>,
    #[command(flatten)]
    output: Output,
}

impl Verb for Bench {
    fn run(self) -> anyhow::Result<ExitCode> {
        let options = self.options()?;
        let cluster = self.cluster.open()?;
        let report = bench::run(&options, &cluster, progress());
        if io::stderr().is_terminal() {
            eprint!("\r\x1b[K");
        }
        let report = report.map_err(|error| {
            let code = match error {
                Error::Unreached { .. } => AGAIN,
                Error::NotReady { .. } => DEGRADED,
                _ => ERROR,
            };
            Failure::new(code, error)
        })?;
        self.output.show(&report, bench::table)?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Bench {
    fn options(&self) -> Result<Options, Failure> {
        let files = self.cluster.files.or_exported();
        let until = match self.exchanges {
            Some(count) => Until::Answered(count as usize),
            None => Until::Elapsed(Duration::from_secs(self.seconds)),
        };
        Ok(Options {
            clients: self.clients as usize,
            rate: self.rate,
            until,
            warm_up: Duration::from_secs(self.warm_up),
            people: self.people as usize,
            connections: self.connections as usize,
            proof: !self.no_proof,
            ca: files.file("--ca", self.ca.as_ref(), "ca")?,
            disk: self.disk.clone().or(files.dir),
        })
    }
}

/// Shows on a terminal how far the bench is.
fn progress() -> Progress {
    if !io::stderr().is_terminal() {
        return Arc::new(|_, _, _| {});
    }
    Arc::new(|what, done, all| match done.saturating_mul(100).checked_div(all) {
        Some(percent) => eprint!("\r\x1b[K{what}: {} %", percent.min(100)),
        None => eprint!("\r\x1b[K{what}"),
    })
}
