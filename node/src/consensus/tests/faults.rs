//! Tests of Raft with forged messages, damaged snapshots and a failing disk.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use fairpost_proto::ids::Timestamp;
use futures::{FutureExt as _, Stream, StreamExt as _, stream};
use openraft::{CommittedLeaderId, EntryPayload};
use tokio::sync::oneshot;
use tokio::time::timeout;
use tracing_subscriber::layer::SubscriberExt as _;

use super::mocks::{
    Disk, Hub, HubTransport, RecordingStateMachine, Server, WAIT, allow_elections, fixed_clock, is_running,
    log, member, members, open, open_machine, options, wait_for_published_vote, with_attachment, with_header,
};
use crate::consensus::apply_backlog::MAX_UNAPPLIED_BYTES;
use crate::consensus::log_store::LogStore;
use crate::consensus::message::{
    self, AppendRequest, ElectionRequest, ElectionResponse, InstallResponse, InstallSnapshotMessage,
    MessageHeader,
};
use crate::consensus::message_filter::tests::stamped;
use crate::consensus::message_filter::{AHEAD, RaftProtocolViolation};
use crate::consensus::signed_election_votes::tests::{electorate, granted};
use crate::consensus::snapshot::tests::packed;
use crate::consensus::types::{
    Entry, LogId, Member, Membership, Proposal, SnapshotMeta, StoredMembership, Vote,
};
use crate::consensus::{
    CHUNK_BYTES, Error, LogRetention, Options, PeerMessageError, RaftHandle, SnapshotError, start,
};
use crate::store::{self, Database, DatabaseKind, Writer};

/// A record of the test's state machine: a key of 8 bytes, then the proposal.
const SNAPSHOT_RECORD: &[u8] = b"key 0001a proposal";

/// Starts only node 1 of a cluster of `size`, without initializing it.
async fn start_uninitialized(size: u64) -> (tempfile::TempDir, Arc<Hub>, Server) {
    let (folder, hub) = (tempfile::tempdir().unwrap(), Arc::new(Hub::new(size)));
    let server = Server::start(folder.path(), 1, &hub, fixed_clock(1)).await;
    (folder, hub, server)
}

/// Starts a single node, and waits until it leads.
async fn start_single_leader() -> (tempfile::TempDir, Arc<Hub>, Server) {
    let (folder, hub, server) = start_uninitialized(2).await;
    server.handle.initialize(members(1)).await.unwrap();
    wait_for_leader(&server.handle).await;
    (folder, hub, server)
}

/// The membership in which all `members` are voters.
fn membership(members: BTreeMap<u64, Member>) -> Membership {
    Membership::new(vec![members.keys().copied().collect()], members)
}

async fn wait_for_leader(handle: &RaftHandle) {
    let mut leader = handle.watch_leader();
    timeout(WAIT, leader.wait_for(Option::is_some)).await.expect("the node elects itself").unwrap();
}

/// Proposes to a single leader, and retries after timeouts, which only a slow disk can cause.
async fn propose_with_retry(handle: &RaftHandle, proposal: &'static [u8]) -> Result<Bytes, Error> {
    let retries = async {
        loop {
            match handle.propose(Bytes::from_static(proposal)).await {
                Err(Error::Unavailable { .. }) => {}
                response => return response,
            }
        }
    };
    timeout(WAIT, retries).await.expect("the proposal succeeds or fails for good")
}

#[tokio::test]
async fn forged_messages_are_rejected() {
    let (_folder, hub, server) = start_single_leader().await;
    let handle = &server.handle;
    let vote = Vote::new_committed(9, 2);
    let forged = AppendRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None };
    let forged = with_header(&message::encode(&forged).unwrap());
    let expected =
        Err(PeerMessageError::Guarded(RaftProtocolViolation::NotTheSender { expected: 2, found: 3 }));
    assert_eq!(handle.append_entries(3, forged.clone()).await, expected);
    let request = message::encode(&ElectionRequest { vote: Vote::new(9, 2), last_log_id: None }).unwrap();
    let request = with_header(&request);
    assert_eq!(handle.vote(3, request).await, expected);
    let header = InstallSnapshotMessage { vote, meta: SnapshotMeta::default(), grants: Bytes::new() };
    let header = message::encode(&header).unwrap();
    let chunks = stream::iter([Ok::<_, Infallible>(header)]);
    assert_eq!(handle.install_snapshot(3, chunks).await, expected);

    for bytes in [Bytes::new(), Bytes::from_static(b"\x01"), forged.slice(..forged.len() - 1)] {
        let malformed = handle.append_entries(2, bytes.clone()).await;
        assert!(matches!(malformed, Err(PeerMessageError::Malformed(_))), "{malformed:?}");
        let malformed = handle.vote(2, bytes).await;
        assert!(matches!(malformed, Err(PeerMessageError::Malformed(_))), "{malformed:?}");
    }
    propose_with_retry(handle, b"still leading").await.unwrap();
    server.stop(&hub).await;
}

#[tokio::test]
async fn filtered_messages_do_not_reach_raft() {
    // In a cluster of four, this node's suspicion alone deposes no leader.
    let (_folder, hub, server) = start_uninitialized(4).await;
    let handle = &server.handle;
    let id = |term, index| LogId::new(CommittedLeaderId::new(term, 2), index);
    let entry = |log_id, payload| Entry { log_id, payload };
    let append = async |term, previous, entries, committed| {
        handle.append_entries(2, encode_append(2, term, previous, entries, committed)).await
    };
    let expect_violation = |response: Result<Bytes, PeerMessageError>| match response {
        Err(PeerMessageError::Guarded(violation)) => violation,
        wrong_members => panic!("{wrong_members:?}"),
    };
    // The log begins with one committed entry.
    let (first, next) = (id(9, 0), id(9, 1));
    append(9, None, vec![entry(first, EntryPayload::Blank)], Some(first)).await.unwrap();

    let index_gap = append(9, Some(first), vec![entry(id(9, 2), EntryPayload::Blank)], None).await;
    assert_eq!(expect_violation(index_gap), RaftProtocolViolation::NotConsecutive { expected: 1, found: 2 });
    let wrong_members = membership(BTreeMap::from([(2, member(2))]));
    let membership_change = vec![entry(next, EntryPayload::Membership(wrong_members.clone()))];
    let membership_change = append(9, Some(first), membership_change, None).await;
    assert!(matches!(expect_violation(membership_change), RaftProtocolViolation::Members { .. }));
    let future_dated = append(9, Some(first), vec![stamped(next, 10_002)], None).await;
    assert!(matches!(expect_violation(future_dated), RaftProtocolViolation::Ahead { index: 1, .. }));
    let rewritten_log = append(10, None, vec![entry(id(10, 0), EntryPayload::Blank)], None).await;
    assert!(matches!(expect_violation(rewritten_log), RaftProtocolViolation::Rewrites { .. }));

    let request_vote = async |vote, millis| {
        let message = message::encode(&ElectionRequest { vote, last_log_id: Some(next) }).unwrap();
        let time = Timestamp::from_millis(millis).unwrap();
        handle.vote(2, MessageHeader { time, shown: Bytes::new() }.before(&message).unwrap()).await
    };
    let elected = request_vote(Vote::new_committed(10, 2), 1).await;
    assert_eq!(expect_violation(elected), RaftProtocolViolation::AlreadyElected { term: 10, found: 2 });
    let (latest, found) = (9 + AHEAD, 10 + AHEAD);
    assert_eq!(
        expect_violation(request_vote(Vote::new(found, 2), 1).await),
        RaftProtocolViolation::FarAhead { latest, found }
    );
    assert!(matches!(
        expect_violation(request_vote(Vote::new(10, 2), 10_002).await),
        RaftProtocolViolation::Clock { .. }
    ));

    let install = async |last: LogId, members: Membership| {
        let last_membership = StoredMembership::new(Some(first), members);
        let meta = SnapshotMeta { last_log_id: Some(last), last_membership, ..SnapshotMeta::default() };
        let header = InstallSnapshotMessage {
            vote: Vote::new_committed(10, 2),
            meta,
            grants: granted([1, 2, 3], 2, 10),
        };
        let chunks = [message::encode(&header).unwrap(), packed(&[SNAPSHOT_RECORD]).into()];
        let chunks = stream::iter(chunks.map(Ok::<_, Infallible>));
        timeout(WAIT, handle.install_snapshot(2, chunks)).await.expect("a response to the snapshot")
    };
    let right_members = membership(members(4));
    assert!(matches!(
        expect_violation(install(next, wrong_members).await),
        RaftProtocolViolation::Members { .. }
    ));
    assert!(matches!(
        expect_violation(install(id(10, 0), right_members.clone()).await),
        RaftProtocolViolation::Rewrites { .. }
    ));
    assert!(matches!(
        expect_violation(install(id(11, 1), right_members).await),
        RaftProtocolViolation::WrongTerm { index: 1, .. }
    ));

    // A refusal carries no grant. This candidate is refused because it lacks the entry.
    let stale_request =
        message::encode(&ElectionRequest { vote: Vote::new(10, 2), last_log_id: None }).unwrap();
    let (response_header, response) =
        MessageHeader::split(handle.vote(2, with_header(&stale_request)).await.unwrap()).unwrap();
    let response: ElectionResponse = message::decode(response).unwrap();
    assert!(!response.vote_granted && response_header.shown.is_empty());

    // No filtered message has changed the node's state.
    append(9, Some(first), Vec::new(), Some(first)).await.unwrap();
    let wait = handle.raft().wait(Some(WAIT));
    wait.metrics(|now| now.last_log_index.is_some(), "the first entry").await.unwrap();
    wait_for_published_vote(handle).await;
    let status = handle.status();
    assert_eq!((status.term, status.leader, status.last_log_index), (9, Some(2), 0));
    assert!(is_running(handle).await);
    server.stop(&hub).await;
}

/// The decoding error in `peer_error`, without its position in the stream.
fn snapshot_error(peer_error: &PeerMessageError) -> Option<SnapshotError> {
    match peer_error {
        PeerMessageError::Snapshot(error) => Some(error.clone().without_position()),
        _ => None,
    }
}

#[tokio::test]
async fn a_damaged_snapshot_stops_nobody() {
    let (_folder, hub, server) = start_single_leader().await;
    let handle = &server.handle;
    let leader_id = CommittedLeaderId::new(9, 2);
    let last_log_id = Some(LogId { leader_id, index: 1000 });
    let last_membership = StoredMembership::new(last_log_id, membership(members(2)));
    let meta = SnapshotMeta { last_log_id, last_membership, ..SnapshotMeta::default() };
    let header =
        InstallSnapshotMessage { vote: Vote::new_committed(9, 2), meta, grants: granted([1, 2], 2, 9) };
    let ungranted = InstallSnapshotMessage { grants: granted([2], 2, 9), ..header.clone() };
    let header = message::encode(&header).unwrap();
    let intact = packed(&[b"a valid record"]);
    let mut damaged = intact.clone();
    damaged[7] ^= 1;
    let send = async |chunks: Vec<Result<Bytes, &'static str>>| {
        handle.install_snapshot(2, stream::iter(chunks)).await.unwrap_err()
    };

    let error = send(vec![Ok(message::encode(&ungranted).unwrap())]).await;
    assert!(matches!(error, PeerMessageError::Guarded(RaftProtocolViolation::NotGranted { .. })), "{error}");
    let error = send(vec![Ok(header.clone()), Ok(damaged.into())]).await;
    assert!(matches!(snapshot_error(&error), Some(SnapshotError::Checksum { .. })), "{error}");
    let error = send(vec![Ok(header.clone()), Err("connection lost")]).await;
    assert_eq!(error, PeerMessageError::BrokenOff("connection lost".into()));
    let found = CHUNK_BYTES + 1;
    let error = send(vec![Ok(header.clone()), Ok(vec![0; found].into())]).await;
    assert_eq!(error, PeerMessageError::LargeChunk { expected: CHUNK_BYTES, found });
    assert!(matches!(send(Vec::new()).await, PeerMessageError::BrokenOff(_)));
    let error = send(vec![Ok(header.clone()), Ok(intact[..intact.len() - 1].to_vec().into())]).await;
    assert!(matches!(snapshot_error(&error), Some(SnapshotError::Malformed(_))), "{error}");
    let error =
        send(vec![Ok(header.clone()), Ok(packed(&[b"a proposal", b"a lie", b"a proposal"]).into())]).await;
    assert!(matches!(&error, PeerMessageError::NotTaken(why) if why.contains("a forged record")), "{error}");
    // An endless stream is abandoned at its first invalid record.
    let lie = packed(&[b"a lie"]);
    let endless = stream::iter([Ok::<_, Infallible>(header.clone())])
        .chain(stream::repeat_with(move || Ok(lie[..10].to_vec().into())));
    let error = timeout(WAIT, handle.install_snapshot(2, endless))
        .await
        .expect("the endless stream is abandoned")
        .unwrap_err();
    assert!(matches!(error, PeerMessageError::NotTaken(_)), "{error}");

    propose_with_retry(handle, b"still leading").await.unwrap();
    server.stop(&hub).await;
}

/// Returns a signal that fires when the stream is first polled, and a stream that never yields.
fn stalled_stream() -> (oneshot::Receiver<()>, impl Stream<Item = Result<Bytes, Infallible>>) {
    let (polled_sender, polled) = oneshot::channel();
    let stalled = stream::once(async move {
        polled_sender.send(()).unwrap();
        std::future::pending().await
    });
    (polled, stalled)
}

/// The first chunk of a snapshot from `leader`, in a cluster of four.
fn snapshot_header(leader: u64, term: u64) -> Result<Bytes, Infallible> {
    let last_log_id = Some(LogId::new(CommittedLeaderId::new(9, 2), 1000));
    let last_membership = StoredMembership::new(last_log_id, membership(members(4)));
    let meta = SnapshotMeta { last_log_id, last_membership, ..SnapshotMeta::default() };
    let grants = granted([1, 2, 3], leader, term);
    Ok(message::encode(&InstallSnapshotMessage { vote: Vote::new_committed(term, leader), meta, grants })
        .unwrap())
}

/// An append request with `leader`'s grants, in a cluster of four.
fn encode_append(
    leader: u64,
    term: u64,
    previous: Option<LogId>,
    entries: Vec<Entry>,
    committed: Option<LogId>,
) -> Bytes {
    let vote = Vote::new_committed(term, leader);
    let append = AppendRequest { vote, prev_log_id: previous, entries, leader_commit: committed };
    with_attachment(granted([1, 2, 3], leader, term), &message::encode(&append).unwrap())
}

fn heartbeat(leader: u64, term: u64) -> Bytes {
    encode_append(leader, term, None, Vec::new(), None)
}

#[tokio::test]
async fn a_leader_is_not_suspected_while_it_sends_a_checkpointed_snapshot() {
    let (_folder, hub, server) = start_uninitialized(4).await;
    let handle = &server.handle;
    handle.append_entries(2, heartbeat(2, 9)).await.unwrap();
    let wait = handle.raft().wait(Some(WAIT));
    wait.metrics(|now| now.vote == Vote::new_committed(9, 2), "a leader").await.unwrap();

    let mut unfinished_stream = packed(&[SNAPSHOT_RECORD]);
    unfinished_stream.pop();
    // The state machine accepts a snapshot only at its first record. Until then the snapshot may be forged.
    for (records, accepted) in [(vec![Ok(Bytes::from(unfinished_stream))], true), (Vec::new(), false)] {
        let (polled, stalled) = stalled_stream();
        let chunks = stream::iter([snapshot_header(2, 9)]).chain(stream::iter(records)).chain(stalled);
        let installation = Box::pin(handle.install_snapshot(2, chunks));
        let check_suspicion = async {
            polled.await.unwrap();
            while handle.is_receiving_needed_snapshot() != accepted {
                tokio::task::yield_now().await;
            }
            handle.suspect(2, 9);
            assert_eq!(handle.suspicions().is_empty(), accepted);
            server.machine.lacks_snapshot.store(false, Ordering::SeqCst);
            assert!(
                !handle.is_receiving_needed_snapshot(),
                "the entries have arrived through the log meanwhile"
            );
            server.machine.lacks_snapshot.store(true, Ordering::SeqCst);
        };
        let race = async {
            tokio::select! {
                result = installation => panic!("the stalled transfer ended: {result:?}"),
                () = check_suspicion => {}
            }
        };
        timeout(WAIT, race).await.expect("the node starts to receive the snapshot");
    }
    server.stop(&hub).await;
}

#[tokio::test]
async fn an_endless_snapshot_does_not_block_a_later_leader() {
    let (_folder, hub, server) = start_uninitialized(4).await;
    let handle = &server.handle;
    let (polled, stalled) = stalled_stream();
    let installation =
        Box::pin(handle.install_snapshot(2, stream::iter([snapshot_header(2, 9)]).chain(stalled)));
    let vote = Vote::new_committed(10, 3);
    let next = async {
        polled.await.unwrap();
        handle.append_entries(3, heartbeat(3, 10)).await.unwrap();
    };
    // Sooner than the timeout for a missing chunk.
    let (response, ()) = timeout(WAIT / 3, async { tokio::join!(installation, next) })
        .await
        .expect("the new leader's heartbeat aborts the transfer");
    assert_eq!(message::decode::<InstallResponse>(response.unwrap()).unwrap().vote, vote);
    let error = handle.install_snapshot(3, stream::iter([snapshot_header(3, 10)])).await.unwrap_err();
    assert!(matches!(snapshot_error(&error), Some(SnapshotError::Malformed(_))), "{error}");
    server.stop(&hub).await;
}

#[tokio::test]
async fn a_snapshot_that_conflicts_after_verification_does_not_stop_raft() {
    let (_folder, hub, server) = start_uninitialized(4).await;
    let Server { handle, machine, .. } = &server;
    let send = async || {
        let chunk = Ok(Bytes::from(packed(&[SNAPSHOT_RECORD])));
        let installation = handle.install_snapshot(2, stream::iter([snapshot_header(2, 9), chunk]));
        timeout(WAIT, Box::pin(installation)).await.expect("a response to the snapshot")
    };
    machine.contradicts_snapshot.store(true, Ordering::SeqCst);
    let error = send().await.unwrap_err();
    assert!(matches!(&error, PeerMessageError::NotTaken(why) if why.contains("contradicts it")), "{error}");
    assert!(is_running(handle).await && machine.proposals().is_empty());
    machine.contradicts_snapshot.store(false, Ordering::SeqCst);
    send().await.unwrap();
    assert_eq!(machine.proposals(), [Bytes::from_static(b"a proposal")]);
    server.stop(&hub).await;
}

#[tokio::test]
async fn entries_that_race_a_snapshot_are_checked_against_it() {
    let (_folder, hub, server) = start_uninitialized(4).await;
    let Server { handle, machine, .. } = &server;
    let (mut gate_reached, open_gate) = machine.gate_snapshots();
    let chunk = Ok(Bytes::from(packed(&[SNAPSHOT_RECORD])));
    let installation = Box::pin(handle.install_snapshot(2, stream::iter([snapshot_header(2, 9), chunk])));
    // This request agrees with the empty committed log, but contradicts the snapshot.
    let last = Some(LogId::new(CommittedLeaderId::new(10, 2), 500));
    let racing_request = encode_append(2, 10, last, Vec::new(), last);
    let meanwhile = async {
        gate_reached.recv().await.unwrap();
        open_gate.send(()).unwrap();
        // The snapshot is in its second check, and no other message reaches Raft before it.
        gate_reached.recv().await.unwrap();
        let release = async {
            // Raft answers in order, so the racing request has read Raft's state when this returns.
            handle.vote_and_committed().await.unwrap();
            (0..2).for_each(|_| open_gate.send(()).unwrap());
        };
        tokio::join!(biased; Box::pin(handle.append_entries(2, racing_request)), release).0
    };
    let both = async { tokio::join!(installation, meanwhile) };
    let (installation, response) =
        timeout(WAIT, both).await.expect("responses to the snapshot and the racing request");
    assert!(
        matches!(response, Err(PeerMessageError::Guarded(RaftProtocolViolation::Rewrites { .. }))),
        "{response:?}"
    );
    installation.unwrap();
    assert!(is_running(handle).await);
    assert_eq!(machine.proposals(), [Bytes::from_static(b"a proposal")]);
    server.stop(&hub).await;
}

#[tokio::test]
async fn raft_hears_a_leader_while_a_snapshot_is_installed() {
    let (_folder, hub, server) = start_uninitialized(4).await;
    let Server { handle, machine, .. } = &server;
    // The snapshot gives this node a membership. After a stall of the machine it could start an election, and would
    // then reject the heartbeat's term.
    allow_elections(handle, false);
    let (mut gate_reached, open_gate) = machine.gate_snapshots();
    let chunk = Ok(Bytes::from(packed(&[SNAPSHOT_RECORD])));
    let installation = Box::pin(handle.install_snapshot(2, stream::iter([snapshot_header(2, 9), chunk])));
    let meanwhile = async {
        for _ in 0..2 {
            gate_reached.recv().await.unwrap();
            open_gate.send(()).unwrap();
        }
        // Both checks have passed, and the installation begins.
        gate_reached.recv().await.unwrap();
        let release_after_heartbeat = async {
            while handle.vote_and_committed().await.unwrap().0 != Vote::new_committed(10, 3) {
                tokio::task::yield_now().await;
            }
            open_gate.send(()).unwrap();
        };
        tokio::join!(Box::pin(handle.append_entries(3, heartbeat(3, 10))), release_after_heartbeat).0
    };
    let both = async { tokio::join!(installation, meanwhile) };
    let (installation, response) =
        timeout(WAIT, both).await.expect("Raft handles the heartbeat during the installation");
    installation.unwrap();
    response.unwrap();
    assert_eq!(machine.proposals(), [Bytes::from_static(b"a proposal")]);
    server.stop(&hub).await;
}

#[tokio::test]
async fn a_slow_members_apply_backlog_is_bounded() {
    let (_folder, hub, server) = start_uninitialized(4).await;
    let handle = &server.handle;
    let id = |index| LogId::new(CommittedLeaderId::new(9, 2), index);
    let proposal = Bytes::from(vec![b'x'; 1 << 20]);
    // Each request also commits all entries before its own.
    let request_for = |index: u64| {
        let payload =
            if index == 0 { EntryPayload::Blank } else { EntryPayload::Normal(Proposal(proposal.clone())) };
        let previous = index.checked_sub(1).map(id);
        let entries = vec![Entry { log_id: id(index), payload }];
        encode_append(2, 9, previous, entries, previous)
    };
    server.machine.is_apply_paused.send_replace(true);
    let max_backlog = (MAX_UNAPPLIED_BYTES >> 20) as u64;
    for index in 0..=max_backlog {
        handle.append_entries(2, request_for(index)).await.unwrap();
    }
    let last = async || handle.log().last().unwrap().map(|last| last.index);
    assert_eq!(last().await, Some(max_backlog));
    let check_backlog = async {
        // Heartbeats are still answered meanwhile.
        for _ in 0..100 {
            handle.append_entries(2, heartbeat(2, 9)).await.unwrap();
            assert_eq!(last().await, Some(max_backlog), "the backlog exceeds its limit");
        }
        server.machine.is_apply_paused.send_replace(false);
    };
    let next = Box::pin(handle.append_entries(2, request_for(max_backlog + 1)));
    let (response, ()) = timeout(WAIT, async { tokio::join!(next, check_backlog) })
        .await
        .expect("the entry is accepted once applying resumes");
    response.unwrap();
    assert_eq!(last().await, Some(max_backlog + 1));
    server.stop(&hub).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_own_backlog_delays_the_suspicion() {
    let (_folder, hub, server) = start_uninitialized(4).await;
    let (handle, id) = (&server.handle, |index| LogId::new(CommittedLeaderId::new(9, 2), index));
    let payloads = [EntryPayload::Blank, EntryPayload::Normal(Proposal(Bytes::from_static(b"x")))];
    let entries = (0..).zip(payloads).map(|(index, payload)| Entry { log_id: id(index), payload }).collect();
    server.machine.is_apply_paused.send_replace(true);
    handle.append_entries(2, encode_append(2, 9, None, entries, Some(id(1)))).await.unwrap();
    let overdue = crate::key_ceremony::leader_timeout::suspect_on_timeout(handle, handle.progress_timeout());
    let heartbeats = async {
        for _ in 0..100 {
            handle.append_entries(2, heartbeat(2, 9)).await.unwrap();
            assert!(handle.suspicions().is_empty(), "the node blames the leader for its own backlog");
        }
        server.machine.is_apply_paused.send_replace(false);
        while handle.suspicions().is_empty() {
            let _ = handle.append_entries(2, heartbeat(2, 9)).await;
        }
    };
    tokio::select! {
        () = overdue => panic!("Raft has stopped"),
        suspected = timeout(WAIT, Box::pin(heartbeats)) => {
            suspected.expect("the node suspects the leader once its backlog is gone")
        }
    }
    server.stop(&hub).await;
}

/// Starts a single leader. Writes to `failing_database` fail once the returned flag is set.
async fn start_on_failing_disk(
    failing_database: DatabaseKind,
) -> (tempfile::TempDir, RaftHandle, Arc<AtomicBool>) {
    let folder = tempfile::tempdir().unwrap();
    let is_disk_full = Arc::new(AtomicBool::new(false));
    let log = open(&folder.path().join("log"), LogStore::COLUMNS).await;
    let ledger = open(&folder.path().join("ledger"), RecordingStateMachine::COLUMNS).await;
    let writer = |db: &Database, kind: DatabaseKind| {
        let (is_disk_full, path) = (Arc::clone(&is_disk_full), db.path().to_owned());
        let write = move |_| {
            let full = || store::Error::DiskFull { path: path.clone(), reason: "No space left".into() };
            if kind == failing_database && is_disk_full.load(Ordering::SeqCst) { Err(full()) } else { Ok(()) }
        };
        Writer::start_with(Disk(db.clone(), write), kind, |_| {}).unwrap().0
    };
    let machine = RecordingStateMachine::new(ledger.clone(), writer(&ledger, DatabaseKind::Ledger));
    let log =
        LogStore::open(log.clone(), writer(&log, DatabaseKind::Log), fixed_clock(1), LogRetention::default())
            .unwrap();
    let transport = HubTransport { from: 1, hub: Arc::default() };
    let handle = start(options(1), electorate(1, 1), log, Arc::new(machine), transport).await.unwrap();
    handle.initialize(members(1)).await.unwrap();
    wait_for_leader(&handle).await;
    (folder, handle, is_disk_full)
}

#[tokio::test]
async fn a_full_disk_ends_raft_and_it_says_so() {
    for store in [DatabaseKind::Log, DatabaseKind::Ledger] {
        let (_folder, handle, is_disk_full) = start_on_failing_disk(store).await;
        propose_with_retry(&handle, b"one").await.unwrap();
        assert!(is_running(&handle).await);
        is_disk_full.store(true, Ordering::SeqCst);
        let error = propose_with_retry(&handle, b"two").await.unwrap_err();
        assert!(matches!(error, Error::Fatal(_)), "{store:?}: {error}");
        assert!(!handle.is_healthy().await, "{store:?}");
        let mut leader = handle.watch_leader();
        timeout(WAIT, leader.wait_for(Option::is_none)).await.expect("the node stops leading").unwrap();
        timeout(WAIT, handle.stopped()).await.expect("the handle reports that Raft has stopped");
        handle.shutdown().await;
    }
}

#[tokio::test]
async fn a_stopped_raft_is_not_healthy() {
    let (_folder, hub, server) = start_single_leader().await;
    let handle = server.handle.clone();
    assert!(handle.is_leader() && is_running(&handle).await);
    assert!(!handle.watch_leader().has_changed().unwrap(), "a new watch starts with the current leader");
    server.stop(&hub).await;
    assert!(!handle.is_healthy().await);
    let result = handle.propose(Bytes::from_static(b"late")).await;
    assert!(matches!(result, Err(Error::Fatal(_))), "{result:?}");
}

/// Logged errors are meant to require action, and these are routine.
#[tokio::test]
async fn cancelled_and_late_state_reads_log_no_error() {
    struct RaftErrors(Arc<AtomicBool>);
    impl<S: tracing::Subscriber> tracing_subscriber::Layer<S> for RaftErrors {
        fn on_event(&self, event: &tracing::Event<'_>, _: tracing_subscriber::layer::Context<'_, S>) {
            if (event.metadata().target(), *event.metadata().level())
                == ("openraft::raft", tracing::Level::ERROR)
            {
                self.0.store(true, Ordering::SeqCst);
            }
        }
    }
    let (_folder, hub, server) = start_single_leader().await;
    let (handle, has_logged) = (server.handle.clone(), Arc::<AtomicBool>::default());
    let _listening =
        tracing::subscriber::set_default(tracing_subscriber::registry().with(RaftErrors(has_logged.clone())));
    assert!(
        handle.vote_and_committed().now_or_never().is_none(),
        "Raft runs on this thread, and cannot have answered"
    );
    handle.vote_and_committed().await.unwrap();
    server.stop(&hub).await;
    assert!(handle.last_leader_contact().await.is_err() && !handle.is_healthy().await);
    assert!(!has_logged.load(Ordering::SeqCst));
}

#[tokio::test]
async fn oversized_proposals_and_invalid_settings_are_refused() {
    let (_folder, hub, server) = start_single_leader().await;
    let (expected, found) = (options(1).proposal_bytes, options(1).proposal_bytes + 1);
    let result = server.handle.propose(vec![0; found].into()).await;
    assert_eq!(result, Err(Error::TooLarge { expected, found }));
    server.stop(&hub).await;

    let (folder, hub, server) = start_uninitialized(2).await;
    let result = server.handle.initialize(BTreeMap::from([(2, member(2))])).await;
    assert!(matches!(result, Err(Error::Members(_))), "{result:?}");
    server.stop(&hub).await;

    let (log, machine) = (log(folder.path(), fixed_clock(1)).await, open_machine(folder.path()).await);
    let invalid_options = Options { heartbeat: options(1).election_max, ..options(1) };
    let result = start(invalid_options, electorate(1, 1), log, machine, HubTransport { from: 1, hub }).await;
    assert!(matches!(result, Err(Error::Options(_))), "{result:?}");
}
