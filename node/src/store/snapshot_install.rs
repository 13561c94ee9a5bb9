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
//!   `a_node_killed_while_it_takes_a_snapshot_starts_with_the_old_ledger_or_the_new_one`).
//! - A snapshot is installed only if it agrees with the entries applied during its transfer
//!   ([`RestoredLedger::check`];
//!   `a_snapshot_that_has_something_else_than_came_meanwhile_does_not_take_the_ledgers_place`).
//! - Other generations are removed at start-up, and when their last reader is gone ([`LedgerDatabase`]).

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;

use bytes::Bytes;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::ExchangeId;
use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;
use tracing::warn;

use super::ledger::records::{
    MEMBERSHIP, META, POSITION, STATE, TAKEN, TOKENS, VOUCHERS, block, progress, put_block, put_exchange,
    put_nodes,
};
use super::{
    ColumnFamilySpec, DataDir, Database, DatabaseKind, Durability, Error, Ledger, MemoryBudget, ScanOrder,
    WriteOps, Writer, WriterHandle,
};
use crate::ledger::{DecidedMailRecord, LedgerState, RebuildProgress, VerifiedLogEntry};

/// How many bytes of a snapshot are written at once.
const BATCH_BYTES: usize = 2 << 20;

/// How to open the ledger's generations.
#[derive(Clone)]
pub struct LedgerOpenOptions {
    folder: Arc<DataDir>,
    memory: MemoryBudget,
    on_fatal: Arc<dyn Fn(&Error) + Send + Sync>,
    pub(super) is_read_only: bool,
}

impl LedgerOpenOptions {
    /// `on_fatal` is called when a database write fails.
    pub fn new(
        folder: Arc<DataDir>,
        memory: MemoryBudget,
        on_fatal: impl Fn(&Error) + Send + Sync + 'static,
    ) -> Self {
        Self { folder, memory, on_fatal: Arc::new(on_fatal), is_read_only: false }
    }

    pub(super) fn folder(&self) -> &DataDir {
        &self.folder
    }

    /// Opens the current generation, and removes the others.
    pub(super) fn current(&self) -> Result<LedgerDatabase, Error> {
        let number = self.folder.generation()?;
        self.folder.remove_other_generations(number)?;
        let generation = self.open(number)?;
        generation.leftover.0.store(false, Ordering::SeqCst);
        Ok(generation)
    }

    fn open(&self, number: u32) -> Result<LedgerDatabase, Error> {
        let path = self.folder.ledger(number);
        let open = if self.is_read_only { Database::open_read_only } else { Database::open_up_to_damage };
        let database = open(&path, Ledger::COLUMNS, &self.memory)?;
        let on_fatal = Arc::clone(&self.on_fatal);
        let (writer, thread) =
            Writer::start(database.clone(), DatabaseKind::Ledger, move |error| on_fatal(error))?;
        let (thread, leftover) = (Mutex::new(Some(thread)), Leftover(AtomicBool::new(true), path));
        Ok(LedgerDatabase { number, database, writer, thread, leftover })
    }
}

/// One generation of the ledger. Dropping it removes the database, unless it is the current one.
pub(super) struct LedgerDatabase {
    pub(super) number: u32,
    pub(super) database: Database,
    pub(super) writer: WriterHandle,
    thread: Mutex<Option<JoinHandle<Result<(), Error>>>>,
    // Last, so that the database is closed before it.
    leftover: Leftover,
}

impl LedgerDatabase {
    /// Marks it for removal, because it is not or no longer the current generation.
    fn retire(&self) {
        self.database.stop_guarding();
        self.leftover.0.store(true, Ordering::SeqCst);
    }

    /// Writes and syncs everything that is queued, and stops the writer.
    pub(super) async fn close(&self) -> Result<(), Error> {
        self.writer.close().await;
        let Some(thread) = self.thread.lock().take() else { return Ok(()) };
        let ended = tokio::task::spawn_blocking(move || thread.join()).await;
        match ended {
            Ok(Ok(ended)) => ended,
            _ => Err(Error::Panicked { store: DatabaseKind::Ledger.name() }),
        }
    }
}

/// The path of a database, and whether it is to be removed.
struct Leftover(AtomicBool, PathBuf);

impl Drop for Leftover {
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
pub struct StagedLedger {
    ledger: Ledger,
    generation: LedgerDatabase,
    ops: WriteOps,
    /// The exchanges in `ops`, and their last rounds.
    fresh: HashMap<ExchangeId, VotingRound>,
    /// The ledger's last entry when this began.
    began: u64,
    /// Whether it began as a copy of the ledger.
    copied: bool,
    // Last, so that the next one begins when this one is gone.
    turn: OwnedMutexGuard<()>,
}

impl StagedLedger {
    pub(super) fn new(ledger: Ledger, turn: OwnedMutexGuard<()>) -> Result<Self, Error> {
        Self::make(ledger, turn, false)
    }

    /// Starts with a copy of the ledger, and returns where that ends.
    pub(super) fn copy_of(
        ledger: Ledger,
        turn: OwnedMutexGuard<()>,
    ) -> Result<(Self, Option<RebuildProgress>), Error> {
        let staging = Self::make(ledger, turn, true)?;
        let progress = progress(&staging.generation.database)?;
        Ok((staging, progress))
    }

    fn make(ledger: Ledger, turn: OwnedMutexGuard<()>, copied: bool) -> Result<Self, Error> {
        let (home, own) = (ledger.home(), ledger.generation());
        let (number, began) = (own.number.saturating_add(1), ledger.state().sequence);
        let path = home.folder.ledger(number);
        if path.exists() {
            std::fs::remove_dir_all(&path).map_err(|error| Error::io(&path, &error))?;
        }
        if copied {
            own.database.copy_to(&path)?;
        }
        let generation = home.open(number)?;
        Ok(Self { ledger, generation, ops: WriteOps::new(), fresh: HashMap::new(), began, copied, turn })
    }

    /// The last round of this exchange that was put.
    pub fn round(&self, exchange: &ExchangeId) -> Result<Option<VotingRound>, Error> {
        match self.fresh.get(exchange) {
            Some(round) => Ok(Some(*round)),
            None => {
                let standing = super::ledger::records::standing(&self.generation.database, exchange)?;
                Ok(standing.map(|standing| standing.round))
            }
        }
    }

    pub async fn put_block(&mut self, verified: &VerifiedLogEntry) -> Result<(), Error> {
        put_block(&mut self.ops, &verified.block);
        put_nodes(&mut self.ops, &verified.nodes);
        self.write_if_large().await
    }

    /// Adds an exchange's record from one voting round. Rounds must be added in order.
    pub async fn put_exchange(&mut self, exchange: &DecidedMailRecord) -> Result<(), Error> {
        let Leaf { exchange: id, round, .. } = exchange.leaf;
        if self.fresh.contains_key(&id) {
            // What takes another's place must be able to find it.
            self.write().await?;
        }
        put_exchange(&mut self.ops, &self.generation.database, exchange)?;
        self.fresh.insert(id, round);
        self.write_if_large().await
    }

    /// Adds a quorum's votes on the last entry, in the witness's encoding, to show to members that later get a snapshot
    /// from this node.
    pub fn put_checkpoint_votes(&mut self, votes: Vec<u8>) {
        self.ops.put(META, VOUCHERS, votes);
    }

    /// Writes the state and position, carries over the current ledger's tokens, and syncs, which makes it ready to
    /// install. A copy already has the tokens, except for those added since, which other members have.
    pub async fn finish(
        mut self,
        position: Option<Bytes>,
        membership: Option<Bytes>,
        state: LedgerState,
    ) -> Result<RestoredLedger, Error> {
        let from = Arc::clone(&self.ledger.generation());
        let mut next: Option<Vec<u8>> = (!self.copied).then(Vec::new);
        while let Some(start) = next {
            next = self.copy(&from.database, TOKENS, &start)?;
            self.write().await?;
        }
        for (key, value) in [(POSITION, position), (MEMBERSHIP, membership)] {
            if let Some(value) = value {
                self.ops.put(META, key, value);
            }
        }
        if state.raised.is_some() {
            self.ledger.home().folder().raise()?;
        }
        self.ops.put(META, STATE, state.to_bytes());
        self.ops.put(META, TAKEN, state.sequence.to_be_bytes().to_vec());
        self.generation.writer.write(std::mem::take(&mut self.ops), Durability::Synced).await?;
        let Self { ledger, generation, began, turn, .. } = self;
        Ok(RestoredLedger { ledger, generation, state, checked: AtomicU64::new(began), _turn: turn })
    }

    /// Copies up to one batch of entries from another database. Returns the next key.
    fn copy(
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
        self.fresh.clear();
        self.generation.writer.write(std::mem::take(&mut self.ops), Durability::Buffered).await
    }
}

/// A complete and synced generation. Dropping it before [`RestoredLedger::install`] removes it.
pub struct RestoredLedger {
    ledger: Ledger,
    generation: LedgerDatabase,
    state: LedgerState,
    /// The ledger's last entry that was compared, or was there when this began.
    checked: AtomicU64,
    _turn: OwnedMutexGuard<()>,
}

impl RestoredLedger {
    /// Checks that it has the same leaves at the same positions as all entries that the ledger has applied since
    /// staging began. Earlier entries are compared by the caller that adds the blocks, and entries that matched are not
    /// compared again.
    ///
    /// # Errors
    ///
    /// [`Error::Fork`] if they differ, or the error of a failed disk.
    pub fn check(&self) -> Result<(), Error> {
        let last = self.ledger.state().sequence;
        for sequence in self.checked.load(Ordering::SeqCst).saturating_add(1)..=last {
            // A root tells all leaves up to there, and how many they are.
            let expected = self.ledger.block(sequence)?.map(|block| block.log_root);
            let found = block(&self.generation.database, sequence)?.map(|block| block.log_root);
            if let Some(expected) = expected.filter(|expected| found != Some(*expected)) {
                return Err(Error::Fork { sequence, expected, found });
            }
        }
        self.checked.fetch_max(last, Ordering::SeqCst);
        Ok(())
    }

    /// Makes it the current generation.
    ///
    /// # Errors
    ///
    /// As [`Self::check`], against the ledger at that moment, which then stays in place.
    pub async fn install(self) -> Result<(), Error> {
        self.check()?;
        // The turn ends when all else is gone.
        let Self { _turn, ledger, generation, state, .. } = self;
        // Nothing removes it while the file is replaced, whoever waits for that.
        generation.leftover.0.store(false, Ordering::SeqCst);
        let (home, number) = (ledger.home().clone(), generation.number);
        let named = tokio::task::spawn_blocking(move || home.folder().set_generation(number)).await;
        if let Err(error) = named.unwrap_or(Err(Error::Panicked { store: DatabaseKind::Ledger.name() })) {
            // If the file was replaced, it is the ledger, whatever was said of that.
            if ledger.home().folder().generation().is_ok_and(|current| current != number) {
                generation.retire();
            }
            return Err(error);
        }
        let old = ledger.replace(generation, state);
        old.retire();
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

    fn home(path: &std::path::Path) -> LedgerOpenOptions {
        let identity = MemberAndClusterId { node: "alpha".into(), cluster: ClusterId::new([1; 32]) };
        let folder = Arc::new(DataDir::open(path, &identity).unwrap());
        LedgerOpenOptions::new(folder, MemoryBudget::new(8 << 20), |error| panic!("{error}"))
    }

    #[tokio::test]
    async fn a_snapshot_that_can_not_take_the_ledgers_place_is_removed() {
        let dir = tempfile::tempdir().unwrap();
        let ledger = Ledger::open(home(dir.path())).unwrap();
        let ready = ledger.stage().await.unwrap().finish(None, None, LedgerState::empty()).await.unwrap();
        assert!(dir.path().join("ledger-2").exists());
        // What stands where the new file is written.
        std::fs::create_dir(dir.path().join("ledger.json.new")).unwrap();
        ready.install().await.unwrap_err();
        assert!(!dir.path().join("ledger-2").exists());
    }

    #[tokio::test]
    async fn the_beginning_of_a_snapshot_is_no_ledger() {
        let dir = tempfile::tempdir().unwrap();
        let home = home(dir.path());
        let ledger = Ledger::open(home.clone()).unwrap();
        let mut ops = WriteOps::new();
        ops.put(BLOCKS, 1_u64.to_be_bytes(), vec![1]);
        ledger.write(ops, Durability::Synced).await.unwrap();
        drop(ledger);
        let refused = Ledger::open(home).map(drop).unwrap_err();
        assert!(
            refused.to_string().contains("applied up to entry 0, but has blocks up to entry 1"),
            "{refused}"
        );
    }
}
