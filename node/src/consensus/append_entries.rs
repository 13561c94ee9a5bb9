//! Handles `AppendEntries`: a leader's entries and heartbeats pass the message filter and then go to Raft.

use std::time::Instant;

use bytes::Bytes;
use openraft::EntryPayload;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tracing::warn;

use super::apply_backlog;
use super::equivocation::{self, EquivocationCallback};
use super::handle::{PeerMessageError, RaftHandle, in_turn};
use super::message::{self, AppendRequest, AppendResponse, MessageHeader};
use super::message_filter;
use super::types::Vote;

/// Capacity of the channel that `watch_entries` returns.
const SHOWN: usize = 16;

impl RaftHandle {
    /// Handles entries or a heartbeat from the authenticated member `from`.
    ///
    /// # Errors
    ///
    /// If the message is refused, or Raft has stopped.
    pub async fn append_entries(&self, from: u64, request: Bytes) -> Result<Bytes, PeerMessageError> {
        let (front, request) = MessageHeader::split(request)?;
        let mut request: AppendRequest = message::decode(request)?;
        message_filter::check_append(from, &request)
            .map_err(|broken| self.broken(&request.vote, broken, None))?;
        self.inner().grants.check(&request.vote, &front.shown)?;
        self.inner().doubts.check_leader(from, request.vote.leader_id.term)?;
        self.hear_leader(request.vote);
        for entry in &request.entries {
            if let EntryPayload::Membership(found) = &entry.payload {
                let checked = self.inner().grants.check_members(found);
                checked.map_err(|broken| self.broken(&request.vote, broken, None))?;
            }
        }
        if self.raft().server_metrics().borrow().vote > request.vote {
            // Raft answers that there is a later vote, whatever comes with this one: that much work is not done for it.
            request.entries.clear();
        }
        let signed = self.inner().grants.check_heads(&request);
        signed.map_err(|broken| self.broken(&request.vote, broken, None))?;
        self.compare(&request);
        self.inner().clocks.heard(from, front.time, None);
        let answer = loop {
            let (next, rest) = self.fitted(request).await?;
            let answer = self.append(from, next).await?;
            match rest {
                Some(rest) if matches!(answer, AppendResponse::Success) => request = rest,
                _ => break answer,
            }
            self.applied_more().await;
        };
        self.answer(&answer, Bytes::new())
    }

    /// Records that a leader is alive, even if its message is then rejected.
    fn hear_leader(&self, leader: Vote) {
        self.inner().backoff.lock().hear(leader, Instant::now());
        self.inner().unheard.send_if_modified(|unheard| unheard.take().is_some());
    }

    /// Applies backpressure: returns the request to pass to Raft now, and the request, if any, that must wait until
    /// more is applied. In that case Raft first gets a heartbeat with the commit position and no entries.
    async fn fitted(
        &self,
        request: AppendRequest,
    ) -> Result<(AppendRequest, Option<AppendRequest>), PeerMessageError> {
        if request.entries.is_empty() {
            return Ok((request, None));
        }
        let (_, committed) = self.standing().await?;
        let applied = self.raft().data_metrics().borrow().last_applied;
        if self.inner().backlog.has_room(applied.map(|applied| applied.index)) || applied >= committed {
            return Ok((request, None));
        }
        let (vote, prev_log_id, leader_commit) = (request.vote, request.prev_log_id, request.leader_commit);
        Ok((AppendRequest { vote, prev_log_id, entries: Vec::new(), leader_commit }, Some(request)))
    }

    /// Returns when more is applied; at the latest when the leader should be heard again.
    async fn applied_more(&self) {
        let mut applied = self.raft().data_metrics();
        let before = applied.borrow_and_update().last_applied;
        let more = applied.wait_for(|now| now.last_applied > before);
        let _ = timeout(self.options().heartbeat, more).await;
    }

    /// Has Raft take a leader's message that all other rules let through.
    async fn append(&self, from: u64, request: AppendRequest) -> Result<AppendResponse, PeerMessageError> {
        // Nothing more is committed between the comparison and Raft, as by a snapshot.
        let turn = self.inner().appending.lock().await;
        let (_, committed) = self.standing().await?;
        message_filter::check_history(committed.as_ref(), &request).map_err(|broken| {
            self.contradict(true);
            self.broken(&request.vote, broken, committed.as_ref())
        })?;
        message_filter::check_times(&request, self.inner().clocks.latest())?;
        self.show(&request);
        // A bare heartbeat says nothing of the log.
        let of_log = request.prev_log_id.is_some() || !request.entries.is_empty();
        let last =
            request.entries.last().map(|entry| (entry.log_id.index, apply_backlog::size(&request.entries)));
        let answer = in_turn(Some(turn), Box::pin(self.raft().append_entries(request))).await;
        if !matches!(answer, Ok(AppendResponse::HigherVote(_))) {
            self.inner().doubts.led(from);
        }
        if matches!(answer, Ok(AppendResponse::Success | AppendResponse::PartialSuccess(_))) {
            if let Some((last, bytes)) = last {
                self.inner().backlog.add(last, bytes);
            }
            if of_log {
                self.contradict(false);
            }
        }
        answer.map_err(|error| PeerMessageError::Fatal(error.to_string()))
    }

    fn contradict(&self, now: bool) {
        self.inner().contradicted.send_if_modified(|before| std::mem::replace(before, now) != now);
    }

    /// Watches whether an elected leader has sent a message that contradicts the locally committed log, and no
    /// consistent one since.
    pub fn watch_contradicted(&self) -> watch::Receiver<bool> {
        self.inner().contradicted.subscribe()
    }

    /// Has whoever wants to know told of a leader that stamped two entries for one term and sequence.
    fn compare(&self, request: &AppendRequest) {
        let Some(told) = self.inner().told.get() else { return };
        match equivocation::find(self.log(), &request.entries) {
            Ok(Some(both)) => told(both),
            Ok(None) => {}
            // Raft reads the log itself, and stops if it can't.
            Err(error) => warn!(%error, "failed to compare incoming entries with the Raft log"),
        }
    }

    /// Shows the entries to whoever wants to see them, if that is fast enough.
    fn show(&self, request: &AppendRequest) {
        let Some(shown) = self.inner().shown.get() else { return };
        for entry in &request.entries {
            if let EntryPayload::Normal(proposal) = &entry.payload {
                let _ = shown.try_send(proposal.0.clone());
            }
        }
    }

    /// Subscribes to the entries that leaders send, committed or not. Entries are dropped if the receiver lags. Only
    /// the first subscriber receives any.
    pub fn watch_entries(&self) -> mpsc::Receiver<Bytes> {
        let (sender, entries) = mpsc::channel(SHOWN);
        let _ = self.inner().shown.set(sender);
        entries
    }

    /// Registers a callback for two different entries with the same term and sequence. Only the first call has an
    /// effect.
    pub fn on_equivocation(&self, told: EquivocationCallback) {
        let _ = self.inner().told.set(told);
    }
}
