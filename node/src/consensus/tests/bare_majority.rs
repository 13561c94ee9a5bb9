//! Tests of elections in which exactly a majority runs, and one member has an entry that the others lack.

use bytes::Bytes;
use openraft::{CommittedLeaderId, EntryPayload};

use super::cluster::Cluster;
use super::mocks::{WAIT, with_attachment};
use crate::consensus::PeerMessageError;
use crate::consensus::failure_detector::tests::suspicion;
use crate::consensus::message::{self, ElectionRequest, ElectionResponse, MessageHeader};
use crate::consensus::message_filter::RaftProtocolViolation;
use crate::consensus::message_filter::tests::stamped;
use crate::consensus::signed_election_votes::tests::granted;
use crate::consensus::types::{LogId, Proposal, Vote};
use crate::testing::until;

/// A cluster whose leader is isolated, and alone has the last entry. No other member may start an election yet.
struct StalledCluster {
    cluster: Cluster,
    size: u64,
    leader: u64,
    term: u64,
    /// The followers that run.
    followers: Vec<u64>,
}

impl StalledCluster {
    /// `entry_millis` is the last entry's timestamp. The clocks read about 0.
    async fn start(size: u64, entry_millis: u64) -> Self {
        let mut cluster = Cluster::start(size, 1..=size).await;
        let (leader, term) = cluster.pin_leader().await;
        cluster.replicate("before").await;
        let mut followers: Vec<u64> = (1..=size).filter(|id| *id != leader).collect();
        for stopped_node in followers.split_off(size as usize / 2) {
            cluster.stop_node(stopped_node).await;
        }
        let stalled = Self { cluster, size, leader, term, followers };
        stalled.cluster.hub.faults.lock().isolated.insert(leader);
        stalled.append(entry_millis).await;
        stalled
    }

    /// Appends an entry to the leader's log.
    async fn append(&self, entry_millis: u64) {
        let handle = self.cluster.handle(self.leader);
        let previous = handle.log().last().unwrap();
        let log_id = LogId::new(CommittedLeaderId::new(self.term, self.leader), 0);
        let EntryPayload::Normal(entry) = stamped(log_id, entry_millis).payload else {
            panic!("no proposal")
        };
        handle.raft().client_write_ff(Proposal(entry.0)).await.unwrap();
        until("the leader's entry", || handle.last_log_id() > previous).await;
    }

    /// Lets these nodes hear that all running followers suspect the leader.
    fn depose(&self, nodes: &[u64]) {
        let sign = |follower: &u64| suspicion(*follower, self.size, self.leader, self.term);
        let suspicions: Vec<_> = self.followers.iter().map(sign).collect();
        nodes.iter().for_each(|node| self.cluster.handle(*node).hear_suspicions(&suspicions).unwrap());
    }

    fn depose_everywhere(&self) {
        self.depose(&self.followers);
        self.depose(&[self.leader]);
    }

    /// Ends the partition, and lets the followers run.
    fn reconnect(&self) {
        self.cluster.hub.faults.lock().isolated.clear();
        self.followers.iter().for_each(|node| self.cluster.handle(*node).allow_leadership());
    }

    /// Checks that a later leader commits an entry on all running nodes, and that no committed one is lost.
    async fn assert_log_returns(self) {
        self.reconnect();
        let follower = self.cluster.handle(self.followers[0]);
        let wait = follower.raft().wait(Some(WAIT));
        wait.metrics(|now| now.vote.committed && now.current_term > self.term, "a later leader")
            .await
            .unwrap();
        assert_eq!(self.cluster.replicate("after").await[0], "before");
        self.cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deposed_leader_leaves_its_term_and_the_log_returns() {
    for size in [3, 4, 7] {
        let stalled = StalledCluster::start(size, 1).await;
        stalled.depose_everywhere();
        let leader = stalled.cluster.handle(stalled.leader);
        until("the deposed leader's end", || leader.status().role == "follower").await;
        assert_eq!(leader.term(), stalled.term, "leaving a term must not disturb the next");
        stalled.assert_log_returns().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_leader_that_knows_of_no_suspicion_blocks_no_election() {
    let mut stalled = StalledCluster::start(4, 1).await;
    stalled.depose(&stalled.followers);
    stalled.cluster.stop_node(stalled.leader).await;
    stalled.cluster.start_node(stalled.leader).await;
    stalled.assert_log_returns().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_an_entry_from_the_future_blocks_no_election() {
    StalledCluster::start(4, 3_600_000).await.assert_log_returns().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drained_leader_blocks_no_election() {
    for is_deposed in [false, true] {
        let stalled = StalledCluster::start(4, 1).await;
        stalled.cluster.handle(stalled.leader).decline_leadership(None);
        if is_deposed {
            stalled.depose_everywhere();
        }
        stalled.assert_log_returns().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_was_cut_off_commits_again() {
    let stalled = StalledCluster::start(4, 1).await;
    let leader = stalled.cluster.handle(stalled.leader);
    until("the leader's notice of the partition", || leader.is_partitioned_leader()).await;
    stalled.reconnect();
    stalled.cluster.replicate("after").await;
    stalled.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drained_follower_with_the_longest_log_blocks_no_election() {
    let cluster = Cluster::start(4, 1..=4).await;
    let (leader, term) = cluster.pin_leader().await;
    cluster.replicate("before").await;
    let [drained, first, second] = [0, 1, 2].map(|step| (leader + step) % 4 + 1);
    cluster.hub.faults.lock().blocked_links.extend([(leader, first), (leader, second)]);
    let mut stalled = StalledCluster { cluster, size: 4, leader, term, followers: vec![first, second] };
    stalled.append(1).await;
    let last_log_id = |node| stalled.cluster.handle(node).last_log_id();
    until("the drained follower's entry", || last_log_id(drained) == last_log_id(leader)).await;
    stalled.cluster.stop_node(leader).await;
    stalled.assert_log_returns().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lagging_candidate_gets_no_vote_on_its_own() {
    for size in [4, 7] {
        let stalled = StalledCluster::start(size, 1).await;
        stalled.depose_everywhere();
        let (voter, candidate, term) =
            (stalled.cluster.handle(stalled.leader), stalled.followers[0], stalled.term + 1);
        until("the deposed leader's end", || voter.status().role == "follower").await;
        let request_vote = async |last_log_id, grants: Bytes| {
            let request = ElectionRequest { vote: Vote::new(term, candidate), last_log_id };
            let response =
                voter.vote(candidate, with_attachment(grants, &message::encode(&request)?)).await?;
            let response: ElectionResponse = message::decode(MessageHeader::split(response)?.1)?;
            Ok::<_, PeerMessageError>(response.vote_granted)
        };
        let committed = stalled.cluster.handle(candidate).log().last().unwrap();
        let shorter_log = committed.map(|id| LogId { index: id.index - 1, ..id });
        let all_grants = || granted(stalled.followers.iter().copied(), candidate, term);
        assert_eq!(request_vote(shorter_log, all_grants()).await, Ok(false), "it lacks a committed entry");
        if size == 4 {
            let refusal = RaftProtocolViolation::ShorterLog { node: candidate };
            assert_eq!(
                request_vote(committed, granted([candidate], candidate, term)).await,
                Err(refusal.into())
            );
        }
        // Three of seven voters can all lack an entry that the other four have.
        assert_eq!(request_vote(committed, all_grants()).await, Ok(size == 4));
        stalled.cluster.stop().await;
    }
}
