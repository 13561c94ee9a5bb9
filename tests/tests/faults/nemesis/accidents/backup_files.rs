//! Flips bits in the backup, zeroes sectors, cuts files short or deletes them, and then recovers the cluster from it
//! without its old data, perhaps with stale copies of the key shares, and perhaps twice in a row.
//!
//! Each proof whose bytes have survived can be fetched afterwards, unless the restore has refused and counted it. All
//! can if the servers have seen another nightly job. If the backup shows that a proof is missing, the cluster never
//! denies its verdict: it raises an alarm, and once that is acknowledged, it tells the sender.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_tests::damage::surviving_proofs;
use fairpost_tests::history::Answer;
use fairpost_tests::{CommandOutput, DEADLINE, ctl, eventually, wait_for_epoch_start, wait_for_proofs};
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::super::AROUND;
use super::plan::{Accident, Plan, pick};
use super::{AccidentRun, LIMIT, SEED_VAR, SHORT_TIMEOUT, length, run_seeds};
use crate::scenario;

type Mails = BTreeSet<ExchangeId>;

const SECTOR: usize = 512;

/// What happens before one recovery.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Disaster {
    /// The backup has a further epoch.
    has_change: bool,
    /// The backup was replaced, and has one file for each epoch.
    is_renewed: bool,
    /// The nightly backup runs once more after the damage.
    is_saved_again: bool,
}

fn draw(seed: u64) -> (Vec<Disaster>, ChaCha8Rng) {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let disasters = (0..random.random_range(1..=2)).map(|_| {
        let has_change = random.random();
        Disaster { has_change, is_renewed: random.random(), is_saved_again: random.random_ratio(1, 4) }
    });
    (disasters.collect(), random)
}

scenario!(
    #[ignore = "system, long"]
    lost_backup_files_cost_only_their_proofs,
    length().unwrap() + LIMIT + AROUND,
    async {
        let renewed = Disaster { is_renewed: true, ..Disaster::default() };
        let default_seed = (0..u64::MAX).find(|seed| draw(*seed).0 == [renewed]).unwrap();
        Box::pin(run_seeds(default_seed, async |seed| {
            eprintln!("{SEED_VAR}={seed}: {:?}", draw(seed).0);
            let plan = Plan { accident: Accident::Nothing, ..Plan::draw(seed) };
            let mut run = Box::pin(AccidentRun::start(plan, seed)).await?;
            let outcome = tokio::time::timeout(LIMIT, Box::pin(run.lose_backup_files(seed)))
                .await
                .context("the run timed out")
                .flatten();
            if outcome.is_err() {
                run.save_logs(&format!("backup-files-{seed}"))?;
            }
            outcome
        }))
        .await
    }
);

fn has_records(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "evidence" || extension == "verdicts")
}

#[derive(Default)]
struct Remains {
    /// The mails with a proof whose bytes have survived.
    proved: Mails,
    /// The mails in the files that are damaged, but still there.
    in_damaged_files: Mails,
    has_manifest: bool,
    /// Whether all JSON files but the manifest are intact. They record the servers' gaps and the epochs' sizes.
    has_summaries: bool,
}

/// Damages a file with records, and up to two other files.
fn damage(backup: &str, random: &mut ChaCha8Rng) -> anyhow::Result<Remains> {
    let mut files: Vec<PathBuf> = fs::read_dir(backup)?.flatten().map(|file| file.path()).collect();
    files.retain(|file| file.is_file());
    files.sort();
    files.shuffle(random);
    let first =
        files.iter().position(|file| has_records(file)).context("the backup has no file with records")?;
    files.swap(0, first);
    let victim_count = random.random_range(1..=3);
    let mut remains = Remains { has_manifest: true, has_summaries: true, ..Remains::default() };
    for (index, file) in files.iter().enumerate() {
        let intact = fs::read(file)?;
        let (mut bytes, offset) = (intact.clone(), intact.len() * random.random_range(0..1000) / 1000);
        let kind = if index < victim_count {
            pick(random, &["flipped", "zeroed", "cut", "deleted"])
        } else {
            "intact"
        };
        match kind {
            "flipped" => bytes[offset] ^= 1 << random.random_range(0..8),
            "zeroed" => bytes.chunks_mut(SECTOR).nth(offset / SECTOR).context("no sector")?.fill(0),
            "cut" => bytes.truncate(offset),
            "deleted" => bytes.clear(),
            _ => {}
        }
        if has_records(file) {
            remains.proved.extend(surviving_proofs(&intact, &bytes, 3)?);
        }
        if bytes == intact {
            continue;
        }
        eprintln!("  {} is {kind} at {offset}", file.display());
        if kind == "deleted" {
            fs::remove_file(file)?
        } else {
            fs::write(file, bytes)?
        }
        if file.ends_with("manifest.json") {
            remains.has_manifest = false;
        } else if file.extension().is_some_and(|extension| extension == "json") {
            remains.has_summaries = false;
        } else if has_records(file) && kind != "deleted" {
            remains.in_damaged_files.extend(surviving_proofs(&intact, &intact, 3)?);
        }
    }
    Ok(remains)
}

/// What the senders can expect from the cluster.
#[derive(Default)]
struct Expectations {
    /// The mails whose proofs it has.
    proofs: Mails,
    /// The mails whose proofs are known to be missing.
    gaps: Mails,
    /// Whether an epoch may be incomplete, as it is after any damage to its log, even if no proof was hit.
    may_be_incomplete: bool,
    /// The mails of the current epoch, in order.
    current_epoch: Vec<ExchangeId>,
}

impl AccidentRun {
    async fn lose_backup_files(&mut self, seed: u64) -> anyhow::Result<String> {
        let (disasters, mut random) = draw(seed);
        let (directory, mut expected) = (tempfile::tempdir()?, Expectations::default());
        self.backup = directory.path().join("backup").display().to_string();
        for (number, disaster) in disasters.into_iter().enumerate() {
            let share_copies = directory.path().join(format!("copies-{number}"));
            let result =
                Box::pin(self.run_disaster(disaster, &share_copies, &mut expected, &mut random)).await;
            result.with_context(|| format!("disaster {number}"))?;
        }
        Ok(format!("{} of {} proofs", expected.proofs.len(), self.provable_mails.len()))
    }

    async fn run_disaster(
        &mut self,
        disaster: Disaster,
        share_copies: &Path,
        expected: &mut Expectations,
        random: &mut ChaCha8Rng,
    ) -> anyhow::Result<()> {
        Box::pin(self.save_nightly(3, expected)).await?;
        let mut epochs = vec![expected.current_epoch.clone()];
        if disaster.has_change {
            wait_for_epoch_start(&self.cluster.reconfigure(&["key", "refresh"]).await?).await;
            for node in 0..4 {
                self.cluster.wait_for_retirement(node).await?;
            }
            expected.current_epoch.clear();
            Box::pin(self.save_nightly(2, expected)).await?;
            epochs.push(expected.current_epoch.clone());
        }
        self.cluster.back_up_shares(share_copies).await?;
        if disaster.is_renewed {
            self.backup.push_str("-next");
            ensure!(self.save_backup().await?, "the renewal fails");
        }
        let mut remains = damage(&self.backup, random)?;
        if disaster.is_saved_again {
            ensure!(
                Box::pin(self.save_backup()).await?,
                "the nightly job fails although the servers have everything"
            );
            remains = Remains { proved: expected.proofs.clone(), has_manifest: true, ..Remains::default() };
        }

        expected.may_be_incomplete |= !disaster.is_saved_again;
        let is_complete = !expected.may_be_incomplete;
        Box::pin(self.recover_from_backup(share_copies, is_complete)).await?;

        // Without its manifest, a backup whose newest files are gone looks like an older one.
        let is_before_a_proof = |mail: &ExchangeId| {
            let mut rests = epochs.iter().map(|mails| mails.iter().skip_while(|other| *other != mail));
            rests.any(|mut rest| rest.any(|other| remains.proved.contains(other)))
        };
        let is_known_gap = |mail: &ExchangeId| {
            remains.has_manifest || remains.in_damaged_files.contains(mail) || is_before_a_proof(mail)
        };
        let proofs = remains.proved.clone();
        expected.gaps.retain(|_| remains.has_manifest || remains.has_summaries);
        expected.gaps.extend(expected.proofs.difference(&proofs).copied().filter(is_known_gap));
        (expected.proofs, expected.current_epoch) = (proofs, Vec::new());
        Box::pin(self.expect_answers(expected)).await
    }

    async fn save_nightly(&mut self, nights: usize, expected: &mut Expectations) -> anyhow::Result<()> {
        for _ in 0..nights {
            self.deliver_and_expect(expected).await?;
            for node in 0..4 {
                wait_for_proofs(&self.cluster, node, expected.current_epoch.len()).await?;
            }
            ensure!(self.save_backup().await?, "the nightly job fails before the accident");
        }
        Ok(())
    }

    async fn deliver_and_expect(&mut self, expected: &mut Expectations) -> anyhow::Result<()> {
        Box::pin(self.deliver()).await.context("delivering a new mail")?;
        expected.current_epoch.extend(self.provable_mails.last());
        expected.proofs.extend(self.provable_mails.last());
        Ok(())
    }

    async fn backup_command(&mut self, arguments: &str) -> anyhow::Result<CommandOutput> {
        let output = ctl(["backup"].into_iter().chain(arguments.split_whitespace())).output().await?;
        self.transcript.push_str(&format!("$ backup {arguments}\n{output:?}\n"));
        Ok(output)
    }

    async fn recover_from_backup(&mut self, share_copies: &Path, is_complete: bool) -> anyhow::Result<()> {
        (0..4).try_for_each(|node| self.cluster.kill(node))?;
        let backup = self.backup.clone();
        let mut next = Box::pin(self.cluster.prepare_recovery_from_copies(share_copies)).await?;
        for node in 0..4 {
            let restore =
                format!("restore --accept-lost-revocations --config {}", next.nodes[node].config.display());
            let output = self.backup_command(&format!("{restore} {backup}")).await?;
            // With nothing but a trust file left, the recovery goes on without a backup.
            let is_gone =
                output.err.contains("contains no backup") && !Path::new(&backup).join("revocations").exists();
            ensure!(
                output.code == Some(0) || (output.code == Some(2) || is_gone) && !is_complete,
                "{output:?}"
            );
            next.launch(node)?;
        }
        let old_cluster = self.old_cluster.insert(std::mem::replace(&mut self.cluster, next));
        let applied = old_cluster.apply_change(&mut self.cluster).await?;
        ensure!(applied.code == Some(0), "{applied:?}");
        wait_for_epoch_start(&applied).await;
        Ok(())
    }

    async fn expect_answers(&mut self, expected: &mut Expectations) -> anyhow::Result<()> {
        for &mail in &expected.proofs {
            let answer = self.request(mail, "proof", DEADLINE / 5).await?;
            ensure!(
                matches!(answer, Answer::Proof(_)),
                "the proof of {mail} is in the backup, but is not served: {answer:?}"
            );
        }
        let mut lacks_verdict = false;
        for &mail in &expected.gaps {
            match self.request(mail, "withdraw", SHORT_TIMEOUT).await? {
                // Its token may have survived.
                Answer::Verdict { verdict: Verdict::Released, valid: true, .. } => {}
                Answer::Failed(_) => lacks_verdict = true,
                answer => anyhow::bail!("{mail} is in a gap, so expected Released or a failure: {answer:?}"),
            }
        }
        self.deliver_and_expect(expected).await?;
        if lacks_verdict {
            let alarm = async || {
                self.cluster.status_report().await.filter(|it| it.to_string().contains("history-lost"))
            };
            eventually("the history-lost alarm", alarm).await?;
            ensure!(!Box::pin(self.save_backup()).await?, "the nightly job hides the gap");
        }
        self.cluster.acknowledge_losses().await?;
        for &mail in &expected.gaps {
            match self.request(mail, "proof", DEADLINE / 5).await? {
                Answer::Proof(_) => {}
                Answer::Rejected(reason) if reason.contains("has lost records") => {}
                answer => anyhow::bail!(
                    "{mail} is in an acknowledged gap, so expected a proof or the loss: {answer:?}"
                ),
            }
        }
        ensure!(Box::pin(self.save_backup()).await?, "the nightly job fails in the end");
        Ok(())
    }
}
