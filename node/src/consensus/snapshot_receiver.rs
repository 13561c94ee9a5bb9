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

use super::handle::{PeerMessageError, RaftHandle, unlock_once_queued};
use super::message::{self, InstallResponse, InstallSnapshotMessage};
use super::message_filter;
use super::network::{self, CHUNK_BYTES};
use super::snapshot::{SnapshotChunkDecoder, SnapshotData, SnapshotItem};
use super::state_machine_trait::{self, RecordSender, SnapshotRecords, StagedSnapshot};
use super::types::{LogId, Member, SnapshotMeta, Vote};
use super::{metrics, state_machine};

/// The timeout for the next chunk of a snapshot.
const NEXT_CHUNK_TIMEOUT: Duration = Duration::from_secs(30);

impl RaftHandle {
    /// Describes how much of a snapshot this node already has, for the leader that is about to send one.
    #[must_use]
    pub(crate) fn held(&self) -> Bytes {
        self.inner().snapshot_stager.held()
    }

    /// Receives a snapshot, chunked as it was sent, from the authenticated member `from`. Raft sees it only after it
    /// has been verified and staged.
    ///
    /// # Errors
    ///
    /// If the snapshot is refused, damaged or incomplete, or Raft has stopped. All but the last leave this node
    /// unchanged.
    pub(crate) async fn install_snapshot<S, E>(&self, from: u64, chunks: S) -> Result<Bytes, PeerMessageError>
    where
        S: Stream<Item = Result<Bytes, E>> + Send,
        E: std::fmt::Display,
    {
        let fatal = |error: Fatal<u64>| PeerMessageError::Fatal(error.to_string());
        let mut chunks = std::pin::pin!(chunks);
        let first_chunk = match chunks.next().await {
            Some(chunk) => check_chunk(chunk)?,
            None => return Err(PeerMessageError::BrokenOff("no snapshot data received".into())),
        };
        let request: InstallSnapshotMessage = message::decode(first_chunk)?;
        message_filter::check_install(from, &request)
            .map_err(|violation| self.suspect_if_byzantine(&request.vote, violation, None))?;
        self.inner().vote_tracker.check_elected(&request.vote, &request.grants)?;
        self.inner().failure_detector.check_leader(from, request.vote.leader_id.term)?;
        if request.meta.last_log_id.is_some() {
            let membership_check =
                self.inner().vote_tracker.check_members(request.meta.last_membership.membership());
            membership_check
                .map_err(|violation| self.suspect_if_byzantine(&request.vote, violation, None))?;
        }
        let (current_vote, committed) = self.vote_and_committed().await?;
        message_filter::check_snapshot_against_committed(committed.as_ref(), &request)
            .map_err(|violation| self.suspect_if_byzantine(&request.vote, violation, committed.as_ref()))?;
        let InstallSnapshotMessage { vote, meta, .. } = request;
        // Reject a lower vote, and one that is incomparable with this node's, as Raft itself would.
        if vote.partial_cmp(&current_vote).is_none_or(Ordering::is_lt) {
            return Ok(message::encode(&InstallResponse::new(current_vote))?);
        }
        let data = if meta.last_log_id <= committed {
            // The snapshot has nothing new, so Raft will respond without installing it.
            SnapshotData::Nothing
        } else {
            let _snapshot_guard =
                self.inner().snapshot_lock.try_lock().map_err(|_| PeerMessageError::Busy)?;
            let staged = self.stage(&meta, vote, chunks).await;
            if staged.is_err() {
                let (current_vote, _) = self.vote_and_committed().await?;
                // If the sender has been superseded meanwhile, report the higher vote instead of the error.
                if vote < current_vote {
                    return Ok(message::encode(&InstallResponse::new(current_vote))?);
                }
            }
            let staged = staged.inspect(|_| {
                info!(from, position = ?meta.last_log_id, "received and verified a snapshot from the leader")
            });
            SnapshotData::Staged(staged.inspect_err(|_| metrics::snapshot_refused())?)
        };
        let (data, append_guard) = self.recheck_and_lock(data, meta.last_log_id).await?;
        let snapshot = Snapshot { meta, snapshot: Box::new(data) };
        // Installing may take long, so release the lock early: without the leader's messages this node would start an
        // election. Entries that arrive meanwhile are applied after the snapshot.
        let response =
            unlock_once_queued(append_guard, Box::pin(self.raft().install_full_snapshot(vote, snapshot)))
                .await;
        Ok(message::encode(&response.map_err(fatal)?)?)
    }

    /// Rechecks a verified snapshot that ends at `last_log_id`, and returns it with a guard that keeps further entries
    /// from being applied. Entries that arrived during the transfer may contradict it, and Raft stops a node on which
    /// an installation fails.
    async fn recheck_and_lock(
        &self,
        data: SnapshotData,
        last_log_id: Option<LogId>,
    ) -> Result<(SnapshotData, Option<MutexGuard<'_, ()>>), PeerMessageError> {
        let staged = match data {
            SnapshotData::Staged(staged) => staged,
            other => return Ok((other, None)),
        };
        // The check can be slow, so run it first without the lock, which blocks the leader's messages. The second run
        // then covers only the entries that arrived in between.
        let staged = self.check_against_applied(staged, last_log_id, NEXT_CHUNK_TIMEOUT).await?;
        let append_guard = self.inner().append_lock.lock().await;
        let staged = self.check_against_applied(staged, last_log_id, self.options().election_min).await?;
        Ok((SnapshotData::Staged(staged), Some(append_guard)))
    }

    /// Waits up to `max_wait` for all committed entries to be applied, then checks a verified snapshot against them.
    async fn check_against_applied(
        &self,
        staged: Box<dyn StagedSnapshot>,
        last_log_id: Option<LogId>,
        max_wait: Duration,
    ) -> Result<Box<dyn StagedSnapshot>, PeerMessageError> {
        if last_log_id <= self.wait_until_applied(max_wait).await? {
            // The log has overtaken the snapshot, so Raft will not install it.
            return Ok(staged);
        }
        // The check blocks, since it reads the entries that were applied during the transfer.
        let result = tokio::task::spawn_blocking(move || staged.check().map(|()| staged)).await;
        let result =
            result.unwrap_or_else(|error| Err(state_machine_trait::Error::new("checking a snapshot", error)));
        let result = result.map_err(|error| PeerMessageError::NotTaken(error.to_string()));
        result.inspect_err(|_| metrics::snapshot_refused())
    }

    /// Waits up to `max_wait` for all committed entries to be applied, and returns the committed position.
    async fn wait_until_applied(&self, max_wait: Duration) -> Result<Option<LogId>, PeerMessageError> {
        // Raft handles requests in order, so this position reflects all earlier ones, even those that were cancelled.
        let (_, committed) = self.vote_and_committed().await?;
        let wait = self.raft().wait(Some(max_wait));
        let result = wait
            .metrics(|metrics| metrics.last_applied >= committed, "all committed entries to be applied")
            .await;
        let timeout_error =
            |_| PeerMessageError::NotTaken("earlier Raft log entries are not applied yet".into());
        result.map(|_| committed).map_err(timeout_error)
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
        let applied = state_machine::snapshot_position(meta)?;
        let (record_sender, records) = SnapshotRecords::channel();
        // The handle has only a weak reference, so the check expires when this call ends.
        let needed_check = records.needed_check();
        *self.inner().snapshot_needed_check.lock() = Arc::downgrade(&needed_check);
        let staging = self.inner().snapshot_stager.stage(applied, records);
        // Abort when the sender is superseded: Raft would reject its snapshot, which meanwhile blocks the next
        // leader's.
        let superseded = wait_for_higher_vote(self.raft().server_metrics(), vote);
        let (decode_result, staged) = tokio::join!(decode_chunks(chunks, record_sender, superseded), staging);
        // Report the decoder's error first: the state machine knows only that the stream ended early.
        decode_result?;
        staged.map_err(|error| PeerMessageError::NotTaken(error.to_string()))
    }

    /// Whether this node has all the data that others may need from it to make progress: it is neither restoring a lost
    /// ledger nor receiving a snapshot.
    pub(crate) fn has_all(&self) -> bool {
        self.recovering().is_none() && !self.is_receiving_needed_snapshot()
    }

    /// Whether a snapshot is being received that the state machine has accepted and still needs.
    pub(super) fn is_receiving_needed_snapshot(&self) -> bool {
        let needed_check = self.inner().snapshot_needed_check.lock().upgrade();
        needed_check.is_some_and(|check| check.get().is_some_and(|is_needed| is_needed()))
    }
}

/// Returns when this node's vote is higher than `vote`, or Raft has stopped.
async fn wait_for_higher_vote(
    mut server_metrics: watch::Receiver<RaftServerMetrics<u64, Member>>,
    vote: Vote,
) {
    let _ = server_metrics.wait_for(|metrics| metrics.vote > vote).await;
}

/// The timeout for the next chunk, given the progress so far; `None` if the transfer is already too slow.
fn next_chunk_timeout(bytes: usize, elapsed: Duration) -> Option<Duration> {
    let chunks = u32::try_from(bytes / CHUNK_BYTES).unwrap_or(u32::MAX);
    Some(network::snapshot_time_limit(chunks).checked_sub(elapsed)?.min(NEXT_CHUNK_TIMEOUT))
}

/// Decodes the chunks and forwards their records, then `None` once the trailer is verified. Stops early if the receiver
/// is dropped or the sending leader is superseded.
async fn decode_chunks<S, E>(
    mut chunks: Pin<&mut S>,
    record_sender: RecordSender,
    superseded: impl Future<Output = ()> + Send,
) -> Result<(), PeerMessageError>
where
    S: Stream<Item = Result<Bytes, E>> + Send,
    E: std::fmt::Display,
{
    let mut superseded = std::pin::pin!(superseded);
    let mut decoder = SnapshotChunkDecoder::default();
    let started_at = Instant::now();
    let mut bytes = 0;
    loop {
        let timeout_error = || {
            let seconds = started_at.elapsed().as_secs();
            PeerMessageError::BrokenOff(format!(
                "the snapshot download timed out after receiving {bytes} bytes in {seconds} s"
            ))
        };
        let chunk_timeout = next_chunk_timeout(bytes, started_at.elapsed()).ok_or_else(timeout_error)?;
        let chunk = tokio::select! {
            chunk = timeout(chunk_timeout, chunks.next()) => chunk,
            () = record_sender.closed() => return Ok(()),
            () = superseded.as_mut() => return Err(PeerMessageError::BrokenOff("the leader has changed".into())),
        };
        let Some(chunk) = chunk.map_err(|_| timeout_error())? else { break };
        let chunk = check_chunk(chunk)?;
        bytes += chunk.len();
        decoder.push(&chunk);
        while let Some(item) = decoder.next()? {
            let record = match item {
                SnapshotItem::Record(record) => Some(record),
                SnapshotItem::End => None,
            };
            if record_sender.send(record).await.is_err() {
                return Ok(());
            }
        }
    }
    Ok(decoder.finish()?)
}

/// Returns the chunk, unless it is a transport error or too large.
fn check_chunk<E: std::fmt::Display>(chunk: Result<Bytes, E>) -> Result<Bytes, PeerMessageError> {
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
    fn a_trickling_snapshot_times_out() {
        let seconds = Duration::from_secs;
        assert_eq!(next_chunk_timeout(0, seconds(0)), Some(NEXT_CHUNK_TIMEOUT));
        assert_eq!(next_chunk_timeout(0, seconds(119)), Some(seconds(1)));
        assert_eq!(next_chunk_timeout(CHUNK_BYTES - 1, seconds(121)), None, "only full chunks gain time");
        assert_eq!(next_chunk_timeout(CHUNK_BYTES, seconds(121)), Some(seconds(9)));
        assert_eq!(next_chunk_timeout(1000 * CHUNK_BYTES, seconds(9000)), Some(NEXT_CHUNK_TIMEOUT));
    }
}
