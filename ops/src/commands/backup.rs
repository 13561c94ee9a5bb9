//! `fairpostctl backup`: save, verify and restore the evidence.

use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::anyhow;
use clap::Parser;
use fairpost_common::atomic_file;
use fairpost_common::output::print;
use fairpost_ops::backup::Error::RolledBack;
use fairpost_ops::backup::{self, BackupWriter, RestoreSummary, Restored, Tolerance};
use fairpost_ops::cluster::Cluster;
use fairpost_ops::{evidence, member, settings};
use fairpost_proto::ids::ExchangeId;

use crate::RunCommand;
use crate::cli::{
    ClusterArgs, DEGRADED, ERROR, ExitError, INVALID, OutputArgs, ProgressBar, block_on, print_stderr,
};
use crate::commands::audit::exit_when_interrupted;
use crate::commands::exchange::parse_exchange;

/// Save, verify and restore backups of the evidence. Backups contain no keys, shares or other secrets.
#[derive(Debug, Parser)]
pub(crate) enum Backup {
    /// Save an incremental backup of all epochs while the cluster is running.
    #[command(
        after_help = "Example:\n  fairpostctl backup save --cluster cluster.trust --operator ada.key /backup/post\n\n\
            The directory is created if necessary. It contains statements signed by users: treat it as personal \
            data. Each run checks the digests of all files, and the signatures in new ones. It fetches the records of \
            a damaged or missing file again, and then moves the damaged file to the subdirectory `damaged`. After a \
            rollback it fails, and saves into `diverged`.\n\n\
            Exit codes: 0 saved, or nothing is new, 1 error, or the cluster was rolled back, 2 an epoch is \
            incomplete, too few members answered, a lost file was not replaced or verdicts have no proof, and all the \
            rest was saved, 64 wrong usage, 75 interrupted, or no server answers: run it again."
    )]
    Save {
        #[command(flatten)]
        cluster: ClusterArgs,
        /// The server to save from, for every epoch that it has [default: all that answer].
        #[arg(long, value_name = "NAME")]
        node: Option<String>,
        /// Save only this epoch [default: all].
        #[arg(long, value_name = "NUMBER")]
        epoch: Option<u32>,
        /// After a success, write its time and the number of repaired files to this file, for node_exporter.
        #[arg(long, value_name = "FILE")]
        metrics: Option<PathBuf>,
        /// The backup directory.
        folder: PathBuf,
    },
    /// List what is in a backup, without checking it.
    #[command(after_help = "Example:\n  fairpostctl backup inspect /backup/post")]
    Inspect {
        /// The backup directory.
        folder: PathBuf,
    },
    /// Verify a backup offline: its signatures and its completeness.
    #[command(after_help = "Example:\n  fairpostctl backup verify --cluster cluster.trust /backup/post\n\n\
        Exit codes: 0 valid and complete, 1 error, 2 files, an epoch or proofs are missing, 4 invalid, \
        64 wrong usage.")]
    Verify {
        /// The cluster's trust file, from a source that you trust. The one in the backup is used if it extends this
        /// one.
        #[arg(long, value_name = "FILE", env = "FAIRPOSTCTL_CLUSTER")]
        cluster: PathBuf,
        /// Also check that the backup has every proof in this old data directory of a server.
        #[arg(long, value_name = "DIR")]
        data: Option<PathBuf>,
        /// Also check that it has every readable proof in this older backup. Revocations are not compared.
        #[arg(long, value_name = "DIR", conflicts_with = "data")]
        replaces: Option<PathBuf>,
        #[command(flatten)]
        output: OutputArgs,
        /// The backup directory.
        folder: PathBuf,
    },
    /// Restore the past epochs of a backup on one member. The other members replicate them from it.
    #[command(
        after_help = "Example:\n  fairpostctl backup restore --config /etc/fairpost/n1/fairpostd.toml /backup/post\n\n\
            Run it on the server's machine, as the owner of its data directory, while the server is stopped. The \
            backup is verified first, and replaces the damaged parts of the server's history. Of a damaged backup, \
            every record that still verifies is restored. It refuses to start a recovery from an earlier epoch than the \
            backup's.\n\n\
            Exit codes: 0 restored, 1 error or refusal, 2 restored except for the records, epochs, subdirectories or \
            parts of --data that it names, 64 wrong usage."
    )]
    Restore {
        /// The server's configuration.
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
        /// Also restore the proofs in this old data directory of a server, or in all that it contains.
        #[arg(long, value_name = "DIR")]
        data: Option<PathBuf>,
        /// Go on if the backup's revocations are damaged or missing. Revoked keys may then work again.
        #[arg(long)]
        accept_lost_revocations: bool,
        /// The backup directory.
        folder: PathBuf,
    },
    /// Write one mail's proof from a backup, offline. It contains statements signed by users.
    #[command(
        after_help = "Example:\n  fairpostctl backup proof --out notice.proof /backup/post 3b0c…e1\n\n\
        It also searches damaged files. Check the proof with `fairpost verify`, and the backup's cluster.trust.\n\n\
        Exit codes: 0 written, 1 error, or the backup has no readable proof of this mail, 64 wrong usage."
    )]
    Proof {
        /// A trust file to use if the backup's is lost or older [default: cluster.trust in the backup].
        #[arg(long, value_name = "FILE")]
        cluster: Option<PathBuf>,
        /// The new file to write.
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
        /// The backup directory.
        folder: PathBuf,
        /// The exchange's id: 64 hexadecimal digits.
        #[arg(value_parser = parse_exchange)]
        exchange: ExchangeId,
    },
    /// Write the trust file of an earlier epoch from a backup.
    #[command(
        after_help = "Example:\n  fairpostctl backup trust --epoch 2 --out epoch-2.trust /backup/post\n\n\
            Recover from that file only if no server has ever run a later epoch."
    )]
    Trust {
        /// The epoch.
        #[arg(long, value_name = "NUMBER")]
        epoch: u32,
        /// The new file to write.
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
        /// The backup directory, or any other with a later cluster.trust.
        folder: PathBuf,
    },
}

impl RunCommand for Backup {
    fn run(self) -> anyhow::Result<ExitCode> {
        let bar = ProgressBar::default();
        let draw = |label: &str, done: u64, total: u64| bar.draw(label, done, total);
        match self {
            Self::Save { cluster, node, epoch, metrics, folder } => {
                let cluster = cluster.open()?;
                exit_when_interrupted(None)?;
                let save = |folder: &Path, is_after_rollback: bool| {
                    let metrics = metrics.as_deref().filter(|_| !is_after_rollback);
                    block_on(Box::pin(save(
                        &cluster,
                        folder,
                        is_after_rollback,
                        node.as_deref(),
                        epoch,
                        metrics,
                        &bar,
                    )))?
                };
                return save(&folder, false).inspect_err(|error| {
                    // A rolled-back cluster's data goes into a separate subdirectory of the backup.
                    if matches!(error.downcast_ref(), Some(RolledBack { .. }))
                        && let Err(error) = save(&folder.join(backup::APART), true)
                    {
                        print_stderr(error);
                    }
                });
            }
            Self::Inspect { folder } => print(&backup::listed(&folder)?)?,
            Self::Verify { cluster, data, replaces, output, folder } => {
                let trust = settings::read_trust(&cluster)?;
                let report = match replaces {
                    Some(old) => backup::verify_replacement(&folder, &old, &trust, &draw),
                    None => backup::verify_with(&folder, data.as_deref(), &trust, &draw),
                };
                bar.clear();
                let report = report?;
                output.show(&report, backup::table)?;
                if !report.valid {
                    return Ok(INVALID.into());
                }
                if !report.complete {
                    return Ok(DEGRADED.into());
                }
            }
            Self::Restore { config, data, accept_lost_revocations, folder } => {
                let tolerance = if accept_lost_revocations {
                    Tolerance::LostEvidenceAndRevocations
                } else {
                    Tolerance::LostEvidence
                };
                let restored = backup::restore_intact(&folder, data.as_deref(), &config, tolerance, &draw);
                bar.clear();
                return show_restored(&restored?);
            }
            Self::Proof { cluster, out, folder, exchange } => {
                let trust = settings::read_trust(&cluster.unwrap_or_else(|| folder.join("cluster.trust")))?;
                let (proof, report) =
                    backup::proof(&folder, &evidence::newer_trust(&trust, &folder), exchange)?;
                write_new(&out, 0o600, &proof.to_bytes())?;
                print(&format!("{}: {}, recorded at {}\n", out.display(), report.verdict, report.time))?;
            }
            Self::Trust { epoch, out, folder } => {
                let newest = settings::read_trust(&folder.join("cluster.trust"))?;
                let trust = newest
                    .at(epoch)
                    .ok_or_else(|| anyhow!("its cluster.trust ends with epoch {}", newest.view().epoch()))?;
                write_new(&out, 0o644, fairpost::trust::to_text(&trust).as_bytes())?;
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn write_new(path: &Path, mode: u32, content: &[u8]) -> anyhow::Result<()> {
    let file = File::options().write(true).create_new(true).mode(mode).open(path);
    file.and_then(|mut file| file.write_all(content)).map_err(|error| anyhow!("{}: {error}", path.display()))
}

/// Prints a restore's result. It is incomplete also if subdirectories were not restored (`unmerged`), or a server's old
/// data directory (`old_data`) may still have proofs that exist nowhere else.
fn show_restored(
    Restored { summary, old_data, problems, gaps, unmerged }: &Restored,
) -> anyhow::Result<ExitCode> {
    problems.iter().try_for_each(|problem| print(&format!("{problem}\n")))?;
    if summary.salvaged > 0 {
        print(&format!("{} records of the damaged files still verify\n", summary.salvaged))?;
    }
    gaps.iter().try_for_each(|gap| print(&gap.line(false)))?;
    if !gaps.is_empty() {
        print(
            "all the rest was restored: KEEP the backup, and see docs/operating/runbooks-lost-records.md\n",
        )?;
    }
    old_data.iter().try_for_each(|old| print(&old.to_string()))?;
    print(&served_exchanges_text(summary))?;
    match summary.revocations {
        Some(0) => {}
        Some(count) => print(&format!("restored {count} certificate revocations\n"))?,
        None => {
            print_stderr("this backup has no list of revocations: after a disaster recovery, repeat them all")
        }
    }
    print(&backup::unmerged_lines(unmerged))?;
    let is_complete = problems.is_empty() && gaps.is_empty() && unmerged.is_empty();
    Ok(if is_complete && !old_data.as_ref().is_some_and(|old| old.is_needed()) { 0 } else { DEGRADED }.into())
}

/// Saves one epoch, or all: the newest first, and the others even if one fails.
async fn save(
    cluster: &Cluster,
    folder: &Path,
    is_after_rollback: bool,
    node: Option<&str>,
    only_epoch: Option<u32>,
    metrics: Option<&Path>,
    bar: &ProgressBar,
) -> anyhow::Result<ExitCode> {
    let exit_code_of = |error: &backup::Error| {
        if let backup::Error::Export(error) = error { error.exit_code() } else { ERROR }
    };
    let last_epoch = only_epoch.unwrap_or(cluster.view().epoch());
    let view = cluster
        .trust
        .view_of(last_epoch)
        .ok_or_else(|| ExitError::usage(format!("there is no epoch {last_epoch} yet")))?;
    if let Some(name) = node.filter(|name| view.member_by_name(name).is_none()) {
        member::find(cluster.view(), name).map_err(ExitError::usage)?;
    }
    let draw = |label: &str, done: u64, total: u64| bar.draw(label, done, total);
    let opened =
        Box::pin(BackupWriter::open_with_progress(cluster, folder, node, is_after_rollback, &draw)).await;
    bar.clear();
    let writer = match opened {
        Err(error @ RolledBack { .. }) => return Err(error.into()),
        opened => opened.map_err(|error| ExitError::new(exit_code_of(&error), error))?,
    };
    if writer.is_new() {
        print(&format!("{} had no backup: this is a NEW one\n", folder.display()))?;
    }
    let mut failure_code = None;
    let mut is_complete = true;
    let repaired_files = writer.lost_files();
    for epoch in (only_epoch.unwrap_or(0)..=last_epoch).rev() {
        let saved = Box::pin(writer.save(epoch, &draw)).await;
        bar.clear();
        match saved {
            Ok(saved) => {
                is_complete &= saved.gap.is_none() || saved.is_acknowledged;
                print(&backup::saved_lines(epoch, &saved))?;
            }
            Err(error @ RolledBack { .. }) => return Err(error.into()),
            Err(error) => {
                print_stderr(format!("epoch {epoch}: {error}"));
                failure_code = failure_code.or(Some(exit_code_of(&error)));
            }
        }
    }
    match Box::pin(writer.save_revocations()).await {
        Ok((lines, nothing_lost)) => {
            is_complete &= nothing_lost;
            print(&lines)?;
        }
        Err(error) => {
            print_stderr(format!("revocations: {error}"));
            // A past epoch can be saved from its former members alone.
            failure_code =
                failure_code.or((last_epoch == cluster.view().epoch()).then(|| exit_code_of(&error)));
        }
    }
    let lost_proofs = writer.lost_proofs().await?;
    let (lines, nothing_lost) = writer.finish().await?;
    is_complete &= nothing_lost;
    print(&format!("{lines}{lost_proofs}"))?;
    if !is_complete {
        print(&format!("the backup is incomplete: {}\n", backup::ADVICE))?;
    }
    let code = failure_code.unwrap_or(if is_complete && !lost_proofs.is_alarming() { 0 } else { DEGRADED });
    if let Some(path) = metrics.filter(|_| code == 0) {
        let text = format!(
            "evidence_backup_success_timestamp_seconds {}\nevidence_backup_repaired_files {repaired_files}\n",
            fairpost::now().seconds()
        );
        atomic_file::write(path, text.as_bytes()).map_err(|error| anyhow!("{}: {error}", path.display()))?;
    }
    Ok(code.into())
}

/// Describes which exchanges the server will serve after a restore.
pub(super) fn served_exchanges_text(restored: &RestoreSummary) -> String {
    let undecided = match restored.open {
        0 => String::new(),
        undecided => {
            format!(
                "; {undecided} mails had no signed outcome at the time of the backup, and remain undecided"
            )
        }
    };
    let forged = match restored.forged {
        0 => String::new(),
        mails => format!("skipped forged records that mark the evidence of {mails} mails as erased\n"),
    };
    format!(
        "{forged}once started, the server serves {} exchanges (mails) from earlier cluster configurations{undecided}\n",
        restored.exchanges
    )
}
