//! Checks the clocks of the gateway and its database against the clusters', before anything irreversible depends on
//! them. Both may be one clock, so they can't vouch for each other (`queue::tests::clocks`).

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use fairpost::{Span, Timestamp};
use fairpost_proto::request::WINDOW;

use crate::delivery::gateway::Gateway;
use crate::storage::store::heartbeats::Service;
use crate::storage::store::millis;

/// A smaller difference between two clocks is ignored.
const TOLERANCE: Span = Span::from_seconds(30);
/// How long the queue waits before it asks clusters again that did not answer.
const RECHECK_INTERVAL: Duration = Duration::from_secs(300);
const NO_CLUSTER: &str = "no cluster answers, so this machine's clock can't be confirmed";
pub(crate) const ADVICE: &str = "correct the clocks of this machine and of its database";

/// The time up to which data may be erased: the earliest of the gateway's, the database's and the clusters' clocks.
pub(crate) async fn erasure_time(gateway: &Gateway) -> anyhow::Result<Timestamp> {
    let own_time = gateway.store.database().earliest_now().await?;
    let cluster_time = gateway.clusters.earliest_time().await.context(NO_CLUSTER)?;
    // A slow clock would backdate the week of notice for a lowered retention.
    ensure!(cluster_time <= own_time.plus(WINDOW), "it is {cluster_time}, not {own_time}: {ADVICE}");
    Ok(own_time.min(cluster_time))
}

/// Fails unless a deadline has passed by the clusters' clocks too.
pub(crate) async fn confirm_deadline(gateway: &Gateway, deadline: Timestamp) -> anyhow::Result<()> {
    // The last answer is reused, since all mails of a mailing miss their deadline together.
    let passed_time = &gateway.health.passed_time_millis;
    if passed_time.load(Relaxed) < millis(deadline) {
        let cluster_time = gateway.clusters.earliest_time().await.context(NO_CLUSTER)?;
        ensure!(
            deadline <= cluster_time,
            "the deadline has not passed, since it is {cluster_time}: {ADVICE}"
        );
        passed_time.store(millis(cluster_time), Relaxed);
    }
    Ok(())
}

/// Records that a service is up. A time that would end an outage must come from a cluster, or be confirmed by one.
/// Returns `false` if nothing was recorded.
pub(crate) async fn record_service_up(gateway: &Gateway, service: Service<'_>) -> anyhow::Result<bool> {
    let (store, database) = (&gateway.store, gateway.store.database());
    let is_heartbeat = service == Service::Gateway;
    if store.record_service_up(service, None).await? {
        if is_heartbeat {
            database.set_clock_error(0);
        }
        return Ok(true);
    }
    let cluster_time = gateway.clusters.nearest_time().await;
    let database_time = database.now().await?;
    let now = match cluster_time {
        Some(cluster_time) if cluster_time.distance(database_time) > TOLERANCE => cluster_time,
        Some(_) => database_time,
        None if is_heartbeat && store.last_heartbeat().await?.is_none() => database_time,
        None => {
            tracing::warn!("an outage's end is not recorded yet: {NO_CLUSTER}");
            return Ok(false);
        }
    };
    database.set_clock_error(millis(database_time) - millis(now));
    // The clusters refuse this gateway's requests, so its recipients still can't answer.
    if is_heartbeat && cluster_time.is_some_and(|time| time.distance(fairpost::now()) > WINDOW) {
        return Ok(false);
    }
    Ok(store.record_service_up(service, now).await?)
}

/// Keeps the queue from running with a wrong clock, with which tasks would drop reminders, give up on webhooks, and be
/// put off until the wrong time comes.
#[derive(Default)]
pub(crate) struct ClockWatch {
    /// The wall clock and the monotonic clock at the last check. Their difference shows a step.
    last_check: Option<(Timestamp, Instant)>,
    is_confirmed: bool,
}

impl ClockWatch {
    /// Whether the clusters contradict this machine's clock. They are asked at the start, after a step of the clock,
    /// and until they confirm it.
    pub(crate) async fn is_wrong(&mut self, gateway: &Gateway) -> bool {
        let was_wrong = gateway.health.has_wrong_clock.load(Relaxed);
        let steady_time = self.last_check.and_then(|(time, instant)| {
            let expected = time.plus(Span::from_seconds(instant.elapsed().as_secs()));
            (expected.distance(fairpost::now()) <= TOLERANCE).then(|| instant.elapsed())
        });
        if !was_wrong && steady_time.is_some_and(|elapsed| self.is_confirmed || elapsed < RECHECK_INTERVAL) {
            return false;
        }
        self.last_check = Some((fairpost::now(), Instant::now()));
        let cluster_time = gateway.clusters.nearest_time().await;
        let now = fairpost::now();
        let is_wrong =
            cluster_time.map_or(was_wrong && steady_time.is_some(), |time| time.distance(now) > WINDOW);
        gateway.health.has_wrong_clock.store(is_wrong, Relaxed);
        if let Some(cluster_time) = cluster_time.filter(|_| is_wrong && !was_wrong) {
            tracing::error!("the queue waits, because it is {cluster_time}, not {now}: {ADVICE}");
        }
        self.is_confirmed = cluster_time.is_some()
            && !is_wrong
            && gateway
                .store
                .recall_postdated_tasks(now)
                .await
                .inspect_err(|error| tracing::warn!(%error, "cannot reschedule tasks"))
                .is_ok();
        is_wrong
    }
}
