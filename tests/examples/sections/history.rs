//! Measures `backup verify` and a new member's catch-up against the limit that signature verification sets.

use std::fmt::Write as _;
use std::fs::File;
use std::io::BufReader;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use ed25519_dalek::VerifyingKey;
use fairpost_api::v1::{Holding, HoldingState};
use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::{Nro, Nrr};
use fairpost_proto::evidence_log::{EncodedToken, Reader, Record};
use fairpost_proto::threshold_signing::{Message, Token};
use fairpost_proto::vote::Vote;
use fairpost_tests::{Cluster, Settings, begun, binary, peak_memory};
use rand::rngs::OsRng;

use super::{BLOCK, CLIENTS, PEOPLE, TURNS, cores, filled, foreground_rate, launch, median};

/// So many exchanges each core verifies for the bound, with their tokens in batches of [`BATCH`].
const SAMPLE: usize = 4096;
const BATCH: usize = 1024;
const LOAD_SECONDS: u64 = 20;
/// How often a member is asked what it holds, and how long that may stay the same.
const POLL: Duration = Duration::from_millis(100);
const STALLED: Duration = Duration::from_secs(600);

pub(super) async fn section(small: usize, large: usize) -> anyhow::Result<String> {
    let mut cluster = Box::pin(archived(small)).await?;
    let (bound, verify) = tokio::task::block_in_place(|| backup(&cluster, small))?;
    let first = Box::pin(catch_up(&mut cluster)).await?;
    drop(cluster);
    let mut cluster = Box::pin(archived(large)).await?;
    let second = Box::pin(catch_up(&mut cluster)).await?;
    let foreground = Box::pin(foreground(&mut cluster)).await?;

    let mut text = format!(
        "## History\n\n\
         In the test data, every mail has a threshold signature and a quorum's votes. The test data has {BLOCK} mails \
         per log entry, and {PEOPLE} different users.\n\n\
         The **bound** is the throughput that all cores would reach if they did nothing but verify signatures. \
         Each mail has Ed25519 signatures from its sender, its recipient and the voting servers, and one BLS \
         threshold signature. \
         Verifying a BLS signature takes a decompression, a subgroup check and a hash to the curve, plus one pairing \
         equation per batch of {BATCH}. Pure signature verification and `backup verify` are measured alternately, \
         {TURNS} times each, and the table shows the medians.\n\n\
         | | exchanges | exchanges/s | of the bound | peak memory (MB) |\n| --- | --: | --: | --: | --: |\n\
         | the bound | | {bound:.0} | | |\n"
    );
    let newcomer = "a new member's catch-up";
    for (name, size, run) in
        [("`backup verify`", small, verify), (newcomer, small, first), (newcomer, large, second)]
    {
        let (share, megabytes) = (100.0 * run.rate / bound, run.peak as f64 / 1e6);
        writeln!(text, "| {name} | {size} | {:.0} | {share:.0}% | {megabytes:.0} |", run.rate)?;
    }
    writeln!(text, "\n{foreground}")?;
    Ok(text)
}

/// What one process did.
#[derive(Clone, Copy)]
struct Run {
    /// Exchanges per second.
    rate: f64,
    /// Its peak memory in bytes.
    peak: u64,
}

/// A cluster in epoch 1 whose members have all archived an epoch 0 of so many exchanges.
async fn archived(exchanges: usize) -> anyhow::Result<Cluster> {
    eprintln!("filling a cluster with {exchanges} exchanges");
    let settings = Settings { skew_millis: 2000, patient: true, ..Settings::default() };
    let mut cluster = filled(settings, exchanges, true).await?;
    launch(&mut cluster).await?;
    eprintln!("archiving them");
    begun(&cluster.change(&["key", "refresh"]).await?).await;
    for member in 0..4 {
        let holding = until(&cluster, member, 0, is_archived).await?;
        ensure!(holding.proofs == exchanges as u64, "{holding:?}");
    }
    Ok(cluster)
}

fn is_archived(holding: &Holding) -> bool {
    holding.state() == HoldingState::Archived
}

/// Waits until what this member of the newest view holds of an epoch is as wanted.
async fn until(
    cluster: &Cluster,
    member: usize,
    epoch: u32,
    wanted: fn(&Holding) -> bool,
) -> anyhow::Result<Holding> {
    let (mut last, mut since) = (Holding::default(), Instant::now());
    loop {
        let holdings =
            cluster.status(member).await.ok().and_then(|status| status.history).unwrap_or_default();
        let holding = holdings.epochs.into_iter().find(|holding| holding.epoch == epoch).unwrap_or_default();
        if wanted(&holding) {
            return Ok(holding);
        }
        if holding != last {
            (last, since) = (holding, Instant::now());
        }
        ensure!(since.elapsed() < STALLED, "member {member} makes no progress: {last:?}");
        tokio::time::sleep(POLL).await;
    }
}

/// Replaces a member. Returns the newcomer's place in the view, its process, and when its epoch has begun.
async fn replace(
    cluster: &mut Cluster,
    old: &str,
    new: &str,
) -> anyhow::Result<(usize, u32, impl Future + use<>)> {
    eprintln!("replacing {old} by {new}");
    let card = cluster.recruit(new).await?.display().to_string();
    let process = cluster.process_id(cluster.nodes.len() - 1).context("the newcomer does not run")?;
    let applied = cluster.change(&["member", "replace", old, "--with", &card]).await?;
    let (place, _) = cluster.trust.view().member_by_name(new).context("the newcomer is no member")?;
    Ok((place.into(), process, async move { begun(&applied).await }))
}

async fn catch_up(cluster: &mut Cluster) -> anyhow::Result<Run> {
    let (newcomer, process, _) = replace(cluster, "n4", "n5").await?;
    let has_begun = |holding: &Holding| holding.state() == HoldingState::Fetching || holding.verdicts > 0;
    let start = until(cluster, newcomer, 0, has_begun).await?;
    let began = Instant::now();
    let end = until(cluster, newcomer, 0, is_archived).await?;
    ensure!(start.verdicts < end.verdicts, "the catch-up was over before it was seen: choose larger sizes");
    let rate = (end.verdicts - start.verdicts) as f64 / began.elapsed().as_secs_f64();
    Ok(Run { rate, peak: peak_memory(process).context("the newcomer has ended")? })
}

/// The rate of new verdicts without a catch-up and during one, as a sentence.
async fn foreground(cluster: &mut Cluster) -> anyhow::Result<String> {
    let settled = async |cluster: &Cluster, epoch| {
        for member in 0..4 {
            if cluster.trust.view().members().get(member).is_some_and(|member| member.name != "n6") {
                until(cluster, member, epoch, is_archived).await?;
            }
        }
        anyhow::Ok(())
    };
    // The load without a catch-up comes last, so that no hand-over of its exchanges competes with the other one.
    settled(cluster, 1).await?;
    let (newcomer, process, has_begun) = replace(cluster, "n3", "n6").await?;
    // Otherwise it would catch up before its epoch begins.
    let signal = |name: &str| ctl(Command::new("kill").arg(name).arg(process.to_string()));
    signal("-STOP")?;
    has_begun.await;
    let others = settled(cluster, 2).await;
    signal("-CONT").and(others)?;
    let during = steady_rates(cluster, newcomer, |holding| holding.state() == HoldingState::Fetching).await?;
    if during.is_empty() {
        return Ok("The rate during a catch-up was not measured: the catch-up ended too early.".into());
    }
    until(cluster, newcomer, 0, is_archived).await?;
    let without = steady_rates(cluster, newcomer, is_archived).await?;
    ensure!(!without.is_empty(), "the load without a catch-up made no steady progress");
    let mean = |rates: &[f64]| rates.iter().sum::<f64>() / rates.len() as f64;
    let (seconds, during, without) = (during.len(), mean(&during), mean(&without));
    Ok(format!(
        "With {CLIENTS} clients the cluster delivers {without:.0} mails/s, and {during:.0} while a new member catches \
         up ({:.2} times as many). The throughput during the new member's catch-up was measured over {seconds} s.",
        during / without
    ))
}

/// Runs the load. Returns the verdicts of each second in which this member's holding of epoch 0 was as wanted. The load
/// pauses to prepare mails, so a second counts only if the seconds before and after it had verdicts.
async fn steady_rates(
    cluster: &Cluster,
    member: usize,
    wanted: fn(&Holding) -> bool,
) -> anyhow::Result<Vec<f64>> {
    let mut samples = Vec::new();
    let sample = async {
        loop {
            if let Ok(status) = cluster.status(member).await {
                let epochs = status.history.unwrap_or_default().epochs;
                let is_wanted = epochs.iter().any(|holding| holding.epoch == 0 && wanted(holding));
                samples.push((Instant::now(), status.evidence_log_size, is_wanted));
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    };
    tokio::select! {
        ended = foreground_rate(cluster, LOAD_SECONDS) => ended?,
        never = sample => never,
    };
    let steady = samples.windows(4).filter_map(|window| match *window {
        [(_, before, _), (start, first, true), (end, last, true), (_, after, _)]
            if before < first && last < after =>
        {
            Some((last - first) as f64 / (end - start).as_secs_f64())
        }
        _ => None,
    });
    Ok(steady.collect())
}

/// Saves a backup. Returns the bound, and how `backup verify` did.
fn backup(cluster: &Cluster, exchanges: usize) -> anyhow::Result<(f64, Run)> {
    eprintln!("saving and verifying a backup");
    let (dir, backup) = (cluster.path(), cluster.path().join("backup"));
    ctl(Command::new(binary("fairpostctl"))
        .args(["backup", "save", "--timeout", "20", "--dir"])
        .args([&dir, &backup]))?;
    let view = cluster.trust.view_of(0).context("no genesis")?;
    let sample = Sample::read(&backup.join("0000-000000000000.evidence"), view)?;
    let (mut bounds, mut rates, mut peak) = (Vec::new(), Vec::new(), 0);
    for _ in 0..TURNS {
        bounds.push(sample.bound(view)?);
        let (mut verify, began) = (Command::new(binary("fairpostctl")), Instant::now());
        peak = peak.max(ctl(verify
            .args(["backup", "verify", "--cluster"])
            .arg(dir.join("cluster.trust"))
            .arg(&backup))?);
        rates.push(exchanges as f64 / began.elapsed().as_secs_f64());
    }
    Ok((median(bounds), Run { rate: median(rates), peak }))
}

/// Runs a command that must succeed, however long it takes. Returns its peak memory.
fn ctl(command: &mut Command) -> anyhow::Result<u64> {
    let (mut process, mut peak) = (command.stdout(Stdio::null()).spawn()?, 0);
    loop {
        peak = peak.max(peak_memory(process.id()).unwrap_or_default());
        if let Some(status) = process.try_wait()? {
            ensure!(status.success(), "{command:?}: {status}");
            return Ok(peak);
        }
        thread::sleep(Duration::from_millis(10));
    }
}

/// The first exchanges of a log, parsed but for their tokens.
#[derive(Default)]
struct Sample {
    statements: Vec<(Signed<Nro>, Signed<Nrr>)>,
    votes: Vec<(Signed<Vote>, VerifyingKey)>,
    tokens: Vec<(Message, EncodedToken)>,
}

impl Sample {
    fn read(log: &Path, view: &View) -> anyhow::Result<Self> {
        let (mut reader, mut sample) = (Reader::new(BufReader::new(File::open(log)?)), Self::default());
        while sample.tokens.len() < SAMPLE
            && let Some(record) = reader.next_encoded()?
        {
            match record {
                Record::Entry(entry) => {
                    for ballot in entry.votes {
                        let (_, member) =
                            view.member_by_key(*ballot.vote.signer()).context("a stranger's vote")?;
                        sample.votes.push((ballot.vote, member.identity));
                    }
                }
                Record::Kept(kept) => {
                    let nro = Signed::<Nro>::parse(&kept.nro.context("no NRO")?)?;
                    let message = Message::released(view.cluster(), nro.payload().terms.exchange());
                    sample.tokens.push((message, kept.token.context("no token")?));
                    sample.statements.push((nro, Signed::parse(&kept.evidence.context("no receipt")?)?));
                }
                Record::Header(_) | Record::End(_) => {}
            }
        }
        Ok(sample)
    }

    /// Exchanges per second when every core verifies the sample.
    fn bound(&self, view: &View) -> anyhow::Result<f64> {
        let rate = || {
            let began = Instant::now();
            self.verify(view).map(|()| self.tokens.len() as f64 / began.elapsed().as_secs_f64())
        };
        thread::scope(|scope| {
            let threads: Vec<_> = (0..cores()).map(|_| scope.spawn(rate)).collect();
            threads.into_iter().map(|thread| thread.join().ok().context("a thread panicked")?).sum()
        })
    }

    fn verify(&self, view: &View) -> anyhow::Result<()> {
        for (nro, receipt) in &self.statements {
            nro.verify_by_chain()?;
            receipt.verify_by_chain()?;
        }
        self.votes.iter().try_for_each(|(vote, key)| vote.verify(key))?;
        for batch in self.tokens.chunks(BATCH) {
            let parsed = batch.iter().map(|(message, token)| Ok((*message, Token::parse(token)?)));
            let parsed = parsed.collect::<anyhow::Result<Vec<_>>>()?;
            ensure!(view.public_key().verify_batch(&parsed, &mut OsRng), "a token is wrong");
        }
        Ok(())
    }
}
