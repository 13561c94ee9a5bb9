//! Tests that conflicting requests get a single verdict, even if a Byzantine member helps the sender withdraw a mail
//! that the recipient accepts, or helps the recipient both refuse and accept it.

use fairpost_proto::ids::Verdict;
use fairpost_proto::request::Method;
use fairpost_tests::eventually;
use fairpost_tests::rogue::{ForwardedBatch, Leadership, LogBranch, decided_results};
use fairpost_tests::rogue_cluster::RogueCluster;
use rand::RngExt as _;
use rand::seq::SliceRandom as _;
use tokio::sync::mpsc;

use crate::cell::{
    Ally, Random, Role, Trace, call_node, call_until_answered, forward_to_leader, party_request, run_cells,
    verified_verdict,
};

/// Sends two conflicting requests at once to two nodes, and records the verdicts that they return.
async fn race_requests(
    setup: &RogueCluster,
    methods: [Method; 2],
    random: &mut Random,
) -> anyhow::Result<Trace> {
    let sealed = setup.seal()?;
    let mut nodes = setup.honest.clone();
    nodes.shuffle(random);
    let mut trace = Trace::default();
    let delay = std::time::Duration::from_millis(random.random_range(0..30));
    let (first, second) = tokio::join!(call_node(setup, nodes[0], methods[0], &sealed), async {
        tokio::time::sleep(delay).await;
        call_node(setup, nodes[1], methods[1], &sealed).await
    });
    for outcome in [first, second].into_iter().flatten() {
        trace
            .party_verdicts
            .extend(verified_verdict(setup, &sealed, &outcome).map(|verdict| (sealed.exchange(), verdict)));
    }
    trace.mails.push(sealed);
    Ok(trace)
}

fn conflicting_methods(ally: Ally) -> [Method; 2] {
    match ally {
        Ally::Recipient => [Method::Refuse, Method::Redeem],
        _ => [Method::Withdraw, Method::Redeem],
    }
}

/// The rogue, as the contact, forwards both commands to the leader in one batch, in random order.
async fn forward_both(setup: &RogueCluster, ally: Ally, random: &mut Random) -> anyhow::Result<Trace> {
    let sealed = setup.seal()?;
    let contrary =
        if ally == Ally::Recipient { setup.refusal(&sealed)? } else { setup.withdrawal(&sealed)? };
    let mut commands = vec![setup.receipt(&sealed)?, contrary];
    commands.shuffle(random);
    let results = forward_to_leader(setup, &commands).await?;
    let verdicts: Vec<u32> = results.iter().map(|result| result.verdict).collect();
    anyhow::ensure!(verdicts.len() == 2 && verdicts[0] == verdicts[1], "{results:?}");
    Ok(Trace::from_mails([sealed]))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci, long: slow"]
async fn conflicting_requests_at_two_nodes_get_one_verdict() {
    run_cells("two sides", Role::Contact, &[Ally::Sender, Ally::Recipient], async |setup, ally, random| {
        let key_share = setup.rogue.key_share().clone();
        // The rogue gives each caller a share for one of the two verdicts, so that both sides get what they need.
        let verdicts = conflicting_methods(ally).map(|method| match method {
            Method::Redeem => Verdict::Released,
            Method::Refuse => Verdict::Refused,
            _ => Verdict::Withdrawn,
        });
        setup.rogue.set_share_handler(move |caller, exchange| {
            let verdict = verdicts[usize::from(caller) % 2];
            Some((verdict, key_share.share(verdict, exchange).to_bytes().to_vec()))
        });
        let mut trace = Trace::default();
        for _ in 0..4 {
            let race = race_requests(setup, conflicting_methods(ally), random).await?;
            trace.party_verdicts.extend(race.party_verdicts);
            trace.mails.extend(race.mails);
            trace.mails.extend(forward_both(setup, ally, random).await?.mails);
        }
        // A late conflicting request does not change the verdict.
        let sealed = setup.seal()?;
        for method in [Method::Redeem, conflicting_methods(ally)[0]] {
            let node = setup.honest[random.random_range(0..3)];
            let message = party_request(setup, method, &sealed, Ally::Nobody);
            let outcome = call_until_answered(setup, node, method, &message).await?;
            let verdict = verified_verdict(setup, &sealed, &outcome);
            anyhow::ensure!(verdict == Some(Verdict::Released), "{method}: {outcome:?}");
            trace.party_verdicts.push((sealed.exchange(), Verdict::Released));
        }
        let sealed = [sealed, setup.seal()?];
        let methods = [conflicting_methods(ally)[0], Method::Redeem];
        for method in methods {
            let node = setup.honest[random.random_range(0..3)];
            let message = party_request(setup, method, &sealed[1], Ally::Nobody);
            let outcome = call_until_answered(setup, node, method, &message).await?;
            let verdict = verified_verdict(setup, &sealed[1], &outcome);
            anyhow::ensure!(
                verdict.is_some_and(|verdict| verdict != Verdict::Released),
                "{method}: {outcome:?}"
            );
            trace.party_verdicts.extend(verdict.map(|verdict| (sealed[1].exchange(), verdict)));
        }
        trace.mails.extend(sealed);
        Ok(trace)
    })
    .await;
}

/// Replicates every forwarded batch to all honest nodes, but sends its own vote to only one of them.
async fn lead(
    setup: &RogueCluster,
    leadership: &Leadership,
    mut branch: LogBranch,
    mut batches: mpsc::Receiver<ForwardedBatch>,
) -> anyhow::Result<()> {
    while let Some(ForwardedBatch { commands, responder, .. }) = batches.recv().await {
        let entry = branch.append(&setup.rogue.identity, leadership.leader(), fairpost::now(), &commands)?;
        for node in &setup.honest {
            if leadership.send_committed(*node, &entry).await.is_err() {
                return std::future::pending().await;
            }
        }
        // The followers have the entry before the contact gets its result.
        let _ = responder.send(decided_results(&commands, entry.block.sequence));
        setup.send_rogue_vote(&entry, &setup.honest[..1]).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci, long: slow"]
async fn conflicting_requests_that_a_leader_both_orders_get_one_verdict() {
    run_cells("two sides", Role::Leader, &[Ally::Sender, Ally::Recipient], async |setup, ally, random| {
        let batches = setup.rogue.accept_forwarded_batches().await;
        let leadership = setup.rogue.become_leader(setup.branch.last).await?;
        let (key_share, flip) = (setup.rogue.key_share().clone(), random.random_range(0..2_u16));
        let other = if ally == Ally::Recipient { Verdict::Refused } else { Verdict::Withdrawn };
        setup.rogue.set_share_handler(move |caller, exchange| {
            let verdict = if caller % 2 == flip { Verdict::Released } else { other };
            Some((verdict, key_share.share(verdict, exchange).to_bytes().to_vec()))
        });
        let name = setup.rogue_name();
        for node in &setup.honest {
            eventually("the node to follow the rogue", async || {
                (setup.cluster.status(*node).await.ok()?.leader == name).then_some(())
            })
            .await?;
        }
        let mut trace = Trace::default();
        let races = async {
            for _ in 0..3 {
                let race = race_requests(setup, conflicting_methods(ally), random).await?;
                trace.party_verdicts.extend(race.party_verdicts);
                trace.mails.extend(race.mails);
            }
            anyhow::Ok(())
        };
        tokio::select! {
            result = races => result?,
            result = lead(setup, &leadership, setup.branch.clone(), batches) => result?,
        }
        drop(leadership);
        Ok(trace)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci, long: slow"]
async fn a_late_vote_for_a_withdrawal_reverses_no_release() {
    run_cells("two sides", Role::Follower, &[Ally::Sender], async |setup, _, random| {
        let (mut trace, key_share) = (Trace::default(), setup.rogue.key_share().clone());
        setup.rogue.set_share_handler(move |_, exchange| {
            Some((Verdict::Withdrawn, key_share.share(Verdict::Withdrawn, exchange).to_bytes().to_vec()))
        });
        for _ in 0..3 {
            let sealed = setup.seal()?;
            let (redeem_contact, withdraw_contact) =
                (setup.honest[random.random_range(0..2)], setup.honest[2]);
            let channel = setup.cluster.channel(redeem_contact)?;
            let redeeming = fairpost_tests::call(
                &channel,
                Method::Redeem,
                party_request(setup, Method::Redeem, &sealed, Ally::Nobody),
            );
            let (redeemed, withdrawn) = tokio::join!(redeeming, async {
                tokio::time::sleep(std::time::Duration::from_millis(random.random_range(0..20))).await;
                call_node(setup, withdraw_contact, Method::Withdraw, &sealed).await
            });
            for outcome in [redeemed, withdrawn].into_iter().flatten() {
                trace.party_verdicts.extend(
                    verified_verdict(setup, &sealed, &outcome).map(|verdict| (sealed.exchange(), verdict)),
                );
            }
            trace.mails.push(sealed);
        }
        Ok(trace)
    })
    .await;
}
