//! Audits the whole cluster: verifies every member's copy of every epoch, and compares the copies.
//!
//! # Specification
//!
//! Each log is verified on all cores, as by `fairpostctl evidence verify`, except for a leaf's token and statements if
//! a valid log has had the same. Then the logs of one epoch are read in lockstep, and at each entry:
//!
//! - All logs must have the same leaves, size and root. Where they **diverge**, the report shows which server has which
//!   version, and which root a quorum signed. A log that starts later than the others must continue from a root that
//!   one of them has; if none is long enough, it is reported as **apart** and not compared.
//! - Signing two roots for one size, two leaves for one exchange in one round, or (as a cluster) two tokens for one
//!   exchange yields a proof of misconduct, which is verified before it is reported.
//!
//! Verdict records are verified one by one. The searches for conflicting tokens and for false erasures cover all epochs
//! and files.
//!
//! Accusations between servers are reported as unverified claims; only a proof convicts.
//!
//! | exit | when |
//! |---|---|
//! | 0 | all logs are valid and agree, up to the shortest |
//! | 1 | a file can't be read |
//! | 2 | some logs could not be fetched or compared, an epoch or proofs are missing, or none was freshly fetched |
//! | 4 | a log is invalid, servers contradict each other, or misconduct is proven |
//! | 75 | no server answered |
//!
//! # Relies on
//!
//! Disk space for the fetched logs. Memory use is about 50 bytes per leaf of each log of one epoch, and 40 per exchange
//! with a token.
//!
//! # Guarantees
//!
//! Adding logs never removes a conviction: a Byzantine server can't hide anything by what it writes into its own log
//! (`vote_equivocation.rs`; test `adding_a_log_never_removes_a_conviction`). The time spent on a log is linear in its
//! size, whatever it contains (test `many_leaves_for_one_exchange_do_not_stall_the_audit`).

mod compare;
mod conflicting_mail_outcomes;
mod fetch;
mod log_reader;
mod render;
mod report;
mod vote_equivocation;

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use fairpost_proto::evidence_log::Reader;
use fairpost_proto::ids::ClusterId;
use fairpost_proto::misconduct::Misconduct;
use fairpost_proto::trust::Trust;

pub use compare::{AgreeingLogGroup, LogDivergence, ProvenMisconduct};
pub use fetch::{FetchedLogs, LogDirectory, fetch};
pub use render::table;
pub use report::{AuditResult, AuditedEpoch, AuditedLog, MissingLog, RecordFileResult, Report};

use crate::backup::false_erasures::ForgedErasureRecords;
use crate::backup::mail_outcomes_file;
use crate::evidence::{IncompleteEpoch, VerifiedTokens};
use compare::{LogComparator, LogComparison};
use conflicting_mail_outcomes::ConflictingVerdictDetector;
use log_reader::LogReader;

/// A log to audit, or a file of verdict records.
#[derive(Clone, Debug)]
pub struct AuditInput {
    /// The name in the report: that of the node or of the file.
    pub name: String,
    pub path: PathBuf,
    /// The node that the log must come from, if known.
    pub node: Option<String>,
}

/// An I/O error on a log file, which says nothing about the log's validity.
#[derive(Debug, thiserror::Error)]
#[error("{path}: {source}")]
pub struct Error {
    pub path: PathBuf,
    pub source: io::Error,
}

/// Audits the files, epoch by epoch. Calls `progress` with the number of leaves processed.
///
/// # Errors
///
/// If a file cannot be read. Problems with the contents go into the report instead.
pub fn audit(trust: &Trust, sources: &[AuditInput], progress: &dyn Fn(u64)) -> Result<Report, Error> {
    let header_if_same_cluster = |source: &AuditInput| {
        read_cluster_and_epoch(&source.path).filter(|(cluster, _)| *cluster == trust.cluster())
    };
    let epochs: Vec<Option<u32>> =
        sources.iter().map(|source| Some(header_if_same_cluster(source)?.1)).collect();
    let max_epoch = trust.view().epoch();
    // A file that is of no epoch of this cluster is reported with the newest one that is audited.
    let newest =
        epochs.iter().flatten().copied().filter(|epoch| *epoch <= max_epoch).max().unwrap_or(max_epoch);
    let mut sources_by_epoch = BTreeMap::from([(newest, Vec::new())]);
    let mut gaps = Vec::new();
    for (source, epoch) in sources.iter().zip(epochs) {
        match epoch.unwrap_or(newest) {
            epoch if epoch <= max_epoch => sources_by_epoch.entry(epoch).or_default().push(source.clone()),
            epoch => {
                let reason = format!(
                    "{} was not verified, because the trust file only covers epochs up to {max_epoch}: get the newest \
                     trust file with `fairpostctl change fetch`, or from an operator",
                    source.name
                );
                gaps.push(IncompleteEpoch { epoch, reason });
            }
        }
    }
    let sources_by_epoch = sources_by_epoch.into_iter().rev().map(|(epoch, sources)| FetchedLogs {
        epoch,
        sources,
        ..FetchedLogs::default()
    });
    audit_epochs(trust, &sources_by_epoch.collect::<Vec<_>>(), gaps, progress)
}

/// Audits what was fetched, the newest epoch first.
///
/// # Errors
///
/// As [`audit`].
pub fn audit_fetched(trust: &Trust, epochs: &[FetchedLogs], progress: &dyn Fn(u64)) -> Result<Report, Error> {
    audit_epochs(trust, epochs, Vec::new(), progress)
}

/// The cluster and the epoch in a file's header.
fn read_cluster_and_epoch(path: &Path) -> Option<(ClusterId, u32)> {
    if mail_outcomes_file::is_verdict_file(path) {
        return mail_outcomes_file::Reader::open(path)
            .ok()
            .map(|reader| (reader.header.cluster, reader.header.epoch));
    }
    Reader::new(File::open(path).ok()?).header().ok().map(|header| (header.cluster, header.epoch))
}

fn audit_epochs(
    trust: &Trust,
    epochs: &[FetchedLogs],
    mut gaps: Vec<IncompleteEpoch>,
    progress: &dyn Fn(u64),
) -> Result<Report, Error> {
    let mut conflict_detector = ConflictingVerdictDetector::default();
    let mut audited = Vec::new();
    let mut convicted = Vec::new();
    for fetched in epochs {
        let (record_files, log_files): (Vec<_>, Vec<_>) =
            fetched.sources.iter().partition(|source| mail_outcomes_file::is_verdict_file(&source.path));
        let (logs, mut comparison) =
            compare_logs(trust, fetched.epoch, &log_files, &mut conflict_detector, progress)?;
        let records =
            record_files.into_iter().map(|source| verify_records(trust, source, &mut conflict_detector));
        let records = records.collect::<Result<_, _>>()?;
        convicted.append(&mut comparison.convicted);
        let epoch = AuditedEpoch::new(fetched, logs, records, comparison);
        gaps.extend(epoch.gap(trust, fetched));
        audited.push(epoch);
    }
    mark_false_erasures(trust, epochs, &mut audited);
    let conflicting_tokens =
        conflict_detector.find_conflicting_tokens(trust, epochs.iter().flat_map(|fetched| &fetched.sources));
    let proof = conflicting_tokens.map(|equivocation| Misconduct::new(trust.clone(), equivocation));
    convicted.extend(proof.and_then(|proof| ProvenMisconduct::of(trust, &proof, "the logs")));
    Ok(Report::new(trust, audited, gaps, convicted))
}

/// Marks a file as invalid if it claims that evidence was erased before its retention period had ended.
fn mark_false_erasures(trust: &Trust, epochs: &[FetchedLogs], audited: &mut [AuditedEpoch]) {
    let (mut files_with_signed_size, mut problems) = (Vec::new(), Vec::new());
    for (fetched, epoch) in epochs.iter().zip(audited.iter_mut()) {
        let paths = fetched.sources.iter().map(|source| source.path.as_path());
        let (records, logs): (Vec<_>, Vec<_>) =
            paths.partition(|path| mail_outcomes_file::is_verdict_file(path));
        for (path, result) in records.into_iter().zip(&mut epoch.records) {
            files_with_signed_size.push((path, 0));
            problems.push(&mut result.problem);
        }
        for (path, AuditedLog { verification, .. }) in logs.into_iter().zip(&mut epoch.logs) {
            // Only leaves that no signature covers (`unproven`) can be forged. `vouched` is the last checkpoint.
            if let Some(log) = verification.log.as_ref().filter(|log| log.unproven > 0) {
                files_with_signed_size
                    .push((path, log.vouched.as_ref().map_or(0, |checkpoint| checkpoint.size)));
                problems.push(&mut verification.problem);
            }
        }
    }
    let all_paths = epochs.iter().flat_map(|fetched| &fetched.sources).map(|source| source.path.as_path());
    let false_erasures =
        ForgedErasureRecords::find(trust, &files_with_signed_size, &Vec::from_iter(all_paths));
    for ((path, _), problem) in files_with_signed_size.into_iter().zip(problems) {
        *problem = problem.take().or_else(|| false_erasures.problems.get(path).cloned());
    }
    for log in audited.iter_mut().flat_map(|epoch| &mut epoch.logs) {
        log.verification.valid &= log.verification.problem.is_none();
    }
}

fn compare_logs(
    trust: &Trust,
    epoch: u32,
    sources: &[&AuditInput],
    conflict_detector: &mut ConflictingVerdictDetector,
    progress: &dyn Fn(u64),
) -> Result<(Vec<AuditedLog>, LogComparison), Error> {
    let mut verified = VerifiedTokens::default();
    let logs = sources.iter().map(move |source| LogReader::open(source, trust, &mut verified, progress));
    let mut logs = logs.collect::<Result<Vec<_>, _>>()?;
    let mut comparator = LogComparator::new(trust, epoch);
    comparator.add_log_starts(logs.iter().filter_map(LogReader::starting_point).collect());
    for log in &mut logs {
        log.advance()?;
    }
    while let Some(sequence) = logs.iter().filter_map(LogReader::sequence).min() {
        let entries = logs.iter().filter(|log| log.sequence() == Some(sequence));
        let entries: Vec<_> = entries.filter_map(|log| Some((log.name(), log.current_entry()?))).collect();
        comparator.compare_entries(sequence, &entries);
        entries.iter().take(1).for_each(|(_, audited)| progress(audited.entry.log_size));
        let leaves =
            entries.iter().flat_map(|(_, audited)| audited.entry.leaves.iter().zip(&audited.has_token));
        leaves.filter(|(_, has_token)| **has_token).for_each(|(leaf, _)| conflict_detector.add(leaf));
        for log in logs.iter_mut().filter(|log| log.sequence() == Some(sequence)) {
            log.advance()?;
        }
    }
    Ok((logs.into_iter().map(LogReader::finish).collect(), comparator.finish()))
}

fn verify_records(
    trust: &Trust,
    source: &AuditInput,
    conflict_detector: &mut ConflictingVerdictDetector,
) -> Result<RecordFileResult, Error> {
    let verified =
        mail_outcomes_file::verify(&source.path, trust, |record| conflict_detector.add(&record.leaf));
    let mail_outcomes_file::VerifiedRecords { records, replaces_log, problem } =
        verified.map_err(|error| {
            let cause = match error {
                crate::backup::Error::Io { source, .. } => source,
                other => io::Error::other(other),
            };
            Error { path: source.path.clone(), source: cause }
        })?;
    Ok(RecordFileResult { name: source.name.clone(), records, replaces_log, problem })
}

#[cfg(test)]
mod tests;
