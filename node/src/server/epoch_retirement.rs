//! Retires a member's oldest epoch: its engine stops, and its databases are deleted.
//!
//! # Specification
//!
//! From level 3 on this happens automatically, once
//!
//! - a later epoch runs on this server;
//! - the history has a complete copy, and no other member needs its engine
//!   ([`may_retire`](crate::history_replication::HistoryReplicator::may_retire));
//! - the next epoch has the revocations and this member's claims, which it serves from then on.
//!
//! A marker is synced before anything is deleted, so after a crash the epoch either runs or its deletion resumes.

#[path = "../compat/server/manual_retirement.rs"]
mod compat;

use std::io;

use fairpost_proto::cluster_config::View;
use fairpost_proto::feature_level::FeatureLevel;
use tokio::task::spawn_blocking;
use tracing::info;

use super::Error;
use super::supervisor::{EpochState, SupervisedEpoch, Supervisor};
use crate::config::{Config, credential};
use crate::keys::{KeyShareFile, KeyShareProvider as _};
use crate::ledger::EpochHandoverStage;
use crate::reconfiguration::epoch_files::EpochFilePaths;
use crate::reconfiguration::{
    directory_layout, gradual_file_deletion, key_resharing_state_files, revocations,
};
use crate::store::DataDir;

impl Supervisor {
    /// Below level 3 a downgrade must find everything in its place.
    fn may_delete(&self) -> bool {
        self.engines().next_back().is_some_and(|newest| newest.serving.member.level() >= FeatureLevel::THIRD)
    }

    pub(super) async fn retire_oldest(&mut self) -> Result<(), Error> {
        let Some(newest) = self.engines().next_back() else { return Ok(()) };
        let mut slots = self.slots.iter();
        let (Some((&key, oldest)), Some((_, next))) = (slots.next(), slots.next()) else { return Ok(()) };
        let (history, files) = (self.host.history.clone(), EpochFilePaths::new(&oldest.config.data));
        let epoch = oldest.epoch;
        if epoch >= newest.epoch() {
            return Ok(());
        }
        if !self.may_delete() {
            self.stop_retired().await;
            return Ok(());
        }
        if !history.may_retire(epoch)
            || history.needs_archive(&oldest.config.data)
            || !has_left_all(oldest, next)?
        {
            return Ok(());
        }
        DataDir::forbid_downgrade(&self.host.config().data)?;
        self.stop_engine(key, EpochState::Retired).await;
        files.put_archived()?;
        let Some(SupervisedEpoch { config, directory, .. }) = self.slots.get(&key) else { return Ok(()) };
        let (first, config, directory) = (self.host.config().clone(), config.clone(), directory.clone());
        let deleting = spawn_blocking(move || {
            if erase_share(&config, history.trust().view_of(epoch))? {
                history.note_erased(epoch)?;
            }
            let delete = || {
                directory_layout::delete_databases(&config.data, &first.data)?;
                if config.listen != first.listen {
                    directory_layout::add_former_port(&first.data, config.listen.port())?;
                }
                directory.map_or(Ok(()), |directory| {
                    directory_layout::remove(&directory.join(directory_layout::CONFIG))
                })?;
                directory_layout::prune(&first.data, epoch)
            };
            delete().map_err(|error: io::Error| Error::File {
                what: "the data directory",
                path: config.data.clone(),
                problem: error.to_string(),
            })
        });
        deleting.await.map_err(|error| Error::Fatal(error.to_string()))??;
        tokio::spawn(gradual_file_deletion::empty(self.host.config().data.clone()));
        self.slots.remove(&key);
        info!(
            epoch,
            "shut down a previous cluster configuration (epoch) permanently and deleted its databases"
        );
        Ok(())
    }
}

/// Whether the next epoch has what this member owes it from the one before.
fn has_left_all(before: &SupervisedEpoch, next: &SupervisedEpoch) -> Result<bool, Error> {
    let Some((before, next)) = before.engine().zip(next.engine()) else { return Ok(true) };
    let (old, new) = (&before.serving.contact, &next.serving.contact);
    // A member that has rejoined owes nothing: the others went on without it.
    if new.ledger.tenure().is_forgotten() {
        return Ok(true);
    }
    let has_claims = !matches!(old.ledger.tenure().stage(), EpochHandoverStage::Closed(_))
        || old.witness.is_rolled_back()
        || matches!(new.ledger.tenure().stage(), EpochHandoverStage::Closed(_))
        || next.serving.member.claims(before.epoch()).is_some()
        || before.serving.member.ending.files.is_retired();
    Ok(has_claims && revocations::are_inherited(&old.ledger, &new.ledger)?)
}

/// Overwrites what is left of the epoch's share. Returns whether none is left: a credential is its owner's to destroy.
fn erase_share(config: &Config, view: Option<&View>) -> Result<bool, Error> {
    key_resharing_state_files::erase(&config.data)?;
    if credential::is(&config.share) {
        return Ok(false);
    }
    // An erased file still keeps a member from starting without its data.
    match view.map(|view| KeyShareFile::open(&config.share, view, &config.name)) {
        Some(Ok(share)) => share.erase()?,
        _ => KeyShareFile::destroy(&config.share)?,
    }
    Ok(true)
}
