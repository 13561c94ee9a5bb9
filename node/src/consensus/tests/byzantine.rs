//! Tests of Raft with a Byzantine leader that does nothing, and with a member that tries to cause endless elections.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use bytes::Bytes;
use openraft::{CommittedLeaderId, EntryPayload};
use tokio::time::timeout;

use super::cluster::Cluster;
use super::mocks::{WAIT, allow_elections, members, options, with_attachment, with_header};
use crate::consensus::clock_skew::CannotLeadReason;
use crate::consensus::codec::Encode as _;
use crate::consensus::failure_detector::tests::suspicion;
use crate::consensus::message::{self, AppendRequest, ElectionRequest, ElectionResponse, MessageHeader};
use crate::consensus::message_filter::RaftProtocolViolation;
use crate::consensus::message_filter::tests::stamped;
use crate::consensus::signed_election_votes::tests::granted;
use crate::consensus::types::{Entry, LogId, Membership, Vote};
use crate::consensus::{Error, PeerLogComparison, PeerMessageError, RaftHandle};
use crate::testing::until;

/// Starts a cluster of four, and calls [`pin_and_commit`].
async fn start_pinned() -> (Cluster, u64, Vec<u64>) {
    let cluster = Cluster::start(4, 1..=4).await;
    let (leader, others) = pin_and_commit(&cluster).await;
    (cluster, leader, others)
}

/// Pins the leader until [`Cluster::unpin_leader`], and commits an entry. Returns the leader and its followers.
async fn pin_and_commit(cluster: &Cluster) -> (u64, Vec<u64>) {
    let (leader, _) = cluster.pin_leader().await;
    cluster.replicate("before").await;
    (leader, (1..=4).filter(|id| *id != leader).collect())
}

/// The term of the leader that this node follows, or in which it leads.
fn term(cluster: &Cluster, id: u64) -> u64 {
    cluster.handle(id).term()
}

/// The encoded suspicions that `nodes` have signed.
fn suspicions_of<'n>(nodes: impl IntoIterator<Item = &'n RaftHandle>) -> Vec<Vec<u8>> {
    nodes.into_iter().flat_map(RaftHandle::suspicions).map(|bytes| bytes.to_vec()).collect()
}

/// Delivers `suspicions` to every node.
fn broadcast(cluster: &Cluster, suspicions: &[Vec<u8>]) {
    for server in cluster.servers.values() {
        server.handle.hear_suspicions(suspicions).unwrap();
    }
}

/// Waits until each of `nodes` follows a leader other than `old_leader`.
async fn wait_for_new_leader(cluster: &Cluster, nodes: &[u64], old_leader: u64) {
    for node in nodes {
        let mut leader = cluster.handle(*node).watch_leader();
        let new_leader =
            leader.wait_for(|leader| leader.as_ref().is_some_and(|leader| leader.id != old_leader));
        timeout(WAIT, new_leader)
            .await
            .unwrap_or_else(|_| panic!("node {node} follows no leader other than {old_leader}"))
            .unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_does_nothing_is_replaced() {
    let (cluster, mut idle_leader, mut others) = start_pinned().await;
    // The idle leader's heartbeats keep it in office for longer than an election timeout. If a stall of the machine has
    // caused an election anyway, retry with the new leader.
    let idle_leadership = async {
        loop {
            cluster.hub.faults.lock().heartbeat_only_leader = Some(idle_leader);
            cluster.unpin_leader();
            let leader = cluster.handle(others[0]).watch_leader();
            let result = cluster.handle(idle_leader).propose(Bytes::from_static(b"nobody gets this")).await;
            assert!(result.is_err(), "a leader that sends only heartbeats commits nothing");
            let stayed = matches!(result, Err(Error::Unavailable { .. })) && !leader.has_changed().unwrap();
            // Once pinned, the leader stays, however long the machine stalls.
            if cluster.pin_leader().await.0 == idle_leader && stayed {
                break;
            }
            cluster.hub.faults.lock().heartbeat_only_leader = None;
            (idle_leader, others) = pin_and_commit(&cluster).await;
        }
    };
    timeout(WAIT, idle_leadership).await.expect("a leader that sends only heartbeats stays in office");
    let (first, second) = (cluster.handle(others[0]), cluster.handle(others[1]));
    let idle_term = term(&cluster, others[0]);
    for (leader, term) in [(idle_leader, idle_term + 1), (others[1], idle_term)] {
        first.suspect(leader, term);
        assert!(first.suspicions().is_empty(), "{leader} does not lead in term {term}");
    }
    // Two followers suspect the leader independently, and broadcast their suspicions.
    first.suspect(idle_leader, idle_term);
    second.suspect(idle_leader, idle_term);
    let suspicions = suspicions_of([first, second]);
    assert_eq!(suspicions.len(), 2);
    broadcast(&cluster, &suspicions);
    assert!(
        cluster.handle(idle_leader).cannot_lead_reason().is_some(),
        "a deposed leader sequences no entries"
    );
    // From its next message on, the deposed leader is banned as a candidate for a while.
    until("the ban on the deposed leader", || {
        first.inner().failure_detector.check_candidate(idle_leader, idle_term).is_err()
    })
    .await;
    let request = ElectionRequest {
        vote: Vote::new(idle_term + 100, idle_leader),
        last_log_id: far_ahead_log_id(idle_term + 99),
    };
    let response = first.vote(idle_leader, with_header(&message::encode(&request).unwrap())).await;
    assert!(
        matches!(response, Err(PeerMessageError::Guarded(RaftProtocolViolation::Dropped { .. }))),
        "{response:?}"
    );
    cluster.unpin_leader();
    wait_for_new_leader(&cluster, &others, idle_leader).await;
    cluster.propose("after").await;
    for node in &others {
        cluster.servers[node].machine.wait_for(b"after").await;
    }
    // The deposed leader follows the new one too.
    wait_for_new_leader(&cluster, &[idle_leader], idle_leader).await;
    until("the deposed leader's eligibility", || cluster.handle(idle_leader).cannot_lead_reason().is_none())
        .await;
    cluster.stop().await;
}

/// A request without grants: a leader needs to present them only once in its term.
fn append_request(leader: u64, term: u64, previous: Option<LogId>, entries: Vec<Entry>) -> AppendRequest {
    AppendRequest {
        vote: Vote::new_committed(term, leader),
        prev_log_id: previous,
        entries,
        leader_commit: None,
    }
}

async fn expect_violation(node: &RaftHandle, from: u64, append: &AppendRequest) -> RaftProtocolViolation {
    match node.append_entries(from, with_header(&message::encode(append).unwrap())).await {
        Err(PeerMessageError::Guarded(violation)) => violation,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_far_beyond_the_checkpoint_are_refused() {
    let (cluster, leader, others) = start_pinned().await;
    let (follower, term) = (cluster.handle(others[0]), term(&cluster, leader));
    let first_counted_index = Arc::new(AtomicU64::new(0));
    let index = Arc::clone(&first_counted_index);
    follower.limit_log_growth(1, move || Some(index.load(Ordering::SeqCst)));
    let last = follower.log().last().unwrap().unwrap();
    let entry_after = |previous: LogId| {
        let log_id = LogId::new(CommittedLeaderId::new(term, leader), previous.index + 1);
        append_request(leader, term, Some(previous), vec![Entry { log_id, payload: EntryPayload::Blank }])
    };
    let violation = expect_violation(follower, leader, &entry_after(last)).await;
    assert!(matches!(violation, RaftProtocolViolation::BeyondCheckpoint { .. }), "{violation}");
    assert!(follower.suspicions().is_empty(), "an honest leader can get that far too");

    let heartbeat = append_request(leader, term, Some(last), Vec::new());
    for request in [heartbeat, entry_after(LogId { index: last.index + 100, ..last })] {
        follower.append_entries(leader, with_header(&message::encode(&request).unwrap())).await.unwrap();
    }
    first_counted_index.store(u64::MAX, Ordering::SeqCst);
    cluster.replicate("after the checkpoint has advanced").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_provably_byzantine_leader_is_suspected_and_replaced() {
    let id = |leader, term, index| LogId::new(CommittedLeaderId::new(term, leader), index);
    let blank = |log_id| Entry { log_id, payload: EntryPayload::Blank };
    let membership_entry = |log_id| {
        let voters = vec![BTreeSet::from([1, 2, 3])];
        Entry { log_id, payload: EntryPayload::Membership(Membership::new(voters, members(3))) }
    };
    type Lie<'a> = &'a dyn Fn(u64, u64) -> AppendRequest;
    let index_gap: Lie<'_> = &|leader, term| {
        let at = |index| id(leader, term, index);
        append_request(leader, term, Some(at(20)), vec![blank(at(21)), blank(at(23))])
    };
    let falling_term: Lie<'_> = &|leader, term| {
        append_request(leader, term, Some(id(leader, term, 20)), vec![blank(id(leader, term - 1, 21))])
    };
    let future_term: Lie<'_> = &|leader, term| {
        append_request(leader, term, Some(id(leader, term, 20)), vec![blank(id(leader, term + 1, 21))])
    };
    let index_overflow: Lie<'_> =
        &|leader, term| append_request(leader, term, Some(id(leader, term, u64::MAX)), vec![]);
    let wrong_members: Lie<'_> = &|leader, term| {
        append_request(leader, term, Some(id(leader, term, 20)), vec![membership_entry(id(leader, term, 21))])
    };
    // The previous entry is of an earlier term, at an index after this term's committed entries.
    let rewritten_commit: Lie<'_> =
        &|leader, term| append_request(leader, term, Some(id(leader, term - 1, 500)), vec![]);
    // Another member has signed the entry.
    let wrong_signer: Lie<'_> = &|leader, term| {
        let log_id = id(leader, term, 21);
        let entry = Entry { log_id, ..stamped(id(leader % 4 + 1, term, 21), 1) };
        append_request(leader, term, Some(id(leader, term, 20)), vec![entry])
    };
    for lies in [
        [index_gap, falling_term, future_term],
        [index_overflow, wrong_members, rewritten_commit],
        [wrong_signer; 3],
    ] {
        let (cluster, leader, others) = start_pinned().await;
        let term = term(&cluster, leader);
        for (other, lie) in others.iter().zip(lies) {
            let node = cluster.handle(*other);
            // A violation raises a suspicion only if its sender is this term's leader, and no wrong clock explains it.
            expect_violation(node, others[0] % 4 + 1, &lie(others[0], term)).await;
            expect_violation(node, leader, &lie(leader, term + 1)).await;
            let unelected = AppendRequest { vote: Vote::new(term, leader), ..lie(leader, term) };
            expect_violation(node, leader, &unelected).await;
            let future_dated = AppendRequest {
                entries: vec![stamped(id(leader, term, 21), 1_000_000)],
                ..lie(leader, term)
            };
            let future_dated = AppendRequest { prev_log_id: Some(id(leader, term, 20)), ..future_dated };
            assert!(matches!(
                expect_violation(node, leader, &future_dated).await,
                RaftProtocolViolation::Ahead { .. }
            ));
            assert!(node.suspicions().is_empty(), "{:?}", lie(leader, term));

            let violation = expect_violation(node, leader, &lie(leader, term)).await;
            assert_eq!(node.suspicions(), [suspicion(*other, 4, leader, term)], "{violation}");
            expect_violation(node, leader, &lie(leader, term)).await;
        }
        broadcast(&cluster, &suspicions_of(others.iter().map(|other| cluster.handle(*other))));
        cluster.unpin_leader();
        wait_for_new_leader(&cluster, &others, leader).await;
        cluster.propose("after").await;
        cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lagging_log_is_distinguished_from_a_diverged_one() {
    let (cluster, leader, _) = start_pinned().await;
    let node = cluster.handle(leader);
    let last = node.log().last().unwrap().unwrap();
    let previous = node.log().entry_at(last.index - 1).unwrap().unwrap().log_id;
    let (term, author) = (previous.leader_id.term + 1, previous.leader_id.node_id);
    let conflicting = LogId::new(CommittedLeaderId::new(term, author), previous.index);
    let comparison = |committed, parted| PeerLogComparison { committed, parted };
    for (position, expected) in [
        (previous, comparison(true, false)),
        (conflicting, comparison(false, true)),
        (last, comparison(true, true)),
    ] {
        let position = node.locate(position.encode().unwrap()).await.unwrap();
        assert_eq!(position.compare(Some(last.index)), expected, "{position:?}");
        assert_eq!(position.compare(None), PeerLogComparison { parted: false, ..expected });
    }
    assert!(node.locate(&b"no position"[..]).await.is_none());
    cluster.stop().await;
}

/// A last log ID that is ahead of any node's in these tests.
fn far_ahead_log_id(term: u64) -> Option<LogId> {
    Some(LogId::new(CommittedLeaderId::new(term, 1), 1_000_000))
}

/// Sends `node` a vote request from `candidate`. Returns whether the vote is granted.
async fn request_vote(node: &RaftHandle, candidate: u64, term: u64) -> Result<bool, PeerMessageError> {
    let request =
        ElectionRequest { vote: Vote::new(term, candidate), last_log_id: far_ahead_log_id(term - 1) };
    let response = node.vote(candidate, with_header(&message::encode(&request).unwrap())).await?;
    let response: ElectionResponse = message::decode(MessageHeader::split(response).unwrap().1).unwrap();
    Ok(response.vote_granted)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_was_rolled_back_follows_and_neither_votes_nor_stands() {
    let (cluster, leader, others) = start_pinned().await;
    let rolled_back = cluster.handle(leader);
    rolled_back.log().mark_rolled_back();
    assert_eq!(
        rolled_back.cannot_lead_reason(),
        Some(CannotLeadReason::SetBack),
        "a node that was rolled back sequences no entries"
    );
    cluster.unpin_leader();
    wait_for_new_leader(&cluster, &[leader, others[0], others[1], others[2]], leader).await;
    cluster.propose("after").await;
    cluster.servers[&leader].machine.wait_for(b"after").await;
    let later_term = term(&cluster, leader) + 100;
    assert_eq!(request_vote(rolled_back, others[0], later_term).await, Err(PeerMessageError::SetBack));
    // Only one other node stays connected. It sends pre-votes repeatedly, and the rolled-back node sends none.
    let (new_leader, new_term) = cluster.pin_leader().await;
    let followers: Vec<u64> = others.into_iter().filter(|id| *id != new_leader).collect();
    cluster.hub.faults.lock().isolated.extend([new_leader, followers[1]]);
    cluster.unpin_leader();
    let (follower_pre_votes, own_pre_votes) =
        (cluster.hub.pre_vote_count(followers[0]), cluster.hub.pre_vote_count(leader));
    until("the other node's pre-vote requests", || {
        cluster.hub.pre_vote_count(followers[0]) >= follower_pre_votes + 9
    })
    .await;
    assert_eq!(cluster.hub.pre_vote_count(leader), own_pre_votes, "the rolled-back node sends no pre-vote");
    assert_eq!(term(&cluster, leader), new_term);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_vote_request_deposes_no_leader() {
    let (cluster, leader, others) = start_pinned().await;
    let initial_term = term(&cluster, leader);
    // Let the lease from the election expire, so that only the followers' responses can renew it.
    tokio::time::sleep(options(1).election_max * 2).await;
    let lease_start = Instant::now();
    // Once the second proposal is applied, Raft's metrics include the responses to the first.
    for proposal in ["while", "still"] {
        cluster.propose(proposal).await;
    }
    let granted = request_vote(cluster.handle(leader), others[0], initial_term + 1).await;
    // Unless the machine was so busy that the others' last answer is older than a lease.
    if lease_start.elapsed() < options(1).election_max {
        assert_eq!(granted, Ok(false));
        assert_eq!(term(&cluster, leader), initial_term);
        assert!(cluster.handle(leader).is_leader());
    }
    cluster.unpin_leader();
    cluster.propose("after").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_members_suspicions_and_vote_requests_depose_no_leader() {
    let cluster = Cluster::start_with_long_timeouts(4, 1..=4).await;
    let (leader, others) = pin_and_commit(&cluster).await;
    cluster.unpin_leader();
    let (liar, initial_term) = (others[0], term(&cluster, leader));
    for round in 1..=30 {
        let suspicions =
            [leader, others[1], others[2]].map(|suspect| suspicion(liar, 4, suspect, initial_term));
        broadcast(&cluster, &suspicions);
        for node in [leader, others[1], others[2]] {
            let granted = request_vote(cluster.handle(node), liar, initial_term + round).await;
            assert_ne!(granted, Ok(true), "round {round}, node {node}");
        }
        cluster.propose(&format!("round {round}")).await;
        assert_eq!(term(&cluster, leader), initial_term, "round {round}");
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_members_false_terms_cause_few_elections() {
    let (cluster, leader, others) = start_pinned().await;
    let (liar, honest) = (others[0], others[1]);
    cluster.unpin_leader();
    // The liar must not lead: it lies only in its responses.
    allow_elections(cluster.handle(liar), false);
    cluster.hub.faults.lock().false_terms.insert(liar, term(&cluster, leader) + 1000);
    // Each honest node accepts the liar's first term, and later ones only with exponential backoff. So a leader soon
    // stays in office despite the lies.
    let stable_leadership = async {
        let (mut stable_term, mut claimed_at_election) = (0, 0);
        for number in 0.. {
            cluster.propose(&format!("while {number}")).await;
            let (current_term, claimed_term) =
                (term(&cluster, honest), cluster.hub.faults.lock().false_terms[&liar]);
            if current_term != stable_term {
                (stable_term, claimed_at_election) = (current_term, claimed_term);
            }
            if claimed_term >= claimed_at_election + 10 {
                break;
            }
        }
    };
    timeout(WAIT, stable_leadership).await.expect("a leader stays in office through ten false terms");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_serves_only_one_follower_is_replaced() {
    let (cluster, leader, others) = start_pinned().await;
    cluster.unpin_leader();
    for other in &others[1..] {
        // Block both directions, so that the old leader cannot vote for a new one either.
        cluster.hub.faults.lock().blocked_links.extend([(leader, *other), (*other, leader)]);
    }
    wait_for_new_leader(&cluster, &others, leader).await;
    cluster.propose("after").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_candidate_is_rate_limited_while_nobody_leads() {
    // One node of four cannot elect a leader.
    let cluster = Cluster::start_with_long_timeouts(4, [1]).await;
    let node = cluster.handle(1);
    // These terms are above any that the node reaches by itself meanwhile. Ten votes would need minutes of backoff.
    let mut refusal_count = 0;
    for term in (1000..2000).step_by(100) {
        match request_vote(node, 3, term).await {
            Err(PeerMessageError::Guarded(RaftProtocolViolation::TooSoon { node: 3, .. })) => {
                refusal_count += 1
            }
            other => assert_eq!(other, Ok(true), "term {term}"),
        }
    }
    assert!(refusal_count > 0, "the candidate got ten votes without a backoff");
    // Within one term openraft ranks candidates by node ID, so a vote for a higher ID counts against the limit too.
    let started = Instant::now();
    // A constant above all earlier terms, because the node's metrics may be stale.
    let term = 5000;
    assert_eq!(request_vote(node, 2, term).await, Ok(true), "another candidate is not limited");
    let same_term_response = request_vote(node, 4, term).await;
    let next_term_response = request_vote(node, 4, term + 1000).await;
    // Unless the machine was so busy that an election came in between, or the backoff ended.
    if started.elapsed() < cluster.hub.options(1).election_min / 4 {
        assert_eq!(same_term_response, Ok(true));
        assert!(
            matches!(
                next_term_response,
                Err(PeerMessageError::Guarded(RaftProtocolViolation::TooSoon { node: 4, .. }))
            ),
            "{next_term_response:?}"
        );
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_honest_grant_waives_a_candidates_rate_limit() {
    let cluster = Cluster::start_with_long_timeouts(4, [1]).await;
    let (node, term) = (cluster.handle(1), 1000);
    // Raise node 3's backoff to the maximum.
    (0..16).for_each(|_| node.inner().failure_detector.record_vote(3));
    let request_with = async |grants| {
        let request = ElectionRequest { vote: Vote::new(term, 3), last_log_id: far_ahead_log_id(term - 1) };
        let response = node.vote(3, with_attachment(grants, &message::encode(&request).unwrap())).await?;
        Ok(message::decode::<ElectionResponse>(MessageHeader::split(response).unwrap().1)
            .unwrap()
            .vote_granted)
    };
    let forged = [&granted([2], 3, term)[..1], b"forged"].concat();
    for grants in [
        Bytes::new(),
        forged.into(),
        granted([3], 3, term),
        granted([2, 3], 3, term - 1),
        granted([2, 3], 2, term),
    ] {
        let response: Result<bool, PeerMessageError> = request_with(grants.clone()).await;
        assert!(
            matches!(
                response,
                Err(PeerMessageError::Guarded(RaftProtocolViolation::TooSoon { node: 3, .. }))
            ),
            "{response:?} {grants:?}"
        );
    }
    assert_eq!(request_with(granted([2, 3], 3, term)).await, Ok(true));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn voters_with_staggered_rate_limits_elect_a_leader() {
    let (cluster, leader, others) = start_pinned().await;
    let [one, two, three] = others[..] else { panic!("{others:?}") };
    cluster.unpin_leader();
    cluster.hub.faults.lock().isolated.insert(leader);
    // A candidate needs all three remaining votes, and each is rate-limited by one voter. Not by both: such a candidate
    // would vote for itself, and so block the others until its backoff ends.
    let mut election = Box::pin(wait_for_new_leader(&cluster, &others, leader));
    while timeout(options(1).election_min / 20, &mut election).await.is_err() {
        for (voter, candidate) in [(three, one), (three, two), (one, three)] {
            cluster.handle(voter).inner().failure_detector.record_vote(candidate);
        }
    }
    drop(election);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_convicted_member_is_followed_no_more() {
    let (cluster, leader, others) = start_pinned().await;
    for other in &others {
        cluster.handle(*other).convict(BTreeSet::from([leader]));
    }
    cluster.unpin_leader();
    wait_for_new_leader(&cluster, &others, leader).await;
    let response = request_vote(cluster.handle(others[0]), leader, term(&cluster, others[0]) + 10).await;
    assert_eq!(response, Err(PeerMessageError::Guarded(RaftProtocolViolation::Convicted { node: leader })));
    cluster.propose("after").await;
    cluster.stop().await;
}
