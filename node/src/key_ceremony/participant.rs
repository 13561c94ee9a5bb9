//! This server's part in the key ceremony: whenever the log changes, it does what [`Ceremony::next`] says.
//!
//! # Guarantees
//!
//! - State is synced before any message that depends on it is sent.
//! - A message is resent unchanged until it is in the log.
//! - Another member's transcript is adopted only if it verifies against this server's own proposal (`checked`; test
//!   `a_transcript_is_adopted_if_it_is_whole_and_of_this_proposal`).
//! - A member that sends its transcript slowly does not block fetching from the others (`catch_up`; test
//!   `a_transcript_without_an_end_keeps_nobody_from_another`).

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

/// How long to wait before a message that was not ordered is sent again: nothing tells when somebody leads.
const RETRY: Duration = Duration::from_millis(200);
/// How often another member is asked whether it has finished.
const POLL: Duration = Duration::from_secs(1);

pub struct Options {
    pub index: u16,
    pub identity: Arc<IdentityKey>,
    pub log: KeyCeremonyStateMachine,
    pub kept: state_file::StateFile,
    pub orderer: RaftProposer,
    pub peers: Arc<Peers>,
    /// Publishes the reason why this member cannot continue, if there is one.
    pub lost: watch::Sender<Option<String>>,
}

pub struct CeremonyResult {
    pub state: State,
    /// The member's secret state, including its key share if it has one.
    pub kept: Option<MemberSecrets>,
}

pub async fn take_part(options: Options) -> Result<CeremonyResult, Error> {
    let (log, peers, index) = (options.log.clone(), Arc::clone(&options.peers), options.index);
    let others: Vec<u16> = (0..peers.count() as u16).filter(|other| *other != index).collect();
    tokio::select! {
        finished = act(options) => finished,
        never = catch_up(&log, &others, |other| peers.transcript(other)) => match never {},
    }
}

async fn act(options: Options) -> Result<CeremonyResult, Error> {
    let Options { identity, log, kept: file, orderer, lost, .. } = options;
    let mut kept = file.get()?;
    if kept.as_ref().is_some_and(|kept| !kept.is_about(log.ceremony().proposal().digest())) {
        info!(
            "destroyed the key generation state left over from a previously proposed cluster configuration"
        );
        kept = None;
        keep(&file, None)?;
    }
    let mut changes = log.watch();
    let (mut under_way, mut sent) = (FuturesUnordered::new(), HashSet::new());
    loop {
        changes.borrow_and_update();
        let state = log.state();
        let turn = next(&state, &identity, kept.as_ref()).await?;
        let problem = turn.as_ref().err().map(ToString::to_string);
        if *lost.borrow() != problem {
            if let Some(problem) = &problem {
                error!(problem, "this server cannot continue the current attempt of the key ceremony");
            }
            lost.send_replace(problem);
        }
        for action in turn.unwrap_or_default() {
            match action {
                Action::Keep(new) => {
                    kept = Some(new);
                    keep(&file, kept.as_ref())?;
                }
                Action::Erase => {
                    kept = None;
                    keep(&file, None)?;
                }
                Action::Send(message) => {
                    let digest = Digest::of(&message);
                    if sent.insert(digest) {
                        orderer.order_with_retry(ProbeRequester::Own, message.clone());
                        under_way.push(send(orderer.clone(), digest, message));
                    }
                }
            }
        }
        if state.ceremony.outcome().is_some_and(|outcome| outcome.token.is_some()) {
            return Ok(CeremonyResult { state, kept });
        }
        tokio::select! {
            // The log is this task's own as well, so it does not end before.
            _ = changes.changed() => {}
            Some(digest) = under_way.next() => { sent.remove(&digest); }
        }
    }
}

/// What is to be done now. Rows are checked against commitments, which takes a while where there are many members.
async fn next(
    state: &State,
    identity: &Arc<IdentityKey>,
    kept: Option<&MemberSecrets>,
) -> Result<Result<Vec<Action>, MemberError>, Error> {
    let (ceremony, identity, kept) = (state.ceremony.clone(), Arc::clone(identity), kept.cloned());
    let asked = tokio::task::spawn_blocking(move || identity.generate(&ceremony, kept.as_ref()));
    asked.await.map_err(|error| Error::Broken(error.to_string()))
}

fn keep(file: &state_file::StateFile, kept: Option<&MemberSecrets>) -> Result<(), Error> {
    tokio::task::block_in_place(|| kept.map_or_else(|| file.erase(), |kept| file.put(kept)))
}

/// Sends a message once, and comes back when it was ordered, or when it is time to try again.
async fn send(orderer: RaftProposer, digest: Digest, message: Vec<u8>) -> Digest {
    match orderer.submit(ProbeRequester::Own, message, false).await {
        Ok(refusal) if refusal.is_empty() => {}
        Ok(refusal) => {
            // The log of whoever leads may be ahead of this node's; then this is not said again.
            info!(refusal, "this server's key ceremony message was rejected");
            sleep(RETRY).await;
        }
        Err(problem) => {
            debug!(problem, "a key ceremony message is not committed yet");
            sleep(RETRY).await;
        }
    }
    digest
}

/// Polls the other members in turn to learn whether they have finished without this node, and adopts the first valid
/// transcript. A transcript that never ends does not block the others.
async fn catch_up<T>(
    log: &KeyCeremonyStateMachine,
    others: &[u16],
    transcript: impl Fn(u16) -> T,
) -> Infallible
where
    T: Future<Output = Result<Option<Transcript>, String>>,
{
    let (begun, round) = (Instant::now(), POLL * others.len() as u32);
    let asking = others.iter().zip(0..).map(|(other, place)| {
        let mut turns = interval_at(begun + POLL * place, round);
        turns.set_missed_tick_behavior(MissedTickBehavior::Delay);
        ask(log, *other, turns, &transcript)
    });
    join_all(asking).await;
    // There are no others.
    std::future::pending().await
}

async fn ask<T>(
    log: &KeyCeremonyStateMachine,
    other: u16,
    mut turns: Interval,
    transcript: &impl Fn(u16) -> T,
) -> Infallible
where
    T: Future<Output = Result<Option<Transcript>, String>>,
{
    loop {
        turns.tick().await;
        match transcript(other).await {
            Ok(None) => {}
            Err(problem) => {
                debug!(other, problem, "failed to ask a member whether its key ceremony has finished")
            }
            Ok(Some(transcript)) => {
                let state = log.state();
                let checked = tokio::task::spawn_blocking(move || checked(&state, transcript)).await;
                match checked.map_err(|error| error.to_string()).and_then(|checked| checked) {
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
fn checked(own: &State, transcript: Transcript) -> Result<(Ceremony, Transcript), String> {
    let (expected, found) = (own.ceremony.proposal().digest(), transcript.proposal().proposal().digest());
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
    use crate::testing::World;

    #[test]
    fn a_transcript_is_adopted_if_it_is_whole_and_of_this_proposal() {
        let world = World::new();
        let mut made = state(&world, "ours");
        begin(&mut made, &world);
        begin(&mut made, &world);
        let unfinished = made.transcript.clone();
        finish(&mut made, &world);
        let made = made.transcript;
        let mut own = state(&world, "ours");
        for attempt in 0..=3 {
            assert_eq!(own.ceremony.progress().attempt, attempt);
            let (ceremony, transcript) =
                checked(&own, made.clone()).map_err(|why| format!("{attempt}: {why}")).unwrap();
            assert!(ceremony.outcome().is_some_and(|outcome| outcome.token.is_some()));
            assert_eq!(transcript.to_bytes(), made.to_bytes());
            begin(&mut own, &world);
        }
        let refused = |own: &State, transcript: &Transcript| checked(own, transcript.clone()).err().unwrap();
        let other = state(&world, "another");
        let foreign = refused(&other, &made);
        let own = other.ceremony.proposal().digest().to_string();
        assert!(
            foreign.contains("transcript belongs to cluster proposal") && foreign.contains(&own),
            "{foreign}"
        );
        let unfinished = refused(&state(&world, "ours"), &unfinished);
        assert!(unfinished.contains("ends before the threshold signature"), "{unfinished}");
    }

    #[tokio::test]
    async fn a_transcript_without_an_end_keeps_nobody_from_another() {
        let world = World::new();
        let mut made = state(&world, "ours");
        begin(&mut made, &world);
        finish(&mut made, &world);
        let proposal = made.ceremony.proposal();
        let log = KeyCeremonyStateMachine::new(proposal, ApprovedProposal::new(proposal.clone()));
        let transcript = |other: u16| {
            let transcript = made.transcript.clone();
            async move {
                if other == 1 {
                    std::future::pending::<()>().await;
                }
                Ok::<_, String>(Some(transcript))
            }
        };
        let mut changes = log.watch();
        tokio::select! {
            never = catch_up(&log, &[1, 2, 3], transcript) => match never {},
            changed = timeout(Duration::from_secs(30), changes.changed()) => changed.unwrap().unwrap(),
        }
        assert!(log.ceremony().outcome().is_some_and(|outcome| outcome.token.is_some()));
    }
}
