//! Creates the directory of an epoch that has begun in the cluster, but of which this member has no files.

use std::fs;
use std::path::{Path, PathBuf};

use fairpost_proto::armor;
use fairpost_proto::server_identity_file::NodeCard;
use fairpost_proto::trust::Trust;
use fairpost_witness::epoch::next_view::ClusterSignedConfig;

use super::{
    CARD_FILE, CHANGE_FILE, CONFIG, EPOCHS_DIRECTORY, Error, StateKeptAcrossEpochs, TRUST_FILE, config_text,
    write_file,
};
use crate::reconfiguration::epoch_files::EpochFilePaths;
use crate::reconfiguration::{directory_layout, key_resharing_state_files};

impl StateKeptAcrossEpochs {
    /// Whether the newest view names this very server. At another address, the same identity is another server.
    pub(crate) fn is_named_in(&self, trust: &Trust) -> bool {
        self.original_member(trust).is_ok_and(|member| trust.view().members().contains(member))
    }

    /// Whether the files of this epoch or of a later one are complete.
    pub(crate) fn has_begun(&self, epoch: u32) -> bool {
        let is_complete = |(directory_epoch, directory): &(u32, PathBuf)| {
            *directory_epoch >= epoch && directory.join(TRUST_FILE).exists()
        };
        directory_layout::later_epochs(&self.config.data).iter().any(is_complete)
    }

    /// Deactivates the directories of the epochs up to `epoch` that were prepared but have not begun here (they have no
    /// trust file), and destroys their resharing secrets.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub(crate) fn abandon_prepared(&self, epoch: u32) -> Result<(), Error> {
        let _guard = self.write_lock.lock();
        for (directory_epoch, directory) in directory_layout::later_epochs(&self.config.data) {
            if directory_epoch <= epoch && !directory.join(TRUST_FILE).exists() {
                abandon_directory(&directory)?;
                self.changed.notify_one();
            }
        }
        Ok(())
    }

    /// Creates the directory for an epoch that has begun without this server, so that it runs as a member without a key
    /// share. Does nothing if the directory is in use already.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub(crate) fn rejoin(&self, signed_config: &ClusterSignedConfig) -> Result<(), Error> {
        let _guard = self.write_lock.lock();
        let epoch = signed_config.trust.view().epoch();
        let member = self.original_member(&signed_config.trust)?;
        let directory = self.config.data.join(EPOCHS_DIRECTORY).join(epoch.to_string());
        if directory
            .join(CONFIG)
            .try_exists()
            .map_err(|source| Error::Io { path: directory.clone(), source })?
        {
            return Ok(());
        }
        abandon_directory(&directory)?;
        let files = EpochFilePaths::new(&directory.join("data"));
        files.put_rejoined()?;
        files.set_awaits_revocations(true)?;
        files.put_own(signed_config)?;
        let card = self.identity.sign(NodeCard(member.clone()));
        write_file(&directory, CARD_FILE, &armor::encode(armor::NODE_CARD, card.bytes()))?;
        write_file(&directory, TRUST_FILE, &armor::encode(armor::TRUST, &signed_config.trust.to_bytes()))?;
        // Write the configuration last, since it marks the directory as in use.
        write_file(
            &directory,
            CONFIG,
            &config_text(&directory, &self.derive_config(&signed_config.trust, member, &self.config.share)?)?,
        )?;
        self.changed.notify_one();
        Ok(())
    }
}

/// Destroys the resharing secrets in an epoch's directory, and marks it as not in use.
fn abandon_directory(directory: &Path) -> Result<(), Error> {
    let data = directory.join("data");
    let io_error = |source| Error::Io { path: directory.to_owned(), source };
    fs::create_dir_all(&data).map_err(io_error)?;
    key_resharing_state_files::erase(&data)?;
    [CONFIG, CHANGE_FILE]
        .into_iter()
        .try_for_each(|name| directory_layout::remove(&directory.join(name)))
        .map_err(io_error)
}
