//! Tests of the state, margin and alarms derived from the members' responses.

use std::time::Duration;

use fairpost_proto::cert_chain::Anchor;
use fairpost_proto::cluster_config::{ClusterConfig, View};

use super::*;
use crate::testing::{TestSigners, anchor};

pub(super) fn view() -> View {
    view_with(vec![])
}

/// Four members, of which one may be compromised, and these authorities.
fn view_with(anchors: Vec<Anchor>) -> View {
    let constitution = TestSigners::new().view.constitution().clone();
    View::genesis("test", ClusterConfig { anchors, ..constitution }).unwrap()
}

/// Returns the status of four healthy nodes, with n2 as the leader.
pub(super) fn healthy_probes() -> Vec<StatusQuery> {
    (1..=4)
        .map(|number| StatusQuery {
            name: format!("n{number}"),
            address: format!("127.0.0.1:740{number}"),
            outcome: Ok(StatusResponse {
                status: NodeStatus {
                    name: format!("n{number}"),
                    version: "0.1.0".into(),
                    role: if number == 2 { "leader" } else { "follower" }.into(),
                    term: 3,
                    leader: "n2".into(),
                    last_log_index: 17,
                    applied_index: 17,
                    evidence_log_size: 9,
                    evidence_log_root: vec![0xab; 32],
                    share: ShareState::Working.into(),
                    ready: true,
                    ..NodeStatus::default()
                },
                clock_offset_millis: 0,
                round_trip: Duration::from_millis(2),
                conditions: None,
                overdue_position: None,
            }),
        })
        .collect()
}

pub(super) const NOW: Timestamp = match Timestamp::from_seconds(1_800_000_000) {
    Some(now) => now,
    None => Timestamp::EPOCH,
};

pub(super) fn report(view: &View, probes: &[StatusQuery]) -> Report {
    Report::new(view, probes, NOW)
}

pub(super) fn response(probes: &mut [StatusQuery], index: usize) -> &mut StatusResponse {
    probes[index].outcome.as_mut().unwrap()
}

fn status(probes: &mut [StatusQuery], index: usize) -> &mut NodeStatus {
    &mut response(probes, index).status
}

pub(super) fn take_down(probes: &mut [StatusQuery], index: usize) {
    probes[index].outcome = Err("connection refused".into());
}

/// The report on four healthy nodes, after `change`.
fn report_after(change: impl FnOnce(&mut [StatusQuery])) -> Report {
    let mut probes = healthy_probes();
    change(&mut probes);
    report(&view(), &probes)
}

#[test]
fn a_partly_signed_reconfiguration_raises_an_alarm() {
    let next = |is_agreed| {
        Some(fairpost_api::v1::NextEpoch { from_millis: NOW.millis(), is_agreed, ..Default::default() })
    };
    let partly_signed = report_after(|probes| status(probes, 0).next_epoch = next(false));
    assert_eq!((partly_signed.state, &partly_signed.next_epoch_from), (ClusterHealth::Degraded, &None));
    assert!(
        partly_signed.alarms[0]
            .contains("n1 has signed a reconfiguration that ends its epoch at 2027-01-15T08:00:00Z"),
        "{partly_signed:?}"
    );
    let agreed =
        report_after(|probes| (0..4).for_each(|index| status(probes, index).next_epoch = next(true)));
    assert_eq!(
        (agreed.state, agreed.next_epoch_from),
        (ClusterHealth::Fine, Some("2027-01-15T08:00:00Z".into()))
    );
    // A single member's claim may be a lie.
    assert_eq!(report_after(|probes| status(probes, 0).next_epoch = next(true)).next_epoch_from, None);
}

#[test]
fn the_margin_counts_nodes_that_may_fail() {
    let fine = report_after(|_| {});
    assert_eq!((fine.leader.as_deref(), fine.name.as_deref()), (Some("n2"), Some("test")));
    assert_eq!(fine.alarms, Vec::<String>::new());
    for (stopped, state, margin, exit_code) in [
        (&[][..], ClusterHealth::Fine, 1, 0),
        (&[3], ClusterHealth::Degraded, 0, 2),
        (&[0, 3], ClusterHealth::NoQuorum, -1, 3),
        (&[0, 1, 2, 3], ClusterHealth::Unreached, -3, 75),
    ] {
        let report = report_after(|probes| stopped.iter().for_each(|index| take_down(probes, *index)));
        assert_eq!((report.state, report.quorum.margin), (state, margin));
        assert_eq!(report.state.exit_code(), exit_code);
    }
    assert_eq!(report_after(|probes| (0..4).for_each(|index| take_down(probes, index))).leader, None);
}

#[test]
fn a_node_that_is_down_counts_as_down_whatever_others_say() {
    // All followers still name the dead leader.
    let report = report_after(|probes| take_down(probes, 1));
    assert_eq!(report.leader.as_deref(), Some("n2"));
    assert_eq!((report.state, report.quorum.usable), (ClusterHealth::Degraded, 3));
}

#[test]
fn no_leader_is_no_quorum() {
    let leaderless = |probes: &mut [StatusQuery]| {
        for index in 0..4 {
            let status = status(probes, index);
            (status.role, status.leader) = ("candidate".into(), String::new());
        }
    };
    assert_eq!(report_after(leaderless).state, ClusterHealth::NoQuorum);
}

#[test]
fn a_member_that_names_a_higher_term_alone_hides_no_leader() {
    for (role, leader) in [("candidate", ""), ("leader", "n4"), ("follower", "n3")] {
        let report = report_after(|probes| {
            let status = status(probes, 3);
            (status.role, status.leader, status.term) = (role.into(), leader.into(), u64::MAX);
            status.ready = false;
        });
        assert_eq!((report.leader.as_deref(), report.state), (Some("n2"), ClusterHealth::Degraded), "{role}");
    }
}

#[test]
fn members_agree_when_all_that_answer_follow_one_leader() {
    assert!(report_after(|probes| take_down(probes, 3)).agree(), "an unreachable member is ignored");
    // A candidate that lost the election of the leader's term.
    let lost = report_after(|probes| {
        let loser = status(probes, 2);
        (loser.role, loser.leader) = ("candidate".into(), String::new());
    });
    assert!(!lost.agree());
    assert!(!report(&view(), &[]).agree(), "nobody answers");
}

#[test]
fn the_leader_of_an_old_term_is_not_the_leader() {
    let report = report_after(|probes| {
        status(probes, 1).term = 2;
        for index in [0, 2, 3] {
            status(probes, index).leader = "n3".into();
        }
        status(probes, 2).role = "leader".into();
    });
    assert_eq!(report.leader.as_deref(), Some("n3"));
    assert_eq!(report.alarms, Vec::<String>::new());
}

#[test]
fn a_forecast_counts_only_below_a_third_free() {
    let report = report_after(|probes| {
        for (index, free_gib) in [(0, 98), (1, 33), (2, 32)] {
            let status = status(probes, index);
            (status.disk_free_bytes, status.disk_bytes) = (Some(free_gib << 30), Some(100 << 30));
            status.disk_full_in_seconds = Some(8 * 3600);
        }
    });
    let is_only_n3 = matches!(&report.alarms[..], [alarm] if alarm.contains("n3 will be full within 8 h"));
    assert!(is_only_n3, "{:?}", report.alarms);
}

#[test]
fn unusable_shares_reduce_the_margin() {
    let report = report_after(|probes| {
        status(probes, 0).set_share(ShareState::Bad);
        let status = status(probes, 2);
        status.set_share(ShareState::Closed);
        (status.ready, status.not_ready_because) = (false, "it was rolled back".into());
    });
    assert_eq!((report.state, report.quorum.running, report.quorum.usable), (ClusterHealth::NoQuorum, 4, 2));
    assert!(report.alarms[0].starts_with("n1: its key share does not match"), "{:?}", report.alarms);
    assert_eq!(report.alarms[1], "n3: its key share is unavailable, so it does not sign: it was rolled back");
}

#[test]
fn a_learner_reduces_the_margin_but_signs_while_there_is_a_leader() {
    let (view, mut probes) = (view(), healthy_probes());
    status(&mut probes, 3).role = "learner".into();
    let quorum = report(&view, &probes).quorum;
    assert_eq!((quorum.usable, quorum.running, quorum.margin), (4, 3, 0));
    take_down(&mut probes, 0);
    let Report { state, quorum, .. } = report(&view, &probes);
    assert_eq!((state, quorum.running, quorum.margin), (ClusterHealth::Degraded, 2, 0));
    for index in 1..4 {
        let status = status(&mut probes, index);
        status.leader = String::new();
        if index < 3 {
            status.role = "candidate".into();
        }
    }
    let leaderless = report(&view, &probes);
    assert_eq!((leaderless.state, leaderless.quorum.margin), (ClusterHealth::NoQuorum, -1));
}

type Change = fn(&mut [StatusQuery]);

#[test]
fn each_problem_of_a_node_raises_its_alarm() {
    let cases: [(Change, &[&str]); 13] = [
        (|probes| take_down(probes, 3), &["n4 does not answer: connection refused"]),
        (
            |probes| {
                let status = status(probes, 2);
                (status.ready, status.not_ready_because) = (false, "the disk takes no writes".into());
            },
            &["n3 is not ready: the disk takes no writes"],
        ),
        (|probes| status(probes, 3).role = "leader".into(), &["n2 and n4 all claim to be leader in term 3"]),
        (|probes| status(probes, 0).epoch = 1, &["n1 is in epoch 1, but the trust file ends with epoch 0"]),
        (
            |probes| {
                status(probes, 0).blamed = vec!["n3".into(), "nobody".into()];
                status(probes, 3).blamed = vec!["n3".into()];
            },
            &["n1 and n4 blame n3 for Byzantine behaviour; see fairpostctl blame list"],
        ),
        // Clocks may differ by the skew.
        (
            |probes| {
                response(probes, 0).clock_offset_millis = -4_000;
                response(probes, 3).clock_offset_millis = 6_002;
            },
            &[],
        ),
        (
            |probes| {
                response(probes, 0).clock_offset_millis = -4_000;
                response(probes, 3).clock_offset_millis = 6_003;
            },
            &["the clock of n4 is 10.0 s ahead of n1's, and the allowed skew is 10 s"],
        ),
        // The alarm names the outlier.
        (
            |probes| response(probes, 3).clock_offset_millis = -30_000,
            &[
                "the clock of n4 is 30.0 s behind the others', and the allowed skew is 10 s: synchronize it (NTP)",
            ],
        ),
        (
            |probes| response(probes, 3).clock_offset_millis = 30_000,
            &[
                "the clock of n4 is 30.0 s ahead of the others', and the allowed skew is 10 s: synchronize it (NTP)",
            ],
        ),
        (
            |probes| {
                for index in 0..3 {
                    let status = status(probes, index);
                    (status.last_log_index, status.applied_index) = (5_000, 5_000);
                }
            },
            &["n4 is 4983 entries behind"],
        ),
        // One member's claim of a long log puts nobody behind.
        (|probes| status(probes, 3).last_log_index = u64::MAX, &[]),
        (
            // Indexes of different eras are not comparable.
            |probes| {
                status(probes, 2).last_log_index = 90_000;
                status(probes, 2).applied_index = 90_000;
                for index in [0, 1, 3] {
                    let status = status(probes, index);
                    (status.era, status.last_log_index, status.applied_index) = (1, 2_000, 2_000);
                }
            },
            &["n3 is 2000 entries behind"],
        ),
        (
            |probes| {
                for (index, free) in [(0, 100), (1, 10), (2, 9), (3, 0)] {
                    let status = status(probes, index);
                    (status.disk_free_bytes, status.disk_bytes) = (Some(free << 30), Some(100 << 30));
                }
            },
            &[
                "the disk of n3 is almost full: 9216 MiB are free (9 %)",
                "the disk of n4 is almost full: 0 MiB are free (0 %)",
            ],
        ),
    ];
    for (change, alarms) in cases {
        let report = report_after(change);
        assert_eq!(report.alarms, alarms);
        assert_eq!(
            report.state,
            if alarms.is_empty() { ClusterHealth::Fine } else { ClusterHealth::Degraded }
        );
    }
}

#[test]
fn logs_of_one_size_with_two_roots_are_a_fork_and_of_two_sizes_are_not() {
    let mut probes = healthy_probes();
    status(&mut probes, 3).evidence_log_root = vec![0xcd; 32];
    let alarms = report(&view(), &probes).alarms;
    assert!(alarms[0].starts_with("the evidence logs have forked: at size 9 n1 has root abab"), "{alarms:?}");
    status(&mut probes, 3).evidence_log_size = 8;
    assert_eq!(report(&view(), &probes).state, ClusterHealth::Fine);
}

#[test]
fn the_json_form_keeps_its_names() {
    let json = serde_json::to_value(report_after(|probes| take_down(probes, 0))).unwrap();
    assert_eq!(json["version"], 1);
    assert_eq!(json["state"], "degraded");
    assert_eq!(json["quorum"]["margin"], 0);
    assert_eq!(json["nodes"][0]["reached"], false);
    assert_eq!(json["nodes"][0]["share"], serde_json::Value::Null);
    assert_eq!(json["nodes"][1]["share"], "working");
    assert_eq!(json["nodes"][1]["last_log_index"], 17);
    assert_eq!(json["nodes"][1]["clock_offset_seconds"], 0.0);
}

#[test]
fn a_certificate_alarms_a_month_before_it_expires_and_after() {
    let at = |days: u64| Some(NOW.millis() + days * 86_400_000 + 1);
    let report = report_after(|probes| {
        for (index, end) in [at(29), at(30), Some(NOW.millis() - 1)].into_iter().enumerate() {
            status(probes, index).certificate_not_after_millis = end;
        }
    });
    assert_eq!(
        report.alarms,
        [
            "the TLS certificate of n1 expires in 29 days, at 2027-02-13T08:00:00.001Z",
            "the TLS certificate of n3 expired at 2027-01-15T07:59:59.999Z"
        ]
    );
    assert_eq!(report.nodes[2].certificate_not_after.as_deref(), Some("2027-01-15T07:59:59.999Z"));
    assert_eq!(report.nodes[3].certificate_not_after, None);
}

#[test]
fn a_ca_alarms_a_month_before_it_expires_and_after() {
    let in_days = |days: i64| {
        let seconds = NOW.seconds().saturating_add_signed(days * 86_400);
        Timestamp::from_seconds(seconds).unwrap()
    };
    let report = |ends: &[(&str, Timestamp)]| {
        let anchors = ends.iter().map(|(name, end)| anchor(name, *end)).collect();
        report(&view_with(anchors), &healthy_probes())
    };
    let alone = report(&[("Gone", in_days(-30))]);
    assert_eq!(alone.alarms, ["the certificate of the CA \"CN=Gone\" expired at 2026-12-16T08:00:00Z"]);
    let ends = [("Gone", -30), ("Old", -1), ("Aging", 29), ("Young", 30)];
    let several = report(&ends.map(|(name, days)| (name, in_days(days))));
    assert_eq!((several.state, several.quorum.margin), (ClusterHealth::Degraded, 1));
    assert_eq!(
        several.alarms,
        [
            "the certificate of the CA \"CN=Old\" expired at 2027-01-14T08:00:00Z",
            "the certificate of the CA \"CN=Aging\" expires in 29 days, at 2027-02-13T08:00:00Z"
        ]
    );
}

#[test]
fn lag_and_the_oldest_uncertified_verdict_are_reported() {
    assert_eq!(report_after(|_| {}).oldest_uncertified_seconds, None);
    let report = report_after(|probes| {
        status(probes, 1).last_log_index = 20;
        status(probes, 0).oldest_uncertified_millis = Some(1_500);
        status(probes, 2).oldest_uncertified_millis = Some(2_500);
    });
    assert_eq!((report.nodes[0].lag, report.oldest_uncertified_seconds), (Some(3), Some(2.5)));
}

fn raise(probes: &mut [StatusQuery], index: usize, kind: ConditionKind) {
    let condition = fairpost_api::v1::Condition { kind: kind.word().into(), text: "the cause".into() };
    response(probes, index).conditions.get_or_insert_default().conditions.push(condition);
}

#[test]
fn the_margin_counts_only_members_that_vote() {
    let one = report_after(|probes| raise(probes, 3, ConditionKind::NotVoting));
    assert_eq!((one.state, one.quorum.margin, one.quorum.usable), (ClusterHealth::Degraded, 0, 3));
    let two = report_after(|probes| {
        status(probes, 0).ready = false;
        (2..4).for_each(|index| raise(probes, index, ConditionKind::NotVoting));
    });
    assert_eq!((two.state, two.quorum.margin), (ClusterHealth::NoQuorum, -1));
    assert_eq!(two.alarms[0], "n3 votes on no new mails, because the cause");
}

#[test]
fn an_old_server_raises_one_alarm() {
    let report =
        report_after(|probes| (0..2).for_each(|index| raise(probes, index, ConditionKind::OldServers)));
    assert_eq!((report.state, report.quorum.margin), (ClusterHealth::Degraded, 1));
    assert_eq!(report.alarms, ["the cause (seen by n1, n2)"]);
}

#[test]
fn clocks_that_are_wrong_together_alarm() {
    let alarms = |millis| {
        report_after(|probes| (0..4).for_each(|index| response(probes, index).clock_offset_millis = millis))
            .alarms
            .concat()
    };
    assert_eq!([300_000, -300_000].map(alarms), ["", ""]);
    assert!(
        alarms(301_000).contains("301 s ahead of this") && alarms(-301_000).contains("301 s behind this")
    );
}
