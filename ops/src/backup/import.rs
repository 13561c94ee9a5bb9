//! Writes the verified files of a backup into a history store, and then what is readable in the damaged ones. The store
//! keeps the latter as records, and also each verdict after a hole in the log.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::path::Path;

use fairpost_node::store::{AppendPolicy, ArchivedLogEntry, PastEpochStore, StoredVerdictRecord};
use fairpost_proto::cluster_config::View;
use fairpost_proto::evidence_log::{Entry, Record, VerdictEvidence, VerdictRecord};
use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::ids::{ExchangeId, Timestamp};
use fairpost_proto::trust::Trust;
use fairpost_witness::records::evidence_rank;

use super::contents::Contents;
use super::false_erasures::ForgedErasureRecords;
use super::salvage::{Selection, salvage};
use super::segments::LogSegment;
use super::{Error, RestoreSummary, mail_outcomes_file};

/// Approximate number of entries, leaves or records per write.
const WRITE_BATCH_SIZE: usize = 1024;
/// Maximum number of leafless entries to fill in between two segments.
const MAX_SKIPPED_ENTRIES: usize = 100_000;

pub(super) struct Import<'a> {
    history: &'a PastEpochStore,
    trust: &'a Trust,
    /// Gets the number of records that are done.
    report_progress: &'a dyn Fn(u64),
    processed_records: u64,
    /// Whether the files may be from after a rollback, so that each verdict is looked up first.
    pub(super) checks_conflicts: bool,
    /// The mails on which a file has another verdict than the store, which keeps its own.
    pub(super) conflicting_mails: HashSet<ExchangeId>,
    /// The mails that some segment has without a token.
    mails_without_token: HashSet<ExchangeId>,
    /// The epochs for which damaged files have had records.
    pub(super) salvaged_epochs: BTreeSet<u32>,
    /// The damaged files that could not be read to their end.
    pub(super) read_errors: Vec<Error>,
}

impl<'a> Import<'a> {
    pub(super) fn new(
        history: &'a PastEpochStore,
        trust: &'a Trust,
        report_progress: &'a dyn Fn(u64),
    ) -> Self {
        let (conflicting_mails, mails_without_token, salvaged_epochs, read_errors) = Default::default();
        Self {
            history,
            trust,
            report_progress,
            processed_records: 0,
            checks_conflicts: false,
            conflicting_mails,
            mails_without_token,
            salvaged_epochs,
            read_errors,
        }
    }

    /// Imports the epochs before `epoch`.
    pub(super) fn import_backup(
        &mut self,
        backup: &Contents<'_>,
        epoch: u32,
        summary: &mut RestoreSummary,
    ) -> Result<(), Error> {
        let forged = ForgedErasureRecords::in_backup(backup, None);
        summary.forged += forged.mail_count();
        let mut segments_lacking_tokens = Vec::new();
        for view in (0..epoch).filter_map(|past| backup.trust.view_of(past)) {
            for segment in backup.segments_of(view.epoch()) {
                segments_lacking_tokens
                    .extend(self.import_segment(view, segment)?.then_some((view, segment)));
                summary.bytes += segment.bytes;
            }
            for file in backup.record_files_of(view.epoch()) {
                self.import_records(view, &file.path, &forged)?;
            }
        }
        for path in backup.damaged_files()? {
            // A save never checks a damaged file's verdicts for conflicts with the other files.
            self.checks_conflicts = true;
            let failure = salvage(&path, backup.trust, Selection::default(), |records| {
                self.import_salvaged(records, epoch).map(|count| summary.salvaged += count)
            })?;
            self.read_errors.extend(failure);
        }
        // Beyond its log, the store discards votes that have no token. A later file may have supplied the token, so
        // import these segments again.
        for (view, segment) in segments_lacking_tokens {
            let exceeds_stored_log = segment.header.size > self.history.state(view.epoch()).log_size;
            if exceeds_stored_log || self.salvaged_epochs.contains(&view.epoch()) {
                self.import_segment(view, segment)?;
            }
        }
        Ok(())
    }

    /// How many mails of the imported logs have no token in the store.
    pub(super) fn count_mails_without_token(&self) -> Result<u64, Error> {
        self.mails_without_token.iter().map(|mail| Ok(u64::from(!self.history.has(mail)?))).sum()
    }

    /// Imports records recovered from damaged files, for the epochs before `epoch`. Returns how many were new to the
    /// store, or more complete than its own.
    fn import_salvaged(&mut self, records: Vec<VerdictRecord>, epoch: u32) -> Result<u64, Error> {
        let mut new_records = BTreeMap::<u32, Vec<_>>::new();
        for record in records.into_iter().filter(|record| record.epoch < epoch) {
            self.salvaged_epochs.insert(record.epoch);
            match self.history.find(self.trust, &record.leaf.exchange)? {
                Some(stored) if stored.leaf.verdict != record.leaf.verdict => {
                    self.conflicting_mails.insert(record.leaf.exchange);
                }
                // This also skips a forged erasure, which the stored evidence refutes.
                Some(stored) if evidence_rank(&stored) >= evidence_rank(&record) => {}
                _ => new_records.entry(record.epoch).or_default().push(record),
            }
        }
        let count = new_records.values().map(Vec::len).sum::<usize>() as u64;
        for (view, records) in
            new_records.into_iter().filter_map(|(epoch, records)| Some((self.trust.view_of(epoch)?, records)))
        {
            self.history.put_records(view, records)?;
        }
        Ok(count)
    }

    fn count_record(&mut self) {
        self.processed_records += 1;
        (self.report_progress)(self.processed_records);
    }

    fn detect_conflict(&mut self, leaf: &Leaf) -> Result<bool, Error> {
        let stored =
            if self.checks_conflicts { self.history.find(self.trust, &leaf.exchange)? } else { None };
        let is_conflicting = stored.is_some_and(|stored| stored.leaf.verdict != leaf.verdict);
        self.conflicting_mails.extend(is_conflicting.then_some(leaf.exchange));
        Ok(is_conflicting)
    }

    /// Imports a segment's entries with each leaf's evidence (`Kept`). Returns whether any leaf has no token.
    fn import_segment(&mut self, view: &View, segment: &LogSegment) -> Result<bool, Error> {
        let mut reader = segment.open()?;
        let policy = AppendPolicy::ExtendFrom(&segment.header.node);
        fill_skipped_entries(self.history, view, segment)?;
        let mut entries = Vec::<ArchivedLogEntry>::new();
        let mut batch_size = 0;
        let mut lacks_token = false;
        while let Some(record) = reader.next_encoded().map_err(|source| segment.parse_error(source))? {
            match (record, entries.last_mut()) {
                (Record::Entry(entry), _) => entries.push(ArchivedLogEntry { entry, kept: Vec::new() }),
                (Record::Kept(verdict_evidence), Some(last)) => {
                    let VerdictEvidence { nro, evidence, dropped, mut token, acknowledgements, .. } =
                        verdict_evidence;
                    match last.entry.leaves.get(last.kept.len()) {
                        Some(leaf) if token.is_none() => {
                            self.mails_without_token.insert(leaf.exchange);
                            lacks_token = true;
                        }
                        Some(leaf) if self.detect_conflict(leaf)? => token = None,
                        _ => {}
                    }
                    last.kept.push(StoredVerdictRecord { nro, evidence, dropped, token, acknowledgements });
                    self.count_record();
                }
                _ => {}
            }
            batch_size += 1;
            if batch_size >= WRITE_BATCH_SIZE && reader.position().is_whole() {
                self.history.put_entries(view, policy, std::mem::take(&mut entries))?;
                batch_size = 0;
            }
        }
        self.history.put_entries(view, policy, entries)?;
        Ok(lacks_token)
    }

    fn import_records(
        &mut self,
        view: &View,
        path: &Path,
        forged: &ForgedErasureRecords,
    ) -> Result<(), Error> {
        let mut batch = Vec::new();
        mail_outcomes_file::read(path, |record| {
            if !forged.contains(&record) && !self.detect_conflict(&record.leaf)? {
                batch.push(record);
            }
            if batch.len() >= WRITE_BATCH_SIZE {
                self.history.put_records(view, std::mem::take(&mut batch))?;
            }
            self.count_record();
            Ok(())
        })?;
        Ok(self.history.put_records(view, batch)?)
    }
}

/// A segment begins with the entry of its first leaf, so entries without leaves may be missing before it. Without them
/// it would not continue the stored log.
fn fill_skipped_entries(history: &PastEpochStore, view: &View, segment: &LogSegment) -> Result<(), Error> {
    let (epoch, state) = (view.epoch(), history.state(view.epoch()));
    let (log_size, log_root) = (segment.from(), segment.header.log.root());
    if (state.log_size, state.log_root()) != (log_size, log_root) {
        return Ok(());
    }
    let time = history.entry(epoch, state.sequence)?.map_or(Timestamp::EPOCH, |entry| entry.time);
    // The header's sequence is not signed, so a forged one must not make the restore write endlessly.
    let skipped = (state.sequence + 1..=segment.header.sequence).take(MAX_SKIPPED_ENTRIES).map(|sequence| {
        ArchivedLogEntry {
            entry: Entry { sequence, time, log_size, log_root, leaves: Vec::new(), votes: Vec::new() },
            kept: Vec::new(),
        }
    });
    history.put_entries(view, AppendPolicy::ExtendFrom(&segment.header.node), skipped.collect())?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use fairpost_fixtures::vectors::{bytes, vectors};
    use fairpost_node::store::MemoryBudget;
    use fairpost_proto::evidence_log::{Header, Reader, Writer};

    use super::*;

    #[test]
    fn segments_continue_across_entries_without_leaves() {
        let ((logs, trust), folder) = (vectors("evidence_log.json"), tempfile::tempdir().unwrap());
        // Its second entry has no leaf.
        let log = bytes(&logs[0]["log"]);
        let mut reader = Reader::new(log.as_slice());
        let header = reader.header().unwrap();
        let history = PastEpochStore::open(folder.path(), &MemoryBudget::default()).unwrap();
        for (until, size) in [(1, 4), (2, 4), (3, 6)] {
            let (sequence, log) = (reader.position().sequence, reader.position().log.clone());
            let mut writer = Writer::new(Vec::new());
            writer.put(&Header { sequence, log, until, size, ..header.clone() }.to_bytes()).unwrap();
            while reader.whole().sequence < until {
                writer.put(&reader.next().unwrap().unwrap().to_bytes()).unwrap();
            }
            if until != 2 {
                let path = folder.path().join("part");
                std::fs::write(&path, writer.finish().unwrap()).unwrap();
                Import::new(&history, &trust, &|_| ())
                    .import_segment(trust.view(), &LogSegment::read(&path).unwrap())
                    .unwrap();
            }
        }
        assert_eq!((history.state(0).log_size, history.state(0).records), (6, 0));
    }

    #[test]
    fn a_truncated_segment_is_named_in_the_error() {
        let ((logs, trust), folder) = (vectors("evidence_log.json"), tempfile::tempdir().unwrap());
        let (log, path) = (bytes(&logs[0]["log"]), folder.path().join("part"));
        let history = PastEpochStore::open(folder.path(), &MemoryBudget::default()).unwrap();
        std::fs::write(&path, &log[..log.len() - 1]).unwrap();
        let error = Import::new(&history, &trust, &|_| ())
            .import_segment(trust.view(), &LogSegment::read(&path).unwrap())
            .unwrap_err();
        assert!(matches!(&error, Error::Part { path: found, .. } if *found == path), "{error}");
    }
}
