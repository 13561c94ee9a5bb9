//! The watermark up to which this server can prove every verdict alone, as found by
//! [`crate::signing::signature_replication`].
//!
//! The entry's sequence number is stored with the ledger's preceding history digest. If entries have been replaced,
//! the watermark is recomputed.

use fairpost_proto::ids::Digest;

use super::ledger::records::{META, block};
use super::{Database, Durability, Error, Ledger, LowDiskWritePolicy, WriteOps};

const WATERMARK_KEY: &[u8] = b"proved";

impl Ledger {
    /// The ledger's generation, and the sequence of the first entry that may decide an exchange which this node cannot
    /// prove alone.
    pub(crate) fn proved_from(&self) -> Result<(u32, u64), Error> {
        let current_generation = self.generation();
        Ok((current_generation.number, first_unproved(&current_generation.database)?))
    }

    /// Records that this node can prove all exchanges before the entry `from`. Does nothing if `generation` is no
    /// longer the current generation.
    pub(crate) async fn put_proved_from(&self, generation: u32, from: u64) -> Result<(), Error> {
        self.check_write_policy(LowDiskWritePolicy::NothingNew)?;
        let current_generation = self.generation();
        let last_proved_block = block(&current_generation.database, from.saturating_sub(1))?;
        let Some(last_proved_block) = last_proved_block.filter(|_| current_generation.number == generation)
        else {
            return Ok(());
        };
        let mut ops = WriteOps::new();
        put(&mut ops, from, &last_proved_block.history);
        current_generation.writer.write(ops, Durability::Buffered).await
    }
}

/// Sequence of the first entry that may decide an exchange whose token or certificate is not here.
pub(super) fn first_unproved(database: &Database) -> Result<u64, Error> {
    let bytes = database.get(META, WATERMARK_KEY)?;
    let Some((from, history)) = bytes.as_deref().and_then(<[u8]>::split_first_chunk) else { return Ok(1) };
    let from = u64::from_be_bytes(*from);
    let last_proved_block = block(database, from.saturating_sub(1))?;
    let is_same_history = last_proved_block.is_some_and(|last| last.history.as_bytes().as_slice() == history);
    Ok(if is_same_history { from } else { 1 })
}

/// Stores the watermark, with the ledger's history digest before the entry `from`.
pub(super) fn put(ops: &mut WriteOps, from: u64, history: &Digest) {
    ops.put(META, WATERMARK_KEY, [&from.to_be_bytes()[..], history.as_bytes()].concat());
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use fairpost_proto::ids::Verdict;

    use super::*;
    use crate::testing::{OpenLedger as _, TestSigners, after, decide};

    #[tokio::test]
    async fn replacing_entries_resets_the_watermark() {
        let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
        let ledger = world.ledger(folder.path());
        for number in 1..=3 {
            decide(&ledger, &world, number, Verdict::Released, after(10)).await;
        }
        let (generation, first) = ledger.proved_from().unwrap();
        assert_eq!(first, 1);
        ledger.put_proved_from(generation, 4).await.unwrap();
        assert_eq!(ledger.proved_from().unwrap(), (generation, 4));

        let watermark = ledger.raw().0.get(META, WATERMARK_KEY).unwrap().unwrap();
        ledger.undo(1, Bytes::from_static(b"position")).await.unwrap();
        assert_eq!(ledger.proved_from().unwrap(), (generation, 2));
        // An older version truncates without resetting the watermark.
        let mut ops = WriteOps::new();
        ops.put(META, WATERMARK_KEY, watermark);
        ledger.raw().1.write(ops, Durability::Buffered).await.unwrap();
        assert_eq!(ledger.proved_from().unwrap(), (generation, 1), "the entry is gone");
        for number in 4..=6 {
            decide(&ledger, &world, number, Verdict::Released, after(10)).await;
        }
        assert_eq!(ledger.proved_from().unwrap(), (generation, 1), "another entry is in its place");
        ledger.close().await.unwrap();
    }
}
