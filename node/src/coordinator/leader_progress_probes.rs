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
//! - A late token is timed in the same way, within `token_probe_limits`. In place of resubmitting a command, the member
//!   tries to open the next round, and the leader gets the time for that on top.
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
use std::time::{Duration, Instant};

use fairpost_api::tls::ConcurrencyPermit;
use fairpost_api::v1::command_result::Kind;
use fairpost_api::v1::{CommandResult, SuspectRequest};
use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::log_entry::{ClientCommand, Command};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::debug;

use super::RequestCoordinator;
use super::command_effect::Effect;
use super::leader_duty::{Goal, LeaderDuty, TOKEN_POLL};
use super::leader_stall_timers::Timer;
use super::token_probe_limits::TokenProbeLimits;
use crate::consensus;
use crate::host::pause_aware_timers;
use crate::key_ceremony::leader_timeout::{self, LONGEST, ProbeConcurrencyLimiter, RETRY};
use crate::members::MemberClients;
use crate::signing::voting_rounds::repair_time;

/// Maximum number of concurrent probes per requesting member.
const EACH: usize = 4;

/// What is timed: an effect, whether its token is meant, and the member that has asked for that.
type Subject = (Effect, bool, Option<u16>);

/// This member's timed commands and probes. Clones share their state.
#[derive(Clone)]
pub struct LeaderProbes {
    /// The own commands that are being timed, each with the signal that stops its timer.
    timed: Arc<Mutex<HashMap<Subject, Arc<Notify>>>>,
    /// First come, first served, so that a leader can't keep a command from its probe by delaying newer ones.
    own: Arc<Semaphore>,
    /// Keyed by requester too, so that no member can pre-empt another's probe.
    requested: ProbeConcurrencyLimiter<u16, (u16, Effect), EACH>,
    tokens: Arc<TokenProbeLimits>,
}

impl Default for LeaderProbes {
    fn default() -> Self {
        let (timed, requested, tokens) = Default::default();
        Self { timed, own: Arc::new(Semaphore::new(EACH)), requested, tokens }
    }
}

impl LeaderProbes {
    /// Times a command that this member submits, unless an earlier attempt has started its timer. Returns the signal
    /// that stops the timer. `asked` is the place of the member at whose request a token is timed.
    pub(super) fn time(
        &self,
        contact: &RequestCoordinator,
        command: &Command,
        goal: Goal,
        asked: Option<ConcurrencyPermit<u16>>,
    ) -> Option<Arc<Notify>> {
        let effect = Effect::of(&contact.view, command)?;
        let subject = (effect, matches!(goal, Goal::Token(_)), asked.as_ref().map(ConcurrencyPermit::key));
        let stop = match self.timed.lock().entry(subject) {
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
                () = probes.probe_if_slow(&duty, &timer, asked.is_none()) => {}
            }
            probes.timed.lock().remove(&subject);
        });
        Some(stop)
    }

    /// Times the token of a mail, if that is in the ledger.
    pub(super) fn time_token(
        &self,
        contact: &RequestCoordinator,
        exchange: ExchangeId,
        asked: Option<ConcurrencyPermit<u16>>,
    ) {
        if let Ok(Some(held)) = contact.ledger.exchange(&exchange) {
            // This names the mail to the others, and stays valid whatever becomes of the parties' certificates.
            let expiry = ClientCommand { verdict: Verdict::Expired, nro: held.nro, evidence: None };
            self.time(contact, &expiry.into(), Goal::Token(exchange), asked);
        }
    }

    async fn probe_if_slow(&self, duty: &LeaderDuty, timer: &Timer, is_own: bool) {
        let consensus = &duty.contact.consensus;
        let half = consensus.progress_timeout() / 2;
        timer.run(consensus.progress_timeout() * LONGEST, || pause_aware_timers::sleep(half)).await;
        if let Goal::Token(exchange) = duty.goal {
            return Box::pin(self.probe_token(duty, exchange, timer, is_own)).await;
        }
        let _place = tokio::select! {
            place = self.own.acquire() => place,
            // Parties' requests would pile up during an outage. A retry starts a new timer.
            () = sleep(half * 2), if matches!(duty.command, Command::Party(_)) => return,
        };
        let (contact, command) = (duty.contact.clone(), duty.command.clone());
        let verified = spawn_blocking(move || contact.verify_command(&command)).await;
        if matches!(verified, Ok(Ok(_))) && duty.is_for_this_member() {
            tokio::select! {
                biased;
                () = ask_others(duty, half) => {}
                () = Box::pin(probe(duty)) => {}
            }
        }
    }

    /// Keeps no place among the probes, which a leader could otherwise fill with tokens that it delays a little.
    async fn probe_token(&self, duty: &LeaderDuty, exchange: ExchangeId, timer: &Timer, is_own: bool) {
        let _turn = if is_own { self.tokens.own_turn().await } else { None };
        let (faults, mut is_measured) = (duty.contact.view.quorum().f(), false);
        let decidable_round = || {
            let contact = duty.contact.clone();
            spawn_blocking(move || contact.decidable_round(&exchange))
        };
        let timed = async {
            let Ok(Some(round)) = decidable_round().await else { return };
            // This limits the rate. A party that is kept waiting asks the others itself.
            if is_own && let Ok(_place) = self.own.try_acquire() {
                ask_once(duty);
                sleep(RETRY).await;
            }
            pause_aware_timers::sleep(repair_time(round)).await;
            if matches!(decidable_round().await, Ok(Some(_)))
                && self.tokens.may_blame(&exchange, faults, Instant::now())
            {
                is_measured = true;
                measure(&duty.contact.consensus, timer).await;
            }
        };
        let released = async {
            while duty.is_owed() {
                duty.contact.rounds.stuck(exchange);
                sleep(TOKEN_POLL).await;
            }
        };
        tokio::select! {
            biased;
            () = released => timer.complete(),
            () = timed => {}
        }
        if is_measured && let Some(leader) = duty.replaced_leader() {
            self.tokens.record_failure(exchange, leader, Instant::now());
        }
    }

    /// Starts a probe at the request of `member`, for a command that [`RequestCoordinator::verify_command`] has passed.
    pub(crate) fn asked(&self, contact: &RequestCoordinator, member: u16, command: Command, effect: Effect) {
        if let Effect::Verdict(exchange, _) | Effect::Round(exchange, _) = effect
            && let Some(place) = self.tokens.place_for(member)
        {
            self.time_token(contact, exchange, Some(place));
        }
        let Some(place) = self.requested.places.take(member) else { return };
        let Some(running) = self.requested.running.take((member, effect)) else { return };
        let duty = LeaderDuty::new(contact, command, effect, Goal::Recorded);
        if duty.is_owed() {
            tokio::spawn(async move {
                let _held = (place, running);
                Box::pin(probe(&duty)).await;
            });
        }
    }
}

fn ask_once(duty: &LeaderDuty) {
    let request = SuspectRequest { suspicions: Vec::new(), command: duty.command.to_bytes() };
    let peers = Arc::clone(&duty.contact.peers);
    // The others may lack the command even if this member's probe ends at once.
    tokio::spawn(async move { peers.suspect(request).await });
}

/// Asks the others to probe, and repeats that while the ledger lacks the command: they may have had no room.
async fn ask_others(duty: &LeaderDuty, every: Duration) {
    loop {
        ask_once(duty);
        sleep(every).await;
        if !duty.is_due() {
            return pending().await;
        }
    }
}

/// Suspects each leader that completes nothing older than the `timer` for a progress timeout.
async fn measure(consensus: &consensus::RaftHandle, timer: &Timer) {
    let longest = consensus.progress_timeout() * LONGEST;
    let timed = timer.run(longest, || async move {
        let given_up = async {
            pause_aware_timers::sleep(longest).await;
            // Or a leader would escape by giving this member a backlog that outlasts the probe.
            if consensus.work_off_backlog().await {
                pause_aware_timers::sleep(consensus.progress_timeout()).await;
            }
        };
        tokio::select! {
            () = leader_timeout::measure(consensus, Duration::ZERO) => {}
            () = given_up => {}
        }
    });
    timed.await;
}

/// Resubmits the command, and times the leader for as long as it neglects the duty.
async fn probe(duty: &LeaderDuty) {
    let contact = &duty.contact;
    debug!(effect = ?duty.effect, "a command is slow: probing whether the leader makes progress");
    let _waits = matches!(duty.command, Command::Party(_)).then(|| contact.waiting.enter());
    // A new timer, because the resubmitted command queues behind all that are pending now.
    let timer = contact.timers.start();
    // No single event covers the ledger, the votes and the hand-over.
    let released = async {
        while duty.is_owed() {
            sleep(super::RETRY).await;
        }
    };
    tokio::select! {
        biased;
        () = released => timer.complete(),
        () = resubmit(duty) => {}
        () = measure(&contact.consensus, &timer) => {}
    }
}

/// Resubmits the command whenever the ledger lacks it. Returns once it is justifiably rejected.
async fn resubmit(duty: &LeaderDuty) {
    let (contact, consensus) = (&duty.contact, &duty.contact.consensus);
    loop {
        let mut pause = RETRY;
        if duty.is_due()
            && let Ok(result) = contact.send_to_leader(&duty.command, true).await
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
