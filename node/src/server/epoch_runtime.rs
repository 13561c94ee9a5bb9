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
    pub(super) serving: Arc<GrpcServicesOfEpoch>,
    pub(super) own: LocalStatus,
    pub(super) since: Instant,
    index: u16,
    verdicts: Verdicts,
    /// Whether probes, metrics and the service manager describe this engine.
    is_current: Arc<AtomicBool>,
    pub(super) disks: Databases,
    log: consensus::LogStore,
    tasks: Tasks,
    signals: Signals,
    /// Why it has ended by itself without a failure.
    restart: Option<StopReason>,
}

/// By what the parts of an engine end it.
struct Signals {
    fatal: watch::Sender<Option<String>>,
    /// The entry to which the log must be truncated.
    truncates: watch::Sender<Option<u64>>,
    begins_era: watch::Sender<bool>,
    lacks_room: watch::Sender<bool>,
}

/// An engine's tasks. They set its gauges, and not those of whichever engine is current.
struct Tasks {
    all: JoinSet<()>,
    gauges: Gauges,
    halt: watch::Sender<bool>,
    fatal: watch::Sender<Option<String>>,
}

impl Tasks {
    fn halted(&self) -> watch::Receiver<bool> {
        self.halt.subscribe()
    }

    fn spawn(&mut self, work: impl Future<Output = ()> + Send + 'static) {
        self.all.spawn(self.gauges.scope(work));
    }

    /// The engine fails if this does.
    fn spawn_vital<E: std::fmt::Display>(
        &mut self,
        what: &'static str,
        work: impl Future<Output = Result<(), E>> + Send + 'static,
    ) {
        let fatal = self.fatal.clone();
        self.spawn(async move {
            if let Err(error) = work.await {
                fatal.send_replace(Some(format!("{what}: {error}")));
            }
        });
    }
}

impl EpochRuntime {
    /// Starts the epoch with this configuration. `passphrase` unlocks a newly created key share.
    pub(super) async fn start(
        host: &SharedServerResources,
        config: Config,
        passphrase: Option<Passphrase>,
    ) -> Result<Self, Error> {
        let gauges = Gauges::default();
        gauges.scope(Box::pin(Self::assemble(host, config, passphrase, gauges.clone()))).await
    }

    async fn assemble(
        host: &SharedServerResources,
        config: Config,
        passphrase: Option<Passphrase>,
        gauges: Gauges,
    ) -> Result<Self, Error> {
        describe_metrics();
        let trust = Arc::new(at_own_epoch(&config.data, load_trust(&config, Some(&host.history.trust()))?)?);
        host.history.learn_own_epoch(&trust);
        let view = trust.view();
        let found = view.parameters().feature_level;
        FeatureLevel::new(found).ok_or(Error::Level { found })?;
        let (index, _) = load_identity(&config, view.members(), &config.trust)?;
        let share = load_share(&config, view, &CeremonyFilePaths::new(&config))?;
        if let Some(passphrase) = passphrase.filter(|_| share.held() == KeyShareAvailability::Locked) {
            share.unlock(Some(&passphrase))?;
        }
        keys::expect_data(&config, share.as_ref())?;

        let (fatal, truncates, begins_era, lacks_room) = Default::default();
        let signals = Signals { fatal, truncates, begins_era, lacks_room };
        let mut tasks = Tasks {
            all: JoinSet::new(),
            gauges,
            halt: watch::Sender::default(),
            fatal: signals.fatal.clone(),
        };
        let disks = Databases::open(&config, view, host, &signals.fatal).await?;
        disks.ledger.tenure().revocations().set_authorities(&trust);
        let setting =
            Setting { host, config: &config, trust: &trust, index, disks: &disks, signals: &signals };
        let core = Box::pin(start_raft_and_signer::start(&setting, share, &mut tasks)).await?;
        let (log, is_current) = (core.log.clone(), Arc::<AtomicBool>::default());
        let (serving, own, verdicts) = grpc_services::start(&setting, core, &is_current, &mut tasks)?;
        let (serving, since) = (Arc::new(serving), Instant::now());
        Ok(Self {
            config,
            serving,
            own,
            since,
            index,
            verdicts,
            is_current,
            disks,
            log,
            tasks,
            signals,
            restart: None,
        })
    }

    pub(super) fn epoch(&self) -> u32 {
        self.serving.epoch()
    }

    pub(super) fn is_current(&self) -> bool {
        self.is_current.load(Ordering::Relaxed)
    }

    /// Sets whether probes, metrics and the service manager describe this engine.
    pub(super) fn set_current(&self, host: &SharedServerResources, is_current: bool) {
        self.is_current.store(is_current, Ordering::Relaxed);
        if is_current {
            host.shown.metrics().show(&self.tasks.gauges);
            host.shown.is(Lifecycle::Running(Box::new(RunningState::new(
                self.index,
                self.own.clone(),
                self.verdicts.clone(),
            ))));
        }
    }

    /// Returns when the engine cannot continue. Cancel-safe.
    pub(super) async fn ended(&self) {
        let Signals { fatal, truncates, begins_era, lacks_room } = &self.signals;
        let (mut fatal, mut truncates) = (fatal.subscribe(), truncates.subscribe());
        let (mut begins_era, mut lacks_room) = (begins_era.subscribe(), lacks_room.subscribe());
        tokio::select! {
            _ = fatal.wait_for(Option::is_some) => {}
            _ = truncates.wait_for(Option::is_some) => {}
            _ = begins_era.wait_for(|begins| *begins) => {}
            _ = lacks_room.wait_for(|lacks| *lacks) => {}
            () = self.serving.contact.consensus.stopped() => self.signals.fatal.send_modify(|problem| {
                // A disk that failed is the better reason.
                problem.get_or_insert_with(|| RAFT_STOPPED.into());
            }),
        }
    }

    /// After [`Self::ended`]: persists the recovery step that the next start must perform.
    pub(super) async fn prepare_restart(&mut self) {
        let (signals, ledger) = (&self.signals, &self.serving.contact.ledger);
        let truncates = *signals.truncates.borrow();
        if signals.fatal.borrow().is_some() {
            return;
        }
        if *signals.begins_era.borrow() {
            self.restart = Some(StopReason::TruncateFork);
        } else if let Some(to) = truncates {
            match log_fork::plan(to, ledger, &self.log).await {
                Ok(()) => self.restart = Some(StopReason::TruncateFork),
                Err(error) => {
                    let problem = format!(
                        "the log has forked and must be truncated, but the truncation point could \
                         not be saved: {error}"
                    );
                    signals.fatal.send_replace(Some(problem));
                }
            }
        } else {
            self.restart = Some(StopReason::DiskWasFull);
        }
    }

    /// Whether it has ended because the process must restart, and not by a failure.
    pub(super) fn wants_restart(&self) -> bool {
        self.restart.is_some() || self.disks.full.load(Ordering::SeqCst) && self.disks.space.has_reserve()
    }

    /// Transfers the leadership, so that nobody waits for an election when this process ends.
    pub(super) async fn transfer_leadership(&self) {
        if self.serving.contact.view.quorum().majority() > 1 {
            self.serving.contact.consensus.retire().await;
        }
    }

    /// Stops counting votes and accepting new work.
    pub(super) fn halt(&self) {
        self.tasks.halt.send_replace(true);
    }

    /// A weak reference that stays alive as long as anything has the engine's ledger open.
    pub(super) fn directory(&self) -> Weak<DataDir> {
        Arc::downgrade(&self.disks.folder)
    }

    /// Stops all parts, and closes the databases.
    pub(super) async fn close(mut self) -> Result<StopReason, Error> {
        self.halt();
        let problem = self.signals.fatal.borrow().clone();
        if let Some(problem) = &problem {
            error!(problem, epoch = self.epoch(), "stopping");
        }
        self.serving.contact.consensus.shutdown().await;
        self.tasks.all.shutdown().await;
        self.serving.contact.peers.close();
        let (space, full) = (self.disks.space.clone(), self.disks.full.load(Ordering::SeqCst));
        let closed = self.disks.close().await;
        if full && space.has_reserve() {
            warn!("the disk is full: restarting with the reserved disk space");
            return Ok(StopReason::DiskWasFull);
        }
        closed?;
        problem.map_or(Ok(self.restart.unwrap_or(StopReason::Asked)), |problem| Err(Error::Fatal(problem)))
    }
}

/// What the parts of an engine are started from.
struct Setting<'a> {
    host: &'a SharedServerResources,
    config: &'a Config,
    trust: &'a Arc<fairpost_proto::trust::Trust>,
    /// This member's index in the view.
    index: u16,
    disks: &'a Databases,
    signals: &'a Signals,
}
