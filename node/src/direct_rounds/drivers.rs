//! Runs the witness's [`Driver`] for one mail: makes its calls, and keeps submitting its requests to the log.
//!
//! Until a quorum is ready for a direct round, the log may still answer. The driver then stops, and leaves no promise.
//!
//! A reply costs a few signature checks, which run in the task. On a busy host, a queue for blocking threads would
//! make each step of a round last longer than the round.
//!
//! Drivers take turns for the calls that a timer causes. Within its turn a driver follows up each reply at once, so it
//! usually ends its mail. If hundreds polled together, their calls would delay each other until every round times out.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::log_entry::ClientCommand;
use fairpost_witness::direct::Driver;
use fairpost_witness::ledger::MailOutcomeLookup as _;
use fairpost_witness::messages::advance::AdvanceReply;
use fairpost_witness::signing::engine::ClockReading;
use futures::future::{BoxFuture, Fuse, FusedFuture as _, FutureExt as _};
use futures::stream::{FuturesUnordered, StreamExt as _};
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, SemaphorePermit, watch};
use tokio::time::sleep_until;
use tracing::{debug, warn};

use super::{Arrival, DirectRounds};
use crate::signing::Error;

/// The log's answer to a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LogResult {
    Token,
    Rejected,
    /// The leader calls a receipt too late that this server has recorded in time. The members may have it too.
    Disputed,
}

/// A client's verified request.
pub(crate) struct Submission {
    pub(crate) command: ClientCommand,
    pub(crate) arrival: Arrival,
    /// Submits the command to the log until that answers.
    pub(crate) log_attempt: BoxFuture<'static, LogResult>,
}

/// The requests that a driver has yet to take: the latest for each verdict.
#[derive(Default)]
struct NewSubmissions {
    by_verdict: Mutex<BTreeMap<Verdict, Submission>>,
    added: Notify,
}

#[derive(Clone)]
pub(super) struct DriverHandle {
    new_submissions: Arc<NewSubmissions>,
    /// See [`Driver::is_receipt_too_late`]. The channel closes when the driver ends.
    pub(super) is_receipt_too_late: watch::Receiver<bool>,
}

impl DriverHandle {
    pub(super) fn add(&self, submission: Option<Submission>) {
        if let Some(submission) = submission {
            self.new_submissions.by_verdict.lock().insert(submission.command.verdict, submission);
            self.new_submissions.added.notify_one();
        }
    }
}

/// A mail's only driver. It is registered until it is dropped.
pub(super) struct DriverTask {
    direct_rounds: DirectRounds,
    exchange: ExchangeId,
    new_submissions: Arc<NewSubmissions>,
    is_receipt_too_late: watch::Sender<bool>,
}

impl Drop for DriverTask {
    fn drop(&mut self) {
        self.direct_rounds.0.running_drivers.lock().remove(&self.exchange);
        self.direct_rounds.witness().direct_steps().proof_waiters.wake(&self.exchange);
    }
}

/// What has become of a driver's requests in the log.
#[derive(Default)]
struct LogAttempts {
    in_flight: FuturesUnordered<BoxFuture<'static, (Verdict, LogResult)>>,
    /// The verdicts of the requests that the log has not answered.
    unanswered: BTreeSet<Verdict>,
    is_receipt_disputed: bool,
    first_arrival: Option<Arrival>,
}

impl LogAttempts {
    fn add(&mut self, verdict: Verdict, arrival: Arrival, attempt: BoxFuture<'static, LogResult>) {
        self.first_arrival.get_or_insert(arrival);
        if self.unanswered.insert(verdict) {
            self.in_flight.push(attempt.map(move |result| (verdict, result)).boxed());
        }
    }

    fn are_all_rejected(&self, driver: &Driver) -> bool {
        self.unanswered.is_empty() && (!self.is_receipt_disputed || driver.is_receipt_too_late())
    }
}

impl DirectRounds {
    pub(crate) fn has_driver(&self, exchange: &ExchangeId) -> bool {
        self.0.running_drivers.lock().contains_key(exchange)
    }

    pub(super) fn find_driver(&self, exchange: &ExchangeId) -> Option<DriverHandle> {
        self.0.running_drivers.lock().get(exchange).cloned()
    }

    /// Returns the mail's driver, and if that is new, the task that the caller must run.
    pub(super) fn register_driver(&self, exchange: ExchangeId) -> (DriverHandle, Option<DriverTask>) {
        match self.0.running_drivers.lock().entry(exchange) {
            Entry::Occupied(entry) => (entry.get().clone(), None),
            Entry::Vacant(entry) => {
                let (new_submissions, (sender, receiver)) = (Arc::default(), watch::channel(false));
                let handle = DriverHandle {
                    new_submissions: Arc::clone(&new_submissions),
                    is_receipt_too_late: receiver,
                };
                let direct_rounds = self.clone();
                let task =
                    DriverTask { direct_rounds, exchange, new_submissions, is_receipt_too_late: sender };
                (entry.insert(handle).clone(), Some(task))
            }
        }
    }
}

impl DriverTask {
    /// Drives the mail, and returns whether it needs no further driver. `undecided_slot` is released as soon as there
    /// is a verdict, because a silent member prolongs the delivery.
    pub(super) async fn run(self, undecided_slot: Option<OwnedSemaphorePermit>) -> bool {
        let (store, exchange) = (self.direct_rounds.witness().store(), &self.exchange);
        let result = async {
            let is_done = Box::pin(self.drive(undecided_slot)).await?;
            if is_done && store.is_marked(exchange)? {
                store.unmark(exchange).await?;
            }
            Ok::<_, Error>(is_done)
        };
        result.await.unwrap_or_else(|error| {
            warn!(%exchange, %error, "failed to decide a mail in a direct round; will retry");
            false
        })
    }

    async fn drive(&self, mut undecided_slot: Option<OwnedSemaphorePermit>) -> Result<bool, Error> {
        let (witness, log_stall) = (self.direct_rounds.witness(), &self.direct_rounds.0.log_stall);
        let (own_index, max_faults) = (witness.member().index, witness.member().view.quorum().f());
        let turns = &self.direct_rounds.0.driver_turns;
        let (mut turn, mut turn_began_at): (Option<SemaphorePermit<'_>>, _) = (None, Instant::now());
        let mut next_turn: Fuse<BoxFuture<'_, Option<SemaphorePermit<'_>>>> = Fuse::terminated();
        let mut driver = Driver::new(witness.member(), self.exchange, turn_began_at);
        let (mut awaited_members, mut evidence_permits) = (BTreeSet::new(), BTreeMap::new());
        let (mut calls, mut attempts) = (FuturesUnordered::new(), LogAttempts::default());
        let serves_requests = !self.new_submissions.by_verdict.lock().is_empty();
        while !driver.is_finished(Instant::now()) {
            self.take_submissions(&mut driver, &mut attempts);
            if let Some(arrival) = attempts.first_arrival {
                log_stall.record_wait(arrival, Instant::now());
            }
            if driver.outcome().is_some() {
                drop(undecided_slot.take());
            }
            if driver.has_begun() || driver.outcome().is_some() {
                attempts.in_flight.clear();
            } else if serves_requests && attempts.are_all_rejected(&driver) {
                return Ok(false);
            } else if attempts.in_flight.is_empty() && witness.ledger().standing(&self.exchange)?.is_some() {
                // The log's next round may be in a long backoff, and should come first.
                self.direct_rounds.0.options.round_trigger.report_stuck(self.exchange);
            }
            // The driver's timers advance only with a turn.
            let now = ClockReading { instant: turn_began_at, ..self.now() };
            for (member, request) in driver.calls(witness.stored_state(), now)? {
                awaited_members.insert(member);
                calls.push(self.direct_rounds.call(member, request).map(move |reply| (member, reply)));
            }
            // Silent members must not prolong a turn.
            if awaited_members.len() <= max_faults && !awaited_members.contains(&own_index) {
                drop(turn.take());
            }
            tokio::select! {
                Some((member, reply)) = calls.next() => {
                    awaited_members.remove(&member);
                    self.take_reply(&mut driver, member, reply, &mut evidence_permits);
                }
                Some((verdict, result)) = attempts.in_flight.next() => {
                    if result == LogResult::Token {
                        return Ok(false);
                    }
                    attempts.unanswered.remove(&verdict);
                    attempts.is_receipt_disputed |= result == LogResult::Disputed;
                }
                () = self.new_submissions.added.notified() => {}
                () = sleep_until(driver.next_wakeup().into()), if next_turn.is_terminated() => {
                    next_turn = turns.acquire().map(Result::ok).boxed().fuse();
                }
                permit = &mut next_turn => (turn, turn_began_at) = (permit, Instant::now()),
            }
            // This member's history has whatever there is to know.
            if driver.is_in_own_history() {
                return Ok(true);
            }
        }
        Ok(driver.outcome().is_some())
    }

    fn take_submissions(&self, driver: &mut Driver, attempts: &mut LogAttempts) {
        let submissions = std::mem::take(&mut *self.new_submissions.by_verdict.lock());
        for (verdict, Submission { command, arrival, log_attempt }) in submissions {
            driver.add_request(command);
            attempts.add(verdict, arrival, log_attempt);
        }
    }

    fn take_reply(
        &self,
        driver: &mut Driver,
        member: u16,
        reply: Result<AdvanceReply, String>,
        evidence_permits: &mut BTreeMap<u16, Option<OwnedSemaphorePermit>>,
    ) {
        let stored_state = self.direct_rounds.witness().stored_state();
        let result = match reply {
            Ok(mut reply) => {
                let permit =
                    self.direct_rounds.0.evidence_budgets.charge(member, &mut reply.progress.evidence);
                let result = driver.on_reply(stored_state, member, reply, self.now());
                // Only a valid reply replaces the evidence that the driver has from this member.
                result
                    .map(|()| drop(evidence_permits.insert(member, permit)))
                    .map_err(|error| error.to_string())
            }
            Err(problem) => {
                driver.on_failure(member, Instant::now());
                Err(problem)
            }
        };
        if let Err(problem) = result {
            debug!(exchange = %self.exchange, member, problem, "a member gave no valid reply in a direct round");
        }
        let is_too_late = driver.is_receipt_too_late();
        self.is_receipt_too_late
            .send_if_modified(|value| std::mem::replace(value, is_too_late) != is_too_late);
    }

    fn now(&self) -> ClockReading {
        ClockReading { instant: Instant::now(), clock: self.direct_rounds.witness().now() }
    }
}
