//! Starts the configured components, and shuts them down in order.
//!
//! # Guarantees
//!
//! - All ports are bound before the gateway reports that it is ready. A port that is in use is reported by its
//!   configuration key.
//! - A gateway whose database or bucket is down waits for it, and serves only its metrics and health meanwhile.
//! - A gateway does not run without its database, or on one that is older than its files (`refusal_tests`).
//! - Shutdown stops all components: each finishes its current work, for `SHUTDOWN_TIMEOUT` at most. Unfinished work
//!   remains a task in the database.
//! - A component that stops unexpectedly stops the gateway, with an error that names it.

mod reload;

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::DirBuilderExt as _;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::{info, warn};

use crate::config::Config;
use crate::delivery::gateway::Gateway;
use crate::delivery::{health, queue};
use crate::frontends::{api, lmtp, monitor, pickup_pages, portal, well_known};
use crate::model::TaskKind;
use crate::services::journal;
use crate::storage::files::{BucketDown, Files};
use crate::storage::store::Database;
use crate::storage::store::generation::OlderDatabase;
pub use reload::request_reload;

/// How long components may take to finish their work at shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(20);
/// How long the probe at shutdown may take.
const LAST_PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// A component that listens on a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ListeningService {
    /// Receives customers' mails and bounces from Postfix.
    Submission,
    /// Receives incoming mail from Postfix.
    Inbound,
    /// Receives mail from customers' hosted mail services.
    Connector,
    /// The pickup pages.
    Pickup,
    /// The key directory for other providers.
    Directory,
    /// The HTTP API.
    Api,
    /// The senders' portal.
    Portal,
    /// Metrics and the health check.
    Metrics,
}

impl ListeningService {
    pub(crate) const ALL: [Self; 8] = [
        Self::Submission,
        Self::Inbound,
        Self::Connector,
        Self::Pickup,
        Self::Directory,
        Self::Api,
        Self::Portal,
        Self::Metrics,
    ];

    /// The key of its port in the configuration.
    pub(crate) const fn key(self) -> &'static str {
        match self {
            Self::Submission => "submission.listen",
            Self::Inbound => "submission.inbound_listen",
            Self::Connector => "connector.listen",
            Self::Pickup => "pickup.listen",
            Self::Directory => "directory.listen",
            Self::Api => "api.listen",
            Self::Portal => "portal.listen",
            Self::Metrics => "metrics_listen",
        }
    }

    /// Its listening address; `None` if it is not configured.
    pub(crate) fn address(self, config: &Config) -> Option<SocketAddr> {
        match self {
            Self::Submission => Some(config.submission.as_ref()?.listen),
            Self::Inbound => config.submission.as_ref()?.inbound_listen,
            Self::Connector => Some(config.connector.as_ref()?.listen),
            Self::Pickup => Some(config.pickup.as_ref()?.listen),
            Self::Directory => Some(config.directory.as_ref()?.listen),
            Self::Api => Some(config.api.as_ref()?.listen),
            Self::Portal => config.portal.as_ref()?.listen,
            Self::Metrics => config.metrics_listen,
        }
    }

    async fn listen(self, address: SocketAddr) -> anyhow::Result<TcpListener> {
        let advice = "`ss -ltnp` shows which process uses the port; or configure another one";
        TcpListener::bind(address)
            .await
            .with_context(|| format!("cannot listen on {} = {address}; {advice}", self.key()))
    }

    async fn serve(self, gateway: Arc<Gateway>, listener: TcpListener) -> anyhow::Result<()> {
        match self {
            Self::Submission => lmtp::serve(gateway, listener).await,
            Self::Inbound => lmtp::serve_inbound(gateway, listener).await,
            Self::Connector => lmtp::serve_connector(gateway, listener).await,
            Self::Pickup => pickup_pages::serve(gateway, listener).await,
            Self::Directory => well_known::serve(gateway, listener).await,
            Self::Api => api::serve(gateway, listener).await,
            Self::Portal => portal::serve(gateway, listener).await,
            Self::Metrics => monitor::serve(gateway, listener).await,
        }
    }
}

/// Runs a gateway until `stop` completes. `ready` is called once all of its components are serving.
///
/// # Errors
///
/// When something can't be opened, a port can't be bound, or a component stops unexpectedly.
pub async fn run(config: Config, ready: impl FnOnce(), stop: impl Future<Output = ()>) -> anyhow::Result<()> {
    let mut stop = std::pin::pin!(stop);
    let (gateway, listeners) = loop {
        match Box::pin(open(config.clone())).await {
            Err(error) if is_storage_outage(&error) => {}
            result => break result?,
        }
        tokio::select! {
            () = &mut stop => return Ok(()),
            result = Box::pin(wait_for_storage(&config)) => result?,
        }
    };
    if config.metrics_listen.is_some() {
        // Install the metrics recorder before the first health probes report to it.
        crate::common::metrics::recorder()?;
        TaskKind::ALL.iter().for_each(|kind| crate::common::metrics::register_task(kind.label()));
    }
    if timeout(health::PROBE_TIMEOUT, Box::pin(health::probe(&gateway, true))).await.is_err() {
        gateway.health.is_unhealthy.store(true, Relaxed);
    }
    let mut components = JoinSet::new();
    let (queue_gateway, maintenance_gateway) = (Arc::clone(&gateway), Arc::clone(&gateway));
    components.spawn(async move {
        queue::work(queue_gateway, watchdog()).await;
        ("queue", Ok(()))
    });
    components.spawn(async move {
        tokio::select! {
            never = Box::pin(queue::cleanup::work(&maintenance_gateway)) => match never {},
            never = Box::pin(maintenance_gateway.clusters.follow(&maintenance_gateway.config.data)) => match never {},
            never = Box::pin(journal::log_pending_entries(maintenance_gateway.store.database())) => match never {},
            () = maintenance_gateway.stopping() => ("maintenance", Ok(())),
        }
    });
    let health_gateway = Arc::clone(&gateway);
    components.spawn(async move {
        tokio::select! {
            never = Box::pin(health::watch(&health_gateway)) => match never {},
            () = health_gateway.stopping() => ("health", Ok(())),
        }
    });
    for (service, listener) in listeners {
        info!(part = service.key(), address = %listener.local_addr()?, "listens");
        let gateway = Arc::clone(&gateway);
        components.spawn(async move { (service.key(), service.serve(gateway, listener).await) });
    }
    let reload_loop = reload::listen(Arc::clone(&gateway)).context("cannot install a signal handler")?;
    ready();
    let stopped_component = tokio::select! {
        () = stop => None,
        never = reload_loop => match never {},
        stopped_component = components.join_next() => stopped_component,
    };
    gateway.stop();
    let join_all = async { while components.join_next().await.is_some() {} };
    if timeout(SHUTDOWN_TIMEOUT, join_all).await.is_err() {
        warn!(
            seconds = SHUTDOWN_TIMEOUT.as_secs(),
            "some work did not finish before shutdown: it resumes after the next start"
        );
    }
    anyhow::ensure!(!gateway.health.has_older_database.load(Relaxed), OlderDatabase);
    // After this probe, every copy of the database that was taken while the gateway ran is older than the files.
    drop(timeout(LAST_PROBE_TIMEOUT, Box::pin(gateway.store.probe())).await);
    // Empty the write-ahead log, so that a copy of a stopped gateway's gateway.db is complete.
    if let Ok(Err(error)) = timeout(SHUTDOWN_TIMEOUT, gateway.store.database().checkpoint()).await {
        warn!(%error, "the write-ahead log can't be checkpointed: keep gateway.db-wal with gateway.db");
    }
    match stopped_component.transpose()? {
        None => Ok(()),
        Some((name, Ok(()))) => Err(anyhow!("{name} stopped unexpectedly")),
        Some((name, Err(error))) => Err(error.context(name)),
    }
}

async fn open(config: Config) -> anyhow::Result<(Arc<Gateway>, Vec<(ListeningService, TcpListener)>)> {
    let mut listeners = Vec::new();
    for service in ListeningService::ALL {
        if let Some(address) = service.address(&config) {
            listeners.push((service, service.listen(address).await?));
        }
    }
    // The directory is private, since its data reveals who writes to whom.
    let create_result = fs::DirBuilder::new().recursive(true).mode(0o700).create(&config.data);
    create_result
        .with_context(|| format!("cannot create the data directory, data = {}", config.data.display()))?;
    let gateway = Gateway::open_existing(config).await?;
    match Box::pin(gateway.store.expect_current_database()).await {
        Err(error) if error.is::<OlderDatabase>() => return Err(error),
        // Recipients may still be able to answer, and each probe compares again.
        Err(error) => warn!("cannot compare the database with the files: {error:#}"),
        Ok(()) => {}
    }
    Ok((Box::pin(gateway.admit_customers()).await?, listeners))
}

/// Whether the error means that the database or the bucket is down. Logs it if so.
fn is_storage_outage(error: &anyhow::Error) -> bool {
    let dependency = if error.is::<BucketDown>() {
        Some("bucket")
    } else {
        Database::is_outage(error).then_some("database")
    };
    dependency.inspect(|dependency| warn!("waiting for the {dependency}: {error:#}")).is_some()
}

/// Waits until database and bucket open, and serves only metrics and health meanwhile. The other ports stay closed, so
/// that Postfix and reverse proxies turn to another gateway.
async fn wait_for_storage(config: &Config) -> anyhow::Result<()> {
    use sd_notify::NotifyState::{ExtendTimeoutUsec, Status};
    let serve_metrics = async {
        let Some(address) = config.metrics_listen else { return std::future::pending().await };
        monitor::serve_unhealthy(ListeningService::Metrics.listen(address).await?).await
    };
    let poll_storage = async {
        loop {
            drop(sd_notify::notify(&[
                Status("waiting for the database or the bucket"),
                ExtendTimeoutUsec(300_000_000),
            ]));
            tokio::time::sleep(Duration::from_secs(2)).await;
            let open_storage = async {
                Database::open_existing(&config.database()).await?;
                Files::open(&config.files()).await
            };
            match open_storage.await {
                Err(error) if is_storage_outage(&error) => {}
                result => return result.map(drop),
            }
        }
    };
    tokio::select! { result = serve_metrics => result, result = poll_storage => result }
}

/// Feeds systemd's watchdog, if there is one. The task loop calls it, so a loop that hangs gets the gateway restarted.
fn watchdog() -> impl FnMut() {
    let period = sd_notify::watchdog_enabled();
    let mut last_ping_at = None::<Instant>;
    move || {
        if period.is_some_and(|period| {
            last_ping_at.is_none_or(|last_ping_at| last_ping_at.elapsed() >= period / 10)
        }) {
            last_ping_at = Some(Instant::now());
            if let Err(error) = sd_notify::notify(&[sd_notify::NotifyState::Watchdog]) {
                warn!(%error, "cannot ping the service manager's watchdog");
            }
        }
    }
}

#[cfg(test)]
mod refusal_tests;
#[cfg(test)]
mod reload_tests;
#[cfg(test)]
mod tests;
