//! Damages, truncates or deletes files of the backup, and then recovers the cluster from it, without its old data.
//!
//! Each proof in an intact file can be fetched afterwards, and all can if the servers have seen another nightly job.
//! If the backup shows that a proof is missing, the cluster does not deny its verdict, and raises an alarm.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use fairpost_proto::evidence_log::{Reader, Record};
use fairpost_proto::ids::ExchangeId;
use fairpost_tests::history::Answer;
use fairpost_tests::{DEADLINE, begun, eventually, has_proofs, run};
use rand::seq::SliceRandom as _;
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::super::AROUND;
use super::plan::{Accident, Plan};
use super::{BRIEFLY, LIMIT, SEED, Site, each_seed, keep_logs, length};
use crate::scenario;

/// The first choices of a seed: whether the backup has two epochs, and whether the servers outlive the damage.
fn draw(seed: u64) -> ([bool; 2], ChaCha8Rng) {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    ([random.gen_ratio(1, 3), random.gen_ratio(1, 3)], random)
}

scenario!(lost_backup_files_cost_only_their_proofs, length().unwrap() + LIMIT + AROUND, async {
    let short = (0..u64::MAX).find(|seed| draw(*seed).0 == [false; 2]).unwrap();
    Box::pin(each_seed(short, async |seed| {
        eprintln!("{SEED}={seed}: {:?}", draw(seed).0);
        let plan = Plan { accident: Accident::Nothing, ..Plan::draw(seed) };
        let mut site = Box::pin(Site::start(plan, seed)).await?;
        let end = tokio::time::timeout(LIMIT, Box::pin(site.lose_backup_files(seed)))
            .await
            .context("it hangs")
            .flatten();
        if end.is_err() {
            keep_logs(&format!("backup-files-{seed}"), &site.transcript, site.lost.as_ref(), &site.cluster)?;
        }
        end
    }))
    .await
});

fn is_log(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "evidence")
}

fn mails_in(log: &Path) -> anyhow::Result<Vec<ExchangeId>> {
    let mut reader = Reader::new(File::open(log)?);
    let mut mails = Vec::new();
    while let Some(record) = reader.next_encoded()? {
        if let Record::Entry(entry) = record {
            mails.extend(entry.leaves.iter().map(|leaf| leaf.exchange));
        }
    }
    Ok(mails)
}

/// Harms a part of the log, and up to two other files. Returns the rest.
fn harm(backup: &str, random: &mut ChaCha8Rng) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = Vec::from_iter(fs::read_dir(backup)?.flatten().map(|file| file.path()));
    files.sort();
    files.shuffle(random);
    let log = files.iter().position(|file| is_log(file)).context("no log")?;
    files.swap(0, log);
    for file in files.drain(..random.gen_range(1..=3)) {
        let mut bytes = fs::read(&file)?;
        let place = bytes.len() * random.gen_range(0..1000) / 1000;
        let how = super::plan::pick(random, &["damaged", "truncated", "deleted"]);
        eprintln!("  {} is {how} at {place}", file.display());
        match how {
            "damaged" => bytes[place] ^= 1 << random.gen_range(0..8),
            _ => bytes.truncate(place),
        }
        if how == "deleted" { fs::remove_file(file)? } else { fs::write(file, bytes)? }
    }
    Ok(files)
}

impl Site {
    async fn lose_backup_files(&mut self, seed: u64) -> anyhow::Result<String> {
        let ([has_history, is_refilled], mut random) = draw(seed);
        Box::pin(self.save_nightly(3)).await?;
        if has_history {
            begun(&self.cluster.change(&["key", "refresh"]).await?).await;
            for node in 0..4 {
                self.cluster.retired(node).await?;
            }
            Box::pin(self.save_nightly(2)).await?;
        }
        let intact = harm(&self.backup, &mut random)?;
        let mut kept = BTreeSet::new();
        for log in intact.iter().filter(|file| is_log(file)) {
            kept.extend(mails_in(log)?);
        }
        if is_refilled {
            ensure!(
                Box::pin(self.save()).await?,
                "the nightly job fails although the servers have everything"
            );
            kept.extend(&self.safe);
        }
        Box::pin(self.recover_from_backup(is_refilled)).await?;

        // Without the list, a backup whose newest files are gone looks like an older one.
        let has_list = intact.iter().any(|file| file.ends_with("manifest.json"));
        let mut shows_gap = false;
        for (night, &mail) in self.safe.iter().enumerate() {
            if kept.contains(&mail) {
                let answer = self.ask(mail, "proof", DEADLINE).await?;
                ensure!(matches!(answer, Answer::Proof(_)), "the mail of night {night}: {answer:?}");
            } else if has_list || self.safe[night..].iter().any(|later| kept.contains(later)) {
                let answer = self.ask(mail, "withdraw", BRIEFLY).await?;
                ensure!(matches!(answer, Answer::Failed(_)), "the lost mail of night {night}: {answer:?}");
                shows_gap = true;
            }
        }
        Box::pin(self.deliver()).await.context("a new mail")?;
        if shows_gap {
            let alarm =
                async || self.cluster.report().await.filter(|it| it.to_string().contains("history-lost"));
            eventually("the alarm", alarm).await?;
            ensure!(!Box::pin(self.save()).await?, "the nightly job hides the gap");
        }
        if !is_refilled {
            self.cluster.ctl("alarm acknowledge --alarm history-lost").await?;
        }
        ensure!(Box::pin(self.save()).await?, "the nightly job fails in the end");
        Ok(format!("{} of {} proofs", kept.len(), self.safe.len() - 1))
    }

    async fn save_nightly(&mut self, nights: usize) -> anyhow::Result<()> {
        for mails in 1..=nights {
            self.deliver().await?;
            for node in 0..4 {
                has_proofs(&self.cluster, node, mails).await?;
            }
            ensure!(self.save().await?, "the nightly job fails before the accident");
        }
        Ok(())
    }

    async fn recover_from_backup(&mut self, is_whole: bool) -> anyhow::Result<()> {
        (0..4).try_for_each(|node| self.cluster.kill(node))?;
        let next = Box::pin(self.cluster.recovered(&["n1", "n2", "n3", "n4"])).await?;
        let lost = self.lost.insert(std::mem::replace(&mut self.cluster, next));
        for node in 0..4 {
            let config = self.cluster.nodes[node].config.display().to_string();
            let restore =
                ["backup", "restore", "--accept-lost-revocations", "--config", &config, &self.backup];
            let ended = run("fairpostctl", restore, b"").await?;
            ensure!(ended.code == Some(0) || ended.code == Some(2) && !is_whole, "{ended:?}");
            self.cluster.launch(node)?;
        }
        let applied = lost.apply(&mut self.cluster).await?;
        ensure!(applied.code == Some(0), "{applied:?}");
        begun(&applied).await;
        Ok(())
    }
}
