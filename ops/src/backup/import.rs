//! Writes the verified files of a backup into a history store. After a hole in the log, the store keeps each verdict as
//! a record.

use std::collections::HashSet;
use std::path::Path;

use fairpost_node::store::{AppendPolicy, ArchivedLogEntry, PastEpochStore, StoredVerdictRecord};
use fairpost_proto::cluster_config::View;
use fairpost_proto::evidence_log::{Entry, Record, VerdictEvidence};
use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::ids::{ExchangeId, Timestamp};
use fairpost_proto::trust::Trust;

use super::contents::Contents;
use super::false_erasures::FalseErasures;
use super::segments::{LogSegment, file_name};
use super::{Error, RestoreSummary, mail_outcomes_file};
use crate::evidence::Progress;

/// Approximate number of entries, leaves or records per write.
const BATCH: usize = 1024;
/// Maximum number of leafless entries to fill in between two parts.
const MAX_SKIPPED: usize = 100_000;

pub(super) struct Import<'a> {
    pub(super) history: &'a PastEpochStore,
    pub(super) trust: &'a Trust,
    pub(super) progress: Progress<'a>,
    /// Whether the files may be from after a rollback, so that each verdict is looked up first.
    pub(super) is_wary: bool,
    /// The mails on which a file has another verdict than the store, which keeps its own.
    pub(super) contradicted: HashSet<ExchangeId>,
}

impl Import<'_> {
    /// Imports the epochs before `epoch`.
    pub(super) fn put_backup(
        &mut self,
        backup: &Contents<'_>,
        epoch: u32,
        summary: &mut RestoreSummary,
    ) -> Result<(), Error> {
        let forged = FalseErasures::in_backup(backup, None);
        summary.forged += forged.mails();
        for view in (0..epoch).filter_map(|past| backup.trust.view_of(past)) {
            let mut without_tokens = Vec::new();
            for part in backup.parts_of(view.epoch()) {
                let open = self.put_part(view, part)?;
                without_tokens.extend((open > 0).then_some(part));
                summary.open += open;
                summary.bytes += part.bytes;
            }
            for file in backup.records_of(view.epoch()) {
                self.put_records(view, &file.path, &forged)?;
            }
            // Outside its log the store keeps no votes without a token, which a later file may have brought.
            let log_size = self.history.state(view.epoch()).log_size;
            for part in without_tokens.into_iter().filter(|part| part.header.size > log_size) {
                self.put_part(view, part)?;
            }
        }
        Ok(())
    }

    fn contradicts(&mut self, leaf: &Leaf) -> Result<bool, Error> {
        let known = if self.is_wary { self.history.find(self.trust, &leaf.exchange)? } else { None };
        let contradicts = known.is_some_and(|known| known.leaf.verdict != leaf.verdict);
        self.contradicted.extend(contradicts.then_some(leaf.exchange));
        Ok(contradicts)
    }

    /// Returns how many of its leaves have no token.
    fn put_part(&mut self, view: &View, part: &LogSegment) -> Result<u64, Error> {
        let (mut reader, append) = (part.open()?, AppendPolicy::From(&part.header.node));
        put_skipped(self.history, view, part)?;
        let label = format!("restoring {}", file_name(&part.path));
        let (mut entries, mut size, mut open) = (Vec::<ArchivedLogEntry>::new(), 0, 0);
        while let Some(record) = reader.next_encoded().map_err(|source| part.failed(source))? {
            match (record, entries.last_mut()) {
                (Record::Entry(entry), _) => entries.push(ArchivedLogEntry { entry, kept: Vec::new() }),
                (Record::Kept(kept), Some(last)) => {
                    let VerdictEvidence { index, nro, evidence, dropped, mut token, acknowledgements } = kept;
                    open += u64::from(token.is_none());
                    if let Some(leaf) = last.entry.leaves.get(last.kept.len()).filter(|_| token.is_some())
                        && self.contradicts(leaf)?
                    {
                        token = None;
                    }
                    last.kept.push(StoredVerdictRecord { nro, evidence, dropped, token, acknowledgements });
                    (self.progress)(&label, index, part.header.size);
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
        let label = format!("restoring {}", file_name(path));
        let (mut batch, mut done) = (Vec::new(), 0);
        mail_outcomes_file::read(path, |record| {
            if !forged.contains(&record) && !self.contradicts(&record.leaf)? {
                batch.push(record);
            }
            if batch.len() >= BATCH {
                self.history.put_records(view, std::mem::take(&mut batch))?;
            }
            done += 1;
            (self.progress)(&label, done, 0);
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
                Import {
                    history: &history,
                    trust: &trust,
                    progress: &|_, _, _| (),
                    contradicted: HashSet::new(),
                    is_wary: false,
                }
                .put_part(trust.view(), &LogSegment::read(&path).unwrap())
                .unwrap();
            }
        }
        assert_eq!((history.state(0).log_size, history.state(0).records), (6, 0));
    }
}
