//! Tests that a Byzantine leader is replaced if it ignores one kind of command, and that direct rounds end a mail
//! whose rounds it obstructs.

use std::future::pending;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, bail, ensure};
use fairpost_api::v1::CommandResult;
use fairpost_api::v1::command_result::Kind;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::log_entry::{Command, NewRoundJustification};
use fairpost_tests::rogue::{Censor, restart_scenario};
use fairpost_tests::rogue_cluster::RogueCluster;
use fairpost_tests::{Settings, ctl, eventually, prove};

use crate::cell::{Ally, Random, Role, Trace, run_cells_with, suspicion_count};

/// Runs `victim`, which must succeed although the leader goes on censoring for as long as anybody follows it.
async fn run_under_censorship<T>(
    censor: Censor<'_>,
    is_censored: impl FnMut(&Command) -> bool,
    random: &mut Random,
    victim: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    let (setup, has_censored) = (censor.setup, AtomicBool::new(false));
    let result = tokio::select! {
        result = victim => result.context("the leader's victim was not served")?,
        exit = Box::pin(censor.lead(is_censored, &has_censored, random)) => bail!("the rogue has stopped: {exit:?}"),
    };
    let needs_suspicion = setup.cluster.is_log_only;
    if needs_suspicion
        && (!has_censored.load(Ordering::Relaxed)
            || suspicion_count(&setup.cluster, setup.honest[0]).await? == 0)
    {
        restart_scenario("the rogue lost its term for another reason").await;
    }
    Ok(result)
}

/// The rogue gets a token for the recipient, and leaves the honest members a share short until round 2. It ignores that
/// round or, if `orders_round`, orders it without the member whose share is missing.
async fn withhold_proof(
    setup: &RogueCluster,
    orders_round: bool,
    random: &mut Random,
) -> anyhow::Result<Trace> {
    let (rogue, mut sealed, mut branch) = (&setup.rogue, setup.seal()?, setup.branch.clone());
    let (exchange, second) = (sealed.exchange(), VotingRound::FIRST.next().unwrap());
    let (withholder, signers) = (setup.honest[0], &setup.honest[1..]);
    rogue.set_share_handler(|_, _| None);
    let leadership = rogue.become_leader(branch.last).await?;
    let entry =
        branch.append(&rogue.identity, leadership.leader(), fairpost::now(), &[setup.receipt(&sealed)?])?;
    leadership.send_committed(withholder, &entry).await?;
    let promise = async || rogue.fetch_statement(&setup.cluster, withholder, exchange, second).await.ok();
    eventually("a promise of round 2", promise).await?;
    for node in signers {
        leadership.send_committed(*node, &entry).await?;
    }
    setup.wait_applied(signers, entry.block.sequence).await?;
    setup.send_rogue_vote(&entry, &setup.honest).await?;
    if rogue.obtainable_tokens(&setup.cluster, signers, exchange).await?.is_empty() {
        restart_scenario("the rogue came too late for the shares of round 1").await;
    }

    let followers = if orders_round { signers } else { &setup.honest };
    let censor = Censor { setup, leadership: &leadership, branch, followers };
    let mut orders_next_round = orders_round;
    let is_censored =
        |command: &Command| matches!(command, Command::Round(_)) && !std::mem::take(&mut orders_next_round);
    let client = setup.client(signers[0])?;
    let report = run_under_censorship(
        censor,
        is_censored,
        random,
        Box::pin(prove(&client, &setup.people, &mut sealed)),
    )
    .await?;
    ensure!(report.verdict == Verdict::Released, "the proof shows {} instead of a delivery", report.verdict);
    Ok(Trace { party_verdicts: vec![(exchange, Verdict::Released)], mails: vec![sealed] })
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci, long: slow"]
async fn a_leader_that_ignores_rounds_is_replaced() {
    run_cells_with(
        Settings::log_only(),
        "ignored round",
        Role::Leader,
        &[Ally::Recipient],
        async |setup, _, random| Box::pin(withhold_proof(setup, false, random)).await,
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, long: slow"]
async fn hiding_a_round_from_one_member_fails() {
    run_cells_with(
        Settings::default(),
        "hidden round",
        Role::Leader,
        &[Ally::Recipient],
        async |setup, _, random| Box::pin(withhold_proof(setup, true, random)).await,
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci, long: slow"]
async fn a_leader_that_ignores_revocations_is_replaced() {
    run_cells_with(
        Settings::log_only(),
        "ignored revocation",
        Role::Leader,
        &[Ally::Nobody],
        async |setup, _, random| {
            let thief = fairpost_tests::certified_identity(
                &setup.cluster.ca_directory(),
                "thief@example.org",
                1,
                fairpost::now(),
            )?;
            let [dir, file] =
                ["", "stolen.crt"].map(|name| setup.cluster.path().join(name).display().to_string());
            std::fs::write(&file, &thief.chain().unwrap().certificates()[0])?;
            let leadership = setup.rogue.become_leader(setup.branch.last).await?;
            let censor = Censor::new(setup, &leadership, &setup.honest);
            let revoke = Box::pin(async {
                ctl(["cert", "revoke", "--dir", &dir, &file]).stdout().await?;
                Ok(Trace::default())
            });
            run_under_censorship(censor, |command| matches!(command, Command::Revoke(_)), random, revoke)
                .await
        },
    )
    .await;
}

/// The sender must get the proof of a receipt that the rogue leader obstructs in this way.
async fn assert_proved_despite(
    behaviour: &str,
    obstruct: impl AsyncFn(Censor<'_>, ExchangeId, Command) -> anyhow::Result<()>,
) {
    run_cells_with(Settings::default(), behaviour, Role::Leader, &[Ally::Recipient], async |setup, _, _| {
        let (setup, mut sealed) = (&*setup, setup.seal()?);
        let (exchange, receipt) = (sealed.exchange(), setup.receipt(&sealed)?);
        setup.rogue.set_share_handler(|_, _| None);
        let leadership = setup.rogue.become_leader(setup.branch.last).await?;
        let censor = Censor::new(setup, &leadership, &setup.honest[..2]);
        let obstructing = async {
            println!("the rogue has ended with {:?}", obstruct(censor, exchange, receipt).await);
            pending().await
        };
        let proving = async {
            setup.wait_applied(&setup.honest[..2], setup.branch.state.sequence + 1).await?;
            prove(&setup.client(setup.honest[0])?, &setup.people, &mut sealed).await
        };
        let report = tokio::select! {
            report = Box::pin(proving) => report?,
            never = Box::pin(obstructing) => never,
        };
        ensure!(
            report.verdict == Verdict::Released,
            "the proof shows {} instead of a delivery",
            report.verdict
        );
        Ok(Trace { party_verdicts: vec![(exchange, Verdict::Released)], mails: vec![sealed] })
    })
    .await;
}

/// Tells a member that lacks the mail that it cannot expire yet, so that no command is ignored.
async fn answer_promptly(setup: &RogueCluster) -> anyhow::Result<()> {
    let mut batches = setup.rogue.accept_forwarded_batches().await;
    while let Some(batch) = batches.recv().await {
        let early = CommandResult { kind: Kind::TooEarly.into(), ..CommandResult::default() };
        let _ = batch.responder.send(vec![early; batch.commands.len()]);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, long: slow"]
async fn hiding_the_first_round_fails() {
    Box::pin(assert_proved_despite("hidden first round", async |mut censor, _, receipt| {
        censor.commit_entry(&[receipt]).await?;
        answer_promptly(censor.setup).await
    }))
    .await;
}

/// Two members get each round, and promise the next before the third gets it.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, long: slow"]
async fn aborting_each_round_with_the_next_fails() {
    Box::pin(assert_proved_despite("aborted rounds", async |mut censor, exchange, mut command| {
        let (setup, mut round) = (censor.setup, VotingRound::FIRST);
        let Command::Party(receipt) = command.clone() else { bail!("not a receipt") };
        loop {
            round = round.next().unwrap();
            let entry = censor.branch.append(
                &setup.rogue.identity,
                censor.leadership.leader(),
                fairpost::now(),
                &[command],
            )?;
            let mut statements = vec![setup.rogue.sign_statement(exchange, round, None)];
            for node in censor.followers {
                censor.leadership.send_committed(*node, &entry).await?;
            }
            for node in censor.followers {
                let promise =
                    async || setup.rogue.fetch_statement(&setup.cluster, *node, exchange, round).await.ok();
                statements.push(eventually("the member's promise of the next round", promise).await?);
            }
            censor.leadership.send_committed(setup.honest[2], &entry).await?;
            statements.sort_by_key(|statement| *statement.signer());
            command = Command::Round(NewRoundJustification {
                nro: receipt.nro.clone(),
                statements: statements.iter().map(|statement| statement.bytes().to_vec()).collect(),
                receipt: receipt.evidence.clone(),
                withdrawal: None,
                refusal: None,
            });
        }
    }))
    .await;
}
