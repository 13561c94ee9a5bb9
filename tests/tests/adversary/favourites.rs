//! Tests that a Byzantine member cannot break fairness by favouring one side: it completes a quorum certificate only at
//! a node of the recipient's choice, or gives its signature share to one side only. If the recipient can decrypt the
//! mail, the sender must get a proof.

use anyhow::Context as _;
use fairpost_proto::ids::Verdict;
use fairpost_proto::request::Method;
use fairpost_proto::threshold_signing;
use fairpost_tests::rogue_cluster::RogueCluster;
use fairpost_tests::{eventually, mail, open, prove};

use crate::cell::{Ally, Role, Trace, call_until_answered, party_request, run_cells, verified_verdict};

/// Makes the rogue give its signature share for the release to this member only.
fn give_share_only_to(stage: &RogueCluster, favourite: Option<usize>) {
    let key_share = stage.rogue.key_share().clone();
    stage.rogue.set_share_handler(move |caller, exchange| {
        let share = key_share.share(Verdict::Released, exchange).to_bytes().to_vec();
        (Some(usize::from(caller)) == favourite).then_some((Verdict::Released, share))
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quorum_certificate_at_one_node_opens_no_mail_without_a_proof() {
    run_cells("favourites", Role::Leader, &[Ally::Nobody, Ally::Recipient], async |stage, ally, _| {
        let mut sealed = stage.seal()?;
        let leadership = stage.rogue.become_leader(stage.branch.last).await?;
        let entry = stage.next_entry(&leadership, stage.receipt(&sealed)?)?;
        let (favourite, second) = (stage.honest[0], stage.honest[1]);
        give_share_only_to(stage, Some(favourite).filter(|_| ally == Ally::Nobody));
        // Two nodes have the receipt. The rogue's vote completes the quorum, and only the favourite gets it.
        for node in [favourite, second] {
            leadership.send_committed(node, &entry).await?;
        }
        stage.wait_applied(&[favourite, second], entry.block.sequence).await?;
        stage.send_rogue_vote(&entry, &[favourite]).await?;
        drop(leadership);
        // The recipient has the rogue's share, and collects the others'.
        let opened = open(&stage.client(favourite)?, &stage.people, &mut sealed).await?;
        anyhow::ensure!(opened == mail(), "the opened mail differs from the original");
        let report = prove(&stage.client(stage.honest[2])?, &stage.people, &mut sealed).await?;
        anyhow::ensure!(report.verdict == Verdict::Released, "{}", report.verdict);
        Ok(Trace { party_verdicts: vec![(sealed.exchange(), Verdict::Released)], mails: vec![sealed] })
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_share_given_to_one_side_opens_no_mail_without_a_proof() {
    run_cells("favourites", Role::Follower, &[Ally::Recipient], async |stage, _, _| {
        give_share_only_to(stage, None);
        let (mut trace, cluster) = (Trace::default(), stage.cluster.trust.cluster());
        for round in 0..stage.honest.len() {
            let mut sealed = stage.seal()?;
            // One honest node is stopped after the receipt, so the other two need the rogue's share for a token.
            let (stopped, contact) = (stage.honest[round], stage.honest[(round + 1) % 3]);
            let leader = stage.cluster.leader_among(&stage.honest).await?;
            if stopped == leader {
                continue;
            }
            // Ask only this node: a second one might create the token instead, and then be the one that is stopped.
            let redeem = party_request(stage, Method::Redeem, &sealed, Ally::Recipient);
            let redeemed = call_until_answered(stage, contact, Method::Redeem, &redeem).await?;
            let verdict =
                verified_verdict(stage, &sealed, &redeemed).context("the response has no valid token")?;
            trace.party_verdicts.push((sealed.exchange(), verdict));
            stage.cluster.signal(stopped, "STOP")?;
            // The recipient combines two honest shares with the rogue's.
            let mut shares = vec![(
                stage.rogue.id() as u16,
                stage.rogue.key_share().share(Verdict::Released, sealed.exchange()),
            )];
            for node in stage.honest.iter().filter(|node| **node != stopped) {
                let channel = stage.cluster.channel(*node)?;
                let parts = eventually("the node's signature share", async || {
                    let message = party_request(stage, Method::Proof, &sealed, Ally::Recipient);
                    fairpost_tests::get_share(&channel, message).await.ok()
                });
                shares.push((*node as u16, threshold_signing::SignatureShare::parse(&parts.await?.share)?));
            }
            let token = threshold_signing::combine(3, &shares)?;
            let message = threshold_signing::Message::released(cluster, sealed.exchange());
            stage.cluster.trust.public_key().verify(&message, &token)?;
            // The sender still gets a proof, with one node and the rogue silent.
            let report = prove(&stage.client(contact)?, &stage.people, &mut sealed).await;
            stage.cluster.signal(stopped, "CONT")?;
            anyhow::ensure!(report?.verdict == Verdict::Released, "the sender's proof shows no delivery");
            trace.mails.push(sealed);
        }
        Ok(trace)
    })
    .await;
}
