//! Writes the verified files of a backup into a history store, and then what is readable in the damaged ones. The store
//! keeps the latter as records, and also each verdict after a hole in the log.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::path::Path;

use fairpost_node::store::{
    AppendPolicy, ArchivedLogEntry, PastEpochStore, StoredVerdictRecord, evidence_rank,
};
use fairpost_proto::cluster_config::View;
use fairpost_proto::evidence_log::{Entry, Record, VerdictEvidence, VerdictRecord};
use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::ids::{ExchangeId, Timestamp};
use fairpost_proto::trust::Trust;

use super::contents::Contents;
use super::false_erasures::FalseErasures;
use super::salvage::{Selection, salvage};
use super::segments::LogSegment;
use super::{Error, RestoreSummary, mail_outcomes_file};

/// Approximate number of entries, leaves or records per write.
const BATCH: usize = 1024;
/// Maximum number of leafless entries to fill in between two parts.
const MAX_SKIPPED: usize = 100_000;

pub(super) struct Import<'a> {
    history: &'a PastEpochStore,
    trust: &'a Trust,
    /// Gets the number of records that are done.
    advance: &'a dyn Fn(u64),
    done: u64,
    /// Whether the files may be from after a rollback, so that each verdict is looked up first.
    pub(super) is_wary: bool,
    /// The mails on which a file has another verdict than the store, which keeps its own.
    pub(super) contradicted: HashSet<ExchangeId>,
    /// The mails that some part has without a token.
    without_token: HashSet<ExchangeId>,
    /// The epochs for which damaged files have had records.
    pub(super) salvaged_epochs: BTreeSet<u32>,
    /// The damaged files that could not be read to their end.
    pub(super) unreadable: Vec<Error>,
}

impl<'a> Import<'a> {
    pub(super) fn new(history: &'a PastEpochStore, trust: &'a Trust, advance: &'a dyn Fn(u64)) -> Self {
        let (contradicted, without_token, salvaged_epochs, unreadable) = Default::default();
        Self {
            history,
            trust,
            advance,
            done: 0,
            is_wary: false,
            contradicted,
            without_token,
            salvaged_epochs,
            unreadable,
        }
    }

    /// Imports the epochs before `epoch`.
    pub(super) fn put_backup(
        &mut self,
        backup: &Contents<'_>,
        epoch: u32,
        summary: &mut RestoreSummary,
    ) -> Result<(), Error> {
        let forged = FalseErasures::in_backup(backup, None);
        summary.forged += forged.mails();
        let mut without_tokens = Vec::new();
        for view in (0..epoch).filter_map(|past| backup.trust.view_of(past)) {
            for part in backup.parts_of(view.epoch()) {
                without_tokens.extend(self.put_part(view, part)?.then_some((view, part)));
                summary.bytes += part.bytes;
            }
            for file in backup.records_of(view.epoch()) {
                self.put_records(view, &file.path, &forged)?;
            }
        }
        for path in backup.damaged_files()? {
            // Nothing has compared a damaged file with the others.
            self.is_wary = true;
            let failure = salvage(&path, backup.trust, Selection::default(), |records| {
                self.put_salvaged(records, epoch).map(|count| summary.salvaged += count)
            })?;
            self.unreadable.extend(failure);
        }
        // Outside its log the store keeps no votes without a token, which a later file may have brought.
        for (view, part) in without_tokens {
            let is_outside = part.header.size > self.history.state(view.epoch()).log_size;
            if is_outside || self.salvaged_epochs.contains(&view.epoch()) {
                self.put_part(view, part)?;
            }
        }
        Ok(())
    }

    /// How many mails of the imported logs have no token in the store.
    pub(super) fn count_open(&self) -> Result<u64, Error> {
        self.without_token.iter().map(|mail| Ok(u64::from(!self.history.has(mail)?))).sum()
    }

    /// Returns how many of the records have added something.
    fn put_salvaged(&mut self, records: Vec<VerdictRecord>, epoch: u32) -> Result<u64, Error> {
        let mut new = BTreeMap::<u32, Vec<_>>::new();
        for record in records.into_iter().filter(|record| record.epoch < epoch) {
            self.salvaged_epochs.insert(record.epoch);
            match self.history.find(self.trust, &record.leaf.exchange)? {
                Some(known) if known.leaf.verdict != record.leaf.verdict => {
                    self.contradicted.insert(record.leaf.exchange);
                }
                // That includes a forged erasure, which the known evidence refutes.
                Some(known) if evidence_rank(&known) >= evidence_rank(&record) => {}
                _ => new.entry(record.epoch).or_default().push(record),
            }
        }
        let count = new.values().map(Vec::len).sum::<usize>() as u64;
        for (view, records) in
            new.into_iter().filter_map(|(epoch, it)| Some((self.trust.view_of(epoch)?, it)))
        {
            self.history.put_records(view, records)?;
        }
        Ok(count)
    }

    fn count_record(&mut self) {
        self.done += 1;
        (self.advance)(self.done);
    }

    fn contradicts(&mut self, leaf: &Leaf) -> Result<bool, Error> {
        let known = if self.is_wary { self.history.find(self.trust, &leaf.exchange)? } else { None };
        let contradicts = known.is_some_and(|known| known.leaf.verdict != leaf.verdict);
        self.contradicted.extend(contradicts.then_some(leaf.exchange));
        Ok(contradicts)
    }

    /// Returns whether a leaf has no token.
    fn put_part(&mut self, view: &View, part: &LogSegment) -> Result<bool, Error> {
        let (mut reader, append) = (part.open()?, AppendPolicy::From(&part.header.node));
        put_skipped(self.history, view, part)?;
        let (mut entries, mut size, mut open) = (Vec::<ArchivedLogEntry>::new(), 0, false);
        while let Some(record) = reader.next_encoded().map_err(|source| part.failed(source))? {
            match (record, entries.last_mut()) {
                (Record::Entry(entry), _) => entries.push(ArchivedLogEntry { entry, kept: Vec::new() }),
                (Record::Kept(kept), Some(last)) => {
                    let VerdictEvidence { nro, evidence, dropped, mut token, acknowledgements, .. } = kept;
                    match last.entry.leaves.get(last.kept.len()) {
                        Some(leaf) if token.is_none() => {
                            self.without_token.insert(leaf.exchange);
                            open = true;
                        }
                        Some(leaf) if self.contradicts(leaf)? => token = None,
                        _ => {}
                    }
                    last.kept.push(StoredVerdictRecord { nro, evidence, dropped, token, acknowledgements });
                    self.count_record();
                }
                _ => {}
            }
            size += 1;
            if size >= BATCH && reader.position().is_whole() {
                self.history.put_entries(view, append, std::mem::take(&mut entries))?;
                size = 0;
            }
        }
        self.history.put_entries(view, append, entries)?;
        Ok(open)
    }

    fn put_records(&mut self, view: &View, path: &Path, forged: &FalseErasures) -> Result<(), Error> {
        let mut batch = Vec::new();
        mail_outcomes_file::read(path, |record| {
            if !forged.contains(&record) && !self.contradicts(&record.leaf)? {
                batch.push(record);
            }
            if batch.len() >= BATCH {
                self.history.put_records(view, std::mem::take(&mut batch))?;
            }
            self.count_record();
            Ok(())
        })?;
        Ok(self.history.put_records(view, batch)?)
    }
}

/// A part begins with the entry of its first leaf, so entries that decided nothing may be missing before it. Without
/// them it would not continue the stored log.
fn put_skipped(history: &PastEpochStore, view: &View, part: &LogSegment) -> Result<(), Error> {
    let (epoch, state) = (view.epoch(), history.state(view.epoch()));
    let (log_size, log_root) = (part.from(), part.header.log.root());
    if (state.log_size, state.log_root()) != (log_size, log_root) {
        return Ok(());
    }
    let time = history.entry(epoch, state.sequence)?.map_or(Timestamp::EPOCH, |entry| entry.time);
    // The number is not signed, so it must not make the restore write without end.
    let skipped =
        (state.sequence + 1..=part.header.sequence).take(MAX_SKIPPED).map(|sequence| ArchivedLogEntry {
            entry: Entry { sequence, time, log_size, log_root, leaves: Vec::new(), votes: Vec::new() },
            kept: Vec::new(),
        });
    history.put_entries(view, AppendPolicy::From(&part.header.node), skipped.collect())?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use fairpost_fixtures::vectors::{bytes, vectors};
    use fairpost_node::store::MemoryBudget;
    use fairpost_proto::evidence_log::{Header, Reader, Writer};

    use super::*;

    #[test]
    fn parts_continue_across_entries_without_leaves() {
        let ((logs, trust), folder) = (vectors("evidence_log.json"), tempfile::tempdir().unwrap());
        // Its second entry has no leaf.
        let log = bytes(&logs[0]["log"]);
        let mut reader = Reader::new(log.as_slice());
        let whole = reader.header().unwrap();
        let history = PastEpochStore::open(folder.path(), &MemoryBudget::default()).unwrap();
        for (until, size) in [(1, 4), (2, 4), (3, 6)] {
            let (sequence, log) = (reader.position().sequence, reader.position().log.clone());
            let mut writer = Writer::new(Vec::new());
            writer.put(&Header { sequence, log, until, size, ..whole.clone() }.to_bytes()).unwrap();
            while reader.whole().sequence < until {
                writer.put(&reader.next().unwrap().unwrap().to_bytes()).unwrap();
            }
            if until != 2 {
                let path = folder.path().join("part");
                std::fs::write(&path, writer.finish().unwrap()).unwrap();
                Import::new(&history, &trust, &|_| ())
                    .put_part(trust.view(), &LogSegment::read(&path).unwrap())
                    .unwrap();
            }
        }
        assert_eq!((history.state(0).log_size, history.state(0).records), (6, 0));
    }
}
