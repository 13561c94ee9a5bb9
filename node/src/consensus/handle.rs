//! The interface through which the rest of the server uses Raft.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use fairpost_proto::ids::Timestamp;
use openraft::error::{ClientWriteError, InitializeError, RaftError};
use openraft::metrics::{RaftMetrics, RaftServerMetrics};
use openraft::{Raft, RaftState};
use parking_lot::Mutex;
use tokio::sync::{MutexGuard, mpsc, oneshot, watch};
use tokio::time::timeout;
use tracing::error;

use super::append_entries::LogGrowthLimit;
use super::apply_backlog::UnappliedEntryBacklog;
use super::backoff::Backoff;
use super::clock_skew::{CannotLeadReason, ClockSkewTracker};
use super::codec::{self, Encode};
use super::equivocation::EquivocationCallback;
use super::failure_detector::FailureDetector;
use super::leader_transfer::{TransferTracker, TransferTransport};
use super::log_store::LogStore;
use super::message::{self, MessageHeader};
use super::message_filter::RaftProtocolViolation;
use super::metrics;
use super::network::{OutgoingSnapshots, PeerErrors};
use super::node::Options;
use super::signed_election_votes::ElectionVoteTracker;
use super::snapshot;
use super::state_machine_trait::{SnapshotStager, SnapshotStillNeededCheck};
use super::types::{Leader, LogId, Member, Proposal, RaftInstant, TypeConfig, Vote};

/// Why a Raft operation failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// Another node leads, or none does: retry at the leader, or after a delay.
    ///
    /// If this node was the leader when it accepted the proposal, the proposal may still be applied.
    #[error("this server is not the leader; the leader is {}", describe_leader(leader.as_ref()))]
    NotLeader { leader: Option<Leader> },
    /// No majority confirmed it in time. The proposal may still be applied.
    #[error(
        "no majority of the cluster confirmed the request within {waited_millis} ms; it may still be applied"
    )]
    Unavailable { waited_millis: u128 },
    #[error("a proposal of {found} bytes is too large; the limit is {expected}")]
    TooLarge { expected: usize, found: usize },
    #[error("invalid consensus options: {0}")]
    Options(String),
    #[error("cannot form a cluster: {0}")]
    Members(String),
    /// Raft has stopped: a failed disk, a fault, or a shutdown. This node cannot go on.
    #[error("consensus has stopped: {0}")]
    Fatal(String),
}

fn describe_leader(leader: Option<&Leader>) -> String {
    match leader {
        None => "not known".into(),
        Some(Leader { id, member: None }) => format!("node {id}"),
        Some(Leader { member: Some(Member { name, address }), .. }) => format!("{name} at {address}"),
    }
}

/// Why a peer's message was not answered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PeerMessageError {
    #[error("malformed message: {0}")]
    Malformed(#[from] codec::Error),
    /// The message filter has rejected the message.
    #[error("refused message: {0}")]
    Guarded(#[from] RaftProtocolViolation),
    #[error(transparent)]
    Snapshot(#[from] snapshot::Error),
    /// The snapshot stream was interrupted.
    #[error("the snapshot transfer was interrupted: {0}")]
    BrokenOff(String),
    /// The snapshot was rejected.
    #[error("the snapshot was rejected: {0}")]
    NotTaken(String),
    #[error("snapshot refused: another one is being received")]
    Busy,
    #[error("this server does not vote in elections until its ledger (state machine) is restored: {0}")]
    Recovering(String),
    /// This node's Raft log was rolled back or lost.
    #[error("this server does not vote in elections: its Raft log was rolled back or lost")]
    SetBack,
    /// This node cannot accept a leadership transfer.
    #[error("{0}")]
    NoLead(String),
    #[error("a snapshot chunk of {found} bytes is too large; the limit is {expected}")]
    LargeChunk { expected: usize, found: usize },
    #[error("consensus has stopped: {0}")]
    Fatal(String),
}

/// A handle to this node's Raft instance. Clones share state.
#[derive(Clone)]
pub(crate) struct RaftHandle(Arc<SharedRaftState>);

pub(super) struct SharedRaftState {
    pub(super) options: Options,
    pub(super) raft: Raft<TypeConfig>,
    pub(super) log: LogStore,
    pub(super) snapshot_stager: Arc<dyn SnapshotStager>,
    pub(super) leader: watch::Receiver<Option<Leader>>,
    /// After the ledger was lost: the last entry that this node had, until the state machine has caught up with it.
    pub(super) recovery_target: watch::Receiver<Option<LogId>>,
    pub(super) outgoing_snapshots: OutgoingSnapshots,
    pub(super) backlog: UnappliedEntryBacklog,
    /// Held while a snapshot is being received, so that there is only one at a time.
    pub(super) snapshot_lock: tokio::sync::Mutex<()>,
    /// Held from the check of a leader's message or a verified snapshot against the committed log until Raft has
    /// received it.
    pub(super) append_lock: tokio::sync::Mutex<()>,
    /// While a snapshot is being verified: tells whether the state machine has accepted it.
    pub(super) snapshot_needed_check: Mutex<Weak<SnapshotStillNeededCheck>>,
    pub(super) clocks: ClockSkewTracker,
    pub(super) vote_tracker: ElectionVoteTracker,
    /// The callback for two different entries with the same term and sequence.
    pub(super) equivocation_callback: OnceLock<EquivocationCallback>,
    pub(super) entry_subscriber: OnceLock<mpsc::Sender<Bytes>>,
    pub(super) growth_limit: OnceLock<LogGrowthLimit>,
    pub(super) failure_detector: FailureDetector,
    pub(super) peer_errors: PeerErrors,
    pub(super) backoff: Mutex<Backoff>,
    /// The leader that this node follows, and its term, if that leader has gone silent.
    pub(super) silent_leader: watch::Sender<Option<(u64, u64)>>,
    /// Whether this node withholds its heartbeats as leader.
    pub(super) heartbeats_paused: Arc<AtomicBool>,
    /// The term in which this node, as leader, can't reach a majority; 0 if there is none.
    pub(super) partitioned_term: AtomicU64,
    /// Set while this node declines leadership: `Some(Some(t))` until `t`, `Some(None)` until further notice.
    pub(super) decline_leadership_until: watch::Sender<Option<Option<Instant>>>,
    /// Held during a leadership transfer.
    pub(super) transfer_lock: tokio::sync::Mutex<()>,
    pub(super) transfers: TransferTracker,
    pub(super) send_transfer: TransferTransport,
    /// Whether the leader's log contradicts what is committed here.
    pub(super) log_conflict: watch::Sender<bool>,
}

impl std::fmt::Debug for RaftHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Handle").field("id", &self.0.options.id).finish_non_exhaustive()
    }
}

impl RaftHandle {
    pub(super) fn new(inner: SharedRaftState) -> Self {
        Self(Arc::new(inner))
    }

    /// This node's index among the members.
    pub(crate) fn id(&self) -> u64 {
        self.0.options.id
    }

    /// Replicates the entry to a majority, applies it locally and returns its outcome. Works only on the leader.
    ///
    /// # Errors
    ///
    /// [`Error::NotLeader`], [`Error::Unavailable`], [`Error::TooLarge`] or [`Error::Fatal`]. After any but
    /// [`Error::TooLarge`] the entry may still be applied later: whoever proposes it again must recognize it.
    pub(crate) async fn propose(&self, proposal: Bytes) -> Result<Bytes, Error> {
        let started = Instant::now();
        let outcome = self.write(proposal).await;
        metrics::record_proposal(started.elapsed(), &outcome);
        outcome
    }

    async fn write(&self, proposal: Bytes) -> Result<Bytes, Error> {
        let (expected, found) = (self.0.options.proposal_bytes, proposal.len());
        if found > expected {
            return Err(Error::TooLarge { expected, found });
        }
        let proposal_timeout = self.0.options.proposal_timeout;
        let result = timeout(proposal_timeout, Box::pin(self.0.raft.client_write(Proposal(proposal)))).await;
        let unavailable = Error::Unavailable { waited_millis: proposal_timeout.as_millis() };
        match result.map_err(|_| unavailable)? {
            Ok(response) => Ok(response.data.0),
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward))) => {
                let (id, member) = (forward.leader_id, forward.leader_node);
                Err(Error::NotLeader { leader: id.map(|id| Leader { id, member }) })
            }
            Err(RaftError::APIError(error @ ClientWriteError::ChangeMembershipError(_))) => {
                Err(Error::Fatal(error.to_string()))
            }
            Err(RaftError::Fatal(error)) => Err(Error::Fatal(error.to_string())),
        }
    }

    /// The maximum size of a proposal, in bytes.
    pub(crate) fn proposal_bytes(&self) -> usize {
        self.0.options.proposal_bytes
    }

    /// Who leads, as far as this node knows. It may have changed already.
    pub(crate) fn leader(&self) -> Option<Leader> {
        self.0.leader.borrow().clone()
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.0.leader.borrow().as_ref().is_some_and(|leader| leader.id == self.0.options.id)
    }

    /// Why this node must not sign entries now, if so: its clock is wrong, it declines leadership, too many members
    /// suspect it, it was rolled back, or it reaches no majority. Call this immediately before signing.
    pub(crate) fn cannot_lead_reason(&self) -> Option<CannotLeadReason> {
        self.cannot_lead_reason_with(None)
    }

    /// Like [`Self::cannot_lead_reason`], but also checks the latest timestamp among the unapplied entries. `Resting`
    /// means that leadership is declined, `SetBack` a rollback, and `CutOff` a partition.
    pub(super) fn cannot_lead_reason_with(
        &self,
        latest_entry_time: Option<Timestamp>,
    ) -> Option<CannotLeadReason> {
        let clock_reason = self.0.clocks.cannot_lead_reason(latest_entry_time);
        let declines_leadership = || self.declines_leadership().then_some(CannotLeadReason::Resting);
        let suspected = || self.is_suspected().then_some(CannotLeadReason::Suspected);
        clock_reason
            .or_else(declines_leadership)
            .or_else(suspected)
            .or_else(|| self.0.log.is_rolled_back().then_some(CannotLeadReason::SetBack))
            .or_else(|| self.is_partitioned_leader().then_some(CannotLeadReason::CutOff))
    }

    /// Declines leadership for this duration, or until further notice if `None`. If this node leads, it transfers
    /// leadership.
    pub(crate) fn decline_leadership(&self, duration: Option<Duration>) {
        self.0
            .decline_leadership_until
            .send_replace(Some(duration.map(|duration| Instant::now() + duration)));
    }

    pub(crate) fn allow_leadership(&self) {
        self.0.decline_leadership_until.send_replace(None);
    }

    pub(super) fn declines_leadership(&self) -> bool {
        let decline_until = *self.0.decline_leadership_until.borrow();
        decline_until.is_some_and(|until| until.is_none_or(|until| until > Instant::now()))
    }

    /// Describes a problem with this node's clock or the leader's, as an alarm for operators. It says which clock is
    /// wrong if more than `f` others confirm that.
    pub(crate) fn clock_problem(&self) -> Option<String> {
        let clocks = &self.0.clocks;
        let skew = self.0.options.agreement.skew;
        let leader = self.leader().map(|leader| leader.id);
        if leader == Some(self.id()) {
            return clocks.cannot_lead_reason(None).map(|reason| reason.to_string());
        }
        let name = |member| self.0.vote_tracker.name(member);
        if let Some(offsets) = clocks.offsets_if_local_clock_wrong() {
            let others = offsets
                .iter()
                .map(|(member, offset)| format!("{}'s differs by {offset:+} ms", name(*member)));
            let others = others.collect::<Vec<_>>().join(", ");
            return Some(format!(
                "this server's clock is wrong: {others}, and the allowed skew is {skew}; it does not vote until its \
                 clock is synchronized (NTP)"
            ));
        }
        let leader = leader.filter(|leader| clocks.exceeds_skew(*leader))?;
        let (offset, leader) = (clocks.offset_millis(leader)?, name(leader));
        let diagnosis = if clocks.count_within_skew() > self.0.vote_tracker.max_faulty() + 1 {
            format!(
                "the clock of the leader {leader} is wrong: it differs by {offset:+} ms from this server's and others'"
            )
        } else {
            format!("the clock of the leader {leader} differs by {offset:+} ms from this server's")
        };
        Some(format!(
            "{diagnosis}, and the allowed skew is {skew}: this server does not vote; synchronize the clocks (NTP)"
        ))
    }

    /// Whether enough members' clocks differ from this node's to show that it is wrong.
    pub(crate) fn is_clock_wrong(&self) -> bool {
        self.0.clocks.offsets_if_local_clock_wrong().is_some()
    }

    /// Watches for future leader changes. The value becomes `None` when Raft stops.
    pub(crate) fn watch_leader(&self) -> watch::Receiver<Option<Leader>> {
        let mut leader = self.0.leader.clone();
        // A clone would count all changes since the start as new.
        leader.mark_unchanged();
        leader
    }

    /// Waits until Raft stops, after a shutdown or a fatal error that requires a restart. Logs the reason.
    pub(crate) async fn stopped(&self) {
        let mut leader = self.0.leader.clone();
        while leader.changed().await.is_ok() {}
        let metrics = self.0.raft.metrics();
        if let Err(reason) = &metrics.borrow().running_state {
            error!(%reason, "consensus has stopped");
        }
    }

    /// Whether this leader has heard from the member recently. `None` if this node does not lead, or is sending a
    /// snapshot, whose receiver may be silent meanwhile.
    pub(crate) fn hears(&self, member: u64) -> Option<bool> {
        let is_observable = self.is_leader() && self.0.outgoing_snapshots.bytes_in_flight().is_none();
        is_observable.then(|| self.0.clocks.offset_millis(member).is_some())
    }

    /// The transport error of the last message to `member`, if it failed.
    pub(crate) fn failure(&self, member: u64) -> Option<String> {
        self.0.peer_errors.lock().get(&member).cloned()
    }

    /// Waits up to `max_wait` until every entry now in the log is applied or truncated. Returns whether that happened.
    pub(crate) async fn has_applied_all(&self, max_wait: Duration) -> bool {
        let last_index = self.0.raft.metrics().borrow().last_log_index;
        let is_applied = |metrics: &RaftMetrics<u64, Member>| {
            let applied = metrics.last_applied.map(|applied| applied.index);
            applied >= last_index || applied >= metrics.last_log_index
        };
        self.0
            .raft
            .wait(Some(max_wait))
            .metrics(is_applied, "all Raft log entries to be applied")
            .await
            .is_ok()
    }

    /// Whether Raft responds within an election timeout. It is probed because its metrics may still look healthy after
    /// a fatal error.
    pub(crate) async fn is_healthy(&self) -> bool {
        let probe = timeout(self.0.options.election_max, self.read_state(|_| ())).await;
        matches!(probe, Ok(Ok(())))
    }

    /// When this node appended the entry that is now at `index`.
    #[cfg(test)]
    pub(crate) fn first_seen(&self, index: u64) -> Result<Option<Timestamp>, super::log_store::Error> {
        self.0.log.first_seen(index)
    }

    /// Bootstraps the cluster with these members, keyed by ID, on first start. Every member may call this, with the
    /// same members. Does nothing if the cluster is already initialized.
    ///
    /// # Errors
    ///
    /// [`Error::Members`] if this node is not among them, or [`Error::Fatal`].
    pub(crate) async fn initialize(&self, members: BTreeMap<u64, Member>) -> Result<(), Error> {
        // Check first, or openraft would log an error at every restart.
        let is_initialized =
            self.0.raft.is_initialized().await.map_err(|error| Error::Fatal(error.to_string()))?;
        if is_initialized {
            return Ok(());
        }
        match Box::pin(self.0.raft.initialize(members)).await {
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(RaftError::APIError(error @ InitializeError::NotInMembers(_))) => {
                Err(Error::Members(error.to_string()))
            }
            Err(RaftError::Fatal(error)) => Err(Error::Fatal(error.to_string())),
        }
    }

    /// Stops Raft on this node, and returns when it has stopped.
    pub(crate) async fn shutdown(&self) {
        // The shutdown fails only if Raft's task has panicked, and then it has stopped anyway.
        let _ = self.0.raft.shutdown().await;
    }

    /// Encodes `response` behind a header with this node's clock and the attachment (`shown`).
    pub(super) fn encode_response(
        &self,
        response: &impl Encode,
        attachment: Bytes,
    ) -> Result<Bytes, PeerMessageError> {
        let header = MessageHeader { time: self.0.clocks.now(), shown: attachment };
        Ok(header.before(&message::encode(response)?)?)
    }

    /// This node's vote and its last known committed position.
    pub(super) async fn vote_and_committed(&self) -> Result<(Vote, Option<LogId>), PeerMessageError> {
        self.read_state(|state| (*state.vote_ref(), state.committed)).await
    }

    /// Like openraft's `with_raft_state`, which logs an error whenever the caller gives up or the server shuts down.
    pub(super) async fn read_state<T: Send + 'static>(
        &self,
        read: impl FnOnce(&RaftState<u64, Member, RaftInstant>) -> T + Send + 'static,
    ) -> Result<T, PeerMessageError> {
        let (sender, receiver) = oneshot::channel();
        self.0.raft.external_request(move |state| drop(sender.send(read(state))));
        receiver.await.map_err(|_| PeerMessageError::Fatal("the Raft task has ended".into()))
    }

    /// Why this node neither votes in elections nor leads, if so: its ledger was lost, and it may have forgotten
    /// entries that it acknowledged.
    pub(crate) fn recovering(&self) -> Option<String> {
        let recovery_target = *self.0.recovery_target.borrow();
        recovery_target.map(|recovery_target| {
            let applied = self.status().applied_index;
            format!(
                "this server's ledger (state machine) was lost and is being restored from a snapshot: at entry \
                 {applied} of {}",
                recovery_target.index
            )
        })
    }

    /// Why this node no longer votes in elections, if its Raft log was rolled back or lost.
    pub(crate) fn barred(&self) -> Option<String> {
        let reason =
            "its Raft log was rolled back or lost, including its election votes, so it no longer votes";
        self.0.log.is_rolled_back().then(|| reason.to_owned())
    }

    pub(super) fn raft(&self) -> &Raft<TypeConfig> {
        &self.0.raft
    }

    pub(super) fn inner(&self) -> &SharedRaftState {
        &self.0
    }

    pub(super) fn log(&self) -> &LogStore {
        &self.0.log
    }

    pub(super) fn options(&self) -> &Options {
        &self.0.options
    }
}

/// Awaits a call to Raft, and releases the lock as soon as the call is queued: Raft processes calls in order.
pub(super) async fn unlock_once_queued<T>(
    guard: Option<MutexGuard<'_, ()>>,
    call: impl Future<Output = T>,
) -> T {
    // The first poll queues the call, and `biased` makes that happen before the guard is dropped.
    let (response, ()) = tokio::join!(biased; call, async { drop(guard) });
    response
}

/// Publishes the current leader, until Raft stops or all receivers are dropped.
pub(super) async fn publish_leader(
    mut raft_metrics: watch::Receiver<RaftServerMetrics<u64, Member>>,
    mut silent_leader: watch::Receiver<Option<(u64, u64)>>,
    leader_sender: watch::Sender<Option<Leader>>,
) {
    let mut previous_leader = None;
    loop {
        let (current_leader, term) = {
            let metrics = raft_metrics.borrow_and_update();
            let leader = metrics.current_leader.map(|id| {
                let member = metrics.membership_config.membership().get_node(&id).cloned();
                Leader { id, member }
            });
            (leader, metrics.vote.leader_id.term)
        };
        if let Some(leader) = &current_leader {
            let leader_and_term = Some((leader.id, term));
            // The first leader since startup does not count as a change.
            if previous_leader.is_some() && previous_leader != leader_and_term {
                metrics::leader_changed();
            }
            previous_leader = leader_and_term;
        }
        // Raft reports a silent leader until the next election begins, so hide that leader here.
        let silent_leader_and_term = *silent_leader.borrow_and_update();
        let current_leader =
            current_leader.filter(|leader| silent_leader_and_term != Some((leader.id, term)));
        leader_sender.send_if_modified(|leader| {
            let changed = *leader != current_leader;
            *leader = current_leader;
            changed
        });
        tokio::select! {
            changed = raft_metrics.changed() => if changed.is_err() { break },
            Ok(()) = silent_leader.changed() => {}
            () = leader_sender.closed() => return,
        }
    }
    leader_sender.send_replace(None);
}
