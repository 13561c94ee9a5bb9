//! Replaces damaged parts of the history.
//!
//! 1. The damaged part is set aside: a linked ledger at once, the store's own database at the next start.
//! 2. Each log in it is merged back as far as its first unreadable entry.
//! 3. The rest is fetched like any missing history. One source is enough, because all of it is verified.
//! 4. Whatever else is readable is merged too, since no other member may have it.
//! 5. The copy is deleted once the store has as many verdicts and proofs as before. If even those numbers are
//!    unreadable, a quorum must hold each epoch.
//!
//! Until the numbers are reached, this member neither reports a complete copy nor rules out a verdict.

use std::collections::BTreeMap;
use std::path::PathBuf;

use fairpost_api::v1::HoldingState;
use tracing::info;

use super::{Error, HistoryReplicator};
use crate::host::background_work;
use crate::reconfiguration::gradual_file_deletion;
use crate::store::{DamagedHistory, Salvage, SalvageExtent, damage};

/// How far each copy has been salvaged since the server started.
pub(super) type SalvagedExtents = BTreeMap<PathBuf, SalvageExtent>;

impl HistoryReplicator {
    /// Whether the server should restart, to set the store's own database aside.
    pub(crate) fn needs_new_store(&self) -> bool {
        damage::persist(&self.store_path()) && self.check_disk_space().is_ok()
    }

    pub(super) fn is_damaged(&self, epoch: u32) -> bool {
        // The order avoids a race: a ledger is listed in `damaged_copies` before the store stops reporting its damage.
        self.store().is_some_and(|store| store.is_damaged() || store.has_damaged_ledger(epoch))
            || self.has_lost_verdicts(epoch)
    }

    /// Whether the store has less of the epoch than before a part was set aside.
    pub(super) fn has_lost_verdicts(&self, epoch: u32) -> bool {
        let copies = self.0.damaged_copies.lock();
        copies
            .iter()
            .filter_map(|copy| copy.contents.get(&epoch))
            .any(|former_state| !self.state(epoch).covers(former_state))
    }

    /// Sets damaged ledgers aside, and salvages each damaged copy up to `extent`. After a full salvage, deletes the
    /// copies whose content the store has again.
    pub(super) async fn repair(
        &self,
        extent: SalvageExtent,
        salvaged: &mut SalvagedExtents,
    ) -> Result<(), Error> {
        // An operator accepts a loss by removing the copy.
        self.0.damaged_copies.lock().retain(|copy| damage::exists(&copy.path) != Ok(false));
        self.set_ledgers_aside().await?;
        let copies = self.0.damaged_copies.lock().clone();
        salvaged.retain(|path, _| copies.iter().any(|copy| copy.path == *path));
        for copy in copies {
            if salvaged.get(&copy.path) < Some(&extent) {
                self.salvage(&copy, extent).await?;
                salvaged.insert(copy.path.clone(), extent);
            }
            if extent == SalvageExtent::Everything && self.is_replaced(&copy) {
                gradual_file_deletion::discard(copy.path.clone(), self.0.options.data.clone()).await?;
                salvaged.remove(&copy.path);
                info!(path = %copy.path.display(), "repaired the history, and deleted the damaged copy");
            }
        }
        Ok(())
    }

    pub(super) fn has_ledger_to_set_aside(&self) -> bool {
        self.store().is_some_and(|store| {
            store.linked_epochs().into_iter().any(|epoch| store.has_damaged_ledger(epoch))
        })
    }

    async fn set_ledgers_aside(&self) -> Result<(), Error> {
        let (trust, Some(store)) = (self.trust(), self.store()) else { return Ok(()) };
        for epoch in store.linked_epochs() {
            let Some(view) = trust.view_of(epoch).filter(|_| store.has_damaged_ledger(epoch)).cloned() else {
                continue;
            };
            // Without disk space for a replacement, keep the damaged ledger: it still answers for most mails.
            self.check_disk_space()?;
            let (store, path) = (store.clone(), store.ledger_path(epoch));
            let contents = BTreeMap::from([(epoch, store.state(epoch))]);
            self.0.damaged_copies.lock().push(DamagedHistory { path, epoch: Some(epoch), contents });
            let moved_copy = background_work::spawn_for(0, move || store.set_ledger_aside(&view)).await;
            let mut copies = self.0.damaged_copies.lock();
            copies.pop();
            copies.push(moved_copy??);
        }
        Ok(())
    }

    async fn salvage(&self, copy: &DamagedHistory, extent: SalvageExtent) -> Result<(), Error> {
        let trust = self.trust();
        for epoch in 0..trust.view().epoch() {
            let Some(view) = trust.view_of(epoch).filter(|_| copy.concerns(epoch)).cloned() else { continue };
            let store = self.store_or_create()?;
            let size = copy.contents.get(&epoch).map_or(0, |former_state| former_state.log_size);
            let copy = copy.clone();
            let mut next = Some(
                background_work::spawn_for(0, move || Salvage::begin(&copy, store, view, extent)).await??,
            );
            while let Some(mut salvage) = next {
                self.check_disk_space()?;
                let step = move || salvage.step().map(|has_more| has_more.then_some(salvage));
                next = background_work::spawn_for(size, step).await??;
            }
        }
        Ok(())
    }

    fn is_replaced(&self, copy: &DamagedHistory) -> bool {
        if copy.contents.is_empty() {
            let is_restored = |epoch| {
                let own_holding = self.holding(epoch);
                own_holding.state() == HoldingState::Archived
                    && !self.lags_behind_peers(&own_holding)
                    && self.is_held_by_quorum(epoch)
            };
            return self.current_engine().is_some()
                && (0..self.trust().view().epoch()).filter(|epoch| copy.concerns(*epoch)).all(is_restored);
        }
        let mut contents = copy.contents.iter();
        contents.all(|(epoch, former_state)| {
            !self.is_damaged(*epoch) && self.state(*epoch).completeness >= former_state.completeness
        })
    }
}
