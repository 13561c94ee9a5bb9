//! Adapts the ledger to Raft's state machine interface: applies committed entries and stores their effects.
//!
//! It contains no rules: [`crate::ledger`] decides, and [`crate::store`] persists.

mod partial_snapshot;
mod snapshot_import;
mod snapshot_index;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use fairpost_api::v1::command_result::Kind;
use fairpost_api::v1::{CommandResult, ForwardResponse};
use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::{Timestamp, Verdict};
use fairpost_proto::log_entry::Entry;
use fairpost_proto::upgrade;
use fairpost_witness::ledger::{self, CommandOutcome, InvalidEntry, LedgerPosition};
use futures::TryFutureExt as _;
use futures::future::BoxFuture;
use prost::Message as _;

use self::partial_snapshot::PartialSnapshot;
pub(crate) use self::snapshot_import::Error as IntakeError;
#[cfg(test)]
pub(crate) use self::snapshot_import::SnapshotReader;
pub(crate) use self::snapshot_import::describe;
use self::snapshot_import::{BLOCK_RECORD, EXCHANGE_RECORD, RESUME_RECORD, STATE_RECORD};
pub(crate) use self::snapshot_index::SnapshotEndIndexPolicy;
use crate::consensus::state_machine_trait::{
    AppliedPosition, CommittedEntry, Error, RecordSink, ReplicatedStateMachine, Snapshot, SnapshotRecords,
    SnapshotSource, SnapshotStager, StagedSnapshot,
};
use crate::host::clock;
use crate::host::log_throttle::{LogThrottle, throttled};
use crate::host::stages::Stage;
use crate::members::PeerRpcClient;
use crate::store::{self, Ledger, SnapshotRecord};

/// Verifying this many commands takes much longer than starting a thread.
const COMMANDS_PER_THREAD: usize = 16;

/// The ledger as Raft's state machine.
#[derive(Clone)]
pub(crate) struct LedgerStateMachine {
    view: Arc<View>,
    ledger: Ledger,
    peers: Arc<dyn PeerRpcClient>,
    highest_conflict: Arc<AtomicU64>,
    log_throttle: Arc<LogThrottle<&'static str>>,
    snapshot_end_policy: Option<SnapshotEndIndexPolicy>,
    partial_snapshot: PartialSnapshot,
    clock: fn() -> Timestamp,
}

impl LedgerStateMachine {
    /// `peers` are asked to confirm incoming snapshots. By default, outgoing snapshots cover the whole ledger.
    pub(crate) fn new(view: Arc<View>, ledger: Ledger, peers: Arc<dyn PeerRpcClient>) -> Self {
        let (highest_conflict, log_throttle, partial_snapshot) =
            (Arc::default(), Arc::default(), PartialSnapshot::default());
        Self {
            view,
            ledger,
            peers,
            highest_conflict,
            log_throttle,
            snapshot_end_policy: None,
            partial_snapshot,
            clock: clock::now,
        }
    }

    /// Replaces the clock.
    #[cfg(test)]
    pub(crate) fn with_clock(self, clock: fn() -> Timestamp) -> Self {
        Self { clock, ..self }
    }

    /// Sets the policy that decides where outgoing snapshots end.
    pub(crate) fn ending(self, policy: SnapshotEndIndexPolicy) -> Self {
        Self { snapshot_end_policy: Some(policy), ..self }
    }

    /// The highest sequence at which a conflict with the local ledger was seen: an applied entry named another history
    /// or skipped ahead in the sequence, or a snapshot contradicted the ledger. 0 if there was none. The value is
    /// meaningless once the ledger has reached that sequence.
    pub(crate) fn highest_conflict(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.highest_conflict)
    }

    async fn apply_one(&self, entry: CommittedEntry) -> Result<Bytes, Error> {
        let CommittedEntry { index, proposal, position, membership } = entry;
        let Some(proposal) = proposal else {
            self.commit(position, membership, None).await?;
            return Ok(Bytes::new());
        };
        let this = self.clone();
        // Checking signatures is slow, and would block the async threads that serve the network.
        let effects = tokio::task::spawn_blocking(move || {
            Stage::Apply.run_serial(|| this.compute_effects(&proposal, index))
        })
        .await
        .map_err(|error| Error::new("applying a Raft log entry", error))??;
        let (applied, results) = match effects {
            Ok(applied) => {
                let results = applied
                    .outcomes
                    .iter()
                    .map(|outcome| to_command_result(outcome, applied.block.sequence))
                    .collect();
                (Some(applied), results)
            }
            Err(command_count) => (None, vec![result_of_kind(Kind::Void); command_count]),
        };
        self.commit(position, membership, applied.as_ref()).await?;
        if let Some(applied) = &applied {
            crate::ledger::metrics::decided(&applied.outcomes);
        }
        Ok(ForwardResponse { results }.encode_to_vec().into())
    }

    /// Computes the entry's effects. If the entry is ignored, the inner error is its number of commands.
    pub(crate) fn compute_effects(
        &self,
        proposal: &[u8],
        index: u64,
    ) -> Result<Result<ledger::AppliedEntry, usize>, Error> {
        let entry = match Entry::parse(proposal) {
            Ok(entry) => entry,
            Err(error) => {
                throttled!(
                    self.log_throttle, "unparsable" => warn,
                    index, %error, "ignoring a malformed entry in the Raft log"
                );
                return Ok(Err(0));
            }
        };
        let applied = ledger::apply_in_parts(
            &self.view,
            &self.ledger.state(),
            &entry,
            index,
            &self.ledger,
            |commands, check| Stage::Apply.run_parallel(commands, COMMANDS_PER_THREAD, check),
        )
        .map_err(|error| Error::new("reading the ledger", error))?;
        applied.iter().flat_map(|applied| &applied.outcomes).try_for_each(require_known_level)?;
        Ok(applied.map_err(|reason| {
            // The log field `void` holds the reason why the entry is invalid.
            throttled!(self.log_throttle, "invalid" => warn, index, void = %reason,
                "ignoring an invalid entry in the Raft log");
            self.record_conflict(&entry, &reason);
            entry.commands.len()
        }))
    }

    /// Raises [`Self::highest_conflict`] if an ignored entry is a sign of a fork.
    fn record_conflict(&self, entry: &Entry, reason: &InvalidEntry) {
        let (expected, found) =
            (self.ledger.state().sequence.saturating_add(1), entry.head.payload().sequence);
        // A sequence that is too low is no sign of a fork: its leader had not yet seen its predecessor's entries.
        if matches!(reason, InvalidEntry::Previous { .. }) || found > expected {
            // Record the expected sequence, because a Byzantine leader can put any number into the entry.
            self.highest_conflict.fetch_max(expected, Ordering::SeqCst);
        }
    }

    async fn commit(
        &self,
        position: Bytes,
        membership: Option<Bytes>,
        applied: Option<&ledger::AppliedEntry>,
    ) -> Result<(), Error> {
        let result = self.ledger.commit(position, membership, applied).await;
        result.map_err(|error| Error::new("writing the ledger", error))
    }
}

impl ReplicatedStateMachine for LedgerStateMachine {
    async fn apply(&self, entries: Vec<CommittedEntry>) -> Result<Vec<Bytes>, Error> {
        let mut outcomes = Vec::with_capacity(entries.len());
        for entry in entries {
            outcomes.push(self.apply_one(entry).await?);
        }
        Ok(outcomes)
    }

    fn applied(&self) -> Result<AppliedPosition, Error> {
        let read_error = |error| Error::new("reading the ledger's position", error);
        let position = self.ledger.position().map_err(read_error)?.map(Bytes::from);
        let membership = self.ledger.membership().map_err(read_error)?.map(Bytes::from);
        Ok(AppliedPosition { position, membership })
    }

    fn snapshot(&self) -> Result<Snapshot, Error> {
        let mut records = self.ledger.records().map_err(|error| Error::new("reading the ledger", error))?;
        if let Some(policy) = &self.snapshot_end_policy {
            records = policy.limit_records(&self.ledger, records)?;
        }
        let (position, membership) = (records.position.clone(), records.membership.clone());
        let applied =
            AppliedPosition { position: position.map(Bytes::from), membership: membership.map(Bytes::from) };
        Ok(Snapshot { applied, source: Arc::new(LedgerSnapshotSource(records)) })
    }

    async fn sync(&self) -> Result<(), Error> {
        // The probe is a synced write, which also syncs all earlier writes.
        self.ledger.probe().await.map_err(|error| Error::new("syncing the ledger", error))
    }
}

/// The ledger's records as a snapshot source. Each is prefixed with a byte for its kind.
struct LedgerSnapshotSource(store::LedgerReadView);

impl SnapshotSource for LedgerSnapshotSource {
    fn read(&self, receiver_position: &[u8], sink: &mut RecordSink<'_>) -> Result<(), Error> {
        // A receiver whose position does not parse gets the whole snapshot.
        let result = self.0.read(LedgerPosition::parse(receiver_position).ok(), &mut |record| {
            let (kind, bytes) = match record {
                SnapshotRecord::State(bytes) => (STATE_RECORD, bytes),
                SnapshotRecord::Block(bytes) => (BLOCK_RECORD, bytes),
                SnapshotRecord::Exchange(bytes) => (EXCHANGE_RECORD, bytes),
                SnapshotRecord::Held(bytes) => (RESUME_RECORD, bytes),
            };
            sink(&[&[kind][..], bytes].concat()).map_err(SnapshotReadError)
        });
        result.map_err(|SnapshotReadError(error)| error)
    }
}

impl SnapshotStager for LedgerStateMachine {
    /// The position after which a snapshot can resume: the ledger's, or an interrupted snapshot's if that is further.
    fn held(&self) -> Bytes {
        let ledger_position = self.ledger.end_position().ok().flatten();
        let position = ledger_position
            .into_iter()
            .chain(self.partial_snapshot.position())
            .max_by_key(|position| position.sequence);
        position.map(|position| position.to_bytes().into()).unwrap_or_default()
    }

    fn stage(
        &self,
        applied: AppliedPosition,
        records: SnapshotRecords,
    ) -> BoxFuture<'_, Result<Box<dyn StagedSnapshot>, Error>> {
        Box::pin(async move {
            let options = snapshot_import::Options {
                view: &self.view,
                ledger: &self.ledger,
                peers: &*self.peers,
                log_throttle: &self.log_throttle,
                partial_snapshot: &self.partial_snapshot,
                now: (self.clock)(),
            };
            let restored_ledger = snapshot_import::import(&options, applied, records).await;
            if let Err(IntakeError::Fork { .. }) = &restored_ledger {
                // Either the sender is lying or this server is on a fork. This makes the witness ask the other members.
                let next = self.ledger.state().sequence.saturating_add(1);
                self.highest_conflict.fetch_max(next, Ordering::SeqCst);
            }
            let restored_ledger =
                restored_ledger.map_err(|error| Error::new("receiving a snapshot", error))?;
            Ok(Box::new(StagedLedgerSnapshot(restored_ledger)) as Box<dyn StagedSnapshot>)
        })
    }
}

struct StagedLedgerSnapshot(store::RestoredLedger);

impl StagedSnapshot for StagedLedgerSnapshot {
    fn check(&self) -> Result<(), Error> {
        self.0.check().map_err(|error| Error::new("installing a snapshot", error))
    }

    fn install(self: Box<Self>) -> BoxFuture<'static, Result<(), Error>> {
        let installation = async move { self.0.install().await };
        Box::pin(installation.map_err(|error| Error::new("installing a snapshot", error)))
    }
}

/// Fails at an upgrade to a level that this version does not know: it would reach other verdicts than its peers.
fn require_known_level(outcome: &CommandOutcome) -> Result<(), Error> {
    if let CommandOutcome::NotUpgraded(unknown @ upgrade::Error::Unknown { .. }) = outcome {
        return Err(Error::new("raising the cluster's feature level (cluster version)", unknown.to_string()));
    }
    Ok(())
}

/// An error of the store or of the sink while a snapshot is read.
struct SnapshotReadError(Error);

impl From<store::Error> for SnapshotReadError {
    fn from(error: store::Error) -> Self {
        Self(Error::new("reading the ledger", error))
    }
}

fn result_of_kind(kind: Kind) -> CommandResult {
    CommandResult { kind: kind.into(), ..CommandResult::default() }
}

fn to_command_result(outcome: &CommandOutcome, entry_sequence: u64) -> CommandResult {
    let timed_result =
        |kind, time_millis| CommandResult { sequence: entry_sequence, time_millis, ..result_of_kind(kind) };
    match outcome {
        CommandOutcome::Decided { verdict, sequence } => CommandResult {
            verdict: u32::from(Verdict::code(*verdict)),
            sequence: *sequence,
            ..result_of_kind(Kind::Decided)
        },
        CommandOutcome::TooLate { time } => timed_result(Kind::TooLate, time.millis()),
        CommandOutcome::TooEarly { time } => timed_result(Kind::TooEarly, time.millis()),
        CommandOutcome::Invalid(error) => CommandResult {
            sequence: entry_sequence,
            reason: error.to_string(),
            ..result_of_kind(Kind::Invalid)
        },
        CommandOutcome::RoundRejected(error) => CommandResult {
            sequence: entry_sequence,
            reason: error.to_string(),
            ..result_of_kind(Kind::Invalid)
        },
        CommandOutcome::Upgraded(_) => {
            CommandResult { sequence: entry_sequence, ..result_of_kind(Kind::Decided) }
        }
        CommandOutcome::NotUpgraded(error) => CommandResult {
            sequence: entry_sequence,
            reason: error.to_string(),
            ..result_of_kind(Kind::Invalid)
        },
        CommandOutcome::Revoked(_) => {
            CommandResult { sequence: entry_sequence, ..result_of_kind(Kind::Decided) }
        }
        CommandOutcome::NotRevoked(error) => CommandResult {
            sequence: entry_sequence,
            reason: error.to_string(),
            ..result_of_kind(Kind::Invalid)
        },
        CommandOutcome::ReliesOnRevoked(certificate) => {
            let reason = format!("certificate {certificate} was revoked");
            CommandResult { sequence: entry_sequence, reason, ..result_of_kind(Kind::Invalid) }
        }
    }
}
