//! The size of the admission window, from the latency of what it has admitted. Pure: the time is passed in.
//!
//! The window grows while it is full and verdicts come within the target latency. After each period in which they came
//! later, or not at all, it shrinks in proportion. The target is a multiple of the latency without load,
//! so a cluster that spans continents is not taken for an overloaded one.
//!
//! A leader can choose that latency, and would so choose the window. So the window also has a **floor**, which depends
//! only on how quickly this server verifies a request. A server that waits for a slow leader does that at once, and
//! keeps its initial window. A starved one does not, and a large window would only make its requests time out.

use std::time::{Duration, Instant};

/// The smallest window. With fewer, entries are too small to be worth their syncs and signatures.
pub(super) const MIN_WINDOW_SIZE: usize = 4;
const INITIAL_WINDOW_SIZE: usize = 64;
/// The lowest target latency.
const MIN_TARGET_LATENCY: Duration = Duration::from_millis(750);
/// The highest target latency. The SDK waits 5 s for one server.
const MAX_TARGET_LATENCY: Duration = Duration::from_millis(2500);
/// The target latency as a multiple of the latency without load.
const TARGET_LATENCY_FACTOR: u32 = 3;
/// By what factor the window grows in one period at most.
const MAX_GROWTH: f64 = 1.5;
/// The latency that is assumed before any was measured.
const INITIAL_LATENCY: Duration = Duration::from_millis(100);
/// The floor is the number of requests that this server verifies in this time, one after the other.
const FLOOR_VERIFICATION_TIME: Duration = Duration::from_millis(500);
/// About this many requests make up the mean time of a verification.
const VERIFICATION_SAMPLES: u32 = 32;

pub(super) struct AdaptiveLimit {
    size: usize,
    max_size: usize,
    /// The latency without load: the lowest since the concurrency was last too low to cause any delay.
    base_latency: Duration,
    /// The mean latency of the last period.
    recent_latency: Duration,
    period: Period,
    /// The mean time of a verification, including its wait for a core. Without a sample there is no floor.
    verification_time: Option<Duration>,
}

struct Period {
    started_at: Instant,
    /// The most requests that were in progress at once.
    peak_concurrency: usize,
    sample_count: u32,
    latency_sum: Duration,
    min_latency: Duration,
}

impl Period {
    const fn new(started_at: Instant, peak_concurrency: usize) -> Self {
        Self {
            started_at,
            peak_concurrency,
            sample_count: 0,
            latency_sum: Duration::ZERO,
            min_latency: Duration::MAX,
        }
    }
}

impl AdaptiveLimit {
    pub(super) fn new(max_size: usize, now: Instant) -> Self {
        let max_size = max_size.max(1);
        Self {
            size: INITIAL_WINDOW_SIZE.min(max_size),
            max_size,
            base_latency: INITIAL_LATENCY,
            recent_latency: INITIAL_LATENCY,
            period: Period::new(now, 0),
            verification_time: None,
        }
    }

    pub(super) fn get(&self) -> usize {
        let floor =
            self.verification_time.map_or(0, |time| FLOOR_VERIFICATION_TIME.div_duration_f64(time) as usize);
        self.size.max(floor.min(INITIAL_WINDOW_SIZE).min(self.max_size))
    }

    /// Records how long this server has taken to verify a request.
    pub(super) fn record_verification(&mut self, time: Duration) {
        let mean = self.verification_time.unwrap_or(time);
        self.verification_time = Some((mean * (VERIFICATION_SAMPLES - 1) + time) / VERIFICATION_SAMPLES);
    }

    pub(super) fn target_latency(&self) -> Duration {
        (self.base_latency * TARGET_LATENCY_FACTOR).clamp(MIN_TARGET_LATENCY, MAX_TARGET_LATENCY)
    }

    /// The mean time between two verdicts while the window is full, by Little's law.
    pub(super) fn verdict_interval(&self) -> Duration {
        self.recent_latency.div_f64(self.get() as f64).max(Duration::from_micros(1))
    }

    /// Records the latency of one verdict.
    pub(super) fn record(&mut self, latency: Duration) {
        let target = self.target_latency();
        let period = &mut self.period;
        period.sample_count += 1;
        // The sample is capped, because one stuck exchange says little about the others.
        period.latency_sum += latency.min(target * 2);
        period.min_latency = period.min_latency.min(latency);
        self.base_latency = self.base_latency.min(latency);
        if latency < target / 2 && period.peak_concurrency >= self.size {
            self.size = (self.size + 1).min(self.max_size);
        }
    }

    /// Records the number of requests in progress and the age of the oldest, and resizes the window if a period has
    /// ended.
    pub(super) fn observe(&mut self, in_progress: usize, oldest_age: Duration, now: Instant) {
        self.period.peak_concurrency = self.period.peak_concurrency.max(in_progress);
        let target = self.target_latency();
        if now < self.period.started_at + target {
            return;
        }
        let ended_period = std::mem::replace(&mut self.period, Period::new(now, in_progress));
        // A period ends only with the next event. If that event is late, the period's samples predate a stall.
        let is_stale = now > ended_period.started_at + target * 2;
        let latency = match ended_period.latency_sum.checked_div(ended_period.sample_count) {
            Some(mean) if !is_stale || oldest_age <= target => mean,
            _ if oldest_age > target => oldest_age,
            _ => return,
        };
        // An outage says little about the rate after it, so it must not inflate the retry delay.
        self.recent_latency = latency.min(target * 2);
        let headroom = target.div_duration_f64(latency);
        if latency <= target {
            if ended_period.peak_concurrency >= self.size {
                // The square root damps the growth, because a resize takes effect only in the period after next.
                let ideal_size = self.size as f64 * headroom.sqrt().min(MAX_GROWTH);
                self.size = (ideal_size as usize + 1).min(self.max_size);
            }
        } else if ended_period.peak_concurrency > MIN_WINDOW_SIZE {
            // Scale the concurrency that caused this latency, not the size, so that one burst shrinks the window once.
            let ideal_size = ended_period.peak_concurrency as f64 * headroom;
            self.size = (ideal_size as usize).max(MIN_WINDOW_SIZE).min(self.size);
        } else if ended_period.sample_count > 0 {
            self.base_latency = ended_period.min_latency;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Keeps the window full on a cluster of `rate` verdicts a second. Returns the final latency.
    fn run_minute(limit: &mut AdaptiveLimit, now: &mut Instant, rate: f64, min_ms: u64) -> Duration {
        let (end, mut latency) = (*now + Duration::from_secs(60), Duration::ZERO);
        while *now < end {
            latency = Duration::from_secs_f64(limit.get() as f64 / rate).max(Duration::from_millis(min_ms));
            *now += latency.div_f64(limit.get() as f64);
            limit.observe(limit.get(), latency, *now);
            limit.record(latency);
        }
        latency
    }

    #[test]
    fn the_window_shrinks_and_grows_with_capacity() {
        let mut now = Instant::now();
        let mut limit = AdaptiveLimit::new(1024, now);
        for (rate, expected) in [
            (400.0, 250..330),
            (20.0, 12..18),
            (1.0, MIN_WINDOW_SIZE..MIN_WINDOW_SIZE + 1),
            (400.0, 250..330),
        ] {
            run_minute(&mut limit, &mut now, rate, 10);
            assert!(expected.contains(&limit.get()), "{} at {rate} verdicts a second", limit.get());
        }
    }

    #[test]
    fn a_slow_leader_shrinks_only_the_window_of_a_starved_server() {
        for (verification_millis, max_size, expected) in
            [(1, 1024, INITIAL_WINDOW_SIZE), (1, 20, 20), (100, 1024, 5)]
        {
            let mut now = Instant::now();
            let mut limit = AdaptiveLimit::new(max_size, now);
            limit.record_verification(Duration::from_millis(verification_millis));
            run_minute(&mut limit, &mut now, 400.0, 4000);
            assert_eq!(limit.get(), expected, "with verifications of {verification_millis} ms");
        }
    }

    #[test]
    fn a_slow_network_is_not_overload() {
        let mut now = Instant::now();
        let mut limit = AdaptiveLimit::new(1024, now);
        let latency = run_minute(&mut limit, &mut now, 100.0, 1200);
        assert!(limit.get() >= 120, "a window of {} leaves capacity unused", limit.get());
        assert!(latency < MAX_TARGET_LATENCY + MAX_TARGET_LATENCY / 8, "{latency:?}");
    }

    #[test]
    fn an_earlier_fast_verdict_does_not_hide_a_stall() {
        let (start, stalled) = (Instant::now(), Duration::from_secs(15));
        let mut limit = AdaptiveLimit::new(1024, start);
        limit.record(Duration::from_millis(10));
        limit.observe(INITIAL_WINDOW_SIZE, stalled, start + stalled);
        assert_eq!(limit.get(), MIN_WINDOW_SIZE);
    }

    #[test]
    fn one_slow_burst_shrinks_the_window_once() {
        let start = Instant::now();
        let mut limit = AdaptiveLimit::new(1024, start);
        let slow = MIN_TARGET_LATENCY * 2;
        for period in 1..=4 {
            limit.record(slow);
            limit.observe(INITIAL_WINDOW_SIZE, slow, start + MIN_TARGET_LATENCY * period);
            assert_eq!(limit.get(), INITIAL_WINDOW_SIZE / 2);
        }
    }

    #[test]
    fn growth_follows_the_latency_headroom() {
        for (latency, expected) in [
            (MIN_TARGET_LATENCY, INITIAL_WINDOW_SIZE + 1),
            (MIN_TARGET_LATENCY * 16 / 25, INITIAL_WINDOW_SIZE * 5 / 4),
        ] {
            let start = Instant::now();
            let mut limit = AdaptiveLimit::new(1024, start);
            limit.record(latency);
            limit.observe(INITIAL_WINDOW_SIZE, latency, start + MIN_TARGET_LATENCY);
            assert!((expected..=expected + 1).contains(&limit.get()), "{} at {latency:?}", limit.get());
        }
    }

    #[test]
    fn a_stall_shrinks_the_window_only_under_load() {
        for (in_progress, expected) in [(1, INITIAL_WINDOW_SIZE), (INITIAL_WINDOW_SIZE, MIN_WINDOW_SIZE)] {
            let start = Instant::now();
            let mut limit = AdaptiveLimit::new(1024, start);
            for stalled in (0..15).map(Duration::from_secs) {
                limit.observe(in_progress, stalled, start + stalled);
            }
            assert_eq!(limit.get(), expected);
        }
    }
}
