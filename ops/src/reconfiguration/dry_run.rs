//! `change apply --dry-run`: reports whether a reconfiguration could be applied now.

use fairpost_api::v1::OldShare;
use fairpost_proto::cluster_config::Member;

use super::apply::{ApplyOptions, Error};
use super::forecast::{self, Participant};
use super::server_connections::connect;
use super::signers::{Signers, SigningState};
use super::{clock_check, cost_estimate, recovery_check, remaining_replicas_check, signing_request};
use crate::operator::OperatorCredentials;

/// Checks whether the change could be applied now, without changing anything. Returns the report's lines, including one
/// per server, and whether everything is ready.
///
/// # Errors
///
/// If the change is not approved, or is not a valid successor of the current view.
pub async fn check_readiness(
    options: &ApplyOptions<'_>,
    operator: &OperatorCredentials,
) -> Result<(Vec<String>, bool), Error> {
    let change = options.change.agreed(options.trust)?;
    let view = options.trust.view();
    let next_config = change.next();
    let mut lines = Vec::new();
    let objections = if change.loss().is_some() {
        change.check_now(options.trust, fairpost::now())?;
        Box::pin(check_recovery(options, operator, &mut lines)).await?
    } else {
        Box::pin(check_signers(options, operator, &mut lines)).await?
    };
    let mut ready = objections.is_empty();
    lines.extend(objections);
    let changes_address = |member: &&Member| {
        view.member_by_key(member.key_id()).is_some_and(|(_, current)| current.address != member.address)
    };
    for Member { name, address, .. } in
        next_config.members().iter().filter(changes_address).filter(|_| change.loss().is_none())
    {
        lines.push(format!("{name} moves to {address}; reachability of that address was not checked"));
    }
    // A member that moves opens its new port only once the change is applied.
    let members_to_contact = next_config.members().iter().map(|member| {
        let current = view.member_by_key(member.key_id()).filter(|_| change.loss().is_none());
        current.map_or(member, |(_, current)| current).clone()
    });
    let servers = connect(&members_to_contact.collect::<Vec<_>>(), change.epoch(), operator)?;
    let participants = forecast::query_participants(options, &servers).await;
    for (server, participant) in servers.iter().zip(&participants) {
        let role = if participant.is_old_member { "stays" } else { "new" };
        lines.extend(
            describe_participant(participant).map(|state| format!("{}, {role}: {state}", server.name)),
        );
    }
    let objection = forecast::objection(view.quorum(), next_config.quorum(), &participants);
    ready &= objection.is_none();
    lines.extend(objection);
    Ok((lines, ready))
}

/// Adds the current servers' answers to `lines`, and returns the objections.
async fn check_signers(
    options: &ApplyOptions<'_>,
    operator: &OperatorCredentials,
    lines: &mut Vec<String>,
) -> Result<Vec<String>, Error> {
    let view = options.trust.view();
    let change = options.change.change();
    let old_servers = connect(view.members(), view.epoch(), operator)?;
    let signers = Signers::query(options.trust, options.change, &old_servers).await;
    let signed_view =
        signing_request::most_signed_request(options, &signers).map(|(_, signed_view)| signed_view);
    let ready_signers = signers.ready_count(signed_view);
    // An expired change can still be completed once it is reinstated.
    change.check_now(options.trust, if ready_signers > 0 { change.until() } else { fairpost::now() })?;
    for signer in &signers.members {
        let state =
            if signer.state == SigningState::Willing { "available".into() } else { signer.state.describe() };
        lines.push(format!("{}, epoch {}: {state}", signer.name, view.epoch()));
    }
    let quorum_size = view.quorum().q();
    lines.push(format!(
        "{ready_signers} current servers are available, and {quorum_size} must sign the new configuration"
    ));
    let statuses: Vec<_> = signers.members.iter().filter_map(|signer| signer.status.clone()).collect();
    lines.extend(cost_estimate::describe(view, change, &statuses));
    let objections = [
        signers.require_quorum(signed_view, 0).err().map(|error| error.to_string()),
        Box::pin(remaining_replicas_check::objection(options, operator)).await,
        Box::pin(clock_check::objection(view, &old_servers)).await,
    ];
    Ok(objections.into_iter().flatten().collect())
}

/// Like [`check_signers`], for a disaster recovery.
async fn check_recovery(
    options: &ApplyOptions<'_>,
    operator: &OperatorCredentials,
    lines: &mut Vec<String>,
) -> Result<Vec<String>, Error> {
    let change = options.change.change();
    let new_servers = connect(change.next().members(), change.epoch(), operator)?;
    let old_server_findings = recovery_check::check_old_servers(options, operator).await?;
    let clock_findings = recovery_check::evaluate_clocks(
        &recovery_check::read_clocks(options, &new_servers).await,
        change.next().quorum(),
    );
    lines.extend(old_server_findings.notes.into_iter().chain(clock_findings.notes));
    lines.extend(cost_estimate::describe(options.trust.view(), change, &[]));
    Ok(old_server_findings.objection.into_iter().chain(clock_findings.objection).collect())
}

/// What the operator should know about a server's part, if anything.
fn describe_participant(participant: &Participant) -> Option<&str> {
    Some(match &participant.old_share {
        Err(obstacle) => obstacle,
        Ok(_) if !participant.is_old_member => "waiting to join",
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
