//! `fairpostctl upgrade`: rolling upgrades and the feature level.

use std::fs;
use std::io::{self, IsTerminal as _, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::anyhow;
use clap::Parser;
use fairpost_common::output::print;
use fairpost_ops::operator;
use fairpost_ops::upgrade::{self, Error, Report};

use crate::RunCommand;
use crate::cli::{ClusterArgs, DEGRADED, ExitError, OutputArgs, TEMPORARY_FAILURE, block_on};

/// Check a rolling upgrade, and raise the cluster's feature level.
#[derive(Debug, Parser)]
pub(crate) enum Upgrade {
    /// Show each server's version, and whether the feature level can be raised.
    #[command(after_help = "Example:\n  fairpostctl upgrade status --dir demo\n\n\
            Exit codes: 0 shown, 1 error, 64 wrong usage, 75 no server answered.")]
    Status {
        #[command(flatten)]
        cluster: ClusterArgs,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Approve the next feature level as one of several operators: prints a file for the operator who finishes the
    /// upgrade.
    #[command(
        after_help = "Example:\n  fairpostctl upgrade approve --cluster cluster.trust --operator ben.key > ben.upgrade"
    )]
    Approve {
        #[command(flatten)]
        cluster: ClusterArgs,
        /// Ignore this permanently lost server; repeatable.
        #[arg(long, value_name = "NAME")]
        without: Vec<String>,
    },
    /// Raise the feature level to the highest that all servers support. This can't be undone, and rules out a downgrade
    /// to a version without that level.
    #[command(after_help = "Examples:\n  fairpostctl upgrade finish --dir demo\n  \
        fairpostctl upgrade finish --cluster cluster.trust --operator ada.key --approval ben.upgrade\n\n\
        Exit codes: 0 done, 1 error, 2 not yet possible, 64 wrong usage, 75 too few servers answered.")]
    Finish {
        #[command(flatten)]
        cluster: ClusterArgs,
        /// Another operator's output of `fairpostctl upgrade approve`; repeatable.
        #[arg(long, value_name = "FILE")]
        approval: Vec<PathBuf>,
        /// Ignore this permanently lost server; repeatable.
        #[arg(long, value_name = "NAME")]
        without: Vec<String>,
    },
}

impl RunCommand for Upgrade {
    fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Status { cluster, output } => {
                let report = block_on(Report::ask(&cluster.open_for_status()?))??;
                output.show(&report, Report::table)?;
                Ok(if report.level.is_none() { TEMPORARY_FAILURE.into() } else { ExitCode::SUCCESS })
            }
            Self::Approve { cluster, without: ignored_members } => {
                if io::stdout().is_terminal() {
                    return Err(ExitError::usage("the approval is binary data: redirect it to a file").into());
                }
                let key = operator::read_key(&cluster.files.with_env_defaults().operator_key_path()?)?;
                let cluster = cluster.open()?;
                let level = next_level(&block_on(Report::ask(&cluster))??, &ignored_members)?;
                io::stdout().write_all(&upgrade::approve(cluster.view(), level, &key).to_bytes())?;
                writeln!(io::stderr(), "approved the upgrade to feature level {level}")?;
                Ok(ExitCode::SUCCESS)
            }
            Self::Finish { cluster, approval, without: ignored_members } => {
                let key = operator::read_key(&cluster.files.with_env_defaults().operator_key_path()?)?;
                let read = |path: &PathBuf| {
                    let name = path.display().to_string();
                    let bytes = fs::read(path).map_err(|error| anyhow!("{name}: {error}"))?;
                    anyhow::Ok((name, bytes))
                };
                let approvals = approval.iter().map(read).collect::<Result<_, _>>()?;
                let cluster = cluster.open()?;
                let level = next_level(&block_on(Report::ask(&cluster))??, &ignored_members)?;
                let new_level = block_on(upgrade::finish(&cluster, level, &key, approvals))?;
                let new_level = new_level.map_err(|error| match error {
                    error @ Error::Approvals(_) => ExitError::new(DEGRADED, error).into(),
                    error @ Error::Refused(_) => ExitError::new(TEMPORARY_FAILURE, error).into(),
                    error => anyhow::Error::from(error),
                })?;
                // A change may have begun meanwhile.
                let report = block_on(Report::ask(&cluster))??;
                report.check_no_change(&ignored_members).map_err(|error| ExitError::new(DEGRADED, error))?;
                print(&format!("the cluster is at feature level {new_level}\n"))?;
                Ok(ExitCode::SUCCESS)
            }
        }
    }
}

fn next_level(
    report: &Report,
    ignored_members: &[String],
) -> Result<fairpost_proto::feature_level::FeatureLevel, ExitError> {
    if report.level.is_none() {
        return Err(ExitError::new(TEMPORARY_FAILURE, "no server answered"));
    }
    report.next(ignored_members).map_err(|error| match error {
        Error::NoMember { .. } => ExitError::usage(error),
        error => ExitError::new(DEGRADED, error),
    })
}
