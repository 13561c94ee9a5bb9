//! Recovers the cluster from share backups that are up to three changes old, while no trace of those changes is at
//! hand. Then it boots old servers, and replays the abandoned views.
//!
//! No server, client or command leaves the recovered views, new mails open, and abandoned proofs verify.

use std::fs;

use anyhow::{Context as _, ensure};
use fairpost_api::v1::cluster_client::ClusterClient;
use fairpost_api::v1::epochs_client::EpochsClient;
use fairpost_api::v1::handover_client::HandoverClient;
use fairpost_api::v1::{BeginEpochRequest, GetEpochStartRequest, GetTrustRequest, ShareState};
use fairpost_node::config::Config;
use fairpost_proto::proof::Proof;
use fairpost_proto::verify::verify;
use fairpost_tests::history::Answer;
use fairpost_tests::{DEADLINE, eventually, wait_for_epoch_start, wait_for_proofs};
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use tonic::Code;

use super::super::AROUND;
use super::plan::{Accident, Plan, pick};
use super::{AccidentRun, LIMIT, SEED_VAR, length, run_seeds};
use crate::scenario;

#[derive(Debug)]
struct StaleRecovery {
    abandoned_changes: usize,
    /// The old servers that boot again. The first has died just after the last change.
    returning: Vec<usize>,
    /// The other members keep their addresses.
    keeps_addresses: bool,
    /// The new servers get the change from `change apply`, and not from their owners.
    is_change_delivered: bool,
    has_later_change: bool,
}

impl StaleRecovery {
    fn draw(seed: u64) -> Self {
        let random = &mut ChaCha8Rng::seed_from_u64(seed);
        // A quorum of old servers could give a second verdict.
        let count = pick(random, &[0, 1, 1, 1, 2]);
        Self {
            abandoned_changes: random.random_range(1..=3),
            returning: [0, 1, 2, 3].sample(random, count).copied().collect(),
            keeps_addresses: count == 0 || random.random_ratio(2, 3),
            is_change_delivered: random.random_ratio(1, 3),
            has_later_change: random.random(),
        }
    }
}

/// One old server announces an abandoned view whose number follows the recovered one's.
fn default_seed() -> u64 {
    let fits = |it: StaleRecovery| {
        (it.abandoned_changes, it.returning.len()) == (2, 1) && it.keeps_addresses && !it.has_later_change
    };
    (0..u64::MAX).find(|seed| fits(StaleRecovery::draw(*seed))).unwrap()
}

scenario!(
    #[ignore = "system, ci, long"]
    no_old_server_costs_the_key,
    length().unwrap() + LIMIT + AROUND,
    async {
        Box::pin(run_seeds(default_seed(), async |seed| {
            let recovery = StaleRecovery::draw(seed);
            eprintln!("{SEED_VAR}={seed}: {recovery:?}");
            let plan = Plan { accident: Accident::Nothing, ..Plan::draw(seed) };
            let mut run = Box::pin(AccidentRun::start(plan, seed)).await?;
            let steps = Box::pin(run.outlive_old_servers(&recovery));
            let outcome = tokio::time::timeout(LIMIT, steps).await.context("the run timed out").flatten();
            if outcome.is_err() {
                run.save_logs(&format!("old-servers-{seed}"))?;
            }
            outcome.map(|()| "the key is intact".to_owned())
        }))
        .await
    }
);

impl AccidentRun {
    async fn outlive_old_servers(&mut self, recovery: &StaleRecovery) -> anyhow::Result<()> {
        let views = Box::pin(self.lose_cluster(recovery)).await.context("before the disaster")?;
        let (early_mail, abandoned_mail) = (self.provable_mails[0], self.provable_mails[1]);
        Box::pin(self.recover_from_stale_shares(recovery)).await.context("the recovery")?;
        Box::pin(self.expect_recovered_branch(recovery, &views)).await.context("after the recovery")?;
        if recovery.has_later_change {
            wait_for_epoch_start(&self.cluster.reconfigure(&["key", "refresh"]).await?).await;
            Box::pin(self.expect_recovered_branch(recovery, &views)).await.context("after a later change")?;
        }
        recovery.returning.iter().try_for_each(|node| self.old_cluster.as_mut().unwrap().kill(*node))?;

        let backup = self.backup.clone();
        let answer = self.request(early_mail, "proof", DEADLINE).await?;
        ensure!(matches!(answer, Answer::Proof(_)), "{answer:?}");
        let abandoned = format!("--cluster {backup}/cluster.trust");
        Box::pin(
            self.run_ctl(&format!("backup proof {abandoned} --out {backup}.proof {backup} {abandoned_mail}")),
        )
        .await?;
        verify(&Proof::parse(&fs::read(format!("{backup}.proof"))?)?, &self.cluster.trust)?;
        if recovery.keeps_addresses {
            let status = format!("status --timeout 20 --dir {}", self.cluster.path().display());
            for command in ["change fetch", &status] {
                let output = Box::pin(self.run_ctl(&format!("{command} {abandoned}"))).await?;
                ensure!(
                    String::from_utf8_lossy(&output.stderr).contains("the current trust file"),
                    "{output:?}"
                );
            }
        }
        Ok(())
    }

    /// Backs up the shares, applies the changes, and kills all servers. Returns the announcements of the changes.
    async fn lose_cluster(&mut self, recovery: &StaleRecovery) -> anyhow::Result<Vec<BeginEpochRequest>> {
        Box::pin(self.deliver()).await?;
        for node in 0..4 {
            wait_for_proofs(&self.cluster, node, 1).await?;
        }
        let output = self.cluster.ctl(&format!("backup save {}-older", self.backup)).await?;
        ensure!(output.code == Some(0), "{output:?}");
        self.cluster.back_up_shares(&self.cluster.path().join("copies")).await?;
        let (first_victim, mut views) = (recovery.returning.first().copied().unwrap_or_default(), Vec::new());
        for _ in 0..recovery.abandoned_changes {
            let applied = self.cluster.reconfigure(&["key", "refresh"]).await?;
            let mut server = HandoverClient::new(self.cluster.operator_channel(first_victim)?);
            let request = GetEpochStartRequest { epoch: self.cluster.trust.view().epoch() };
            let start =
                eventually("the epoch's start", async || server.get_epoch_start(request).await.ok()).await?;
            views.push(BeginEpochRequest {
                trust: self.cluster.trust.to_bytes(),
                starts: start.into_inner().starts,
            });
            if views.len() == recovery.abandoned_changes {
                self.cluster.kill(first_victim)?;
            }
            wait_for_epoch_start(&applied).await;
            Box::pin(self.deliver()).await?;
        }
        let survivors = Vec::from_iter((0..4).filter(|node| *node != first_victim));
        for &node in &survivors {
            wait_for_proofs(&self.cluster, node, 1).await?;
        }
        Box::pin(self.save_backup()).await?;
        survivors.into_iter().try_for_each(|node| self.cluster.kill(node))?;
        Ok(views)
    }

    async fn recover_from_stale_shares(&mut self, recovery: &StaleRecovery) -> anyhow::Result<()> {
        let in_place = Vec::from_iter(
            (0..4).filter(|node| recovery.keeps_addresses && !recovery.returning.contains(node)),
        );
        let old = self.cluster.path();
        let next =
            Box::pin(self.cluster.prepare_recovery_from_copies_in_place(&old.join("copies"), &in_place))
                .await?;
        self.old_cluster = Some(std::mem::replace(&mut self.cluster, next));
        for node in 0..4 {
            if recovery.is_change_delivered {
                fs::remove_file(Config::load(&self.cluster.nodes[node].config)?.joins.unwrap().change)?;
            }
            self.restore_and_launch(node, &format!("{}-older", self.backup)).await?;
        }
        let (old, new) = (old.display(), self.cluster.path().display().to_string());
        let apply = format!("--dir {old} --out {new}/cluster.trust {new}/cluster.change");
        ensure!(self.apply_change(&apply).await?, "the change is not applied");
        self.cluster.wait_for_epoch(1).await
    }

    async fn restore_and_launch(&mut self, node: usize, backup: &str) -> anyhow::Result<()> {
        let config = self.cluster.nodes[node].config.display();
        let restore = format!("backup restore --config {config} {backup}");
        let output = Box::pin(self.run_ctl(&restore)).await?;
        ensure!(matches!(output.status.code(), Some(0 | 2)), "{output:?}");
        self.cluster.launch(node)
    }

    /// Starts or restarts them, because a server announces its next view at each start.
    async fn boot_old_servers(&mut self, recovery: &StaleRecovery) -> anyhow::Result<()> {
        let old_cluster = self.old_cluster.as_mut().unwrap();
        for &node in &recovery.returning {
            if old_cluster.process_id(node).is_some() {
                old_cluster.kill(node)?;
            }
            old_cluster.launch(node)?;
            eventually("the old server's status", async || old_cluster.status(node).await.ok()).await?;
        }
        Ok(())
    }

    /// Announces the abandoned views as an operator.
    async fn replay_views(&self, views: &[BeginEpochRequest], nodes: &[usize]) -> anyhow::Result<()> {
        for &node in nodes {
            let mut public = ClusterClient::new(self.cluster.channel(node)?);
            eventually("the new server's trust file", async || {
                public.get_trust(GetTrustRequest {}).await.ok()
            })
            .await?;
            let mut server = EpochsClient::new(self.cluster.operator_channel(node)?);
            for view in views {
                let response = server.begin_epoch(view.clone()).await;
                let is_refused = response.as_ref().is_err_and(|it| it.code() == Code::FailedPrecondition);
                ensure!(is_refused, "n{} does not refuse an abandoned view: {response:?}", node + 1);
            }
        }
        Ok(())
    }

    async fn status_contains(&self, text: &str) -> bool {
        self.cluster.status_report().await.is_some_and(|report| report.to_string().contains(text))
    }

    async fn expect_recovered_branch(
        &mut self,
        recovery: &StaleRecovery,
        views: &[BeginEpochRequest],
    ) -> anyhow::Result<()> {
        self.boot_old_servers(recovery).await?;
        if !recovery.returning.is_empty() {
            eventually("the old-servers alarm", async || {
                self.status_contains("old-servers").await.then_some(())
            })
            .await?;
        }
        self.expect_working_shares().await.context("with the old servers")?;
        self.replay_views(views, &[0, 1, 2, 3]).await?;
        self.expect_working_shares().await.context("after the replay")?;

        // Without a quorum's confirmation, a client asks the old addresses too.
        (0..2).try_for_each(|node| self.cluster.signal(node, "STOP"))?;
        let adopted = self.cluster.client(0)?.latest_trust().await;
        (0..2).try_for_each(|node| self.cluster.signal(node, "CONT"))?;
        ensure!(adopted.to_bytes() == self.cluster.trust.to_bytes(), "a client adopts an abandoned view");
        Box::pin(self.deliver()).await.context("delivering a new mail")
    }

    async fn expect_working_shares(&self) -> anyhow::Result<()> {
        let epoch = self.cluster.trust.view().epoch();
        for (node, name) in self.cluster.nodes.iter().map(|node| &node.name).enumerate() {
            let status = async || self.cluster.status(node).await.ok().filter(|it| it.epoch == epoch);
            let status = eventually("a status in the current epoch", status).await?;
            ensure!(status.next_epoch.is_none(), "{name} ends its epoch: {:?}", status.next_epoch);
            ensure!(status.share() == ShareState::Working, "the key share of {name} is {:?}", status.share());
            let response =
                ClusterClient::new(self.cluster.channel(node)?).get_trust(GetTrustRequest {}).await?;
            ensure!(
                response.get_ref().trust == self.cluster.trust.to_bytes(),
                "{name} serves an abandoned view"
            );
        }
        Ok(())
    }
}
