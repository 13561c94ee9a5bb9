//! Tests that a Byzantine leader cannot cause two verdicts by falsely declaring entries committed, or by replacing them
//! in a later term.

use std::collections::BTreeSet;

use fairpost_node::consensus::message::AppendResponse;
use fairpost_proto::ids::Verdict;
use fairpost_tests::{Settings, eventually, open, prove, test_mail};

use super::claims::assert_refused;
use super::{RogueSetup, run_scenario};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn a_conflicting_entry_in_a_later_term_yields_no_second_token() {
    run_scenario(async || {
        let setup = RogueSetup::with_rogue_leader(Settings::default()).await;
        let mut sealed = setup.seal();
        let (one, two) = (setup.honest[0], &setup.honest[1..]);
        let leadership = setup.rogue.become_leader(setup.branch.last).await.unwrap();
        let released = setup.next_entry(&leadership, setup.receipt(&sealed));
        leadership.send_committed(one, &released).await.unwrap();
        setup.wait_applied(&[one], released.block.sequence).await;
        setup.send_rogue_vote(&released, &[one]).await;
        drop(leadership);

        let leadership = setup.rogue.become_leader(released.id()).await.unwrap();
        let withdrawn = setup.next_entry(&leadership, setup.withdrawal(&sealed));
        assert!(withdrawn.id() > released.id());
        let rewritten = leadership
            .append_entries(one, Some(withdrawn.prev_log_id), vec![withdrawn.entry.clone()], None)
            .await;
        assert_refused(rewritten.unwrap(), "conflicts with the log");
        for node in two {
            leadership.send_committed(*node, &withdrawn).await.unwrap();
        }
        setup.wait_applied(two, withdrawn.block.sequence).await;
        setup.send_rogue_vote(&withdrawn, two).await;
        let key_share = setup.rogue.key_share().clone();
        setup.rogue.set_share_handler(move |_, exchange| {
            let verdict = Verdict::Withdrawn;
            Some((verdict, key_share.share(verdict, exchange).to_bytes().to_vec()))
        });
        let obtainable = eventually("the withdrawal's token", async || {
            let tokens = setup.obtainable_tokens(&sealed).await;
            (!tokens.is_empty()).then_some(tokens)
        });
        assert_eq!(obtainable.await.unwrap(), BTreeSet::from([Verdict::Withdrawn]));
        drop(leadership);
        // One node's log differs from the others', so it truncates it.
        setup.assert_available().await;
        setup.assert_invariants(&mut sealed).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn an_entry_replaced_before_its_commit_decides_nothing() {
    run_scenario(async || {
        let setup = RogueSetup::with_rogue_leader(Settings::default()).await;
        let mut sealed = setup.seal();
        let leadership = setup.rogue.become_leader(setup.branch.last).await.unwrap();
        let released = setup.next_entry(&leadership, setup.receipt(&sealed));
        for node in &setup.honest[..2] {
            let response = leadership
                .append_entries(*node, Some(released.prev_log_id), vec![released.entry.clone()], None)
                .await;
            assert_eq!(response.unwrap(), Ok(AppendResponse::Success));
        }
        // Honest nodes do not vote for an uncommitted entry, although the rogue does.
        setup.send_rogue_vote(&released, &setup.honest).await;
        assert_eq!(setup.obtainable_tokens(&sealed).await, BTreeSet::new());
        drop(leadership);

        let leadership = setup.rogue.become_leader(released.id()).await.unwrap();
        let withdrawn = setup.next_entry(&leadership, setup.withdrawal(&sealed));
        for node in &setup.honest {
            leadership.send_committed(*node, &withdrawn).await.unwrap();
        }
        let obtainable = eventually("the withdrawal's token", async || {
            let tokens = setup.obtainable_tokens(&sealed).await;
            (!tokens.is_empty()).then_some(tokens)
        });
        assert_eq!(obtainable.await.unwrap(), BTreeSet::from([Verdict::Withdrawn]));
        drop(leadership);
        setup.assert_invariants(&mut sealed).await;
        setup.assert_available().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn an_entry_declared_committed_at_one_node_is_decided_by_all() {
    run_scenario(async || {
        let setup = RogueSetup::with_rogue_leader(Settings::default()).await;
        let mut sealed = setup.seal();
        let leadership = setup.rogue.become_leader(setup.branch.last).await.unwrap();
        let entry = setup.next_entry(&leadership, setup.receipt(&sealed));
        let (one, other) = (setup.honest[1], setup.honest[2]);
        leadership.send_committed(one, &entry).await.unwrap();
        setup.wait_applied(&[one], entry.block.sequence).await;
        setup.send_rogue_vote(&entry, &[one]).await;
        assert_eq!(
            setup.obtainable_tokens(&sealed).await,
            BTreeSet::new(),
            "one honest vote and the rogue's are no quorum"
        );
        drop(leadership);
        // Only that node can be elected now, because the others' logs are shorter.
        let opened = open(&setup.client(other), &setup.people, &mut sealed).await;
        assert_eq!(
            opened.unwrap_or_else(|error| panic!("{error:#}\n{}", setup.cluster.log(other))),
            test_mail()
        );
        let report = prove(&setup.client(other), &setup.people, &mut sealed).await.unwrap();
        assert_eq!(report.verdict, Verdict::Released);
        setup.assert_invariants(&mut sealed).await;
        setup.assert_available().await;
        eventually("equal evidence logs on the honest nodes", async || {
            let mut roots = BTreeSet::new();
            for node in &setup.honest {
                let status = setup.cluster.status(*node).await.ok()?;
                roots.insert((status.evidence_log_size, status.evidence_log_root));
            }
            (roots.len() == 1).then_some(())
        })
        .await
        .unwrap();
    })
    .await;
}
