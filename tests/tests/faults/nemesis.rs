//! A Jepsen-style test: it injects all kinds of faults on a seeded schedule while clients run, and then checks the
//! clients' history. For the last third of that time one member is down, and the log must return after each fault.

mod accidents;
mod clients;
mod last;
mod log_recovery;
mod progress;
mod spare;
mod strike;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use fairpost_tests::Settings;
use fairpost_tests::fault_injection::{
    Fault, FaultCluster, ScheduledFault, failure_log_directory, schedule, schedule_without_spare,
};
use fairpost_tests::history::{Answer, History, check};

use crate::scenario;
use clients::{Recorder, has_verdict};
use progress::{Progress, increment};

/// How long faults are injected. Hidden faults take about a third of that.
const SECONDS_VAR: &str = "FAIRPOST_FAULT_SECONDS";
const SEED_VAR: &str = "FAIRPOST_SEED";
/// Set this to a [`Fault::kind`], such as `dead-resolver`, to draw only that.
const KIND_VAR: &str = "FAIRPOST_FAULT_KIND";
/// The value of that variable for which one member is down from the start.
const MEMBER_DOWN: &str = "member-down";
const CLIENTS: u64 = 6;
/// An approximate limit, because the final reads query every node about each exchange.
const MAX_EXCHANGES: u32 = 1200;
/// The time after the faults for pending requests and the final reads. Most machines need a minute.
const MORE: Duration = Duration::from_secs(600);
/// Further time to start the cluster, and to save the logs of a failure.
const AROUND: Duration = Duration::from_secs(60);
/// Some of the injected clock offsets are smaller, and some larger.
const SKEW_MILLIS: u64 = 5_000;

fn env_number(name: &str) -> anyhow::Result<Option<u64>> {
    let value = std::env::var(name).ok();
    value
        .map(|text| text.parse().with_context(|| format!("{name} is {text:?}, expected a number")))
        .transpose()
}

fn length() -> anyhow::Result<Duration> {
    Ok(Duration::from_secs(env_number(SECONDS_VAR)?.unwrap_or(120)))
}

scenario!(
    #[ignore = "system, ci, long"]
    whatever_fails_the_client_history_stays_consistent,
    length().unwrap() + MORE + AROUND,
    async {
        let seed = env_number(SEED_VAR)?.unwrap_or_else(rand::random);
        let length = length()?;
        println!("{SEED_VAR}={seed} {SECONDS_VAR}={}", length.as_secs());
        let progress = Progress::begin();
        let running = tokio::time::timeout(length + MORE, Box::pin(run(seed, length, &progress)));
        let result = tokio::select! {
            result = running => result,
            () = progress.report_periodically() => return Ok(()),
        };
        let result =
            result.with_context(|| format!("still running {MORE:?} after the faults: {progress}")).flatten();
        result.with_context(|| {
            format!(
                "replay with {SEED_VAR}={seed} {SECONDS_VAR}={}; logs, schedule and history are in {}",
                length.as_secs(),
                failure_log_directory().join("nemesis").display()
            )
        })
    }
);

async fn run(seed: u64, length: Duration, progress: &Arc<Progress>) -> anyhow::Result<()> {
    let settings = Settings { skew_millis: SKEW_MILLIS, ..Settings::default() };
    let mut testbed = FaultCluster::start_with_names("nemesis", settings, seed).await?;
    let nodes = testbed.cluster.nodes.len();
    let length_without_spare = match std::env::var(KIND_VAR) {
        Ok(kind) if kind == MEMBER_DOWN => length,
        Ok(_) => Duration::ZERO,
        Err(_) => length / 3,
    };
    let plan = draw_plan(seed, nodes, length - length_without_spare)?;
    let plan_without_spare = schedule_without_spare(seed, nodes, length_without_spare);
    testbed.add_note(&format!("{SEED_VAR}={seed} {SECONDS_VAR}={}", length.as_secs()));
    for planned in plan.iter().chain(&plan_without_spare) {
        testbed.add_note(&planned.to_string());
    }
    let recorder = Arc::new(Recorder::new(testbed.cluster.trust.clone(), Arc::clone(progress)));
    let pause = length * CLIENTS as u32 / MAX_EXCHANGES;
    let stop = Arc::new(AtomicBool::new(false));
    let client_tasks: Vec<_> = (0..CLIENTS)
        .map(|client| {
            let parties = clients::Parties::new(&testbed.cluster, seed.wrapping_add(client))?;
            Ok(tokio::spawn(parties.run_exchanges(Arc::clone(&recorder), Arc::clone(&stop), pause)))
        })
        .collect::<anyhow::Result<_>>()?;
    let mut counts: BTreeMap<&'static str, usize> = BTreeMap::new();
    let injection = async {
        inject_all(&mut testbed, &plan, length - length_without_spare, &mut counts, &recorder).await?;
        testbed.heal().await?;
        check_log(&mut testbed, &recorder).await?;
        if !plan_without_spare.is_empty() {
            let lost_node = (seed % nodes as u64) as usize;
            testbed.add_note(&format!(
                "{:>7} ms: n{} is down for good",
                recorder.elapsed_millis(),
                lost_node + 1
            ));
            testbed.kill(lost_node)?;
            testbed.lost_node = Some(lost_node);
            inject_all(&mut testbed, &plan_without_spare, length_without_spare, &mut counts, &recorder)
                .await?;
        }
        anyhow::Ok(())
    };
    let injection_result = Box::pin(injection).await;
    progress.set_phase("waiting for the clients' last answers");
    let gap = recorder.longest_gap(recorder.elapsed_millis());
    stop.store(true, Ordering::SeqCst);
    for client in client_tasks {
        client.await??;
    }
    injection_result?;

    let healed_at = Instant::now();
    progress.set_phase("waiting until all nodes are ready");
    testbed.lost_node = None;
    testbed.heal().await?;
    testbed.wait_all_ready().await?;
    progress.set_phase("waiting for equal logs");
    testbed.wait_for_equal_logs().await?;
    let catch_up_time = healed_at.elapsed();
    let history = last::read_final_history(&testbed, &recorder).await?;
    report(&mut testbed, seed, &history, &counts, catch_up_time, gap)?;
    testbed.mark_passed();
    Ok(())
}

fn draw_plan(seed: u64, nodes: usize, length: Duration) -> anyhow::Result<Vec<ScheduledFault>> {
    let Ok(kind) = std::env::var(KIND_VAR) else { return Ok(schedule(seed, nodes, length)) };
    // Long enough that the rarest kind fills the run.
    let mut plan = schedule(seed, nodes, length * 50);
    plan.retain(|planned| planned.fault.kind() == kind && !planned.after.is_zero());
    ensure!(length.is_zero() || !plan.is_empty(), "{KIND_VAR}: no fault of the kind {kind:?} was drawn");
    Ok(plan)
}

/// Injects the planned faults for `length`. Faults that begin together also end together.
async fn inject_all(
    testbed: &mut FaultCluster,
    plan: &[ScheduledFault],
    length: Duration,
    counts: &mut BTreeMap<&'static str, usize>,
    recorder: &Recorder,
) -> anyhow::Result<()> {
    let (mut remaining, started_at) = (plan.iter().peekable(), Instant::now());
    while let Some(first) = remaining.next() {
        // The plan does not count the time that injecting and healing take.
        if started_at.elapsed() >= length {
            testbed.add_note("the time is up, so the remaining faults are skipped");
            break;
        }
        recorder.progress.set_phase("pausing between faults");
        tokio::time::sleep(first.after).await;
        if let Fault::Hidden { fault, victim } = first.fault {
            let line = format!("{:>7} ms: {fault:?}", recorder.elapsed_millis());
            recorder.progress.set_phase(line.clone());
            testbed.add_note(&line);
            let events = Box::pin(spare::check(testbed, fault, victim, first.lasts))
                .await
                .with_context(|| line.clone())?;
            println!("{line}: {events}");
            *counts.entry(first.fault.kind()).or_default() += 1;
            increment(&recorder.progress.faults);
            continue;
        }
        let mut concurrent = vec![first];
        while let Some(next) = remaining.next_if(|planned| planned.after.is_zero()) {
            concurrent.push(next);
        }
        let mut injected = Vec::new();
        for planned in concurrent {
            let line =
                format!("{:>7} ms: {:?} for {:?}", recorder.elapsed_millis(), planned.fault, planned.lasts);
            recorder.progress.set_phase(line.clone());
            let victim =
                strike::inject(testbed, planned.fault, &injected).await.with_context(|| line.clone())?;
            testbed.add_note(&format!("{line}: {victim:?}"));
            if victim.is_some() {
                *counts.entry(planned.fault.kind()).or_default() += 1;
                increment(&recorder.progress.faults);
            }
            injected.push((planned.fault, victim));
        }
        strike::sustain(testbed, &injected, first.lasts).await?;
        for (fault, victim) in injected {
            recorder.progress.set_phase(format!("healing {fault:?}"));
            strike::heal(testbed, fault, victim).await.with_context(|| format!("healing {fault:?}"))?;
        }
        testbed.add_note(&format!("{:>7} ms: healed", recorder.elapsed_millis()));
        // The lost member's return would hide a stopped log.
        if testbed.lost_node.is_some() {
            check_log(testbed, recorder).await.with_context(|| format!("with one member down, {first}"))?;
        }
    }
    Ok(())
}

async fn check_log(testbed: &mut FaultCluster, recorder: &Recorder) -> anyhow::Result<()> {
    recorder.progress.set_phase("waiting for a verdict from the log");
    let wait = Box::pin(log_recovery::check(testbed)).await?;
    let line = format!("{:>7} ms: the log has decided a mail within {wait:.1?}", recorder.elapsed_millis());
    println!("{line}");
    testbed.add_note(&line);
    Ok(())
}

fn report(
    testbed: &mut FaultCluster,
    seed: u64,
    history: &History,
    counts: &BTreeMap<&'static str, usize>,
    catch_up_time: Duration,
    longest_gap: Duration,
) -> anyhow::Result<()> {
    for event in &history.events {
        let answer = match &event.answer {
            Answer::Verdict { verdict, .. } => verdict.to_string(),
            other => format!("{other:?}"),
        };
        let line = format!(
            "{} {:>8} to {:>8} ms {:<8} {answer}",
            event.exchange, event.start, event.end, event.operation
        );
        testbed.add_note(&line);
    }
    let findings = check(history);
    let answered: BTreeSet<_> =
        history.events.iter().filter(|event| has_verdict(event)).map(|event| event.exchange).collect();
    println!(
        "{SEED_VAR}={seed}: {} operations on {} exchanges, {} answered during the faults, {} decided in the end, \
         {} contested; faults {counts:?}; longest time without any answer {longest_gap:?}; \
         equal logs {catch_up_time:?} after healing",
        history.events.len(),
        history.final_states.len(),
        answered.len(),
        findings.decided,
        findings.contested.len()
    );
    for exchange in &findings.contested {
        println!("contested: {exchange}");
    }
    for violation in &findings.violations {
        testbed.add_note(&format!("VIOLATION {violation}"));
    }
    let examples: Vec<String> = findings.violations.iter().take(10).map(ToString::to_string).collect();
    if !examples.is_empty() {
        bail!("{} violations, such as:\n{}", findings.violations.len(), examples.join("\n"));
    }
    if answered.is_empty() {
        bail!("no client got a verdict or a proof, so the run has checked nothing");
    }
    Ok(())
}
