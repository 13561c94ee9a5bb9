//! The gateway's metrics. No label contains an address, a link or a mail.

use std::sync::OnceLock;
use std::time::Duration;

use ::metrics::{Unit, counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram};
use anyhow::{Context as _, anyhow};
use axum::extract::State;
use axum::response::Response;
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};

/// Upper ends of the buckets of every `_seconds` metric.
const BUCKETS: [f64; 14] = [1e-3, 3e-3, 10e-3, 30e-3, 0.1, 0.2, 0.3, 0.5, 1.0, 2.0, 5.0, 10.0, 30.0, 60.0];
/// The usual LMTP reply codes. Their counters start at 0, since Prometheus misses the event that creates a counter.
const LMTP_REPLY_CODES: [u16; 9] = [250, 451, 452, 454, 550, 552, 553, 554, 555];

/// What recipients do on their pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecipientPageEvent {
    /// Viewed the landing page.
    Seen,
    Accepted,
    Refused,
}

impl RecipientPageEvent {
    pub(crate) const ALL: [Self; 3] = [Self::Seen, Self::Accepted, Self::Refused];

    const fn name(self) -> &'static str {
        match self {
            Self::Seen => "seen",
            Self::Accepted => "accepted",
            Self::Refused => "refused",
        }
    }
}

/// Counts an LMTP reply to Postfix, for one recipient or a whole mail.
pub(crate) fn submission_answered(code: u16) {
    lmtp_reply_counter(code).increment(1);
}

/// Starts the failure counter for this label of tasks at 0.
pub(crate) fn register_task(label: &'static str) {
    task_failure_counter(label).increment(0);
}

/// Records the duration of one attempt at a task. `is_done` is false only if it failed, not if it was rescheduled.
pub(crate) fn task_done(label: &'static str, duration: Duration, is_done: bool) {
    histogram!("fairpost_gateway_task_seconds", "task" => label).record(duration);
    task_failure_counter(label).increment(u64::from(!is_done));
}

/// Records the latency of a request to a cluster.
pub(crate) fn cluster_answered(duration: Duration) {
    histogram!("fairpost_gateway_cluster_seconds").record(duration);
}

/// Counts a recipient's action on the pickup pages.
pub(crate) fn picked_up(event: RecipientPageEvent) {
    pickup_counter(event).increment(1);
}

/// Counts a one-time code that was mailed.
pub(crate) fn code_sent() {
    one_time_code_counter("sent").increment(1);
}

/// Counts a wrong one-time code.
pub(crate) fn code_wrong() {
    one_time_code_counter("wrong").increment(1);
}

/// Counts a webhook call, and whether the endpoint accepted it.
pub(crate) fn webhook_called(is_success: bool) {
    webhook_counter(is_success).increment(1);
}

/// Records the duration of a submission to Postfix, and whether Postfix accepted the mail.
pub(crate) fn relayed(duration: Duration, is_success: bool) {
    histogram!("fairpost_gateway_relay_seconds").record(duration);
    relay_counter(is_success).increment(1);
}

pub(crate) fn record_relay_pace(interval: Duration, throttled_customers: usize) {
    gauge!("fairpost_gateway_relay_interval_seconds").set(interval);
    gauge!("fairpost_gateway_relay_slowed_customers").set(throttled_customers as f64);
}

/// Postfix has refused the gateway itself, as opposed to one mail.
pub(crate) fn relay_refused() {
    counter!("fairpost_gateway_relay_refusals_total").increment(1);
}

/// Counts a mail by what the malware scanner made of it.
pub(crate) fn count_scan(result: &'static str) {
    counter!("fairpost_gateway_scans_total", "result" => result).increment(1);
}

pub(crate) fn set_scanner_failing(is_failing: bool) {
    gauge!("fairpost_gateway_scanner_failing").set(u8::from(is_failing));
}

/// Counts a bounced mail with a one-time code.
pub(crate) fn code_bounced() {
    one_time_code_counter("bounced").increment(1);
}

/// Counts an attempt to seal a delivery certificate.
pub(crate) fn sealed(is_sealed: bool) {
    seal_counter(is_sealed).increment(1);
    gauge!("fairpost_gateway_seal_failing").set(u8::from(!is_sealed));
}

/// The SMS service, an OpenID provider or a confirming provider was called, and answered or failed.
pub(crate) fn factor_service_called(service: &'static str, is_answered: bool) {
    second_factor_call_counter(service, is_answered).increment(1);
}

pub(crate) fn set_service_up(service: String, is_up: bool) {
    gauge!("fairpost_gateway_service_up", "service" => service).set(u8::from(is_up));
}

/// `scheduled_reduction` has the time at which a lower value applies, and the number of mails that it affects.
pub(crate) fn record_retention(
    setting: &'static str,
    is_unknown: bool,
    scheduled_reduction: Option<(fairpost::Timestamp, u64)>,
) {
    let (applies_at, mails) = scheduled_reduction.unwrap_or((fairpost::Timestamp::EPOCH, 0));
    gauge!("fairpost_gateway_retention_unknown", "setting" => setting).set(u8::from(is_unknown));
    gauge!("fairpost_gateway_retention_lowered_timestamp_seconds", "setting" => setting)
        .set(unix_seconds(applies_at));
    gauge!("fairpost_gateway_retention_lowered_mails", "setting" => setting).set(mails as f64);
}

/// Middleware that counts a front end's 5xx responses, except pages that reload themselves until they are ready.
pub(crate) async fn count_server_error(State(frontend): State<&'static str>, response: Response) -> Response {
    if response.status().is_server_error() && !response.headers().contains_key("refresh") {
        server_error_counter(frontend).increment(1);
    }
    response
}

fn server_error_counter(frontend: &'static str) -> ::metrics::Counter {
    counter!("fairpost_gateway_server_errors_total", "frontend" => frontend)
}

fn seal_counter(is_sealed: bool) -> ::metrics::Counter {
    counter!("fairpost_gateway_seals_total", "result" => if is_sealed { "sealed" } else { "failed" })
}

fn second_factor_call_counter(service: &'static str, is_answered: bool) -> ::metrics::Counter {
    counter!("fairpost_gateway_factor_calls_total", "service" => service, "result" => result_label(is_answered))
}

fn lmtp_reply_counter(code: u16) -> ::metrics::Counter {
    counter!("fairpost_gateway_submissions_total", "code" => code.to_string())
}

fn task_failure_counter(task: &'static str) -> ::metrics::Counter {
    counter!("fairpost_gateway_task_failures_total", "task" => task)
}

fn pickup_counter(event: RecipientPageEvent) -> ::metrics::Counter {
    counter!("fairpost_gateway_pickups_total", "event" => event.name())
}

fn one_time_code_counter(event: &'static str) -> ::metrics::Counter {
    counter!("fairpost_gateway_codes_total", "event" => event)
}

fn webhook_counter(is_success: bool) -> ::metrics::Counter {
    counter!("fairpost_gateway_webhooks_total", "result" => result_label(is_success))
}

fn relay_counter(is_success: bool) -> ::metrics::Counter {
    counter!("fairpost_gateway_relayed_total", "result" => result_label(is_success))
}

const fn result_label(is_success: bool) -> &'static str {
    if is_success { "taken" } else { "failed" }
}

/// Returns the process's only metrics recorder, which the first call installs.
pub(crate) fn recorder() -> anyhow::Result<&'static PrometheusHandle> {
    static RECORDER: OnceLock<anyhow::Result<PrometheusHandle>> = OnceLock::new();
    RECORDER.get_or_init(install_recorder).as_ref().map_err(|error| anyhow!("{error:#}"))
}

fn install_recorder() -> anyhow::Result<PrometheusHandle> {
    let recorder =
        PrometheusBuilder::new().set_buckets_for_metric(Matcher::Suffix("_seconds".into()), &BUCKETS)?;
    let recorder = recorder.build_recorder();
    let handle = recorder.handle();
    ::metrics::set_global_recorder(recorder)
        .context("a metrics recorder is already installed in this process")?;
    register_metrics();
    Ok(handle)
}

fn register_metrics() {
    describe_gauge!("fairpost_gateway_build_info", "always 1; the label has the running version");
    describe_gauge!(
        "fairpost_gateway_start_time_seconds",
        Unit::Seconds,
        "start time of the process, in Unix seconds"
    );
    describe_gauge!("fairpost_gateway_healthy", "1 if the gateway can use its database, files and keys");
    describe_gauge!(
        "fairpost_gateway_service_up",
        "1 if the relay, or a quorum of a cluster's servers, responds"
    );
    describe_gauge!("fairpost_gateway_tasks_stuck", "tasks that have been failing for a day, up to 1,000");
    describe_counter!("fairpost_gateway_server_errors_total", "HTTP responses with a status of 5xx");
    ["pickup", "portal", "api"].into_iter().for_each(|frontend| server_error_counter(frontend).increment(0));
    describe_gauge!("fairpost_gateway_retention_unknown", "1 if an archive has no retention period");
    describe_gauge!(
        "fairpost_gateway_retention_lowered_timestamp_seconds",
        "when a lower retention applies, in Unix seconds; or 0"
    );
    describe_gauge!("fairpost_gateway_retention_lowered_mails", "mails that a lower retention will erase");
    describe_gauge!("fairpost_gateway_mails_undecidable", "mails that their cluster can no longer decide");
    describe_gauge!("fairpost_gateway_clock_offset_seconds", "this gateway's clock minus the database's");
    describe_gauge!(
        "fairpost_gateway_customer_ca_failing",
        "1 if the CA for customers can't issue certificates"
    );
    describe_gauge!("fairpost_gateway_scanner_failing", "1 if the malware scanner fails or hangs");
    set_scanner_failing(false);
    describe_counter!("fairpost_gateway_scans_total", "mails given to the malware scanner, by result");
    for result in ["passed", "found", "too_large", "failed"] {
        counter!("fairpost_gateway_scans_total", "result" => result).increment(0);
    }
    describe_gauge!(
        "fairpost_gateway_reload_failed",
        "1 if the last reload was refused, or a customer is inactive"
    );
    describe_gauge!("fairpost_gateway_config_invalid", "1 if a file on disk would stop the next start");
    describe_gauge!("fairpost_gateway_customers_digest", "a hash of the loaded customers and their settings");
    gauge!("fairpost_gateway_reload_failed").set(0);
    gauge!("fairpost_gateway_config_invalid").set(0);
    gauge!("fairpost_gateway_customer_ca_failing").set(0);
    describe_gauge!("fairpost_gateway_mails", "mails by stage");
    describe_gauge!(
        "fairpost_gateway_relay_interval_seconds",
        "time between queued mails; 0 without a limit"
    );
    describe_gauge!("fairpost_gateway_relay_slowed_customers", "customers whose mails the relay throttles");
    record_relay_pace(Duration::ZERO, 0);
    describe_gauge!("fairpost_gateway_cleanup_age_seconds", "time since a gateway completed the cleanup");
    describe_gauge!("fairpost_gateway_tasks", "tasks in the queue");
    describe_gauge!("fairpost_gateway_tasks_overdue", "tasks that were due more than five minutes ago");
    let ca_expiry = "expiry of the CA certificate, in Unix seconds";
    describe_gauge!("fairpost_gateway_authority_not_after_timestamp_seconds", Unit::Seconds, ca_expiry);
    describe_counter!("fairpost_gateway_submissions_total", "LMTP replies to Postfix, by code");
    describe_histogram!("fairpost_gateway_task_seconds", Unit::Seconds, "duration of one attempt at a task");
    describe_counter!("fairpost_gateway_task_failures_total", "failed attempts at tasks");
    describe_histogram!(
        "fairpost_gateway_cluster_seconds",
        Unit::Seconds,
        "latency of requests to a cluster"
    );
    describe_histogram!(
        "fairpost_gateway_relay_seconds",
        Unit::Seconds,
        "time until Postfix has accepted a mail"
    );
    describe_counter!("fairpost_gateway_relayed_total", "mails submitted to Postfix");
    describe_counter!(
        "fairpost_gateway_relay_refusals_total",
        "5xx replies from Postfix that point to a misconfiguration of the gateway"
    );
    describe_counter!("fairpost_gateway_pickups_total", "recipients' actions on the pickup pages");
    describe_counter!(
        "fairpost_gateway_codes_total",
        "one-time codes mailed to recipients, and wrong codes entered"
    );
    describe_counter!("fairpost_gateway_webhooks_total", "webhook calls to customers");
    describe_counter!("fairpost_gateway_seals_total", "attempts to seal a delivery certificate");
    describe_gauge!(
        "fairpost_gateway_seal_failing",
        "1 if the last attempt to seal a delivery certificate failed"
    );
    gauge!("fairpost_gateway_seal_failing").set(0);
    let expiry = "expiry of the seal's certificate, in Unix seconds";
    describe_gauge!("fairpost_gateway_seal_not_after_timestamp_seconds", Unit::Seconds, expiry);
    describe_counter!(
        "fairpost_gateway_factor_calls_total",
        "calls of the SMS service and of OpenID providers"
    );
    LMTP_REPLY_CODES.into_iter().for_each(|code| lmtp_reply_counter(code).increment(0));
    // Register the histogram of webhook calls now: without webhooks, no task would ever create it.
    let _ = histogram!("fairpost_gateway_task_seconds", "task" => "call");
    RecipientPageEvent::ALL.into_iter().for_each(|event| pickup_counter(event).increment(0));
    counter!("fairpost_gateway_relay_refusals_total").increment(0);
    ["sent", "bounced", "wrong"].into_iter().for_each(|event| one_time_code_counter(event).increment(0));
    [true, false].into_iter().for_each(|is_success| {
        webhook_counter(is_success).increment(0);
        relay_counter(is_success).increment(0);
        seal_counter(is_success).increment(0);
        ["sms", "oidc", "confirmer"]
            .into_iter()
            .for_each(|service| second_factor_call_counter(service, is_success).increment(0));
    });
    gauge!("fairpost_gateway_build_info", "version" => env!("CARGO_PKG_VERSION")).set(1);
    gauge!("fairpost_gateway_start_time_seconds").set(unix_seconds(fairpost::now()));
}

pub(crate) fn unix_seconds(time: fairpost::Timestamp) -> f64 {
    time.millis() as f64 / 1e3
}
