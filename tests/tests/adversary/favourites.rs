//! Tests that a Byzantine member cannot break fairness by favouring one side: it completes a quorum certificate only at
//! a node of the recipient's choice, or gives its signature share to one side only. If the recipient can decrypt the
//! mail, the sender must get a proof.

use anyhow::Context as _;
use fairpost_proto::ids::Verdict;
use fairpost_proto::request::Method;
use fairpost_proto::threshold_signing;
use fairpost_tests::rogue_cluster::RogueCluster;
use fairpost_tests::{eventually, open, prove, test_mail};

use crate::cell::{Ally, Role, Trace, call_until_answered, party_request, run_cells, verified_verdict};

/// Makes the rogue give its signature share for the release to this member only.
fn give_share_only_to(setup: &RogueCluster, favourite: Option<usize>) {
    let key_share = setup.rogue.key_share().clone();
    setup.rogue.set_share_handler(move |caller, exchange| {
        let share = key_share.share(Verdict::Released, exchange).to_bytes().to_vec();
        (Some(usize::from(caller)) == favourite).then_some((Verdict::Released, share))
    });
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci, long: slow"]
async fn a_quorum_certificate_at_one_node_opens_no_mail_without_a_proof() {
    run_cells("favourites", Role::Leader, &[Ally::Nobody, Ally::Recipient], async |setup, ally, _| {
        let mut sealed = setup.seal()?;
        let leadership = setup.rogue.become_leader(setup.branch.last).await?;
        let entry = setup.next_entry(&leadership, setup.receipt(&sealed)?)?;
        let (favourite, second) = (setup.honest[0], setup.honest[1]);
        give_share_only_to(setup, (ally == Ally::Nobody).then_some(favourite));
        // Two nodes have the receipt. The rogue's vote completes the quorum, and only the favourite gets it.
        for node in [favourite, second] {
            leadership.send_committed(node, &entry).await?;
        }
        setup.wait_applied(&[favourite, second], entry.block.sequence).await?;
        setup.send_rogue_vote(&entry, &[favourite]).await?;
        drop(leadership);
        // The recipient has the rogue's share, and collects the others'.
        let opened = open(&setup.client(favourite)?, &setup.people, &mut sealed).await?;
        anyhow::ensure!(opened == test_mail(), "the opened mail differs from the original");
        let report = prove(&setup.client(setup.honest[2])?, &setup.people, &mut sealed).await?;
        anyhow::ensure!(report.verdict == Verdict::Released, "{}", report.verdict);
        Ok(Trace { party_verdicts: vec![(sealed.exchange(), Verdict::Released)], mails: vec![sealed] })
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci, long: slow"]
async fn a_share_given_to_one_side_opens_no_mail_without_a_proof() {
    run_cells("favourites", Role::Follower, &[Ally::Recipient], async |setup, _, _| {
        give_share_only_to(setup, None);
        let (mut trace, cluster) = (Trace::default(), setup.cluster.trust.cluster());
        for round in 0..setup.honest.len() {
            let mut sealed = setup.seal()?;
            // One honest node is stopped after the receipt, so the other two need the rogue's share for a token.
            let (stopped, contact) = (setup.honest[round], setup.honest[(round + 1) % 3]);
            let leader = setup.cluster.leader_among(&setup.honest).await?;
            if stopped == leader {
                continue;
            }
            // Ask only this node: a second one might create the token instead, and then be the one that is stopped.
            let redeem = party_request(setup, Method::Redeem, &sealed, Ally::Recipient);
            let redeemed = call_until_answered(setup, contact, Method::Redeem, &redeem).await?;
            let verdict =
                verified_verdict(setup, &sealed, &redeemed).context("the response has no valid token")?;
            trace.party_verdicts.push((sealed.exchange(), verdict));
            setup.cluster.signal(stopped, "STOP")?;
            // The recipient combines two honest shares with the rogue's.
            let mut shares = vec![(
                setup.rogue.id() as u16,
                setup.rogue.key_share().share(Verdict::Released, sealed.exchange()),
            )];
            for node in setup.honest.iter().filter(|node| **node != stopped) {
                let channel = setup.cluster.channel(*node)?;
                let parts = eventually("the node's signature share", async || {
                    let message = party_request(setup, Method::Proof, &sealed, Ally::Recipient);
                    fairpost_tests::get_share(&channel, message).await.ok()
                });
                shares.push((*node as u16, threshold_signing::SignatureShare::parse(&parts.await?.share)?));
            }
            let token = threshold_signing::combine(3, &shares)?;
            let message = threshold_signing::Message::released(cluster, sealed.exchange());
            setup.cluster.trust.public_key().verify(&message, &token)?;
            // The sender still gets a proof, with one node and the rogue silent.
            let report = prove(&setup.client(contact)?, &setup.people, &mut sealed).await;
            setup.cluster.signal(stopped, "CONT")?;
            anyhow::ensure!(report?.verdict == Verdict::Released, "the sender's proof shows no delivery");
            trace.mails.push(sealed);
        }
        Ok(trace)
    })
    .await;
}
