//! `fairpostctl alarm`: what is wrong, and that operators know of it.

use std::io::{self, Write as _};
use std::process::ExitCode;

use clap::Parser;
use fairpost_ops::alarm::{self, List, Wanted};
use fairpost_ops::operator;
use fairpost_ops::status::{self, State};
use fairpost_proto::ids::{Span, Timestamp};

use crate::Verb;
use crate::shared::{AGAIN, DEGRADED, Failure, Output, WhichCluster, block_on, print};

/// Seconds in a day.
const DAY: u64 = 86_400;

/// What is wrong, and that operators know of it.
#[derive(Debug, Parser)]
pub(crate) enum Alarm {
    /// What is wrong now, of which kind it is, and what is acknowledged.
    #[command(after_help = "Example:\n  fairpostctl alarm list --dir demo\n\n\
        Exit codes: 0 nothing alarms that is not acknowledged, 1 error, 2 something does, 64 wrong usage, 75 nobody answered.")]
    List {
        #[command(flatten)]
        cluster: WhichCluster,
        #[command(flatten)]
        output: Output,
    },
    /// Say that operators know of an alarm: for a time it is shown as known, and `fairpostctl health --acknowledged` passes over it.
    #[command(
        after_help = "Examples:\n  fairpostctl alarm acknowledge --dir demo n4 --days 90 --comment \"its disks are gone\"\n  \
        fairpostctl alarm acknowledge --dir demo n2 --alarm disk\n  \
        fairpostctl alarm acknowledge --dir demo n4 --undo\n\n\
        It covers this kind of alarm of this member, and nothing else: whatever is new alarms as ever. The members keep it, so all\n\
        operators see it.\n\n\
        Exit codes: 0 it counts, 1 error, 2 too few members have taken it, 64 wrong usage, 75 nobody answered."
    )]
    Acknowledge {
        #[command(flatten)]
        cluster: WhichCluster,
        /// The member that it is about; without one, what is about the whole cluster.
        member: Option<String>,
        /// The kind, as `fairpostctl alarm list` has it; may be given more than once [default: all that the member has now].
        #[arg(long, value_name = "KIND")]
        alarm: Vec<String>,
        /// For how many days.
        #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=3650))]
        days: u64,
        /// What others should know: at most 200 characters.
        #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
        comment: String,
        /// Have it alarm again.
        #[arg(long, conflicts_with_all = ["days", "comment"])]
        undo: bool,
    },
}

impl Verb for Alarm {
    fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::List { cluster, output } => {
                let report = block_on(status::survey(&cluster.glance()?))??;
                let list = List::new(&report);
                output.show(&list, List::table)?;
                Ok(match report.state {
                    State::Unreached => AGAIN.into(),
                    _ if list.is_loud() => DEGRADED.into(),
                    _ => ExitCode::SUCCESS,
                })
            }
            Self::Acknowledge { cluster, member, alarm, days, comment, undo } => {
                let report = block_on(status::survey(&cluster.glance()?))??;
                let cluster = cluster.open()?;
                let wanted = match Wanted::new(cluster.view(), &report, member.as_deref(), &alarm, undo) {
                    Err(error @ alarm::Error::Nothing { .. }) => return Err(error.into()),
                    wanted => wanted.map_err(Failure::usage)?,
                };
                let end = operator::now().plus(Span::from_seconds(days.saturating_mul(DAY)));
                let until = if undo { Timestamp::EPOCH } else { end };
                let said = block_on(wanted.acknowledge(&cluster, until, &comment))??;
                for (node, answer) in &said {
                    if let Err(problem) = answer {
                        writeln!(io::stderr(), "fairpostctl: {node} does not know of it: {problem}")?;
                    }
                }
                if said.iter().all(|(_, answer)| answer.is_err()) {
                    return Ok(AGAIN.into());
                }
                if !alarm::counts(cluster.view(), &said) {
                    let problem = "too few members have taken it: it does not count";
                    return Err(Failure::new(DEGRADED, problem).into());
                }
                let kinds: Vec<&str> = wanted.kinds.iter().map(|kind| kind.word()).collect();
                let whose = member.map(|member| format!(" of {member}")).unwrap_or_default();
                let done =
                    if undo { "alarms again".into() } else { format!("is acknowledged for {days} days") };
                print(&format!("{}{whose} {done}\n", kinds.join(", ")))?;
                Ok(ExitCode::SUCCESS)
            }
        }
    }
}
