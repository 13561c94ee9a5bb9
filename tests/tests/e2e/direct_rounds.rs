//! Direct rounds in clusters without an attacker: when the log is dead, and that they are not used otherwise.

use std::fs;
use std::time::Instant;

use fairpost::SealedMail;
use fairpost_api::v1::State;
use fairpost_node::store::DatabaseKind;
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_tests::{Cluster, Parties, Settings, ctl, eventually, get_proof, open, prove, test_mail};
use serde_json::Value;
use tonic_health::pb::health_check_response::ServingStatus;

use crate::epochs::revocations::{assert_rejected, revoke_sender_in};
use crate::helpers::seal_and_open;

mod stalled_replies;
mod system;

const HOUR: Span = Span::from_seconds(3600);

/// Deletes one database of a stopped node.
fn delete_database(cluster: &Cluster, node: usize, database: DatabaseKind) {
    fs::remove_dir_all(cluster.data_directory(node).join(database.name())).unwrap();
}

/// Starts a cluster in which nobody can be elected: the leader and one follower have lost their Raft logs.
async fn start_without_leader(settings: Settings) -> (Cluster, Parties) {
    let mut cluster = Cluster::start(settings).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    seal_and_open(&cluster, &people, 0).await;
    let leader = cluster.leader().await.unwrap();
    let victims = [(leader + 1) % 4, leader];
    victims.into_iter().for_each(|node| cluster.kill(node).unwrap());
    for node in victims {
        delete_database(&cluster, node, DatabaseKind::Log);
        cluster.launch(node).unwrap();
    }
    (cluster, people)
}

/// Waits until this node alone serves the proof.
async fn wait_for_proof(cluster: &Cluster, node: usize, people: &Parties, sealed: &SealedMail) -> State {
    let (channel, id) = (cluster.channel(node).unwrap(), cluster.trust.cluster());
    let proof = async || get_proof(&channel, id, &people.sender, sealed.nro()).await.ok();
    eventually("a node's proof", proof).await.unwrap().state()
}

/// Asserts what probes and commands say of a cluster without a leader, which has one direct verdict.
async fn assert_reports_show_slow_service(cluster: &Cluster) {
    let run = async |line: &str| {
        let output = cluster.ctl(line).await.unwrap();
        (output.code, format!("{}{}", String::from_utf8_lossy(&output.out), output.err))
    };
    let all_ready = async || Some(run("health").await).filter(|(_, line)| line.contains("4 of 4 ready"));
    let (code, line) = eventually("four ready servers", all_ready).await.unwrap();
    assert!(code == Some(2) && line.starts_with("degraded") && line.contains("key refresh"), "{line}");
    for node in 0..4 {
        assert_eq!(cluster.health(node, "").await.unwrap(), ServingStatus::Serving);
    }
    let metrics = cluster.metrics(0).await.unwrap();
    let slow_requests = "fairpost_release_seconds_sum{stage=\"whole\"} ";
    let seconds = metrics.lines().find_map(|line| line.strip_prefix(slow_requests)?.parse::<f64>().ok());
    assert!(seconds > Some(2.5), "the attempt that the client has ended after 3 s counts: {seconds:?}");
    let (_, findings) = run("doctor").await;
    assert!(findings.contains("direct rounds") && !findings.contains("lost quorum"), "{findings}");
    let (_, listing) = run("exchange list").await;
    assert!(listing.contains("not listed: 1 decided outside the log"), "{listing}");
    let started_at = Instant::now();
    let lock = async { (run("share close --member n1").await, started_at.elapsed()) };
    let (drain, (lock, lock_wait)) = tokio::join!(run("member drain n1"), lock);
    assert!(lock_wait.as_secs() >= 20, "`share close` waits for the others as long as `--timeout` says");
    for (code, refusal) in [drain, lock] {
        assert!(code == Some(2) && refusal.contains("nothing was done"), "{refusal}");
    }

    let backup = cluster.path().join("backup").display().to_string();
    let (code, saved) = run(&format!("backup save {backup}")).await;
    assert_eq!(code, Some(0), "{saved}");
    let trust_file = cluster.path().join("cluster.trust");
    let verify = ctl(["backup", "verify", &backup, "-o", "json", "--cluster"]).args([trust_file]);
    let report: Value = serde_json::from_slice(&verify.stdout().await.unwrap()).unwrap();
    let page: Value =
        serde_json::from_slice(&cluster.ctl("exchange list -o json").await.unwrap().out).unwrap();
    let (backup_time, log_time) =
        (report["epochs"][0]["time"].as_str(), page["exchanges"][0]["recorded"].as_str());
    assert!(backup_time > log_time && log_time.is_some(), "the direct verdict dates the backup: {report:#}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_without_leader_opens_and_revokes() {
    let (mut cluster, people) = start_without_leader(Settings::default()).await;
    let (client, mut sealed) =
        (cluster.client(0).unwrap(), people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap());
    let revoked_people = Parties::new(&cluster).unwrap();
    let revocation = async {
        for node in 0..4 {
            eventually("a node's start", async || cluster.status(node).await.ok()).await.unwrap();
        }
        revoke_sender_in(&cluster, 0, &revoked_people).await;
    };
    let (opened, ()) = tokio::join!(open(&client, &people, &mut sealed), revocation);
    assert_eq!(opened.unwrap(), test_mail());
    assert_eq!(prove(&client, &people, &mut sealed).await.unwrap().verdict, Verdict::Released);
    for node in 0..4 {
        assert_eq!(wait_for_proof(&cluster, node, &people, &sealed).await, State::Released);
        assert_rejected(&cluster, node, &revoked_people).await;
        assert_eq!(
            cluster.status(node).await.unwrap().evidence_log_size,
            1,
            "the log has only the first mail"
        );
    }
    assert_eq!(cluster.direct_verdict_count(), 1);
    let mut counters = Vec::new();
    for node in 0..4 {
        counters.push(cluster.metrics(node).await.unwrap().contains("\nfairpost_direct_verdicts_total 1\n"));
    }
    assert!(counters.contains(&true));
    assert_reports_show_slow_service(&cluster).await;
    let listing = cluster.ctl("cert revocations -o json").await.unwrap();
    let listing: serde_json::Value = serde_json::from_slice(&listing.out).unwrap();
    assert_eq!(listing["revocations"].as_array().unwrap().len(), 1, "{listing:#}");

    [2, 3].into_iter().for_each(|node| cluster.kill(node).unwrap());
    let is_not_serving =
        async || cluster.health(0, "").await.ok().filter(|status| *status == ServingStatus::NotServing);
    eventually("n1 to stop serving without a quorum", is_not_serving).await.unwrap();
}
