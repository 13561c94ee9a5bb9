//! Percentiles of latencies, and of the histograms in a server's metrics.

use std::collections::BTreeMap;
use std::time::Duration;

use super::report::Latency;

/// Summarizes latency samples. All values are zero if there are none.
pub(crate) fn latency(samples: impl Iterator<Item = Duration>) -> Latency {
    let mut seconds: Vec<f64> = samples.map(|sample| sample.as_secs_f64()).collect();
    seconds.sort_by(f64::total_cmp);
    let percentile = |fraction: f64| {
        let rank = (fraction * seconds.len() as f64).ceil() as usize;
        seconds.get(rank.max(1) - 1).copied().unwrap_or_default()
    };
    let mean = seconds.iter().sum::<f64>() / (seconds.len() as f64).max(1.0);
    Latency {
        mean,
        p50: percentile(0.5),
        p90: percentile(0.9),
        p99: percentile(0.99),
        p999: percentile(0.999),
        max: percentile(1.0),
    }
}

/// A Prometheus histogram, with a cumulative count for each bucket's upper bound.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Histogram {
    buckets: Vec<(f64, f64)>,
    sum: f64,
    pub(super) count: f64,
}

/// Histograms by name and labels.
pub(super) type Histograms = BTreeMap<String, Histogram>;

/// Extracts the histograms from Prometheus' text format. Each key is the name with all labels except `le`.
pub(super) fn parse(text: &str) -> Histograms {
    let mut histograms = Histograms::new();
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        let Some((series, value)) = line.rsplit_once(' ') else { continue };
        let Ok(value) = value.parse::<f64>() else { continue };
        let (name, labels) = series.split_once('{').unwrap_or((series, ""));
        let labels = labels.trim_end_matches('}').split(',').filter(|label| !label.is_empty());
        let (bound_labels, other_labels): (Vec<&str>, Vec<&str>) =
            labels.partition(|label| label.starts_with("le="));
        let key = |suffix: &str| {
            let labels = if other_labels.is_empty() {
                String::new()
            } else {
                format!("{{{}}}", other_labels.join(","))
            };
            Some(format!("{}{labels}", name.strip_suffix(suffix)?))
        };
        if let Some(upper_bound) = bound_labels.first() {
            let upper_bound = upper_bound.trim_start_matches("le=").trim_matches('"').parse();
            if let (Some(key), Ok(upper_bound)) = (key("_bucket"), upper_bound) {
                histograms.entry(key).or_default().buckets.push((upper_bound, value));
            }
        } else if let Some(key) = key("_sum") {
            histograms.entry(key).or_default().sum = value;
        } else if let Some(key) = key("_count") {
            histograms.entry(key).or_default().count = value;
        }
    }
    histograms.retain(|_, histogram| !histogram.buckets.is_empty());
    histograms
}

impl Histogram {
    /// The observations made since `before`.
    pub(super) fn since(mut self, before: Option<&Self>) -> Self {
        if let Some(before) = before {
            for (bucket, (_, count)) in self.buckets.iter_mut().zip(&before.buckets) {
                bucket.1 -= count;
            }
            self.sum -= before.sum;
            self.count -= before.count;
        }
        self
    }

    /// Merges in `other`, which must have the same buckets.
    pub(super) fn add(&mut self, other: &Self) {
        if self.buckets.is_empty() {
            self.buckets.clone_from(&other.buckets);
        } else {
            for (bucket, (_, count)) in self.buckets.iter_mut().zip(&other.buckets) {
                bucket.1 += count;
            }
        }
        self.sum += other.sum;
        self.count += other.count;
    }

    /// Returns 0 if the histogram is empty.
    pub(super) fn mean(&self) -> f64 {
        if self.count > 0.0 { self.sum / self.count } else { 0.0 }
    }

    /// Estimates a quantile by linear interpolation within its bucket. In the `+Inf` bucket, returns the highest finite
    /// bound.
    pub(super) fn quantile(&self, fraction: f64) -> f64 {
        if self.count <= 0.0 {
            return 0.0;
        }
        let rank = fraction * self.count;
        let (mut lower_bound, mut count_below) = (0.0, 0.0);
        for (upper_bound, count) in &self.buckets {
            if *count >= rank && *count > count_below {
                let fraction_of_bucket = (rank - count_below) / (count - count_below);
                return if upper_bound.is_finite() {
                    lower_bound + (upper_bound - lower_bound) * fraction_of_bucket
                } else {
                    lower_bound
                };
            }
            (lower_bound, count_below) =
                (if upper_bound.is_finite() { *upper_bound } else { lower_bound }, *count);
        }
        lower_bound
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "# TYPE fairpost_release_seconds histogram\n\
        fairpost_release_seconds_bucket{stage=\"order\",le=\"0.001\"} 2\n\
        fairpost_release_seconds_bucket{stage=\"order\",le=\"0.002\"} 6\n\
        fairpost_release_seconds_bucket{stage=\"order\",le=\"+Inf\"} 8\n\
        fairpost_release_seconds_sum{stage=\"order\"} 0.016\n\
        fairpost_release_seconds_count{stage=\"order\"} 8\n\
        fairpost_decisions_total{outcome=\"decided\"} 3\n\
        fairpost_batch_size{quantile=\"0.5\"} 3\nfairpost_batch_size_sum 3\nfairpost_batch_size_count 1\n";
    const KEY: &str = "fairpost_release_seconds{stage=\"order\"}";

    #[test]
    fn histograms_are_found_by_name_and_labels() {
        let all = parse(TEXT);
        assert_eq!(all.keys().collect::<Vec<_>>(), [KEY]);
        assert_eq!((all[KEY].count, all[KEY].mean()), (8.0, 0.002));
    }

    #[test]
    fn a_quantile_lies_in_its_bucket() {
        let histogram = &parse(TEXT)[KEY];
        assert!((histogram.quantile(0.5) - 0.0015).abs() < 1e-9, "{}", histogram.quantile(0.5));
        assert!((histogram.quantile(0.125) - 0.0005).abs() < 1e-9);
        assert_eq!(histogram.quantile(0.99), 0.002, "the last bucket has no upper bound");
        assert_eq!(Histogram::default().quantile(0.5), 0.0);
    }

    #[test]
    fn since_subtracts_earlier_observations() {
        let mut histogram = parse(TEXT)[KEY].clone();
        let difference = histogram.clone().since(Some(&histogram));
        assert_eq!((difference.count, difference.mean(), difference.quantile(0.5)), (0.0, 0.0, 0.0));
        histogram.add(&difference);
        assert_eq!(histogram, parse(TEXT)[KEY]);
        histogram.add(&histogram.clone());
        assert_eq!((histogram.count, histogram.mean()), (16.0, 0.002));
    }

    #[test]
    fn percentiles_are_samples() {
        let latency_of = |millis: &[u64]| latency(millis.iter().map(|millis| Duration::from_millis(*millis)));
        let many: Vec<u64> = (1..=100).rev().collect();
        let found = latency_of(&many);
        assert_eq!((found.p50, found.p90, found.p99, found.max), (0.05, 0.09, 0.099, 0.1));
        assert!((found.mean - 0.0505).abs() < 1e-9);
        assert_eq!(latency_of(&[7]).p99, 0.007);
        assert_eq!(latency_of(&[]).max, 0.0);
    }
}
