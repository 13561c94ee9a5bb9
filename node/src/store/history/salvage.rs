//! Merges what is readable in a damaged part of the history back into the store.
//!
//! The data was verified when it was first stored, and its checksums show that it has not changed. The damaged
//! databases are opened read-only.

use std::sync::Arc;

use fairpost_proto::cluster_config::View;
use fairpost_proto::evidence_log::{Entry, VerdictRecord};
use fairpost_proto::ids::ExchangeId;

use super::hard_linked_ledgers::{LinkedLog, directory_name};
use super::set_aside::none_if_corrupt;
use super::{
    AppendPolicy, ArchivedEpochMetadata, ArchivedLogEntry, DamagedHistory, EpochImportStatus, INDEX,
    LinkedLedger, Location, PastEpochStore, StoredVerdictRecord,
};
use crate::store::Error;

/// How many entries and leaves, or bytes of records, are merged in one step, about.
const STEP_ITEMS: usize = 1024;
const STEP_BYTES: usize = 2 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SalvageExtent {
    /// The log up to its first unreadable entry, from where another member's copy can continue it.
    UntilDamage,
    /// Also the verdicts behind that entry. They become records, which take more space.
    Everything,
}

/// The salvage of one epoch.
pub(crate) struct Salvage {
    target: PastEpochStore,
    view: View,
    extent: SalvageExtent,
    damaged_store: Option<PastEpochStore>,
    damaged_log: Option<LinkedLog>,
    former_state: ArchivedEpochMetadata,
    next_entry: u64,
    last_entry: u64,
    next_record: Option<RecordCursor>,
}

/// Where the salvage of the records outside the log continues.
enum RecordCursor {
    /// A cursor of [`PastEpochStore::records`].
    Scan(Vec<u8>),
    /// A key of the index. A scan cannot pass an unreadable block, so after one each record is looked up singly.
    Index(Vec<u8>),
}

/// Maps corruption and a bad sector, which never becomes readable, to `None`. Skipping the data loses nothing: the
/// damaged copy stays until the store has as many verdicts and proofs again.
fn none_if_unreadable<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(Error::Failed { reason, .. }) if reason.contains("Input/output error") => Ok(None),
        result => none_if_corrupt(result),
    }
}

impl Salvage {
    /// Opens the damaged `copy`, to merge this view's epoch from it into `target`. Blocks on the disk.
    pub(crate) fn begin(
        copy: &DamagedHistory,
        target: PastEpochStore,
        view: View,
        extent: SalvageExtent,
    ) -> Result<Self, Error> {
        let (epoch, memory) = (view.epoch(), &target.0.memory);
        let path =
            if copy.epoch.is_some() { copy.path.clone() } else { copy.path.join(directory_name(epoch)) };
        let damaged_log =
            none_if_corrupt(LinkedLedger::open_as(&path, &memory.for_salvage(), true).and_then(|source| {
                Ok(LinkedLog {
                    epoch,
                    last_sequence: source.summary()?.last_sequence,
                    source: Arc::new(source),
                })
            }))?;
        let damaged_store = copy.open_store(memory)?.filter(|_| copy.contents.contains_key(&epoch));
        // The damaged store must not open the ledger itself, which it would do for writing.
        match (&damaged_store, &damaged_log) {
            (Some(store), Some(log)) => {
                drop(store.0.open_ledgers.lock().insert(epoch, Arc::clone(&log.source)))
            }
            (Some(store), None) => store.0.epochs.write().entry(epoch).or_default().linked_until = 0,
            (None, _) => {}
        }
        let former_state = copy.contents.get(&epoch).cloned().unwrap_or_default();
        let last_entry = if damaged_store.is_some() {
            former_state.sequence
        } else {
            damaged_log.as_ref().map_or(0, |log| log.last_sequence)
        };
        Ok(Self {
            target,
            view,
            extent,
            damaged_store,
            damaged_log,
            former_state,
            next_entry: 1,
            last_entry,
            next_record: Some(RecordCursor::Scan(Vec::new())),
        })
    }

    /// Merges the next part. Returns whether there is more. It blocks.
    pub(crate) fn step(&mut self) -> Result<bool, Error> {
        if self.next_entry <= self.last_entry {
            self.merge_entries()?;
        } else if let Some((store, cursor)) = self.damaged_store.as_ref().zip(self.next_record.take()) {
            self.next_record = match cursor {
                RecordCursor::Scan(from) => self.merge_scanned_records(store, &from)?,
                RecordCursor::Index(from) => self.merge_indexed_records(store, &from)?,
            };
        } else {
            return self.finish().map(|()| false);
        }
        Ok(true)
    }

    fn merge_scanned_records(
        &self,
        store: &PastEpochStore,
        from: &[u8],
    ) -> Result<Option<RecordCursor>, Error> {
        let Some((page, next)) = none_if_unreadable(store.records(self.view.epoch(), from, STEP_BYTES))?
        else {
            return Ok(Some(RecordCursor::Index(Vec::new())));
        };
        let records = page.iter().filter_map(|bytes| VerdictRecord::parse(bytes).ok());
        self.target.put_records(&self.view, records.collect())?;
        Ok((!next.is_empty()).then_some(RecordCursor::Scan(next)))
    }

    fn merge_indexed_records(
        &self,
        store: &PastEpochStore,
        from: &[u8],
    ) -> Result<Option<RecordCursor>, Error> {
        let (epoch, quorum) = (self.view.epoch(), self.view.quorum().q());
        let is_record = |location: &Location| location.epoch == epoch && location.leaf_index.is_none();
        let mut records = Vec::new();
        let mut next = None;
        for (scanned_rows, row) in store.0.database.scan(INDEX, from)?.enumerate() {
            let Some((key, locations)) = none_if_unreadable(row)? else { break };
            if scanned_rows == STEP_ITEMS {
                next = Some(RecordCursor::Index(key.into_vec()));
                break;
            }
            let location = Location::parse_all(&locations).into_iter().find(is_record);
            if let Some((location, exchange)) = location.zip(ExchangeId::from_slice(&key)) {
                records.extend(none_if_unreadable(store.record_at(location, &exchange, quorum))?.flatten());
            }
        }
        self.target.put_records(&self.view, records)?;
        Ok(next)
    }

    fn merge_entries(&mut self) -> Result<(), Error> {
        let (epoch, quorum) = (self.view.epoch(), self.view.quorum().q());
        let (mut entries, mut records, mut size) = (Vec::new(), Vec::new(), 0);
        while size < STEP_ITEMS && self.next_entry <= self.last_entry {
            // Skip the entries that the target's linked ledger already proves in full.
            let sequence = self.target.skip_regular_entries(epoch, self.next_entry)?;
            let (entry, mut leaf_records) = (none_if_unreadable(self.entry(sequence))?.flatten(), Vec::new());
            if let Some(entry) = &entry {
                for leaf_index in 0..entry.leaves.len() {
                    leaf_records.push(none_if_unreadable(self.leaf_record(entry, leaf_index))?.flatten());
                }
            }
            (self.next_entry, size) = (sequence + 1, size + 1 + leaf_records.len());
            match entry {
                Some(entry) if leaf_records.iter().all(Option::is_some) => {
                    entries
                        .push(ArchivedLogEntry { entry, kept: leaf_records.into_iter().flatten().collect() });
                }
                _ if self.extent == SalvageExtent::UntilDamage => self.last_entry = 0,
                Some(entry) => {
                    let certificate_at = entry.certificates(quorum);
                    let leaves = leaf_records.into_iter().enumerate();
                    records.extend(leaves.filter_map(|(leaf_index, record)| {
                        record?.into_record(epoch, &entry, leaf_index, &certificate_at)
                    }));
                }
                None => {}
            }
        }
        self.put_entries(entries)?;
        self.target.put_records(&self.view, records)
    }

    fn put_entries(&self, entries: Vec<ArchivedLogEntry>) -> Result<(), Error> {
        let append = self
            .former_state
            .origin
            .as_deref()
            .map_or(AppendPolicy::KeepVerdictsOnly, AppendPolicy::ExtendFrom);
        self.target.put_entries(&self.view, append, entries).map(drop)
    }

    fn entry(&self, sequence: u64) -> Result<Option<Entry>, Error> {
        match (&self.damaged_store, &self.damaged_log) {
            (Some(store), _) => store.entry(self.view.epoch(), sequence),
            (None, linked) => linked.as_ref().map_or(Ok(None), |log| log.entry(sequence)),
        }
    }

    fn leaf_record(&self, entry: &Entry, leaf_index: usize) -> Result<Option<StoredVerdictRecord>, Error> {
        match (&self.damaged_store, self.damaged_log.as_ref().zip(entry.leaves.get(leaf_index))) {
            (Some(store), _) => store.leaf_record(self.view.epoch(), entry, leaf_index),
            (None, linked) => linked.map_or(Ok(None), |(log, leaf)| log.leaf_record(leaf)),
        }
    }

    fn finish(&self) -> Result<(), Error> {
        let (epoch, state) = (self.view.epoch(), self.target.state(self.view.epoch()));
        self.target.note_erased(epoch, self.former_state.erased.iter().copied())?;
        if state.covers(&self.former_state) && state.log_size >= self.former_state.log_size {
            // An empty write records the log's origin, even if the log has no entries.
            self.put_entries(Vec::new())?;
            self.target.finish(epoch, self.former_state.completeness)?;
        }
        if self.extent == SalvageExtent::Everything && state.verdicts > 0 {
            // Offer the partial epoch, so that members whose copies are damaged in other places can fetch it.
            self.target.finish(epoch, EpochImportStatus::Partial)?;
        }
        Ok(())
    }
}
