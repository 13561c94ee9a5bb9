//! `fairpostctl health`: the cluster's health in one line, for scripts and probes.

use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use fairpost_ops::status::{self, Report};
use tokio::time::{Instant, sleep};

use crate::cli::{ClusterArgs, block_on, print};
use crate::{HEALTH_EXIT_CODES, RunCommand};

/// How often it is looked while it is waited for.
const EVERY: Duration = Duration::from_secs(1);

/// Print the cluster's health in one line, for scripts and probes.
#[derive(Debug, Parser)]
#[command(
    after_help = format!("Examples:\n  fairpostctl health --dir demo && echo all is well\n  \
    fairpostctl health --dir demo --acknowledged --wait 60\n\n{HEALTH_EXIT_CODES}")
)]
pub(crate) struct Health {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Exit with 0 if all active alarms are acknowledged. See `fairpostctl alarm acknowledge`.
    #[arg(long)]
    acknowledged: bool,
    /// Wait up to this many seconds for the exit code to become 0.
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=86_400))]
    wait: Option<u64>,
}

impl RunCommand for Health {
    fn run(self) -> anyhow::Result<ExitCode> {
        let cluster = self.cluster.glance()?;
        let asking = async {
            let until = self.wait.map(|seconds| Instant::now() + Duration::from_secs(seconds));
            loop {
                let report = status::survey(&cluster).await?;
                if self.code(&report) == 0 || until.is_none_or(|until| Instant::now() >= until) {
                    return Ok::<_, anyhow::Error>(report);
                }
                sleep(EVERY).await;
            }
        };
        let report = block_on(asking)??;
        print(&format!("{}\n", status::line(&report)))?;
        Ok(self.code(&report).into())
    }
}

impl Health {
    fn code(&self, report: &Report) -> u8 {
        if self.acknowledged && report.is_acknowledged() { 0 } else { report.state.exit_code() }
    }
}
