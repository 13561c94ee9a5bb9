//! Tells a sustained rate from one that the servers reach only by putting off work.

use super::report::Backlog;
use super::sampler::ServerSample;

/// The gauges of unfinished work, and about how much an exchange adds to each.
const BACKLOG_GAUGES: [(&str, f64); 4] = [
    ("fairpost_token_copies_waiting", 1.0),
    ("fairpost_proofs_missing", 1.0),
    ("fairpost_exchanges_undecided", 1.0),
    ("fairpost_compaction_backlog_bytes", 1200.0),
];
/// A flat backlog grows by at most this part of the exchanges.
const GROWTH_TOLERANCE: f64 = 0.02;
/// At this many exchanges a server drops work, so its backlog stops growing.
const BACKLOG_CAPACITY: f64 = 30_000.0;
/// Fewer samples show no trend.
const MIN_SAMPLES: usize = 6;

/// The trend of each backlog, using its maximum over the members. `samples` has all members for each moment.
pub(super) fn trends(samples: &[Vec<ServerSample>], in_flight: usize) -> Vec<Backlog> {
    let max_log_size =
        |members: &Vec<ServerSample>| members.iter().map(|sample| sample.status.evidence_log_size).max();
    let [first, last] =
        [samples.first(), samples.last()].map(|members| members.and_then(max_log_size).unwrap_or(0));
    let allowed_growth = last.saturating_sub(first) as f64 / 2.0 * GROWTH_TOLERANCE + in_flight as f64;
    let gauges = BACKLOG_GAUGES.iter().map(|&(name, units_per_exchange)| {
        let max_value = |members: &Vec<ServerSample>| {
            members.iter().try_fold(0.0, |max, sample| Some(sample.gauge(name)?.max(max)))
        };
        trend(
            name.trim_start_matches("fairpost_"),
            samples.iter().map(max_value).collect(),
            allowed_growth,
            units_per_exchange,
        )
    });
    let lag = |members: &Vec<ServerSample>| {
        Some(
            (max_log_size(members)? - members.iter().map(|sample| sample.status.evidence_log_size).min()?)
                as f64,
        )
    };
    gauges
        .chain([trend("exchanges_not_applied", samples.iter().map(lag).collect(), allowed_growth, 1.0)])
        .collect()
}

/// Measures a backlog's growth; it is `flat` if that is within the allowance and the backlog is not full. Work comes
/// and goes in batches, so the lowest values of the first and the second half of the samples are compared.
fn trend(
    name: &'static str,
    values: Option<Vec<f64>>,
    allowed_growth: f64,
    units_per_exchange: f64,
) -> Backlog {
    let values = values.filter(|values| values.len() >= MIN_SAMPLES).unwrap_or_default();
    let lowest = |half: &[f64]| half.iter().copied().reduce(f64::min);
    let (first, second) = values.split_at(values.len() / 2);
    let growth = lowest(second).zip(lowest(first)).map(|(second, first)| second - first);
    let peak = values.iter().copied().reduce(f64::max);
    let is_below_capacity = lowest(second) < Some(BACKLOG_CAPACITY * units_per_exchange);
    Backlog {
        name,
        peak,
        growth,
        flat: growth.map(|growth| growth <= allowed_growth * units_per_exchange && is_below_capacity),
    }
}

/// Whether no backlog grows; `None` if none is seen to grow, but one is unknown.
pub(super) fn are_flat(backlogs: &[Backlog]) -> Option<bool> {
    let any = |flat| backlogs.iter().any(|backlog| backlog.flat == flat);
    if any(Some(false)) { Some(false) } else { (!any(None)).then_some(true) }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use fairpost_api::v1::NodeStatus;

    use super::*;

    /// Ten seconds at 400 exchanges a second, with these copies and this lag on one of two members.
    fn is_sustained(copies: impl Fn(u64) -> Option<u64>, lag: u64) -> Option<bool> {
        let member = |evidence_log_size, copies: Option<u64>| {
            let values = BACKLOG_GAUGES.iter().zip([copies, Some(0), Some(0), Some(0)]);
            let metrics =
                values.filter_map(|((name, _), value)| Some(format!("{name} {}\n", value?))).collect();
            ServerSample {
                sampled_at: Instant::now(),
                status: NodeStatus { evidence_log_size, ..NodeStatus::default() },
                metrics,
            }
        };
        let samples_at =
            |second| vec![member(400 * second, Some(0)), member((400 - lag) * second, copies(second))];
        are_flat(&trends(&Vec::from_iter((0..=10).map(samples_at)), 64))
    }

    #[test]
    fn only_flat_backlogs_make_a_rate_sustained() {
        assert_eq!(is_sustained(|second| Some(second % 3 * 200), 0), Some(true));
        assert_eq!(is_sustained(|second| Some(second * 40), 0), Some(false));
        assert_eq!(is_sustained(|_| Some(0), 40), Some(false));
        assert_eq!(is_sustained(|_| Some(32_768), 0), Some(false));
        assert_eq!(is_sustained(|_| None, 0), None, "a missing gauge shows no trend");
    }
}
