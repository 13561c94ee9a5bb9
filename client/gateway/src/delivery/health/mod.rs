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
use fairpost::Span;
use fairpost::spool::Spool;
use futures::future::join_all;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::common::metrics;
use crate::delivery::gateway::Gateway;
use crate::delivery::retention;
use crate::model::RESTART;
use crate::services::clusters::Cluster;
use crate::services::user_certificate_ca::{self, CertifiedUserGroup};
use crate::storage::store::heartbeats::Service;
use crate::storage::store::probe::WrongFiles;

const PAUSE: Duration = Duration::from_secs(5);
/// The pause for what is paid by the request or logs each one: a bucket, a cluster.
const REMOTE_PAUSE: Duration = Duration::from_secs(30);
pub(crate) const PATIENCE: Duration = Duration::from_secs(20);
/// A gateway that has run for less may be in a crash loop.
const WARM_UP: Duration = Duration::from_secs(15);
/// A heartbeat of this age may come from a gateway that is still healthy.
pub(crate) const FRESH: Span = Span::from_seconds(45);

/// Probes for ever. The caller has made the first probe of the gateway itself.
pub(crate) async fn watch(gateway: &Arc<Gateway>) -> Infallible {
    let (condition, started) = (&gateway.condition, Instant::now());
    let own = async {
        let mut is_new = true;
        loop {
            let is_calm = !is_new && gateway.store.files().are_far() && !condition.is_unhealthy.load(Relaxed);
            sleep(if is_calm { REMOTE_PAUSE } else { PAUSE }).await;
            is_new = started.elapsed() < WARM_UP;
            let current = gateway.current();
            let mut probing = Box::pin(probe(&current, is_new));
            if timeout(PATIENCE, &mut probing).await.is_err() {
                tracing::error!("the gateway is unhealthy: its database, files or keys do not answer");
                condition.is_unhealthy.store(true, Relaxed);
                probing.await;
            }
        }
    };
    let visits = async {
        loop {
            sleep(PAUSE).await;
            if let Err(error) = Box::pin(condition.record_failed_visits(&gateway.store)).await {
                tracing::warn!(%error, "cannot record recipients' failed requests yet");
            }
            // Another gateway may have changed it. The probe reports a database that fails.
            drop(retention::load(gateway.store.database(), &gateway.config).await);
        }
    };
    let relay = async {
        let mut due = started;
        loop {
            Box::pin(probe_relay(gateway, &mut due)).await;
            sleep(PAUSE).await;
        }
    };
    let clusters = async {
        loop {
            Box::pin(probe_clusters(gateway)).await;
            sleep(REMOTE_PAUSE).await;
        }
    };
    // By itself, so that an HSM that hangs holds up no heartbeat.
    let customer_ca = async {
        loop {
            probe_customer_ca(&gateway.current()).await;
            sleep(PAUSE).await;
        }
    };
    let scanner = async {
        let Some(scanner) = &gateway.scanner else { return std::future::pending().await };
        loop {
            let probed = Box::pin(scanner.probe(PATIENCE)).await;
            metrics::scanner_probed(probed.inspect_err(|error| tracing::error!("{error:#}")).is_err());
            sleep(PAUSE).await;
        }
    };
    let scanner_setup = async {
        let Some(scanner) = &gateway.scanner else { return std::future::pending().await };
        Box::pin(scanner.watch_setup(PATIENCE)).await
    };
    tokio::select! {
        never = scanner => never,
        never = scanner_setup => never,
        never = own => never,
        never = visits => never,
        never = relay => never,
        never = clusters => never,
        never = customer_ca => never,
    }
}

/// `is_new` if this process has only just started.
pub(crate) async fn probe(gateway: &Gateway, is_new: bool) {
    let (store, condition) = (&gateway.store, &gateway.condition);
    let stored = store.probe().await;
    condition.has_wrong_files.store(stored.as_ref().is_err_and(|error| error.is::<WrongFiles>()), Relaxed);
    let is_failed = stored.is_err();
    let probed = if is_failed { stored } else { probe_signing(gateway, is_new).await };
    match (condition.is_unhealthy.swap(probed.is_err(), Relaxed), probed) {
        (_, Err(error)) => tracing::error!("the gateway is unhealthy: {error:#}"),
        (true, Ok(())) => tracing::info!("the gateway is healthy again"),
        (false, Ok(())) => {}
    }
    // With the wrong files or keys it would report mails as lost. Without another gateway, they must still end.
    let yields = is_failed && matches!(has_heartbeat(gateway, FRESH).await, Ok(true));
    condition.yields_tasks.store(yields, Relaxed);
}

async fn has_heartbeat(gateway: &Gateway, within: Span) -> anyhow::Result<bool> {
    let now = gateway.store.database().now().await?;
    Ok(gateway.store.last_heartbeat().await?.is_some_and(|at| now <= at.plus(within)))
}

/// Renews the heartbeat if the gateway is healthy and has the recipients' pages.
async fn probe_signing(gateway: &Gateway, is_new: bool) -> anyhow::Result<()> {
    let config = &gateway.config;
    spawn_blocking(|| Spool::of(&[0_u8; 4096][..])).await?.context("TMPDIR can't be written")?;
    let signed = probe_ca(gateway, CertifiedUserGroup::Recipients).await?;
    let shared = metrics::seconds(gateway.store.database().now().await?);
    gauge!("fairpost_gateway_clock_offset_seconds").set(metrics::seconds(fairpost::now()) - shared);
    // An outage begins with the last heartbeat, so each needs a signature of its own from an HSM.
    let reported = || gateway.condition.reported_signature.lock().unwrap_or_else(PoisonError::into_inner);
    if signed.is_some() && *reported() == signed {
        return Ok(());
    }
    // A new process ends an outage at once, so that it stands on no later mail, but does not prevent one.
    if (config.pickup.is_some() || config.pickup_url().is_none())
        && !(is_new && has_heartbeat(gateway, RESTART).await?)
    {
        gateway.store.service_works(Service::Gateway, None).await?;
        *reported() = signed;
    }
    Ok(())
}

async fn probe_customer_ca(gateway: &Gateway) {
    let config = &gateway.config;
    if config.submission.is_some() || config.api.is_some() || config.portal.is_some() {
        let failing = gauge!("fairpost_gateway_customer_ca_failing");
        let mut probing = Box::pin(probe_ca(gateway, CertifiedUserGroup::Customers));
        let probed = match timeout(PATIENCE, &mut probing).await {
            Ok(probed) => probed,
            Err(_) => {
                failing.set(1);
                probing.await
            }
        };
        failing.set(u8::from(probed.inspect_err(|error| tracing::error!("{error:#}")).is_err()));
    }
}

/// When the CA has last signed; `None` if this gateway needs none.
async fn probe_ca(gateway: &Gateway, group: CertifiedUserGroup) -> anyhow::Result<Option<Instant>> {
    let config = gateway.config.clone();
    let probe = move || {
        let found = user_certificate_ca::all(&config).find(|(other, _)| *other == group);
        let found = found.filter(|_| !config.customers.is_empty());
        found.map(|(_, directory)| user_certificate_ca::expect_usable(directory)).transpose()
    };
    spawn_blocking(probe).await?.with_context(|| format!("the CA in `{}` can't be used", group.key()))
}

async fn probe_relay(gateway: &Gateway, due: &mut Instant) {
    gateway.inbound_relay.close_spare(Instant::now()).await;
    gateway.relay.close_spare(Instant::now()).await;
    if let Some(probed) = gateway.relay.probe(due, PATIENCE).await {
        report(gateway, Service::Relay, probed.map_err(Into::into)).await;
    }
}

async fn probe_clusters(gateway: &Gateway) {
    let probes: Vec<_> = gateway.clusters.iter().map(|cluster| probe_cluster(gateway, cluster)).collect();
    join_all(probes).await;
}

async fn probe_cluster(gateway: &Gateway, cluster: &Cluster) {
    if has_quorum(cluster).await.is_ok() {
        // A cluster that was recovered responds, but has lost the oldest open mail before any other.
        if let Err(error) = gateway.store.poll_oldest(&cluster.name, 1).await {
            tracing::warn!(%error, "cannot schedule a poll of the oldest open mail");
        }
        return report(gateway, Service::Cluster(&cluster.name), Ok(())).await;
    }
    // Its members may have changed.
    drop(timeout(PAUSE, Box::pin(cluster.client.latest_trust())).await);
    report(gateway, Service::Cluster(&cluster.name), has_quorum(cluster).await).await;
}

async fn has_quorum(cluster: &Cluster) -> anyhow::Result<()> {
    let (found, needed) = (cluster.client.reachable_servers().await, cluster.trust().view().quorum().q());
    ensure!(
        found >= needed,
        "{}",
        cluster.with_advice(&format!("{found} of its servers respond, and {needed} are needed"))
    );
    Ok(())
}

async fn report(gateway: &Gateway, service: Service<'_>, probed: anyhow::Result<()>) {
    let name =
        if let Service::Cluster(name) = service { format!("cluster {name}") } else { "relay".to_owned() };
    let is_up = probed.is_ok();
    let written = match probed {
        Ok(()) => gateway.store.service_works(service, None).await,
        Err(error) => {
            tracing::warn!("the {name} is unavailable: {error:#}");
            gateway.store.service_fails(service, None).await
        }
    };
    if let Err(error) = written {
        tracing::warn!(%error, "cannot record whether the {name} is available");
    }
    metrics::service_probed(name, is_up);
}
