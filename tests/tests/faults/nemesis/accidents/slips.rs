//! Operators' slips: sequences of real commands that reach only some servers, with crashes and clock jumps.
//!
//! Afterwards the network and the clocks are repaired, and the operator does only what the messages advise. Then
//! `health` must become fine and be right about it, and no mail may have lost its proof or get a second verdict.

mod advice;
mod changes;
mod machines;
mod mails;
mod recovery;
mod scripts;
mod steps;

use std::collections::BTreeSet;

use anyhow::{Context as _, ensure};

use super::{LIMIT, SEED_VAR, length, run_seeds, save_logs};
use crate::nemesis::AROUND;
use crate::scenario;
use machines::Machines;
use mails::{Mail, SHORT_TIMEOUT};
use steps::{ALL, Step};

/// What runs if neither a seed nor a duration is given: two members cancel a change that a third has signed.
const DEFAULT_SEED: u64 = 11;

scenario!(
    #[ignore = "system, ci, long"]
    no_slip_stops_the_cluster,
    length().unwrap() + LIMIT + AROUND,
    async {
        machines::enable_firewall()?;
        Box::pin(run_seeds(DEFAULT_SEED, async |seed| {
            let steps = steps::draw(seed);
            eprintln!("{SEED_VAR}={seed}: {steps:?}");
            Box::pin(play(&seed.to_string(), &steps)).await
        }))
        .await
    }
);

/// Runs these steps on a new cluster, and then repairs and checks it. Returns the advice that was followed.
async fn play(name: &str, steps: &[Step]) -> anyhow::Result<String> {
    let machines = Box::pin(Machines::start()).await?;
    let mut run = SlipRun { machines, mails: Vec::new(), changes: Vec::new(), followed: BTreeSet::new() };
    let outcome =
        tokio::time::timeout(LIMIT, Box::pin(run.play(steps))).await.context("the run timed out").flatten();
    let Machines { transcript, old_cluster, cluster, .. } = &run.machines;
    save_logs(&format!("slips-{name}"), transcript, old_cluster.as_ref(), cluster)?;
    outcome.map(|()| format!("epoch {}, after the advice {:?}", run.machines.epoch(), run.followed))
}

struct SlipRun {
    machines: Machines,
    mails: Vec<Mail>,
    /// The files of the approved changes. Steps refer to the last one.
    changes: Vec<String>,
    followed: BTreeSet<&'static str>,
}

impl SlipRun {
    async fn play(&mut self, steps: &[Step]) -> anyhow::Result<()> {
        self.create_users().await?;
        self.seal().await?;
        self.deliver().await.context("before any slip")?;
        for step in steps.iter().chain([&Step::Repair]) {
            self.machines.add_note(&format!("# {step:?}"));
            Box::pin(self.step(*step)).await.with_context(|| format!("{step:?}"))?;
        }
        self.machines.kill(&ALL[steps.len() % 4..][..1])?;
        self.deliver().await.context("health has said that one more server may fail")?;
        self.machines.launch().await?;
        self.check_verdicts().await
    }

    async fn step(&mut self, step: Step) -> anyhow::Result<()> {
        match step {
            Step::TryDeliver => drop(self.try_deliver(SHORT_TIMEOUT).await?),
            Step::Deliver => self.deliver().await?,
            Step::OpenPending => drop(self.run_on_mail("open", 0, SHORT_TIMEOUT).await?),
            Step::QueryPending => drop(self.run_on_mail("status", 0, SHORT_TIMEOUT).await?),
            Step::DecidePending => self.decide_pending().await?,
            Step::WithdrawDecided => self.withdraw_decided().await?,
            Step::Propose(change) => drop(self.propose(change).await?),
            Step::TakeOtherChange => self.changes.reverse(),
            Step::Apply { reach, mishap } => self.apply(reach, mishap).await?,
            Step::Cancel { reach } => self.run_change_command("cancel", reach).await?,
            Step::Reinstate { reach } => self.run_change_command("reinstate", reach).await?,
            Step::Complete(change) => self.complete(change).await?,
            Step::Kill(servers) => self.machines.kill(servers)?,
            Step::Launch => self.machines.launch().await?,
            Step::Jump(seconds) => self.machines.set_all_clocks(seconds)?,
            Step::JumpOn(servers, seconds) => self.machines.set_clocks(servers, seconds)?,
            Step::Wait(seconds) => self.machines.advance_time(seconds)?,
            Step::Recover(recovery) => self.recover(recovery).await?,
            Step::Repair => {
                self.repair().await?;
                self.deliver().await.context("health is fine")?;
            }
            Step::AwaitAlarm(words) => self.await_alarm(words).await?,
            Step::ExpectAlarm(words) => self.expect_alarm(words).await?,
            Step::ExpectAdvice(advice) => {
                ensure!(self.followed.iter().eq(advice), "the advice was {:?}", self.followed);
            }
            Step::ExpectProofs => self.expect_proofs().await?,
        }
        Ok(())
    }
}
