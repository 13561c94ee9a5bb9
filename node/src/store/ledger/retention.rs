//! Drops the senders' and recipients' signed messages from the ledger after the retention period.

use std::sync::atomic::Ordering;

use fairpost_proto::ids::{Span, Timestamp};
use fairpost_witness::records::is_erasable;

use super::Ledger;
use super::records::{BLOCKS, DROPPED, META, of_round, parse, put_record};
use crate::ledger::AppliedEntryRecord;
use crate::store::{Database, Durability, Error, LowDiskWritePolicy, ScanOrder, WriteOps};

/// The result of one retention step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetentionProgress {
    /// How many exchanges had their signed messages dropped.
    pub dropped: usize,
    /// Whether more may be due.
    pub more: bool,
}

impl Ledger {
    /// The first entry whose signed bytes may be here: those of all before it were dropped.
    pub fn kept_from(&self) -> Result<u64, Error> {
        kept_from(&self.generation().database)
    }

    /// The time that retention uses. Until it is set, it is [`Timestamp::EPOCH`], and nothing is due.
    pub fn retention_time(&self) -> Timestamp {
        Timestamp::from_millis(self.0.retention_time.load(Ordering::SeqCst)).unwrap_or(Timestamp::EPOCH)
    }

    /// The time is not persisted, and goes back when a clock is corrected.
    pub fn set_retention_time(&self, now: Timestamp) {
        self.0.retention_time.store(now.millis(), Ordering::SeqCst);
    }

    /// Like `set_retention_time`, but never goes back.
    pub fn advance_retention_time(&self, now: Timestamp) {
        self.0.retention_time.fetch_max(now.millis(), Ordering::SeqCst);
    }

    /// Drops the signed messages of exchanges whose verdict is older than `retention` at [`Self::retention_time`].
    /// Examines at most `most` exchanges plus one block. Does nothing while a snapshot is being read, since that must
    /// deliver what existed when it began.
    pub async fn drop_due(&self, retention: Span, most: usize) -> Result<RetentionProgress, Error> {
        if self.check_room(LowDiskWritePolicy::NothingNew).is_err() {
            return Ok(RetentionProgress { dropped: 0, more: false });
        }
        let _changing = self.0.changing.lock().await;
        let (generation, now) = (self.generation(), self.retention_time());
        let database = &generation.database;
        let mut step = RetentionProgress { dropped: 0, more: false };
        if self.0.read.load(Ordering::SeqCst) > 0 {
            return Ok(step);
        }
        let (mut ops, mut seen) = (WriteOps::new(), 0);
        let from = kept_from(database)?;
        for stored in database.range(BLOCKS, &from.to_be_bytes(), None, ScanOrder::Ascending)? {
            let block = parse(database, AppliedEntryRecord::parse(&stored?.1))?;
            let latest = block.leaves.iter().map(|leaf| leaf.time).fold(block.time, Timestamp::max);
            if !is_erasable(latest, retention, now) {
                break;
            }
            if seen >= most {
                step.more = true;
                break;
            }
            for leaf in &block.leaves {
                seen += 1;
                let held = of_round(database, &leaf.exchange, leaf.round)?;
                if let Some((exchange, column)) = held.filter(|(held, _)| held.dropped.is_none()) {
                    put_record(&mut ops, database, column, &exchange.drop_bytes(now))?;
                    step.dropped += 1;
                }
            }
            ops.put(META, DROPPED, block.sequence.saturating_add(1).to_be_bytes().to_vec());
        }
        if !ops.is_empty() {
            generation.writer.write(ops, Durability::Buffered).await?;
        }
        Ok(step)
    }
}

fn kept_from(database: &Database) -> Result<u64, Error> {
    Ok(database.get(META, DROPPED)?.map_or(1, |bytes| bytes.try_into().map_or(1, u64::from_be_bytes)))
}
