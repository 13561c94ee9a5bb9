//! Resets the Raft log at the start of an era ([`crate::recovery::apply_log_reset`]).
//!
//! # Guarantees
//!
//! The reset is atomic ([`LogStore::begin_era`]). Earlier entries remain until they are purged: they provide arrival
//! times, and can still prove equivocation.

use super::{BACK, COMMITTED, Error, GRANTS, HAD, LOST, LogStore, META, PURGED, VOTE, damaged};
use crate::consensus::codec::Encode as _;
use crate::consensus::log_id_encoding;
use crate::store::{Durability, WriteOps};

/// The start of the era that begins at the next restart.
const NEXT: &str = "next era";
/// The start of the current era.
const NOW: &str = "era";
/// The number of log resets without progress, as of the last reset.
const VAIN: &str = "eras in vain";

impl LogStore {
    /// Durably schedules a new era for the next restart.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub async fn plan_era(&self, start: &[u8]) -> Result<(), Error> {
        let mut ops = WriteOps::new();
        ops.put(META, NEXT, start.to_vec());
        Ok(self.writer.write(ops, Durability::Synced).await?)
    }

    /// The start of the scheduled era, if any.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub fn planned_era(&self) -> Result<Option<Vec<u8>>, Error> {
        Ok(self.db.get(META, NEXT)?)
    }

    /// The start of the current era; `None` in the first era.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub fn era_start(&self) -> Result<Option<Vec<u8>>, Error> {
        Ok(self.db.get(META, NOW)?)
    }

    /// The number of log resets, including the last one, since the cluster had last made progress.
    ///
    /// # Errors
    ///
    /// If the disk fails, or the stored data is damaged.
    pub fn unsuccessful_resets(&self) -> Result<u64, Error> {
        Ok(self.meta(VAIN)?.unwrap_or_default())
    }

    /// Begins an era with an empty log, and clears the plan. Truncates the entries after index `kept`, or all of them
    /// if it is `None`, and returns their number.
    ///
    /// # Errors
    ///
    /// If the disk fails, or the stored data is damaged.
    pub async fn begin_era(
        &self,
        start: Vec<u8>,
        (number, is_whole): (u32, bool),
        kept: Option<u64>,
        vain: u64,
    ) -> Result<usize, Error> {
        let mut ops = WriteOps::new();
        let from = kept.map_or(0, |kept| kept.saturating_add(1));
        let count = self.cut_from(from, &mut ops)?;
        for key in [BACK, NEXT, COMMITTED, GRANTS, HAD, LOST] {
            ops.delete(META, key);
        }
        let encoded = |key, value: Result<_, _>| value.map_err(|source| damaged(key, source));
        ops.put(META, PURGED, encoded(PURGED, log_id_encoding::beginning(number, is_whole).encode())?);
        ops.put(META, VOTE, encoded(VOTE, log_id_encoding::first_vote(number).encode())?);
        ops.put(META, VAIN, encoded(VAIN, vain.encode())?);
        ops.put(META, NOW, start);
        self.extent.lock().truncate(from);
        self.writer.write(ops, Durability::Synced).await?;
        *self.committed.lock() = None;
        self.restore_truncated()?;
        Ok(count)
    }
}
