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
//!   (`exchanges_under_other_entries_and_a_wrong_last_head_are_refused_also_where_no_ledger_is`).
//! - A log that contradicts the local one is a fork: it is rejected with an alarm ([`Error::Fork`]), and the witness
//!   asks the other members which branch they have
//!   (`who_refuses_a_snapshot_because_of_a_fork_asks_the_others_and_goes_back`).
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
use fairpost_witness::quorums::{TooFew, check_snapshot_history, check_snapshot_log};
use metrics::{counter, describe_counter};
use tokio::runtime;
use tokio::time::Instant;

use super::partial_snapshot::{PartialLedger, PartialSnapshot};
use crate::consensus::state_machine_trait::{self, AppliedPosition, SnapshotRecords};
use crate::host::log_throttle::{LogThrottle, throttled};
use crate::ledger::{
    self, AppliedEntryRecord, DecidedMailRecord, LedgerPosition, LedgerRebuilder, LedgerState,
    MerkleRootAtEntry, RebuildProgress, UnverifiedSnapshotMetadata, VerifiedLogEntry,
};
use crate::members::PeerRpcClient;
use crate::signing::{ReceivedVote, log_checkpoint};
use crate::store::{self, Ledger, RestoredLedger, StagedLedger};

pub(super) const BLOCK: u8 = 1;
pub(super) const EXCHANGE: u8 = 2;
pub(super) const STATE: u8 = 3;
pub(super) const HELD: u8 = 4;

/// The timeout for collecting a quorum's signatures.
const SIGNATURES_TIME: Duration = Duration::from_secs(10);
/// How long to wait before the others are asked again.
const RETRY: Duration = Duration::from_millis(200);

/// Why a snapshot is rejected.
#[derive(Debug, thiserror::Error)]
pub enum Error {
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
    #[error("{found} members confirmed the snapshot's Merkle root {root:?} within {} s, but {expected} are \
        required", SIGNATURES_TIME.as_secs())]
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
    pub(super) vouchers: &'a dyn PeerRpcClient,
    pub(super) reported: &'a LogThrottle<&'static str>,
    pub(super) unfinished: &'a PartialSnapshot,
    pub(super) agreed: Option<&'a UnverifiedSnapshotMetadata>,
    pub(super) now: Timestamp,
}

/// Verifies and stages a snapshot that claims to end at `applied`.
pub(super) async fn take(
    options: &Options<'_>,
    applied: AppliedPosition,
    records: SnapshotRecords,
) -> Result<RestoredLedger, Error> {
    let taken = verify(options, applied, records).await;
    if let Err(Error::Fork { expected, found }) = &taken {
        throttled!(
            options.reported, "fork" => error,
            ?expected, ?found, "fork detected: a member's snapshot contradicts this server's ledger"
        );
        counter!("fairpost_snapshot_forks_total").increment(1);
    }
    taken
}

async fn verify(
    options: &Options<'_>,
    applied: AppliedPosition,
    mut records: SnapshotRecords,
) -> Result<RestoredLedger, Error> {
    let (view, ledger) = (options.view, options.ledger);
    let first = records.next().await?;
    let expected = options.now;
    let latest = expected.plus(view.parameters().skew);
    let reading = SnapshotReader::begin(first.as_deref(), view.parameters().retention, latest)?;
    let (aim, found) = (reading.rebuild.target_root(), reading.rebuild.state().time);
    if found > latest {
        return Err(Error::Ahead { expected, found });
    }
    let own = ledger.state();
    if aim.sequence < own.sequence {
        let expected =
            MerkleRootAtEntry { sequence: own.sequence, size: own.log.size(), root: own.log.root() };
        return Err(Error::Fork { expected, found: aim });
    }
    // A ledger before its first entry is nobody's claim.
    let votes = if aim.sequence > 0 { checkpoint(options, aim).await? } else { Vec::new() };
    // What is here already, or comes from the log meanwhile, a leader could send to all, and bring nothing about.
    let here = ledger.watch();
    records.accept(move || *here.borrow() < aim.sequence);
    throttled!(
        options.reported, "taken in" => info,
        sequence = aim.sequence, leaves = aim.size, "receiving a snapshot whose log a quorum has signed"
    );
    let next = records.next().await?;
    let PartialLedger { progress, staging, last } = begin(options, next.as_deref()).await?;
    let mut reading = reading;
    let next = match progress {
        Some(progress) => {
            reading.resume_from(progress);
            records.next().await?
        }
        None => next,
    };
    // What comes from now on is compared at the end.
    let own = ledger.state().sequence;
    let mut intake = Intake { reading, staging, own, ledger: ledger.clone(), last };
    let unfinished = options.unfinished.clone();
    let work = move || {
        let (runtime, mut next) = (runtime::Handle::current(), next);
        while let Some(record) = next {
            runtime.block_on(intake.record(&record))?;
            next = match records.blocking_next() {
                Ok(next) => next,
                Err(broke_off) => {
                    unfinished.keep(intake.into_part());
                    return Err(broke_off.into());
                }
            };
        }
        Ok(intake)
    };
    let stopped = |_| state_machine_trait::Error::new("receiving a snapshot", "the server is shutting down");
    let Intake { reading, mut staging, last, .. } =
        tokio::task::spawn_blocking(work).await.map_err(stopped)?.inspect_err(|error: &Error| {
            throttled!(options.reported, "refused" => info, %error, "rejected a snapshot");
        })?;
    let state = reading.finish()?;
    let (expected, found) = (applied.index()?, last.as_ref().map_or(0, |block| block.index));
    if found > expected {
        return Err(Error::Beyond { expected, found });
    }
    committed(options, &applied, &state).await?;
    if let Some(last) = last {
        staging.put_checkpoint_votes(log_checkpoint::keep(view, last, &votes));
    }
    Ok(staging.finish(applied.position, applied.membership, state).await?)
}

/// Chooses the staging database by the snapshot's second record: a new one, an interrupted snapshot, or a copy of the
/// local ledger.
async fn begin(options: &Options<'_>, second: Option<&[u8]>) -> Result<PartialLedger, Error> {
    let part = options.unfinished.take();
    let Some((&HELD, held)) = second.and_then(<[u8]>::split_first) else {
        drop(part);
        return Ok(PartialLedger { progress: None, staging: options.ledger.stage().await?, last: None });
    };
    let found = LedgerPosition::parse(held)?;
    if let Some(part) = part.filter(|part| part.held() == Some(found)) {
        return Ok(part);
    }
    let (staging, progress) = options.ledger.stage_copy().await?;
    let expected = progress.as_ref().map(RebuildProgress::held);
    if expected != Some(found) {
        return Err(Error::Held { expected, found });
    }
    let last = options.ledger.block(found.sequence)?;
    Ok(PartialLedger { progress, staging, last })
}

/// Waits until a quorum has signed this root. Returns all votes received, which include the quorum's.
async fn checkpoint(options: &Options<'_>, root: MerkleRootAtEntry) -> Result<Vec<ReceivedVote>, Error> {
    let until = Instant::now() + SIGNATURES_TIME;
    loop {
        let votes = options.vouchers.votes(root.sequence).await;
        let Err(TooFew { expected, found }) = check_snapshot_log(options.view, &root, &votes) else {
            return Ok(votes);
        };
        if Instant::now() > until {
            return Err(Error::NotVouched { root, expected, found });
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// Waits until `f + 1` members, and so an honest one, have committed the same position with the same history.
async fn committed(
    options: &Options<'_>,
    applied: &AppliedPosition,
    state: &LedgerState,
) -> Result<(), Error> {
    let Some(position) = applied.position.clone() else { return Ok(()) };
    let claim = UnverifiedSnapshotMetadata { position, sequence: state.sequence, history: state.history };
    if options.agreed == Some(&claim) {
        return Ok(());
    }
    let until = Instant::now() + SIGNATURES_TIME;
    loop {
        let confirmed = options.vouchers.committed(claim.clone()).await;
        let Err(TooFew { expected, found }) = check_snapshot_history(options.view, confirmed) else {
            return Ok(());
        };
        if Instant::now() > until {
            return Err(Error::NotCommitted { index: applied.index()?, expected, found });
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// A record that was verified against all preceding ones.
pub(crate) enum VerifiedSnapshotRecord {
    Block(VerifiedLogEntry),
    Exchange(DecidedMailRecord),
}

/// Verifies a snapshot's records one by one, as far as that needs no disk access.
pub(crate) struct SnapshotReader {
    rebuild: LedgerRebuilder,
    records: u64,
}

impl SnapshotReader {
    /// Begins with the first record; as [`LedgerRebuilder::toward`].
    pub(crate) fn begin(first: Option<&[u8]>, retention: Span, latest: Timestamp) -> Result<Self, Error> {
        let rebuild = match first.and_then(<[u8]>::split_first) {
            Some((&STATE, state)) => LedgerRebuilder::toward(state, retention, latest).map_err(Error::Record),
            other => Err(Error::Kind { expected: "the state record", found: other.map(|(kind, _)| *kind) }),
        };
        Ok(Self { rebuild: rebuild.map_err(|problem| problem.in_record(1))?, records: 1 })
    }

    pub(crate) fn next(&mut self, record: &[u8]) -> Result<VerifiedSnapshotRecord, Error> {
        self.records = self.records.saturating_add(1);
        let step = match record.split_first() {
            Some((&BLOCK, bytes)) => {
                self.rebuild.block(bytes).map(VerifiedSnapshotRecord::Block).map_err(Error::Record)
            }
            Some((&EXCHANGE, bytes)) => {
                self.rebuild.exchange(bytes).map(VerifiedSnapshotRecord::Exchange).map_err(Error::Record)
            }
            other => Err(Error::Kind {
                expected: "a block of the log or a mail's record",
                found: other.map(|(kind, _)| *kind),
            }),
        };
        step.map_err(|problem| problem.in_record(self.records))
    }

    /// Resumes after the records that this node already has.
    fn resume_from(&mut self, progress: RebuildProgress) {
        self.rebuild.resume_from(progress);
    }

    /// Ends the input, and returns the verified state.
    pub(crate) fn finish(self) -> Result<LedgerState, Error> {
        let records = self.records;
        self.rebuild.finish().map_err(|problem| Error::Record(problem).in_record(records))
    }
}

impl Error {
    fn in_record(self, record: u64) -> Self {
        Self::At { record, problem: Box::new(self) }
    }
}

/// A snapshot import in progress.
struct Intake {
    reading: SnapshotReader,
    staging: StagedLedger,
    /// The local ledger's last sequence when the import began.
    own: u64,
    ledger: Ledger,
    last: Option<AppliedEntryRecord>,
}

impl Intake {
    /// Keeps what was received, so that the next snapshot can resume from it.
    fn into_part(self) -> PartialLedger {
        PartialLedger {
            progress: Some(self.reading.rebuild.into_progress()),
            staging: self.staging,
            last: self.last,
        }
    }

    async fn record(&mut self, record: &Bytes) -> Result<(), Error> {
        match self.reading.next(record)? {
            VerifiedSnapshotRecord::Block(verified) => {
                let found = MerkleRootAtEntry::from(&verified.block);
                if found.sequence <= self.own
                    && let Some(own) = self.ledger.block(found.sequence)?
                    && MerkleRootAtEntry::from(&own) != found
                {
                    return Err(Error::Fork { expected: MerkleRootAtEntry::from(&own), found });
                }
                self.staging.put_block(&verified).await?;
                self.last = Some(verified.block);
                Ok(())
            }
            VerifiedSnapshotRecord::Exchange(exchange) => {
                let Leaf { exchange: id, round: found, .. } = exchange.leaf;
                let last = self.staging.round(&id)?;
                if last.map_or(Some(VotingRound::FIRST), VotingRound::next) != Some(found) {
                    return Err(Error::Round { exchange: id, last, found });
                }
                Ok(self.staging.put_exchange(&exchange).await?)
            }
        }
    }
}

/// Describes this file's metrics to the exporter.
pub fn describe() {
    describe_counter!(
        "fairpost_snapshot_forks_total",
        "Snapshots from other members that contradict this server's ledger."
    );
    counter!("fairpost_snapshot_forks_total").absolute(0);
}
