//! `change apply --dry-run`: reports whether a reconfiguration could be applied now.

use fairpost_api::v1::OldShare;
use fairpost_proto::cluster_config::Member;
use fairpost_proto::feature_level::FeatureLevel;

use super::apply::{ApplyOptions, Error};
use super::forecast::{self, Participant};
use super::server_connections::{CONNECT_TIMEOUT, connect};
use super::signers::{Signers, Stance};
use super::{clock_check, cost_estimate, recovery_check, remaining_replicas_check, signing_request};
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
    let (view, next) = (plan.trust.view(), change.next());
    let mut lines = Vec::new();
    let objections = if change.loss().is_some() {
        change.check_now(plan.trust, level, operator::now())?;
        Box::pin(check_recovery(plan, operator, &mut lines)).await?
    } else {
        Box::pin(check_signers(plan, operator, level, &mut lines)).await?
    };
    let mut ready = objections.is_empty();
    lines.extend(objections);
    let moves = |next: &&Member| {
        view.member_by_key(next.key_id()).is_some_and(|(_, now)| now.address != next.address)
    };
    for Member { name, address, .. } in
        next.members().iter().filter(moves).filter(|_| change.loss().is_none())
    {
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
    ready &= objection.is_none();
    lines.extend(objection);
    Ok((lines, ready))
}

/// Adds the current servers' answers to `lines`, and returns the objections.
async fn check_signers(
    plan: &ApplyOptions<'_>,
    operator: &OperatorCredentials,
    level: FeatureLevel,
    lines: &mut Vec<String>,
) -> Result<Vec<String>, Error> {
    let view = plan.trust.view();
    let change = plan.change.change();
    let old = connect(view.members(), view.epoch(), operator)?;
    let signers = Signers::ask(plan.trust, plan.change, &old).await;
    let next = signing_request::shown(plan, &signers).map(|(_, next)| next);
    let there = signers.ready(next);
    // An expired change can still be completed once it is reinstated.
    change.check_now(plan.trust, level, if there > 0 { change.until() } else { operator::now() })?;
    for signer in &signers.all {
        let state =
            if signer.stance == Stance::Willing { "available".into() } else { signer.stance.describe() };
        lines.push(format!("{}, epoch {}: {state}", signer.name, view.epoch()));
    }
    let needed = view.quorum().q();
    lines
        .push(format!("{there} current servers are available, and {needed} must sign the new configuration"));
    let answers: Vec<_> = signers.all.iter().filter_map(|signer| signer.status.clone()).collect();
    lines.extend(cost_estimate::describe(view, change, &answers));
    let objections = [
        signers.require_quorum(next, 0).err().map(|error| error.to_string()),
        Box::pin(remaining_replicas_check::objection(plan, operator)).await,
        Box::pin(clock_check::objection(view, &old)).await,
    ];
    Ok(objections.into_iter().flatten().collect())
}

/// Like [`check_signers`], for a disaster recovery.
async fn check_recovery(
    plan: &ApplyOptions<'_>,
    operator: &OperatorCredentials,
    lines: &mut Vec<String>,
) -> Result<Vec<String>, Error> {
    let change = plan.change.change();
    let new = connect(change.next().members(), change.epoch(), operator)?;
    let old = recovery_check::old_servers(plan, operator).await?;
    let clocks =
        recovery_check::judge(&recovery_check::read_clocks(plan, &new).await, change.next().quorum());
    lines.extend(old.notes.into_iter().chain(clocks.notes));
    lines.extend(cost_estimate::describe(plan.trust.view(), change, &[]));
    Ok(old.objection.into_iter().chain(clocks.objection).collect())
}

/// What the operator should know about a server's part, if anything.
fn describe(participant: &Participant) -> Option<&str> {
    Some(match &participant.share {
        Err(obstacle) => obstacle,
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
