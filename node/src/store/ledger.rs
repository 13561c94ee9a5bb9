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

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use arc_swap::ArcSwap;
use bytes::Bytes;
use fairpost_proto::cluster_view::View;
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::{Digest, ExchangeId, Span, Timestamp, Verdict};
use fairpost_proto::merkle::{MerkleFrontier, MerkleNodeSource};
use fairpost_proto::threshold_signing::Token;
use fairpost_proto::verdict_leaf::{Leaf, VotingRound};
use parking_lot::RwLock;
use tokio::sync::{Mutex, MutexGuard, watch};

use super::ledger_replacement::Generation;
use super::revocations::{self, RevokedCertificates};
use super::{
    ColumnFamilySpec, Database, Durability, Error, LedgerOpenOptions, Order, PartialReplacementLedger,
    WriteMode, WriteOps, compact_mail_record,
};
use crate::host::background_work::BackgroundThrottle;
use crate::ledger::{
    AppliedEntry, DecidedMailRecord, DecidedMailStatus, DecidedMails, EpochOwnership, LedgerPosition,
    LedgerState, Progress, VerdictBlock,
};

/// Each exchange as its last round has it.
pub(super) const EXCHANGES: ColumnFamilySpec = ColumnFamilySpec::searched_often("exchanges");
/// Exchanges as earlier rounds had them, by exchange and round.
pub(super) const EARLIER: ColumnFamilySpec = ColumnFamilySpec::new("earlier");
pub(super) const CERTIFICATES: ColumnFamilySpec = ColumnFamilySpec::new("certificates");
pub(super) const BLOCKS: ColumnFamilySpec = ColumnFamilySpec::unfiltered("blocks");
const NODES: ColumnFamilySpec = ColumnFamilySpec::unfiltered("nodes");
pub(super) const TOKENS: ColumnFamilySpec = ColumnFamilySpec::new("tokens");
pub(super) const META: ColumnFamilySpec = ColumnFamilySpec::new("meta");

pub(super) const STATE: &[u8] = b"state";
pub(super) const POSITION: &[u8] = b"position";
pub(super) const MEMBERSHIP: &[u8] = b"membership";
/// Sequence of the last entry that came by snapshot.
pub(super) const TAKEN: &[u8] = b"taken";
/// The votes of a quorum on that entry.
pub(super) const VOUCHERS: &[u8] = b"vouchers";
const PROBE: &[u8] = b"probe";
/// Sequence of the first block whose exchanges still have their signed bytes.
pub(super) const DROPPED: &[u8] = b"dropped";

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
    current: ArcSwap<Generation>,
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
    room: RwLock<(WriteMode, u64)>,
    tenure: EpochOwnership,
    revoked: RevokedCertificates,
    /// While certificates are swept: those for which no record has been found yet.
    unused: parking_lot::Mutex<HashSet<Digest>>,
    /// Retention goes by this time, in milliseconds, where it is later than the ledger's.
    advanced: AtomicU64,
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
            tenure: EpochOwnership::default(),
            revoked,
            unused: parking_lot::Mutex::default(),
            advanced: AtomicU64::default(),
        })))
    }

    /// Its database and writer, for tests that spoil what is stored.
    #[cfg(test)]
    pub(crate) fn raw(&self) -> (Database, super::Handle) {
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
    pub fn tenure(&self) -> &EpochOwnership {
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

    pub(super) fn generation(&self) -> Arc<Generation> {
        self.0.current.load_full()
    }

    /// Begins with another database, beside this one. There is one at a time: it waits until the last one is gone.
    pub async fn stage(&self) -> Result<PartialReplacementLedger, Error> {
        let turn = Arc::clone(&self.0.staging).lock_owned().await;
        PartialReplacementLedger::new(self.clone(), turn)
    }

    /// The same, with all that is here already; gives where that ends. It costs next to nothing: they share their files.
    pub async fn stage_copy(&self) -> Result<(PartialReplacementLedger, Option<Progress>), Error> {
        let turn = Arc::clone(&self.0.staging).lock_owned().await;
        let ledger = self.clone();
        let copied =
            tokio::task::spawn_blocking(move || PartialReplacementLedger::copy_of(ledger, turn)).await;
        copied.unwrap_or(Err(Error::Panicked { store: super::DatabaseKind::Ledger.name() }))
    }

    /// Up to where this ledger goes; none before its first entry.
    pub fn held(&self) -> Result<Option<LedgerPosition>, Error> {
        Ok(progress(&self.generation().database)?.map(|progress| progress.held()))
    }

    /// Puts another generation in the place of this one, which it gives.
    pub(super) fn replace(&self, generation: Generation, state: LedgerState) -> Arc<Generation> {
        let sequence = state.sequence;
        let old = {
            let mut held = self.0.state.write();
            *held = state;
            self.0.taken.store(sequence, Ordering::SeqCst);
            self.0.revoked.replace(&generation.database);
            self.0.current.swap(Arc::new(generation))
        };
        self.0.edition.fetch_add(1, Ordering::SeqCst);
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
        let ledger = self.clone();
        BackgroundThrottle::new(move || ledger.state().log.size())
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

    /// The votes of a quorum on that entry, as [`PartialReplacementLedger::put_checkpoint_votes`] was given them; none
    /// if it was given none.
    pub fn checkpoint_votes(&self) -> Result<Option<Vec<u8>>, Error> {
        self.generation().database.get(META, VOUCHERS)
    }

    /// The exchange as its last round has it, if it is decided.
    pub fn exchange(&self, id: &ExchangeId) -> Result<Option<DecidedMailRecord>, Error> {
        exchange(&self.generation().database, id)
    }

    /// The exchange with its evidence, as it stood then.
    pub fn with_evidence(&self, stood: &DecidedMailStatus) -> Result<DecidedMailRecord, Error> {
        let current = self.generation();
        let missing = || Error::Corrupt {
            path: current.database.path().to_owned(),
            reason: format!("voting round {} of exchange {} is missing", stood.round, stood.exchange),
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
            for stored in current.database.prefix(EARLIER, id.as_bytes(), Order::Ascending)? {
                rounds.extend(read(&current.database, EARLIER, &stored?.0, id)?);
            }
        }
        rounds.push(last);
        Ok(rounds)
    }

    /// What the entry with this sequence added.
    pub fn block(&self, sequence: u64) -> Result<Option<VerdictBlock>, Error> {
        block(&self.generation().database, sequence)
    }

    /// The same, for whoever reads many of them once.
    pub fn block_once(&self, sequence: u64) -> Result<Option<VerdictBlock>, Error> {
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
        self.check_room(WriteMode::NothingNew)?;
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
    pub fn has_room(&self, takes: WriteMode, free_mib: u64) {
        *self.0.room.write() = (takes, free_mib);
    }

    /// As [`Database::failures`].
    pub fn failures(&self) -> u64 {
        self.generation().database.failures()
    }

    /// That there is room for this, and for what takes more.
    pub(super) fn check_room(&self, least: WriteMode) -> Result<(), Error> {
        let (takes, free_mib) = *self.0.room.read();
        if takes == WriteMode::All || takes == least {
            return Ok(());
        }
        Err(Error::NoRoom { path: self.generation().database.path().to_owned(), free_mib })
    }

    /// Writes something, synced: whether the disk takes writes. All that was written before is synced with it.
    pub async fn probe(&self) -> Result<(), Error> {
        self.check_room(WriteMode::All)?;
        let mut ops = WriteOps::new();
        ops.put(META, PROBE, Bytes::new());
        self.write(ops, Durability::Synced).await
    }

    pub(super) async fn write(&self, ops: WriteOps, durability: Durability) -> Result<(), Error> {
        self.generation().writer.write(ops, durability).await
    }

    /// All that the rest can be rebuilt from, as it is now, to be read later.
    pub fn records(&self) -> Result<LedgerReadView, Error> {
        self.0.read.fetch_add(1, Ordering::SeqCst);
        let (generation, read) = (self.generation(), Reading(Arc::clone(&self.0.read)));
        let (state, position, membership) = {
            let view = generation.database.view();
            (view.get(META, STATE)?, view.get(META, POSITION)?, view.get(META, MEMBERSHIP)?)
        };
        let state = match state {
            Some(bytes) => parse(&generation.database, LedgerState::parse(&bytes))?,
            None => LedgerState::empty(),
        };
        Ok(LedgerReadView { generation, state, position, membership, _read: read })
    }
}

/// What a step of dropping did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetentionProgress {
    /// How many exchanges lost their signed bytes.
    pub dropped: usize,
    /// Whether more may be due.
    pub more: bool,
}

impl Ledger {
    /// The first entry whose signed bytes may be here: those of all before it were dropped.
    pub fn kept_from(&self) -> Result<u64, Error> {
        kept_from(&self.generation().database)
    }

    /// The time by which retention goes: the ledger's own, unless it was advanced.
    pub fn retention_time(&self) -> Timestamp {
        let advanced = Timestamp::from_millis(self.0.advanced.load(Ordering::SeqCst));
        self.0.state.read().time.max(advanced.unwrap_or(Timestamp::EPOCH))
    }

    /// Has retention go on in a ledger that gets no more entries. It is not stored.
    pub fn advance_retention_time(&self, now: Timestamp) {
        self.0.advanced.fetch_max(now.millis(), Ordering::SeqCst);
    }

    /// Drops the signed bytes of exchanges whose verdict is older than `retention`, by [`Self::retention_time`]; looks
    /// at so many exchanges, and a block more. Does nothing while a snapshot is read: it promises what was there when
    /// it began.
    pub async fn drop_due(&self, retention: Span, most: usize) -> Result<RetentionProgress, Error> {
        if self.check_room(WriteMode::NothingNew).is_err() {
            return Ok(RetentionProgress { dropped: 0, more: false });
        }
        let _changing = self.0.changing.lock().await;
        let (generation, now) = (self.generation(), self.retention_time());
        let database = &generation.database;
        let mut step = RetentionProgress { dropped: 0, more: false };
        if self.0.read.load(Ordering::SeqCst) > 0 {
            return Ok(step);
        }
        let (mut ops, mut seen) = (WriteOps::new(), 0);
        let from = kept_from(database)?;
        for stored in database.range(BLOCKS, &from.to_be_bytes(), None, Order::Ascending)? {
            let block = parse(database, VerdictBlock::parse(&stored?.1))?;
            if block.leaves.iter().map(|leaf| leaf.time).fold(block.time, Timestamp::max).plus(retention)
                > now
            {
                break;
            }
            if seen >= most {
                step.more = true;
                break;
            }
            for leaf in &block.leaves {
                seen += 1;
                let held = of_round(database, &leaf.exchange, leaf.round)?;
                if let Some((exchange, column)) = held.filter(|(held, _)| held.dropped.is_none()) {
                    put_record(&mut ops, database, column, &exchange.drop_bytes(now))?;
                    step.dropped += 1;
                }
            }
            ops.put(META, DROPPED, block.sequence.saturating_add(1).to_be_bytes().to_vec());
        }
        if !ops.is_empty() {
            generation.writer.write(ops, Durability::Buffered).await?;
        }
        Ok(step)
    }
}

fn kept_from(database: &Database) -> Result<u64, Error> {
    Ok(database.get(META, DROPPED)?.map_or(1, |bytes| bytes.try_into().map_or(1, u64::from_be_bytes)))
}

/// Counts a reader as long as it is there.
struct Reading(Arc<AtomicUsize>);

impl Drop for Reading {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

pub struct LedgerReadView {
    generation: Arc<Generation>,
    state: LedgerState,
    /// Up to where Raft's log was applied, in the consensus layer's own encoding.
    pub position: Option<Vec<u8>>,
    /// The last membership that it set.
    pub membership: Option<Vec<u8>>,
    _read: Reading,
}

impl LedgerReadView {
    /// Sequence of the last entry that they have.
    pub const fn sequence(&self) -> u64 {
        self.state.sequence
    }

    /// The same, as they were after an earlier entry, when Raft's log was applied as far as `position`.
    /// Only signed bytes that were dropped since are not there any more.
    ///
    /// # Errors
    ///
    /// If there is no such entry, or the disk fails.
    pub fn up_to(self, sequence: u64, position: &[u8]) -> Result<Self, Error> {
        let state = state_at(&self.generation.database, sequence)?;
        Ok(Self { state, position: Some(position.to_vec()), ..self })
    }

    /// Hands every record to `sink`: first the state; then each block, followed at once by its exchanges. Blocks never
    /// change once they are written, and each exchange is there as each round had it, so this may take its time.
    ///
    /// Of what the reader has already nothing comes but up to where it goes, if it is of this ledger.
    pub fn read<E: From<Error>>(
        &self,
        held: Option<LedgerPosition>,
        sink: &mut dyn FnMut(Record<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let database = &self.generation.database;
        sink(Record::State(&self.state.to_bytes()))?;
        let held = match held {
            Some(held) if self.begins_with(&held)? => held,
            _ => LedgerPosition { sequence: 0, exchanges: 0, history: LedgerState::empty().history },
        };
        if held.sequence > 0 {
            sink(Record::Held(&held.to_bytes()))?;
        }
        let (first, end) = (held.sequence.to_be_bytes(), self.state.sequence.saturating_add(1).to_be_bytes());
        for stored in database.range(BLOCKS, &first, Some(&end), Order::Ascending)? {
            let bytes = stored?.1;
            let block = parse(database, VerdictBlock::parse(&bytes))?;
            let there = if block.sequence == held.sequence { held.exchanges as usize } else { 0 };
            if block.sequence > held.sequence {
                sink(Record::Block(&bytes))?;
            }
            for leaf in block.leaves.iter().skip(there) {
                let missing = || Error::Corrupt {
                    path: database.path().to_owned(),
                    reason: format!(
                        "ledger block {} refers to exchange {}, whose record is missing",
                        block.sequence, leaf.exchange
                    ),
                };
                let (exchange, _) = of_round(database, &leaf.exchange, leaf.round)?.ok_or_else(missing)?;
                sink(Record::Exchange(&exchange.to_bytes()))?;
            }
        }
        Ok(())
    }

    fn begins_with(&self, held: &LedgerPosition) -> Result<bool, Error> {
        let there = (1..=self.state.sequence).contains(&held.sequence);
        let block = if there { block(&self.generation.database, held.sequence)? } else { None };
        Ok(block.is_some_and(|block| block.history == held.history))
    }
}

/// A record that a snapshot carries, as it is stored.
#[derive(Clone, Copy, Debug)]
pub enum Record<'b> {
    Block(&'b [u8]),
    Exchange(&'b [u8]),
    State(&'b [u8]),
    /// What does not come, because the receiver has it: up to where ([`LedgerPosition`]).
    Held(&'b [u8]),
}

impl DecidedMails for Ledger {
    type Error = Error;

    fn standing(&self, exchange: &ExchangeId) -> Result<Option<DecidedMailStatus>, Error> {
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
        Tree(&self.generation().database).node(level, index)
    }
}

/// The evidence log's nodes in a database.
struct Tree<'d>(&'d Database);

impl MerkleNodeSource for Tree<'_> {
    fn node(&self, level: u8, index: u64) -> Option<Digest> {
        let bytes = self.0.get(NODES, node_key(level, index)).ok()??;
        Digest::from_slice(&bytes)
    }
}

/// Where the ledger stood after the entry `to`.
pub(super) fn state_at(database: &Database, to: u64) -> Result<LedgerState, Error> {
    if to == 0 {
        return Ok(LedgerState::empty());
    }
    let corrupt = |reason: String| Error::Corrupt { path: database.path().to_owned(), reason };
    let missing = || corrupt(format!("block {to} is missing"));
    let VerdictBlock { head, history, time, log_size, raised, .. } =
        block(database, to)?.ok_or_else(missing)?;
    let log = MerkleFrontier::at(&Tree(database), log_size).map_err(|error| corrupt(error.to_string()))?;
    Ok(LedgerState { sequence: to, head, history, time, log, raised })
}

/// How the exchange stands, if it is decided.
pub(super) fn standing(database: &Database, id: &ExchangeId) -> Result<Option<DecidedMailStatus>, Error> {
    let bytes = database.get(EXCHANGES, id.as_bytes())?;
    bytes.map(|bytes| parse(database, compact_mail_record::standing(*id, &bytes))).transpose()
}

pub(super) fn exchange(database: &Database, id: &ExchangeId) -> Result<Option<DecidedMailRecord>, Error> {
    read(database, EXCHANGES, id.as_bytes(), id)
}

/// The record under this key, with its certificates.
fn read(
    database: &Database,
    column: ColumnFamilySpec,
    key: &[u8],
    id: &ExchangeId,
) -> Result<Option<DecidedMailRecord>, Error> {
    let attempt = || database.get(column, key)?.map(|record| unpack(database, id, &record)).transpose();
    // Retention may drop the record, and then its certificates, between the two reads.
    attempt().or_else(|_| attempt())
}

/// The exchange as this round had it, and the column that has it.
pub(super) fn of_round(
    database: &Database,
    id: &ExchangeId,
    round: VotingRound,
) -> Result<Option<(DecidedMailRecord, ColumnFamilySpec)>, Error> {
    let last = exchange(database, id)?.map(|exchange| (exchange, EXCHANGES));
    if let Some((exchange, _)) = &last
        && exchange.leaf.round != round
    {
        return Ok(read(database, EARLIER, &round_key(id, round), id)?.map(|exchange| (exchange, EARLIER)));
    }
    Ok(last)
}

fn unpack(database: &Database, id: &ExchangeId, record: &[u8]) -> Result<DecidedMailRecord, Error> {
    let mut certificate = |digest: &Digest| {
        let missing = || Error::Corrupt {
            path: database.path().to_owned(),
            reason: format!("certificate {digest} of exchange {id} is missing"),
        };
        database.get(CERTIFICATES, digest.as_bytes())?.ok_or_else(missing).map_err(Unpacking::Store)
    };
    match compact_mail_record::unpack(*id, record, &mut certificate) {
        Ok(exchange) => Ok(exchange),
        Err(Unpacking::Store(error)) => Err(error),
        Err(Unpacking::Record(error)) => parse(database, Err(error)),
    }
}

/// Why an exchange was not put together.
enum Unpacking {
    Store(Error),
    Record(crate::ledger::Error),
}

impl From<crate::ledger::Error> for Unpacking {
    fn from(error: crate::ledger::Error) -> Self {
        Self::Record(error)
    }
}

impl From<Error> for Unpacking {
    fn from(error: Error) -> Self {
        Self::Store(error)
    }
}

fn put_applied(ops: &mut WriteOps, database: &Database, applied: &AppliedEntry) -> Result<(), Error> {
    ops.put(META, STATE, applied.state.to_bytes());
    put_block(ops, &applied.block);
    put_nodes(ops, &applied.nodes);
    applied.exchanges.iter().try_for_each(|exchange| put_exchange(ops, database, exchange))
}

pub(super) fn put_block(ops: &mut WriteOps, block: &VerdictBlock) {
    ops.put(BLOCKS, block.sequence.to_be_bytes(), block.to_bytes());
    revocations::put(ops, &block.revocations, block.time);
}

pub(super) fn put_nodes(ops: &mut WriteOps, nodes: &[(u8, u64, Digest)]) {
    for (level, index, hash) in nodes {
        ops.put(NODES, node_key(*level, *index), hash.as_bytes().to_vec());
    }
}

/// Puts an exchange as its last round has it. How the round before had it stays, beside it; that must be in the database
/// already.
pub(super) fn put_exchange(
    ops: &mut WriteOps,
    database: &Database,
    exchange: &DecidedMailRecord,
) -> Result<(), Error> {
    let Leaf { exchange: id, round, .. } = exchange.leaf;
    if round > VotingRound::FIRST
        && let Some(record) = database.get(EXCHANGES, id.as_bytes())?
    {
        let before = parse(database, compact_mail_record::standing(id, &record))?;
        ops.put(EARLIER, round_key(&id, before.round), record);
    }
    put_record(ops, database, EXCHANGES, exchange)
}

/// Certificates that the database has already are not written again.
pub(super) fn put_record(
    ops: &mut WriteOps,
    database: &Database,
    column: ColumnFamilySpec,
    exchange: &DecidedMailRecord,
) -> Result<(), Error> {
    let Leaf { exchange: id, round, .. } = exchange.leaf;
    let key = if column == EARLIER { round_key(&id, round) } else { id.as_bytes().to_vec() };
    let packed = compact_mail_record::pack(exchange);
    for (digest, certificate) in packed.certificates {
        if database.get(CERTIFICATES, digest.as_bytes())?.is_none() {
            ops.put(CERTIFICATES, digest.as_bytes(), certificate.to_vec());
        }
    }
    ops.put(column, key, packed.record);
    Ok(())
}

fn stored_state(database: &Database) -> Result<LedgerState, Error> {
    match database.get(META, STATE)? {
        Some(bytes) => parse(database, LedgerState::parse(&bytes)),
        None => Ok(LedgerState::empty()),
    }
}

/// Where this database ends; none before its first entry.
pub(super) fn progress(database: &Database) -> Result<Option<Progress>, Error> {
    let state = stored_state(database)?;
    let last = block(database, state.sequence)?;
    Ok(last.map(|last| Progress::behind(state, &last)))
}

/// That the ledger stands where its blocks end. Those of a snapshot are written first, and where it stands last.
fn check_end(database: &Database, state: &LedgerState) -> Result<(), Error> {
    let last = database.last(BLOCKS)?.and_then(|(key, _)| <[u8; 8]>::try_from(&*key).ok());
    let (stands, last) = (state.sequence, last.map_or(0, u64::from_be_bytes));
    if stands == last {
        return Ok(());
    }
    let reason = format!("the ledger is applied up to entry {stands}, but has blocks up to entry {last}");
    Err(Error::Corrupt { path: database.path().to_owned(), reason })
}

fn node_key(level: u8, index: u64) -> Vec<u8> {
    [&[level][..], &index.to_be_bytes()].concat()
}

fn round_key(exchange: &ExchangeId, round: VotingRound) -> Vec<u8> {
    [&exchange.as_bytes()[..], &round.get().to_be_bytes()].concat()
}

fn token_key(exchange: &ExchangeId, verdict: Verdict) -> Vec<u8> {
    [&exchange.as_bytes()[..], &[verdict.code()]].concat()
}

/// What the entry with this sequence added.
pub(super) fn block(database: &Database, sequence: u64) -> Result<Option<VerdictBlock>, Error> {
    parse_block(database, database.get(BLOCKS, sequence.to_be_bytes())?)
}

fn parse_block(database: &Database, bytes: Option<Vec<u8>>) -> Result<Option<VerdictBlock>, Error> {
    bytes.map(|bytes| parse(database, VerdictBlock::parse(&bytes))).transpose()
}

pub(super) fn parse<T>(database: &Database, record: Result<T, crate::ledger::Error>) -> Result<T, Error> {
    record.map_err(|error| Error::Corrupt { path: database.path().to_owned(), reason: error.to_string() })
}
