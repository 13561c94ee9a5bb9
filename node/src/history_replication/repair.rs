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
pub(super) type Salvaged = BTreeMap<PathBuf, SalvageExtent>;

impl HistoryReplicator {
    /// Whether the server should restart, to set the store's own database aside.
    pub fn needs_new_store(&self) -> bool {
        damage::persist(&self.store_path()) && self.check_room().is_ok()
    }

    pub(super) fn is_damaged(&self, epoch: u32) -> bool {
        // In this order: a ledger is expected back before it stops counting as damaged.
        self.store().is_some_and(|store| store.is_damaged() || store.has_damaged_ledger(epoch))
            || self.has_lost_verdicts(epoch)
    }

    /// Whether the store has less of the epoch than before a part was set aside.
    pub(super) fn has_lost_verdicts(&self, epoch: u32) -> bool {
        let copies = self.0.set_aside.lock();
        copies.iter().filter_map(|copy| copy.contents.get(&epoch)).any(|had| !self.state(epoch).covers(had))
    }

    /// Steps 1 and 2, or 1, 4 and 5.
    pub(super) async fn repair(&self, extent: SalvageExtent, salvaged: &mut Salvaged) -> Result<(), Error> {
        // An operator accepts a loss by removing the copy.
        self.0.set_aside.lock().retain(|copy| damage::exists(&copy.path) != Ok(false));
        self.set_ledgers_aside().await?;
        let copies = self.0.set_aside.lock().clone();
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
            // Without room for a replacement, the ledger still answers for most mails.
            self.check_room()?;
            let (store, path) = (store.clone(), store.ledger_path(epoch));
            let contents = BTreeMap::from([(epoch, store.state(epoch))]);
            self.0.set_aside.lock().push(DamagedHistory { path, epoch: Some(epoch), contents });
            let moved = background_work::spawn_for(0, move || store.set_ledger_aside(&view)).await;
            let mut copies = self.0.set_aside.lock();
            copies.pop();
            copies.push(moved??);
        }
        Ok(())
    }

    async fn salvage(&self, copy: &DamagedHistory, extent: SalvageExtent) -> Result<(), Error> {
        let trust = self.trust();
        for epoch in 0..trust.view().epoch() {
            let Some(view) = trust.view_of(epoch).filter(|_| copy.concerns(epoch)).cloned() else { continue };
            let (store, size, copy) = (
                self.store_or_create()?,
                copy.contents.get(&epoch).map_or(0, |had| had.log_size),
                copy.clone(),
            );
            let mut next = Some(
                background_work::spawn_for(0, move || Salvage::begin(&copy, store, view, extent)).await??,
            );
            while let Some(mut salvage) = next {
                self.check_room()?;
                let step = move || salvage.step().map(|has_more| has_more.then_some(salvage));
                next = background_work::spawn_for(size, step).await??;
            }
        }
        Ok(())
    }

    fn is_replaced(&self, copy: &DamagedHistory) -> bool {
        if copy.contents.is_empty() {
            let is_back = |epoch| {
                let own = self.holding(epoch);
                own.state() == HoldingState::Archived && !self.lags(&own) && self.is_held_by_quorum(epoch)
            };
            return self.current_engine().is_some()
                && (0..self.trust().view().epoch()).filter(|epoch| copy.concerns(*epoch)).all(is_back);
        }
        let mut contents = copy.contents.iter();
        contents.all(|(epoch, had)| {
            !self.is_damaged(*epoch) && self.state(*epoch).completeness >= had.completeness
        })
    }
}
