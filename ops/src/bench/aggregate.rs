//! Aggregates a run's measurements into the report.

use std::time::{Duration, Instant};

use fairpost_proto::cluster_config::View;

use super::load::CompletedTestMail;
use super::report::{self, Report};
use super::sampler::ServerSample;
use super::{Options, crypto_throughput_limit, percentiles};

/// What was measured during the timed part of a run.
pub(super) struct MeasurementWindowSamples {
    pub(super) started: Instant,
    pub(super) stopped: Instant,
    /// Each node's sample at the start.
    pub(super) before: Vec<ServerSample>,
    /// Each node's sample at the end.
    pub(super) after: Vec<ServerSample>,
    pub(super) backlogs: Vec<report::Backlog>,
    /// Processor time that this process used meanwhile.
    pub(super) cpu: Duration,
    /// The average number of busy processors on this machine, counting all processes.
    pub(super) busy: Option<f64>,
    /// This process's memory at the end.
    pub(super) resident: Option<u64>,
}

/// All measurements of a run.
pub(super) struct RunMeasurements {
    /// The exchanges that completed within the measurement window.
    pub(super) counted: Vec<CompletedTestMail>,
    /// The total number of completed exchanges.
    pub(super) answered: usize,
    /// The number of retried calls.
    pub(super) again: u64,
    pub(super) open_loop: Option<report::OpenLoopLoadResult>,
    pub(super) clock: MeasurementWindowSamples,
    pub(super) checked: report::VerifiedProofCounts,
    /// Seconds for a synced write.
    pub(super) sync: f64,
    /// The number of certificates that the test users have.
    pub(super) certificates: usize,
}

/// Builds the report.
pub(super) fn report(
    options: &Options,
    view: &View,
    seen: &RunMeasurements,
    bench: &crypto_throughput_limit::CryptoBenchmark<'_>,
) -> Report {
    let (clock, counted) = (&seen.clock, &seen.counted);
    let seconds = (clock.stopped - clock.started).as_secs_f64();
    let rate = counted.len() as f64 / seconds;
    let (quorum, token_batch) = (view.quorum(), clock.token_batch());
    let shape = crypto_throughput_limit::RunParameters {
        n: quorum.n(),
        q: quorum.q(),
        batch: batch(clock),
        tokens: whole(token_batch),
        certificates: (seen.certificates as f64 / seen.answered as f64).min(2.0),
        proof: options.proof,
    };
    let cores = cores();
    let operations = bench.costs(&shape);
    let seconds_per_exchange: f64 = operations.iter().map(|cost| cost.seconds_per_exchange).sum();
    let bound_per_second = cores as f64 / seconds_per_exchange;
    let latency_seconds = percentiles::latency(counted.iter().map(|done| done.redeem));
    let proofs: Vec<Duration> = counted.iter().filter_map(|done| done.proof).collect();
    let nodes: Vec<report::NodeResourceUsage> =
        clock.before.iter().zip(&clock.after).map(|(before, after)| node(before, after, rate)).collect();
    let own = clock.cpu.as_secs_f64() / seconds + nodes.iter().map(|node| node.cpu).sum::<f64>();
    Report {
        version: report::VERSION,
        cluster: view.cluster().to_string(),
        clients: if options.rate.is_some() { 0 } else { options.clients },
        open_loop: seen.open_loop,
        seconds,
        exchanges: counted.len(),
        answered: seen.answered,
        calls_again: seen.again,
        proof: options.proof,
        batch: shape.batch,
        token_batch,
        exchanges_per_second: rate,
        rates: rates(clock, counted),
        sustained: super::backlog::are_flat(&clock.backlogs),
        backlogs: clock.backlogs.clone(),
        bound_per_second,
        share_of_bound: rate / bound_per_second,
        latency_seconds,
        proof_latency_seconds: options.proof.then(|| percentiles::latency(proofs.into_iter())),
        stages: stages(clock),
        bound: report::CryptoThroughputLimit { cores, seconds_per_exchange, operations },
        unavoidable: options.disk.as_ref().map(|_| {
            let parts = bench.way(&shape, seen.sync);
            let seconds = parts.iter().map(|part| part.seconds_together).sum();
            report::CriticalPath { seconds, latency_ratio: latency_seconds.p50 / seconds, parts }
        }),
        nodes,
        client: report::ClientResourceUsage {
            cpu_seconds_per_exchange: clock.cpu.as_secs_f64() / counted.len() as f64,
            resident_bytes: clock.resident,
        },
        others_cpu: clock.busy.map(|busy| (busy - own).max(0.0)),
        checked: seen.checked,
    }
}

/// The rate in each whole ten seconds.
fn rates(clock: &MeasurementWindowSamples, counted: &[CompletedTestMail]) -> Vec<f64> {
    let interval = |at: Instant| ((at - clock.started).as_secs() / 10) as usize;
    let mut counts = vec![0_u32; interval(clock.stopped)];
    for done in counted {
        counts.get_mut(interval(done.at)).into_iter().for_each(|count| *count += 1);
    }
    counts.into_iter().map(|count| f64::from(count) / 10.0).collect()
}

/// Exchanges in an entry: what the node that decided most has added to its log.
fn batch(clock: &MeasurementWindowSamples) -> f64 {
    let grown = clock.before.iter().zip(&clock.after).map(|(before, after)| {
        let entries = after.status.sequence.saturating_sub(before.status.sequence);
        (entries, after.status.evidence_log_size.saturating_sub(before.status.evidence_log_size))
    });
    grown.max().map_or(1.0, |(entries, leaves)| leaves as f64 / entries.max(1) as f64).max(1.0)
}

fn node(before: &ServerSample, after: &ServerSample, rate: f64) -> report::NodeResourceUsage {
    let time = (after.at - before.at).as_secs_f64();
    let cpu = (after.status.cpu_seconds - before.status.cpu_seconds) / time;
    report::NodeResourceUsage {
        name: after.status.name.clone(),
        role: after.status.role.clone(),
        cpu_seconds_per_exchange: cpu / rate,
        cpu,
        resident_bytes: after.status.resident_bytes,
    }
}

impl MeasurementWindowSamples {
    /// What all nodes measured while it ran.
    fn histograms(&self) -> percentiles::Histograms {
        let mut all = percentiles::Histograms::new();
        for (before, after) in self.before.iter().zip(&self.after) {
            let before = before.histograms();
            for (name, histogram) in &after.histograms() {
                let since = histogram.clone().since(before.get(name));
                all.entry(name.clone()).or_default().add(&since);
            }
        }
        all
    }

    /// The mean size of a token verification batch; 1 if there is no data.
    pub(super) fn token_batch(&self) -> f64 {
        self.histograms().get("fairpost_token_batch_size").map_or(1.0, |sizes| sizes.mean().max(1.0))
    }
}

/// How many processors this process may use.
pub(super) fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Rounds a mean batch size to an integer in the supported range.
pub(super) fn whole(size: f64) -> usize {
    (size.round() as usize).clamp(1, crypto_throughput_limit::MOST_TOKENS)
}

fn stages(clock: &MeasurementWindowSamples) -> Vec<report::StageLatency> {
    let durations = clock.histograms().into_iter().filter(|(name, histogram)| {
        let name = name.split('{').next().unwrap_or_default();
        name.ends_with("_seconds") && histogram.count > 0.0
    });
    durations
        .map(|(stage, histogram)| report::StageLatency {
            stage,
            count: histogram.count,
            mean: histogram.mean(),
            p50: histogram.quantile(0.5),
            p99: histogram.quantile(0.99),
        })
        .collect()
}
