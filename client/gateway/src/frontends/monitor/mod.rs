//! The port for `/metrics` and `/healthz`.
//!
//! # Guarantees
//!
//! - A scrape costs the database nothing: mails and tasks are counted periodically, less often the more there are.
//! - On loopback, a request must name a loopback address or `localhost`, which prevents DNS rebinding.

#[cfg(test)]
mod tests;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ::metrics::gauge;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::{CONNECTION, CONTENT_TYPE};
use axum::routing::{MethodRouter, get};
use axum::{Router, middleware};
use metrics_exporter_prometheus::PrometheusHandle;
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

use crate::common::loopback_and_user;
use crate::common::metrics::{recorder, unix_seconds};
use crate::delivery::gateway::Gateway;
use crate::model::Stage;
use crate::services::user_certificate_ca;
use crate::storage::store::{self, Database};

/// The time between two health checks, and the shortest between two counts.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The pause after a count is at least this many times as long as the count took.
const COUNT_PAUSE_FACTOR: u32 = 20;
/// The pause for each row that was counted, so that the average load does not grow with the tables.
const PAUSE_PER_OPEN_ROW: Duration = Duration::from_micros(200);
const PAUSE_PER_ARCHIVED_ROW: Duration = Duration::from_millis(10);
/// How long the database may take to count as healthy.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(5);
const UNHEALTHY: (StatusCode, &str) =
    (StatusCode::SERVICE_UNAVAILABLE, "the database, files or keys can't be used; the log says why\n");

/// Serves `/metrics` and `/healthz` on this listener until the gateway shuts down.
///
/// # Errors
///
/// When the port can't be served any more.
pub(crate) async fn serve(gateway: Arc<Gateway>, listener: TcpListener) -> anyhow::Result<()> {
    let recorder = recorder()?;
    let router = router(&listener, get(health).with_state(Arc::clone(&gateway)))?;
    let serving = axum::serve(listener, router).with_graceful_shutdown(gateway.stopping());
    tokio::select! {
        served = serving => Ok(served?),
        never = watch_health(&gateway, recorder) => match never {},
        never = watch_counts(&gateway) => match never {},
    }
}

/// Serves for a gateway that waits for its database, so that no liveness probe restarts it.
pub(crate) async fn serve_unhealthy(listener: TcpListener) -> anyhow::Result<()> {
    let router = router(&listener, get(async || UNHEALTHY))?;
    gauge!("fairpost_gateway_healthy").set(0);
    // A connection that stayed open would get this answer for ever.
    let close = middleware::map_response(async |response: axum::response::Response| {
        ([(CONNECTION, "close")], response)
    });
    Ok(axum::serve(listener, router.layer(close)).await?)
}

fn router(listener: &TcpListener, health: MethodRouter) -> anyhow::Result<Router> {
    let recorder = recorder()?;
    let metrics = get(move || async { ([(CONTENT_TYPE, "text/plain; version=0.0.4")], recorder.render()) });
    let router = Router::new().route("/metrics", metrics).route("/healthz", health);
    let is_local = listener.local_addr()?.ip().is_loopback();
    Ok(if is_local {
        router.layer(middleware::from_fn(loopback_and_user::require_loopback_host))
    } else {
        router
    })
}

/// Tells a load balancer whether the gateway can accept and open mails.
async fn health(State(gateway): State<Arc<Gateway>>) -> (StatusCode, &'static str) {
    if is_healthy(&gateway).await { (StatusCode::OK, "ok\n") } else { UNHEALTHY }
}

/// Whether the last health probe succeeded, and the database responds now.
async fn is_healthy(gateway: &Gateway) -> bool {
    !gateway.health.is_unhealthy.load(std::sync::atomic::Ordering::Relaxed)
        && matches!(timeout(HEALTH_TIMEOUT, gateway.store.database().ping()).await, Ok(Ok(())))
}

/// Updates the health gauge in a loop of its own, since counting mails may take minutes.
async fn watch_health(gateway: &Gateway, recorder: &PrometheusHandle) -> Infallible {
    loop {
        let is_healthy = is_healthy(gateway).await;
        gauge!("fairpost_gateway_healthy").set(u8::from(is_healthy));
        recorder.run_upkeep();
        sleep(POLL_INTERVAL).await;
    }
}

async fn watch_counts(gateway: &Gateway) -> Infallible {
    let database = gateway.store.database();
    tokio::select! {
        never = count_periodically(PAUSE_PER_OPEN_ROW, || update_alert_gauges(gateway)) => never,
        never = count_periodically(PAUSE_PER_OPEN_ROW, || count_open(database)) => never,
        never = count_periodically(PAUSE_PER_ARCHIVED_ROW, || update_decided_gauges(database)) => never,
    }
}

/// `count` returns how many rows it has read.
async fn count_periodically<F: Future<Output = store::Result<u64>>>(
    pause_per_row: Duration,
    count: impl Fn() -> F,
) -> Infallible {
    loop {
        let started_at = Instant::now();
        match Box::pin(count()).await {
            Ok(rows) => sleep(pause_after_count(pause_per_row, rows, started_at.elapsed())).await,
            Err(error) => {
                tracing::warn!(%error, "cannot count the mails and queued tasks for the metrics");
                sleep(POLL_INTERVAL).await;
            }
        }
    }
}

fn pause_after_count(pause_per_row: Duration, rows: u64, count_duration: Duration) -> Duration {
    pause_per_row
        .mul_f64(rows as f64)
        .clamp(POLL_INTERVAL, Duration::from_secs(86_400))
        .max(count_duration * COUNT_PAUSE_FACTOR)
}

fn set_mails_gauge(stage: Stage, count: u64) {
    gauge!("fairpost_gateway_mails", "stage" => stage.name()).set(count as f64);
}

/// Updates the gauges of the final stages. Returns the number of mails in all stages.
async fn update_decided_gauges(database: &Database) -> store::Result<u64> {
    let stages = database.stages().await?;
    stages
        .iter()
        .filter(|(stage, _)| stage.is_end())
        .for_each(|(stage, count)| set_mails_gauge(*stage, *count));
    Ok(stages.iter().map(|(_, count)| count).sum())
}

/// Updates the gauges of sent mails without a verdict and of queued tasks. Returns the number of tasks.
pub(crate) async fn count_open(database: &Database) -> store::Result<u64> {
    set_mails_gauge(Stage::Sent, database.pending_mails(Stage::Sent).await?);
    let tasks = database.backlog(fairpost::now()).await?.all;
    gauge!("fairpost_gateway_tasks").set(tasks as f64);
    Ok(tasks)
}

/// Updates the gauges that alerts depend on. Returns the number of overdue tasks.
pub(crate) async fn update_alert_gauges(gateway: &Gateway) -> store::Result<u64> {
    let database = gateway.store.database();
    set_mails_gauge(Stage::Sealed, database.pending_mails(Stage::Sealed).await?);
    let overdue = database.overdue_tasks(fairpost::now()).await?;
    gauge!("fairpost_gateway_tasks_overdue").set(overdue as f64);
    gauge!("fairpost_gateway_cleanup_age_seconds")
        .set(Duration::from_millis(database.cleanup_age().await?.millis()));
    let stuck = database.stuck_tasks(fairpost::now()).await?.len();
    gauge!("fairpost_gateway_tasks_stuck").set(stuck as f64);
    gauge!("fairpost_gateway_mails_undecidable").set(database.count_undecidable().await? as f64);
    if let Some(seal) = &gateway.seal {
        gauge!("fairpost_gateway_seal_not_after_timestamp_seconds")
            .set(unix_seconds(seal.certificate_expires_at()));
    }
    for (name, directory) in user_certificate_ca::all(&gateway.config) {
        if let Ok(not_after) = user_certificate_ca::end(&gateway.config, directory, fairpost::now()) {
            let name = name.word();
            gauge!("fairpost_gateway_authority_not_after_timestamp_seconds", "authority" => name)
                .set(unix_seconds(not_after));
        }
    }
    Ok(overdue)
}
