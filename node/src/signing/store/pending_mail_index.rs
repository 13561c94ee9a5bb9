//! An index of the mails that the witness store knows and the ledger may lack. A reconfiguration transfers them
//! individually, and the index spares it from comparing the two databases in full.
//!
//! # Specification
//!
//! 1. Every write of a vote, certificate, receipt or imported mail adds the mail's ID to the index, in the same batch.
//! 2. A periodic task removes the IDs that the ledger has, and stores the ledger's last entry in the same batch: the
//!    **watermark**.
//!
//! So every mail in the store is in the index, or in the log up to the watermark. The index can be used only with a
//! ledger that contains the watermark entry. Otherwise the databases are compared in full: after an upgrade, or if a
//! fork or a lost disk has removed that entry.

use std::time::Duration;

use fairpost_proto::ids::ExchangeId;
use fairpost_witness::ledger::{LedgerPosition, LedgerState};
use tokio::time::sleep_until;
use tracing::{info, warn};

use super::{Error, META, MailIndex, Store};
use crate::host::{background_work, ticker};
use crate::store::{self, Durability, IdPage, Ledger, LowDiskWritePolicy, WriteOps};

/// The prefix of an indexed ID.
pub(super) const UNLOGGED_PREFIX: &[u8] = b"unlogged ";
const WATERMARK: &[u8] = b"logged until";
const PRUNE_INTERVAL: Duration = Duration::from_secs(10);
/// Every index in which the store keeps mails. `Unlogged` is derived from these.
const ALL_MAIL_INDEXES: [MailIndex; 5] =
    [MailIndex::Voted, MailIndex::Certified, MailIndex::Handed, MailIndex::Receipts, MailIndex::Inherited];

fn key(exchange: &ExchangeId) -> Vec<u8> {
    [UNLOGGED_PREFIX, exchange.as_bytes()].concat()
}

pub(super) fn add(ops: &mut WriteOps, exchange: &ExchangeId) {
    ops.put(META, key(exchange), Vec::new());
}

fn put_watermark(ops: &mut WriteOps, &LedgerState { sequence, history, .. }: &LedgerState) {
    ops.put(META, WATERMARK, LedgerPosition { sequence, history, exchange_count: 0 }.to_bytes());
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Watermark {
    InLedger,
    /// The ledger is shorter, and is probably catching up.
    BeyondLedger,
    /// There is none, or the ledger has another entry in its place.
    Invalid,
}

impl Store {
    /// The mails that this store knows and the ledger lacks, in ascending order. The result is valid only if no
    /// snapshot or truncation has changed the ledger's edition meanwhile.
    pub(crate) async fn unlogged_mails(&self, ledger: &Ledger) -> Result<Vec<ExchangeId>, Error> {
        let is_indexed = self.watermark(ledger)? == Watermark::InLedger;
        // The estimate only sets the scan's priority. The pruned index is short, whereas the others grow with the log.
        let (indexes, estimated_mails) = if is_indexed {
            (&[MailIndex::Unlogged][..], 0)
        } else {
            (&ALL_MAIL_INDEXES[..], ledger.state().log.size())
        };
        let mut mails = Vec::new();
        for &index in indexes {
            let mut next = Some(IdPage::FIRST);
            while let Some(from) = next {
                let (page, unlogged) = self.compare_page(ledger, index, from, estimated_mails).await?;
                mails.extend(unlogged);
                next = page.next;
            }
        }
        mails.sort_unstable();
        mails.dedup();
        Ok(mails)
    }

    /// Prunes the index periodically. It never returns.
    pub(crate) async fn keep_unlogged_mails_pruned(&self, ledger: &Ledger) {
        let mut pruned_position = None;
        loop {
            let position = Some((ledger.edition(), ledger.last()));
            if pruned_position != position {
                match self.prune_unlogged_mails(ledger).await {
                    Ok(()) => pruned_position = position,
                    Err(Error::Store(store::Error::NoRoom { .. })) => {}
                    Err(error) => warn!(%error, "failed to update the index of pending mails; will retry"),
                }
            }
            sleep_until(ticker::next(PRUNE_INTERVAL)).await;
        }
    }

    /// Removes the mails that the ledger has from the index, after rebuilding it if necessary.
    pub async fn prune_unlogged_mails(&self, ledger: &Ledger) -> Result<(), Error> {
        // This can wait while the disk is nearly full.
        ledger.check_write_policy(LowDiskWritePolicy::NothingNew)?;
        let edition = ledger.edition();
        match self.watermark(ledger)? {
            Watermark::BeyondLedger => return Ok(()),
            Watermark::Invalid => self.rebuild_index(ledger, edition).await?,
            Watermark::InLedger => {}
        }
        let mut next = Some(IdPage::FIRST);
        while let Some(from) = next {
            let (page, unlogged) = self.compare_page(ledger, MailIndex::Unlogged, from, 0).await?;
            let mut ops = WriteOps::new();
            for logged in page.ids.iter().filter(|id| unlogged.binary_search(id).is_err()) {
                ops.delete(META, key(logged));
            }
            if !ops.is_empty() {
                let Some(state) = ledger.state_in_edition(edition).await else { return Ok(()) };
                put_watermark(&mut ops, &state);
                self.writer.write(ops, Durability::Synced).await?;
            }
            next = page.next;
        }
        Ok(())
    }

    /// Indexes every stored mail that the ledger lacks. Then sets the watermark, unless a snapshot or truncation has
    /// changed the ledger's `edition`.
    async fn rebuild_index(&self, ledger: &Ledger, edition: u64) -> Result<(), Error> {
        let (estimated_mails, mut throttle) = (ledger.state().log.size(), ledger.background_throttle());
        for index in ALL_MAIL_INDEXES {
            let mut next = Some(IdPage::FIRST);
            while let Some(from) = next {
                let ((page, unlogged), mut ops) =
                    (self.compare_page(ledger, index, from, estimated_mails).await?, WriteOps::new());
                unlogged.iter().for_each(|exchange| add(&mut ops, exchange));
                if !ops.is_empty() {
                    self.writer.write(ops, Durability::Synced).await?;
                }
                next = page.next;
                if next.is_some() {
                    throttle.pause().await;
                }
            }
        }
        let Some(state) = ledger.state_in_edition(edition).await else { return Ok(()) };
        let mut ops = WriteOps::new();
        put_watermark(&mut ops, &state);
        self.writer.write(ops, Durability::Synced).await?;
        if state.sequence > 0 {
            info!(
                mails = estimated_mails,
                "indexed the pending mails, so that a reconfiguration need not scan the database"
            );
        }
        Ok(())
    }

    /// A page of an index, and those of its IDs that the ledger lacks. `estimated_mails` is the size of the whole scan:
    /// a short one gets a higher priority.
    async fn compare_page(
        &self,
        ledger: &Ledger,
        index: MailIndex,
        from: ExchangeId,
        estimated_mails: u64,
    ) -> Result<(IdPage, Vec<ExchangeId>), Error> {
        let (store, ledger) = (self.clone(), ledger.clone());
        let comparison = background_work::spawn_for(estimated_mails, move || {
            let page = store.exchange_ids(index, &from)?;
            let unlogged = ledger.lacking(page.ids.clone())?;
            Ok((page, unlogged))
        });
        comparison.await.map_err(|error| store::Error::io(self.database.path(), &error))?
    }

    /// Whether the ledger contains the entry up to which the index was pruned.
    fn watermark(&self, ledger: &Ledger) -> Result<Watermark, Error> {
        let stored = self.database.get(META, WATERMARK)?.and_then(|bytes| LedgerPosition::parse(&bytes).ok());
        let Some(LedgerPosition { sequence, history, .. }) = stored else { return Ok(Watermark::Invalid) };
        Ok(match ledger.block(sequence)? {
            _ if sequence == 0 => Watermark::InLedger,
            Some(block) if block.history == history => Watermark::InLedger,
            Some(_) => Watermark::Invalid,
            None => Watermark::BeyondLedger,
        })
    }
}

#[cfg(test)]
mod tests;
