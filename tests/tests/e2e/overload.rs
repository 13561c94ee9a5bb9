//! Tests a cluster under overload, outages and frozen processes, without a Byzantine member.

use std::time::Duration;

use fairpost::SealedMail;
use fairpost::identity::Identity;
use fairpost_api::tls::{self, ChannelOptions, ExpectedPeer};
use fairpost_api::v1::State;
use fairpost_proto::evidence::{MailReference, Nrr};
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_proto::request::Method;
use fairpost_tests::{
    Cluster, Parties, Settings, call, eventually, get_proof, open, request, sign_request, wait_for_proofs,
};
use futures::future::join_all;
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::sleep;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use crate::helpers::create_parties;

const HOUR: Span = Span::from_seconds(3600);

/// Sums the samples whose names begin with `name`. `None` if the node does not answer.
async fn metric(cluster: &Cluster, node: usize, name: &str) -> Option<f64> {
    let metrics = cluster.metrics(node).await.ok()?;
    let samples = metrics.lines().filter(|line| line.starts_with(name));
    Some(samples.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum())
}

async fn wait_for_metric(cluster: &Cluster, node: usize, name: &str, condition: impl Fn(f64) -> bool) {
    eventually(&format!("the expected value of {name}"), async || {
        condition(metric(cluster, node, name).await?).then_some(())
    })
    .await
    .unwrap();
}

/// A connection to node 0 whose requests outlast the outage, however slow the machine is.
fn channel_without_timeout(cluster: &Cluster) -> Channel {
    let member = &cluster.trust.view().members()[0];
    let config = tls::client_config(ExpectedPeer::Identity(member.identity), None).unwrap();
    let options = ChannelOptions { request_timeout: None, ..ChannelOptions::default() };
    tls::channel(&member.address.parse().unwrap(), config, options)
}

/// One attempt, without the SDK's retries.
async fn redeem_once(
    cluster: &Cluster,
    node: &Channel,
    recipient: &Identity,
    mail: &SealedMail,
) -> Result<State, Status> {
    let receipt = recipient.sign(Nrr(MailReference::to(mail.nro()))).unwrap().bytes().to_vec();
    let payload = request(cluster.trust.cluster(), Method::Redeem, mail.nro(), Some(&receipt));
    let message = sign_request(recipient, payload, mail.nro().bytes(), Some(&receipt)).unwrap();
    call(node, Method::Redeem, message).await.map(|outcome| outcome.state())
}

async fn assert_no_recovery_or_blame(cluster: &Cluster) {
    assert_eq!(cluster.direct_verdict_count(), 0);
    for node in 0..4 {
        eventually("the node's answer to the status call", async || cluster.status(node).await.ok())
            .await
            .unwrap();
        for name in ["fairpost_convicted", "fairpost_blamed", "fairpost_forks_total"] {
            assert_eq!(metric(cluster, node, name).await, Some(0.0), "{name}\n{}", cluster.log(node));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn an_outage_under_load_sheds_and_recovers() {
    survive_outage_under_load(Settings::default()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn an_outage_of_the_log_alone_shrinks_the_window() {
    survive_outage_under_load(Settings::log_only()).await;
}

async fn survive_outage_under_load(settings: Settings) {
    let mut cluster = Cluster::create(settings).unwrap();
    // Admitted requests keep their slots for the whole outage.
    cluster.edit_limits(|limits| limits.request_millis = 600_000).unwrap();
    cluster.launch_each(0..4).unwrap();
    cluster.wait_each_ready(0..4).await.unwrap();
    let (all_parties, client) = (create_parties(&cluster, 100), cluster.client(0).unwrap());
    let (people, channel) = (&all_parties[0], channel_without_timeout(&cluster));
    let mut stored = people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();
    open(&client, people, &mut stored).await.unwrap();
    wait_for_proofs(&cluster, 0, 1).await.unwrap();
    let mails: Vec<_> =
        all_parties.iter().map(|pair| (pair, pair.seal(&cluster, Protocol::Cmp2, HOUR).unwrap())).collect();

    [2, 3].into_iter().for_each(|node| cluster.signal(node, "STOP").unwrap());
    {
        let attempts =
            mails.iter().map(|(pair, mail)| redeem_once(&cluster, &channel, &pair.recipient, mail));
        let mut attempts: FuturesUnordered<_> = attempts.collect();
        let shed = attempts.next().await.unwrap().unwrap_err();
        assert_eq!(shed.code(), Code::ResourceExhausted, "{shed}");
        assert!(shed.get_details_retry_info().and_then(|info| info.retry_delay).is_some(), "{shed:?}");
        let outage = async {
            wait_for_metric(&cluster, 0, "fairpost_standstill_seconds", |seconds| seconds >= 15.0).await;
            // With direct rounds, requests skip the window by now, and wait for their drivers.
            if settings.is_log_only {
                let retry =
                    redeem_once(&cluster, &channel, &people.recipient, &mails[0].1).await.unwrap_err();
                assert!(retry.message().starts_with("this server is overloaded"), "{retry}");
                wait_for_metric(&cluster, 0, "fairpost_admission_window", |window| window < 64.0).await;
            }
            let id = cluster.trust.cluster();
            get_proof(&channel, id, &people.sender, stored.nro()).await.expect("stored proofs are not shed");
            let retry = redeem_once(&cluster, &channel, &people.recipient, &stored).await;
            assert_eq!(retry.expect("stored verdicts are not shed"), State::Released);
        };
        tokio::select! {
            () = outage => {}
            _ = attempts.count() => panic!("nothing was admitted"),
        }
    }
    [2, 3].into_iter().for_each(|node| cluster.signal(node, "CONT").unwrap());

    for outcome in join_all(mails.iter().map(|(pair, mail)| client.redeem(&pair.recipient, mail))).await {
        assert_eq!(outcome.unwrap().verdict, Verdict::Released);
    }
    assert_no_recovery_or_blame(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn a_flood_is_shed_before_admission() {
    // With direct rounds, the flood would skip the window after 15 s, which a slow machine may need.
    let mut cluster = Cluster::create(Settings::log_only()).unwrap();
    cluster.edit_limits(|limits| limits.request_millis = 600_000).unwrap();
    cluster.launch_each(0..4).unwrap();
    cluster.wait_each_ready(0..4).await.unwrap();
    let (all_parties, channel) = (create_parties(&cluster, 200), channel_without_timeout(&cluster));
    let seal = |pair: &Parties, lifetime| pair.seal(&cluster, Protocol::Cmp2, lifetime).unwrap();
    let (people, mut stored) = (&all_parties[0], seal(&all_parties[0], HOUR));
    open(&cluster.client(0).unwrap(), people, &mut stored).await.unwrap();
    wait_for_proofs(&cluster, 0, 1).await.unwrap();
    let mails: Vec<_> = all_parties.iter().map(|pair| (pair, seal(pair, HOUR))).collect();

    // Without a quorum the admitted requests keep the window full, however fast the machine is.
    [2, 3].into_iter().for_each(|node| cluster.signal(node, "STOP").unwrap());
    let flood = mails.iter().map(async |(pair, mail)| {
        loop {
            let shed = redeem_once(&cluster, &channel, &pair.recipient, mail).await.unwrap_err();
            assert_eq!(shed.code(), Code::ResourceExhausted, "{shed}");
            assert!(shed.get_details_retry_info().and_then(|info| info.retry_delay).is_some(), "{shed:?}");
        }
    });
    let checks = async {
        wait_for_metric(&cluster, 0, "fairpost_grpc_early_rejections_total", |count| count >= 1000.0).await;
        let shed_counter =
            r#"fairpost_grpc_requests_total{service="Exchange",method="Redeem",code="resource_exhausted"}"#;
        wait_for_metric(&cluster, 0, shed_counter, |count| count >= 1000.0).await;
        get_proof(&channel, cluster.trust.cluster(), &people.sender, stored.nro()).await.unwrap();
        let retry = redeem_once(&cluster, &channel, &people.recipient, &stored).await;
        assert_eq!(retry.expect("a stored verdict on the flooded connection"), State::Released);
    };
    tokio::select! {
        () = checks => {}
        _ = join_all(flood) => {}
    }
    [2, 3].into_iter().for_each(|node| cluster.signal(node, "CONT").unwrap());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn frozen_servers_back_off_and_decide() {
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let (people, client) = (Parties::new(&cluster).unwrap(), cluster.client(0).unwrap());
    let mut mails: Vec<_> = (0..3).map(|_| people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap()).collect();
    let opening = async {
        for mail in &mut mails {
            open(&client, &people, mail).await.unwrap();
        }
    };
    let freezing = async {
        for turn in 0..4 {
            // Stop two nodes at a time, for longer than the configured election timeout.
            let frozen = [turn % 4, (turn + 1) % 4];
            frozen.into_iter().for_each(|node| cluster.signal(node, "STOP").unwrap());
            sleep(Duration::from_millis(1200)).await;
            frozen.into_iter().for_each(|node| cluster.signal(node, "CONT").unwrap());
            sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::join!(opening, freezing);
    let backed_off = async || {
        let timeouts =
            join_all((0..4).map(|node| metric(&cluster, node, "fairpost_election_timeout_seconds"))).await;
        timeouts.into_iter().flatten().any(|seconds| seconds > 1.0).then_some(())
    };
    eventually("a longer election timeout", backed_off).await.unwrap();
    assert_no_recovery_or_blame(&cluster).await;
}

#[cfg(target_env = "gnu")]
#[tokio::test(flavor = "multi_thread")]
async fn a_server_limits_its_malloc_arenas() {
    let cluster = Cluster::start(Settings::default()).await.unwrap();
    let read_proc_file =
        |file| std::fs::read(format!("/proc/{}/{file}", cluster.process_id(0).unwrap())).unwrap();
    let environment = read_proc_file("environ");
    assert!(environment.split(|byte| *byte == 0).any(|variable| variable.starts_with(b"MALLOC_ARENA_MAX=")));
    assert_eq!(read_proc_file("comm"), b"fairpostd\n");
}
