//! Tests that verified snapshots restore a lagging or lost ledger after the Raft log has been purged.

mod hostile;
mod retention;

use std::fs;

use fairpost::SealedMail;
use fairpost_api::v1::exchange_client::ExchangeClient;
use fairpost_api::v1::peer_client::PeerClient;
use fairpost_api::v1::{ForwardRequest, NodeStatus, State};
use fairpost_node::config::Config;
use fairpost_node::store::DatabaseKind;
use fairpost_proto::ids::Verdict;
use fairpost_proto::log_entry::{ClientCommand, Command};
use fairpost_proto::request::Method;
use fairpost_tests::{
    Cluster, Parties, Settings, call, eventually, get_proof, get_share, prove, request, sign_request,
};
use tonic::Code;

use crate::helpers::{connect, seal_and_open};

/// Starts a cluster whose nodes purge their Raft logs as early as possible.
async fn start_with_eager_purge(settings: Settings) -> (Cluster, Parties) {
    let mut cluster = Cluster::create(settings).unwrap();
    for node in 0..4 {
        cluster.append_config(node, "\n[log]\nkeep_bytes = 0\n").unwrap();
        cluster.launch(node).unwrap();
    }
    cluster.wait_each_ready(0..4).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    (cluster, people)
}

/// Makes the current leader append an entry that decides no exchange.
async fn order_empty_entry(cluster: &Cluster) {
    let invalid = ClientCommand { verdict: Verdict::Released, nro: vec![7], evidence: Some(vec![7]) };
    let command = Command::Party(invalid).to_bytes();
    let ordered = async || {
        let leader = cluster.leader().await.ok()?;
        let mut peer = PeerClient::new(connect(cluster, (leader + 1) % 4, leader));
        peer.forward(ForwardRequest { commands: vec![command.clone()] }).await.ok()
    };
    eventually("an entry that decides nothing", ordered).await.unwrap();
}

/// Waits until these nodes have purged the applied entries, except the last few, from their Raft logs.
async fn wait_for_purge(cluster: &Cluster, nodes: &[usize]) {
    for node in nodes {
        let probe = async || {
            let status = cluster.status(*node).await.ok()?;
            let text = cluster.metrics(*node).await.ok()?;
            let line = text.lines().find_map(|line| line.strip_prefix("fairpost_log_purged_index "))?;
            let purged: f64 = line.parse().ok()?;
            // The last entries are purged only with the next one that decides a mail. On a busy machine, repeated
            // requests add entries that decide none.
            let kept_count = 2 + status.sequence.saturating_sub(status.evidence_log_size);
            (purged >= status.applied_index.saturating_sub(kept_count) as f64 && purged > 2.0).then_some(())
        };
        eventually("a purged log", probe).await.unwrap();
    }
}

/// Waits until `node` has the same sequence number and evidence log as node `peer`.
async fn wait_for_catch_up(cluster: &Cluster, node: usize, peer: usize) -> NodeStatus {
    let probe = async || {
        let (status, reference) = (cluster.status(node).await.ok()?, cluster.status(peer).await.ok()?);
        let is_equal =
            status.sequence == reference.sequence && status.evidence_log_root == reference.evidence_log_root;
        is_equal.then_some(status)
    };
    eventually("the node to catch up", probe)
        .await
        .unwrap_or_else(|error| panic!("{error:#}\n{}", cluster.log(node)))
}

/// Asserts that this node by itself returns all parts of the exchange's proof.
async fn assert_has_proof(cluster: &Cluster, node: usize, people: &Parties, sealed: &SealedMail) {
    let (channel, id) = (cluster.channel(node).unwrap(), cluster.trust.cluster());
    let parts = get_proof(&channel, id, &people.sender, sealed.nro()).await.unwrap();
    assert_eq!(parts.state(), State::Released);
    assert!(!parts.certificate.is_empty() && parts.token.len() == 96 && !parts.evidence.is_empty());
}

/// Deletes a stopped node's ledger directory, whatever its current name is.
fn delete_ledger(cluster: &Cluster, node: usize) {
    let data = Config::load(&cluster.nodes[node].config).unwrap().data;
    let mut lost = 0;
    for entry in fs::read_dir(data).unwrap() {
        let path = entry.unwrap().path();
        if path.file_name().unwrap().to_str().unwrap().starts_with("ledger") && path.is_dir() {
            fs::remove_dir_all(path).unwrap();
            lost += 1;
        }
    }
    assert_eq!(lost, 1, "there is exactly one ledger directory");
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_behind_a_purged_log_catch_up_by_verified_snapshots() {
    let (mut cluster, people) = start_with_eager_purge(Settings::default()).await;
    let early = seal_and_open(&cluster, &people, 0).await;
    cluster.stop(3).await.unwrap();
    let mut missed = Vec::new();
    for node in [0, 1, 2, 0, 1, 2] {
        missed.push(seal_and_open(&cluster, &people, node).await);
    }
    wait_for_purge(&cluster, &[0, 1, 2]).await;
    // The last entries decide nothing, so nobody broadcasts votes on them. Then a node is killed whose votes a quorum
    // would need.
    let leader = cluster.leader().await.unwrap();
    let killed = (leader + 1) % 3;
    let before = cluster.status(leader).await.unwrap().sequence;
    for _ in 0..5 {
        order_empty_entry(&cluster).await;
    }
    let entries = async || (cluster.status(leader).await.ok()?.sequence >= before + 5).then_some(());
    eventually("five new entries on the leader", entries).await.unwrap();
    cluster.kill(killed).unwrap();

    // The stopped node catches up from a snapshot.
    cluster.launch(3).unwrap();
    cluster.wait_ready(3).await.unwrap();
    wait_for_catch_up(&cluster, 3, leader).await;
    for sealed in missed.iter().chain([&early]) {
        assert_has_proof(&cluster, 3, &people, sealed).await;
    }
    let log = cluster.log(3);
    let count_lines_with = |message: &str| log.lines().filter(|line| line.contains(message)).count();
    // A slow node may need more than one.
    let (snapshots, skipped) =
        (count_lines_with("verified a snapshot"), count_lines_with("received them in a snapshot"));
    assert!(
        (1..=snapshots).contains(&skipped),
        "the node skips the entries in a snapshot all at once:\n{log}"
    );
    // The node votes on new entries: with the other one down, the quorum needs it.
    let after_catch_up = seal_and_open(&cluster, &people, 3).await;
    cluster.launch(killed).unwrap();
    cluster.wait_ready(killed).await.unwrap();

    // The leader loses its ledger.
    wait_for_purge(&cluster, &[0, 1, 2, 3]).await;
    let leader = cluster.leader().await.unwrap();
    let other = (leader + 1) % 4;
    cluster.stop(leader).await.unwrap();
    delete_ledger(&cluster, leader);
    cluster.launch(leader).unwrap();
    cluster.wait_ready(leader).await.unwrap();
    wait_for_catch_up(&cluster, leader, other).await;
    let log = cluster.log(leader);
    assert!(log.contains("the ledger (state machine) was lost and the Raft log is already purged"), "{log}");
    assert!(log.contains("the ledger (state machine) is restored: this server has rejoined"), "{log}");
    for sealed in missed.iter().chain([&early, &after_catch_up]) {
        assert_has_proof(&cluster, leader, &people, sealed).await;
    }
    let mut sealed = seal_and_open(&cluster, &people, leader).await;
    let report = prove(&cluster.client(leader).unwrap(), &people, &mut sealed).await.unwrap();
    assert_eq!(report.verdict, Verdict::Released);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn a_node_that_has_lost_its_ledger_denies_no_verdict() {
    let (mut cluster, people) = start_with_eager_purge(Settings::default()).await;
    let sealed = seal_and_open(&cluster, &people, 0).await;
    for node in [1, 2, 3, 0, 1] {
        seal_and_open(&cluster, &people, node).await;
    }
    wait_for_purge(&cluster, &[1]).await;
    for node in 0..4 {
        cluster.stop(node).await.unwrap();
    }
    delete_ledger(&cluster, 1);
    // The node starts alone, so that it cannot recover its ledger.
    cluster.launch(1).unwrap();
    assert_no_denial(&cluster, &people, &sealed, "ledger (state machine) was lost").await;
    // Without its log, its own signatures still show that there were entries.
    cluster.stop(1).await.unwrap();
    delete_ledger(&cluster, 1);
    let data = Config::load(&cluster.nodes[1].config).unwrap().data;
    fs::remove_dir_all(data.join(DatabaseKind::Log.name())).unwrap();
    cluster.launch(1).unwrap();
    assert_no_denial(&cluster, &people, &sealed, "is catching up").await;
}

/// Asserts that node 1 answers with `reason` why it cannot tell an exchange's state, instead of calling it undecided.
async fn assert_no_denial(cluster: &Cluster, people: &Parties, sealed: &SealedMail, reason: &str) {
    let (channel, id) = (cluster.channel(1).unwrap(), cluster.trust.cluster());
    let message = |method| {
        let payload = request(id, method, sealed.nro(), None);
        sign_request(&people.sender, payload, sealed.nro().bytes(), None).unwrap()
    };
    let response = eventually("the node to answer the status call", async || {
        match call(&channel, Method::Status, message(Method::Status)).await {
            // The node is not listening yet.
            Err(status) if std::error::Error::source(&status).is_some() => None,
            response => Some(response),
        }
    });
    let status = response.await.unwrap().unwrap_err();
    assert_eq!(status.code(), Code::Unavailable, "{status}");
    assert!(status.message().contains(reason), "{status}");
    let watched = ExchangeClient::new(channel.clone()).watch(message(Method::Status)).await;
    let watched = watched.unwrap().into_inner().message().await.unwrap_err();
    assert_eq!(watched.code(), Code::Unavailable, "{watched}");
    let share = get_share(&channel, message(Method::Proof)).await.unwrap_err();
    assert_eq!(share.code(), Code::Unavailable, "{share}");
    assert!(share.message().contains(reason), "{share}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_node_killed_while_installing_a_snapshot_has_the_old_or_the_new_ledger() {
    let (mut cluster, people) = start_with_eager_purge(Settings::default()).await;
    let mut mails = Vec::new();
    for node in [0, 1, 2, 3] {
        mails.push(seal_and_open(&cluster, &people, node).await);
    }
    wait_for_purge(&cluster, &[0, 1, 2, 3]).await;
    let victim = (cluster.leader().await.unwrap() + 1) % 4;
    // Kill the process at each step, as soon as it has logged that step.
    for step in [
        "receiving a snapshot whose log a quorum has signed",
        "verified a snapshot",
        "the ledger (state machine) is restored",
        "serving",
    ] {
        cluster.stop(victim).await.unwrap();
        delete_ledger(&cluster, victim);
        let log_offset = cluster.log(victim).len();
        cluster.launch(victim).unwrap();
        let has_logged = async || cluster.log(victim).get(log_offset..)?.contains(step).then_some(());
        eventually(&format!("the log line {step:?}"), has_logged).await.unwrap();
        cluster.kill(victim).unwrap();
        cluster.launch(victim).unwrap();
        cluster.wait_ready(victim).await.unwrap();
        wait_for_catch_up(&cluster, victim, (victim + 1) % 4).await;
        for sealed in &mails {
            assert_has_proof(&cluster, victim, &people, sealed).await;
        }
    }
    // A node that was killed without losing anything recovers too.
    cluster.kill(victim).unwrap();
    cluster.launch(victim).unwrap();
    cluster.wait_ready(victim).await.unwrap();
    mails.push(seal_and_open(&cluster, &people, victim).await);
    assert_has_proof(&cluster, victim, &people, mails.last().unwrap()).await;
}
