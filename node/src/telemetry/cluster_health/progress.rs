//! Finds the members that do not keep up with the log.
//!
//! Each member reports how far it had applied the log one allowed skew ago: its **overdue position**. A member is
//! behind if it has not reached the overdue positions of `f + 1` members. One of those is honest, so liars put nobody
//! behind (test `a_byzantine_member_changes_no_other_members_lag`). No clocks are compared.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use fairpost_proto::cluster_config::View;
use tonic::metadata::MetadataMap;

use super::{MemberStatus, Report, StatusResponse};

/// The metadata of a `GetConditions` response.
const OVERDUE_ERA_KEY: &str = "fairpost-overdue-era";
const OVERDUE_INDEX_KEY: &str = "fairpost-overdue-index";
/// Stands in for the skew if a server reports no overdue position, because it has just started.
const MAX_ENTRIES_IN_FLIGHT: u64 = 1000;

/// How far a member has applied the Raft log of an epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogPosition {
    pub(crate) era: u32,
    pub(crate) index: u64,
}

impl LogPosition {
    pub(crate) fn write_as_overdue(self, metadata: &mut MetadataMap) {
        metadata.insert(OVERDUE_ERA_KEY, self.era.into());
        metadata.insert(OVERDUE_INDEX_KEY, self.index.into());
    }

    pub(super) fn read_overdue(metadata: &MetadataMap) -> Option<Self> {
        let value = |key: &str| metadata.get(key)?.to_str().ok();
        Some(Self {
            era: value(OVERDUE_ERA_KEY)?.parse().ok()?,
            index: value(OVERDUE_INDEX_KEY)?.parse().ok()?,
        })
    }
}

/// Samples of this server's position, oldest first.
#[derive(Default)]
pub(in crate::telemetry) struct PositionHistory(VecDeque<(Instant, LogPosition)>);

impl PositionHistory {
    pub(in crate::telemetry) fn record(&mut self, position: LogPosition, now: Instant, skew: Duration) {
        self.0.push_back((now, position));
        while self.0.get(1).is_some_and(|(sampled_at, _)| now.duration_since(*sampled_at) > skew) {
            self.0.pop_front();
        }
    }

    pub(in crate::telemetry) fn overdue(&self, now: Instant, skew: Duration) -> Option<LogPosition> {
        let sample = self.0.iter().rfind(|(sampled_at, _)| now.duration_since(*sampled_at) > skew);
        sample.map(|(_, position)| *position)
    }
}

/// The highest position that more than `faults` of these have reached.
fn confirmed(positions: impl Iterator<Item = LogPosition>, faults: usize) -> Option<LogPosition> {
    let mut positions: Vec<_> = positions.collect();
    positions.sort_unstable();
    positions.into_iter().nth_back(faults)
}

impl StatusResponse {
    const fn applied_position(&self) -> LogPosition {
        LogPosition { era: self.status.era, index: self.status.applied_index }
    }

    /// When the member answered, in milliseconds on the caller's clock.
    fn answered_at(&self) -> i128 {
        i128::from(self.status.server_time_millis) - i128::from(self.clock_offset_millis)
    }
}

/// How many entries `member` lacks, if it is behind.
pub(super) fn entries_behind(
    view: &View,
    member: &StatusResponse,
    responses: &[(&str, &StatusResponse)],
) -> Option<u64> {
    // A much later answer covers entries that did not exist yet when `member` answered.
    let latest = member.answered_at() + i128::from(view.parameters().skew.millis() / 2);
    let peers = responses.iter().map(|(_, response)| *response);
    let peers = peers.filter(|peer| peer.status.epoch == member.status.epoch && peer.answered_at() <= latest);
    let overdue_positions = peers.clone().filter_map(|peer| {
        let applied = peer.applied_position();
        let estimate =
            applied.index.checked_sub(MAX_ENTRIES_IN_FLIGHT).map(|index| LogPosition { index, ..applied });
        Some(peer.overdue_position.or(estimate)?.min(applied))
    });
    let overdue = confirmed(overdue_positions, view.quorum().f())?;
    let applied = confirmed(peers.map(StatusResponse::applied_position), view.quorum().f())?;
    (member.applied_position() < overdue).then(|| super::lag(&member.status, (applied.era, applied.index)))
}

impl MemberStatus {
    /// `None` if the member did not answer.
    pub fn applied_position(&self) -> Option<LogPosition> {
        Some(LogPosition { era: self.era?, index: self.applied_index? })
    }
}

impl Report {
    /// The highest position that `f + 1` members have applied.
    pub fn confirmed_position(&self) -> Option<LogPosition> {
        let members = self.nodes.iter().filter(|node| node.epoch == Some(self.epoch));
        confirmed(members.filter_map(MemberStatus::applied_position), self.quorum.faults)
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{healthy_probes, report, response, take_down, view};
    use super::super::{ClusterHealth, StatusQuery};
    use super::*;

    const ONE_STUCK: [(u64, u64); 4] = [(20, 18), (20, 18), (20, 18), (17, 17)];

    fn position(index: u64) -> LogPosition {
        LogPosition { era: 0, index }
    }

    /// The report on members with these applied and overdue indexes.
    fn report_on(indexes: [(u64, u64); 4], change: impl FnOnce(&mut [StatusQuery])) -> Report {
        let mut probes = healthy_probes();
        for (member, (applied, overdue)) in indexes.into_iter().enumerate() {
            response(&mut probes, member).status.applied_index = applied;
            response(&mut probes, member).overdue_position = Some(position(overdue));
        }
        change(&mut probes);
        report(&view(), &probes)
    }

    #[test]
    fn a_stuck_member_adds_nothing_to_the_margin() {
        let found = report_on(ONE_STUCK, |_| ());
        assert_eq!((found.state, found.quorum.margin), (ClusterHealth::Degraded, 0));
        assert_eq!(found.alarms, ["n4 is 3 entries behind"]);
        assert_eq!(MemberStatus::count_connected(found.nodes.iter()), 3);
        assert_eq!((found.quorum.running, found.quorum.usable), (4, 4));
    }

    #[test]
    fn a_lag_of_one_entry_is_singular() {
        let found = report_on([(18, 18), (18, 18), (18, 18), (17, 17)], |_| ());
        assert_eq!(found.alarms, ["n4 is 1 entry behind"]);
    }

    #[test]
    fn lag_never_makes_the_margin_negative() {
        let two_stuck = report_on([(20, 18), (20, 18), (17, 17), (17, 17)], |_| ());
        for found in [two_stuck, report_on(ONE_STUCK, |probes| take_down(probes, 0))] {
            assert_eq!(
                (found.state, found.quorum.margin, found.alarms.len()),
                (ClusterHealth::Degraded, 0, 2)
            );
        }
    }

    #[test]
    fn idle_and_busy_clusters_stay_fine() {
        for indexes in [[(17, 17); 4], [(9000, 10), (9000, 10), (9000, 10), (10, 5)]] {
            let found = report_on(indexes, |_| ());
            assert_eq!((found.state, found.quorum.margin), (ClusterHealth::Fine, 1));
        }
    }

    #[test]
    fn a_byzantine_member_changes_no_other_members_lag() {
        let inflated = report_on([(u64::MAX, u64::MAX), (17, 17), (17, 17), (17, 17)], |_| ());
        assert_eq!(
            (inflated.state, inflated.confirmed_position()),
            (ClusterHealth::Fine, Some(position(17)))
        );
        let understated =
            report_on(ONE_STUCK, |probes| response(probes, 0).overdue_position = Some(position(0)));
        assert_eq!(understated.nodes[3].entries_behind, Some(3));
    }

    #[test]
    fn only_comparable_answers_put_a_member_behind() {
        let other_epoch = report_on(ONE_STUCK, |probes| response(probes, 3).status.epoch = 1);
        let later_answers = report_on(ONE_STUCK, |probes| {
            (0..3).for_each(|member| response(probes, member).status.server_time_millis = 15_000);
        });
        assert_eq!([other_epoch, later_answers].map(|found| found.nodes[3].entries_behind), [None; 2]);
    }

    #[test]
    fn a_position_is_overdue_after_the_skew() {
        let start = Instant::now();
        let skew = Duration::from_secs(10);
        let mut history = PositionHistory::default();
        for second in 0..100 {
            let now = start + Duration::from_secs(second);
            history.record(position(second), now, skew);
            assert_eq!(history.overdue(now, skew), second.checked_sub(11).map(position));
        }
        assert_eq!(history.0.len(), 12);
    }
}
