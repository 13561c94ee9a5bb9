//! Retires a member's oldest epoch: its engine stops, and its databases are deleted.
//!
//! # Specification
//!
//! This happens automatically, once
//!
//! - a later epoch runs on this server;
//! - the history has a complete copy, and no other member needs its engine
//!   ([`may_retire`](crate::history_replication::HistoryReplicator::may_retire));
//! - the next epoch has the revocations.
//!
//! A marker is synced before anything is deleted, so after a crash the epoch either runs or its deletion resumes.

use std::io;

use fairpost_proto::cluster_config::View;
use tokio::task::spawn_blocking;
use tracing::info;

use super::Error;
use super::supervisor::{EpochState, SupervisedEpoch, Supervisor};
use crate::config::{Config, credential};
use crate::keys::{KeyShareFile, KeyShareProvider as _};
use crate::migrate;
use crate::reconfiguration::epoch_files::EpochFilePaths;
use crate::reconfiguration::{
    directory_layout, gradual_file_deletion, key_resharing_state_files, revocations,
};

impl Supervisor {
    pub(super) async fn retire_oldest(&mut self) -> Result<(), Error> {
        let Some(newest) = self.engines().next_back() else { return Ok(()) };
        let mut epochs = self.epochs.iter();
        let (Some((&key, oldest)), Some((_, next))) = (epochs.next(), epochs.next()) else { return Ok(()) };
        let history = self.shared.history.clone();
        let files = EpochFilePaths::new(&oldest.config.data);
        let epoch = oldest.epoch;
        if epoch >= newest.epoch() {
            return Ok(());
        }
        let needs_archive = migrate::has_unimported_archive(&oldest.config.data)
            && !history.missing_epochs(newest.epoch()).is_empty();
        if !history.may_retire(epoch) || needs_archive || !is_handed_over(oldest, next)? {
            return Ok(());
        }
        self.stop_engine(key, EpochState::Retired).await;
        files.put_archived()?;
        let Some(SupervisedEpoch { config, directory, .. }) = self.epochs.get(&key) else { return Ok(()) };
        let (base_config, config, directory) =
            (self.shared.config().clone(), config.clone(), directory.clone());
        let delete_task = spawn_blocking(move || {
            if erase_share(&config, history.trust().view_of(epoch))? {
                history.note_erased(epoch)?;
            }
            let delete = || {
                directory_layout::delete_databases(&config.data, &base_config.data)?;
                if config.listen != base_config.listen {
                    directory_layout::add_former_port(&base_config.data, config.listen.port())?;
                }
                directory.map_or(Ok(()), |directory| {
                    directory_layout::remove(&directory.join(directory_layout::CONFIG))
                })?;
                directory_layout::prune(&base_config.data, epoch)
            };
            delete().map_err(|error: io::Error| Error::File {
                what: "the data directory",
                path: config.data.clone(),
                problem: error.to_string(),
            })
        });
        delete_task.await.map_err(|error| Error::Fatal(error.to_string()))??;
        tokio::spawn(gradual_file_deletion::empty(self.shared.config().data.clone()));
        self.epochs.remove(&key);
        info!(
            epoch,
            "shut down a previous cluster configuration (epoch) permanently and deleted its databases"
        );
        Ok(())
    }
}

/// Whether the next epoch has taken over the previous one's revocations.
fn is_handed_over(previous: &SupervisedEpoch, next: &SupervisedEpoch) -> Result<bool, Error> {
    let Some((previous, next)) = previous.engine().zip(next.engine()) else { return Ok(true) };
    let (old_contact, new_contact) = (&previous.services.contact, &next.services.contact);
    // A member that has rejoined has nothing to hand over: the others began the epoch without it.
    if new_contact.ledger.tenure().may_have_lost_state() {
        return Ok(true);
    }
    Ok(revocations::are_inherited(&old_contact.ledger, &new_contact.ledger)?)
}

/// Overwrites what is left of the epoch's key share. Returns false for a systemd credential, which only the server's
/// owner can destroy.
fn erase_share(config: &Config, view: Option<&View>) -> Result<bool, Error> {
    key_resharing_state_files::erase(&config.data)?;
    if credential::is(&config.share) {
        return Ok(false);
    }
    // Keep the erased file if possible: its presence stops a member from starting without its data.
    match view.map(|view| KeyShareFile::open(&config.share, view, &config.name)) {
        Some(Ok(share)) => share.erase()?,
        _ => KeyShareFile::destroy(&config.share)?,
    }
    Ok(true)
}
