//! Rate limits for log lines.
//!
//! # Guarantees
//!
//! - [`throttled!`]: for events that another member can trigger, one line of each kind is written per [`PAUSE`], and
//!   the next reports how many were suppressed (test `one_line_a_minute_counts_the_others`). At level debug none is
//!   suppressed.
//! - [`LogBurstLimiter`]: no other call site writes more than [`BURST`] lines per [`PAUSE`]. The last line says so, and
//!   the next reports how many were suppressed (test `a_place_writes_so_many_lines_a_minute`).

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::hash::Hash;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The rate limits' interval.
pub(crate) const PAUSE: Duration = Duration::from_secs(60);
/// How many lines a call site may write per interval.
const BURST: u32 = 10;

/// Logs at this level if the [`LogThrottle`] allows a line of this kind, and otherwise at level debug.
macro_rules! throttled {
    ($throttle:expr, $kind:expr => $level:ident, $($line:tt)+) => {
        match $throttle.due($kind) {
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
pub(crate) struct LogThrottle<K>(Mutex<HashMap<K, Last>>);

struct Last {
    written: Instant,
    /// The number of lines suppressed since then.
    left_out: u64,
}

impl<K> Default for LogThrottle<K> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Eq + Hash> LogThrottle<K> {
    /// If a line of this kind may be written now, returns how many were suppressed since the last one.
    pub(crate) fn due(&self, kind: K) -> Option<u64> {
        self.due_at(kind, Instant::now())
    }

    fn due_at(&self, kind: K, now: Instant) -> Option<u64> {
        let mut all = self.0.lock();
        let last = match all.entry(kind) {
            Entry::Occupied(last) => last.into_mut(),
            Entry::Vacant(place) => {
                place.insert(Last { written: now, left_out: 0 });
                return Some(0);
            }
        };
        if now.saturating_duration_since(last.written) < PAUSE {
            last.left_out = last.left_out.saturating_add(1);
            return None;
        }
        Some(std::mem::replace(last, Last { written: now, left_out: 0 }).left_out)
    }
}

/// Counts the recent lines of each call site `K`.
pub(crate) struct LogBurstLimiter<K>(Mutex<HashMap<K, Burst>>);

struct Burst {
    began: Instant,
    written: u32,
    left_out: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogDecision {
    /// How many lines of this call site were suppressed before this one.
    pub(crate) left_out: u64,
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
    pub(crate) fn due(&self, place: K, now: Instant) -> Option<LogDecision> {
        let mut all = self.0.lock();
        let burst = all.entry(place).or_insert(Burst { began: now, written: 0, left_out: 0 });
        let mut left_out = 0;
        if now.saturating_duration_since(burst.began) >= PAUSE {
            left_out = burst.left_out;
            *burst = Burst { began: now, written: 0, left_out: 0 };
        }
        if burst.written == BURST {
            burst.left_out = burst.left_out.saturating_add(1);
            return None;
        }
        burst.written += 1;
        Some(LogDecision { left_out, is_last: burst.written == BURST })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_line_a_minute_counts_the_others() {
        let (throttle, begun) = (LogThrottle::default(), Instant::now());
        // A thousand a second, for three minutes.
        let flood =
            (0..180_000).map(|millis| throttle.due_at((3, "vote"), begun + Duration::from_millis(millis)));
        assert_eq!(flood.flatten().collect::<Vec<_>>(), [0, 59_999, 59_999]);
        let other = [(3, "root"), (2, "vote")].map(|kind| throttle.due_at(kind, begun));
        assert_eq!(other, [Some(0); 2], "another kind, and another member");
        assert_eq!(throttle.due_at((3, "vote"), begun + 4 * PAUSE), Some(59_999));
    }

    #[test]
    fn a_place_writes_so_many_lines_a_minute() {
        let (bursts, begun) = (LogBurstLimiter::default(), Instant::now());
        let flood =
            (0..120_000).filter_map(|millis| bursts.due("vote", begun + Duration::from_millis(millis)));
        let flood: Vec<LogDecision> = flood.collect();
        assert_eq!(flood.len(), 2 * BURST as usize);
        let counts: Vec<_> = flood.iter().map(|due| (due.left_out, due.is_last)).collect();
        assert_eq!(counts[..2], [(0, false); 2]);
        assert_eq!(counts[9..12], [(0, true), (59_990, false), (0, false)]);
        assert!(bursts.due("other", begun).is_some());
    }
}
