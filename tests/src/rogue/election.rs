//! Makes the rogue the Raft leader through a real election, and sends its appends and heartbeats.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use bytes::Bytes;
use fairpost_node::api::raft::RaftTransport;
use fairpost_node::consensus::message::{
    self, AppendRequest, AppendResponse, CommittedLeaderId, ElectionRequest, ElectionResponse, Entry, LogId,
    MessageHeader, Vote,
};
use fairpost_node::consensus::message_filter::MAX_NUMBER;
use fairpost_node::consensus::transport::{Error, Transport as _};
use fairpost_node::consensus::{CodecError, Member};
use fairpost_proto::cert_chain;
use fairpost_proto::cose::Signed;
use fairpost_proto::election_vote::VoteGrant;
use futures::future::join_all;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::Rogue;
use super::log_branch::BranchEntry;
use super::scenario_retry::LeadershipMonitor;
use crate::{eventually, with_timeout};

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// An append request for a follower, and the channel for its response.
type QueuedAppend = (AppendRequest, oneshot::Sender<Result<AppendResponse, Error>>);

/// The rogue's term as leader. It sends heartbeats until this value is dropped.
pub struct Leadership {
    /// The Raft vote with which the rogue was elected.
    pub vote: Vote,
    /// The signed vote grants that prove the election.
    pub grants: Bytes,
    followers: BTreeMap<u64, mpsc::Sender<QueuedAppend>>,
    heartbeat_tasks: BTreeMap<u64, JoinHandle<()>>,
    monitor: Option<LeadershipMonitor>,
}

/// Prefixes a Raft message with the current time and these vote grants.
fn prepend_header(message: &Bytes, grants: Bytes) -> Result<Bytes, CodecError> {
    MessageHeader { time: fairpost::now(), shown: grants }.before(message)
}

/// Sends an AppendEntries request, and returns the follower's response.
pub async fn append(
    transport: &RaftTransport,
    to: u64,
    request: &AppendRequest,
    grants: Bytes,
) -> Result<AppendResponse, Error> {
    let unreadable = |error: CodecError| Error::Unreachable(error.to_string());
    let bytes =
        message::encode(request).and_then(|bytes| prepend_header(&bytes, grants)).map_err(unreadable)?;
    let response = transport.append_entries(to, &Member::default(), bytes).await?;
    let (_, response) = MessageHeader::split(response).map_err(unreadable)?;
    message::decode(response).map_err(unreadable)
}

/// Sends a RequestVote request, and returns the response with its attached grant.
pub async fn request_vote(
    transport: &RaftTransport,
    to: u64,
    request: &ElectionRequest,
) -> Result<(ElectionResponse, Bytes), Error> {
    let unreadable = |error: CodecError| Error::Unreachable(error.to_string());
    let bytes = message::encode(request)
        .and_then(|bytes| prepend_header(&bytes, Bytes::new()))
        .map_err(unreadable)?;
    let response = transport.vote(to, &Member::default(), bytes).await?;
    let (header, response) = MessageHeader::split(response).map_err(unreadable)?;
    Ok((message::decode(response).map_err(unreadable)?, header.shown))
}

impl Rogue {
    /// Signs the rogue's vote grant for itself.
    pub fn sign_own_grant(&self, term: u64) -> Bytes {
        let signer = cert_chain::key_id(&self.identity.verifying_key());
        let grant =
            VoteGrant { cluster: self.view.cluster(), epoch: self.view.epoch(), term, candidate: signer };
        Bytes::copy_from_slice(Signed::sign(grant, signer, &self.identity).bytes())
    }

    /// Campaigns, claiming a log that ends at `last`, until the others elect the rogue, and then leads. Continues the
    /// term from [`Self::seize_leadership`] instead, if there is one.
    pub async fn become_leader(&self, last: LogId) -> anyhow::Result<Leadership> {
        if let Some(leadership) = self.seized_leadership.lock().await.take() {
            return Ok(leadership);
        }
        with_timeout("the rogue's election", self.campaign(last)).await?
    }

    /// Wins an election before any other member does, and holds the leadership until [`Rogue::become_leader`] is
    /// called.
    pub async fn seize_leadership(&self, last: LogId) -> anyhow::Result<()> {
        let leadership = self.become_leader(last).await?;
        *self.seized_leadership.lock().await = Some(leadership);
        Ok(())
    }

    /// Obtains the first other member's vote, claiming a log that ends at `last`, without becoming leader. Returns the
    /// grant.
    pub async fn obtain_one_grant(&self, last: LogId) -> anyhow::Result<Bytes> {
        let voter = self.others().next().context("the cluster has no other member")?;
        let vote = Vote::new(last.leader_id.term + 1, self.id());
        let request = ElectionRequest { vote, last_log_id: Some(last) };
        let granted = eventually("a vote for the rogue", async || {
            let (answer, grant) = request_vote(&self.transport, voter, &request).await.ok()?;
            self.restart_if_overtaken(answer.vote).await;
            answer.vote_granted.then_some(grant)
        });
        granted.await
    }

    async fn campaign(&self, last: LogId) -> anyhow::Result<Leadership> {
        let majority = self.view.members().len() / 2 + 1;
        let mut term = last.leader_id.term + 1;
        let mut grants = BTreeMap::from([(self.id(), self.sign_own_grant(term))]);
        loop {
            let request = &ElectionRequest { vote: Vote::new(term, self.id()), last_log_id: Some(last) };
            let remaining_voters = self.others().filter(|node| !grants.contains_key(node));
            let calls = remaining_voters.map(|node| async move {
                (node, timeout(RETRY_INTERVAL * 10, request_vote(&self.transport, node, request)).await)
            });
            let (mut highest_term, requested_at) = (term, Instant::now());
            for (node, response) in join_all(calls).await {
                match response {
                    Ok(Ok((response, grant))) if response.vote_granted => drop(grants.insert(node, grant)),
                    // The member has refused, perhaps because another candidate has a higher term.
                    Ok(Ok((response, _))) => {
                        self.restart_if_overtaken(response.vote).await;
                        highest_term = highest_term.max(response.vote.leader_id.term);
                    }
                    Ok(Err(_)) | Err(_) => {}
                }
            }
            if grants.len() >= majority {
                return self.start_leading(term, &grants, requested_at, LeadershipMonitor::current()).await;
            }
            if highest_term > term {
                term = highest_term + 1;
                grants = BTreeMap::from([(self.id(), self.sign_own_grant(term))]);
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    /// Deposes any leader, and campaigns until the rogue is elected. Also returns the end
    /// of its voters' longest log. Unlike [`Self::become_leader`], it never restarts the scenario.
    pub(super) async fn usurp(&self) -> anyhow::Result<(Leadership, LogId)> {
        let (mut term, mut grants, mut last) = (1, BTreeMap::new(), None);
        while grants.len() < self.view.members().len() / 2 {
            let voters = Vec::from_iter(self.others().filter(|node| !grants.contains_key(node)));
            let responses = join_all(voters.iter().map(|node| self.ask_for_vote(*node, term))).await;
            let mut next_term = term;
            for (node, (response, grant)) in
                voters.into_iter().zip(responses).filter_map(|(node, response)| Some((node, response?)))
            {
                // A vote for a term in which the rogue has led already would not begin a new one.
                if response.vote_granted && !response.vote.committed {
                    grants.insert(node, grant);
                    last = last.max(response.last_log_id);
                } else if response.vote.leader_id.term >= term {
                    next_term = next_term.max(response.vote.leader_id.term + 1);
                }
            }
            if next_term > term {
                (term, grants, last) = (next_term, BTreeMap::new(), None);
            }
            self.set_higher_vote(Some(Vote::new(term, self.id())));
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        self.set_higher_vote(None);
        grants.insert(self.id(), self.sign_own_grant(term));
        let leadership = self.start_leading(term, &grants, Instant::now(), None).await?;
        Ok((leadership, last.context("the voters have no log")?))
    }

    /// Asks a member once for its vote, claiming a log that is longer than any. `None` if the member refuses the call.
    pub(super) async fn ask_for_vote(&self, node: u64, term: u64) -> Option<(ElectionResponse, Bytes)> {
        let vote = Vote::new(term, self.id());
        let request = ElectionRequest { vote, last_log_id: Some(LogId::new(vote.leader_id, MAX_NUMBER)) };
        timeout(RETRY_INTERVAL * 10, request_vote(&self.transport, node, &request)).await.ok()?.ok()
    }

    /// Restarts the scenario if a member's `vote` is for an elected honest leader, whose log is longer by now.
    async fn restart_if_overtaken(&self, vote: Vote) {
        if let Some(monitor) = LeadershipMonitor::current()
            && vote.committed
            && vote.leader_id.node_id != self.id()
        {
            monitor.restart_as_overtaken().await
        }
    }

    /// Starts the rogue's term with these vote grants. `requested_at` is when it requested the last of them.
    async fn start_leading(
        &self,
        term: u64,
        grants: &BTreeMap<u64, Bytes>,
        requested_at: Instant,
        monitor: Option<LeadershipMonitor>,
    ) -> anyhow::Result<Leadership> {
        let (vote, grants) = (Vote::new_committed(term, self.id()), message::write_grants(grants)?);
        monitor.iter().for_each(|monitor| monitor.record_election(requested_at));
        let (mut followers, mut heartbeat_tasks) = (BTreeMap::new(), BTreeMap::new());
        for node in self.others() {
            let (sender, requests) = mpsc::channel(16);
            followers.insert(node, sender);
            let (transport, grants, monitor) = (self.transport.clone(), grants.clone(), monitor.clone());
            heartbeat_tasks.insert(
                node,
                tokio::spawn(replicate_to_follower(transport, node, vote, grants, requests, monitor)),
            );
        }
        let leadership = Leadership { vote, grants, followers, heartbeat_tasks, monitor };
        if let Some(monitor) = &leadership.monitor {
            // A grant gives no lease: until a member has heard the rogue as its leader, it votes for a later candidate.
            let heartbeats =
                self.others().map(|node| leadership.append_entries(node as usize, None, vec![], None));
            if join_all(heartbeats)
                .await
                .iter()
                .any(|answer| matches!(answer, Ok(Ok(AppendResponse::HigherVote(_)))))
            {
                return monitor.restart_as_overtaken().await;
            }
        }
        Ok(leadership)
    }
}

/// Sends one follower the queued append requests, and heartbeats between them.
async fn replicate_to_follower(
    transport: RaftTransport,
    to: u64,
    vote: Vote,
    grants: Bytes,
    mut requests: mpsc::Receiver<QueuedAppend>,
    monitor: Option<LeadershipMonitor>,
) {
    let heartbeat = AppendRequest { vote, prev_log_id: None, entries: vec![], leader_commit: None };
    let send = async |request: &AppendRequest| {
        let sent_at = Instant::now();
        let answer = append(&transport, to, request, grants.clone()).await;
        monitor.iter().for_each(|monitor| monitor.record_response(sent_at));
        answer
    };
    loop {
        match timeout(HEARTBEAT_INTERVAL, requests.recv()).await {
            Ok(Some((request, answer))) => {
                // The caller may have timed out.
                let _ = answer.send(send(&request).await);
            }
            Ok(None) => return,
            // Heartbeat responses are ignored: the scenario checks the follower's behaviour instead.
            Err(_) => drop(send(&heartbeat).await),
        }
    }
}

impl Leadership {
    /// Returns the leader and term, as they appear in log IDs.
    pub fn leader(&self) -> CommittedLeaderId<u64> {
        self.vote.leader_id
    }

    /// Sends this follower nothing more, so that its lease runs out.
    pub(super) fn abandon(&mut self, node: usize) {
        self.heartbeat_tasks.remove(&(node as u64)).iter().for_each(JoinHandle::abort);
    }

    /// Sends a follower these entries, which follow `prev_log_id`, and the commit position.
    pub async fn append_entries(
        &self,
        node: usize,
        prev_log_id: Option<LogId>,
        entries: Vec<Entry>,
        committed: Option<LogId>,
    ) -> anyhow::Result<Result<AppendResponse, Error>> {
        let attack = self.monitor.as_ref().filter(|_| !entries.is_empty() || committed.is_some());
        if let Some(monitor) = attack {
            monitor.record_attack_step().await;
        }
        let request = AppendRequest { vote: self.vote, prev_log_id, entries, leader_commit: committed };
        let follower = self.followers.get(&(node as u64)).context("no such follower")?;
        let (response, response_receiver) = oneshot::channel();
        follower
            .send((request, response))
            .await
            .ok()
            .context("the rogue no longer replicates to this follower")?;
        let response = with_timeout("a follower's response to an append", response_receiver).await??;
        // The lease may have run out on the way, and then the follower has not looked at the entries.
        if let (Some(monitor), Ok(AppendResponse::HigherVote(_))) = (attack, &response) {
            monitor.record_attack_step().await;
        }
        Ok(response)
    }

    /// Sends a follower this entry as committed. Fails unless the follower accepts it.
    pub async fn send_committed(&self, node: usize, entry: &BranchEntry) -> anyhow::Result<()> {
        let entries = vec![entry.entry.clone()];
        match self.append_entries(node, Some(entry.prev_log_id), entries, Some(entry.id())).await? {
            Ok(AppendResponse::Success) => Ok(()),
            other => bail!("node {node} rejects entry {}: {other:?}", entry.id()),
        }
    }
}

impl Drop for Leadership {
    fn drop(&mut self) {
        self.heartbeat_tasks.values().for_each(JoinHandle::abort);
        self.monitor.iter().for_each(LeadershipMonitor::record_resignation);
    }
}
