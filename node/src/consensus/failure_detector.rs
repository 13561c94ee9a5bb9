//! The failure detector: wraps the pure [`leader_suspicion`](super::leader_suspicion) and
//! [`election_limits`](super::election_limits) with a clock and keys.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use fairpost_proto::cose::Signed;
use fairpost_proto::leader_suspicion;
use openraft::ServerState;
use parking_lot::Mutex;
use tokio::sync::watch;
use tracing::{debug, info, warn};

use super::election_limits::{CandidateRateLimiter, TermIncreaseLimiter};
use super::handle::RaftHandle;
use super::leader_suspicion::{LeadershipBanReason, SuspicionTracker};
use super::message_filter::RaftProtocolViolation;
use super::metrics;
use super::signed_election_votes::VoterSet;
use super::types::{LogId, Vote};

/// The most suspicions that are accepted in one call: more than any view has members.
pub const MAX_SUSPICIONS: usize = 64;

struct Inner {
    own_id: u64,
    voters: VoterSet,
    suspicions: Mutex<SuspicionTracker>,
    candidate_limiter: Mutex<CandidateRateLimiter>,
    term_limiter: Mutex<TermIncreaseLimiter>,
    suspicion_notifier: watch::Sender<()>,
}

/// Tracks which members may lead, get votes or raise the term. Clones share state.
#[derive(Clone)]
pub(super) struct FailureDetector(Arc<Inner>);

impl FailureDetector {
    pub(super) fn new(own_id: u64, voters: VoterSet, election_min: Duration, election_max: Duration) -> Self {
        let max_faulty = voters.max_faulty();
        Self(Arc::new(Inner {
            own_id,
            voters,
            suspicions: Mutex::new(SuspicionTracker::new(max_faulty, election_max)),
            candidate_limiter: Mutex::new(CandidateRateLimiter::new(election_min, election_max)),
            term_limiter: Mutex::new(TermIncreaseLimiter::new(max_faulty, election_max)),
            suspicion_notifier: watch::Sender::new(()),
        }))
    }

    /// Checks that this elected leader's messages may be accepted.
    pub(super) fn check_leader(&self, leader: u64, term: u64) -> Result<(), RaftProtocolViolation> {
        let is_self = leader == self.0.own_id;
        let mut suspicions = self.0.suspicions.lock();
        let deposed_before = suspicions.deposed_count();
        let result = suspicions.check_leader(leader, term, !is_self, Instant::now());
        let is_newly_deposed = suspicions.deposed_count() > deposed_before;
        drop(suspicions);
        if is_newly_deposed {
            metrics::leader_replaced();
            warn!(
                leader,
                term,
                "too many members suspect the leader of being faulty: no longer following it in this term"
            );
        }
        result.map_err(|reason| ban_violation(leader, term, reason))
    }

    /// Whether the leader of this term would be refused.
    pub(super) fn rejects_leader(&self, leader: u64, term: u64) -> bool {
        self.0.suspicions.lock().rejects_leader(leader, term, Instant::now())
    }

    /// Records that a message from this leader was accepted.
    pub(super) fn record_leader(&self, leader: u64) {
        self.0.candidate_limiter.lock().record_leader(leader);
    }

    /// Checks that `candidate` is neither convicted of misconduct nor banned as a recently deposed leader.
    pub(super) fn check_candidate(&self, candidate: u64, term: u64) -> Result<(), RaftProtocolViolation> {
        let result = self.0.suspicions.lock().check_candidate(candidate, Instant::now());
        result.map_err(|reason| ban_violation(candidate, term, reason))
    }

    pub(super) fn check_rate_limit(&self, candidate: u64) -> Result<(), RaftProtocolViolation> {
        let result = self.0.candidate_limiter.lock().check(candidate, Instant::now());
        result.map_err(|remaining| RaftProtocolViolation::TooSoon {
            node: candidate,
            left_millis: remaining.as_millis(),
        })
    }

    /// Records a vote granted to `candidate` in a new term.
    pub(super) fn record_vote(&self, candidate: u64) {
        self.0.candidate_limiter.lock().record_vote(candidate, Instant::now());
    }

    /// Records that `candidate` requested a vote while this node follows a leader.
    pub(super) fn record_vote_request(&self, candidate: u64, term: u64) {
        self.0.suspicions.lock().record_vote_request(candidate, term, Instant::now());
    }

    /// Validates a higher vote in a member's response, and returns the vote to pass to openraft: always a candidate's,
    /// never an elected leader's.
    pub(super) fn accept_term(
        &self,
        member: u64,
        vote: &Vote,
        is_sending_snapshot: bool,
    ) -> Result<Vote, RaftProtocolViolation> {
        let (term, node) = (vote.leader_id.term, vote.leader_id.node_id);
        if node == self.0.own_id {
            return Err(RaftProtocolViolation::Claimed { term, node: member });
        }
        let now = Instant::now();
        // If leaders were deposed recently, the cluster may need `member` to rejoin, which outweighs the snapshot.
        let protect_snapshot = is_sending_snapshot && !self.0.suspicions.lock().has_deposed_recently(now);
        if !self.0.term_limiter.lock().accept_term(member, (term, node), protect_snapshot, now) {
            return Err(RaftProtocolViolation::Claimed { term, node: member });
        }
        Ok(Vote::new(term, node))
    }

    /// Verifies and stores signed suspicions. `current_leader` is the current leader and its term.
    fn add_suspicions(
        &self,
        suspicions: &[Vec<u8>],
        current_leader: Option<(u64, u64)>,
    ) -> Result<(), leader_suspicion::Error> {
        let voters = &self.0.voters;
        let mut has_new = false;
        for bytes in suspicions.iter().take(MAX_SUSPICIONS) {
            if self.0.suspicions.lock().contains(bytes) {
                continue;
            }
            let (author, suspect, term) = voters.verify_suspicion(&Signed::parse(bytes)?)?;
            if self.0.suspicions.lock().insert(author, suspect, term, Bytes::copy_from_slice(bytes)) {
                if current_leader == Some((suspect, term)) {
                    info!(by = author, suspect, term, "a member suspects the leader of being faulty");
                } else {
                    // Log at debug level only: a member can sign any number of suspicions, for ever later terms.
                    debug!(
                        by = author,
                        suspect,
                        term,
                        "received a complaint about a faulty leader, but this server does not know the \
                         accused member as the leader of that Raft term"
                    );
                }
                metrics::count_suspicion(voters.name(author), voters.name(suspect));
                has_new = true;
            }
        }
        if has_new {
            self.0.suspicion_notifier.send_replace(());
        }
        Ok(())
    }
}

fn ban_violation(node: u64, term: u64, reason: LeadershipBanReason) -> RaftProtocolViolation {
    match reason {
        LeadershipBanReason::Convicted => RaftProtocolViolation::Convicted { node },
        LeadershipBanReason::Suspected { accuser_count: found } => {
            RaftProtocolViolation::Suspected { node, term, found }
        }
        LeadershipBanReason::Deposed { remaining } => {
            RaftProtocolViolation::Dropped { node, left_millis: remaining.as_millis() }
        }
    }
}

/// Whether the violation proves the leader Byzantine: no honest leader commits it, whatever its state or this node's.
///
/// The message alone shows a gap in the log, terms that decrease or exceed the leader's, numbers above the maximum, a
/// membership other than the view's, and entries falsely attributed to other leaders. A conflict with the `committed`
/// log counts only if this leader wrote those entries in this very term, so that it cannot have a different log.
/// Otherwise an earlier leader may have lied to this node about what was committed. A timestamp ahead of this node's
/// clock may be the clock's fault.
fn proves_byzantine(vote: &Vote, violation: &RaftProtocolViolation, committed: Option<&LogId>) -> bool {
    match violation {
        RaftProtocolViolation::NotConsecutive { .. }
        | RaftProtocolViolation::WrongTerm { .. }
        | RaftProtocolViolation::TooGreat { .. }
        | RaftProtocolViolation::NotSigned { .. }
        | RaftProtocolViolation::Members { .. } => true,
        RaftProtocolViolation::Rewrites { .. } => {
            committed.is_some_and(|committed| committed.leader_id == vote.leader_id)
        }
        _ => false,
    }
}

impl RaftHandle {
    /// Suspects the leader with this vote, if only a Byzantine leader commits the violation and this node follows it in
    /// that term, which means that it has proved its election. Returns the violation.
    pub(super) fn suspect_if_byzantine(
        &self,
        vote: &Vote,
        violation: RaftProtocolViolation,
        committed: Option<&LogId>,
    ) -> RaftProtocolViolation {
        if proves_byzantine(vote, &violation, committed) {
            self.raise_suspicion(vote.leader_id.node_id, vote.leader_id.term, &violation);
        }
        violation
    }

    /// The leader that this node follows, and its term; none if it leads itself or follows nobody.
    pub(crate) fn followed_leader(&self) -> Option<(u64, u64)> {
        self.elected_leader().filter(|(leader, _)| *leader != self.id())
    }

    /// The leader, perhaps this node, and its term.
    fn elected_leader(&self) -> Option<(u64, u64)> {
        let metrics = self.raft().metrics();
        let vote = metrics.borrow().vote;
        vote.committed.then_some((vote.leader_id.node_id, vote.leader_id.term))
    }

    /// How long a command may take before the leader is suspected.
    pub(crate) fn progress_timeout(&self) -> Duration {
        self.inner().failure_detector.0.suspicions.lock().progress_timeout(Instant::now())
    }

    /// Waits until this node has applied what is committed here now. Returns whether it had such a backlog, for which
    /// no leader is to blame.
    pub(crate) async fn work_off_backlog(&self) -> bool {
        let Ok((_, committed)) = self.vote_and_committed().await else { return false };
        let mut metrics = self.raft().metrics();
        let is_behind = metrics.borrow().last_applied < committed;
        is_behind && metrics.wait_for(|metrics| metrics.last_applied >= committed).await.is_ok()
    }

    /// Suspects the leader of this term because a command timed out, if this node still follows it.
    ///
    /// Does nothing while this node is receiving a checkpointed snapshot that it needs: the cluster may be unable to
    /// make progress until it has caught up, and another leader would restart the transfer. This cannot be abused to
    /// silence all members, because `f + 1` honest members of the checkpoint's quorum already have the snapshot's
    /// state.
    pub(crate) fn suspect(&self, leader: u64, term: u64) {
        if !self.is_receiving_needed_snapshot() {
            self.raise_suspicion(leader, term, &"the leader makes no progress");
        }
    }

    /// Signs a suspicion of `leader` and stores it for gossip, if this node follows that leader in `term`.
    fn raise_suspicion(&self, leader: u64, term: u64, problem: &dyn Display) {
        if self.followed_leader() != Some((leader, term)) {
            return;
        }
        let detector = &self.inner().failure_detector;
        let suspicion = detector.0.voters.sign_suspicion(leader, term);
        if let Some(suspicion) =
            suspicion.filter(|suspicion| !detector.0.suspicions.lock().contains(suspicion))
        {
            warn!(leader, term, %problem, "this server suspects the leader of being faulty, and reports that to the \
                other members");
            // This node's own suspicion can't fail verification.
            let _ = detector.add_suspicions(&[suspicion], Some((leader, term)));
        }
    }

    /// Verifies and stores suspicions that members have signed.
    ///
    /// # Errors
    ///
    /// At the first invalid suspicion. Those before it are kept.
    pub(crate) fn hear_suspicions(&self, suspicions: &[Vec<u8>]) -> Result<(), leader_suspicion::Error> {
        self.inner().failure_detector.add_suspicions(suspicions, self.elected_leader())
    }

    /// The known suspicions for the current term and later ones, to be gossiped.
    pub(crate) fn suspicions(&self) -> Vec<Bytes> {
        self.inner().failure_detector.0.suspicions.lock().since_term(self.term())
    }

    /// Notifies the receiver of each new suspicion.
    pub(crate) fn watch_suspicions(&self) -> watch::Receiver<()> {
        self.inner().failure_detector.0.suspicion_notifier.subscribe()
    }

    /// Replaces the set of members that are convicted of misconduct and not cleared by an operator. They are not
    /// followed as leaders and get no vote, and their suspicions are ignored.
    pub(crate) fn convict(&self, members: BTreeSet<u64>) {
        self.inner().failure_detector.0.suspicions.lock().convict(members);
    }

    /// Whether this node is the leader, and enough members suspect it that the others no longer follow it.
    pub(super) fn is_suspected(&self) -> bool {
        let metrics = self.raft().metrics();
        let vote = metrics.borrow().vote;
        let own_id = self.id();
        vote.leader_id.node_id == own_id
            && vote.committed
            && self.inner().failure_detector.check_leader(own_id, vote.leader_id.term).is_err()
    }

    /// Whether this node leads and a majority has acknowledged it within its lease, so that nobody else should be
    /// elected.
    pub(super) fn has_leader_lease(&self) -> bool {
        let (is_leader, millis_since_ack) = {
            let metrics = self.raft().metrics();
            let metrics = metrics.borrow();
            (metrics.state == ServerState::Leader, metrics.millis_since_quorum_ack)
        };
        let lease = self.options().election_max.as_millis();
        is_leader
            && millis_since_ack.is_some_and(|millis_since_ack| u128::from(millis_since_ack) <= lease)
            && !self.is_suspected()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::consensus::signed_election_votes::tests::electorate;

    pub(in crate::consensus) fn suspicion(accuser: u64, voters: u64, suspect: u64, term: u64) -> Vec<u8> {
        electorate(accuser, voters).sign_suspicion(suspect, term).unwrap()
    }

    #[test]
    fn only_suspicions_signed_by_members_are_stored() {
        let lease = Duration::from_secs(1);
        let detector = FailureDetector::new(1, electorate(1, 4), lease / 2, lease);
        let mut notifications = detector.0.suspicion_notifier.subscribe();
        let mut forged = suspicion(3, 4, 2, 7);
        let last = forged.len() - 1;
        forged[last] ^= 1;
        detector.add_suspicions(&[forged], None).unwrap_err();
        detector.add_suspicions(&[suspicion(5, 5, 2, 7)], None).unwrap_err();
        detector.add_suspicions(&[suspicion(3, 4, 2, 7), suspicion(3, 4, 2, 7)], None).unwrap();
        assert_eq!(detector.check_leader(2, 7), Ok(()));
        assert!(notifications.has_changed().unwrap());
        notifications.mark_unchanged();
        detector.add_suspicions(&[suspicion(3, 4, 2, 7)], None).unwrap();
        assert!(!notifications.has_changed().unwrap(), "a duplicate notifies nobody");
        detector.add_suspicions(&[suspicion(4, 4, 2, 7)], None).unwrap();
        assert_eq!(
            detector.check_leader(2, 7),
            Err(RaftProtocolViolation::Suspected { node: 2, term: 7, found: 2 })
        );
        let result = detector.check_candidate(2, 8);
        assert!(matches!(result, Err(RaftProtocolViolation::Dropped { node: 2, .. })));
    }

    #[test]
    fn a_higher_vote_in_a_response_makes_nobody_leader() {
        let lease = Duration::from_secs(1);
        let detector = FailureDetector::new(1, electorate(1, 4), lease / 2, lease);
        let rejected = |term| Err(RaftProtocolViolation::Claimed { term, node: 2 });
        let accept = |term, node| detector.accept_term(2, &Vote::new_committed(term, node), false);
        assert_eq!(accept(9, 1), rejected(9), "a vote for this node itself is rejected");
        assert_eq!(accept(9, 3), Ok(Vote::new(9, 3)));
        assert_eq!(accept(10, 3), rejected(10));
    }
}
