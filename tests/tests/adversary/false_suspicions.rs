//! Tests that no honest member suspects a leader that does its duty. One such suspicion would let a Byzantine member
//! depose that leader.

use std::time::Duration;

use fairpost::SealedMail;
use fairpost_api::v1::SuspectRequest;
use fairpost_api::v1::peer_client::PeerClient;
use fairpost_node::config::Config;
use fairpost_ops::operator::read_key;
use fairpost_proto::evidence::{MailReference, Withdrawal};
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_proto::log_entry::Command;
use fairpost_proto::request::Method;
use fairpost_tests::rogue::{Censor, ForwardedBatch, decided_results, run_attack_scenario};
use fairpost_tests::rogue_cluster::{RogueCluster, RogueRole, party_command};
use fairpost_tests::{Cluster, Parties, Settings, ctl, eventually, member_channel, open, with_timeout};
use futures::future::try_join_all;
use tokio::sync::mpsc::Receiver;
use tokio::time::sleep;

use crate::cell::{Ally, call_until_answered, party_request, suspicion_count};

/// How many leader probes a member runs at a time on behalf of another.
const MAX_PROBES: usize = 4;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci, long: slow"]
async fn probes_for_undecidable_commands_depose_nobody() {
    // The next epoch begins three skews after the change.
    let mut cluster =
        Cluster::start(Settings { slow_elections: true, skew_millis: 5000, ..Settings::default() })
            .await
            .unwrap();
    let [people, revoked_parties] = [(); 2].map(|()| Parties::new(&cluster).unwrap());
    let seal = |cluster: &Cluster, people: &Parties| {
        people.seal(cluster, Protocol::Cmp2, Span::from_seconds(3600)).unwrap()
    };
    let withdrawal = |people: &Parties, mail: &SealedMail| {
        let signed = people.sender.sign(Withdrawal(MailReference::to(mail.nro()))).unwrap();
        party_command(Verdict::Withdrawn, mail, Some(signed.bytes()))
    };
    let mut released = [(); MAX_PROBES].map(|()| seal(&cluster, &people));
    for mail in &mut released {
        open(&cluster.client(0).unwrap(), &people, mail).await.unwrap();
    }
    let [dir, file] = ["", "stolen.crt"].map(|name| cluster.path().join(name).display().to_string());
    std::fs::write(&file, &revoked_parties.sender.chain().unwrap().certificates()[0]).unwrap();
    ctl(["cert", "revoke", "--dir", &dir, &file]).expect(0).await;
    cluster.reconfigure(&["key", "refresh"]).await.unwrap();
    cluster.wait_for_epoch(1).await.unwrap();
    cluster.wait_for_hand_over(&[]).await.unwrap();

    let leader = cluster.leader().await.unwrap();
    let (byzantine, honest) = ((leader + 1) % 4, (leader + 2) % 4);
    let config = Config::load(&cluster.nodes[byzantine].config).unwrap();
    let peer =
        PeerClient::new(member_channel(&cluster, &read_key(&config.identity).unwrap(), honest).unwrap());
    let before = suspicion_count(&cluster, honest).await.unwrap();
    let probe = async |command: Command| {
        peer.clone().suspect(SuspectRequest { suspicions: vec![], command: command.to_bytes() }).await
    };
    for undecidable in [
        released.each_ref().map(|mail| withdrawal(&people, mail)),
        [(); MAX_PROBES].map(|()| withdrawal(&revoked_parties, &seal(&cluster, &revoked_parties))),
        [(); MAX_PROBES].map(|()| party_command(Verdict::Expired, &seal(&cluster, &people), None)),
    ] {
        for command in undecidable {
            probe(command).await.unwrap();
        }
        // Probes that ran until their timeout would leave no room for this one before the suspicion.
        let valid = seal(&cluster, &people);
        let is_ordered = async || {
            probe(withdrawal(&people, &valid)).await.ok()?;
            cluster.client(honest).unwrap().status(&people.sender, &valid).await.ok()?
        };
        Box::pin(eventually("the valid command's verdict", is_ordered)).await.unwrap();
    }
    assert_eq!(
        suspicion_count(&cluster, honest).await.unwrap(),
        before,
        "the honest leader is not suspected"
    );
    let metrics = cluster.metrics(honest).await.unwrap();
    let no_refusals = "fairpost_refusals_total{reason=\"other_epoch\"} 0";
    assert!(metrics.lines().any(|line| line == no_refusals), "no undecidable command is ordered");
}

/// Sends `receipts` receipts to one member, and asserts that it does not suspect a rogue that leads as in `lead`.
async fn assert_not_suspected(
    receipts: usize,
    lead: impl AsyncFn(Censor<'_>, &mut Receiver<ForwardedBatch>),
) {
    run_attack_scenario(async || {
        let setup = RogueCluster::start(Settings::log_only(), RogueRole::Leader).await.unwrap();
        setup.rogue.set_share_handler(|_, _| None);
        let (contact, mut batches) = (setup.honest[0], setup.rogue.accept_forwarded_batches().await);
        let leadership = setup.rogue.become_leader(setup.branch.last).await.unwrap();
        let before = suspicion_count(&setup.cluster, contact).await.unwrap();
        let requests: Vec<_> = (0..receipts)
            .map(|_| party_request(&setup, Method::Redeem, &setup.seal().unwrap(), Ally::Nobody))
            .collect();
        let calls =
            try_join_all(requests.iter().map(|it| call_until_answered(&setup, contact, Method::Redeem, it)));
        let leader = Censor::new(&setup, &leadership, &setup.honest);
        let (responses, leading) = tokio::join!(
            calls,
            with_timeout("the rogue to order all commands", Box::pin(lead(leader, &mut batches)))
        );
        assert_eq!(suspicion_count(&setup.cluster, contact).await.unwrap(), before);
        leading.and(responses).unwrap();
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, long: slow"]
async fn a_leader_with_a_backlog_is_not_suspected() {
    /// At one a second, the last command waits for longer than a request and a progress timeout together.
    const BACKLOG_COMMANDS: usize = 22;
    Box::pin(assert_not_suspected(BACKLOG_COMMANDS, async |mut leader, batches| {
        let mut queue = Vec::new();
        for next in 0..BACKLOG_COMMANDS {
            while queue.len() == next || !batches.is_empty() {
                let mut batch = batches.recv().await.unwrap();
                let _ = batch.responder.send(decided_results(&batch.commands, 0));
                batch.commands.retain(|command| !queue.contains(command));
                queue.extend(batch.commands);
            }
            let (ordered, ()) =
                tokio::join!(leader.commit_entry(&queue[next..=next]), sleep(Duration::from_secs(1)));
            ordered.unwrap();
        }
    }))
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci, long: slow"]
async fn a_probe_waits_in_a_long_queue() {
    Box::pin(assert_not_suspected(1, async |mut leader, batches| {
        // Simulate a queue in which every command with a deadline expires.
        let mut expiring = Vec::new();
        let ForwardedBatch { commands, responder, .. } = loop {
            match batches.recv().await.unwrap() {
                batch if batch.has_deadline => expiring.push(batch),
                batch => break batch,
            }
        };
        assert!(!expiring.is_empty(), "an ordinary command has a deadline");
        let _ = responder.send(decided_results(&commands, leader.commit_entry(&commands).await.unwrap()));
    }))
    .await;
}
