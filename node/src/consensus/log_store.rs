//! Raft's log and vote on disk.
//!
//! # Specification
//!
//! The database `log` has three columns. `entries` maps the index (64 bits, big-endian) to the time at which this
//! server appended the entry (Unix milliseconds, 64 bits, big-endian), followed by the entry. `meta` has these keys:
//!
//! | key | value |
//! |---|---|
//! | `vote`, `committed`, `purged` | Raft's state |
//! | `grants` | the proof that this server was elected |
//! | `lost` | while a lost ledger is being restored: the last entry that this server had |
//! | `forgotten` | present if this log replaced one that was lost |
//! | `had` | the last entry before the log was truncated or purged beyond its end, as for a snapshot |
//! | `era`, `next era`, `eras in vain` | unused; earlier releases wrote them for a log reset |
//! | `back` | the plan for truncating a fork ([`crate::recovery::log_fork`]) |
//! | `truncation restart` | when this server last restarted by itself to truncate a fork |
//!
//! The headers of entries truncated from a fork move to the column `cut`. Entries and values are encoded as in
//! [`codec`](super::codec).
//!
//! An entry's arrival time is stored because the witness needs it after a restart ([`LogStore::first_seen`]).
//!
//! # Relies on
//!
//! A single [`store::Writer`](crate::store::Writer) for the database, which preserves the order of writes.
//!
//! # Guarantees
//!
//! - An acknowledged entry or vote is on disk (`append` and `save_vote` use [`Durability::Synced`]; test
//!   `acknowledged_log_writes_survive_a_kill`).
//! - Each write is synced before the next, so a power cut can tear only the last record, which was never acknowledged
//!   ([`crate::store`]; test `every_log_write_is_synced`).
//! - The log has no gaps, and a damaged entry is an error that stops the server ([`LogStore::entries`]; test
//!   `a_damaged_or_missing_entry_is_an_error`).

mod stand_in;
mod truncation;

use std::fmt;
use std::ops::{Bound, RangeBounds, RangeInclusive};
use std::sync::Arc;

use bytes::{BufMut as _, Bytes, BytesMut};
use fairpost_proto::ids::Timestamp;
use fairpost_proto::log_entry;
use openraft::storage::{LogFlushed, RaftLogStorage};
use openraft::{AnyError, CommittedLeaderId, EntryPayload, LogState, OptionalSend, RaftLogReader};
use parking_lot::{Mutex, RwLock};
use tokio::sync::{oneshot, watch};
use tracing::warn;

pub(super) use self::truncation::is_equivocation;
use super::codec::{self, Encode, Reader};
use super::log_size::{LogRetention, LogSize};
use super::signed_election_votes::ElectionVotes;
use super::types::{Entry, LogId, StorageError, StorageIOError, TypeConfig, Vote};
use crate::store::{self, ColumnFamilySpec, Database, Durability, ScanOrder, WriteOps, WriterHandle};

const ENTRIES: ColumnFamilySpec = ColumnFamilySpec::unfiltered("entries");
/// Headers of truncated entries, by index and digest.
const TRUNCATED_HEADERS: ColumnFamilySpec = ColumnFamilySpec::new("cut");
const META: ColumnFamilySpec = ColumnFamilySpec::new("meta");
/// The sequence of the ledger entry to which the log is truncated at the next start.
const TRUNCATION_PLAN_KEY: &str = "back";
const VOTE_KEY: &str = "vote";
const COMMITTED_KEY: &str = "committed";
const PURGED_KEY: &str = "purged";
const PREVIOUS_LOG_END_KEY: &str = "had";
const RECOVERY_TARGET_KEY: &str = "lost";
const GRANTS_KEY: &str = "grants";
const LOG_REPLACED_KEY: &str = "forgotten";

/// Sorts after the key of every entry.
const ENTRIES_END_KEY: [u8; 9] = [0xff; 9];

/// Length of the prefix of a stored entry that contains its arrival time and log ID.
const ENTRY_PREFIX_BYTES: usize = 32;

/// A sentinel index that no entry has.
pub(super) const SENTINEL_INDEX: u64 = u64::MAX;

/// Entries are sent in messages of about this size; a larger entry goes alone.
const MAX_READ_BYTES: usize = 1 << 20;

/// Why the log cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Store(#[from] store::Error),
    #[error("the Raft log's {place} is damaged: {source}")]
    Damaged { place: String, source: codec::Error },
    #[error("the Raft log has entry {found} where entry {expected} should be")]
    Misplaced { expected: u64, found: u64 },
    #[error("the Raft log has a gap: entry {expected} expected, {found} found")]
    Hole { expected: u64, found: u64 },
    #[error("the Raft log has an invalid arrival time for entry {index}: {millis} ms after 1970")]
    NoTime { index: u64, millis: u64 },
}

/// A source of wall-clock time.
pub type Clock = Arc<dyn Fn() -> Timestamp + Send + Sync>;

/// Raft's log. Clones share state.
#[derive(Clone)]
pub struct LogStore {
    db: Database,
    writer: WriterHandle,
    clock: Clock,
    size: Arc<Mutex<LogSize>>,
    /// The last committed entry. It is persisted with the next append.
    committed: Arc<Mutex<Option<LogId>>>,
    truncated_headers: Arc<RwLock<truncation::HeadersOfTruncatedEntries>>,
    rolled_back: Arc<watch::Sender<bool>>,
    last_appended: Arc<watch::Sender<Option<LogId>>>,
}

impl fmt::Debug for LogStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("LogStore").field(&self.db).finish()
    }
}

impl LogStore {
    /// Whether an earlier release has stopped between planning a reset of this log and completing it.
    pub(crate) fn has_planned_reset(database: &Database) -> Result<bool, crate::store::Error> {
        Ok(database.get(META, "next era")?.is_some())
    }

    pub const COLUMNS: &'static [ColumnFamilySpec] = &[ENTRIES, TRUNCATED_HEADERS, META];

    /// Opens the log in `db`. `writer` must be that database's writer.
    ///
    /// # Errors
    ///
    /// If the log cannot be read.
    pub fn open(
        db: Database,
        writer: WriterHandle,
        clock: Clock,
        retention: LogRetention,
    ) -> Result<Self, Error> {
        let mut size = LogSize::new(retention);
        for row in db.range(ENTRIES, &[], None, ScanOrder::Ascending)? {
            let (key, value) = row?;
            let bytes = value.len() as u64;
            let index = u64::decode(key).map_err(|source| corruption_error("an index", source))?;
            size.add(index, bytes, read_arrival_time(index, value)?);
        }
        let truncated_headers = Arc::new(RwLock::new(truncation::HeadersOfTruncatedEntries::read(&db)?));
        let size = Arc::new(Mutex::new(size));
        let committed = Arc::default();
        let rolled_back = Arc::default();
        let log = Self {
            db,
            writer,
            clock,
            size,
            committed,
            truncated_headers,
            rolled_back,
            last_appended: Arc::default(),
        };
        let committed = log.meta(COMMITTED_KEY)?;
        *log.committed.lock() = committed;
        if log.db.get(META, LOG_REPLACED_KEY)?.is_some() {
            log.mark_rolled_back();
        }
        Ok(log)
    }

    /// Whether no vote was ever stored: as far as the log knows, this node has neither voted in an election nor
    /// followed a leader.
    ///
    /// # Errors
    ///
    /// If the disk fails, or the stored data is damaged.
    pub(crate) fn is_new(&self) -> Result<bool, Error> {
        Ok(self.meta::<Vote>(VOTE_KEY)?.is_none())
    }

    /// Stores an empty vote in a new log, so that the log is not mistaken for a lost one if a ledger and signatures for
    /// it already exist. Does nothing if the log is not new.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub async fn begin(&self) -> Result<(), Error> {
        if !self.is_new()? {
            return Ok(());
        }
        let mut ops = WriteOps::new();
        ops.put(
            META,
            VOTE_KEY,
            Vote::default().encode().map_err(|source| corruption_error(VOTE_KEY, source))?,
        );
        Ok(self.writer.write(ops, Durability::Synced).await?)
    }

    /// Records that this new log replaces a lost one. Like [`Self::mark_rolled_back`], but synced to disk, so that the
    /// mark remains once the log has a vote again.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub(crate) async fn forget(&self) -> Result<(), Error> {
        let mut ops = WriteOps::new();
        ops.put(META, LOG_REPLACED_KEY, vec![1]);
        self.writer.write(ops, Durability::Synced).await?;
        self.mark_rolled_back();
        Ok(())
    }

    /// Marks this log as an old copy or another node's: it may lack election votes that this node granted, and entries
    /// that it acknowledged. From now on the node neither votes nor runs in elections, but may follow. The mark is in
    /// memory only; the caller must persist it.
    pub(crate) fn mark_rolled_back(&self) {
        if self.rolled_back.send_if_modified(|rolled_back| !std::mem::replace(rolled_back, true)) {
            warn!("this server's Raft log was rolled back or lost: it neither votes nor runs in elections");
        }
    }

    pub(crate) fn is_rolled_back(&self) -> bool {
        *self.rolled_back.borrow()
    }

    /// Watches whether the log is marked as rolled back.
    pub(super) fn watch_rollback(&self) -> watch::Receiver<bool> {
        self.rolled_back.subscribe()
    }

    /// Watches the entry that this process has appended last. On a leader, that is the end of the log.
    pub(super) fn watch_last_appended(&self) -> watch::Receiver<Option<LogId>> {
        self.last_appended.subscribe()
    }

    /// When this node appended the entry that is now at `index`; none if there is no such entry any more.
    ///
    /// # Errors
    ///
    /// If the disk fails, or the stored data is damaged.
    pub(crate) fn first_seen(&self, index: u64) -> Result<Option<Timestamp>, Error> {
        let Some(value) = self.db.get(ENTRIES, index.to_be_bytes())? else { return Ok(None) };
        read_arrival_time(index, value).map(Some)
    }

    /// Index of the first entry that may be here: those before were purged, or came by snapshot and never were here.
    ///
    /// # Errors
    ///
    /// If the disk fails, or the stored data is damaged.
    pub(super) fn first_retained_index(&self) -> Result<u64, Error> {
        Ok(self.meta::<LogId>(PURGED_KEY)?.map_or(0, |purged| purged.index.saturating_add(1)))
    }

    /// The last entry that need not be kept, if there is one.
    pub(super) fn last_purgeable(&self) -> Option<u64> {
        self.size.lock().last_purgeable((self.clock)())
    }

    pub(super) fn bytes(&self) -> u64 {
        self.size.lock().bytes()
    }

    /// The size of the entries with these indexes, rounded up by a few MiB at each end. Reads nothing from the disk.
    pub(crate) fn bytes_in(&self, indexes: RangeInclusive<u64>) -> u64 {
        self.size.lock().bytes_in(indexes)
    }

    /// Reconciles the log with the state machine at startup: drops all entries if those that follow `applied` were
    /// purged. Returns the last entry that this node had, if the state machine has not caught up with it. Until it has,
    /// the node must neither vote nor run for election, because it may have forgotten entries that it acknowledged.
    ///
    /// openraft purges the log before it installs a snapshot. After a crash in between, nothing is forgotten if the
    /// state machine has everything that the log had.
    ///
    /// The entries are dropped because openraft sends a snapshot only to a follower whose log does not match. The vote
    /// is kept, but a leader's vote is demoted to a candidate's, because openraft would resume leading immediately.
    pub(super) async fn reconcile_with_applied(
        &self,
        applied: Option<LogId>,
    ) -> Result<Option<LogId>, Error> {
        let purged: Option<LogId> = self.meta(PURGED_KEY)?;
        let recovery_target: Option<LogId> = self.meta(RECOVERY_TARGET_KEY)?;
        let last = self.last()?;
        let mut ops = WriteOps::new();
        if purged > applied {
            let previous_end: Option<LogId> = self.meta(PREVIOUS_LOG_END_KEY)?;
            let recovery_target = if last.is_none() && previous_end.is_some() && previous_end <= applied {
                recovery_target.filter(|target| Some(*target) > applied)
            } else {
                recovery_target.max(last.or(purged))
            };
            ops.delete_range(ENTRIES, [], ENTRIES_END_KEY)
                .delete(META, PURGED_KEY)
                .delete(META, COMMITTED_KEY);
            ops.delete(META, PREVIOUS_LOG_END_KEY);
            if let Some(mut vote) = self.meta::<Vote>(VOTE_KEY)? {
                vote.committed = false;
                ops.put(META, VOTE_KEY, vote.encode().map_err(|source| corruption_error(VOTE_KEY, source))?);
            }
            match recovery_target {
                Some(target) => ops.put(
                    META,
                    RECOVERY_TARGET_KEY,
                    target.encode().map_err(|source| corruption_error(RECOVERY_TARGET_KEY, source))?,
                ),
                None => ops.delete(META, RECOVERY_TARGET_KEY),
            };
            self.writer.write(ops, Durability::Synced).await?;
            *self.committed.lock() = None;
            *self.size.lock() = LogSize::new(self.retention());
            return Ok(recovery_target);
        }
        if recovery_target.is_some() && applied >= recovery_target {
            self.clear_recovery_target().await?;
            return Ok(None);
        }
        Ok(recovery_target)
    }

    /// Call this once the state machine has caught up with the last entry that this node had before its ledger was
    /// lost.
    pub(super) async fn clear_recovery_target(&self) -> Result<(), Error> {
        let mut ops = WriteOps::new();
        ops.delete(META, RECOVERY_TARGET_KEY);
        Ok(self.writer.write(ops, Durability::Synced).await?)
    }

    /// The stored grants that prove this node's election, if any.
    pub(super) fn grants(&self) -> Result<Option<ElectionVotes>, Error> {
        self.meta(GRANTS_KEY)
    }

    /// Queues a synced write of this node's grants without waiting for it, because openraft allows each vote little
    /// time. The vote that makes this node leader is written after it.
    pub(super) async fn put_grants(&self, grants: &ElectionVotes) -> Result<(), Error> {
        let mut ops = WriteOps::new();
        ops.put(META, GRANTS_KEY, grants.encode().map_err(|source| corruption_error(GRANTS_KEY, source))?);
        // The callback can ignore the result, since a failed write stops the node.
        Ok(self.writer.write_then(ops, Durability::Synced, |_| {}).await?)
    }

    pub(super) fn retention(&self) -> LogRetention {
        self.size.lock().retention()
    }

    /// Reads the entries in `from..to`, or to the end of the log, up to `limit` bytes in total. The first entry is
    /// returned even if it exceeds the limit.
    fn entries(&self, from: u64, to: Option<u64>, limit: usize) -> Result<Vec<Entry>, Error> {
        let to = to.map(u64::to_be_bytes);
        let to = to.as_ref().map(|key| &key[..]);
        let mut entries = Vec::new();
        let mut bytes = 0_usize;
        let mut next_index = None;
        for row in self.db.range(ENTRIES, &from.to_be_bytes(), to, ScanOrder::Ascending)? {
            let (key, value) = row?;
            let index = u64::decode(key).map_err(|source| corruption_error("an index", source))?;
            bytes = bytes.saturating_add(value.len());
            if bytes > limit && !entries.is_empty() {
                break;
            }
            if let Some(expected) = next_index.filter(|expected| *expected != index) {
                return Err(Error::Hole { expected, found: index });
            }
            let entry = read_entry(index, value)?;
            next_index = index.checked_add(1);
            entries.push(entry);
        }
        Ok(entries)
    }

    /// The entry at `index`, if any. An index beyond the end of the log costs no disk read.
    pub(super) fn entry_at(&self, index: u64) -> Result<Option<Entry>, Error> {
        if self.size.lock().last_index().is_none_or(|last| last < index) {
            return Ok(None);
        }
        let value = self.db.get(ENTRIES, index.to_be_bytes())?;
        value.map(|value| read_entry(index, value.into())).transpose()
    }

    /// The ID of the entry at `index`, if any. Cheaper than [`Self::entry_at`] for a large entry.
    pub(super) fn log_id_at(&self, index: u64) -> Result<Option<LogId>, Error> {
        if self.size.lock().last_index().is_none_or(|last| last < index) {
            return Ok(None);
        }
        let Some(prefix) = self.db.get_front(ENTRIES, index.to_be_bytes(), ENTRY_PREFIX_BYTES)? else {
            return Ok(None);
        };
        let mut prefix = Reader::new(prefix);
        let id = prefix.u64().and_then(|_arrival_time| LogId::read(&mut prefix));
        let id = id.map_err(|source| corruption_error(format!("entry {index}"), source))?;
        if id.index != index {
            return Err(Error::Misplaced { expected: index, found: id.index });
        }
        Ok(Some(id))
    }

    /// Reclaims the disk space of the purged entries up to `last`. Blocking.
    pub(super) fn reclaim_space(&self, last: u64) {
        if let Err(error) = self.db.reclaim(ENTRIES, &last.to_be_bytes()) {
            warn!(%error, "failed to reclaim the disk space of purged log entries");
        }
    }

    fn meta<T: Encode>(&self, key: &'static str) -> Result<Option<T>, Error> {
        let value = self.db.get(META, key)?;
        value.map(|value| T::decode(value).map_err(|source| corruption_error(key, source))).transpose()
    }

    pub(super) fn clock(&self) -> Clock {
        Arc::clone(&self.clock)
    }

    /// The latest timestamp among the entries from `from` on, if any. Only the first `MAX_READ_BYTES` of them are read.
    pub(super) fn latest_entry_time(&self, from: u64) -> Result<Option<Timestamp>, Error> {
        let entries = self.entries(from, None, MAX_READ_BYTES)?;
        let timestamps = entries.iter().filter_map(|entry| match &entry.payload {
            EntryPayload::Normal(proposal) => {
                log_entry::head(&proposal.0).map(|header| header.payload().time)
            }
            EntryPayload::Blank | EntryPayload::Membership(_) => None,
        });
        Ok(timestamps.max())
    }

    /// The ID of the last stored entry, if any.
    ///
    /// # Errors
    ///
    /// If the disk fails, or the stored data is damaged.
    pub fn last(&self) -> Result<Option<LogId>, Error> {
        let Some((key, value)) = self.db.last(ENTRIES)? else { return Ok(None) };
        let index = u64::decode(key).map_err(|source| corruption_error("an index", source))?;
        let (last, purged) = (Some(read_entry(index, value)?.log_id), self.meta(PURGED_KEY)?);
        // Entries of an earlier era are no part of this log.
        Ok(last.filter(|_| last > purged))
    }
}

/// An index is its own key.
impl Encode for u64 {
    fn write(&self, buffer: &mut BytesMut) -> Result<(), codec::Error> {
        buffer.put_u64(*self);
        Ok(())
    }

    fn read(reader: &mut Reader) -> Result<Self, codec::Error> {
        reader.u64()
    }
}

fn corruption_error(location: impl ToString, source: codec::Error) -> Error {
    Error::Damaged { place: location.to_string(), source }
}

fn put_committed(ops: &mut WriteOps, committed: Option<LogId>) -> Result<(), Error> {
    match committed {
        Some(id) => ops.put(
            META,
            COMMITTED_KEY,
            id.encode().map_err(|source| corruption_error(COMMITTED_KEY, source))?,
        ),
        None => ops.delete(META, COMMITTED_KEY),
    };
    Ok(())
}

/// When the entry with this value was appended.
fn read_arrival_time(index: u64, value: impl Into<Bytes>) -> Result<Timestamp, Error> {
    let millis = Reader::new(value).u64().map_err(|source| corruption_error(index, source))?;
    Timestamp::from_millis(millis).ok_or(Error::NoTime { index, millis })
}

fn read_entry(index: u64, value: Box<[u8]>) -> Result<Entry, Error> {
    let to_error = |source| corruption_error(format!("entry {index}"), source);
    let mut value = Reader::new(value);
    let _arrival_time = value.u64().map_err(to_error)?;
    let entry = Entry::decode(value.take_remaining()).map_err(to_error)?;
    if entry.log_id.index != index {
        return Err(Error::Misplaced { expected: index, found: entry.log_id.index });
    }
    Ok(entry)
}

fn read_error(error: Error) -> StorageError {
    StorageIOError::read_logs(AnyError::new(&error)).into()
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Result<Vec<Entry>, StorageError>
    where
        RB: RangeBounds<u64> + Clone + fmt::Debug + OptionalSend,
    {
        let next_index = |index: &u64| index.checked_add(1);
        let from = match range.start_bound() {
            Bound::Included(from) => Some(*from),
            Bound::Excluded(before) => next_index(before),
            Bound::Unbounded => Some(0),
        };
        let to = match range.end_bound() {
            Bound::Included(last) => next_index(last),
            Bound::Excluded(to) => Some(*to),
            Bound::Unbounded => None,
        };
        let Some(from) = from else { return Ok(Vec::new()) };
        self.entries(from, to, usize::MAX).map_err(read_error)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, StorageError> {
        let entries = self.entries(start, Some(end), MAX_READ_BYTES).map_err(read_error)?;
        if entries.is_empty() && self.first_retained_index().map_err(read_error)? > start {
            // The entries were purged while openraft was about to send them. After an empty result it would ask again
            // for ever. The sentinel makes `network` fail the request, so that openraft decides anew what to send.
            let leader_id = CommittedLeaderId::new(0, 0);
            return Ok(vec![Entry {
                log_id: LogId { leader_id, index: SENTINEL_INDEX },
                payload: EntryPayload::Blank,
            }]);
        }
        Ok(entries)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, StorageError> {
        let state = || {
            let purged: Option<LogId> = self.meta(PURGED_KEY)?;
            Ok(LogState { last_purged_log_id: purged, last_log_id: self.last()?.or(purged) })
        };
        state().map_err(read_error)
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), StorageError> {
        let write_error = |error: AnyError| StorageIOError::write_vote(error);
        // A follower stores its leader's vote before it acknowledges any entry.
        if vote.committed {
            self.db.mark_used().map_err(|error| write_error(AnyError::new(&error)))?;
        }
        let value = vote.encode().map_err(|error| write_error(AnyError::new(&error)))?;
        let mut ops = WriteOps::new();
        ops.put(META, VOTE_KEY, value);
        let result = self.writer.write(ops, Durability::Synced).await;
        Ok(result.map_err(|error| write_error(AnyError::new(&error)))?)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, StorageError> {
        self.meta(VOTE_KEY).map_err(|error| StorageIOError::read_vote(AnyError::new(&error)).into())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), StorageError> {
        // The commit position is written with the next entries. It only spares a restarted node the wait for a leader's
        // message, so it is worth no sync.
        *self.committed.lock() = committed;
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, StorageError> {
        Ok(*self.committed.lock())
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<TypeConfig>) -> Result<(), StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let write_error = |error: AnyError| StorageIOError::write_logs(error);
        let arrival_time = (self.clock)();
        let mut ops = WriteOps::new();
        let mut last_appended = None;
        for entry in entries {
            last_appended = Some(entry.log_id);
            let mut value = BytesMut::new();
            value.put_u64(arrival_time.millis());
            entry.write(&mut value).map_err(|error| write_error(AnyError::new(&error)))?;
            self.size.lock().add(entry.log_id.index, value.len() as u64, arrival_time);
            ops.put(ENTRIES, entry.log_id.index.to_be_bytes(), value.freeze());
        }
        let committed = *self.committed.lock();
        put_committed(&mut ops, committed).map_err(|error| write_error(AnyError::new(&error)))?;
        let (sender, write_done) = oneshot::channel();
        let on_written = move |result: Result<(), store::Error>| {
            callback.log_io_completed(result.map_err(std::io::Error::other));
            let _ = sender.send(());
        };
        let queued = self.writer.write_then(ops, Durability::Synced, on_written).await;
        queued.map_err(|error| write_error(AnyError::new(&error)))?;
        // The entries must be readable when this returns. The callback reports a failed write to Raft.
        let _ = write_done.await;
        self.last_appended.send_replace(last_appended);
        Ok(())
    }

    async fn truncate(&mut self, from: LogId) -> Result<(), StorageError> {
        let write_error = |error: AnyError| StorageIOError::write_logs(error);
        let mut ops = WriteOps::new();
        // Entries that are truncated for a snapshot may have been acknowledged. Record the log's end, so that
        // `reconcile_with_applied` notices their loss after a crash.
        if let Some(log_end) = self.last().map_err(read_error)? {
            ops.put(
                META,
                PREVIOUS_LOG_END_KEY,
                log_end.encode().map_err(|error| write_error(AnyError::new(&error)))?,
            );
        }
        ops.delete_range(ENTRIES, from.index.to_be_bytes(), ENTRIES_END_KEY);
        self.size.lock().truncate(from.index);
        let result = self.writer.write(ops, Durability::Synced).await;
        Ok(result.map_err(|error| write_error(AnyError::new(&error)))?)
    }

    async fn purge(&mut self, to: LogId) -> Result<(), StorageError> {
        let write_error = |error: AnyError| StorageIOError::write_logs(error);
        let mut ops = WriteOps::new();
        let end_key = to.index.saturating_add(1).to_be_bytes();
        ops.delete_range(ENTRIES, [], end_key).delete_range(TRUNCATED_HEADERS, [], end_key);
        let purged: Option<LogId> = self.meta(PURGED_KEY).map_err(read_error)?;
        let previous_end: Option<LogId> = self.meta(PREVIOUS_LOG_END_KEY).map_err(read_error)?;
        let log_end = self.last().map_err(read_error)?.or(purged).max(previous_end);
        match log_end.filter(|log_end| log_end.index < to.index) {
            Some(log_end) => ops.put(
                META,
                PREVIOUS_LOG_END_KEY,
                log_end.encode().map_err(|error| write_error(AnyError::new(&error)))?,
            ),
            None => ops.delete(META, PREVIOUS_LOG_END_KEY),
        };
        ops.put(META, PURGED_KEY, to.encode().map_err(|error| write_error(AnyError::new(&error)))?);
        self.size.lock().purge(to.index);
        // Sync the purge position first: the files that hold the entries are removed next.
        let result = self.writer.write(ops, Durability::Synced).await;
        result.map_err(|error| write_error(AnyError::new(&error)))?;
        let log = self.clone();
        // Reclaim in the background, so that Raft is not blocked.
        tokio::task::spawn_blocking(move || log.reclaim_space(to.index));
        Ok(())
    }
}
