//! `fairpostctl alarm`: list and acknowledge alarms.

use std::io::{self, Write as _};
use std::process::ExitCode;

use clap::Parser;
use fairpost_common::output::print;
use fairpost_node::telemetry::cluster_health::{AlarmKind, HistoryLoss};
use fairpost_ops::alarm::{self, AcknowledgeRequest, AlarmList};
use fairpost_ops::status::{self, ClusterHealth};
use fairpost_proto::ids::{Span, Timestamp};

use crate::RunCommand;
use crate::cli::{ClusterArgs, DEGRADED, ExitError, OutputArgs, TEMPORARY_FAILURE, block_on};

const SECONDS_PER_DAY: u64 = 86_400;
/// The longest comment that a server stores, in characters.
const MAX_COMMENT_CHARS: usize = 200;

/// List and acknowledge alarms.
#[derive(Debug, Parser)]
pub(crate) enum Alarm {
    /// List active and acknowledged alarms.
    #[command(after_help = "Example:\n  fairpostctl alarm list --dir demo\n\n\
        Exit codes: 0 no unacknowledged alarm, 1 error, 2 at least one unacknowledged alarm, 64 wrong usage, 75 no \
        server answered.")]
    List {
        #[command(flatten)]
        cluster: ClusterArgs,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Acknowledge an alarm for some days: it is shown as known, and `fairpostctl health --acknowledged` ignores it.
    #[command(
        after_help = "Examples:\n  fairpostctl alarm acknowledge --dir demo n4 --days 90 --comment \"its disks are \
            gone\"\n  fairpostctl alarm acknowledge --dir demo n2 --alarm disk\n  \
            fairpostctl alarm acknowledge --dir demo n4 --undo\n\n\
            An acknowledgement covers one kind of alarm on one member; any other alarm still fires. The members \
            store it, so\nall operators see it.\n\n\
            Exit codes: 0 in effect, 1 error, 2 too few members stored it, 64 wrong usage, 75 no server answered."
    )]
    Acknowledge {
        #[command(flatten)]
        cluster: ClusterArgs,
        /// The affected member; omit it for cluster-wide alarms.
        member: Option<String>,
        /// The alarm kind, as shown by `fairpostctl alarm list`; repeatable [default: all of the member's active
        /// alarms].
        #[arg(long, value_name = "KIND")]
        alarm: Vec<String>,
        /// How many days the acknowledgement lasts.
        #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=3650))]
        days: u64,
        /// A note for other operators, at most 200 characters (130 for proofs-lost). For history-lost it is cut to fit
        /// behind the extent of the loss.
        #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
        comment: String,
        /// For proofs-lost: how many proofs are lost, if a backup counts more [default: the servers' count].
        #[arg(long, value_name = "NUMBER", conflicts_with = "undo")]
        proofs: Option<u64>,
        /// Remove the acknowledgement.
        #[arg(long, conflicts_with_all = ["days", "comment"])]
        undo: bool,
    },
}

impl RunCommand for Alarm {
    fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::List { cluster, output } => {
                let report = block_on(status::survey(&cluster.open_for_status()?))??;
                let list = AlarmList::new(&report);
                output.show(&list, AlarmList::table)?;
                Ok(match report.state {
                    ClusterHealth::Unreached => TEMPORARY_FAILURE.into(),
                    // An active alarm is unacknowledged.
                    _ if list.is_loud() => DEGRADED.into(),
                    _ => ExitCode::SUCCESS,
                })
            }
            Self::Acknowledge { cluster, member, alarm, days, comment, proofs, undo } => {
                let report = block_on(status::survey(&cluster.open_for_status()?))??;
                let cluster = cluster.open()?;
                let request =
                    match AcknowledgeRequest::new(cluster.view(), &report, member.as_deref(), &alarm, undo) {
                        Err(error @ alarm::Error::Nothing { .. }) => return Err(error.into()),
                        request => request.map_err(ExitError::usage)?,
                    };
                let now = fairpost::now();
                let expires_at = now.plus(Span::from_seconds(days.saturating_mul(SECONDS_PER_DAY)));
                let until = if undo { Timestamp::EPOCH } else { expires_at };
                let comment = |kind| match (kind, HistoryLoss::of(&report.history)) {
                    (AlarmKind::ProofsLost, _) => {
                        // The servers' count is capped, and a backup may know of later lost proofs.
                        let mut loss = report.lost_proofs();
                        loss.count = proofs.unwrap_or(loss.count);
                        loss.until = loss.until.max(now.seconds());
                        format!("{loss} {comment}").trim_end().to_owned()
                    }
                    (AlarmKind::HistoryLost, Some(loss)) => {
                        format!("{loss} {comment}").trim_end().chars().take(MAX_COMMENT_CHARS).collect()
                    }
                    _ => comment.clone(),
                };
                let responses = block_on(request.acknowledge_each(&cluster, until, comment))??;
                for (node, response) in &responses {
                    if let Err(problem) = response {
                        writeln!(
                            io::stderr(),
                            "fairpostctl: {node} did not store the updated alarm acknowledgement: {problem}"
                        )?;
                    }
                }
                if responses.iter().all(|(_, response)| response.is_err()) {
                    return Ok(TEMPORARY_FAILURE.into());
                }
                // An acknowledgement counts once more than `f` members have stored it.
                if !alarm::counts(cluster.view(), &responses) {
                    let problem =
                        "too few members stored the updated alarm acknowledgement, so it is not in effect";
                    return Err(ExitError::new(DEGRADED, problem).into());
                }
                let kinds: Vec<&str> = request.kinds.iter().map(|kind| kind.name()).collect();
                let member_suffix = member.map(|member| format!(" of {member}")).unwrap_or_default();
                let outcome = if undo {
                    "is no longer acknowledged".into()
                } else {
                    format!("is acknowledged for {days} days")
                };
                print(&format!("{}{member_suffix} {outcome}\n", kinds.join(", ")))?;
                Ok(ExitCode::SUCCESS)
            }
        }
    }
}
