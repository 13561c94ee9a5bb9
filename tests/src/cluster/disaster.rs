//! Disaster recoveries from imperfect backups.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use fairpost_proto::ids::ExchangeId;

use super::{Cluster, eventually, wait_for_epoch_start};
use crate::ctl;
use crate::damage::surviving_proofs;

impl Cluster {
    /// Backs up each node's key share into `directory`, with the operator's part of its key beside it, and the trust
    /// file that fits them. [`Self::prepare_recovery_from_copies`] takes them.
    pub async fn back_up_shares(&self, directory: &Path) -> anyhow::Result<()> {
        fs::create_dir_all(directory)?;
        fs::copy(self.path().join("cluster.trust"), directory.join("cluster.trust"))?;
        let dir = self.path().display().to_string();
        for node in &self.nodes {
            let (config, copy) = (node.config.display().to_string(), directory.join(&node.name));
            fs::write(&copy, ctl(["share", "copy", "--for-operators", "--config", &config]).stdout().await?)?;
            let [part, copy] = [copy.with_extension("part"), copy].map(|path| path.display().to_string());
            ctl(["share", "key-part", "--dir", &dir, "--out", &part, &copy]).stdout().await?;
        }
        Ok(())
    }

    /// Like [`Self::prepare_recovery`], with the copies in `directory`, however old. This cluster gets their trust
    /// file.
    pub async fn prepare_recovery_from_copies(&mut self, directory: &Path) -> anyhow::Result<Self> {
        self.prepare_recovery_from_copies_in_place(directory, &[]).await
    }

    /// Like [`Self::prepare_recovery_from_copies`]. The members with the indexes `in_place` keep their addresses.
    pub async fn prepare_recovery_from_copies_in_place(
        &mut self,
        directory: &Path,
        in_place: &[usize],
    ) -> anyhow::Result<Self> {
        fs::copy(directory.join("cluster.trust"), self.path().join("cluster.trust"))?;
        self.trust = fairpost::trust::load(&self.path().join("cluster.trust"))?;
        let copies: Vec<PathBuf> = self.nodes.iter().map(|node| directory.join(&node.name)).collect();
        let servers =
            self.nodes.iter().zip(&copies).map(|(node, copy)| (node.name.as_str(), Some(copy.as_path())));
        self.prepare_recovery_in_place(&Vec::from_iter(servers), directory, in_place).await
    }

    /// Kills all servers, and recovers from a backup that has lost the second half of the current epoch's log. All
    /// members must be running.
    ///
    /// Returns the new cluster, on other ports and with its loss acknowledged, and the mails whose proofs were in that
    /// half. This cluster's `cluster.trust` becomes the new one, for programs that are configured with it.
    pub async fn recover_with_acknowledged_gap(&mut self) -> anyhow::Result<(Self, BTreeSet<ExchangeId>)> {
        let directory = tempfile::tempdir()?;
        let (backup, view) = (directory.path().display().to_string(), self.trust.view().clone());
        let saved = self.ctl(&format!("backup save {backup}")).await?;
        ensure!(saved.code == Some(0), "{saved:?}");
        for node in 0..self.nodes.len() {
            if self.process_id(node).is_some() {
                self.kill(node)?;
            }
        }
        // Under load, further members add small parts to the first.
        let (mut intact_proofs, mut remaining_proofs) = (BTreeSet::new(), BTreeSet::new());
        for file in fs::read_dir(directory.path())? {
            let path = file?.path();
            let name = path.file_name().context("no name")?.to_string_lossy();
            if name.starts_with(&format!("{:04}-", view.epoch())) && name.ends_with(".evidence") {
                let intact = fs::read(&path)?;
                let (half, _) = intact.split_at(intact.len() / 2);
                intact_proofs.extend(surviving_proofs(&intact, &intact, view.quorum().q())?);
                remaining_proofs.extend(surviving_proofs(&intact, half, view.quorum().q())?);
                fs::write(&path, half)?;
            }
        }
        let names = Vec::from_iter(view.members().iter().map(|member| member.name.as_str()));
        let mut next = Box::pin(self.prepare_recovery_from_disks(&names)).await?;
        for node in 0..next.nodes.len() {
            let config = next.node(node)?.config.display().to_string();
            let restored = ctl(["backup", "restore", "--config", &config, &backup]).output().await?;
            ensure!(restored.code == Some(2), "{restored:?}");
            next.launch(node)?;
        }
        let applied = self.apply_change(&mut next).await?;
        ensure!(applied.code == Some(0), "{applied:?}");
        wait_for_epoch_start(&applied).await;
        next.acknowledge_losses().await?;
        fs::write(self.path().join("cluster.trust"), fs::read(next.path().join("cluster.trust"))?)?;
        Ok((next, &intact_proofs - &remaining_proofs))
    }

    /// Waits until all members have counted what they lack, and acknowledges the lost records, if there are any.
    pub async fn acknowledge_losses(&self) -> anyhow::Result<()> {
        let loss_alarms = async || {
            let report = self.status_report().await?;
            let alarms = report.get("alarm_details")?.as_array()?.iter();
            let kinds = alarms.filter_map(|alarm| Some(alarm.get("alarm")?.as_str()?.to_owned()));
            let kinds = BTreeSet::from_iter(kinds.filter(|kind| kind != "disk"));
            kinds.iter().all(|kind| kind.ends_with("-lost")).then_some(kinds)
        };
        for kind in eventually("the end of all alarms except those about lost records", loss_alarms).await? {
            let output = self.ctl(&format!("alarm acknowledge --days 3650 --alarm {kind}")).await?;
            ensure!(output.code == Some(0) && output.err.is_empty(), "{output:?}");
        }
        Ok(())
    }
}
