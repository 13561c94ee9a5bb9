//! `node retire`, which scripts for version 0.1.0-2 call. Epochs retire automatically, so it acts only on one that
//! can't: an epoch without a quorum to transfer its pending mails, or whose ledger is not archived yet.

use std::path::Path;

use fairpost_node::config::Config;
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
    plan: &RetirementOptions<'_>,
    now: Timestamp,
    progress: Progress<'_>,
) -> Result<Option<RestoreSummary>, Error> {
    let (mut old, mut ended, mut next, mut has_later) = (None, None, None, false);
    for server in
        local_servers::all(plan.config).into_iter().filter(|server| server.stage != LifecycleStage::Joining)
    {
        let config = Config::load_from_outside(&server.path).map_err(settings::Error::from)?;
        let (trust, files) = (settings::own_trust(&config)?, EpochFilePaths::new(&config.data));
        let epoch = trust.view().epoch();
        has_later |= epoch > plan.epoch;
        if epoch == plan.epoch {
            ended = files.next(&trust)?;
            old = Some(files);
        } else if epoch.checked_sub(1) == Some(plan.epoch) {
            next = Some((config, trust, files));
        }
    }
    if ended.is_none() && !has_later {
        return Err(Error::NotEnded(plan.epoch));
    }
    let old = old.filter(|old| !old.is_retired());
    let is_handed_over = old.as_ref().is_none_or(EpochFilePaths::is_settled);
    if let Some(deadline) = ended.map(|ended| ended.last_deadline_before())
        && !(is_handed_over || plan.force || deadline <= now)
    {
        return Err(Error::TooEarly(deadline));
    }
    // Such scripts go on to delete the epoch's databases.
    let lacks_copy = has_later && old.as_ref().is_some_and(|old| !old.is_copied());
    if lacks_copy && is_handed_over && plan.backup.is_none() {
        return Err(Error::NotArchived(plan.epoch));
    }
    if plan.dry_run {
        return Ok(None);
    }
    let restored =
        plan.backup.filter(|_| lacks_copy).map(|backup| backup::restore(backup, plan.config, progress));
    let restored = restored.transpose()?;
    if plan.force {
        let _stopped =
            next.as_ref().map(|(config, trust, _)| backup::take_folder(config, trust)).transpose()?;
        old.map(|old| old.put_settled()).transpose()?;
        next.map(|(.., files)| files.put_before_retired()).transpose()?;
    }
    Ok(restored)
}
