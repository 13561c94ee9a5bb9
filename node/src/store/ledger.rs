//! The ledger on disk: exchanges, blocks, Merkle tree nodes, tokens, and the applied position.
//!
//! # Relies on
//!
//! Writes here need no sync: everything but the tokens is derived from the Raft log, which is synced, and the applied
//! position is written in the same batch as its effects.
//!
//! # Guarantees
//!
//! After a crash the ledger is at an entry boundary, and Raft replays from there ([`Ledger::commit`]). That is also
//! true if the last write is damaged. A partial snapshot is not a valid ledger, and fails to open ([`Ledger::open`];
//! `a_partial_snapshot_does_not_open_as_a_ledger`).

mod read_view;
pub(super) mod records;
mod retention;

use std::collections::HashSet;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use bytes::Bytes;
use fairpost_proto::cluster_config::View;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::{Digest, ExchangeId, Timestamp, Verdict};
use fairpost_proto::merkle::MerkleNodeSource;
use fairpost_proto::threshold_signing::Token;
use fairpost_witness::ledger::{
    AppliedEntry, AppliedEntryRecord, DecidedMailRecord, LedgerPosition, LedgerState, MailOutcomeLookup,
    RebuildProgress, RecordedMailOutcome,
};
use parking_lot::RwLock;
use tokio::sync::{Mutex, MutexGuard, watch};

pub use self::read_view::{LedgerReadView, SnapshotRecord};
use self::records::{
    BLOCKS, CERTIFICATES, CHECKPOINT_VOTES, EARLIER_ROUNDS, EXCHANGES, LAST_SNAPSHOT_SEQUENCE, MEMBERSHIP,
    MERKLE_NODES, META, MerkleNodeStore, PROBE, RAFT_POSITION, TOKENS, block, check_end, exchange,
    parse_block, put_applied, read_record, rebuild_progress, record_of_round, recorded_outcome, stored_state,
    token_key,
};
use super::revocations::{self, RevokedCertificates};
use super::snapshot_install::LedgerDatabase;
use super::{
    ColumnFamilySpec, Durability, Error, LedgerOpenOptions, LowDiskWritePolicy, ScanOrder, StagedLedger,
    WriteOps,
};
use crate::host::background_work::BackgroundThrottle;
use crate::ledger::EpochTimeRange;

/// An encoded token that this node has verified. Its recipients verify it again, so it is not parsed here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VerifiedThresholdSignature([u8; Token::SIZE]);

impl VerifiedThresholdSignature {
    pub(crate) const fn to_bytes(self) -> [u8; Token::SIZE] {
        self.0
    }
}

/// The ledger's records. Clones share state.
#[derive(Clone)]
pub struct Ledger(Arc<Inner>);

struct Inner {
    options: LedgerOpenOptions,
    current: ArcSwap<LedgerDatabase>,
    state: RwLock<LedgerState>,
    sequence: watch::Sender<u64>,
    /// The number of snapshots being read. Meanwhile retention drops nothing that they may still need.
    snapshot_readers: Arc<AtomicUsize>,
    last_snapshot_sequence: AtomicU64,
    /// Incremented whenever existing entries may have been replaced.
    edition: AtomicU64,
    /// Held by the staged database, so that there is only one at a time.
    staging_lock: Arc<Mutex<()>>,
    /// Held during a read-modify-write of an exchange's record, to prevent lost updates.
    write_lock: Mutex<()>,
    /// The write policy, and the free space in MiB.
    write_policy: RwLock<(LowDiskWritePolicy, u64)>,
    tenure: EpochTimeRange,
    revoked: RevokedCertificates,
    /// While certificates are swept: those for which no record has been found yet.
    sweep_candidates: parking_lot::Mutex<HashSet<Digest>>,
    /// In milliseconds.
    retention_time: AtomicU64,
    /// The ledger whose verdicts pace background work, if it is not this one.
    throttled_by: RwLock<Weak<Inner>>,
}

impl Ledger {
    pub(crate) const COLUMNS: &[ColumnFamilySpec] =
        &[EXCHANGES, EARLIER_ROUNDS, CERTIFICATES, BLOCKS, MERKLE_NODES, TOKENS, META];

    /// Opens the ledger in this data directory, and loads its state.
    pub fn open(options: LedgerOpenOptions) -> Result<Self, Error> {
        let generation = options.open_current()?;
        let state = stored_state(&generation.database)?;
        check_end(&generation.database, &state)?;
        let last_snapshot_sequence =
            generation.database.get(META, LAST_SNAPSHOT_SEQUENCE)?.and_then(|bytes| bytes.try_into().ok());
        let last_snapshot_sequence = AtomicU64::new(last_snapshot_sequence.map_or(0, u64::from_be_bytes));
        let tenure = EpochTimeRange::default();
        let revoked = RevokedCertificates::read(&generation.database, tenure.revocations())?;
        Ok(Self(Arc::new(Inner {
            options,
            current: ArcSwap::from_pointee(generation),
            sequence: watch::Sender::new(state.sequence),
            state: RwLock::new(state),
            snapshot_readers: Arc::default(),
            last_snapshot_sequence,
            edition: AtomicU64::default(),
            staging_lock: Arc::default(),
            write_lock: Mutex::default(),
            write_policy: RwLock::default(),
            tenure,
            revoked,
            sweep_candidates: parking_lot::Mutex::default(),
            retention_time: AtomicU64::default(),
            throttled_by: RwLock::default(),
        })))
    }

    /// Its database and writer, for tests that corrupt stored data.
    #[cfg(test)]
    pub(crate) fn raw(&self) -> (super::Database, super::WriterHandle) {
        let generation = self.generation();
        (generation.database.clone(), generation.writer.clone())
    }

    /// The state as it is stored, for the same tests.
    #[cfg(test)]
    pub(crate) fn stored_state(&self) -> Result<LedgerState, Error> {
        stored_state(&self.generation().database)
    }

    /// Writes and syncs what is queued; nothing is written after that.
    pub async fn close(&self) -> Result<(), Error> {
        self.generation().close().await
    }

    /// The time range of the exchanges that this epoch decides.
    pub(crate) fn tenure(&self) -> &EpochTimeRange {
        &self.0.tenure
    }

    pub(super) fn options(&self) -> &LedgerOpenOptions {
        &self.0.options
    }

    /// Keeps entries from being committed or undone.
    pub(super) async fn pause_commits(&self) -> MutexGuard<'_, ()> {
        self.0.write_lock.lock().await
    }

    pub(super) fn sweep_candidates(&self) -> parking_lot::MutexGuard<'_, HashSet<Digest>> {
        self.0.sweep_candidates.lock()
    }

    /// The ledger's current database. Installing a snapshot replaces it with the next generation.
    pub(super) fn generation(&self) -> Arc<LedgerDatabase> {
        self.0.current.load_full()
    }

    /// Stages a new, empty database next to this one. Waits until the previous staged database is gone.
    pub(crate) async fn stage(&self) -> Result<StagedLedger, Error> {
        let staging_guard = Arc::clone(&self.0.staging_lock).lock_owned().await;
        StagedLedger::new(self.clone(), staging_guard)
    }

    /// Like `stage`, but starts with a copy of this ledger, and returns where that ends. The copy is cheap because it
    /// shares the files.
    pub(crate) async fn stage_copy(&self) -> Result<(StagedLedger, Option<RebuildProgress>), Error> {
        let staging_guard = Arc::clone(&self.0.staging_lock).lock_owned().await;
        let ledger = self.clone();
        let copy_result =
            tokio::task::spawn_blocking(move || StagedLedger::copy_of(ledger, staging_guard)).await;
        copy_result.unwrap_or(Err(Error::Panicked { store: super::DatabaseKind::Ledger.name() }))
    }

    /// This ledger's position; `None` before its first entry.
    pub(crate) fn end_position(&self) -> Result<Option<LedgerPosition>, Error> {
        Ok(rebuild_progress(&self.generation().database)?.map(|progress| progress.position()))
    }

    /// Makes `generation` the current one, and returns the previous one.
    pub(super) fn replace(&self, generation: LedgerDatabase, state: LedgerState) -> Arc<LedgerDatabase> {
        let sequence = state.sequence;
        let old = {
            let mut current_state = self.0.state.write();
            *current_state = state;
            self.0.last_snapshot_sequence.store(sequence, Ordering::SeqCst);
            self.0.revoked.reload(&generation.database, self.tenure().revocations());
            let old = self.0.current.swap(Arc::new(generation));
            // Under the lock, so that nobody sees the new state with the old edition.
            self.0.edition.fetch_add(1, Ordering::SeqCst);
            old
        };
        self.0.sequence.send_replace(sequence);
        old
    }

    /// Updates the in-memory state after entries were undone in the same database, and increments the
    /// [edition](Self::edition) to tell readers of that.
    pub(super) fn rewind_state(&self, state: LedgerState) {
        let sequence = state.sequence;
        self.0.revoked.reload(&self.generation().database, self.tenure().revocations());
        *self.0.state.write() = state;
        self.0.last_snapshot_sequence.fetch_min(sequence, Ordering::SeqCst);
        self.0.edition.fetch_add(1, Ordering::SeqCst);
        self.0.sequence.send_replace(sequence);
    }

    pub fn state(&self) -> LedgerState {
        self.0.state.read().clone()
    }

    /// A state that includes every entry read since the ledger had this [edition](Self::edition), unless it has
    /// another edition by now.
    pub(crate) async fn state_in_edition(&self, edition: u64) -> Option<LedgerState> {
        let _paused = self.pause_commits().await;
        let state = self.state();
        (self.edition() == edition).then_some(state)
    }

    /// The number of the level in the view or the log, which may be below the one in force.
    pub(crate) fn recorded_level(&self, view: &View) -> FeatureLevel {
        self.0.state.read().level(view)
    }

    /// The feature level that applies to the next entry.
    pub(crate) fn level(&self, view: &View) -> FeatureLevel {
        self.recorded_level(view).max(FeatureLevel::OLDEST)
    }

    pub(super) fn revoked(&self) -> &RevokedCertificates {
        &self.0.revoked
    }

    /// When a certificate's revocation was recorded, if known.
    pub(crate) fn revoked_at(&self, certificate: &Digest) -> Result<Option<Timestamp>, Error> {
        revocations::revoked_at(&self.generation().database, certificate)
    }

    /// Watches the sequence of the last entry.
    pub(crate) fn watch(&self) -> watch::Receiver<u64> {
        self.0.sequence.subscribe()
    }

    /// Sequence of the last entry; 0 before the first.
    pub(crate) fn last(&self) -> u64 {
        *self.0.sequence.borrow()
    }

    pub(crate) fn compaction_backlog(&self) -> u64 {
        self.generation().database.compaction_backlog()
    }

    /// A throttle that slows background work while this ledger records verdicts.
    pub(crate) fn background_throttle(&self) -> BackgroundThrottle {
        let ledger = Arc::downgrade(self.0.throttled_by.read().upgrade().as_ref().unwrap_or(&self.0));
        BackgroundThrottle::new(move || ledger.upgrade().map_or(0, |ledger| ledger.state.read().log.size()))
    }

    /// Makes background work on an archived ledger yield to the verdicts of the current one.
    pub(crate) fn throttle_by(&self, current: &Self) {
        *self.0.throttled_by.write() = Arc::downgrade(&current.0);
    }

    /// Sequence of the last entry that this node has from a snapshot; 0 if there is none. It never applied those.
    pub(crate) fn last_snapshot_sequence(&self) -> u64 {
        self.0.last_snapshot_sequence.load(Ordering::SeqCst)
    }

    /// A counter that increases when a snapshot replaces the ledger, or entries are undone. While it is unchanged, a
    /// block read after this call is still part of the ledger.
    pub(crate) fn edition(&self) -> u64 {
        self.0.edition.load(Ordering::SeqCst)
    }

    /// The quorum's votes on the last entry of the installed snapshot, as passed to
    /// [`StagedLedger::put_checkpoint_votes`], if any.
    pub(crate) fn checkpoint_votes(&self) -> Result<Option<Vec<u8>>, Error> {
        self.generation().database.get(META, CHECKPOINT_VOTES)
    }

    /// The exchange's record from its latest voting round, if it is decided.
    pub(crate) fn exchange(&self, id: &ExchangeId) -> Result<Option<DecidedMailRecord>, Error> {
        exchange(&self.generation().database, id)
    }

    /// The full record, with evidence, of the voting round that `outcome` refers to.
    pub(crate) fn with_evidence(&self, outcome: &RecordedMailOutcome) -> Result<DecidedMailRecord, Error> {
        let generation = self.generation();
        let missing_error = || Error::Corrupt {
            path: generation.database.path().to_owned(),
            reason: format!("voting round {} of mail {} is missing", outcome.round, outcome.exchange),
        };
        let found = record_of_round(&generation.database, &outcome.exchange, outcome.round)?;
        found.map(|(exchange, _)| exchange).ok_or_else(missing_error)
    }

    /// The exchange's record from each voting round, oldest first. Most exchanges have one.
    pub(crate) fn rounds(&self, id: &ExchangeId) -> Result<Vec<DecidedMailRecord>, Error> {
        let generation = self.generation();
        let Some(last) = exchange(&generation.database, id)? else { return Ok(Vec::new()) };
        let mut rounds = Vec::new();
        if last.leaf.round > VotingRound::FIRST {
            for row in generation.database.prefix(EARLIER_ROUNDS, id.as_bytes(), ScanOrder::Ascending)? {
                rounds.extend(read_record(&generation.database, EARLIER_ROUNDS, &row?.0, id)?);
            }
        }
        rounds.push(last);
        Ok(rounds)
    }

    /// What the entry with this sequence added.
    pub(crate) fn block(&self, sequence: u64) -> Result<Option<AppliedEntryRecord>, Error> {
        block(&self.generation().database, sequence)
    }

    /// Like `block`, but without filling the block cache, for bulk reads.
    pub(crate) fn block_once(&self, sequence: u64) -> Result<Option<AppliedEntryRecord>, Error> {
        let generation = self.generation();
        parse_block(&generation.database, generation.database.get_once(BLOCKS, sequence.to_be_bytes())?)
    }

    /// The token of an exchange, if it was ever combined here.
    pub(crate) fn token(
        &self,
        exchange: &ExchangeId,
        verdict: Verdict,
    ) -> Result<Option<VerifiedThresholdSignature>, Error> {
        let bytes = self.generation().database.get(TOKENS, token_key(exchange, verdict))?;
        Ok(bytes.and_then(|bytes| Some(VerifiedThresholdSignature(bytes.try_into().ok()?))))
    }

    /// Stores a verified token, unless disk space is low: it can be recomputed, and is equally valid if it is not
    /// stored.
    pub async fn put_token(
        &self,
        exchange: &ExchangeId,
        verdict: Verdict,
        token: &Token,
    ) -> Result<VerifiedThresholdSignature, Error> {
        match self.put_tokens(&[(*exchange, verdict, *token)]).await {
            Ok(()) | Err(Error::NoRoom { .. }) => Ok(VerifiedThresholdSignature(token.to_bytes())),
            Err(error) => Err(error),
        }
    }

    /// Stores verified tokens. The write is not synced, because they can always be recomputed or fetched from other
    /// members.
    pub async fn put_tokens(&self, tokens: &[(ExchangeId, Verdict, Token)]) -> Result<(), Error> {
        self.check_write_policy(LowDiskWritePolicy::NothingNew)?;
        let mut ops = WriteOps::new();
        for (exchange, verdict, token) in tokens {
            ops.put(TOKENS, token_key(exchange, *verdict), token.to_bytes().to_vec());
        }
        self.write(ops, Durability::Buffered).await
    }

    /// Up to where Raft's log was applied, in the consensus layer's own encoding.
    pub(crate) fn position(&self) -> Result<Option<Vec<u8>>, Error> {
        self.generation().database.get(META, RAFT_POSITION)
    }

    /// The last membership that Raft's log set, in the consensus layer's own encoding.
    pub(crate) fn membership(&self) -> Result<Option<Vec<u8>>, Error> {
        self.generation().database.get(META, MEMBERSHIP)
    }

    /// Atomically writes the effects of one Raft log entry and its position.
    pub async fn commit(
        &self,
        position: Bytes,
        membership: Option<Bytes>,
        applied: Option<&AppliedEntry>,
    ) -> Result<(), Error> {
        let mut ops = WriteOps::new();
        ops.put(META, RAFT_POSITION, position);
        if let Some(membership) = membership {
            ops.put(META, MEMBERSHIP, membership);
        }
        let _guard = self.0.write_lock.lock().await;
        if let Some(applied) = applied {
            self.mark_certificates_used(&applied.exchanges);
            put_applied(&mut ops, &self.generation().database, applied)?;
        }
        self.write(ops, Durability::Buffered).await?;
        if let Some(applied) = applied {
            self.0.revoked.add(&applied.block, self.tenure().revocations());
            *self.0.state.write() = applied.state.clone();
            self.0.sequence.send_replace(applied.state.sequence);
        }
        Ok(())
    }

    /// Sets the write policy and the free space in MiB. While space is low, inessential writes are skipped.
    pub(crate) fn set_write_policy(&self, policy: LowDiskWritePolicy, free_mib: u64) {
        *self.0.write_policy.write() = (policy, free_mib);
    }

    /// As [`super::Database::failures`].
    pub(crate) fn failures(&self) -> u64 {
        self.generation().database.failures()
    }

    /// Fails unless the current write policy is `All` or `tolerated`. With `NothingNew`, it fails only if the disk is
    /// too full even to replicate.
    pub(crate) fn check_write_policy(&self, tolerated: LowDiskWritePolicy) -> Result<(), Error> {
        let (policy, free_mib) = *self.0.write_policy.read();
        if policy == LowDiskWritePolicy::All || policy == tolerated {
            return Ok(());
        }
        Err(Error::NoRoom { path: self.generation().database.path().to_owned(), free_mib })
    }

    /// Tests whether the disk accepts a synced write. This also syncs all earlier writes.
    pub(crate) async fn probe(&self) -> Result<(), Error> {
        self.check_write_policy(LowDiskWritePolicy::All)?;
        let mut ops = WriteOps::new();
        ops.put(META, PROBE, Bytes::new());
        self.write(ops, Durability::Synced).await
    }

    pub(super) async fn write(&self, ops: WriteOps, durability: Durability) -> Result<(), Error> {
        self.generation().writer.write(ops, durability).await
    }
}

impl MailOutcomeLookup for Ledger {
    type Error = Error;

    fn standing(&self, exchange: &ExchangeId) -> Result<Option<RecordedMailOutcome>, Error> {
        recorded_outcome(&self.generation().database, exchange)
    }

    fn has_revocations(&self) -> bool {
        !self.0.revoked.is_empty()
    }

    fn is_revoked(&self, certificate: &Digest) -> Result<bool, Error> {
        self.0.revoked.with_set(&self.generation().database, self.tenure().revocations(), |revoked| {
            revoked.contains(certificate)
        })
    }
}

impl MerkleNodeSource for Ledger {
    fn node(&self, level: u8, index: u64) -> Option<Digest> {
        MerkleNodeStore(&self.generation().database).node(level, index)
    }
}
