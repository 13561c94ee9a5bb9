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
use fairpost_node::reconfiguration::joining::{self, JoinStage};
use fairpost_node::store::{DataDir, EpochImportStatus, MemberAndClusterId, MemoryBudget, PastEpochStore};
use fairpost_proto::cluster_config::View;
use fairpost_proto::trust::Trust;

use super::contents::{Contents, Signatures};
use super::import::Import;
use super::revocations::REVOCATIONS;
use super::segments::{TRUST, numbers_in};
use super::subdirectories::{is_diverged, unmerged_backups, with_continued};
use super::{AbandonedEpochs, DAMAGED, Error, OldData, revocations, verify};
use crate::evidence::{IncompleteEpoch, Progress};
use crate::{local_servers, settings};

/// Stands for the size of the last log before abandoned epochs. No copy reaches it, so that epoch stays partial, and
/// the server rules out no verdict that they may have.
const ABANDONED: u64 = u64::MAX;

#[derive(Clone, Copy, Debug)]
pub struct RestoreOptions<'a> {
    /// An old data directory, from which further proofs are taken.
    pub data: Option<&'a Path>,
    pub tolerance: Tolerance,
    /// Whether to go on without the records of epochs that will not run again.
    pub abandons_later_epochs: bool,
}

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
    pub abandoned: Option<AbandonedEpochs>,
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
    restore_as(folder, config, RestoreOptions { data, tolerance, abandons_later_epochs: false }, progress)
}

/// Like [`restore_intact`], with all options.
///
/// # Errors
///
/// As [`restore_intact`].
pub fn restore_as(
    folder: &Path,
    config: &Path,
    RestoreOptions { data, tolerance, abandons_later_epochs }: RestoreOptions<'_>,
    progress: Progress<'_>,
) -> Result<Restored, Error> {
    if is_diverged(folder) {
        return Err(Error::Diverged { path: folder.to_owned() });
    }
    let load = |path: &Path| Config::load_from_outside(path).map_err(settings::Error::from);
    let (first, newest) = (load(config)?, load(&local_servers::newest(config)?)?);
    let folders = with_continued(folder);
    let Branch { own, saved, epoch, leaves_at } = Branch::of(&newest, &folders)?;
    // Verifying fills the first half of the bar.
    let verifying = |_: &str, done: u64, all: u64| progress("restoring the backup", done / 2, all);
    let backups = folders.iter().map(|folder| Contents::read(folder, &saved, Signatures::All, &verifying));
    let backups = backups.collect::<Result<Vec<_>, _>>()?;
    let mut epochs: BTreeSet<u32> = backups.iter().flat_map(Contents::epochs).collect();
    // A backup that has lost all its evidence files and their list may still have revocations, or files set aside.
    let is_bare = epochs.is_empty();
    let has_remains = [REVOCATIONS, DAMAGED].iter().any(|name| folder.join(name).exists());
    if is_bare && (!has_remains || tolerance == Tolerance::Nothing) {
        return Err(Error::Empty { path: folder.to_owned() });
    }
    if let Some(found) = backups.iter().find_map(Contents::other_cluster) {
        return Err(Error::Invalid(format!("it is a backup of cluster {found}")));
    }
    let abandoned = leaves_at.map(|at| AbandonedEpochs::find(&own, at, &backups)).transpose()?.flatten();
    if let Some(later) = abandoned.as_ref().filter(|later| later.has_records() && !abandons_later_epochs) {
        return Err(Error::LaterEpochs(Box::new(later.clone())));
    }
    let abandoned_from = abandoned.as_ref().map(|later| *later.epochs.start());
    let mut restored = Restored::default();
    for backup in &backups {
        restored.problems.extend(check(backup, tolerance, abandoned_from)?);
    }
    restored
        .problems
        .extend(is_bare.then(|| format!("the evidence files of {} are missing", folder.display())));
    if epochs.first().is_some_and(|oldest| *oldest >= epoch) && abandoned.is_none() {
        return Err(Error::Nothing { epoch });
    }

    let (trust, epoch) = abandoned_from.map_or((&saved, epoch), |from| (&own, from.min(epoch)));
    let _stopped = take_folder(&newest, trust)?;
    let history = PastEpochStore::open_scrubbed(&first.data, &MemoryBudget::default(), &first.name, trust)?;
    // First, so that an interrupted restore leaves no epoch that passes for complete.
    if abandoned.as_ref().is_some_and(|later| later.has_records() || later.has_lost_files) {
        history.expect_log_size(epoch.saturating_sub(1), ABANDONED)?;
        epochs.insert(epoch.saturating_sub(1));
    }
    let all: u64 = backups.iter().map(Contents::volume).sum();
    let advance = |done: u64| progress("restoring the backup", (all + done.min(all)) / 2, all);
    let mut import = Import::new(&history, trust, &advance);
    let summary = &mut restored.summary;
    for backup in &backups {
        import.is_wary = backup.folder != folder || !backup.detached.is_empty();
        summary.revocations = summary.revocations.max(revocations::restore(backup, trust, &newest.data)?);
        import.put_backup(backup, epoch, summary)?;
        epochs.extend(backup.manifest.lost_epochs.keys());
    }
    let contradicted = import.contradicted.len();
    restored.problems.extend(import.unreadable.iter().map(ToString::to_string));
    restored.problems.extend(
        (contradicted > 0).then(|| format!("skipped {contradicted} verdicts that contradict the backup")),
    );
    restored.old_data = data.map(|data| OldData::restore(data, trust, epoch, &history)).transpose()?;
    summary.open = import.count_open()?;
    epochs.extend(&import.salvaged_epochs);
    for &past in epochs.range(..epoch) {
        let is_salvaged = import.salvaged_epochs.contains(&past);
        let gap = finish(&history, &saved, &backups, past, contradicted > 0, is_salvaged)?;
        restored.gaps.extend(gap.map(|gap| with_extent(gap, &backups, history.state(past).verdicts)));
        summary.exchanges += history.state(past).verdicts;
    }
    history.database().flush_logs()?;
    restored.unmerged = unmerged_backups(folder).into_iter().filter(|it| !folders.contains(it)).collect();
    Ok(Restored { abandoned, ..restored })
}

/// Returns a line for each problem that is tolerated.
fn check(
    backup: &Contents<'_>,
    tolerance: Tolerance,
    abandoned_from: Option<u32>,
) -> Result<Vec<String>, Error> {
    let (path, trust) = (backup.folder.clone(), backup.trust);
    if backup.manifest.epoch > trust.view().epoch() && abandoned_from.is_none() {
        return Err(Error::OldTrust { path: path.join(TRUST), epoch: backup.manifest.epoch });
    }
    let is_wanted = |name: &&String| abandoned_from.is_none_or(|from| numbers_in(name).0 < Some(from));
    let unknown = backup.unknown_view.as_ref().filter(is_wanted);
    if let Some(lost) = backup.lost.iter().find(|lost| Some(&lost.name) == unknown) {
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
    is_salvaged: bool,
) -> Result<Option<IncompleteEpoch>, Error> {
    // The log of another branch does not fill a hole.
    let sizes =
        backups.iter().map(|backup| backup.unbroken_size(epoch)).chain([history.state(epoch).log_size]);
    let size = sizes.take(if is_forked { 1 } else { usize::MAX }).max().unwrap_or_default();
    let lack = backups.iter().find_map(|backup| {
        let lost = || backup.lost_of(epoch).find(|lost| !backups.iter().any(|it| it.is_replaced(lost, size)));
        backup
            .missing_leaves(epoch, size)
            .map(|ranges| if is_salvaged { "its log is damaged".to_owned() } else { ranges })
            .or_else(|| Some(format!("{} may have had more verdicts", lost()?.name)))
    });
    let on_servers = backups
        .iter()
        .find_map(|backup| backup.gap_on_servers(epoch).filter(|it| size <= it.leaves)?.gap.clone());
    // The servers lacked the end of the log, or later epochs were abandoned.
    let is_short = lack.is_none() && history.state(epoch).completeness != EpochImportStatus::Complete;
    let beyond = (is_short && on_servers.is_some()).then_some(size + 1);
    let lack =
        lack.or(on_servers).or_else(|| backups.iter().find_map(|backup| backup.unlisted_gap(epoch, size)));
    if lack.is_some() {
        // After a disaster no configuration records the size, and any older backup would pass for the whole epoch.
        if completeness(trust, epoch, 0) == EpochImportStatus::Complete {
            let sizes = backups.iter().map(|it| least_size(it, epoch)).chain(beyond);
            history.expect_log_size(epoch, sizes.max().unwrap_or_default())?;
        }
        history.finish(epoch, EpochImportStatus::Partial)?;
    } else if backups.iter().any(|backup| backup.extent(epoch, None).replaces_log) {
        let is_abandoned = history.state(epoch).known_size == ABANDONED;
        history.finish(
            epoch,
            if is_abandoned { EpochImportStatus::Partial } else { EpochImportStatus::Complete },
        )?;
    } else if backups.iter().any(|backup| backup.size(epoch).is_some()) {
        let status = history.state(epoch).status_of_log(size).min(completeness(trust, epoch, size));
        history.finish(epoch, status)?;
    } else if history.state(epoch).verdicts > 0 {
        // Other members fetch only what a finished import has brought.
        history.finish(epoch, EpochImportStatus::Partial)?;
    }
    let state = history.state(epoch);
    let earlier = || match state.known_size {
        ABANDONED => {
            Some("it stands for the abandoned epochs after it, whose verdicts are missing".to_owned())
        }
        known => (known > size).then(|| format!("another backup has shown {known} log records")),
    };
    let lack = lack.or_else(earlier).filter(|_| state.completeness != EpochImportStatus::Complete);
    Ok(lack.map(|reason| IncompleteEpoch { epoch, reason }))
}

/// Adds how much is restored, and how much of the listed log is lost. The latter is an upper bound, because a mail can
/// have several log records.
fn with_extent(mut gap: IncompleteEpoch, backups: &[Contents<'_>], verdicts: u64) -> IncompleteEpoch {
    let listed = backups.iter().map(|backup| backup.known_size(gap.epoch)).max().unwrap_or_default();
    let restored = backups.iter().map(|backup| backup.leaves(gap.epoch)).fold(verdicts, u64::max);
    gap.reason.push_str(&format!("; the verdicts of {verdicts} mails are restored"));
    if let lost @ 1.. = listed.saturating_sub(restored) {
        gap.reason.push_str(&format!(", and up to {lost} of the backup's {listed} log records are lost"));
    }
    gap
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

/// Where a server stands among the epochs of a backup.
struct Branch {
    /// The newest trust file that the server has.
    own: Trust,
    /// The trust file for the backup's files. It may have epochs that the server has not heard of.
    saved: Trust,
    /// The server's epoch, also if that has not begun yet.
    epoch: u32,
    /// From this epoch on, the server's cluster runs other epochs than any in the backup.
    leaves_at: Option<u32>,
}

impl Branch {
    fn of(config: &Config, folders: &[PathBuf]) -> Result<Self, Error> {
        let stage = joining::due(config).map_err(|error| Error::Server(error.to_string()))?;
        let (own, epoch) = match &stage {
            JoinStage::Epoch(trust, change) => (trust.clone(), change.change().epoch()),
            JoinStage::Change(trust) => (trust.clone(), trust.view().epoch().saturating_add(1)),
            JoinStage::Nothing => settings::own_trust(config).map(|it| (it.clone(), it.view().epoch()))?,
        };
        let differs = |other: &Trust| {
            let digest = |trust: &Trust, epoch| trust.view_of(epoch).map(View::digest);
            (0..=own.view().epoch().min(other.view().epoch()))
                .find(|it| digest(&own, *it) != digest(other, *it))
        };
        let found = folders.iter().filter_map(|folder| settings::read_trust(&folder.join(TRUST)).ok());
        let found = found.filter(|it| it.cluster() == own.cluster());
        let saved = found.filter(|it| !own.continues(it));
        let saved = saved.max_by_key(|it| it.view().epoch()).unwrap_or_else(|| own.clone());
        // A member that lags, or joins late, gets the later epochs from its peers.
        let follows_backup = match &stage {
            JoinStage::Nothing => true,
            JoinStage::Change(_) => false,
            JoinStage::Epoch(_, change) => saved.at(epoch).is_some_and(|it| change.change().leads_to(&it)),
        };
        let leaves_at = differs(&saved).or((!follows_backup).then_some(epoch));
        Ok(Self { own, saved, epoch, leaves_at })
    }
}
