//! `node retire --force`, which gives up an epoch that has no quorum to transfer its pending mails.

use std::path::Path;

use fairpost_node::reconfiguration::epoch_files::{self, EpochFilePaths};

use crate::backup;
use crate::local_servers::{self, LifecycleStage};
use crate::settings;

/// Why the epoch cannot be retired.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A configuration, or a file that it names, cannot be used.
    #[error(transparent)]
    Settings(#[from] settings::Error),
    /// A server's records of other epochs cannot be read or written.
    #[error(transparent)]
    Epochs(#[from] epoch_files::Error),
    #[error(transparent)]
    Backup(#[from] backup::Error),
    /// The epoch has not ended.
    #[error(
        "this member has no record that epoch {0} ended: only a cluster configuration (epoch) that a reconfiguration \
         has replaced can be retired"
    )]
    NotEnded(u32),
}

/// Settings for retiring an epoch.
pub struct RetirementOptions<'a> {
    /// The member's configuration.
    pub config: &'a Path,
    pub epoch: u32,
    /// Whether to check only, without changing anything.
    pub dry_run: bool,
}

/// Ensures that the epoch needs nothing more on this machine.
///
/// # Errors
///
/// If the epoch cannot be retired.
pub fn retire(options: &RetirementOptions<'_>) -> Result<(), Error> {
    let mut old_files = None;
    let mut signed_successor = None;
    let mut next_server = None;
    let mut has_later_epoch = false;
    for server in local_servers::all(options.config)
        .into_iter()
        .filter(|server| server.stage != LifecycleStage::Joining)
    {
        let config = local_servers::load(options.config, &server.path)?;
        let trust = settings::own_trust(&config)?;
        let files = EpochFilePaths::new(&config.data);
        let epoch = trust.view().epoch();
        has_later_epoch |= epoch > options.epoch;
        if epoch == options.epoch {
            signed_successor = files.next(&trust)?;
            old_files = Some(files);
        } else if epoch.checked_sub(1) == Some(options.epoch) {
            next_server = Some((config, trust, files));
        }
    }
    if signed_successor.is_none() && !has_later_epoch {
        return Err(Error::NotEnded(options.epoch));
    }
    if options.dry_run {
        return Ok(());
    }
    let lock = |(config, trust, _): &(_, _, _)| backup::lock_data_directory(config, trust);
    let _data_lock = next_server.as_ref().map(lock).transpose()?;
    // Mark the old epoch as handed over, and record in the next one that its predecessor has retired.
    old_files.filter(|files| !files.is_retired()).map(|files| files.put_settled()).transpose()?;
    next_server.map(|(.., files)| files.put_before_retired()).transpose()?;
    Ok(())
}
