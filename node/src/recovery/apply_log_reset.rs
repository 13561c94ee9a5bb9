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
//! - Each step is idempotent, and synced before the next (`a_log_reset_completes_after_a_kill_at_any_step`).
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
    /// The announcement of the era's start is invalid.
    #[error(transparent)]
    Start(#[from] raft_log_reset::Error),
    /// Truncating the ledger or the Raft log has failed.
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
pub async fn resume(context: &LogResetContext<'_>) -> Result<Option<ResetStartingPoint>, Error> {
    resume_in_steps(log_fork::TRUNCATION_STEP_BYTES, context).await
}

/// Like `resume`, undoing about `max_bytes` bytes at a time.
pub(crate) async fn resume_in_steps(
    max_bytes: usize,
    context: &LogResetContext<'_>,
) -> Result<Option<ResetStartingPoint>, Error> {
    if let Some(announcement) = context.log.planned_era()? {
        let starting_point = verify_announcement(context.view, &announcement)?;
        begin_era(max_bytes, announcement, &starting_point, context).await?;
    }
    context.log.era_start()?.map(|announcement| verify_announcement(context.view, &announcement)).transpose()
}

fn verify_announcement(view: &View, announcement: &[u8]) -> Result<ResetStartingPoint, Error> {
    Ok(raft_log_reset::check(view, &Signed::parse(announcement)?)?)
}

/// Undoes the ledger's entries after the last one that it shares with the era's starting point, once they are saved in
/// the witness database (`leave`). Then restarts the Raft log in the announced era.
async fn begin_era(
    max_bytes: usize,
    announcement: Vec<u8>,
    starting_point: &ResetStartingPoint,
    context: &LogResetContext<'_>,
) -> Result<(), Error> {
    let LogResetContext { view, ledger, log, witness, voters } = context;
    let (era_number, start_entry) = (starting_point.era, first(starting_point));
    let truncate_to = last_common_sequence(ledger, starting_point)?;
    let has_start_entry = truncate_to == start_entry.sequence;
    let raft_state = RaftStateAfterReset::new(era_number, has_start_entry, voters.clone())?;
    let has_forked_entries = ledger.state().sequence > truncate_to;
    warn!(
        era = era_number,
        at = start_entry.sequence,
        to = truncate_to,
        "the members have reset the Raft log: continuing from the last common entry"
    );
    loop {
        let read_entry = |sequence| {
            log_fork::read_forked_entry(truncate_to, sequence, view, ledger, log).map(|(entry, _)| entry)
        };
        let (last_retained_sequence, removed_entries) =
            log_fork::read_last_entries(truncate_to, max_bytes, ledger, read_entry)?;
        witness.leave(&removed_entries).await?;
        ledger.undo_into(last_retained_sequence, &raft_state).await?;
        if last_retained_sequence == truncate_to {
            break;
        }
    }
    // Count the resets since the checkpoint last advanced, including this one. The stall timeout grows with that count.
    let unsuccessful_resets =
        if progressed_since_reset(context)? { 1 } else { log.unsuccessful_resets()?.saturating_add(1) };
    witness.reset_checkpoint(truncate_to).await?;
    if has_forked_entries {
        // This counts as one truncation of a fork.
        witness.count_left().await?;
    }
    let last_raft_index =
        if truncate_to == 0 { None } else { ledger.block(truncate_to)?.map(|block| block.index) };
    log.begin_era(announcement, (era_number, has_start_entry), last_raft_index, unsuccessful_resets).await?;
    Ok(())
}

/// Whether the checkpoint has advanced beyond the start of the current era.
pub(super) fn progressed_since_reset(context: &LogResetContext<'_>) -> Result<bool, Error> {
    let Some(announcement) = context.log.era_start()? else { return Ok(true) };
    Ok(context.witness.checkpoint() > first(&verify_announcement(context.view, &announcement)?).sequence)
}

/// The entry after which an era begins: the first, and newest, of its landmarks.
pub fn first(starting_point: &ResetStartingPoint) -> LedgerEntryId {
    let empty_ledger = LedgerEntryId { sequence: 0, history: LedgerState::empty().history };
    starting_point.landmarks.first().copied().unwrap_or(empty_ledger)
}

/// The ledger position of every member that has the era's starting entry. A snapshot up to there needs no further
/// confirmation.
///
/// # Errors
///
/// If a member's name is too long to encode.
pub fn agreed(starting_point: &ResetStartingPoint) -> Result<UnverifiedSnapshotMetadata, CodecError> {
    let LedgerEntryId { sequence, history } = first(starting_point);
    let position = RaftStateAfterReset::new(starting_point.era, true, BTreeMap::new())?.position;
    Ok(UnverifiedSnapshotMetadata { position, sequence, history })
}

/// The sequence of the latest entry that `starting_point` lists (a landmark) and this ledger has too; 0 if there is
/// none.
fn last_common_sequence(ledger: &Ledger, starting_point: &ResetStartingPoint) -> Result<u64, Error> {
    for LedgerEntryId { sequence, history } in &starting_point.landmarks {
        if self::history_digest(ledger, *sequence)? == Some(*history) {
            return Ok(*sequence);
        }
    }
    Ok(0)
}

/// The history digest at this entry, if the ledger has the entry.
pub(super) fn history_digest(ledger: &Ledger, sequence: u64) -> Result<Option<Digest>, Error> {
    Ok(ledger.block(sequence)?.map(|block| block.history))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestSigners;

    #[test]
    fn a_malformed_announcement_is_an_invalid_start() {
        let result = verify_announcement(&TestSigners::new().view, b"malformed");
        assert!(matches!(result, Err(Error::Start(raft_log_reset::Error::Cose(_)))), "{result:?}");
    }

    #[test]
    fn a_storage_error_keeps_its_message() {
        fn assert_keeps_message(cause: impl Into<Error> + ToString) {
            let message = cause.to_string();
            let error: Error = cause.into();
            assert!(matches!(error, Error::Back(_)), "{error:?}");
            assert_eq!(error.to_string(), message);
        }
        assert_keeps_message(crate::consensus::LogError::Hole { expected: 1, found: 2 });
        assert_keeps_message(crate::store::Error::InUse { path: "data".into() });
        assert_keeps_message(crate::signing::store::Error::Damaged("too short".into()));
    }
}
