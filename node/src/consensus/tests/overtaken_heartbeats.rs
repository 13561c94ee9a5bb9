//! Tests that a new entry ends the wait for a heartbeat's response, and for no other.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::stream::BoxStream;
use openraft::error::RPCError;
use openraft::network::RPCOption;
use openraft::storage::RaftLogStorageExt as _;
use openraft::{CommittedLeaderId, Config, EntryPayload, Raft, RaftNetwork as _};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use super::mocks::{WAIT, fixed_clock, log, member, members, open_machine, peer_state, with_header};
use crate::consensus::Member;
use crate::consensus::log_store::LogStore;
use crate::consensus::message::{self, AppendRequest, AppendResponse, MessageHeader};
use crate::consensus::network::{Connection, Network, OutgoingSnapshots};
use crate::consensus::state_machine::StateMachine;
use crate::consensus::transport::{Error, Transport};
use crate::consensus::types::{Entry, LogId, Proposal, TypeConfig, Vote};

/// A follower whose responses the test gives, with a channel for each request that it has received.
#[derive(Clone, Default)]
struct ManualFollower(Arc<Mutex<Vec<oneshot::Sender<AppendResponse>>>>);

impl Transport for ManualFollower {
    super::mocks::default_calls!();

    async fn append_entries(&self, _: u64, _: &Member, _: Bytes) -> Result<Bytes, Error> {
        let (sender, receiver) = oneshot::channel();
        self.0.lock().push(sender);
        let response = receiver.await.unwrap();
        Ok(with_header(&message::encode(&response).unwrap()))
    }

    async fn vote(&self, _: u64, _: &Member, _: Bytes) -> Result<Bytes, Error> {
        Err(Error::Unreachable("this mock accepts only entries".into()))
    }

    async fn install_snapshot(
        &self,
        _: u64,
        _: &Member,
        _: BoxStream<'static, Bytes>,
    ) -> Result<Bytes, Error> {
        Err(Error::Unreachable("this mock accepts only entries".into()))
    }
}

/// A follower that acknowledges entries, but answers no heartbeat. It publishes the heartbeats' highest log ID.
#[derive(Clone)]
struct EntriesOnlyFollower(Arc<watch::Sender<Option<LogId>>>);

impl Transport for EntriesOnlyFollower {
    super::mocks::default_calls!();

    async fn append_entries(&self, _: u64, _: &Member, request: Bytes) -> Result<Bytes, Error> {
        let request: AppendRequest = message::decode(MessageHeader::split(request).unwrap().1).unwrap();
        if request.entries.is_empty() {
            self.0.send_modify(|log_id| *log_id = request.prev_log_id.max(*log_id));
            std::future::pending::<()>().await;
        }
        Ok(with_header(&message::encode(&AppendResponse::Success).unwrap()))
    }

    async fn vote(&self, _: u64, _: &Member, _: Bytes) -> Result<Bytes, Error> {
        Err(Error::Unreachable("this mock accepts only entries".into()))
    }

    async fn install_snapshot(
        &self,
        _: u64,
        _: &Member,
        _: BoxStream<'static, Bytes>,
    ) -> Result<Bytes, Error> {
        Err(Error::Unreachable("this mock accepts only entries".into()))
    }
}

fn entry(index: u64) -> Entry {
    Entry { log_id: LogId::new(CommittedLeaderId::new(3, 1), index), payload: EntryPayload::Blank }
}

/// A request that follows and commits entry 0.
fn request(entries: Vec<Entry>) -> AppendRequest {
    let log_id = Some(entry(0).log_id);
    AppendRequest { vote: Vote::new_committed(3, 1), prev_log_id: log_id, entries, leader_commit: log_id }
}

/// Returns a connection on which entry 1 has just overtaken a heartbeat.
async fn overtake(mut log: LogStore, follower: &ManualFollower) -> Connection<ManualFollower> {
    log.blocking_append([entry(0)]).await.unwrap();
    let network =
        Network::new(follower.clone(), WAIT, OutgoingSnapshots::default(), peer_state(log.clone(), 4));
    let mut connection = network.connection(2, &member(2));
    let mut heartbeat = Box::pin(connection.append_entries(request(Vec::new()), RPCOption::new(WAIT)));
    assert!(heartbeat.as_mut().now_or_never().is_none(), "the log has no later entry yet");
    log.blocking_append([entry(1)]).await.unwrap();
    let result = timeout(WAIT, heartbeat).await.expect("the new entry ends the wait for the heartbeat");
    assert!(matches!(result, Err(RPCError::Network(_))), "{result:?}");
    connection
}

#[tokio::test]
async fn an_overtaking_entry_gets_only_its_own_response() {
    let directory = tempfile::tempdir().unwrap();
    let follower = ManualFollower::default();
    let mut connection = overtake(log(directory.path(), fixed_clock(1)).await, &follower).await;
    let mut append = Box::pin(connection.append_entries(request(vec![entry(1)]), RPCOption::new(WAIT)));
    assert!(append.as_mut().now_or_never().is_none());
    for response in [AppendResponse::Success, AppendResponse::Conflict] {
        follower.0.lock().remove(0).send(response).unwrap();
    }
    let result = append.await;
    assert!(matches!(result, Ok(AppendResponse::Conflict)), "{result:?}");
}

#[tokio::test]
async fn a_follower_has_one_overtaken_heartbeat_until_it_times_out() {
    let directory = tempfile::tempdir().unwrap();
    let follower = ManualFollower::default();
    let mut connection = overtake(log(directory.path(), fixed_clock(1)).await, &follower).await;
    for _ in 0..3 {
        let result = connection.append_entries(request(Vec::new()), RPCOption::new(WAIT)).now_or_never();
        assert!(matches!(result, Some(Err(RPCError::Network(_)))), "{result:?}");
    }
    let mut first_request = follower.0.lock().remove(0);
    timeout(WAIT, first_request.closed()).await.expect("the overtaken heartbeat times out");
    assert_eq!(follower.0.lock().len(), 0, "further heartbeats were sent");
}

#[tokio::test]
async fn a_heartbeat_cancels_no_entries_in_flight() {
    let directory = tempfile::tempdir().unwrap();
    let mut log = log(directory.path(), fixed_clock(1)).await;
    log.blocking_append([entry(0), entry(1)]).await.unwrap();
    let follower = ManualFollower::default();
    let network = Network::new(follower.clone(), WAIT, OutgoingSnapshots::default(), peer_state(log, 4));
    let mut connection = network.connection(2, &member(2));
    // Drops a pending call, as openraft's timeout does.
    let mut poll_once = |request| connection.append_entries(request, RPCOption::new(WAIT)).now_or_never();
    assert!(poll_once(request(vec![entry(1)])).is_none());
    // A heartbeat names no entry until the follower has acknowledged one.
    for prev_log_id in [None, Some(entry(0).log_id)] {
        let result = poll_once(AppendRequest { prev_log_id, ..request(Vec::new()) });
        assert!(matches!(result, Some(Err(RPCError::Network(_)))), "{result:?}");
    }
    follower.0.lock().remove(0).send(AppendResponse::Success).expect("the entry's request is still pending");
    let result = poll_once(request(vec![entry(1)]));
    assert!(matches!(result, Some(Ok(AppendResponse::Success))), "{result:?}");
}

#[tokio::test]
async fn a_snapshot_stops_overtaking_only_for_its_receiver() {
    let directory = tempfile::tempdir().unwrap();
    let mut log = log(directory.path(), fixed_clock(1)).await;
    log.blocking_append([entry(0), entry(1)]).await.unwrap();
    let snapshots = OutgoingSnapshots::default();
    let network = Network::new(ManualFollower::default(), WAIT, snapshots.clone(), peer_state(log, 4));
    let is_overtaken = |id: u64| {
        let mut connection = network.connection(id, &member(id));
        let mut poll_once = |request| connection.append_entries(request, RPCOption::new(WAIT)).now_or_never();
        assert!(poll_once(request(vec![entry(1)])).is_none());
        poll_once(request(Vec::new())).is_some()
    };
    let transfer = snapshots.begin_transfer(2);
    assert_eq!((is_overtaken(2), is_overtaken(3)), (false, true));
    drop(transfer);
    assert!(is_overtaken(2));
}

#[tokio::test]
async fn an_overtaken_heartbeat_is_measured_but_not_counted() {
    let recorder = metrics_exporter_prometheus::PrometheusBuilder::new().build_recorder();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let directory = tempfile::tempdir().unwrap();
    let mut log = log(directory.path(), fixed_clock(1)).await;
    log.blocking_append([entry(0)]).await.unwrap();
    // Only large clusters track acknowledgements.
    let peers = peer_state(log.clone(), 7);
    let follower = ManualFollower::default();
    let network = Network::new(follower.clone(), WAIT, OutgoingSnapshots::default(), peers.clone());
    let mut connection = network.connection(2, &member(2));
    let mut heartbeat = Box::pin(connection.append_entries(request(Vec::new()), RPCOption::new(WAIT)));
    assert!(heartbeat.as_mut().now_or_never().is_none());
    log.blocking_append([entry(1)]).await.unwrap();
    timeout(WAIT, heartbeat).await.expect("the new entry ends the wait for the heartbeat").unwrap_err();
    follower.0.lock().remove(0).send(AppendResponse::Success).unwrap();
    let sample = async {
        while !recorder.handle().render().contains("fairpost_peer_rtt_seconds_count{member=\"node-2\"} 1") {
            tokio::task::yield_now().await;
        }
    };
    timeout(WAIT, sample).await.expect("the heartbeat's round trip is recorded");
    let conflict = peers.follower_acks.check_conflict(2, request(Vec::new()).vote, entry(0).log_id);
    conflict.expect("the response is not counted as an acknowledgement");
}

#[tokio::test]
async fn openraft_replicates_past_an_unanswered_heartbeat() {
    // Neither a timeout nor a backoff ends during this test.
    const HOUR_MILLIS: u64 = 3_600_000;
    let config = Config {
        heartbeat_interval: HOUR_MILLIS,
        election_timeout_min: 2 * HOUR_MILLIS,
        election_timeout_max: 3 * HOUR_MILLIS,
        ..Config::default()
    };
    let backoff = Duration::from_millis(HOUR_MILLIS);
    let directory = tempfile::tempdir().unwrap();
    let log = log(directory.path(), fixed_clock(1)).await;
    let machine = StateMachine::new(open_machine(directory.path()).await);
    let (sender, mut last_heartbeat) = watch::channel(None);
    let follower = EntriesOnlyFollower(Arc::new(sender));
    let network = Network::new(follower, backoff, OutgoingSnapshots::default(), peer_state(log.clone(), 4));
    let raft = Box::pin(Raft::<TypeConfig>::new(1, Arc::new(config), network, log, machine)).await.unwrap();
    let wait = raft.wait(Some(WAIT));
    // A learner gets entries as a voter does, and needs to sign no election vote.
    raft.initialize(members(1)).await.unwrap();
    wait.applied_index_at_least(Some(1), "the leader's first entry").await.unwrap();
    raft.add_learner(2, member(2), false).await.unwrap();
    for _ in 0..3 {
        let log_id = Some(raft.client_write(Proposal(Bytes::new())).await.unwrap().log_id);
        let replication = wait.metrics(
            |metrics| metrics.replication.as_ref().and_then(|progress| progress.get(&2)) == Some(&log_id),
            "the follower's acknowledgement",
        );
        replication.await.unwrap();
        raft.trigger().heartbeat().await.unwrap();
        let heartbeat = last_heartbeat.wait_for(|prev_log_id| *prev_log_id == log_id);
        timeout(WAIT, heartbeat).await.expect("the follower receives a heartbeat").unwrap();
    }
    raft.shutdown().await.unwrap();
}
