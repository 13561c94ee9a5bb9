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

use super::apply_backlog::UnappliedEntryBacklog;
use super::backoff::Backoff;
use super::clock_skew::{CannotLeadReason, ClockSkewTracker};
use super::codec::{self, Encode};
use super::equivocation::EquivocationCallback;
use super::failure_detector::FailureDetector;
use super::leader_transfer::{TransferTracker, TransferTransport};
use super::log_store::{self, LogStore};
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
    #[error("this server is not the leader; the leader is {}", describe(leader.as_ref()))]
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

fn describe(leader: Option<&Leader>) -> String {
    match leader {
        None => "not known".into(),
        Some(Leader { id, member: None }) => format!("node {id}"),
        Some(Leader { member: Some(Member { name, address }), .. }) => format!("{name} at {address}"),
    }
}

/// Why a peer's message was not answered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerMessageError {
    #[error("malformed message: {0}")]
    Malformed(#[from] codec::Error),
    #[error("refused message: {0}")]
    Guarded(#[from] RaftProtocolViolation),
    #[error(transparent)]
    Snapshot(#[from] snapshot::Error),
    #[error("the snapshot transfer was interrupted: {0}")]
    BrokenOff(String),
    #[error("the snapshot was rejected: {0}")]
    NotTaken(String),
    #[error("snapshot refused: another one is being received")]
    Busy,
    #[error("this server does not vote in elections until its ledger (state machine) is restored: {0}")]
    Recovering(String),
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
pub struct RaftHandle(Arc<SharedRaftState>);

pub(super) struct SharedRaftState {
    pub(super) options: Options,
    pub(super) raft: Raft<TypeConfig>,
    pub(super) log: LogStore,
    pub(super) machine: Arc<dyn SnapshotStager>,
    pub(super) leader: watch::Receiver<Option<Leader>>,
    /// After the ledger was lost: the last entry that this node had, until the state machine has caught up with it.
    pub(super) lost: watch::Receiver<Option<LogId>>,
    pub(super) sending: OutgoingSnapshots,
    pub(super) backlog: UnappliedEntryBacklog,
    /// Held while a snapshot is being received, so that there is only one at a time.
    pub(super) taking: tokio::sync::Mutex<()>,
    /// Held from the check of a leader's message or a verified snapshot against the committed log until Raft has
    /// received it.
    pub(super) appending: tokio::sync::Mutex<()>,
    /// While a snapshot is being verified: tells whether the state machine has accepted it.
    pub(super) accepted: Mutex<Weak<SnapshotStillNeededCheck>>,
    pub(super) clocks: ClockSkewTracker,
    pub(super) grants: ElectionVoteTracker,
    /// The callback for two different entries with the same term and sequence.
    pub(super) told: OnceLock<EquivocationCallback>,
    /// The subscriber to incoming entries.
    pub(super) shown: OnceLock<mpsc::Sender<Bytes>>,
    pub(super) doubts: FailureDetector,
    pub(super) failures: PeerErrors,
    pub(super) backoff: Mutex<Backoff>,
    /// The leader that this node follows, and its term, if that leader has gone silent.
    pub(super) unheard: watch::Sender<Option<(u64, u64)>>,
    /// Whether this node withholds its heartbeats as leader.
    pub(super) silent: Arc<AtomicBool>,
    /// The term in which this node, as leader, can't reach a majority; 0 if there is none.
    pub(super) cut_off: AtomicU64,
    /// Set while this node declines leadership: `Some(Some(t))` until `t`, `Some(None)` until further notice.
    pub(super) resting: watch::Sender<Option<Option<Instant>>>,
    /// Held during a leadership transfer.
    pub(super) handing: tokio::sync::Mutex<()>,
    pub(super) transfers: TransferTracker,
    pub(super) offer: TransferTransport,
    /// Whether the leader's log contradicts what is committed here.
    pub(super) contradicted: watch::Sender<bool>,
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
    pub fn id(&self) -> u64 {
        self.0.options.id
    }

    /// Replicates the entry to a majority, applies it locally and returns its outcome. Works only on the leader.
    ///
    /// # Errors
    ///
    /// [`Error::NotLeader`], [`Error::Unavailable`], [`Error::TooLarge`] or [`Error::Fatal`]. After any but
    /// [`Error::TooLarge`] the entry may still be applied later: whoever proposes it again must recognize it.
    pub async fn propose(&self, proposal: Bytes) -> Result<Bytes, Error> {
        let started = Instant::now();
        let outcome = self.write(proposal).await;
        metrics::proposed(started.elapsed(), &outcome);
        outcome
    }

    async fn write(&self, proposal: Bytes) -> Result<Bytes, Error> {
        let (expected, found) = (self.0.options.proposal_bytes, proposal.len());
        if found > expected {
            return Err(Error::TooLarge { expected, found });
        }
        let wait = self.0.options.proposal_timeout;
        let written = timeout(wait, Box::pin(self.0.raft.client_write(Proposal(proposal)))).await;
        let unavailable = Error::Unavailable { waited_millis: wait.as_millis() };
        match written.map_err(|_| unavailable)? {
            Ok(written) => Ok(written.data.0),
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
    pub fn proposal_bytes(&self) -> usize {
        self.0.options.proposal_bytes
    }

    /// Who leads, as far as this node knows. It may have changed already.
    pub fn leader(&self) -> Option<Leader> {
        self.0.leader.borrow().clone()
    }

    pub fn is_leader(&self) -> bool {
        self.0.leader.borrow().as_ref().is_some_and(|leader| leader.id == self.0.options.id)
    }

    /// Why this node must not sign entries now, if so: its clock is wrong, it declines leadership, too many members
    /// suspect it, it was rolled back, or it reaches no majority. Call this immediately before signing.
    pub fn unfit(&self) -> Option<CannotLeadReason> {
        self.unfit_with(None)
    }

    /// Like `unfit`, but also checks `last`, the latest timestamp among the unapplied entries.
    pub(super) fn unfit_with(&self, last: Option<Timestamp>) -> Option<CannotLeadReason> {
        let clock = self.0.clocks.unfit(last);
        let resting = || self.is_resting().then_some(CannotLeadReason::Resting);
        let suspected = || self.is_suspected().then_some(CannotLeadReason::Suspected);
        clock
            .or_else(resting)
            .or_else(suspected)
            .or_else(|| self.0.log.is_rolled_back().then_some(CannotLeadReason::SetBack))
            .or_else(|| self.is_cut_off().then_some(CannotLeadReason::CutOff))
    }

    /// Declines leadership for this duration, or until further notice if `None`. If this node leads, it transfers
    /// leadership.
    pub fn rest(&self, rest: Option<Duration>) {
        self.0.resting.send_replace(Some(rest.map(|rest| Instant::now() + rest)));
    }

    pub fn allow_leadership(&self) {
        self.0.resting.send_replace(None);
    }

    pub(super) fn is_resting(&self) -> bool {
        let resting = *self.0.resting.borrow();
        resting.is_some_and(|until| until.is_none_or(|until| until > Instant::now()))
    }

    /// Describes a problem with this node's clock or the leader's, as an alarm for operators. It says which clock is
    /// wrong if more than `f` others confirm that.
    pub fn clock_problem(&self) -> Option<String> {
        let (clocks, skew) = (&self.0.clocks, self.0.options.agreement.skew);
        let leader = self.leader().map(|leader| leader.id);
        if leader == Some(self.id()) {
            return self.unfit().map(|unfit| unfit.to_string());
        }
        let name = |member| self.0.grants.name(member);
        if let Some(away) = clocks.contradicted() {
            let others =
                away.iter().map(|(member, ahead)| format!("{}'s differs by {ahead:+} ms", name(*member)));
            let others = others.collect::<Vec<_>>().join(", ");
            return Some(format!(
                "this server's clock is wrong: {others}, and the allowed skew is {skew}; it does not vote until its \
                 clock is synchronized (NTP)"
            ));
        }
        let leader = leader.filter(|leader| clocks.doubts(*leader))?;
        let (ahead, leader) = (clocks.ahead(leader)?, name(leader));
        let wrong = if clocks.agreeing() > self.0.grants.faulty() + 1 {
            format!(
                "the clock of the leader {leader} is wrong: it differs by {ahead:+} ms from this server's and others'"
            )
        } else {
            format!("the clock of the leader {leader} differs by {ahead:+} ms from this server's")
        };
        Some(format!(
            "{wrong}, and the allowed skew is {skew}: this server does not vote; synchronize the clocks (NTP)"
        ))
    }

    /// Whether enough members' clocks differ from this node's to show that it is wrong.
    pub fn is_clock_wrong(&self) -> bool {
        self.0.clocks.contradicted().is_some()
    }

    /// Watches for future leader changes. The value becomes `None` when Raft stops.
    pub fn watch_leader(&self) -> watch::Receiver<Option<Leader>> {
        let mut leader = self.0.leader.clone();
        // A clone would count all changes since the start as new.
        leader.mark_unchanged();
        leader
    }

    /// Waits until Raft stops, after a shutdown or a fatal error that requires a restart. Logs the reason.
    pub async fn stopped(&self) {
        let mut leader = self.0.leader.clone();
        while leader.changed().await.is_ok() {}
        let metrics = self.0.raft.metrics();
        if let Err(reason) = &metrics.borrow().running_state {
            error!(%reason, "consensus has stopped");
        }
    }

    /// Whether this leader has heard from the member recently. `None` if this node does not lead, or is sending a
    /// snapshot, whose receiver may be silent meanwhile.
    pub fn hears(&self, member: u64) -> Option<bool> {
        let knows = self.is_leader() && self.0.sending.taken().is_none();
        knows.then(|| self.0.clocks.ahead(member).is_some())
    }

    /// The transport error of the last message to this member, if it failed.
    pub fn failure(&self, member: u64) -> Option<String> {
        self.0.failures.lock().get(&member).cloned()
    }

    /// Waits up to `patience` until every entry now in the log is applied or truncated. Returns whether that happened.
    pub async fn has_applied_all(&self, patience: Duration) -> bool {
        let end = self.0.raft.metrics().borrow().last_log_index;
        let applied = |now: &RaftMetrics<u64, Member>| {
            let applied = now.last_applied.map(|applied| applied.index);
            applied >= end || applied >= now.last_log_index
        };
        self.0.raft.wait(Some(patience)).metrics(applied, "all Raft log entries to be applied").await.is_ok()
    }

    /// Whether Raft responds within an election timeout. It is probed because its metrics may still look healthy after
    /// a fatal error.
    pub async fn is_healthy(&self) -> bool {
        let asked = timeout(self.0.options.election_max, self.read_state(|_| ())).await;
        matches!(asked, Ok(Ok(())))
    }

    /// When this node appended the entry that is now at `index`.
    ///
    /// # Errors
    ///
    /// As [`LogStore::first_seen`].
    pub fn first_seen(&self, index: u64) -> Result<Option<Timestamp>, log_store::Error> {
        self.0.log.first_seen(index)
    }

    /// Bootstraps the cluster with these members, keyed by ID, on first start. Every member may call this, with the
    /// same members. Does nothing if the cluster is already initialized.
    ///
    /// # Errors
    ///
    /// [`Error::Members`] if this node is not among them, or [`Error::Fatal`].
    pub async fn initialize(&self, members: BTreeMap<u64, Member>) -> Result<(), Error> {
        // openraft would log an error for what is every start but the first.
        let formed = self.0.raft.is_initialized().await.map_err(|error| Error::Fatal(error.to_string()))?;
        if formed {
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
    pub async fn shutdown(&self) {
        // It can only fail if Raft's task panicked, and then it has stopped.
        let _ = self.0.raft.shutdown().await;
    }

    pub(super) fn answer(&self, answer: &impl Encode, shown: Bytes) -> Result<Bytes, PeerMessageError> {
        let front = MessageHeader { time: self.0.clocks.now(), shown };
        Ok(front.before(&message::encode(answer)?)?)
    }

    /// This node's vote and its last known committed position.
    pub(super) async fn standing(&self) -> Result<(Vote, Option<LogId>), PeerMessageError> {
        self.read_state(|state| (*state.vote_ref(), state.committed)).await
    }

    /// Like openraft's `with_raft_state`, which logs an error whenever the caller gives up or the server shuts down.
    pub(super) async fn read_state<T: Send + 'static>(
        &self,
        read: impl FnOnce(&RaftState<u64, Member, RaftInstant>) -> T + Send + 'static,
    ) -> Result<T, PeerMessageError> {
        let (answer, answered) = oneshot::channel();
        self.0.raft.external_request(move |state| drop(answer.send(read(state))));
        answered.await.map_err(|_| PeerMessageError::Fatal("the Raft task has ended".into()))
    }

    /// Why this node neither votes in elections nor leads, if so: its ledger was lost, and it may have forgotten
    /// entries that it acknowledged.
    pub fn recovering(&self) -> Option<String> {
        let lost = *self.0.lost.borrow();
        lost.map(|lost| {
            let applied = self.status().applied_index;
            format!(
                "this server's ledger (state machine) was lost and is being restored from a snapshot: at entry \
                 {applied} of {}",
                lost.index
            )
        })
    }

    /// Why this node no longer votes in elections, if so.
    pub fn barred(&self) -> Option<String> {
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
pub(super) async fn in_turn<T>(turn: Option<MutexGuard<'_, ()>>, asked: impl Future<Output = T>) -> T {
    // It is asked when this is polled for the first time.
    let (answer, ()) = tokio::join!(biased; asked, async { drop(turn) });
    answer
}

/// Publishes the current leader, until Raft stops or all receivers are dropped.
pub(super) async fn follow_leader(
    mut raft: watch::Receiver<RaftServerMetrics<u64, Member>>,
    mut unheard: watch::Receiver<Option<(u64, u64)>>,
    leaders: watch::Sender<Option<Leader>>,
) {
    let mut last = None;
    loop {
        let (now, term) = {
            let metrics = raft.borrow_and_update();
            let leader = metrics.current_leader.map(|id| {
                let member = metrics.membership_config.membership().get_node(&id).cloned();
                Leader { id, member }
            });
            (leader, metrics.vote.leader_id.term)
        };
        if let Some(leader) = &now {
            let followed = Some((leader.id, term));
            // The first since the start is no other.
            if last.is_some() && last != followed {
                metrics::leader_changed();
            }
            last = followed;
        }
        // Raft goes on believing in a leader until another stands.
        let silent = *unheard.borrow_and_update();
        let now = now.filter(|leader| silent != Some((leader.id, term)));
        leaders.send_if_modified(|leader| {
            let changed = *leader != now;
            *leader = now;
            changed
        });
        tokio::select! {
            changed = raft.changed() => if changed.is_err() { break },
            Ok(()) = unheard.changed() => {}
            () = leaders.closed() => return,
        }
    }
    leaders.send_replace(None);
}
