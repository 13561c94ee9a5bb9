//! Tracks the size and age of the log, so that the purge point can be found without reading it. Pure.
//!
//! # Guarantees
//!
//! The retained log covers at least [`LogRetention::bytes`], or everything younger than [`LogRetention::time`],
//! whichever is less. It exceeds that by at most one [`GRAINS`]th plus one entry ([`LogSize::surplus`]; tests here).

use std::collections::VecDeque;
use std::time::Duration;

use fairpost_proto::ids::{Span, Timestamp};

/// How much of the log is retained solely for lagging nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogRetention {
    /// The log is purged when it has more bytes than this.
    pub bytes: u64,
    /// Entries older than this are purged.
    pub time: Duration,
}

impl Default for LogRetention {
    /// 64 MiB, one day.
    fn default() -> Self {
        Self { bytes: 64 << 20, time: Duration::from_secs(24 * 3600) }
    }
}

impl LogRetention {
    /// Shortens the retention so that no entry outlasts the view's retention period, because entries contain what
    /// people signed.
    #[must_use]
    pub fn within(self, retention: Span) -> Self {
        Self { time: self.time.min(Duration::from_millis(retention.millis() / 2)), ..self }
    }
}

/// The retained log is purged in this many parts, since purging entry by entry would cost more than it saves.
const GRAINS: u64 = 16;

/// A run of entries.
#[derive(Clone, Copy, Debug)]
struct Run {
    first: u64,
    last: u64,
    bytes: u64,
    /// When the first of them was appended.
    began: Timestamp,
    /// When the last of them was appended.
    seen: Timestamp,
}

/// The runs of entries that make up the log.
#[derive(Debug)]
pub(super) struct LogSize {
    keep: LogRetention,
    runs: VecDeque<Run>,
    bytes: u64,
}

impl LogSize {
    pub(super) const fn new(keep: LogRetention) -> Self {
        Self { keep, runs: VecDeque::new(), bytes: 0 }
    }

    pub(super) fn add(&mut self, index: u64, bytes: u64, seen: Timestamp) {
        self.bytes = self.bytes.saturating_add(bytes);
        // A run ages with its last entry, so a trickle of entries must not keep it open.
        let longest = (self.keep.time / GRAINS as u32).max(Duration::from_secs(1));
        let is_young = |run: &Run| Duration::from_millis(seen.distance(run.began).millis()) < longest;
        match self.runs.back_mut() {
            Some(run) if run.bytes < self.keep.bytes / GRAINS && is_young(run) => {
                (run.last, run.seen) = (index, seen);
                run.bytes = run.bytes.saturating_add(bytes);
            }
            _ => self.runs.push_back(Run { first: index, last: index, bytes, began: seen, seen }),
        }
    }

    /// The last entry, if there is one.
    pub(super) fn last(&self) -> Option<u64> {
        self.runs.back().map(|run| run.last)
    }

    /// Forgets the entries from `index` on.
    pub(super) fn truncate(&mut self, index: u64) {
        while let Some(run) = self.runs.pop_back() {
            if run.first < index {
                // Its bytes are over-counted, which ends when it is purged.
                let last = run.last.min(index.saturating_sub(1));
                self.runs.push_back(Run { last, ..run });
                break;
            }
            self.bytes = self.bytes.saturating_sub(run.bytes);
        }
    }

    /// Forgets the entries up to and including `index`.
    pub(super) fn purge(&mut self, index: u64) {
        while let Some(run) = self.runs.pop_front() {
            if run.last > index {
                self.runs.push_front(run);
                break;
            }
            self.bytes = self.bytes.saturating_sub(run.bytes);
        }
    }

    /// The last entry that need not be kept at the time `now`, if there is one.
    pub(super) fn surplus(&self, now: Timestamp) -> Option<u64> {
        let keep = u64::try_from(self.keep.time.as_millis()).unwrap_or(u64::MAX);
        let (mut left, mut surplus) = (self.bytes, None);
        for run in &self.runs {
            let old = now.millis().saturating_sub(run.seen.millis()) > keep;
            if left <= self.keep.bytes && !old {
                break;
            }
            left = left.saturating_sub(run.bytes);
            surplus = Some(run.last);
        }
        surplus
    }

    pub(super) const fn keep(&self) -> LogRetention {
        self.keep
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Timestamp {
        Timestamp::from_seconds(seconds).unwrap()
    }

    fn extent(bytes: u64, seconds: u64) -> LogSize {
        LogSize::new(LogRetention { bytes, time: Duration::from_secs(seconds) })
    }

    #[test]
    fn what_exceeds_the_size_is_surplus_from_the_front() {
        let mut extent = extent(1600, 1000);
        for index in 0..16 {
            extent.add(index, 100, at(1));
        }
        assert_eq!(extent.surplus(at(2)), None, "just as much as is kept");
        extent.add(16, 250, at(1));
        assert_eq!(extent.surplus(at(2)), Some(2), "1850 bytes, three entries less make 1550");
        extent.purge(2);
        assert_eq!((extent.bytes(), extent.surplus(at(2))), (1550, None));
    }

    #[test]
    fn what_is_too_old_is_surplus_whatever_its_size() {
        let mut extent = extent(16, 60);
        extent.add(0, 1, at(100));
        extent.add(1, 1, at(150));
        assert_eq!(extent.surplus(at(160)), None, "just as old as is kept");
        assert_eq!(extent.surplus(at(161)), Some(0));
        assert_eq!(extent.surplus(at(1000)), Some(1));
    }

    #[test]
    fn a_trickle_of_entries_keeps_no_old_one() {
        let mut extent = LogSize::new(LogRetention::default().within(Span::from_seconds(320)));
        for second in 0..400 {
            extent.add(second, 1, at(second));
        }
        assert_eq!(extent.surplus(at(400)), Some(239));
    }

    #[test]
    fn a_truncated_log_is_no_longer_counted() {
        let mut extent = extent(1600, 60);
        for index in 0..8 {
            extent.add(index, 100, at(1));
        }
        extent.truncate(5);
        assert_eq!(extent.bytes(), 500);
        extent.add(5, 5000, at(1));
        assert_eq!(extent.surplus(at(1)), Some(5), "one entry alone is more than is kept");
        extent.purge(5);
        assert_eq!((extent.bytes(), extent.surplus(at(1))), (0, None));
    }
}
