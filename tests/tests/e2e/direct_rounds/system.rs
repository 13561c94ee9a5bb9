//! The life of a direct verdict, and the way back to the log. Each test waits at least 15 s for one.

use std::time::Duration;

use fairpost::client::{Client, Event, Options};
use fairpost_api::v1::admin_client::AdminClient;
use fairpost_api::v1::{SetDrainedRequest, StepDownRequest};
use fairpost_tests::{certified_identity, wait_for_epoch_start};
use futures::future::join_all;

use super::*;
use crate::helpers::{OperatorShell, create_parties, path_string};
use crate::retention::{PARTY_NAMES, files_with_names};

/// Makes each leader step down for ten minutes, until nobody is left.
async fn suspend_log(cluster: &Cluster) {
    let mut candidates = vec![0, 1, 2, 3];
    while !candidates.is_empty() {
        let step_down = async || {
            for node in &candidates {
                let mut admin = AdminClient::new(cluster.operator_channel(*node).unwrap());
                if admin.step_down(StepDownRequest { rest_millis: 600_000 }).await.is_ok() {
                    return Some(*node);
                }
            }
            None
        };
        let former_leader = eventually("a leader that steps down", step_down).await.unwrap();
        candidates.retain(|node| *node != former_leader);
    }
}

async fn resume_log(cluster: &Cluster) {
    for node in 0..4 {
        let mut admin = AdminClient::new(cluster.operator_channel(node).unwrap());
        admin.set_drained(SetDrainedRequest { drained: false }).await.unwrap();
    }
    cluster.leader().await.unwrap();
}

async fn json(shell: &OperatorShell, command: &str) -> Value {
    let output = shell.run(&format!("{command} --dir % -o json")).await;
    serde_json::from_slice(&output.out).unwrap_or_else(|_| panic!("{command}: {output:?}"))
}

/// Asserts that each node alone serves the proof.
async fn assert_proved_everywhere(cluster: &Cluster, people: &Parties, sealed: &mut SealedMail) {
    for node in 0..4 {
        assert_eq!(wait_for_proof(cluster, node, people, sealed).await, State::Released);
    }
    assert_eq!(prove(&cluster.client(0).unwrap(), people, sealed).await.unwrap().verdict, Verdict::Released);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_direct_verdict_survives_restarts_and_a_refresh() {
    let (mut cluster, people) = start_without_leader(Settings::default()).await;
    cluster.kill(3).unwrap();
    let mut sealed = seal_and_open(&cluster, &people, 0).await;
    assert_eq!(cluster.direct_verdict_count(), 1);
    wait_for_proof(&cluster, 1, &people, &sealed).await;
    wait_for_proof(&cluster, 2, &people, &sealed).await;

    // No driver is left to tell the member that was down, and no member has the token.
    for node in 0..3 {
        cluster.stop(node).await.unwrap();
        delete_database(&cluster, node, DatabaseKind::Ledger);
    }
    cluster.launch_each(0..4).unwrap();
    let shell = OperatorShell::new(&cluster);
    let has_tokens = async || {
        let output = shell.run(&format!("exchange show {} --dir % -o json", sealed.exchange())).await;
        let report: Value = serde_json::from_slice(&output.out).ok()?;
        report["nodes"].as_array()?.iter().all(|node| node["token"] == "released").then_some(())
    };
    eventually("the token on each member, without a client's request", has_tokens).await.unwrap();
    assert_proved_everywhere(&cluster, &people, &mut sealed).await;

    wait_for_epoch_start(&cluster.reconfigure(&["key", "refresh"]).await.unwrap()).await;
    seal_and_open(&cluster, &people, 0).await;
    assert_proved_everywhere(&cluster, &people, &mut sealed).await;
    assert_eq!(cluster.direct_verdict_count(), 1, "the new epoch's log works");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn mails_are_decided_until_the_next_epoch_starts() {
    // The next epoch starts two skews after its view is signed, which is long after this test's deadline.
    let settings = Settings { skew_millis: 300_000, ..Settings::default() };
    let (mut cluster, people) = start_without_leader(settings).await;
    seal_and_open(&cluster, &people, 0).await;
    cluster.reconfigure(&["key", "refresh"]).await.unwrap();
    seal_and_open(&cluster, &people, 0).await;
    assert_eq!(cluster.direct_verdict_count(), 2);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_direct_verdict_is_audited_and_recovered() {
    let (mut cluster, people) = start_without_leader(Settings::default()).await;
    let (mut sealed, shell) = (seal_and_open(&cluster, &people, 0).await, OperatorShell::new(&cluster));
    let revoked_people = Parties::new(&cluster).unwrap();
    revoke_sender_in(&cluster, 0, &revoked_people).await;
    assert_proved_everywhere(&cluster, &people, &mut sealed).await;
    let audit = json(&shell, "audit").await;
    assert_eq!((&audit["convicted"], &audit["lost_proofs"]["count"]), (&Value::Array(Vec::new()), &0.into()));
    assert!(audit["records"].as_array().unwrap().iter().any(|node| node["records"] == 1), "{audit:#}");
    shell.expect(0, "backup save --dir % @backup").await;

    (0..4).for_each(|node| cluster.kill(node).unwrap());
    let mut next = Box::pin(cluster.prepare_recovery_from_disks(&["n1", "n2", "n3", "n4"])).await.unwrap();
    for node in 0..4 {
        let (config, backup) = (path_string(&next.nodes[node].config), path_string(&shell.path("backup")));
        ctl(["backup", "restore", "--config", &config, &backup]).expect(0).await;
        next.launch(node).unwrap();
    }
    let applied = cluster.apply_change(&mut next).await.unwrap();
    assert_eq!(applied.code, Some(0), "{applied:?}");
    wait_for_epoch_start(&applied).await;
    assert_proved_everywhere(&next, &people, &mut sealed).await;
    assert_rejected(&next, 0, &revoked_people).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn mails_and_revocations_return_to_the_log() {
    let cluster = Cluster::start(Settings::default()).await.unwrap();
    let (people, client) = (Parties::new(&cluster).unwrap(), cluster.client(0).unwrap());
    let seal = |lifetime| people.seal(&cluster, Protocol::Cmp2, lifetime).unwrap();
    suspend_log(&cluster).await;
    let (withdrawn, expiring) = (seal(HOUR), seal(Span::from_seconds(1)));
    let watcher = cluster.client(2).unwrap();
    let watched = async {
        let mut watch = watcher.watch(&people.recipient, &withdrawn).unwrap();
        loop {
            if let Event::Decided(outcome) = watch.next().await.unwrap().unwrap() {
                return outcome;
            }
        }
    };
    let expiry =
        eventually("an expiry", async || client.status(&people.sender, &expiring).await.ok().flatten());
    let (withdrawal, watched, expiry) =
        tokio::join!(client.withdraw(&people.sender, &withdrawn), Box::pin(watched), Box::pin(expiry));
    let verdicts = [withdrawal.unwrap().verdict, watched.verdict, expiry.unwrap().verdict];
    assert_eq!(verdicts, [Verdict::Withdrawn, Verdict::Withdrawn, Verdict::Expired]);
    revoke_sender_in(&cluster, 0, &Parties::new(&cluster).unwrap()).await;
    let listing = cluster.ctl("cert revocations -o json").await.unwrap().out;
    assert_eq!(
        serde_json::from_slice::<serde_json::Value>(&listing).unwrap()["revocations"]
            .as_array()
            .unwrap()
            .len(),
        1
    );

    resume_log(&cluster).await;
    let has_entry = async || Some(cluster.status(0).await.ok()?.sequence).filter(|sequence| *sequence > 0);
    eventually("the revocation in the log", has_entry).await.unwrap();
    for node in 0..4 {
        seal_and_open(&cluster, &people, node).await;
    }
    assert_eq!(cluster.direct_verdict_count(), 2);
    cluster.wait_healthy().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_burst_is_decided_without_the_log() {
    let (cluster, people) = start_without_leader(Settings::default()).await;
    let client = cluster.client(0).unwrap();
    seal_and_open(&cluster, &people, 0).await;
    // One party's burst is larger than its share of the admission window and of the work permits.
    let burst = Vec::from_iter((0..40).map(|_| people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap()));
    for outcome in join_all(burst.iter().map(|mail| client.redeem(&people.recipient, mail))).await {
        assert_eq!(outcome.unwrap().verdict, Verdict::Released);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_timely_receipt_outlasts_its_deadline() {
    let (cluster, people) = start_without_leader(Settings { skew_millis: 2000, ..Settings::default() }).await;
    for node in 0..4 {
        eventually("a node's start", async || cluster.status(node).await.ok()).await.unwrap();
    }
    // The deadline and the skew pass before the members are ready, while the client retries.
    let mut sealed = people.seal(&cluster, Protocol::Cmp2, Span::from_seconds(5)).unwrap();
    assert_eq!(open(&cluster.client(0).unwrap(), &people, &mut sealed).await.unwrap(), test_mail());
    assert!(fairpost::now() > sealed.terms().expires);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_direct_verdict_is_erased_from_all_files() {
    let settings = Settings { longest_lifetime_seconds: 40, retention_seconds: 41, ..Settings::default() };
    let cluster = Cluster::start(settings).await.unwrap();
    let [sender, recipient] = PARTY_NAMES.map(|name| {
        certified_identity(&cluster.ca_directory(), &format!("{name}@example.org"), 365, fairpost::now())
            .unwrap()
    });
    let (people, others) = (Parties { sender, recipient }, Parties::new(&cluster).unwrap());
    let withdraw = async |people: &Parties| {
        let sealed = people.seal(&cluster, Protocol::Cmp2, Span::from_seconds(40)).unwrap();
        cluster.client(0).unwrap().withdraw(&people.sender, &sealed).await.unwrap();
        sealed
    };
    suspend_log(&cluster).await;
    let sealed = withdraw(&people).await;
    let files =
        || (0..4).map(|node| files_with_names(&cluster.data_directory(node))).collect::<Option<Vec<_>>>();
    assert!(!eventually("a search", async || files()).await.unwrap().concat().is_empty());
    resume_log(&cluster).await;
    // Other people's mails move the log's time on.
    let is_erased = async || {
        withdraw(&others).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        files()?.concat().is_empty().then_some(())
    };
    Box::pin(eventually("the erasure", is_erased)).await.unwrap();
    let outcome = cluster.client(0).unwrap().status(&people.sender, &sealed).await.unwrap();
    assert_eq!(outcome.unwrap().verdict, Verdict::Withdrawn);
    let (channel, id) = (cluster.channel(0).unwrap(), cluster.trust.cluster());
    let refusal = get_proof(&channel, id, &people.sender, sealed.nro()).await.unwrap_err();
    assert!(format!("{refusal:#}").contains("retention period ended"), "{refusal:#}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_minute_without_quorum_causes_no_direct_verdict() {
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let (all_parties, leader) = (create_parties(&cluster, 4), cluster.leader().await.unwrap());
    let (frozen, killed, contact) = (leader, (leader + 1) % 4, (leader + 2) % 4);
    let mails =
        Vec::from_iter(all_parties.iter().map(|people| people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap()));
    cluster.signal(frozen, "STOP").unwrap();
    cluster.kill(killed).unwrap();
    let options = Options { first: Some(contact), deadline: Duration::from_secs(60), ..Options::default() };
    let client = Client::new(cluster.trust.clone(), options).unwrap();
    let attempts =
        all_parties.iter().zip(&mails).map(|(people, mail)| client.redeem(&people.recipient, mail));
    assert!(join_all(attempts).await.iter().all(Result::is_err));
    cluster.launch(killed).unwrap();
    cluster.signal(frozen, "CONT").unwrap();
    // The clients have given up, but their requests' drivers still submit them.
    let has_all_mails = async || (cluster.status(contact).await.ok()?.evidence_log_size >= 4).then_some(());
    eventually("the mails in the log", has_all_mails).await.unwrap();
    for (people, mail) in all_parties.iter().zip(&mails) {
        assert_eq!(wait_for_proof(&cluster, contact, people, mail).await, State::Released);
    }
    assert_eq!(cluster.direct_verdict_count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_refresh_under_load_causes_no_direct_verdict() {
    let mut cluster = Cluster::start(Settings::default()).await.unwrap();
    let (all_parties, client, trust) =
        (create_parties(&cluster, 4), cluster.client(0).unwrap(), cluster.trust.clone());
    let load = all_parties.iter().map(async |people| {
        loop {
            let sealed = people.seal_for(&trust, Protocol::Cmp2, HOUR).unwrap();
            assert_eq!(client.redeem(&people.recipient, &sealed).await.unwrap().verdict, Verdict::Released);
        }
    });
    let refresh = async {
        wait_for_epoch_start(&cluster.reconfigure(&["key", "refresh"]).await.unwrap()).await;
        cluster.wait_for_hand_over(&[]).await.unwrap();
    };
    tokio::select! {
        () = Box::pin(refresh) => {}
        _ = join_all(load) => {}
    }
    assert_eq!(cluster.direct_verdict_count(), 0);
}
