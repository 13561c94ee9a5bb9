//! Restores a backup into a member's history store, from which the other members replicate it.
//!
//! An epoch from which a verdict may be missing stays partial. The server then never rules out a verdict on an unknown
//! mail, and raises `history-lost` (e2e test `a_damaged_file_costs_only_its_proofs`).

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use fairpost_node::config::Config;
use fairpost_node::history_replication::completeness;
use fairpost_node::store::{DataDir, EpochImportStatus, MemberAndClusterId, MemoryBudget, PastEpochStore};
use fairpost_proto::trust::Trust;

use super::contents::{Contents, SignatureCheck};
use super::epoch_alignment::EpochAlignment;
use super::import::Import;
use super::revocations::REVOCATIONS_FILE;
use super::segments::TRUST_FILE;
use super::subdirectories::{is_post_rollback_directory, unmerged_backups, with_nested_backups};
use super::{DAMAGED, Error, OldData, revocations, verify};
use crate::evidence::{IncompleteEpoch, Progress};
use crate::{local_servers, settings};

/// The size that releases up to 0.8.0 stored for the last log before abandoned epochs. No copy reaches it, so that
/// epoch stays partial, and the server rules out no verdict that they may have.
const ABANDONED_LOG_SIZE: u64 = u64::MAX;

/// Which damage to the backup a restore accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tolerance {
    /// Any damage fails the restore.
    Nothing,
    /// Evidence files may be damaged or missing, but the revocations must be intact.
    LostEvidence,
    /// Both evidence files and the revocations may be damaged or missing.
    LostEvidenceAndRevocations,
}

/// What was restored, and what was not.
#[derive(Clone, Debug, Default)]
pub struct Restored {
    pub summary: RestoreSummary,
    pub old_data: Option<OldData>,
    /// A line for each file that is damaged or missing, and for skipped verdicts.
    pub problems: Vec<String>,
    /// The epochs that the server has only in part, because the backup has lost something.
    pub gaps: Vec<IncompleteEpoch>,
    /// The subdirectories that were not restored, and may have more.
    pub unmerged: Vec<PathBuf>,
}

/// What was restored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RestoreSummary {
    /// How many exchanges of the restored epochs the member now has a verdict for.
    pub exchanges: u64,
    /// How many mails are in the log, but have no token in any file.
    pub open: u64,
    /// How many records came from damaged files.
    pub salvaged: u64,
    /// For how many mails a forged record of erasure was skipped.
    pub forged: u64,
    /// How many bytes were read.
    pub bytes: u64,
    /// How many certificates the backup revokes; `None` if it is from before version 0.3.0.
    pub revocations: Option<usize>,
}

/// Merges the past epochs of the backup in this directory into the history of the member with this configuration. The
/// member must be stopped. Damaged parts of its history are set aside first.
///
/// # Errors
///
/// If the backup is not valid, has nothing from before the member's epoch, or the member's data can't be written.
pub fn restore(folder: &Path, config: &Path, progress: Progress<'_>) -> Result<RestoreSummary, Error> {
    Ok(restore_with(folder, None, config, progress)?.0)
}

/// Like [`restore`], but also takes the proofs that only a server's old `data` directory has.
///
/// # Errors
///
/// As [`restore`], or if `data` has no databases.
pub fn restore_with(
    folder: &Path,
    data: Option<&Path>,
    config: &Path,
    progress: Progress<'_>,
) -> Result<(RestoreSummary, Option<OldData>), Error> {
    let restored = restore_intact(folder, data, config, Tolerance::Nothing, progress)?;
    Ok((restored.summary, restored.old_data))
}

/// Like [`restore_with`], but may take what is readable in a damaged backup. It changes nothing in the backup.
///
/// # Errors
///
/// As [`restore_with`], except for the damage that is tolerated.
pub fn restore_intact(
    folder: &Path,
    data: Option<&Path>,
    config: &Path,
    tolerance: Tolerance,
    progress: Progress<'_>,
) -> Result<Restored, Error> {
    if is_post_rollback_directory(folder) {
        return Err(Error::Diverged { path: folder.to_owned() });
    }
    let first_config = Config::load_from_outside(config).map_err(settings::Error::from)?;
    let newest_config = local_servers::newest_paths(config)?;
    let folders = with_nested_backups(folder);
    let alignment = EpochAlignment::of(&newest_config, &folders)?;
    let backup_trust = &alignment.backup_trust;
    // Verification fills the first half of the progress bar.
    let report_verification =
        |_: &str, done: u64, total: u64| progress("restoring the backup", done / 2, total);
    let backups = folders
        .iter()
        .map(|folder| Contents::read(folder, backup_trust, SignatureCheck::All, &report_verification));
    let backups = backups.collect::<Result<Vec<_>, _>>()?;
    let mut epochs: BTreeSet<u32> = backups.iter().flat_map(Contents::epochs).collect();
    // A backup that has lost all its evidence files and their list may still have revocations, or files set aside.
    let has_no_evidence = epochs.is_empty();
    let has_other_files = [REVOCATIONS_FILE, DAMAGED].iter().any(|name| folder.join(name).exists());
    if has_no_evidence && (!has_other_files || tolerance == Tolerance::Nothing) {
        return Err(Error::Empty { path: folder.to_owned() });
    }
    if let Some(found) = backups.iter().find_map(Contents::other_cluster) {
        return Err(Error::Invalid(format!("it is a backup of cluster {found}")));
    }
    alignment.check_no_later_epoch(&backups, data)?;
    let (trust, epoch) = alignment.restored_epochs();
    let mut restored = Restored::default();
    restored.problems.extend(alignment.diverges_at.map(|first| {
        format!("the cluster does not run the backup's epochs from {first} on, which are left out: KEEP the backup")
    }));
    for backup in &backups {
        restored.problems.extend(check_damage(backup, tolerance)?);
    }
    restored
        .problems
        .extend(has_no_evidence.then(|| format!("the evidence files of {} are missing", folder.display())));
    if epochs.first().is_some_and(|oldest| *oldest >= epoch) {
        return Err(Error::Nothing { epoch });
    }

    let _data_lock = lock_data_directory(&newest_config, trust)?;
    let history = PastEpochStore::open_scrubbed(
        &first_config.data,
        &MemoryBudget::default(),
        &first_config.name,
        trust,
    )?;
    let total: u64 = backups.iter().map(Contents::record_count).sum();
    let report_progress = |done: u64| progress("restoring the backup", (total + done.min(total)) / 2, total);
    let mut import = Import::new(&history, trust, &report_progress);
    let summary = &mut restored.summary;
    for backup in &backups {
        import.checks_conflicts = backup.folder != folder || !backup.segments_without_predecessor.is_empty();
        summary.revocations =
            summary.revocations.max(revocations::restore(backup, trust, &newest_config.data)?);
        import.import_backup(backup, epoch, summary)?;
        epochs.extend(backup.manifest.lost_epochs.keys());
    }
    let conflicts = import.conflicting_mails.len();
    restored.problems.extend(import.read_errors.iter().map(ToString::to_string));
    restored
        .problems
        .extend((conflicts > 0).then(|| format!("skipped {conflicts} verdicts that contradict the backup")));
    restored.old_data = data.map(|data| OldData::restore(data, trust, epoch, &history)).transpose()?;
    summary.open = import.count_mails_without_token()?;
    epochs.extend(&import.salvaged_epochs);
    for &past_epoch in epochs.range(..epoch) {
        let is_salvaged = import.salvaged_epochs.contains(&past_epoch);
        let gap = finish_epoch(&history, backup_trust, &backups, past_epoch, conflicts > 0, is_salvaged)?;
        restored
            .gaps
            .extend(gap.map(|gap| with_record_counts(gap, &backups, history.state(past_epoch).verdicts)));
        summary.exchanges += history.state(past_epoch).verdicts;
    }
    history.database().flush_logs()?;
    restored.unmerged = unmerged_backups(folder).into_iter().filter(|path| !folders.contains(path)).collect();
    Ok(restored)
}

/// Fails if the backup has more damage than `tolerance` allows. Otherwise, returns a line for each problem.
fn check_damage(backup: &Contents<'_>, tolerance: Tolerance) -> Result<Vec<String>, Error> {
    let path = backup.folder.clone();
    let trust = backup.trust;
    if backup.manifest.epoch > trust.view().epoch() {
        return Err(Error::OldTrust { path: path.join(TRUST_FILE), epoch: backup.manifest.epoch });
    }
    let unknown_view_file = backup.file_of_unknown_view.as_ref();
    if let Some(lost) = backup.lost_files.iter().find(|lost| Some(&lost.name) == unknown_view_file) {
        return Err(Error::Invalid(format!("{}: {}", lost.name, lost.damage.as_deref().unwrap_or_default())));
    }
    let report = verify::report_files(backup)?;
    let damage = report.revocations.as_ref().and_then(|revocations| revocations.problem.clone());
    let is_missing = report.revocations.is_none() && revocations::are_expected(backup);
    if (is_missing || damage.is_some()) && tolerance == Tolerance::LostEvidence {
        return Err(Error::Revocations {
            path,
            problem: damage.unwrap_or_else(|| "the file is missing".into()),
        });
    }
    let files = report.epochs.iter().flat_map(|epoch| &epoch.parts);
    let problems = files
        .filter_map(|file| Some(format!("{}: {}", file.file, file.problem.as_ref()?)))
        .chain(report.missing_files.iter().flatten().map(|name| format!("{name} is missing")))
        .chain(damage.map(|problem| format!("revocations: {problem}")))
        .chain(report.problems.iter().cloned());
    let problems = Vec::from_iter(problems.map(|problem| format!("{}{problem}", path.join("").display())));
    match problems.first() {
        Some(problem) if tolerance == Tolerance::Nothing => Err(Error::Invalid(problem.clone())),
        _ => Ok(problems),
    }
}

/// Records how much of the epoch the store has now. Returns the gap that losses of the backups leave in it.
fn finish_epoch(
    history: &PastEpochStore,
    trust: &Trust,
    backups: &[Contents<'_>],
    epoch: u32,
    is_forked: bool,
    is_salvaged: bool,
) -> Result<Option<IncompleteEpoch>, Error> {
    // A forked log cannot fill a hole, so only the main backup counts then.
    let sizes =
        backups.iter().map(|backup| backup.contiguous_size(epoch)).chain([history.state(epoch).log_size]);
    let size = sizes.take(if is_forked { 1 } else { usize::MAX }).max().unwrap_or_default();
    let gap_reason = backups.iter().find_map(|backup| {
        let lost = || {
            backup
                .lost_files_of(epoch)
                .find(|lost| !backups.iter().any(|other| other.is_replaced(lost, size)))
        };
        backup
            .missing_leaves(epoch, size)
            .map(|ranges| if is_salvaged { "its log is damaged".to_owned() } else { ranges })
            .or_else(|| Some(format!("{} may have had more verdicts", lost()?.name)))
    });
    let gap_on_servers = backups.iter().find_map(|backup| {
        backup.gap_on_servers(epoch).filter(|lost_epoch| size <= lost_epoch.leaves)?.gap.clone()
    });
    // The servers lacked the end of the log, or later epochs were abandoned.
    let lacks_end_of_log =
        gap_reason.is_none() && history.state(epoch).completeness != EpochImportStatus::Complete;
    let min_final_size = (lacks_end_of_log && gap_on_servers.is_some()).then_some(size + 1);
    let gap_reason = gap_reason
        .or(gap_on_servers)
        .or_else(|| backups.iter().find_map(|backup| backup.gap_without_manifest(epoch, size)));
    if gap_reason.is_some() {
        // After a disaster no configuration records the size, and any older backup would pass for the whole epoch.
        if completeness(trust, epoch, 0) == EpochImportStatus::Complete {
            let sizes = backups.iter().map(|backup| min_log_size(backup, epoch)).chain(min_final_size);
            history.expect_log_size(epoch, sizes.max().unwrap_or_default())?;
        }
        history.finish(epoch, EpochImportStatus::Partial)?;
    } else if backups.iter().any(|backup| backup.stored_size(epoch, None).records_replace_log) {
        let is_abandoned = history.state(epoch).known_size == ABANDONED_LOG_SIZE;
        history.finish(
            epoch,
            if is_abandoned { EpochImportStatus::Partial } else { EpochImportStatus::Complete },
        )?;
    } else if backups.iter().any(|backup| backup.log_size(epoch).is_some()) {
        let status = history.state(epoch).status_of_log(size).min(completeness(trust, epoch, size));
        history.finish(epoch, status)?;
    } else if history.state(epoch).verdicts > 0 {
        // Other members fetch only what a finished import has brought.
        history.finish(epoch, EpochImportStatus::Partial)?;
    }
    let state = history.state(epoch);
    let earlier_gap_reason = || match state.known_size {
        ABANDONED_LOG_SIZE => {
            Some("it stands for the abandoned epochs after it, whose verdicts are missing".to_owned())
        }
        known_size => {
            (known_size > size).then(|| format!("another backup has shown {known_size} log records"))
        }
    };
    let gap_reason =
        gap_reason.or_else(earlier_gap_reason).filter(|_| state.completeness != EpochImportStatus::Complete);
    Ok(gap_reason.map(|reason| IncompleteEpoch { epoch, reason }))
}

/// Adds how much is restored, and how much of the listed log is lost. The latter is an upper bound, because a mail can
/// have several log records.
fn with_record_counts(mut gap: IncompleteEpoch, backups: &[Contents<'_>], verdicts: u64) -> IncompleteEpoch {
    let listed =
        backups.iter().map(|backup| backup.log_size_in_manifest(gap.epoch)).max().unwrap_or_default();
    let restored = backups.iter().map(|backup| backup.leaf_count(gap.epoch)).fold(verdicts, u64::max);
    gap.reason.push_str(&format!("; the verdicts of {verdicts} mails are restored"));
    if let lost @ 1.. = listed.saturating_sub(restored) {
        gap.reason.push_str(&format!(", and up to {lost} of the backup's {listed} log records are lost"));
    }
    gap
}

/// A lower bound on the size that the log has reached. A damaged segment that is not in the manifest counts with its
/// first leaf.
fn min_log_size(backup: &Contents<'_>, epoch: u32) -> u64 {
    let unlisted = backup.lost_files_of(epoch).filter(|lost| !lost.is_listed);
    unlisted
        .filter_map(|lost| Some(lost.listing.leaves.as_ref()?.start + 1))
        .fold(backup.log_size_in_manifest(epoch), u64::max)
}

/// Opens the server's data directory, and holds its lock until the result is dropped.
pub(crate) fn lock_data_directory(config: &Config, trust: &Trust) -> Result<DataDir, Error> {
    let owner =
        config.data.ancestors().find_map(|folder| fs::metadata(folder).ok()).map(|metadata| metadata.uid());
    // The server could not open files that root creates there.
    if owner.is_some_and(|owner| owner != 0) && rustix::process::geteuid().is_root() {
        return Err(Error::OtherUser { path: config.data.clone() });
    }
    Ok(DataDir::open(
        &config.data,
        &MemberAndClusterId { node: config.name.clone(), cluster: trust.cluster() },
    )?)
}
