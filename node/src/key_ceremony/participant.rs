//! This server's part in the key ceremony: whenever the log changes, it does what [`Ceremony::next`] says.
//!
//! # Guarantees
//!
//! - State is synced before any message that depends on it is sent.
//! - A message is resent unchanged until it is in the log.
//! - Another member's transcript is adopted only if it verifies against this server's own proposal
//!   (`verify_transcript`; test `only_a_complete_transcript_of_this_proposal_is_adopted`).
//! - A member that sends its transcript slowly does not block fetching from the others (`catch_up`; test
//!   `an_endless_transcript_does_not_block_fetching_another`).

use std::collections::HashSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use fairpost_proto::ids::Digest;
use fairpost_proto::key_ceremony::{Action, Ceremony, MemberError, MemberSecrets, Transcript};
use fairpost_witness::keys::IdentityKey;
use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at, sleep};
use tracing::{debug, error, info, warn};

use super::leader_liveness_probe::ProbeRequester;
use super::peers::Peers;
use super::service::RaftProposer;
use super::state_machine::{KeyCeremonyStateMachine, State};
use super::{Error, state_file};

/// The delay before an uncommitted message is sent again, for example because no leader is elected yet.
const RESEND_DELAY: Duration = Duration::from_millis(200);
/// How often another member is asked whether it has finished.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Options {
    pub index: u16,
    pub identity: Arc<IdentityKey>,
    pub log: KeyCeremonyStateMachine,
    /// The file with this member's secret state.
    pub kept: state_file::StateFile,
    /// Submits this member's messages to Raft.
    pub orderer: RaftProposer,
    pub peers: Arc<Peers>,
    /// Publishes the reason why this member cannot continue, if there is one.
    pub lost: watch::Sender<Option<String>>,
}

pub(crate) struct CeremonyResult {
    pub state: State,
    /// The member's secret state, including its key share if it has one.
    pub kept: Option<MemberSecrets>,
}

pub(crate) async fn take_part(options: Options) -> Result<CeremonyResult, Error> {
    let (log, peers, index) = (options.log.clone(), Arc::clone(&options.peers), options.index);
    let others: Vec<u16> = (0..peers.count() as u16).filter(|other| *other != index).collect();
    tokio::select! {
        finished = run_steps(options) => finished,
        never = catch_up(&log, &others, |other| peers.transcript(other)) => match never {},
    }
}

/// Takes this member's steps whenever the log changes, until the ceremony has its result.
async fn run_steps(options: Options) -> Result<CeremonyResult, Error> {
    let Options { identity, log, kept: file, orderer: proposer, lost: problem_sender, .. } = options;
    let mut secrets = file.get()?;
    if secrets.as_ref().is_some_and(|secrets| !secrets.is_about(log.ceremony().proposal().digest())) {
        info!(
            "destroyed the key generation state left over from a previously proposed cluster configuration"
        );
        secrets = None;
        store_or_erase_secrets(&file, None)?;
    }
    let mut changes = log.watch();
    let (mut in_flight, mut in_flight_digests) = (FuturesUnordered::new(), HashSet::new());
    loop {
        changes.borrow_and_update();
        let state = log.state();
        let actions = next_actions(&state, &identity, secrets.as_ref()).await?;
        let problem = actions.as_ref().err().map(ToString::to_string);
        if *problem_sender.borrow() != problem {
            if let Some(problem) = &problem {
                error!(problem, "this server cannot continue the current attempt of the key ceremony");
            }
            problem_sender.send_replace(problem);
        }
        for action in actions.unwrap_or_default() {
            match action {
                Action::Keep(new) => {
                    secrets = Some(new);
                    store_or_erase_secrets(&file, secrets.as_ref())?;
                }
                Action::Erase => {
                    secrets = None;
                    store_or_erase_secrets(&file, None)?;
                }
                Action::Send(message) => {
                    let digest = Digest::of(&message);
                    if in_flight_digests.insert(digest) {
                        proposer.order_with_retry(ProbeRequester::Own, message.clone());
                        in_flight.push(send(proposer.clone(), digest, message));
                    }
                }
            }
        }
        if state.ceremony.outcome().is_some_and(|outcome| outcome.token.is_some()) {
            return Ok(CeremonyResult { state, kept: secrets });
        }
        tokio::select! {
            // The channel cannot close, because `log` holds its sender.
            _ = changes.changed() => {}
            Some(digest) = in_flight.next() => { in_flight_digests.remove(&digest); }
        }
    }
}

/// Computes this member's next actions on a blocking thread: verifying dealings against their commitments is slow in a
/// large cluster.
async fn next_actions(
    state: &State,
    identity: &Arc<IdentityKey>,
    secrets: Option<&MemberSecrets>,
) -> Result<Result<Vec<Action>, MemberError>, Error> {
    let (ceremony, identity, secrets) = (state.ceremony.clone(), Arc::clone(identity), secrets.cloned());
    let task = tokio::task::spawn_blocking(move || identity.generate(&ceremony, secrets.as_ref()));
    task.await.map_err(|error| Error::Broken(error.to_string()))
}

fn store_or_erase_secrets(
    file: &state_file::StateFile,
    secrets: Option<&MemberSecrets>,
) -> Result<(), Error> {
    tokio::task::block_in_place(|| secrets.map_or_else(|| file.erase(), |secrets| file.put(secrets)))
}

/// Sends a message once. Returns when it is committed, or when it is time to retry.
async fn send(proposer: RaftProposer, digest: Digest, message: Vec<u8>) -> Digest {
    match proposer.submit(ProbeRequester::Own, message, false).await {
        Ok(refusal) if refusal.is_empty() => {}
        Ok(refusal) => {
            // The leader's log may be ahead of this server's. Then the message is not sent again once this log has
            // caught up.
            info!(refusal, "this server's key ceremony message was rejected");
            sleep(RESEND_DELAY).await;
        }
        Err(problem) => {
            debug!(problem, "a key ceremony message is not committed yet");
            sleep(RESEND_DELAY).await;
        }
    }
    digest
}

/// Polls the other members in turn to learn whether they have finished without this node, and adopts the first valid
/// transcript. A transcript that never ends does not block the others.
async fn catch_up<T>(
    log: &KeyCeremonyStateMachine,
    others: &[u16],
    fetch_transcript: impl Fn(u16) -> T,
) -> Infallible
where
    T: Future<Output = Result<Option<Transcript>, String>>,
{
    let (started_at, period) = (Instant::now(), POLL_INTERVAL * others.len() as u32);
    let polls = others.iter().zip(0..).map(|(other, i)| {
        let mut ticks = interval_at(started_at + POLL_INTERVAL * i, period);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        poll_for_transcript(log, *other, ticks, &fetch_transcript)
    });
    join_all(polls).await;
    // Reached only if there are no other members.
    std::future::pending().await
}

async fn poll_for_transcript<T>(
    log: &KeyCeremonyStateMachine,
    other: u16,
    mut ticks: Interval,
    fetch_transcript: &impl Fn(u16) -> T,
) -> Infallible
where
    T: Future<Output = Result<Option<Transcript>, String>>,
{
    loop {
        ticks.tick().await;
        match fetch_transcript(other).await {
            Ok(None) => {}
            Err(problem) => {
                debug!(other, problem, "failed to ask a member whether its key ceremony has finished")
            }
            Ok(Some(transcript)) => {
                let state = log.state();
                let verified =
                    tokio::task::spawn_blocking(move || verify_transcript(&state, transcript)).await;
                match verified.map_err(|error| error.to_string()).and_then(|verified| verified) {
                    Ok((ceremony, transcript)) => {
                        info!(
                            other,
                            "the key ceremony finished without this server; adopting its result from another member's \
                             verified transcript"
                        );
                        log.adopt(ceremony, transcript);
                    }
                    Err(problem) => {
                        warn!(other, problem, "rejected another member's key ceremony transcript")
                    }
                }
            }
        }
    }
}

/// Verifies that a transcript is complete and for this node's proposal, and returns its ceremony. This node's current
/// attempt does not matter: a proposal gets at most one key.
fn verify_transcript(local_state: &State, transcript: Transcript) -> Result<(Ceremony, Transcript), String> {
    let (expected, found) =
        (local_state.ceremony.proposal().digest(), transcript.proposal().proposal().digest());
    if expected != found {
        return Err(format!(
            "the key ceremony transcript belongs to cluster proposal {found}, but this server was started with \
             proposal {expected}"
        ));
    }
    let (ceremony, _) = transcript.check().map_err(|error| error.to_string())?;
    Ok((ceremony, transcript))
}

#[cfg(test)]
mod tests {
    use fairpost_proto::proposal_approval::ApprovedProposal;
    use tokio::time::timeout;

    use super::super::testing::{begin, finish, state};
    use super::*;
    use crate::testing::TestSigners;

    #[test]
    fn only_a_complete_transcript_of_this_proposal_is_adopted() {
        let world = TestSigners::new();
        let mut finished = state(&world, "ours");
        begin(&mut finished, &world);
        begin(&mut finished, &world);
        let unfinished = finished.transcript.clone();
        finish(&mut finished, &world);
        let finished = finished.transcript;
        let mut own = state(&world, "ours");
        for attempt in 0..=3 {
            assert_eq!(own.ceremony.progress().attempt, attempt);
            let (ceremony, transcript) =
                verify_transcript(&own, finished.clone()).map_err(|error| (attempt, error)).unwrap();
            assert!(ceremony.outcome().is_some_and(|outcome| outcome.token.is_some()));
            assert_eq!(transcript.to_bytes(), finished.to_bytes());
            begin(&mut own, &world);
        }
        let rejection =
            |own: &State, transcript: &Transcript| verify_transcript(own, transcript.clone()).err().unwrap();
        let other = state(&world, "another");
        let foreign = rejection(&other, &finished);
        let own_digest = other.ceremony.proposal().digest().to_string();
        assert!(
            foreign.contains("transcript belongs to cluster proposal") && foreign.contains(&own_digest),
            "{foreign}"
        );
        let unfinished = rejection(&state(&world, "ours"), &unfinished);
        assert!(unfinished.contains("ends before the threshold signature"), "{unfinished}");
    }

    #[tokio::test]
    async fn an_endless_transcript_does_not_block_fetching_another() {
        let world = TestSigners::new();
        let mut finished = state(&world, "ours");
        begin(&mut finished, &world);
        finish(&mut finished, &world);
        let proposal = finished.ceremony.proposal();
        let log = KeyCeremonyStateMachine::new(proposal, ApprovedProposal::new(proposal.clone()));
        let fetch = |member: u16| {
            let transcript = finished.transcript.clone();
            async move {
                if member == 1 {
                    std::future::pending::<()>().await;
                }
                Ok::<_, String>(Some(transcript))
            }
        };
        let mut changes = log.watch();
        tokio::select! {
            never = catch_up(&log, &[1, 2, 3], fetch) => match never {},
            changed = timeout(Duration::from_secs(30), changes.changed()) => changed.unwrap().unwrap(),
        }
        assert!(log.ceremony().outcome().is_some_and(|outcome| outcome.token.is_some()));
    }
}
