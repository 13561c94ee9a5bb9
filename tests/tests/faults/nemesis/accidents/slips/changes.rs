//! The commands of a reconfiguration, as an unlucky operator runs them. Any of them may fail.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use fairpost_node::reconfiguration::directory_layout::later_epochs;
use fairpost_tests::kill_command;

use super::SlipRun;
use super::machines::RunningCommand;
use super::steps::{ALL, Change, Mishap, Moment, Servers};

/// Shorter than the time between two servers' signatures.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

impl SlipRun {
    /// Returns the file of the approved change, unless too few servers answer.
    pub(super) async fn propose(&mut self, change: Change) -> anyhow::Result<Option<String>> {
        let machines = &mut self.machines;
        machines.fetch_trust().await?;
        let command = match change {
            Change::Refresh => "key refresh".to_owned(),
            Change::Replace(member) => {
                let node = machines.cluster.nodes.len();
                let card =
                    machines.cluster.prepare_new_server(&format!("n{}{node}", machines.epoch() + 5)).await?;
                machines.launch_node(node).await?;
                format!("member replace {} --with {}", machines.name(member), card.display())
            }
        };
        let file = format!("{}.change", self.changes.len());
        if !machines.run(&format!("fairpostctl {command} > {file}")).await?.is_ok() {
            return Ok(None);
        }
        machines.run_successfully(&format!("fairpostctl change approve {file} > summary")).await?;
        self.changes.push(file.clone());
        Ok(Some(file))
    }

    /// Cancels or reinstates the last change.
    pub(super) async fn run_change_command(&mut self, verb: &str, reach: Servers) -> anyhow::Result<()> {
        let Some(file) = self.changes.last() else { return Ok(()) };
        let running = self.machines.spawn(&format!("fairpostctl change {verb} {file}"), reach)?;
        self.machines.finish(running).await.map(drop)
    }

    pub(super) async fn apply(
        &mut self,
        reach: Servers,
        mishap: Option<(Moment, Mishap)>,
    ) -> anyhow::Result<()> {
        let Some(file) = self.changes.last() else { return Ok(()) };
        let seconds = if reach == ALL { 15 } else { 3 };
        let mut running =
            self.machines.spawn(&format!("fairpostctl change apply --timeout {seconds} {file}"), reach)?;
        if let Some((moment, mishap)) = mishap
            && self.wait_for_moment(&mut running, moment).await?
        {
            match mishap {
                Mishap::Interrupt => running.process.start_kill()?,
                Mishap::PowerCut => {
                    running.process.start_kill()?;
                    self.machines.kill(&self.signers())?;
                }
                Mishap::Cancel(reach) => {
                    signal(&running, "-STOP")?;
                    self.run_change_command("cancel", reach).await?;
                    signal(&running, "-CONT")?;
                }
            }
        }
        self.machines.finish(running).await?;
        self.machines.add_note(&format!("signed by {:?}", self.signers()));
        Ok(())
    }

    /// Waits for this moment. Returns `false` if the command ends before.
    async fn wait_for_moment(&self, running: &mut RunningCommand, moment: Moment) -> anyhow::Result<bool> {
        let started_at = Instant::now();
        while running.process.try_wait()?.is_none() {
            let has_come = match moment {
                Moment::AfterMillis(millis) => started_at.elapsed() >= Duration::from_millis(millis),
                Moment::SharesMade => running.stderr().contains("signing the new configuration"),
                Moment::FirstSignature => !self.signers().is_empty(),
            };
            if has_come {
                return Ok(true);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(false)
    }

    /// The members that have committed to the end of the epoch.
    fn signers(&self) -> Vec<usize> {
        let has_signed = |member: &usize| {
            let first = self.machines.cluster.data_directory(self.machines.node(*member));
            let later = later_epochs(&first).into_iter().find(|(epoch, _)| *epoch == self.machines.epoch());
            later.map_or(first, |(_, directory)| directory.join("data")).join("epoch-ends").exists()
        };
        ALL.iter().copied().filter(has_signed).collect()
    }
}

fn signal(running: &RunningCommand, signal: &str) -> anyhow::Result<()> {
    let process = running.process.id().context("the command has ended")?;
    ensure!(kill_command().args([signal, &process.to_string()]).status()?.success(), "kill {signal} failed");
    Ok(())
}
