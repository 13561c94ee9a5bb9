//! A disaster recovery from backups, beside old servers that may still run, on machines whose clocks may be wrong.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use anyhow::{bail, ensure};
use fairpost_tests::eventually;

use super::SlipRun;
use super::advice::{MAX_ATTEMPTS, time_after};
use super::mails::SHORT_TIMEOUT;
use super::steps::{ALL, Recovery};

impl SlipRun {
    pub(super) async fn recover(&mut self, recovery: Recovery) -> anyhow::Result<()> {
        self.machines.set_all_clocks(0)?;
        self.machines.launch().await?;
        // The backups of the evidence and of the key shares must be of one epoch, so no change may end in between.
        self.machines.advance_time(70)?;
        self.machines.run("fairpostctl health --timeout 20 --wait 30").await?;
        self.machines.fetch_trust().await?;
        let backup = format!("backup-{}", self.machines.epoch());
        self.machines.run_successfully(&format!("fairpostctl backup save --timeout 20 {backup}")).await?;
        self.try_deliver(SHORT_TIMEOUT).await?;
        self.mails.last_mut().unwrap().is_lost = true;
        Box::pin(self.set_up_new_servers(recovery, &backup)).await?;
        let messages = self.apply_recovery(recovery).await?;
        self.machines.set_all_clocks(0)?;
        self.machines.fetch_trust().await?;
        for warning in messages.lines().filter(|line| line.starts_with("warning")) {
            Box::pin(self.follow_advice(warning)).await?;
        }
        Ok(())
    }

    async fn set_up_new_servers(&mut self, recovery: Recovery, backup: &str) -> anyhow::Result<()> {
        let machines = &mut self.machines;
        let passphrase = machines.path("passphrase");
        fs::write(&passphrase, "twelve words")?;
        fs::set_permissions(&passphrase, Permissions::from_mode(0o600))?;
        let mut copies = Vec::new();
        for &member in ALL {
            let name = machines.name(member);
            let config = machines.cluster.nodes[machines.node(member)].config.display();
            let line = format!(
                "fairpostctl share copy --config {config} --passphrase-file passphrase > {name}.copy"
            );
            let copy = machines.run(&line).await?.is_ok().then(|| machines.path(&format!("{name}.copy")));
            copies.push((name, copy));
        }
        let running = Vec::from_iter(recovery.still_running.iter().map(|member| machines.node(*member)));
        for node in (0..machines.cluster.nodes.len()).filter(|node| !running.contains(node)) {
            machines.cluster.kill(node)?;
        }
        let servers = Vec::from_iter(copies.iter().map(|(name, copy)| (name.as_str(), copy.as_deref())));
        let next = machines.cluster.prepare_recovery(&servers, &passphrase).await?;
        machines.old_cluster = Some(std::mem::replace(&mut machines.cluster, next));
        for node in 0..4 {
            let config = machines.cluster.nodes[node].config.display();
            machines
                .run_successfully(&format!("fairpostctl backup restore --config {config} {backup}"))
                .await?;
        }
        machines.set_clocks(recovery.wrong_clocks.0, recovery.wrong_clocks.1)?;
        self.propose_recovery().await
    }

    /// Starts the new servers with a change that is dated by the operator's clock.
    async fn propose_recovery(&mut self) -> anyhow::Result<()> {
        let machines = &mut self.machines;
        let cards = machines.cluster.nodes.iter().map(|node| node.config.with_file_name("node.card"));
        let cards = Vec::from_iter(cards.map(|card| format!("--card {}", card.display()))).join(" ");
        machines
            .run_successfully(&format!("fairpostctl change new --loss 0s {cards} > recovery.change"))
            .await?;
        machines.run_successfully("fairpostctl change approve recovery.change > summary").await?;
        machines.kill(ALL)?;
        for node in &machines.cluster.nodes {
            fs::copy(machines.path("recovery.change"), node.config.with_file_name("cluster.change"))?;
        }
        machines.launch().await
    }

    /// Returns the messages of the run that succeeds.
    async fn apply_recovery(&mut self, recovery: Recovery) -> anyhow::Result<String> {
        let mut is_beside_quorum = recovery.still_running.len() >= 3;
        let mut text = String::new();
        for _ in 0..MAX_ATTEMPTS {
            let mut running =
                self.machines.spawn("fairpostctl change apply --timeout 20 recovery.change", ALL)?;
            let poll_exit = async || {
                if !recovery.is_unattended
                    && let Err(error) = self.correct_clocks(recovery, &running.stderr())
                {
                    return Some(Err(error));
                }
                running.process.try_wait().map_err(Into::into).transpose()
            };
            eventually("the exit of `change apply`", poll_exit).await??;
            let applied = self.machines.finish(running).await?;
            text = applied.text;
            let has_shares = text.contains("generating their key shares");
            ensure!(!(has_shares && is_beside_quorum), "shares are made beside the old quorum: {text}");
            if applied.code == Some(0) {
                return Ok(text);
            }
            self.correct_clocks(recovery, &text)?;
            if is_beside_quorum && text.contains("still run epoch") {
                self.followed.insert("stop old servers");
                self.stop_old_servers()?;
                is_beside_quorum = false;
            } else if let Some(time) = time_after(&text, "cannot start before ") {
                self.followed.insert("wait");
                self.machines.advance_time_to(time)?;
            } else if text.contains("expired") {
                self.followed.insert("propose again");
                self.propose_recovery().await?;
            } else if applied.code != Some(75) {
                break;
            }
        }
        bail!("the recovery names no way out: {text}")
    }

    /// Corrects the clocks that a message names, which must have been wrong.
    fn correct_clocks(&mut self, recovery: Recovery, text: &str) -> anyhow::Result<()> {
        for &member in ALL {
            if text.contains(&format!("the clock of {} reads", self.machines.name(member))) {
                let (wrong_clocks, offset) = recovery.wrong_clocks;
                ensure!(wrong_clocks.contains(&member) && offset != 0, "a correct clock is blamed: {text}");
                self.followed.insert("correct clocks");
                self.machines.set_clocks(&[member], 0)?;
            }
        }
        Ok(())
    }

    /// Returns whether any was running.
    pub(super) fn stop_old_servers(&mut self) -> anyhow::Result<bool> {
        let Some(old_cluster) = &mut self.machines.old_cluster else { return Ok(false) };
        let running = Vec::from_iter(
            (0..old_cluster.nodes.len()).filter(|node| old_cluster.process_id(*node).is_some()),
        );
        running.iter().try_for_each(|node| old_cluster.kill(*node))?;
        Ok(!running.is_empty())
    }

    pub(super) async fn expect_proofs(&mut self) -> anyhow::Result<()> {
        self.check_proof(self.decided_mails()[0]).await?;
        let machines = &mut self.machines;
        machines.run_successfully("fairpostctl backup save --timeout 20 check.backup").await?;
        machines.kill(&[0])?;
        let data = machines.cluster.data_directory(machines.node(0));
        let line = format!(
            "fairpostctl backup verify --cluster cluster.trust --data {} check.backup",
            data.display()
        );
        let report = machines.run_successfully(&line).await?;
        ensure!(report.contains(&format!("has {} readable proofs", self.decided_mails().len())), "{report}");
        self.machines.launch().await
    }
}
