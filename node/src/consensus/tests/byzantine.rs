//! Tests of Raft with a Byzantine leader that does nothing, and with a member that tries to cause endless elections.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use bytes::Bytes;
use openraft::{CommittedLeaderId, EntryPayload};
use tokio::time::timeout;

use super::cluster::Cluster;
use super::mocks::{WAIT, in_front, may_call, members, options, shown_in_front};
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

/// A cluster of four that has worked, its leader, and the others. The leader stays until they are
/// [free](Cluster::free).
async fn working() -> (Cluster, u64, Vec<u64>) {
    let cluster = Cluster::start(4, 1..=4).await;
    let (leader, others) = led(&cluster).await;
    (cluster, leader, others)
}

/// Has the cluster's leader stay, and work. Gives it, and the others.
async fn led(cluster: &Cluster) -> (u64, Vec<u64>) {
    let (leader, _) = cluster.settle().await;
    cluster.agree_on("before").await;
    (leader, (1..=4).filter(|id| *id != leader).collect())
}

/// The term of the leader that this node follows, or in which it leads.
fn term(cluster: &Cluster, id: u64) -> u64 {
    cluster.handle(id).term()
}

/// The suspicions of these nodes, as they are sent.
fn signed<'n>(nodes: impl IntoIterator<Item = &'n RaftHandle>) -> Vec<Vec<u8>> {
    nodes.into_iter().flat_map(RaftHandle::suspicions).map(|bytes| bytes.to_vec()).collect()
}

/// Has all nodes but the author hear what it has signed.
fn spread(cluster: &Cluster, signed: &[Vec<u8>]) {
    for server in cluster.servers.values() {
        server.handle.hear_suspicions(signed).unwrap();
    }
}

/// Waits until each of these nodes follows another leader than this one.
async fn replaced(cluster: &Cluster, nodes: &[u64], old: u64) {
    for node in nodes {
        let mut leader = cluster.handle(*node).watch_leader();
        let other = leader.wait_for(|leader| leader.as_ref().is_some_and(|leader| leader.id != old));
        timeout(WAIT, other)
            .await
            .unwrap_or_else(|_| panic!("node {node} has no other leader than {old} in time"))
            .unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_does_nothing_is_replaced() {
    let (cluster, mut mute, mut others) = working().await;
    // For longer than an election takes nothing happens: its heartbeats are heard. Where the machine stood still for as
    // long, another one leads by now, and is mute then.
    let followed = async {
        loop {
            cluster.hub.faults.lock().mute = Some(mute);
            cluster.free();
            let leader = cluster.handle(others[0]).watch_leader();
            let lost = cluster.handle(mute).propose(Bytes::from_static(b"nobody gets this")).await;
            assert!(lost.is_err(), "it is mute");
            let stayed = matches!(lost, Err(Error::Unavailable { .. })) && !leader.has_changed().unwrap();
            // From here on it stays, however long the machine stalls.
            if cluster.settle().await.0 == mute && stayed {
                break;
            }
            cluster.hub.faults.lock().mute = None;
            (mute, others) = led(&cluster).await;
        }
    };
    timeout(WAIT, followed).await.expect("a mute leader is followed");
    let (first, second) = (cluster.handle(others[0]), cluster.handle(others[1]));
    let bad = term(&cluster, others[0]);
    for (leader, term) in [(mute, bad + 1), (others[1], bad)] {
        first.suspect(leader, term);
        assert!(first.suspicions().is_empty(), "{leader} does not lead in term {term}");
    }
    // Each suspects by itself, and they tell each other.
    first.suspect(mute, bad);
    second.suspect(mute, bad);
    let signed = signed([first, second]);
    assert_eq!(signed.len(), 2);
    spread(&cluster, &signed);
    assert!(cluster.handle(mute).cannot_lead_reason().is_some(), "it hears of it, and stamps nothing");
    // For a while nobody votes for it, from the next message on that it sends.
    until("that nobody follows it", || first.inner().failure_detector.check_candidate(mute, bad).is_err())
        .await;
    let again = ElectionRequest { vote: Vote::new(bad + 100, mute), last_log_id: far(bad + 99) };
    let refused = first.vote(mute, in_front(&message::encode(&again).unwrap())).await;
    assert!(
        matches!(refused, Err(PeerMessageError::Guarded(RaftProtocolViolation::Dropped { .. }))),
        "{refused:?}"
    );
    cluster.free();
    replaced(&cluster, &others, mute).await;
    cluster.propose("after").await;
    for node in &others {
        cluster.servers[node].book.wait_for(b"after").await;
    }
    // It follows as well.
    replaced(&cluster, &[mute], mute).await;
    assert!(cluster.handle(mute).cannot_lead_reason().is_none());
    cluster.stop().await;
}

/// What this leader says in this term, which nobody has to show grants for that has shown them before.
fn says(leader: u64, term: u64, previous: Option<LogId>, entries: Vec<Entry>) -> AppendRequest {
    AppendRequest {
        vote: Vote::new_committed(term, leader),
        prev_log_id: previous,
        entries,
        leader_commit: None,
    }
}

async fn refused(node: &RaftHandle, from: u64, append: &AppendRequest) -> RaftProtocolViolation {
    match node.append_entries(from, in_front(&message::encode(append).unwrap())).await {
        Err(PeerMessageError::Guarded(violation)) => violation,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_far_beyond_the_checkpoint_are_refused() {
    let (cluster, leader, others) = working().await;
    let (follower, term) = (cluster.handle(others[0]), term(&cluster, leader));
    let first_counted_index = Arc::new(AtomicU64::new(0));
    let index = Arc::clone(&first_counted_index);
    follower.limit_log_growth(1, move || Some(index.load(Ordering::SeqCst)));
    let last = follower.log().last().unwrap().unwrap();
    let entry_after = |previous: LogId| {
        let log_id = LogId::new(CommittedLeaderId::new(term, leader), previous.index + 1);
        says(leader, term, Some(previous), vec![Entry { log_id, payload: EntryPayload::Blank }])
    };
    let violation = refused(follower, leader, &entry_after(last)).await;
    assert!(matches!(violation, RaftProtocolViolation::BeyondCheckpoint { .. }), "{violation}");
    assert!(follower.suspicions().is_empty(), "an honest leader can get that far too");

    let heartbeat = says(leader, term, Some(last), Vec::new());
    for request in [heartbeat, entry_after(LogId { index: last.index + 100, ..last })] {
        follower.append_entries(leader, in_front(&message::encode(&request).unwrap())).await.unwrap();
    }
    first_counted_index.store(u64::MAX, Ordering::SeqCst);
    cluster.agree_on("after the checkpoint has advanced").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_provably_byzantine_leader_is_suspected_and_replaced() {
    let id = |leader, term, index| LogId::new(CommittedLeaderId::new(term, leader), index);
    let blank = |log_id| Entry { log_id, payload: EntryPayload::Blank };
    let foreign = |log_id| {
        let voters = vec![BTreeSet::from([1, 2, 3])];
        Entry { log_id, payload: EntryPayload::Membership(Membership::new(voters, members(3))) }
    };
    type Lie<'a> = &'a dyn Fn(u64, u64) -> AppendRequest;
    let hole: Lie<'_> = &|leader, term| {
        let at = |index| id(leader, term, index);
        says(leader, term, Some(at(20)), vec![blank(at(21)), blank(at(23))])
    };
    let back: Lie<'_> =
        &|leader, term| says(leader, term, Some(id(leader, term, 20)), vec![blank(id(leader, term - 1, 21))]);
    let beyond: Lie<'_> =
        &|leader, term| says(leader, term, Some(id(leader, term, 20)), vec![blank(id(leader, term + 1, 21))]);
    let great: Lie<'_> = &|leader, term| says(leader, term, Some(id(leader, term, u64::MAX)), vec![]);
    let strangers: Lie<'_> =
        &|leader, term| says(leader, term, Some(id(leader, term, 20)), vec![foreign(id(leader, term, 21))]);
    // What it has committed in this term was not there.
    let rewritten: Lie<'_> = &|leader, term| says(leader, term, Some(id(leader, term - 1, 500)), vec![]);
    // Another has stamped it.
    let foisted: Lie<'_> = &|leader, term| {
        let log_id = id(leader, term, 21);
        let entry = Entry { log_id, ..stamped(id(leader % 4 + 1, term, 21), 1) };
        says(leader, term, Some(id(leader, term, 20)), vec![entry])
    };
    for lies in [[hole, back, beyond], [great, strangers, rewritten], [foisted; 3]] {
        let (cluster, leader, others) = working().await;
        let term = term(&cluster, leader);
        for (other, lie) in others.iter().zip(lies) {
            let node = cluster.handle(*other);
            // Nobody is to blame for what it has not said, or not as leader of the term.
            refused(node, others[0] % 4 + 1, &lie(others[0], term)).await;
            refused(node, leader, &lie(leader, term + 1)).await;
            let unelected = AppendRequest { vote: Vote::new(term, leader), ..lie(leader, term) };
            refused(node, leader, &unelected).await;
            let early = AppendRequest {
                entries: vec![stamped(id(leader, term, 21), 1_000_000)],
                ..lie(leader, term)
            };
            let early = AppendRequest { prev_log_id: Some(id(leader, term, 20)), ..early };
            assert!(matches!(refused(node, leader, &early).await, RaftProtocolViolation::Ahead { .. }));
            assert!(node.suspicions().is_empty(), "{:?}", lie(leader, term));

            let violation = refused(node, leader, &lie(leader, term)).await;
            assert_eq!(node.suspicions(), [suspicion(*other, 4, leader, term)], "{violation}");
            refused(node, leader, &lie(leader, term)).await;
        }
        spread(&cluster, &signed(others.iter().map(|other| cluster.handle(*other))));
        cluster.free();
        replaced(&cluster, &others, leader).await;
        cluster.propose("after").await;
        cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lagging_log_is_distinguished_from_a_diverged_one() {
    let (cluster, leader, _) = working().await;
    let node = cluster.handle(leader);
    let last = node.log().last().unwrap().unwrap();
    let before = node.log().entry_at(last.index - 1).unwrap().unwrap().log_id;
    let (term, author) = (before.leader_id.term + 1, before.leader_id.node_id);
    let another = LogId::new(CommittedLeaderId::new(term, author), before.index);
    let compared = |committed, parted| PeerLogComparison { committed, parted };
    for (position, expected) in
        [(before, compared(true, false)), (another, compared(false, true)), (last, compared(true, true))]
    {
        let position = node.locate(position.encode().unwrap()).await.unwrap();
        assert_eq!(position.compare(Some(last.index)), expected, "{position:?}");
        assert_eq!(position.compare(None), PeerLogComparison { parted: false, ..expected });
    }
    assert!(node.locate(&b"no position"[..]).await.is_none());
    cluster.stop().await;
}

/// The end of a log that is longer than any.
fn far(term: u64) -> Option<LogId> {
    Some(LogId::new(CommittedLeaderId::new(term, 1), 1_000_000))
}

/// What a node answers to a call by `liar` for this term.
async fn call(node: &RaftHandle, liar: u64, term: u64) -> Result<bool, PeerMessageError> {
    let elect = ElectionRequest { vote: Vote::new(term, liar), last_log_id: far(term - 1) };
    let answer = node.vote(liar, in_front(&message::encode(&elect).unwrap())).await?;
    let answer: ElectionResponse = message::decode(MessageHeader::split(answer).unwrap().1).unwrap();
    Ok(answer.vote_granted)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_was_rolled_back_follows_and_neither_votes_nor_stands() {
    let (cluster, leader, others) = working().await;
    let old = cluster.handle(leader);
    old.log().mark_rolled_back();
    assert_eq!(old.cannot_lead_reason(), Some(CannotLeadReason::SetBack), "it stamps nothing more");
    cluster.free();
    replaced(&cluster, &[leader, others[0], others[1], others[2]], leader).await;
    cluster.propose("after").await;
    cluster.servers[&leader].book.wait_for(b"after").await;
    let later = term(&cluster, leader) + 100;
    assert_eq!(call(old, others[0], later).await, Err(PeerMessageError::SetBack));
    // Alone with one other of the four, that one stands again and again, and this one never.
    let (next, before) = cluster.settle().await;
    let rest: Vec<u64> = others.into_iter().filter(|id| *id != next).collect();
    cluster.hub.faults.lock().cut.extend([next, rest[1]]);
    cluster.free();
    let (asked, all) = (cluster.hub.asked(rest[0]), cluster.hub.asked(leader));
    until("that the other would stand", || cluster.hub.asked(rest[0]) >= asked + 9).await;
    assert_eq!(cluster.hub.asked(leader), all, "it does not");
    assert_eq!(term(&cluster, leader), before);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_vote_request_deposes_no_leader() {
    let (cluster, leader, others) = working().await;
    let before = term(&cluster, leader);
    // openraft's leader took up its term longer ago than a lease lasts.
    tokio::time::sleep(options(1).election_max * 2).await;
    let heard = Instant::now();
    // When the second has come about, Raft's metrics know of the answers to the first.
    for page in ["while", "still"] {
        cluster.propose(page).await;
    }
    let granted = call(cluster.handle(leader), others[0], before + 1).await;
    // Unless the machine was so busy that the others' last answer is older than a lease.
    if heard.elapsed() < options(1).election_max {
        assert_eq!(granted, Ok(false));
        assert_eq!(term(&cluster, leader), before);
        assert!(cluster.handle(leader).is_leader());
    }
    cluster.free();
    cluster.propose("after").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_members_suspicions_and_vote_requests_depose_no_leader() {
    let cluster = Cluster::patient(4, 1..=4).await;
    let (leader, others) = led(&cluster).await;
    cluster.free();
    let (liar, before) = (others[0], term(&cluster, leader));
    for round in 1..=30 {
        let signed = [leader, others[1], others[2]].map(|suspect| suspicion(liar, 4, suspect, before));
        spread(&cluster, &signed);
        for node in [leader, others[1], others[2]] {
            let granted = call(cluster.handle(node), liar, before + round).await;
            assert_ne!(granted, Ok(true), "round {round}, node {node}");
        }
        cluster.propose(&format!("round {round}")).await;
        assert_eq!(term(&cluster, leader), before, "round {round}");
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_members_false_terms_cause_few_elections() {
    let (cluster, leader, others) = working().await;
    let (liar, honest) = (others[0], others[1]);
    cluster.free();
    // Nobody would ask it if it led.
    may_call(cluster.handle(liar), false);
    cluster.hub.faults.lock().boasts.insert(liar, term(&cluster, leader) + 1000);
    // Each of the others believes what it says first, and after that with exponential backoff: soon one leads on
    // whatever it says, and the cluster works.
    let outlived = async {
        let (mut reign, mut since) = (0, 0);
        for page in 0.. {
            cluster.propose(&format!("while {page}")).await;
            let (now, claimed) = (term(&cluster, honest), cluster.hub.faults.lock().boasts[&liar]);
            if now != reign {
                (reign, since) = (now, claimed);
            }
            if claimed >= since + 10 {
                break;
            }
        }
    };
    timeout(WAIT, outlived).await.expect("no leader outlives ten lies");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_serves_only_one_follower_is_replaced() {
    let (cluster, leader, others) = working().await;
    cluster.free();
    for other in &others[1..] {
        // Nor does it vote for another.
        cluster.hub.faults.lock().silent.extend([(leader, *other), (*other, leader)]);
    }
    replaced(&cluster, &others, leader).await;
    cluster.propose("after").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_candidate_is_rate_limited_while_nobody_leads() {
    // One of four elects nobody.
    let cluster = Cluster::patient(4, [1]).await;
    let node = cluster.handle(1);
    // Ahead of what it reaches by itself meanwhile. Ten at once would take pauses of minutes.
    let mut refused = 0;
    for term in (1000..2000).step_by(100) {
        match call(node, 3, term).await {
            Err(PeerMessageError::Guarded(RaftProtocolViolation::TooSoon { node: 3, .. })) => refused += 1,
            other => assert_eq!(other, Ok(true), "term {term}"),
        }
    }
    assert!(refused > 0, "it had a vote ten times");
    // openraft takes the greater number in one term for the later candidate: that is a turn as well.
    let started = Instant::now();
    // Beyond all terms above; what the metrics say may be of a moment ago.
    let term = 5000;
    assert_eq!(call(node, 2, term).await, Ok(true), "another one's turn");
    let same = call(node, 4, term).await;
    let next = call(node, 4, term + 1000).await;
    // Unless the machine was too busy, so that an election came in between or the pause was over.
    if started.elapsed() < cluster.hub.options(1).election_min / 4 {
        assert_eq!(same, Ok(true));
        assert!(
            matches!(next, Err(PeerMessageError::Guarded(RaftProtocolViolation::TooSoon { node: 4, .. }))),
            "{next:?}"
        );
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_honest_grant_waives_a_candidates_rate_limit() {
    let cluster = Cluster::patient(4, [1]).await;
    let (node, term) = (cluster.handle(1), 1000);
    // From now on there is the longest pause.
    (0..16).for_each(|_| node.inner().failure_detector.record_vote(3));
    let call = async |shown| {
        let elect = ElectionRequest { vote: Vote::new(term, 3), last_log_id: far(term - 1) };
        let answer = node.vote(3, shown_in_front(shown, &message::encode(&elect).unwrap())).await?;
        Ok(message::decode::<ElectionResponse>(MessageHeader::split(answer).unwrap().1).unwrap().vote_granted)
    };
    let forged = [&granted([2], 3, term)[..1], b"forged"].concat();
    for shown in [
        Bytes::new(),
        forged.into(),
        granted([3], 3, term),
        granted([2, 3], 3, term - 1),
        granted([2, 3], 2, term),
    ] {
        let refused: Result<bool, PeerMessageError> = call(shown.clone()).await;
        assert!(
            matches!(refused, Err(PeerMessageError::Guarded(RaftProtocolViolation::TooSoon { node: 3, .. }))),
            "{refused:?} {shown:?}"
        );
    }
    assert_eq!(call(granted([2, 3], 3, term)).await, Ok(true));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn voters_with_staggered_rate_limits_elect_a_leader() {
    let (cluster, leader, others) = working().await;
    let [one, two, three] = others[..] else { panic!("{others:?}") };
    cluster.free();
    cluster.hub.faults.lock().cut.insert(leader);
    // All that are left must vote for the same one, and whoever calls, one of them finds that it is not its turn. It
    // must not be both: such a candidate is in the others' way, as it votes for itself, until its pause is over.
    let mut replaced = Box::pin(replaced(&cluster, &others, leader));
    while timeout(options(1).election_min / 20, &mut replaced).await.is_err() {
        for (voter, candidate) in [(three, one), (three, two), (one, three)] {
            cluster.handle(voter).inner().failure_detector.record_vote(candidate);
        }
    }
    drop(replaced);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_convicted_member_is_followed_no_more() {
    let (cluster, leader, others) = working().await;
    for other in &others {
        cluster.handle(*other).convict(BTreeSet::from([leader]));
    }
    cluster.free();
    replaced(&cluster, &others, leader).await;
    let refused = call(cluster.handle(others[0]), leader, term(&cluster, others[0]) + 10).await;
    assert_eq!(refused, Err(PeerMessageError::Guarded(RaftProtocolViolation::Convicted { node: leader })));
    cluster.propose("after").await;
    cluster.stop().await;
}
