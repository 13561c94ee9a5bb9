//! The recorder of all metrics, served at `/metrics` and to operators over gRPC.
//!
//! Each component defines its own metrics.
//!
//! # Guarantees
//!
//! Counters and histograms belong to the process. Gauges belong to the current epoch's engine, so none remains for a
//! removed member (e2e test `one_process_and_port_serve_every_epoch`).
//!
//! Every `_seconds` metric is a histogram with cumulative buckets ([`DURATION_BUCKETS`]), so two scrapes give the
//! percentiles of the interval between them (test `durations_are_counted_in_buckets`).

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusRecorder};

use super::Error;

/// Upper ends of the buckets of every `_seconds` metric, in seconds: six a decade, from 50 µs to 10 s.
const DURATION_BUCKETS: [f64; 33] = [
    50e-6, 70e-6, 100e-6, 150e-6, 200e-6, 300e-6, 500e-6, 700e-6, 1e-3, 1.5e-3, 2e-3, 3e-3, 5e-3, 7e-3,
    10e-3, 15e-3, 20e-3, 30e-3, 50e-3, 70e-3, 0.1, 0.15, 0.2, 0.3, 0.5, 0.7, 1.0, 1.5, 2.0, 3.0, 5.0, 7.0,
    10.0,
];
/// Upper ends of the buckets of every `_batch_size` metric.
const BATCH_SIZE_BUCKETS: [f64; 10] = [1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0];
/// How often samples are moved into their buckets, so that they do not pile up on a server that nobody scrapes.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(5);

tokio::task_local! {
    static GAUGES: Gauges;
}

/// The gauges of one engine. Clones share the same state.
#[derive(Clone)]
pub(crate) struct Gauges(Arc<PrometheusRecorder>);

impl Default for Gauges {
    fn default() -> Self {
        Self(Arc::new(PrometheusBuilder::new().build_recorder()))
    }
}

impl Gauges {
    /// Runs `work` so that it sets these gauges. Code outside such a scope sets the exported gauges, which may be
    /// another engine's. So a gauge that is set on another thread or task must also be sampled within the scope.
    pub(crate) fn scope<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        GAUGES.scope(self.clone(), work)
    }
}

/// All metrics of the process. Clones share the same state.
#[derive(Clone)]
pub(crate) struct PrometheusExporter {
    totals: Arc<PrometheusRecorder>,
    exported_gauges: Arc<ArcSwap<PrometheusRecorder>>,
}

impl PrometheusExporter {
    /// In Prometheus' text format.
    pub(crate) fn render(&self) -> String {
        self.totals.handle().render()
            + &crate::host::stages::render()
            + &self.exported_gauges.load().handle().render()
    }

    /// Exports these gauges in place of the previous engine's.
    pub(crate) fn show(&self, gauges: &Gauges) {
        self.exported_gauges.store(Arc::clone(&gauges.0));
    }

    fn gauges(&self) -> Arc<PrometheusRecorder> {
        GAUGES.try_with(|gauges| Arc::clone(&gauges.0)).unwrap_or_else(|_| self.exported_gauges.load_full())
    }
}

impl Recorder for PrometheusExporter {
    fn describe_counter(&self, key: KeyName, unit: Option<Unit>, description: SharedString) {
        self.totals.describe_counter(key, unit, description);
    }

    fn describe_gauge(&self, key: KeyName, unit: Option<Unit>, description: SharedString) {
        self.gauges().describe_gauge(key, unit, description);
    }

    fn describe_histogram(&self, key: KeyName, unit: Option<Unit>, description: SharedString) {
        self.totals.describe_histogram(key, unit, description);
    }

    fn register_counter(&self, key: &Key, metadata: &Metadata<'_>) -> Counter {
        self.totals.register_counter(key, metadata)
    }

    fn register_gauge(&self, key: &Key, metadata: &Metadata<'_>) -> Gauge {
        self.gauges().register_gauge(key, metadata)
    }

    fn register_histogram(&self, key: &Key, metadata: &Metadata<'_>) -> Histogram {
        self.totals.register_histogram(key, metadata)
    }
}

/// Installs the global recorder. Samples accumulate in memory unless [the upkeep task](keep_up) runs.
pub(super) fn start() -> Result<PrometheusExporter, Error> {
    let totals = PrometheusBuilder::new()
        .set_buckets_for_metric(Matcher::Suffix("_seconds".into()), &DURATION_BUCKETS)?
        .set_buckets_for_metric(Matcher::Suffix("_batch_size".into()), &BATCH_SIZE_BUCKETS)?
        .upkeep_timeout(UPKEEP_INTERVAL)
        .build_recorder();
    let exporter = PrometheusExporter {
        totals: Arc::new(totals),
        exported_gauges: Arc::new(ArcSwap::new(Gauges::default().0)),
    };
    metrics::set_global_recorder(exporter.clone()).map_err(|_| Error::Recorder)?;
    Ok(exporter)
}

/// Periodically moves samples into their buckets. Never returns.
pub(super) async fn run_upkeep(exporter: PrometheusExporter) {
    loop {
        tokio::time::sleep(UPKEEP_INTERVAL).await;
        exporter.totals.handle().run_upkeep();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_counted_in_buckets() {
        let handle = start().unwrap();
        for millis in [1, 1, 40] {
            metrics::histogram!("fairpost_test_seconds").record(Duration::from_millis(millis));
        }
        let text = handle.render();
        assert!(text.contains("fairpost_test_seconds_bucket{le=\"0.0007\"} 0"), "{text}");
        assert!(text.contains("fairpost_test_seconds_bucket{le=\"0.001\"} 2"), "{text}");
        assert!(text.contains("fairpost_test_seconds_bucket{le=\"0.05\"} 3"), "{text}");
        assert!(matches!(start(), Err(Error::Recorder)), "one process is one node");
    }
}
