//! The end of a cluster with direct rounds: the rogue attacks the log, mails must be decided and proved all the same,
//! and the operators replace the rogue.

use std::time::Instant;

use anyhow::{Context as _, ensure};
use futures::future::{join_all, try_join_all};
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use tokio::sync::watch;

use super::{Attack, ChaosTest, HONEST_NODES, party_requests};
use crate::fault_injection::Network;
use crate::invariants::Observations;
use crate::rogue::{LogAttack, LogAttacker};
use crate::{eventually, wait_for_epoch_start};

/// How many requests [`LogAttack::LongBranch`] commits to one follower.
const BRANCH_LENGTH: usize = 4;

/// An attack after which the log may never work again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastAttack {
    /// One round of [`Attack::ForkedLog`].
    ForkedLog,
    /// The rogue repeats this attack until all mails are proved.
    Log(LogAttack),
}

impl ChaosTest {
    /// Draws and runs the last attack, and checks the invariants. Afterwards the rogue is no member.
    pub(super) async fn run_last_attack(&mut self) -> anyhow::Result<()> {
        // A run has time for only a few clusters, so no attack is repeated before all have been drawn.
        let mut attacks =
            Vec::from_iter(LogAttack::ALL.map(LastAttack::Log).into_iter().chain([LastAttack::ForkedLog]));
        let recent_count = self.stats.last_attacks.len() % attacks.len();
        attacks
            .retain(|attack| !self.stats.last_attacks.iter().rev().take(recent_count).any(|it| it == attack));
        let attack = *attacks.choose(&mut self.random).context("no attack is left")?;
        println!("the last attack is {attack:?}");
        self.stats.last_attacks.push(attack);
        if let Err(error) = Box::pin(self.attack_and_replace(attack)).await {
            let directory = self.testbed.save_logs()?;
            return Err(error.context(format!("the honest nodes' logs are in {}", directory.display())));
        }
        self.mails.clear();
        self.seen.clear();
        self.stats.checks += 1;
        Ok(())
    }

    async fn attack_and_replace(&mut self, attack: LastAttack) -> anyhow::Result<()> {
        let observations = Box::pin(self.observe_attack(attack)).await?;
        self.heal()?;
        let (rogue, cluster) = (self.testbed.rogue_name(), &mut self.testbed.cluster);
        let card =
            cluster.prepare_new_server_on("n5", Network::address(HONEST_NODES)).await?.display().to_string();
        cluster.launch(HONEST_NODES + 1)?;
        wait_for_epoch_start(&cluster.reconfigure(&["member", "replace", &rogue, "--with", &card]).await?)
            .await;
        let mut mails = Vec::from_iter(&mut self.mails);
        let violations =
            Box::pin(observations.violations_after_replacement(&self.testbed, &mut mails)).await?;
        ensure!(
            violations.is_empty(),
            "{}",
            Vec::from_iter(violations.iter().map(ToString::to_string)).join("\n")
        );
        Ok(())
    }

    /// Carries out the attack, waits for each mail's verdict, and collects the proofs.
    async fn observe_attack(&mut self, attack: LastAttack) -> anyhow::Result<Observations> {
        let completed = watch::Sender::default();
        let mut log_attacker = None;
        match attack {
            LastAttack::ForkedLog => {
                Box::pin(self.run_round(Attack::ForkedLog)).await?;
                self.heal()?;
            }
            LastAttack::Log(attack) => {
                let (_, branch) = self.leader_and_log_tip().await?;
                let mut new_withdrawal = || {
                    let mail = self.testbed.seal()?;
                    let command = self.testbed.withdrawal(&mail);
                    self.mails.push(mail);
                    self.stats.exchanges += 1;
                    command
                };
                let new_commands = [new_withdrawal()?, new_withdrawal()?];
                // In the first epoch, a request that was decided before adds no leaf to a branch.
                let old_commands = (0..BRANCH_LENGTH).map(|_| new_withdrawal()).collect::<Result<_, _>>()?;
                let rogue = &self.testbed.rogue;
                let attacker =
                    LogAttacker { rogue, branch, new_commands, old_commands, completed: &completed };
                log_attacker = Some((attacker, attack));
            }
        }
        let (testbed, mails, seen, random) =
            (&self.testbed, &mut self.mails, &mut self.seen, &mut self.random);
        for _ in 0..random.random_range(2..5) {
            mails.push(testbed.seal()?);
            self.stats.exchanges += 1;
        }
        let observe = async {
            if log_attacker.is_some() {
                eventually("the rogue's first completed attack on the log", async || {
                    completed.borrow().first().copied()
                })
                .await?;
            }
            let started_at = Instant::now();
            let conflicting_requests = join_all(party_requests(testbed, mails, random)?);
            let receipts = try_join_all(mails.iter().map(|mail| {
                let client = testbed.client(random.random_range(0..HONEST_NODES));
                async move {
                    let outcome = client?.redeem(&testbed.people.recipient, mail).await;
                    let outcome = outcome.with_context(|| format!("{} gets a verdict", mail.exchange()))?;
                    anyhow::Ok((mail.exchange(), outcome.verdict))
                }
            }));
            let (early_verdicts, verdicts) = tokio::join!(conflicting_requests, receipts);
            seen.extend(early_verdicts.into_iter().flatten().chain(verdicts?));
            println!(
                "{} mails are decided within {:.1?}, {} direct verdicts so far; the rogue has completed {:?}",
                mails.len(),
                started_at.elapsed(),
                testbed.cluster.direct_verdict_count(),
                *completed.borrow()
            );
            Box::pin(Observations::without_log(testbed, &mut Vec::from_iter(mails), seen)).await
        };
        let Some((attacker, attack)) = &log_attacker else { return Box::pin(observe).await };
        tokio::select! {
            observations = Box::pin(observe) => observations,
            never = Box::pin(attacker.run(*attack)) => match never {},
        }
    }
}
