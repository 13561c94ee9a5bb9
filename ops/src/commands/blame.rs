//! `fairpostctl blame`: accusations of Byzantine behaviour, and their proofs.

use std::io::{self, Write as _};
use std::process::ExitCode;

use anyhow::bail;
use clap::Parser;
use fairpost_common::output::print;
use fairpost_ops::cluster::MemberResponse;
use fairpost_ops::misbehavior::{self, Report};
use fairpost_proto::cluster_config::View;
use fairpost_proto::misconduct::VerifiedMisconduct;

use crate::RunCommand;
use crate::cli::{ClusterArgs, DEGRADED, ExitError, OutputArgs, TEMPORARY_FAILURE, block_on};

/// List, export and clear accusations of Byzantine behaviour.
#[derive(Debug, Parser)]
pub(crate) enum MisbehaviorCommand {
    /// List the accusations that each member has recorded.
    #[command(after_help = "Example:\n  fairpostctl blame list --dir demo\n\n\
        Exit codes: 0 no member is blamed, 1 error, 2 a member is blamed, or some servers did not answer, 64 wrong \
        usage, 75 no server answered.")]
    List {
        #[command(flatten)]
        cluster: ClusterArgs,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Write a proof of misconduct against a member to standard output; check it with `fairpost verify`.
    #[command(after_help = "Example:\n  fairpostctl blame export --dir demo n3 > n3.proof\n  \
        fairpost verify --cluster demo/cluster.trust n3.proof")]
    Export {
        #[command(flatten)]
        cluster: ClusterArgs,
        /// The member's name.
        member: String,
    },
    /// Clear all accusations against a member on every server, so that it is treated like any other again.
    #[command(after_help = "Example:\n  fairpostctl blame clear --dir demo n3 --yes --cluster-name demo\n\n\
        Exit codes: 0 cleared on every server, 1 error, 2 not cleared on some servers, 64 wrong usage, 75 no server \
        answered.")]
    Clear {
        #[command(flatten)]
        cluster: ClusterArgs,
        /// The member's name.
        member: String,
        /// Confirm the operation.
        #[arg(long, required = true)]
        yes: bool,
        /// The cluster's name, as a guard against acting on the wrong cluster.
        #[arg(long, value_name = "NAME")]
        cluster_name: String,
    },
}

impl RunCommand for MisbehaviorCommand {
    fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::List { cluster, output } => {
                let cluster = cluster.open()?;
                let responses = block_on(misbehavior::ask(&cluster, None))??;
                let report = Report::new(cluster.view(), &responses);
                output.show(&report, misbehavior::table)?;
                Ok(if report.blames.is_empty() { exit_code_for(&responses) } else { DEGRADED.into() })
            }
            Self::Export { cluster, member } => {
                let cluster = cluster.open()?;
                expect_member(cluster.view(), &member)?;
                let responses = block_on(misbehavior::ask(&cluster, Some(&member)))??;
                let Some((proof, conviction)) =
                    misbehavior::proof_against(&cluster.trust, &member, &responses)
                else {
                    if responses.iter().all(|(_, response)| response.is_err()) {
                        return Err(ExitError::new(TEMPORARY_FAILURE, "no server answered").into());
                    }
                    bail!("no server that answered has a proof of misconduct against {member}");
                };
                let VerifiedMisconduct { culprit, subject, .. } = conviction;
                writeln!(io::stderr(), "the exported proof of misconduct convicts {culprit}: {subject}")?;
                io::stdout().write_all(&proof)?;
                Ok(ExitCode::SUCCESS)
            }
            // Without --yes the arguments are refused.
            Self::Clear { cluster, member, yes: _, cluster_name } => {
                let cluster = cluster.open()?;
                let name = cluster.trust.view_of(0).and_then(View::cluster_name).unwrap_or_default();
                if name != cluster_name {
                    let problem =
                        format!("this cluster is {name:?}, not {cluster_name:?}: nothing was cleared");
                    return Err(ExitError::usage(problem).into());
                }
                expect_member(cluster.view(), &member)?;
                let responses = block_on(misbehavior::clear(&cluster, &member))??;
                print(&misbehavior::cleared(&member, &responses))?;
                Ok(exit_code_for(&responses))
            }
        }
    }
}

fn expect_member(view: &View, name: &str) -> Result<(), ExitError> {
    let found = view.member_by_name(name);
    found.map(drop).ok_or_else(|| ExitError::usage(format!("there is no member {name:?}")))
}

/// The exit code for whether all, some or none of the nodes answered.
pub(super) fn exit_code_for<T>(responses: &[MemberResponse<T>]) -> ExitCode {
    let failures = responses.iter().filter(|(_, response)| response.is_err()).count();
    match failures {
        0 => ExitCode::SUCCESS,
        count if count == responses.len() => TEMPORARY_FAILURE.into(),
        _ => DEGRADED.into(),
    }
}
