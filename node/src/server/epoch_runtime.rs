//! The engine of one epoch: opens its databases, starts its parts in order, and stops them in the reverse order.

mod grpc_services;
mod start_raft_and_signer;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Instant;

use fairpost_proto::feature_level::FeatureLevel;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::{error, warn};

use super::databases::Databases;
use super::identity_files::{load_identity, load_share, load_trust};
use super::shared_resources::SharedServerResources;
use super::{Error, RAFT_STOPPED, StopReason, describe_metrics};
use crate::api::epoch_routing::GrpcServicesOfEpoch;
use crate::config::Config;
use crate::consensus;
use crate::key_ceremony::CeremonyFilePaths;
use crate::keys::{self, KeyShareAvailability, Passphrase};
use crate::reconfiguration::epoch_files::at_own_epoch;
use crate::recovery::log_fork;
use crate::store::DataDir;
use crate::telemetry::{Gauges, Lifecycle, LocalStatus, RunningState, Verdicts};

pub(super) struct EpochRuntime {
    pub(super) config: Config,
    pub(super) services: Arc<GrpcServicesOfEpoch>,
    pub(super) local_status: LocalStatus,
    pub(super) started_at: Instant,
    index: u16,
    verdict_counts: Verdicts,
    /// Whether probes, metrics and the service manager describe this engine.
    is_current: Arc<AtomicBool>,
    pub(super) databases: Databases,
    log: consensus::LogStore,
    tasks: Tasks,
    signals: StopSignals,
    /// Set if the engine has stopped itself in order to restart the process.
    restart_reason: Option<StopReason>,
}

/// The channels through which an engine's components stop it.
struct StopSignals {
    fatal_error: watch::Sender<Option<String>>,
    /// The entry to which the log must be truncated.
    truncate_to: watch::Sender<Option<u64>>,
    disk_was_full: watch::Sender<bool>,
}

/// An engine's tasks. They set its gauges, and not those of whichever engine is current.
struct Tasks {
    join_set: JoinSet<()>,
    gauges: Gauges,
    shutdown: watch::Sender<bool>,
    fatal_error: watch::Sender<Option<String>>,
}

impl Tasks {
    fn shutdown_signal(&self) -> watch::Receiver<bool> {
        self.shutdown.subscribe()
    }

    fn spawn(&mut self, work: impl Future<Output = ()> + Send + 'static) {
        self.join_set.spawn(self.gauges.scope(work));
    }

    /// Spawns a task whose failure stops the engine.
    fn spawn_critical<E: std::fmt::Display>(
        &mut self,
        error_context: &'static str,
        work: impl Future<Output = Result<(), E>> + Send + 'static,
    ) {
        let fatal_error = self.fatal_error.clone();
        self.spawn(async move {
            if let Err(error) = work.await {
                fatal_error.send_replace(Some(format!("{error_context}: {error}")));
            }
        });
    }
}

impl EpochRuntime {
    /// Starts the epoch with this configuration. `passphrase` unlocks a newly created key share.
    pub(super) async fn start(
        shared: &SharedServerResources,
        config: Config,
        passphrase: Option<Passphrase>,
    ) -> Result<Self, Error> {
        let gauges = Gauges::default();
        gauges.scope(Box::pin(Self::assemble(shared, config, passphrase, gauges.clone()))).await
    }

    async fn assemble(
        shared: &SharedServerResources,
        config: Config,
        passphrase: Option<Passphrase>,
        gauges: Gauges,
    ) -> Result<Self, Error> {
        describe_metrics();
        let trust =
            Arc::new(at_own_epoch(&config.data, load_trust(&config, Some(&shared.history.trust()))?)?);
        shared.history.adopt_own_trust(&trust);
        let view = trust.view();
        let level = view.parameters().feature_level;
        FeatureLevel::new(level).ok_or(Error::Level { found: level })?;
        let (index, _) = load_identity(&config, view.members(), &config.trust)?;
        let share = load_share(&config, view, &CeremonyFilePaths::new(&config))?;
        let is_locked = share.held() == KeyShareAvailability::Locked;
        shared.has_manual_share.fetch_or(is_locked, Ordering::Relaxed);
        if let Some(passphrase) = passphrase.filter(|_| is_locked) {
            share.unlock(Some(&passphrase))?;
        }
        keys::expect_data(&config, share.as_ref())?;

        let (fatal_error, truncate_to, disk_was_full) = Default::default();
        let signals = StopSignals { fatal_error, truncate_to, disk_was_full };
        let mut tasks = Tasks {
            join_set: JoinSet::new(),
            gauges,
            shutdown: watch::Sender::default(),
            fatal_error: signals.fatal_error.clone(),
        };
        let databases = Databases::open(&config, view, shared, &signals.fatal_error).await?;
        databases.ledger.tenure().revocations().set_authorities(&trust);
        let context = EngineContext {
            shared,
            config: &config,
            trust: &trust,
            index,
            databases: &databases,
            signals: &signals,
        };
        let components = Box::pin(start_raft_and_signer::start(&context, share, &mut tasks)).await?;
        let log = components.log.clone();
        let is_current = Arc::<AtomicBool>::default();
        let (services, local_status, verdict_counts) =
            grpc_services::start(&context, components, &is_current, &mut tasks)?;
        let services = Arc::new(services);
        let started_at = Instant::now();
        Ok(Self {
            config,
            services,
            local_status,
            started_at,
            index,
            verdict_counts,
            is_current,
            databases,
            log,
            tasks,
            signals,
            restart_reason: None,
        })
    }

    pub(super) fn epoch(&self) -> u32 {
        self.services.epoch()
    }

    pub(super) fn is_current(&self) -> bool {
        self.is_current.load(Ordering::Relaxed)
    }

    /// Sets whether probes, metrics and the service manager describe this engine.
    pub(super) fn set_current(&self, shared: &SharedServerResources, is_current: bool) {
        self.is_current.store(is_current, Ordering::Relaxed);
        if is_current {
            shared.telemetry.metrics().show(&self.tasks.gauges);
            shared.telemetry.set_lifecycle(Lifecycle::Running(Box::new(RunningState::new(
                self.index,
                self.local_status.clone(),
                self.verdict_counts.clone(),
            ))));
        }
    }

    /// Returns when the engine cannot continue. Cancel-safe.
    pub(super) async fn wait_for_stop(&self) {
        let StopSignals { fatal_error, truncate_to, disk_was_full } = &self.signals;
        let (mut fatal_error, mut truncate_to) = (fatal_error.subscribe(), truncate_to.subscribe());
        let mut disk_was_full = disk_was_full.subscribe();
        tokio::select! {
            _ = fatal_error.wait_for(Option::is_some) => {}
            _ = truncate_to.wait_for(Option::is_some) => {}
            _ = disk_was_full.wait_for(|is_set| *is_set) => {}
            () = self.services.contact.consensus.stopped() => self.signals.fatal_error.send_modify(|problem| {
                // Keep an earlier error, such as a disk failure, which explains why Raft has stopped.
                problem.get_or_insert_with(|| RAFT_STOPPED.into());
            }),
        }
    }

    /// After [`Self::wait_for_stop`]: persists the recovery step that the next start must perform.
    pub(super) async fn prepare_restart(&mut self) {
        let (signals, ledger) = (&self.signals, &self.services.contact.ledger);
        let truncate_to = *signals.truncate_to.borrow();
        if signals.fatal_error.borrow().is_some() {
            return;
        }
        if let Some(sequence) = truncate_to {
            match log_fork::plan(sequence, ledger, &self.log).await {
                Ok(()) => self.restart_reason = Some(StopReason::TruncateFork),
                Err(error) => {
                    let problem = format!(
                        "the log has forked and must be truncated, but the truncation point could \
                         not be saved: {error}"
                    );
                    signals.fatal_error.send_replace(Some(problem));
                }
            }
        } else {
            self.restart_reason = Some(StopReason::DiskWasFull);
        }
    }

    /// Whether the engine has stopped because the process must restart, rather than by a failure.
    pub(super) fn wants_restart(&self) -> bool {
        self.restart_reason.is_some()
            || self.databases.is_disk_full.load(Ordering::SeqCst) && self.databases.space.has_reserve()
    }

    /// Transfers the leadership, so that nobody waits for an election when this process ends.
    pub(super) async fn transfer_leadership(&self) {
        if self.services.contact.view.quorum().majority() > 1 {
            self.services.contact.consensus.retire().await;
        }
    }

    /// Stops counting votes and accepting new work.
    pub(super) fn halt(&self) {
        self.tasks.shutdown.send_replace(true);
    }

    /// A weak reference that stays alive as long as anything has the engine's ledger open.
    pub(super) fn directory(&self) -> Weak<DataDir> {
        Arc::downgrade(&self.databases.data_dir)
    }

    /// Stops all parts, and closes the databases.
    pub(super) async fn close(mut self) -> Result<StopReason, Error> {
        self.halt();
        let problem = self.signals.fatal_error.borrow().clone();
        if let Some(problem) = &problem {
            error!(problem, epoch = self.epoch(), "stopping");
        }
        self.services.contact.consensus.shutdown().await;
        self.tasks.join_set.shutdown().await;
        self.services.contact.peers.close();
        let (space, is_disk_full) =
            (self.databases.space.clone(), self.databases.is_disk_full.load(Ordering::SeqCst));
        let close_result = self.databases.close().await;
        if is_disk_full && space.has_reserve() {
            warn!("the disk is full: restarting with the reserved disk space");
            return Ok(StopReason::DiskWasFull);
        }
        close_result?;
        problem.map_or(Ok(self.restart_reason.unwrap_or(StopReason::Asked)), |problem| {
            Err(Error::Fatal(problem))
        })
    }
}

/// The inputs from which an engine's components are started.
struct EngineContext<'a> {
    shared: &'a SharedServerResources,
    config: &'a Config,
    trust: &'a Arc<fairpost_proto::trust::Trust>,
    /// This member's index in the view.
    index: u16,
    databases: &'a Databases,
    signals: &'a StopSignals,
}
