//! Relays the messages with which the next epoch's servers generate their key shares.
//!
//! This program keeps the transcript: it sends all of it to each server and appends their messages, until `q + f` have
//! proved that their shares work. No secret passes through it, and keeping the transcript gives it no influence.

use std::fs;
use std::time::{Duration, Instant};

use ed25519_dalek::SigningKey;
use fairpost_api::v1::{ForgoOldShareRequest, ReshareRequest};
use fairpost_node::keys::atomic_file;
use fairpost_node::reconfiguration::joining;
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cose::Signed;
use fairpost_proto::key_ceremony::{Message, Misbehavior, NewShares, Resharing, ResharingTranscript};
use futures::future::join_all;
use tonic::Code;

use super::apply::{ApplyOptions, Error};
use super::forecast;
use super::server_connections::{RETRY_INTERVAL, ServerConnection, prepare, timed, why};

/// Servers that have just been given the change take a moment: only what lasts longer is reported.
const QUIET: Duration = Duration::from_secs(2);

/// Relays messages and maintains the resharing transcript until the new shares exist.
pub(super) async fn reshare(
    plan: &ApplyOptions<'_>,
    key: &SigningKey,
    servers: &[ServerConnection],
    tell: &mut impl FnMut(&str),
) -> Result<NewShares, Error> {
    let broken = |source| Error::Log { path: plan.log.to_owned(), source: Box::new(source) };
    let io = |source| Error::Io { path: plan.log.to_owned(), source };
    let known = fs::read(plan.log).ok().map(|bytes| ResharingTranscript::parse(&bytes));
    // Of a change that had the same file before, nothing counts.
    let digest = plan.change.change().digest();
    let known = known.transpose().map_err(broken)?.filter(|known| known.change().change().digest() == digest);
    let mut transcript = known.unwrap_or_else(|| ResharingTranscript::new(plan.change.clone()));
    let mut resharing = transcript.replay(plan.trust).map_err(broken)?;
    let (begun, mut last, mut told) = (Instant::now(), String::new(), 0);
    let mut forgone = Vec::new();
    let name = |index: u16| servers.get(usize::from(index)).map_or("", |server| &server.name);
    loop {
        let misdeeds = resharing.progress().misdeeds;
        for Misbehavior { member, offence, .. } in misdeeds.iter().skip(told) {
            tell(&format!("{} {offence}: replace it in the next reconfiguration", name(*member)));
        }
        told = misdeeds.len();
        if let Some(shares) = resharing.outcome() {
            // For whoever does this again: the servers may have begun by then.
            atomic_file::write(plan.log, &transcript.to_bytes()).map_err(io)?;
            return Ok(shares);
        }
        let progress = resharing.progress();
        // Another attempt would end in the same way.
        if progress.dead.is_some()
            && !resharing.without_share().is_empty()
            && let Some(objection) = objection(plan, &forecast::ask(plan, servers).await)
        {
            return Err(Error::Waiting(objection));
        }
        if progress.attempt == 0 || progress.dead.is_some() {
            let all = (0..).zip(servers).map(|(index, _)| index).collect();
            let begin = Signed::sign(resharing.begin(all), key_id(&key.verifying_key()), key);
            take(&mut resharing, &mut transcript, begin.bytes());
        }
        let bytes = transcript.to_bytes();
        atomic_file::write(plan.log, &bytes).map_err(io)?;
        let asked = servers.iter().map(|server| {
            let (mut client, transcript) = (server.epochs.clone(), bytes.clone());
            async move {
                let said = client.reshare(timed(ReshareRequest { transcript })).await;
                // A new server that was started late has not been given the change.
                if said.as_ref().is_err_and(|status| status.code() == Code::FailedPrecondition) {
                    prepare(plan, &[], std::slice::from_ref(server)).await;
                }
                said
            }
        });
        let (mut waiting, mut further, mut willing) = (Vec::new(), false, Vec::new());
        let mut is_any_down = false;
        for (server, answer) in servers.iter().zip(join_all(asked).await) {
            match answer.map(tonic::Response::into_inner) {
                Ok(said) => {
                    for message in &said.messages {
                        further |= take(&mut resharing, &mut transcript, message);
                    }
                    // Version 0.3.0 never says this, and would store the new share in clear.
                    if said.lost == joining::Error::NewPassphrase.to_string()
                        && !forgone.contains(&server.name)
                    {
                        willing.push(server);
                    }
                    if !said.lost.is_empty() {
                        waiting.push(format!("{}: {}", server.name, said.lost));
                    }
                }
                Err(status) => {
                    is_any_down |= status.code() == Code::Unavailable;
                    waiting.push(format!("{} {}", server.name, why(&status)));
                }
            }
        }
        if further || forgo_locked_shares(plan, servers, &willing, &mut forgone, tell).await {
            continue;
        }
        let progress = resharing.progress();
        if waiting.is_empty() {
            let awaited =
                progress.awaited.iter().map(|awaited| format!("{} ({})", name(awaited.member), awaited.kind));
            let awaited: Vec<String> = awaited.collect();
            waiting.push(format!("{}, waiting for {}", progress.step, awaited.join(", ")));
        }
        let now = waiting.join("; ");
        if now != last && begun.elapsed() > QUIET {
            tell(&now);
            last.clone_from(&now);
        }
        if begun.elapsed() > plan.timeout {
            let advice = " (if a member cannot be started, propose the change again without it: the commands that \
                propose take --replace-member and --remove-member)";
            return Err(Error::Waiting(now + if is_any_down { advice } else { "" }));
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

fn objection(plan: &ApplyOptions<'_>, participants: &[forecast::Participant]) -> Option<String> {
    forecast::objection(plan.trust.view().quorum(), plan.change.change().next().quorum(), participants)
}

/// Has the `willing` go on without their shares, if that completes the resharing. Returns whether `forgone` has grown.
async fn forgo_locked_shares(
    plan: &ApplyOptions<'_>,
    servers: &[ServerConnection],
    willing: &[&ServerConnection],
    forgone: &mut Vec<String>,
    tell: &mut impl FnMut(&str),
) -> bool {
    let before = forgone.len();
    if willing.is_empty() || objection(plan, &forecast::ask(plan, servers).await).is_some() {
        return false;
    }
    for ServerConnection { name, handover, .. } in willing {
        let request = ForgoOldShareRequest { change: plan.change.change().digest().as_bytes().to_vec() };
        if handover.clone().forgo_old_share(timed(request)).await.is_ok() {
            tell(&format!(
                "{name} goes on without its locked key share; the new one is encrypted with its passphrase file"
            ));
            forgone.push(name.clone());
        }
    }
    forgone.len() > before
}

/// Adds a message to the log, if it counts; whether it does.
fn take(resharing: &mut Resharing, transcript: &mut ResharingTranscript, bytes: &[u8]) -> bool {
    let Ok(message) = Message::parse(bytes) else { return false };
    let counts = resharing.apply(&message).is_ok();
    if counts {
        transcript.push(message);
    }
    counts
}
