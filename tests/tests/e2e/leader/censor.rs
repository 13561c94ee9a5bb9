//! Tests that a Byzantine leader is replaced if it censors one exchange while it orders all others.

use std::sync::atomic::{AtomicUsize, Ordering};

use fairpost_api::v1::CommandResult;
use fairpost_api::v1::command_result::Kind;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::Nro;
use fairpost_proto::ids::{ExchangeId, Protocol, Span, Verdict};
use fairpost_proto::log_entry::Command;
use fairpost_tests::rogue::{ForwardedBatch, Leadership, LogBranch, decided_results};
use fairpost_tests::{Settings, eventually, mail, open, prove};
use futures::future::{join_all, try_join_all};
use tokio::sync::mpsc;

use super::{Stage, run_scenario};
use crate::helpers::create_parties;

fn is_about(command: &Command, exchange: ExchangeId) -> bool {
    let Command::Party(demand) = command else { return false };
    Signed::<Nro>::parse(&demand.nro).is_ok_and(|nro| nro.payload().terms.exchange() == exchange)
}

/// Orders all commands but those about this exchange, of which it says to be asked again.
async fn lead(
    stage: &Stage,
    reign: &Leadership,
    mut branch: LogBranch,
    mut orders: mpsc::Receiver<ForwardedBatch>,
    censored: ExchangeId,
    dropped: &AtomicUsize,
) {
    while let Some(ForwardedBatch { commands, answer, .. }) = orders.recv().await {
        if commands.iter().any(|command| is_about(command, censored)) {
            dropped.fetch_add(1, Ordering::Relaxed);
            let again = CommandResult { kind: Kind::Void.into(), ..CommandResult::default() };
            let _ = answer.send(vec![again; commands.len()]);
            continue;
        }
        let (identity, leader) = (&stage.rogue.identity, reign.leader());
        let page = branch.append(identity, leader, fairpost::now(), &commands).unwrap();
        // All at once: one after the other, a slow disk takes longer than their patience.
        let shown = stage.honest.iter().map(|node| reign.send_committed(*node, &page));
        // Some do not follow any more, at the end.
        if try_join_all(shown).await.is_err() {
            return std::future::pending().await;
        }
        let _ = answer.send(decided_results(&commands, page.block.sequence));
    }
}

/// The mail that the leader censors opens all the same, and nobody follows that leader any more. Were it not replaced,
/// the client would ask until its deadline, and get nothing. So many other pairs of people keep the contact busy
/// meanwhile.
async fn censored_until_replaced(busy: usize) {
    let stage = Stage::with_rogue_leader(Settings::log_only()).await;
    let orders = stage.rogue.accept_forwarded_batches().await;
    let reign = stage.rogue.become_leader(stage.branch.last).await.unwrap();
    let (name, term) = (&stage.cluster.nodes[stage.rogue.id() as usize].name, reign.vote.leader_id.term);
    // One that goes back to where the others are is away for a moment.
    let follows =
        async |node: usize| stage.cluster.status(node).await.is_ok_and(|status| status.leader == *name);
    let (mut censored, contact) = (stage.seal(), stage.honest[0]);
    let dropped = AtomicUsize::new(0);
    let leading = lead(&stage, &reign, stage.branch.clone(), orders, censored.exchange(), &dropped);
    let story = async {
        for node in &stage.honest {
            let heard = eventually("the rogue's being followed", async || {
                let status = stage.cluster.status(*node).await.ok()?;
                (status.leader == *name || status.term > term).then_some(())
            });
            heard.await.unwrap();
        }
        // Others are served.
        for node in &stage.honest {
            let mut other = stage.seal();
            let opened = open(&stage.client(*node), &stage.people, &mut other).await;
            assert_eq!(opened.unwrap(), mail());
        }
        let (crowd, client) = (create_parties(&stage.cluster, busy), stage.client(contact));
        let load = join_all(crowd.iter().map(async |people| {
            loop {
                let mail = people.seal(&stage.cluster, Protocol::Cmp2, Span::from_seconds(3600)).unwrap();
                client.redeem(&people.recipient, &mail).await.unwrap();
            }
        }));
        let own = stage.client(contact);
        let opened = tokio::select! {
            opened = open(&own, &stage.people, &mut censored) => opened,
            _ = load, if busy > 0 => unreachable!("the load does not end"),
        };
        assert_eq!(
            opened.unwrap_or_else(|error| panic!("{error:#}\n{}", stage.cluster.log(contact))),
            mail()
        );
        for node in &stage.honest {
            assert!(!follows(*node).await, "replaced");
        }
        let report = prove(&stage.client(contact), &stage.people, &mut censored).await.unwrap();
        assert_eq!(report.verdict, Verdict::Released);
        stage.assert_invariants(&mut censored).await;
        stage.assert_available().await;
        if dropped.load(Ordering::Relaxed) == 0 {
            fairpost_tests::rogue::restart_scenario("the rogue was replaced before it could censor").await;
        }
    };
    tokio::select! {
        () = story => {}
        () = leading => panic!("it takes no more orders"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_censors_one_exchange_is_replaced() {
    run_scenario(async || Box::pin(censored_until_replaced(0)).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_censoring_leader_is_replaced_under_overload() {
    run_scenario(async || Box::pin(censored_until_replaced(150)).await).await;
}
