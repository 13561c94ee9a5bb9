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
//!   named again only after the time in which each of the others would have been suspected ([`TransferHistory`]; test
//!   `byzantine_members_cannot_rotate_leadership`).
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
pub(crate) enum LeaderTransferError {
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
    received_transfer: Mutex<Option<(u64, Bytes)>>,
    history: Mutex<TransferHistory>,
}

impl TransferTracker {
    pub(super) fn new(max_faulty: usize) -> Self {
        Self(Arc::new(Inner {
            received_transfer: Mutex::default(),
            history: Mutex::new(TransferHistory::new(max_faulty)),
        }))
    }

    /// Builds the attachment of a vote request in this term: the grants, which may be empty, followed by the transfer
    /// that names this node, if any.
    pub(super) fn vote_attachment(&self, term: u64, grants: Bytes) -> Bytes {
        match &*self.0.received_transfer.lock() {
            Some((transfer_term, transfer)) if *transfer_term == term => {
                let list = if grants.is_empty() {
                    &signed_election_votes::EMPTY_GRANT_LIST[..]
                } else {
                    &grants[..]
                };
                [list, transfer].concat().into()
            }
            _ => grants,
        }
    }
}

/// Splits a vote request's attachment into the grants and the transfer. Either may be empty.
pub(super) fn split_attachment(attachment: &Bytes) -> (Bytes, Bytes) {
    let mut reader = Reader::new(attachment.clone());
    match signed_election_votes::read_list(&mut reader) {
        Ok(_) => (attachment.slice(..reader.position()), reader.take_remaining()),
        Err(_) => (attachment.clone(), Bytes::new()),
    }
}

/// When each member last transferred leadership.
struct TransferHistory {
    max_faulty: usize,
    last_transfer_at: BTreeMap<u64, Instant>,
}

impl TransferHistory {
    const fn new(max_faulty: usize) -> Self {
        Self { max_faulty, last_transfer_at: BTreeMap::new() }
    }

    /// Records that `leader` has named a successor.
    fn record_transfer(&mut self, leader: u64, now: Instant) {
        self.last_transfer_at.insert(leader, now);
    }

    /// Whether `successor` may be named, given when it last transferred leadership itself.
    fn may_be_successor(&self, successor: u64, progress_timeout: Duration, now: Instant) -> bool {
        // The cooldown keeps Byzantine members from evading suspicion by rotating leadership. A single one has no
        // accomplice, so there is no cooldown if `f` is 1.
        let accomplices = u32::try_from(self.max_faulty.saturating_sub(1)).unwrap_or(u32::MAX);
        let cooldown = progress_timeout.saturating_mul(2).saturating_mul(accomplices);
        self.last_transfer_at
            .get(&successor)
            .is_none_or(|transferred_at| now.saturating_duration_since(*transferred_at) >= cooldown)
    }
}

impl RaftHandle {
    /// Declines leadership for `duration`, and transfers it to `to`, or else to the most up-to-date member.
    /// Returns the new leader, or `None` if nobody accepted: this node then goes silent, and another is elected. If
    /// `to` does not accept, this node remains the leader.
    ///
    /// # Errors
    ///
    /// If this node does not lead, or `to` does not accept leadership.
    pub(crate) async fn step_down(
        &self,
        duration: Duration,
        to: Option<u64>,
    ) -> Result<Option<u64>, LeaderTransferError> {
        let _guard = self.inner().transfer_lock.lock().await;
        if !self.is_leader() {
            return Err(LeaderTransferError::NotLeader);
        }
        self.decline_leadership(Some(duration));
        match (self.transfer_leadership(to).await, to) {
            (Ok(leader), _) => Ok(Some(leader)),
            (Err(refusal @ LeaderTransferError::By(_)), Some(_)) => {
                self.allow_leadership();
                Err(refusal)
            }
            (Err(_), _) => Ok(None),
        }
    }

    /// Gives up leadership before a shutdown. Returns when another member leads, or nobody has accepted.
    pub(crate) async fn retire(&self) {
        self.decline_leadership(None);
        let _ = self.transfer_if_declining().await;
    }

    /// Transfers leadership to the most up-to-date member, if this node currently declines to lead. Returns the new
    /// leader.
    pub(super) async fn transfer_if_declining(&self) -> Result<u64, LeaderTransferError> {
        let _guard = self.inner().transfer_lock.lock().await;
        if self.declines_leadership() {
            self.transfer_leadership(None).await
        } else {
            Err(LeaderTransferError::NotLeader)
        }
    }

    /// Offers leadership to `to`, or else to each eligible member in turn. Returns the new leader, or the members'
    /// reasons for refusing.
    async fn transfer_leadership(&self, to: Option<u64>) -> Result<u64, LeaderTransferError> {
        let to_transfer_error = |error: PeerMessageError| LeaderTransferError::By(error.to_string());
        let vote = self.last_leader_contact().await.map_err(to_transfer_error)?.vote;
        if !vote.committed || vote.leader_id.node_id != self.id() {
            return Err(LeaderTransferError::NotLeader);
        }
        let mut refusals = Vec::new();
        let successors = to.map_or_else(|| self.successors(), |to| vec![to]);
        let try_successors = async {
            for successor in successors {
                match self.offer_leadership(successor, vote).await {
                    Ok(leader) => return Some(leader),
                    Err(problem) => {
                        let name = self.inner().vote_tracker.name(successor);
                        warn!(successor = name, %problem, "failed to transfer leadership to a member");
                        refusals.push(format!("{name} did not accept leadership: {problem}"));
                    }
                }
            }
            None
        };
        match timeout(self.options().election_max * 2, try_successors).await {
            Ok(Some(leader)) => {
                info!(leader = self.inner().vote_tracker.name(leader), "leadership transferred");
                Ok(leader)
            }
            _ if refusals.is_empty() => {
                Err(LeaderTransferError::By("no other member is available to become leader".into()))
            }
            _ => Err(LeaderTransferError::By(refusals.join("; "))),
        }
    }

    /// The eligible successors, most up-to-date first.
    fn successors(&self) -> Vec<u64> {
        let inner = self.inner();
        let peers = inner.vote_tracker.other_members(self.id());
        let matched = self.raft().metrics().borrow().replication.clone().unwrap_or_default();
        let is_healthy = |id: &u64| {
            inner.clocks.offset_millis(*id).is_some()
                && !inner.clocks.exceeds_skew(*id)
                && self.failure(*id).is_none()
        };
        let mut successors: Vec<u64> = peers.into_keys().filter(is_healthy).collect();
        // A rolling restart usually goes by ascending ID, so prefer the preceding member: it has been restarted
        // already.
        let distance_back = |id: u64| (self.id().wrapping_sub(id)) % (1 << 32);
        let longest_log_first =
            |id: u64| std::cmp::Reverse(matched.get(&id).copied().flatten().map(|id| id.index));
        successors.sort_by_key(|id| (longest_log_first(*id), distance_back(*id)));
        successors
    }

    /// Waits until `successor` has the whole log, then asks it to start an election. Returns the new leader.
    async fn offer_leadership(&self, successor: u64, vote: Vote) -> Result<u64, String> {
        let inner = self.inner();
        let lease = self.options().lease();
        let is_caught_up = |metrics: &RaftMetrics<u64, Member>| {
            let matched =
                metrics.replication.as_ref().and_then(|progress| progress.get(&successor).copied().flatten());
            let applied = metrics.last_applied.map(|applied| applied.index);
            matched.map(|matched| matched.index) == metrics.last_log_index
                && applied == metrics.last_log_index
        };
        let catch_up = self
            .raft()
            .wait(Some(lease))
            .metrics(is_caught_up, "the next leader to have the complete Raft log")
            .await;
        catch_up.map_err(|_| {
            "the member chosen as the next leader is missing Raft log entries, or does not \
            answer"
                .to_owned()
        })?;

        let offer = ElectionRequest { vote, last_log_id: self.last_log_id() };
        let transfer = inner
            .vote_tracker
            .sign_transfer(successor, vote.leader_id.term)
            .map_err(|error| error.to_string())?;
        let header = MessageHeader { time: inner.clocks.now(), shown: transfer };
        let message = message::encode(&offer).and_then(|offer| header.before(&offer));
        let message = message.map_err(|error| error.to_string())?;
        match timeout(lease, (inner.send_transfer)(successor, message)).await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => return Err(error.to_string()),
            Err(_) => return Err("the member chosen as the next leader did not answer in time".into()),
        }
        let mut leader = self.watch_leader();
        let new_leader =
            leader.wait_for(|leader| leader.as_ref().is_some_and(|leader| leader.id != self.id()));
        match timeout(lease, new_leader).await {
            Ok(Ok(leader)) => {
                leader.as_ref().map(|leader| leader.id).ok_or_else(|| "there is no leader".into())
            }
            _ => Err("the member chosen as the next leader was not elected in time".into()),
        }
    }

    /// Handles a leadership transfer from the authenticated leader `from`: starts an election immediately. The signed
    /// transfer is the header's attachment (`shown`).
    ///
    /// # Errors
    ///
    /// If this node cannot accept leadership, or Raft has stopped.
    pub(crate) async fn take_lead(&self, from: u64, request: Bytes) -> Result<Bytes, PeerMessageError> {
        let (header, request) = MessageHeader::split(request)?;
        let request: ElectionRequest = message::decode(request)?;
        message_filter::check_transfer_request(from, &request)?;
        let own_id = self.id();
        let term = request.vote.leader_id.term;
        if self.last_leader_contact().await?.vote != request.vote {
            return Err(PeerMessageError::NoLead(
                "the member chosen as the next leader does not follow the current leader".into(),
            ));
        }
        self.inner().vote_tracker.check_transfer(from, term, own_id, &header.shown)?;
        if let Some(reason) = self.ineligibility_reason(&mut UnappliedLogEntries::default()) {
            return Err(PeerMessageError::NoLead(reason));
        }
        if request.last_log_id > self.last_log_id() {
            return Err(PeerMessageError::NoLead(
                "the member chosen as the next leader is missing Raft log entries".into(),
            ));
        }
        let next_term = term.saturating_add(1);
        *self.inner().transfers.0.received_transfer.lock() = Some((next_term, header.shown));
        info!(term = next_term, "the leader is transferring leadership to this server: starting an election");
        let result = self.raft().trigger().elect().await;
        result.map_err(|error| PeerMessageError::Fatal(error.to_string()))?;
        let response =
            ElectionResponse { vote: Vote::new(next_term, own_id), vote_granted: true, last_log_id: None };
        self.encode_response(&response, Bytes::new())
    }

    /// Whether `transfer` proves that the current leader has named the request's candidate as its successor.
    pub(super) fn is_named_successor(
        &self,
        current_vote: &Vote,
        request: &ElectionRequest,
        transfer: &Bytes,
    ) -> bool {
        let (leader, candidate) = (current_vote.leader_id, request.vote.leader_id);
        let inner = self.inner();
        current_vote.committed
            && candidate.term == leader.term.saturating_add(1)
            && !transfer.is_empty()
            && request.last_log_id >= self.last_log_id()
            && inner
                .vote_tracker
                .check_transfer(leader.node_id, leader.term, candidate.node_id, transfer)
                .is_ok()
            && inner.transfers.0.history.lock().may_be_successor(
                candidate.node_id,
                self.progress_timeout(),
                Instant::now(),
            )
    }

    /// Makes Raft stop following the current leader, which has named the candidate as its successor.
    /// Otherwise Raft would grant no vote during the lease.
    pub(super) async fn waive_leader_lease(
        &self,
        current_vote: &Vote,
        candidate_vote: Vote,
    ) -> Result<(), PeerMessageError> {
        self.inner()
            .transfers
            .0
            .history
            .lock()
            .record_transfer(current_vote.leader_id.node_id, Instant::now());
        self.adopt_vote(candidate_vote).await
    }

    /// Makes Raft adopt another node's vote, if that is higher than its own.
    pub(super) async fn adopt_vote(&self, vote: Vote) -> Result<(), PeerMessageError> {
        // openraft adopts the vote of a snapshot's sender despite the lease, and does not install an empty snapshot.
        let empty_snapshot =
            Snapshot { meta: SnapshotMeta::default(), snapshot: Box::new(SnapshotData::Nothing) };
        let response = Box::pin(self.raft().install_full_snapshot(vote, empty_snapshot)).await;
        response.map(drop).map_err(|error| PeerMessageError::Fatal(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byzantine_members_cannot_rotate_leadership() {
        let (start, timeout) = (Instant::now(), Duration::from_secs(3));
        for faulty in 2..=5_u32 {
            let mut transfers = TransferHistory::new(faulty as usize);
            // Each Byzantine member transfers the leadership just before it would be suspected.
            let mut now = start;
            for byzantine in 0..u64::from(faulty) {
                assert!(transfers.may_be_successor(byzantine, timeout, now), "{byzantine} of {faulty}");
                now += timeout;
                transfers.record_transfer(byzantine, now);
            }
            assert!(!transfers.may_be_successor(0, timeout, now), "a cooldown applies with f = {faulty}");
            assert!(transfers.may_be_successor(0, timeout, now + timeout * 2 * faulty), "the cooldown ends");
        }
        let mut transfers = TransferHistory::new(1);
        transfers.record_transfer(0, start);
        assert!(transfers.may_be_successor(0, timeout, start), "with f = 1 there is no cooldown");
    }
}
