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
pub(crate) use report::describe;

/// Lets a server join its cluster first.
const SCRUB_START_DELAY: Duration = Duration::from_secs(1);
const SCRUB_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// The interval while a database is damaged or unreadable. The cause may pass.
const RETRY_INTERVAL: Duration = Duration::from_secs(600);
/// The rate on an idle server.
const BYTES_PER_SECOND: f64 = 64e6;
/// How often damage that other readers have found is reported and acted on.
const DAMAGE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Options {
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
pub(crate) struct Scrubber(Arc<Inner>);

struct Inner {
    options: Options,
    scrub_requested: Notify,
    status: Mutex<StorageStatus>,
    /// What the last scrub could not read for another reason than corruption.
    read_errors: Mutex<Vec<Error>>,
    /// The conditions that are set, by subject. Held during a report.
    reported_problems: Mutex<BTreeMap<String, String>>,
}

impl Scrubber {
    pub(crate) fn new(options: Options) -> Self {
        Self(Arc::new(Inner {
            status: Mutex::new(report::stored_status(&options.data)),
            options,
            scrub_requested: Notify::new(),
            read_errors: Mutex::default(),
            reported_problems: Mutex::default(),
        }))
    }

    /// Starts a scrub, in place of one that is running. Returns a time before it begins.
    pub(crate) fn start(&self) -> Timestamp {
        let now = clock::now();
        self.0.scrub_requested.notify_one();
        now
    }

    pub(crate) fn status(&self) -> StorageStatus {
        self.0.status.lock().clone()
    }

    /// Also runs the history's tasks. Returns only if the process must restart, to replace a database.
    pub(crate) async fn run(self) {
        tokio::select! {
            () = Box::pin(self.0.options.history.clone().run()) => {}
            () = Box::pin(self.scrub_regularly()) => {}
            () = Box::pin(self.watch_for_damage()) => {}
        }
    }

    /// The running epochs' databases, the newest epoch first, and then the history's.
    fn databases(&self) -> Vec<Database> {
        let history = &self.0.options.history;
        let engine_databases = history.engines().into_iter().rev().flat_map(|engine| engine.databases());
        engine_databases.chain(history.store().map(|store| store.database())).collect()
    }

    /// Reports damage as it is found. Returns when the server must restart to set a database aside.
    async fn watch_for_damage(&self) {
        loop {
            // Errors are ignored here: a database records damage itself, and the next scrub reports any other error.
            let databases = self.databases();
            let _ =
                spawn_blocking(move || databases.iter().for_each(|database| drop(database.guard_files())))
                    .await;
            let needs_restart = self.0.options.history.needs_new_store() || self.needs_new_database().await;
            if let Err(error) = self.delete_replaced_copies().await {
                warn!(%error, "failed to delete a damaged database that has been replaced");
            }
            self.report().await;
            if needs_restart {
                warn!("restarting to set a damaged database aside");
                return;
            }
            sleep_until(ticker::next(DAMAGE_CHECK_INTERVAL)).await;
        }
    }

    /// Scrubs periodically and on request. Returns when a stand-in is no longer needed, so that the server restarts.
    async fn scrub_regularly(&self) {
        let mut last_scrub_at = None::<Instant>;
        loop {
            let scrub = async move {
                sleep(SCRUB_START_DELAY).await;
                let interval =
                    || if self.0.status.lock().problems.is_empty() { SCRUB_INTERVAL } else { RETRY_INTERVAL };
                while last_scrub_at.is_some_and(|last_scrub_at| last_scrub_at.elapsed() < interval()) {
                    sleep(RETRY_INTERVAL).await;
                }
                let (databases, memory) = (self.databases(), self.0.options.memory.clone());
                let is_original_readable = spawn_blocking(move || {
                    databases.iter().any(|database| database.is_original_back(&memory))
                })
                .await;
                if is_original_readable.unwrap_or(false) {
                    return true;
                }
                self.scrub_all().await;
                false
            };
            last_scrub_at = tokio::select! {
                is_original_readable = scrub => if is_original_readable { break } else { Some(Instant::now()) },
                () = self.0.scrub_requested.notified() => None,
            };
        }
        info!("restarting, because a database that was damaged reads whole again");
    }

    async fn scrub_all(&self) {
        let (started_at, scrubber) = (clock::now(), self.clone());
        self.0.status.lock().scrubbed_bytes = 0;
        let Ok(databases) = spawn_blocking(move || scrubber.prepare_scrubs()).await else { return };
        let mut read_errors = Vec::new();
        for database in databases {
            let run_scrub = async { self.scrub(database?).await };
            // The database has recorded corruption itself.
            read_errors.extend(run_scrub.await.err().filter(|error| !matches!(error, Error::Corrupt { .. })));
        }
        *self.0.read_errors.lock() = read_errors;
        self.report().await;
        self.0.status.lock().scrubbed_millis = started_at.millis();
        // Report twice: the findings must be visible before the scrub's end, and only that end makes an epoch count as
        // intact.
        self.report().await;
        let status = self.status();
        counter!(report::SCRUBS_TOTAL).increment(1);
        info!(bytes = status.scrubbed_bytes, problems = status.problems.len(), "scrubbed the databases");
    }

    /// Flushes the databases, and returns a scrub for each, also for the linked ledgers. Blocks on the disk.
    fn prepare_scrubs(&self) -> Vec<Result<DatabaseScrub, Error>> {
        let (Options { history, memory, .. }, mut scrubs) = (&self.0.options, Vec::new());
        for database in self.databases() {
            // A flush may start a compaction, which stops all writes if it meets the damage.
            if history.check_disk_space().is_ok() && damage::reason(database.path()).is_none() {
                scrubs.extend(database.flush_logs().err().map(Err));
            }
            scrubs.push(Ok(database.scrub()));
        }
        memory.evict_blocks();
        if let Some(store) = history.store() {
            for epoch in store.linked_epochs() {
                match store.scrub_linked_ledger(epoch) {
                    Ok(linked_scrubs) => scrubs.extend(linked_scrubs.into_iter().map(Ok)),
                    Err(error) => scrubs.push(Err(error)),
                }
            }
        }
        scrubs
    }

    async fn scrub(&self, mut database: DatabaseScrub) -> Result<(), Error> {
        let (path, history) = (database.path().to_owned(), self.0.options.history.clone());
        let verdicts = move || history.engines().last().map_or(0, |newest| newest.ledger.state().log.size());
        let (mut throttle, findings_before) = (BackgroundThrottle::new(verdicts), damage::findings(&path));
        loop {
            let started_at = Instant::now();
            let step = spawn_blocking(move || (database.step(), database)).await;
            let (bytes_read, advanced_scrub) = step.map_err(|error| Error::io(&path, &error.into()))?;
            let Some(bytes) = bytes_read? else {
                let is_running = self
                    .0
                    .options
                    .history
                    .engines()
                    .iter()
                    .any(|engine| engine.database_paths().contains(&path));
                return if advanced_scrub.is_recheck && is_running && path.exists() {
                    damage::clear_unless_found_again(&path, findings_before)
                } else {
                    Ok(())
                };
            };
            database = advanced_scrub;
            self.0.status.lock().scrubbed_bytes += bytes as u64;
            counter!(report::READ_BYTES_TOTAL).increment(bytes as u64);
            sleep(
                Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND).saturating_sub(started_at.elapsed()),
            )
            .await;
            throttle.pause().await;
        }
    }
}
