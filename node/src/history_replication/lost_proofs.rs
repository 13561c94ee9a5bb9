//! Counts the verdicts within the retention period for which this member has no quorum certificate, and so no proof.

use std::time::{Duration, Instant};

use tokio::time::sleep;

use super::{Error, HistoryReplicator};
use crate::host::background_work;
use crate::host::proof_loss::ProofLoss;
use crate::store::EpochImportStatus;

/// A shorter scan raises no alarm.
const GRACE: Duration = Duration::from_secs(10);

impl HistoryReplicator {
    /// Whether more proofs may be lost than it has counted so far.
    pub fn is_checking_proofs(&self) -> bool {
        self.0.unchecked_since.lock().is_some_and(|since| since.elapsed() > GRACE)
    }

    /// Of the running epoch and the history.
    pub fn lost_proofs(&self) -> ProofLoss {
        let running = self.current_engine().map(|engine| engine.copies.missing().lost);
        running.unwrap_or_default().plus(self.lost_in_history())
    }

    pub(super) fn lost_in_history(&self) -> ProofLoss {
        *self.0.lost.lock()
    }

    /// Until then, certificates are still arriving.
    fn is_final(&self, epoch: u32) -> bool {
        self.engine(epoch).is_none() && self.state(epoch).completeness != EpochImportStatus::Unfinished
    }

    fn uncertified(&self) -> u64 {
        let epochs = (0..self.trust().view().epoch()).filter(|epoch| self.is_final(*epoch));
        epochs.map(|epoch| self.state(epoch)).map(|state| state.verdicts.saturating_sub(state.proofs)).sum()
    }

    /// Leaves out the uncertified verdicts that are erased, or certified in another epoch. It never returns.
    pub(super) async fn scan_for_lost_proofs(&self) {
        // A loss can also end without a change of the number, so it is checked again.
        let (mut scanned, mut again) = (0, None::<Instant>);
        loop {
            let (began, all, own) = (Instant::now(), self.uncertified(), self.clone());
            if all == 0 {
                *self.0.lost.lock() = ProofLoss::default();
            } else if all != scanned || again.is_some_and(|again| again <= began) {
                *self.0.unchecked_since.lock() = (all > scanned).then_some(began);
                let found = background_work::spawn(move || own.count_lost()).await.ok().and_then(Result::ok);
                // What can't be read is not known to be harmless.
                let lost = found.unwrap_or_else(|| ProofLoss { count: all, ..self.lost_in_history() });
                *self.0.lost.lock() = lost;
                *self.0.unchecked_since.lock() = None;
                again = (lost.count > 0).then(|| began + began.elapsed() * 50);
            }
            scanned = all;
            sleep(Duration::from_secs(1).max(began.elapsed())).await;
        }
    }

    fn count_lost(&self) -> Result<ProofLoss, Error> {
        let mut lost = ProofLoss::default();
        let Some(store) = self.store() else { return Ok(lost) };
        for id in store.uncertified()? {
            let best = store.find(&self.trust(), &id?)?;
            let Some(best) = best.filter(|best| self.is_final(best.epoch)) else { continue };
            let running = self.current_engine().map(|it| it.witness.verdict_record(&best.leaf.exchange));
            let one = ProofLoss::one(best.leaf.time);
            let mut records = running.transpose()?.flatten().into_iter().chain([best]);
            if records.all(|record| record.certificate.is_none() && record.dropped.is_none()) {
                lost = lost.plus(one);
            }
        }
        Ok(lost)
    }
}
