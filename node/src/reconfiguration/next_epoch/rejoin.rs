//! Creates the directory of an epoch that the cluster has begun without this member's present files.

use std::fs;
use std::path::{Path, PathBuf};

use fairpost_proto::armor;
use fairpost_proto::server_identity_file::NodeCard;
use fairpost_proto::trust::Trust;

use super::{CARD, CHANGE, CONFIG, EPOCHS, Error, StateKeptAcrossEpochs, TRUST, text, write};
use crate::reconfiguration::epoch_files::{ClusterSignedConfig, EpochFilePaths};
use crate::reconfiguration::{directory_layout, key_resharing_state_files};

impl StateKeptAcrossEpochs {
    /// Whether the newest view names this very server. At another address, the same identity is another server.
    pub fn is_named_in(&self, trust: &Trust) -> bool {
        self.first_member(trust).is_ok_and(|member| trust.view().members().contains(member))
    }

    /// Whether the files of this epoch or of a later one are complete.
    pub fn has_begun(&self, epoch: u32) -> bool {
        let is_begun = |(of, directory): &(u32, PathBuf)| *of >= epoch && directory.join(TRUST).exists();
        directory_layout::later_epochs(&self.config.data).iter().any(is_begun)
    }

    /// Deactivates the epochs up to this one that were prepared and have not begun, and destroys their secrets.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub fn abandon_prepared(&self, epoch: u32) -> Result<(), Error> {
        let _writing = self.writing.lock();
        for (of, directory) in directory_layout::later_epochs(&self.config.data) {
            if of <= epoch && !directory.join(TRUST).exists() {
                clear(&directory)?;
                self.changed.notify_one();
            }
        }
        Ok(())
    }

    /// Makes this server a member of the epoch, without a key share.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub fn rejoin(&self, begun: &ClusterSignedConfig) -> Result<(), Error> {
        let _writing = self.writing.lock();
        let (epoch, member) = (begun.trust.view().epoch(), self.first_member(&begun.trust)?);
        let directory = self.config.data.join(EPOCHS).join(epoch.to_string());
        if directory
            .join(CONFIG)
            .try_exists()
            .map_err(|source| Error::Io { path: directory.clone(), source })?
        {
            return Ok(());
        }
        clear(&directory)?;
        let files = EpochFilePaths::new(&directory.join("data"));
        files.put_rejoined()?;
        files.set_awaits_revocations(true)?;
        files.put_own(begun)?;
        let card = self.identity.sign(NodeCard(member.clone()));
        write(&directory, CARD, &armor::encode(armor::NODE_CARD, card.bytes()))?;
        write(&directory, TRUST, &armor::encode(armor::TRUST, &begun.trust.to_bytes()))?;
        // Last: with it the directory counts.
        write(
            &directory,
            CONFIG,
            &text(&directory, &self.derive(&begun.trust, member, &self.config.share)?)?,
        )?;
        self.changed.notify_one();
        Ok(())
    }
}

fn clear(directory: &Path) -> Result<(), Error> {
    let (data, io) = (directory.join("data"), |source| Error::Io { path: directory.to_owned(), source });
    fs::create_dir_all(&data).map_err(io)?;
    key_resharing_state_files::erase(&data)?;
    [CONFIG, CHANGE]
        .into_iter()
        .try_for_each(|name| directory_layout::remove(&directory.join(name)))
        .map_err(io)
}
