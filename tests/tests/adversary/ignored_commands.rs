//! Tests that a Byzantine leader is replaced if it ignores one kind of command, whatever it answers.

use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, bail, ensure};
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::Verdict;
use fairpost_proto::log_entry::Command;
use fairpost_tests::rogue::{Censor, not_injected};
use fairpost_tests::rogue_cluster::RogueCluster;
use fairpost_tests::{eventually, prove, run};

use crate::cell::{Ally, Random, Role, Trace, play, suspicions};

/// Runs `victim`, which must succeed although the leader goes on censoring for as long as anybody follows it.
async fn despite<T>(
    censor: Censor<'_>,
    is_censored: impl FnMut(&Command) -> bool,
    random: &mut Random,
    victim: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    let (stage, has_censored) = (censor.stage, AtomicBool::new(false));
    let done = tokio::select! {
        done = victim => done.context("the leader's victim was not served")?,
        ended = Box::pin(censor.lead(is_censored, &has_censored, random)) => bail!("the rogue has stopped: {ended:?}"),
    };
    if !has_censored.load(Ordering::Relaxed) || suspicions(&stage.cluster, stage.honest[0]).await? == 0 {
        not_injected("the rogue lost its term for another reason").await;
    }
    Ok(done)
}

/// The rogue gets a token for the recipient, and leaves the honest members a share short until round 2. It ignores that
/// round or, if it `hides` it, orders it without the member whose share is missing.
async fn withhold_proof(stage: &RogueCluster, hides: bool, random: &mut Random) -> anyhow::Result<Trace> {
    let (rogue, mut sealed, mut branch) = (&stage.rogue, stage.seal()?, stage.branch.clone());
    let (exchange, second) = (sealed.exchange(), VotingRound::FIRST.next().unwrap());
    let (promiser, sharers) = (stage.honest[0], &stage.honest[1..]);
    rogue.give(|_, _| None);
    let reign = rogue.elected(branch.last).await?;
    let page = branch.add(&rogue.identity, reign.leader(), fairpost::now(), &[stage.receipt(&sealed)?])?;
    reign.show(promiser, &page).await?;
    let promise = async || rogue.statement_of(&stage.cluster, promiser, exchange, second).await.ok();
    eventually("a promise of round 2", promise).await?;
    for node in sharers {
        reign.show(*node, &page).await?;
    }
    stage.decided(sharers, page.block.sequence).await?;
    stage.lend(&page, &stage.honest).await?;
    if rogue.tokens(&stage.cluster, sharers, exchange).await?.is_empty() {
        not_injected("the rogue came too late for the shares of round 1").await;
    }

    let censor = Censor { stage, reign: &reign, branch, served: if hides { sharers } else { &stage.honest } };
    let mut orders_one = hides;
    let is_censored =
        |command: &Command| matches!(command, Command::Round(_)) && !std::mem::take(&mut orders_one);
    let client = stage.client(sharers[0])?;
    let report =
        despite(censor, is_censored, random, Box::pin(prove(&client, &stage.people, &mut sealed))).await?;
    ensure!(report.verdict == Verdict::Released, "{} is proved", report.verdict);
    Ok(Trace { seen: vec![(exchange, Verdict::Released)], mails: vec![sealed] })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_ignores_rounds_is_replaced() {
    play("ignored round", Role::Leader, &[Ally::Recipient], async |stage, _, random| {
        Box::pin(withhold_proof(stage, false, random)).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hiding_a_round_from_one_member_fails() {
    play("hidden round", Role::Leader, &[Ally::Recipient], async |stage, _, random| {
        Box::pin(withhold_proof(stage, true, random)).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_ignores_revocations_is_replaced() {
    play("ignored revocation", Role::Leader, &[Ally::Nobody], async |stage, _, random| {
        let thief = fairpost_tests::certified(&stage.cluster.ca(), "thief@example.org", 1, fairpost::now())?;
        let [dir, file] =
            ["", "stolen.crt"].map(|name| stage.cluster.path().join(name).display().to_string());
        std::fs::write(&file, &thief.chain().unwrap().certificates()[0])?;
        let reign = stage.rogue.elected(stage.branch.last).await?;
        let censor = Censor { stage, reign: &reign, branch: stage.branch.clone(), served: &stage.honest };
        let revoke = Box::pin(async {
            let ended = run("fairpostctl", ["cert", "revoke", "--dir", &dir, &file], b"").await?;
            ensure!(ended.code == Some(0), "{ended:?}");
            Ok(Trace::default())
        });
        despite(censor, |command| matches!(command, Command::Revoke(_)), random, revoke).await
    })
    .await;
}
