//! Verifies a backup: each file is valid, the log segments are contiguous, and no epoch or listed file is missing.

use std::fs;
use std::path::{Path, PathBuf};

use fairpost_proto::trust::Trust;
use serde::Serialize;

use super::contents::{Contents, SignatureCheck};
use super::false_erasures::ForgedErasureRecords;
use super::manifest::MANIFEST_FILE;
use super::old_data::ReplacedDirectory;
use super::revocations::{self, REVOCATIONS_FILE, VerifiedRevocations};
use super::segments::{TRUST_FILE, file_name};
use super::summary::CachedEpochSummary;
use super::{Error, LostProofs, OldData, mail_outcomes_file};
use crate::evidence::{self, IncompleteEpoch, Progress};
use crate::settings;

/// Version of the JSON schema.
const VERSION: u32 = 1;

/// Serialised, the JSON form of `fairpostctl backup verify`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Report {
    /// Version of the JSON schema: 1.
    pub version: u32,
    /// Whether all files in the backup are valid.
    pub valid: bool,
    /// Whether it has every epoch of the trust file, and every proof that is not acknowledged as lost.
    pub complete: bool,
    /// The trusted cluster's id.
    pub cluster: String,
    /// The epochs for which the backup has any files.
    pub epochs: Vec<EpochBackupReport>,
    /// The epochs that are missing, or end early.
    pub incomplete_epochs: Vec<IncompleteEpoch>,
    /// Such epochs whose loss the operators have acknowledged.
    pub acknowledged_gaps: Vec<IncompleteEpoch>,
    /// The files that the last save has listed, and that are not there; null if the backup has no such list.
    pub missing_files: Option<Vec<String>>,
    /// What is wrong with the backup's trust file or its manifest.
    pub problems: Vec<String>,
    /// Null for a backup from before version 0.3.0.
    pub revocations: Option<VerifiedRevocations>,
    pub lost_proofs: LostProofs,
    /// Null without `--data` or `--replaces`.
    pub old_data: Option<OldData>,
    /// The subdirectories that may have what the backup lacks.
    pub unmerged: Vec<PathBuf>,
}

/// The verification result for one epoch.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct EpochBackupReport {
    pub epoch: u32,
    /// The number of leaves in the saved log, counted from the start of the epoch.
    pub size: u64,
    /// The time of the last entry or verdict record; null if there is none.
    pub time: Option<String>,
    /// The number of verdict records outside the log.
    pub records: u64,
    /// The log segments, and the files of verdict records.
    pub parts: Vec<VerifiedFile>,
}

/// The result of verifying one file.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct VerifiedFile {
    /// The file's name.
    pub file: String,
    /// The server whose log it is; empty for verdict records.
    pub node: String,
    /// Index of its first leaf.
    pub from: u64,
    /// The log size after its last leaf.
    pub size: u64,
    /// How many verdict records it has; null for a log segment.
    pub records: Option<u64>,
    /// The file's size.
    pub bytes: u64,
    /// The first problem found; null if there is none.
    pub problem: Option<String>,
}

/// Verifies the backup in this directory, using its own trust file if that extends `trust`. Calls `progress` with the
/// file name, the number of leaves processed and the total.
///
/// # Errors
///
/// If a file cannot be read, or there are no files. Problems with the contents go into the report instead.
pub fn verify(folder: &Path, trust: &Trust, progress: Progress<'_>) -> Result<Report, Error> {
    verify_with(folder, None, trust, progress)
}

/// Like [`verify`], but also looks for proofs that only a server's old `data` directory has.
///
/// # Errors
///
/// As [`verify`], or if `data` has no databases.
pub fn verify_with(
    folder: &Path,
    data: Option<&Path>,
    trust: &Trust,
    progress: Progress<'_>,
) -> Result<Report, Error> {
    verify_against(folder, data.map(ReplacedDirectory::Databases), trust, progress)
}

/// Like [`verify`], but also looks for proofs that only the `old` backup has, in any of its files.
///
/// # Errors
///
/// As [`verify`], also for `old`.
pub fn verify_replacement(
    folder: &Path,
    old: &Path,
    trust: &Trust,
    progress: Progress<'_>,
) -> Result<Report, Error> {
    if folder.canonicalize().is_ok_and(|new| old.canonicalize().is_ok_and(|old| old == new)) {
        return Err(Error::Server(
            "a backup can't replace itself: give --replaces the older directory".to_owned(),
        ));
    }
    verify_against(folder, Some(ReplacedDirectory::Backup(old)), trust, progress)
}

/// Verifies the backup. It is incomplete if proofs exist only in the directory that it replaces (`old_data`), or in one
/// of its subdirectories (`unmerged`).
fn verify_against(
    folder: &Path,
    replaced_directory: Option<ReplacedDirectory<'_>>,
    trust: &Trust,
    progress: Progress<'_>,
) -> Result<Report, Error> {
    let trust = evidence::newer_trust(trust, folder);
    let backup = Contents::read(folder, &trust, SignatureCheck::All, progress)?;
    if backup.epochs().is_empty() {
        return Err(Error::Empty { path: folder.to_owned() });
    }
    let mut report = report_files(&backup)?;
    report.lost_proofs = LostProofs::read(folder, &backup.inventory);
    report.old_data =
        replaced_directory.map(|data| OldData::compare(data, &trust, &backup.inventory)).transpose()?;
    report.complete &=
        !report.lost_proofs.is_alarming() && !report.old_data.as_ref().is_some_and(OldData::is_needed);
    report.unmerged = super::unmerged(folder);
    report.complete &= report.unmerged.is_empty();
    for (path, problem) in ForgedErasureRecords::in_backup(&backup, None).problems {
        let files = report.epochs.iter_mut().flat_map(|epoch| &mut epoch.parts);
        for file in files.filter(|file| file.file == file_name(&path)) {
            file.problem.get_or_insert_with(|| format!("{problem}. `backup restore` skips such records"));
        }
        report.valid = false;
    }
    Ok(report)
}

/// Reports on each epoch's files (`parts`). It does not search for forged erasure records, because one member could use
/// those to prevent a restore.
pub(super) fn report_files(backup: &Contents<'_>) -> Result<Report, Error> {
    let mut epoch_numbers = backup.epochs();
    epoch_numbers.extend(0..=backup.trust.view().epoch());
    let mut epochs = Vec::from_iter(epoch_numbers.into_iter().map(|number| report_epoch(backup, number)));
    let (acknowledged_gaps, incomplete_epochs): (Vec<_>, Vec<_>) = epochs
        .iter()
        .filter_map(|epoch| find_gap(backup, epoch))
        .partition(|gap| backup.is_gap_acknowledged(gap.epoch));
    epochs.retain(|epoch| !epoch.parts.is_empty());
    let revocations = revocations::verify(backup)?;

    let missing = backup.lost_files.iter().filter(|lost| lost.damage.is_none());
    let mut missing = Vec::from_iter(missing.map(|lost| lost.name.clone()));
    missing.extend(
        (revocations.is_none() && revocations::are_expected(backup)).then(|| REVOCATIONS_FILE.into()),
    );
    let mut problems = Vec::from_iter(
        backup.manifest_damage.iter().map(|damage| format!("{MANIFEST_FILE} is damaged ({damage})")),
    );
    if matches!(backup.folder.join(TRUST_FILE).try_exists(), Ok(false)) {
        missing.extend(backup.manifest.exists().then(|| TRUST_FILE.into()));
    } else {
        problems.extend(trust_problem(backup).map(|problem| format!("{TRUST_FILE} is damaged ({problem})")));
    }
    let valid = epochs.iter().flat_map(|epoch| &epoch.parts).all(|file| file.problem.is_none())
        && revocations.as_ref().is_none_or(|revocations| revocations.problem.is_none())
        && problems.is_empty();
    Ok(Report {
        version: VERSION,
        valid,
        complete: incomplete_epochs.is_empty() && missing.is_empty(),
        cluster: backup.trust.cluster().to_string(),
        epochs,
        incomplete_epochs,
        acknowledged_gaps,
        missing_files: (backup.manifest.exists() || !missing.is_empty()).then_some(missing),
        problems,
        revocations,
        lost_proofs: LostProofs::default(),
        old_data: None,
        unmerged: Vec::new(),
    })
}

fn trust_problem(backup: &Contents<'_>) -> Option<String> {
    match settings::read_trust(&backup.folder.join(TRUST_FILE)) {
        Err(error) => Some(error.to_string()),
        Ok(saved) if saved.cluster() != backup.trust.cluster() => {
            Some(format!("it is for cluster {}", saved.cluster()))
        }
        Ok(saved) => {
            let epoch = backup.manifest.epoch;
            (saved.view().epoch() < epoch).then(|| format!("it lacks epoch {epoch}"))
        }
    }
}

fn find_gap(
    backup: &Contents<'_>,
    &EpochBackupReport { epoch, records, .. }: &EpochBackupReport,
) -> Option<IncompleteEpoch> {
    let summary = CachedEpochSummary::read(&backup.folder, epoch);
    let saved_records = summary.saved.records;
    let reason = backup
        .missing_leaves(epoch, 0)
        .or_else(|| Some(backup.stored_size(epoch, summary.final_size).gap(backup.trust, epoch)?.reason))
        .or_else(|| {
            (records < saved_records)
                .then(|| format!("the backup has only {records} of {saved_records} verdict records"))
        })
        .or_else(|| backup.lost_files_of(epoch).find(|lost| lost.damage.is_none()).map(ToString::to_string))
        .or_else(|| backup.gap_on_servers(epoch)?.gap.clone())?;
    Some(IncompleteEpoch { epoch, reason })
}

fn report_epoch(backup: &Contents<'_>, epoch_number: u32) -> EpochBackupReport {
    let mut epoch = EpochBackupReport { epoch: epoch_number, ..EpochBackupReport::default() };
    let file_report = |path: &Path| {
        let bytes = fs::metadata(path).map_or(0, |file| file.len());
        VerifiedFile { file: file_name(path), bytes, ..VerifiedFile::default() }
    };
    // The damaged file is to blame for a hole, and not the intact one after it.
    let is_hole_explained = backup.is_gap_acknowledged(epoch_number)
        || backup.lost_files_of(epoch_number).any(|lost| lost.damage.is_some());
    let mut longest_file = None;
    for segment in backup.segments_of(epoch_number) {
        let (from, size) = (segment.from(), segment.header.size);
        let problem = match &longest_file {
            _ if !backup.segments_without_predecessor.contains(&segment.path)
                || is_hole_explained && epoch.size < from =>
            {
                None
            }
            None => {
                Some(format!("the file starts at log record {from}, and the earlier records are missing"))
            }
            Some(previous_file) if epoch.size < from => Some(format!(
                "log records {} to {from} are missing between {previous_file} and this file",
                epoch.size
            )),
            Some(previous_file) => Some(format!("the file does not continue the log in {previous_file}")),
        };
        if size >= epoch.size {
            epoch.size = size;
            epoch.time = backup.last_entry_times.get(&segment.path).cloned().or(epoch.time);
            longest_file = Some(file_name(&segment.path));
        }
        epoch.parts.push(VerifiedFile {
            node: segment.header.node.clone(),
            from,
            size,
            problem,
            ..file_report(&segment.path)
        });
    }
    epoch.records = backup.mails_in_record_files(epoch_number);
    for file in backup.record_files_of(epoch_number) {
        epoch.parts.push(VerifiedFile { records: Some(file.records), ..file_report(&file.path) });
    }
    for lost in backup.lost_files_of(epoch_number).filter(|lost| lost.damage.is_some()) {
        let path = backup.folder.join(&lost.name);
        let std::ops::Range { start: from, end: size } = lost.listing.leaves.clone().unwrap_or_default();
        let records = mail_outcomes_file::is_verdict_file(&path).then_some(0);
        epoch.parts.push(VerifiedFile {
            from,
            size,
            records,
            problem: lost.damage.clone(),
            ..file_report(&path)
        });
    }
    epoch.parts.sort_by_key(|file| (file.records.is_some(), file.from));
    // Direct verdicts are in no log. Times in RFC 3339 sort as text.
    let record_times =
        backup.record_files_of(epoch_number).filter_map(|file| backup.last_entry_times.get(&file.path));
    epoch.time = epoch.time.take().max(record_times.max().cloned());
    epoch
}
