//! `change apply --dry-run`: reports whether a reconfiguration could be applied now.

use fairpost_api::v1::{OldShare, ShareState};
use fairpost_proto::cluster_config::Member;
use fairpost_proto::feature_level::FeatureLevel;

use super::apply::{ApplyOptions, Error};
use super::forecast::{self, Participant};
use super::server_connections::{CONNECT_TIMEOUT, connect, statuses};
use super::{clock_check, cost_estimate, remaining_replicas_check};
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
    let clock = Box::pin(clock_check::objection(view, &old)).await;
    for reason in Box::pin(remaining_replicas_check::objection(plan, operator)).await.into_iter().chain(clock)
    {
        lines.push(reason);
        ready = false;
    }
    let moves = |next: &&Member| {
        view.member_by_key(next.key_id()).is_some_and(|(_, now)| now.address != next.address)
    };
    for Member { name, address, .. } in next.members().iter().filter(moves) {
        lines.push(format!("{name} moves to {address}; reachability of that address was not checked"));
    }
    // A member that moves opens its new port only once the change is applied.
    let running = next.members().iter().map(|member| {
        let now = view.member_by_key(member.key_id()).filter(|_| change.loss().is_none());
        now.map_or(member, |(_, now)| now).clone()
    });
    let servers = connect(&running.collect::<Vec<_>>(), change.epoch(), operator)?;
    let participants = forecast::ask(plan, &servers).await;
    for (server, participant) in servers.iter().zip(&participants) {
        let role = if participant.stays { "stays" } else { "new" };
        lines.extend(describe(participant).map(|state| format!("{}, {role}: {state}", server.name)));
    }
    let objection = forecast::objection(view.quorum(), next.quorum(), &participants);
    let cancelled = participants.iter().filter(|participant| participant.is_cancelled).count();
    ready &= objection.is_none() && there >= needed + cancelled;
    lines.extend(objection);
    Ok((lines, ready))
}

/// What the operator should know about a server's part, if anything.
fn describe(participant: &Participant) -> Option<&str> {
    Some(match &participant.share {
        Err(obstacle) => obstacle,
        Ok(_) if participant.is_cancelled => "the change was cancelled here: propose a new one",
        Ok(_) if !participant.stays => "waiting to join",
        Ok(OldShare::Usable) => return None,
        Ok(OldShare::Missing) => "it has no key share, and gets a new one",
        Ok(OldShare::Encrypted) => {
            "its key share is encrypted: `change apply` will wait for `fairpostctl share open`"
        }
        Ok(OldShare::Locked) => {
            "its key share is locked: it gets a new one if its owner has configured a new passphrase"
        }
        Ok(OldShare::Unspecified) => "its version cannot tell whether it can take part",
    })
}
