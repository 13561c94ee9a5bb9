//! The manual's procedures, carried out by an operator who may have the accident himself.

use std::fs;
use std::process::{Output, Stdio};
use std::time::Duration;

use anyhow::ensure;
use fairpost_tests::fault_injection::Clock;
use fairpost_tests::{ctl, with_timeout};
use tokio::process::Command;

use super::AccidentRun;
use super::plan::{Accident, Lasts, Procedure};

impl AccidentRun {
    /// Runs `fairpostctl`, with the operator's accident if the plan has one.
    pub(super) async fn run_ctl(&mut self, line: &str) -> anyhow::Result<Output> {
        let mut command = Command::from(ctl(line.split(' ')).command());
        command.stdin(Stdio::null()).kill_on_drop(true);
        match self.plan.accident {
            Accident::OperatorsClock { ahead_seconds } => {
                let clock = Clock::create(&self.cluster.path().join("clock"))?;
                clock.set_offset(ahead_seconds * 1000)?;
                command.envs(clock.environment());
            }
            Accident::Interrupted { after_millis } => {
                let mut first = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
                if tokio::time::timeout(Duration::from_millis(after_millis), first.wait()).await.is_err() {
                    first.kill().await?;
                }
            }
            Accident::Repeated => drop(with_timeout(line, command.output()).await??),
            _ => {}
        }
        let output = with_timeout(line, command.output()).await??;
        let text = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
        self.transcript.push_str(&format!("$ {line}\n{text}{}\n", output.status));
        ensure!(output.status.success() || !text.is_empty() && !text.contains("panicked"), "{line}: {text}");
        // The backed-up records were in SST files, so only a lasting loss of those can look like a rollback.
        ensure!(
            !text.contains("ROLLED BACK") || self.plan.lasts() != Lasts::UntilProcedure,
            "{line}: {text}"
        );
        Ok(output)
    }

    async fn ctl_succeeds(&mut self, line: &str) -> anyhow::Result<bool> {
        Ok(Box::pin(self.run_ctl(line)).await?.status.success())
    }

    /// Begins or continues the procedure. Returns whether it is complete.
    pub(super) async fn run_procedure(&mut self) -> anyhow::Result<bool> {
        match self.plan.procedure {
            Procedure::Backup => self.save_backup().await,
            Procedure::Refresh => self.reconfigure("key refresh").await,
            Procedure::Replacement => {
                if self.cluster.nodes.len() == 4 {
                    self.cluster.start_new_server("n5").await?;
                }
                let (victim, card) = (self.plan.victims[0] + 1, self.cluster.path().join("n5/node.card"));
                self.reconfigure(&format!("member replace n{victim} --with {}", card.display())).await
            }
            Procedure::Recovery => self.recover().await,
        }
    }

    pub(super) async fn save_backup(&mut self) -> anyhow::Result<bool> {
        let (dir, backup) = (self.cluster.path().display().to_string(), self.backup.clone());
        Ok(self.ctl_succeeds(&format!("backup save --timeout 20 --dir {dir} {backup}")).await?
            && self.ctl_succeeds(&format!("backup verify --cluster {dir}/cluster.trust {backup}")).await?)
    }

    async fn reconfigure(&mut self, command: &str) -> anyhow::Result<bool> {
        let dir = self.cluster.path().display().to_string();
        let file = format!("{dir}/procedure.change");
        let seconds = if self.plan.lasts() == Lasts::ThroughProcedure { 20 } else { 120 };
        let apply = format!("--timeout {seconds} --dir {dir} {file}");
        if fs::exists(&file)? && self.apply_change(&apply).await? {
            return Ok(true);
        }
        let proposal = Box::pin(self.run_ctl(&format!("{command} --dir {dir}"))).await?;
        fs::write(&file, proposal.stdout)?;
        Ok(self.ctl_succeeds(&format!("change approve --dir {dir} {file}")).await?
            && self.apply_change(&apply).await?)
    }

    pub(super) async fn apply_change(&mut self, arguments: &str) -> anyhow::Result<bool> {
        let is_applied = self.ctl_succeeds(&format!("change apply {arguments}")).await?;
        if is_applied {
            self.cluster.trust = fairpost::trust::load(&self.cluster.path().join("cluster.trust"))?;
        }
        Ok(is_applied)
    }

    /// Recovers from all four servers' disks, as after an accident that has cost the quorum.
    async fn recover(&mut self) -> anyhow::Result<bool> {
        if self.old_cluster.is_none() {
            self.save_backup().await?;
            for node in 0..4 {
                if self.cluster.poll_exit(node)?.is_none() && self.cluster.process_id(node).is_some() {
                    self.cluster.stop(node).await?;
                }
            }
            let next = Box::pin(self.cluster.prepare_recovery_from_disks(&["n1", "n2", "n3", "n4"])).await?;
            self.old_cluster = Some(std::mem::replace(&mut self.cluster, next));
        }
        let (old, new) = (self.old_cluster.as_ref().unwrap().path(), self.cluster.path());
        let (old, new, backup) = (old.display(), new.display(), self.backup.clone());
        for (node, name) in ["n1", "n2", "n3", "n4"].into_iter().enumerate() {
            let restore = format!(
                "backup restore --config {new}/{name}/fairpostd.toml --data {old}/{name}/data {backup}"
            );
            if self.cluster.process_id(node).is_none() {
                // On exit code 2, the operator keeps the old data and goes on.
                if !matches!(Box::pin(self.run_ctl(&restore)).await?.status.code(), Some(0 | 2)) {
                    return Ok(false);
                }
                self.cluster.launch(node)?;
            }
        }
        let old_credentials = format!("--cluster {old}/cluster.trust --operator {old}/operator/operator.key");
        self.apply_change(&format!(
            "{old_credentials} --timeout 120 --out {new}/cluster.trust {new}/cluster.change"
        ))
        .await
    }
}
