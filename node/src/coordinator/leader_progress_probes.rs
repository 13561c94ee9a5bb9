//! Leader probes: checks that the leader commits what it is sent.
//!
//! # Specification
//!
//! A leader may send heartbeats but commit nothing, censor some commands, or give false answers. So it is judged by its
//! progress: it has one [progress timeout](consensus::RaftHandle::progress_timeout) for what it owes (`leader_duty`).
//!
//! - Every command that this member submits gets a timer, which outlives the caller. It runs only while this process
//!   does, and only for the oldest pending command ([`super::leader_stall_timers`]).
//! - After half of the timeout, the member starts a probe and asks the others to do so too: `f + 1` suspicions are
//!   needed, and each member suspects only on its own evidence.
//! - During a probe a member keeps resubmitting the command. At the timeout it suspects the leader, unless the leader
//!   has changed or is sending it a snapshot that it needs ([`suspect`](consensus::RaftHandle::suspect)).
//! - A probe ends when the leader owes nothing more, with a rejection that this member can confirm, or after `LONGEST`
//!   timeouts.
//! - A member runs at most `EACH` probes per requester, itself included.
//!
//! # Guarantees
//!
//! - A leader that ignores any kind of command is replaced (tests `a_leader_that_does_nothing_is_replaced`,
//!   `a_leader_that_ignores_rounds_is_replaced`, `a_leader_that_ignores_revocations_is_replaced`).
//! - One that works through its queue within `limits.request_millis` is not (test
//!   `a_leader_with_a_backlog_is_not_suspected`).

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use fairpost_api::v1::command_result::Kind;
use fairpost_api::v1::{CommandResult, SuspectRequest};
use fairpost_proto::log_entry::Command;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};
use tokio::time::{sleep, timeout};
use tracing::debug;

use super::RequestCoordinator;
use super::command_effect::Effect;
use super::leader_duty::{Goal, LeaderDuty};
use super::leader_stall_timers::Timer;
use crate::consensus;
use crate::host::pause_aware_timers;
use crate::key_ceremony::leader_timeout::{self, LONGEST, ProbeConcurrencyLimiter, RETRY};
use crate::members::MemberClients;

/// Maximum number of concurrent probes per requesting member.
const EACH: usize = 4;
/// The extra time for a leader that has to notice a failed round, and collect the statements for the next.
const ANOTHER_ROUND: Duration = Duration::from_secs(10);

/// This member's timed commands and probes. Clones share their state.
#[derive(Clone)]
pub struct LeaderProbes {
    /// The own commands that are being timed, each with the signal that stops its timer.
    timed: Arc<Mutex<HashMap<Effect, Arc<Notify>>>>,
    /// First come, first served, so that a leader can't keep a command from its probe by delaying newer ones.
    own: Arc<Semaphore>,
    /// Keyed by requester too, so that no member can pre-empt another's probe.
    requested: ProbeConcurrencyLimiter<u16, (u16, Effect), EACH>,
}

impl Default for LeaderProbes {
    fn default() -> Self {
        let (timed, requested) = Default::default();
        Self { timed, own: Arc::new(Semaphore::new(EACH)), requested }
    }
}

impl LeaderProbes {
    /// Times a command that this member submits, unless an earlier attempt has started its timer. Returns the signal
    /// that stops the timer.
    pub(super) fn time(
        &self,
        contact: &RequestCoordinator,
        command: &Command,
        goal: Goal,
    ) -> Option<Arc<Notify>> {
        let effect = Effect::of(&contact.view, command)?;
        let stop = match self.timed.lock().entry(effect) {
            Entry::Occupied(running) => return Some(Arc::clone(running.get())),
            Entry::Vacant(free) => Arc::clone(free.insert(Arc::default())),
        };
        let (duty, timer) = (LeaderDuty::new(contact, command.clone(), effect, goal), contact.timers.start());
        let stopped = Arc::clone(&stop);
        tokio::spawn(async move {
            let (probes, mut leader) = (&duty.contact.trials, duty.contact.consensus.watch_leader());
            tokio::select! {
                biased;
                () = duty.fulfilled() => timer.complete(),
                () = stopped.notified() => {}
                // Raft has stopped, and this task must not keep the databases open.
                _ = leader.wait_for(|_| false) => {}
                () = probes.probe_if_slow(&duty, &timer) => {}
            }
            probes.timed.lock().remove(&effect);
        });
        Some(stop)
    }

    async fn probe_if_slow(&self, duty: &LeaderDuty, timer: &Timer) {
        let consensus = &duty.contact.consensus;
        let half = consensus.progress_timeout() / 2;
        timer.run(|_| pause_aware_timers::sleep(half)).await;
        let _place = tokio::select! {
            place = self.own.acquire() => place,
            // Parties' requests would pile up during an outage. A retry starts a new timer.
            () = sleep(half * 2), if matches!(duty.command, Command::Party(_)) => return,
        };
        let (contact, command) = (duty.contact.clone(), duty.command.clone());
        let verified = tokio::task::spawn_blocking(move || contact.verify_command(&command)).await;
        if matches!(verified, Ok(Ok(_))) && duty.is_for_this_member() {
            let waited = if duty.has_same_leader() { half } else { Duration::ZERO };
            tokio::select! {
                biased;
                () = ask_others(duty, half) => {}
                () = Box::pin(probe(duty, waited)) => {}
            }
        }
    }

    /// Starts a probe at the request of `member`, for a command that [`RequestCoordinator::verify_command`] has passed.
    pub(crate) fn asked(&self, contact: &RequestCoordinator, member: u16, command: Command, effect: Effect) {
        let Some(place) = self.requested.places.take(member) else { return };
        let Some(running) = self.requested.running.take((member, effect)) else { return };
        let duty = LeaderDuty::requested(contact, command, effect);
        if duty.is_owed() {
            tokio::spawn(async move {
                let _held = (place, running);
                Box::pin(probe(&duty, Duration::ZERO)).await;
            });
        }
    }
}

/// Asks the others to probe, and repeats that while the ledger lacks the command: they may have had no room.
async fn ask_others(duty: &LeaderDuty, every: Duration) {
    loop {
        let request = SuspectRequest { suspicions: Vec::new(), command: duty.command.to_bytes() };
        let peers = Arc::clone(&duty.contact.peers);
        // The others may lack the command even if this member's probe ends at once.
        tokio::spawn(async move { peers.suspect(request).await });
        sleep(every).await;
        if !duty.is_due() {
            return pending().await;
        }
    }
}

/// Suspects each leader that neglects the duty for a progress timeout, towards which `waited` counts.
async fn probe(duty: &LeaderDuty, waited: Duration) {
    let (contact, consensus) = (&duty.contact, &duty.contact.consensus);
    debug!(effect = ?duty.effect, "a command is slow: probing whether the leader makes progress");
    let _waits = matches!(duty.command, Command::Party(_)).then(|| contact.waiting.enter());
    // A new timer, because the resubmitted command queues behind all that are pending now.
    let timer = contact.timers.start();
    let timed = timer.run(|was_restarted| async move {
        if duty.may_take_another_round() {
            let _ = timeout(ANOTHER_ROUND, consensus.watch_leader().changed()).await;
        }
        tokio::select! {
            () = leader_timeout::measure(consensus, if was_restarted { Duration::ZERO } else { waited }) => {}
            () = pause_aware_timers::sleep(consensus.progress_timeout() * LONGEST) => {}
        }
    });
    // No single event covers the ledger, the votes and the hand-over.
    let released = async {
        while duty.is_owed() {
            sleep(super::RETRY).await;
        }
    };
    tokio::select! {
        biased;
        () = released => {}
        () = resubmit(duty) => {}
        () = timed => {}
    }
}

/// Resubmits the command whenever the ledger lacks it. Returns once it is justifiably rejected.
async fn resubmit(duty: &LeaderDuty) {
    let (contact, consensus) = (&duty.contact, &duty.contact.consensus);
    loop {
        let mut pause = RETRY;
        if duty.is_due()
            && let Ok(result) = contact.send_to_leader(&duty.command).await
        {
            if is_rejected(contact, &duty.command, &result) {
                return;
            }
            // The ledger will show whether that is so; it takes a moment.
            if result.kind() == Kind::Decided {
                pause = consensus.progress_timeout() / 2;
            }
        }
        consensus.leader_changed(pause).await;
    }
}

/// Whether the leader has rejected the command for a reason that this member can confirm. Only a party's request can
/// pass verification here and still be rejected there.
pub(super) fn is_rejected(contact: &RequestCoordinator, command: &Command, result: &CommandResult) -> bool {
    result.kind() != Kind::Decided
        && matches!(command, Command::Party(demand) if contact.settles(result, demand))
}

/// Forwards suspicions to the other members as they arrive, and repeats them with exponential backoff in case some were
/// missed.
pub async fn pass_on(consensus: consensus::RaftHandle, peers: Arc<MemberClients>) {
    let tell = |suspicions| peers.suspect(SuspectRequest { suspicions, command: Vec::new() });
    leader_timeout::pass_on(consensus, tell).await;
}
