//! `fairpostctl backup`: save, verify and restore the evidence.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Parser;
use fairpost_ops::backup::Error::RolledBack;
use fairpost_ops::backup::{self, BackupWriter, RestoreSummary, Restored, Tolerance};
use fairpost_ops::cluster::Cluster;
use fairpost_ops::{member, settings};

use crate::RunCommand;
use crate::cli::{
    ClusterArgs, DEGRADED, ERROR, ExitError, INVALID, OutputArgs, ProgressBar, block_on, print, tell,
};
use crate::commands::audit::exit_when_interrupted;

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
            incomplete, a lost file was not replaced or verdicts have no proof, and all the rest was saved, 64 wrong \
            usage, 75 interrupted, or no server answers: run it again."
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
            all intact files are restored.\n\n\
            Exit codes: 0 restored, 1 error, 2 restored except for the files, subdirectories or parts of --data that \
            it names, 64 wrong usage."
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
}

impl RunCommand for Backup {
    fn run(self) -> anyhow::Result<ExitCode> {
        let bar = ProgressBar::default();
        let draw = |what: &str, done: u64, all: u64| bar.draw(what, done, all);
        match self {
            Self::Save { cluster, node, epoch, folder } => {
                let cluster = cluster.open()?;
                exit_when_interrupted(None)?;
                let save = |folder: &Path, is_apart: bool| {
                    block_on(Box::pin(save(&cluster, folder, is_apart, node.as_deref(), epoch, &bar)))?
                };
                return save(&folder, false).inspect_err(|error| {
                    if matches!(error.downcast_ref(), Some(RolledBack { .. }))
                        && let Err(error) = save(&folder.join(backup::APART), true)
                    {
                        tell(error);
                    }
                });
            }
            Self::Inspect { folder } => print(&backup::listed(&folder)?)?,
            Self::Verify { cluster, data, output, folder } => {
                let report =
                    backup::verify_with(&folder, data.as_deref(), &settings::read_trust(&cluster)?, &draw);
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
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn show_restored(
    Restored { summary, old_data, problems, gaps, unmerged }: &Restored,
) -> anyhow::Result<ExitCode> {
    problems.iter().try_for_each(|problem| print(&format!("{problem}\n")))?;
    gaps.iter().try_for_each(|gap| print(&gap.line(false)))?;
    if !gaps.is_empty() {
        print(
            "all intact files were restored: KEEP the backup, and see docs/operating/backup.md#records-are-missing\n",
        )?;
    }
    old_data.iter().try_for_each(|old| print(&old.to_string()))?;
    print(&answers_for(summary))?;
    match summary.revocations {
        Some(0) => {}
        Some(count) => print(&format!("restored {count} certificate revocations\n"))?,
        None => tell("this backup has no list of revocations: after a disaster recovery, repeat them all"),
    }
    print(&backup::unmerged_lines(unmerged))?;
    let is_whole = problems.is_empty() && gaps.is_empty() && unmerged.is_empty();
    Ok(if is_whole && !old_data.as_ref().is_some_and(|old| old.is_needed()) { 0 } else { DEGRADED }.into())
}

/// Saves one epoch, or all: the newest first, and the others even if one fails.
async fn save(
    cluster: &Cluster,
    folder: &Path,
    is_apart: bool,
    node: Option<&str>,
    only: Option<u32>,
    bar: &ProgressBar,
) -> anyhow::Result<ExitCode> {
    let code = |error: &backup::Error| {
        if let backup::Error::Export(error) = error { error.exit_code() } else { ERROR }
    };
    let last = only.unwrap_or(cluster.view().epoch());
    let view = cluster
        .trust
        .view_of(last)
        .ok_or_else(|| ExitError::usage(format!("there is no epoch {last} yet")))?;
    if let Some(name) = node.filter(|name| view.member_by_name(name).is_none()) {
        member::find(cluster.view(), name).map_err(ExitError::usage)?;
    }
    let draw = |what: &str, done: u64, all: u64| bar.draw(what, done, all);
    let opened = Box::pin(BackupWriter::open_with_progress(cluster, folder, node, is_apart, &draw)).await;
    bar.clear();
    let saver = match opened {
        Err(error @ RolledBack { .. }) => return Err(error.into()),
        opened => opened.map_err(|error| ExitError::new(code(&error), error))?,
    };
    let (mut failed, mut is_complete) = (None, true);
    for epoch in (only.unwrap_or(0)..=last).rev() {
        let saved = Box::pin(saver.save(epoch, &draw)).await;
        bar.clear();
        match saved {
            Ok(saved) => {
                is_complete &= saved.gap.is_none() || saved.is_acknowledged;
                print(&backup::saved_lines(epoch, &saved))?;
            }
            Err(error @ RolledBack { .. }) => return Err(error.into()),
            Err(error) => {
                tell(format!("epoch {epoch}: {error}"));
                failed = failed.or(Some(code(&error)));
            }
        }
    }
    match Box::pin(saver.save_revocations()).await {
        Ok((lines, has_all)) => {
            is_complete &= has_all;
            print(&lines)?;
        }
        Err(error) => {
            tell(format!("revocations: {error}"));
            // A past epoch can be saved from its former members alone.
            failed = failed.or((last == cluster.view().epoch()).then(|| code(&error)));
        }
    }
    let lost = saver.lost_proofs().await?;
    let (lines, has_all) = saver.finish().await?;
    is_complete &= has_all;
    print(&format!("{lines}{lost}"))?;
    if !is_complete {
        print(&format!("the backup is incomplete: {}\n", backup::ADVICE))?;
    }
    Ok(failed.unwrap_or(if is_complete && !lost.is_alarming() { 0 } else { DEGRADED }).into())
}

/// Describes which exchanges the server will serve after a restore.
pub(super) fn answers_for(restored: &RestoreSummary) -> String {
    let open = match restored.open {
        0 => String::new(),
        open => {
            format!("; {open} mails had no signed outcome at the time of the backup, and remain undecided")
        }
    };
    let forged = match restored.forged {
        0 => String::new(),
        mails => format!("skipped forged records that mark the evidence of {mails} mails as erased\n"),
    };
    format!(
        "{forged}once started, the server serves {} exchanges (mails) from earlier cluster configurations{open}\n",
        restored.exchanges
    )
}
