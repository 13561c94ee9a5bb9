//! Applies a log reset: truncates this server's ledger to where it diverges from the one with which the new era begins.
//!
//! # Specification
//!
//! An era begins after one entry of one member's ledger ([`fairpost_proto::raft_log_reset`]). The server restarts, and
//! before Raft starts:
//!
//! 1. It finds the last landmark that both ledgers share, and undoes everything after it. As when
//!    [truncating a fork](super::log_fork), blocks and evidence move to the witness store and are resubmitted.
//! 2. Its Raft log restarts empty, with [terms and indexes](crate::consensus::log_id_encoding) above all
//!    earlier ones. A server that has the era's starting entry can be elected. One that lacks it gets a snapshot, which
//!    it can verify because the era's start names its history.
//!
//! # Guarantees
//!
//! - Each step is idempotent, and synced before the next (`an_era_begins_whenever_a_node_is_killed`).
//! - The server forgets none of its signatures or certificates, so verdicts do not depend on where an era begins.

use std::collections::BTreeMap;

use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::ids::Digest;
use fairpost_proto::raft_log_reset::{self, LedgerEntryId, ResetStartingPoint};
use tracing::warn;

use super::log_fork;
use crate::consensus::log_id_encoding::RaftStateAfterReset;
use crate::consensus::{CodecError, LogStore, Member};
use crate::ledger::{LedgerState, UnverifiedSnapshotMetadata};
use crate::signing::store::Store;
use crate::store::Ledger;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Start(#[from] raft_log_reset::Error),
    #[error(transparent)]
    Back(#[from] log_fork::Error),
    #[error(transparent)]
    Position(#[from] CodecError),
}

macro_rules! through_fork {
    ($($source:ty),*) => {
        $(impl From<$source> for Error {
            fn from(error: $source) -> Self {
                Self::Back(error.into())
            }
        })*
    };
}

through_fork!(crate::consensus::LogError, crate::store::Error, crate::signing::store::Error);

impl From<fairpost_proto::cose::Error> for Error {
    fn from(error: fairpost_proto::cose::Error) -> Self {
        Self::Start(error.into())
    }
}

/// The node's stores and the cluster's membership, as needed to apply a log reset.
pub struct LogResetContext<'a> {
    pub view: &'a View,
    pub ledger: &'a Ledger,
    pub log: &'a LogStore,
    pub witness: &'a Store,
    pub voters: BTreeMap<u64, Member>,
}

/// Applies the planned log reset, if any. Returns the current era's starting point, or `None` in the first era.
///
/// # Errors
///
/// If the disk fails, or the stored data is damaged.
pub async fn resume(parts: &LogResetContext<'_>) -> Result<Option<ResetStartingPoint>, Error> {
    resume_by(log_fork::STEP, parts).await
}

/// Like `resume`, undoing about `most` bytes at a time.
pub(crate) async fn resume_by(
    most: usize,
    parts: &LogResetContext<'_>,
) -> Result<Option<ResetStartingPoint>, Error> {
    if let Some(start) = parts.log.planned_era()? {
        let beginning = read(parts.view, &start)?;
        begin(most, start, &beginning, parts).await?;
    }
    parts.log.era_start()?.map(|start| read(parts.view, &start)).transpose()
}

fn read(view: &View, start: &[u8]) -> Result<ResetStartingPoint, Error> {
    Ok(raft_log_reset::check(view, &Signed::parse(start)?)?)
}

async fn begin(
    most: usize,
    start: Vec<u8>,
    beginning: &ResetStartingPoint,
    parts: &LogResetContext<'_>,
) -> Result<(), Error> {
    let LogResetContext { view, ledger, log, witness, voters } = parts;
    let (number, first) = (beginning.era, first(beginning));
    let to = common(ledger, beginning)?;
    let is_whole = to == first.sequence;
    let footing = RaftStateAfterReset::new(number, is_whole, voters.clone())?;
    let leaves = ledger.state().sequence > to;
    warn!(
        era = number,
        at = first.sequence,
        to,
        "the members have reset the Raft log: continuing from the last common entry"
    );
    loop {
        let held = |sequence| log_fork::held(to, sequence, view, ledger, log).map(|(left, _)| left);
        let (last, left) = log_fork::newest(to, most, ledger, held)?;
        witness.leave(&left).await?;
        ledger.undo_into(last, &footing).await?;
        if last == to {
            break;
        }
    }
    // What the last era brought about shows whether it was in vain.
    let vain = if progressed_since_reset(parts)? { 1 } else { log.unsuccessful_resets()?.saturating_add(1) };
    witness.reset_checkpoint(to).await?;
    if leaves {
        witness.count_left().await?;
    }
    let kept = if to == 0 { None } else { ledger.block(to)?.map(|block| block.index) };
    log.begin_era(start, (number, is_whole), kept, vain).await?;
    Ok(())
}

/// Whether the checkpoint has advanced beyond the start of the current era.
pub(super) fn progressed_since_reset(parts: &LogResetContext<'_>) -> Result<bool, Error> {
    let Some(start) = parts.log.era_start()? else { return Ok(true) };
    Ok(parts.witness.checkpoint() > first(&read(parts.view, &start)?).sequence)
}

/// The entry after which an era begins.
pub fn first(beginning: &ResetStartingPoint) -> LedgerEntryId {
    let none = LedgerEntryId { sequence: 0, history: LedgerState::empty().history };
    beginning.landmarks.first().copied().unwrap_or(none)
}

/// The ledger position of every member that has the era's starting entry. A snapshot up to there needs no further
/// confirmation.
///
/// # Errors
///
/// If a member's name is too long to encode.
pub fn agreed(beginning: &ResetStartingPoint) -> Result<UnverifiedSnapshotMetadata, CodecError> {
    let LedgerEntryId { sequence, history } = first(beginning);
    let position = RaftStateAfterReset::new(beginning.era, true, BTreeMap::new())?.position;
    Ok(UnverifiedSnapshotMetadata { position, sequence, history })
}

/// The last landmark that this ledger has, too.
fn common(ledger: &Ledger, beginning: &ResetStartingPoint) -> Result<u64, Error> {
    for LedgerEntryId { sequence, history } in &beginning.landmarks {
        if self::history(ledger, *sequence)? == Some(*history) {
            return Ok(*sequence);
        }
    }
    Ok(0)
}

/// The history digest at this entry, if the ledger has the entry.
pub(super) fn history(ledger: &Ledger, sequence: u64) -> Result<Option<Digest>, Error> {
    Ok(ledger.block(sequence)?.map(|block| block.history))
}
