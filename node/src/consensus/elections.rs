//! When this server starts an election, and whom it votes for.
//!
//! # Specification
//!
//! openraft's followers start an election after the leader's lease and the election timeout, whether or not anybody
//! would vote for them. A member with a bad clock, disk or link would disrupt term after term. So openraft's timer is
//! disabled and replaced by this one:
//!
//! - A member that has not heard a leader within a randomized election timeout asks the others whether they would vote
//!   for it (Ongaro, *Consensus: Bridging Theory and Practice*, 9.6: PreVote). This changes nobody's term.
//! - It starts an election if a majority agrees and it still has not heard a leader. Otherwise it retries with backoff.
//! - A member agrees if the request passes the [`message_filter`], it has heard no leader within the lease (the minimum
//!   election timeout), and it has no entry that the candidate lacks.
//! - The candidate picks a term higher than those of all respondents. They may have spent their votes in failed
//!   elections, and if a Byzantine member stays silent, the only member with the last entry may need all of them.
//! - Pre-vote requests and responses carry clock readings, so a member with a wrong clock learns of it from all others
//!   ([`clock_skew`](super::clock_skew)).
//! - A member whose version has no PreVote counts as agreeing; its real vote then decides.
//!
//! On slow hosts these timeouts [back off](super::backoff), unless more than `f` members oppose the leader. A member
//! that was paused when its timeout expired waits once more, because the leader's messages may be in its socket.
//!
//! A leader whose Raft is blocked on disk I/O sends no heartbeats itself. They are sent on its behalf for up to one
//! election timeout.
//!
//! # Guarantees
//!
//! - A single member that cannot hear the leader, or rejects it, causes no election while the others hear it (test
//!   `who_hears_no_leader_ends_no_term`).
//! - A Byzantine member gains nothing from PreVote: the real vote request is checked in full.

use std::time::Duration;

use bytes::Bytes;
use fairpost_proto::ids::Timestamp;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use rand::Rng as _;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use tracing::{debug, info};

use super::backoff::MAX_FACTOR;
use super::handle::{PeerMessageError, RaftHandle};
use super::message::{self, ElectionRequest, ElectionResponse, MessageHeader};
use super::message_filter;
use super::network::Network;
use super::step_down::UnappliedLogEntries;
use super::transport::Transport;
use super::types::{LogId, Vote};
use super::{check_quorum, clock_skew, leader_transfer, metrics};
use crate::host::ticker;

/// The most terms that this node skips to catch up before an election. A Byzantine member could report any term.
const MOST_BEHIND: u64 = 8;

/// The leader that this node follows or the candidate that it voted for, and when it last heard from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LastHeardFromLeader {
    pub(super) vote: Vote,
    heard: Option<Instant>,
}

impl LastHeardFromLeader {
    /// Whether the leader was heard within its lease, or the vote for a candidate is at most a heartbeat interval old.
    fn is_fresh(&self, lease: Duration, heartbeat: Duration) -> bool {
        let fresh = if self.vote.committed { lease } else { heartbeat };
        self.heard.is_some_and(|heard| heard.elapsed() <= fresh)
    }
}

impl RaftHandle {
    /// Handles a vote request from the authenticated member `from`.
    ///
    /// # Errors
    ///
    /// If the message is refused, this node is [`recovering`](Self::recovering) or was rolled back, or Raft has
    /// stopped.
    pub async fn vote(&self, from: u64, request: Bytes) -> Result<Bytes, PeerMessageError> {
        let (front, request) = MessageHeader::split(request)?;
        let request: ElectionRequest = message::decode(request)?;
        message_filter::check_vote(from, &request)?;
        let (grants, transfer) = leader_transfer::parted(&front.shown);
        let (held, is_named) = self.admit(from, &request, front.time, &transfer).await?;
        if !is_named && self.has_leader_lease() {
            // As a follower answers within the lease.
            let refused = ElectionResponse { vote: held, vote_granted: false, last_log_id: None };
            return self.answer(&refused, Bytes::new());
        }
        let term = request.vote.leader_id.term;
        // openraft takes the greater number of two in one term for the later candidate.
        let later = request.vote.leader_id > held.leader_id;
        // What an honest member found due is due here as well: else voters whose turns differ would never elect
        // together.
        if later && !self.inner().grants.has_honest_grant(from, term, &grants) {
            self.inner().doubts.check_turn(from)?;
        }
        if is_named {
            self.release_leader(&held, request.vote).await?;
        }
        let answer = Box::pin(self.raft().vote(request)).await;
        let answer = answer.map_err(|error| PeerMessageError::Fatal(error.to_string()))?;
        if later && answer.vote_granted {
            self.inner().doubts.given(from);
        }
        // Raft has its vote on disk by now.
        let shown = if answer.vote_granted { self.inner().grants.give(from, term)? } else { Bytes::new() };
        self.answer(&answer, shown)
    }

    /// Handles a pre-vote request from the authenticated member `from`: whether this node would grant the vote now.
    /// Raft's state does not change.
    ///
    /// # Errors
    ///
    /// If the message is not a valid vote request, or Raft has stopped.
    pub async fn pre_vote(&self, from: u64, request: Bytes) -> Result<Bytes, PeerMessageError> {
        let (front, request) = MessageHeader::split(request)?;
        let request: ElectionRequest = message::decode(request)?;
        message_filter::check_vote(from, &request)?;
        let admitted = match self.admit(from, &request, front.time, &Bytes::new()).await {
            Err(PeerMessageError::Fatal(problem)) => return Err(PeerMessageError::Fatal(problem)),
            Err(refusal) => {
                // Whoever asks is told no, and what this node's clock shows.
                debug!(from, %refusal, "rejected a member's pre-vote request");
                false
            }
            Ok(_) => true,
        };
        let followed = self.followed_since().await?;
        let (lease, heartbeat) =
            (self.options().lease() * self.backoff(followed.vote), self.options().heartbeat);
        let would = admitted
            && !self.has_leader_lease()
            && !followed.is_fresh(lease, heartbeat)
            && request.last_log_id >= self.last_log_id();
        let answer = ElectionResponse { vote: followed.vote, vote_granted: would, last_log_id: None };
        self.answer(&answer, Bytes::new())
    }

    /// Runs the checks on a candidate that Raft itself does not make. `theirs` is the candidate's clock. Returns this
    /// node's vote, and whether the current leader has named the candidate as its successor.
    async fn admit(
        &self,
        from: u64,
        request: &ElectionRequest,
        theirs: Timestamp,
        transfer: &Bytes,
    ) -> Result<(Vote, bool), PeerMessageError> {
        let (held, _) = self.standing().await?;
        let (inner, term) = (self.inner(), request.vote.leader_id.term);
        message_filter::check_ahead(held.leader_id.term, term)?;
        inner.clocks.heard(from, theirs, None);
        if let Some(reason) = self.recovering() {
            return Err(PeerMessageError::Recovering(reason));
        }
        if self.log().is_rolled_back() {
            return Err(PeerMessageError::SetBack);
        }
        inner.clocks.check_candidate(theirs)?;
        inner.doubts.check_candidate(from, term)?;
        let is_named = self.is_named(&held, request, transfer);
        if held.committed && term > held.leader_id.term && !is_named {
            inner.doubts.called(from, term);
        }
        Ok((held, is_named))
    }

    /// Called when an election is due that this node cannot win: if its leader is silent, it reports having no leader.
    fn miss_leader(&self) {
        let spoke = self.inner().backoff.lock().last_heard();
        if spoke.is_none_or(|spoke| spoke.elapsed() > self.options().lease()) {
            let followed = self.followed();
            self.inner().unheard.send_if_modified(|unheard| std::mem::replace(unheard, followed) != followed);
        }
    }

    /// The multiplier of the election timeouts while this node has this vote.
    pub(super) fn backoff(&self, vote: Vote) -> u32 {
        if vote.committed && self.inner().doubts.is_opposed(vote.leader_id.node_id, vote.leader_id.term) {
            return 1;
        }
        self.inner().backoff.lock().factor(std::time::Instant::now())
    }

    pub(super) async fn followed_since(&self) -> Result<LastHeardFromLeader, PeerMessageError> {
        self.read_state(|state| LastHeardFromLeader {
            vote: *state.vote_ref(),
            heard: state.vote_last_modified(),
        })
        .await
    }

    /// The ID of the last log entry, even if it was purged.
    pub(super) fn last_log_id(&self) -> Option<LogId> {
        self.raft().data_metrics().borrow().last_log
    }

    /// Why this node may not stand for election just now, if it may not.
    pub(super) fn bars_from_lead(&self, tail: &mut UnappliedLogEntries) -> Option<String> {
        let inner = self.inner();
        if self.is_resting() {
            return Some("this server was told to step down, or is shutting down".into());
        }
        let clock = || inner.clocks.check_tail(tail.latest(self)).map(|unfit| unfit.to_string());
        let doubted =
            || inner.doubts.check_candidate(self.id(), self.term()).err().map(|doubt| doubt.to_string());
        self.recovering().or_else(|| self.barred()).or_else(clock).or_else(doubted)
    }
}

/// Starts elections when they are due, until Raft stops.
pub(super) async fn run<T: Transport>(handle: RaftHandle, network: Network<T>) {
    let mut metrics = handle.raft().server_metrics();
    let stopped = async { while metrics.changed().await.is_ok() {} };
    // Who waits for an election keeps the databases open, and the next start may need them at once.
    tokio::select! {
        () = stopped => {}
        () = check_quorum::watch(&handle, &network) => {}
        () = call_when_due(handle.clone(), network.clone()) => {}
    }
}

async fn call_when_due<T: Transport>(handle: RaftHandle, network: Network<T>) {
    let mut tail = UnappliedLogEntries::default();
    // When this node asked last, and how often in vain.
    let (mut asked, mut vain) = (Instant::now(), 0_u32);
    let mut has_called = false;
    while let Some(before) = silence(&handle, &network, asked, vain).await {
        if std::mem::take(&mut has_called) && !before.vote.committed {
            handle.inner().backoff.lock().double(std::time::Instant::now());
        }
        if before.heard > Some(asked) {
            vain = 0;
        }
        asked = Instant::now();
        if handle.bars_from_lead(&mut tail).is_some() {
            // It may be fit again soon: it looks as often as who has asked in vain.
            vain = vain.max(1);
            handle.miss_leader();
            continue;
        }
        let vote = Vote::new(before.vote.leader_id.term.saturating_add(1), handle.id());
        let request = ElectionRequest { vote, last_log_id: handle.last_log_id() };
        let Some(told) = would_elect(&handle, &network, &request, vain).await else {
            vain = vain.saturating_add(1);
            handle.miss_leader();
            metrics::would_not_elect();
            debug!(vain, "no heartbeat from a leader, and too few pre-votes to start an election");
            continue;
        };
        vain = 0;
        // Of a leader that was heard meanwhile, Raft knows.
        if handle.followed_since().await.is_ok_and(|now| now == before) {
            let behind = told.saturating_sub(before.vote.leader_id.term).min(MOST_BEHIND);
            info!(term = vote.leader_id.term + behind, "no heartbeat from a leader: starting an election");
            has_called = true;
            // Raft goes on by one term at a time.
            for _ in 0..=behind {
                if handle.raft().trigger().elect().await.is_err() {
                    return;
                }
            }
        }
    }
}

/// Waits until an election is due. `asked` is the time of the last pre-vote, and `vain` the number of failed ones.
/// Returns `None` if Raft has stopped.
async fn silence<T: Transport>(
    handle: &RaftHandle,
    network: &Network<T>,
    asked: Instant,
    vain: u32,
) -> Option<LastHeardFromLeader> {
    let options = handle.options();
    let alone = handle.inner().grants.others(handle.id()).is_empty();
    let drawn = rand::thread_rng().gen_range(options.election_min..=options.election_max);
    let drawn = if alone { options.heartbeat } else { drawn };
    let again = (options.heartbeat * (1 << vain.min(8))).min(options.election_max).min(clock_skew::FRESH / 2);
    let (mut wake, mut after_pause) = (None, None);
    loop {
        let followed = handle.followed_since().await.ok()?;
        let leads = followed.vote.committed && followed.vote.leader_id.node_id == handle.id();
        if leads {
            keep_heard(handle, network, followed.vote).await;
            wake = None;
            continue;
        }
        let now = Instant::now();
        // Who has asked in vain need not wait for as long again, unless it has heard of somebody since.
        let heard = followed.heard.filter(|heard| vain == 0 || *heard > asked);
        let due = heard.map_or(asked + again, |heard| heard + drawn * handle.backoff(followed.vote));
        // Once for each silence: a node whose timers are always late must still call an election.
        after_pause = after_pause.filter(|(silence, _)| Some(*silence) == heard);
        if due <= now && after_pause.is_none() && wake.is_some_and(|wake| now > wake + options.heartbeat) {
            after_pause = heard.map(|heard| (heard, now + drawn));
        }
        let due = after_pause.map_or(due, |(_, later)| due.max(later));
        if due <= now {
            return Some(followed);
        }
        // The backoff ends early if the leader comes to be opposed.
        let mut next = due.min(now + drawn);
        if handle.inner().clocks.doubts(followed.vote.leader_id.node_id) {
            probe(handle, network, followed.vote, usize::MAX, options.lease()).await;
            next = next.min(Instant::now() + clock_skew::FRESH / 2);
        }
        wake = Some(next.max(Instant::now()));
        sleep_until(next).await;
    }
}

/// Runs a pre-vote. If a majority agrees, returns the highest term among the responses. The timeout grows with `vain`,
/// the number of failed attempts.
async fn would_elect<T: Transport>(
    handle: &RaftHandle,
    network: &Network<T>,
    request: &ElectionRequest,
    vain: u32,
) -> Option<u64> {
    let grants = &handle.inner().grants;
    let asked = grants.others(handle.id()).into_iter().map(|(id, member)| {
        let connection = network.connection(id, &member);
        async move { connection.would_vote(request).await }
    });
    let mut asked: FuturesUnordered<_> = asked.collect();
    let counted = async {
        let (mut would, mut latest) = (1, 0);
        while would < grants.majority() {
            let (vote, term) = asked.next().await?;
            would += usize::from(vote);
            latest = latest.max(term);
        }
        Some(latest)
    };
    let factor = handle.backoff(request.vote).max(vain.saturating_add(1).min(MAX_FACTOR));
    timeout(
        (handle.options().lease() * factor).min(clock_skew::FRESH / 2).max(handle.options().lease()),
        counted,
    )
    .await
    .ok()
    .flatten()
}

/// Sends a pre-vote request for the current term, which does not count as a candidacy, and so collects the other
/// members' clocks. Returns how many have answered, once there are `enough` or `patience` is over.
pub(super) async fn probe<T: Transport>(
    handle: &RaftHandle,
    network: &Network<T>,
    now: Vote,
    enough: usize,
    patience: Duration,
) -> usize {
    let vote = Vote::new(now.leader_id.term, handle.id());
    // With the last entry it would be refused if the leader has a higher id: that entry is later than this vote.
    let request = ElectionRequest { vote, last_log_id: None };
    let asked = handle.inner().grants.others(handle.id()).into_iter().map(|(id, member)| {
        let connection = network.connection(id, &member);
        let request = &request;
        async move { connection.would_vote(request).await }
    });
    let (mut asked, mut answered) = (asked.collect::<FuturesUnordered<_>>(), 0);
    let until = Instant::now() + patience;
    while answered < enough
        && let Ok(Some((would, term))) = timeout_at(until, asked.next()).await
    {
        answered += usize::from(would || term > 0);
    }
    answered
}

/// Waits for one heartbeat interval, then probes Raft. If Raft is slow to answer, sends heartbeats on its behalf for up
/// to one election timeout.
async fn keep_heard<T: Transport>(handle: &RaftHandle, network: &Network<T>, vote: Vote) {
    let heartbeat = handle.options().heartbeat;
    sleep_until(ticker::next(heartbeat)).await;
    let mut answer = std::pin::pin!(handle.followed_since());
    if timeout(heartbeat, &mut answer).await.is_ok() {
        return;
    }
    debug!("Raft is blocked on disk I/O: sending heartbeats on its behalf");
    let beats = async {
        loop {
            for (id, member) in handle.inner().grants.others(handle.id()) {
                if let Ok(beat) = network.connection(id, &member).beat(vote) {
                    tokio::spawn(beat);
                }
            }
            sleep(heartbeat).await;
        }
    };
    tokio::select! {
        _ = timeout(handle.options().election_max, beats) => {}
        _ = &mut answer => return,
    }
    // Others may lead by now.
    let _ = answer.await;
}
