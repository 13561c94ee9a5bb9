//! Formats backup reports as text.

use std::path::Path;

use super::save::SavedEpoch;
use super::segments::{file_name, parts};
use super::verify::Report;
use super::{ADVICE, Error, mail_outcomes_file};
use crate::table;

/// Lists the files in a backup directory from their headers, without verifying them.
///
/// # Errors
///
/// If a file's header cannot be read.
pub fn listed(folder: &Path) -> Result<String, Error> {
    let mut rows = vec![["EPOCH", "FROM LEAF", "TO", "BYTES", "SERVER", "FILE"].map(str::to_owned)];
    rows.extend(parts(folder)?.iter().map(|segment| {
        let (header, from) = (&segment.header, segment.from());
        let numbers =
            [u64::from(header.epoch), from, header.size, segment.bytes].map(|number| number.to_string());
        let [epoch, from, to, bytes] = numbers;
        [epoch, from, to, bytes, header.node.clone(), file_name(&segment.path)]
    }));
    for (epoch, path) in mail_outcomes_file::files(folder)? {
        let bytes = path.metadata().map_err(|source| Error::Io { path: path.clone(), source })?.len();
        rows.push([
            epoch.to_string(),
            "-".into(),
            "-".into(),
            bytes.to_string(),
            "-".into(),
            file_name(&path),
        ]);
    }
    Ok(table::text(rows))
}

/// Formats what was saved of one epoch.
pub fn saved_lines(epoch: u32, saved: &SavedEpoch) -> String {
    let SavedEpoch { size, records, new: new_files, gap, is_acknowledged, repaired, skipped } = saved;
    let mut text = String::new();
    text.extend(skipped.iter().map(|reason| format!("epoch {epoch}: skipped a member: {reason}\n")));
    for file in new_files {
        let (path, node, bytes) = (file.path.display(), &file.node, file.bytes);
        text.push_str(&match file.leaves {
            Some(new_leaves) => format!(
                "{path}: {new_leaves} new log records of epoch {epoch} from {node}, {size} in all; {bytes} bytes\n"
            ),
            None => {
                format!("{path}: {} verdict records of epoch {epoch} from {node}; {bytes} bytes\n", file.records)
            }
        });
    }
    text.extend(repaired.iter().map(|line| format!("{line}\n")));
    if let Some(gap) = gap {
        text.push_str(&gap.line(*is_acknowledged));
    } else if new_files.is_empty() {
        text.push_str(&format!(
            "nothing is new: all {size} log records{} of epoch {epoch} are already saved\n",
            records_suffix(*records)
        ));
    }
    text
}

fn records_suffix(records: u64) -> String {
    if records == 0 { String::new() } else { format!(" and {records} verdict records") }
}

/// Formats the verification report.
pub fn table(report: &Report) -> String {
    let mut text = format!("cluster  {}\n\n", report.cluster);
    let mut rows = vec![["FILE", "FROM LEAF", "TO", "HOLDS"].map(str::to_owned)];
    for file in report.epochs.iter().flat_map(|epoch| &epoch.parts) {
        let problem = file.problem.clone().unwrap_or_else(|| "yes".into());
        let leaf = |index: u64| if file.records.is_some() { "-".to_owned() } else { index.to_string() };
        rows.push([file.file.clone(), leaf(file.from), leaf(file.size), problem]);
    }
    text.push_str(&table::text(rows));
    for epoch in &report.epochs {
        let until = epoch.time.as_ref().map(|time| format!(", up to {time}")).unwrap_or_default();
        text.push_str(&format!(
            "\nepoch {}: {} leaves{}{until}",
            epoch.epoch,
            epoch.size,
            records_suffix(epoch.records)
        ));
    }
    if let Some(revocations) = &report.revocations {
        let outcome = revocations.problem.clone().unwrap_or_else(|| revocations.count.to_string());
        text.push_str(&format!("\nrevocations: {outcome}"));
    }
    text.push('\n');
    text.extend(report.incomplete_epochs.iter().map(|gap| gap.line(false)));
    text.extend(report.acknowledged_gaps.iter().map(|gap| gap.line(true)));
    text.extend(report.problems.iter().map(|problem| format!("{problem}\n")));
    text.extend(report.missing_files.iter().flatten().map(|name| format!("{name} is missing\n")));
    if report.missing_files.is_none() {
        text.push_str("the backup has no list of its files, so check the dates above\n");
    }
    let lacks_files = report.missing_files.as_ref().is_some_and(|names| !names.is_empty());
    if !report.valid || lacks_files || !report.incomplete_epochs.is_empty() {
        text.push_str(&format!(
            "`fairpostctl backup save` fetches again what a server still has: {ADVICE}\n"
        ));
    }
    text.push_str(&format!("\n{}", report.lost_proofs));
    text.extend(report.old_data.iter().map(ToString::to_string));
    text.push_str(&super::unmerged_lines(&report.unmerged));
    text.push_str(match (report.valid, report.complete) {
        (true, true) => "the backup is valid\n",
        (true, false) if lacks_files => "incomplete: files of the backup are missing\n",
        (true, false) if report.incomplete_epochs.is_empty() => {
            "incomplete: its files are valid, but proofs are missing\n"
        }
        (true, false) => "incomplete: its files are valid, but epochs are missing\n",
        (false, _) => "the backup is NOT valid\n",
    });
    text
}
