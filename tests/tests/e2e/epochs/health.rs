//! Tests that `health` names what keeps ready servers from deciding new mails, or could give a mail a second verdict.

use std::fs;

use fairpost_api::v1::epochs_client::EpochsClient;
use fairpost_tests::{Cluster, Parties, Settings, ctl, eventually};

use super::{approved_refresh, end_request, reshare};
use crate::helpers::{path_string, seal_and_open};

/// Waits until `command` exits with `code` and prints `expected`.
async fn wait_for_output_with(cluster: &Cluster, command: &str, code: i32, expected: &str) {
    let mut stdout = String::new();
    let awaited = format!("`{command}` to print {expected:?}");
    let result = eventually(&awaited, async || {
        let output = cluster.ctl(command).await.ok()?;
        stdout = String::from_utf8(output.out).unwrap();
        (output.code == Some(code) && stdout.contains(expected)).then_some(())
    });
    let result = Box::pin(result).await;
    println!("{stdout}");
    result.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn unreadable_epochs_are_logged_and_searched_again() {
    let mut cluster = Cluster::start(Settings { nodes: 1, ..Settings::default() }).await.unwrap();
    cluster.stop(0).await.unwrap();
    // A link to itself cannot be read, even by root.
    std::os::unix::fs::symlink("epochs", cluster.data_directory(0).join("epochs")).unwrap();
    cluster.launch(0).unwrap();
    cluster.wait_ready(0).await.unwrap();
    let has_retried = async || cluster.log(0).matches("keeping the known ones").nth(1).map(drop);
    eventually("a second search for epochs", has_retried).await.unwrap();
    seal_and_open(&cluster, &Parties::new(&cluster).unwrap(), 0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn a_half_signed_change_is_no_quorum() {
    let cluster = Cluster::start(Settings { skew_millis: 1000, ..Settings::default() }).await.unwrap();
    let change = approved_refresh(&cluster).await;
    let shares = reshare(&cluster, &change).await;
    let server = |node| EpochsClient::new(cluster.operator_channel(node).unwrap());
    for node in 0..2 {
        let change = change.change().digest().as_bytes().to_vec();
        server(node).cancel_change(fairpost_api::v1::CancelChangeRequest { change }).await.unwrap();
    }
    for node in 2..4 {
        server(node).end_epoch(end_request(&cluster, &change, &shares, fairpost::now())).await.unwrap();
    }
    let cause = "n3 votes on no new mails, because it has signed the end of its epoch";
    wait_for_output_with(&cluster, "health", 3, cause).await;
    wait_for_output_with(&cluster, "status", 3, "2 usable; 1 missing").await;
    let doctor = cluster.ctl("doctor").await.unwrap();
    assert!(doctor.code != Some(0) && String::from_utf8_lossy(&doctor.out).contains(cause), "{doctor:?}");
    let is_exported = async || {
        let metrics = cluster.metrics(2).await.ok()?;
        let lines = ["fairpost_ready 1", "fairpost_signing 0", "fairpost_conditions{kind=\"not-voting\"} 1"];
        lines.iter().all(|line| metrics.lines().any(|found| found == *line)).then_some(())
    };
    eventually("n3's metrics to show that it is ready but does not vote", is_exported).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_returning_old_server_raises_an_alarm() {
    let mut old = Cluster::start(Settings { skew_millis: 1000, ..Settings::default() }).await.unwrap();
    seal_and_open(&old, &Parties::new(&old).unwrap(), 0).await;
    (0..4).for_each(|node| old.kill(node).unwrap());
    let mut next = old.prepare_recovery_from_disks(&["n1", "n2", "n3", "n5"]).await.unwrap();
    next.launch_each(0..4).unwrap();
    let applied = old.apply_change(&mut next).await.unwrap();
    assert_eq!(applied.code, Some(0), "{applied:?}");
    let is_quiet = async || (!next.status_report().await?.to_string().contains("old-servers")).then_some(());
    assert_eq!(is_quiet().await, Some(()));

    let certificate = next.path().join("sender.crt");
    fs::write(&certificate, &Parties::new(&old).unwrap().sender.chain().unwrap().certificates()[0]).unwrap();
    let revoked = ctl(["cert", "revoke", "--dir", &path_string(&next.path()), &path_string(&certificate)])
        .expect(0)
        .await;
    assert!(!revoked.contains("epoch 0"), "{revoked}");

    let share = old.nodes[3].config.with_file_name("share.toml");
    let share_before = fs::read(&share).unwrap();
    for knows_new_trust in [false, true] {
        if knows_new_trust {
            let trust = fairpost_node::config::Config::load(&old.nodes[3].config).unwrap().trust;
            fs::copy(next.path().join("cluster.trust"), trust).unwrap();
        }
        old.launch(3).unwrap();
        wait_for_output_with(&next, "health", 2, "the old server n4 at 127.0.0.1:").await;
        old.kill(3).unwrap();
        Box::pin(eventually("the alarm's end", is_quiet)).await.unwrap();
    }
    assert_eq!(fs::read(&share).unwrap(), share_before);
}

/// These tests need libfaketime.
mod system {
    use fairpost_proto::ids::{Protocol, Span, Verdict};
    use fairpost_proto::request::Method;
    use fairpost_tests::fault_injection::Clock;
    use fairpost_tests::{call, certified_identity, prove, request, sign_request, wait_for_epoch_start};

    use super::*;

    const DAY: u64 = 86_400;

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "system: needs libfaketime"]
    async fn wrong_clocks_erase_nothing_and_are_named() {
        let settings = Settings { skew_millis: 2000, retention_seconds: 100 * DAY, ..Settings::default() };
        let mut cluster = Cluster::create(settings).unwrap();
        let clock = Clock::create(&cluster.path().join("clock")).unwrap();
        for node in 0..4 {
            cluster.nodes[node].set_wrapper([""; 0], clock.environment());
            cluster.launch(node).unwrap();
        }
        cluster.wait_healthy().await.unwrap();
        let person =
            |address| certified_identity(&cluster.ca_directory(), address, 365, fairpost::now()).unwrap();
        let people = Parties { sender: person("anna@example.org"), recipient: person("ben@example.org") };
        // One mail in the history, and one in the ledger.
        let archived = seal_and_open(&cluster, &people, 0).await;
        wait_for_epoch_start(&cluster.reconfigure(&["key", "refresh"]).await.unwrap()).await;
        cluster.wait_healthy().await.unwrap();
        let mut mails = [archived, seal_and_open(&cluster, &people, 0).await];
        let pending = people.seal(&cluster, Protocol::Cmp2, Span::from_seconds(3600)).unwrap();

        let leap = Span::from_seconds(200 * DAY);
        clock.set_offset(leap.millis().try_into().unwrap()).unwrap();
        let expired = async || {
            let mut status_request = request(cluster.trust.cluster(), Method::Status, pending.nro(), None);
            status_request.time = status_request.time.plus(leap);
            let message = sign_request(&people.sender, status_request, pending.nro().bytes(), None).unwrap();
            let outcome = call(&cluster.channel(0).unwrap(), Method::Status, message).await.ok()?;
            (!outcome.token.is_empty()).then_some(())
        };
        Box::pin(eventually("an expiry", expired)).await.unwrap();
        cluster.kill(0).unwrap();
        cluster.launch(0).unwrap();
        let has_run = async || (cluster.status(0).await.ok()?.uptime_seconds > 4).then_some(());
        eventually("several passes of retention", has_run).await.unwrap();
        wait_for_output_with(&cluster, "status", 2, "ahead of this machine's").await;

        clock.set_offset(0).unwrap();
        wait_for_output_with(&cluster, "health", 3, "because its log is dated").await;
        wait_for_epoch_start(&cluster.reconfigure(&["key", "refresh"]).await.unwrap()).await;
        cluster.wait_healthy().await.unwrap();
        seal_and_open(&cluster, &people, 0).await;
        let client = cluster.client(0).unwrap();
        for mail in &mut mails {
            assert_eq!(prove(&client, &people, mail).await.unwrap().verdict, Verdict::Released);
        }
        for node in 0..4 {
            assert!(cluster.metrics(node).await.unwrap().contains("\nfairpost_evidence_dropped_total 0\n"));
        }
        assert_eq!(client.redeem(&people.recipient, &pending).await.unwrap().verdict, Verdict::Expired);
    }
}
