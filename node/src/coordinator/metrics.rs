//! Metrics of the outcomes and latency of parties' requests.

use std::time::Duration;

use fairpost_proto::ids::Verdict;
use metrics::{Counter, counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram};
use tokio::time::Instant;

/// The values of the label `stage`; `whole` is from the admitted request to its answer.
const STAGES: [&str; 4] = ["admit", "order", "finish", "whole"];

pub(crate) fn describe() {
    describe_counter!(
        "fairpost_verdicts_total",
        "Verdicts that this server has returned to clients, by verdict."
    );
    Verdict::ALL.into_iter().for_each(|verdict| verdict_counter(verdict).absolute(0));
    describe_gauge!(
        "fairpost_shares_missing",
        "Requests on this server that are waiting because too few members have given a signature share."
    );
    gauge!("fairpost_shares_missing").set(0.0);
    describe_histogram!(
        "fairpost_release_seconds",
        metrics::Unit::Seconds,
        "Request latency by stage: admit, order, finish, and whole (the total for a new verdict, or a long wait)."
    );
    for stage in STAGES {
        let _ = histogram!("fairpost_release_seconds", "stage" => stage);
    }
}

pub(super) fn verdict_counter(verdict: Verdict) -> Counter {
    counter!("fairpost_verdicts_total", "verdict" => verdict.to_string().to_lowercase())
}

pub(super) fn record_stage(stage: &'static str, duration: Duration) {
    histogram!("fairpost_release_seconds", "stage" => stage).record(duration.as_secs_f64());
}

/// Times the stage `whole`. A long wait counts however it ends, or a leader could hide by outlasting the clients.
pub(super) struct RequestTimer {
    started_at: Instant,
    has_new_verdict: bool,
}

impl RequestTimer {
    /// A shorter wait without a new verdict is a rejection or a repetition, which would dilute the percentiles.
    const LONG_WAIT: Duration = Duration::from_secs(1);

    pub(super) fn start() -> Self {
        Self { started_at: Instant::now(), has_new_verdict: false }
    }

    pub(super) fn record_new_verdict(mut self) {
        self.has_new_verdict = true;
    }
}

impl Drop for RequestTimer {
    fn drop(&mut self) {
        let wait = self.started_at.elapsed();
        if self.has_new_verdict || wait >= Self::LONG_WAIT {
            record_stage("whole", wait);
        }
    }
}

/// Counts a request as waiting for signature shares until it is dropped.
pub(super) struct GaugeGuard(metrics::Gauge);

impl GaugeGuard {
    pub(super) fn begin() -> Self {
        // Keep the handle, so that the same gauge is decremented even if another epoch's is exported by then.
        let shares_missing = gauge!("fairpost_shares_missing");
        shares_missing.increment(1.0);
        Self(shares_missing)
    }
}

impl Drop for GaugeGuard {
    fn drop(&mut self) {
        self.0.decrement(1.0);
    }
}
