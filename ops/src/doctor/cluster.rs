//! The cluster, as its members tell.

use std::collections::{BTreeMap, BTreeSet};

use fairpost_proto::ids::Timestamp;
use fairpost_proto::trust::Trust;

use super::files::certificate;
use super::{Check, Level};
use crate::status::{Node, Report, Share, State, ailment, authority};

/// Looks at what the members said.
pub(super) fn look(trust: &Trust, status: &Report, now: Timestamp) -> Vec<Check> {
    let mut checks: Vec<Check> = status.nodes.iter().map(|node| told(member(node), node, status)).collect();
    checks.push(versions(&status.nodes));
    checks.push(quorum(status));
    let anchors = trust.view().anchors();
    // What has a check of its own: members, authorities.
    let said = status.nodes.iter().filter_map(ailment);
    let said: BTreeSet<String> =
        said.chain(anchors.iter().filter_map(|anchor| authority(anchor, now))).collect();
    checks.extend(status.alarm_details.iter().filter(|alarm| !said.contains(&alarm.text)).map(|alarm| {
        let keeps_from_work = ["fork", "leaders", "clock"].map(Some).contains(&alarm.alarm);
        let level = match alarm.acknowledged_until {
            // What operators know of is no news.
            Some(_) => Level::Note,
            None if keeps_from_work => Level::Failure,
            None => Level::Warning,
        };
        Check::bad(level, "alarm", "", alarm.text.clone(), format!("see {}", alarm.page))
    }));
    checks.extend(anchors.iter().map(|anchor| {
        let renew = "from its end on nobody's certificate of this authority is believed; `fairpostctl authority add` brings the next one";
        certificate("authority", anchor.subject(), anchor.not_after(), now, renew)
    }));
    checks
}

/// What was found of a member, with the page of the alarm that says the same.
fn told(check: Check, node: &Node, status: &Report) -> Check {
    let text = ailment(node);
    let Some(alarm) = status.alarm_details.iter().find(|alarm| Some(&alarm.text) == text.as_ref()) else {
        return check;
    };
    let level = if alarm.acknowledged_until.is_some() { Level::Note } else { check.level };
    Check { level, advice: format!("{}; see {}", check.advice, alarm.page), ..check }
}

fn member(node: &Node) -> Check {
    let (what, name) = ("member", node.name.as_str());
    if let Some(error) = &node.error {
        let found = format!("no answer from {}: {error}", node.address);
        let advice = "does it run there? do address, port, firewall and its identity key fit the trust file?";
        return Check::bad(Level::Warning, what, name, found, advice);
    }
    let because = node.not_ready_because.clone().unwrap_or_else(|| "it does not say why".into());
    match (node.ready, node.share) {
        (_, Some(Share::Bad)) => Check::bad(
            Level::Failure,
            what,
            name,
            "its share does not match the cluster's key",
            "put its own share file back",
        ),
        (_, Some(Share::Closed)) => {
            let advice = "`fairpostctl share open` if it is locked; else it says what is to be done";
            Check::bad(Level::Warning, what, name, format!("it does not sign: {because}"), advice)
        }
        (false, _) => Check::bad(
            Level::Warning,
            what,
            name,
            format!("not ready: {because}"),
            "it says what it waits for; see its log",
        ),
        (true, _) => {
            let role = node.role.as_deref().unwrap_or("member");
            let lag = node.lag.unwrap_or_default();
            Check::ok(what, name, format!("{role}, ready, {lag} entries behind"))
        }
    }
}

fn versions(nodes: &[Node]) -> Check {
    let mut versions: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for node in nodes {
        if let Some(version) = &node.version {
            versions.entry(version).or_default().push(&node.name);
        }
    }
    let own = env!("CARGO_PKG_VERSION");
    let list: Vec<String> =
        versions.iter().map(|(version, names)| format!("{version}: {}", names.join(", "))).collect();
    match versions.keys().copied().collect::<Vec<_>>().as_slice() {
        [] => Check::bad(Level::Note, "version", "", "nobody told", "see the members above"),
        [one] if *one == own => Check::ok("version", "", format!("all have {own}, as this command")),
        [one] => {
            let found = format!("all have {one}, and this command {own}");
            Check::bad(Level::Note, "version", "", found, "use a command of the same version")
        }
        _ => {
            let advice = "go on with the upgrade: one node at a time, each ready before the next";
            Check::bad(Level::Warning, "version", "", list.join("; "), advice)
        }
    }
}

fn quorum(status: &Report) -> Check {
    let quorum = &status.quorum;
    let found = format!(
        "{} of {} can take part in a verdict, and it takes {}",
        quorum.usable, quorum.members, quorum.quorum
    );
    match status.state {
        State::Unreached => {
            let advice = "nobody answered: start the nodes, or look at the network between here and there";
            Check::bad(Level::Failure, "quorum", "", found, advice)
        }
        State::NoQuorum => Check::bad(
            Level::Failure,
            "quorum",
            "",
            found,
            "nothing is decided now: bring back the members above",
        ),
        _ if quorum.margin == 0 && quorum.faults > 0 => {
            let level = if status.is_acknowledged() { Level::Note } else { Level::Warning };
            Check::bad(level, "quorum", "", found, "no more may fail: bring back the members above")
        }
        _ => Check::ok("quorum", "", found),
    }
}
