//! Verifies a backup: each file is valid, the parts are contiguous, and no epoch is missing.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use fairpost_proto::merkle::MerkleFrontier;
use fairpost_proto::trust::Trust;
use serde::Serialize;

use super::false_erasures::FalseErasures;
use super::inventory::Inventory;
use super::revocations::{self, VerifiedRevocations};
use super::segments::{LogSegment, file_name, parts};
use super::summary::CachedEpochSummary;
use super::{Error, LostProofs, OldData, mail_outcomes_file};
use crate::evidence::{self, IncompleteEpoch, MemoryLimits, Progress, StoredEpochSize};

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
    /// Null for a backup from before version 0.3.0.
    pub revocations: Option<VerifiedRevocations>,
    pub lost_proofs: LostProofs,
    /// Null without `--data`.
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
    /// The time of the last entry; null if there is none.
    pub time: Option<String>,
    /// The number of verdict records outside the log.
    pub records: u64,
    /// The parts of the log, and the files of records.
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
    /// How many verdict records it has; null for a part of the log.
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
    let (mut report, trust) = (verify_files(folder, trust, progress)?, evidence::newer_trust(trust, folder));
    let inventory = Inventory::of_backup(&trust, folder)?;
    report.lost_proofs = LostProofs::read(folder, &inventory);
    report.old_data = data.map(|data| OldData::compare(data, &trust, &inventory)).transpose()?;
    report.complete &=
        !report.lost_proofs.is_alarming() && !report.old_data.as_ref().is_some_and(OldData::is_needed);
    report.unmerged = super::unmerged(folder);
    report.complete &= report.unmerged.is_empty();
    for (path, problem) in FalseErasures::in_backup(&trust, folder, None)?.problems {
        let files = report.epochs.iter_mut().flat_map(|epoch| &mut epoch.parts);
        for file in files.filter(|file| file.file == file_name(&path)) {
            file.problem.get_or_insert_with(|| format!("{problem}. `backup restore` skips such records"));
        }
        report.valid = false;
    }
    Ok(report)
}

/// All but the search for false erasures, with which one member could otherwise prevent a restore.
pub(super) fn verify_files(folder: &Path, trust: &Trust, progress: Progress<'_>) -> Result<Report, Error> {
    let (parts, record_files) = (parts(folder)?, mail_outcomes_file::files(folder)?);
    if parts.is_empty() && record_files.is_empty() {
        return Err(Error::Empty { path: folder.to_owned() });
    }
    let trust = &evidence::newer_trust(trust, folder);
    let mut numbers: BTreeSet<u32> = (0..=trust.view().epoch()).collect();
    numbers.extend(
        parts.iter().map(|part| part.header.epoch).chain(record_files.iter().map(|(epoch, _)| *epoch)),
    );
    let (mut epochs, mut gaps) = (Vec::new(), Vec::new());
    for number in numbers {
        let parts: Vec<&LogSegment> = parts.iter().filter(|part| part.header.epoch == number).collect();
        let mut epoch = EpochBackupReport { epoch: number, ..EpochBackupReport::default() };
        verify_log(&mut epoch, &parts, trust, progress)?;
        let mut replaces_log = false;
        for (_, path) in record_files.iter().filter(|(epoch, _)| *epoch == number) {
            replaces_log |= verify_records(&mut epoch, path, trust, progress)?;
        }
        let summary = CachedEpochSummary::read(folder, number);
        let size = (!parts.is_empty()).then_some(epoch.size);
        let gap = StoredEpochSize { size, replaces_log, final_size: summary.final_size }.gap(trust, number);
        let gap = gap.or_else(|| {
            let (found, saved) = (epoch.records, summary.saved.records);
            (found < saved).then(|| IncompleteEpoch {
                epoch: number,
                reason: format!("the backup has only {found} of {saved} verdict records"),
            })
        });
        gaps.extend(gap.or_else(|| {
            let mut paths = summary.files.keys().map(|name| folder.join(name));
            let lost = paths.find(|path| mail_outcomes_file::is_named_so(path) && !path.exists())?;
            Some(IncompleteEpoch { epoch: number, reason: format!("{} is missing", file_name(&lost)) })
        }));
        if !epoch.parts.is_empty() {
            epochs.push(epoch);
        }
    }
    let valid = epochs.iter().flat_map(|epoch| &epoch.parts).all(|part| part.problem.is_none());
    let revocations = revocations::verify(folder, trust)?;
    let valid = valid && revocations.as_ref().is_none_or(|revocations| revocations.problem.is_none());
    let (cluster, complete) = (trust.cluster().to_string(), gaps.is_empty());
    Ok(Report {
        version: VERSION,
        valid,
        complete,
        cluster,
        epochs,
        incomplete_epochs: gaps,
        revocations,
        lost_proofs: LostProofs::default(),
        old_data: None,
        unmerged: Vec::new(),
    })
}

/// Verifies the parts of one epoch, reading each once.
fn verify_log(
    epoch: &mut EpochBackupReport,
    parts: &[&LogSegment],
    trust: &Trust,
    progress: Progress<'_>,
) -> Result<(), Error> {
    // For each size at which a part begins: the logs of that size in the parts so far.
    let mut starts: BTreeMap<u64, Vec<MerkleFrontier>> =
        parts.iter().map(|part| (part.from(), Vec::new())).collect();
    let mut longest: Option<String> = None;
    for part in parts {
        let (file, from) = (file_name(&part.path), part.from());
        let continues = starts.get(&from).is_some_and(|logs| logs.contains(&part.header.log));
        let gap = match &longest {
            _ if from == 0 || continues => None,
            None => {
                Some(format!("the file starts at log record {from}, and the earlier records are missing"))
            }
            Some(before) if epoch.size < from => Some(format!(
                "log records {} to {from} are missing between {before} and this file",
                epoch.size
            )),
            Some(before) => Some(format!("the file does not continue the log in {before}")),
        };
        let mut observe = |log: &MerkleFrontier| {
            if let Some(logs) = starts.get_mut(&log.size()).filter(|logs| !logs.contains(log)) {
                logs.push(log.clone());
            }
        };
        let progress = |done, all| progress(&file, done, all);
        let report = evidence::open(&part.path)
            .and_then(|input| {
                evidence::verify_observed(input, trust, MemoryLimits::DEFAULT, &progress, &mut observe)
            })
            .map_err(|source| Error::Io { path: part.path.clone(), source })?;
        let problem = report.first_problem().or(gap);
        let (size, time) = report.log.map_or((from, None), |log| (log.size, log.time));
        if size >= epoch.size {
            (epoch.size, epoch.time, longest) = (size, time.or(epoch.time.take()), Some(file.clone()));
        }
        let node = part.header.node.clone();
        epoch.parts.push(VerifiedFile { file, node, from, size, records: None, bytes: part.bytes, problem });
    }
    Ok(())
}

/// Returns whether the records stand in for the log.
fn verify_records(
    epoch: &mut EpochBackupReport,
    path: &Path,
    trust: &Trust,
    progress: Progress<'_>,
) -> Result<bool, Error> {
    let bytes = fs::metadata(path).map_err(|source| Error::Io { path: path.to_owned(), source })?.len();
    let (file, mut done) = (file_name(path), 0);
    let mail_outcomes_file::VerifiedRecords { records, replaces_log, problem } =
        mail_outcomes_file::verify(path, trust, |_| {
            done += 1;
            progress(&file, done, 0);
        })?;
    epoch.records = epoch.records.max(records);
    epoch.parts.push(VerifiedFile {
        file,
        records: Some(records),
        bytes,
        problem,
        ..VerifiedFile::default()
    });
    Ok(replaces_log)
}
