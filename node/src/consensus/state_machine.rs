//! Any [`ReplicatedStateMachine`] as openraft's state machine: openraft's values become opaque bytes here.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use openraft::storage::RaftStateMachine;
use openraft::{AnyError, EntryPayload, OptionalSend, RaftSnapshotBuilder, Snapshot};

use super::codec::{self, Encode};
use super::snapshot::SnapshotData;
use super::state_machine_trait::{
    self, AppliedPosition, CommittedEntry, ReplicatedStateMachine, SnapshotRecords, SnapshotSource,
    StagedSnapshot,
};
use super::types::{
    ApplyResult, Entry, LogId, SnapshotMeta, StorageError, StorageIOError, StoredMembership, TypeConfig,
};

/// Drives a machine for openraft. Clones drive the same machine.
pub(super) struct StateMachine<M> {
    machine: Arc<M>,
}

impl<M> Clone for StateMachine<M> {
    fn clone(&self) -> Self {
        Self { machine: Arc::clone(&self.machine) }
    }
}

impl<M> fmt::Debug for StateMachine<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StateMachine").finish_non_exhaustive()
    }
}

impl<M: ReplicatedStateMachine> StateMachine<M> {
    pub(super) fn new(machine: Arc<M>) -> Self {
        Self { machine }
    }

    /// A new snapshot of the local state machine (`SnapshotData::Made`), to be sent now.
    fn current_snapshot(&self) -> Result<Snapshot<TypeConfig>, state_machine_trait::Error> {
        let state_machine_trait::Snapshot { applied, source } = self.machine.snapshot()?;
        let (last_log_id, last_membership) = decode_position(applied)?;
        // The log ID is enough as an ID, since two snapshots at one position have the same records.
        let snapshot_id = last_log_id.unwrap_or_default().to_string();
        let meta = SnapshotMeta { last_log_id, last_membership, snapshot_id };
        Ok(Snapshot { meta, snapshot: Box::new(SnapshotData::Made(source)) })
    }
}

impl AppliedPosition {
    /// Index of the last entry that was applied; 0 if none was.
    ///
    /// # Errors
    ///
    /// If the position or the membership cannot be decoded.
    pub(crate) fn index(&self) -> Result<u64, state_machine_trait::Error> {
        Ok(decode_position(self.clone())?.0.map_or(0, |position| position.index))
    }
}

pub(super) type AppliedLogIdAndMembership = (Option<LogId>, StoredMembership);

pub(super) fn decode_position(
    applied: AppliedPosition,
) -> Result<AppliedLogIdAndMembership, state_machine_trait::Error> {
    let decode_error =
        |source| state_machine_trait::Error::new("reading the state machine's applied index", source);
    let position = applied.position.map(LogId::decode).transpose().map_err(decode_error)?;
    let membership = applied.membership.map(StoredMembership::decode).transpose().map_err(decode_error)?;
    Ok((position, membership.unwrap_or_default()))
}

fn to_committed_entry(entry: Entry) -> Result<CommittedEntry, state_machine_trait::Error> {
    let encode_error = |source| state_machine_trait::Error::new("storing the applied log index", source);
    let log_id = entry.log_id;
    let (proposal, membership) = match entry.payload {
        EntryPayload::Blank => (None, None),
        EntryPayload::Normal(proposal) => (Some(proposal.0), None),
        EntryPayload::Membership(membership) => {
            (None, Some(StoredMembership::new(Some(log_id), membership).encode().map_err(encode_error)?))
        }
    };
    let position = log_id.encode().map_err(encode_error)?;
    Ok(CommittedEntry { index: log_id.index, proposal, position, membership })
}

fn read_error(error: &state_machine_trait::Error) -> StorageError {
    StorageIOError::read_state_machine(AnyError::new(error)).into()
}

impl<M: ReplicatedStateMachine> RaftStateMachine<TypeConfig> for StateMachine<M> {
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<AppliedLogIdAndMembership, StorageError> {
        self.machine.applied().and_then(decode_position).map_err(|error| read_error(&error))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<ApplyResult>, StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let storage_error = |error: AnyError| StorageIOError::write_state_machine(error);
        let entries: Vec<CommittedEntry> = entries
            .into_iter()
            .map(to_committed_entry)
            .collect::<Result<_, _>>()
            .map_err(|error| storage_error(AnyError::new(&error)))?;
        let expected = entries.len();
        let outcomes =
            self.machine.apply(entries).await.map_err(|error| storage_error(AnyError::new(&error)))?;
        if outcomes.len() != expected {
            let found = outcomes.len();
            return Err(storage_error(AnyError::error(format!(
                "expected {expected} results from the state machine, found {found}"
            )))
            .into());
        }
        Ok(outcomes.into_iter().map(ApplyResult).collect())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<SnapshotData>, StorageError> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: Box<SnapshotData>,
    ) -> Result<(), StorageError> {
        let storage_error = |error: state_machine_trait::Error| {
            StorageError::from(StorageIOError::write_snapshot(Some(meta.signature()), AnyError::new(&error)))
        };
        let staged = match *snapshot {
            SnapshotData::Staged(staged) => staged,
            SnapshotData::Made(source) => self.stage(meta, source).await.map_err(storage_error)?,
            SnapshotData::Nothing => {
                return Err(storage_error(state_machine_trait::Error::new(
                    "installing a snapshot",
                    "the snapshot is empty",
                )));
            }
        };
        staged.install().await.map_err(storage_error)
    }

    /// Always builds a new snapshot, so that no stale one is sent and the entries after it are still in the log. It may
    /// end before the last applied entry; openraft continues from where it ends.
    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<TypeConfig>>, StorageError> {
        let snapshot = self.current_snapshot();
        let snapshot =
            snapshot.map_err(|error| StorageIOError::read_snapshot(None, AnyError::new(&error)))?;
        // There is no snapshot before the first entry is applied.
        Ok(Some(snapshot).filter(|snapshot| snapshot.meta.last_log_id.is_some()))
    }
}

impl<M: ReplicatedStateMachine> StateMachine<M> {
    /// Stages a snapshot from another state machine in the same process.
    async fn stage(
        &self,
        meta: &SnapshotMeta,
        source: Arc<dyn SnapshotSource>,
    ) -> Result<Box<dyn StagedSnapshot>, state_machine_trait::Error> {
        let applied = snapshot_position(meta)
            .map_err(|error| state_machine_trait::Error::new("storing the applied log index", error))?;
        let (record_sender, records) = SnapshotRecords::channel();
        let read = move || {
            source.read(&[], &mut |record| {
                let record = Bytes::copy_from_slice(record);
                record_sender
                    .blocking_send(Some(record))
                    .map_err(|error| state_machine_trait::Error::new("receiving a snapshot", error))
            })?;
            record_sender
                .blocking_send(None)
                .map_err(|error| state_machine_trait::Error::new("receiving a snapshot", error))
        };
        let reader_task = tokio::task::spawn_blocking(read);
        let staged = self.machine.stage(applied, records).await?;
        reader_task
            .await
            .map_err(|error| state_machine_trait::Error::new("receiving a snapshot", error))??;
        Ok(staged)
    }
}

/// The position of a state machine that has installed this snapshot.
pub(super) fn snapshot_position(meta: &SnapshotMeta) -> Result<AppliedPosition, codec::Error> {
    Ok(AppliedPosition {
        position: meta.last_log_id.map(|id| id.encode()).transpose()?,
        membership: Some(meta.last_membership.encode()?),
    })
}

impl<M: ReplicatedStateMachine> RaftSnapshotBuilder<TypeConfig> for StateMachine<M> {
    async fn build_snapshot(&mut self) -> Result<Snapshot<TypeConfig>, StorageError> {
        let storage_error = |error: &state_machine_trait::Error| {
            StorageError::from(StorageIOError::read_snapshot(None, AnyError::new(error)))
        };
        let snapshot = self.current_snapshot().map_err(|error| storage_error(&error))?;
        // The entries that a snapshot covers may be purged next, so their effects must be on disk first.
        self.machine.sync().await.map_err(|error| storage_error(&error))?;
        Ok(snapshot)
    }
}
