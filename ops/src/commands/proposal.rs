//! `fairpostctl proposal`: the members and parameters of a new cluster.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Parser};
use fairpost_common::output::print;
use fairpost_ops::bootstrap_proposal::{self, Error, Options};
use fairpost_ops::operator;
use fairpost_proto::cluster_config::Parameters;
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::Span;

use crate::RunCommand;
use crate::cli::{ExitError, warn};

/// Create and approve a proposal: the members and parameters of a new cluster.
#[derive(Debug, Parser)]
pub(crate) enum ClusterProposalCommand {
    /// Write an unapproved proposal to standard output.
    #[command(
        after_help = "Example:\n  fairpostctl proposal new --name post --card n1.card --card n2.card --card n3.card \
        --card n4.card --operator ada.pub --operator ben.pub --operator cleo.pub --anchor ca.crt > cluster.proposal"
    )]
    New {
        /// The cluster's name.
        #[arg(long)]
        name: String,
        /// The card of each server, as printed by `fairpostctl node init`.
        #[arg(long = "card", value_name = "FILE", required = true)]
        cards: Vec<PathBuf>,
        /// Number of Byzantine servers to tolerate [default: the maximum for the cluster size].
        #[arg(long)]
        faults: Option<usize>,
        /// The public key of each operator, PEM.
        #[arg(long = "operator", value_name = "FILE", required = true)]
        operators: Vec<PathBuf>,
        /// Number of operator approvals required for this proposal and every later change [default: a majority].
        #[arg(long, value_name = "K")]
        agreeing: Option<u64>,
        /// The certificates of the CAs to trust for user certificates, PEM. Every certificate in the file is used.
        #[arg(long = "anchor", value_name = "FILE", required = true)]
        anchors: Vec<PathBuf>,
        /// The public key of each auditor, PEM: a read-only key from `fairpostctl auditor new`.
        #[arg(long = "auditor", value_name = "FILE")]
        auditors: Vec<PathBuf>,
        #[command(flatten)]
        rules: ParameterArgs,
    },
    /// Show the contents of a proposal, and who has approved it.
    #[command(after_help = "Example:\n  fairpostctl proposal show cluster.proposal")]
    Show {
        /// The proposal.
        file: PathBuf,
    },
    /// Approve a proposal: add this operator's signature to the file, and show what was approved.
    #[command(
        after_help = "Example:\n  fairpostctl proposal approve --operator ada.key cluster.proposal\n\n\
            Review it first: `fairpostctl proposal show`. Compare the key ids with those that the servers' owners \
            tell you."
    )]
    Approve {
        /// The operator's private key.
        #[arg(long, value_name = "FILE", env = "FAIRPOSTCTL_OPERATOR")]
        operator: PathBuf,
        /// The proposal.
        file: PathBuf,
    },
    /// Merge the approvals from several copies of a proposal, and write the result to standard output.
    #[command(
        after_help = "Example:\n  fairpostctl proposal merge from-ada.proposal from-ben.proposal > cluster.proposal"
    )]
    Merge {
        /// The copies of the proposal.
        #[arg(required = true)]
        files: Vec<PathBuf>,
    },
}

/// Options for the cluster's parameters.
#[derive(Debug, Args)]
pub(crate) struct ParameterArgs {
    /// Maximum clock skew between servers, including the delay until a log entry is seen, in milliseconds [default:
    /// 10000].
    #[arg(long, value_name = "MILLISECONDS")]
    skew_ms: Option<u64>,
    /// Grace period after a mail's deadline before it can be declared expired, in milliseconds [default: 30000].
    #[arg(long, value_name = "MILLISECONDS")]
    grace_ms: Option<u64>,
    /// Minimum time from sealing a mail to its deadline, in seconds [default: 300].
    #[arg(long, value_name = "SECONDS")]
    shortest_lifetime_s: Option<u64>,
    /// Maximum time from sealing a mail to its deadline, in seconds [default: 7776000].
    #[arg(long, value_name = "SECONDS")]
    longest_lifetime_s: Option<u64>,
    /// How long signed statements are retained after the verdict, in seconds [default: 78883200, which is 913 days].
    #[arg(long, value_name = "SECONDS")]
    retention_s: Option<u64>,
}

impl RunCommand for ClusterProposalCommand {
    fn run(self) -> anyhow::Result<ExitCode> {
        print(&match self {
            Self::New { name, cards, faults, operators, agreeing, anchors, auditors, rules } => {
                let parameters = rules.parameters();
                let options =
                    Options { name, cards, faults, operators, agreeing, anchors, auditors, parameters };
                let proposal = bootstrap_proposal::new(&options).map_err(|error| match error {
                    Error::Proposal(_) => ExitError::usage(error).into(),
                    other => anyhow::Error::from(other),
                })?;
                bootstrap_proposal::lost_key_warning(proposal.proposal().draft()).into_iter().for_each(warn);
                bootstrap_proposal::short_skew_warning(parameters.skew).into_iter().for_each(warn);
                bootstrap_proposal::text(&proposal)
            }
            Self::Show { file } => bootstrap_proposal::describe(&bootstrap_proposal::read(&file)?),
            Self::Approve { operator, file } => bootstrap_proposal::describe(&bootstrap_proposal::approve(
                &file,
                &operator::read_key(&operator)?,
            )?),
            Self::Merge { files } => bootstrap_proposal::text(&bootstrap_proposal::merge(&files)?),
        })?;
        Ok(ExitCode::SUCCESS)
    }
}

impl ParameterArgs {
    pub(crate) fn parameters(&self) -> Parameters {
        let default = Parameters::default();
        Parameters {
            skew: self.skew_ms.map_or(default.skew, Span::from_millis),
            grace: self.grace_ms.map_or(default.grace, Span::from_millis),
            shortest_lifetime: self.shortest_lifetime_s.map_or(default.shortest_lifetime, Span::from_seconds),
            longest_lifetime: self.longest_lifetime_s.map_or(default.longest_lifetime, Span::from_seconds),
            feature_level: FeatureLevel::NEWEST.get(),
            retention: self.retention_s.map_or(default.retention, Span::from_seconds),
        }
    }
}
