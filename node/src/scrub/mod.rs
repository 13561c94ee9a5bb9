//! Finds damage in this server's databases before a request does, reports it, and starts its repair.
//!
//! # Specification
//!
//! A **scrub** reads every open database. It runs after each start, a day after the last one, and on request.
//!
//! | damaged | what happens |
//! |---|---|
//! | history | [`history_replication`](crate::history_replication) replaces the damaged part |
//! | ledger | it is rebuilt from the other members, once they can do without this one (`rebuild`) |
//! | Raft log | it is only reported, because a member without its log cannot vote in that epoch's elections |
//! | witness database | it stays in place, and the server signs nothing until it reads whole again |
//!
//! A Raft log or witness database that does not open gets a [stand-in](Database::open_or_stand_in).
//!
//! # Guarantees
//!
//! - A scrub's memory does not depend on the size of the data, and it rests while the cluster decides mails.
//! - Damage is reported until it is repaired, also after a restart (e2e tests in `damage`).

mod rebuild;
mod report;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fairpost_api::tls::Credentials;
use fairpost_api::v1::StorageStatus;
use fairpost_proto::ids::Timestamp;
use metrics::counter;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, sleep_until};
use tracing::{info, warn};

use crate::history_replication::HistoryReplicator;
use crate::host::background_work::BackgroundThrottle;
use crate::host::conditions::Conditions;
use crate::host::{clock, ticker};
use crate::store::{Database, DatabaseScrub, Error, MemoryBudget, damage};
pub use report::describe;

/// Lets a server join its cluster first.
const FIRST_DELAY: Duration = Duration::from_secs(1);
const INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// The interval while a database is damaged or unreadable. The cause may pass.
const RETRY: Duration = Duration::from_secs(600);
/// The rate on an idle server.
const BYTES_PER_SECOND: f64 = 64e6;
/// How often damage that other readers have found is reported and acted on.
const TICK: Duration = Duration::from_secs(1);

pub struct Options {
    pub name: String,
    /// The member's first data directory.
    pub data: PathBuf,
    pub memory: MemoryBudget,
    pub credentials: Credentials,
    /// Knows the databases of all epochs.
    pub history: HistoryReplicator,
    pub conditions: Conditions,
}

/// Clones share the same state.
#[derive(Clone)]
pub struct Scrubber(Arc<Inner>);

struct Inner {
    options: Options,
    requested: Notify,
    status: Mutex<StorageStatus>,
    /// What the last scrub could not read for another reason than corruption.
    unreadable: Mutex<Vec<Error>>,
    /// The conditions that are set, by subject. Held during a report.
    reported: Mutex<BTreeMap<String, String>>,
}

impl Scrubber {
    pub fn new(options: Options) -> Self {
        let (status, (requested, unreadable, reported)) =
            (Mutex::new(report::stored_status(&options.data)), Default::default());
        Self(Arc::new(Inner { options, requested, status, unreadable, reported }))
    }

    /// Starts a scrub, in place of one that is running. Returns a time before it begins.
    pub fn start(&self) -> Timestamp {
        let now = clock::now();
        self.0.requested.notify_one();
        now
    }

    pub fn status(&self) -> StorageStatus {
        self.0.status.lock().clone()
    }

    /// Also runs the history's tasks. Returns only if the process must restart, to replace a database.
    pub async fn run(self) {
        tokio::select! {
            () = Box::pin(self.0.options.history.clone().run()) => {}
            () = Box::pin(self.scrub_regularly()) => {}
            () = Box::pin(self.watch()) => {}
        }
    }

    /// Those that are written to, the newest epoch first.
    fn databases(&self) -> Vec<Database> {
        let history = &self.0.options.history;
        let running = history.engines().into_iter().rev().flat_map(|engine| engine.databases());
        running.chain(history.store().map(|store| store.database())).collect()
    }

    async fn watch(&self) {
        loop {
            // A database records damage itself, and the next scrub reports any other error.
            let all = self.databases();
            let _ = spawn_blocking(move || all.iter().for_each(|it| drop(it.guard_files()))).await;
            let needs_restart = self.0.options.history.needs_new_store() || self.needs_new_database().await;
            if let Err(error) = self.delete_replaced_copies().await {
                warn!(%error, "failed to delete a damaged database that has been replaced");
            }
            self.report().await;
            if needs_restart {
                warn!("restarting to set a damaged database aside");
                return;
            }
            sleep_until(ticker::next(TICK)).await;
        }
    }

    /// Returns when a stand-in is no longer needed.
    async fn scrub_regularly(&self) {
        let mut last = None::<Instant>;
        loop {
            let scrub = async move {
                sleep(FIRST_DELAY).await;
                let pause = || if self.0.status.lock().problems.is_empty() { INTERVAL } else { RETRY };
                while last.is_some_and(|last| last.elapsed() < pause()) {
                    sleep(RETRY).await;
                }
                let (all, memory) = (self.databases(), self.0.options.memory.clone());
                let is_back = spawn_blocking(move || all.iter().any(|it| it.is_original_back(&memory))).await;
                if is_back.unwrap_or(false) {
                    return true;
                }
                self.scrub_all().await;
                false
            };
            last = tokio::select! {
                is_back = scrub => if is_back { break } else { Some(Instant::now()) },
                () = self.0.requested.notified() => None,
            };
        }
        info!("restarting, because a database that was damaged reads whole again");
    }

    async fn scrub_all(&self) {
        let (began, own) = (clock::now(), self.clone());
        self.0.status.lock().scrubbed_bytes = 0;
        let Ok(databases) = spawn_blocking(move || own.begin()).await else { return };
        let mut unreadable = Vec::new();
        for database in databases {
            let read = async { self.scrub(database?).await };
            // The database has recorded corruption itself.
            unreadable.extend(read.await.err().filter(|error| !matches!(error, Error::Corrupt { .. })));
        }
        *self.0.unreadable.lock() = unreadable;
        self.report().await;
        self.0.status.lock().scrubbed_millis = began.millis();
        // The findings had to be visible before the scrub's end, and only that end makes an epoch count as intact.
        self.report().await;
        let status = self.status();
        counter!(report::SCRUBS).increment(1);
        info!(bytes = status.scrubbed_bytes, problems = status.problems.len(), "scrubbed the databases");
    }

    /// It blocks.
    fn begin(&self) -> Vec<Result<DatabaseScrub, Error>> {
        let (Options { history, memory, .. }, mut all) = (&self.0.options, Vec::new());
        for database in self.databases() {
            // A flush may start a compaction, which stops all writes if it meets the damage.
            if history.check_room().is_ok() && damage::reason(database.path()).is_none() {
                all.extend(database.flush_logs().err().map(Err));
            }
            all.push(Ok(database.scrub()));
        }
        memory.evict_blocks();
        if let Some(store) = history.store() {
            for epoch in store.linked_epochs() {
                match store.scrub_linked_ledger(epoch) {
                    Ok(both) => all.extend(both.into_iter().map(Ok)),
                    Err(error) => all.push(Err(error)),
                }
            }
        }
        all
    }

    async fn scrub(&self, mut database: DatabaseScrub) -> Result<(), Error> {
        let (path, history) = (database.path().to_owned(), self.0.options.history.clone());
        let verdicts = move || history.engines().last().map_or(0, |newest| newest.ledger.state().log.size());
        let (mut pace, findings) = (BackgroundThrottle::new(verdicts), damage::findings(&path));
        loop {
            let began = Instant::now();
            let step = spawn_blocking(move || (database.step(), database)).await;
            let (read, rest) = step.map_err(|error| Error::io(&path, &error.into()))?;
            let Some(bytes) = read? else {
                let is_running =
                    self.0.options.history.engines().iter().any(|it| it.database_paths().contains(&path));
                return if rest.is_recheck && is_running && path.exists() {
                    damage::clear_unless_found_again(&path, findings)
                } else {
                    Ok(())
                };
            };
            database = rest;
            self.0.status.lock().scrubbed_bytes += bytes as u64;
            counter!(report::BYTES).increment(bytes as u64);
            sleep(Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND).saturating_sub(began.elapsed()))
                .await;
            pace.rest().await;
        }
    }
}
