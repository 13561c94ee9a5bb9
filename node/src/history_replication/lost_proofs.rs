//! Counts the verdicts within the retention period for which this member has no quorum certificate, and so no proof.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use fairpost_proto::ids::Timestamp;
use tokio::time::timeout;

use super::{Error, HistoryReplicator};
use crate::host::background_work;
use crate::host::conditions::ConditionKind;
use crate::host::proof_loss::ProofLoss;
use crate::store::EpochImportStatus;

const SCAN_PENDING_TEXT: &str =
    "it is still checking whether the verdicts of past epochs have their proofs: wait";

/// The numbers of verdicts and of proofs, for each epoch that has fewer proofs.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct UncertifiedCounts(BTreeMap<u32, (u64, u64)>);

impl UncertifiedCounts {
    fn count(&self) -> u64 {
        self.0.values().map(|(verdicts, proofs)| verdicts - proofs).sum()
    }

    /// Whether any epoch is new, has another number of verdicts, or has fewer proofs than in `before`.
    fn may_have_new_losses(&self, before: &Self) -> bool {
        self.0.iter().any(|(epoch, current)| {
            before.0.get(epoch).is_none_or(|previous| current.0 != previous.0 || current.1 < previous.1)
        })
    }
}

impl HistoryReplicator {
    /// The conditions that report lost proofs, and a pending scan that may find more.
    pub(crate) fn proof_conditions(&self) -> Vec<(ConditionKind, String)> {
        // Read this before the losses, so that a scan that ends meanwhile shows as either pending or a loss.
        let scanned_counts = self.0.scanned_counts.lock().clone();
        let scan_pending = self
            .uncertified_counts()
            .may_have_new_losses(&scanned_counts)
            .then(|| (ConditionKind::Epoch, SCAN_PENDING_TEXT.to_owned()));
        let loss = self.lost_proofs();
        (loss.count > 0)
            .then(|| (ConditionKind::Proofs, loss.to_string()))
            .into_iter()
            .chain(scan_pending)
            .collect()
    }

    /// The lost proofs of the running epoch and of the history together.
    pub(crate) fn lost_proofs(&self) -> ProofLoss {
        let running_epoch_loss = self.current_engine().map(|engine| engine.copies.missing().lost);
        running_epoch_loss.unwrap_or_default().plus(self.lost_in_history())
    }

    /// Whether the missing proof of a verdict from this epoch and time is among those that the operators have accepted
    /// as lost.
    pub(crate) fn is_proof_loss_accepted(&self, epoch: u32, time: Timestamp, accepted: ProofLoss) -> bool {
        let loss = self.lost_in_history();
        self.is_epoch_final(epoch) && loss.covers(ProofLoss::one(time)) && accepted.covers(loss)
    }

    pub(super) fn lost_in_history(&self) -> ProofLoss {
        *self.0.lost_proofs.lock()
    }

    /// Whether the epoch's engine has stopped and its import has ended. Until then, quorum certificates may still
    /// arrive.
    fn is_epoch_final(&self, epoch: u32) -> bool {
        self.engine(epoch).is_none() && self.state(epoch).completeness != EpochImportStatus::Unfinished
    }

    fn uncertified_counts(&self) -> UncertifiedCounts {
        let epochs = (0..self.trust().view().epoch()).filter(|epoch| self.is_epoch_final(*epoch));
        let states =
            epochs.map(|epoch| (epoch, self.state(epoch))).filter(|(_, state)| state.verdicts > state.proofs);
        UncertifiedCounts(states.map(|(epoch, state)| (epoch, (state.verdicts, state.proofs))).collect())
    }

    /// Keeps the count of lost proofs up to date. Verdicts that are erased, or certified in another epoch, do not
    /// count. Never returns.
    pub(super) async fn scan_for_lost_proofs(&self) {
        // A loss can end while the counts stay the same, so a scan that finds one is repeated.
        let mut rescan_at = None::<Instant>;
        let mut engine_updates = self.0.engines.subscribe();
        loop {
            let scanned_counts = self.0.scanned_counts.lock().clone();
            let started_at = Instant::now();
            let uncertified = self.uncertified_counts();
            let history = self.clone();
            if uncertified.count() == 0 {
                *self.0.lost_proofs.lock() = ProofLoss::default();
            } else if uncertified != scanned_counts
                || rescan_at.is_some_and(|rescan_at| rescan_at <= started_at)
            {
                // `fairpostctl health` waits for the scan of new verdicts. A repeated scan is not urgent, so it counts
                // as bulk work.
                let work_size = if uncertified.may_have_new_losses(&scanned_counts) {
                    uncertified.count()
                } else {
                    u64::MAX
                };
                let scan_result = background_work::spawn_for(work_size, move || history.count_lost_proofs())
                    .await
                    .ok()
                    .and_then(Result::ok);
                // If the scan fails, assume that every uncertified verdict has lost its proof.
                let loss = scan_result
                    .unwrap_or_else(|| ProofLoss { count: uncertified.count(), ..self.lost_in_history() });
                *self.0.lost_proofs.lock() = loss;
                rescan_at = (loss.count > 0).then(|| started_at + started_at.elapsed() * 50);
            }
            *self.0.scanned_counts.lock() = uncertified;
            // The alarm for a retired epoch should last no longer than its scan.
            let _ = timeout(Duration::from_secs(1).max(started_at.elapsed()), engine_updates.changed()).await;
        }
    }

    fn count_lost_proofs(&self) -> Result<ProofLoss, Error> {
        let mut loss = ProofLoss::default();
        let Some(store) = self.store() else { return Ok(loss) };
        for id in store.uncertified()? {
            let best = store.find(&self.trust(), &id?)?;
            let Some(best) = best.filter(|best| self.is_epoch_final(best.epoch)) else { continue };
            let running_record =
                self.current_engine().map(|engine| engine.witness.verdict_record(&best.leaf.exchange));
            let single_loss = ProofLoss::one(best.leaf.time);
            let mut records = running_record.transpose()?.flatten().into_iter().chain([best]);
            if records.all(|record| record.certificate.is_none() && record.dropped.is_none()) {
                loss = loss.plus(single_loss);
            }
        }
        Ok(loss)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use fairpost_api::tls::Credentials;
    use fairpost_proto::evidence_log::VerdictRecord;
    use fairpost_proto::ids::Verdict;
    use tokio::sync::watch;

    use super::*;
    use crate::history_replication::Options;
    use crate::store::MemoryBudget;
    use crate::testing::{TestSigners, after, until};

    #[test]
    fn a_found_proof_hides_no_new_verdict() {
        let counts = |epoch, verdicts, proofs| UncertifiedCounts([(epoch, (verdicts, proofs))].into());
        let later = [counts(0, 5, 4), counts(0, 6, 4), counts(1, 5, 3), counts(0, 5, 2)];
        assert_eq!(later.map(|now| now.may_have_new_losses(&counts(0, 5, 3))), [false, true, true, true]);
    }

    #[tokio::test]
    async fn unchecked_verdicts_raise_an_alarm_at_once() {
        let (world, data) = (TestSigners::new(), tempfile::tempdir().unwrap());
        let options = Options {
            name: "n1".into(),
            data: data.path().to_owned(),
            memory: MemoryBudget::new(8 << 20),
            key: world.key(0),
            credentials: Credentials::generate(&world.identities[0], &[], after(0)).unwrap(),
            newest: watch::Sender::new(Arc::new(world.trust_after_a_change())),
        };
        let history = HistoryReplicator::open(options).unwrap();
        assert!(history.proof_conditions().is_empty());

        let (leaf, command) =
            (world.leaf(1, Verdict::Released, after(10)), world.command(1, Verdict::Released));
        let (nro, evidence) = (Some(command.nro), command.evidence);
        let token = world.token(&leaf.exchange, leaf.verdict).to_bytes();
        let record = VerdictRecord { epoch: 0, leaf, nro, evidence, dropped: None, certificate: None, token };
        history.put(&world.view, record).unwrap();
        history.store().unwrap().finish(0, EpochImportStatus::Complete).unwrap();
        assert_eq!(history.proof_conditions(), [(ConditionKind::Epoch, SCAN_PENDING_TEXT.to_owned())]);

        let lost = [(ConditionKind::Proofs, ProofLoss::one(leaf.time).to_string())];
        tokio::select! {
            () = history.scan_for_lost_proofs() => panic!("the scan must run for ever"),
            () = until("the lost proof as the only condition", || history.proof_conditions() == lost) => {}
        }
    }
}
