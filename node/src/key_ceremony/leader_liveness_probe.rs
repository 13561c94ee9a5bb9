//! Leader probes: checks that the key ceremony's leader commits what it is sent.
//!
//! # Specification
//!
//! As in the cluster ([`crate::coordinator::leader_progress_probes`]), a leader is judged by its progress: a valid
//! message must appear in this server's log within the [progress
//! timeout](crate::consensus::RaftHandle::progress_timeout).
//!
//! - When half of the timeout has passed for this server's own message, or an operator's, it asks the other members to
//!   probe too: `f + 1` suspicions are needed, and each member suspects only on its own evidence.
//! - During a probe a member keeps resubmitting the message. At the timeout it suspects the leader, provided that the
//!   leader has not changed.
//! - A probe ends when the local log makes the message obsolete: it is committed, or the attempt has moved on. It
//!   always ends after `MAX_PROBE_TIMEOUTS` timeouts.
//! - A server runs at most `MAX_PROBES_PER_REQUESTER` probes per requester, and per message one of its own and one
//!   requested by another member.
//!
//! # Guarantees
//!
//! A leader that commits nothing, or censors one member, is replaced
//! (`a_leader_that_does_not_order_a_message_is_replaced`). Requesting a probe achieves nothing else: invalid messages
//! are not probed. A message is parsed only when a slot is free, one at a time per requester
//! (`a_members_leader_probes_are_queued_and_bounded`).

use std::time::Duration;

use fairpost_proto::ids::Digest;
use fairpost_proto::key_ceremony::Message;
use tokio::time::{sleep, timeout};
use tracing::debug;

use super::leader_timeout::{self, MAX_PROBE_TIMEOUTS, RESUBMIT_INTERVAL, suspect_on_timeout};
use super::service::RaftProposer;
use super::state_machine::KeyCeremonyStateMachine;

/// The maximum number of concurrent probes per requester.
const MAX_PROBES_PER_REQUESTER: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ProbeRequester {
    /// This server's own message.
    Own,
    /// A message that operators submitted to this node.
    Operators,
    /// A probe that this member requested.
    Member(u16),
}

impl ProbeRequester {
    const fn is_member(self) -> bool {
        matches!(self, Self::Member(_))
    }
}

pub(crate) type LeaderProbes =
    leader_timeout::ProbeConcurrencyLimiter<ProbeRequester, ProbeKey, MAX_PROBES_PER_REQUESTER>;

/// The probed message's digest, and whether a member requested the probe. Such a probe cannot replace this server's
/// own, which also asks the other members to probe.
type ProbeKey = (Digest, bool);

impl LeaderProbes {
    #[cfg(test)]
    pub(crate) fn running_count(&self) -> usize {
        self.per_requester.taken()
    }

    /// Starts a probe with a message, if it is valid, not already being probed, and within the requester's limit.
    pub(super) fn begin(&self, proposer: &RaftProposer, requester: ProbeRequester, bytes: Vec<u8>) {
        let Some(requester_permit) = self.per_requester.take(requester) else { return };
        let key = (Digest::of(&bytes), requester.is_member());
        let Some(message_permit) = self.per_subject.take(key) else { return };
        let proposer = proposer.clone();
        tokio::spawn(async move {
            let (_requester_permit, _message_permit) = (requester_permit, message_permit);
            let log = proposer.log.clone();
            let parse_if_valid =
                move || Message::parse(&bytes).ok().filter(|message| log.check_message(message).is_ok());
            let Ok(Some(message)) = proposer.run_queued(requester, parse_if_valid).await else { return };
            let max_duration = proposer.consensus.progress_timeout() * MAX_PROBE_TIMEOUTS;
            // The timeout needs no handling: the submitter sees that its message is missing from the log.
            let _ = timeout(max_duration, Box::pin(run_probe(&proposer, requester, &message))).await;
        });
    }
}

/// Resubmits `message` until it is obsolete, and suspects each leader that does not commit it in time.
async fn run_probe(proposer: &RaftProposer, requester: ProbeRequester, message: &Message) {
    let consensus = &proposer.consensus;
    let mut waited = Duration::ZERO;
    if !requester.is_member() {
        let (leader_and_term, half_timeout) = (consensus.followed_leader(), consensus.progress_timeout() / 2);
        if timeout(half_timeout, until_obsolete(&proposer.log, message)).await.is_ok() {
            return;
        }
        waited = if consensus.followed_leader() == leader_and_term { half_timeout } else { Duration::ZERO };
    }
    debug!(
        kind = %message.kind(),
        account = ?requester,
        "the key ceremony is slow: probing whether its leader makes progress"
    );
    let request_peer_probes = async {
        if !requester.is_member() {
            proposer.peers.suspect(Vec::new(), message.bytes().to_vec()).await;
        }
        std::future::pending::<()>().await;
    };
    let resubmit = async {
        let mut leader = consensus.watch_leader();
        loop {
            let bytes = message.bytes().to_vec();
            // Stop waiting when the leader changes, so that a silent leader does not delay submitting to the next.
            tokio::select! {
                result = proposer.submit(requester, bytes, false) => if let Err(problem) = result {
                    debug!(problem, "the leader has not yet committed this server's probe message in the \
                        key ceremony; retrying");
                },
                _ = leader.changed() => {}
            }
            sleep(RESUBMIT_INTERVAL).await;
        }
    };
    tokio::select! {
        () = until_obsolete(&proposer.log, message) => {}
        () = suspect_on_timeout(consensus, waited) => {}
        () = request_peer_probes => {}
        () = resubmit => {}
    }
}

/// Waits until the state machine would reject the message, usually because it has been applied.
async fn until_obsolete(log: &KeyCeremonyStateMachine, message: &Message) {
    let mut changes = log.watch();
    loop {
        changes.borrow_and_update();
        let (state_machine, message) = (log.clone(), message.clone());
        // Verifying signatures and commitments is too slow for an async thread.
        let is_valid =
            tokio::task::spawn_blocking(move || state_machine.check_message(&message).is_ok()).await;
        // The task is cancelled only at shutdown. The channel cannot close, because `log` holds its sender.
        if !is_valid.unwrap_or(false) || changes.changed().await.is_err() {
            return;
        }
    }
}
