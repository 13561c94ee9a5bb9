//! Derives the cluster's health from the members' responses, for `fairpostctl status` and the status page. Pure.
//!
//! # Specification
//!
//! A member that did not answer counts as down. A server can contribute to a verdict if it answers, its Raft runs and
//! its key share works. A verdict requires `q` such servers that the leader reaches and that are able to vote. The
//! **margin** is how many more servers may fail before quorum is lost. A server that is behind (`progress`) adds
//! nothing to the margin, but is not missing either: it may still vote. With direct rounds, any server that reaches `q`
//! such servers replaces the leader (`without_log`).
//!
//! | state | when |
//! |---|---|
//! | fine | every member is ready, and there are no alarms |
//! | degraded | verdicts are reached, but something is wrong |
//! | no quorum | no new mail can be decided now |
//! | unreached | nobody answered |
//!
//! # Guarantees
//!
//! Responses are displayed but not trusted: no server's response makes another look healthier ([`Report::new`]; test
//! `a_node_that_is_down_counts_as_down_whatever_others_say`). Text from a server is truncated and stripped of control
//! characters ([`StatusResponse::new`]; test `a_hostile_nodes_text_is_truncated_and_sanitized`).

mod alarm_acknowledgement;
mod alarms;
mod conditions;
mod history;
mod history_loss;
mod links;
mod progress;
mod reconfiguration;
mod response;
mod without_log;

use std::collections::BTreeMap;

use fairpost_api::v1::{NodeStatus, ShareState};
use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::Timestamp;
use serde::Serialize;

use crate::host::conditions::ConditionKind;
pub(crate) use alarm_acknowledgement::MOST as MOST_ACKNOWLEDGED;
pub use alarm_acknowledgement::{Acknowledgement, Alarm};
pub use alarms::{AlarmKind, authority, node_problem};
pub use conditions::ShareBackup;
pub use history::{EpochHandoverStatus, FetchProgress, ReplicationStatus};
pub use history_loss::HistoryLoss;
pub use progress::LogPosition;
pub(super) use progress::PositionHistory;
pub use reconfiguration::PendingReconfiguration;
pub(super) use response::sanitize;
pub use response::{StatusQuery, StatusResponse, explain};

/// Appended to the reason why a server is not ready, until its rollback check has passed.
pub(super) const SHARE_WAITING_SUFFIX: &str = "; its key share is intact, and waits for the other members";
const FORMAT_VERSION: u32 = 1;
/// Roles in which a node's Raft runs and votes in elections.
const VOTER_ROLES: [&str; 3] = ["leader", "follower", "candidate"];
/// The role of a node that votes in no election. Its signatures still count.
const LEARNER_ROLE: &str = "learner";

/// The cluster's health. Serialized, this is the JSON output of `fairpostctl status`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Report {
    pub version: u32,
    pub cluster: String,
    /// The cluster's name, which only its first view records.
    pub name: Option<String>,
    /// The epoch of the newest view in the trust file.
    pub epoch: u32,
    /// The start of the next epoch, whose servers decide the mails sealed after it. `None` if no next epoch is agreed.
    pub next_epoch_from: Option<String>,
    pub change: Option<PendingReconfiguration>,
    /// The handovers of earlier epochs, latest first.
    pub earlier_epochs: Vec<EpochHandoverStatus>,
    /// The replication status of each earlier epoch, latest first.
    pub history: Vec<ReplicationStatus>,
    pub state: ClusterHealth,
    pub quorum: QuorumStatus,
    pub leader: Option<String>,
    /// Whether only direct rounds decide mails. The JSON has the alarm.
    #[serde(skip)]
    pub is_without_log: bool,
    /// The longest time for which a verdict has been waiting for its quorum certificate, if any is waiting.
    pub oldest_uncertified_seconds: Option<f64>,
    /// The messages of all alarms.
    pub alarms: Vec<String>,
    /// The same alarms, each with its kind and runbook.
    pub alarm_details: Vec<Alarm>,
    /// The operators' acknowledgements that are in effect.
    pub acknowledged: Vec<Acknowledgement>,
    pub nodes: Vec<MemberStatus>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ClusterHealth {
    Fine,
    Degraded,
    NoQuorum,
    Unreached,
}

impl ClusterHealth {
    /// The exit code of the status commands.
    pub const fn exit_code(self) -> u8 {
        match self {
            Self::Fine => 0,
            Self::Degraded => 2,
            Self::NoQuorum => 3,
            Self::Unreached => 75,
        }
    }
}

impl std::fmt::Display for ClusterHealth {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Fine => "fine",
            Self::Degraded => "degraded",
            Self::NoQuorum => "no quorum",
            Self::Unreached => "nobody answered",
        })
    }
}

/// How many members there are, how many are available, and how many are required.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct QuorumStatus {
    /// Members of the view, `n`.
    pub members: usize,
    /// How many may be compromised, `f`.
    pub faults: usize,
    /// Votes and signature shares that a verdict requires, `q`.
    pub quorum: usize,
    /// Members that make a majority in Raft.
    pub majority: usize,
    /// Members that can vote and give a share now.
    pub usable: usize,
    /// Members whose Raft runs now and that vote in elections.
    pub running: usize,
    /// How many more may fail; below zero: how many are missing.
    pub margin: i64,
}

impl QuorumStatus {
    pub(crate) fn margin_in_words(&self) -> String {
        match self.margin {
            0 => "no more may fail".into(),
            1.. => format!("{} more may fail", self.margin),
            _ => format!("{} missing", self.margin.unsigned_abs()),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum KeyShareStatus {
    Working,
    /// The node has none, or may not use it.
    Closed,
    /// It does not match the public commitment.
    Bad,
    Unknown,
    /// It is intact, and waits for the rollback check.
    #[serde(rename = "closed")]
    Waiting,
}

impl std::fmt::Display for KeyShareStatus {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Working => "working",
            Self::Closed => "closed",
            Self::Bad => "bad",
            Self::Unknown => "unknown",
            Self::Waiting => "intact",
        })
    }
}

/// One member's status. Fields that come from its response are empty if it did not answer.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct MemberStatus {
    pub name: String,
    pub address: String,
    pub reached: bool,
    pub error: Option<String>,
    pub ready: bool,
    pub not_ready_because: Option<String>,
    pub version: Option<String>,
    pub role: Option<String>,
    pub term: Option<u64>,
    pub leader: Option<String>,
    /// The era of Raft's log, within which terms and indexes count.
    pub era: Option<u32>,
    pub last_log_index: Option<u64>,
    pub applied_index: Option<u64>,
    /// How many entries of the longest known log it has not applied.
    pub lag: Option<u64>,
    /// How many committed entries it lacks, if it has lacked one for longer than the allowed skew.
    pub entries_behind: Option<u64>,
    /// Sequence of the last entry that it has decided.
    pub sequence: Option<u64>,
    pub voted_sequence: Option<u64>,
    /// Verdicts that have no quorum certificate there yet.
    pub uncertified: Option<u64>,
    pub evidence_log_size: Option<u64>,
    /// Root of its evidence log, hexadecimal.
    pub evidence_log_root: Option<String>,
    pub share: Option<KeyShareStatus>,
    pub epoch: Option<u32>,
    /// How far its clock is ahead of the clock of the machine that asks.
    pub clock_offset_seconds: Option<f64>,
    pub round_trip_seconds: Option<f64>,
    pub uptime_seconds: Option<u64>,
    /// The longest time for which a verdict has been waiting for its quorum certificate on this member.
    pub oldest_uncertified_seconds: Option<f64>,
    pub certificate_not_after: Option<String>,
    pub blames: Option<Vec<String>>,
    pub disk_free_bytes: Option<u64>,
    pub disk_bytes: Option<u64>,
    /// The time until its disk has no room for new exchanges: 0 if it is full now, `None` if it is not filling up.
    pub disk_full_in_seconds: Option<u64>,
    /// The members that do not answer its calls.
    pub unreachable: Option<Vec<String>>,
    /// Whether it has been unable to vote on verdicts for some seconds.
    pub cannot_vote: Option<bool>,
    /// Why it would not vote on a new mail, even if it is ready.
    pub not_voting_because: Option<String>,
    pub share_backup: Option<ShareBackup>,
    pub escrow_problem: Option<String>,
}

impl Report {
    /// Derives the report from the responses of `view`'s members, leaving out [past epochs](Self::of_cluster).
    pub fn new(view: &View, queries: &[StatusQuery], now: Timestamp) -> Self {
        let responses: Vec<(&str, &StatusResponse)> = queries
            .iter()
            .filter_map(|query| query.outcome.as_ref().ok().map(|response| (query.name.as_str(), response)))
            .collect();
        let longest_log_end =
            responses.iter().map(|(_, response)| log_end(&response.status)).max().unwrap_or_default();
        let member_status = |query: &StatusQuery| {
            let response = query.outcome.as_ref().ok();
            let entries_behind =
                response.and_then(|response| progress::entries_behind(view, response, &responses));
            MemberStatus { entries_behind, ..node(query, longest_log_end) }
        };
        let nodes: Vec<MemberStatus> = queries.iter().map(member_status).collect();
        let leader = leader(view, &responses);
        let mut quorum = quorum_status(view, &nodes, leader.as_deref());
        let up_to_date: Vec<_> = nodes.iter().filter(|node| node.entries_behind.is_none()).cloned().collect();
        quorum.margin = quorum.margin.min(quorum_status(view, &up_to_date, leader.as_deref()).margin.max(0));
        let uses_direct_rounds = without_log::uses_direct_rounds(view, &responses);
        let mut has_log = quorum.margin >= 0 && leader.is_some();
        if uses_direct_rounds {
            let follower_margin = without_log::follower_margin(view, &nodes);
            has_log &= follower_margin >= 0;
            quorum.margin =
                if has_log { quorum.margin.min(follower_margin) } else { without_log::margin(view, &nodes) };
        }
        let is_without_log = uses_direct_rounds && !has_log && quorum.margin >= 0;

        let (mut findings, change) = (
            alarms::all(view, &nodes, &responses, now),
            reconfiguration::pending_change(&responses, quorum.faults, now),
        );
        findings.extend(
            change
                .as_ref()
                .and_then(PendingReconfiguration::alarm)
                .map(|text| (AlarmKind::Change, None, text)),
        );
        if uses_direct_rounds && has_log {
            findings.extend(without_log::leaderless_members(&nodes));
        }
        let can_refresh = (has_log || is_without_log) && responses.len() == quorum.members;
        conditions::advise_on_damage(&mut findings, can_refresh);
        let acknowledged = alarm_acknowledgement::in_effect(view, &responses, now);
        let mut alarm_details = Vec::from_iter(is_without_log.then(|| without_log::alarm(&nodes, &quorum)));
        alarm_details.extend(alarm_acknowledgement::alarms(findings, &acknowledged));
        let alarms: Vec<String> = alarm_details.iter().map(|alarm| alarm.text.clone()).collect();

        let state = if responses.is_empty() {
            ClusterHealth::Unreached
        } else if !has_log && !is_without_log {
            ClusterHealth::NoQuorum
        } else if !alarms.is_empty() || nodes.iter().any(|node| !node.ready) {
            ClusterHealth::Degraded
        } else {
            ClusterHealth::Fine
        };
        let oldest = nodes.iter().filter_map(|node| node.oldest_uncertified_seconds).max_by(f64::total_cmp);
        Self {
            version: FORMAT_VERSION,
            cluster: view.cluster().to_string(),
            name: view.cluster_name(),
            epoch: view.epoch(),
            next_epoch_from: next_epoch(view, &responses).map(|from| from.to_string()),
            change,
            earlier_epochs: Vec::new(),
            history: Vec::new(),
            state,
            quorum,
            leader,
            is_without_log,
            oldest_uncertified_seconds: oldest,
            alarms,
            alarm_details,
            acknowledged,
            nodes,
        }
    }

    /// The margin, or why no mail opens although enough members can sign.
    pub fn margin_in_words(&self) -> String {
        let QuorumStatus { quorum, usable, running, majority, margin, .. } = self.quorum;
        if self.state != ClusterHealth::NoQuorum {
            return self.quorum.margin_in_words();
        }
        match self.leader {
            _ if usable < quorum => format!("{} missing", quorum - usable),
            None if running < majority => "too few can elect a leader".into(),
            None if margin >= 0 => "waiting for an election".into(),
            _ => "too few are connected and able to vote".into(),
        }
    }

    /// Whether the cluster is degraded only by known problems: verdicts are reached, and every alarm is acknowledged.
    pub fn is_acknowledged(&self) -> bool {
        let mut alarms = self.alarm_details.iter();
        self.state == ClusterHealth::Degraded && alarms.all(|alarm| alarm.acknowledged_until.is_some())
    }

    /// Whether all members that answered follow the same leader.
    pub fn agree(&self) -> bool {
        let mut reached = self.nodes.iter().filter(|node| node.reached);
        self.leader.is_some() && reached.all(|node| node.leader == self.leader)
    }
}

/// When the next epoch begins, if more than `f` members say the same.
fn next_epoch(view: &View, responses: &[(&str, &StatusResponse)]) -> Option<Timestamp> {
    let agreed =
        responses.iter().filter_map(|(_, response)| response.status.next_epoch.filter(|next| next.is_agreed));
    let mut start_times: Vec<u64> = agreed.map(|next| next.from_millis).collect();
    start_times.sort_unstable();
    let equal_times =
        start_times.chunk_by(|a, b| a == b).find(|equal_times| equal_times.len() > view.quorum().f())?;
    equal_times.first().copied().and_then(Timestamp::from_millis)
}

/// Where a member's log ends: the era, and the index within it.
fn log_end(status: &NodeStatus) -> (u32, u64) {
    (status.era, status.last_log_index)
}

/// How many entries a member has yet to apply, up to `last_index` of `era`. In an earlier era it has applied none of
/// them.
fn lag(status: &NodeStatus, (era, last_index): (u32, u64)) -> u64 {
    let applied = if status.era < era { 0 } else { status.applied_index };
    last_index.saturating_sub(applied)
}

/// One member's status, from its response. `longest_log_end` is the era and last index of the longest known log.
pub(crate) fn node(query: &StatusQuery, longest_log_end: (u32, u64)) -> MemberStatus {
    let base =
        MemberStatus { name: query.name.clone(), address: query.address.clone(), ..MemberStatus::default() };
    let response = match &query.outcome {
        Ok(response) => response,
        Err(error) => return MemberStatus { error: Some(error.clone()), ..base },
    };
    let status = &response.status;
    let non_empty = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    MemberStatus {
        reached: true,
        ready: status.ready,
        not_ready_because: non_empty(&status.not_ready_because),
        version: non_empty(&status.version),
        role: non_empty(&status.role),
        term: Some(status.term),
        leader: non_empty(&status.leader),
        era: Some(status.era),
        last_log_index: Some(status.last_log_index),
        applied_index: Some(status.applied_index),
        lag: Some(lag(status, longest_log_end)),
        sequence: Some(status.sequence),
        voted_sequence: Some(status.voted_sequence),
        uncertified: Some(status.uncertified),
        evidence_log_size: Some(status.evidence_log_size),
        evidence_log_root: Some(hex::encode(&status.evidence_log_root)),
        share: Some(key_share_status(status)),
        epoch: Some(status.epoch),
        clock_offset_seconds: Some(response.clock_offset_millis as f64 / 1000.0),
        round_trip_seconds: Some(response.round_trip.as_secs_f64()),
        uptime_seconds: Some(status.uptime_seconds),
        oldest_uncertified_seconds: status.oldest_uncertified_millis.map(|millis| millis as f64 / 1000.0),
        certificate_not_after: certificate_expiry(status).map(|expires| expires.to_string()),
        blames: Some(status.blamed.clone()),
        disk_free_bytes: status.disk_free_bytes,
        disk_bytes: status.disk_bytes,
        disk_full_in_seconds: status.disk_full_in_seconds,
        unreachable: response.conditions.as_ref().map(|reported| reported.unreachable.clone()),
        cannot_vote: response.conditions.as_ref().map(|reported| reported.cannot_vote),
        share_backup: conditions::share_backup(response),
        escrow_problem: conditions::texts(response, ConditionKind::Escrow).next(),
        not_voting_because: conditions::texts(response, ConditionKind::NotVoting).next(),
        ..base
    }
}

fn certificate_expiry(status: &NodeStatus) -> Option<Timestamp> {
    status.certificate_not_after_millis.and_then(Timestamp::from_millis)
}

fn key_share_status(status: &NodeStatus) -> KeyShareStatus {
    match status.share() {
        ShareState::Working => KeyShareStatus::Working,
        ShareState::Closed if status.not_ready_because.ends_with(SHARE_WAITING_SUFFIX) => {
            KeyShareStatus::Waiting
        }
        ShareState::Closed => KeyShareStatus::Closed,
        ShareState::Bad => KeyShareStatus::Bad,
        ShareState::Unspecified => KeyShareStatus::Unknown,
    }
}

impl MemberStatus {
    /// Whether its Raft runs and votes in elections.
    pub(crate) fn runs(&self) -> bool {
        self.role.as_deref().is_some_and(|role| VOTER_ROLES.contains(&role))
    }

    pub fn disk_free_percent(&self) -> Option<u64> {
        self.disk_free_bytes?.saturating_mul(100).checked_div(self.disk_bytes?)
    }

    /// Whether it can vote on a new mail now, and give a share.
    pub fn can_sign(&self) -> bool {
        let is_learner = self.role.as_deref() == Some(LEARNER_ROLE);
        let has_disk_space = self.disk_full_in_seconds != Some(0);
        (self.runs() || is_learner)
            && self.share == Some(KeyShareStatus::Working)
            && has_disk_space
            && self.not_voting_because.is_none()
    }
}

fn quorum_status(view: &View, nodes: &[MemberStatus], leader: Option<&str>) -> QuorumStatus {
    let quorum = view.quorum();
    let running = nodes.iter().filter(|node| node.runs()).count();
    let usable = nodes.iter().filter(|node| node.can_sign()).count();
    let surplus = |have: usize, need: usize| have as i64 - need as i64;
    let election_margin = surplus(running, quorum.majority());
    let signers: Vec<_> = nodes.iter().filter(|node| node.can_sign()).collect();
    let voters: Vec<_> = signers.iter().copied().filter(|node| node.cannot_vote != Some(true)).collect();
    let leader_status = nodes.iter().find(|node| Some(node.name.as_str()) == leader);
    // One member that reaches a quorum suffices for verdicts, but leaves no margin.
    let link_margin = surplus(links::connected_group_size(signers), quorum.q()).max(0);
    // Without enough signers or a leader nobody can vote, so healthy members must not count as missing for that reason.
    let voter_count = leader_status
        .filter(|_| usable >= quorum.q())
        .map_or(usable, |leader| links::count_reachable(leader, &voters));
    QuorumStatus {
        members: quorum.n(),
        faults: quorum.f(),
        quorum: quorum.q(),
        majority: quorum.majority(),
        usable,
        running,
        // While there is a leader, too few members for an election do not yet stop the cluster.
        margin: surplus(voter_count, quorum.q()).min(link_margin).min(if leader.is_some() {
            election_margin.max(0)
        } else {
            election_margin
        }),
    }
}

/// The leader of the newest term in which more than `f` members name the same one. A partitioned node advances its term
/// on its own, and a Byzantine node may report any.
fn leader(view: &View, responses: &[(&str, &StatusResponse)]) -> Option<String> {
    let mut report_counts: BTreeMap<(u64, &str), usize> = BTreeMap::new();
    for (name, StatusResponse { status, .. }) in responses {
        let leader = if status.role == "leader" { *name } else { status.leader.as_str() };
        if view.member_by_name(leader).is_some() {
            *report_counts.entry((status.term, leader)).or_default() += 1;
        }
    }
    let confirmed_leader = report_counts.iter().rfind(|(_, count)| **count > view.quorum().f());
    confirmed_leader.map(|((_, name), _)| (*name).to_owned()).or_else(|| newest_leader(view, responses))
}

/// The fallback if too few answer: the node that claims to lead the newest term, or else the one that most nodes in
/// that term follow.
fn newest_leader(view: &View, responses: &[(&str, &StatusResponse)]) -> Option<String> {
    let term = responses.iter().map(|(_, response)| response.status.term).max()?;
    let in_newest_term = || responses.iter().filter(|(_, response)| response.status.term == term);
    if let Some((name, _)) = in_newest_term().find(|(_, response)| response.status.role == "leader") {
        return Some((*name).to_owned());
    }
    let mut follower_counts: BTreeMap<&str, usize> = BTreeMap::new();
    for (_, response) in
        in_newest_term().filter(|(_, response)| view.member_by_name(&response.status.leader).is_some())
    {
        *follower_counts.entry(&response.status.leader).or_default() += 1;
    }
    follower_counts.into_iter().max_by_key(|(_, followers)| *followers).map(|(name, _)| name.to_owned())
}

#[cfg(test)]
mod tests;
