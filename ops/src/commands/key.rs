//! `fairpostctl key`: generate, verify or refresh the cluster's key.

use std::io::{self, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{anyhow, bail};
use clap::{Args, Parser};
use fairpost_common::atomic_file;
use fairpost_common::output::print;
use fairpost_ops::key_ceremony::{self, Error, GeneratedKey, Options, ProgressLine};
use fairpost_ops::operator::{OperatorCredentials, read_key};
use fairpost_ops::reconfiguration::ConfigEdit;
use fairpost_ops::{bootstrap_proposal, settings};
use fairpost_proto::armor;

use crate::RunCommand;
use crate::cli::{
    ClusterFileArgs, ERROR, ExitError, INVALID, OutputArgs, TEMPORARY_FAILURE, USAGE, block_on,
};
use crate::commands::change::{PROPOSE_HELP, ReconfigurationArgs};
use crate::commands::health;

/// How long one node may take for an answer.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(3);

/// Generate, verify or refresh the cluster's threshold key.
#[derive(Debug, Parser)]
pub(crate) enum ClusterKeyCommand {
    /// Run distributed key generation (DKG) among the servers of an approved proposal, and write the trust file.
    #[command(
        after_help = "Example:\n  fairpostctl key ceremony --dir demo\n  \
            fairpostctl key ceremony --proposal cluster.proposal --operator ada.key --out cluster.trust\n\n\
            All servers must be running. If interrupted, rerun the command to resume. Exit codes: 0 the key is \
            generated, 1 the attempt failed or the cluster has been reconfigured, 2 not healthy within --wait, \
            64 wrong usage, 75 waiting for a server.",
        mut_arg("format", |format| format.help("Output format. The JSON format is stable and versioned"))
    )]
    Ceremony {
        #[command(flatten)]
        about: ClusterProposalArgs,
        /// Where to write the trust file [default: cluster.trust in --dir, or else $FAIRPOSTCTL_CLUSTER].
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
        /// Exclude this member from the attempt: it gets no key share, and can't sign.
        #[arg(long, value_name = "MEMBER")]
        without: Vec<String>,
        /// Abandon the running attempt and start a new one. If that attempt has already determined the key, a new
        /// proposal is required instead.
        #[arg(long)]
        again: bool,
        /// How long to wait for the key, in seconds.
        #[arg(long, value_name = "SECONDS", default_value_t = 300, value_parser = clap::value_parser!(u64).range(1..=86_400))]
        timeout: u64,
        /// Afterwards, wait up to this many seconds until the cluster is healthy.
        #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=86_400))]
        wait: Option<u64>,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Verify the transcript of a key ceremony offline, and list the participants.
    #[command(
        after_help = "Example:\n  fairpostctl key verify --cluster cluster.trust n1/data/ceremony/transcript\n\n\
            Exit codes: 0 valid, 1 error, 4 invalid, 64 wrong usage."
    )]
    Verify {
        /// The trust file to verify the transcript against.
        #[arg(long, value_name = "FILE")]
        cluster: Option<PathBuf>,
        /// The transcript, which every server keeps in its data directory.
        file: PathBuf,
    },
    /// Propose new shares of the same key for all members. The old shares are erased, which makes a leaked one useless.
    #[command(after_help = format!("Example:\n  fairpostctl key refresh --cluster cluster.trust --operator ada.key > cluster.change\n\n{PROPOSE_HELP}"))]
    Refresh {
        #[command(flatten)]
        proposing: ReconfigurationArgs,
    },
}

/// Options that select the proposal and the operator key.
#[derive(Debug, Args)]
pub(crate) struct ClusterProposalArgs {
    /// A directory created by `fairpostctl init`, with all required files [env: FAIRPOSTCTL_DIR].
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// The approved proposal.
    #[arg(long, value_name = "FILE")]
    proposal: Option<PathBuf>,
    /// The operator's private key [env: FAIRPOSTCTL_OPERATOR].
    #[arg(long, value_name = "FILE")]
    operator: Option<PathBuf>,
}

impl RunCommand for ClusterKeyCommand {
    fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Ceremony {
                about: ClusterProposalArgs { dir, proposal, operator },
                out,
                without: excluded_members,
                again: restart,
                timeout,
                wait,
                output,
            } => {
                let files = ClusterFileArgs { dir, cluster: None, operator }.with_env_defaults();
                let proposal = files.resolve_path("--proposal", proposal.as_ref(), "cluster.proposal")?;
                let key_path = files.operator_key_path()?;
                let out = files.resolve_path("--out", out.as_ref(), "cluster.trust");
                let out = out.or_else(|usage_error| files.cluster.clone().ok_or(usage_error))?;
                let approved = bootstrap_proposal::read(&proposal)?;
                let agreed_proposal = approved.agreed()?;
                let (key, operator) = (read_key(&key_path)?, OperatorCredentials::open(&key_path)?);
                let timeout = Duration::from_secs(timeout);
                let options = Options {
                    without: excluded_members,
                    again: restart,
                    request_timeout: DEFAULT_TIMEOUT,
                    timeout,
                };
                let ceremony =
                    Box::pin(key_ceremony::run(agreed_proposal, &operator, &key, &options, print_progress));
                let generated_key = block_on(ceremony)?.map_err(|error| {
                    let code = match error {
                        Error::Waiting { .. } => TEMPORARY_FAILURE,
                        Error::NoMember { .. } => USAGE,
                        _ => ERROR,
                    };
                    ExitError::new(code, error)
                })?;
                write_trust(&out, &generated_key)?;
                output.show(&generated_key, |generated_key| summary_text(generated_key, &out))?;
                if let Some(seconds) = wait {
                    let (line, code) =
                        health::wait_after_change(generated_key.trust, operator, seconds, false)?;
                    if output.is_table() {
                        print(&line)?;
                    }
                    return Ok(code);
                }
            }
            Self::Refresh { proposing: change_args } => return change_args.propose(&ConfigEdit::Refresh),
            Self::Verify { cluster, file } => print(&verify(cluster.as_deref(), &file)?)?,
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Shows on standard error how far the ceremony is.
fn print_progress(line: &ProgressLine) {
    const CEREMONY_STEPS: usize = 6;
    let completed_steps = usize::from(line.done).min(CEREMONY_STEPS);
    let bar = if io::stderr().is_terminal() {
        format!("[{}{}] ", "#".repeat(completed_steps), ".".repeat(CEREMONY_STEPS - completed_steps))
    } else {
        format!("{completed_steps}/{CEREMONY_STEPS} ")
    };
    let _ = writeln!(io::stderr(), "{bar}{}", line.text);
}

/// Writes the trust file, unless one for the same cluster exists already.
fn write_trust(path: &Path, generated_key: &GeneratedKey) -> anyhow::Result<()> {
    if path.exists() {
        let found = settings::read_trust(path)?.cluster();
        if found != generated_key.trust.cluster() {
            bail!(
                "{} belongs to cluster {found}, and was not changed; the new cluster is {}: choose another file with \
                 --out",
                path.display(),
                generated_key.cluster
            );
        }
        return Ok(());
    }
    let text = armor::encode(armor::TRUST, &generated_key.trust.to_bytes());
    atomic_file::write(path, text.as_bytes()).map_err(|error| anyhow!("{}: {error}", path.display()))
}

fn summary_text(generated_key: &GeneratedKey, trust: &Path) -> String {
    let mut text = format!(
        "The cluster's key has been generated. No server has more than its own share of it.\n\n  \
        cluster id  {}\n",
        generated_key.cluster
    );
    for member in &generated_key.members {
        let state = match (member.participated, member.finished, member.share) {
            (_, _, true) => "has its share",
            (true, true, false) => "participated, but has no key share",
            (true, false, _) => "has not finished: it will once its server is running",
            (false, ..) => "did not participate, and has no key share",
        };
        text.push_str(&format!("  {:<10}  {state}\n", member.name));
    }
    for violation in &generated_key.misdeeds {
        let proof = if violation.proven { "proven by its signatures" } else { "not proven" };
        text.push_str(&format!(
            "  {:<10}  {} in attempt {} ({proof})\n",
            violation.member, violation.what, violation.attempt
        ));
    }
    text.push_str(&format!(
        "\nThe trust file is {}. Distribute it to every client that should trust this cluster.\n",
        trust.display()
    ));
    text
}

/// Verifies the transcript, checks that it belongs to this cluster, and describes who generated the key.
fn verify(cluster: Option<&Path>, file: &Path) -> anyhow::Result<String> {
    let bytes = std::fs::read(file).map_err(|error| anyhow!("{}: {error}", file.display()))?;
    let trust = cluster.map(settings::read_trust).transpose()?;
    let file_name = file.display().to_string();
    let (ceremony, transcript_trust) =
        key_ceremony::verify(&bytes, None, &file_name).map_err(|error| ExitError::new(INVALID, error))?;
    if trust.is_some_and(|trust| trust.cluster() != transcript_trust.cluster()) {
        let problem = format!(
            "{file_name} is the key generation transcript for cluster {}, not for this one",
            transcript_trust.cluster()
        );
        return Err(ExitError::new(INVALID, problem).into());
    }
    let names = ceremony.participants().iter().filter_map(|index| ceremony.proposal().member(*index));
    let names: Vec<&str> = names.map(|(member, _)| member.name.as_str()).collect();
    Ok(format!(
        "The transcript is valid: in key generation attempt {}, {} generated the key of cluster {}.\n",
        ceremony.progress().attempt,
        names.join(", "),
        transcript_trust.cluster()
    ))
}
