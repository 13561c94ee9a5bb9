//! Relays the messages with which the next epoch's servers generate their key shares.
//!
//! This program keeps the transcript: it sends all of it to each server and appends their messages, until `q + f` have
//! proved that their shares work. No secret passes through it, and keeping the transcript gives it no influence.

use std::fs;
use std::time::{Duration, Instant};

use ed25519_dalek::SigningKey;
use fairpost_api::v1::{ForgoOldShareRequest, ReshareRequest};
use fairpost_common::atomic_file;
use fairpost_node::reconfiguration::joining;
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cose::Signed;
use fairpost_proto::key_ceremony::{Message, Misbehavior, NewShares, Resharing, ResharingTranscript};
use futures::future::join_all;
use tonic::Code;

use super::apply::{ApplyOptions, Error};
use super::forecast;
use super::server_connections::{
    RETRY_INTERVAL, ServerConnection, failure_text, prepare_epoch, request_with_timeout,
};

/// Servers that have just been given the change take a moment: only what lasts longer is reported.
const REPORT_DELAY: Duration = Duration::from_secs(2);

/// Relays messages and maintains the resharing transcript until the new shares exist.
pub(super) async fn reshare(
    options: &ApplyOptions<'_>,
    key: &SigningKey,
    servers: &[ServerConnection],
    report_progress: &mut impl FnMut(&str),
) -> Result<NewShares, Error> {
    let invalid_transcript =
        |source| Error::Transcript { path: options.transcript_path.to_owned(), source: Box::new(source) };
    let io_error = |source| Error::Io { path: options.transcript_path.to_owned(), source };
    let stored = fs::read(options.transcript_path).ok().map(|bytes| ResharingTranscript::parse(&bytes));
    // Ignore a transcript that an earlier change with the same file name has left.
    let digest = options.change.change().digest();
    let stored = stored
        .transpose()
        .map_err(invalid_transcript)?
        .filter(|stored| stored.change().change().digest() == digest);
    let mut transcript = stored.unwrap_or_else(|| ResharingTranscript::new(options.change.clone()));
    let mut resharing = transcript.replay(options.trust).map_err(invalid_transcript)?;
    let started_at = Instant::now();
    let mut last_status = String::new();
    let mut reported_violations = 0;
    let mut without_old_share = Vec::new();
    let name = |index: u16| servers.get(usize::from(index)).map_or("", |server| &server.name);
    loop {
        let violations = resharing.progress().misdeeds;
        for Misbehavior { member, offence, .. } in violations.iter().skip(reported_violations) {
            report_progress(&format!("{} {offence}: replace it in the next reconfiguration", name(*member)));
        }
        reported_violations = violations.len();
        if let Some(shares) = resharing.outcome() {
            // Save the final transcript for a rerun, by which time the servers may have begun the epoch.
            atomic_file::write(options.transcript_path, &transcript.to_bytes()).map_err(io_error)?;
            return Ok(shares);
        }
        let progress = resharing.progress();
        // The attempt has failed (`dead`) with key shares missing. Give up if another one would fail too.
        if progress.dead.is_some()
            && !resharing.without_share().is_empty()
            && let Some(objection) = objection(options, &forecast::query_participants(options, servers).await)
        {
            return Err(Error::Blocked(objection));
        }
        if progress.attempt == 0 || progress.dead.is_some() {
            let participants = (0..).zip(servers).map(|(index, _)| index).collect();
            let begin = Signed::sign(resharing.begin(participants), key_id(&key.verifying_key()), key);
            append_message(&mut resharing, &mut transcript, begin.bytes());
        }
        let bytes = transcript.to_bytes();
        atomic_file::write(options.transcript_path, &bytes).map_err(io_error)?;
        let calls = servers.iter().map(|server| {
            let (mut client, transcript) = (server.epochs_client.clone(), bytes.clone());
            async move {
                let response = client.reshare(request_with_timeout(ReshareRequest { transcript })).await;
                // A new server that was started late has not been given the change.
                if response.as_ref().is_err_and(|status| status.code() == Code::FailedPrecondition) {
                    prepare_epoch(options, &[], std::slice::from_ref(server)).await;
                }
                response
            }
        });
        let mut obstacles = Vec::new();
        let mut has_progressed = false;
        let mut locked_servers = Vec::new();
        let mut is_any_down = false;
        for (server, result) in servers.iter().zip(join_all(calls).await) {
            match result.map(tonic::Response::into_inner) {
                Ok(response) => {
                    for message in &response.messages {
                        has_progressed |= append_message(&mut resharing, &mut transcript, message);
                    }
                    // `lost` is the server's obstacle.
                    if response.lost == joining::Error::NewPassphrase.to_string()
                        && !without_old_share.contains(&server.name)
                    {
                        locked_servers.push(server);
                    }
                    if !response.lost.is_empty() {
                        obstacles.push(format!("{}: {}", server.name, response.lost));
                    }
                }
                Err(status) => {
                    is_any_down |= status.code() == Code::Unavailable;
                    obstacles.push(format!("{} {}", server.name, failure_text(&status)));
                }
            }
        }
        if has_progressed
            || forgo_locked_shares(options, servers, &locked_servers, &mut without_old_share, report_progress)
                .await
        {
            continue;
        }
        let progress = resharing.progress();
        if obstacles.is_empty() {
            let awaited =
                progress.awaited.iter().map(|awaited| format!("{} ({})", name(awaited.member), awaited.kind));
            let awaited: Vec<String> = awaited.collect();
            obstacles.push(format!("{}, waiting for {}", progress.step, awaited.join(", ")));
        }
        let status_line = obstacles.join("; ");
        if status_line != last_status && started_at.elapsed() > REPORT_DELAY {
            report_progress(&status_line);
            last_status.clone_from(&status_line);
        }
        if started_at.elapsed() > options.timeout {
            let advice = " (if a member cannot be started, propose the change again without it: the commands that \
                propose take --replace-member and --remove-member)";
            return Err(Error::Blocked(status_line + if is_any_down { advice } else { "" }));
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

fn objection(options: &ApplyOptions<'_>, participants: &[forecast::Participant]) -> Option<String> {
    forecast::objection(options.trust.view().quorum(), options.change.change().next().quorum(), participants)
}

/// Tells `locked_servers` to go on without their old shares, if that completes the resharing. Returns whether one was
/// added to `without_old_share`.
async fn forgo_locked_shares(
    options: &ApplyOptions<'_>,
    servers: &[ServerConnection],
    locked_servers: &[&ServerConnection],
    without_old_share: &mut Vec<String>,
    report_progress: &mut impl FnMut(&str),
) -> bool {
    let previous_count = without_old_share.len();
    if locked_servers.is_empty()
        || objection(options, &forecast::query_participants(options, servers).await).is_some()
    {
        return false;
    }
    for ServerConnection { name, handover_client: handover, .. } in locked_servers {
        let request = ForgoOldShareRequest { change: options.change.change().digest().as_bytes().to_vec() };
        if handover.clone().forgo_old_share(request_with_timeout(request)).await.is_ok() {
            report_progress(&format!(
                "{name} goes on without its locked key share; the new one is encrypted with its passphrase file"
            ));
            without_old_share.push(name.clone());
        }
    }
    without_old_share.len() > previous_count
}

/// Appends a message to the transcript if the resharing accepts it. Returns whether it did.
fn append_message(resharing: &mut Resharing, transcript: &mut ResharingTranscript, bytes: &[u8]) -> bool {
    let Ok(message) = Message::parse(bytes) else { return false };
    let is_accepted = resharing.apply(&message).is_ok();
    if is_accepted {
        transcript.push(message);
    }
    is_accepted
}
