//! Tests that no honest member suspects a leader that does its duty. One such suspicion would let a Byzantine member
//! depose that leader.

use std::time::Duration;

use fairpost::sealed_mail::SealedMail;
use fairpost_api::v1::SuspectRequest;
use fairpost_api::v1::peer_client::PeerClient;
use fairpost_node::config::Config;
use fairpost_ops::operator::read_key;
use fairpost_proto::evidence::{MailReference, Withdrawal};
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_proto::request::Method;
use fairpost_tests::rogue::{Censor, decided, scripted};
use fairpost_tests::rogue_cluster::{RogueCluster, RogueRole, demand};
use fairpost_tests::{
    Cluster, DEADLINE, Parties, Settings, call, eventually, member_channel, open, run, within,
};
use tokio::time::sleep;

use crate::cell::{Ally, ask, suspicions};

#[tokio::test(flavor = "multi_thread")]
async fn probes_for_undecidable_commands_depose_nobody() {
    // The next epoch begins three skews after the change.
    let mut cluster =
        Cluster::start(Settings { patient: true, skew_millis: 5000, ..Settings::default() }).await.unwrap();
    let [people, robbed] = [(); 2].map(|()| Parties::new(&cluster).unwrap());
    let seal = |cluster: &Cluster, people: &Parties| {
        people.seal(cluster, Protocol::Cmp2, Span::from_seconds(3600)).unwrap()
    };
    let withdrawal = |people: &Parties, mail: &SealedMail| {
        let signed = people.sender.sign(Withdrawal(MailReference::to(mail.nro()))).unwrap();
        demand(Verdict::Withdrawn, mail, Some(signed.bytes()))
    };
    let mut read = seal(&cluster, &people);
    open(&cluster.client(0).unwrap(), &people, &mut read).await.unwrap();
    let [dir, file] = ["", "stolen.crt"].map(|name| cluster.path().join(name).display().to_string());
    std::fs::write(&file, &robbed.sender.chain().unwrap().certificates()[0]).unwrap();
    let revoked = run("fairpostctl", ["cert", "revoke", "--dir", &dir, &file], b"").await.unwrap();
    assert_eq!(revoked.code, Some(0), "{revoked:?}");
    cluster.change(&["key", "refresh"]).await.unwrap();
    cluster.epoch_begun(1).await.unwrap();
    cluster.handed_over(&[]).await.unwrap();

    let leader = cluster.leader().await.unwrap();
    let (byzantine, honest) = ((leader + 1) % 4, (leader + 2) % 4);
    let config = Config::load(&cluster.nodes[byzantine].config).unwrap();
    let peer =
        PeerClient::new(member_channel(&cluster, &read_key(&config.identity).unwrap(), honest).unwrap());
    let (before, valid) = (suspicions(&cluster, honest).await.unwrap(), seal(&cluster, &people));
    let commands = [
        withdrawal(&people, &read),
        withdrawal(&robbed, &seal(&cluster, &robbed)),
        demand(Verdict::Expired, &seal(&cluster, &people), None),
        // This one shows that the member does probe.
        withdrawal(&people, &valid),
    ];
    let is_ordered = async || {
        for command in &commands {
            let request = SuspectRequest { suspicions: vec![], command: command.to_bytes() };
            peer.clone().suspect(request).await.ok()?;
        }
        cluster.client(honest).unwrap().status(&people.sender, &valid).await.ok()?
    };
    Box::pin(eventually("the valid command's verdict", is_ordered)).await.unwrap();
    // No event marks the absence of a suspicion, so this waits for two progress timeouts.
    sleep(Duration::from_millis(config.raft.election_max_millis * 6)).await;
    assert_eq!(suspicions(&cluster, honest).await.unwrap(), before, "the honest leader is suspected");
    let metrics = cluster.metrics(honest).await.unwrap();
    let no_refusals = "fairpost_refusals_total{reason=\"other_epoch\"} 0";
    assert!(metrics.lines().any(|line| line == no_refusals), "an undecidable command was ordered");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_a_backlog_is_not_suspected() {
    /// At one a second, the last command waits for longer than the progress timeout of 7.5 s.
    const BACKLOG: usize = 10;
    scripted(async || {
        let cluster = Cluster::make(Settings::default()).unwrap();
        cluster.limit(|limits| limits.request_millis = DEADLINE.as_millis() as u64).unwrap();
        let stage = RogueCluster::take(cluster, RogueRole::Leader).await.unwrap();
        stage.rogue.give(|_, _| None);
        let (contact, mut orders) = (stage.honest[0], stage.rogue.take_orders().await);
        let reign = stage.rogue.elected(stage.branch.last).await.unwrap();
        let before = suspicions(&stage.cluster, contact).await.unwrap();
        let channel = stage.cluster.channel(contact).unwrap();
        let requests =
            [(); BACKLOG].map(|()| ask(&stage, Method::Redeem, &stage.seal().unwrap(), Ally::Nobody));
        let calls = requests.map(|request| {
            let channel = channel.clone();
            tokio::spawn(async move { call(&channel, Method::Redeem, request).await })
        });
        let mut leader =
            Censor { stage: &stage, reign: &reign, branch: stage.branch.clone(), served: &stage.honest };
        let mut queue = Vec::new();
        for next in 0..BACKLOG {
            while queue.len() == next || !orders.is_empty() {
                let mut batch = within("a command", orders.recv()).await.unwrap().unwrap();
                let _ = batch.answer.send(decided(&batch.commands, 0));
                batch.commands.retain(|command| !queue.contains(command));
                queue.extend(batch.commands);
            }
            let (ordered, ()) =
                tokio::join!(leader.order(&queue[next..=next]), sleep(Duration::from_secs(1)));
            ordered.unwrap();
        }
        assert_eq!(suspicions(&stage.cluster, contact).await.unwrap(), before);
        for call in calls {
            call.await.unwrap().unwrap();
        }
    })
    .await;
}
