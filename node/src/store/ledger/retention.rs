//! Drops the senders' and recipients' signed messages from the ledger after the retention period.

use std::sync::atomic::Ordering;

use fairpost_proto::ids::{Span, Timestamp};
use fairpost_witness::ledger::AppliedEntryRecord;
use fairpost_witness::records::is_erasable;

use super::Ledger;
use super::records::{BLOCKS, FIRST_RETAINED_SEQUENCE, META, or_corrupt, put_record, record_of_round};
use crate::store::{Database, Durability, Error, LowDiskWritePolicy, ScanOrder, WriteOps};

/// The result of one retention step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RetentionProgress {
    /// How many exchanges had their signed messages dropped.
    pub dropped: usize,
    /// Whether more may be due.
    pub more: bool,
}

impl Ledger {
    /// The first entry whose signed bytes may be here: those of all before it were dropped.
    pub(crate) fn kept_from(&self) -> Result<u64, Error> {
        first_retained_sequence(&self.generation().database)
    }

    /// The time against which retention periods are measured. Until it is set, it is [`Timestamp::EPOCH`], and nothing
    /// is dropped.
    pub(crate) fn retention_time(&self) -> Timestamp {
        Timestamp::from_millis(self.0.retention_time.load(Ordering::SeqCst)).unwrap_or(Timestamp::EPOCH)
    }

    /// The time is not persisted, and goes back when a clock is corrected.
    pub(crate) fn set_retention_time(&self, now: Timestamp) {
        self.0.retention_time.store(now.millis(), Ordering::SeqCst);
    }

    /// Like `set_retention_time`, but never goes back.
    #[cfg(test)]
    pub(crate) fn advance_retention_time(&self, now: Timestamp) {
        self.0.retention_time.fetch_max(now.millis(), Ordering::SeqCst);
    }

    /// Drops the signed messages of exchanges whose verdict is older than `retention` at [`Self::retention_time`].
    /// Examines at most `max_exchanges` exchanges plus one block. Does nothing while a snapshot is being read, since
    /// that must deliver what existed when it began.
    pub(crate) async fn drop_due(
        &self,
        retention: Span,
        max_exchanges: usize,
    ) -> Result<RetentionProgress, Error> {
        // Continue while low disk space only stops new mails (`NothingNew`), but not once it stops replication.
        if self.check_write_policy(LowDiskWritePolicy::NothingNew).is_err() {
            return Ok(RetentionProgress { dropped: 0, more: false });
        }
        let _guard = self.0.write_lock.lock().await;
        let (generation, now) = (self.generation(), self.retention_time());
        let database = &generation.database;
        let mut progress = RetentionProgress { dropped: 0, more: false };
        if self.0.snapshot_readers.load(Ordering::SeqCst) > 0 {
            return Ok(progress);
        }
        let (mut ops, mut examined) = (WriteOps::new(), 0);
        let from = first_retained_sequence(database)?;
        for row in database.range(BLOCKS, &from.to_be_bytes(), None, ScanOrder::Ascending)? {
            let block = or_corrupt(database, AppliedEntryRecord::parse(&row?.1))?;
            let latest = block.leaves.iter().map(|leaf| leaf.time).fold(block.time, Timestamp::max);
            if !is_erasable(latest, retention, now) {
                break;
            }
            if examined >= max_exchanges {
                progress.more = true;
                break;
            }
            for leaf in &block.leaves {
                examined += 1;
                let record = record_of_round(database, &leaf.exchange, leaf.round)?;
                if let Some((exchange, column)) = record.filter(|(record, _)| record.dropped.is_none()) {
                    put_record(&mut ops, database, column, &exchange.without_evidence(now))?;
                    progress.dropped += 1;
                }
            }
            ops.put(META, FIRST_RETAINED_SEQUENCE, block.sequence.saturating_add(1).to_be_bytes().to_vec());
        }
        if !ops.is_empty() {
            generation.writer.write(ops, Durability::Buffered).await?;
        }
        Ok(progress)
    }
}

fn first_retained_sequence(database: &Database) -> Result<u64, Error> {
    Ok(database
        .get(META, FIRST_RETAINED_SEQUENCE)?
        .map_or(1, |bytes| bytes.try_into().map_or(1, u64::from_be_bytes)))
}
