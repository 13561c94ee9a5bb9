//! Transfers leadership, and drains a member before it is stopped.

use std::time::Duration;

use fairpost_api::v1::{
    Drained, GetNodeStatusRequest, SetDrainedRequest, StepDownRequest, TransferLeadRequest,
};
use fairpost_proto::cluster_config::{Member, View};
use serde::Serialize;
use tokio::time::{Instant, sleep};
use tonic::Code;

use crate::cluster::{Cluster, OperatorKeyRejected};
use crate::status::{self, MemberStatus, Report, explain};
use crate::table;

/// How long a leader that has stepped down does not stand for election, and so how long to wait for its successor.
const STEP_DOWN_PERIOD: Duration = Duration::from_secs(10);
/// The polling interval while waiting for an operation to complete.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Version of the JSON schemas.
const VERSION: u32 = 1;

/// The view has no such member.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("there is no member {name:?}; the members are {}", members.join(", "))]
pub struct UnknownMember {
    pub name: String,
    /// The members' names.
    pub members: Vec<String>,
}

/// Why a leadership transfer or a drain failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The view has no such member.
    #[error(transparent)]
    Unknown(#[from] UnknownMember),
    /// The members refuse the operator's key.
    #[error(transparent)]
    Stranger(#[from] OperatorKeyRejected),
    /// There is no leader, or the leader does not answer.
    #[error("the cluster has no known leader to step down; see `fairpostctl status`")]
    NoLeader,
    /// Too few members are running to elect another leader.
    #[error(
        "only {running} of {members} members could vote, but an election requires {majority}: no other leader could \
         be elected, so nothing was done"
    )]
    Minority {
        /// How many members are running.
        running: usize,
        /// The size of the cluster.
        members: usize,
        /// How many votes an election requires.
        majority: usize,
    },
    /// The named member is not the leader.
    #[error("{name} is not the leader; {leader} is")]
    NotLeader {
        /// The member that was to step down.
        name: String,
        /// The actual leader.
        leader: String,
    },
    /// The chosen successor is already the leader.
    #[error("{name} is already the leader")]
    Leads { name: String },
    /// The chosen successor cannot take over at the moment.
    #[error(
        "{problem}; {leader} is still the leader. Retry, or let any other member take over: `fairpostctl member \
         step-down`"
    )]
    NotTaken {
        /// The leader, which is unchanged.
        leader: String,
        problem: String,
    },
    /// A call to the member failed.
    #[error("{name}: {problem}")]
    Call {
        name: String,
        /// The member's error, or the connection error.
        problem: String,
    },
    /// No other member became leader in time.
    #[error(
        "no other member became leader within {waited:?}; {name} becomes leader again if no other member can; see \
         `fairpostctl status`"
    )]
    NoOther {
        /// The member that stepped down.
        name: String,
        /// How long the command waited.
        waited: Duration,
    },
    /// The cluster would lose quorum without this member, given those that are already out of service.
    #[error(
        "without {name}, the log would have only {left} members that are ready to sign and reach each other, but the \
         quorum is {needed}{}: nothing was done; bring back the others, their links or a leader first (`fairpostctl \
         status`), or use --force",
        if behind.is_empty() { String::new() } else { format!(" (behind with the log: {})", behind.join(", ")) }
    )]
    Needed {
        name: String,
        /// How many members would be left to sign.
        left: usize,
        /// The quorum size.
        needed: usize,
        /// The other members that do not keep up with the log.
        behind: Vec<String>,
    },
    /// The member's in-flight requests did not finish, or it did not give up leadership, in time.
    #[error(
        "{name} is drained, but after {waited:?} it still has {under_way} requests in flight{}; wait, or stop it \
         anyway: clients retry on another server",
        if *leads { ", and is still the leader" } else { "" }
    )]
    UnderWay {
        name: String,
        /// How long the command waited.
        waited: Duration,
        /// How many requests are left.
        under_way: u64,
        /// Whether it is still the leader.
        leads: bool,
    },
}

/// Serialised, the JSON form of `fairpostctl member step-down`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LeaderChange {
    /// Version of the JSON schema: 1.
    pub version: u32,
    /// The previous leader.
    pub before: String,
    /// The new leader.
    pub leader: String,
    pub term: u64,
}

/// Serialised, the JSON form of `fairpostctl member drain`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct DrainResult {
    /// Version of the JSON schema: 1.
    pub version: u32,
    pub member: String,
    /// Whether the member rejects new requests from senders and recipients.
    pub drained: bool,
}

/// Makes the leader step down, and waits for a new one. With `name`, acts only if that member is the leader. With `to`,
/// transfers leadership to that member.
///
/// # Errors
///
/// If `name` is not the leader, there is no leader, or no other member is elected in time; or if `to` cannot take over,
/// in which case nothing changes.
pub async fn step_down(
    cluster: &Cluster,
    name: Option<&str>,
    to: Option<&str>,
) -> Result<LeaderChange, Error> {
    for name in name.into_iter().chain(to) {
        find(cluster.view(), name)?;
    }
    let report = status::report(cluster).await?;
    let Some((old_leader, true, _)) = reported_leader(&report) else { return Err(Error::NoLeader) };
    if let Some(name) = name.filter(|name| *name != old_leader) {
        return Err(Error::NotLeader { name: name.to_owned(), leader: old_leader });
    }
    if let Some(name) = to.filter(|to| *to == old_leader) {
        return Err(Error::Leads { name: name.to_owned() });
    }
    let status::QuorumStatus { running, members, majority, .. } = report.quorum;
    if running < majority {
        return Err(Error::Minority { running, members, majority });
    }
    let call_error = |problem: String| Error::Call { name: old_leader.clone(), problem };
    let mut admin = cluster.admin_client(find(cluster.view(), &old_leader)?).map_err(call_error)?;
    // For this period (`rest_millis`), the old leader does not stand for election.
    let step_down_millis = u64::try_from(STEP_DOWN_PERIOD.as_millis()).unwrap_or(u64::MAX);
    let old_term = match to {
        Some(to) => {
            let request = TransferLeadRequest { successor: to.to_owned(), rest_millis: step_down_millis };
            let response = admin.transfer_lead(request).await.map_err(|status| match status.code() {
                Code::FailedPrecondition => {
                    Error::NotTaken { leader: old_leader.clone(), problem: status.message().to_owned() }
                }
                _ => call_error(explain(&status)),
            })?;
            response.into_inner().term.saturating_sub(1)
        }
        None => {
            let response = admin.step_down(StepDownRequest { rest_millis: step_down_millis }).await;
            response.map_err(|status| call_error(explain(&status)))?.into_inner().term
        }
    };
    let deadline = Instant::now() + STEP_DOWN_PERIOD;
    while Instant::now() < deadline {
        let report = status::report(cluster).await?;
        if let Some((leader, true, term)) = reported_leader(&report)
            && term > old_term
            && leader != old_leader
        {
            wait_for_common_leader(cluster).await?;
            return Ok(LeaderChange { version: VERSION, before: old_leader, leader, term });
        }
        sleep(POLL_INTERVAL).await;
    }
    Err(Error::NoOther { name: old_leader, waited: STEP_DOWN_PERIOD })
}

/// The leader by this report, whether it says so itself, and its term.
fn reported_leader(report: &Report) -> Option<(String, bool, u64)> {
    let leader = report.leader.clone()?;
    let node = report.nodes.iter().find(|node| node.name == leader)?;
    Some((leader, node.role.as_deref() == Some("leader"), node.term.unwrap_or_default()))
}

/// Makes a member reject new client requests and give up leadership, and waits up to `wait` for it to finish. Refuses
/// if the cluster would lose quorum, unless `force` is set.
///
/// The quorum is checked again after draining. Of two simultaneous drains, at least one then sees the other, and undoes
/// itself (e2e test `simultaneous_drains_leave_a_quorum`).
///
/// # Errors
///
/// If the member is needed for the quorum, does not answer, or has not finished in time.
pub async fn drain(cluster: &Cluster, name: &str, force: bool, wait: Duration) -> Result<DrainResult, Error> {
    let member = find(cluster.view(), name)?;
    if force {
        return drain_and_wait(cluster, member, wait).await;
    }
    check_quorum_without(cluster, name).await?;
    let was_drained = is_drained(cluster, member).await?;
    let result = drain_and_wait(cluster, member, wait).await;
    if matches!(result, Ok(_) | Err(Error::UnderWay { .. }))
        && let Err(refusal) = check_quorum_without(cluster, name).await
    {
        // An earlier drain stays, because its member may be stopped at any time.
        if !was_drained {
            set_drained(cluster, member, false).await?;
        }
        return Err(refusal);
    }
    result
}

async fn is_drained(cluster: &Cluster, member: &Member) -> Result<bool, Error> {
    let call_error = |problem: String| Error::Call { name: member.name.clone(), problem };
    let mut admin = cluster.admin_client(member).map_err(call_error)?;
    let response = admin.get_node_status(GetNodeStatusRequest {}).await;
    Ok(response.map_err(|status| call_error(explain(&status)))?.into_inner().drained)
}

async fn drain_and_wait(cluster: &Cluster, member: &Member, wait: Duration) -> Result<DrainResult, Error> {
    let (name, started_at) = (member.name.as_str(), Instant::now());
    loop {
        let Drained { under_way: in_flight, leads: is_leader } = set_drained(cluster, member, true).await?;
        if in_flight == 0 && !is_leader {
            wait_for_common_leader(cluster).await?;
            return Ok(DrainResult { version: VERSION, member: name.to_owned(), drained: true });
        }
        if started_at.elapsed() >= wait {
            return Err(Error::UnderWay {
                name: name.to_owned(),
                waited: wait,
                under_way: in_flight,
                leads: is_leader,
            });
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Checks that the other members form a quorum. Retries for a while, because a member that has just switched to a new
/// leader needs a moment to become ready. Only members that reach the log position of the first sample count, so no
/// lucky sample hides one that is stuck, even before it raises an alarm.
async fn check_quorum_without(cluster: &Cluster, name: &str) -> Result<(), Error> {
    let mut report = status::report(cluster).await?;
    let started_at = Instant::now();
    let mut required_position = None;
    loop {
        required_position = required_position.or_else(|| report.confirmed_position());
        let others = report.nodes.into_iter().filter(|node| node.reached && node.name != name);
        let (up_to_date, lagging): (Vec<_>, Vec<_>) = others
            .partition(|node| node.entries_behind.is_none() && node.applied_position() >= required_position);
        let remaining_signers = count_signers_without(name, &up_to_date);
        let quorum_size = report.quorum.quorum;
        if remaining_signers >= quorum_size {
            return Ok(());
        }
        if started_at.elapsed() >= cluster.request_timeout {
            let behind = lagging.into_iter().map(|node| node.name).collect();
            return Err(Error::Needed {
                name: name.to_owned(),
                left: remaining_signers,
                needed: quorum_size,
                behind,
            });
        }
        sleep(POLL_INTERVAL).await;
        report = status::report(cluster).await?;
    }
}

/// Checks that the cluster can spare this member's key share, as [`drain`] does. A member that does not sign anyway, or
/// does not answer, is always spared.
///
/// # Errors
///
/// [`Error::Needed`] if the others are not known to be a quorum.
pub async fn check_share_is_spare(cluster: &Cluster, name: &str) -> Result<(), Error> {
    let report = status::report(cluster).await?;
    if !report.nodes.iter().any(|node| node.name == name && node.can_sign()) {
        return Ok(());
    }
    check_quorum_without(cluster, name).await
}

/// How many members other than `name` can be relied on to sign. A drained one does not count, because it may be stopped
/// at any time.
fn count_signers_without(name: &str, nodes: &[MemberStatus]) -> usize {
    MemberStatus::count_connected(nodes.iter().filter(|node| node.name != name))
}

/// Waits, for at most [`STEP_DOWN_PERIOD`], until all responding members follow the same leader.
///
/// A candidate that lost the election in the leader's term is not ready for a few seconds afterwards. Moving on to the
/// next member immediately would put two out of service.
async fn wait_for_common_leader(cluster: &Cluster) -> Result<(), OperatorKeyRejected> {
    let deadline = Instant::now() + STEP_DOWN_PERIOD;
    while !status::report(cluster).await?.agree() && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Makes a drained member accept requests again, and waits until it knows the leader.
///
/// # Errors
///
/// If it does not answer.
pub async fn undo(cluster: &Cluster, name: &str) -> Result<DrainResult, Error> {
    set_drained(cluster, find(cluster.view(), name)?, false).await?;
    wait_for_common_leader(cluster).await?;
    Ok(DrainResult { version: VERSION, member: name.to_owned(), drained: false })
}

async fn set_drained(cluster: &Cluster, member: &Member, drained: bool) -> Result<Drained, Error> {
    let call_error = |problem: String| Error::Call { name: member.name.clone(), problem };
    let mut admin = cluster.admin_client(member).map_err(call_error)?;
    let response = admin.set_drained(SetDrainedRequest { drained }).await;
    Ok(response.map_err(|status| call_error(explain(&status)))?.into_inner())
}

/// The member of this name.
///
/// # Errors
///
/// If there is none.
pub fn find<'a>(view: &'a View, name: &str) -> Result<&'a Member, UnknownMember> {
    view.member_by_name(name).map(|(_, member)| member).ok_or_else(|| UnknownMember {
        name: name.to_owned(),
        members: view.members().iter().map(|member| member.name.clone()).collect(),
    })
}

/// Serialised, the JSON form of `fairpostctl member list`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MemberList {
    /// Version of the JSON schema: 1.
    pub version: u32,
    /// The cluster's id.
    pub cluster: String,
    /// The epoch of the newest view in the trust file.
    pub epoch: u32,
    /// The members, in the view's order.
    pub members: Vec<MemberRow>,
}

/// One row of the member list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MemberRow {
    pub name: String,
    pub address: String,
    /// The id of its identity key.
    pub identity: String,
    /// Its role in Raft, if it answered.
    pub role: Option<String>,
    /// Whether it would answer a request.
    pub ready: bool,
}

impl MemberList {
    /// The members of `view`, with the state that they report.
    pub fn new(view: &View, report: &Report) -> Self {
        let members = view.members().iter().map(|member| {
            let node = report.nodes.iter().find(|node| node.name == member.name);
            MemberRow {
                name: member.name.clone(),
                address: member.address.clone(),
                identity: member.key_id().to_string(),
                role: node.and_then(|node| node.role.clone()),
                ready: node.is_some_and(|node| node.ready),
            }
        });
        let (cluster, epoch) = (view.cluster().to_string(), view.epoch());
        Self { version: VERSION, cluster, epoch, members: members.collect() }
    }

    /// Formats the list as text.
    pub fn table(&self) -> String {
        let header = ["MEMBER", "ADDRESS", "ROLE", "READY", "IDENTITY"].map(str::to_owned);
        let rows = self.members.iter().map(|member| {
            let ready = match (&member.role, member.ready) {
                (None, _) => "no answer",
                (_, true) => "yes",
                (_, false) => "no",
            };
            let role = member.role.clone().unwrap_or_else(|| "-".into());
            [member.name.clone(), member.address.clone(), role, ready.into(), member.identity.clone()]
        });
        table::text(std::iter::once(header).chain(rows))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::KeyShareStatus;

    #[test]
    fn a_drained_member_does_not_count_towards_the_quorum() {
        let node = |number: usize, ready: bool| MemberStatus {
            name: format!("n{number}"),
            ready,
            role: Some("follower".into()),
            leader: Some("n1".into()),
            share: Some(KeyShareStatus::Working),
            ..MemberStatus::default()
        };
        let mut nodes: Vec<MemberStatus> = (1..=4).map(|number| node(number, true)).collect();
        assert_eq!(count_signers_without("n2", &nodes), 3);
        nodes[1] = node(2, false);
        assert_eq!((count_signers_without("n2", &nodes), count_signers_without("n3", &nodes)), (3, 2));
        nodes[3].share = Some(KeyShareStatus::Closed);
        assert_eq!(count_signers_without("n2", &nodes), 2);
        (nodes[0].leader, nodes[2].role) = (None, Some("learner".into()));
        assert_eq!(count_signers_without("n2", &nodes), 0, "they are ready, but the log cannot rely on them");
    }
}
