//! Tests that a Byzantine leader cannot cause two verdicts by falsely declaring entries committed, or by replacing them
//! in a later term.

use std::collections::BTreeSet;

use fairpost_node::consensus::message::AppendResponse;
use fairpost_proto::ids::Verdict;
use fairpost_tests::{Settings, eventually, mail, open, prove};

use super::claims::assert_refused;
use super::{Stage, run_scenario};

#[tokio::test(flavor = "multi_thread")]
async fn a_conflicting_entry_in_a_later_term_yields_no_second_token() {
    run_scenario(async || {
        let stage = Stage::with_rogue_leader(Settings::default()).await;
        let mut sealed = stage.seal();
        let (one, two) = (stage.honest[0], &stage.honest[1..]);
        let leadership = stage.rogue.become_leader(stage.branch.last).await.unwrap();
        let released = stage.next_entry(&leadership, stage.receipt(&sealed));
        leadership.send_committed(one, &released).await.unwrap();
        stage.wait_applied(&[one], released.block.sequence).await;
        stage.send_rogue_vote(&released, &[one]).await;
        drop(leadership);

        let leadership = stage.rogue.become_leader(released.id()).await.unwrap();
        let withdrawn = stage.next_entry(&leadership, stage.withdrawal(&sealed));
        assert!(withdrawn.id() > released.id());
        let rewritten =
            leadership.append_entries(one, Some(withdrawn.before), vec![withdrawn.entry.clone()], None).await;
        assert_refused(rewritten.unwrap(), "conflicts with the log");
        for node in two {
            leadership.send_committed(*node, &withdrawn).await.unwrap();
        }
        stage.wait_applied(two, withdrawn.block.sequence).await;
        stage.send_rogue_vote(&withdrawn, two).await;
        let key_share = stage.rogue.key_share().clone();
        stage.rogue.set_share_handler(move |_, exchange| {
            let verdict = Verdict::Withdrawn;
            Some((verdict, key_share.share(verdict, exchange).to_bytes().to_vec()))
        });
        let obtainable = eventually("the withdrawal's token", async || {
            let tokens = stage.obtainable_tokens(&sealed).await;
            (!tokens.is_empty()).then_some(tokens)
        });
        assert_eq!(obtainable.await.unwrap(), BTreeSet::from([Verdict::Withdrawn]));
        drop(leadership);
        // One node's log differs from the others', so it truncates it.
        stage.assert_available().await;
        stage.assert_invariants(&mut sealed).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_replaced_before_its_commit_decides_nothing() {
    run_scenario(async || {
        let stage = Stage::with_rogue_leader(Settings::default()).await;
        let mut sealed = stage.seal();
        let leadership = stage.rogue.become_leader(stage.branch.last).await.unwrap();
        let released = stage.next_entry(&leadership, stage.receipt(&sealed));
        for node in &stage.honest[..2] {
            let response = leadership
                .append_entries(*node, Some(released.before), vec![released.entry.clone()], None)
                .await;
            assert_eq!(response.unwrap(), Ok(AppendResponse::Success));
        }
        // Honest nodes do not vote for an uncommitted entry, although the rogue does.
        stage.send_rogue_vote(&released, &stage.honest).await;
        assert_eq!(stage.obtainable_tokens(&sealed).await, BTreeSet::new());
        drop(leadership);

        let leadership = stage.rogue.become_leader(released.id()).await.unwrap();
        let withdrawn = stage.next_entry(&leadership, stage.withdrawal(&sealed));
        for node in &stage.honest {
            leadership.send_committed(*node, &withdrawn).await.unwrap();
        }
        let obtainable = eventually("the withdrawal's token", async || {
            let tokens = stage.obtainable_tokens(&sealed).await;
            (!tokens.is_empty()).then_some(tokens)
        });
        assert_eq!(obtainable.await.unwrap(), BTreeSet::from([Verdict::Withdrawn]));
        drop(leadership);
        stage.assert_invariants(&mut sealed).await;
        stage.assert_available().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_declared_committed_at_one_node_is_decided_by_all() {
    run_scenario(async || {
        let stage = Stage::with_rogue_leader(Settings::default()).await;
        let mut sealed = stage.seal();
        let leadership = stage.rogue.become_leader(stage.branch.last).await.unwrap();
        let entry = stage.next_entry(&leadership, stage.receipt(&sealed));
        let (one, other) = (stage.honest[1], stage.honest[2]);
        leadership.send_committed(one, &entry).await.unwrap();
        stage.wait_applied(&[one], entry.block.sequence).await;
        stage.send_rogue_vote(&entry, &[one]).await;
        assert_eq!(
            stage.obtainable_tokens(&sealed).await,
            BTreeSet::new(),
            "one honest vote and the rogue's are no quorum"
        );
        drop(leadership);
        // Only that node can be elected now, because the others' logs are shorter.
        let opened = open(&stage.client(other), &stage.people, &mut sealed).await;
        assert_eq!(opened.unwrap_or_else(|error| panic!("{error:#}\n{}", stage.cluster.log(other))), mail());
        let report = prove(&stage.client(other), &stage.people, &mut sealed).await.unwrap();
        assert_eq!(report.verdict, Verdict::Released);
        stage.assert_invariants(&mut sealed).await;
        stage.assert_available().await;
        eventually("equal evidence logs on the honest nodes", async || {
            let mut roots = BTreeSet::new();
            for node in &stage.honest {
                let status = stage.cluster.status(*node).await.ok()?;
                roots.insert((status.evidence_log_size, status.evidence_log_root));
            }
            (roots.len() == 1).then_some(())
        })
        .await
        .unwrap();
    })
    .await;
}
