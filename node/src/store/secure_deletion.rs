//! Erases data that retention has deleted from the ledger's files.
//!
//! Deleting an exchange's signed evidence only writes a newer version of its record. The older version stays in
//! RocksDB's files, and so do the X.509 certificates, which records share ([`compact_mail_record`]).
//!
//! # Specification
//!
//! Certificates are collected by mark and sweep, [`MAX_SWEEP_CANDIDATES`] at a time. All start as unused; a scan of the
//! records and every concurrent commit mark those in use; the rest are deleted while commits pause. Then the columns
//! are compacted.
//!
//! # Guarantees
//!
//! No certificate that a record uses is deleted (`a_sweep_keeps_certificates_in_use`,
//! `a_commit_during_the_sweep_keeps_its_certificates`).

use std::collections::HashSet;

use fairpost_proto::ids::{Digest, Timestamp};
use fairpost_witness::ledger::DecidedMailRecord;

use super::ledger::records::{CERTIFICATES, EARLIER_ROUNDS, EXCHANGES, META, or_corrupt};
use super::{
    ColumnFamilySpec, Database, Durability, Error, Ledger, LowDiskWritePolicy, WriteOps, compact_mail_record,
};

/// How many certificates one scan of the records decides about: about 35 MB of memory.
const MAX_SWEEP_CANDIDATES: usize = 900_000;
/// How many records are read, or certificates deleted, in one step.
const BATCH_SIZE: usize = 16_384;
/// The key of [`LastSecureDeletion`].
const LAST_ERASURE_KEY: &[u8] = b"erased";

/// The last erasure that was completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LastSecureDeletion {
    /// When it began, by this node's clock.
    pub began: Timestamp,
    /// The first entry whose signed bytes were kept at that time; 0 if something else was dropped since.
    pub kept_from: u64,
}

impl Ledger {
    /// When dropped evidence was last erased from the files, and up to which entry.
    pub(crate) fn erasure(&self) -> Result<LastSecureDeletion, Error> {
        let bytes = self.generation().database.get(META, LAST_ERASURE_KEY)?.unwrap_or_default();
        let (started_at, first_retained) = match bytes.as_chunks().0 {
            [started_at, first_retained] => {
                (u64::from_be_bytes(*started_at), u64::from_be_bytes(*first_retained))
            }
            _ => (0, 1),
        };
        Ok(LastSecureDeletion {
            began: Timestamp::from_millis(started_at).unwrap_or(Timestamp::EPOCH),
            kept_from: first_retained,
        })
    }

    pub(crate) async fn put_erasure(
        &self,
        LastSecureDeletion { began: started_at, kept_from: first_retained }: LastSecureDeletion,
    ) -> Result<(), Error> {
        let mut ops = WriteOps::new();
        ops.put(
            META,
            LAST_ERASURE_KEY,
            [started_at.millis().to_be_bytes(), first_retained.to_be_bytes()].concat(),
        );
        self.write(ops, Durability::Synced).await
    }

    /// Erases dropped data, and the certificates that no record uses. Returns false if it must be retried, because disk
    /// space is low or the ledger was replaced or truncated meanwhile. Must not be called concurrently.
    pub(crate) async fn erase_dropped(&self) -> Result<bool, Error> {
        if self.check_write_policy(LowDiskWritePolicy::All).is_err() {
            return Ok(false);
        }
        let (edition, generation) = (self.edition(), self.generation());
        let mut next_key = Some(Vec::new());
        while let Some(from) = next_key {
            next_key = self.begin_sweep(&generation.database, from, MAX_SWEEP_CANDIDATES).await?;
            self.mark(&generation.database).await?;
            if !self.sweep(edition).await? {
                return Ok(false);
            }
        }
        let mut throttle = self.background_throttle();
        for column in [EXCHANGES, EARLIER_ROUNDS, CERTIFICATES] {
            generation.database.erase_column(column, &mut throttle).await?;
        }
        Ok(self.edition() == edition)
    }

    /// Keeps a running sweep from deleting these exchanges' certificates, because a commit does not rewrite one that is
    /// stored already. The caller holds the write lock.
    pub(super) fn mark_certificates_used(&self, exchanges: &[DecidedMailRecord]) {
        let mut unused = self.sweep_candidates();
        if !unused.is_empty() {
            for (digest, _) in
                exchanges.iter().flat_map(|exchange| compact_mail_record::pack(exchange).certificates)
            {
                unused.remove(&digest);
            }
        }
    }

    /// Marks up to `max_candidates` certificates from this key on as unused. Returns the key of the next one.
    async fn begin_sweep(
        &self,
        database: &Database,
        from: Vec<u8>,
        max_candidates: usize,
    ) -> Result<Option<Vec<u8>>, Error> {
        let listing = database.blocking(move |database| {
            let (mut rows, mut candidates) = (database.scan(CERTIFICATES, &from)?, HashSet::new());
            for certificate in rows.by_ref().take(max_candidates) {
                candidates.extend(Digest::from_slice(&certificate?.0));
            }
            Ok((candidates, rows.next().transpose()?.map(|(key, _)| key.into_vec())))
        });
        let (candidates, next_key) = listing.await?;
        // Each commit is either on disk before the scan, or sees the candidates.
        let _paused = self.pause_commits().await;
        *self.sweep_candidates() = candidates;
        Ok(next_key)
    }

    /// Takes the certificates that records use out of the unused ones.
    async fn mark(&self, database: &Database) -> Result<(), Error> {
        let mut throttle = self.background_throttle();
        // The order matters: a later round moves a record from the first column to the second.
        for column in [EXCHANGES, EARLIER_ROUNDS] {
            let mut next_key = Some(Vec::new());
            while let Some(from) = next_key.filter(|_| !self.sweep_candidates().is_empty()) {
                let (used, after) =
                    database.blocking(move |database| used_certificates(database, column, &from)).await?;
                {
                    let mut unused = self.sweep_candidates();
                    for digest in &used {
                        unused.remove(digest);
                    }
                }
                next_key = after;
                throttle.pause().await;
            }
        }
        Ok(())
    }

    /// Deletes the certificates that are still unused. Returns false if the ledger was replaced or truncated since it
    /// had this `edition`.
    async fn sweep(&self, edition: u64) -> Result<bool, Error> {
        // Take the database first: if a snapshot is installed after the check, the deletions must not reach the new
        // one.
        let generation = self.generation();
        loop {
            let _paused = self.pause_commits().await;
            let (mut ops, is_same_edition) = (WriteOps::new(), self.edition() == edition);
            for digest in self.sweep_candidates().extract_if(|_| true).take(BATCH_SIZE) {
                ops.delete(CERTIFICATES, digest.as_bytes());
            }
            if ops.is_empty() || !is_same_edition {
                *self.sweep_candidates() = HashSet::new();
                return Ok(is_same_edition);
            }
            generation.writer.write(ops, Durability::Buffered).await?;
        }
    }
}

/// The certificates of one step's records, and the key of the next record.
fn used_certificates(
    database: &Database,
    column: ColumnFamilySpec,
    from: &[u8],
) -> Result<(Vec<Digest>, Option<Vec<u8>>), Error> {
    let (mut records, mut used) = (database.scan(column, from)?, Vec::new());
    for record in records.by_ref().take(BATCH_SIZE) {
        or_corrupt(
            database,
            compact_mail_record::for_each_certificate(&record?.1, &mut |digest| used.push(*digest)),
        )?;
    }
    Ok((used, records.next().transpose()?.map(|(key, _)| key.into_vec())))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use fairpost_proto::ids::{Span, Verdict};

    use super::*;
    use crate::store::ledger::records;
    use crate::store::{DataDir, LedgerOpenOptions, MemberAndClusterId, MemoryBudget, without_caching};
    use crate::testing::{TestSigners, after, decide};

    fn open(world: &TestSigners, folder: &tempfile::TempDir) -> Ledger {
        let identity = MemberAndClusterId { node: "alpha".into(), cluster: world.view.cluster() };
        let folder = Arc::new(DataDir::open(folder.path(), &identity).unwrap());
        Ledger::open(LedgerOpenOptions::new(folder, MemoryBudget::new(8 << 20), |error| panic!("{error}")))
            .unwrap()
    }

    fn certificates(ledger: &Ledger) -> usize {
        ledger.raw().0.scan(CERTIFICATES, &[]).unwrap().count()
    }

    #[tokio::test]
    async fn a_sweep_keeps_certificates_in_use() {
        let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
        let (ledger, retention) = (open(&world, &folder), Span::from_seconds(5));
        decide(&ledger, &world, 1, Verdict::Released, after(10)).await;
        decide(&ledger, &world, 2, Verdict::Withdrawn, after(20)).await;
        assert!(ledger.erase_dropped().await.unwrap());
        assert_eq!(certificates(&ledger), 2);
        ledger.advance_retention_time(ledger.state().time);
        assert_eq!(ledger.drop_due(retention, 9).await.unwrap().dropped, 1);
        assert!(ledger.erase_dropped().await.unwrap());
        assert_eq!(certificates(&ledger), 1, "the second mail needs only the sender's certificate");
        assert!(ledger.exchange(&world.exchange(2)).unwrap().unwrap().evidence.is_some());

        ledger.advance_retention_time(after(25));
        ledger.advance_retention_time(after(0));
        assert_eq!(ledger.drop_due(retention, 9).await.unwrap().dropped, 1);
        assert!(ledger.erase_dropped().await.unwrap());
        assert_eq!(certificates(&ledger), 0);
    }

    #[tokio::test]
    async fn bulk_reads_cache_the_shared_certificates() {
        let (world, folder, memory) =
            (TestSigners::new(), tempfile::tempdir().unwrap(), MemoryBudget::new(8 << 20));
        let ledger = open(&world, &folder);
        decide(&ledger, &world, 1, Verdict::Released, after(10)).await;
        let copy = folder.path().join("copy");
        ledger.raw().0.copy_to(&copy).unwrap();
        // Opening it flushes the copied write-ahead log into files.
        let (copy, id) = (Database::open(&copy, Ledger::COLUMNS, &memory).unwrap(), world.exchange(1));
        // The first read of a file caches its top-level index.
        without_caching(|| records::recorded_outcome(&copy, &id)).unwrap().unwrap();
        assert_eq!(copy.scan(CERTIFICATES, &[]).unwrap().count(), 2);
        let before = memory.used();
        without_caching(|| records::exchange(&copy, &id)).unwrap().unwrap();
        assert!(memory.used() > before);
    }

    #[tokio::test]
    async fn a_commit_during_the_sweep_keeps_its_certificates() {
        let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
        let ledger = open(&world, &folder);
        decide(&ledger, &world, 1, Verdict::Released, after(10)).await;
        ledger.advance_retention_time(ledger.state().time);
        ledger.drop_due(Span::from_seconds(0), 9).await.unwrap();
        let (database, edition) = (ledger.raw().0, ledger.edition());
        assert!(ledger.begin_sweep(&database, Vec::new(), 1).await.unwrap().is_some());
        assert!(ledger.begin_sweep(&database, Vec::new(), 2).await.unwrap().is_none());
        ledger.mark(&database).await.unwrap();
        decide(&ledger, &world, 2, Verdict::Withdrawn, after(20)).await;
        assert!(ledger.sweep(edition).await.unwrap());
        assert_eq!(certificates(&ledger), 1);
        assert!(ledger.exchange(&world.exchange(2)).unwrap().unwrap().evidence.is_some());
    }

    #[tokio::test]
    async fn a_truncated_ledger_cancels_the_sweep() {
        let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
        let ledger = open(&world, &folder);
        decide(&ledger, &world, 1, Verdict::Released, after(10)).await;
        let edition = ledger.edition();
        ledger.begin_sweep(&ledger.raw().0, Vec::new(), 2).await.unwrap();
        ledger.undo(1, Bytes::from_static(b"position")).await.unwrap();
        assert!(!ledger.sweep(edition).await.unwrap());
        assert_eq!(certificates(&ledger), 2);
    }
}
