//! Predicts when the disk will be full, from the last hours' growth.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(60);
/// How many samples are kept: six hours' worth.
const MAX_SAMPLES: usize = 360;
/// The minimum number of samples for a forecast.
const MIN_SAMPLES: usize = 10;
const FORECAST_HORIZON: Duration = Duration::from_secs(30 * 86_400);

#[derive(Debug, Default)]
pub(super) struct DiskFullForecast(VecDeque<(Instant, u64)>);

impl DiskFullForecast {
    pub(super) fn add_sample(&mut self, now: Instant, free_bytes: u64) {
        if self
            .0
            .back()
            .is_some_and(|(last_sample_at, _)| now.duration_since(*last_sample_at) < SAMPLE_INTERVAL)
        {
            return;
        }
        if self.0.len() >= MAX_SAMPLES {
            self.0.pop_front();
        }
        self.0.push_back((now, free_bytes));
    }

    /// The time until the free space falls to `threshold`, by a least-squares fit of the samples. `None` if there are
    /// too few samples, or that does not happen within the horizon.
    pub(super) fn time_until(&self, threshold: u64) -> Option<Duration> {
        let (first_sample_at, (last_sample_at, free)) = (self.0.front()?.0, self.0.back()?);
        if self.0.len() < MIN_SAMPLES {
            return None;
        }
        let points = || {
            self.0
                .iter()
                .map(|(sampled_at, free)| ((*sampled_at - first_sample_at).as_secs_f64(), *free as f64))
        };
        let count = self.0.len() as f64;
        let (time_sum, free_sum) = points()
            .fold((0.0, 0.0), |(time_sum, free_sum), (time, free)| (time_sum + time, free_sum + free));
        let (mean_time, mean_free) = (time_sum / count, free_sum / count);
        let (covariance, variance) = points().fold((0.0, 0.0), |(covariance, variance), (time, free)| {
            (
                covariance + (time - mean_time) * (free - mean_free),
                variance + (time - mean_time) * (time - mean_time),
            )
        });
        let slope = covariance / variance;
        let bytes_left = free.saturating_sub(threshold) as f64;
        let seconds = bytes_left / -slope;
        let is_within_horizon = slope < 0.0 && seconds < FORECAST_HORIZON.as_secs_f64();
        is_within_horizon.then(|| Duration::from_secs_f64(seconds).saturating_sub(last_sample_at.elapsed()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn minutes_left(free: impl Iterator<Item = u64>) -> Option<u64> {
        let (mut forecast, now) = (DiskFullForecast::default(), Instant::now());
        for (minute, free) in (0..).zip(free) {
            forecast.add_sample(now + SAMPLE_INTERVAL * minute, free);
            forecast.add_sample(now + SAMPLE_INTERVAL * minute + SAMPLE_INTERVAL / 2, 0);
        }
        forecast.time_until(1000).map(|time| time.as_secs().div_ceil(60))
    }

    #[test]
    fn a_filling_disk_is_forecast() {
        assert_eq!(minutes_left((0..30).map(|minute| 10_000 - 100 * minute)), Some(61));
        // Some space is freed every other minute.
        let jagged = (0..300).map(|minute| 100_000 - 100 * minute + 50 * (minute % 2));
        assert_eq!(minutes_left(jagged), Some(692));
        assert_eq!(minutes_left((0..9).map(|minute| 10_000 - 100 * minute)), None, "too few samples");
        assert_eq!(minutes_left((0..30).map(|minute| 10_000 + minute)), None);
    }
}
