//! `change apply --dry-run`: reports whether a reconfiguration could be applied now.

use fairpost_api::v1::{ReshareRequest, ShareState};
use fairpost_proto::cluster_config::Member;
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::key_ceremony::ResharingTranscript;
use tonic::Code;

use super::apply::{ApplyOptions, Error};
use super::server_connections::{CONNECT_TIMEOUT, connect, statuses, timed};
use super::{cost_estimate, remaining_replicas_check};
use crate::cluster;
use crate::operator::{self, OperatorCredentials};

/// Checks whether the change could be applied now, without changing anything. Returns the report's lines, including one
/// per server, and whether everything is ready.
///
/// # Errors
///
/// If the change is not approved, or is not a valid successor of the current view.
pub async fn check(
    plan: &ApplyOptions<'_>,
    operator: &OperatorCredentials,
) -> Result<(Vec<String>, bool), Error> {
    let change = plan.change.agreed(plan.trust)?;
    let level = FeatureLevel::new(cluster::level(plan.trust.view(), CONNECT_TIMEOUT).await)
        .unwrap_or(FeatureLevel::NEWEST);
    change.check_now(plan.trust, level, operator::now())?;
    let (view, next) = (plan.trust.view(), change.next());
    let old = connect(if change.loss().is_some() { &[] } else { view.members() }, view.epoch(), operator)?;
    let (mut lines, mut answers, mut there) = (Vec::new(), Vec::new(), 0);
    for (server, said) in old.iter().zip(statuses(&old).await) {
        answers.extend(said.as_ref().ok().cloned());
        let signs = said.as_ref().is_ok_and(|status| status.share() == ShareState::Working);
        there += usize::from(signs);
        let state = match said {
            Ok(_) if signs => "available".into(),
            Ok(_) => "its key share is unavailable".into(),
            Err(status) => status.message().to_owned(),
        };
        lines.push(format!("{}, epoch {}: {state}", server.name, view.epoch()));
    }
    let needed = if change.loss().is_some() { 0 } else { view.quorum().q() };
    let mut ready = there >= needed;
    lines
        .push(format!("{there} current servers are available, and {needed} must sign the new configuration"));
    lines.extend(cost_estimate::describe(view, change, &answers));
    if let Some(reason) = Box::pin(remaining_replicas_check::objection(plan, operator)).await {
        lines.push(reason);
        ready = false;
    }
    let moves = |next: &&Member| {
        view.member_by_key(next.key_id()).is_some_and(|(_, now)| now.address != next.address)
    };
    for Member { name, address, .. } in next.members().iter().filter(moves) {
        lines.push(format!("{name} moves to {address}; reachability of that address was not checked"));
    }
    let is_new = |member: &&Member| view.member_by_key(member.key_id()).is_none();
    let joining: Vec<Member> = next.members().iter().filter(is_new).cloned().collect();
    for server in connect(&joining, change.epoch(), operator)? {
        let transcript = ResharingTranscript::new(plan.change.clone()).to_bytes();
        let mut client = server.epochs.clone();
        let said = client.reshare(timed(ReshareRequest { transcript })).await;
        let waits = said.as_ref().map_or_else(|status| status.code() == Code::FailedPrecondition, |_| true);
        ready &= waits;
        let state = if waits { "waiting to join" } else { "does not answer: start it" };
        lines.push(format!("{}, new: {state}", server.name));
    }
    Ok((lines, ready))
}
