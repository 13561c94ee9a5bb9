//! openraft's network layer over any [`Transport`].
//!
//! openraft abandons a message that is not answered within a heartbeat interval, and resends it from the start. It also
//! sends no heartbeats to a member that is receiving a snapshot or many entries. On a slow network that member would
//! never catch up, and would keep starting elections. So a message stays in flight, its response is used for the
//! identical retry, and separate heartbeats are sent meanwhile.
//!
//! openraft also has only one request in flight for each follower, and sends a heartbeat after each commit. To save the
//! next entry that round trip, a heartbeat is **overtaken** once the log has a later entry: openraft gets an error,
//! which for a heartbeat changes neither the follower's progress nor the lease, and the response is discarded. The two
//! may arrive in either order, since a heartbeat removes none of its leader's entries and lowers no commit index.
//! openraft's `ensure_linearizable` needs the responses to its heartbeats, so it can fail on this network under load.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::Future;
use std::iter;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt as _};
use futures::stream::{self, StreamExt as _};
use openraft::error::{
    Fatal, NetworkError, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable,
};
use openraft::network::{Backoff, RPCOption};
use openraft::{OptionalSend, RaftNetwork, RaftNetworkFactory, Snapshot};

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::clock_skew::ClockSkewTracker;
use super::codec::{self, Encode};
use super::failure_detector::FailureDetector;
use super::follower_acks::FollowerAcks;
use super::leader_transfer::{TransferTracker, TransferTransport};
use super::message::{
    self, AppendRequest, AppendResponse, ElectionRequest, ElectionResponse, InstallResponse,
    InstallSnapshotMessage, MessageHeader,
};
use super::message_filter::{self, RaftProtocolViolation};
use super::metrics;
use super::signed_election_votes::ElectionVoteTracker;
use super::snapshot::{self, SnapshotData};
use super::transport::{Error, Transport};
use super::types::{LogId, Member, TypeConfig, Vote};

/// The largest chunk of a snapshot.
pub(crate) const CHUNK_BYTES: usize = 1 << 20;

/// How long a receiver of a snapshot may take for a chunk, or for its answer at the end.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(120);

/// Timeout of a heartbeat that is sent while a longer message is in flight, or that is overtaken.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a vote may take. One that comes after the next election has begun is ignored.
const VOTE_TIMEOUT: Duration = Duration::from_secs(30);

/// The maximum average time per chunk: a snapshot in flight holds up other work on both sides.
const MAX_AVERAGE_CHUNK_TIME: Duration = Duration::from_secs(10);

/// The time limit for a snapshot transfer after this number of chunks.
pub(super) fn snapshot_time_limit(chunks: u32) -> Duration {
    CHUNK_TIMEOUT + MAX_AVERAGE_CHUNK_TIME.saturating_mul(chunks)
}

/// Returns when the transfer has stalled or is too slow. `progress` counts the chunks sent.
async fn wait_until_stalled(mut progress: watch::Receiver<u32>) {
    let started_at = Instant::now();
    let mut all_sent = false;
    loop {
        let next_chunk =
            async { if all_sent { std::future::pending().await } else { progress.changed().await } };
        match timeout(CHUNK_TIMEOUT, next_chunk).await {
            Ok(changed) => all_sent = changed.is_err(),
            Err(_) => return,
        }
        if started_at.elapsed() > snapshot_time_limit(*progress.borrow_and_update()) {
            return;
        }
    }
}

#[derive(Clone)]
pub(super) struct Network<T> {
    transport: T,
    retry_interval: Duration,
    outgoing_snapshots: OutgoingSnapshots,
    peers: PeerState,
}

/// What this node knows of the others.
#[derive(Clone)]
pub(super) struct PeerState {
    pub(super) clocks: ClockSkewTracker,
    pub(super) vote_tracker: ElectionVoteTracker,
    pub(super) failure_detector: FailureDetector,
    pub(super) peer_errors: PeerErrors,
    pub(super) transfers: TransferTracker,
    pub(super) follower_acks: FollowerAcks,
    /// Whether this node withholds its heartbeats as leader, so that another is elected.
    pub(super) heartbeats_paused: Arc<AtomicBool>,
    pub(super) last_appended: watch::Receiver<Option<LogId>>,
}

/// For each member, the transport error of the last message, if it failed.
pub(super) type PeerErrors = Arc<Mutex<BTreeMap<u64, String>>>;

/// The snapshots in flight, and the members that have received one. Later entries stay in the log, so that the
/// receivers can continue from there ([`purge`](super::purge)).
#[derive(Clone, Default)]
pub(super) struct OutgoingSnapshots {
    in_flight: Arc<Mutex<Vec<SnapshotProgress>>>,
    /// Size of the last delivered snapshot, by member.
    delivered: Arc<Mutex<BTreeMap<u64, u64>>>,
}

struct SnapshotProgress {
    receiver: u64,
    bytes_sent: Arc<AtomicU64>,
}

/// Held as long as a snapshot is being sent.
pub(super) struct SnapshotTransfer {
    snapshots: OutgoingSnapshots,
    bytes_sent: Arc<AtomicU64>,
}

impl OutgoingSnapshots {
    pub(super) fn begin_transfer(&self, receiver: u64) -> SnapshotTransfer {
        let bytes_sent = Arc::default();
        self.in_flight.lock().push(SnapshotProgress { receiver, bytes_sent: Arc::clone(&bytes_sent) });
        SnapshotTransfer { snapshots: self.clone(), bytes_sent }
    }

    fn is_sending_to(&self, member: u64) -> bool {
        self.in_flight.lock().iter().any(|progress| progress.receiver == member)
    }

    /// Total bytes sent of the snapshots in flight; `None` if there are none.
    pub(super) fn bytes_in_flight(&self) -> Option<u64> {
        let in_flight = self.in_flight.lock();
        (!in_flight.is_empty())
            .then(|| in_flight.iter().map(|progress| progress.bytes_sent.load(Ordering::Relaxed)).sum())
    }

    /// The members that have received a snapshot since the last call, with its size in bytes.
    pub(super) fn take_delivered(&self) -> BTreeMap<u64, u64> {
        std::mem::take(&mut *self.delivered.lock())
    }
}

impl SnapshotTransfer {
    /// Records that `member` has received the whole snapshot.
    fn record_delivery(&self, member: u64) {
        self.snapshots.delivered.lock().insert(member, self.bytes_sent.load(Ordering::Relaxed));
    }
}

impl Drop for SnapshotTransfer {
    fn drop(&mut self) {
        self.snapshots
            .in_flight
            .lock()
            .retain(|progress| !Arc::ptr_eq(&progress.bytes_sent, &self.bytes_sent));
    }
}

impl<T> Network<T> {
    /// `retry_interval` is the delay before retrying a member that did not answer.
    pub(super) const fn new(
        transport: T,
        retry_interval: Duration,
        outgoing_snapshots: OutgoingSnapshots,
        peers: PeerState,
    ) -> Self {
        Self { transport, retry_interval, outgoing_snapshots, peers }
    }

    /// Whether the leader with this vote sends nothing more, because a follower has lost entries.
    pub(super) fn has_given_up(&self, leader_vote: Vote) -> bool {
        self.peers.follower_acks.check_term(leader_vote).is_err()
    }
}

impl<T: Transport> Network<T> {
    /// Returns a function that sends leadership transfer requests.
    pub(super) fn transfer_transport(&self) -> TransferTransport {
        let (transport, vote_tracker) = (self.transport.clone(), self.peers.vote_tracker.clone());
        Arc::new(move |to, message| {
            let (transport, member) = (transport.clone(), vote_tracker.member(to));
            async move { transport.take_lead(to, &member, message).await }.boxed()
        })
    }
}

impl<T: Clone> Network<T> {
    pub(super) fn connection(&self, to: u64, member: &Member) -> Connection<T> {
        Connection {
            network: self.clone(),
            to,
            member: member.clone(),
            in_flight: None,
            overtaken_heartbeat: None,
        }
    }
}

pub(super) struct Connection<T> {
    network: Network<T>,
    to: u64,
    member: Member,
    /// The request in flight, which openraft may have stopped waiting for.
    in_flight: Option<InFlightAppend>,
    overtaken_heartbeat: Option<JoinHandle<()>>,
}

/// An append request in flight. One with entries has no timeout: the transport must detect a dead connection.
struct InFlightAppend {
    vote: Vote,
    prev_log_id: Option<LogId>,
    last_log_id: Option<LogId>,
    leader_commit: Option<LogId>,
    sent_at: Instant,
    /// The mutex is never locked. It only makes the connection `Sync`, as openraft requires.
    response: Mutex<BoxFuture<'static, Result<Bytes, Error>>>,
}

impl<T: Transport> RaftNetworkFactory<TypeConfig> for Network<T> {
    type Network = Connection<T>;

    async fn new_client(&mut self, to: u64, member: &Member) -> Connection<T> {
        self.connection(to, member)
    }
}

type Failure = RPCError<u64, Member, RaftError<u64>>;

/// Reports every failure as `Unreachable`, so that openraft backs off. It would retry other errors immediately and
/// forever.
fn transport_failure(error: &Error) -> Failure {
    Unreachable::new(error).into()
}

/// The failure for an overtaken heartbeat. It starts no backoff in openraft, but does not end one either.
fn overtaken_failure() -> Failure {
    let error = std::io::Error::other("a log entry has overtaken this heartbeat, which is harmless");
    NetworkError::new(&error).into()
}

fn codec_failure(error: &codec::Error) -> Failure {
    Unreachable::new(error).into()
}

/// The failure for a response, or a message of this node's own, that breaks a rule.
fn violation_failure(violation: &RaftProtocolViolation) -> Failure {
    transport_failure(&Error::Refused(violation.to_string()))
}

impl<T: Transport> Connection<T> {
    /// Sends an encoded append request to the member.
    fn send_encoded_append(&self, message: Bytes) -> BoxFuture<'static, Result<Bytes, Error>> {
        let (transport, to, member) = (self.network.transport.clone(), self.to, self.member.clone());
        async move { transport.append_entries(to, &member, message).await }.boxed()
    }

    /// Sends the entries up to `last_log_id`, or keeps waiting for a request in flight that has a prefix of them.
    /// Returns the response, the time of sending and the last entry sent. openraft's timeout cancels no heartbeat
    /// either, or a paused follower would find none when it resumes.
    async fn send(
        &mut self,
        request: &AppendRequest,
        last_log_id: Option<LogId>,
    ) -> Result<(Result<Bytes, Error>, Instant, Option<LogId>), Failure> {
        let (vote, prev_log_id, leader_commit) = (request.vote, request.prev_log_id, request.leader_commit);
        // No entry can follow while this member receives a snapshot, so its heartbeats must count.
        let may_overtake = last_log_id.is_none() && !self.network.outgoing_snapshots.is_sending_to(self.to);
        let has_unacked_entries =
            |in_flight: &InFlightAppend| in_flight.vote == vote && in_flight.last_log_id > prev_log_id;
        if may_overtake && self.in_flight.as_ref().is_some_and(has_unacked_entries) {
            // openraft can send a heartbeat between its timeout and its retry. Sending it would cancel the entries in
            // flight, which the retry waits for.
            return Err(overtaken_failure());
        }
        let is_retry_of = |in_flight: &InFlightAppend| {
            let is_same_heartbeat = last_log_id.is_none()
                && in_flight.leader_commit == leader_commit
                && in_flight.sent_at.elapsed() < HEARTBEAT_TIMEOUT;
            let has_prefix_of_entries =
                in_flight.last_log_id.is_some() && in_flight.last_log_id <= last_log_id;
            in_flight.vote == vote
                && in_flight.prev_log_id == prev_log_id
                && (has_prefix_of_entries || in_flight.last_log_id.is_none() && is_same_heartbeat)
        };
        let in_flight = match self.in_flight.take().filter(is_retry_of) {
            Some(in_flight) => {
                tokio::spawn(self.heartbeat(vote)?);
                in_flight
            }
            None => {
                let response = Mutex::new(
                    self.send_encoded_append(self.encode_request(request, self.leader_grants(&vote)?)?),
                );
                InFlightAppend {
                    vote,
                    prev_log_id,
                    last_log_id,
                    leader_commit,
                    sent_at: Instant::now(),
                    response,
                }
            }
        };
        let mut last_appended = self.network.peers.last_appended.clone();
        let has_later_entry =
            async move { last_appended.wait_for(|log_id| *log_id > prev_log_id).await.is_ok() };
        // Store the request first, so that it survives if openraft drops this future.
        let in_flight = self.in_flight.insert(in_flight);
        let response = tokio::select! {
            biased;
            true = has_later_entry, if may_overtake => None,
            response = in_flight.response.get_mut() => Some(response),
        };
        let Some(response) = response else { return Err(self.overtake_heartbeat()) };
        let result = (response, in_flight.sent_at, in_flight.last_log_id);
        self.in_flight = None;
        Ok(result)
    }

    /// Lets the heartbeat in flight finish in the background, or drops it if an earlier one is still there: the entry
    /// carries the commit index too.
    fn overtake_heartbeat(&mut self) -> Failure {
        if let Some(heartbeat) = self.in_flight.take()
            && self.overtaken_heartbeat.as_ref().is_none_or(JoinHandle::is_finished)
        {
            let response = timeout(HEARTBEAT_TIMEOUT, heartbeat.response.into_inner());
            let member_name = self.member.name.clone();
            let sent_at = heartbeat.sent_at;
            let measure_round_trip = response.map(move |response| {
                if matches!(response, Ok(Ok(_))) {
                    metrics::record_round_trip(&member_name, sent_at.elapsed());
                }
            });
            self.overtaken_heartbeat = Some(tokio::spawn(measure_round_trip.boxed()));
        }
        overtaken_failure()
    }

    /// Sends a pre-vote request. Returns whether the member would grant the vote, and its term (0 if unknown).
    pub(super) async fn request_pre_vote(&self, request: &ElectionRequest) -> (bool, u64) {
        let Ok(message) = self.encode_request(request, Bytes::new()) else { return (false, 0) };
        let sent_at = Instant::now();
        let response = self.network.transport.pre_vote(self.to, &self.member, message).await;
        match self.decode_response::<ElectionResponse>(response, sent_at) {
            Ok((response, _)) => (response.vote_granted, response.vote.leader_id.term),
            Err(_) => (false, 0),
        }
    }

    /// Builds a bare heartbeat, or a no-op if this node is stepping down. The response is ignored: regular messages
    /// bring the same information when it matters.
    pub(super) fn heartbeat(&self, vote: Vote) -> Result<BoxFuture<'static, ()>, Failure> {
        if self.network.peers.heartbeats_paused.load(Ordering::Relaxed) {
            return Ok(std::future::ready(()).boxed());
        }
        let request = AppendRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None };
        let call = timeout(
            HEARTBEAT_TIMEOUT,
            self.send_encoded_append(self.encode_request(&request, self.leader_grants(&vote)?)?),
        );
        Ok(call.map(drop).boxed())
    }

    /// Sends heartbeats forever.
    async fn send_heartbeats(&self, vote: Vote) -> Infallible {
        loop {
            match self.heartbeat(vote) {
                Ok(heartbeat) => heartbeat.await,
                // Never return, even if no heartbeat can be encoded: the caller's snapshot transfer decides the result.
                Err(_) => std::future::pending().await,
            }
            tokio::time::sleep(self.network.retry_interval).await;
        }
    }
}

impl<T> Connection<T> {
    /// Encodes `message` behind a header with this node's clock and the attachment (`shown`).
    fn encode_request(&self, message: &impl Encode, attachment: Bytes) -> Result<Bytes, Failure> {
        let message = message::encode(message).map_err(|error| codec_failure(&error))?;
        let header = MessageHeader { time: self.network.peers.clocks.now(), shown: attachment };
        header.before(&message).map_err(|error| codec_failure(&error))
    }

    /// Decodes a response and its attachment (`shown`). Records the peer's clock, or the transport error.
    fn decode_response<M: Encode>(
        &self,
        response: Result<Bytes, Error>,
        sent_at: Instant,
    ) -> Result<(M, Bytes), Failure> {
        let peer_errors = &self.network.peers.peer_errors;
        let response = response.map_err(|error| {
            peer_errors.lock().insert(self.to, error.to_string());
            transport_failure(&error)
        })?;
        peer_errors.lock().remove(&self.to);
        let (header, response) = MessageHeader::split(response).map_err(|error| codec_failure(&error))?;
        self.network.peers.clocks.record_reading(self.to, header.time, Some(sent_at));
        Ok((message::decode(response).map_err(|error| codec_failure(&error))?, header.shown))
    }

    /// Validates a higher vote that the peer reports. A rejected one never reaches openraft, as if the peer had not
    /// responded.
    fn accept_higher_vote(&self, vote: &Vote) -> Result<Vote, RaftProtocolViolation> {
        let is_sending_snapshot = self.network.outgoing_snapshots.bytes_in_flight().is_some();
        self.network.peers.failure_detector.accept_term(self.to, vote, is_sending_snapshot)
    }

    /// Like [`Self::accept_higher_vote`], for a response to this node as leader. The vote may name this node itself in
    /// a later term, which it has forgotten in a rollback. The follower then accepts no entry until that term is
    /// passed, so the vote counts as if it named the follower.
    fn accept_higher_vote_as_leader(
        &self,
        leader_vote: Vote,
        vote: &Vote,
    ) -> Result<Vote, RaftProtocolViolation> {
        let names_leader = vote.leader_id.node_id == leader_vote.leader_id.node_id;
        self.accept_higher_vote(&if names_leader { Vote::new(vote.leader_id.term, self.to) } else { *vote })
    }

    /// The grants that prove this node's election with this vote.
    fn leader_grants(&self, vote: &Vote) -> Result<Bytes, Failure> {
        let grants =
            self.network.peers.vote_tracker.leader_grants(vote.leader_id.node_id, vote.leader_id.term);
        grants.map_err(|violation| violation_failure(&violation))
    }
}

impl<T: Transport> RaftNetwork<TypeConfig> for Connection<T> {
    async fn append_entries(
        &mut self,
        request: AppendRequest,
        _: RPCOption,
    ) -> Result<AppendResponse, Failure> {
        // The log was purged between openraft's choice of entries and its reading them: it must choose again.
        if let Some(first) = request.entries.first()
            && first.log_id.index
                != request.prev_log_id.map_or(0, |prev_log_id| prev_log_id.index.saturating_add(1))
        {
            return Err(transport_failure(&Error::Refused(format!(
                "the Raft log entries after {:?} are purged",
                request.prev_log_id
            ))));
        }
        let follower_acks = &self.network.peers.follower_acks;
        follower_acks.check_term(request.vote).map_err(|violation| violation_failure(&violation))?;
        let last_log_id = request.entries.last().map(|entry| entry.log_id);
        let (response, sent_at, last_sent) = self.send(&request, last_log_id).await?;
        let (mut response, _) = self.decode_response(response, sent_at)?;
        if matches!(response, AppendResponse::Success) && last_sent < last_log_id {
            // The response is to an earlier request with fewer entries, so openraft must still send the rest.
            response = AppendResponse::PartialSuccess(last_sent);
        }
        // Measure only heartbeats, since other responses include the follower's disk sync.
        if request.entries.is_empty() {
            metrics::record_round_trip(&self.member.name, sent_at.elapsed());
        }
        message_filter::check_append_response(&request, &response)
            .map_err(|violation| violation_failure(&violation))?;
        let follower_acks = &self.network.peers.follower_acks;
        let vote = request.vote;
        // Another member's answer may have ended this term meanwhile.
        follower_acks.check_term(vote).map_err(|violation| violation_failure(&violation))?;
        match (&response, request.prev_log_id) {
            (AppendResponse::HigherVote(higher_vote), _) => {
                let accepted_vote = self
                    .accept_higher_vote_as_leader(vote, higher_vote)
                    .map_err(|violation| violation_failure(&violation))?;
                response = AppendResponse::HigherVote(accepted_vote);
            }
            (AppendResponse::Success, prev_log_id) => {
                follower_acks.add(self.to, vote, last_log_id.or(prev_log_id))
            }
            (AppendResponse::PartialSuccess(last_acked), _) => follower_acks.add(self.to, vote, *last_acked),
            (AppendResponse::Conflict, Some(missing_entry)) => {
                follower_acks
                    .check_conflict(self.to, vote, missing_entry)
                    .map_err(|violation| violation_failure(&violation))?;
            }
            (AppendResponse::Conflict, None) => {}
        }
        Ok(response)
    }

    async fn vote(&mut self, request: ElectionRequest, _: RPCOption) -> Result<ElectionResponse, Failure> {
        let transport = &self.network.transport;
        let PeerState { vote_tracker, transfers, .. } = &self.network.peers;
        let term = request.vote.leader_id.term;
        let call = async |message| {
            let response = timeout(VOTE_TIMEOUT, transport.vote(self.to, &self.member, message)).await;
            response.unwrap_or_else(|_| Err(Error::Unreachable("the vote request timed out".into())))
        };
        let message = self.encode_request(&request, transfers.vote_attachment(term, Bytes::new()))?;
        let mut sent_at = Instant::now();
        let mut response = call(message).await;
        if let Err(Error::Refused(_)) = response {
            // The voter may waive its rate limit or its longer log for `f + 1` grants, so retry with those.
            let grants = timeout(VOTE_TIMEOUT, vote_tracker.corroborated_grants(term))
                .await
                .map_err(|elapsed| Unreachable::new(&elapsed))?;
            let grants = grants.map_err(|violation| violation_failure(&violation))?;
            let message = self.encode_request(&request, transfers.vote_attachment(term, grants))?;
            sent_at = Instant::now();
            response = call(message).await;
        }
        let (mut response, grant): (ElectionResponse, _) = self.decode_response(response, sent_at)?;
        message_filter::check_vote_response(&request, &response)
            .map_err(|violation| violation_failure(&violation))?;
        if response.vote_granted {
            // A vote counts only with a valid signed grant, which this node must present as leader.
            let candidate = request.vote.leader_id;
            let result = vote_tracker.store_grant(candidate.node_id, self.to, candidate.term, grant).await;
            result.map_err(|error| transport_failure(&error))?;
        }
        if response.vote.leader_id > request.vote.leader_id {
            response.vote =
                self.accept_higher_vote(&response.vote).map_err(|violation| violation_failure(&violation))?;
        }
        Ok(response)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<TypeConfig>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<InstallResponse, StreamingError<TypeConfig, Fatal<u64>>> {
        let grants =
            self.network.peers.vote_tracker.leader_grants(vote.leader_id.node_id, vote.leader_id.term);
        let grants = grants.map_err(|violation| NetworkError::new(&violation))?;
        let last_log_id = snapshot.meta.last_log_id;
        let first_chunk = message::encode(&InstallSnapshotMessage { vote, meta: snapshot.meta, grants });
        let first_chunk = first_chunk.map_err(|error| NetworkError::new(&error))?;
        let SnapshotData::Made(source) = *snapshot.snapshot else {
            let error =
                Error::Refused("only a snapshot of this server's own state machine can be sent".into());
            return Err(NetworkError::new(&error).into());
        };
        let transfer = self.network.outgoing_snapshots.begin_transfer(self.to);
        let (progress_sender, progress) = watch::channel(0);
        let bytes_sent = Arc::clone(&transfer.bytes_sent);
        let (transport, to, member) = (self.network.transport.clone(), self.to, self.member.clone());
        let send_snapshot = async move {
            // Ask which part the follower already holds. If it is silent, send everything.
            let resume_point = timeout(HEARTBEAT_TIMEOUT, transport.held(to, &member)).await;
            let resume_point = resume_point.ok().and_then(Result::ok).unwrap_or_default();
            let chunks = snapshot::chunks(source, resume_point).inspect(move |chunk: &Bytes| {
                bytes_sent.fetch_add(chunk.len() as u64, Ordering::Relaxed);
                progress_sender.send_modify(|chunk_count| *chunk_count += 1);
            });
            let chunks = stream::iter(iter::once(first_chunk)).chain(chunks).boxed();
            transport.install_snapshot(to, &member, chunks).await
        };
        let response = tokio::select! {
            closed = cancel => return Err(closed.into()),
            () = wait_until_stalled(progress) => {
                let error = Error::Unreachable("the follower is receiving too slowly".into());
                return Err(Unreachable::new(&error).into());
            }
            never = self.send_heartbeats(vote) => match never {},
            response = send_snapshot => response.map_err(|error| Unreachable::new(&error))?,
        };
        let response: InstallResponse =
            message::decode(response).map_err(|error| Unreachable::new(&error))?;
        let (own_term, response_term) = (vote.leader_id.term, response.vote.leader_id.term);
        message_filter::check_term_gap(own_term, response_term)
            .map_err(|violation| Unreachable::new(&violation))?;
        if response.vote.leader_id > vote.leader_id {
            let accepted_vote = self
                .accept_higher_vote_as_leader(vote, &response.vote)
                .map_err(|violation| Unreachable::new(&violation))?;
            return Ok(InstallResponse::new(accepted_vote));
        }
        transfer.record_delivery(self.to);
        self.network.peers.follower_acks.add(self.to, vote, last_log_id);
        Ok(response)
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(iter::repeat(self.network.retry_interval))
    }
}
