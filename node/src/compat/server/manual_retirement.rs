//! Epochs that `node retire` of version 0.1.0-2 has retired.

use super::{EpochState, Error, SupervisedEpoch, Supervisor};
use crate::config::credential;
use crate::reconfiguration::epoch_files::EpochFilePaths;

impl Supervisor {
    /// Records the key shares that `node retire` of version 0.1.0-2 has destroyed.
    pub(crate) fn note_destroyed_shares(&self) -> Result<(), Error> {
        for SupervisedEpoch { epoch, config, .. } in self.slots.values() {
            if EpochFilePaths::new(&config.data).is_retired()
                && !credential::is(&config.share)
                && !config.share.exists()
            {
                self.host.history.note_erased(*epoch)?;
            }
        }
        Ok(())
    }

    /// What version 0.1.0-2 has retired runs only until its ledger is copied.
    pub(super) async fn stop_retired(&mut self) {
        let is_done = |slot: &SupervisedEpoch| {
            slot.engine().is_some() && !EpochFilePaths::new(&slot.config.data).needs_engine()
        };
        let done: Vec<u32> =
            self.slots.iter().filter(|(_, slot)| is_done(slot)).map(|(key, _)| *key).collect();
        for key in done {
            self.stop_engine(key, EpochState::Retired).await;
        }
    }
}
