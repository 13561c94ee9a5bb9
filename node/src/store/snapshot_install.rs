//! Atomically replaces the ledger's database with one built from a snapshot.
//!
//! # Specification
//!
//! A **generation** is one database of the ledger. The first is in `ledger`, later ones in `ledger-2` and so on.
//! `ledger.json` names the current one; without that file it is the first. A snapshot is written to a new generation,
//! which becomes current when it is complete and synced and `ledger.json` is replaced.
//!
//! # Guarantees
//!
//! - After a crash at any moment, the ledger is entirely the old one or entirely the new one
//!   ([`StagedLedger::install`]; test
//!   `a_node_killed_while_installing_a_snapshot_has_the_old_or_the_new_ledger`).
//! - A snapshot is installed only if it agrees with the entries applied during its transfer
//!   ([`RestoredLedger::check`];
//!   `a_snapshot_that_contradicts_newly_applied_entries_is_not_installed`).
//! - Other generations are removed at start-up, and when their last reader is gone ([`LedgerDatabase`]).

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;

use bytes::Bytes;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::ExchangeId;
use fairpost_witness::ledger::{DecidedMailRecord, LedgerState, RebuildProgress, VerifiedLogEntry};
use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;
use tracing::warn;

use super::ledger::records::{
    CHECKPOINT_VOTES, LAST_SNAPSHOT_SEQUENCE, MEMBERSHIP, META, RAFT_POSITION, STATE, TOKENS, block,
    put_block, put_exchange, put_nodes, rebuild_progress,
};
use super::{
    ColumnFamilySpec, DataDir, Database, DatabaseKind, Durability, Error, Ledger, MemoryBudget, ScanOrder,
    WriteOps, Writer, WriterHandle,
};

/// How many bytes of a snapshot are written at once.
const BATCH_BYTES: usize = 2 << 20;

/// How to open the ledger's generations.
#[derive(Clone)]
pub struct LedgerOpenOptions {
    data_dir: Arc<DataDir>,
    memory: MemoryBudget,
    on_fatal: Arc<dyn Fn(&Error) + Send + Sync>,
    pub(super) is_read_only: bool,
}

impl LedgerOpenOptions {
    /// `on_fatal` is called when a database write fails.
    pub fn new(
        data_dir: Arc<DataDir>,
        memory: MemoryBudget,
        on_fatal: impl Fn(&Error) + Send + Sync + 'static,
    ) -> Self {
        Self { data_dir, memory, on_fatal: Arc::new(on_fatal), is_read_only: false }
    }

    pub(super) fn data_dir(&self) -> &DataDir {
        &self.data_dir
    }

    /// Opens the current generation, and removes the others.
    pub(super) fn open_current(&self) -> Result<LedgerDatabase, Error> {
        let number = self.data_dir.generation()?;
        self.data_dir.remove_other_generations(number)?;
        let generation = self.open(number)?;
        generation.remove_on_drop.0.store(false, Ordering::SeqCst);
        Ok(generation)
    }

    fn open(&self, number: u32) -> Result<LedgerDatabase, Error> {
        let path = self.data_dir.ledger_path(number);
        let open = if self.is_read_only { Database::open_read_only } else { Database::open_up_to_damage };
        let database = open(&path, Ledger::COLUMNS, &self.memory)?;
        let on_fatal = Arc::clone(&self.on_fatal);
        let (writer, thread) =
            Writer::start(database.clone(), DatabaseKind::Ledger, move |error| on_fatal(error))?;
        let (thread, remove_on_drop) = (Mutex::new(Some(thread)), RemoveOnDrop(AtomicBool::new(true), path));
        Ok(LedgerDatabase { number, database, writer, writer_thread: thread, remove_on_drop })
    }
}

/// One generation of the ledger. Dropping it removes the database, unless it is the current one.
pub(super) struct LedgerDatabase {
    pub(super) number: u32,
    pub(super) database: Database,
    pub(super) writer: WriterHandle,
    writer_thread: Mutex<Option<JoinHandle<Result<(), Error>>>>,
    // The last field, so that the database is closed before its files are removed.
    remove_on_drop: RemoveOnDrop,
}

impl LedgerDatabase {
    /// For a generation that is not, or no longer, the current one.
    fn mark_for_removal(&self) {
        self.database.stop_guarding();
        self.remove_on_drop.0.store(true, Ordering::SeqCst);
    }

    /// Writes and syncs everything that is queued, and stops the writer.
    pub(super) async fn close(&self) -> Result<(), Error> {
        self.writer.close().await;
        let Some(thread) = self.writer_thread.lock().take() else { return Ok(()) };
        let joined = tokio::task::spawn_blocking(move || thread.join()).await;
        match joined {
            Ok(Ok(result)) => result,
            _ => Err(Error::Panicked { store: DatabaseKind::Ledger.name() }),
        }
    }
}

/// The path of a database, and whether it is to be removed.
struct RemoveOnDrop(AtomicBool, PathBuf);

impl Drop for RemoveOnDrop {
    fn drop(&mut self) {
        if self.0.load(Ordering::SeqCst)
            && let Err(error) = std::fs::remove_dir_all(&self.1)
        {
            warn!(path = %self.1.display(), %error, "failed to remove an unused ledger database; will retry at \
                the next start");
        }
    }
}

/// A generation that is being built. Dropping it before it is installed removes it.
pub(crate) struct StagedLedger {
    ledger: Ledger,
    generation: LedgerDatabase,
    ops: WriteOps,
    /// The exchanges in `ops`, and their last rounds.
    unwritten_rounds: HashMap<ExchangeId, VotingRound>,
    /// The ledger's last entry when this began.
    start_sequence: u64,
    /// Whether it began as a copy of the ledger.
    is_copy: bool,
    // The last field, so that the next staging begins only when this database is gone.
    staging_guard: OwnedMutexGuard<()>,
}

impl StagedLedger {
    pub(super) fn new(ledger: Ledger, staging_guard: OwnedMutexGuard<()>) -> Result<Self, Error> {
        Self::create(ledger, staging_guard, false)
    }

    /// Starts with a copy of the ledger, and returns where that ends.
    pub(super) fn copy_of(
        ledger: Ledger,
        staging_guard: OwnedMutexGuard<()>,
    ) -> Result<(Self, Option<RebuildProgress>), Error> {
        let staging = Self::create(ledger, staging_guard, true)?;
        let progress = rebuild_progress(&staging.generation.database)?;
        Ok((staging, progress))
    }

    fn create(ledger: Ledger, staging_guard: OwnedMutexGuard<()>, is_copy: bool) -> Result<Self, Error> {
        let (options, current_generation) = (ledger.options(), ledger.generation());
        let (number, start_sequence) = (current_generation.number.saturating_add(1), ledger.state().sequence);
        let path = options.data_dir.ledger_path(number);
        if path.exists() {
            std::fs::remove_dir_all(&path).map_err(|error| Error::io(&path, &error))?;
        }
        if is_copy {
            current_generation.database.copy_to(&path)?;
        }
        let generation = options.open(number)?;
        Ok(Self {
            ledger,
            generation,
            ops: WriteOps::new(),
            unwritten_rounds: HashMap::new(),
            start_sequence,
            is_copy,
            staging_guard,
        })
    }

    /// The last round of this exchange that was put.
    pub(crate) fn round(&self, exchange: &ExchangeId) -> Result<Option<VotingRound>, Error> {
        match self.unwritten_rounds.get(exchange) {
            Some(round) => Ok(Some(*round)),
            None => {
                let outcome = super::ledger::records::recorded_outcome(&self.generation.database, exchange)?;
                Ok(outcome.map(|outcome| outcome.round))
            }
        }
    }

    pub(crate) async fn put_block(&mut self, verified: &VerifiedLogEntry) -> Result<(), Error> {
        put_block(&mut self.ops, &verified.block);
        put_nodes(&mut self.ops, &verified.nodes);
        self.write_if_large().await
    }

    /// Adds an exchange's record from one voting round. Rounds must be added in order.
    pub(crate) async fn put_exchange(&mut self, exchange: &DecidedMailRecord) -> Result<(), Error> {
        let Leaf { exchange: id, round, .. } = exchange.leaf;
        if self.unwritten_rounds.contains_key(&id) {
            // Flush first: `put_exchange` reads the previous round's record from the database.
            self.write().await?;
        }
        put_exchange(&mut self.ops, &self.generation.database, exchange)?;
        self.unwritten_rounds.insert(id, round);
        self.write_if_large().await
    }

    /// Adds a quorum's votes on the last entry, in the witness's encoding, to show to members that later get a snapshot
    /// from this node.
    pub(crate) fn put_checkpoint_votes(&mut self, votes: Vec<u8>) {
        self.ops.put(META, CHECKPOINT_VOTES, votes);
    }

    /// Writes the state and position, carries over the current ledger's tokens, and syncs, which makes it ready to
    /// install. A copy already has the tokens, except for those added since, which other members have.
    pub(crate) async fn finish(
        mut self,
        position: Option<Bytes>,
        membership: Option<Bytes>,
        state: LedgerState,
    ) -> Result<RestoredLedger, Error> {
        let current_generation = Arc::clone(&self.ledger.generation());
        let mut next_key: Option<Vec<u8>> = (!self.is_copy).then(Vec::new);
        while let Some(start) = next_key {
            next_key = self.copy_batch(&current_generation.database, TOKENS, &start)?;
            self.write().await?;
        }
        for (key, value) in [(RAFT_POSITION, position), (MEMBERSHIP, membership)] {
            if let Some(value) = value {
                self.ops.put(META, key, value);
            }
        }
        self.ops.put(META, STATE, state.to_bytes());
        self.ops.put(META, LAST_SNAPSHOT_SEQUENCE, state.sequence.to_be_bytes().to_vec());
        self.generation.writer.write(std::mem::take(&mut self.ops), Durability::Synced).await?;
        let Self { ledger, generation, start_sequence, staging_guard, .. } = self;
        Ok(RestoredLedger {
            ledger,
            generation,
            state,
            last_checked_sequence: AtomicU64::new(start_sequence),
            _staging_guard: staging_guard,
        })
    }

    /// Copies up to one batch of entries from another database. Returns the next key.
    fn copy_batch(
        &mut self,
        from: &Database,
        column: ColumnFamilySpec,
        start: &[u8],
    ) -> Result<Option<Vec<u8>>, Error> {
        for entry in from.range(column, start, None, ScanOrder::Ascending)? {
            let (key, value) = entry?;
            if self.ops.size() >= BATCH_BYTES {
                return Ok(Some(key.into_vec()));
            }
            self.ops.put(column, key, value.into_vec());
        }
        Ok(None)
    }

    async fn write_if_large(&mut self) -> Result<(), Error> {
        if self.ops.size() < BATCH_BYTES { Ok(()) } else { self.write().await }
    }

    async fn write(&mut self) -> Result<(), Error> {
        self.unwritten_rounds.clear();
        self.generation.writer.write(std::mem::take(&mut self.ops), Durability::Buffered).await
    }
}

/// A complete and synced generation. Dropping it before [`RestoredLedger::install`] removes it.
pub(crate) struct RestoredLedger {
    ledger: Ledger,
    generation: LedgerDatabase,
    state: LedgerState,
    /// The ledger's last entry that was compared, or was there when this began.
    last_checked_sequence: AtomicU64,
    _staging_guard: OwnedMutexGuard<()>,
}

impl RestoredLedger {
    /// Checks that it has the same leaves at the same positions as all entries that the ledger has applied since
    /// staging began. Earlier entries are compared by the caller that adds the blocks, and entries that matched are not
    /// compared again.
    ///
    /// # Errors
    ///
    /// [`Error::Fork`] if they differ, or the error of a failed disk.
    pub(crate) fn check(&self) -> Result<(), Error> {
        let last = self.ledger.state().sequence;
        for sequence in self.last_checked_sequence.load(Ordering::SeqCst).saturating_add(1)..=last {
            // A Merkle root commits to all leaves up to its entry, and to their number.
            let expected = self.ledger.block(sequence)?.map(|block| block.log_root);
            let found = block(&self.generation.database, sequence)?.map(|block| block.log_root);
            if let Some(expected) = expected.filter(|expected| found != Some(*expected)) {
                return Err(Error::Fork { sequence, expected, found });
            }
        }
        self.last_checked_sequence.fetch_max(last, Ordering::SeqCst);
        Ok(())
    }

    /// Makes it the current generation.
    ///
    /// # Errors
    ///
    /// As [`Self::check`], against the ledger at that moment, which then stays in place.
    pub(crate) async fn install(self) -> Result<(), Error> {
        self.check()?;
        // The guard is bound first, so that it is dropped last.
        let Self { _staging_guard, ledger, generation, state, .. } = self;
        // Keep the database from here on: the generation file may be replaced even if this future is dropped.
        generation.remove_on_drop.0.store(false, Ordering::SeqCst);
        let (options, number) = (ledger.options().clone(), generation.number);
        let switch_result =
            tokio::task::spawn_blocking(move || options.data_dir().set_generation(number)).await;
        if let Err(error) =
            switch_result.unwrap_or(Err(Error::Panicked { store: DatabaseKind::Ledger.name() }))
        {
            // The file may have been replaced despite the error. Then the new generation is the ledger, and must stay.
            if ledger.options().data_dir().generation().is_ok_and(|current| current != number) {
                generation.mark_for_removal();
            }
            return Err(error);
        }
        let old = ledger.replace(generation, state);
        old.mark_for_removal();
        // Closing a database takes a while.
        tokio::task::spawn_blocking(move || drop(old));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use fairpost_proto::ids::ClusterId;

    use super::*;
    use crate::store::MemberAndClusterId;
    use crate::store::ledger::records::BLOCKS;

    fn open_options(path: &std::path::Path) -> LedgerOpenOptions {
        let identity = MemberAndClusterId { node: "alpha".into(), cluster: ClusterId::new([1; 32]) };
        let folder = Arc::new(DataDir::open(path, &identity).unwrap());
        LedgerOpenOptions::new(folder, MemoryBudget::new(8 << 20), |error| panic!("{error}"))
    }

    #[tokio::test]
    async fn a_snapshot_that_fails_to_install_is_removed() {
        let dir = tempfile::tempdir().unwrap();
        let ledger = Ledger::open(open_options(dir.path())).unwrap();
        let staged = ledger.stage().await.unwrap().finish(None, None, LedgerState::empty()).await.unwrap();
        assert!(dir.path().join("ledger-2").exists());
        // A directory in place of the temporary file makes the installation fail.
        std::fs::create_dir(dir.path().join("ledger.json.new")).unwrap();
        staged.install().await.unwrap_err();
        assert!(!dir.path().join("ledger-2").exists());
    }

    #[tokio::test]
    async fn a_partial_snapshot_does_not_open_as_a_ledger() {
        let dir = tempfile::tempdir().unwrap();
        let options = open_options(dir.path());
        let ledger = Ledger::open(options.clone()).unwrap();
        let mut ops = WriteOps::new();
        ops.put(BLOCKS, 1_u64.to_be_bytes(), vec![1]);
        ledger.write(ops, Durability::Synced).await.unwrap();
        drop(ledger);
        let error = Ledger::open(options).map(drop).unwrap_err();
        assert!(error.to_string().contains("applied up to entry 0, but has blocks up to entry 1"), "{error}");
    }
}
