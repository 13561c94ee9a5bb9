//! `node retire`, which scripts for version 0.1.0-2 call. Epochs retire automatically, so it acts only on one that
//! can't: an epoch without a quorum to transfer its pending mails, or whose ledger is not archived yet.

use std::path::Path;

use fairpost_node::reconfiguration::epoch_files::{self, EpochFilePaths};
use fairpost_proto::ids::Timestamp;

use crate::backup::{self, RestoreSummary};
use crate::evidence::Progress;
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
    /// Recipients may still accept the epoch's pending mails.
    #[error(
        "the old cluster configuration has not yet transferred its pending mails to the new one, and recipients may \
         accept them until {0}: keep its members running until `fairpostctl health` says fine. With --force, those \
         mails may stay pending forever"
    )]
    TooEarly(Timestamp),
    /// The member has not archived the epoch yet.
    #[error(
        "the data of the old cluster configuration (epoch {0}) is not archived on this member yet: start the server, \
         which archives it automatically"
    )]
    NotArchived(u32),
}

/// Settings for retiring an epoch.
pub struct RetirementOptions<'a> {
    /// The member's configuration.
    pub config: &'a Path,
    pub epoch: u32,
    /// The directory of a backup.
    pub backup: Option<&'a Path>,
    /// Whether to abandon mails that recipients may still accept.
    pub force: bool,
    /// Whether to check only, without changing anything.
    pub dry_run: bool,
}

/// Ensures that the epoch needs nothing more on this machine. Returns what was restored from the backup, if anything.
///
/// # Errors
///
/// If the epoch cannot be retired. A backup may have been restored by then.
pub fn retire(
    options: &RetirementOptions<'_>,
    now: Timestamp,
    progress: Progress<'_>,
) -> Result<Option<RestoreSummary>, Error> {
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
    let old_files = old_files.filter(|old_files| !old_files.is_retired());
    let is_handed_over = old_files.as_ref().is_none_or(EpochFilePaths::is_settled);
    if let Some(deadline) = signed_successor.map(|signed_successor| signed_successor.last_deadline_before())
        && !(is_handed_over || options.force || deadline <= now)
    {
        return Err(Error::TooEarly(deadline));
    }
    // Scripts for version 0.1.0-2 delete the epoch's databases after this command, so they must be archived.
    let is_unarchived = has_later_epoch && old_files.as_ref().is_some_and(|old_files| !old_files.is_copied());
    if is_unarchived && is_handed_over && options.backup.is_none() {
        return Err(Error::NotArchived(options.epoch));
    }
    if options.dry_run {
        return Ok(None);
    }
    let restored = options
        .backup
        .filter(|_| is_unarchived)
        .map(|backup| backup::restore(backup, options.config, progress));
    let restored = restored.transpose()?;
    if options.force {
        let _data_lock = next_server
            .as_ref()
            .map(|(config, trust, _)| backup::lock_data_directory(config, trust))
            .transpose()?;
        // Mark the old epoch as handed over, and record in the next one that its predecessor has retired.
        old_files.map(|old_files| old_files.put_settled()).transpose()?;
        next_server.map(|(.., files)| files.put_before_retired()).transpose()?;
    }
    Ok(restored)
}
