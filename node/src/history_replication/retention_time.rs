//! The time by which all of a member's stores erase evidence.
//!
//! # Specification
//!
//! It is the time of the newest log entry, or the member's clock if that is earlier. A **leap** is a gap of more than a
//! day between two entries, within an epoch or between epochs. Until the clock is a day past a leap, the time stays at
//! the entry before it, so that operators can correct clocks that have jumped together.
//!
//! An idle cluster's log has leaps too, so they raise no alarm. The time is derived from the stored logs, and so is the
//! same after a restart. Tested here, and by the e2e test `wrong_clocks_erase_nothing_and_are_named`.

use std::time::Duration;

use anyhow::{Context as _, Error};
use fairpost_proto::ids::{Span, Timestamp};
use tokio::task::spawn_blocking;
use tokio::time::sleep_until;
use tracing::warn;

use super::HistoryReplicator;
use crate::host::{clock, ticker};
use crate::store::EpochImportStatus;

const UPDATE_INTERVAL: Duration = Duration::from_secs(1);
const DAY: Span = Span::from_seconds(86_400);

/// One epoch's log. Its entries are numbered from 1, and their times ascend.
struct Log {
    length: u64,
    time_of: Box<dyn Fn(u64) -> Result<Option<Timestamp>, Error>>,
}

impl Log {
    fn time(&self, sequence: u64) -> Result<Timestamp, Error> {
        (self.time_of)(sequence)?.with_context(|| format!("log entry {sequence} is missing"))
    }
}

impl HistoryReplicator {
    /// The time against which retention periods are measured; [`Timestamp::EPOCH`] while nothing may be erased.
    pub(super) fn retention_time(&self) -> Timestamp {
        *self.0.retention_time.lock()
    }

    /// Keeps the retention time up to date, also in the running ledgers. Never returns.
    pub(crate) async fn follow_retention_time(self) {
        loop {
            let history = self.clone();
            let compute_task = spawn_blocking(move || {
                let epochs = (0..=history.trust().view().epoch()).rev();
                retention_time(epochs.map(|epoch| history.log_of(epoch)), clock::now())
            });
            let time = compute_task.await.unwrap_or_else(|error| Err(error.into())).unwrap_or_else(|error| {
                warn!(%error, "no evidence is erased while the log's times cannot be read");
                Timestamp::EPOCH
            });
            *self.0.retention_time.lock() = time;
            self.engines().iter().for_each(|engine| engine.ledger.set_retention_time(time));
            sleep_until(ticker::next(UPDATE_INTERVAL)).await;
        }
    }

    /// `None` if the epoch may have verdicts, but its log is not here.
    fn log_of(&self, epoch: u32) -> Option<Log> {
        let state = self.state(epoch);
        let ledger = self.engine(epoch).map(|engine| engine.ledger.clone());
        if let Some(ledger) = ledger.filter(|ledger| ledger.last() >= state.sequence) {
            let length = ledger.last();
            let time_of = move |sequence| Ok(ledger.block(sequence)?.map(|block| block.time));
            return Some(Log { length, time_of: Box::new(time_of) });
        }
        let is_empty = state.completeness == EpochImportStatus::Complete && state.verdicts == 0;
        let store = self.store().filter(|_| state.sequence > 0 || is_empty)?;
        let time_of = move |sequence| Ok(store.entry(epoch, sequence)?.map(|entry| entry.time));
        Some(Log { length: state.sequence, time_of: Box::new(time_of) })
    }
}

/// Computes the retention time from the epochs' `logs`, the newest first. A leap (a gap of over a day between entries)
/// that ended less than a day ago must span the moment a day ago, so only the entries on both sides of that moment are
/// compared.
fn retention_time(logs: impl Iterator<Item = Option<Log>>, now: Timestamp) -> Result<Timestamp, Error> {
    let mut newest = None;
    let mut first_recent = None;
    let mut last_old = None;
    for log in logs.skip_while(Option::is_none) {
        // A missing log may hide a leap, and may arrive at any moment.
        let Some(log) = log else { return Ok(Timestamp::EPOCH) };
        let (mut low, mut high) = (0, log.length);
        while low < high {
            // Probe the last and the first entry first: that ends the search in an idle or a young log.
            let sequence = match (low, high) {
                _ if high == log.length => high,
                (0, _) => 1,
                _ => low.midpoint(high + 1),
            };
            let time = log.time(sequence)?;
            newest.get_or_insert(time);
            if time.plus(DAY) <= now {
                (low, last_old) = (sequence, Some(time));
            } else {
                (high, first_recent) = (sequence - 1, Some(time));
            }
        }
        if last_old.is_some() {
            break;
        }
    }
    Ok(match last_old.zip(first_recent) {
        Some((before, after)) if before.plus(DAY) < after => before,
        _ => newest.unwrap_or(Timestamp::EPOCH).min(now),
    })
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::proptest;

    use super::*;
    use crate::testing::after;

    fn hour(hours: u64) -> Timestamp {
        after(hours * 3600)
    }

    fn log(hours: &[u64]) -> Log {
        let hours = hours.to_vec();
        let length = hours.len() as u64;
        Log { length, time_of: Box::new(move |sequence| Ok(Some(hour(hours[sequence as usize - 1])))) }
    }

    /// `epochs` are in the order in which they ran.
    fn retention_at(epochs: &[&[u64]], now: u64) -> Timestamp {
        retention_time(epochs.iter().rev().map(|hours| Some(log(hours))), hour(now)).unwrap()
    }

    #[test]
    fn both_log_and_clock_limit_erasure() {
        assert_eq!(retention_at(&[&[1, 2]], 9000), hour(2));
        assert_eq!(retention_at(&[&[1, 2, 9000]], 3), hour(3));
        assert_eq!(retention_at(&[&[]], 3), Timestamp::EPOCH);
    }

    #[test]
    fn a_time_leap_delays_erasure_by_one_day() {
        assert_eq!(retention_at(&[&[1, 2, 26]], 26), hour(26));
        for epochs in [&[&[1, 2, 27, 28][..]][..], &[&[1, 2], &[], &[27, 28]]] {
            assert_eq!([28, 50, 51].map(|now| retention_at(epochs, now)), [2, 2, 28].map(hour));
        }
    }

    #[test]
    fn a_repaired_leap_excuses_no_later_one() {
        assert_eq!(retention_at(&[&[1, 9000], &[2, 3]], 9100), hour(3));
        assert_eq!(retention_at(&[&[1, 9000], &[2, 3, 9001]], 9001), hour(3));
    }

    #[test]
    fn a_missing_log_counts_as_a_leap() {
        let retention_at =
            |now| retention_time([None, Some(log(&[9, 10])), None].into_iter(), hour(now)).unwrap();
        assert_eq!([32, 33].map(retention_at), [Timestamp::EPOCH, hour(10)]);
    }

    proptest! {
        #[test]
        fn every_recent_leap_is_found(gaps in vec(0..30_u64, 1..40), split in 0..40_usize, idle in 0..30_u64) {
            let hours: Vec<u64> = (1..=gaps.len()).map(|end| gaps[..end].iter().sum()).collect();
            let last = *hours.last().unwrap();
            let leap = hours.windows(2).find(|pair| pair[1] - pair[0] > 24 && last + idle < pair[1] + 24);
            let epochs: [&[u64]; 2] = hours.split_at(split.min(hours.len())).into();
            assert_eq!(retention_at(&epochs, last + idle), hour(leap.map_or(last, |pair| pair[0])));
        }
    }
}
