//! Checks of the cluster, based on its members' status.

use std::collections::{BTreeMap, BTreeSet};

use fairpost_proto::ids::Timestamp;
use fairpost_proto::trust::Trust;

use super::files::check_certificate;
use super::{Finding, Severity};
use crate::status::{
    ClusterHealth, KeyShareStatus, LEADERLESS_ADVICE, MemberStatus, Report, ShareBackup, authority,
    lacks_only_a_leader, node_problem,
};

/// Checks the members' status reports.
pub(super) fn check_all(trust: &Trust, status: &Report, now: Timestamp) -> Vec<Finding> {
    let mut findings: Vec<Finding> =
        status.nodes.iter().map(|node| with_alarm_page(check_member(node), node, status)).collect();
    findings.push(check_versions(&status.nodes));
    findings.push(check_quorum(status));
    findings.extend(check_share_backups(status));
    let anchors = trust.view().anchors();
    // Members and CAs have checks of their own, so their alarms are not repeated.
    let covered_alarms = status.nodes.iter().filter_map(node_problem);
    let covered_alarms: BTreeSet<String> =
        covered_alarms.chain(anchors.iter().filter_map(|anchor| authority(anchor, now))).collect();
    findings.extend(status.alarm_details.iter().filter(|alarm| !covered_alarms.contains(&alarm.text)).map(
        |alarm| {
            let stops_cluster = ["fork", "leaders", "clock", "old-servers"].map(Some).contains(&alarm.alarm);
            let level = match alarm.acknowledged_until {
                // The operators already know of an acknowledged alarm.
                Some(_) => Severity::Note,
                None if stops_cluster => Severity::Failure,
                None => Severity::Warning,
            };
            Finding::new(level, "alarm", "", alarm.text.clone(), format!("see {}", alarm.page))
        },
    ));
    findings.extend(anchors.iter().map(|anchor| {
        let renewal_advice = "once this CA expires, no certificate that it issued is trusted; add its successor with \
            `fairpostctl authority add`";
        check_certificate("authority", anchor.subject(), anchor.not_after(), now, renewal_advice)
    }));
    findings
}

/// Adds the matching alarm's runbook page to a member's finding, and lowers it to a note if the alarm is acknowledged.
fn with_alarm_page(finding: Finding, node: &MemberStatus, status: &Report) -> Finding {
    let text = node_problem(node);
    let Some(alarm) = status.alarm_details.iter().find(|alarm| Some(&alarm.text) == text.as_ref()) else {
        return finding;
    };
    let level = if alarm.acknowledged_until.is_some() { Severity::Note } else { finding.level };
    Finding { level, advice: format!("{}; see {}", finding.advice, alarm.page), ..finding }
}

fn check_member(node: &MemberStatus) -> Finding {
    let check_name = "member";
    let name = node.name.as_str();
    if let Some(error) = &node.error {
        let message = format!("no answer from {}: {error}", node.address);
        let advice = "check that the server is running, that its name resolves, that no firewall blocks it, and that \
            its address, port and identity key match the trust file";
        return Finding::new(Severity::Warning, check_name, name, message, advice);
    }
    let reason = node.not_ready_because.clone().unwrap_or_else(|| "no reason given".into());
    match (node.ready, node.share) {
        (_, Some(KeyShareStatus::Bad)) => Finding::new(
            Severity::Failure,
            check_name,
            name,
            "the server's key share does not match the cluster's key",
            "restore this server's own share file",
        ),
        (_, Some(KeyShareStatus::Closed)) => {
            let advice = "if the key share is locked, run `fairpostctl share open`; otherwise fix the cause that the \
                server reports";
            Finding::new(
                Severity::Warning,
                check_name,
                name,
                format!("the server is not signing: {reason}"),
                advice,
            )
        }
        (false, _) => Finding::new(
            Severity::Warning,
            check_name,
            name,
            format!("not ready: {reason}"),
            "see the reported reason and the server's log",
        ),
        (true, _) if node.not_voting_because.is_some() => Finding::new(
            Severity::Note,
            check_name,
            name,
            "ready, but votes on no new mails",
            "see its alarm below",
        ),
        (true, _) if node.entries_behind.is_some() => Finding::new(
            Severity::Note,
            check_name,
            name,
            "ready, but does not keep up with the log",
            "see its alarm below",
        ),
        (true, _) => {
            let role = node.role.as_deref().unwrap_or("member");
            let lag = node.lag.unwrap_or_default();
            let unit = if lag == 1 { "entry" } else { "entries" };
            Finding::ok(check_name, name, format!("{role}, ready, {lag} {unit} behind"))
        }
    }
}

fn check_share_backups(status: &Report) -> Vec<Finding> {
    let check_name = "share backup";
    let advice = "each of these servers' owners runs `fairpostctl share copy`; see \
        docs/operating/backup.md#back-up-the-key-shares";
    let stale = status.share_backups(ShareBackup::Stale).into_iter().chain(status.escrow_problems());
    // Not a warning: the backup may be older than its record, or a copy of the share file.
    let missing = status.share_backups(ShareBackup::Missing);
    stale
        .map(|message| Finding::new(Severity::Warning, check_name, "", message, advice))
        .chain(missing.map(|message| Finding::new(Severity::Note, check_name, "", message, advice)))
        .chain(status.share_backups(ShareBackup::Current).map(|message| Finding::ok(check_name, "", message)))
        .collect()
}

fn check_versions(nodes: &[MemberStatus]) -> Finding {
    let mut versions: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for node in nodes {
        if let Some(version) = &node.version {
            versions.entry(version).or_default().push(&node.name);
        }
    }
    let tool_version = env!("CARGO_PKG_VERSION");
    let list: Vec<String> =
        versions.iter().map(|(version, names)| format!("{version}: {}", names.join(", "))).collect();
    match versions.keys().copied().collect::<Vec<_>>().as_slice() {
        [] => Finding::new(
            Severity::Note,
            "version",
            "",
            "no member reported a version",
            "see the findings for each member above",
        ),
        [version] if *version == tool_version => {
            Finding::ok("version", "", format!("all members run {tool_version}, as does fairpostctl"))
        }
        [version] => {
            let message = format!("all members run {version}, but fairpostctl is {tool_version}");
            Finding::new(
                Severity::Note,
                "version",
                "",
                message,
                "use fairpostctl of the same version as the servers",
            )
        }
        _ => {
            let advice = "continue the rolling upgrade: one server at a time, waiting until each is ready";
            Finding::new(Severity::Warning, "version", "", list.join("; "), advice)
        }
    }
}

fn check_quorum(status: &Report) -> Finding {
    let quorum = &status.quorum;
    let message = format!(
        "{} of {} members can sign, and the quorum is {}",
        quorum.usable, quorum.members, quorum.quorum
    );
    let remedy = if status.nodes.iter().any(|node| node.not_voting_because.is_some()) {
        "the alarms below say why members do not vote"
    } else if status.nodes.iter().all(|node| node.ready) {
        "see the alarms below"
    } else {
        "bring the members listed above back up"
    };
    match status.state {
        ClusterHealth::Unreached => {
            let advice = "no server answered: start the servers, or check DNS and the network path to them";
            Finding::new(Severity::Failure, "quorum", "", message, advice)
        }
        ClusterHealth::NoQuorum if lacks_only_a_leader(status) => {
            let advice = format!("the log has no working leader: {LEADERLESS_ADVICE}");
            Finding::new(Severity::Failure, "quorum", "", message, advice)
        }
        ClusterHealth::NoQuorum => Finding::new(
            Severity::Failure,
            "quorum",
            "",
            message,
            format!("the cluster has lost quorum: {remedy}"),
        ),
        _ if quorum.margin == 0 && quorum.faults > 0 => {
            let level = if status.is_acknowledged() { Severity::Note } else { Severity::Warning };
            Finding::new(level, "quorum", "", message, format!("one more failure loses quorum: {remedy}"))
        }
        _ => Finding::ok("quorum", "", message),
    }
}
