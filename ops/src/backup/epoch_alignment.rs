//! Which of a backup's epochs a server restores, and whether a later one forbids its recovery.

use std::fs;
use std::path::{Path, PathBuf};

use fairpost_node::config::Config;
use fairpost_node::reconfiguration::directory_layout::later_epochs;
use fairpost_node::reconfiguration::epoch_files::EpochFilePaths;
use fairpost_node::reconfiguration::joining::{self, JoinStage};
use fairpost_proto::cluster_config::View;
use fairpost_proto::trust::Trust;

use super::Error;
use super::contents::Contents;
use super::mail_outcomes_file::is_verdict_file;
use super::segments::{TRUST_FILE, evidence_files, file_name, parse_file_name};
use super::summary;
use crate::settings;

/// How a server's epochs relate to those of a backup.
pub(super) struct EpochAlignment {
    /// The newest trust file that the server has.
    server_trust: Trust,
    /// The trust file for the backup's files. It may have epochs that the server has not heard of.
    pub(super) backup_trust: Trust,
    /// The server's epoch, also if that has not begun yet.
    epoch: u32,
    /// From this epoch on, the server's cluster runs other epochs than the backup's.
    pub(super) diverges_at: Option<u32>,
    is_member: bool,
}

impl EpochAlignment {
    pub(super) fn of(config: &Config, folders: &[PathBuf]) -> Result<Self, Error> {
        let stage = joining::due(config).map_err(|error| Error::Server(error.to_string()))?;
        let (server_trust, epoch) = match &stage {
            JoinStage::Epoch(trust, change) => (trust.clone(), change.change().epoch()),
            JoinStage::Change(trust) => (trust.clone(), trust.view().epoch().saturating_add(1)),
            JoinStage::Nothing => {
                settings::own_trust(config).map(|trust| (trust.clone(), trust.view().epoch()))?
            }
        };
        let first_different_epoch = |other: &Trust| {
            let digest = |trust: &Trust, epoch| trust.view_of(epoch).map(View::digest);
            (0..=server_trust.view().epoch().min(other.view().epoch()))
                .find(|epoch| digest(&server_trust, *epoch) != digest(other, *epoch))
        };
        let trust_files =
            folders.iter().filter_map(|folder| settings::read_trust(&folder.join(TRUST_FILE)).ok());
        let newer_or_forked = trust_files
            .filter(|trust| trust.cluster() == server_trust.cluster() && !server_trust.continues(trust));
        let backup_trust =
            newer_or_forked.max_by_key(|trust| trust.view().epoch()).unwrap_or_else(|| server_trust.clone());
        let has_other_epoch = match (&stage, backup_trust.at(epoch)) {
            // A member that lags, or joins late, gets the later epochs from its peers.
            (JoinStage::Nothing, _) | (_, None) => false,
            (JoinStage::Change(_), Some(_)) => true,
            (JoinStage::Epoch(_, change), Some(trust)) => !change.change().leads_to(&trust),
        };
        let diverges_at = first_different_epoch(&backup_trust).or(has_other_epoch.then_some(epoch));
        Ok(Self {
            server_trust,
            backup_trust,
            epoch,
            diverges_at,
            is_member: matches!(stage, JoinStage::Nothing),
        })
    }

    /// The trust file of what is restored, and the first epoch that is not.
    pub(super) fn restored_epochs(&self) -> (&Trust, u32) {
        self.diverges_at
            .map_or((&self.backup_trust, self.epoch), |first| (&self.server_trust, first.min(self.epoch)))
    }

    /// Fails if the server is about to begin an epoch, and the backups or an old `data` directory show that another has
    /// begun in its place. One signed view does not show that.
    pub(super) fn check_no_later_epoch(
        &self,
        backups: &[Contents<'_>],
        data: Option<&Path>,
    ) -> Result<(), Error> {
        let last_view = self.backup_trust.view().epoch();
        let joins_known_epoch = self.diverges_at.is_none() && last_view >= self.epoch;
        if self.is_member || joins_known_epoch {
            return Ok(());
        }
        let check = |path: &Path, last_begun: u32| {
            if last_begun < self.epoch {
                return Ok(());
            }
            Err(Error::LaterEpoch { path: path.to_owned(), epoch: last_begun })
        };
        for Contents { folder, manifest, lost_files, .. } in backups {
            if let Some(epoch) = self.diverges_at.filter(|first| *first < self.epoch) {
                return Err(Error::LaterEpoch { path: folder.clone(), epoch });
            }
            // The names tell the epoch even if the trust file and the manifest are lost.
            let with_files = evidence_files(folder)?.into_iter().filter_map(epoch_of);
            let with_lost_files = lost_files.iter().map(|lost| lost.listing.epoch);
            let with_summary =
                fs::exists(summary::path(folder, self.epoch)).unwrap_or(true).then_some(self.epoch);
            let with_successor = last_view.max(manifest.epoch).saturating_sub(1);
            check(
                folder,
                with_files.chain(with_lost_files).chain(with_summary).fold(with_successor, u32::max),
            )?;
        }
        let Some(data) = data else { return Ok(()) };
        let later =
            later_epochs(data).into_iter().map(|(number, directory)| (number, directory.join("data")));
        // A damaged record of an epoch's start still shows that the epoch has begun.
        let own_epochs = later
            .chain([(0, data.to_owned())])
            .map(|(number, data)| EpochFilePaths::new(&data).own_epoch().unwrap_or(number));
        check(data, own_epochs.max().unwrap_or_default())
    }
}

/// The epoch in a name that `backup save` has given.
fn epoch_of(path: PathBuf) -> Option<u32> {
    let (epoch, first_leaf) = parse_file_name(&file_name(&path));
    epoch.filter(|_| first_leaf.is_some() || is_verdict_file(&path))
}
