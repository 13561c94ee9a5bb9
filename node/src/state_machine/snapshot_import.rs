//! Imports a snapshot: turns untrusted records into a verified, staged ledger next to the current one.
//!
//! # Specification
//!
//! 1. The first record is the snapshot's target state. Before anything else is read, a quorum must have signed its log,
//!    and it must not contradict the local ledger.
//! 2. Records that the sender omits because this server already has them are taken from the local ledger, or from an
//!    interrupted snapshot ([`PartialSnapshot`]).
//! 3. All further records are verified by [`LedgerRebuilder`], compared with the local ledger where they overlap, and
//!    staged. So no more is written than a quorum has signed. Entries applied locally in the meantime are compared
//!    before the switch ([`RestoredLedger::check`]).
//! 4. A quorum signs only the log's size and root, not the Raft position, the grouping of leaves into entries, or the
//!    last header. So more than `f` members, including an honest one, must have committed that position with the same
//!    history ([`UnverifiedSnapshotMetadata`]). Otherwise this server might overestimate its log and block all
//!    elections, or be unable to prove its certificates or continue from the last entry.
//! 5. The quorum's votes are stored with the ledger, for members that fetch a snapshot from this server before the next
//!    checkpoint.
//!
//! # Guarantees
//!
//! - The local ledger is untouched, and the staged one is removed if the snapshot is rejected (the end-to-end tests in
//!   `snapshots`).
//! - The installed ledger equals an honest member's, entry by entry, except for Raft indexes
//!   (`snapshots_with_moved_exchanges_or_a_wrong_head_are_rejected_even_without_a_ledger`).
//! - A log that contradicts the local one is a fork: it is rejected with an alarm ([`Error::Fork`]), and the witness
//!   asks the other members which branch they have
//!   (`a_conflicting_snapshot_makes_a_forked_member_truncate`).
//! - Memory does not grow with the ledger.
//!
//! # Limits
//!
//! After a snapshot with wrong Raft indexes, two of four servers may refuse to confirm each other's snapshots. A third
//! then cannot catch up before the next checkpoint.

use std::time::Duration;

use bytes::Bytes;
use fairpost_proto::cluster_config::View;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{ExchangeId, Span, Timestamp};
use fairpost_witness::ledger::{
    self, AppliedEntryRecord, DecidedMailRecord, LedgerPosition, LedgerRebuilder, LedgerState,
    MerkleRootAtEntry, RebuildProgress, UnverifiedSnapshotMetadata, VerifiedLogEntry,
};
use fairpost_witness::messages::ReceivedVote;
use fairpost_witness::quorums::{TooFew, check_snapshot_history, check_snapshot_log};
use metrics::{counter, describe_counter};
use tokio::runtime;
use tokio::time::Instant;

use super::partial_snapshot::{PartialLedger, PartialSnapshot};
use crate::consensus::state_machine_trait::{self, AppliedPosition, SnapshotRecords};
use crate::host::log_throttle::{LogThrottle, throttled};
use crate::members::PeerRpcClient;
use crate::signing::log_checkpoint;
use crate::store::{self, Ledger, RestoredLedger, StagedLedger};

pub(super) const BLOCK_RECORD: u8 = 1;
pub(super) const EXCHANGE_RECORD: u8 = 2;
pub(super) const STATE_RECORD: u8 = 3;
pub(super) const RESUME_RECORD: u8 = 4;

/// The timeout for collecting a quorum's signatures.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait before the others are asked again.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Why a snapshot is rejected.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{problem} (in record {record} of the snapshot)")]
    At {
        /// The record's number, counting from 1 (the state record).
        record: u64,
        problem: Box<Error>,
    },
    #[error(transparent)]
    Sender(#[from] state_machine_trait::Error),
    #[error(transparent)]
    Record(#[from] ledger::Error),
    #[error("the snapshot has a record of kind {found:?}, expected {expected}")]
    Kind { expected: &'static str, found: Option<u8> },
    #[error(
        "the snapshot is dated {found}, but the local time is {expected}: more than the allowed clock skew ahead"
    )]
    Ahead { expected: Timestamp, found: Timestamp },
    /// No quorum has signed the snapshot's log.
    #[error("{found} members confirmed the snapshot's Merkle root {root:?} within {} s, but {expected} are \
        required", CONFIRMATION_TIMEOUT.as_secs())]
    NotVouched { root: MerkleRootAtEntry, expected: usize, found: usize },
    #[error(
        "only {found} other members have committed entry {index} with the same history as the snapshot, but {expected} \
         are required"
    )]
    NotCommitted { index: u64, expected: usize, found: usize },
    #[error(
        "invalid snapshot: it contains data from log entry {found}, but claims to end at entry {expected}"
    )]
    Beyond { expected: u64, found: u64 },
    #[error("invalid snapshot: the voting rounds of mail {exchange} are out of sequence: round {found} follows \
        round {}", last.map_or(0, VotingRound::get))]
    Round { exchange: ExchangeId, last: Option<VotingRound>, found: VotingRound },
    #[error("fork detected: the snapshot's log head is {found:?}, but this server has {expected:?}")]
    Fork { expected: MerkleRootAtEntry, found: MerkleRootAtEntry },
    /// The snapshot resumes from a position that this server does not have.
    #[error(
        "the snapshot resumes after {found:?}, but this server is at {expected:?}: the transfer must restart"
    )]
    Held { expected: Option<LedgerPosition>, found: LedgerPosition },
    #[error(transparent)]
    Store(#[from] store::Error),
}

pub(super) struct Options<'a> {
    pub(super) view: &'a View,
    pub(super) ledger: &'a Ledger,
    pub(super) peers: &'a dyn PeerRpcClient,
    pub(super) log_throttle: &'a LogThrottle<&'static str>,
    pub(super) partial_snapshot: &'a PartialSnapshot,
    pub(super) now: Timestamp,
}

/// Verifies and stages a snapshot that claims to end at `applied`.
pub(super) async fn import(
    options: &Options<'_>,
    applied: AppliedPosition,
    records: SnapshotRecords,
) -> Result<RestoredLedger, Error> {
    let result = verify_and_stage(options, applied, records).await;
    if let Err(Error::Fork { expected, found }) = &result {
        throttled!(
            options.log_throttle, "fork" => error,
            ?expected, ?found, "fork detected: a member's snapshot contradicts this server's ledger"
        );
        counter!("fairpost_snapshot_forks_total").increment(1);
    }
    result
}

async fn verify_and_stage(
    options: &Options<'_>,
    applied: AppliedPosition,
    mut records: SnapshotRecords,
) -> Result<RestoredLedger, Error> {
    let (view, ledger) = (options.view, options.ledger);
    let first_record = records.next().await?;
    let now = options.now;
    let max_time = now.plus(view.parameters().skew);
    let reader = SnapshotReader::begin(first_record.as_deref(), view.parameters().retention, max_time)?;
    let (target, snapshot_time) = (reader.rebuilder.target_root(), reader.rebuilder.state().time);
    if snapshot_time > max_time {
        return Err(Error::Ahead { expected: now, found: snapshot_time });
    }
    let local_state = ledger.state();
    if target.sequence < local_state.sequence {
        let expected = MerkleRootAtEntry {
            sequence: local_state.sequence,
            size: local_state.log.size(),
            root: local_state.log.root(),
        };
        return Err(Error::Fork { expected, found: target });
    }
    // An empty ledger has no log for a quorum to sign.
    let votes = if target.sequence > 0 { wait_for_quorum_votes(options, target).await? } else { Vec::new() };
    // The transfer keeps this server from suspecting the leader only while it lacks these entries. Otherwise a leader
    // could avoid suspicion by sending needless snapshots to everybody.
    let applied_sequence = ledger.watch();
    records.accept(move || *applied_sequence.borrow() < target.sequence);
    throttled!(
        options.log_throttle, "taken in" => info,
        sequence = target.sequence, leaves = target.size, "receiving a snapshot whose log a quorum has signed"
    );
    let next_record = records.next().await?;
    let PartialLedger { progress, staging, last_block } =
        choose_staging(options, next_record.as_deref()).await?;
    let mut reader = reader;
    let next_record = match progress {
        Some(progress) => {
            reader.resume_from(progress);
            records.next().await?
        }
        None => next_record,
    };
    // Entries that are applied locally from now on are compared just before the snapshot is installed.
    let local_sequence = ledger.state().sequence;
    let mut importer =
        SnapshotImporter { reader, staging, local_sequence, ledger: ledger.clone(), last_block };
    let partial_snapshot = options.partial_snapshot.clone();
    let import_records = move || {
        let (runtime, mut next_record) = (runtime::Handle::current(), next_record);
        while let Some(record) = next_record {
            runtime.block_on(importer.import_record(&record))?;
            next_record = match records.blocking_next() {
                Ok(next_record) => next_record,
                Err(transfer_error) => {
                    partial_snapshot.save(importer.into_partial());
                    return Err(transfer_error.into());
                }
            };
        }
        Ok(importer)
    };
    let shutdown_error =
        |_| state_machine_trait::Error::new("receiving a snapshot", "the server is shutting down");
    let SnapshotImporter { reader, mut staging, last_block, .. } =
        tokio::task::spawn_blocking(import_records).await.map_err(shutdown_error)?.inspect_err(
            |error: &Error| {
                throttled!(options.log_throttle, "refused" => info, %error, "rejected a snapshot");
            },
        )?;
    let state = reader.finish()?;
    let (expected, found) = (applied.index()?, last_block.as_ref().map_or(0, |block| block.index));
    if found > expected {
        return Err(Error::Beyond { expected, found });
    }
    confirm_position(options, &applied, &state).await?;
    if let Some(last_block) = last_block {
        staging.put_checkpoint_votes(log_checkpoint::keep(view, last_block, &votes));
    }
    Ok(staging.finish(applied.position, applied.membership, state).await?)
}

/// Chooses the staging database by the snapshot's second record: a new one, an interrupted snapshot, or a copy of the
/// local ledger.
async fn choose_staging(options: &Options<'_>, second_record: Option<&[u8]>) -> Result<PartialLedger, Error> {
    let partial = options.partial_snapshot.take();
    let Some((&RESUME_RECORD, resume_position)) = second_record.and_then(<[u8]>::split_first) else {
        drop(partial);
        return Ok(PartialLedger {
            progress: None,
            staging: options.ledger.stage().await?,
            last_block: None,
        });
    };
    let found = LedgerPosition::parse(resume_position)?;
    if let Some(partial) = partial.filter(|partial| partial.position() == Some(found)) {
        return Ok(partial);
    }
    let (staging, progress) = options.ledger.stage_copy().await?;
    let expected = progress.as_ref().map(RebuildProgress::position);
    if expected != Some(found) {
        return Err(Error::Held { expected, found });
    }
    let last_block = options.ledger.block(found.sequence)?;
    Ok(PartialLedger { progress, staging, last_block })
}

/// Waits until a quorum has signed this root. Returns all votes received, which include the quorum's.
async fn wait_for_quorum_votes(
    options: &Options<'_>,
    root: MerkleRootAtEntry,
) -> Result<Vec<ReceivedVote>, Error> {
    let deadline = Instant::now() + CONFIRMATION_TIMEOUT;
    loop {
        let votes = options.peers.votes(root.sequence).await;
        let Err(TooFew { expected, found }) = check_snapshot_log(options.view, &root, &votes) else {
            return Ok(votes);
        };
        if Instant::now() > deadline {
            return Err(Error::NotVouched { root, expected, found });
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Waits until `f + 1` members, and so an honest one, have committed the same position with the same history.
async fn confirm_position(
    options: &Options<'_>,
    applied: &AppliedPosition,
    state: &LedgerState,
) -> Result<(), Error> {
    let Some(position) = applied.position.clone() else { return Ok(()) };
    let claim = UnverifiedSnapshotMetadata { position, sequence: state.sequence, history: state.history };
    let deadline = Instant::now() + CONFIRMATION_TIMEOUT;
    loop {
        let confirmations = options.peers.committed(claim.clone()).await;
        let Err(TooFew { expected, found }) = check_snapshot_history(options.view, confirmations) else {
            return Ok(());
        };
        if Instant::now() > deadline {
            return Err(Error::NotCommitted { index: applied.index()?, expected, found });
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// A record that was verified against all preceding ones.
pub(crate) enum VerifiedSnapshotRecord {
    Block(VerifiedLogEntry),
    Exchange(DecidedMailRecord),
}

/// Verifies a snapshot's records one by one, as far as that needs no disk access.
pub(crate) struct SnapshotReader {
    rebuilder: LedgerRebuilder,
    record_count: u64,
}

impl SnapshotReader {
    /// Starts with the first record, which is the snapshot's target state; see [`LedgerRebuilder::new`].
    pub(crate) fn begin(
        first_record: Option<&[u8]>,
        retention: Span,
        max_time: Timestamp,
    ) -> Result<Self, Error> {
        let rebuilder = match first_record.and_then(<[u8]>::split_first) {
            Some((&STATE_RECORD, state)) => {
                LedgerRebuilder::new(state, retention, max_time).map_err(Error::Record)
            }
            other => Err(Error::Kind { expected: "the state record", found: other.map(|(kind, _)| *kind) }),
        };
        Ok(Self { rebuilder: rebuilder.map_err(|problem| problem.in_record(1))?, record_count: 1 })
    }

    pub(crate) fn verify_record(&mut self, record: &[u8]) -> Result<VerifiedSnapshotRecord, Error> {
        self.record_count = self.record_count.saturating_add(1);
        let result = match record.split_first() {
            Some((&BLOCK_RECORD, bytes)) => {
                self.rebuilder.block(bytes).map(VerifiedSnapshotRecord::Block).map_err(Error::Record)
            }
            Some((&EXCHANGE_RECORD, bytes)) => {
                self.rebuilder.exchange(bytes).map(VerifiedSnapshotRecord::Exchange).map_err(Error::Record)
            }
            other => Err(Error::Kind {
                expected: "a block of the log or a mail's record",
                found: other.map(|(kind, _)| *kind),
            }),
        };
        result.map_err(|problem| problem.in_record(self.record_count))
    }

    /// Resumes after the records that this node already has.
    fn resume_from(&mut self, progress: RebuildProgress) {
        self.rebuilder.resume_from(progress);
    }

    /// Ends the input, and returns the verified state.
    pub(crate) fn finish(self) -> Result<LedgerState, Error> {
        let record_count = self.record_count;
        self.rebuilder.finish().map_err(|problem| Error::Record(problem).in_record(record_count))
    }
}

impl Error {
    fn in_record(self, record: u64) -> Self {
        Self::At { record, problem: Box::new(self) }
    }
}

/// A snapshot import in progress.
struct SnapshotImporter {
    reader: SnapshotReader,
    staging: StagedLedger,
    /// The local ledger's last sequence when the import began.
    local_sequence: u64,
    ledger: Ledger,
    last_block: Option<AppliedEntryRecord>,
}

impl SnapshotImporter {
    /// Keeps what was received, so that the next snapshot can resume from it.
    fn into_partial(self) -> PartialLedger {
        PartialLedger {
            progress: Some(self.reader.rebuilder.into_progress()),
            staging: self.staging,
            last_block: self.last_block,
        }
    }

    async fn import_record(&mut self, record: &Bytes) -> Result<(), Error> {
        match self.reader.verify_record(record)? {
            VerifiedSnapshotRecord::Block(verified) => {
                let found = MerkleRootAtEntry::from(&verified.block);
                if found.sequence <= self.local_sequence
                    && let Some(local_block) = self.ledger.block(found.sequence)?
                    && MerkleRootAtEntry::from(&local_block) != found
                {
                    return Err(Error::Fork { expected: MerkleRootAtEntry::from(&local_block), found });
                }
                self.staging.put_block(&verified).await?;
                self.last_block = Some(verified.block);
                Ok(())
            }
            VerifiedSnapshotRecord::Exchange(exchange) => {
                let Leaf { exchange: id, round: found, .. } = exchange.leaf;
                let last_round = self.staging.round(&id)?;
                if last_round.map_or(Some(VotingRound::FIRST), VotingRound::next) != Some(found) {
                    return Err(Error::Round { exchange: id, last: last_round, found });
                }
                Ok(self.staging.put_exchange(&exchange).await?)
            }
        }
    }
}

/// Describes this file's metrics to the exporter.
pub(crate) fn describe() {
    describe_counter!(
        "fairpost_snapshot_forks_total",
        "Snapshots from other members that contradict this server's ledger."
    );
    counter!("fairpost_snapshot_forks_total").absolute(0);
}
