//! Brings a member's data directories of any release to level 5. It runs at the start, before any engine, and needs no
//! key share.
//!
//! # Specification
//!
//! Every server follows level 5, whatever number its view or ledger has, so the log and the stores continue as they
//! are. What needs converting is the hand-over by [claims](fairpost_witness::epoch::claims) of levels 2 and 3.
//!
//! [`Migration::prepare`] changes nothing. It refuses while more than `f` members run a lower level, and during the one
//! kind of hand-over that would lose mails (`refusals`). [`Migration::run`] then takes these steps:
//!
//! 1. Below level 5, it sets aside a Raft log whose reset was under way, and has an epoch whose hand-over is unfinished
//!    wait for the revocations. Earlier versions understand both.
//! 2. Below level 5, or if there are claims, it records a format that earlier versions refuse.
//! 3. It **freezes** each epoch for which this member has written claims, which promised to vote on no other mail.
//! 4. It imports what version 0.1.0-2 has archived (`archive`).
//! 5. It converts each finished hand-over, and leaves an unfinished one to the ordinary import of closings (`claims`).
//!
//! Members may differ in step 5, because either branch is safe alone.
//!
//! # Guarantees
//!
//! - No mail gets a second verdict (the model `closing`; the simulation's `epochs::migration`).
//! - Each step can be repeated, and is synced before its source is deleted. So a kill loses nothing
//!   (`tests/released/2d6803a-levels/check`).

mod archive;
mod claims;
mod claims_file;
mod refusals;

use std::path::{Path, PathBuf};

use fairpost_common::directories::{directory_of, sync_directory};
use fairpost_proto::cluster_config::View;
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::trust::Trust;
use tracing::{info, warn};

use crate::config::{Config, credential};
use crate::consensus::LogStore;
use crate::history_replication::HistoryReplicator;
use crate::reconfiguration::directory_layout;
use crate::reconfiguration::epoch_files::{EpochFilePaths, at_own_epoch};
use crate::server::{Error, load_trust};
use crate::store::{
    self, DataDir, Database, DatabaseKind, FORMAT_LEVEL_5, FORMAT_MIGRATED, MemberAndClusterId, MemoryBudget,
    damage,
};

pub(crate) use archive::is_awaiting_import as has_unimported_archive;

/// This member's own claims.
const OWN_CLAIMS: &str = "claims";

/// An epoch that has begun on this server.
struct Epoch {
    config: Config,
    files: EpochFilePaths,
    /// Ends with this epoch's view.
    trust: Trust,
    /// `None` if no engine has run here yet, or the file that records it is damaged.
    format: Option<u32>,
    directory: Option<DataDir>,
    /// Those of the previous epoch, if it was on this disk.
    previous_files: Option<EpochFilePaths>,
}

impl Epoch {
    /// Locks the directory, so that no running server's files are changed.
    fn open(config: Config, known_trust: Option<&Trust>) -> Result<Self, Error> {
        let trust = at_own_epoch(&config.data, load_trust(&config, known_trust)?)?;
        let format = match DataDir::format(&config.data) {
            Err(error @ store::Error::Format { .. }) => return Err(error.into()),
            format => format.ok().flatten(),
        };
        let owner = MemberAndClusterId { node: config.name.clone(), cluster: trust.cluster() };
        let directory = format.map(|_| DataDir::open(&config.data, &owner)).transpose()?;
        Ok(Self {
            files: EpochFilePaths::new(&config.data),
            config,
            trust,
            format,
            directory,
            previous_files: None,
        })
    }

    fn view(&self) -> &View {
        self.trust.view()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.config.data.join(name)
    }

    fn is_below_level_5(&self) -> bool {
        self.format.is_some_and(|format| format < FORMAT_LEVEL_5)
            && self.view().level() < FeatureLevel::OLDEST
    }

    /// A reset moves the ledger first and the Raft log last, so in between they do not match. Without its log the
    /// member still decides mails, and a key refresh starts a new one.
    fn set_aside_log_in_reset(&self, memory: &MemoryBudget) -> Result<(), store::Error> {
        let path = self.path(DatabaseKind::Log.name());
        let Some(directory) = self.directory.as_ref().filter(|_| path.exists()) else { return Ok(()) };
        let log = Database::open_or_stand_in(&path, LogStore::COLUMNS, memory, false)?;
        let is_in_reset = LogStore::has_planned_reset(&log)?;
        drop(log);
        if is_in_reset {
            warn!(epoch = self.view().epoch(), "dropping a Raft log whose reset was under way");
            directory.set_aside(DatabaseKind::Log)?;
        }
        Ok(())
    }

    fn freeze_if_claimed(&self) -> Result<(), Error> {
        if damage::exists(&self.path(OWN_CLAIMS))? {
            self.files.put_frozen()?;
            remove(&self.path(OWN_CLAIMS))?;
        }
        Ok(())
    }
}

/// The epochs to migrate, the oldest first.
#[derive(Default)]
pub(crate) struct Migration {
    epochs: Vec<Epoch>,
    is_below_level_5: bool,
}

impl Migration {
    /// Finds what there is to migrate, and refuses if that must wait.
    pub(crate) async fn prepare(config: &Config) -> Result<Self, Error> {
        let later_epochs = directory_layout::later_epochs(&config.data).into_iter();
        let later_configs =
            later_epochs.map(|(_, directory)| config.for_epoch(&directory, config.listen, &config.share));
        let mut configs: Vec<Config> = std::iter::once(config.clone()).chain(later_configs).collect();
        configs.retain(|config| config.trust.exists());
        let newest_format =
            configs.iter().rev().find_map(|config| DataDir::format(&config.data).ok().flatten());
        if newest_format.is_none_or(|format| format >= FORMAT_LEVEL_5) && !configs.iter().any(has_old_files) {
            return Ok(Self::default());
        }
        let mut epochs = Vec::<Epoch>::new();
        for config in configs.into_iter().rev() {
            let files = EpochFilePaths::new(&config.data);
            let epoch = match Epoch::open(config, epochs.first().map(|newest| &newest.trust)) {
                Ok(epoch) => Some(epoch),
                Err(error @ Error::Store(store::Error::InUse { .. })) => return Err(error),
                Err(error) if epochs.is_empty() => return Err(error),
                // Damage to a past epoch stops nothing else. With claims, its engine refuses to start.
                Err(error) => {
                    warn!(%error, "cannot migrate a previous epoch");
                    None
                }
            };
            if let Some(next) = epochs.last_mut()
                && epoch.as_ref().is_none_or(|epoch| epoch.view().epoch() + 1 == next.view().epoch())
            {
                next.previous_files.get_or_insert(files);
            }
            epochs.extend(epoch);
        }
        let newest = epochs.iter().find(|epoch| epoch.format.is_some());
        let is_below_level_5 = newest.is_some_and(Epoch::is_below_level_5);
        epochs.iter().try_for_each(|epoch| refusals::check_hand_over(epoch, &config.data))?;
        if let Some(newest) = epochs.first().filter(|_| is_below_level_5) {
            refusals::check_members(newest.view(), &config.name).await?;
        }
        epochs.reverse();
        Ok(Self { epochs, is_below_level_5 })
    }

    pub(crate) async fn run(self, history: &HistoryReplicator, memory: &MemoryBudget) -> Result<(), Error> {
        let tolerate_in_past_epoch = |epoch: &Epoch, result: Result<(), Error>| match result {
            Err(error) if self.epochs.last().is_some_and(|newest| !std::ptr::eq(newest, epoch)) => {
                warn!(%error, epoch = epoch.view().epoch(), "cannot migrate a previous epoch");
                Ok(())
            }
            result => result,
        };
        for epoch in self.epochs.iter().filter(|_| self.is_below_level_5) {
            tolerate_in_past_epoch(epoch, epoch.set_aside_log_in_reset(memory).map_err(Error::from))?;
            claims::await_revocations(epoch)?;
        }
        if self.is_below_level_5 || self.epochs.iter().any(|epoch| has_claims(&epoch.config)) {
            // The newest comes first, because no version starts without that one.
            for directory in self.epochs.iter().rev().filter_map(|epoch| epoch.directory.as_ref()) {
                directory.raise_format(FORMAT_MIGRATED)?;
            }
            info!("migrating the data directory, which earlier versions can no longer open");
        }
        for epoch in &self.epochs {
            epoch.freeze_if_claimed()?;
            archive::import(epoch, history, memory);
            // `node retire` of version 0.1.0-2 has destroyed the share, and kept no record of that.
            if epoch.files.is_retired()
                && !credential::is(&epoch.config.share)
                && !epoch.config.share.exists()
            {
                history.note_erased(epoch.view().epoch())?;
            }
        }
        for epoch in &self.epochs {
            tolerate_in_past_epoch(epoch, claims::convert(epoch, history, memory).await)?;
        }
        Ok(())
    }
}

fn has_claims(config: &Config) -> bool {
    let mut entries = std::fs::read_dir(&config.data).into_iter().flatten().flatten();
    entries.any(|entry| entry.file_name().to_string_lossy().starts_with(OWN_CLAIMS))
}

fn has_old_files(config: &Config) -> bool {
    let files = EpochFilePaths::new(&config.data);
    has_claims(config)
        || store::LegacyArchive::path(&config.data).exists()
        || files.is_retired() && !files.is_archived()
}

fn file_error(path: &Path, error: &std::io::Error) -> Error {
    Error::File { what: "the file", path: path.to_owned(), problem: error.to_string() }
}

fn remove(path: &Path) -> Result<(), Error> {
    directory_layout::remove(path)
        .and_then(|()| sync_directory(directory_of(path)))
        .map_err(|error| file_error(path, &error))
}
