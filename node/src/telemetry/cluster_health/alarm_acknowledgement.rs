//! Alarms, and their acknowledgement by operators.
//!
//! # Specification
//!
//! An **acknowledgement** silences one kind of alarm for one member, or for the whole cluster, until a given time.
//! Other kinds and members are unaffected. Members store acknowledgements, and report them with their status.
//!
//! # Guarantees
//!
//! An acknowledgement counts only if more than `f` members report it identically, so that an honest one received it
//! from an operator. A Byzantine member cannot silence an alarm (test
//! `a_byzantine_member_cannot_acknowledge_an_alarm`).

use std::collections::{BTreeMap, BTreeSet};

use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::Timestamp;
use serde::Serialize;

use super::StatusResponse;
use super::alarms::{AlarmKind, Finding};
use crate::host::proof_loss::ProofLoss;

/// The maximum number of acknowledgements that are read from one member. An honest member reports no more.
pub(crate) const MOST: usize = 256;

/// A problem that needs an operator's attention.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Alarm {
    /// The name of its kind.
    pub alarm: Option<&'static str>,
    pub member: Option<String>,
    /// The same as in the list of alarms.
    pub text: String,
    /// The documentation page with its runbook.
    pub page: &'static str,
    pub acknowledged_until: Option<String>,
}

/// An operator's acknowledgement of an alarm.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Acknowledgement {
    /// The name of the alarm's kind.
    pub alarm: &'static str,
    pub member: Option<String>,
    pub until: String,
    #[serde(skip)]
    pub end: Timestamp,
    /// The key ID of the operator who acknowledged it, in hexadecimal.
    pub by: String,
    pub comment: String,
}

/// Converts findings to alarms, and marks those that are acknowledged.
pub(super) fn alarms(findings: Vec<Finding>, acknowledged: &[Acknowledgement]) -> Vec<Alarm> {
    let alarm = |(kind, member, text): Finding| {
        let ack = acknowledged.iter().find(|ack| ack.alarm == kind.name() && ack.member == member);
        // A loss beyond the acknowledged one raises the alarm again.
        let ack = ack.filter(|ack| {
            kind != AlarmKind::ProofsLost || ProofLoss::parse(&ack.comment).covers(ProofLoss::parse(&text))
        });
        let acknowledged_until = ack.map(|ack| ack.until.clone());
        Alarm { alarm: Some(kind.name()), member, text, page: kind.page(), acknowledged_until }
    };
    findings.into_iter().map(alarm).collect()
}

/// The acknowledgements in effect: for each kind and member, the one that lasts longest.
pub(super) fn in_effect(
    view: &View,
    responses: &[(&str, &StatusResponse)],
    now: Timestamp,
) -> Vec<Acknowledgement> {
    let mut report_counts: BTreeMap<(u64, Acknowledgement), usize> = BTreeMap::new();
    for (_, response) in responses {
        let reported_acks = response.status.acknowledged.iter().take(MOST).filter_map(|ack| {
            let (kind, until) = (AlarmKind::parse(&ack.alarm)?, Timestamp::from_millis(ack.until_millis)?);
            let member = (!ack.member.is_empty()).then(|| ack.member.clone());
            let has_valid_subject = member.as_ref().is_none_or(|name| view.member_by_name(name).is_some());
            let (by, comment) = (hex::encode(&ack.by), ack.comment.clone());
            let ack = Acknowledgement {
                alarm: kind.name(),
                member,
                until: until.to_string(),
                end: until,
                by,
                comment,
            };
            (until > now && has_valid_subject).then_some((until.millis(), ack))
        });
        for ack in reported_acks.collect::<BTreeSet<_>>() {
            *report_counts.entry(ack).or_default() += 1;
        }
    }
    let mut longest_acks = BTreeMap::new();
    for ((_, ack), count) in report_counts {
        if count > view.quorum().f() {
            // The keys are sorted by end time, so the acknowledgement that lasts longest is inserted last.
            longest_acks.insert((ack.member.clone(), ack.alarm), ack);
        }
    }
    longest_acks.into_values().collect()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use fairpost_api::v1;

    use super::super::tests::{NOW, healthy_probes, report, response, take_down, view};
    use super::super::{ClusterHealth, StatusQuery};
    use super::*;

    const LATER: u64 = NOW.millis() + 1000;

    /// Makes `reporters` report an acknowledgement of `member`'s `no-answer` alarm.
    fn acknowledge(probes: &mut [StatusQuery], reporters: &[usize], member: &str, until_millis: u64) {
        for index in reporters {
            let (member, alarm, by) = (member.into(), "no-answer".into(), vec![7; 32]);
            let acknowledgement =
                v1::Acknowledgement { member, alarm, until_millis, by, comment: "gone for good".into() };
            response(probes, *index).status.acknowledged.push(acknowledgement);
        }
    }

    #[test]
    fn an_acknowledgement_covers_only_its_kind_and_member() {
        let (view, mut probes) = (view(), healthy_probes());
        take_down(&mut probes, 3);
        assert!(!report(&view, &probes).is_acknowledged());
        acknowledge(&mut probes, &[0, 1, 2], "n4", LATER);
        let degraded = report(&view, &probes);
        assert_eq!((degraded.state, degraded.is_acknowledged()), (ClusterHealth::Degraded, true));
        assert_eq!(degraded.acknowledged[0].comment, "gone for good");
        assert!(degraded.alarm_details[0].acknowledged_until.is_some());

        // A new alarm is not covered: neither another member's, nor another kind for the same member.
        response(&mut probes, 2).status.disk_free_bytes = Some(1);
        response(&mut probes, 2).status.disk_bytes = Some(1 << 40);
        assert!(!report(&view, &probes).is_acknowledged());
        let mut recovered = healthy_probes();
        acknowledge(&mut recovered, &[0, 1, 2], "n4", LATER);
        assert_eq!(report(&view, &recovered).state, ClusterHealth::Fine);
        response(&mut recovered, 3).status.share = v1::ShareState::Closed.into();
        assert!(!report(&view, &recovered).is_acknowledged());
    }

    #[test]
    fn without_a_quorum_nothing_is_acknowledged() {
        let (view, mut probes) = (view(), healthy_probes());
        take_down(&mut probes, 2);
        take_down(&mut probes, 3);
        for member in ["n3", "n4"] {
            acknowledge(&mut probes, &[0, 1], member, LATER);
        }
        let report = report(&view, &probes);
        assert_eq!((report.state, report.is_acknowledged()), (ClusterHealth::NoQuorum, false));
    }

    #[test]
    fn a_byzantine_member_cannot_acknowledge_an_alarm() {
        let (view, mut probes) = (view(), healthy_probes());
        take_down(&mut probes, 3);
        for _ in 0..2 * MOST {
            acknowledge(&mut probes, &[0], "n4", LATER);
        }
        assert_eq!(report(&view, &probes).acknowledged, []);
        // Nor can it extend an acknowledgement.
        acknowledge(&mut probes, &[1, 2], "n4", NOW.millis());
        assert!(!report(&view, &probes).is_acknowledged(), "the acknowledgement has expired");
    }

    #[test]
    fn every_alarm_has_a_kind() {
        let (view, mut probes) = (view(), healthy_probes());
        take_down(&mut probes, 3);
        let faulty = response(&mut probes, 0);
        faulty.status = v1::NodeStatus {
            role: "leader".into(),
            epoch: 1,
            ready: false,
            blamed: vec!["n3".into()],
            certificate_not_after_millis: Some(LATER),
            disk_free_bytes: Some(1),
            disk_bytes: Some(1 << 40),
            evidence_log_root: vec![1; 32],
            ..faulty.status.clone()
        };
        faulty.clock_offset_millis = 1_000_000;
        response(&mut probes, 2).status.last_log_index = 1_000_000;
        response(&mut probes, 1).status.last_log_index = 1_000_000;
        let report = report(&view, &probes);
        let found: BTreeSet<_> = report.alarm_details.iter().map(|alarm| alarm.alarm).collect();
        assert!(found.len() > 8 && !found.contains(&None), "{:#?}", report.alarm_details);
        let blamed = report.alarm_details.iter().find(|alarm| alarm.alarm == Some("blamed")).unwrap();
        assert_eq!(blamed.member.as_deref(), Some("n3"));
    }

    #[test]
    fn every_kind_has_its_page() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        for page in AlarmKind::ALL.map(AlarmKind::page) {
            let (file, heading) = page.split_once('#').unwrap_or((page, ""));
            let text =
                std::fs::read_to_string(root.join(file)).unwrap_or_else(|error| panic!("{page}: {error}"));
            let headings = text.lines().filter(|line| line.starts_with('#'));
            let mut anchors =
                headings.map(|line| line.trim_start_matches(['#', ' ']).to_lowercase().replace(' ', "-"));
            assert!(heading.is_empty() || anchors.any(|anchor| anchor == heading), "{page}");
        }
    }

    #[test]
    fn a_further_loss_of_proofs_alarms_again() {
        let (member, until, by) = Default::default();
        let comment = format!("{}: gone", ProofLoss { count: 2, until: 50 });
        let acknowledgements =
            [Acknowledgement { alarm: "proofs-lost", member, until, end: NOW, by, comment }];
        for (count, until, is_covered) in [(2, 50, true), (3, 50, false), (1, 51, false)] {
            let found = vec![(AlarmKind::ProofsLost, None, ProofLoss { count, until }.to_string())];
            assert_eq!(alarms(found, &acknowledgements)[0].acknowledged_until.is_some(), is_covered);
        }
    }

    #[test]
    fn proofs_on_two_members_are_not_lost() {
        let (view, mut probes) = (view(), healthy_probes());
        for (index, count, lost) in [(0, 1000, 0), (1, 2, 0), (2, 2, 2)] {
            let text = ProofLoss { count, until: 50 }.to_string();
            let reported = response(&mut probes, index).conditions.get_or_insert_default();
            reported.conditions.push(v1::Condition { kind: "proofs".into(), text });
            assert_eq!(report(&view, &probes).lost_proofs().count, lost);
        }
    }
}
