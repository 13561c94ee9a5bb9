//! Counts the verdicts within the retention period for which this member has no quorum certificate, and so no proof.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use tokio::time::sleep;

use super::{Error, HistoryReplicator};
use crate::host::background_work;
use crate::store::EpochImportStatus;

impl HistoryReplicator {
    /// Of the running epoch and the history.
    pub fn lost_proofs(&self) -> u64 {
        self.current_engine().map_or(0, |engine| engine.copies.missing().lost) + self.lost_in_history()
    }

    pub(super) fn lost_in_history(&self) -> u64 {
        self.uncertified().saturating_sub(self.0.harmless.load(Ordering::Relaxed))
    }

    /// Until then, certificates are still arriving.
    fn is_final(&self, epoch: u32) -> bool {
        self.engine(epoch).is_none() && self.state(epoch).completeness != EpochImportStatus::Unfinished
    }

    fn uncertified(&self) -> u64 {
        let epochs = (0..self.trust().view().epoch()).filter(|epoch| self.is_final(*epoch));
        epochs.map(|epoch| self.state(epoch)).map(|state| state.verdicts.saturating_sub(state.proofs)).sum()
    }

    /// Finds the uncertified verdicts that are erased, or certified in another epoch. It never returns.
    pub(super) async fn discount_harmless(&self) {
        loop {
            let (began, all, own) = (Instant::now(), self.uncertified(), self.clone());
            let lost =
                if all == 0 { Ok(Ok(0)) } else { background_work::spawn(move || own.count_lost()).await };
            if let Ok(Ok(lost)) = lost {
                self.0.harmless.store(all.saturating_sub(lost), Ordering::Relaxed);
            }
            sleep(Duration::from_secs(1).max(began.elapsed() * 50)).await;
        }
    }

    fn count_lost(&self) -> Result<u64, Error> {
        let (Some(store), mut lost) = (self.store(), 0) else { return Ok(0) };
        for id in store.uncertified()? {
            let best = store.find(&self.trust(), &id?)?;
            let Some(best) = best.filter(|best| self.is_final(best.epoch)) else { continue };
            let running = self.current_engine().map(|it| it.witness.verdict_record(&best.leaf.exchange));
            let mut records = running.transpose()?.flatten().into_iter().chain([best]);
            lost += u64::from(records.all(|record| record.certificate.is_none() && record.dropped.is_none()));
        }
        Ok(lost)
    }
}
