//! The three databases and their writers, opened and closed together.
//!
//! [`crate::scrub`] says what happens to a damaged one. Any other error stops the start.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use fairpost_proto::cluster_config::View;
use fairpost_proto::feature_level::FeatureLevel;
use tokio::sync::watch;

use super::Error;
use super::shared_resources::SharedServerResources;
use crate::config::Config;
use crate::reconfiguration::epoch_files::EpochFilePaths;
use crate::store::{self, DataDir, DatabaseKind, DiskReserve, Ledger, LedgerOpenOptions, Writer, damage};
use crate::{consensus, disk_space, signing};

/// How long members that were started together may take to report intact databases.
const PEERS_START: Duration = Duration::from_secs(10);

pub(super) struct Databases {
    pub(super) log: store::Database,
    pub(super) log_writer: store::WriterHandle,
    pub(super) ledger: Ledger,
    pub(super) witness: store::Database,
    pub(super) witness_writer: store::WriterHandle,
    pub(super) folder: Arc<DataDir>,
    /// Decides which writes the node accepts, based on the free disk space.
    pub(super) space: disk_space::DiskSpaceHandle,
    /// Whether a write has failed because the disk was full.
    pub(super) full: Arc<AtomicBool>,
    threads: Vec<std::thread::JoinHandle<Result<(), store::Error>>>,
}

impl Databases {
    pub(super) async fn open(
        config: &Config,
        view: &View,
        host: &SharedServerResources,
        fatal: &watch::Sender<Option<String>>,
    ) -> Result<Self, Error> {
        let owner = store::MemberAndClusterId { node: config.name.clone(), cluster: view.cluster() };
        let folder = Arc::new(DataDir::open(&config.data, &owner)?);
        if view.level() > FeatureLevel::FIRST {
            folder.raise()?;
        }
        // A cluster that tolerates no fault may have no other copy.
        let (memory, is_replaceable) = (&host.memory, view.quorum().f() > 0);
        // The ledger of a frozen epoch still serves the hand-over, so it stays for as long as it opens.
        let is_running = !EpochFilePaths::new(&config.data).may_be_frozen();
        if is_running && folder.is_damaged(DatabaseKind::Ledger)? && host.scrubber.may_rebuild(view).await {
            folder.set_aside(DatabaseKind::Ledger)?;
        }
        let full = Arc::<AtomicBool>::default();
        let (stop, is_full) = (fatal.clone(), Arc::clone(&full));
        let on_fatal = move |error: &store::Error| {
            if matches!(error, store::Error::DiskFull { .. }) {
                is_full.store(true, Ordering::SeqCst);
            }
            stop.send_replace(Some(error.to_string()));
        };
        let space =
            disk_space::DiskSpaceHandle::begin(DiskReserve::new(&config.data, config.disk.reserve_bytes)?)?;
        // First: what is left of a snapshot is removed with it, and may be what fills the disk.
        let home = LedgerOpenOptions::new(Arc::clone(&folder), memory.clone(), on_fatal.clone());
        let ledger = match Ledger::open(home.clone()) {
            Err(error @ store::Error::Corrupt { .. }) if is_replaceable => {
                let began = Instant::now();
                while !Box::pin(host.scrubber.may_give_up(view, is_running)).await {
                    if began.elapsed() > PEERS_START {
                        return Err(Error::Fatal(format!(
                            "{error}. Too few other members are intact for a rebuild: put back what is missing, or \
                             see docs/operating/runbooks-storage.md#data-is-damaged"
                        )));
                    }
                    tokio::time::sleep(PEERS_START / 20).await;
                }
                damage::note(&error);
                folder.set_aside(DatabaseKind::Ledger).and_then(|_| Ledger::open(home))?
            }
            opened => opened?,
        };
        let mut threads = Vec::new();
        let mut open = |store: DatabaseKind, columns| -> Result<_, Error> {
            let (path, must_be_whole) = (config.data.join(store.name()), store != DatabaseKind::Log);
            let database = store::Database::open_or_stand_in(&path, columns, memory, must_be_whole)?;
            let (writer, thread) = Writer::start(database.clone(), store, on_fatal.clone())?;
            threads.push(thread);
            Ok((database, writer))
        };
        let (log, log_writer) = open(DatabaseKind::Log, consensus::LogStore::COLUMNS)?;
        let (witness, witness_writer) = open(DatabaseKind::Witness, signing::store::Store::COLUMNS)?;
        space.opened()?;
        Ok(Self { log, log_writer, ledger, witness, witness_writer, folder, space, full, threads })
    }

    /// Writes and syncs what is queued, ends the writers, and flushes the databases.
    pub(super) async fn close(self) -> Result<(), Error> {
        for writer in [&self.log_writer, &self.witness_writer] {
            writer.close().await;
        }
        self.ledger.close().await?;
        let (threads, has_room) = (self.threads, self.space.takes() == store::LowDiskWritePolicy::All);
        let all = [self.witness, self.log, self.ledger.database()];
        let joined = tokio::task::spawn_blocking(move || {
            let ended: Vec<_> = threads.into_iter().map(std::thread::JoinHandle::join).collect();
            all.iter().filter(|_| has_room).for_each(store::Database::close_cleanly);
            ended
        });
        for ended in joined.await.map_err(|error| Error::Fatal(error.to_string()))? {
            match ended {
                Ok(ended) => ended?,
                Err(_) => return Err(Error::Fatal("a database writer thread panicked".into())),
            }
        }
        Ok(())
    }
}
