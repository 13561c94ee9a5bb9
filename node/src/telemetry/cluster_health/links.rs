//! What broken links between members mean for the cluster.
//!
//! A member reports only its own links, so a Byzantine one can do no more than take itself out of the count (test
//! `false_link_reports_cost_one_member`).

use super::MemberStatus;
use super::alarms::{AlarmKind, Finding};

/// For so many seconds after a member's start, the others may not have noticed that it is back.
const STARTUP_GRACE_SECONDS: u64 = 5;

/// Whether `from` can't call `to`, although that is running.
fn is_link_broken(from: &MemberStatus, to: &MemberStatus) -> bool {
    from.name != to.name
        && to.uptime_seconds.is_some_and(|uptime| uptime >= STARTUP_GRACE_SECONDS)
        && from.unreachable.as_ref().is_some_and(|names| names.contains(&to.name))
}

pub(super) fn alarms(nodes: &[MemberStatus]) -> impl Iterator<Item = Finding> {
    nodes.iter().filter_map(|from| {
        let names: Vec<&str> =
            nodes.iter().filter(|to| is_link_broken(from, to)).map(|to| to.name.as_str()).collect();
        let text = format!("{} can't reach {}: check the network between them", from.name, names.join(", "));
        (!names.is_empty()).then(|| (AlarmKind::Link, Some(from.name.clone()), text))
    })
}

/// How many of `signers` could vote on this leader's entries.
pub(super) fn count_reachable(leader: &MemberStatus, signers: &[&MemberStatus]) -> usize {
    signers.iter().filter(|signer| !is_link_broken(leader, signer)).count()
}

/// The size of a group of these members that all reach each other. It is found greedily, so a larger one may exist.
pub(super) fn connected_group_size(mut group: Vec<&MemberStatus>) -> usize {
    loop {
        let broken_links = |member: &MemberStatus| {
            group
                .iter()
                .filter(|other| is_link_broken(member, other) || is_link_broken(other, member))
                .count()
        };
        let Some((1.., worst_index)) = group.iter().map(|member| broken_links(member)).zip(0_usize..).max()
        else {
            return group.len();
        };
        group.swap_remove(worst_index);
    }
}

impl MemberStatus {
    /// How many of these members are ready to sign, follow a leader, keep up with its log, and reach each other.
    pub fn count_connected<'a>(members: impl Iterator<Item = &'a Self>) -> usize {
        let is_in_log = |node: &Self| node.runs() && node.leader.is_some() && node.entries_behind.is_none();
        connected_group_size(
            members.filter(|node| node.ready && node.can_sign() && is_in_log(node)).collect(),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{healthy_probes, report, response, take_down, view};
    use super::super::{ClusterHealth, Report, StatusQuery};

    /// The report on a cluster that n2 leads, with `broken` links from a member's index to another's name.
    fn report_with_links(broken: &[(usize, &str)], change: impl FnOnce(&mut [StatusQuery])) -> Report {
        let mut probes = healthy_probes();
        (0..4).for_each(|index| response(&mut probes, index).status.uptime_seconds = 60);
        for (from, to) in broken {
            response(&mut probes, *from).conditions.get_or_insert_default().unreachable.push((*to).into());
        }
        change(&mut probes);
        report(&view(), &probes)
    }

    #[test]
    fn a_broken_link_uses_up_the_margin() {
        let found = report_with_links(&[(0, "n3")], |_| ());
        assert_eq!((found.state, found.quorum.margin), (ClusterHealth::Degraded, 0));
        assert_eq!(found.alarms, ["n1 can't reach n3: check the network between them"]);
    }

    #[test]
    fn the_leader_must_reach_a_quorum() {
        let state = |broken| report_with_links(broken, |probes| take_down(probes, 3)).state;
        assert_eq!(state(&[(0, "n3"), (2, "n1")]), ClusterHealth::Degraded);
        assert_eq!(state(&[(0, "n2"), (1, "n1")]), ClusterHealth::NoQuorum);
    }

    #[test]
    fn members_that_cannot_vote_make_no_quorum() {
        let found = report_with_links(&[], |probes| {
            (2..4).for_each(|index| {
                response(probes, index).conditions.get_or_insert_default().cannot_vote = true
            });
        });
        assert_eq!((found.state, found.quorum.margin), (ClusterHealth::NoQuorum, -1));
    }

    #[test]
    fn false_link_reports_cost_one_member() {
        let found = report_with_links(&[(0, "n1"), (0, "n2"), (0, "n3"), (0, "n4"), (0, "n9")], |_| ());
        assert_eq!((found.state, found.quorum.margin, found.alarms.len()), (ClusterHealth::Degraded, 0, 1));
    }

    #[test]
    fn a_stopped_member_is_no_broken_link() {
        assert_eq!(report_with_links(&[(0, "n4")], |probes| take_down(probes, 3)).alarms.len(), 1);
        let restarted =
            report_with_links(&[(0, "n4")], |probes| response(probes, 3).status.uptime_seconds = 1);
        assert_eq!(restarted.state, ClusterHealth::Fine);
    }
}
