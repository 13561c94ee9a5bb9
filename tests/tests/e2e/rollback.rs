//! Tests that a node whose data directory was rolled back to an old copy learns this from its peers and stops signing.
//! Also tests nodes that have lost their Raft log or all their data.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use fairpost_api::v1::{NodeStatus, ShareState, State};
use fairpost_node::config::Config;
use fairpost_tests::{Cluster, Parties, Settings, eventually, get_proof, prove};

use crate::helpers::{OperatorShell, copy, seal_and_open};

/// The node that is rolled back.
const NODE: usize = 3;
const OTHERS: [usize; 3] = [0, 1, 2];

/// Waits until the node has voted on every entry that node `peer` has applied.
async fn wait_for_votes(cluster: &Cluster, peer: usize) {
    let probe = async || {
        let (node, other) = (cluster.status(NODE).await.ok()?, cluster.status(peer).await.ok()?);
        (node.voted_sequence == other.sequence).then_some(())
    };
    eventually("the node's votes", probe)
        .await
        .unwrap_or_else(|error| panic!("{error:#}\n{}", cluster.log(NODE)));
}

/// Waits until the node reports that it was rolled back, and asserts that its share is closed.
async fn wait_for_fencing(cluster: &Cluster) -> NodeStatus {
    let probe = async || {
        let status = cluster.status(NODE).await.ok()?;
        status.not_ready_because.contains("rolled back").then_some(status)
    };
    let status = eventually("the node to report its rollback", probe).await;
    let status = status.unwrap_or_else(|error| panic!("{error:#}\n{}", cluster.log(NODE)));
    assert_eq!((status.ready, status.share()), (false, ShareState::Closed));
    status
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rolled_back_node_learns_it_from_peers_and_stops_signing() {
    let steps = Box::pin(async {
        let mut cluster = Cluster::start(Settings::default()).await.unwrap();
        let people = Parties::new(&cluster).unwrap();
        let first_mail = seal_and_open(&cluster, &people, 0).await;
        wait_for_votes(&cluster, 0).await;
        cluster.stop(NODE).await.unwrap();
        let data = Config::load(&cluster.nodes[NODE].config).unwrap().data;
        copy(&data, &data.with_file_name("old"));
        a_restarted_node_signs_at_once(&mut cluster, &people).await;
        let last_vote = a_rollback_is_detected_with_a_peer_down(&mut cluster, &data).await;
        a_fenced_node_casts_no_vote(&cluster, &people, last_vote).await;
        let (channel, id) = (cluster.channel(NODE).unwrap(), cluster.trust.cluster());
        let parts = get_proof(&channel, id, &people.sender, first_mail.nro()).await.unwrap();
        assert_eq!(parts.state(), State::Released, "the fenced node still serves its proofs");
        the_fence_survives_a_restart_without_peers(&mut cluster, &people).await;
        a_fenced_node_with_a_damaged_share_is_a_learner(&mut cluster).await;
        the_newest_data_lifts_the_fence(&mut cluster, &people, &data).await;
    });
    let steps = tokio::time::timeout(Duration::from_secs(900), steps);
    steps.await.expect("the rollback's steps end within the timeout");
}

async fn a_restarted_node_signs_at_once(cluster: &mut Cluster, people: &Parties) {
    let started = Instant::now();
    cluster.launch(NODE).unwrap();
    cluster.wait_ready(NODE).await.unwrap();
    println!("from start to ready: {:?}", started.elapsed());
    for node in OTHERS {
        seal_and_open(cluster, people, node).await;
    }
    wait_for_votes(cluster, 0).await;
}

/// Replaces `data` by its copy `old`, and keeps it as `new`. Returns the sequence of the last vote in the copy.
async fn a_rollback_is_detected_with_a_peer_down(cluster: &mut Cluster, data: &Path) -> u64 {
    let newest = cluster.status(NODE).await.unwrap().voted_sequence;
    cluster.stop(NODE).await.unwrap();

    cluster.stop(2).await.unwrap();
    fs::rename(data, data.with_file_name("new")).unwrap();
    fs::rename(data.with_file_name("old"), data).unwrap();

    cluster.launch(NODE).unwrap();
    let status = wait_for_fencing(cluster).await;
    assert!(status.voted_sequence < newest, "{} of {newest}", status.voted_sequence);
    cluster.launch(2).unwrap();
    cluster.wait_ready(2).await.unwrap();
    let metrics = cluster.metrics(NODE).await.unwrap();
    assert!(metrics.lines().any(|line| line == "fairpost_share_usable 0"), "{metrics}");
    let log = cluster.log(NODE);
    assert!(log.contains("data was rolled back: a member has a newer signature"), "{log}");
    status.voted_sequence
}

async fn a_fenced_node_casts_no_vote(cluster: &Cluster, people: &Parties, last_vote: u64) {
    for node in OTHERS {
        let mut sealed = seal_and_open(cluster, people, node).await;
        let report = prove(&cluster.client(node).unwrap(), people, &mut sealed).await.unwrap();
        assert!(!report.voters.contains(&cluster.nodes[NODE].name), "{:?}", report.voters);
    }

    assert_eq!(wait_for_fencing(cluster).await.voted_sequence, last_vote, "the fenced node has cast no vote");
}

async fn the_fence_survives_a_restart_without_peers(cluster: &mut Cluster, people: &Parties) {
    for node in OTHERS {
        cluster.stop(node).await.unwrap();
    }
    cluster.kill(NODE).unwrap();
    cluster.launch(NODE).unwrap();
    wait_for_fencing(cluster).await;
    cluster.launch_each(OTHERS).unwrap();
    cluster.wait_each_ready(OTHERS).await.unwrap();
    seal_and_open(cluster, people, 1).await;
    wait_for_fencing(cluster).await;
}

/// The node stays out of elections, although it could sign nothing anyway. Leaves it stopped, with its share intact.
async fn a_fenced_node_with_a_damaged_share_is_a_learner(cluster: &mut Cluster) {
    cluster.stop(NODE).await.unwrap();
    let share = Config::load(&cluster.nodes[NODE].config).unwrap().share;
    let intact_share = fs::read(&share).unwrap();
    fs::write(&share, "damaged").unwrap();
    cluster.launch(NODE).unwrap();
    let is_learner = async || {
        let status = cluster.status(NODE).await.ok()?;
        (!status.leader.is_empty() && status.role == "learner").then_some(())
    };
    eventually("the node to follow as a learner", is_learner)
        .await
        .unwrap_or_else(|error| panic!("{error:#}\n{}", cluster.log(NODE)));

    cluster.stop(NODE).await.unwrap();
    fs::write(&share, intact_share).unwrap();
}

async fn the_newest_data_lifts_the_fence(cluster: &mut Cluster, people: &Parties, data: &Path) {
    fs::remove_dir_all(data).unwrap();
    fs::rename(data.with_file_name("new"), data).unwrap();
    cluster.launch(NODE).unwrap();
    cluster.wait_ready(NODE).await.unwrap();
    seal_and_open(cluster, people, NODE).await;
    wait_for_votes(cluster, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn a_node_that_has_lost_its_log_or_all_its_data_elects_nobody() {
    let scenario = tokio::time::timeout(Duration::from_secs(900), lose_log_and_data());
    scenario.await.expect("the steps with a lost log and lost data end within the timeout");
}

async fn lose_log_and_data() {
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    seal_and_open(&cluster, &people, 0).await;
    wait_for_votes(&cluster, 0).await;
    let data = Config::load(&cluster.nodes[NODE].config).unwrap().data;
    for (lost, share, reason) in [
        (data.join("log"), ShareState::Working, "its Raft log was rolled back or lost"),
        (data.clone(), ShareState::Closed, "but found none"),
    ] {
        cluster.stop(NODE).await.unwrap();
        // Keep the file that names the directory's owner. Without it, the node would assume that its disk is not
        // mounted.
        for store in ["log", "ledger", "witness"].map(|store| data.join(store)) {
            if store.starts_with(&lost) {
                fs::remove_dir_all(store).unwrap();
            }
        }
        cluster.launch(NODE).unwrap();
        wait_until_following(&cluster, share, reason).await;
        // The node now has a log again, with a vote in it, and must still not elect anybody.
        cluster.stop(NODE).await.unwrap();
        cluster.launch(NODE).unwrap();
        wait_until_following(&cluster, share, reason).await;
        let status = OperatorShell::new(&cluster).json(2, "status --dir %").await;
        assert_eq!(status["quorum"]["margin"], 0, "{status:#}");
        assert_no_leader_is_elected(&mut cluster).await;
        seal_and_open(&cluster, &people, 0).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_cluster_survives_the_loss_of_its_raft_log() {
    let mut cluster = Cluster::start(Settings { nodes: 1, ..Settings::default() }).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    seal_and_open(&cluster, &people, 0).await;
    cluster.stop(0).await.unwrap();
    let data = Config::load(&cluster.nodes[0].config).unwrap().data;
    fs::remove_dir_all(data.join("log")).unwrap();
    cluster.launch(0).unwrap();
    cluster.wait_ready(0).await.unwrap();
    seal_and_open(&cluster, &people, 0).await;
}

/// Waits until the node has caught up, has this share state, and raises an alarm with `reason`. Only a signer
/// is ready.
async fn wait_until_following(cluster: &Cluster, share: ShareState, reason: &str) {
    let probe = async || {
        let (node, other) = (cluster.status(NODE).await.ok()?, cluster.status(0).await.ok()?);
        let has_caught_up = node.applied_index == other.applied_index && node.share() == share;
        let alarms = String::from_utf8(cluster.ctl("status").await.ok()?.out).ok()?;
        (has_caught_up && node.ready == (share == ShareState::Working) && alarms.contains(reason))
            .then_some(())
    };
    let result = eventually("the node to catch up and report its loss", probe).await;
    result.unwrap_or_else(|error| panic!("{error:#}\n{}", cluster.log(NODE)));
}

/// Returns how many of these nodes' pre-votes were refused.
async fn refused_pre_votes(cluster: &Cluster, nodes: &[usize]) -> Option<u64> {
    let mut refused = 0;
    for node in nodes {
        let metrics = cluster.metrics(*node).await.ok()?;
        let count = metrics.lines().find_map(|line| line.strip_prefix("fairpost_pre_votes_refused_total "));
        refused += count?.parse::<u64>().ok()?;
    }
    Some(refused)
}

/// Kills the leader, and asserts that the two remaining intact nodes win no election, since this node gives no vote.
async fn assert_no_leader_is_elected(cluster: &mut Cluster) {
    let leader = cluster.leader_among(&OTHERS).await.unwrap();
    let candidates = OTHERS.into_iter().filter(|node| *node != leader).collect::<Vec<_>>();
    let before = refused_pre_votes(cluster, &candidates).await.unwrap();
    cluster.kill(leader).unwrap();
    let have_campaigned = async || {
        for node in &candidates {
            let status = cluster.status(*node).await.ok()?;
            assert_ne!(status.role, "leader", "{}", cluster.log(NODE));
        }
        (refused_pre_votes(cluster, &candidates).await? >= before + 6).then_some(())
    };
    eventually("six refused pre-votes", have_campaigned).await.unwrap();
    cluster.launch(leader).unwrap();
    cluster.wait_each_ready(OTHERS).await.unwrap();
}
