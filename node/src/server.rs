//! The server as a whole: one process, one set of ports, and an engine for each epoch that runs in it.
//!
//! | file | wires |
//! |---|---|
//! | `key_ceremony` | the key ceremony, before there is a cluster |
//! | `shared_resources` | what all epochs share: listeners, TLS, admission, history, and the services at the port |
//! | `epoch_runtime` | one epoch: its databases, Raft, witness and services |
//! | `supervisor` | which engines run, and in which order everything stops |
//! | `epoch_retirement` | when an engine stops permanently, and what is deleted then |
//! | `share_upkeep` | the erasure of a restored key share, and the renewal of the escrow file |

mod databases;
mod epoch_retirement;
mod epoch_runtime;
mod error;
mod identity_files;
mod key_ceremony;
mod listeners;
mod lost_servers;
mod options;
mod raft_log_access;
mod share_upkeep;
mod shared_resources;
mod supervisor;

use std::future::Future;
use std::time::{Duration, Instant};

use futures::future::{BoxFuture, LocalBoxFuture};
use tokio::task::JoinSet;

use crate::config::Config;
use crate::host::systemd_notify::SystemdNotifier;
use crate::key_ceremony::CeremonyFilePaths;
use crate::key_ceremony::install_key_files::complete;
use crate::migrate::Migration;
use crate::recovery::{evidence_retention, log_fork, log_stall};
use crate::signing::{self, signature_replication};
use crate::telemetry::{self, Lifecycle};
use crate::{consensus, disk_space, history_replication, state_machine, store};
pub(crate) use error::Error;
pub(crate) use identity_files::load_trust;
use shared_resources::SharedServerResources;
use supervisor::Supervisor;

/// How long requests under way may take after the node was told to stop.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// The fatal error of a node whose Raft has stopped.
const RAFT_STOPPED: &str = "consensus has stopped on this server, and the server's log output says why";

/// Why a node has stopped, if nothing failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopReason {
    /// A shutdown was requested.
    Asked,
    /// The log must be truncated, which happens at the next start. The node restarts at once,
    /// [unless](StopReason::unless) it was asked to stop.
    TruncateFork,
    /// Its disk was full. It restarts at once, using its reserved space or space that has been freed since.
    DiskWasFull,
    /// A database is damaged, or intact again. The node restarts at once, and opens another one.
    ReplaceDatabase,
}

impl StopReason {
    /// Returns `Asked` if `stop` has completed, and otherwise `self`: a stop may be requested while the node is already
    /// stopping for another reason.
    pub async fn unless(self, stop: impl Future<Output = ()>) -> Self {
        tokio::select! {
            biased;
            () = stop => Self::Asked,
            () = std::future::ready(()) => self,
        }
    }
}

/// Runs a node until `stop` completes, the node must restart, or one of its components fails.
///
/// Boxed, so that it is compiled only in this crate, and not again in each program that calls it.
pub fn run(
    config: Config,
    systemd: SystemdNotifier,
    stop: BoxFuture<'static, ()>,
) -> LocalBoxFuture<'static, Result<StopReason, Error>> {
    Box::pin(serve(config, systemd, stop))
}

async fn serve(
    config: Config,
    systemd: SystemdNotifier,
    mut stop: BoxFuture<'static, ()>,
) -> Result<StopReason, Error> {
    let started_at = Instant::now();
    // Bind the port before opening any data, so that a second process fails before it touches the data.
    let (telemetry_server, telemetry_handle) = telemetry::TelemetryServer::open(telemetry::Options {
        name: config.name.clone(),
        address: config.listen,
        listen: config.metrics_listen,
        started: started_at,
    })
    .await?;
    describe_metrics();
    let mut telemetry_tasks = JoinSet::new();
    telemetry_tasks.spawn(telemetry_server.run());

    let migration = Migration::prepare(&config).await?;
    let ceremony_files = CeremonyFilePaths::new(&config);
    if ceremony_files.is_due(&config)
        && !crate::reconfiguration::epoch_files::EpochFilePaths::new(&config.data).is_retired()
    {
        let listener = listeners::bind(config.listen)?;
        telemetry_handle.set_lifecycle(Lifecycle::Ceremony);
        if !Box::pin(key_ceremony::run(&config, &ceremony_files, listener, &systemd, stop.as_mut())).await? {
            return Ok(StopReason::Asked);
        }
        telemetry_handle.set_lifecycle(Lifecycle::Starting);
    }
    complete(&config, &ceremony_files)?;
    let shared = SharedServerResources::open(config, systemd, telemetry_handle, started_at).await?;
    Box::pin(migration.run(&shared.history, &shared.memory)).await?;
    match Box::pin(Supervisor::new(shared).run(stop)).await {
        // A read has found damage before the scrub did. The database can be set aside only during a start.
        Err(error) if store::damage::take_is_new() => {
            tracing::error!(%error, "restarting to repair a damaged database");
            Ok(StopReason::ReplaceDatabase)
        }
        result => result,
    }
}

/// Describes all metrics, and sets the initial values of those that have one.
fn describe_metrics() {
    store::metrics::describe();
    consensus::metrics::describe();
    state_machine::describe();
    evidence_retention::describe();
    log_fork::describe();
    log_stall::describe();
    history_replication::metrics::describe();
    crate::ledger::metrics::describe();
    signing::metrics::describe();
    signature_replication::metrics::describe();
    crate::api::metrics::describe();
    telemetry::health::describe();
    telemetry::sampled_gauges::describe();
    disk_space::metrics::describe();
    crate::scrub::describe();
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn a_stop_request_cancels_the_restart_for_a_fork() {
        let (request_stop, stop_requested) = oneshot::channel::<()>();
        let stop = stop_requested.map(drop).shared();
        let reason = StopReason::TruncateFork.unless(stop.clone()).await;
        assert_eq!(reason, StopReason::TruncateFork);
        request_stop.send(()).unwrap();
        assert_eq!(reason.unless(stop.clone()).await, StopReason::Asked);
        // A stop request that was already observed still counts.
        assert_eq!(reason.unless(stop).await, StopReason::Asked);
    }
}
