//! Tests of when elections start, and when they do not.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use fairpost_proto::ids::Timestamp;
use openraft::{CommittedLeaderId, EntryPayload};
use tokio::time::timeout;

use super::cluster::Cluster;
use super::mocks::{Hub, Server, WAIT, current_term, fixed_clock, is_running, members};
use crate::consensus::log_store::Clock;
use crate::consensus::message_filter::tests::stamped;
use crate::consensus::types::LogId;
use crate::testing::until;

/// Waits until `node` has sent `count` more pre-vote requests.
async fn wait_for_pre_votes(hub: &Hub, node: u64, count: u64) {
    let before = hub.pre_vote_count(node);
    until("the node's pre-vote requests", || hub.pre_vote_count(node) >= before + count).await;
}

/// Starts a cluster of four in which node 1 leads, and node 4's election timeout is much shorter than the others'.
async fn start_with_early_candidate() -> Cluster {
    let cluster = Cluster::start_on_hub(Hub::with_short_timeouts_on(4, 4), 1..=4).await;
    cluster.replicate("before").await;
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_member_that_hears_no_leader_causes_no_election() {
    let cluster = start_with_early_candidate().await;
    let leader = cluster.leader(4, None).await.id;
    let term = current_term(cluster.handle(leader)).await;
    cluster.hub.faults.lock().blocked_links.insert((leader, 4));
    wait_for_pre_votes(&cluster.hub, 4, 12).await;
    cluster.propose("during the pre-votes").await;
    for server in cluster.servers.values() {
        assert_eq!(current_term(&server.handle).await, term);
    }
    until("the leader's report that it leads", || cluster.handle(leader).is_leader()).await;
    // Node 4 reports no leader until it hears from the leader again.
    let mut leader_watch = cluster.handle(4).watch_leader();
    timeout(WAIT, leader_watch.wait_for(Option::is_none)).await.expect("node 4 reports no leader").unwrap();
    assert_eq!(cluster.handle(4).status().leader, None);
    cluster.hub.faults.lock().blocked_links.remove(&(leader, 4));
    timeout(WAIT, leader_watch.wait_for(Option::is_some))
        .await
        .expect("node 4 reports the leader again")
        .unwrap();
    cluster.wait_for_agreement("during the pre-votes").await;
    assert_eq!(current_term(cluster.handle(4)).await, term);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_without_a_majority_gives_way() {
    let cluster = Cluster::start(4, 1..=4).await;
    cluster.replicate("before").await;
    let leader = cluster.leader(1, None).await.id;
    let [isolated_node, unreachable, connected] = [0, 1, 2].map(|step| (leader + step) % 4 + 1);
    cluster.hub.faults.lock().isolated.insert(isolated_node);
    cluster.hub.faults.lock().blocked_links.extend([(leader, unreachable), (unreachable, leader)]);
    until("the election of the node that reaches both others", || cluster.handle(connected).is_leader())
        .await;
    cluster.handle(connected).propose("after".into()).await.unwrap();
    cluster.stop().await;
}

/// Returns a clock's time in milliseconds, which the test can set, and the clock.
fn settable_clock(millis: u64) -> (Arc<AtomicU64>, Clock) {
    let time = Arc::new(AtomicU64::new(millis));
    let clock_time = Arc::clone(&time);
    (time, Arc::new(move || Timestamp::from_millis(clock_time.load(Ordering::SeqCst)).unwrap()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_whose_clock_is_behind_reports_its_own_clock() {
    const NOW: u64 = 100_000;
    let (folder, hub) = (tempfile::tempdir().unwrap(), Arc::new(Hub::with_short_timeouts_on(4, 4)));
    let (slow_time, slow_clock) = settable_clock(NOW - 30_000);
    let mut servers = BTreeMap::new();
    for id in 1..=4_u64 {
        let path = folder.path().join(id.to_string());
        let clock = if id == 4 { Arc::clone(&slow_clock) } else { fixed_clock(NOW) };
        servers.insert(id, Server::start(&path, id, &hub, clock).await);
    }
    servers[&1].handle.initialize(members(4)).await.unwrap();
    let mut leader = servers[&4].handle.watch_leader();
    let election = leader.wait_for(Option::is_some);
    let leader =
        timeout(WAIT, election).await.expect("node 4 learns of a leader").unwrap().as_ref().unwrap().id;
    assert_ne!(leader, 4, "nobody votes for a node whose clock is wrong");
    let term = current_term(&servers[&leader].handle).await;

    // First with heartbeats only, then with an entry whose time node 4 rejects.
    let blames_own_clock = || {
        let problem = servers[&4].handle.clock_problem();
        problem.is_some_and(|problem| problem.starts_with("this server's clock is wrong"))
    };
    until("node 4's report that its clock is wrong", blames_own_clock).await;
    let log_id = LogId::new(CommittedLeaderId::new(term, leader), 0);
    let EntryPayload::Normal(entry) = stamped(log_id, NOW).payload else { panic!("expected a normal entry") };
    servers[&leader].handle.propose(entry.0.clone()).await.unwrap();
    // Node 4 rejects the leader's messages now, so its election timeout fires.
    wait_for_pre_votes(&hub, 4, 12).await;
    until("node 4's report that its clock is still wrong", blames_own_clock).await;
    assert!(!servers[&4].machine.proposals().contains(&entry.0));
    for server in servers.values() {
        assert_eq!(current_term(&server.handle).await, term);
        assert!(is_running(&server.handle).await);
        assert!(server.handle.id() == 4 || server.handle.clock_problem().is_none());
    }

    slow_time.store(NOW, Ordering::SeqCst);
    servers[&4].machine.wait_for(&entry.0).await;
    assert_eq!(servers[&4].handle.clock_problem(), None);
    assert_eq!(current_term(&servers[&leader].handle).await, term);
    for server in servers.into_values() {
        server.stop(&hub).await;
    }
}
