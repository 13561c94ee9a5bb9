//! What direct rounds mean for the cluster's health: without a working log it is degraded, and has its quorum.

use fairpost_proto::cluster_config::View;
use fairpost_proto::feature_level::FeatureLevel;

use super::alarms::{AlarmKind, Finding};
use super::{Alarm, MemberStatus, QuorumStatus, StatusResponse, links};

/// Whether more than `f` members, and so an honest one, take part in direct rounds.
pub(super) fn uses_direct_rounds(view: &View, responses: &[(&str, &StatusResponse)]) -> bool {
    let at_level =
        responses.iter().filter(|(_, response)| response.status.level >= FeatureLevel::OLDEST.get().into());
    view.quorum().f() > 0 && at_level.count() > view.quorum().f()
}

fn voters(nodes: &[MemberStatus]) -> Vec<&MemberStatus> {
    nodes.iter().filter(|node| node.can_sign() && node.cannot_vote != Some(true)).collect()
}

/// How many voters follow a leader, beyond the quorum. The others are ready too, but only for direct rounds.
pub(super) fn follower_margin(view: &View, nodes: &[MemberStatus]) -> i64 {
    voters(nodes).iter().filter(|node| node.leader.is_some()).count() as i64 - view.quorum().q() as i64
}

/// How many more members may fail before direct rounds stop too.
pub(super) fn margin(view: &View, nodes: &[MemberStatus]) -> i64 {
    let (voters, quorum) = (voters(nodes), view.quorum().q() as i64);
    let widest_reach = voters.iter().map(|driver| links::count_reachable(driver, &voters)).max().unwrap_or(0);
    // One member that reaches a quorum suffices for verdicts, but leaves no margin.
    (widest_reach as i64 - quorum).min((links::connected_group_size(voters) as i64 - quorum).max(0))
}

/// The members that are ready, but have no part in a log that works for the others.
pub(super) fn leaderless_members(nodes: &[MemberStatus]) -> impl Iterator<Item = Finding> {
    nodes.iter().filter(|node| node.ready && node.leader.is_none()).map(|node| {
        let text = format!("{} follows no leader, so its clients wait for direct rounds", node.name);
        (AlarmKind::NotReady, Some(node.name.clone()), text)
    })
}

/// The alarm of a cluster in which only direct rounds decide mails. It has no kind, so nobody can acknowledge it.
pub(super) fn alarm(nodes: &[MemberStatus], quorum: &QuorumStatus) -> Alarm {
    let unreached_count = nodes.iter().filter(|node| !node.reached).count();
    let condition = if quorum.running + unreached_count < quorum.majority {
        "too few members have their Raft logs to elect one, so"
    } else {
        "if this lasts,"
    };
    let first_step = if unreached_count > 0 { " start all servers, and then" } else { "" };
    let text = format!(
        "the log has no working leader, and mails are decided slowly, in direct rounds: {condition}{first_step} run \
         `fairpostctl key refresh`"
    );
    Alarm {
        alarm: None,
        member: None,
        text,
        page: "docs/incidents.md#fairpostnoleader",
        acknowledged_until: None,
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{healthy_probes, report, response, take_down, view};
    use super::super::{ClusterHealth, Report, StatusQuery};

    /// The report on ready members with these roles, in which a candidate or learner follows no leader.
    fn report_on(level: u32, roles: [&str; 4], change: impl FnOnce(&mut [StatusQuery])) -> Report {
        let mut probes = healthy_probes();
        for (index, role) in roles.into_iter().enumerate() {
            let status = &mut response(&mut probes, index).status;
            (status.level, status.role, status.uptime_seconds) = (level, role.into(), 60);
            if ["candidate", "learner"].contains(&role) {
                status.leader.clear();
            }
        }
        change(&mut probes);
        report(&view(), &probes)
    }

    const TWO_LOST_LOGS: [&str; 4] = ["learner", "learner", "candidate", "candidate"];

    #[test]
    fn a_cluster_without_a_leader_is_degraded_while_mails_open() {
        for (stopped, state, margin) in [
            (0, ClusterHealth::Degraded, "1 more may fail"),
            (1, ClusterHealth::Degraded, "no more may fail"),
            (2, ClusterHealth::NoQuorum, "1 missing"),
        ] {
            let found =
                report_on(5, TWO_LOST_LOGS, |probes| (0..stopped).for_each(|index| take_down(probes, index)));
            assert_eq!((found.state, found.margin_in_words().as_str()), (state, margin));
            assert_eq!(
                found.alarms[0].ends_with("run `fairpostctl key refresh`"),
                stopped < 2,
                "{:?}",
                found.alarms
            );
            assert!(!found.is_acknowledged());
        }
    }

    #[test]
    fn without_direct_rounds_no_mail_opens_without_a_leader() {
        let found = report_on(4, TWO_LOST_LOGS, |probes| response(probes, 0).status.level = 5);
        assert_eq!(found.state, ClusterHealth::NoQuorum, "one member's level may be a lie");
        assert_eq!(found.margin_in_words(), "too few can elect a leader");
    }

    #[test]
    fn a_leader_counts_only_if_a_quorum_follows_it() {
        let healthy = report_on(5, ["follower", "leader", "follower", "follower"], |_| ());
        assert_eq!((healthy.state, healthy.quorum.margin), (ClusterHealth::Fine, 1));
        let one_left = report_on(5, ["follower", "leader", "follower", "candidate"], |_| ());
        assert_eq!(
            (one_left.state, one_left.quorum.margin, one_left.is_without_log),
            (ClusterHealth::Degraded, 0, false)
        );
        assert!(one_left.alarms[0].starts_with("n4 follows no leader"), "{:?}", one_left.alarms);
        let deposed = report_on(5, ["candidate", "leader", "candidate", "candidate"], |_| ());
        assert_eq!((deposed.state, deposed.is_without_log), (ClusterHealth::Degraded, true));
    }

    #[test]
    fn direct_rounds_need_a_member_that_reaches_a_quorum() {
        let split = report_on(5, ["candidate"; 4], |probes| {
            for (index, others) in
                [["n3", "n4"], ["n3", "n4"], ["n1", "n2"], ["n1", "n2"]].into_iter().enumerate()
            {
                response(probes, index).conditions.get_or_insert_default().unreachable =
                    others.map(Into::into).into();
            }
        });
        assert_eq!(split.state, ClusterHealth::NoQuorum);
        assert_eq!(split.margin_in_words(), "too few are connected and able to vote");
    }
}
