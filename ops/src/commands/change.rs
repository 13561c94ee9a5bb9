//! `fairpostctl change`: reconfiguration.

mod cancellation;

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::anyhow;
use clap::{Args, Parser};
use fairpost_common::atomic_file;
use fairpost_common::output::print;
use fairpost_ops::cluster::Cluster;
use fairpost_ops::operator::{self, OperatorCredentials};
use fairpost_ops::reconfiguration::{
    self, ApplyError, ApplyOptions, ConfigEdit, FaultAndApprovalThresholds, Options, ReconfigurationResult,
    ReconfigurationSummary,
};
use fairpost_ops::{cluster, evidence, settings};
use fairpost_proto::armor;
use fairpost_proto::config_change::ApprovedChange;
use fairpost_proto::ids::{Span, Timestamp};
use fairpost_proto::trust::Trust;

use crate::RunCommand;
use crate::cli::{
    ClusterFileArgs, DEFAULT_TIMEOUT, ExitError, OutputArgs, TEMPORARY_FAILURE, USAGE, block_on, warn,
};
use crate::commands::health;

/// Reconfigure the cluster: its members, parameters or key shares. The cluster keeps its key and id, and all proofs
/// remain valid.
#[derive(Debug, Parser)]
pub(crate) enum ReconfigurationCommand {
    /// Write an unapproved change file, which describes a reconfiguration, to standard output.
    #[command(
        after_help = "Example:\n  fairpostctl change new --cluster cluster.trust --card n1-next.card --card \
        n2-next.card --card n3-next.card --card n5.card > cluster.change\n\n\
        Pass the card of every server of the next epoch, as printed by `fairpostctl node init` (with --after for \
        existing members). Settings that you omit are unchanged."
    )]
    New {
        #[command(flatten)]
        files: ClusterFileArgs,
        /// The card of each server of the next epoch, as printed by `fairpostctl node init`.
        #[arg(long = "card", value_name = "FILE", required = true)]
        cards: Vec<PathBuf>,
        /// Number of Byzantine servers to tolerate [default: the maximum for the cluster size].
        #[arg(long)]
        faults: Option<usize>,
        /// The public keys of all operators after the change, PEM [default: unchanged].
        #[arg(long = "operator-key", value_name = "FILE")]
        operators: Vec<PathBuf>,
        /// Number of operator approvals required after the change [default: unchanged, or a majority of the new
        /// operators].
        #[arg(long, value_name = "K")]
        agreeing: Option<u64>,
        /// The certificates of all trusted CAs after the change [default: unchanged].
        #[arg(long = "anchor", value_name = "FILE")]
        anchors: Vec<PathBuf>,
        /// Recover from permanent loss of quorum. The value is a time after which none of the old servers has run, such
        /// as 2026-06-01T12:00:00Z, or an age, such as 2h. Whatever the value, mails that were sealed before
        /// `change apply` and have no verdict never get one.
        #[arg(long, value_name = "TIME", value_parser = evidence::parse_time)]
        loss: Option<Timestamp>,
        /// Number of days until the change expires if it is not applied.
        #[arg(long, value_name = "DAYS", default_value_t = 7, value_parser = clap::value_parser!(u64).range(1..=365))]
        days: u64,
    },
    /// Show the contents of a change file, and who has approved it.
    #[command(after_help = "Example:\n  fairpostctl change show --cluster cluster.trust cluster.change")]
    Show {
        #[command(flatten)]
        files: ClusterFileArgs,
        #[command(flatten)]
        output: OutputArgs,
        /// The change file.
        file: PathBuf,
    },
    /// Approve a change: add this operator's signature to the file, and show what was approved.
    #[command(
        after_help = "Example:\n  fairpostctl change approve --cluster cluster.trust --operator ada.key cluster.change"
    )]
    Approve {
        #[command(flatten)]
        files: ClusterFileArgs,
        /// The change file.
        file: PathBuf,
    },
    /// Merge the approvals from several copies of a change file, and write the result to standard output.
    #[command(
        after_help = "Example:\n  fairpostctl change merge from-ada.change from-ben.change > cluster.change"
    )]
    Merge {
        /// The copies of the change file.
        #[arg(required = true)]
        copies: Vec<PathBuf>,
    },
    /// Apply an approved change: start the cluster's next epoch, and write the new trust file.
    #[command(
        after_help = "Example:\n  fairpostctl change apply --cluster cluster.trust --operator ada.key \
        cluster.change\n\n\
        All members of the new configuration must be running. The cluster stays available throughout. \
        The command waits until the remaining members store enough copies of past epochs. If interrupted, rerun it \
        to resume. Exit codes: 0 done, 1 it can't be applied, 2 applied but not healthy within --wait, \
        64 wrong usage, 75 blocked: the message says what to fix."
    )]
    Apply {
        #[command(flatten)]
        files: ClusterFileArgs,
        /// Where to write the new trust file [default: overwrite the old one].
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
        /// Only report which servers are available or missing, and the expected cost. Nothing is changed.
        #[arg(long)]
        dry_run: bool,
        /// Remove members even if too few others store the past epochs. Data that only they have may be lost.
        #[arg(long)]
        force: bool,
        /// Recover although a quorum of the old servers still runs. A mail can then get two verdicts.
        #[arg(long)]
        ignore_old_servers: bool,
        /// How long to wait for servers, in seconds.
        #[arg(long, value_name = "SECONDS", default_value_t = 120, value_parser = clap::value_parser!(u64).range(1..=86_400))]
        timeout: u64,
        /// Afterwards, wait up to this many seconds until the cluster is healthy but for acknowledged losses, so that
        /// departed members can be shut down. A recovery that has lost records waits only until all are ready.
        #[arg(long, value_name = "SECONDS", conflicts_with = "dry_run")]
        #[arg(value_parser = clap::value_parser!(u64).range(1..=86_400))]
        wait: Option<u64>,
        /// The change file, or several copies of it with different approvals. Name the same files in a rerun.
        #[arg(value_name = "FILE", required = true)]
        copies: Vec<PathBuf>,
    },
    /// Replace your trust file with the cluster's newest one, after verifying that it continues yours.
    #[command(after_help = "Example:\n  fairpostctl change fetch --cluster cluster.trust\n\n\
            Exit codes: 0 done, 1 the trust file can't be read or written, 64 wrong usage.")]
    Fetch {
        #[command(flatten)]
        files: ClusterFileArgs,
    },
    /// Cancel a change, even an approved one. This is too late for a server that has signed the new configuration, and
    /// after `change reinstate`.
    #[command(
        after_help = "Example:\n  fairpostctl change cancel --cluster cluster.trust --operator ada.key \
            cluster.change\n\n\
            Exit codes: 0 cancelled, 1 it can't be cancelled, 64 wrong usage, 75 too few servers answer: run it \
            again."
    )]
    Cancel {
        #[command(flatten)]
        files: ClusterFileArgs,
        /// The change file.
        file: PathBuf,
    },
    /// Override a change's expiry, and its past and future cancellations. This takes as many operators as its approval.
    #[command(
        after_help = "Example:\n  fairpostctl change reinstate --cluster cluster.trust --operator ada.key \
            cluster.change\n\n\
            Each operator runs this in turn. The signatures are collected next to the change file, here in \
            cluster.reinstatement, and are sent to the servers once there are enough. Then run `change apply`.\n\n\
            Exit codes: 0 signed, and sent if complete, 1 it can't be reinstated, 64 wrong usage, 75 too few servers \
            answer: run it again."
    )]
    Reinstate {
        #[command(flatten)]
        files: ClusterFileArgs,
        /// The change file, or several copies of it with different approvals.
        #[arg(value_name = "FILE", required = true)]
        copies: Vec<PathBuf>,
    },
}

/// The options of `change apply` that its dry run takes too.
#[derive(Clone, Copy)]
struct ApplyFlags {
    timeout: Duration,
    force: bool,
    ignore_old_servers: bool,
}

impl ApplyFlags {
    const fn apply_options<'a>(
        self,
        trust: &'a Trust,
        change: &'a ApprovedChange,
        transcript_path: &'a Path,
    ) -> ApplyOptions<'a> {
        let Self { timeout, force, ignore_old_servers } = self;
        ApplyOptions {
            trust,
            change,
            transcript_path,
            timeout,
            force,
            ignores_old_servers: ignore_old_servers,
        }
    }
}

/// Options shared by all subcommands that propose a change.
#[derive(Debug, Args)]
pub(crate) struct ReconfigurationArgs {
    #[command(flatten)]
    files: ClusterFileArgs,
    /// Also replace this member with the server that has this card, for example because it is down.
    #[arg(long, value_name = "NAME=CARD", value_parser = parse_replacement)]
    replace_member: Vec<ConfigEdit>,
    /// Also remove this member, for example because it is down.
    #[arg(long, value_name = "NAME")]
    remove_member: Vec<String>,
    /// Number of Byzantine servers to tolerate after the change [default: unchanged, or the maximum if the cluster size
    /// changes].
    #[arg(long)]
    faults: Option<usize>,
    /// Number of operator approvals required after the change [default: unchanged].
    #[arg(long, value_name = "K")]
    agreeing: Option<u64>,
    /// Number of days until the change expires if it is not applied.
    #[arg(long, value_name = "DAYS", default_value_t = 7, value_parser = clap::value_parser!(u64).range(1..=365))]
    days: u64,
}

fn parse_replacement(text: &str) -> Result<ConfigEdit, &'static str> {
    let (name, card) = text.split_once('=').ok_or("expected a member and a card, such as n4=n5.card")?;
    Ok(ConfigEdit::Replace(name.to_owned(), card.into()))
}

/// Help text shared by all subcommands that propose a change.
pub(crate) const PROPOSE_HELP: &str = "This only writes the proposed reconfiguration (a change file) to standard output. \
    Operators approve it with `fairpostctl change approve`, and `fairpostctl change apply` carries it out while the \
    cluster stays available.";

impl ReconfigurationArgs {
    /// Writes a change file for `edit` to standard output, and its summary to standard error.
    pub(crate) fn propose(&self, edit: &ConfigEdit) -> anyhow::Result<ExitCode> {
        self.propose_with(edit.clone(), None)
    }

    /// Like `propose`, with a second edit in the same change.
    pub(crate) fn propose_with(
        &self,
        edit: ConfigEdit,
        second: Option<ConfigEdit>,
    ) -> anyhow::Result<ExitCode> {
        let mut edits = vec![edit, ConfigEdit::Remove(self.remove_member.clone())];
        edits.extend(second.into_iter().chain(self.replace_member.clone()));
        let files = self.files.with_env_defaults();
        let trust = files.newest_trust()?;
        let operator = OperatorCredentials::open(&files.operator_key_path()?)?;
        let expires_at = fairpost::now().plus(Span::from_seconds(self.days * 86_400));
        let thresholds =
            FaultAndApprovalThresholds { faults: self.faults, required_approvals: self.agreeing };
        let change =
            block_on(Box::pin(reconfiguration::edit(&trust, &operator, &edits, thresholds, expires_at)))?;
        let change = change.map_err(with_exit_code)?;
        let _ = write!(io::stderr(), "{}", ReconfigurationSummary::new(&change, &trust)?.table());
        print(&reconfiguration::text(&change))?;
        Ok(ExitCode::SUCCESS)
    }
}

fn with_exit_code(error: reconfiguration::Error) -> anyhow::Error {
    let code = match &error {
        reconfiguration::Error::Change(_)
        | reconfiguration::Error::NoMember { .. }
        | reconfiguration::Error::NoKey { .. } => USAGE,
        reconfiguration::Error::NoCard { .. } => TEMPORARY_FAILURE,
        _ => return error.into(),
    };
    ExitError::new(code, error).into()
}

impl RunCommand for ReconfigurationCommand {
    fn run(self) -> anyhow::Result<ExitCode> {
        print(&match self {
            Self::New { files, cards, faults, operators, agreeing, anchors, loss, days } => {
                let expires_at = fairpost::now().plus(Span::from_seconds(days * 86_400));
                if let Some(loss) = loss.filter(|loss| *loss > fairpost::now()) {
                    return Err(ExitError::usage(format!(
                        "--loss {loss} is in the future: specify a past time by which all the lost servers had \
                         stopped"
                    ))
                    .into());
                }
                let options =
                    Options { cards, faults, operators, required_approvals: agreeing, anchors, loss };
                let trust = files.newest_trust()?;
                let level = block_on(cluster::level(trust.view(), DEFAULT_TIMEOUT))?;
                let change =
                    reconfiguration::new(&trust, level, &options, expires_at).map_err(with_exit_code)?;
                ReconfigurationSummary::new(&change, &trust)?.warnings.into_iter().for_each(warn);
                reconfiguration::text(&change)
            }
            Self::Show { files, output, file } => {
                let change = reconfiguration::read(&file)?;
                let summary = ReconfigurationSummary::new(&change, &trust_for(&files, &change)?)?;
                output.show(&summary, ReconfigurationSummary::table)?;
                return Ok(ExitCode::SUCCESS);
            }
            Self::Approve { files, file } => {
                let key = operator::read_key(&files.with_env_defaults().operator_key_path()?)?;
                let trust = trust_for(&files, &reconfiguration::read(&file)?)?;
                ReconfigurationSummary::new(&reconfiguration::approve(&file, &trust, &key)?, &trust)?.table()
            }
            Self::Merge { copies } => reconfiguration::text(&reconfiguration::merge(&copies)?),
            Self::Fetch { files } => fetch(&files.with_env_defaults().trust_path()?)?,
            Self::Cancel { files, file } => return cancellation::cancel(&files, &file),
            Self::Reinstate { files, copies } => return cancellation::reinstate(&files, &copies),
            Self::Apply { files, out, dry_run, force, ignore_old_servers, timeout, wait, copies } => {
                let flags = ApplyFlags { timeout: Duration::from_secs(timeout), force, ignore_old_servers };
                if dry_run {
                    return apply_dry_run(&files, flags, &copies);
                }
                return apply(&files, out, flags, wait, &copies);
            }
        })?;
        Ok(ExitCode::SUCCESS)
    }
}

/// Reads the trust file and, if it lacks the view that this change replaces, extends it from the cluster up to that
/// view. Approving a change thus needs no network if the file is recent enough.
fn trust_for(files: &ClusterFileArgs, change: &ApprovedChange) -> anyhow::Result<Trust> {
    let trust = settings::read_trust(&files.with_env_defaults().trust_path()?)?;
    let replaced_epoch = change.change().epoch() - 1;
    if trust.cluster() == change.change().cluster() {
        fairpost_node::reconfiguration::joining::check_not_stale(change.change(), &trust)?;
    }
    if replaced_epoch <= trust.view().epoch() {
        return Ok(trust);
    }
    let newest = files.newest_trust()?;
    let newest_epoch = newest.view().epoch();
    if newest_epoch < replaced_epoch && newest.cluster() == change.change().cluster() {
        return Err(anyhow!(
            "your trust file is old: it ends with epoch {newest_epoch}, the change follows epoch {replaced_epoch}, and \
             no server has sent a newer one. Use cluster.trust from the latest backup, or from the operator who \
             proposed the change"
        ));
    }
    Ok(newest.at(replaced_epoch).unwrap_or(newest))
}

/// Replaces the trust file with the cluster's newest one.
fn fetch(path: &Path) -> anyhow::Result<String> {
    let trust = settings::read_trust(path)?;
    let (newest, conflict) = block_on(async {
        let client = fairpost::Client::new(trust.clone(), fairpost::client::Options::default())?;
        anyhow::Ok((client.latest_trust().await, client.view_conflict()))
    })??;
    conflict.iter().for_each(warn);
    let (epoch, old_epoch) = (newest.view().epoch(), trust.view().epoch());
    if epoch == old_epoch && conflict.is_some() {
        return Ok(format!("No server continues epoch {epoch}: {} is unchanged.\n", path.display()));
    }
    if epoch == old_epoch {
        return Ok(format!("No server knows of an epoch after {epoch}: {} is up to date.\n", path.display()));
    }
    write_trust(path, &newest)?;
    Ok(format!("Updated {} to epoch {epoch}, from epoch {old_epoch}.\n", path.display()))
}

fn write_trust(path: &Path, trust: &Trust) -> anyhow::Result<()> {
    let text = armor::encode(armor::TRUST, &trust.to_bytes());
    atomic_file::write(path, text.as_bytes()).map_err(|error| anyhow!("{}: {error}", path.display()))
}

/// The change with the approvals of all copies, and the path of its resharing transcript.
fn merge_change_files(copies: &[PathBuf]) -> anyhow::Result<(ApprovedChange, PathBuf)> {
    let transcript_paths = || copies.iter().map(|copy| copy.with_extension("resharing"));
    // A rerun may name the copies in another order.
    let transcript_path = transcript_paths()
        .filter(|transcript_path| transcript_path.exists())
        .min()
        .or_else(|| transcript_paths().min());
    Ok((reconfiguration::merge(copies)?, transcript_path.unwrap_or_default()))
}

/// Reports which servers are available for a change, without applying it.
fn apply_dry_run(files: &ClusterFileArgs, flags: ApplyFlags, copies: &[PathBuf]) -> anyhow::Result<ExitCode> {
    let files = files.with_env_defaults();
    let (change, transcript_path) = merge_change_files(copies)?;
    // Old servers may know a later epoch than the one that a recovery continues.
    let trust =
        if change.change().loss().is_some() { trust_for(&files, &change)? } else { files.newest_trust()? };
    let operator = OperatorCredentials::open(&files.operator_key_path()?)?;
    let options = flags.apply_options(&trust, &change, &transcript_path);
    let (lines, is_ready) = block_on(Box::pin(reconfiguration::check_readiness(&options, &operator)))??;
    print(
        &(lines.join("\n")
            + if is_ready { "\nthe change can be applied\n" } else { "\nthe change can't be applied yet\n" }),
    )?;
    Ok(if is_ready { ExitCode::SUCCESS } else { TEMPORARY_FAILURE.into() })
}

fn apply(
    files: &ClusterFileArgs,
    out: Option<PathBuf>,
    flags: ApplyFlags,
    wait: Option<u64>,
    copies: &[PathBuf],
) -> anyhow::Result<ExitCode> {
    let files = files.with_env_defaults();
    let out = out.map_or_else(|| files.trust_path(), Ok)?;
    fairpost::output_guard::check(&out)?;
    let (change, transcript_path) = merge_change_files(copies)?;
    let trust = trust_for(&files, &change)?;
    let key_path = files.operator_key_path()?;
    let (key, operator) = (operator::read_key(&key_path)?, OperatorCredentials::open(&key_path)?);
    if wait.is_some() && !change.change().next().draft().operators.contains(&key.verifying_key()) {
        return Err(
            ExitError::usage("--wait needs the key of an operator who remains after the change").into()
        );
    }
    let options = flags.apply_options(&trust, &change, &transcript_path);
    let report_progress = |line: &str| drop(writeln!(io::stderr(), "{line}"));
    let acknowledged = block_on(Box::pin(reconfiguration::acknowledged_losses(&options, &operator)))?;
    let applied = block_on(Box::pin(reconfiguration::apply(&options, &operator, &key, report_progress)))?;
    let applied = applied.map_err(|error| match error {
        ApplyError::Blocked(_) => ExitError::new(TEMPORARY_FAILURE, error).into(),
        other => anyhow::Error::from(other),
    })?;
    write_trust(&out, &applied.trust)?;
    print(&next_steps(&change, &applied, &out))?;
    let cluster = Cluster {
        trust: applied.trust.clone(),
        operator: operator.clone(),
        request_timeout: DEFAULT_TIMEOUT,
    };
    block_on(Box::pin(reconfiguration::follow_up(&cluster, &acknowledged)))?.into_iter().for_each(warn);
    let Some(seconds) = wait else { return Ok(ExitCode::SUCCESS) };
    let (line, code) =
        health::wait_after_change(applied.trust, operator, seconds, change.change().loss().is_some())?;
    print(&line)?;
    Ok(code)
}

fn next_steps(change: &ApprovedChange, applied: &ReconfigurationResult, out: &Path) -> String {
    let view = applied.trust.view();
    let start = applied.starts_at;
    let (new_epoch, old_epoch) = (view.epoch(), view.epoch() - 1);
    let names: Vec<&str> = view.members().iter().map(|member| member.name.as_str()).collect();
    let mut backup_advice = format!(
        "All backups of key shares are now stale. The owners of {} must make new ones with `fairpostctl share copy`, \
         unless their server renews its escrow file: `fairpostctl status` lists who has none.",
        names.join(", ")
    );
    let previous_auditors =
        applied.trust.view_of(old_epoch).map(|view| view.constitution().auditors.clone()).unwrap_or_default();
    if view.constitution().auditors.iter().any(|auditor| !previous_auditors.contains(auditor)) {
        backup_advice.push_str(
            "\nA new auditor can save backups only once the servers' owners have added its key to \
             `evidence_readers` and restarted.",
        );
    }
    if change.change().loss().is_some() {
        return format!(
            "Mails sealed from {start} on are handled by the servers of epoch {new_epoch}. No server of epoch \
             {old_epoch} may run again. Keep their data directories in place until `fairpostctl backup verify --data` \
             finds every proof in them in a new backup.\nThe new trust file is {}; the old one remains \
             valid.\n{backup_advice}\n",
            out.display()
        );
    }
    format!(
        "Mails sealed from {start} on are handled by the servers of epoch {new_epoch}. Members that have left can be \
         shut down once `fairpostctl health` says fine.\nThe new trust file is {}; the old one remains \
         valid.\n{backup_advice}\n",
        out.display()
    )
}
