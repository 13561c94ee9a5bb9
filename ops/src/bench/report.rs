//! The benchmark report. Its JSON format is described in docs/reference/json-fairpostctl.md.

use serde::Serialize;

/// Version of the JSON schema.
pub(crate) const VERSION: u32 = 1;

/// The results of a run.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// Version of the JSON schema: 1.
    pub version: u32,
    /// The cluster's id.
    pub cluster: String,
    /// The number of concurrent clients; 0 in an open loop.
    pub clients: usize,
    /// Only with `--rate`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub open_loop: Option<OpenLoopLoadResult>,
    /// The length of the measurement window.
    pub seconds: f64,
    /// Exchanges that completed within the measurement window.
    pub exchanges: usize,
    /// All completed exchanges, including those before and after the measurement window.
    pub answered: usize,
    /// Calls that were retried because a node was overloaded or had no quorum.
    pub calls_again: u64,
    /// Whether an exchange ends with the proof rather than with the token.
    pub proof: bool,
    /// The mean number of exchanges per log entry.
    pub batch: f64,
    /// The mean size of a token verification batch.
    pub token_batch: f64,
    /// Completed exchanges per second.
    pub exchanges_per_second: f64,
    /// The same for each whole ten seconds of the measurement window.
    pub rates: Vec<f64>,
    /// Whether every backlog was flat; null if that is unknown.
    pub sustained: Option<bool>,
    pub backlogs: Vec<Backlog>,
    /// The throughput that the cryptography alone would allow on this machine.
    pub bound_per_second: f64,
    /// `exchanges_per_second` divided by `bound_per_second`.
    pub share_of_bound: f64,
    /// From the recipient's request to the token, as the client sees it.
    pub latency_seconds: Latency,
    /// From the sender's request to the proof, as the client sees it; null without proofs.
    pub proof_latency_seconds: Option<Latency>,
    /// Server-side latencies, aggregated over all nodes.
    pub stages: Vec<StageLatency>,
    /// The breakdown of the cryptographic bound.
    pub bound: CryptoThroughputLimit,
    /// The critical path of a single exchange.
    pub unavoidable: Option<CriticalPath>,
    pub nodes: Vec<NodeResourceUsage>,
    /// The resource use of the benchmark process itself.
    pub client: ClientResourceUsage,
    /// How many of this machine's processors other processes used during the measurement, assuming that the nodes run
    /// here; null if unknown.
    pub others_cpu: Option<f64>,
    /// What was successfully verified after the measurement.
    pub checked: VerifiedProofCounts,
}

/// Unfinished work on the member that has most. The values are null if a server does not report them, or if the run
/// was too short.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Backlog {
    pub name: &'static str,
    pub peak: Option<f64>,
    /// From the lowest value in the first half of the measurement window to that in the second.
    pub growth: Option<f64>,
    /// Whether the backlog has stayed bounded.
    pub flat: Option<bool>,
}

/// The offered rate of an open loop, and the requests lost within the measurement window.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct OpenLoopLoadResult {
    /// Exchanges per second.
    pub rate: u32,
    /// Receipts that a node refused as overloaded.
    pub shed: usize,
    /// Receipts that timed out or found no quorum.
    pub failed: usize,
}

/// A latency distribution, in seconds.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Latency {
    pub mean: f64,
    pub p50: f64,
    pub p90: f64,
    pub p99: f64,
    /// The 99.9th percentile.
    pub p999: f64,
    pub max: f64,
}

/// One of the nodes' latency histograms, over the measurement window.
#[derive(Clone, Debug, Serialize)]
pub struct StageLatency {
    /// Its name in the metrics, with its labels.
    pub stage: String,
    /// The number of observations.
    pub count: f64,
    /// Mean, in seconds.
    pub mean: f64,
    /// The median, estimated from the buckets.
    pub p50: f64,
    /// The 99th percentile, estimated from the buckets.
    pub p99: f64,
}

/// The breakdown of the cryptographic bound.
#[derive(Clone, Debug, Serialize)]
pub struct CryptoThroughputLimit {
    pub cores: usize,
    /// The CPU time for all operations of one exchange, summed over all servers.
    pub seconds_per_exchange: f64,
    pub operations: Vec<OperationCost>,
}

/// The cost of one operation per exchange.
#[derive(Clone, Debug, Serialize)]
pub struct OperationCost {
    pub operation: String,
    /// The duration of a single operation.
    pub seconds: f64,
    /// How often an exchange needs it, over all servers.
    pub per_exchange: f64,
    /// `seconds` times `per_exchange`.
    pub seconds_per_exchange: f64,
}

/// The sequential steps that a single exchange has to wait for.
#[derive(Clone, Debug, Serialize)]
pub struct CriticalPath {
    /// The sum of all steps.
    pub seconds: f64,
    /// The median latency divided by `seconds`.
    pub latency_ratio: f64,
    pub parts: Vec<CriticalPathStep>,
}

/// One kind of step on the critical path.
#[derive(Clone, Debug, Serialize)]
pub struct CriticalPathStep {
    /// The name of the step.
    pub part: &'static str,
    /// The duration of a single step.
    pub seconds: f64,
    /// How many times it occurs sequentially.
    pub times: f64,
    /// `seconds` times `times`.
    pub seconds_together: f64,
}

#[derive(Clone, Debug, Serialize)]
pub struct NodeResourceUsage {
    pub name: String,
    /// Its Raft role at the end of the measurement.
    pub role: String,
    /// Processor time that it used for one exchange.
    pub cpu_seconds_per_exchange: f64,
    /// The share of one processor that it used.
    pub cpu: f64,
    /// Its resident memory at the end; null if unknown.
    pub resident_bytes: Option<u64>,
}

/// The resource use of the benchmark process itself.
#[derive(Clone, Debug, Serialize)]
pub struct ClientResourceUsage {
    /// Processor time that it used for one exchange.
    pub cpu_seconds_per_exchange: f64,
    /// Its resident memory at the end; null if unknown.
    pub resident_bytes: Option<u64>,
}

/// How many tokens and proofs were verified after the run.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct VerifiedProofCounts {
    /// Every token is verified.
    pub tokens: usize,
    /// A sample of proofs, each with the mail that it decrypts.
    pub proofs: usize,
}
