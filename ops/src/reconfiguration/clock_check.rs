//! Compares this machine's clock, by which the next epoch's start is proposed, with the servers'.

use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::{Span, Timestamp};

use super::server_connections::{ServerConnection, statuses};
use crate::operator;

/// A proposed start leaves room for this much, however small the cluster's skew is.
pub(super) const TOLERANCE: Span = Span::from_seconds(10);

/// Why this machine should propose no start, if at least one honest server disagrees with its clock.
pub(super) async fn objection(view: &View, servers: &[ServerConnection]) -> Option<String> {
    let asked = operator::now();
    let answers = statuses(servers).await.into_iter().flatten();
    let clocks: Vec<u64> = answers.map(|status| status.server_time_millis).collect();
    compare((asked, operator::now()), &clocks, view.parameters().skew, view.quorum().f())
}

fn compare(
    (asked, answered): (Timestamp, Timestamp),
    clocks: &[u64],
    skew: Span,
    faults: usize,
) -> Option<String> {
    let most = skew.max(TOLERANCE);
    let others = clocks.iter().filter(|clock| !agrees((asked, answered), **clock, skew)).count();
    (others > faults).then(|| {
        format!(
            "this machine's clock reads {answered}, and differs from {others} servers' by more than {most}"
        )
    })
}

/// Whether a server's `clock`, read between two readings of this machine's, agrees with it.
pub(super) fn agrees((asked, answered): (Timestamp, Timestamp), clock: u64, skew: Span) -> bool {
    let most = skew.max(TOLERANCE);
    (asked.millis().saturating_sub(most.millis())..=answered.plus(most).millis()).contains(&clock)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_false_clock_blocks_no_change() {
        let (now, skew) = (Timestamp::from_seconds(1000).unwrap(), Span::from_seconds(1));
        let objects = |clocks: [u64; 4]| compare((now, now), &clocks.map(|it| it * 1000), skew, 1).is_some();
        assert!(!objects([0, 995, 1000, 1005]));
        assert!(objects([1900, 1900, 1900, 1000]) && objects([100, 100, 1000, 1000]));
    }
}
