//! The interface between Raft and its state machine. It is the only part of this module that the ledger uses.

use std::future::Future;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::sync::mpsc;

/// Why the machine cannot go on. The node stops: it must not act on a state that it could not store.
#[derive(Debug, thiserror::Error)]
#[error("{doing}: {source}")]
pub struct Error {
    pub doing: &'static str,
    pub source: Box<dyn std::error::Error + Send + Sync>,
}

impl Error {
    /// The machine failed while `doing` something.
    pub fn new(doing: &'static str, source: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        Self { doing, source: source.into() }
    }
}

/// One entry that a majority has stored: it will be applied by every node, in this place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedEntry {
    /// Its place in the log.
    pub index: u64,
    /// What the leader proposed; none for an entry that Raft made for itself.
    pub proposal: Option<Bytes>,
    /// To be stored with the entry's effects, as [`AppliedPosition::position`].
    pub position: Bytes,
    /// If there is one, to be stored with the entry's effects as [`AppliedPosition::membership`].
    pub membership: Option<Bytes>,
}

/// How far the machine has come. Opaque bytes, which the machine stores and hands back unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AppliedPosition {
    /// The position of the last entry that was applied, if any was.
    pub position: Option<Bytes>,
    /// The last membership that was applied, if any was.
    pub membership: Option<Bytes>,
}

/// Takes the records of a snapshot, in their order.
pub type RecordSink<'a> = dyn FnMut(&[u8]) -> Result<(), Error> + 'a;

/// Where the records of a snapshot are read from, once or more, by whoever sends it.
pub trait SnapshotSource: Send + Sync {
    /// Hands all records to `sink`, in their order, but for those that the receiver says to have ([`SnapshotStager::held`]). It blocks, and goes on
    /// for as long as the sink takes them: nothing in it grows with the number of records.
    ///
    /// # Errors
    ///
    /// If the state cannot be read, or what `sink` returned.
    fn read(&self, held: &[u8], sink: &mut RecordSink<'_>) -> Result<(), Error>;
}

/// The state after one entry, not read yet: what it takes to read it later.
#[derive(Clone)]
pub struct Snapshot {
    /// How far the machine had come then.
    pub applied: AppliedPosition,
    /// Gives the records.
    pub source: Arc<dyn SnapshotSource>,
}

/// The records of a snapshot on their way in, in their order. Whoever sends them may lie.
pub struct SnapshotRecords {
    records: mpsc::Receiver<Option<Bytes>>,
    accepted: Arc<SnapshotStillNeededCheck>,
}

/// Tells of a snapshot that the machine has accepted whether it still lacks what is in it.
pub(super) type SnapshotStillNeededCheck = OnceLock<Box<dyn Fn() -> bool + Send + Sync>>;

/// The other end of [`SnapshotRecords`]: each record, and none once the end has come and the checksum was right.
pub(crate) type RecordSender = mpsc::Sender<Option<Bytes>>;

/// How many records may wait to be verified.
const WAITING: usize = 64;

impl SnapshotRecords {
    pub(crate) fn channel() -> (RecordSender, Self) {
        let (sender, records) = mpsc::channel(WAITING);
        (sender, Self { records, accepted: Arc::default() })
    }

    /// Says that a quorum has vouched for what comes. Until it is here, or breaks off, this node suspects no leader because nothing comes
    /// about ([`RaftHandle::suspect`](super::RaftHandle::suspect)), as long as the machine `lacks` it: it may come from
    /// the log as well.
    pub fn accept(&self, lacks: impl Fn() -> bool + Send + Sync + 'static) {
        // Once is enough.
        let _ = self.accepted.set(Box::new(lacks));
    }

    /// What was said of it, from then on.
    pub(super) fn accepted(&self) -> Arc<SnapshotStillNeededCheck> {
        Arc::clone(&self.accepted)
    }

    /// The next record, or none at the end. It awaits the record.
    ///
    /// # Errors
    ///
    /// If the snapshot broke off.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        self.records.recv().await.ok_or_else(broke_off)
    }

    /// As [`SnapshotRecords::next`], on a thread that may block.
    ///
    /// # Errors
    ///
    /// If the snapshot broke off.
    pub fn blocking_next(&mut self) -> Result<Option<Bytes>, Error> {
        self.records.blocking_recv().ok_or_else(broke_off)
    }
}

fn broke_off() -> Error {
    Error::new("receiving a snapshot", "the snapshot stream ended early")
}

/// A snapshot that was verified and lies ready, synced. Dropped, it is gone.
pub trait StagedSnapshot: Send + Sync {
    /// Checks that it does not contradict what the machine has applied meanwhile.
    ///
    /// # Errors
    ///
    /// If it does: then it must not be installed.
    fn check(&self) -> Result<(), Error> {
        Ok(())
    }

    /// Makes it the machine's state, together or not at all, and synced: the log behind it is purged next.
    fn install(self: Box<Self>) -> BoxFuture<'static, Result<(), Error>>;
}

/// The machine's own side of snapshots, behind a pointer for those who take them in.
pub trait SnapshotStager: Send + Sync + 'static {
    /// What is here already of any snapshot that may come, in the machine's own encoding. Whoever sends one is told, and may leave that out.
    fn held(&self) -> Bytes {
        Bytes::new()
    }

    /// Verifies a snapshot that claims to have come as far as `applied`, and lays it ready beside the state, which it
    /// does not touch.
    fn stage(
        &self,
        applied: AppliedPosition,
        records: SnapshotRecords,
    ) -> BoxFuture<'_, Result<Box<dyn StagedSnapshot>, Error>>;
}

/// The replicated machine that the log drives.
///
/// # Relies on
///
/// Calls of [`apply`](ReplicatedStateMachine::apply) and [`StagedSnapshot::install`] come one after the other. When a
/// node starts, entries that were applied but lost with an unsynced write are applied once more, before
/// [`start`](super::start) returns.
pub trait ReplicatedStateMachine: SnapshotStager {
    /// Applies the entries in their order, and returns one outcome for each; empty where `proposal` is none.
    ///
    /// The effects of one entry and its position are written together or not at all. They need not be synced:
    /// the log has the entries, and is purged only behind a [`sync`](ReplicatedStateMachine::sync).
    ///
    /// # Errors
    ///
    /// An entry that is wrong is no error, its outcome says so. An error is a machine that cannot store: the
    /// node stops.
    fn apply(&self, entries: Vec<CommittedEntry>) -> impl Future<Output = Result<Vec<Bytes>, Error>> + Send;

    /// How far the machine has come, as stored.
    ///
    /// # Errors
    ///
    /// If that cannot be read.
    fn applied(&self) -> Result<AppliedPosition, Error>;

    /// The state as it is now, or was after an earlier entry of which the machine can convince others better, to be read later, while
    /// entries go on being applied. It costs next to nothing. It is never of before the last one; and whoever takes it gets what comes behind
    /// it from the log, which must have that still.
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
