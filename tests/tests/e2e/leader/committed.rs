//! Tests that a Byzantine leader cannot cause two verdicts by falsely declaring entries committed, or by replacing them
//! in a later term.

use std::collections::BTreeSet;

use fairpost_node::consensus::message::AppendResponse;
use fairpost_proto::ids::Verdict;
use fairpost_tests::{Settings, eventually, mail, open, prove};

use super::claims::refused;
use super::{Stage, told};

#[tokio::test(flavor = "multi_thread")]
async fn an_elected_leader_that_decides_otherwise_in_another_term_brings_about_one_token() {
    told(async || {
        let stage = Stage::usurped(Settings::default()).await;
        let mut sealed = stage.seal();
        let (one, two) = (stage.honest[0], &stage.honest[1..]);
        let reign = stage.rogue.elected(stage.branch.last).await.unwrap();
        let released = stage.next(&reign, stage.receipt(&sealed));
        reign.show(one, &released).await.unwrap();
        stage.decided(&[one], released.block.sequence).await;
        stage.lend(&released, &[one]).await;
        drop(reign);

        let reign = stage.rogue.elected(released.id()).await.unwrap();
        let withdrawn = stage.next(&reign, stage.withdrawal(&sealed));
        assert!(withdrawn.id() > released.id());
        let rewritten = reign.send(one, Some(withdrawn.before), vec![withdrawn.entry.clone()], None).await;
        refused(rewritten.unwrap(), "conflicts with the log");
        for node in two {
            reign.show(*node, &withdrawn).await.unwrap();
        }
        stage.decided(two, withdrawn.block.sequence).await;
        stage.lend(&withdrawn, two).await;
        let secret = stage.rogue.secret().clone();
        stage.rogue.give(move |_, exchange| {
            let verdict = Verdict::Withdrawn;
            Some((verdict, secret.share(verdict, exchange).to_bytes().to_vec()))
        });
        let made = eventually("the withdrawal's token", async || {
            let tokens = stage.tokens(&sealed).await;
            (!tokens.is_empty()).then_some(tokens)
        });
        assert_eq!(made.await.unwrap(), BTreeSet::from([Verdict::Withdrawn]));
        drop(reign);
        // One node has another log than the rest, and goes back.
        stage.decides_another().await;
        stage.holds(&mut sealed).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_an_elected_leader_takes_back_before_it_is_committed_decides_nothing() {
    told(async || {
        let stage = Stage::usurped(Settings::default()).await;
        let mut sealed = stage.seal();
        let reign = stage.rogue.elected(stage.branch.last).await.unwrap();
        let released = stage.next(&reign, stage.receipt(&sealed));
        for node in &stage.honest[..2] {
            let sent = reign.send(*node, Some(released.before), vec![released.entry.clone()], None).await;
            assert_eq!(sent.unwrap(), Ok(AppendResponse::Success));
        }
        // Nobody votes for what is not committed; the rogue does.
        stage.lend(&released, &stage.honest).await;
        assert_eq!(stage.tokens(&sealed).await, BTreeSet::new());
        drop(reign);

        let reign = stage.rogue.elected(released.id()).await.unwrap();
        let withdrawn = stage.next(&reign, stage.withdrawal(&sealed));
        for node in &stage.honest {
            reign.show(*node, &withdrawn).await.unwrap();
        }
        let made = eventually("the withdrawal's token", async || {
            let tokens = stage.tokens(&sealed).await;
            (!tokens.is_empty()).then_some(tokens)
        });
        assert_eq!(made.await.unwrap(), BTreeSet::from([Verdict::Withdrawn]));
        drop(reign);
        stage.holds(&mut sealed).await;
        stage.decides_another().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_that_an_elected_leader_calls_committed_at_one_node_alone_is_decided_by_all() {
    told(async || {
        let stage = Stage::usurped(Settings::default()).await;
        let mut sealed = stage.seal();
        let reign = stage.rogue.elected(stage.branch.last).await.unwrap();
        let page = stage.next(&reign, stage.receipt(&sealed));
        let (one, other) = (stage.honest[1], stage.honest[2]);
        reign.show(one, &page).await.unwrap();
        stage.decided(&[one], page.block.sequence).await;
        stage.lend(&page, &[one]).await;
        assert_eq!(stage.tokens(&sealed).await, BTreeSet::new(), "it is one of four");
        drop(reign);
        // Nobody but that one can be elected now: the others' logs are shorter.
        let opened = open(&stage.client(other), &stage.people, &mut sealed).await;
        assert_eq!(opened.unwrap_or_else(|error| panic!("{error:#}\n{}", stage.cluster.log(other))), mail());
        let report = prove(&stage.client(other), &stage.people, &mut sealed).await.unwrap();
        assert_eq!(report.verdict, Verdict::Released);
        stage.holds(&mut sealed).await;
        stage.decides_another().await;
        eventually("one log", async || {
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
