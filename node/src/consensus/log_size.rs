//! Tracks the size and age of the log, so that the purge point can be found without reading it. Pure.
//!
//! # Guarantees
//!
//! The retained log covers half of [`LogRetention::bytes`], or everything younger than [`LogRetention::time`],
//! whichever is less, to within one of its [`SEGMENT_COUNT`] segments ([`LogSize::last_purgeable`]; tests here).

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::time::Duration;

use fairpost_proto::ids::{Span, Timestamp};

/// How much of the log is retained solely for lagging nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogRetention {
    /// The log is purged down to half of this when it has more bytes.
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
    pub(crate) fn within(self, retention: Span) -> Self {
        Self { time: self.time.min(Duration::from_millis(retention.millis() / 2)), ..self }
    }
}

/// The retained log is tracked in this many parts, since purging entry by entry would cost more than it saves.
const SEGMENT_COUNT: u64 = 16;
/// A large log has more segments, so that [`LogSize::bytes_in`] stays accurate.
const MAX_SEGMENT_BYTES: u64 = 4 << 20;

/// Consecutive entries that are purged together.
#[derive(Clone, Copy, Debug)]
struct Segment {
    first_index: u64,
    last_index: u64,
    bytes: u64,
    first_appended_at: Timestamp,
    last_appended_at: Timestamp,
}

/// The segments that make up the log.
#[derive(Debug)]
pub(super) struct LogSize {
    retention: LogRetention,
    segments: VecDeque<Segment>,
    bytes: u64,
}

impl LogSize {
    pub(super) const fn new(retention: LogRetention) -> Self {
        Self { retention, segments: VecDeque::new(), bytes: 0 }
    }

    pub(super) fn add(&mut self, index: u64, bytes: u64, appended_at: Timestamp) {
        self.bytes = self.bytes.saturating_add(bytes);
        // A segment's age is that of its last entry, so a trickle of entries must not keep it open.
        let max_span = (self.retention.time / SEGMENT_COUNT as u32).max(Duration::from_secs(1));
        let is_young = |segment: &Segment| {
            Duration::from_millis(appended_at.distance(segment.first_appended_at).millis()) < max_span
        };
        let max_bytes = (self.retention.bytes / SEGMENT_COUNT).min(MAX_SEGMENT_BYTES);
        match self.segments.back_mut() {
            Some(segment) if segment.bytes < max_bytes && is_young(segment) => {
                (segment.last_index, segment.last_appended_at) = (index, appended_at);
                segment.bytes = segment.bytes.saturating_add(bytes);
            }
            _ => self.segments.push_back(Segment {
                first_index: index,
                last_index: index,
                bytes,
                first_appended_at: appended_at,
                last_appended_at: appended_at,
            }),
        }
    }

    pub(super) fn last_index(&self) -> Option<u64> {
        self.segments.back().map(|segment| segment.last_index)
    }

    /// Forgets the entries from `index` on.
    pub(super) fn truncate(&mut self, index: u64) {
        while let Some(segment) = self.segments.pop_back() {
            if segment.first_index < index {
                // The segment's size still includes the truncated entries, until it is purged.
                let last_index = segment.last_index.min(index.saturating_sub(1));
                self.segments.push_back(Segment { last_index, ..segment });
                break;
            }
            self.bytes = self.bytes.saturating_sub(segment.bytes);
        }
    }

    /// Forgets the entries up to and including `index`.
    pub(super) fn purge(&mut self, index: u64) {
        while let Some(segment) = self.segments.pop_front() {
            if segment.last_index > index {
                self.segments.push_front(segment);
                break;
            }
            self.bytes = self.bytes.saturating_sub(segment.bytes);
        }
    }

    /// The last entry that need not be kept at the time `now`, if there is one.
    pub(super) fn last_purgeable(&self, now: Timestamp) -> Option<u64> {
        let max_age_millis = u64::try_from(self.retention.time.as_millis()).unwrap_or(u64::MAX);
        // Reclaiming the space rewrites all entries that stay, so a purge should remove about as many.
        let max_bytes = self.retention.bytes / if self.bytes > self.retention.bytes { 2 } else { 1 };
        let mut remaining_bytes = self.bytes;
        let mut last_purgeable = None;
        for segment in &self.segments {
            let is_expired = now.millis().saturating_sub(segment.last_appended_at.millis()) > max_age_millis;
            if remaining_bytes <= max_bytes && !is_expired {
                break;
            }
            remaining_bytes = remaining_bytes.saturating_sub(segment.bytes);
            last_purgeable = Some(segment.last_index);
        }
        last_purgeable
    }

    /// The size of the entries with these indexes, rounded up to whole segments.
    pub(super) fn bytes_in(&self, indexes: RangeInclusive<u64>) -> u64 {
        if indexes.is_empty() {
            return 0;
        }
        let segments =
            self.segments.iter().rev().take_while(|segment| segment.last_index >= *indexes.start());
        segments.filter(|segment| segment.first_index <= *indexes.end()).map(|segment| segment.bytes).sum()
    }

    pub(super) const fn retention(&self) -> LogRetention {
        self.retention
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

    fn with_retention(bytes: u64, seconds: u64) -> LogSize {
        LogSize::new(LogRetention { bytes, time: Duration::from_secs(seconds) })
    }

    #[test]
    fn an_oversized_log_is_purged_to_half() {
        let mut log = with_retention(1600, 1000);
        for index in 0..16 {
            log.add(index, 100, at(1));
        }
        assert_eq!(log.last_purgeable(at(2)), None, "exactly at the size limit");
        log.add(16, 250, at(1));
        assert_eq!(log.last_purgeable(at(2)), Some(10), "1850 bytes, eleven entries less make 750");
        log.purge(10);
        assert_eq!((log.bytes(), log.last_purgeable(at(2))), (750, None));
    }

    #[test]
    fn purges_rewrite_no_more_than_is_appended() {
        let (mut log, mut rewritten_bytes) = (with_retention(16_000, 1000), 0);
        for index in 0..10_000 {
            log.add(index, 100, at(1));
            if let Some(last) = log.last_purgeable(at(1)) {
                log.purge(last);
                rewritten_bytes += log.bytes();
            }
            assert!(log.bytes() <= 16_000);
        }
        assert!(rewritten_bytes <= 10_000 * 100, "{rewritten_bytes}");
    }

    #[test]
    fn expired_entries_are_purgeable_whatever_their_size() {
        let mut log = with_retention(16, 60);
        log.add(0, 1, at(100));
        log.add(1, 1, at(150));
        assert_eq!(log.last_purgeable(at(160)), None, "exactly at the age limit");
        assert_eq!(log.last_purgeable(at(161)), Some(0));
        assert_eq!(log.last_purgeable(at(1000)), Some(1));
    }

    #[test]
    fn a_trickle_of_entries_keeps_no_old_one() {
        let mut log = LogSize::new(LogRetention::default().within(Span::from_seconds(320)));
        for second in 0..400 {
            log.add(second, 1, at(second));
        }
        assert_eq!(log.last_purgeable(at(400)), Some(239));
    }

    #[test]
    fn a_range_is_measured_whatever_the_retention() {
        let mut log = with_retention(u64::MAX, 60);
        for index in 0..100 {
            log.add(index, 1 << 20, at(1));
        }
        let mebibytes = |first, last| log.bytes_in(first..=last) >> 20;
        assert_eq!([mebibytes(0, u64::MAX), mebibytes(40, 59), mebibytes(41, 60)], [100, 20, 24]);
        assert_eq!([mebibytes(42, 41), mebibytes(100, u64::MAX)], [0, 0]);
    }

    #[test]
    fn a_truncated_log_is_no_longer_counted() {
        let mut log = with_retention(1600, 60);
        for index in 0..8 {
            log.add(index, 100, at(1));
        }
        log.truncate(5);
        assert_eq!(log.bytes(), 500);
        log.add(5, 5000, at(1));
        assert_eq!(log.last_purgeable(at(1)), Some(5), "one entry alone exceeds the size limit");
        log.purge(5);
        assert_eq!((log.bytes(), log.last_purgeable(at(1))), (0, None));
    }
}
