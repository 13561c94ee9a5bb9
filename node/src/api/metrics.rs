//! The services' metrics.

use std::time::Duration;

use fairpost_api::tls::ConnectionCounts;
use metrics::{counter, describe_counter, describe_gauge, gauge};
use tokio::time::sleep_until;

use super::admission::Admission;
use super::admission::layer::InFlightRequestLimiter;
use crate::host::ticker;

/// How often gauges of queues are brought up to date.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// The values of the label `reason` of rejections.
const REJECTION_REASONS: [&str; 33] = [
    "certificate",
    "clock",
    "created_later",
    "deadline",
    "disk_full",
    "epoch_over",
    "evidence_dropped",
    "foreign",
    "internal",
    "invalid",
    "lifetime",
    "malformed",
    "no_client_certificate",
    "no_member",
    "not_closed",
    "not_leader",
    "not_opened",
    "not_raised",
    "not_reloaded",
    "not_taken",
    "other_cluster",
    "other_epoch",
    "out_of_range",
    "overloaded",
    "presence",
    "raft",
    "records_lost",
    "stranger",
    "too_early",
    "too_late",
    "too_many",
    "unavailable",
    "undecided",
];

/// Describes the metrics to the exporter, and initializes those whose labels are known to zero.
pub(crate) fn describe() {
    super::call_metrics::describe();
    super::admission::concurrency_limit::describe();
    crate::coordinator::metrics::describe();
    for reason in REJECTION_REASONS {
        counter!("fairpost_rejections_total", "reason" => reason).absolute(0);
    }
    counter!("fairpost_connections_closed_total").absolute(0);
    describe_counter!("fairpost_rejections_total", "Requests that this server rejected, by reason.");
    describe_gauge!(
        "fairpost_connections",
        "Open connections, by kind: strangers (anonymous clients), known (members \
        and operators), handshakes."
    );
    describe_counter!("fairpost_connections_closed_total", "Connections closed because there were too many.");
    describe_gauge!("fairpost_queue_depth", "Requests waiting, by queue.");
    describe_gauge!("fairpost_queue_working", "Requests being processed, by queue.");
}

/// Periodically updates the metrics of connections and queues. Never returns.
pub(crate) async fn sample(
    connections: ConnectionCounts,
    in_flight_limiter: InFlightRequestLimiter,
    admission: std::sync::Arc<Admission>,
) {
    loop {
        let set_connections = |kind: &'static str, count: usize| {
            gauge!("fairpost_connections", "kind" => kind).set(count as f64)
        };
        set_connections("strangers", connections.strangers());
        set_connections("known", connections.known());
        set_connections("handshakes", usize::try_from(connections.handshakes()).unwrap_or(usize::MAX));
        counter!("fairpost_connections_closed_total").absolute(connections.refused());
        let (anonymous_requests, peer_requests) = in_flight_limiter.in_flight_counts();
        let arrival_depths = [("arrivals", (0, anonymous_requests)), ("arrivals_known", (0, peer_requests))];
        for (queue, (waiting, working)) in admission.depths().into_iter().chain(arrival_depths) {
            gauge!("fairpost_queue_depth", "queue" => queue).set(waiting as f64);
            gauge!("fairpost_queue_working", "queue" => queue).set(working as f64);
        }
        admission.window.update_gauges();
        sleep_until(ticker::next(SAMPLE_INTERVAL)).await;
    }
}
