//! Probes what recipients need in order to answer, and reports it to the store, which derives the outages.
//!
//! The gateway probes itself every 5 seconds, or every 30 with a bucket, and each cluster every 30. The first 15
//! seconds after a start count as downtime. Each probe that reaches a cluster also has its oldest open mail polled,
//! because a disaster recovery loses that mail before any other.
//!
//! # Guarantees
//!
//! - A gateway is healthy while it can use its own database, files and keys. The relay and the clusters don't count:
//!   another gateway would fare no better.
//! - Nor do the CA for customers and the malware scanner count, since recipients can answer without them.
//! - A gateway that keeps crashing soon after its start hides no outage.
//! - A probe makes the call that the work makes, as far as that sends nothing: a CA signs, and the relay is given a
//!   sender.
//! - A probe that hangs counts as failed, and no second one is started beside it.

#[cfg(test)]
mod tests;

use std::convert::Infallible;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use ::metrics::gauge;
use anyhow::{Context as _, ensure};
use fairpost::{Span, Spool};
use futures::future::join_all;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::common::metrics;
use crate::delivery::gateway::Gateway;
use crate::delivery::{clock, retention};
use crate::model::MAX_RESTART_DURATION;
use crate::services::clusters::Cluster;
use crate::services::user_certificate_ca::{self, CertifiedUserGroup};
use crate::storage::store::generation::OlderDatabase;
use crate::storage::store::heartbeats::Service;
use crate::storage::store::probe::WrongFileStore;

const PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// The interval for services that bill or log each request: a bucket, a cluster.
const REMOTE_PROBE_INTERVAL: Duration = Duration::from_secs(30);
pub(crate) const PROBE_TIMEOUT: Duration = Duration::from_secs(20);
/// A gateway that has run for less may be in a crash loop.
const WARM_UP: Duration = Duration::from_secs(15);
/// A heartbeat of this age may come from a gateway that is still healthy.
pub(crate) const MAX_HEARTBEAT_AGE: Span = Span::from_seconds(45);

/// Runs all periodic health probes for ever. The caller has made the first probe of the gateway itself. Remote files
/// (`are_far`) are probed less often.
pub(crate) async fn watch(gateway: &Arc<Gateway>) -> Infallible {
    let (health, started_at) = (&gateway.health, Instant::now());
    let self_probes = async {
        let mut is_warming_up = true;
        loop {
            let can_probe_rarely =
                !is_warming_up && gateway.store.has_bucket() && !health.is_unhealthy.load(Relaxed);
            sleep(if can_probe_rarely { REMOTE_PROBE_INTERVAL } else { PROBE_INTERVAL }).await;
            is_warming_up = started_at.elapsed() < WARM_UP;
            let current = gateway.current();
            let mut probing = Box::pin(probe(&current, is_warming_up));
            if timeout(PROBE_TIMEOUT, &mut probing).await.is_err() {
                tracing::error!("the gateway is unhealthy: its database, files or keys do not answer");
                health.is_unhealthy.store(true, Relaxed);
                probing.await;
            }
        }
    };
    let store_sync = async {
        loop {
            sleep(PROBE_INTERVAL).await;
            if let Err(error) = Box::pin(health.flush_failed_visits(&gateway.store)).await {
                tracing::warn!(%error, "cannot record recipients' failed requests yet");
            }
            // Another gateway may have changed the retention settings. `probe` reports database errors.
            drop(retention::load(gateway.store.database(), &gateway.config).await);
        }
    };
    let relay_probes = async {
        let mut next_probe_at = started_at;
        loop {
            Box::pin(probe_relay(gateway, &mut next_probe_at)).await;
            sleep(PROBE_INTERVAL).await;
        }
    };
    let cluster_probes = async {
        loop {
            Box::pin(probe_clusters(gateway)).await;
            sleep(REMOTE_PROBE_INTERVAL).await;
        }
    };
    // The customer CA has its own loop, so that an HSM that hangs delays no heartbeat.
    let customer_ca_probes = async {
        loop {
            probe_customer_ca(&gateway.current()).await;
            sleep(PROBE_INTERVAL).await;
        }
    };
    let scanner_probes = async {
        let Some(scanner) = &gateway.scanner else { return std::future::pending().await };
        loop {
            let probe_result = Box::pin(scanner.probe(PROBE_TIMEOUT)).await;
            metrics::set_scanner_failing(
                probe_result.inspect_err(|error| tracing::error!("{error:#}")).is_err(),
            );
            sleep(PROBE_INTERVAL).await;
        }
    };
    let scanner_setup = async {
        let Some(scanner) = &gateway.scanner else { return std::future::pending().await };
        Box::pin(scanner.watch_setup(PROBE_TIMEOUT)).await
    };
    tokio::select! {
        never = scanner_probes => never,
        never = scanner_setup => never,
        never = self_probes => never,
        never = store_sync => never,
        never = relay_probes => never,
        never = cluster_probes => never,
        never = customer_ca_probes => never,
    }
}

/// Probes this gateway's database, files and keys, and updates its health.
pub(crate) async fn probe(gateway: &Gateway, is_warming_up: bool) {
    let (store, health) = (&gateway.store, &gateway.health);
    let store_result = store.probe().await;
    health
        .has_wrong_file_store
        .store(store_result.as_ref().is_err_and(|error| error.is::<WrongFileStore>()), Relaxed);
    if store_result.as_ref().is_err_and(|error| error.is::<OlderDatabase>()) {
        health.has_older_database.store(true, Relaxed);
        gateway.stop();
    }
    let has_store_failed = store_result.is_err();
    let probe_result =
        if has_store_failed { store_result } else { probe_signing(gateway, is_warming_up).await };
    match (health.is_unhealthy.swap(probe_result.is_err(), Relaxed), probe_result) {
        (_, Err(error)) => tracing::error!("the gateway is unhealthy: {error:#}"),
        (true, Ok(())) => tracing::info!("the gateway is healthy again"),
        (false, Ok(())) => {}
    }
    // With the wrong files or keys, tasks would report mails as lost, so a healthy gateway should run them. If there is
    // none, this one continues, since mails must still get their verdicts.
    let leaves_tasks_to_others =
        has_store_failed && matches!(has_heartbeat(gateway, MAX_HEARTBEAT_AGE).await, Ok(true));
    health.leaves_tasks_to_others.store(leaves_tasks_to_others, Relaxed);
}

async fn has_heartbeat(gateway: &Gateway, max_age: Span) -> anyhow::Result<bool> {
    let now = gateway.store.database().now().await?;
    Ok(gateway.store.last_heartbeat().await?.is_some_and(|at| now <= at.plus(max_age)))
}

/// Probes TMPDIR and the recipient CA, and renews the heartbeat unless another gateway serves the pickup pages.
async fn probe_signing(gateway: &Gateway, is_warming_up: bool) -> anyhow::Result<()> {
    let config = &gateway.config;
    spawn_blocking(|| Spool::of(&[0_u8; 4096][..])).await?.context("TMPDIR can't be written")?;
    let signed_at = probe_ca(gateway, CertifiedUserGroup::Recipients).await?;
    let database_seconds = metrics::unix_seconds(gateway.store.database().now().await?);
    gauge!("fairpost_gateway_clock_offset_seconds")
        .set(metrics::unix_seconds(fairpost::now()) - database_seconds);
    // An outage is dated from the last heartbeat, so each heartbeat needs a new signature from the CA.
    let last_reported_at =
        || gateway.health.last_reported_signature_at.lock().unwrap_or_else(PoisonError::into_inner);
    if signed_at.is_some() && *last_reported_at() == signed_at {
        return Ok(());
    }
    // A process that is warming up ends an outage, so that later mails' certificates don't list it. It renews no recent
    // heartbeat, since that would hide a crash loop.
    if (config.pickup.is_some() || config.pickup_url().is_none())
        && !(is_warming_up && has_heartbeat(gateway, MAX_RESTART_DURATION).await?)
        && Box::pin(clock::record_service_up(gateway, Service::Gateway)).await?
    {
        *last_reported_at() = signed_at;
    }
    Ok(())
}

async fn probe_customer_ca(gateway: &Gateway) {
    let config = &gateway.config;
    if config.submission.is_some() || config.api.is_some() || config.portal.is_some() {
        let failing_gauge = gauge!("fairpost_gateway_customer_ca_failing");
        let mut probing = Box::pin(probe_ca(gateway, CertifiedUserGroup::Customers));
        let probe_result = match timeout(PROBE_TIMEOUT, &mut probing).await {
            Ok(probe_result) => probe_result,
            Err(_) => {
                failing_gauge.set(1);
                probing.await
            }
        };
        failing_gauge.set(u8::from(probe_result.inspect_err(|error| tracing::error!("{error:#}")).is_err()));
    }
}

/// When the CA has last signed; `None` if this gateway needs none.
async fn probe_ca(gateway: &Gateway, group: CertifiedUserGroup) -> anyhow::Result<Option<Instant>> {
    let config = gateway.config.clone();
    let probe = move || {
        let ca = user_certificate_ca::all(&config).find(|(other, _)| *other == group);
        let ca = ca.filter(|_| !config.customers.is_empty());
        ca.map(|(_, directory)| user_certificate_ca::expect_usable(directory)).transpose()
    };
    spawn_blocking(probe).await?.with_context(|| format!("the CA in `{}` can't be used", group.key()))
}

async fn probe_relay(gateway: &Gateway, next_probe_at: &mut Instant) {
    gateway.relay.close_spare_connections(Instant::now()).await;
    if let Some(probe_result) = gateway.relay.probe(next_probe_at, PROBE_TIMEOUT).await {
        record_probe_result(gateway, Service::Relay, probe_result.map_err(Into::into)).await;
    }
}

async fn probe_clusters(gateway: &Gateway) {
    let probes: Vec<_> = gateway.clusters.iter().map(|cluster| probe_cluster(gateway, cluster)).collect();
    join_all(probes).await;
}

async fn probe_cluster(gateway: &Gateway, cluster: &Cluster) {
    if check_quorum(cluster).await.is_ok() {
        // After a disaster recovery a cluster responds, but may have lost mails, the oldest open one before any other.
        if let Err(error) = gateway.store.poll_oldest(&cluster.name, 1).await {
            tracing::warn!(%error, "cannot schedule a poll of the oldest open mail");
        }
        return record_probe_result(gateway, Service::Cluster(&cluster.name), Ok(())).await;
    }
    // Update the trust file and retry, since the cluster's members may have changed.
    drop(timeout(PROBE_INTERVAL, Box::pin(cluster.client.latest_trust())).await);
    record_probe_result(gateway, Service::Cluster(&cluster.name), check_quorum(cluster).await).await;
}

async fn check_quorum(cluster: &Cluster) -> anyhow::Result<()> {
    let (reachable, quorum) = (cluster.client.reachable_servers().await, cluster.trust().view().quorum().q());
    ensure!(
        reachable >= quorum,
        "{}",
        cluster.with_view_conflict_advice(&format!(
            "{reachable} of its servers respond, and {quorum} are needed"
        ))
    );
    Ok(())
}

async fn record_probe_result(gateway: &Gateway, service: Service<'_>, probe_result: anyhow::Result<()>) {
    let name =
        if let Service::Cluster(name) = service { format!("cluster {name}") } else { "relay".to_owned() };
    let is_up = probe_result.is_ok();
    let write_result = match probe_result {
        Ok(()) => Box::pin(clock::record_service_up(gateway, service)).await.map(drop),
        Err(error) => {
            tracing::warn!("the {name} is unavailable: {error:#}");
            gateway.store.record_service_down(service, None).await.map_err(Into::into)
        }
    };
    if let Err(error) = write_result {
        tracing::warn!(%error, "cannot record whether the {name} is available");
    }
    metrics::set_service_up(name, is_up);
}
