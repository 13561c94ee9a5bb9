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
//!   always ends after `LONGEST` timeouts.
//! - A server runs at most `EACH` probes per requester, and per message one of its own and one requested by another
//!   member.
//!
//! # Guarantees
//!
//! A leader that commits nothing, or censors one member, is replaced
//! (`a_leader_that_does_not_order_a_message_is_replaced`). Requesting a probe achieves nothing else: invalid messages
//! are not probed. A message is parsed only when a slot is free, one at a time per requester
//! (`what_a_member_would_have_tried_is_read_in_its_turn`).

use std::time::Duration;

use fairpost_proto::ids::Digest;
use fairpost_proto::key_ceremony::Message;
use tokio::time::{sleep, timeout};
use tracing::debug;

use super::leader_timeout::{self, LONGEST, RETRY, measure};
use super::service::RaftProposer;
use super::state_machine::KeyCeremonyStateMachine;

/// The maximum number of concurrent probes per requester.
const EACH: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ProbeRequester {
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

pub type LeaderProbes = leader_timeout::ProbeConcurrencyLimiter<ProbeRequester, Key, EACH>;

/// What a trial is about, and whether a member asked for it: that does not stand in for one which asks the others.
type Key = (Digest, bool);

impl LeaderProbes {
    #[cfg(test)]
    pub(crate) fn under_way(&self) -> usize {
        self.places.taken()
    }

    /// Starts a probe with a message, if it is valid, not already being probed, and within the requester's limit.
    pub(super) fn begin(&self, orderer: &RaftProposer, account: ProbeRequester, bytes: Vec<u8>) {
        let Some(place) = self.places.take(account) else { return };
        let key = (Digest::of(&bytes), account.is_member());
        let Some(running) = self.running.take(key) else { return };
        let orderer = orderer.clone();
        tokio::spawn(async move {
            let (_place, _running) = (place, running);
            let log = orderer.log.clone();
            let counts = move || Message::parse(&bytes).ok().filter(|message| log.judge(message).is_ok());
            let Ok(Some(message)) = orderer.read(account, counts).await else { return };
            let longest = orderer.consensus.progress_timeout() * LONGEST;
            // That nothing came of it is seen by what it is about.
            let _ = timeout(longest, Box::pin(run(&orderer, account, &message))).await;
        });
    }
}

async fn run(orderer: &RaftProposer, account: ProbeRequester, message: &Message) {
    let (consensus, mut waited) = (&orderer.consensus, Duration::ZERO);
    if !account.is_member() {
        let (followed, half) = (consensus.followed(), consensus.progress_timeout() / 2);
        if timeout(half, settled(&orderer.log, message)).await.is_ok() {
            return;
        }
        waited = if consensus.followed() == followed { half } else { Duration::ZERO };
    }
    debug!(kind = %message.kind(), ?account, "the key ceremony is slow: probing whether its leader makes progress");
    let ask = async {
        if !account.is_member() {
            orderer.peers.suspect(Vec::new(), message.bytes().to_vec()).await;
        }
        std::future::pending::<()>().await;
    };
    let hand_in = async {
        let mut leader = consensus.watch_leader();
        loop {
            let bytes = message.bytes().to_vec();
            // Whoever leads next is not kept waiting by one that does not answer.
            tokio::select! {
                given = orderer.submit(account, bytes, false) => if let Err(problem) = given {
                    debug!(problem, "the leader has not yet committed this server's probe message in the \
                        key ceremony; retrying");
                },
                _ = leader.changed() => {}
            }
            sleep(RETRY).await;
        }
    };
    tokio::select! {
        () = settled(&orderer.log, message) => {}
        () = measure(consensus, waited) => {}
        () = ask => {}
        () = hand_in => {}
    }
}

/// Waits until the message would not count any more: most of all because it is there.
async fn settled(log: &KeyCeremonyStateMachine, message: &Message) {
    let mut changes = log.watch();
    loop {
        changes.borrow_and_update();
        let (judging, message) = (log.clone(), message.clone());
        // Signatures and commitments are checked.
        let judged = tokio::task::spawn_blocking(move || judging.judge(&message).is_ok()).await;
        // If it was cancelled, the node stops. The log is held by whoever waits, so it does not end before.
        if !judged.unwrap_or(false) || changes.changed().await.is_err() {
            return;
        }
    }
}
