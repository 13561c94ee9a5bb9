//! Starts an engine for each of a member's epochs that needs one, and stops them.
//!
//! # Guarantees
//!
//! - Probes, metrics and the service manager describe the newest epoch, from when it is ready.
//! - Only a failure of the newest epoch that has begun ends the process (e2e test `a_damaged_old_epoch_stops_nothing`).
//!
//! # Engines
//!
//! Each engine has its own Raft group, ledger, witness database and key share, and stops when its epoch retires. All
//! engines share the listener, admission control and memory.

mod rejoin;

use std::collections::BTreeMap;
use std::future::pending;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::{BoxFuture, FutureExt as _, join_all, select_all};
use metrics::{counter, describe_counter};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::{error, info, warn};

use super::epoch_runtime::EpochRuntime;
use super::shared_resources::SharedServerResources;
use super::{DRAIN_TIMEOUT, Error, StopReason};
use crate::api::epoch_routing::PendingEpoch;
use crate::config::Config;
use crate::history_replication::OpenDatabases;
use crate::keys::Passphrase;
use crate::members::auth::Authenticator;
use crate::reconfiguration::directory_layout::LaterEpochs;
use crate::reconfiguration::epoch_files::EpochFilePaths;
use crate::reconfiguration::joining::{self, JoinStage, JoiningServer};
use crate::reconfiguration::{directory_layout, gradual_file_deletion};
use crate::telemetry::Lifecycle;

/// How long the last responses may take to be sent. Some calls, such as a health watch, never end by themselves.
const SERVER_CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// How often the supervisor checks for due work while there is more than one epoch.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long the previous epoch may remain the current one while the new one is not ready.
const PROMOTION_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait before an epoch that has failed is started again.
const RETRY_DELAY: Duration = Duration::from_secs(10);
const FAILURES_METRIC: &str = "fairpost_next_server_ends_total";

/// One epoch of this member.
pub(super) struct SupervisedEpoch {
    /// 0 for a member that has not joined yet.
    pub(super) epoch: u32,
    pub(super) config: Config,
    /// None for the member's first epoch.
    pub(super) directory: Option<PathBuf>,
    pub(super) state: EpochState,
}

pub(super) enum EpochState {
    /// To be started at this time.
    Scheduled(Instant),
    Pending(PendingEpoch),
    Running(Box<EpochRuntime>),
    /// It needs no engine any more.
    Retired,
}

impl SupervisedEpoch {
    pub(super) fn engine(&self) -> Option<&EpochRuntime> {
        if let EpochState::Running(engine) = &self.state { Some(engine) } else { None }
    }

    pub(super) fn has_begun(&self) -> bool {
        self.directory.is_none() || self.config.trust.exists()
    }

    /// Returns when the epoch's engine has stopped, or when a pending epoch has the files that it needs to start.
    async fn changed(&self) {
        match &self.state {
            EpochState::Running(engine) => engine.wait_for_stop().await,
            EpochState::Pending(pending_epoch) => {
                drop(pending_epoch.done.subscribe().wait_for(|done| *done).await)
            }
            EpochState::Scheduled(_) | EpochState::Retired => pending().await,
        }
    }
}

pub(super) struct Supervisor {
    pub(super) shared: SharedServerResources,
    /// By epoch. The member's first has the key 0, whichever epoch it is.
    pub(super) epochs: BTreeMap<u32, SupervisedEpoch>,
}

impl Supervisor {
    pub(super) fn new(shared: SharedServerResources) -> Self {
        describe_counter!(
            FAILURES_METRIC,
            "How often an epoch other than the current one has failed, or failed to start."
        );
        counter!(FAILURES_METRIC).increment(0);
        Self { shared, epochs: BTreeMap::new() }
    }

    pub(super) async fn run(mut self, mut stop: BoxFuture<'static, ()>) -> Result<StopReason, Error> {
        self.add_first_epoch()?;
        let mut rescan_timer = self.scan_later_epochs();
        if self.epochs.is_empty() {
            return Err(Error::Fatal(
                "this server's first cluster configuration (epoch) has been shut down permanently, and its \
                 data directory has no later one that can be read"
                    .into(),
            ));
        }
        // Start the engines before serving: connections then wait in the backlog, instead of having their calls
        // rejected.
        self.start_scheduled_epochs().await?;
        self.update_authorized_callers();
        self.shared.scrubber.report().await;
        let shutdown = watch::Sender::new(false);
        let mut tasks = JoinSet::new();
        let mut server_task = tokio::spawn(self.shared.serve(&shutdown.subscribe(), &mut tasks)?);
        tasks.spawn(gradual_file_deletion::empty(self.shared.config().data.clone()));
        let mut scrub_task = tokio::spawn(self.shared.scrubber.clone().run());
        let rejoiner = rejoin::Rejoiner {
            member_state: Arc::clone(&self.shared.member_state),
            engines: self.shared.engines.clone(),
            history: self.shared.history.clone(),
            conditions: self.shared.conditions.clone(),
        };
        tasks.spawn(rejoiner.run());
        tasks.spawn(self.shared.history.clone().follow_retention_time());
        let (config, cluster) = (self.shared.config(), self.shared.history.trust().cluster());
        info!(name = config.name, address = %config.listen, %cluster, "serving");
        self.shared.systemd.ready();

        let member_state = Arc::clone(&self.shared.member_state);
        let mut newest_trust = self.shared.newest_trust.clone();
        let stop_result = loop {
            let has_several_epochs = self.epochs.len() > 1;
            let changed_key = tokio::select! {
                () = &mut stop => break self.drain().await,
                server_result = &mut server_task => break Err(match server_result {
                    Ok(Err(error)) => error.into(),
                    _ => Error::Fatal("the gRPC server has ended".into()),
                }),
                _ = &mut scrub_task => break Ok(StopReason::ReplaceDatabase),
                key = self.next_changed_epoch() => Some(key),
                () = member_state.changed.notified() => {
                    rescan_timer = self.scan_later_epochs();
                    None
                }
                () = &mut rescan_timer => {
                    rescan_timer = self.scan_later_epochs();
                    None
                }
                _ = newest_trust.changed() => None,
                () = sleep(POLL_INTERVAL), if has_several_epochs => None,
            };
            match Box::pin(self.step(changed_key)).await {
                Ok(true) => {}
                stop_result => break stop_result.map(|_| StopReason::Asked),
            }
        };
        self.shared.telemetry.set_lifecycle(Lifecycle::Stopping);
        scrub_task.abort();
        self.engines().for_each(EpochRuntime::halt);
        shutdown.send_replace(true);
        if !server_task.is_finished() && timeout(SERVER_CLOSE_TIMEOUT, &mut server_task).await.is_err() {
            info!("shutting down: closing the gRPC calls that are still open");
            server_task.abort();
        }
        Box::pin(self.close(stop_result)).await
    }

    /// Waits until an epoch needs attention, and returns its key. There is always an epoch, as `select_all` requires.
    async fn next_changed_epoch(&self) -> u32 {
        select_all(self.epochs.iter().map(|(key, supervised)| Box::pin(supervised.changed().map(|()| *key))))
            .await
            .0
    }

    pub(super) fn engines(&self) -> impl DoubleEndedIterator<Item = &EpochRuntime> {
        self.epochs.values().filter_map(SupervisedEpoch::engine)
    }

    /// Handles the epoch that has changed, if any, then starts and retires epochs. Returns whether the process
    /// continues.
    async fn step(&mut self, changed_key: Option<u32>) -> Result<bool, Error> {
        let is_newest = changed_key.is_some_and(|key| self.is_newest_begun(key));
        if let Some((key, supervised)) = changed_key.and_then(|key| Some((key, self.epochs.get_mut(&key)?))) {
            if let EpochState::Running(engine) = &mut supervised.state {
                engine.prepare_restart().await;
                if is_newest || engine.wants_restart() {
                    return Ok(false);
                }
                counter!(FAILURES_METRIC).increment(1);
                self.stop_engine(key, EpochState::Scheduled(Instant::now() + RETRY_DELAY)).await;
            } else {
                let joining = self.shared.engines.pending().and_then(|pending| pending.joining);
                self.start_epoch(key, joining.and_then(|joining| joining.take_passphrase())).await?;
            }
        }
        self.start_scheduled_epochs().await?;
        self.update_authorized_callers();
        self.promote_newest_engine();
        if let Err(error) = Box::pin(self.retire_oldest()).await {
            warn!(%error, "failed to shut down and delete a previous cluster configuration (epoch)");
        }
        Ok(true)
    }

    /// Whether this is the newest epoch that has begun here, without which the process cannot continue.
    fn is_newest_begun(&self, key: u32) -> bool {
        self.epochs
            .iter()
            .rfind(|(_, supervised)| supervised.has_begun())
            .is_some_and(|(newest, _)| *newest == key)
    }

    fn add_first_epoch(&mut self) -> Result<(), Error> {
        let config = self.shared.config().clone();
        let ports = directory_layout::former_ports(&config.data)
            .into_iter()
            .map(|port| SocketAddr::new(config.listen.ip(), port));
        for address in ports.chain(config.former_listen.iter().copied()) {
            self.listen_on_former_address(address);
        }
        let files = EpochFilePaths::new(&config.data);
        let epoch = files
            .signed_config(&self.shared.history.trust())?
            .map_or(0, |signed_config| signed_config.trust.view().epoch());
        // An archived epoch still has databases only if a crash has interrupted their deletion.
        if !files.is_archived() || directory_layout::has_databases(&config.data) {
            self.add_epoch(0, epoch, config, None);
        }
        Ok(())
    }

    /// Listens at a former address. If its port is in use, the member starts without it.
    fn listen_on_former_address(&self, address: SocketAddr) {
        if let Err(error) = self.shared.listen(address) {
            warn!(%error, "cannot listen on a former address: clients with an old trust file will not find this \
                server");
        }
    }

    /// Updates the supervised epochs from the directories of later epochs. After a read error it keeps the epochs that
    /// it knows, and the returned future completes when the next attempt is due.
    fn scan_later_epochs(&mut self) -> BoxFuture<'static, ()> {
        let LaterEpochs { found: directories, error } = LaterEpochs::read(&self.shared.config().data);
        let joining_server = self.shared.engines.pending().and_then(|pending| pending.joining);
        let previous_count = self.epochs.len();
        self.epochs.retain(|key, supervised| {
            let is_same_change = |joining: &JoiningServer| {
                joining::change_of(&supervised.config) == Some(joining.change().change().digest())
            };
            let is_pending = matches!(supervised.state, EpochState::Pending(_));
            let may_be_on_disk = error.is_some() || directories.iter().any(|(epoch, _)| epoch == key);
            supervised.has_begun()
                || may_be_on_disk && is_pending && joining_server.as_ref().is_some_and(is_same_change)
        });
        if self.epochs.len() < previous_count {
            self.set_pending(None);
        }
        for (epoch, directory) in directories {
            if self.epochs.contains_key(&epoch) {
                continue;
            }
            let previous_config =
                self.epochs.range(..epoch).next_back().map(|(_, supervised)| &supervised.config);
            let share = &previous_config.unwrap_or(self.shared.config()).share;
            match self.shared.member_state.config_of(&directory, &self.shared.history.trust(), share) {
                Ok(config) => self.add_epoch(epoch, epoch, config, Some(directory)),
                Err(error) => {
                    error!(epoch, %error, "skipping one of this server's cluster configurations, because its \
                        settings cannot be loaded")
                }
            }
        }
        let Some(error) = error else { return std::future::pending().boxed() };
        error!(%error, "cannot list all of this server's epochs; keeping the known ones, and trying again");
        sleep(RETRY_DELAY).boxed()
    }

    fn add_epoch(&mut self, key: u32, epoch: u32, config: Config, directory: Option<PathBuf>) {
        let state = if EpochFilePaths::new(&config.data).needs_engine() {
            EpochState::Scheduled(Instant::now())
        } else {
            self.listen_on_former_address(config.listen);
            EpochState::Retired
        };
        self.epochs.insert(key, SupervisedEpoch { epoch, config, directory, state });
    }

    /// Starts the epochs whose scheduled time has come: the newest first, because clients are waiting for it.
    async fn start_scheduled_epochs(&mut self) -> Result<(), Error> {
        let is_due = |supervised: &SupervisedEpoch| {
            matches!(supervised.state, EpochState::Scheduled(time)
                if time <= Instant::now())
        };
        let due_keys: Vec<u32> = self
            .epochs
            .iter()
            .rev()
            .filter(|(_, supervised)| is_due(supervised))
            .map(|(key, _)| *key)
            .collect();
        for key in due_keys {
            self.start_epoch(key, None).await?;
        }
        Ok(())
    }

    async fn start_epoch(&mut self, key: u32, passphrase: Option<Passphrase>) -> Result<(), Error> {
        let Some(supervised) = self.epochs.get(&key) else { return Ok(()) };
        let was_pending = matches!(supervised.state, EpochState::Pending(_));
        let config = supervised.config.clone();
        let state = match Box::pin(self.open_epoch(config, passphrase)).await {
            Ok(state) => state,
            Err(error) if self.is_newest_begun(key) => return Err(error),
            Err(error) => {
                error!(%error, "the Raft group of a previous or upcoming cluster configuration (epoch) failed to \
                    start");
                counter!(FAILURES_METRIC).increment(1);
                EpochState::Scheduled(Instant::now() + RETRY_DELAY)
            }
        };
        match &state {
            EpochState::Pending(pending) => self.set_pending(Some(pending.clone())),
            _ if was_pending => self.set_pending(None),
            _ => {}
        }
        if let Some(supervised) = self.epochs.get_mut(&key) {
            supervised.state = state;
            supervised.epoch = supervised.engine().map_or(supervised.epoch, EpochRuntime::epoch);
        }
        self.promote_newest_engine();
        Ok(())
    }

    async fn open_epoch(&self, config: Config, passphrase: Option<Passphrase>) -> Result<EpochState, Error> {
        let shared = &self.shared;
        shared.listen(config.listen)?;
        let (authenticator, joining, waiting_status) = match joining::due(&config)? {
            JoinStage::Nothing => {
                let engine = Box::pin(EpochRuntime::start(shared, config, passphrase)).await?;
                self.register_engine(&engine);
                return Ok(EpochState::Running(Box::new(engine)));
            }
            JoinStage::Change(_) => (
                shared.authenticator.clone(),
                None,
                "waiting for the reconfiguration that adds this server: run `fairpostctl change apply`",
            ),
            JoinStage::Epoch(trust, change) => (
                Authenticator::of_change(trust.view(), change.change().next()),
                Some(JoiningServer::new(&config, trust, change, Arc::clone(&shared.member_state.identity))?),
                "waiting for the next epoch (cluster configuration): start it with `fairpostctl change apply`",
            ),
        };
        info!(waits = waiting_status);
        if config.data == shared.config().data {
            shared.telemetry.set_lifecycle(Lifecycle::Ceremony);
            shared.systemd.status(waiting_status);
        }
        Ok(EpochState::Pending(PendingEpoch {
            port: config.listen.port(),
            gate: authenticator,
            joining,
            done: watch::Sender::default(),
        }))
    }

    /// Adds a started engine to the history and the routing table, and authorizes its callers.
    fn register_engine(&self, engine: &EpochRuntime) {
        let (shared, services) = (&self.shared, &engine.services);
        shared.history.adopt_trust(&Arc::clone(&services.member.newest.borrow()));
        services.gate.admit(services.contact.view.members(), shared.history.trust().view());
        shared.history.add_engine(OpenDatabases {
            name: engine.config.name.clone(),
            view: Arc::clone(&services.contact.view),
            ledger: services.contact.ledger.clone(),
            log: engine.databases.log.clone(),
            raft: services.contact.consensus.clone(),
            voted_at_start: services.contact.witness.voted().unwrap_or(u64::MAX),
            witness: services.contact.witness.clone(),
            copies: services.audit.copies.clone(),
            hand_over: services.member.hand_over.clone(),
            files: services.member.ending.files.clone(),
        });
        shared.engines.add(Arc::clone(services));
    }

    fn set_pending(&self, pending: Option<PendingEpoch>) {
        *self.shared.member_state.joining.lock() =
            pending.as_ref().and_then(|pending| pending.joining.clone());
        self.shared.engines.set_pending(pending);
    }

    /// Learns the newest view, and authorizes its operators, and no others, on every engine.
    fn update_authorized_callers(&self) {
        for engine in self.engines() {
            self.shared.history.adopt_trust(&Arc::clone(&engine.services.member.newest.borrow()));
        }
        let trust = self.shared.history.trust();
        let previous =
            trust.view().epoch().checked_sub(1).and_then(|previous_epoch| trust.view_of(previous_epoch));
        let mut members = [trust.view().members(), previous.map_or(&[], |view| view.members())].concat();
        for engine in self.engines() {
            let engine_members = engine.services.contact.view.members();
            engine.services.gate.admit(engine_members, trust.view());
            members.extend_from_slice(engine_members);
        }
        if let Some(joining) = self.shared.engines.pending().and_then(|pending| pending.joining) {
            members.extend_from_slice(joining.change().change().next().members());
        }
        self.shared.authenticator.admit(&members, trust.view());
    }

    /// Makes probes and metrics describe the newest engine, once it is ready or after a timeout. All members begin an
    /// epoch at once, so switching before its first election would make them all unready.
    fn promote_newest_engine(&self) {
        let Some(newest) = self.engines().next_back().filter(|newest| !newest.is_current()) else { return };
        let current_engine = self.engines().find(|engine| engine.is_current());
        if current_engine.is_none()
            || newest.local_status.health.not_ready().is_none()
            || newest.started_at.elapsed() > PROMOTION_TIMEOUT
        {
            current_engine.inspect(|current| current.set_current(&self.shared, false));
            newest.set_current(&self.shared, true);
        }
    }

    /// Stops one engine while the others keep serving. Returns once its ledger is closed, or after a timeout.
    pub(super) async fn stop_engine(&mut self, key: u32, next_state: EpochState) {
        let previous_state =
            self.epochs.get_mut(&key).map(|supervised| std::mem::replace(&mut supervised.state, next_state));
        let Some(EpochState::Running(engine)) = previous_state else { return };
        let (epoch, directory) = (engine.epoch(), engine.directory());
        engine.set_current(&self.shared, false);
        self.promote_newest_engine();
        self.shared.engines.remove(epoch);
        self.shared.history.remove_engine(epoch);
        if let Err(error) = Box::pin(engine.close()).await {
            error!(epoch, %error, "the Raft group of a previous or upcoming cluster configuration (epoch) has failed");
        }
        let ledger_closed = async {
            while directory.strong_count() > 0 {
                sleep(POLL_INTERVAL / 10).await;
            }
        };
        if timeout(DRAIN_TIMEOUT, ledger_closed).await.is_err() {
            warn!(epoch, "the databases of a stopped cluster configuration (epoch) are still in use");
        }
    }

    /// Rejects new requests, transfers leadership, and waits for the requests in flight.
    async fn drain(&self) -> Result<StopReason, Error> {
        info!("shutdown requested");
        self.shared.drain.set_stopping();
        let draining = async {
            tokio::join!(
                join_all(self.engines().map(EpochRuntime::transfer_leadership)),
                self.shared.admission.wait_until_idle()
            )
        };
        if timeout(DRAIN_TIMEOUT, draining).await.is_err() {
            info!("dropping the requests that are still in flight");
        }
        Ok(StopReason::Asked)
    }

    /// Closes all engines. An engine's own reason for stopping overrides `StopReason::Asked`.
    async fn close(mut self, mut stop_result: Result<StopReason, Error>) -> Result<StopReason, Error> {
        let newest_key = self.epochs.keys().copied().find(|key| self.is_newest_begun(*key));
        for (key, supervised) in std::mem::take(&mut self.epochs) {
            let EpochState::Running(engine) = supervised.state else { continue };
            match Box::pin(engine.close()).await {
                Err(error) if Some(key) != newest_key => {
                    error!(%error, "the Raft group of a previous or upcoming cluster configuration (epoch) has failed")
                }
                close_result if matches!(stop_result, Ok(StopReason::Asked)) || close_result.is_err() => {
                    stop_result = close_result
                }
                _ => {}
            }
        }
        if let Some(store) = self.shared.history.store() {
            let flush_result = tokio::task::spawn_blocking(move || store.database().flush_logs()).await;
            if let Ok(Err(error)) = flush_result {
                error!(%error, "cannot flush the history before stopping");
            }
        }
        info!("stopped");
        stop_result
    }
}
