//! The three databases and their writers, opened and closed together.
//!
//! A ledger or witness database is set aside for an empty one if it is too corrupt to open, or as [`crate::scrub`]
//! describes. An empty witness database is not the one that the key share is bound to, so the server then signs
//! nothing. Any other error stops the start.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use fairpost_proto::cluster_config::View;
use fairpost_proto::feature_level::FeatureLevel;
use tokio::sync::watch;

use super::Error;
use super::shared_resources::SharedServerResources;
use crate::config::Config;
use crate::reconfiguration::epoch_files::EpochFilePaths;
use crate::store::{self, DataDir, DatabaseKind, DiskReserve, Ledger, LedgerOpenOptions, Writer, damage};
use crate::{consensus, disk_space, signing};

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
        // The ledger of a frozen epoch still serves the hand-over, and may never be rebuilt.
        let is_running = !EpochFilePaths::new(&config.data).may_be_frozen();
        for kind in [DatabaseKind::Ledger, DatabaseKind::Witness] {
            if is_replaceable
                && folder.is_damaged(kind)?
                && (kind == DatabaseKind::Witness || is_running && host.scrubber.may_rebuild(view).await)
            {
                folder.set_aside(kind)?;
            }
        }
        let replace = |kind: DatabaseKind, error: store::Error| {
            if !is_replaceable || kind == DatabaseKind::Log || !matches!(error, store::Error::Corrupt { .. })
            {
                return Err(error);
            }
            damage::note(&error);
            folder.set_aside(kind)
        };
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
        let ledger = Ledger::open(home.clone())
            .or_else(|error| replace(DatabaseKind::Ledger, error).and_then(|_| Ledger::open(home)))?;
        let mut threads = Vec::new();
        let mut open = |store, columns| -> Result<_, Error> {
            let open = || folder.database(store, columns, memory);
            let database = open().or_else(|error| replace(store, error).and_then(|_| open()))?;
            let (writer, thread) = Writer::start(database.clone(), store, on_fatal.clone())?;
            threads.push(thread);
            Ok((database, writer))
        };
        let (log, log_writer) = open(DatabaseKind::Log, consensus::LogStore::COLUMNS)?;
        let (witness, witness_writer) = open(DatabaseKind::Witness, signing::store::Store::COLUMNS)?;
        space.opened()?;
        Ok(Self { log, log_writer, ledger, witness, witness_writer, folder, space, full, threads })
    }

    /// Writes and syncs what is queued, and ends the writers.
    pub(super) async fn close(self) -> Result<(), Error> {
        for writer in [&self.log_writer, &self.witness_writer] {
            writer.close().await;
        }
        self.ledger.close().await?;
        let threads = self.threads;
        let joined = tokio::task::spawn_blocking(move || {
            threads.into_iter().map(std::thread::JoinHandle::join).collect::<Vec<_>>()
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
