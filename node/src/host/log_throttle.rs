//! Rate limits for log lines.
//!
//! # Guarantees
//!
//! - [`throttled!`]: for events that another member can trigger, one line of each kind is written per
//!   [`THROTTLE_INTERVAL`], and the next reports how many were suppressed (test
//!   `one_line_a_minute_reports_the_suppressed_count`). At level debug none is suppressed.
//! - [`LogBurstLimiter`]: no other call site writes more than [`MAX_BURST_LINES`] lines per [`THROTTLE_INTERVAL`]. The
//!   last line says so, and the next reports how many were suppressed (test
//!   `a_call_site_is_limited_to_one_burst_a_minute`).

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::hash::Hash;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

pub(crate) const THROTTLE_INTERVAL: Duration = Duration::from_secs(60);
/// How many lines a call site may write per interval.
const MAX_BURST_LINES: u32 = 10;

/// Logs at this level if the [`LogThrottle`] allows a line of this kind, and otherwise at level debug.
macro_rules! throttled {
    ($throttle:expr, $kind:expr => $level:ident, $($line:tt)+) => {
        match $throttle.try_log($kind) {
            Some(left_out) => {
                let left_out = (left_out > 0).then_some(left_out);
                tracing::$level!(left_out, $($line)+);
            }
            None => tracing::debug!($($line)+),
        }
    };
}
pub(crate) use throttled;

/// When a line of each kind was last written. A kind identifies the culprit and the event; there are only a few kinds,
/// whatever other members send.
pub(crate) struct LogThrottle<K>(Mutex<HashMap<K, LastLine>>);

struct LastLine {
    written_at: Instant,
    /// The number of lines suppressed since then.
    suppressed: u64,
}

impl<K> Default for LogThrottle<K> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Eq + Hash> LogThrottle<K> {
    /// If a line of this kind may be written now, returns how many were suppressed since the last one.
    pub(crate) fn try_log(&self, kind: K) -> Option<u64> {
        self.try_log_at(kind, Instant::now())
    }

    fn try_log_at(&self, kind: K, now: Instant) -> Option<u64> {
        let mut last_lines = self.0.lock();
        let last_line = match last_lines.entry(kind) {
            Entry::Occupied(last_line) => last_line.into_mut(),
            Entry::Vacant(entry) => {
                entry.insert(LastLine { written_at: now, suppressed: 0 });
                return Some(0);
            }
        };
        if now.saturating_duration_since(last_line.written_at) < THROTTLE_INTERVAL {
            last_line.suppressed = last_line.suppressed.saturating_add(1);
            return None;
        }
        Some(std::mem::replace(last_line, LastLine { written_at: now, suppressed: 0 }).suppressed)
    }
}

/// Counts the recent lines of each call site `K`.
pub(crate) struct LogBurstLimiter<K>(Mutex<HashMap<K, Burst>>);

struct Burst {
    started_at: Instant,
    lines_written: u32,
    suppressed: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogDecision {
    /// How many lines of this call site were suppressed before this one.
    pub(crate) suppressed: u64,
    /// Whether further lines are suppressed for the rest of the interval.
    pub(crate) is_last: bool,
}

impl<K> Default for LogBurstLimiter<K> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Eq + Hash> LogBurstLimiter<K> {
    /// Decides whether this call site may write another line now.
    pub(crate) fn try_log(&self, call_site: K, now: Instant) -> Option<LogDecision> {
        let mut bursts = self.0.lock();
        let burst =
            bursts.entry(call_site).or_insert(Burst { started_at: now, lines_written: 0, suppressed: 0 });
        let mut suppressed = 0;
        if now.saturating_duration_since(burst.started_at) >= THROTTLE_INTERVAL {
            suppressed = burst.suppressed;
            *burst = Burst { started_at: now, lines_written: 0, suppressed: 0 };
        }
        if burst.lines_written == MAX_BURST_LINES {
            burst.suppressed = burst.suppressed.saturating_add(1);
            return None;
        }
        burst.lines_written += 1;
        Some(LogDecision { suppressed, is_last: burst.lines_written == MAX_BURST_LINES })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_line_a_minute_reports_the_suppressed_count() {
        let (throttle, start) = (LogThrottle::default(), Instant::now());
        // A thousand a second, for three minutes.
        let flood = (0..180_000)
            .map(|millis| throttle.try_log_at((3, "vote"), start + Duration::from_millis(millis)));
        assert_eq!(flood.flatten().collect::<Vec<_>>(), [0, 59_999, 59_999]);
        let other = [(3, "root"), (2, "vote")].map(|kind| throttle.try_log_at(kind, start));
        assert_eq!(other, [Some(0); 2], "another kind, and another member");
        assert_eq!(throttle.try_log_at((3, "vote"), start + 4 * THROTTLE_INTERVAL), Some(59_999));
    }

    #[test]
    fn a_call_site_is_limited_to_one_burst_a_minute() {
        let (bursts, start) = (LogBurstLimiter::default(), Instant::now());
        let flood =
            (0..120_000).filter_map(|millis| bursts.try_log("vote", start + Duration::from_millis(millis)));
        let flood: Vec<LogDecision> = flood.collect();
        assert_eq!(flood.len(), 2 * MAX_BURST_LINES as usize);
        let counts: Vec<_> = flood.iter().map(|decision| (decision.suppressed, decision.is_last)).collect();
        assert_eq!(counts[..2], [(0, false); 2]);
        assert_eq!(counts[9..12], [(0, true), (59_990, false), (0, false)]);
        assert!(bursts.try_log("other", start).is_some());
    }
}
