//! An epoch's boundary: the time up to which mails may have been decided by earlier epochs.
//!
//! Normally that is the epoch's start. But versions before 0.4.0 signed starts out of order, and took the operators'
//! word in a disaster recovery. So the boundary is the latest of all starts on this server's disk. Retired epochs and
//! backups have no starts, and count with the creation time of their latest decided mail.
//!
//! Tested by the e2e test `an_early_epoch_start_causes_no_second_verdict`.

use std::path::Path;

use fairpost_proto::cluster_config::View;
use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::ids::{Span, Timestamp};
use fairpost_proto::trust::Trust;
use fairpost_witness::epoch::next_view::{ClusterSignedConfig, start_after_loss};
use fairpost_witness::epoch::tenure::creation_time;
use tracing::warn;

use super::directory_layout;
use super::epoch_files::{self, EpochFilePaths};
use crate::history_replication::HistoryReplicator;
use crate::host::clock;
use crate::host::conditions::{ConditionKind, Conditions};
use crate::store::{self, PastEpochStore};

const ALARM_SUBJECT: &str = "the order of starts";
const PAGE_BYTES: usize = 1 << 20;

pub(crate) struct Boundary {
    pub(crate) time: Timestamp,
    /// Whether signatures prove that the epoch's start is too early. An erased mail proves nothing, because its
    /// creation time is only estimated.
    is_out_of_order: bool,
}

impl Boundary {
    /// The latest of this epoch's start, all earlier starts, and the creation times of earlier epochs' mails.
    /// Read errors are only logged, because damage to a past epoch must not keep the server from starting.
    pub(crate) fn find(
        signed_config: &ClusterSignedConfig,
        first_data: &Path,
        history: &HistoryReplicator,
    ) -> Self {
        let mut boundary = Self { time: signed_config.starts_at, is_out_of_order: false };
        let epoch = signed_config.trust.view().epoch();
        let past_epochs =
            directory_layout::later_epochs(first_data).into_iter().filter(|(number, _)| *number < epoch);
        for data in past_epochs.map(|(_, directory)| directory.join("data")).chain([first_data.to_owned()]) {
            match EpochFilePaths::new(&data).signed_config(&signed_config.trust) {
                Ok(past_config) => boundary
                    .raise(past_config.map_or(Timestamp::EPOCH, |past_config| past_config.starts_at), true),
                Err(error) => warn!(%error, "cannot compare this epoch's start with an earlier one"),
            }
        }
        boundary.cover_history(&signed_config.trust, epoch, signed_config.is_after_loss(), history);
        boundary
    }

    /// Detects dates from the future on a server that waits for a disaster recovery. Returns the boundary that results
    /// from its restored history and stored start, if that is later than the start that its clock gives now.
    pub(crate) fn ahead_of_recovery(
        data: &Path,
        history: &HistoryReplicator,
    ) -> Result<Option<Timestamp>, epoch_files::Error> {
        let trust = history.trust();
        let stored_start = EpochFilePaths::new(data).start_after_loss()?;
        let start_by_clock = start_after_loss(clock::now(), trust.view().parameters().skew);
        let mut boundary =
            Self { time: stored_start.unwrap_or(start_by_clock).max(start_by_clock), is_out_of_order: false };
        boundary.cover_history(&trust, trust.view().epoch().saturating_add(1), true, history);
        Ok(Some(boundary.time).filter(|time| *time > start_by_clock))
    }

    /// Raises the boundary to the creation time of the latest mail that the epochs before `epoch` have decided.
    fn cover_history(&mut self, trust: &Trust, epoch: u32, is_recovery: bool, history: &HistoryReplicator) {
        let Some(store) = history.store() else { return };
        for view in (0..epoch).filter_map(|past_epoch| trust.view_of(past_epoch)) {
            let mut result = self.cover_log(&store, view);
            // If the epoch's log is archived (`sequence` > 0), records outside it count only after a disaster recovery,
            // when they come from a backup. Without one, a quorum has signed a start that is later than their mails,
            // and former members' keys could forge their dates.
            if is_recovery || store.state(view.epoch()).sequence == 0 {
                result = result.and(self.cover_records(&store, view));
            }
            if let Err(error) = result {
                history.record_if_corrupt(&error);
                warn!(%error, "cannot compare this epoch's start with the mails of an earlier one");
            }
        }
    }

    /// Sets or clears the alarm for an epoch that starts too early. `signed_config` is the newest epoch's.
    pub(crate) fn report(&self, signed_config: &ClusterSignedConfig, conditions: &Conditions) {
        if !self.is_out_of_order {
            return conditions.clear(ConditionKind::Epoch, ALARM_SUBJECT);
        }
        let text = format!(
            "epoch {} starts out of order, so mails sealed from {} to {} may have two verdicts: run `fairpostctl \
             audit`, and then `fairpostctl key refresh`",
            signed_config.trust.view().epoch(),
            signed_config.starts_at,
            self.time
        );
        conditions.set(ConditionKind::Epoch, ALARM_SUBJECT, text);
    }

    /// Raises the boundary to `time`. If `time` is later and proved by signatures, the epoch's start is out of order.
    fn raise(&mut self, time: Timestamp, is_signed: bool) {
        self.is_out_of_order |= is_signed && time > self.time;
        self.time = self.time.max(time);
    }

    /// Raises the boundary to a mail's creation time. If its NRO is erased, that is at most one skew after
    /// `recorded_at`.
    fn cover_mail(&mut self, nro: Option<&[u8]>, recorded_at: Timestamp, skew: Span, is_certified: bool) {
        match nro.and_then(creation_time) {
            Some(created_at) => self.raise(created_at, is_certified),
            None => self.raise(recorded_at.plus(skew), false),
        }
    }

    /// Raises the boundary to the creation time of the latest decided mail in an archived log. Reads only the end of
    /// the log, because the times of its entries ascend.
    fn cover_log(&mut self, store: &PastEpochStore, view: &View) -> Result<(), store::Error> {
        let (epoch, skew) = (view.epoch(), view.parameters().skew);
        for sequence in (1..=store.state(epoch).sequence).rev() {
            let Some(entry) = store.entry(epoch, sequence)?.filter(|entry| entry.time.plus(skew) > self.time)
            else {
                break;
            };
            for (leaf_index, leaf) in entry.leaves.iter().enumerate() {
                let is_certified =
                    entry.votes.iter().filter(|vote| vote.has(leaf_index)).count() >= view.quorum().q();
                let record = store.leaf_record(epoch, &entry, leaf_index)?;
                if let Some(record) = record.filter(|record| is_certified || record.token.is_some()) {
                    self.cover_mail(record.nro.as_deref(), leaf.time, skew, is_certified);
                }
            }
        }
        Ok(())
    }

    /// Raises the boundary to the creation time of the latest certified mail whose record is stored outside a log.
    /// Records are sorted by time, so the scan starts one skew before the boundary.
    fn cover_records(&mut self, store: &PastEpochStore, view: &View) -> Result<(), store::Error> {
        let skew = view.parameters().skew;
        let mut cursor = self.time.millis().saturating_sub(skew.millis()).to_be_bytes().to_vec();
        while !cursor.is_empty() {
            let (page, next_cursor) = store.records(view.epoch(), &cursor, PAGE_BYTES)?;
            let records = page.iter().filter_map(|bytes| VerdictRecord::parse(bytes).ok());
            for record in records.filter(|record| record.certificate.is_some()) {
                self.cover_mail(record.nro.as_deref(), record.leaf.time, skew, true);
            }
            cursor = next_cursor;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestSigners, after};

    #[test]
    fn only_a_certified_nro_proves_a_start_out_of_order() {
        let world = TestSigners::new();
        let (nro, created_at) = (world.nro(1), after(world.created));
        let cover = |nro: Option<&[u8]>, is_certified| {
            let mut boundary = Boundary { time: Timestamp::EPOCH, is_out_of_order: false };
            boundary.cover_mail(nro, after(50), Span::from_seconds(5), is_certified);
            (boundary.time, boundary.is_out_of_order)
        };
        assert_eq!(cover(Some(nro.bytes()), true), (created_at, true));
        assert_eq!(cover(Some(nro.bytes()), false), (created_at, false));
        assert_eq!(cover(None, true), (after(55), false));
    }
}
