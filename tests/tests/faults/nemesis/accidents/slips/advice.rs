//! An operator who knows nothing of what has happened, and does only what the messages advise.

use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use fairpost_ops::evidence::parse_time;
use fairpost_ops::reconfiguration;
use fairpost_proto::ids::Timestamp;
use fairpost_tests::eventually;

use super::SlipRun;
use super::steps::{ALL, Change, Recovery};

const REPAIR_TIMEOUT: Duration = Duration::from_secs(240);
pub(super) const MAX_ATTEMPTS: usize = 5;

/// The time that follows these words.
pub(super) fn time_after(text: &str, words: &str) -> Option<Timestamp> {
    parse_time(text.split_once(words)?.1.split_inclusive('Z').next()?).ok()
}

impl SlipRun {
    /// Ends the faults, and follows the alarms' advice until `health` is fine.
    pub(super) async fn repair(&mut self) -> anyhow::Result<()> {
        self.machines.set_all_clocks(0)?;
        self.machines.launch().await?;
        // A half-signed change does no harm until its start.
        self.machines.advance_time(70)?;
        let started_at = Instant::now();
        while !self.machines.run("fairpostctl health --timeout 20 --wait 10").await?.is_ok() {
            let status = self.machines.run("fairpostctl status --timeout 20").await?.text;
            ensure!(started_at.elapsed() < REPAIR_TIMEOUT, "the advice does not help:\n{status}");
            let alarms = Vec::from_iter(status.lines().filter(|line| line.starts_with("alarm"))).join("\n");
            Box::pin(self.follow_advice(&alarms)).await?;
        }
        self.machines.fetch_trust().await
    }

    /// Follows one piece of advice from alarms or warnings, if they have any.
    pub(super) async fn follow_advice(&mut self, text: &str) -> anyhow::Result<()> {
        self.machines.fetch_trust().await?;
        let named_member =
            ALL.iter().find(|it| text.starts_with(&format!("warning: {} ", self.machines.name(**it))));
        if text.contains("still run") && self.stop_old_servers()? {
            self.followed.insert("stop old servers");
        } else if text.contains("change apply") || text.contains("apply the change again") {
            self.followed.insert("apply");
            let is_named = |file: &&String| {
                let change = reconfiguration::read(&self.machines.path(file)).unwrap();
                text.contains(&change.change().digest().to_string())
            };
            let file = self
                .changes
                .iter()
                .find(is_named)
                .or(self.changes.last())
                .context("no change has been proposed")?;
            self.apply_as_advised(file.clone()).await?;
        } else if let Some(member) = named_member.filter(|_| text.contains("member replace")) {
            self.followed.insert("replace");
            self.complete(Change::Replace(*member)).await?;
        } else if text.contains("key refresh") {
            self.followed.insert("refresh");
            self.complete(Change::Refresh).await?;
        } else if let Some(time) =
            time_after(text, "sealed up to ").or_else(|| time_after(text, "starts only at "))
        {
            self.followed.insert("wait");
            self.machines.advance_time_to(time)?;
        }
        Ok(())
    }

    pub(super) async fn complete(&mut self, change: Change) -> anyhow::Result<()> {
        let file = self.propose(change).await?.context("the change can't be proposed")?;
        self.apply_as_advised(file).await
    }

    async fn apply_as_advised(&mut self, mut file: String) -> anyhow::Result<()> {
        let mut text = String::new();
        for _ in 0..MAX_ATTEMPTS {
            let applied = self.machines.run(&format!("fairpostctl change apply --timeout 30 {file}")).await?;
            if applied.is_ok() || applied.text.contains("has already started") {
                // Until the new epoch starts.
                return self.machines.advance_time(45);
            }
            text = applied.text;
            if let Some((_, other)) = text.split_once("apply that one first; it is saved as ") {
                self.followed.insert("apply the other");
                other.trim().clone_into(&mut file);
            } else if text.contains("fairpostctl change reinstate") {
                self.followed.insert("reinstate");
                self.machines.run_successfully(&format!("fairpostctl change reinstate {file}")).await?;
            } else if let Some(time) = time_after(&text, "cannot start before ") {
                self.followed.insert("wait");
                self.machines.advance_time_to(time)?;
            } else if text.contains("disaster recovery") {
                // Only different changes can split the members over two views.
                ensure!(self.changes.len() > 1, "a single change needs a recovery: {text}");
                self.followed.insert("recover");
                return Box::pin(self.recover(Recovery::default())).await;
            } else if applied.code != Some(75) {
                break;
            }
        }
        bail!("`change apply` names no way out: {text}")
    }

    pub(super) async fn await_alarm(&mut self, words: &str) -> anyhow::Result<()> {
        let has_alarm = async || match self.machines.run("fairpostctl health --timeout 20").await {
            Ok(health) if health.is_ok() || !health.text.contains(words) => None,
            result => Some(result.map(drop)),
        };
        eventually(&format!("the alarm {words:?}"), has_alarm).await?
    }

    pub(super) async fn expect_alarm(&mut self, words: &str) -> anyhow::Result<()> {
        for command in ["health", "status", "doctor"] {
            // A server that has just started may name another problem first, but nothing is ever fine.
            let run_command =
                async || match self.machines.run(&format!("fairpostctl {command} --timeout 20")).await {
                    Ok(output) if !output.is_ok() && !output.text.contains(words) => None,
                    output => Some(output),
                };
            let output = eventually(&format!("{words:?} from `{command}`"), run_command).await??;
            ensure!(!output.is_ok(), "{command} finds no problem: {}", output.text);
        }
        Ok(())
    }
}
