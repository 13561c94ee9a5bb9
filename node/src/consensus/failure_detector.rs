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
use super::leader_suspicion::{LeaderComplaintTracker, LeadershipBanReason};
use super::message_filter::RaftProtocolViolation;
use super::metrics;
use super::signed_election_votes::VoterSet;
use super::types::{LogId, Vote};

/// The most suspicions that are accepted in one call: more than any view has members.
pub const MAX_SUSPICIONS: usize = 64;

struct Inner {
    own: u64,
    electorate: VoterSet,
    known: Mutex<LeaderComplaintTracker>,
    candidates: Mutex<CandidateRateLimiter>,
    claims: Mutex<TermIncreaseLimiter>,
    news: watch::Sender<()>,
}

/// Tracks which members may lead, get votes or raise the term. Clones share state.
#[derive(Clone)]
pub(super) struct FailureDetector(Arc<Inner>);

impl FailureDetector {
    /// `own` is this node's ID, and the durations are the minimum and maximum election timeout.
    pub(super) fn new(own: u64, electorate: VoterSet, shortest: Duration, longest: Duration) -> Self {
        let faulty = electorate.faulty();
        Self(Arc::new(Inner {
            own,
            electorate,
            known: Mutex::new(LeaderComplaintTracker::new(faulty, longest)),
            candidates: Mutex::new(CandidateRateLimiter::new(shortest, longest)),
            claims: Mutex::new(TermIncreaseLimiter::new(faulty, longest)),
            news: watch::Sender::new(()),
        }))
    }

    /// Checks that this elected leader's messages may be accepted.
    pub(super) fn check_leader(&self, leader: u64, term: u64) -> Result<(), RaftProtocolViolation> {
        let own = leader == self.0.own;
        let mut known = self.0.known.lock();
        let before = known.drops();
        let checked = known.check_leader(leader, term, !own, Instant::now());
        let dropped = known.drops() > before;
        drop(known);
        if dropped {
            metrics::leader_replaced();
            warn!(
                leader,
                term,
                "too many members suspect the leader of being faulty: no longer following it in this term"
            );
        }
        checked.map_err(|doubt| refused(leader, term, doubt))
    }

    /// Whether the leader of this term would be refused.
    pub(super) fn is_opposed(&self, leader: u64, term: u64) -> bool {
        self.0.known.lock().is_opposed(leader, term, Instant::now())
    }

    /// Records that a message from this leader was accepted.
    pub(super) fn led(&self, leader: u64) {
        self.0.candidates.lock().led(leader);
    }

    /// Whether this member may be voted for in an election.
    pub(super) fn check_candidate(&self, candidate: u64, term: u64) -> Result<(), RaftProtocolViolation> {
        let checked = self.0.known.lock().check_candidate(candidate, Instant::now());
        checked.map_err(|doubt| refused(candidate, term, doubt))
    }

    /// Checks this candidate's rate limit.
    pub(super) fn check_turn(&self, candidate: u64) -> Result<(), RaftProtocolViolation> {
        let checked = self.0.candidates.lock().check(candidate, Instant::now());
        checked
            .map_err(|left| RaftProtocolViolation::TooSoon { node: candidate, left_millis: left.as_millis() })
    }

    /// Records a vote granted to this member in a new term.
    pub(super) fn given(&self, candidate: u64) {
        self.0.candidates.lock().given(candidate, Instant::now());
    }

    /// Records that this member requested a vote while this node follows a leader.
    pub(super) fn called(&self, candidate: u64, term: u64) {
        self.0.known.lock().called(candidate, term, Instant::now());
    }

    /// Validates a higher vote in a member's response, and returns the vote to pass to openraft: always a candidate's,
    /// never an elected leader's. `sends` says whether an election would abort a snapshot.
    pub(super) fn accept_term(
        &self,
        member: u64,
        vote: &Vote,
        sends: bool,
    ) -> Result<Vote, RaftProtocolViolation> {
        let (term, node) = (vote.leader_id.term, vote.leader_id.node_id);
        if node == self.0.own {
            return Err(RaftProtocolViolation::Claimed { term, node: member });
        }
        let now = Instant::now();
        // Where leaders were dropped lately, it may be this member that the others lack.
        let disturbs = sends && !self.0.known.lock().dropped_lately(now);
        if !self.0.claims.lock().accept_term(member, (term, node), disturbs, now) {
            return Err(RaftProtocolViolation::Claimed { term, node: member });
        }
        Ok(Vote::new(term, node))
    }

    /// Verifies and stores signed suspicions. `leads` is the current leader and its term.
    fn hear(&self, signed: &[Vec<u8>], leads: Option<(u64, u64)>) -> Result<(), leader_suspicion::Error> {
        let electorate = &self.0.electorate;
        let mut news = false;
        for bytes in signed.iter().take(MAX_SUSPICIONS) {
            if self.0.known.lock().has(bytes) {
                continue;
            }
            let (by, suspect, term) = electorate.suspicion(&Signed::parse(bytes)?)?;
            if self.0.known.lock().take(by, suspect, term, Bytes::copy_from_slice(bytes)) {
                if leads == Some((suspect, term)) {
                    info!(by, suspect, term, "a member suspects the leader of being faulty");
                } else {
                    // A member can sign any number of these, for ever later terms.
                    debug!(
                        by,
                        suspect,
                        term,
                        "received a complaint about a faulty leader, but this server does not know the \
                         accused member as the leader of that Raft term"
                    );
                }
                metrics::suspected(electorate.name(by), electorate.name(suspect));
                news = true;
            }
        }
        if news {
            self.0.news.send_replace(());
        }
        Ok(())
    }
}

fn refused(node: u64, term: u64, doubt: LeadershipBanReason) -> RaftProtocolViolation {
    match doubt {
        LeadershipBanReason::Convicted => RaftProtocolViolation::Convicted { node },
        LeadershipBanReason::Suspected { found } => RaftProtocolViolation::Suspected { node, term, found },
        LeadershipBanReason::Dropped { left } => {
            RaftProtocolViolation::Dropped { node, left_millis: left.as_millis() }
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
fn is_lie(vote: &Vote, broken: &RaftProtocolViolation, committed: Option<&LogId>) -> bool {
    match broken {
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
    pub(super) fn broken(
        &self,
        vote: &Vote,
        broken: RaftProtocolViolation,
        committed: Option<&LogId>,
    ) -> RaftProtocolViolation {
        if is_lie(vote, &broken, committed) {
            self.accuse(vote.leader_id.node_id, vote.leader_id.term, &broken);
        }
        broken
    }

    /// The leader that this node follows, and its term; none if it leads itself or follows nobody.
    pub fn followed(&self) -> Option<(u64, u64)> {
        self.elected().filter(|(leader, _)| *leader != self.id())
    }

    /// The leader, perhaps this node, and its term.
    fn elected(&self) -> Option<(u64, u64)> {
        let metrics = self.raft().metrics();
        let vote = metrics.borrow().vote;
        vote.committed.then_some((vote.leader_id.node_id, vote.leader_id.term))
    }

    /// How long a command may take before the leader is suspected.
    pub fn progress_timeout(&self) -> Duration {
        self.inner().doubts.0.known.lock().progress_timeout(Instant::now())
    }

    /// Waits until this node has applied what is committed here now. Returns whether it had such a backlog, for which
    /// no leader is to blame.
    pub async fn work_off_backlog(&self) -> bool {
        let Ok((_, committed)) = self.standing().await else { return false };
        let mut metrics = self.raft().metrics();
        let is_behind = metrics.borrow().last_applied < committed;
        is_behind && metrics.wait_for(|now| now.last_applied >= committed).await.is_ok()
    }

    /// Suspects the leader of this term because a command timed out, if this node still follows it.
    ///
    /// Does nothing while this node is receiving a checkpointed snapshot that it needs: the cluster may be unable to
    /// make progress until it has caught up, and another leader would restart the transfer. This cannot be abused to
    /// silence all members, because `f + 1` honest members of the checkpoint's quorum already have the snapshot's
    /// state.
    pub fn suspect(&self, leader: u64, term: u64) {
        if !self.accepts() {
            self.accuse(leader, term, &"the leader makes no progress");
        }
    }

    fn accuse(&self, leader: u64, term: u64, problem: &dyn Display) {
        if self.followed() != Some((leader, term)) {
            return;
        }
        let doubts = &self.inner().doubts;
        let signed = doubts.0.electorate.suspect(leader, term);
        if let Some(signed) = signed.filter(|signed| !doubts.0.known.lock().has(signed)) {
            warn!(leader, term, %problem, "this server suspects the leader of being faulty, and reports that to the \
                other members");
            // What this node has signed is right.
            let _ = doubts.hear(&[signed], Some((leader, term)));
        }
    }

    /// Verifies and stores suspicions that members have signed.
    ///
    /// # Errors
    ///
    /// At the first invalid suspicion. Those before it are kept.
    pub fn hear_suspicions(&self, signed: &[Vec<u8>]) -> Result<(), leader_suspicion::Error> {
        self.inner().doubts.hear(signed, self.elected())
    }

    /// The known suspicions for the current term and later ones, to be gossiped.
    pub fn suspicions(&self) -> Vec<Bytes> {
        self.inner().doubts.0.known.lock().since(self.term())
    }

    /// Notifies the receiver of each new suspicion.
    pub fn watch_suspicions(&self) -> watch::Receiver<()> {
        self.inner().doubts.0.news.subscribe()
    }

    /// Replaces the set of members that are convicted of misconduct and not cleared by an operator. They are not
    /// followed as leaders and get no vote, and their suspicions are ignored.
    pub fn convict(&self, members: BTreeSet<u64>) {
        self.inner().doubts.0.known.lock().convict(members);
    }

    /// Whether this node is the leader, and enough members suspect it that the others no longer follow it.
    pub(super) fn is_suspected(&self) -> bool {
        let metrics = self.raft().metrics();
        let vote = metrics.borrow().vote;
        let own = self.id();
        vote.leader_id.node_id == own
            && vote.committed
            && self.inner().doubts.check_leader(own, vote.leader_id.term).is_err()
    }

    /// Whether this node leads and a majority has acknowledged it within its lease, so that nobody else should be
    /// elected.
    pub(super) fn has_leader_lease(&self) -> bool {
        let (leads, heard) = {
            let metrics = self.raft().metrics();
            let metrics = metrics.borrow();
            (metrics.state == ServerState::Leader, metrics.millis_since_quorum_ack)
        };
        let lease = self.options().election_max.as_millis();
        leads && heard.is_some_and(|heard| u128::from(heard) <= lease) && !self.is_suspected()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::consensus::signed_election_votes::tests::electorate;

    /// What node `by` of so many signs about the leader of this term.
    pub(in crate::consensus) fn suspicion(by: u64, size: u64, suspect: u64, term: u64) -> Vec<u8> {
        electorate(by, size).suspect(suspect, term).unwrap()
    }

    #[test]
    fn only_what_members_have_signed_is_taken() {
        let lease = Duration::from_secs(1);
        let doubts = FailureDetector::new(1, electorate(1, 4), lease / 2, lease);
        let mut news = doubts.0.news.subscribe();
        let mut forged = suspicion(3, 4, 2, 7);
        let last = forged.len() - 1;
        forged[last] ^= 1;
        doubts.hear(&[forged], None).unwrap_err();
        doubts.hear(&[suspicion(5, 5, 2, 7)], None).unwrap_err();
        doubts.hear(&[suspicion(3, 4, 2, 7), suspicion(3, 4, 2, 7)], None).unwrap();
        assert_eq!(doubts.check_leader(2, 7), Ok(()));
        assert!(news.has_changed().unwrap());
        news.mark_unchanged();
        doubts.hear(&[suspicion(3, 4, 2, 7)], None).unwrap();
        assert!(!news.has_changed().unwrap(), "it is known");
        doubts.hear(&[suspicion(4, 4, 2, 7)], None).unwrap();
        assert_eq!(
            doubts.check_leader(2, 7),
            Err(RaftProtocolViolation::Suspected { node: 2, term: 7, found: 2 })
        );
        assert!(matches!(doubts.check_candidate(2, 8), Err(RaftProtocolViolation::Dropped { node: 2, .. })));
    }

    #[test]
    fn a_claim_makes_nobody_leader() {
        let lease = Duration::from_secs(1);
        let doubts = FailureDetector::new(1, electorate(1, 4), lease / 2, lease);
        let claimed = |term| Err(RaftProtocolViolation::Claimed { term, node: 2 });
        let believe = |term, node| doubts.accept_term(2, &Vote::new_committed(term, node), false);
        assert_eq!(believe(9, 1), claimed(9), "least of all this node");
        assert_eq!(believe(9, 3), Ok(Vote::new(9, 3)));
        assert_eq!(believe(10, 3), claimed(10));
    }
}
