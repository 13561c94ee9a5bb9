//! Derives alarms and their messages from the members' status.

mod kind;

use std::collections::BTreeMap;

use fairpost_proto::cert_chain::Anchor;
use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::Timestamp;
use fairpost_proto::request::WINDOW;

use super::{KeyShareStatus, MemberStatus, StatusResponse, certificate_expiry};
use crate::host::resource_usage::{FreeSpaceLevel, ROOMY};

pub use kind::AlarmKind;

/// How long before a certificate expires the alarm is raised.
const EXPIRY_WARNING_DAYS: u64 = 30;
/// How long before a disk is too full for new exchanges the alarm is raised.
const DISK_WARNING_SECONDS: u64 = 3 * 86_400;
const DAY_MILLIS: u64 = 86_400_000;

/// An alarm's kind, the member that it is about, and its message.
pub(super) type Finding = (AlarmKind, Option<String>, String);

fn member_finding(kind: AlarmKind) -> impl Fn((&str, String)) -> Finding {
    move |(name, text)| (kind, Some(name.to_owned()), text)
}

fn cluster_finding(kind: AlarmKind) -> impl Fn(String) -> Finding {
    move |text| (kind, None, text)
}

/// All findings. `health` shows only the first, so causes come before their symptoms.
pub(super) fn all(
    view: &View,
    nodes: &[MemberStatus],
    responses: &[(&str, &StatusResponse)],
    now: Timestamp,
) -> Vec<Finding> {
    let member_problems = nodes.iter().filter_map(|node| Some((node, node_problem(node)?)));
    let disk_problems = nodes.iter().filter_map(|node| Some((node.name.as_str(), disk_problem(node)?)));
    let mut alarms: Vec<_> =
        super::conditions::old_servers(responses).map(cluster_finding(AlarmKind::OldServers)).collect();
    alarms.extend(
        member_problems.map(|(node, text)| member_finding(kind::of_node_problem(node))((&node.name, text))),
    );
    alarms.extend(responses.iter().flat_map(|(name, response)| super::conditions::alarms(name, response)));
    let lost_proofs = super::conditions::lost_proofs(responses, view.quorum().f());
    alarms.extend(lost_proofs.map(cluster_finding(AlarmKind::ProofsLost)));
    alarms.extend(super::links::alarms(nodes));
    alarms.extend(epoch_mismatches(view, responses).map(member_finding(AlarmKind::Epoch)));
    alarms.extend(partly_signed_changes(responses).map(member_finding(AlarmKind::Epoch)));
    alarms.extend(unerased_shares(responses, now).map(member_finding(AlarmKind::Epoch)));
    alarms.extend(duplicate_leaders(responses).map(cluster_finding(AlarmKind::Leaders)));
    alarms.extend(
        clock_skew(view, responses)
            .or_else(|| common_clock_offset(responses))
            .map(cluster_finding(AlarmKind::Clock)),
    );
    alarms.extend(nodes.iter().filter_map(replication_lag).map(member_finding(AlarmKind::Behind)));
    alarms.extend(expiring_certificates(responses, now).map(member_finding(AlarmKind::Certificate)));
    alarms.extend(expiring_authorities(view, now).map(cluster_finding(AlarmKind::Authority)));
    alarms.extend(disk_problems.map(member_finding(AlarmKind::Disk)));
    alarms.extend(forks(responses).into_iter().map(cluster_finding(AlarmKind::Fork)));
    alarms.extend(blamed_members(view, responses).map(member_finding(AlarmKind::Blamed)));
    if nodes.iter().filter(|node| node.not_voting_because.is_none()).count() < view.quorum().q() {
        alarms.sort_by_key(|(kind, ..)| *kind != AlarmKind::NotVoting);
    }
    alarms
}

/// The alarm message for a node's problem, if it has one.
pub fn node_problem(node: &MemberStatus) -> Option<String> {
    let name = &node.name;
    if let Some(error) = &node.error {
        return Some(format!("{name} does not answer: {error}"));
    }
    let reason = node.not_ready_because.as_deref();
    match node.share {
        Some(KeyShareStatus::Bad) => {
            return Some(format!(
                "{name}: its key share does not match the cluster's key; restore its share file"
            ));
        }
        Some(KeyShareStatus::Closed) => {
            let reason = reason.map(|reason| format!(": {reason}")).unwrap_or_default();
            return Some(format!("{name}: its key share is unavailable, so it does not sign{reason}"));
        }
        _ => {}
    }
    let reason = reason.unwrap_or("no reason given");
    (!node.ready).then(|| format!("{name} is not ready: {reason}"))
}

/// The alarm message if a member's disk is full, or soon will be.
fn disk_problem(node: &MemberStatus) -> Option<String> {
    // The forecast takes one large write for a trend, so it does not count while a third of the disk is free.
    let is_roomy = node.disk_free_percent().is_some_and(|percent| percent >= ROOMY);
    match node.disk_full_in_seconds {
        Some(0) => {
            return Some(format!(
                "the disk of {} is full: it accepts no new exchanges, but still serves proofs. Free some space, and \
                 it resumes automatically",
                node.name
            ));
        }
        Some(seconds) if seconds < DISK_WARNING_SECONDS && !is_roomy => {
            let hours = seconds.div_ceil(3600);
            return Some(format!(
                "the disk of {} will be full within {hours} h at the current rate: it will then accept no new \
                 exchanges",
                node.name
            ));
        }
        _ => {}
    }
    let (free, percent) = (node.disk_free_bytes?, node.disk_free_percent()?);
    (FreeSpaceLevel::of(free, percent) >= FreeSpaceLevel::Little).then(|| {
        let description = if percent < ROOMY { "almost full" } else { "small" };
        format!("the disk of {} is {description}: {} MiB are free ({percent} %)", node.name, free >> 20)
    })
}

fn epoch_mismatches<'a>(
    view: &View,
    responses: &[(&'a str, &StatusResponse)],
) -> impl Iterator<Item = (&'a str, String)> {
    let expected = view.epoch();
    let mismatched = responses.iter().filter(move |(_, response)| response.status.epoch != expected);
    mismatched.map(move |(name, response)| {
        let epoch = response.status.epoch;
        (*name, format!("{name} is in epoch {epoch}, but the trust file ends with epoch {expected}"))
    })
}

/// Reports the members that have signed the next epoch's view while too few others have.
fn partly_signed_changes<'a>(
    responses: &[(&'a str, &StatusResponse)],
) -> impl Iterator<Item = (&'a str, String)> {
    responses.iter().filter_map(|(name, response)| {
        let next = response.status.next_epoch.filter(|next| !next.is_agreed)?;
        let epoch_end = Timestamp::from_millis(next.from_millis)?;
        let text = format!(
            "{name} has signed a reconfiguration that ends its epoch at {epoch_end}, but too few others have: start \
             all servers, and apply the change again"
        );
        Some((*name, text))
    })
}

/// Reports the members that still have their key share long after its epoch has ended: each remaining share is a part
/// of the cluster's key.
fn unerased_shares<'a>(
    responses: &[(&'a str, &StatusResponse)],
    now: Timestamp,
) -> impl Iterator<Item = (&'a str, String)> {
    responses.iter().filter_map(move |(name, StatusResponse { status, .. })| {
        let current_epoch_end = status
            .next_epoch
            .filter(|next| next.is_agreed && !next.is_share_erased)
            .map(|next| next.from_millis);
        let previous_epoch_end =
            status.epoch_from_millis.filter(|_| status.history.as_ref().is_some_and(is_handing_over));
        let epoch_end = Timestamp::from_millis(current_epoch_end.or(previous_epoch_end)?)?;
        let text = format!(
            "{name} has not erased its key share of the cluster configuration (epoch) that ended at {epoch_end}"
        );
        (epoch_end.plus(SHARE_ERASURE_TIMEOUT) <= now).then_some((*name, text))
    })
}

fn is_handing_over(history: &fairpost_api::v1::Holdings) -> bool {
    history.epochs.iter().any(|holding| holding.state() == fairpost_api::v1::HoldingState::HandingOver)
}

/// How long the hand-over to the next epoch may take.
const SHARE_ERASURE_TIMEOUT: fairpost_proto::ids::Span = fairpost_proto::ids::Span::from_seconds(900);

fn duplicate_leaders(responses: &[(&str, &StatusResponse)]) -> impl Iterator<Item = String> {
    let mut terms: BTreeMap<u64, Vec<&str>> = BTreeMap::new();
    for (name, response) in responses.iter().filter(|(_, response)| response.status.role == "leader") {
        terms.entry(response.status.term).or_default().push(name);
    }
    let contested_terms = terms.into_iter().filter(|(_, names)| names.len() > 1);
    contested_terms
        .map(|(term, names)| format!("{} all claim to be leader in term {term}", names.join(" and ")))
}

/// Reports two clocks that differ by more than the skew, even allowing for round-trip times. If enough other clocks
/// agree, names the wrong one.
fn clock_skew(view: &View, responses: &[(&str, &StatusResponse)]) -> Option<String> {
    let skew = view.parameters().skew;
    let distance = |one: &StatusResponse, other: &StatusResponse| {
        one.clock_offset_millis.abs_diff(other.clock_offset_millis)
    };
    let exceeds_skew = |one: &StatusResponse, other: &StatusResponse| {
        let uncertainty = (one.round_trip + other.round_trip).as_millis() / 2;
        u128::from(distance(one, other)) > u128::from(skew.millis()) + uncertainty
    };
    let mut sorted = responses.to_vec();
    sorted.sort_by_key(|(_, response)| response.clock_offset_millis);
    let ((slowest_name, slowest), (fastest_name, fastest)) = (sorted.first()?, sorted.last()?);
    if !exceeds_skew(slowest, fastest) {
        return None;
    }
    let (_, median) = sorted.get(sorted.len() / 2)?;
    let agreeing = sorted.iter().filter(|(_, response)| !exceeds_skew(response, median)).count();
    let (outlier, response, direction) = if distance(slowest, median) > distance(fastest, median) {
        (slowest_name, slowest, "behind")
    } else {
        (fastest_name, fastest, "ahead of")
    };
    // If more than `f` other clocks agree with the median, an honest member's is among them.
    if agreeing > view.quorum().f() + 1 && exceeds_skew(response, median) {
        let seconds = distance(response, median) as f64 / 1000.0;
        return Some(format!(
            "the clock of {outlier} is {seconds:.1} s {direction} the others', and the allowed skew is {skew}: \
             synchronize it (NTP)"
        ));
    }
    Some(format!(
        "the clock of {fastest_name} is {:.1} s ahead of {slowest_name}'s, and the allowed skew is {skew}",
        distance(slowest, fastest) as f64 / 1000.0
    ))
}

/// Clocks that are wrong together agree with each other, but the servers then reject every correctly dated request.
fn common_clock_offset(responses: &[(&str, &StatusResponse)]) -> Option<String> {
    let offsets = responses.iter().map(|(_, response)| response.clock_offset_millis);
    let min_offset = offsets.min_by_key(|offset| offset.unsigned_abs())?;
    let direction = if min_offset < 0 { "behind" } else { "ahead of" };
    (min_offset.unsigned_abs() > WINDOW.millis()).then(|| {
        format!(
            "the servers' clocks are {} s {direction} this machine's, so they reject mails from clients with its time: \
             correct the clocks that are wrong (NTP)",
            min_offset.unsigned_abs() / 1000
        )
    })
}

/// Evidence logs of one size must have one root.
fn forks(responses: &[(&str, &StatusResponse)]) -> Vec<String> {
    let mut roots: BTreeMap<u64, (&str, &[u8])> = BTreeMap::new();
    let mut alarms = Vec::new();
    for (name, response) in responses {
        let (size, root) = (response.status.evidence_log_size, response.status.evidence_log_root.as_slice());
        let (first, expected) = *roots.entry(size).or_insert((name, root));
        if expected != root {
            let (expected, root) = (hex::encode(expected), hex::encode(root));
            alarms.push(format!(
                "the evidence logs have forked: at size {size} {first} has root {expected}, and {name} has {root}"
            ));
        }
    }
    alarms
}

/// Reports the view's members that any member blames. Names outside the view are ignored.
fn blamed_members<'v>(
    view: &'v View,
    responses: &[(&str, &StatusResponse)],
) -> impl Iterator<Item = (&'v str, String)> {
    let accusers_of = |name: &str| {
        let accusers = responses
            .iter()
            .filter(|(_, response)| response.status.blamed.iter().any(|blamed| blamed == name));
        accusers.map(|(node, _)| *node).collect::<Vec<_>>()
    };
    let with_accusers =
        view.members().iter().map(move |member| (member.name.as_str(), accusers_of(&member.name)));
    with_accusers.filter(|(_, accusers)| !accusers.is_empty()).map(|(name, accusers)| {
        let verb = if accusers.len() == 1 { "blames" } else { "blame" };
        (
            name,
            format!(
                "{} {verb} {name} for Byzantine behaviour; see fairpostctl blame list",
                accusers.join(" and ")
            ),
        )
    })
}

fn replication_lag(node: &MemberStatus) -> Option<(&str, String)> {
    let lag = node.entries_behind?;
    let unit = if lag == 1 { "entry" } else { "entries" };
    Some((&node.name, format!("{} is {lag} {unit} behind", node.name)))
}

fn expiring_certificates<'a>(
    responses: &[(&'a str, &StatusResponse)],
    now: Timestamp,
) -> impl Iterator<Item = (&'a str, String)> {
    responses.iter().filter_map(move |(name, response)| {
        Some((
            *name,
            expiry_warning(
                &format!("the TLS certificate of {name}"),
                certificate_expiry(&response.status)?,
                now,
            )?,
        ))
    })
}

/// Alarms about expiring CAs. A long-expired CA can't be removed from the view, so it is ignored while another is
/// valid.
fn expiring_authorities(view: &View, now: Timestamp) -> impl Iterator<Item = String> {
    let all_expired = view.anchors().iter().all(|anchor| anchor.not_after() <= now);
    let days_since_expiry =
        move |anchor: &Anchor| now.millis().saturating_sub(anchor.not_after().millis()) / DAY_MILLIS;
    let relevant_anchors = view
        .anchors()
        .iter()
        .filter(move |anchor| all_expired || days_since_expiry(anchor) < EXPIRY_WARNING_DAYS);
    relevant_anchors.filter_map(move |anchor| authority(anchor, now))
}

/// The alarm message for a CA whose certificate has expired or will expire soon.
pub fn authority(anchor: &Anchor, now: Timestamp) -> Option<String> {
    expiry_warning(&format!("the certificate of the CA {:?}", anchor.subject()), anchor.not_after(), now)
}

fn expiry_warning(subject: &str, expires: Timestamp, now: Timestamp) -> Option<String> {
    let days = expires.millis().saturating_sub(now.millis()) / DAY_MILLIS;
    if expires <= now {
        Some(format!("{subject} expired at {expires}"))
    } else if days < EXPIRY_WARNING_DAYS {
        Some(format!("{subject} expires in {days} days, at {expires}"))
    } else {
        None
    }
}
