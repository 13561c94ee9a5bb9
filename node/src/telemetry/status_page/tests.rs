//! Tests of the page rendered for a given report.

use super::*;
use crate::telemetry::cluster_health::{Alarm, KeyShareStatus, MemberStatus, QuorumStatus};

fn member(number: usize) -> MemberStatus {
    MemberStatus {
        name: format!("n{number}"),
        reached: true,
        ready: true,
        version: Some("0.1.0".into()),
        role: Some(if number == 2 { "leader" } else { "follower" }.into()),
        term: Some(3),
        last_log_index: Some(1_234_567),
        lag: Some(0),
        uncertified: Some(0),
        share: Some(KeyShareStatus::Working),
        clock_offset_seconds: Some(0.004),
        certificate_not_after: Some("2036-11-25T09:00:00Z".into()),
        blames: Some(vec![]),
        ..MemberStatus::default()
    }
}

fn alarm(text: &str) -> Alarm {
    let (member, text, page) = (Some("n4".into()), text.to_owned(), "docs/page.md");
    Alarm { alarm: Some("no-answer"), member, text, page, acknowledged_until: None }
}

fn report(state: ClusterHealth, usable: usize, alarms: Vec<String>) -> Report {
    let (members, faults, quorum, majority) = (4, 1, 3, 3);
    let margin = usable as i64 - 3;
    Report {
        version: 1,
        cluster: "c0ffee".repeat(8),
        name: Some("post".into()),
        epoch: 0,
        next_epoch_from: None,
        change: None,
        history: vec![],
        earlier_epochs: vec![],
        state,
        is_without_log: false,
        quorum: QuorumStatus { members, faults, quorum, majority, usable, running: usable, margin },
        leader: Some("n2".into()),
        oldest_uncertified_seconds: None,
        alarm_details: alarms.iter().map(|text| alarm(text)).collect(),
        acknowledged: vec![],
        alarms,
        nodes: (1..=4).map(member).collect(),
    }
}

fn page(report: Option<&Report>, stage: &'static str, not_ready: Option<&str>) -> String {
    page_with_direct_verdicts(report, stage, not_ready, None)
}

fn page_with_direct_verdicts(
    report: Option<&Report>,
    stage: &'static str,
    not_ready: Option<&str>,
    direct_verdicts: Option<u64>,
) -> String {
    let recent =
        RecentMailOutcomes { last_hour: [3, 1, 0, 0], since_start: [4, 1, 0, 0], minutes: vec![0; 60] };
    StatusPage {
        node: "n1",
        stage,
        not_ready,
        checks: &[
            ReadinessCheck::new("raft", None),
            ReadinessCheck::new("leader", not_ready.map(str::to_owned)),
        ],
        report,
        recent: report.map(|_| &recent),
        log_size: report.map(|_| 1234),
        direct_verdicts,
        uptime: Duration::from_secs(90),
        generated_at: Timestamp::from_millis(1_800_000_000_123).unwrap(),
    }
    .to_string()
}

/// What a reader sees: the page without its head and its tags.
fn text(page: &str) -> String {
    let body = page.split_once("<body>").unwrap().1.split_once("<script>").unwrap().0;
    let mut text = String::new();
    let mut is_in_tag = false;
    for char in body.chars() {
        match char {
            '<' => (is_in_tag, _) = (true, text.push(' ')),
            '>' => is_in_tag = false,
            other if !is_in_tag => text.push(other),
            _ => {}
        }
    }
    // Split at ASCII whitespace only, to keep the thin spaces in numbers.
    text.split_ascii_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn a_healthy_cluster_shows_no_alarms() {
    let page = page(Some(&report(ClusterHealth::Fine, 4, vec![])), "running", None);
    let text = text(&page);
    for phrase in [
        "post as n1 sees it, epoch 0",
        "Fine Every member is ready, and there are no alarms.",
        "4 of 4 can sign; a verdict requires 3.",
        "Margin 1 1 more may fail",
        "n2 leader",
        "n1 this server",
        "1\u{202f}234\u{202f}567",
        "reference",
        "+0.004 s",
        "until 2036-11-25",
        "released 3 4",
        "1\u{202f}234 in the evidence log in total.",
        "2027-01-15 08:00:00 UTC",
    ] {
        assert!(text.contains(phrase), "{phrase:?} is not in {text}");
    }
    assert_eq!(page.matches("<li class=\"signs\">").count(), 4);
    assert!(!text.contains("Alarms"), "{text}");
    assert!(page.len() < 32 * 1024, "{} bytes", page.len());
}

#[test]
fn the_page_names_direct_rounds_only_when_they_matter() {
    let page_text = |state, count| {
        text(&page_with_direct_verdicts(Some(&report(state, 4, vec![])), "running", None, count))
    };
    assert!(!page_text(ClusterHealth::Fine, Some(0)).contains("direct"));
    assert!(page_text(ClusterHealth::Fine, Some(7)).contains("7 more since the start in direct rounds"));
    let without_log = Report { is_without_log: true, ..report(ClusterHealth::Degraded, 4, vec![]) };
    assert!(text(&page(Some(&without_log), "running", None)).contains("mails are decided slowly"));
    assert!(page_text(ClusterHealth::NoQuorum, Some(0)).contains("No verdict can be reached now"));
}

#[test]
fn only_a_working_leader_is_said_to_order_requests() {
    let mut dead_leader = report(ClusterHealth::Degraded, 3, vec![]);
    dead_leader.nodes[1].reached = false;
    for (report, caption) in [
        (report(ClusterHealth::Fine, 4, vec![]), "Leader n2 orders the requests"),
        (dead_leader, "Leader n2 was the leader, and does not answer"),
        (report(ClusterHealth::NoQuorum, 2, vec![]), "Leader n2 cannot have a mail decided"),
        (
            Report { is_without_log: true, ..report(ClusterHealth::Degraded, 4, vec![]) },
            "Leader n2 is not ordering",
        ),
        (Report { leader: None, ..report(ClusterHealth::NoQuorum, 4, vec![]) }, "Leader none no request"),
    ] {
        let text = text(&page(Some(&report), "running", None));
        assert!(text.contains(caption), "{caption:?} is not in {text}");
    }
}

#[test]
fn the_page_describes_problems_in_words() {
    let mut degraded = report(ClusterHealth::Degraded, 3, vec!["n4 does not answer: refused".into()]);
    degraded.nodes[3] =
        MemberStatus { name: "n4".into(), error: Some("refused".into()), ..MemberStatus::default() };
    degraded.nodes[0].blames = Some(vec!["n3".into()]);
    let page_text = text(&page(Some(&degraded), "running", None));
    for phrase in [
        "Degraded The cluster is deciding mail outcomes, but one alarm needs attention.",
        "Alarms n4 does not answer: refused",
        "n4 no answer refused – unknown",
        "blamed by n1",
        "Margin 0 no more may fail",
    ] {
        assert!(page_text.contains(phrase), "{phrase:?} is not in {page_text}");
    }
    degraded.alarm_details[0].acknowledged_until = Some("2027-01-22T09:00:00Z".into());
    let page_text = text(&page(Some(&degraded), "running", None));
    for phrase in ["all alarms are acknowledged.", "refused [no-answer] acknowledged until 2027-01-22"] {
        assert!(page_text.contains(phrase), "{phrase:?} is not in {page_text}");
    }
    let lost = report(ClusterHealth::NoQuorum, 2, vec![]);
    let page_text = text(&page(Some(&lost), "running", Some("no leader is known")));
    assert!(page_text.contains("2 of 4 members can sign, but 3 are required."), "{page_text}");
    assert!(page_text.contains("Margin 0 1 missing"), "{page_text}");
    assert!(
        page_text.contains("n1 is not ready.") && page_text.contains("leader not ok no leader is known"),
        "{page_text}"
    );
}

#[test]
fn a_lost_quorum_with_enough_signers_names_its_cause() {
    let mut lost = report(ClusterHealth::NoQuorum, 4, vec![]);
    lost.quorum.margin = -1;
    for (leader, cause) in
        [(Some("n2"), "now: the leader reaches too few"), (None, "now: no leader is known")]
    {
        lost.leader = leader.map(str::to_owned);
        let page_text = text(&page(Some(&lost), "running", None));
        assert!(page_text.contains(cause) && !page_text.contains("but 3 are required"), "{page_text}");
    }
}

#[test]
fn a_node_without_a_cluster_says_what_it_waits_for() {
    let page_text = text(&page(None, "ceremony", Some("it waits for the key ceremony")));
    assert!(
        page_text.contains("Waiting for its key This server is not ready: it waits for the key ceremony."),
        "{page_text}"
    );
    assert!(text(&page(None, "starting", Some("it opens its databases"))).contains("Starting"));
}

#[test]
fn a_hostile_members_text_is_escaped() {
    const HOSTILE: &str = "\"'><script>alert(1)</script><img src=x onerror=alert(1)>&amp;</style>";
    let mut hostile = report(ClusterHealth::Degraded, 3, vec![format!("n3: {HOSTILE}"); 1000]);
    (hostile.name, hostile.cluster, hostile.leader) =
        (Some(HOSTILE.into()), HOSTILE.into(), Some(HOSTILE.into()));
    hostile.nodes[2] = MemberStatus {
        name: HOSTILE.into(),
        reached: true,
        not_ready_because: Some(HOSTILE.into()),
        version: Some(HOSTILE.into()),
        role: Some(HOSTILE.into()),
        certificate_not_after: Some(HOSTILE.into()),
        blames: Some(vec![HOSTILE.into()]),
        lag: Some(u64::MAX),
        clock_offset_seconds: Some(f64::MAX),
        ..MemberStatus::default()
    };
    hostile.nodes[3].error = Some(HOSTILE.into());
    hostile.oldest_uncertified_seconds = Some(f64::INFINITY);
    let page = page(Some(&hostile), "running", Some(HOSTILE));
    let rest = page.replace(STYLE, "").replace(SCRIPT, "");
    assert_eq!(rest.matches("<script>").count(), 1, "{rest}");
    assert!(
        !rest.contains("<img") && !rest.contains("<style>\"") && rest.matches("</style>").count() == 1,
        "{rest}"
    );
    assert!(!rest.contains("\"'>"), "no attribute ends early: {rest}");
    assert!(page.len() < 48 * 1024, "{} bytes", page.len());
}

#[test]
fn the_policy_has_the_digests_of_the_style_and_script() {
    let page = page(None, "starting", None);
    for (tag, text) in [("style", STYLE), ("script", SCRIPT)] {
        let inline = page.split_once(&format!("<{tag}>")).unwrap().1;
        let inline = inline.split_once(&format!("</{tag}>")).unwrap().0;
        assert_eq!(inline, text);
        let digest = STANDARD.encode(Sha256::digest(inline));
        assert!(
            StatusPage::policy().contains(&format!("{tag}-src 'sha256-{digest}'")),
            "{}",
            StatusPage::policy()
        );
    }
}

#[test]
fn twenty_members_fit_into_fifty_kilobytes() {
    let mut large = report(ClusterHealth::Fine, 4, vec![]);
    large.nodes = (1..=20).map(member).collect();
    let page = page(Some(&large), "running", None);
    assert!(page.len() < 50_000, "{} bytes", page.len());
}

#[test]
fn without_a_quorum_the_page_does_not_claim_that_nothing_waits() {
    for (state, usable, is_known) in [(ClusterHealth::Degraded, 3, true), (ClusterHealth::NoQuorum, 2, false)]
    {
        let text = text(&page(Some(&report(state, usable, vec![])), "running", None));
        assert_eq!([text.contains("nothing is waiting"), !text.contains("may be waiting")], [is_known; 2]);
    }
}
