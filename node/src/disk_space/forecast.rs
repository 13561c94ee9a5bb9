//! Predicts when the disk will be full, from the last hours' growth.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The interval between samples of the free space.
const EVERY: Duration = Duration::from_secs(60);
/// How many samples are kept: six hours' worth.
const KEPT: usize = 360;
/// The minimum number of samples for a forecast.
const FEWEST: usize = 10;
/// The forecast's horizon.
const FURTHEST: Duration = Duration::from_secs(30 * 86_400);

#[derive(Debug, Default)]
pub(super) struct DiskFullForecast(VecDeque<(Instant, u64)>);

impl DiskFullForecast {
    pub(super) fn add(&mut self, now: Instant, free: u64) {
        if self.0.back().is_some_and(|(last, _)| now.duration_since(*last) < EVERY) {
            return;
        }
        if self.0.len() >= KEPT {
            self.0.pop_front();
        }
        self.0.push_back((now, free));
    }

    /// The time until the free space falls to `mark`, by a least-squares fit of the samples. `None` if there are too
    /// few samples, or that does not happen within the horizon.
    pub(super) fn reaches(&self, mark: u64) -> Option<Duration> {
        let (first, (last, free)) = (self.0.front()?.0, self.0.back()?);
        if self.0.len() < FEWEST {
            return None;
        }
        let points = || self.0.iter().map(|(when, free)| ((*when - first).as_secs_f64(), *free as f64));
        let count = self.0.len() as f64;
        let (times, rooms) =
            points().fold((0.0, 0.0), |(times, rooms), (time, room)| (times + time, rooms + room));
        let (time, room) = (times / count, rooms / count);
        let (both, square) = points().fold((0.0, 0.0), |(both, square), (at, free)| {
            (both + (at - time) * (free - room), square + (at - time) * (at - time))
        });
        let (slope, left) = (both / square, free.saturating_sub(mark) as f64);
        let seconds = left / -slope;
        let is_soon = slope < 0.0 && seconds < FURTHEST.as_secs_f64();
        is_soon.then(|| Duration::from_secs_f64(seconds).saturating_sub(last.elapsed()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(free: impl Iterator<Item = u64>) -> Option<u64> {
        let (mut forecast, now) = (DiskFullForecast::default(), Instant::now());
        for (minute, free) in (0..).zip(free) {
            forecast.add(now + EVERY * minute, free);
            forecast.add(now + EVERY * minute + EVERY / 2, 0);
        }
        forecast.reaches(1000).map(|time| time.as_secs().div_ceil(60))
    }

    #[test]
    fn a_filling_disk_is_forecast() {
        assert_eq!(told((0..30).map(|minute| 10_000 - 100 * minute)), Some(61));
        // Now and then something is tidied away.
        assert_eq!(told((0..300).map(|minute| 100_000 - 100 * minute + 50 * (minute % 2))), Some(692));
        assert_eq!(told((0..9).map(|minute| 10_000 - 100 * minute)), None, "too few to tell");
        assert_eq!(told((0..30).map(|minute| 10_000 + minute)), None);
    }
}
