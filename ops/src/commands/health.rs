//! `fairpostctl health`: the cluster's health in one line, for scripts and probes.

use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use fairpost_common::output::print;
use fairpost_ops::cluster::{Cluster, newest_trust};
use fairpost_ops::operator::OperatorCredentials;
use fairpost_ops::status::{self, ClusterHealth, Report};
use fairpost_proto::trust::Trust;
use tokio::time::{Instant, sleep};

use crate::cli::{ClusterArgs, DEFAULT_TIMEOUT, DEGRADED, block_on, print_stderr, warn};
use crate::{HEALTH_EXIT_CODES, RunCommand};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Print the cluster's health in one line, for scripts and probes. Warn if too few key shares have a backup.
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
        let is_good_enough = |report: &Report| self.acknowledged && report.is_acknowledged();
        let (report, code) = poll_health(
            self.cluster.open_for_status()?,
            is_good_enough,
            |_| false,
            self.wait.unwrap_or_default(),
        )?;
        print(&format!("{}\n", status::line(&report)))?;
        status::unrecoverable(&report).into_iter().for_each(warn);
        Ok(code.into())
    }
}

/// Polls for up to `seconds` until the exit code is 0 or the report is final.
/// Returns the last report, and its code.
fn poll_health(
    mut cluster: Cluster,
    is_good_enough: impl Fn(&Report) -> bool,
    is_final: impl Fn(&Report) -> bool,
    seconds: u64,
) -> anyhow::Result<(Report, u8)> {
    block_on(async {
        let deadline = Instant::now() + Duration::from_secs(seconds);
        loop {
            let report = status::survey(&cluster).await?;
            let code = if is_good_enough(&report) { 0 } else { report.state.exit_code() };
            if code == 0 || is_final(&report) || Instant::now() >= deadline {
                return Ok((report, code));
            }
            sleep(POLL_INTERVAL).await;
            cluster.trust = newest_trust(cluster.trust.clone(), cluster.request_timeout).await;
        }
    })?
}

/// The `--wait` of a command that has just created the newest epoch in `trust`.
pub(crate) fn wait_after_change(
    trust: Trust,
    operator: OperatorCredentials,
    seconds: u64,
    is_recovery: bool,
) -> anyhow::Result<(String, ExitCode)> {
    print_stderr("waiting until the cluster is healthy; `fairpostctl status` shows the progress");
    let cluster = Cluster { trust, operator, request_timeout: DEFAULT_TIMEOUT };
    // After a recovery, no former member is left to supply the records.
    let is_final = |report: &Report| {
        is_recovery
            && report.state == ClusterHealth::Degraded
            && report.nodes.iter().all(|node| node.ready)
            && report.history.iter().any(|past_epoch| past_epoch.is_lost)
    };
    let (report, code) = poll_health(cluster, status::has_only_acknowledged_losses, is_final, seconds)?;
    let line = format!("{}\n", status::line(&report));
    if code == 0 {
        return Ok((line, ExitCode::SUCCESS));
    }
    print_stderr(if is_final(&report) {
        "done: the cluster decides new mails, but has lost records, so `history-lost` keeps it degraded: see \
         docs/operating/runbooks-lost-records.md"
    } else {
        "done, but the cluster is not healthy yet: keep all servers running, and use `fairpostctl health --wait`"
    });
    Ok((line, DEGRADED.into()))
}
