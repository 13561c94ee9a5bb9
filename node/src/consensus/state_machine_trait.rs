//! The interface between Raft and its state machine. It is the only part of this module that the ledger uses.

use std::future::Future;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::sync::mpsc;

/// A fatal state machine error. The node stops: it must not act on a state that it could not store.
#[derive(Debug, thiserror::Error)]
#[error("{doing}: {source}")]
pub struct Error {
    /// The operation that failed.
    pub doing: &'static str,
    pub source: Box<dyn std::error::Error + Send + Sync>,
}

impl Error {
    /// Wraps the cause for which `operation` failed.
    pub(crate) fn new(
        operation: &'static str,
        source: impl Into<Box<dyn std::error::Error + Send + Sync>>,
    ) -> Self {
        Self { doing: operation, source: source.into() }
    }
}

/// An entry that a majority has stored. Every node applies it at this index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CommittedEntry {
    pub index: u64,
    /// What the leader proposed; `None` for Raft's internal entries.
    pub proposal: Option<Bytes>,
    /// To be stored with the entry's effects, as [`AppliedPosition::position`].
    pub position: Bytes,
    /// If there is one, to be stored with the entry's effects as [`AppliedPosition::membership`].
    pub membership: Option<Bytes>,
}

/// The state machine's applied position: opaque bytes, which it stores and returns unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AppliedPosition {
    /// The position of the last entry that was applied, if any was.
    pub position: Option<Bytes>,
    /// The last membership that was applied, if any was.
    pub membership: Option<Bytes>,
}

/// Receives the records of a snapshot, in order.
pub(crate) type RecordSink<'a> = dyn FnMut(&[u8]) -> Result<(), Error> + 'a;

/// The source from which the sender reads a snapshot's records, possibly more than once.
pub trait SnapshotSource: Send + Sync {
    /// Passes all records to `sink` in order, except those that the receiver says it has ([`SnapshotStager::held`]).
    /// Blocks for as long as the sink accepts them. Memory use does not grow with the number of records.
    ///
    /// # Errors
    ///
    /// If the state cannot be read, or what `sink` returned.
    fn read(&self, resume_point: &[u8], sink: &mut RecordSink<'_>) -> Result<(), Error>;
}

/// A handle to the state after one entry, to be read later.
#[derive(Clone)]
pub(crate) struct Snapshot {
    /// The applied position at that entry.
    pub applied: AppliedPosition,
    pub source: Arc<dyn SnapshotSource>,
}

/// The records of an incoming snapshot, in order. The sender may be Byzantine.
pub(crate) struct SnapshotRecords {
    records: mpsc::Receiver<Option<Bytes>>,
    needed_check: Arc<SnapshotStillNeededCheck>,
}

/// Set when the state machine accepts a snapshot: tells whether it still lacks the snapshot's content.
pub(super) type SnapshotStillNeededCheck = OnceLock<Box<dyn Fn() -> bool + Send + Sync>>;

/// The sending end of [`SnapshotRecords`]: each record, then `None` once the checksum is verified.
pub(crate) type RecordSender = mpsc::Sender<Option<Bytes>>;

/// How many records may wait to be verified.
const RECORD_CHANNEL_CAPACITY: usize = 64;

impl SnapshotRecords {
    pub(crate) fn channel() -> (RecordSender, Self) {
        let (sender, records) = mpsc::channel(RECORD_CHANNEL_CAPACITY);
        (sender, Self { records, needed_check: Arc::default() })
    }

    /// Declares that a quorum has signed the incoming snapshot. Until the transfer completes or fails, this node does
    /// not suspect the leader for lack of progress ([`RaftHandle::suspect`](super::RaftHandle::suspect)), provided that
    /// `is_still_needed` returns true: the same entries may also arrive through the log.
    pub(crate) fn accept(&self, is_still_needed: impl Fn() -> bool + Send + Sync + 'static) {
        // Only the first call has an effect.
        let _ = self.needed_check.set(Box::new(is_still_needed));
    }

    /// The shared cell that `accept` sets.
    pub(super) fn needed_check(&self) -> Arc<SnapshotStillNeededCheck> {
        Arc::clone(&self.needed_check)
    }

    /// The next record, or `None` at the end.
    ///
    /// # Errors
    ///
    /// If the snapshot stream ended early.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        self.records.recv().await.ok_or_else(truncated_stream_error)
    }

    /// As [`SnapshotRecords::next`], on a thread that may block.
    ///
    /// # Errors
    ///
    /// If the snapshot stream ended early.
    pub(crate) fn blocking_next(&mut self) -> Result<Option<Bytes>, Error> {
        self.records.blocking_recv().ok_or_else(truncated_stream_error)
    }
}

fn truncated_stream_error() -> Error {
    Error::new("receiving a snapshot", "the snapshot stream ended early")
}

/// A snapshot that is verified, synced and ready to install. Dropping it discards it.
pub trait StagedSnapshot: Send + Sync {
    /// Checks that it does not contradict what the machine has applied meanwhile.
    ///
    /// # Errors
    ///
    /// If it does: then it must not be installed.
    fn check(&self) -> Result<(), Error> {
        Ok(())
    }

    /// Makes it the state machine's state, atomically and synced, because the log that it covers is purged next.
    fn install(self: Box<Self>) -> BoxFuture<'static, Result<(), Error>>;
}

/// The receiving side of snapshots, as a separate trait so that it can be used as a trait object.
pub(crate) trait SnapshotStager: Send + Sync + 'static {
    /// Describes, in the state machine's own encoding, what this node already has of any future snapshot. The sender
    /// may omit that part.
    fn held(&self) -> Bytes {
        Bytes::new()
    }

    /// Verifies a snapshot that claims to end at `applied`, and stages it without touching the current state.
    fn stage(
        &self,
        applied: AppliedPosition,
        records: SnapshotRecords,
    ) -> BoxFuture<'_, Result<Box<dyn StagedSnapshot>, Error>>;
}

/// The state machine to which the log is applied.
///
/// # Relies on
///
/// Calls of [`apply`](ReplicatedStateMachine::apply) and [`StagedSnapshot::install`] are never concurrent. When a node
/// starts, entries that were applied but lost with an unsynced write are applied once more, before
/// [`start`](super::start) returns.
pub(crate) trait ReplicatedStateMachine: SnapshotStager {
    /// Applies the entries in order, and returns one outcome for each, which is empty if `proposal` is `None`.
    ///
    /// An entry's effects and its position are written atomically. They need not be synced: the log has the entries,
    /// and is purged only after a [`sync`](ReplicatedStateMachine::sync).
    ///
    /// # Errors
    ///
    /// If the state cannot be stored, which stops the node. An invalid entry is not an error: its outcome reports it.
    fn apply(&self, entries: Vec<CommittedEntry>) -> impl Future<Output = Result<Vec<Bytes>, Error>> + Send;

    /// The stored applied position.
    ///
    /// # Errors
    ///
    /// If that cannot be read.
    fn applied(&self) -> Result<AppliedPosition, Error>;

    /// Returns a cheap handle to the current state, or to an earlier one that is easier to prove to others. It can be
    /// read later, while entries continue to be applied. It never ends before the previous snapshot, and the log must
    /// still have the entries after it, since the receiver gets them from there.
    ///
    /// # Errors
    ///
    /// If the state cannot be read.
    fn snapshot(&self) -> Result<Snapshot, Error>;

    /// Syncs all that was applied before the call.
    ///
    /// # Errors
    ///
    /// If it cannot be stored: the node stops.
    fn sync(&self) -> impl Future<Output = Result<(), Error>> + Send;
}
