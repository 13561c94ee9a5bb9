//! Predicts when the disk will be full, from the last hours' growth.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// How often it is written down how much room there is.
const EVERY: Duration = Duration::from_secs(60);
/// How many times that is kept: for six hours.
const KEPT: usize = 360;
/// With fewer there is no telling.
const FEWEST: usize = 10;
/// What is further away is not told.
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

    /// In what time there will be no more than `mark`: by the line that is nearest to all that was written down (least squares). None if it does not come to that
    /// soon.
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
