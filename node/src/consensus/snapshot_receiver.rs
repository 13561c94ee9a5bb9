//! Receives snapshots. They are verified outside Raft, which sees them only when they are ready to install.

use std::cmp::Ordering;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use openraft::Snapshot;
use openraft::error::Fatal;
use openraft::metrics::RaftServerMetrics;
use tokio::sync::{MutexGuard, watch};
use tokio::time::timeout;
use tracing::info;

use super::handle::{PeerMessageError, RaftHandle, in_turn};
use super::message::{self, InstallResponse, InstallSnapshotMessage};
use super::message_filter;
use super::network::{self, CHUNK_BYTES};
use super::snapshot::{SnapshotChunkDecoder, SnapshotData, SnapshotItem};
use super::state_machine_trait::{self, RecordSender, SnapshotRecords, StagedSnapshot};
use super::types::{LogId, Member, SnapshotMeta, Vote};
use super::{metrics, state_machine};

/// The timeout for the next chunk of a snapshot.
const NEXT_PART_TIME: Duration = Duration::from_secs(30);

impl RaftHandle {
    /// Describes how much of a snapshot this node already has, for the leader that is about to send one.
    #[must_use]
    pub fn held(&self) -> Bytes {
        self.inner().machine.held()
    }

    /// Receives a snapshot, chunked as it was sent, from the authenticated member `from`. Raft sees it only after it
    /// has been verified and staged.
    ///
    /// # Errors
    ///
    /// If the snapshot is refused, damaged or incomplete, or Raft has stopped. All but the last leave this node
    /// unchanged.
    pub async fn install_snapshot<S, E>(&self, from: u64, chunks: S) -> Result<Bytes, PeerMessageError>
    where
        S: Stream<Item = Result<Bytes, E>> + Send,
        E: std::fmt::Display,
    {
        let fatal = |error: Fatal<u64>| PeerMessageError::Fatal(error.to_string());
        let mut chunks = std::pin::pin!(chunks);
        let head = match chunks.next().await {
            Some(chunk) => small(chunk)?,
            None => return Err(PeerMessageError::BrokenOff("no snapshot data received".into())),
        };
        let head: InstallSnapshotMessage = message::decode(head)?;
        message_filter::check_install(from, &head).map_err(|broken| self.broken(&head.vote, broken, None))?;
        self.inner().grants.check(&head.vote, &head.shown)?;
        self.inner().doubts.check_leader(from, head.vote.leader_id.term)?;
        if head.meta.last_log_id.is_some() {
            let checked = self.inner().grants.check_members(head.meta.last_membership.membership());
            checked.map_err(|broken| self.broken(&head.vote, broken, None))?;
        }
        let (held, committed) = self.standing().await?;
        message_filter::check_replaced(committed.as_ref(), &head)
            .map_err(|broken| self.broken(&head.vote, broken, committed.as_ref()))?;
        let InstallSnapshotMessage { vote, meta, .. } = head;
        // Votes of one term may be neither: then Raft's own rule refuses it, too.
        if vote.partial_cmp(&held).is_none_or(Ordering::is_lt) {
            return Ok(message::encode(&InstallResponse::new(held))?);
        }
        let data = if meta.last_log_id <= committed {
            // Raft answers for itself, and installs nothing.
            SnapshotData::Nothing
        } else {
            let _taking = self.inner().taking.try_lock().map_err(|_| PeerMessageError::Busy)?;
            let staged = self.stage(&meta, vote, chunks).await;
            if staged.is_err() {
                let (held, _) = self.standing().await?;
                // Another leads by now, whatever was wrong.
                if vote < held {
                    return Ok(message::encode(&InstallResponse::new(held))?);
                }
            }
            let staged = staged.inspect(|_| {
                info!(from, position = ?meta.last_log_id, "received and verified a snapshot from the leader")
            });
            SnapshotData::Staged(staged.inspect_err(|_| metrics::snapshot_refused())?)
        };
        let (data, turn) = self.fitting(data, meta.last_log_id).await?;
        let snapshot = Snapshot { meta, snapshot: Box::new(data) };
        // That may take long, and Raft must hear the leader meanwhile, or calls an election. What it gets then is
        // applied behind the snapshot.
        let answer = in_turn(turn, Box::pin(self.raft().install_full_snapshot(vote, snapshot))).await;
        Ok(message::encode(&answer.map_err(fatal)?)?)
    }

    /// Rechecks a verified snapshot that ends at `end`, and returns it with a guard that keeps further entries from
    /// being applied. Entries that arrived during the transfer may contradict it, and Raft stops a node on which an
    /// installation fails.
    async fn fitting(
        &self,
        data: SnapshotData,
        end: Option<LogId>,
    ) -> Result<(SnapshotData, Option<MutexGuard<'_, ()>>), PeerMessageError> {
        let staged = match data {
            SnapshotData::Staged(staged) => staged,
            other => return Ok((other, None)),
        };
        // That may take a while, for which a leader need not be kept waiting: only what comes until then is left for
        // the second time.
        let staged = self.checked(staged, end, NEXT_PART_TIME).await?;
        let turn = self.inner().appending.lock().await;
        let staged = self.checked(staged, end, self.options().election_min).await?;
        Ok((SnapshotData::Staged(staged), Some(turn)))
    }

    /// Waits up to `patience` for all committed entries to be applied, then checks a verified snapshot against them.
    async fn checked(
        &self,
        staged: Box<dyn StagedSnapshot>,
        end: Option<LogId>,
        patience: Duration,
    ) -> Result<Box<dyn StagedSnapshot>, PeerMessageError> {
        if end <= self.settled(patience).await? {
            // Raft installs nothing.
            return Ok(staged);
        }
        // It reads as many entries as have come.
        let checked = tokio::task::spawn_blocking(move || staged.check().map(|()| staged)).await;
        let checked = checked
            .unwrap_or_else(|error| Err(state_machine_trait::Error::new("checking a snapshot", error)));
        let checked = checked.map_err(|error| PeerMessageError::NotTaken(error.to_string()));
        checked.inspect_err(|_| metrics::snapshot_refused())
    }

    /// Waits up to `patience` for all committed entries to be applied, and returns the committed position.
    async fn settled(&self, patience: Duration) -> Result<Option<LogId>, PeerMessageError> {
        // Raft answers behind all that it was sent before, also by calls that were given up.
        let (_, committed) = self.standing().await?;
        let wait = self.raft().wait(Some(patience));
        let applied =
            wait.metrics(|now| now.last_applied >= committed, "all committed entries to be applied").await;
        let busy = |_| PeerMessageError::NotTaken("earlier Raft log entries are not applied yet".into());
        applied.map(|_| committed).map_err(busy)
    }

    /// Streams the snapshot from the leader with this vote to the state machine, which verifies and stages it.
    async fn stage<S, E>(
        &self,
        meta: &SnapshotMeta,
        vote: Vote,
        chunks: Pin<&mut S>,
    ) -> Result<Box<dyn StagedSnapshot>, PeerMessageError>
    where
        S: Stream<Item = Result<Bytes, E>> + Send,
        E: std::fmt::Display,
    {
        let applied = state_machine::applied(meta)?;
        let (feed, records) = SnapshotRecords::channel();
        // Kept to the end of this call.
        let accepted = records.accepted();
        *self.inner().accepted.lock() = Arc::downgrade(&accepted);
        let staging = self.inner().machine.stage(applied, records);
        // Raft would take nothing of a leader that it follows no more, and the next one's snapshot would wait for this
        // one's end.
        let outvoted = outvoted(self.raft().server_metrics(), vote);
        let (fed, staged) = tokio::join!(unpack(chunks, feed, outvoted), staging);
        // A snapshot that is none says so itself; the machine only knows that it broke off.
        fed?;
        staged.map_err(|error| PeerMessageError::NotTaken(error.to_string()))
    }

    /// Whether this node has all the data that others may need from it to make progress: it is neither restoring a lost
    /// ledger nor receiving a snapshot.
    pub fn has_all(&self) -> bool {
        self.recovering().is_none() && !self.accepts()
    }

    /// Whether a snapshot is being received that the state machine has accepted and still needs.
    pub(super) fn accepts(&self) -> bool {
        let accepted = self.inner().accepted.lock().upgrade();
        accepted.is_some_and(|accepted| accepted.get().is_some_and(|lacks| lacks()))
    }
}

/// Returns when this node's vote is later than this one, or Raft has stopped.
async fn outvoted(mut votes: watch::Receiver<RaftServerMetrics<u64, Member>>, vote: Vote) {
    let _ = votes.wait_for(|now| now.vote > vote).await;
}

/// The timeout for the next chunk, given the progress so far; `None` if the transfer is already too slow.
fn next_chunk_timeout(bytes: usize, elapsed: Duration) -> Option<Duration> {
    let chunks = u32::try_from(bytes / CHUNK_BYTES).unwrap_or(u32::MAX);
    Some(network::longest(chunks).checked_sub(elapsed)?.min(NEXT_PART_TIME))
}

/// Decodes the chunks and forwards their records, then `None` once the trailer is verified. Stops early if the receiver
/// is dropped or the sender is outvoted.
async fn unpack<S, E>(
    mut chunks: Pin<&mut S>,
    feed: RecordSender,
    outvoted: impl Future<Output = ()> + Send,
) -> Result<(), PeerMessageError>
where
    S: Stream<Item = Result<Bytes, E>> + Send,
    E: std::fmt::Display,
{
    let mut outvoted = std::pin::pin!(outvoted);
    let (mut unpacker, began, mut bytes) = (SnapshotChunkDecoder::default(), Instant::now(), 0);
    loop {
        let slow = || {
            let seconds = began.elapsed().as_secs();
            PeerMessageError::BrokenOff(format!(
                "the snapshot download timed out after receiving {bytes} bytes in {seconds} s"
            ))
        };
        let patience = next_chunk_timeout(bytes, began.elapsed()).ok_or_else(slow)?;
        let chunk = tokio::select! {
            chunk = timeout(patience, chunks.next()) => chunk,
            () = feed.closed() => return Ok(()),
            () = outvoted.as_mut() => return Err(PeerMessageError::BrokenOff("the leader has changed".into())),
        };
        let Some(chunk) = chunk.map_err(|_| slow())? else { break };
        let chunk = small(chunk)?;
        bytes += chunk.len();
        unpacker.push(&chunk);
        while let Some(piece) = unpacker.next()? {
            let record = match piece {
                SnapshotItem::Record(record) => Some(record),
                SnapshotItem::End => None,
            };
            if feed.send(record).await.is_err() {
                return Ok(());
            }
        }
    }
    Ok(unpacker.finish()?)
}

/// Returns the chunk, unless it is a transport error or too large.
fn small<E: std::fmt::Display>(chunk: Result<Bytes, E>) -> Result<Bytes, PeerMessageError> {
    let chunk = chunk.map_err(|error| PeerMessageError::BrokenOff(error.to_string()))?;
    let found = chunk.len();
    if found > CHUNK_BYTES {
        Err(PeerMessageError::LargeChunk { expected: CHUNK_BYTES, found })
    } else {
        Ok(chunk)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_that_brings_next_to_nothing_is_given_up() {
        let seconds = Duration::from_secs;
        assert_eq!(next_chunk_timeout(0, seconds(0)), Some(NEXT_PART_TIME));
        assert_eq!(next_chunk_timeout(0, seconds(119)), Some(seconds(1)));
        assert_eq!(next_chunk_timeout(CHUNK_BYTES - 1, seconds(121)), None, "however many parts it comes in");
        assert_eq!(next_chunk_timeout(CHUNK_BYTES, seconds(121)), Some(seconds(9)));
        assert_eq!(next_chunk_timeout(1000 * CHUNK_BYTES, seconds(9000)), Some(NEXT_PART_TIME));
    }
}
