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
//!   election timeout), and it has no entry that the candidate lacks, or [waives](super::longest_log) that.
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
//!   `one_member_that_hears_no_leader_causes_no_election`).
//! - A Byzantine member gains nothing from PreVote: the real vote request is checked in full.

use std::time::Duration;

use bytes::Bytes;
use fairpost_proto::ids::Timestamp;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use tracing::{debug, info};

use super::backoff::MAX_FACTOR;
use super::handle::{PeerMessageError, RaftHandle};
use super::message::{self, ElectionRequest, ElectionResponse, MessageHeader};
use super::message_filter::{self, RaftProtocolViolation};
use super::network::Network;
use super::step_down::UnappliedLogEntries;
use super::transport::Transport;
use super::types::{LogId, Vote};
use super::{check_quorum, clock_skew, leader_transfer, metrics};
use crate::host::ticker;

/// The most terms that this node skips to catch up before an election. A Byzantine member could report any term.
const MAX_SKIPPED_TERMS: u64 = 8;

/// The leader that this node follows or the candidate that it voted for, and when it last heard from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LastHeardFromLeader {
    pub(super) vote: Vote,
    heard_at: Option<Instant>,
}

impl LastHeardFromLeader {
    /// Whether the leader was heard within its lease, or the vote for a candidate is at most a heartbeat interval old.
    fn is_fresh(&self, lease: Duration, heartbeat: Duration) -> bool {
        let max_age = if self.vote.committed { lease } else { heartbeat };
        self.heard_at.is_some_and(|heard_at| heard_at.elapsed() <= max_age)
    }
}

impl RaftHandle {
    /// Handles a vote request from the authenticated member `from`.
    ///
    /// # Errors
    ///
    /// If the message is refused, this node is [`recovering`](Self::recovering) or was rolled back, or Raft has
    /// stopped.
    pub(crate) async fn vote(&self, from: u64, request: Bytes) -> Result<Bytes, PeerMessageError> {
        let (header, request) = MessageHeader::split(request)?;
        let mut request: ElectionRequest = message::decode(request)?;
        message_filter::check_vote(from, &request)?;
        // The header's attachment (`shown`) may have the candidate's grants so far, and a leadership transfer.
        let (grants, transfer) = leader_transfer::split_attachment(&header.shown);
        let (current_vote, is_successor) =
            self.check_candidate(from, &request, header.time, &transfer).await?;
        if !is_successor && self.has_leader_lease() {
            // openraft applies the lease only to followers, so a leader must refuse here or any request would depose
            // it.
            let refusal = ElectionResponse { vote: current_vote, vote_granted: false, last_log_id: None };
            return self.encode_response(&refusal, Bytes::new());
        }
        let term = request.vote.leader_id.term;
        // Within one term, openraft ranks candidates by their node ID.
        let is_higher_vote = request.vote.leader_id > current_vote.leader_id;
        let has_honest_grant = || self.inner().vote_tracker.has_honest_grant(from, term, &grants);
        // An honest member's grant waives the rate limit. Otherwise voters whose backoffs end at different times might
        // never form a majority.
        if is_higher_vote && !has_honest_grant() {
            self.inner().failure_detector.check_rate_limit(from)?;
        }
        if self.waives_longer_log(&request).await? {
            if !has_honest_grant() {
                // After an error, the candidate asks again with its grants.
                return Err(RaftProtocolViolation::ShorterLog { node: from }.into());
            }
            request.last_log_id = self.last_log_id();
        }
        if is_successor {
            self.waive_leader_lease(&current_vote, request.vote).await?;
        }
        let response = Box::pin(self.raft().vote(request)).await;
        let response = response.map_err(|error| PeerMessageError::Fatal(error.to_string()))?;
        if is_higher_vote && response.vote_granted {
            self.inner().failure_detector.record_vote(from);
        }
        // Raft has synced its vote by now, so the grant may be signed.
        let grant = if response.vote_granted {
            self.inner().vote_tracker.sign_grant(from, term)?
        } else {
            Bytes::new()
        };
        self.encode_response(&response, grant)
    }

    /// Handles a pre-vote request from the authenticated member `from`: whether this node would grant the vote now.
    /// Raft's state does not change.
    ///
    /// # Errors
    ///
    /// If the message is not a valid vote request, or Raft has stopped.
    pub(crate) async fn pre_vote(&self, from: u64, request: Bytes) -> Result<Bytes, PeerMessageError> {
        let (header, request) = MessageHeader::split(request)?;
        let request: ElectionRequest = message::decode(request)?;
        message_filter::check_vote(from, &request)?;
        let is_eligible = match self.check_candidate(from, &request, header.time, &Bytes::new()).await {
            Err(PeerMessageError::Fatal(problem)) => return Err(PeerMessageError::Fatal(problem)),
            Err(refusal) => {
                // Respond with a refusal instead of an error, so that the candidate gets this node's clock reading.
                debug!(from, %refusal, "rejected a member's pre-vote request");
                false
            }
            Ok(_) => true,
        };
        let last_contact = self.last_leader_contact().await?;
        let lease = self.options().lease() * self.backoff_factor(last_contact.vote);
        let heartbeat = self.options().heartbeat;
        let would_grant = is_eligible
            && !self.has_leader_lease()
            && !last_contact.is_fresh(lease, heartbeat)
            && (request.last_log_id >= self.last_log_id() || self.waives_longer_log(&request).await?);
        let response =
            ElectionResponse { vote: last_contact.vote, vote_granted: would_grant, last_log_id: None };
        self.encode_response(&response, Bytes::new())
    }

    /// Runs the checks on a candidate that Raft itself does not make. Returns this node's vote, and whether the current
    /// leader has named the candidate as its successor.
    async fn check_candidate(
        &self,
        from: u64,
        request: &ElectionRequest,
        candidate_time: Timestamp,
        transfer: &Bytes,
    ) -> Result<(Vote, bool), PeerMessageError> {
        let (current_vote, _) = self.vote_and_committed().await?;
        let inner = self.inner();
        let term = request.vote.leader_id.term;
        message_filter::check_term_gap(current_vote.leader_id.term, term)?;
        inner.clocks.record_reading(from, candidate_time, None);
        if let Some(reason) = self.recovering() {
            return Err(PeerMessageError::Recovering(reason));
        }
        if self.log().is_rolled_back() {
            return Err(PeerMessageError::SetBack);
        }
        inner.clocks.check_candidate(candidate_time)?;
        inner.failure_detector.check_candidate(from, term)?;
        let is_successor = self.is_named_successor(&current_vote, request, transfer);
        if current_vote.committed && term > current_vote.leader_id.term && !is_successor {
            inner.failure_detector.record_vote_request(from, term);
        }
        Ok((current_vote, is_successor))
    }

    /// Called when an election is due that this node cannot win: if its leader is silent, it reports having no leader.
    fn report_missing_leader(&self) {
        let heard_at = self.inner().backoff.lock().last_contact_at();
        if heard_at.is_none_or(|heard_at| heard_at.elapsed() > self.options().lease()) {
            let leader = self.followed_leader();
            self.inner()
                .silent_leader
                .send_if_modified(|silent_leader| std::mem::replace(silent_leader, leader) != leader);
        }
    }

    /// The multiplier of the election timeouts while this node has this vote.
    pub(super) fn backoff_factor(&self, vote: Vote) -> u32 {
        if vote.committed
            && self.inner().failure_detector.rejects_leader(vote.leader_id.node_id, vote.leader_id.term)
        {
            return 1;
        }
        self.inner().backoff.lock().factor(std::time::Instant::now())
    }

    pub(super) async fn last_leader_contact(&self) -> Result<LastHeardFromLeader, PeerMessageError> {
        self.read_state(|state| LastHeardFromLeader {
            vote: *state.vote_ref(),
            heard_at: state.vote_last_modified(),
        })
        .await
    }

    /// The ID of the last log entry, even if it was purged.
    pub(super) fn last_log_id(&self) -> Option<LogId> {
        self.raft().data_metrics().borrow().last_log
    }

    /// Why this node may not run for election now, if so: it declines leadership, is restoring its ledger, was rolled
    /// back (`barred`), has an entry from the future, or is banned.
    pub(super) fn ineligibility_reason(&self, unapplied: &mut UnappliedLogEntries) -> Option<String> {
        let inner = self.inner();
        if self.declines_leadership() {
            return Some("this server was told to step down, or is shutting down".into());
        }
        let clock_reason = || {
            inner.clocks.check_unapplied_time(unapplied.latest_time(self)).map(|reason| reason.to_string())
        };
        let ban_reason = || {
            inner
                .failure_detector
                .check_candidate(self.id(), self.term())
                .err()
                .map(|violation| violation.to_string())
        };
        self.recovering().or_else(|| self.barred()).or_else(clock_reason).or_else(ban_reason)
    }
}

/// Starts elections when they are due, until Raft stops.
pub(super) async fn run<T: Transport>(handle: RaftHandle, network: Network<T>) {
    let mut metrics = handle.raft().server_metrics();
    let stopped = async { while metrics.changed().await.is_ok() {} };
    // Stop with Raft: this task holds the databases open, which would block a restart.
    tokio::select! {
        () = stopped => {}
        () = check_quorum::watch(&handle, &network) => {}
        () = run_election_timer(handle.clone(), network.clone()) => {}
    }
}

async fn run_election_timer<T: Transport>(handle: RaftHandle, network: Network<T>) {
    let mut unapplied = UnappliedLogEntries::default();
    let mut last_pre_vote_at = Instant::now();
    let mut failed_pre_votes = 0_u32;
    let mut started_election = false;
    while let Some(last_contact) =
        wait_for_election_timeout(&handle, &network, last_pre_vote_at, failed_pre_votes).await
    {
        let has_election_failed = std::mem::take(&mut started_election) && !last_contact.vote.committed;
        if has_election_failed {
            handle.inner().backoff.lock().double(std::time::Instant::now());
        }
        if last_contact.heard_at > Some(last_pre_vote_at) {
            failed_pre_votes = 0;
        }
        last_pre_vote_at = Instant::now();
        if handle.ineligibility_reason(&mut unapplied).is_some() {
            // The reason may pass soon, so check again at the interval for a failed pre-vote.
            failed_pre_votes = failed_pre_votes.max(1);
            handle.report_missing_leader();
            continue;
        }
        let current_term = last_contact.vote.leader_id.term;
        let Some(highest_term) = run_pre_vote(&handle, &network, current_term, failed_pre_votes).await else {
            failed_pre_votes = failed_pre_votes.saturating_add(1);
            handle.report_missing_leader();
            metrics::pre_vote_failed();
            debug!(
                vain = failed_pre_votes,
                "no heartbeat from a leader, and too few pre-votes to start an election"
            );
            continue;
        };
        failed_pre_votes = 0;
        // Start no election if Raft has heard a leader, or voted, during the pre-vote.
        if handle.last_leader_contact().await.is_ok_and(|contact| contact == last_contact) {
            started_election = true;
            if !start_election(&handle, current_term, highest_term).await {
                return;
            }
        }
    }
}

/// Starts an election, skipping up to [`MAX_SKIPPED_TERMS`] to pass `highest_term`. Returns false if Raft has stopped.
async fn start_election(handle: &RaftHandle, current_term: u64, highest_term: u64) -> bool {
    let skipped_terms = highest_term.saturating_sub(current_term).min(MAX_SKIPPED_TERMS);
    info!(
        term = current_term.saturating_add(1) + skipped_terms,
        "no heartbeat from a leader: starting an election"
    );
    // Each trigger raises the term by only one.
    for _ in 0..=skipped_terms {
        if handle.raft().trigger().elect().await.is_err() {
            return false;
        }
    }
    true
}

/// Waits until an election is due, and returns the last contact with a leader. Returns `None` if Raft has stopped.
async fn wait_for_election_timeout<T: Transport>(
    handle: &RaftHandle,
    network: &Network<T>,
    last_pre_vote_at: Instant,
    failed_pre_votes: u32,
) -> Option<LastHeardFromLeader> {
    let options = handle.options();
    let election_timeout = random_election_timeout(handle);
    let retry_interval = (options.heartbeat * (1 << failed_pre_votes.min(8)))
        .min(options.election_max)
        .min(clock_skew::MAX_READING_AGE / 2);
    let mut planned_wake_at = None;
    let mut extension = DeadlineExtension::default();
    loop {
        let last_contact = handle.last_leader_contact().await.ok()?;
        let is_leader = last_contact.vote.committed && last_contact.vote.leader_id.node_id == handle.id();
        if is_leader {
            if handle.is_suspected() || network.has_given_up(last_contact.vote) {
                handle.leave_term(last_contact.vote).await.ok()?;
            } else {
                send_heartbeats_if_blocked(handle, network, last_contact.vote).await;
            }
            planned_wake_at = None;
            continue;
        }
        let now = Instant::now();
        // A failed pre-vote is retried sooner, unless a leader or candidate has been heard since.
        let heard_at =
            last_contact.heard_at.filter(|heard_at| failed_pre_votes == 0 || *heard_at > last_pre_vote_at);
        let deadline = heard_at.map_or(last_pre_vote_at + retry_interval, |heard_at| {
            heard_at + election_timeout * handle.backoff_factor(last_contact.vote)
        });
        let woke_late = planned_wake_at.is_some_and(|wake_at| now > wake_at + options.heartbeat);
        extension.reset_on_new_contact(heard_at);
        if deadline <= now && woke_late {
            extension.extend_once(now + election_timeout);
        }
        let deadline = extension.apply_to(deadline);
        if deadline <= now {
            return Some(last_contact);
        }
        // Wake at least once per timeout, since the backoff ends as soon as enough members suspect the leader.
        let mut wake_at = deadline.min(now + election_timeout);
        if handle.inner().clocks.exceeds_skew(last_contact.vote.leader_id.node_id) {
            // Collect the other members' clocks, to learn whether the leader's or this node's is wrong.
            probe_members(handle, network, last_contact.vote, usize::MAX, options.lease()).await;
            wake_at = wake_at.min(Instant::now() + clock_skew::MAX_READING_AGE / 2);
        }
        planned_wake_at = Some(wake_at.max(Instant::now()));
        sleep_until(wake_at).await;
    }
}

/// Draws an election timeout. A cluster's only member has no rival, so it waits for just one heartbeat interval.
fn random_election_timeout(handle: &RaftHandle) -> Duration {
    let options = handle.options();
    let is_only_member = handle.inner().vote_tracker.other_members(handle.id()).is_empty();
    let election_timeout = rand::random_range(options.election_min..=options.election_max);
    if is_only_member { options.heartbeat } else { election_timeout }
}

/// Postpones an election after a late wake-up, which suggests that this process was paused with heartbeats still
/// unread. It applies once per contact with a leader or candidate: a node whose timers are always late must still start
/// an election.
#[derive(Default)]
struct DeadlineExtension {
    heard_at: Option<Instant>,
    extended_deadline: Option<Instant>,
}

impl DeadlineExtension {
    fn reset_on_new_contact(&mut self, heard_at: Option<Instant>) {
        if self.heard_at != heard_at {
            *self = Self { heard_at, extended_deadline: None };
        }
    }

    fn extend_once(&mut self, extended_deadline: Instant) {
        if self.heard_at.is_some() && self.extended_deadline.is_none() {
            self.extended_deadline = Some(extended_deadline);
        }
    }

    fn apply_to(&self, deadline: Instant) -> Instant {
        self.extended_deadline.map_or(deadline, |extended_deadline| deadline.max(extended_deadline))
    }
}

/// Runs a pre-vote for the next term. If a majority agrees, returns the highest term among the responses. The timeout
/// grows with each failed pre-vote.
async fn run_pre_vote<T: Transport>(
    handle: &RaftHandle,
    network: &Network<T>,
    current_term: u64,
    failed_pre_votes: u32,
) -> Option<u64> {
    let vote = Vote::new(current_term.saturating_add(1), handle.id());
    let request = &ElectionRequest { vote, last_log_id: handle.last_log_id() };
    let vote_tracker = &handle.inner().vote_tracker;
    let requests = vote_tracker.other_members(handle.id()).into_iter().map(|(id, member)| {
        let connection = network.connection(id, &member);
        async move { connection.request_pre_vote(request).await }
    });
    let mut responses: FuturesUnordered<_> = requests.collect();
    let await_majority = async {
        let mut granted_count = 1;
        let mut highest_term = 0;
        while granted_count < vote_tracker.majority() {
            let (is_granted, term) = responses.next().await?;
            granted_count += usize::from(is_granted);
            highest_term = highest_term.max(term);
        }
        Some(highest_term)
    };
    let factor = handle.backoff_factor(request.vote).max(failed_pre_votes.saturating_add(1).min(MAX_FACTOR));
    let lease = handle.options().lease();
    let pre_vote_timeout = (lease * factor).min(clock_skew::MAX_READING_AGE / 2).max(lease);
    timeout(pre_vote_timeout, await_majority).await.ok().flatten()
}

/// Sends a pre-vote request for the current term, which does not count as a candidacy, and so collects the other
/// members' clocks. Returns how many have responded, once there are `min_responses` or the timeout expires.
pub(super) async fn probe_members<T: Transport>(
    handle: &RaftHandle,
    network: &Network<T>,
    current_vote: Vote,
    min_responses: usize,
    probe_timeout: Duration,
) -> usize {
    let vote = Vote::new(current_vote.leader_id.term, handle.id());
    // Omit the last log ID: if its leader has a higher node ID, it ranks above this vote, and the filter refuses that.
    let request = ElectionRequest { vote, last_log_id: None };
    let requests = handle.inner().vote_tracker.other_members(handle.id()).into_iter().map(|(id, member)| {
        let connection = network.connection(id, &member);
        let request = &request;
        async move { connection.request_pre_vote(request).await }
    });
    let mut responses = requests.collect::<FuturesUnordered<_>>();
    let mut response_count = 0;
    let deadline = Instant::now() + probe_timeout;
    while response_count < min_responses
        && let Ok(Some((is_granted, term))) = timeout_at(deadline, responses.next()).await
    {
        // A failed request yields neither a vote nor a term.
        response_count += usize::from(is_granted || term > 0);
    }
    response_count
}

/// Waits for one heartbeat interval, then probes Raft. If Raft is slow to answer, sends heartbeats on its behalf for up
/// to one election timeout.
async fn send_heartbeats_if_blocked<T: Transport>(handle: &RaftHandle, network: &Network<T>, vote: Vote) {
    let heartbeat = handle.options().heartbeat;
    sleep_until(ticker::next(heartbeat)).await;
    let mut raft_probe = std::pin::pin!(handle.last_leader_contact());
    if timeout(heartbeat, &mut raft_probe).await.is_ok() {
        return;
    }
    debug!("Raft is blocked on disk I/O: sending heartbeats on its behalf");
    let send_heartbeats = async {
        loop {
            for (id, member) in handle.inner().vote_tracker.other_members(handle.id()) {
                if let Ok(request) = network.connection(id, &member).heartbeat(vote) {
                    tokio::spawn(request);
                }
            }
            sleep(heartbeat).await;
        }
    };
    tokio::select! {
        _ = timeout(handle.options().election_max, send_heartbeats) => {}
        _ = &mut raft_probe => return,
    }
    // Raft is still blocked. Wait without heartbeats, so that the followers can elect another leader.
    let _ = raft_probe.await;
}
