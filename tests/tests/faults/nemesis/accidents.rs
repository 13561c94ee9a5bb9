//! Accidents that may strike all members at once, followed by a procedure of the manual. Each seed has its own cluster.
//!
//! The cluster may stop if it says why, and must recover if the cause passes. It never gives two verdicts, and is never
//! fine while a proof that is on some disk can't be fetched.

mod backup_files;
mod files;
mod judge;
mod old_servers;
mod plan;
mod procedures;
mod slips;

use std::fs;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use fairpost::SealedMail;
use fairpost::client::{Client, Options};
use fairpost_proto::ids::{ExchangeId, Span};
use fairpost_tests::fault_injection::failure_log_directory;
use fairpost_tests::history::Answer;
use fairpost_tests::{Cluster, DEADLINE, Settings, eventually, wait_for_epoch_start, wait_for_proofs};
use futures::future::join_all;

use super::clients::{Parties, Recorder, perform_and_record};
use super::env_number;
use super::progress::Progress;
use crate::scenario;
use plan::{Accident, Lasts, Plan, Procedure, State, default_seed};

/// Not the other fault tests' variables, which CI sets.
const SECONDS_VAR: &str = "FAIRPOST_ACCIDENT_SECONDS";
const SEED_VAR: &str = "FAIRPOST_ACCIDENT_SEED";
/// Only ends a hang: a seed takes about a minute.
const LIMIT: Duration = Duration::from_secs(1500);
/// A client's timeout while the cluster may be unavailable.
const SHORT_TIMEOUT: Duration = Duration::from_secs(4);

fn length() -> anyhow::Result<Duration> {
    Ok(Duration::from_secs(env_number(SECONDS_VAR)?.unwrap_or_default()))
}

scenario!(
    #[ignore = "system, ci, long"]
    no_accident_loses_a_proof,
    length().unwrap() + LIMIT + super::AROUND,
    async {
        Box::pin(run_seeds(default_seed(), async |seed| {
            let plan = Plan::draw(seed);
            eprintln!("{SEED_VAR}={seed}: {plan:?}");
            let mut run = Box::pin(AccidentRun::start(plan, seed)).await?;
            let outcome = tokio::time::timeout(LIMIT, Box::pin(run.execute()))
                .await
                .context("the run timed out")
                .flatten();
            if !outcome.as_ref().is_ok_and(|outcome| outcome == "fine") {
                run.save_logs(&format!("accidents-{seed}"))?;
            }
            outcome
        }))
        .await
    }
);

/// Runs the seeds that the environment asks for, or else `default_seed`. `run` returns its cluster's final state.
async fn run_seeds(
    default_seed: u64,
    run: impl AsyncFn(u64) -> anyhow::Result<String>,
) -> anyhow::Result<()> {
    let (length, started_at, mut failed_seeds) = (length()?, Instant::now(), Vec::new());
    let first =
        env_number(SEED_VAR)?.unwrap_or_else(|| if length.is_zero() { default_seed } else { rand::random() });
    for seed in (0..).map(|round| first.wrapping_add(round)) {
        let start = Instant::now();
        match run(seed).await {
            Ok(outcome) => eprintln!("  {seed} passed in {} s: {outcome}", start.elapsed().as_secs()),
            Err(error) => {
                eprintln!("  {seed} FAILED: {error:#}");
                failed_seeds.push(seed);
            }
        }
        if started_at.elapsed() >= length {
            break;
        }
    }
    ensure!(
        failed_seeds.is_empty(),
        "replay with {SEED_VAR} set to one of {failed_seeds:?}, and without {SECONDS_VAR}"
    );
    Ok(())
}

fn save_logs(name: &str, transcript: &str, old: Option<&Cluster>, cluster: &Cluster) -> anyhow::Result<()> {
    let directory = failure_log_directory().join(name);
    fs::create_dir_all(&directory)?;
    fs::write(directory.join("commands.txt"), transcript)?;
    for (prefix, cluster) in old.map(|old| ("old-", old)).into_iter().chain([("", cluster)]) {
        for (index, node) in cluster.nodes.iter().enumerate() {
            fs::write(directory.join(format!("{prefix}{}.log", node.name)), cluster.log(index))?;
        }
    }
    eprintln!("  the logs are in {}", directory.display());
    Ok(())
}

/// A cluster that suffers one planned accident, with its operator and clients.
struct AccidentRun {
    plan: Plan,
    cluster: Cluster,
    /// The servers from before a recovery.
    old_cluster: Option<Cluster>,
    backup: String,
    parties: Parties,
    recorder: Recorder,
    /// The mails whose proofs no accident of this plan can have destroyed everywhere.
    provable_mails: Vec<ExchangeId>,
    /// The operator's commands, with their output.
    transcript: String,
}

impl AccidentRun {
    async fn start(plan: Plan, seed: u64) -> anyhow::Result<Self> {
        let cluster = Cluster::start(Settings { skew_millis: 4000, ..Settings::default() }).await?;
        let (parties, recorder) =
            (Parties::new(&cluster, seed)?, Recorder::new(cluster.trust.clone(), Progress::begin()));
        let backup = cluster.path().join("backup").display().to_string();
        Ok(Self {
            plan,
            cluster,
            old_cluster: None,
            backup,
            parties,
            recorder,
            provable_mails: Vec::new(),
            transcript: String::new(),
        })
    }

    fn save_logs(&self, name: &str) -> anyhow::Result<()> {
        save_logs(name, &self.transcript, self.old_cluster.as_ref(), &self.cluster)
    }

    async fn execute(&mut self) -> anyhow::Result<String> {
        let plan = self.plan.clone();
        Box::pin(self.prepare()).await.context("before the accident")?;
        let mut damaged_files = Box::pin(self.inject_accident()).await.context("during the accident")?;
        if matches!(plan.accident, Accident::Files { .. }) {
            Box::pin(self.request_all(SHORT_TIMEOUT)).await?;
            Box::pin(self.check_invariants(false)).await.context("after the accident")?;
        }
        if plan.lasts() == Lasts::UntilProcedure {
            Box::pin(self.undo(&mut damaged_files)).await?;
        }
        let mut is_done = Box::pin(self.run_procedure()).await?;
        if plan.lasts() != Lasts::Forever {
            Box::pin(self.undo(&mut damaged_files)).await?;
            // The operator's own accident, such as a wrong clock, is over too.
            self.plan.accident = Accident::Nothing;
            is_done = is_done || Box::pin(self.run_procedure()).await?;
            ensure!(is_done, "the procedure fails although the accident is over");
            self.cluster.wait_healthy().await.context("the accident is over")?;
            ensure!(
                Box::pin(self.save_backup()).await?,
                "the nightly backup fails although the accident is over"
            );
        } else if is_done {
            let timeout = if plan.procedure == Procedure::Backup { 5 * SHORT_TIMEOUT } else { DEADLINE / 2 };
            let _ = tokio::time::timeout(timeout, self.cluster.wait_healthy()).await;
        }
        Box::pin(self.request_all(SHORT_TIMEOUT)).await?;
        let outcome =
            Box::pin(self.check_invariants(plan.lasts() != Lasts::Forever)).await.context("in the end")?;
        // An alarm about the past does not excuse a recovered cluster.
        if outcome == "fine" || is_done && plan.procedure == Procedure::Recovery {
            Box::pin(self.deliver()).await.context("delivering a new mail")?;
        }
        Ok(outcome)
    }

    /// Leaves verdicts in the history, in tables and in write-ahead logs, and a mail pending.
    async fn prepare(&mut self) -> anyhow::Result<()> {
        if self.plan.has_history {
            self.deliver().await?;
            wait_for_epoch_start(&self.cluster.reconfigure(&["key", "refresh"]).await?).await;
            for node in 0..4 {
                self.cluster.wait_for_retirement(node).await?;
            }
        }
        for mail_count in 1..=2 {
            self.deliver().await?;
            for node in 0..4 {
                wait_for_proofs(&self.cluster, node, mail_count).await?;
            }
            if mail_count == 1 {
                for command in ["storage scrub".to_owned(), format!("backup save {}", self.backup)] {
                    let output = self.cluster.ctl(&command).await?;
                    ensure!(output.code == Some(0), "{command}: {output:?}");
                }
            }
        }
        if self.plan.lasts() == Lasts::Forever && self.plan.victims.len() == 4 {
            self.provable_mails.pop();
        }
        self.parties.begin_exchange(&self.recorder, "redeem", Span::from_seconds(3600)).map(drop)
    }

    async fn inject_accident(&mut self) -> anyhow::Result<Vec<files::DamagedFile>> {
        let (Plan { accident, victims, state, restart, .. }, mut damaged_files) =
            (self.plan.clone(), Vec::new());
        match accident {
            Accident::Files { kind, database, is_missing, .. } => {
                self.stop_or_kill(&victims, state).await?;
                for node in &victims {
                    damaged_files.extend(files::damage(
                        &self.cluster.data_directory(*node),
                        kind,
                        database,
                        is_missing,
                    )?);
                }
                if state == State::Running {
                    self.stop_or_kill(&victims, restart).await?;
                }
                self.start_and_scrub().await?;
            }
            // Each misses another mail. The last one is back only just before the procedure.
            Accident::Lag => {
                for node in victims {
                    self.stop_or_kill(&[node], state).await?;
                    if state == State::Running {
                        self.cluster.signal(node, "STOP")?;
                    }
                    self.deliver().await?;
                    if state == State::Running {
                        self.cluster.signal(node, "CONT")?
                    } else {
                        self.cluster.launch(node)?
                    }
                }
            }
            _ => {}
        }
        Ok(damaged_files)
    }

    async fn stop_or_kill(&mut self, nodes: &[usize], state: State) -> anyhow::Result<()> {
        for &node in nodes {
            match state {
                State::Running => {}
                State::Stopped => drop(self.cluster.stop(node).await?),
                State::Killed => self.cluster.kill(node)?,
            }
        }
        Ok(())
    }

    /// Follows the runbook for files that are back.
    async fn undo(&mut self, damaged_files: &mut Vec<files::DamagedFile>) -> anyhow::Result<()> {
        if damaged_files.is_empty() {
            return Ok(());
        }
        damaged_files.drain(..).try_for_each(files::DamagedFile::undo)?;
        for node in self.plan.victims.clone() {
            if files::has_set_aside_history(&self.cluster.data_directory(node))?
                && self.cluster.process_id(node).is_some()
            {
                self.cluster.stop(node).await?;
            }
        }
        self.start_and_scrub().await
    }

    /// Starts the servers that are down, as a service manager does. They may exit again.
    async fn start_and_scrub(&mut self) -> anyhow::Result<()> {
        let cluster = &mut self.cluster;
        for node in 0..cluster.nodes.len() {
            if cluster.poll_exit(node)?.is_some() || cluster.process_id(node).is_none() {
                cluster.launch(node)?;
            }
        }
        for (index, member) in cluster.trust.view().members().to_vec().iter().enumerate() {
            let node =
                cluster.nodes.iter().position(|node| node.name == member.name).context("unknown member")?;
            let is_settled = async || {
                (cluster.status(index).await.is_ok() || cluster.poll_exit(node).ok()?.is_some()).then_some(())
            };
            eventually("the restarted server's status or exit", is_settled).await?;
        }
        let output = cluster.ctl("storage scrub").await?;
        self.transcript.push_str(&format!("storage scrub: {output:?}\n"));
        Ok(())
    }

    async fn request(
        &self,
        id: ExchangeId,
        operation: &'static str,
        deadline: Duration,
    ) -> anyhow::Result<Answer> {
        let started = Arc::clone(&self.recorder.started.lock().unwrap()[&id]);
        let options = Options { deadline, attempt: SHORT_TIMEOUT, ..Options::default() };
        let (client, mail) =
            (Client::new(self.cluster.trust.clone(), options)?, SealedMail::read(&started.sealed[..])?);
        Ok(Box::pin(perform_and_record(
            &self.recorder,
            &client,
            &started.sender,
            &started.recipient,
            &mail,
            operation,
        ))
        .await)
    }

    async fn deliver(&mut self) -> anyhow::Result<()> {
        let id = self.parties.begin_exchange(&self.recorder, "redeem", Span::from_seconds(3600))?.exchange();
        let answers =
            (self.request(id, "redeem", DEADLINE).await?, self.request(id, "proof", DEADLINE).await?);
        ensure!(matches!(answers, (Answer::Verdict { .. }, Answer::Proof(_))), "{answers:?}");
        self.provable_mails.push(id);
        Ok(())
    }

    /// Opens the pending mail, and tries to withdraw those that were opened.
    async fn request_all(&self, deadline: Duration) -> anyhow::Result<()> {
        let exchanges: Vec<ExchangeId> = self.recorder.started.lock().unwrap().keys().copied().collect();
        let operation = |id| if self.recorder.knows_verdict(id) { "withdraw" } else { "redeem" };
        let answers =
            join_all(exchanges.into_iter().map(|id| self.request(id, operation(id), deadline))).await;
        answers.into_iter().try_for_each(|answer| answer.map(drop))
    }
}
