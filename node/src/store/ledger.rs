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
use fairpost_proto::cluster_view::View;
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::{Digest, ExchangeId, Timestamp, Verdict};
use fairpost_proto::merkle::MerkleNodeSource;
use fairpost_proto::threshold_signing::Token;
use fairpost_proto::verdict_leaf::VotingRound;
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

/// A token that this node has verified, in its encoding: whoever is given it verifies it anew, so here it is not parsed
/// again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VerifiedVerdictSignature([u8; Token::SIZE]);

impl VerifiedVerdictSignature {
    pub const fn to_bytes(&self) -> [u8; Token::SIZE] {
        self.0
    }

    /// One that was verified before it was stored.
    pub const fn stored(bytes: [u8; Token::SIZE]) -> Self {
        Self(bytes)
    }
}

/// The ledger's records. Clones are the same ledger.
#[derive(Clone)]
pub struct Ledger(Arc<Inner>);

struct Inner {
    home: LedgerOpenOptions,
    current: ArcSwap<LedgerDatabase>,
    state: RwLock<LedgerState>,
    sequence: watch::Sender<u64>,
    /// Snapshots that are being read: meanwhile nothing that they may still read is dropped.
    read: Arc<AtomicUsize>,
    taken: AtomicU64,
    /// Counts up whenever other entries may have come to stand where there were some.
    edition: AtomicU64,
    /// Held by the one database beside this one.
    staging: Arc<Mutex<()>>,
    /// Held by whoever writes an exchange's record that it has read before: else the older of two would stay.
    changing: Mutex<()>,
    /// For what there is room, and how many MiB are free.
    room: RwLock<(LowDiskWritePolicy, u64)>,
    tenure: EpochTimeRange,
    revoked: RevokedCertificates,
    /// While certificates are swept: those for which no record has been found yet.
    unused: parking_lot::Mutex<HashSet<Digest>>,
    /// Retention goes by this time, in milliseconds, where it is later than the ledger's.
    advanced: AtomicU64,
    /// The ledger whose verdicts pace background work, if it is not this one.
    paced_by: RwLock<Weak<Inner>>,
}

impl Ledger {
    pub const COLUMNS: &[ColumnFamilySpec] = &[EXCHANGES, EARLIER, CERTIFICATES, BLOCKS, NODES, TOKENS, META];

    /// Opens the ledger of this folder, and reads where it stands.
    pub fn open(home: LedgerOpenOptions) -> Result<Self, Error> {
        let current = home.current()?;
        let state = stored_state(&current.database)?;
        check_end(&current.database, &state)?;
        let taken = current.database.get(META, TAKEN)?.and_then(|bytes| bytes.try_into().ok());
        let taken = AtomicU64::new(taken.map_or(0, u64::from_be_bytes));
        let revoked = RevokedCertificates::read(&current.database)?;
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
            tenure: EpochTimeRange::default(),
            revoked,
            unused: parking_lot::Mutex::default(),
            advanced: AtomicU64::default(),
            paced_by: RwLock::default(),
        })))
    }

    /// Its database and writer, for tests that spoil what is stored.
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

    /// Which exchanges it decides.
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

    /// Begins with another database, beside this one. There is one at a time: it waits until the last one is gone.
    pub async fn stage(&self) -> Result<StagedLedger, Error> {
        let turn = Arc::clone(&self.0.staging).lock_owned().await;
        StagedLedger::new(self.clone(), turn)
    }

    /// The same, with all that is here already; gives where that ends. It costs next to nothing: they share their files.
    pub async fn stage_copy(&self) -> Result<(StagedLedger, Option<RebuildProgress>), Error> {
        let turn = Arc::clone(&self.0.staging).lock_owned().await;
        let ledger = self.clone();
        let copied = tokio::task::spawn_blocking(move || StagedLedger::copy_of(ledger, turn)).await;
        copied.unwrap_or(Err(Error::Panicked { store: super::DatabaseKind::Ledger.name() }))
    }

    /// Up to where this ledger goes; none before its first entry.
    pub fn held(&self) -> Result<Option<LedgerPosition>, Error> {
        Ok(progress(&self.generation().database)?.map(|progress| progress.held()))
    }

    /// Puts another generation in the place of this one, which it gives.
    pub(super) fn replace(&self, generation: LedgerDatabase, state: LedgerState) -> Arc<LedgerDatabase> {
        let sequence = state.sequence;
        let old = {
            let mut held = self.0.state.write();
            *held = state;
            self.0.taken.store(sequence, Ordering::SeqCst);
            self.0.revoked.replace(&generation.database);
            let old = self.0.current.swap(Arc::new(generation));
            // Under the lock, so that nobody sees the new state with the old edition.
            self.0.edition.fetch_add(1, Ordering::SeqCst);
            old
        };
        self.0.sequence.send_replace(sequence);
        old
    }

    /// The ledger stands here now, in the same database.
    pub(super) fn stands_at(&self, state: LedgerState) {
        let sequence = state.sequence;
        self.0.revoked.undo(&self.generation().database);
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

    /// By which rules the next entry is judged.
    pub fn level(&self, view: &View) -> FeatureLevel {
        self.0.state.read().level(view)
    }

    /// All revocations, as they came.
    pub fn revocations(&self) -> Result<Vec<Vec<u8>>, Error> {
        revocations::all(&self.generation().database)
    }

    /// When a certificate that is revoked was recorded as such, if that is known.
    pub fn revoked_at(&self, certificate: &Digest) -> Result<Option<Timestamp>, Error> {
        revocations::recorded(&self.generation().database, certificate)
    }

    /// Tells the sequence of the last entry, whenever there is another.
    pub fn watch(&self) -> watch::Receiver<u64> {
        self.0.sequence.subscribe()
    }

    /// Sequence of the last entry; 0 before the first.
    pub fn last(&self) -> u64 {
        *self.0.sequence.borrow()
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

    /// Which edition of the ledger this is: there is another one once a snapshot has taken its place, or entries were undone. Until then a block
    /// that was read after this was asked for is the ledger's.
    pub fn edition(&self) -> u64 {
        self.0.edition.load(Ordering::SeqCst)
    }

    /// The votes of a quorum on that entry, as [`StagedLedger::put_checkpoint_votes`] was given them; none
    /// if it was given none.
    pub fn checkpoint_votes(&self) -> Result<Option<Vec<u8>>, Error> {
        self.generation().database.get(META, VOUCHERS)
    }

    /// The exchange as its last round has it, if it is decided.
    pub fn exchange(&self, id: &ExchangeId) -> Result<Option<DecidedMailRecord>, Error> {
        exchange(&self.generation().database, id)
    }

    /// The exchange with its evidence, as it stood then.
    pub fn with_evidence(&self, stood: &RecordedMailOutcome) -> Result<DecidedMailRecord, Error> {
        let current = self.generation();
        let missing = || Error::Corrupt {
            path: current.database.path().to_owned(),
            reason: format!("voting round {} of mail {} is missing", stood.round, stood.exchange),
        };
        let found = of_round(&current.database, &stood.exchange, stood.round)?;
        found.map(|(exchange, _)| exchange).ok_or_else(missing)
    }

    /// The exchange as each of its rounds had it, the first one first. Most have one.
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

    /// The same, for whoever reads many of them once.
    pub fn block_once(&self, sequence: u64) -> Result<Option<AppliedEntryRecord>, Error> {
        let current = self.generation();
        parse_block(&current.database, current.database.get_once(BLOCKS, sequence.to_be_bytes())?)
    }

    /// The token of an exchange, if it was ever combined here.
    pub fn token(
        &self,
        exchange: &ExchangeId,
        verdict: Verdict,
    ) -> Result<Option<VerifiedVerdictSignature>, Error> {
        let bytes = self.generation().database.get(TOKENS, token_key(exchange, verdict))?;
        Ok(bytes.and_then(|bytes| Some(VerifiedVerdictSignature(bytes.try_into().ok()?))))
    }

    /// Keeps a token that was verified, if there is room: it can be made again, and proves as much if it is not kept.
    pub async fn put_token(
        &self,
        exchange: &ExchangeId,
        verdict: Verdict,
        token: &Token,
    ) -> Result<VerifiedVerdictSignature, Error> {
        match self.put_tokens(&[(*exchange, verdict, *token)]).await {
            Ok(()) | Err(Error::NoRoom { .. }) => Ok(VerifiedVerdictSignature(token.to_bytes())),
            Err(error) => Err(error),
        }
    }

    /// Keeps tokens that were verified. They can always be made again, or come from other members: so they are not synced.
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

    /// Writes what one entry of Raft's log did, and its position, as a whole.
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
            self.0.revoked.add(&applied.block.revocations);
            *self.0.state.write() = applied.state.clone();
            self.0.sequence.send_replace(applied.state.sequence);
        }
        Ok(())
    }

    /// From now on there is room for this, with so many MiB free: where there is little, what can be done without is not written.
    pub fn has_room(&self, takes: LowDiskWritePolicy, free_mib: u64) {
        *self.0.room.write() = (takes, free_mib);
    }

    /// As [`super::Database::failures`].
    pub fn failures(&self) -> u64 {
        self.generation().database.failures()
    }

    /// That there is room for this, and for what takes more.
    pub(crate) fn check_room(&self, least: LowDiskWritePolicy) -> Result<(), Error> {
        let (takes, free_mib) = *self.0.room.read();
        if takes == LowDiskWritePolicy::All || takes == least {
            return Ok(());
        }
        Err(Error::NoRoom { path: self.generation().database.path().to_owned(), free_mib })
    }

    /// Writes something, synced: whether the disk takes writes. All that was written before is synced with it.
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
        Ok(self.0.revoked.contains(certificate))
    }
}

impl MerkleNodeSource for Ledger {
    fn node(&self, level: u8, index: u64) -> Option<Digest> {
        MerkleNodeStore(&self.generation().database).node(level, index)
    }
}
