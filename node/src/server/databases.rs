//! The three databases and their writers, opened and closed together.
//!
//! [`crate::scrub`] says what happens to a damaged one. Any other error stops the start.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use fairpost_proto::cluster_config::View;
use tokio::sync::watch;

use super::Error;
use super::shared_resources::SharedServerResources;
use crate::config::Config;
use crate::reconfiguration::epoch_files::EpochFilePaths;
use crate::store::{self, DataDir, DatabaseKind, DiskReserve, Ledger, LedgerOpenOptions, Writer, damage};
use crate::{consensus, disk_space, signing};

/// How long members that were started together may take to report intact databases.
const PEER_STARTUP_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Databases {
    pub(super) log: store::Database,
    pub(super) log_writer: store::WriterHandle,
    pub(super) ledger: Ledger,
    pub(super) witness: store::Database,
    pub(super) witness_writer: store::WriterHandle,
    pub(super) data_dir: Arc<DataDir>,
    /// Decides which writes the node accepts, based on the free disk space.
    pub(super) space: disk_space::DiskSpaceHandle,
    /// Whether a write has failed because the disk was full.
    pub(super) is_disk_full: Arc<AtomicBool>,
    writer_threads: Vec<std::thread::JoinHandle<Result<(), store::Error>>>,
}

impl Databases {
    pub(super) async fn open(
        config: &Config,
        view: &View,
        shared: &SharedServerResources,
        fatal_error: &watch::Sender<Option<String>>,
    ) -> Result<Self, Error> {
        let owner = store::MemberAndClusterId { node: config.name.clone(), cluster: view.cluster() };
        let data_dir = Arc::new(DataDir::open(&config.data, &owner)?);
        data_dir.raise_format(store::FORMAT_LEVEL_5)?;
        // A cluster that tolerates no fault may have no other copy.
        let is_replaceable = view.quorum().f() > 0;
        let memory = &shared.memory;
        // A frozen epoch's ledger still serves the hand-over, so despite damage it is kept as long as it opens.
        let is_running = !EpochFilePaths::new(&config.data).may_be_frozen();
        if is_running && data_dir.is_damaged(DatabaseKind::Ledger)? && shared.scrubber.may_rebuild(view).await
        {
            data_dir.set_aside(DatabaseKind::Ledger)?;
        }
        let is_disk_full = Arc::<AtomicBool>::default();
        let (fatal_sender, disk_full_flag) = (fatal_error.clone(), Arc::clone(&is_disk_full));
        let on_fatal = move |error: &store::Error| {
            if matches!(error, store::Error::DiskFull { .. }) {
                disk_full_flag.store(true, Ordering::SeqCst);
            }
            fatal_sender.send_replace(Some(error.to_string()));
        };
        let space =
            disk_space::DiskSpaceHandle::begin(DiskReserve::new(&config.data, config.disk.reserve_bytes)?)?;
        // Open the ledger first: that removes an unfinished snapshot, which may be what fills the disk.
        let ledger_options = LedgerOpenOptions::new(Arc::clone(&data_dir), memory.clone(), on_fatal.clone());
        let ledger = match Ledger::open(ledger_options.clone()) {
            Err(error @ store::Error::Corrupt { .. }) if is_replaceable => {
                let started_at = Instant::now();
                // Set the ledger aside only once enough other copies of its epoch are known.
                while !Box::pin(shared.scrubber.may_give_up(view, is_running)).await {
                    if started_at.elapsed() > PEER_STARTUP_TIMEOUT {
                        return Err(Error::Fatal(format!(
                            "{error}. Too few other members are intact for a rebuild: put back what is missing, or \
                             see docs/operating/runbooks-storage.md#data-is-damaged"
                        )));
                    }
                    tokio::time::sleep(PEER_STARTUP_TIMEOUT / 20).await;
                }
                damage::note(&error);
                data_dir.set_aside(DatabaseKind::Ledger).and_then(|_| Ledger::open(ledger_options))?
            }
            result => result?,
        };
        let mut writer_threads = Vec::new();
        let mut open = |kind: DatabaseKind, columns| -> Result<_, Error> {
            let path = config.data.join(kind.name());
            let must_be_intact = kind != DatabaseKind::Log;
            let database = store::Database::open_or_stand_in(&path, columns, memory, must_be_intact)?;
            let (writer, thread) = Writer::start(database.clone(), kind, on_fatal.clone())?;
            writer_threads.push(thread);
            Ok((database, writer))
        };
        let (log, log_writer) = open(DatabaseKind::Log, consensus::LogStore::COLUMNS)?;
        let (witness, witness_writer) = open(DatabaseKind::Witness, signing::store::Store::COLUMNS)?;
        space.reclaim_reserve()?;
        Ok(Self {
            log,
            log_writer,
            ledger,
            witness,
            witness_writer,
            data_dir,
            space,
            is_disk_full,
            writer_threads,
        })
    }

    /// Writes and syncs what is queued, ends the writers, and flushes the databases.
    pub(super) async fn close(self) -> Result<(), Error> {
        for writer in [&self.log_writer, &self.witness_writer] {
            writer.close().await;
        }
        self.ledger.close().await?;
        let writer_threads = self.writer_threads;
        let has_disk_space = self.space.write_policy() == store::LowDiskWritePolicy::All;
        let databases = [self.witness, self.log, self.ledger.database()];
        let close_task = tokio::task::spawn_blocking(move || {
            let join_results: Vec<_> =
                writer_threads.into_iter().map(std::thread::JoinHandle::join).collect();
            databases.iter().filter(|_| has_disk_space).for_each(store::Database::close_cleanly);
            join_results
        });
        for join_result in close_task.await.map_err(|error| Error::Fatal(error.to_string()))? {
            match join_result {
                Ok(writer_result) => writer_result?,
                Err(_) => return Err(Error::Fatal("a database writer thread panicked".into())),
            }
        }
        Ok(())
    }
}
