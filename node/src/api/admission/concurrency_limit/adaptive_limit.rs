//! The size of the admission window, from the latency of what it has admitted. Pure: the time is passed in.
//!
//! The window grows while it is full and verdicts come within the target latency. After each period in which they came
//! later, or not at all, it shrinks in proportion. The target is a multiple of the latency without load,
//! so a cluster that spans continents is not taken for an overloaded one.

use std::time::{Duration, Instant};

/// The smallest window. With fewer, entries are too small to be worth their syncs and signatures.
pub(super) const FLOOR: usize = 4;
/// The window at the start.
const INITIAL: usize = 64;
/// The target latency at least and at most. The SDK waits 5 s for one server.
const TARGETS: (Duration, Duration) = (Duration::from_millis(750), Duration::from_millis(2500));
/// The target latency as a multiple of the latency without load.
const TOLERANCE: u32 = 3;
/// By what factor the window grows in one period at most.
const MAX_GROWTH: f64 = 1.5;
/// The latency that is assumed before any was measured.
const ASSUMED: Duration = Duration::from_millis(100);

pub(super) struct AdaptiveLimit {
    size: usize,
    most: usize,
    /// The lowest latency since the window was last too small to be the cause of any.
    base: Duration,
    /// The mean latency of the last period.
    recent: Duration,
    period: Period,
}

struct Period {
    began: Instant,
    /// The most requests that were in progress at once.
    peak: usize,
    samples: u32,
    sum: Duration,
    lowest: Duration,
}

impl Period {
    const fn new(began: Instant, peak: usize) -> Self {
        Self { began, peak, samples: 0, sum: Duration::ZERO, lowest: Duration::MAX }
    }
}

impl AdaptiveLimit {
    pub(super) fn new(most: usize, now: Instant) -> Self {
        let most = most.max(1);
        Self { size: INITIAL.min(most), most, base: ASSUMED, recent: ASSUMED, period: Period::new(now, 0) }
    }

    pub(super) const fn get(&self) -> usize {
        self.size
    }

    pub(super) fn target(&self) -> Duration {
        (self.base * TOLERANCE).clamp(TARGETS.0, TARGETS.1)
    }

    /// The mean time between two verdicts while the window is full, by Little's law.
    pub(super) fn interval(&self) -> Duration {
        self.recent.div_f64(self.size as f64).max(Duration::from_micros(1))
    }

    /// Records the latency of one verdict.
    pub(super) fn record(&mut self, latency: Duration) {
        let (target, period) = (self.target(), &mut self.period);
        period.samples += 1;
        // One exchange that is stuck says little about the others.
        period.sum += latency.min(target * 2);
        period.lowest = period.lowest.min(latency);
        self.base = self.base.min(latency);
        if latency < target / 2 && period.peak >= self.size {
            self.size = (self.size + 1).min(self.most);
        }
    }

    /// Records the number of requests in progress and the age of the oldest, and resizes the window if a period has
    /// ended.
    pub(super) fn observe(&mut self, in_progress: usize, oldest: Duration, now: Instant) {
        self.period.peak = self.period.peak.max(in_progress);
        let target = self.target();
        if now < self.period.began + target {
            return;
        }
        let ended = std::mem::replace(&mut self.period, Period::new(now, in_progress));
        // A period ends with the next event. If that is long in coming, its samples are from before a stall.
        let is_stale = now > ended.began + target * 2;
        let latency = match ended.sum.checked_div(ended.samples) {
            Some(mean) if !is_stale || oldest <= target => mean,
            _ if oldest > target => oldest,
            _ => return,
        };
        // An outage says little about the rate after it, so it must not inflate the retry delay.
        self.recent = latency.min(target * 2);
        let headroom = target.div_duration_f64(latency);
        if latency <= target {
            if ended.peak >= self.size {
                // The root damps it: the effect of a change shows only in the period after next.
                let fitting = self.size as f64 * headroom.sqrt().min(MAX_GROWTH);
                self.size = (fitting as usize + 1).min(self.most);
            }
        } else if ended.peak > FLOOR {
            // Of the concurrency that caused this latency, so that one burst doesn't shrink the window repeatedly.
            let fitting = ended.peak as f64 * headroom;
            self.size = (fitting as usize).max(FLOOR).min(self.size);
        } else if ended.samples > 0 {
            self.base = ended.lowest;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A cluster that makes `rate` verdicts a second, each after `base` milliseconds at least, behind a window that is
    /// always full. Returns the latency after a minute.
    fn settle(size: &mut AdaptiveLimit, now: &mut Instant, rate: f64, base: u64) -> Duration {
        let (end, mut latency) = (*now + Duration::from_secs(60), Duration::ZERO);
        while *now < end {
            latency = Duration::from_secs_f64(size.get() as f64 / rate).max(Duration::from_millis(base));
            *now += latency.div_f64(size.get() as f64);
            size.observe(size.get(), latency, *now);
            size.record(latency);
        }
        latency
    }

    #[test]
    fn the_window_shrinks_and_grows_with_capacity() {
        let mut now = Instant::now();
        let mut size = AdaptiveLimit::new(1024, now);
        for (rate, expected) in
            [(400.0, 250..330), (20.0, 12..18), (1.0, FLOOR..FLOOR + 1), (400.0, 250..330)]
        {
            settle(&mut size, &mut now, rate, 10);
            assert!(expected.contains(&size.get()), "{} at {rate} verdicts a second", size.get());
        }
    }

    #[test]
    fn a_slow_network_is_not_overload() {
        let mut now = Instant::now();
        let mut size = AdaptiveLimit::new(1024, now);
        let latency = settle(&mut size, &mut now, 100.0, 1200);
        assert!(size.get() >= 120, "{} do not use the capacity", size.get());
        assert!(latency < TARGETS.1 + TARGETS.1 / 8, "{latency:?}");
    }

    #[test]
    fn a_verdict_before_a_stall_hides_nothing() {
        let (start, stalled) = (Instant::now(), Duration::from_secs(15));
        let mut size = AdaptiveLimit::new(1024, start);
        size.record(Duration::from_millis(10));
        size.observe(INITIAL, stalled, start + stalled);
        assert_eq!(size.get(), FLOOR);
    }

    #[test]
    fn one_slow_burst_shrinks_the_window_once() {
        let start = Instant::now();
        let mut size = AdaptiveLimit::new(1024, start);
        let slow = TARGETS.0 * 2;
        for period in 1..=4 {
            size.record(slow);
            size.observe(INITIAL, slow, start + TARGETS.0 * period);
            assert_eq!(size.get(), INITIAL / 2);
        }
    }

    #[test]
    fn growth_follows_the_latency_headroom() {
        for (latency, expected) in [(TARGETS.0, INITIAL + 1), (TARGETS.0 * 16 / 25, INITIAL * 5 / 4)] {
            let start = Instant::now();
            let mut size = AdaptiveLimit::new(1024, start);
            size.record(latency);
            size.observe(INITIAL, latency, start + TARGETS.0);
            assert!((expected..=expected + 1).contains(&size.get()), "{} at {latency:?}", size.get());
        }
    }

    #[test]
    fn only_a_stall_under_load_shrinks_it() {
        for (in_progress, expected) in [(1, INITIAL), (INITIAL, FLOOR)] {
            let start = Instant::now();
            let mut size = AdaptiveLimit::new(1024, start);
            for stalled in (0..15).map(Duration::from_secs) {
                size.observe(in_progress, stalled, start + stalled);
            }
            assert_eq!(size.get(), expected);
        }
    }
}
