//! Restores a backup into a member's history store, from which the other members replicate it.
//!
//! An epoch from which a verdict may be missing stays partial. The server then never rules out a verdict on an unknown
//! mail, and raises `history-lost` (e2e test `a_damaged_file_costs_only_its_proofs`).

use std::collections::{BTreeSet, HashSet};
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use fairpost_node::config::Config;
use fairpost_node::history_replication::completeness;
use fairpost_node::reconfiguration::joining::{self, JoinStage};
use fairpost_node::store::{DataDir, EpochImportStatus, MemberAndClusterId, MemoryBudget, PastEpochStore};
use fairpost_proto::trust::Trust;

use super::contents::{Contents, Signatures};
use super::import::Import;
use super::segments::TRUST;
use super::subdirectories::{is_diverged, with_continued};
use super::{Error, OldData, revocations, verify};
use crate::evidence::{IncompleteEpoch, Progress};
use crate::{local_servers, settings};

/// Which damage to the backup a restore accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tolerance {
    Nothing,
    LostEvidence,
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
    /// How many leaves had no token when they were saved.
    pub open: u64,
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

/// Like [`restore_with`], but may take the intact files of a damaged backup. It changes nothing in the backup.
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
    if is_diverged(folder) {
        return Err(Error::Diverged { path: folder.to_owned() });
    }
    let load = |path: &Path| Config::load_from_outside(path).map_err(settings::Error::from);
    let (first, newest) = (load(config)?, load(&local_servers::newest(config)?)?);
    let (mut trust, epoch) = own_epoch(&newest)?;
    let folders = with_continued(folder);
    // They may have epochs that this member has not heard of.
    for saved in folders.iter().filter_map(|folder| settings::read_trust(&folder.join(TRUST)).ok()) {
        if saved.cluster() == trust.cluster() && saved.view().epoch() > trust.view().epoch() {
            trust = saved;
        }
    }
    let backups = folders.iter().map(|folder| Contents::read(folder, &trust, Signatures::All, progress));
    let backups = backups.collect::<Result<Vec<_>, _>>()?;
    let epochs: BTreeSet<u32> = backups.iter().flat_map(Contents::epochs).collect();
    let oldest = *epochs.first().ok_or_else(|| Error::Empty { path: folder.to_owned() })?;
    let mut restored = Restored::default();
    for backup in &backups {
        restored.problems.extend(check(backup, tolerance)?);
    }
    if oldest >= epoch {
        return Err(Error::Nothing { epoch });
    }

    let _stopped = take_folder(&newest, &trust)?;
    let history = PastEpochStore::open_scrubbed(&first.data, &MemoryBudget::default(), &first.name, &trust)?;
    let mut import =
        Import { history: &history, trust: &trust, progress, is_wary: false, contradicted: HashSet::new() };
    let summary = &mut restored.summary;
    for backup in &backups {
        import.is_wary = backup.folder != folder || !backup.detached.is_empty();
        summary.revocations = summary.revocations.max(revocations::restore(backup, &newest.data)?);
        import.put_backup(backup, epoch, summary)?;
    }
    let contradicted = import.contradicted.len();
    restored.problems.extend(
        (contradicted > 0).then(|| format!("skipped {contradicted} verdicts that contradict the backup")),
    );
    restored.old_data = data.map(|data| OldData::restore(data, &trust, epoch, &history)).transpose()?;
    for &past in epochs.range(..epoch) {
        restored.gaps.extend(finish(&history, &trust, &backups, past, contradicted > 0)?);
        summary.exchanges += history.state(past).verdicts;
    }
    history.database().flush_logs()?;
    restored.unmerged = super::unmerged(folder).into_iter().filter(|it| !folders.contains(it)).collect();
    Ok(restored)
}

/// Returns a line for each problem that is tolerated.
fn check(backup: &Contents<'_>, tolerance: Tolerance) -> Result<Vec<String>, Error> {
    let (path, trust) = (backup.folder.clone(), backup.trust);
    if let Some(found) = backup.other_cluster() {
        return Err(Error::Invalid(format!("it is a backup of cluster {found}")));
    }
    // Going on would recover the cluster from an outdated configuration.
    if backup.manifest.epoch > trust.view().epoch() {
        return Err(Error::OldTrust { path: path.join(TRUST), epoch: backup.manifest.epoch });
    }
    if let Some(lost) = backup.lost.iter().find(|lost| Some(&lost.name) == backup.unknown_view.as_ref()) {
        return Err(Error::Invalid(format!("{}: {}", lost.name, lost.damage.as_deref().unwrap_or_default())));
    }
    let report = verify::report_files(backup)?;
    let damage = report.revocations.as_ref().and_then(|it| it.problem.clone());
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
fn finish(
    history: &PastEpochStore,
    trust: &Trust,
    backups: &[Contents<'_>],
    epoch: u32,
    is_forked: bool,
) -> Result<Option<IncompleteEpoch>, Error> {
    // The log of another branch does not fill a hole.
    let sizes =
        backups.iter().map(|backup| backup.unbroken_size(epoch)).chain([history.state(epoch).log_size]);
    let size = sizes.take(if is_forked { 1 } else { usize::MAX }).max().unwrap_or_default();
    let lack = backups.iter().find_map(|backup| {
        let lost = || backup.lost_of(epoch).find(|lost| !backups.iter().any(|it| it.is_replaced(lost, size)));
        backup
            .missing_leaves(epoch, size)
            .or_else(|| Some(format!("{} may have had more verdicts", lost()?.name)))
            .or_else(|| backup.gap_on_servers(epoch).filter(|it| size <= it.leaves)?.gap.clone())
    });
    if lack.is_some() {
        // After a disaster no configuration records the size, and any older backup would pass for the whole epoch.
        if completeness(trust, epoch, 0) == EpochImportStatus::Complete {
            history.expect_log_size(
                epoch,
                backups.iter().map(|it| least_size(it, epoch)).max().unwrap_or_default(),
            )?;
        }
        history.finish(epoch, EpochImportStatus::Partial)?;
    } else if backups.iter().any(|backup| backup.extent(epoch, None).replaces_log) {
        history.finish(epoch, EpochImportStatus::Complete)?;
    } else if backups.iter().any(|backup| backup.size(epoch).is_some()) {
        let status = history.state(epoch).status_of_log(size).min(completeness(trust, epoch, size));
        history.finish(epoch, status)?;
    }
    let state = history.state(epoch);
    let earlier = || {
        (state.known_size > size)
            .then(|| format!("another backup has shown {} log records", state.known_size))
    };
    let lack = lack.or_else(earlier).filter(|_| state.completeness != EpochImportStatus::Complete);
    Ok(lack.map(|reason| IncompleteEpoch { epoch, reason }))
}

/// The size that the log has reached at least. An unlisted part that is damaged counts with its first leaf.
fn least_size(backup: &Contents<'_>, epoch: u32) -> u64 {
    let unlisted = backup.lost_of(epoch).filter(|lost| !lost.is_listed);
    unlisted
        .filter_map(|lost| Some(lost.had.leaves.as_ref()?.start + 1))
        .fold(backup.known_size(epoch), u64::max)
}

/// Opens the server's data directory, and holds its lock until the result is dropped.
pub(crate) fn take_folder(config: &Config, trust: &Trust) -> Result<DataDir, Error> {
    let owner = config.data.ancestors().find_map(|folder| fs::metadata(folder).ok()).map(|found| found.uid());
    // What root writes there, the server could not open.
    if owner.is_some_and(|owner| owner != 0) && rustix::process::geteuid().is_root() {
        return Err(Error::OtherUser { path: config.data.clone() });
    }
    Ok(DataDir::open(
        &config.data,
        &MemberAndClusterId { node: config.name.clone(), cluster: trust.cluster() },
    )?)
}

/// The server's epoch, also if that has not begun yet, and the newest trust that it has.
fn own_epoch(config: &Config) -> Result<(Trust, u32), Error> {
    match joining::due(config).map_err(|error| Error::Server(error.to_string()))? {
        JoinStage::Epoch(trust, change) => Ok((trust, change.change().epoch())),
        JoinStage::Change(trust) => {
            let epoch = trust.view().epoch().saturating_add(1);
            Ok((trust, epoch))
        }
        JoinStage::Nothing => {
            let trust = settings::own_trust(config)?;
            let epoch = trust.view().epoch();
            Ok((trust, epoch))
        }
    }
}
