use fairpost_api::v1::NodeStatus;
use fairpost_fixtures::cluster::trust;
use fairpost_fixtures::mock_cluster::{Behaviour, MockCluster};

use super::*;
use crate::operator::{self, OperatorCredentials};
use crate::status::{Report as Status, StatusQuery, StatusResponse};

fn response(status: NodeStatus) -> StatusResponse {
    let round_trip = Duration::ZERO;
    StatusResponse { status, clock_offset_millis: 0, round_trip, conditions: None, overdue_position: None }
}

fn query((number, outcome): (u8, Result<StatusResponse, String>)) -> StatusQuery {
    StatusQuery { name: format!("n{number}"), address: "there".into(), outcome }
}

fn disk_finding(level: Severity) -> Finding {
    Finding::new(level, "disk", "n1", "it is full", "make room")
}

#[test]
fn problems_come_with_advice_and_the_worst_severity_counts() {
    let report = Report::new(vec![
        Finding::ok("port", "n1", "served"),
        disk_finding(Severity::Warning),
        disk_finding(Severity::Note),
    ]);
    assert_eq!(report.worst, Severity::Warning);
    let text = render(&report, false);
    assert!(text.contains("warning  disk") && text.contains("-> make room"), "{text}");
    assert!(!text.contains("served") && text.contains("1 of 3 checks are ok"), "{text}");
    assert!(render(&report, true).contains("served"));
    let healthy = Report::new(vec![Finding::ok("port", "n1", "served")]);
    assert_eq!((healthy.worst, render(&healthy, false).as_str()), (Severity::Ok, "all 1 checks are ok\n"));
}

#[test]
fn a_certificate_is_rated_valid_expiring_or_expired() {
    let end = Timestamp::from_seconds(100 * 86_400).unwrap();
    let at = |day: u64| Timestamp::from_seconds(day * 86_400).unwrap();
    let level = |day| files::check_certificate("TLS certificate", "n1", end, at(day), "x").level;
    assert_eq!([level(1), level(71), level(100)], [Severity::Ok, Severity::Warning, Severity::Failure]);
}

#[test]
fn a_members_alarm_is_shown_unless_its_finding_covers_it() {
    let trust = trust("demo");
    let answer = |role: &str, epoch, blamed| {
        let status =
            NodeStatus { role: role.into(), term: 3, epoch, blamed, ready: true, ..NodeStatus::default() };
        Ok(response(status))
    };
    let outcomes = [
        answer("leader", 0, vec!["n3".into()]),
        answer("leader", 0, vec![]),
        answer("follower", 1, vec![]),
        Err("refused".into()),
    ];
    let probes: Vec<StatusQuery> = (1..=4).zip(outcomes).map(query).collect();
    let now = Timestamp::from_seconds(1).unwrap();
    let checks = cluster::check_all(&trust, &Status::new(trust.view(), &probes, now), now);
    let problems = |kind: &str| {
        let checks = checks.iter().filter(|check| check.check == kind && check.level > Severity::Ok);
        checks.map(|check| check.found.as_str()).collect::<Vec<_>>()
    };
    assert_eq!(problems("member"), ["no answer from there: refused"]);
    assert_eq!(
        problems("alarm"),
        [
            "n3 is in epoch 1, but the trust file ends with epoch 0",
            "n1 and n2 all claim to be leader in term 3",
            "n1 blames n3 for Byzantine behaviour; see fairpostctl blame list",
        ]
    );
    let advice_texts = checks.iter().filter(|check| ["alarm", "member"].contains(&check.check));
    let mut advice_texts = advice_texts.filter(|check| check.level > Severity::Ok).map(|check| &check.advice);
    assert!(advice_texts.all(|advice| advice.contains("see docs/")), "{checks:#?}");
}

#[test]
fn a_half_upgraded_cluster_is_a_warning() {
    let (trust, now) = (trust("demo"), Timestamp::from_seconds(1).unwrap());
    let version_finding = |versions: [&str; 4]| {
        let probe = |(number, version): (u8, &str)| {
            let status = NodeStatus { version: version.into(), ready: true, ..NodeStatus::default() };
            query((number, Ok(response(status))))
        };
        let probes: Vec<StatusQuery> = (1..).zip(versions).map(probe).collect();
        let checks = cluster::check_all(&trust, &Status::new(trust.view(), &probes, now), now);
        checks.into_iter().find(|check| check.check == "version").unwrap()
    };
    let current = env!("CARGO_PKG_VERSION");
    assert_eq!(version_finding([current; 4]).level, Severity::Ok);
    // Both 0.1.0 and 0.1.0-2 report this.
    let finding = version_finding([current, current, "0.1.0", "0.1.0"]);
    assert_eq!(
        (finding.level, finding.found),
        (Severity::Warning, format!("0.1.0: n3, n4; {current}: n1, n2"))
    );
}

#[tokio::test]
async fn only_a_conflicting_view_calls_for_the_current_trust_file() {
    let first = MockCluster::new();
    let (world, other_branch) = (first.successor(), first.successor());
    let _nodes = world.serve([Behaviour::Honest; 4]);
    let key = world.folder.path().join("operator.key");
    operator::write_key(&key, &ed25519_dalek::SigningKey::from_bytes(&[7; 32])).unwrap();
    let timeout = Duration::from_secs(60);
    let credentials = OperatorCredentials::open(&key).unwrap();
    let cluster = Cluster { trust: world.trust.clone(), operator: credentials, request_timeout: timeout };
    let targets = CheckTargets { configs: Vec::new(), cluster: Some(cluster), request_timeout: timeout };
    for (served, is_conflict) in [(&world, false), (&first, false), (&other_branch, true)] {
        world.serve_trust(&served.trust);
        let text = render(&Box::pin(run(&targets, fairpost::now())).await, false);
        assert_eq!(text.contains("operators for the current trust file"), is_conflict, "{text}");
    }
}
