//! Tests of in-process Raft clusters, in which each node has its own data on disk.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::select_all;
use openraft::RaftMetrics;
use tokio::time::timeout;

use super::mocks::{
    Hub, Server, SlowLink, WAIT, allow_elections, fixed_clock, is_running, member, members, options,
    pin_leader, propose,
};
use crate::consensus::{Error, Leader, Member, RaftHandle};

pub(super) struct Cluster {
    folder: tempfile::TempDir,
    pub(super) hub: Arc<Hub>,
    pub(super) servers: BTreeMap<u64, Server>,
    size: u64,
}

impl Cluster {
    /// Creates a cluster of `size` members and starts the nodes in `started`.
    pub(super) async fn start(size: u64, started: impl IntoIterator<Item = u64>) -> Self {
        let cluster = Self::start_nodes(size, Hub::new(size), started).await;
        for server in cluster.servers.values() {
            server.handle.initialize(members(cluster.size)).await.unwrap();
        }
        cluster
    }

    /// Like [`Self::start`], with [long election timeouts](Hub::with_long_timeouts).
    pub(super) async fn start_with_long_timeouts(size: u64, started: impl IntoIterator<Item = u64>) -> Self {
        Self::start_on_hub(Hub::with_long_timeouts(size), started).await
    }

    /// Like [`Self::start`], over the given hub.
    pub(super) async fn start_on_hub(hub: Hub, started: impl IntoIterator<Item = u64>) -> Self {
        let cluster = Self::start_nodes(hub.size(), hub, started).await;
        // If all nodes initialized, they could split the votes, and the retry would come only after a long timeout.
        cluster.handle(1).initialize(members(cluster.size)).await.unwrap();
        cluster
    }

    async fn start_nodes(size: u64, hub: Hub, started: impl IntoIterator<Item = u64>) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = Self { folder, hub: Arc::new(hub), servers: BTreeMap::new(), size };
        for id in started {
            cluster.start_node(id).await;
        }
        cluster
    }

    fn path(&self, id: u64) -> PathBuf {
        self.folder.path().join(id.to_string())
    }

    pub(super) async fn start_node(&mut self, id: u64) {
        let server = Server::start(&self.path(id), id, &self.hub, fixed_clock(id)).await;
        self.servers.insert(id, server);
    }

    pub(super) async fn stop_node(&mut self, id: u64) {
        self.servers.remove(&id).unwrap().stop(&self.hub).await;
    }

    /// Restarts a node with an empty disk.
    pub(super) async fn restart_empty(&mut self, id: u64) {
        self.stop_node(id).await;
        super::mocks::delete_all_data(&self.path(id)).await;
        self.start_node(id).await;
    }

    pub(super) fn handle(&self, id: u64) -> &RaftHandle {
        &self.servers[&id].handle
    }

    /// Submits `proposal` to the current leader, and retries until it is applied.
    pub(super) async fn propose(&self, proposal: &str) {
        let servers: Vec<&Server> = self.servers.values().collect();
        let outcome = propose(&servers, Bytes::copy_from_slice(proposal.as_bytes())).await;
        assert_eq!(outcome, format!("done: {proposal}"));
    }

    /// Submits `proposal`, and waits until all nodes have applied it and have identical state machines.
    pub(super) async fn replicate(&self, proposal: &str) -> Vec<Bytes> {
        self.propose(proposal).await;
        self.wait_for_agreement(proposal).await
    }

    /// Waits until every node has applied `last` and all state machines are identical. A proposal that was submitted
    /// twice may follow `last`.
    pub(super) async fn wait_for_agreement(&self, last: &str) -> Vec<Bytes> {
        for server in self.servers.values() {
            server.machine.wait_for(last.as_bytes()).await;
        }
        let states = || self.servers.values().map(|server| server.machine.proposals()).collect::<Vec<_>>();
        let convergence = async {
            loop {
                let mut states = states();
                if states.windows(2).all(|pair| pair[0] == pair[1]) {
                    return states.remove(0);
                }
                tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            }
        };
        timeout(WAIT, convergence)
            .await
            .unwrap_or_else(|_| panic!("the state machines do not converge: {:?}", states()))
    }

    /// Pins the current leader, however long the machine stalls, until [`Self::unpin_leader`] is called. Returns the
    /// leader and its term.
    pub(super) async fn pin_leader(&self) -> (u64, u64) {
        let nodes: Vec<&RaftHandle> = self.servers.values().map(|server| &server.handle).collect();
        pin_leader(&nodes).await
    }

    pub(super) fn unpin_leader(&self) {
        self.servers.values().for_each(|server| allow_elections(&server.handle, true));
    }

    /// Waits until node `observer` knows a leader other than `excluded`.
    pub(super) async fn leader(&self, observer: u64, excluded: Option<u64>) -> Leader {
        let mut leader = self.servers[&observer].handle.watch_leader();
        let new_leader =
            leader.wait_for(|leader| leader.as_ref().is_some_and(|leader| Some(leader.id) != excluded));
        timeout(WAIT, new_leader).await.expect("the node learns of a leader").unwrap().clone().unwrap()
    }

    /// Purges all applied entries from the running nodes' logs.
    async fn purge(&self) {
        for server in self.servers.values() {
            let raft = server.handle.raft();
            let wait = raft.wait(Some(WAIT));
            let applied = wait.metrics(|now| now.last_applied.is_some(), "an applied entry").await.unwrap();
            let last = applied.last_applied.unwrap();
            raft.trigger().snapshot().await.unwrap();
            let metrics = wait.metrics(|now| now.snapshot >= Some(last), "a snapshot").await.unwrap();
            raft.trigger().purge_log(metrics.snapshot.unwrap().index).await.unwrap();
            raft.wait(Some(WAIT))
                .metrics(|now| now.purged == metrics.snapshot, "a purged log")
                .await
                .unwrap();
        }
    }

    pub(super) async fn stop(mut self) {
        for id in 1..=self.size {
            if self.servers.contains_key(&id) {
                self.stop_node(id).await;
            }
        }
    }
}

/// Removes the duplicates that a retried proposal leaves.
fn deduplicate(proposals: &[Bytes]) -> Vec<&[u8]> {
    let mut seen = Vec::new();
    for proposal in proposals {
        if !seen.contains(&&proposal[..]) {
            seen.push(&proposal[..]);
        }
    }
    seen
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_elects_a_leader_and_replicates() {
    let cluster = Cluster::start(3, 1..=3).await;
    for proposal in ["one", "two", "three"] {
        cluster.propose(proposal).await;
    }
    assert_eq!(deduplicate(&cluster.wait_for_agreement("three").await), [&b"one"[..], b"two", b"three"]);
    for server in cluster.servers.values() {
        assert!(is_running(&server.handle).await);
        // A restarting node calls this again, which must change nothing.
        server.handle.initialize(members(cluster.size)).await.unwrap();
    }
    assert_eq!(deduplicate(&cluster.replicate("four").await).len(), 4);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_names_the_leader_and_where_it_is() {
    let cluster = Cluster::start(3, 1..=3).await;
    let redirect = async {
        loop {
            let leader = cluster.leader(1, None).await;
            let follower = if leader.id == 2 { 3 } else { 2 };
            let known_leader = cluster.leader(follower, None).await;
            match cluster.handle(follower).propose(Bytes::from_static(b"proposal")).await {
                Err(Error::NotLeader { leader: Some(named) }) if named == known_leader => break named,
                // An election came in between.
                _ => {}
            }
        }
    };
    let named = timeout(WAIT, redirect).await.expect("a follower redirects to its leader");
    assert_eq!(named.member, Some(member(named.id)));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscriber_receives_the_leaders_entries() {
    let cluster = Cluster::start(3, 1..=3).await;
    cluster.propose("before").await;
    // Subscribe on every node, since any of them may be the leader.
    let subscribers = cluster.servers.values().map(|server| {
        let mut entries = server.handle.watch_entries();
        Box::pin(async move { while entries.recv().await.expect("entries").as_ref() != b"published" {} })
    });
    let first_delivery = select_all(subscribers);
    cluster.propose("published").await;
    timeout(WAIT, first_delivery).await.expect("a subscriber receives the entry");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_survives_its_leader() {
    let mut cluster = Cluster::start(4, 1..=4).await;
    cluster.replicate("before").await;
    let first = cluster.leader(1, None).await.id;
    cluster.stop_node(first).await;
    cluster.propose("without").await;
    let survivor = if first == 1 { 2 } else { 1 };
    let second = cluster.leader(survivor, Some(first)).await.id;
    assert_ne!(first, second);
    cluster.wait_for_agreement("without").await;
    // The old leader comes back with its old log, and catches up.
    cluster.start_node(first).await;
    assert_eq!(deduplicate(&cluster.replicate("after").await), [&b"before"[..], b"without", b"after"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_majority_nothing_is_confirmed() {
    let cluster = Cluster::start(3, 1..=3).await;
    cluster.replicate("together").await;
    cluster.hub.faults.lock().isolated.extend(1..=3);
    for server in cluster.servers.values() {
        let error = server.handle.propose(Bytes::from_static(b"alone")).await.unwrap_err();
        let has_no_majority = matches!(error, Error::NotLeader { .. } | Error::Unavailable { .. });
        assert!(has_no_majority, "{error}");
        assert!(
            !server.machine.proposals().iter().any(|proposal| proposal == "alone"),
            "applied without a majority"
        );
        assert!(is_running(&server.handle).await, "an isolated node keeps running");
    }
    cluster.hub.faults.lock().isolated.clear();
    cluster.replicate("together again").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_node_keeps_its_state() {
    let mut cluster = Cluster::start(1, [1]).await;
    cluster.propose("one").await;
    cluster.propose("two").await;
    let before = cluster.servers[&1].machine.proposals();
    let first_seen = |cluster: &Cluster, index| cluster.handle(1).first_seen(index).unwrap();
    let seen_at = first_seen(&cluster, 1);
    assert_eq!(seen_at.map(|time| time.millis()), Some(1));
    cluster.stop_node(1).await;
    cluster.start_node(1).await;
    assert_eq!(cluster.servers[&1].machine.proposals(), before);
    assert_eq!(first_seen(&cluster, 1), seen_at);
    assert_eq!(deduplicate(&cluster.replicate("three").await), [&b"one"[..], b"two", b"three"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_lost_by_the_ledger_are_applied_again_from_the_log() {
    let mut cluster = Cluster::start(1, [1]).await;
    cluster.propose("one").await;
    cluster.propose("two").await;
    let before = cluster.servers[&1].machine.proposals();
    cluster.stop_node(1).await;
    super::mocks::delete_ledger(&cluster.path(1)).await;
    cluster.start_node(1).await;
    let after = cluster.replicate("three").await;
    assert_eq!(after[..before.len()], before);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_far_behind_gets_a_snapshot() {
    let mut cluster = Cluster::start(3, 1..=2).await;
    let large = "x".repeat(1 << 20);
    for proposal in ["one", &large, "three"] {
        cluster.propose(proposal).await;
    }
    cluster.wait_for_agreement("three").await;
    cluster.purge().await;
    cluster.start_node(3).await;
    let proposals = cluster.replicate("four").await;
    assert_eq!(deduplicate(&proposals), [&b"one"[..], large.as_bytes(), b"three", b"four"]);
    // Raft publishes its metrics with a delay.
    let wait = cluster.handle(3).raft().wait(Some(WAIT));
    wait.metrics(|now| now.snapshot.is_some(), "the first entries from a snapshot").await.unwrap();
    // The snapshot's entries survive a restart.
    cluster.stop_node(3).await;
    cluster.start_node(3).await;
    assert_eq!(deduplicate(&cluster.replicate("five").await).len(), 5);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_after_a_snapshot_come_from_the_log() {
    let mut cluster = Cluster::start(3, 1..=2).await;
    cluster.replicate("one").await;
    cluster.purge().await;
    cluster.servers.values().for_each(|server| server.machine.freeze_snapshot());
    for proposal in ["two", "three"] {
        cluster.propose(proposal).await;
    }
    cluster.wait_for_agreement("three").await;
    cluster.start_node(3).await;
    assert_eq!(deduplicate(&cluster.wait_for_agreement("three").await), [&b"one"[..], b"two", b"three"]);
    assert_eq!(deduplicate(&cluster.replicate("four").await).len(), 4);
    // Raft publishes its metrics with a delay.
    let wait = cluster.handle(3).raft().wait(Some(WAIT));
    let has_later_entries =
        |now: &RaftMetrics<u64, Member>| now.snapshot.is_some() && now.snapshot < now.last_applied;
    wait.metrics(has_later_entries, "a snapshot, and entries after it").await.unwrap();
    cluster.stop().await;
}

/// Checks that a follower that has missed entries catches up over a slow link, by a snapshot if `is_purged`.
async fn assert_catches_up_over(link: SlowLink, is_purged: bool) {
    let mut cluster = Cluster::start(3, 1..=3).await;
    cluster.replicate("before").await;
    let leader = cluster.leader(1, None).await.id;
    let follower = if leader == 3 { 2 } else { 3 };
    cluster.stop_node(follower).await;
    let large = "x".repeat(1 << 20);
    for proposal in [&large, "last"] {
        cluster.propose(proposal).await;
    }
    cluster.wait_for_agreement("last").await;
    if is_purged {
        cluster.purge().await;
    }
    cluster.hub.faults.lock().slow_links.insert(follower, link);
    cluster.start_node(follower).await;
    // Meanwhile the others commit entries faster than a message crosses the link.
    let load = async {
        for number in 0..=u64::MAX {
            cluster.propose(&format!("more {number}")).await;
            tokio::time::sleep(options(1).heartbeat / 2).await;
        }
    };
    tokio::select! {
        () = cluster.servers[&follower].machine.wait_for(b"more 0") => {}
        () = load => {}
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_may_take_longer_than_an_election() {
    let link = SlowLink { snapshot_delay: options(1).election_max * 4, ..SlowLink::default() };
    assert_catches_up_over(link, true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_may_take_longer_than_a_heartbeat() {
    // A MiB takes five heartbeat intervals.
    let rate = (1 << 20) / (5 * options(1).heartbeat.as_millis() as u64);
    assert_catches_up_over(SlowLink { bytes_per_milli: Some(rate), ..SlowLink::default() }, false).await;
}
