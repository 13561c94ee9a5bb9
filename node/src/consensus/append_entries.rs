//! Handles `AppendEntries`: a leader's entries and heartbeats pass the message filter and then go to Raft.

use std::time::Instant;

use bytes::Bytes;
use openraft::EntryPayload;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tracing::warn;

use super::apply_backlog;
use super::equivocation::{self, EquivocationCallback};
use super::handle::{PeerMessageError, RaftHandle, unlock_once_queued};
use super::message::{self, AppendRequest, AppendResponse, MessageHeader};
use super::message_filter::{self, RaftProtocolViolation};
use super::types::Vote;

/// Capacity of the channel that `watch_entries` returns.
const ENTRY_CHANNEL_CAPACITY: usize = 16;

/// See [`RaftHandle::limit_log_growth`].
pub(super) struct LogGrowthLimit {
    max_bytes: u64,
    first_counted_index: Box<dyn Fn() -> Option<u64> + Send + Sync>,
}

impl RaftHandle {
    /// Handles entries or a heartbeat from the authenticated member `from`.
    ///
    /// # Errors
    ///
    /// If the message is refused, or Raft has stopped.
    pub(crate) async fn append_entries(&self, from: u64, request: Bytes) -> Result<Bytes, PeerMessageError> {
        let (header, request) = MessageHeader::split(request)?;
        let mut request: AppendRequest = message::decode(request)?;
        message_filter::check_append(from, &request)
            .map_err(|violation| self.suspect_if_byzantine(&request.vote, violation, None))?;
        // The header's attachment (`shown`) has the grants that prove the leader's election.
        self.inner().vote_tracker.check_elected(&request.vote, &header.shown)?;
        self.inner().failure_detector.check_leader(from, request.vote.leader_id.term)?;
        self.record_leader_contact(request.vote);
        self.check_membership_entries(&request)?;
        if self.raft().server_metrics().borrow().vote > request.vote {
            // Raft rejects a stale leader whatever it sends, so don't spend time on verifying its entries.
            request.entries.clear();
        }
        let signature_check = self.inner().vote_tracker.check_entry_signatures(&request);
        signature_check.map_err(|violation| self.suspect_if_byzantine(&request.vote, violation, None))?;
        self.report_equivocation(&request);
        self.inner().clocks.record_reading(from, header.time, None);
        let response = self.append_with_backpressure(from, request).await?;
        self.encode_response(&response, Bytes::new())
    }

    fn check_membership_entries(&self, request: &AppendRequest) -> Result<(), PeerMessageError> {
        for entry in &request.entries {
            if let EntryPayload::Membership(membership) = &entry.payload {
                let membership_check = self.inner().vote_tracker.check_members(membership);
                membership_check
                    .map_err(|violation| self.suspect_if_byzantine(&request.vote, violation, None))?;
            }
        }
        Ok(())
    }

    /// Passes the request to Raft, holding its entries back while the apply backlog is full.
    async fn append_with_backpressure(
        &self,
        from: u64,
        mut request: AppendRequest,
    ) -> Result<AppendResponse, PeerMessageError> {
        loop {
            let (ready_request, deferred_request) = self.apply_backpressure(request).await?;
            let response = self.append(from, ready_request).await?;
            request = match deferred_request {
                Some(deferred_request) if matches!(response, AppendResponse::Success) => deferred_request,
                _ => return Ok(response),
            };
            self.wait_for_apply_progress().await;
        }
    }

    /// Records that a leader is alive, even if its message is then rejected.
    fn record_leader_contact(&self, leader_vote: Vote) {
        self.inner().backoff.lock().record_contact(leader_vote, Instant::now());
        self.inner().silent_leader.send_if_modified(|silent_leader| silent_leader.take().is_some());
    }

    /// Applies backpressure: returns the request to pass to Raft now, and the request, if any, that must wait until
    /// more is applied. In that case Raft first gets a heartbeat with the commit position and no entries.
    async fn apply_backpressure(
        &self,
        request: AppendRequest,
    ) -> Result<(AppendRequest, Option<AppendRequest>), PeerMessageError> {
        if request.entries.is_empty() {
            return Ok((request, None));
        }
        let (_, committed) = self.vote_and_committed().await?;
        let applied = self.raft().data_metrics().borrow().last_applied;
        if self.inner().backlog.has_capacity(applied.map(|applied| applied.index)) || applied >= committed {
            return Ok((request, None));
        }
        let (vote, prev_log_id, leader_commit) = (request.vote, request.prev_log_id, request.leader_commit);
        Ok((AppendRequest { vote, prev_log_id, entries: Vec::new(), leader_commit }, Some(request)))
    }

    /// Waits until another entry is applied, for at most one heartbeat interval.
    async fn wait_for_apply_progress(&self) {
        let mut metrics = self.raft().data_metrics();
        let last_applied = metrics.borrow_and_update().last_applied;
        let progress = metrics.wait_for(|metrics| metrics.last_applied > last_applied);
        let _ = timeout(self.options().heartbeat, progress).await;
    }

    /// Checks a leader's request against the committed log and the local clock, and passes it to Raft.
    async fn append(&self, from: u64, request: AppendRequest) -> Result<AppendResponse, PeerMessageError> {
        // The lock keeps a snapshot or another request from moving the commit position before Raft has this request.
        let guard = self.inner().append_lock.lock().await;
        let (_, committed) = self.vote_and_committed().await?;
        message_filter::check_append_against_committed(committed.as_ref(), &request).map_err(
            |violation| {
                self.set_log_conflict(true);
                self.suspect_if_byzantine(&request.vote, violation, committed.as_ref())
            },
        )?;
        message_filter::check_entry_times(&request, self.inner().clocks.max_entry_time())?;
        self.check_log_growth(&request)?;
        self.publish_entries(&request);
        // A heartbeat without a log position does not show that the logs are consistent.
        let has_log_position = request.prev_log_id.is_some() || !request.entries.is_empty();
        let last_index_and_size =
            request.entries.last().map(|entry| (entry.log_id.index, apply_backlog::size(&request.entries)));
        let response = unlock_once_queued(Some(guard), Box::pin(self.raft().append_entries(request))).await;
        if !matches!(response, Ok(AppendResponse::HigherVote(_))) {
            self.inner().failure_detector.record_leader(from);
        }
        if matches!(response, Ok(AppendResponse::Success | AppendResponse::PartialSuccess(_))) {
            if let Some((last_index, bytes)) = last_index_and_size {
                self.inner().backlog.add(last_index, bytes);
            }
            if has_log_position {
                self.set_log_conflict(false);
            }
        }
        response.map_err(|error| PeerMessageError::Fatal(error.to_string()))
    }

    /// Makes this node refuse entries that would follow more than `max_bytes` of its log, counted from
    /// `first_counted_index`. There is no limit while that returns `None`. Only the first call has an effect.
    pub(crate) fn limit_log_growth(
        &self,
        max_bytes: u64,
        first_counted_index: impl Fn() -> Option<u64> + Send + Sync + 'static,
    ) {
        let limit = LogGrowthLimit { max_bytes, first_counted_index: Box::new(first_counted_index) };
        let _ = self.inner().growth_limit.set(limit);
    }

    fn check_log_growth(&self, request: &AppendRequest) -> Result<(), RaftProtocolViolation> {
        let (Some(limit), Some(previous)) = (self.inner().growth_limit.get(), request.prev_log_id) else {
            return Ok(());
        };
        if request.entries.is_empty() || self.log().bytes() <= limit.max_bytes {
            return Ok(());
        }
        let Some(first_index) = (limit.first_counted_index)() else { return Ok(()) };
        let bytes = self.log().bytes_in(first_index..=previous.index);
        // Raft must still answer entries that do not follow this log, or a new leader could never overwrite its end.
        if bytes > limit.max_bytes
            && self.log().log_id_at(previous.index).is_ok_and(|id| id == Some(previous))
        {
            return Err(RaftProtocolViolation::BeyondCheckpoint { bytes });
        }
        Ok(())
    }

    fn set_log_conflict(&self, has_conflict: bool) {
        self.inner()
            .log_conflict
            .send_if_modified(|current| std::mem::replace(current, has_conflict) != has_conflict);
    }

    /// Watches whether an elected leader has sent a message that contradicts the locally committed log, and no
    /// consistent one since.
    pub(crate) fn watch_contradicted(&self) -> watch::Receiver<bool> {
        self.inner().log_conflict.subscribe()
    }

    /// Calls the equivocation callback if a leader has signed two entries for one term and sequence.
    fn report_equivocation(&self, request: &AppendRequest) {
        let Some(callback) = self.inner().equivocation_callback.get() else { return };
        match equivocation::find(self.log(), &request.entries) {
            Ok(Some(headers)) => callback(headers),
            Ok(None) => {}
            // Raft reads the log itself, and stops if it can't.
            Err(error) => warn!(%error, "failed to compare incoming entries with the Raft log"),
        }
    }

    /// Sends the request's entries to the subscriber of `watch_entries`. Drops them if its channel is full.
    fn publish_entries(&self, request: &AppendRequest) {
        let Some(subscriber) = self.inner().entry_subscriber.get() else { return };
        for entry in &request.entries {
            if let EntryPayload::Normal(proposal) = &entry.payload {
                let _ = subscriber.try_send(proposal.0.clone());
            }
        }
    }

    /// Subscribes to the entries that leaders send, committed or not. Entries are dropped if the receiver lags. Only
    /// the first subscriber receives any.
    pub(crate) fn watch_entries(&self) -> mpsc::Receiver<Bytes> {
        let (sender, entries) = mpsc::channel(ENTRY_CHANNEL_CAPACITY);
        let _ = self.inner().entry_subscriber.set(sender);
        entries
    }

    /// Registers a callback for two different entries with the same term and sequence. Only the first call has an
    /// effect.
    pub(crate) fn on_equivocation(&self, callback: EquivocationCallback) {
        let _ = self.inner().equivocation_callback.set(callback);
    }
}
