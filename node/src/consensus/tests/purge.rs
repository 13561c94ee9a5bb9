//! Tests of log compaction, and of servers that return after the entries that they need were purged.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use openraft::CommittedLeaderId;
use parking_lot::Mutex;
use rand::Rng as _;
use tokio::sync::watch;
use tokio::time::timeout;

use super::mocks::{
    Hub, Server, SlowLink, WAIT, allow_elections, fixed_clock, members, options, pin_leader, propose,
    with_header,
};
use crate::consensus::message::{self, ElectionRequest};
use crate::consensus::purge::{self, PurgeLimit};
use crate::consensus::types::{LogId, Vote};
use crate::consensus::{LogRetention, PeerMessageError, RaftHandle};
use crate::testing::until;

const SMALL_RETENTION: LogRetention = LogRetention { bytes: 64 << 10, time: Duration::from_secs(3600) };

/// A purge limit that the test can move.
struct FirstNeededIndex(Mutex<u64>);

impl FirstNeededIndex {
    /// No entry is needed.
    const NONE: u64 = u64::MAX;

    fn new(index: u64) -> Arc<Self> {
        Arc::new(Self(Mutex::new(index)))
    }
}

impl PurgeLimit for FirstNeededIndex {
    fn needed(&self) -> Result<u64, String> {
        Ok(*self.0.lock())
    }
}

/// Runs log compaction on this node until the returned sender is dropped.
fn start_compaction(handle: &RaftHandle, needed: &Arc<FirstNeededIndex>) -> watch::Sender<bool> {
    let (stop, stopped) = watch::channel(false);
    let needed = Arc::clone(needed) as Arc<dyn PurgeLimit>;
    tokio::spawn(
        purge::LogCompactionTask::new(purge::Options { consensus: handle.clone(), needed }).run(stopped),
    );
    stop
}

async fn wait_for_purge(handle: &RaftHandle, min_index: u64) -> u64 {
    let is_purged = |index: Option<u64>| index.is_some_and(|index| index >= min_index);
    let wait = handle.raft().wait(Some(WAIT));
    let metrics =
        wait.metrics(|metrics| is_purged(metrics.purged.map(|id| id.index)), "a purged log").await.unwrap();
    metrics.purged.unwrap().index
}

fn bytes_in(folder: &Path) -> u64 {
    let entries = std::fs::read_dir(folder).unwrap().flatten();
    entries.filter_map(|entry| entry.metadata().ok()).map(|file| file.len()).sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_that_is_too_large_is_purged_and_its_space_given_back() {
    let (folder, hub) = (tempfile::tempdir().unwrap(), Arc::default());
    let server = Server::start_with_retention(folder.path(), 1, &hub, fixed_clock(1), SMALL_RETENTION).await;
    server.handle.initialize(members(1)).await.unwrap();
    for number in 0..80_u32 {
        let mut proposal = vec![0; 256 << 10];
        rand::rng().fill_bytes(&mut proposal);
        propose(&[&server], [&number.to_be_bytes()[..], &proposal].concat().into()).await;
    }
    let log = folder.path().join("log");
    assert!(bytes_in(&log) > 20 << 20, "{}", bytes_in(&log));
    let needed = FirstNeededIndex::new(40);
    let compaction = start_compaction(&server.handle, &needed);
    assert_eq!(wait_for_purge(&server.handle, 1).await, 39, "needed entries stay");
    assert_eq!(server.handle.first_seen(39).unwrap(), None);
    assert!(server.handle.first_seen(40).unwrap().is_some());
    *needed.0.lock() = FirstNeededIndex::NONE;
    wait_for_purge(&server.handle, 80).await;
    until("the release of the purged entries' disk space", || bytes_in(&log) <= 4 << 20).await;
    drop(compaction);
    // The node restarts from a purged log, and accepts proposals.
    let proposals = server.machine.proposals();
    server.stop(&hub).await;
    let server = Server::start_with_retention(folder.path(), 1, &hub, fixed_clock(1), SMALL_RETENTION).await;
    assert_eq!(server.machine.proposals(), proposals);
    propose(&[&server], Bytes::from_static(b"one more")).await;
    server.stop(&hub).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_entries_are_purged_whatever_their_size() {
    let (folder, hub) = (tempfile::tempdir().unwrap(), Arc::default());
    let now = Arc::new(Mutex::new(1_000_000));
    let clock = {
        let now = Arc::clone(&now);
        Arc::new(move || fairpost_proto::ids::Timestamp::from_millis(*now.lock()).unwrap())
    };
    let retention = LogRetention { bytes: 0, time: Duration::from_secs(60) };
    let server = Server::start_with_retention(
        folder.path(),
        1,
        &hub,
        clock,
        LogRetention { bytes: 1 << 30, ..retention },
    )
    .await;
    server.handle.initialize(members(1)).await.unwrap();
    propose(&[&server], Bytes::from_static(b"old")).await;
    let _compaction = start_compaction(&server.handle, &FirstNeededIndex::new(FirstNeededIndex::NONE));
    *now.lock() += 60_001;
    wait_for_purge(&server.handle, 1).await;
    server.stop(&hub).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_lost_its_ledger_behind_the_log_takes_no_part_until_it_is_back() {
    let (folder, hub) = (tempfile::tempdir().unwrap(), Arc::new(Hub::new(3)));
    let path = |id: u64| folder.path().join(id.to_string());
    let retention = LogRetention { bytes: 0, ..SMALL_RETENTION };
    let start =
        async |id: u64| Server::start_with_retention(&path(id), id, &hub, fixed_clock(1), retention).await;
    let mut servers = Vec::new();
    for id in 1..=3 {
        servers.push(start(id).await);
    }
    for server in &servers {
        server.handle.initialize(members(3)).await.unwrap();
    }
    for proposal in ["one", "two", "three"] {
        propose(&servers.iter().collect::<Vec<_>>(), proposal.into()).await;
    }
    for server in &servers {
        server.machine.wait_for(b"three").await;
        let _compaction = start_compaction(&server.handle, &FirstNeededIndex::new(FirstNeededIndex::NONE));
        wait_for_purge(&server.handle, 3).await;
    }

    // The worst case is the leader's ledger: openraft would resume leading at once, with an empty log.
    let leader = servers.iter().position(|server| server.handle.is_leader()).unwrap_or(0);
    let lost = servers.remove(leader);
    let (id, proposals) = (lost.handle.id(), lost.machine.proposals());
    lost.stop(&hub).await;
    super::mocks::delete_ledger(&path(id)).await;
    hub.faults.lock().isolated.insert(id);
    for _ in 0..2 {
        let lost = start(id).await;
        assert!(lost.handle.recovering().is_some());
        assert!(lost.machine.proposals().is_empty() && !lost.handle.is_leader());
        let request = ElectionRequest {
            vote: Vote::new(1000, 9),
            last_log_id: Some(LogId { leader_id: CommittedLeaderId::new(999, 9), index: 1000 }),
        };
        let vote = lost.handle.vote(9, with_header(&message::encode(&request).unwrap())).await;
        assert!(matches!(vote, Err(PeerMessageError::Recovering(_))), "{vote:?}");
        // The node starts no election either, however long it has no leader. The second pass checks that a restart
        // changes none of this.
        let term =
            async || lost.handle.raft().with_raft_state(|raft| raft.vote_ref().leader_id.term).await.unwrap();
        let before = term().await;
        assert!(before > 0, "the node's vote is kept");
        tokio::time::sleep(options(id).election_max * 3).await;
        assert_eq!(term().await, before);
        lost.stop(&hub).await;
    }
    let others: Vec<&Server> = servers.iter().collect();
    propose(&others, "four".into()).await;
    hub.faults.lock().isolated.remove(&id);
    let lost = start(id).await;
    lost.machine.wait_for(b"four").await;
    assert_eq!(lost.machine.proposals()[..proposals.len()], proposals);
    until("the end of the node's recovery", || lost.handle.recovering().is_none()).await;
    // The node counts towards a majority again, so another one may stop.
    let stopped = servers.remove(0);
    stopped.stop(&hub).await;
    propose(&[&servers[0], &lost], "five".into()).await;
    lost.stop(&hub).await;
    servers.remove(0).stop(&hub).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_after_a_snapshot_are_retained_for_its_receiver() {
    let (folder, hub) = (tempfile::tempdir().unwrap(), Arc::new(Hub::new(3)));
    let start = async |id: u64| {
        let path = folder.path().join(id.to_string());
        Server::start_with_retention(
            &path,
            id,
            &hub,
            fixed_clock(1),
            LogRetention { bytes: 16 << 10, ..SMALL_RETENTION },
        )
        .await
    };
    let servers = [start(1).await, start(2).await];
    for server in &servers {
        server.handle.initialize(members(3)).await.unwrap();
    }
    let both: Vec<&Server> = servers.iter().collect();
    let fill = async |count: usize| {
        let proposal: Bytes = vec![0; 2 << 10].into();
        // Raft syncs proposals one by one, and answers none while others are queued. With more at a time, a slow disk
        // would make all of them time out and be retried.
        for _ in 0..count / 8 {
            join_all((0..8).map(|_| propose(&both, proposal.clone()))).await;
        }
    };
    fill(32).await;
    // A new leader would not know which follower is receiving a snapshot.
    pin_leader(&[&servers[0].handle, &servers[1].handle]).await;
    let needed = FirstNeededIndex::new(FirstNeededIndex::NONE);
    let _compaction =
        [start_compaction(&servers[0].handle, &needed), start_compaction(&servers[1].handle, &needed)];
    for server in &servers {
        wait_for_purge(&server.handle, 1).await;
    }

    // The link is so slow that the leader's compaction runs several times while it sends the later entries.
    hub.faults.lock().slow_links.insert(3, SlowLink { bytes_per_milli: Some(100), ..SlowLink::default() });
    hub.faults.lock().isolated.insert(3);
    let third = start(3).await;
    allow_elections(&third.handle, false);
    let (mut gate_reached, open_gate) = third.machine.gate_snapshots();
    hub.faults.lock().isolated.remove(&3);
    timeout(WAIT, gate_reached.recv()).await.expect("node 3 receives a snapshot").unwrap();
    // The leader is still waiting for the response to its snapshot.
    fill(200).await;
    tokio::time::sleep(options(3).election_max * 2).await;
    drop(open_gate);
    let end = both.iter().filter_map(|server| Some(server.handle.log().last().unwrap()?.index)).max();
    let wait = third.handle.raft().wait(Some(WAIT));
    let first_snapshot = wait.metrics(|now| now.snapshot.is_some(), "a snapshot").await.unwrap().snapshot;
    let caught_up = wait
        .metrics(|now| now.last_applied.map(|last| last.index) >= end, "the entries after the snapshot")
        .await;
    assert_eq!(caught_up.unwrap().snapshot, first_snapshot, "the later entries come from the log");
    third.stop(&hub).await;
    for server in servers {
        server.stop(&hub).await;
    }
}
