//! Returns to a log that was damaged for a while, during which the server followed a leader on a stand-in.
//!
//! Of two logs, the one that ends with the higher log ID has every committed entry of the other. The server goes on
//! with that one and the higher vote, and so may vote at once (`a_returned_log_keeps_what_was_acknowledged`).

use super::{AFTER_ALL, CUT, ENTRIES, Error, FORGOTTEN, GRANTS, LOST, LogStore, META, PURGED, VOTE, damaged};
use crate::consensus::codec::Encode as _;
use crate::consensus::types::{LogId, Vote};
use crate::store::{Database, Durability, ScanOrder, WriteOps};

impl LogStore {
    /// Atomically takes over what the stand-in has beyond this log. It can be repeated.
    pub(crate) async fn absorb(self, stand_in: Database) -> Result<Self, Error> {
        // The original was replaced, and must still look lost.
        if self.is_new()? {
            return Ok(self);
        }
        let ops = self.changes(&Self { db: stand_in, ..self.clone() })?;
        if !ops.is_empty() {
            self.writer.write(ops, Durability::Synced).await?;
        }
        let keep = self.keep();
        Self::open(self.db, self.writer, self.clock, keep)
    }

    fn last_or_purged(&self) -> Result<Option<LogId>, Error> {
        Ok(self.last()?.or(self.meta(PURGED)?))
    }

    fn changes(&self, other: &Self) -> Result<WriteOps, Error> {
        let (mut ops, end) = (WriteOps::new(), self.last_or_purged()?);
        if other.last_or_purged()? > end {
            let is_merged =
                |key: &[u8]| [VOTE, GRANTS, LOST, FORGOTTEN].iter().any(|it| it.as_bytes() == key);
            ops.delete_range(ENTRIES, [], AFTER_ALL);
            for stored in self.db.range(META, &[], None, ScanOrder::Ascending)? {
                let (key, _) = stored?;
                if !is_merged(&key) {
                    ops.delete(META, key);
                }
            }
            for column in [ENTRIES, CUT, META] {
                for stored in other.db.range(column, &[], None, ScanOrder::Ascending)? {
                    let (key, value) = stored?;
                    if column != META || !is_merged(&key) {
                        ops.put(column, key, value.into_vec());
                    }
                }
            }
        }
        let (own_vote, had) = (self.meta::<Vote>(VOTE)?, self.meta::<LogId>(LOST)?.max(end));
        if let Some(vote) = other.meta::<Vote>(VOTE)?.filter(|vote| Some(*vote) > own_vote) {
            ops.put(META, VOTE, vote.encode().map_err(|source| damaged(VOTE, source))?);
        }
        if let Some(lost) = other.meta::<LogId>(LOST)?.filter(|lost| Some(*lost) > had) {
            ops.put(META, LOST, lost.encode().map_err(|source| damaged(LOST, source))?);
        }
        Ok(ops)
    }
}
