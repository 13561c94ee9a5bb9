//! Tests that a Byzantine leader is replaced if it censors one exchange while it orders all others.

use std::sync::atomic::{AtomicUsize, Ordering};

use fairpost_api::v1::CommandResult;
use fairpost_api::v1::command_result::Kind;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::Nro;
use fairpost_proto::ids::{ExchangeId, Protocol, Span, Verdict};
use fairpost_proto::log_entry::Command;
use fairpost_tests::rogue::{ForwardedBatch, Leadership, LogBranch, decided_results};
use fairpost_tests::{Settings, eventually, open, prove, test_mail};
use futures::future::{join_all, try_join_all};
use tokio::sync::mpsc;

use super::{RogueSetup, run_scenario};
use crate::helpers::create_parties;

fn is_about(command: &Command, exchange: ExchangeId) -> bool {
    let Command::Party(party_command) = command else { return false };
    Signed::<Nro>::parse(&party_command.nro).is_ok_and(|nro| nro.payload().terms.exchange() == exchange)
}

/// Orders every batch, except that it answers one about the censored exchange with a request to retry.
async fn lead(
    setup: &RogueSetup,
    leadership: &Leadership,
    mut branch: LogBranch,
    mut batches: mpsc::Receiver<ForwardedBatch>,
    censored: ExchangeId,
    dropped: &AtomicUsize,
) {
    while let Some(ForwardedBatch { commands, responder, .. }) = batches.recv().await {
        if commands.iter().any(|command| is_about(command, censored)) {
            dropped.fetch_add(1, Ordering::Relaxed);
            let retry = CommandResult { kind: Kind::Void.into(), ..CommandResult::default() };
            let _ = responder.send(vec![retry; commands.len()]);
            continue;
        }
        let (identity, leader) = (&setup.rogue.identity, leadership.leader());
        let entry = branch.append(identity, leader, fairpost::now(), &commands).unwrap();
        // Send concurrently: with a slow disk, sending in turn would exceed the followers' timeout for the leader.
        let appends = setup.honest.iter().map(|node| leadership.send_committed(*node, &entry));
        // Once the followers have deposed the rogue, they refuse its entries.
        if try_join_all(appends).await.is_err() {
            return std::future::pending().await;
        }
        let _ = responder.send(decided_results(&commands, entry.block.sequence));
    }
}

/// Checks that the censored mail opens, and that nobody follows the rogue afterwards. If it stayed leader, the client
/// would retry until its deadline. Meanwhile, `busy_pairs` other pairs of parties load the contact.
async fn censored_until_replaced(busy_pairs: usize) {
    let setup = RogueSetup::with_rogue_leader(Settings::log_only()).await;
    let batches = setup.rogue.accept_forwarded_batches().await;
    let leadership = setup.rogue.become_leader(setup.branch.last).await.unwrap();
    let (name, term) = (&setup.cluster.nodes[setup.rogue.id() as usize].name, leadership.vote.leader_id.term);
    // A node that is recovering from a fork is briefly unavailable.
    let follows =
        async |node: usize| setup.cluster.status(node).await.is_ok_and(|status| status.leader == *name);
    let (mut censored, contact) = (setup.seal(), setup.honest[0]);
    let dropped = AtomicUsize::new(0);
    let leading = lead(&setup, &leadership, setup.branch.clone(), batches, censored.exchange(), &dropped);
    let scenario = async {
        for node in &setup.honest {
            let followed = eventually("the node to follow the rogue", async || {
                let status = setup.cluster.status(*node).await.ok()?;
                (status.leader == *name || status.term > term).then_some(())
            });
            followed.await.unwrap();
        }
        // Other mails are still decided.
        for node in &setup.honest {
            let mut other = setup.seal();
            let opened = open(&setup.client(*node), &setup.people, &mut other).await;
            assert_eq!(opened.unwrap(), test_mail());
        }
        let (other_parties, client) = (create_parties(&setup.cluster, busy_pairs), setup.client(contact));
        let load = join_all(other_parties.iter().map(async |people| {
            loop {
                let mail = people.seal(&setup.cluster, Protocol::Cmp2, Span::from_seconds(3600)).unwrap();
                client.redeem(&people.recipient, &mail).await.unwrap();
            }
        }));
        let victim_client = setup.client(contact);
        let opened = tokio::select! {
            opened = open(&victim_client, &setup.people, &mut censored) => opened,
            _ = load, if busy_pairs > 0 => unreachable!("the load does not end"),
        };
        assert_eq!(
            opened.unwrap_or_else(|error| panic!("{error:#}\n{}", setup.cluster.log(contact))),
            test_mail()
        );
        for node in &setup.honest {
            assert!(!follows(*node).await, "the node no longer follows the rogue");
        }
        let report = prove(&setup.client(contact), &setup.people, &mut censored).await.unwrap();
        assert_eq!(report.verdict, Verdict::Released);
        setup.assert_invariants(&mut censored).await;
        setup.assert_available().await;
        if dropped.load(Ordering::Relaxed) == 0 {
            fairpost_tests::rogue::restart_scenario("the rogue was replaced before it could censor").await;
        }
    };
    tokio::select! {
        () = scenario => {}
        () = leading => panic!("the channel of forwarded batches has closed"),
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn a_leader_that_censors_one_exchange_is_replaced() {
    run_scenario(async || Box::pin(censored_until_replaced(0)).await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_censoring_leader_is_replaced_under_overload() {
    run_scenario(async || Box::pin(censored_until_replaced(150)).await).await;
}
