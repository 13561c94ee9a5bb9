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
//! - A probe ends when the leader owes nothing more, with a rejection that this member can confirm, or after
//!   `MAX_PROBE_TIMEOUTS` timeouts.
//! - A member runs at most `MAX_PROBES_PER_MEMBER` probes per requester, itself included.
//!
//! # Guarantees
//!
//! - A leader that ignores any kind of command is replaced (tests `a_leader_that_does_nothing_is_replaced`,
//!   `a_leader_that_ignores_rounds_is_replaced`, `a_leader_that_ignores_revocations_is_replaced`).
//! - One that works through its queue is not (tests `a_leader_with_a_backlog_is_not_suspected`,
//!   `a_probe_waits_in_a_long_queue`). An honest leader drops a forwarded command after a few seconds, except a
//!   probe's, so that one soon reaches the head of the queue, however high the load is.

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
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::debug;

use super::RequestCoordinator;
use super::command_effect::Effect;
use super::leader_duty::LeaderDuty;
use super::leader_stall_timers::Timer;
use crate::consensus;
use crate::host::pause_aware_timers;
use crate::key_ceremony::leader_timeout::{
    self, MAX_PROBE_TIMEOUTS, ProbeConcurrencyLimiter, RESUBMIT_INTERVAL,
};
use crate::members::MemberClients;

/// Maximum number of concurrent probes per requesting member.
const MAX_PROBES_PER_MEMBER: usize = 4;

/// This member's timed commands and probes. Clones share their state.
#[derive(Clone)]
pub(crate) struct LeaderProbes {
    /// This server's commands that are being timed, each with the signal that stops its timer.
    running_timers: Arc<Mutex<HashMap<Effect, Arc<Notify>>>>,
    /// First come, first served, so that a leader can't keep a command from its probe by delaying newer ones.
    own_probes: Arc<Semaphore>,
    /// Keyed by requester too, so that no member can pre-empt another's probe.
    requested_probes: ProbeConcurrencyLimiter<u16, (u16, Effect), MAX_PROBES_PER_MEMBER>,
}

impl Default for LeaderProbes {
    fn default() -> Self {
        let (running_timers, requested_probes) = Default::default();
        Self { running_timers, own_probes: Arc::new(Semaphore::new(MAX_PROBES_PER_MEMBER)), requested_probes }
    }
}

impl LeaderProbes {
    /// Times the leader on a command that this server submits, unless an earlier attempt has started its timer. Returns
    /// the signal that stops the timer.
    pub(super) fn start_timer(
        &self,
        coordinator: &RequestCoordinator,
        command: &Command,
    ) -> Option<Arc<Notify>> {
        let effect = Effect::of(&coordinator.view, command)?;
        let stop = match self.running_timers.lock().entry(effect) {
            Entry::Occupied(running) => return Some(Arc::clone(running.get())),
            Entry::Vacant(slot) => Arc::clone(slot.insert(Arc::default())),
        };
        let duty = LeaderDuty { coordinator: coordinator.clone(), command: command.clone(), effect };
        let timer = coordinator.timers.start();
        let stop_signal = Arc::clone(&stop);
        tokio::spawn(async move {
            let (probes, mut leader) = (&duty.coordinator.trials, duty.coordinator.consensus.watch_leader());
            tokio::select! {
                biased;
                () = duty.wait_until_fulfilled() => timer.complete(),
                () = stop_signal.notified() => {}
                // Raft has stopped, and this task must not keep the databases open.
                _ = leader.wait_for(|_| false) => {}
                () = probes.probe_if_slow(&duty, &timer) => {}
            }
            probes.running_timers.lock().remove(&effect);
        });
        Some(stop)
    }

    /// After half a progress timeout, probes the leader with the command, and asks the other members to do the same.
    async fn probe_if_slow(&self, duty: &LeaderDuty, timer: &Timer) {
        let consensus = &duty.coordinator.consensus;
        let half_timeout = consensus.progress_timeout() / 2;
        timer
            .run(consensus.progress_timeout() * MAX_PROBE_TIMEOUTS, || {
                pause_aware_timers::sleep(half_timeout)
            })
            .await;
        let _permit = tokio::select! {
            permit = self.own_probes.acquire() => permit,
            // Parties' requests would pile up during an outage. A retry starts a new timer.
            () = sleep(half_timeout * 2), if matches!(duty.command, Command::Party(_)) => return,
        };
        let (coordinator, command) = (duty.coordinator.clone(), duty.command.clone());
        let verified = spawn_blocking(move || coordinator.verify_command(&command)).await;
        if matches!(verified, Ok(Ok(_))) && duty.may_participate() {
            tokio::select! {
                biased;
                () = keep_requesting_probes(duty, half_timeout) => {}
                () = Box::pin(probe(duty)) => {}
            }
        }
    }

    /// Starts a probe at the request of `member`, for a command that [`RequestCoordinator::verify_command`] has passed.
    pub(crate) fn start_requested_probe(
        &self,
        coordinator: &RequestCoordinator,
        member: u16,
        command: Command,
        effect: Effect,
    ) {
        let Some(permit) = self.requested_probes.per_requester.take(member) else { return };
        let Some(running_guard) = self.requested_probes.per_subject.take((member, effect)) else { return };
        let duty = LeaderDuty { coordinator: coordinator.clone(), command, effect };
        if duty.awaits_leader() {
            tokio::spawn(async move {
                let _guards = (permit, running_guard);
                Box::pin(probe(&duty)).await;
            });
        }
    }
}

/// Asks the other members once to probe the leader with this command.
fn request_probes(duty: &LeaderDuty) {
    let request = SuspectRequest { suspicions: Vec::new(), command: duty.command.to_bytes() };
    let peers = Arc::clone(&duty.coordinator.peers);
    // The others may lack the command even if this member's probe ends at once.
    tokio::spawn(async move { peers.suspect(request).await });
}

/// Asks the other members to probe, and repeats that while the ledger lacks the command: they may have been at their
/// limit of probes.
async fn keep_requesting_probes(duty: &LeaderDuty, interval: Duration) {
    loop {
        request_probes(duty);
        sleep(interval).await;
        if !duty.is_pending() {
            return pending().await;
        }
    }
}

/// Suspects each leader that completes nothing older than the `timer` for a progress timeout.
async fn suspect_stalled_leaders(consensus: &consensus::RaftHandle, timer: &Timer) {
    let max_duration = consensus.progress_timeout() * MAX_PROBE_TIMEOUTS;
    let timing = timer.run(max_duration, || async move {
        let give_up = async {
            pause_aware_timers::sleep(max_duration).await;
            // Extend the probe after a local backlog, or a leader could escape by causing one that outlasts it.
            if consensus.work_off_backlog().await {
                pause_aware_timers::sleep(consensus.progress_timeout()).await;
            }
        };
        tokio::select! {
            () = leader_timeout::suspect_on_timeout(consensus, Duration::ZERO) => {}
            () = give_up => {}
        }
    });
    timing.await;
}

/// Resubmits the command, and times the leader for as long as it neglects the duty.
async fn probe(duty: &LeaderDuty) {
    let coordinator = &duty.coordinator;
    debug!(effect = ?duty.effect, "a command is slow: probing whether the leader makes progress");
    let _uncommitted_guard = matches!(duty.command, Command::Party(_)).then(|| coordinator.waiting.enter());
    // A new timer, because the resubmitted command queues behind all that are pending now.
    let timer = coordinator.timers.start();
    // Poll, because no single event covers the ledger, direct rounds and the hand-over.
    let duty_ended = async {
        while duty.awaits_leader() {
            sleep(super::RETRY_DELAY).await;
        }
    };
    tokio::select! {
        biased;
        () = duty_ended => timer.complete(),
        () = resubmit(duty) => {}
        () = suspect_stalled_leaders(&coordinator.consensus, &timer) => {}
    }
}

/// Resubmits the command whenever the ledger lacks it. Returns once it is justifiably rejected.
async fn resubmit(duty: &LeaderDuty) {
    let (coordinator, consensus) = (&duty.coordinator, &duty.coordinator.consensus);
    loop {
        let mut delay = RESUBMIT_INTERVAL;
        if duty.is_pending()
            && let Ok(result) = coordinator.send_to_leader(&duty.command, true).await
        {
            if is_rejected(coordinator, &duty.command, &result) {
                return;
            }
            // The leader claims success, so give the entry time to reach this ledger before resubmitting.
            if result.kind() == Kind::Decided {
                delay = consensus.progress_timeout() / 2;
            }
        }
        consensus.leader_changed(delay).await;
    }
}

/// Whether the leader has rejected the command for a reason that this member can confirm. Only a party's request can
/// pass verification here and still be rejected there.
pub(super) fn is_rejected(
    coordinator: &RequestCoordinator,
    command: &Command,
    result: &CommandResult,
) -> bool {
    result.kind() != Kind::Decided
        && matches!(command, Command::Party(client_command) if coordinator.confirms_rejection(result, client_command))
}

/// Forwards suspicions to the other members as they arrive, and repeats them with exponential backoff in case some were
/// missed.
pub(crate) async fn pass_on(consensus: consensus::RaftHandle, peers: Arc<MemberClients>) {
    let broadcast = |suspicions| peers.suspect(SuspectRequest { suspicions, command: Vec::new() });
    leader_timeout::forward_suspicions(consensus, broadcast).await;
}
