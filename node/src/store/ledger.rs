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
//! `the_beginning_of_a_snapshot_is_no_ledger`).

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
use parking_lot::RwLock;
use tokio::sync::{Mutex, MutexGuard, watch};

pub use self::read_view::{LedgerReadView, SnapshotRecord};
use self::records::{
    BLOCKS, CERTIFICATES, EARLIER, EXCHANGES, MEMBERSHIP, META, MerkleNodeStore, NODES, POSITION, PROBE,
    TAKEN, TOKENS, VOUCHERS, block, check_end, exchange, of_round, parse_block, progress, put_applied, read,
    standing, stored_state, token_key,
};
pub use self::retention::RetentionProgress;
use super::revocations::{self, RevokedCertificates};
use super::snapshot_install::LedgerDatabase;
use super::{
    ColumnFamilySpec, Durability, Error, LedgerOpenOptions, LowDiskWritePolicy, ScanOrder, StagedLedger,
    WriteOps,
};
use crate::host::background_work::BackgroundThrottle;
use crate::ledger::{
    AppliedEntry, AppliedEntryRecord, DecidedMailRecord, EpochTimeRange, LedgerPosition, LedgerState,
    MailOutcomeLookup, RebuildProgress, RecordedMailOutcome,
};

/// An encoded token that this node has verified. Its recipients verify it again, so it is not parsed here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VerifiedThresholdSignature([u8; Token::SIZE]);

impl VerifiedThresholdSignature {
    pub const fn to_bytes(&self) -> [u8; Token::SIZE] {
        self.0
    }

    /// Wraps a token that was verified before it was stored.
    pub const fn stored(bytes: [u8; Token::SIZE]) -> Self {
        Self(bytes)
    }
}

/// The ledger's records. Clones share state.
#[derive(Clone)]
pub struct Ledger(Arc<Inner>);

struct Inner {
    home: LedgerOpenOptions,
    current: ArcSwap<LedgerDatabase>,
    state: RwLock<LedgerState>,
    sequence: watch::Sender<u64>,
    /// The number of snapshots being read. Meanwhile retention drops nothing that they may still need.
    read: Arc<AtomicUsize>,
    taken: AtomicU64,
    /// Incremented whenever existing entries may have been replaced.
    edition: AtomicU64,
    /// Held by the staged database, so that there is only one at a time.
    staging: Arc<Mutex<()>>,
    /// Held during a read-modify-write of an exchange's record, to prevent lost updates.
    changing: Mutex<()>,
    /// The write policy, and the free space in MiB.
    room: RwLock<(LowDiskWritePolicy, u64)>,
    tenure: EpochTimeRange,
    revoked: RevokedCertificates,
    /// While certificates are swept: those for which no record has been found yet.
    unused: parking_lot::Mutex<HashSet<Digest>>,
    /// In milliseconds.
    retention_time: AtomicU64,
    /// The ledger whose verdicts pace background work, if it is not this one.
    paced_by: RwLock<Weak<Inner>>,
}

impl Ledger {
    pub const COLUMNS: &[ColumnFamilySpec] = &[EXCHANGES, EARLIER, CERTIFICATES, BLOCKS, NODES, TOKENS, META];

    /// Opens the ledger in this data directory, and loads its state.
    pub fn open(home: LedgerOpenOptions) -> Result<Self, Error> {
        let current = home.current()?;
        let state = stored_state(&current.database)?;
        check_end(&current.database, &state)?;
        let taken = current.database.get(META, TAKEN)?.and_then(|bytes| bytes.try_into().ok());
        let taken = AtomicU64::new(taken.map_or(0, u64::from_be_bytes));
        let tenure = EpochTimeRange::default();
        let revoked = RevokedCertificates::read(&current.database, tenure.revocations())?;
        let (sequence, current) = (watch::Sender::new(state.sequence), ArcSwap::from_pointee(current));
        let (state, read, staging) = (RwLock::new(state), Arc::default(), Arc::default());
        let (edition, changing, room) = (AtomicU64::default(), Mutex::default(), RwLock::default());
        Ok(Self(Arc::new(Inner {
            home,
            current,
            state,
            sequence,
            read,
            taken,
            edition,
            staging,
            changing,
            room,
            tenure,
            revoked,
            unused: parking_lot::Mutex::default(),
            retention_time: AtomicU64::default(),
            paced_by: RwLock::default(),
        })))
    }

    /// Its database and writer, for tests that corrupt stored data.
    #[cfg(test)]
    pub(crate) fn raw(&self) -> (super::Database, super::WriterHandle) {
        let current = self.generation();
        (current.database.clone(), current.writer.clone())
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
    pub fn tenure(&self) -> &EpochTimeRange {
        &self.0.tenure
    }

    pub(super) fn home(&self) -> &LedgerOpenOptions {
        &self.0.home
    }

    /// Keeps entries from being committed or undone.
    pub(super) async fn pause(&self) -> MutexGuard<'_, ()> {
        self.0.changing.lock().await
    }

    pub(super) fn unused(&self) -> parking_lot::MutexGuard<'_, HashSet<Digest>> {
        self.0.unused.lock()
    }

    pub(super) fn generation(&self) -> Arc<LedgerDatabase> {
        self.0.current.load_full()
    }

    /// Stages a new, empty database next to this one. Waits until the previous staged database is gone.
    pub async fn stage(&self) -> Result<StagedLedger, Error> {
        let turn = Arc::clone(&self.0.staging).lock_owned().await;
        StagedLedger::new(self.clone(), turn)
    }

    /// Like `stage`, but starts with a copy of this ledger, and returns where that ends. The copy is cheap because it
    /// shares the files.
    pub async fn stage_copy(&self) -> Result<(StagedLedger, Option<RebuildProgress>), Error> {
        let turn = Arc::clone(&self.0.staging).lock_owned().await;
        let ledger = self.clone();
        let copied = tokio::task::spawn_blocking(move || StagedLedger::copy_of(ledger, turn)).await;
        copied.unwrap_or(Err(Error::Panicked { store: super::DatabaseKind::Ledger.name() }))
    }

    /// This ledger's position; `None` before its first entry.
    pub fn held(&self) -> Result<Option<LedgerPosition>, Error> {
        Ok(progress(&self.generation().database)?.map(|progress| progress.held()))
    }

    /// Makes `generation` the current one, and returns the previous one.
    pub(super) fn replace(&self, generation: LedgerDatabase, state: LedgerState) -> Arc<LedgerDatabase> {
        let sequence = state.sequence;
        let old = {
            let mut held = self.0.state.write();
            *held = state;
            self.0.taken.store(sequence, Ordering::SeqCst);
            self.0.revoked.replace(&generation.database, self.tenure().revocations());
            let old = self.0.current.swap(Arc::new(generation));
            // Under the lock, so that nobody sees the new state with the old edition.
            self.0.edition.fetch_add(1, Ordering::SeqCst);
            old
        };
        self.0.sequence.send_replace(sequence);
        old
    }

    /// Updates the in-memory state after entries were undone in the same database.
    pub(super) fn stands_at(&self, state: LedgerState) {
        let sequence = state.sequence;
        self.0.revoked.replace(&self.generation().database, self.tenure().revocations());
        *self.0.state.write() = state;
        self.0.taken.fetch_min(sequence, Ordering::SeqCst);
        self.0.edition.fetch_add(1, Ordering::SeqCst);
        self.0.sequence.send_replace(sequence);
    }

    pub fn state(&self) -> LedgerState {
        self.0.state.read().clone()
    }

    /// A state that includes every entry read since the ledger had this [edition](Self::edition), unless it has
    /// another edition by now.
    pub(crate) async fn state_in(&self, edition: u64) -> Option<LedgerState> {
        let _paused = self.pause().await;
        Some(self.state()).filter(|_| self.edition() == edition)
    }

    /// The feature level that applies to the next entry.
    pub fn level(&self, view: &View) -> FeatureLevel {
        self.0.state.read().level(view)
    }

    /// All revocations, in their original encoding.
    pub fn revocations(&self) -> Result<Vec<Vec<u8>>, Error> {
        revocations::all(&self.generation().database)
    }

    pub(super) fn revoked(&self) -> &RevokedCertificates {
        &self.0.revoked
    }

    /// When a certificate's revocation was recorded, if known.
    pub fn revoked_at(&self, certificate: &Digest) -> Result<Option<Timestamp>, Error> {
        revocations::recorded(&self.generation().database, certificate)
    }

    /// Watches the sequence of the last entry.
    pub fn watch(&self) -> watch::Receiver<u64> {
        self.0.sequence.subscribe()
    }

    /// Sequence of the last entry; 0 before the first.
    pub fn last(&self) -> u64 {
        *self.0.sequence.borrow()
    }

    pub(crate) fn compaction_backlog(&self) -> u64 {
        self.generation().database.compaction_backlog()
    }

    /// Paces background work by this ledger's verdicts.
    pub(crate) fn pace(&self) -> BackgroundThrottle {
        let ledger = Arc::downgrade(self.0.paced_by.read().upgrade().as_ref().unwrap_or(&self.0));
        BackgroundThrottle::new(move || ledger.upgrade().map_or(0, |ledger| ledger.state.read().log.size()))
    }

    /// Makes background work on an archived ledger yield to the verdicts of the current one.
    pub(crate) fn pace_by(&self, current: &Self) {
        *self.0.paced_by.write() = Arc::downgrade(&current.0);
    }

    /// Sequence of the last entry that this node has from a snapshot; 0 if there is none. It never applied those.
    pub fn taken(&self) -> u64 {
        self.0.taken.load(Ordering::SeqCst)
    }

    /// A counter that increases when a snapshot replaces the ledger, or entries are undone. While it is unchanged, a
    /// block read after this call is still part of the ledger.
    pub fn edition(&self) -> u64 {
        self.0.edition.load(Ordering::SeqCst)
    }

    /// The quorum's votes on the last entry of the installed snapshot, as passed to
    /// [`StagedLedger::put_checkpoint_votes`], if any.
    pub fn checkpoint_votes(&self) -> Result<Option<Vec<u8>>, Error> {
        self.generation().database.get(META, VOUCHERS)
    }

    /// The exchange's record from its latest voting round, if it is decided.
    pub fn exchange(&self, id: &ExchangeId) -> Result<Option<DecidedMailRecord>, Error> {
        exchange(&self.generation().database, id)
    }

    /// The full record, with evidence, of the voting round that `stood` refers to.
    pub fn with_evidence(&self, stood: &RecordedMailOutcome) -> Result<DecidedMailRecord, Error> {
        let current = self.generation();
        let missing = || Error::Corrupt {
            path: current.database.path().to_owned(),
            reason: format!("voting round {} of mail {} is missing", stood.round, stood.exchange),
        };
        let found = of_round(&current.database, &stood.exchange, stood.round)?;
        found.map(|(exchange, _)| exchange).ok_or_else(missing)
    }

    /// The exchange's record from each voting round, oldest first. Most exchanges have one.
    pub fn rounds(&self, id: &ExchangeId) -> Result<Vec<DecidedMailRecord>, Error> {
        let current = self.generation();
        let Some(last) = exchange(&current.database, id)? else { return Ok(Vec::new()) };
        let mut rounds = Vec::new();
        if last.leaf.round > VotingRound::FIRST {
            for stored in current.database.prefix(EARLIER, id.as_bytes(), ScanOrder::Ascending)? {
                rounds.extend(read(&current.database, EARLIER, &stored?.0, id)?);
            }
        }
        rounds.push(last);
        Ok(rounds)
    }

    /// What the entry with this sequence added.
    pub fn block(&self, sequence: u64) -> Result<Option<AppliedEntryRecord>, Error> {
        block(&self.generation().database, sequence)
    }

    /// Like `block`, but without filling the block cache, for bulk reads.
    pub fn block_once(&self, sequence: u64) -> Result<Option<AppliedEntryRecord>, Error> {
        let current = self.generation();
        parse_block(&current.database, current.database.get_once(BLOCKS, sequence.to_be_bytes())?)
    }

    /// The token of an exchange, if it was ever combined here.
    pub fn token(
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
        self.check_room(LowDiskWritePolicy::NothingNew)?;
        let mut ops = WriteOps::new();
        for (exchange, verdict, token) in tokens {
            ops.put(TOKENS, token_key(exchange, *verdict), token.to_bytes().to_vec());
        }
        self.write(ops, Durability::Buffered).await
    }

    /// Up to where Raft's log was applied, in the consensus layer's own encoding.
    pub fn position(&self) -> Result<Option<Vec<u8>>, Error> {
        self.generation().database.get(META, POSITION)
    }

    /// The last membership that Raft's log set, in the consensus layer's own encoding.
    pub fn membership(&self) -> Result<Option<Vec<u8>>, Error> {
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
        ops.put(META, POSITION, position);
        if let Some(membership) = membership {
            ops.put(META, MEMBERSHIP, membership);
        }
        let _changing = self.0.changing.lock().await;
        if applied.is_some_and(|applied| applied.state.raised != self.0.state.read().raised) {
            self.home().folder().raise()?;
        }
        if let Some(applied) = applied {
            self.keep_certificates_of(&applied.exchanges);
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
    pub fn has_room(&self, takes: LowDiskWritePolicy, free_mib: u64) {
        *self.0.room.write() = (takes, free_mib);
    }

    /// As [`super::Database::failures`].
    pub fn failures(&self) -> u64 {
        self.generation().database.failures()
    }

    /// Fails unless the current write policy is `All` or `least`.
    pub(crate) fn check_room(&self, least: LowDiskWritePolicy) -> Result<(), Error> {
        let (takes, free_mib) = *self.0.room.read();
        if takes == LowDiskWritePolicy::All || takes == least {
            return Ok(());
        }
        Err(Error::NoRoom { path: self.generation().database.path().to_owned(), free_mib })
    }

    /// Tests whether the disk accepts a synced write. This also syncs all earlier writes.
    pub async fn probe(&self) -> Result<(), Error> {
        self.check_room(LowDiskWritePolicy::All)?;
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
        standing(&self.generation().database, exchange)
    }

    fn has_revocations(&self) -> bool {
        !self.0.revoked.is_empty()
    }

    fn is_revoked(&self, certificate: &Digest) -> Result<bool, Error> {
        self.0
            .revoked
            .with(&self.generation().database, self.tenure().revocations(), |all| all.contains(certificate))
    }
}

impl MerkleNodeSource for Ledger {
    fn node(&self, level: u8, index: u64) -> Option<Digest> {
        MerkleNodeStore(&self.generation().database).node(level, index)
    }
}
