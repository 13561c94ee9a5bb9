//! Deletes the parties' signed statements from the history store when their epoch's retention period is over.

use std::sync::atomic::Ordering;

use fairpost_proto::ids::{Span, Timestamp};
use fairpost_witness::records::is_erasable;
use serde::{Deserialize, Serialize};

use super::{ArchivedEpochMetadata, LEAF_RECORDS, PastEpochStore, RECORDS, StoredVerdictRecord, key};
use crate::store::{Error, ScanOrder, WriteOps};

/// How many leaves or records are dropped in one write, about.
const BATCH_SIZE: u64 = 1024;

/// How far evidence has been dropped in an epoch. Entries and records are both ordered by time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RetentionCursor {
    /// The last entry, and the log's size after it.
    sequence: u64,
    log_size: u64,
    /// Records before this time, in milliseconds.
    records_before: u64,
    /// Leaves before this index have no old version in any file.
    erased_size: u64,
    /// Whether records may have old versions in a file.
    has_old_records: bool,
}

impl RetentionCursor {
    pub(super) fn rewind_records(&mut self, millis: u64) {
        self.records_before = self.records_before.min(millis);
    }

    pub(super) fn rewind_log(&mut self, sequence: u64, log_size: u64) {
        (self.sequence, self.log_size) = (self.sequence.min(sequence), self.log_size.min(log_size));
        self.erased_size = self.erased_size.min(log_size);
    }
}

impl PastEpochStore {
    /// Drops a batch of this epoch's evidence whose retention period has ended at `now`. Returns the number of
    /// exchanges affected, or `None` if nothing is left to drop.
    pub(crate) fn drop_due(&self, epoch: u32, retention: Span, now: Timestamp) -> Result<Option<u64>, Error> {
        self.0.retention_time.store(now.millis(), Ordering::Relaxed);
        let is_past_retention = |time: Timestamp| is_erasable(time, retention, now);
        self.update(epoch, |state, ops| {
            let previous_cursor = state.retention;
            let dropped_count = self.drop_from_log(epoch, state, ops, &is_past_retention, now)?
                + self.drop_from_records(epoch, &mut state.retention, ops, &is_past_retention, now)?;
            Ok((dropped_count > 0 || state.retention != previous_cursor).then_some(dropped_count))
        })
    }

    fn drop_from_log(
        &self,
        epoch: u32,
        ArchivedEpochMetadata { retention: cursor, sequence: last, copied_until, .. }: &mut ArchivedEpochMetadata,
        ops: &mut WriteOps,
        is_past_retention: &dyn Fn(Timestamp) -> bool,
        now: Timestamp,
    ) -> Result<u64, Error> {
        let (start, mut dropped) = (*cursor, 0);
        while cursor.sequence < *last
            && cursor.log_size + cursor.sequence < start.log_size + start.sequence + BATCH_SIZE
        {
            // A linked ledger has its own retention, and the columns have its regular entries only once they are
            // copied.
            let last_skipped = self.skip_regular_entries(epoch, cursor.sequence + 1)? - 1;
            if last_skipped > cursor.sequence && cursor.sequence >= *copied_until {
                let Some(entry) = self.entry(epoch, last_skipped)? else { break };
                (cursor.sequence, cursor.log_size) = (entry.sequence, entry.log_size);
                continue;
            }
            let Some(entry) = self.entry(epoch, cursor.sequence + 1)? else { break };
            if !is_past_retention(entry.leaves.iter().map(|leaf| leaf.time).fold(entry.time, Timestamp::max))
            {
                break;
            }
            for index in entry.first()..entry.log_size {
                if let Some(record) =
                    self.leaf_record_in_column(epoch, index)?.filter(|record| record.dropped.is_none())
                {
                    let record =
                        StoredVerdictRecord { nro: None, evidence: None, dropped: Some(now), ..record };
                    ops.put(LEAF_RECORDS, key(epoch, index), record.to_bytes(index));
                    dropped += 1;
                }
            }
            (cursor.sequence, cursor.log_size) = (entry.sequence, entry.log_size);
        }
        Ok(dropped)
    }

    fn drop_from_records(
        &self,
        epoch: u32,
        cursor: &mut RetentionCursor,
        ops: &mut WriteOps,
        is_past_retention: &dyn Fn(Timestamp) -> bool,
        now: Timestamp,
    ) -> Result<u64, Error> {
        let (from, to, mut dropped) = (key(epoch, cursor.records_before), key(epoch, u64::MAX), 0);
        for row in self.0.database.range(RECORDS, &from, Some(&to), ScanOrder::Ascending)? {
            let (key, bytes) = row?;
            let mut record = self.parse_record(&bytes)?;
            if dropped >= BATCH_SIZE || !is_past_retention(record.leaf.time) {
                break;
            }
            cursor.records_before = record.leaf.time.millis();
            if record.dropped.is_none() {
                (record.nro, record.evidence, record.dropped) = (None, None, Some(now));
                ops.put(RECORDS, key, record.to_bytes());
                (cursor.has_old_records, dropped) = (true, dropped + 1);
            }
        }
        Ok(dropped)
    }

    /// Rewrites the files that still have what was dropped of this epoch. It blocks.
    pub(crate) fn erase_dropped(&self, epoch: u32) -> Result<(), Error> {
        let (cursor, database) = (self.state(epoch).retention, &self.0.database);
        if cursor.erased_size == cursor.log_size && !cursor.has_old_records {
            return Ok(());
        }
        let (from, to) = (key(epoch, cursor.erased_size), key(epoch, cursor.log_size));
        database.erase_old_versions(LEAF_RECORDS, Some(&from), Some(&to))?;
        // Compact all of the epoch's records: some were deleted when the log supplied their verdicts.
        database.erase_old_versions(RECORDS, Some(&key(epoch, 0)), Some(&key(epoch, u64::MAX)))?;
        self.update(epoch, |state, _| {
            if state.retention == cursor {
                (state.retention.erased_size, state.retention.has_old_records) = (cursor.log_size, false);
            }
            Ok(())
        })
    }
}
