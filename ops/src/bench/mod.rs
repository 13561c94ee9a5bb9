//! Benchmarks a running cluster, and compares it with the bound that its cryptography sets.
//!
//! # Specification
//!
//! In a full exchange the recipient submits a receipt and gets the token; then the sender requests the proof from the
//! same server. Everything that can be signed in advance is. `clients` exchanges run concurrently, each in a closed
//! loop and round-robin over the servers. With a `rate`, receipts arrive in an open loop instead.
//!
//! 1. Prepare some exchanges, and measure the individual operations and the disk (`crypto_throughput_limit`).
//! 2. Run the load. After the warm-up, count the exchanges that complete within the requested time, and watch
//!    the servers' backlogs (`backlog`). With `until_flat`, a time in which one grew counts as warm-up.
//! 3. If the prepared exchanges run out, estimate from their rate how many are needed, prepare those, and run again.
//! 4. Measure the individual operations and the disk again.
//! 5. Verify every token, and a sample of proofs with the mails that their tokens decrypt. If one is invalid, there is
//!    no report.
//!
//! # Relies on
//!
//! - Nothing else uses the cluster or the machine.
//! - For the bound and CPU times: all servers are on this machine, or on similar ones.
//! - For the CPU use of other processes: all servers are on this machine.

mod aggregate;
mod backlog;
mod cpu_usage;
mod crypto_throughput_limit;
mod disk;
mod load;
mod percentiles;
mod prepare;
mod render;
pub mod report;
mod sampler;
mod users;
mod verify_results;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fairpost_node::host::resource_usage;
use fairpost_proto::trust::Trust;

use crate::cluster::{Cluster, OperatorKeyRejected};
use crate::status;
use aggregate::{MeasurementWindowSamples, RunMeasurements};
use load::{CompletedTestMail, ServerConnections, WorkQueue};
use prepare::PreparedTestMail;
pub use render::table;
pub use report::Report;
use sampler::MetricsSampler;
use users::TestUsers;

/// Size of the first set of prepared exchanges: the minimum, and the number per client.
const INITIAL_PREPARED_COUNTS: (usize, usize) = (100, 4);
/// How many exchanges of an open loop are expected to be under way, at most.
const MAX_OPEN_LOOP_IN_FLIGHT: usize = 2000;
/// The factor by which more exchanges are prepared than the observed rate requires.
const PREPARED_COUNT_MARGIN: f64 = 1.6;
/// Maximum number of runs to find enough prepared exchanges. A freshly started cluster gets faster from run to run.
const MAX_RUNS: usize = 5;
/// How often the measurement is made at most while a backlog grows.
const MAX_WINDOWS: usize = 10;
/// How often the backlogs are sampled in one measurement, but at most once a second.
const SAMPLES_PER_WINDOW: u32 = 20;
/// How long to wait before a member that is not ready is asked again.
const READINESS_POLL_INTERVAL: Duration = Duration::from_millis(100);
const MAX_VERIFIED_PROOFS: usize = 100;
/// Approximate overhead in bytes of a database record and of the command around the evidence.
const RECORD_OVERHEAD: usize = 512;

/// Why the benchmark failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The members refuse the operator's key.
    #[error(transparent)]
    Stranger(#[from] OperatorKeyRejected),
    /// A member is unreachable.
    #[error("{name} is unreachable: {problem}; the benchmark requires all members")]
    Unreached {
        name: String,
        /// The error from the status query.
        problem: String,
    },
    /// A member is not ready.
    #[error("{name} is not ready: {problem}; the benchmark requires all members")]
    NotReady {
        name: String,
        /// The reason that the member reports.
        problem: String,
    },
    /// The test users cannot be created.
    #[error(transparent)]
    People(#[from] users::Error),
    /// No exchange can be prepared.
    #[error(transparent)]
    Prepare(#[from] prepare::Error),
    /// The load failed.
    #[error(transparent)]
    Load(#[from] load::Error),
    /// A node's status or metrics cannot be fetched.
    #[error(transparent)]
    Watch(#[from] sampler::Error),
    /// The operations can't be measured.
    #[error("can't benchmark the cryptographic operations: {0}")]
    Bound(#[from] crypto_throughput_limit::Error),
    /// The disk can't be measured.
    #[error(transparent)]
    Disk(#[from] disk::Error),
    /// A response from the cluster failed verification.
    #[error("a response from the cluster failed verification: {0}")]
    Check(#[from] verify_results::Error),
    /// Nothing was measured.
    #[error("the cluster answered no test mail within {0:?}; run the benchmark for longer")]
    Nothing(Duration),
    /// Every run used up its prepared exchanges before one was answered in the measured time.
    #[error(
        "the benchmark used up all {0} prepared test mails before it measured any: lower the load or shorten the \
         warm-up"
    )]
    Exhausted(usize),
    /// The async runtime failed to start, or one of its tasks ended early.
    #[error("can't start the async runtime: {0}")]
    Runtime(String),
}

/// Benchmark settings.
#[derive(Clone, Debug)]
pub struct Options {
    /// The number of concurrent clients.
    pub clients: usize,
    /// Exchanges offered per second in an open loop; overrides `clients`.
    pub rate: Option<u32>,
    pub until: StopCondition,
    /// How long the load runs before the measurement starts.
    pub warm_up: Duration,
    /// The number of senders, which is also the number of recipients.
    pub people: usize,
    /// Connections to each node.
    pub connections: usize,
    /// Whether an exchange ends with the proof.
    pub proof: bool,
    /// The directory of a CA that the cluster trusts.
    pub ca: PathBuf,
    /// A directory on the nodes' disk, for measuring fsync latency.
    pub disk: Option<PathBuf>,
}

/// Further settings, for [`run`].
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct LongRunOptions {
    /// Whether to measure again, without pausing the load, while a backlog grows.
    pub until_flat: bool,
    /// How many exchanges to prepare for the first run, at least.
    pub prepare: usize,
}

/// When the measurement ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopCondition {
    /// After this time.
    Elapsed(Duration),
    /// After this many exchanges have completed. The first set of prepared exchanges runs before them as a warm-up.
    Answered(usize),
}

/// Progress callback: the current step, the amount done, and the total.
pub type Progress = Arc<dyn Fn(&str, usize, usize) + Send + Sync>;

/// Runs the benchmark, blocking the calling thread.
pub fn run(
    options: &Options,
    long_run: LongRunOptions,
    cluster: &Cluster,
    progress: Progress,
) -> Result<Report, Error> {
    // A single thread minimizes the clients' CPU use.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Error::Runtime(error.to_string()))?;
    let report = runtime.block_on(Benchmark::start(options, long_run, cluster, progress)?.report());
    // Don't wait for a DNS lookup that is still running.
    runtime.shutdown_background();
    report
}

/// The result of running the load on one set of prepared exchanges.
struct Run {
    exchanges: Vec<PreparedTestMail>,
    completed: Vec<CompletedTestMail>,
    retries: u64,
    /// When exchanges of an open loop failed, and whether they were shed.
    failures: Vec<(Instant, bool)>,
    started_at: Instant,
    window: MeasurementWindowSamples,
}

/// A benchmark that is ready to run.
struct Benchmark<'a> {
    options: &'a Options,
    long_run: LongRunOptions,
    cluster: &'a Cluster,
    trust: Arc<Trust>,
    users: Arc<TestUsers>,
    progress: Progress,
}

impl<'a> Benchmark<'a> {
    fn start(
        options: &'a Options,
        long_run: LongRunOptions,
        cluster: &'a Cluster,
        progress: Progress,
    ) -> Result<Self, Error> {
        let users = Arc::new(TestUsers::new(&options.ca, options.people, fairpost::now())?);
        Ok(Self { options, long_run, cluster, trust: Arc::new(cluster.trust.clone()), users, progress })
    }

    async fn report(self) -> Result<Report, Error> {
        let view = self.trust.view();
        self.wait_until_ready().await?;
        let sampler = MetricsSampler::new(self.cluster)?;
        let nodes = ServerConnections::new(view, self.options.connections)?;

        let (min_count, count_per_client) = INITIAL_PREPARED_COUNTS;
        let first_exchanges = self
            .prepare(0, min_count.max(count_per_client * self.max_in_flight()).max(self.long_run.prepare))
            .await?;
        let Some(example) = first_exchanges.first() else {
            return Err(crypto_throughput_limit::Error::Nothing.into());
        };
        let mut crypto_benchmark = crypto_throughput_limit::CryptoBenchmark::new(
            view,
            &self.users,
            example,
            fairpost::now(),
            self.options.until,
        )?;
        let record_size = example.nro.len() + example.nrr.len() + RECORD_OVERHEAD;
        let mut fsync_durations = self.measure_crypto_and_disk(&mut crypto_benchmark, record_size)?;

        let mut runs = vec![self.run(&nodes, &sampler, first_exchanges).await?];
        while let Some(last) = runs.last()
            && let Some(count) = self.next_run_size(last).filter(|_| runs.len() < MAX_RUNS)
        {
            let prepared = runs.iter().map(|run| run.exchanges.len()).sum();
            let exchanges = self.prepare(prepared, count).await?;
            runs.push(self.run(&nodes, &sampler, exchanges).await?);
        }

        // The next steps block the runtime, so these connections would miss their keepalive pings.
        drop((nodes, sampler));
        fsync_durations.extend(self.measure_crypto_and_disk(&mut crypto_benchmark, record_size)?);
        let verified = self.verify_results(&runs).await?;
        let completed_count = runs.iter().map(|run| run.completed.len()).sum();
        let retries = runs.iter().map(|run| run.retries).sum();
        let Some(Run { exchanges, completed, mut failures, window, .. }) = runs.pop() else {
            return Err(crypto_throughput_limit::Error::Nothing.into());
        };
        crypto_benchmark.measure_tokens(aggregate::round_batch_size(window.mean_token_batch_size()))?;
        let window =
            MeasurementWindowSamples { stopped_at: self.window_end(&completed, window.stopped_at), ..window };
        let measured_mails: Vec<CompletedTestMail> = completed
            .into_iter()
            .filter(|completed| {
                completed.completed_at >= window.started_at && completed.completed_at <= window.stopped_at
            })
            .collect();
        if measured_mails.is_empty() {
            return Err(no_result_error(
                self.options.until,
                window.stopped_at - window.started_at,
                exchanges.len(),
            ));
        }
        let fsync_seconds = crypto_throughput_limit::median(&fsync_durations);
        let certificates = self.users.certificate_count();
        failures.retain(|(at, _)| (window.started_at..=window.stopped_at).contains(at));
        let shed = failures.iter().filter(|(_, was_shed)| *was_shed).count();
        let open_loop = self.options.rate.map(|rate| report::OpenLoopLoadResult {
            rate,
            shed,
            failed: failures.len() - shed,
        });
        let measurements = RunMeasurements {
            measured_mails,
            completed_count,
            retries,
            open_loop,
            window,
            verified,
            fsync_seconds,
            certificates,
        };
        Ok(aggregate::report(self.options, view, &measurements, &crypto_benchmark))
    }

    /// How many exchanges may be under way at once. A cluster under an open loop sheds what it can't serve in a second.
    fn max_in_flight(&self) -> usize {
        self.options.rate.map_or(self.options.clients, |rate| (rate as usize).min(MAX_OPEN_LOOP_IN_FLIGHT))
    }

    /// Waits until every member is ready, for at most the request timeout, because an election may be in progress.
    async fn wait_until_ready(&self) -> Result<(), Error> {
        let deadline = Instant::now() + self.cluster.request_timeout;
        loop {
            match self.check_ready().await {
                Err(Error::NotReady { .. }) if Instant::now() < deadline => {
                    tokio::time::sleep(READINESS_POLL_INTERVAL).await
                }
                ready => return ready,
            }
        }
    }

    async fn check_ready(&self) -> Result<(), Error> {
        for probe in status::probe(self.cluster).await? {
            let name = probe.name;
            match probe.outcome {
                Err(problem) => return Err(Error::Unreached { name, problem }),
                Ok(response) if !response.status.ready => {
                    return Err(Error::NotReady { name, problem: response.status.not_ready_because });
                }
                Ok(_) => {}
            }
        }
        Ok(())
    }

    async fn prepare(&self, first_number: usize, count: usize) -> Result<Vec<PreparedTestMail>, Error> {
        let (users, trust, progress) =
            (Arc::clone(&self.users), Arc::clone(&self.trust), Arc::clone(&self.progress));
        // Use another thread, so that the runtime can keep the connections alive.
        let job = move || {
            let report_progress = |ready| {
                if ready % 64 == 0 || ready == count {
                    progress("sealing and signing", ready, count);
                }
            };
            prepare::prepare(&users, &trust, first_number, count, fairpost::now(), &report_progress)
        };
        let prepared = tokio::task::spawn_blocking(job).await;
        Ok(prepared.map_err(|error| Error::Runtime(error.to_string()))??)
    }

    /// Submits these exchanges until the measurement ends or they run out.
    async fn run(
        &self,
        nodes: &ServerConnections,
        sampler: &MetricsSampler,
        exchanges: Vec<PreparedTestMail>,
    ) -> Result<Run, Error> {
        let queue = WorkQueue::new(&exchanges);
        let started_at = Instant::now();
        let (users, clients, with_proof) = (&self.users, self.options.clients, self.options.proof);
        let load = async {
            Ok(match self.options.rate {
                Some(rate) => nodes.run_open_loop(users, &queue, rate, with_proof).await?,
                None => nodes.run(users, &queue, clients, with_proof).await?,
            })
        };
        let (completed, window) = futures::future::try_join(load, self.measure_load(sampler, &queue)).await?;
        let retries = queue.retries.get();
        let failures = queue.failures.take();
        Ok(Run { exchanges, completed, retries, failures, started_at, window })
    }

    /// How many exchanges to prepare for another run; `None` if `run` is the final one.
    fn next_run_size(&self, run: &Run) -> Option<usize> {
        match self.options.until {
            StopCondition::Elapsed(time) if run.window.stopped_at - run.window.started_at < time => {
                let end = run
                    .completed
                    .iter()
                    .map(|completed| completed.completed_at)
                    .max()
                    .unwrap_or(run.window.stopped_at);
                let rate = run.completed.len() as f64 / (end - run.started_at).as_secs_f64();
                let seconds =
                    (time + self.options.warm_up.max(run.window.started_at - run.started_at)).as_secs_f64();
                Some(next_prepared_count(run.exchanges.len(), rate * seconds, self.max_in_flight()))
            }
            StopCondition::Elapsed(_) => None,
            // The first set of exchanges was only the warm-up.
            StopCondition::Answered(count) => (run.exchanges.first()?.number == 0).then_some(count),
        }
    }

    /// Times the cryptographic operations, and returns the durations of fsyncs if the options name a disk.
    fn measure_crypto_and_disk(
        &self,
        crypto_benchmark: &mut crypto_throughput_limit::CryptoBenchmark<'_>,
        record_size: usize,
    ) -> Result<Vec<f64>, Error> {
        (self.progress)("measuring single operations", 0, 0);
        crypto_benchmark.measure()?;
        match &self.options.disk {
            Some(folder) => Ok(disk::fsync_durations(folder, record_size)?),
            None => Ok(Vec::new()),
        }
    }

    /// Waits for the warm-up, measures the load, and then stops it.
    async fn measure_load(
        &self,
        sampler: &MetricsSampler,
        queue: &WorkQueue<'_>,
    ) -> Result<MeasurementWindowSamples, Error> {
        let duration = match self.options.until {
            StopCondition::Elapsed(duration) => {
                (self.progress)("warming up", 0, 0);
                tokio::select! {
                    () = queue.stopped() => {}
                    () = tokio::time::sleep(self.options.warm_up) => {}
                }
                Some(duration)
            }
            StopCondition::Answered(_) => None,
        };
        let mut window = self.measure_window(sampler, queue, duration).await?;
        for _ in 1..MAX_WINDOWS {
            if !self.long_run.until_flat || backlog::are_flat(&window.backlogs) != Some(false) {
                break;
            }
            window = self.measure_window(sampler, queue, duration).await?;
        }
        queue.stop();
        Ok(window)
    }

    /// Measures for this time, or until the exchanges run out.
    async fn measure_window(
        &self,
        sampler: &MetricsSampler,
        queue: &WorkQueue<'_>,
        duration: Option<Duration>,
    ) -> Result<MeasurementWindowSamples, Error> {
        let before = sampler.sample().await?;
        let mut samples = vec![before.clone()];
        let take_samples = async {
            let mut sample_interval =
                (duration.unwrap_or_default() / SAMPLES_PER_WINDOW).max(Duration::from_secs(1));
            loop {
                tokio::time::sleep(sample_interval).await;
                // A server that is too busy to answer once does not end the run.
                samples.extend(sampler.sample().await);
                if samples.len() > 2 * SAMPLES_PER_WINDOW as usize {
                    samples = samples.drain(..).step_by(2).collect();
                    sample_interval *= 2;
                }
            }
        };
        let cpu = resource_usage::cpu();
        let ticks = cpu_usage::CpuTicks::now();
        let started_at = match duration {
            Some(_) => Instant::now(),
            None => before.iter().map(|sample| sample.sampled_at).min().unwrap_or_else(Instant::now),
        };
        let show_progress = async {
            let mut tick = tokio::time::interval(Duration::from_millis(500));
            loop {
                tick.tick().await;
                let (elapsed, total) = (started_at.elapsed(), duration.unwrap_or_default());
                (self.progress)("running", elapsed.as_millis() as usize, total.as_millis() as usize);
            }
        };
        tokio::select! {
            () = queue.stopped() => {}
            () = tokio::time::sleep(duration.unwrap_or(Duration::MAX)) => {}
            () = show_progress => {}
            () = take_samples => {}
        }
        let stopped_at = Instant::now();
        let cpu = resource_usage::cpu() - cpu;
        let cores = aggregate::cores();
        let busy_cores =
            ticks.zip(cpu_usage::CpuTicks::now()).map(|(before, now)| now.busy_since(before, cores));
        let after = sampler.sample().await?;
        samples.push(after.clone());
        Ok(MeasurementWindowSamples {
            backlogs: backlog::trends(&samples, self.max_in_flight()),
            started_at,
            stopped_at,
            start_samples: before,
            end_samples: after,
            client_cpu_time: cpu,
            busy_cores,
            resident_bytes: resource_usage::resident_bytes(),
        })
    }

    /// The end of the measurement: the time of the last response, if a number of exchanges was asked for.
    fn window_end(&self, completed: &[CompletedTestMail], stopped_at: Instant) -> Instant {
        match self.options.until {
            StopCondition::Elapsed(_) => stopped_at,
            StopCondition::Answered(_) => {
                completed.iter().map(|completed| completed.completed_at).max().unwrap_or(stopped_at)
            }
        }
    }

    async fn verify_results(&self, runs: &[Run]) -> Result<report::VerifiedProofCounts, Error> {
        let mut verified = report::VerifiedProofCounts::default();
        for run in runs {
            (self.progress)("verifying tokens", 0, run.completed.len());
            verified.tokens += verify_results::tokens(&self.trust, &run.exchanges, &run.completed)?;
        }
        let Some(Run { exchanges, completed, .. }) = runs.last() else { return Ok(verified) };
        let sample = completed.iter().filter_map(|completed| {
            let prepared = exchanges.get(completed.index)?;
            Some((prepared, prepared.mail.as_deref()?))
        });
        let nodes = ServerConnections::new(self.trust.view(), 1)?;
        let queue = WorkQueue::new(&[]);
        for (prepared, mail) in sample.take(MAX_VERIFIED_PROOFS) {
            (self.progress)("verifying proofs", verified.proofs, 0);
            let Some((sender, _)) = self.users.sender_and_recipient(prepared.number) else { continue };
            let parts = nodes.fetch_proof(&queue, sender, prepared, &mut prepared.number.clone()).await?;
            verify_results::proof(&self.trust, prepared, mail, parts)?;
            verified.proofs += 1;
        }
        Ok(verified)
    }
}

/// How many exchanges to prepare after `previous_count` ran out, if `expected` will be answered. It at least doubles,
/// because an overloaded cluster may hold far more in flight than `in_flight` assumes.
fn next_prepared_count(previous_count: usize, expected: f64, in_flight: usize) -> usize {
    ((expected * PREPARED_COUNT_MARGIN) as usize + 2 * in_flight).max(2 * previous_count)
}

/// Why a run with this many prepared exchanges counted none in the `measured` time.
fn no_result_error(until: StopCondition, measured: Duration, prepared_count: usize) -> Error {
    match until {
        StopCondition::Elapsed(duration) if measured < duration => Error::Exhausted(prepared_count),
        _ => Error::Nothing(measured),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exhausted_supply_is_named_as_such() {
        let (duration, cut_short) = (Duration::from_secs(8), Duration::from_micros(10));
        let until = StopCondition::Elapsed(duration);
        assert!(matches!(no_result_error(until, cut_short, 500), Error::Exhausted(500)));
        assert!(matches!(no_result_error(until, duration, 500), Error::Nothing(_)));
    }

    #[test]
    fn the_supply_grows_even_without_answers() {
        assert_eq!(next_prepared_count(8000, 0.0, 2000), 16_000);
        assert_eq!(next_prepared_count(100, 5000.0, 16), 8032);
    }
}
