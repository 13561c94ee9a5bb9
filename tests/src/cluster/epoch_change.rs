//! Reconfiguration helpers: they create the next epoch's servers, apply a change, and wait for its stages.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use fairpost_node::config::Config;
use fairpost_node::reconfiguration::directory_layout;
use fairpost_ops::evidence::parse_time;
use fairpost_ops::operator::OperatorCredentials;
use fairpost_proto::ids::Timestamp;

use super::{Cluster, Node, binary, reserve_ports};
use crate::{CommandOutput, ctl, eventually};

/// Parses the next epoch's start time from the output of `change apply`.
pub fn parse_epoch_start(applied: &CommandOutput) -> Timestamp {
    let stdout = String::from_utf8_lossy(&applied.out);
    let start =
        stdout.split_once("sealed from ").and_then(|(_, rest)| parse_time(rest.split_once(" on")?.0).ok());
    assert!(start.is_some(), "{applied:?}");
    start.unwrap_or(Timestamp::EPOCH)
}

/// Waits until newly sealed mails belong to the epoch that this `change apply` has created.
pub async fn wait_for_epoch_start(applied: &CommandOutput) {
    sleep_past_start(parse_epoch_start(applied).millis()).await;
}

async fn sleep_past_start(from_millis: u64) {
    // A mail's creation time is rounded down to whole seconds.
    let remaining = (from_millis + 1000).saturating_sub(fairpost::now().millis());
    tokio::time::sleep(Duration::from_millis(remaining)).await;
}

impl Cluster {
    /// Prepares the next epoch's servers, and approves the change. Names of current members stay in the cluster; other
    /// names are new members. The returned cluster has the old `trust` until the change is applied.
    pub async fn prepare_successor(&self, names: &[&str]) -> anyhow::Result<Self> {
        self.prepare_successor_with(names, &[]).await
    }

    /// Like [`Self::prepare_successor`], for a disaster recovery from the disks of the stopped servers.
    pub async fn prepare_recovery_from_disks(&self, names: &[&str]) -> anyhow::Result<Self> {
        self.prepare_successor_with(names, &["--loss", "0s"]).await
    }

    async fn prepare_successor_with(&self, names: &[&str], options: &[&str]) -> anyhow::Result<Self> {
        let trust = self.path().join("cluster.trust").display().to_string();
        let joins = names.iter().map(|name| {
            let old_node = self.nodes.iter().find(|node| node.name == **name);
            let old_node = old_node.map(|node| node.config.display().to_string());
            old_node.map_or_else(
                || vec!["--joins".into(), trust.clone()],
                |config| vec!["--after".into(), config],
            )
        });
        self.prepare_next_epoch(&names.iter().copied().zip(joins).collect::<Vec<_>>(), options, &[]).await
    }

    /// Like [`Self::prepare_successor`], for recovery after all current servers are lost. Each server either has a
    /// backup of its key share, protected by `passphrase`, or is new.
    pub async fn prepare_recovery(
        &self,
        names: &[(&str, Option<&Path>)],
        passphrase: &Path,
    ) -> anyhow::Result<Self> {
        self.prepare_recovery_in_place(names, passphrase, &[]).await
    }

    /// Like [`Self::prepare_recovery`]. The members with the indexes `in_place` keep their addresses.
    pub(super) async fn prepare_recovery_in_place(
        &self,
        names: &[(&str, Option<&Path>)],
        passphrase: &Path,
        in_place: &[usize],
    ) -> anyhow::Result<Self> {
        let text = |path: &Path| path.display().to_string();
        let trust = text(&self.path().join("cluster.trust"));
        let servers = names.iter().map(|(name, copy)| {
            let mut joins = vec!["--joins".to_owned(), trust.clone()];
            if let Some(copy) = copy {
                // A copy that is for the operators has a part of its key beside it.
                let part = copy.with_extension("part");
                let (flag, key) =
                    if part.exists() { ("--key-part", &*part) } else { ("--passphrase-file", passphrase) };
                joins.extend(["--copy".into(), text(copy), flag.into(), text(key)]);
            }
            (*name, joins)
        });
        self.prepare_next_epoch(&servers.collect::<Vec<_>>(), &["--loss", "0s"], in_place).await
    }

    /// Initializes servers with these names and `node init` arguments, and approves a change that makes them the
    /// members.
    async fn prepare_next_epoch(
        &self,
        servers: &[(&str, Vec<String>)],
        options: &[&str],
        in_place: &[usize],
    ) -> anyhow::Result<Self> {
        let folder = tempfile::tempdir()?;
        let path = folder.path().join("cluster");
        let (base, ports) = reserve_ports(servers.len())?;
        let trust = self.path().join("cluster.trust").display().to_string();
        let (mut nodes, mut cards) = (Vec::new(), Vec::new());
        for (port, (name, join_args)) in (base + 1..).zip(servers) {
            let dir = path.join(name);
            let address = match self.trust.view().member_by_name(name) {
                Some((index, old)) if in_place.contains(&index.into()) => old.address.clone(),
                _ => format!("127.0.0.1:{port}"),
            };
            let dir_arg = dir.display().to_string();
            let init = ctl(["node", "init", "--dir", &dir_arg, "--name", name]);
            init.args(["--address", &address, "--listen", &address]).args(join_args).stdout().await?;
            cards.push(dir.join("node.card").display().to_string());
            nodes.push(Node {
                name: (*name).to_owned(),
                config: dir.join("fairpostd.toml"),
                log: path.join(format!("{name}.log")),
                program: binary("fairpostd"),
                process: None,
                wrapper: vec![],
                environment: vec![],
                has_own_disk: false,
            });
        }
        let cards = cards.iter().flat_map(|card| ["--card", card]);
        let new: Vec<&str> = ["change", "new", "--cluster", &trust].into_iter().chain(cards).collect();
        let change = path.join("cluster.change");
        std::fs::write(&change, ctl(new).args(options).stdout().await?)?;
        let (key, file) = (self.operator_key(), change.display().to_string());
        ctl(["change", "approve", "--cluster", &trust, "--operator", &key, &file]).stdout().await?;
        for (name, _) in servers {
            std::fs::copy(&change, path.join(name).join("cluster.change"))?;
        }
        // The successor needs the operator's key for its own reconfiguration.
        std::fs::create_dir(path.join("operator"))?;
        std::fs::copy(&key, path.join("operator/operator.key"))?;
        let operator = OperatorCredentials::open(Path::new(&key))?;
        Ok(Self {
            trust: self.trust.clone(),
            nodes,
            operator,
            folder,
            _ports: ports,
            is_log_only: self.is_log_only,
        })
    }

    /// Starts a new server on this machine, which waits for the change that adds it. Returns the path of its card.
    pub async fn start_new_server(&mut self, name: &str) -> anyhow::Result<PathBuf> {
        let card = self.prepare_new_server(name).await?;
        self.launch(self.nodes.len() - 1)?;
        Ok(card)
    }

    /// Like [`Self::start_new_server`], without starting the server.
    pub async fn prepare_new_server(&mut self, name: &str) -> anyhow::Result<PathBuf> {
        self.prepare_new_server_on(name, Ipv4Addr::LOCALHOST).await
    }

    /// Like [`Self::prepare_new_server`], with another address of this machine.
    pub(crate) async fn prepare_new_server_on(
        &mut self,
        name: &str,
        host: Ipv4Addr,
    ) -> anyhow::Result<PathBuf> {
        let (dir, port) =
            (self.path().join(name), self._ports.local_addr()?.port() + self.nodes.len() as u16 + 1);
        let (dir_arg, address) = (dir.display().to_string(), format!("{host}:{port}"));
        let trust = self.path().join("cluster.trust").display().to_string();
        let init_args =
            ["node", "init", "--dir", &dir_arg, "--name", name, "--address", &address, "--joins", &trust];
        ctl(init_args).stdout().await?;
        self.nodes.push(Node {
            name: name.to_owned(),
            config: dir.join("fairpostd.toml"),
            log: self.path().join(format!("{name}.log")),
            program: binary("fairpostd"),
            process: None,
            wrapper: vec![],
            environment: vec![],
            has_own_disk: false,
        });
        Ok(dir.join("node.card"))
    }

    /// Proposes a change with these `fairpostctl` arguments, then approves and applies it. Returns the output of
    /// `change apply`.
    pub async fn reconfigure(&mut self, words: &[&str]) -> anyhow::Result<CommandOutput> {
        let (dir, file) = (self.path().display().to_string(), self.path().join("cluster.change"));
        let change = file.display().to_string();
        std::fs::write(&file, ctl(words).args(["--dir", &dir]).stdout().await?)?;
        ctl(["change", "approve", "--dir", &dir, &change]).stdout().await?;
        let applied = ctl(["change", "apply", "--dir", &dir, &change]).output().await?;
        ensure!(applied.code == Some(0), "{applied:?}\n{}", self.log(0));
        self.trust = fairpost::trust::load(&self.path().join("cluster.trust"))?;
        Ok(applied)
    }

    /// Waits until every node runs this epoch, and until the start time that the members have agreed on.
    pub async fn wait_for_epoch(&self, epoch: u32) -> anyhow::Result<()> {
        for node in 0..self.nodes.len() {
            let start = async || {
                self.status(node).await.ok().filter(|status| status.epoch == epoch)?.epoch_from_millis
            };
            sleep_past_start(eventually(&format!("epoch {epoch} on node {node}"), start).await?).await;
        }
        Ok(())
    }

    /// Waits until the previous epoch has handed over its pending mails, and all its members except the
    /// `absent_members` have erased their key shares.
    pub async fn wait_for_hand_over(&self, absent_members: &[&str]) -> anyhow::Result<()> {
        let is_handed_over = async || {
            let status = self.status_report().await?;
            let previous_epoch = status.get("earlier_epochs")?.get(0)?;
            (previous_epoch.get("is_handed_over")? == true
                && previous_epoch.get("shares_left")? == &serde_json::json!(absent_members))
                .then_some(())
        };
        eventually("the previous epoch to hand over its mails and erase its key shares", is_handed_over).await
    }

    /// Returns the JSON output of `fairpostctl status`.
    pub async fn status_report(&self) -> Option<serde_json::Value> {
        serde_json::from_slice(&self.ctl("status -o json").await.ok()?.out).ok()
    }

    /// Waits until `fairpostctl health` succeeds, or reports only alarms about this machine's disk.
    pub async fn wait_healthy(&self) -> anyhow::Result<()> {
        let mut last_report = None;
        let is_healthy = async || {
            if self.ctl("health").await.ok()?.code == Some(0) {
                return Some(());
            }
            last_report = self.status_report().await;
            let alarms = last_report.as_ref()?.get("alarm_details")?.as_array()?;
            let is_disk = |alarm: &serde_json::Value| Some(alarm.get("alarm")?.as_str()?.starts_with("disk"));
            (!alarms.is_empty() && alarms.iter().all(|alarm| is_disk(alarm) == Some(true))).then_some(())
        };
        eventually("a healthy cluster", is_healthy).await.with_context(|| format!("{last_report:#?}"))
    }

    /// Waits until every current member stores every past epoch.
    pub async fn wait_for_history(&self) -> anyhow::Result<()> {
        let (view, mut last_report) = (self.trust.view(), None);
        let is_replicated = async || {
            last_report = self.status_report().await;
            let epochs = last_report.as_ref()?.get("history")?.as_array()?;
            let holders = |epoch: &serde_json::Value| Some(epoch.get("holders")?.as_array()?.len());
            let replicated = epochs.iter().filter(|epoch| holders(epoch) == Some(view.members().len()));
            (replicated.count() == view.epoch() as usize).then_some(())
        };
        eventually("the history on all members", is_replicated)
            .await
            .with_context(|| format!("{last_report:#?}"))
    }

    /// Returns a node's original data directory.
    pub fn data_directory(&self, index: usize) -> PathBuf {
        self.nodes.get(index).map(|node| node.config.with_file_name("data")).unwrap_or_default()
    }

    /// Returns a node's configuration for the epoch of `trust`, which names that epoch's key share and databases.
    pub fn epoch_config(&self, index: usize) -> anyhow::Result<Config> {
        let epochs = directory_layout::later_epochs(&self.data_directory(index));
        let path = match epochs.into_iter().find(|(epoch, _)| *epoch == self.trust.view().epoch()) {
            Some((_, directory)) => directory.join(directory_layout::CONFIG),
            None => self.nodes.get(index).context("no such node")?.config.clone(),
        };
        Ok(Config::load(&path)?)
    }

    /// Waits until this node has the databases of one epoch only.
    pub async fn wait_for_retirement(&self, index: usize) -> anyhow::Result<()> {
        let data = self.data_directory(index);
        let has_one_epoch = async || {
            let later = directory_layout::later_epochs(&data).len();
            (later + usize::from(directory_layout::has_databases(&data)) == 1).then_some(())
        };
        eventually("the retirement of past epochs", has_one_epoch).await.with_context(|| self.log(index))
    }

    fn operator_key(&self) -> String {
        self.path().join("operator/operator.key").display().to_string()
    }

    /// Applies the change that makes `next` this cluster's successor. Returns the command's output.
    pub async fn apply_change(&self, next: &mut Self) -> anyhow::Result<CommandOutput> {
        let file = |cluster: &Self, name: &str| cluster.path().join(name).display().to_string();
        let (old_trust, new_trust) = (file(self, "cluster.trust"), file(next, "cluster.trust"));
        let (key, change) = (self.operator_key(), file(next, "cluster.change"));
        let args =
            ["change", "apply", "--cluster", &old_trust, "--operator", &key, "--out", &new_trust, &change];
        let output = ctl(args).output().await?;
        if output.code == Some(0) {
            next.trust = fairpost::trust::load(Path::new(&new_trust)).context("the new trust file")?;
        }
        Ok(output)
    }
}
