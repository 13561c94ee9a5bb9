//! `fairpostctl member`: list, drain, add, remove or replace members, and transfer leadership.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use fairpost_ops::member::{self, Error, LeaderChange, MemberList};
use fairpost_ops::reconfiguration::ConfigEdit;
use fairpost_ops::status;

use crate::RunCommand;
use crate::cli::{
    ClusterArgs, DEGRADED, ERROR, ExitError, NO_QUORUM, OutputArgs, TEMPORARY_FAILURE, USAGE, block_on,
};
use crate::commands::change::{PROPOSE_HELP, ReconfigurationArgs};

/// List, drain, add, remove or replace members, or transfer leadership.
#[derive(Debug, Parser)]
pub(crate) enum Member {
    /// List the members with their keys and addresses.
    #[command(
        after_help = "Example:\n  fairpostctl member list --dir demo\n\nExit codes: the same as for `fairpostctl status`."
    )]
    List {
        #[command(flatten)]
        cluster: ClusterArgs,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Make the Raft leader step down.
    #[command(after_help = "Examples:\n  fairpostctl member step-down --dir demo n2\n  \
            fairpostctl member step-down --dir demo --to n3\n\n\
            Exit codes: 0 leadership transferred, 1 error, 3 too few members for an election, 64 wrong usage, 75 no \
            other member was elected, or the member named with --to can't lead for now.")]
    StepDown {
        #[command(flatten)]
        cluster: ClusterArgs,
        /// Step down only if this member is the leader.
        member: Option<String>,
        /// Transfer leadership to this member. If it can't take over, nothing changes.
        #[arg(long, value_name = "MEMBER")]
        to: Option<String>,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Make a member reject new requests and give up leadership, so that it can be stopped without affecting clients.
    #[command(after_help = "Examples:\n  fairpostctl member drain --dir demo n2\n  \
            fairpostctl member drain --dir demo n2 --undo\n\n\
            A drained member still votes and signs, and accepts requests again after a restart. If simultaneous \
            drains would cost the quorum, one or all of them are refused.\n\n\
            Exit codes: 0 done, 1 error, 2 the cluster would lose quorum, 64 wrong usage, 75 requests are still in \
            flight.")]
    Drain {
        #[command(flatten)]
        cluster: ClusterArgs,
        /// The member's name.
        member: String,
        /// Make the member accept requests again.
        #[arg(long)]
        undo: bool,
        /// Drain even if the cluster would lose quorum.
        #[arg(long, conflicts_with = "undo")]
        force: bool,
        /// How long to wait for in-flight requests to finish, in seconds.
        #[arg(long, value_name = "SECONDS", default_value_t = 30, value_parser = clap::value_parser!(u64).range(0..=3600))]
        wait: u64,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Propose replacing a member's server: one that has failed or is compromised, or to move the member to another
    /// machine.
    #[command(
        visible_alias = "move",
        after_help = format!("Example:\n  fairpostctl member replace --cluster cluster.trust --operator ada.key n4 --with n5.card > cluster.change\n\n{PROPOSE_HELP}")
    )]
    Replace {
        #[command(flatten)]
        proposing: ReconfigurationArgs,
        /// The member to replace.
        member: String,
        /// The new server's card, from `fairpostctl node init --joins`.
        #[arg(long, value_name = "FILE")]
        with: PathBuf,
    },
    /// Propose adding members.
    #[command(after_help = format!("Example:\n  fairpostctl member add --cluster cluster.trust --operator ada.key n5.card n6.card n7.card > cluster.change\n\n{PROPOSE_HELP}"))]
    Add {
        #[command(flatten)]
        proposing: ReconfigurationArgs,
        /// The new servers' cards, from `fairpostctl node init --joins`.
        #[arg(required = true)]
        cards: Vec<PathBuf>,
    },
    /// Propose removing members.
    #[command(after_help = format!("Example:\n  fairpostctl member remove --cluster cluster.trust --operator ada.key n6 n7 > cluster.change\n\n{PROPOSE_HELP}"))]
    Remove {
        #[command(flatten)]
        proposing: ReconfigurationArgs,
        /// The members to remove.
        #[arg(required = true)]
        members: Vec<String>,
    },
}

impl RunCommand for Member {
    fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Replace { proposing: change_args, member, with: card } => {
                change_args.propose(&ConfigEdit::Replace(member, card))
            }
            Self::Add { proposing: change_args, cards } => change_args.propose(&ConfigEdit::Add(cards)),
            Self::Remove { proposing: change_args, members } => {
                change_args.propose(&ConfigEdit::Remove(members))
            }
            Self::List { cluster, output } => {
                let cluster = cluster.open_for_status()?;
                let report = block_on(status::report(&cluster))??;
                output.show(&MemberList::new(cluster.view(), &report), MemberList::table)?;
                Ok(report.state.exit_code().into())
            }
            Self::StepDown { cluster, member, to, output } => {
                let cluster = cluster.open()?;
                let leader_change = block_on(member::step_down(&cluster, member.as_deref(), to.as_deref()));
                output.show(&leader_change?.map_err(with_exit_code)?, |leader_change| {
                    let LeaderChange { before: previous_leader, leader, term, .. } = leader_change;
                    format!(
                        "{leader} is the leader in term {term}; the previous leader was {previous_leader}\n"
                    )
                })?;
                Ok(ExitCode::SUCCESS)
            }
            Self::Drain { cluster, member, undo, force, wait, output } => {
                let cluster = cluster.open()?;
                let result = if undo {
                    block_on(member::undo(&cluster, &member))?
                } else {
                    block_on(member::drain(&cluster, &member, force, Duration::from_secs(wait)))?
                };
                output.show(&result.map_err(with_exit_code)?, |result| {
                    if result.drained {
                        format!(
                            "{member} is drained: it can be stopped. `fairpostctl member drain --undo {member}` or a restart brings it back.\n"
                        )
                    } else {
                        format!("{member} accepts requests again\n")
                    }
                })?;
                Ok(ExitCode::SUCCESS)
            }
        }
    }
}

/// A retry may help if no other leader was elected (`NoOther`), the successor could not take over (`NotTaken`), or
/// requests are still in flight (`UnderWay`). `Needed` means that the quorum depends on the member.
pub(super) fn with_exit_code(error: Error) -> ExitError {
    let code = match error {
        Error::NoOther { .. } | Error::NotTaken { .. } | Error::UnderWay { .. } => TEMPORARY_FAILURE,
        Error::Minority { .. } => NO_QUORUM,
        Error::Needed { .. } => DEGRADED,
        Error::Unknown(_) => USAGE,
        _ => ERROR,
    };
    ExitError::new(code, error)
}
