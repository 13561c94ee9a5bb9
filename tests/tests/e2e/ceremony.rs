//! Tests the key ceremony (distributed key generation) with real processes, when members are killed, absent, excluded
//! or Byzantine.

mod false_completion;
mod rogue;

use std::collections::BTreeSet;
use std::time::Duration;

use ed25519_dalek::SigningKey;
use ed25519_dalek::pkcs8::DecodePrivateKey as _;
use fairpost_api::tls::{ChannelOptions, Credentials, ExpectedPeer, channel, client_config};
use fairpost_api::v1::ceremony_client::CeremonyClient;
use fairpost_api::v1::consensus_client::ConsensusClient;
use fairpost_api::v1::{
    CeremonyProgress, CeremonyStep, GetProgressRequest, GetTranscriptRequest, RaftMessage, ShareState,
    SubmitRequest,
};
use fairpost_node::config::Config;
use fairpost_node::key_ceremony::read_proposal;
use fairpost_ops::operator;
use fairpost_proto::bootstrap_proposal::Proposal;
use fairpost_proto::ids::{ClusterId, Protocol, Span, Verdict};
use fairpost_proto::key_ceremony::Message;
use fairpost_proto::os_rng;
use fairpost_proto::proposal_approval::ApprovedProposal;
use fairpost_tests::{
    Cluster, CommandOutput, Parties, Settings, ctl, eventually, open, prove, raft_group_request, run,
    test_mail, with_timeout,
};
use tonic::{Code, Request};

const HOUR: Span = Span::from_seconds(3600);
const CEREMONY_STEPS: [CeremonyStep; 5] = [
    CeremonyStep::Joining,
    CeremonyStep::Dealing,
    CeremonyStep::Reporting,
    CeremonyStep::Signing,
    CeremonyStep::Proving,
];

/// Creates a cluster that has no key yet, and starts the nodes in `running`, which then wait for the ceremony.
fn start_without_key(settings: Settings, running: &[usize]) -> Cluster {
    let mut cluster = Cluster::prepare(settings, &[]).unwrap();
    for node in running {
        cluster.launch(*node).unwrap();
    }
    cluster
}

/// Runs `fairpostctl key ceremony` with these additional arguments.
async fn ceremony(cluster: &Cluster, extra_args: &[&str]) -> CommandOutput {
    let folder = cluster.path().display().to_string();
    ctl(["key", "ceremony", "--dir", &folder]).args(extra_args).output().await.unwrap()
}

/// Runs `fairpostctl key ceremony` until it times out with an error that contains `expected`, and returns that error.
/// On a slow machine the command may time out at an earlier step, so it is retried.
async fn wait_for_ceremony_error(cluster: &Cluster, arguments: &[&str], expected: &str) -> String {
    let matching_error = async || {
        let output = Box::pin(ceremony(cluster, arguments)).await;
        assert_eq!(output.code, Some(75), "{}", output.err);
        output.err.contains(expected).then_some(output.err)
    };
    eventually(&format!("`key ceremony` to fail with {expected:?}"), matching_error).await.unwrap()
}

async fn progress(cluster: &Cluster, node: usize) -> Option<CeremonyProgress> {
    let mut client = CeremonyClient::new(cluster.operator_channel(node).ok()?);
    let mut request = tonic::Request::new(GetProgressRequest {});
    request.set_timeout(Duration::from_secs(2));
    Some(client.get_progress(request).await.ok()?.into_inner())
}

/// Asserts that the cluster has a single key, that the key shares of the `shareholders` work, and that these nodes have
/// deleted the ceremony's secrets.
async fn assert_key_works(cluster: &mut Cluster, shareholders: &[usize]) {
    cluster.trust = fairpost::trust::load(&cluster.path().join("cluster.trust")).unwrap();
    for node in shareholders {
        cluster.wait_ready(*node).await.unwrap();
        assert_eq!(cluster.status(*node).await.unwrap().share(), ShareState::Working);
        let data = Config::load(&cluster.nodes[*node].config).unwrap().data;
        let remaining_files: BTreeSet<_> = std::fs::read_dir(data.join("ceremony"))
            .unwrap()
            .map(|entry| entry.unwrap().file_name().to_string_lossy().into_owned())
            .collect();
        assert_eq!(remaining_files, BTreeSet::from(["transcript".to_owned()]), "node {node}");
        let transcript = data.join("ceremony/transcript").display().to_string();
        let trust = cluster.path().join("cluster.trust").display().to_string();
        ctl(["key", "verify", "--cluster", &trust, &transcript]).expect(0).await;
    }
    let people = Parties::new(cluster).unwrap();
    let mut sealed = people.seal(cluster, Protocol::Cmp2, HOUR).unwrap();
    let client = cluster.client(0).unwrap();
    assert_eq!(open(&client, &people, &mut sealed).await.unwrap(), test_mail());
    assert_eq!(prove(&client, &people, &mut sealed).await.unwrap().verdict, Verdict::Released);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn every_node_is_killed_at_every_step_and_the_ceremony_completes() {
    for victim in 0..4 {
        let mut killed = BTreeSet::new();
        // The test may miss a short step, and then runs another ceremony.
        for _ in 0..8 {
            killed.extend(kill_at_each_step(victim).await);
            if killed.len() == CEREMONY_STEPS.len() {
                break;
            }
        }
        assert_eq!(killed, CEREMONY_STEPS.iter().map(|step| *step as i32).collect(), "node {victim}");
    }
}

/// Runs a ceremony, and kills and restarts `victim` at each step that the test observes. Returns those steps.
async fn kill_at_each_step(victim: usize) -> BTreeSet<i32> {
    let mut cluster = start_without_key(Settings::default(), &[0, 1, 2, 3]);
    let mut killed = BTreeSet::new();
    let folder = cluster.path().display().to_string();
    let command = ctl(["key", "ceremony", "--dir", &folder]);
    let mut running = std::pin::pin!(with_timeout("the key ceremony", command.output()));
    let others: Vec<CeremonyClient<_>> = (0..4)
        .filter(|node| *node != victim)
        .map(|node| CeremonyClient::new(cluster.operator_channel(node).unwrap()))
        .collect();
    let mut pollers = others.iter().cycle();
    let output = loop {
        let mut client = pollers.next().unwrap().clone();
        let response = tokio::select! {
            output = &mut running => break output,
            response = client.get_progress(GetProgressRequest {}) => response,
        };
        let Ok(progress) = response.map(tonic::Response::into_inner) else { continue };
        let step = progress.step;
        if CEREMONY_STEPS.iter().any(|candidate| *candidate as i32 == step) && killed.insert(step) {
            cluster.kill(victim).unwrap();
            cluster.launch(victim).unwrap();
        }
    };
    let output = output.unwrap().unwrap();
    assert_eq!(output.code, Some(0), "{}\n{}", output.err, cluster.log(victim));
    assert_key_works(&mut cluster, &[0, 1, 2, 3]).await;
    killed
}

#[tokio::test(flavor = "multi_thread")]
async fn the_ceremony_waits_for_an_absent_member_and_names_it() {
    let mut cluster = start_without_key(Settings::default(), &[0, 1, 2]);
    let waiting = wait_for_ceremony_error(&cluster, &["--timeout", "3"], "waiting for 1 of n4 (join)").await;
    assert!(waiting.contains("n4 does not answer"), "{waiting}");
    // No node has a key share or a trust file yet.
    for node in &cluster.nodes[..3] {
        let config = Config::load(&node.config).unwrap();
        assert!(!config.share.exists() && !config.trust.exists());
    }
    let without = ceremony(&cluster, &["--without", "n4", "--again"]).await;
    assert_eq!(without.code, Some(1), "{}", without.err);
    assert!(without.err.contains("4"), "{}", without.err);
    cluster.launch(3).unwrap();
    let output = ceremony(&cluster, &[]).await;
    assert_eq!(output.code, Some(0), "{}", output.err);
    assert_key_works(&mut cluster, &[0, 1, 2, 3]).await;
    // Another run finds the existing key, and changes nothing.
    let before = std::fs::read(cluster.path().join("cluster.trust")).unwrap();
    let second_run = ceremony(&cluster, &["-o", "json"]).await;
    assert_eq!(second_run.code, Some(0), "{}", second_run.err);
    let report: serde_json::Value = serde_json::from_slice(&second_run.out).unwrap();
    assert_eq!(report["cluster"], cluster.trust.cluster().to_string());
    assert_eq!(report["members"][3]["finished"], true);
    assert_eq!(std::fs::read(cluster.path().join("cluster.trust")).unwrap(), before);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn another_proposal_replaces_a_waiting_ceremony() {
    let mut cluster = start_without_key(Settings::default(), &[0, 1, 2]);
    // The nodes store a later attempt of the old proposal than the attempt in which the new one gets its key.
    for arguments in [&["--timeout", "3"][..], &["--timeout", "3", "--again"]] {
        wait_for_ceremony_error(&cluster, arguments, "waiting for 1 of n4 (join)").await;
    }
    for node in 0..3 {
        cluster.stop(node).await.unwrap();
    }
    let path = cluster.path().join("cluster.proposal");
    let draft = read_proposal(&path).unwrap().proposal().draft().clone();
    let mut approved = ApprovedProposal::new(Proposal::new("another", draft).unwrap());
    let key = operator::read_key(&cluster.path().join("operator/operator.key")).unwrap();
    approved.approve(&key).unwrap();
    std::fs::write(&path, fairpost_ops::bootstrap_proposal::text(&approved)).unwrap();
    cluster.launch_each(0..4).unwrap();
    let output = ceremony(&cluster, &["-o", "json"]).await;
    assert_eq!(output.code, Some(0), "{}\n{}", output.err, cluster.log(0));
    let report: serde_json::Value = serde_json::from_slice(&output.out).unwrap();
    assert_eq!(report["proposal"], approved.proposal().digest().to_string());
    assert!(cluster.log(0).contains("the cluster proposal was replaced"), "{}", cluster.log(0));
    assert_key_works(&mut cluster, &[0, 1, 2, 3]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn where_a_member_is_excluded_it_serves_without_a_share() {
    // q + f = 5 of 6.
    let mut cluster = start_without_key(Settings { nodes: 6, ..Settings::default() }, &[0, 1, 2, 3, 4]);
    eventually("n1 to report its ceremony progress", async || progress(&cluster, 0).await).await.unwrap();
    // n6 claims that there is a key already.
    let rogue = false_completion::FalseCompleter::start(&cluster, 5).await;
    wait_for_ceremony_error(&cluster, &["--timeout", "3"], "transcript from n6 is invalid").await;
    let output = ceremony(&cluster, &["--again", "--without", "n6"]).await;
    assert_eq!(output.code, Some(0), "{}", output.err);
    rogue.stop().await;
    let stdout = String::from_utf8(output.out).unwrap();
    assert!(stdout.contains("n6          did not participate"), "{stdout}");
    assert_key_works(&mut cluster, &[0, 1, 2, 3, 4]).await;

    // The excluded node fetches the transcript and follows the leader, but signs nothing.
    cluster.launch(5).unwrap();
    let closed = eventually("n6 to follow a leader with its share closed", async || {
        let status = cluster.status(5).await.ok()?;
        (status.share() == ShareState::Closed && !status.leader.is_empty()).then_some(status)
    });
    let status = closed.await.unwrap();
    assert!(
        !status.ready && status.not_ready_because.contains("generated without this server"),
        "{status:?}"
    );
    assert!(!Config::load(&cluster.nodes[5].config).unwrap().share.exists());
    let config = cluster.nodes[5].config.display().to_string();
    let run_on_excluded =
        async |words: &str| ctl(words.split(' ').chain(["--config", &config])).output().await.unwrap();
    for (words, expected) in
        [("config validate", "it has no key share"), ("cert renew", "created a new certificate")]
    {
        let output = run_on_excluded(words).await;
        assert!(
            output.code == Some(0) && String::from_utf8_lossy(&output.out).contains(expected),
            "{output:?}"
        );
    }
    let doctor: serde_json::Value =
        serde_json::from_slice(&run_on_excluded("doctor -o json").await.out).unwrap();
    let level = |check: &str| {
        let mut checks = doctor["checks"].as_array().unwrap().iter();
        checks.find(|entry| entry["check"] == check).unwrap()["level"].clone()
    };
    assert_eq!([level("configuration"), level("share")], ["ok", "warning"], "{doctor}");
    assert_key_works(&mut cluster, &[0, 1, 2, 3, 4]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn a_node_that_missed_the_end_fetches_the_result_from_a_peer() {
    let mut cluster = start_without_key(Settings::default(), &[0, 1, 2, 3]);
    let output = ceremony(&cluster, &[]).await;
    assert_eq!(output.code, Some(0), "{}", output.err);
    assert_key_works(&mut cluster, &[0, 1, 2, 3]).await;
    // As after a crash between the transcript and the trust file.
    cluster.stop(2).await.unwrap();
    let config = Config::load(&cluster.nodes[2].config).unwrap();
    let trust = std::fs::read(&config.trust).unwrap();
    std::fs::remove_file(&config.trust).unwrap();
    std::fs::write(config.data.join("ceremony/kept"), b"what a crash left").unwrap();
    cluster.launch(2).unwrap();
    cluster.wait_ready(2).await.unwrap();
    assert_eq!(std::fs::read(&config.trust).unwrap(), trust);
    assert!(!config.data.join("ceremony/kept").exists());
    // As after a crash before the transcript was stored: the node fetches it from a peer, and keeps its share.
    cluster.stop(2).await.unwrap();
    std::fs::remove_file(config.data.join("ceremony/transcript")).unwrap();
    let share = std::fs::read(&config.share).unwrap();
    cluster.launch(2).unwrap();
    eventually("the transcript from a peer", async || {
        config.data.join("ceremony/transcript").exists().then_some(())
    })
    .await
    .unwrap();
    assert_eq!(std::fs::read(&config.share).unwrap(), share, "its share stays");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_ceremony_admits_only_its_members_and_operators() {
    let cluster = start_without_key(Settings::default(), &[0]);
    eventually("n1 to report its ceremony progress", async || progress(&cluster, 0).await).await.unwrap();
    let approved = read_proposal(&cluster.path().join("cluster.proposal")).unwrap();
    let member = &approved.proposal().members()[0];
    let stranger = Credentials::generate(&SigningKey::generate(&mut os_rng()), &[], fairpost::now()).unwrap();
    for (credentials, code) in [(None, Code::Unauthenticated), (Some(&stranger), Code::PermissionDenied)] {
        let config = client_config(ExpectedPeer::Identity(member.identity), credentials).unwrap();
        let node = channel(&member.address.parse().unwrap(), config, ChannelOptions::default());
        let mut ceremony = CeremonyClient::new(node.clone());
        let group = ClusterId::new(*approved.proposal().digest().as_bytes());
        let vote = raft_group_request(group, RaftMessage::default());
        let errors = [
            ceremony.submit(SubmitRequest::default()).await.err(),
            ceremony.get_progress(GetProgressRequest {}).await.err(),
            ceremony.get_transcript(GetTranscriptRequest {}).await.err(),
            ConsensusClient::new(node).vote(vote).await.err(),
        ];
        for error in errors {
            assert_eq!(error.expect("the call is refused").code(), code);
        }
    }
    // A member is admitted, but only with messages for this ceremony's Raft group.
    let pem = std::fs::read_to_string(Config::load(&cluster.nodes[1].config).unwrap().identity).unwrap();
    let identity = SigningKey::from_pkcs8_pem(&pem).unwrap();
    let credentials = Credentials::generate(&identity, &[], fairpost::now()).unwrap();
    let config = client_config(ExpectedPeer::Identity(member.identity), Some(&credentials)).unwrap();
    let node = channel(&member.address.parse().unwrap(), config, ChannelOptions::default());
    let group = ClusterId::new(*approved.proposal().digest().as_bytes());
    for (vote, code) in [
        (raft_group_request(group, RaftMessage::default()), Code::InvalidArgument),
        (raft_group_request(ClusterId::new([7; 32]), RaftMessage::default()), Code::FailedPrecondition),
        (Request::new(RaftMessage::default()), Code::FailedPrecondition),
    ] {
        assert_eq!(ConsensusClient::new(node.clone()).vote(vote).await.unwrap_err().code(), code);
    }
    // An operator gets a specific error for an invalid message.
    let mut operator = CeremonyClient::new(cluster.operator_channel(0).unwrap());
    let message = vec![0; Message::MAX_BYTES + 1];
    let large = operator.submit(SubmitRequest { message, passed_on: false }).await.unwrap_err();
    assert_eq!(large.code(), Code::InvalidArgument, "{large}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proposal_that_is_not_approved_starts_nothing() {
    let cluster = start_without_key(Settings::default(), &[]);
    let proposal = cluster.path().join("cluster.proposal");
    let approved = read_proposal(&proposal).unwrap();
    let unapproved = fairpost_proto::proposal_approval::ApprovedProposal::new(approved.proposal().clone());
    std::fs::write(&proposal, fairpost_ops::bootstrap_proposal::text(&unapproved)).unwrap();
    let config = cluster.nodes[0].config.display().to_string();
    let output = run("fairpostd", ["run", "--config", &config], b"").await.unwrap();
    assert_eq!(output.code, Some(1), "{}", output.err);
    assert!(output.err.contains("0 of the proposal's operators approved it, but 1"), "{}", output.err);
    std::fs::remove_file(&proposal).unwrap();
    let output = run("fairpostd", ["run", "--config", &config], b"").await.unwrap();
    assert_eq!(output.code, Some(1), "{}", output.err);
    assert!(
        output.err.contains("neither a trust file at") && output.err.contains("key ceremony"),
        "{}",
        output.err
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_lost_its_data_is_reported() {
    let mut cluster =
        Cluster::start(Settings { nodes: 2, skew_millis: 1000, ..Settings::default() }).await.unwrap();
    let card = cluster.start_new_server("n3").await.unwrap().display().to_string();
    cluster.reconfigure(&["member", "add", &card]).await.unwrap();
    cluster.wait_each_ready([1, 2]).await.unwrap();
    let lose_data = |cluster: &mut Cluster, node: usize| {
        cluster.kill(node).unwrap();
        let config = Config::load(&cluster.nodes[node].config).unwrap();
        std::fs::remove_dir_all(&config.data).unwrap();
        let _ = std::fs::remove_file(&config.share);
        // The first members share the operator's trust file.
        if config.joins.is_some() {
            std::fs::remove_file(&config.trust).unwrap();
        }
        cluster.launch(node).unwrap();
    };
    let wait_for_message = async |cluster: &Cluster, command: &str, expected: &str| {
        let has_message = async || {
            let output = cluster.ctl(command).await.ok()?;
            let text = String::from_utf8_lossy(&output.out).into_owned() + &output.err;
            assert!(!text.contains("its version"), "{text}");
            text.contains(expected).then_some(())
        };
        eventually(&format!("the expected message from `{command}`"), has_message).await.unwrap();
    };
    lose_data(&mut cluster, 1);
    let no_data = "it has no data, and waits for a first key ceremony. If the cluster has its key already, \
        replace this member";
    for command in ["status", "health", "storage status"] {
        wait_for_message(&cluster, command, no_data).await;
    }
    let refused = ceremony(&cluster, &[]).await;
    assert!(refused.code == Some(1) && refused.err.contains("has its key already"), "{refused:?}");
    lose_data(&mut cluster, 2);
    wait_for_message(
        &cluster,
        "status",
        "n3 does not answer: it has no data, and waits for a reconfiguration",
    )
    .await;
}
