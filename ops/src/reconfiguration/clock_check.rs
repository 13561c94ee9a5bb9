//! Compares this machine's clock, by which the next epoch's start is proposed, with the servers'.

use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::{Span, Timestamp};

use super::server_connections::{ServerConnection, statuses};

/// The clock difference that a proposed start always allows for, however small the cluster's skew is.
pub(super) const MIN_CLOCK_TOLERANCE: Span = Span::from_seconds(10);

/// Why this machine must not propose the next epoch's start time, if more than `f` servers disagree with its clock.
pub(super) async fn objection(view: &View, servers: &[ServerConnection]) -> Option<String> {
    let asked_at = fairpost::now();
    let responses = statuses(servers).await.into_iter().flatten();
    let clocks: Vec<u64> = responses.map(|status| status.server_time_millis).collect();
    describe_clock_disagreement(
        (asked_at, fairpost::now()),
        &clocks,
        view.parameters().skew,
        view.quorum().f(),
    )
}

fn describe_clock_disagreement(
    (asked_at, answered_at): (Timestamp, Timestamp),
    server_times_millis: &[u64],
    skew: Span,
    faults: usize,
) -> Option<String> {
    let tolerance = skew.max(MIN_CLOCK_TOLERANCE);
    let disagreeing =
        server_times_millis.iter().filter(|clock| !agrees((asked_at, answered_at), **clock, skew)).count();
    (disagreeing > faults).then(|| {
        format!(
            "this machine's clock reads {answered_at}, and differs from {disagreeing} servers' by more than {tolerance}"
        )
    })
}

/// Whether a server's `clock`, read between two readings of this machine's, agrees with it.
pub(super) fn agrees((asked_at, answered_at): (Timestamp, Timestamp), clock: u64, skew: Span) -> bool {
    let tolerance = skew.max(MIN_CLOCK_TOLERANCE);
    (asked_at.millis().saturating_sub(tolerance.millis())..=answered_at.plus(tolerance).millis())
        .contains(&clock)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_false_clock_blocks_no_change() {
        let (now, skew) = (Timestamp::from_seconds(1000).unwrap(), Span::from_seconds(1));
        let blocks_change = |clocks: [u64; 4]| {
            describe_clock_disagreement((now, now), &clocks.map(|it| it * 1000), skew, 1).is_some()
        };
        assert!(!blocks_change([0, 995, 1000, 1005]));
        assert!(blocks_change([1900, 1900, 1900, 1000]) && blocks_change([100, 100, 1000, 1000]));
    }
}
