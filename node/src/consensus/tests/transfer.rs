//! Tests of leadership transfers.

use std::time::Duration;

use bytes::Bytes;
use openraft::CommittedLeaderId;

use super::cluster::Cluster;
use super::mocks::{Hub, current_term, with_attachment};
use crate::consensus::message::{self, ElectionRequest, ElectionResponse, MessageHeader};
use crate::consensus::signed_election_votes::{self, ElectionVoteTracker};
use crate::consensus::types::{LogId, Vote};
use crate::consensus::{LeaderTransferError, RaftHandle};
use crate::testing::until;

const DECLINE_PERIOD: Duration = Duration::from_secs(600);

/// Starts a cluster with election timeouts of seconds. Returns it, its leader and the term.
async fn start_with_leader(size: u64) -> (Cluster, u64, u64) {
    let cluster = Cluster::start_on_hub(Hub::with_long_timeouts(size), 1..=size).await;
    cluster.replicate("before").await;
    let leader = cluster.leader(1, None).await.id;
    until("the leader's report that it leads", || cluster.handle(leader).is_leader()).await;
    let term = current_term(cluster.handle(leader)).await;
    (cluster, leader, term)
}

fn vote_tracker(cluster: &Cluster, id: u64) -> &ElectionVoteTracker {
    &cluster.handle(id).inner().vote_tracker
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_goes_to_the_named_successor() {
    let (cluster, mut leader, mut term) = start_with_leader(4).await;
    for to in [3, 4, 2, 1] {
        let to = if to == leader { leader % 4 + 1 } else { to };
        assert_eq!(cluster.handle(leader).step_down(DECLINE_PERIOD, Some(to)).await, Ok(Some(to)));
        // The successor wins its first election.
        assert_eq!(current_term(cluster.handle(to)).await, term + 1);
        until("the successor's report that it leads", || cluster.handle(to).is_leader()).await;
        cluster.replicate(&format!("under {to}")).await;
        cluster.handle(leader).allow_leadership();
        (leader, term) = (to, term + 1);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_declines_leadership_transfers_it() {
    let (cluster, leader, term) = start_with_leader(4).await;
    cluster.handle(leader).decline_leadership(None);
    assert_eq!(cluster.handle(leader).clock_problem(), None, "giving way is no fault of the clock");
    let next = cluster.leader(leader, Some(leader)).await.id;
    assert_eq!(current_term(cluster.handle(next)).await, term + 1);
    // A leader that shuts down transfers leadership too, and waits for the transfer.
    cluster.handle(next).retire().await;
    assert!(!cluster.handle(next).is_leader());
    cluster.propose("after").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unfit_successor_changes_no_leader() {
    let (cluster, leader, term) = start_with_leader(4).await;
    let others: Vec<u64> = (1..=4).filter(|id| *id != leader).collect();
    cluster.handle(others[0]).decline_leadership(None);
    cluster.hub.faults.lock().isolated.insert(others[1]);
    for other in &others[..2] {
        let declined = cluster.handle(leader).step_down(DECLINE_PERIOD, Some(*other)).await;
        assert!(matches!(declined, Err(LeaderTransferError::By(_))), "{declined:?}");
    }
    assert_eq!(
        cluster.handle(others[2]).step_down(DECLINE_PERIOD, None).await,
        Err(LeaderTransferError::NotLeader)
    );
    cluster.propose("still").await;
    assert!(cluster.handle(leader).is_leader() && cluster.handle(leader).cannot_lead_reason().is_none());
    assert_eq!(current_term(cluster.handle(leader)).await, term);
    // Without a named successor, the leader finds the only eligible one.
    assert_eq!(cluster.handle(leader).step_down(DECLINE_PERIOD, None).await, Ok(Some(others[2])));
    cluster.stop().await;
}

/// Whether `node` votes for a `candidate` that presents `transfer`.
async fn grants_vote(node: &RaftHandle, candidate: u64, term: u64, transfer: &Bytes) -> bool {
    let last = LogId::new(CommittedLeaderId::new(term - 1, 1), 1_000_000);
    let request = ElectionRequest { vote: Vote::new(term, candidate), last_log_id: Some(last) };
    let attachment = [&signed_election_votes::EMPTY_GRANT_LIST[..], transfer].concat().into();
    let message = with_attachment(attachment, &message::encode(&request).unwrap());
    let Ok(response) = node.vote(candidate, message).await else { return false };
    message::decode::<ElectionResponse>(MessageHeader::split(response).unwrap().1).unwrap().vote_granted
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_names_one_successor_and_term() {
    let (cluster, leader, term) = start_with_leader(4).await;
    let others: Vec<u64> = (1..=4).filter(|id| *id != leader).collect();
    let [voter, named, other] = others[..] else { panic!("{others:?}") };
    let transfer = vote_tracker(&cluster, leader).sign_transfer(named, term).unwrap();
    let forged = vote_tracker(&cluster, named).sign_transfer(named, term).unwrap();
    let earlier = vote_tracker(&cluster, leader).sign_transfer(named, term - 1).unwrap();
    let follower = cluster.handle(voter);
    for (election_term, attachment) in
        [(term + 1, &Bytes::new()), (term + 1, &forged), (term + 1, &earlier), (term + 2, &transfer)]
    {
        assert!(
            !grants_vote(follower, named, election_term, attachment).await,
            "in term {election_term}: {attachment:?}"
        );
    }
    assert!(
        !grants_vote(cluster.handle(named), other, term + 1, &transfer).await,
        "the transfer names another successor"
    );
    assert_eq!(current_term(follower).await, term);
    assert!(grants_vote(follower, named, term + 1, &transfer).await);

    // The transfer expires once there is a new leader.
    let has_new_leader = || {
        follower.is_leader() || follower.followed_leader().is_some_and(|(_, leader_term)| leader_term > term)
    };
    until("another leader", has_new_leader).await;
    let new_term = current_term(follower).await;
    assert!(!grants_vote(follower, named, new_term + 1, &transfer).await);
    cluster.stop().await;
}
