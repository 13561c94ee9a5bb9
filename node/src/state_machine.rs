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
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::{Timestamp, Verdict};
use fairpost_proto::log_entry::{Command, Entry};
use fairpost_proto::upgrade;
use futures::TryFutureExt as _;
use futures::future::BoxFuture;
use prost::Message as _;

use self::partial_snapshot::PartialSnapshot;
#[cfg(test)]
pub(crate) use self::snapshot_import::SnapshotReader;
use self::snapshot_import::{BLOCK, EXCHANGE, HELD, STATE};
pub use self::snapshot_import::{Error as IntakeError, describe};
pub use self::snapshot_index::SnapshotEndIndexPolicy;
use crate::consensus::state_machine_trait::{
    AppliedPosition, CommittedEntry, Error, RecordSink, ReplicatedStateMachine, Snapshot, SnapshotRecords,
    SnapshotSource, SnapshotStager, StagedSnapshot,
};
use crate::host::clock;
use crate::host::log_throttle::{LogThrottle, throttled};
use crate::host::stages::Stage;
use crate::ledger::{self, CommandOutcome, InvalidEntry, LedgerPosition, UnverifiedSnapshotMetadata};
use crate::members::PeerRpcClient;
use crate::store::{self, Ledger, SnapshotRecord};

/// Verifying this many commands takes much longer than starting a thread.
const COMMANDS_PER_THREAD: usize = 16;

/// The ledger as Raft's state machine.
#[derive(Clone)]
pub struct LedgerStateMachine {
    view: Arc<View>,
    ledger: Ledger,
    vouchers: Arc<dyn PeerRpcClient>,
    strange: Arc<AtomicU64>,
    reported: Arc<LogThrottle<&'static str>>,
    ends: Option<SnapshotEndIndexPolicy>,
    agreed: Option<UnverifiedSnapshotMetadata>,
    unfinished: PartialSnapshot,
    clock: fn() -> Timestamp,
}

impl LedgerStateMachine {
    /// `vouchers` asks the other members to confirm incoming snapshots. By default, outgoing snapshots cover the whole
    /// ledger.
    pub fn new(view: Arc<View>, ledger: Ledger, vouchers: Arc<dyn PeerRpcClient>) -> Self {
        let (strange, reported, unfinished) = (Arc::default(), Arc::default(), PartialSnapshot::default());
        Self {
            view,
            ledger,
            vouchers,
            strange,
            reported,
            ends: None,
            agreed: None,
            unfinished,
            clock: clock::now,
        }
    }

    /// Replaces the clock.
    #[cfg(test)]
    pub(crate) fn at(self, clock: fn() -> Timestamp) -> Self {
        Self { clock, ..self }
    }

    /// Sets the policy that decides where outgoing snapshots end.
    pub fn ending(self, ends: SnapshotEndIndexPolicy) -> Self {
        Self { ends: Some(ends), ..self }
    }

    /// Sets a ledger position on which a quorum has already agreed. A snapshot that ends there needs no other members
    /// to confirm its position.
    pub fn agreeing(self, agreed: Option<UnverifiedSnapshotMetadata>) -> Self {
        Self { agreed, ..self }
    }

    /// The highest sequence at which a conflict with the local ledger was seen: an applied entry named another history
    /// or skipped ahead in the sequence, or a snapshot contradicted the ledger. 0 if there was none. The value is
    /// meaningless once the ledger has reached that sequence.
    pub fn highest_conflict(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.strange)
    }

    async fn apply_one(&self, entry: CommittedEntry) -> Result<Bytes, Error> {
        let CommittedEntry { index, proposal, position, membership } = entry;
        let Some(proposal) = proposal else {
            self.commit(position, membership, None).await?;
            return Ok(Bytes::new());
        };
        let this = self.clone();
        // Checking signatures takes a while: not on the threads that keep the network going.
        let decided =
            tokio::task::spawn_blocking(move || Stage::Apply.serial(|| this.decide(&proposal, index)))
                .await
                .map_err(|error| Error::new("applying a Raft log entry", error))??;
        let (applied, results) = match decided {
            Ok(applied) => {
                let results =
                    applied.outcomes.iter().map(|outcome| result(outcome, applied.block.sequence)).collect();
                (Some(applied), results)
            }
            Err(commands) => (None, vec![of_kind(Kind::Void); commands]),
        };
        self.commit(position, membership, applied.as_ref()).await?;
        if let Some(applied) = &applied {
            ledger::metrics::decided(&applied.outcomes);
        }
        Ok(ForwardResponse { results }.encode_to_vec().into())
    }

    /// Computes the entry's effects. If the entry is ignored, the inner error is its number of commands.
    pub(crate) fn decide(
        &self,
        proposal: &[u8],
        index: u64,
    ) -> Result<Result<ledger::AppliedEntry, usize>, Error> {
        let entry = match Entry::parse(proposal) {
            Ok(entry) if self.ledger.level(&self.view) == FeatureLevel::FIRST && revokes(&entry) => {
                // For the servers that know the first level alone, it is none.
                throttled!(self.reported, "none" => warn, index, "ignoring an entry that requires a higher \
                    feature level (cluster version)");
                return Ok(Err(entry.commands.len()));
            }
            Ok(entry) => entry,
            Err(error) => {
                throttled!(
                    self.reported, "none" => warn,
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
            |commands, check| Stage::Apply.parallel(commands, COMMANDS_PER_THREAD, check),
        )
        .map_err(|error| Error::new("reading the ledger", error))?;
        // What the others judge from now on, this server can't: it would come to other verdicts.
        let outcomes = applied.iter().flat_map(|applied| &applied.outcomes);
        for outcome in outcomes {
            if let CommandOutcome::NotUpgraded(unknown @ upgrade::Error::Unknown { .. }) = outcome {
                return Err(Error::new(
                    "raising the cluster's feature level (cluster version)",
                    unknown.to_string(),
                ));
            }
        }
        Ok(applied.map_err(|void| {
            throttled!(self.reported, "void" => warn, index, %void, "ignoring an invalid entry in the Raft log");
            let (expected, found) =
                (self.ledger.state().sequence.saturating_add(1), entry.head.payload().sequence);
            // One that comes too early is of a leader that did not know yet what another had ordered.
            if matches!(void, InvalidEntry::Previous { .. }) || found > expected {
                // Not what it says of itself: that may be any number.
                self.strange.fetch_max(expected, Ordering::SeqCst);
            }
            entry.commands.len()
        }))
    }

    async fn commit(
        &self,
        position: Bytes,
        membership: Option<Bytes>,
        applied: Option<&ledger::AppliedEntry>,
    ) -> Result<(), Error> {
        let written = self.ledger.commit(position, membership, applied).await;
        written.map_err(|error| Error::new("writing the ledger", error))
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
        let read = |error| Error::new("reading the ledger's position", error);
        let position = self.ledger.position().map_err(read)?.map(Bytes::from);
        let membership = self.ledger.membership().map_err(read)?.map(Bytes::from);
        Ok(AppliedPosition { position, membership })
    }

    fn snapshot(&self) -> Result<Snapshot, Error> {
        let mut records = self.ledger.records().map_err(|error| Error::new("reading the ledger", error))?;
        if let Some(ends) = &self.ends {
            records = ends.cut(&self.ledger, records)?;
        }
        let (position, membership) = (records.position.clone(), records.membership.clone());
        let applied =
            AppliedPosition { position: position.map(Bytes::from), membership: membership.map(Bytes::from) };
        Ok(Snapshot { applied, source: Arc::new(Kept(records)) })
    }

    async fn sync(&self) -> Result<(), Error> {
        self.ledger.probe().await.map_err(|error| Error::new("syncing the ledger", error))
    }
}

/// The ledger's records as a snapshot source. Each is prefixed with a byte for its kind.
struct Kept(store::LedgerReadView);

impl SnapshotSource for Kept {
    fn read(&self, held: &[u8], sink: &mut RecordSink<'_>) -> Result<(), Error> {
        // Who says nothing that can be read is sent all of it.
        let read = self.0.read(LedgerPosition::parse(held).ok(), &mut |record| {
            let (kind, bytes) = match record {
                SnapshotRecord::State(bytes) => (STATE, bytes),
                SnapshotRecord::Block(bytes) => (BLOCK, bytes),
                SnapshotRecord::Exchange(bytes) => (EXCHANGE, bytes),
                SnapshotRecord::Held(bytes) => (HELD, bytes),
            };
            sink(&[&[kind][..], bytes].concat()).map_err(Failed)
        });
        read.map_err(|Failed(error)| error)
    }
}

impl SnapshotStager for LedgerStateMachine {
    fn held(&self) -> Bytes {
        let own = self.ledger.held().ok().flatten();
        let held = own.into_iter().chain(self.unfinished.held()).max_by_key(|held| held.sequence);
        held.map(|held| held.to_bytes().into()).unwrap_or_default()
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
                vouchers: &*self.vouchers,
                reported: &self.reported,
                unfinished: &self.unfinished,
                agreed: self.agreed.as_ref(),
                now: (self.clock)(),
            };
            let ready = snapshot_import::take(&options, applied, records).await;
            if let Err(IntakeError::Fork { .. }) = &ready {
                // The sender may lie, or this node be in a branch: the witness asks the others.
                let next = self.ledger.state().sequence.saturating_add(1);
                self.strange.fetch_max(next, Ordering::SeqCst);
            }
            let ready = ready.map_err(|error| Error::new("receiving a snapshot", error))?;
            Ok(Box::new(Taken(ready)) as Box<dyn StagedSnapshot>)
        })
    }
}

struct Taken(store::RestoredLedger);

impl StagedSnapshot for Taken {
    fn check(&self) -> Result<(), Error> {
        self.0.check().map_err(|error| Error::new("installing a snapshot", error))
    }

    fn install(self: Box<Self>) -> BoxFuture<'static, Result<(), Error>> {
        let installed = async move { self.0.install().await };
        Box::pin(installed.map_err(|error| Error::new("installing a snapshot", error)))
    }
}

fn revokes(entry: &Entry) -> bool {
    entry.commands.iter().any(|command| matches!(command, Command::Revoke(_)))
}

/// An error of the store or of the sink while a snapshot is read.
struct Failed(Error);

impl From<store::Error> for Failed {
    fn from(error: store::Error) -> Self {
        Self(Error::new("reading the ledger", error))
    }
}

fn of_kind(kind: Kind) -> CommandResult {
    CommandResult { kind: kind.into(), ..CommandResult::default() }
}

fn result(outcome: &CommandOutcome, carried: u64) -> CommandResult {
    let answer = |kind, time_millis| CommandResult { sequence: carried, time_millis, ..of_kind(kind) };
    match outcome {
        CommandOutcome::Decided { verdict, sequence } => CommandResult {
            verdict: u32::from(Verdict::code(*verdict)),
            sequence: *sequence,
            ..of_kind(Kind::Decided)
        },
        CommandOutcome::TooLate { time } => answer(Kind::TooLate, time.millis()),
        CommandOutcome::TooEarly { time } => answer(Kind::TooEarly, time.millis()),
        CommandOutcome::Invalid(error) => {
            CommandResult { sequence: carried, reason: error.to_string(), ..of_kind(Kind::Invalid) }
        }
        CommandOutcome::NotOpened(error) => {
            CommandResult { sequence: carried, reason: error.to_string(), ..of_kind(Kind::Invalid) }
        }
        CommandOutcome::Upgraded(_) => CommandResult { sequence: carried, ..of_kind(Kind::Decided) },
        CommandOutcome::NotUpgraded(error) => {
            CommandResult { sequence: carried, reason: error.to_string(), ..of_kind(Kind::Invalid) }
        }
        CommandOutcome::Revoked(_) => CommandResult { sequence: carried, ..of_kind(Kind::Decided) },
        CommandOutcome::NotRevoked(error) => {
            CommandResult { sequence: carried, reason: error.to_string(), ..of_kind(Kind::Invalid) }
        }
        CommandOutcome::UnderRevoked(certificate) => {
            let reason = format!("certificate {certificate} was revoked");
            CommandResult { sequence: carried, reason, ..of_kind(Kind::Invalid) }
        }
    }
}
