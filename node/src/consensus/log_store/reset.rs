//! Resets the Raft log at the start of an era ([`crate::recovery::apply_log_reset`]).
//!
//! # Guarantees
//!
//! The reset is atomic ([`LogStore::begin_era`]). Earlier entries remain until they are purged: they provide arrival
//! times, and can still prove equivocation.

use super::{BACK, COMMITTED, Error, GRANTS, HAD, LOST, LogStore, META, PURGED, VOTE, damaged};
use crate::consensus::codec::Encode as _;
use crate::consensus::log_ids_after_reset;
use crate::store::{Durability, WriteOps};

/// The start of an era that begins when this node starts again.
const NEXT: &str = "next era";
/// The start of the era that this log is of.
const NOW: &str = "era";
/// How many eras have begun since anything came about, as the last one began.
const VAIN: &str = "eras in vain";

impl LogStore {
    /// Writes, synced, that this node begins an era when it starts again.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub async fn plan_era(&self, start: &[u8]) -> Result<(), Error> {
        let mut ops = WriteOps::new();
        ops.put(META, NEXT, start.to_vec());
        Ok(self.writer.write(ops, Durability::Synced).await?)
    }

    /// The start of the era that this node is to begin, if it is.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub fn planned_era(&self) -> Result<Option<Vec<u8>>, Error> {
        Ok(self.db.get(META, NEXT)?)
    }

    /// The start of the era that this log is of; none in the first.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub fn era_start(&self) -> Result<Option<Vec<u8>>, Error> {
        Ok(self.db.get(META, NOW)?)
    }

    /// How many eras had begun, this one included, since anything came about.
    ///
    /// # Errors
    ///
    /// If the disk fails, or what it says is damaged.
    pub fn unsuccessful_resets(&self) -> Result<u64, Error> {
        Ok(self.meta(VAIN)?.unwrap_or_default())
    }

    /// Begins an era with an empty log, and ends the plan. What stands behind the index `kept`, or all if there is none, is cut off; gives how many
    /// entries that were.
    ///
    /// # Errors
    ///
    /// If the disk fails, or what it says is damaged.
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
        ops.put(META, PURGED, encoded(PURGED, log_ids_after_reset::beginning(number, is_whole).encode())?);
        ops.put(META, VOTE, encoded(VOTE, log_ids_after_reset::first_vote(number).encode())?);
        ops.put(META, VAIN, encoded(VAIN, vain.encode())?);
        ops.put(META, NOW, start);
        self.extent.lock().truncate(from);
        self.writer.write(ops, Durability::Synced).await?;
        *self.committed.lock() = None;
        self.restore_truncated()?;
        Ok(count)
    }
}
