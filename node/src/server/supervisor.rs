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
use super::{DRAIN, Error, StopReason};
use crate::api::auth::Authenticator;
use crate::api::epoch_routing::PendingEpoch;
use crate::config::Config;
use crate::history_replication::OpenDatabases;
use crate::keys::Passphrase;
use crate::reconfiguration::directory_layout::LaterEpochs;
use crate::reconfiguration::epoch_files::EpochFilePaths;
use crate::reconfiguration::joining::{self, JoinStage, JoiningServer};
use crate::reconfiguration::{directory_layout, gradual_file_deletion};
use crate::telemetry::Lifecycle;

/// How long the last answers may take to go out. Some calls never end by themselves, such as a watch of the health.
const CLOSE: Duration = Duration::from_secs(1);
/// How often the supervisor checks for due work while there is more than one epoch.
const TICK: Duration = Duration::from_millis(250);
/// How long the previous epoch may remain the current one while the new one is not ready.
const PROMOTION: Duration = Duration::from_secs(5);
/// How long to wait before an epoch that has failed is started again.
const RETRY: Duration = Duration::from_secs(10);
const FAILURES: &str = "fairpost_next_server_ends_total";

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
    Due(Instant),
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

    /// Returns when its engine has ended, or what it was waiting for is there.
    async fn changed(&self) {
        match &self.state {
            EpochState::Running(engine) => engine.ended().await,
            EpochState::Pending(waiting) => drop(waiting.done.subscribe().wait_for(|done| *done).await),
            EpochState::Due(_) | EpochState::Retired => pending().await,
        }
    }
}

pub(super) struct Supervisor {
    pub(super) host: SharedServerResources,
    /// By epoch. The member's first has the key 0, whichever epoch it is.
    pub(super) slots: BTreeMap<u32, SupervisedEpoch>,
}

impl Supervisor {
    pub(super) fn new(host: SharedServerResources) -> Self {
        describe_counter!(
            FAILURES,
            "How often an epoch other than the current one has failed, or failed to start."
        );
        counter!(FAILURES).increment(0);
        Self { host, slots: BTreeMap::new() }
    }

    pub(super) async fn run(mut self, mut stop: BoxFuture<'static, ()>) -> Result<StopReason, Error> {
        self.find_first()?;
        let mut search_again = self.find_later();
        if self.slots.is_empty() {
            return Err(Error::Fatal(
                "this server's first cluster configuration (epoch) has been shut down permanently, and its \
                 data directory has no later one that can be read"
                    .into(),
            ));
        }
        // Before anything is served: connections wait meanwhile, where calls would be refused.
        self.start_due().await?;
        self.follow_trust();
        self.note_destroyed_shares()?;
        self.host.scrubber.report().await;
        let (halt, mut tasks) = (watch::Sender::new(false), JoinSet::new());
        let mut serving = tokio::spawn(self.host.serve(&halt.subscribe(), &mut tasks)?);
        tasks.spawn(gradual_file_deletion::empty(self.host.config().data.clone()));
        let mut storage = tokio::spawn(self.host.scrubber.clone().run());
        let rejoiner = rejoin::Rejoiner {
            succession: Arc::clone(&self.host.succession),
            engines: self.host.engines.clone(),
            history: self.host.history.clone(),
            conditions: self.host.conditions.clone(),
        };
        tasks.spawn(rejoiner.run());
        tasks.spawn(self.host.history.clone().follow_retention_time());
        let (config, cluster) = (self.host.config(), self.host.history.trust().cluster());
        info!(name = config.name, address = %config.listen, %cluster, "serving");
        self.host.manager.ready();

        let (succession, mut newest) = (Arc::clone(&self.host.succession), self.host.newest.clone());
        let ended = loop {
            let has_several = self.slots.len() > 1;
            let changed = tokio::select! {
                () = &mut stop => break self.drain().await,
                served = &mut serving => break Err(match served {
                    Ok(Err(error)) => error.into(),
                    _ => Error::Fatal("the gRPC server has ended".into()),
                }),
                _ = &mut storage => break Ok(StopReason::ReplaceDatabase),
                key = self.changed() => Some(key),
                () = succession.changed.notified() => {
                    search_again = self.find_later();
                    None
                }
                () = &mut search_again => {
                    search_again = self.find_later();
                    None
                }
                _ = newest.changed() => None,
                () = sleep(TICK), if has_several => None,
            };
            match Box::pin(self.step(changed)).await {
                Ok(true) => {}
                ended => break ended.map(|_| StopReason::Asked),
            }
        };
        self.host.shown.is(Lifecycle::Stopping);
        storage.abort();
        self.engines().for_each(EpochRuntime::halt);
        halt.send_replace(true);
        if !serving.is_finished() && timeout(CLOSE, &mut serving).await.is_err() {
            info!("shutting down: closing the gRPC calls that are still open");
            serving.abort();
        }
        Box::pin(self.close(ended)).await
    }

    /// The key of the first slot that needs attention. There is always a slot.
    async fn changed(&self) -> u32 {
        select_all(self.slots.iter().map(|(key, slot)| Box::pin(slot.changed().map(|()| *key)))).await.0
    }

    pub(super) fn engines(&self) -> impl DoubleEndedIterator<Item = &EpochRuntime> {
        self.slots.values().filter_map(SupervisedEpoch::engine)
    }

    /// Does what is due; `changed` is the slot that has woken it. Returns whether the process goes on.
    async fn step(&mut self, changed: Option<u32>) -> Result<bool, Error> {
        let is_newest = changed.is_some_and(|key| self.is_vital(key));
        if let Some((key, slot)) = changed.and_then(|key| Some((key, self.slots.get_mut(&key)?))) {
            if let EpochState::Running(engine) = &mut slot.state {
                engine.prepare_restart().await;
                if is_newest || engine.wants_restart() {
                    return Ok(false);
                }
                counter!(FAILURES).increment(1);
                self.stop_engine(key, EpochState::Due(Instant::now() + RETRY)).await;
            } else {
                let joining = self.host.engines.pending().and_then(|pending| pending.joining);
                self.start(key, joining.and_then(|joining| joining.take_passphrase())).await?;
            }
        }
        self.start_due().await?;
        self.follow_trust();
        self.promote();
        if let Err(error) = Box::pin(self.retire_oldest()).await {
            warn!(%error, "failed to shut down and delete a previous cluster configuration (epoch)");
        }
        Ok(true)
    }

    /// Whether the process can't go on without this slot: no later epoch has begun here.
    fn is_vital(&self, key: u32) -> bool {
        self.slots.iter().rfind(|(_, slot)| slot.has_begun()).is_some_and(|(newest, _)| *newest == key)
    }

    fn find_first(&mut self) -> Result<(), Error> {
        let config = self.host.config().clone();
        let ports = directory_layout::former_ports(&config.data)
            .into_iter()
            .map(|port| SocketAddr::new(config.listen.ip(), port));
        for address in ports.chain(config.former_listen.iter().copied()) {
            self.listen_as_before(address);
        }
        let files = EpochFilePaths::new(&config.data);
        let epoch = files.own(&self.host.history.trust())?.map_or(0, |own| own.trust.view().epoch());
        // Nothing is left of it, unless a crash has come between.
        if !files.is_archived() || directory_layout::has_databases(&config.data) {
            self.add(0, epoch, config, None);
        }
        Ok(())
    }

    /// Listens at a former address. If its port is in use, the member starts without it.
    fn listen_as_before(&self, address: SocketAddr) {
        if let Err(error) = self.host.listen(address) {
            warn!(%error, "cannot listen on a former address: clients with an old trust file will not find this \
                server");
        }
    }

    /// Brings the slots into line with the directories of later epochs. After a read error it keeps the epochs that it
    /// knows, and the returned future completes when the next attempt is due.
    fn find_later(&mut self) -> BoxFuture<'static, ()> {
        let LaterEpochs { found, error } = LaterEpochs::read(&self.host.config().data);
        let pending = self.host.engines.pending().and_then(|pending| pending.joining);
        let known = self.slots.len();
        self.slots.retain(|key, slot| {
            let is_same = |joining: &JoiningServer| {
                joining::change_of(&slot.config) == Some(joining.change().change().digest())
            };
            let is_pending = matches!(slot.state, EpochState::Pending(_));
            let is_there = error.is_some() || found.iter().any(|(epoch, _)| epoch == key);
            slot.has_begun() || is_there && is_pending && pending.as_ref().is_some_and(is_same)
        });
        if self.slots.len() < known {
            self.set_pending(None);
        }
        for (epoch, directory) in found {
            if self.slots.contains_key(&epoch) {
                continue;
            }
            let before = self.slots.range(..epoch).next_back().map(|(_, slot)| &slot.config);
            let share = &before.unwrap_or(self.host.config()).share;
            match self.host.succession.config_of(&directory, &self.host.history.trust(), share) {
                Ok(config) => self.add(epoch, epoch, config, Some(directory)),
                Err(error) => {
                    error!(epoch, %error, "skipping one of this server's cluster configurations, because its \
                        settings cannot be loaded")
                }
            }
        }
        let Some(error) = error else { return std::future::pending().boxed() };
        error!(%error, "cannot list all of this server's epochs; keeping the known ones, and trying again");
        sleep(RETRY).boxed()
    }

    fn add(&mut self, key: u32, epoch: u32, config: Config, directory: Option<PathBuf>) {
        self.host.history.add_archive(&config.data, epoch);
        let state = if EpochFilePaths::new(&config.data).needs_engine() {
            EpochState::Due(Instant::now())
        } else {
            self.listen_as_before(config.listen);
            EpochState::Retired
        };
        self.slots.insert(key, SupervisedEpoch { epoch, config, directory, state });
    }

    /// The newest first: it is what clients wait for.
    async fn start_due(&mut self) -> Result<(), Error> {
        let is_due =
            |slot: &SupervisedEpoch| matches!(slot.state, EpochState::Due(time) if time <= Instant::now());
        let due: Vec<u32> =
            self.slots.iter().rev().filter(|(_, slot)| is_due(slot)).map(|(key, _)| *key).collect();
        for key in due {
            self.start(key, None).await?;
        }
        Ok(())
    }

    async fn start(&mut self, key: u32, passphrase: Option<Passphrase>) -> Result<(), Error> {
        let Some(slot) = self.slots.get(&key) else { return Ok(()) };
        let (was_pending, config) = (matches!(slot.state, EpochState::Pending(_)), slot.config.clone());
        let state = match Box::pin(self.open(config, passphrase)).await {
            Ok(state) => state,
            Err(error) if self.is_vital(key) => return Err(error),
            Err(error) => {
                error!(%error, "the Raft group of a previous or upcoming cluster configuration (epoch) failed to \
                    start");
                counter!(FAILURES).increment(1);
                EpochState::Due(Instant::now() + RETRY)
            }
        };
        match &state {
            EpochState::Pending(pending) => self.set_pending(Some(pending.clone())),
            _ if was_pending => self.set_pending(None),
            _ => {}
        }
        if let Some(slot) = self.slots.get_mut(&key) {
            slot.state = state;
            slot.epoch = slot.engine().map_or(slot.epoch, EpochRuntime::epoch);
        }
        self.promote();
        Ok(())
    }

    async fn open(&self, config: Config, passphrase: Option<Passphrase>) -> Result<EpochState, Error> {
        let host = &self.host;
        host.listen(config.listen)?;
        let (gate, joining, waits) = match joining::due(&config)? {
            JoinStage::Nothing => {
                let engine = Box::pin(EpochRuntime::start(host, config, passphrase)).await?;
                self.publish(&engine);
                return Ok(EpochState::Running(Box::new(engine)));
            }
            JoinStage::Change(_) => (
                host.gate.clone(),
                None,
                "waiting for the reconfiguration that adds this server: run `fairpostctl change apply`",
            ),
            JoinStage::Epoch(trust, change) => (
                Authenticator::of_change(trust.view(), change.change().next()),
                Some(JoiningServer::new(&config, trust, change, Arc::clone(&host.succession.identity))?),
                "waiting for the next epoch (cluster configuration): start it with `fairpostctl change apply`",
            ),
        };
        info!(waits);
        if config.data == host.config().data {
            host.shown.is(Lifecycle::Ceremony);
            host.manager.status(waits);
        }
        Ok(EpochState::Pending(PendingEpoch {
            port: config.listen.port(),
            gate,
            joining,
            done: watch::Sender::default(),
        }))
    }

    fn publish(&self, engine: &EpochRuntime) {
        let (host, serving) = (&self.host, &engine.serving);
        host.history.learn(&Arc::clone(&serving.member.newest.borrow()));
        serving.gate.admit(serving.contact.view.members(), host.history.trust().view());
        host.history.add_engine(OpenDatabases {
            name: engine.config.name.clone(),
            view: Arc::clone(&serving.contact.view),
            ledger: serving.contact.ledger.clone(),
            log: engine.disks.log.clone(),
            raft: serving.contact.consensus.clone(),
            voted_at_start: serving.contact.witness.voted().unwrap_or(u64::MAX),
            witness: serving.contact.witness.clone(),
            copies: serving.audit.copies.clone(),
            hand_over: serving.member.hand_over.clone(),
            files: serving.member.ending.files.clone(),
        });
        host.engines.add(Arc::clone(serving));
    }

    fn set_pending(&self, pending: Option<PendingEpoch>) {
        *self.host.succession.joining.lock() = pending.as_ref().and_then(|pending| pending.joining.clone());
        self.host.engines.set_pending(pending);
    }

    /// Learns the newest view, and authorizes its operators, and no others, on every engine.
    fn follow_trust(&self) {
        for engine in self.engines() {
            self.host.history.learn(&Arc::clone(&engine.serving.member.newest.borrow()));
        }
        let trust = self.host.history.trust();
        let before = trust.view().epoch().checked_sub(1).and_then(|before| trust.view_of(before));
        let mut members = [trust.view().members(), before.map_or(&[], |view| view.members())].concat();
        for engine in self.engines() {
            let own = engine.serving.contact.view.members();
            engine.serving.gate.admit(own, trust.view());
            members.extend_from_slice(own);
        }
        if let Some(joining) = self.host.engines.pending().and_then(|pending| pending.joining) {
            members.extend_from_slice(joining.change().change().next().members());
        }
        self.host.gate.admit(&members, trust.view());
    }

    /// All members begin an epoch at once, so the one before stands for it until it has elected its leader.
    fn promote(&self) {
        let Some(newest) = self.engines().next_back().filter(|newest| !newest.is_current()) else { return };
        let current = self.engines().find(|engine| engine.is_current());
        if current.is_none() || newest.own.health.not_ready().is_none() || newest.since.elapsed() > PROMOTION
        {
            current.inspect(|current| current.set_current(&self.host, false));
            newest.set_current(&self.host, true);
        }
    }

    /// Stops one engine while the others keep serving. Returns once its files are closed, or after a timeout.
    pub(super) async fn stop_engine(&mut self, key: u32, next: EpochState) {
        let before = self.slots.get_mut(&key).map(|slot| std::mem::replace(&mut slot.state, next));
        let Some(EpochState::Running(engine)) = before else { return };
        let (epoch, directory) = (engine.epoch(), engine.directory());
        engine.set_current(&self.host, false);
        self.promote();
        self.host.engines.remove(epoch);
        self.host.history.remove_engine(epoch);
        if let Err(error) = Box::pin(engine.close()).await {
            error!(epoch, %error, "the Raft group of a previous or upcoming cluster configuration (epoch) has failed");
        }
        let closed = async {
            while directory.strong_count() > 0 {
                sleep(TICK / 10).await;
            }
        };
        if timeout(DRAIN, closed).await.is_err() {
            warn!(epoch, "the databases of a stopped cluster configuration (epoch) are still in use");
        }
    }

    /// Lets requests that are under way finish, under another leader.
    async fn drain(&self) -> Result<StopReason, Error> {
        info!("shutdown requested");
        self.host.drain.stop();
        let finished = async {
            tokio::join!(
                join_all(self.engines().map(EpochRuntime::transfer_leadership)),
                self.host.admission.finish()
            )
        };
        if timeout(DRAIN, finished).await.is_err() {
            info!("dropping the requests that are still in flight");
        }
        Ok(StopReason::Asked)
    }

    /// Closes all engines. An engine's own reason for stopping overrides `StopReason::Asked`.
    async fn close(mut self, mut ended: Result<StopReason, Error>) -> Result<StopReason, Error> {
        let vital = self.slots.keys().copied().find(|key| self.is_vital(*key));
        for (key, slot) in std::mem::take(&mut self.slots) {
            let EpochState::Running(engine) = slot.state else { continue };
            match Box::pin(engine.close()).await {
                Err(error) if Some(key) != vital => {
                    error!(%error, "the Raft group of a previous or upcoming cluster configuration (epoch) has failed")
                }
                closed if matches!(ended, Ok(StopReason::Asked)) || closed.is_err() => ended = closed,
                _ => {}
            }
        }
        if let Some(store) = self.host.history.store() {
            let flushed = tokio::task::spawn_blocking(move || store.database().flush_logs()).await;
            if let Ok(Err(error)) = flushed {
                error!(%error, "cannot flush the history before stopping");
            }
        }
        info!("stopped");
        ended
    }
}
