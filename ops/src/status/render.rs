//! Formats the status report as text.

use fairpost_node::telemetry::cluster_health::{
    Alarm, ClusterHealth, EpochHandoverStatus, FetchProgress, MemberStatus, PendingReconfiguration,
    ReplicationStatus, Report, ShareBackup,
};

use crate::table;

const HEADER: [&str; 12] = [
    "MEMBER",
    "ROLE",
    "VERSION",
    "TERM",
    "INDEX",
    "APPLIED",
    "LAG",
    "SHARE",
    "CLOCK",
    "CERTIFICATE",
    "DISK",
    "READY",
];

pub(crate) const LEADERLESS_ADVICE: &str = "if this lasts, follow the runbook \"There is no leader\"";

pub(crate) fn lacks_only_a_leader(report: &Report) -> bool {
    report.state == ClusterHealth::NoQuorum && report.quorum.usable >= report.quorum.quorum
}

/// Formats the whole report: health, quorum, alarms, and a table of the members.
pub fn table(report: &Report) -> String {
    let quorum = &report.quorum;
    let mut text = format!(
        "cluster  {}, epoch {}\nstate    {}\nquorum   {} of {} needed, {} usable; {}\nleader   {}\n",
        report.cluster,
        report.epoch,
        report.state,
        quorum.quorum,
        quorum.members,
        quorum.usable,
        report.margin_in_words(),
        report.leader.as_deref().unwrap_or("none known"),
    );
    if lacks_only_a_leader(report) {
        text.push_str(&format!("         {LEADERLESS_ADVICE}\n"));
    }
    if quorum.faults == 0 {
        text.push_str("         crash-tolerant only: no compromised node is tolerated\n");
    }
    if let Some(oldest) = report.oldest_uncertified_seconds {
        text.push_str(&format!("oldest   a verdict has waited for signatures for {oldest:.1} s\n"));
    }
    if let Some(from) = &report.next_epoch_from {
        text.push_str(&format!(
            "next     mails sealed after {from} are handled by the servers of epoch {}; update the trust file: \
             fairpostctl change fetch\n",
            report.epoch.saturating_add(1)
        ));
    }
    if let Some(PendingReconfiguration { change, members, last_step, is_stalled }) = &report.change {
        let state = if *is_stalled { "has stalled" } else { "is in progress" };
        text.push_str(&format!(
            "change   {change} {state} at {}; last step at {last_step}\n",
            members.join(", ")
        ));
    }
    report.earlier_epochs.iter().for_each(|handover| text.push_str(&handover_line(handover)));
    report.history.iter().for_each(|past_epoch| text.push_str(&history_line(past_epoch, quorum.members)));
    let backups = [ShareBackup::Stale, ShareBackup::Missing].map(|state| report.share_backups(state));
    for problem in backups.into_iter().flatten().chain(report.escrow_problems()) {
        text.push_str(&format!("backup   {problem}\n"));
    }
    for alarm in &report.alarm_details {
        let acknowledged_suffix =
            alarm.acknowledged_until.as_deref().map(|until| format!(" (acknowledged until {until})"));
        text.push_str(&format!(
            "alarm    {}{}\n",
            alarm_text(alarm),
            acknowledged_suffix.unwrap_or_default()
        ));
    }
    text.push('\n');
    text.push_str(&table::text(
        std::iter::once(HEADER.map(str::to_owned)).chain(report.nodes.iter().map(row)),
    ));
    text
}

/// The alarm's text, and the name by which the runbooks and `alarm acknowledge` know it.
fn alarm_text(Alarm { alarm, text, .. }: &Alarm) -> String {
    alarm.map_or_else(|| text.clone(), |name| format!("{text} [{name}]"))
}

fn handover_line(
    EpochHandoverStatus { epoch, until, is_handed_over, shares_left, .. }: &EpochHandoverStatus,
) -> String {
    let state = match (is_handed_over, &shares_left[..]) {
        (false, _) => format!("has not yet transferred its pending mails, which expire by {until}"),
        (true, []) => "has transferred its pending mails; all its key shares are erased".into(),
        (true, unconfirmed) => {
            format!(
                "has transferred its pending mails; erasure of the key share is not confirmed by: {}",
                unconfirmed.join(", ")
            )
        }
    };
    format!("earlier  epoch {epoch} {state}\n")
}

fn history_line(
    ReplicationStatus { epoch, holders, verdicts, fetching, is_lost, is_disputed }: &ReplicationStatus,
    members: usize,
) -> String {
    let mut text = if *is_lost || *is_disputed {
        let problem = if *is_lost { "records are missing" } else { "the copies disagree" };
        format!("history  epoch {epoch}: {problem}, at least {verdicts} verdicts are left")
    } else {
        format!(
            "history  epoch {epoch}: {} of {members} members store it, {verdicts} verdicts",
            holders.len()
        )
    };
    for FetchProgress { member, verdicts, expected_verdicts, seconds_left } in fetching {
        text.push_str(&format!("; {member} is fetching it, {verdicts} of {expected_verdicts}"));
        match seconds_left {
            Some(seconds @ ..120) => text.push_str(&format!(", {seconds} s left")),
            Some(seconds) => text.push_str(&format!(", {} min left", seconds.div_ceil(60))),
            None => {}
        }
    }
    text + "\n"
}

/// The report in one line.
pub fn line(report: &Report) -> String {
    let ready = report.nodes.iter().filter(|node| node.ready).count();
    let unacknowledged = report.alarm_details.iter().find(|alarm| alarm.acknowledged_until.is_none());
    let alarm_suffix = match unacknowledged {
        Some(alarm) => format!("; {}", alarm_text(alarm)),
        None if report.is_acknowledged() => "; all alarms are acknowledged".into(),
        None => String::new(),
    };
    format!(
        "{}: {ready} of {} ready, {}, leader {}{alarm_suffix}",
        report.state,
        report.quorum.members,
        report.margin_in_words(),
        report.leader.as_deref().unwrap_or("none known"),
    )
}

fn row(node: &MemberStatus) -> [String; 12] {
    let number = |value: Option<u64>| value.map_or_else(|| "-".into(), |value| value.to_string());
    let text = |value: &Option<String>| value.clone().unwrap_or_else(|| "-".into());
    let ready = match (node.reached, node.ready) {
        (false, _) => "no answer",
        (true, true) if node.not_voting_because.is_some() => "not voting",
        (true, true) => "yes",
        (true, false) => "no",
    };
    [
        node.name.clone(),
        text(&node.role),
        text(&node.version),
        number(node.term),
        number(node.last_log_index),
        number(node.applied_index),
        number(node.lag),
        node.share.map_or_else(|| "-".into(), |share| share.to_string()),
        node.clock_offset_seconds.map_or_else(|| "-".into(), |offset| format!("{offset:+.3} s")),
        // The day is enough for a table.
        node.certificate_not_after
            .as_deref()
            .map_or("-", |expires| expires.get(..10).unwrap_or(expires))
            .into(),
        node.disk_free_percent().map_or_else(|| "-".into(), |free| format!("{free} % free")),
        ready.into(),
    ]
}

#[cfg(test)]
mod tests {
    use fairpost_node::telemetry::cluster_health::{KeyShareStatus, QuorumStatus};

    use super::*;

    fn report(nodes: Vec<MemberStatus>, state: ClusterHealth, usable: usize) -> Report {
        let (members, faults, quorum, majority) = (4, 1, 3, 3);
        let margin = usable as i64 - 3;
        Report {
            version: 1,
            cluster: "c0ffee".into(),
            name: Some("post".into()),
            epoch: 0,
            next_epoch_from: None,
            change: None,
            history: vec![],
            earlier_epochs: vec![],
            state,
            quorum: QuorumStatus { members, faults, quorum, majority, usable, running: usable, margin },
            leader: Some("n2".into()),
            is_without_log: false,
            oldest_uncertified_seconds: None,
            alarms: vec![],
            alarm_details: vec![],
            acknowledged: vec![],
            nodes,
        }
    }

    fn healthy_member(number: usize) -> MemberStatus {
        MemberStatus {
            name: format!("n{number}"),
            reached: true,
            ready: true,
            share: Some(KeyShareStatus::Working),
            certificate_not_after: Some("2036-11-25T09:00:00Z".into()),
            disk_free_bytes: Some(1 << 30),
            disk_bytes: Some(4 << 30),
            ..MemberStatus::default()
        }
    }

    #[test]
    fn a_healthy_cluster_prints_one_short_line() {
        let report = report((1..=4).map(healthy_member).collect(), ClusterHealth::Fine, 4);
        assert_eq!(line(&report), "fine: 4 of 4 ready, 1 more may fail, leader n2");
        assert!(table(&report).contains("2036-11-25   25 % free  yes"), "{}", table(&report));
    }

    #[test]
    fn without_a_leader_no_margin_is_promised() {
        let mut report = report((1..=4).map(healthy_member).collect(), ClusterHealth::NoQuorum, 4);
        report.leader = None;
        assert_eq!(line(&report), "no quorum: 4 of 4 ready, waiting for an election, leader none known");
        assert!(!table(&report).contains("may fail"), "{}", table(&report));
        assert!(table(&report).contains(LEADERLESS_ADVICE));
        (report.quorum.usable, report.quorum.margin) = (2, -1);
        assert!(line(&report).contains("1 missing"));
        assert!(!table(&report).contains(LEADERLESS_ADVICE));
    }

    #[test]
    fn a_node_that_is_down_is_seen_in_the_table() {
        let mut nodes: Vec<MemberStatus> = (1..=3).map(healthy_member).collect();
        nodes.push(MemberStatus {
            name: "n4".into(),
            error: Some("refused".into()),
            ..MemberStatus::default()
        });
        let table = table(&report(nodes, ClusterHealth::Degraded, 3));
        assert!(table.contains("3 of 4 needed, 3 usable; no more may fail"), "{table}");
        assert!(table.lines().any(|line| line.starts_with("n4") && line.ends_with("no answer")), "{table}");
    }

    #[test]
    fn the_table_announces_the_next_epoch() {
        let mut report = report((1..=4).map(healthy_member).collect(), ClusterHealth::Fine, 4);
        report.next_epoch_from = Some("2026-11-25T09:00:00Z".into());
        let table = table(&report);
        assert!(
            table.contains("after 2026-11-25T09:00:00Z are handled by the servers of epoch 1"),
            "{table}"
        );
    }

    #[test]
    fn the_table_marks_a_crash_tolerant_cluster() {
        let mut report = report(vec![], ClusterHealth::Fine, 4);
        report.quorum.faults = 0;
        assert!(table(&report).contains("crash-tolerant only"));
    }
}
