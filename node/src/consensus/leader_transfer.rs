//! Leadership transfer: the leader names a successor, which is elected immediately.
//!
//! # Specification
//!
//! openraft has no leadership transfer, and its followers grant no vote while they hear the leader. Stepping down would
//! cost as much as a crash. Instead:
//!
//! 1. The leader stops proposing, and waits until a member has its whole log and all of it is applied.
//! 2. It signs a [`Transfer`](fairpost_proto::leader_transfer) for that member and the current term. The member accepts
//!    only if it is eligible and up to date, and then starts an election. Otherwise the next member is asked.
//! 3. The member attaches the transfer to its vote requests. The signer and its followers waive the lease, and vote by
//!    the usual rules.
//!
//! Requests that arrive meanwhile wait on the members that received them, and go to the new leader. If nobody accepts,
//! or too many members run a version without transfers, the old leader goes silent and another is elected.
//!
//! # Guarantees
//!
//! - A transfer is valid for one election: the term and successor are signed, and members with another leader or term
//!   ignore it (test `a_transfer_names_one_successor_and_term`).
//! - So a Byzantine leader can only end its own term, as it could by going silent, and a Byzantine successor can start
//!   one election. `f` of them cannot evade suspicion by passing leadership around: a member that transferred it can be
//!   named again only after the time in which each of the others would have been suspected ([`Passed`]; test
//!   `liars_do_not_pass_the_lead_round`).
//!
//! # Cost
//!
//! With four servers and four clients on two busy cores, the slowest mail during a transfer took 0.20 to 0.28 s to
//! open, instead of 0.2 s.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::BoxFuture;
use openraft::metrics::RaftMetrics;
use openraft::{Snapshot, SnapshotMeta};
use parking_lot::Mutex;
use tokio::time::timeout;
use tracing::{info, warn};

use super::codec::Reader;
use super::handle::{PeerMessageError, RaftHandle};
use super::message::{self, ElectionRequest, ElectionResponse, MessageHeader};
use super::message_filter;
use super::signed_election_votes;
use super::snapshot::SnapshotData;
use super::step_down::UnappliedLogEntries;
use super::transport;
use super::types::{Member, Vote};

/// Why a leadership transfer failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LeaderTransferError {
    #[error("this server is not the leader")]
    NotLeader,
    /// The members that were asked declined or did not answer.
    #[error("{0}")]
    By(String),
}

/// Sends a leadership transfer request to a member.
pub(super) type TransferTransport =
    Arc<dyn Fn(u64, Bytes) -> BoxFuture<'static, Result<Bytes, transport::Error>> + Send + Sync>;

/// The leadership transfers that this node has received or seen. Clones share state.
#[derive(Clone)]
pub(super) struct TransferTracker(Arc<Inner>);

struct Inner {
    /// The transfer that names this node, and the term in which it may be elected.
    own: Mutex<Option<(u64, Bytes)>>,
    passed: Mutex<Passed>,
}

impl TransferTracker {
    /// `faulty` is `f`.
    pub(super) fn new(faulty: usize) -> Self {
        Self(Arc::new(Inner { own: Mutex::default(), passed: Mutex::new(Passed::new(faulty)) }))
    }

    /// Builds the attachment of a vote request in this term: the grants, which may be empty, followed by the transfer
    /// that names this node, if any.
    pub(super) fn shown(&self, term: u64, grants: Bytes) -> Bytes {
        match &*self.0.own.lock() {
            Some((of, transfer)) if *of == term => {
                let list = if grants.is_empty() { &signed_election_votes::NONE[..] } else { &grants[..] };
                [list, transfer].concat().into()
            }
            _ => grants,
        }
    }
}

/// Splits a vote request's attachment into the grants and the transfer. Either may be empty.
pub(super) fn parted(shown: &Bytes) -> (Bytes, Bytes) {
    let mut reader = Reader::new(shown.clone());
    match signed_election_votes::read_list(&mut reader) {
        Ok(_) => (shown.slice(..reader.position()), reader.rest()),
        Err(_) => (shown.clone(), Bytes::new()),
    }
}

/// When each member last transferred leadership.
struct Passed {
    faulty: usize,
    members: BTreeMap<u64, Instant>,
}

impl Passed {
    /// `faulty` is `f`.
    const fn new(faulty: usize) -> Self {
        Self { faulty, members: BTreeMap::new() }
    }

    /// This member has named a successor.
    fn pass(&mut self, leader: u64, now: Instant) {
        self.members.insert(leader, now);
    }

    /// Whether this member may be named as successor. `patience` is the progress timeout.
    fn may_follow(&self, successor: u64, patience: Duration, now: Instant) -> bool {
        // One alone would have to pass it to an honest member.
        let others = u32::try_from(self.faulty.saturating_sub(1)).unwrap_or(u32::MAX);
        let pause = patience.saturating_mul(2).saturating_mul(others);
        self.members.get(&successor).is_none_or(|passed| now.saturating_duration_since(*passed) >= pause)
    }
}

impl RaftHandle {
    /// Declines leadership for the duration `rest`, and transfers it to `to`, or else to the most up-to-date member.
    /// Returns the new leader, or `None` if nobody accepted: this node then goes silent, and another is elected. If
    /// `to` does not accept, this node remains the leader.
    ///
    /// # Errors
    ///
    /// If this node does not lead, or `to` does not accept leadership.
    pub async fn step_down(
        &self,
        rest: Duration,
        to: Option<u64>,
    ) -> Result<Option<u64>, LeaderTransferError> {
        let _turn = self.inner().handing.lock().await;
        if !self.is_leader() {
            return Err(LeaderTransferError::NotLeader);
        }
        self.rest(Some(rest));
        match (self.pass_on(to).await, to) {
            (Ok(leader), _) => Ok(Some(leader)),
            (Err(declined @ LeaderTransferError::By(_)), Some(_)) => {
                self.allow_leadership();
                Err(declined)
            }
            (Err(_), _) => Ok(None),
        }
    }

    /// Gives up leadership before a shutdown. Returns when another member leads, or nobody has accepted.
    pub async fn retire(&self) {
        self.rest(None);
        let _ = self.hand_over().await;
    }

    /// Transfers leadership to the most up-to-date member, if this node currently declines to lead. Returns the new
    /// leader.
    pub(super) async fn hand_over(&self) -> Result<u64, LeaderTransferError> {
        let _turn = self.inner().handing.lock().await;
        if self.is_resting() { self.pass_on(None).await } else { Err(LeaderTransferError::NotLeader) }
    }

    async fn pass_on(&self, to: Option<u64>) -> Result<u64, LeaderTransferError> {
        let stopped = |refusal: PeerMessageError| LeaderTransferError::By(refusal.to_string());
        let vote = self.followed_since().await.map_err(stopped)?.vote;
        if !vote.committed || vote.leader_id.node_id != self.id() {
            return Err(LeaderTransferError::NotLeader);
        }
        let mut declined = Vec::new();
        let successors = to.map_or_else(|| self.successors(), |to| vec![to]);
        let asked = async {
            for successor in successors {
                match self.offer(successor, vote).await {
                    Ok(leader) => return Some(leader),
                    Err(problem) => {
                        let name = self.inner().grants.name(successor);
                        warn!(successor = name, %problem, "failed to transfer leadership to a member");
                        declined.push(format!("{name} did not accept leadership: {problem}"));
                    }
                }
            }
            None
        };
        match timeout(self.options().election_max * 2, asked).await {
            Ok(Some(leader)) => {
                info!(leader = self.inner().grants.name(leader), "leadership transferred");
                Ok(leader)
            }
            _ if declined.is_empty() => {
                Err(LeaderTransferError::By("no other member is available to become leader".into()))
            }
            _ => Err(LeaderTransferError::By(declined.join("; "))),
        }
    }

    /// The eligible successors, most up-to-date first.
    fn successors(&self) -> Vec<u64> {
        let inner = self.inner();
        let all = inner.grants.others(self.id());
        let matched = self.raft().metrics().borrow().replication.clone().unwrap_or_default();
        let there = |id: &u64| {
            inner.clocks.ahead(*id).is_some() && !inner.clocks.doubts(*id) && self.failure(*id).is_none()
        };
        let mut there: Vec<u64> = all.into_keys().filter(there).collect();
        // Members are usually restarted in their order, one after the other: whoever comes before this one has been.
        let before = |id: u64| (self.id().wrapping_sub(id)) % (1 << 32);
        let lacks = |id: u64| std::cmp::Reverse(matched.get(&id).copied().flatten().map(|id| id.index));
        there.sort_by_key(|id| (lacks(*id), before(*id)));
        there
    }

    /// Waits until this member has the whole log, then asks it to start an election. Returns the new leader.
    async fn offer(&self, to: u64, vote: Vote) -> Result<u64, String> {
        let (inner, lease) = (self.inner(), self.options().lease());
        let level = |now: &RaftMetrics<u64, Member>| {
            let there = now.replication.as_ref().and_then(|all| all.get(&to).copied().flatten());
            let applied = now.last_applied.map(|applied| applied.index);
            there.map(|there| there.index) == now.last_log_index && applied == now.last_log_index
        };
        let waited = self
            .raft()
            .wait(Some(lease))
            .metrics(level, "the next leader to have the complete Raft log")
            .await;
        waited.map_err(|_| {
            "the member chosen as the next leader is missing Raft log entries, or does not \
            answer"
                .to_owned()
        })?;

        let offer = ElectionRequest { vote, last_log_id: self.last_log_id() };
        let transfer = inner.grants.transfer(to, vote.leader_id.term).map_err(|error| error.to_string())?;
        let front = MessageHeader { time: inner.clocks.now(), shown: transfer };
        let message = message::encode(&offer).and_then(|offer| front.before(&offer));
        let message = message.map_err(|error| error.to_string())?;
        match timeout(lease, (inner.offer)(to, message)).await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => return Err(error.to_string()),
            Err(_) => return Err("the member chosen as the next leader did not answer in time".into()),
        }
        let mut leader = self.watch_leader();
        let other = leader.wait_for(|leader| leader.as_ref().is_some_and(|leader| leader.id != self.id()));
        match timeout(lease, other).await {
            Ok(Ok(leader)) => {
                leader.as_ref().map(|leader| leader.id).ok_or_else(|| "there is no leader".into())
            }
            _ => Err("the member chosen as the next leader was not elected in time".into()),
        }
    }

    /// Handles a leadership transfer from the authenticated leader `from`: starts an election immediately.
    ///
    /// # Errors
    ///
    /// If this node cannot accept leadership, or Raft has stopped.
    pub async fn take_lead(&self, from: u64, request: Bytes) -> Result<Bytes, PeerMessageError> {
        let (front, request) = MessageHeader::split(request)?;
        let request: ElectionRequest = message::decode(request)?;
        message_filter::check_offer(from, &request)?;
        let (own, term) = (self.id(), request.vote.leader_id.term);
        if self.followed_since().await?.vote != request.vote {
            return Err(PeerMessageError::NoLead(
                "the member chosen as the next leader does not follow the current leader".into(),
            ));
        }
        self.inner().grants.check_transfer(from, term, own, &front.shown)?;
        if let Some(reason) = self.bars_from_lead(&mut UnappliedLogEntries::default()) {
            return Err(PeerMessageError::NoLead(reason));
        }
        if request.last_log_id > self.last_log_id() {
            return Err(PeerMessageError::NoLead(
                "the member chosen as the next leader is missing Raft log entries".into(),
            ));
        }
        let next = term.saturating_add(1);
        *self.inner().transfers.0.own.lock() = Some((next, front.shown));
        info!(term = next, "the leader is transferring leadership to this server: starting an election");
        let called = self.raft().trigger().elect().await;
        called.map_err(|error| PeerMessageError::Fatal(error.to_string()))?;
        let answer = ElectionResponse { vote: Vote::new(next, own), vote_granted: true, last_log_id: None };
        self.answer(&answer, Bytes::new())
    }

    /// Whether `transfer` proves that the current leader, whose vote is `held`, has named this candidate as its
    /// successor.
    pub(super) fn is_named(&self, held: &Vote, request: &ElectionRequest, transfer: &Bytes) -> bool {
        let (leader, candidate) = (held.leader_id, request.vote.leader_id);
        let inner = self.inner();
        held.committed
            && candidate.term == leader.term.saturating_add(1)
            && !transfer.is_empty()
            && request.last_log_id >= self.last_log_id()
            && inner.grants.check_transfer(leader.node_id, leader.term, candidate.node_id, transfer).is_ok()
            && inner.transfers.0.passed.lock().may_follow(
                candidate.node_id,
                self.progress_timeout(),
                Instant::now(),
            )
    }

    /// Makes Raft stop following the leader of `held`, which has named the candidate of `vote` as its successor.
    /// Otherwise Raft would grant no vote during the lease.
    pub(super) async fn release_leader(&self, held: &Vote, vote: Vote) -> Result<(), PeerMessageError> {
        self.inner().transfers.0.passed.lock().pass(held.leader_id.node_id, Instant::now());
        // openraft takes up the vote of whoever sends it a snapshot, and installs none that has nothing new.
        let nothing = Snapshot { meta: SnapshotMeta::default(), snapshot: Box::new(SnapshotData::Nothing) };
        let answer = Box::pin(self.raft().install_full_snapshot(vote, nothing)).await;
        answer.map(drop).map_err(|error| PeerMessageError::Fatal(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn liars_do_not_pass_the_lead_round() {
        let (start, patience) = (Instant::now(), Duration::from_secs(3));
        for faulty in 2..=5_u32 {
            let mut passed = Passed::new(faulty as usize);
            // Each keeps it for just less than it takes to be suspected.
            let mut now = start;
            for liar in 0..u64::from(faulty) {
                assert!(passed.may_follow(liar, patience, now), "{liar} of {faulty}");
                now += patience;
                passed.pass(liar, now);
            }
            assert!(!passed.may_follow(0, patience, now), "of {faulty}");
            assert!(passed.may_follow(0, patience, now + patience * 2 * faulty), "not for ever");
        }
        let mut passed = Passed::new(1);
        passed.pass(0, start);
        assert!(passed.may_follow(0, patience, start), "one liar passes it to an honest member");
    }
}
